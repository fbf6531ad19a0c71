"""These walkthroughs check the hard cases of `odradek log repair` on one node."""

from contextlib import suppress
from itertools import count
from typing import Final

from odradek.core.errors import Unusable
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.records.batch import CRC_AT, HEADER_BYTES
from odradek.core.records.build import Record, build
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster
from odradek.sim.walkthroughs.storage.compacting import await_compaction
from odradek.sim.walkthroughs.storage.crash_points import copy_of, cut_power, survey_after_reboot
from odradek.sim.walkthroughs.storage.damage import change_batch, flipped, inflict, with_header
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, LogModel, append_together, new_log, new_logs
from odradek.sim.walkthroughs.storage.repair_command import (
    ALL_LOGS,
    RepairedFiles,
    execute_repair,
    expect_reported_loss,
    expect_survivors,
    plan_repair,
    rows_of,
)

BLOCK_BYTES: Final = 4096
PROVABLE_MARKERS: Final = {
    "length": 9,
    "CRC": CRC_AT,
    "flags": 22,
    "timestamp": 34,
    "producer": 50,
    "outcome": 69,
    "coordinator": 76,
}
"""A position within each field of a marker. A marker with one changed byte can be rebuilt from the rest."""


def repair_salvages_the_most(sandbox: Sandbox) -> None:
    """A repair keeps every intact batch, takes no record's value for a batch, brings no deleted record back, and uses
    no offset again. It keeps the producers, also those that may have lost a batch. After an interruption at any point,
    running it again gives the same files."""
    cluster = StorageCluster(sandbox, limits={"metadata_snapshot_bytes": sandbox.rng.choice((500, 1 << 20))})
    _interrupt(new_log(cluster, "interrupted"))
    cases = (_lose_blocks, _hide_decoys, _lose_neighbours, _lose_the_start, _lose_producers, _repeat_a_later_batch)
    logs = new_logs(cluster, "events", len(cases), 100)
    epochs = new_log(cluster, "epochs", 100)
    restored = _confuse_epochs(epochs)
    losses = {log: case(log) for log, case in zip(logs, cases, strict=True)}
    losses[epochs] = []
    cluster.end(Ending.SHUTDOWN)
    for choice, number in ((RepairChoice("events", 1), 1), (RepairChoice("events"), 6), (RepairChoice("other"), 0)):
        plan = plan_repair(cluster, choice)
        sandbox.expect(
            f"the selected and the damaged logs of {choice}", (plan.selected, len(plan.patches)), (number, number)
        )
    repair = execute_repair(cluster)
    sandbox.expect("the restored epochs", rows_of(repair, epochs, "restored", "offset"), [(at,) for at in restored])
    sandbox.expect("what a second repair finds", plan_repair(cluster).rows, [])
    cluster.start()
    epochs.check_files()
    for log, lost in losses.items():
        expect_reported_loss(repair, log, lost)
        log.check_producers()
        expect_survivors(log, lost)
    _estimate_the_end(new_log(cluster, "estimated"))
    _repair_beside_old_copies(new_log(cluster, "table", 1))


def _lose_blocks(log: LogModel) -> list[int]:
    """An unreadable byte costs the batches that touch its block."""
    size = 1000
    append_together([(log, log.new_batch(size)) for _ in range(15)])
    block = log.sandbox.rng.randrange(3)
    log.cluster.host.disk.make_unreadable(
        log.file_at(0), block * BLOCK_BYTES + log.sandbox.rng.randrange(BLOCK_BYTES), 1
    )
    return list(range(2 * (block * BLOCK_BYTES // size), 2 * ((block + 1) * BLOCK_BYTES // size + 1)))


def _hide_decoys(log: LogModel) -> list[int]:
    """The value of the damaged batch holds batches: with old or far offsets, with a wrong CRC, or without successor."""
    log.append()
    decoys = [log.placed(log.new_batch(), offset) for offset in (0, 2, 1 << 50, (1 << 50) + 2, 3, 5, 9)]
    decoys[4] = flipped(decoys[4], -3)
    log.append(bytes(build([Record(0, log.cluster.wall_ms, b"key", b"".join(decoys))])))
    log.append()
    change_batch(log, log.batches[1], bytes(HEADER_BYTES) + log.batches[1].data[HEADER_BYTES:])
    return [2]


def _lose_neighbours(log: LogModel) -> list[int]:
    """The headers of two damaged batches lead to an intact one, although its successor is destroyed."""
    log.fill(7)
    kinds = {1: "a changed record", 2: "a changed record", 4: "zeros", 6: "a changed record"}
    return [offset for at, kind in kinds.items() for offset in inflict(log, log.batches[at], kind)]


def _lose_the_start(log: LogModel) -> list[int]:
    """Deleted records do not count as lost."""
    log.fill(4)
    log.delete_before(5)
    inflict(log, log.batches[0], "a changed record")
    inflict(log, log.batches[2], "a changed record")
    return [5]


def _lose_producers(log: LogModel) -> list[int]:
    for producer_id in (0, 1, 0, 1, 2):
        log.append(log.new_batch(times=(log.cluster.wall_ms,), **log.next_of(producer_id)))
    log.producers[0] = log.producers[0]._replace(last_sequence=0)  # Only its first batch survives.
    return list(inflict(log, log.batches[2], "a changed record"))


def _repeat_a_later_batch(log: LogModel) -> list[int]:
    """A misdirected write has put an intact batch of the log in the wrong place."""
    log.fill(5)
    inflict(log, log.batches[1], "a changed record")
    change_batch(log, log.batches[2], log.batches[4].data)
    return [2, 3, 4, 5]


def _confuse_epochs(log: LogModel) -> list[int]:
    """Give a batch the next epoch and another one the previous epoch, and return their offsets."""
    log.fill(3)
    log.cluster.cycle(Ending.POWER_CUT)
    log.fill(3)
    early, late = log.batches[1], log.batches[5]
    change_batch(log, early, with_header(early.data, leader_epoch=late.header.leader_epoch))
    change_batch(log, late, with_header(late.data, leader_epoch=early.header.leader_epoch))
    return [early.header.base_offset, late.header.base_offset]


def _estimate_the_end(log: LogModel) -> None:
    """Bytes without headers that follow the known end of a damaged log may have held records."""
    cluster = log.cluster
    log.fill(2)
    cluster.rest()
    cluster.end(Ending.KILL)
    inflict(log, log.batches[0], "a changed record")
    damaged_disk(cluster.host).append(log.file_at(0), bytes(BATCH_BYTES))
    rows = rows_of(execute_repair(cluster), log, "lost", "first_offset", "last_offset", "end_is_estimated")
    cluster.start()
    end = cluster.client.offset(log.partition)
    log.sandbox.expect("the losses of a log whose end is unknown", rows, [(0, 1, None), (4, end - 1, True)])
    log.sandbox.require(end >= log.end + BATCH_BYTES // 7, f"the estimated end {end} may be too low")


def _repair_beside_old_copies(log: LogModel) -> None:
    """A crash has left the inputs of a compaction beside their merged copy, which is then damaged."""
    cluster = log.cluster
    log.fill(4)
    inputs = log.files()
    log.configure(
        {"cleanup.policy": "compact", "internal.segment.bytes": 3 * BATCH_BYTES, "min.cleanable.dirty.ratio": 0}
    )
    await_compaction(cluster)
    names = list(log.files())
    cluster.end(Ending.KILL)
    lost = [*inflict(log, log.batches[1], "zeros"), *inflict(log, log.batches[3], "a changed record")]
    for file in list(inputs)[:3]:
        cluster.rewrite(file, inputs[file])
    cluster.start()
    log.sandbox.expect("the number of files of a quarantined log", len(log.files()), 5)
    cluster.end()
    expect_reported_loss(execute_repair(cluster), log, lost)
    log.sandbox.expect("the files of a repaired compacted log", list(log.files()), names)
    cluster.start()
    expect_survivors(log, lost)


def _interrupt(log: LogModel) -> None:
    cluster = log.cluster
    log.fill(8)
    log.delete_before(1)
    cluster.end(Ending.SHUTDOWN)
    lost = [*inflict(log, log.batches[1], "zeros"), *inflict(log, log.batches[7], "a changed record")]
    damaged = copy_of(cluster.host.disk)
    execute_repair(cluster)
    for changes in count():
        disk = copy_of(damaged)
        files = RepairedFiles(disk, changes)
        with suppress(OSError, Unusable):
            Repair(survey_after_reboot(cluster, disk), ALL_LOGS).apply(files)
            log.sandbox.require(files.changes <= changes, "a repair reports success although a write has failed")
            break
        cut_power(disk)
        again = Repair(survey_after_reboot(cluster, disk), ALL_LOGS)
        if again.patches:
            again.apply(RepairedFiles(disk))
        result = {name: disk.read(name, 0, size) for name, size in disk.listing() if name in log.files()}
        log.sandbox.require(result == log.files(), f"an interruption after {changes} changes alters a repair's result")
    cluster.start()
    expect_survivors(log, lost)


def repair_ends_transactions(sandbox: Sandbox) -> None:
    """A repair rebuilds a marker that its remains prove. If a marker may be lost, it reports the transaction as in
    doubt, and ends it as the operator has chosen. Damage that cannot have held a marker ends no transaction."""
    cluster = StorageCluster(sandbox)
    choice = RepairChoice(commit=sandbox.happens())
    kinds = (*PROVABLE_MARKERS, "whole CRC", "zeros", "wide zeros", "data", "large data", "two open", "still open")
    logs = new_logs(cluster, "events", len(kinds), 100)
    cases = [DamagedTransaction(log, kind, choice.commit) for log, kind in zip(logs, kinds, strict=True)]
    cluster.rest()
    cluster.end(Ending.SHUTDOWN)
    repair = execute_repair(cluster, choice)
    cluster.start()
    for case in cases:
        case.check(repair)


class DamagedTransaction:
    """A log with a transaction at the offsets 0 and 1, a bystander's batch at 2, and the marker at 3. It gets one kind
    of damage, and predicts the result of the repair."""

    def __init__(self, log: LogModel, kind: str, commits_in_doubt: bool) -> None:
        self.log = log
        log.label += f" ({kind})"
        writer = log.new_transactional_producer()
        log.append(log.new_batch(**log.next_of(writer)))
        bystander = log.new_transactional_producer() if "open" in kind else None
        self.is_committed = log.sandbox.happens()
        header = {} if bystander is None else log.next_of(bystander)
        log.append(log.new_batch(2000 if kind == "large data" else BATCH_BYTES, (log.cluster.wall_ms,), **header))
        log.end_transaction(writer, self.is_committed, bumps_epoch=log.sandbox.happens())
        log.append()
        self.bystander = bystander
        self.lost = self._damage(kind)
        self.restored = [(3, writer, _outcome(self.is_committed))] if kind in PROVABLE_MARKERS else []
        self.in_doubt = []
        if 3 in self.lost:
            self.is_committed = commits_in_doubt
            self.in_doubt.append((writer, 0, _outcome(commits_in_doubt)))
        if kind == "two open" and bystander is not None:
            self.in_doubt.append((bystander, 2, "open"))

    def _damage(self, kind: str) -> list[int]:
        """Damage the log, and return the offsets that are lost."""
        log = self.log
        _, data, marker, last = log.batches
        if kind in PROVABLE_MARKERS:
            change_batch(log, marker, flipped(marker.data, PROVABLE_MARKERS[kind]))
            return []
        if kind == "whole CRC":
            change_batch(log, marker, with_header(marker.data, crc=marker.header.crc ^ 0xFFFFFFFF))
            return [3]
        if kind in ("data", "still open"):
            return list(inflict(log, data if kind == "data" else last, "a changed record"))
        zeroed = {"wide zeros": (data, marker), "large data": (data,)}.get(kind, (marker,))
        return [offset for batch in zeroed for offset in inflict(log, batch, "zeros")]

    def check(self, repair: Repair) -> None:
        log = self.log
        expect = log.sandbox.expect
        client = log.cluster.client
        expect_reported_loss(repair, log, self.lost)
        restored = rows_of(repair, log, "restored", "offset", "producer_id", "outcome")
        expect(f"the restored markers of {log.label}", restored, self.restored)
        in_doubt = rows_of(repair, log, "in_doubt", "producer_id", "first_offset", "outcome")
        expect(f"the transactions in doubt in {log.label}", in_doubt, self.in_doubt)
        if self.restored:
            log.check()
        if self.bystander is not None:
            expect(f"the last stable offset of {log.label}", client.offset(log.partition, committed=True), 2)
            log.end_transaction(self.bystander, commit=True)
        hidden = self.lost + ([] if self.is_committed else [0, 1])
        visible = [record for record in log.records if record.offset not in hidden]
        expect(f"the committed records of {log.label}", client.read(log.partition, committed=True), visible)


def _outcome(commit: bool) -> str:
    return "commit" if commit else "abort"
