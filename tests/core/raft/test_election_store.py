"""The vote file, and what waits for it."""

import pytest
from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.errors import Refused
from odradek.core.raft.election_store import (
    ElectionState,
    ElectionStore,
    ElectionStored,
    decode_election,
    encode_election,
)
from odradek.core.raft.ports import ResponseDropped, SendResponse
from odradek.core.raft.voters import ReplicaKey
from odradek.core.types import NodeId

ME = ReplicaKey(NodeId(3), b"d" * 16)


@pytest.mark.parametrize("election", [ElectionState(), ElectionState(7, NodeId(2)), ElectionState(9, NodeId(-1), ME)])
def test_the_file_gives_back_what_was_written(election):
    assert decode_election(encode_election(election)) == election


def test_a_damaged_file_is_refused_and_a_missing_one_is_the_beginning():
    data = bytearray(encode_election(ElectionState(7)))
    data[5] ^= 1
    with pytest.raises(Refused):
        decode_election(bytes(data))
    assert decode_election(b"") == ElectionState()


def test_a_message_waits_for_the_newest_state_and_one_write_is_in_flight():
    election_store, out = ElectionStore(ElectionState(), 10), Out()
    election_store.set_state(ElectionState(1, voted=ME), out)
    election_store.send("first", out)
    election_store.set_state(ElectionState(2), out)
    election_store.send("second", out)
    assert len(out.effects) == 1 and out.facts == []
    election_store.stored(ElectionStored(1), out)
    assert out.facts == ["first"] and len(out.effects) == 2
    election_store.stored(ElectionStored(2), out)
    assert out.facts == ["first", "second"] and election_store.durable


def test_an_epoch_never_falls_and_a_vote_is_never_changed():
    election_store = ElectionStore(ElectionState(4, voted=ME), 10)
    with pytest.raises(AssertionError):
        election_store.set_state(ElectionState(3), Out())
    with pytest.raises(AssertionError):
        election_store.set_state(ElectionState(4, voted=ReplicaKey(NodeId(9))), Out())


def test_held_messages_are_bounded():
    election_store, out = ElectionStore(ElectionState(), 1), Out()
    election_store.set_state(ElectionState(1), out)
    election_store.send("kept", out)
    election_store.send("dropped", out)
    election_store.stored(ElectionStored(1), out)
    assert out.facts == ["kept"]


def test_only_the_response_beyond_the_bound_is_reported_as_dropped():
    election_store, out = ElectionStore(ElectionState(), 1), Out()
    election_store.set_state(ElectionState(1), out)

    election_store.send(SendResponse("kept", None), out)
    election_store.send(SendResponse("dropped", None), out)

    assert out.facts == [ResponseDropped("dropped")]


def test_what_is_withdrawn_is_never_told():
    election_store, out = ElectionStore(ElectionState(), 10), Out()
    election_store.set_state(ElectionState(1), out)
    election_store.send("an answer", out)
    election_store.send(1, out)
    election_store.withdraw(int)
    election_store.stored(ElectionStored(1), out)
    assert out.facts == ["an answer"]


def test_a_full_disk_is_tried_again():
    election_store, out = ElectionStore(ElectionState(), 1), Out()
    election_store.set_state(ElectionState(1), out)
    election_store.not_stored(out)
    assert election_store.retry and not election_store.durable
    election_store.write(out)
    election_store.stored(ElectionStored(1), out)
    assert election_store.durable


def test_an_intact_file_of_another_format_is_refused():
    body = b"?" + encode_election(ElectionState(7))[1:-4]
    with pytest.raises(Refused, match="another release"):
        decode_election(body + crc32c(body).to_bytes(4, "big"))
