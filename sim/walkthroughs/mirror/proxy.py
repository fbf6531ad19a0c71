"""This module puts a proxy between the commands of a migration and their clusters. It records their requests, and lets
a walkthrough fail them, delay them, or change their responses as another kind of broker would.

Invariant (MirrorRequestsBounded): a connection has at most one fetch or three appends in flight, and no request that
changes the target is empty.
"""

from collections import Counter
from collections.abc import Callable
from copy import copy
from functools import partial
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.interface import NoResponse, ScriptRequest, Side
from odradek.core.types import MS
from odradek.core.wire import mirrors as wire
from odradek.core.wire.fetch import FetchResponse
from odradek.core.wire.refusal import refusal
from odradek.sim.clients.mirroring import MirrorLane, MirrorProcess
from odradek.sim.world import Violation

IN_FLIGHT_MAX: Final = {"fetch": 1, "append": 3}
LOST: Final = NoResponse("the proxy has lost it")


def kind_of(request: ScriptRequest) -> str:
    """Return the cluster, the lane and the API of a request, such as `source fetch Fetch`."""
    return f"{request.side.value} {request.lane} {type(request.body).__name__.removesuffix('Request')}"


class Proxy:
    """The behaviour of all connections of a migration. Pass `connect` as its `lane_type`."""

    def __init__(self) -> None:
        self.requests: list[ScriptRequest] = []
        self.delay_ms = 0
        """The time by which each response is delayed."""
        self.versions: dict[type, int] = {}
        """The highest version in which the source serves a kind of request."""
        self.errors: dict[str, ErrorCode | NoResponse] = {}
        """The result of the requests of each `kind_of` that do not reach their broker."""
        self.rewrite: Callable[[ScriptRequest, Any], Any] | None = None
        """A function that returns what the command gets in place of a response. It must not change the original."""

    def connect(self, process: MirrorProcess, to: str) -> MirrorLane:
        return ProxyLane(process, to, self)

    def change(self, kind: str, change: Callable[[Any], Any]) -> None:
        """Replace each response to one kind of request with what `change` returns for it."""
        self.rewrite = lambda request, response: change(response) if kind_of(request) == kind else response

    def change_partitions(self, kind: str, **fields: Any) -> None:
        """Give each partition in the responses to one kind of request these values."""
        self.change(kind, partial(with_partitions, change=partial(with_fields, **fields)))

    def has_seen(self, kind: str) -> bool:
        return kind in self.counts()

    def counts(self) -> Counter[str]:
        """Return the number of recorded requests of each kind."""
        return Counter(map(kind_of, self.requests))


class ProxyLane(MirrorLane):
    """A connection through a `Proxy`."""

    def __init__(self, process: MirrorProcess, to: str, proxy: Proxy) -> None:
        super().__init__(process, to)
        self._proxy = proxy
        self._in_flight = 0

    def _version(self, request: ScriptRequest) -> int:
        usual = super()._version(request)
        return min(usual, self._proxy.versions.get(type(request.body), usual)) if request.side is Side.SOURCE else usual

    def send(self, request: ScriptRequest) -> None:
        self._proxy.requests.append(request)
        self._in_flight += 1
        if self._in_flight > IN_FLIGHT_MAX.get(request.lane, self._in_flight):
            raise Violation("MirrorRequestsBounded", f"{self._in_flight} requests {kind_of(request)} are in flight")
        if isinstance(request.body, wire.AlterMirrorsRequest | wire.AppendMirrorsRequest) and not request.body.topics:
            raise Violation("MirrorRequestsBounded", f"a request {kind_of(request)} has no topic")
        error = self._proxy.errors.get(kind_of(request))
        if self._version(request) < request.lowest:
            self._deliver(request, NoResponse("the broker is too old", unsupported=True))
        elif isinstance(error, ErrorCode):
            self._deliver(request, refusal(request.body, self._version(request), error))
        elif error is not None:
            self._deliver(request, error)
        else:
            super().send(request)

    def on_response(self, number: int, body: Any) -> None:
        request = self.pending.pop(number)
        self._deliver(request, self._proxy.rewrite(request, body) if self._proxy.rewrite else body)

    def _deliver(self, request: ScriptRequest, response: Any) -> None:
        def arrive() -> None:
            self._in_flight -= 1
            self.process.ended(request, response)

        self.process.world.after((1 + self._proxy.delay_ms) * MS, self.name, arrive)


def with_fields(message: Any, **fields: Any) -> Any:
    """Return a copy of a message, or of one of its entries, with other values in these fields."""
    changed = copy(message)
    for name, value in fields.items():
        setattr(changed, name, value)
    return changed


def with_partitions(message: Any, change: Callable[[Any], Any]) -> Any:
    """Return a copy of a response in which `change` was applied to the entry of each partition."""
    for name in ("groups", "responses", "topics"):
        if hasattr(message, name):
            return with_fields(
                message, **{name: tuple(with_partitions(entry, change) for entry in getattr(message, name))}
            )
    return with_fields(message, partitions=tuple(map(change, message.partitions)))


def with_batches(response: Any, change: Callable[[bytes], bytes]) -> Any:
    """Return a response in which `change` was applied to the batches of each fetched partition."""
    if not isinstance(response, FetchResponse):
        return response

    def changed(partition: Any) -> Any:
        return with_fields(partition, records=change(bytes(partition.records))) if partition.records else partition

    return with_partitions(response, changed)
