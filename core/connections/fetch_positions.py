"""This module remembers the last fetch of a consumer that has no fetch session, to find out what has changed since.

Such a consumer names all its partitions in each request, in any order. A *position* is its request for one partition,
with the offset, and a *result* is the part of the response for that partition. An *entry* is a *topic field*, which is
the encoded name or id of a topic, followed by positions or by results (`wire/full_fetch.py`).

A position is *idle* if it has nothing to read. Its encoded result is then kept, until the request has other bytes for
the partition, or the replica reports a change. All other positions are *changed*. Idle positions are only touched by
built-in functions that take whole sequences, such as `map` and `join`, so no Python code runs for them. An idle topic
still costs about twenty bytecodes, which append its entry and count its fetches.

A consumer that gets all the records of a partition will almost always go on after them. So its position *advances* at
once: it becomes idle at that offset, and the expected request needs no decoding. Any other request simply differs from
the remembered bytes.

Invariant: a position is either in `FetchPositions.changed`, or its result is current and it listens to its replica.
"""

from collections import deque
from collections.abc import Iterator
from itertools import filterfalse
from operator import attrgetter, itemgetter
from struct import Struct
from typing import Any, Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.base.traffic import Traffic
from odradek.core.connections.fetch_sessions import NO_SESSION, CachedPartition, FetchSession, Key
from odradek.core.effects import Chunks, FileSlice
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import Offset, TopicPartition
from odradek.core.wire.fetch import FetchPartition, FetchResponse, PartitionData
from odradek.core.wire.full_fetch import Entry, FullFetchLayout
from odradek.core.wire.primitives import WireError

INDEX_BYTES: Final = 4
"""A position begins with the index of its partition."""

_SIZE_AND_CORRELATION_ID: Final = Struct(">ii")
_result_of: Final = attrgetter("result")
_index_of: Final = itemgetter(slice(INDEX_BYTES))

Splice = tuple[int, int, bytes, list[Any], int]
"""A replacement of bytes in the entry of a topic, for one response: `(start, end, prefix, inserted, inserted_bytes)`.
The bytes from `start` to `end` give way to the bytes `prefix` and the chunks `inserted`, such as slices of files."""


class PositionWaiter(Protocol):
    """A fetch that waits for a change of the idle positions."""

    def position_changed(self, position: Position, replica: Leader | Follower, out: Out) -> None:
        """Handle a position that was idle until its replica reported a change."""


class PositionHistory(Protocol):
    """What remembers the partitions that a consumer has named before, and leaves out now."""

    def position_added(self, key: Key) -> None:
        """Handle a partition that the new request names, and the previous one did not."""

    def position_omitted(self, key: Key, offset: Offset) -> None:
        """Handle a partition that the previous request named with this offset, and the new one does not."""


class Position(CachedPartition):
    """One partition of the consumer, with its last request for it, or with the expected next one."""

    __slots__ = ("encoded", "key", "replica", "result", "topic")

    def __init__(self, topic: TopicPositions, key: Key, partition: FetchPartition, encoded: bytes) -> None:
        super().__init__(partition)
        self.topic = topic
        self.key = key
        self.encoded = encoded
        """The bytes of `partition` in a request."""
        self.result = bytes(topic.owner.layout.result_bytes)
        """The encoded result while the position is idle. Otherwise it is outdated, and the owner of the positions
        replaces it before `mark_idle` or `TopicPositions.advance`."""
        self.replica: Leader | Follower | None = None
        """The replica from which the consumer may read with its leader epoch; None until that has been checked."""

    def mark_idle(self, replica: Leader | Follower) -> None:
        """Keep `result`, which the caller has brought up to date, until the replica reports a change."""
        topic = self.topic
        topic.store_result(self)
        del topic.changed[self], topic.owner.changed[self.key]
        replica.listeners[self] = None

    def mark_changed(self) -> None:
        """Drop the result, if there is one."""
        topic = self.topic
        topic.entry = None
        topic.changed[self] = None
        topic.owner.changed[self.key] = self
        if self.replica is not None:
            self.replica.listeners.pop(self, None)

    def poke(self, partition: TopicPartition, out: Out) -> None:
        """Handle a change of the replica (see `ReadListener`)."""
        replica = self.replica
        if replica is None or self not in replica.listeners:
            return  # An earlier listener of the same change has caused the result to be dropped.
        if replica.failure is None:
            self.mark_changed()
        else:
            self.topic.invalidate()  # The topic may have been deleted, of which its replicas learn one by one.
        waiter = self.topic.owner.waiter
        if waiter is not None:
            waiter.position_changed(self, replica, out)


class TopicPositions:
    """The positions of the consumer in one topic.

    They are kept in *rows*: byte strings with one *cell* for each position. Most consumers name their partitions in the
    same cyclic order each time, so the rows are rearranged only if a request is no rotation of them.
    """

    __slots__ = (
        "_by_bytes", "_cells", "_field", "_first_cell", "_head", "_id", "_name", "_position_row", "_requested",
        "_result_row", "_splitter", "changed", "count", "entry", "owner", "splices", "traffic",
    )  # fmt: skip

    def __init__(self, owner: FetchPositions, field: bytes) -> None:
        self.owner = owner
        self._field = field
        self._name, self._id = owner.layout.decode_topic(field)
        self.count = 0
        self._head = b""
        """The beginning of the topic's entry: its topic field and `count`."""
        self._splitter = owner.layout.splitter(0)
        self._by_bytes: dict[bytes, Position] = {}
        self._cells: dict[bytes, int] = {}
        """The number of each position's cell, by its bytes."""
        self._position_row = bytearray()
        """The encoded positions, in the order of their cells. The next row has their results."""
        self._result_row = bytearray()
        self._requested = b""
        """The positions as the last request had them. Those in the row may have advanced since."""
        self._first_cell = 0
        """The cell of the position with which the last request began."""
        self.changed: dict[Position, None] = {}
        self.entry: bytes | None = None
        """The topic's entry without records, which can be sent again until a position or their order changes."""
        self.splices: list[Splice] = []
        """The replacements that the next `write_entry` applies and clears."""
        self.traffic = Traffic()
        """The counters of the topic, once one of its replicas has been found."""

    def update(self, positions: bytes) -> None:
        """Adopt the positions of a new request. Raises `WireError` if one is unusual, or a partition is named twice."""
        self.entry = None
        if len(positions) != len(self._position_row) or not self._rotate(positions):
            self._rearrange(positions)
        self._requested = positions

    def _rotate(self, positions: bytes) -> bool:
        """Adopt a request that is a rotation of the rows, and has new bytes only for changed positions. For any other
        request this returns False, and may have adopted some of its positions."""
        size, cells = self.owner.layout.position_bytes, self._cells
        first = positions[:size]
        if first not in cells:
            for position in self.changed:
                if position.encoded.startswith(first[:INDEX_BYTES]):
                    first = position.encoded
        self._first_cell = cells.get(first, 0)
        wrapped = -self._first_cell * size
        row = positions[wrapped:] + positions[:wrapped]
        if self._position_row == row:
            return True
        for position in self.changed:
            at = cells[position.encoded] * size
            encoded = row[at : at + size]
            if encoded != position.encoded and encoded.startswith(position.encoded[:INDEX_BYTES]):
                cells[encoded] = cells.pop(position.encoded)
                self._position_row[at : at + size] = encoded
                self._move(position, self.owner.layout.decode_position(encoded), encoded)
        return self._position_row == row

    def _rearrange(self, positions: bytes) -> None:
        """Adopt any request, and build the rows in its order."""
        layout = self.owner.layout
        if len(positions) != self._splitter.size:
            self.count = len(positions) // layout.position_bytes
            self._splitter = layout.splitter(self.count)
            self._head = self._field + layout.encode_count(self.count)
        self._cells = dict(zip(self._splitter.unpack(positions), range(self.count), strict=True))
        if len(self._cells) < self.count:
            raise WireError("a partition is named twice")
        for encoded in filterfalse(self._by_bytes.__contains__, self._cells):
            self._add(encoded)
        if len(self._by_bytes) > self.count:
            self._forget_positions_without_cells()
        self._first_cell = 0
        self._position_row = bytearray(positions)
        self._result_row = bytearray().join(map(_result_of, map(self._by_bytes.__getitem__, self._cells)))

    def _add(self, encoded: bytes) -> None:
        """Add a position of the request, in the place of any earlier one of its partition."""
        requested = self.owner.layout.decode_position(encoded)
        key = (self._name, self._id, requested.partition)
        position = self.owner.session.cached.get(key)
        if not isinstance(position, Position):
            added = Position(self, key, requested, encoded)
            self._by_bytes[encoded] = self.owner.session.cached[key] = added
            added.mark_changed()
            if self.owner.history is not None:
                self.owner.history.position_added(key)
        elif position.encoded in self._cells:
            raise WireError("a partition is named twice")
        else:
            position.mark_changed()
            self._move(position, requested, encoded)

    def _move(self, position: Position, requested: FetchPartition, encoded: bytes) -> None:
        """Give a changed position the consumer's new request for its partition."""
        self._by_bytes[encoded] = self._by_bytes.pop(position.encoded)
        if requested.current_leader_epoch != position.partition.current_leader_epoch:
            position.replica = None
        position.partition = requested
        position.encoded = encoded

    def _forget_positions_without_cells(self) -> None:
        layout, history = self.owner.layout, self.owner.history
        requested = layout.splitter(len(self._requested) // layout.position_bytes).unpack(self._requested)
        by_index = dict(zip(map(_index_of, requested), requested, strict=True))
        for encoded in list(filterfalse(self._cells.__contains__, self._by_bytes)):
            position = self._by_bytes.pop(encoded)
            if history is not None:
                history.position_omitted(
                    position.key, layout.decode_position(by_index[_index_of(encoded)]).fetch_offset
                )
            position.mark_changed()
            del self.changed[position], self.owner.changed[position.key], self.owner.session.cached[position.key]
        # A dict keeps the memory of deleted items, which the budget no longer counts. Its copy does not.
        self._by_bytes = dict(self._by_bytes)
        self.changed = dict(self.changed)

    def close(self) -> None:
        """Forget all positions, because the consumer no longer names the topic."""
        self._cells.clear()
        self._forget_positions_without_cells()

    def invalidate(self) -> None:
        """Drop all results, and have the replicas looked up again."""
        for position in self._by_bytes.values():
            position.mark_changed()
            position.replica = None

    def store_result(self, position: Position) -> None:
        """Copy the new result of a position into its cell."""
        size = self.owner.layout.result_bytes
        assert len(position.result) == size
        at = self._cells[position.encoded] * size
        self._result_row[at : at + size] = position.result

    def changed_in_order(self) -> list[tuple[int, Position]]:
        """Return the changed positions in the order of the request, each with the number of positions before it."""
        ranked = []
        for position in self.changed:
            rank = (self._cells[position.encoded] - self._first_cell) % self.count
            ranked.append((rank, position))
        ranked.sort()
        return ranked

    def advance(self, position: Position, replica: Leader | Follower, records: FileSlice, end: Offset) -> None:
        """Put records into the next response, for a changed position whose `result` is up to date. They reach to the
        offset `end`, at which the position becomes idle."""
        layout = self.owner.layout
        encoded = layout.with_offset(position.encoded, end)
        cell = self._cells[encoded] = self._cells.pop(position.encoded)
        self._by_bytes[encoded] = self._by_bytes.pop(position.encoded)
        at = cell * layout.position_bytes
        self._position_row[at : at + layout.position_bytes] = position.encoded = encoded
        position.partition.fetch_offset = end
        position.mark_idle(replica)
        self.owner.by_topic[self._field] = b""  # A request that repeats the last one now differs from the positions.

        result_at = len(self._head) + (cell - self._first_cell) % self.count * layout.result_bytes
        tags_at = result_at + layout.result_bytes - len(layout.no_tags)
        size = records.size
        self.splices.append((result_at + layout.records_at, tags_at, layout.encode_count(size), [records], size))
        self.traffic.bytes_out += size

    def replace_result(self, position: Position, data: PartitionData) -> None:
        """Put a result of the general path into the next response, for a position that stays changed."""
        layout = self.owner.layout
        rank = (self._cells[position.encoded] - self._first_cell) % self.count
        result_at = len(self._head) + rank * layout.result_bytes
        chunks, size = layout.encode_result(data)
        prefix = chunks.pop(0)
        assert isinstance(prefix, bytes)
        self.splices.append((result_at, result_at + layout.result_bytes, prefix, chunks, size - len(prefix)))

    def write_entry(self, chunks: list[Any], pending: list[bytes]) -> int:
        """Write the topic's entry, with its splices, into a response. That consists of `chunks` and then of the
        `pending` bytes, which are joined when another chunk must follow. Returns the size that `chunks` gains."""
        layout, row = self.owner.layout, self._result_row
        first = self._first_cell * layout.result_bytes
        entry = b"".join((self._head, row[first:], row[:first], layout.no_tags))
        if not self.changed:
            self.entry = entry
        written = total = 0
        self.splices.sort()
        for start, end, prefix, inserted, inserted_bytes in self.splices:
            pending += (entry[written:start], prefix)
            written = end
            if inserted:
                joined = b"".join(pending)
                pending.clear()
                chunks.append(joined)
                chunks += inserted
                total += len(joined) + inserted_bytes
        self.splices.clear()
        pending.append(entry[written:])
        return total


class FetchPositions:
    """The positions in the last fetch of one connection."""

    __slots__ = ("_entries", "_plain_fields", "by_topic", "changed", "history", "layout", "session", "topics", "waiter")

    def __init__(self, layout: FullFetchLayout, history: PositionHistory) -> None:
        self.layout = layout
        self.history: PositionHistory | None = history
        self.session = FetchSession(NO_SESSION, layout.by_id)
        """A session without an id, through which the general path sees the fetch. Its `cached` has all positions."""
        self.topics: dict[bytes, TopicPositions] = {}
        """The topics, by their encoded names or ids."""
        self.changed: dict[Key, Position] = {}
        self.waiter: PositionWaiter | None = None
        self._entries: list[Entry] = []
        self.by_topic: dict[bytes, bytes] = {}
        """The bytes of each topic's positions in the last request, in the order of the response. They are empty
        for a topic in which a position has advanced since."""
        self._plain_fields = (b"", b"")
        """The bytes before and after the entries of a response whose other fields have their defaults."""

    def update(self, entries: list[Entry], by_topic: dict[bytes, bytes]) -> None:
        """Adopt the entries of a new request, for which `by_topic` is the result of `positions_by_topic`. After a
        `WireError`, only `clear` may be called."""
        topics = self.topics
        count_before = len(self.session.cached)
        for field, positions in filterfalse(self.by_topic.items().__contains__, by_topic.items()):
            if field not in topics:
                topics[field] = TopicPositions(self, field)
            topics[field].update(positions)
        if len(topics) > len(by_topic):
            for field in list(filterfalse(by_topic.__contains__, topics)):
                topics.pop(field).close()
            self.topics = dict(topics)
        if len(self.session.cached) < count_before:  # The copies release the memory of the deleted items.
            self.session.cached = dict(self.session.cached)
            self.changed = dict(self.changed)
        if len(by_topic) != len(self.by_topic):
            self._plain_fields = self.layout.around_entries(FetchResponse(), len(by_topic))
        self._entries = entries
        self.by_topic = by_topic

    def update_only_entry(self, positions: bytes) -> None:
        """Do what `update` does, if this request and the last one have a single entry, of the same topic and size."""
        field = self._entries[0][0]
        self._entries[0] = (field, positions)
        self.by_topic[field] = positions
        self.topics[field].update(positions)

    def requested_offsets(self) -> Iterator[tuple[Key, Offset]]:
        """Yield the offsets of the last request. The positions themselves may have advanced since."""
        layout, size = self.layout, self.layout.position_bytes
        for field, positions in self._entries:
            name, topic_id = layout.decode_topic(field)
            for at in range(0, len(positions), size):
                requested = layout.decode_position(positions[at : at + size])
                yield (name, topic_id, requested.partition), requested.fetch_offset

    def clear(self) -> None:
        """Forget all positions, and report none of them to the history."""
        self.history = None
        self.update([], {})

    def changed_in_order(self) -> dict[Key, CachedPartition]:
        """Return the changed positions in the order of the request. If `max_bytes` does not suffice for the records of
        all, the earlier ones get theirs."""
        if len(self.changed) < 2:
            return dict(self.changed)
        topics = {position.topic: None for position in self.changed.values()}
        remaining = {topic: deque(topic.changed_in_order()) for topic in topics}
        passed = dict.fromkeys(topics, 0)  # The number of each topic's positions in the entries so far.
        ordered: dict[Key, CachedPartition] = {}
        for field, positions in self._entries:
            topic = self.topics[field]
            if topic.changed:
                passed[topic] += len(positions) // self.layout.position_bytes
                while remaining[topic] and remaining[topic][0][0] < passed[topic]:
                    _, position = remaining[topic].popleft()
                    ordered[position.key] = position
        return ordered

    def encode_response(self, correlation_id: int, fields: FetchResponse | None) -> Chunks:
        """Return the frame of a response, and count the idle positions as fetched. Each changed position must have had
        its result replaced. `fields` has the other fields and no topics, or is None if they all have their defaults."""
        before, after = self._plain_fields if fields is None else self.layout.around_entries(fields, len(self.topics))
        chunks: list[Any] = []
        pending = [before]
        size = 4  # The correlation id.
        for topic in map(self.topics.__getitem__, self.by_topic):
            if topic.entry is None:
                size += topic.write_entry(chunks, pending)
                topic.traffic.fetches += topic.count - len(topic.changed)
            else:
                pending.append(topic.entry)
                topic.traffic.fetches += topic.count
        pending.append(after)
        if last := b"".join(pending):
            chunks.append(last)
        chunks[0] = _SIZE_AND_CORRELATION_ID.pack(size + len(last), correlation_id) + chunks[0]
        return tuple(chunks)
