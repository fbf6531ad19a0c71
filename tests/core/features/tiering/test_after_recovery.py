"""Tiers after the recovery of a quorum from a controller that lacks the last decisions."""

from copy import deepcopy
from pathlib import Path

import pytest

from odradek.core import effects as ef
from odradek.core.config.values import parse_broker
from odradek.core.controller.state.identity import Identity
from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.events import UNAVAILABLE
from odradek.core.features.tiering.backup import janitor
from odradek.core.features.tiering.bucket.listing import BACKOFF
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.reconciling import reconciler
from odradek.core.offline.quorum import QuorumRecovery
from odradek.sim.world.bucket import Objects
from tests.support.bucket_findings import reported_state
from tests.support.copies import changed_offline
from tests.support.exchanges import altering, batch, creation, production
from tests.support.lab_cluster import settings
from tests.support.tiers import TIERED, TieredCluster, fails, remove_objects, stored, value


def recover(cluster, files, root):
    """The controller goes on with these files, after `log recover-quorum`."""
    node = cluster.controller_id
    cluster.kill(node)
    config = parse_broker(settings(node, cluster.roles, False))
    identity = Identity("town", cluster.directory_id(node))
    cluster.files[node] = changed_offline(files, root, identity, config, QuorumRecovery)
    cluster.up(node)


def forgetful(before=20, after=40):
    """A cluster, and the files that its controller had after the first records."""
    cluster = TieredCluster(1)
    cluster.fill(before)
    files = deepcopy(cluster.files[cluster.controller_id])
    for _ in range(2):
        cluster.fill(after // 2)
    return cluster, files


def scanned(cluster):
    """Let the janitor look everywhere."""
    cluster.run(30_000)
    TIERING.if_loaded(cluster.labs[1].node.broker).janitor._scan_at = 0
    cluster.run(5_000)


def stranded(cluster, node=1):
    return reported_state(cluster.labs[node]).bucket.stranded


@pytest.mark.parametrize("has_receipts", [True, False])
@pytest.mark.parametrize(("before", "restarts"), [(20, True), (20, False), (0, True)])
def test_forgotten_uploads_are_adopted(tmp_path, before, restarts, has_receipts):
    cluster, files = forgetful(before)
    if not has_receipts:
        remove_objects(cluster, ".receipt")
    tier = cluster.log().tier
    recover(cluster, files, tmp_path)
    if restarts:
        cluster.up(1)
    scanned(cluster)

    assert cluster.read(1) == list(map(value, range(before + 40)))
    assert cluster.log().tier._replace(number=tier.number) == tier
    cluster.fill(20)
    cluster.up(1)
    scanned(cluster)
    assert cluster.log().tier.end > tier.end
    assert cluster.read(1) == list(map(value, range(before + 60)))


def with_an_uncommitted_upload(
    uploads: list[int], deletions: tuple[int, ...] = ()
) -> tuple[TieredCluster, dict[str, bytearray]]:
    """Return a cluster, and the files of a controller whose last upload, of 10 records, the cluster never committed.
    The cluster has made other uploads in its place, with these numbers of records. After its upload, that controller
    has also deleted the records before each offset in `deletions`."""
    cluster = TieredCluster(1)
    cluster.fill(20)
    common_files, common_objects = deepcopy(cluster.files), dict(cluster.objects)
    cluster.fill(10)
    for offset in deletions:
        cluster.delete_before(offset)
    survivor = deepcopy(cluster.files[cluster.controller_id])
    cluster.files = common_files
    remove_objects(cluster, ".receipt")
    cluster.objects.update(common_objects)
    for node in cluster.files:
        cluster.up(node)
    assert cluster.run(30_000, lambda: cluster.ready and cluster.leader)
    for count in uploads:
        cluster.fill(count)
    scanned(cluster)
    return cluster, survivor


@pytest.mark.parametrize(
    "uploads", [[10], [20], [5, 20], [5]], ids=["same end", "later end", "later number", "earlier end"]
)
def test_committed_uploads_replace_one_that_only_the_survivor_has(tmp_path: Path, uploads: list[int]) -> None:
    cluster, survivor = with_an_uncommitted_upload(uploads)

    recover(cluster, survivor, tmp_path)
    scanned(cluster)

    assert cluster.read(1) == list(map(value, range(20 + sum(uploads))))


def test_a_committed_upload_is_adopted_if_only_the_survivor_has_emptied_the_tier(tmp_path: Path) -> None:
    cluster, survivor = with_an_uncommitted_upload([30], deletions=(30,))

    recover(cluster, survivor, tmp_path)
    scanned(cluster)

    assert cluster.read(1, 30) == list(map(value, range(30, 50)))


def test_the_last_upload_is_not_adopted_again_if_the_survivor_has_it(tmp_path: Path) -> None:
    cluster, files = forgetful(after=0)

    recover(cluster, files, tmp_path)
    scanned(cluster)

    assert not cluster.labs[1].noted(reconciler.ADOPTED)
    assert cluster.read(1) == list(map(value, range(20)))


def test_records_that_were_deleted_from_the_bucket_are_not_adopted(tmp_path):
    cluster, files = forgetful()
    cluster.delete_before(35)
    scanned(cluster)
    recover(cluster, files, tmp_path)
    scanned(cluster)

    assert cluster.log().earliest == 35
    assert cluster.read(1, 35) == list(map(value, range(35, 60)))


def test_nothing_is_deleted_if_the_bucket_does_not_reach_the_log_until_a_person_asks(tmp_path):
    cluster, files = forgetful()
    del cluster.objects[[name for name in stored(cluster) if name.kind == names.MANIFEST][-1].text]
    kept, start = set(stored(cluster)), cluster.log().start
    recover(cluster, files, tmp_path)
    scanned(cluster)

    assert kept <= set(stored(cluster))
    assert (stranded(cluster), cluster.labs[1].noted(reconciler.HELD)) == ([("t", 0)], True)

    assert cluster.delete_before(start).error_code == 0
    cluster.fill(20)
    scanned(cluster)
    assert (stranded(cluster), kept & set(stored(cluster))) == ([], set())
    assert cluster.read(1, start) == list(map(value, range(start, 80)))


@pytest.mark.parametrize("is_behind", [False, True])
def test_a_follower_keeps_the_records_before_the_start_of_a_stranded_leader_until_they_are_deleted(tmp_path, is_behind):
    cluster = TieredCluster(2)
    leader, (follower,) = cluster.leader, cluster.followers
    cluster.labs[follower].objects = Objects()  # So it keeps all its records.
    cluster.fill(10)
    files = deepcopy(cluster.files[cluster.controller_id])
    cluster.fill(10)
    if is_behind:
        cluster.kill(follower)
    cluster.fill(20)
    start = cluster.log(leader).start
    del cluster.objects[[name for name in stored(cluster) if name.kind == names.MANIFEST][-1].text]
    recover(cluster, files, tmp_path)
    if is_behind:
        cluster.run(30_000)
        cluster.up(follower).objects = Objects()
    cluster.run(30_000)

    assert cluster.labs[leader].noted(reconciler.HELD)
    assert (cluster.log(follower).start, cluster.log(follower).end) == (0, 20 if is_behind else 40)

    assert cluster.delete_before(start).error_code == 0
    cluster.settle()
    assert (cluster.log(follower).start, cluster.log(follower).end) == (start, 40)


def test_the_objects_of_a_forgotten_topic_stay(tmp_path):
    cluster, files = forgetful(0, 0)
    cluster.request(1, creation("u", **TIERED))
    cluster.run(2000)
    for offset in range(12):
        cluster.request(1, production("u", batch(value(offset))), 12)
    scanned(cluster)
    kept = set(cluster.objects)
    recover(cluster, files, tmp_path)
    scanned(cluster)

    assert kept
    assert kept <= set(cluster.objects)
    assert cluster.labs[1].noted(janitor.UNKNOWN)


def test_all_replicas_serve_adopted_records_and_know_their_producer(tmp_path):
    cluster = TieredCluster(2)
    cluster.fill(5)
    files = deepcopy(cluster.files[cluster.controller_id])
    for offset in range(5, 30):
        data = batch(value(offset), producer_id=7, producer_epoch=0, base_sequence=offset - 5)
        assert cluster.produce(data).error_code == 0
    cluster.settle()
    recover(cluster, files, tmp_path)
    cluster.run(20_000)

    assert [cluster.log(node).tier.producer_max for node in (1, 2)] == [7, 7]
    assert cluster.read(1) == cluster.read(2) == list(map(value, range(30)))


@pytest.mark.parametrize("count", [2, 12], ids=["new records are local", "new records are uploaded"])
def test_an_upload_whose_records_an_unclean_election_has_replaced_is_not_adopted(tmp_path, count):
    cluster = TieredCluster(1)
    cluster.fill(1)
    before_the_upload = deepcopy(cluster.files[cluster.controller_id])
    cluster.fill(40)
    never_committed = {name.text: cluster.objects[name.text] for name in stored(cluster)}
    cluster.objects.clear()
    cluster.kill(1)
    cluster.kill(cluster.controller_id)
    cluster.files |= {1: {}, cluster.controller_id: before_the_upload}
    cluster.up(cluster.controller_id)
    cluster.up(1)
    assert cluster.run(60_000, lambda: cluster.leader)
    new_values = [value(1000 + number) for number in range(count)]
    for new_value in new_values:
        assert cluster.produce(batch(new_value)).error_code == 0
    cluster.settle()
    cluster.objects.update(never_committed)

    recover(cluster, deepcopy(cluster.files[cluster.controller_id]), tmp_path)
    scanned(cluster)

    assert cluster.read(1) == new_values
    assert stranded(cluster) == []


def with_an_old_leader(tmp_path, *, has_lost_its_log):
    """Recover the quorum of a cluster whose bucket has 60 records. The only broker has the first 20, or none."""
    cluster = TieredCluster(1, local_retention_bytes="-2")
    cluster.fill(20)
    controller_files = deepcopy(cluster.files[cluster.controller_id])
    broker_files = deepcopy(cluster.files[1])
    cluster.fill(41)
    assert cluster.log().tier.end == 60
    cluster.kill(1)
    cluster.files[1] = {} if has_lost_its_log else broker_files
    recover(cluster, controller_files, tmp_path)
    return cluster


@pytest.mark.parametrize("has_lost_its_log", [False, True])
def test_a_leader_whose_log_ends_before_the_forgotten_uploads_begins_after_them(tmp_path, has_lost_its_log):
    cluster = with_an_old_leader(tmp_path, has_lost_its_log=has_lost_its_log)

    cluster.up(1)
    assert cluster.run(60_000, lambda: cluster.leader)

    assert cluster.log().end == 60
    cluster.fill(20)
    scanned(cluster)
    assert cluster.read(1) == list(map(value, range(80)))


def test_after_a_recovery_no_replica_leads_until_it_has_searched_the_bucket(tmp_path):
    cluster = with_an_old_leader(tmp_path, has_lost_its_log=True)
    lab = cluster.up(1)
    lab.fail = fails(UNAVAILABLE)

    assert not cluster.run(120_000, lambda: cluster.leader)
    assert [note.text for note in lab.notes].count(reconciler.IS_SLOW) == 1

    lab.fail = fails(None)
    assert cluster.run(BACKOFF.max_ms + 1000, lambda: cluster.leader)
    assert cluster.log().end == 60


def test_a_replica_that_cannot_search_the_bucket_leads_when_tiering_is_switched_off(tmp_path):
    cluster = with_an_old_leader(tmp_path, has_lost_its_log=False)
    cluster.up(1).fail = fails(UNAVAILABLE)
    assert not cluster.run(60_000, lambda: cluster.leader)

    switch_off = altering(TOPIC_RESOURCE, "t", remote_storage_enable="false", remote_log_delete_on_disable="true")
    assert cluster.request(1, switch_off).responses[0].error_code == 0

    assert cluster.run(BACKOFF.max_ms + 1000, lambda: cluster.leader)
    assert cluster.read(1) == list(map(value, range(20)))


def test_a_leader_that_has_written_since_the_recovery_does_not_wait_for_the_bucket(tmp_path):
    cluster = with_an_old_leader(tmp_path, has_lost_its_log=True)
    cluster.up(1)
    assert cluster.run(60_000, lambda: cluster.leader)
    cluster.fill(1)

    cluster.up(1).fail = fails(UNAVAILABLE)

    assert cluster.run(60_000, lambda: cluster.leader)


def test_a_leader_keeps_its_high_watermark_through_the_search(tmp_path):
    cluster = TieredCluster(2, local_retention_bytes="-2", min_insync_replicas="2")
    cluster.fill(12)
    cluster.kill(*cluster.followers)
    recover(cluster, deepcopy(cluster.files[cluster.controller_id]), tmp_path)

    assert cluster.run(60_000, lambda: cluster.leader and cluster.log().latest_epoch > 0)

    assert cluster.labs[cluster.leader].node.broker.local_leader("t", 0).high_watermark == 12


def switch_tiering(cluster, enable):
    request = altering(TOPIC_RESOURCE, "t", remote_storage_enable=enable, remote_log_delete_on_disable="true")
    assert cluster.request(cluster.leader, request).responses[0].error_code == 0


def test_a_tier_that_the_metadata_lacks_entirely_is_served_and_a_follower_keeps_its_copy(tmp_path):
    cluster = TieredCluster(2, remote_storage_enable="false")
    leader, (follower,) = cluster.leader, cluster.followers
    cluster.labs[follower].objects = Objects()  # So it keeps all its records.
    cluster.fill(10)
    files = deepcopy(cluster.files[cluster.controller_id])
    switch_tiering(cluster, "true")
    cluster.fill(30)

    recover(cluster, files, tmp_path)
    cluster.run(40_000)

    assert (cluster.log(leader).start, cluster.log(follower).start) == (35, 0)
    assert cluster.read(leader) == list(map(value, range(40)))


def test_the_uploads_after_tiering_was_switched_off_and_on_again_are_served(tmp_path):
    cluster, files = forgetful(after=0)
    switch_tiering(cluster, "false")
    switch_tiering(cluster, "true")
    cluster.fill(30)

    recover(cluster, files, tmp_path)
    scanned(cluster)

    assert cluster.read(1, 15) == list(map(value, range(15, 50)))


def test_a_cluster_from_before_a_recovery_deletes_nothing_in_the_folder_of_the_later_era(tmp_path):
    cluster, files = forgetful(after=0)
    before = deepcopy(cluster.files)
    recover(cluster, files, tmp_path)
    scanned(cluster)
    assert sum(name.endswith(".era") for name in cluster.objects) == 2
    kept = set(cluster.objects)

    cluster.files = before
    for node in before:
        cluster.up(node)
    assert cluster.run(60_000, lambda: cluster.ready and cluster.leader)
    assert cluster.delete_before(20).error_code == 0
    scanned(cluster)

    assert kept <= set(cluster.objects)
    assert TIERING.of(cluster.labs[1].node.broker).is_disputed


@pytest.mark.parametrize("listed", ["all folders", "one folder"])
def test_a_second_recovery_during_a_listing_of_the_bucket_loses_no_upload(tmp_path, listed):
    cluster, files = forgetful()
    lab = cluster.labs[1]
    suffix = "/logs" if listed == "all folders" else stored(cluster)[0].folder.rstrip("/")
    lab.hold = lambda effect: isinstance(effect, ef.ListObjects) and effect[0].endswith(suffix)
    recover(cluster, files, tmp_path / "first")
    cluster.run(20_000)
    assert lab.held
    assert not lab.noted(reconciler.ADOPTED)

    lab.hold = lambda effect: False
    recover(cluster, deepcopy(cluster.files[cluster.controller_id]), tmp_path / "second")
    assert cluster.run(60_000, lambda: lab.noted(reconciler.ADOPTED) and cluster.leader)
    cluster.fill(20)
    lab.release()
    scanned(cluster)

    assert cluster.read(1) == list(map(value, range(80)))


def test_the_janitor_sends_no_further_deletion_that_it_had_planned_before_a_recovery(tmp_path):
    cluster, files = forgetful()
    lab = cluster.labs[1]
    cluster.run(5000)
    lab.hold = lambda effect: isinstance(effect, ef.DeleteObject)
    cluster.delete_before(50)
    cluster.run(5000)
    kept = stored(cluster)
    assert lab.held
    assert kept[0].offset < 50
    lab.fail = fails(UNAVAILABLE, ef.ListObjects)
    recover(cluster, files, tmp_path)
    cluster.run(20_000)

    lab.hold = lambda effect: False
    lab.release()
    assert stored(cluster) == kept

    lab.fail = fails(None)
    scanned(cluster)
    assert stored(cluster)[0].offset == 50
    assert cluster.read(1, 50) == list(map(value, range(50, 60)))
