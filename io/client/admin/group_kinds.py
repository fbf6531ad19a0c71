"""This module describes the groups of one coordinator, each through the API of its type: classic, consumer, share or
streams.

Invariant: a group that cannot be described has its own error, and does not affect the other groups.  The declarations
of a newer API are imported only if a group needs them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import batched
from typing import NamedTuple, Protocol

from odradek.core.errors import ErrorCode
from odradek.core.wire.embedded import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from odradek.core.wire.groups import DescribedGroup, DescribeGroupsRequest
from odradek.core.wire.primitives import WireError
from odradek.core.wire.structs import decode_embedded
from odradek.io.client import TopicPartition
from odradek.io.client.errors import ClientError, ServerError, Unsupported, error_of
from odradek.io.client.link import Link
from odradek.io.client.retries import Results
from odradek.io.client.tasks import together

CLASSIC, CONSUMER, SHARE, STREAMS = "classic", "consumer", "share", "streams"
DEAD = "Dead"

GROUPS_AT_ONCE = 100
"""The most groups in one request, so that the broker can serve other clients between two requests."""


class Member(NamedTuple):
    """A `Member` is a member of a group of any type, with its partitions."""

    id: str
    instance: str | None
    client_id: str
    host: str
    assigned: tuple[TopicPartition, ...] | None
    """The partitions that are assigned to the member. It is None for a member of a classic group whose assignment
    cannot be decoded as a consumer's assignment."""
    epoch: int | None = None
    """The member epoch, in consumer groups (KIP-848) and share groups."""
    target: tuple[TopicPartition, ...] | None = None
    """The target assignment, in consumer groups only."""
    upgraded: bool | None = None
    """Whether the member uses the consumer protocol (KIP-848) rather than the classic one. It is set only in consumer
    groups."""


class Group(NamedTuple):
    """A `Group` describes a group of any type. `strategy` is the assignment strategy that its members use. A classic
    group has no epochs."""

    name: str
    state: str
    strategy: str
    coordinator: str
    members: tuple[Member, ...]
    epoch: int | None = None
    assignment_epoch: int | None = None
    subscribed: tuple[str, ...] = ()
    """The topics to which the members of a stable classic group subscribe. Its members make the assignment, so it may
    lack partitions of these topics."""


class _DescribedGroup(Protocol):
    error_code: int
    error_message: str | None
    group_id: str
    group_state: str


_Descriptions = Iterator[tuple[_DescribedGroup, str, Iterable[Member]]]
"""For each group: its entry in the response, its assignment strategy, and its members."""


def describe_at(link: Link, types: Mapping[str, str]) -> Results[str, Group]:
    """Describe groups, given with their types.  The error of a group is `Unsupported` if this client or the broker has
    no API for its type.  Nothing is retried."""
    by_type: dict[str, list[str]] = {}
    for name, kind in types.items():
        by_type.setdefault(kind.lower() or CLASSIC, []).append(name)
    groups: Results[str, Group] = Results()

    def describe(batch: tuple[str, tuple[str, ...]]) -> None:
        kind, names = batch
        try:
            if kind not in _DESCRIBERS:
                raise Unsupported("this client does not know the type")
            for entry, strategy, members in _DESCRIBERS[kind](link, names):
                ordered = tuple(sorted(members, key=lambda member: member.id))
                epochs = getattr(entry, "group_epoch", None), getattr(entry, "assignment_epoch", None)
                group = Group(entry.group_id, entry.group_state, strategy, str(link.address), ordered, *epochs)
                if isinstance(entry, DescribedGroup):
                    group = group._replace(subscribed=_subscribed(entry))
                groups[entry.group_id] = _error(entry, kind) or group
        except Unsupported as error:
            groups.update({name: _undescribed(name, kind, error) for name in names})

    batches = [(kind, batch) for kind, names in by_type.items() for batch in batched(names, GROUPS_AT_ONCE)]
    together(batches, describe).checked()
    return groups


def _error(group: _DescribedGroup, kind: str) -> ClientError | None:
    if group.error_code == ErrorCode.UNSUPPORTED_VERSION:
        return _undescribed(group.group_id, kind, "the broker has switched this type off")
    if not group.error_code and group.group_state == DEAD:
        return ServerError(ErrorCode.GROUP_ID_NOT_FOUND, f"group {group.group_id}")
    return error_of(group.error_code, f"group {group.group_id}", group.error_message)


def _undescribed(name: str, kind: str, why: object) -> Unsupported:
    return Unsupported(f"group {name} has the type {kind}, and its members are not known: {why}")


def _describe_classic(link: Link, names: tuple[str, ...]) -> _Descriptions:
    for group in link.ask(DescribeGroupsRequest(groups=names)).groups:
        members = [
            Member(m.member_id, m.group_instance_id, m.client_id, m.client_host, _assigned(m.member_assignment))
            for m in group.members
        ]
        yield group, group.protocol_data, members


def _subscribed(group: DescribedGroup) -> tuple[str, ...]:
    topics: set[str] = set()
    for member in group.members if group.protocol_type == "consumer" else ():
        with suppress(WireError):
            topics.update(decode_embedded(ConsumerProtocolSubscription, bytes(member.member_metadata)).topics)
    return tuple(sorted(topics))


def _assigned(data: bytes) -> tuple[TopicPartition, ...] | None:
    if not data:
        return ()
    try:
        assignment = decode_embedded(ConsumerProtocolAssignment, bytes(data))
    except WireError:
        return None
    return _partitions((topic.topic, topic.partitions) for topic in assignment.assigned_partitions)


def _describe_consumer(link: Link, names: tuple[str, ...]) -> _Descriptions:
    """Describe consumer groups (KIP-848)."""
    from odradek.core.wire.consumer_groups import ConsumerGroupDescribeRequest  # noqa: PLC0415

    for group in link.ask(ConsumerGroupDescribeRequest(group_ids=names)).groups:
        members = []
        for m in group.members:
            assigned = _partitions((topic.topic_name, topic.partitions) for topic in m.assignment.topic_partitions)
            target = _partitions((topic.topic_name, topic.partitions) for topic in m.target_assignment.topic_partitions)
            progress = m.member_epoch, target, None if m.member_type < 0 else bool(m.member_type)
            members.append(Member(m.member_id, m.instance_id, m.client_id, m.client_host, assigned, *progress))
        yield group, group.assignor_name, members


def _describe_share(link: Link, names: tuple[str, ...]) -> _Descriptions:
    """Describe share groups (KIP-932), in which several members may have the same partition."""
    from odradek.core.wire.share import ShareGroupDescribeRequest  # noqa: PLC0415

    for group in link.ask(ShareGroupDescribeRequest(group_ids=names)).groups:
        members = []
        for m in group.members:
            assigned = _partitions((topic.topic_name, topic.partitions) for topic in m.assignment.topic_partitions)
            members.append(Member(m.member_id, None, m.client_id, m.client_host, assigned, m.member_epoch))
        yield group, group.assignor_name, members


def _describe_streams(link: Link, names: tuple[str, ...]) -> _Descriptions:
    """Describe streams groups (KIP-1071). An active task reads one partition of each source topic of its
    subtopology."""
    from odradek.core.wire.streams import StreamsGroupDescribeRequest  # noqa: PLC0415

    for group in link.ask(StreamsGroupDescribeRequest(group_ids=names)).groups:
        sources = {
            sub.subtopology_id: (*sub.source_topics, *(topic.name for topic in sub.repartition_source_topics))
            for sub in (group.topology.subtopologies if group.topology else None) or ()
        }
        members = []
        for m in group.members:
            tasks = m.assignment.active_tasks
            assigned = _partitions((t, task.partitions) for task in tasks for t in sources.get(task.subtopology_id, ()))
            members.append(Member(m.member_id, m.instance_id, m.client_id, m.client_host, assigned))
        yield group, group.assignor_name or "", members


def _partitions(topics: Iterable[tuple[str, Iterable[int]]]) -> tuple[TopicPartition, ...]:
    return tuple(sorted(TopicPartition(topic, index) for topic, indexes in topics for index in indexes))


_DESCRIBERS: dict[str, Callable[[Link, tuple[str, ...]], _Descriptions]] = {
    CLASSIC: _describe_classic,
    CONSUMER: _describe_consumer,
    SHARE: _describe_share,
    STREAMS: _describe_streams,
}
