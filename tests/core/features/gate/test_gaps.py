"""The gap that a forced repair leaves is no copy: it replaces no record, and a replica with the records fills it."""

from odradek.core.errors import ErrorCode
from odradek.core.log.files.gap_files import GAP_SUFFIX
from odradek.core.log.files.trash_names import Reason
from odradek.core.wire.placement import ElectLeadersRequest
from tests.support.gated import KEPT_LOCALLY, GatedCluster
from tests.support.tiers import TIERED

LOST = 2


def led_with_a_gap(brokers=3, replicas=(1, 2, 3), **more):
    """Return a cluster in which broker 1 leads with a gap at `LOST`, while the other replicas are down."""
    cluster = GatedCluster(brokers, replicas, **more)
    cluster.fill(12)
    cluster.halt(*replicas[1:])
    cluster.repair(1, LOST)
    cluster.start(1)
    assert (cluster.leader, cluster.unreadable()) == (1, [LOST])
    cluster.run(1000)
    return cluster


def is_filled_within(cluster, ms=15_000):
    replicas = sorted(cluster.state.replicas)
    return cluster.run(ms, lambda: not cluster.evidence.gaps and cluster.holders(LOST) == replicas)


def copies_again(cluster, node):
    """Return how often a broker has emptied its log."""
    trash = cluster.labs[node].node.broker.trash
    return trash.counts[Reason.RESET] if trash else 0


def test_a_replica_that_returns_fills_the_gap():
    cluster = led_with_a_gap()
    (finding,) = cluster.findings()
    assert (
        finding.text
        == "a repair has left a gap in offsets 2 to 2 of t:0 on node 1, and nodes 2, 3 may have the records"
    )
    assert "`odradek topic keep-local t:0 --execute`" in finding.advice

    cluster.start(2, 3)

    assert is_filled_within(cluster)
    cluster.run(1000)
    assert (cluster.unreadable(), cluster.findings(), cluster.image.copy_evidence) == ([], [], {})
    assert [copies_again(cluster, node) for node in (1, 2, 3)] == [1, 0, 0]
    assert not [name for name in cluster.files[1] if name.endswith(GAP_SUFFIX)]
    assert not any(lab.node.broker.features.loaded["gate"].watches for node, lab in cluster.labs.items() if node != 4)


def test_a_repaired_follower_fills_its_gap():
    cluster = GatedCluster()
    cluster.fill(12)
    cluster.repair(2, LOST)

    cluster.start(2)

    assert is_filled_within(cluster)
    assert cluster.leader == 1


def test_a_copy_of_the_gap_is_filled_too_and_the_partition_commits_meanwhile():
    cluster = led_with_a_gap(4)
    cluster.reassign((1, 2, 4))
    assert cluster.has_moved_within(5000)
    assert cluster.holders(LOST) == [2, 3]
    cluster.start(2)
    isr_sizes = set()

    assert cluster.run(15_000, lambda: isr_sizes.add(len(cluster.state.isr)) or not cluster.evidence.gaps)

    assert (cluster.holders(LOST), min(isr_sizes)) == ([1, 2, 3, 4], 2)


def test_a_gap_in_a_compacted_topic_is_filled_after_a_compaction():
    cluster = led_with_a_gap(min_isr=1, cleanup_policy="compact", min_cleanable_dirty_ratio="0")
    cluster.fill(6)
    assert cluster.run(40_000, lambda: cluster.log(1).cleaned.end > LOST)
    cluster.halt(1)

    cluster.start(1, 2, 3)

    assert is_filled_within(cluster)
    cluster.run(20_000)
    assert [copies_again(cluster, node) for node in (1, 2, 3)] == [1, 0, 0]


def test_replicas_that_all_have_the_gap_are_left_alone():
    cluster = led_with_a_gap(**KEPT_LOCALLY | {"remote_log_copy_disable": "true", "local_retention_ms": "-2"})
    cluster.files[2], cluster.files[3] = {}, {}

    cluster.start(2, 3)
    cluster.configure(remote_log_copy_disable="false")
    cluster.run(10_000)

    assert (len(cluster.state.isr), cluster.findings(), cluster.uploaded_end) == (3, [], 10)
    assert [copies_again(cluster, node) for node in (1, 2, 3)] == [0, 0, 0]


def test_a_follower_keeps_its_gap_while_the_partition_cannot_commit_without_it():
    cluster = led_with_a_gap(2, (1, 2))
    cluster.start(2)

    cluster.run(10_000)

    assert (cluster.leader, len(cluster.state.isr), cluster.holders(LOST), cluster.unreadable()) == (2, 2, [2], [])
    (finding,) = cluster.findings()
    assert (finding.nodes, "keep-local" in finding.advice) == ([1], False)


def test_the_leader_hands_over_again_if_an_operator_elects_the_replica_with_the_gap():
    cluster = led_with_a_gap(2, (1, 2))
    cluster.start(2)
    cluster.run(5000)

    cluster.admin(ElectLeadersRequest(election_type=0, topic_partitions=None))
    cluster.run(3000)

    assert (cluster.leader, cluster.unreadable()) == (2, [])


def test_a_gap_is_not_uploaded_while_another_replica_may_have_the_records():
    cluster = led_with_a_gap(min_isr=1)
    cluster.configure(**TIERED)
    cluster.fill(10)
    cluster.halt(1)
    cluster.start(1)
    cluster.run(5000)
    assert cluster.uploaded_end <= LOST

    cluster.start(2, 3)
    cluster.run(15_000)

    assert (cluster.uploaded_end, cluster.holders(LOST), cluster.unreadable()) == (20, [], [])


def test_keep_local_lets_the_uploads_go_on():
    cluster = led_with_a_gap(min_isr=1)
    cluster.configure(**TIERED)

    assert cluster.keep_local() == 0
    cluster.run(5000)

    assert (cluster.uploaded_end, cluster.findings(), cluster.evidence.gaps) == (10, [], ())
    assert cluster.keep_local() == ErrorCode.OFFSET_OUT_OF_RANGE


def test_a_move_fills_the_gap_before_it_removes_the_last_replica_with_the_records():
    cluster = led_with_a_gap(3, (1, 2))
    cluster.start(2)
    cluster.run(3000)

    cluster.reassign((1, 3))

    assert cluster.has_moved_within(15_000)
    cluster.run(5000)
    assert (3 in cluster.holders(LOST), cluster.unreadable()) == (True, [])


def test_a_move_waits_if_only_the_replica_with_the_gap_would_stay_and_cannot_fill_it():
    cluster = led_with_a_gap(2, (1, 2))
    cluster.start(2)
    cluster.run(3000)

    cluster.reassign((1,))

    assert not cluster.has_moved_within(5000)
    assert cluster.holders(LOST) == [2]


def test_a_broker_that_was_replaced_keeps_the_last_copy_and_can_bring_it_back():
    cluster = led_with_a_gap(3, (1, 2))
    cluster.reassign((1, 3))
    assert cluster.has_moved_within(5000)

    cluster.start(2)
    cluster.run(65_000)

    (finding,) = cluster.findings()
    assert (cluster.holders(LOST), finding.nodes) == ([2], [2])
    assert "`odradek partition reassign t:0=1,3,2`" in finding.advice
    cluster.reassign((1, 3, 2))
    assert is_filled_within(cluster)


def test_a_broker_that_was_replaced_discards_its_log_if_a_replica_has_the_records():
    cluster = led_with_a_gap(min_isr=1)
    cluster.start(3)
    cluster.reassign((1, 3))
    assert cluster.run(15_000, lambda: cluster.holders(LOST) == [1, 2, 3])

    cluster.start(2)
    cluster.run(2000)

    assert cluster.holders(LOST) == [1, 3]


def test_replicas_with_different_gaps_keep_their_records_until_an_operator_decides():
    cluster = led_with_a_gap(2, (1, 2), min_isr=1)
    cluster.halt(1)
    cluster.start(2)
    cluster.repair(2, 7)
    cluster.start(1, 2)

    cluster.run(10_000)

    assert (cluster.holders(LOST), cluster.holders(7), len(cluster.findings())) == ([2], [1], 2)
    assert cluster.keep_local() == 0
    cluster.run(10_000)
    assert (cluster.findings(), sorted([cluster.holders(LOST), cluster.holders(7)])) == ([], [[], [1, 2]])


def test_a_replica_with_damage_elsewhere_neither_fills_the_gap_nor_loses_its_records():
    cluster = led_with_a_gap(2, (1, 2), min_isr=1)
    cluster.damage(2, 7)

    cluster.start(2)
    cluster.run(10_000)

    assert cluster.log(2).quarantined
    assert (cluster.holders(LOST), cluster.holders(7), cluster.leader) == ([2], [1], 1)
    assert cluster.keep_local() == 0
    assert cluster.run(10_000, lambda: len(cluster.state.isr) == 2)
