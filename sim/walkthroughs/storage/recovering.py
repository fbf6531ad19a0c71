"""These walkthroughs check what a node makes of the files that a crash has left: torn tails, and a torn or damaged
journal or clean-shutdown marker."""

from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.core.base.notes import JOURNAL_DAMAGED, JOURNAL_SUSPECT, RECOVERING, TORN_FRAME, TORN_TAIL
from odradek.core.records.batch import HEADER_BYTES, parse
from odradek.core.records.build import Record
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import CHECK_MS, Ending, StorageCluster
from odradek.sim.walkthroughs.storage.damage import BATCH_DAMAGE, FILE_DAMAGE, flipped, inflict, with_header
from odradek.sim.walkthroughs.storage.metadata_tail import tear_metadata
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, LogModel, new_log, new_logs
from odradek.sim.walkthroughs.storage.repair_command import execute_repair, expect_reported_loss, rows_of

POSSIBLE_LOSS: Final = "damaged tail dropped"
TAIL_FILE_LEFT: Final = "an interrupted recovery has left records"
MARKER: Final = "clean"
FRAME_FIELDS: Final = {"magic": 0, "salt": 6, "sequence": 17, "length": 21, "CRC": 25, "payload": 30}
"""A position within each field of a frame of the journal."""
FRAME_HEADER_BYTES: Final = 28


def torn_tails_are_dropped(sandbox: Sandbox) -> None:
    """Recovery keeps each whole batch that continues the log, and durably drops all from the first other byte on. It
    warns of a possible loss exactly if a kill cannot have left those bytes. In the metadata log, it also drops a
    last batch whose epoch the node has never reached."""
    cluster = StorageCluster(sandbox)
    log = new_log(cluster, "events", 4)
    log.fill(2)
    for size in (1, HEADER_BYTES - 1, HEADER_BYTES, BATCH_BYTES - 1):
        _tear(log, f"{size} bytes of a batch", partial(_beginning, size), warns=False)
    for kind, damage in BATCH_DAMAGE.items():
        if kind != "a future epoch":  # Only the metadata shows that such an epoch never began.
            _tear(log, kind, damage, warns=True)
    _tear(log, "a misplaced header", lambda batch: with_header(batch, base_offset=0)[:HEADER_BYTES], warns=True)
    for size in (3, BATCH_BYTES):
        _tear(log, f"a wrong length, and {size} bytes more", partial(_too_long, size), warns=True)
    _tear(log, "zeros after a power cut", BATCH_DAMAGE["zeros"], warns=False, ending=Ending.POWER_CUT)
    _leave_stray_segments(new_logs(cluster, "strays", 4))
    tear_metadata(StorageCluster(sandbox, name="v"))


def _too_long(following_bytes: int, batch: bytes) -> bytes:
    """Return a whole batch whose length reaches beyond the file, and the beginning of its successor."""
    successor = with_header(batch, base_offset=parse(batch).next_offset)
    return with_header(batch, length=1 << 20) + successor[:following_bytes]


def _beginning(size: int, batch: bytes) -> bytes:
    return batch[:size]


def _tear(log: LogModel, kind: str, tear: Callable[[bytes], bytes], warns: bool, ending: Ending = Ending.KILL) -> None:
    """Crash the node, and add a whole batch and a torn one to its log, as unacknowledged appends would."""
    cluster = log.cluster
    sandbox = log.sandbox
    whole = log.placed(log.new_batch(**log.next_of(0)), log.end)
    log.add(whole)
    tail = tear(log.placed(log.new_batch(**log.next_of(0)), log.end))
    later = log.placed(log.new_batch(), log.end + 2) if sandbox.happens() else b""
    cluster.end(ending)
    active = log.file_of(log.segments[-1])
    torn_file = log.file_at(log.end) if len(log.segments[-1]) == 4 else active
    damaged_disk(cluster.host).append(active, whole)
    damaged_disk(cluster.host).append(torn_file, tail)
    cluster.host.disk.sync(torn_file)
    cluster.rewrite(log.file_at(log.end + 2), later or None)
    cluster.reconfigure({}, limits={"recovery_read_bytes": sandbox.rng.choice((61, 68, 100, 261, 4096))})
    cluster.start()
    dropped = [(line["first_offset"], line["bytes"]) for line in cluster.new_lines(TORN_TAIL)]
    sandbox.expect(f"the offset and the size of a tail with {kind}", dropped, [(log.end, len(tail + later))])
    sandbox.expect(f"the warnings about a tail with {kind}", len(cluster.new_lines(POSSIBLE_LOSS)), int(warns))
    cluster.rest()
    sandbox.require(not cluster.host.disk.files[active].changes, f"the log is not synced after a tail with {kind}")
    log.check()


def _leave_stray_segments(logs: list[LogModel]) -> None:
    """A power cut can leave an empty segment, one behind a lost append, or one that a truncation had removed."""
    cluster = logs[0].cluster
    strays = {}
    for log, (base_offset, size) in zip(logs, ((10, 0), (8, 0), (11, BATCH_BYTES), (8, BATCH_BYTES)), strict=True):
        log.fill(5)
        strays[log.file_at(base_offset)] = log.placed(log.new_batch(), base_offset)[:size]
    cluster.rest()
    cluster.end(Ending.POWER_CUT)
    for file, content in strays.items():
        cluster.rewrite(file, content)
    cluster.start()
    for log in logs:
        log.check()
        log.fill(2)
        log.check()


def journal_damage_is_told_from_tears(sandbox: Sandbox) -> None:
    """A torn journal and a damaged marker cost nothing. A damaged journal is reported: after a kill only the logs with
    broken batches are quarantined, and after a power cut the node stops until it is repaired. Bytes of which the
    journal has a copy are restored, and unknown files are left alone."""
    cluster = StorageCluster(sandbox)
    log = new_log(cluster, "events")
    log.fill(5)
    log.delete_before(6)
    _damage_the_marker(log)
    _tear_the_journal(log)
    _tear_before_a_stray_segment(new_log(cluster, "emptied"))
    table = new_log(cluster, "table", 2, {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0})
    table.fill(1)
    _lose_a_compaction(log, table)
    for field in ("length", "payload", sandbox.rng.choice(("magic", "salt", "sequence"))):
        _damage_after_a_kill(log, table, field)
    _damage_after_a_power_cut(log)
    _restore_journaled_bytes(cluster)
    _damage_journal_and_tail(log)


def _expect_start(log: LogModel, after: str, *reports: str) -> None:
    """Start the node, and expect an intact log, one journal, and exactly these reports."""
    cluster = log.cluster
    cluster.start()
    logged = [text for text in (RECOVERING, TORN_FRAME, JOURNAL_SUSPECT, JOURNAL_DAMAGED) if cluster.new_lines(text)]
    log.sandbox.expect(f"the reports after {after}", logged, list(reports))
    log.sandbox.expect(f"the quarantined logs after {after}", cluster.newly_quarantined(), [])
    log.append(log.new_batch(**log.next_of(1)))
    cluster.rest()
    log.check()
    log.sandbox.expect(f"the number of journals after {after}", len(cluster.files("journal/")), 1)


def _damage_the_marker(log: LogModel) -> None:
    cluster = log.cluster
    cluster.end(Ending.SHUTDOWN)
    outdated = cluster.files(MARKER)[MARKER]
    foreign = sorted(("notes.txt", "journal/copy", f"{log.folder}/7.log"))
    for file in foreign:
        cluster.rewrite(file, b"foreign")
    cluster.start()
    log.sandbox.expect("the foreign files", sorted(line["file"] for line in cluster.logged("foreign file")), foreign)
    for file in foreign:
        log.sandbox.expect("a foreign file", cluster.files(file), {file: b"foreign"})
        cluster.rewrite(file, None)
    _expect_start(log, "a clean shutdown")
    for kind, damage in (FILE_DAMAGE | {"outdated": lambda data: outdated}).items():
        cluster.end(Ending.SHUTDOWN)
        cluster.rewrite(MARKER, damage(cluster.files(MARKER)[MARKER]))
        _expect_start(log, f"a marker that is {kind}", RECOVERING)


def _journal(cluster: StorageCluster) -> tuple[str, list[bytes]]:
    """Return the name of the only journal, and its frames. Each begins with the same magic and salt."""
    [(file, content)] = cluster.files("journal/").items()
    beginning = content[:12]
    return file, [beginning + rest for rest in content.split(beginning)[1:]]


def _tear_the_journal(log: LogModel) -> None:
    cluster = log.cluster
    for size in (FRAME_HEADER_BYTES - 1, FRAME_HEADER_BYTES, -1):
        cluster.end(Ending.KILL)
        file, frames = _journal(cluster)
        cluster.rewrite(file, b"".join([*frames[:-1], frames[-1][:size]]))
        _expect_start(log, "an incomplete frame", RECOVERING, TORN_FRAME)
    cluster.end(Ending.POWER_CUT)
    file, frames = _journal(cluster)
    cluster.rewrite(file, b"".join([*frames, frames[-1], frames[0], bytes(50)]))
    _expect_start(log, "a power cut that exposes old frames", RECOVERING, TORN_FRAME)


def _tear_before_a_stray_segment(log: LogModel) -> None:
    """A power cut tears a frame and keeps the next. Of two new segments of an empty log, it keeps only the second."""
    cluster = log.cluster
    log.append()
    log.delete_before(log.end)
    cluster.rest()
    stray = log.placed(log.new_batch(), log.end + 2)
    cluster.end(Ending.POWER_CUT)
    file, frames = _journal(cluster)
    cluster.rewrite(file, b"".join([*frames[:-1], b"torn", frames[-1]]))
    cluster.rewrite(log.file_at(log.end + 2), stray)
    _expect_start(log, "a torn frame before a whole one", RECOVERING)
    cluster.client.delete_topic(log.topic)


def _damage_frame(cluster: StorageCluster, field: str, number: int) -> None:
    """Flip a bit in a field of the frame with this index."""
    file, frames = _journal(cluster)
    frames[number] = flipped(frames[number], FRAME_FIELDS[field])
    cluster.rewrite(file, b"".join(frames))


def _compact(table: LogModel) -> list[Record]:
    """Let the node compact two more batches, and return the records that stay."""
    table.fill(2, key=b"key")
    table.sandbox.sleep(2 * CHECK_MS)
    table.cluster.rest()
    return table.cluster.client.read(table.partition)


def _lose_a_compaction(log: LogModel, table: LogModel) -> None:
    """If only the damaged frame explains why files are gone, their log is quarantined. A repair loses nothing."""
    cluster = log.cluster
    _compact(table)
    records = _compact(table)
    cluster.end(Ending.KILL)
    _damage_frame(cluster, "payload", -1)
    cluster.start()
    log.sandbox.expect("the logs whose files seem to be missing", cluster.newly_quarantined(), [table.folder])
    cluster.end(Ending.SHUTDOWN)
    expect_reported_loss(execute_repair(cluster), table, ())
    _expect_start(log, "the loss of a compaction's frame", RECOVERING, JOURNAL_SUSPECT)
    log.sandbox.expect("a compacted log after its repair", cluster.client.read(table.partition), records)


def _damage_after_a_kill(log: LogModel, table: LogModel, field: str) -> None:
    """The first frame is the only one that names the compacted files."""
    cluster = log.cluster
    records = _compact(table)
    cluster.cycle(Ending.SHUTDOWN)
    cluster.rest()
    cluster.end(Ending.KILL)
    _damage_frame(cluster, field, -1 if field == "length" else 0)
    [damaged] = cluster.files("journal/").values()
    report = JOURNAL_SUSPECT if field == "length" else JOURNAL_DAMAGED  # No later frame proves the last one durable.
    _expect_start(log, f"damage to the {field} of a frame", RECOVERING, report)
    log.sandbox.require(damaged in cluster.files("trash/").values(), "the damaged journal is not in the trash")
    log.sandbox.expect("a compacted log after damage to the journal", cluster.client.read(table.partition), records)


def _damage_after_a_power_cut(log: LogModel) -> None:
    cluster = log.cluster
    for is_total in (False, True):
        cluster.end(Ending.POWER_CUT)
        file, frames = _journal(cluster)
        if is_total:
            cluster.rewrite(file, bytes(len(frames[0])))
        else:
            _damage_frame(cluster, "CRC", 1)
        cluster.expect_halt("its journal is damaged, and the machine has restarted")
        log.sandbox.require(cluster.new_lines(JOURNAL_DAMAGED), "the damage to the journal is not reported")
        cluster.newly_quarantined()
        repair = execute_repair(cluster)
        log.sandbox.expect("the number of logs that a damaged journal has put in doubt", len(repair.patches), 3)
        expect_reported_loss(repair, log, ())
        log.sandbox.expect("the notes about a lost journal", len(rows_of(repair, log, "note")), 1)
        _expect_start(log, "the repair of a damaged journal", RECOVERING)
        log.append()
        cluster.rest()


def _restore_journaled_bytes(cluster: StorageCluster) -> None:
    kinds = ("zeros", "a changed record", "a cut in a record", "a missing segment", "an unreadable block")
    cluster.restart(limits={"direct_sync_files": 0})
    *logs, intact = new_logs(cluster, "journaled", len(kinds) + 1)
    for log in (*logs, intact):
        log.fill(2)
    unsynced = logs[0].placed(logs[0].new_batch(), logs[0].end)
    cluster.end(Ending.KILL)
    for log, kind in zip(logs, kinds, strict=True):
        inflict(log, cluster.sandbox.rng.choice(log.batches), kind)
    damaged_disk(cluster.host).append(logs[0].file_at(0), unsynced)
    logs[0].add(unsynced)
    cluster.new_lines("journaled bytes restored")
    _expect_start(intact, "damage to journaled bytes", RECOVERING)
    restored = sorted(line["file"] for line in cluster.new_lines("journaled bytes restored"))
    cluster.sandbox.expect("the restored files", restored, [log.file_at(0) for log in logs])
    for log in logs:
        log.check()


def quarantine_keeps_journaled_records(sandbox: Sandbox) -> None:
    """A log that a recovery quarantines keeps the records that were durable only in the commit journal, even through a
    later power cut, when that journal is gone. A crash while recovery restores such records loses no later batch, and
    a damaged copy of those batches is never used."""
    cluster = StorageCluster(sandbox, limits={"direct_sync_files": 0})
    log = new_log(cluster, "events")
    log.fill(4)
    cluster.cycle(Ending.SHUTDOWN)
    log.fill(2)
    cluster.rewrite(log.file_at(0), None)
    intact_files = log.files()
    for ending in (sandbox.rng.choice((Ending.KILL, Ending.POWER_CUT)), Ending.POWER_CUT):
        cluster.cycle(ending)
        cluster.rest()
        sandbox.expect("the quarantined logs", cluster.newly_quarantined(), [log.folder])
        sandbox.require(log.files() == intact_files, "a quarantined log has lost acknowledged records in a crash")
    _interrupt_restorations(StorageCluster(sandbox, limits={"direct_sync_files": 0}, name="v"))


def _interrupt_restorations(cluster: StorageCluster) -> None:
    """Either the tail file or the segment must have an intact tail. Otherwise the log is quarantined, and the file
    moves to the trash."""
    sandbox = cluster.sandbox
    *logs, unlucky = new_logs(cluster, "restored", 5, 100)
    cases = (("intact", False), ("cut", False), ("damaged", False), ("intact", True))
    for log, (segment, is_copy_damaged) in zip(logs, cases, strict=True):
        _interrupt_restoration(log, segment, is_copy_damaged)
        cluster.start()
        reports = (cluster.newly_quarantined(), cluster.new_lines(TAIL_FILE_LEFT), log.files(".tail"))
        sandbox.expect(f"the quarantined logs, warnings and tail files of {log.label}", reports, ([], [], {}))
        log.check()
    tail_files = _interrupt_restoration(unlucky, "cut", is_copy_damaged=True)
    for to_warn_of in (list(tail_files), []):
        cluster.start()
        sandbox.expect("the quarantined logs without an intact tail", cluster.newly_quarantined(), [unlucky.folder])
        disk = cluster.host.disk
        kept = [(name.partition("/")[0], disk.read(name, 0, size)) for name, size in disk.listing() if ".tail" in name]
        sandbox.expect("the tail files that stay", kept, [("trash", data) for data in tail_files.values()])
        warned = [line["file"] for line in cluster.new_lines(TAIL_FILE_LEFT)]
        sandbox.expect("the tail files in the warnings", warned, to_warn_of)
        cluster.end()
    cluster.start()


def _interrupt_restoration(log: LogModel, segment: str, is_copy_damaged: bool) -> dict[str, bytes]:
    """Kill a node that has saved the tail of a segment. In the segment, the tail is then "intact", "cut" or
    "damaged". With `is_copy_damaged`, a bit of the tail file changes. Returns that file."""
    cluster = log.cluster
    sandbox = log.sandbox
    log.label += f" (tail {segment}, tail file damaged: {is_copy_damaged})"
    log.fill(2)
    tail = log.placed(log.new_batch(), log.end)
    cluster.end(Ending.KILL)
    inflict(log, sandbox.rng.choice(log.batches), "zeros")
    damaged_disk(cluster.host).append(log.file_at(0), tail)
    log.add(tail)
    cluster.host.start()
    is_saved = sandbox.run_until(lambda: log.files(".tail"), 1000)
    sandbox.require(is_saved, f"a recovery does not save the tail of {log.label}")
    if segment == "cut":
        sandbox.run_until(lambda: tail not in log.files()[log.file_at(0)], 1000)
    cluster.kill_at_once()
    [(file, content)] = log.files(".tail").items()
    sandbox.expect("the content of a tail file", content, tail)
    if segment == "damaged":
        inflict(log, log.batches[-1], "zeros")
    if is_copy_damaged:
        cluster.rewrite(file, flipped(content, sandbox.rng.randrange(len(content))))
    return log.files(".tail")


def _damage_journal_and_tail(log: LogModel) -> None:
    """Without the journal, nothing shows that an incomplete batch was never durable."""
    cluster = log.cluster
    tail = log.placed(log.new_batch(), log.end)[:100]
    cluster.end(Ending.KILL)
    _damage_frame(cluster, "CRC", 1)
    damaged_disk(cluster.host).append(log.file_of(log.segments[-1]), tail)
    files = log.files()
    cluster.start()
    log.sandbox.expect("the quarantined logs after damage to the journal", cluster.newly_quarantined(), [log.folder])
    log.sandbox.require(log.files() == files, "a log is truncated although the journal is damaged")
