"""The controller: producer ids, registrations, and that a replay of the log gives the same state."""

from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import Image, ListenerAddress
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId
from odradek.core.wire import configs as wire
from odradek.core.wire.brokers import BrokerHeartbeatRequest
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.core.wire.schema import shape
from odradek.core.wire.topics import CreatableTopic, CreatePartitionsTopic, DeleteTopicState
from tests.core.controller.controller_bench import check_sound

ENDPOINT = ListenerAddress("PLAINTEXT", "localhost", 9092)


def element(message: Any, array: str) -> Any:
    """The class of the elements of an array in a message."""
    return next(field.of for field in shape(message).fields if field.name == array)


CHANGE = element(wire.IncrementalAlterConfigsRequest, "resources")
OPERATION = element(CHANGE, "configs")


def test_a_block_that_was_not_committed_was_not_given(cluster: Any) -> None:
    first = cluster.controller.allocate_producer_ids(NodeId(0), 1)
    assert cluster.controller.allocate_producer_ids(NodeId(0), 1).reply == first.reply


def test_a_controller_lists_its_last_decisions_for_an_observer(cluster: Any) -> None:
    cluster.join(1)
    cluster.topic([0, 1])
    cluster.controller.labels = []

    cluster.ask_isr(leader=0, isr=[0])
    ((partition, action, (leader, *_)),) = cluster.controller.labels
    assert (partition.partition, action, leader) == (0, "AlterIsr", 0)
    cluster.fence(1)
    assert cluster.controller.labels == [(None, "Fence", (1,))]
    cluster.controller.allocate_producer_ids(NodeId(0), 1)
    assert cluster.controller.labels == []


def test_producer_ids_do_not_wrap_around(cluster: Any) -> None:
    cluster.image.apply(r.ProducerIdsRecord(broker_id=0, broker_epoch=1, next_producer_id=2**63 - 1000))
    with pytest.raises(Refused) as caught:
        cluster.controller.allocate_producer_ids(NodeId(0), 1)
    assert caught.value.code is ErrorCode.UNKNOWN_SERVER_ERROR


# Replay --------------------------------------------------------------------------------------------------------------

NAMES = st.sampled_from(["a", "a.b", "a_b", "c", "bad name", "__consumer_offsets"])
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("create"), st.lists(st.tuples(NAMES, st.integers(-2, 4), st.integers(-1, 4)), max_size=3)),
        st.tuples(st.just("delete"), st.lists(NAMES, max_size=2)),
        st.tuples(st.just("grow"), st.tuples(NAMES, st.integers(0, 8))),
        st.tuples(
            st.just("alter"),
            st.tuples(
                st.sampled_from([2, 4]),
                st.sampled_from(["a", "c", "", "0", "2"]),
                st.sampled_from(["retention.ms", "log.retention.ms", "durability", "cleanup.policy"]),
                st.sampled_from(["1", "sync", "delete", "x"]),
                st.integers(0, 3),
            ),
        ),
        st.tuples(st.just("ids"), st.integers(0, 3)),
        st.tuples(st.just("register"), st.tuples(st.integers(0, 4), st.booleans(), st.booleans())),
        st.tuples(st.sampled_from(["fence", "beat", "stop", "forget"]), st.integers(0, 4)),
        st.tuples(st.just("move"), st.tuples(NAMES, st.none() | st.lists(st.integers(0, 4), max_size=3))),
        st.tuples(st.just("balance"), st.none()),
        st.tuples(st.just("features"), st.none()),
    ),
    max_size=12,
)


def visit(cluster: Any, kind: str, node: NodeId) -> Any:
    """Random events of one broker."""
    if kind == "forget":
        return cluster.controller.unregister_broker(node)
    epoch = cluster.image.brokers[node].epoch if node in cluster.image.brokers else 0
    if kind == "fence":
        return cluster.controller.fence(node, epoch)
    beat = BrokerHeartbeatRequest(
        broker_id=node, broker_epoch=epoch, current_metadata_offset=2**40, want_shut_down=kind == "stop"
    )
    return cluster.controller.heartbeat(beat, new_leaders_known=True)


def take(cluster: Any, kind: str, what: Any) -> Any:
    """One random decision."""
    c = cluster.controller
    if kind == "create":
        return c.create_topics([CreatableTopic(name=n, num_partitions=p, replication_factor=f) for n, p, f in what])
    if kind == "delete":
        return c.delete_topics([DeleteTopicState(name=name) for name in what])
    if kind == "grow":
        return c.create_partitions([CreatePartitionsTopic(name=what[0], count=what[1], assignments=None)])
    if kind == "alter":
        one = OPERATION(name=what[2], value=what[3], config_operation=what[4])
        resource = CHANGE(resource_type=what[0], resource_name=what[1], configs=(one,))
        return c.incremental_alter_configs([resource])
    if kind == "ids":
        return c.allocate_producer_ids(NodeId(what), what + 1)
    if kind == "register":
        return c.register(cluster.registration(what[0], clean=what[1]), len(cluster.log) + 9, caught_up=what[2])
    if kind in ("fence", "beat", "stop", "forget"):
        return visit(cluster, kind, NodeId(what))
    if kind == "move":
        one = ReassignablePartition(partition_index=0, replicas=what[1] and tuple(what[1]))
        topics = (ReassignableTopic(name=what[0], partitions=(one,)),)
        return c.alter_reassignments(AlterPartitionReassignmentsRequest(topics=topics))
    if kind == "balance":
        return c.balance_leaders()
    assert kind == "features"
    return c.bootstrap(cluster.registration(0))


def replayed(records: Any) -> Image:
    image = Image("a-cluster")
    for record in records:
        image.apply(r.decode(r.encode(record)))
    return image


@settings(max_examples=80, deadline=None)
@given(steps=STEPS)
def test_replaying_the_log_or_a_snapshot_gives_the_image_that_was_lived(
    steps: Any, cluster_of: Callable[..., Any]
) -> None:
    cluster = cluster_of(3)
    for kind, what in steps:
        before = list(cluster.image.records())
        try:
            decision = take(cluster, kind, what)
        except Refused:
            continue
        assert list(cluster.image.records()) == before, "deciding changed the image"
        cluster.commit(decision)
        check_sound(cluster.image)

    snapshot = list(cluster.image.records())
    assert replayed(cluster.log) == cluster.image
    assert replayed(snapshot) == cluster.image
    assert list(replayed(snapshot).records()) == snapshot
    assert cluster.image.copy() == cluster.image
