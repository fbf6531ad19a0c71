"""When voters may be changed."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.messages import q
from tests.core.raft.raft_world import CLUSTER, Plan, World

QUIET = dict.fromkeys(("drop", "double", "crashes", "partitions", "snapshots", "resigns"), 0)


@pytest.fixture
def leader():
    world = World(1, Plan(**QUIET, seconds=2, observers=1)).run()
    return next(node for node in world.all() if isinstance(node.raft.role, RaftLeader))


def remove(node, key):
    out = Out()
    request = q.RemoveRaftVoterRequest(cluster_id=CLUSTER, voter_id=key.id, voter_directory_id=key.directory)
    node.raft.remove_voter(request, "remove", node.world.now, out)
    return out


def add(node, key):
    out = Out()
    request = q.AddRaftVoterRequest(
        cluster_id=CLUSTER,
        timeout_ms=500,
        voter_id=key.id,
        voter_directory_id=key.directory,
        listeners=(q.AddRaftVoterRequestListener(name="C", host="h", port=1),),
    )
    node.raft.add_voter(request, "add", node.world.now, out)
    return out


def pass_ms(world, ms):
    world.agenda.go(lambda until=world.mono + ms * 10**6: world.mono > until)


def test_a_leader_that_removed_itself_leads_again_where_no_other_can():
    world = World(1, Plan(**QUIET, seconds=2, nodes=2, observers=0)).run()
    leader = next(node for node in world.all() if isinstance(node.raft.role, RaftLeader))
    heir = next(node for node in world.all() if node is not leader)
    remove(leader, leader.raft.key)
    world.admin_waits["remove"] = "remove"

    leader.feed(leader.raft.resign, leader.raft.epoch)
    world.agenda.go(lambda until=world.mono + 20 * 10**9: world.mono > until)

    assert isinstance(heir.raft.role, RaftLeader)
    assert heir.raft.voters.ids == (heir.id,)


def test_a_leader_that_removed_itself_leads_again_after_a_restart_too():
    """It does not know then what is committed, and its first set has not got it."""
    world = World(1, Plan(**QUIET, seconds=2, nodes=1, observers=1)).run()
    first, second = world.nodes[1], world.nodes[2]
    ends = (q.AddRaftVoterRequestListener(name="C", host="n2", port=second.port),)
    request = q.AddRaftVoterRequest(
        cluster_id=CLUSTER, timeout_ms=500, voter_id=2, voter_directory_id=second.disk.key.directory, listeners=ends
    )
    world.admin_waits["add"] = "add"
    first.feed(first.raft.add_voter, request, "add")
    pass_ms(world, 1000)
    first.feed(first.raft.resign, first.raft.epoch)
    pass_ms(world, 1000)
    assert isinstance(second.raft.role, RaftLeader)

    world.blocked |= {(1, 2), (2, 1)}
    world.admin_waits["remove"] = "remove"
    remove(second, second.raft.key)
    pass_ms(world, 50)
    second.crash(power=False)
    assert second.disk.batches[-1].next != first.disk.batches[-1].next
    world.heal()

    assert first.raft.voters.ids == (first.id,)
