"""The metadata log's files behind the interface of the quorum."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.controller.state.records import ConfigRecord, encode
from odradek.core.effects import Read
from odradek.core.log.config import Durability, LogConfig
from odradek.core.metadata.raft_log import RaftLogAdapter
from odradek.core.metadata.snapshots import Snapshots
from odradek.core.metadata.tail import Tail
from odradek.core.raft.ports import SnapshotId
from odradek.core.records.batch import scan
from odradek.core.records.build import Record, build
from odradek.core.types import Now
from tests.support.lab import Lab


class Bench:
    """A separate log in a running node."""

    def __init__(self) -> None:
        self.lab = Lab().boot()
        node = self.lab.node
        log = node.store.create("f" * 32 + "-0", LogConfig(durability=Durability.SYNC, system=True), self.now)
        self.snapshots = Snapshots()
        self.raft_log = RaftLogAdapter(node.broker, log, Tail(), self.snapshots)
        self.moved = 0
        self.raft_log.moved = self._moved

    def _moved(self, now: Now, out: Out) -> None:
        self.moved += 1

    @property
    def now(self) -> Now:
        return Now(self.lab.mono, self.lab.wall)

    def perform(self, out: Out) -> None:
        for effect in out.effects:
            self.lab.perform(effect)
        self.lab.feed()

    def append(self, epoch: int, *values: str) -> None:
        out = Out()
        records = [
            ConfigRecord(resource_type=2, resource_name="t", name="retention.ms", value=value) for value in values
        ]
        batch = build([Record(at, 0, None, encode(record)) for at, record in enumerate(records)])
        assert self.raft_log.append(batch, epoch, self.now, out) == self.raft_log.end
        self.perform(out)

    def tail(self) -> list[str | None]:
        return [record.value for record in self.raft_log.tail if isinstance(record, ConfigRecord)]


@pytest.fixture
def bench() -> Bench:
    bench = Bench()
    bench.append(1, "a", "b")
    bench.append(1, "c")
    bench.append(3, "d")
    return bench


def test_the_tail_has_what_the_log_has(bench: Bench) -> None:
    raft_log = bench.raft_log
    assert (raft_log.start, raft_log.end, raft_log.written, raft_log.last_epoch) == (0, 4, 4, 3)
    assert (raft_log.end_offset_for(1), raft_log.end_offset_for(2)) == ((1, 3), (1, 3))
    assert bench.tail() == ["a", "b", "c", "d"]


def test_a_cut_looks_up_where_its_batch_begins_and_is_asked_again(bench: Bench) -> None:
    for number in range(200):
        bench.append(3, f"e{number}")
    out = Out()
    cut = bench.raft_log.truncate(3, bench.now, out)
    while not cut:
        assert any(isinstance(effect, Read) for effect in out.effects)
        moved = bench.moved
        bench.perform(out)
        assert bench.moved == moved + 1
        out = Out()
        cut = bench.raft_log.truncate(3, bench.now, out)
    assert (bench.raft_log.end, bench.raft_log.last_epoch, bench.tail()) == (3, 1, ["a", "b", "c"])


def test_a_log_that_is_being_closed_is_not_cut(bench: Bench) -> None:
    """The clean-shutdown marker may already say where the log ends."""
    bench.lab.act(bench.lab.node.store.close)
    assert not bench.raft_log.truncate(3, bench.now, Out())
    assert (bench.raft_log.end, bench.tail()) == (4, ["a", "b", "c", "d"])


def test_what_is_read_are_slices_of_the_files(bench: Bench) -> None:
    found = bench.raft_log.read(2, 10_000, bench.now, Out())
    assert found is not None
    data = b"".join(bench.lab._bytes(chunk) for chunk in found[0])  # type: ignore[union-attr, arg-type]
    assert len(data) == found[1]
    assert [header.leader_epoch for _, header in scan(data)] == [1, 3]


def test_what_a_follower_appends_is_what_its_leader_wrote(bench: Bench) -> None:
    other = Bench()
    found = bench.raft_log.read(0, 10_000, bench.now, Out())
    assert found is not None
    data = bytearray(b"".join(bench.lab._bytes(chunk) for chunk in found[0]))  # type: ignore[union-attr, arg-type]
    out = Out()
    other.raft_log.replicate(memoryview(data), other.now, out)
    other.perform(out)
    assert (other.raft_log.end, other.raft_log.last_epoch, other.tail()) == (4, 3, bench.tail())


def test_after_a_snapshot_took_its_place_the_log_is_empty_and_knows_the_epoch(bench: Bench) -> None:
    out = Out()
    at = SnapshotId(50, 7)
    bench.snapshots.found(at, 10)
    bench.raft_log.reset(at, bench.now, out)
    bench.perform(out)
    raft_log = bench.raft_log
    assert (raft_log.start, raft_log.end, raft_log.last_epoch, bench.tail()) == (50, 50, 7, [])
    assert raft_log.end_offset_for(7) == (7, 50)


def test_what_is_not_there_is_not_read_and_not_waited_for(bench: Bench) -> None:
    out = Out()
    assert bench.raft_log.read(99, 1_000, bench.now, out) is None
    assert [effect.text for effect in out.effects] == ["metadata log cannot be read"]  # type: ignore[union-attr]


def test_a_read_gives_the_part_that_is_checked_without_waiting_for_the_rest(bench: Bench) -> None:
    object.__setattr__(bench.lab.node.broker.limits, "recovery_read_bytes", 1)
    object.__setattr__(bench.lab.node.broker.limits, "fetch_trust_ms", 1000)
    bench.lab.sleep(5000)
    for _ in range(3):
        out = Out()
        if found := bench.raft_log.read(0, 1 << 20, bench.now, out):
            break
        bench.perform(out)
        bench.lab.sleep(600)

    assert found is not None
    assert 0 < found[1] < bench.raft_log.log.size
