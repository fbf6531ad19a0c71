"""Which candidates get a vote."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Note
from odradek.core.errors import ErrorCode
from odradek.core.raft import messages as m
from odradek.core.raft.election_store import ElectionStored
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.ports import SendRequest, SendResponse
from odradek.core.raft.roles import Candidate, RaftFollower
from odradek.core.raft.voters import ReplicaKey, VoterSet
from odradek.core.raft.voting import REFUSES_STATIC_QUORUM, up_to_date
from tests.core.raft.raft_world import CLUSTER, Plan, World

QUIET = dict.fromkeys(("drop", "double", "crashes", "partitions", "snapshots", "resigns"), 0)


@pytest.fixture
def follower():
    world = World(1, Plan(**QUIET, seconds=2, observers=0)).run()
    node = next(node for node in world.all() if isinstance(node.raft.role, RaftFollower))
    node.other = next(other.raft.key for other in world.all() if other.id not in (node.id, node.raft.leader))
    return node


def ask(node, epoch, *, pre=False, candidate=None, last=None, voter=None, cluster=CLUSTER):
    raft = node.raft
    last = last or (raft.log.last_epoch, raft.log.end)
    request = m.vote_request(cluster, candidate or node.other, voter or raft.key, epoch, last, pre)
    out = Out()
    raft.vote(request, "t", node.world.now, out)
    return out


def answer(out):
    found = [fact.body for fact in out.facts if isinstance(fact, SendResponse)]
    return found[0].topics[0].partitions[0] if found else None


def store(node):
    out = Out()
    node.raft.stored(ElectionStored(node.raft.election_store.writing), node.world.now, out)
    return out


def test_a_vote_is_told_only_after_it_is_durable(follower):
    out = ask(follower, follower.raft.epoch + 1)
    assert answer(out) is None
    assert answer(store(follower)) is None  # the epoch; the vote itself is in the next write
    assert answer(store(follower)).vote_granted


def test_a_longer_log_of_an_older_epoch_is_not_up_to_date():
    assert not up_to_date(1, 100, 2, 10)
    assert up_to_date(3, 5, 2, 10)


@pytest.mark.parametrize(
    ("names_directory", "knows_voters", "code"),
    [(False, False, ErrorCode.INVALID_VOTER_KEY), (True, False, ErrorCode.NONE), (False, True, ErrorCode.NONE)],
)
def test_an_empty_node_votes_in_a_static_quorum_only_if_its_settings_name_voters(names_directory, knows_voters, code):
    node, candidate, *_ = World(1, Plan(**QUIET, seconds=0, observers=0)).all()
    if not knows_voters:
        node.raft.history = VoterHistory(VoterSet())
    voter = node.raft.key if names_directory else ReplicaKey(node.id)

    response = answer(ask(node, 0, pre=True, candidate=candidate.raft.key, last=(0, 0), voter=voter))

    assert (response.error_code, response.vote_granted) == (code, code == ErrorCode.NONE)


def test_an_empty_node_warns_once_that_it_refuses_a_static_quorum():
    node, candidate, *_ = World(1, Plan(**QUIET, seconds=0, observers=0)).all()
    node.raft.history = VoterHistory(VoterSet())

    first, second = [
        ask(node, 0, pre=True, candidate=candidate.raft.key, last=(0, 0), voter=ReplicaKey(node.id)) for _ in range(2)
    ]

    assert first.effects == [Note(REFUSES_STATIC_QUORUM, {"level": "warning", "candidate": candidate.id})]
    assert second.effects == []


def test_a_candidate_waits_for_no_dead_voter_once_another_rejected(follower):
    raft, now, dead = follower.raft, follower.world.now, follower.raft.leader
    raft.become_prospective(now, Out())
    raft.role.tally.count(follower.other, True)
    raft.wake(now, Out())
    assert isinstance(raft.role, Candidate)
    asked = [fact for fact in store(follower).facts if isinstance(fact, SendRequest)]

    raft.on_no_response(next(ask.token for ask in asked if ask.to == dead), now, Out(), disconnected=True)
    assert raft.role.backoff is None
    raft.role.tally.count(follower.other, False)
    raft.wake(now, Out())

    assert raft.role.backoff is not None
