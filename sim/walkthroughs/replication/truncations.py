"""These walkthroughs let a real follower truncate or empty its log while its disk fails or its leader's log is odd."""

from functools import partial
from typing import Any, Final

from odradek.core.base.notes import LOG_QUARANTINED, REPLICA_COPIED_AGAIN
from odradek.core.errors import ErrorCode
from odradek.core.records import thin
from odradek.core.records.batch import HEADER_BYTES
from odradek.core.records.build import Record, build
from odradek.core.types import TopicPartition
from odradek.core.wire.fetch import FetchRequest
from odradek.core.wire.log_dirs import AssignReplicasToDirsRequest, AssignReplicasToDirsResponse
from odradek.sim.walkthroughs.kafka_numbers import CONSUMER, NO_EPOCH
from odradek.sim.walkthroughs.replication.disk_faults import delay_file, make_unreadable
from odradek.sim.walkthroughs.replication.partition_follower import LEADER, RECORDS_PER_BATCH, FollowedTopic
from odradek.sim.walkthroughs.replication.peers import HOST, SOON_MS, in_turn
from odradek.sim.walkthroughs.replication.scripted_controller import TOPIC_ID, ScriptedController, partition_change
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    batch_of,
    fetch_response,
    message,
    metadata_fetch,
    result_of,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

SMALL_SEGMENTS: Final = {"log.segment.bytes": 1024, "log.index.interval.bytes": 300, "replica.fetch.backoff.ms": 20}
SLOW_READ_MS: Final = 3000
COLD_BATCHES: Final = 28
"""This many batches fill more than two of the small segments."""
SEARCH_WORK_MAX: Final = 5000
"""A follower searches about this many compacted records for one response."""


class ColdFollower(FollowedTopic):
    """A restarted follower whose partition 0 has several segments. It must read the disk to find a batch in them."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox, SMALL_SEGMENTS)
        accepted = message(AssignReplicasToDirsResponse, topic_id=TOPIC_ID)
        self.handlers[AssignReplicasToDirsRequest] = lambda request: request.respond(accepted)
        self.append(0, COLD_BATCHES)
        self.synchronize()
        self.node.restart()
        self.node.settle()
        self.host = self.node.host
        replica = self.node.running[HOST].broker.replicas.by_partition[TopicPartition(TOPIC_ID, 0)]
        first, second, *_ = replica.log.segments
        self.first_file = first.file
        self.second_file = second.file
        self.shared_end = second.base + RECORDS_PER_BATCH * self.rng.randint(1, 2)
        """An offset in the second segment that its index does not have."""

    def diverge(self, unclean: bool = False) -> None:
        """Elect a leader whose log ends at `shared_end`, and let it report that to the follower."""
        self.elect(unclean=unclean)
        self.logs[0].truncate(self.shared_end)
        self.serve()  # This fetch is of the earlier epoch.
        self.serve()

    def expect_recovery(self, copies: int) -> None:
        """The follower must get the leader's log, and have copied a damaged log this often."""
        self.append(0, batches=2)
        self.committed[0] = self.logs[0].end
        self.synchronize()
        counts = [len(self.node.logged(line)) for line in (LOG_QUARANTINED, REPLICA_COPIED_AGAIN)]
        self.sandbox.expect("the quarantined logs, and those that were copied again", counts, [copies, copies])


def _index_is_not_needed(sandbox: Sandbox, *, unclean: bool) -> None:
    """An unreadable index keeps a follower neither from truncating, nor from setting the truncated records aside."""
    topic = ColdFollower(sandbox)
    truncated = topic.logs[0].read(topic.shared_end)
    make_unreadable(topic.host, ".index")
    topic.diverge(unclean)
    topic.expect_recovery(copies=0)
    saved = [topic.host.disk.read(loss.file, 0, loss.size) for loss in topic.losses()[0]]
    sandbox.expect("the records that were set aside", saved, [truncated] if unclean else [])


def _unreadable_segment_is_copied_again(sandbox: Sandbox) -> None:
    """A follower that cannot read the segment which it must truncate copies the whole log again."""
    topic = ColdFollower(sandbox)
    make_unreadable(topic.host, topic.second_file)
    topic.diverge()
    topic.expect_recovery(copies=1)


def _late_read_truncates_nothing(sandbox: Sandbox) -> None:
    """A truncation is dropped if a leader with the whole log is elected while the follower looks for the offset."""
    topic = ColdFollower(sandbox)
    log = topic.logs[0]
    untruncated = log.batches
    delay_file(topic.host, topic.second_file, SLOW_READ_MS)
    topic.diverge()
    log.batches = untruncated
    topic.elect()
    topic.synchronize()
    sandbox.sleep(SLOW_READ_MS)
    sandbox.require(topic.serve() and topic.serve(), "a follower truncates its log for a leader that was replaced")
    topic.expect_recovery(copies=0)


def _late_read_spares_the_new_copy(sandbox: Sandbox, *, unclean: bool) -> None:
    """A truncation is also dropped if a consumer finds damage meanwhile, and the log is copied again."""
    topic = ColdFollower(sandbox)
    topic.committed[0] = RECORDS_PER_BATCH
    topic.serve()
    delay_file(topic.host, topic.second_file, SLOW_READ_MS)
    topic.diverge(unclean)
    make_unreadable(topic.host, topic.first_file)
    topic.client.expect(
        metadata_fetch(CONSUMER, topic.epoch, offset=0, last_epoch=NO_EPOCH, topic_id=TOPIC_ID),
        ErrorCode.KAFKA_STORAGE_ERROR,
    )
    for _ in range(4):
        topic.serve()
    sandbox.sleep(SLOW_READ_MS)
    topic.expect_recovery(copies=1)


def truncation_survives_bad_reads(sandbox: Sandbox) -> None:
    """A follower gets its leader's log although the reads that a truncation needs fail, or end late."""
    in_turn(
        sandbox,
        partial(_index_is_not_needed, unclean=False),
        partial(_index_is_not_needed, unclean=True),
        _unreadable_segment_is_copied_again,
        _late_read_truncates_nothing,
        partial(_late_read_spares_the_new_copy, unclean=False),
        partial(_late_read_spares_the_new_copy, unclean=True),
    )


class SinglePartition(ScriptedController):
    """A partition that the real broker follows from outside the ISR. The script writes each response of its leader."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox, {"log.segment.delete.delay.ms": 0}, {"full_retry_ms": 1000})
        self.leader = self.brokers[LEADER]
        self.create_topic(LEADER)
        self.commit(partition_change(isr=(LEADER,)))

    def batch(self, first: int, end: int) -> bytes:
        return batch_of([b"value"] * (end - first), first, epoch=0, now_ms=self.sandbox.now_ms)

    def respond(self, **fields: Any) -> int:
        """Respond to a fetch, and return the offset of the next one."""
        self.leader.take(FetchRequest).respond(fetch_response(LEADER, epoch=0, topic_id=TOPIC_ID, **fields))
        self.sandbox.sleep(SOON_MS)
        return int(result_of(self.leader.peek(FetchRequest).body).fetch_offset)

    def expect_offset(self, offset: int, after: str, **fields: Any) -> None:
        self.sandbox.expect(f"the fetch offset after {after}", self.respond(**fields), offset)

    def consume(self, offset: int) -> tuple[int, int, bytes]:
        """Return the log start offset, the high watermark and the records that a consumer gets from the follower."""
        result = result_of(
            self.client.expect(metadata_fetch(CONSUMER, epoch=0, offset=offset, last_epoch=NO_EPOCH, topic_id=TOPIC_ID))
        )
        return result.log_start_offset, result.high_watermark, bytes(result.records)


def _with_wrong_crc(batch: bytes | bytearray) -> bytes:
    crc_at = 17
    damaged = bytearray(batch)
    damaged[crc_at] ^= 1
    return bytes(damaged)


def _log_begins_inside_a_batch(sandbox: Sandbox) -> None:
    """An empty log moves to the leader's log start offset, even backwards. If that offset lies inside a batch, the
    follower takes the whole batch. It never fetches deleted offsets because such a batch could not be appended."""
    partition = SinglePartition(sandbox)
    first, end = 4, 10  # The leader's first batch has these offsets.
    start = sandbox.rng.randint(first + 1, end - 1)
    partition.node.watch.damaged()  # A leader's log start offset goes back only after a loss.
    # The empty log follows each log start offset that the leader reports, but not an unknown one.
    for reported, offset in ((20, 20), (-1, 20), (0, 0), (start, start)):
        error = ErrorCode.OFFSET_OUT_OF_RANGE
        partition.expect_offset(offset, f"the log start offset {reported}", error_code=error, log_start_offset=reported)
    # The follower stays at that offset until it gets the batch around it intact.
    batch = partition.batch(first, end)
    for what, data in (("a wrong CRC", _with_wrong_crc(batch)), ("a part of a header", batch[: HEADER_BYTES // 2])):
        partition.expect_offset(start, what, records=data, log_start_offset=start, high_watermark=start)
    partition.expect_offset(end, "a whole batch", records=batch, log_start_offset=start, high_watermark=end)
    sandbox.expect("the follower's log", partition.consume(start), (start, end, batch))

    # When all of its records are deleted, it takes a first batch that overlaps them.
    later_end = end + 4
    batch = partition.batch(end - 2, later_end)
    offsets = (partition.respond(records=batch, log_start_offset=end, high_watermark=later_end) for _ in range(2))
    sandbox.require(
        later_end in offsets, "a follower does not replace its deleted records with the leader's first batch"
    )
    sandbox.expect("the replaced log", partition.consume(end), (end, later_end, batch))


def _full_follower_requests_nothing(sandbox: Sandbox) -> None:
    """A follower stays at its log start offset if the batch around that offset does not fit on its disk. It requests no
    bytes until there is space."""
    partition = SinglePartition(sandbox)
    host = partition.node.host
    first, start, end = 4, 6, 2000  # The log start offset lies inside of a large batch.
    partition.expect_offset(start, "a deletion", error_code=ErrorCode.OFFSET_OUT_OF_RANGE, log_start_offset=start)
    batch = partition.batch(first, end)

    def requests_bytes() -> bool:
        partition.expect_offset(start, "a full disk", log_start_offset=start, high_watermark=start)
        return bool(result_of(partition.leader.peek(FetchRequest).body).partition_max_bytes)

    # Only half of the batch fits, so the follower requests no bytes until the disk has space again.
    host.disk.capacity = host.disk.used + len(batch) // 2
    partition.expect_offset(
        start, "a batch that did not fit", records=batch, log_start_offset=start, high_watermark=start
    )
    sandbox.require(not requests_bytes(), "a follower with a full disk requests records")
    host.disk.capacity = host.capacity
    sandbox.eventually("whether a follower with space requests records", requests_bytes)
    partition.expect_offset(end, "a batch that fits", records=batch, log_start_offset=start, high_watermark=end)


def _tombstones(first: int, count: int) -> bytes:
    """Build a compacted batch that has lost its last record, and whose `count` tombstones have not expired."""
    records = [Record(offset, 0, b"key", None) for offset in range(first, first + count)]
    return bytes(build(records, base_offset=first, last_offset=first + count, leader_epoch=0, delete_horizon=1))


def _compacted_batches_are_checked(sandbox: Sandbox) -> None:
    """A follower believes a batch that stands for compacted offsets only if its CRC is right. It searches many
    compacted records for expired tombstones over several fetches, so that the node does not stall."""
    partition = SinglePartition(sandbox)
    partition.expect_offset(4, "records", records=partition.batch(first=0, end=4), high_watermark=4)
    # An empty batch that overlaps the log moves its end, but only with the right CRC.
    overlapping = bytes(thin.filler(2, 8, 0, purged=False))
    partition.expect_offset(4, "a damaged empty batch", records=_with_wrong_crc(overlapping))
    partition.expect_offset(8, "an empty batch", records=overlapping)
    partition.expect_offset(8, "damage", records=_with_wrong_crc(thin.filler(8, 10, 0, purged=True)))
    # One batch uses up the work for a response, so the batch after it must be sent again.
    last_first = 8 + SEARCH_WORK_MAX + 1
    last = _tombstones(last_first, count=1)
    end = last_first + 2
    partition.expect_offset(last_first, "many tombstones", records=_tombstones(first=8, count=SEARCH_WORK_MAX) + last)
    partition.expect_offset(end, "the last tombstone", records=last)
    partition.expect_none(AssignReplicasToDirsRequest)
    # A follower that may have missed an expired tombstone does not go on, and reports its log as lost.
    partition.expect_offset(end, "an expired tombstone", records=bytes(thin.filler(end, end + 9, 0, purged=True)))
    partition.take(AssignReplicasToDirsRequest, SOON_MS)


def follower_crosses_deleted_records(sandbox: Sandbox) -> None:
    """A follower continues at the right offset where its leader has deleted or compacted records."""
    in_turn(sandbox, _log_begins_inside_a_batch, _full_follower_requests_nothing, _compacted_batches_are_checked)
