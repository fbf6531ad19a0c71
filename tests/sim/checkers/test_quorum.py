"""The rules of the quorum that are checked at each step: which answers to Vote need a durable state."""

import pytest

from odradek.core.raft.election_store import ElectionState
from odradek.core.raft.messages import vote_request
from odradek.core.raft.voters import ReplicaKey
from odradek.core.wire.quorum import VoteResponse, VoteResponsePartitionData, VoteResponseTopicData
from odradek.sim.checkers.quorum import is_kept

CANDIDATE, VOTER = ReplicaKey(1, b"1" * 16), ReplicaKey(2, b"2" * 16)


@pytest.mark.parametrize(
    ("pre", "granted", "stored", "kept"),
    [
        (True, True, ElectionState(3, 2, VOTER), True),  # Seed 8300187 of three nodes: it entered epoch 4 afterwards.
        (True, True, ElectionState(2), False),
        (False, True, ElectionState(3, voted=CANDIDATE), True),
        (False, True, ElectionState(3, voted=VOTER), False),
        (False, True, ElectionState(3), False),
        (False, True, ElectionState(2, voted=CANDIDATE), False),
        (False, False, ElectionState(3), True),
        (False, False, ElectionState(2), False),
    ],
)
def test_the_epoch_and_the_vote_of_an_answer_must_be_on_the_disk(pre, granted, stored, kept):
    told = VoteResponsePartitionData(leader_epoch=3, vote_granted=granted)
    answer = VoteResponse(topics=(VoteResponseTopicData(partitions=(told,)),))

    assert is_kept(vote_request("c", CANDIDATE, VOTER, 3, (1, 5), pre), answer, stored) is kept
