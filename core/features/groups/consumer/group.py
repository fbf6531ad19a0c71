"""This module holds a consumer group (KIP-848) in memory: the content of its records, with indexes.

The rules that change a group are in the other modules of this package.

Invariant: only `apply` changes what is durable. A partition has at most one owner, which has it assigned or is revoking
it.
"""

from collections import Counter
from collections.abc import Iterable
from enum import Enum
from typing import Any, Final

from odradek.core.features.groups.cluster_view import Viewer
from odradek.core.features.groups.consumer import schema
from odradek.core.features.groups.consumer.schema import ConsumerGroupMemberMetadataValue, Held, Place
from odradek.core.features.groups.epochs import FIRST_EPOCH, count_row
from odradek.core.features.groups.events import GroupHistory
from odradek.core.features.groups.state_records import RowKey
from odradek.core.features.groups.subscription import CONSUMER
from odradek.core.types import WallMs

NO_METADATA: Final = ConsumerGroupMemberMetadataValue()


class ConsumerGroupState(Enum):
    """The state of a consumer group, with Kafka's names."""

    EMPTY = "Empty"
    ASSIGNING = "Assigning"
    """The target is older than the group epoch."""

    RECONCILING = "Reconciling"
    """A member does not have its target yet."""

    STABLE = "Stable"


class ConsumerMember:
    """One member of a consumer group.

    It is stored in three records: its metadata, its target assignment, and its current assignment with its epochs and
    state. The values of its fields are replaced, and never mutated.
    """

    __slots__ = (
        "assigned", "by_name", "epoch", "id", "metadata", "previous_epoch", "revoking", "rows", "state", "target",
        "viewer",
    )  # fmt: skip

    def __init__(self, member_id: str) -> None:
        self.id = member_id
        self.rows: dict[int, None] = {}
        """The kinds of record that exist for this member."""
        self.metadata = NO_METADATA
        self.by_name: frozenset[str] = frozenset()
        """The topics that the member subscribes to by name."""
        self.target: dict[Place, None] = {}
        self.epoch = 0
        self.previous_epoch = -1
        self.state = schema.STABLE
        self.assigned: Held = {}
        self.revoking: Held = {}
        """The partitions that the member must give up, and still owns until it confirms that."""
        self.viewer: Viewer | None = None
        """The member's identity for ACL checks. It is not stored, so it is None until the member's first heartbeat at
        this coordinator."""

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


class ConsumerGroup:
    """A consumer group at its coordinator: its epochs, its members, and the partitions that they own.

    The fields from `checked` on are only in memory, and are not restored from the log.
    """

    __slots__ = (
        "checked", "classic_members", "digest", "epoch", "history", "id", "kind", "members", "names", "owners",
        "protocols", "regexes", "resolution", "resolved", "resolved_at", "static", "target_at", "target_epoch",
        "visible", "votes", "weight",
    )  # fmt: skip

    protocol_type = CONSUMER

    def __init__(self, group_id: str, history: int) -> None:
        self.id = group_id
        self.kind = CONSUMER
        self.history = GroupHistory(history)
        self.weight = 0
        self.epoch = FIRST_EPOCH
        self.target_epoch = FIRST_EPOCH
        """The group epoch for which the target assignment was computed."""
        self.digest = 0
        """The hash of the subscribed topics when the group epoch began."""
        self.target_at: WallMs = 0
        """When the target was computed; in an empty group, when it became empty."""
        self.members: dict[str, ConsumerMember] = {}
        self.static: dict[str, str] = {}
        """The ids of the static members, by instance id."""
        self.owners: dict[Place, str] = {}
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
        self.checked = -1
        """The version of the cluster's metadata at which `digest` was last compared."""
        self.resolution: Any = None
        """The `regexes.RegexResolution` in progress, if there is one."""
        self.resolved_at: tuple[int, int] | None = None
        """The versions of the metadata and of the ACLs for which the expressions were last resolved."""
        self.visible: dict[tuple[str, str], tuple[str, ...]] = {}
        """By regular expression and principal, the matching topics that the principal may describe."""

    def apply(self, key: RowKey, value: Any) -> None:
        """Apply one record of the group; a value of None is a tombstone (see `RowGroup`)."""
        if key.kind == schema.GROUP:
            self.epoch, self.digest = (FIRST_EPOCH, 0) if value is None else (value.epoch, value.metadata_hash)
        elif key.kind == schema.TARGET_EPOCH:
            self.target_epoch = FIRST_EPOCH if value is None else value.assignment_epoch
            self.target_at = 0 if value is None else value.assignment_timestamp
        elif key.kind == schema.REGEX and value is None:
            self.resolved.pop(key.name, None)
        elif key.kind == schema.REGEX:
            self.resolved[key.name] = value.topics
        elif key.kind in (schema.MEMBER, schema.TARGET, schema.CURRENT):
            self._apply_to_member(key, value)

    def _apply_to_member(self, key: RowKey, value: Any) -> None:
        member = self.members.get(key.name) or self.members.setdefault(key.name, ConsumerMember(key.name))
        if key.kind == schema.MEMBER:
            self._count(member, -1)
            member.metadata = value or NO_METADATA
            member.by_name = frozenset(member.metadata.subscribed_topic_names)
            self._count(member, 1)
        elif key.kind == schema.TARGET:
            member.target = {} if value is None else schema.places_in(value.topic_partitions)
        else:
            self._hold(member, value or schema.current_value(0, -1, schema.STABLE, {}, {}))
        count_row(self.members, key, value is not None)

    def _count(self, member: ConsumerMember, change: int) -> None:
        metadata, classic = member.metadata, member.metadata.classic_member_metadata
        _add(self.names, metadata.subscribed_topic_names, change)
        _add(self.regexes, filter(None, [metadata.subscribed_topic_regex]), change)
        _add(self.votes, filter(None, [metadata.server_assignor]), change)
        if classic is not None:
            self.classic_members += change
            _add(self.protocols, [protocol.name for protocol in classic.supported_protocols], change)
        if metadata.instance_id is not None and change > 0:
            self.static[metadata.instance_id] = member.id
        elif metadata.instance_id is not None and self.static.get(metadata.instance_id) == member.id:
            del self.static[metadata.instance_id]

    def _hold(self, member: ConsumerMember, value: schema.ConsumerGroupCurrentMemberAssignmentValue) -> None:
        for partition in (*member.assigned, *member.revoking):
            if self.owners.get(partition) == member.id:
                del self.owners[partition]
        member.epoch, member.previous_epoch, member.state = value.member_epoch, value.previous_member_epoch, value.state
        member.assigned = schema.held_in(value.assigned_partitions, member.epoch)
        member.revoking = schema.held_in(value.partitions_pending_revocation, member.epoch)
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

    def holder_of(self, instance_id: str | None) -> ConsumerMember | None:
        """The static member with this instance id."""
        return self.members[self.static[instance_id]] if instance_id in self.static else None

    def is_reconciled(self, member: ConsumerMember) -> bool:
        """Whether a member has its part of the current target."""
        return member.epoch == self.target_epoch and member.state == schema.STABLE

    @property
    def is_empty(self) -> bool:
        """Whether the group has no members."""
        return not self.members

    @property
    def is_idle(self) -> bool:
        """Whether the group has no members. Unlike a classic group, it hands out no ids for pending members."""
        return not self.members

    def known_topics(self) -> dict[str, None]:
        """The topics that are subscribed to by name, or by an expression that is resolved."""
        return dict.fromkeys([*self.names, *[name for names in self.resolved.values() for name in names]])

    def topics(self) -> tuple[str, ...] | None:
        """Return the subscribed topics, or None while a regular expression is not resolved (see `AnyGroup`)."""
        return tuple(self.known_topics()) if all(regex in self.resolved for regex in self.regexes) else None

    def retained(self) -> tuple[str, ...] | None:
        """Return the topics whose offsets do not expire, which are the subscribed ones."""
        return self.topics()

    def age_from(self, committed: WallMs) -> WallMs:
        """Return when the retention of an offset begins: as for classic groups, not before the group became empty.

        Kafka counts from the commit, so there the offset of a quiet partition may expire while its consumers restart.
        """
        return committed if self.members else max(committed, self.target_at)


def _add(counts: Counter[str], names: Iterable[str], change: int) -> None:
    for name in names:
        counts[name] += change
        if not counts[name]:
            del counts[name]
