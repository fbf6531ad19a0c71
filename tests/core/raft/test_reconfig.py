"""When voters may be changed."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.messages import q
from odradek.core.raft.ports import SendRequest, SendResponse
from odradek.core.wire.versions import ApiVersionsRequest, ApiVersionsResponse, SupportedFeatureKey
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


def code(out):
    return [fact.body.error_code for fact in out.facts if isinstance(fact, SendResponse)]


def other(node):
    return next(voter.key for voter in node.raft.voters.voters if voter.key.id != node.id)


def pass_ms(world, ms):
    world.agenda.go(lambda until=world.mono + ms * 10**6: world.mono > until)


def test_a_removal_is_in_force_at_once_and_answered_when_it_is_committed(leader):
    out = remove(leader, other(leader))
    assert len(leader.raft.voters.voters) == 2 and code(out) == []


def test_a_second_change_waits_for_the_first(leader):
    remove(leader, other(leader))
    assert code(remove(leader, other(leader))) == [ErrorCode.REQUEST_TIMED_OUT]


def test_a_new_leader_changes_nothing_before_it_has_committed_in_its_epoch(leader):
    leader.raft.role.start = leader.raft.high_watermark
    assert code(remove(leader, other(leader))) == [ErrorCode.REQUEST_TIMED_OUT]


def test_a_voter_is_removed_by_node_and_directory(leader):
    assert code(remove(leader, other(leader)._replace(directory=b"?" * 16))) == [ErrorCode.VOTER_NOT_FOUND]


def test_an_observer_becomes_a_voter_when_it_is_able_and_caught_up(leader):
    observer = leader.world.nodes[4]
    asked = [fact for fact in add(leader, observer.raft.key).facts if isinstance(fact, SendRequest)]
    assert [type(ask.body) for ask in asked] == [ApiVersionsRequest]
    features = (SupportedFeatureKey(name="kraft.version", min_version=0, max_version=1),)
    leader.raft.on_response(asked[0].token, ApiVersionsResponse(supported_features=features), leader.world.now, Out())
    assert leader.raft.voters.has(observer.raft.key)


def test_a_node_that_knows_no_reconfiguration_or_never_fetched_is_not_added(leader):
    stranger = leader.world.nodes[4].raft.key._replace(directory=b"?" * 16)
    ask = next(fact for fact in add(leader, stranger).facts if isinstance(fact, SendRequest))
    out = Out()
    leader.raft.on_response(ask.token, ApiVersionsResponse(), leader.world.now, out)
    assert code(out) == [ErrorCode.INVALID_REQUEST]


def test_a_voter_is_not_added_twice(leader):
    assert code(add(leader, other(leader))) == [ErrorCode.DUPLICATE_VOTER]


def test_a_pending_change_is_answered_when_the_leader_resigns(leader):
    remove(leader, other(leader))
    out = Out()
    leader.raft.resign(leader.raft.epoch, leader.world.now, out)
    assert ErrorCode.NOT_LEADER_OR_FOLLOWER in [
        fact.body.error_code for fact in out.facts if isinstance(fact, SendResponse) and fact.ticket == "remove"
    ]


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
