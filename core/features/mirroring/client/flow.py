"""This module is the data path of the mirror: it fetches batches from the source's leaders, and appends them at the
target's.

Fetching pauses while half of `buffer_bytes` is in use. Appends are pipelined, up to `APPENDS_IN_FLIGHT` for each
broker.

No error is repaired on this path. Anything unexpected makes the copy idle (`MirrorState.make_idle`), and `joining` then
finds its position again.

Invariant: batches are never decompressed or copied here.
"""

from functools import partial

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.clusters import per_topic
from odradek.core.features.mirroring.client.copies import FetchedBatches, FetchedFrame, PartitionCopy, span_of
from odradek.core.features.mirroring.client.feed import SourceFetchSession
from odradek.core.features.mirroring.client.interface import (
    BROKER_WAIT_MS,
    TIMEOUT_MS,
    NoResponse,
    ScriptRequest,
    error_text,
    response_error,
)
from odradek.core.features.mirroring.client.state import MirrorNotice, MirrorState, TargetQueue
from odradek.core.types import MS, NO_OFFSET, Instant, Offset
from odradek.core.wire.fetch import FetchResponse, PartitionData
from odradek.core.wire.mirrors import (
    PARTITIONS_MAX,
    AppendMirrorsRequest,
    AppendMirrorsResponse,
    MirrorAppend,
    MirrorAppendTopic,
    MirrorPosition,
)

REQUEST_BYTES_MAX = 4 << 20
APPENDS_IN_FLIGHT = 3
BYTES_PER_MS_MIN = 1
"""The speed of the slowest network link that the mirror allows for, in bytes per millisecond. The timeout of an append
is extended by at most the time that its bytes take at this speed."""

LINGER_MS = 20
"""The pause after a fetch that has reached the ends of its logs: a trickle of records then makes few requests."""

SMALL_BYTES = 256 << 10
COPIES_ANEW_MAX = 3
SESSION_ERRORS = (
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode.INVALID_FETCH_SESSION_EPOCH,
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
)
DIVERGENCE_ADVICE = (
    "delete the topic here with its records to copy it anew, or end the copying for good with promote --force"
)

SentAppends = dict[tuple[str, int], tuple[PartitionCopy, int, Offset, Offset]]
"""For each partition of an append: its copy, the copy's generation, and the offsets before and after the batches."""


def next_fetch_at(state: MirrorState) -> Instant | None:
    """Return when the next fetch is due; None if the buffer is half full, or no fetch waits only for its time."""
    if 2 * state.held_bytes >= state.plan.buffer_bytes:
        return None
    return min(
        [
            fetch_session.next_at
            for fetch_session in state.fetch_sessions.values()
            if fetch_session.members and not fetch_session.busy
        ],
        default=None,
    )


def fetch(state: MirrorState) -> None:
    """Send the fetches that are due. Half of the buffer is reserved for their responses."""
    if 2 * state.held_bytes >= state.plan.buffer_bytes:
        return
    for node, fetch_session in state.fetch_sessions.items():
        if fetch_session.members and not fetch_session.busy and fetch_session.next_at <= state.now.mono:
            share = min(REQUEST_BYTES_MAX, state.plan.buffer_bytes // 2 // len(state.fetch_sessions))
            request = fetch_session.request(max(1, share), state.now.wall)
            state.send(
                state.source.at(node, "fetch", request, highest=fetch_session.max_version),
                partial(_fetched, state, fetch_session),
            )


def _fetched(
    state: MirrorState, fetch_session: SourceFetchSession, request: ScriptRequest, response: FetchResponse | NoResponse
) -> None:
    fetch_session.busy, fetch_session.next_at = False, state.now.mono + LINGER_MS * MS
    if isinstance(response, NoResponse) or response.error_code:
        fetch_session.reset_session()
        if isinstance(response, NoResponse) or response.error_code not in SESSION_ERRORS:
            for copy in list(fetch_session.members):
                state.make_idle(copy, f"the source: {response_error(response)}")
        elif response.error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND:  # The broker may have restarted.
            for copy in [copy for copy in fetch_session.members if state.source.has_one_replica(copy.topic.name)]:
                state.make_idle(copy, "")
        return
    if response.throttle_time_ms and not response.responses:
        fetch_session.reset_session()  # A quota has emptied the response: it does not say that nothing is new.
        return
    frame = FetchedFrame(
        sum([len(_records(partition)) for topic in response.responses for partition in topic.partitions])
    )
    behind = False
    for copy, partition_data in fetch_session.current_partitions(response):
        _take(state, fetch_session, copy, partition_data, frame)
        behind = behind or copy.position < partition_data.high_watermark
    fetch_session.last_successful_sent_ms = fetch_session.last_sent_ms
    if frame.references:
        state.held_bytes += frame.size
        if behind or frame.size >= SMALL_BYTES:
            fetch_session.next_at = state.now.mono


def _records(partition: PartitionData) -> memoryview:
    assert not isinstance(partition.records, tuple), "only a broker's own responses are in chunks"
    return memoryview(partition.records or b"")


def _take(
    state: MirrorState,
    fetch_session: SourceFetchSession,
    copy: PartitionCopy,
    partition: PartitionData,
    frame: FetchedFrame,
) -> None:
    if partition.error_code:
        copy.out_of_range = partition.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        state.make_idle(copy, f"the source: {error_text(partition.error_code)}")
        return
    copy.confirm(fetch_session.last_successful_sent_ms)
    copy.update_source_end(partition.high_watermark, fetch_session.last_sent_ms)
    copy.source_start = max(copy.source_start, partition.log_start_offset)
    data = _records(partition)
    span = span_of(data, copy.position)
    if span.problem:
        state.make_idle(copy, span.problem)
    elif span.straddling_base != NO_OFFSET and copy.is_empty:
        copy.reset_to, copy.first_batch = span.straddling_base, (span.straddling_base, copy.fetch_offset)
        state.make_idle(copy, "")
    elif span.straddling_base != NO_OFFSET:
        state.make_idle(
            copy, f"the source has another batch at offset {span.straddling_base}: {DIVERGENCE_ADVICE}", halt=True
        )
    elif span.skips_offsets and copy.misses_deletions(state.now.wall):
        _copy_anew(state, copy)
    elif span.end > span.begin:
        copy.waiting.append(FetchedBatches(copy.position, span.after, data[span.begin : span.end], frame))
        copy.position, copy.epoch = span.after, span.epoch
        copy.source_end = max(copy.source_end, span.after)
        frame.references += 1
        fetch_session.moved(copy)
        state.queue_of(copy).due[copy] = None
    elif copy.copied >= copy.source_end:
        copy.problem, copy.failures = "", 0


def _copy_anew(state: MirrorState, copy: PartitionCopy) -> None:
    """Reset the copy to the source's log start, because it may hold keys that the source has deleted, or a transaction
    whose marker is gone."""
    if copy.copied_anew >= COPIES_ANEW_MAX:
        why = "it cannot be copied within delete.retention.ms: raise that at the source"
        state.make_idle(copy, why)
        return
    copy.copied_anew += 1
    copy.reset_to = max(0, copy.source_start)
    text = (
        f"{copy.partition} is copied anew: the source has compacted it, and the copy is older than delete.retention.ms"
    )
    state.notices.append(MirrorNotice(text, warning=True))
    state.make_idle(copy, "")


def append(state: MirrorState) -> None:
    """Send the waiting batches to the target's leaders. A copy without batches sends only its report."""
    for node, queue in state.queues.items():
        while queue.due and queue.in_flight < APPENDS_IN_FLIGHT:
            sent_appends: SentAppends = {}
            entries: list[tuple[str, MirrorAppend]] = []
            budget = REQUEST_BYTES_MAX
            while queue.due and budget > 0 and len(entries) < PARTITIONS_MAX:
                copy = next(iter(queue.due))
                del queue.due[copy]
                first, runs = copy.sent, []
                while copy.waiting and budget > 0:
                    copy.in_flight.append(copy.waiting.popleft())
                    runs.append(copy.in_flight[-1].data)
                    budget -= len(runs[-1])
                if copy.waiting:
                    queue.due[copy] = None
                sent_appends[copy.partition] = copy, copy.generation, first, copy.sent
                entry = report(state, copy)
                entry.expected_end, entry.source_start = first, min(copy.source_start, first)
                entry.records = tuple(runs) if runs else None
                entries.append((copy.partition.topic, entry))
            queue.in_flight += 1
            timeout_ms = TIMEOUT_MS + min(queue.extra_timeout_ms, (REQUEST_BYTES_MAX - budget) // BYTES_PER_MS_MIN)
            request = state.target.at(node, "append", append_request(state, entries), timeout_ms=timeout_ms)
            state.send(request, partial(_appended, state, queue, sent_appends, state.now.mono))


def report(state: MirrorState, copy: PartitionCopy) -> MirrorAppend:
    """The progress report of a copy, in the form of an append without batches."""
    return MirrorAppend(
        partition_index=copy.partition.partition,
        resets=copy.resets,
        source_end=copy.source_end,
        current_ms=state.current_ms(copy),
        problem=state.problem_of(copy),
    )


def append_request(state: MirrorState, entries: list[tuple[str, MirrorAppend]]) -> AppendMirrorsRequest:
    topics = [
        MirrorAppendTopic(name=name, generation=state.topics[name].generation, partitions=some)
        for name, some in per_topic(entries)
    ]
    return AppendMirrorsRequest(timeout_ms=BROKER_WAIT_MS, topics=tuple(topics))


def positions(response: AppendMirrorsResponse | NoResponse) -> dict[tuple[str, int], MirrorPosition]:
    if isinstance(response, NoResponse):
        return {}
    return {
        (topic.name, partition.partition_index): partition
        for topic in response.topics
        for partition in topic.partitions
    }


def refusal(response: AppendMirrorsResponse | NoResponse, position: MirrorPosition | None) -> str:
    """Why the target did not carry out the request for a partition; empty if it did."""
    if position is None:
        return f"the target: {response_error(response) or 'its response does not name the partition'}"
    return f"the target: {error_text(position.error_code, position.error_message)}" if position.error_code else ""


def _appended(
    state: MirrorState,
    queue: TargetQueue,
    sent_appends: SentAppends,
    sent_at: Instant,
    request: ScriptRequest,
    response: AppendMirrorsResponse | NoResponse,
) -> None:
    queue.in_flight -= 1
    if isinstance(response, NoResponse) and state.now.mono - sent_at >= request.timeout_ms * MS:
        queue.extra_timeout_ms = max(queue.extra_timeout_ms, 3 * request.timeout_ms)
    results = positions(response)
    for partition, (copy, generation, first, after) in sent_appends.items():
        if copy.generation != generation:
            continue
        result = results.get(partition)
        if why := refusal(response, result):
            state.make_idle(copy, why)
            continue
        assert result is not None
        end = min(result.end_offset, after)
        done = copy.committed(end)
        copy.start = result.log_start_offset
        state.copied_offsets += end - first
        state.copied_bytes += sum([len(run.data) for run in done])
        state.release(done)
        if end < after:
            state.copied_bytes += copy.send_again(end)
            queue.due[copy] = None
        if end > first:
            copy.problem, copy.failures = "", 0
