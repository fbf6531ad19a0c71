"""This module describes streams groups for StreamsGroupDescribe. It changes no record, and checks no ACLs."""

from collections.abc import Iterable
from operator import attrgetter
from typing import Final

from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.streams import assignor, targets
from odradek.core.features.groups.modern.streams.group import STREAMS, StreamsGroup, StreamsMember, TaskOffsets
from odradek.core.features.groups.stored import streams_schema as schema
from odradek.core.wire import streams as wire

DESCRIPTION_NOT_REQUESTED: Final = 0
DESCRIPTION_NOT_STORED: Final = 1


def described(
    cluster: ClusterView, group_id: str, group: AnyGroup | None, with_description: bool = False
) -> wire.DescribedGroup:
    """Return the description of one group. Internal topics show their partition counts when the topology is ready.

    `with_description` means that the client has requested the processors of the topology (KIP-1331), which Kafka stores
    only with a plug-in.
    """
    if not isinstance(group, StreamsGroup):
        refused = epochs.no_group(STREAMS, group_id, exists=group is not None)
        return wire.DescribedGroup(group_id=group_id, error_code=refused.code, error_message=refused.message)
    targets.refresh_layout(cluster, group)
    counts = {} if group.layout.problem else group.layout.partitions
    parts = [
        wire.StreamsGroupDescribeResponseSubtopology(
            subtopology_id=part.subtopology_id,
            source_topics=tuple(sorted(part.source_topics)),
            repartition_sink_topics=tuple(sorted(part.repartition_sink_topics)),
            state_changelog_topics=_topics(part.state_changelog_topics, counts),
            repartition_source_topics=_topics(part.repartition_source_topics, counts),
        )
        for part in group.topology.subtopologies
    ]
    return wire.DescribedGroup(
        group_id=group_id,
        group_state=group.state.value,
        group_epoch=group.epoch,
        assignment_epoch=group.target_epoch,
        topology=wire.StreamsGroupDescribeResponseTopology(epoch=group.topology.epoch, subtopologies=tuple(parts)),
        members=tuple([_member(group, member) for member in group.members.values()]),
        topology_description_status=DESCRIPTION_NOT_STORED if with_description else DESCRIPTION_NOT_REQUESTED,
        assignor_name=assignor.NAME,
    )


def _topics(
    topics: Iterable[wire.StreamsGroupHeartbeatRequestTopicInfo], counts: dict[str, int]
) -> tuple[wire.StreamsGroupDescribeResponseTopicInfo, ...]:
    shown = [
        wire.StreamsGroupDescribeResponseTopicInfo(
            name=topic.name,
            partitions=counts.get(topic.name, topic.partitions),
            replication_factor=topic.replication_factor,
            topic_configs=_pairs(topic.topic_configs),
        )
        for topic in sorted(topics, key=attrgetter("name"))
    ]
    return tuple(shown)


def _pairs(
    pairs: Iterable[wire.StreamsGroupHeartbeatRequestKeyValue],
) -> tuple[wire.StreamsGroupDescribeResponseKeyValue, ...]:
    return tuple([wire.StreamsGroupDescribeResponseKeyValue(key=pair.key, value=pair.value) for pair in pairs])


def _offsets(offsets: TaskOffsets) -> tuple[wire.StreamsGroupDescribeResponseTaskOffset, ...]:
    entry_class = wire.StreamsGroupDescribeResponseTaskOffset
    return tuple(
        [
            entry_class(subtopology_id=entry.subtopology_id, partition=entry.partition, offset=entry.offset)
            for entry in offsets
        ]
    )


def _member(group: StreamsGroup, member: StreamsMember) -> wire.Member:
    metadata, endpoint = member.metadata, member.metadata.user_endpoint
    offsets, ends = group.offsets.get(member.id, ((), ()))
    return wire.Member(
        member_id=member.id,
        member_epoch=member.epoch,
        instance_id=metadata.instance_id,
        rack_id=metadata.rack_id,
        client_id=metadata.client_id,
        client_host=metadata.client_host,
        topology_epoch=metadata.topology_epoch,
        process_id=metadata.process_id,
        user_endpoint=None
        if endpoint is None
        else wire.StreamsGroupDescribeResponseEndpoint(host=endpoint.host, port=endpoint.port),
        client_tags=_pairs(metadata.client_tags),
        task_offsets=_offsets(offsets),
        task_end_offsets=_offsets(ends),
        assignment=wire.Assignment(**schema.task_lists(member.assigned, wire.StreamsGroupDescribeResponseTaskIds)),
        target_assignment=wire.Assignment(**schema.task_lists(member.target, wire.StreamsGroupDescribeResponseTaskIds)),
    )
