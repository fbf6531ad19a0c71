"""This module measures lag in seconds: the age of the first record that a group has not read. It fetches that record,
and caches its timestamp. If it may not, it asks the leader whether there is such a record at all.

Invariant: one reading looks up at most `LOOKUPS_MAX` records; the partitions take turns, and keep their last age
meanwhile.
"""

from contextlib import suppress
from typing import NamedTuple

from odradek.io.base.runtime import monotonic
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.acls import unreadable_topics
from odradek.io.client.admin.activity import tails_at
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import fetch_first_record
from odradek.io.client.link import Link
from odradek.io.client.tasks import together
from odradek.io.tools.lag.fetching import Key
from odradek.io.tools.lag.reading import Reading

LOOKUPS_MAX = 200
LOOKUP_BYTES_MAX = 16 * 1024 * 1024
LOOKUPS_S_MAX = 3.0
FIRST_WAVE = 8
"""How many records are fetched together before the size of any batch is known."""
WAVE_GROWTH = 5


class Age(NamedTuple):
    """The age of the first record that a group has not read in a partition."""

    seconds: float | None = None
    """The age of the first unread record in seconds; None if it is unknown."""
    drained: bool = False
    """Whether only transaction markers, aborted records and gaps are left to read."""
    open_transaction: int | None = None
    """The first offset of an open transaction that keeps consumers with `read_committed` from the next record."""
    may_be_drained: bool = False
    """Whether the records could not be read, and what is left may be only markers and aborted records."""
    offset: int = 0
    """The offset of that record, if it was read. Markers and aborted records may lie between the group and it."""

    @property
    def ms(self) -> int | None:
        return None if self.seconds is None else int(self.seconds * 1000)


class _Position(NamedTuple):
    place: TopicPartition
    topic_id: bytes
    offset: int


class _Next(NamedTuple):
    """The first record at or after a position in a log. If `timestamp` is None, no record has been found, and there is
    none before `offset`."""

    offset: int
    timestamp: int | None = None
    open_transaction: int | None = None
    """The first offset of an open transaction that keeps `read_committed` consumers from this record, if there is one.
    That transaction may yet be aborted, so the record is looked up again at each poll of the cluster."""


class Ages:
    """A cache of the first unread records. An entry is kept as long as a group stays at that offset."""

    def __init__(self, *, reads_records: bool) -> None:
        self._reads_records = reads_records
        self._next: dict[_Position, _Next] = {}
        self._ages: dict[Key, Age] = {}
        """The last known ages, in the order in which they are due to be refreshed."""

    def update(self, client: Client, reading: Reading) -> dict[Key, Age]:
        """Return the age of the first unread record, for each group and each partition in which the group has a lag."""
        wanted = {
            (group, partition): _Position(
                partition, reading.cluster.topics[partition.topic].id, max(offset, reading.starts.get(partition, 0))
            )
            for group in reading.groups
            for partition, offset in reading.positions(group).items()
            if offset < reading.ends.get(partition, 0)
        }
        self._next = {at: self._next.get(at, _Next(at.offset)) for at in wanted.values()}
        self._ages = {key: self._ages.get(key, Age()) for key in (*self._ages, *wanted) if key in wanted}
        unreadable = self._look_up(client, reading, wanted) if self._reads_records else reading.cluster.topics
        for key, at in wanted.items():
            offset, timestamp, open_transaction = self._next[at]
            if timestamp is not None:
                seconds = max(0, reading.at_ms - timestamp) / 1000 if timestamp >= 0 else None
                self._ages[key] = Age(seconds, open_transaction=open_transaction, offset=offset)
            elif offset >= reading.ends[at.place]:
                self._ages[key] = Age(0.0, drained=True)
            elif self._ages[key].drained:
                self._ages[key] = Age()
        unknown = {
            key: at for key, at in wanted.items() if at.place.topic in unreadable and self._ages[key].seconds is None
        }
        return self._ages | _by_tails(client, reading, unknown)

    def _look_up(self, client: Client, reading: Reading, wanted: dict[Key, _Position]) -> set[str]:
        """Fetch the records that are due in waves. The size of a batch is not known before it is fetched, so the first
        wave is small, and each further one is as large as the remaining bytes allow for the largest batch so far.
        Returns the topics whose records cannot be read."""
        due: dict[_Position, list[Key]] = {}
        for key in self._ages:
            at = wanted[key]
            known = self._next[at]
            is_final = known.timestamp is not None and known.open_transaction is None
            if not is_final and known.offset < reading.ends[at.place]:
                due.setdefault(at, []).append(key)
        unreadable: set[str] = set()
        with suppress(ClientError):  # Ages must not fail a reading.
            unreadable = unreadable_topics(client, sorted({at.place.topic for at in due}))
        for at in [at for at in due if at.place.topic in unreadable]:
            self._ages |= dict.fromkeys(due.pop(at), Age())
            self._next[at] = _Next(self._next[at].offset)
        pending = list(due)[:LOOKUPS_MAX]
        byte_budget, deadline = LOOKUP_BYTES_MAX, monotonic() + LOOKUPS_S_MAX
        wave_size, largest = FIRST_WAVE, 1
        while pending and byte_budget > 0 and monotonic() <= deadline:
            wave, pending = pending[:wave_size], pending[wave_size:]
            sizes = together(wave, lambda at: self._look_up_one(client, reading, at))
            for at, size in sizes.items():
                for key in due[at]:  # The key goes to the end of the queue.
                    age = self._ages.pop(key)
                    self._ages[key] = Age() if isinstance(size, ClientError) else age
            for at in sizes.errors:
                unreadable.add(at.place.topic)
                self._next[at] = _Next(self._next[at].offset)
            byte_budget -= sum(sizes.succeeded.values())
            largest = max([largest, *sizes.succeeded.values()])
            wave_size = max(1, min(WAVE_GROWTH * wave_size, byte_budget // largest))
        return unreadable

    def _look_up_one(self, client: Client, reading: Reading, at: _Position) -> int:
        """Returns the number of bytes that were fetched."""
        link = client.node(_leader(reading, at))
        if link.throttled_s:  # Ages must not delay a reading.
            return 0
        self._next[at], size = _fetch_next(link, at.place, self._next[at].offset)
        return size


def _by_tails(client: Client, reading: Reading, positions: dict[Key, _Position]) -> dict[Key, Age]:
    """Return what the leaders say of the offsets after these positions, which needs only Describe."""
    topics: dict[int, set[str]] = {}
    for at in positions.values():
        topics.setdefault(_leader(reading, at), set()).add(at.place.topic)
    by_leader = together(topics, lambda node: tails_at(client.node(node), sorted(topics[node])))
    ages = {}
    for key, at in positions.items():
        tails, end = by_leader[_leader(reading, at)], reading.ends[at.place]
        # Apache Kafka reports no tails. There, only a single offset is taken for a possible marker.
        markers_from, stable = (None if isinstance(tails, ClientError) else tails.get(at.place)) or (end - 1, end)
        if at.offset >= markers_from:
            ages[key] = Age(open_transaction=stable) if stable < end else Age(may_be_drained=True)
    return ages


def _leader(reading: Reading, at: _Position) -> int:
    return reading.cluster.topics[at.place.topic].partitions[at.place.partition].leader


def _fetch_next(link: Link, partition: TopicPartition, offset: int) -> tuple[_Next, int]:
    """The first unread record from `offset` on, and the bytes that were fetched for it.  A fetch of committed records
    ends at an open transaction; the record there is unread too, and needs a second fetch."""
    committed = fetch_first_record(link, partition, offset, record_bytes_max=0)
    if committed.record is not None:
        return _Next(committed.offset, committed.record.timestamp), committed.fetched_bytes
    if committed.open_transaction is None or committed.offset < committed.open_transaction:
        return _Next(committed.offset), committed.fetched_bytes
    held = fetch_first_record(link, partition, committed.offset, record_bytes_max=0, read_committed=False)
    fetched_bytes = committed.fetched_bytes + held.fetched_bytes
    if held.record is None:
        return _Next(held.offset), fetched_bytes
    return _Next(held.offset, held.record.timestamp, committed.open_transaction), fetched_bytes
