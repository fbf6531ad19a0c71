"""This module lets a walkthrough play the other nodes of a cluster, around one real node.

A `Caller` sends requests to the real node. A `Peer` listens at the address of another node, and receives the real
node's requests. The script decides when and how each is answered, so it reaches states that real nodes rarely cause.

Invariant: the responses on one connection are sent in the order of their requests.
"""

from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire.frames import decode_request, encode_response, payload
from odradek.core.wire.peers import CheckPeerRequest, CheckPeerResponse, PeerStatus
from odradek.core.wire.registry import APIS, NAMES
from odradek.core.wire.versions import ApiVersion, ApiVersionsRequest, ApiVersionsResponse
from odradek.sim.clients.channel import Channel
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.sandbox import WAIT_MS, Sandbox
from odradek.sim.world.host import Host
from odradek.sim.world.net import Conn, End

NODE: Final = 1
"""The id of the real node."""
HOST: Final = "w1"
CLUSTER_ID: Final = "the-cluster-of-w"
NEVER_MS: Final = 100_000_000
"""A timeout that no walkthrough reaches."""
SOON_MS: Final = 30
"""A time that suffices for a few round trips and syncs. What happens within it has waited for no timer."""
UNTRUSTED_AFTER_MS: Final = 1100
"""A node trusts for a second what it has written. After this time, it reads and checks records before it sends them."""
ONLY_CONTROLLER: Final[Settings] = {"process.roles": "controller", "listeners": f"CONTROLLER://{HOST}:{QUORUM_PORT}"}
ONLY_BROKER: Final[Settings] = {"process.roles": "broker", "listeners": f"PLAINTEXT://{HOST}:{PORT}"}
WITHOUT_TIMERS: Final[Settings] = {
    "broker.session.timeout.ms": NEVER_MS,
    "broker.heartbeat.interval.ms": NEVER_MS // 4,
    "leader.imbalance.check.interval.seconds": NEVER_MS,
    "log.retention.check.interval.ms": NEVER_MS,
    "log.cleaner.backoff.ms": NEVER_MS,
}
PEER_APIS: Final = (
    *("ApiVersions", "Fetch", "FetchSnapshot", "Vote", "BeginQuorumEpoch", "EndQuorumEpoch", "UpdateRaftVoter"),
    *("BrokerRegistration", "BrokerHeartbeat", "ControllerRegistration", "AllocateProducerIds", "AlterPartition"),
    *("AssignReplicasToDirs", "Envelope", "CreateTopics"),
)


def host_of(node: int) -> str:
    return HOST if node == NODE else f"peer{node}"


def first_error(*rules: tuple[object, ErrorCode]) -> ErrorCode:
    """Return the error of the first rule whose condition holds, or NONE."""
    return next((error for is_broken, error in rules if is_broken), ErrorCode.NONE)


def expect_error(sandbox: Sandbox, what: str, response: Any, error: ErrorCode) -> None:
    """Fail unless `error` is the only error in the response. With NONE it must have no error."""
    sandbox.expect(f"the error for {what}", errors_in(response) or "NONE", error.name)


def expect_delay(sandbox: Sandbox, what: str, since_ms: int, least_ms: int, most_ms: int = 0) -> None:
    """Fail unless the time from `since_ms` until now is `least_ms`, or up to `most_ms`, give or take `SOON_MS`."""
    most_ms = max(least_ms, most_ms)
    delay_ms = sandbox.now_ms - since_ms
    is_on_time = least_ms - SOON_MS <= delay_ms <= most_ms + SOON_MS
    sandbox.require(is_on_time, f"{what} comes after {delay_ms} ms, not after {least_ms} to {most_ms} ms")


def api_versions(*more: str) -> ApiVersionsResponse:
    """Build the ApiVersions response of a peer that serves `PEER_APIS` and these."""
    apis = [NAMES[name] for name in (*PEER_APIS, *more)]
    ranges = [ApiVersion(api_key=api.key, min_version=api.lowest, max_version=api.highest) for api in apis]
    return ApiVersionsResponse(api_keys=tuple(ranges))


def in_turn(sandbox: Sandbox, *parts: Callable[[Sandbox], None]) -> None:
    """Play parts that each start a real node and peers of their own. Those are removed before the next part."""
    for part in parts:
        part(sandbox)
        for listener in sandbox.net.listeners.values():
            if isinstance(listener, Host) and listener.running:
                listener.kill()
        sandbox.net.listeners.clear()
        sandbox.sleep(SOON_MS)


class RealNode(SandboxCluster):
    """The one real node among scripted peers. `files` returns the content of its disk, given its directory id."""

    has_scripted_peers = True

    def __init__(
        self,
        sandbox: Sandbox,
        settings: Settings,
        limits: dict[str, int] | None = None,
        files: Callable[[bytes], Mapping[str, bytes]] = lambda directory_id: {},
    ) -> None:
        self._first_files = files
        super().__init__(sandbox, {**WITHOUT_TIMERS, **settings}, nodes=1, limits=limits)
        self.host = self.hosts[HOST]
        sandbox.at_end.clear()  # The peers fall silent when the script ends, so the node's work cannot end.

    def start(self) -> None:
        """Start the node. Whether it comes to serve clients depends on its peers, so this does not wait for that."""
        host = self.hosts[HOST]
        if not host.lives:
            for name, data in self._first_files(host.identity.directory_id).items():
                host.disk.replace(name, data)
        host.start()
        self.sandbox.sleep(2 * SOON_MS)


class Caller:
    """A connection to one port of the real node, which is opened when needed. It implements `ChannelOwner`."""

    def __init__(self, node: SandboxCluster, port: int = QUORUM_PORT, name: str = HOST) -> None:
        self.name = self.client_id = "caller"
        self.sandbox = node.sandbox
        self.responses: list[Any] = []
        """The responses that have arrived, and that `receive` has not returned yet."""
        self._host = node.hosts[name]
        self._port = port
        self._life = 0
        """The number of the process to which the connection leads."""
        self._channel = Channel(self, self._host.name, ignores_responses=False)

    @property
    def is_connected(self) -> bool:
        return self._channel.conn is not None and self._life == self._host.lives

    def send(self, body: Any, version: int | None = None) -> None:
        """Send a request without waiting for its response."""
        if not self.is_connected:
            self.sandbox.run_until(lambda: self._host.accepts(self._port))
            self._life = self._host.lives
            self._channel = Channel(self, self._host.name, ignores_responses=False)
            dialled: list[Conn | None] = []
            self.sandbox.net.dial(self.name, self._host.name, self._port, self._channel, dialled.append)
            self.sandbox.run_until(lambda: dialled)
            self.sandbox.require(any(dialled), f"{self._host.name} accepts no connection at port {self._port}")
            self._channel.conn = dialled[0]
        self._channel.send_request(0, body, version, expects_response=True)

    def receive(self, ms: int = WAIT_MS) -> Any:
        """Return the next response, which must arrive within `ms`."""
        if not self.sandbox.run_until(lambda: self.responses, ms):
            pending = [APIS[request.key].name for request in self._channel.pending]
            self.sandbox.fail(f"no response arrives within {ms} ms for {pending}")
        return self.responses.pop(0)

    def call(self, body: Any, version: int | None = None) -> Any:
        self.send(body, version)
        return self.receive()

    def expect(self, body: Any, error: ErrorCode = ErrorCode.NONE, version: int | None = None) -> Any:
        """Send a request once, check its error, and return the response."""
        response = self.call(body, version)
        if (errors_in(response) or "NONE") != error.name:
            expect_error(self.sandbox, str(body)[:400], response, error)
        return response

    def expect_waiting(self, what: str, ms: int = SOON_MS) -> None:
        """Fail if a response arrives within `ms`."""
        self.sandbox.sleep(ms)
        self.sandbox.expect(f"the responses to {what}", self.responses, [])

    def close(self) -> None:
        self._channel.close()

    def on_response(self, number: int, body: Any) -> None:
        self.responses.append(body)

    def broke(self, channel: Channel) -> None: ...


class Incoming:
    """A request of the real node that has arrived at a peer."""

    def __init__(self, conn: Conn, frame: bytes, unanswered: deque[Incoming]) -> None:
        self.conn = conn
        request = decode_request(memoryview(frame)[4:])
        self.key = request.api_key
        self.version = request.api_version
        self.correlation_id = request.correlation_id
        self.body: Any = request.body
        self.response = b""
        self._unanswered = unanswered
        """The requests of the same connection whose responses are not sent yet, the oldest first."""
        unanswered.append(self)

    def respond(self, body: Any) -> None:
        frame = payload(encode_response(self.key, self.version, self.correlation_id, body))
        self.response = len(frame).to_bytes(4, "big") + frame
        while self._unanswered and self._unanswered[0].response:
            self.conn.send(to_server=False, data=self._unanswered.popleft().response)

    def disconnect(self) -> None:
        """Close the connection instead of responding."""
        self.conn.close(by_server=True)


class Peer:
    """The listener of a scripted node. A request goes to the handler for its class, or else waits for `take`."""

    def __init__(self, sandbox: Sandbox, node: int, port: int = QUORUM_PORT) -> None:
        self.sandbox = sandbox
        self.node_id = node
        self.name = host_of(node)
        self.is_up = True
        self.handlers: dict[type, Callable[[Incoming], None]] = {
            ApiVersionsRequest: lambda request: request.respond(api_versions())
        }
        self.inbox: list[Incoming] = []
        self.connections: dict[Conn, deque[Incoming]] = {}
        """The open connections, each with its unanswered requests."""
        sandbox.net.listeners[self.name, port] = self

    def report_time(self, wall_ms: Callable[[], int]) -> None:
        """Respond to the checks of the real node's watchdog. Unless most peers do, that node deletes nothing by age."""
        status = PeerStatus(cluster_id=CLUSTER_ID, node_id=self.node_id)
        self.handlers[ApiVersionsRequest] = lambda request: request.respond(api_versions("CheckPeer"))
        self.handlers[CheckPeerRequest] = lambda request: request.respond(
            CheckPeerResponse(status=status, wall_ms=wall_ms())
        )

    def waiting(self, kind: type) -> list[Incoming]:
        return [request for request in self.inbox if type(request.body) is kind]

    def peek(self, kind: type, ms: int = WAIT_MS) -> Incoming:
        """Return the oldest waiting request of this class, which must arrive within `ms`."""
        arrived = self.sandbox.run_until(lambda: self.inbox and self.waiting(kind), ms)
        self.sandbox.require(arrived, f"{self.name} gets no {kind.__name__} within {ms} ms")
        return self.waiting(kind)[0]

    def take(self, kind: type, ms: int = WAIT_MS) -> Incoming:
        """Remove and return the request that `peek` returns."""
        request = self.peek(kind, ms)
        self.inbox.remove(request)
        return request

    def expect_none(self, kind: type, ms: int = SOON_MS) -> None:
        """Fail if a request of this class arrives within `ms`."""
        self.sandbox.sleep(ms)
        self.sandbox.expect(f"the requests to {self.name}", [request.body for request in self.waiting(kind)], [])

    def disconnect(self) -> None:
        """Close all connections, and forget their requests."""
        for conn in list(self.connections):
            conn.close(by_server=True)

    def accepts(self, port: int) -> bool:
        return self.is_up

    def opened(self, conn: Conn) -> End:
        self.connections[conn] = deque()
        return self

    def arrived(self, conn: Conn, data: bytes) -> None:
        request = Incoming(conn, data, self.connections[conn])  # The network of a sandbox delivers whole frames.
        self.handlers.get(type(request.body), self.inbox.append)(request)

    def broke(self, conn: Conn) -> None:
        del self.connections[conn]
        self.inbox[:] = [request for request in self.inbox if request.conn is not conn]
