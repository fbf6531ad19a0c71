"""This module has this broker's part in the erasures of one partition: what it must do next, and when it may report.

A report states that this broker has no copy of the records left. Each review derives the next step from
the metadata, the log and the stored stamp (`stamps.py`), so a restart forgets nothing. The conditions of a report are
the guards of `Report` in `specs/Erasure.tla`.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.controller.state.erasure_records import NO_ERASURES, ErasureStamp, PartitionErasures
from odradek.core.controller.state.image import PartitionImage
from odradek.core.features.erasure.admission import is_unreachable
from odradek.core.features.erasure.controller import record_for_report, unreported_brokers
from odradek.core.features.erasure.obstacle import Obstacle, unreadable, working
from odradek.core.features.erasure.ports import ErasureServices
from odradek.core.features.erasure.remains import IN_TRASH, REMOVING, OlderFiles, trash_entries
from odradek.core.features.erasure.rewriting import BatchEraser
from odradek.core.features.erasure.stamps import Stamps
from odradek.core.features.erasure.thinning import Thinning
from odradek.core.kernel.features import BucketErasure
from odradek.core.log.partition.log import Log
from odradek.core.log.store import log_name
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import NodeId, Now, Offset, TopicPartition
from odradek.core.wire.erasure import ErasureReport, ObstacleKind

BROUGHT_BACK: Final = "a log that is older than an erasure leads, so erased records may be back: erase them again"

OUTDATED: Final = Obstacle(ObstacleKind.RESTORED, "has a log from before an earlier erasure, and must copy it again")


class ErasureWatch:
    """The state of one partition on this broker, while it has a pending erasure, or while the broker's stamp is below
    that of the last confirmed one."""

    def __init__(self, broker: ErasureServices, partition: TopicPartition, stamps: Stamps) -> None:
        self._broker = broker
        self._node = NodeId(broker.config.node_id)
        self._partition = partition
        self._stamps = stamps
        self.obstacle: Obstacle | None = working("has not begun")
        """The result of the last review."""
        self._examined: tuple[Log, ErasureStamp] | None = None
        """The log and the confirmed stamp for which `mark` has last set `Log.missed_erasures`."""
        self._has_warned = False
        self._thinning: Thinning | None = None
        self._clean_state: tuple[object, ...] | None = None
        """The erasure's number and the log's state when the log was found clean. If they change, the log may have had
        the records again, so `_remains` and `_bucket` begin anew."""
        self._remains: OlderFiles | None = None
        self._bucket: BucketErasure | None = None
        self._bucket_role: tuple[int, Leader | None] | None = None
        """The leader epoch in which `_bucket` began, and this broker's replica if it was the leader."""
        self._eraser: BatchEraser | None = None
        """What the leader erases from uploaded segments."""

    @property
    def _erasures(self) -> PartitionErasures:
        return self._broker.metadata.image.erasures.get(self._partition, NO_ERASURES)

    def mark(self, log: Log) -> None:
        """Set two flags of a replica's log: `missed_erasures` if it must be copied again, and `has_records_to_erase` if
        it must not be uploaded yet."""
        erasures = self._erasures
        log.has_records_to_erase = erasures.is_pending
        # Each log is examined only once for a stamp. If it was empty then, it has since copied only batches without the
        # erased records, although its stamp may not be stored yet.
        if self._stamps.of(self._partition) < erasures.confirmed and self._examined != (log, erasures.confirmed):
            self._examined = (log, erasures.confirmed)
            log.missed_erasures = log.size > 0

    def review(self, now: Now, out: Out) -> ErasureReport | None:
        """Do what is due, and return the report that the controller should get, if there is one. Afterwards, the watch
        is needed only if it has an `obstacle`, or the erasure is still pending."""
        image, erasures = self._broker.metadata.image, self._erasures
        state = image.partition(self._partition)
        replica = self._broker.replicas.by_partition.get(self._partition)
        self.obstacle = None
        if state is not None and replica is not None:
            self.obstacle = self._catch_up(replica, state, erasures.confirmed, now, out)
            replica.log.has_records_to_erase &= erasures.is_pending
        if state is None or not erasures.is_pending or self.obstacle is not None:
            self._forget_remains()
            return None

        report = ErasureReport(
            topic_id=self._partition.topic_id,
            partition_index=self._partition.partition,
            leader_epoch=state.leader_epoch,
            number=erasures.number,
        )
        if isinstance(replica, Leader):
            report.log_end = replica.log.end
            report.abandons = not replica.log.quarantined and is_unreachable(replica.log, erasures.pending)
        if not report.abandons:
            self.obstacle = self._erase(replica, state, now, out) or self._wait_for_turn(replica, state)
        if self.obstacle is not None or record_for_report(image, self._partition, self._node, report) is None:
            return None
        return report

    # A log that has missed a confirmed erasure ---------------------------------------------------------------------

    def _catch_up(
        self, replica: Leader | Follower, state: PartitionImage, confirmed: ErasureStamp, now: Now, out: Out
    ) -> Obstacle | None:
        """Store the confirmed stamp for a log that has been emptied. A follower with `Log.missed_erasures` empties its
        log by itself, and a leader must first become a follower."""
        log = replica.log
        if self._stamps.of(self._partition) >= confirmed:
            return None
        if log.missed_erasures and isinstance(replica, Leader):
            if not self._has_warned:
                self._has_warned = True
                out.note(BROUGHT_BACK, level="warning", topic=replica.name, partition=self._partition.partition)
            successors = [node for node in state.isr if node != self._node]
            if successors and replica not in replica.context.hand_overs.by_leader:
                replica.context.hand_overs.requested(replica, successors[0], now, out)
            log.missed_erasures = state.replicas != (self._node,)  # The only replica has no log to copy.
        if log.missed_erasures:
            return OUTDATED
        if log.steady:  # Otherwise a crash could still undo the emptying.
            self._stamps.raise_to(self._partition, confirmed)
        return working("is storing that its log has no erased records")

    # A pending erasure ---------------------------------------------------------------------------------------------

    def _has_leader_reported(self, state: PartitionImage) -> bool:
        return state.leader >= 0 and state.leader not in unreported_brokers(
            self._broker.metadata.image, self._partition
        )

    def _awaited_end(self, replica: Leader | Follower, state: PartitionImage) -> Offset:
        """Return the offset that a follower's log must reach before no fetch can bring it a record of the erasure; 0
        for the leader. It is capped at the leader's reported end, because an unclean election may have left the leader
        with fewer offsets than the erasure names."""
        assert self._thinning is not None
        if isinstance(replica, Leader):
            return 0
        end = self._thinning.end
        return min(end, self._erasures.leader_end) if self._has_leader_reported(state) else end

    def _erase(self, replica: Leader | Follower | None, state: PartitionImage, now: Now, out: Out) -> Obstacle | None:
        """Take the next step towards removing the pending erasure's records from this broker's files and from the
        bucket. Returns None when they are gone."""
        broker, pending = self._broker, self._erasures.pending
        obstacle: Obstacle | None = None
        clean_state: tuple[object, ...] = (self._erasures.number,)
        if replica is not None and replica.log.quarantined:
            obstacle = Obstacle(ObstacleKind.DAMAGED, "has a damaged log, which must be copied again or repaired")
        elif replica is not None:
            log = replica.log
            if self._thinning is None or not self._thinning.is_for(log, pending):
                self._thinning = Thinning(broker, log, pending)
            obstacle = self._thinning.advance(replica, self._awaited_end(replica, state), now, out)
            log.has_records_to_erase = obstacle is not None
            clean_state += (self._thinning, min(log.end, self._thinning.end))
        if obstacle is None and trash_entries(broker, self._partition):
            obstacle = IN_TRASH
        if obstacle is None and replica is None and log_name(self._partition) in broker.store.logs:
            obstacle = REMOVING
        if obstacle is not None or clean_state != self._clean_state:
            self._forget_remains()
        if obstacle is not None:
            return obstacle

        self._clean_state = clean_state
        self._remains = self._remains or OlderFiles(broker, self._partition, now)
        return self._remains.obstacle(now) or self._erase_in_bucket(replica, state, now, out)

    def _erase_in_bucket(
        self, replica: Leader | Follower | None, state: PartitionImage, now: Now, out: Out
    ) -> Obstacle | None:
        broker, pending = self._broker, self._erasures.pending
        leader = replica if isinstance(replica, Leader) else None
        if self._bucket_role != (state.leader_epoch, leader):
            self._forget_bucket()  # Another leader may have stored objects meanwhile.
        # Without a bucket there is nothing to do, unless this broker leads a log with uploaded segments. It must not
        # report then, so it goes on to get an obstacle that names the missing setting.
        if not broker.config.remote_storage_url and (leader is None or leader.log.tier is None):
            return None
        if self._bucket is None:
            if leader is not None:
                self._eraser = BatchEraser(pending.ranges, pending.purged_before, broker.limits.decompressed_bytes_max)
            elif not self._has_leader_reported(state):
                return _waiting_for_leader(state)
            self._bucket_role = (state.leader_epoch, leader)
            self._bucket = broker.features.remote_storage().erase(self._partition, self._eraser)
        if self._eraser is not None and self._eraser.unreadable:
            return unreadable(*min(self._eraser.unreadable.items()))
        explanation = self._bucket.obstacle(now, out)
        return Obstacle(ObstacleKind.BUCKET, explanation) if explanation else None

    def _forget_remains(self) -> None:
        self._clean_state = self._remains = None
        self._forget_bucket()

    def _forget_bucket(self) -> None:
        if self._bucket is not None:
            self._bucket.cancel()
            self._bucket = self._eraser = None

    def _wait_for_turn(self, replica: Leader | Follower | None, state: PartitionImage) -> Obstacle | None:
        """Return what still keeps a broker from reporting, although it has no record of the erasure. The leader must
        report first, no fetch may bring the records back, and the stamp must be stored."""
        if state.leader < 0 or not (isinstance(replica, Leader) or self._has_leader_reported(state)):
            return _waiting_for_leader(state)
        # A fetch response that the leader sent before it erased the records may still be on its way.
        if replica is not None and replica.log.end < self._awaited_end(replica, state):
            return Obstacle(ObstacleKind.BEHIND, f"has copied the log only up to offset {replica.log.end}")
        if not self._stamps.raise_to(self._partition, ErasureStamp(state.leader_epoch, self._erasures.number)):
            return working("is storing that it has no erased records")
        return None


def _waiting_for_leader(state: PartitionImage) -> Obstacle:
    if state.leader < 0:
        return Obstacle(ObstacleKind.NO_LEADER, "waits until the partition has a leader")
    return working(f"waits for the leader, broker {state.leader}")
