"""This module is the data path of the mirror: it fetches batches from the source's leaders, and appends them at the
target's.

Fetching pauses while half of `buffer_bytes` is in use. Appends are pipelined, up to `APPENDS_IN_FLIGHT` for each
broker.

No error is repaired on this path. Anything unexpected makes the copy idle (`MirrorState.set_back`), and `joining` then
finds its position again.

Invariant: batches are never decompressed or copied here.
"""

from functools import partial

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.clusters import per_topic
from odradek.core.features.mirroring.client.copies import CopyPiece, FetchedFrame, PartitionCopy, span_of
from odradek.core.features.mirroring.client.feed import SourceFeed
from odradek.core.features.mirroring.client.interface import TIMEOUT_MS, Ask, NoResponse, error_text, trouble
from odradek.core.features.mirroring.client.state import MirrorNews, MirrorState, TargetQueue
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
"""The slowest link for which an append waits."""

COMMIT_WAIT_MS = TIMEOUT_MS - 5000
LINGER_MS = 20
"""The pause after a fetch that has reached the ends of its logs: a trickle of records then makes few requests."""

SMALL_BYTES = 256 << 10
COPIES_ANEW_MAX = 3
SESSION_ERRORS = (
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode.INVALID_FETCH_SESSION_EPOCH,
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
)
DIFFERS = "delete the topic here to copy it anew, or keep it with promote --force"

Shipped = dict[tuple[str, int], tuple[PartitionCopy, int, Offset, Offset]]
"""For each partition of an append: its copy and lap, and the offsets before and after the batches."""


def next_fetch_at(state: MirrorState) -> Instant | None:
    """When a fetch is due that waits only for its time."""
    if 2 * state.held_bytes >= state.plan.buffer_bytes:
        return None
    return min([feed.next_at for feed in state.feeds.values() if feed.members and not feed.busy], default=None)


def fetch(state: MirrorState) -> None:
    """Send the fetches that are due. Half of the buffer is reserved for their responses."""
    if 2 * state.held_bytes >= state.plan.buffer_bytes:
        return
    for node, feed in state.feeds.items():
        if feed.members and not feed.busy and feed.next_at <= state.now.mono:
            share = min(REQUEST_BYTES_MAX, state.plan.buffer_bytes // 2 // len(state.feeds))
            request = feed.request(max(1, share), state.now.wall)
            state.send(state.source.at(node, "fetch", request, highest=feed.highest), partial(_fetched, state, feed))


def _fetched(state: MirrorState, feed: SourceFeed, ask: Ask, response: FetchResponse | NoResponse) -> None:
    feed.busy, feed.next_at = False, state.now.mono + LINGER_MS * MS
    if isinstance(response, NoResponse) or response.error_code:
        feed.lost()
        if isinstance(response, NoResponse) or response.error_code not in SESSION_ERRORS:
            for copy in list(feed.members):
                state.set_back(copy, f"the source: {trouble(response)}")
        return
    if response.throttle_time_ms and not response.responses:
        feed.lost()  # A quota has emptied the response: it does not say that nothing is new.
        return
    frame = FetchedFrame(sum([len(_records(row)) for topic in response.responses for row in topic.partitions]))
    behind = False
    for copy, row in feed.rows(response):
        _take(state, feed, copy, row, frame)
        behind = behind or copy.position < row.high_watermark
    feed.heard_ms = feed.asked_ms
    if frame.pieces:
        state.held_bytes += frame.size
        if behind or frame.size >= SMALL_BYTES:
            feed.next_at = state.now.mono


def _records(row: PartitionData) -> memoryview:
    assert not isinstance(row.records, tuple), "only a broker's own responses are in pieces"
    return memoryview(row.records or b"")


def _take(state: MirrorState, feed: SourceFeed, copy: PartitionCopy, row: PartitionData, frame: FetchedFrame) -> None:
    if row.error_code:
        copy.out_of_range = row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        state.set_back(copy, f"the source: {error_text(row.error_code)}")
        return
    copy.confirm(feed.heard_ms)
    copy.grown(row.high_watermark, feed.asked_ms)
    copy.source_start = max(copy.source_start, row.log_start_offset)
    data = _records(row)
    span = span_of(data, copy.position)
    if span.fault:
        state.set_back(copy, span.fault)
    elif span.inside != NO_OFFSET and copy.is_empty:
        copy.reset_to, copy.first_batch = span.inside, (span.inside, copy.fetch_offset)
        state.set_back(copy, "")
    elif span.inside != NO_OFFSET:
        state.set_back(copy, f"the source has another batch at offset {span.inside}: {DIFFERS}", halt=True)
    elif span.holes and copy.misses_deletions(state.now.wall):
        _copy_anew(state, copy)
    elif span.end > span.begin:
        copy.waiting.append(CopyPiece(copy.position, span.after, data[span.begin : span.end], frame))
        copy.position, copy.epoch = span.after, span.epoch
        copy.source_end = max(copy.source_end, span.after)
        frame.pieces += 1
        feed.moved(copy)
        state.queue_of(copy).due[copy] = None
    elif copy.copied >= copy.source_end:
        copy.problem, copy.failures = "", 0


def _copy_anew(state: MirrorState, copy: PartitionCopy) -> None:
    """The copy may hold keys that the source has deleted, or a transaction whose marker is gone."""
    if copy.copied_anew >= COPIES_ANEW_MAX:
        why = "it cannot be copied within delete.retention.ms: raise that at the source"
        state.set_back(copy, why)
        return
    copy.copied_anew += 1
    copy.reset_to = max(0, copy.source_start)
    text = f"{copy.place} is copied anew: the source has compacted it, and the copy is older than delete.retention.ms"
    state.news.append(MirrorNews(text, True))
    state.set_back(copy, "")


def append(state: MirrorState) -> None:
    """Send the waiting batches to the target's leaders. A copy without batches sends only its report."""
    for node, queue in state.queues.items():
        while queue.due and queue.flying < APPENDS_IN_FLIGHT:
            shipped: Shipped = {}
            rows: list[tuple[str, MirrorAppend]] = []
            budget = REQUEST_BYTES_MAX
            while queue.due and budget > 0 and len(rows) < PARTITIONS_MAX:
                copy = next(iter(queue.due))
                del queue.due[copy]
                first, pieces = copy.sent, []
                while copy.waiting and budget > 0:
                    copy.flying.append(copy.waiting.popleft())
                    pieces.append(copy.flying[-1].data)
                    budget -= len(pieces[-1])
                if copy.waiting:
                    queue.due[copy] = None
                shipped[copy.place] = copy, copy.lap, first, copy.sent
                row = report(state, copy)
                row.expected_end, row.source_start = first, min(copy.source_start, first)
                row.records = tuple(pieces) if pieces else None
                rows.append((copy.place.topic, row))
            queue.flying += 1
            timeout_ms = TIMEOUT_MS + min(queue.patience_ms, (REQUEST_BYTES_MAX - budget) // BYTES_PER_MS_MIN)
            ask = state.target.at(node, "append", append_request(state, rows), timeout_ms=timeout_ms)
            state.send(ask, partial(_appended, state, queue, shipped, state.now.mono))


def report(state: MirrorState, copy: PartitionCopy) -> MirrorAppend:
    """The progress report of a copy, in the form of an append without batches."""
    return MirrorAppend(
        partition_index=copy.place.partition,
        resets=copy.resets,
        source_end=copy.source_end,
        current_ms=state.current_ms(copy),
        problem=state.problem_of(copy),
    )


def append_request(state: MirrorState, rows: list[tuple[str, MirrorAppend]]) -> AppendMirrorsRequest:
    topics = [
        MirrorAppendTopic(name=name, generation=state.topics[name].generation, partitions=some)
        for name, some in per_topic(rows)
    ]
    return AppendMirrorsRequest(timeout_ms=COMMIT_WAIT_MS, topics=tuple(topics))


def positions(response: AppendMirrorsResponse | NoResponse) -> dict[tuple[str, int], MirrorPosition]:
    if isinstance(response, NoResponse):
        return {}
    return {(topic.name, row.partition_index): row for topic in response.topics for row in topic.partitions}


def refusal(response: AppendMirrorsResponse | NoResponse, row: MirrorPosition | None) -> str:
    """Why the target did not carry out the request for a partition; empty if it did."""
    if row is None:
        return f"the target: {trouble(response) or 'its response does not name the partition'}"
    return f"the target: {error_text(row.error_code, row.error_message)}" if row.error_code else ""


def _appended(
    state: MirrorState,
    queue: TargetQueue,
    shipped: Shipped,
    sent_at: Instant,
    ask: Ask,
    response: AppendMirrorsResponse | NoResponse,
) -> None:
    queue.flying -= 1
    if isinstance(response, NoResponse) and state.now.mono - sent_at >= ask.timeout_ms * MS:
        queue.patience_ms = max(queue.patience_ms, 3 * ask.timeout_ms)
    results = positions(response)
    for partition, (copy, lap, first, after) in shipped.items():
        if copy.lap != lap:
            continue
        result = results.get(partition)
        if why := refusal(response, result):
            state.set_back(copy, why)
            continue
        assert result is not None
        end = min(result.end_offset, after)
        done = copy.committed(end)
        copy.start = result.log_start_offset
        state.copied_offsets += end - first
        state.copied_bytes += sum([len(piece.data) for piece in done])
        state.release(done)
        if end < after:
            state.copied_bytes += copy.send_again(end)
            queue.due[copy] = None
        if end > first:
            copy.problem, copy.failures = "", 0
