"""One replica of a partition over a real log whose completions are given by hand."""

from random import Random
from typing import Any

import attrs

from odradek.core.base.facts import IsrProposed
from odradek.core.base.machine import Out
from odradek.core.controller.state.image import PartitionImage
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.log.config import Durability, LogConfig
from odradek.core.log.store import Store
from odradek.core.records.batch import Header, parse
from odradek.core.replica.config import ReplicaConfig
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.fetcher import ReplicaRequester
from odradek.core.replica.fetchers import Fetchers
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, NodeId, Now, TopicPartition
from odradek.core.wire.fetch import FetchPartition
from tests.core.log.log_world import World
from tests.support.exchanges import batch

HERE = TopicPartition(bytes(16), 3)
ME, SECOND, THIRD = NodeId(0), NodeId(1), NodeId(2)
LAG_MS = 100
CONFIG = ReplicaConfig(lag_ms=LAG_MS)


@attrs.define
class Registered:
    """A broker as the metadata has it."""

    epoch: int = 7
    fenced: bool = False
    in_controlled_shutdown: bool = False
    rack: str | None = None


def state(*isr: NodeId, replicas: int = 3, epoch: int = 0, partition_epoch: int = 0) -> PartitionImage:
    """A partition led by this node, of the first `replicas` brokers."""
    return PartitionImage(tuple(NodeId(n) for n in range(replicas)), isr, ME, epoch, partition_epoch)


class Bench:
    """A leader, and the object that waits for its records and listens to it."""

    def __init__(
        self,
        durability: Durability = Durability.SYNC,
        epoch: int = 0,
        state: PartitionImage | None = None,
        min_isr: int | None = 1,
        records: int = 0,
        high: int = 0,
    ) -> None:
        self.ms = 0
        self.store = Store(Limits(), Random(1))
        self.store.committer.serve()
        self.log = self.store.create("x-3", LogConfig(durability=durability), self.now)
        self.brokers = {ME: Registered(epoch=5), SECOND: Registered(), THIRD: Registered()}
        self.member = ReplicaContext(ME, self.brokers, CONFIG)
        self.member.epoch = 5
        self.out = Out()
        self.told: list[tuple[str, int]] = []
        known = state or PartitionImage((ME,), (ME,), ME, epoch, 0)
        self.leader = Leader(HERE, "t", self.log, known, self.member, min_isr)
        if records:
            self.log.append(*self._batch(records), 0, self.now, self.out)
            self.log.written = self.log.durable = self.log.end
        self.leader.start(self.now, self.out, high)

    @property
    def now(self) -> Now:
        return Now(self.ms * MS, self.ms)

    def _batch(self, count: int) -> tuple[memoryview, Header]:
        data = memoryview(bytearray(batch(*[b"v"] * count)))
        return data, parse(data)

    # The log

    def append(self, count: int = 1) -> int:
        return self.log.append(*self._batch(count), self.leader.epoch, self.now, self.out).last + 1

    def wrote(self) -> None:
        self.log.written = self.log.end
        self.leader.moved(self.out)

    def synced(self) -> None:
        self.log.durable = self.log.written
        self.leader.moved(self.out)

    def has(self, count: int) -> None:
        """So many records more, and they are safe here."""
        self.append(count)
        self.wrote()
        self.synced()

    # The followers

    def fetches(self, node: NodeId, offset: int, last_epoch: int = 0, broker_epoch: int = 7, **more: int) -> None:
        more.setdefault("current_leader_epoch", self.leader.epoch)
        more.setdefault("partition_max_bytes", 1000)
        asked = FetchPartition(
            partition=3, fetch_offset=offset, last_fetched_epoch=last_epoch, log_start_offset=0, **more
        )
        self.leader.fetched(node, broker_epoch, asked, None, self.now, self.out)

    @property
    def wishes(self) -> list[IsrProposed]:
        return [fact for fact in self.out.facts if isinstance(fact, IsrProposed)]

    # A waiter, a listener

    def reached(self, index: int, out: Out) -> None:
        self.told.append(("reached", index))

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        self.told.append((code.name, index))

    def poke(self, partition: TopicPartition, out: Out) -> None:
        self.told.append(("poked", partition.partition))


class Ways:
    """The requests sent to other nodes, in order; one object for the ways to all nodes."""

    def __init__(self) -> None:
        self.world = World(3).boot()
        self.asked: list[tuple[NodeId, Any]] = []
        self.askers: dict[NodeId, ReplicaRequester] = {}
        self.fetchers = Fetchers(ReplicaContext(ME, {}, CONFIG), self.way_to)

    def way_to(self, node: NodeId) -> Any:
        ways = self

        class Way:
            def send_plain_fetch(self, *arguments: Any) -> bool:
                return False  # The fetcher then sends a message object.

            def send_request(self, body: Any, timeout_ms: int, requester: ReplicaRequester, now: Now, out: Out) -> None:
                ways.asked.append((node, body))
                ways.askers[node] = requester

        return Way()

    def follower(self, epoch: int) -> Follower:
        log = self.world.store.logs.get("t") or self.world.create("t")
        return Follower(HERE, "t", log, epoch, ReplicaContext(ME, {}, CONFIG), None)  # type: ignore[arg-type]
