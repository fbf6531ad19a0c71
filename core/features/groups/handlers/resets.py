"""This module logs the requests with which administrators reset or delete the offsets of groups. It also adds them,
with the former offsets, to the node's notes about clients.

A reset is an OffsetCommit from outside the group. So is every commit of a consumer that assigns its partitions itself,
and the protocol does not distinguish the two. But such a consumer commits again and again on one connection, only
forwards, and while no member comes or goes. Those commits are not logged, except for the first of each group.

The functions that take a response are hooks of their call (`Call.response_hooks`), so only what succeeded is logged.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.core.base.client_notes import MAY_BE_COMMIT, ClientEvent, ClientNotes, NoteKind, OffsetChange, cut
from odradek.core.base.machine import Out
from odradek.core.connections.session import Call, Session
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.types import NO_OFFSET

if TYPE_CHECKING:
    from odradek.core.wire.commits import (
        OffsetCommitRequest,
        OffsetCommitResponse,
        OffsetCommitResponseTopic,
        OffsetDeleteRequest,
        OffsetDeleteResponse,
        OffsetDeleteResponseTopic,
    )
    from odradek.core.wire.groups import DeleteGroupsResponse
    from odradek.core.wire.share_offsets import (
        AlterShareGroupOffsetsRequest,
        AlterShareGroupOffsetsResponse,
        AlterShareGroupOffsetsResponseTopic,
        DeleteShareGroupOffsetsRequest,
        DeleteShareGroupOffsetsResponse,
    )

OFFSETS_RESET: Final = "offsets of a group reset"
OFFSETS_DELETED: Final = "offsets of a group deleted"
GROUP_DELETED: Final = "group deleted"

MOVED_GROUPS_MAX: Final = 16
"""The most groups that a connection remembers. For further ones, only its moves backwards count as resets, because a
mirror commits for very many groups."""

Moves = dict[int, tuple[int, int]]
"""The old and the new offset of some partitions of one topic, by partition index."""


def watch_commit(notes: ClientNotes, shard: Shard, call: Call[OffsetCommitRequest]) -> None:
    """Arrange for an OffsetCommit from outside the group to be logged if it is a reset. Call this before the shard
    applies the commit."""
    group = shard.groups.get(call.body.group_id)
    if group is None:
        return
    committed = shard.committed_offsets(group.id)
    moves_back = False
    moves: dict[str, Moves] = {}
    for topic in call.body.topics:
        for partition in topic.partitions:
            old = committed.get((topic.name, partition.partition_index))
            if old is not None and old.offset != partition.committed_offset:
                moves.setdefault(topic.name, {})[partition.partition_index] = (old.offset, partition.committed_offset)
                moves_back |= partition.committed_offset < old.offset
    if not moves:
        return
    events = group.history.dropped + len(group.history.events)
    if moves_back or not _has_moved_before(call.session, group.id, events):
        reason = "" if moves_back or group.protocol_type else MAY_BE_COMMIT
        call.response_hooks += (partial(_log_moves, notes, moves, reason, events),)


def _has_moved_before(session: Session, group: str, events: int) -> bool:
    """Whether a connection has moved the offsets of a group since its history reached this number of events. If the
    connection can remember no further group, that is assumed."""
    moved = session.moved_groups
    if moved is None:
        return False
    events_then = moved.get(cut(group))
    return len(moved) >= MOVED_GROUPS_MAX if events_then is None else events_then == events


def _remember_move(session: Session, group: str, events: int) -> None:
    moved = session.moved_groups or {}
    if cut(group) in moved or len(moved) < MOVED_GROUPS_MAX:
        moved[cut(group)] = events
    session.moved_groups = moved


def _log_moves(
    notes: ClientNotes,
    moves: dict[str, Moves],
    reason: str,
    events: int,
    call: Call[OffsetCommitRequest],
    response: OffsetCommitResponse,
    out: Out,
) -> None:
    names = {topic.topic_id: topic.name for topic in call.body.topics}
    for topic in response.topics:
        name = topic.name or names.get(topic.topic_id, "")
        of_topic = moves.get(name, {})
        moved = [(index, *of_topic[index]) for index in _succeeded(topic) if index in of_topic]
        if moved:
            _remember_move(call.session, call.body.group_id, events)
            offsets = ",".join([f"{index}:{old}->{new}" for index, old, new in moved])
            _log(OFFSETS_RESET, call, call.body.group_id, out, topic=name, offsets=offsets)
            _note(notes, NoteKind.OFFSETS_RESET, call, name, [OffsetChange(*move) for move in moved], reason)


def log_share_reset(
    notes: ClientNotes, call: Call[AlterShareGroupOffsetsRequest], response: AlterShareGroupOffsetsResponse, out: Out
) -> None:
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
            changes = [OffsetChange(index, NO_OFFSET, starts[topic.topic_name, index]) for index in _succeeded(topic)]
            _note(notes, NoteKind.OFFSETS_RESET, call, topic.topic_name, changes)


def watch_deletion(notes: ClientNotes, shard: Shard, call: Call[OffsetDeleteRequest]) -> None:
    """Arrange for an OffsetDelete to be logged. Call this before the shard applies it."""
    committed = shard.committed_offsets(call.body.group_id)
    requested = [(topic.name, part.partition_index) for topic in call.body.topics for part in topic.partitions]
    former = {partition: committed[partition].offset for partition in requested if partition in committed}
    call.response_hooks += (partial(_log_deleted_offsets, notes, former),)


def _log_deleted_offsets(
    notes: ClientNotes,
    former: dict[tuple[str, int], int],
    call: Call[OffsetDeleteRequest],
    response: OffsetDeleteResponse,
    out: Out,
) -> None:
    for topic in response.topics:
        if partitions := _succeeded(topic):
            _log(OFFSETS_DELETED, call, call.body.group_id, out, topic=topic.name, partitions=partitions)
        changes = [
            OffsetChange(index, former[topic.name, index]) for index in partitions if (topic.name, index) in former
        ]
        if changes:
            _note(notes, NoteKind.OFFSETS_DELETED, call, topic.name, changes)


def log_deleted_share_offsets(
    notes: ClientNotes, call: Call[DeleteShareGroupOffsetsRequest], response: DeleteShareGroupOffsetsResponse, out: Out
) -> None:
    """Log a DeleteShareGroupOffsets request."""
    for topic in response.responses:
        if not topic.error_code and not response.error_code:
            _log(OFFSETS_DELETED, call, call.body.group_id, out, topic=topic.topic_name)
            _note(notes, NoteKind.OFFSETS_DELETED, call, topic.topic_name, [])


def log_deleted_groups(notes: ClientNotes, call: Call, response: DeleteGroupsResponse, out: Out) -> None:
    """Log a DeleteGroups request. The notes about the groups go with them, like their histories."""
    deleted = {result.group_id: None for result in response.results if not result.error_code}
    for group in deleted:
        _log(GROUP_DELETED, call, group, out)
    if deleted:
        notes.remove_groups(deleted)


def _succeeded(
    topic: OffsetCommitResponseTopic | OffsetDeleteResponseTopic | AlterShareGroupOffsetsResponseTopic,
) -> list[int]:
    return [partition.partition_index for partition in topic.partitions if not partition.error_code]


def _note(
    notes: ClientNotes,
    kind: NoteKind,
    call: Call[
        OffsetCommitRequest | OffsetDeleteRequest | AlterShareGroupOffsetsRequest | DeleteShareGroupOffsetsRequest
    ],
    topic: str,
    changes: list[OffsetChange],
    reason: str = "",
) -> None:
    event = ClientEvent(kind, call.identity, topic, group=call.body.group_id, reason=reason, offsets=tuple(changes))
    notes.add(event, call.received)


def _log(text: str, call: Call, group: str, out: Out, **fields: object) -> None:
    out.note(text, level="warning", group=group[:255], **fields, **call.session.log_fields(call.client_id))
