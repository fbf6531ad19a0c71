"""This module simulates an admin client. It creates, lists and deletes topics of its own, alters their settings, and
deletes records.

Invariant: a created topic is listed until the client deletes it, and a deleted topic does not reappear.
"""

from collections.abc import Callable, Generator, Mapping
from typing import Any, Final

from odradek.core.config.topic import SMALL_SEGMENTS
from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsRequestAlterableConfig,
    IncrementalAlterConfigsRequestAlterConfigsResource,
)
from odradek.core.wire.groups import DescribeGroupsRequest, ListGroupsRequest
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.core.wire.topics import (
    CreatableTopic,
    CreatableTopicConfig,
    CreatePartitionsRequest,
    CreatePartitionsTopic,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    DeleteTopicState,
)
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.fetch_companions import ExpectedEnd
from odradek.sim.clients.standard_consumer import offsets_of
from odradek.sim.plans.plan import REPLICAS_MAX, TopicPlan
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen

Operation = Generator[ClientOperation, Any]

OTHER_PARTITIONS_MAX: Final = 4


def topic_settings(client: Client, config: Mapping[str, str]) -> tuple[CreatableTopicConfig, ...]:
    """Return the settings of a new topic. Where Kafka's minimum holds, small segments need their internal setting."""
    renamed = {"segment.bytes": SMALL_SEGMENTS.name} if client.cluster_emulates_kafka else {}
    return tuple(CreatableTopicConfig(name=renamed.get(name, name), value=value) for name, value in config.items())


def creation(client: Client, topic: TopicPlan) -> CreateTopicsRequest:
    """Build the CreateTopics request for a topic, with as many replicas as there are nodes, but at most three."""
    replicas = min(REPLICAS_MAX, len(client.nodes))
    configs = topic_settings(client, dict(sorted(topic.config.items())))
    creatable = CreatableTopic(
        name=topic.name, num_partitions=topic.partitions, replication_factor=replicas, configs=configs
    )
    return CreateTopicsRequest(topics=(creatable,), timeout_ms=5000)


class OwnTopic:
    """This is what the admin client knows about one of its own topics."""

    def __init__(self) -> None:
        self.exists: bool | None = False
        """Whether the topic exists, or None if that is unknown."""
        self.partitions = 0
        """The acknowledged number of partitions, or 0 if it is unknown."""
        self.retention: str | None = None
        """The acknowledged value of `retention.ms`, or None if it is unknown."""


class Admin:
    """This is an admin client with three topics of its own. Each method in `operations` performs one kind of request.

    A broker forwards changes to the controller, and retries if no response comes. So, as in Kafka, a creation may
    report that the topic exists, and a deletion that the topic is unknown.
    """

    def __init__(self, client: Client, model: Model) -> None:
        self.client = client
        self.model = model
        self.own = {f"{client.name}-{n}": OwnTopic() for n in range(3)}
        self.operations: list[Callable[[], Operation]] = [
            self.create,
            self.delete,
            self.look,
            self.grow,
            self.alter,
            self.read_setting,
            self.end_offsets,
            self.delete_records,
            self.list_groups,
            self.first_since,
        ]

    def create(self) -> Operation:
        name, own = chosen(self.client.rng, list(self.own.items()))
        known, own.exists = own.exists, None
        count = between(self.client.rng, 1, 3)
        response = yield from self.client.request(
            creation(self.client, TopicPlan(name=name, partitions=count, config={}))
        )
        code = None if response is None else response.topics[0].error_code
        if code == 0:
            if known and (self.model.alone or not self.model.may_forget_topic(name)):
                raise Violation("AckedTopicSurvives", f"{name} was created twice")
            own.exists, own.partitions, own.retention = True, count, None
        elif code == ErrorCode.TOPIC_ALREADY_EXISTS:
            if known is False and self.model.alone:
                raise Violation("AckedTopicSurvives", f"{name} exists, but was deleted or never created")
            own.exists = True
            if known is None:
                own.partitions = 0
                own.retention = None

    def delete(self) -> Operation:
        name, own = chosen(self.client.rng, list(self.own.items()))
        known, own.exists = own.exists, None
        response = yield from self.client.request(
            DeleteTopicsRequest(topics=(DeleteTopicState(name=name),), timeout_ms=5000)
        )
        code = None if response is None else response.responses[0].error_code
        if code == 0:
            own.exists = False
        elif code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            if known and self.model.alone and not self.model.may_forget_topic(name):
                raise Violation("AckedTopicSurvives", f"{name} was created, but is unknown")
            own.exists = False

    def look(self) -> Operation:
        """List the client's topics. The result is checked only on a single node, because in a cluster other brokers may
        learn of a change later than the broker that acknowledged it."""
        topics = tuple(MetadataRequestTopic(name=name) for name in self.own)
        response = yield from self.client.request(MetadataRequest(topics=topics, allow_auto_topic_creation=False))
        for topic in response.topics if response is not None and self.model.alone else ():
            own = self.own[topic.name]
            missing = topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            if own.exists is not None and own.exists == missing and not self.model.may_forget_topic(topic.name):
                raise Violation(
                    "AckedTopicSurvives", f"{topic.name}: exists {own.exists}, listed as {topic.error_code}"
                )
            if topic.error_code == 0 and own.exists and len(topic.partitions) < own.partitions:
                raise Violation(
                    "AckedTopicSurvives", f"{topic.name}: {len(topic.partitions)} partitions, {own.partitions} acked"
                )

    def grow(self) -> Operation:
        name, own = chosen(self.client.rng, list(self.own.items()))
        count = own.partitions + 1
        if not own.exists or not own.partitions or count > 5:
            return
        request = CreatePartitionsRequest(
            topics=(CreatePartitionsTopic(name=name, count=count, assignments=None),), timeout_ms=5000
        )
        response = yield from self.client.request(request)
        if response is not None and response.results[0].error_code == 0:
            own.partitions = count

    def alter(self) -> Operation:
        name, own = chosen(self.client.rng, list(self.own.items()))
        value = str(between(self.client.rng, 1, 9) * 3_600_000)
        setting = IncrementalAlterConfigsRequestAlterableConfig(name="retention.ms", config_operation=0, value=value)
        resource = IncrementalAlterConfigsRequestAlterConfigsResource(
            resource_type=2, resource_name=name, configs=(setting,)
        )
        own.retention = None
        response = yield from self.client.request(IncrementalAlterConfigsRequest(resources=(resource,)))
        if response is not None and response.responses[0].error_code == 0:
            own.retention = value

    def read_setting(self) -> Operation:
        name, own = chosen(self.client.rng, list(self.own.items()))
        resource = DescribeConfigsResource(resource_type=2, resource_name=name, configuration_keys=("retention.ms",))
        response = yield from self.client.request(DescribeConfigsRequest(resources=(resource,)))
        if response is None or response.results[0].error_code != 0 or own.retention is None or not own.exists:
            return
        reported = response.results[0].configs[0].value
        # In a cluster, another broker may learn of the setting later.
        if reported != own.retention and self.model.alone and not self.model.may_forget_topic(name):
            raise Violation(
                "AckedConfigSurvives", f"retention.ms of {name} is {reported}, {own.retention} was acknowledged"
            )

    def _with_others(self, first: NamedPartition, node: str) -> list[NamedPartition]:
        """Return the partitions of a request to the leader of `first`. If the client `combines`, others follow that
        one. The node need not lead them all."""
        client, leaders = self.client, self.client.metadata.leaders
        if not client.combines():
            return [first]
        others = [partition for partition in sorted(self.model.partitions) if partition != first]
        client.rng.shuffle(others)
        others.sort(key=lambda partition: partition in leaders and leaders[partition].node != node)
        return [first, *others[: between(client.rng, 1, OTHER_PARTITIONS_MAX)]]

    def end_offsets(self) -> Operation:
        """Request the end of one partition, or of several."""
        client, history = self.client, self.client.history
        first = chosen(client.rng, sorted(self.model.partitions))
        node = yield from client.leader(first)
        expected = {partition: ExpectedEnd(self.model, partition, node) for partition in self._with_others(first, node)}
        kept = self.model.partitions
        current = {partition for partition, end in expected.items() if end.known == kept[partition].known}
        processes = {partition: history.process() for partition in expected}
        for partition in expected:
            if kept[partition].judged:
                history.add("invoke", processes[partition], "end-offsets", {str(history.key(*partition)): 0})
        results = yield from offsets_of(client, dict.fromkeys(expected, messages.LATEST))
        for partition, (code, end) in results.items():
            if kept[partition].judged:
                value = {str(history.key(*partition)): end} if code == 0 and partition in current else None
                history.add("info" if value is None else "ok", processes[partition], "end-offsets", value)
            if code == 0:
                expected[partition].check(end)

    def delete_records(self) -> Operation:
        """Send DeleteRecords for a random partition among those whose records may be deleted. Other partitions of the
        request get the offset 0, unless their records may be deleted too."""
        client, kept = self.client, self.model.partitions
        shrinking = [partition for partition in sorted(kept) if kept[partition].shrinks]
        if not shrinking:
            return
        first = chosen(client.rng, shrinking)
        offsets = {first: self._draw_deletion(first)}
        forgiven = {partition: kept[partition].forgiven for partition in kept}
        node = yield from client.leader(first)
        for partition in self._with_others(first, node)[1:]:
            offsets[partition] = self._draw_deletion(partition) if partition in shrinking else 0
        response = yield from client.request(messages.delete_records_of(offsets), at=node)
        for topic in () if response is None else response.topics:
            for result in topic.partitions:
                partition = (topic.name, result.partition_index)
                if result.error_code == 0 and forgiven[partition] == kept[partition].forgiven:
                    client.world.count("records deleted by an admin", partition in shrinking)
                    # Retention deleted the records between the offset and the low watermark; each replica applies it
                    # by itself.
                    kept[partition].start_requested = max(kept[partition].start_requested, offsets[partition])

    def _draw_deletion(self, partition: NamedPartition) -> int:
        """Draw the offset before which the records of a partition are deleted, and report it to the model."""
        offset = between(self.client.rng, 0, max([0, *self.model.partitions[partition].seen]))
        self.model.deletions[partition] = max(offset, self.model.deletions.get(partition, 0))
        return offset

    def first_since(self) -> Operation:
        """Look up the first offset at or after a random timestamp, and let the model check it."""
        client, model = self.client, self.model
        first = chosen(client.rng, sorted(model.partitions))
        time_ms = EPOCH_WALL_MS + between(client.rng, 0, client.world.now // MS)
        node = yield from client.leader(first)
        known = {partition: model.demanded(partition, node).offsets for partition in self._with_others(first, node)}
        since = {partition: model.moment(partition) for partition in known}
        results = yield from offsets_of(client, dict.fromkeys(known, time_ms))
        for partition, (code, offset) in results.items():
            if code == 0 and model.moment(partition).forgiven == since[partition].forgiven:
                model.first_since(partition, time_ms, offset, known[partition])

    def list_groups(self) -> Operation:
        node = yield from self.client.connected()
        response = yield from self.client.request(ListGroupsRequest(), at=node)
        groups = () if response is None else tuple(group.group_id for group in response.groups)
        if groups:
            yield from self.client.request(DescribeGroupsRequest(groups=groups), at=node)


def admin(client: Client, model: Model) -> Program:
    """Perform `ops` random admin operations. If the option `acts` is given, only the operations that it names are
    chosen. An admin that `combines` adds further operations on partitions."""
    administrator = Admin(client, model)
    operations = [
        getattr(administrator, name) for name in client.plan.options.get("acts", ())
    ] or administrator.operations
    while client.more():
        operation = chosen(client.rng, operations)
        client.activity = f"{client.left} left of {client.plan.ops}: {operation.__name__}"
        yield from operation()
        if client.combines():
            yield from chosen(client.rng, (administrator.delete_records, administrator.first_since))()
        client.world.count("client operations")
        yield client.gap()


def setup(client: Client, topics: tuple[TopicPlan, ...]) -> Program:
    """Create the topics of the plan before other clients start. Requests are retried, because at first fewer brokers
    are registered than the replication factor needs."""
    for topic in topics:
        while True:
            response = yield from client.request(creation(client, topic))
            code = None if response is None else response.topics[0].error_code
            if code in (0, ErrorCode.TOPIC_ALREADY_EXISTS):
                break
            if code is not None and code not in RETRIABLE and code != ErrorCode.INVALID_REPLICATION_FACTOR:
                raise Violation("TopicCreated", f"{topic}: {ErrorCode(code).name} {response.topics[0].error_message}")
            yield Sleep(100)
