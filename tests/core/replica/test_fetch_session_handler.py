"""The contents of each fetch in a follower's session."""

from types import SimpleNamespace

from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.fetch_session_handler import EPOCH_MAX, HELD_ADDITIONS_MAX, FetchSessionHandler
from odradek.core.types import TopicPartition
from odradek.core.wire.fetch import FetchPartition, FetchRequest, ReplicaState
from tests.core.replica.replica_bench import CONFIG, ME

A0, A1, B0 = TopicPartition(b"a" * 16, 0), TopicPartition(b"a" * 16, 1), TopicPartition(b"b" * 16, 0)
MEMBER = ReplicaContext(ME, {}, CONFIG)
MEMBER.epoch = 7


class Asked(FetchSessionHandler):
    """A session that wants (partition, offset) pairs; each partition has one follower."""

    def want(self, partition: TopicPartition, offset: int) -> None:
        follower = FOLLOWERS.setdefault(partition, SimpleNamespace(partition=partition))
        self.set_position(follower, FetchPartition(partition=partition.partition, fetch_offset=offset))  # type: ignore[arg-type]
        self.admit(1000)


FOLLOWERS: dict[TopicPartition, SimpleNamespace] = {}


def fetched_and_forgotten(body: FetchRequest) -> tuple[list[tuple[bytes, int, int]], list[tuple[bytes, int]]]:
    """(What is wanted, what is forgotten)."""
    return (
        [(t.topic_id[:1], p.partition, p.fetch_offset) for t in body.topics for p in t.partitions],
        [(t.topic_id[:1], index) for t in body.forgotten_topics_data for index in t.partitions],
    )


def test_without_a_session_the_partitions_that_got_records_are_named_last() -> None:
    session = Asked()
    for partition in (A0, A1, B0):
        session.want(partition, 1)
    session.request(MEMBER)
    session.session_confirmed(0)
    session.want(A0, 5)

    assert fetched_and_forgotten(session.request(MEMBER)) == ([(b"a", 1, 1), (b"b", 0, 1), (b"a", 0, 5)], [])


def test_what_is_dropped_and_wanted_again_is_not_forgotten() -> None:
    session = Asked()
    session.want(A0, 1)
    session.request(MEMBER)
    session.session_confirmed(99)
    session.drop(A0)
    session.want(A0, 2)
    session.drop(B0)
    assert fetched_and_forgotten(session.request(MEMBER)) == ([(b"a", 0, 2)], [])


def test_a_lost_session_is_ended_by_a_new_one_that_names_everything() -> None:
    session = Asked()
    session.want(A0, 1)
    session.request(MEMBER)
    session.session_confirmed(99)
    session.lost()
    again = session.request(MEMBER)
    assert (again.session_id, again.session_epoch, fetched_and_forgotten(again)[0]) == (99, 0, [(b"a", 0, 1)])


def test_a_leader_without_room_for_sessions_is_sent_all_partitions_each_time() -> None:
    session = Asked()
    session.want(A0, 1)
    for _ in range(2):
        assert fetched_and_forgotten(session.request(MEMBER))[0] == [(b"a", 0, 1)]
        session.session_confirmed(0)


def test_the_epoch_of_a_session_begins_again_behind_the_largest() -> None:
    session = Asked()
    session.id, session.epoch = 99, EPOCH_MAX
    assert [session.request(MEMBER).session_epoch for _ in range(2)] == [EPOCH_MAX, 1]


def test_a_second_fetch_may_leave_before_the_first_is_answered() -> None:
    session = Asked()
    session.want(A0, 1)
    session.request(MEMBER)
    session.session_confirmed(99)
    assert [session.request(MEMBER).session_epoch for _ in range(2)] == [1, 2]
    session.session_confirmed(99)
    session.want(A0, 2)
    assert (session.request(MEMBER).session_epoch, session.positions[A0].since, session.sent) == (3, 4, 4)


def test_a_fetch_carries_the_replica_its_epoch_and_its_bounds() -> None:
    body = FetchSessionHandler().request(MEMBER)
    assert body.replica_state == ReplicaState(replica_id=ME, replica_epoch=7)
    assert (body.max_wait_ms, body.min_bytes, body.max_bytes) == (500, 1, 10_485_760)


def test_a_large_session_is_built_in_portions_that_the_leader_does_not_hold() -> None:
    session = Asked()
    for partition in (A0, A1, B0):
        session.want(partition, 1)
    session.lost()
    requests = []
    for _ in range(2):
        session.admit(2)
        requests.append(session.request(MEMBER))
        session.session_confirmed(99)

    assert [(len(fetched_and_forgotten(request)[0]), request.max_wait_ms) for request in requests] == [(2, 0), (1, 500)]


def test_partitions_that_are_added_one_by_one_do_not_pile_up_in_held_fetches() -> None:
    session, waits = Asked(), []
    for index in range(HELD_ADDITIONS_MAX + 2):
        session.want(A0._replace(partition=index), 1)
        waits.append(session.request(MEMBER).max_wait_ms)
        session.session_confirmed(99)

    assert waits == [500] * HELD_ADDITIONS_MAX + [0, 500]
