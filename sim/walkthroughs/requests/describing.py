"""These walkthroughs check how a node describes its topics, its data directory and its coordinators."""

from collections.abc import Sequence
from typing import Any, Final

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.events import SpaceMeasured
from odradek.core.wire import log_dirs, metadata
from odradek.core.wire.cluster import DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse
from odradek.core.wire.membership import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse
from odradek.sim.clients.contents import filled
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.kafka_numbers import (
    CONTROLLER_ENDPOINTS,
    GROUP_KEY_TYPE,
    SHARE_KEY_TYPE,
    TRANSACTION_KEY_TYPE,
    UNKNOWN_ENDPOINTS,
    UNKNOWN_KEY_TYPE,
)
from odradek.sim.walkthroughs.requests.connection import ANY, DISK_MS
from odradek.sim.walkthroughs.requests.modelled import Exchange, ModelledCluster, address_of, by_topic
from odradek.sim.walkthroughs.sandbox import Sandbox

TOPIC_OPERATIONS: Final = 0b1101_1111_1000
CLUSTER_OPERATIONS: Final = 0b1_1111_1010_0000
"""The bit sets of all operations that Kafka defines for a topic and for the cluster."""

NOT_REQUESTED: Final = -(1 << 31)
INVALID_NAMES: Final = ("no spaces", "..", "")
LOG_DIR: Final = "/data/kafka"
SPACE: Final = SpaceMeasured(total=1 << 40, usable=1 << 39)
PAGE_MAX: Final = 7
TOO_FEW_BROKERS_MS: Final = 3000
"""For this time, a client may retry while there are too few brokers for an internal topic. Then it gets a final
error."""
SHARE_KEY: Final = f"workers:{'A' * 22}:0"
CREATED_MAX: Final = 2
"""The most topics that one Metadata request creates."""
UNKNOWN_INDEX: Final = 50

# The versions of Metadata.
CREATION_FLAG_SINCE: Final = 4
OFFLINE_REPLICAS_SINCE: Final = 5
OPERATIONS_SINCE: Final = 8
METADATA_FLEXIBLE_SINCE: Final = 9
CLUSTER_OPERATIONS_UNTIL: Final = 10
TOPIC_IDS_SINCE: Final = 10
NULL_NAMES_SINCE: Final = 12
METADATA_HIGHEST: Final = 13

# The versions of FindCoordinator.
MANY_KEYS_SINCE: Final = 4
SHARE_KEYS_SINCE: Final = 6
FIND_COORDINATOR_HIGHEST: Final = 6


def _names(model: ModelledCluster) -> list[str]:
    return sorted({name for name, _ in model.logs})


def _indexes(model: ModelledCluster, topic: str) -> list[int]:
    return [index for name, index in model.logs if name == topic]


def _topic_fields(model: ModelledCluster, name: str) -> dict[str, Any]:
    if (name, 0) in model.logs:
        return {"name": name, "topic_id": model.topic_id(name), "is_internal": name == OFFSETS_TOPIC}
    error = ErrorCode.INVALID_TOPIC_EXCEPTION if name in INVALID_NAMES else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return {"name": name, "error_code": error}


def _partition_fields(index: int) -> dict[str, Any]:
    return {"partition_index": index, "leader_id": 1, "leader_epoch": 0, "replica_nodes": (1,), "isr_nodes": (1,)}


def topic_metadata(
    model: ModelledCluster, names: Sequence[str] | None, version: int, *, by_id: bool = False, **flags: Any
) -> Exchange:
    """Build a Metadata request to a single node, and its response. Without `names` it is for all topics."""
    wanted = tuple(
        metadata.MetadataRequestTopic(name=None, topic_id=model.topic_id(name))
        if by_id
        else metadata.MetadataRequestTopic(name=name)
        for name in names or ()
    )
    request = metadata.MetadataRequest(topics=None if names is None and version > 0 else wanted, **flags)
    response = metadata.MetadataResponse(
        brokers=(metadata.MetadataResponseBroker(node_id=1, **address_of(1)),),
        cluster_id=model.host.identity.cluster_id,
        controller_id=1,
        cluster_authorized_operations=CLUSTER_OPERATIONS
        if request.include_cluster_authorized_operations
        else NOT_REQUESTED,
    )
    for name in _names(model) if names is None else dict.fromkeys(names):
        topic = metadata.MetadataResponseTopic(
            partitions=tuple(
                metadata.MetadataResponsePartition(**_partition_fields(index)) for index in _indexes(model, name)
            ),
            topic_authorized_operations=TOPIC_OPERATIONS
            if request.include_topic_authorized_operations
            else NOT_REQUESTED,
            **_topic_fields(model, name),
        )
        if by_id and topic.error_code:
            topic = metadata.MetadataResponseTopic(
                error_code=ErrorCode.UNKNOWN_TOPIC_ID,
                name=None if version >= NULL_NAMES_SINCE else "",
                topic_id=model.topic_id(name),
            )
        response.topics += (topic,)
    return Exchange(request, response, version)


def _check_metadata(model: ModelledCluster, version: int) -> None:
    """Metadata describes all topics, the named ones or none. An unknown or invalid name gets its own error."""
    happens = model.sandbox.happens
    some = model.rng.choices([*_names(model), "missing", *INVALID_NAMES], k=model.rng.choice([2, 12]))
    for names in (None, some, [] if version else some):
        flags = {
            "include_topic_authorized_operations": version >= OPERATIONS_SINCE and happens(),
            "include_cluster_authorized_operations": OPERATIONS_SINCE <= version <= CLUSTER_OPERATIONS_UNTIL
            and happens(),
        }
        model.client.check(*topic_metadata(model, names, version, **flags))
    if version >= TOPIC_IDS_SINCE:
        # A topic can be named by its id. An entry with neither a name nor an id is invalid.
        names = ["deleted", "b", "b"]
        model.client.check(*topic_metadata(model, names, version, by_id=True, include_topic_authorized_operations=True))
        exchange = topic_metadata(model, [], version, include_topic_authorized_operations=True)
        exchange.request.topics = (metadata.MetadataRequestTopic(name=None),)
        exchange.response.topics = (metadata.MetadataResponseTopic(error_code=ErrorCode.INVALID_REQUEST),)
        model.client.check(*exchange)


def _check_page(model: ModelledCluster, names: list[str], cursor: tuple[str, int] | None) -> tuple[str, int] | None:
    """Check one page of DescribeTopicPartitions (KIP-966), and return the cursor of the next one."""
    limit = model.rng.choice([0, 2, 3, PAGE_MAX, PAGE_MAX + 1])
    request = metadata.DescribeTopicPartitionsRequest(
        topics=tuple(metadata.TopicRequest(name=name) for name in names), response_partition_limit=limit
    )
    if cursor:
        request.cursor = metadata.DescribeTopicPartitionsRequestCursor(topic_name=cursor[0], partition_index=cursor[1])
    rows = [(name, index) for name in sorted(set(names or _names(model))) for index in _indexes(model, name) or [0]]
    rows = [row for row in rows if cursor is None or row >= cursor]
    topics: dict[str, metadata.DescribeTopicPartitionsResponseTopic] = {}
    while rows and sum(len(topic.partitions) for topic in topics.values()) < min(limit or 1, PAGE_MAX):
        name, index = rows.pop(0)
        fields = {"topic_authorized_operations": TOPIC_OPERATIONS, **_topic_fields(model, name)}
        topic = topics.setdefault(name, metadata.DescribeTopicPartitionsResponseTopic(**fields))
        if not topic.error_code:
            fields = {"eligible_leader_replicas": (), "last_known_elr": (), **_partition_fields(index)}
            topic.partitions += (metadata.DescribeTopicPartitionsResponsePartition(**fields),)
    response = metadata.DescribeTopicPartitionsResponse(topics=tuple(topics.values()))
    if rows:
        name, index = rows[0]
        response.next_cursor = metadata.DescribeTopicPartitionsResponseCursor(topic_name=name, partition_index=index)
    model.client.check(request, response)
    return rows[0] if rows else None


def _check_pages(model: ModelledCluster) -> None:
    """The pages together have each partition once. A cursor is refused if its topic is not among the requested
    ones, or if its index is negative."""
    for names, first in (([], None), ([], ("between", 1)), (["missing", "c", "b", "a", "b", "..", "between"], None)):
        cursor = _check_page(model, names, first)
        while cursor:
            cursor = _check_page(model, names, cursor)
    for names, topic, index in ((["a"], "b", 0), (["a"], "a", -1), ([], "a", -1)):
        request = metadata.DescribeTopicPartitionsRequest(
            topics=tuple(metadata.TopicRequest(name=name) for name in names),
            cursor=metadata.DescribeTopicPartitionsRequestCursor(topic_name=topic, partition_index=index),
        )
        rejected = metadata.DescribeTopicPartitionsResponseTopic(name="a", error_code=ErrorCode.INVALID_REQUEST)
        model.client.check(request, metadata.DescribeTopicPartitionsResponse(topics=(rejected,)))


def _check_log_dirs(model: ModelledCluster) -> None:
    """DescribeLogDirs has the size of each partition that exists. A replica can only move to where it is already."""
    model.host.post(SPACE)
    some = [("a", 0), ("a", 0), ("a", UNKNOWN_INDEX), ("b", -1), ("c", 0), ("c", 1), ("missing", 0)]
    named = tuple(log_dirs.DescribableLogDirTopic(topic=name, partitions=(index,)) for name, index in some)
    for wanted, partitions in ((None, list(model.logs)), (named, some), ((), [])):
        sizes = []
        for name, index in sorted(model.logs.keys() & partitions):
            size = sum(len(batch.data) for batch in model.logs[name, index].batches)
            sizes.append((name, log_dirs.DescribeLogDirsPartition(partition_index=index, partition_size=size)))
        topics = tuple(
            log_dirs.DescribeLogDirsTopic(name=name, partitions=entries) for name, entries in by_topic(sizes)
        )
        result = log_dirs.DescribeLogDirsResult(
            log_dir=LOG_DIR, topics=topics, total_bytes=SPACE.total, usable_bytes=SPACE.usable
        )
        for version in (1, model.rng.randint(2, 5)):
            response = log_dirs.DescribeLogDirsResponse(results=(result,))
            model.client.check(log_dirs.DescribeLogDirsRequest(topics=wanted), response, version)
    for path, name, index, error in (
        (LOG_DIR, "a", 0, ErrorCode.NONE),
        (f"{LOG_DIR}/", "a", UNKNOWN_INDEX, ErrorCode.REPLICA_NOT_AVAILABLE),
        (LOG_DIR, "missing", 0, ErrorCode.REPLICA_NOT_AVAILABLE),
        ("/data", "a", 0, ErrorCode.LOG_DIR_NOT_FOUND),
    ):
        model.client.check(
            filled(log_dirs.AlterReplicaLogDirsRequest, 1, path=path, name=name, partitions=(index,)),
            filled(log_dirs.AlterReplicaLogDirsResponse, 1, topic_name=name, partition_index=index, error_code=error),
        )


def _check_cluster(model: ModelledCluster) -> None:
    """DescribeCluster names the broker, and refuses a request for the endpoints of another type."""
    for version, with_operations in ((0, True), (1, False), (2, True)):
        response = DescribeClusterResponse(
            cluster_id=model.host.identity.cluster_id,
            controller_id=1,
            brokers=(DescribeClusterBroker(broker_id=1, **address_of(1)),),
            cluster_authorized_operations=CLUSTER_OPERATIONS if with_operations else NOT_REQUESTED,
        )
        model.client.check(
            DescribeClusterRequest(include_cluster_authorized_operations=with_operations), response, version
        )
    for endpoint_type, error in (
        (CONTROLLER_ENDPOINTS, ErrorCode.MISMATCHED_ENDPOINT_TYPE),
        (UNKNOWN_ENDPOINTS, ErrorCode.UNSUPPORTED_ENDPOINT_TYPE),
    ):
        response = DescribeClusterResponse(error_code=error, cluster_id=ANY)
        model.client.check(DescribeClusterRequest(endpoint_type=endpoint_type), response, version=1)


def topics_are_described(sandbox: Sandbox) -> None:
    """Every version of Metadata, DescribeTopicPartitions, DescribeLogDirs and DescribeCluster shows what exists,
    whether the node builds the response at once or in several turns."""
    rng = sandbox.rng
    settings = {"log.dirs": LOG_DIR, "max.request.partition.size.limit": PAGE_MAX}
    model = ModelledCluster(sandbox, settings, {"work_per_turn": rng.choice([7, 20, 45])})
    for name, count in (("c", PAGE_MAX + 2), ("deleted", 1), ("a", 2), ("b", rng.randint(2, 4))):
        model.produce(model.create_topic(name, count)[0])
    model.delete_topic("deleted")
    model.client.check(*topic_metadata(model, None, NULL_NAMES_SINCE))
    # The request for a coordinator creates an internal topic, which later responses must mark as such.
    model.client.check(*coordinators(["readers"], GROUP_KEY_TYPE, MANY_KEYS_SINCE))
    model.add_models(OFFSETS_TOPIC, partitions=1)
    for version in range(METADATA_HIGHEST + 1):
        _check_metadata(model, version)
    _check_pages(model)
    _check_log_dirs(model)
    _check_cluster(model)


def coordinators(keys: Sequence[str], key_type: int, version: int, error: ErrorCode = ErrorCode.NONE) -> Exchange:
    """Build a FindCoordinator to a single node, and its response. Before version 4 it has only one key."""
    fields: dict[str, Any] = {"node_id": 1, "host": "w1", "port": PORT}
    if error:
        fields = {"error_code": error, "node_id": -1, "port": -1}
    if version < MANY_KEYS_SINCE:
        return Exchange(
            FindCoordinatorRequest(key=keys[0], key_type=key_type), FindCoordinatorResponse(**fields), version
        )
    response = FindCoordinatorResponse(
        coordinators=tuple(Coordinator(key=key, error_message=None, **fields) for key in keys)
    )
    return Exchange(FindCoordinatorRequest(coordinator_keys=tuple(keys), key_type=key_type), response, version)


def _check_coordinators(model: ModelledCluster) -> None:
    """The topic of transactions needs two brokers here, and the other internal topics need one."""
    sandbox = model.sandbox
    before = model.admin.topics()
    # An unknown type of key, or one that is too new for the version, creates no topic.
    model.client.check(
        *coordinators(
            ["key"], UNKNOWN_KEY_TYPE, model.rng.randint(1, FIND_COORDINATOR_HIGHEST), ErrorCode.INVALID_REQUEST
        )
    )
    model.client.check(*coordinators([SHARE_KEY], SHARE_KEY_TYPE, SHARE_KEYS_SINCE - 1, ErrorCode.INVALID_REQUEST))
    sandbox.expect("the topics after invalid requests for coordinators", model.admin.topics(), before)
    # The key of a share group must also name a partition.
    model.client.check(*coordinators([SHARE_KEY], SHARE_KEY_TYPE, SHARE_KEYS_SINCE))
    model.client.check(*coordinators(["workers"], SHARE_KEY_TYPE, SHARE_KEYS_SINCE, ErrorCode.INVALID_REQUEST))
    for version in range(FIND_COORDINATOR_HIGHEST + 1):
        model.client.check(*coordinators(["readers", "auditors"], GROUP_KEY_TYPE, version))
    # With too few brokers, the error is retriable for `TOO_FEW_BROKERS_MS`, and then final. Both name the setting.
    for pause_ms, error in (
        (0, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (TOO_FEW_BROKERS_MS - DISK_MS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (DISK_MS, ErrorCode.INVALID_REQUEST),
        (0, ErrorCode.INVALID_REQUEST),
    ):
        sandbox.sleep(pause_ms)
        message = model.client.check(
            *coordinators(["payer"], TRANSACTION_KEY_TYPE, MANY_KEYS_SINCE - 1, error)
        ).error_message
        sandbox.require("transaction.state.log.replication.factor" in str(message), f"no setting is named in {message}")
    sandbox.expect("the lines about transactions", len(model.cluster.logged("transactions can")), 1)


def topics_are_created_on_demand(sandbox: Sandbox) -> None:
    """Metadata creates the valid topics that it names, up to a bound, if its client allows that. The response has each
    topic or the reason why it was not created. FindCoordinator does the same for the internal topics."""
    partitions = sandbox.rng.randint(1, 3)
    settings = {
        "auto.create.topics.enable": "true",
        "num.partitions": partitions,
        "transaction.state.log.replication.factor": 2,
    }
    model = ModelledCluster(sandbox, settings, {"auto_created_topics_per_request": CREATED_MAX})
    # Two clients send each request at once. Old versions always allow creation, and "e" is one topic too many at first.
    for version, names, allowed, created in (
        (CREATION_FLAG_SINCE, ["a.b"], False, []),
        (CREATION_FLAG_SINCE, ["a.b"], True, ["a.b"]),
        (sandbox.rng.randint(0, CREATION_FLAG_SINCE - 1), ["..", "a.b", "c", "c", "d", "e"], True, ["c", "d"]),
        (sandbox.rng.randint(CREATION_FLAG_SINCE + 1, METADATA_HIGHEST), ["c", "d", "e"], True, ["e"]),
        (NULL_NAMES_SINCE, ["no spaces"], True, []),
    ):
        clients = [model.connect(), model.connect()]
        for client in clients:
            client.send(topic_metadata(model, names, version, allow_auto_topic_creation=allowed).request, version)
        sandbox.sleep(DISK_MS)
        for name in created:
            model.add_models(name, partitions)
        for client in clients:
            client.expect(topic_metadata(model, names, version).response)
    # No topic is created for an entry with an id, or for a name that collides with another.
    by_id = topic_metadata(model, ["f"], NULL_NAMES_SINCE, by_id=True)
    by_id.request.topics[0].name = "f"
    model.client.check(*by_id)
    colliding = topic_metadata(model, ["a_b"], NULL_NAMES_SINCE)
    colliding.response.topics[0].error_code = ErrorCode.INVALID_TOPIC_EXCEPTION
    model.client.check(*colliding)
    model.client.check(*topic_metadata(model, None, version=0))
    _check_coordinators(model)
