"""Which unfinished frames get memory. A frame is any object here."""

from random import Random

import pytest

from odradek.core.connections.backlog import Backlog, RequestPool
from odradek.io.broker.network.frame_budget import FrameBudget, Need

TOTAL = 1000
POOL = RequestPool()


def need(buffer_bytes, frame_bytes, pool=POOL):
    return Need(buffer_bytes, frame_bytes, pool)


def exhausted():
    """Return a budget whose memory "first" and "second" have, and whose overdraft "third" has."""
    budget = FrameBudget(TOTAL)
    assert all(budget.request(frame, need(500, 500)) for frame in ("first", "second", "third"))
    return budget


def test_frames_grow_by_steps_in_the_first_half_of_the_budget_and_reserve_their_size_in_the_second():
    budget = FrameBudget(TOTAL)
    used = [budget.used_bytes for frame in "abcde" if budget.request(frame, need(200, 300))]
    assert used == [200, 400, 700, 1000, 1000]
    assert not budget.request("f", need(200, 300))


def test_ordinary_frames_pass_those_that_are_larger_than_the_budget():
    budget = FrameBudget(TOTAL)
    assert budget.request("large", need(600, 5000))
    budget.wait("next large", need(600, 5000))

    budget.wait("ordinary", need(100, 400))
    assert budget.grant_waiting() == ["ordinary"]

    budget.release("large")
    assert budget.grant_waiting() == ["next large"]


def test_the_oldest_and_the_newest_frame_take_turns():
    budget = exhausted()
    for frame in "abcde":
        budget.wait(frame, need(500, 500))

    order = ["second"]
    for _ in range(5):
        budget.release(order[-1])
        order += budget.grant_waiting()

    assert order[1:] == list("aebdc")


def test_frames_that_wait_for_the_requests_of_the_node_are_no_shortage_and_delay_no_other_kind():
    budget, pool = exhausted(), RequestPool()
    budget.backlog = Backlog(10)
    assert not budget.is_short()
    budget.wait("waiting", need(100, 100, pool))
    assert budget.is_short()

    budget.backlog.add(pool, 10)
    assert not budget.is_short()
    budget.release("first")
    assert not budget.grant_waiting()
    assert not budget.has_space_for_arrived(100, pool)
    assert budget.request("of another kind", need(100, 100))

    budget.backlog.add(pool, -1)
    assert budget.grant_waiting() == ["waiting"]


def test_the_kinds_of_request_take_turns():
    budget, other = exhausted(), RequestPool()
    for frame in "abc":
        budget.wait(frame, need(500, 500))
    budget.wait("x", need(500, 500, other))

    order = ["second"]
    for _ in range(4):
        budget.release(order[-1])
        order += budget.grant_waiting()

    assert order[1:] == list("axcb")


def test_frames_on_slow_lines_keep_their_order_and_another_frame_waits_for_only_one_of_them():
    budget = exhausted()
    for frame in "abcd":
        budget.wait(frame, Need(500, 500, POOL, is_on_slow_line=True))
    budget.wait("x", need(500, 500))

    order = ["second"]
    for _ in range(5):
        budget.release(order[-1])
        order += budget.grant_waiting()

    assert order[1:] == list("axbcd")


def test_frames_that_only_seem_to_have_arrived_take_a_bounded_part_even_if_they_are_suspended():
    budget, passed = exhausted(), []
    for frame in "abcde":
        if budget.has_space_for_arrived(100, POOL):
            budget.grant_arrived(frame, 100)
            budget.suspend(frame, 100)
            passed.append(frame)
    assert passed == ["a", "b"]

    budget.release("a")
    assert budget.has_space_for_arrived(100, POOL)


@pytest.mark.parametrize(("buffer_bytes", "is_passed_on"), [(TOTAL, True), (TOTAL + 1, False)])
def test_a_suspended_frame_passes_the_overdraft_on_up_to_twice_the_budget(buffer_bytes, is_passed_on):
    budget = exhausted()
    budget.suspend("third", buffer_bytes)
    assert budget.request("next", need(100, 100)) is is_passed_on


@pytest.mark.parametrize("seed", range(20))
def test_all_frames_finish_in_bounded_memory_whatever_their_sizes_and_pauses(seed):
    random = Random(seed)
    budget = FrameBudget(TOTAL)
    sizes = {f"frame {number}": random.choice((30, 200, 499, 900, 3000)) for number in range(40)}
    buffers = dict.fromkeys(sizes, 0)

    for _ in range(20_000):
        if not buffers:
            break
        frame = random.choice(list(buffers))
        step = min(sizes[frame], max(20, 4 * buffers[frame]))
        if random.random() < 0.1:
            budget.suspend(frame, buffers[frame])
        elif buffers[frame] == sizes[frame]:
            budget.release(frame)
            del buffers[frame]
        elif budget.request(frame, need(step, sizes[frame])):
            buffers[frame] = step
        else:
            budget.wait(frame, need(random.choice((step, sizes[frame])), sizes[frame]))
        budget.grant_waiting()
        assert sum(buffers.values()) <= 2 * TOTAL + 3000

    assert (buffers, budget.used_bytes, budget.is_short()) == ({}, 0, False)
