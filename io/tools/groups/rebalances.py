"""This module sums up the history of a group: how often it rebalanced, why, and because of which member. It also judges
whether the group keeps rebalancing, which the verdicts on lag cannot see: such a group may well keep up.

Invariant: a group whose members only start, or only stop, does not count as one that keeps rebalancing.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from math import inf
from time import monotonic
from typing import NamedTuple

from odradek.core.features.groups.history.events import JOINED, REBALANCE, REMOVALS
from odradek.io.base.text import lasting, plural
from odradek.io.client import Client
from odradek.io.client.admin.group_history import ADVICE, Explanation, HistoryEvent, explain_group
from odradek.io.client.admin.groups import Group
from odradek.io.client.errors import ClientError, Unsupported
from odradek.io.client.tasks import together

RECENT_MS = 5 * 60_000
REBALANCES_MIN = 6
"""A group keeps rebalancing if it has had this many rebalances within `RECENT_MS`."""
NAMED_MAX = 3
GENERATED_SUFFIX = re.compile(r"(?<=.)-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")
"""Matches the UUID at the end of a classic member's id. That UUID is new each time that the member joins; removing it
leaves the client id."""

REREAD_S = 10.0
UNSUPPORTED_PAUSE_S = 300.0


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

    @property
    def warning(self) -> str:
        """The reason why the group is not OK, or an empty string."""
        if not self.keeps_rebalancing:
            return ""
        return f"keeps rebalancing: {self.recent} times in the last {lasting(RECENT_MS / 1000)}"

    def lines(self) -> list[tuple[str, str]]:
        """The summary as labels and texts. They contain names that clients chose, so the caller must escape them."""
        if self.last_ago_ms is None:
            return [("Rebalances", "none in the history")]
        span = f" within {lasting(self.span_ms / 1000)}" if self.total > 1 else ""
        lines = [
            ("Rebalances", f"{self.total}{span}, the last {lasting(self.last_ago_ms / 1000)} ago"),
            ("Why", _most_frequent(self.causes, "other cause")),
        ]
        if self.members:
            lines.append(("Caused by", _most_frequent(self.members, "other member")))
        advised = [cause for cause in self.causes if cause in ADVICE]
        return lines + [("Hint", f"{cause} means that {ADVICE[cause]}") for cause in advised[:1]]


def summarize(history: Explanation) -> Rebalances:
    """Sum up the events that the coordinator has kept."""
    rebalances = [event for event in history.events if event.event == REBALANCE]
    recent = Counter(event.event for event in history.events if history.now - event.at <= RECENT_MS)
    return Rebalances(
        total=len(rebalances),
        span_ms=max(0, rebalances[-1].at - rebalances[0].at) if rebalances else 0,
        last_ago_ms=max(0, history.now - rebalances[-1].at) if rebalances else None,
        recent=recent[REBALANCE],
        keeps_rebalancing=_keeps_rebalancing(recent),
        causes=dict(Counter(str(event.details.get("why", "unknown")) for event in rebalances).most_common()),
        members=dict(Counter(_causing_members(history.events)).most_common()),
    )


def _keeps_rebalancing(recent: Counter[str]) -> bool:
    """Whether the counts of a group's recent events show at least `REBALANCES_MIN` rebalances that scaling does not
    explain. Each member by which the group has grown or shrunk explains two rebalances, as in the cooperative protocol,
    unless members keep both joining and leaving."""
    joined = recent[JOINED]
    removed = sum(recent[event] for event in REMOVALS)
    members_come_and_go = 2 * min(joined, removed) >= REBALANCES_MIN
    explained = 0 if members_come_and_go else 2 * abs(joined - removed)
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


class _WatchedGroup(NamedTuple):
    description: Group
    """The group as it was described when its history was read."""
    read_at: float
    """The monotonic time at which the group's history was last read."""
    warning: str


class RebalanceWatch:
    """The watch finds the groups of a cluster that keep rebalancing, with a bounded number of requests for each poll.

    Groups that have changed, or have a warning, are read first. The others take turns, because a member can come and go
    between two polls.
    """

    def __init__(self, groups_per_poll: int, seconds_per_poll: float) -> None:
        self._groups_per_poll = groups_per_poll
        self._seconds_per_poll = seconds_per_poll
        self._watched: dict[str, _WatchedGroup] = {}
        self._has_histories = False
        """Whether a broker has ever returned the history of a group."""
        self._paused_until = 0.0
        """No group histories are requested until this monotonic time. It is set when the brokers turn out not to keep
        such histories."""

    def poll(self, client: Client, groups: Mapping[str, Group]) -> dict[str, str]:
        """Return `Rebalances.warning` for each of `groups` that has one."""
        self._watched = {name: watched for name, watched in self._watched.items() if name in groups}
        deadline = monotonic() + self._seconds_per_poll

        def read_history(name: str) -> None:
            if not self._paused_until <= monotonic() < deadline:
                return
            warning = self._watched[name].warning if name in self._watched else ""
            try:
                with client.deadline.within(self._seconds_per_poll):
                    warning = summarize(explain_group(client, name)).warning
                self._has_histories = True
            except Unsupported:
                self._paused_until = monotonic() + UNSUPPORTED_PAUSE_S
            except ClientError:  # The reading of the lag reports a coordinator that fails.
                pass
            self._watched[name] = _WatchedGroup(groups[name], monotonic(), warning)

        due = self._due(groups)
        probes = 0 if self._has_histories else 1  # The first response shows whether the brokers keep histories.
        together(due[:probes], read_history)
        together(due[probes:], read_history)
        return {name: watched.warning for name, watched in self._watched.items() if watched.warning}

    def _due(self, groups: Mapping[str, Group]) -> list[str]:
        now = monotonic()
        due = []
        for name, group in groups.items():
            watched = self._watched.get(name)
            if watched is None:
                due.append((not group.members, -inf, name))
            elif watched.description != group or now - watched.read_at >= REREAD_S:
                due.append((watched.description == group and not watched.warning, watched.read_at, name))
        return [name for _, _, name in sorted(due)[: self._groups_per_poll]]
