"""This module names the events in the life of a group, in the same words for every protocol, and keeps the latest
events of one group.

The rules report an event with `ShardContext.report`, or with `Draft.report` if it belongs to a change that may still be
rejected. The comment of each constant lists the fields of its event; `member` is always a member id.  A protocol may
report other texts and further fields too.

Invariant: a history has a bounded number of events.
"""

from collections import deque
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from odradek.core.features.groups.history.progress import GroupProgress, MemberOrigin
from odradek.core.features.groups.history.standstills import Standstills
from odradek.core.types import WallMs

JOINED: Final = "member joined"
"""A member has joined the group. Fields: `member`, `instance`, `reason`."""

LEFT: Final = "member left"
"""A member has left the group. Fields: `member`, `instance`, `reason`."""

PAUSED: Final = "static member paused"
"""A static member has stopped, and keeps its partitions until its session expires. Fields: `member`, `instance`."""

RESUMED: Final = "static member resumed"
"""A paused static member has joined again with the same member id. Fields: `member`, `instance`."""

REPLACED: Final = "static member replaced"
"""A static member has joined with a new member id, and its `old` one is fenced. Fields: `member`, `old`, `instance`."""

TIMED_OUT: Final = "session expired"
"""A member was removed because its session expired. Fields: `member`, and its session timeout as `silent_ms`. For a
classic member, `new` says that it had not received its first generation yet; the event then has no `silent_ms`."""

LATE: Final = "member did not rejoin in time"
NEVER_SYNCED: Final = "member never synced"
NEVER_REVOKED: Final = "member did not revoke in time"
"""`member` was removed because it did not give up its partitions within the rebalance timeout."""

FENCED: Final = "member epoch fenced"
"""A heartbeat with a wrong epoch was rejected; the client gives up its partitions and joins again. Fields: `member`,
`epoch`, `expected`."""

REBALANCE: Final = "rebalance begun"
"""A rebalance has begun. Fields: `why`, `generation`, `members`, and `member` if a member caused it. In a group with
member epochs, `generation` is the new group epoch."""

GENERATION: Final = "generation begun"
"""A generation has begun. In a group with member epochs, the assignor `protocol` has computed the target assignment.
Fields: `generation`, `members`, `protocol`."""

STORED: Final = "assignment stored"
"""The assignment of a classic group is stored, so its members may read again. This event follows the `MOVES` that the
assignment caused. Fields: `generation`, `members`."""

CONVERTED: Final = "group converted"
"""The group has changed its type. The fields `old` and `new` are the two types."""

REVOKING: Final = "partitions to be revoked"
"""`member` is instructed to give up `partitions`, or has joined a classic group again without them."""

REVOKED: Final = "partitions revoked"
"""`member` has given up `partitions`, or was removed."""

ASSIGNED: Final = "partitions assigned"
"""`member` may now read `partitions`."""

MOVES: Final = (REVOKING, REVOKED, ASSIGNED)
"""The events that move partitions.  Their field `partitions` is a tuple of (topic name, partition).  They are too
frequent for the node's log."""

REMOVALS: Final = (LEFT, TIMED_OUT, LATE, NEVER_SYNCED, NEVER_REVOKED)

RECREATED: Final = "a topic was recreated"
"""The reason of a rebalance or a removal that makes members fetch their offsets again."""

CHANGES_REPORTED: Final = 8
"""The report of a group's progress has the times of so many of its last rebalances and replacements."""

HISTORY_OVERHEAD: Final = 1_500
EVENT_OVERHEAD: Final = 400
PARTITION_OVERHEAD: Final = 800
"""The estimated memory, in bytes, that a group's history needs to track one partition, if the names in it have an
ordinary length. Likewise, `HISTORY_OVERHEAD` is for an empty history, and `EVENT_OVERHEAD` for an event without its
strings."""


class GroupEvent(NamedTuple):
    """One line of a group's history."""

    at: WallMs
    text: str
    fields: dict[str, Any]


class GroupHistory:
    """The latest events of one group, oldest first.  The history is kept when the group changes its type."""

    __slots__ = ("_cause", "_events_weight", "dropped", "events", "progress", "standstills")

    def __init__(self, most: int) -> None:
        self.events: deque[GroupEvent] = deque(maxlen=most)
        self.standstills = Standstills()
        """How long each partition of the group had no reader. The events that move partitions (`MOVES`) only update
        this field. They are not kept in the history, because they are so frequent that they would push out the events
        that caused them."""
        self.progress = GroupProgress()
        self.dropped = self._events_weight = 0
        self._cause = REBALANCE

    @property
    def weight(self) -> int:
        """The estimated memory of the history, in bytes."""
        standstills_weight = PARTITION_OVERHEAD * len(self.standstills.partitions)
        return HISTORY_OVERHEAD + self._events_weight + standstills_weight + self.progress.weight

    def add(self, event: GroupEvent) -> None:
        """Record an event.  If the history is full, its oldest event is dropped, and counted in `dropped`."""
        self._follow_progress(*event)  # It needs the owners from before the event.
        self._follow(*event)
        if event.text in MOVES:
            return
        self._events_weight += _weight(event)
        if len(self.events) == self.events.maxlen:
            self._events_weight -= _weight(self.events[0] if self.events else event)
            self.dropped += 1
        self.events.append(event)

    def _follow_progress(self, at: WallMs, text: str, fields: dict[str, Any]) -> None:
        progress, member = self.progress, fields.get("member", "")
        former = fields["old"] if text == REPLACED else member
        owned = self.standstills.owned.get(former, ())
        if text == REBALANCE:
            progress.rebalanced_at = at
        elif text == ASSIGNED:
            progress.assigned(fields["partitions"], at)
        if text in (*REMOVALS, PAUSED, REPLACED):
            progress.abandoned(former, owned, at)
        if text in (*REMOVALS, REPLACED):
            progress.departed(former)
        if text in (JOINED, REPLACED, RESUMED):
            progress.members[member] = MemberOrigin(joined_at=at)
            progress.assigned(owned, at)

    def _follow(self, at: WallMs, text: str, fields: dict[str, Any]) -> None:
        standstills, member = self.standstills, fields.get("member", "")
        if text == REBALANCE:
            self._cause = fields.get("why", text)
        elif text == ASSIGNED:
            standstills.assign(member, fields["partitions"], at)
        elif text in (REVOKING, REVOKED):
            standstills.stop(member, fields["partitions"], at, self._cause, release=text == REVOKED)
        elif text in REMOVALS or text == PAUSED:
            if text != PAUSED:  # A pause moves no partitions of other members.
                self._cause = text
            standstills.stop_all(member, at - fields.get("silent_ms", 0), text, release=text != PAUSED)
        elif text in (REPLACED, RESUMED):
            standstills.transfer(fields.get("old", member), member, at, PAUSED)
        elif text in (STORED, CONVERTED):
            standstills.resume_owned(at)

    def clear(self) -> None:
        """Drop all events, and the measurements of how long partitions had no reader, to free their memory."""
        self.dropped += len(self.events)
        self.events.clear()
        self.standstills = Standstills()
        self.progress = GroupProgress()
        self._events_weight = 0

    def __iter__(self) -> Iterator[GroupEvent]:
        return iter(self.events)


def _weight(event: GroupEvent) -> int:
    return EVENT_OVERHEAD + sum([len(value) for value in event.fields.values() if isinstance(value, str)])
