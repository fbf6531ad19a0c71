"""This module writes the snapshot of an append, and keeps a table's metadata in proportion to its data files.

A snapshot names a manifest list, which names manifests, which name data files. Without care each commit adds one
manifest that all later lists repeat, and one snapshot that all later metadata files repeat, so the metadata grows with
the square of the commits. Here, manifests of similar size are merged, and old snapshots expire together with the
manifests that only they name. No data file of a snapshot is ever deleted.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import pairwise
from uuid import uuid4

from pyiceberg.io import OutputFile
from pyiceberg.manifest import (
    DataFile,
    ManifestContent,
    ManifestEntry,
    ManifestEntryStatus,
    ManifestFile,
    ManifestWriter,
    write_manifest,
    write_manifest_list,
)
from pyiceberg.schema import Schema
from pyiceberg.serializers import FromInputFile
from pyiceberg.table import Table, TableProperties
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.table.refs import MAIN_BRANCH, SnapshotRefType
from pyiceberg.table.snapshots import (
    Operation,
    Snapshot,
    SnapshotSummaryCollector,
    Summary,
    update_snapshot_summaries,
)
from pyiceberg.utils.properties import property_as_bool, property_as_int

SNAPSHOTS_KEPT = 20
SNAPSHOT_AGE_MS = 24 * 3600 * 1000
"""Another tool's compaction can commit only while all snapshots since its start exist, so they are kept this long."""
EXPIRING_MAX = 100
"""One commit expires at most this many snapshots, which bounds its work."""
OLD_METADATA_MAX = 100
DEFAULT_PROPERTIES = {
    TableProperties.MIN_SNAPSHOTS_TO_KEEP: str(SNAPSHOTS_KEPT),
    TableProperties.METADATA_DELETE_AFTER_COMMIT_ENABLED: "true",
    TableProperties.METADATA_PREVIOUS_VERSIONS_MAX: "10",
}
"""Default values for Iceberg's standard table properties on how many old snapshots and metadata files are kept. A
commit sets those that the table does not have yet."""
MERGE_COUNT = 10
"""Manifests are merged as soon as there are this many of similar size, which means that their counts of data files have
the same number of digits."""
FULL_MANIFEST_FILES = 1000
"""A manifest with this many files is not merged again, which bounds the work of one commit."""


class Append:
    """The files of one new snapshot of `table`, whose schema will be `schema`."""

    def __init__(self, table: Table, schema: Schema) -> None:
        self.snapshot_id = table.metadata.new_snapshot_id()
        self.sequence_number = table.metadata.next_sequence_number()
        self.locations: list[str] = []
        """The locations of all files that this append has begun to write. They can be deleted if the commit is
        rejected."""
        self._table = table
        self._schema = schema

    def new_data_file(self) -> OutputFile:
        return self._output(self._table.location_provider().new_data_location(f"{uuid4()}.parquet"))

    def write_snapshot(self, data_file: DataFile | None, properties: dict[str, str]) -> Snapshot:
        """Write the manifests and their list. `properties` go into the summary of the snapshot."""
        parent = self._table.current_snapshot()
        parent_id = None if parent is None else parent.snapshot_id
        manifests = [] if parent is None else self._merged(parent.manifests(self._table.io))
        totals = SnapshotSummaryCollector()
        if data_file is not None:
            added = ManifestEntryStatus.ADDED
            with self._manifest_writer() as writer:
                writer.add(ManifestEntry.from_args(status=added, snapshot_id=self.snapshot_id, data_file=data_file))
            manifests.insert(0, writer.to_manifest_file())
            totals.add_file(data_file, self._schema, self._table.spec())
        output = self._metadata_file(f"snap-{self.snapshot_id}-0-{uuid4()}.avro")
        with write_manifest_list(2, output, self.snapshot_id, parent_id, self.sequence_number, "deflate") as listing:
            listing.add_manifests(manifests)
        summary = Summary(Operation.APPEND, **totals.build(), **properties)
        return Snapshot.model_validate(
            {
                "snapshot-id": self.snapshot_id,
                "parent-snapshot-id": parent_id,
                "sequence-number": self.sequence_number,
                "manifest-list": output.location,
                "summary": update_snapshot_summaries(summary, None if parent is None else parent.summary),
                "schema-id": self._schema.schema_id,
            }
        )

    def _merged(self, manifests: list[ManifestFile]) -> list[ManifestFile]:
        """The same data files in fewer manifests. Each file takes part in at most three merges in its life."""
        kept = []
        by_digits: dict[int, list[ManifestFile]] = {}
        for manifest in manifests:
            files = (manifest.added_files_count or 0) + (manifest.existing_files_count or 0)
            has_spec = manifest.partition_spec_id == self._table.metadata.default_spec_id
            if manifest.content == ManifestContent.DATA and has_spec and files < FULL_MANIFEST_FILES:
                by_digits.setdefault(len(str(files)), []).append(manifest)
            else:
                kept.append(manifest)
        small = []
        for group in by_digits.values():
            if len(group) >= MERGE_COUNT:
                group = [*self._merge(group[:MERGE_COUNT]), *group[MERGE_COUNT:]]
            small += group
        return small + kept

    def _merge(self, manifests: list[ManifestFile]) -> list[ManifestFile]:
        """One manifest for the data files of several, or none if all those files were deleted."""
        entries = [entry for manifest in manifests for entry in manifest.fetch_manifest_entry(self._table.io)]
        if not entries:
            return []
        with self._manifest_writer() as writer:
            for entry in entries:
                writer.existing(entry)
        return [writer.to_manifest_file()]

    def _manifest_writer(self) -> ManifestWriter:
        output = self._metadata_file(f"{uuid4()}-m0.avro")
        return write_manifest(2, self._table.spec(), self._schema, output, self.snapshot_id, "deflate")

    def _metadata_file(self, name: str) -> OutputFile:
        return self._output(self._table.location_provider().new_metadata_location(name))

    def _output(self, location: str) -> OutputFile:
        self.locations.append(location)
        return self._table.io.new_output(location)


def history(metadata: TableMetadata) -> list[Snapshot]:
    """The current snapshot and those of its ancestors that have not expired, the newest first."""
    return _ancestors(metadata, metadata.current_snapshot_id)


def ancestry(table: Table) -> Iterator[Snapshot]:
    """The current snapshot and its ancestors, also the expired ones that the earlier metadata files still have."""
    known = history(table.metadata)
    yield from known
    for entry in reversed(table.metadata.metadata_log[-OLD_METADATA_MAX:] if known else []):
        with suppress(FileNotFoundError):
            earlier = FromInputFile.table_metadata(table.io.new_input(entry.metadata_file))
            if older := _ancestors(earlier, known[-1].snapshot_id)[1:]:
                yield from older
                known = older


def expiring(metadata: TableMetadata, now_ms: int) -> list[Snapshot]:
    """The snapshots that the next commit removes, by the specification's "Snapshot Retention Policy".

    Expiry ends before the first snapshot whose files another tool has replaced or deleted. That tool's own expiry
    finds these files only through the snapshot, and they may hold rows that must be erased. For the same reason
    only ancestors of the current snapshot expire, and no tag or branch is removed (`max-ref-age-ms`).
    """
    if not property_as_bool(metadata.properties, "gc.enabled", default=True):
        return []
    retained = _retained(metadata, now_ms)
    expired = []
    for snapshot, child in pairwise([*reversed(history(metadata)), None]):
        if child and child.summary and (child.summary["deleted-data-files"] or child.summary["removed-delete-files"]):
            break
        if snapshot and snapshot.snapshot_id not in retained:
            expired.append(snapshot)
    return expired[:EXPIRING_MAX]


def _retained(metadata: TableMetadata, now_ms: int) -> set[int]:
    """The ids of the snapshots that a tag or a branch keeps. The snapshot of the next commit counts for `main`."""
    default_count = property_as_int(metadata.properties, TableProperties.MIN_SNAPSHOTS_TO_KEEP) or SNAPSHOTS_KEPT
    default_age_ms = property_as_int(metadata.properties, TableProperties.MAX_SNAPSHOT_AGE_MS, SNAPSHOT_AGE_MS) or 0
    retained = set()
    for name, ref in metadata.refs.items():
        if ref.snapshot_ref_type == SnapshotRefType.TAG:
            retained.add(ref.snapshot_id)
            continue
        count = (ref.min_snapshots_to_keep or default_count) - (name == MAIN_BRANCH)
        since_ms = now_ms - (ref.max_snapshot_age_ms or default_age_ms)
        for index, snapshot in enumerate(_ancestors(metadata, ref.snapshot_id)):
            if index < count or snapshot.timestamp_ms >= since_ms:
                retained.add(snapshot.snapshot_id)
    return retained


def _ancestors(metadata: TableMetadata, snapshot_id: int | None) -> list[Snapshot]:
    """A snapshot and its ancestors. pyiceberg's own function takes time in the square of their number."""
    by_id = {snapshot.snapshot_id: snapshot for snapshot in metadata.snapshots}
    found = []
    while snapshot_id in by_id:
        found.append(by_id.pop(snapshot_id))
        snapshot_id = found[-1].parent_snapshot_id
    return found


def delete_expired(table: Table, before: TableMetadata, after: TableMetadata, expired: list[Snapshot]) -> None:
    """Delete the metadata that a commit has made unreachable."""
    if property_as_bool(after.properties, TableProperties.METADATA_DELETE_AFTER_COMMIT_ENABLED, default=False):
        logged = {entry.metadata_file for entry in after.metadata_log}
        delete(table, [entry.metadata_file for entry in before.metadata_log if entry.metadata_file not in logged])
    expired = [snapshot for snapshot in expired if after.snapshot_by_id(snapshot.snapshot_id) is None]
    if not expired:
        return
    # A manifest must stay if a remaining snapshot names it. A snapshot has either added a manifest or inherited it from
    # its parent. So the manifest was added by a remaining snapshot, or is named by one whose parent is gone.
    remaining = {snapshot.snapshot_id for snapshot in after.snapshots}
    oldest = [snapshot for snapshot in after.snapshots if snapshot.parent_snapshot_id not in remaining]
    named = _manifests(table, expired)
    unused = {manifest.manifest_path for manifest in named if manifest.added_snapshot_id not in remaining}
    delete(table, sorted(unused - {manifest.manifest_path for manifest in _manifests(table, oldest)}))
    delete(table, [snapshot.manifest_list for snapshot in expired])


def delete(table: Table, locations: Iterable[str]) -> None:
    """Delete files that nothing names. The catalog or another writer may have deleted them already."""
    for location in locations:
        with suppress(FileNotFoundError):
            table.io.delete(location)


def _manifests(table: Table, snapshots: list[Snapshot]) -> Iterator[ManifestFile]:
    return (manifest for snapshot in snapshots for manifest in snapshot.manifests(table.io))
