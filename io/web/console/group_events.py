"""This module shortens the history of a group for its page, so that the causes of rebalances stand out.

The coordinator keeps up to three events for each rebalance: its beginning, the new generation, and the stored
assignment. The page has one row for them. `odradek group explain` shows every event.
"""

from collections.abc import Iterable

from odradek.core.features.groups.history.events import GENERATION, REBALANCE, STORED
from odradek.io.client.admin.group_history import HistoryEvent

WHOLE_REBALANCE = "rebalance"


def with_rebalances_merged(events: Iterable[HistoryEvent]) -> list[HistoryEvent]:
    """Return the events, oldest first, with the later steps of each rebalance merged into the event that began it. A
    step stays an event of its own if the history no longer has that beginning."""
    merged: list[HistoryEvent] = []
    begun: int | None = None
    for event in events:
        if event.event == REBALANCE:
            begun = len(merged)
            merged.append(event._replace(event=WHOLE_REBALANCE))
        elif event.event in (GENERATION, STORED) and begun is not None:
            rebalance = merged[begun]
            took = {"took": f"{max(0, event.at - rebalance.at) / 1000:.1f} s"} if event.event == STORED else {}
            merged[begun] = rebalance._replace(details=rebalance.details | event.details | took)
            if event.event == STORED:
                begun = None
        else:
            merged.append(event)
    return merged
