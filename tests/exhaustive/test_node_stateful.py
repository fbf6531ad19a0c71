"""A whole node against a small model: whatever clients do and however often it restarts, each answer is the predicted
one.

The model knows no batches, files, sessions or records of metadata: a partition is a list of values and a start.
"""

from typing import Any

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test

from odradek.core.errors import ErrorCode
from tests.support.exchanges import (
    EARLIEST,
    LATEST,
    batch,
    booted,
    commit,
    committed,
    creation,
    delete_records,
    deletion,
    fetch,
    fetched_records,
    fetching,
    find,
    init_producer,
    listed,
    produce,
    read_all,
)
from tests.support.lab import Lab

NAMES = ("a", "b")
GROUPS = ("g", "h")
PARTITIONS = 2
NAME, GROUP, PRODUCER = st.sampled_from("aaab"), st.sampled_from(GROUPS), st.integers(0, 1)
INDEX = st.sampled_from([0, 0, 0, 1, 1, PARTITIONS])
NEAR = st.tuples(st.sampled_from(["start", "middle", "end"]), st.sampled_from([0, 0, 0, 1, -1, 3]))
"""A place in a partition, wherever that is: an anchor and a distance from it."""
UNKNOWN = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


class Partition:
    """Every value ever written, the first that is still there, and what each producer wrote last."""

    def __init__(self) -> None:
        self.values: list[bytes] = []
        self.start = 0
        self.last: dict[int, tuple[int, int, int]] = {}
        """Base sequence, base offset and count of each producer's last batch."""

    @property
    def end(self) -> int:
        return len(self.values)


class Reader:
    """A consumer with an incremental session: what it wants, where it is, and what it was told of each partition."""

    def __init__(self) -> None:
        self.session = 0
        self.epoch = 0
        self.at: dict[tuple[str, int], int] = {}
        self.named: set[tuple[str, int]] = set()
        self.marks: dict[tuple[str, int], tuple[int, int]] = {}


class Node(RuleBasedStateMachine):
    @initialize()
    def boots(self) -> None:
        self.lab, self.client = booted(config={"offsets.topic.num.partitions": "2"})
        self.topics: dict[str, list[Partition]] = {}
        self.offsets: dict[tuple[str, str, int], int] = {}
        self.producers = [init_producer(self.client), init_producer(self.client)]
        self.written = 0
        self.reader = Reader()
        self.reader.at = {(name, index): 0 for name in NAMES for index in range(PARTITIONS)}
        find(self.client, "g")
        self.creates("a")

    def partition(self, name: str, index: int) -> Partition | None:
        parts = self.topics.get(name, [])
        return parts[index] if index < len(parts) else None

    def offset(self, name: str, index: int, near: tuple[str, int]) -> int:
        part = self.partition(name, index) or Partition()
        anchors = {"start": part.start, "middle": (part.start + part.end) // 2, "end": part.end}
        return max(0, anchors[near[0]] + near[1])

    def new_values(self, count: int) -> list[bytes]:
        self.written += count
        return [b"%d" % number for number in range(self.written - count, self.written)]

    # Topics ------------------------------------------------------------------------------------------------------

    @rule(name=NAME)
    def creates(self, name: str) -> None:
        code = self.client.request(creation(name, PARTITIONS)).topics[0].error_code
        assert code == (ErrorCode.TOPIC_ALREADY_EXISTS if name in self.topics else 0)
        self.topics.setdefault(name, [Partition() for _ in range(PARTITIONS)])

    @rule(name=NAME, really=st.sampled_from([True, False, False, False]))
    def deletes(self, name: str, really: bool) -> None:
        if not really:
            return
        code = self.client.request(deletion(name)).responses[0].error_code
        assert code == (0 if self.topics.pop(name, None) else UNKNOWN)
        # The groups that have read the topic begin at 0 in the next one of its name.
        readers = [group for group, topic, _ in self.offsets if topic == name]
        self.offsets |= {(group, name, index): 0 for group in readers for index in range(PARTITIONS)}

    # Writing -----------------------------------------------------------------------------------------------------

    @rule(name=NAME, index=INDEX, count=st.integers(1, 4))
    def writes(self, name: str, index: int, count: int) -> None:
        part, values = self.partition(name, index), self.new_values(count)
        answer = produce(self.client, name, batch(*values), index)
        if part is None:
            assert answer.error_code == UNKNOWN
            return
        assert (answer.error_code, answer.base_offset) == (0, part.end)
        part.values += values

    @rule(name=NAME, index=INDEX, who=PRODUCER, count=st.integers(1, 4))
    def writes_the_next_of_a_producer(self, name: str, index: int, who: int, count: int) -> None:
        part, values = self.partition(name, index), self.new_values(count)
        sequence, _, before = (0, 0, 0) if part is None else part.last.get(who, (0, 0, 0))
        answer = self.sequenced(name, index, who, sequence + before, values)
        if part is None:
            assert answer.error_code == UNKNOWN
            return
        assert (answer.error_code, answer.base_offset) == (0, part.end)
        part.last[who] = (sequence + before, part.end, count)
        part.values += values

    @rule(name=NAME, index=INDEX, who=PRODUCER)
    def repeats_the_last_of_a_producer(self, name: str, index: int, who: int) -> None:
        part = self.partition(name, index)
        if part is None or who not in part.last:
            return
        sequence, base, count = part.last[who]
        answer = self.sequenced(name, index, who, sequence, part.values[base : base + count])
        assert (answer.error_code, answer.base_offset) == (0, base)

    @rule(name=NAME, index=INDEX, who=PRODUCER, gap=st.integers(1, 3))
    def leaves_out_some_of_a_producer(self, name: str, index: int, who: int, gap: int) -> None:
        part = self.partition(name, index)
        if part is None or who not in part.last:
            return
        sequence, _, count = part.last[who]
        answer = self.sequenced(name, index, who, sequence + count + gap, [b"never"])
        assert answer.error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER

    def sequenced(self, name: str, index: int, who: int, sequence: int, values: list[bytes]) -> Any:
        data = batch(*values, producer_id=self.producers[who], producer_epoch=0, base_sequence=sequence)
        return produce(self.client, name, data, index)

    @rule(name=NAME, index=INDEX, near=NEAR, all_of_it=st.booleans())
    def deletes_records(self, name: str, index: int, near: tuple[str, int], all_of_it: bool) -> None:
        to = -1 if all_of_it else self.offset(name, index, near)
        part = self.partition(name, index)
        answer = delete_records(self.client, name, to, index)
        if part is None:
            assert answer.error_code == UNKNOWN
            return
        if to > part.end:
            assert answer.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
            return
        part.start = max(part.start, part.end if to == -1 else to)
        assert (answer.error_code, answer.low_watermark) == (0, part.start)

    # Reading -----------------------------------------------------------------------------------------------------

    @rule(name=NAME, index=INDEX, near=NEAR)
    def reads(self, name: str, index: int, near: tuple[str, int]) -> None:
        offset = self.offset(name, index, near)
        part = self.partition(name, index)
        data = fetch(self.client, name, offset, index)
        if part is None:
            assert data.error_code == UNKNOWN
        elif not part.start <= offset <= part.end:
            assert data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        else:
            found = [(record.offset, record.value) for record in fetched_records(data) if record.offset >= offset]
            assert found == list(enumerate(part.values))[offset:]
            assert (data.error_code, data.high_watermark, data.log_start_offset) == (0, part.end, part.start)

    @rule(name=NAME, index=INDEX)
    def asks_where_it_begins_and_ends(self, name: str, index: int) -> None:
        part = self.partition(name, index)
        found = [listed(self.client, name, when, index) for when in (EARLIEST, LATEST)]
        if part is None:
            assert [result.error_code for result in found] == [UNKNOWN, UNKNOWN]
        else:
            assert [(result.error_code, result.offset) for result in found] == [(0, part.start), (0, part.end)]

    @rule(name=NAME, index=INDEX, near=NEAR)
    def the_reader_seeks(self, name: str, index: int, near: tuple[str, int]) -> None:
        self.reader.at[name, index] = self.offset(name, index, near)
        self.reader.named.add((name, index))

    @rule()
    def the_reader_fetches(self) -> None:
        reader = self.reader
        named = sorted(reader.named) if reader.session else sorted(reader.at)
        body = fetching("", session=(reader.session, reader.epoch))
        topics = []
        for name in NAMES:
            wanted = [(index, reader.at[name, index]) for topic, index in named if topic == name]
            topics += fetching(name, *wanted).topics
        body.topics = tuple(topics)
        answer = self.client.request(body, 12)
        assert (answer.error_code, answer.session_id > 0) == (0, True)
        reader.session, reader.epoch = answer.session_id, reader.epoch + 1
        reader.named.clear()
        news = {(topic.topic, part.partition_index): part for topic in answer.responses for part in topic.partitions}
        for where, at in list(reader.at.items()):
            self.the_reader_knows(where, at, news.get(where))

    def the_reader_knows(self, where: tuple[str, int], at: int, data: Any) -> None:
        """One partition after a fetch: whether the response had it or not, the reader's state is right."""
        reader, part = self.reader, self.partition(*where)
        if part is None:
            assert data.error_code == UNKNOWN
        elif not part.start <= at <= part.end:
            assert data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        elif at < part.end:
            found = [record for record in fetched_records(data) if record.offset >= at]
            assert [record.value for record in found] == part.values[at:]
            reader.at[where] = part.end
            reader.named.add(where)
        else:
            assert data is None or (data.error_code, fetched_records(data)) == (0, [])
        if data is not None:
            reader.marks[where] = (data.high_watermark, data.log_start_offset)
        if part is not None and (data is None or not data.error_code):
            assert reader.marks[where] == (part.end, part.start)

    # Offsets -----------------------------------------------------------------------------------------------------

    @rule(group=GROUP, name=NAME, index=st.integers(0, PARTITIONS - 1), offset=st.integers(0, 99))
    def commits(self, group: str, name: str, index: int, offset: int) -> None:
        code = commit(self.client, group, name, offset, index)
        assert code == (0 if name in self.topics else UNKNOWN)
        if name in self.topics:
            self.offsets[group, name, index] = offset

    @rule(group=GROUP, name=NAME, index=st.integers(0, PARTITIONS - 1))
    def asks_what_was_committed(self, group: str, name: str, index: int) -> None:
        answer = committed(self.client, group, name, index)
        expected = self.offsets.get((group, name, index), -1) if name in self.topics else -1
        assert (answer.error_code, answer.committed_offset) == (0, expected)

    # The world ---------------------------------------------------------------------------------------------------

    @rule(cleanly=st.booleans())
    def restarts(self, cleanly: bool) -> None:
        files = self.lab.stop() if cleanly else {name: bytearray(data) for name, data in self.lab.files.items()}
        mono, wall = self.lab.mono, self.lab.wall
        self.lab = Lab(files=files, config={"offsets.topic.num.partitions": "2"})
        self.lab.mono, self.lab.wall = mono, wall
        self.client = self.lab.boot().connect()
        self.reader.session = self.reader.epoch = 0
        self.reader.named.clear()

    @rule(ms=st.sampled_from([1, 60, 10_000, 400_000]))
    def time_passes(self, ms: int) -> None:
        self.lab.sleep(ms)
        if self.client.is_closed:
            self.client = self.lab.connect()

    @invariant()
    def it_lives_and_nobody_waits(self) -> None:
        assert self.lab.halted is None
        assert not self.lab.node.broker.parked

    def teardown(self) -> None:
        if not hasattr(self, "lab"):
            return
        for name, parts in self.topics.items():
            for index, part in enumerate(parts):
                assert read_all(self.client, name, index, part.start) == part.values[part.start :]


def test_every_answer_of_a_node_is_the_predicted_one_whatever_happens() -> None:
    run_state_machine_as_test(Node, settings=settings(max_examples=60, stateful_step_count=40, deadline=None))
