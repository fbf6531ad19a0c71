"""This module keeps the batches of a partition that a replica may lack although its log goes beyond them, for the check
against the specification PartitionReplication. They were uploaded to the bucket, deleted, or compacted.

In that specification, a log still has these batches. So retention, DeleteRecords and compaction change nothing there.
The specifications LogStorage, Tiering and Compaction judge whether a removal is allowed.

Invariant: the sequence of removed batches only grows, and each of them was observed in the log of a replica.
"""

from collections.abc import Iterable, Sequence

from odradek.core.base.machine import Label
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import Tier
from odradek.sim.checkers.refinement.copies import Batches
from odradek.sim.checkers.refinement.partitions import PartitionWalk
from odradek.sim.checkers.refinement.replica_restarts import offsets_before_emptying
from odradek.sim.checkers.refinement.replicas import DiskFault, ObservedReplica
from odradek.specs.tla.values import Value


class Removed:
    """This class holds the removed batches of one partition, and decides whether they complete a replica's log."""

    def __init__(self) -> None:
        self.batches = Batches()
        self._is_needed = False
        """Whether some replica has had a log that lacks some of these batches."""

    def add_upload(self, tier: Tier, logs: Iterable[Batches]) -> None:
        """Add the batches of a committed upload. They are taken from a log that has the upload's last leader epoch at
        its end offset; all such logs are equal up to there."""
        known = self.batches
        if known.ends and tier.end <= known.ends[-1]:
            return
        for log in logs:
            count = log.at(tier.end)
            if log.has_end(tier.end, tier.epoch) and self._agrees(log.values, count):
                known.extend(log, count)
                return

    def observe(self, log: Log, labels: Sequence[Label], replica: ObservedReplica, walk: PartitionWalk) -> str:
        """Add what `replica` has removed from its log, after a step with these labels. Return why the specification
        does not describe the partition any more, or an empty string if it does."""
        copy = replica.copy.batches
        if (removed_end := max(log.start, log.cleaned.thinned_end)) and not log.quarantined:
            self._is_needed = True
            self.batches.is_compacted |= log.cleaned.thinned_end > 0
            if not self._agrees(copy.values, copy.at(removed_end)):
                return "a loss has reached removed records"
            self.batches.extend(copy, copy.at(removed_end))
        if not self._is_needed:
            return ""
        if walk.recovered_end >= 0:
            return "a recovered quorum may have forgotten removals"
        if log.quarantined or any(map(_is_quarantined, walk.replicas.values())):
            # Such a replica fetches from a local log start, and ReportDamage only describes a fetch from offset 0.
            return "a log with removed records was quarantined"
        if walk.losses.are_allowed and not self._is_held_by_leaders(walk):
            return "a loss has reached removed records"
        if log.end in walk.history.local_starts and not self._agrees(copy.values, len(copy.values)):
            # The leader cannot notice that, and the follower deletes these records when it gets the next response.
            return "a follower differs from its leader only in deleted records"
        emptied_again = offsets_before_emptying(labels)
        recovered_start = log.start if emptied_again is None else emptied_again.start
        if replica.crashes and recovered_start < replica.emptied_at_death:
            return "a crash undid the emptying of a log"
        return ""

    def _agrees(self, log: Sequence[Value], length: int) -> bool:
        """Return whether the first `length` batches of a log are the removed ones, as far as both reach. Two logs that
        have the same batch are equal up to there."""
        last = min(length, len(self.batches.values)) - 1
        return last < 0 or log[last] == self.batches.values[last]

    def _is_held_by_leaders(self, walk: PartitionWalk) -> bool:
        count = len(self.batches.values)
        leader = walk.replicas.get(walk.metadata.ctl["leader"])
        logs = [replica.copy.batches.values for replica in walk.replicas.values() if replica is leader or replica.leads]
        return all(len(log) >= count and self._agrees(log, count) for log in logs)


def _is_quarantined(replica: ObservedReplica) -> bool:
    return replica.state.phase == "damaged" or replica.disk_fault is DiskFault.QUARANTINE
