"""This module describes consumer groups for ConsumerGroupDescribe. It changes nothing, and checks no ACLs."""

from collections.abc import Iterable

from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.consumer import targets
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup, ConsumerMember
from odradek.core.features.groups.stored import consumer_schema as schema
from odradek.core.features.groups.stored.subscription import CONSUMER
from odradek.core.types import TopicPartition
from odradek.core.wire.consumer_groups import (
    ConsumerGroupDescribeResponseAssignment,
    ConsumerGroupDescribeResponseTopicPartitions,
    DescribedGroup,
    Member,
)


def described(cluster: ClusterView, group_id: str, group: AnyGroup | None) -> DescribedGroup:
    """Return the description of one group, or an error if it is no consumer group (see `Shard.describe_as`)."""
    if not isinstance(group, ConsumerGroup):
        refused = epochs.no_group(CONSUMER, group_id, exists=group is not None)
        return DescribedGroup(group_id=group_id, error_code=refused.code, error_message=refused.message)
    return DescribedGroup(
        group_id=group_id,
        group_state=group.state.value,
        group_epoch=group.epoch,
        assignment_epoch=group.target_epoch,
        assignor_name=targets.assignor_of(cluster, group.votes),
        members=tuple([_member(cluster, member) for member in group.members.values()]),
    )


def _member(cluster: ClusterView, member: ConsumerMember) -> Member:
    metadata = member.metadata
    return Member(
        member_id=member.id,
        instance_id=metadata.instance_id,
        rack_id=metadata.rack_id,
        member_epoch=member.epoch,
        client_id=metadata.client_id,
        client_host=metadata.client_host,
        subscribed_topic_names=metadata.subscribed_topic_names,
        subscribed_topic_regex=metadata.subscribed_topic_regex,
        assignment=_assignment(cluster, (*member.assigned, *member.revoking)),
        target_assignment=_assignment(cluster, member.target),
        member_type=0 if member.is_classic else 1,
    )


def _assignment(
    cluster: ClusterView, topic_partitions: Iterable[TopicPartition]
) -> ConsumerGroupDescribeResponseAssignment:
    topics = [
        ConsumerGroupDescribeResponseTopicPartitions(topic_id=topic_id, topic_name=name, partitions=partitions)
        for topic_id, partitions in schema.by_topic(topic_partitions).items()
        if (name := cluster.name_of(topic_id)) is not None
    ]
    return ConsumerGroupDescribeResponseAssignment(topic_partitions=tuple(topics))
