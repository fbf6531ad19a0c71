"""ISR changes of leaders: sent together, one request after the other, until there is an answer."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.base.facts import IsrMember, IsrProposed
from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.cluster.isr_changes import RETRY_MS, IsrChanges
from odradek.core.cluster.links import RequestFailure
from odradek.core.controller.state.image import PartitionImage, RegisteredBroker
from odradek.core.errors import ErrorCode
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, NodeId, Now
from odradek.core.wire.placement import (
    AlterPartitionRequest,
    AlterPartitionResponse,
    AlterPartitionResponsePartitionData,
    AlterPartitionResponseTopicData,
)
from tests.support.exchanges import create
from tests.support.lab import Lab

ME, OTHER = NodeId(0), NodeId(1)
EPOCH = 40


class Desk:
    """A node that leads two partitions with one in-sync follower, and the controller that it asks."""

    def __init__(self) -> None:
        self.lab = Lab().boot()
        create(self.lab.connect(), "t", 2)
        self.broker = self.lab.node.broker
        self.broker.timers = Timers()
        self.broker.controllers = self  # type: ignore[assignment]
        self.broker.metadata.image.brokers[OTHER] = RegisteredBroker(OTHER, EPOCH, b"", (), (), None, False, False, ())
        self.wishes = IsrChanges(self.broker)
        self.now = Now(self.lab.mono, 0)
        self.out = Out()
        self.asked: list[AlterPartitionRequest] = []
        for index in (0, 1):
            state = PartitionImage((ME, OTHER), (ME, OTHER), ME, self.leader(index).epoch, 1)
            self.leader(index).apply_metadata(state, self.now, self.out)

    def leader(self, index: int) -> Leader:
        return self.broker.leader_of("t", index)

    def want(self, index: int) -> IsrProposed:
        """The follower has been silent for too long: its leader asks for an ISR without it."""
        leader = self.leader(index)
        self.now = Now(self.now.mono + 60_000 * MS, 0)
        self.out.facts.clear()
        leader.review_isr(self.now, self.out)
        (wanted,) = [fact for fact in self.out.facts if isinstance(fact, IsrProposed)]
        self.wishes.propose(wanted, self.now, self.out)
        return wanted

    def send_request(self, body: Any, timeout_ms: int, requester: Any, now: Now, out: Out) -> None:
        assert requester is self.wishes
        self.asked.append(body)

    def waits(self, ms: int = 0) -> None:
        self.now = Now(self.now.mono + ms * MS, 0)
        while (due := self.broker.timers.pop_due(self.now.mono)) is not None:
            due.expire(self.now, self.out)  # type: ignore[attr-defined]

    def takes(self) -> list[int]:
        """The partitions that the only request names."""
        (body,) = self.asked
        self.asked.clear()
        return [part.partition_index for topic in body.topics for part in topic.partitions]

    def answers(self, *indexes: int, code: ErrorCode = ErrorCode.NONE, leader_epoch: int = 0) -> None:
        """The controller makes the change, or refuses it with an error code."""
        parts = tuple(
            AlterPartitionResponsePartitionData(
                partition_index=index, error_code=code, leader_epoch=leader_epoch, isr=(ME,), partition_epoch=2
            )
            for index in indexes
        )
        topic = AlterPartitionResponseTopicData(topic_id=self.broker.topics["t"].id, partitions=parts)
        self.wishes.on_response(AlterPartitionResponse(topics=(topic,)), self.now, self.out)


@pytest.fixture
def desk() -> Desk:
    return Desk()


def test_isr_changes_of_one_moment_are_sent_together(desk: Desk) -> None:
    desk.want(0)
    wanted = desk.want(1)
    desk.waits()
    (body,) = desk.asked
    assert (body.broker_id, body.broker_epoch) == (ME, desk.broker.epoch)
    assert desk.takes() == [0, 1]
    part = body.topics[0].partitions[1]
    assert (part.leader_epoch, part.partition_epoch) == (wanted.leader_epoch, wanted.partition_epoch)
    assert [(replica.broker_id, replica.broker_epoch) for replica in part.new_isr_with_epochs] == [
        (ME, desk.broker.epoch)
    ]


def test_what_is_wanted_meanwhile_waits_for_the_answer(desk: Desk) -> None:
    desk.want(0)
    desk.waits()
    assert desk.takes() == [0]
    desk.want(1)
    desk.waits(RETRY_MS)
    assert desk.asked == []
    desk.answers(0)
    desk.waits()
    assert desk.takes() == [1]


def test_an_isr_of_another_leader_epoch_is_left_to_the_metadata(desk: Desk) -> None:
    """A reassignment ended with it: the same node leads in a new epoch, and would ask for more in the old one."""
    desk.want(0)
    desk.waits()
    desk.answers(0, leader_epoch=1)
    assert (desk.leader(0).isr, desk.leader(0).partition_epoch) == ((ME, OTHER), 1)


def test_the_leader_learns_that_its_change_was_refused(desk: Desk) -> None:
    desk.want(0)
    desk.waits()
    desk.answers(0, code=ErrorCode.INELIGIBLE_REPLICA)
    assert desk.leader(0).isr == (ME, OTHER)
    assert "isr change refused" in [effect.text for effect in desk.out.effects if hasattr(effect, "text")]


def test_a_leader_that_insists_is_not_asked_for_without_a_pause(desk: Desk) -> None:
    """NOT_CONTROLLER for one partition: the leader knows more than the controller that was asked."""
    desk.want(0)
    desk.waits()
    desk.takes()
    desk.out.facts.clear()
    desk.answers(0, code=ErrorCode.NOT_CONTROLLER)
    (again,) = desk.out.facts
    desk.wishes.propose(again, desk.now, desk.out)
    desk.waits(RETRY_MS - 1)
    assert desk.asked == []
    desk.waits(1)
    assert desk.takes() == [0]


def lost(desk: Desk) -> None:
    desk.wishes.on_no_response(RequestFailure.DISCONNECTED, desk.now, desk.out)


def stale(desk: Desk) -> None:
    desk.wishes.on_response(AlterPartitionResponse(error_code=ErrorCode.STALE_BROKER_EPOCH), desk.now, desk.out)


def forgotten(desk: Desk) -> None:
    desk.answers()


@pytest.mark.parametrize("ending", [lost, stale, forgotten])
def test_without_an_answer_the_same_is_asked_for_again(desk: Desk, ending: Callable[[Desk], None]) -> None:
    desk.want(0)
    desk.waits()
    assert desk.takes() == [0]
    desk.broker.epoch += 1
    ending(desk)
    assert desk.asked == []
    desk.waits(RETRY_MS)
    assert desk.asked[0].broker_epoch == desk.broker.epoch
    assert desk.takes() == [0]


def test_a_newer_change_replaces_one_that_was_lost(desk: Desk) -> None:
    old = desk.want(0)
    desk.waits()
    desk.takes()
    newer = old._replace(partition_epoch=7, isr=(IsrMember(ME, 1),))
    desk.wishes.propose(newer, desk.now, desk.out)
    lost(desk)
    desk.waits(RETRY_MS)
    assert desk.asked[0].topics[0].partitions[0].partition_epoch == 7


def test_the_answer_for_a_partition_that_another_node_leads_is_ignored(desk: Desk) -> None:
    desk.want(0)
    desk.waits()
    desk.broker.replicas.drop(desk.leader(0).partition, ErrorCode.NOT_LEADER_OR_FOLLOWER, desk.out)
    desk.answers(0)
    desk.waits(RETRY_MS)
    assert len(desk.asked) == 1
