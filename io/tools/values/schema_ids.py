"""This module collects the schema ids that the records of a topic name, for tools that move them to another cluster.

In Confluent's format a key or value begins with a zero byte and an id, or with a one and a guid. A header can hold them
instead. Binary data may begin in the same way by chance, so an id is only a candidate until a registry confirms it.

Invariant: a `TopicScan` has a bounded size, and never fails on a batch that cannot be read.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from odradek.core.features.schema_validation.registry import schema_id_in
from odradek.core.records.batch import parse
from odradek.core.types import Buffer
from odradek.io.client import TopicPartition
from odradek.io.client.columns import RecordColumns
from odradek.io.client.errors import ClientError
from odradek.io.client.unpack import in_pieces

LONG_BYTES = 8
BINARY_KEY_BYTES = (LONG_BYTES, 12, 16, 20, 24)
"""The sizes of common binary keys, whose first bytes may look like a schema id by chance: Java's long and double, a
UUID, and an int or a long followed by the times of a Kafka Streams window."""

PREFIXES_MAX = 10_000
"""The most different prefixes that are kept for a topic. Only binary data has more."""
LIKELY_ID_MAX = 1 << 24
SAMPLE_BYTES = 256 * 1024
SAMPLE_ONE_IN = 50
"""A sample has the first `SAMPLE_BYTES` of a topic, and this share of the rest."""


class NamedSchema(NamedTuple):
    """A schema that the keys or the values of a topic seem to name."""

    part: str
    """Either "key" or "value"."""
    id: int | str
    """A number, or the text of a guid."""
    may_be_number: bool
    """Whether all data with this id has the size of a binary number."""
    is_likely: bool
    """Whether the data is taken to have a schema even if no registry knows the id."""


class _Prefix(NamedTuple):
    part: str
    data: bytes
    may_be_number: bool = False
    is_header: bool = False


class TopicScan:
    """The schema ids in those records of one topic that were added."""

    def __init__(self) -> None:
        self._prefixes: Counter[_Prefix] = Counter()
        self._counts: Counter[str] = Counter()
        """How many keys and values were not empty."""
        self._sample_budget = SAMPLE_BYTES

    def is_sampled(self, batch_bytes: int) -> bool:
        """Whether the next batch, which has this size, belongs to a sample of the topic."""
        self._sample_budget += batch_bytes // SAMPLE_ONE_IN
        if self._sample_budget <= 0:
            return False
        self._sample_budget -= batch_bytes
        return True

    def add_batch(self, partition: TopicPartition, batch: Buffer) -> None:
        if not parse(batch).is_control:
            with suppress(ClientError):  # The code that needs the records reports this.
                for piece in in_pieces(partition, batch, omit=True):
                    self.add(piece.records)

    def add(self, records: RecordColumns) -> None:
        self._add_column("key", records.keys, BINARY_KEY_BYTES)
        self._add_column("value", records.values, (LONG_BYTES,))
        for headers in filter(None, records.headers):
            for name, data in headers:
                if data and name in (b"__key_schema_id", b"__value_schema_id"):
                    part = "key" if name == b"__key_schema_id" else "value"
                    self._count(_Prefix(part, data[:17] if data[0] else data[:5], is_header=True), 1)

    def _add_column(self, part: str, column: Sequence[bytes | None], binary_sizes: tuple[int, ...]) -> None:
        present = list(filter(None, column))
        self._counts[part] += len(present)
        found = [(data[:17] if data[0] else data[:5], len(data) in binary_sizes) for data in present if data[0] < 2]
        for (data, may_be_number), count in Counter(found).items():
            self._count(_Prefix(part, data, may_be_number), count)

    def _count(self, prefix: _Prefix, count: int) -> None:
        if prefix in self._prefixes or len(self._prefixes) < PREFIXES_MAX:
            self._prefixes[prefix] += count

    def schemas(self) -> Iterator[NamedSchema]:
        """Yield each candidate. Few records of random bytes begin with a small id, so a prefix is likely to be an id if
        at least a tenth of the data has one."""
        candidates = [(prefix, found) for prefix in self._prefixes if (found := schema_id_in(prefix.data))]
        plausible = {
            prefix
            for prefix, found in candidates
            if isinstance(found, int) and 0 < found < LIKELY_ID_MAX and not prefix.may_be_number
        }
        with_id: Counter[str] = Counter()
        for prefix in plausible:
            with_id[prefix.part] += self._prefixes[prefix]
        for prefix, found in candidates:
            is_common = prefix in plausible and 10 * with_id[prefix.part] >= self._counts[prefix.part]
            yield NamedSchema(prefix.part, found, prefix.may_be_number, prefix.is_header or is_common)
