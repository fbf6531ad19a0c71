"""This module plans the changes of a schema registry, for `odradek apply` and `--init`.

The registry can only judge a schema by its present state. If a schema depends on an earlier step of the plan, such as a
new level of compatibility or a new version that it refers to, it is judged here, by the rules of Odradek's registry.
"""

import argparse
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from urllib.parse import quote

from odradek.io.base.errors import Failed
from odradek.io.base.installer import install_command
from odradek.io.cli.schema_files import read_source, reference
from odradek.io.tools.apply.declarations import DeclaredSchema
from odradek.io.tools.apply.plan import Change, Difference
from odradek.io.web.registry.client import NoAnswer, RegistryClient
from odradek.io.web.registry.errors import Code, RegistryError
from odradek.io.web.registry.source import Reference, Source, imports_of

LATEST = -1


class SchemaPlanner:
    """A `SchemaPlanner` plans the declared schemas in their order. `add` takes a change, and returns whether it will be
    made. `warn` takes sentences for the user."""

    def __init__(
        self, registry: RegistryClient, add: Callable[[Change], bool], warn: Callable[[list[str]], None]
    ) -> None:
        self._registry = registry
        self._add = add
        self._warn = warn
        self._levels: dict[str, str] = {}
        """The levels of compatibility that earlier steps set, by subject."""
        self._new_versions: dict[str, dict[int, Source]] = {}
        """The versions that earlier steps register, by subject and number."""
        self._stored_versions: dict[str, list[int]] = {}
        """A cache of the version numbers that each subject has in the registry."""

    def plan(self, schema: DeclaredSchema) -> None:
        """Plan the subject's level of compatibility, and then the registration of the schema, unless a version of the
        subject has it. Raises `Failed`."""
        with _as_failure():
            source = _read(schema)
            self._plan_level(schema)
            self._plan_version(schema, source)

    def _plan_level(self, schema: DeclaredSchema) -> None:
        subject = schema.subject
        if schema.compatibility is None or (level := self._level(subject)) == schema.compatibility:
            return
        differences = [Difference(f"subject {subject}", "compatibility", level, schema.compatibility)]
        execute = _failing(partial(self._registry.set_level, subject, schema.compatibility))
        validate = _failing(partial(self._check_mode, subject, ("READWRITE", "IMPORT")))
        if self._add(Change(schema.origin, differences, execute, validate)):
            self._levels[subject] = schema.compatibility

    def _plan_version(self, schema: DeclaredSchema, source: Source) -> None:
        subject = schema.subject
        pinned = source._replace(references=tuple(map(self._pinned, source.references)))
        refers_to_new = any(used.version in self._new_versions.get(used.subject, ()) for used in pinned.references)
        if pinned in self._new_versions.get(subject, {}).values():
            return
        if not refers_to_new and self._stored(subject) and self._registry.find(subject, pinned) is not None:
            return

        def validate() -> None:
            self._check_mode(subject, ("READWRITE",))
            if refers_to_new or subject in self._levels or subject in self._new_versions:
                objections = self._own_objections(subject, pinned)
            else:
                objections = self._objections(subject, pinned)
            if objections:
                verdict = "incompatible with" if self._numbers(subject) else "invalid for"
                raise Failed(f"the schema is {verdict} subject {subject}: {'; '.join(objections)}")

        differences = [Difference(f"subject {subject}", "schema", None, schema.path)]
        consequence = ""
        if self._numbers(subject):
            consequence = f"Subject {subject} gets a new version. Records that are written with it will always need it."
        # A reference to the latest version stays one: after a deleted version, the new one has a higher number.
        execute = _failing(partial(self._registry.register, subject, source))
        if self._add(Change(schema.origin, differences, execute, _failing(validate), consequence=consequence)):
            number = max(self._numbers(subject), default=0) + 1
            self._new_versions.setdefault(subject, {})[number] = pinned

    def _level(self, subject: str) -> str:
        return self._levels.get(subject) or self._registry.level(subject)

    def _stored(self, subject: str) -> list[int]:
        if subject not in self._stored_versions:
            try:
                self._stored_versions[subject] = self._registry.versions(subject)
            except RegistryError as error:
                if error.code != Code.NO_SUBJECT:
                    raise
                self._stored_versions[subject] = []
        return self._stored_versions[subject]

    def _numbers(self, subject: str) -> list[int]:
        """Return the numbers of the versions that a subject has after the steps so far."""
        return [*self._stored(subject), *self._new_versions.get(subject, ())]

    def _pinned(self, used: Reference) -> Reference:
        """Replace a reference to the latest version by one to the new version, if an earlier step registers one."""
        is_new = used.version == LATEST and used.subject in self._new_versions
        return used._replace(version=max(self._new_versions[used.subject])) if is_new else used

    def _source(self, subject: str, number: int) -> Source:
        """Return a version as it is after the steps so far."""
        if number in self._new_versions.get(subject, ()):
            return self._new_versions[subject][number]
        return self._registry.version(subject, "latest" if number == LATEST else number).source

    def _check_mode(self, subject: str, allowed: tuple[str, ...]) -> None:
        try:
            response = self._registry.ask(dict, "GET", f"/mode/{quote(subject, safe='')}?defaultToGlobal=true")
        except NoAnswer:
            raise
        except RegistryError:  # Not every registry has modes, or shows them.
            return
        if (mode := response.get("mode", allowed[0])) not in allowed:
            raise Failed(f"subject {subject} cannot be changed, because its mode is {mode}")

    def _objections(self, subject: str, source: Source) -> list[str]:
        try:
            return self._registry.objections(subject, source)
        except RegistryError as error:
            if error.code not in (Code.NO_SUBJECT, Code.NO_VERSION):
                raise
        return self._own_objections(subject, source)  # Some registries judge no schema of a new subject.

    def _own_objections(self, subject: str, source: Source) -> list[str]:
        from odradek.io.web.registry.formats.parsing import Parsed, incompatibilities, parse  # noqa: PLC0415 - an extra

        def parsed(schema: Source) -> Parsed:
            imports = imports_of(schema, subject, lambda used, _: (used.subject, self._source(*used[1:])))
            return parse(schema.kind, schema.text, imports)

        level = self._level(subject)
        numbers = self._numbers(subject)
        try:
            new = parsed(source)
            new.validate()
            return [
                objection
                for number in (numbers if level.endswith("TRANSITIVE") else numbers[-1:] if level != "NONE" else [])
                for objection in incompatibilities(
                    level, new, parsed(self._source(subject, number)), f"version {number}"
                )
            ]
        except ModuleNotFoundError:
            self._warn([f"The schema of subject {subject} is not validated in advance: {install_command('registry')}"])
            return []


@contextmanager
def _as_failure() -> Iterator[None]:
    """A plan knows no errors of the registry, so they become `Failed`."""
    try:
        yield
    except RegistryError as error:
        raise Failed(str(error)) from None


def _failing(action: Callable[[], object]) -> Callable[[], object]:
    return _as_failure()(action)


def _read(schema: DeclaredSchema) -> Source:
    try:
        return read_source(os.path.abspath(schema.path), schema.type, map(reference, schema.references))
    except OSError as error:
        raise Failed(f"cannot read {schema.path}: {error.strerror}") from None
    except (ValueError, argparse.ArgumentTypeError) as error:
        raise Failed(str(error)) from None
