"""These planted bugs are for the walkthroughs about tiered storage."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

TIERING: Final = "features.tiering."

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WT1", "UploadsHappenOnTime", "the upload interval is ignored", TIERING + "leader",
        " <= now.mono - self._waits_since", ""),
    bug("WT2", "ClientsNoticeNoTiering", "a search misses an equal timestamp", TIERING + "lookup",
        "entry.max_time >= time", "entry.max_time > time"),
    bug("WT3", "RetentionCoversBothTiers", "retention by size ignores local bytes", TIERING + "leader",
        " - untiered_bytes(log)", ""),
    bug("WT4", "LocalRetentionCountsAge", "a future timestamp keeps a log on disk (KAFKA-20609)", "log.tier",
        "if segment.max_time <= now", "if True"),
    bug("WT5", "TieringSwitchesSafely", "uploads cannot be paused", TIERING + "leader",
        " or self.config.remote_log_copy_disable", ""),
    bug("WT6", "BucketOutageLosesNothing", "a lasting failure is not reported", TIERING + "bucket_health",
        "began if before is None else before.since", "began"),
    bug("WT7", "LostObjectsAreReported", "the report of a loss never ends", TIERING + "losses",
        "self.ranges = before + after", "pass"),
    bug("WT8", "UnconfirmedRecordsStay", "a lost object is not uploaded again", TIERING + "repair",
        "return is_same", "return False"),
    bug("WT9", "NewReplicaCopiesLocalPart", "a new replica forgets uploaded producers", TIERING + "seeding",
        "log.producers.adopt(producer_id, state)", "pass"),
    bug("WT10", "DescriptionIsCurrent", "the described end is the log start", TIERING + "description",
        "pack(*partition, start, high_watermark)", "pack(*partition, start, start)"),
    bug("WT11", "DisputedBucketIsKept", "a copy of the cluster is not noticed", TIERING + "rivals",
        " or self._is_foreign(text)", ""),
    bug("WT12", "ClustersShareABucket", "the remains of failed uploads stay for ever", TIERING + "janitor",
        "if now.mono >= self._scan_at", "if False"),
    bug("WT13", "TransfersKeepTheirBounds", "uploads ignore their rate", TIERING + "service",
        "limit(config.remote_log_manager_copy_max", "limit(config.remote_log_manager_fetch_max"),
    bug("WT14", "RemoteReadsFollowModel", "a remote fetch lists no aborted transaction", TIERING + "reading",
        "if txn.first < upto and txn.marker >= first", "if False"),
    bug("WT15", "CacheSavesDownloads", "deleted records stay in the cache", TIERING + "cache_cleaner",
        " or chunk.entry.next <= tier.start", ""),
    bug("WT16", "CacheSavesDownloads", "the cache of an earlier process stays", TIERING + "service",
        "self.cache.remove_leftovers(out)", "pass"),
    bug("WT17", "SettingsDecideUploads", "the lag in bytes must be exceeded", TIERING + "leader",
        "0 < size <= sum(", "0 < size < sum("),
    bug("WT18", "SettingsDecideUploads", "retention keeps one segment too many", TIERING + "leader",
        "entry.size > position", "entry.size >= position"),
    bug("WT19", "BacklogIsReported", "uploads yield on a full disk", TIERING + "bucket_health",
        "return has_space and ", "return "),
    bug("WT20", "ReportsNameLostOffsets", "losses with different causes are joined", TIERING + "losses",
        " or left.why != right.why", ""),
    bug("WT21", "LocalRecordsRepairTheBucket", "one failed read is reported at once", TIERING + "evidence",
        "if is_lasting and ", "if "),
    bug("WT22", "LongListingsArePaged", "the janitor reads only one page", TIERING + "janitor",
        "if len(self._listed) >= LISTED_MAX", "if False"),
    bug("WT23", "RestoreGoesPastDamage", "a lost ABORT marker becomes a COMMIT", "offline.restore.holes",
        " and transaction.abort_offset is None", ""),
    bug("WT24", "DescriptionKeepsOneCopy", "the copies of deleted topics stay", TIERING + "describer",
        "return then is not None", "return True"),
    bug("WT25", "RecoveredQuorumFindsUploads", "an upload with a missing part is adopted", TIERING + "adoption",
        "if part not in self._stored", "if False"),
    bug("WT26", "ShortReplicaWaitsForTheBucket", "an elected replica drops its log on trust", TIERING + "service",
        "if not may_restart_at_tiered_end(log, now)", "if False"),
    bug("WT27", "InterruptedWorkLeavesNothing", "a proposal for an ended tier is accepted", TIERING + "controller",
        "if wanted.generation != old.generation", "if False"),
    bug("WT28", "RecoveredLeaderSearchesFirst", "uploads beyond the leader's log stay lost", TIERING + "adoption",
        "self._beyond_log or continues", "continues"),
)
# fmt: on
