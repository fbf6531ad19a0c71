"""This module reads partitions with Fetch requests from given offsets on, without a consumer group.

Invariant: a position only moves forward.  Every record between two positions is returned, unless it is below the
requested offset, a control record, or part of an aborted transaction.  One poll returns a bounded amount of records.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import check_crc, scan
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
from odradek.io.client.coverage import vanished_among
from odradek.io.client.errors import ClientError, ServerError, check
from odradek.io.client.link import REQUEST_TIMEOUT_S, Link, Ticket
from odradek.io.client.retries import Backoff
from odradek.io.client.tasks import sleep
from odradek.io.client.unpack import RECORD_BYTES_MAX, Piece, in_pieces, unpacked

TRANSACTION_WAIT_S = 5.0
"""How long a reader waits for a transaction that hides committed records. Those of busy producers end within it."""

BY_NAME = 12
"""The last version of Fetch that identifies topics by name."""

FETCH_BYTES_MAX = 16 * 1024 * 1024
PARTITION_BYTES_MAX = 1024 * 1024
GLIMPSE_BYTES = 16 * 1024
POLL_BYTES_MAX = 16 * 1024 * 1024
"""A poll returns once its decoded records take this much memory. The next poll continues with the batches that were
already fetched."""

THROTTLE_CHECK_S = 0.1

ABORT = 0
"""The type of the control record of an aborted transaction."""


class TopicReplaced(Exception):
    """A topic was deleted and created again, so its positions are void."""


class Chunk(NamedTuple):
    """Records of one partition in order, and the offset after them."""

    place: TopicPartition
    records: Sequence[Record]
    next_offset: int


class _Fetched(NamedTuple):
    """A `_Fetched` has the records of one partition that were fetched and not yet returned: the offsets from `position`
    up to `after`."""

    partition: TopicPartition
    position: int
    pieces: Iterator[Piece]
    after: int


class Fetcher:
    """A `Fetcher` keeps a position in each of its partitions, and returns the records after these positions.

    * `committed`: skip aborted transactions, and stop before open ones.
    * `restart`: where to continue, EARLIEST or LATEST, when a position is beyond the end of its log.
    * `raw`: a callback that gets whole, undecoded batches; chunks then have no records.  The first batch may begin
      before the position.
    * `markers`: `raw` gets the markers of transactions too.
    * `columns`: the records of chunks are `RecordColumns`, not lists.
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
        markers: bool = False,
        columns: bool = False,
    ) -> None:
        self.positions = positions
        self.ends: dict[TopicPartition, int] = {}
        """The last known high watermark of each partition; with `committed`, its last stable offset."""
        self.skipped: list[str] = []
        """A message for each time that a position was out of range and was moved."""
        self.purged_topics: set[str] = set()
        """The topics whose records are deleted as soon as they are processed. They get no messages in `skipped`."""
        self.partition_bytes = PARTITION_BYTES_MAX
        """The bytes that a fetch requests of each partition."""
        self.bytes_by_partition: Mapping[TopicPartition, int] = {}
        """The exceptions to `partition_bytes`."""
        self.response_bytes = FETCH_BYTES_MAX
        """The bytes that a fetch requests of each leader."""
        self._client = client
        self._committed = committed
        self._restart = restart
        self._wait_ms = wait_ms
        self._raw = raw
        self._markers = markers
        self._columns = columns
        self._backoff: Backoff | None = None
        self._backlog: deque[_Fetched] = deque()
        self.throttled = False
        """Whether a quota delayed the last poll."""
        self.moved: set[TopicPartition] = set()
        """The partitions whose position was out of range and was moved."""
        self.first_high_watermarks: dict[TopicPartition, int] = {}
        """Where each partition ended at its first fetch, including its open transactions."""
        self.topic_ids: Mapping[str, bytes] = {}
        """The topics to which the positions belong, if the caller sets it. `poll` then raises `TopicReplaced` rather
        than use a position in another topic of the same name."""

    def at_end(self) -> bool:
        """Whether every partition was read to its last known end."""
        return all(
            partition in self.ends and position >= self.ends[partition]
            for partition, position in self.positions.items()
        )

    def poll(self) -> list[Chunk]:
        """The next records, after a wait of at most `wait_ms`.  Raises `ClientError` when they cannot be fetched."""
        if not self.positions:
            return []
        try:
            chunks = self._unpack() or self._poll()
        except ClientError as error:
            if vanished_among(self._client, (partition.topic for partition in self.positions)):
                raise
            if self._backoff is None:
                self._backoff = self._client.backoff()
            self._backoff.wait(error)
            self._client.forget()
            return []
        self._backoff = None
        return chunks

    def poll_each(self) -> dict[TopicPartition, ClientError]:
        """Fetch from all partitions once, and pass their batches to `raw`. Unlike `poll`, this retries each partition
        by itself, and returns the errors of those that cannot be fetched. A partition whose topic has vanished from a
        `Coverage` is removed from `positions`."""
        assert self._raw is not None
        self.throttled = False

        def attempt(link: Link, partitions: list[TopicPartition]) -> dict[TopicPartition, ClientError | None]:
            request, names = self._request(partitions)
            response = link.receive(self._send(link, request, names))
            self.throttled |= link.throttled_s > 0
            outcomes: dict[TopicPartition, ClientError | None] = dict.fromkeys(partitions)
            for partition, partition_data in _partitions_of(response, names):
                errors: list[ServerError] = []
                try:
                    self._take_partition(partition, partition_data, errors)
                    outcomes[partition] = next(iter(errors), None)
                except ClientError as error:
                    outcomes[partition] = error
            return outcomes

        results = self._client.each_leader(self.positions, attempt)
        for partition in self.positions.keys() - results.keys():
            del self.positions[partition]
        return results.errors

    def _send(self, link: Link, request: FetchRequest, names: dict[bytes, str]) -> Ticket[FetchResponse]:
        highest = BY_NAME if NO_TOPIC_ID in names else None
        return link.send(request, highest=highest, timeout_s=REQUEST_TIMEOUT_S + self._wait_ms / 1000)

    def _check_topic_ids(self) -> None:
        names = {partition.topic for partition in self.positions} & self.topic_ids.keys()
        # One request fills the cache from which the fetch takes its ids. The new topic may lack other partitions.
        self._client.leaders([TopicPartition(name, 0) for name in names])
        if any(self._client.id_of(name) != self.topic_ids[name] for name in names):
            raise TopicReplaced

    def _poll(self) -> list[Chunk]:
        if self.topic_ids:
            self._check_topic_ids()
        chunks: list[Chunk] = []
        errors: list[ServerError] = []
        for response, names in self._fetch_from_leaders():
            for partition, partition_data in _partitions_of(response, names):
                chunks += self._take_partition(partition, partition_data, errors)
        chunks += self._unpack()
        if errors and not chunks:
            raise errors[0]
        return chunks

    def _fetch_from_leaders(self) -> list[tuple[FetchResponse, dict[bytes, str]]]:
        """Send a Fetch to each leader, then receive all responses, so that their waits overlap. Each response comes
        with the topic names by id. A leader that throttles this client is left out."""
        links = [
            (self._client.node(node), partitions) for node, partitions in self._client.by_leader(self.positions).items()
        ]
        ready = [(link, self._request(partitions)) for link, partitions in links if not link.throttled_s]
        self.throttled = len(ready) < len(links)
        if not ready:
            min((link for link, _ in links), key=lambda link: link.throttled_s).announce_throttle()
            wait_s = min(max(THROTTLE_CHECK_S, self._wait_ms / 1000), *(link.throttled_s for link, _ in links))
            sleep(self._client.deadline.bound(wait_s, "a quota allowed the next fetch"))
        in_flight: list[tuple[Link, Ticket[FetchResponse], dict[bytes, str]]] = []
        try:
            for link, (request, names) in ready:
                in_flight.append((link, self._send(link, request, names), names))
            return [(link.receive(ticket), names) for link, ticket, names in in_flight]
        except BaseException:
            for link, _, _ in in_flight:
                link.close()  # A response may still arrive on it.
            raise

    def _unpack(self) -> list[Chunk]:
        """Decode the next records from the batches that were already fetched, up to `POLL_BYTES_MAX`. If a record
        cannot be read, the records before it are returned; the next poll fetches it again, and raises the error."""
        chunks: list[Chunk] = []
        budget = POLL_BYTES_MAX
        while self._backlog and budget > 0:
            fetched = self._backlog.popleft()
            if self.positions.get(fetched.partition) != fetched.position:  # The caller has moved the position.
                continue
            records, after = RecordColumns(), fetched.after
            try:
                for piece in fetched.pieces:
                    records.extend(piece.records)
                    budget -= piece.weight
                    if budget <= 0:
                        after = records.offsets[-1] + 1
                        self._backlog.appendleft(fetched._replace(position=after))
                        break
            except ClientError:
                if not records and not chunks:
                    raise
                after, budget = records[-1].offset + 1 if records else fetched.position, 0
            self.positions[fetched.partition] = after
            chunks.append(Chunk(fetched.partition, records if self._columns else list(records), after))
        return chunks

    def _request(self, partitions: Iterable[TopicPartition]) -> tuple[FetchRequest, dict[bytes, str]]:
        topics: dict[str, list[FetchPartition]] = {}
        for partition in sorted(partitions):
            entry = FetchPartition(
                partition=partition.partition,
                fetch_offset=self.positions[partition],
                partition_max_bytes=self.bytes_by_partition.get(partition, self.partition_bytes),
            )
            topics.setdefault(partition.topic, []).append(entry)
        ids = {name: self._client.id_of(name) for name in topics}
        wanted = [
            FetchTopic(topic=name, topic_id=ids[name], partitions=tuple(entries)) for name, entries in topics.items()
        ]
        request = FetchRequest(
            replica_id=-1,
            max_wait_ms=self._wait_ms,
            min_bytes=1,
            max_bytes=self.response_bytes,
            isolation_level=1 if self._committed else 0,
            topics=tuple(wanted),
        )
        return request, {ids[name]: name for name in topics}

    def _take_partition(
        self, partition: TopicPartition, response: PartitionData, errors: list[ServerError]
    ) -> list[Chunk]:
        """Handle one partition of a fetch response by adding its batches to the backlog that awaits decoding. Retriable
        errors are added to `errors`.

        With `raw`, the batches are passed on without decoding, and their chunk is returned.
        """
        if response.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            if self._moved_into_range(partition):
                self.moved.add(partition)
            else:
                errors.append(ServerError(ErrorCode.OFFSET_NOT_AVAILABLE, f"fetch from {partition}"))
            return []
        if response.error_code:
            error = ServerError(response.error_code, f"fetch from {partition}")
            if not error.retriable:
                raise error
            errors.append(error)
            return []
        end = (
            response.last_stable_offset
            if self._committed and response.last_stable_offset >= 0
            else response.high_watermark
        )
        self.ends[partition] = end
        self.first_high_watermarks.setdefault(partition, response.high_watermark)
        data = _data(response)
        if not len(data):
            return []
        position = self.positions[partition]
        batches, after = _readable(
            partition, data, position, response.aborted_transactions or () if self._committed else (), self._markers
        )
        if self._raw is None:
            pieces = (piece for batch in batches for piece in in_pieces(partition, batch, position))
            self._backlog.append(_Fetched(partition, position, pieces, after))
            return []
        self._raw(partition, batches)
        self.positions[partition] = after
        return [Chunk(partition, [], after)]

    def _moved_into_range(self, partition: TopicPartition) -> bool:
        """Move a position that is out of range: to the start of the log if its records were deleted, otherwise to
        `restart`. Returns False if the position is in range after all, or if the topic has vanished."""
        at = self.positions[partition]
        first = offsets_at(self._client, {partition: EARLIEST}).get(partition)
        last = offsets_at(self._client, {partition: LATEST}, committed=self._committed).get(partition)
        if first is None or last is None or first <= at <= last:
            return False
        self.positions[partition] = first if at < first or self._restart == EARLIEST else last
        if partition.topic not in self.purged_topics:
            moved = f"{at} was requested, reading from {self.positions[partition]}"
            self.skipped.append(f"{partition} has offsets {first} to {last}: {moved}")
        return True


class FirstRecord(NamedTuple):
    """A `FirstRecord` is the result of `fetch_first_record`: the first record at or after an offset, if the fetch had
    one."""

    record: Record | None
    offset: int
    """The offset of the record that was found. If none was found, the offset up to which the partition is known to have
    no such record."""
    fetched_bytes: int
    open_transaction: int | None = None
    """The first offset of the partition's oldest open transaction, if it has one: its last stable offset."""


def first_record(
    link: Link, place: TopicPartition, offset: int, record_bytes_max: int = RECORD_BYTES_MAX
) -> tuple[Record | None, int, int]:
    """Fetch the first committed record at or after `offset`. Returns the record or None, its offset (without a record,
    the offset up to which there is none), and the number of bytes that were fetched."""
    return fetch_first_record(link, place, offset, record_bytes_max)[:3]


def fetch_first_record(
    link: Link, place: TopicPartition, offset: int, record_bytes_max: int, *, read_committed: bool = True
) -> FirstRecord:
    """Fetch the first record at or after `offset` from the leader, with one small request and no retries. A record
    above `record_bytes_max` is `Omitted`."""
    result = _fetch_once(link, place, offset, GLIMPSE_BYTES, read_committed)
    if result is None:
        return FirstRecord(None, offset, 0)
    data = _data(result)
    batches, after = _readable(place, data, offset, result.aborted_transactions or ())
    each = (unpacked(place, batch, offset, record_bytes_max=record_bytes_max, omit=True) for batch in batches)
    first = next((record for records in each for record in records), None)
    open_transaction = result.last_stable_offset if 0 <= result.last_stable_offset < result.high_watermark else None
    return FirstRecord(first, after if first is None else first.offset, len(data), open_transaction)


def fetch_batches(link: Link, partition: TopicPartition, offset: int, max_bytes: int) -> list[memoryview]:
    """Fetch the undecoded batches of producers from `offset` on, committed or not, with one request to the leader. The
    first batch may be larger than `max_bytes`. Raises `ClientError`."""
    result = _fetch_once(link, partition, offset, max_bytes, read_committed=False)
    if result is None:
        raise ServerError(ErrorCode.THROTTLING_QUOTA_EXCEEDED, f"fetch from {partition}")
    return _readable(partition, _data(result), offset, ())[0]


def _fetch_once(
    link: Link, partition: TopicPartition, offset: int, max_bytes: int, read_committed: bool
) -> PartitionData | None:
    """Send one Fetch for one partition. Returns None if the response is empty because the client is throttled."""
    entry = FetchPartition(partition=partition.partition, fetch_offset=offset, partition_max_bytes=max_bytes)
    topics = (FetchTopic(topic=partition.topic, partitions=(entry,)),)
    request = FetchRequest(replica_id=-1, max_bytes=max_bytes, isolation_level=int(read_committed), topics=topics)
    response = link.ask(request, highest=BY_NAME)
    check(response.error_code, "fetch")
    result = next((data for topic in response.responses for data in topic.partitions), None)
    if result is not None:
        check(result.error_code, f"fetch from {partition}")
    return result


def _partitions_of(response: FetchResponse, names: dict[bytes, str]) -> Iterator[tuple[TopicPartition, PartitionData]]:
    """Yield the entry of each partition. `names` has the topic names by id. Raises if the whole fetch has failed."""
    check(response.error_code, "fetch")
    for topic in response.responses:
        for partition_data in topic.partitions:
            yield TopicPartition(topic.topic or names[topic.topic_id], partition_data.partition_index), partition_data


def _data(partition_data: PartitionData) -> memoryview:
    assert not isinstance(partition_data.records, tuple), "only a broker's own responses are in pieces"
    return memoryview(partition_data.records or b"")


def _readable(
    partition: TopicPartition,
    data: memoryview,
    position: int,
    aborted: Iterable[AbortedTransaction],
    markers: bool = False,
) -> tuple[list[memoryview], int]:
    """The batches from `position` on that have records for consumers, or are wanted `markers`, and the offset after all
    whole batches."""
    waiting = sorted([(txn.first_offset, txn.producer_id) for txn in aborted])
    aborting: set[int] = set()
    readable = []
    batches = scan(data)
    for batch in batches:
        header = batch.header
        if header.next_offset <= position:
            continue
        while waiting and waiting[0][0] <= header.last_offset:
            aborting.add(waiting.pop(0)[1])
        if header.is_control and not markers:
            if header.producer_id in aborting and is_abort(partition, data[batch.at : batch.at + header.size]):
                aborting.discard(header.producer_id)
        elif not (header.is_transactional and header.producer_id in aborting):
            if not check_crc(data, batch.at):
                raise ClientError(
                    f"the batch at offset {header.base_offset} of {partition} is damaged: its CRC is wrong"
                )
            if header.count:
                readable.append(data[batch.at : batch.at + header.size])
        position = header.next_offset
    if batches.torn is not None and batches.end == 0:
        raise ClientError(f"{partition} at offset {position} cannot be read: {batches.torn}")
    return readable, position


def is_abort(partition: TopicPartition, marker: memoryview) -> bool:
    """Whether a control batch aborts its transaction."""
    for record in unpacked(partition, marker):
        if record.key is not None and len(record.key) >= 4:
            return int.from_bytes(record.key[2:4], "big") == ABORT
    return False
