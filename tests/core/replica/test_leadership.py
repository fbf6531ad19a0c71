"""A leader is confirmed by the replicas that may succeed it, and not by answers to an older question."""

from typing import Any

import pytest

from odradek.core.effects import Note
from odradek.core.errors import ErrorCode
from odradek.core.replica import leadership
from odradek.core.replica.leadership import Leadership
from odradek.core.types import NodeId
from odradek.core.wire.fetch import FetchableTopicResponse, FetchResponse, PartitionData
from tests.core.replica.replica_bench import HERE, ME, SECOND, THIRD, Bench, Ways, state

FOLLOWS = ErrorCode.OFFSET_OUT_OF_RANGE


class Asked:
    """A leader whose leadership is asked for, and the other nodes."""

    def __init__(self, *isr: NodeId, min_isr: int = 1, replicas: int = 3) -> None:
        known = state(*isr, replicas=replicas) if replicas > 1 else None
        self.bench = Bench(state=known, min_isr=min_isr)
        self.ways = Ways()
        self.leadership = Leadership(self.ways.way_to)

    def ask(self, number: int = 1, reads: bool = False) -> list[NodeId]:
        """Ask once more, and return the nodes that were asked."""
        before = len(self.ways.asked)
        self.leadership.confirm(self.bench.leader, self.bench, number, self.bench.now, self.bench.out, reads)
        return [node for node, _ in self.ways.asked[before:]]

    def answers(self, node: NodeId, code: ErrorCode = FOLLOWS) -> None:
        data = PartitionData(partition_index=HERE.partition, error_code=code, high_watermark=-1)
        topic = FetchableTopicResponse(topic_id=HERE.topic_id, partitions=(data,))
        self.ways.askers[node].on_response(
            FetchResponse(session_id=0, responses=(topic,)), self.bench.now, self.bench.out
        )

    def later(self, ms: int) -> None:
        self.bench.ms += ms
        if self.leadership.deadline is not None and self.leadership.deadline <= self.bench.now.mono:
            self.leadership.wake(self.bench.now, self.bench.out)

    @property
    def told(self) -> Any:
        return self.bench.told


def test_a_leader_without_followers_is_confirmed_at_once() -> None:
    asked = Asked(replicas=1)
    assert asked.ask() == []
    assert asked.told == [("reached", 1)]
    assert asked.leadership.deadline is None


def test_an_answer_to_an_older_question_does_not_count() -> None:
    asked = Asked(ME, SECOND)
    assert asked.ask(1) == [SECOND]
    assert asked.ask(2) == []
    asked.answers(SECOND)
    assert asked.told == [("reached", 1)]
    assert [node for node, _ in asked.ways.asked] == [SECOND, SECOND]
    asked.answers(SECOND)
    assert asked.told == [("reached", 1), ("reached", 2)]


def test_a_replica_that_knows_a_later_epoch_ends_it() -> None:
    asked = Asked(ME, SECOND, THIRD)
    asked.ask()
    asked.answers(THIRD, ErrorCode.FENCED_LEADER_EPOCH)
    asked.answers(SECOND)
    assert asked.told == [("NOT_LEADER_OR_FOLLOWER", 1)]


@pytest.mark.parametrize("code", [ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.UNKNOWN_TOPIC_ID, ErrorCode.NONE])
def test_an_answer_that_names_no_epoch_is_asked_for_again(code: ErrorCode) -> None:
    asked = Asked(ME, SECOND)
    asked.ask()
    asked.answers(SECOND, code)
    assert asked.told == []
    asked.later(leadership.RETRY_MS)
    asked.answers(SECOND)
    assert asked.told == [("reached", 1)]


def test_a_replica_that_cannot_be_reached_is_waited_for_until_it_leaves_the_isr() -> None:
    asked = Asked(ME, SECOND, THIRD)
    asked.ask()
    asked.answers(SECOND)
    asked.ways.askers[THIRD].on_no_response("closed", asked.bench.now, asked.bench.out)
    asked.later(leadership.RETRY_MS)
    assert [node for node, _ in asked.ways.asked] == [SECOND, THIRD, THIRD]
    asked.bench.leader.apply_metadata(state(ME, SECOND, partition_epoch=1), asked.bench.now, asked.bench.out)
    asked.later(leadership.RETRY_MS)
    assert asked.told == [("reached", 1)]


def test_no_replica_is_waited_for_without_end() -> None:
    asked = Asked(ME, SECOND)
    asked.ask()
    for _ in range(leadership.CONFIRMATION_TIMEOUT_MS // leadership.RETRY_MS - 1):
        asked.later(leadership.RETRY_MS)
    assert asked.told == []
    asked.later(leadership.RETRY_MS)
    assert asked.told == [("NOT_LEADER_OR_FOLLOWER", 1)]
    assert asked.leadership.deadline is None


def test_where_the_isr_is_too_small_others_may_be_elected_and_are_asked() -> None:
    """KIP-966: a replica that left an ISR that was too small stays eligible."""
    asked = Asked(ME, min_isr=2)
    assert asked.ask() == [SECOND, THIRD]
    asked.answers(THIRD)
    assert asked.told == [], "the one that is left may get new replicas"
    asked.answers(SECOND)
    assert asked.told == [("reached", 1)]


class Session:
    heard = -1
    pokes = 0

    def in_session(self, since, now):
        return self.heard >= since

    def send_now(self, now, out):
        self.pokes += 1


@pytest.mark.parametrize(("isr", "reads"), [((ME,), True), ((ME,), False), ((ME, SECOND), True)])
def test_a_later_heartbeat_stands_in_for_replicas_out_of_sync_if_the_request_only_reads(isr, reads) -> None:
    asked, suffices = Asked(*isr, min_isr=2), reads and isr == (ME,)
    session = asked.leadership.session = Session()
    asked.ask(reads=reads)
    assert (asked.told, session.pokes) == ([], suffices)

    session.heard = asked.bench.now.mono
    asked.leadership.session_renewed(asked.bench.now, asked.bench.out)
    assert asked.told == [("reached", 1)] * suffices
    notes = [effect.text for effect in asked.bench.out.effects if type(effect) is Note]
    assert ("leadership confirmed by the controller" in notes) == suffices


@pytest.mark.parametrize("replicas", [2, 3])
def test_replicas_that_are_too_few_to_commit_need_not_answer_after_a_later_heartbeat(replicas) -> None:
    asked = Asked(ME, min_isr=2, replicas=replicas)
    session = asked.leadership.session = Session()
    for node in asked.ask()[1:]:
        asked.answers(node)
    assert (asked.told, session.pokes) == ([], 1)

    session.heard = asked.bench.now.mono
    asked.leadership.session_renewed(asked.bench.now, asked.bench.out)
    assert asked.told == [("reached", 1)]
