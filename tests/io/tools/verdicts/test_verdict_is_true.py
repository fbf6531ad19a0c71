"""The first examples of the state machine in `machine.py`. `tests/long/commands` has more."""

from tests.io.tools.verdicts.machine import search


def test_a_groups_verdict_is_true():
    search(0, examples=5)
