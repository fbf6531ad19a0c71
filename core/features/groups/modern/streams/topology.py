"""This module validates the topology of a streams group, and lays it out on the topics of the cluster.

The layout gives the number of partitions of each internal topic, and the number of tasks of each subtopology.
Invariant: `lay_out` succeeds for every topology that `check` accepts, in time linear in its size.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from odradek.core.controller.state.names import INTERNAL_TOPICS, why_invalid
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.wire.streams import StreamsGroupDescribeResponseSubtopology
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestSubtopology as Subtopology
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestTopicInfo as TopicInfo

ENTRIES_MAX: Final = 10_000
"""The most subtopologies, topics, settings of topics and references to topics in one topology, together."""

TASKS_MAX: Final = 10_000
"""The most active tasks of one group. It bounds the size of a target assignment."""

INPUTS_MAX: Final = 100_000
"""The limit of the sum, over all tasks, of the number of their input topics."""

ID_CHARS_MAX: Final = 255
NAMES_SHOWN: Final = 3


class StatusCode(IntEnum):
    """The conditions that a heartbeat response reports beside the assignment."""

    STALE_TOPOLOGY = 0
    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5
    MISSING_CLIENT_TAGS = 6
    """The member lacks client tags that its group expects. Clients that use version 0 of StreamsGroupHeartbeat fail
    when they get this code (KAFKA-20744)."""


class TopicLayout(NamedTuple):
    """A topology, applied to the topics as they are at one moment."""

    problem: tuple[StatusCode, str] | None
    """The status that keeps all tasks from running, with its text; None if the topology is ready."""
    tasks: dict[str, int]
    """The number of tasks of each subtopology."""
    partitions: dict[str, int]
    """The number of partitions of each topic."""
    missing: tuple[TopicInfo, ...] = ()
    """The internal topics that must be created."""


def inputs_of(part: Subtopology) -> list[str]:
    """The topics that the tasks of a subtopology read."""
    return [*part.source_topics, *[topic.name for topic in part.repartition_source_topics]]


def _internal(parts: Iterable[Subtopology | StreamsGroupDescribeResponseSubtopology]) -> dict[str, TopicInfo]:
    return {
        topic.name: topic for part in parts for topic in (*part.repartition_source_topics, *part.state_changelog_topics)
    }


def topics_of(
    parts: Sequence[Subtopology | StreamsGroupDescribeResponseSubtopology],
) -> dict[str, None]:
    """Every topic that the subtopologies of a heartbeat or of a description name."""
    named = [name for part in parts for name in (*part.source_topics, *part.repartition_sink_topics)]
    return dict.fromkeys([*named, *_internal(parts)])


def summary(names: Collection[str]) -> str:
    """Join the first `NAMES_SHOWN` topic names for use in a message, and add how many were left out."""
    more = f" and {len(names) - NAMES_SHOWN} additional topics" if len(names) > NAMES_SHOWN else ""
    return ", ".join([name[:ID_CHARS_MAX] for name in sorted(names)[:NAMES_SHOWN]]) + more


def check(parts: Sequence[Subtopology]) -> None:
    """Raise `Refused` for a topology that is invalid or unsupported, regardless of which topics exist."""
    if len(parts) > ENTRIES_MAX or sum(map(_entries, parts)) > ENTRIES_MAX:
        bound = f"A topology has at most {ENTRIES_MAX} subtopologies, topics and settings of topics."
        raise BoundExceeded(ErrorCode.STREAMS_INVALID_TOPOLOGY, bound)
    if any(part.source_topic_regex for part in parts):
        advice = "name the topics, or set group.protocol=classic"
        raise Refused(ErrorCode.INVALID_REQUEST, f"Regular expressions for source topics are not supported: {advice}.")
    if any(len(part.subtopology_id) > ID_CHARS_MAX for part in parts):
        bound = f"The id of a subtopology has at most {ID_CHARS_MAX} characters."
        raise BoundExceeded(ErrorCode.STREAMS_INVALID_TOPOLOGY, bound)
    why = _bad_names(parts) or next(filter(None, map(_bad_part, parts)), None) or _bad_flow(parts)
    if why is not None:
        raise Refused(ErrorCode.STREAMS_INVALID_TOPOLOGY, why)


def _entries(part: Subtopology) -> int:
    internal = (*part.repartition_source_topics, *part.state_changelog_topics)
    count = 1 + len(part.source_topics) + len(part.repartition_sink_topics)
    count += sum([1 + len(topic.topic_configs) for topic in internal])
    joins = part.copartition_groups
    return count + sum([1 + len(join.source_topics) + len(join.repartition_source_topics) for join in joins])


def _bad_names(parts: Sequence[Subtopology]) -> str | None:
    names = topics_of(parts)
    if prohibited := [name for name in names if name in INTERNAL_TOPICS]:
        return f"Use of Kafka internal topics {summary(prohibited)} in a Kafka Streams topology is prohibited."
    if invalid := [name for name in names if why_invalid(name) is not None]:
        return f"Topic names {summary(invalid)} are not valid topic names."
    if len({part.subtopology_id for part in parts}) < len(parts):
        return "Each subtopology needs an id of its own."
    return None


def _bad_part(part: Subtopology) -> str | None:
    if not inputs_of(part):
        return f"No source topics found for subtopology {part.subtopology_id}."
    for topic in part.state_changelog_topics:
        if topic.partitions:
            return f"Changelog topic {topic.name} must have an undefined partition count, not {topic.partitions}."
    for topic in part.repartition_source_topics:
        if topic.partitions < 0:
            return f"Repartition topic {topic.name} cannot have {topic.partitions} partitions."
    for group in part.copartition_groups:
        known = all(0 <= index < len(part.source_topics) for index in group.source_topics)
        known &= all(0 <= index < len(part.repartition_source_topics) for index in group.repartition_source_topics)
        if group.source_topic_regex or not known:
            return f"A copartition group of subtopology {part.subtopology_id} refers to a topic that it does not read."
    return None


def _bad_flow(parts: Sequence[Subtopology]) -> str | None:
    counts = _propagated(parts, {name: 1 for part in parts for name in part.source_topics})
    if unknown := {name for part in parts for name in inputs_of(part) if name not in counts}:
        return f"The number of partitions of {summary(unknown)} is unknown: no source topic leads to them."
    return None


def _propagated(parts: Sequence[Subtopology], sources: dict[str, int]) -> dict[str, int]:
    """Return the partition counts of the topics downstream of the source topics, whose counts are in `sources`.

    A repartition topic without a count of its own gets the highest count among the topics upstream of it. Higher counts
    are propagated before lower ones, so each subtopology is visited only once, even if the topology has a cycle.
    """
    fixed = {
        topic.name: topic.partitions for part in parts for topic in part.repartition_source_topics if topic.partitions
    }
    counts = fixed | sources
    readers: dict[str, list[Subtopology]] = {}
    for part in parts:
        for name in inputs_of(part):
            readers.setdefault(name, []).append(part)
    visited: set[str] = set()
    for first in sorted(counts, key=counts.__getitem__, reverse=True):
        reached = [first]
        while reached:
            for part in readers.pop(reached.pop(), ()):
                if part.subtopology_id not in visited:
                    visited.add(part.subtopology_id)
                    sinks = [name for name in part.repartition_sink_topics if name not in counts]
                    counts.update(dict.fromkeys(sinks, counts[first]))
                    reached += sinks
    return counts


def _copartition(part: Subtopology, counts: dict[str, int]) -> str | None:
    """Give the topics of each copartition group the same partition count in `counts`. Returns an error message if that
    is impossible, otherwise None."""
    for group in part.copartition_groups:
        internal = [part.repartition_source_topics[index] for index in group.repartition_source_topics]
        given = {name: counts[name] for name in [part.source_topics[index] for index in group.source_topics]}
        given |= {topic.name: topic.partitions for topic in internal if topic.partitions}
        examples = {count: name for name, count in given.items()}
        if len(examples) > 1:
            shown = summary([f"{name}={count}" for count, name in examples.items()])
            return f"Following topics do not have the same number of partitions: [{shown}]"
        common = max(given.values() or [counts[topic.name] for topic in internal], default=0)
        counts.update({topic.name: common for topic in internal})
    return None


def lay_out(parts: Sequence[Subtopology], partitions_of: Callable[[str], int]) -> TopicLayout:
    """Compute the numbers of tasks and of internal topic partitions for a validated topology. `partitions_of` must
    return the partition count of a topic, or 0 if the topic does not exist."""
    sources = {name: partitions_of(name) for part in parts for name in part.source_topics}
    if absent := [name for name, count in sources.items() if not count]:
        return TopicLayout((StatusCode.MISSING_SOURCE_TOPICS, f"Source topics {summary(absent)} are missing."), {}, {})
    counts = _propagated(parts, sources)
    why = next(filter(None, [_copartition(part, counts) for part in parts]), None)
    tasks = {part.subtopology_id: max(map(counts.__getitem__, inputs_of(part))) for part in parts}
    counts |= {topic.name: tasks[part.subtopology_id] for part in parts for topic in part.state_changelog_topics}
    internal = _internal(parts)
    for name in internal:
        if why is None and (found := partitions_of(name)) not in (0, counts[name]):
            why = f"Existing topic {name} has different number of partitions: expected {counts[name]}, found {found}"
    inputs = sum([tasks[part.subtopology_id] * len(inputs_of(part)) for part in parts])
    if sum(tasks.values()) > TASKS_MAX or inputs > INPUTS_MAX:
        why = f"A streams group has at most {TASKS_MAX} tasks and {INPUTS_MAX} input partitions, but this one has "
        why += f"{sum(tasks.values())} and {inputs}: use fewer partitions, or set group.protocol=classic."
    if why is not None:
        return TopicLayout((StatusCode.INCORRECTLY_PARTITIONED_TOPICS, why), {}, {})
    missing = {name: topic for name, topic in internal.items() if not partitions_of(name)}
    problem = (StatusCode.MISSING_INTERNAL_TOPICS, f"Internal topics are missing: {summary(missing)}")
    return TopicLayout(problem if missing else None, tasks, counts, tuple(missing.values()))
