"""This module runs a state machine of `core/features/mirroring/client` against two real clusters: it provides the
threads, the connections and the clock.

The state machine assigns each request to a lane, such as "fetch" or "append". Each lane has its own connection and
thread, so a broker that hangs delays only its own requests.

Invariant: only the caller's thread touches the state machine.
"""

from collections import deque
from collections.abc import Callable
from math import inf
from queue import Empty, SimpleQueue
from threading import Thread
from time import monotonic_ns, time_ns

from odradek.core.features.mirroring.client.interface import ScriptMachine, ScriptRequest, Side
from odradek.core.types import MS, Now
from odradek.core.wire.metadata import MetadataResponse
from odradek.io.client import Client
from odradek.io.client.errors import ClientError, Unreachable, Unsupported
from odradek.io.client.link import Address, Link, Ticket

PIPELINED_MAX = 32
TICK_S = 0.25
TRANSFER_S_MAX = 86_400.0
"""A response may take this long, if its bytes keep arriving."""

Ended = tuple[ScriptRequest, object]
"""A request with its response, or with an exception."""


def clock() -> Now:
    return Now(monotonic_ns(), time_ns() // MS)


def drive(
    machine: ScriptMachine, source: Client | None, target: Client, tick: Callable[[], None] = lambda: None
) -> None:
    """Run a mirroring state machine until it has ended: send its requests to the `source` and `target` clusters, and
    pass it the responses. The clients only provide addresses and credentials; their connections are not used. `tick` is
    called about four times a second, and at the end."""
    clients = {Side.SOURCE: source, Side.TARGET: target}
    lanes: dict[tuple[Side, int, str], _Lane] = {}
    ended: SimpleQueue[Ended] = SimpleQueue()
    tick_at = 0
    try:
        while True:
            now = clock()
            _send(machine.step(now), lanes, clients, ended)
            if machine.ended or now.mono >= tick_at:
                tick_at = now.mono + int(TICK_S * 1000) * MS
                tick()
            if machine.ended:
                return
            deadline = machine.deadline
            _receive(machine, ended, (tick_at if deadline is None else min(deadline, tick_at)) - monotonic_ns())
    finally:
        for lane in lanes.values():
            lane.asks.put(None)


def _send(
    requests: list[ScriptRequest],
    lanes: dict[tuple[Side, int, str], _Lane],
    clients: dict[Side, Client | None],
    ended: SimpleQueue[Ended],
) -> None:
    for request in requests:
        key = request.side, request.node, request.lane
        if key not in lanes:
            client = clients[request.side]
            assert client is not None, "the machine asks a source that was not named"
            own = client.twin(inf, 0)
            own.deadline.wait_s_max = client.deadline.wait_s_max
            lanes[key] = _Lane(own, ended)
        lanes[key].asks.put(request)


def _receive(machine: ScriptMachine, ended: SimpleQueue[Ended], wait_ns: int) -> None:
    """Wait up to `wait_ns` for a response, and then pass all available responses to the machine."""
    try:
        request, response = ended.get(timeout=max(0, wait_ns) / 1e9)
        while True:
            if isinstance(response, ClientError):
                why = response.reason if isinstance(response, Unreachable) else str(response)
                machine.on_no_response(request, why, clock(), unsupported=isinstance(response, Unsupported))
            elif isinstance(response, Exception):
                raise response
            else:
                machine.on_response(request, response, clock())
            request, response = ended.get_nowait()
    except Empty:
        return


class _Lane:
    """One connection and the thread that serves it. Queued requests are sent before the next response is read."""

    def __init__(self, client: Client, ended: SimpleQueue[Ended]) -> None:
        self.asks: SimpleQueue[ScriptRequest | None] = SimpleQueue()
        self._client = client
        self._ended = ended
        self._sent: deque[tuple[ScriptRequest, Link, Ticket[object]]] = deque()
        self._open = True
        self._user_silence_s = client.deadline.wait_s_max
        Thread(target=self._run, name="mirror", daemon=True).start()

    def _run(self) -> None:
        with self._client:
            while self._open:
                if self._sent and (self.asks.empty() or len(self._sent) >= PIPELINED_MAX):
                    self._receive()
                else:
                    self._send(self.asks.get())

    def _send(self, request: ScriptRequest | None) -> None:
        if request is None:
            self._open = False
            return
        self._limit_silence(request)
        try:
            link = self._client.any() if request.address is None else self._client.at(request.address)
            if link.version(type(request.body), request.highest) < request.lowest:
                raise Unsupported(f"the broker at {link.address} is too old for {type(request.body).__name__}")
            body: object = request.body
            self._sent.append((request, link, link.send(body, highest=request.highest, timeout_s=TRANSFER_S_MAX)))
        except Exception as error:  # A bug is raised in the caller's thread.
            self._ended.put((request, error))
            if isinstance(error, Unreachable):
                self._fail_waiting(error)

    def _limit_silence(self, request: ScriptRequest) -> None:
        """Set how long the broker may be silent during this request; the transfer as a whole may take longer. The limit
        is the request's own timeout. The user's timeout can extend it for fetches and appends, and shorten it for other
        requests."""
        choose = max if request.lane in ("fetch", "append") and self._user_silence_s < inf else min
        self._client.deadline.wait_s_max = choose(request.timeout_ms / 1000, self._user_silence_s)

    def _fail_waiting(self, error: Unreachable) -> None:
        """Fail the queued requests too, since each of them would wait for a connection as long as the first did."""
        while not self.asks.empty():
            if (request := self.asks.get()) is None:
                self._open = False
            else:
                self._ended.put((request, error))

    def _receive(self) -> None:
        request, link, ticket = self._sent.popleft()
        self._limit_silence(request)
        try:
            if not link.usable:
                raise Unreachable(f"the connection to {link.address} closed")
            response = link.receive(ticket)
            if isinstance(response, MetadataResponse):  # The clients that copy ACLs and quotas request no metadata.
                brokers = [Address(broker.host, broker.port) for broker in response.brokers]
                self._client.known_brokers.update(brokers, link.address)
            self._ended.put((request, response))
        except Exception as error:  # A bug is raised in the caller's thread.
            self._ended.put((request, error))
