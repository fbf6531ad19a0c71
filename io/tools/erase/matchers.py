"""This module decides which records are to be erased, by their keys or by their offsets.

Invariant: a record that may be a match, but cannot be decoded, is counted in `Matcher.problems`.
"""

import re
from abc import ABC, abstractmethod
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from operator import attrgetter
from typing import Any

from odradek.core.records.read import Record
from odradek.core.types import Buffer
from odradek.io.base.errors import Failed
from odradek.io.client import TopicPartition
from odradek.io.client.unpack import in_pieces, unpacked
from odradek.io.tools.values.decoders import Decoders, SchemaDecode
from odradek.io.tools.values.losses import Losses, location
from odradek.io.tools.values.model import Decoded, Part, RegistryDown, Undecodable, parse_json
from odradek.io.tools.values.names import AUTO, window_parts

KEY_SCHEMA_HEADER = b"__key_schema_id"
NOT_TEXT = "the key is no text: name its schema registry with --registry, or its format with --key-decoder"
CACHED_KEYS = 4096
CONTROL_BYTE = re.compile(rb"[\x00-\x08\x0e-\x1f]")


class Matcher(ABC):
    """The choice of the records to erase."""

    allows_compaction = False
    """Whether this matcher may be used on a compacted topic. Its replicas have different old values, so only a key
    chooses the same data on all of them."""

    @abstractmethod
    def find(self, partition: TopicPartition, batches: Sequence[Buffer], start: int) -> Iterator[Record]:
        """Yield the matches from the offset `start` on, in order. They need only their offsets, unless the matcher
        `allows_compaction`. Raises `ClientError` if a batch cannot be unpacked, and `Failed` if no search can
        succeed."""

    def span(self, log: range) -> range:
        """Return the offsets of a log that must be read. Raises `Failed`."""
        return log

    def covers(self, offsets: range) -> bool:
        """Whether all records at these offsets match, whatever they contain."""
        return False

    def may_match(self, offsets: range) -> bool:
        """Whether any record at these offsets can match."""
        return True

    def restarts(self) -> bool:
        """Call this after the last batch. If it returns True, discard the matches and repeat the search."""
        return False

    def problems(self) -> list[str]:
        """Return a sentence for each reason why matches may have been missed."""
        return []


class KeyMatcher(Matcher):
    """The records whose key is `wanted`: as it is stored, or as a decoder shows it. The fields of a JSON object may
    have any order, and a windowed key of Kafka Streams matches in all its windows."""

    allows_compaction = True

    def __init__(self, wanted: bytes, decoder: str, by_schema: SchemaDecode | None) -> None:
        self._wanted = wanted
        self._text = wanted.decode(errors="replace")
        self._value = _json_or_text(self._text)
        self._decoder = decoder
        self._by_schema = by_schema
        self._undecoded = Losses()
        self._is_match = lru_cache(CACHED_KEYS)(self._decodes_to_wanted)

    def find(self, partition: TopicPartition, batches: Sequence[Buffer], start: int) -> Iterator[Record]:
        compares_bytes = self._decoder == AUTO and not isinstance(self._value, dict)
        for piece in (piece for batch in batches for piece in in_pieces(partition, batch, start)):
            records = piece.records
            # If all keys are plain text, comparing their bytes is enough, which is much faster than decoding each.
            are_plain = compares_bytes and _is_text(b"\n".join(filter(None, records.keys)))
            for index, (key, headers) in enumerate(zip(records.keys, records.headers, strict=True)):
                schema_id = dict(headers).get(KEY_SCHEMA_HEADER) if headers else None
                if key == self._wanted:
                    yield records[index]
                elif key is not None and (schema_id or not are_plain):
                    try:
                        if self._is_match(partition.topic, key, schema_id):
                            yield records[index]
                    except RegistryDown as error:
                        raise Failed(str(error)) from None
                    except Undecodable as error:
                        self._undecoded.add_undecoded(str(error), [location(*partition, records.offsets[index])])

    def problems(self) -> list[str]:
        return self._undecoded.sentences()

    def _decodes_to_wanted(self, topic: str, key: bytes, schema_id: bytes | None) -> bool:
        """Whether a key with other bytes is the wanted one once it is decoded. Raises `Undecodable`."""
        part = Part(topic, is_key=True, data=key, headers=[(KEY_SCHEMA_HEADER, schema_id)] if schema_id else ())
        decoded = Decoders(key=self._decoder).decode(part, self._by_schema)
        if decoded is not None:
            return self._is_wanted(decoded)
        # A binary key that nothing decodes is a problem. Otherwise `--key 7` would find nothing among the keys of
        # Java's LongSerializer, and report success.
        if self._decoder == AUTO and (schema_id or not _is_text(key)):
            raise Undecodable(NOT_TEXT)
        return isinstance(self._value, dict) and _json_or_text(key.decode(errors="replace")) == self._value

    def _is_wanted(self, decoded: Decoded) -> bool:
        values = [decoded.value, decoded.value["key"]] if window_parts(self._decoder) else [decoded.value]
        return any(value == (self._text if isinstance(value, str) else self._value) for value in values)


class OffsetMatcher(Matcher):
    """The records at these offsets. The ranges are sorted, and neither overlap nor touch."""

    def __init__(self, offsets: Sequence[range]) -> None:
        self._offsets = offsets

    def span(self, log: range) -> range:
        first, end = self._offsets[0].start, self._offsets[-1].stop
        if end > log.stop:
            raise Failed(f"the partition has no offset {end - 1}: its records end before {log.stop}")
        return range(max(first, log.start), end)

    def covers(self, offsets: range) -> bool:
        chosen = self._last_before(offsets.stop)
        return chosen.start <= offsets.start and offsets.stop <= chosen.stop

    def may_match(self, offsets: range) -> bool:
        return offsets.start < self._last_before(offsets.stop).stop

    def find(self, partition: TopicPartition, batches: Sequence[Buffer], start: int) -> Iterator[Record]:
        records = (record for batch in batches for record in unpacked(partition, batch, start, omit=True))
        return (record for record in records if record.offset in self._last_before(record.offset + 1))

    def _last_before(self, end: int) -> range:
        """Return the last of the ranges that begin before the offset `end`, or an empty one."""
        count = bisect_left(self._offsets, end, key=attrgetter("start"))
        return self._offsets[count - 1] if count else range(0)


def _is_text(data: bytes) -> bool:
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return CONTROL_BYTE.search(data) is None


def _json_or_text(text: str) -> Any:
    with suppress(ValueError, RecursionError):
        return parse_json(text)
    return text
