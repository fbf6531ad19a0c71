"""This module is a small simulation of replication, with real logs, leaders, followers and fetches. Its controller is
as small as that of the specification.

`replica_truth` records the true state. Of the state machines' internals only the high watermarks are read. Everything
comes from one seed. Requests and responses go over the wire codec, on connections that break; some arrive long after
their sender has stopped waiting.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from random import Random
from types import SimpleNamespace
from typing import Any

import attrs

from odradek.core.base.facts import IsrProposed
from odradek.core.base.machine import FileToken, Out
from odradek.core.base.observations import Observed
from odradek.core.base.traffic import Traffic
from odradek.core.config.values import parse_broker
from odradek.core.connections.fetch_sessions import Key
from odradek.core.connections.session import Call, Session
from odradek.core.controller.state.image import PartitionImage
from odradek.core.effects import Append, Close, FileSlice, Note, Pause, Resume, Send
from odradek.core.errors import ErrorCode, Refused
from odradek.core.events import Failed
from odradek.core.kernel.broker import Broker
from odradek.core.limits import Limits
from odradek.core.log.config import Durability, LogConfig
from odradek.core.log.facts import (
    AppendsUndone,
    DirectoryOpened,
    DirectoryReady,
    LogMoved,
    LogOpened,
    LogQuarantined,
    SpaceChanged,
    StartDurable,
)
from odradek.core.log.files.tokens import Appended
from odradek.core.log.store import Store, log_name
from odradek.core.records.batch import scan
from odradek.core.records.build import Record, build
from odradek.core.replica.config import ReplicaConfig
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.fetcher import ReplicaRequester
from odradek.core.replica.follower import Follower
from odradek.core.replica.followers import Followers
from odradek.core.replica.leader import Leader, Wait
from odradek.core.replica.replicas import Replicas
from odradek.core.requests.fetch import handler as fetch_handler
from odradek.core.types import MS, ConnId, NodeId, Now, Offset, TopicPartition
from odradek.core.wire.frames import decode_request, decode_response, encode_request
from tests.core.log.disk_model import Disk
from tests.core.replica.replica_truth import NO_LEADER, Content, Controller, Registration, Truth, batch_of
from tests.support.walks import InvariantBroken, Timed

FETCH, FETCH_VERSION = 1, 18
ROT = "rot"
LIMITS = Limits(
    direct_sync_files=1,
    recent_batches=4,
    recovery_read_bytes=300,
    checkpoint_bytes_max=8000,
    journal_bytes_max=4000,
    certificate_ms=5,
    disk_reserve_bytes=64,
    full_retry_ms=50,
)
CONFIG = ReplicaConfig(
    lag_ms=300, fetch_wait_ms=50, fetch_bytes=600, response_bytes=2000, backoff_ms=60, timeout_ms=100
)


@attrs.frozen(kw_only=True)
class Plan:
    """How often faults occur.  Rates are for one second and the whole cluster, unless they are shares."""

    nodes: int = 3
    partitions: int = 2
    min_isr: int = 2
    sync: bool = True
    seconds: float = 6
    drop: float = 0.02
    late: float = 0.5
    """Share of the requests whose connection broke that arrive all the same."""
    delay_ms: tuple[float, ...] = (0.5, 2)
    disk_ms: tuple[float, ...] = (0.05, 0.5)
    learn_ms: tuple[float, ...] = (1, 20)
    """The delay after which a broker learns of the metadata."""
    alter_ms: tuple[float, ...] = (1, 10)
    crashes: float = 0.5
    power: float = 0.5
    fences: float = 0.5
    stops: float = 0.2
    elections: float = 0.5
    writes: float = 60
    reads: float = 20
    acks_one: float = 0.3
    rots: float = 0
    """Logs that are found to be damaged."""
    murphy: float = 0
    """Share of the ISR changes during which a broker crashes: one that is about to join, or one that is left alone."""


def drawn(seed: int, **fixed: Any) -> Plan:
    """A plan of its own for each seed: what is not there cannot hide what is (swarm testing)."""
    rng = Random(f"plan {seed}")
    plan = {
        "nodes": rng.choice((3, 3, 4, 5)),
        "partitions": rng.choice((1, 2, 3)),
        "min_isr": rng.choice((1, 2, 2)),
        "sync": rng.random() < 0.5,
        "drop": rng.choice((0, 0.02, 0.1)),
        "late": rng.choice((0, 0.5, 1)),
        "delay_ms": rng.choice(((0.5,), (0.5, 5), (0.5, 2, 30))),
        "disk_ms": rng.choice(((0.05,), (0.05, 1), (0.1, 1, 10))),
        "learn_ms": rng.choice(((1,), (1, 10), (1, 5, 80))),
        "alter_ms": rng.choice(((1,), (1, 10), (1, 5, 60))),
        "crashes": rng.choice((0, 0.5, 1.5)),
        "power": rng.choice((0, 0.5, 1)),
        "fences": rng.choice((0, 0.5, 1.5)),
        "stops": rng.choice((0, 0.3)),
        "elections": rng.choice((0, 0.5, 2)),
        "writes": rng.choice((10, 60, 150)),
        "rots": rng.choice((0, 0, 1.0)),
    }
    return Plan(**(plan | fixed))


class Site(Broker):
    """A broker without a metadata log: its partitions are those of `Replicas`."""

    replicas: Replicas

    def topic_of(self, name: str, topic_id: bytes, by_id: bool) -> None:
        """It has only the counters of topics."""

    def leader_by_key(self, key: Key) -> Leader:
        replica = self.replicas.by_partition.get(TopicPartition(key[1], key[2]))
        if not isinstance(replica, Leader):
            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return replica


class Way:
    """From one node to another: one connection at a time, the requests on it in order, and what becomes of them."""

    def __init__(self, source: Node, target: NodeId) -> None:
        self.source, self.target = source, target
        self.life = source.life
        self.conn = 0
        self.open: dict[int, ReplicaRequester] = {}
        self.number = 0
        self.there = 0
        """The run of the other node's process to which this connection leads."""
        self.refused = self.broken = 0
        self.there_at = self.back_at = 0

    def send_request(self, body: Any, timeout_ms: int, requester: ReplicaRequester, now: Now, out: Out) -> None:
        world, node = self.source.world, self.source
        self.number += 1
        self.open[self.number] = requester
        if not self.conn:
            self.conn = world.connect(self)
            self.there = world.nodes[self.target].life
        conn, number = self.conn, self.number
        frame = b"".join(bytes(c) for c in encode_request(FETCH, FETCH_VERSION, number, "r", body))  # type: ignore
        lost = conn == self.broken or world.rng.random() < world.plan.drop
        if lost:
            self.broken = conn
            world.later(world.delay(), node, self.break_off, conn, "the connection broke")
        if not lost or world.rng.random() < world.plan.late:
            late = world.rng.random() * 400 if lost else 0
            self.there_at = max(self.there_at + 1, self.source.world.mono + int((world.delay() + late) * MS))
            world.at(self.there_at, None, self._arrive, conn, self.there, frame)
        world.later(timeout_ms, node, self.give_up, number)

    def send_plain_fetch(self, *arguments: Any) -> bool:
        return False  # The fetcher then sends a message object.

    def _arrive(self, conn: ConnId, life: int, frame: bytes) -> None:
        target = self.source.world.nodes[self.target]
        if target.registered and target.life == life and conn != self.refused:
            target.feed(target.receive, conn, frame)
        else:
            self.refused = conn
            self.source.world.later(self.source.world.delay(), self.source, self.break_off, conn, "refused")

    def answers(self, conn: ConnId, frame: bytes) -> None:
        """The other node has sent this."""
        world = self.source.world
        self.back_at = max(self.back_at + 1, world.mono + int(world.delay() * MS))
        world.at(self.back_at, self.source, self.answered, conn, frame)

    def answered(self, conn: ConnId, frame: bytes) -> None:
        if self.life == self.source.life and conn == self.conn:
            number, body = decode_response(FETCH, FETCH_VERSION, memoryview(bytearray(frame))[4:])
            assert number == next(iter(self.open)), "answers come in the order of requests"
            self.source.feed(self.open.pop(number).on_response, body)

    def give_up(self, number: int) -> None:
        if number in self.open:
            self.break_off(self.conn, "no answer in time")

    def break_off(self, conn: int, why: str) -> None:
        """Both ends learn of it, each at its own time."""
        if conn != self.conn:
            return
        world = self.source.world
        self.conn = self.there_at = self.back_at = 0
        world.later(world.delay() * 3, None, world.nodes[self.target].hang_up, conn)
        askers, self.open = self.open, {}
        for requester in askers.values():
            self.source.feed(requester.on_no_response, why)


class Node:
    """One broker; between a crash and its registration it has no roles."""

    def __init__(self, world: World, number: NodeId) -> None:
        self.world = world
        self.id = number
        self.disk = Disk(world.rng)
        self.life = 0
        self.up = False
        self.registered = False
        self.contents: dict[TopicPartition, Content] = {}
        self.lossy = False
        """It may lack records that it promised, until it is in every ISR again."""
        self.wake_at: int | None = None
        self.highs: dict[Leader, Offset] = {}

    # Processes ---------------------------------------------------------------------------------------------------

    def boot(self) -> None:
        world = self.world
        self.life += 1
        self.up, self.registered = True, False
        self.wake_at = None
        self.highs = {}
        self.left: dict[str, tuple[Offset, int, int]] = {}
        rng = Random(world.rng.getrandbits(64))
        self.store = Store(LIMITS, rng)
        self.broker = Site(parse_broker({"node.id": str(self.id)}), LIMITS, rng, self.store, "c")
        self.broker.topics_by_id = defaultdict(lambda: SimpleNamespace(copied=Traffic()))  # type: ignore[arg-type]
        self.brokers: dict[NodeId, Registration] = {}
        partitions = world.controller.partitions
        replica_counts = Counter(node for state in partitions.values() for node in state.replicas)
        image = SimpleNamespace(brokers=self.brokers, partition=partitions.get, replica_counts=replica_counts)
        self.broker.metadata = SimpleNamespace(image=image)  # type: ignore[assignment]
        self.member = ReplicaContext(self.id, self.brokers, CONFIG)
        self.replicas = self.broker.replicas = Replicas(
            self.member, lambda target: Way(self, target), lambda target: Way(self, target), self.broker
        )
        self.broker.leaders = self.replicas.by_partition  # type: ignore[assignment]
        self.unopened = {log_name(at) for at in world.truth}
        self.feed(self.store.begin)

    def crash(self, power: bool) -> None:
        """The process ends; with `power`, what was not synced is lost too, or some of it."""
        self.up = self.registered = False
        if power:
            self.disk.power()
            self.lossy = self.lossy or not self.world.plan.sync
        else:
            self.disk.kill()
        self.world.later(self.world.rng.random() * 150, None, self.world.restart, self)

    def _ready(self) -> None:
        for at, truth in self.world.truth.items():
            log = self.store.logs[log_name(at)]
            assert log.quarantined in ("", ROT), log.quarantined
            found = []
            for segment in log.segments:
                data = self.disk.read(segment.file, 0, segment.size)
                found += [batch_of(item.header) for item in scan(data)]
            self.contents[at] = Content(found)
            del truth
        self.world.later(self.world.learning(), self, self.world.register, self)

    # Steps -------------------------------------------------------------------------------------------------------

    def feed(self, step: Callable[..., Any], *args: Any) -> None:
        """One step of the machines, and everything that must hold after it."""
        if not self.up:
            return
        out = Out()
        world = self.world
        now = world.now
        step(*args, now, out)
        self._route(now, out)
        if self.registered:
            self.replicas.fetchers.send_due_fetches(now, out)
        self.store.settle(now, out)
        self._route(now, out)
        for effect in out.effects:
            self._perform(effect)
        self._arm()
        if self.registered:
            world.check(self)

    def _route(self, now: Now, out: Out) -> None:
        for fact in out.facts:
            match fact:
                case LogMoved(name):
                    self.replicas.moved(name, now, out)
                case StartDurable(name):
                    self.replicas.start_kept(name, now, out)
                case SpaceChanged(full):
                    self.replicas.space_changed(full, now, out)
                case AppendsUndone(name, to):
                    replica = self.replicas.by_log.get(name)
                    if isinstance(replica, Leader):
                        replica.appends_undone(to, out)
                case IsrProposed():
                    self.world.later(self.world.altering(), None, self.world.alter, self, self.life, fact)
                    known = self.world.controller.partitions[fact.partition].isr
                    self.world.tempt([broker_state.node for broker_state in fact.isr if broker_state.node not in known])
                case LogQuarantined(name, why):
                    if why != ROT:
                        raise InvariantBroken("NoRot", node=self.id, log=name, why=why)
                    self.replicas.damaged(name, now, out)
                case DirectoryOpened():
                    config = LogConfig(
                        durability=Durability.SYNC if self.world.plan.sync else Durability.REPLICATED,
                        segment_bytes=700,
                        index_interval_bytes=150,
                        file_delete_delay_ms=0,
                        retention_ms=-1,
                    )
                    for at in self.world.truth:
                        self.store.open(log_name(at), config, now, out)
                case LogOpened(name):
                    self.unopened.discard(name)
                    if not self.unopened:
                        self.store.serve(now, out)
                case DirectoryReady():
                    self._ready()
                case Observed():
                    pass  # An observation only informs the operator.
                case _:
                    raise AssertionError(fact)
        out.facts.clear()

    def _perform(self, effect: Any) -> None:
        world = self.world
        match effect:
            case Send(conn, chunks):
                data = b"".join(self.disk.read(*c) if isinstance(c, FileSlice) else bytes(c) for c in chunks)
                way = world.ways.get(conn)
                if way is not None:
                    way.answers(conn, data)
            case Close(conn):
                assert world.ways[conn].conn != conn, "a leader closes only a connection that its follower has given up"
            case Pause() | Resume():
                raise AssertionError(effect)
            case Note("log of a replica cut", fields):
                self._cut(fields["log"], fields["end"])
            case _:
                if isinstance(effect, Append) and isinstance(effect.then, Appended):
                    self._appended(effect.then.name, effect.chunks[0])
                self.disk.submit([effect])
                if hasattr(effect, "then"):
                    world.later(world.rng.choice(world.plan.disk_ms) * world.rng.random() * 2, self, self._disk)

    def _cut(self, name: str, end: Offset) -> None:
        """Each round of truncation leaves less to its follower: records, or epochs."""
        log = self.store.logs[name]
        left = (log.end, log.latest_epoch, self.replicas.by_log[name].epoch)
        if log.end == end and self.left.get(name) == left:
            raise InvariantBroken("TruncationTerminates", node=self.id, left=left)
        self.left[name] = left

    def _appended(self, name: str, data: memoryview) -> None:
        replica = self.replicas.by_log[name]
        at = replica.partition
        for item in scan(data):
            batch = batch_of(item.header)
            before = self.contents[at].add(batch)
            self.world.truth[at].appended(batch, before, self.id)

    def _disk(self) -> None:
        event = self.disk.step()
        if event is None:
            return
        token = event.then
        if type(token) is FileToken:
            reader = self.broker.reader_of(token.ticket)
            if reader is not None:
                self.feed(reader.read_done, token.ticket, event.value)  # type: ignore[union-attr]
        elif isinstance(event, Failed):
            self.feed(self.store.failed, token, event.why)
        else:
            self.feed(self.store.done, token, event.value)

    def _arm(self) -> None:
        due = [self.store.deadline, self.broker.timers.first, self.replicas.deadline]
        first = min([due_item for due_item in due if due_item is not None], default=None)
        if first is not None and first != self.wake_at:
            self.wake_at = first
            self.world.at(max(first, self.world.mono + 1), self, self._woke, first)

    def _woke(self, due: int) -> None:
        if self.wake_at == due:
            self.wake_at = None
            self.feed(self._wake)

    def _wake(self, now: Now, out: Out) -> None:
        while (due := self.broker.timers.pop_due(now.mono)) is not None:
            self.broker.parked.get(due, due).expire(now, out)  # type: ignore[call-overload]
        if self.store.deadline is not None and self.store.deadline <= now.mono:
            self.store.wake(now, out)
        self.replicas.wake(now, out)

    # Requests ----------------------------------------------------------------------------------------------------

    def receive(self, conn: ConnId, frame: bytes, now: Now, out: Out) -> None:
        session = self.broker.sessions.get(conn)
        if session is None:
            session = Session(conn, ("", 0), ("", 0), 64, self.broker.backlog)
            self.broker.sessions[conn] = session
        asked = decode_request(memoryview(bytearray(frame))[4:])
        call = Call(session, FETCH, asked.api_version, asked.correlation_id, "r", asked.body, len(frame), now.mono)
        session.begin(call, out)
        before = self.world.heard(self, asked.body)
        fetch_handler.serve(self.broker, call, now, out)
        self.world.fetched(self, asked.body, before)

    def hang_up(self, conn: ConnId) -> None:
        self.feed(self._hang_up, conn)

    def _hang_up(self, conn: ConnId, now: Now, out: Out) -> None:
        session = self.broker.sessions.pop(conn, None)
        if session is None:
            return
        for call in session.calls:
            parked = self.broker.parked.get(call)
            if parked is not None:
                self.broker.unpark(call)
                parked.abandon(out)
        session.closed()

    # The metadata ------------------------------------------------------------------------------------------------

    def learn(self) -> None:
        """The controller's current state; earlier states may have been missed."""
        if self.registered:
            self.feed(self._learn)

    def _learn(self, now: Now, out: Out) -> None:
        controller = self.world.controller
        self.brokers.clear()
        self.brokers.update(controller.brokers)
        for at, state in controller.partitions.items():
            log = self.store.logs[log_name(at)]
            replica = self.replicas.assign(at, "t", log, state, now, out, min_isr=self.world.plan.min_isr)
            if isinstance(replica, Leader):
                self.world.truth[at].led(replica.epoch, self.id, self.life)
            replica.listen(self)
        self.replicas.review_isr(now, out)

    def poke(self, partition: TopicPartition, out: Out) -> None:
        """A consumer waits at every replica, and reads at once what it is told of (see `view.Listener`)."""
        replica = self.replicas.by_partition.get(partition)
        if replica is not None and replica.failure is None:
            self.world.tell(self, partition, min(replica.high_watermark, replica.log.written))


class Produce:
    """A client's batch, on its way to be safe."""

    def __init__(self, world: World, node: Node, at: TopicPartition, upto: Offset, acks: int) -> None:
        self.world, self.node, self.at, self.upto, self.acks = world, node, at, upto, acks
        self.done = False

    def reached(self, index: int, out: Out) -> None:
        self.done = True
        if self.acks == -1:
            self.world.tell(self.node, self.at, self.upto)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        self.done = True
        self.world.outcomes[code.name] = self.world.outcomes.get(code.name, 0) + 1


class World(Timed):
    """The cluster and its truth.  `run` performs the plan, then `heal` checks that the cluster works again
    afterwards."""

    def __init__(self, seed: int, plan: Plan) -> None:
        super().__init__(seed)
        self.plan = plan
        self.values = 0
        self.calm = False
        self.outcomes: dict[str, int] = {}
        self.ways: dict[int, Way] = {}
        nodes = tuple([NodeId(n) for n in range(plan.nodes)])
        self.truth = {TopicPartition(bytes([i + 1]) * 16, 0): Truth() for i in range(plan.partitions)}
        self.controller = Controller(nodes, tuple(self.truth), plan.sync)
        self.nodes = {number: Node(self, number) for number in nodes}
        for node in self.nodes.values():
            node.boot()

    # Time --------------------------------------------------------------------------------------------------------

    def delay(self) -> float:
        return self.rng.choice(self.plan.delay_ms) * self.rng.random()

    def learning(self) -> float:
        return self.rng.choice(self.plan.learn_ms) * self.rng.random()

    def altering(self) -> float:
        return self.rng.choice(self.plan.alter_ms) * self.rng.random()

    def run(self) -> World:
        """Perform the plan, then heal."""
        plan = self.plan
        end = self.mono + int(plan.seconds * 1000) * MS
        chances: list[tuple[float, Callable[[], None]]] = [
            (plan.crashes, self._crash),
            (plan.fences, self._fence),
            (plan.stops, self._stop),
            (plan.rots, self._rot),
            (plan.elections, self._elect),
            (plan.writes, self._write),
            (plan.reads, self._read),
        ]
        for rate, act in chances:
            if rate:
                self.agenda.repeat(rate, act, end)
        self.agenda.go(lambda: self.mono >= end)
        self.heal()
        return self

    def heal(self, seconds: float = 10) -> None:
        """No more faults: soon all replicas are in sync and equal, and what is written is committed (liveness)."""
        self.calm = True
        self.plan = attrs.evolve(self.plan, drop=0, delay_ms=(0.5,), disk_ms=(0.05,), learn_ms=(1,), alter_ms=(1,))
        for node in self.nodes.values():
            if not node.up:
                node.boot()
        deadline = self.mono + int(seconds * 1000) * MS
        last: list[Produce] = []

        def write() -> None:
            for at in self.truth:
                if not any(last_entry.done for last_entry in last if last_entry.at == at):
                    last.extend(self.produce(at, -1))
            self.later(300, None, write)

        self.later(0, None, write)
        self.agenda.go(lambda: self.mono >= deadline or self._converged(last))
        if not self._converged(last):
            raise InvariantBroken("Converges", state=self.view(), outcomes=self.outcomes)

    def _converged(self, last: list[Produce]) -> bool:
        if not all(any(last_entry.done for last_entry in last if last_entry.at == at) for at in self.truth):
            return False
        for at, state in self.controller.partitions.items():
            replicas = [node.replicas.by_partition.get(at) for node in self.nodes.values()]
            if len(state.isr) < len(self.nodes) or None in replicas:
                return False
            if (
                len(
                    {
                        (replica.log.end, replica.high_watermark, replica.epoch)
                        for replica in replicas
                        if replica is not None
                    }
                )
                > 1
            ):
                return False
        return True

    def view(self) -> dict[Any, Any]:
        return {
            at.topic_id[0]: (
                state,
                {
                    n.id: (type(r).__name__, r.epoch, r.log.start, r.high_watermark, r.log.end)
                    for n, r in self.at_all(at)
                },
            )
            for at, state in self.controller.partitions.items()
        }

    def at_all(self, at: TopicPartition) -> Iterator[tuple[Node, Leader | Follower]]:
        for node in self.nodes.values():
            replica = node.replicas.by_partition.get(at)
            if node.registered and replica is not None:
                yield node, replica

    # The controller ----------------------------------------------------------------------------------------------

    def changed(self) -> None:
        """All brokers learn of the metadata, sooner or later."""
        for node in self.nodes.values():
            self.later(self.learning(), node, node.learn)
        self._check_controller()
        self.tempt([state.isr[0] for state in self.controller.partitions.values() if len(state.isr) == 1])

    def tempt(self, nodes: list[NodeId]) -> None:
        """Let the brokers of this ISR change crash at the worst moment."""
        if nodes and not self.calm and self.rng.random() < self.plan.murphy:
            node = self.nodes[self.rng.choice(nodes)]
            self.later(self.rng.random() * 60, node, self._die, node)

    def register(self, node: Node) -> None:
        node.member.epoch = self.controller.register(node.id) if node.life > 1 else 1
        node.registered = True
        self.changed()
        self.later(self.learning() + 5, node, self._unfence, node)

    def _unfence(self, node: Node) -> None:
        self.controller.unfence(node.id)
        self.changed()
        self.later(50, None, self._recover)

    def _recover(self) -> None:
        """No intact replica is in the ISR: the simulation knows what KIP-966 would find out.  One replica still has
        everything."""
        for at, state in self.controller.partitions.items():
            if not all(node.registered for node in self.nodes.values()):
                return
            sound = [node for node in self.nodes.values() if not node.store.logs[log_name(at)].quarantined]
            if not any(node.id in state.isr for node in sound):
                whole = [node.id for node in sound if self.truth[at].held_by(node.contents[at])]
                if not whole:
                    raise InvariantBroken("NoLossBelowMinIsrFailures", at=at, told=self.truth[at].told_last)
                usable = [node for node in whole if self.controller.usable(node)]
                if usable:
                    self.controller.set(at, (usable[0],), usable[0])
                    self.changed()

    def alter(self, node: Node, life: int, wanted: IsrProposed) -> None:
        """AlterPartition, and its answer; either may be lost, and then the node's sender asks again."""
        lost = self.rng.random() < self.plan.drop
        if not (lost and self.rng.random() < 0.5):
            code = self.controller.alter(wanted, node.id)
            self.changed()
        state = self.controller.partitions[wanted.partition]
        if node.life != life or not node.registered:
            return
        replica = node.replicas.by_partition.get(wanted.partition)
        if not isinstance(replica, Leader):
            return
        if lost:
            code = ErrorCode.REQUEST_TIMED_OUT
        if code:
            self.later(self.altering(), node, node.feed, replica.isr_refused, wanted, code)
        else:
            self.later(self.altering(), node, node.feed, replica.isr_settled, wanted, state.isr, state.partition_epoch)

    def _check_controller(self) -> None:
        brokers = self.controller.brokers
        for at, state in self.controller.partitions.items():
            for node in state.isr:
                if brokers[node].fenced and state.isr != (node,):
                    raise InvariantBroken("FencedNotInMultiIsr", node=node, state=state)
                if self.nodes[node].registered:
                    self._check_candidate(self.nodes[node], at)
            if state.leader != NO_LEADER and state.leader not in state.isr:
                raise InvariantBroken("LeaderInIsr", state=state)

    # What happens ------------------------------------------------------------------------------------------------

    def restart(self, node: Node) -> None:
        if not node.up:
            node.boot()

    def _some(self) -> Node:
        return self.nodes[self.rng.choice(list(self.nodes))]

    def _crash(self) -> None:
        power = self.rng.random() < self.plan.power
        for node in list(self.nodes.values()) if self.plan.sync and self.rng.random() < 0.1 else [self._some()]:
            if node.up:
                self._die(node, power)

    def _die(self, node: Node, power: bool = True) -> None:
        node.crash(power and (self.plan.sync or self._may_lose(node)))

    def _may_lose(self, node: Node) -> bool:
        """Fewer than `min.insync.replicas` replicas may lack something that they promised."""
        whole = [all(node.id in s.isr for s in self.controller.partitions.values()) for node in self.nodes.values()]
        for world_node, is_whole in zip(self.nodes.values(), whole, strict=True):
            if world_node.registered and is_whole:
                world_node.lossy = False
        return (
            sum(each_node.lossy for each_node in self.nodes.values() if each_node is not node) < self.plan.min_isr - 1
        )

    def _fence(self) -> None:
        """The controller gets no heartbeats from a broker for a while."""
        node = self._some()
        if node.registered and not self.controller.brokers[node.id].fenced:
            self.controller.fence(node.id)
            self.changed()
            self.later(self.rng.random() * 300, node, self._unfence, node)

    def _stop(self) -> None:
        """Controlled shutdown: out of the ISR first, then the process ends."""
        node = self._some()
        if node.registered and not self.controller.brokers[node.id].fenced:
            self.controller.stopping(node.id)
            self.changed()
            self.later(100 + self.rng.random() * 100, node, node.crash, False)

    def _rot(self) -> None:
        """What one replica has kept cannot be read any more; all others have it."""
        node = self._some()
        states = self.controller.partitions.values()
        if node.registered and all(len(state.isr) == len(self.nodes) for state in states) and self._may_lose(node):
            node.lossy = True
            at = self.rng.choice(list(self.truth))
            node.feed(lambda now, out: node.store.logs[log_name(at)].quarantine(ROT, out))

    def _elect(self) -> None:
        at = self.rng.choice(list(self.truth))
        state = self.controller.partitions[at]
        leader = self.rng.choice([*state.isr, NO_LEADER])
        if leader != NO_LEADER and self.controller.usable(leader):
            self.controller.set(at, state.isr, leader)
            self.changed()

    def _write(self) -> None:
        self.produce(self.rng.choice(list(self.truth)), 1 if self.rng.random() < self.plan.acks_one else -1)

    def produce(self, at: TopicPartition, acks: int) -> list[Produce]:
        """Write to a node that takes itself for the leader."""
        leaders = [node for node, replica in self.at_all(at) if isinstance(replica, Leader)]
        if not leaders:
            return []
        node = self.rng.choice(leaders)
        produce = Produce(self, node, at, 0, acks)
        node.feed(self._append, node.replicas.by_partition[at], produce)
        return [produce]

    def _append(self, leader: Leader, produce: Produce, now: Now, out: Out) -> None:
        if produce.acks == -1 and leader.under_min_isr:
            produce.lost(0, ErrorCode.NOT_ENOUGH_REPLICAS, out)
            return
        count = self.rng.randrange(1, 4)
        self.values += 1
        data = build([Record(i, now.wall, b"%d" % self.values, b"v" * self.rng.randrange(40)) for i in range(count)])
        try:
            info = leader.log.append(memoryview(data), next(scan(data)).header, leader.epoch, now, out)
        except Refused as refused:
            produce.lost(0, refused.code, out)
            return
        produce.upto = info.last + 1
        leader.wait(produce.acks, Wait(produce.upto, produce, 0), out)

    def _read(self) -> None:
        """A consumer reads up to the high watermark, wherever it likes (KIP-392)."""
        at = self.rng.choice(list(self.truth))
        found = list(self.at_all(at))
        if found:
            node, replica = self.rng.choice(found)
            if replica.failure is None:
                self.tell(node, at, min(replica.high_watermark, replica.log.written))

    # What must hold ----------------------------------------------------------------------------------------------

    def tell(self, node: Node, at: TopicPartition, upto: Offset) -> None:
        truth = self.truth[at]
        before = truth.told_end
        truth.tell(node.contents[at], upto, node.id)
        if truth.told_end > before:
            for other in self.controller.partitions[at].isr:
                if self.nodes[other].registered:
                    self._check_candidate(self.nodes[other], at)

    def _check_candidate(self, node: Node, at: TopicPartition) -> None:
        if not self.truth[at].held_by(node.contents[at]):
            state = self.controller.partitions[at]
            raise InvariantBroken("CandidateCompleteness", node=node.id, told=self.truth[at].told_last, state=state)

    def check(self, node: Node) -> None:
        """After each step of a node."""
        for at, replica in node.replicas.by_partition.items():
            content, truth = node.contents[at], self.truth[at]
            content.cut(replica.log.end)
            state = self.controller.partitions[at]
            if replica.high_watermark > replica.log.end:
                raise InvariantBroken("HwWithinLog", node=node.id, high=replica.high_watermark, end=replica.log.end)
            if not truth.agrees(content, replica.high_watermark):
                raise InvariantBroken("ConsistentRead", node=node.id, high=replica.high_watermark, told=truth.told_end)
            if node.id in state.isr:
                self._check_candidate(node, at)
            if isinstance(replica, Leader):
                self._check_leader(node, replica, state)
            elif replica.fenced and state.leader_epoch <= replica.epoch:
                raise InvariantBroken("FencedByNewerEpoch", node=node.id, epoch=replica.epoch)

    def _check_leader(self, node: Node, leader: Leader, state: PartitionImage) -> None:
        last = node.highs.get(leader, 0)
        if leader.high_watermark < last:
            raise InvariantBroken("HwMonotonePerLeader", node=node.id, high=leader.high_watermark, last=last)
        node.highs[leader] = leader.high_watermark
        followers = leader.followers
        assert followers is not None
        maximal = {*leader.isr, *followers.proposed_isr}
        if (state.leader, state.leader_epoch) == (node.id, leader.epoch) and not maximal.issuperset(state.isr):
            raise InvariantBroken("QuorumSuperset", node=node.id, known=maximal, isr=state.isr)
        self._check_resolved(node, leader, followers, maximal)

    def _check_resolved(self, node: Node, leader: Leader, followers: Followers, maximal: set[NodeId]) -> None:
        """What the whole maximal ISR has is committed, unless a replica is about to join."""
        ends = [follower.end for follower in followers.by_node.values() if follower.node in maximal]
        due = min([leader.log.acked_end, *ends])
        if leader.high_watermark >= due or len(leader.isr) < min(self.plan.min_isr, len(leader.replicas)):
            return
        for follower in followers.by_node.values():
            known = node.brokers.get(follower.node)
            if (
                follower.node not in maximal
                and follower.end < due
                and known == Registration(follower.broker_epoch, fenced=False)
            ):
                return
        raise InvariantBroken("WriteResolved", node=node.id, high=leader.high_watermark, due=due, isr=maximal)

    def connect(self, way: Way) -> int:
        conn = len(self.ways) + 1
        self.ways[conn] = way
        return conn

    def heard(self, node: Node, body: Any) -> dict[TopicPartition, int]:
        """What the leaders of a node know of a follower before it fetches."""
        found = {}
        for at, replica in node.replicas.by_partition.items():
            if isinstance(replica, Leader) and replica.followers is not None:
                one = replica.followers.by_node.get(body.replica_state.replica_id)
                found[at] = -1 if one is None else one.end
        return found

    def fetched(self, node: Node, body: Any, before: dict[TopicPartition, int]) -> None:
        """Only a fetch of the leader's own epoch may count (KIP-320)."""
        for topic in body.topics:
            for asked in topic.partitions:
                at = TopicPartition(bytes(topic.topic_id), asked.partition)
                replica = node.replicas.by_partition.get(at)
                if (
                    isinstance(replica, Leader)
                    and asked.current_leader_epoch != replica.epoch
                    and self.heard(node, body).get(at) != before.get(at)
                ):
                    raise InvariantBroken(
                        "FetchFenced", node=node.id, asked=asked.current_leader_epoch, epoch=replica.epoch
                    )
