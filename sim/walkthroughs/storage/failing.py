"""These walkthroughs check how a node deals with a full disk, and with disk calls that fail."""

from typing import Final

from odradek.core.effects import Append, List, Read, Remove, Replace, Sync, Truncate
from odradek.core.errors import ErrorCode
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import HOUR_MS, Ending, StorageCluster, tiny_limits
from odradek.sim.walkthroughs.storage.crash_points import CrashPoints, expect_durable
from odradek.sim.walkthroughs.storage.devices import Calls
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, LogModel, append_together, new_log, new_logs
from odradek.sim.world.disk import UNBOUNDED

RESERVE: Final = "reserve"
RESERVE_BYTES: Final = 16_000
RETRY_MS: Final = 250
LIMITS: Final = {"disk_reserve_bytes": RESERVE_BYTES, "full_retry_ms": RETRY_MS}
FULL: Final = "the disk is full: records are refused"
HAS_SPACE: Final = "the disk has room again"
JOURNAL_WRITES: Final = Calls(Append, "journal/*")


def full_disk_recovers(sandbox: Sandbox) -> None:
    """A full disk refuses records and leaves no trace of them, but serves reads, metadata and deletions. It takes
    records again exactly when the reserve and a quarter more fit. A journal or an index that finds no space costs no
    acknowledged record. The offsets of refused records are used again only when no crash can bring those back."""
    _hold_undone_offsets(StorageCluster(sandbox, name="v", limits=LIMITS))
    cluster = StorageCluster(sandbox, limits=LIMITS)
    logs = new_logs(cluster, "events", 3, 2, {"file.delete.delay.ms": HOUR_MS})
    _fill_the_disk(logs[0])
    _free_the_disk(logs[0])
    _refuse_an_index(logs[1])
    _start_without_space(logs[1])
    logs[0].configure({"file.delete.delay.ms": 0})
    crash_points = CrashPoints(cluster, logs, 0.15)
    for calls in (JOURNAL_WRITES, Calls(Append), Calls(Append, f"{logs[0].folder}/*")):
        cluster.restart(limits=tiny_limits(sandbox) | {"checkpoint_bytes_max": 3 * BATCH_BYTES})
        _run_out_of_space(logs, calls)
    crash_points.stop()
    for frames in range(4):
        _refuse_a_new_journal(logs, frames)
    cluster.cycle()
    for log in logs:
        log.check()
    _undo_during_a_checkpoint(sandbox)


def _expect_state(cluster: StorageCluster, is_full: bool, reports: tuple[int, int]) -> None:
    """Check the metric, the reserve, and how often the beginning and the end of the problem were reported."""
    expect = cluster.sandbox.expect
    cluster.sandbox.run_until(lambda: not cluster.device.pending)
    expect("the metric of a full disk", cluster.metric("odradek_disk_full"), is_full)
    expect("the reserve", [len(data) for data in cluster.files(RESERVE).values()], [] if is_full else [RESERVE_BYTES])
    expect(
        "the reports of a full disk and of space", (len(cluster.logged(FULL)), len(cluster.logged(HAS_SPACE))), reports
    )


def _fill_the_disk(log: LogModel) -> None:
    cluster = log.cluster
    log.fill(log.sandbox.rng.choice((5, 6)))
    log.append(log.new_batch(**log.next_of(0)))
    log.delete_before(4)
    cluster.client.commit("readers", log.partition, 1)
    cluster.rest()
    _expect_state(cluster, is_full=False, reports=(0, 0))
    cluster.host.disk.capacity = cluster.host.disk.used + BATCH_BYTES - 1
    for _ in range(2):
        log.refuses(ErrorCode.KAFKA_STORAGE_ERROR, log.new_batch(**log.next_of(0)))
        cluster.rest()
    log.delete_before(8)
    cluster.client.commit("readers", log.partition, 2)
    cluster.client.create_topic("new")
    log.check()
    log.check_size()
    _expect_state(cluster, is_full=True, reports=(1, 0))


def _free_the_disk(log: LogModel) -> None:
    cluster = log.cluster
    sandbox = log.sandbox
    disk = cluster.host.disk
    cluster.rest()
    disk.capacity = disk.used + RESERVE_BYTES + RESERVE_BYTES // 4 - 1
    cluster.device.history.clear()
    sandbox.sleep(3 * RETRY_MS + 10)
    attempts = len(cluster.device.calls(Append, RESERVE))
    sandbox.require(attempts in (3, 4), f"the node tries the disk {attempts} times in three intervals")
    _expect_state(cluster, is_full=True, reports=(1, 0))
    disk.capacity += 1
    sandbox.sleep(RETRY_MS + 10)
    _expect_state(cluster, is_full=False, reports=(1, 0))
    log.append(log.new_batch(**log.next_of(0)))
    disk.capacity = disk.used
    log.refuses(ErrorCode.KAFKA_STORAGE_ERROR)
    disk.capacity = UNBOUNDED
    for pause_ms, reports in ((RETRY_MS + 10, (1, 0)), (4 * RETRY_MS - 50, (1, 0)), (50, (1, 1))):
        sandbox.sleep(pause_ms)
        _expect_state(cluster, is_full=False, reports=reports)
    log.check()


def _refuse_an_index(log: LogModel) -> None:
    cluster = log.cluster
    cluster.new_lines("index file not stored")
    with cluster.device.failing(Calls(Replace, "*.index"), "ENOSPC"):
        log.fill(3)
        cluster.rest()
    log.sandbox.expect("the reports of an index without space", len(cluster.new_lines("index file not stored")), 1)
    log.append()
    log.check()


def _start_without_space(log: LogModel) -> None:
    cluster = log.cluster
    cluster.device.history.clear()
    cluster.cycle(Ending.KILL)
    log.sandbox.expect("the writes of a reserve that exists", len(cluster.device.calls(Append, RESERVE)), 0)
    cluster.end()
    cluster.rewrite(RESERVE, bytes(RESERVE_BYTES - 1))
    cluster.start()
    _expect_state(cluster, is_full=False, reports=(1, 1))
    cluster.end()
    cluster.rewrite(RESERVE, bytes(1))
    with cluster.device.failing(Calls(Append, RESERVE), "ENOSPC"):
        cluster.start()
        _expect_state(cluster, is_full=True, reports=(2, 1))
        log.check()
    log.sandbox.sleep(RETRY_MS + 10)
    log.append()


def _run_out_of_space(logs: list[LogModel], calls: Calls) -> None:
    """Let some calls find no space from a drawn point of a burst of appends on, and later succeed again."""
    cluster = logs[0].cluster
    sandbox = cluster.sandbox
    device = cluster.device
    device.straggler_share = 0.2
    appends = [(log, log.new_batch()) for log in 3 * logs]
    for log, batch in appends:
        log.send(batch)
    first_failure = device.numbers + sandbox.rng.randrange(2, 12)
    sandbox.run_until(lambda: device.numbers >= first_failure, 100)
    with device.failing(calls, "ENOSPC"):
        sandbox.sleep(2 * RETRY_MS)
    for log, batch in appends:
        log.receive(batch, may_fail=True)
    device.straggler_share = 0
    sandbox.sleep(2 * RETRY_MS)
    expect_durable(logs, "a full disk")
    append_together([(log, log.new_batch()) for log in logs])
    with device.failing(JOURNAL_WRITES, "ENOSPC"):
        logs[0].requested_start = logs[0].end - 1
        cluster.client.send(messages.delete_records(logs[0].partition, logs[0].end - 1))
        sandbox.sleep(120)
    sandbox.expect("the error of a deletion that waits for space", errors_in(cluster.client.receive()), "")
    logs[0].move_start(logs[0].end - 1)
    sandbox.sleep(RETRY_MS)
    expect_durable(logs, "a full journal")
    sandbox.expect("the number of journals after a full disk", len(cluster.files("journal/")), 1)
    for log in logs:
        log.check()


def _refuse_a_new_journal(logs: list[LogModel], frames: int) -> None:
    """Let the journal of a new process find no space after some of its frames."""
    cluster = logs[0].cluster
    device = cluster.device
    cluster.reconfigure({}, limits={"checkpoint_logs_max": 4, "direct_sync_files": 0, "checkpoint_bytes_max": 1 << 30})
    append_together([(log, log.new_batch()) for log in logs])
    cluster.end(Ending.KILL)
    device.history.clear()
    cluster.host.start()
    cluster.sandbox.run_until(lambda: len(device.calls(Append, "journal/*")) > frames, 200)
    with device.failing(JOURNAL_WRITES, "ENOSPC"):
        cluster.sandbox.sleep(80)
    CrashPoints(cluster, logs, 0).try_now("a refused frame of a new journal")
    cluster.sandbox.sleep(RETRY_MS)
    cluster.settle()
    expect_durable(logs, "a refused frame of a new journal")


def _undo_during_a_checkpoint(sandbox: Sandbox) -> None:
    """Refuse the first batch of a new segment while a checkpoint syncs the previous segment. The log then ignores that
    sync, but the new journal must still get the length of the segment."""
    batches = 100
    limits = LIMITS | {"direct_sync_files": 0, "checkpoint_bytes_max": batches * BATCH_BYTES}
    cluster = StorageCluster(sandbox, name="w", limits=limits)
    device = cluster.device
    log, other = new_logs(cluster, "events", 2, batches)
    files = f"{log.folder}/*.log"
    log.append()  # Only the old journal makes this batch durable.
    other.append(other.new_batch(other.segment_bytes))
    device.history.clear()
    with device.delaying(Calls(Sync, files), RETRY_MS):
        other.append()  # This commit begins the checkpoint.
    sandbox.expect("the syncs of a segment in a checkpoint", len(device.calls(Sync, files)), 1)
    with device.failing(Calls(Append, files), "ENOSPC"):
        log.refuses(ErrorCode.KAFKA_STORAGE_ERROR, log.new_batch(log.segment_bytes))
    sandbox.sleep(2 * RETRY_MS)
    expect_durable([log], "a full disk during a checkpoint")


def _hold_undone_offsets(cluster: StorageCluster) -> None:
    """A leader does not give the offset of an undone batch to another one while a power cut could bring the undone
    batch back, neither at the end of a segment nor as a new segment. Replicas could otherwise differ in a batch with
    the same offset and leader epoch."""
    sandbox = cluster.sandbox
    for batches, slow_call in ((1, Sync), (3, Remove)):
        log = new_log(cluster, f"after-{batches}", 3)
        log.fill(batches)
        cluster.rest()
        files = f"{log.folder}/*.log"
        with cluster.device.delaying(Calls(slow_call, files), 3 * RETRY_MS):
            _undo_a_written_batch(log)
        sandbox.sleep(RETRY_MS + 20)
        sandbox.expect("the metric of a full disk", cluster.metric("odradek_disk_full"), 0)
        log.refuses(ErrorCode.KAFKA_STORAGE_ERROR)
        sandbox.sleep(2 * RETRY_MS)
        log.fill(3)
        cluster.cycle()
        log.check()


def _undo_a_written_batch(log: LogModel) -> None:
    """Send a batch whose slow write succeeds, and then one for the next segment whose write fails first."""
    device = log.cluster.device
    batches = (log.new_batch(), log.new_batch(log.segment_bytes))
    with device.delaying(Calls(Append, f"{log.folder}/*"), 20):
        log.send(batches[0])
        log.sandbox.sleep(5)
    with device.failing(Calls(Append, log.file_at(log.end + 2)), "ENOSPC"):
        log.send(batches[1])
        appended = [log.receive(batch, may_fail=True) for batch in batches]
    log.sandbox.expect("which batches in flight survive a full disk", appended, [False, False])


def failed_calls_stop_the_node(sandbox: Sandbox) -> None:
    """If a write or a sync fails, in recovery or later, the node stops with an error and does not try again. So it
    does if it cannot read its directory or its journal. The next start finds every acknowledged record."""
    cluster = StorageCluster(sandbox, limits={"direct_sync_files": 0})
    log = new_log(cluster, "events", 100)
    segments = f"{log.folder}/*.log"
    in_recovery = (
        Calls(List),
        Calls(Replace, "clean"),
        Calls(Read, "journal/*"),
        Calls(Sync, "journal/*"),
        Calls(Append, segments),
        Calls(Truncate, "clean"),
        Calls(Truncate, segments),
        Calls(Remove, segments),
        Calls(Append, RESERVE),
    )
    for calls in in_recovery:
        log.append()
        cluster.end(Ending.KILL)
        [(file, content)] = log.files().items()
        cluster.rewrite(file, content[:-1] if calls.kind is Append else content + bytes(100))
        cluster.rewrite(file.replace(".log", ".1.log"), content)  # A compaction has left this copy.
        cluster.rewrite(RESERVE, None)
        _expect_halt(log, calls)
    cluster.restart(limits={"direct_sync_files": 2})
    in_service = (Calls(Append, segments), Calls(Sync, segments), JOURNAL_WRITES, Calls(Replace, "*.index"))
    for calls in (*in_service, Calls(Sync, "journal/*")):
        cluster.rest()
        batch = log.new_batch(log.segment_bytes if calls.kind is Replace else BATCH_BYTES)
        if calls != Calls(Append, segments):
            log.add(log.placed(batch, log.end))
        with cluster.device.delaying(calls, 5):  # The batch is written before another call fails.
            log.send(batch)
            sandbox.run_until(lambda: cluster.device.pending)
            cluster.client.close()
            _expect_halt(log, calls)


def _expect_halt(log: LogModel, calls: Calls) -> None:
    cluster = log.cluster
    device = cluster.device
    what = f"{calls.kind.__name__} of {calls.pattern} fails"
    with device.failing(calls, "EIO"):
        device.history.clear()
        cluster.expect_halt(what)
    log.sandbox.expect(
        f"the reports of a failed directory when {what}", len(cluster.new_lines("data directory failed")), 1
    )
    log.sandbox.require(len(device.calls(*calls)) <= 1, f"the node tries again when {what}")
    cluster.start()
    cluster.rest()
    log.check()
