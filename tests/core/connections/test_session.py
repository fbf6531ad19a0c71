"""Sessions: answers in the order asked, and bounds that pause a connection."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.base.machine import Out
from odradek.core.connections.backlog import Backlog
from odradek.core.connections.session import Call, HeldCall, Session, TimedCall
from odradek.core.effects import Close, Pause, Send
from odradek.core.types import ConnId


def session(conn: int = 1, in_flight: int = 4, backlog: Backlog | None = None) -> Session:
    return Session(ConnId(conn), ("peer", 1), ("local", 2), in_flight, backlog or Backlog(1000))


def call(of: Session, number: int, size: int = 10) -> Call:
    return Call(of, 0, 0, number, None, None, size, 0)


def begun(of: Session, count: int, out: Out, size: int = 10) -> list[Call]:
    calls = [call(of, number, size) for number in range(count)]
    for outgoing in calls:
        of.begin(outgoing, out)
    return calls


def sent(out: Out) -> list[Any]:
    return [effect.chunks for effect in out.effects if isinstance(effect, Send)]


def kinds(out: Out) -> list[type]:
    return [type(effect) for effect in out.effects]


def test_a_finished_call_gives_its_body_back() -> None:
    out, one = Out(), session()
    (only,) = begun(one, 1, out)
    only.body = object()
    one.finish(only, (b"x",), out)
    assert only.body is None


def test_a_connection_with_too_many_requests_in_flight_is_paused_once() -> None:
    out, one = Out(), session(in_flight=3)
    begun(one, 5, out)
    assert kinds(out) == [Pause]


def test_a_full_pool_pauses_only_a_connection_with_many_bytes_in_it_and_only_until_its_own_responses() -> None:
    out, backlog = Out(), Backlog(100, connection_bytes=20)
    holder, modest, greedy = (session(conn, backlog=backlog) for conn in (1, 2, 3))
    begun(holder, 1, out, size=200)
    begun(modest, 2, out)
    first, *_ = begun(greedy, 3, out)
    assert (holder.paused, modest.paused, greedy.paused) == (True, False, True)

    greedy.finish(first, (b"",), out)
    assert (holder.paused, greedy.paused) == (True, False)


@pytest.mark.parametrize(("size", "is_paused"), [(24, False), (25, True)])
def test_a_pool_has_a_quarter_of_the_bound_whatever_the_others_have(size: int, is_paused: bool) -> None:
    out, backlog = Out(), Backlog(100)
    backlog.add(backlog.released, 1000)
    one = session(backlog=backlog)
    begun(one, 1, out, size)
    assert one.paused is is_paused


def test_a_call_whose_response_waits_for_an_earlier_one_counts_as_released() -> None:
    out, one = Out(), session()
    _, second = begun(one, 2, out)
    one.finish(second, (b"",), out)
    assert (one.backlog.small.bytes, one.backlog.released.bytes) == (10, 10)


def test_a_call_that_goes_on_after_its_connection_has_closed_counts_nowhere() -> None:
    out, one = Out(), session()
    (late,) = begun(one, 1, out)
    one.closed()
    one.move(late, one.backlog.released, 5, out)
    assert (one.backlog.bytes, one.backlog.small.bytes, one.backlog.released.bytes) == (0, 0, 0)


def test_a_timed_call_is_handed_over_when_its_answer_leaves() -> None:
    out, one = Out(), session()
    first, second = begun(one, 2, out)
    one.timed = TimedCall(second, "Produce")
    one.finish(second, (b"2",), out)
    assert not one.backlog.timed

    one.finish(first, (b"1",), out)
    assert (list(one.backlog.timed), one.timed) == ([("Produce", 0)], None)


def test_a_closed_connection_is_told_nothing_more() -> None:
    out, one = Out(), session()
    (late,) = begun(one, 1, out)
    one.closed()
    one.finish(late, (b"x",), out)
    assert sent(out) == []


def test_closing_twice_asks_the_driver_once() -> None:
    out, one = Out(), session()
    one.close(out)
    one.close(out)
    assert kinds(out) == [Close]


def test_answers_ready_after_the_end_was_asked_for_are_dropped() -> None:
    out, one = Out(), session()
    (late,) = begun(one, 1, out)
    one.close_at_once(out)
    one.finish(late, (b"x",), out)
    assert sent(out) == []


@given(st.lists(st.sampled_from("abc"), min_size=1, max_size=12), st.data())
def test_a_call_waits_only_for_those_it_must_see_the_effects_of(kinds: list[str], data: st.DataObject) -> None:
    """`a` waits for no `a` and no `b`, `b` for no `b`, `c` for all."""
    beside = {key: frozenset(map(ord, others)) for key, others in zip(map(ord, "abc"), ("ab", "b", ""), strict=True)}
    out, one = Out(), session(in_flight=20)
    calls, running = [], []

    def serve(new: Call) -> None:
        before = [other for other in one.calls if other.response is None]
        before = before[: before.index(new)]
        assert all(other.api_key in beside[new.api_key] for other in before)
        running.append(new)

    for number, kind in enumerate(kinds):
        calls.append(Call(one, ord(kind), 0, number, None, None, 1, 0))
        one.begin(calls[-1], out)
        if one.calls[0] is not calls[-1] and one.must_wait(calls[-1], beside[ord(kind)]):
            one.held[calls[-1]] = HeldCall(None, beside[ord(kind)])
        else:
            serve(calls[-1])
        while running and data.draw(st.booleans()):
            one.finish(running.pop(data.draw(st.integers(0, len(running) - 1))), (b"x",), out)
            for fact in out.facts:
                serve(fact.call)
            out.facts.clear()
    while running:
        one.finish(running.pop(0), (b"x",), out)
        for fact in out.facts:
            serve(fact.call)
        out.facts.clear()
    assert (len(sent(out)), one.held) == (len(kinds), {})


@given(st.permutations(range(8)), st.integers(1, 9))
def test_whatever_order_answers_become_ready_in_they_leave_in_the_order_asked(order: list[int], bound: int) -> None:
    out, one = Out(), session(in_flight=bound)
    calls = begun(one, len(order), out)
    for number in order:
        one.finish(calls[number], (b"%d" % number,), out)
    assert sent(out) == [(b"%d" % number,) for number in range(len(order))]
    assert (one.backlog.bytes, one.backlog.small.bytes, one.backlog.released.bytes) == (0, 0, 0)
    assert not one.paused
