"""Elections after lost disks, and what becomes of the records that an unclean election gives up."""

import pytest

from odradek.core.effects import Append, Read
from odradek.core.log.files.losses import LOSSES_FILE, UNKNOWN_END
from odradek.core.log.files.trash_names import TRASH_FOLDER
from odradek.core.records.batch import scan
from odradek.core.wire.losses import DismissLossesRequest
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from odradek.io.tools.health.elections import election_findings
from odradek.io.tools.health.evidence import NodeEvidence, parse_state
from tests.support.exchanges import batch, production
from tests.support.lab_cluster import LabCluster


def partition(cluster):
    return cluster.labs[1].node.broker.metadata.image.topics["t"].partitions[0]


def log(cluster, node):
    (replica,) = cluster.labs[node].node.broker.replicas.by_partition.values()
    return replica.log


def state(cluster, node):
    return parse_state(bytes(cluster.request(node, DescribeNodeStateRequest()).state).decode())


def findings(cluster, node):
    return list(election_findings([NodeEvidence(node, None, state=state(cluster, node))]))


def kept_offsets(cluster, node, reason="lost"):
    files = [data for name, data in cluster.files[node].items() if name.startswith(TRASH_FOLDER) and reason in name]
    return [header.base_offset for data in files for _, header in scan(data)]


def start(cluster, node, wiped=False):
    if wiped:
        cluster.files[node] = {}
    lab = cluster.up(node)
    assert cluster.run(20_000, lambda: lab.noted("ready"))
    cluster.run(2_000)


def kill(cluster, node):
    cluster.kill(node)
    cluster.run(3_000)


def one_holder(value=b"record", **settings):
    """Node 1 is the controller.  Broker 2 has five records, 3 and 4 have the first two, and all three are down."""
    settings = {"min_insync_replicas": "1"} | settings
    cluster = LabCluster(4, {1: "controller", 2: "broker", 3: "broker", 4: "broker"}, boot_id="boot", **settings)
    assert cluster.run(20_000, lambda: cluster.ready)
    replicas = (CreatableReplicaAssignment(partition_index=0, broker_ids=(2, 3, 4)),)
    topic = CreatableTopic(name="t", num_partitions=-1, replication_factor=-1, assignments=replicas)
    cluster.request(2, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000))
    for offset in range(5):
        if offset == 2:
            kill(cluster, 3)
            kill(cluster, 4)
        cluster.request(2, production("t", batch(value)), 9)
    assert log(cluster, 2).committed == 5
    kill(cluster, 2)
    return cluster


def elect_uncleanly(cluster, node):
    cluster.excuses.allow_unclean_elections()
    cluster.request(node, ElectLeadersRequest(election_type=1, topic_partitions=None))
    cluster.run(1_000)


def after_a_cut(**settings):
    cluster = one_holder(**settings)
    start(cluster, 3)
    elect_uncleanly(cluster, 3)
    start(cluster, 2)
    assert (log(cluster, 2).end, sorted(partition(cluster).isr)) == (2, [2, 3])
    return cluster


def test_empty_replicas_wait_for_the_one_with_records_even_after_a_restart():
    cluster = one_holder()
    start(cluster, 2, wiped=True)
    start(cluster, 3, wiped=True)
    kill(cluster, 2)
    start(cluster, 2)
    assert partition(cluster).leader == -1
    assert "t-0 for broker 4" in findings(cluster, 2)[0].text

    start(cluster, 4)
    assert (partition(cluster).leader, partition(cluster).catching_up, log(cluster, 2).end) == (4, (), 2)


def test_an_unclean_election_prefers_a_replica_with_records_and_is_reported():
    cluster = one_holder()
    start(cluster, 3, wiped=True)
    start(cluster, 4)
    elect_uncleanly(cluster, 4)

    assert partition(cluster).leader == 4
    assert [(loss.first, loss.end) for loss in state(cluster, 4).losses] == [(2, UNKNOWN_END)]


def test_cut_records_are_kept_and_reported_until_they_are_dismissed():
    cluster = after_a_cut()
    kill(cluster, 2)
    start(cluster, 2)
    assert kept_offsets(cluster, 2) == [2, 3, 4]
    assert "t-0 offsets 2 to 4 (up to 4 in" in findings(cluster, 2)[0].text

    assert cluster.request(2, DismissLossesRequest(numbers=(state(cluster, 2).losses[0].number,))).error_code == 0
    kill(cluster, 2)
    start(cluster, 2)
    assert (findings(cluster, 2), kept_offsets(cluster, 2)) == ([], [2, 3, 4])


def test_records_are_kept_and_cut_although_their_index_is_unreadable():
    cluster = one_holder(bytes(170), log_segment_bytes="1024", log_index_interval_bytes="600")
    start(cluster, 2)
    cluster.labs[2].stop()
    cluster.run(3_000)
    kill(cluster, 2)
    start(cluster, 3)
    elect_uncleanly(cluster, 3)
    lab = cluster.up(2)
    lab.fail = lambda effect: "EIO" if isinstance(effect, Read) and effect.file.endswith(".index") else None
    cluster.run(10_000)
    assert lab.noted("index file unusable, it is rebuilt when needed")
    assert (kept_offsets(cluster, 2), log(cluster, 2).end) == ([2, 3, 4], 2)


def test_the_files_are_bounded_in_bytes_and_time_and_the_report_outlives_them():
    cluster = after_a_cut(log_set_aside_bytes="100", log_set_aside_ms="10000")
    assert kept_offsets(cluster, 2) == [2]

    cluster.run(61_000)
    assert kept_offsets(cluster, 2) == []
    assert "offsets 2 to 4 (no copy is kept)" in findings(cluster, 2)[0].text


def test_the_files_of_a_damaged_list_are_kept_until_they_expire():
    cluster = after_a_cut(log_set_aside_ms="40000")
    kill(cluster, 2)
    cluster.files[2][LOSSES_FILE] = cluster.files[2][LOSSES_FILE][:-1]
    start(cluster, 2)
    assert cluster.labs[2].noted("the list of lost records is damaged")
    assert findings(cluster, 2)

    cluster.request(2, DismissLossesRequest(numbers=()))
    kill(cluster, 2)
    start(cluster, 2)
    assert kept_offsets(cluster, 2) == [2, 3, 4]

    cluster.run(61_000)
    assert kept_offsets(cluster, 2) == []


def test_a_full_disk_deletes_the_files():
    cluster = after_a_cut()
    cluster.labs[2].act(cluster.labs[2].node.store.committer.fullness.begin)

    assert kept_offsets(cluster, 2) == []
    assert len(state(cluster, 2).losses) == 1


def test_a_damaged_replica_outside_the_isr_is_marked_before_it_is_emptied_and_loses_the_last_resort():
    cluster = one_holder()
    start(cluster, 2)
    cluster.cut = {(3, 2)}
    start(cluster, 3)
    assert partition(cluster).isr == (2,)
    cluster.labs[3].act(lambda now, out: log(cluster, 3).quarantine("rot", out))
    cluster.run(1_000)
    assert partition(cluster).catching_up == (3,)

    kill(cluster, 2)
    start(cluster, 2, wiped=True)
    assert (partition(cluster).leader, partition(cluster).last_known_elr) == (-1, (4,))


def test_a_damaged_replica_keeps_its_log_while_it_cannot_reach_the_controller():
    cluster = one_holder()
    start(cluster, 2)
    cluster.cut = {(3, 2)}
    start(cluster, 3)
    cluster.cut = {(3, 1)}
    cluster.labs[3].act(lambda now, out: log(cluster, 3).quarantine("rot", out))
    cluster.disconnect(3)
    cluster.run(3_000)
    assert log(cluster, 3).quarantined

    cluster.cut = set()
    cluster.disconnect(3)
    assert cluster.run(60_000, lambda: 3 in partition(cluster).isr)
    assert (log(cluster, 3).end, partition(cluster).catching_up) == (5, ())


def test_a_replica_that_missed_tombstones_is_marked_before_it_is_emptied():
    cluster = one_holder()
    start(cluster, 2)
    cluster.cut = {(3, 2)}
    start(cluster, 3)
    (follower,) = cluster.labs[3].node.broker.replicas.by_partition.values()
    cluster.labs[3].act(lambda now, out: follower._copy_again(0, now, out))
    assert follower.log.end == 2

    cluster.run(1_000)
    cluster.labs[3].act(lambda now, out: follower._copy_again(0, now, out))
    assert (partition(cluster).catching_up, follower.log.end) == ((3,), 0)


def test_a_compacted_replica_that_diverges_is_marked_before_it_is_emptied():
    cluster = one_holder()
    start(cluster, 3)
    elect_uncleanly(cluster, 3)
    cluster.cut = {(2, 3)}
    start(cluster, 2)
    log(cluster, 2).cleaned = log(cluster, 2).cleaned._replace(end=4, thinned_end=4)
    cluster.cut = {(2, 1)}
    cluster.disconnect(2)
    cluster.run(3_000)
    assert log(cluster, 2).end == 5

    cluster.cut = set()
    cluster.disconnect(2)
    assert cluster.run(60_000, lambda: 2 in partition(cluster).isr)
    assert (log(cluster, 2).end, kept_offsets(cluster, 2)) == (2, [2, 3, 4])
    assert cluster.labs[2].noted("log of a replica reset")


def after_a_crash(nodes, replicas, durability, power_cut):
    """All nodes end at once, and start again.  Only partition 0 has a record.  Returns the partitions with losses."""
    cluster = LabCluster(nodes, boot_id="boot", durability=durability)
    assert cluster.run(20_000, lambda: cluster.ready)
    topic = CreatableTopic(name="t", num_partitions=4, replication_factor=replicas)
    cluster.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000))
    cluster.request(partition(cluster).leader, production("t", batch(b"record")), 9)
    cluster.labs.clear()
    cluster.pairs.clear()
    cluster.mono += 1_000  # The time is the seed of a process: the new ones must get other incarnation ids.
    cluster.boot_id = "next boot" if power_cut else "boot"
    for node in cluster.roles:
        cluster.up(node)
    assert cluster.run(30_000, lambda: cluster.ready)
    cluster.run(5_000)
    partitions = cluster.labs[1].node.broker.metadata.image.topics["t"].partitions
    assert [len(partition.isr) for partition in partitions] == [replicas] * 4
    return [loss.partition for node in cluster.roles for loss in state(cluster, node).losses]


@pytest.mark.parametrize(("nodes", "replicas"), [(1, 1), (3, 1), (3, 3)])
@pytest.mark.parametrize(("durability", "power_cut"), [("sync", False), ("sync", True), ("replicated", False)])
def test_a_crash_that_cannot_lose_records_is_no_loss(nodes, replicas, durability, power_cut):
    assert after_a_crash(nodes, replicas, durability, power_cut) == []


@pytest.mark.parametrize(("nodes", "replicas"), [(1, 1), (3, 1), (3, 3)])
def test_a_power_cut_without_sync_is_a_loss_only_for_partitions_with_records(nodes, replicas):
    assert after_a_crash(nodes, replicas, "replicated", power_cut=True) == [0]


def test_an_empty_disk_that_leads_is_a_loss():
    cluster = one_holder()
    for node in (2, 3, 4):
        start(cluster, node, wiped=True)

    assert [loss.first for loss in state(cluster, partition(cluster).leader).losses] == [0]


def test_a_disk_that_fills_during_the_copy_costs_the_copy_but_neither_the_cut_nor_its_report():
    cluster = one_holder()
    start(cluster, 3)
    elect_uncleanly(cluster, 3)
    lab = cluster.up(2)
    lab.hold = lambda effect: isinstance(effect, Append) and effect.file.startswith(TRASH_FOLDER)
    assert cluster.run(20_000, lambda: lab.held)

    lab.act(lab.node.store.committer.fullness.begin)
    lab.release()
    cluster.run(2_000)

    assert (kept_offsets(cluster, 2), log(cluster, 2).end) == ([], 2)
    assert [(loss.first, loss.end, loss.file) for loss in state(cluster, 2).losses] == [(2, 5, "")]
