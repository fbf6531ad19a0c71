"""The members of groups in walkthroughs: those of the scripted client, with connections to a sandbox cluster.

A member acts only when the walkthrough calls it: it sends no heartbeat by itself.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record
from odradek.core.wire import membership, share
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.malformed import REBALANCE_MS
from odradek.sim.clients.scripted.members import (
    LEAVES,
    ScriptedClassicMember,
    ScriptedConsumer,
    named_partitions,
)
from odradek.sim.clients.scripted.share_session import CLOSING, OPENING, Acknowledgement, ScriptedShareSession
from odradek.sim.clients.share_consumers import acknowledgement_batches
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections, errors_in

ROUNDS_MAX: Final = 10


def topic_names(cluster: SandboxCluster) -> dict[bytes, str]:
    return {topic.topic_id: name for name, topic in cluster.image.topics.items()}


class ConsumerMember(Connections, ScriptedConsumer):
    """A member with the consumer protocol (KIP-848). Its heartbeats have these `fields`, and must succeed."""

    def __init__(self, cluster: SandboxCluster, group: str, name: str, topics: Sequence[str], **fields: Any) -> None:
        Connections.__init__(self, cluster, name)
        usual = {"rebalance_timeout_ms": REBALANCE_MS, "subscribed_topic_names": tuple(topics)}
        ScriptedConsumer.__init__(self, group, name, usual | fields)
        self.assigned: set[NamedPartition] = set()
        """The partitions of the last response."""

    def exchange(self, request: Any, version: int) -> Any:
        return self.succeed(request, GROUP_COORDINATOR, version)

    def topic_names(self) -> Mapping[bytes, str]:
        return topic_names(self.cluster)

    def heartbeat(self, *, revokes: bool = True) -> Any:
        """Send a heartbeat, and return the response. With `revokes`, the next one confirms the new assignment."""
        owned_before = self.owned
        self.beat()
        self.sandbox.require(self.response.assignment is not None, f"a heartbeat of {self.name} gets no assignment")
        self.assigned = self.owned
        if not revokes:
            self.owned = owned_before
        return self.response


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


class ClassicMember(Connections, ScriptedClassicMember):
    """An eager member with the classic protocol."""

    SESSION_MS: Final = 10_000
    REBALANCE_MS: Final = 4000
    JOIN_VERSION: Final = 3
    """The highest version of JoinGroup in which a new member joins with its first request."""

    def __init__(self, cluster: SandboxCluster, group: str, name: str, topics: Sequence[str]) -> None:
        Connections.__init__(self, cluster, name)
        ScriptedClassicMember.__init__(
            self, group, session_timeout_ms=self.SESSION_MS, rebalance_timeout_ms=self.REBALANCE_MS
        )
        self._protocols = {"range": consumer_protocol.subscription(topics)}

    def join(self) -> str:
        """Send JoinGroup, and return the name of its error."""
        response = self.request(self.join_request(self._protocols), GROUP_COORDINATOR, self.JOIN_VERSION)
        self.on_joined(response)
        return errors_in(response)

    def sync(self, assignment: bytes) -> set[NamedPartition]:
        """Send SyncGroup with the member's own assignment, which counts if it is the leader. Returns its partitions."""
        response = self.succeed(self.sync_request({self.id: assignment}), GROUP_COORDINATOR, 3)
        return set(consumer_protocol.assigned(response.assignment))

    def rebalance(self, partitions: Sequence[NamedPartition] = ()) -> set[NamedPartition]:
        """Join and sync, and return the member's partitions. As the leader it assigns `partitions` to itself."""
        self.sandbox.expect(f"the error of JoinGroup of {self.name}", self.join(), "")
        return self.sync(consumer_protocol.assignment(partitions))

    def heartbeat(self) -> str:
        """Send a heartbeat, and return the name of its error."""
        return errors_in(self.request(self.heartbeat_request(), GROUP_COORDINATOR))

    def leave(self) -> None:
        request = membership.LeaveGroupRequest(group_id=self.group, member_id=self.id)
        self.succeed(request, GROUP_COORDINATOR, 2)


class ShareConnections(Connections, ScriptedShareSession):
    """A share session with connections of its own. Its fetches have a strict limit of records."""

    def __init__(self, cluster: SandboxCluster, group: str, name: str, topic_id: bytes) -> None:
        Connections.__init__(self, cluster, name)
        ScriptedShareSession.__init__(self, group, name, topic_id, share_acquire_mode=1)

    def close(self) -> None:
        """Close the connections, and with them the share session."""
        super().close()
        self.session_epoch = OPENING
        self.sandbox.sleep(20)


class ShareMember(ShareConnections):
    """A member of a share group that subscribes to one topic, and fetches one of its partitions."""

    FETCH_WAIT_MS: Final = 100

    def __init__(self, cluster: SandboxCluster, group: str, name: str, partition: NamedPartition) -> None:
        super().__init__(cluster, group, name, messages.NO_ID)
        self.partition = partition
        self.next_heartbeat = share.ShareGroupHeartbeatRequest(
            subscribed_topic_names=partition[:1], group_id=group, member_id=name
        )
        self.received: dict[int, Record] = {}
        """The records of all responses, by offset."""

    def heartbeat(self) -> set[NamedPartition]:
        """Send a heartbeat, and return the assigned partitions."""
        response = self.succeed(self.next_heartbeat, GROUP_COORDINATOR)
        self.next_heartbeat.member_epoch = response.member_epoch
        return named_partitions(topic_names(self.cluster), response.assignment)

    def join(self) -> ShareMember:
        """Send heartbeats until the member has its partition."""
        self.sandbox.eventually(f"{self.name} has {self.partition}", lambda: self.partition in self.heartbeat())
        return self

    def leave(self) -> None:
        self.close()
        self.next_heartbeat.member_epoch = LEAVES
        self.succeed(self.next_heartbeat, GROUP_COORDINATOR)

    def next_fetch(self, max_records: int = 500, wait_ms: int = FETCH_WAIT_MS) -> share.ShareFetchRequest:
        """Build the next ShareFetch for the member's partition, whose topic may have been created again."""
        name, index = self.partition
        self.topic_id = self.cluster.image.topics[name].topic_id
        return self.fetch_request({index: ()}, max_records=max_records, max_wait_ms=wait_ms)

    def fetch(self, max_records: int = 500) -> dict[int, int]:
        """Fetch once, and return the delivery count of each acquired offset."""
        self.send(self.next_fetch(max_records), self.partition)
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
        batches = acknowledgement_batches(Acknowledgement, dict(sorted(kinds.items())))
        if closes:
            self.session_epoch = CLOSING
        request = self.acknowledge_request({self.partition[1]: batches}, is_renew_ack="renew" in kinds.values())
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
