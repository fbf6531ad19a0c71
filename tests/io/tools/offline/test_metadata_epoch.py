"""The last batch of the metadata log has an epoch that its node has never reached. No CRC covers that field."""

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.identity import id_text
from odradek.core.metadata.metadata_log import METADATA_LOG, TORN_EPOCH
from odradek.core.records.batch import scan
from tests.support.exchanges import booted, create, creation
from tests.support.lab import IDENTITY, Lab

EPOCH_AT = 12


def with_a_garbled_epoch(lab):
    """Return the files of a killed node, with a changed byte in the epoch of the last batch of its metadata."""
    segment = lab.files[f"{METADATA_LOG}/{0:020}.log"]
    *_, (position, _) = scan(bytes(segment))
    segment[position + EPOCH_AT + 1] = 0xE2
    return lab.files


def test_a_batch_that_was_not_durable_is_dropped_as_a_torn_write():
    lab, client = booted()
    create(client, "kept")
    epoch = lab.node.broker.metadata.raft.epoch
    lab.hold = lambda effect: isinstance(effect, ef.Append) and effect.file.startswith(METADATA_LOG)
    client.send(creation("torn"))

    again = Lab(files=with_a_garbled_epoch(lab)).boot()

    assert again.noted(TORN_EPOCH)
    assert list(again.node.broker.topics) == ["kept"]
    assert again.node.broker.metadata.raft.epoch <= epoch + 2


@pytest.fixture
def damaged():
    """The files of a node whose garbled batch created the topic `kept`, and was durable."""
    lab, client = booted()
    create(client, "kept")
    lab.sleep(5000)
    return with_a_garbled_epoch(lab)


def test_a_node_does_not_start_if_the_batch_was_durable(damaged):
    lab = Lab(files=damaged)

    lab.feed(ev.Started("", False))

    assert "but this node has only reached epoch" in lab.halted


def test_verify_reports_the_batch_and_a_repair_restores_its_epoch(damaged, log, tmp_path):
    for name, data in damaged.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(data)
    identity = f"cluster.id={IDENTITY.cluster_id}\ndirectory.id={id_text(IDENTITY.directory_id)}"
    (tmp_path / "meta.properties").write_text(f"version=1\nformat=odradek-1\nnode.id=0\n{identity}\n")

    assert [row["log"] for row in log("verify", tmp_path, code=1) if "damage" in row] == [METADATA_LOG]
    assert [row["what"] for row in log("repair", tmp_path, "--execute", kind="restored")] == ["leader epoch"]

    log("verify", tmp_path)
    files = {name: bytearray(path.read_bytes()) for name, path in _node_files(tmp_path)}
    assert list(Lab(files=files).boot().node.broker.topics) == ["kept"]


def _node_files(root):
    named = ((path.relative_to(root).as_posix(), path) for path in root.rglob("*") if path.is_file())
    return [(name, path) for name, path in named if not name.startswith(("damaged/", "trash/"))]
