"""After `log recover-quorum` the survivor serves what it had, whatever the operator does next."""

from copy import deepcopy

import pytest

from odradek.core.config.values import parse_broker
from odradek.core.controller.state.identity import id_text
from odradek.core.kernel.broker_publisher import PARTITION_FORGOTTEN
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.topics import CreatableTopic, CreatePartitionsRequest, CreatePartitionsTopic, CreateTopicsRequest
from odradek.io.base.system import page_cache_id
from odradek.io.tools.offline.durable import DurableFiles, survey_of
from tests.support.exchanges import batch, commit, committed, coordinating, creation, production
from tests.support.lab_cluster import BOTH, LabCluster, settings
from tests.support.trash import reasons


def recover(town, node, root):
    for name, data in town.files[node].items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)
    directory = id_text(b"directory of %3d" % node)
    (root / "meta.properties").write_text(f"version=1\nnode.id={node}\ncluster.id=town\ndirectory.id={directory}\n")
    # The operator has already removed the static voters from the settings.
    recovery = QuorumRecovery(survey_of(root), parse_broker(settings(node, town.roles, dynamic=True)))
    assert recovery.needed
    recovery.apply(DurableFiles(root))
    found = (
        path
        for path in root.rglob("*")
        if path.is_file() and {"damaged", "trash"}.isdisjoint(path.relative_to(root).parts)
    )
    town.files[node] = {path.relative_to(root).as_posix(): bytearray(path.read_bytes()) for path in found}
    return recovery.rows


def partitions(town):
    return town.labs[1].node.broker.metadata.image.topics["t"].partitions


@pytest.mark.parametrize(("power_cut", "others_wiped"), [(False, True), (True, True), (False, False)])
def test_the_survivor_leads_all_that_it_had_in_sync(tmp_path, power_cut, others_wiped):
    boot_id = "an earlier boot" if power_cut else page_cache_id(str(tmp_path))
    town = LabCluster(boot_id=boot_id, min_insync_replicas="2", durability="replicated")
    assert town.run(20_000, lambda: town.ready)
    topic = CreatableTopic(name="t", num_partitions=3, replication_factor=3)
    town.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000))
    for number, partition in enumerate(partitions(town)):
        town.request(partition.leader, production("t", batch(b"record"), number), 9)
    for node in (1, 2, 3):
        town.kill(node)

    recover(town, 1, tmp_path)
    town.boot_id, town.dynamic = page_cache_id(str(tmp_path)), True
    town.up(1)
    assert town.run(20_000, lambda: town.ready)
    assert [partition.leader for partition in partitions(town)] == [1, 1, 1]

    for node in (2, 3):
        if others_wiped:
            town.files[node] = {}
        town.up(node)
    assert town.run(30_000, lambda: all(len(partition.isr) == 3 for partition in partitions(town)))
    for lab in town.labs.values():
        assert [replica.log.end for replica in lab.node.broker.replicas.by_partition.values()] == [1, 1, 1]


@pytest.mark.parametrize(
    ("roles", "lost"),
    [
        pytest.param(dict.fromkeys((1, 2, 3, 4, 5), BOTH), (3, 4, 5), id="two survivors"),
        pytest.param({1: "controller", 2: "controller", 3: "controller", 4: "broker", 5: "broker"}, (2, 3), id="apart"),
    ],
)
@pytest.mark.parametrize("power_cut", [False, True])
def test_the_other_survivors_start_as_they_are_and_serve_all_records(tmp_path, roles, lost, power_cut):
    town = LabCluster(
        5, roles, boot_id="an earlier boot" if power_cut else page_cache_id(str(tmp_path)), durability="replicated"
    )
    assert town.run(20_000, lambda: town.ready)
    brokers = [node for node, role in roles.items() if "broker" in role]
    topic = CreatableTopic(name="t", num_partitions=len(brokers), replication_factor=len(brokers))
    town.request(brokers[0], CreateTopicsRequest(topics=(topic,), timeout_ms=5_000))
    town.run(1_000)
    for number, partition in enumerate(partitions(town)):
        town.request(partition.leader, production("t", batch(b"record"), number), 9)
    for node in roles:
        town.kill(node)

    recover(town, 1, tmp_path)
    town.boot_id, town.dynamic = page_cache_id(str(tmp_path)), True
    town.up(1)
    town.dynamic = False
    for node in sorted(roles.keys() - {1, *lost}):
        town.up(node)

    survivors = [node for node in brokers if node not in lost]
    assert town.run(30_000, lambda: town.ready and all(sorted(state.isr) == survivors for state in partitions(town)))
    for node in survivors:
        replicas = town.labs[node].node.broker.replicas.by_partition.values()
        assert [replica.log.end for replica in replicas] == [1] * len(brokers)


def test_a_recovery_beside_the_only_voter_warns_of_a_second_cluster(tmp_path):
    cluster = LabCluster(boot_id=page_cache_id(str(tmp_path)))
    assert cluster.run(20_000, lambda: cluster.ready)
    for node in (1, 2, 3):
        cluster.kill(node)
    assert [row["kind"] for row in recover(cluster, 1, tmp_path / "first")] == ["metadata"]
    cluster.dynamic = True
    for node in (1, 2):
        cluster.up(node)
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.kill(2)

    [_, note] = recover(cluster, 2, tmp_path / "second")

    assert note["text"].startswith("node 1 is the only voter")


def test_a_running_broker_stops_serving_a_partition_that_the_recovered_quorum_lacks(tmp_path):
    cluster = LabCluster(3, {1: "controller", 2: "broker", 3: "controller"})
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.request(2, creation("t"))
    older_files = deepcopy(cluster.files[1])
    growth = CreatePartitionsTopic(name="t", count=2, assignments=None)
    cluster.request(2, CreatePartitionsRequest(topics=(growth,), timeout_ms=5_000))
    cluster.request(2, production("t", batch(b"record"), 1), 9)
    for controller in (1, 3):
        cluster.kill(controller)
    cluster.files[1] = older_files

    recover(cluster, 1, tmp_path)
    cluster.dynamic = True
    cluster.up(1)
    assert cluster.run(30_000, lambda: cluster.labs[2].noted(PARTITION_FORGOTTEN))

    assert len(cluster.request(2, MetadataRequest(topics=None)).topics[0].partitions) == 1
    assert [log.end for name, log in cluster.labs[2].node.store.logs.items() if name.endswith("-1")] == [1]


def test_a_running_broker_keeps_the_offsets_topic_that_the_recovered_quorum_lacks_and_serves_a_new_one(tmp_path):
    cluster = LabCluster(3, {1: "controller", 2: "broker", 3: "controller"}, offsets_topic_replication_factor="1")
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.request(2, creation("t"))
    older_files = deepcopy(cluster.files[1])
    cluster.request(2, coordinating("g", 4), 4)
    cluster.run(1_000)
    assert commit(cluster.client(2), "g", "t", 7) == 0
    for controller in (1, 3):
        cluster.kill(controller)
    cluster.files[1] = older_files

    recover(cluster, 1, tmp_path)
    cluster.dynamic = True
    cluster.up(1)
    cluster.run(30_000)
    cluster.request(2, coordinating("g", 4), 4)
    cluster.run(1_000)

    client = cluster.client(2)
    assert ("forgotten" in reasons(cluster), committed(client, "g", "t").committed_offset) == (True, -1)
    assert (commit(client, "g", "t", 3), committed(client, "g", "t").committed_offset) == (0, 3)
