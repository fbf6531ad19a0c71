"""Fetch sessions: KIP-227's rules of numbers and epochs, and their bounds."""

from collections.abc import Callable
from random import Random

import pytest

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.connections.fetch_sessions import (
    EPOCH_MAX,
    EXPIRE_AFTER_NS,
    FetchSession,
    FetchSessions,
    SessionOwner,
)
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId, Now, TopicId, TopicPartition
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic

ZERO = bytes(16)


def cache(slots: int = 10, partitions: int = 100, total: int = 1000) -> FetchSessions:
    return FetchSessions(slots, partitions, total, Random(1))


def request(
    *indexes: int, session: int = 0, epoch: int = 0, offset: int = 0, forget: tuple[int, ...] = ()
) -> FetchRequest:
    parts = tuple(FetchPartition(partition=i, fetch_offset=offset, partition_max_bytes=1) for i in indexes)
    return FetchRequest(
        session_id=session,
        session_epoch=epoch,
        topics=(FetchTopic(topic="t", partitions=parts),) if parts else (),
        forgotten_topics_data=(ForgottenTopic(topic="t", partitions=forget),) if forget else (),
    )


def opened(sessions: FetchSessions, *indexes: int, now: int = 0) -> FetchSession:
    session, incremental = sessions.open(request(*indexes), False, now)
    assert not incremental
    return session


def wanted(session: FetchSession) -> list[int]:
    return [key[2] for key in session.cached]


def refusal(act: Callable[[], object]) -> ErrorCode:
    with pytest.raises(Refused) as caught:
        act()
    return caught.value.code


def test_the_epoch_after_the_largest_is_one() -> None:
    sessions = cache()
    first = opened(sessions, 0)
    first.epoch = EPOCH_MAX
    sessions.open(request(session=first.id, epoch=EPOCH_MAX), False, 0)
    assert first.epoch == 1


def test_epoch_zero_with_a_number_replaces_that_session() -> None:
    sessions = cache()
    first = opened(sessions, 0)
    second, _ = sessions.open(request(1, session=first.id, epoch=0), False, 0)
    assert (len(sessions), wanted(second)) == (1, [1])


def test_forgotten_partitions_make_room_for_others() -> None:
    sessions = cache(total=3)
    first = opened(sessions, 0, 1, 2)
    sessions.open(request(session=first.id, epoch=1, forget=(0, 1)), False, 0)
    assert opened(sessions, 0, 1).id > 0


@pytest.mark.parametrize("bound", ["partitions", "total"])
@pytest.mark.parametrize(("named", "forgotten"), [((0, 1), ()), ((1, 2), (0,)), ((0, 1), (0,))])
def test_a_full_session_may_update_and_replace_its_partitions(bound, named, forgotten) -> None:
    sessions = cache(**{bound: 2})
    first = opened(sessions, 0, 1)
    again, _ = sessions.open(request(*named, session=first.id, epoch=1, offset=9, forget=forgotten), False, 0)
    assert (again.id, sorted(wanted(again)), sessions.partitions) == (first.id, list(named), 2)


@pytest.mark.parametrize(("named", "forgotten"), [((2,), (7,)), ((2, 3), (0, 0)), ((0, 2), (0,))])
def test_only_partitions_that_leave_a_session_make_room_in_it(named, forgotten) -> None:
    sessions = cache(partitions=2)
    first = opened(sessions, 0, 1)
    code = refusal(lambda: sessions.open(request(*named, session=first.id, epoch=1, forget=forgotten), False, 0))
    assert (code, sessions.partitions) == (ErrorCode.FETCH_SESSION_ID_NOT_FOUND, 0)


def loud(session: FetchSession) -> list[int]:
    return [key[2] for key in session.dirty]


def test_serving_a_partition_that_was_forgotten_meanwhile_changes_nothing() -> None:
    session = opened(cache(), 0)
    session.move_to_end(("t", ZERO, 7))
    assert wanted(session) == [0]


class Leader:
    """A partition's leader that keeps its listeners."""

    def __init__(self, index: int) -> None:
        self.partition = TopicPartition(TopicId(ZERO), index)
        self.listeners: list[object] = []

    def listen(self, listener: object) -> None:
        self.unlisten(listener)
        self.listeners.append(listener)

    def unlisten(self, listener: object) -> None:
        self.listeners = [endpoint for endpoint in self.listeners if endpoint is not listener]


class Fetch:
    """A fetch that waits; `answers` makes it leave at the first poke."""

    def __init__(self, session: FetchSession, answers: bool) -> None:
        self.session = session
        self.answers = answers
        self.poked = 0
        session.waiting[self] = None

    def poke(self, partition: TopicPartition, out: Out) -> None:
        self.poked += 1
        if self.answers:
            del self.session.waiting[self]


def quiet(*indexes: int) -> tuple[FetchSessions, FetchSession, list[Leader]]:
    """A session whose partitions are all quiet."""
    sessions = cache()
    session = opened(sessions, *indexes)
    leaders = [Leader(index) for index in indexes]
    for leader in leaders:
        session.mark_up_to_date(("t", ZERO, leader.partition.partition), leader)
    return sessions, session, leaders


def test_a_quiet_partition_is_not_checked_until_its_leader_reports_a_change() -> None:
    _, session, leaders = quiet(0, 1)
    assert (loud(session), wanted(session)) == ([], [0, 1])
    session.poke(leaders[1].partition, Out())
    assert loud(session) == [1]
    assert (len(leaders[0].listeners), len(leaders[1].listeners)) == (1, 0), "heard once, and looked at by the next"


def test_a_quiet_partition_that_the_client_names_is_looked_at() -> None:
    sessions, session, _ = quiet(0, 1)
    sessions.open(request(1, session=session.id, epoch=1, offset=5), False, 0)
    assert loud(session) == [1]


def test_a_quiet_partition_pokes_every_waiting_fetch_and_is_watched_while_one_waits() -> None:
    _, session, (leader,) = quiet(0)
    first, second = Fetch(session, True), Fetch(session, False)
    session.poke(leader.partition, Out())
    session.poke(leader.partition, Out())
    assert (first.poked, second.poked, len(leader.listeners)) == (1, 2, 1)
    second.answers = True
    session.poke(leader.partition, Out())
    assert leader.listeners == []


def test_a_change_of_a_forgotten_partition_is_ignored() -> None:
    sessions, session, (leader, _) = quiet(0, 1)
    sessions.open(request(session=session.id, epoch=1, forget=(0,)), False, 0)
    session.poke(leader.partition, Out())
    assert (loud(session), wanted(session), leader.listeners) == ([], [1], [])


def test_a_dead_session_expires_and_one_in_use_stays() -> None:
    timers = Timers()
    sessions = FetchSessions(10, 100, 1000, Random(1), timers)
    opened(sessions, 0, 1)
    used = opened(sessions, 2)
    while (due := timers.first) is not None and due <= EXPIRE_AFTER_NS:
        assert timers.pop_due(due) is sessions
        sessions.expire(Now(due, 0), Out())
        assert sessions.advance(used, used.epoch, due)

    assert (len(sessions), sessions.partitions) == (1, 1)


def test_a_follower_may_exceed_the_bounds_by_its_replicas_and_keeps_one_outdated_session() -> None:
    sessions, owner = cache(partitions=1, total=1), SessionOwner(NodeId(2), 5, 5)
    for _ in range(4):
        assert sessions.open(request(*range(5)), False, 0, owner)[0].id

    assert len(sessions) == 2
    assert refusal(lambda: sessions.open(request(*range(7)), False, 0, owner)) is ErrorCode.INVALID_REQUEST
