"""Figures of partitions and their logs."""

from odradek.core.metrics.replicas import TABLES
from tests.support.exchanges import batch, booted, create, delete_records, produce
from tests.support.lab_cluster import LabCluster
from tests.support.readings import readings

MANAGER = "kafka_server_replicamanager_"


def test_a_log_has_its_size_and_its_offsets() -> None:
    lab, client = booted()
    create(client, "t", partitions=2)
    data = batch(b"a", b"b", b"c")
    produce(client, "t", data, index=1)
    delete_records(client, "t", 2, index=1)
    found = readings(lab, TABLES)
    log = {
        name: found[f"kafka_log_log_{name}{{topic=t,partition=1}}"]
        for name in ("size", "logstartoffset", "logendoffset")
    }
    assert log == {"size": len(data), "logstartoffset": 2, "logendoffset": 3}
    assert found[f"{MANAGER}partitioncount"] == found[f"{MANAGER}leadercount"] == 2


def test_a_partition_without_some_of_its_replicas_shows_it(cluster: LabCluster, leader: int) -> None:
    def partition() -> dict[str, int]:
        found = readings(cluster.labs[leader], TABLES)
        names = ("replicascount", "underreplicated", "underminisr", "atminisr")
        sums = {name: found[f"{MANAGER}{name}"] for name in ("underreplicatedpartitions", "underminisrpartitioncount")}
        return {name: found[f"kafka_cluster_partition_{name}{{topic=t,partition=0}}"] for name in names} | sums

    whole = {"replicascount": 3, "underreplicated": 0, "underminisr": 0, "atminisr": 1}
    assert partition() == whole | {"underreplicatedpartitions": 0, "underminisrpartitioncount": 0}
    cluster.kill(next(node for node in cluster.labs if node not in (leader, cluster.controller)))
    cluster.run(30_000)
    short = {"replicascount": 3, "underreplicated": 1, "underminisr": 1, "atminisr": 0}
    assert partition() == short | {"underreplicatedpartitions": 1, "underminisrpartitioncount": 1}


def test_a_replica_that_follows_has_a_log_and_no_in_sync_replicas(cluster: LabCluster, leader: int) -> None:
    found = readings(next(lab for node, lab in cluster.labs.items() if node != leader), TABLES)
    assert [key for key in found if "topic=t" in key and "partition_" in key] == []
    assert (found["kafka_log_log_logendoffset{topic=t,partition=0}"], found[f"{MANAGER}partitioncount"]) == (0, 1)


def test_a_follower_lags_by_the_committed_records_that_it_lacks(cluster: LabCluster, leader: int) -> None:
    lab = next(lab for node, lab in cluster.labs.items() if node != leader)
    lag = "kafka_server_replicafetchermanager_maxlag{clientId=Replica}"
    assert readings(lab, TABLES)[lag] == 0
    for replica in lab.node.broker.replicas.by_partition.values():
        replica.leader_high_watermark = replica.log.end + 7
    assert readings(lab, TABLES)[lag] == 7


def test_a_damaged_log_is_counted() -> None:
    lab, client = booted()
    create(client, "t")
    produce(client, "t", batch(b"a"))
    leader = lab.node.broker.topics["t"].leaders[0]
    lab.act(lambda now, out: leader.log.quarantine("a test", out))
    found = readings(lab, TABLES)
    assert (found["odradek_quarantined_logs"], found[f"{MANAGER}offlinereplicacount"]) == (1, 1)


def test_a_replica_that_leaves_the_isr_and_returns_is_counted_once_each_way(cluster: LabCluster, leader: int) -> None:
    def changes() -> tuple[int, int]:
        cluster.run(15_000)
        found = readings(cluster.labs[leader], TABLES)
        return found[f"{MANAGER}isrshrinks_total"], found[f"{MANAGER}isrexpands_total"]

    other = next(node for node in cluster.labs if node not in (leader, cluster.controller))
    cluster.kill(other)
    assert changes() == (1, 0)
    cluster.up(other)
    assert changes() == (1, 1)


def test_a_node_that_is_only_a_controller_is_not_counted_as_a_broker() -> None:
    """Dashboards count the series of `leadercount` to count brokers."""
    cluster = LabCluster(2, roles={1: "controller", 2: "broker"})
    cluster.run(5000)
    assert [node for node, lab in cluster.labs.items() if f"{MANAGER}leadercount" in readings(lab, TABLES)] == [2]
