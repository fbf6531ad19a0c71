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


def test_the_high_watermark_needs_a_majority(leader):
    assert leader.majority_end(THREE, A, 50) == -1
    fetch(leader, B, 30)
    assert leader.majority_end(THREE, A, 50) == 30
    assert leader.majority_end(THREE, A, 20) == 20


def test_a_wiped_voter_does_not_count(leader):
    fetch(leader, WIPED_B, 50)
    assert leader.majority_end(THREE, A, 50) == -1


def test_a_leader_that_is_removed_does_not_count_itself(leader):
    two = voter_set(Voter(B), Voter(C))
    fetch(leader, B, 30)
    assert leader.majority_end(two, A, 50) == -1
    fetch(leader, C, 20)
    assert leader.majority_end(two, A, 50) == 20


def test_a_majority_fetched_when_the_second_of_three_did(leader):
    assert leader.majority_fetched_at(THREE, A, 500) == 100
    fetch(leader, B, 30, mono=300)
    assert leader.majority_fetched_at(THREE, A, 500) == 300


def test_a_single_voter_needs_no_fetches_of_others(leader):
    assert leader.majority_fetched_at(voter_set(Voter(A)), A, 500) is None


def test_successors_are_those_with_the_longest_logs(leader):
    fetch(leader, C, 40)
    fetch(leader, B, 30)
    assert leader.successors(THREE, A) == (C, B)


def test_observers_are_bounded_and_forgotten(leader):
    one, two = (ReplicaKey(NodeId(n), b"o" * 16) for n in (8, 9))
    assert leader.record_fetch(one, THREE, 1000, Now(200, 0)) is not None
    assert leader.record_fetch(two, THREE, 1000, Now(300, 0)) is None
    assert leader.record_fetch(two, THREE, 1000, Now(5000, 0)) is not None


def test_a_replica_is_caught_up_when_it_reaches_where_the_leader_was(leader):
    position = leader.record_fetch(B, THREE, 1000, Now(200, 200))
    position.fetched(40, 50, Now(200, 200))
    assert position.caught_up_at is None
    leader.record_fetch(B, THREE, 1000, Now(300, 300))
    position.fetched(50, 60, Now(300, 300))
    assert (position.caught_up_at, position.caught_up_wall) == (200, 200)
