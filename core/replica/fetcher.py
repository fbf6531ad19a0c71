"""This module fetches all partitions that this node follows on one leader, in one fetch session.

Normally one fetch is in flight. But the leader may hold that fetch for lack of records, while another partition has a
change to report. Then a second fetch is sent, and the leader responds to the first at once.

While the follower keeps up, requests and responses are *plain*: they have only positions, records and high watermarks,
and are packed without message objects (`wire/plain_fetch.py`).

Invariant: a fetch offset guarantees that everything below it is safe on the follower, so a partition is in a fetch only
while that is true.
"""

from collections import deque
from typing import Any, Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.errors import ErrorCode, received_code
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.fetch_session_handler import INITIAL_EPOCH, NO_SESSION, FetchSessionHandler, PartitionRequest
from odradek.core.replica.follower import FetchResult, Follower
from odradek.core.replica.labels import SEND_FETCH, label
from odradek.core.types import MS, Instant, Now, TopicPartition, made
from odradek.core.wire.fetch import FetchResponse
from odradek.core.wire.plain_fetch import PartitionKey, PlainResponse

SESSION_LOST: Final = (
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    ErrorCode.INVALID_FETCH_SESSION_EPOCH,
)

LASTING_REFUSAL_MS = 10_000
"""A refusal of a partition counts against the leader only if it also refuses a fetch that was sent this much later. A
leader that learns of a change after its followers refuses briefly, and on a full link its next response takes long."""

ARRIVING_MS = 3000
"""For how long after a report of progress long responses count as arriving. The driver needs two measurements, a second
apart, to report the progress of the next one."""


class ReplicaRequester(Protocol):
    """The sender of a request to another node, which is called back with the response or with the failure."""

    def on_response(self, body: Any, now: Now, out: Out) -> None: ...
    def on_no_response(self, why: object, now: Now, out: Out) -> None: ...


class NodeLink(Protocol):
    """Sends requests to one node."""

    def send_request(self, body: object, timeout_ms: int, requester: ReplicaRequester, now: Now, out: Out) -> None:
        """Send a request. Exactly one of the two methods of `requester` is called, once, and never before this
        returns."""


class FetchLink(NodeLink, Protocol):
    """Sends the fetches of followers to one leader."""

    def send_plain_fetch(self, body: bytes, timeout_ms: int, requester: ReplicaRequester, now: Now, out: Out) -> bool:
        """Send a Fetch whose body is already encoded (see `wire/plain_fetch.py`), like `send_request`. Return False,
        with nothing done, if it cannot be sent at once in that encoding."""


def was_sent_by(follower: Follower, sent: PartitionRequest) -> bool:
    """Whether the partition's entry `sent` in a Fetch request was made by this `Follower` object, and not by the object
    that followed the partition in an older leader epoch."""
    return sent.follower is follower


class Fetcher:
    """A fetcher decides when to send the next fetch to one leader, and passes each part of a response to its
    follower."""

    __slots__ = (
        "_arrived_bytes",
        "_awaiting_write",
        "_backoff_until",
        "_changed",
        "_context",
        "_errors",
        "_fetches_completed",
        "_held_until",
        "_link",
        "_pause_ends",
        "_pauses",
        "_progress_at",
        "_refused_followers",
        "_requested_at",
        "_session",
        "_unprocessed",
        "_waiting_since",
        "_wakes_at",
        "deadline",
        "followers",
    )

    def __init__(self, context: ReplicaContext, link: FetchLink) -> None:
        self.followers: dict[TopicPartition, Follower] = {}
        self._context = context
        self._link = link
        self._session = FetchSessionHandler()
        self._changed: dict[TopicPartition, None] = {}
        """Partitions whose position may have changed since the last fetch."""
        self._awaiting_write: dict[TopicPartition, None] = {}
        """The partitions whose newly fetched records are not yet written or synced as their durability requires.

        The next fetch waits a short time for them, because it cannot include their new fetch offsets until then.
        """
        self._held_until: Instant = 0
        """The time at which the next fetch stops waiting for the partitions in `_awaiting_write`."""
        self._backoff_until: Instant = 0
        """The end of the backoff after a fetch that failed as a whole."""
        self._errors = 0
        self._pauses = Timers()
        """The partitions that back off after an error."""
        self._pause_ends: Instant | None = None
        """The earliest time at which the backoff of a partition ends."""
        self._wakes_at: Instant | None = None
        """The time at which the delay of the next fetch ends."""
        self.deadline: Instant | None = None
        """When `wake` must be called next; None for never."""
        self._unprocessed: deque[tuple[PartitionKey, FetchResult]] = deque()
        """The partitions of the last fetch response that have not been processed yet. A large response is processed in
        portions, so that it does not block the node."""
        self._fetches_completed = 0
        """The number of fetches that have ended, with or without a response. They end in the order of their sending."""
        self._waiting_since: Instant | None = None
        """Since when this fetcher has had something to fetch, and no response without an error of the whole fetch."""
        self._progress_at: Instant = 0
        """When further bytes of an unfinished response last arrived."""
        self._arrived_bytes = 0
        """How many such bytes have arrived between `_waiting_since` and `_progress_at`."""
        self._refused_followers: dict[TopicPartition, Follower] = {}
        """The followers that the leader has refused for at least `LASTING_REFUSAL_MS`."""
        self._requested_at: Instant = 0
        """When the wait for the latest response began."""

    # What is followed --------------------------------------------------------------------------------------------

    def follow(self, follower: Follower) -> None:
        """Include the follower's partition in all fetches from the next one on. This replaces any follower of the same
        partition from an older leader epoch."""
        self.leave(follower.partition)
        self.followers[follower.partition] = follower

    def leave(self, partition: TopicPartition) -> None:
        """Stop following a partition. Responses for it are ignored from now on."""
        self.followers.pop(partition, None)
        self._refused_followers.pop(partition, None)
        if not self.followers:
            self._waiting_since = None
        self._awaiting_write.pop(partition, None)
        self._pauses.cancel(partition)
        self._pauses_changed()
        self._changed[partition] = None

    def moved(self, follower: Follower, now: Now, out: Out) -> None:
        """Update a partition's fetch position after its log has changed, and send the next fetch if it is due.

        Called when more of the log is written or durable, when it was truncated, or when it accepts appends again.
        """
        if follower.may_fetch(now.mono):
            self._awaiting_write.pop(follower.partition, None)
            self._changed[follower.partition] = None
            self.fetch_if_due(now, out)
        elif follower.backoff_until > now.mono:  # A truncation that has waited for the disk may end in a back-off.
            self._pauses.set(follower.partition, follower.backoff_until)
            self._pauses_changed()

    def expect_response(self, now: Instant) -> None:
        """Begin to measure how long the leader takes to respond, unless that has begun."""
        if self._waiting_since is None and self.followers:
            self._waiting_since = now

    def on_progress(self, arrived_bytes: int, now: Now) -> int:
        """Record that further bytes of a response have arrived, and return the new timeout (see `links.Requester`)."""
        if self._waiting_since is None or self._progress_at <= self._waiting_since:
            self._arrived_bytes = 0
        self._arrived_bytes += arrived_bytes
        self._progress_at = now.mono
        return self._context.config.fetch_wait_ms + self._context.config.timeout_ms

    def slow_response_rate(self, since: Instant, now: Instant) -> int | None:
        """Return the bytes per second of a response that has been arriving ever since the time `since`, or None if
        there is no such response."""
        if self._waiting_since is None or not self._waiting_since <= since < self._progress_at:
            return None
        return self._arrived_bytes * 1000 * MS // (now - self._waiting_since)

    def is_stalled(self, since: Instant) -> bool:
        """Return whether, ever since the time `since`, the leader has sent no byte of a response that it owes, or has
        refused one partition."""
        if self._waiting_since is not None:
            owed_since = self._waiting_since + self._context.config.fetch_wait_ms * MS
            if max(owed_since, self._progress_at) <= since:
                return True
        return any(
            follower.refused_since is not None and follower.refused_since <= since and follower.blames_leader
            for follower in self._refused_followers.values()
        )

    # Fetching ----------------------------------------------------------------------------------------------------

    def fetch_if_due(self, now: Now, out: Out) -> None:
        """Send the next fetch if it is due."""
        session = self._session
        if (
            (session.sent > self._fetches_completed and not self._may_send_second_fetch(now.mono))
            or self._backoff_until > now.mono
            or self._unprocessed
            or (self._awaiting_write and self._held_until > now.mono)
        ):
            return
        self._wakes_at, self.deadline = None, self._pause_ends
        for partition in self._changed:
            follower = self.followers.get(partition)
            position = None if follower is None else follower.position(now.mono)
            if follower is None or position is None:
                session.drop(partition)
            else:
                session.set_position(follower, position)
                if out.labels is not None:
                    label(follower.log, out, SEND_FETCH, position)
        self._changed.clear()
        self._awaiting_write.clear()
        session.admit(self._context.config.partitions_per_step)
        if not session.positions:
            self._waiting_since = None
            return

        self.expect_response(now.mono)
        config = self._context.config
        timeout_ms = config.fetch_wait_ms + config.timeout_ms
        plain = session.plain_request(self._context)
        if plain is not None and self._link.send_plain_fetch(plain, timeout_ms, self, now, out):
            session.count_as_sent()
        else:
            self._link.send_request(session.request(self._context), timeout_ms, self, now, out)

    def _may_send_second_fetch(self, now: Instant) -> bool:
        """Whether to send a second fetch while one is in flight.

        The leader may hold the first for `replica.fetch.wait.max.ms` when nothing is produced. Two changes must not
        wait that long, because others wait for them: a partition that was not in a fetch yet, and a log start that
        moved because records were deleted.

        While long responses arrive, the leader holds no fetch. A second one would only bring the same records again,
        over a link that is full already.
        """
        if self._progress_at and now < self._progress_at + ARRIVING_MS * MS:
            return False
        session = self._session
        if session.epoch == INITIAL_EPOCH or session.sent - self._fetches_completed > 1:
            return False
        for partition in self._changed:
            follower, sent = self.followers.get(partition), session.positions.get(partition)
            if follower is None:
                continue
            position = follower.position(now)
            if position is not None and (
                sent is None
                or sent.follower is not follower
                or sent.position.log_start_offset < position.log_start_offset
            ):
                return True
        return False

    def on_response(self, body: FetchResponse | PlainResponse, now: Now, out: Out) -> None:
        """Handle the leader's response."""
        if self._unprocessed:
            self._process_some(None, now, out)
        self._fetches_completed += 1
        if body.error_code:
            self._refused(received_code(body.error_code), now, out)
            return
        self._errors = 0
        self._requested_at = self._waiting_since or now.mono
        self._waiting_since = now.mono if self._session.sent > self._fetches_completed else None
        if body.session_id == NO_SESSION and not self._session.sessionless:
            out.note("the leader keeps no fetch session, partitions take turns", level="debug")
        self._session.session_confirmed(body.session_id)
        if isinstance(body, PlainResponse):
            self._unprocessed += body.results
        else:
            for topic in body.responses:
                topic_id = bytes(topic.topic_id)
                self._unprocessed += [((topic_id, data.partition_index), data) for data in topic.partitions]
        self._continue(now, out)

    def _process_some(self, effects_max: int | None, now: Now, out: Out) -> None:
        """Pass the remaining partitions of the last fetch response to their followers, until they have requested
        `effects_max` I/O operations, one for each appended batch. None means no limit."""
        unprocessed, before = self._unprocessed, len(out.effects)
        while unprocessed and (effects_max is None or len(out.effects) - before < effects_max):
            self._process_partition(*unprocessed.popleft(), now, out)

    def _continue(self, now: Now, out: Out) -> None:
        """Process the next portion of the last fetch response, and send the next fetch once all of it is processed.

        A response with very many small batches takes several calls, so that it does not block the node.
        """
        self._process_some(self._context.config.batches_per_step, now, out)
        if self._unprocessed:
            self._wake_at(now.mono)
            return
        if self._awaiting_write:
            self._held_until = now.mono + self._context.config.fetch_wait_ms * MS
            self._wake_at(self._held_until)
        self.fetch_if_due(now, out)

    def _process_partition(self, key: PartitionKey, data: FetchResult, now: Now, out: Out) -> None:
        """Handle the response for one partition. It is ignored if the fetch was sent for the follower of an older
        epoch, or with another position."""
        partition = made(TopicPartition, key)
        sent = self._session.positions.get(partition)
        follower = self.followers.get(partition)
        if sent is None or follower is None or sent.since > self._fetches_completed or not was_sent_by(follower, sent):
            return
        follower.on_response(sent.position, data, now, out)
        refused_since = follower.refused_since
        if refused_since is not None and self._requested_at - refused_since >= LASTING_REFUSAL_MS * MS:
            self._refused_followers[partition] = follower
        elif self._refused_followers:
            self._refused_followers.pop(partition, None)
        position = follower.position(now.mono)
        if position == sent.position:
            return
        self._changed[partition] = None
        if follower.backoff_until > now.mono:
            self._pauses.set(partition, follower.backoff_until)
            self._pauses_changed()
        elif data.records and position is None:  # With two fetches in flight, the second may bring the same again.
            self._awaiting_write[partition] = None

    def _refused(self, code: ErrorCode, now: Now, out: Out) -> None:
        """Handle a top-level error in a fetch response. If the leader has lost the fetch session, begin a new one at
        once; otherwise back off."""
        out.note("replica fetch refused", code=code.name)
        was_incremental = self._session.epoch != INITIAL_EPOCH
        self._session.lost()
        if code in SESSION_LOST and was_incremental:
            self.fetch_if_due(now, out)
        else:
            self._back_off(now)

    def on_no_response(self, why: object, now: Now, out: Out) -> None:
        """The connection closed, or no response arrived in time: it is unknown whether the leader received the
        fetch."""
        out.note("replica fetch not answered", why=why)
        self._process_some(None, now, out)
        self._fetches_completed += 1
        self._session.lost()
        self._back_off(now)

    # Time --------------------------------------------------------------------------------------------------------

    def _back_off(self, now: Now) -> None:
        self._backoff_until = now.mono + self._context.config.backoff_ns(self._errors)
        self._errors += 1
        self._wake_at(self._backoff_until)

    def _wake_at(self, when: Instant | None) -> None:
        self._wakes_at, other = when, self._pause_ends
        self.deadline = other if when is None or (other is not None and other < when) else when

    def _pauses_changed(self) -> None:
        self._pause_ends = self._pauses.first
        self._wake_at(self._wakes_at)

    def wake(self, now: Now, out: Out) -> None:
        """Resume the partitions whose backoff has ended. Then continue to process the last response, or send the next
        fetch if it is due."""
        while isinstance(due := self._pauses.pop_due(now.mono), TopicPartition):
            self._changed[due] = None
        if self._wakes_at is not None and self._wakes_at <= now.mono:
            self._wakes_at = None
        self._pauses_changed()
        if self._unprocessed:
            self._continue(now, out)
        else:
            self.fetch_if_due(now, out)
