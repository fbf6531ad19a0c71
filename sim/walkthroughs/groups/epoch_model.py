"""This module is a model of the members and epochs of a consumer group (KIP-848) or a streams group (KIP-1071).

A partition counts as an active task, so that one model serves both. The model has no assignor: it is given the target
assignment that the broker describes. No timeout expires in it.
"""

from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from odradek.core.errors import ErrorCode, Refused
from odradek.sim.clients import messages
from odradek.sim.clients.scripted.members import PAUSES


class Task(NamedTuple):
    """A partition of a topic, or one copy of a task of a subtopology."""

    name: str
    number: int
    is_active: bool = True

    @property
    def other_role(self) -> Task:
        return Task(self.name, self.number, not self.is_active)


Tasks = frozenset[Task]
MemberFields = dict[str, Any]
"""What a member has sent about itself, by the names of the fields of a heartbeat."""


@dataclass
class EpochModelMember:
    """A member, with its epochs and its tasks."""

    id: str
    fields: MemberFields
    is_classic: bool = False
    epoch: int = 0
    previous_epoch: int = -1
    target: Tasks = frozenset()
    assigned: dict[Task, int] = field(default_factory=dict)
    """The tasks that the member may run, each with the epoch in which it got the task."""
    revoking: dict[Task, int] = field(default_factory=dict)

    @property
    def held(self) -> dict[Task, int]:
        return self.assigned | self.revoking

    @property
    def process(self) -> str:
        return str(self.fields.get("process_id", self.id))

    @property
    def waits(self) -> bool:
        """Whether the member waits for tasks that others must give up."""
        return not self.revoking and self.assigned.keys() != self.target


class EpochModel:
    """A group with at most `max_size` members. A method raises `Refused` if its request must be rejected."""

    def __init__(self, max_size: int) -> None:
        self.max_size = max_size
        self.members: dict[str, EpochModelMember] = {}
        self.epoch = self.target_epoch = 1
        self.events: list[str] = []
        """The history since the coordinator started. A rebalance is represented by its cause."""
        self.moved: set[Task] = set()
        """The tasks that were assigned since the coordinator started."""

    @property
    def state(self) -> str:
        if not self.members:
            return "Empty"
        if self.epoch > self.target_epoch:
            return "Assigning"
        is_stable = all(member.epoch == self.epoch and not member.waits for member in self.members.values())
        return "Stable" if is_stable else "Reconciling"

    def holder(self, instance: str | None) -> EpochModelMember | None:
        return next(
            (member for member in self.members.values() if member.fields.get("instance_id", "") == instance), None
        )

    def find(self, member_id: str, instance: str | None = None) -> EpochModelMember:
        member = self.holder(instance) if instance else self.members.get(member_id)
        if member is None:
            raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
        if member.id != member_id:
            raise Refused(ErrorCode.FENCED_INSTANCE_ID)
        return member

    def check_size(self, member_id: str, instance: str | None) -> None:
        if len(self.members) == self.max_size and member_id not in self.members and not self.holder(instance):
            self.events.append("group is full")
            raise Refused(ErrorCode.GROUP_MAX_SIZE_REACHED)

    def join(self, joining: EpochModelMember) -> MemberFields | None:
        """Add a member, or let it join again. Returns its earlier fields, or those of the member that it replaces."""
        instance = joining.fields.get("instance_id")
        self.check_size(joining.id, instance)
        earlier = self.holder(instance) or self.members.get(joining.id)
        if earlier is None:
            self.events.append("member joined")
        elif earlier.id == joining.id:
            if earlier.epoch == PAUSES:
                self.events.append("static member resumed")
            joining = replace(earlier, fields=joining.fields, is_classic=joining.is_classic)
        elif earlier.epoch != PAUSES and not earlier.is_classic and not joining.is_classic:
            raise Refused(ErrorCode.UNRELEASED_INSTANCE_ID)
        elif joining.id in self.members:
            raise Refused(ErrorCode.FENCED_INSTANCE_ID)
        else:
            self.events.append("static member replaced")
            del self.members[earlier.id]
            joining.target = earlier.target
            if joining.fields.get("process_id") == earlier.fields.get("process_id"):
                joining.assigned = dict.fromkeys(earlier.assigned, 0)
        self.members[joining.id] = joining
        return None if earlier is None else earlier.fields

    def check_epoch(self, member: EpochModelMember, epoch: int, owned: Tasks | None) -> None:
        """Accept the member's epoch, and its previous one if the member has only missed a response."""
        if member.is_classic:
            raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
        allowed = {*member.assigned, *(task._replace(is_active=False) for task in member.assigned)}
        missed_response = (
            epoch == member.previous_epoch and member.epoch != PAUSES and owned is not None and owned <= allowed
        )
        if epoch != member.epoch and not missed_response:
            self.events.append("member epoch fenced")
            raise Refused(ErrorCode.FENCED_MEMBER_EPOCH)

    def pause(self, member: EpochModelMember) -> None:
        self.events.append("static member paused")
        member.epoch = PAUSES
        member.revoking = {}

    def is_free(self, task: Task, member: EpochModelMember) -> bool:
        """Return whether a member may get a task: no other runs it, and its process has no other copy."""
        others = [other for other in self.members.values() if other is not member]
        if task.is_active and any(task in other.held for other in others):
            return False
        return not any(
            other.held.keys() & {task, task.other_role} for other in others if other.process == member.process
        )

    def reconcile(self, member: EpochModelMember, owned: Tasks | None) -> None:
        """Take one step towards the target, for a member that reports the tasks `owned`, or makes no report."""
        running = member.held.keys() if owned is None else owned
        if not running.isdisjoint(member.revoking):
            return
        unwanted = [task for task in member.assigned if member.target.isdisjoint({task, task._replace(is_active=True)})]
        member.revoking = {task: member.assigned.pop(task) for task in unwanted}
        if not running.isdisjoint(unwanted):
            member.assigned |= {task.other_role: 0 for task in unwanted if task.other_role in member.target}
            return
        member.revoking = {}
        for task in sorted(member.target - member.assigned.keys()):
            if self.is_free(task, member):
                member.assigned.pop(task.other_role, None)
                member.assigned[task] = self.epoch
                self.moved.add(task)
        if member.epoch != self.epoch:
            member.previous_epoch = member.epoch
            member.epoch = self.epoch

    def commit_error(self, sender: messages.Membership, task: Task, version: int | None) -> str:
        """Return the error for a commit (KIP-1251). `version` is that of OffsetCommit; None for TxnOffsetCommit 5."""
        member = self.members.get(sender.member)
        epoch = sender.generation
        if epoch < 0 and (not self.members or (version is None and not sender.member and not sender.instance)):
            return ""
        if member is None:
            return "UNKNOWN_MEMBER_ID"
        if version is not None and version < 9 and not member.is_classic:
            return "UNSUPPORTED_VERSION"
        if max(member.held.get(task, member.epoch), 1) <= epoch <= member.epoch:
            return ""
        return "ILLEGAL_GENERATION" if member.is_classic or version is None else "STALE_MEMBER_EPOCH"

    def fetch_error(self, member_id: str | None, epoch: int) -> str:
        """Return the error for an OffsetFetch."""
        if member_id not in self.members:
            return "" if member_id is None and epoch < 0 else "UNKNOWN_MEMBER_ID"
        member = self.members[member_id]
        if member.is_classic:
            return "" if epoch < 0 or epoch == member.epoch else "ILLEGAL_GENERATION"
        return "" if epoch == member.epoch else "STALE_MEMBER_EPOCH"
