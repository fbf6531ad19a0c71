"""This module defines the mapping of the quorum to one specification: from labels to actions, and from a node to the
variables.

A label that a mapping does not name, or that changes none of its variables, is a stuttering step of its specification.
"""

from abc import ABC, abstractmethod
from collections.abc import Hashable
from typing import Any, ClassVar, Final

from odradek.core.raft.election_store import ElectionState
from odradek.core.raft.ports import SnapshotId
from odradek.sim.checkers.refinement.labelled import LabelledWalk, Senders, View
from odradek.sim.checkers.refinement.quorum.members import Member, Members
from odradek.sim.checkers.refinement.quorum.messages import Message
from odradek.sim.world import Violation
from odradek.specs.tla.values import Value

ROLE_ENDS: Final = frozenset({"Timeout", "Grant", "Learn", "Attend", "GiveUp", "Resign", "Leave"})
"""The labels after which a node is neither a candidate nor the leader."""


class Mapping(ABC):
    """This is the base class of the mappings. `quorum_tie.py` calls its methods."""

    module: ClassVar[str]
    """The name of the specification."""
    promises: ClassVar[tuple[str, ...]] = ()
    """The invariants that become false when the quorum loses committed records or votes."""

    def __init__(self, members: Members, walk: LabelledWalk) -> None:
        self.members = members
        self.walk = walk

    def describes(self, member: Member) -> bool:
        """Return whether the specification has variables for this member."""
        return True

    @abstractmethod
    def apply(self, member: Member, label: str, witnesses: tuple[Any, ...]) -> None:
        """Take the actions for which a label stands. Raises Violation if one is not allowed."""

    @abstractmethod
    def observe(self, member: Member) -> View:
        """Read the variables from the node and its disk. This is called after a step, also for the labels of that
        step."""

    def persist(self, member: Member, vote: ElectionState) -> None:  # noqa: B027
        """Take the actions for an election state that has become durable."""

    # Faults of disks, and the operator -------------------------------------------------------------------------------

    def has_lost_durable_records(self, member: Member) -> bool:
        """Return whether a new process has found fewer records than the specification counts as durable."""
        return False

    def adopt(self, member: Member, is_new_process: bool) -> None:
        """Take over the state of a member to which no action leads (see `Member.must_be_adopted`)."""
        self.walk.assume(member.name, **self.observe(member))

    def survives_loss(self, member: Member, is_whole_disk: bool) -> bool:
        """Handle a member that has lost durable records, and with `is_whole_disk` its votes too. Returns False if the
        specification's `promises` may become false by that."""
        return True

    def resume(self) -> None:  # noqa: B027
        """Handle the end of such a risk: each member that had lost something has caught up."""

    def replace(self, lost: Value, member: Member) -> None:  # noqa: B027
        """Handle a member whose new disk makes it another replica than `lost`, where voters change."""

    def recover_quorum(self, survivor: Member, snapshot: SnapshotId) -> None:  # noqa: B027
        """Handle the recovery of the quorum on a member that will start from this snapshot."""

    # For the subclasses ----------------------------------------------------------------------------------------------

    def perform(self, member: Member, action: str, *witnesses: Any, senders: Senders | None = None) -> None:
        """Take an action whose first argument is the member itself."""
        self.walk.perform(member.name, action, (member.name, *witnesses), senders)

    def entry(self, member: Member, variable: str) -> Value:
        return self.walk.entry(member.name, variable)

    def sender_of(self, member: Member, message: Message | None) -> tuple[Value, Senders]:
        """Return the sender of a message that a member has received, and its view when it built the message. Raises
        Violation if there is no such message."""
        if message is None:
            raise Violation("StepAllowed", f"{self.walk.name}: {member.name} acts on a message, but has received none")
        return message.sender, {message.sender: self.recalled(message.sender, message.identity, message.step)}

    def recalled(self, name: Value, moment: Hashable, step: int) -> View:
        """Return the view that was recorded for a replica under `moment`, up to a step. Raises Violation if there is
        none."""
        view = self.walk.sender_view(name, moment, step)
        if view is None:
            raise Violation("StepAllowed", f"{self.walk.name}: a step relies on {moment} of {name}, which never was")
        return view

    def as_counted(self, leader: Member, uncounted: View) -> Senders:
        """Return the other replicas as a leader knows them: each as it was at its last fetch that the leader has
        counted, and otherwise with the entries `uncounted`."""
        views = dict.fromkeys(self.members.names - {leader.name}, uncounted)
        for fetch in leader.counted_fetches.values():
            views |= self.sender_of(leader, fetch)[1]
        return views


class LogMapping(Mapping):
    """This is the base class of the mappings whose specifications have the variables `log` and `disk`."""

    def __init__(self, members: Members, walk: LabelledWalk) -> None:
        super().__init__(members, walk)
        self._untruncated: dict[Value, list[Value]] = {}
        """By replica: its log before each truncation."""

    def common_length(self, first: Value, other: Value) -> int:
        """Return the position up to which two logs are equal."""
        differing = (at for at, (left, right) in enumerate(zip(first, other, strict=False)) if left != right)
        return next(differing, min(len(first), len(other)))

    def has_lost_durable_records(self, member: Member) -> bool:
        found = self.observe(member)["log"]
        return bool(self.common_length(found, found) < self.entry(member, "disk"))

    def durable_length(self, member: Member, reported: int) -> int:
        """Return the observed value of `disk`. A new process reports less than earlier ones have made durable."""
        return max(reported, int(self.entry(member, "disk")))

    def flush(self, member: Member, length: int) -> None:
        if length > self.entry(member, "disk"):
            self.perform(member, "Flush", length)

    def truncate(self, member: Member, action: str, *witnesses: Any, senders: Senders | None = None) -> None:
        """Take an action that truncates the log, and remember the log for `undo_truncation`."""
        self._untruncated.setdefault(member.name, []).append(self.entry(member, "log"))
        self.perform(member, action, *witnesses, senders=senders)

    def undo_truncation(self, member: Member, found: Value) -> bool:
        """Bring back the log from before a truncation, if the log that a new process has `found` shows that the
        truncation was not durable. Nothing durable may be lost by that. Returns whether it has done so."""
        length = self.common_length(found, found)
        if self.entry(member, "disk") <= self.common_length(self.entry(member, "log"), found) < length:
            for earlier in self._untruncated.get(member.name, ()):
                if self.common_length(earlier, found) == length:
                    self.walk.assume(member.name, log=earlier)
                    return True
        return False
