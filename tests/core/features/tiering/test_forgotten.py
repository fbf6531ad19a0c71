"""Replicas keep the records of a tier that a recovered quorum has forgotten completely."""

from copy import deepcopy

import pytest

from odradek.core.features.tiering import forgotten
from odradek.core.log.tier import local_range
from odradek.sim.world.bucket import Objects
from tests.core.features.tiering.test_adoption import recover, stranded
from tests.support.exchanges import TOPIC, altering
from tests.support.tiers import TieredCluster, value


def enable_tiering(town):
    assert town.request(town.leader, altering(TOPIC, "t", remote_storage_enable="true")).responses[0].error_code == 0


def with_a_forgotten_tier(root, follower_state="in sync"):
    """Returns a town whose quorum has forgotten that `t` is tiered, its leader, and its follower.  The follower has
    the wrong bucket, so it still has records that the leader has deleted from its disk."""
    town = TieredCluster(2, remote_storage_enable="false")
    leader, (follower,) = town.leader, town.followers
    town.labs[follower].objects = Objects()
    town.fill(10)
    files = deepcopy(town.files[town.controller_id])
    enable_tiering(town)
    town.fill(10)
    if follower_state == "behind":
        town.kill(follower)
    town.fill(20)
    recover(town, files, root)
    town.run(30_000)
    if follower_state in ("behind", "restarted"):
        town.up(follower).objects = Objects()
    if follower_state == "damaged":
        town.labs[follower].act(lambda now, out: town.log(follower).quarantine("a test has damaged it", out))
    town.run(30_000)
    assert (town.leader, town.log(leader).tier, town.log(leader).start) == (leader, None, 35)
    return town, leader, follower


@pytest.mark.parametrize("state", ["in sync", "restarted", "behind", "damaged"])
def test_a_follower_keeps_the_records_of_a_forgotten_tier_until_they_are_deleted(tmp_path, state):
    town, leader, follower = with_a_forgotten_tier(tmp_path, state)

    assert local_range(town.log(follower)) == (0, 20 if state == "behind" else 40)
    assert (stranded(town, leader), town.labs[leader].noted(forgotten.FORGOTTEN)) == ([("t", 0)], True)

    town.delete_before(35)  # It may time out, because a refused follower pauses between its fetches.
    town.settle()
    assert (town.log(follower).start, town.log(follower).end, stranded(town, leader)) == (35, 40, [])


def test_a_new_tier_does_not_give_up_the_records_of_a_forgotten_one_until_they_are_deleted(tmp_path):
    town, leader, follower = with_a_forgotten_tier(tmp_path)
    enable_tiering(town)
    town.run(30_000)

    assert (town.log(follower).start, town.log(leader).tier) == (0, None)

    assert town.delete_before(35).error_code == 0
    town.settle()
    town.fill(10)
    assert [town.log(node).tier[2:4] for node in (leader, follower)] == [(35, 45)] * 2
    assert town.read(leader, 35) == list(map(value, range(35, 50)))


def test_a_topic_that_was_never_tiered_only_waits_for_one_listing_after_a_recovery(tmp_path):
    town = TieredCluster(2, remote_storage_enable="false")
    leader, (follower,) = town.leader, town.followers
    town.fill(20)
    town.kill(follower)
    town.labs[leader].act(lambda now, out: town.log(leader).advance_start(7, 20, now, out))
    recover(town, deepcopy(town.files[town.controller_id]), tmp_path)
    town.run(30_000)
    town.up(follower)
    town.settle()
    assert (town.leader, town.log(follower).start) == (leader, 7)

    enable_tiering(town)
    town.settle()

    assert town.log().tier[2:4] == (7, 15)
    assert not town.labs[leader].noted(forgotten.FORGOTTEN)
