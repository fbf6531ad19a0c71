"""This module defines the states of a classic group, and the transitions between them.

The diagram in the documentation is drawn from `NEXT_STATES`.
"""

from enum import Enum
from typing import Final


class GroupState(Enum):
    """The state of a classic group.  The values are Kafka's names, as DescribeGroups and ListGroups report them."""

    EMPTY = "Empty"
    """No members.  The group exists because it has committed offsets or a stored generation."""

    PREPARING = "PreparingRebalance"
    """The group waits for members to join the next generation.  Their JoinGroups are parked."""

    COMPLETING = "CompletingRebalance"
    """A generation exists; the group waits for the leader's assignment.  The SyncGroups of the other members are
    parked."""

    STABLE = "Stable"
    """Every member can fetch its assignment."""

    DEAD = "Dead"
    """Removed from memory: the group was deleted, or its shard moved to another node."""


NEXT_STATES: Final[dict[GroupState, tuple[GroupState, ...]]] = {
    GroupState.EMPTY: (GroupState.PREPARING, GroupState.DEAD),
    GroupState.PREPARING: (GroupState.COMPLETING, GroupState.EMPTY, GroupState.DEAD),
    GroupState.COMPLETING: (GroupState.STABLE, GroupState.PREPARING, GroupState.DEAD),
    GroupState.STABLE: (GroupState.PREPARING, GroupState.DEAD),
    GroupState.DEAD: (),
}
"""Maps each state of a classic group to the states that may follow it."""

CAN_BEGIN_REBALANCE: Final = (GroupState.EMPTY, GroupState.COMPLETING, GroupState.STABLE)
"""States in which a change of membership begins a rebalance; in PREPARING one is already in progress."""
