"""This module confirms that a leader on this node has not been replaced, by a request to the other replicas.

Records need no such confirmation, because the same replicas commit them. A response made from the leader's own state
needs it when a client relies on that response. A confirmation costs one round trip to the other replicas; a leader
without followers is confirmed at once. The leader opens the connections for it. If its machine can open none, the
watchdog makes it give way (`watchdog.blame.LinkState.BLOCKED_REQUESTS`).

With fewer than `min.insync.replicas` in sync, the replicas that are out of sync must respond too, and they may be down
for long. This broker's session with the controller then stands in for them: they can be elected only after the
controller has fenced or deposed this broker. That may happen at any time when a connection is lost, so the controller
too must have responded after the confirmation began.

Invariant: only responses to requests that were sent after a confirmation began count for it. So no possible successor
led in a later epoch at that moment, and the leader has every record that was acknowledged.
"""

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, received_code
from odradek.core.replica.fetcher import NodeLink
from odradek.core.replica.leader import Leader, Waiter
from odradek.core.types import MS, NO_OFFSET, Instant, NodeId, Now, Offset, TopicPartition
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic

RETRY_MS: Final = 100
"""The request to a replica that has not responded is repeated after this time."""

REQUEST_TIMEOUT_MS: Final = 2_000
"""The timeout of a request to a replica. After it, the request is repeated on another connection."""

CONFIRMATION_TIMEOUT_MS: Final = 10_000
"""How long a leader waits for the other replicas to confirm that it still leads. This is longer than a broker's session
(`broker.session.timeout.ms`), so by then a silent replica has left the ISR, or another node leads."""

CHECKS_PER_REQUEST: Final = 1_000

CONFIRMING_ERRORS: Final = (ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.UNKNOWN_LEADER_EPOCH)
"""The error codes with which a replica confirms a leader: they show that the replica is in the leader epoch of the
request or in an earlier one, and so knows of no later leader."""


class ControllerSession(Protocol):
    """This broker's session with the controller."""

    def in_session(self, since: Instant, now: Now) -> bool:
        """Whether the controller had not fenced this broker at the time `since`."""

    def was_confirmed(self, since: Instant, now: Now) -> bool:
        """Like `in_session`, but also while this broker shuts down."""

    def send_now(self, now: Now, out: Out) -> None:
        """Send a heartbeat now."""


class LeadershipCheck:
    """This class is one pending confirmation that `leader` still leads. `waiter` gets the result."""

    __slots__ = ("confirmed_by", "leader", "number", "open", "read_only", "since", "waiter")

    def __init__(self, leader: Leader, waiter: Waiter, number: int, since: Instant, read_only: bool) -> None:
        self.leader = leader
        self.read_only = read_only
        """Whether the request that needs the confirmation changes nothing."""
        self.waiter = waiter
        self.number = number
        self.since = since
        self.confirmed_by: dict[NodeId, None] = {}
        """The replicas that have responded, and know of no later leader."""
        self.open = True

    @property
    def due(self) -> Instant:
        """The time at which the confirmation fails."""
        return self.since + CONFIRMATION_TIMEOUT_MS * MS

    @property
    def missing(self) -> list[NodeId]:
        """The replicas whose confirmation is still needed. The list is empty when the leader is confirmed.

        The next leader is elected from the maximal ISR, so its members must confirm. If the ISR is smaller than
        `min.insync.replicas`, all replicas must confirm, because one outside the ISR may be elected too (KIP-966). Such
        a leader could commit without any of the others, since a reassignment may add replicas.
        """
        followers = self.leader.followers
        if followers is None:
            return []
        silent = [node for node in followers.by_node if node not in self.confirmed_by]
        return silent if self.leader.under_min_isr else [node for node in silent if followers.in_maximal_isr(node)]

    @property
    def session_suffices(self) -> bool:
        """Whether this broker's valid session with the controller is enough to prove that it still leads, although some
        replicas have not confirmed that. It is enough if none of those replicas can be elected while this broker is not
        fenced. However, a controller may have been replaced without knowing it. So for a request that changes
        something, those replicas must also be too few to commit records."""
        followers, missing = self.leader.followers, self.missing
        if followers is not None and any(followers.in_maximal_isr(node) for node in missing):
            return False
        return self.read_only or len(missing) < min(self.leader.min_isr, len(self.leader.replicas))


class ConfirmationSender:
    """This class sends one other node the requests that confirm that the leaders on this node have not been replaced.
    One request is in flight at a time; confirmations that begin meanwhile go into the next request."""

    __slots__ = ("_in_flight", "_leadership", "_link", "_node", "_waiting", "names_changed_at", "responded_at")

    def __init__(self, node: NodeId, link: NodeLink, leadership: Leadership) -> None:
        self._node = node
        self._link = link
        self._leadership = leadership
        self._waiting: dict[LeadershipCheck, None] = {}
        self._in_flight: tuple[LeadershipCheck, ...] = ()
        self.responded_at: Instant = 0
        self.names_changed_at: Offset = 0
        """From the node's last response: the metadata offset after the last deletion or restore of a topic."""

    def send_request(self, check: LeadershipCheck, now: Now, out: Out) -> None:
        """Include this confirmation in the next request, unless the request in flight includes it."""
        if check not in self._in_flight:
            self._waiting[check] = None
            self._send_next(now, out)

    def _send_next(self, now: Now, out: Out) -> None:
        if self._in_flight:
            return
        checks = [check for check in self._waiting if check.open]
        self._in_flight = tuple(checks[:CHECKS_PER_REQUEST])
        self._waiting = dict.fromkeys(checks[CHECKS_PER_REQUEST:])
        if self._in_flight:
            self._link.send_request(
                _request(check.leader for check in self._in_flight), REQUEST_TIMEOUT_MS, self, now, out
            )

    def on_response(self, body: FetchResponse, now: Now, out: Out) -> None:
        """Handle the node's response, which has an error code for each partition (see `links.Requester`)."""
        self.responded_at = now.mono
        self.names_changed_at = body.names_changed_at
        codes = {
            TopicPartition(bytes(topic.topic_id), data.partition_index): received_code(data.error_code)
            for topic in body.responses
            for data in topic.partitions
        }
        checks, self._in_flight = self._in_flight, ()
        for check in checks:
            self._leadership.on_replica_response(check, self._node, codes.get(check.leader.partition), now, out)
        self._send_next(now, out)

    def on_no_response(self, why: object, now: Now, out: Out) -> None:
        """The request got no response (see `links.Requester`). `Leadership.wake` repeats it."""
        self._in_flight = ()


def _request(leaders: Iterable[Leader]) -> FetchRequest:
    """Build a Fetch request that tests whether a replica is in the same leader epochs as `leaders`.

    Every replica rejects the fetch, because its offset is before the first offset. A replica in the same leader epoch
    rejects the offset, while one in another epoch rejects the epoch first (KIP-320, KIP-392).
    """
    epochs = {leader.partition: leader.epoch for leader in leaders}
    topics: dict[bytes, list[FetchPartition]] = {}
    for partition, epoch in epochs.items():
        position = FetchPartition(
            partition=partition.partition, current_leader_epoch=epoch, fetch_offset=NO_OFFSET, partition_max_bytes=0
        )
        topics.setdefault(partition.topic_id, []).append(position)
    return FetchRequest(
        max_wait_ms=0,
        min_bytes=0,
        max_bytes=0,
        topics=tuple([FetchTopic(topic_id=topic, partitions=tuple(positions)) for topic, positions in topics.items()]),
    )


def is_confirmation_request(request: FetchRequest) -> bool:
    """Whether a Fetch has the form of `_request`, in which it can return no records. It must have no fetch session,
    because that could add other positions."""
    if request.max_bytes or request.max_wait_ms or request.session_id or request.session_epoch != -1:
        return False
    return all(position.fetch_offset == NO_OFFSET for topic in request.topics for position in topic.partitions)


class Leadership:
    """This class tracks the pending confirmations of all leaders on this node.

    Each confirmation belongs to a waiting request, so the bounds on waiting requests also bound their number. `link_to`
    returns the link to another node.
    """

    __slots__ = ("_link_to", "_open", "_senders", "deadline", "session")

    def __init__(self, link_to: Callable[[NodeId], NodeLink]) -> None:
        self._link_to = link_to
        self._open: dict[LeadershipCheck, None] = {}
        self._senders: dict[NodeId, ConfirmationSender] = {}
        self.deadline: Instant | None = None
        """When `wake` must be called next; None for never."""
        self.session: ControllerSession | None = None

    def confirm(self, leader: Leader, waiter: Waiter, number: int, now: Now, out: Out, read_only: bool = False) -> None:
        """Call `waiter.reached(number)` when it is proven that `leader` led at the time of this call, or `waiter.lost`
        with the reason why this cannot be proven. `read_only` means that the request changes nothing."""
        if leader.followers is None and leader.failure is None:
            waiter.reached(number, out)
            return
        check = LeadershipCheck(leader, waiter, number, now.mono, read_only)
        self._open[check] = None
        self._evaluate(check, now, out)
        self._send_requests(check, now, out)
        if self.deadline is None and self._open:
            self.deadline = now.mono + RETRY_MS * MS

    def has_evidence(self, leader: Leader, since: Instant, now: Now) -> bool:
        """Return whether another node has treated `leader` as the leader at or after `since`: a follower by a fetch, or
        the controller by its response to a heartbeat. Unlike `confirm`, this costs no request, and proves nothing about
        the present. An only replica needs no evidence, because it has no successor."""
        if leader.followers is None or not leader.followers.by_node:
            return True
        for follower in leader.followers.by_node.values():
            if follower.has_fetched_since(since):
                return True
        return self.session is not None and self.session.was_confirmed(since, now)

    def names_changed_at(self, since: Instant) -> Offset:
        """Return the metadata offset after the last deletion or restore of a topic, as far as the replicas know that
        have responded from the time `since` on. A node whose metadata ends before it may mistake one topic for
        another."""
        recent = [sender.names_changed_at for sender in self._senders.values() if sender.responded_at >= since]
        return max(recent, default=0)

    def on_replica_response(
        self, check: LeadershipCheck, node: NodeId, code: ErrorCode | None, now: Now, out: Out
    ) -> None:
        """Handle the error code that a replica returned for one confirmation."""
        if not check.open:
            return
        if code is ErrorCode.FENCED_LEADER_EPOCH:
            self._end(check, ErrorCode.NOT_LEADER_OR_FOLLOWER, out)
        elif code in CONFIRMING_ERRORS:
            check.confirmed_by[node] = None
            self._evaluate(check, now, out)
            self._renew(check, now, out)

    def session_renewed(self, now: Now, out: Out) -> None:
        """Check the pending confirmations again, because the controller has responded to a heartbeat."""
        for check in list(self._open):
            if check.open and check.leader.under_min_isr:
                self._evaluate(check, now, out)

    def _renew(self, check: LeadershipCheck, now: Now, out: Out) -> None:
        if check.open and self.session is not None and check.session_suffices:
            self.session.send_now(now, out)

    def _send_requests(self, check: LeadershipCheck, now: Now, out: Out) -> None:
        self._renew(check, now, out)
        for node in check.missing if check.open else ():
            sender = self._senders.get(node)
            if sender is None:
                sender = self._senders[node] = ConfirmationSender(node, self._link_to(node), self)
            sender.send_request(check, now, out)

    def _evaluate(self, check: LeadershipCheck, now: Now, out: Out) -> None:
        """End the confirmation if it has succeeded, failed or timed out."""
        session = self.session
        if check.leader.failure is not None:
            self._end(check, check.leader.failure, out)
        elif not check.missing:
            self._end(check, None, out)
        elif session is not None and check.session_suffices and session.in_session(check.since, now):
            out.note("leadership confirmed by the controller", level="debug", missing=check.missing)
            self._end(check, None, out)
        elif check.due <= now.mono:
            out.note("leadership not confirmed", topic=check.leader.name, missing=check.missing)
            self._end(check, ErrorCode.NOT_LEADER_OR_FOLLOWER, out)

    def _end(self, check: LeadershipCheck, refused: ErrorCode | None, out: Out) -> None:
        check.open = False
        del self._open[check]
        if refused is None:
            check.waiter.reached(check.number, out)
        else:
            check.waiter.lost(check.number, refused, out)

    def wake(self, now: Now, out: Out) -> None:
        """Repeat the requests to the replicas that have not responded. The leader or the ISR may have changed
        meanwhile."""
        self.deadline = None
        for check in list(self._open):
            self._evaluate(check, now, out)
            self._send_requests(check, now, out)
        if self._open:
            self.deadline = now.mono + RETRY_MS * MS
