"""These planted bugs are for the walkthroughs about share groups."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

SHARES: Final = "features.share_partitions."
GROUPS: Final = "features.groups."

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WQ1", "RecordsFollowTheirLife", "a delivery that a fail-over interrupts is counted", SHARES + "in_flight",
        "span.count - 1", "span.count"),
    bug("WQ2", "LocksLastAsConfigured", "a renewal has no effect", SHARES + "in_flight",
        "kind == RENEW:\n                    span.due = due", "kind == RENEW:\n                    pass"),
    bug("WQ3", "FailingRecordIsIsolated", "portions are halved one delivery late", SHARES + "in_flight",
        "span.count - half + 1", "span.count - half"),
    bug("WQ4", "GroupBeginsAsConfigured", "by_duration looks into the future", SHARES + "partition",
        "now.wall - age_ms", "now.wall + age_ms"),
    bug("WQ5", "RemovedRecordsAreSkipped", "aborted records are delivered", SHARES + "reading",
        " and not is_aborted", ""),
    bug("WQ6", "DeadLettersDescribeRecords", "a letter has another record's value", SHARES + "dead_letters",
        "originals.get(dead.offset)", "originals.get(dead.offset + 1)"),
    bug("WQ7", "DeadLettersAreRetried", "a letter is not written again", SHARES + "dead_letters",
        "now.mono + RETRY_MS * MS", "now.mono + RETRY_MS * MS * MS"),
    bug("WQ8", "ResetDeliversAgain", "a group with members can be reset", GROUPS + "share.provision",
        "if group.members:\n            raise", "if False:\n            raise"),
    bug("WQ9", "QueueKeepsItsBounds", "one lock too many", SHARES + "partition", "fresh = locks", "fresh = 1 + locks"),
    bug("WQ10", "WorkersSharePartitions", "no two workers share a partition", GROUPS + "share.assignor",
        "-(-len(previous) // len(partitions))", "1"),
    bug("WQ11", "FailingRecordIsIsolated", "the state of a share partition is written for ever", SHARES + "partition",
        "self.dirty |= bool(result.error_code)", "self.dirty, self.retry_at = True, now.mono + 90 * MS", "WorkEnds"),
)
# fmt: on
