"""These walkthroughs check when the cleaner runs a pass over a log, and what becomes of a pass that is disturbed."""

from collections.abc import Callable
from itertools import pairwise
from typing import Final

from odradek.core.base.notes import LOG_COMPACTED
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.records.batch import GZIP
from odradek.core.records.build import Record, build
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import CHECK_MS, HOUR_MS, TRUST_MS, Ending, StorageCluster
from odradek.sim.walkthroughs.storage.compacting import KEY_BYTES, await_compaction
from odradek.sim.walkthroughs.storage.damage import inflict
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, LogModel, new_log, new_logs

EAGER: Final[dict[str, object]] = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0}
UNCLEANABLE: Final = "kafka_log_logcleanermanager_uncleanable_partitions_count"
BUFFER_BYTES: Final = 2 * BATCH_BYTES
LIMITS: Final = {"decompressed_bytes_max": 5000, "direct_sync_files": 100}
"""Each commit syncs the segments themselves, so that no pass has to leave one out."""


def cleaner_runs_when_due(sandbox: Sandbox) -> None:
    """A pass begins exactly when the dirty ratio, the lags or a horizon demand it, the most overdue log first. It stops
    at an open transaction and at a full map, keeps the last record of a log and what it cannot unpack, and merges
    segments within their size and within a quarter of their retention."""
    cluster = StorageCluster(sandbox, {"log.cleaner.io.buffer.size": BUFFER_BYTES}, LIMITS)
    _exceed_the_ratio(new_log(cluster, "ratio", 1, {"cleanup.policy": "compact"}))
    _await_the_lags(new_log(cluster, "lags", 1, EAGER | {"min.compaction.lag.ms": HOUR_MS}))
    _end_with_a_tombstone(new_log(cluster, "tombstones", 9, {"delete.retention.ms": HOUR_MS}))
    _stop_at_a_transaction(new_log(cluster, "transaction", 1))
    _take_turns(new_logs(cluster, "turns", 3))
    _merge_segments(cluster)
    _merge_emptied_segments(new_log(cluster, "emptied", 1))
    unchecked = {"delete.retention.ms": 0, "record.validation.enable": "false"}
    _keep_an_unreadable_batch(new_log(cluster, "unreadable", 1, unchecked))
    _fill_the_map(new_log(cluster, "map", 12))


def _expect_passes(log: LogModel, *ends: int) -> None:
    """Expect that the passes since the last call have compacted the log up to these offsets."""
    await_compaction(log.cluster)
    actual = [(line["log"], line["upto"]) for line in log.cluster.new_lines(LOG_COMPACTED)]
    log.sandbox.expect(f"the passes over {log.label}", actual, [(log.folder, end) for end in ends])


def _expect_offsets(log: LogModel, *offsets: int) -> None:
    actual = [record.offset for record in log.cluster.client.read(log.partition)]
    log.sandbox.expect(f"the offsets of the records of {log.label}", actual, list(offsets))


def _put(log: LogModel, key: bytes | None, value: bytes | None, compression: int = 0) -> None:
    log.append(bytes(build([Record(0, log.cluster.wall_ms, key, value)], compression=compression)))


def _exceed_the_ratio(log: LogModel) -> None:
    """All keys differ, so no segment shrinks."""
    log.fill(2)
    _expect_passes(log, 2)
    log.append()
    log.cluster.cycle()
    _expect_passes(log)
    log.sandbox.expect("the dirty share", log.cluster.metric("kafka_log_logcleanermanager_max_dirty_percent"), 50)
    log.cluster.worker.bytes_read = 0
    log.append()
    _expect_passes(log, 6)
    log.sandbox.expect("the reads for a clean and two dirty segments", log.cluster.worker.bytes_read, 5 * BATCH_BYTES)
    metrics = log.cluster.metrics()
    totals = [metrics.value(f"odradek_compaction_{name}_total") for name in ("passes", "input_bytes", "output_bytes")]
    log.sandbox.expect("the totals of compaction", totals, [1, 3 * BATCH_BYTES, 3 * BATCH_BYTES])


def _await_the_lags(log: LogModel) -> None:
    cluster = log.cluster
    began_ms = cluster.wall_ms
    for time_ms in (began_ms, began_ms + 10_000, began_ms, began_ms + 20_000):
        log.append(log.new_batch(times=(0, time_ms)))
    for age_ms, ends in ((-1000, ()), (0, (2,)), (10_000, (6,))):
        cluster.host.skew_ms += began_ms + HOUR_MS + age_ms - cluster.wall_ms
        _expect_passes(log, *ends)
    log.configure({"min.cleanable.dirty.ratio": 1, "max.compaction.lag.ms": 2 * HOUR_MS})
    for age_ms, ends in ((19_000, ()), (20_001, (8,))):
        cluster.host.skew_ms += began_ms + 2 * HOUR_MS + age_ms - cluster.wall_ms
        _expect_passes(log, *ends)
    log.append(log.new_batch(times=(-1,)))
    _expect_passes(log)
    cluster.host.skew_ms += 2 * HOUR_MS
    _expect_passes(log, 9)
    log.configure({"min.cleanable.dirty.ratio": 0, "min.compaction.lag.ms": 0})
    for _ in range(2):
        log.append(log.new_batch(times=(cluster.wall_ms + HOUR_MS // 2,)))
    _expect_passes(log, 10)
    cluster.client.delete_topic(log.topic)


def _end_with_a_tombstone(log: LogModel) -> None:
    """The last record of a log stays, even if it has no key or is an expired tombstone."""
    cluster = log.cluster
    _put(log, b"a", None)
    _put(log, None, b"without a key")
    log.configure({"cleanup.policy": "compact", "max.compaction.lag.ms": 1})
    _expect_passes(log, 2)
    _expect_offsets(log, 0, 1)
    _put(log, b"b", None)
    _expect_passes(log, 3)
    cluster.cycle()
    cluster.host.skew_ms += HOUR_MS - 5000
    _expect_passes(log)
    _expect_offsets(log, 0, 2)
    cluster.host.skew_ms += 5000
    _expect_passes(log, 3)
    _expect_offsets(log, 2)
    _put(log, b"c", b"value")
    _expect_passes(log, 4)
    _expect_offsets(log, 3)


def _stop_at_a_transaction(log: LogModel) -> None:
    writer = log.new_transactional_producer()
    log.fill(1, key=b"key")
    log.append(log.new_batch(key=b"key", **log.next_of(writer)))
    log.append()
    log.configure(EAGER)
    _expect_passes(log, 2)
    log.configure({"cleanup.policy": "delete"})
    log.end_transaction(writer, commit=False)
    log.cluster.rest()
    log.configure(EAGER)
    _expect_passes(log, 6)
    _expect_offsets(log, 1, 4, 5)


def _take_turns(logs: list[LogModel]) -> None:
    cluster = logs[0].cluster
    cluster.sandbox.rng.shuffle(logs)
    for age_hours, log in zip((4, 3, 2), logs, strict=True):
        log.append(log.new_batch(times=(cluster.wall_ms - age_hours * HOUR_MS,)))
    cluster.worker.passes.clear()
    cluster.worker.holds_result = True
    logs[0].configure({"cleanup.policy": "compact", "max.compaction.lag.ms": HOUR_MS})
    cluster.sandbox.sleep(2 * CHECK_MS)
    delay_hours = cluster.metric("kafka_log_logcleaner_max_compaction_delay_secs") // 3600
    cluster.sandbox.expect("the hours by which compaction is late", delay_hours, 3)
    cluster.worker.holds_result = False
    cluster.sandbox.sleep(40)
    order = [line["log"] for line in cluster.new_lines(LOG_COMPACTED)]
    cluster.sandbox.expect("the order of overdue logs", order, [log.folder for log in logs])


def _merge_segments(cluster: StorageCluster) -> None:
    """Five closed segments of one batch are merged, after the size of segments has grown to three batches."""
    for policy, retention_ms, promised in (
        ("compact", 4 * HOUR_MS, [3, 2, 1]),
        ("compact,delete", -1, [3, 2, 1]),
        ("compact,delete", 4 * HOUR_MS, [2, 3, 1]),
    ):
        log = new_log(cluster, "merged", 1, {"retention.ms": retention_ms})
        now_ms = cluster.wall_ms
        for age_hours in (2, 2, 0, 2, 0, 0):
            log.append(log.new_batch(times=(now_ms - age_hours * HOUR_MS,)))
        log.configure({"cleanup.policy": policy, "internal.segment.bytes": 3 * BATCH_BYTES})
        _expect_passes(log, 5)
        sizes = [len(content) // BATCH_BYTES for content in log.files().values()]
        log.sandbox.expect(f"the batches in merged segments with {policy} and {retention_ms} ms", sizes, promised)
        log.sandbox.expect("the number of indexes of merged segments", len(log.files(".index")), 2)
        log.check_lookup(now_ms)
        cluster.client.delete_topic(log.topic)
    cluster.sandbox.expect("the compacted indexes that are reported as damaged", cluster.logged("index file un"), [])


def _merge_emptied_segments(log: LogModel) -> None:
    """A segment without records gets no file of its own, even if the next one is full."""
    log.fill(4, key=b"key")
    log.cluster.rest()
    log.configure(EAGER)
    _expect_passes(log, 6)
    log.sandbox.expect("the number of segments after most were emptied", len(log.files()), 2)


def _keep_an_unreadable_batch(log: LogModel) -> None:
    """A tombstone behind such a batch may delete one of its keys, so it does not expire."""
    _put(log, b"before", None)
    _put(log, b"key", bytes(6000), GZIP)
    _put(log, b"key", None)
    log.append()
    log.configure(EAGER)
    _expect_passes(log, 3)
    log.append()
    _expect_passes(log, 5)
    _expect_offsets(log, *range(1, 7))
    log.sandbox.expect("the warnings about unreadable batches", len(log.cluster.logged("unreadable batches")), 2)


def _fill_the_map(log: LogModel) -> None:
    """A map for half of 16 keys takes four batches in a pass. The passes follow one another without a pause."""
    cluster = log.cluster
    log.fill(13)
    log.delete_before(3)
    buffers = {"log.cleaner.dedupe.buffer.size": 16 * KEY_BYTES, "log.cleaner.io.buffer.load.factor": 0.5}
    cluster.client.configure("1", buffers, BROKER_RESOURCE)
    cluster.worker.passes.clear()
    log.configure(EAGER)
    _expect_passes(log, 10, 18, 24)
    _expect_offsets(log, *range(3, 26))
    times = [time_ms for time_ms, _ in cluster.worker.passes]
    log.sandbox.require(times[-1] - times[0] < CHECK_MS // 2, f"the passes over one log begin at {times} ms")
    largest = cluster.worker.largest_transfer
    log.sandbox.require(largest < BUFFER_BYTES + BATCH_BYTES, f"the cleaner reads or writes {largest} bytes at once")


def disturbed_passes_leave_nothing(sandbox: Sandbox) -> None:
    """A pass whose log or settings change is stopped, and its files are removed, at the latest by the next start.
    Retention waits for a pass. A failed pass is repeated after 1, 2, 4 ... 32 times the backoff, and delays no other
    log."""
    cluster = StorageCluster(sandbox, limits=LIMITS)
    changes: dict[str, Callable[[LogModel], None]] = {
        "policy": lambda log: log.configure({"cleanup.policy": "delete"}),
        "ratio": lambda log: log.configure({"min.cleanable.dirty.ratio": 1}),
        "start": lambda log: log.delete_before(4),
        "deletion": _delete_topic,
        "quarantine": _quarantine,
    }
    for name, change in changes.items():
        _abandon_pass(_log_in_a_pass(cluster, name), change)
    _change_the_rate(_log_in_a_pass(cluster, "rate"))
    _retain_after_pass(_log_in_a_pass(cluster, "retained"))
    _back_off(*new_logs(cluster, "failing", 2, 1))
    for ending in Ending:
        log = _log_in_a_pass(cluster, ending.name)
        cluster.cycle(ending)
        log.check()
        cluster.worker.holds_result = False
        _expect_passes(log, 4)
    _stop_at_a_damaged_epoch(new_log(cluster, "garbled", 2))


def _stop_at_a_damaged_epoch(log: LogModel) -> None:
    """A pass must not copy a damaged leader epoch, even from a batch whose first record is deleted."""
    log.fill(3, key=b"key")
    first_batch = log.batches[0]
    log.delete_before(1)
    inflict(log, first_batch, "a future epoch")
    log.configure(EAGER)
    _expect_passes(log)


def _log_in_a_pass(cluster: StorageCluster, topic: str) -> LogModel:
    """Return a new log whose pass has written its files, and waits."""
    log = new_log(cluster, topic, 2)
    log.fill(3, key=b"key")
    cluster.worker.holds_result = True
    log.configure(EAGER | {"cleanup.policy": "compact,delete"})
    cluster.sandbox.sleep(2 * CHECK_MS + 20)
    cluster.sandbox.expect("the number of segments and their copies during a pass", len(log.files()), 3)
    cluster.sandbox.require(not cluster.worker.stopped, "an undisturbed pass is stopped")
    return log


def _delete_topic(log: LogModel) -> None:
    log.cluster.client.delete_topic(log.topic)
    log.segments.clear()


def _quarantine(log: LogModel) -> None:
    inflict(log, log.batches[-1], "an unreadable block")
    log.sandbox.sleep(TRUST_MS)
    log.fetch(log.end - 1)


def _abandon_pass(log: LogModel, change: Callable[[LogModel], None]) -> None:
    """The worker may end with its result, or obey the request to stop."""
    cluster = log.cluster
    change(log)
    log.sandbox.sleep(CHECK_MS + 20)
    log.sandbox.require(cluster.worker.stopped, f"the pass over {log.label} is not stopped")
    cluster.worker.dies_in = log.sandbox.rng.choice(("", log.folder))
    cluster.worker.holds_result = False
    _expect_passes(log)
    log.check_files()
    reports = [len(cluster.new_lines(f"compaction {outcome}")) for outcome in ("abandoned", "failed")]
    log.sandbox.expect(f"the abandoned and the failed passes over {log.label}", reports, [1, 0])


def _change_the_rate(log: LogModel) -> None:
    """A pass that is stopped for a new rate begins again at once."""
    cluster = log.cluster
    cluster.client.configure("1", {"log.cleaner.io.max.bytes.per.second": 10**9}, BROKER_RESOURCE)
    log.sandbox.sleep(CHECK_MS + 20)
    log.sandbox.require(cluster.worker.stopped, "a pass keeps its old rate")
    cluster.worker.dies_in = log.folder
    cluster.worker.holds_result = False
    log.sandbox.sleep(2)
    cluster.worker.dies_in = ""
    _expect_passes(log, 4)
    log.sandbox.expect("the failures of a pass that was stopped", cluster.new_lines("compaction failed"), [])


def _retain_after_pass(log: LogModel) -> None:
    client = log.cluster.client
    log.configure({"retention.bytes": BATCH_BYTES})
    log.sandbox.sleep(CHECK_MS + 20)
    log.sandbox.expect("the offsets of a log during its pass", client.span(log.partition), (0, 6))
    log.cluster.worker.holds_result = False
    log.sandbox.sleep(3)
    log.sandbox.expect("the offsets of a log right after its pass", client.span(log.partition), (4, 6))
    log.move_start(4)
    _expect_passes(log, 4)
    log.check()


def _back_off(failing: LogModel, healthy: LogModel) -> None:
    cluster = failing.cluster
    sandbox = failing.sandbox
    backoff_ms = 50
    cluster.client.configure("1", {"log.cleaner.backoff.ms": HOUR_MS}, BROKER_RESOURCE)
    sandbox.sleep(CHECK_MS)
    cluster.worker.dies_in = failing.folder
    failing.fill(2)
    healthy.fill(2)
    failing.configure(EAGER)
    cluster.client.configure("1", {"log.cleaner.backoff.ms": backoff_ms}, BROKER_RESOURCE)
    sandbox.eventually("the number of failed passes", lambda: len(cluster.logged("compaction failed")), 7)
    _expect_passes(healthy, 2)
    failing.check()
    sandbox.expect("the number of logs that cannot be compacted", cluster.metric(UNCLEANABLE), 1)
    cluster.worker.dies_in = ""
    sandbox.sleep(32 * backoff_ms)
    _expect_passes(failing, 2)
    sandbox.expect("the number of logs that cannot be compacted", cluster.metric(UNCLEANABLE), 0)
    times = [time_ms for time_ms, folder in cluster.worker.passes if folder == failing.folder]
    for factor, (earlier, later) in zip((1, 2, 4, 8, 16, 32, 32), pairwise(times), strict=True):
        is_timely = 0 <= later - earlier - factor * backoff_ms <= backoff_ms + 10
        sandbox.require(is_timely, f"a pass is repeated after {later - earlier} ms, not {factor} times the backoff")
    cluster.client.configure("1", {"log.cleaner.backoff.ms": CHECK_MS}, BROKER_RESOURCE)
