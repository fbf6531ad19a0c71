"""What a leader answers."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.raft import messages as m
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.ports import SendResponse, SnapshotId
from odradek.core.raft.voters import ReplicaKey
from odradek.core.types import NodeId
from tests.core.raft.raft_world import CLUSTER, Plan, World

QUIET = dict.fromkeys(("drop", "double", "crashes", "partitions", "snapshots", "resigns"), 0)

STRANGER = ReplicaKey(NodeId(70), b"s" * 16)


@pytest.fixture
def leader():
    world = World(1, Plan(**QUIET, seconds=2, observers=0)).run()
    return next(node for node in world.all() if isinstance(node.raft.role, RaftLeader))


def fetch(node, at, *, epoch=None, key=STRANGER, wait=0):
    raft, out = node.raft, Out()
    epoch = raft.epoch if epoch is None else epoch
    raft.fetch(m.fetch_request(CLUSTER, key, epoch, at, raft.high_watermark, wait, 1 << 20), "t", node.world.now, out)
    found = [fact.body for fact in out.facts if isinstance(fact, SendResponse) and fact.ticket == "t"]
    return found[0].responses[0].partitions[0] if found else None


def test_a_fetcher_behind_the_start_is_sent_to_the_snapshot(leader):
    raft = leader.raft
    of = SnapshotId(raft.high_watermark, raft.epoch)
    leader.disk.snapshot = (of, b"snapshot", raft.voters, 1)
    leader.log.drop_before(of)
    part = fetch(leader, (0, 0))
    assert (part.snapshot_id.end_offset, part.snapshot_id.epoch) == of
    assert fetch(leader, of).snapshot_id is None


def test_the_fetch_of_a_new_disk_that_needs_the_snapshot_is_labelled_for_the_specification(leader):
    """The leader no longer counts the position of the lost disk, and the specification must take that step too."""
    raft, out = leader.raft, Out([])
    of = SnapshotId(raft.high_watermark, raft.epoch)
    leader.disk.snapshot = (of, b"snapshot", raft.voters, 1)
    leader.log.drop_before(of)
    new_disk = ReplicaKey(next(node for node in raft.voters.ids if node != raft.key.id), b"n" * 16)

    raft.fetch(m.fetch_request(CLUSTER, new_disk, raft.epoch, (0, 0), 0, 0, 1 << 20), "t", leader.world.now, out)

    assert ("FetchEmpty", (new_disk,)) in [(label.action, label.witnesses) for label in out.labels]


def test_a_snapshot_is_given_by_position_and_not_beyond_its_end(leader):
    raft = leader.raft
    of = SnapshotId(raft.high_watermark, raft.epoch)
    leader.disk.snapshot = (of, b"snapshot", raft.voters, 1)

    def ask(position, snapshot=of):
        out = Out()
        request = m.snapshot_request(CLUSTER, STRANGER, raft.epoch, snapshot, position, 4)
        raft.fetch_snapshot(request, "t", leader.world.now, out)
        return out.facts[0].body.topics[0].partitions[0]

    assert bytes(ask(2).unaligned_records) == b"apsh" and ask(2).size == 8
    assert ask(8).error_code == ErrorCode.POSITION_OUT_OF_RANGE
    assert ask(0, SnapshotId(1, 1)).error_code == ErrorCode.SNAPSHOT_NOT_FOUND
