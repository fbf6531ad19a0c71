"""What a follower accepts, and what it never truncates."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.errors import Broken, Refused
from odradek.core.raft import following
from odradek.core.raft.following import whole_batches
from odradek.core.raft.ports import Committed, SendRequest
from odradek.core.raft.roles import RaftFollower
from odradek.core.records.build import Record, build
from odradek.core.wire.fetch import FetchRequest
from tests.core.raft.raft_world import Plan, World

QUIET = dict.fromkeys(("drop", "double", "crashes", "partitions", "snapshots", "resigns"), 0)


@pytest.fixture
def follower():
    world = World(1, Plan(**QUIET, seconds=2, observers=0)).run()
    return next(node for node in world.all() if isinstance(node.raft.role, RaftFollower))


def batch(base, epoch, value=b"v"):
    return bytes(build([Record(base, 0, None, value)], base_offset=base, leader_epoch=epoch))


def test_batches_that_continue_the_log_are_taken_and_a_torn_last_one_is_left():
    data = batch(5, 2) + batch(6, 3)
    assert [h.base_offset for h in whole_batches(memoryview(data), 5, 2, 3)] == [5, 6]
    assert [h.base_offset for h in whole_batches(memoryview(data[:-1]), 5, 2, 3)] == [5]


@pytest.mark.parametrize(
    "data",
    [batch(6, 2), batch(5, 1), batch(5, 4), batch(5, 2)[:-1] + b"?", b"?" * 80],
    ids=["a gap", "an older epoch", "an epoch to come", "a wrong CRC", "no batch"],
)
def test_bytes_that_do_not_continue_the_log_are_refused(data):
    with pytest.raises(Refused):
        whole_batches(memoryview(data), 5, 2, 3)


def test_a_cut_below_the_high_watermark_halts_the_node(follower):
    raft = follower.raft
    with pytest.raises(Broken):
        following.truncate(raft, 0, 0, follower.world.now, Out())
    assert raft.log.end >= raft.high_watermark > 0


def test_a_follower_does_not_fetch_on_before_its_log_is_durable(follower):
    raft, out = follower.raft, Out()
    raft.peers.reset()
    follower.disk.durable -= 1
    raft.moved(follower.world.now, out)
    assert out.facts == []
    follower.disk.durable += 1
    raft.moved(follower.world.now, out)
    asked = [fact.body for fact in out.facts if isinstance(fact, SendRequest)]
    assert [type(body) for body in asked] == [FetchRequest]
    assert asked[0].topics[0].partitions[0].fetch_offset == raft.log.end


def test_what_is_committed_elsewhere_is_committed_here_once_it_is_written(follower):
    raft, out = follower.raft, Out()
    end = raft.log.end
    raft.high_watermark = end - 1
    raft.log.written = end - 1

    raft.role.leader_high_watermark = end + 5
    raft.moved(follower.world.now, out)
    assert not [fact for fact in out.facts if isinstance(fact, Committed)]

    raft.log.written = end
    raft.moved(follower.world.now, out)
    assert [fact.high_watermark for fact in out.facts if isinstance(fact, Committed)] == [end]


def test_a_silent_leader_is_given_up_for_a_pre_vote(follower):
    raft = follower.raft
    epoch = raft.epoch
    follower.world.agenda.mono = raft.role.deadline
    raft.wake(follower.world.now, Out())
    assert type(raft.role).__name__ == "Prospective" and raft.epoch == epoch
