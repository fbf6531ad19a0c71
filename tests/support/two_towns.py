"""Two clusters of sans-IO nodes with one clock, and the machines of `core/features/mirroring/client` between them."""

from collections import Counter, deque
from collections.abc import Callable
from typing import Any

from odradek.core.features.mirroring.client.interface import ANY, Ask, AskingMachine, Side
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import MirrorPlan
from odradek.core.records.batch import scan
from odradek.core.records.build import records
from odradek.core.types import Now
from odradek.core.wire.mirrors import CLIENT_IDS, DescribeMirrorsRequest
from odradek.core.wire.registry import NAMES
from tests.support.lab import Client
from tests.support.talk import EARLIEST, coordinating, fetched, fetching, listing
from tests.support.town import Town
from tests.support.transacting import Transactor

TICK_MS = 50
SETTINGS = {"log_cleaner_backoff_ms": "500", "transaction_state_log_num_partitions": "1"}


def ready_town(count: int = 1, **settings: str) -> Town:
    town = Town(count, **SETTINGS | settings)
    assert town.run(20_000, lambda: town.ready)
    return town


class TwoTowns:
    """`old` is a client of node 1 of the source.  `versions` has the highest version of APIs at the source.  `tamper`
    may change a response, or return None to lose it.  `asked` counts requests by their class."""

    def __init__(self, source: Town | None = None, target: Town | None = None) -> None:
        self.source, self.target = source or ready_town(), target or ready_town()
        self.old = self.source.client(1)
        self.machines: list[AskingMachine] = []
        self.versions: dict[str, int] = {}
        self.tamper: Callable[[Ask, Any], Any] = lambda ask, response: response
        self.asked = Counter[str]()
        self._lanes: dict[tuple[AskingMachine, Side, int, str], tuple[Client, deque[Ask]]] = {}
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
        """Returns when it has ended."""
        self.machines.append(promotion := Promotion(PromotionPlan(**{"quiet_ms": 500, "timeout_ms": 4000, **plan})))
        assert self.run(20_000, lambda: promotion.ended)
        return promotion

    def kill(self, machine: AskingMachine) -> None:
        self.machines.remove(machine)

    def run(self, ms: int, until: Callable[[], Any] = lambda: False) -> bool:
        for _ in range(ms // TICK_MS):
            while sum(self._exchange(machine) for machine in self.machines if not machine.ended):
                self._pass(0)
            if until():
                return True
            self._pass(TICK_MS)
        return False

    def _pass(self, ms: int) -> None:
        for town in (self.source, self.target):
            if town.labs:
                town.run(ms)

    def transactor(self) -> Transactor:
        """A producer at the source that has its first epoch."""
        self.source.ask(1, coordinating("x", 4, kind=1))
        self._pass(500)
        producer = Transactor(self.old, town=self.source)
        assert producer.init() == 0
        return producer

    def _exchange(self, machine: AskingMachine) -> bool:
        asks = machine.step(self.now)
        for ask in asks:
            self._send(machine, ask)
        busy = bool(asks)
        for key, (client, waiting) in list(self._lanes.items()):
            gone = client.lab not in self._town(key[1]).labs.values()
            while key[0] is machine and waiting and (gone or client.answers()):
                ask, busy = waiting.popleft(), True
                if (response := None if gone else self.tamper(ask, client.take())) is None:
                    machine.failed(ask, "the connection closed", self.now)
                else:
                    machine.answered(ask, response, self.now)
            if gone and not waiting:
                del self._lanes[key]
        return busy

    def _town(self, side: Side) -> Town:
        return self.source if side is Side.SOURCE else self.target

    def _send(self, machine: AskingMachine, ask: Ask) -> None:
        town, name = self._town(ask.side), type(ask.body).__name__.removesuffix("Request")
        node = min(town.labs, default=0) if ask.node == ANY else ask.node
        highest = self.versions.get(name, 99) if ask.side is Side.SOURCE else 99
        version = min(NAMES[name].highest, highest, 99 if ask.highest is None else ask.highest)
        self.asked[name] += 1
        if node not in town.labs or version < ask.lowest:
            machine.failed(ask, "cannot connect", self.now, unsupported=node in town.labs)
            return
        key = machine, ask.side, node, ask.lane
        if key not in self._lanes:
            self._lanes[key] = town.client(node), deque()
        self._lanes[key][0].send(ask.body, version, CLIENT_IDS[0])
        self._lanes[key][1].append(ask)

    def status(self, name: str = "t", index: int = 0) -> Any:
        """What the leader of the copy says."""
        request = DescribeMirrorsRequest(topics=(name,), with_partitions=True)
        rows = (
            row for node in self.target.labs for it in self.target.ask(node, request).topics for row in it.partitions
        )
        return next((row for row in rows if row.partition_index == index), None)

    def catch_up(self, name: str = "t", index: int = 0) -> list[tuple[int, bytes | None, bytes | None]]:
        """Run until the copy has the records of the source; returns them."""
        wanted = contents(self.source, name, index)
        assert self.run(20_000, lambda: contents(self.target, name, index) == wanted), contents(
            self.target, name, index
        )
        return wanted


def contents(town: Town, name: str = "t", index: int = 0) -> list[tuple[int, bytes | None, bytes | None]] | None:
    """Offset, key and value of each record and marker; None while no node serves the partition."""
    for node in town.labs:
        row = town.ask(node, listing(name, EARLIEST, index)).topics[0].partitions[0]
        found, offset = [], row.offset
        while not row.error_code:
            data = fetched(town.ask(node, fetching(name, (index, offset)), 12))
            if data.error_code or offset >= data.high_watermark:
                return None if data.error_code else found
            view = memoryview(bytes(data.records))
            for at, header in scan(view):
                found += [
                    (r.offset, r.key, r.value) for r in records(view[at : at + header.size]) if r.offset >= offset
                ]
                offset = header.next_offset
    return None
