"""This module is a small simulation of the quorum: it has some replicas, their disks, a network that loses and delays
messages, and the invariants.

The simulation sees the whole state, including disks that were lost. Of a replica's internals it reads only the role.
Everything comes from one seed; `InvariantBroken` names the invariant that was broken.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from random import Random
from typing import Any, NamedTuple

import attrs
from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.effects import Replace
from odradek.core.errors import ErrorCode, Refused
from odradek.core.limits import Limits
from odradek.core.log.segments.epochs import Epochs
from odradek.core.raft.election_store import ElectionState, decode_election
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.ports import (
    Committed,
    LeaderKnown,
    Leading,
    LeadingEnded,
    ProbeAddress,
    RaftConfig,
    SendRequest,
    SendResponse,
    SnapshotId,
    SnapshotInstalled,
)
from odradek.core.raft.raft import Raft
from odradek.core.raft.roles import Candidate, Prospective, RaftFollower
from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, VoterSet, matches, voter_set
from odradek.core.records.batch import HEADER_BYTES, parse, place
from odradek.core.records.build import Record, build
from odradek.core.types import MS, NodeId, Now, Offset
from odradek.core.wire import fetch as f
from odradek.core.wire import quorum as q
from odradek.core.wire import snapshots as s
from odradek.core.wire.frames import decode_request, decode_response, encode_request, encode_response
from odradek.core.wire.registry import NAMES
from odradek.core.wire.versions import ApiVersionsRequest, ApiVersionsResponse, SupportedFeatureKey
from tests.support.walks import InvariantBroken, Timed

CLUSTER = "walk"
true_matches = matches
"""As it was before a test planted a bug."""

CONFIG = RaftConfig(
    election_timeout_ms=150,
    fetch_timeout_ms=300,
    election_backoff_ms_max=120,
    request_timeout_ms=200,
    retry_backoff_ms=10,
    fetch_wait_ms=60,
    snapshot_chunk_bytes=400,
    update_voter_ms=500,
)


class Batch(NamedTuple):
    base: Offset
    next: Offset
    epoch: int
    data: bytes
    crc: int


class Disk:
    """What is on one disk; below `durable` it survives a power cut."""

    def __init__(self, key: ReplicaKey, voters: VoterSet, level: int) -> None:
        self.key = key
        self.bootstrap = (voters, level)
        self.election = b""
        self.begins = SnapshotId(0, -1)
        self.batches: list[Batch] = []
        self.durable: Offset = 0
        self.snapshot: tuple[SnapshotId, bytes, VoterSet, int] | None = None

    @property
    def end(self) -> Offset:
        return self.batches[-1].next if self.batches else self.begins.end

    def holds(self, end: Offset, epoch: int) -> bool:
        """Whether the record before `end`, of this epoch, is durable here."""
        if self.snapshot is not None and self.snapshot[0].end >= end:
            return True
        return self.durable >= end and self.epoch_before(end) in (epoch, None)

    def epoch_before(self, end: Offset) -> int | None:
        if end <= self.begins.end:
            return self.begins.epoch if end == self.begins.end else None
        for batch in reversed(self.batches):
            if batch.base < end <= batch.next:
                return batch.epoch
        return -2

    def election_now(self) -> ElectionState:
        return decode_election(self.election)


class FakeLog:
    """A log on a `Disk` (see `ports.Log`).  Writes take their time; a cut may want to look something up first."""

    def __init__(self, world: World, node: Node, disk: Disk) -> None:
        self.world, self.node, self.disk = world, node, disk
        self.epochs = Epochs()
        if disk.begins.epoch >= 0:
            self.epochs.assign(disk.begins.epoch, disk.begins.end)
        for batch in disk.batches:
            self.epochs.assign(batch.epoch, batch.base)
        self.written = disk.end
        disk.durable = disk.end
        self.generation = 0
        self.refuse = 0

    @property
    def start(self) -> Offset:
        return self.disk.begins.end

    @property
    def end(self) -> Offset:
        return self.disk.end

    @property
    def durable(self) -> Offset:
        return self.disk.durable

    @property
    def last_epoch(self) -> int:
        return self.disk.batches[-1].epoch if self.disk.batches else self.disk.begins.epoch

    def end_offset_for(self, epoch: int) -> tuple[int, Offset]:
        return self.epochs.end_offset_for(epoch, self.end)

    def begin_epoch(self, epoch: int) -> None:
        self.epochs.assign(epoch, self.end)

    def append(self, batch: bytearray, epoch: int, now: Now, out: Out) -> Offset:
        if self.world.rng.random() < self.world.plan.refuse:
            raise Refused(ErrorCode.KAFKA_STORAGE_ERROR, "the disk is full")
        place(batch, self.end, epoch, 0)
        self._add(bytes(batch))
        return self.end

    def replicate(self, batches: memoryview, now: Now, out: Out) -> None:
        at = 0
        while at < len(batches):
            size = parse(batches, at).size
            self._add(bytes(batches[at : at + size]))
            at += size

    def _add(self, data: bytes) -> None:
        header = parse(data)
        before = self.last_epoch
        batch = Batch(header.base_offset, header.next_offset, header.leader_epoch, data, crc32c(data[HEADER_BYTES:]))
        assert batch.base == self.end
        self.world.appended(self.node, batch, before)
        self.epochs.assign(batch.epoch, batch.base)
        self.disk.batches.append(batch)
        rng, plan = self.world.rng, self.world.plan
        wrote = rng.randrange(200) / 1000
        synced = wrote + rng.choice(plan.sync_ms) * rng.random()
        self.world.later(wrote, self.node, self._written, self.generation, batch.next)
        self.world.later(synced, self.node, self._synced, self.generation, batch.next)

    def _written(self, generation: int, end: Offset) -> None:
        if generation == self.generation and end > self.written:
            self.written = end
            self.node.feed(self.node.raft.log_moved)

    def _synced(self, generation: int, end: Offset) -> None:
        if generation == self.generation and end > self.disk.durable:
            self.written = max(self.written, end)
            self.disk.durable = end
            self.node.feed(self.node.raft.log_moved)

    def truncate(self, to: Offset, now: Now, out: Out) -> bool:
        if self.world.rng.random() < 0.2:
            self.world.later(1, self.node, self.node.feed, self.node.raft.log_moved)
            return False
        if to < self.node.raft.high_watermark:
            raise InvariantBroken("NoTruncateBelowHw", node=self.node.id, to=to, high=self.node.raft.high_watermark)
        self.generation += 1
        while self.disk.batches and self.disk.batches[-1].next > to:
            self.disk.batches.pop()
        self.epochs.cut_end(self.end)
        self.written = min(self.written, self.end)
        self.disk.durable = min(self.disk.durable, self.end)
        if self.written > self.disk.durable:
            self.world.later(2, self.node, self._synced, self.generation, self.end)
        return True

    def undo(self) -> Offset | None:
        """The disk is full: writes that are not complete are undone."""
        kept = [batch for batch in self.disk.batches if batch.next <= self.written]
        if len(kept) == len(self.disk.batches):
            return None
        self.generation += 1
        for batch in self.disk.batches[len(kept) :]:
            if isinstance(self.node.raft.role, RaftLeader):
                self.world.unwritten(batch)
        self.disk.batches = kept
        self.epochs.cut_end(self.end)
        self.world.later(2, self.node, self._synced, self.generation, self.end)
        return self.end

    def reset(self, at: SnapshotId, now: Now, out: Out) -> None:
        if isinstance(self.node.raft.role, RaftLeader):
            raise InvariantBroken("LeaderNeverLoadsSnapshot", node=self.node.id)
        self.generation += 1
        self.disk.begins = at
        self.disk.batches = []
        self.disk.durable = self.written = at.end
        self.epochs.cut_all()
        self.epochs.assign(at.epoch, at.end)

    def read(self, offset: Offset, size: int, now: Now, out: Out) -> tuple[bytes, int] | None:
        if self.world.rng.random() < 0.05:
            self.world.later(1, self.node, self.node.feed, self.node.raft.log_moved)
            return None
        data = b""
        for batch in self.disk.batches:
            if offset < batch.next <= self.written:
                if data and len(data) + len(batch.data) > size:
                    break
                data += batch.data
        return data, len(data)

    def drop_before(self, at: SnapshotId) -> None:
        """The snapshot covers the front of the log."""
        self.disk.batches = [batch for batch in self.disk.batches if batch.base >= at.end]
        self.disk.begins = at
        self.epochs.cut_start(at.end)


class FakeSnapshots:
    """See `ports.Snapshots`."""

    def __init__(self, world: World, node: Node, disk: Disk) -> None:
        self.world, self.node, self.disk = world, node, disk
        self.coming = b""

    @property
    def latest(self) -> SnapshotId | None:
        return self.disk.snapshot[0] if self.disk.snapshot else None

    def size(self, of: SnapshotId) -> int | None:
        return len(self.disk.snapshot[1]) if self.disk.snapshot and self.disk.snapshot[0] == of else None

    def slice(self, of: SnapshotId, position: int, size: int) -> bytes:
        assert self.disk.snapshot is not None and self.disk.snapshot[0] == of
        return self.disk.snapshot[1][position : position + size]

    def receive(self, of: SnapshotId, position: int, data: memoryview, now: Now, out: Out) -> None:
        if position == 0:
            self.coming = b""
        assert len(self.coming) == position
        self.coming += bytes(data)

    def install(self, of: SnapshotId, now: Now, out: Out) -> None:
        self.world.later(self.world.rng.random() * 5, self.node, self._installed, of, self.coming)

    def _installed(self, of: SnapshotId, data: bytes) -> None:
        raft = self.node.raft
        if self.world.rng.random() < 0.1:
            self.node.feed(raft.not_installed, of, "torn")
            return
        voters, level = self.world.check_snapshot(of, data)
        if self.disk.snapshot is None or self.disk.snapshot[0].end < of.end:
            self.disk.snapshot = (of, data, voters, level)
        self.node.feed(raft.installed, of, voters, level)


class Node:
    """One node; `raft` is None while it is down."""

    def __init__(self, world: World, number: int, disk: Disk) -> None:
        self.world = world
        self.id = NodeId(number)
        self.disk = disk
        self.life = 0
        self.port = 9000
        self.up = False
        self.raft: Raft = None  # type: ignore[assignment]
        self.log: FakeLog = None  # type: ignore[assignment]
        self.applied: Offset = 0
        self.leading: int | None = None
        self.wake_at: int | None = None
        self.writing: list[bytes] = []
        self.seen = (0, 0)
        self.heard: dict[ReplicaKey, int] = {}
        self.led_since = 0

    def boot(self) -> None:
        disk = self.disk
        self.life += 1
        self.up = True
        self.leading = None
        self.writing = []
        history = VoterHistory(*disk.bootstrap)
        if disk.snapshot is not None:
            history.begin(disk.snapshot[0].end, disk.snapshot[2], disk.snapshot[3])
        self.log = FakeLog(self.world, self, disk)
        for batch in disk.batches:
            history.learn_batch(batch.data, parse(batch.data))
        me = Voter(disk.key, (Endpoint("C", f"n{self.id}", self.port),))
        self.raft = Raft(
            me,
            CLUSTER,
            disk.election_now(),
            history,
            self.log,
            FakeSnapshots(self.world, self, disk),
            Random(self.world.rng.random()),
            CONFIG,
            Limits(full_retry_ms=100),
            tuple(Endpoint("C", f"n{n}", 9000) for n in self.world.bootstrap if n != self.id),
        )
        self.applied = disk.snapshot[0].end if disk.snapshot else 0
        self.seen = (self.raft.epoch, 0)
        self.world.began(self, disk.election_now())
        self.feed(self.raft.start)
        self.seen = (self.raft.epoch, self.raft.high_watermark)

    def feed(self, step: Callable[..., Any], *args: Any) -> None:
        """One step of the machine, and everything that must hold after it."""
        if not self.up:
            return
        raft, world = self.raft, self.world
        was = type(raft.role)
        epoch = raft.epoch
        out = Out()
        step(*args, world.now, out)
        if raft.has_conflict:  # The operator restarts such a node.
            world.conflicts += 1
            self.crash(power=False)
            world.later(50, self, world.restart, self, life=False)
            return
        world.check(self, was, epoch)
        for effect in out.effects:
            if isinstance(effect, Replace):
                self.writing.append(effect.data)
                self.world.later(world.rng.choice(world.plan.sync_ms) * world.rng.random(), self, self._stored, effect)
        for fact in out.facts:
            world.fact(self, fact)
        if raft.deadline != self.wake_at and self.up:
            self.wake_at = raft.deadline
            if raft.deadline is not None:
                assert raft.deadline > world.mono
                world.at(raft.deadline + world.rng.randrange(MS), self, self._wake, raft.deadline)

    def _wake(self, deadline: int) -> None:
        if self.wake_at == deadline:
            self.wake_at = None
            self.feed(self.raft.wake)

    def _stored(self, effect: Replace) -> None:
        self.writing.pop(0)
        if self.world.rng.random() < self.world.plan.refuse:
            self.feed(self.raft.not_stored, effect.then)
            return
        before = self.disk.election_now()
        self.disk.election = effect.data
        if self.disk.election_now().epoch < before.epoch:
            raise InvariantBroken("EpochMonotone", node=self.id, disk=self.disk.election_now(), before=before)
        self.feed(self.raft.stored, effect.then)

    def crash(self, power: bool) -> None:
        """The process ends; with `power`, what was not synced is lost too, or some of it."""
        rng, disk = self.world.rng, self.disk
        self.up = False
        self.wake_at = None
        keep = disk.durable if power else self.log.written
        while disk.batches and disk.batches[-1].next > keep and (not power or rng.random() < 0.7):
            disk.batches.pop()
        if self.writing and rng.random() < 0.5:
            disk.election = self.writing[0]
        disk.durable = disk.end


@attrs.frozen(kw_only=True)
class Plan:
    """How often faults occur.  Rates are for one second and the whole cluster, unless they are shares."""

    nodes: int = 3
    observers: int = 1
    seconds: float = 12
    drop: float = 0.02
    double: float = 0.02
    delay_ms: tuple[float, ...] = (1, 3, 10)
    sync_ms: tuple[float, ...] = (0.5, 2, 10)
    crashes: float = 0.5
    power: float = 0.6
    partitions: float = 0.5
    isolate_leader: float = 0.5
    flaps: float = 0
    wipes: float = 0
    admin: float = 0
    writes: float = 30
    snapshots: float = 0.5
    resigns: float = 0.1
    refuse: float = 0
    forge: float = 0
    stale: float = 0.2
    """Share of the work that goes to the oldest of the nodes that take themselves for the leader."""
    wire: bool = False

    @property
    def only_flaps(self) -> bool:
        """The only fault is that voters which do not lead are cut off: the first leader should stay."""
        others = (
            self.drop,
            self.crashes,
            self.partitions,
            self.wipes,
            self.admin,
            self.resigns,
            self.refuse,
            self.forge,
        )
        return self.flaps > 0 and not any(others)


def drawn(seed: int, **fixed: Any) -> Plan:
    """A plan of its own for each seed: what is not there cannot hide what is (swarm testing)."""
    rng = Random(f"plan {seed}")
    plan = {
        "nodes": rng.choice((3, 3, 5)),
        "observers": rng.choice((0, 1, 2)),
        "drop": rng.choice((0, 0.02, 0.1)),
        "double": rng.choice((0, 0.05)),
        "delay_ms": rng.choice(((0.5,), (1, 5), (1, 3, 10, 80))),
        "sync_ms": rng.choice(((0.5,), (1, 10), (1, 5, 60))),
        "crashes": rng.choice((0, 0.4, 1)),
        "power": rng.choice((0.3, 1)),
        "partitions": rng.choice((0, 0.4, 1)),
        "flaps": rng.choice((0, 0, 0.5)),
        "wipes": rng.choice((0, 0.1, 0.3)),
        "admin": rng.choice((0, 0.5, 2)),
        "writes": rng.choice((5, 20, 50)),
        "snapshots": rng.choice((0, 0.5, 2)),
        "resigns": rng.choice((0, 0.3)),
        "refuse": rng.choice((0, 0, 0.01)),
        "wire": rng.random() < 0.2,
    }
    return Plan(**(plan | fixed))


class World(Timed):
    """The cluster and its truth.  `run` performs the plan, `heal` checks that the cluster works again afterwards."""

    def __init__(self, seed: int, plan: Plan) -> None:
        super().__init__(seed)
        self.plan = plan
        self.tickets = 0
        self.conflicts = 0
        self.drawn_ids = 0
        self.values = 0
        self.calm = False
        self.blocked: set[tuple[int, int]] = set()
        self.answers: dict[Any, tuple[Node, int, Any, Any]] = {}
        self.admin_waits: dict[Any, str] = {}
        self.outcomes: dict[str, int] = {}
        self.roles_seen: dict[str, int] = {}
        # The truth.
        self.disks: dict[ReplicaKey, Disk] = {}
        self.leaders: dict[int, tuple[ReplicaKey, int]] = {}
        self.written: dict[tuple[int, Offset], tuple[int, int, Offset]] = {}
        self.committed: dict[Offset, Batch] = {}
        self.committed_end: Offset = 0
        self.committed_epoch = -1
        self.chain: dict[Offset, int] = {0: 0}
        self.votes: dict[tuple[ReplicaKey, int], ReplicaKey] = {}
        self.bootstrap = tuple(NodeId(n) for n in range(1, plan.nodes + 1))
        voters = voter_set(*(Voter(self.new_key(n), (Endpoint("C", f"n{n}", 9000),)) for n in self.bootstrap))
        self.nodes: dict[int, Node] = {}
        for voter in voters.voters:
            self.nodes[voter.key.id] = Node(self, voter.key.id, self.new_disk(voter.key, voters, 1))
        for number in range(plan.nodes + 1, plan.nodes + plan.observers + 1):
            key = self.new_key(number)
            self.nodes[number] = Node(self, number, self.new_disk(key, VoterSet(), 0))
        for node in self.nodes.values():
            node.boot()

    # Time --------------------------------------------------------------------------------------------------------

    def run(self) -> World:
        """Perform the plan, then heal."""
        plan = self.plan
        chances: list[tuple[float, Callable[[], None]]] = [
            (plan.crashes, self._crash),
            (plan.partitions, self._partition),
            (plan.flaps, self._flap),
            (plan.wipes, self._wipe),
            (plan.admin, self._administer),
            (plan.writes, self._write),
            (plan.snapshots, self._snapshot),
            (plan.resigns, self._resign),
            (plan.refuse * 50, self._undo),
        ]
        end = self.mono + int(plan.seconds * 1000) * MS
        for rate, act in chances:
            if rate:
                self.agenda.repeat(rate, act, end)
        self.agenda.go(lambda: self.mono >= end)
        self.heal()
        return self

    def heal(self, seconds: float = 20) -> None:
        """No more faults: there must be a leader soon, and all nodes must have what it writes (liveness)."""
        self.calm = True
        self.blocked.clear()
        self.plan = attrs.evolve(self.plan, drop=0, double=0, refuse=0, forge=0, delay_ms=(1, 3), sync_ms=(0.5, 2))
        for node in self.nodes.values():
            if not node.up:
                node.boot()
        mark: list[Offset] = []
        deadline = self.mono + int(seconds * 1000) * MS

        def write() -> None:
            leader = self.leader()
            if leader is not None and (
                not mark or not any(n.raft.high_watermark >= mark[-1] for n in self.nodes.values())
            ):
                upto = self.propose(leader)
                if upto is not None:
                    mark.append(upto)
            self.later(200, None, write)

        self.later(0, None, write)
        self.agenda.go(lambda: self.mono >= deadline or (bool(mark) and self._converged(mark[-1])))
        if not (mark and self._converged(mark[-1])):
            state = {
                n.id: (type(n.raft.role).__name__, n.raft.epoch, n.raft.high_watermark, n.log.end) for n in self.all()
            }
            raise InvariantBroken("Converges", state=state, mark=mark[-1:])

    def _converged(self, mark: Offset) -> bool:
        leaders = [node for node in self.all() if node.leading is not None]
        ends = {(node.log.end, node.raft.epoch) for node in self.all()}
        return len(leaders) == 1 and len(ends) == 1 and all(node.raft.high_watermark >= mark for node in self.all())

    def all(self) -> Iterator[Node]:
        yield from self.nodes.values()

    def leader(self) -> Node | None:
        """A node that takes itself for the leader, if any; mostly the one with the newest epoch."""
        found = sorted(
            (node for node in self.nodes.values() if node.up and node.leading is not None),
            key=lambda node: node.raft.epoch,
        )
        if not found:
            return None
        return found[0] if self.rng.random() < self.plan.stale else found[-1]

    # Faults ------------------------------------------------------------------------------------------------------

    def new_key(self, number: int) -> ReplicaKey:
        self.drawn_ids += 1
        return ReplicaKey(NodeId(number), bytes(14) + self.drawn_ids.to_bytes(2, "big"))

    def new_disk(self, key: ReplicaKey, voters: VoterSet, level: int) -> Disk:
        disk = self.disks[key] = Disk(key, voters, level)
        return disk

    def _some(self) -> Node:
        return self.nodes[self.rng.choice(sorted(self.nodes))]

    def _crash(self) -> None:
        power = self.rng.random() < self.plan.power
        victims = list(self.nodes.values()) if self.rng.random() < 0.15 else [self._some()]
        if self.rng.random() < 0.3:
            victims = [node for node in self.nodes.values() if node.up and node.leading is not None] or victims
        for node in victims:
            if node.up:
                node.crash(power)
                if self.rng.random() < 0.2:
                    node.port += 1
                self.later(
                    self.rng.choice((20, 300, 1500)) * self.rng.random() + 1, node, self.restart, node, life=False
                )

    def restart(self, node: Node) -> None:
        if not node.up:
            node.boot()

    def _partition(self) -> None:
        ids = sorted(self.nodes)
        if self.rng.random() < self.plan.isolate_leader:
            leader = self.leader()
            side = {leader.id} if leader is not None else {self.rng.choice(ids)}
            if self.rng.random() < 0.4:
                side.add(NodeId(self.rng.choice(ids)))
        else:
            side = {NodeId(node_id) for node_id in ids if self.rng.random() < 0.5}
        one_way = self.rng.random() < 0.2
        pairs = {(a, b) for a in ids for b in ids if (a in side) != (b in side) and (not one_way or a in side)}
        self.blocked |= pairs
        self.later(self.rng.choice((100, 600, 2000)) * (0.5 + self.rng.random()), None, self._join, pairs)

    def _join(self, pairs: set[tuple[int, int]]) -> None:
        self.blocked -= pairs

    def _flap(self) -> None:
        """One voter that does not lead is cut off for a while."""
        others = [node.id for node in self.nodes.values() if node.leading is None and node.up]
        if 0 < len(others) < len(self.nodes) and not self.blocked:
            one = self.rng.choice(others)
            pairs = {(one, n) for n in self.nodes} | {(n, one) for n in self.nodes}
            self.blocked |= pairs
            self.later(500 + self.rng.random() * 500, None, self._join, pairs)

    def _wipe(self) -> None:
        """A disk is lost and replaced.  Never so many that no majority of the voters is left, in any set in force."""
        node = self._some()
        leaders = [node.raft.role for node in self.nodes.values() if isinstance(node.raft.role, RaftLeader)]
        if any(leader.change is not None and leader.change.key.id == node.id for leader in leaders):
            return
        sets = [node.raft.voters for node in self.nodes.values()]
        for voters in sets:
            alive = [v for v in voters.voters if self.nodes[v.key.id].disk.key == v.key and v.key.id != node.id]
            if len(alive) < voters.majority:
                return
        if node.up:
            node.crash(power=True)
        key = self.new_key(node.id)
        node.disk = self.new_disk(key, VoterSet(), 0)
        self.later(self.rng.random() * 300, node, self.restart, node, life=False)

    def _undo(self) -> None:
        node = self._some()
        if node.up:
            to = node.log.undo()
            if to is not None:
                node.feed(node.raft.undone, to)

    def _resign(self) -> None:
        leader = self.leader()
        if leader is not None:
            leader.feed(leader.raft.resign, leader.raft.epoch)

    # Work --------------------------------------------------------------------------------------------------------

    def propose(self, node: Node) -> Offset | None:
        self.values += 1
        value = f"value {self.values}".encode()
        batch = build([Record(0, self.now.wall, None, value)])
        ends: list[Offset] = []

        def step(now: Now, out: Out) -> None:
            with suppress(Refused):
                ends.append(node.raft.append(batch, node.raft.epoch, now, out))

        node.feed(step)
        return ends[0] if ends else None

    def _write(self) -> None:
        leader = self.leader()
        if leader is not None:
            for _ in range(self.rng.choice((1, 1, 3))):
                if leader.up:
                    self.propose(leader)

    def _administer(self) -> None:
        leaders = [node for node in self.nodes.values() if node.up and isinstance(node.raft.role, RaftLeader)]
        if not leaders:
            return
        leader = self.rng.choice(leaders)
        ticket = ("admin", self.tickets, self.rng.random())
        voters = leader.raft.voters
        lost = [v.key for v in voters.voters if self.nodes[v.key.id].disk.key != v.key]
        outside = [node for node in self.nodes.values() if voters.of(node.id) is None]
        if outside and (len(voters.voters) < 3 or self.rng.random() < 0.6):
            node = self.rng.choice(outside)
            ends = (q.AddRaftVoterRequestListener(name="C", host=f"n{node.id}", port=node.port),)
            add = q.AddRaftVoterRequest(
                cluster_id=CLUSTER,
                timeout_ms=500,
                voter_id=node.id,
                voter_directory_id=node.disk.key.directory,
                listeners=ends,
                ack_when_committed=self.rng.random() < 0.5,
            )
            self.admin_waits[ticket] = "add"
            leader.feed(leader.raft.add_voter, add, ticket)
            return
        keep = [v for v in voters.voters if self.nodes[v.key.id].disk.key == v.key]
        few = self.plan.nodes < 3 and len(voters.voters) == 2
        share = 0.7 if len(keep) > 3 else 0.2 if len(keep) == 3 else 0.6 if few else 0
        if lost or (share and self.rng.random() < share):
            key = self.rng.choice(lost or [v.key for v in voters.voters])
            remove = q.RemoveRaftVoterRequest(cluster_id=CLUSTER, voter_id=key.id, voter_directory_id=key.directory)
            self.admin_waits[ticket] = "remove"
            leader.feed(leader.raft.remove_voter, remove, ticket)

    def _snapshot(self) -> None:
        node = self._some()
        if not node.up or node.applied <= node.log.start or node.log.durable < node.applied:
            return
        end = node.applied
        epoch = node.disk.epoch_before(end)
        assert epoch is not None and epoch >= 0, (epoch, end)
        voters, level = node.raft.history.at(end)
        data = self.chain[end].to_bytes(4, "big") + bytes([level]) + encode_voters(voters)
        data += bytes(self.rng.randrange(1500))
        of = SnapshotId(end, epoch)
        self.later(self.rng.random() * 20, node, self._snapshot_done, node, of, data, voters, level)

    def _snapshot_done(self, node: Node, of: SnapshotId, data: bytes, voters: VoterSet, level: int) -> None:
        if node.disk.snapshot is None or node.disk.snapshot[0].end < of.end:
            node.disk.snapshot = (of, data, voters, level)
            if node.log.start < of.end <= node.log.end:
                node.log.drop_before(of)
                node.feed(node.raft.log_moved)

    def check_snapshot(self, of: SnapshotId, data: bytes) -> tuple[VoterSet, int]:
        """A snapshot that came over the network: it must be of a committed prefix."""
        if self.chain.get(of.end) != int.from_bytes(data[:4], "big"):
            raise InvariantBroken("SnapshotIdCommitted", id=of)
        return decode_voters(data[5:]), data[4]

    # The network -------------------------------------------------------------------------------------------------

    def _delay(self) -> float:
        return self.rng.choice(self.plan.delay_ms) * (0.3 + self.rng.random())

    def _lost(self, a: int, b: int) -> bool:
        return (a, b) in self.blocked or self.rng.random() < self.plan.drop

    def send(self, node: Node, ask: SendRequest) -> None:
        to = ask.to
        if to < -1:
            names = [n for n in self.bootstrap if n != node.id]
            to = names[-2 - to]
        body = through_the_wire_request(ask.body) if self.plan.wire else ask.body
        for _ in range(2 if self.rng.random() < self.plan.double else 1):
            self.later(self._delay(), None, self._arrive, node, node.life, to, body, ask)

    def _arrive(self, source: Node, life: int, to: NodeId, body: Any, ask: SendRequest) -> None:
        target = self.nodes[to]
        if self._lost(source.id, to) or not target.up:
            if self.rng.random() < 0.5:
                self.later(self._delay(), source, self._unanswered, source, life, ask)
            return
        self.tickets += 1
        ticket = ("ask", self.tickets)
        self.answers[ticket] = (source, life, ask, target)
        self.deliver(target, body, ticket)

    def _unanswered(self, source: Node, life: int, ask: SendRequest) -> None:
        if source.life == life:
            source.feed(source.raft.on_no_response, ask.token)

    def deliver(self, node: Node, body: Any, ticket: Any) -> None:
        raft = node.raft
        if isinstance(body, ApiVersionsRequest):
            feature = SupportedFeatureKey(name="kraft.version", min_version=0, max_version=1)
            self.answer(node, SendResponse(ticket, ApiVersionsResponse(supported_features=(feature,))))
            return
        before = raft.election_store.election
        if isinstance(body, f.FetchRequest | s.FetchSnapshotRequest):
            self._hears(node, body)
        step = {
            q.VoteRequest: raft.vote,
            q.BeginQuorumEpochRequest: raft.begin_epoch,
            q.EndQuorumEpochRequest: raft.end_epoch,
            f.FetchRequest: raft.fetch,
            s.FetchSnapshotRequest: raft.fetch_snapshot,
            q.UpdateRaftVoterRequest: raft.update_voter,
        }[type(body)]
        due = raft.deadline is not None and raft.deadline <= self.mono  # Then that is done in the same step.
        node.feed(step, body, ticket)
        if isinstance(body, q.VoteRequest) and body.topics[0].partitions[0].pre_vote and not due:
            asked = body.topics[0].partitions[0].replica_epoch
            now = raft.election_store.election
            if asked <= before.epoch and now != before and not isinstance(raft.role, Candidate | RaftLeader):
                raise InvariantBroken("PreVoteChangesNothing", node=node.id, before=before, now=now)

    def _hears(self, node: Node, body: Any) -> None:
        part = body.topics[0].partitions[0]
        if isinstance(node.raft.role, RaftLeader) and part.current_leader_epoch == node.raft.epoch:
            replica = body.replica_id
            if isinstance(body, f.FetchRequest) and body.replica_state is not None:
                replica = body.replica_state.replica_id
            node.heard[ReplicaKey(replica, bytes(part.replica_directory_id))] = self.mono

    def answer(self, node: Node, answer: SendResponse) -> None:
        if answer.ticket in self.admin_waits:
            kind = self.admin_waits.pop(answer.ticket)
            key = f"{kind} {ErrorCode(answer.body.error_code).name}"
            self.outcomes[key] = self.outcomes.get(key, 0) + 1
            return
        source, life, ask, target = self.answers.pop(answer.ticket)
        if isinstance(answer.body, q.VoteResponse):
            self._check_vote(node, ask.body, answer.body)
        body = through_the_wire_response(ask.body, answer.body) if self.plan.wire else answer.body
        if isinstance(body, f.FetchResponse) and self.rng.random() < self.plan.forge:
            body.responses[0].partitions[0].diverging_epoch = f.EpochEndOffset(epoch=0, end_offset=0)
        for _ in range(2 if self.rng.random() < self.plan.double else 1):
            if self._lost(node.id, source.id):
                if self.rng.random() < 0.5:
                    self.later(self._delay(), source, self._unanswered, source, life, ask)
            else:
                self.later(self._delay(), source, self._answered, source, life, ask, body)

    def _answered(self, source: Node, life: int, ask: SendRequest, body: Any) -> None:
        if source.life == life:
            source.feed(source.raft.on_response, ask.token, body)

    # What must hold ----------------------------------------------------------------------------------------------

    def began(self, node: Node, election: ElectionState) -> None:
        if node.raft.epoch < election.epoch:
            raise InvariantBroken("EpochMonotone", node=node.id)

    def appended(self, node: Node, batch: Batch, before: int) -> None:
        """LogMatching, by induction: the same epoch and offset mean the same record with the same one before it."""
        known = self.written.setdefault((batch.epoch, batch.base), (batch.crc, before, batch.next))
        mine = (batch.crc, before if before >= 0 else known[1], batch.next)
        if mine != known:
            raise InvariantBroken("LogMatching", node=node.id, at=batch.base, epoch=batch.epoch, mine=mine, known=known)
        if before > batch.epoch:
            raise InvariantBroken("LogMatching", node=node.id, at=batch.base, epochs=(before, batch.epoch))

    def unwritten(self, batch: Batch) -> None:
        """No other node has seen it: the same offset may hold something else later."""
        self.written.pop((batch.epoch, batch.base), None)

    def check(self, node: Node, was: type, epoch: int) -> None:
        raft = node.raft
        role = raft.role
        kind = type(role)
        self.roles_seen[kind.__name__] = self.roles_seen.get(kind.__name__, 0) + 1
        if raft.epoch < node.seen[0] or raft.high_watermark < node.seen[1]:
            raise InvariantBroken(
                "EpochMonotone" if raft.epoch < node.seen[0] else "HwMonotone", node=node.id, seen=node.seen
            )
        node.seen = (raft.epoch, raft.high_watermark)
        entries = raft.history.entries
        possible = (
            entries[-2:] if entries[-1][0] >= raft.high_watermark else entries[-1:]
        )  # The newest may be lost yet.
        known = [voter for _, voters in possible for voter in voters.voters]
        if isinstance(role, Candidate | Prospective) and not any(true_matches(voter.key, raft.key) for voter in known):
            raise InvariantBroken("OnlyVotersElectOrCount", node=node.id, voters=raft.voters.ids)
        if kind is Prospective and raft.epoch != epoch and len(raft.voters.voters) > 1:
            raise InvariantBroken("PreVoteChangesNothing", node=node.id, epoch=raft.epoch, before=epoch)
        if isinstance(role, RaftLeader):
            if was is not RaftLeader or self.leaders.get(raft.epoch) != (raft.key, node.life):
                self._elected(node, role)
            self._check_leader(node, role)
        if isinstance(role, RaftFollower) and role.leader == node.id:
            raise InvariantBroken("ValidRoles", node=node.id)

    def _elected(self, node: Node, role: RaftLeader) -> None:
        raft = node.raft
        if raft.epoch in self.leaders:
            other, life = self.leaders[raft.epoch]
            name = "NotLeaderAfterRestartSameEpoch" if other == raft.key else "ElectionSafety"
            raise InvariantBroken(name, epoch=raft.epoch, leader=raft.key.id, other=other.id)
        if self.plan.only_flaps and self.leaders and not self.calm:
            raise InvariantBroken("NoDisruptionByIsolatedVoter", epoch=raft.epoch, leader=raft.key.id)
        self.leaders[raft.epoch] = (raft.key, node.life)
        node.heard = {}
        node.led_since = self.mono
        voters = raft.voters
        by = [v for v in voters.voters if v.key == raft.key or self.votes.get((v.key, raft.epoch)) == raft.key]
        if len(by) < voters.majority:
            raise InvariantBroken(
                "ElectedByMajority", epoch=raft.epoch, votes=[v.key.id for v in by], voters=voters.ids
            )
        if self.committed_epoch < raft.epoch and self.committed_end > node.log.start:
            end = self.committed_end
            if role.start < end or node.disk.epoch_before(end) != self.committed_epoch:
                raise InvariantBroken(
                    "LeaderCompleteness", leader=node.id, epoch=raft.epoch, start=role.start, committed=end
                )

    def _check_leader(self, node: Node, role: RaftLeader) -> None:
        raft = node.raft
        open_sets = [offset for offset, _ in raft.history.entries if offset >= self.committed_end]
        if len(open_sets) > 1:
            raise InvariantBroken(
                "AtMostOneUncommittedConfig", leader=node.id, at=open_sets, committed=self.committed_end
            )
        first = max((batch.next for batch in node.disk.batches if batch.base == role.start), default=role.start)
        if any(offset >= first for offset in open_sets) and self.committed_end <= role.start:
            raise InvariantBroken("QuorumsIntersect", leader=node.id, start=role.start, committed=self.committed_end)
        voters = raft.voters
        times = [node.heard.get(v.key, node.led_since) for v in voters.voters if v.key.id != node.id]
        if voters.has(raft.key):
            times.append(self.mono)
        times.sort(reverse=True)
        silent = self.mono - times[voters.majority - 1]
        if silent > (CONFIG.fetch_timeout_ms * 3 // 2 + 20) * MS:
            raise InvariantBroken("StaleLeaderResigns", leader=node.id, silent_ms=silent // MS)

    def fact(self, node: Node, fact: Any) -> None:
        if not node.up and not isinstance(fact, SendRequest | SendResponse):
            return
        match fact:
            case SendRequest():
                self.send(node, fact)
            case SendResponse():
                self.answer(node, fact)
            case Committed(high):
                self._committed(node, high)
            case SnapshotInstalled(of):
                node.applied = max(node.applied, of.end)
            case Leading(epoch):
                role = node.raft.role
                if (
                    not isinstance(role, RaftLeader)
                    or node.applied <= role.start
                    or node.raft.high_watermark <= role.start
                ):
                    raise InvariantBroken(
                        "ActiveOnlyAtLeo", node=node.id, applied=node.applied, role=type(role).__name__
                    )
                node.leading = epoch
            case LeadingEnded():
                node.leading = None
            case ProbeAddress(voter):
                self.later(self.rng.choice(self.plan.delay_ms), node, self._probed, node, voter)
            case LeaderKnown():
                pass

    def _probed(self, node: Node, voter: Voter) -> None:
        """End a probe, which succeeds if that very replica runs at the address and can be reached."""
        found = self.nodes.get(voter.key.id)
        is_reached = found is not None and found.up and (node.id, found.id) not in self.blocked
        if is_reached and true_matches(voter.key, found.disk.key) and voter.endpoints[0].port == found.port:
            node.feed(node.raft.address_confirmed, voter)
        else:
            node.feed(node.raft.address_failed, voter, "it does not respond")

    def _committed(self, node: Node, high: Offset) -> None:
        raft = node.raft
        if isinstance(raft.role, RaftLeader):
            self._check_majority(node, high)
        for batch in node.disk.batches:
            if batch.next <= high and batch.next > node.applied:
                self._commit_batch(node, batch)
        node.applied = max(node.applied, high)
        self.later(self.rng.random() * 3, node, node.feed, raft.applied, node.applied)

    def _commit_batch(self, node: Node, batch: Batch) -> None:
        known = self.committed.get(batch.base)
        if known is None:
            if batch.base != self.committed_end:
                raise InvariantBroken("StateMachineSafety", node=node.id, at=batch.base, committed=self.committed_end)
            self.committed[batch.base] = batch
            self.committed_end, self.committed_epoch = batch.next, batch.epoch
            self.chain[batch.next] = crc32c(batch.data, self.chain[batch.base])
        elif known.data != batch.data:
            raise InvariantBroken(
                "StateMachineSafety", node=node.id, at=batch.base, mine=batch.epoch, known=known.epoch
            )

    def _check_majority(self, node: Node, high: Offset) -> None:
        raft = node.raft
        epoch = node.disk.epoch_before(high)
        if epoch != raft.epoch:
            raise InvariantBroken("NeverCommitOldEpochDirectly", leader=node.id, high=high, of=epoch, epoch=raft.epoch)
        assert epoch is not None
        voters = raft.voters
        holders = [v.key.id for v in voters.voters if self.disks[v.key].holds(high, epoch)]
        if len(holders) < voters.majority:
            raise InvariantBroken("HwMajority", leader=node.id, high=high, holders=holders, voters=voters.ids)

    def _check_vote(self, node: Node, request: q.VoteRequest, response: q.VoteResponse) -> None:
        if response.error_code or not response.topics[0].partitions[0].vote_granted:
            return
        part = request.topics[0].partitions[0]
        if bytes(part.voter_directory_id) != node.disk.key.directory:
            raise InvariantBroken("NewDirIsNewVoter", node=node.id, asked=part.voter_directory_id)
        if part.pre_vote:
            return
        candidate = ReplicaKey(NodeId(part.replica_id), bytes(part.replica_directory_id))
        kept = node.disk.election_now()
        if kept.epoch < part.replica_epoch or (kept.epoch == part.replica_epoch and kept.voted != candidate):
            raise InvariantBroken("VotePersistedBeforeReply", node=node.id, told=part.replica_epoch, kept=kept)
        first = self.votes.setdefault((node.disk.key, part.replica_epoch), candidate)
        if first != candidate:
            raise InvariantBroken(
                "OneVotePerEpoch", node=node.id, epoch=part.replica_epoch, first=first, second=candidate
            )


def encode_voters(voters: VoterSet) -> bytes:
    out = bytes([len(voters.voters)])
    for voter in voters.voters:
        out += bytes([voter.key.id]) + voter.key.directory + voter.endpoints[0].port.to_bytes(2, "big")
    return out


def decode_voters(data: bytes) -> VoterSet:
    found = []
    for i in range(data[0]):
        part = data[1 + i * 19 : 20 + i * 19]
        ends = (Endpoint("C", f"n{part[0]}", int.from_bytes(part[17:19], "big")),)
        found.append(Voter(ReplicaKey(NodeId(part[0]), part[1:17]), ends))
    return voter_set(*found)


def through_the_wire_request(body: Any) -> Any:
    api = NAMES[type(body).__name__.removesuffix("Request")]
    frame = b"".join(bytes(c) for c in encode_request(api.key, api.highest, 7, "n", body))  # type: ignore[arg-type]
    view = memoryview(bytearray(frame[4:]))
    return decode_request(view).body


def through_the_wire_response(request: Any, body: Any) -> Any:
    api = NAMES[type(request).__name__.removesuffix("Request")]
    frame = b"".join(bytes(c) for c in encode_response(api.key, api.highest, 7, body))  # type: ignore[arg-type]
    return decode_response(api.key, api.highest, memoryview(frame)[4:])[1]
