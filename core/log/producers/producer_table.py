"""This module stores the producer states of one partition, in memory and as a snapshot.

`producers` has the rules that check a batch against a state.

Invariant: only producers with an open transaction are Python objects; the others are held as the bytes that they have
in a snapshot. So a million producers take less than 300 MB, and a snapshot does not have to pack them. The usual batch
changes these bytes without unpacking them (`ProducerTable.extend`).
"""

import struct
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from itertools import islice, starmap
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.records.batch import CONTROL_BIT, SEQUENCES, TRANSACTIONAL_BIT, Header
from odradek.core.types import NO_OFFSET, Offset, WallMs, made

BATCHES_KEPT: Final = 5
"""Batches remembered for each producer: a client has at most five requests in flight (KAFKA-5494)."""

_HEAD: Final = struct.Struct(">4sqi")
_ENTRY: Final = struct.Struct(">qhqiqb")
_SEEN: Final = struct.Struct(">iiqiq")
_CRC: Final = struct.Struct(">I")
_MAGIC: Final = b"OPS1"
_TIMESTAMP: Final = struct.Struct(">q")
_TIMESTAMP_AT: Final = 10
_TRANSACTION_BITS: Final = TRANSACTIONAL_BIT | CONTROL_BIT


class BatchMetadata(NamedTuple):
    """One batch of a producer, with the fields by which a retry is recognised."""

    first_sequence: int
    last_sequence: int
    last_offset: Offset
    offset_delta: int
    timestamp: WallMs


MAY_SKIP: Final = BatchMetadata(-1, -1, NO_OFFSET, 0, -1)
"""A repair puts this entry before the batches of a producer whose later batches may have been lost. The producer's next
batch may then skip sequence numbers. No real batch matches the entry, so earlier releases ignore it."""

_PACKED_MAY_SKIP: Final = _SEEN.pack(*MAY_SKIP)


class Producer(NamedTuple):
    """The state of one producer id.  `batches` are in order, the newest last."""

    epoch: int
    batches: tuple[BatchMetadata, ...]
    timestamp: WallMs
    coordinator_epoch: int = -1
    txn_first: Offset = NO_OFFSET
    """First offset of the open transaction in this partition, or -1."""


class _Extension:
    """This describes how one more batch is added to a packed state that has `batches` of them."""

    __slots__ = ("batches_after", "has_free_place", "kept", "read", "write")

    def __init__(self, batches: int) -> None:
        self.has_free_place = batches < BATCHES_KEPT
        self.batches_after = min(batches + 1, BATCHES_KEPT)
        kept_bytes = (self.batches_after - 1) * _SEEN.size
        self.kept = slice(-kept_bytes, None)
        """The bytes of the batches that stay."""
        read_form = f">8x h 8x i 9x {(batches - 1) * _SEEN.size}x 4x i 20x"
        self.read: Callable[[bytes], tuple[int, int, int]] = struct.Struct(read_form).unpack
        """Reads the epoch, the coordinator epoch, and the last sequence number of the newest batch."""
        self.write = struct.Struct(f"{_ENTRY.format} {kept_bytes}s {_SEEN.format[1:]}").pack
        """Packs the fields of `_ENTRY`, the bytes of the batches that stay, and the fields of the new batch."""


_EXTENSIONS: Final = {_ENTRY.size + count * _SEEN.size: _Extension(count) for count in range(1, BATCHES_KEPT + 1)}
"""The extensions by the size of the packed state."""


class ProducerTable(Mapping[int, Producer]):
    """The table maps producer ids to states. It is ordered by last use, the least recently used first; producers with
    an open transaction come last."""

    __slots__ = ("_objects", "_packed_states", "appendix")

    def __init__(self) -> None:
        self._objects: dict[int, Producer] = {}
        """The producers with an open transaction."""
        self._packed_states: dict[int, bytes] = {}
        """All other producers, packed as in a snapshot."""
        self.appendix = b""
        """The bytes that followed the producer entries in the snapshot from which this table was decoded."""

    def __getitem__(self, producer_id: int) -> Producer:
        state = self.find(producer_id)
        if state is None:
            raise KeyError(producer_id)
        return state

    def __contains__(self, producer_id: object) -> bool:
        return producer_id in self._objects or producer_id in self._packed_states

    def __iter__(self) -> Iterator[int]:
        yield from self._packed_states
        yield from self._objects

    def __len__(self) -> int:
        return len(self._objects) + len(self._packed_states)

    def find(self, producer_id: int) -> Producer | None:
        """The producer's state, None for one that is not known."""
        state = self._objects.get(producer_id)
        if state is None and (packed := self._packed_states.get(producer_id)) is not None:
            return unpacked(packed)
        return state

    def put(self, producer_id: int, state: Producer) -> bool:
        """Store a producer's state, and mark it as the most recently used. Returns whether the producer is new."""
        new = self._objects.pop(producer_id, None) is None and self._packed_states.pop(producer_id, None) is None
        if state.txn_first == NO_OFFSET:
            self._packed_states[producer_id] = _packed(producer_id, state)
        else:
            self._objects[producer_id] = state
        return new

    def extend(self, header: Header, base_offset: Offset) -> bytes | None:
        """Add a batch that continues the sequence of its producer, in the same epoch and outside of any transaction.
        Returns the producer's packed state before the batch. For any other batch it returns None and changes nothing.

        `producers.check` accepts each batch that is added here, and the new state is that of `producers.after`.
        """
        states = self._packed_states
        producer_id = header.producer_id
        before = states.get(producer_id, b"")
        extension = _EXTENSIONS.get(len(before))
        if extension is None or header.attributes & _TRANSACTION_BITS:
            return None
        epoch, coordinator_epoch, last_sequence = extension.read(before)
        sequence = header.base_sequence
        if sequence != last_sequence + 1 or epoch != header.producer_epoch:
            return None
        if extension.has_free_place and _PACKED_MAY_SKIP in before:
            return None

        delta = header.last_offset_delta
        timestamp = header.max_timestamp
        del states[producer_id]  # It becomes the most recently used.
        states[producer_id] = extension.write(
            producer_id, epoch, timestamp, coordinator_epoch, NO_OFFSET, extension.batches_after,
            before[extension.kept],
            sequence, (sequence + delta) % SEQUENCES, base_offset + delta, delta, timestamp,
        )  # fmt: skip
        return before

    def drop(self, producer_id: int) -> None:
        """Forget a producer, if it is known."""
        if self._objects.pop(producer_id, None) is None:
            self._packed_states.pop(producer_id, None)

    def copy(self) -> ProducerTable:
        """Another table with the same producers."""
        other = ProducerTable()
        other._objects = dict(self._objects)
        other._packed_states = dict(self._packed_states)
        return other

    def in_transactions(self) -> dict[int, Producer]:
        """The producers with an open transaction."""
        return dict(self._objects)

    def older_than(self, timestamp: WallMs) -> list[int]:
        """Producers whose newest record is older than `timestamp`, and that have no open transaction."""
        read = _TIMESTAMP.unpack_from
        return [
            producer_id
            for producer_id, packed in self._packed_states.items()
            if read(packed, _TIMESTAMP_AT)[0] < timestamp
        ]

    def oldest(self, count: int) -> list[int]:
        """Return up to `count` of the least recently used producers that have no open transaction."""
        return list(islice(self._packed_states, count))

    def encode(self, offset: Offset, appendix: bytes = b"") -> bytes:
        """A snapshot of the state at log end `offset`, in order of last use, with a CRC-32C over everything before
        it."""
        head = _HEAD.pack(_MAGIC, offset, len(self))
        in_transactions = [_packed(producer_id, state) for producer_id, state in self._objects.items()]
        body = b"".join((head, *self._packed_states.values(), *in_transactions, appendix))
        return body + _CRC.pack(crc32c(body))


def is_intact(snapshot: bytes) -> bool:
    """Return whether the bytes are a complete producer snapshot with a valid CRC."""
    size = len(snapshot) - _CRC.size
    return (
        size >= _HEAD.size
        and snapshot[:4] == _MAGIC
        and crc32c(memoryview(snapshot)[:size]) == _CRC.unpack_from(snapshot, size)[0]
    )


def decode(snapshot: bytes) -> tuple[Offset, ProducerTable] | None:
    """Decode a snapshot into its offset and its producer table. Returns None if the data is torn, damaged, or not a
    snapshot; the snapshot is then treated as missing (KAFKA-9892)."""
    if not is_intact(snapshot):
        return None
    _, offset, count = _HEAD.unpack_from(snapshot)
    at = _HEAD.size
    table = ProducerTable()
    for _ in range(count):
        producer_id, _, _, _, txn_first, batches = _ENTRY.unpack_from(snapshot, at)
        end = at + _ENTRY.size + batches * _SEEN.size
        if txn_first == NO_OFFSET:
            table._packed_states[producer_id] = snapshot[at:end]
        else:
            table._objects[producer_id] = unpacked(snapshot[at:end])
        at = end
    table.appendix = snapshot[at : -_CRC.size]
    return offset, table


def _packed(producer_id: int, state: Producer) -> bytes:
    epoch, batches, timestamp, coordinator_epoch, txn_first = state
    head = _ENTRY.pack(producer_id, epoch, timestamp, coordinator_epoch, txn_first, len(batches))
    return head + b"".join(starmap(_SEEN.pack, batches))


@lru_cache(maxsize=1)  # An append looks its producer up twice: to check the batch, and to be able to undo it.
def unpacked(packed: bytes) -> Producer:
    """Return the state that these bytes of a snapshot hold."""
    _, epoch, timestamp, coordinator_epoch, txn_first, _ = _ENTRY.unpack_from(packed)
    batches = tuple([made(BatchMetadata, seen) for seen in _SEEN.iter_unpack(packed[_ENTRY.size :])])
    return made(Producer, (epoch, batches, timestamp, coordinator_epoch, txn_first))
