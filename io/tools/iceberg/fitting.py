"""This module puts each value of a record into the columns of an Iceberg table that hold it exactly.

DuckDB would read 2.5 into an integer column as 2, without an error. So the shapes of the records are compared with the
table's types first. Mostly that proves that every value fits the first column of its field. The remaining fields are
*doubtful*: their values are checked in Python, and the document is rewritten with a member for each column. A value
that no column holds gets a second column.

Invariant: each value is in a column, or a warning names its field. `_value` has it in any case.
"""

import json
import re
from decimal import Decimal
from enum import IntEnum
from typing import Any

import pyarrow as pa  # type: ignore[import-untyped]
from arro3.core import RecordBatch

from odradek.io.client import TopicPartition
from odradek.io.tools.iceberg import scalars
from odradek.io.tools.iceberg.columns import LIST, MAP, STRUCT, Column
from odradek.io.tools.iceberg.evolution import Evolution, holds, shows_type
from odradek.io.tools.iceberg.reading import BatchDetails
from odradek.io.tools.sql import inference
from odradek.io.tools.sql.blobs import Blobs
from odradek.io.tools.sql.documents import Origin, Problems
from odradek.io.tools.sql.known import KnownDocuments
from odradek.io.tools.sql.table import BLOCK_RECORDS, SCHEMA, distinct
from odradek.io.tools.values.model import Loss, json_text
from odradek.io.tools.values.schemas import Path
from odradek.io.tools.values.shapes import (
    BLOB,
    EXACT,
    JSON,
    LONG_INTEGER,
    MIXED_KINDS,
    MIXED_SCALARS,
    PRECISION_MAX,
    ROUNDED,
    TEXT,
    TIMES,
    UNKNOWN,
    ListOf,
    MapOf,
    Shape,
    exact,
)

BELOW_MICROSECONDS = re.compile(r"\.[0-9]{6}0*[1-9]")
_parse_declared = json.JSONDecoder(parse_float=Decimal).decode


class Fit(IntEnum):
    """How well a column holds a value."""

    NOT = 0
    AS_TEXT = 1
    EXACTLY = 2


class Fitting:
    """The check of the records of one commit. `inferred` has the types of the records that have no schema. With
    `strict`, a value that no column holds is a loss, and gets no second column."""

    def __init__(self, evolution: Evolution, inferred: dict[str, Shape], strict: bool) -> None:
        self._evolution = evolution
        self._root = evolution.columns.root
        self._strict = strict
        self.doubtful = self._doubtful_members(self._root, inferred, (), Origin.INFERRED)
        """The doubtful fields of the records without a schema."""
        self._fitting_documents: KnownDocuments | None = None
        """A fast test for the documents without a schema whose values all fit, although fields are doubtful."""
        if self.doubtful:
            narrowed = {field: _accepted(self._root.by_field.get(field, [])) for field in self.doubtful}
            self._fitting_documents = KnownDocuments(inferred | narrowed)

    def fitted(
        self, partition: TopicPartition, batch: RecordBatch, details: BatchDetails, problems: Problems
    ) -> RecordBatch:
        """Return the batch with its doubtful documents rewritten. What no column holds is counted in `problems`."""
        declared: dict[tuple[int, Origin], dict[str, Shape]] = {
            (id(schema), origin): self._doubtful_members(self._root, schema.shape, (), origin)
            for schema in distinct(details.schemas)
            for origin in (Origin.SCHEMA, Origin.SCHEMA_AND_ORDINARY)
            if isinstance(schema.shape, dict) and origin in details.origins
        }
        if not self.doubtful and not any(declared.values()):
            return batch
        raw = pa.record_batch(batch)
        offsets = raw["o"].to_pylist()
        documents = raw["d"].to_pylist()
        sources = [value if own is None else own for own, value in zip(documents, raw["v"].to_pylist(), strict=True)]
        for start in range(0, len(sources), BLOCK_RECORDS):
            block = sources[start : start + BLOCK_RECORDS]
            if not declared and self._fitting_documents and self._fitting_documents.accepts(Blobs.of(block).as_arrow()):
                continue
            for index, source in enumerate(block, start):
                is_declared = bool(details.origins) and details.origins[index] is not Origin.INFERRED
                fields = (
                    declared.get((id(details.schemas[index]), details.origins[index])) if is_declared else self.doubtful
                )
                if fields and source is not None and source.lstrip().startswith(b"{"):
                    document = _Document(self._evolution, is_declared, self._strict)
                    if (rewritten := document.rewritten(source, fields)) is not None:
                        documents[index] = rewritten
                    if document.losses:
                        problems.lost(document.losses, partition, offsets[index])
        arrays = [Blobs.of(documents).as_arrow() if name == "d" else batch.column(name) for name in SCHEMA.names]
        return RecordBatch.from_arrays(arrays, schema=SCHEMA)

    def _doubtful_members(
        self, struct: Column, shape: dict[str, Shape], path: Path, origin: Origin
    ) -> dict[str, Shape]:
        """Reduce the shape of an object to its doubtful fields."""
        doubtful = {}
        for field, member in shape.items():
            columns = struct.by_field.get(field, [])
            if not columns:
                is_reported = not path and "\0" in field  # The reader has counted that.
                if not is_reported and not self._evolution.needs_no_column((*path, field), member):
                    doubtful[field] = member
                continue
            part = self._doubtful(columns[0], member, (*path, field), origin)
            is_elsewhere = origin is not Origin.INFERRED and not holds(columns[0], member)
            if columns[1:] and (is_elsewhere or any(column.is_prepared for column in columns[1:])):
                part = member
            if part != UNKNOWN:
                doubtful[field] = member if columns[1:] else part
        return doubtful

    def _doubtful(self, column: Column, shape: Shape, path: Path, origin: Origin) -> Shape:
        """The part of a shape whose values may not fit the column, or UNKNOWN."""
        if column.kind == JSON:
            return UNKNOWN
        if isinstance(shape, dict):
            return self._doubtful_members(column, shape, path, origin) or UNKNOWN if column.kind == STRUCT else shape
        if isinstance(shape, ListOf | MapOf):
            if column.kind != (LIST if isinstance(shape, ListOf) else MAP):
                return shape
            inner = self._doubtful(column.children[0], shape[0], path, origin)
            return UNKNOWN if inner == UNKNOWN else type(shape)(inner)
        is_open = origin is Origin.SCHEMA or (origin is Origin.SCHEMA_AND_ORDINARY and EXACT.fullmatch(shape))
        is_sure = scalars.always_fits(shape, column.kind) and not (is_open and scalars.may_be_unusual(shape))
        return UNKNOWN if is_sure else shape


class _Document:
    """The check of one document. In its methods, `shape` is the doubtful part of a value's type, or None if all of the
    value must be checked."""

    def __init__(self, evolution: Evolution, is_declared: bool, strict: bool) -> None:
        self.losses: list[Loss] = []
        self._evolution = evolution
        self._is_declared = is_declared
        self._strict = strict

    def rewritten(self, source: bytes, doubtful: dict[str, Shape]) -> bytes | None:
        """The document with a member for each column of its doubtful fields, or None if it can stay as it is."""
        try:
            members = _parse_declared(source.decode()) if self._is_declared else inference.parse(source, [])
            stored, _ = self._struct(self._evolution.columns.root, members, doubtful, ())
            return None if stored is members else json_text(stored, compact=True).encode(errors="backslashreplace")
        except ValueError, RecursionError:
            self.losses.append(Loss((), "cannot be checked against the table's types, so its fields are NULL"))
            return b""

    def _struct(self, struct: Column, value: dict[str, Any], shape: Shape | None, path: Path) -> tuple[Any, Fit]:
        changes: dict[str, Any] = {}
        fit = Fit.EXACTLY
        for field, member in (shape if isinstance(shape, dict) else dict.fromkeys(value)).items():
            if value.get(field) is None:
                continue
            # `Evolution` has seen the fields of a known shape, and has given a column to those that can have one.
            may_have_column = field in struct.by_field or shape in (None, MIXED_KINDS)
            if may_have_column and self._field(struct, value[field], member, (*path, field), changes):
                continue
            if member is not None and not may_have_column and self._evolution.needs_no_column((*path, field), member):
                continue
            if not path or (self._strict and field in struct.by_field):
                effect = "is NULL, because no column has its type" if field in struct.by_field else "has no column"
                self.losses.append(Loss((*path, field), f"{effect}; _value has it"))
            else:
                fit = Fit.NOT  # The whole object gets a second column.
        return value | changes if changes else value, fit

    def _field(self, struct: Column, value: Any, shape: Shape | None, path: Path, changes: dict[str, Any]) -> bool:
        """Put what the columns of a field store into `changes`. Return whether one of them holds the value."""
        columns = self._evolution.columns_of(struct, path[-1])
        if not columns:
            if not shows_type(wanted := self._wanted(value, shape)):
                self._evolution.note_empty(path)
                return True
            if self._evolution.add_column(struct, path, wanted, self._is_declared) is None:
                return False
            columns = struct.by_field[path[-1]]
        first = columns[0]
        stored, fit = self._value(first, value, shape, path)
        if stored is not value:
            changes[path[-1]] = stored
        for column in columns[1:]:
            is_declared_type = (
                self._is_declared and shape is not None and holds(column, shape) and not holds(first, shape)
            )
            is_wanted = fit < Fit.EXACTLY or column.is_prepared or is_declared_type
            if is_wanted and self._second(column, value, shape, path, changes):
                if fit is Fit.NOT:
                    self._evolution.note_second(path, first, column)
                fit = Fit.EXACTLY
        if fit is Fit.EXACTLY or (self._strict and fit is Fit.NOT):
            return fit is Fit.EXACTLY
        wanted = self._wanted(value, shape)
        is_new = shows_type(wanted) and not any(holds(column, wanted) for column in columns)
        for candidate in [wanted, JSON] if is_new else [JSON] * (fit is Fit.NOT):
            added = self._evolution.add_column(struct, path, candidate)
            if added is not None and self._second(added, value, shape, path, changes):
                return True
        return fit is Fit.AS_TEXT

    def _second(self, column: Column, value: Any, shape: Shape | None, path: Path, changes: dict[str, Any]) -> bool:
        """Store a value in a second column if it fits exactly, and return whether it does."""
        stored, fit = self._value(column, value, shape if self._is_declared else None, path)
        if fit is Fit.EXACTLY:
            changes[column.second_key] = json_text(value, compact=True) if column.kind == JSON else stored
        return fit is Fit.EXACTLY

    def _wanted(self, value: Any, shape: Shape | None) -> Shape:
        """The type for a new column that holds the value."""
        wanted = inference.shape_of(value)
        if self._is_declared and isinstance(shape, str) and isinstance(value, str):
            if scalars.decimal_digits(shape):
                wanted = exact(*inference.digits_of(Decimal(value)))
            elif shape not in TIMES or scalars.fitted(value, shape, is_number_text=False):
                wanted = shape
        if isinstance(wanted, str) and (digits := scalars.decimal_digits(wanted)):
            scale = max(digits[1], min(scalars.OPEN_SCALE, PRECISION_MAX - digits[0]))
            return f"DECIMAL({PRECISION_MAX},{scale})"
        return MIXED_SCALARS if wanted == ROUNDED else wanted

    def _value(self, column: Column, value: Any, shape: Shape | None, path: Path) -> tuple[Any, Fit]:
        """Return what a column stores for a JSON value: the same object if it needs no change."""
        kind = column.kind
        if value is None or kind == JSON:
            return value, Fit.EXACTLY
        if not column.children:
            return self._scalar(column, value, shape if self._is_declared and isinstance(shape, str) else None, path)
        if not isinstance(value, list if kind == LIST else dict):
            return None, Fit.NOT
        if kind == STRUCT:
            assert isinstance(value, dict)
            is_other_type = self._is_declared and not isinstance(shape, dict | None)
            return (None, Fit.NOT) if is_other_type else self._struct(column, value, shape, path)
        inner = shape[0] if isinstance(shape, ListOf | MapOf) else None
        items = list(value.values()) if isinstance(value, dict) else value
        results = [self._value(column.children[0], item, inner, path) for item in items]
        stored = [item for item, _ in results]
        fit = min((fit for _, fit in results), default=Fit.EXACTLY)
        if all(after is before for after, before in zip(stored, items, strict=True)):
            return value, fit
        return stored if kind == LIST else dict(zip(value, stored, strict=True)), fit

    def _scalar(self, column: Column, value: Any, declared: str | None, path: Path) -> tuple[Any, Fit]:
        kind = column.kind
        has_type = declared is not None and scalars.always_fits(declared, kind)
        if has_type and not scalars.may_be_unusual(declared):
            return value, Fit.EXACTLY
        if kind in (TEXT, MIXED_SCALARS):
            if declared == BLOB and not column.is_prepared:  # Its base64 would look like text.
                return None, Fit.NOT
            if isinstance(value, str):
                return value, Fit.EXACTLY
            is_meant = column.is_prepared or (kind == MIXED_SCALARS and not isinstance(value, dict | list))
            if is_meant:
                self._evolution.note_text(path)
            return json_text(value, compact=True), Fit.EXACTLY if is_meant else Fit.AS_TEXT
        is_number_text = (
            isinstance(value, str)
            and kind not in TIMES
            and (
                scalars.is_number(declared) or (column.is_prepared and scalars.NUMBER_TEXT.fullmatch(value) is not None)
            )
        )
        if (stored := scalars.fitted(value, kind, is_number_text)) is None:
            return None, Fit.NOT
        if kind in TIMES and BELOW_MICROSECONDS.search(value):
            self.losses.append(
                Loss(path, "is rounded down to microseconds, the finest time of the table; _value has it")
            )
            return stored, Fit.EXACTLY
        return value if has_type and "E" not in str(value) else stored, Fit.EXACTLY


def _accepted(columns: list[Column]) -> Shape:
    """The type of a field for `KnownDocuments`, so that it accepts only values that DuckDB can read directly."""
    if not columns or any(column.is_prepared for column in columns[1:]):
        return UNKNOWN
    first = columns[0]
    if first.kind == STRUCT:
        return {field: _accepted(members) for field, members in first.by_field.items()}
    if first.kind == LIST:
        return ListOf(_accepted(first.children))
    if (digits := scalars.decimal_digits(first.kind)) and digits[0]:
        return exact(*digits)
    return LONG_INTEGER if first.kind == "BIGINT" else first.kind
