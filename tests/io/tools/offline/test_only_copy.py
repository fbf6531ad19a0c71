"""These tests follow the advice of `odradek log repair` on a voter whose metadata is damaged, and which has the only
copy of a partition."""

import pytest

from odradek.core.controller.state.names import METADATA_TOPIC
from odradek.core.limits import Limits
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.metadata.snapshots import snapshot_id_of
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.records.batch import HEADER_BYTES, scan
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from tests.support.copies import CopyingCluster
from tests.support.exchanges import batch, fetched, fetching, production, values

SEGMENT = f"{METADATA_LOG}/{0:020}.log"
DYNAMIC = pytest.mark.parametrize("dynamic", [False, True], ids=["static", "dynamic"])


def with_only_copy(dynamic, of_leader=True, **more):
    """Return a cluster and its killed node that has the topic "ledger": the quorum's first leader, or a follower."""
    cluster = CopyingCluster(dynamic, min_insync_replicas="1", **more)
    cluster.configs = {}  # The nodes of a dynamic quorum name only node 1 as their bootstrap server.
    node = cluster.controller if of_leader else cluster.controller % 3 + 1
    assignment = CreatableReplicaAssignment(partition_index=0, broker_ids=(node,))
    topic = CreatableTopic(name="ledger", num_partitions=-1, replication_factor=-1, assignments=(assignment,))
    assert cluster.request(node, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000)).topics[0].error_code == 0
    cluster.run(1_000)
    response = cluster.request(node, production("ledger", batch(b"the only copy")), 9)
    assert response.responses[0].partition_responses[0].error_code == 0
    cluster.run(5_000)
    cluster.kill(node)
    cluster.run(10_000)
    return cluster, node


def damage_batches(cluster, node, *indexes):
    segment = cluster.files[node][SEGMENT]
    positions = [position for position, _ in scan(bytes(segment))]
    for index in indexes:
        segment[positions[index] + HEADER_BYTES] ^= 0xFF


def follow_the_advice(cluster, node, root, needs_config=False):
    """Repair the metadata as the plan advises, start the node, and expect its record in the one cluster."""

    def plan(survey, config):
        advice = Repair(survey, RepairChoice()).rows[-1]["why"]
        assert "keep the data directory" in advice
        assert f"--topic {METADATA_TOPIC}" in advice
        repair = Repair(survey, RepairChoice(METADATA_TOPIC))
        assert ("--config" in repair.rows[-1].get("why", "")) == needs_config, repair.rows
        return Repair(survey, RepairChoice(METADATA_TOPIC, config=config)) if needs_config else repair

    cluster.offline(node, root, plan)
    leader = cluster.controller
    metadata = cluster.up(node).node.broker.metadata

    assert not cluster.run(20_000, lambda: metadata.controller is not None), "the node has elected itself"
    assert (cluster.ready, cluster.controller) == (True, leader), cluster.labs[node].halted
    assert values(fetched(cluster.request(node, fetching("ledger", (0, 0)), 12))) == [b"the only copy"]


@DYNAMIC
@pytest.mark.parametrize("of_leader", [True, False], ids=["first leader", "follower"])
@pytest.mark.parametrize("index", [0, 1, -2])
def test_the_only_copy_survives_the_offered_repair(tmp_path, dynamic, of_leader, index):
    cluster, node = with_only_copy(dynamic, of_leader)
    damage_batches(cluster, node, index)

    follow_the_advice(cluster, node, tmp_path)


def test_the_settings_name_the_voters_if_no_record_shows_them(tmp_path):
    cluster, node = with_only_copy(dynamic=False)
    damage_batches(cluster, node, 0, 1)

    follow_the_advice(cluster, node, tmp_path, needs_config=True)


@DYNAMIC
def test_the_only_copy_survives_a_damaged_snapshot(tmp_path, dynamic):
    cluster, node = with_only_copy(dynamic, limits=Limits(metadata_snapshot_bytes=1))
    files = cluster.files[node]
    files[max(filter(snapshot_id_of, files), key=snapshot_id_of)][-1] ^= 0xFF
    cluster.configs[node] = cluster.settings_among(node, node, (1, 2, 3))

    follow_the_advice(cluster, node, tmp_path, needs_config=True)


def test_a_bootstrap_server_that_is_the_node_itself_does_not_make_it_the_only_voter(tmp_path):
    cluster, node = with_only_copy(dynamic=True, limits=Limits(metadata_snapshot_bytes=1))
    files = cluster.files[node]
    files[max(filter(snapshot_id_of, files), key=snapshot_id_of)][-1] ^= 0xFF

    rows = cluster.offline(node, tmp_path, lambda survey, config: Repair(survey, RepairChoice(config=config)))

    assert "voters are unknown" in rows[-1]["why"]
