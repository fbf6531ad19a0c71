"""Two clusters of sans-IO nodes with one clock, and the machines of `core/features/mirroring/client` between them."""

from collections import Counter, deque
from collections.abc import Callable
from typing import Any

from odradek.core.features.mirroring.client.interface import ANY, ScriptMachine, ScriptRequest, Side
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import MirrorPlan
from odradek.core.records.batch import scan
from odradek.core.records.build import records
from odradek.core.types import Now
from odradek.core.wire.mirrors import CLIENT_IDS, DescribeMirrorsRequest
from odradek.core.wire.registry import NAMES
from tests.support.exchanges import EARLIEST, coordinating, fetched, fetching, listing
from tests.support.lab import Client
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import Transactor

TICK_MS = 50
SETTINGS = {"log_cleaner_backoff_ms": "500", "transaction_state_log_num_partitions": "1"}


def ready_cluster(count: int = 1, **settings: str) -> LabCluster:
    cluster = LabCluster(count, **SETTINGS | settings)
    assert cluster.run(20_000, lambda: cluster.ready)
    return cluster


class TwoClusters:
    """This is a source and a target cluster, with the mirrors and promotions that run between them.

    `old` is a client of node 1 of the source. `versions` limits the versions of APIs at the source. `tamper` may change
    a response, or return None to lose it. `request_counts` counts the requests by API.
    """

    def __init__(self, source: LabCluster | None = None, target: LabCluster | None = None) -> None:
        self.source, self.target = source or ready_cluster(), target or ready_cluster()
        self.old = self.source.client(1)
        self.machines: list[ScriptMachine] = []
        self.versions: dict[str, int] = {}
        self.tamper: Callable[[ScriptRequest, Any], Any] = lambda request, response: response
        self.request_counts = Counter[str]()
        self._lanes: dict[tuple[ScriptMachine, Side, int, str], tuple[Client, deque[ScriptRequest]]] = {}
        self._owners = 0

    @property
    def new(self) -> Client:
        return self.target.client(min(self.target.labs))

    @property
    def now(self) -> Now:
        return Now(self.target.mono, next(iter(self.target.labs.values())).wall)

    def mirror(self, **plan: Any) -> Mirror:
        self._owners += 1
        self.machines.append(mirror := Mirror(MirrorPlan(self._owners.to_bytes(16), **{"interval_ms": 500, **plan})))
        return mirror

    def promote(self, **plan: Any) -> Promotion:
        """Run a promotion until it has ended, and return it."""
        self.machines.append(promotion := Promotion(PromotionPlan(**{"quiet_ms": 500, "timeout_ms": 4000, **plan})))
        assert self.run(20_000, lambda: promotion.ended)
        return promotion

    def kill(self, machine: ScriptMachine) -> None:
        self.machines.remove(machine)

    def reconnect_silently(self) -> None:
        """Send the pending requests again on new connections, as if none had been in flight during a restart."""
        lanes, self._lanes = self._lanes, {}
        for (machine, *_), (_, waiting) in lanes.items():
            for request in waiting:
                self._send(machine, request)

    def run(self, ms: int, until: Callable[[], Any] = lambda: False) -> bool:
        for _ in range(ms // TICK_MS):
            while sum(self._exchange(machine) for machine in self.machines if not machine.ended):
                self._pass(0)
            if until():
                return True
            self._pass(TICK_MS)
        return False

    def _pass(self, ms: int) -> None:
        for cluster in (self.source, self.target):
            if cluster.labs:
                cluster.run(ms)

    def transactor(self) -> Transactor:
        """A producer at the source that has its first epoch."""
        self.source.request(1, coordinating("x", 4, kind=1))
        self._pass(500)
        producer = Transactor(self.old, cluster=self.source)
        assert producer.init() == 0
        return producer

    def _exchange(self, machine: ScriptMachine) -> bool:
        requests = machine.step(self.now)
        for request in requests:
            self._send(machine, request)
        busy = bool(requests)
        for key, (client, waiting) in list(self._lanes.items()):
            gone = client.lab not in self._cluster(key[1]).labs.values()
            while key[0] is machine and waiting and (gone or client.responses_waiting()):
                request, busy = waiting.popleft(), True
                if (response := None if gone else self.tamper(request, client.take())) is None:
                    machine.on_no_response(request, "the connection closed", self.now)
                else:
                    machine.on_response(request, response, self.now)
            if gone and not waiting:
                del self._lanes[key]
        return busy

    def _cluster(self, side: Side) -> LabCluster:
        return self.source if side is Side.SOURCE else self.target

    def _send(self, machine: ScriptMachine, request: ScriptRequest) -> None:
        cluster, name = self._cluster(request.side), type(request.body).__name__.removesuffix("Request")
        node = min(cluster.labs, default=0) if request.node == ANY else request.node
        highest = self.versions.get(name, 99) if request.side is Side.SOURCE else 99
        version = min(NAMES[name].highest, highest, 99 if request.highest is None else request.highest)
        self.request_counts[name] += 1
        if node not in cluster.labs or version < request.lowest:
            machine.on_no_response(request, "cannot connect", self.now, unsupported=node in cluster.labs)
            return
        key = machine, request.side, node, request.lane
        if key not in self._lanes:
            self._lanes[key] = cluster.client(node), deque()
        self._lanes[key][0].send(request.body, version, CLIENT_IDS[0])
        self._lanes[key][1].append(request)

    def status(self, name: str = "t", index: int = 0) -> Any:
        """Return the state of a mirrored partition as its leader describes it, or None."""
        request = DescribeMirrorsRequest(topics=(name,), with_partitions=True)
        partitions = (
            status
            for node in self.target.labs
            for topic in self.target.request(node, request).topics
            for status in topic.partitions
        )
        return next((status for status in partitions if status.partition_index == index), None)

    def catch_up(self, name: str = "t", index: int = 0) -> list[tuple[int, bytes | None, bytes | None]]:
        """Run until the copy has the records of the source; returns them."""
        wanted = contents(self.source, name, index)
        assert self.run(20_000, lambda: contents(self.target, name, index) == wanted), contents(
            self.target, name, index
        )
        return wanted


def contents(
    cluster: LabCluster, name: str = "t", index: int = 0
) -> list[tuple[int, bytes | None, bytes | None]] | None:
    """Offset, key and value of each record and marker; None while no node serves the partition."""
    for node in cluster.labs:
        partition = cluster.request(node, listing(name, EARLIEST, index)).topics[0].partitions[0]
        found, offset = [], partition.offset
        while not partition.error_code:
            data = fetched(cluster.request(node, fetching(name, (index, offset)), 12))
            if data.error_code or offset >= data.high_watermark:
                return None if data.error_code else found
            view = memoryview(bytes(data.records))
            for at, header in scan(view):
                found += [
                    (r.offset, r.key, r.value) for r in records(view[at : at + header.size]) if r.offset >= offset
                ]
                offset = header.next_offset
    return None
