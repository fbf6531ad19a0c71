"""The schemas in a backup: `odradek backup` saves those that its records use, and `odradek restore` registers them.

A record names its schema by an id, which means another schema in another registry.

Invariant: a restore gives each schema its old id, or refuses before it changes anything. Plain records cause no
message.
"""

import argparse
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.core.offline.restore.damage import DamageReport
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter
from odradek.io.base.text import plural
from odradek.io.cli.shared.registry_options import registry_client
from odradek.io.client import Client
from odradek.io.tools.backup.archive import Manifest
from odradek.io.tools.backup.restore import check_files
from odradek.io.tools.destructive.steps import listed
from odradek.io.tools.values.schema_ids import NamedSchema, TopicScan
from odradek.io.web.registry.needs import Catalog, Needs, compared, needs_of
from odradek.io.web.registry.rules.records import Entry, Stored
from odradek.io.web.registry.stores import (
    UNAVAILABLE,
    ApiStore,
    TopicStore,
    catalog_of_documents,
    catalog_of_entries,
    open_store,
)

WITHOUT_SCHEMAS = "--no-schemas restores only the records"


def store_of(args: argparse.Namespace, client: Client) -> ApiStore | TopicStore:
    """The schemas of the command's target."""
    return open_store(client, registry_client(args) if args.registry else None, args.registry_named)


def ids_in_words(unknown: Iterable[tuple[str, NamedSchema]]) -> str:
    return listed(list(dict.fromkeys(f"id {named.id} in topic {topic}" for topic, named in unknown)))


def with_schemas(
    args: argparse.Namespace, client: Client, manifest: Manifest, scans: Mapping[str, TopicScan], errors: list[str]
) -> Manifest:
    """Add to a new backup the schemas of its records, or a sentence about those that are missing. That is also added to
    `errors`, unless the whole registry was read: the ids that it lacks may be binary data that only looks like them."""
    source, is_whole = Catalog(), False
    why = "no registry is known"
    try:
        store = store_of(args, client)
        source = store.catalog
        if isinstance(store, ApiStore) or store.exists:
            is_whole = not (isinstance(store, ApiStore) and store.hides_subjects)
            why = f"{store.name} does not {'have them' if is_whole else 'show them to this user'}"
    except UNAVAILABLE as error:
        why = str(error)
    needs = needs_of(scans, source)
    advice = "Name their registry with --registry, or pass --no-schemas"
    omitted = [f"schemas were not saved ({ids_in_words(needs.unknown)}): {why}. {advice}"] if needs.unknown else []
    if not is_whole:
        errors += omitted
    schemas = tuple(stored.fields() for stored in needs.versions)
    return manifest._replace(schemas=schemas, omitted=(*manifest.omitted, *omitted))


class SchemaRestore:
    """The schemas of one restore. The constructor only checks. `scans` has the restored topics by their saved names,
    and `entries` the records of the saved `_schemas`. Raises `Failed` and `ClientError`."""

    def __init__(
        self,
        args: argparse.Namespace,
        client: Client,
        saved: Manifest,
        entries: list[Entry],
        scans: Mapping[str, TopicScan],
        line: Reporter,
    ) -> None:
        self.merges_topic = False
        """Whether the saved `_schemas` is added to the cluster's registry, and so is not restored as a topic."""
        self._line = line
        self._store: ApiStore | TopicStore | None = None
        self._versions: list[Stored] = []
        self._entries: list[Entry] = []
        """The records that fill a registry which has no schema, so that it gets its old settings too."""
        whole = catalog_of_entries(entries)
        try:
            source = Catalog([*whole.versions.values(), *catalog_of_documents(saved.schemas).versions.values()])
        except UNAVAILABLE as error:
            raise Failed(f"the schemas of the backup are damaged ({error}): {WITHOUT_SCHEMAS}") from None
        needs = needs_of(scans, source)
        if REGISTRY_TOPIC in scans and not args.prefix:
            topic = TopicStore(client)
            is_resumed = args.resume and topic.entries == entries[: len(topic.entries)]
            self.merges_topic = topic.exists and not is_resumed
            if self.merges_topic and not topic.catalog.versions:
                self._store, self._entries = topic, entries
                return
            if self.merges_topic:
                needs = needs._replace(versions=source.with_references(source.versions.values()))
            elif not _responds(args, client):  # The restored topic is the registry.
                self._warn_of_unknown(needs_of(scans, whole).unknown)
                return
        if any(needs):
            self._plan(args, client, needs, is_same_cluster=client.metadata(()).id == saved.cluster_id)

    def _plan(self, args: argparse.Namespace, client: Client, needs: Needs, is_same_cluster: bool) -> None:
        try:
            store = store_of(args, client)
        except UNAVAILABLE as error:
            if is_same_cluster:
                return
            if needs.versions:
                advice = f"Name this cluster's registry with --registry; {WITHOUT_SCHEMAS}"
                raise Failed(f"the schemas cannot be restored: {error}. {advice}. Nothing was changed") from None
            self._warn_of_unknown(needs.unknown)
            return
        lacking, unlisted, conflicts = compared(needs.versions, store.catalog)
        if not is_same_cluster:
            unknown = [(topic, named) for topic, named in needs.unknown if not store.catalog.of_topic(topic, named)]
            conflicts += [
                f"the id {named.id} in topic {topic} is a schema of {holders[0].subject} there"
                for topic, named in unknown
                if isinstance(named.id, int) and (holders := store.catalog.with_id(named.id))
            ]
            if not conflicts:
                self._warn_of_unknown(unknown)
        if conflicts:
            raise Failed(
                f"with the schemas of {store.name}, the records would not decode as before: {listed(conflicts)}. "
                f"Restore into a cluster with another registry; {WITHOUT_SCHEMAS}. Nothing was changed"
            )
        added = {stored[:2] for stored in (lacking if is_same_cluster else lacking + unlisted)}
        self._store, self._versions = store, [stored for stored in needs.versions if stored[:2] in added]

    def _warn_of_unknown(self, unknown: list[tuple[str, NamedSchema]]) -> None:
        if unknown:
            self._line.warn_harmless(
                f"Warning: the backup lacks schemas ({ids_in_words(unknown)}): these records can be decoded only "
                "with the registry that they were written with"
            )

    def write(self) -> None:
        """Register the schemas. This precedes the records, so that no consumer finds a record without its schema."""
        if self._store is None:
            return
        try:
            if self._entries and isinstance(self._store, TopicStore):
                self._store.append(self._entries)
                self._line.warn_harmless(f"Filled {self._store.name}, which had no schema.")
            elif self._versions:
                self._store.add(self._versions)
                self._line.warn_harmless(f"Added {plural(len(self._versions), 'schema')} to {self._store.name}.")
        except UNAVAILABLE as error:
            raise Failed(
                f"the schemas cannot be added to {self._store.name}: {error}. No record was restored; {WITHOUT_SCHEMAS}"
            ) from None


def _responds(args: argparse.Namespace, client: Client) -> bool:
    """Whether the target has a running registry. One that uses a topic which is being restored has none yet."""
    with suppress(*UNAVAILABLE):
        return isinstance(store_of(args, client), ApiStore)
    return False


def saved_entries(home: Path, saved: Manifest, line: Reporter) -> list[Entry]:
    """The records of the backup's `_schemas`. A backup of release 0.11 has its schemas only there."""
    topics = {name: topic for name, topic in saved.topics.items() if name == REGISTRY_TOPIC}
    logs = check_files(home, saved._replace(topics=topics), DamageReport(), line).values()
    return [Entry(record.key or b"", record.value) for log in logs for record in log.records()]
