"""Consecutive fetches: when the next one is sent, and which fetch each answer belongs to."""

from typing import Any

import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Note
from odradek.core.errors import ErrorCode
from odradek.core.log.facts import LogMoved, StartDurable
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.fetcher import ARRIVING_MS, Fetcher, ReplicaRequester
from odradek.core.replica.follower import Follower
from odradek.core.types import MS, Now, TopicPartition
from odradek.core.wire.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData
from tests.core.log.log_world import World
from tests.core.replica.replica_bench import CONFIG, ME
from tests.core.replica.test_follower import records

A, B = TopicPartition(b"a" * 16, 0), TopicPartition(b"b" * 16, 0)


class Pair:
    """A fetcher with two partitions; what it asks stays here until it is answered."""

    def __init__(self) -> None:
        self.world = World(3).boot()
        self.asked: list[FetchRequest] = []
        self.askers: list[ReplicaRequester] = []
        self.member = ReplicaContext(ME, {}, CONFIG)
        self.fetcher = Fetcher(self.member, self)
        self.followers = {}
        for at in (A, B):
            log = self.world.create(at.topic_id.hex())
            self.followers[at] = Follower(at, "t", log, 4, self.member, self)
            self.fetcher.follow(self.followers[at])
        self.fetcher.fetch_if_due(self.world.now, Out())

    def send_request(
        self, body: FetchRequest, timeout_ms: int, requester: ReplicaRequester, now: Now, out: Out
    ) -> None:
        self.asked.append(body)
        self.askers.append(requester)

    def send_plain_fetch(self, *arguments: Any) -> bool:
        return False  # The fetcher then sends a message object.

    def expect_read(self, reader: object) -> Any:
        raise AssertionError("nothing is cut here")

    def answer(self, *data: tuple[TopicPartition, PartitionData], code: int = 0, session: int = 9) -> None:
        """Also performs what follows, but for syncs that are under way."""
        topics = tuple([FetchableTopicResponse(topic_id=at.topic_id, partitions=(batch,)) for at, batch in data])
        body = FetchResponse(error_code=code, session_id=session, responses=topics)
        self.step(lambda requester, out: requester.on_response(body, self.world.now, out))

    def step(self, act: Any) -> None:
        out = Out()
        act(self.askers.pop(0), out)
        self.world.take(out)

    def moved(self) -> None:
        """Tell what the logs have said."""
        self.world.run()
        facts, self.world.facts = self.world.facts, []
        for fact in facts:
            if isinstance(fact, LogMoved | StartDurable):
                follower = next(follower for follower in self.followers.values() if follower.log.name == fact.name)
                self.fetcher.moved(follower, self.world.now, Out())

    def pass_time(self, ms: int) -> None:
        self.world.pass_time(ms)
        deadline = self.fetcher.deadline
        if deadline is not None and deadline <= self.world.now.mono:
            self.fetcher.wake(self.world.now, Out())

    @property
    def last(self) -> dict[bytes, int]:
        return {topic.topic_id[:1]: topic.partitions[0].fetch_offset for topic in self.asked[-1].topics}


def data(**more: Any) -> PartitionData:
    more.setdefault("high_watermark", 0)
    return PartitionData(partition_index=0, **more)


def test_a_partition_that_is_not_safe_in_time_holds_no_other_back() -> None:
    pair = Pair()
    pair.answer((A, data(records=records(0))), (B, data()))
    pair.pass_time(CONFIG.fetch_wait_ms)
    assert [topic.topic_id[:1] for topic in pair.asked[-1].forgotten_topics_data] == [b"a"]
    pair.answer()
    pair.moved()
    pair.answer()
    assert pair.last == {b"a": 2}


def test_a_leader_that_is_no_longer_followed_is_forgotten() -> None:
    pair = Pair()
    pair.fetcher.leave(A)
    pair.answer((A, data(records=records(0))), (B, data()))
    assert pair.followers[A].log.end == 0
    assert [topic.topic_id[:1] for topic in pair.asked[-1].forgotten_topics_data] == [b"a"]
    pair.fetcher.leave(B)
    pair.answer()
    assert pair.askers == []


def test_a_lost_answer_is_followed_by_a_rest_and_a_new_session() -> None:
    pair = Pair()
    pair.answer((A, data()), (B, data()))
    pair.step(lambda requester, out: requester.on_no_response("closed", pair.world.now, out))
    assert pair.askers == []
    pair.pass_time(20)
    assert (pair.asked[-1].session_id, pair.asked[-1].session_epoch, pair.last) == (9, 0, {b"a": 0, b"b": 0})


def test_a_partition_that_is_followed_anew_does_not_wait_for_the_last_fetch_to_end() -> None:
    pair = Pair()
    pair.answer((A, data()), (B, data()))
    pair.fetcher.leave(B)
    pair.fetcher.fetch_if_due(pair.world.now, Out())
    assert len(pair.askers) == 1
    for epoch in (5, 6):
        pair.fetcher.follow(Follower(B, "t", pair.followers[B].log, epoch, pair.member, pair))
        pair.fetcher.fetch_if_due(pair.world.now, Out())
        assert (len(pair.askers), pair.last) == (2, {b"b": 0})
    assert pair.asked[-1].topics[0].partitions[0].current_leader_epoch == 5


def test_records_that_come_twice_are_not_waited_for() -> None:
    """The leader had answered the first of two fetches with them when it read the second."""
    pair = Pair()
    pair.answer((A, data()), (B, data()))
    pair.followers[B] = Follower(B, "t", pair.followers[B].log, 5, pair.member, pair)
    pair.fetcher.follow(pair.followers[B])
    pair.fetcher.fetch_if_due(pair.world.now, Out())
    assert len(pair.asked) == 3
    pair.answer((A, data(records=records(0))))
    pair.moved()
    pair.answer((A, data(records=records(0))), (B, data()))
    assert (len(pair.asked), pair.last) == (4, {b"a": 2})


def test_an_answer_to_an_earlier_fetch_is_not_about_what_was_asked_since() -> None:
    pair = Pair()
    pair.answer((A, data()))
    pair.fetcher.leave(A)
    pair.answer()
    pair.fetcher.follow(pair.followers[A])
    pair.fetcher.fetch_if_due(pair.world.now, Out())
    assert len(pair.askers) == 2
    pair.answer((A, data(error_code=ErrorCode.FENCED_LEADER_EPOCH)))
    assert not pair.followers[A].fenced
    pair.answer((A, data(error_code=ErrorCode.FENCED_LEADER_EPOCH)))
    assert pair.followers[A].fenced


def test_that_records_are_deleted_is_said_at_once() -> None:
    pair = Pair()
    pair.answer((A, data(records=records(0))), (B, data()))
    pair.moved()
    pair.answer((A, data(high_watermark=2, log_start_offset=1)))
    assert (len(pair.askers), pair.last) == (1, {}), "a power cut would still bring them back"
    pair.moved()
    assert len(pair.askers) == 2
    assert pair.asked[-1].topics[0].partitions[0].log_start_offset == 1


def test_a_leader_that_keeps_no_session_is_noted_once() -> None:
    pair, out = Pair(), Out()
    for _ in range(3):
        pair.askers.pop(0).on_response(FetchResponse(session_id=0), pair.world.now, out)

    notes = [effect.text for effect in out.effects if isinstance(effect, Note)]
    assert notes == ["the leader keeps no fetch session, partitions take turns"]


@pytest.mark.parametrize(("progress_ago_ms", "in_flight"), [(1000, 1), (ARRIVING_MS, 2)])
def test_no_second_fetch_is_sent_while_a_long_response_arrives(progress_ago_ms: int, in_flight: int) -> None:
    pair = Pair()
    pair.fetcher.leave(B)
    pair.answer((A, data()))
    pair.pass_time(2000)
    pair.fetcher.on_progress(100_000, pair.world.now)
    pair.pass_time(progress_ago_ms)

    pair.fetcher.follow(pair.followers[B])
    pair.fetcher.fetch_if_due(pair.world.now, Out())

    assert len(pair.askers) == in_flight


def test_a_partition_that_backs_off_between_two_fetches_is_fetched_again() -> None:
    """A truncation that has waited for the disk backs off if compaction has rewritten the log meanwhile."""
    pair = Pair()
    follower, backoff_ms = pair.followers[A], 100
    follower.truncate_to = 0
    pair.answer((A, PartitionData()))
    assert [topic.topic_id for topic in pair.asked[-1].forgotten_topics_data] == [A.topic_id]

    follower.truncate_to = None
    follower.backoff_until = pair.world.now.mono + backoff_ms * MS
    pair.fetcher.moved(follower, pair.world.now, Out())
    pair.pass_time(backoff_ms)

    assert [topic.topic_id for topic in pair.asked[-1].topics] == [A.topic_id]
