"""The states of a follower whose log is to be emptied and replicated again, and the transitions between them.

A state has two parts: why the log must go, and who knows that it will. The log is kept until the others know:

* The controller must know, so that the replica does not win an election against one that has kept its log.
* For a damaged log, or one with gaps, the leader must know too, in this epoch. It may have proposed an ISR with this
  replica, or may have no data itself, because a broker that has lost its disk stays electable until it registers again.

Damage is no `Need`, because the log itself records it (`Log.quarantined`).
"""

from enum import Enum, auto
from typing import Final, NamedTuple


class Need(Enum):
    """Why an undamaged log must be emptied."""

    NONE = auto()
    COMPACTION = auto()
    """Compaction has removed records that the log needs to follow the leader's: either tombstones at the leader, or
    older values here that count again after an unclean election."""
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

    need: Need
    informed: Informed

    def after(self, event: EmptyingEvent) -> "Emptying":
        """Return the state that follows this one."""
        needs, informed = TRANSITIONS[event]
        return Emptying(needs.get(self.need, self.need), informed.get(self.informed, self.informed))


TRANSITIONS: Final[dict[EmptyingEvent, tuple[dict[Need, Need], dict[Informed, Informed]]]] = {
    EmptyingEvent.COMPACTED_RECORDS_NEEDED: ({Need.NONE: Need.COMPACTION, Need.GAPS: Need.BOTH}, {}),
    EmptyingEvent.LOG_EMPTIED: ({Need.COMPACTION: Need.NONE, Need.BOTH: Need.GAPS}, {}),
    EmptyingEvent.FILLING_BEGUN: ({Need.NONE: Need.GAPS, Need.COMPACTION: Need.BOTH}, {}),
    EmptyingEvent.FILLING_ENDED: ({Need.GAPS: Need.NONE, Need.BOTH: Need.COMPACTION}, {}),
    EmptyingEvent.CONTROLLER_RESPONDED: ({}, {Informed.NOBODY: Informed.CONTROLLER, Informed.LEADER: Informed.BOTH}),
    EmptyingEvent.BECAME_ELECTABLE: ({}, {Informed.CONTROLLER: Informed.NOBODY, Informed.BOTH: Informed.LEADER}),
    EmptyingEvent.LEADER_RESPONDED: ({}, {Informed.NOBODY: Informed.LEADER, Informed.CONTROLLER: Informed.BOTH}),
    EmptyingEvent.LEADER_RESPONSE_OUTDATED: (
        {},
        {Informed.LEADER: Informed.NOBODY, Informed.BOTH: Informed.CONTROLLER},
    ),
}
"""For each event, the changes of both parts. A part whose value is not listed stays as it is."""
