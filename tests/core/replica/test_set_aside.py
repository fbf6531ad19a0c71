"""Elections after lost disks, and what becomes of the records that an unclean election gives up."""

import json

import pytest

from odradek.core.log.losses import SET_ASIDE_FOLDER, UNKNOWN_END
from odradek.core.records.batch import scan
from odradek.core.requests.node_state import _state
from odradek.core.wire.losses import DismissLossesRequest
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from odradek.io.tools.health.elections import election_findings
from odradek.io.tools.health.evidence import NodeEvidence, parse_state
from tests.support.exchanges import batch, production
from tests.support.lab_cluster import LabCluster


def partition(town):
    return town.labs[1].node.broker.metadata.image.topics["t"].partitions[0]


def log(town, node):
    (replica,) = town.labs[node].node.broker.replicas.by_partition.values()
    return replica.log


def state(town, node):
    return parse_state(json.dumps(_state(town.labs[node].node.broker, str)))


def findings(town, node):
    return list(election_findings([NodeEvidence(node, None, state=state(town, node))]))


def kept_offsets(town, node):
    files = [data for name, data in town.files[node].items() if name.startswith(SET_ASIDE_FOLDER)]
    return [header.base_offset for data in files for _, header in scan(data)]


def start(town, node, wiped=False):
    if wiped:
        town.files[node] = {}
    lab = town.up(node)
    assert town.run(20_000, lambda: lab.noted("ready"))
    town.run(2_000)


def kill(town, node):
    town.kill(node)
    town.run(3_000)


def one_holder(**settings):
    """Node 1 is the controller.  Broker 2 has five records, 3 and 4 have the first two, and all three are down."""
    town = LabCluster(4, {1: "controller", 2: "broker", 3: "broker", 4: "broker"}, boot_id="boot", **settings)
    assert town.run(20_000, lambda: town.ready)
    replicas = (CreatableReplicaAssignment(partition_index=0, broker_ids=(2, 3, 4)),)
    topic = CreatableTopic(name="t", num_partitions=-1, replication_factor=-1, assignments=replicas)
    town.request(2, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000))
    for offset in range(5):
        if offset == 2:
            kill(town, 3)
            kill(town, 4)
        town.request(2, production("t", batch(b"record")), 9)
    assert log(town, 2).committed == 5
    kill(town, 2)
    return town


def elect_uncleanly(town, node):
    town.request(node, ElectLeadersRequest(election_type=1, topic_partitions=None))
    town.run(1_000)


def after_a_cut(**settings):
    town = one_holder(**settings)
    start(town, 3)
    elect_uncleanly(town, 3)
    start(town, 2)
    assert (log(town, 2).end, sorted(partition(town).isr)) == (2, [2, 3])
    return town


def test_empty_replicas_wait_for_the_one_with_records_even_after_a_restart():
    town = one_holder()
    start(town, 2, wiped=True)
    start(town, 3, wiped=True)
    kill(town, 2)
    start(town, 2)
    assert partition(town).leader == -1
    assert "t-0 for broker 4" in findings(town, 2)[0].text

    start(town, 4)
    assert (partition(town).leader, partition(town).catching_up, log(town, 2).end) == (4, (), 2)


def test_an_unclean_election_prefers_a_replica_with_records_and_is_reported():
    town = one_holder()
    start(town, 3, wiped=True)
    start(town, 4)
    elect_uncleanly(town, 4)

    assert partition(town).leader == 4
    assert [(loss.first, loss.end) for loss in state(town, 4).losses] == [(2, UNKNOWN_END)]


def test_cut_records_are_kept_and_reported_until_they_are_dismissed():
    town = after_a_cut()
    kill(town, 2)
    start(town, 2)
    assert kept_offsets(town, 2) == [2, 3, 4]
    assert "t-0 offsets 2 to 4 (up to 4 in" in findings(town, 2)[0].text

    assert town.request(2, DismissLossesRequest(numbers=(state(town, 2).losses[0].number,))).error_code == 0
    kill(town, 2)
    start(town, 2)
    assert (findings(town, 2), kept_offsets(town, 2)) == ([], [2, 3, 4])


def test_the_files_are_bounded_in_bytes_and_time_and_the_report_outlives_them():
    town = after_a_cut(log_set_aside_bytes="100", log_set_aside_ms="10000")
    assert kept_offsets(town, 2) == [2]

    town.run(61_000)
    assert kept_offsets(town, 2) == []
    assert "offsets 2 to 4 (no copy is kept)" in findings(town, 2)[0].text


def test_a_full_disk_deletes_the_files():
    town = after_a_cut()
    town.labs[2].act(town.labs[2].node.store.committer.fullness.begin)

    assert kept_offsets(town, 2) == []
    assert len(state(town, 2).losses) == 1


def test_a_damaged_replica_outside_the_isr_is_marked_before_it_is_emptied_and_loses_the_last_resort():
    town = one_holder()
    start(town, 2)
    town.cut = {(3, 2)}
    start(town, 3)
    assert partition(town).isr == (2,)
    town.labs[3].act(lambda now, out: log(town, 3).quarantine("rot", out))
    town.run(1_000)
    assert partition(town).catching_up == (3,)

    kill(town, 2)
    start(town, 2, wiped=True)
    assert (partition(town).leader, partition(town).last_known_elr) == (-1, (4,))


def test_a_damaged_replica_keeps_its_log_while_it_cannot_reach_the_controller():
    town = one_holder()
    start(town, 2)
    town.cut = {(3, 2)}
    start(town, 3)
    town.cut = {(3, 1)}
    town.labs[3].act(lambda now, out: log(town, 3).quarantine("rot", out))
    town.disconnect(3)
    town.run(3_000)
    assert log(town, 3).quarantined

    town.cut = set()
    town.disconnect(3)
    assert town.run(60_000, lambda: 3 in partition(town).isr)
    assert (log(town, 3).end, partition(town).catching_up) == (5, ())


def test_a_replica_that_missed_tombstones_is_marked_before_it_is_emptied():
    town = one_holder()
    start(town, 2)
    town.cut = {(3, 2)}
    start(town, 3)
    (follower,) = town.labs[3].node.broker.replicas.by_partition.values()
    town.labs[3].act(lambda now, out: follower._copy_again(0, now, out))
    assert follower.log.end == 2

    town.run(1_000)
    town.labs[3].act(lambda now, out: follower._copy_again(0, now, out))
    assert (partition(town).catching_up, follower.log.end) == ((3,), 0)


def after_a_crash(nodes, replicas, durability, power_cut):
    """All nodes end at once, and start again.  Only partition 0 has a record.  Returns the partitions with losses."""
    town = LabCluster(nodes, boot_id="boot", durability=durability)
    assert town.run(20_000, lambda: town.ready)
    topic = CreatableTopic(name="t", num_partitions=4, replication_factor=replicas)
    town.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000))
    town.request(partition(town).leader, production("t", batch(b"record")), 9)
    town.labs.clear()
    town.pairs.clear()
    town.mono += 1_000  # The time is the seed of a process: the new ones must get other incarnation ids.
    town.boot_id = "next boot" if power_cut else "boot"
    for node in town.roles:
        town.up(node)
    assert town.run(30_000, lambda: town.ready)
    town.run(5_000)
    partitions = town.labs[1].node.broker.metadata.image.topics["t"].partitions
    assert [len(partition.isr) for partition in partitions] == [replicas] * 4
    return [loss.partition for node in town.roles for loss in state(town, node).losses]


@pytest.mark.parametrize(("nodes", "replicas"), [(1, 1), (3, 1), (3, 3)])
@pytest.mark.parametrize(("durability", "power_cut"), [("sync", False), ("sync", True), ("replicated", False)])
def test_a_crash_that_cannot_lose_records_is_no_loss(nodes, replicas, durability, power_cut):
    assert after_a_crash(nodes, replicas, durability, power_cut) == []


@pytest.mark.parametrize(("nodes", "replicas"), [(1, 1), (3, 1), (3, 3)])
def test_a_power_cut_without_sync_is_a_loss_only_for_partitions_with_records(nodes, replicas):
    assert after_a_crash(nodes, replicas, "replicated", power_cut=True) == [0]


def test_an_empty_disk_that_leads_is_a_loss():
    town = one_holder()
    for node in (2, 3, 4):
        start(town, node, wiped=True)

    assert [loss.first for loss in state(town, partition(town).leader).losses] == [0]
