"""These walkthroughs check how a log grows and shrinks: rolling, DeleteRecords and retention."""

from typing import Final

from odradek.core.base.notes import SEGMENTS_DELETED
from odradek.core.effects import Append
from odradek.core.errors import ErrorCode
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import CHECK_MS, HOUR_MS, Ending, StorageCluster, tiny_limits
from odradek.sim.walkthroughs.storage.model import (
    BATCH_BYTES,
    MAX_TIMESTAMP,
    LogModel,
    append_together,
    batches_in,
    joined,
    new_log,
)

SEGMENT_MS: Final = 1000
NO_TIMESTAMP: Final = (-1,)
INDEX_ENTRY_BYTES: Final = 8


def log_follows_its_model(sandbox: Sandbox) -> None:
    """Under random appends, deletions and restarts, the files hold exactly the appended batches, in the segments that
    `segment.bytes` and `segment.ms` demand. Fetches, searches by time and producers equal the model, under any
    limits."""
    cluster = StorageCluster(sandbox)
    rng = sandbox.rng
    log = new_log(cluster, "events", 8, {"segment.ms": SEGMENT_MS, "index.interval.bytes": rng.choice((0, 200, 450))})
    log.segment_ms = SEGMENT_MS
    log.refuses(ErrorCode.RECORD_LIST_TOO_LARGE, log.new_batch(log.segment_bytes + 1))
    log.append(log.new_batch(log.segment_bytes))
    for ending in rng.sample(2 * list(Ending), 6):
        for _ in range(12):
            _append_near_a_bound(log)
        _read_at_random(log)
        _delete_at_random(log)
        _read_at_random(log)
        cluster.rest()
        log.check()
        cluster.reconfigure({}, limits=tiny_limits(sandbox))
        cluster.cycle(ending)
        _read_at_random(log)
        log.check()
    log.check_size()
    _delete_the_largest_timestamp(log)
    log.delete_before(log.end)
    cluster.rest()
    for _ in range(2):
        log.check()
        log.check_lookup(MAX_TIMESTAMP)
        cluster.cycle()
    log.append()
    log.check()


def _append_near_a_bound(log: LogModel) -> None:
    """Append a batch that often just fits into the active segment, by its size or its time, or just does not."""
    rng = log.sandbox.rng
    active = log.segments[-1]
    space = log.segment_bytes - len(joined(active))
    size = space + rng.randrange(2) if BATCH_BYTES <= space < 2 * BATCH_BYTES else BATCH_BYTES + rng.choice((0, 0, 30))
    first_ms = active[0].header.max_timestamp
    times = [first_ms + 50 * rng.randrange(-4, 12) for _ in range(rng.randint(1, 3))]
    if log.sandbox.happens(0.2):
        times[0] = first_ms + SEGMENT_MS + rng.randrange(2)
    producer = log.next_of(rng.randrange(3)) if log.sandbox.happens() else {}
    log.append(log.new_batch(size, tuple(times), **producer))


def _read_at_random(log: LogModel) -> None:
    rng = log.sandbox.rng
    records = log.records
    for record in rng.choices(records, k=4):
        log.check_fetch(record.offset, rng.choice((1, BATCH_BYTES, 2 * BATCH_BYTES - 1, 2 * BATCH_BYTES, 900, 5000)))
    for record in rng.choices(records, k=3):
        log.check_lookup(record.timestamp + rng.randrange(2))
    log.check_lookup(rng.choice((0, max(record.timestamp for record in records) + 1)))
    log.check_lookup(MAX_TIMESTAMP)


def _delete_at_random(log: LogModel) -> None:
    """Delete up to the border of a segment or beside it, and try the offsets outside of the log."""
    rng = log.sandbox.rng
    border = rng.choice(log.segments[:2])[-1].header.next_offset
    log.delete_before(min(border + rng.choice((-1, 0, 1)), log.end - 1))
    log.delete_before(rng.randint(0, log.start))
    log.cluster.client.refused(ErrorCode.OFFSET_OUT_OF_RANGE, messages.delete_records(log.partition, log.end + 1))
    for offset in (log.start - 1, log.end + 1):
        log.sandbox.expect(f"a fetch from offset {offset}", log.fetch(offset).error_code, ErrorCode.OFFSET_OUT_OF_RANGE)


def _delete_the_largest_timestamp(log: LogModel) -> None:
    """Delete, one by one, records that lie in one segment and whose timestamps mostly fall."""
    first = log.end
    top_ms = max(record.timestamp for record in log.records) + 10 * SEGMENT_MS
    for ages in ((0, 1), (2, 5, 3), (6, 4, 7)):
        log.append(log.new_batch(times=tuple(top_ms - age for age in ages)))
    for offset in range(first, log.end):
        log.delete_before(offset)
        log.check_lookup(MAX_TIMESTAMP)
        log.check_lookup(top_ms - 3)


def segments_close_and_expire(sandbox: Sandbox) -> None:
    """Retention removes whole segments, oldest first, exactly from its bounds of size and age on, and none with an
    open transaction. Their files stay for `file.delete.delay.ms`, or until the next start. A full index, jitter, and
    the age of a segment without timestamps close a segment."""
    cluster = StorageCluster(sandbox)
    _retain_by_size(new_log(cluster, "by-size", 2))
    _retain_by_age(new_log(cluster, "by-age", 1, {"retention.ms": HOUR_MS}))
    _delay_removals(new_log(cluster, "delayed", 1, {"file.delete.delay.ms": 1000}))
    _age_without_timestamps(new_log(cluster, "timeless", 9, {"segment.ms": HOUR_MS, "retention.ms": 2 * HOUR_MS}))
    _fill_indexes(cluster)
    _roll_with_jitter(cluster)


def _expect_retained(log: LogModel, dropped: int) -> None:
    """Expect that the next check of retention removes this many segments, and reports them."""
    gone = log.segments[:dropped]
    log.sandbox.sleep(CHECK_MS + 20)
    promised = []
    if gone:
        log.move_start(gone[-1][-1].header.next_offset)
        promised = [(dropped, log.start, sum(len(joined(segment)) for segment in gone))]
    reported = [(line["count"], line["start"], line["bytes"]) for line in log.cluster.new_lines(SEGMENTS_DELETED)]
    log.sandbox.expect(f"the deleted segments, the new start and the freed bytes of {log.label}", reported, promised)
    log.check()


def _retain_by_size(log: LogModel) -> None:
    log.fill(8)
    writer = log.new_transactional_producer()
    log.append(log.new_batch(**log.next_of(writer)))
    log.fill(2)
    for spare_bytes, dropped in ((1, 0), (0, 1), (1 - 2 * log.segment_bytes, 2)):
        log.configure({"retention.bytes": len(joined(log.batches)) - log.segment_bytes + spare_bytes})
        _expect_retained(log, dropped)
    log.check_size()
    log.configure({"retention.bytes": 0, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": 1})
    _expect_retained(log, 0)
    log.configure({"cleanup.policy": "delete"})
    _expect_retained(log, 1)
    log.configure({"retention.bytes": -1})
    log.end_transaction(writer, commit=True)
    log.configure({"retention.bytes": 0})
    _expect_retained(log, 2)
    log.cluster.device.history.clear()
    _expect_retained(log, 0)
    log.sandbox.expect("the writes of a check that deletes nothing", log.cluster.device.calls(Append), [])


def _retain_by_age(log: LogModel) -> None:
    """The largest timestamp of a segment counts, and a young segment keeps the older ones behind it."""
    cluster = log.cluster
    began_ms = cluster.wall_ms
    for times in ((began_ms, 5), (began_ms + 5000,), (0,), (5, began_ms + 10_000)):
        log.append(log.new_batch(times=times))
    for age_ms, dropped in ((-2 * CHECK_MS, 0), (1, 1), (5001, 2), (10_000 - 2 * CHECK_MS, 0), (10_001, 1)):
        cluster.host.skew_ms += began_ms + HOUR_MS + age_ms - cluster.wall_ms
        _expect_retained(log, dropped)
    log.append(log.new_batch(times=(0,)))
    _expect_retained(log, 1)


def _delay_removals(log: LogModel) -> None:
    cluster = log.cluster
    log.fill(7)
    files = log.files()
    log.delete_before(2)
    log.sandbox.sleep(950)
    log.sandbox.expect("the files before their delay is over", list(log.files()), list(files))
    log.sandbox.sleep(100)
    log.check()
    for ending in Ending:
        log.delete_before(log.start + 2)
        cluster.cycle(ending)
        log.check()
    cluster.end(Ending.SHUTDOWN)
    cluster.rewrite(log.file_at(0).replace(".log", ".index"), b"left")  # The process has ended between two removals.
    cluster.start()
    log.check()
    log.delete_before(log.start + 2)
    cluster.client.delete_topic(log.topic)
    cluster.rest()
    log.sandbox.expect("the files of a deleted topic", list(log.files("")), [])


def _batches_per_segment(log: LogModel) -> list[int]:
    return [len(batches_in(content)) for content in log.files().values()]


def _age_without_timestamps(log: LogModel) -> None:
    """A segment whose records have no timestamps ages from its creation on."""
    for pause_ms, promised in ((0, [1]), (HOUR_MS - 1000, [2]), (1000, [2, 1]), (HOUR_MS - 2000, [2, 2])):
        log.cluster.host.skew_ms += pause_ms
        log.append(log.new_batch(times=NO_TIMESTAMP))
        log.sandbox.sleep(CHECK_MS + 20)
        log.sandbox.expect("the batches in segments without timestamps", _batches_per_segment(log), promised)
    log.sandbox.expect("the offset of the largest timestamp, if there is none", log.lookup(MAX_TIMESTAMP).offset, -1)
    log.cluster.host.skew_ms += 2000
    log.sandbox.sleep(CHECK_MS + 20)
    log.sandbox.expect("the retained segments without timestamps", list(log.files()), [log.file_at(2)])


def _fill_indexes(cluster: StorageCluster) -> None:
    """A batch gets an index entry if it is the first, or if more than the interval lies since the last entry."""
    entries = cluster.sandbox.rng.randint(2, 4)
    settings = {"index.interval.bytes": BATCH_BYTES, "segment.index.bytes": entries * INDEX_ENTRY_BYTES}
    log = new_log(cluster, "indexed", 50, settings)
    log.fill(2 * entries)
    cluster.sandbox.expect(
        "the batches in segments with a small index", _batches_per_segment(log), [2 * entries - 1, 1]
    )


def _roll_with_jitter(cluster: StorageCluster) -> None:
    """Jitter closes some segments early, by at most `segment.jitter.ms`."""
    log = new_log(cluster, "jittered", 50, {"segment.ms": 3 * SEGMENT_MS, "segment.jitter.ms": SEGMENT_MS})
    append_together([(log, log.new_batch(times=(at * SEGMENT_MS,))) for at in range(20)])
    closed = _batches_per_segment(log)[:-1]
    cluster.sandbox.require(
        closed and min(closed) == 3 and max(closed) <= 4, f"segments with jitter have {closed} batches"
    )
