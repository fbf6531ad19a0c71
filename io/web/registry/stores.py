"""This module reads all versions of a cluster's registry, and adds versions with their ids.

It goes through the registry's API if its address is known. Otherwise it uses the topic `_schemas`, which every instance
of the registry follows, also one that starts later.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from urllib.parse import quote

from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.import_marks import append_entries, read_entries
from odradek.io.web.registry.importing import FIELDS, all_versions
from odradek.io.web.registry.jsontext import Document, member
from odradek.io.web.registry.needs import Catalog, compared
from odradek.io.web.registry.rules.content import content_of
from odradek.io.web.registry.rules.names import DEFAULT, context_of
from odradek.io.web.registry.rules.records import WRITER, Entry, Stored, context_entry, schema_entry
from odradek.io.web.registry.rules.state import State
from odradek.io.web.registry.topic import prepare

UNAVAILABLE = (RegistryError, ClientError, Failed)
"""What the functions and methods here raise."""


class ApiStore:
    """A registry whose address is known."""

    def __init__(self, registry: RegistryClient) -> None:
        self._registry = registry
        self.name = f"the registry at {registry.url}"
        self.catalog = catalog_of_documents(all_versions(registry, deleted=True).values())
        self.hides_subjects = registry.hides_subjects

    def add(self, versions: Sequence[Stored]) -> None:
        for subject in dict.fromkeys(stored.subject for stored in versions):
            if (mode := self._mode(subject, "?defaultToGlobal=true")) not in ("READWRITE", "IMPORT"):
                raise Failed(f"subject {subject} has the mode {mode}")
        for stored in versions:
            fields = {name: value for name, value in stored.fields().items() if name in FIELDS}
            with self._importing(stored.subject):
                self._registry.ask(dict, "POST", f"/subjects/{quote(stored.subject, safe='')}/versions", fields)
        for stored in reversed(versions):
            if stored.deleted:
                self._registry.delete(stored.subject, stored.version)

    @contextmanager
    def _importing(self, subject: str) -> Iterator[None]:
        """Only this subject gets the mode IMPORT, so that other applications can register schemas meanwhile."""
        path, own_mode = f"/mode/{quote(subject, safe='')}", self._mode(subject)
        self._registry.ask(dict, "PUT", f"{path}?force=true", {"mode": "IMPORT"})
        try:
            yield
        finally:
            if own_mode is None:
                self._registry.ask(dict, "DELETE", path)
            else:
                self._registry.ask(dict, "PUT", path, {"mode": own_mode})

    def _mode(self, subject: str, query: str = "") -> str | None:
        try:
            return member(self._registry.ask(dict, "GET", f"/mode/{quote(subject, safe='')}{query}"), "mode", str)
        except RegistryError as error:
            if error.status != 404:
                raise
            return None


class TopicStore:
    """The topic `_schemas` of a cluster, which need not exist."""

    name = f"the topic {REGISTRY_TOPIC}"

    def __init__(self, client: Client) -> None:
        self._client = client
        error = client.find_topics([REGISTRY_TOPIC]).errors.get(REGISTRY_TOPIC)
        if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error
        self.exists = error is None
        self.entries = list(read_entries(client)) if self.exists else []
        self.catalog = catalog_of_entries(self.entries)

    def add(self, versions: Sequence[Stored]) -> None:
        contexts = sorted({context_of(stored.subject) for stored in versions} - {DEFAULT})
        self.append([*map(context_entry, contexts), *map(schema_entry, versions)])
        # A running registry may have given out one of the ids since the topic was read.
        written = {schema_entry(stored) for stored in versions}
        others = catalog_of_entries(entry for entry in read_entries(self._client) if entry not in written)
        if conflicts := compared(list(versions), others).conflicts:
            raise Failed(f"a schema was registered at the same moment, so {conflicts[0]}")

    def append(self, entries: Iterable[Entry]) -> None:
        """Append records, except those by which the instances of another registry have announced themselves."""
        if not self.exists:
            prepare(self._client, REGISTRY_TOPIC)
        append_entries(self._client, (entry for entry in entries if f'"{WRITER}":'.encode() not in entry.key))


def open_store(client: Client, registry: RegistryClient | None, is_named: bool) -> ApiStore | TopicStore:
    """Return the schemas of a cluster. `is_named` says that the user has chosen `registry` for this very command.
    Otherwise the cluster's topic stands in for a registry that fails."""
    if registry is None:
        return TopicStore(client)
    try:
        return ApiStore(registry)
    except RegistryError:
        if is_named or not client.find_topic(REGISTRY_TOPIC):
            raise
    return TopicStore(client)


def catalog_of_entries(entries: Iterable[Entry]) -> Catalog:
    state = State()
    for key, value in entries:
        state.apply(key, value, 0)
    return Catalog(stored._replace(timestamp_ms=None) for held in state.subjects.values() for stored in held.values())


def catalog_of_documents(documents: Iterable[Document]) -> Catalog:
    """`documents` are versions as the API shows them."""
    return Catalog(
        Stored(
            member(document, "subject", str) or "",
            member(document, "version", int) or 0,
            member(document, "id", int) or 0,
            content_of(document),
            bool(member(document, "deleted", bool)),
        )
        for document in documents
    )
