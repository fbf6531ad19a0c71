"""A slice of `python -m tests.soak.promise`."""

from tests.soak.promise.trial import run_trial


def test_a_controller_that_returns_from_a_snapshot_costs_no_record():
    result = run_trial("old-snapshot-all-down", "controller")

    assert result.problems == []
    assert result.records > 0
