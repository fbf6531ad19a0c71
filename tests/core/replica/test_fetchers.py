"""A fetcher for each leader."""

from odradek.core.base.machine import Out
from tests.core.replica.replica_bench import CONFIG, HERE, SECOND, THIRD, Ways


def test_a_partition_is_fetched_from_the_leader_it_has_now() -> None:
    ways = Ways()
    ways.fetchers.follow(ways.follower(1), SECOND)
    assert ways.asked == []
    ways.fetchers.send_due_fetches(ways.world.now, Out())
    ways.fetchers.follow(ways.follower(2), THIRD)
    ways.fetchers.send_due_fetches(ways.world.now, Out())
    assert [node for node, _ in ways.asked] == [SECOND, THIRD]
    ways.askers[SECOND].on_no_response("closed", ways.world.now, Out())
    ways.world.pass_time(CONFIG.backoff_ms)
    ways.fetchers.wake(ways.world.now, Out())
    assert len(ways.asked) == 2


def test_it_wants_to_be_woken_for_whichever_fetcher_is_first() -> None:
    ways = Ways()
    assert ways.fetchers.earliest_deadline(None) is None
    ways.fetchers.follow(ways.follower(1), SECOND)
    ways.fetchers.send_due_fetches(ways.world.now, Out())
    ways.askers[SECOND].on_no_response("closed", ways.world.now, Out())
    deadline = ways.fetchers.earliest_deadline(None)
    assert deadline is not None
    ways.world.pass_time(20)
    assert deadline == ways.world.now.mono
    ways.fetchers.wake(ways.world.now, Out())
    assert [node for node, _ in ways.asked] == [SECOND, SECOND]


def test_the_log_of_a_partition_without_a_leader_may_move() -> None:
    ways = Ways()
    follower = ways.follower(1)
    ways.fetchers.moved(follower, ways.world.now, Out())
    ways.fetchers.leave(HERE)
    assert ways.asked == []
