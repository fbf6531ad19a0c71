"""This module copies all schemas from one registry to another, with their ids and versions, through the mode IMPORT of
Confluent's API.

The copy proceeds in rounds, which the caller starts. Each round compares both registries and copies what the target
lacks.

Invariant: from the first round until `open_registry`, the target assigns no id of its own. An id that the target has
for another schema is reported, and never overwritten.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any
from urllib.parse import quote

from odradek.io.base.errors import Failed
from odradek.io.web.registry.client import PAGE, PAGES_MAX, NoAnswer, RegistryClient
from odradek.io.web.registry.errors import Code, RegistryError
from odradek.io.web.registry.jsontext import member

FIELDS = ("id", "version", "schema", "schemaType", "references", "metadata", "ruleSet")
CONFIGS_EVERY = 6
"""The copier repeatedly compares the source registry with the target. Only one in this many rounds also compares the
configs of all subjects."""

Versions = dict[tuple[str, int], dict[str, Any]]
"""Schema versions as the API returns them, by subject and version number."""


class SchemaCopier:
    """A copier of schemas and configs from a source registry to a target registry."""

    def __init__(self, source: RegistryClient, target: RegistryClient) -> None:
        self.copied = 0
        """The number of versions that have been imported."""
        self.on_import_mode: Callable[[str], None] = lambda context: None
        """It is called with each context that this copier has put into the mode IMPORT."""
        self.source = source
        self._target = target
        self._rounds = 0
        self._closed: set[str] = set()
        """The contexts of the target that have been put into the mode IMPORT."""

    def check_access(self) -> None:
        """Raise `Failed` if a registry hides subjects from its user. Other failures are left to the rounds."""
        for registry in (self.source, self._target):
            with suppress(RegistryError):
                registry.ask(list, "GET", "/subjects?limit=1")
        self._check_nothing_hidden()

    def _check_nothing_hidden(self) -> None:
        for registry in (self.source, self._target):
            if registry.hides_subjects:
                raise Failed(
                    f"the registry at {registry.url} hides subjects from this user, and a copy without them would give "
                    "their ids to other schemas: use a login that has DESCRIBE on all topics"
                )

    def schemas(self) -> list[str]:
        """Compare the two registries once, and copy the schema versions that the target lacks. Return a message for
        each version or config that was not copied. Raises `Failed`."""
        with _failing():
            errors = self._round()
        self._check_nothing_hidden()  # Only now, because the records that a running mirror copies need their schemas.
        return errors

    def differences(self) -> list[str]:
        """Names the versions that the target lacks, or has with another id.  It changes nothing.  Raises `Failed`."""
        with _failing():
            copies, originals = all_versions(self._target, deleted=False), all_versions(self.source, deleted=False)
        self._check_nothing_hidden()
        return [
            f"version {version} of subject {subject} has the id {original['id']} at the source, and "
            + ("is missing at the target" if copy is None else f"{copy['id']} at the target")
            for (subject, version), original in originals.items()
            if (copy := copies.get((subject, version))) is None or copy["id"] != original["id"]
        ]

    def _round(self) -> list[str]:
        source_live, source_all = all_versions(self.source, deleted=False), all_versions(self.source, deleted=True)
        target_live, target_all = all_versions(self._target, deleted=False), all_versions(self._target, deleted=True)
        for context in sorted({"", *(_context(subject) for subject, _ in source_all)} - self._closed):
            self._target.ask(dict, "PUT", f"{_path('mode', context)}?force=true", {"mode": "IMPORT"})
            self._closed.add(context)
            self.on_import_mode(context)
        missing = {
            key: document
            for key, document in source_all.items()
            if (target_live if key in source_live else target_all).get(key, {}).get("id") != document.get("id")
        }
        rejected = self._import(missing)
        imported = missing.keys() - rejected.keys()
        gone = [
            key
            for key in source_all
            if key not in source_live and key not in rejected and (key in target_live or key in imported)
        ]
        for subject, version in sorted(gone, key=lambda key: -source_all[key]["id"]):
            try:
                self._target.delete(subject, version)
            except NoAnswer:
                raise
            except RegistryError as error:
                rejected[subject, version] = f"it is deleted at the source: {error}"
        subjects = source_live if self._rounds % CONFIGS_EVERY == 0 else imported & source_live.keys()
        errors = [
            f"version {number} of subject {name} is not copied: {why}" for (name, number), why in rejected.items()
        ]
        for scope in sorted({*self._closed, *(subject for subject, _ in subjects)}):
            try:
                self._copy_config(scope)
            except NoAnswer:
                raise
            except RegistryError as error:
                errors.append(f"the config of {scope or 'the registry'} is not copied: {error}")
        self._rounds += 1
        return errors

    def _import(self, missing: Versions) -> dict[tuple[str, int], str]:
        """Import versions, and return the error of each that was rejected. A rejected version may refer to one that
        comes later, so it is tried again as long as others succeed."""
        rejected = dict.fromkeys(sorted(missing, key=lambda key: (missing[key]["id"], key)), "")
        before = len(rejected) + 1
        while 0 < len(rejected) < before:
            before = len(rejected)
            for key in list(rejected):
                fields = {name: missing[key][name] for name in FIELDS if name in missing[key]}
                try:
                    self._target.ask(dict, "POST", f"{_path('subjects', key[0])}/versions", fields)
                except NoAnswer:
                    raise
                except RegistryError as error:
                    rejected[key] = str(error)
                else:
                    del rejected[key]
                    self.copied += 1
        return rejected

    def _copy_config(self, scope: str) -> None:
        source, target = _config(self.source, scope), _config(self._target, scope)
        if source and not source.items() <= target.items():
            source["compatibility"] = source.pop("compatibilityLevel", None)
            self._target.ask(dict, "PUT", _path("config", scope), {k: v for k, v in source.items() if v is not None})
        elif target and not source:
            self._target.reset_config(scope)


def open_registry(target: RegistryClient) -> None:
    """Take the target registry out of the mode IMPORT after a copy, so that clients can register schemas again. Raises
    `Failed`."""
    with _failing():
        for scope in ("", *(f":{name}:" for name in target.ask(list, "GET", "/contexts") if name != ".")):
            if target.ask(dict, "GET", f"{_path('mode', scope)}?defaultToGlobal=true").get("mode") == "IMPORT":
                target.ask(dict, "PUT", _path("mode", scope), {"mode": "READWRITE"})


@contextmanager
def _failing() -> Iterator[None]:
    try:
        yield
    except RegistryError as error:
        raise Failed(str(error)) from None


def all_versions(client: RegistryClient, deleted: bool) -> Versions:
    versions: Versions = {}
    for offset in range(0, PAGE * PAGES_MAX, PAGE):
        query = f"subjectPrefix=:*:&deleted={str(deleted).lower()}&offset={offset}&limit={PAGE}"
        for document in client.ask(list, "GET", f"/schemas?{query}"):
            if member(document, "id", int) is not None:
                versions[member(document, "subject", str) or "", member(document, "version", int) or 0] = document
        if len(versions) != offset + PAGE:
            break
    return versions


def _config(client: RegistryClient, scope: str) -> dict[str, Any]:
    try:
        return client.ask(dict, "GET", _path("config", scope))
    except RegistryError as error:
        if error.code not in (Code.NO_SUBJECT, Code.NO_CONFIG):
            raise
        return {}


def _context(subject: str) -> str:
    """Return the context of a subject as the name of a scope (`:.name:`), or an empty string for the default
    context."""
    return subject[: subject.find(":", 1) + 1] if subject.startswith(":.") else ""


def _path(kind: str, scope: str) -> str:
    return f"/{kind}/{quote(scope, safe='', errors='surrogateescape')}" if scope else f"/{kind}"
