"""This module has the rules that depend on who sends a Fetch: which replicas the reader may use, and how far it reads.

Invariant: a client reads only below `visible_end`, on every path.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, Protocol

from odradek.core.config.broker import RACK_AWARE
from odradek.core.connections.fetch_sessions import FetchSession, Key, WatchedReplica
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.replica.nearest import nearest
from odradek.core.replica.view import check_leader_epoch
from odradek.core.types import Offset, TopicPartition
from odradek.core.wire.fetch import (
    FetchPartition,
    FetchRequest,
)

Replica = Leader | Follower

READ_COMMITTED: Final = 1


def visible_end(replica: Replica, reads_committed: bool) -> Offset:
    """Return the offset below which a client may see the records of a replica. That is the high watermark, or with
    `isolation.level=read_committed` the last stable offset, before which no transaction is open (KIP-98)."""
    return replica.log.last_stable_offset(replica.high_watermark) if reads_committed else replica.high_watermark


class FetchView(Protocol):
    """This is the interface for the rules in which the fetch of a client differs from the fetch of a follower."""

    def find(self, broker: Broker, key: Key, requested: FetchPartition) -> Replica:
        """Return the replica of a requested partition. Raises Refused if this reader may not read it."""

    def must_reset_empty_log(self, broker: Broker, replica: Replica, requested: FetchPartition) -> bool:
        """Return whether the reader must go back to the log start offset, although the log has the requested offset."""

    def preferred_replica(self, replica: Replica, offset: Offset) -> int:
        """Return the preferred read replica, from which the reader should fetch instead, or -1 for none."""

    def end(self, replica: Replica, reads_committed: bool) -> Offset:
        """Return the offset up to which the reader may read this replica."""

    def count_sent(
        self, broker: Broker, partitions: Iterable[TopicPartition], sizes: Mapping[TopicPartition, int]
    ) -> None:
        """Count a response for which `partitions` were read. `sizes` has the bytes of those with records."""

    def watched(self, replica: Replica) -> WatchedReplica:
        """Return the object that notifies its listeners when there is more to read."""

    def is_up_to_date(self, replica: Replica, session: FetchSession, offset: Offset) -> bool:
        """Whether a session that reads on from `offset` can ignore this partition until there is more to read."""


class ClientView:
    """This is the `FetchView` of a client, which reads committed records from the leader or, if its version allows
    that, from a follower (KIP-392).

    `rack` is the client's rack, if the client is to be directed to a replica there.
    """

    __slots__ = ("_at_followers", "rack")

    def __init__(self, at_followers: bool, rack: str = "") -> None:
        self._at_followers = at_followers
        self.rack = rack

    def find(self, broker: Broker, key: Key, requested: FetchPartition) -> Replica:
        """Return the replica of a requested partition. Rejects a client whose leader epoch differs from this node's
        (KIP-320).

        Also rejects a client that may have read further at a newer leader: its offset is above the high watermark of a
        follower, or above the log end of a leader that knows no active controller.  Any other leader first confirms its
        leadership with its followers (`FetchCall._confirm`).

        Kafka responds with OFFSET_OUT_OF_RANGE if the log ends before that offset.  A client that does not send its
        leader epoch would then start again from the beginning, or from the end, and miss records.
        """
        replica = broker.replica_by_key(key) if self._at_followers else broker.leader_by_key(key)
        check_leader_epoch(replica, requested.current_leader_epoch)
        if isinstance(replica, Follower):
            ahead = requested.fetch_offset > replica.high_watermark
        else:
            ahead = requested.fetch_offset > replica.log.end and not broker.metadata.has_active_controller
        if ahead:
            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return replica

    def must_reset_empty_log(self, broker: Broker, replica: Replica, requested: FetchPartition) -> bool:
        """Return False, because a client has no log."""
        return False

    def preferred_replica(self, replica: Replica, offset: Offset) -> int:
        """Return the preferred read replica for the client's rack, or -1. Only a leader knows the other replicas."""
        near = nearest(replica, self.rack, offset) if self.rack and isinstance(replica, Leader) else None
        return -1 if near is None else near

    def may_redirect(self, broker: Broker, replica: Replica) -> bool:
        """Whether `preferred_replica` can name a node without a change of the metadata: the replica leads, and the
        client's rack has another replica, but not this one."""
        if not self.rack or not isinstance(replica, Leader):
            return False
        image = broker.metadata.image
        state = image.partition(replica.partition)  # The leader may not have applied it yet.
        nodes = replica.replicas if state is None else replica.replicas + state.replicas
        in_rack = [node for node in nodes if node in image.brokers and image.brokers[node].rack == self.rack]
        return bool(in_rack) and broker.config.node_id not in in_rack

    def end(self, replica: Replica, reads_committed: bool) -> Offset:
        return visible_end(replica, reads_committed)

    def count_sent(
        self, broker: Broker, partitions: Iterable[TopicPartition], sizes: Mapping[TopicPartition, int]
    ) -> None:
        """Count the fetches and bytes of each topic."""
        topics = broker.topics_by_id
        for partition in partitions:
            traffic = topics[partition.topic_id].traffic
            traffic.fetches += 1
            traffic.bytes_out += sizes.get(partition, 0)

    def watched(self, replica: Replica) -> WatchedReplica:
        """The replica itself notifies clients, when its high watermark moves."""
        return replica

    def is_up_to_date(self, replica: Replica, session: FetchSession, offset: Offset) -> bool:
        """A client's session can ignore the partition if `offset` has reached the visible end. While the producer
        state is rebuilt, the last stable offset is provisional, so only the high watermark counts."""
        return visible_end(replica, session.isolation_level == READ_COMMITTED and replica.log.rebuild is None) <= offset


FOLLOWERS_SINCE: Final = 11
"""The first version of Fetch in which clients can read from followers."""

LEADER_ONLY_VIEW = ClientView(at_followers=False)
ANY_REPLICA_VIEW = ClientView(at_followers=True)


def view_of(broker: Broker, call: Call[FetchRequest]) -> ClientView:
    """Return the view for a client's fetch, which depends on its version and its rack."""
    rack = call.body.rack_id
    if call.version < FOLLOWERS_SINCE:
        return LEADER_ONLY_VIEW
    if rack and broker.config.replica_selector_class == RACK_AWARE:
        return ClientView(at_followers=True, rack=rack)
    return ANY_REPLICA_VIEW


def is_first_fetch(broker: Broker, call: Call[FetchRequest], replica: Replica) -> bool:
    """Whether it must be reported where a consumer begins in this partition, or where it goes on after its offset was
    deleted. Only the general path reports that."""
    last_fetch = call.session.last_fetch
    return last_fetch is not None and (
        replica.partition in last_fetch.out_of_range
        or (broker.metadata.image.emulation.is_on and last_fetch.is_first(replica.partition))
    )
