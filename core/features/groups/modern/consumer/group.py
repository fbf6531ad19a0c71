"""This module holds a consumer group (KIP-848) in memory: the content of its records, with indexes.

The rules that change a group are in the other modules of this package.

Invariant: only `apply` changes what is durable. A partition has at most one owner, which has it assigned or is revoking
it.
"""

from collections import Counter
from collections.abc import Iterable
from enum import Enum
from typing import Any, Final

from odradek.core.features.groups.context.cluster_view import Viewer
from odradek.core.features.groups.context.settings import CONSUMER_SETTINGS
from odradek.core.features.groups.modern.epoch_group import EpochGroup, EpochMember, RecordKinds
from odradek.core.features.groups.stored import consumer_schema as schema
from odradek.core.features.groups.stored.consumer_schema import AssignmentEpochs, ConsumerGroupMemberMetadataValue
from odradek.core.features.groups.stored.state_records import RecordKey
from odradek.core.features.groups.stored.subscription import CONSUMER
from odradek.core.types import TopicPartition

NO_METADATA: Final = ConsumerGroupMemberMetadataValue()


class ConsumerGroupState(Enum):
    """The state of a consumer group, with Kafka's names."""

    EMPTY = "Empty"
    ASSIGNING = "Assigning"
    """The target assignment was computed for an epoch older than the group epoch."""

    RECONCILING = "Reconciling"
    """At least one member has not reached its target assignment yet."""

    STABLE = "Stable"


class ConsumerMember(EpochMember[ConsumerGroupMemberMetadataValue]):
    """One member of a consumer group."""

    __slots__ = ("assigned", "by_name", "state", "target", "viewer")

    revoking: AssignmentEpochs

    def __init__(self, member_id: str) -> None:
        super().__init__(member_id, NO_METADATA)
        self.by_name: frozenset[str] = frozenset()
        """The topics that the member subscribes to by name."""
        self.target: dict[TopicPartition, None] = {}
        self.state = schema.STABLE
        self.assigned: AssignmentEpochs = {}
        self.viewer: Viewer | None = None
        """The member's identity for ACL checks. It is not stored, so it is None until the member's first heartbeat at
        this coordinator."""

    @property
    def instance_id(self) -> str | None:
        """The instance id of a static member; None for any other."""
        return self.metadata.instance_id

    @property
    def is_classic(self) -> bool:
        """Whether the member uses the classic protocol."""
        return self.metadata.classic_member_metadata is not None

    @property
    def session_timeout_ms(self) -> int | None:
        """The member's own session timeout, which only a classic member has."""
        classic = self.metadata.classic_member_metadata
        return None if classic is None else classic.session_timeout_ms

    @property
    def regex(self) -> str:
        """The regular expression with which the member subscribes; empty for none."""
        return self.metadata.subscribed_topic_regex or ""


class ConsumerGroup(EpochGroup[ConsumerMember]):
    """A consumer group at its coordinator: its epochs, its members, and the partitions that they own.

    The fields from `resolution` on are only in memory, and are not restored from the log.
    """

    __slots__ = (
        "classic_members", "names", "owners", "protocols", "regexes", "resolution", "resolved", "resolved_at",
        "visible", "votes",
    )  # fmt: skip

    KINDS = RecordKinds(schema.GROUP, schema.TARGET_EPOCH, schema.MEMBER, schema.TARGET, schema.CURRENT)
    SETTINGS = CONSUMER_SETTINGS

    def __init__(self, group_id: str, history: int) -> None:
        super().__init__(group_id, CONSUMER, history)
        self.owners: dict[TopicPartition, str] = {}
        """The id of the member that owns each partition."""
        self.names: Counter[str] = Counter()
        """The number of members that subscribe to each topic by name."""
        self.regexes: Counter[str] = Counter()
        """The number of members that subscribe with each regular expression."""
        self.votes: Counter[str] = Counter()
        """The number of members that request each assignor."""
        self.protocols: Counter[str] = Counter()
        """The number of classic members that support each protocol."""
        self.classic_members = 0
        self.resolved: dict[str, tuple[str, ...]] = {}
        """The topics that each regular expression matches."""
        self.resolution: Any = None
        """The `regexes.RegexResolution` in progress, if there is one."""
        self.resolved_at: tuple[int, int] | None = None
        """The versions of the metadata and of the ACLs for which the expressions were last resolved."""
        self.visible: dict[tuple[str, str], tuple[str, ...]] = {}
        """By regular expression and principal, the matching topics that the principal may describe."""

    def _new_member(self, member_id: str) -> ConsumerMember:
        return ConsumerMember(member_id)

    def _apply_other(self, key: RecordKey, value: schema.ConsumerGroupRegularExpressionValue | None) -> None:
        if key.kind != schema.REGEX:
            return
        if value is None:
            self.resolved.pop(key.name, None)
        else:
            self.resolved[key.name] = value.topics

    def _apply_target(
        self, member: ConsumerMember, value: schema.ConsumerGroupTargetAssignmentMemberValue | None
    ) -> None:
        member.target = {} if value is None else schema.partitions_in(value.topic_partitions)

    def _apply_metadata(self, member: ConsumerMember, value: ConsumerGroupMemberMetadataValue | None) -> None:
        self._count(member, -1)
        member.metadata = value or NO_METADATA
        member.by_name = frozenset(member.metadata.subscribed_topic_names)
        self._count(member, 1)

    def _count(self, member: ConsumerMember, change: int) -> None:
        metadata, classic = member.metadata, member.metadata.classic_member_metadata
        _add(self.names, metadata.subscribed_topic_names, change)
        _add(self.regexes, filter(None, [metadata.subscribed_topic_regex]), change)
        _add(self.votes, filter(None, [metadata.server_assignor]), change)
        if classic is not None:
            self.classic_members += change
            _add(self.protocols, [protocol.name for protocol in classic.supported_protocols], change)

    def _apply_assignment(
        self, member: ConsumerMember, value: schema.ConsumerGroupCurrentMemberAssignmentValue | None
    ) -> None:
        value = value or schema.current_value(0, -1, schema.STABLE, {}, {})
        for partition in (*member.assigned, *member.revoking):
            if self.owners.get(partition) == member.id:
                del self.owners[partition]
        member.epoch, member.previous_epoch, member.state = value.member_epoch, value.previous_member_epoch, value.state
        member.assigned = schema.assignment_epochs_in(value.assigned_partitions, member.epoch)
        member.revoking = schema.assignment_epochs_in(value.partitions_pending_revocation, member.epoch)
        self.owners.update(dict.fromkeys((*member.assigned, *member.revoking), member.id))

    # What other modules read --------------------------------------------------------------------------------------
    @property
    def state(self) -> ConsumerGroupState:
        """The state that clients see, which is derived from the epochs."""
        if not self.members:
            return ConsumerGroupState.EMPTY
        if self.epoch > self.target_epoch:
            return ConsumerGroupState.ASSIGNING
        stable = all(map(self.is_reconciled, self.members.values()))
        return ConsumerGroupState.STABLE if stable else ConsumerGroupState.RECONCILING

    def is_reconciled(self, member: ConsumerMember) -> bool:
        """Return whether the member has reached its current target assignment."""
        return member.epoch == self.target_epoch and member.state == schema.STABLE

    def known_topics(self) -> dict[str, None]:
        """Return the topics that members subscribe to by name, or through a regular expression that has been
        resolved."""
        return dict.fromkeys([*self.names, *[name for names in self.resolved.values() for name in names]])

    def topics(self) -> tuple[str, ...] | None:
        """Return the subscribed topics, or None while a regular expression is not resolved (see `AnyGroup`)."""
        return tuple(self.known_topics()) if all(regex in self.resolved for regex in self.regexes) else None


def _add(counts: Counter[str], names: Iterable[str], change: int) -> None:
    for name in names:
        counts[name] += change
        if not counts[name]:
            del counts[name]
