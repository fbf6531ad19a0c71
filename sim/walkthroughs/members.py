"""This module has the members of consumer groups, classic groups and share groups for walkthroughs.

A member acts only when the walkthrough calls it: it sends no heartbeat by itself.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record
from odradek.core.wire import membership, share
from odradek.core.wire.consumer_groups import ConsumerGroupHeartbeatRequestTopicPartitions
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.malformed import CONSUMER, first_heartbeat
from odradek.sim.clients.sharers import acknowledgement_batches
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections, errors_in

LEAVES, PAUSES = -1, -2
"""The member epochs with which a member leaves, and with which a static member closes."""
ROUNDS_MAX: Final = 10


def named_partitions(cluster: SandboxCluster, assignment: Any) -> set[NamedPartition]:
    by_id = cluster.image.topics_by_id
    known = [topic for topic in assignment.topic_partitions if bytes(topic.topic_id) in by_id]
    return {(by_id[bytes(topic.topic_id)].name, index) for topic in known for index in topic.partitions}


class ConsumerMember(Connections):
    """A member with the consumer protocol (KIP-848). It joins with its first heartbeat, which has these `fields`."""

    def __init__(self, cluster: SandboxCluster, group: str, name: str, topics: Sequence[str], **fields: Any) -> None:
        super().__init__(cluster, name)
        fields |= {"member_id": name, "subscribed_topic_names": tuple(topics)}
        self.next_heartbeat = first_heartbeat(CONSUMER, group, fields)
        self.assigned: set[NamedPartition] = set()
        """The partitions of the last response."""

    @property
    def epoch(self) -> int:
        return int(self.next_heartbeat.member_epoch)

    def heartbeat(self, *, revokes: bool = True) -> Any:
        """Send a heartbeat, and return the response. With `revokes`, the next one confirms the new assignment."""
        response = self.succeed(self.next_heartbeat, GROUP_COORDINATOR)
        self.sandbox.require(response.assignment is not None, f"a full heartbeat of {self.name} gets no assignment")
        self.next_heartbeat.member_epoch = response.member_epoch
        self.assigned = named_partitions(self.cluster, response.assignment)
        if revokes:
            self.next_heartbeat.topic_partitions = tuple(
                ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=topic.topic_id, partitions=topic.partitions)
                for topic in response.assignment.topic_partitions
            )
        return response

    def leave(self, epoch: int = LEAVES) -> None:
        self.next_heartbeat.member_epoch = epoch
        self.succeed(self.next_heartbeat, GROUP_COORDINATOR)


def reconcile(*members: ConsumerMember) -> None:
    """Let the members send heartbeats until a round changes nothing. No partition may have two owners meanwhile."""
    sandbox = members[0].sandbox
    for _ in range(ROUNDS_MAX):
        before = [(member.epoch, member.assigned) for member in members]
        for member in members:
            member.heartbeat()
            owned = sorted(partition for owner in members for partition in owner.assigned)
            sandbox.expect("the partitions of all members", owned, sorted(set(owned)))
        if before == [(member.epoch, member.assigned) for member in members]:
            return
    sandbox.fail(f"the assignment still changes after {ROUNDS_MAX} heartbeats of each member")


class ClassicMember(Connections):
    """An eager member with the classic protocol."""

    SESSION_MS: Final = 10_000
    REBALANCE_MS: Final = 4000
    JOIN_VERSION: Final = 3
    """The highest version of JoinGroup in which a new member joins with its first request."""

    def __init__(self, cluster: SandboxCluster, group: str, name: str, topics: Sequence[str]) -> None:
        super().__init__(cluster, name)
        self.next_join = membership.JoinGroupRequest(
            group_id=group,
            session_timeout_ms=self.SESSION_MS,
            rebalance_timeout_ms=self.REBALANCE_MS,
            protocol_type="consumer",
            protocols=(
                membership.JoinGroupRequestProtocol(name="range", metadata=consumer_protocol.subscription(topics)),
            ),
        )
        self.identity: dict[str, Any] = {"group_id": group}
        """The fields by which a request names the group, the member and its generation."""

    def join(self) -> str:
        """Send JoinGroup, and return the name of its error."""
        response = self.request(self.next_join, GROUP_COORDINATOR, self.JOIN_VERSION)
        self.next_join.member_id = response.member_id
        self.identity |= {"member_id": response.member_id, "generation_id": response.generation_id}
        return errors_in(response)

    def sync(self, assignment: bytes) -> set[NamedPartition]:
        """Send SyncGroup with the member's own assignment, which counts if it is the leader. Returns its partitions."""
        entry = membership.SyncGroupRequestAssignment(member_id=self.next_join.member_id, assignment=assignment)
        response = self.succeed(
            membership.SyncGroupRequest(assignments=(entry,), **self.identity), GROUP_COORDINATOR, 3
        )
        return set(consumer_protocol.assigned(response.assignment))

    def rebalance(self, partitions: Sequence[NamedPartition] = ()) -> set[NamedPartition]:
        """Join and sync, and return the member's partitions. As the leader it assigns `partitions` to itself."""
        self.sandbox.expect(f"the error of JoinGroup of {self.name}", self.join(), "")
        return self.sync(consumer_protocol.assignment(partitions))

    def heartbeat(self) -> str:
        """Send a heartbeat, and return the name of its error."""
        return errors_in(self.request(membership.HeartbeatRequest(**self.identity), GROUP_COORDINATOR))

    def leave(self) -> None:
        request = membership.LeaveGroupRequest(group_id=self.next_join.group_id, member_id=self.next_join.member_id)
        self.succeed(request, GROUP_COORDINATOR, 2)


class ShareMember(Connections):
    """A member of a share group that subscribes to one topic, and fetches one of its partitions."""

    FETCH_WAIT_MS: Final = 100

    def __init__(self, cluster: SandboxCluster, group: str, name: str, partition: NamedPartition) -> None:
        super().__init__(cluster, name)
        self.partition = partition
        self.identity: dict[str, Any] = {"group_id": group, "member_id": name}
        self.next_heartbeat = share.ShareGroupHeartbeatRequest(subscribed_topic_names=partition[:1], **self.identity)
        self.session_epoch = 0
        self.received: dict[int, Record] = {}
        """The records of all responses, by offset."""

    def heartbeat(self) -> set[NamedPartition]:
        """Send a heartbeat, and return the assigned partitions."""
        response = self.succeed(self.next_heartbeat, GROUP_COORDINATOR)
        self.next_heartbeat.member_epoch = response.member_epoch
        return named_partitions(self.cluster, response.assignment)

    def join(self) -> "ShareMember":
        """Send heartbeats until the member has its partition."""
        self.sandbox.eventually(f"{self.name} has {self.partition}", lambda: self.partition in self.heartbeat())
        return self

    def leave(self) -> None:
        self.close()
        self.next_heartbeat.member_epoch = LEAVES
        self.succeed(self.next_heartbeat, GROUP_COORDINATOR)

    def close(self) -> None:
        """Close the connections, and with them the share session."""
        super().close()
        self.session_epoch = 0
        self.sandbox.sleep(20)

    def fetch_request(self, max_records: int = 500, wait_ms: int = FETCH_WAIT_MS) -> share.ShareFetchRequest:
        """Build the next request of the share session, with a strict limit of records."""
        entry = share.FetchPartition(partition_index=self.partition[1])
        return share.ShareFetchRequest(
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_records=max_records,
            share_acquire_mode=1,
            topics=(share.FetchTopic(topic_id=self._topic_id, partitions=(entry,)),),
            **self._next_in_session(),
        )

    def fetch(self, max_records: int = 500) -> dict[int, int]:
        """Fetch once, and return the delivery count of each acquired offset."""
        self.send(self.fetch_request(max_records), self.partition)
        return self.receive_records()

    def receive_records(self) -> dict[int, int]:
        """Wait for the response to a ShareFetch, and return the delivery count of each acquired offset."""
        response = self.receive()
        self.sandbox.expect(f"the error of ShareFetch of {self.name}", errors_in(response), "")
        counts: dict[int, int] = {}
        for data in [data for topic in response.responses for data in topic.partitions]:
            self.received |= {record.offset: record for record, _ in messages.fetched(data.records, 0)}
            for acquired in data.acquired_records:
                counts |= dict.fromkeys(range(acquired.first_offset, acquired.last_offset + 1), acquired.delivery_count)
        return counts

    def acknowledge(self, kinds: Mapping[int, str], error: ErrorCode = ErrorCode.NONE, *, closes: bool = False) -> None:
        """Send "accept", "release", "reject" or "renew" for each offset. The response must have this error. With
        `closes`, the request ends the share session."""
        batches = acknowledgement_batches(
            share.ShareAcknowledgeRequestAcknowledgementBatch, dict(sorted(kinds.items()))
        )
        entry = share.AcknowledgePartition(partition_index=self.partition[1], acknowledgement_batches=batches)
        if closes:
            self.session_epoch = -1
        request = share.ShareAcknowledgeRequest(
            is_renew_ack="renew" in kinds.values(),
            topics=(share.AcknowledgeTopic(topic_id=self._topic_id, partitions=(entry,)),),
            **self._next_in_session(),
        )
        self.send(request, self.partition)
        self.sandbox.expect(f"the error for {kinds} of {self.name}", errors_in(self.receive()) or "NONE", error.name)

    def drain(self, kind: str = "accept") -> list[int]:
        """Fetch and acknowledge until a fetch is empty. Returns the offsets in the order of their deliveries."""
        delivered: list[int] = []
        for _ in range(10 * ROUNDS_MAX):
            if not (acquired := self.fetch()):
                return delivered
            delivered += acquired
            self.acknowledge(dict.fromkeys(acquired, kind))
        self.sandbox.fail(f"the deliveries to {self.name} do not end: {delivered[-10:]}")

    @property
    def _topic_id(self) -> bytes:
        return self.cluster.image.topics[self.partition[0]].topic_id

    def _next_in_session(self) -> dict[str, Any]:
        self.session_epoch += 1
        return self.identity | {"share_session_epoch": self.session_epoch - 1}
