"""This module turns the keys and values of records into the documents from which SQL reads its columns.

A record has up to two documents. `_value` shows the first: the value as every command prints it. The columns come from
the second, if a schema says that they differ: it has the defaults and names of the newest schema, bare values of
unions, and the text of Protobuf's decimals. Without a second document, the columns come from the first.

Invariant: SQL sees both documents only as the mask returns them.
"""

import json
from collections.abc import Callable, Container, Iterable, Sequence
from copy import copy
from enum import Enum, auto
from typing import NamedTuple, Protocol

from odradek.core.records.read import Record
from odradek.io.client import TopicPartition
from odradek.io.client.columns import RecordColumns
from odradek.io.tools.sql.database import Outage, QueryError
from odradek.io.tools.values.decoders import INTERNAL_TOPICS, Decoders
from odradek.io.tools.values.losses import EXAMPLES_MAX, Losses, location
from odradek.io.tools.values.model import Decoded, Headers, Loss, Part, RegistryDown, Undecodable, UnknownSchema
from odradek.io.tools.values.names import AUTO, CONNECT, SCHEMA, file_parts, window_parts
from odradek.io.tools.values.schemas import ValueSchema

Mask = Callable[[str, Record], Record]

TYPED_DECODERS = {"short": "SMALLINT", "int": "INTEGER", "long": "BIGINT", "float": "FLOAT", "double": "DOUBLE"}
TYPED_DECODERS |= {"boolean": "BOOLEAN"}
"""The SQL type of `_key` or `_value` with each of these decoders."""
NOT_TEXT = b"\xff"
"""A byte that is invalid in UTF-8. It is put before a key or value that its decoder has rejected, so that SQL's cast to
a number cannot succeed on the raw bytes by accident."""


class Typed(NamedTuple):
    """What a schema says about the columns of one value."""

    schema: ValueSchema | None
    """None if the types of the value's fields must be inferred from its JSON."""
    columns: bytes | None = None
    """The JSON from which SQL reads the value's columns, if it differs from the JSON that the column `_value` shows,
    for example by the defaults of a newer schema. Otherwise None."""


class Origin(Enum):
    """Where the types of the fields of a record's value come from: from a schema, or from inspecting the value."""

    INFERRED = auto()
    """The value has no schema that gives all its types, so they are inferred from its JSON."""
    SCHEMA = auto()
    """A schema gives the value's types, but the value may still be one that its SQL column cannot hold, so it must be
    checked."""
    SCHEMA_AND_ORDINARY = auto()
    """A schema gives the value's types, and the value is known to fit the SQL types of that schema."""
    NONE = auto()
    """The value provides no columns: it has no fields, or could not be decoded."""


QuickValue = Callable[[bytes, Headers], tuple[bytes, Origin, ValueSchema, bytes | None] | None]
"""Takes a value and its record's headers. Returns the value's JSON, the origin of its types, its schema and
`Typed.columns`, or None if the slower `RecordDecoder.decode` is needed."""
QuickKey = Callable[[bytes, Headers], bytes | None]
"""Like `QuickValue`, but it takes a key and returns only its JSON."""


class RecordDecoder(Protocol):
    """What the engine needs of a schema registry. Each method raises `Failed` or `RegistryDown` in an outage."""

    def for_connect(self) -> RecordDecoder:
        """Return a decoder whose columns also have the types that Kafka Connect and Debezium name."""

    def for_file(self, name: str) -> RecordDecoder:
        """Return a decoder for a topic whose values all have the schema FILE[:TYPE], which this one has loaded."""

    def decode(self, part: Part, is_certain: bool) -> Decoded | None:
        """Decode a key or a value with its schema. This method has the interface of `decoders.SchemaDecode`."""

    def typed(self, topic: str, decoded: Decoded) -> Typed:
        """Return the field types, and the JSON for the SQL columns, of a value that `decode` has decoded. Raises
        `Undecodable`."""

    def quick_values(self, topic: str) -> QuickValue:
        """Return the fast path for one batch of a topic's values."""

    def quick_keys(self, topic: str, name: str) -> QuickKey:
        """Return the fast path for a topic's keys, for which the user chose the decoder `name`."""

    def typed_again(self, topic: str, document: bytes, names_branches: bool) -> Typed:
        """Return the field types, and the JSON for the SQL columns, of a value that an export has stored as JSON in its
        column `_value`. `names_branches` is False for JSON from release 0.3.0, which did not name the branch of an Avro
        union."""

    def registered(self, topic: str) -> list[ValueSchema]:
        """Look up the schemas of a topic's values in the registry again, and return them, the newest first.
        The result is empty while the registry is unavailable."""

    def has_aliases(self, topic: str) -> bool:
        """Whether a value that was decoded so far has a field that the newest schema has renamed."""

    def resolution(self, topic: str) -> str | None:
        """A digest of the defaults and aliases that old records get from the newest schema. It is empty if there are
        none, and None if that is not known."""


class Problems(Losses):
    """`Problems` counts the records of one scan of a topic that could not be read exactly, for example because a number
    was rounded. `columns` are the columns that the statement uses, in lower case, or None for all. A loss in any other
    column does not change the result, and is not counted."""

    def __init__(self, strict: bool = False, columns: Container[str] | None = None) -> None:
        super().__init__(strict, QueryError)
        self._columns = columns

    def uses(self, field: str) -> bool:
        """Whether the statement uses the column of a record field. Names with a numeric suffix, such as `id_1`, count
        too, because a field gets such a column if another field has taken its name."""
        names = [field.lower(), *(f"{field.lower()}_{number}" for number in (1, 2, 3))]
        return self._columns is None or any(name in self._columns for name in names)

    def undecoded(self, reason: str, partition: TopicPartition, offsets: Sequence[int]) -> None:
        self.add_undecoded(reason, locations(partition, offsets), len(offsets))

    def lost(self, losses: Iterable[Loss], partition: TopicPartition, offset: int, in_value: bool = False) -> None:
        """Count the losses in one value. `in_value` says that they concern `_value` too, and not only a column."""
        for_all = in_value and self.uses("_value")
        used = [loss for loss in losses if for_all or not loss.path or self.uses(loss.path[0])]
        self.add("value", used, location(partition.topic, partition.partition, offset))


def locations(partition: TopicPartition, offsets: Sequence[int]) -> list[str]:
    """The locations of the first records among `offsets`, for a warning."""
    return [location(partition.topic, partition.partition, offset) for offset in offsets[:EXAMPLES_MAX]]


class Documents(NamedTuple):
    """Records of one partition, with text or JSON in place of each key and value that was decoded."""

    records: RecordColumns
    columns: dict[int, bytes]
    """By record index, the JSON from which SQL reads the record's columns. It is given only where it differs from the
    decoded value, for example by the defaults of a newer schema."""
    origins: list[Origin]
    schemas: list[ValueSchema | None]
    """The schema of each record's value."""

    def add(self, index: int, typed: Typed) -> None:
        """Keep what the schema of one value says about its columns."""
        self.schemas[index] = typed.schema
        self.origins[index] = Origin.INFERRED if typed.schema is None or typed.schema.is_partial else Origin.SCHEMA
        if typed.columns is not None:
            self.columns[index] = typed.columns


class DocumentReader:
    """This class decodes and masks the records of one topic. `schemas` is None if there is no registry."""

    def __init__(self, topic: str, schemas: RecordDecoder | None, decoders: Decoders, mask: Mask | None) -> None:
        self.decoders = decoders
        if schemas is not None and decoders.value == CONNECT:
            schemas = schemas.for_connect()
        has_file = file_parts(decoders.value) is not None
        if schemas is not None and has_file:
            schemas = schemas.for_file(decoders.value)
        self.unknown_schema: str | None = None
        """If a value has named a schema that the registry does not have: the first such record, and the error."""
        self.reads_schemas = has_file or (decoders.value in (AUTO, SCHEMA, CONNECT) and topic not in INTERNAL_TOPICS)
        self.value_schemas = schemas if self.reads_schemas else None
        """The registry, if the values may have schemas."""
        self._topic = topic
        self._by_schema = None if schemas is None else schemas.decode
        self._quick_key = None if schemas is None else schemas.quick_keys(topic, decoders.key)
        self._mask = mask

    def is_needed(self, may_have_schema: Callable[[], bool]) -> bool:
        """False if `read` would return the records unchanged."""
        if self._mask is not None or self.decoders != Decoders() or self._topic in INTERNAL_TOPICS:
            return True
        return self._by_schema is not None and may_have_schema()

    def read(self, partition: TopicPartition, records: RecordColumns, problems: Problems) -> Documents:
        """Decode and mask records. Raises `Outage` if the registry does not answer."""
        try:
            documents = self._values(partition, records, problems)
            if records.keys.count(None) < len(records.keys):
                documents.records.keys = [self._key(partition, records, at, problems) for at in range(len(records))]
        except RegistryDown as error:  # An export would keep sound records without their fields.
            raise Outage(str(error)) from None
        return documents if self._mask is None else self._masked(self._mask, partition, documents, problems)

    def _values(self, partition: TopicPartition, records: RecordColumns, problems: Problems) -> Documents:
        result = copy(records)
        result.values = [None] * len(records)
        columns: dict[int, bytes] = {}
        schemas: list[ValueSchema | None] = [None] * len(records)
        origins = [Origin.NONE] * len(records)
        documents = Documents(result, columns, origins, schemas)
        quick = self.value_schemas and self.value_schemas.quick_values(self._topic)
        for index, data in enumerate(records.values):
            if data is None:
                continue
            if quick and (found := quick(data, records.headers[index])):
                result.values[index], origins[index], schemas[index], document = found
                if document is not None:
                    columns[index] = document
                continue
            try:
                part = Part(
                    self._topic,
                    is_key=False,
                    data=data,
                    headers=records.headers[index],
                    counterpart=records.keys[index],
                )
                losses = self._value(part, documents, index)
            except RegistryDown:
                raise
            except Undecodable as error:
                if isinstance(error, UnknownSchema) and self.unknown_schema is None:
                    self.unknown_schema = f"{location(*partition, records.offsets[index])}: {error}"
                reason = "its schema does not read it" if self._mask else str(error)
                problems.undecoded(reason, partition, [records.offsets[index]])
                result.values[index] = self._rejected(data, self.decoders.value)
                columns[index] = b""
                continue
            if losses:
                problems.lost(losses, partition, records.offsets[index], in_value=True)
        return documents

    def _value(self, part: Part, documents: Documents, index: int) -> tuple[Loss, ...]:
        """Decode one value into position `index` of `documents`, and return what the decoding had to round or leave
        out. Raises `Undecodable`."""
        decoded = self._decoded(part)
        documents.records.values[index] = part.data if decoded is None else _encoded(decoded.text(compact=True))
        if decoded is not None and decoded.envelope_schema is not None and isinstance(decoded.value, dict):
            documents.add(index, Typed(decoded.envelope_schema))
            return decoded.losses
        if decoded is None or decoded.id is None or self.value_schemas is None:
            may_have_fields = decoded is None or decoded.kind in ("string", CONNECT) or isinstance(decoded.value, dict)
            documents.origins[index] = Origin.INFERRED if may_have_fields else Origin.NONE
            return () if decoded is None else decoded.losses
        documents.add(index, self.value_schemas.typed(self._topic, decoded))
        return decoded.losses

    def _key(self, partition: TopicPartition, records: RecordColumns, index: int, problems: Problems) -> bytes | None:
        data, headers = records.keys[index], records.headers[index]
        if data is None or (data[:1] > b"\1" and not headers and self.decoders.key == AUTO):  # Text, as most keys are.
            return data
        if self._quick_key and (text := self._quick_key(data, headers)):
            return json.loads(text).encode() if text.startswith(b'"') else text
        where = locations(partition, [records.offsets[index]])
        try:
            decoded = self._decoded(
                Part(self._topic, is_key=True, data=data, headers=headers, counterpart=records.values[index])
            )
        except RegistryDown:
            raise
        except Undecodable as error:
            if problems.uses("_key"):
                problems.add_undecoded(f"the key: {'its schema does not read it' if self._mask else error}", where)
            return self._rejected(data, self.decoders.key)
        if decoded is None:
            return data
        if decoded.losses and problems.uses("_key"):
            problems.add("key", decoded.losses, where[0])
        return _encoded(decoded.value if isinstance(decoded.value, str) else decoded.text(compact=True))

    def _decoded(self, part: Part) -> Decoded | None:
        decoded = self.decoders.decode(part, self._by_schema)
        if self._mask is not None and decoded is not None and any(loss.shows_bytes for loss in decoded.losses):
            raise Undecodable("a mask cannot find fields in undecoded bytes")
        return decoded

    def _rejected(self, data: bytes, decoder: str) -> bytes:
        if self._mask is not None:
            return b""  # A mask cannot find fields in raw bytes.
        return NOT_TEXT + data if decoder in TYPED_DECODERS or window_parts(decoder) else data

    def _masked(self, mask: Mask, partition: TopicPartition, documents: Documents, problems: Problems) -> Documents:
        records = RecordColumns([mask(self._topic, record) for record in documents.records])
        columns = {}
        for index, document in documents.columns.items():
            is_changed = records.values[index] != documents.records.values[index]
            if is_changed and self.value_schemas is not None and self.value_schemas.has_aliases(self._topic):
                # An alias could show a masked field under another name.
                loss = Loss((), "has a masked field, so it is read without the defaults and aliases of later schemas")
                problems.lost([loss], partition, records.offsets[index])
            else:
                columns[index] = mask(self._topic, Record(0, 0, None, document)).value or b""
        return documents._replace(records=records, columns=columns)


def _encoded(text: str) -> bytes:
    return text.encode(errors="backslashreplace")
