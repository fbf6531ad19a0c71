"""Reads partitions from given offsets on.

Knows: Fetch, batches, aborted transactions.  Does not know: groups, output.
Invariant: a position only moves forward.  Every record between two positions is returned, unless it is below the
requested offset, a control record, or part of an aborted transaction.  One poll returns a bounded amount of records.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from time import sleep
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import Batch, check_crc, scan
from odradek.core.records.read import Record
from odradek.core.types import NO_TOPIC_ID
from odradek.core.wire.fetch import (
    AbortedTransaction,
    FetchPartition,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    PartitionData,
)
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.columns import RecordColumns
from odradek.io.client.errors import ClientError, ServerError, check
from odradek.io.client.link import REQUEST_TIMEOUT_S, Link, Ticket
from odradek.io.client.retries import Backoff
from odradek.io.client.unpack import RECORD_BYTES_MAX, Piece, in_pieces, unpacked

BY_NAME = 12
"""The last version of Fetch that identifies topics by name."""

FETCH_BYTES_MAX = 16 * 1024 * 1024
PARTITION_BYTES_MAX = 1024 * 1024
GLIMPSE_BYTES = 16 * 1024
POLL_BYTES_MAX = 16 * 1024 * 1024
"""A poll ends when its records take this much memory; the next one continues with what was fetched."""

THROTTLE_CHECK_S = 0.1

ABORT = 0
"""The type of the control record of an aborted transaction."""


class Chunk(NamedTuple):
    """Records of one partition in order, and the offset after them."""

    place: TopicPartition
    records: Sequence[Record]
    next_offset: int


class _Fetched(NamedTuple):
    """Records that were not returned yet: they are those from `position` up to `after`."""

    place: TopicPartition
    position: int
    pieces: Iterator[Piece]
    after: int


class Fetcher:
    """Positions in partitions, and the records after them.

    `committed`: skip aborted transactions, and stop before open ones.  `restart`: where to continue, EARLIEST or
    LATEST, when a position is beyond the end of its log.  `raw` gets whole batches, unopened, and chunks then have no
    records; the first batch may begin before the position.  `columns`: the records of chunks are `RecordColumns`, not
    lists.  `throttled`: a quota delayed the last poll.
    """

    def __init__(
        self,
        client: Client,
        positions: dict[TopicPartition, int],
        *,
        committed: bool = False,
        restart: int = LATEST,
        wait_ms: int = 500,
        raw: Callable[[TopicPartition, list[memoryview]], None] | None = None,
        columns: bool = False,
    ) -> None:
        self.positions = positions
        self.ends: dict[TopicPartition, int] = {}
        self.skipped: list[str] = []
        self._client = client
        self._committed = committed
        self._restart = restart
        self._wait_ms = wait_ms
        self._raw = raw
        self._columns = columns
        self._backoff: Backoff | None = None
        self._backlog: deque[_Fetched] = deque()
        self.throttled = False

    def at_end(self) -> bool:
        """Whether every partition was read to its last known end."""
        return all(place in self.ends and at >= self.ends[place] for place, at in self.positions.items())

    def poll(self) -> list[Chunk]:
        """The next records, after a wait of at most `wait_ms`.  Raises `ClientError` when they cannot be fetched."""
        if not self.positions:
            return []
        try:
            chunks = self._unpack() or self._poll()
        except ClientError as error:
            if self._backoff is None:
                self._backoff = self._client.backoff()
            self._backoff.wait(error)
            self._client.forget()
            return []
        self._backoff = None
        return chunks

    def _poll(self) -> list[Chunk]:
        chunks: list[Chunk] = []
        errors: list[ServerError] = []
        for answer, names in self._answers():
            check(answer.error_code, "fetch")
            for topic in answer.responses:
                for row in topic.partitions:
                    place = TopicPartition(topic.topic or names[topic.topic_id], row.partition_index)
                    chunks += self._taken(place, row, errors)
        chunks += self._unpack()
        if errors and not chunks:
            raise errors[0]
        return chunks

    def _answers(self) -> list[tuple[FetchResponse, dict[bytes, str]]]:
        """Send the requests to all leaders, then receive all responses: their waits overlap.  A leader that throttles
        this client is left out."""
        links = [(self._client.node(node), places) for node, places in self._client.by_leader(self.positions).items()]
        ready = [(link, self._request(places)) for link, places in links if not link.throttled_s]
        self.throttled = len(ready) < len(links)
        if not ready:
            wait_s = min(max(THROTTLE_CHECK_S, self._wait_ms / 1000), *(link.throttled_s for link, _ in links))
            sleep(self._client.deadline.bound(wait_s, "a quota allowed the next fetch"))
        asked: list[tuple[Link, Ticket[FetchResponse], dict[bytes, str]]] = []
        try:
            for link, (request, names) in ready:
                highest = BY_NAME if NO_TOPIC_ID in names else None
                timeout_s = REQUEST_TIMEOUT_S + self._wait_ms / 1000
                asked.append((link, link.send(request, highest=highest, timeout_s=timeout_s), names))
            return [(link.receive(ticket), names) for link, ticket, names in asked]
        except BaseException:
            for link, _, _ in asked:
                link.close()  # A response may still arrive on it.
            raise

    def _unpack(self) -> list[Chunk]:
        """The next records of those that were fetched.  The records before one that cannot be read are returned; the
        next poll fetches it again, and raises."""
        chunks: list[Chunk] = []
        room = POLL_BYTES_MAX
        while self._backlog and room > 0:
            fetched = self._backlog.popleft()
            if self.positions.get(fetched.place) != fetched.position:  # The caller has moved the position.
                continue
            found, after = RecordColumns(), fetched.after
            try:
                for piece in fetched.pieces:
                    found.extend(piece.records)
                    room -= piece.weight
                    if room <= 0:
                        after = found.offsets[-1] + 1
                        self._backlog.appendleft(fetched._replace(position=after))
                        break
            except ClientError:
                if not found and not chunks:
                    raise
                after, room = found[-1].offset + 1 if found else fetched.position, 0
            self.positions[fetched.place] = after
            chunks.append(Chunk(fetched.place, found if self._columns else list(found), after))
        return chunks

    def _request(self, places: Iterable[TopicPartition]) -> tuple[FetchRequest, dict[bytes, str]]:
        topics: dict[str, list[FetchPartition]] = {}
        for place in sorted(places):
            row = FetchPartition(
                partition=place.partition,
                fetch_offset=self.positions[place],
                partition_max_bytes=PARTITION_BYTES_MAX,
            )
            topics.setdefault(place.topic, []).append(row)
        ids = {name: self._client.id_of(name) for name in topics}
        wanted = [FetchTopic(topic=name, topic_id=ids[name], partitions=tuple(rows)) for name, rows in topics.items()]
        request = FetchRequest(
            replica_id=-1,
            max_wait_ms=self._wait_ms,
            min_bytes=1,
            max_bytes=FETCH_BYTES_MAX,
            isolation_level=1 if self._committed else 0,
            topics=tuple(wanted),
        )
        return request, {ids[name]: name for name in topics}

    def _taken(self, place: TopicPartition, row: PartitionData, errors: list[ServerError]) -> list[Chunk]:
        """Put the batches of a partition into the backlog; with `raw`, pass them on and return their chunk."""
        if row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            if not self._moved_into_range(place):
                errors.append(ServerError(ErrorCode.OFFSET_NOT_AVAILABLE, f"fetch from {place}"))
            return []
        if row.error_code:
            error = ServerError(row.error_code, f"fetch from {place}")
            if not error.retriable:
                raise error
            errors.append(error)
            return []
        end = row.last_stable_offset if self._committed and row.last_stable_offset >= 0 else row.high_watermark
        self.ends[place] = end
        data = _data(row)
        if not len(data):
            return []
        position = self.positions[place]
        batches, after = _readable(place, data, position, row.aborted_transactions or () if self._committed else ())
        if self._raw is None:
            found = (piece for batch in batches for piece in in_pieces(place, batch, position))
            self._backlog.append(_Fetched(place, position, found, after))
            return []
        self._raw(place, batches)
        self.positions[place] = after
        return [Chunk(place, [], after)]

    def _moved_into_range(self, place: TopicPartition) -> bool:
        """Continue at the start of the log if the position was deleted, otherwise at `restart`.  False: the position is
        in range."""
        at = self.positions[place]
        first = offsets_at(self._client, {place: EARLIEST})[place]
        last = offsets_at(self._client, {place: LATEST}, committed=self._committed)[place]
        if first <= at <= last:
            return False
        self.positions[place] = first if at < first or self._restart == EARLIEST else last
        self.skipped.append(
            f"{place} has offsets {first} to {last}: {at} was requested, reading from {self.positions[place]}"
        )
        return True


class FirstRecord(NamedTuple):
    """The result of one small fetch."""

    record: Record | None
    offset: int
    """The offset of the record; without one, the offset up to which there is none."""
    fetched_bytes: int
    open_transaction: int | None = None
    """The first offset of the partition's oldest open transaction, if it has one: its last stable offset."""


def first_record(
    link: Link, place: TopicPartition, offset: int, record_bytes_max: int = RECORD_BYTES_MAX
) -> tuple[Record | None, int, int]:
    """The first three fields of `fetch_first_record`, for committed records."""
    return fetch_first_record(link, place, offset, record_bytes_max)[:3]


def fetch_first_record(
    link: Link, place: TopicPartition, offset: int, record_bytes_max: int, *, read_committed: bool = True
) -> FirstRecord:
    """One small fetch from the leader, without retries, for the first record from `offset` on.  A record above
    `record_bytes_max` is `Omitted`."""
    asked = FetchPartition(partition=place.partition, fetch_offset=offset, partition_max_bytes=GLIMPSE_BYTES)
    topics = (FetchTopic(topic=place.topic, partitions=(asked,)),)
    request = FetchRequest(replica_id=-1, max_bytes=GLIMPSE_BYTES, isolation_level=int(read_committed), topics=topics)
    answer = link.ask(request, highest=BY_NAME)
    check(answer.error_code, "fetch")
    row = next((row for topic in answer.responses for row in topic.partitions), None)
    if row is None:  # The client is throttled.
        return FirstRecord(None, offset, 0)
    check(row.error_code, f"fetch from {place}")
    data = _data(row)
    batches, after = _readable(place, data, offset, row.aborted_transactions or ())
    each = (unpacked(place, batch, offset, record_bytes_max=record_bytes_max, omit=True) for batch in batches)
    found = next((record for records in each for record in records), None)
    open_transaction = row.last_stable_offset if 0 <= row.last_stable_offset < row.high_watermark else None
    return FirstRecord(found, after if found is None else found.offset, len(data), open_transaction)


def _data(row: PartitionData) -> memoryview:
    assert not isinstance(row.records, tuple), "only a broker's own responses are in pieces"
    return memoryview(row.records or b"")


def _readable(
    place: TopicPartition, data: memoryview, position: int, aborted: Iterable[AbortedTransaction]
) -> tuple[list[memoryview], int]:
    """The batches from `position` on that have records for consumers, and the offset after all whole batches."""
    waiting = sorted([(row.first_offset, row.producer_id) for row in aborted])
    aborting: set[int] = set()
    found = []
    batches = scan(data)
    for batch in batches:
        header = batch.header
        if header.next_offset <= position:
            continue
        while waiting and waiting[0][0] <= header.last_offset:
            aborting.add(waiting.pop(0)[1])
        if header.is_control:
            if header.producer_id in aborting and _is_abort(place, data, batch):
                aborting.discard(header.producer_id)
        elif not (header.is_transactional and header.producer_id in aborting):
            if not check_crc(data, batch.at):
                raise ClientError(f"the batch at offset {header.base_offset} of {place} is damaged: its CRC is wrong")
            if header.count:
                found.append(data[batch.at : batch.at + header.size])
        position = header.next_offset
    if batches.torn is not None and batches.end == 0:
        raise ClientError(f"{place} at offset {position} cannot be read: {batches.torn}")
    return found, position


def _is_abort(place: TopicPartition, data: memoryview, batch: Batch) -> bool:
    for record in unpacked(place, data[batch.at : batch.at + batch.header.size]):
        if record.key is not None and len(record.key) >= 4:
            return int.from_bytes(record.key[2:4], "big") == ABORT
    return False
