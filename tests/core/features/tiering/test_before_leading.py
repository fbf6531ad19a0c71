"""After the recovery of a quorum, an elected replica searches the bucket before it leads."""

from copy import deepcopy
from types import SimpleNamespace

import pytest

from odradek.core import effects as ef
from odradek.core.events import UNAVAILABLE
from odradek.core.features.tiering import adoption
from odradek.core.features.tiering.before_leading import RETRY_MS_MAX, SEARCH_IS_SLOW, needs_search
from odradek.core.quorum.image import TOPIC_RESOURCE
from odradek.core.quorum.jumps import EPOCH_JUMP
from tests.core.features.tiering.test_adoption import forgetful, recover, scanned
from tests.support.exchanges import altering
from tests.support.tiers import TieredCluster, fails, value


def with_an_old_leader(tmp_path, *, has_lost_its_log):
    """Recover the quorum of a cluster whose bucket has 60 records. The only broker has the first 20, or none."""
    town = TieredCluster(1, local_retention_bytes="-2")
    town.fill(20)
    controller_files = deepcopy(town.files[town.controller_id])
    broker_files = deepcopy(town.files[1])
    town.fill(41)
    assert town.log().tier.end == 60
    town.kill(1)
    town.files[1] = {} if has_lost_its_log else broker_files
    recover(town, controller_files, tmp_path)
    return town


@pytest.mark.parametrize("has_lost_its_log", [False, True])
def test_a_leader_whose_log_ends_before_the_forgotten_uploads_begins_after_them(tmp_path, has_lost_its_log):
    town = with_an_old_leader(tmp_path, has_lost_its_log=has_lost_its_log)

    town.up(1)
    assert town.run(60_000, lambda: town.leader)

    assert town.log().end == 60
    town.fill(20)
    scanned(town)
    assert town.read(1) == list(map(value, range(80)))


def test_after_a_recovery_no_replica_leads_until_it_has_searched_the_bucket(tmp_path):
    town = with_an_old_leader(tmp_path, has_lost_its_log=True)
    lab = town.up(1)
    lab.fail = fails(UNAVAILABLE)

    assert not town.run(120_000, lambda: town.leader)
    assert [note.text for note in lab.notes].count(SEARCH_IS_SLOW) == 1

    lab.fail = fails(None)
    assert town.run(RETRY_MS_MAX + 1000, lambda: town.leader)
    assert town.log().end == 60


def test_a_replica_that_cannot_search_the_bucket_leads_when_tiering_is_switched_off(tmp_path):
    town = with_an_old_leader(tmp_path, has_lost_its_log=False)
    town.up(1).fail = fails(UNAVAILABLE)
    assert not town.run(60_000, lambda: town.leader)

    switch_off = altering(TOPIC_RESOURCE, "t", remote_storage_enable="false", remote_log_delete_on_disable="true")
    assert town.request(1, switch_off).responses[0].error_code == 0

    assert town.run(RETRY_MS_MAX + 1000, lambda: town.leader)
    assert town.read(1) == list(map(value, range(20)))


def test_a_leader_that_has_written_since_the_recovery_does_not_wait_for_the_bucket(tmp_path):
    town = with_an_old_leader(tmp_path, has_lost_its_log=True)
    town.up(1)
    assert town.run(60_000, lambda: town.leader)
    town.fill(1)

    town.up(1).fail = fails(UNAVAILABLE)

    assert town.run(60_000, lambda: town.leader)


def test_a_leader_keeps_its_high_watermark_through_the_search(tmp_path):
    town = TieredCluster(2, local_retention_bytes="-2", min_insync_replicas="2")
    town.fill(12)
    town.kill(*town.followers)
    recover(town, deepcopy(town.files[town.controller_id]), tmp_path)

    assert town.run(60_000, lambda: town.leader and town.log().latest_epoch >= EPOCH_JUMP)

    assert town.labs[town.leader].node.broker.local_leader("t", 0).high_watermark == 12


def test_the_search_before_leading_skips_the_objects_below_the_end_of_the_log(tmp_path, monkeypatch):
    monkeypatch.setattr(adoption, "LISTED_MAX", 4)
    town, files = forgetful()
    recover(town, files, tmp_path)
    listings = []
    town.up(1).fail = lambda effect: listings.append(effect) if type(effect) is ef.ListObjects else None

    assert town.run(60_000, lambda: town.leader)

    first, second, *_ = [listing.after.rpartition("/")[2] for listing in listings if listing.most == 4]
    assert (first, int(second)) == ("", 61)


@pytest.mark.parametrize(
    ("log_epoch", "leader_epoch", "is_needed"),
    [(-1, 7, False), (9, EPOCH_JUMP + 4, True), (EPOCH_JUMP + 4, EPOCH_JUMP + 9, False), (-1, EPOCH_JUMP, True)],
)
def test_a_log_needs_the_search_until_it_knows_an_epoch_after_the_recovery(log_epoch, leader_epoch, is_needed):
    log = SimpleNamespace(latest_epoch=log_epoch)

    assert needs_search(log, SimpleNamespace(epoch=-1), leader_epoch) == is_needed
