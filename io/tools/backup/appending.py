"""This module appends stored batches to mirrored partitions at their original offsets, in pipelined requests.

A request takes the next batches of partitions until it is full. Each append names the offset at which the target log
must end, which is where the previous append will leave it. If the log ends elsewhere, after a retry or an election, the
leader rejects the append and all later ones. The partition then waits for its outstanding responses, and reads its
batches again from the offset that the leader has reported.

Invariant: a batch is appended only at its own offset, in whatever order the requests arrive. A partition that the
cluster refuses stops no other one. Any other failure that outlasts its retries stops the restore, because it would
affect every partition.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import Header, parse, scan
from odradek.core.types import NO_EPOCH, Buffer
from odradek.core.wire import mirrors as w
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Tally
from odradek.io.base.runtime import monotonic
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.mirrors import append_mirrors
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.tasks import Event, together
from odradek.io.tools.backup.thinning import batch_before

REQUEST_BYTES = 4 << 20
"""The most bytes of one append, unless a single batch is larger. A request is closed when it reaches this size."""
REQUESTS_IN_FLIGHT_MAX = 3
PROMPT_S = 3.0
"""Requests overlap only while their responses take less than this. On a slow line they would time out otherwise."""

EPOCH = slice(12, 16)
NO_EPOCH_BYTES = NO_EPOCH.to_bytes(4, signed=True)

TRIES_MAX = 20
"""A partition fails after more consecutive attempts than this in which its log has not grown."""


class LogToPlace(NamedTuple):
    """A stored log that is to be written at its original offsets, from `start` up to but not including `end`.

    `batches(offset)` yields whole batches in order, one or several at a time, and begins no later than the batch that
    holds `offset`. The batches may have gaps between their offsets, and may include transaction markers.
    """

    partition: TopicPartition
    start: int
    end: int
    batches: Callable[[int], Iterable[Buffer]]


class _Append(NamedTuple):
    request: w.MirrorAppend
    headers: list[Header]
    """The headers of its batches. The last append of a log has none, and fills the gap up to the log's end."""


class _PartitionProgress:
    """The progress of one partition."""

    def __init__(self, partition: TopicPartition, log: LogToPlace, position: w.MirrorPosition) -> None:
        self.partition = partition
        self.appends: Iterator[_Append] | None = None
        """The appends that are still to be sent. It is None while the partition only waits for responses."""
        self.in_flight = 0
        self.error: ClientError | None = None
        self.is_filled = False
        """Whether the log is committed to its end."""
        self._log = log
        self._position = position
        """The position in the latest response."""
        self._counted = max(log.start, position.end_offset)
        """The offset up to which the records were reported as progress, or were there before."""
        self._furthest = position.end_offset
        self._tries = 0

    def resume(self) -> bool:
        """Begin to send from the reported position. Returns False if the log is committed to its end, or has failed."""
        log, position = self._log, self._position
        has_all_offsets = position.high_watermark >= log.end and position.log_start_offset >= log.start
        self.is_filled = has_all_offsets and not position.error_code and not self.error
        if self.is_filled or self.error:
            return False
        self._tries = 0 if position.end_offset > self._furthest else self._tries + 1
        self._furthest = max(self._furthest, position.end_offset)
        if self._tries > TRIES_MAX:
            why = position.error_message
            self.error = ClientError(f"{self.partition} does not grow beyond offset {self._furthest}: {why}")
            return False
        self.appends = _appends(self.partition.partition, log, position)
        return True

    def on_response(self, append: _Append, result: w.MirrorPosition | ClientError, progress: Tally) -> None:
        self.in_flight -= 1
        if not isinstance(result, ClientError) and result.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            result = ClientError(f"{self.partition} cannot be restored with its offsets: {result.error_message}")
        if isinstance(result, ClientError):
            self.error = self.error or result
            self.appends = None
            return
        self._position = result
        for header in append.headers:
            if self._counted < header.next_offset <= result.end_offset:
                count = 0 if header.is_control else min(header.count, header.next_offset - self._counted)
                progress.add(count, header.size)
                self._counted = header.next_offset
        if result.error_code or (append.headers and result.end_offset != append.headers[-1].next_offset):
            self.appends = None


def fill(
    client: Client,
    generations: Mapping[str, int],
    logs: Mapping[TopicPartition, LogToPlace],
    positions: Mapping[TopicPartition, w.MirrorPosition],
    progress: Tally,
) -> dict[TopicPartition, ClientError]:
    """Append batches until each partition of `positions` is committed up to the end of its log. Returns the errors of
    the partitions that have failed. `generations` has the generation of each topic's mirror, with which the leaders
    reject an earlier writer. Raises `Failed` if a stored log cannot be read."""
    fillings = [_PartitionProgress(partition, logs[partition], position) for partition, position in positions.items()]
    pipeline = _Pipeline(client, generations, [filling for filling in fillings if filling.resume()], progress)
    together(range(REQUESTS_IN_FLIGHT_MAX), pipeline.send_requests).checked()
    errors = {filling.partition: filling.error or pipeline.failure for filling in fillings if not filling.is_filled}
    return {partition: error for partition, error in errors.items() if error is not None}


class _Pipeline:
    """The requests of one restore. Each of several tasks sends one at a time."""

    def __init__(
        self, client: Client, generations: Mapping[str, int], ready: list[_PartitionProgress], progress: Tally
    ) -> None:
        self._client = client
        self._generations = generations
        self._progress = progress
        self._ready = deque(ready)
        """The partitions that may have appends to send. Those that have begun stand first, so few files are open."""
        self._in_flight = 0
        self._in_flight_max = 1
        self._next_response = Event()
        self.failure: ClientError | None = None
        """The error after which no further request is sent."""

    def send_requests(self, _task: int) -> None:
        while (self._ready or self._in_flight) and self.failure is None:
            if not self._ready or self._in_flight >= self._in_flight_max:
                self._next_response.wait()
            elif appends := self._next_request():
                self._exchange(appends)

    def _next_request(self) -> dict[_PartitionProgress, _Append]:
        appends: dict[_PartitionProgress, _Append] = {}
        size = 0
        while self._ready and size < REQUEST_BYTES and len(appends) < w.PARTITIONS_MAX:
            filling = self._ready.popleft()
            if filling.appends is not None and filling not in appends:
                filling.in_flight += 1  # First: if `next` waits for a broker, no response may restart the partition.
                append = appends[filling] = next(filling.appends)
                size += sum(header.size for header in append.headers)
                if not append.headers:
                    filling.appends = None
        self._ready.extendleft(filling for filling in reversed(appends) if filling.appends is not None)
        return appends

    def _exchange(self, appends: dict[_PartitionProgress, _Append]) -> None:
        requests = {filling.partition: append.request for filling, append in appends.items()}
        results: Mapping[TopicPartition, w.MirrorPosition | ClientError]
        self._in_flight += 1
        sent_at = monotonic()
        try:
            results = append_mirrors(self._client, self._generations, requests)
        except ClientError as error:
            results = dict.fromkeys(requests, error)
        self._in_flight -= 1
        self._in_flight_max = REQUESTS_IN_FLIGHT_MAX if monotonic() - sent_at < PROMPT_S else 1
        for filling, append in appends.items():
            result = results[filling.partition]
            if isinstance(result, ClientError) and (result.retriable or not isinstance(result, ServerError)):
                self.failure = self.failure or result
            filling.on_response(append, result, self._progress)
            if filling.appends is None and not filling.in_flight and filling.resume():
                self._ready.appendleft(filling)
        self._next_response.set()
        self._next_response = Event()


def _appends(number: int, log: LogToPlace, position: w.MirrorPosition) -> Iterator[_Append]:
    """Yield the appends that take partition `number` from `position` to the end of its log."""
    end = position.end_offset
    for records, headers in _chunks(log, end):
        request = w.MirrorAppend(
            partition_index=number,
            resets=position.resets,
            expected_end=end,
            fill_to=-1 if headers else log.end,
            source_start=min(log.start, end),
            source_end=log.end,
            records=records,
        )
        yield _Append(request, headers)
        end = headers[-1].next_offset


def _chunks(log: LogToPlace, offset: int) -> Iterator[tuple[bytearray, list[Header]]]:
    """Yield the batches from `offset` on, with their headers, in chunks of up to `REQUEST_BYTES`. The last chunk has
    no batches. The leader epochs are removed, because they have no meaning in the target cluster."""
    records, headers = bytearray(), list[Header]()
    for header, batch in batches_from(log, offset):
        if records and len(records) + len(batch) > REQUEST_BYTES:
            yield records, headers
            records, headers = bytearray(), []
        records += batch[: EPOCH.start]
        records += NO_EPOCH_BYTES
        records += batch[EPOCH.stop :]
        headers.append(header)
    if headers:
        yield records, headers
    yield bytearray(), []


def batches_from(log: LogToPlace, offset: int) -> Iterator[tuple[Header, memoryview]]:
    """The batches that have offsets from `offset` to before the end of the log. A batch that reaches beyond the end is
    cut off there."""
    for chunk in log.batches(offset) if offset < log.end else ():
        view, scanned = memoryview(chunk), scan(chunk)
        for at, header in scanned:
            if header.base_offset >= log.end:
                return
            if header.next_offset > log.end:
                if (head := batch_before(log.partition, view[at : at + header.size], log.end)) is not None:
                    yield parse(head), memoryview(head)
                return
            if header.next_offset > offset:
                offset = header.next_offset
                yield header, view[at : at + header.size]
        if scanned.torn is not None:
            raise Failed(f"the batches after offset {offset} are damaged: {scanned.torn}")
