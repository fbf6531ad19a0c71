"""These walkthroughs check when and how records become durable: the group commit, flushes, and the journal."""

from typing import Final

from odradek.core.base.notes import RECOVERING
from odradek.core.effects import Append, Sync
from odradek.core.log.files.trash_names import TRASH_FOLDER
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster, tiny_limits
from odradek.sim.walkthroughs.storage.crash_points import CrashPoints, expect_durable
from odradek.sim.walkthroughs.storage.devices import Calls
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, LogModel, append_together, new_log, new_logs

FLUSH_MS: Final = 300
JOURNALS: Final = "journal/*"
REPLICATED: Final = {"durability": "replicated"}


def syncs_are_shared_and_timely(sandbox: Sandbox) -> None:
    """A group commit syncs a few files, or else only the journal. Under a weaker durability a log is synced exactly
    when `flush.messages`, `flush.ms`, a roll or a shutdown demands it. A new journal replaces the old one at each of
    its bounds, and not before."""
    cluster = StorageCluster(
        sandbox, {"durability.interval.ms": 2 * FLUSH_MS}, {"journal_range_bytes_max": BATCH_BYTES}
    )
    logs = new_logs(cluster, "events", 5, 1000)
    for sizes, synced in (((0, 0), [1, 2]), ((0, 0, 0), []), ((0, 1, 0, 0), [2]), ((0,), [1])):
        _commit_together(logs, sizes, synced)
    _flush_by_count(new_log(cluster, "counted", 100, REPLICATED | {"flush.messages": "4"}))
    _flush_by_time(cluster)
    _sync_without_flushes(new_log(cluster, "cached", 2, REPLICATED))
    _replace_journals(logs[0])
    _bound_the_scan(StorageCluster(sandbox, name="v", limits={"recovery_scan_bytes": 300_000}))


def _syncs(log: LogModel) -> int:
    return len(log.cluster.device.calls(Sync, f"{log.folder}/*"))


def _commit_together(logs: list[LogModel], extra_bytes: tuple[int, ...], synced: list[int]) -> None:
    """While the first log is synced, append a batch to some others, so that they share the next commit."""
    cluster = logs[0].cluster
    expect = cluster.sandbox.expect
    cluster.rest()
    before = cluster.metrics()
    cluster.device.history.clear()
    appends = [(log, log.new_batch(BATCH_BYTES + extra)) for log, extra in zip(logs, (0, *extra_bytes), strict=False)]
    with cluster.device.delaying(Calls(Sync, f"{logs[0].folder}/*"), 25):
        for log, batch in appends:
            log.send(batch)
            cluster.sandbox.sleep(3)
    for log, batch in appends:
        log.receive(batch)
    what = f"in a commit of {len(extra_bytes)} files"
    expect(f"the syncs of each log {what}", [_syncs(log) for log in logs], [int(at in (0, *synced)) for at in range(5)])
    frames = cluster.device.calls(Append, JOURNALS)
    expect(f"the frames of the journal {what}", len(frames), int(len(synced) < len(extra_bytes)))
    copies = [b"".join(frame.chunks).count(log.batches[-1].data) for frame in frames for log, _ in appends]
    expect(f"the batches in the journal {what}", sum(copies), len(extra_bytes) - len(synced))
    after = cluster.metrics()
    for name, promised in (("odradek_commits_total", 2), ("odradek_commit_batches_total", len(appends))):
        expect(f"the growth of {name} {what}", after.value(name), (before.value(name) or 0) + promised)
    expect_durable(logs, "a group commit")


def _flush_by_count(log: LogModel) -> None:
    for batches in range(1, 6):
        log.append()
        log.sandbox.sleep(5)
        log.sandbox.expect(f"the syncs after {2 * batches} records, with flush.messages=4", _syncs(log), batches // 2)
    log.append()
    expect_durable([log], "a flush")


def _flush_by_time(cluster: StorageCluster) -> None:
    """The oldest unsynced record sets the time, also across a kill. A shorter interval applies to the next record."""
    sandbox = cluster.sandbox
    quick = new_log(cluster, "quick", 100, REPLICATED | {"flush.ms": str(FLUSH_MS)})
    slow = new_log(cluster, "slow", 100, {"durability": "interval"})
    deleted = new_log(cluster, "deleted", 100, REPLICATED | {"flush.ms": str(FLUSH_MS)})
    deleted.append()
    cluster.client.delete_topic(deleted.topic)
    slow.append()
    quick.append()
    sandbox.sleep(FLUSH_MS - 20)
    quick.append()
    for pause_ms, promised in ((0, (0, 0)), (25, (1, 0)), (FLUSH_MS - 30, (1, 0)), (30, (1, 1))):
        sandbox.sleep(pause_ms)
        sandbox.expect("the syncs of logs with a short and a long interval", (_syncs(quick), _syncs(slow)), promised)
    slow.append()
    slow.configure({"flush.ms": 50})
    slow.append()
    sandbox.sleep(55)
    sandbox.expect("the syncs after the interval was shortened", _syncs(slow), 2)
    quick.append()
    cluster.cycle(Ending.KILL)
    sandbox.sleep(FLUSH_MS)
    expect_durable([quick, slow], "the interval of flushes")


def _sync_without_flushes(log: LogModel) -> None:
    cluster = log.cluster
    log.fill(2)
    cluster.rest()
    log.sandbox.expect("the syncs of a log without flushes", _syncs(log), 0)
    log.append()
    cluster.rest()
    log.sandbox.expect("the syncs and indexes after a roll", (_syncs(log), len(log.files(".index"))), (1, 1))
    batch = log.new_batch()
    with (
        cluster.device.delaying(Calls(Append, f"{log.folder}/*"), 100),
        cluster.device.delaying(Calls(Sync, "*.log"), 20),
    ):
        log.send(batch, acks=1)
        log.sandbox.sleep(5)
        log.add(log.placed(batch, log.end))
        cluster.end(Ending.SHUTDOWN)
    cluster.new_lines(RECOVERING)
    cluster.cycle(Ending.POWER_CUT)
    log.sandbox.expect("the recoveries after a shutdown during an append", cluster.new_lines(RECOVERING), [])
    log.check()
    log.append()
    log.configure({"durability": "sync"})
    expect_durable([log], "a change to durability=sync")
    # The next heartbeat reports that, which the metadata log records. No later count of journals may include it.
    log.sandbox.sleep(next(iter(cluster.hosts.values())).config().broker_heartbeat_interval_ms)


def _replaces_journal(log: LogModel, batch_bytes: int = BATCH_BYTES) -> bool:
    """Append a batch, and return whether a new journal has replaced the old one."""
    cluster = log.cluster
    before = list(cluster.files("journal/"))
    log.append(log.new_batch(batch_bytes))
    cluster.rest()
    after = list(cluster.files("journal/"))
    log.sandbox.expect("the number of journals at rest", len(after), 1)
    return after != before


def _replace_journals(log: LogModel) -> None:
    cluster = log.cluster
    cluster.restart(limits={"checkpoint_bytes_max": 3 * BATCH_BYTES, "checkpoint_logs_max": 2})
    cluster.rest()
    replaced = "".join("x" if _replaces_journal(log) else "." for _ in range(9))
    log.sandbox.require("x..x.." in replaced, f"not every third batch begins a new journal (x): {replaced}")
    folders = {file.partition("/")[0] for file in cluster.files(suffix=".log")}
    frames = [b"".join(frame.chunks) for frame in cluster.device.calls(Append, JOURNALS)[-12:]]
    most = max(sum(folder.encode() in frame for folder in folders) for frame in frames)
    log.sandbox.require(most <= 3, f"a frame names {most} logs: more than two states, and one SYNCED entry")
    bound = 8000
    cluster.restart(limits={"checkpoint_bytes_max": 1 << 30, "journal_bytes_max": bound, "direct_sync_files": 0})
    cluster.rest()
    for _ in range(25):
        size = sum(map(len, cluster.files("journal/").values()))
        log.sandbox.expect(f"whether a journal of {size} bytes is replaced", _replaces_journal(log), size >= bound)


def _bound_the_scan(cluster: StorageCluster) -> None:
    """Records that need no sync begin a new journal too, so that a recovery need not read them all."""
    log = new_log(cluster, "bulk", 10_000, REPLICATED)
    replaced = [_replaces_journal(log, 110_000) for _ in range(6)]
    log.sandbox.expect("which large batches begin a new journal", replaced, 2 * [False, False, True])
    expect_durable([log], "a new journal")


def every_crash_point_is_safe(sandbox: Sandbox) -> None:
    """While appends, rolls, deletions, compactions, new journals, recoveries and shutdowns overlap on an erratic disk,
    no power cut between two disk calls would damage a log, or undo what was acknowledged."""
    rng = sandbox.rng
    cluster = StorageCluster(sandbox, limits=tiny_limits(sandbox))
    logs = new_logs(cluster, "events", 2, 2)
    table = new_log(cluster, "table", 2, {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0})
    cached = new_log(cluster, "cached", 1, REPLICATED)
    cluster.device.straggler_share = 0.25
    crash_points = CrashPoints(cluster, [*logs, table], 0.25)
    for ending in (Ending.KILL, Ending.SHUTDOWN, Ending.KILL):
        for _ in range(3):
            append_together([(log, log.new_batch(key=b"key")) for log in rng.choices([*logs, table, cached], k=7)])
            log = rng.choice(logs)
            log.append(log.new_batch(**log.next_of(0)))
            log.delete_before(rng.choice((log.end, rng.randint(log.start, log.end))))
        _delete_during_appends(cluster)
        cluster.reconfigure({}, limits=tiny_limits(sandbox))
        cluster.cycle(ending)
    expect_durable([*logs, table], "erratic calls")
    crash_points.stop()
    cluster.cycle(Ending.POWER_CUT)
    cluster.rest()
    for log in (*logs, cached):
        log.check()
    sandbox.expect("the last record of the table", cluster.client.read(table.partition)[-1:], table.records[-1:])
    # Recovery may have moved the torn tail of a log to the trash.
    folders = {file.partition("/")[0] for file in cluster.files(suffix=".log") if not file.startswith(TRASH_FOLDER)}
    others = folders - {log.folder for log in (*logs, table, cached)}
    sandbox.expect("the number of other logs, which is the metadata log", len(others), 1)
    sandbox.expect("the number of journals at rest", len(cluster.files("journal/")), 1)


def _delete_during_appends(cluster: StorageCluster) -> None:
    """Delete a topic while appends to it, or their syncs, are in flight."""
    rng = cluster.sandbox.rng
    log = new_log(cluster, "deleted", 1, {"durability": rng.choice(("sync", "replicated"))})
    producer = cluster.client
    with cluster.device.delaying(rng.choice([Calls(Append, f"{log.folder}/*"), Calls(Sync, f"{log.folder}/*")]), 200):
        log.send(log.new_batch())
        log.send(log.new_batch())
        cluster.sandbox.sleep(5)
    cluster.client = SandboxClient(cluster)
    cluster.client.delete_topic(log.topic)
    producer.close()
    cluster.sandbox.sleep(rng.choice((0, 200, 200)))
