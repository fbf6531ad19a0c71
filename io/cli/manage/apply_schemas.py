"""This module plans the changes of a schema registry, for `odradek apply` and `--init`.

The registry can only judge a schema by its present state. If a schema depends on an earlier step of the plan, such as a
new level of compatibility or a new version that it refers to, it is judged here, by the rules of Odradek's registry.
"""

import argparse
import os
import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from urllib.parse import quote

from odradek.io.base.errors import Failed
from odradek.io.base.installer import install_command
from odradek.io.base.text import shown
from odradek.io.cli.manage.apply_subjects import DEFAULT_LEVEL
from odradek.io.cli.manage.schema_files import reference
from odradek.io.tools.apply.declarations import DeclaredSchema
from odradek.io.tools.apply.plan import Change, Difference, Plan
from odradek.io.web.registry.client import NoAnswer, RegistryClient
from odradek.io.web.registry.errors import Code, RegistryError
from odradek.io.web.registry.files import format_of, read_source
from odradek.io.web.registry.rules.names import context_of, qualified
from odradek.io.web.registry.source import Reference, Source, imports_of

LATEST = -1
NEVER_PRUNED = "records may need it: use odradek schema"
EARLIER_VERSIONS = "versions of subjects that are older than the declared ones"


class SchemaPlanner:
    """A `SchemaPlanner` plans declared schemas. `add` takes a change, and returns whether it will be made. `warn` takes
    sentences for the user.

    Several entries may give a subject a level of compatibility. The last one is the subject's declared level. An
    earlier one is set only if a version has to be registered under it, so that a second run finds nothing to change.
    """

    def __init__(
        self,
        registry: RegistryClient,
        schemas: Sequence[DeclaredSchema],
        add: Callable[[Change], bool],
        warn: Callable[[list[str]], None],
    ) -> None:
        self._registry = registry
        self._add = add
        self._warn = warn
        self.schemas = _in_order(sorted(schemas, key=lambda schema: schema.subject is not None))
        """The entries in the order in which they must be planned: the level of the whole registry is first."""
        self._last_with_level = {schema.subject: schema for schema in schemas if schema.compatibility}
        self._pending_levels: dict[str | None, DeclaredSchema] = {}
        """For each subject, the latest entry with a level, unless that level has been planned."""
        self._levels: dict[str | None, str] = {}
        """The levels of compatibility that earlier steps set, by subject."""
        self._new_versions: dict[str, dict[int, Source]] = {}
        """The versions that earlier steps register, by subject and number."""
        self._stored_versions: dict[str, list[int]] = {}
        """A cache of the version numbers that each subject has in the registry."""
        self._declared_versions: dict[str, set[int]] = {}
        """The numbers that the entries so far have in the registry, or will get."""
        self._declared_latest: dict[str, int] = {}
        """For each subject, the number of the version that the entries so far declare to be the latest."""
        self._renumbered: dict[tuple[str, int], int] = {}
        """The number in the registry for each subject and `version` of an entry."""

    def plan(self, schema: DeclaredSchema) -> None:
        """Plan the subject's level of compatibility, and then the registration of the schema, unless a version of the
        subject has it. Raises `Failed`."""
        with _as_failure():
            source = _read(schema) if schema.has_version else None
            if schema.compatibility is not None:
                self._pending_levels[schema.subject] = schema
            if self._last_with_level.get(schema.subject) is schema:
                self._plan_level(schema.subject)
            if source is None or schema.subject is None:
                return
            number = self._plan_version(schema, schema.subject, source)
            if number is not None:
                self._declared_versions.setdefault(schema.subject, set()).add(number)
                if schema.version is None or number == max(self._declared_versions[schema.subject]):
                    self._declared_latest[schema.subject] = number
                if schema.version is not None:
                    self._renumbered[schema.subject, schema.version] = number

    def plan_undeclared(self, plan: Plan) -> None:
        """List the subjects, the later versions and the levels that are not declared. A subject is within the scope if
        its name begins like that of a topic. Raises `Failed`."""
        declared = {schema.subject for schema in self.schemas}
        with _as_failure():
            default_level = self._level(None)
            if plan.declared.scope is None and None not in declared and default_level != DEFAULT_LEVEL:
                plan.leave([Difference(_name(None), "compatibility", default_level, None)], NEVER_PRUNED)
            if not any(step.error for step in plan.steps):  # Or a declared version may be missing.
                plan.manual += filter(None, map(self._reversion, self._declared_latest))
            for subject in filter(None, (schema.subject for schema in plan.state.declared.schemas)):
                if subject in declared:
                    plan.leave(self._undeclared_parts(plan, subject, default_level), NEVER_PRUNED)
                elif plan.declared.is_compared("topics", subject):
                    plan.leave([Difference(_name(subject), "schema", "registered", None)], NEVER_PRUNED)

    def _reversion(self, subject: str) -> tuple[Difference, str] | None:
        """Serializers take the latest version, so a subject differs if that is not the declared one. Registering the
        declared schema again would change nothing."""
        declared = self._declared_latest[subject]
        later = [number for number in self._numbers(subject) if number > declared]
        if not later:
            return None
        commands = "; ".join(f"odradek schema delete {shlex.quote(subject)} --version {number}" for number in later)
        advice = (
            f"Producers of subject {subject} get version {max(later)}, and the file ends with version {declared}. "
            f"Declare the latest schema last, or withdraw the later ones, whose records stay readable: {commands}"
        )
        return Difference(_name(subject), "latest version", str(max(later)), str(declared)), advice

    def _undeclared_parts(self, plan: Plan, subject: str, default_level: str) -> list[Difference]:
        """A file often has only the newest version of a subject. So earlier versions are no drift."""
        declared = self._declared_versions.get(subject, set())
        undeclared = sorted(set(self._stored(subject)) - declared)
        later = [number for number in undeclared if number > max(declared, default=0)]
        if later != undeclared and EARLIER_VERSIONS not in plan.uncompared:
            plan.uncompared.append(EARLIER_VERSIONS)
        is_reported = subject in self._declared_latest and not any(step.error for step in plan.steps)
        differences = [Difference(_name(subject), "schema", f"version {n}", None) for n in later if not is_reported]
        if subject not in self._last_with_level and (level := self._level(subject)) != default_level:
            differences.append(Difference(_name(subject), "compatibility", level, None))
        return differences

    def _plan_level(self, subject: str | None) -> None:
        schema = self._pending_levels.pop(subject, None)
        if schema is None or schema.compatibility is None or (level := self._level(subject)) == schema.compatibility:
            return
        differences = [Difference(_name(subject), "compatibility", level, schema.compatibility)]
        execute = _failing(partial(self._registry.set_level, subject, schema.compatibility))
        validate = _failing(partial(self._check_mode, subject, ("READWRITE", "IMPORT")))
        protections = []
        if schema.compatibility == "NONE" and self._last_with_level[subject] is schema:
            owner = f"{shown(_name(subject))} at {self._registry.url}"
            protections.append(f"For {owner}: With NONE, schemas are accepted that consumers cannot read.")
        if self._add(Change(schema.origin, differences, execute, validate, ended_protections=protections)):
            self._levels[subject] = schema.compatibility

    def _plan_version(self, schema: DeclaredSchema, subject: str, source: Source) -> int | None:
        """Returns the number that the version has or will get, or None if it cannot be registered."""
        source = source._replace(references=tuple(self._with_real_number(used, subject) for used in source.references))
        pinned = source._replace(references=tuple(self._pinned(used, subject) for used in source.references))
        refers_to_new = any(
            used.version in self._new_versions.get(_target(used, subject), ()) for used in pinned.references
        )
        for number, planned in self._new_versions.get(subject, {}).items():
            if planned == pinned:
                return number
        if not refers_to_new and self._stored(subject) and (found := self._registry.find(subject, pinned)):
            return found.version
        self._plan_level(subject)

        def validate() -> None:
            self._check_mode(subject, ("READWRITE",))
            if refers_to_new or self._levels.keys() & {subject, None} or subject in self._new_versions:
                objections = self._own_objections(subject, pinned)
            else:
                objections = self._objections(subject, pinned)
            if objections:
                verdict = "incompatible with" if self._numbers(subject) else "invalid for"
                raise Failed(f"the schema is {verdict} subject {subject}: {'; '.join(objections)}")

        differences = [Difference(_name(subject), "schema", None, schema.path or schema.origin)]
        consequence = ""
        if self._numbers(subject):
            consequence = f"Subject {subject} gets a new version. Records that are written with it will always need it."
        number = max(self._new_versions.get(subject) or self._read_numbers(subject, deleted=True), default=0) + 1
        execute = _failing(partial(self._registry.register, subject, source))
        if not self._add(Change(schema.origin, differences, execute, _failing(validate), consequence=consequence)):
            return None
        self._new_versions.setdefault(subject, {})[number] = pinned
        return number

    def _level(self, subject: str | None) -> str:
        """Return the level that holds for a subject, or for the registry, after the steps so far."""
        if subject in self._levels:
            return self._levels[subject]
        if subject is not None and None in self._levels:
            return self._registry.own_level(subject) or self._levels[None]
        return self._registry.level(subject)

    def _stored(self, subject: str) -> list[int]:
        if subject not in self._stored_versions:
            self._stored_versions[subject] = self._read_numbers(subject, deleted=False)
        return self._stored_versions[subject]

    def _read_numbers(self, subject: str, deleted: bool) -> list[int]:
        try:
            return self._registry.versions(subject, deleted=deleted)
        except RegistryError as error:
            if error.code != Code.NO_SUBJECT:
                raise
            return []

    def _numbers(self, subject: str) -> list[int]:
        """Return the numbers of the versions that a subject has after the steps so far."""
        return [*self._stored(subject), *self._new_versions.get(subject, ())]

    def _with_real_number(self, used: Reference, holder: str) -> Reference:
        """Replace the `version` of an earlier entry by the number that it has in the registry. A reference without a
        version means the declared schema, even if the registry has a later one."""
        subject = _target(used, holder)
        if used.version == LATEST and subject not in self._new_versions:
            return used._replace(version=self._declared_latest.get(subject, LATEST))
        return used._replace(version=self._renumbered.get((subject, used.version), used.version))

    def _pinned(self, used: Reference, holder: str) -> Reference:
        """Replace a reference to the latest version by one to the new version, if an earlier step registers one."""
        new_versions = self._new_versions.get(_target(used, holder))
        return used._replace(version=max(new_versions)) if used.version == LATEST and new_versions else used

    def _source(self, subject: str, number: int) -> Source:
        """Return a version as it is after the steps so far."""
        if number in self._new_versions.get(subject, ()):
            return self._new_versions[subject][number]
        return self._registry.version(subject, "latest" if number == LATEST else number).source

    def _check_mode(self, subject: str | None, allowed: tuple[str, ...]) -> None:
        target = "/mode" if subject is None else f"/mode/{quote(subject, safe='')}?defaultToGlobal=true"
        try:
            response = self._registry.ask(dict, "GET", target)
        except NoAnswer:
            raise
        except RegistryError:  # Not every registry has modes, or shows them.
            return
        if (mode := response.get("mode", allowed[0])) not in allowed:
            raise Failed(f"{_name(subject)} cannot be changed, because its mode is {mode}")

    def _objections(self, subject: str, source: Source) -> list[str]:
        try:
            return self._registry.objections(subject, source)
        except RegistryError as error:
            if error.code not in (Code.NO_SUBJECT, Code.NO_VERSION):
                raise
        return self._own_objections(subject, source)  # Some registries judge no schema of a new subject.

    def _own_objections(self, subject: str, source: Source) -> list[str]:
        from odradek.io.web.registry.formats.parsing import Parsed, incompatibilities, parse  # noqa: PLC0415 - an extra

        def find(used: Reference, holder: str) -> tuple[str, Source]:
            return _target(used, holder), self._source(_target(used, holder), used.version)

        def parsed(schema: Source) -> Parsed:
            return parse(schema.kind, schema.text, imports_of(schema, subject, find))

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


def _in_order(schemas: Sequence[DeclaredSchema]) -> list[DeclaredSchema]:
    """Keep the order of the file, but let an entry wait until each declared subject that it refers to has an entry."""
    ordered: list[DeclaredSchema] = []
    unseen = {schema.subject for schema in schemas if schema.has_version}
    while schemas:
        waiting: list[DeclaredSchema] = []
        blocked: set[str | None] = set()
        for schema in schemas:
            if schema.subject in blocked or unseen & _referred_subjects(schema):
                waiting.append(schema)
                blocked.add(schema.subject)
            else:
                ordered.append(schema)
                unseen -= {schema.subject} if schema.has_version else set()
        if len(waiting) == len(schemas):  # They refer to each other.
            return ordered + waiting
        schemas = waiting
    return ordered


def _referred_subjects(schema: DeclaredSchema) -> set[str]:
    try:
        return {_target(reference(text), schema.subject or "") for text in schema.references} - {schema.subject}
    except ValueError, argparse.ArgumentTypeError:  # Planning the entry reports this.
        return set()


def _name(subject: str | None) -> str:
    return "the registry" if subject is None else f"subject {subject}"


def _target(used: Reference, holder: str) -> str:
    """Return the subject of a reference. Unless it names a context, it is in that of the subject that holds it."""
    return qualified(used.subject, context_of(holder))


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
        references = tuple(map(reference, schema.references))
        if schema.text:
            return Source(schema.type or format_of("the schema", schema.text), schema.text, references)
        return read_source(os.path.abspath(schema.path), schema.type, references)
    except OSError as error:
        raise Failed(f"cannot read {schema.path}: {error.strerror}") from None
    except (ValueError, argparse.ArgumentTypeError) as error:
        raise Failed(str(error)) from None
