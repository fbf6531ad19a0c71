"""The vote file, and what waits for it."""

import pytest
from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.errors import Refused
from odradek.core.raft.ballot import Ballot, ElectionStored, VoteState, decode_election, encode_election
from odradek.core.raft.ports import ResponseDropped, SendResponse
from odradek.core.raft.voters import ReplicaKey
from odradek.core.types import NodeId

ME = ReplicaKey(NodeId(3), b"d" * 16)


@pytest.mark.parametrize("election", [VoteState(), VoteState(7, NodeId(2)), VoteState(9, NodeId(-1), ME)])
def test_the_file_gives_back_what_was_written(election):
    assert decode_election(encode_election(election)) == election


def test_a_damaged_file_is_refused_and_a_missing_one_is_the_beginning():
    data = bytearray(encode_election(VoteState(7)))
    data[5] ^= 1
    with pytest.raises(Refused):
        decode_election(bytes(data))
    assert decode_election(b"") == VoteState()


def test_a_message_waits_for_the_newest_state_and_one_write_is_in_flight():
    ballot, out = Ballot(VoteState(), 10), Out()
    ballot.set_state(VoteState(1, voted=ME), out)
    ballot.send("first", out)
    ballot.set_state(VoteState(2), out)
    ballot.send("second", out)
    assert len(out.effects) == 1 and out.facts == []
    ballot.stored(ElectionStored(1), out)
    assert out.facts == ["first"] and len(out.effects) == 2
    ballot.stored(ElectionStored(2), out)
    assert out.facts == ["first", "second"] and ballot.durable


def test_an_epoch_never_falls_and_a_vote_is_never_changed():
    ballot = Ballot(VoteState(4, voted=ME), 10)
    with pytest.raises(AssertionError):
        ballot.set_state(VoteState(3), Out())
    with pytest.raises(AssertionError):
        ballot.set_state(VoteState(4, voted=ReplicaKey(NodeId(9))), Out())


def test_held_messages_are_bounded():
    ballot, out = Ballot(VoteState(), 1), Out()
    ballot.set_state(VoteState(1), out)
    ballot.send("kept", out)
    ballot.send("dropped", out)
    ballot.stored(ElectionStored(1), out)
    assert out.facts == ["kept"]


def test_only_the_response_beyond_the_bound_is_reported_as_dropped():
    ballot, out = Ballot(VoteState(), 1), Out()
    ballot.set_state(VoteState(1), out)

    ballot.send(SendResponse("kept", None), out)
    ballot.send(SendResponse("dropped", None), out)

    assert out.facts == [ResponseDropped("dropped")]


def test_what_is_withdrawn_is_never_told():
    ballot, out = Ballot(VoteState(), 10), Out()
    ballot.set_state(VoteState(1), out)
    ballot.send("an answer", out)
    ballot.send(1, out)
    ballot.withdraw(int)
    ballot.stored(ElectionStored(1), out)
    assert out.facts == ["an answer"]


def test_a_full_disk_is_tried_again():
    ballot, out = Ballot(VoteState(), 1), Out()
    ballot.set_state(VoteState(1), out)
    ballot.not_stored(out)
    assert ballot.retry and not ballot.durable
    ballot.write(out)
    ballot.stored(ElectionStored(1), out)
    assert ballot.durable


def test_an_intact_file_of_another_format_is_refused():
    body = b"?" + encode_election(VoteState(7))[1:-4]
    with pytest.raises(Refused, match="another release"):
        decode_election(body + crc32c(body).to_bytes(4, "big"))
