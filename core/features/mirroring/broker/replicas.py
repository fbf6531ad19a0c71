"""This module applies the metadata of mirrored topics to their replicas on this node.

It closes their logs to producers, empties them after a reset, and seals them during a promotion. It also keeps the
mirror's last progress report for each partition.

Invariant: a log accepts no record from a client until its topic is PROMOTED. A log from before the last reset of its
partition is emptied before it gets a role.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.machine import Out
from odradek.core.controller.state.mirror_records import MirrorPartitionRecord, epochs_as
from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.broker import source_epochs
from odradek.core.features.mirroring.broker.checkpoints import MirrorCheckpoints
from odradek.core.features.mirroring.broker.refused_topics import RefusedTopics
from odradek.core.features.mirroring.broker.sealing import LogSeal
from odradek.core.log.partition.log import Log
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, NO_EPOCH, Now, Offset, TopicPartition, WallMs
from odradek.core.wire import mirrors as w
from odradek.core.wire.schema import INT32_MAX

if TYPE_CHECKING:
    from odradek.core.features.mirroring.broker.ports import MirroringServices

REFUSALS: Final = {
    w.MIRRORING: (
        ErrorCode.POLICY_VIOLATION,
        "the topic is a mirror, or is being restored: it takes records after `odradek mirror promote`, "
        "which ends the copying for good",
    ),
    w.PROMOTING: (ErrorCode.LEADER_NOT_AVAILABLE, "the topic is being promoted, try again"),
}
"""The error that a producer gets, by the state of the topic."""

SEALS_PER_STEP: Final = 100
BACKOFF: Final = ExponentialBackoff(first_ms=5, max_ms=500)

CHECKPOINTS_PER_RETENTION: Final = 8
CHECKPOINT_MS_MIN: Final = 100


class MirrorReport(NamedTuple):
    """The mirror's last progress report about a partition that was reset `resets` times."""

    resets: int
    source_end: Offset
    current_ms: WallMs
    problem: str
    at: WallMs
    """When the report arrived; -1 if the values come from the stored checkpoint."""


class MirroredReplicas:
    """The state of all mirrored replicas on one node. It exists from the node's first mirrored topic on."""

    __slots__ = ("_broker", "_left", "_pause_ms", "_reports", "_seals", "checkpoints", "refused_topics")

    def __init__(self, broker: MirroringServices) -> None:
        self._broker = broker
        self.checkpoints = MirrorCheckpoints(broker)
        self.refused_topics = RefusedTopics()
        self._reports: dict[TopicPartition, MirrorReport] = {}
        self._seals: dict[TopicPartition, LogSeal] = {}
        """The logs of topics in promotion that are not yet sealed (made final, with no open transaction), in the order
        in which `expire` works on them. The first `_left` of them have yet to get their turn in the current round."""
        self._left = 0
        self._pause_ms = BACKOFF.first_ms

    def stored(self, partition: TopicPartition) -> MirrorPartitionRecord:
        """The committed record of a partition of a mirrored topic."""
        return self._broker.metadata.image.mirrors.partition(partition)

    # The metadata ------------------------------------------------------------------------------------------------

    def prepare(self, partition: TopicPartition, log: Log, leader_epoch: int, now: Now, out: Out) -> None:
        """Prepare a mirrored log before its replica gets a role: close it to producers, and empty it if it predates the
        last reset."""
        stored, known = self.stored(partition), self._broker.replicas.by_partition.get(partition)
        log.mirrored = REFUSALS.get(self._broker.metadata.image.mirrors.topics[partition.topic_id].state)
        if (known is None or known.epoch != leader_epoch) and _predates_reset(log, stored, leader_epoch):
            if stored.resets:
                out.note("log of a mirror reset", log=log.name, end=log.end, start=stored.start_offset)
            log.reset(stored.start_offset, now, out)

    def assigned(self, replica: Leader | Follower, now: Now) -> None:
        """Handle a replica of a mirrored topic that has become leader or follower, or whose mirror metadata has
        changed.

        A leader drops an unsent or uncommitted checkpoint that is out of date. If the topic is being promoted, it
        begins to seal its log, that is, to make it final. A follower drops the state that only a leader needs.
        """
        partition, stored = replica.partition, self.stored(replica.partition)
        state = self._broker.metadata.image.mirrors.topics[partition.topic_id].state
        if isinstance(replica, Follower):
            replica.copied_before = stored.sealed_epoch if state == w.PROMOTED else INT32_MAX
            self.forget(partition)
            return
        wanted = self.checkpoints.wanted.get(partition)
        if wanted is not None and (wanted.leader_epoch, wanted.version) != (replica.epoch, stored.version):
            self.checkpoints.drop(partition)
        seal = self._seals.get(partition)
        if state != w.PROMOTING or stored.sealed_epoch >= 0:
            self._seals.pop(partition, None)
        elif partition not in self.checkpoints.wanted:
            if seal is None or seal.leader is not replica:
                self._seals[partition] = LogSeal(replica, stored.shares_ids)
            self._pause_ms = BACKOFF.first_ms
            self._broker.timers.set(self, now.mono)

    def forget(self, partition: TopicPartition) -> None:
        """Drop the checkpoint, the report and the seal of a partition that this node no longer leads."""
        self.checkpoints.drop(partition)
        self._reports.pop(partition, None)
        self._seals.pop(partition, None)

    def expire(self, now: Now, out: Out) -> None:
        """Continue to seal up to `SEALS_PER_STEP` logs, that is, to make them final for the promotion of their topics.
        After a round over all logs comes a pause, which doubles up to a limit while no log gets sealed."""
        self._left = self._left or len(self._seals)
        for partition in list(islice(self._seals, min(self._left, SEALS_PER_STEP))):
            seal = self._seals.pop(partition)
            if seal.advance(self._broker.store.committer, now, out):
                checkpoint = self.checkpoint(seal.leader)
                checkpoint.sealed, self._pause_ms = True, BACKOFF.first_ms
                self.checkpoints.want(checkpoint, now)
            else:
                self._seals[partition] = seal
        self._left = max(0, self._left - SEALS_PER_STEP) if self._seals else 0
        if self._seals:
            self._broker.timers.set(self, now.mono + (1 if self._left else self._pause_ms) * MS)
            self._pause_ms = self._pause_ms if self._left else BACKOFF.after(self._pause_ms)

    # Reports -----------------------------------------------------------------------------------------------------

    def report(self, leader: Leader, reported: w.MirrorAppend, now: Now) -> None:
        """Store the mirror's progress report. Values that the mirror does not know stay as they were."""
        stored, before = self.stored(leader.partition), self._report_of(leader.partition)
        # A time counts only for the copy that the mirror knows.
        current_ms = max(before.current_ms, reported.current_ms if reported.resets == stored.resets else -1)
        source_end = reported.source_end if reported.source_end >= 0 else before.source_end
        problem = reported.problem[: w.TEXT_MAX]
        self._reports[leader.partition] = MirrorReport(stored.resets, source_end, current_ms, problem, now.wall)
        compaction = leader.log.config.compaction
        if compaction is not None and current_ms >= 0:
            every = max(CHECKPOINT_MS_MIN, compaction.delete_retention_ms // CHECKPOINTS_PER_RETENTION)
            if stored.current_ms < 0 or current_ms - stored.current_ms >= every:
                self.checkpoints.want(self.checkpoint(leader), now)

    def _report_of(self, partition: TopicPartition) -> MirrorReport:
        stored, report = self.stored(partition), self._reports.get(partition)
        if report is not None and report.resets == stored.resets:
            return report
        return MirrorReport(stored.resets, stored.source_end, stored.current_ms, "", -1)

    def checkpoint(self, leader: Leader) -> w.MirrorCheckpoint:
        """Build a partition's next checkpoint from the stored one and the mirror's last report."""
        stored, report = self.stored(leader.partition), self._report_of(leader.partition)
        return w.MirrorCheckpoint(
            topic_id=leader.partition.topic_id,
            partition_index=leader.partition.partition,
            leader_epoch=leader.epoch,
            version=stored.version,
            source_epochs=epochs_as(w.SourceEpoch, stored.source_epochs),
            shares_ids=stored.shares_ids,
            source_end=report.source_end,
            current_ms=report.current_ms,
        )

    def status(self, leader: Leader) -> w.MirrorStatus:
        """Return a partition's offsets and the mirror's last report about it, as DescribeMirrors shows them."""
        stored, report, log = self.stored(leader.partition), self._report_of(leader.partition), leader.log
        return w.MirrorStatus(
            partition_index=leader.partition.partition,
            error_code=leader.failure or ErrorCode.NONE,
            resets=stored.resets,
            log_start_offset=log.earliest,
            end_offset=log.end,
            high_watermark=leader.high_watermark,
            last_stable_offset=log.last_stable_offset(leader.high_watermark),
            source_epoch=source_epochs.at_end(stored.source_epochs, leader),
            source_end=report.source_end,
            current_ms=report.current_ms,
            reported_ms=report.at,
            problem=report.problem,
            sealed=stored.sealed_epoch >= 0,
            compacted_end=log.cleaned.end,
        )


def _predates_reset(log: Log, stored: MirrorPartitionRecord, leader_epoch: int) -> bool:
    """Return whether a mirrored log is from before the last reset of its partition, when the mirror began to copy it
    anew.

    Normally the log's last leader epoch shows this. An empty log has no epoch, so its offsets are compared with the
    start offset of the reset. Retention may have emptied a newer log, whose offsets must not go back. For a damaged log
    the result is False: it is replicated again, or judged after its repair.
    """
    if log.quarantined or log.closed:
        return False
    if log.latest_epoch != NO_EPOCH:
        return log.latest_epoch < stored.reset_epoch
    just_reset = stored.resets > 0 and leader_epoch == stored.reset_epoch
    return log.end < stored.start_offset or (just_reset and log.start != stored.start_offset)
