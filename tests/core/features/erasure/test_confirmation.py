"""An erasure is confirmed only when no file of any broker has its records, and it leaves all other records."""

import pytest

from odradek.core import effects as ef
from odradek.core.base.notes import REPLICA_MISSED_ERASURES
from odradek.core.controller.state.erasure_records import STAMPS_FILE
from odradek.core.features.erasure.watch import BROUGHT_BACK
from odradek.core.limits import Limits
from odradek.core.wire.erasure import ObstacleKind
from odradek.core.wire.placement import ElectLeadersRequest
from tests.support import exchanges as x
from tests.support.erasing import CONFIRMATION_MS, OTHERS, SECRET, ErasingCluster, with_secret
from tests.support.gated import KEPT_LOCALLY
from tests.support.tiers import GARBAGE_MS

LATE_PUT_MS = Limits().tier_late_put_ms


def is_in_sync(cluster, ms=20_000):
    return cluster.run(ms, lambda: len(cluster.state.isr) == len(cluster.state.replicas))


def test_a_record_in_the_active_segment_is_erased_from_every_file():
    cluster = with_secret()
    assert {node for node, _ in cluster.copies()} == {1, 2, 3}

    assert cluster.is_confirmed(cluster.erase(1))

    assert (cluster.copies(), cluster.read(), cluster.write(b"c")) == ([], OTHERS, 3)
    cluster.run(2000)
    assert not cluster.image.erasures[cluster.partition].is_pending
    assert [cluster.labs[node].node.broker.features.loaded["erasure"].watches for node in (1, 2, 3)] == [{}] * 3


def test_a_cluster_that_erases_nothing_loads_nothing():
    cluster = with_secret()

    assert cluster.described().number == 0

    assert not [lab for lab in cluster.labs.values() if "erasure" in lab.node.broker.features.loaded]


def test_a_consumer_gets_past_an_erased_last_record():
    cluster = ErasingCluster()
    cluster.write(b"a")
    assert cluster.is_confirmed(cluster.erase(cluster.write(SECRET)))

    data = x.fetched(cluster.request(cluster.leader, x.fetching("t", (0, 1), wait_ms=10), 12))

    assert (x.values(data), bool(data.records), data.high_watermark) == ([], True, 2)


def test_only_segments_with_a_match_are_rewritten():
    cluster = with_secret()
    for _ in range(12):
        cluster.write(bytes(300))

    assert cluster.is_confirmed(cluster.erase(1))

    assert [bool(segment.revision) for segment in cluster.log(2).segments[:3]] == [True, False, False]


@pytest.mark.parametrize("node", [3, 4], ids=["with a replica", "without a replica"])
def test_a_stopped_broker_delays_the_confirmation(node):
    cluster = with_secret(4)
    cluster.halt(node)
    number = cluster.erase(1)

    assert not cluster.is_confirmed(number)
    assert cluster.described().unreported_brokers == (node,)

    cluster.start(node)
    assert cluster.is_confirmed(number)
    assert cluster.copies() == []


def test_a_restart_of_all_brokers_in_the_middle_finishes_the_work_and_copies_nothing():
    cluster = with_secret()
    for node in (1, 2, 3):
        cluster.labs[node].hold = lambda effect: type(effect) is ef.Clean
    number = cluster.erase(1)
    cluster.run(2000)

    cluster.halt(1, 2, 3)
    cluster.start(1, 2, 3)

    assert cluster.is_confirmed(number)
    cluster.halt(1, 2, 3)
    cluster.start(1, 2, 3)
    assert is_in_sync(cluster)
    assert (cluster.copies(), cluster.read()) == ([], OTHERS)
    assert not any(lab.noted(REPLICA_MISSED_ERASURES) or lab.noted(BROUGHT_BACK) for lab in cluster.labs.values())


def test_a_wiped_follower_that_copies_the_record_again_erases_it_again():
    cluster = with_secret()
    cluster.labs[1].hold = lambda effect: type(effect) is ef.Clean
    number = cluster.erase(1)
    cluster.run(3000)
    cluster.halt(3)
    cluster.files[3] = {}
    cluster.start(3)
    assert not cluster.is_confirmed(number, 5000)

    cluster.labs[1].hold = lambda effect: False
    cluster.labs[1].release()

    assert cluster.is_confirmed(number)
    assert cluster.copies() == []


def test_the_records_that_have_got_the_same_offsets_stay():
    cluster = ErasingCluster(2, (1, 2), min_isr=1)
    cluster.excuses.allow_unclean_elections()
    cluster.halt(2)
    cluster.write(SECRET)
    cluster.labs[1].hold = lambda effect: type(effect) is ef.Clean
    number = cluster.erase(0)
    cluster.halt(1)
    cluster.start(2)
    cluster.admin(ElectLeadersRequest(election_type=1, topic_partitions=None))
    assert cluster.write(b"innocent") == 0

    cluster.start(1)
    assert not cluster.is_confirmed(number)
    assert cluster.described(1).obstacle == ObstacleKind.TRASH
    cluster.empty_trash(1)

    assert cluster.is_confirmed(number)
    assert (cluster.copies(), cluster.read()) == ([], [(0, b"innocent")])


def test_the_trash_of_a_former_replica_is_named_and_not_edited():
    cluster = with_secret(4)
    cluster.reassign((1, 2, 4))
    assert cluster.has_moved_within(10_000)
    number = cluster.erase(1)

    assert not cluster.is_confirmed(number)
    (path,) = cluster.described(3).trash_entries
    assert [name.startswith(path) for _, name in cluster.copies()] == [True]

    cluster.empty_trash(3)
    assert cluster.is_confirmed(number)
    assert cluster.copies() == []


def test_a_replica_from_a_snapshot_is_copied_again():
    cluster = with_secret()
    snapshot = cluster.snapshot(3)
    assert cluster.is_confirmed(cluster.erase(1))
    cluster.halt(3)
    cluster.files[3] = snapshot

    cluster.start(3)

    assert is_in_sync(cluster)
    assert cluster.labs[3].noted(REPLICA_MISSED_ERASURES)
    cluster.empty_trash(3)
    cluster.run(40_000)
    assert (cluster.copies(), cluster.log(3).end) == ([], 3)


def test_a_new_replica_takes_the_counter_and_is_not_copied_twice():
    cluster = with_secret(4)
    assert cluster.is_confirmed(cluster.erase(1))
    cluster.halt(3)
    cluster.files[3] = {}
    cluster.start(3)
    assert is_in_sync(cluster)

    cluster.halt(3)
    cluster.start(3)

    assert is_in_sync(cluster)
    assert not cluster.labs[3].noted(REPLICA_MISSED_ERASURES)


def test_the_only_replica_leads_after_a_restore_and_warns():
    cluster = with_secret(1, (1,), min_isr=1)
    snapshot = cluster.snapshot(1)
    assert cluster.is_confirmed(cluster.erase(1))
    cluster.halt(1)
    cluster.files[1] = snapshot

    cluster.start(1)
    cluster.run(2000)

    assert (cluster.labs[1].noted(BROUGHT_BACK), len(cluster.read())) == (True, 3)
    assert cluster.is_confirmed(cluster.erase(1))
    assert cluster.copies() == []


def test_lost_stamps_cost_a_copy_and_no_record():
    cluster = with_secret()
    assert cluster.is_confirmed(cluster.erase(1))
    cluster.halt(1, 2, 3)
    for node in (1, 2, 3):
        cluster.files[node][STAMPS_FILE][0] ^= 1

    cluster.start(1, 2, 3)
    cluster.run(60_000)

    assert (len(cluster.state.isr), cluster.read()) == (3, OTHERS)
    assert [cluster.described(node).obstacle for node in (1, 2, 3)] == [""] * 3


def test_a_failing_worker_is_reported_and_tried_again():
    cluster = with_secret()
    cluster.labs[2].fail = lambda effect: "ENOSPC" if type(effect) is ef.Clean else None
    number = cluster.erase(1)
    assert not cluster.is_confirmed(number, 5000)
    assert (cluster.described(2).obstacle, "ENOSPC" in cluster.described(2).explanation) == (ObstacleKind.FAILED, True)

    cluster.labs[2].fail = lambda effect: None

    assert cluster.is_confirmed(number)


def test_a_purge_erases_the_bytes_before_the_log_start():
    cluster = with_secret(file_delete_delay_ms="3600000")
    for _ in range(4):
        cluster.write(SECRET + bytes(300))
    last = cluster.write(SECRET, b"kept") + 1
    assert cluster.delete_before(last) == 0
    assert cluster.copies()

    assert cluster.is_confirmed(cluster.erase(purges=True))

    assert (cluster.copies(), cluster.read(last)) == ([], [(last, b"kept")])


def test_a_tombstone_takes_the_old_values_from_a_compacted_log_and_from_its_copy_in_the_bucket():
    cluster = ErasingCluster(cleanup_policy="compact", segment_bytes="1000000")
    cluster.more["remote.storage.description.interval.ms"] = "2000"
    cluster.halt(1, 2, 3)
    cluster.start(1, 2, 3)
    assert is_in_sync(cluster)
    cluster.write(SECRET, key=b"alice")
    cluster.write(b"other", key=b"bob")
    assert cluster.run(20_000, lambda: "bucket" in dict(cluster.copies()))

    assert cluster.is_confirmed(cluster.erase_key(b"alice"), LATE_PUT_MS + CONFIRMATION_MS)

    assert (cluster.copies(), cluster.read()) == ([], [(1, b"other"), (2, None)])


def test_a_tombstone_waits_for_the_minimum_lag_of_compaction():
    cluster = ErasingCluster(cleanup_policy="compact", min_compaction_lag_ms="20000")
    cluster.write(SECRET, key=b"alice")
    number = cluster.erase_key(b"alice")

    assert not cluster.is_confirmed(number)
    assert cluster.described().obstacle == ObstacleKind.COMPACTION
    assert not cluster.is_confirmed(number)  # The topic has only just become compacted, so the trash keeps its records.
    cluster.empty_trash(1, 2, 3)
    assert cluster.is_confirmed(number)


def test_an_erasure_whose_tombstone_is_lost_is_abandoned():
    cluster = ErasingCluster(2, (1, 2), min_isr=1, cleanup_policy="compact")
    cluster.excuses.allow_unclean_elections()
    cluster.write(SECRET, key=b"alice")
    cluster.halt(2)
    number = cluster.erase_key(b"alice")
    cluster.halt(1)
    cluster.start(2)

    cluster.admin(ElectLeadersRequest(election_type=1, topic_partitions=None))
    cluster.run(2000)

    described = cluster.described(2)
    assert (described.abandoned, described.confirmed, described.is_pending) == (number, 0, False)


def test_a_topic_that_becomes_tiered_uploads_only_what_is_left():
    cluster = with_secret()
    cluster.labs[1].fail = lambda effect: "EIO" if type(effect) is ef.Clean else None
    number = cluster.erase(1)
    cluster.configure(**KEPT_LOCALLY)
    cluster.run(5000)
    assert "bucket" not in dict(cluster.copies())

    cluster.labs[1].fail = lambda effect: None

    assert cluster.is_confirmed(number, LATE_PUT_MS + CONFIRMATION_MS)
    assert cluster.run(5000, lambda: cluster.uploaded_end == 3)
    assert cluster.copies() == []


def test_the_segments_of_an_ended_tier_delay_the_confirmation():
    cluster = with_secret(1, (1,), min_isr=1, **KEPT_LOCALLY)
    cluster.write(bytes(900))
    assert cluster.run(10_000, lambda: "bucket" in dict(cluster.copies()))
    cluster.configure(remote_storage_enable="false", remote_log_delete_on_disable="true")
    number = cluster.erase(1)

    assert cluster.run(5000, lambda: cluster.described().obstacle == ObstacleKind.BUCKET)

    assert cluster.is_confirmed(number, GARBAGE_MS)
    assert cluster.copies() == []
