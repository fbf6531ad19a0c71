"""What roles remember."""

from odradek.core.raft.roles import MAY_BECOME, Candidate, Prospective, RaftLeader, VoteTally
from odradek.core.raft.voters import ReplicaKey, Voter, voter_set
from odradek.core.types import NodeId

A, B, C = (ReplicaKey(NodeId(n), bytes([n]) * 16) for n in (1, 2, 3))
THREE = voter_set(Voter(A), Voter(B), Voter(C))


def test_a_vote_counts_once():
    tally = VoteTally()
    tally.count(A, True)
    tally.count(A, True)
    tally.count(B, False)
    tally.count(B, True)
    assert not tally.won(THREE) and not tally.lost(THREE) and not tally.is_pending(B)
    tally.count(C, False)
    assert tally.lost(THREE)


def test_a_candidate_waits_for_a_dead_voter_until_another_rejects():
    tally = VoteTally()
    tally.count(A, True)
    tally.mark_unreachable(C)
    assert not tally.lost(THREE)
    tally.count(B, False)
    assert tally.lost(THREE)


def test_a_voter_that_was_not_there_may_answer_yet():
    tally = VoteTally()
    tally.count(A, True)
    tally.mark_unreachable(C)
    tally.count(C, True)
    tally.mark_unreachable(C)
    assert tally.won(THREE) and not tally.unreachable


def test_no_node_leads_without_votes_or_runs_without_a_pre_vote():
    assert [kind for kind, ways in MAY_BECOME.items() if RaftLeader in ways] == [Candidate]
    assert [kind for kind, ways in MAY_BECOME.items() if Candidate in ways] == [Prospective]


def test_notes_name_roles_as_the_protocol_does():
    names = ["Unattached", "Follower", "Prospective", "Candidate", "Leader", "Resigned"]
    assert sorted(role.name for role in MAY_BECOME) == sorted(names)
