"""The earliest flush is known without looking at the others."""

from random import Random

from odradek.core.log.commit.flushing import FlushTimes


def test_the_earliest_instant_asked_for_a_log_counts() -> None:
    times = FlushTimes()
    times.schedule("a", 10)
    times.schedule("a", 20)
    assert times.deadline == 10
    times.schedule("a", 4)
    assert times.deadline == 4
    assert times.take(30) == ["a"]
    assert (times.deadline, times.by_name) == (None, {})


def test_a_forgotten_log_is_no_deadline() -> None:
    times = FlushTimes()
    times.schedule("a", 1)
    times.schedule("b", 2)
    times.forget("a")
    assert times.deadline == 2
    times.forget("b")
    assert times.deadline is None
    times.forget("never asked")


def test_only_what_is_due_is_taken_the_earliest_first() -> None:
    times = FlushTimes()
    for name, at in (("c", 3), ("a", 1), ("b", 2), ("d", 9)):
        times.schedule(name, at)
    assert times.take(3) == ["a", "b", "c"]
    assert times.deadline == 9


def test_any_order_of_acts_agrees_with_a_plain_dictionary() -> None:
    rng = Random(1)
    times, model = FlushTimes(), dict[str, int]()
    for now in range(3000):
        name = rng.choice("abcdef")
        draw = rng.random()
        if draw < 0.6:
            at = now + rng.randrange(20)
            times.schedule(name, at)
            model[name] = min(model.get(name, at), at)
        elif draw < 0.7:
            times.forget(name)
            model.pop(name, None)
        else:
            due = sorted(known for known, at in model.items() if at <= now)
            assert sorted(times.take(now)) == due
            for known in due:
                del model[known]
        assert times.by_name == model
        assert times.deadline == min(model.values(), default=None)
