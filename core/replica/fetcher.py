"""This module fetches all partitions that this node follows on one leader, in one fetch session.

Normally one fetch is in flight. But the leader may hold that fetch for lack of records, while another partition has a
change to report. Then a second fetch is sent, and the leader responds to the first at once.

Invariant: a fetch offset guarantees that everything below it is safe on the follower, so a partition is in a fetch only
while that is true.
"""

from collections import deque
from typing import Any, Protocol

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.errors import ErrorCode
from odradek.core.replica.follower import Follower
from odradek.core.replica.member import ReplicaContext
from odradek.core.replica.subscription import BEGIN, NO_SESSION, PartitionRequest, Subscription
from odradek.core.types import MS, Instant, Now, TopicPartition, made
from odradek.core.wire.fetch import FetchResponse, PartitionData

SESSION_LOST = (
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    ErrorCode.INVALID_FETCH_SESSION_EPOCH,
)


class ReplicaAsker(Protocol):
    """The sender of a request to another node."""

    def answered(self, body: Any, now: Now, out: Out) -> None: ...
    def unanswered(self, why: object, now: Now, out: Out) -> None: ...


class NodeLink(Protocol):
    """Sends requests to one node."""

    def ask(self, body: Any, timeout_ms: int, asker: ReplicaAsker, now: Now, out: Out) -> None:
        """Send a request.  Exactly one of the two methods of `asker` is called, once, and never before this returns."""


def asked_by(follower: Follower, told: PartitionRequest) -> bool:
    """Whether the position `told` was sent by this follower, and not by its predecessor in an older epoch."""
    return told.follower is follower


class Fetcher:
    """A fetcher decides when to send the next fetch to one leader, and passes each part of a response to its
    follower."""

    __slots__ = (
        "_asking",
        "_changed",
        "_errors",
        "_heard",
        "_held_until",
        "_member",
        "_pause_ends",
        "_pauses",
        "_rests_until",
        "_settling",
        "_subscription",
        "_untaken",
        "_wakes_at",
        "deadline",
        "followers",
    )

    def __init__(self, member: ReplicaContext, asking: NodeLink) -> None:
        self.followers: dict[TopicPartition, Follower] = {}
        self._member = member
        self._asking = asking
        self._subscription = Subscription()
        self._changed: dict[TopicPartition, None] = {}
        """Partitions whose position may have changed since the last fetch."""
        self._settling: dict[TopicPartition, None] = {}
        """Partitions whose new records are not safe yet.  The next fetch waits for them, for a short time: it could not
        include their positions before."""
        self._held_until: Instant = 0
        """The time at which the next fetch stops waiting for the partitions in `_settling`."""
        self._rests_until: Instant = 0
        """The end of the backoff after a fetch that failed as a whole."""
        self._errors = 0
        self._pauses = Timers()
        """The partitions that back off after an error."""
        self._pause_ends: Instant | None = None
        """The earliest time at which the backoff of a partition ends."""
        self._wakes_at: Instant | None = None
        """When the next fetch no longer waits."""
        self.deadline: Instant | None = None
        """When `wake` must be called next; None for never."""
        self._untaken: deque[tuple[TopicPartition, PartitionData]] = deque()
        """The partitions of the last response that wait for the next step."""
        self._heard = 0
        """The number of fetches that have ended, with or without a response. They end in the order of their sending."""

    # What is followed --------------------------------------------------------------------------------------------

    def follow(self, follower: Follower) -> None:
        """Include this partition from the next fetch on.  It replaces the follower of an older epoch."""
        self.leave(follower.partition)
        self.followers[follower.partition] = follower

    def leave(self, partition: TopicPartition) -> None:
        """Stop following a partition. Responses for it are ignored from now on."""
        self.followers.pop(partition, None)
        self._settling.pop(partition, None)
        self._pauses.cancel(partition)
        self._pauses_changed()
        self._changed[partition] = None

    def moved(self, follower: Follower, now: Now, out: Out) -> None:
        """More of a partition's log is written or durable, the log was cut, or it can be appended to again."""
        if follower.position(now.mono) is not None:
            self._settling.pop(follower.partition, None)
            self._changed[follower.partition] = None
            self.go_on(now, out)

    # Fetching ----------------------------------------------------------------------------------------------------

    def go_on(self, now: Now, out: Out) -> None:
        """Send the next fetch if it is due."""
        subscription = self._subscription
        if (
            (subscription.sent > self._heard and not self._may_hurry(now.mono))
            or self._rests_until > now.mono
            or self._untaken
            or (self._settling and self._held_until > now.mono)
        ):
            return
        self._wakes_at, self.deadline = None, self._pause_ends
        for partition in self._changed:
            follower = self.followers.get(partition)
            position = None if follower is None else follower.position(now.mono)
            if follower is None or position is None:
                subscription.drop(partition)
            else:
                subscription.tell(follower, position)
        self._changed.clear()
        self._settling.clear()
        if not subscription.told:
            return

        config = self._member.config
        self._asking.ask(subscription.request(self._member), config.fetch_wait_ms + config.timeout_ms, self, now, out)

    def _may_hurry(self, now: Instant) -> bool:
        """Whether to send a second fetch while one is in flight.

        The leader may hold the first for `replica.fetch.wait.max.ms` when nothing is produced. Two changes must not
        wait that long, because others wait for them: a partition that was not in a fetch yet, and a log start that
        moved because records were deleted.
        """
        subscription = self._subscription
        if subscription.epoch == BEGIN or subscription.sent - self._heard > 1:
            return False
        for partition in self._changed:
            follower, sent = self.followers.get(partition), subscription.told.get(partition)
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

    def answered(self, body: FetchResponse, now: Now, out: Out) -> None:
        """Handle the leader's response."""
        self._take_some(None, now, out)
        self._heard += 1
        if body.error_code:
            self._refused(ErrorCode(body.error_code), now, out)
            return
        self._errors = 0
        if body.session_id == NO_SESSION and not self._subscription.sessionless:
            out.note("the leader keeps no fetch session, partitions take turns", level="debug")
        self._subscription.answered(body.session_id)
        for topic in body.responses:
            topic_id = bytes(topic.topic_id)
            for data in topic.partitions:
                self._untaken.append((made(TopicPartition, (topic_id, data.partition_index)), data))
        self._continue(now, out)

    def _take_some(self, most: int | None, now: Now, out: Out) -> None:
        """Take the partitions of the last response until they have caused `most` effects: one for each batch."""
        untaken, before = self._untaken, len(out.effects)
        while untaken and (most is None or len(out.effects) - before < most):
            self._take(*untaken.popleft(), now, out)

    def _continue(self, now: Now, out: Out) -> None:
        """A response of very many small batches takes several steps, and the next fetch waits for the last."""
        self._take_some(self._member.config.batches_per_step, now, out)
        if self._untaken:
            self._wake_at(now.mono)
            return
        if self._settling:
            self._held_until = now.mono + self._member.config.fetch_wait_ms * MS
            self._wake_at(self._held_until)
        self.go_on(now, out)

    def _take(self, partition: TopicPartition, data: PartitionData, now: Now, out: Out) -> None:
        """Handle the response for one partition. It is ignored if the fetch was sent for the follower of an older
        epoch, or with another position."""
        sent = self._subscription.told.get(partition)
        follower = self.followers.get(partition)
        if sent is None or follower is None or sent.since > self._heard or not asked_by(follower, sent):
            return
        follower.answered(sent.position, data, now, out)
        position = follower.position(now.mono)
        if position == sent.position:
            return
        self._changed[partition] = None
        if follower.rests_until > now.mono:
            self._pauses.set(partition, follower.rests_until)
            self._pauses_changed()
        elif data.records and position is None:  # With two fetches in flight, the second may bring the same again.
            self._settling[partition] = None

    def _refused(self, code: ErrorCode, now: Now, out: Out) -> None:
        """The leader rejected the whole fetch.  If it no longer has the session, a new one begins at once."""
        out.note("replica fetch refused", code=code.name)
        was_incremental = self._subscription.epoch != BEGIN
        self._subscription.lost()
        if code in SESSION_LOST and was_incremental:
            self.go_on(now, out)
        else:
            self._rest(now)

    def unanswered(self, why: object, now: Now, out: Out) -> None:
        """The connection closed, or no response arrived in time: it is unknown whether the leader received the
        fetch."""
        out.note("replica fetch not answered", why=why)
        self._take_some(None, now, out)
        self._heard += 1
        self._subscription.lost()
        self._rest(now)

    # Time --------------------------------------------------------------------------------------------------------

    def _rest(self, now: Now) -> None:
        self._rests_until = now.mono + self._member.config.rest(self._errors)
        self._errors += 1
        self._wake_at(self._rests_until)

    def _wake_at(self, when: Instant | None) -> None:
        self._wakes_at, other = when, self._pause_ends
        self.deadline = other if when is None or (other is not None and other < when) else when

    def _pauses_changed(self) -> None:
        self._pause_ends = self._pauses.first
        self._wake_at(self._wakes_at)

    def wake(self, now: Now, out: Out) -> None:
        """The pause of a partition or of the fetcher has ended."""
        while isinstance(due := self._pauses.pop_due(now.mono), TopicPartition):
            self._changed[due] = None
        if self._wakes_at is not None and self._wakes_at <= now.mono:
            self._wakes_at = None
        self._pauses_changed()
        if self._untaken:
            self._continue(now, out)
        else:
            self.go_on(now, out)
