"""The summary of a group's history, and the judgement that it keeps rebalancing."""

import pytest

from odradek.core.features.groups.history.events import JOINED, LEFT, REBALANCE, REPLACED, TIMED_OUT
from odradek.io.client.admin.group_history import Explanation, HistoryEvent
from odradek.io.tools.groups.rebalances import REBALANCES_MIN, RECENT_MS, REPLACEMENTS_MIN, summarize

REJOINED = "leader rejoined"


def summary(causes, now=60_000, instance=None):
    """The summary of a classic group with one rebalance each second, each caused by a new member id."""
    events = []
    for second, cause in enumerate(causes):
        events.append(HistoryEvent(1000 * second, cause, f"member-{second}", {"instance": instance}))
        events.append(HistoryEvent(1000 * second, REBALANCE, None, {"why": cause}))
    return summarize(Explanation("g", "classic", "Stable", 1, "", now, 0, False, events, []))


@pytest.mark.parametrize(
    ("causes", "keeps_rebalancing"),
    [
        ([], False),
        ([JOINED] * 30, False),
        ([JOINED, REJOINED] * 30, False),
        ([LEFT] * 30, False),
        ([JOINED, LEFT] * 2 + [JOINED], False),
        ([JOINED] * 10 + [TIMED_OUT, JOINED] * 3, True),
        ([REJOINED] * 6, True),
    ],
)
def test_members_that_only_start_or_only_stop_are_no_cause_for_a_warning(causes, keeps_rebalancing):
    assert summary(causes).keeps_rebalancing == keeps_rebalancing


def test_the_warning_ends_when_the_group_has_been_quiet():
    assert summary([JOINED, LEFT] * 9, now=18_000 + RECENT_MS).warning == ""


def test_a_static_member_is_named_by_its_instance_id():
    assert summary([JOINED, TIMED_OUT] * 9, instance="pod-3").members == {"pod-3": 18}


@pytest.mark.parametrize(
    ("instances", "keeps_rebalancing"),
    [(["pod-0"] * REPLACEMENTS_MIN, True), (["pod-0"], False), ([f"pod-{number}" for number in range(30)] * 2, False)],
    ids=["one id taken again and again", "one restart", "two rolling deployments"],
)
def test_replacements_count_only_if_they_keep_taking_the_same_instance_id(instances, keeps_rebalancing):
    events = [HistoryEvent(at, REPLACED, f"member-{at}", {"instance": name}) for at, name in enumerate(instances)]
    history = Explanation("g", "classic", "Stable", 1, "", 60_000, 0, False, events, [])

    assert summarize(history).keeps_rebalancing == keeps_rebalancing
    assert not summarize(history._replace(now=60_000 + RECENT_MS)).keeps_rebalancing


@pytest.mark.parametrize(
    ("restart", "rounds", "keeps_rebalancing"),
    [([REPLACED], 1, False), ([LEFT, JOINED], 1, False), ([LEFT, JOINED], 2, True), ([TIMED_OUT, JOINED], 1, True)],
    ids=["with other topics", "with clients that leave", "each leaves twice", "sessions expire"],
)
def test_a_rolling_deployment_of_static_members_explains_its_rebalances(restart, rounds, keeps_rebalancing):
    events = []
    for instance in [f"pod-{number}" for number in range(REBALANCES_MIN)] * rounds:
        for cause in restart:
            events.append(HistoryEvent(0, cause, instance, {"instance": instance}))
            events += [HistoryEvent(0, REBALANCE, None, {"why": why}) for why in (cause, REJOINED)]
    history = Explanation("g", "classic", "Stable", 1, "", 60_000, 0, False, events, [])

    assert summarize(history).keeps_rebalancing == keeps_rebalancing
