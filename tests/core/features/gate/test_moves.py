"""A reassignment of a tiered partition removes no records that the new replicas cannot read."""

import pytest

from odradek.core import effects as ef
from odradek.core.log.files.trash_names import Reason
from odradek.core.wire.trash import EmptyTrashRequest
from tests.support.gated import KEPT_LOCALLY, GatedCluster
from tests.support.tiers import TIERED, fails


def filled(brokers=4, replicas=(1, 2), **more):
    cluster = GatedCluster(brokers, replicas, **KEPT_LOCALLY | more)
    cluster.fill(22)
    assert cluster.uploaded_end == 20
    return cluster


def bytes_of_batches_read(cluster):
    """Begin to count, by broker, the bytes of batches that are read from the bucket."""
    read = dict.fromkeys(cluster.labs, 0)
    for node, lab in cluster.labs.items():

        def count(effect, node=node):
            if isinstance(effect, ef.GetObject) and effect.name.endswith(".log"):
                read[node] += effect.size

        lab.fail = count
    return read


def held_entries(cluster, node):
    trash = cluster.labs[node].node.broker.trash
    return [entry for entry in trash.entries.values() if entry.origin.reason is Reason.HELD] if trash else []


@pytest.mark.parametrize("strays", [(1,), (1, 2), (3, 4)])
def test_a_move_waits_while_no_new_replica_can_read_the_uploads(strays):
    cluster = filled(strays=strays)

    cluster.reassign((3, 4))

    assert not cluster.has_moved_within(10_000)
    assert (cluster.holders(0), cluster.unreadable()) == ([1, 2], [])
    (finding,) = cluster.findings()
    assert finding.text.startswith("the reassignment of t:0 waits: nodes 3, 4 cannot read offsets 0 to 19")
    assert "`odradek partition reassign --cancel t:0`" in finding.advice


def test_a_replica_with_the_old_records_follows_a_failed_leader_while_the_move_waits():
    cluster = filled(strays=(3, 4))
    cluster.reassign((3, 4))
    assert not cluster.has_moved_within(10_000)

    cluster.halt(1)

    assert (cluster.leader, cluster.unreadable()) == (2, [])


def test_the_balancing_of_leaders_spares_a_move_that_waits():
    cluster = filled(strays=(3, 4))
    cluster.reassign((3, 4))
    interval_s = cluster.labs[cluster.controller_id].node.broker.config.leader_imbalance_check_interval_seconds

    assert not cluster.has_moved_within((interval_s + 20) * 1000)
    assert (cluster.leader, cluster.unreadable()) == (1, [])


def test_a_new_replica_leads_while_the_move_waits_if_no_other_can():
    cluster = filled(strays=(3, 4))
    cluster.reassign((3, 4))
    assert not cluster.has_moved_within(10_000)

    cluster.halt(1, 2)

    assert cluster.leader == 3


def test_a_move_waits_for_the_copies_of_a_follower_after_the_leader_has_deleted_its_own():
    cluster = GatedCluster(4, (1, 2), strays=(1,), **TIERED)
    cluster.fill(22)
    assert cluster.holders(0) == [2]

    cluster.reassign((3, 4))

    assert not cluster.has_moved_within(10_000)
    assert cluster.holders(0) == [2]


def test_a_move_does_not_end_on_the_word_of_the_broker_that_has_uploaded_to_another_bucket():
    cluster = GatedCluster(4, (1, 2), strays=(1,), **TIERED)
    cluster.fill(22)

    cluster.reassign((1, 3))

    assert not cluster.has_moved_within(10_000)
    assert cluster.holders(0) == [2]


def test_a_broker_keeps_the_records_that_the_only_remaining_replica_has_uploaded_to_another_bucket():
    cluster = GatedCluster(4, (1, 2), strays=(1,), min_isr=1, **TIERED)
    cluster.fill(22)

    cluster.reassign((1,))

    assert cluster.has_moved_within(5000)
    cluster.run(5000)
    (finding,) = cluster.findings()
    assert (cluster.holders(0), finding.text[:27]) == ([2], "node 2 keeps its log of t:0")


def test_restarts_of_all_nodes_do_not_end_the_wait():
    cluster = filled(strays=(1,))
    cluster.reassign((3, 4))
    cluster.run(3000)

    for node in (5, 1, 2, 3, 4):
        cluster.kill(node)
        cluster.start(node) if node != 5 else cluster.up(node)
        cluster.run(5000)

    assert not cluster.has_moved_within(5000)
    assert cluster.holders(0) == [1, 2]


def test_the_move_ends_when_the_objects_are_put_back():
    cluster = filled(strays=(1,))
    cluster.reassign((3, 4))
    cluster.run(5000)

    cluster.objects.update(cluster.buckets[1])
    cluster.labs[1].objects = cluster.objects

    assert cluster.has_moved_within(15_000)
    cluster.run(2000)
    assert (cluster.holders(0), cluster.unreadable(), cluster.findings()) == ([], [], [])


def test_the_move_ends_when_the_operator_deletes_the_records():
    cluster = filled(strays=(1,))
    cluster.reassign((3, 4))
    cluster.run(5000)

    assert cluster.delete_before(20) == 0

    assert cluster.has_moved_within(5000)
    assert cluster.state.replicas == (3, 4)


def test_a_cancelled_move_leaves_no_hold():
    cluster = filled(strays=(1,))
    cluster.reassign((3, 4))
    cluster.run(5000)

    cluster.reassign(None)
    cluster.run(2000)

    assert (cluster.findings(), cluster.log(3), cluster.log(4), cluster.image.copy_evidence) == ([], None, None, {})


def test_an_ordinary_move_reads_only_what_it_removes():
    cluster = GatedCluster(4, (1, 2), **TIERED | {"local_retention_bytes": "2000"})
    cluster.fill(82)
    local_bytes, read = cluster.log(1).size, bytes_of_batches_read(cluster)
    assert cluster.image.tiers[cluster.partition].size > 4 * local_bytes

    cluster.reassign((3, 4))

    assert cluster.has_moved_within(2000)
    cluster.run(1500)
    assert (cluster.log(1), cluster.log(2), cluster.image.copy_evidence) == (None, None, {})
    assert 0 < max(read.values()) <= local_bytes


def test_a_move_needs_no_bucket_if_a_replica_that_stays_has_the_records():
    cluster = filled()
    for lab in cluster.labs.values():
        lab.fail = fails("unavailable")

    cluster.reassign((1, 3))

    assert cluster.has_moved_within(5000)
    cluster.run(100)
    assert cluster.holders(0) == [1, 2]
    for lab in cluster.labs.values():
        lab.fail = lambda effect: None
    assert cluster.run(30_000, lambda: cluster.holders(0) == [1])


def test_a_move_of_a_topic_without_uploads_loads_no_gate():
    cluster = GatedCluster(3, (1, 2))
    cluster.fill(3)

    cluster.reassign((1, 3))

    assert cluster.has_moved_within(1000)
    assert not any("gate" in lab.node.broker.features.loaded for lab in cluster.labs.values())


def test_a_broker_that_missed_the_move_discards_its_log_after_reading_it_back():
    cluster = filled(min_isr=1)
    cluster.halt(2)
    cluster.reassign((3, 4))
    assert cluster.has_moved_within(5000)

    cluster.start(2)
    cluster.run(2000)

    assert (cluster.log(2), held_entries(cluster, 2), cluster.findings()) == (None, [], [])


def missed_move():
    """Return a cluster in which broker 2 was down during a move, and has the only copies that others could reach."""
    cluster = GatedCluster(4, (1, 2), strays=(1,), min_isr=1, **TIERED)
    cluster.fill(22)
    cluster.halt(2)
    cluster.reassign((3, 4))
    assert cluster.has_moved_within(5000)
    cluster.start(2)
    cluster.run(3000)
    return cluster


def test_a_broker_that_missed_the_move_keeps_what_it_cannot_read_back_also_after_a_restart():
    cluster = missed_move()
    cluster.halt(2)
    cluster.start(2)

    cluster.run(65_000)

    assert cluster.holders(0) == [2]
    (finding,) = cluster.findings()
    assert (
        finding.text
        == "node 2 keeps its log of t:0, which has moved away: it cannot read offsets 0 to 19 from its bucket"
    )
    assert f"`odradek trash empty {cluster.log(2).name} --execute`" in finding.advice


def test_a_held_log_goes_when_the_objects_are_put_back():
    cluster = missed_move()

    cluster.objects.update(cluster.buckets[1])

    assert cluster.run(15_000, lambda: cluster.log(2) is None)
    assert (held_entries(cluster, 2), cluster.findings()) == ([], [])


def test_an_operator_can_erase_a_held_log():
    cluster = missed_move()
    (entry,) = held_entries(cluster, 2)

    assert cluster.request(2, EmptyTrashRequest(paths=(entry.path,))).error_code == 0
    cluster.run(2000)

    assert (cluster.holders(0), cluster.findings()) == ([], [])


def test_a_held_log_serves_again_when_its_partition_moves_back():
    cluster = missed_move()

    cluster.reassign((2, 3, 4))
    cluster.run(3000)

    assert (set(cluster.state.isr), held_entries(cluster, 2), cluster.holders(0)) == ({2, 3, 4}, [], [2])
