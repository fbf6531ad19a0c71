"""These planted bugs are for the walkthroughs about logs on disk."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

COMPACTION: Final = "maintenance.compaction."

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WL1", "LogFollowsItsModel", "a batch that just fits begins a segment", "log.log",
        "segment.size + size > config", "segment.size + size >= config"),
    bug("WL2", "SegmentsCloseAndExpire", "retention keeps one segment too many", "log.retention",
        "excess >= segment.size", "excess > segment.size"),
    bug("WL3", "ReadsStayCheap", "a stored index is read, but not used", "log.reader",
        "segment.index.take(decoded[1])", "pass"),
    bug("WL4", "OvertakenReadsDoNoHarm", "a search goes on in a replaced segment", "log.lookup",
        "segment.revision > 0 and", "False and"),
    bug("WL5", "SyncsAreSharedAndTimely", "flush.messages syncs one record late", "log.commit",
        ">= config.flush_messages", "> config.flush_messages"),
    bug("WL6", "EveryCrashPointIsSafe", "recovery keeps the files of an unfinished compaction", "log.recovery",
        "elif spare:", "elif False:"),
    bug("WL7", "FullDiskRecovers", "a full disk takes records without headroom", "log.fullness",
        "if self.full and block:", "if False:"),
    bug("WL8", "FailedCallsStopTheNode", "recovery ignores that its marker stays", "log.recovery",
        "if isinstance(done, Fault):", "if False:"),
    bug("WL9", "TornTailsAreDropped", "a damaged length passes for a torn write", "log.torn_batch",
        "if search.found else", "if False else"),
    bug("WL10", "JournalDamageIsToldFromTears", "an outdated marker is trusted", "log.recovery",
        " and marker[0] == directory.journal_id", ""),
    bug("WL11", "ReadersFindDamage", "compaction copies a damaged batch", COMPACTION + "streams",
        "crc_of(data, at, end) != header.crc or ", ""),
    bug("WL12", "RecoveryFindsDamage", "recovery misses a shortened segment", "log.recovery",
        "if size < file.proven:", "if False:"),
    bug("WL13", "ScrubKeepsItsPace", "the scrub begins anew after a restart", "maintenance.scrub",
        " if name >= state.name", ""),
    bug("WL14", "CompactionKeepsWhatItMust", "the horizon of a tombstone moves (KAFKA-8522)", COMPACTION + "copying",
        "header.base_timestamp if header.has_delete_horizon else ", ""),
    bug("WL15", "CleanerRunsWhenDue", "a log is compacted at exactly its ratio", COMPACTION + "choice",
        "ratio > config.dirty_ratio", "ratio > config.dirty_ratio * 0.99"),
    bug("WL16", "DisturbedPassesLeaveNothing", "a pass outlives its settings", COMPACTION + "cleaner",
        "log.config.compaction == running.config", "True"),
    bug("WL17", "RepairSalvagesTheMost", "a batch inside a record is salvaged", "offline.salvage",
        "(last or goes_on) and ", ""),
    bug("WL18", "RepairEndsTransactions", "a marker with a damaged CRC is not restored", "offline.lost_markers",
        "difference.count(0) == 3", "False"),
    bug("WL19", "TruncationLeavesNoTrace", "truncated producers stay", "log.cutting",
        "    _roll_back_producers(log, to, now, out)", "    log.producers.clear_undo(to)"),
    bug("WL20", "RepairRespectsOtherNodes", "a repair trusts shortened metadata", "offline.survey",
        "if former_end.isdigit()", "if False"),
    bug("WL21", "QuarantineKeepsJournaledRecords", "only a file that was never synced is synced", "log.write_back",
        "journaled.synced.position < journaled.proven", "journaled.synced.position == 0"),
    bug("WL22", "LongestLogIsElected", "brokers report no log ends", "cluster.out_of_sync",
        "self._select_partitions(out)", "pass"),
    bug("WL23", "RepairCopiesFromReplicas", "a repair copies batches that a leader has replaced", "offline.completion",
        "confirmed_count = 0", "confirmed_count = len(batches)"),
)
# fmt: on
