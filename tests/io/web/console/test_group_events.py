"""The history of a group has one row for each rebalance."""

from odradek.core.features.groups.history.events import GENERATION, JOINED, LATE, REBALANCE, STORED
from odradek.io.client.admin.group_history import HistoryEvent
from odradek.io.web.console.group_events import with_rebalances_merged


def event(second, name, **details):
    return HistoryEvent(1000 * second, name, None, details)


def rows(*events):
    return [(row.at // 1000, row.event, row.details) for row in with_rebalances_merged(events)]


def test_a_classic_rebalance_is_one_row_with_its_outcome_and_what_happened_meanwhile_stays():
    assert rows(
        event(1, JOINED),
        event(1, REBALANCE, why=JOINED, generation=4, members=3),
        event(7, LATE),
        event(7, GENERATION, generation=5, members=2, protocol="range"),
        event(8, STORED, generation=5, members=2),
    ) == [
        (1, JOINED, {}),
        (1, "rebalance", {"why": JOINED, "generation": 5, "members": 2, "protocol": "range", "took": "7.0 s"}),
        (7, LATE, {}),
    ]


def test_rebalances_without_a_stored_assignment_stay_apart_and_claim_no_duration():
    events = [event(n, name, generation=n) for n in (1, 2) for name in (REBALANCE, GENERATION)]

    assert rows(*events) == [(1, "rebalance", {"generation": 1}), (2, "rebalance", {"generation": 2})]


def test_a_step_whose_beginning_is_gone_stays_a_row():
    events = [event(1, GENERATION), event(2, REBALANCE), event(2, STORED), event(3, STORED)]

    assert [name for _, name, _ in rows(*events)] == [GENERATION, "rebalance", STORED]
