"""`odradek log repair --from` on what a real broker wrote."""

import re
import shutil

import pytest

from tests.io.tools.offline.stored_files import contents, files, flip


@pytest.fixture
def other(log, copy, tmp_path):
    """The least that a copy of node 77's directory must have: its identity, and the folder of the topic `plain`."""
    root = tmp_path / "other"
    folder = files(log, copy, "plain")[0].parent
    shutil.copytree(folder, root / folder.name)
    (root / "meta.properties").write_text(re.sub(r"node\.id=\d+", "node.id=77", (copy / "meta.properties").read_text()))
    return root


def test_damaged_and_missing_segments_get_their_bytes_back(log, copy, other):
    intact = {path: path.read_bytes() for path in files(log, copy, "plain")}
    damaged, missing, *_ = intact
    flip(damaged, 300)
    missing.unlink()
    other_before = contents(other)

    rows = log("repair", copy, "--from", other, "--execute")

    assert [row["kind"] for row in rows] == ["damaged", "copied", "copied", "repaired"]
    assert {path: path.read_bytes() for path in files(log, copy, "plain")} == intact
    assert contents(other) == other_before
    log("verify", copy)


def test_a_directory_of_another_cluster_is_refused(log, copy, other):
    identity = other / "meta.properties"
    identity.write_text(re.sub(r"cluster\.id=.*", "cluster.id=elsewhere", identity.read_text()))

    log("repair", copy, "--from", other, code=1)

    assert "belongs to the cluster elsewhere" in log.err


def test_a_directory_of_the_same_node_is_refused(log, copy):
    log("repair", copy, "--from", copy, code=1)

    assert "name another node" in log.err


def test_a_folder_without_an_identity_is_refused(log, copy, other):
    (other / "meta.properties").unlink()

    log("repair", copy, "--from", other, code=1)

    assert "is not a data directory" in log.err
