"""The persister sends requests about the state of share partitions to their share coordinators, on any node.

Callers submit one entry for each partition. The entries of one step that have the same API, group and node go into one
request. An entry that fails with a retriable error is sent again.

Invariant: every entry completes once, with the result of its coordinator or with an error, and never before `submit`
has returned.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final, Protocol

from odradek.core.base.facts import CallSoon
from odradek.core.base.machine import Out
from odradek.core.base.work import CallbackTask
from odradek.core.controller.state.image import NO_LEADER
from odradek.core.controller.state.names import SHARE_STATE_TOPIC
from odradek.core.coordinator.routing import txn_shard_of
from odradek.core.errors import ErrorCode
from odradek.core.features.share_partitions.coordinator_shard import StateResult
from odradek.core.features.share_partitions.states import ShareKey
from odradek.core.types import MS, Instant, NodeId, Now, TopicId, TopicPartition
from odradek.core.wire import share_state as wire

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.peers import SharePeers

RETRY_TIMEOUT_MS: Final = 5_000
"""How long an entry is retried after retriable errors."""

RETRY_MS: Final = 50

ENTRIES_PER_STEP: Final = 100
"""The most queued entries, each about one share partition, that the persister sends to share coordinators while the
node handles one event."""
RESULT_WORK: Final = 40
"""The units of work (see `base/work.py`) that handling one result costs."""

RETRIABLE: Final = (
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
)

_REQUESTS: Final[dict[type, tuple[Any, Any]]] = {
    wire.InitializeShareGroupStateRequestPartitionData: (
        wire.InitializeShareGroupStateRequest,
        wire.InitializeStateData,
    ),
    wire.ReadShareGroupStateRequestPartitionData: (wire.ReadShareGroupStateRequest, wire.ReadStateData),
    wire.WriteShareGroupStateRequestPartitionData: (wire.WriteShareGroupStateRequest, wire.WriteStateData),
    wire.DeleteShareGroupStateRequestPartitionData: (wire.DeleteShareGroupStateRequest, wire.DeleteStateData),
    wire.ReadShareGroupStateSummaryRequestPartitionData: (
        wire.ReadShareGroupStateSummaryRequest,
        wire.ReadStateSummaryData,
    ),
}
"""Maps the class of a partition's entry to the classes of its request and of its topic."""

_UNAVAILABLE: Final = StateResult(ErrorCode.COORDINATOR_NOT_AVAILABLE)

StateResponse = (
    wire.InitializeShareGroupStateResponse
    | wire.ReadShareGroupStateResponse
    | wire.WriteShareGroupStateResponse
    | wire.DeleteShareGroupStateResponse
    | wire.ReadShareGroupStateSummaryResponse
)


class EntryResult(Protocol):
    """The result for one share partition: an entry of a `StateResponse`, or an error of the sender's own."""

    @property
    def error_code(self) -> int:
        """The error code, or 0."""

    @property
    def error_message(self) -> str | None:
        """The explanation of the error, if there is one."""


Then = Callable[[Any, Now, Out], None]


class PendingStateEntry:
    """The entry for one share partition in a request to a share coordinator."""

    __slots__ = ("entry", "key", "then", "until")

    def __init__(self, key: ShareKey, entry: Any, then: Then, until: Instant) -> None:
        self.key = key
        self.entry = entry
        self.then = then
        """The callback that gets the result."""
        self.until = until
        """The entry is retried until this time."""


class SharePersister:
    """The client of the share coordinators, which batches entries into requests and retries them.

    The queues need no bound of their own: each entry belongs to a share partition, a group or a call, and those are
    bounded.
    """

    __slots__ = ("_failed", "_peers", "_queue")

    def __init__(self, peers: SharePeers) -> None:
        self._peers = peers
        self._queue: deque[PendingStateEntry] = deque()
        self._failed: list[PendingStateEntry] = []
        """The entries that wait for their retry."""

    def submit(self, key: ShareKey, entry: Any, then: Then, now: Now, out: Out) -> None:
        """Queue `entry`, which is one partition's element of a request to the share coordinator of `key`. The callback
        `then` gets that partition's element of the response, or an object with `error_code` and `error_message`."""
        if not self._queue:
            out.emit(CallSoon(self._send_queued))
        self._queue.append(PendingStateEntry(key, entry, then, now.mono + RETRY_TIMEOUT_MS * MS))

    def submit_all(self, group: str, entries: dict[TopicPartition, Any], then: Then, now: Now, out: Out) -> None:
        """Queue entries of one group. `then` gets all results by partition; at once if there are no entries."""
        results: dict[TopicPartition, Any] = {}

        def taker(partition: TopicPartition) -> Then:
            def take(result: EntryResult, now: Now, out: Out) -> None:
                results[partition] = result
                if len(results) == len(entries):
                    then(results, now, out)

            return take

        for partition, entry in entries.items():
            self.submit(ShareKey(group, *partition), entry, taker(partition), now, out)
        if not entries:
            then(results, now, out)

    def _send_queued(self, now: Now, out: Out) -> None:
        """Send the next entries of the queue. This runs after `submit` has returned."""
        broker = self._peers.broker
        topic = broker.metadata.image.topics.get(SHARE_STATE_TOPIC)
        if topic is None:
            self._peers.create(SHARE_STATE_TOPIC, {}, now, out)
        requests: dict[tuple[NodeId, type, str], list[PendingStateEntry]] = {}
        for _ in range(min(len(self._queue), ENTRIES_PER_STEP)):
            pending = self._queue.popleft()
            node = (
                topic.partitions[txn_shard_of(pending.key.text, len(topic.partitions))].leader if topic else NO_LEADER
            )
            requests.setdefault((node, type(pending.entry), pending.key.group), []).append(pending)
        if self._queue:
            broker.timers.set(self, now.mono + MS)
        for (node, kind, group), batch in requests.items():
            request, data = _REQUESTS[kind]
            entries: dict[TopicId, list[Any]] = {}
            for pending in batch:
                entries.setdefault(pending.key.topic_id, []).append(pending.entry)
            topics = tuple(
                [data(topic_id=topic_id, partitions=tuple(partitions)) for topic_id, partitions in entries.items()]
            )
            self._peers.send_request(
                node, request(group_id=group, topics=topics), SentStateRequest(self, batch), now, out
            )

    def expire(self, now: Now, out: Out) -> None:
        """Retry the entries that failed, and go on with a long queue."""
        self._queue += self._failed
        self._failed = []
        self._send_queued(now, out)

    def deliver_results(
        self, batch: list[PendingStateEntry], results: Mapping[TopicPartition, EntryResult], now: Now, out: Out
    ) -> None:
        """Pass the results of one request to the callbacks of its entries. The scheduler does this when it has time,
        because one commit of a coordinator's log may complete any number of requests."""

        def end(now: Now, out: Out) -> None:
            for pending in batch:
                self._ended(pending, results.get(pending.key.topic_partition, _UNAVAILABLE), now, out)

        turns = self._peers.broker.scheduler
        turns.run(self, CallbackTask(turns, RESULT_WORK * len(batch), end), now, out)

    def _ended(self, pending: PendingStateEntry, result: EntryResult, now: Now, out: Out) -> None:
        if result.error_code not in RETRIABLE or now.mono >= pending.until:
            pending.then(result, now, out)
            return
        self._failed.append(pending)
        if self not in self._peers.broker.timers:
            self._peers.broker.timers.set(self, now.mono + RETRY_MS * MS)


class SentStateRequest:
    """One request in flight, which passes its response to the persister."""

    __slots__ = ("entries", "persister")

    def __init__(self, persister: SharePersister, entries: list[PendingStateEntry]) -> None:
        self.persister = persister
        self.entries = entries

    def on_response(self, body: StateResponse, now: Now, out: Out) -> None:
        results = {
            TopicPartition(bytes(topic.topic_id), result.partition): result
            for topic in body.results
            for result in topic.partitions
        }
        self.persister.deliver_results(self.entries, results, now, out)

    def on_no_response(self, why: object, now: Now, out: Out) -> None:
        self.persister.deliver_results(self.entries, {}, now, out)
