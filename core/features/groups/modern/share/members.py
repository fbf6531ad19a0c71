"""This module decides which changes of a share group begin an epoch, and enforces the limits of a group.

`membership.py` has the steps that all types of group share.  The record locks of a member that is removed are left to
the leaders of its partitions.
"""

from typing import Final

from odradek.core.errors import BoundExceeded, ErrorCode
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.membership import Membership
from odradek.core.features.groups.modern.share import targets
from odradek.core.features.groups.modern.share.group import ShareGroup, ShareMember
from odradek.core.features.groups.stored import share_schema as schema

NAMES_MAX: Final = 2_000
"""The most different topics that the members of one group may subscribe to."""


class ShareMembership(Membership[ShareGroup, ShareMember, schema.ShareGroupMemberMetadataValue]):
    """The rules for the members and the epochs of share groups."""

    def _metadata_changed(
        self,
        draft: Draft,
        group: ShareGroup,
        member: ShareMember,
        old_metadata: schema.ShareGroupMemberMetadataValue | None,
    ) -> None:
        if old_metadata is None:
            self.begin_epoch(draft, group, "member joined", member=member.id)
        elif old_metadata.subscribed_topic_names != member.metadata.subscribed_topic_names:
            self.begin_epoch(draft, group, "member changed its subscription", member=member.id)

    def _epoch_record(self, ctx: ShardContext, group: ShareGroup, epoch: int) -> schema.ShareGroupMetadataValue:
        return schema.ShareGroupMetadataValue(epoch=epoch, metadata_hash=ctx.cluster.metadata_hash(group.names))

    def _outside_change(self, draft: Draft, group: ShareGroup) -> str | None:
        """Return "topics changed" if the subscribed topics have changed so that the group needs a new epoch; otherwise
        None. After a change of the cluster metadata, also mark the subscribed partitions without share state as
        initializing."""
        cluster = draft.ctx.cluster
        if group.checked_version == cluster.version:
            return None
        targets.add_new_partitions(draft, group)
        group.checked_version = cluster.version
        return None if cluster.metadata_hash(group.names) == group.metadata_hash else "topics changed"

    def _assign_if_due(self, draft: Draft, group: ShareGroup) -> None:
        targets.assign_if_due(draft, group)

    def _check_bounds(self, draft: Draft, group: ShareGroup) -> None:
        if len(group.names) > NAMES_MAX:
            why = f"A share group subscribes to at most {NAMES_MAX} topics."
            raise BoundExceeded(ErrorCode.GROUP_MAX_SIZE_REACHED, why)
        super()._check_bounds(draft, group)

    def _drop_caches(self, group: ShareGroup) -> None:
        group.checked_version = -1


MEMBERSHIP: Final = ShareMembership()
