"""What a leader counts."""

import pytest

from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.voters import ReplicaKey, Voter, voter_set
from odradek.core.types import NodeId, Now

A, B, C = (ReplicaKey(NodeId(n), bytes([n]) * 16) for n in (1, 2, 3))
WIPED_B = ReplicaKey(NodeId(2), b"w" * 16)
THREE = voter_set(Voter(A), Voter(B), Voter(C))


@pytest.fixture
def leader():
    return RaftLeader(3, 10, Now(100, 1), observers_max=1)


def fetch(leader, key, end, mono=200):
    leader.record_fetch(key, THREE, 1000, Now(mono, mono)).fetched(end, 50, Now(mono, mono))


def test_a_wiped_voter_does_not_count(leader):
    fetch(leader, WIPED_B, 50)
    assert leader.majority_end(THREE, A, 50) == -1


def test_a_single_voter_needs_no_fetches_of_others(leader):
    assert leader.majority_fetched_at(voter_set(Voter(A)), A, 500) is None
