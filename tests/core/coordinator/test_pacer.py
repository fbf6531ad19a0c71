"""Long work of shards runs in slices, under one budget for the node."""

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.coordinator.out import Budget
from odradek.core.coordinator.pacer import DiscardedTables, Pacer
from odradek.core.types import MS, Now


class Job:
    def __init__(self, left: int) -> None:
        self.left = left

    def work(self, budget: Budget, now: Now, out: Out) -> bool:
        done = min(self.left, budget.left)
        self.left -= done
        budget.spend(done)
        return self.left > 0


def test_short_jobs_end_at_once_until_the_budget_of_the_instant_is_spent() -> None:
    timers = Timers()
    pacer, jobs = Pacer(timers, 10), [Job(4) for _ in range(4)]
    for job in jobs:
        pacer.run(job, Now(MS, 0), Out())
    assert ([job.left for job in jobs], timers.first) == ([0, 0, 2, 4], 2 * MS)


def test_a_long_job_does_not_keep_a_short_one_waiting() -> None:
    pacer, long, short = Pacer(Timers(), 10), Job(1_000), Job(5)
    pacer.run(long, Now(MS, 0), Out())
    pacer.run(short, Now(MS, 0), Out())
    for ms in (2, 3):
        pacer.expire(Now(ms * MS, 0), Out())
    assert (long.left, short.left) == (975, 0)


def test_a_dropped_job_gets_no_turn() -> None:
    pacer, job = Pacer(Timers(), 10), Job(100)
    pacer.run(job, Now(MS, 0), Out())
    pacer.drop(job)
    pacer.expire(Now(2 * MS, 0), Out())
    assert job.left == 90


def test_discarded_tables_are_emptied_in_slices() -> None:
    flat, nested = dict.fromkeys(range(150)), {number: dict.fromkeys(range(49)) for number in range(4)}
    pacer = Pacer(Timers(), 10)
    pacer.run(DiscardedTables([flat, nested]), Now(MS, 0), Out())
    assert (len(flat), len(nested)) == (150, 2)
    for ms in (2, 3, 4):
        pacer.expire(Now(ms * MS, 0), Out())
    assert (flat, nested, pacer.jobs) == ({}, {}, {})
