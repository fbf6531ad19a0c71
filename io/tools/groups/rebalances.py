"""This module sums up the history of a group: how often it rebalanced, why, and because of which member. It also judges
whether the group keeps rebalancing, which the verdicts on lag cannot see: such a group may well keep up.

Invariant: a group whose members only start, or only stop, does not count as one that keeps rebalancing. Nor does a
rolling deployment of static members.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from odradek.core.features.groups.history.events import JOINED, LEFT, REBALANCE, REMOVALS, REPLACED
from odradek.io.base.text import lasting, plural
from odradek.io.client.admin.group_history import ADVICE, Explanation, HistoryEvent

RECENT_MS = 5 * 60_000
REBALANCES_MIN = 6
"""A group keeps rebalancing if it has had this many rebalances within `RECENT_MS`."""
REPLACEMENTS_MIN = 4
"""A group also keeps rebalancing if one static member was replaced this often within `RECENT_MS`. A replacement causes
no rebalance, but repeats the uncommitted records just the same. A rolling deployment replaces each member once."""
NAMED_MAX = 3
GENERATED_SUFFIX = re.compile(r"(?<=.)-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")
"""Matches the UUID at the end of a classic member's id. That UUID is new each time that the member joins; removing it
leaves the client id."""


class Rebalances(NamedTuple):
    """The summary of the rebalances in the history of one group."""

    total: int
    span_ms: int
    """The time from the first rebalance in the group's history to the last one."""
    last_ago_ms: int | None
    """The time since the group's last rebalance began; None if its history has no rebalance."""
    recent: int
    """The number of rebalances that began within the last `RECENT_MS`."""
    keeps_rebalancing: bool
    causes: dict[str, int]
    """The number of rebalances by cause, the most frequent first."""
    members: dict[str, int]
    """The number of rebalances by the member that caused them, the most frequent first. A member is named by its
    instance id or its client id where the history shows one, because its member id changes when it joins again."""
    replaced: dict[str, int]
    """The instance ids that were taken over at least `REPLACEMENTS_MIN` times within the last `RECENT_MS`, with that
    number."""

    @property
    def warning(self) -> str:
        """The reason why the group is not OK, or an empty string."""
        if not self.keeps_rebalancing:
            return ""
        count = max(self.recent, sum(self.replaced.values()))
        return f"keeps rebalancing: {count} times in the last {lasting(RECENT_MS / 1000)}"

    def lines(self) -> list[tuple[str, str]]:
        """The summary as labels and texts. They contain names that clients chose, so the caller must escape them."""
        replaced = [("Replaced", _most_frequent(self.replaced, "other static member"))] if self.replaced else []
        if self.last_ago_ms is None:
            return [("Rebalances", "none in the history"), *replaced]
        span = f" within {lasting(self.span_ms / 1000)}" if self.total > 1 else ""
        lines = [
            ("Rebalances", f"{self.total}{span}, the last {lasting(self.last_ago_ms / 1000)} ago"),
            ("Why", _most_frequent(self.causes, "other cause")),
        ]
        if self.members:
            lines.append(("Caused by", _most_frequent(self.members, "other member")))
        advised = [cause for cause in self.causes if cause in ADVICE]
        return lines + replaced + [("Hint", f"{cause} means that {ADVICE[cause]}") for cause in advised[:1]]


def summarize(history: Explanation) -> Rebalances:
    """Sum up the events that the coordinator has kept."""
    rebalances = [event for event in history.events if event.event == REBALANCE]
    recent = Counter(event.event for event in _recent_events(history))
    takeovers = Counter(
        str(event.details.get("instance")) for event in _recent_events(history) if event.event == REPLACED
    )
    replaced = {instance: count for instance, count in takeovers.most_common() if count >= REPLACEMENTS_MIN}
    return Rebalances(
        total=len(rebalances),
        span_ms=max(0, rebalances[-1].at - rebalances[0].at) if rebalances else 0,
        last_ago_ms=max(0, history.now - rebalances[-1].at) if rebalances else None,
        recent=recent[REBALANCE],
        keeps_rebalancing=_keeps_rebalancing(recent, takeovers.total(), _static_restarts(history)) or bool(replaced),
        causes=dict(Counter(str(event.details.get("why", "unknown")) for event in rebalances).most_common()),
        members=dict(Counter(_causing_members(history.events)).most_common()),
        replaced=replaced,
    )


class Turnover(NamedTuple):
    """How the members of a group have come and gone within the last `RECENT_MS`."""

    removals: dict[str, int]
    """The number of members that were removed, by the event that removed them, the most frequent first."""
    returns: int
    """The number of members that joined in place of one that was removed before."""
    reason: str
    """The reason that the last member to leave gave; many clients give none."""
    successor_stays_ms: Sequence[int]
    """For each member that has joined in place of a removed one, and has then left too: how long it stayed."""


def turnover(history: Explanation) -> Turnover:
    """Follow the members through the events that the coordinator has kept."""
    joined_at: dict[str, int] = {}
    removals = Counter[str]()
    successors: set[str] = set()
    returns, reason, stays = 0, "", []
    vacant = 0
    for event in history.events:
        is_recent = history.now - event.at <= RECENT_MS
        if event.event == JOINED:
            joined_at[event.member or ""] = event.at
            if vacant:
                vacant -= 1
                successors.add(event.member or "")
            if is_recent and returns < removals.total():
                returns += 1
        elif event.event in REMOVALS:
            since = joined_at.pop(event.member or "", None)
            vacant += 1
            if is_recent:
                removals[event.event] += 1
            if is_recent and event.event == LEFT:
                reason = str(event.details.get("reason") or "")
                stays += [event.at - since] if since is not None and event.member in successors else []
    return Turnover(dict(removals.most_common()), returns, reason, stays)


def _recent_events(history: Explanation) -> Iterator[HistoryEvent]:
    return (event for event in history.events if history.now - event.at <= RECENT_MS)


def _static_restarts(history: Explanation) -> int:
    """The number of static members that have lately left the group once, and joined it again. Some clients leave when
    they are closed, although they are static."""
    departures = Counter[object]()
    returned = set()
    for event in _recent_events(history):
        instance = event.details.get("instance")
        if instance and event.event == LEFT:
            departures[instance] += 1
        elif event.event == JOINED and instance in departures:
            returned.add(instance)
    return sum(departures[instance] == 1 for instance in returned)


def _keeps_rebalancing(recent: Counter[str], replacements: int, static_restarts: int) -> bool:
    """Whether the counts of a group's recent events show at least `REBALANCES_MIN` rebalances that scaling does not
    explain. Each member by which the group has grown or shrunk explains two rebalances, as in the cooperative protocol,
    unless members keep both joining and leaving. So does the replacement of a static member, whose new version may
    subscribe to other topics, and so do the departure and the return of a static member that restarts once."""
    joined = recent[JOINED] - static_restarts
    removed = sum(recent[event] for event in REMOVALS) - static_restarts
    members_come_and_go = 2 * min(joined, removed) >= REBALANCES_MIN
    explained = 0 if members_come_and_go else 2 * abs(joined - removed)
    explained += 2 * (replacements + 2 * static_restarts)
    return recent[REBALANCE] - explained >= REBALANCES_MIN


def _causing_members(events: Sequence[HistoryEvent]) -> Iterator[str]:
    """Yield the name of the member that caused each rebalance, where it is known. A classic group's rebalance event
    names no member, so the member is taken from the latest earlier event of the kind that caused the rebalance."""
    instances = {event.member: event.details["instance"] for event in events if event.details.get("instance")}
    last_member_by_event: dict[str, str | None] = {}
    for event in events:
        if event.event != REBALANCE:
            last_member_by_event[event.event] = event.member
        elif member := event.member or last_member_by_event.get(event.details.get("why", "")):
            yield instances.get(member) or GENERATED_SUFFIX.sub("", member)


def _most_frequent(counts: Mapping[str, int], other: str) -> str:
    named = [f"{count} x {name}" for name, count in list(counts.items())[:NAMED_MAX]]
    others = len(counts) - len(named)
    return ", ".join(named) + (f", and {plural(others, other)}" if others else "")
