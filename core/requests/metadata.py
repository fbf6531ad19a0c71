"""Metadata, DescribeCluster, DescribeTopicPartitions, FindCoordinator: where topics, brokers and coordinators are.

Knows: the address that each client is told.  Does not know: how topics are created (`topics`).
Invariant: a partition is shown only when it can be written and read at once.
"""

from functools import partial

from odradek.core.broker import Broker, Topic
from odradek.core.connections.session import Call
from odradek.core.coordinator.groups.routing import shard_of, txn_shard_of
from odradek.core.errors import ErrorCode, Refused
from odradek.core.machine import Out
from odradek.core.quorum import level
from odradek.core.quorum.image import NO_LEADER
from odradek.core.quorum.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC, why_invalid
from odradek.core.quorum.topics import default_shape
from odradek.core.requests import shown
from odradek.core.requests.shown import NOT_ASKED, ShownCluster, ShownTopic
from odradek.core.requests.topics import create_missing
from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.core.security.quota import MUTATION_RATE
from odradek.core.types import MS, NO_TOPIC_ID, NodeId, Now, TopicId, made
from odradek.core.wire.cluster import DescribeClusterBroker, DescribeClusterResponse
from odradek.core.wire.frames import renumbered
from odradek.core.wire.membership import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse
from odradek.core.wire.metadata import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponseCursor,
    DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
    MetadataRequest,
)
from odradek.core.wire.schema import maker

ENDPOINT_BROKERS = 1
GROUP_KEY, TRANSACTION_KEY = 0, 1
TOO_FEW_MS = 3_000
"""How long clients wait for more brokers to start, before they are told that there are too few for consumer groups."""

TOO_FEW = (
    "{} cannot be used: {}.replication.factor is larger than the number of brokers: start more brokers, or set a"
    " smaller factor and restart"
)

COORDINATED = {
    GROUP_KEY: (OFFSETS_TOPIC, shard_of, "consumer groups", "offsets.topic"),
    TRANSACTION_KEY: (TRANSACTIONS_TOPIC, txn_shard_of, "transactions", "transaction.state.log"),
}
"""By key type: the topic, the partition of a key, the name of the feature, and the prefix of the topic's settings."""

TOPIC, CLUSTER = ResourceType.TOPIC, ResourceType.CLUSTER
DENIED = ErrorCode.TOPIC_AUTHORIZATION_FAILED

_located = maker(Coordinator)


def metadata(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a Metadata request (key 3), when the topics that it creates can be used."""
    body: MetadataRequest = call.body
    unknown = [topic for topic in body.topics or () if topic.name not in broker.topics]
    if not unknown:
        _answer(broker, call, {}, out)
        return
    may_create = broker.config.auto_create_topics_enable and (call.version < 4 or body.allow_auto_topic_creation)
    names = [topic.name for topic in unknown if topic.topic_id == NO_TOPIC_ID and topic.name is not None]
    missing = [name for name in dict.fromkeys(names) if why_invalid(name) is None]
    denied = {name: DENIED for name in missing if may_create and not _may_create(broker, call, name, out)}
    missing = [name for name in missing if name not in denied][: broker.limits.auto_created_topics_per_request]
    if may_create and missing:
        _charge(broker, call, len(missing), now, out)
        create_missing(broker, call, missing, partial(_created, denied), now, out)
    else:
        _answer(broker, call, denied, out)


def _may_create(broker: Broker, call: Call, name: str, out: Out) -> bool:
    authorizer = broker.authorizer
    return authorizer.allows(call.session, Operation.DESCRIBE, TOPIC, name) and (
        authorizer.allows(call.session, Operation.CREATE, CLUSTER, CLUSTER_NAME)
        or authorizer.admits(call, Operation.CREATE, TOPIC, name, out)
    )


def _charge(broker: Broker, call: Call, topics: int, now: Now, out: Out) -> None:
    """Topics that are created automatically count for the quota on mutations, at this broker."""
    allowance = broker.throttler.of(MUTATION_RATE, call.session, call.client_id, now.mono)
    if allowance is not None and allowance.charge(topics * broker.config.num_partitions, now.mono) > now.mono:
        broker.throttler.delay(call, allowance.paid, out)


def _created(denied: dict[str, ErrorCode], broker: Broker, call: Call, errors: dict[str, ErrorCode], out: Out) -> None:
    _answer(broker, call, errors | denied, out)


def _visible(broker: Broker, call: Call) -> list[str]:
    """The names of all topics that the client may describe, in order."""
    return sorted(filter(partial(broker.authorizer.allows, call.session, Operation.DESCRIBE, TOPIC), broker.topics))


def _on_cluster(broker: Broker, call: Call) -> int:
    """The client's operations on the cluster; none if it may not describe it."""
    operations = broker.authorizer.operations(call.session, CLUSTER, CLUSTER_NAME)
    return operations if operations >> Operation.DESCRIBE & 1 else 0


def _answer(broker: Broker, call: Call, errors: dict[str, ErrorCode], out: Out) -> None:
    body: MetadataRequest = call.body
    wanted: dict[tuple[str | None, TopicId], None]
    if body.topics is None or (call.version == 0 and not body.topics):
        wanted = {(name, NO_TOPIC_ID): None for name in _visible(broker, call)}
    else:  # Each topic once, as in Kafka: a request that names a large topic many times gets no larger response.
        wanted = {(topic.name, topic.topic_id): None for topic in body.topics}
    topics = []
    partitions = 0
    for name, topic_id in wanted:
        topics.append(_topic(broker, call, name, topic_id, errors, out))
        partitions += len(topics[-1].partitions)
    brokers, online = tuple(broker.reachable(call.session)), _online(broker)
    operations = _on_cluster(broker, call) if body.include_cluster_authorized_operations else NOT_ASKED
    cluster = ShownCluster(broker.cluster_id, broker.shown_controller, brokers, online, tuple(topics), operations)

    if call.amends or partitions > shown.KEPT_PARTITIONS_MAX or call.size > shown.KEPT_REQUEST_BYTES_MAX:
        broker.reply(call, shown.response(cluster), out)
    else:
        call.session.finish(call, renumbered(shown.encoded(cluster, call.version), call.correlation_id), out)


def _topic(
    broker: Broker, call: Call, name: str | None, topic_id: TopicId, errors: dict[str, ErrorCode], out: Out
) -> ShownTopic:
    by_id = topic_id != NO_TOPIC_ID
    topic = broker.topic_of(name or "", topic_id, by_id)
    known = topic.name if topic is not None else None if by_id else name
    rights = broker.authorizer
    denied = rights.enabled and known is not None and not rights.admits(call, Operation.DESCRIBE, TOPIC, known, out)
    if topic is not None and not denied:
        asked = call.body.include_topic_authorized_operations
        operations = rights.operations(call.session, TOPIC, topic.name) if asked else NOT_ASKED
        states = tuple(broker.metadata.image.topics_by_id[topic.id].partitions[: len(topic.leaders)])
        return made(ShownTopic, (0, topic.name, topic.id, topic.internal, states, _failed(topic), operations))
    if denied:
        code = DENIED
    elif by_id:
        code = ErrorCode.UNKNOWN_TOPIC_ID
    elif name is None:
        code = ErrorCode.INVALID_REQUEST
    elif why_invalid(name) is not None:
        code = ErrorCode.INVALID_TOPIC_EXCEPTION
    else:
        code = errors.get(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    return ShownTopic(code, None if by_id and call.version >= 12 else name or "", topic_id)


def _failed(topic: Topic) -> frozenset[int]:
    """The partitions that this node leads and cannot serve."""
    failed = []
    for own in topic.leaders:
        if own is not None and own.failure is not None:
            failed.append(own.partition.partition)
    return frozenset(failed)


def _online(broker: Broker) -> tuple[NodeId, ...]:
    return tuple([one.node_id for one in broker.metadata.image.brokers.values() if not one.fenced])


def describe_cluster(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a DescribeCluster request (key 60)."""
    body = call.body
    response = DescribeClusterResponse(endpoint_type=body.endpoint_type, cluster_id=broker.cluster_id)
    if call.version >= 1 and body.endpoint_type != ENDPOINT_BROKERS:
        response.error_code = ErrorCode.MISMATCHED_ENDPOINT_TYPE
        response.error_message = f"a broker serves endpoint type {ENDPOINT_BROKERS}, not {body.endpoint_type}"
    else:
        response.controller_id = broker.shown_controller
        fenced_too = body.include_fenced_brokers  # KIP-1073
        known = broker.metadata.image.brokers
        response.brokers = tuple(
            DescribeClusterBroker(
                broker_id=node, host=host, port=port, rack=rack, is_fenced=fenced_too and known[node].fenced
            )
            for node, host, port, rack in broker.reachable(call.session, fenced_too)
        )
        if body.include_cluster_authorized_operations:
            response.cluster_authorized_operations = _on_cluster(broker, call)
    broker.reply(call, response, out)


def describe_topic_partitions(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a DescribeTopicPartitions request (key 75): topics by name, a page of partitions at a time (KIP-966)."""
    body: DescribeTopicPartitionsRequest = call.body
    names = sorted({topic.name for topic in body.topics}) if body.topics else _visible(broker, call)
    cursor = body.cursor
    first = 0
    if cursor is not None:
        names = [name for name in names if name >= cursor.topic_name]
        first = cursor.partition_index if names and names[0] == cursor.topic_name else 0
        if first < 0:
            broker.reply(
                call,
                DescribeTopicPartitionsResponse(topics=(_unknown(cursor.topic_name, ErrorCode.INVALID_REQUEST),)),
                out,
            )
            return
    left = max(1, min(body.response_partition_limit, broker.config.max_request_partition_size_limit))
    topics = []
    next_cursor = None
    for name in names:
        topic = broker.topics.get(name)
        if not broker.authorizer.admits(call, Operation.DESCRIBE, TOPIC, name, out):
            topics.append(_unknown(name, DENIED))
            continue
        if topic is None:
            bad = why_invalid(name) is not None
            code = ErrorCode.INVALID_TOPIC_EXCEPTION if bad else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            topics.append(_unknown(name, code))
            continue
        if left == 0:
            next_cursor = DescribeTopicPartitionsResponseCursor(topic_name=name, partition_index=0)
            break
        last = min(first + left, len(topic.leaders))
        topics.append(_described(broker, call, topic, range(first, last)))
        left -= max(0, last - first)
        if last < len(topic.leaders):
            next_cursor = DescribeTopicPartitionsResponseCursor(topic_name=name, partition_index=last)
            break
        first = 0
    broker.reply(call, DescribeTopicPartitionsResponse(topics=tuple(topics), next_cursor=next_cursor), out)


def _unknown(name: str, code: ErrorCode) -> DescribeTopicPartitionsResponseTopic:
    return DescribeTopicPartitionsResponseTopic(error_code=code, name=name)


def _described(broker: Broker, call: Call, topic: Topic, page: range) -> DescribeTopicPartitionsResponseTopic:
    states = broker.metadata.image.topics_by_id[topic.id].partitions
    partitions = []
    failed, online = _failed(topic), _online(broker)
    for index in page:
        told = shown.partition(index, states[index], index in failed, online)
        partitions.append(
            DescribeTopicPartitionsResponsePartition(
                error_code=told.error_code,
                partition_index=told.partition_index,
                leader_id=told.leader_id,
                leader_epoch=told.leader_epoch,
                replica_nodes=told.replica_nodes,
                isr_nodes=told.isr_nodes,
                eligible_leader_replicas=states[index].elr,
                last_known_elr=states[index].last_known_elr,
                offline_replicas=told.offline_replicas,
            )
        )
    return DescribeTopicPartitionsResponseTopic(
        name=topic.name,
        topic_id=topic.id,
        is_internal=topic.internal,
        partitions=tuple(partitions),
        topic_authorized_operations=broker.authorizer.operations(call.session, TOPIC, topic.name),
    )


def find_coordinator(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a FindCoordinator request (key 10); the first one of its key type creates the topic."""
    body: FindCoordinatorRequest = call.body
    usable = body.key_type != TRANSACTION_KEY or level.reached(broker.metadata.image, level.TRANSACTIONS)
    if usable and body.key_type in COORDINATED and (name := COORDINATED[body.key_type][0]) not in broker.topics:
        create_missing(broker, call, [name], _found, now, out)
    else:
        _found(broker, call, {}, out)


def _found(broker: Broker, call: Call, errors: dict[str, ErrorCode], out: Out) -> None:
    body: FindCoordinatorRequest = call.body
    keys = body.coordinator_keys if call.version >= 4 else (body.key,)
    found = tuple(_coordinator(broker, call, key, body.key_type) for key in keys)
    if body.key_type in COORDINATED:
        _explain(broker, call, found, errors, out)
    if call.version >= 4:
        broker.reply(call, FindCoordinatorResponse(coordinators=found), out)
        return
    only = found[0]
    response = FindCoordinatorResponse(
        error_code=only.error_code,
        error_message=only.error_message,
        node_id=only.node_id,
        host=only.host,
        port=only.port,
    )
    broker.reply(call, response, out)


def _explain(
    broker: Broker, call: Call, found: tuple[Coordinator, ...], errors: dict[str, ErrorCode], out: Out
) -> None:
    """Tell why there are no coordinators, if there are fewer brokers than their topic needs for its replicas.

    More brokers may be about to start, so at first clients are told to retry.  After `TOO_FEW_MS` they get an error
    that every client takes as final.  Kafka lets them retry without end.
    """
    name, _, feature, prefix = COORDINATED[call.body.key_type]
    told = broker.uncreated_told
    if errors.get(name) != ErrorCode.INVALID_REPLICATION_FACTOR:
        if name in told and name in broker.topics:
            out.note(f"{feature} can be used now", level="warning")
            del told[name]
        return
    factor, brokers = default_shape(name, broker.config)[1], len(broker.metadata.image.brokers)
    if brokers >= factor > len(broker.metadata.image.live_brokers()):
        for one in found:  # As in a rolling restart: clients must retry.
            one.error_message = f"{name} is created when {factor} brokers run: start those that are stopped"
        return
    why = TOO_FEW.format(feature, prefix)
    if name not in told and call.received - broker.uncreated.setdefault(name, call.received) >= TOO_FEW_MS * MS:
        told[name] = None
        out.note(why, level="error", factor=factor, brokers=brokers)
    for one in found:
        one.error_message = f"{why} (replicas: {factor}, brokers: {brokers})"
        if name in told:
            one.error_code = ErrorCode.INVALID_REQUEST


def _coordinator(broker: Broker, call: Call, key: str, key_type: int) -> Coordinator:
    refusal = _located(key=key, node_id=-1, host="", port=-1, error_message=None)
    try:
        if key_type == TRANSACTION_KEY:
            level.require(broker.metadata.image, level.TRANSACTIONS, "A transactional producer")
    except Refused as refused:
        # The only error that is final for every client; librdkafka also shows the message.
        refusal.error_code, refusal.error_message = ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, refused.message
        return refusal
    if key_type not in COORDINATED:
        refusal.error_code = ErrorCode.INVALID_REQUEST
        refusal.error_message = f"key type {key_type} is not supported, only groups (0) and transactions (1) are"
        return refusal
    name, partition_of, _, _ = COORDINATED[key_type]
    topic = broker.metadata.image.topics.get(name)
    leader = NO_LEADER if topic is None else topic.partitions[partition_of(key, len(topic.partitions))].leader
    for node, host, port, _ in broker.reachable(call.session):
        if node == leader:
            return _located(key=key, node_id=node, host=host, port=port, error_message=None)
    refusal.error_code = ErrorCode.COORDINATOR_NOT_AVAILABLE
    return refusal
