"""This module opens the Iceberg table of an export, reads its progress from it, and commits to it.

Invariant: a data file and the offsets after its records enter the table in one commit, which the catalog accepts only
if the table's current snapshot is still the one from which the offsets were read. So each record is in the table once,
even if several exports write to the table at the same time, or an export is killed at any moment.

pyiceberg's `Transaction` is not used: after a conflict it appends the same file to the newer snapshot, which would
duplicate the records that the other writer has committed.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from pyiceberg.catalog import WAREHOUSE_LOCATION, Catalog, MetastoreCatalog, load_catalog
from pyiceberg.exceptions import (
    BadRequestError,
    CommitFailedException,
    CommitStateUnknownException,
    ForbiddenError,
    NoSuchTableError,
)
from pyiceberg.schema import Schema
from pyiceberg.table import Table, update
from pyiceberg.table.refs import MAIN_BRANCH, SnapshotRefType
from pyiceberg.table.snapshots import Snapshot
from pyiceberg.types import LongType, NestedField

from odradek.io.base.errors import Failed
from odradek.io.base.runtime import time
from odradek.io.tools.iceberg import snapshots
from odradek.io.tools.iceberg.columns import Columns
from odradek.io.tools.iceberg.data_files import upload
from odradek.io.tools.iceberg.local_files import sync_if_local
from odradek.io.tools.sql.database import Outage
from odradek.io.tools.sql.last_records import LastRecord
from odradek.io.tools.values.decoders import Decoders

SOURCE = "odradek.source"
"""The name of the Iceberg table property that records where the table's rows come from: the topic, its id and the
decoders (see `Source`)."""
OFFSETS = "odradek.offsets"
"""The key under which the export stores the next offset of each partition. It is stored in the summary of each Iceberg
snapshot, so that a rollback of the table resets the offsets too. It is also stored in the table's properties, which
remain when other writers have expired these snapshots."""
LAST_COMMIT = "odradek.last-commit"
"""The table property that describes the export's last commit: its sequence number, its offsets, the last record of each
partition, and where the last commit that had records began."""
LASTING_ERRORS = (NoSuchTableError, BadRequestError, ForbiddenError, PermissionError)
"""The errors of a catalog or a storage that are not outages."""
LAST_ADDED_SCHEMA = -1
"""In a commit, this id stands for the schema that the commit adds."""
CONFIGURATION_HINT = "pyiceberg reads it from .pyiceberg.yaml, or from variables such as PYICEBERG_CATALOG__{}__URI"


class Source(NamedTuple):
    """A `Source` identifies where an Iceberg table's rows come from: the topic, its id, and the decoders. It is stored
    in the table, because the exported offsets are not valid for another topic, or for one that was deleted and created
    again."""

    topic: str
    topic_id: str
    key_decoder: str
    value_decoder: str

    @property
    def decoders(self) -> Decoders:
        return Decoders(self.key_decoder, self.value_decoder)


class Progress(NamedTuple):
    """How far a topic is exported, by the number of each partition."""

    offsets: dict[int, int]
    """The next offsets to export. It is empty before the first commit."""
    last: dict[int, LastRecord]
    """The last exported records, where they are known."""


def open_catalog(name: str | None) -> Catalog:
    """The catalog of this name in pyiceberg's configuration, or its default catalog. Raises `Failed`."""
    with _explained(f"the catalog {name or 'default'} cannot be opened"):
        try:
            return load_catalog(name)
        except ValueError as error:
            hint = CONFIGURATION_HINT.format((name or "default").upper())
            raise Failed(f"the catalog {name or 'default'} is not configured correctly ({error}): {hint}") from None
        except Exception:  # Two first uses of an SQL catalog both create its tables, and one of them fails.
            return load_catalog(name)


class Destination:
    """The table `name` of a catalog, which is created if it does not exist. All methods raise `Failed`. `warn`
    is called for files that should have been deleted and remain."""

    def __init__(self, catalog: Catalog, name: str, decoders: Decoders, warn: Callable[[str], None]) -> None:
        self.name = name
        self._catalog = catalog
        self._decoders = decoders
        self._last_rows: tuple[int | None, dict[int, LastRecord] | None] = None, {}
        self._warn = warn
        with _explained(f"the table {name} cannot be opened"):
            # For a REST catalog the warehouse may be a mere name, and the server writes the first metadata file.
            if isinstance(catalog, MetastoreCatalog) and (warehouse := catalog.properties.get(WAREHOUSE_LOCATION)):
                sync_if_local(catalog, warehouse)
            try:
                self._table = self._load_or_create()
            except Exception:  # Another export may have created the namespace or the table at the same moment.
                self._table = self._load_or_create()
            sync_if_local(catalog, self._table.location())
        self.refresh()

    def refresh(self) -> None:
        """Read the table's newest state."""
        with _explained(f"the table {self.name} cannot be read"):
            table = self._catalog.load_table(self.name)
        if table.metadata.table_uuid != self._table.metadata.table_uuid:
            raise Failed(f"the table {self.name} was dropped and created again during the export")
        self._table = table
        self._check()

    def columns(self) -> Columns:
        """Return the table's columns in a new object. The caller may add columns to it or widen their types
        (`Evolution`); the table changes only when the object is passed to `commit`."""
        return Columns(self._table.metadata)

    @property
    def snapshot_id(self) -> int | None:
        return self._table.metadata.current_snapshot_id

    def source(self) -> Source | None:
        """The topic of the last commit."""
        return Source(**self._property(SOURCE)) if SOURCE in self._table.properties else None

    def stored_progress(self) -> Progress:
        """The progress after the export's last commit. A rollback does not reset it."""
        last = _by_partition(self._last_commit().get("last", {}))
        return Progress(_by_partition(self._property(OFFSETS)), {number: LastRecord(*last[number]) for number in last})

    def last_starts(self) -> dict[int, int]:
        """The offsets at which the last commit with records began, if they are known."""
        return _by_partition(self._last_commit().get("starts", {}))

    def offsets_of_ancestor(self) -> dict[int, int] | None:
        """The offsets after the export's newest commit that the current snapshot descends from, if one is found."""
        with _explained(f"the table {self.name} cannot be read"):
            for snapshot in snapshots.ancestry(self._table):
                if snapshot.summary and (text := snapshot.summary[OFFSETS]):
                    return _by_partition(json.loads(text))
        return None

    def is_rolled_back(self) -> bool:
        """For a table without `offsets_of_ancestor`: whether its history reaches back beyond a commit of the export,
        which is therefore not part of it."""
        own = [old.sequence_number or 0 for old in self._table.snapshots() if old.summary and old.summary[OFFSETS]]
        newest = max([self._last_commit().get("sequence-number", 0), *own])
        return any((old.sequence_number or 0) < newest for old in snapshots.history(self._table.metadata))

    def last_rows(self) -> dict[int, LastRecord] | None:
        """See `rows.last_rows`."""
        from odradek.io.tools.iceberg.rows import last_rows  # noqa: PLC0415 - start-up time

        if self._last_rows[0] != self.snapshot_id:
            with _explained(f"the rows of {self.name} cannot be read"):
                self._last_rows = self.snapshot_id, last_rows(self._table)
        return self._last_rows[1]

    def row_times_ms(self, partition: int, offset: int) -> list[int]:
        """See `rows.row_times_ms`."""
        from odradek.io.tools.iceberg.rows import row_times_ms  # noqa: PLC0415 - start-up time

        with _explained(f"the rows of {self.name} cannot be read"):
            return row_times_ms(self._table, partition, offset)

    def commit(
        self, parquet: Path | None, columns: Columns, source: Source, starts: dict[int, int], progress: Progress
    ) -> int | None:
        """Append a local Parquet file with the records from the offsets `starts`, if there is one, and store the schema
        and the progress. Return the id of the new snapshot, or None if the commit did not happen and may be tried again
        from the table's offsets. In both cases the table's state is read again."""
        table = self._table
        schema = columns.schema()
        append = snapshots.Append(table, schema)
        summary = {OFFSETS: json.dumps(progress.offsets, separators=(",", ":"), sort_keys=True)}
        last_commit = {"sequence-number": append.sequence_number, "starts": starts if parquet else self.last_starts()}
        properties = summary | columns.properties() | {SOURCE: json.dumps(source._asdict())}
        properties[LAST_COMMIT] = json.dumps(last_commit | progress._asdict(), separators=(",", ":"))
        is_sent = False
        with _explained(f"the commit to {self.name} has failed"):
            try:
                data_file = None if parquet is None else upload(parquet, append.new_data_file(), columns)
                snapshot = append.write_snapshot(data_file, summary)
                expired = snapshots.expiring(table.metadata, int(time() * 1000))
                updates = self._updates(snapshot, schema, properties, expired)
                is_sent = True
                response = self._catalog.commit_table(table, self._requirements(), updates)
            except Exception as error:
                return self._after_failure(append, error, is_sent)
        with self._deleting():
            snapshots.delete_expired(table, table.metadata, response.metadata, expired)
        self.refresh()
        return append.snapshot_id

    def _property(self, name: str) -> dict[str, Any]:
        return dict(json.loads(self._table.properties.get(name, "{}")))

    def _last_commit(self) -> dict[str, Any]:
        """The property `LAST_COMMIT`, unless release 0.4.0, which does not update it, has committed since."""
        found = self._property(LAST_COMMIT)
        return found if found.get("offsets") == self._property(OFFSETS) else {}

    def _after_failure(self, append: snapshots.Append, error: Exception, is_sent: bool) -> int | None:
        """Find out whether a commit that raised `error` took effect anyway, by reloading the table. Returns the new
        snapshot's id if it did, and None if the commit may be retried; otherwise raises the error."""
        table = self._table
        if not is_sent:
            with self._deleting():
                snapshots.delete(table, append.locations)
        self.refresh()
        if self._table.snapshot_by_id(append.snapshot_id) is not None:
            return append.snapshot_id
        # The table lacks our snapshot. Either the commit failed, or it succeeded and other writers have since expired
        # the snapshot, while newer ones still use its data file. The latter is possible only if even the oldest
        # remaining snapshot is newer than ours. So our files are deleted only if the catalog has reported a conflict
        # and our snapshot cannot have expired.
        history = snapshots.history(self._table.metadata)
        may_have_expired = bool(history) and (history[-1].sequence_number or 0) > append.sequence_number
        if isinstance(error, CommitFailedException) and not may_have_expired:
            with self._deleting():
                snapshots.delete(table, append.locations)
        is_overtaken = self._table.metadata.current_snapshot_id != table.metadata.current_snapshot_id
        is_overtaken |= self._table.metadata.next_sequence_number() > append.sequence_number  # On another branch.
        if is_overtaken or isinstance(error, CommitFailedException | CommitStateUnknownException):
            return None
        raise error

    @contextmanager
    def _deleting(self) -> Iterator[None]:
        """A context manager for deleting files that the table no longer needs. It turns an error into a warning,
        because a leftover file only takes space."""
        try:
            with _explained(f"files that the table {self.name} no longer needs were not deleted"):
                yield
        except Failed as error:
            self._warn(str(error))

    def _requirements(self) -> tuple[update.TableRequirement, ...]:
        metadata = self._table.metadata
        return (
            update.AssertTableUUID(uuid=metadata.table_uuid),
            update.AssertRefSnapshotId.model_validate(
                {"ref": MAIN_BRANCH, "snapshot-id": metadata.current_snapshot_id}
            ),
            update.AssertCurrentSchemaId.model_validate({"current-schema-id": metadata.current_schema_id}),
            update.AssertLastAssignedFieldId.model_validate({"last-assigned-field-id": metadata.last_column_id}),
        )

    def _updates(
        self, snapshot: Snapshot, schema: Schema, properties: dict[str, str], expired: list[Snapshot]
    ) -> tuple[update.TableUpdate, ...]:
        metadata = self._table.metadata
        updates: list[update.TableUpdate] = []
        if schema.schema_id != metadata.current_schema_id:
            updates.append(update.AddSchemaUpdate(schema=schema))
            updates.append(update.SetCurrentSchemaUpdate.model_validate({"schema-id": LAST_ADDED_SCHEMA}))
        main = metadata.refs.get(MAIN_BRANCH)
        retention = {} if main is None else main.model_dump(exclude={"snapshot_id", "snapshot_ref_type"})
        branch = {"ref-name": MAIN_BRANCH, "type": SnapshotRefType.BRANCH, "snapshot-id": snapshot.snapshot_id}
        defaults = {key: text for key, text in snapshots.DEFAULT_PROPERTIES.items() if key not in metadata.properties}
        updates += [
            update.AddSnapshotUpdate(snapshot=snapshot),
            update.SetSnapshotRefUpdate.model_validate(retention | branch),
            update.SetPropertiesUpdate(updates=defaults | properties),
        ]
        if expired:
            ids = [old.snapshot_id for old in expired]
            updates.append(update.RemoveSnapshotsUpdate.model_validate({"snapshot-ids": ids}))
        return tuple(updates)

    def _load_or_create(self) -> Table:
        try:
            return self._catalog.load_table(self.name)
        except NoSuchTableError:
            namespace = Catalog.namespace_from(self.name)
            if not self._catalog.namespace_exists(namespace):
                self._catalog.create_namespace(namespace)
            # The first commit adds the other columns.
            return self._catalog.create_table(self.name, Schema(NestedField(1, "_offset", LongType(), required=False)))

    def _check(self) -> None:
        """Raise `Failed` unless the export can append to the table with its decoders."""
        table = self._table
        if table.format_version != 2:
            raise Failed(f"the table {self.name} has format version {table.format_version}: the export writes only 2")
        if table.spec().fields:
            raise Failed(f"the table {self.name} is partitioned: the export writes only tables without partitions")
        if (found := self.source()) is None:
            if table.current_snapshot() is not None:
                raise Failed(f"the table {self.name} has data that no export has written: use a new table")
            return
        if found.decoders != self._decoders:
            options = f"--key-decoder {found.key_decoder} --value-decoder {found.value_decoder}"
            raise Failed(f"the table {self.name} was exported with {options}: use these, or a new table")


def _by_partition(saved: dict[str, Any]) -> dict[int, Any]:
    return {int(partition): value for partition, value in saved.items()}


@contextmanager
def _explained(what_failed: str) -> Iterator[None]:
    """Turn an error into `Failed`. Each kind of catalog and of storage raises the exceptions of its own library."""
    try:
        yield
    except Failed:
        raise
    except Exception as error:
        first_line = str(error).strip().partition("\n")[0]
        kind = Failed if isinstance(error, LASTING_ERRORS) else Outage
        raise kind(f"{what_failed}: {first_line or type(error).__name__}") from None
