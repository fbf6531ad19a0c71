"""This module decides which records are to be erased by a condition in SQL, on the columns of `odradek sql`.

The columns and their types are inferred from the records while the search runs. If one that the condition uses appears
or changes its type after the first records, the search is repeated.

Invariant: the matches of the last search were all found with the final columns.
"""

from collections.abc import Iterator, Sequence

import duckdb
from arro3.core import Table

from odradek.core.records.read import Record
from odradek.core.types import Buffer
from odradek.io.base.errors import Usage
from odradek.io.client import TopicPartition
from odradek.io.tools.erase.matchers import Matcher
from odradek.io.tools.sql.arrays import read_batches
from odradek.io.tools.sql.database import connect, interruptible
from odradek.io.tools.sql.documents import Problems, RecordDecoder
from odradek.io.tools.sql.narrowing import wanted
from odradek.io.tools.sql.table import NO_OBJECT, TopicTable, changed_fields
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.shapes import JSON, MIXED_KINDS, Shape, column_names, mixed_fields

OFFSET_END = 2**63 - 1
BESIDE_THE_VALUE = {"_key", "_headers", "_partition", "_offset", "_timestamp"}
"""The columns that a record has even if its value cannot be decoded."""


class _RelevantProblems(Problems):
    """The problems of a search. A value that cannot be decoded counts only if the condition uses it."""

    def __init__(self, columns: set[str] | None) -> None:
        super().__init__(columns=columns)
        self._uses_value = columns is None or bool(columns - BESIDE_THE_VALUE)
        self._uses_fields = columns is None or bool(columns - BESIDE_THE_VALUE - {"_value"})

    def undecoded(self, reason: str, partition: TopicPartition, offsets: Sequence[int]) -> None:
        if self._uses_fields if reason == NO_OBJECT else self._uses_value:
            super().undecoded(reason, partition, offsets)


class ConditionMatcher(Matcher):
    """The records for which `condition` is true. Raises `Usage` unless that is one expression."""

    def __init__(self, condition: str, decoders: Decoders, schemas: RecordDecoder | None) -> None:
        self._database = connect(threads=1)
        self._database.execute("set enable_external_access = false")
        self._scratch = connect(threads=1)
        try:
            self._condition = duckdb.SQLExpression(condition)
            self._wanted = wanted(self._database, f"select _offset from records where (\n{condition}\n)")
        except duckdb.Error as error:
            raise Usage(f"--where: {_first_line(error)}") from None
        self._decoders = decoders
        self._schemas = schemas
        self._tables: dict[str, TopicTable] = {}
        self._first_columns: dict[str, tuple[dict[str, Shape], Shape]] = {}
        """For each topic, the `fields` and `watched` of its `TopicTable` when its first records were tested. `restarts`
        compares them with the final ones."""
        self._errors: dict[str, str] = {}
        """For each topic, why the condition could not be applied to some records."""
        self._problems = _RelevantProblems(self._wanted.columns)

    def find(self, partition: TopicPartition, batches: Sequence[Buffer], start: int) -> Iterator[Record]:
        topic = partition.topic
        if topic not in self._tables:
            self._tables[topic] = TopicTable(topic, self._scratch, self._schemas, decoders=self._decoders)
            self._tables[topic].shows_event_type = True
        table = self._tables[topic]
        for records in read_batches(partition, batches, range(start, OFFSET_END)):
            with interruptible():
                self._database.register("batch", Table.from_batches([table.batch(partition, records, self._problems)]))
                self._first_columns.setdefault(topic, (table.fields, table.watched))
                try:
                    rows = self._database.sql(table.select("batch", self._wanted.columns)).filter(self._condition)
                    matches = sorted(rows.select("_offset").fetchall())
                except duckdb.Error as error:  # Later records may bring the column that is missing.
                    self._errors.setdefault(topic, _first_line(error))
                    continue
            yield from (Record(offset, 0, None, None) for (offset,) in matches)

    def restarts(self) -> bool:
        # Types only widen, so the repetitions end.
        is_stale = any(
            watched != self._tables[topic].watched
            or any(map(self._problems.uses, changed_fields(fields, self._tables[topic].fields)))
            for topic, (fields, watched) in self._first_columns.items()
        )
        if is_stale:
            self._first_columns.clear()
            self._errors.clear()
            self._problems = _RelevantProblems(self._wanted.columns)
        return is_stale

    def problems(self) -> list[str]:
        errors = [f"--where does not fit topic {topic}: {error}" for topic, error in self._errors.items()]
        doubts = [doubt for table in self._tables.values() for doubt in self._misread_fields(table)]
        return [*errors, *self._problems.sentences(), *doubts]

    def _misread_fields(self, table: TopicTable) -> Iterator[str]:
        """Yield a sentence for each field that the condition names but may not test as the user expects: its values
        have mixed types, or its column has another name."""
        for path, shape in mixed_fields(table.fields):
            if shape in (JSON, MIXED_KINDS) and path.lower().rpartition(".")[2] in self._wanted.compared:
                yield f"field {path} of {table.topic} has values of different types: compare its text, with ->> '$'"
        for field, column in column_names(table.fields).items():
            if field.lower() in self._wanted.named and column.lower() not in self._wanted.named:
                yield f"the field {field} of {table.topic} was not tested: it is in the column {column}"


def _first_line(error: duckdb.Error) -> str:
    return str(error).partition("\n")[0]
