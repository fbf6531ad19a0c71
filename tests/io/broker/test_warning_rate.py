"""The rate of warnings is bounded, and none is dropped without being counted."""

from collections import Counter
from random import Random

import pytest

from odradek.core.base.notes import LOGIN_FAILED
from odradek.io.broker.logs.warning_rate import WARNINGS_MAX, WINDOW_S, WarningRate


@pytest.mark.parametrize("users", [3, 1000])
def test_a_warning_is_left_out_only_as_a_repeat_or_in_a_flood_and_is_then_counted(users):
    rng, rate = Random(users), WarningRate(LOGIN_FAILED)
    written, hidden = Counter(), 0
    for tenth in range(50 * WINDOW_S):
        if tenth % (10 * WINDOW_S) == 0:
            written.clear()
        user = rng.randrange(users)

        level, fields = rate.limited({"user": user, "detail": tenth}, tenth / 10)

        assert level == ("debug" if written[user] or written.total() == WARNINGS_MAX else "warning")
        if level == "warning":
            assert fields.get("not_shown", 0) == hidden
            written[user] += 1
        hidden = 0 if level == "warning" else hidden + 1


def test_any_other_warning_may_repeat_up_to_the_bound_and_the_last_line_says_so():
    rate = WarningRate("topic deleted")

    lines = [rate.limited({}, 0) for _ in range(WARNINGS_MAX + 1)]

    assert lines[-3:] == [("warning", {}), ("warning", {"muted_for_s": WINDOW_S}), ("info", {})]
