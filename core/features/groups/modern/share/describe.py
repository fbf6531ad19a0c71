"""This module describes share groups for ShareGroupDescribe. It changes nothing, and checks no ACLs."""

from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.share import assignor
from odradek.core.features.groups.modern.share.group import SHARE, ShareGroup, ShareMember
from odradek.core.features.groups.stored.consumer_schema import by_topic
from odradek.core.wire import share as wire


def described(cluster: ClusterView, group_id: str, group: AnyGroup | None) -> wire.DescribedGroup:
    """Return the description of one group, or an error if it is no share group (see `Shard.describe_as`)."""
    if not isinstance(group, ShareGroup):
        refused = epochs.no_group(SHARE, group_id, exists=group is not None)
        return wire.DescribedGroup(group_id=group_id, error_code=refused.code, error_message=refused.message)
    return wire.DescribedGroup(
        group_id=group_id,
        group_state=group.state.value,
        group_epoch=group.epoch,
        assignment_epoch=group.target_epoch,
        assignor_name=assignor.NAME,
        members=tuple([_member(cluster, member) for member in group.members.values()]),
    )


def _member(cluster: ClusterView, member: ShareMember) -> wire.Member:
    metadata = member.metadata
    topics = [
        wire.ShareGroupDescribeResponseTopicPartitions(topic_id=topic_id, topic_name=name, partitions=partitions)
        for topic_id, partitions in by_topic(member.assigned).items()
        if (name := cluster.name_of(topic_id)) is not None
    ]
    return wire.Member(
        member_id=member.id,
        rack_id=metadata.rack_id,
        member_epoch=member.epoch,
        client_id=metadata.client_id,
        client_host=metadata.client_host,
        subscribed_topic_names=metadata.subscribed_topic_names,
        assignment=wire.ShareGroupDescribeResponseAssignment(topic_partitions=tuple(topics)),
    )
