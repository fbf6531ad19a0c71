"""This module is the interface through which a shard manages streams groups (`groups.context.kinds.GroupRules`).

It handles timers and validates offset commits. Heartbeats are handled in `heartbeats.py`.
Invariant: a commit with an old epoch is accepted only for active tasks that the member has held since that epoch.
"""

from collections.abc import Collection
from contextlib import suppress
from typing import Final

from odradek.core.coordinator.out import Budget
from odradek.core.errors import Refused
from odradek.core.features.groups.context.shard_context import ShardContext, Timer
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.epoch_rules import EpochRules
from odradek.core.features.groups.modern.streams import targets
from odradek.core.features.groups.modern.streams.group import StreamsGroup, StreamsMember
from odradek.core.features.groups.modern.streams.members import MEMBERSHIP
from odradek.core.features.groups.stored.streams_schema import ACTIVE
from odradek.core.wire.commits import OffsetCommitRequest

REMOVAL_WORK: Final = 20


class StreamsRules(EpochRules[StreamsGroup]):
    """The rules of streams groups."""

    GROUP_TIMERS = (targets.ASSIGN,)

    def __init__(self) -> None:
        super().__init__(MEMBERSHIP)

    def new_group(self, ctx: ShardContext, group_id: str) -> StreamsGroup:
        """Return a new group without members."""
        return StreamsGroup(group_id, ctx.limits.group_history)

    def loaded(self, ctx: ShardContext, group: StreamsGroup) -> None:
        """Start the members' sessions of a loaded streams group, and choose a random `endpoints_epoch`, the version of
        the endpoints for interactive queries.

        That version is not stored. No member is likely to have the random value, so each is sent the endpoints again.
        """
        group.endpoints_epoch = ctx.rng.getrandbits(30)
        super().loaded(ctx, group)

    def wake(self, ctx: ShardContext, group: StreamsGroup, due: Timer, budget: Budget) -> None:
        """Continue to compute the target, or remove a member whose session or rebalance timeout has expired."""
        if due.kind != targets.ASSIGN:
            budget.spend(REMOVAL_WORK + len(group.members[due.member].assigned) // 4)
            self.remove_expired(ctx, group, due)
            return
        draft = Draft(ctx, group)
        targets.compute(draft, group, budget)
        targets.keep_computing(ctx, group)
        with suppress(Refused):
            MEMBERSHIP.write(draft, group)

    def rewind(self, ctx: ShardContext, group: StreamsGroup, recreated: Collection[str]) -> Collection[str]:
        """Remove the members whose active tasks read these topics, so that they join again. A task names no topic id,
        so nothing else would make its thread fetch its offsets."""
        subtopologies = {group.readers[name] for name in recreated if name in group.readers}
        if not subtopologies:
            return ()
        for member in list(group.members.values()):
            if any(role == ACTIVE and task[0] in subtopologies for role, task in (*member.assigned, *member.revoking)):
                draft = Draft(ctx, group)
                MEMBERSHIP.remove(draft, group, member, events.LEFT, reason=events.RECREATED)
                try:
                    MEMBERSHIP.write(draft, group)
                except Refused:
                    return recreated
        return ()

    def check_commit(
        self, ctx: ShardContext, group: StreamsGroup, request: OffsetCommitRequest, version: int, transactional: bool
    ) -> None:
        """Validate an offset commit against the active tasks that read its partitions (see `epochs.check_commit`)."""

        def held_since(member: StreamsMember, topic: str, partition: int) -> int | None:
            role_task = (ACTIVE, (group.readers.get(topic, ""), partition))
            return member.assigned.get(role_task, member.revoking.get(role_task)) if topic in group.readers else None

        epochs.check_commit(ctx, group, request, version, transactional, held_since)
        if ctx.labels is not None and request.member_id in group.members:
            readers = group.readers
            tasks = [
                (readers.get(committed_topic.name, ""), entry.partition_index)
                for committed_topic in request.topics
                for entry in committed_topic.partitions
            ]
            ctx.label(group.id, "Consumer", "Commit", request.member_id, request.generation_id_or_member_epoch, tasks)
