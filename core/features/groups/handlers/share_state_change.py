"""This module initializes, resets and deletes the state of a share group at the share coordinators.

A change involves the logs of several coordinators, so it has three steps:

1. Commit the intent in the group's record of partitions with state.
2. Send the requests to the share coordinators.
3. Commit the outcome in the same record.

Invariant: a group has one such change at a time. Its intent is committed before any request is sent, so the next
coordinator of the group completes what this one has begun.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import Out
from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import ErrorCode, Refused, received_code, without_frames
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.share import heartbeats, targets
from odradek.core.features.groups.modern.share.group import SHARE, ShareGroup
from odradek.core.features.groups.modern.share.members import MEMBERSHIP
from odradek.core.features.groups.stored.consumer_schema import by_topic
from odradek.core.types import NO_OFFSET, UNCHOSEN_IN_NEW_TOPIC, Now, Offset, TopicId, TopicPartition
from odradek.core.wire import share_state as wire
from odradek.core.wire.membership import HeartbeatResponse

if TYPE_CHECKING:
    from odradek.core.features.groups.ports import GroupServices

_COMMITTED: Final = HeartbeatResponse()
"""The placeholder response with which the group's shard notifies a `ShareStateChange` that its records are committed.
If they fail, the shard sends a response with an error code instead."""

NOT_DONE: Final = "the state of a share group was not changed"

STATE_LOST: Final = "the state of a share partition is lost: its records are delivered again"


class ShareStateChange:
    """One change of a group's state at the share coordinators. Begin it with `complete`, `reset` or `delete`."""

    __slots__ = (
        "broker",
        "failures",
        "group",
        "group_id",
        "lost",
        "refusal",
        "requests_sent",
        "starts",
        "then",
        "to_check",
        "to_delete",
    )  # fmt: skip

    def __init__(
        self, broker: GroupServices, group_id: str, then: Callable[[ShareStateChange, Now, Out], None] | None
    ) -> None:
        self.broker = broker
        self.group_id = group_id
        self.then = then
        """The callback that gets this object when the change has ended."""
        self.group: ShareGroup | None = None
        self.starts: dict[TopicPartition, Offset] = {}
        """The partitions to initialize, each with its start offset."""
        self.to_delete: list[TopicPartition] = []
        """The partitions whose state is to be deleted."""
        self.to_check: list[TopicPartition] = []
        """The initialized partitions for which to verify that their share coordinators still have the state."""
        self.lost: dict[TopicPartition, None] = {}
        """The partitions of `to_check` that turned out to have no state."""
        self.failures: dict[TopicPartition, Any] = {}
        """The results of the partitions that failed."""
        self.refusal: Refused | None = None
        """Why the change failed as a whole, if it did."""
        self.requests_sent = False
        """Whether the requests to the share coordinators were sent."""

    def complete(self, now: Now, out: Out) -> None:
        """Carry out the initializations and deletions that the group's record lists as unfinished."""
        self._in_shard(self._completing, now, out)

    def reset(self, starts: dict[TopicPartition, Offset], now: Now, out: Out) -> None:
        """Set the start offsets of a group without members, which is created if it does not exist."""
        self.starts = starts
        self._in_shard(self._resetting, now, out)

    def delete(self, topics: Iterable[TopicId] | None, now: Now, out: Out) -> None:
        """Delete the state of these topics, or of all topics with None. The group must have no members."""
        self._in_shard(partial(self._deleting, topics), now, out)

    def _in_shard(self, decide: Callable[[ShardContext], Draft], now: Now, out: Out) -> None:
        step = ShardOut()
        try:
            host = GROUPS.of(self.broker).host_of(self.group_id)
            host.shard.check_writable(self.group_id)
            ctx = host.shard.context(now, step)
            draft = decide(ctx)
            assert isinstance(draft.group, ShareGroup)
            MEMBERSHIP.write(draft, draft.group, [(self, _COMMITTED)])
            ctx.table.add(ctx, draft.group)
        except Refused as refused:
            self._end(without_frames(refused), now, out)
            return
        self.group, draft.group.is_changing_state = draft.group, True
        host.perform(step, now, out)

    def _unused(self, ctx: ShardContext, may_create: bool) -> ShareGroup:
        if not may_create and self.group_id not in ctx.table.groups:
            raise epochs.no_group(SHARE, self.group_id, exists=False)
        group = heartbeats.group_to_change(ctx, self.group_id)
        if group.members:
            raise Refused(ErrorCode.NON_EMPTY_GROUP, "The group is not empty.")
        if group.is_changing_state:
            raise Refused(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "The state of the group is being changed.")
        return group

    def _completing(self, ctx: ShardContext) -> Draft:
        group = heartbeats.group_to_change(ctx, self.group_id)
        draft = Draft(ctx, group)
        new_topics: set[TopicId] = set()
        if ctx.cluster.image.emulation.share_group_resets_in_new_topic:
            # Kafka begins at 0 only in the added partitions of a topic that has state (KAFKA-20742).
            new_topics = group.topic_names.keys() - {topic_id for topic_id, _ in group.initialized}
        for partition in group.initializing:
            if group.topic_names[partition.topic_id] not in group.read_from_start:
                self.starts[partition] = NO_OFFSET
            else:
                self.starts[partition] = UNCHOSEN_IN_NEW_TOPIC if partition.topic_id in new_topics else 0
        if 0 in self.starts.values() and group.epoch <= group.used_state_epoch:
            # A request with a start offset replaces state of its own epoch.  With a new epoch, a delayed request of an
            # earlier attempt is fenced, and cannot undo acknowledgements.
            MEMBERSHIP.begin_epoch(draft, group, "partitions are initialized again")
        if group.needs_state_check:
            self.to_check = [partition for partition in group.initialized if ctx.cluster.name_of(partition.topic_id)]
        group.needs_state_check = False
        self._plan_deletion(ctx, group.deleting)
        return draft

    def _resetting(self, ctx: ShardContext) -> Draft:
        group = self._unused(ctx, may_create=True)
        draft, named = Draft(ctx, group), {topic_id for topic_id, _ in self.starts}
        if unfinished := [topic_id for topic_id in group.deleting if topic_id in named]:
            why = f"The offsets of {ctx.cluster.name_of(unfinished[0])} were deleted only in part: delete them again."
            raise Refused(ErrorCode.INVALID_REQUEST, why)
        new = {partition: None for partition in self.starts if partition not in group.initialized}
        MEMBERSHIP.begin_epoch(draft, group, "offsets reset", count=len(self.starts))
        initializing = group.initializing | new
        targets.put_state_partitions(
            draft, group, initializing, group.initialized, group.deleting, group.read_from_start
        )
        return draft

    def _deleting(self, topics: Iterable[TopicId] | None, ctx: ShardContext) -> Draft:
        group = self._unused(ctx, may_create=False)
        draft, stored = Draft(ctx, group), group.stored_topics
        gone = stored if topics is None else {topic_id: None for topic_id in topics if topic_id in stored}
        self._plan_deletion(ctx, gone)
        if gone:
            kept = [
                [partition for partition in partitions if partition.topic_id not in gone]
                for partitions in (group.initializing, group.initialized)
            ]
            gone_names = {group.topic_names.get(topic_id) for topic_id in gone}
            read_from_start = [name for name in group.read_from_start if name not in gone_names]
            MEMBERSHIP.begin_epoch(draft, group, "offsets deleted", count=len(self.to_delete))
            targets.put_state_partitions(draft, group, kept[0], kept[1], group.deleting | gone, read_from_start)
        return draft

    def _plan_deletion(self, ctx: ShardContext, topics: Iterable[TopicId]) -> None:
        known = [topic for topic in map(ctx.cluster.image.topics_by_id.get, topics) if topic is not None]
        self.to_delete = [
            TopicPartition(topic.topic_id, index) for topic in known for index in range(len(topic.partitions))
        ]

    def on_shard_response(self, body: HeartbeatResponse, out: Out) -> None:
        """Take the shard's notice that the records are committed, or have failed (see `ShardRequester`)."""
        self.broker.deliver_response(self, body, out)

    def on_response(self, body: HeartbeatResponse, now: Now, out: Out) -> None:
        """Continue the change after the group's shard has committed one of its two records, or end it if that failed.

        After the record of the intent, send the requests to the share coordinators. After the record of their results,
        end the change.
        """
        if body.error_code or self.requests_sent:
            self._end(Refused(received_code(body.error_code)) if body.error_code else None, now, out)
            return
        assert self.group is not None
        self.requests_sent, epoch = True, self.group.epoch
        self.group.used_state_epoch = epoch
        entries: dict[TopicPartition, Any] = {
            partition: wire.InitializeShareGroupStateRequestPartitionData(
                partition=partition.partition, state_epoch=epoch, start_offset=start
            )
            for partition, start in self.starts.items()
        }
        entries |= {
            partition: wire.DeleteShareGroupStateRequestPartitionData(partition=partition.partition)
            for partition in self.to_delete
        }
        entries |= {
            partition: wire.ReadShareGroupStateSummaryRequestPartitionData(partition=partition.partition)
            for partition in self.to_check
        }
        self.broker.features.share_state_requests().submit_all(self.group_id, entries, self._changed, now, out)

    def _changed(self, results: dict[TopicPartition, Any], now: Now, out: Out) -> None:
        self.failures = {partition: result for partition, result in results.items() if result.error_code}
        for result in list(self.failures.values())[:1]:
            why = result.error_message or received_code(result.error_code).name
            out.note(NOT_DONE, level="warning", group=self.group_id[:255], why=why, partitions=len(self.failures))
        for partition in self.to_check:
            summary = results[partition]
            if summary.error_code:
                assert self.group is not None
                self.group.needs_state_check = True
            elif summary.state_epoch == 0 and summary.start_offset < 0:  # The epoch of a group is never 0.
                self.lost[partition] = None
        self._in_shard(self._recording, now, out)

    def _recording(self, ctx: ShardContext) -> Draft:
        group = self.group
        if group is None or ctx.table.groups.get(self.group_id) is not group:
            raise Refused(ErrorCode.NOT_COORDINATOR)
        draft = Draft(ctx, group)
        ready = {
            partition: None
            for partition in self.starts
            if partition not in self.failures and partition in group.initializing
        }
        deleted = {topic_id for topic_id, _ in self.to_delete} - {topic_id for topic_id, _ in self.failures}
        waiting = [partition for partition in group.initializing if partition not in ready]
        initialized = [partition for partition in group.initialized | ready if partition not in self.lost]
        deleting = [topic_id for topic_id in group.deleting if topic_id not in deleted]

        # It is unknown how far the group was in a partition without state, and `latest` would skip its backlog.
        read_from_start = list(group.read_from_start)
        for topic_id, indexes in by_topic(self.lost).items():
            if name := ctx.cluster.name_of(topic_id):
                draft.report(STATE_LOST, level="warning", topic=name, partitions=",".join(map(str, indexes)))
                read_from_start.append(name)
        targets.put_state_partitions(draft, group, [*waiting, *self.lost], initialized, deleting, read_from_start)
        if (ready or self.lost) and group.members:
            MEMBERSHIP.begin_epoch(draft, group, "partitions initialized", count=len(ready))
        return draft

    def _end(self, refusal: Refused | None, now: Now, out: Out) -> None:
        self.refusal = refusal
        if self.group is not None:
            self.group.is_changing_state = False
        if self.then is not None:
            self.then(self, now, out)
