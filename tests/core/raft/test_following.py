"""What a follower accepts, and what it never truncates."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.raft import addresses, following
from odradek.core.raft.ports import FIRST_BOOTSTRAP_SERVER, Committed, SendRequest
from odradek.core.raft.roles import RaftFollower
from odradek.core.raft.voters import Endpoint
from odradek.core.wire.fetch import FetchRequest
from tests.core.raft.raft_world import Plan, World

QUIET = dict.fromkeys(("drop", "double", "crashes", "partitions", "snapshots", "resigns"), 0)
CLAIMED = Endpoint("", "leader-pod", 9093)
BOOTSTRAP_SERVER = Endpoint("", "leader", 9093)


@pytest.fixture
def follower():
    world = World(1, Plan(**QUIET, seconds=2, observers=0)).run()
    return next(node for node in world.all() if isinstance(node.raft.role, RaftFollower))


def test_a_cut_below_the_high_watermark_is_refused(follower):
    raft = follower.raft
    assert not following.truncate(raft, 0, 0, follower.world.now, Out())
    assert raft.has_conflict
    assert raft.log.end >= raft.high_watermark > 0


def test_a_follower_does_not_fetch_on_before_its_log_is_durable(follower):
    raft, out = follower.raft, Out()
    raft.peers.reset()
    follower.disk.durable -= 1
    raft.log_moved(follower.world.now, out)
    assert out.facts == []
    follower.disk.durable += 1
    raft.log_moved(follower.world.now, out)
    asked = [fact.body for fact in out.facts if isinstance(fact, SendRequest)]
    assert [type(body) for body in asked] == [FetchRequest]
    assert asked[0].topics[0].partitions[0].fetch_offset == raft.log.end


def test_what_is_committed_elsewhere_is_committed_here_once_it_is_written(follower):
    raft, out = follower.raft, Out()
    end = raft.log.end
    raft.high_watermark = end - 1
    raft.log.written = end - 1

    raft.role.leader_high_watermark = end + 5
    raft.log_moved(follower.world.now, out)
    assert not [fact for fact in out.facts if isinstance(fact, Committed)]

    raft.log.written = end
    raft.log_moved(follower.world.now, out)
    assert [fact.high_watermark for fact in out.facts if isinstance(fact, Committed)] == [end]


@pytest.mark.parametrize(
    ("has_voter_set", "has_failed", "expected"),
    [(False, True, BOOTSTRAP_SERVER), (False, False, CLAIMED), (True, True, CLAIMED)],
)
def test_a_snapshot_comes_from_a_bootstrap_server_only_if_the_only_other_address_has_failed(
    follower, monkeypatch, has_voter_set, has_failed, expected
):
    raft, role = follower.raft, follower.raft.role
    raft.bootstrap = (Endpoint("", "another-node", 9093), BOOTSTRAP_SERVER)
    role.endpoints = (CLAIMED,)
    monkeypatch.setattr(addresses, "known_endpoints", lambda *_: (CLAIMED,) if has_voter_set else ())
    raft.peers.failures = {role.leader: 1} if has_failed else {}

    addresses.fall_back_to_bootstrap_server(raft, role, responder=FIRST_BOOTSTRAP_SERVER - 1)

    assert role.endpoints == (expected,)
