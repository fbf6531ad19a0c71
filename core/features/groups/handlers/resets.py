"""This module logs the requests with which administrators reset or delete the offsets of groups.

A reset is an OffsetCommit from outside the group. So is every commit of a consumer that assigns its partitions itself,
and the protocol does not distinguish the two. But such a consumer commits again and again on one connection, and only
forwards. Those commits are not logged, except for the first.

The functions that take a response are hooks of their call (`Call.response_hooks`), so only what succeeded is logged.
"""

from functools import partial
from typing import Any, Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.features.groups.shard.shard import Shard

OFFSETS_RESET: Final = "offsets of a group reset"
OFFSETS_DELETED: Final = "offsets of a group deleted"
GROUP_DELETED: Final = "group deleted"

Moves = dict[int, tuple[int, int]]
"""The old and the new offset of some partitions of one topic, by partition index."""


def watch_commit(shard: Shard, call: Call) -> None:
    """Arrange for an OffsetCommit from outside the group to be logged if it is a reset. Call this before the shard
    applies the commit."""
    group = shard.groups.get(call.body.group_id)
    if group is None:
        return
    committed = shard.committed_offsets(group.id)
    is_reset = not call.session.has_moved_offsets
    moves: dict[str, Moves] = {}
    for topic in call.body.topics:
        for partition in topic.partitions:
            old = committed.get((topic.name, partition.partition_index))
            if old is not None and old.offset != partition.committed_offset:
                moves.setdefault(topic.name, {})[partition.partition_index] = (old.offset, partition.committed_offset)
                is_reset |= partition.committed_offset < old.offset
    if moves and is_reset:
        call.response_hooks += (partial(_log_moves, moves),)


def _log_moves(moves: dict[str, Moves], call: Call, response: Any, out: Out) -> None:
    names = {topic.topic_id: topic.name for topic in call.body.topics}
    for topic in response.topics:
        name = topic.name or names.get(topic.topic_id, "")
        of_topic = moves.get(name, {})
        moved = [(index, *of_topic[index]) for index in _succeeded(topic) if index in of_topic]
        if moved:
            call.session.has_moved_offsets = True
            offsets = ",".join([f"{index}:{old}->{new}" for index, old, new in moved])
            _log(OFFSETS_RESET, call, call.body.group_id, out, topic=name, offsets=offsets)


def log_share_reset(call: Call, response: Any, out: Out) -> None:
    """Log an AlterShareGroupOffsets request. Only the share coordinator knows the old offsets."""
    starts = {
        (topic.topic_name, partition.partition_index): partition.start_offset
        for topic in call.body.topics
        for partition in topic.partitions
    }
    for topic in response.responses:
        offsets = ",".join([f"{index}:{starts[topic.topic_name, index]}" for index in _succeeded(topic)])
        if offsets and not response.error_code:
            _log(OFFSETS_RESET, call, call.body.group_id, out, topic=topic.topic_name, offsets=offsets)


def log_deleted_offsets(call: Call, response: Any, out: Out) -> None:
    """Log an OffsetDelete request."""
    for topic in response.topics:
        if partitions := _succeeded(topic):
            _log(OFFSETS_DELETED, call, call.body.group_id, out, topic=topic.name, partitions=partitions)


def log_deleted_share_offsets(call: Call, response: Any, out: Out) -> None:
    """Log a DeleteShareGroupOffsets request."""
    for topic in response.responses:
        if not topic.error_code and not response.error_code:
            _log(OFFSETS_DELETED, call, call.body.group_id, out, topic=topic.topic_name)


def log_deleted_groups(call: Call, response: Any, out: Out) -> None:
    """Log a DeleteGroups request."""
    for result in response.results:
        if not result.error_code:
            _log(GROUP_DELETED, call, result.group_id, out)


def _succeeded(topic: Any) -> list[int]:
    return [partition.partition_index for partition in topic.partitions if not partition.error_code]


def _log(text: str, call: Call, group: str, out: Out, **fields: object) -> None:
    out.note(text, level="warning", group=group[:255], **fields, **call.session.log_fields(call.client_id))
