"""The data directory: claimed by one process, and only if it is ours."""

import errno
import os
from contextlib import closing
from random import Random

import pytest

from odradek.core.controller.state.identity import new_identity
from odradek.core.log.files.trash_names import TRASH_FOLDERS
from odradek.core.log.partition.tier import CACHE
from odradek.core.log.recovery.directory import SINGLE_FILES
from odradek.core.metadata.snapshots import encode, file_of
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import VoterSet
from odradek.io.base.system import system
from odradek.io.broker.storage.datadir import INITIAL_SNAPSHOT, DataDir, Unusable
from odradek.io.broker.storage.files import Files


def claimed(path, node_id):
    """The directory, formatted if it was not."""
    claim = DataDir(path, node_id)
    if claim.identity is None:
        claim.format(new_identity(Random(path)))
    return claim


def test_a_missing_directory_is_made_and_marked(tmp_path):
    claimed(str(tmp_path / "a" / "b"), 7).release()

    marker = (tmp_path / "a" / "b" / "meta.properties").read_text()
    assert "format=odradek-1\nnode.id=7\n" in marker


def test_the_identity_of_a_directory_stays(tmp_path):
    first = claimed(str(tmp_path), 1)
    first.release()
    again = DataDir(str(tmp_path), 1)
    again.release()

    assert first.identity == again.identity is not None


def test_a_formatting_that_was_cut_short_leaves_nothing_of_it(tmp_path):
    first = SnapshotId(0, 0)
    (tmp_path / file_of(first)).write_bytes(encode(first, VoterSet(()), 1, ()))

    claimed(str(tmp_path), 1).release()

    assert [name for name in os.listdir(tmp_path) if name[0] != "."] == ["meta.properties"]


@pytest.mark.parametrize(
    ("name", "allows_other_files"),
    [
        ("epoch-1.checkpoint", False),
        (".repair.tmp", False),
        (INITIAL_SNAPSHOT, False),
        (INITIAL_SNAPSHOT, True),
        ("clean", True),
    ],
)
def test_the_name_of_a_file_does_not_make_it_ours(tmp_path, name, allows_other_files):
    (tmp_path / name).write_text("a week of work")

    with pytest.raises(Unusable, match=name):
        DataDir(str(tmp_path), 1, allows_other_files=allows_other_files)

    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {name: "a week of work"}


def test_a_damaged_marker_is_refused(tmp_path):
    (tmp_path / "meta.properties").write_text("format=odradek-1\nnode.id=1\n")

    with pytest.raises(Unusable, match=r"meta\.properties is incomplete"):
        claimed(str(tmp_path), 1)


def test_a_directory_in_use_is_refused_with_the_process_that_uses_it(tmp_path):
    claim = claimed(str(tmp_path), 1)

    with pytest.raises(Unusable, match=f"in use by process {os.getpid()}"):
        claimed(str(tmp_path), 1)

    claim.release()
    claimed(str(tmp_path), 1).release()


def test_a_directory_with_something_else_in_it_is_refused_and_left_alone(tmp_path):
    (tmp_path / "thesis.txt").write_text("mine")

    with pytest.raises(Unusable, match=r"it contains 'thesis\.txt'"):
        claimed(str(tmp_path), 1)

    assert os.listdir(tmp_path) == ["thesis.txt"]


def test_a_volume_may_have_plain_files_but_no_folders(tmp_path):
    (tmp_path / "clusterID").write_text("mine")
    DataDir(str(tmp_path), 1, allows_other_files=True).release()
    (tmp_path / "orders-0").mkdir()

    with pytest.raises(Unusable, match="not a data directory"):
        DataDir(str(tmp_path), 1, allows_other_files=True)


def test_the_directory_of_another_broker_is_refused(tmp_path):
    (tmp_path / "meta.properties").write_text("version=1\ncluster.id=abc\nnode.id=1\n")

    with pytest.raises(Unusable, match="another broker"):
        claimed(str(tmp_path), 1)

    assert os.listdir(tmp_path) == ["meta.properties"]


def test_a_directory_of_another_node_is_refused_and_can_be_used_by_its_own(tmp_path):
    claimed(str(tmp_path), 1).release()

    with pytest.raises(Unusable, match="belongs to node 1, but this is node 2"):
        claimed(str(tmp_path), 2)

    claimed(str(tmp_path), 1).release()


def test_a_first_start_that_was_cut_short_can_be_repeated(tmp_path):
    (tmp_path / ".lock").write_text("1\n")
    (tmp_path / ".meta.properties.tmp").write_text("version=")

    claimed(str(tmp_path), 1).release()

    assert "format=odradek-1" in (tmp_path / "meta.properties").read_text()


def test_a_file_in_the_place_of_the_directory_is_refused(tmp_path):
    (tmp_path / "file").write_text("")

    with pytest.raises(Unusable, match="is a file"):
        claimed(str(tmp_path / "file"), 1)


def test_a_directory_below_a_file_is_refused(tmp_path):
    (tmp_path / "file").write_text("")

    with pytest.raises(Unusable, match="Not a directory"):
        claimed(str(tmp_path / "file" / "below"), 1)


def test_a_file_system_without_locks_is_not_reported_as_in_use(tmp_path, monkeypatch):
    def flock(fd, operation):
        raise OSError(errno.ENOTSUP, "Operation not supported")

    monkeypatch.setattr("fcntl.flock", flock)
    with pytest.raises(Unusable, match=r"cannot be used \(Operation not supported\)"):
        DataDir(str(tmp_path), 0)


def test_the_root_of_a_new_disk_is_empty_and_the_node_does_not_look_into_lost_and_found(tmp_path):
    (tmp_path / "lost+found").mkdir()
    (tmp_path / "lost+found" / "#12").write_text("x")
    claimed(str(tmp_path), 1).release()

    with closing(Files(str(tmp_path), 8)) as files:
        assert files.listing() == ()


@pytest.mark.parametrize(
    "name",
    [
        "journal",
        *SINGLE_FILES,
        *(folder[:-1] for folder in (CACHE, *TRASH_FOLDERS)),
        f"{'a' * 32}-0",
        f"{'a' * 32}-0/{0:020}.log",
    ],
)
def test_a_link_in_the_place_of_the_nodes_data_is_refused_by_name(tmp_path, name):
    claimed(str(tmp_path), 1).release()
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).symlink_to("another-disk")

    with pytest.raises(Unusable, match=f"{name} is a symbolic link"):
        DataDir(str(tmp_path), 1)


def test_a_linked_directory_and_a_link_with_another_name_are_accepted(tmp_path):
    claimed(str(tmp_path / "data"), 1).release()
    (tmp_path / "data/certificates").symlink_to(tmp_path)
    (tmp_path / "link").symlink_to(tmp_path / "data")

    claim = DataDir(str(tmp_path / "link"), 1)
    claim.release()

    assert claim.identity is not None


@pytest.mark.parametrize(
    ("line", "complaint"),
    [(b"\xff\n", "cannot be read"), (b"scram.users=xy\n", "is damaged"), (b"scram.users=05\n", "is damaged")],
)
def test_a_directory_whose_marker_cannot_be_decoded_is_not_formatted_again(tmp_path, line, complaint):
    claimed(str(tmp_path), 1).release()
    marker = tmp_path / "meta.properties"
    damaged = marker.read_bytes() + line
    marker.write_bytes(damaged)

    with pytest.raises(Unusable, match=complaint):
        claimed(str(tmp_path), 1)

    assert marker.read_bytes() == damaged


def test_a_formatting_whose_sync_fails_leaves_no_marker_and_can_be_repeated(tmp_path, monkeypatch):
    claim = DataDir(str(tmp_path), 1)
    with monkeypatch.context() as patch:
        patch.setattr(system, "sync_file", lambda fd: os.close(-1))
        with pytest.raises(Unusable, match="cannot be used"):
            claim.format(new_identity(Random(0)))
    claim.release()
    assert not (tmp_path / "meta.properties").exists()

    claimed(str(tmp_path), 1).release()

    assert sorted(os.listdir(tmp_path)) == [".lock", "meta.properties"]


def test_a_link_in_the_place_of_the_lock_is_not_written_through(tmp_path):
    (tmp_path / "other.pid").write_text("1\n")
    (tmp_path / "data").mkdir()
    (tmp_path / "data/.lock").symlink_to(tmp_path / "other.pid")

    with pytest.raises(Unusable, match="cannot be used"):
        DataDir(str(tmp_path / "data"), 1)

    assert (tmp_path / "other.pid").read_text() == "1\n"
