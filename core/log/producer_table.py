"""This module stores the producer states of one partition, in memory and as a snapshot.

`producers` has the rules that check a batch against a state.

Invariant: only the few most recently used producers are Python objects; the others are held as the bytes that they have
in a snapshot. So a million idle producers take 250 MB at most, and a snapshot does not have to pack them.
"""

import struct
from collections.abc import Iterator, Mapping
from functools import lru_cache
from itertools import chain, islice, starmap
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.types import NO_OFFSET, Offset, WallMs, made

UNPACKED_MAX: Final = 16
"""The number of producers of a partition that are kept as objects. The others are packed into bytes, unless they have
an open transaction."""

_HEAD: Final = struct.Struct(">4sqi")
_ENTRY: Final = struct.Struct(">qhqiqb")
_SEEN: Final = struct.Struct(">iiqiq")
_CRC: Final = struct.Struct(">I")
_MAGIC: Final = b"OPS1"
_TIMESTAMP: Final = struct.Struct(">q")
_TIMESTAMP_AT: Final = 10


class BatchMetadata(NamedTuple):
    """One batch of a producer, with the fields by which a retry is recognised."""

    first_sequence: int
    last_sequence: int
    last_offset: Offset
    offset_delta: int
    timestamp: WallMs


class Producer(NamedTuple):
    """The state of one producer id.  `batches` are in order, the newest last."""

    epoch: int
    batches: tuple[BatchMetadata, ...]
    timestamp: WallMs
    coordinator_epoch: int = -1
    txn_first: Offset = NO_OFFSET
    """First offset of the open transaction in this partition, or -1."""


class ProducerTable(Mapping[int, Producer]):
    """The table maps producer ids to states. It is ordered by last use, the least recently used first; producers with
    an open transaction are exempt from that order."""

    __slots__ = ("_objects", "_packed_states", "_unpacked_max", "appendix")

    def __init__(self, unpacked_max: int = UNPACKED_MAX) -> None:
        self._unpacked_max = unpacked_max
        self._objects: dict[int, Producer] = {}
        """The producers that are held as objects: the recently used ones, and all with an open transaction."""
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
            return _unpacked(packed)
        return state

    def put(self, producer_id: int, state: Producer) -> bool:
        """Store a producer's state, and mark it as the most recently used. Returns whether the producer is new."""
        unpacked = self._objects
        new = unpacked.pop(producer_id, None) is None and self._packed_states.pop(producer_id, None) is None
        unpacked[producer_id] = state
        if len(unpacked) > self._unpacked_max:
            self._pack_oldest()
        return new

    def pack_all(self) -> None:
        """Pack the states of all producers without an open transaction into bytes, to save memory. A state is unpacked
        when it is used again."""
        for _ in range(len(self._objects)):
            self._pack_oldest()

    def _pack_oldest(self) -> None:
        """Pack the least recently used producer state into bytes. If the producer has an open transaction, its state
        stays an object and becomes the most recently used instead."""
        unpacked = self._objects
        oldest = next(iter(unpacked))
        state = unpacked.pop(oldest)
        if state.txn_first == NO_OFFSET:
            self._packed_states[oldest] = _packed(oldest, state)
        else:
            unpacked[oldest] = state

    def drop(self, producer_id: int) -> None:
        """Forget a producer, if it is known."""
        if self._objects.pop(producer_id, None) is None:
            self._packed_states.pop(producer_id, None)

    def copy(self) -> "ProducerTable":
        """Another table with the same producers."""
        other = ProducerTable(self._unpacked_max)
        other._objects = dict(self._objects)
        other._packed_states = dict(self._packed_states)
        return other

    def in_transactions(self) -> dict[int, Producer]:
        """The producers with an open transaction."""
        return {producer_id: state for producer_id, state in self._objects.items() if state.txn_first != NO_OFFSET}

    def older_than(self, timestamp: WallMs) -> list[int]:
        """Producers whose newest record is older than `timestamp`, and that have no open transaction."""
        read = _TIMESTAMP.unpack_from
        expired = [
            producer_id
            for producer_id, packed in self._packed_states.items()
            if read(packed, _TIMESTAMP_AT)[0] < timestamp
        ]
        for unpacked_id, state in self._objects.items():
            if state.timestamp < timestamp and state.txn_first == NO_OFFSET:
                expired.append(unpacked_id)
        return expired

    def oldest(self, count: int) -> list[int]:
        """Return up to `count` of the least recently used producers that have no open transaction."""
        idle = (producer_id for producer_id, state in self._objects.items() if state.txn_first == NO_OFFSET)
        return list(islice(chain(self._packed_states, idle), count))

    def encode(self, offset: Offset, appendix: bytes = b"") -> bytes:
        """A snapshot of the state at log end `offset`, in order of last use, with a CRC-32C over everything before
        it."""
        head = _HEAD.pack(_MAGIC, offset, len(self))
        unpacked = [_packed(producer_id, state) for producer_id, state in self._objects.items()]
        body = b"".join((head, *self._packed_states.values(), *unpacked, appendix))
        return body + _CRC.pack(crc32c(body))


def is_whole(snapshot: bytes) -> bool:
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
    if not is_whole(snapshot):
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
            table._objects[producer_id] = _unpacked(snapshot[at:end])
        at = end
    table.appendix = snapshot[at : -_CRC.size]
    return offset, table


def _packed(producer_id: int, state: Producer) -> bytes:
    epoch, batches, timestamp, coordinator_epoch, txn_first = state
    head = _ENTRY.pack(producer_id, epoch, timestamp, coordinator_epoch, txn_first, len(batches))
    return head + b"".join(starmap(_SEEN.pack, batches))


@lru_cache(maxsize=1)  # An append looks its producer up twice: to check the batch, and to be able to undo it.
def _unpacked(packed: bytes) -> Producer:
    _, epoch, timestamp, coordinator_epoch, txn_first, _ = _ENTRY.unpack_from(packed)
    batches = tuple([made(BatchMetadata, seen) for seen in _SEEN.iter_unpack(packed[_ENTRY.size :])])
    return made(Producer, (epoch, batches, timestamp, coordinator_epoch, txn_first))
