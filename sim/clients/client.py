"""This module runs the program of a simulated client.

A program is a generator. It yields operations (`Sleep`, `Connect`, `SendRequests`, `SendRaw`), and `Client` performs
each on the simulated network and resumes the program with the result. `Client` handles connections and timeouts, and
finds leaders and coordinators. It reaches nodes only through the network, and leaves the meaning of requests to the
program.

Invariant: each operation completes once. A request that timed out or lost its connection returns None: its outcome is
unknown.
"""

from collections.abc import Callable, Generator, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import check_crc, scan
from odradek.core.types import MS, Instant, made
from odradek.core.wire.fetch import FetchResponse
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.membership import FindCoordinatorRequest, SyncGroupRequest
from odradek.core.wire.registry import APIS
from odradek.core.wire.share import ShareFetchResponse
from odradek.sim.checkers.account.accounting import Account
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.channel import Channel
from odradek.sim.clients.history import History
from odradek.sim.clients.metadata_cache import MetadataCache
from odradek.sim.clients.options import COMBINES, options_of
from odradek.sim.clients.reactions import RETRIES, Reaction, Reactions
from odradek.sim.plans.plan import PORT, QUORUM_PORT, ClientPlan
from odradek.sim.world import Violation, World
from odradek.sim.world.disturbances import DAMAGE_SENT, Part
from odradek.sim.world.net import CONNECT_TIMEOUT_MS, Conn, Net
from odradek.sim.world.randomness import between, chosen

FINAL_OPS: Final = 15
SETTLED_TIMEOUT_MS: Final = 30_000
"""A cluster that has settled after the faults (every partition has a leader, and all live replicas are in sync) must
respond to every request within this time, which is the default of `request.timeout.ms`."""
HURRIED_GAP_MS: Final = 200
"""The longest pause between two operations of a client that hurries."""
QUICK_RETRIES: Final = 20
BACKOFF_MAX: Final = 32
"""The largest factor by which a client with back-off lengthens its delay before a retry. The delay doubles with each
retry of an operation after the first `QUICK_RETRIES`."""
JOINING_SHARE: Final = 0.8
"""The share of the combined operations whose partitions share requests. The others have a request for each."""
REFRESH_SHARE: Final = 0.15
"""The share of the combined requests that follow a Metadata request, as when a real client refreshes its metadata."""
FOLLOWING_A_REFRESH: Final = frozenset(
    {
        *(ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.LIST_OFFSETS, ApiKey.OFFSET_FOR_LEADER_EPOCH, ApiKey.DELETE_RECORDS),
        *(ApiKey.OFFSET_COMMIT, ApiKey.OFFSET_FETCH, ApiKey.INIT_PRODUCER_ID, ApiKey.ADD_PARTITIONS_TO_TXN),
        *(ApiKey.ADD_OFFSETS_TO_TXN, ApiKey.TXN_OFFSET_COMMIT, ApiKey.END_TXN),
    }
)
"""The APIs of those requests: the APIs of records, offsets and transactions."""


class Sleep(NamedTuple):
    """This operation resumes the program after `ms` milliseconds."""

    ms: int


class Connect(NamedTuple):
    """This operation connects to a node, and returns whether it succeeded. An old connection to the node is closed
    first."""

    to: str


class SendRequests(NamedTuple):
    """This operation sends requests, all at once, and returns their responses, with None for each that never came."""

    bodies: tuple[tuple[str, Any], ...]
    """The requests, each with the name of the node that it goes to."""
    timeout_ms: int
    version: int | None = None
    expects_responses: bool = True
    """Whether responses are expected. A Produce request with acks=0 gets none."""
    versions: tuple[int | None, ...] = ()
    """The version of each request, in place of `version`, if they are of several APIs."""


class Companion(NamedTuple):
    """This is a request that a client has in flight together with another one, on the same connection."""

    request: Any
    on_response: Callable[[Any], None] = lambda response: None
    """Judges the response, if one comes."""
    is_ahead: bool = False
    """Whether it is sent before the other request, and not after it."""
    version: int | None = None


class SendRaw(NamedTuple):
    """This operation sends raw bytes to a node, and returns whether the connection is still open after `ms`."""

    to: str
    data: bytes
    ms: int


ClientOperation = Sleep | Connect | SendRequests | SendRaw
Program = Generator[ClientOperation, Any]
Login = Callable[["Client", str], Generator[ClientOperation, Any, bool]]
"""A function that logs in to a connected node if a login is due, and returns whether the connection can be used."""
ResponseCheck = Callable[["Client", str, Any], Callable[[Any], bool] | None]
"""A function that sees a request when a client sends it to a node, and may return a function that judges the response.
That one raises `Violation`, or returns whether the program gets the response. If not, the connection is closed."""


class Client:
    """This is a simulated client process, which runs one program. It sets `done` when the program has ended."""

    cluster_emulates_kafka = False
    """The value of `Plan.emulates_kafka`, which the simulation sets."""

    def __init__(self, world: World, net: Net, plan: ClientPlan, nodes: tuple[str, ...], history: History) -> None:
        self.world = world
        self.net = net
        self.plan = plan
        self.name = self.client_id = plan.name
        self.nodes = nodes
        self.history = history
        self.rng = world.stream("client", plan.name)
        self.reactions = Reactions(world, plan)
        self._detour = ""
        """The node that gets the next request for a leader or a coordinator, after the reaction `RETRY_ELSEWHERE`."""
        self.channels: dict[str, Channel] = {}
        """The open connections, by node."""
        self.login: Login | None = None
        self.accounts: tuple[Account, ...] = ()
        """The accounts of records, which observe every request and response of this client."""
        self.response_checks: Sequence[ResponseCheck] = ()
        self._judges: list[list[Callable[[Any], bool]]] = []
        """For each request of the current operation, what the `response_checks` have returned."""
        self.versions = options_of(plan).versions
        """The request versions that replace those of the program, by the name of the API."""
        self._combining_share = float(plan.options.get(COMBINES, 0))
        self._requests: tuple[tuple[str, Any], ...] = ()
        self._sent_at: Instant = 0
        self.metadata = MetadataCache(bool(plan.options.get("trusting")))
        """The metadata cache of the client."""
        self.metadata.node_of = net.names.owner_of
        self.coordinators: dict[str, str] = {}
        """The node that FindCoordinator reported for each group id or transactional id."""
        self.bootstrap_nodes: tuple[str, ...] = ()
        """While one machine stays broken, the other brokers. Each look-up then goes to a random one of them."""
        self._expired: set[NamedPartition | str] = set()
        """The partitions, groups and transactional ids whose node is looked up again before their next request."""
        self.longest_timeout_ms = 0
        """The longest timeout that any request of this client has had."""
        self.responses: list[Any] = []
        self.missing = 0
        self.operation_number = 0
        """The number of the current operation. Events of an operation with a lower number are stale."""
        self._waiting_operation = -1
        """The value of `operation_number` for the last operation that waited for responses."""
        self._expires: Instant = 0
        """The time at which the operation `_waiting_operation` times out."""
        self._armed: Instant = 0
        self.done = False
        self.activity = "waiting to begin"
        self.program: Program | None = None
        self.left = plan.ops
        """The number of remaining operations."""
        self.final = False
        """Whether the liveness phase has begun, in which a few more operations follow without faults."""
        self.is_hurried = False
        """Whether the run waits for an operation of this client, although a fault still lasts (see `hurry`)."""
        self.settled = False
        """Whether the faults are over and the cluster has settled (every partition has a leader, and all live replicas
        are in sync). A request that times out then fails the run. Otherwise a successful retry could hide that a node
        has lost the request."""
        self.retries_damaged_fetches = False
        """Whether a response with a batch whose CRC is wrong counts as lost, if the world has seen its node send
        damaged bytes. A node may send bytes that were damaged just after it checked them; `Host` fails the run if it
        sends older damage."""
        self.backs_off = False
        self.slowdown = 1
        """The factor for the pauses between operations, until the liveness phase begins."""
        self._slow_gap_operation = -1
        """The `operation_number` of the last pause that `slowdown` has made longer, or while a machine stays broken."""
        self.retries = 0
        self.furthest: dict[object, int] = {}
        self.advances = 0
        """How often the client has made progress, such as reading further than ever before."""

    # The program -------------------------------------------------------------------------------------------------

    def begin(self, program: Program) -> None:
        """Run a program from its start. A client without a start time begins even while the plan's clock stands."""
        self.program = program
        self.done = False
        clock = self.world.plan_clock if self.plan.start_ms else self.world
        clock.at(self.plan.start_ms * MS, self.name, lambda: self._resume(None))

    def _resume(self, value: Any) -> None:
        assert self.program is not None
        if self.done:  # The run has given up on this client.
            return
        self.operation_number += 1
        try:
            operation = self.program.send(value)
        except StopIteration:
            self.done = True
            self.world.interrupt()
            self.activity = "finished"
            self.disconnect_all()
            return
        if isinstance(operation, SendRequests):
            self._send_requests(operation)
        elif isinstance(operation, Sleep):
            self._later(operation.ms, lambda: None)
        elif isinstance(operation, Connect):
            self._connect(operation.to)
        else:
            self.channels[operation.to].send_raw(operation.data)
            self._later(operation.ms, partial(self.channels.__contains__, operation.to))

    def _later(self, ms: int, value: Callable[[], Any]) -> None:
        operation_number = self.operation_number
        self.world.at(
            self.world.now + ms * MS,
            self.name,
            lambda: self._resume(value()) if operation_number == self.operation_number else None,
        )

    # Connections -------------------------------------------------------------------------------------------------

    def _connect(self, to: str) -> None:
        self._disconnect(to)
        operation_number = self.operation_number
        channel = Channel(self, to, ignores_responses=self.plan.kind == "hostile")

        def dialled(conn: Conn | None) -> None:
            assert operation_number == self.operation_number, "nothing else is done while connecting"
            if conn is not None:
                channel.conn = conn
                self.channels[to] = channel
            self._resume(conn is not None)

        port = QUORUM_PORT if self.plan.options.get("direct") else PORT
        self.net.dial(self.name, to, port, channel, dialled, self._limited(CONNECT_TIMEOUT_MS))

    def _limited(self, timeout_ms: int) -> int:
        """Apply the option `timeout_ms_max`, with which a client retries soon for as long as the faults last."""
        return timeout_ms if self.final else min(timeout_ms, int(self.plan.options.get("timeout_ms_max", timeout_ms)))

    def with_protocol(self, request: SyncGroupRequest) -> SyncGroupRequest:
        """Name the usual protocol in a request that omits it, if the cluster demands that as Kafka does."""
        if self.cluster_emulates_kafka:
            request.protocol_type = "consumer"
            request.protocol_name = "range"
        return request

    def disconnect_all(self) -> None:
        """Close all connections."""
        for to in list(self.channels):
            self._disconnect(to)

    def _disconnect(self, to: str) -> None:
        channel = self.channels.pop(to, None)
        if channel is not None:
            channel.close()

    def _send_requests(self, operation: SendRequests) -> None:
        self.responses = [None] * len(operation.bodies)
        self._requests = operation.bodies
        self._sent_at = self.world.now
        self.missing = 0
        self._judges = [
            [judge for check in self.response_checks if (judge := check(self, to, body))]
            for to, body in operation.bodies
        ]
        for index, (to, body) in enumerate(operation.bodies):
            channel = self.channels.get(to)
            if channel is not None:
                version = operation.versions[index] if operation.versions else operation.version
                channel.send_request(index, body, self.version_of(body, version), operation.expects_responses)
                for account in self.accounts:
                    account.sent(body)
                self.missing += operation.expects_responses
        if not self.missing:
            self._later(1, lambda: self.responses)
            return
        timeout_ms = max(operation.timeout_ms, SETTLED_TIMEOUT_MS) if self.settled else operation.timeout_ms
        self.longest_timeout_ms = max(self.longest_timeout_ms, self._limited(timeout_ms))
        self._waiting_operation, self._expires = self.operation_number, self.world.now + self._limited(timeout_ms) * MS
        self._arm()

    def version_of(self, request: Any, default: int | None) -> int | None:
        """Return the version in which this client sends a request. None stands for the highest one."""
        return self.versions.get(type(request).__name__.removesuffix("Request"), default)

    def _arm(self) -> None:
        """Set the timeout timer, unless one fires early enough. Most responses come in time, so one timer serves many
        requests."""
        if not self.world.now < self._armed <= self._expires:
            self._armed = self._expires
            self.world.at(self._expires, self.name, self._on_timer)

    def _on_timer(self) -> None:
        if self._waiting_operation != self.operation_number:
            return
        if self.world.now < self._expires:
            self._arm()
            return
        self.world.count("question timed out")
        if self.bootstrap_nodes:  # The silent node may be the broken one.
            self.expire_lookups()
        for to in [to for to, channel in self.channels.items() if channel.pending]:
            if self.settled:
                api = APIS[self.channels[to].pending[0].key].name
                raise Violation("RequestAnswered", f"{to} has not answered {api} of {self.name}, without any fault")
            self._disconnect(to)
        self._resume(self.responses)

    def on_response(self, place: int, body: Any) -> None:
        node, request = self._requests[place]
        is_withheld = not all(judge(body) for judge in self._judges[place])
        if node in self.channels and (is_withheld or (not self.final and self.reactions.loses_response(request))):
            self.missing -= len(self.channels[node].pending)
            self._disconnect(node)
        elif self.retries_damaged_fetches and _has_wrong_crc(body) and self._was_sent_damage(node):
            self.world.count("damage seen by a client")
        else:
            for account in self.accounts:
                account.received(node, request, body, self._sent_at)
            self.responses[place] = body
        self.missing -= 1
        if self.missing == 0:
            self._resume(self.responses)

    def _was_sent_damage(self, node: str) -> bool:
        """Return whether a node has sent bytes that a fault had damaged, since this client sent its requests."""
        return self.world.disturbances.disturbed_until(node, [Part.DISK_CONTENTS], DAMAGE_SENT) >= self._sent_at

    def broke(self, channel: Channel) -> None:
        if self.channels.get(channel.to) is channel:
            del self.channels[channel.to]
        if channel.pending:
            self.missing -= len(channel.pending)
            if self.missing == 0:
                self._resume(self.responses)

    # How much it does --------------------------------------------------------------------------------------------

    def more(self) -> bool:
        """Count the next operation as begun, and return False if none was left."""
        self.left -= 1
        self.retries = 0
        return self.left >= 0

    def finish(self, operations: int = FINAL_OPS) -> None:
        """Begin the liveness phase after the faults: only a few operations remain, and each must succeed."""
        self.final = True
        self.left = min(self.left, operations)
        if self._slow_gap_operation == self.operation_number:  # That pause could outlast the whole phase.
            self._later(1, lambda: None)

    def hurry(self) -> None:
        """Until `relax`, behave as after the faults, but keep all remaining operations: pause only briefly, always
        retry, and neither stall nor crash."""
        self.final = self.is_hurried = True
        if self._slow_gap_operation == self.operation_number:
            self._later(1, lambda: None)

    def relax(self) -> None:
        """Return from `hurry` to the behaviour that the plan has drawn."""
        self.final = self.is_hurried = False

    def expire_lookups(self) -> None:
        """Look up each leader and coordinator again before its next request, as after `metadata.max.age.ms`."""
        self._expired = {*self.metadata.leaders, *self.coordinators}

    # Operations for programs -------------------------------------------------------------------------------------

    def has_read(self, log: object, offset: int) -> None:
        """Record that a log was read up to `offset`, and count it as progress if that is further than before. The read
        at the end of a run may take any time as long as it makes progress, because a slow network and small segments
        are no failure."""
        if offset > self.furthest.get(log, 0):
            self.furthest[log] = offset
            self.advances += 1

    def gap(self) -> Sleep:
        """Return a random pause between two operations."""
        most = 20 if self.final else 2 * self.plan.gap_ms * self.slowdown
        if self.is_hurried:
            most = HURRIED_GAP_MS
        if self.slowdown > 1 or self.bootstrap_nodes:
            self._slow_gap_operation = self.operation_number
        return made(Sleep, (between(self.rng, 1, max(1, most)),))

    def combines(self) -> bool:
        """Draw whether the next operation combines partitions or requests (see `COMBINES`). A client without that
        option draws no random number."""
        return self._combining_share > 0 and self.rng.random() < self._combining_share

    def joins(self) -> bool:
        """Draw whether the partitions of a combined operation share requests, as in Java and franz-go. If not, each has
        a request of its own, as in librdkafka."""
        return self.rng.random() < JOINING_SHARE

    def divide_among_requests(self, partitions: Sequence[NamedPartition]) -> list[Sequence[NamedPartition]]:
        """Return the partitions of each request of an operation (see `joins`)."""
        return [partitions] if len(partitions) > 1 and self.joins() else [[partition] for partition in partitions]

    def react(self, *further: Reaction) -> Reaction:
        """Choose what to do after an error: one of `RETRIES`, which this prepares, or one of the `further` reactions,
        which the program must carry out. After the faults a client always retries."""
        reaction = Reaction.RETRY if self.final else self.reactions.choose((*RETRIES, *further))
        if reaction is Reaction.RECONNECT:
            self.disconnect_all()
        elif reaction is Reaction.RETRY_ELSEWHERE:
            self._detour = self.reactions.choose_node(self.nodes)
        return reaction

    def leader_for_retry(self, partition: NamedPartition) -> Generator[ClientOperation, Any, str]:
        """Return the node for a Produce request as `leader` does, or another one after a `RETRY_ELSEWHERE`."""
        detour = (yield from self._take_detour()) if self._detour else ""
        return detour or (yield from self.leader(partition))

    def _take_detour(self) -> Generator[ClientOperation, Any, str]:
        """Connect to the node of a `RETRY_ELSEWHERE`, and return it. Returns an empty string if that fails."""
        node, self._detour = self._detour, ""
        return node if (yield from self.reached(node)) else ""

    def _is_ready(self, node: str) -> bool:
        return node in self.channels and self.login is None

    def reached(self, node: str) -> Generator[ClientOperation, Any, bool]:
        """Try once to connect and log in to a node, if necessary. Returns whether the client is connected."""
        if node not in self.channels:
            self.activity = f"connecting to {node}"
            if not (yield Connect(node)):
                return False
        if self.login is not None and not (yield from self.login(self, node)):
            self._disconnect(node)
        return node in self.channels

    def connected(self) -> Generator[ClientOperation, Any, str]:
        """Wait until connected to any node; returns it."""
        while True:
            node = chosen(self.rng, self.bootstrap_nodes) if self.bootstrap_nodes else next(iter(self.channels), "")
            node = node or self.nodes[between(self.rng, 0, len(self.nodes) - 1)]
            if (yield from self.reached(node)):
                return node
            yield self.pause()

    def pause(self, ms_max: int = 200) -> Sleep:
        """Return the operation that sleeps before a retry."""
        self.retries += self.backs_off
        factor = min(1 << max(0, self.retries - QUICK_RETRIES), BACKOFF_MAX)
        return made(Sleep, (between(self.rng, 20, ms_max) * factor,))

    def leader(self, place: NamedPartition) -> Generator[ClientOperation, Any, str]:
        """Wait until connected to the leader of a partition; returns it."""
        if place in self._expired:
            self._expired.remove(place)
            self.metadata.forget(place)
        while True:
            lead = self.metadata.leaders.get(place)
            if lead is not None and (self._is_ready(lead.node) or (yield from self.reached(lead.node))):
                return lead.node
            if lead is not None and len(self.nodes) > 1:
                self.metadata.forget(place)
            if lead is not None:
                yield self.pause()
                continue
            self.metadata.track([place])
            self.activity = f"looking for the leader of {place}"
            node = yield from self.connected()
            response = yield from self.request(self.metadata.request(), at=node)
            if response is not None:
                self.metadata.update(response, node)
            if place not in self.metadata.leaders:
                yield self.pause()

    def coordinator(self, group: str, key_type: int = 0) -> Generator[ClientOperation, Any, str]:
        """Wait until connected to the coordinator of a group, or (`key_type` 1) of a transactional id; returns it."""
        if self._detour and (detour := (yield from self._take_detour())):
            self.coordinators[group] = detour
            return detour
        if group in self._expired:
            self._expired.remove(group)
            self.coordinators.pop(group, None)
        while True:
            node = self.coordinators.pop(group, None)
            if node is not None and (self._is_ready(node) or (yield from self.reached(node))):
                self.coordinators[group] = node
                return node
            if node is not None:
                yield self.pause()
            self.activity = f"looking for the coordinator of {group}"
            response = yield from self.request(FindCoordinatorRequest(key_type=key_type, coordinator_keys=(group,)))
            if response is not None and response.coordinators[0].error_code == 0:
                self.coordinators[group] = self.net.names.owner_of(response.coordinators[0].host)
            else:
                yield self.pause()

    def request(
        self, body: Any, timeout_ms: int = 10_000, version: int | None = None, at: str = ""
    ) -> Generator[ClientOperation, Any, Any]:
        """Send one request to a connected node or, if none is named, to any node, connecting if necessary.  Returns
        None if no response came."""
        node = at or (yield from self.connected())
        (response,) = yield from self.send(made(SendRequests, (((node, body),), timeout_ms, version, True, ())))
        return response

    def send(
        self, operation: SendRequests, companions: Sequence[Companion] = ()
    ) -> Generator[ClientOperation, Any, list[Any]]:
        """Perform an operation, with companions on the connection of its first request. Returns the responses to its
        own requests. A client that `combines` sometimes puts a Metadata request first."""
        node, first = operation.bodies[0]
        may_refresh = self.combines() and operation.expects_responses and first.__wire__.key in FOLLOWING_A_REFRESH
        if may_refresh and self.rng.random() < REFRESH_SHARE:
            companions = [Companion(self.metadata.request(), is_ahead=True), *companions]
        if not companions:
            return list((yield operation))
        ahead = [companion for companion in companions if companion.is_ahead]
        behind = [companion for companion in companions if not companion.is_ahead]
        bodies = [(node, companion.request) for companion in (*ahead, *behind)]
        versions = [companion.version for companion in (*ahead, *behind)]
        bodies[len(ahead) : len(ahead)] = operation.bodies
        versions[len(ahead) : len(ahead)] = operation.versions or [operation.version] * len(operation.bodies)
        responses = list((yield operation._replace(bodies=tuple(bodies), versions=tuple(versions))))
        own_end = len(ahead) + len(operation.bodies)
        for companion, response in zip(
            (*ahead, *behind), (*responses[: len(ahead)], *responses[own_end:]), strict=True
        ):
            if response is not None:
                companion.on_response(response)
        return responses[len(ahead) : own_end]


def _has_wrong_crc(response: Any) -> bool:
    """Return whether a response to Fetch or ShareFetch has a batch whose CRC is wrong."""
    if not isinstance(response, FetchResponse | ShareFetchResponse):
        return False
    topics: Any = response.responses
    fetched = [bytes(partition.records or b"") for topic in topics for partition in topic.partitions]
    return not all(check_crc(records, at) for records in fetched for at, _ in scan(records))


RETRIABLE: frozenset[int] = frozenset(
    {
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.NOT_CONTROLLER,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.BROKER_NOT_AVAILABLE,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.OFFSET_NOT_AVAILABLE,
    }
)
"""Errors after which a client retries."""

COORDINATOR_MOVED: frozenset[int] = frozenset({ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_NOT_AVAILABLE})
"""Errors after which a client looks for the coordinator anew."""
