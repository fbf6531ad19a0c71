"""The followers that the high watermark waits for, and those that belong to the ISR."""

from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.followers import Followers
from odradek.core.types import MS, Instant, NodeId
from tests.core.replica.replica_bench import CONFIG, HERE, LAG_MS, ME, SECOND, THIRD, Registered


class Flock:
    """Followers of a leader whose epoch began at offset 10."""

    def __init__(self, *isr: NodeId) -> None:
        self.brokers = {node: Registered() for node in (ME, SECOND, THIRD)}
        self.followers = Followers(HERE, ReplicaContext(ME, self.brokers, CONFIG), 10, 10)
        self.followers.apply_metadata((ME, SECOND, THIRD), isr, 0)

    def at(self, node: NodeId, end: int, now: Instant = 0, start: int = 0) -> None:
        one = self.followers.admit(node, 7)
        one.broker_epoch = 7
        one.fetched(end, start, self.followers.end, now)
        self.followers.update_awaited(now)


def test_a_replica_about_to_join_is_waited_for_unless_it_may_not() -> None:
    flock = Flock(ME)
    flock.at(SECOND, 10)
    assert flock.followers.limit_high_watermark(20) == 10
    flock.brokers[SECOND].in_controlled_shutdown = True
    flock.followers.update_awaited(0)
    assert flock.followers.limit_high_watermark(20) == 20


def test_a_replica_that_went_silent_on_its_way_is_given_up() -> None:
    flock = Flock(ME)
    flock.at(SECOND, 10)
    flock.followers.update_awaited((LAG_MS + 1) * MS)
    assert flock.followers.limit_high_watermark(20) == 20


def test_a_replica_joins_with_all_that_the_leader_had_when_it_began() -> None:
    flock = Flock(ME)
    flock.at(SECOND, 9)
    assert flock.followers.target_isr(5, 0, 0) == (ME,)
    flock.at(SECOND, 10)
    assert flock.followers.target_isr(5, 0, 0) == (ME, SECOND)
    assert flock.followers.target_isr(11, 0, 0) == (ME,)


def test_a_replica_that_was_taken_away_is_forgotten_and_the_others_are_not() -> None:
    flock = Flock(ME, SECOND)
    flock.at(SECOND, 10)
    flock.followers.apply_metadata((ME, SECOND), (ME, SECOND), 0)
    assert list(flock.followers.by_node) == [SECOND]
    assert flock.followers.limit_high_watermark(20) == 10
