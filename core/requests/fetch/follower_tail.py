"""This module has the rules of the fast path (`tail.py`) for a follower that keeps up with this leader.

Invariant: the leaders record the same progress of the follower on both paths.
"""

from __future__ import annotations

from odradek.core.base.machine import Out
from odradek.core.connections.fetch_sessions import CachedPartition, FetchSession, Slot
from odradek.core.connections.session import Call, Session
from odradek.core.kernel.broker import Broker
from odradek.core.replica.leader import Leader
from odradek.core.replica.progress import Progress
from odradek.core.requests.fetch.replica_view import FETCH_FOLLOWER, ReplicaView, report_fetch_offsets
from odradek.core.requests.fetch.tail import TailFetch
from odradek.core.requests.node_traffic import has_node_right
from odradek.core.types import Now
from odradek.core.wire.fetch import FetchRequest


class FollowerTailFetch(TailFetch):
    """This class serves the plain fetches of one follower, each of which reports how far the follower has got."""

    def __init__(self, broker: Broker, call: Call[FetchRequest], session: FetchSession, view: ReplicaView) -> None:
        super().__init__(broker, call, broker.replica_sessions, session, FETCH_FOLLOWER)
        self.repeats_high_watermarks = True
        self._node = view.node
        self._broker_epoch = view.epoch

    def is_admitted(self, connection: Session) -> bool:
        """Whether the follower is registered, no newer process has replaced it, and it has the right to replicate."""
        registration = self.broker.metadata.image.brokers.get(self._node)
        if registration is None or registration.epoch > self._broker_epoch:
            return False
        return not self.broker.authorizer.enabled or has_node_right(self.broker, connection)

    def new_slot(self, leader: Leader, cached: CachedPartition) -> Slot | None:
        """Return a slot if the leader has recorded progress from this session, and the follower's last record is from
        the current leader epoch. Its log is then a prefix of the leader's, so the two cannot diverge."""
        followers, requested = leader.followers, cached.partition
        progress = None if followers is None else followers.by_node.get(self._node)
        if followers is None or progress is None or not self._is_recorded(leader, progress):
            return None
        is_same_epoch = requested.current_leader_epoch == requested.last_fetched_epoch == leader.epoch
        if not is_same_epoch or leader.log.latest_epoch != leader.epoch:
            return None
        replication_traffic = self.broker.topics_by_id[leader.partition.topic_id].replication_traffic
        return Slot(leader, followers, progress, replication_traffic)

    def _is_recorded(self, leader: Leader, progress: Progress) -> bool:
        """Whether the follower still has a replica of the partition, it has no newer connection, and the last progress
        that its leader has recorded came from this process in this session."""
        followers = leader.followers
        if progress.conn != self.call.session.conn:
            return False
        is_current = progress.session is self.session and progress.broker_epoch == self._broker_epoch
        return is_current and followers is not None and followers.by_node.get(self._node) is progress

    def view(self) -> ReplicaView:
        return ReplicaView(self._node, self._broker_epoch, self.call.received)

    def begin(self, now: Now, out: Out) -> None:
        """Report the follower's position in each changed partition to its leader. Then respond, or begin to wait."""
        session = self.session
        self.broker.replica_fetches[self.call.version] += 1
        has_records = False
        for key, cached in list(session.dirty.items()):
            slot = self.slot_of(key, cached)
            if slot is None or slot.progress is None or not self._is_recorded(slot.leader, slot.progress):
                cached.slot = None
                # This reports the earlier partitions of the loop again, which changes nothing.
                if report_fetch_offsets(self.broker, self.call.session, session, self.view(), now, out):
                    self.general().begin(now, out)
                return
            slot.leader.record_progress(slot.progress, cached.partition, now, out)
            if cached.partition.fetch_offset < slot.leader.log.written:
                has_records = True
            else:
                session.watch(slot.watched, key)
        self.respond_or_wait(has_records, now, out)
