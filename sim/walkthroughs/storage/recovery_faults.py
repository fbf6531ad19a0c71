"""This walkthrough lets the disk fail while a starting node copies records from its commit journal into their segments.

The *tail* of a segment is what follows the bytes of which the journal has a copy. To replace these bytes, recovery
reads the tail, saves it in a tail file, truncates the segment, and appends both again.
"""

from typing import Final

from odradek.core.effects import Read, Replace
from odradek.core.log.files.marker import MARKER
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster
from odradek.sim.walkthroughs.storage.damage import change_batch, inflict
from odradek.sim.walkthroughs.storage.devices import Calls
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, LogModel, joined, new_logs

BLOCK_BYTES: Final = 4096
TAIL_FILES: Final = Calls(Replace, "*.tail")


def recovery_meets_disk_faults(sandbox: Sandbox) -> None:
    """A fault during recovery spares all other durable bytes. A node starts even on a full disk. A log that
    cannot be restored is quarantined, and the journal's copies are never written at a wrong position."""
    cluster = StorageCluster(sandbox, limits={"direct_sync_files": 0, "recovery_read_bytes": 1000})
    cases = (
        _lose_the_shutdown_marker,
        _fail_to_save_the_tail,
        _fail_to_read_the_tail_once,
        _lose_a_block_of_the_tail,
        _lose_bytes_before_the_copy,
        _lose_the_whole_file,
        _fail_to_read_a_torn_batch,
        _exchange_the_last_batch,
    )
    for log, case in zip(new_logs(cluster, "events", len(cases), 100), cases, strict=True):
        log.fill(2)
        case(log)


def _start(log: LogModel, is_quarantined: bool) -> None:
    """Start the node, and check whether it quarantines this log."""
    log.cluster.start()
    log.sandbox.expect(f"{log.label} is quarantined", log.folder in log.cluster.newly_quarantined(), is_quarantined)


def _crash_with_a_tail(log: LogModel, ending: Ending) -> None:
    """End the process, and leave a segment with a hole at its first batch, and with a tail of two blocks."""
    log.add(log.placed(log.new_batch(2 * BLOCK_BYTES + BATCH_BYTES), log.end))
    log.cluster.end(ending)
    log.cluster.rewrite(log.file_at(0), joined(log.batches))
    inflict(log, log.batches[0], "zeros")


def _lose_the_shutdown_marker(log: LogModel) -> None:
    """The node recovers as after a crash. It ignores an operator's file whose name resembles that of a tail file."""
    cluster = log.cluster
    cluster.end(Ending.SHUTDOWN)
    cluster.rewrite("notes.tail", b"some text")
    with cluster.device.failing(Calls(Read, MARKER), "EIO"):
        _start(log, is_quarantined=False)
    log.check()


def _fail_to_save_the_tail(log: LogModel) -> None:
    """An I/O error stops the node before it changes the segment. On a full disk, it goes on without a tail file."""
    cluster = log.cluster
    _crash_with_a_tail(log, Ending.KILL)
    before = log.files()
    with cluster.device.failing(TAIL_FILES, "EIO"):
        cluster.expect_halt("it cannot save the tail of a segment")
    log.sandbox.require(log.files() == before, "a segment is rewritten although its tail could not be saved")
    with cluster.device.failing(TAIL_FILES, "ENOSPC"):
        _start(log, is_quarantined=False)
    log.check()


def _fail_to_read_the_tail_once(log: LogModel) -> None:
    """After a kill the file lacks nothing, so it stays as it is: the next read may succeed."""
    _crash_with_a_tail(log, Ending.KILL)
    log.cluster.rewrite(log.file_at(0), joined(log.batches))
    with log.cluster.device.failing(Calls(Read, log.file_at(0)), "EIO"):
        _start(log, is_quarantined=True)
    log.check_files()


def _lose_a_block_of_the_tail(log: LogModel) -> None:
    """After a power cut only the journal has the first batch, so it is restored, and the bad block becomes zeros."""
    _crash_with_a_tail(log, Ending.POWER_CUT)
    log.cluster.host.disk.make_unreadable(log.file_at(0), BLOCK_BYTES, 1)
    _start(log, is_quarantined=True)
    content = bytearray(joined(log.batches))
    content[BLOCK_BYTES : 2 * BLOCK_BYTES] = bytes(BLOCK_BYTES)
    log.sandbox.require(log.files() == {log.file_at(0): content}, "an unreadable block costs other bytes of its file")


def _fail_to_read_a_torn_batch(log: LogModel) -> None:
    """A broken batch that is not known to be durable is dropped. But if it cannot be read, it may have been whole, with
    a damaged length, so the node must warn."""
    cluster = log.cluster
    torn = log.placed(log.new_batch(3 * BLOCK_BYTES), log.end)[:-1]
    cluster.end(Ending.KILL)
    damaged_disk(cluster.host).append(log.file_at(0), torn)
    cluster.host.disk.make_unreadable(log.file_at(0), 2 * BLOCK_BYTES, 1)
    _start(log, is_quarantined=False)
    warned = [line["log"] for line in cluster.new_lines("damaged tail dropped")]
    log.sandbox.expect("the logs that may lack acknowledged records", warned, [log.folder])
    log.check_files()


def _exchange_the_last_batch(log: LogModel) -> None:
    """The disk has kept another batch with the same offsets and a valid CRC. Only the journal shows the difference."""
    last = log.batches[-1]
    other = log.placed(log.new_batch(), last.header.base_offset)
    log.cluster.cycle(Ending.KILL)
    log.cluster.rest()
    log.cluster.end(Ending.KILL)
    change_batch(log, last, other)
    _start(log, is_quarantined=True)


def _lose_bytes_before_the_copy(log: LogModel) -> None:
    _shorten_synced_bytes(log, log.batches[0].data)


def _lose_the_whole_file(log: LogModel) -> None:
    _shorten_synced_bytes(log, None)


def _shorten_synced_bytes(log: LogModel, rest: bytes | None) -> None:
    """Leave only `rest` of a segment whose first two batches were synced, and whose third batch is in the journal."""
    cluster = log.cluster
    cluster.cycle(Ending.SHUTDOWN)
    log.append()
    cluster.end(Ending.KILL)
    cluster.rewrite(log.file_at(0), rest)
    _start(log, is_quarantined=True)
    *synced, journaled = log.batches
    restored = (rest or b"").ljust(len(joined(synced)), b"\0") + journaled.data
    log.sandbox.expect(f"the segment of {log.label}", log.files().get(log.file_at(0)), restored)
