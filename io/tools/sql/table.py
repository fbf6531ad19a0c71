"""This module decodes and masks the records of one topic, turns them into Arrow batches, and learns the topic's columns
from them.

Invariant: every record becomes a row. A value that does not decode has NULL in its fields, and is counted.
"""

import json
from collections.abc import Callable, Container, Sequence
from copy import copy

import duckdb
import numpy as np
from arro3.core import Array, DataType, Field, RecordBatch, Schema, Table

from odradek.core.records.read import Record
from odradek.io.client import TopicPartition
from odradek.io.client.columns import RecordColumns
from odradek.io.tools.sql.arrays import Headers, RecordArrays
from odradek.io.tools.sql.blobs import BYTES, Blobs, nulls
from odradek.io.tools.sql.database import QueryError
from odradek.io.tools.sql.known import KnownDocuments
from odradek.io.tools.sql.shapes import RecordDecoder, Shape, columns, identifier, merged, of_structure

Mask = Callable[[str, Record], Record]

NUMBER, FLAG = DataType.int64(), DataType.bool()
RAW = {"p": NUMBER, "o": NUMBER, "t": NUMBER, "k": BYTES, "v": BYTES, "h": DataType.large_string(), "typed": FLAG}
SCHEMA = Schema([Field(name, kind) for name, kind in RAW.items()])
PLACES_SHOWN, REASONS_MAX = 5, 20
FRAME_BYTE_MAX = 1
"""A key or a value names its schema in a header, or begins with 0 or 1."""
NO_REGISTRY = "the value begins with the id of a schema, and no registry is named"
NO_OBJECT = "the value is not a JSON object"

STRUCTURES = """
select try(json_structure(decode(v))), v[1:1] = '\\x00'::blob, count(*), min(o, 5)
from batch where v is not null and not typed group by all order by min(o)"""
EMPTY_OBJECT = '"JSON"'
STRUCTURE_OF_ALL = "select json_structure($1), json_array_length($1)"
META_COLUMNS = """
coalesce(try(decode(k)), k::varchar) as _key, coalesce(try(decode(v)), v::varchar) as _value,
coalesce(h, '{}')::json::map(varchar, varchar) as _headers, p::integer as _partition, o as _offset,
case when t >= 0 then try(make_timestamptz(t * 1000)) end as _timestamp"""


class Problems:
    """The records that could not be read, by reason.  `strict`: the first one raises `QueryError`."""

    def __init__(self, strict: bool = False) -> None:
        self._strict = strict
        self._found: dict[str, tuple[int, list[str]]] = {}

    def add(self, reason: str, place: TopicPartition, offsets: Sequence[int], count: int = 1) -> None:
        places = [f"{place.topic}:{place.partition}@{offset}" for offset in offsets]
        if self._strict:
            raise QueryError(f"the record {places[0]} does not decode: {reason}")
        if reason not in self._found and len(self._found) >= REASONS_MAX:
            reason = "other reasons"
        before, shown = self._found.get(reason, (0, []))
        self._found[reason] = before + count, (shown + places)[:PLACES_SHOWN]

    def sentences(self) -> list[str]:
        return [
            f"{count} record{'s' * (count > 1)} did not decode ({', '.join(at)}{', …' * (count > len(at))}): {reason}"
            for reason, (count, at) in self._found.items()
        ]


class TopicTable:
    """One topic as a table. `scratch` is a database that runs no other query."""

    def __init__(
        self, topic: str, scratch: duckdb.DuckDBPyConnection, decoder: RecordDecoder | None, mask: Mask | None = None
    ) -> None:
        self.topic = topic
        self.fields: dict[str, Shape] = {}
        """The shape of each field of the values. It grows with the records that `batch` sees."""
        self._scratch = scratch
        self._decoder = decoder
        self._mask = mask
        self._known: KnownDocuments | None = None
        for shape in decoder.shapes(topic) if decoder else ():
            self._learn(shape)

    def select(self, source: str, likely: Container[str] | None = None) -> str:
        """The query for all columns, on a table of batches.  It is fastest for those in `likely`."""
        structs, expressions = columns(self.fields, "decode(v)", likely)
        parsed = "".join(f", {value} as {name}" for name, value in structs.items())
        named = "".join(f"{value} as {identifier(name)}, " for name, value in expressions.items())
        return f"select {named}{META_COLUMNS} from (select *{parsed} from {source})"

    def batch(self, place: TopicPartition, records: RecordArrays, problems: Problems) -> RecordBatch:
        """The Arrow batch for records of one partition; there must be at least one."""
        typed = np.zeros(records.size, np.bool_)
        decoder = self._decoder if self._decoder is not None and _may_have_schema(records) else None
        if decoder is not None or self._mask is not None:
            plain = records.as_columns()
            if decoder is not None:
                plain, typed[:] = self._decoded(decoder, place, plain, problems)
            if self._mask is not None:
                plain = RecordColumns([self._mask(self.topic, record) for record in plain])
            records = RecordArrays.of(plain)
        numbers = np.full(records.size, place.partition, np.int64), records.offsets, records.timestamps
        values, flags = records.values.as_arrow(), Array(typed.view(np.uint8)).cast(FLAG)
        others = [records.keys.as_arrow(), values, _header_texts(records.headers), flags]
        batch = RecordBatch.from_arrays([*map(Array, numbers), *others], schema=SCHEMA)
        if not typed.all() and (typed.any() or not (self._is_known(values) or self._learned_at_once(records.values))):
            self._inspect(place, batch, problems)
        return batch

    def _decoded(
        self, decoder: RecordDecoder, partition: TopicPartition, records: RecordColumns, problems: Problems
    ) -> tuple[RecordColumns, list[bool]]:
        """The records with JSON for what has a schema, and which values need no inspection."""
        result, last = copy(records), None
        result.values, shapes = decoder.decode_quickly(records)
        typed = [value is not None for value in result.values]
        for shape in shapes:
            self._learn(shape)
        for number in [number for number, done in enumerate(typed) if not done]:
            value = records.values[number]
            try:
                if value is not None and (decoded := decoder.decode(value, records.headers[number], False)):
                    value, typed[number] = decoded.document, decoded.shape is not None
                    if decoded.shape is not None and decoded.shape is not last:
                        self._learn(last := decoded.shape)
            except ValueError as error:
                reason = "its schema does not read it" if self._mask else str(error)
                problems.add(reason, partition, [records.offsets[number]])
                value, typed[number] = b"" if self._mask else value, True  # A mask cannot find fields in raw bytes.
            result.values[number] = value
        if any(records.keys):
            pairs = zip(records.keys, records.headers, strict=True)
            result.keys = [key and self._key(decoder, key, headers) for key, headers in pairs]
        return result, typed

    def _key(self, decoder: RecordDecoder, key: bytes, headers: Sequence[tuple[bytes, bytes | None]]) -> bytes:
        try:
            decoded = decoder.decode(key, headers, True)
        except ValueError:  # A binary number can look like the id of a schema.
            return b"" if self._mask else key
        if decoded is None:
            return key
        is_text = decoded.document.startswith(b'"')
        return str(json.loads(decoded.document)).encode(errors="replace") if is_text else decoded.document

    def _is_known(self, values: Array) -> bool:
        """Whether the values are surely JSON objects from which there is nothing to learn."""
        if self.fields and (self._known is None or self._known.fields != self.fields):
            self._known = KnownDocuments(self.fields)
        return self._known is not None and self._known.accepts(values)

    def _learned_at_once(self, values: Blobs) -> bool:
        """Learn the fields of values that are all JSON objects, at half the cost of `_inspect`."""
        present = [value for value in values.as_list() if value is not None]
        if not present or min(present) < b"{" or max(present) >= b"|":
            return not present
        try:
            text = (b"[%b]" % b",".join(present)).decode()
            ((structure, count),) = self._scratch.execute(STRUCTURE_OF_ALL, [text]).fetchall()
            (fields,) = json.loads(structure)
        except (duckdb.InvalidInputException, ValueError, RecursionError):
            return False
        if not isinstance(fields, dict) or count != len(present):
            return False
        self._learn(of_structure(fields))
        return True

    def _inspect(self, partition: TopicPartition, batch: RecordBatch, problems: Problems) -> None:
        self._scratch.register("batch", Table.from_batches([batch]))
        others = []
        for structure, framed, count, offsets in self._scratch.execute(STRUCTURES).fetchall():
            if structure is not None and structure.startswith("{"):
                try:
                    self._learn(of_structure(json.loads(structure)))
                except RecursionError:
                    problems.add("the value is nested too deeply", partition, offsets, count)
            elif structure != EMPTY_OBJECT:
                others.append((framed, count, offsets))
        for framed, count, offsets in others:
            if framed and self._decoder is None:
                problems.add(NO_REGISTRY, partition, offsets, count)
            elif self.fields:
                problems.add(NO_OBJECT, partition, offsets, count)

    def _learn(self, shape: Shape) -> None:
        if isinstance(shape, dict):
            fields = merged(self.fields, shape)
            assert isinstance(fields, dict)
            self.fields = fields


def _may_have_schema(records: RecordArrays) -> bool:
    firsts = records.keys.first_bytes(), records.values.first_bytes()
    return any(records.headers) or any((some <= FRAME_BYTE_MAX).any() for some in firsts)


def _header_texts(headers: list[Headers]) -> Array:
    if not any(headers):
        return nulls(len(headers), RAW["h"])
    texts = {some: _as_object(some) if some else None for some in dict.fromkeys(headers)}
    return Array(list(map(texts.__getitem__, headers)), RAW["h"])


def _as_object(headers: Headers) -> str:
    return json.dumps({_text(name): None if value is None else _text(value) for name, value in headers})


def _text(data: bytes) -> str:
    return data.decode(errors="backslashreplace")
