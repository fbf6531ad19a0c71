"""These planted bugs are for the walkthroughs about the requests that write, read and describe topics."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WR1", "BatchHeadersAreChecked", "a batch of the largest size is rejected", "records.validate",
        "or size > rules.max_message_bytes", "or size >= rules.max_message_bytes"),
    bug("WR2", "MalformedRecordsAreRejected", "a wrong max timestamp is stored", "records.validate",
        "walk.done and header[7] + walk.delta_max == header[8]", "walk.done"),
    bug("WR3", "TopicSettingsJudgeRecords", "the oldest allowed record is at fault", "records.validate",
        "if age > rules.before_max_ms", "if age >= rules.before_max_ms"),
    bug("WR4", "CompressedBatchesAreChecked", "one gzip member too many", "records.compress",
        "range(GZIP_MEMBERS_MAX)", "range(GZIP_MEMBERS_MAX + 1)"),
    bug("WR5", "TopicsConvertCodecs", "the compression level is ignored", "records.validate",
        "rules.target, rules.level,", "rules.target, None,"),
    bug("WR6", "ConnectionsKeepTheirOrder", "a request overtakes earlier ones", "requests.dispatch",
        "not follows_same_api and session.must_wait(call, beside)", "False"),
    bug("WR7", "ProducesWaitAsRequested", "producers share one timeout", "requests.produce_run",
        "body.acks != self.acks or body.timeout_ms != self.timeout_ms", "False"),
    bug("WR8", "FetchesReturnTheLog", "each partition may exceed the limits", "requests.fetch", "taken == 0", "True"),
    bug("WR9", "FetchesWaitForTheirBytes", "a wide fetch misses new records", "requests.wide_fetch",
        "leader.listeners[self] = None", "pass"),
    bug("WR10", "FetchSessionsAreBounded", "one partition starves the others", "requests.fetch",
        "self.session.served(key)", "pass"),
    bug("WR11", "OffsetsDescribeTheLog", "an offset always has the first epoch", "requests.offsets",
        "result.leader_epoch = epoch", "result.leader_epoch = 0"),
    bug("WR12", "TopicsAreDescribed", "a page skips the rest of a topic", "requests.metadata",
        "name >= cursor.topic_name", "name > cursor.topic_name"),
    bug("WR13", "TopicsAreCreatedOnDemand", "a topic is created against the client's will", "requests.metadata",
        "call.version < 4 or", "call.version <= 4 or"),
    bug("WR14", "LongWorkTakesTurns", "a computation never pauses", "base.work", "while self.left > 0:", "while True:"),
    bug("WR15", "LongListsAreServedInPieces", "a duplicate is dropped", "requests.pieces",
        "len(duplicates) < 2", "len(duplicates) < 1"),
    bug("WR16", "OverloadSlowsClientsDown", "a connection is resumed late", "connections.session",
        "len(self.calls) * 2 > self", "len(self.calls) * 2 >= self"),
    bug("WR17", "RequestsWaitForOtherBrokers", "the client's timeout is ignored", "requests.committing",
        "min(timeout_ms, COMMIT_WAIT_MS)", "COMMIT_WAIT_MS"),
    bug("WR18", "AdvertisedVersionsAreServed", "a version that is not advertised is served", "requests.serving",
        "range(lowest, highest + 1)", "range(lowest, highest + 2)"),
    bug("WR19", "MalformedFramesCloseConnections", "a tag may be repeated", "wire.reading",
        "if tag <= last:", "if tag < last:"),
    bug("WR20", "OldRecordsAreReadBeforeSending", "nothing is read ahead", "requests.fetch",
        "self._read_ahead()", "pass"),
    bug("WR21", "UnusualRecordsSurviveCompaction", "compaction changes the log append time",
        "records.thin", "if header.attributes & LOG_APPEND_BIT", "if False"),
    bug("WR22", "SchemaChecksHaveNoLoopholes", "a producer of invalid records can fill the queue of lookups",
        "features.schema_validation.lookups", "QUEUED_MAX if urgent else", "QUEUED_MAX if True else"),
    bug("WR23", "PointlessWaitsEndAtOnce", "a request waits for the commit of a deleted topic",
        "requests.committing", "self.reached(index, out)", "pass"),
    bug("WR24", "OffsetsDescribeTheBucket", "the last uploaded offset is one too high",
        "requests.offsets", "tier.end - 1", "tier.end"),
    bug("WR25", "OneRecordWakesEveryGroup", "a deferred wake-up is dropped",
        "kernel.broker", "RETURN_WORK, action)", "RETURN_WORK, lambda now, out: None)"),
)
# fmt: on
