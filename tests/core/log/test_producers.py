"""Producer state against replay of the list of batches that are left."""

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.producers.producer_table import decode
from odradek.core.log.producers.producers import MAY_SKIP, Duplicate, Producers, after, after_control, check
from odradek.core.records.batch import CONTROL_BIT, TRANSACTIONAL_BIT, Header, parse
from tests.core.log.log_world import batch

LAST_SEQUENCE = 2**31 - 1


def header(
    at: int, producer: int, epoch: int, sequence: int, count: int = 1, *, bits: int = 0, time: int = 9
) -> Header:
    made = parse(batch(count, producer=(producer, epoch, sequence)))
    return made._replace(base_offset=at, attributes=bits, max_timestamp=time)


def replayed(headers: list[Header]) -> Producers:
    producers = Producers(10_000)
    for item in headers:
        producers.replay(item)
    return producers


class ProducersMachine(RuleBasedStateMachine):
    """Appends, cuts, snapshots: the state is always that of replay."""

    @initialize(undos=st.integers(0, 12))
    def begin(self, undos: int) -> None:
        self.log: list[Header] = []
        self.producers = Producers(undos)
        self.end = 0

    @rule(producer=st.integers(1, 30), count=st.integers(1, 4), newer=st.booleans(), control=st.booleans())
    def append(self, producer: int, count: int, newer: bool, control: bool) -> None:
        state = self.producers.get(producer)
        epoch = (state.epoch if state else 0) + newer
        sequence = 0 if state is None or newer or not state.batches else (state.batches[-1].last_sequence + 1)
        item = header(self.end, producer, epoch, sequence, count, bits=CONTROL_BIT if control else 0)
        if not control:
            assert check(item, state) is None
        self.producers.replay(item, max(0, self.end - 4))
        self.log.append(item)
        self.end = item.next_offset

    @rule(back=st.integers(0, 15))
    def undo(self, back: int) -> None:
        to = self.log[-back].base_offset if 0 < back <= len(self.log) else self.end
        before = dict(self.producers.by_id)
        if not self.producers.undo(to):
            assert to < self.producers.floor
            assert self.producers.by_id == before
            return
        self.log = [item for item in self.log if item.base_offset < to]
        self.end = to

    @rule()
    def a_retry_is_recognised(self) -> None:
        for item in self.log[-1:]:
            state = self.producers.get(item.producer_id)
            if state is None or item.attributes & CONTROL_BIT:
                continue
            assert check(item, state) == Duplicate(item.base_offset, item.last_offset, item.max_timestamp)

    @rule()
    def snapshot(self) -> None:
        assert decode(self.producers.table.encode(self.end)) == (self.end, self.producers.by_id)

    @invariant()
    def equals_replay(self) -> None:
        if not hasattr(self, "log"):
            return
        expected = replayed(self.log)
        assert self.producers.by_id == expected.by_id
        if self.log and self.log[-1].base_offset >= self.producers.floor:
            assert self.producers.at(self.log[-1].base_offset) == replayed(self.log[:-1]).by_id


ProducersMachine.TestCase.settings = settings(max_examples=60, stateful_step_count=30, deadline=None)
test_the_state_is_that_of_replay = ProducersMachine.TestCase


def code_of(item: Header, producers: Producers) -> ErrorCode:
    with pytest.raises(Refused) as refused:
        check(item, producers.get(item.producer_id))
    return refused.value.code


def test_gaps_old_epochs_and_new_epochs_that_do_not_begin_at_zero_are_refused() -> None:
    known = replayed([header(0, 1, 5, 0, 2)])
    assert code_of(header(2, 1, 5, 3), known) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert code_of(header(2, 1, 4, 2), known) is ErrorCode.INVALID_PRODUCER_EPOCH
    assert code_of(header(2, 1, 6, 2), known) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert check(header(2, 1, 6, 0), known.get(1)) is None
    assert check(header(2, 1, 5, 2), known.get(1)) is None


def test_a_producer_without_state_may_begin_anywhere() -> None:
    assert check(header(0, 1, 0, 77), None) is None


def test_five_batches_are_remembered_and_the_sixth_is_a_gap() -> None:
    known = replayed([header(i, 1, 0, i) for i in range(6)])
    assert [check(header(9, 1, 0, i), known.get(1)) for i in (1, 5)] == [Duplicate(1, 1, 9), Duplicate(5, 5, 9)]
    assert code_of(header(9, 1, 0, 0), known) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_a_retry_with_another_last_sequence_is_no_retry() -> None:
    known = replayed([header(0, 1, 0, 0, 3)])
    assert code_of(header(3, 1, 0, 0, 2), known) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_sequences_wrap_to_zero() -> None:
    known = replayed([header(0, 1, 0, LAST_SEQUENCE)])
    assert check(header(1, 1, 0, 0), known.get(1)) is None
    inside = replayed([header(0, 1, 0, LAST_SEQUENCE - 1, 4)])
    assert check(header(4, 1, 0, 2), inside.get(1)) is None


def test_a_marker_ends_the_transaction_and_a_newer_epoch_forgets_the_batches() -> None:
    open_one = after(header(4, 1, 0, 0, bits=TRANSACTIONAL_BIT), 4, None)
    assert open_one.txn_first == 4
    again = after(header(5, 1, 0, 1, bits=TRANSACTIONAL_BIT), 5, open_one)
    assert again.txn_first == 4
    same = after_control(header(6, 1, 0, -1), again)
    assert (same.txn_first, same.batches) == (-1, again.batches)
    newer = after_control(header(6, 1, 1, -1), again)
    assert (newer.epoch, newer.batches) == (1, ())


def test_the_earliest_open_transaction_is_known_and_a_new_start_moves_it() -> None:
    known = replayed([header(4, 1, 0, 0, bits=TRANSACTIONAL_BIT), header(7, 2, 0, 0, bits=TRANSACTIONAL_BIT)])
    assert known.txns.last_stable_offset(8) == 4
    known.cut_start(5)
    assert known.txns.last_stable_offset(8) == 5
    assert replayed([header(0, 1, 0, 0)]).txns.last_stable_offset(1) == 1


def test_producers_unused_for_longest_are_forgotten_first_and_none_in_a_transaction() -> None:
    known = replayed([header(0, 1, 0, 0, bits=TRANSACTIONAL_BIT), *(header(i, i, 0, 0) for i in range(2, 40))])
    assert known.forget_oldest(30) == 30
    assert sorted(known.by_id) == [1, *range(32, 40)]
    assert known.forget_oldest(30) == 8
    assert list(known.by_id) == [1]


def test_a_cut_brings_back_no_producer_that_was_forgotten() -> None:
    known = replayed([header(0, 1, 0, 0), header(1, 2, 0, 0), header(2, 1, 0, 1), header(3, 2, 0, 1)])
    known.forget_oldest(1)
    assert known.undo(2)
    assert known.by_id == replayed([header(1, 2, 0, 0)]).by_id


def test_only_quiet_producers_expire() -> None:
    known = replayed([header(0, 1, 0, 0, time=5), header(1, 2, 0, 0, time=50)])
    open_one = header(2, 3, 0, 0, bits=TRANSACTIONAL_BIT, time=5)
    known.replay(open_one)
    assert known.expire(50) == 1
    assert list(known.by_id) == [2, 3]


def test_states_since_what_is_written_can_always_be_undone() -> None:
    producers = Producers(0)
    for i in range(20):
        producers.replay(header(i, 1, 0, i), written=5)
    assert producers.floor <= 5
    assert producers.undo(5)
    assert producers.by_id == replayed([header(i, 1, 0, i) for i in range(5)]).by_id


def test_states_below_the_high_watermark_are_not_kept() -> None:
    producers = Producers(1024)
    for i in range(20):
        producers.replay(header(i, 1, 0, i), written=i, committed=i - 3)
    assert (producers.floor, len(producers._undo)) == (16, 4)
    assert producers.undo(17)
    assert producers.by_id == replayed([header(i, 1, 0, i) for i in range(17)]).by_id


def repaired(count):
    """Return the state of a producer with `count` batches, from sequence 10 on, after a repair."""
    known = replayed([header(at, 1, 0, 10 + at) for at in range(count)]).get(1)
    return known._replace(batches=(MAY_SKIP, *known.batches))


def test_after_a_repair_a_retry_is_recognised_and_an_older_batch_refused():
    assert check(header(0, 1, 0, 10), repaired(5)) == Duplicate(0, 0, 9)
    with pytest.raises(Refused, match="sequence 9, expected 15"):
        check(header(0, 1, 0, 9), repaired(5))


@pytest.mark.parametrize("count", range(1, 6))
def test_after_a_repair_only_the_next_batch_may_skip_sequences(count):
    skipping = header(30, 1, 0, 40)

    assert check(skipping, repaired(count)) is None
    with pytest.raises(Refused, match="sequence 50, expected 41"):
        check(header(31, 1, 0, 50), after(skipping, 30, repaired(count)))
