"""This module gives each target its role: output, dead letters or bookkeeping. The user's options overrule it.

A *target* is a topic, table, family of keys or HTTP route that a service writes, and its *effects* are the records,
rows or calls in it. A target is an output unless its name or its effects show that it is something else. A test passes
only if at least one output could be compared.
"""

import re
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Final

from odradek.sim.testing.judging.fields import Fields, name_of
from odradek.sim.testing.judging.model import Assignment, Input, Observation, Role, Target
from odradek.sim.testing.observing.observed import is_table

STREAMS_TOPICS: Final = (
    "-repartition",
    "-changelog",
    "-subscription-registration-topic",
    "-subscription-response-topic",
)
"""The endings of the topics that Kafka Streams creates for itself."""
QUIX_TOPICS: Final = ("changelog__", "repartition__")
"""The beginnings of the topics that Quix Streams creates for itself."""
RETRY_NAME: Final = re.compile(r"[._-]retry([._-]?\d+[a-z]*)?$", re.I)
DEAD_LETTER_NAME: Final = re.compile(r"(?<![a-z])(dlt|dlq|dead[._-]?letter|poison|parking[._-]?lot)", re.I)
FAILURE_NAME: Final = re.compile(r"(?<![a-z])(errors?|failed|failures?|invalid|rejected|quarantined?)(?![a-z])", re.I)
"""Such a name may also be that of a business event, such as `payment-failed`, so it does not decide alone."""
DEAD_LETTER_HEADER: Final = re.compile(r"headers\.(kafka_dlt-|dead-letter-|__connect\.errors\.|__streams\.errors\.)")
"""The headers that Spring, Quarkus, Kafka Connect and Kafka Streams add to a dead letter."""
ERROR_FIELD: Final = re.compile(r"(x-)?(error|exception|stack_?trace)([_-]?(message|class|type))?", re.I)
ERROR_TEXT: Final = re.compile(r"\w \w|\w(Error|Exception)")
"""What the value of such a field looks like if it describes an error, unlike `false` or `none`."""
LOG_NAME: Final = re.compile(r"(?<![a-z])(logs?|logging|loki|metrics|traces|sentry|slack|alerts?)(?![a-z])", re.I)
LOG_FIELDS: Final = ("level", "levelname", "loglevel", "log_level", "severity", "severitytext")
LOG_LEVELS: Final = ("debug", "info", "warn", "warning", "error", "fatal", "critical")
COMPENSATION_NAME: Final = re.compile(r"cancel|declin|refund|compensat", re.I)
"""Such a target holds business events, even if each of them describes an error."""
GIVING_UP: Final = re.compile(r"cancel|fail|reject|declin|denied|refus|refund|abort|compensat|expired", re.I)
DESCRIBES_ERRORS: Final = "since each entry describes an error"
NAMED: Final = "as you have named it"
HISTORY: Final = Assignment(Role.BOOKKEEPING, "as the history of migrations")
CACHE: Final = Assignment(Role.BOOKKEEPING, "as a cache")
DEDUPLICATION: Final = Assignment(Role.BOOKKEEPING, "as the ids that it has processed")
BOOKKEEPING_TABLES: Final = {
    r"[ .](flyway_schema_history|databasechangelog(lock)?|alembic_version|goose_db_version|\w*migrations\w*)$": HISTORY,
    r"[ .](shedlock|qrtz_\w+|int_lock)$": Assignment(Role.BOOKKEEPING, "as the table of a scheduler"),
    r"[ .](processed_messages?|idempotency(_keys?|:.*)|dedupe?:.*)$": DEDUPLICATION,
    r"(?<![a-z])cache[ds]?(?![a-z])": CACHE,
}
NOTIFICATIONS: Final = Assignment(Role.OUTPUT, "but replaces no other one, since it may only notify or queue")
SUBSCRIBED: Final = Assignment(Role.OUTPUT, "but no input ends there, since the system subscribes to it")


class Roles:
    """This class knows the role of each target of one test. `named` has the names and patterns of the options,
    and `plain` is what the service did in its first run without faults."""

    def __init__(self, named: Mapping[str, Role], inputs: Sequence[Input], plain: Observation) -> None:
        self._named = named
        self._input_values = {_value_of(record.fields) for record in inputs}
        self._inherited = {name_of(path) for record in inputs for path in record.fields}
        self._input_tables = {record.topic for record in inputs if is_table(record.topic)}
        self._exact_names = {target.name for target in plain.effects}
        self.assignments = {target: self._assign(target, plain) for target in plain.effects}
        """The role of each target that is written without faults."""
        if not self.targets(Role.OUTPUT) and not self.targets(Role.DEAD_LETTERS):
            # Without an output or dead letters, the caches and the stores of processed ids are the output.
            stores = [target for target, own in self.assignments.items() if own in (CACHE, DEDUPLICATION)]
            self.assignments |= dict.fromkeys(stores, Assignment(Role.OUTPUT, "since nothing else is written"))
        self.compared = [target for target, own in self.assignments.items() if own.role is not Role.IGNORED]

    def targets(self, role: Role) -> list[Target]:
        """Return the targets with this role that are written without faults."""
        return [target for target, assignment in self.assignments.items() if assignment.role is role]

    def of(self, target: Target, observation: Observation) -> Assignment:
        """Return the role of a target of `observation`, which may be one that only faults reach."""
        return self.assignments.get(target) or self._assign(target, observation)

    def is_judged(self, target: Target, observation: Observation) -> bool:
        """Return whether the effects in a target may be part of an outcome."""
        return self.of(target, observation).role in (Role.OUTPUT, Role.DEAD_LETTERS)

    def can_replace(self, target: Target, observation: Observation) -> bool:
        """Return whether an effect in a target may stand in for the usual effects of its input."""
        assignment = self.of(target, observation)
        return assignment.reason == NAMED or not (assignment == NOTIFICATIONS or _is_passage(target, observation))

    def unused_names(self, role: Role) -> list[str]:
        """Return the names that the user has given this role, and that match nothing written without faults."""
        names = (name for name, own in self._named.items() if own is role)
        return [name for name in names if not any(self._selects(name, target) for target in self.assignments)]

    def _selects(self, name: str, target: Target) -> bool:
        """Return whether the value of an option selects a target. An exact name wins over a pattern, so if a topic and
        a table are called alike, the bare name means only the topic."""
        return name == target.name if name in self._exact_names else matches(name, target.name)

    def _assign(self, target: Target, observation: Observation) -> Assignment:
        if names := [name for name in self._named if self._selects(name, target)]:
            most_specific = max(names, key=lambda name: ("*" not in name, len(name)))
            return Assignment(self._named[most_specific], NAMED)
        if any(matches(table, target.name) for table in self._input_tables):
            return Assignment(Role.BOOKKEEPING, "since its rows are the input")
        is_topic = " " not in target.name
        is_read_again = target in observation.queues  # Only its name can make unfinished work a dead letter.
        if is_topic and (target.name.endswith(STREAMS_TOPICS) or target.name.startswith(QUIX_TOPICS)):
            return Assignment(Role.BOOKKEEPING, "as an internal topic of a stream processor")
        if is_topic and is_read_again and RETRY_NAME.search(target.name):
            return Assignment(Role.BOOKKEEPING, "as a topic for retries")
        for pattern, assignment in BOOKKEEPING_TABLES.items():
            if not target.is_append_only and re.search(pattern, target.name, re.I):
                return assignment
        if target.expires:
            return CACHE
        if DEAD_LETTER_NAME.search(target.name):
            return Assignment(Role.DEAD_LETTERS, "by its name")
        if not is_read_again and (evidence := self._sign_of_dead_letters(target, observation.effects[target])):
            return Assignment(Role.DEAD_LETTERS, evidence)
        if _is_passage(target, observation) and target.name not in self._exact_names:
            return SUBSCRIBED
        is_call = target.is_append_only and not is_topic and not target.name.startswith("DELETE ")
        if target.name in self._exact_names or not (is_read_again or (is_call and Role.OUTPUT in self._named.values())):
            return Assignment(Role.OUTPUT)
        return Assignment(Role.OUTPUT, "by its name") if GIVING_UP.search(target.name) else NOTIFICATIONS

    def _sign_of_dead_letters(self, target: Target, effects: list[Fields]) -> str:
        """Return what shows that all these effects are dead letters; empty if nothing does. Fields that the inputs
        already have are ignored, because the service may itself consume a topic of dead letters."""
        added = [{path: effect[path] for path in effect if name_of(path) not in self._inherited} for effect in effects]
        if all(any(map(DEAD_LETTER_HEADER.match, fields)) for fields in added):
            return "by its headers"
        has_other_purpose = COMPENSATION_NAME.search(target.name) or any(is_log_line(target, own) for own in added)
        if all(map(_describes_error, added)) and not has_other_purpose:
            return DESCRIBES_ERRORS
        if FAILURE_NAME.search(target.name) and self._input_values.issuperset(map(_value_of, effects)):
            return "by its name, and since it gets unchanged inputs"
        return ""


def matches(name: str, target_name: str) -> bool:
    """Return whether a name in an option means this target. It may leave out the first words, and the schema of a
    table: `orders` and `table orders` both mean `the table shop.orders`. A `*` stands for any text."""
    pattern = name.replace("[", "[[]").replace("?", "[?]")
    if " " not in target_name:
        return fnmatchcase(target_name, pattern.removeprefix("the ").removeprefix("topic "))
    spellings = (target_name, re.sub(r" \w+\.(\w+)$", r" \1", target_name))
    return any(fnmatchcase(f" {spelling}", f"* {pattern}") for spelling in spellings)


def is_log_line(target: Target, effect: Fields) -> bool:
    """Return whether an effect only reports on the work, by the name of its target or by its level. Such an effect
    is checked like any other, but never stands in for a missing one."""
    levels = (values[0].lower() for path, values in effect.items() if name_of(path).lower() in LOG_FIELDS)
    return bool(LOG_NAME.search(target.name)) or any(level in LOG_LEVELS for level in levels)


def _is_passage(target: Target, observation: Observation) -> bool:
    """Return whether a target is a topic in which an input only waits for its next reader. A cancellation is a result,
    whoever reads it."""
    return " " not in target.name and target in observation.queues and not COMPENSATION_NAME.search(target.name)


def _describes_error(fields: Fields) -> bool:
    paths = (path for path in fields if any(map(ERROR_FIELD.fullmatch, path.split("."))))
    return any(ERROR_TEXT.search(text) for path in paths for text in fields[path])


def _value_of(fields: Fields) -> frozenset[tuple[str, tuple[str, ...]]]:
    return frozenset(field for field in fields.items() if field[0].startswith("value"))
