"""Copies all schemas from one registry to another, with their ids and versions.

Knows: the mode IMPORT of Confluent's API.  Does not know: records, when a round is due.
Invariant: from the first round until `open_registry`, the target gives out no id of its own.  An id that it has for
another schema is named, and never overwritten.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from urllib.parse import quote

from odradek.io.base.errors import Failed
from odradek.io.web.registry.client import PAGE, PAGES_MAX, NoAnswer, RegistryClient
from odradek.io.web.registry.errors import Code, RegistryError
from odradek.io.web.registry.jsontext import member

FIELDS = ("id", "version", "schema", "schemaType", "references", "metadata", "ruleSet")
CONFIGS_EVERY = 6
"""The configs of all subjects are compared once in so many rounds."""

Versions = dict[tuple[str, int], dict[str, Any]]


class SchemaCopier:
    """`copied` counts the versions that it has imported."""

    def __init__(self, source: RegistryClient, target: RegistryClient) -> None:
        self.copied = 0
        self._source = source
        self._target = target
        self._rounds = 0
        self._closed: set[str] = set()

    def schemas(self) -> list[str]:
        """One round; returns what was not copied.  Raises `Failed`."""
        with _failing():
            return self._round()

    def differences(self) -> list[str]:
        """Names the versions that the target lacks, or has with another id.  It changes nothing.  Raises `Failed`."""
        with _failing():
            copies, originals = _versions(self._target, False), _versions(self._source, False)
        return [
            f"version {version} of subject {subject} has the id {original['id']} at the source, and "
            + ("is missing at the target" if copy is None else f"{copy['id']} at the target")
            for (subject, version), original in originals.items()
            if (copy := copies.get((subject, version))) is None or copy["id"] != original["id"]
        ]

    def _round(self) -> list[str]:
        live, there = _versions(self._source, False), _versions(self._source, True)
        live_here, here = _versions(self._target, False), _versions(self._target, True)
        for context in sorted({"", *(_context(subject) for subject, _ in there)} - self._closed):
            self._target.ask(dict, "PUT", f"{_path('mode', context)}?force=true", {"mode": "IMPORT"})
            self._closed.add(context)
        missing = {
            key: one
            for key, one in there.items()
            if (live_here if key in live else here).get(key, {}).get("id") != one.get("id")
        }
        refused = self._import(missing)
        imported = missing.keys() - refused.keys()
        gone = [
            key for key in there if key not in live and key not in refused and (key in live_here or key in imported)
        ]
        for subject, version in sorted(gone, key=lambda key: -there[key]["id"]):
            try:
                self._target.delete(subject, version)
            except NoAnswer:
                raise
            except RegistryError as error:
                refused[subject, version] = f"it is deleted at the source: {error}"
        subjects = live if self._rounds % CONFIGS_EVERY == 0 else imported & live.keys()
        for scope in sorted({*self._closed, *(subject for subject, _ in subjects)}):
            self._copy_config(scope)
        self._rounds += 1
        return [f"version {version} of subject {name} is not copied: {why}" for (name, version), why in refused.items()]

    def _import(self, missing: Versions) -> dict[tuple[str, int], str]:
        """One that is refused may refer to one that comes later, so it is tried again while others succeed."""
        refused = dict.fromkeys(sorted(missing, key=lambda key: (missing[key]["id"], key)), "")
        before = len(refused) + 1
        while 0 < len(refused) < before:
            before = len(refused)
            for key in list(refused):
                fields = {name: missing[key][name] for name in FIELDS if name in missing[key]}
                try:
                    self._target.ask(dict, "POST", f"{_path('subjects', key[0])}/versions", fields)
                except NoAnswer:
                    raise
                except RegistryError as error:
                    refused[key] = str(error)
                else:
                    del refused[key]
                    self.copied += 1
        return refused

    def _copy_config(self, scope: str) -> None:
        there, here = _config(self._source, scope), _config(self._target, scope)
        if there and not there.items() <= here.items():
            there["compatibility"] = there.pop("compatibilityLevel", None)
            self._target.ask(dict, "PUT", _path("config", scope), {k: v for k, v in there.items() if v is not None})
        elif here and not there:
            self._target.reset_config(scope)


def open_registry(target: RegistryClient) -> None:
    """Let clients register schemas again.  Raises `Failed`."""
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


def _versions(client: RegistryClient, deleted: bool) -> Versions:
    found: Versions = {}
    for offset in range(0, PAGE * PAGES_MAX, PAGE):
        query = f"subjectPrefix=:*:&deleted={str(deleted).lower()}&offset={offset}&limit={PAGE}"
        for one in client.ask(list, "GET", f"/schemas?{query}"):
            if member(one, "id", int) is not None:
                found[member(one, "subject", str) or "", member(one, "version", int) or 0] = one
        if len(found) != offset + PAGE:
            break
    return found


def _config(client: RegistryClient, scope: str) -> dict[str, Any]:
    try:
        return client.ask(dict, "GET", _path("config", scope))
    except RegistryError as error:
        if error.code not in (Code.NO_SUBJECT, Code.NO_CONFIG):
            raise
        return {}


def _context(subject: str) -> str:
    """As the name of a scope; empty for the default context."""
    return subject[: subject.find(":", 1) + 1] if subject.startswith(":.") else ""


def _path(kind: str, scope: str) -> str:
    return f"/{kind}/{quote(scope, safe='', errors='surrogateescape')}" if scope else f"/{kind}"
