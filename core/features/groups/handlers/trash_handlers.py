"""This module finds the groups that a restore of a topic would disturb, for a DescribeTrash request with `readers_of`.

A consumer keeps its position in memory, by the name of the topic. If a producer has created a deleted topic again, a
running consumer has a position in that newer topic. After a restore it would read the restored topic from there, and
commit that position over its restored offset. No response of a broker makes it go back to its committed offset, so the
restore must wait until the consumer is stopped. Share groups are safe, because the brokers keep their positions by
topic id.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.work import Sweep
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.features.groups.stored.offset_deletion import trash_name
from odradek.core.kernel.broker import Broker
from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.core.types import HIDDEN_NAME, Now
from odradek.core.wire.trash import GROUPS_MAX, DescribeTrashRequest, DescribeTrashResponse

MEMBER_WORK: Final = 5
"""The units of work for decoding the subscription of one member."""
SEARCHES_MAX: Final = 16
"""The most requests that wait for their search."""


class ReaderSearch:
    """One visit of all groups that this node coordinates. The response is sent at its end."""

    def __init__(self, broker: Broker, call: Call[DescribeTrashRequest]) -> None:
        request = call.body
        self._broker = broker
        self._call = call
        self._name = request.readers_of
        trash = broker.metadata.image.trash
        namesakes = [topic for topic in trash.values() if topic.name == self._name]
        restored = trash.get(bytes(request.restored_id))
        self._all_names = [self._name, *(trash_name(topic.topic_id) for topic in namesakes)]
        """The names under which the offsets of all topics with this name are stored."""
        self._newer_names = [
            trash_name(topic.topic_id)
            for topic in namesakes
            if restored is None or (topic is not restored and topic.deleted_at >= restored.deleted_at)
        ]
        """The entries of `_all_names` for topics which had the name after the restored one."""
        self._running: list[str] = []
        self._standalone: list[str] = []

    def visit(self, item: tuple[Shard, str], now: Now, out: Out) -> int:
        """Check one group of a shard, and return the units of work."""
        shard, group_id = item
        group = shard.groups.get(group_id)
        if group is None or group.kind == "share":
            return 1
        if not group.is_empty:
            if _has_offsets(shard, group_id, self._all_names) or self._name in (group.topics() or ()):
                self._running.append(group_id)
        elif not group.protocol_type and _has_read(shard, group_id, self._newer_names):
            self._standalone.append(group_id)
        return len(self._all_names) + MEMBER_WORK * len(group.members)

    def respond(self, now: Now, out: Out) -> None:
        """Send the response, now that all groups are checked."""
        response = DescribeTrashResponse(
            running_groups=self._visible(self._running), standalone_groups=self._visible(self._standalone)
        )
        if not self._call.session.closing:
            self._broker.reply(self._call, response, out)

    def _visible(self, groups: list[str]) -> tuple[str, ...]:
        """The first of these groups, with a placeholder for each that the client may not describe."""
        may_describe = partial(self._broker.authorizer.allows, self._call.session, Operation.DESCRIBE)
        sees_all = may_describe(ResourceType.CLUSTER, CLUSTER_NAME)
        first = sorted(groups)[:GROUPS_MAX]
        return tuple(group if sees_all or may_describe(ResourceType.GROUP, group) else HIDDEN_NAME for group in first)


def _has_offsets(shard: Shard, group_id: str, topics: list[str]) -> bool:
    if group_id in shard.misplaced_offsets.groups:
        homes = shard.misplaced_offsets.homes(group_id, shard.stored_groups.group_offsets(group_id))
        return any(home in topics for home in homes.values())
    return any(group_id in shard.stored_groups.by_topic.get(topic, ()) for topic in topics)


def _has_read(shard: Shard, group_id: str, topics: list[str]) -> bool:
    """Return whether a group has committed in one of these topics. The offset 0 that the coordinator gives it in a
    recreated topic does not count: it has the time of a commit from before that topic."""
    if not _has_offsets(shard, group_id, topics):
        return False
    offsets = shard.stored_groups.group_offsets(group_id)
    homes = shard.misplaced_offsets.homes(group_id, offsets)
    values = [*offsets.committed.items(), *((where, txns[-1].value) for where, txns in offsets.pending.items())]
    return any(
        value.offset or value.commit_timestamp >= shard.cluster.image.trash[value.topic_id].recreation.at
        for (name, _), value in values
        if homes[name, value.topic_id] in topics and value.topic_id in shard.cluster.image.trash
    )


def describe_readers(broker: Broker, call: Call[DescribeTrashRequest], now: Now, out: Out) -> None:
    """Handle a DescribeTrash request (key 20040) that has `readers_of`."""
    shards = [host.shard for host in GROUPS.of(broker).hosts.values()]
    scheduler = broker.scheduler
    if not all(shard.serving for shard in shards) or len(scheduler.lanes.get(ReaderSearch, ())) >= SEARCHES_MAX:
        broker.reply(call, DescribeTrashResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS), out)
        return
    search = ReaderSearch(broker, call)
    groups = [(shard, group_id) for shard in shards for group_id in shard.groups]
    scheduler.run(ReaderSearch, Sweep(scheduler, groups, search.visit, search.respond), now, out)
