"""This module decides which topic settings a copy gets from its source, and reads and changes them.

Invariant: a setting that decides which records are kept or accepted has the value that is in force at the source, even
if the source inherits it from its broker.
"""

from collections.abc import Mapping, Sequence
from itertools import batched
from typing import NamedTuple

from odradek.core.config.setting import CopyRule
from odradek.core.config.tiering import SAME_AS_TOTAL
from odradek.core.config.topic import ACCEPTED
from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.clusters import ClusterMetadata
from odradek.core.features.mirroring.client.interface import Script, error_text, response_error, send_requests
from odradek.core.wire import configs as wire

TOPIC_RESOURCE, DYNAMIC_TOPIC_CONFIG, SET = 2, 1, 0
TOPICS_AT_ONCE = 100

LOCAL_RETENTION = ("local.retention.ms", "local.retention.bytes")
MIN_ISR = "min.insync.replicas"
DELETE_RETENTION = "delete.retention.ms"
TOMBSTONES_MS_DEFAULT = 86_400_000
CLEANUP = (
    *("cleanup.policy", "retention.ms", "retention.bytes", *LOCAL_RETENTION),
    *(DELETE_RETENTION, "min.compaction.lag.ms", "max.compaction.lag.ms"),
)
"""These settings change only together. For example, a short retention deletes nothing under the policy `compact`, but
would delete records of a copy that has refused this policy."""


class TopicSettings(NamedTuple):
    """The settings in force for a topic, and the names of those that are set on the topic itself."""

    values: Mapping[str, str]
    own: tuple[str, ...]


def _copied(name: str) -> CopyRule:
    """Return how a setting of the source is copied. One that Odradek does not know is not mirrored."""
    return (ACCEPTED[name].copied if name in ACCEPTED else None) or CopyRule.BY_BACKUP


def changes_for_copy(source: TopicSettings, replicas: int, target: TopicSettings | None) -> dict[str, str]:
    """Return the settings that must be set on a copy with `replicas` replicas. `target` is None for a copy that does
    not exist yet."""
    changes = {}
    for name, text in source.values.items():
        own = name in source.own
        copied = _copied(name)
        if copied in (CopyRule.BY_BACKUP, CopyRule.NEVER) or (copied is CopyRule.IF_SET and not own):
            continue
        value = str(min(int(text), replicas)) if name == MIN_ISR and text.isdecimal() else text
        if target is None:
            if own or copied is CopyRule.ALWAYS:
                changes[name] = value
        elif not is_same(target.values.get(name), value):
            changes[name] = value
    if target is not None and target.values.get("remote.storage.enable") == "true":
        for name in LOCAL_RETENTION:  # A broker refuses a retention that is shorter than the local one.
            total, local = (
                int(changes.get(name.removeprefix("local."), -1)),
                int(target.values.get(name, SAME_AS_TOTAL)),
            )
            if total >= 0 and (local > total or local == -1):
                changes[name] = str(SAME_AS_TOTAL)
    return changes


def delete_retention_ms(topic: TopicSettings) -> int:
    """Return the `delete.retention.ms` of a topic."""
    text = topic.values.get(DELETE_RETENTION, "")
    return int(text) if text.isdecimal() else TOMBSTONES_MS_DEFAULT


def lowers_min_isr(changes: Mapping[str, str], target: TopicSettings) -> bool:
    """Whether these changes would give a copy a lower `min.insync.replicas` than it has."""
    wanted = changes.get(MIN_ISR, "")
    return wanted.isdecimal() and int(wanted) < int(target.values.get(MIN_ISR, 0))


def is_same(value: str | None, other: str) -> bool:
    """Whether two values of a setting mean the same, although brokers spell numbers and lists differently."""
    if value is None:
        return False
    if _elements(value) == _elements(other):
        return True
    try:
        return "." in value + other and float(value) == float(other)
    except ValueError:
        return False


def _elements(value: str) -> list[str]:
    """Return the sorted elements of a setting that is a list. Any other value is its only element."""
    return sorted(value.replace(" ", "").split(","))


def tiering(source: TopicSettings) -> dict[str, str]:
    """The settings that make a new copy tiered as its source is; none if the source is not tiered."""
    if source.values.get("remote.storage.enable") != "true":
        return {}
    local = {name: source.values[name] for name in LOCAL_RETENTION if name in source.values}
    return {"remote.storage.enable": "true", **local}


def left_out(source: TopicSettings) -> list[str]:
    """Return the names of the source topic's own settings that are not copied to the mirrored topic, apart from
    replication throttles."""
    return [name for name in source.own if _copied(name) is CopyRule.BY_BACKUP]


def read_values(cluster: ClusterMetadata, lane: str, names: Sequence[str]) -> Script[dict[str, TopicSettings | str]]:
    """Read the settings of the topics with DescribeConfigs. Returns for each topic its settings, or a message that
    explains why they cannot be read."""
    by_topic: dict[str, TopicSettings | str] = dict.fromkeys(names, "the response does not name it")
    for some in batched(names, TOPICS_AT_ONCE):
        resources = [
            wire.DescribeConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=name, configuration_keys=None)
            for name in some
        ]
        (response,) = yield [cluster.anywhere(lane, wire.DescribeConfigsRequest(resources=tuple(resources)))]
        if why := response_error(response):
            return by_topic | {name: why for name, value in by_topic.items() if isinstance(value, str)}
        for result in response.results:
            values = {config.name: config.value for config in result.configs if config.value is not None}
            own = tuple([config.name for config in result.configs if config.config_source == DYNAMIC_TOPIC_CONFIG])
            failure = error_text(result.error_code, result.error_message) if result.error_code else ""
            if result.resource_name in by_topic:
                by_topic[result.resource_name] = failure or TopicSettings(values, own)
    return by_topic


def change_values(
    cluster: ClusterMetadata, lane: str, changes: Mapping[str, Mapping[str, str]]
) -> Script[dict[str, str]]:
    """Change settings of topics, and return an error text for each topic that failed.

    If the cluster's rules for topics forbid the value of `min.insync.replicas`, the topic keeps its higher value and
    gets the other settings. If a value is invalid, the settings that do not depend on it are changed all the same.
    """
    resources = [
        wire.IncrementalAlterConfigsRequestAlterConfigsResource(
            resource_type=TOPIC_RESOURCE,
            resource_name=topic,
            configs=tuple(
                wire.IncrementalAlterConfigsRequestAlterableConfig(name=name, config_operation=SET, value=value)
                for name, value in values.items()
            ),
        )
        for topic, values in changes.items()
    ]
    portions = list(batched(resources, TOPICS_AT_ONCE))
    requests = [cluster.anywhere(lane, wire.IncrementalAlterConfigsRequest(resources=tuple(some))) for some in portions]
    failures: dict[str, str] = {}
    without_min_isr: dict[str, Mapping[str, str]] = {}
    separate_changes: list[tuple[str, Mapping[str, str]]] = []
    for some, response in zip(portions, (yield from send_requests(requests)), strict=True):
        if why := response_error(response):
            failures |= {resource.resource_name: why for resource in some}
            continue
        for result in response.responses:
            rejected = changes.get(result.resource_name, {})
            if result.error_code == ErrorCode.POLICY_VIOLATION and MIN_ISR in rejected:
                if others := {name: value for name, value in rejected.items() if name != MIN_ISR}:
                    without_min_isr[result.resource_name] = others
            elif result.error_code == ErrorCode.INVALID_CONFIG and len(parts := _independent_parts(rejected)) > 1:
                separate_changes += [(result.resource_name, part) for part in parts]
            elif result.error_code:
                failures[result.resource_name] = error_text(result.error_code, result.error_message)
    if without_min_isr:
        failures |= yield from change_values(cluster, lane, without_min_isr)
    for topic, part in separate_changes:
        failures |= yield from change_values(cluster, lane, {topic: part})
    return failures


def _independent_parts(values: Mapping[str, str]) -> list[dict[str, str]]:
    cleanup = {name: value for name, value in values.items() if name in CLEANUP}
    others = [{name: value} for name, value in values.items() if name not in CLEANUP]
    return [cleanup, *others] if cleanup else others
