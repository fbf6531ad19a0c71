"""This module is a member of a classic consumer group: it joins, assigns partitions by range when it is the leader,
sends heartbeats, commits, and leaves.

Invariant: offsets are committed only in the generation in which their partitions were assigned.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.embedded import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
    ConsumerProtocolTopicPartition,
)
from odradek.core.wire.membership import (
    HeartbeatRequest,
    JoinGroupRequest,
    JoinGroupRequestProtocol,
    JoinGroupResponse,
    LeaveGroupRequest,
    MemberIdentity,
    SyncGroupRequest,
    SyncGroupRequestAssignment,
)
from odradek.core.wire.structs import decode_embedded, encode_versioned
from odradek.io.base.runtime import monotonic
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import by_topic, commit
from odradek.io.client.errors import ClientError, ServerError, Unsupported, check

PROTOCOL_TYPE = "consumer"
STRATEGY = "range"
SESSION_TIMEOUT_MS = 45_000
REBALANCE_TIMEOUT_MS = 60_000
HEARTBEAT_S = 3.0
PROTOCOL_VERSION = 1

AGAIN = (ErrorCode.REBALANCE_IN_PROGRESS, ErrorCode.ILLEGAL_GENERATION, ErrorCode.UNKNOWN_MEMBER_ID)
"""The errors that require the member to join again."""


class Role(NamedTuple):
    """A `Role` is the group protocol with which a member joins; the default is that of a consumer."""

    protocol_type: str
    name: str
    metadata: bytes
    assign: Callable[[Mapping[str, bytes]], Mapping[str, bytes]]
    """The assignor: from the metadata of each member, it makes the assignment of each member."""
    session_timeout_ms: int
    heartbeat_s: float


class GroupMember:
    """A `GroupMember` is one membership in a classic group."""

    def __init__(self, client: Client, group: str, topics: tuple[str, ...], role: Role | None = None) -> None:
        metadata = encode_versioned(ConsumerProtocolSubscription(topics=topics), PROTOCOL_VERSION)
        self._role = role or Role(
            PROTOCOL_TYPE, STRATEGY, metadata, self._assign_by_range, SESSION_TIMEOUT_MS, HEARTBEAT_S
        )
        self.synced = (-1, "", b"")
        """The generation, the member's id and its encoded assignment, after `join`."""
        self.assigned: tuple[TopicPartition, ...] = ()
        """The member's partitions. They are valid from `join` until `beat` or `commit` returns False."""
        self._client = client
        self._group = group
        self._id = ""
        self._generation = -1
        self._heartbeat_at = 0.0

    def subscribe(self, topics: tuple[str, ...]) -> None:
        """Change the topics of a consumer, from its next `join` on."""
        metadata = encode_versioned(ConsumerProtocolSubscription(topics=topics), PROTOCOL_VERSION)
        self._role = self._role._replace(metadata=metadata)

    def join(self) -> tuple[TopicPartition, ...]:
        """Join or rejoin the group, and return the assigned partitions. Blocks until the other members have joined too.

        Errors are retried for as long as the client's timeout allows.
        """
        backoff = self._client.backoff()
        while True:
            try:
                self.assigned = self._join()
                self._heartbeat_at = monotonic() + self._role.heartbeat_s
                return self.assigned
            except ServerError as error:
                if error.code == ErrorCode.UNKNOWN_MEMBER_ID:
                    self._id = ""
                elif error.code not in AGAIN and error.code != ErrorCode.MEMBER_ID_REQUIRED:
                    backoff.wait(error)
                    self._client.forget()
            except ClientError as error:
                backoff.wait(error)
                self._client.forget()

    def _join(self) -> tuple[TopicPartition, ...]:
        request = JoinGroupRequest(
            group_id=self._group,
            session_timeout_ms=self._role.session_timeout_ms,
            rebalance_timeout_ms=REBALANCE_TIMEOUT_MS,
            member_id=self._id,
            protocol_type=self._role.protocol_type,
            protocols=(JoinGroupRequestProtocol(name=self._role.name, metadata=self._role.metadata),),
        )
        link = self._client.coordinator(self._group, separate=True)
        joined = link.ask(request, timeout_s=REBALANCE_TIMEOUT_MS / 1000 + 30)
        if joined.error_code == ErrorCode.MEMBER_ID_REQUIRED:
            self._id = joined.member_id
        check(joined.error_code, f"join group {self._group}")
        self._id = joined.member_id
        self._generation = joined.generation_id
        leads = joined.leader == joined.member_id and not joined.skip_assignment
        members = {member.member_id: bytes(member.metadata) for member in joined.members}
        return self._sync(joined, self._role.assign(members) if leads else {})

    def _sync(self, joined: JoinGroupResponse, assignments: Mapping[str, bytes]) -> tuple[TopicPartition, ...]:
        request = SyncGroupRequest(
            group_id=self._group,
            generation_id=self._generation,
            member_id=self._id,
            protocol_type=self._role.protocol_type,
            protocol_name=joined.protocol_name,
            assignments=tuple([SyncGroupRequestAssignment(member_id=m, assignment=a) for m, a in assignments.items()]),
        )
        link = self._client.coordinator(self._group, separate=True)
        response = link.ask(request, timeout_s=REBALANCE_TIMEOUT_MS / 1000 + 30)
        check(response.error_code, f"join group {self._group}")
        self.synced = (self._generation, self._id, bytes(response.assignment or b""))
        if not response.assignment or self._role.protocol_type != PROTOCOL_TYPE:
            return ()
        assignment = decode_embedded(ConsumerProtocolAssignment, bytes(response.assignment))
        partitions = [
            TopicPartition(topic.topic, index) for topic in assignment.assigned_partitions for index in topic.partitions
        ]
        return tuple(sorted(partitions))

    def _assign_by_range(self, members: Mapping[str, bytes]) -> dict[str, bytes]:
        subscriptions: dict[str, tuple[str, ...]] = {}
        for member, metadata in members.items():
            subscription = decode_embedded(ConsumerProtocolSubscription, metadata)
            subscriptions[member] = tuple(subscription.topics)
        names = sorted({name for topics in subscriptions.values() for name in topics})
        described = self._client.cluster(names).topics
        counts = {
            name: len(described[name].partitions) for name in names if name in described and not described[name].error
        }
        assignments = shared_by_range(subscriptions, counts)
        return {member: _encoded(partitions) for member, partitions in assignments.items()}

    def beat(self) -> bool:
        """Send a heartbeat if one is due. Returns False if the assignment has ended: the caller must then commit and
        join again."""
        if monotonic() < self._heartbeat_at:
            return True
        request = HeartbeatRequest(group_id=self._group, generation_id=self._generation, member_id=self._id)
        try:
            response = self._client.coordinator(self._group, separate=True).ask(request)
            check(response.error_code, f"group {self._group}")
        except ServerError as error:
            if error.code in AGAIN:
                return False
            if not error.retriable:
                raise
            self._client.forget()
            return True
        except ClientError as error:
            if not error.retriable:
                raise
            self._client.forget()
            return True
        self._heartbeat_at = monotonic() + self._role.heartbeat_s
        return True

    def commit(self, offsets: Mapping[TopicPartition, int]) -> bool:
        """Commit the offsets of processed records. Returns False if it is too late, because the partitions may already
        belong to another member."""
        try:
            commit(self._client, self._group, offsets, generation=self._generation, member=self._id)
        except ServerError as error:
            if error.code not in AGAIN:
                raise
            return False
        return True

    def leave(self) -> None:
        """Leave the group, so that the others need not wait until the session expires.  Errors of the cluster are
        ignored."""
        if not self._id:
            return
        try:
            link = self._client.coordinator(self._group, separate=True)
            if link.version(LeaveGroupRequest) >= 3:
                members = (MemberIdentity(member_id=self._id, reason="the consumer is being closed"),)
                link.ask(LeaveGroupRequest(group_id=self._group, members=members))
            else:
                link.ask(LeaveGroupRequest(group_id=self._group, member_id=self._id))
        except Unsupported:
            return
        except ClientError:
            return  # The session expires.
        self._id = ""


def shared_by_range(
    wishes: Mapping[str, tuple[str, ...]], counts: Mapping[str, int]
) -> dict[str, list[TopicPartition]]:
    """Assign partitions with Kafka's range strategy. `wishes` has each member's subscription, and `counts` each topic's
    number of partitions. In the order of their ids, the members get contiguous ranges of each topic, and the first ones
    get the remainder."""
    assignments: dict[str, list[TopicPartition]] = {member: [] for member in sorted(wishes)}
    for topic in sorted(counts):
        subscribers = [member for member in assignments if topic in wishes[member]]
        if not subscribers:
            continue
        each, rest = divmod(counts[topic], len(subscribers))
        at = 0
        for index, member in enumerate(subscribers):
            size = each + (index < rest)
            assignments[member] += [TopicPartition(topic, number) for number in range(at, at + size)]
            at += size
    return assignments


def _encoded(partitions: list[TopicPartition]) -> bytes:
    topics = [
        ConsumerProtocolTopicPartition(topic=topic, partitions=indexes) for topic, indexes in by_topic(partitions)
    ]
    return encode_versioned(ConsumerProtocolAssignment(assigned_partitions=tuple(topics)), PROTOCOL_VERSION)
