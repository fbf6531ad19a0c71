"""This module decides which changes of a consumer group begin an epoch, and enforces the limits of a group.

It serves members of both protocols.  `membership.py` has the steps that all types of group share.
"""

from typing import Final

from odradek.core.errors import BoundExceeded, ErrorCode
from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.consumer import targets
from odradek.core.features.groups.modern.consumer.group import NO_METADATA, ConsumerGroup, ConsumerMember
from odradek.core.features.groups.modern.consumer.reconciling import report_moved, set_assignment
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.membership import ExclusiveMembership, Inheritance
from odradek.core.features.groups.stored import consumer_schema as schema
from odradek.core.features.groups.stored.consumer_schema import ConsumerGroupMemberMetadataValue

RESOLVE: Final = "resolve"
"""The kind of the timer that resolves the regular expressions of a group's subscriptions to topic names."""

REGEXES_MAX: Final = 100
"""The most different regular expressions in one group."""

NAMES_MAX: Final = 20_000
"""The most different topics that the members of one group may name. Each epoch examines all of them."""


class ConsumerMembership(ExclusiveMembership[ConsumerGroup, ConsumerMember, ConsumerGroupMemberMetadataValue]):
    """The rules for the members and the epochs of consumer groups."""

    def _metadata_changed(
        self,
        draft: Draft,
        group: ConsumerGroup,
        member: ConsumerMember,
        old_metadata: ConsumerGroupMemberMetadataValue | None,
    ) -> None:
        cluster = draft.ctx.cluster
        is_new = old_metadata is None
        old_metadata = old_metadata or NO_METADATA
        self._metadata_dropped(draft, group, old_metadata)
        if _changes_topics(group, old_metadata, member.metadata):
            why = "member joined" if is_new else "member changed its subscription"
            self.begin_epoch(draft, group, why, member=member.id)
        elif assignor := _new_assignor(cluster, group, old_metadata.server_assignor, member.metadata.server_assignor):
            self.begin_epoch(draft, group, "assignor changed", member=member.id, assignor=assignor)  # KAFKA-20434
        elif not is_new and old_metadata.rack_id != member.metadata.rack_id and targets.reads_racks(cluster):
            self.begin_epoch(draft, group, "member changed its rack", member=member.id)

    def _epoch_record(self, ctx: ShardContext, group: ConsumerGroup, epoch: int) -> schema.ConsumerGroupMetadataValue:
        group.checked_version = ctx.cluster.version
        return schema.ConsumerGroupMetadataValue(
            epoch=epoch, metadata_hash=ctx.cluster.metadata_hash(group.known_topics())
        )

    def _outside_change(self, draft: Draft, group: ConsumerGroup) -> str | None:
        cluster = draft.ctx.cluster
        if group.checked_version != cluster.version:
            group.checked_version = cluster.version
            if cluster.metadata_hash(group.known_topics()) != group.metadata_hash:
                return "topics changed"
        return None

    def _assign_if_due(self, draft: Draft, group: ConsumerGroup) -> None:
        targets.assign_if_due(draft, group)

    def _check_bounds(self, draft: Draft, group: ConsumerGroup) -> None:
        if len(group.regexes) > REGEXES_MAX:
            why = f"A group has at most {REGEXES_MAX} regular expressions."
            raise BoundExceeded(ErrorCode.GROUP_MAX_SIZE_REACHED, why)
        if len(group.names) > NAMES_MAX:
            why = f"A group subscribes to at most {NAMES_MAX} topics by name."
            raise BoundExceeded(ErrorCode.GROUP_MAX_SIZE_REACHED, why)
        super()._check_bounds(draft, group)

    def _metadata_dropped(self, draft: Draft, group: ConsumerGroup, metadata: ConsumerGroupMemberMetadataValue) -> None:
        """Forget the result of a regular expression that no member has any more."""
        regex = metadata.subscribed_topic_regex
        if regex and regex not in group.regexes:
            draft.put(schema.REGEX, regex, None)
            group.visible = {key: topics for key, topics in group.visible.items() if key[0] != regex}

    def _report_released(self, draft: Draft, group: ConsumerGroup, member: ConsumerMember) -> None:
        report_moved(draft, member, events.REVOKED, member.assigned, member.revoking)

    def _drop_caches(self, group: ConsumerGroup) -> None:
        group.checked_version = -1
        group.resolved_at = None
        group.resolution = None
        group.visible = {}

    def _instance_id(self, metadata: ConsumerGroupMemberMetadataValue) -> str | None:
        return metadata.instance_id

    def _inheritance(self, predecessor: ConsumerMember, metadata: ConsumerGroupMemberMetadataValue) -> Inheritance:
        """Return what a restarted static member inherits from its previous instance: the target assignment and the
        assigned partitions."""
        assignment = schema.current_value(0, 0, schema.STABLE, dict.fromkeys(predecessor.assigned, 0), {})
        return Inheritance(schema.target_value(predecessor.target), assignment, keeps_assignment=True)

    def _put_paused(self, draft: Draft, group: ConsumerGroup, member: ConsumerMember) -> None:
        set_assignment(draft, member, epochs.PAUSED, schema.STABLE, member.assigned, {})


MEMBERSHIP: Final = ConsumerMembership()


def _changes_topics(
    group: ConsumerGroup, old_metadata: ConsumerGroupMemberMetadataValue, metadata: ConsumerGroupMemberMetadataValue
) -> bool:
    """Return whether a member's change of subscription must raise the group epoch now.

    A change of the topic names does, and so does removing a regular expression (KAFKA-19891). A new expression does so
    only once it has been matched against the topics.
    """
    old, new = old_metadata.subscribed_topic_regex or "", metadata.subscribed_topic_regex or ""
    return old_metadata.subscribed_topic_names != metadata.subscribed_topic_names or (
        old != new and (not new or new in group.resolved)
    )


def _new_assignor(cluster: ClusterView, group: ConsumerGroup, old_vote: str | None, vote: str | None) -> str | None:
    """Return the group's new assignor if a member's change of its requested assignor, from `old_vote` to `vote`,
    changes which one the group uses; otherwise None."""
    if vote == old_vote:
        return None
    old_votes = group.votes.copy()
    if vote:
        old_votes[vote] -= 1
    if old_vote:
        old_votes[old_vote] += 1
    assignor = targets.assignor_of(cluster, group.votes)
    return None if assignor == targets.assignor_of(cluster, old_votes) else assignor
