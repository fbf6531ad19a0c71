"""Warnings about what works today and will hurt later."""

from typing import Any

from odradek.core.cluster.advice import NOT_READ, TOO_FEW_REPLICAS, WEAKENED
from odradek.core.config.totals import NEARLY_FULL
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.wire.placement import AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from tests.support.exchanges import booted, coordinating, create
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster, with_dedicated_controller


def warned(lab: Lab, text: str) -> list[dict[str, Any]]:
    return [{k: v for k, v in note.fields.items() if k != "level"} for note in lab.notes if note.text == text]


def test_brokers_name_a_topic_with_too_few_replicas_once_and_until_it_is_mended() -> None:
    cluster = with_dedicated_controller(3, {}, {})
    placed = (CreatableReplicaAssignment(partition_index=0, broker_ids=(2,)),)
    topic = CreatableTopic(name=OFFSETS_TOPIC, num_partitions=-1, replication_factor=-1, assignments=placed)
    cluster.request(2, CreateTopicsRequest(topics=(topic,)))
    moved = ReassignableTopic(name=OFFSETS_TOPIC, partitions=(ReassignablePartition(replicas=(2, 3, 4)),))
    cluster.run(1_000)
    advice = cluster.labs[3].node.broker.metadata.advice
    assert advice.shortfalls == [(OFFSETS_TOPIC, 1, 3)]

    cluster.request(2, AlterPartitionReassignmentsRequest(topics=(moved,)))
    cluster.run(2_000)
    run = f"odradek topic alter {OFFSETS_TOPIC} --replicas 3"
    assert warned(cluster.labs[3], TOO_FEW_REPLICAS) == [
        {"topic": OFFSETS_TOPIC, "replicas": 1, "wanted": 3, "run": run}
    ]
    assert (advice.shortfalls, warned(cluster.labs[1], TOO_FEW_REPLICAS)) == ([], [])


def test_settings_in_the_file_of_the_wrong_role_are_named() -> None:
    both = {"delete.topic.enable": "false", "auto.leader.rebalance.enable": "True", "offsets.topic.num.partitions": "7"}
    cluster = with_dedicated_controller(
        2, both | {"min.insync.replicas": "1"}, both | {"min.insync.replicas": "2", "durability": "replicated"}
    )
    assert warned(cluster.labs[1], NOT_READ) == [{"name": "offsets.topic.num.partitions", "read_by": "brokers"}]
    assert warned(cluster.labs[2], NOT_READ) == [{"name": "delete.topic.enable", "read_by": "controllers"}]
    run = "odradek broker alter --defaults -c min.insync.replicas=2"
    assert warned(cluster.labs[2], WEAKENED) == [{"name": "min.insync.replicas", "in_force": "1", "run": run}]


def test_a_minimum_above_the_derived_one_in_the_file_of_one_broker_is_named() -> None:
    cluster = LabCluster(3, own={4: {"min.insync.replicas": "3"}}, roles={4: "broker"})
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.files[4] = {}
    lab = cluster.up(4)
    assert cluster.run(20_000, lambda: warned(lab, WEAKENED))
    assert warned(lab, WEAKENED)[0]["in_force"] == "2"


def test_a_total_is_named_before_it_is_full_and_groups_still_get_their_topic() -> None:
    lab, client = booted(config={"limits.partitions": "10"})
    create(client, "a", 6)
    assert not warned(lab, NEARLY_FULL)
    create(client, "b", 1)
    create(client, "c", 3)
    assert warned(lab, NEARLY_FULL) == [{"setting": "limits.partitions", "bound": 10}]
    more = CreateTopicsRequest(topics=(CreatableTopic(name="d", num_partitions=1, replication_factor=1),))
    refused = client.request(more).topics[0]
    assert (refused.error_code, "limits.partitions" in refused.error_message) == (ErrorCode.POLICY_VIOLATION, True)
    assert client.request(coordinating("g", 6, 0)).coordinators[0].error_code == 0
