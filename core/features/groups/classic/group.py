"""This module holds one classic group in memory: its members, their parked requests, and the current generation.

Nothing here is durable: what must survive a fail-over is in the stored state, where only a record puts it.  Timers,
records and responses are the job of `joining`, `syncing` and `rebalance`.

Invariant: a generation has at most one protocol and one leader.  An instance id (KIP-345) belongs to at most one
member.  `supported_protocols`, `members_awaiting_join` and `weight` always agree with the members.
"""

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.features.groups.classic.member import GroupMember, restored, weight_of
from odradek.core.features.groups.classic.states import NEXT_STATES, GroupState
from odradek.core.features.groups.context.classic_requests import Client, ParkedRequest, Protocols
from odradek.core.features.groups.context.kinds import CLASSIC
from odradek.core.features.groups.history.events import GroupHistory
from odradek.core.features.groups.stored.memory_budget import MEMBER_OVERHEAD
from odradek.core.features.groups.stored.schema import GroupMetadataValue
from odradek.core.features.groups.stored.subscription import CONSUMER, subscribed_topics
from odradek.core.types import Instant, TopicId, WallMs


class Group:
    """A group that uses the classic protocol of JoinGroup and SyncGroup."""

    __slots__ = (
        "delay_left",
        "generation",
        "history",
        "id",
        "kind",
        "leader",
        "members",
        "members_awaiting_join",
        "memory_budget",
        "new_member_added",
        "pending_members",
        "pending_sync_members",
        "protocol",
        "protocol_type",
        "stale_generations",
        "state",
        "state_timestamp",
        "static_members",
        "supported_protocols",
        "weight",
    )

    def __init__(self, group_id: str, since: WallMs, history: int, memory_budget: CoordinatorMemory) -> None:
        self.id = group_id
        self.kind = CLASSIC
        self.state = GroupState.EMPTY
        self.state_timestamp = since
        """When the current state began, as in the group's record (Kafka's `currentStateTimestamp`)."""
        self.generation = 0
        self.protocol_type: str | None = None
        self.protocol: str | None = None
        self.leader: str | None = None
        self.members: dict[str, GroupMember] = {}
        self.static_members: dict[str, str] = {}
        """The member id of each static member, by instance id."""
        self.pending_members: dict[str, None] = {}
        """The member ids that were handed out and have not joined yet (KIP-394)."""
        self.pending_sync_members: dict[str, None] = {}
        """The members of this generation that have not sent SyncGroup (KAFKA-9752, KAFKA-12890)."""
        self.supported_protocols: dict[str, int] = {}
        """For each protocol name, the number of members that support it."""
        self.members_awaiting_join = 0
        """The number of members that have a parked JoinGroup."""
        self.new_member_added = False
        """Whether a new member has joined during the current period of `group.initial.rebalance.delay.ms`, so that the
        delay is extended."""
        self.delay_left: Instant | None = None
        """By how many nanoseconds the first rebalance may still be delayed; None outside such a delay (KIP-134)."""
        self.stale_generations: dict[TopicId, int] = {}
        """For each recreated topic for which the group rebalances, the last generation that began before it existed."""
        self.history = GroupHistory(history)
        self.memory_budget = memory_budget
        """The node's memory budget for groups, to which `weight` is charged."""
        self.weight = 0
        """The estimated memory, in bytes, of all members and pending member ids. It includes the group's own memory
        once the group is in its shard's table of groups."""

    def restore(self, value: GroupMetadataValue, now: WallMs) -> None:
        """Restore the last stored generation into a group that was just created."""
        assert not self.members and self.state is GroupState.EMPTY
        self.generation = value.generation
        self.protocol_type = value.protocol_type or None
        self.protocol = value.protocol
        self.state_timestamp = value.current_state_timestamp if value.current_state_timestamp >= 0 else now
        for stored in value.members:
            member = restored(stored, value.protocol)
            self.members[member.id] = member
            if member.instance_id is not None:
                self.static_members[member.instance_id] = member.id
            self._count(member.protocols, 1)
            self._weigh(member.weight)
        self.leader = value.leader if value.leader in self.members else next(iter(self.members), None)
        self.state = GroupState.STABLE if self.members else GroupState.EMPTY

    def transition_to(self, state: GroupState, now: WallMs) -> None:
        """Enter another state; the transition table must allow it."""
        assert state in NEXT_STATES[self.state], (self.id, self.state, state)
        self.state = state
        self.state_timestamp = now

    # Members -----------------------------------------------------------------------------------------------------
    def add(self, member: GroupMember, protocol_type: str) -> None:
        """Add a member.  The first member determines the protocol type and becomes the leader."""
        assert member.id not in self.members
        if not self.members:
            self.protocol_type = protocol_type
        assert member.instance_id is None or member.instance_id not in self.static_members
        if member.id in self.pending_members:
            self.drop_pending(member.id)
        self.members[member.id] = member
        if member.instance_id is not None:
            self.static_members[member.instance_id] = member.id
        if self.leader is None:
            self.leader = member.id
        self._count(member.protocols, 1)
        self._weigh(member.weight)

    def remove(self, member: GroupMember) -> None:
        """Remove a member. Its parked JoinGroup and SyncGroup must already have received their responses."""
        assert member.join is None and member.sync is None
        del self.members[member.id]
        self.pending_sync_members.pop(member.id, None)
        if member.instance_id is not None:
            del self.static_members[member.instance_id]
        self._count(member.protocols, -1)
        self._weigh(-member.weight)
        if self.leader == member.id:
            self.leader = next(iter(self.members), None)

    def rename(self, member: GroupMember, member_id: str) -> None:
        """Give a rejoining static member its new member id. It remains in the group, and remains the leader if it was
        the leader (KIP-345)."""
        assert member.instance_id is not None and member.join is None and member.sync is None
        old = member.id
        del self.members[old]
        self.pending_sync_members.pop(old, None)
        member.id = member_id
        self.members[member_id] = member
        self.static_members[member.instance_id] = member_id
        if self.leader == old:
            self.leader = member_id

    def update_member(self, member: GroupMember, client: Client, protocols: Protocols) -> None:
        """Update a member that joined again, perhaps with other protocols."""
        self._count(member.protocols, -1)
        member.protocols = protocols
        member.client = client
        self._count(protocols, 1)
        weight = weight_of(client, member.instance_id, protocols)
        self._weigh(weight - member.weight)
        member.weight = weight

    def add_pending(self, member_id: str) -> None:
        """Record a member id that was handed out, and with which its client is expected to join."""
        self.pending_members[member_id] = None
        self._weigh(MEMBER_OVERHEAD)

    def drop_pending(self, member_id: str) -> None:
        """Forget a pending member id, because it was used or is no longer valid."""
        del self.pending_members[member_id]
        self._weigh(-MEMBER_OVERHEAD)

    def _weigh(self, extra_bytes: int) -> None:
        self.weight += extra_bytes
        self.memory_budget.charge(extra_bytes)

    def _count(self, protocols: Protocols, change: int) -> None:
        for name in protocols:
            count = self.supported_protocols.get(name, 0) + change
            assert count >= 0
            if count:
                self.supported_protocols[name] = count
            else:
                del self.supported_protocols[name]

    # Parked joins ------------------------------------------------------------------------------------------------
    def park_join(self, member: GroupMember, waiting: ParkedRequest) -> None:
        """Keep a JoinGroup until the generation begins."""
        assert member.join is None
        member.join = waiting
        self.members_awaiting_join += 1

    def take_join(self, member: GroupMember) -> ParkedRequest | None:
        """Remove and return the parked JoinGroup."""
        waiting, member.join = member.join, None
        if waiting is not None:
            self.members_awaiting_join -= 1
        return waiting

    @property
    def all_joined(self) -> bool:
        """Whether every member has joined and no member id is pending."""
        return self.members_awaiting_join == len(self.members) and not self.pending_members

    # Protocols ---------------------------------------------------------------------------------------------------
    def supports(self, protocol_type: str, protocols: Protocols) -> bool:
        """Return whether a client can join with these protocols: at least one of them must be supported by every
        member."""
        if self.state is GroupState.EMPTY:
            return bool(protocol_type) and bool(protocols)
        member_count = len(self.members)
        return self.protocol_type == protocol_type and any(
            self.supported_protocols.get(name, 0) == member_count for name in protocols
        )

    def elected_protocol(self) -> str:
        """The protocol with the most votes.  Each member votes for the first of its protocols that all members support.

        On a tie, the protocol that was voted for first wins, in the order in which the members joined.
        """
        assert self.members
        member_count = len(self.members)
        votes: dict[str, int] = {}
        for member in self.members.values():
            choice = next(name for name in member.protocols if self.supported_protocols[name] == member_count)
            votes[choice] = votes.get(choice, 0) + 1
        return max(votes, key=lambda name: votes[name])

    def elect_joined_leader(self) -> bool:
        """Make sure that the leader is a member that has joined again; False if no member has."""
        leader = None if self.leader is None else self.members[self.leader]
        if leader is not None and leader.join is not None:
            return True
        joined = next((member.id for member in self.members.values() if member.join is not None), None)
        if joined is not None:
            self.leader = joined
        return joined is not None

    def next_generation(self, now: WallMs) -> None:
        """Begin the next generation: COMPLETING if there are members, otherwise EMPTY."""
        self.generation = self.generation + 1 if self.generation < 0x7FFFFFFF else 1
        self.pending_sync_members.clear()
        if self.members:
            self.protocol = self.elected_protocol()
            self.transition_to(GroupState.COMPLETING, now)
        else:
            self.protocol = None
            self.leader = None
            self.transition_to(GroupState.EMPTY, now)

    @property
    def rebalance_timeout_ms(self) -> int:
        """The longest rebalance timeout of the members, 0 without members."""
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0)

    # What other modules read --------------------------------------------------------------------------------------
    @property
    def is_empty(self) -> bool:
        """Whether the group has no members."""
        return self.state is GroupState.EMPTY

    @property
    def is_idle(self) -> bool:
        """Whether the group has neither members nor pending member ids."""
        return self.state is GroupState.EMPTY and not self.pending_members

    def is_stale_in(self, topic_id: TopicId) -> bool:
        """Return whether the present generation has its positions in a deleted namesake of this topic."""
        return self.stale_generations.get(topic_id) == self.generation and bool(self.members)

    @property
    def was_abandoned(self) -> bool:
        """Whether the group has had members, and has none now."""
        return self.protocol_type is not None and self.state is GroupState.EMPTY

    def retained_topics(self) -> tuple[str, ...] | None:
        """The topics whose offsets must not expire now; None for all topics (KIP-211)."""
        if self.protocol_type is None or self.state is GroupState.EMPTY:
            return ()
        return self.topics() if self.state is GroupState.STABLE else None

    def retention_start(self, committed: WallMs) -> WallMs:
        """Return the time from which the retention of an offset counts: its commit time `committed`, or the time at
        which the group became empty if that is later.

        Kafka counts only from when the group became empty, so in Kafka an offset that an operator has just reset can
        expire at once.
        """
        return max(committed, self.state_timestamp) if self.was_abandoned else committed

    def topics(self) -> tuple[str, ...] | None:
        """Return the topics that the members subscribe to, sorted. Returns None if the protocol type is not "consumer",
        or a subscription cannot be decoded."""
        if self.protocol_type != CONSUMER:
            return None
        if not self.members:
            return ()
        if self.protocol is None:
            return None
        all_topics: dict[str, None] = {}
        for member in self.members.values():
            topics = subscribed_topics(member.metadata(self.protocol))
            if topics is None:
                return None
            all_topics.update(dict.fromkeys(topics))
        return tuple(sorted(all_topics))

    def stored(self) -> GroupMetadataValue:
        """Return the value of the group's record in `__consumer_offsets`."""
        return GroupMetadataValue(
            protocol_type=self.protocol_type or "",
            generation=self.generation,
            protocol=self.protocol,
            leader=self.leader,
            current_state_timestamp=self.state_timestamp,
            members=tuple([member.stored(self.protocol) for member in self.members.values()]),
        )
