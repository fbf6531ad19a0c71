"""The sets of voters recorded in the log."""

import pytest

from odradek.core.raft import control
from odradek.core.raft.control import ControlRecord, KRaftVersionRecord, build_control
from odradek.core.raft.history import BEFORE_THE_LOG, VoterHistory
from odradek.core.raft.voters import ReplicaKey, Voter, voter_set
from odradek.core.records.batch import parse
from odradek.core.types import NodeId

SET = voter_set(Voter(ReplicaKey(NodeId(4), b"k" * 16)))
ONE = voter_set(Voter(ReplicaKey(NodeId(5), b"l" * 16)))


@pytest.fixture
def history():
    return VoterHistory(ONE, 0)


def learn(history, offset, body):
    history.learn(ControlRecord(offset, body))


def test_the_newest_set_is_in_force_from_its_append_until_it_is_cut(history):
    batch = build_control((KRaftVersionRecord(k_raft_version=1), control.voters_record(SET)), 7, 1, 0)
    history.learn_batch(batch, parse(batch))
    assert (history.current, history.current_at, history.kraft_version) == (SET, 8, 1)
    history.cut(8)
    assert (history.current, history.current_at, history.kraft_version) == (ONE, BEFORE_THE_LOG, 1)


def test_the_set_before_the_newest_may_be_in_force_until_the_newest_is_committed(history):
    learn(history, 5, control.voters_record(SET))
    learn(history, 9, control.voters_record(ONE))
    assert history.possibly_in_force(0) == history.possibly_in_force(9) == (SET, ONE)
    assert history.possibly_in_force(10) == (ONE,)


def test_what_a_snapshot_covers_is_kept_as_one_entry(history):
    learn(history, 5, control.voters_record(SET))
    learn(history, 9, control.voters_record(ONE))
    assert history.at(6)[0] == SET and history.at(5)[0] == ONE
    history.trim(8)
    assert [offset for offset, _ in history.entries] == [5, 9]
    history.begin(20, SET, 1)
    assert (history.current_at, history.kraft_version) == (19, 1)
