"""This module creates, describes, alters and deletes topics, and reads and changes their settings.

Invariant: each requested topic has a result, unless it has vanished from a `Coverage`; None means success.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.configs import (
    AlterConfigsRequest,
    AlterConfigsRequestAlterableConfig,
    AlterConfigsRequestAlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.core.wire.metadata import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsRequestCursor,
    TopicRequest,
)
from odradek.core.wire.topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreatableTopicResult,
    CreatePartitionsAssignment,
    CreatePartitionsRequest,
    CreatePartitionsTopic,
    CreatePartitionsTopicResult,
    CreateTopicsRequest,
    DeletableTopicResult,
    DeleteTopicsRequest,
    DeleteTopicState,
)
from odradek.io.client import Client, Topic, replication_factor
from odradek.io.client.admin import TIMEOUT_MS, WAIT_S
from odradek.io.client.admin.configs import TOPIC, ConfigEntry, change_request, describe_configs
from odradek.io.client.coverage import vanished_among
from odradek.io.client.errors import ADMIN_RETRIABLE, ClientError, check, error_of
from odradek.io.client.merging import merging
from odradek.io.client.retries import Results

REASSIGNMENTS_WAIT_S = 5.0
"""How long `replication_factors` waits for the controller. Topics can be described while there is none."""

Outcomes = Results[str, None]

Eligible = dict[tuple[str, int], tuple[Sequence[int], Sequence[int]]]
"""The eligible leader replicas and the last known ones (KIP-966), by topic and partition."""


class Setting(NamedTuple):
    """One setting of a topic. `value` is None if the setting is sensitive, and `default` is true if it has its default
    value."""

    name: str
    value: str | None
    default: bool


def create_topics(
    client: Client,
    names: Iterable[str],
    *,
    partitions: int = -1,
    replicas: int = -1,
    configs: Mapping[str, str],
    dry: bool = False,
    assignment: Sequence[Sequence[int]] = (),
    is_restored: bool = False,
) -> Outcomes:
    """Create topics, and return the outcome for each. With `dry`, only check whether they can be created.

    A value of -1 for `partitions` or `replicas` means the broker's default. Instead of these two numbers, `assignment`
    may list the replicas of each partition. With `is_restored`, a broker that emulates Kafka accepts the settings that
    other Odradek brokers do.
    """
    assignments = tuple(
        CreatableReplicaAssignment(partition_index=index, broker_ids=tuple(nodes))
        for index, nodes in enumerate(assignment)
    )
    settings = tuple([CreatableTopicConfig(name=name, value=value) for name, value in configs.items()])
    names = tuple(names)
    before = {} if dry else _partition_counts(client, names)

    def attempt(pending: list[str]) -> Outcomes:
        wanted = tuple(
            CreatableTopic(
                name=name,
                num_partitions=partitions,
                replication_factor=replicas,
                configs=settings,
                assignments=assignments,
                is_restored=is_restored,
            )
            for name in pending
        )
        request = CreateTopicsRequest(topics=wanted, timeout_ms=TIMEOUT_MS, validate_only=dry)
        return _outcomes(merging(client.controller())(request, timeout_s=WAIT_S).topics)

    def applied(name: str, error: ClientError) -> ClientError | None:
        return None if error.code == ErrorCode.TOPIC_ALREADY_EXISTS and not dry and not before.get(name) else error

    return client.retry_each(names, attempt, retriable=ADMIN_RETRIABLE, applied=applied)


def delete_topics(client: Client, names: Iterable[str]) -> Outcomes:
    """Delete topics with all their records.  A retry names a topic by its id where it can: it must not delete a new
    topic that an application has created under the same name meanwhile."""
    names = tuple(names)
    before = client.metadata(names).topics
    vanished_among(client, names)  # A newer topic of the same name must stay.
    tried: set[str] = set()

    def attempt(pending: list[str]) -> Outcomes:
        link = client.controller()
        if link.version(DeleteTopicsRequest) < 6:
            request = DeleteTopicsRequest(topic_names=tuple(pending), timeout_ms=TIMEOUT_MS)
            return _outcomes(link.ask(request, timeout_s=WAIT_S).responses)
        ids = {name: before[name].id for name in pending if name in tried and name in before and any(before[name].id)}
        topics = [DeleteTopicState(topic_id=ids[n]) if n in ids else DeleteTopicState(name=n) for n in pending]
        tried.update(pending)
        request = DeleteTopicsRequest(topics=tuple(topics), timeout_ms=TIMEOUT_MS)
        results = (link.ask if ids else merging(link))(request, timeout_s=WAIT_S).responses
        named = {topic_id: name for name, topic_id in ids.items()}
        for result in results:
            result.name = result.name or named.get(result.topic_id)
        return _outcomes(results)

    def applied(name: str, error: ClientError) -> ClientError | None:
        gone = error.code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)
        return None if gone and (name not in before or before[name].partitions) else error

    return client.retry_each(names, attempt, retriable=ADMIN_RETRIABLE, applied=applied, topic_of=str)


def grow_topic(
    client: Client, name: str, count: int, assignment: Sequence[Sequence[int]] = (), *, dry: bool = False
) -> ClientError | None:
    """Raise the number of partitions to `count`.  `assignment` has the replicas of the new ones.  With `dry`, only
    check whether that is possible."""
    assignments = tuple(CreatePartitionsAssignment(broker_ids=tuple(nodes)) for nodes in assignment)
    topics = (CreatePartitionsTopic(name=name, count=count, assignments=assignments or None),)
    request = CreatePartitionsRequest(topics=topics, timeout_ms=TIMEOUT_MS, validate_only=dry)
    before = _partition_counts(client, (name,)).get(name, 0)
    vanished_among(client, [name])  # A newer topic of the same name must stay as it is.

    def attempt(pending: list[str]) -> Outcomes:
        return _outcomes(merging(client.controller())(request, timeout_s=WAIT_S).results)

    def applied(name: str, error: ClientError) -> ClientError | None:
        grown = error.code == ErrorCode.INVALID_PARTITIONS and before < count == _partition_counts(client, [name]).get(
            name
        )
        return None if grown else error

    return client.retry_each([name], attempt, retriable=ADMIN_RETRIABLE, applied=applied, topic_of=str).get(name)


def _partition_counts(client: Client, names: Iterable[str]) -> dict[str, int]:
    """Return the number of partitions of each topic; 0 if it does not exist. It is read before a change, so that after
    a lost response a retry can tell whether the first attempt made the change."""
    return {name: len(topic.partitions) for name, topic in client.metadata(names).topics.items()}


def alter_configs(
    client: Client, name: str, changes: Mapping[str, str], removals: Sequence[str], *, dry: bool = False
) -> None:
    """Set and remove single settings of a topic.  Raises `ServerError`."""

    def act() -> None:
        link = client.controller()
        if link.has(IncrementalAlterConfigsRequest):
            result = merging(link)(change_request(TOPIC, name, {**changes, **dict.fromkeys(removals)}, dry)).responses[
                0
            ]
            check(result.error_code, f"topic {name}", result.error_message)
        else:
            old = link.ask(_replacement(client, name, changes, removals, dry)).responses[0]
            check(old.error_code, f"topic {name}", old.error_message)

    client.retry(act, retriable=ADMIN_RETRIABLE)


def _replacement(
    client: Client, name: str, changes: Mapping[str, str], removals: Sequence[str], dry: bool
) -> AlterConfigsRequest:
    """Build the AlterConfigs request for a broker without IncrementalAlterConfigs (KIP-339). It replaces all settings,
    so it includes the topic's present ones."""
    present = {setting.name: setting.value for setting in topic_configs(client, (name,))[name] if not setting.default}
    wanted = {key: value for key, value in {**present, **changes}.items() if key not in removals}
    configs = tuple([AlterConfigsRequestAlterableConfig(name=key, value=value) for key, value in wanted.items()])
    resource = AlterConfigsRequestAlterConfigsResource(resource_type=TOPIC, resource_name=name, configs=configs)
    return AlterConfigsRequest(resources=(resource,), validate_only=dry)


def topic_configs(client: Client, names: Iterable[str]) -> dict[str, list[Setting]]:
    """All settings of each topic, by name."""
    configs = describe_configs(client, TOPIC, names)
    return {name: settings_of(entries) for name, entries in configs.items()}


def settings_of(entries: Iterable[ConfigEntry]) -> list[Setting]:
    """Convert config entries to `Setting`s, which lack the source of the value."""
    return [Setting(entry.name, entry.value, entry.default) for entry in entries]


def replication_factors(client: Client, topics: Mapping[str, Topic]) -> dict[str, list[int]]:
    """Return the distinct replication factors of each topic's partitions, the lowest first. A topic usually has one,
    and a topic whose partitions are unknown has the factor 0.

    Replicas that a reassignment is adding count only if this client cannot list the reassignments.
    """
    adding: dict[tuple[str, int], Sequence[int]] = {}
    # A reassignment ends when its new replicas are in sync, so without a lagging replica no request is needed.
    if any(partition.is_under_replicated() for topic in topics.values() for partition in topic.partitions):
        from odradek.io.client.admin.partitions import reassignments  # noqa: PLC0415 - start-up time

        wait_s = min(REASSIGNMENTS_WAIT_S, client.deadline.left_s / 3)
        with suppress(ClientError), client.twin(wait_s, wait_s) as brief:
            adding = {moved: move.adding for moved, move in reassignments(brief).items()}
    return {
        name: sorted(
            {replication_factor(part.replicas, adding.get((name, part.number), ())) for part in topic.partitions}
        )
        or [0]
        for name, topic in topics.items()
    }


def eligible_replicas(client: Client, names: Sequence[str]) -> Eligible:
    """The eligible leader replicas of each partition (KIP-966); empty if the broker does not support them."""
    link = client.any()
    eligible: Eligible = {}
    if not names or not link.has(DescribeTopicPartitionsRequest):
        return eligible
    topics = tuple([TopicRequest(name=name) for name in sorted(names)])
    cursor = None
    while True:
        response = link.ask(DescribeTopicPartitionsRequest(topics=topics, cursor=cursor))
        for topic in response.topics:
            for partition in topic.partitions:
                eligible[topic.name or "", partition.partition_index] = (
                    partition.eligible_leader_replicas or (),
                    partition.last_known_elr or (),
                )
        page = response.next_cursor
        if page is None:
            return eligible
        cursor = DescribeTopicPartitionsRequestCursor(topic_name=page.topic_name, partition_index=page.partition_index)


def _outcomes(results: Iterable[CreatableTopicResult | CreatePartitionsTopicResult | DeletableTopicResult]) -> Outcomes:
    return Results(
        {
            result.name or "": error_of(result.error_code, f"topic {result.name}", result.error_message)
            for result in results
        }
    )
