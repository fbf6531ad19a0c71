"""This module adds, updates and removes the members of consumer, share and streams groups, and begins their epochs.

A heartbeat changes its group in one `Draft`, in the same steps for every type:

1. `update` stores the member's metadata.  A change that matters to the assignor begins a group epoch.
2. `refresh` begins an epoch if a topic has changed, and computes the target assignment if it is out of date.
3. The member is reconciled: it takes its next step towards the target.  No other member moves.
4. The draft is written, and the response waits until it is committed.

Each type has a subclass in its `members.py`, which says what begins an epoch.  Its assignor and its reconciliation are
its own.

Invariant: a rejected change is discarded whole, with its events.  The target epoch is never above the group epoch, and
equals it in an empty group (KAFKA-20442).  An instance id belongs to at most one member (KIP-345).
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from odradek.core.base.client_notes import ClientIdentity
from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.history import events
from odradek.core.features.groups.history.member_notes import member_event
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.epoch_group import AnyEpochGroup, EpochMember
from odradek.core.features.groups.stored.state_records import RecordKey


class Inheritance(NamedTuple):
    """An inheritance is what a restarted static member takes over from its previous instance: the values of its first
    records for the target assignment and the current assignment."""

    target: object
    assignment: object
    keeps_assignment: bool
    """Whether the restarted static member owns at once the partitions or tasks that its previous instance was
    assigned."""


class Membership[Group: AnyEpochGroup, Member: EpochMember[Any], Metadata](ABC):
    """The rules for the members and the epochs of one type of group.  It has no state of its own."""

    # Heartbeats --------------------------------------------------------------------------------------------------
    def advance(
        self, draft: Draft, group: Group, member_id: str, metadata: Metadata, respond: Callable[[Member], None]
    ) -> Member:
        """Handle a heartbeat that may change the group, and restart the member's session.

        `respond` gets the updated member.  It refreshes the group, reconciles the member and writes the draft.  A group
        that is new then enters the shard's table.  Raises `Refused`, after discarding the draft.
        """
        ctx = draft.ctx
        with self.discarding_if_refused(draft, group):
            member = self.update(draft, group, member_id, metadata)
            revoking = member.revoking
            respond(member)
        ctx.table.add(ctx, group)
        epochs.restart_session(ctx, group, member)
        if member.revoking is not revoking and member.revoking.keys() != revoking.keys():
            epochs.await_revocation(ctx, group, member)
        return member

    def leave(self, draft: Draft, group: Group, member: Member, reply: tuple[Ticket, object]) -> None:
        """Handle the heartbeat of a member that leaves.  Raises `Refused`, after discarding the draft."""
        self.remove(draft, group, member, events.LEFT)
        self.write(draft, group, [reply])

    # Members -----------------------------------------------------------------------------------------------------
    def update(self, draft: Draft, group: Group, member_id: str, metadata: Metadata, **fields: object) -> Member:
        """Add a member, or update its metadata.  `fields` are added to the event of a join.

        If this raises `Refused` (GROUP_MAX_SIZE_REACHED or FENCED_INSTANCE_ID), the caller must discard the draft.
        """
        member: Member | None = group.members.get(member_id)
        if member is not None and member.metadata == metadata:
            return member
        old_metadata = self._put_metadata(draft, group, member_id, metadata, fields)
        updated: Member = group.members[member_id]
        self._metadata_changed(draft, group, updated, old_metadata)
        return updated

    def _put_metadata(
        self, draft: Draft, group: Group, member_id: str, metadata: Metadata, fields: dict[str, object]
    ) -> Metadata | None:
        """Put a member's metadata into the draft.  Returns its earlier metadata; None for a new member."""
        old_metadata = group.members[member_id].metadata if member_id in group.members else None
        draft.put(group.KINDS.member_metadata, member_id, metadata)
        self._check_bounds(draft, group)
        if old_metadata is None:
            member = group.members[member_id]
            self._label(draft.ctx, group, "Join", member_id)
            draft.report(events.JOINED, **self._identity(member), client=member.metadata.client_id, **fields)
        return old_metadata

    def remove(self, draft: Draft, group: Group, member: Member, event: str, **fields: Any) -> None:
        """Remove a member, and raise the group epoch. `event` is the reason, as a text from `events`. The member's
        partitions or tasks are free for others at once."""
        metadata = member.metadata
        if event == events.TIMED_OUT:
            fields["silent_ms"] = epochs.session_timeout_ms(draft.ctx, group, member)
        draft.report(event, **self._identity(member), **fields)
        self._note_member(draft, group, member, event, fields.get("reason"))
        self._report_released(draft, group, member)
        self._label(draft.ctx, group, "Remove", member.id)
        self._erase(draft, group, member.id)
        self._forget(draft.ctx, group, member.id)
        self._metadata_dropped(draft, group, metadata)
        self.begin_epoch(draft, group, event, member=member.id)

    def _note_member(self, draft: Draft, group: Group, member: Member, event: str, message: str | None = None) -> None:
        """Add the removal of a member, or its replacement of another, to the node's notes about clients."""
        metadata = member.metadata
        timeouts_ms = {
            "session_timeout_ms": epochs.session_timeout_ms(draft.ctx, group, member),
            "rebalance_timeout_ms": getattr(metadata, "rebalance_timeout_ms", -1),  # Share groups have none.
        }
        user = group.history.progress.origin_of(member.id).user
        client = ClientIdentity(user, metadata.client_host, metadata.client_id)
        draft.client_events.append(member_event(group.id, event, client, member.instance_id, message, **timeouts_ms))

    def _erase(self, draft: Draft, group: Group, member_id: str) -> None:
        kinds = group.KINDS
        for kind in (kinds.member_assignment, kinds.member_target, kinds.member_metadata):
            draft.put(kind, member_id, None)

    # Epochs ------------------------------------------------------------------------------------------------------
    def begin_epoch(self, draft: Draft, group: Group, why: str, **fields: object) -> None:
        """Increase the group epoch.  The target assignment is then out of date."""
        self._label(draft.ctx, group, "BeginEpoch")
        draft.put(group.KINDS.group_epoch, "", self._epoch_record(draft.ctx, group, group.epoch + 1))
        draft.report(events.REBALANCE, why=why, generation=group.epoch, members=len(group.members), **fields)
        if not group.members:
            epochs.put_target_epoch(draft, group)

    def refresh(self, draft: Draft, group: Group) -> str | None:
        """Raise the group epoch if the group's topics or settings have changed, and compute the target assignment if it
        is out of date.

        If that computation is delayed in a streams group, returns the reason, which its members receive. Otherwise
        returns None.
        """
        why = self._outside_change(draft, group)
        if why is not None:
            self.begin_epoch(draft, group, why)
        return self._assign_if_due(draft, group)

    # Drafts that fail --------------------------------------------------------------------------------------------
    def write(self, draft: Draft, group: Group, replies: list[tuple[Ticket, object]] | None = None) -> None:
        """Write a draft.  Raises `Refused`, after discarding it."""
        with self.discarding_if_refused(draft, group):
            draft.write(replies)

    @contextmanager
    def discarding_if_refused(self, draft: Draft, group: Group) -> Iterator[None]:
        """Roll back the draft if the block raises `Refused`, and raise that again."""
        try:
            yield
        except Refused:
            keys = list(draft.changes)
            self._label(draft.ctx, group, "Discard")
            draft.discard()
            self.rolled_back(draft.ctx, group, keys)
            raise

    def rolled_back(self, ctx: ShardContext, group: Group, keys: list[RecordKey]) -> None:
        """Update a group's timers and caches after the records with these keys were restored to their earlier
        values."""
        # A new target does not change the timers of a member.
        kinds = (group.KINDS.member_metadata, group.KINDS.member_assignment)
        if keys:
            self.repair(ctx, group, [key.name for key in keys if key.kind in kinds])

    def repair(self, ctx: ShardContext, group: Group, member_ids: Iterable[str]) -> None:
        """Make the state that is not stored, such as timers and caches, agree with the records of these members. Call
        this after those records were loaded from the log or rolled back."""
        self._drop_caches(group)
        for member_id in member_ids:
            if member_id not in group.members:
                self._forget(ctx, group, member_id)
            elif ctx.table.groups.get(group.id) is group:
                epochs.ensure_timers(ctx, group, group.members[member_id])

    # What each type of group decides -----------------------------------------------------------------------------
    @abstractmethod
    def _metadata_changed(self, draft: Draft, group: Group, member: Member, old_metadata: Metadata | None) -> None:
        """Begin an epoch if the new metadata of a member needs one.  `old_metadata` is its own or that of the static
        member that it has replaced; None for a new member."""

    @abstractmethod
    def _epoch_record(self, ctx: ShardContext, group: Group, epoch: int) -> object:
        """The value of the record that begins this group epoch."""

    @abstractmethod
    def _outside_change(self, draft: Draft, group: Group) -> str | None:
        """What has changed in the cluster that needs a new epoch; None if nothing has."""

    @abstractmethod
    def _assign_if_due(self, draft: Draft, group: Group) -> str | None:
        """Compute the target assignment if it is out of date and need not be delayed. Returns the reason for a delay if
        members of this type of group receive it; otherwise None."""

    def _check_bounds(self, draft: Draft, group: Group) -> None:
        """Raise `Refused` if the group is too large with the member whose records are in the draft."""
        epochs.check_budget(draft, group)

    def _identity(self, member: Member) -> dict[str, str | None]:
        """The fields that name a member in the events of its arrival and its removal."""
        return {"member": member.id}

    def _forget(self, ctx: ShardContext, group: Group, member_id: str) -> None:
        """Drop the in-memory state, such as timers, of a member that has been removed."""
        epochs.disarm(ctx, group, member_id)

    def _metadata_dropped(self, draft: Draft, group: Group, metadata: Metadata) -> None:
        """Delete the records that only a removed member with this metadata needed."""

    def _report_released(self, draft: Draft, group: Group, member: Member) -> None:
        """Report the partitions that lose their owner with a member that is removed."""

    def _drop_caches(self, group: Group) -> None:
        """Drop what was derived from records that may have changed."""

    def _label(self, ctx: ShardContext, group: Group, action: str, *witnesses: object) -> None:
        """Report to the simulator's checker which action of the TLA+ specification the group has just taken, with the
        `witnesses` (arguments) of that action. It does nothing for a type of group without a specification."""


class ExclusiveMembership[Group: AnyEpochGroup, Member: EpochMember[Any], Metadata](
    Membership[Group, Member, Metadata]
):
    """The rules for the types of group in which a partition or a task has one owner: consumer and streams groups.

    Only these have static members, which keep their assignment over a restart.  Both refine `GroupConsumer.tla`.
    """

    def pause(self, draft: Draft, group: Group, member: Member, reply: tuple[Ticket, object]) -> None:
        """Handle the heartbeat of a static member that leaves temporarily.  It keeps its assignment, and its session
        continues.  Raises `Refused`, after discarding the draft."""
        self._label(draft.ctx, group, "Pause", member.id)
        draft.report(events.PAUSED, **self._identity(member))
        self._put_paused(draft, group, member)
        epochs.await_revocation(draft.ctx, group, member)
        self.write(draft, group, [reply])

    def _put_metadata(
        self, draft: Draft, group: Group, member_id: str, metadata: Metadata, fields: dict[str, object]
    ) -> Metadata | None:
        """Put a member's metadata into the draft, and return its earlier metadata. If another member has the same
        instance id, this member replaces it and inherits from it, and the metadata returned is that of the replaced
        member."""
        predecessor: Member | None = group.holder_of(self._instance_id(metadata))
        if predecessor is None or predecessor.id == member_id:
            return super()._put_metadata(draft, group, member_id, metadata, fields)
        if member_id in group.members:
            raise Refused(ErrorCode.FENCED_INSTANCE_ID, "Another member has taken this instance id.")
        old_metadata: Metadata = predecessor.metadata
        inheritance = self._inheritance(predecessor, metadata)
        if not inheritance.keeps_assignment:
            self._report_released(draft, group, predecessor)
        self._erase(draft, group, predecessor.id)
        draft.put(group.KINDS.member_metadata, member_id, metadata)
        draft.put(group.KINDS.member_target, member_id, inheritance.target)
        draft.put(group.KINDS.member_assignment, member_id, inheritance.assignment)
        self._check_bounds(draft, group)

        self._forget(draft.ctx, group, predecessor.id)
        self._label(draft.ctx, group, "Replace", predecessor.id, member_id, inheritance.keeps_assignment)
        draft.report(events.REPLACED, member=member_id, old=predecessor.id, instance=self._instance_id(metadata))
        self._note_member(draft, group, group.members[member_id], events.REPLACED)
        return old_metadata

    def _identity(self, member: Member) -> dict[str, str | None]:
        return {"member": member.id, "instance": member.instance_id}

    def _label(self, ctx: ShardContext, group: Group, action: str, *witnesses: object) -> None:
        ctx.label(group.id, "Consumer", action, *witnesses)

    @abstractmethod
    def _instance_id(self, metadata: Metadata) -> str | None:
        """The instance id in a member's metadata."""

    @abstractmethod
    def _inheritance(self, predecessor: Member, metadata: Metadata) -> Inheritance:
        """Return what a restarted static member, which has this `metadata`, takes over from its previous instance
        `predecessor`."""

    @abstractmethod
    def _put_paused(self, draft: Draft, group: Group, member: Member) -> None:
        """Record that a static member has left temporarily: give it the special member epoch `PAUSED`, its present
        assignment, and nothing to revoke."""
