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
    bug("WQ12", "ShareSessionsFollowModel", "each partition gets all of MaxRecords",
        SHARES + "fetch_handlers", "records -= sum(", "records -= 0 * sum("),
    bug("WQ13", "InvalidShareRequestsChangeNothing", "a renewal needs no IsRenewAck",
        SHARES + "fetch_handlers", "RENEW if may_renew else REJECT", "RENEW"),
    bug("WQ14", "DeliveriesStaySmall", "a range grows without memory",
        SHARES + "partition", "RECORD_BYTES * (batches.next - first)", "0"),
    bug("WQ15", "ShareFetchWaitsAsRequested", "MinBytes is ignored",
        SHARES + "fetch_handlers", "if left <= 1:", "if True:"),
    bug("WQ16", "WideSessionsDeliverEverything", "only the first page is woken",
        SHARES + "fetch_handlers", "self.registered.get(partition, 0)", "0"),
    bug("WQ17", "ShareCoordinatorOutageIsReported", "an outage looks like an empty queue",
        SHARES + "fetch_handlers", "self._report_withheld(now)", "pass"),
    bug("WQ18", "ShareStateFollowsModel", "a negative delivery count is stored",
        SHARES + "coordinator_shard", " and count >= 0", ""),
    bug("WQ19", "LostStateSkipsNoRecord", "new records at lost offsets are skipped",
        SHARES + "partition", "self.lost_from = epoch_end", "pass"),
    bug("WQ20", "RecordsWaitAsConfigured", "a pause that ended without workers begins again",
        SHARES + "partition", " and not pauses_are_over", ""),
    bug("WQ21", "RecordsWaitAsConfigured", "a young marker holds up old records",
        SHARES + "delivery_delay", " and not header.is_control", ""),
    bug("WQ22", "EveryFailureGetsOneLetter", "a rejection of the last delivery is blamed on the limit",
        SHARES + "dead_letters", "span.member == REJECTED or ", ""),
    bug("WQ23", "ShareMembersFollowModel", "a lost assignment is not sent again",
        GROUPS + "share.heartbeats", " or missed or ", " or "),
    bug("WQ24", "ShareOffsetsFollowModel", "the empty group id is accepted",
        SHARES + "offset_handlers", "Refused(ErrorCode.INVALID_GROUP_ID)", "Refused(ErrorCode.NONE)"),
    bug("WQ25", "QueueReadsTheBucket", "a download wakes no fetch", SHARES + "reading",
        "awaited.wait(self)", "pass"),
    bug("WQ26", "QueueChangesDuringReads", "a damaged value is copied into a letter", SHARES + "reading",
        "not (log.quarantined or checked.is_stale(log, read))", "True"),
    bug("WQ27", "ShareFetchLeavesRecordsOut", "a later abort hides a committed record", SHARES + "reading",
        " and ahead[-1][0] <= header.base_offset", ""),
    bug("WQ28", "LettersWaitForTheirTopic", "a rejected record can be accepted", SHARES + "in_flight",
        "spans[index].state == ACQUIRED", "True"),
    bug("WQ29", "ShareStateReplaysUpdates", "an update of an older snapshot is applied", SHARES + "states",
        " or before.snapshot_epoch != value.snapshot_epoch", ""),
)
# fmt: on
