"""This module lists a planted bug for each walkthrough, and for the checkers that watch all walkthroughs.

Invariant: the plan of such a bug plays one walkthrough, and nothing else.
"""

from typing import Final

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.workloads.walkthroughs import NAME, walkthrough_plan


def _bug(name: str, walkthrough: str, what: str, module: str, old: str, new: str, rule: str = "") -> Canary:
    """Describe a bug that replaces `old` with `new` in a module. It breaks `rule`, by default the walkthrough's own."""
    edit = Edit(f"odradek.core.{module}", old, new)
    rules = (rule or walkthrough,)
    return Canary(name, what, rules, list, lambda plan: walkthrough_plan(walkthrough, plan.seed), 1, (NAME,), edit)


MIRROR, MIRRORED = "features.mirroring.client.", "features.mirroring.broker."
SHARES, GROUPS, TIERING = "features.share_partitions.", "features.groups.", "features.tiering."

# fmt: off
WALKTHROUGH_CANARIES: Final = (
    _bug("WM1", "MirrorCopiesRecords", "the log start is not copied", MIRROR + "flow",
         "max(copy.source_start, partition.log_start_offset)", "copy.source_start"),
    _bug("WM2", "MirrorReportsProgress", "an idle copy seems to lag", MIRROR + "copies",
         "self.copied >= self.source_end", "self.copied > self.source_end"),
    _bug("WM3", "MirrorFollowsTopics", "excluded topics are copied", MIRROR + "state",
         "return wanted and not", "return wanted or not"),
    _bug("WM4", "MirrorCopiesSettings", "inherited settings of the disk are copied", MIRROR + "settings",
         "and not own", "and False"),
    _bug("WM5", "MirrorCopiesOffsets", "a group that has consumed at the target is moved back", MIRROR + "groups",
         "and not here.joined", ""),
    _bug("WM6", "MirrorCopiesShareGroups", "a share group skips its unfinished records", MIRROR + "groups",
         "mark.lag == 0", "mark.lag >= 0"),
    _bug("WM7", "NewerMirrorTakesOver", "a fenced mirror retries for ever", MIRROR + "topics",
         "mirror.generation > topic.generation", "False"),
    _bug("WM8", "MirrorStopsAtDivergence", "a copy goes on after its source was truncated", MIRROR + "joining",
         "if cut != NO_OFFSET", "if False"),
    _bug("WM9", "MirrorCopiesAnew", "a copy waits for records that the source has deleted", MIRROR + "joining",
         "(copy.is_empty or copy.out_of_range)", "copy.is_empty"),
    _bug("WM10", "MirrorMissesNoTombstone", "gaps are not noticed", MIRROR + "copies", "holes = True", "pass"),
    _bug("WM11", "CopyRefusesChanges", "any client may change a copy", "requests.mirror_guard",
         "call.client_id not in CLIENT_IDS", "False"),
    _bug("WM12", "PromotionWaits", "a promotion does not wait for a quiet source", MIRROR + "promotion",
         ">= self.plan.quiet_ms * MS", ">= 0"),
    _bug("WM13", "PromotionCompares", "the last batch is not compared", MIRROR + "last_batches",
         "found.append(partition)", "pass"),
    _bug("WM14", "PromotionCopiesTheRest", "a promotion copies no settings", MIRROR + "promotion",
         "yield from self._write_settings(names)", "pass"),
    _bug("WM15", "PromotionRenewsOffsets", "copied offsets expire soon after a promotion", MIRROR + "groups",
         "if renew and", "if False and"),
    _bug("WM16", "ForcedPromotionAborts", "a forced promotion commits open transactions", MIRRORED + "sealing",
         "producer.epoch, False", "producer.epoch, True"),
    _bug("WM17", "LateMirrorIsFenced", "an older mirror may append", MIRRORED + "appending",
         "generation != known.generation", "False"),
    _bug("WM18", "MirrorCopiesOffsets", "an offset is committed beyond the copy", MIRROR + "groups",
         "), copied[partition]),", "), copied[partition] + 1),", "OffsetsWithinCopy"),
    _bug("WM19", "MirrorCopiesSettings", "settings are written to the source", MIRROR + "topics",
         "change_values(state.target", "change_values(state.source", "MirrorOnlyReadsSource"),

    _bug("WQ1", "RecordsFollowTheirLife", "a delivery that a fail-over interrupts is counted", SHARES + "in_flight",
         "span.count - 1", "span.count"),
    _bug("WQ2", "LocksLastAsConfigured", "a renewal has no effect", SHARES + "in_flight",
         "kind == RENEW:\n                    span.due = due", "kind == RENEW:\n                    pass"),
    _bug("WQ3", "FailingRecordIsIsolated", "portions are halved one delivery late", SHARES + "in_flight",
         "span.count - half + 1", "span.count - half"),
    _bug("WQ4", "GroupBeginsAsConfigured", "by_duration looks into the future", SHARES + "partition",
         "now.wall - age_ms", "now.wall + age_ms"),
    _bug("WQ5", "RemovedRecordsAreSkipped", "aborted records are delivered", SHARES + "reading",
         " and not is_aborted", ""),
    _bug("WQ6", "DeadLettersDescribeRecords", "a letter has another record's value", SHARES + "dead_letters",
         "originals.get(dead.offset)", "originals.get(dead.offset + 1)"),
    _bug("WQ7", "DeadLettersAreRetried", "a letter is not written again", SHARES + "dead_letters",
         "now.mono + RETRY_MS * MS", "now.mono + RETRY_MS * MS * MS"),
    _bug("WQ8", "ResetDeliversAgain", "a group with members can be reset", GROUPS + "share.provision",
         "if group.members:\n            raise", "if False:\n            raise"),
    _bug("WQ9", "QueueKeepsItsBounds", "one lock too many", SHARES + "partition", "fresh = locks", "fresh = 1 + locks"),
    _bug("WQ10", "WorkersSharePartitions", "no two workers share a partition", GROUPS + "share.assignor",
         "-(-len(previous) // len(partitions))", "1"),
    _bug("WQ11", "FailingRecordIsIsolated", "the state of a share partition is written for ever", SHARES + "partition",
         "self.dirty |= bool(result.error_code)", "self.dirty, self.retry_at = True, now.mono + 90 * MS", "WorkEnds"),

    _bug("WG1", "GroupPassesItsStates", "the assignment interval is ignored", GROUPS + "consumer.targets",
         " and not epochs.delay_ms(draft.ctx, group)", ""),
    _bug("WG2", "MembersAreRemovedOnTime", "a member gets twice its time to revoke", GROUPS + "epochs",
         "member.metadata.rebalance_timeout_ms", "2 * member.metadata.rebalance_timeout_ms"),
    _bug("WG3", "StaticMemberTakesOver", "a running static member is replaced", GROUPS + "epochs",
         "holder.epoch != PAUSED and", "False and"),
    _bug("WG4", "AssignorsBalance", "assignors ignore the previous owners", GROUPS + "consumer.targets",
         "rack_id, member.target", "rack_id, {}"),
    _bug("WG5", "AssignorsPreferRacks", "assignors ignore racks", GROUPS + "consumer.targets",
         "member.metadata.rack_id", "None"),
    _bug("WG6", "SubscriptionsFollowTopics", "an expression matches a prefix", GROUPS + "consumer.regexes",
         "matches(name)", "matches(name[:5])"),
    _bug("WG7", "ProtocolChangesByPolicy", "each policy allows an upgrade", GROUPS + "consumer.migration",
         '(direction, "bidirectional")', '(direction, "bidirectional") or direction == "upgrade"'),
    _bug("WG8", "HistoryMeasuresStandstills", "a standstill begins when the session expires", GROUPS + "events",
         'at - fields.get("silent_ms", 0)', "at"),
    _bug("WG9", "OffsetsExpireOnTime", "an offset expires under an open transaction", GROUPS + "expiry",
         " and where not in pending", ""),
    _bug("WG10", "DeletedOffsetsStayDeleted", "offsets of a subscribed topic can be deleted", GROUPS + "commits",
         "ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC", "ErrorCode.NONE"),
    _bug("WG11", "GroupKeepsItsBounds", "a group has no maximum size", GROUPS + "epochs",
         "min(settings.max_size", "max(settings.max_size"),
    _bug("WG12", "StreamsGroupPreparesTopics", "topics that do not fit are accepted", GROUPS + "streams.topology",
         "if why is not None:\n        return TopicLayout", "if False:\n        return TopicLayout"),
    _bug("WG13", "StreamsTasksAreBalanced", "a standby is missing", GROUPS + "streams.assignor",
         "while len(hosts) <= copies", "while len(hosts) < copies"),
    _bug("WG14", "StreamsTasksFollowState", "the oldest state is preferred", GROUPS + "streams.assignor",
         "(-offset, index)", "(offset, index)"),
    _bug("WG15", "StreamsGroupInformsMembers", "members keep outdated endpoints", GROUPS + "streams.responses",
         "if outdated or request", "if request"),

    _bug("WT1", "UploadsHappenOnTime", "the upload interval is ignored", TIERING + "leader",
         " <= now.mono - self._waits_since", ""),
    _bug("WT2", "ClientsNoticeNoTiering", "a search misses an equal timestamp", TIERING + "lookup",
         "entry.max_time >= time", "entry.max_time > time"),
    _bug("WT3", "RetentionCoversBothTiers", "retention by size ignores local bytes", TIERING + "leader",
         " - untiered_bytes(log)", ""),
    _bug("WT4", "LocalRetentionCountsAge", "a future timestamp keeps a log on disk (KAFKA-20609)", "log.tier",
         "if segment.max_time <= now", "if True"),
    _bug("WT5", "TieringSwitchesSafely", "uploads cannot be paused", TIERING + "leader",
         " or self.config.remote_log_copy_disable", ""),
    _bug("WT6", "BucketOutageLosesNothing", "a lasting failure is not reported", TIERING + "bucket_health",
         "began if before is None else before.since", "began"),
    _bug("WT7", "LostObjectsAreReported", "the report of a loss never ends", TIERING + "losses",
         "self.ranges = before + after", "pass"),
    _bug("WT8", "UnconfirmedRecordsStay", "a lost object is not uploaded again", TIERING + "repair",
         "return is_same", "return False"),
    _bug("WT9", "NewReplicaCopiesLocalPart", "a new replica forgets uploaded producers", TIERING + "seeding",
         "log.producers.adopt(producer_id, state)", "pass"),
    _bug("WT10", "DescriptionIsCurrent", "the described end is the log start", TIERING + "description",
         "pack(*partition, start, high_watermark)", "pack(*partition, start, start)"),
    _bug("WT11", "DisputedBucketIsKept", "a copy of the cluster is not noticed", TIERING + "rivals",
         " or self._is_foreign(text)", ""),
    _bug("WT12", "ClustersShareABucket", "the remains of failed uploads stay for ever", TIERING + "janitor",
         "if now.mono >= self._scan_at", "if False"),
    _bug("WT13", "TransfersKeepTheirBounds", "uploads ignore their rate", TIERING + "service",
         "limit(config.remote_log_manager_copy_max", "limit(config.remote_log_manager_fetch_max"),
)
# fmt: on
