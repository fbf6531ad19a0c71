"""This module decides what the sender of a request may read and change, from its permissions in the cluster.

A subject follows the ACLs of its topic. A subject that has no topic in its name is *shared*: every user may read it,
and the ACLs of a topic with the subject's own name govern its changes.

Invariant: a change is judged by the records that it would write, and not by its URL. So aliases, contexts and both APIs
need no rules of their own. No error names a subject that the sender may not read, unless the request has named it.
"""

import json
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress

from odradek.core.controller.state.names import why_invalid
from odradek.core.security.acl import Operation
from odradek.io.web.registry.errors import Code, RegistryError, brief
from odradek.io.web.registry.rules.names import context_of, qualified, split
from odradek.io.web.registry.rules.records import Entry, Stored
from odradek.io.web.registry.rules.state import State

CLUSTER = ""
"""Stands for the cluster among the names of topics. It governs the settings of contexts and of the whole registry."""
NAME_CHARS_MAX = 255
"""The cluster is asked about this much of a shared subject's name, which is more than the name of a topic can have."""
HIDDEN = "a subject that this user may not read"


class NeedsPermissions(Exception):
    """The handler must be run again when the sender's permissions on these topics are known."""

    def __init__(self, topics: set[str]) -> None:
        self.topics = topics


class Denied(RegistryError):
    """The sender lacks a permission for a subject. With `instead`, only the log names the subject and its topic, and
    the response has these words."""

    def __init__(self, operation: Operation, subject: str, instead: str = "") -> None:
        self.subject = subject
        topic = governing_topic(subject)[0]
        # Brokers report no permission on the cluster to a user that may not describe it.
        on_cluster = "ALTER_CONFIGS and DESCRIBE on the cluster"
        self.reason = f"needs {on_cluster if topic == CLUSTER else f'{operation.name} on topic {brief(topic, 300)}'}"
        if instead:
            text = f"{instead}: it needs {operation.name} on its topic, which the registry's log names"
        else:
            text = f"{f'subject {brief(subject, 300)}' if subject else 'the whole registry'}: it {self.reason}"
        super().__init__(Code.DENIED, f"User is denied access to {text}")


def governing_topic(subject: str) -> tuple[str, bool]:
    """Return the topic whose ACLs govern a subject, and whether the subject is shared."""
    name = split(subject)[1]
    name = name.partition(":")[2] or name  # Apicurio's group is whatever the producer has chosen.
    topic = name.rpartition("-")[0]
    if why_invalid(topic) is None:
        return topic, False
    return name[:NAME_CHARS_MAX].encode(errors="replace").decode(), True


class Permissions:
    """The permissions of the sender of one request.

    `cached` returns the sender's operations on a topic as a bit set, or None if the cluster must be asked. Without it,
    the sender may do everything. Each method may raise `NeedsPermissions`.
    """

    def __init__(self, state: State, cached: Callable[[str], int | None] | None = None) -> None:
        self._state = state
        self._cached = cached
        self.known: dict[str, int] = {}
        """The operations for each topic that the request has concerned so far."""
        self.hides_subjects: bool | None = None
        """Whether the registry has subjects that the sender may not read. Only `subjects` finds that out."""

    def subjects(self) -> list[str]:
        """Return all subjects that the sender may read, sorted. A listing narrows them afterwards, because otherwise
        `hides_subjects` would reveal hidden names, one letter of a prefix at a time."""
        found = self.readable(sorted(self._state.subjects))
        self.hides_subjects = len(found) < len(self._state.subjects)
        return found

    def readable(self, subjects: Iterable[str]) -> list[str]:
        """Return those of these subjects that the sender may read, whether they exist or not."""
        if self._cached is None:
            return list(subjects)
        topics = {subject: governing_topic(subject) for subject in subjects}
        self._learn(topic for topic, is_shared in topics.values() if not is_shared)
        return [
            subject
            for subject, (topic, is_shared) in topics.items()
            if is_shared or self._has(Operation.DESCRIBE, topic)
        ]

    def may_read(self, subject: str) -> bool:
        return bool(self.readable([subject]))

    def check_readable(self, subject: str) -> None:
        if not self.may_read(subject):
            raise Denied(Operation.DESCRIBE, subject)

    def of_readable_subjects(self, versions: Collection[Stored]) -> list[Stored]:
        readable = set(self.readable({stored.subject for stored in versions}))
        return [stored for stored in versions if stored.subject in readable]

    def visible(self, versions: list[Stored]) -> list[Stored]:
        """Return those versions of one schema that the sender may read. If that is none, raise `Denied`: a broker that
        was told that the schema does not exist would reject good records."""
        found = self.of_readable_subjects(versions) or [stored for stored in versions if self._is_imported(stored)]
        if versions and not found:
            raise Denied(Operation.DESCRIBE, versions[0].subject, instead="this schema")
        return found

    def first_visible(self, versions: list[Stored]) -> Stored:
        """Return one of the `visible` versions, preferring earlier ones. If one is known to be readable, the cluster is
        not asked about the other topics with that schema, which would fail during an outage."""
        for stored in versions:
            with suppress(NeedsPermissions):
                if self.may_read(stored.subject):
                    return stored
        return self.visible(versions)[0]

    def imported_version(self, subject: str, number: int | None) -> Stored | None:
        """Return a version of a subject that the sender may not read, if a schema that it may read imports it."""
        if self.may_read(subject):
            return None
        stored = self._state.subjects.get(subject, {}).get(number or 0)
        return stored if stored is not None and self._is_imported(stored) else None

    def _is_imported(self, target: Stored) -> bool:
        """Whether the sender may read a schema that imports this version, directly or not."""
        holders: dict[tuple[str, int], Stored] = {}
        pending = [target]
        while pending:
            for holder in self._state.referring_to(pending.pop()):
                if (holder.subject, holder.version) not in holders:
                    holders[holder.subject, holder.version] = holder
                    pending.append(holder)
        return bool(self.of_readable_subjects(holders.values()))

    def may(self, operation: Operation, subject: str) -> bool:
        """Whether the sender may change a subject in this way. Any change of a context, or of the whole registry, needs
        ALTER_CONFIGS on the cluster."""
        if self._cached is None:
            return True
        topic = governing_topic(subject)[0]
        self._learn([topic])
        return self._has(Operation.ALTER_CONFIGS if topic == CLUSTER else operation, topic)

    def require(self, operation: Operation, subject: str) -> None:
        if not self.may(operation, subject):
            raise Denied(operation, subject, instead="" if self.may_read(subject) else HIDDEN)

    def check_share_of_memory(self, free_bytes: int) -> None:
        """Raise `RegistryError` if the subjects that the sender may change take more memory than is still free. So one
        team can fill only half of the registry, and the others can still register."""
        if self._state.size_bytes <= free_bytes or self.may(Operation.ALTER_CONFIGS, CLUSTER):
            return
        sizes = self._state.bytes_by_subject
        self._learn(governing_topic(subject)[0] for subject in sizes)
        own = (name for name in sizes if self.may(Operation.WRITE, name) or self.may(Operation.ALTER_CONFIGS, name))
        if sum(sizes[subject] for subject in own) > free_bytes:
            text = "This user's subjects take more of the registry's memory than is still free"
            raise RegistryError(Code.NOT_PERMITTED, f"{text}: delete some versions permanently")

    def check_change(self, entries: list[Entry]) -> None:
        """Raise `Denied` unless the sender may write all these records."""
        if self._cached is None:
            return
        records = [(*entry.kind_and_subject(), json.loads(entry.value or b"null")) for entry in entries]
        self._learn(governing_topic(subject)[0] for _, subject, _ in records)
        schemas = [(subject, value) for kind, subject, value in records if kind == "SCHEMA"]
        added = {subject for subject, value in schemas if value and not value["deleted"]}
        erased = {subject for subject, value in schemas if value is None} - added
        for kind, subject, value in records:
            if kind == "SCHEMA" and subject in added:  # A new version also erases its soft-deleted twins.
                self.require(Operation.WRITE, subject)
                if self._state.mode(subject) == "IMPORT":  # An import chooses its id, and could take the last one.
                    self.require(Operation.ALTER_CONFIGS, CLUSTER)
            elif kind in ("SCHEMA", "DELETE_SUBJECT") or (value is None and subject in erased):
                self.require(Operation.DELETE, subject)
            elif kind in ("CONFIG", "MODE"):
                self.require(Operation.ALTER_CONFIGS, subject)
                if kind == "MODE" and self._concerns_import(subject, (value or {}).get("mode")):
                    self.require(Operation.ALTER_CONFIGS, CLUSTER)
            elif not (kind in ("NOOP", "CONTEXT") and value):  # These two only accompany other records.
                self.require(Operation.ALTER_CONFIGS, CLUSTER)

    def _concerns_import(self, subject: str, new_mode: str | None) -> bool:
        """Leaving the mode IMPORT counts too: the subject's new schemas would take ids that a mirror still needs."""
        return "IMPORT" in (new_mode, self._state.mode(subject), self._state.mode(qualified("", context_of(subject))))

    def _has(self, operation: Operation, topic: str) -> bool:
        return bool(self.known[topic] >> operation & 1)

    def _learn(self, topics: Iterable[str]) -> None:
        assert self._cached is not None
        missing = set()
        for topic in topics:
            if topic not in self.known:
                if (operations := self._cached(topic)) is None:
                    missing.add(topic)
                else:
                    self.known[topic] = operations
        if missing:
            raise NeedsPermissions(missing)
