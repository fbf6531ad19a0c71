"""This module reads the records for the commits of an Iceberg export.

SQL merges the types of all schemas into one column for each field. A table cannot change its columns so freely, so here
each record keeps its own schema, and types are inferred only from the records that have no complete one.
"""

from typing import NamedTuple

import duckdb
from arro3.core import RecordBatch

from odradek.io.client import TopicPartition
from odradek.io.tools.iceberg.columns import Columns
from odradek.io.tools.sql.arrays import RecordArrays
from odradek.io.tools.sql.documents import Documents, Origin, Problems, RecordDecoder
from odradek.io.tools.sql.last_records import LastRecord
from odradek.io.tools.sql.table import TopicTable
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.schemas import ValueSchema
from odradek.io.tools.values.shapes import JSON, UNKNOWN, ListOf, MapOf, Shape


class BatchDetails(NamedTuple):
    """What an Arrow batch does not contain about its records. The lists are empty if no record was decoded."""

    origins: list[Origin]
    schemas: list[ValueSchema | None]
    last: LastRecord


class TopicReader(TopicTable):
    """A `TopicTable` whose `fields` have only inferred types. It begins with the fields that `columns` has."""

    def __init__(
        self,
        topic: str,
        database: duckdb.DuckDBPyConnection,
        decoder: RecordDecoder | None,
        decoders: Decoders,
        columns: Columns,
    ) -> None:
        self.registered: list[ValueSchema] = []
        """The versions of the subject TOPIC-value, the newest first."""
        self.details: dict[int, BatchDetails] = {}
        """By the `id` of each batch that was read. The caller clears it."""
        self._decoded: tuple[list[Origin], list[ValueSchema | None]] = [], []
        fields = {field: _outline(members[0].shape()) for field, members in columns.root.by_field.items()}
        super().__init__(topic, database, decoder, None, decoders, fields)
        self.event_types = list(columns.event_types)

    def look_up_schemas(self) -> None:
        self.registered = self.reader.value_schemas.registered(self.topic) if self.reader.value_schemas else []
        for schema in self.registered:
            self._declare(schema)

    def batch(self, partition: TopicPartition, records: RecordArrays, problems: Problems) -> RecordBatch:
        self._decoded = [], []
        batch = super().batch(partition, records, problems)
        self.details[id(batch)] = BatchDetails(*self._decoded, LastRecord.of(records, records.size - 1))
        return batch

    def _declare(self, schema: ValueSchema) -> None:
        self.shows_event_type |= schema.expects_other_types
        if isinstance(schema.shape, dict):
            self._learn(schema.shape if schema.is_partial else dict.fromkeys(schema.shape, UNKNOWN))

    def _check_declared(self, partition: TopicPartition, documents: Documents, problems: Problems) -> None:
        """Leave the check to `Fitting`, which knows the columns of the Iceberg table."""
        self._decoded = documents.origins, documents.schemas


def _outline(shape: Shape) -> Shape:
    """Return the nested structure of a column's type with its scalar types set to unknown, so that these are inferred
    from the records alone."""
    if isinstance(shape, dict):
        return {name: _outline(member) for name, member in shape.items()}
    if isinstance(shape, ListOf | MapOf):
        return type(shape)(_outline(shape[0]))
    return JSON if shape == JSON else UNKNOWN
