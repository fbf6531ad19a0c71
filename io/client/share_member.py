"""This module is a member of a share group (KIP-932): it sends ShareGroupHeartbeat and tracks its assignment.

Invariant: the member keeps its id, also when it joins again, because its record locks belong to that id.
"""

from base64 import urlsafe_b64encode
from collections.abc import Iterable
from contextlib import suppress
from os import urandom

from odradek.core.errors import ErrorCode
from odradek.core.wire.share import ShareGroupHeartbeatRequest
from odradek.io.base.runtime import monotonic
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, check, is_denied

JOIN, LEAVE = 0, -1
AGAIN = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND)
EARLY_S = 0.05
"""The first interval between heartbeats after a join; it doubles up to the group's interval. It is short because the
coordinator assigns a new partition only after it has stored the partition's state."""

UNASSIGNED_S = 60
"""How long a member waits for a partition. Every member gets one if its topics have any, so after this time the cluster
evidently cannot serve the group."""


class ShareMember:
    """A `ShareMember` is one membership in a share group."""

    def __init__(self, client: Client, group: str, topics: Iterable[str]) -> None:
        self.id = urlsafe_b64encode(urandom(16)).decode().rstrip("=")
        self.group = group
        self.assigned: dict[TopicPartition, bytes] = {}
        """Each assigned partition with the id of its topic. It is valid after `beat`."""
        self.settled = False
        """Whether no further partitions are to be expected soon."""
        self._client = client
        self._topics = tuple(topics)
        self._epoch = JOIN
        self._assignment_by_id: dict[bytes, tuple[int, ...]] = {}
        self._heartbeat_at = 0.0
        self._pause_s = EARLY_S
        self._waiting_since: float | None = None
        self._lacking_since: float | None = None

    def beat(self) -> None:
        """Join, or send a heartbeat when it is due.  Raises `ClientError`; the next call then tries again."""
        if monotonic() < self._heartbeat_at:
            return
        request = ShareGroupHeartbeatRequest(
            group_id=self.group, member_id=self.id, member_epoch=self._epoch, subscribed_topic_names=self._topics
        )
        response = self._client.coordinator(self.group, separate=True).ask(request)
        if response.error_code in AGAIN and self._epoch > JOIN:
            self._epoch, self._pause_s, self.assigned, self.settled = JOIN, EARLY_S, {}, False
            return
        check(response.error_code, f"share group {self.group}", response.error_message)

        self._epoch = response.member_epoch
        if response.assignment is not None:
            self._assignment_by_id = {
                topic.topic_id: topic.partitions for topic in response.assignment.topic_partitions
            }
        self._name_partitions()
        interval_s = response.heartbeat_interval_ms / 1000
        self.settled = {partition.topic for partition in self.assigned} == set(self._topics)
        if not self._awaits_partition():
            self.settled |= self._pause_s >= interval_s
        self._pause_s = interval_s if self.settled else min(2 * self._pause_s, interval_s)
        self._heartbeat_at = monotonic() + self._pause_s

    def _awaits_partition(self) -> bool:
        """Whether the member has no partition although one of its topics exists. Raises `ClientError` if that lasts for
        `UNASSIGNED_S`."""
        if self.assigned or all(topic.error for topic in self._client.cluster(self._topics).topics.values()):
            self._waiting_since = None
            return False
        self._waiting_since = self._wait(self._waiting_since, "has assigned no partition")
        return True

    def group_has_all(self) -> bool:
        """Whether each partition of the subscribed topics is assigned to some member; a partition whose share
        coordinator is down is not. Raises `ClientError` if one stays unassigned for `UNASSIGNED_S`. Returns True if
        this user may not describe the group."""
        client, topics = self._client, self._client.cluster(self._topics).topics
        unassigned = {
            TopicPartition(name, partition.number) for name in self._topics for partition in topics[name].partitions
        }
        unassigned -= self.assigned.keys()
        try:
            members = client.describe_group(self.group).members if unassigned else ()
        except ClientError as error:
            if not is_denied(error):
                raise
            return True
        unassigned.difference_update(*(member.assigned or () for member in members))
        if not unassigned:
            self._lacking_since = None
            return True
        self._lacking_since = self._wait(self._lacking_since, f"has assigned {min(unassigned)} to no member")
        self._heartbeat_at = 0.0
        return False

    def _wait(self, since: float | None, what: str) -> float:
        """Check a wait for a partition assignment that began at `since`, or begins now if that is None, and return its
        start time. Raises `ClientError` if it has lasted longer than `UNASSIGNED_S`."""
        if since is not None and monotonic() - since > UNASSIGNED_S:
            why = "the log of its coordinator says why; the topic __share_group_state may be missing or offline"
            raise ClientError(f"share group {self.group} {what} for {UNASSIGNED_S} s: {why}")
        return monotonic() if since is None else since

    def _name_partitions(self) -> None:
        if self._assignment_by_id.keys() - set(self.assigned.values()):
            names = {topic.id: name for name, topic in self._client.cluster(self._topics).topics.items()}
        else:
            names = {topic_id: partition.topic for partition, topic_id in self.assigned.items()}
        self.assigned = {
            TopicPartition(names[topic_id], number): topic_id
            for topic_id, numbers in self._assignment_by_id.items()
            if topic_id in names
            for number in sorted(numbers)
        }

    def leave(self) -> None:
        """Leave the group. Errors of the cluster are ignored: the member's session then expires."""
        if self._epoch > JOIN:
            request = ShareGroupHeartbeatRequest(group_id=self.group, member_id=self.id, member_epoch=LEAVE)
            self._epoch, self.assigned = JOIN, {}
            with suppress(ClientError):
                self._client.coordinator(self.group, separate=True).ask(request)
