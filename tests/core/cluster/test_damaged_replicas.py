"""Which damaged replicas the controller is told of, and how often."""

from typing import Any

import pytest

from odradek.core.base.facts import ReplicaDamaged
from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.cluster.damaged_replicas import DAMAGED_WITH_A_COPY, DAMAGED_WITHOUT_A_COPY, RETRY_MS, DamagedReplicas
from odradek.core.cluster.links import RequestFailure
from odradek.core.effects import Note
from odradek.core.errors import ErrorCode
from odradek.core.types import MS, NodeId, Now, TopicPartition
from odradek.core.wire.log_dirs import AssignReplicasToDirsRequest, AssignReplicasToDirsResponse
from tests.support.exchanges import create
from tests.support.lab import Lab

ME, OTHER = NodeId(0), NodeId(1)


class Desk:
    """A node with two damaged replicas, for which another replica is eligible; and the controller that it reports
    to."""

    def __init__(self) -> None:
        self.lab = Lab().boot()
        create(self.lab.connect(), "t", 2)
        self.broker = self.lab.node.broker
        self.broker.timers = Timers()
        self.broker.controllers = self  # type: ignore[assignment]
        self.damaged = DamagedReplicas(self.broker)
        self.now = Now(self.lab.mono, 0)
        self.asked: list[AssignReplicasToDirsRequest] = []
        for number in (0, 1):
            self.broker.leader_of("t", number).log.quarantine("rot", Out())
            self.counts(number, isr=(OTHER,), elr=(ME,))

    def counts(self, number: int, isr: tuple[NodeId, ...], elr: tuple[NodeId, ...] = ()) -> None:
        """The metadata says so."""
        partitions = self.broker.metadata.image.topics["t"].partitions
        partitions[number] = partitions[number]._replace(replicas=(ME, OTHER), isr=isr, elr=elr)

    def find(self, number: int) -> None:
        partition = TopicPartition(self.broker.topics["t"].id, number)
        self.damaged.found(ReplicaDamaged(partition), self.now, Out())

    def send_request(self, body: Any, timeout_ms: int, requester: Any, now: Now, out: Out) -> None:
        assert requester is self.damaged
        self.asked.append(body)

    def answer(self, code: ErrorCode = ErrorCode.NONE) -> None:
        self.damaged.on_response(AssignReplicasToDirsResponse(error_code=code), self.now, Out())

    def told(self, after_ms: int = 0) -> list[int]:
        """The partitions that were reported to the controller by then, in one request at most."""
        self.now = Now(self.now.mono + after_ms * MS, 0)
        while (due := self.broker.timers.pop_due(self.now.mono)) is not None:
            due.expire(self.now, Out())  # type: ignore[attr-defined]
        asked, self.asked = self.asked, []
        assert len(asked) <= 1
        return [
            part.partition_index
            for request in asked
            for directory in request.directories
            for topic in directory.topics
            for part in topic.partitions
        ]


@pytest.fixture
def desk() -> Desk:
    return Desk()


def test_all_damaged_replicas_are_told_of_together(desk: Desk) -> None:
    desk.find(0)
    desk.find(1)
    assert desk.told() == [0, 1]
    desk.answer()
    assert desk.told(60_000) == []


def test_one_request_is_under_way_at_a_time(desk: Desk) -> None:
    desk.find(0)
    assert desk.told() == [0]
    desk.find(1)
    assert desk.told(60_000) == []
    desk.answer()
    assert desk.told() == [1]


@pytest.mark.parametrize("code", [None, ErrorCode.NOT_CONTROLLER])
def test_the_controller_is_told_again_when_it_did_not_hear(desk: Desk, code: ErrorCode | None) -> None:
    desk.find(0)
    desk.told()
    if code is None:
        desk.damaged.on_no_response(RequestFailure.UNREACHABLE, desk.now, Out())
    else:
        desk.answer(code)
    assert desk.told() == []
    assert desk.told(RETRY_MS) == [0]


@pytest.mark.parametrize(
    ("isr", "elr", "why"),
    [
        ((ME,), (), "there is no other"),
        ((ME, OTHER), (), "the leader sees to it"),
        ((OTHER,), (), "it is counted on no more"),
    ],
)
def test_it_is_not_told_where_that_would_be_wrong_or_needless(desk: Desk, isr: Any, elr: Any, why: str) -> None:
    desk.counts(0, isr, elr)
    desk.find(0)
    assert desk.told(60_000) == [], why


def test_a_log_that_was_mended_meanwhile_is_not_given_up(desk: Desk) -> None:
    desk.find(0)
    desk.told()
    desk.broker.leader_of("t", 0).log.reset(0, desk.now, Out())
    desk.damaged.on_no_response(RequestFailure.UNREACHABLE, desk.now, Out())
    assert desk.told(60_000) == []


def test_the_operator_is_told_once_and_what_to_do() -> None:
    desk = Desk()
    desk.counts(1, isr=(ME,))
    out = Out()
    for number in (0, 1, 0, 1):
        partition = TopicPartition(desk.broker.topics["t"].id, number)
        desk.damaged.found(ReplicaDamaged(partition), desk.now, out)
    told = [(effect.text, effect.fields["partition"]) for effect in out.effects if isinstance(effect, Note)]
    assert told == [(DAMAGED_WITH_A_COPY, 0), (DAMAGED_WITHOUT_A_COPY, 1)]
    assert all(effect.fields["level"] == "error" for effect in out.effects if isinstance(effect, Note))
