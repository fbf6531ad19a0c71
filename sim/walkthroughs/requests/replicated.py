"""This walkthrough checks the responses that depend on other brokers: those that wait for them, or name them."""

from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire import fetch, produce
from odradek.core.wire.cluster import DescribeClusterBroker, DescribeClusterRequest
from odradek.core.wire.metadata import MetadataRequest, MetadataResponsePartition
from odradek.core.wire.producers import DescribeProducersRequest, DescribeProducersResponse
from odradek.core.wire.topics import CreatableReplicaAssignment
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.contents import filled
from odradek.sim.clients.messages import EARLIEST
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.kafka_numbers import (
    FETCH_NAMES_LEADERS_SINCE,
    LIST_OFFSETS_TIMEOUT_SINCE,
    NO_LEADER,
    PRODUCE_HIGHEST,
    PRODUCE_NAMES_LEADERS_SINCE,
    USE_DEFAULT,
)
from odradek.sim.walkthroughs.requests.connection import ANY
from odradek.sim.walkthroughs.requests.describing import OFFLINE_REPLICAS_SINCE
from odradek.sim.walkthroughs.requests.log_model import failed_fetch
from odradek.sim.walkthroughs.requests.modelled import (
    COMMIT_WAIT_MS,
    Exchange,
    ModelledCluster,
    address_of,
    position,
    rejection,
)
from odradek.sim.walkthroughs.requests.offsets import list_offsets, lookup
from odradek.sim.walkthroughs.sandbox import Sandbox

MARKER_WAIT_MS: Final = 250
"""The longest time for which a request waits for the marker of an open transaction."""
FOLLOWERS_SERVE_SINCE: Final = 11
LEADER: Final = 1
PARTITIONS: Final = 3
BATCH_RECORDS: Final = 2
"""The number of records in each batch. Each partition begins with one batch."""
FENCED_BROKERS_SINCE: Final = 2
"""The first version of DescribeCluster that can list fenced brokers."""


def _create(model: ModelledCluster, name: str, partitions: int, replicas: tuple[int, ...]) -> None:
    request = topic_creation(name, USE_DEFAULT, {"min.insync.replicas": len(replicas)})
    request.topics[0].assignments = tuple(
        CreatableReplicaAssignment(partition_index=index, broker_ids=replicas) for index in range(partitions)
    )
    model.admin.change(request)


def _check_misdirected(model: ModelledCluster, follower: int, stranger: int) -> None:
    """A broker that does not lead a partition names the leader (KIP-951). A follower serves newer fetches (KIP-392)."""
    partition = ("orders", 0)
    error = ErrorCode.NOT_LEADER_OR_FOLLOWER
    for node_id in (follower, stranger):
        client = model.connect(f"w{node_id}")
        client.check(*model.deletion([(partition, 0)], error=error))
        # A Produce names the leader from the version that has a field for it.
        for version in (PRODUCE_NAMES_LEADERS_SINCE - 1, PRODUCE_NAMES_LEADERS_SINCE, PRODUCE_HIGHEST):
            misdirected = rejection(0, error)
            misdirected.current_leader = produce.LeaderIdAndEpoch(leader_id=LEADER, leader_epoch=0)
            results = (misdirected, rejection(9, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
            exchange = model.produce_exchange([("orders", (model.new_batch(), result)) for result in results], version)
            exchange.response.node_endpoints = (produce.NodeEndpoint(node_id=LEADER, **address_of(LEADER)),)
            client.check(*exchange)
        # A follower serves a fetch up to the end of its log. Beyond that, it sends the consumer to the leader.
        for version, offset in (
            (FOLLOWERS_SERVE_SINCE - 1, 0),
            (FOLLOWERS_SERVE_SINCE, 0),
            (FETCH_NAMES_LEADERS_SINCE - 1, BATCH_RECORDS + 1),
            (FETCH_NAMES_LEADERS_SINCE, BATCH_RECORDS),
            (FETCH_NAMES_LEADERS_SINCE, BATCH_RECORDS + 1),
        ):
            unknown = [position(("missing", index), 0) for index in range(model.rng.choice([0, 8]))]
            exchange = model.fetch([position(partition, offset), *unknown], version)
            if node_id == stranger or version < FOLLOWERS_SERVE_SINCE or offset > model.logs[partition].end:
                result = failed_fetch(0, error)
                if version >= FETCH_NAMES_LEADERS_SINCE:
                    result.current_leader = fetch.LeaderIdAndEpoch(leader_id=LEADER, leader_epoch=0)
                exchange.response.responses[0].partitions = (result,)
                exchange.response.node_endpoints = (fetch.NodeEndpoint(node_id=LEADER, **address_of(LEADER)),)
            client.check(*exchange)


def _check_slow_follower(model: ModelledCluster, follower: int, partitions: list[NamedPartition]) -> None:
    """Two partitions get records with acks=1 while their follower is paused. A fetch does not wait for them."""
    first, second, untouched = partitions
    short_ms = COMMIT_WAIT_MS * 3 // 10
    timeouts_ms = (0, short_ms, COMMIT_WAIT_MS + 100)
    uncommitted_end = 2 * BATCH_RECORDS
    waits = [
        # A lookup of the end waits for the commit, up to its timeout or `COMMIT_WAIT_MS`. Other lookups do not.
        (list_offsets(model, [lookup(first)], LIST_OFFSETS_TIMEOUT_SINCE - 1), COMMIT_WAIT_MS),
        *(
            (list_offsets(model, [lookup(first)], LIST_OFFSETS_TIMEOUT_SINCE, timeout_ms=ms), min(ms, COMMIT_WAIT_MS))
            for ms in timeouts_ms
        ),
        (list_offsets(model, [lookup(first, EARLIEST), lookup(untouched)]), 0),
        (model.fetch([position(first, 0)], max_wait_ms=200), 0),
        # A deletion waits for the records that it names, but not for an offset beyond the log.
        (model.deletion([(first, uncommitted_end)], short_ms, ErrorCode.OFFSET_OUT_OF_RANGE), short_ms),
        (model.deletion([(first, uncommitted_end + 1)]), 0),
    ]
    # A deletion of committed records times out, because the follower does not follow it.
    waits.append((model.deletion([(untouched, 1)], short_ms + 100, ErrorCode.REQUEST_TIMED_OUT), short_ms + 100))
    model.logs[untouched].start = 1  # The leader deletes the record although the request times out.
    model.cluster.hosts[f"w{follower}"].pause(COMMIT_WAIT_MS + 200)
    for partition in (first, second):
        model.client.check(*model.append(partition, model.new_batch(), acks=1))
    model.check_waits(*waits)
    # Once the follower is back, a lookup has the new ends, and an offset beyond them is out of range.
    for exchange in (list_offsets(model, [lookup(first), lookup(second)]), model.fetch([position(first, 99)])):
        model.begin(exchange).expect(exchange.response)


def _check_open_transaction(model: ModelledCluster, partition: NamedPartition, other: NamedPartition) -> None:
    """A broker cannot know whether the marker of an open transaction is on its way, so it waits for a while."""
    transaction = model.open_transaction(partition)
    log = model.logs[partition]
    name, index = partition
    producers = Exchange(
        filled(DescribeProducersRequest, 0, name=name, partition_indexes=(index,)),
        filled(
            DescribeProducersResponse,
            0,
            name=name,
            partition_index=index,
            last_sequence=BATCH_RECORDS - 1,
            last_timestamp=log.timestamps[log.end - 1],
            coordinator_epoch=-1,
            current_txn_start_offset=log.transaction_start,
            **transaction.producer._asdict(),
        ),
    )
    stable_end = list_offsets(model, [lookup(partition), lookup(("missing", 0))], isolation_level=1)
    model.check_waits(
        # A request that depends on the last stable offset waits for the marker, but not beyond its timeout.
        (producers, MARKER_WAIT_MS),
        (stable_end, MARKER_WAIT_MS),
        *(
            (list_offsets(model, [lookup(partition)], LIST_OFFSETS_TIMEOUT_SINCE, isolation_level=1, timeout_ms=ms), ms)
            for ms in (0, 100)
        ),
        # Other lookups do not wait.
        (list_offsets(model, [lookup(partition)]), 0),
        (list_offsets(model, [lookup(other)], isolation_level=1), 0),
        # A deletion beyond the last stable offset waits longer, because clients do not retry its error.
        (model.deletion([(partition, log.end)]), COMMIT_WAIT_MS),
        (model.deletion([(partition, log.end)], timeout_ms=100), 100),
        (model.deletion([(partition, log.last_stable_offset)]), 0),
        (model.deletion([(partition, -1)]), MARKER_WAIT_MS),
    )
    # The marker ends the wait before `MARKER_WAIT_MS` is over.
    client = model.begin(stable_end)
    model.produce(partition)
    transaction.end(commit=model.sandbox.happens())
    stable_end.response.topics[0].partitions[0].offset = log.end + 1
    client.expect(stable_end.response)
    model.sandbox.require(client.elapsed_ns < MARKER_WAIT_MS * MS, "ListOffsets waits although the marker has come")


def _check_stopped_follower(model: ModelledCluster, follower: int, partition: NamedPartition) -> None:
    """Without its follower, a partition refuses acks=all. Metadata and DescribeCluster show the broker as stopped."""
    producer = model.connect()
    producer.check(*model.append(partition, model.new_batch()))
    model.cluster.stop(f"w{follower}")
    model.sandbox.sleep(600)
    for _ in range(2):
        producer.check(*model.append(partition, model.new_batch(), ErrorCode.NOT_ENOUGH_REPLICAS))
    for name, leader, replicas, isr in (
        ("orders", LEADER, (LEADER, follower), (LEADER,)),
        ("lonely", NO_LEADER, (follower,), ()),
    ):
        response = model.client.check(
            filled(MetadataRequest, OFFLINE_REPLICAS_SINCE, name=name), ANY, OFFLINE_REPLICAS_SINCE
        )
        promised = MetadataResponsePartition(
            leader_id=leader, replica_nodes=replicas, isr_nodes=isr, offline_replicas=(follower,)
        )
        promised.error_code = ErrorCode.LEADER_NOT_AVAILABLE if leader < 0 else ErrorCode.NONE
        model.sandbox.expect(f"the first partition of {name}", response.topics[0].partitions[0], promised)
    model.client.check(*model.append(("lonely", 0), model.new_batch(), ErrorCode.NOT_LEADER_OR_FOLLOWER))
    brokers = [
        DescribeClusterBroker(broker_id=node, is_fenced=node == follower, **address_of(node)) for node in (1, 2, 3)
    ]
    for with_fenced in (False, True):
        response = model.client.check(
            DescribeClusterRequest(include_fenced_brokers=with_fenced), ANY, FENCED_BROKERS_SINCE
        )
        listed = [broker for broker in brokers if with_fenced or not broker.is_fenced]
        model.sandbox.expect("the brokers of DescribeCluster", list(response.brokers), listed)


def requests_wait_for_other_brokers(sandbox: Sandbox) -> None:
    """A request about the end of a log waits for a slow follower up to a second, and for the marker of an open
    transaction up to 250 ms, but not beyond its own timeout. Responses name the leader, and show a stopped broker."""
    model = ModelledCluster(sandbox, nodes=3)
    # The follower will be paused and stopped, so it must not be the active controller.
    follower, stranger = (2, 3) if model.cluster.running["w2"].broker.metadata.controller is None else (3, 2)
    _create(model, "orders", PARTITIONS, (LEADER, follower))
    _create(model, "lonely", partitions=1, replicas=(follower,))
    partitions = model.add_models("orders", PARTITIONS)
    for partition in partitions:
        model.produce(partition)
    model.cluster.settle()
    _check_misdirected(model, follower, stranger)
    _check_slow_follower(model, follower, partitions)
    _check_open_transaction(model, partitions[0], partitions[1])
    _check_stopped_follower(model, follower, partitions[1])
