"""The states of a follower whose log is to be emptied and replicated again, and the transitions between them.

A state has two parts: why the log must go, and who knows that it will. The log is kept until the others know:

* The controller must know, so that the replica does not win an election against one that has kept its log.
* For a damaged log, or one with gaps, the leader must know too, in this epoch. It may have proposed an ISR with this
  replica, or may have no data itself, because a broker that has lost its disk stays electable until it registers again.

Damage is no `EmptyingNeed`, because the log itself records it (`Log.quarantined`).
"""

from enum import Enum, auto
from typing import Final, NamedTuple


class EmptyingNeed(Enum):
    """Why an undamaged log must be emptied."""

    NONE = auto()
    COMPACTION = auto()
    """Compaction has removed records that the log needs to follow the leader's: either tombstones at the leader, or
    older values here that count again after an unclean election. A log that has missed an erasure is treated alike."""
    GAPS = auto()
    """The log has gaps from a repair where the leader has records."""
    BOTH = auto()


class Informed(Enum):
    """Who has responded to the report that the log will be emptied."""

    NOBODY = auto()
    CONTROLLER = auto()
    LEADER = auto()
    BOTH = auto()


class EmptyingEvent(Enum):
    """What can happen to such a follower."""

    COMPACTED_RECORDS_NEEDED = auto()
    LOG_EMPTIED = auto()
    FILLING_BEGUN = auto()
    FILLING_ENDED = auto()
    CONTROLLER_RESPONDED = auto()
    BECAME_ELECTABLE = auto()
    """The controller forgets the report of a replica that joins the ISR."""
    LEADER_RESPONDED = auto()
    LEADER_RESPONSE_OUTDATED = auto()
    """The leader's response was about an earlier reason to empty the log."""


class Emptying(NamedTuple):
    """The state of one follower."""

    need: EmptyingNeed
    informed: Informed

    def after(self, event: EmptyingEvent) -> Emptying:
        """Return the state that follows this one."""
        needs, informed = TRANSITIONS[event]
        return Emptying(needs.get(self.need, self.need), informed.get(self.informed, self.informed))


TRANSITIONS: Final[dict[EmptyingEvent, tuple[dict[EmptyingNeed, EmptyingNeed], dict[Informed, Informed]]]] = {
    EmptyingEvent.COMPACTED_RECORDS_NEEDED: (
        {EmptyingNeed.NONE: EmptyingNeed.COMPACTION, EmptyingNeed.GAPS: EmptyingNeed.BOTH},
        {},
    ),
    EmptyingEvent.LOG_EMPTIED: ({EmptyingNeed.COMPACTION: EmptyingNeed.NONE, EmptyingNeed.BOTH: EmptyingNeed.GAPS}, {}),
    EmptyingEvent.FILLING_BEGUN: (
        {EmptyingNeed.NONE: EmptyingNeed.GAPS, EmptyingNeed.COMPACTION: EmptyingNeed.BOTH},
        {},
    ),
    EmptyingEvent.FILLING_ENDED: (
        {EmptyingNeed.GAPS: EmptyingNeed.NONE, EmptyingNeed.BOTH: EmptyingNeed.COMPACTION},
        {},
    ),
    EmptyingEvent.CONTROLLER_RESPONDED: ({}, {Informed.NOBODY: Informed.CONTROLLER, Informed.LEADER: Informed.BOTH}),
    EmptyingEvent.BECAME_ELECTABLE: ({}, {Informed.CONTROLLER: Informed.NOBODY, Informed.BOTH: Informed.LEADER}),
    EmptyingEvent.LEADER_RESPONDED: ({}, {Informed.NOBODY: Informed.LEADER, Informed.CONTROLLER: Informed.BOTH}),
    EmptyingEvent.LEADER_RESPONSE_OUTDATED: (
        {},
        {Informed.LEADER: Informed.NOBODY, Informed.BOTH: Informed.CONTROLLER},
    ),
}
"""For each event, the changes of both parts. A part whose value is not listed stays as it is."""
