"""Snapshot files: which are valid, and which is the newest."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.controller.state.records import TopicRecord
from odradek.core.effects import FileSlice, Remove, Replace
from odradek.core.errors import Refused
from odradek.core.metadata.snapshots import (
    SnapshotContent,
    Snapshots,
    SnapshotStored,
    decode,
    encode,
    file_of,
    snapshot_id_of,
)
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, voter_set
from odradek.core.types import NodeId, Now

VOTERS = voter_set(Voter(ReplicaKey(NodeId(3), b"d" * 16), (Endpoint("C", "h", 9),)))
TOPICS = (TopicRecord(name="a", topic_id=b"a" * 16), TopicRecord(name="b", topic_id=b"b" * 16))
OLD, NEW = SnapshotId(10, 2), SnapshotId(25, 4)
NOW = Now(0, 0)


def stored(out: Out) -> SnapshotStored:
    (effect,) = [effect for effect in out.effects if isinstance(effect, Replace)]
    assert isinstance(effect.then, SnapshotStored)
    return effect.then


def test_a_name_says_what_the_file_covers() -> None:
    assert file_of(NEW) == "00000000000000000025-0000000004.checkpoint"
    assert snapshot_id_of(file_of(NEW)) == NEW
    assert snapshot_id_of("quorum.state") is None


def test_what_was_written_is_read_back() -> None:
    data = encode(NEW, VOTERS, 1, TOPICS)
    assert decode(data) == (NEW, SnapshotContent(VOTERS, 1, TOPICS))


def test_no_byte_of_it_may_change_or_be_missing() -> None:
    data = encode(NEW, VOTERS, 1, TOPICS)
    for at in range(0, len(data), 7):
        with pytest.raises(Refused):
            decode(data[:at])
        if at >= 32:
            with pytest.raises(Refused):
                decode(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :])


def test_the_older_one_goes_once_the_newer_one_is_durable() -> None:
    snapshots, out = Snapshots(), Out()
    snapshots.found(OLD, 100)
    data = encode(NEW, VOTERS, 1, TOPICS)
    size = len(data)
    snapshots.take(NEW, data, out)
    assert (snapshots.latest, snapshots.storing) == (OLD, True)
    token, out = stored(out), Out()

    snapshots.stored(token, out)

    assert (snapshots.latest, snapshots.size(NEW), snapshots.size(OLD), snapshots.storing) == (NEW, size, None, False)
    assert [effect.file for effect in out.effects if isinstance(effect, Remove)] == [file_of(OLD)]
    assert snapshots.slice(NEW, 10, 1 << 20) == (FileSlice(file_of(NEW), 10, size - 10),)


def test_one_that_comes_late_is_removed_itself() -> None:
    snapshots, out = Snapshots(), Out()
    snapshots.found(NEW, 100)
    snapshots.stored(SnapshotStored(OLD, 50, False), out)
    assert snapshots.latest == NEW
    assert [effect.file for effect in out.effects if isinstance(effect, Remove)] == [file_of(OLD)]


def test_a_fetched_one_is_put_together_checked_and_stored() -> None:
    snapshots, out = Snapshots(), Out()
    data = encode(NEW, VOTERS, 1, TOPICS)
    snapshots.receive(NEW, 0, memoryview(b"begun and given up"), NOW, out)
    snapshots.receive(NEW, 0, memoryview(data)[:20], NOW, out)
    snapshots.receive(NEW, 20, memoryview(data)[20:], NOW, out)
    snapshots.install(NEW, NOW, out)
    assert stored(out) == SnapshotStored(NEW, len(data), True)
    snapshots.stored(stored(out), out)
    assert snapshots.arrived == (NEW, SnapshotContent(VOTERS, 1, TOPICS))


def test_a_fetched_one_arrives_although_an_older_one_was_fetched_during_its_write() -> None:
    snapshots = Snapshots()
    outs = {NEW: Out(), OLD: Out()}
    for snapshot, out in outs.items():
        snapshots.receive(snapshot, 0, memoryview(encode(snapshot, VOTERS, 1, TOPICS)), NOW, out)
        snapshots.install(snapshot, NOW, out)
    snapshots.stored(stored(outs[NEW]), Out())
    assert snapshots.arrived == (NEW, SnapshotContent(VOTERS, 1, TOPICS))


def test_a_fetched_one_that_is_another_is_refused() -> None:
    snapshots, out = Snapshots(), Out()
    snapshots.receive(NEW, 0, memoryview(encode(OLD, VOTERS, 1, TOPICS)), NOW, out)
    with pytest.raises(Refused, match="contains"):
        snapshots.install(NEW, NOW, out)
    assert out.effects == []


def test_no_room_leaves_the_latest_where_it_is() -> None:
    snapshots, out = Snapshots(), Out()
    snapshots.found(OLD, 100)
    snapshots.take(NEW, encode(NEW, VOTERS, 1, TOPICS), out)
    snapshots.not_stored(stored(out))
    assert (snapshots.latest, snapshots.storing) == (OLD, False)


def test_a_snapshot_with_a_record_of_an_unknown_type_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("odradek.core.controller.state.records.encode", lambda record: b"\x01\x7f\x00")
    with pytest.raises(Refused, match="cannot be decoded"):
        decode(encode(NEW, VOTERS, 1, TOPICS))
