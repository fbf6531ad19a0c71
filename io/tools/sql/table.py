"""This module turns the records of one topic into Arrow batches, and learns the topic's SQL columns from them.

The columns follow from the shape of the values: the names and types of their JSON fields. Most batches have no new
field or type, which one regular expression proves (`known.py`). DuckDB finds the shapes in the other batches. Python
parses single values only where DuckDB's result is not exact enough (`inference.py`).

Invariant: every record becomes a row. After `TopicTable.batch`, the types in `TopicTable.fields` hold each value of the
batch exactly, or the value is counted for a warning.
"""

import json
from codecs import BOM_UTF8
from collections.abc import Container, Sequence
from typing import Any

import duckdb
import numpy as np
import re2  # type: ignore[import-untyped]
from arro3.core import Array, DataType, Field, RecordBatch, Schema, Table

from odradek.core.records.fields import Headers
from odradek.io.client import TopicPartition
from odradek.io.client.columns import RecordColumns
from odradek.io.tools.sql import inference
from odradek.io.tools.sql.arrays import RecordArrays
from odradek.io.tools.sql.blobs import BYTES, Blobs, nulls
from odradek.io.tools.sql.documents import (
    TYPED_DECODERS,
    DocumentReader,
    Documents,
    Mask,
    Origin,
    Problems,
    RecordDecoder,
    locations,
)
from odradek.io.tools.sql.known import KnownDocuments
from odradek.io.tools.values.connect import HINT
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.model import Loss
from odradek.io.tools.values.names import AUTO, window_parts
from odradek.io.tools.values.schemas import ValueSchema
from odradek.io.tools.values.shapes import (
    BRANCH,
    FIELDS_MAX,
    TEXT,
    UNKNOWN,
    Shape,
    column_names,
    columns,
    field_json,
    identifier,
    merged,
    of_structure,
    parsed_as,
    sql_type,
)
from odradek.io.tools.values.windows import MEMBERS, SUFFIXES

__all__ = ["SCHEMA", "Mask", "Problems", "TopicTable"]

NUMBER = DataType.int64()
RAW = {"p": NUMBER, "o": NUMBER, "t": NUMBER, "k": BYTES, "v": BYTES, "h": DataType.large_string(), "d": BYTES}
RAW["e"] = DataType.large_string()
"""The columns of an Arrow batch of records: partition, offset, timestamp, key, value, and headers as JSON. `d` is the
JSON from which the SQL columns are read; it is null if they are read from the value itself. `e` is the event type."""
SCHEMA = Schema([Field(name, kind) for name, kind in RAW.items()])
DOCUMENT = "decode(coalesce(d, v))"
BLOCK_RECORDS = 256
FRAME_BYTE_MAX = 1
"""The highest first byte of a key or value that begins with a reference to its schema. Otherwise the schema can only be
named in a header."""
NO_REGISTRY = "the value begins with the id of a schema, and no registry is named"
NO_OBJECT = "the value is not a JSON object"

STRUCTURES = """
select try(json_structure(decode(v))), v[1:1] = '\\x00'::blob, try(regexp_matches(decode(v), $1)), list(n order by n)
from documents group by all order by min(n)"""
UNCLEAR = '"JSON"'
"""In a result of DuckDB's `json_structure`, this text stands for an empty object, or for values of different types."""
STRUCTURE_OF_ALL = "select json_structure($1), json_array_length($1)"
META_COLUMNS = """
coalesce(h, '{}')::json::map(varchar, varchar) as _headers, p::integer as _partition, o as _offset,
case when t >= 0 then try(make_timestamptz(t * 1000)) end as _timestamp"""


class TopicTable:
    """One topic as a SQL table, whose columns are learned from its schemas and records. `scratch` is a DuckDB
    connection that runs no other query. `fields` are columns that exist already, as in the files of an export: they
    come before the learned columns, and so keep their names."""

    def __init__(
        self,
        topic: str,
        scratch: duckdb.DuckDBPyConnection,
        decoder: RecordDecoder | None,
        mask: Mask | None = None,
        decoders: Decoders = Decoders(),  # noqa: B008 - it is immutable
        fields: dict[str, Shape] | None = None,
    ) -> None:
        self.topic = topic
        self.reader = DocumentReader(topic, decoder, decoders, mask)
        self.fields: dict[str, Shape] = {}
        """The type of each top-level field of the records' values, by name. When `batch` sees a new field or type, the
        dict is replaced by a new one."""
        self.watched: Shape = UNKNOWN
        """The fields whose SQL type was chosen to fit the size of particular values. When this changes, the earlier
        records must be read again, because they were checked against other types."""
        self.is_inferred = False
        """Whether a value without a complete schema was seen, so that further records may have further fields."""
        self.event_types: list[str] = []
        """The first two event types that records have had. With the second, the table gets the column `_type`."""
        self.shows_event_type = False
        """Whether the table gets the column `_type` already with the first event type."""
        self._expects_other_types = False
        self._needs_connect = False
        self._checked: Shape = UNKNOWN
        """The fields in which a value can be too large or too precise for the field's SQL type, so that each value must
        be checked."""
        self._scratch = scratch
        self._has_registry = decoder is not None
        self._known: KnownDocuments | None = None
        self._learn(fields or {})
        self.look_up_schemas()

    @property
    def may_learn(self) -> bool:
        """Whether further records of the schemas that were seen can change the columns."""
        return self.is_inferred or self._checked != UNKNOWN or self._expects_other_types

    def look_up_schemas(self) -> None:
        """Learn the columns of the schemas that are registered for the topic now."""
        for schema in self.reader.value_schemas.registered(self.topic) if self.reader.value_schemas else ():
            self._declare(schema)

    def hints(self) -> list[str]:
        """Advice on a decoder that would give better columns for the records that were read."""
        schema = self.fields.get("schema")
        has_envelopes = isinstance(schema, dict) and "type" in schema and self.fields.keys() == {"schema", "payload"}
        if self.reader.decoders.value == AUTO and (has_envelopes or self._needs_connect):
            return [f"{self.topic} has data of Kafka Connect: {HINT}"]
        return []

    def add_event_type(self, name: str) -> None:
        if name not in self.event_types and len(self.event_types) < 2:
            self.event_types.append(name)
        if self.shows_event_type or len(self.event_types) > 1:
            self._learn({BRANCH: TEXT})

    def select(self, source: str, likely: Container[str] | None = None, unknown: str = TEXT) -> str:
        """Return the SQL query that selects all columns of the topic from `source`, a table of Arrow batches. The query
        is fastest for the columns named in `likely`. `unknown` is the SQL type of a field that has only been null."""
        structs, expressions = columns(self.fields, DOCUMENT, likely, unknown)
        if BRANCH in self.fields and sql_type(self.fields[BRANCH], unknown) == TEXT:
            name = column_names(self.fields)[BRANCH]
            expressions[name] = f"coalesce({expressions[name]}, e)"
        parsed = "".join(f", {value} as {name}" for name, value in structs.items())
        named = "".join(f"{value} as {identifier(name)}, " for name, value in expressions.items())
        key, value = _whole("k", self.reader.decoders.key), _whole("v", self.reader.decoders.value)
        return f"select {named}{key} as _key, {value} as _value, {META_COLUMNS} from (select *{parsed} from {source})"

    def batch(self, partition: TopicPartition, records: RecordArrays, problems: Problems) -> RecordBatch:
        """The Arrow batch for records of one partition; there must be at least one."""
        if self.reader.is_needed(lambda: _may_have_schema(records)):
            return self.batch_of(partition, self.reader.read(partition, records.as_columns(), problems), problems)
        values = records.values.as_arrow()
        documents = Documents(RecordColumns(), {}, [], [])
        if not self._is_known(values):
            documents = documents._replace(records=records.as_columns())
            self._infer(partition, documents, list(range(records.size)), problems)
        self.is_inferred |= bool(records.values.present.any())
        return _batch(partition, records, values, documents.columns, [], problems)

    def batch_of(
        self,
        partition: TopicPartition,
        documents: Documents,
        problems: Problems,
        event_types: list[str | None] | None = None,
    ) -> RecordBatch:
        """The Arrow batch for records that are decoded already. `event_types` replaces those of their schemas."""
        schemas = distinct(documents.schemas)
        names = {id(schema): _event_type(schema) for schema in schemas}
        for schema in schemas:
            self._declare(schema)
            self._needs_connect |= schema.needs_connect
            self._expects_other_types |= schema.expects_other_types
            if event_types is None and (name := names[id(schema)]):
                self.add_event_type(name)
        event_types = event_types or list(map(names.get, map(id, documents.schemas)))
        records = RecordArrays.of(documents.records)
        values = records.values.as_arrow()
        origins = documents.origins
        self._check_declared(partition, documents, problems)
        self.is_inferred |= Origin.INFERRED in origins
        if Origin.INFERRED in origins and (
            any(not schema.is_partial for schema in schemas) or not self._is_known(values)
        ):
            indexes = [index for index, origin in enumerate(origins) if origin is Origin.INFERRED]
            self._infer(partition, documents, indexes, problems)
        return _batch(partition, records, values, documents.columns, event_types, problems)

    def count_misfits(
        self, partition: TopicPartition, batch: RecordBatch, fields: dict[str, Shape], problems: Problems
    ) -> None:
        """Count in `problems` the values of `batch` that a query rounds or leaves out because it uses the columns
        `fields`. Those were learned earlier, from a sample, and `self.fields` has grown since."""
        self._scratch.register("batch", Table.from_batches([batch]))
        for field in changed_fields(fields, self.fields):
            if problems.uses(field):
                content, kind = f"try({field_json(DOCUMENT, field)})", sql_type(self.fields[field], blob=TEXT)
                shown = parsed_as(content, sql_type(fields[field], blob=TEXT)) if field in fields else "null"
                differs = f"{parsed_as(f'to_json({shown})', kind)} is distinct from {parsed_as(content, kind)}"
                if field == BRANCH and field not in fields:
                    differs += " or e is not null"
                offsets = [row[0] for row in self._scratch.execute(f"select o from batch where {differs}").fetchall()]
                if offsets:
                    reason = (
                        f"field {field} is missing or rounded: the sample did not show it so; use a larger --sample"
                    )
                    problems.add_inexact(reason, locations(partition, offsets), len(offsets))

    def _declare(self, schema: ValueSchema) -> None:
        self._learn(schema.shape)

    def _check_declared(self, partition: TopicPartition, documents: Documents, problems: Problems) -> None:
        """Check the values with a schema that may be too large or too precise for their columns."""
        origins = documents.origins
        if Origin.SCHEMA in origins or self.watched != UNKNOWN:
            for index, origin in enumerate(origins):
                shape = {Origin.SCHEMA: self._checked, Origin.SCHEMA_AND_ORDINARY: self.watched}.get(origin, UNKNOWN)
                if shape != UNKNOWN:
                    self._examine(partition, documents, index, problems, infer=False)

    def _is_known(self, values: Array) -> bool:
        """Return whether the values are certainly JSON objects that have no new field or type."""
        if self.fields and (self._known is None or self._known.fields is not self.fields):
            self._known = KnownDocuments(self.fields)
        return self._known is not None and self._known.accepts(values)

    def _infer(self, partition: TopicPartition, documents: Documents, indexes: list[int], problems: Problems) -> None:
        """Learn the fields of the values at `indexes`, and count those that are not JSON objects."""
        values = {index: value for index in indexes if (value := documents.records.values[index]) is not None}
        values = self._without_known(values)
        if not values or self._learned_at_once(list(values.values())):
            return
        for index, value in values.items():
            if value.startswith(BOM_UTF8):
                values[index] = documents.columns[index] = value.removeprefix(BOM_UTF8)
        arrays = [Array(np.array(list(values), np.int64)), Blobs.of(list(values.values())).as_arrow()]
        self._scratch.register("documents", Table.from_arrays(arrays, names=["n", "v"]))
        rejected: list[tuple[bool, list[int]]] = []
        for structure, framed, has_long_number, group in self._scratch.execute(
            STRUCTURES, [inference.LONG_NUMBER]
        ).fetchall():
            if structure is not None and structure.startswith("{"):
                self._infer_group(partition, documents, group, structure, has_long_number, problems)
            elif others := [index for index in group if values[index].translate(None, b" \t\r\n") != b"{}"]:
                rejected.append((framed, others))
        for framed, group in rejected:
            offsets = [documents.records.offsets[index] for index in group]
            if framed and not self._has_registry and self.reader.reads_schemas:
                problems.undecoded(NO_REGISTRY, partition, offsets)
            elif self.fields:
                problems.undecoded(NO_OBJECT, partition, offsets)

    def _without_known(self, values: dict[int, bytes]) -> dict[int, bytes]:
        """Leave out the blocks of values that have nothing new, so that one odd record does not slow down a batch."""
        if len(values) <= BLOCK_RECORDS:
            return values
        items = list(values.items())
        blocks = [dict(items[start : start + BLOCK_RECORDS]) for start in range(0, len(items), BLOCK_RECORDS)]
        unknown = [block for block in blocks if not self._is_known(Blobs.of(list(block.values())).as_arrow())]
        return {index: value for block in unknown for index, value in block.items()}

    def _infer_group(
        self,
        partition: TopicPartition,
        documents: Documents,
        group: list[int],
        structure: str,
        has_long_number: bool,
        problems: Problems,
    ) -> None:
        """Learn fields and types from the documents at the indexes `group`, for which DuckDB has reported the same JSON
        `structure`."""
        offsets = [documents.records.offsets[index] for index in group]
        try:
            members = json.loads(structure)
            is_clear = not has_long_number and UNCLEAR not in structure
            if is_clear:
                self._learn(of_structure(members))
            if not is_clear or self.watched != UNKNOWN:
                for index in group:
                    if not self._examine(partition, documents, index, problems, infer=not is_clear):
                        self._learn(of_structure(members))  # DuckDB also reads some text that is not quite JSON.
        except RecursionError:
            problems.undecoded("the value is nested too deeply", partition, offsets)
            return
        if any(problems.uses(name) for name in self._without_column(members)):
            reason = f"a field has no column: a table has at most {FIELDS_MAX}, and no NUL in a name; _value has it"
            problems.add_inexact(reason, locations(partition, offsets), len(offsets))

    def _without_column(self, members: dict[str, Any]) -> list[str]:
        return [name for name in members if name not in self.fields or "\0" in name]

    def _learned_at_once(self, values: list[bytes]) -> bool:
        """Learn the fields of values that are all ordinary JSON objects, at half the cost of grouping them."""
        joined = b"[%b]" % b",".join(values)
        if min(values) < b"{" or max(values) >= b"|" or re2.search(inference.LONG_NUMBER.encode(), joined):
            return False
        try:
            ((structure, count),) = self._scratch.execute(STRUCTURE_OF_ALL, [joined.decode()]).fetchall()
            (members,) = json.loads(structure)
        except duckdb.InvalidInputException, ValueError, RecursionError:
            return False
        if not isinstance(members, dict) or count != len(values) or UNCLEAR in structure:
            return False
        self._learn(of_structure(members))
        return self.watched == UNKNOWN and not self._without_column(members)

    def _examine(
        self, partition: TopicPartition, documents: Documents, index: int, problems: Problems, infer: bool
    ) -> bool:
        """Widen the column types until they hold the record value at `index`, and count in `problems` what they cannot
        hold. With `infer`, also learn its new fields and JSON types. Return False if the value is not JSON."""
        repeated: list[Loss] = []
        try:
            value = inference.parse(documents.columns.get(index) or documents.records.values[index] or b"", repeated)
        except ValueError:
            return False
        if infer:
            self._learn(inference.shape_of(value))
        losses: list[Loss] = []
        while self._learn(inference.needed(self._checked, value, (), losses)):
            losses.clear()
        if losses or repeated:
            problems.lost([*repeated, *losses], partition, documents.records.offsets[index])
        return True

    def _learn(self, shape: Shape) -> bool:
        """Merge a shape into `fields`, and return whether that has changed them."""
        if not isinstance(shape, dict) or shape == self.fields:
            return False
        fields = merged(self.fields, shape)
        assert isinstance(fields, dict)
        if fields == self.fields:
            return False
        self.fields = fields
        self.watched = inference.pruned(fields, watched_only=True)
        self._checked = inference.pruned(fields, watched_only=False)
        return True


def distinct(schemas: Sequence[ValueSchema | None]) -> list[ValueSchema]:
    """Each schema once, in the order of their first records."""
    return [schema for schema in dict(zip(map(id, schemas), schemas, strict=True)).values() if schema is not None]


def _event_type(schema: ValueSchema) -> str | None:
    """The value of the column `_type`, unless the records have a field of that name themselves."""
    if schema.event_type is None or (isinstance(schema.shape, dict) and BRANCH in schema.shape):
        return None
    return schema.event_type.encode(errors="backslashreplace").decode()


def changed_fields(before: dict[str, Shape], after: dict[str, Shape]) -> list[str]:
    """The fields whose column is new in `after`, or has another SQL type."""
    if before is after:
        return []
    return [name for name, shape in after.items() if name not in before or sql_type(before[name]) != sql_type(shape)]


def _whole(column: str, decoder: str) -> str:
    """Return the SQL expression for the column `_key` or `_value`, which shows a record's whole key or value. `column`
    has the bytes, and the name `decoder` determines the SQL type."""
    if decoder in TYPED_DECODERS:
        return f"try(decode({column})::{TYPED_DECODERS[decoder]})"
    if window := window_parts(decoder):
        times = {name: "INTEGER" if name == "sequence" else "TIMESTAMPTZ" for name in MEMBERS}
        members = {name: kind for name, kind in times.items() if name in SUFFIXES[window[0]][1]}
        return parsed_as(f"decode({column})", {"key": TYPED_DECODERS.get(window[1], TEXT), **members})
    return f"coalesce(try(decode({column})), {column}::varchar)"


def _batch(
    partition: TopicPartition,
    records: RecordArrays,
    values: Array,
    documents: dict[int, bytes],
    event_types: list[str | None],
    problems: Problems,
) -> RecordBatch:
    numbers = np.full(records.size, partition.partition, np.int64), records.offsets, records.timestamps
    others = Blobs.of(list(map(documents.get, range(records.size)))).as_arrow() if documents else None
    arrays = [records.keys.as_arrow(), values, _header_texts(partition, records, problems)]
    arrays.append(nulls(records.size, BYTES) if others is None else others)
    arrays.append(Array(event_types, RAW["e"]) if any(event_types) else nulls(records.size, RAW["e"]))
    return RecordBatch.from_arrays([*map(Array, numbers), *arrays], schema=SCHEMA)


def _may_have_schema(records: RecordArrays) -> bool:
    firsts = records.keys.first_bytes(), records.values.first_bytes()
    return any(records.headers) or any((some <= FRAME_BYTE_MAX).any() for some in firsts)


def _header_texts(partition: TopicPartition, records: RecordArrays, problems: Problems) -> Array:
    headers = records.headers
    if not any(headers):
        return nulls(len(headers), RAW["h"])
    texts = {some: _as_object(some) if some else None for some in dict.fromkeys(headers)}
    repeating = {some for some in texts if len(dict(some)) < len(some)} if problems.uses("_headers") else set()
    if repeating:
        offsets = [offset for offset, some in zip(records.offsets.tolist(), headers, strict=True) if some in repeating]
        reason = "a header's name is repeated, and _headers has only its last value"
        problems.add_inexact(reason, locations(partition, offsets), len(offsets))
    return Array(list(map(texts.__getitem__, headers)), RAW["h"])


def _as_object(headers: Headers) -> str:
    return json.dumps({_text(name): None if value is None else _text(value) for name, value in headers})


def _text(data: bytes) -> str:
    return data.decode(errors="backslashreplace")
