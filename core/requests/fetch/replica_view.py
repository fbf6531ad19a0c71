"""This module has the rules for the fetches of followers: what a follower may read, and what its fetch reports.

A follower reads records that are not committed yet, and its fetch offsets report to the leader how far it has
replicated.  Budgets and waiting are the same as for clients (`general.py`).

Invariant: a fetch counts as progress only if the leader admits its follower, the follower has not fetched the partition
on a newer connection, and the two logs agree.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.fetch_sessions import NO_SESSION, FetchSession, Key, WatchedReplica
from odradek.core.connections.session import Session
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.replica.follower import reports_loss
from odradek.core.replica.followers import Followers
from odradek.core.replica.leader import Leader
from odradek.core.replica.throttle import LEADER_RATE
from odradek.core.requests.fetch.views import Replica
from odradek.core.types import NO_EPOCH, Instant, NodeId, Now, Offset, TopicPartition
from odradek.core.wire.fetch import FetchPartition

FETCH_CONSUMER: Final = "FetchConsumer"
FETCH_FOLLOWER: Final = "FetchFollower"
"""The name under which metrics report the fetches of followers, as distinct from those of consumers."""

OUTDATED_FETCH_DROPPED: Final = "fetch of a follower that has a newer connection dropped"


class ReplicaView:
    """This is the `FetchView` of a follower, which reads everything that its leader has written, unless it is
    throttled."""

    __slots__ = ("epoch", "fetched_at", "node")

    def __init__(self, node: NodeId, epoch: int, fetched_at: Instant) -> None:
        self.node = node
        self.epoch = epoch
        """The follower's broker epoch (KIP-903)."""
        self.fetched_at = fetched_at
        """The time of the fetch."""

    def find(self, broker: Broker, key: Key, requested: FetchPartition) -> Leader:
        """Return the leader of a partition that a follower requests. Rejects a follower with the wrong leader epoch or
        broker epoch (see `Leader.admit`).

        A response without an error can make a follower delete records, and the follower's own metadata may be out of
        date. So a follower that reports a damaged log while it may still be elected gets REPLICA_NOT_AVAILABLE.
        """
        leader = broker.leader_by_key(key)
        leader.admit(self.node, self.epoch, requested.current_leader_epoch)
        if reports_loss(requested):
            # The high watermark of a new leader may lag behind what is committed.
            lost = (
                leader.log.start
                <= requested.fetch_offset
                < max(leader.high_watermark, _followers(leader).epoch_start_offset)
            )
            if lost and self._may_be_elected(broker, leader):
                raise Refused(ErrorCode.REPLICA_NOT_AVAILABLE)
        return leader

    def must_reset_empty_log(self, broker: Broker, replica: Replica, requested: FetchPartition) -> bool:
        """Return whether the follower must begin again at this leader's log start offset. If so, `FetchCall` responds
        with OFFSET_OUT_OF_RANGE, and `report_fetch_offsets` does not count the fetch as progress.

        An empty follower may have taken a log start offset above this leader's from an earlier leader. After an unclean
        election, the offsets below it may belong to new records. An empty log has no last fetched epoch, so the check
        for divergence (KIP-101) misses this. Without a reset, the follower would join the ISR without those records. If
        it were then elected, its log start offset would make every replica delete them.

        The result is False in three cases:

        * The partition has never had an unclean election, so the records below the follower's start are deleted ones.
        * The partition is tiered. Its followers rightly begin where the uploaded records end.
        * The follower is in the ISR or the ELR, and so has caught up at least once since the unclean election.

        Raises REPLICA_NOT_AVAILABLE while the ELR is not known.
        """
        is_empty = requested.last_fetched_epoch == NO_EPOCH
        if not is_empty or requested.log_start_offset <= replica.log.start or replica.log.tier is not None:
            return False
        state = broker.metadata.image.partition(replica.partition)
        if state is None or state.unclean_epoch == NO_EPOCH or _followers(replica).in_maximal_isr(self.node):
            return False
        assert isinstance(replica, Leader), "only a leader serves followers"
        elr = _current_elr(broker, replica)
        if elr is None:
            raise Refused(ErrorCode.REPLICA_NOT_AVAILABLE)
        return self.node not in elr

    def _may_be_elected(self, broker: Broker, leader: Leader) -> bool:
        """Return whether the fetching follower could be elected: it is in the committed or the proposed ISR, or is an
        eligible leader replica (ELR, KIP-966). The result is also True while the ELR is not known."""
        elr = _current_elr(broker, leader)
        return elr is None or self.node in elr or _followers(leader).in_maximal_isr(self.node)

    def preferred_replica(self, replica: Replica, offset: Offset) -> int:
        """Return -1: a follower fetches only from the leader."""
        return -1

    def end(self, replica: Replica, reads_committed: bool) -> Offset:
        """Return the written end of the log, whatever the isolation level, as in Kafka. A follower whose disk is full,
        or that is out of sync and throttled (KIP-73), gets its own end offset, and so no records."""
        follower = _followers(replica).by_node[self.node]
        if not follower.accepts_records:
            return follower.end
        throttle = replica.throttle
        if throttle is not None and throttle.is_over(self.fetched_at):
            assert isinstance(replica, Leader), "only a leader serves followers"
            if self.node not in replica.isr:
                if follower.end < replica.log.written:
                    notes, partition = replica.context.client_notes, replica.partition.partition
                    throttle.note_held_back(notes, LEADER_RATE, replica.name, partition, self.node, self.fetched_at)
                return follower.end
        return replica.log.written

    def count_sent(
        self, broker: Broker, partitions: Iterable[TopicPartition], sizes: Mapping[TopicPartition, int]
    ) -> None:
        """Count the fetches and bytes sent to a follower. The bytes also count against a partition's throttle, even if
        the follower is in sync."""
        for partition in partitions:
            broker.replicas.by_partition[partition].log.traffic.fetches += 1
        for partition, size in sizes.items():
            if (topic := broker.topics_by_id.get(partition.topic_id)) is not None:
                topic.replication_traffic.bytes_out += size
            replica = broker.replicas.by_partition[partition]
            if replica.throttle is not None:
                replica.throttle.record(size, self.fetched_at)

    def watched(self, replica: Replica) -> WatchedReplica:
        """Return the leader's `Followers`, which notifies its listeners of every write."""
        return _followers(replica)

    def is_up_to_date(self, replica: Replica, session: FetchSession, offset: Offset) -> bool:
        """The session can ignore the partition if `offset` is the end of the log, and the leader has learned that from
        this session. A late request of an older session may have moved the follower's offset back while this fetch
        waited; then this session must report the offset again."""
        follower = _followers(replica).by_node[self.node]
        return replica.log.written <= offset == follower.end and follower.session is session


def _current_elr(broker: Broker, leader: Leader) -> tuple[NodeId, ...] | None:
    """Return the eligible leader replicas of a partition. An AlterPartition response does not name them, so after an
    ISR change the result is None until this node's metadata has that change too."""
    state = broker.metadata.image.partition(leader.partition)
    return None if state is None or state.partition_epoch < leader.partition_epoch else state.elr


def _followers(replica: Replica) -> Followers:
    assert isinstance(replica, Leader), "only a leader serves followers"
    assert replica.followers is not None, "an admitted replica is a follower"
    return replica.followers


def report_fetch_offsets(
    broker: Broker, connection: Session, session: FetchSession, view: ReplicaView, now: Now, out: Out
) -> bool:
    """Report the follower's fetch offsets to the leaders. Partitions without changes in the session keep their last
    offsets. Errors are ignored here, because each rejected partition gets its error code in the response.

    Returns whether the fetch is to be served. It is not if the follower has fetched one of its partitions on a newer
    connection. This connection is then closed, so a follower that does still use it connects again, and is served.
    """
    clock = None if session.id == NO_SESSION else session
    for key, cached in list(session.dirty.items()):
        try:
            leader = broker.leader_by_key(key)
            follower = leader.admit(view.node, view.epoch, cached.partition.current_leader_epoch)
            if not follower.use_connection(connection.conn):
                out.note(OUTDATED_FETCH_DROPPED, conn=connection.conn, follower=view.node)
                connection.close_at_once(out)
                return False
            if not view.must_reset_empty_log(broker, leader, cached.partition):
                leader.fetched(view.node, view.epoch, cached.partition, clock, now, out)
        except Refused:
            continue
    return True
