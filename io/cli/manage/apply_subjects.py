"""This module reads the subjects of a schema registry into declarations, for `odradek apply` and its `--export`.

Invariant: an empty registry accepts the declarations of `read_schemas` in their order. It then has the same schemas in
the same order, and the same levels of compatibility, but it chooses its own ids.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from uuid import uuid4

from odradek.io.client.errors import ClientError
from odradek.io.tools.apply.declarations import Declared, DeclaredSchema
from odradek.io.tools.apply.reading import ORIGIN, PROBES_MAX, ClusterState
from odradek.io.web.registry.client import NoAnswer, RegistryClient, Version
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.rules.names import context_of, qualified

DEFAULT_LEVEL = "BACKWARD"
UNCHECKED = "NONE"
HIDDEN_SUBJECTS = "subjects that this user may not read"
COMPARISONS_MAX = 20
"""A version is compared with at most this many earlier ones. Beyond that, it is assumed to break the level."""


def read_subjects(registry: RegistryClient) -> list[DeclaredSchema]:
    """Return only the names of the subjects, which is all that a comparison needs. Raises `ClientError`."""
    with _as_client_error():
        return [DeclaredSchema(ORIGIN, subject) for subject in sorted(registry.subjects())]


def read_schemas(registry: RegistryClient) -> list[DeclaredSchema]:
    """Return the levels, and each version that is not deleted after those that it needs. Raises `ClientError`."""
    with _as_client_error():
        reader = _SchemaReader(registry)
        for subject, numbers in reader.numbers.items():
            reader.add_versions(subject, max(numbers, default=0))
        return reader.schemas


def record_hidden_subjects(registry: RegistryClient, wanted: Declared, state: ClusterState) -> None:
    """After the subjects were read, record a gap if the registry may have hidden some that are within the scope. As for
    topics, a random name under each prefix of the scope shows that."""
    if not registry.hides_subjects:
        return
    prefixes = ("",) if wanted.scope is None else wanted.scope.of("topics")
    probes = (f"{prefix[:200]}{uuid4().hex}-value" for prefix in prefixes)
    try:
        if "" in prefixes or len(prefixes) > PROBES_MAX or any(map(registry.hides, probes)):
            state.errors[HIDDEN_SUBJECTS] = ClientError("this user needs DESCRIBE on their topics")
    except RegistryError as error:
        state.errors[HIDDEN_SUBJECTS] = ClientError(str(error))


class _SchemaReader:
    """A `_SchemaReader` collects the declarations of one registry in `schemas`."""

    def __init__(self, registry: RegistryClient) -> None:
        self._registry = registry
        self._default_level = registry.level(None)
        self.numbers = {subject: sorted(registry.versions(subject)) for subject in sorted(registry.subjects())}
        """The numbers of each subject's versions."""
        self._added = dict.fromkeys(self.numbers, 0)
        """How many versions of each subject are in `schemas`, or are being added."""
        self._levels: dict[str, str] = {}
        """The level of each subject in the registry."""
        self._declared_levels = dict.fromkeys(self.numbers, self._default_level)
        """The level that each subject has after the declarations so far."""
        self.schemas: list[DeclaredSchema] = []
        if self._default_level != DEFAULT_LEVEL:
            self.schemas.append(DeclaredSchema(ORIGIN, None, compatibility=self._default_level))

    def add_versions(self, subject: str, last_number: int) -> None:
        """Add the versions of a subject up to this number, unless they have been added."""
        numbers = self.numbers.get(subject, [])
        while (index := self._added.get(subject, 0)) < len(numbers) and numbers[index] <= last_number:
            self._added[subject] += 1
            version = self._registry.version(subject, numbers[index])
            for used in version.source.references:
                self.add_versions(qualified(used.subject, context_of(subject)), used.version)
            self._add(subject, version, numbers[:index])
            if index == len(numbers) - 1 and (level := self._declare_level(subject, self._levels[subject])):
                self.schemas.append(DeclaredSchema(ORIGIN, subject, compatibility=level))

    def _add(self, subject: str, version: Version, earlier: list[int]) -> None:
        """A version may be older than the subject's level, and break it. It is then declared without a check."""
        if subject not in self._levels:
            self._levels[subject] = self._registry.level(subject)
        level = self._levels[subject] if self._is_accepted(subject, version, earlier) else UNCHECKED
        source = version.source
        schema = DeclaredSchema(
            ORIGIN,
            subject,
            text=source.text,
            type=source.kind,
            compatibility=self._declare_level(subject, level),
            references=[f"{used.name}={used.subject}:{used.version}" for used in source.references],
            version=version.version,
        )
        self.schemas.append(schema)

    def _declare_level(self, subject: str, level: str) -> str | None:
        """Return the level if the next declaration of the subject has to state it."""
        is_new = level != self._declared_levels[subject]
        self._declared_levels[subject] = level
        return level if is_new else None

    def _is_accepted(self, subject: str, version: Version, earlier: list[int]) -> bool:
        """Whether the subject's present level is known to allow this version after the earlier ones."""
        level = self._levels[subject]
        if level == UNCHECKED:
            return True
        compared = earlier if level.endswith("TRANSITIVE") else earlier[-1:]
        if len(compared) > COMPARISONS_MAX:
            return False
        try:
            return not any(self._registry.objections(subject, version.source, number) for number in compared)
        except NoAnswer:
            raise
        except RegistryError:  # This user may not have the right to check schemas.
            return False


@contextmanager
def _as_client_error() -> Iterator[None]:
    """The reading of a cluster knows no errors of the registry, so they become `ClientError`."""
    try:
        yield
    except RegistryError as error:
        raise ClientError(str(error)) from None
