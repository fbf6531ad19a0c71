"""The sparse index against a plain list of entries."""

from bisect import bisect_right

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from odradek.core.log.segments.index import Index, IndexEntry, Summary, decode, encode

SUMMARY = Summary(0, 999, 99, 1, 2, 3, 4)


def index(*entries: tuple[int, int, int]) -> Index:
    made = Index(0)
    for entry in entries:
        made.add(*entry)
    return made


class IndexMachine(RuleBasedStateMachine):
    """Entries added at the end, learned anywhere, cut off, stored and taken again."""

    @initialize()
    def begin(self) -> None:
        self.index = Index(0)
        self.model = [IndexEntry(0, 0, -1)]
        self.stored: tuple[bytes, list[IndexEntry]] | None = None

    @rule(by=st.integers(1, 9), time=st.integers(0, 5))
    def add(self, by: int, time: int) -> None:
        last = self.model[-1]
        entry = IndexEntry(last.offset + by, last.position + 10 * by, last.time + time)
        self.index.add(*entry)
        self.model.append(entry)

    @rule(at=st.integers(0, 60), interval=st.integers(1, 30), late=st.booleans())
    def learn(self, at: int, interval: int, late: bool) -> None:
        """As a reader does: the position and the offset agree (ten bytes a record), the time may be a bound only."""
        position = 10 * at
        near = any(0 <= entry.position - position < interval for entry in self.model) or any(
            0 <= position - entry.position < interval for entry in self.model
        )
        before = [entry for entry in self.model if entry.position < position]
        after = [entry for entry in self.model if entry.position > position]
        time = (before[-1].time if before else -1) if not (late and after) else after[0].time
        self.index.learn(at, position, time, interval)
        if not near:
            self.model.append(IndexEntry(at, position, time))
            self.model.sort()

    @rule(at=st.integers(0, 60))
    def cut(self, at: int) -> None:
        self.index.cut(10 * at)
        self.model = self.model[:1] + [entry for entry in self.model[1:] if entry.position < 10 * at]
        self.stored = None

    @rule()
    def store(self) -> None:
        self.stored = encode(SUMMARY, self.index), list(self.model)

    @rule()
    def forget_and_take(self) -> None:
        if self.stored is None:
            return
        data, known = self.stored
        found = decode(data)
        assert found is not None
        assert found[0] == SUMMARY
        self.index.take(found[1])
        self.model = known + [entry for entry in self.model if entry.position > known[-1].position]

    @invariant()
    def lookups_agree(self) -> None:
        if not hasattr(self, "model"):
            return
        model = self.model
        assert [self.index.entry(i) for i in range(len(self.index))] == model
        for goal in range(0, 70, 7):
            assert self.index.floor(goal) == [entry for entry in model if entry.offset <= goal][-1]
            assert self.index.at_position(10 * goal) == [entry for entry in model if entry.position <= 10 * goal][-1]
            behind = [entry.position for entry in model if entry.position > 10 * goal]
            assert self.index.after(10 * goal) == (behind[0] if behind else None)
            fits = [entry for entry in model if entry.position <= 10 * goal and entry.offset <= goal // 2]
            assert self.index.floor_position(10 * goal, goal // 2) == (fits[-1].position, fits[-1].offset)
            earlier = [entry for entry in model if entry.time < goal]
            assert self.index.before_time(goal) == earlier[-1]


IndexMachine.TestCase.settings = settings(max_examples=40, stateful_step_count=25, deadline=None)
test_an_index_is_a_list_of_entries = IndexMachine.TestCase


def test_an_index_file_is_believed_whole_or_not_at_all() -> None:
    data = encode(SUMMARY, index((5, 50, 7)))
    assert decode(data) is not None
    assert [decode(data[:size]) for size in range(len(data))] == [None] * len(data)
    for at in range(0, len(data), 7):
        spoiled = bytearray(data)
        spoiled[at] ^= 4
        assert decode(bytes(spoiled)) is None


def test_a_time_search_begins_before_the_first_record_that_is_late_enough() -> None:
    made = index((10, 100, 5), (20, 200, 5), (30, 300, 9))
    assert [made.before_time(time).offset for time in (0, 5, 6, 9, 10)] == [0, 0, 20, 20, 30]


def test_learned_entries_keep_their_distance() -> None:
    made = index((10, 100, 1))
    made.learn(11, 110, 1, 20)
    made.learn(9, 90, 1, 20)
    made.learn(5, 50, 1, 20)
    assert list(made.positions) == [0, 50, 100]
    assert bisect_right(made.times, 1) == 3
