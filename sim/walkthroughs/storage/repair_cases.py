"""This module acts out a `RepairCase`: a damaged log, the files of its other replicas, and the result of its repair.

A real node writes the log, and serves it after the repair. The other replicas exist only as copies of the log's folder,
which is all that `odradek log repair --from` needs. So one node is enough for any history of leaders.
"""

from typing import Final, NamedTuple

from odradek.core.offline.repair import Repair
from odradek.core.records import thin
from odradek.core.records.batch import CRC_AT, HEADER_BYTES, parse
from odradek.core.records.build import Record, build
from odradek.sim.walkthroughs.storage.compacting import stored_batches
from odradek.sim.walkthroughs.storage.damage import change_batch, flipped, with_header
from odradek.sim.walkthroughs.storage.model import LogModel, StoredBatch, append_together, batches_in
from odradek.sim.walkthroughs.storage.repair_command import rows_of
from odradek.sim.world.disk import Disk

EPOCHS: Final = "abc"
"""The letters for the leader epochs in which the node writes. The last one is the partition's current epoch."""
FUTURE_EPOCH: Final = 1000
SEGMENT_BATCHES: Final = 3


class RepairCase(NamedTuple):
    """One log and its repair. Each string but the name has one character for each batch."""

    name: str
    written: str
    """The leader epochs of the log's batches, as letters of `EPOCHS`. A capital letter stands for a batch that has
    reached the file, but is not known to be durable."""
    damage: str
    """`.` intact, `0` zeros, `r` a changed record, `s` a changed checksum, `-` missing, `+` followed by stray bytes."""
    replicas: tuple[str, ...]
    """The logs of node 2 and node 3. A letter of `EPOCHS` is the batch that the leader of that epoch wrote there. The
    other characters stand for a changed form of the damaged log's batch: `0` zeros, `!` an epoch that has never begun,
    `t` thinned by compaction, `e` emptied by compaction, and `T` or `E` if a tombstone or marker has expired in it."""
    repaired: str
    """`.` is kept, and a digit is copied from that node. A letter of `EPOCHS` is lost, and its offsets get that epoch;
    as a capital it is also reported as unconfirmed. `x` is an abort marker for a transaction in doubt."""
    contents: str = ""
    """`.` two records with new keys (the default), `=` two records with one new key, `T` records of a transaction, `M`
    its commit marker, `K` values for a certain key, `D` tombstones for that key."""
    start: int = 0
    """The log start offset. A marker takes one offset, and any other batch two."""
    other_segment_batches: int = SEGMENT_BATCHES
    """The number of batches in each segment of the other replicas."""
    has_estimated_end: bool = False
    """Whether an estimated number of lost offsets follows the batches of `repaired`."""


class CaseLog:
    """The log of one case. Call `write` in each epoch, then `copy_replicas` and `damage`, and then the checks."""

    def __init__(self, log: LogModel, case: RepairCase) -> None:
        log.label += f" ({case.name})"
        self.log = log
        self.case = case
        self._epochs: dict[str, int] = {}
        self._writer = log.new_transactional_producer() if "T" in case.contents else -1
        self._originals: dict[tuple[int, str], bytes] = {}
        """The batches as their leaders wrote them, by their index in the log and the letter of their epoch."""
        self._before_damage: list[StoredBatch] = []

    def write(self, epoch: str) -> None:
        """Append the batches of an epoch, which must be the node's current one."""
        log = self.log
        self._epochs[epoch] = log.cluster.image.topics[log.topic].partitions[log.index].leader_epoch
        indexes = [index for index, letter in enumerate(self.case.written) if letter == epoch]
        if self.case.contents:
            for index in indexes:
                self._append(self.case.contents[index])
        else:
            append_together([(log, log.new_batch()) for _ in indexes])
        self._originals |= {(index, epoch): log.batches[index].data for index in indexes}
        if self.case.start and epoch == EPOCHS[-1]:
            log.delete_before(self.case.start)

    def _append(self, content: str) -> None:
        log = self.log
        if content == "M":
            log.end_transaction(self._writer, commit=True)
        elif content == "T":
            log.append(log.new_batch(**log.next_of(self._writer)))
        elif content == "D":
            log.append(bytes(build([Record(at, log.cluster.wall_ms, b"key", None) for at in range(2)])))
        else:
            log.append(log.new_batch(key={".": b"", "=": b"%d" % log.end, "K": b"key"}[content]))

    def _base_offset(self, index: int) -> int:
        return 2 * index - self.case.contents[:index].count("M")

    def _offsets(self, index: int) -> range:
        """Return those offsets of a batch that are not before the log start."""
        return range(max(self.case.start, self._base_offset(index)), self._base_offset(index + 1))

    def _original(self, index: int, epoch: str = "") -> bytes:
        """Return the batch that the leader of an epoch wrote, by default in the epoch that the damaged log has there or
        at its end."""
        epoch = epoch or self.case.written[: index + 1][-1].lower()
        if (index, epoch) not in self._originals:
            self._originals[index, epoch] = with_header(
                self.log.new_batch(), base_offset=self._base_offset(index), leader_epoch=self._epochs[epoch]
            )
        return self._originals[index, epoch]

    def _replica_batch(self, index: int, form: str) -> bytes:
        if form in EPOCHS:
            return self._original(index, form)
        data = self._original(index)
        header = parse(data)
        if form in "tT":
            horizon = header.max_timestamp if form == "T" else None
            return bytes(thin.thinned(header, data[HEADER_BYTES:], (0, 1), horizon))
        if form in "eE":
            return bytes(thin.filler(header.base_offset, header.next_offset, header.leader_epoch, form == "E"))
        return with_header(data, leader_epoch=FUTURE_EPOCH) if form == "!" else bytes(len(data))

    def copy_replicas(self, disks: list[Disk]) -> None:
        """Write the segments of node 2 and node 3 to these disks."""
        for disk, forms in zip(disks, self.case.replicas, strict=False):
            for index, form in enumerate(forms):
                base_offset = self._base_offset(index - index % self.case.other_segment_batches)
                disk.append(self.log.file_at(base_offset), self._replica_batch(index, form))

    def damage(self) -> None:
        """Add the batches that are not known to be durable to the files of the stopped node, and do the damage."""
        log = self.log
        for index, letter in enumerate(self.case.written):
            if letter.isupper():
                file, content = log.files().popitem()
                log.cluster.rewrite(file, content + self._original(index))
        self._before_damage = stored_batches(log)
        for index, kind in enumerate(self.case.damage):
            if kind != ".":
                batch = self._stored(index)
                change_batch(log, batch, _damaged(batch.data, kind))
        for file, content in log.files().items():
            if not content:
                log.cluster.rewrite(file, None)

    def _stored(self, index: int) -> StoredBatch:
        return next(batch for batch in self._before_damage if batch.header.next_offset > self._base_offset(index))

    def _offsets_with(self, results: str) -> list[int]:
        """Return the offsets of the batches that have one of these characters in `RepairCase.repaired`."""
        indexes = [index for index, result in enumerate(self.case.repaired) if result in results]
        return [offset for index in indexes for offset in self._offsets(index)]

    def _survivors(self) -> list[StoredBatch]:
        """Return the batches that the repair must keep or copy, without empty and deleted ones."""
        batches = []
        for index, result in enumerate(self.case.repaired):
            if result == "." and self._offsets(index):
                batches.append(self._stored(index))
            elif result.isdigit() and self._offsets(index):
                form = self.case.replicas[int(result) - 2][index]
                batches += batches_in(self._original(index) if form == "!" else self._replica_batch(index, form))
        return [batch for batch in batches if batch.header.count]

    def check_rows(self, repair: Repair) -> None:
        """Check what the command prints about this log."""
        log = self.log
        expect = log.sandbox.expect
        for kind, node, results in (
            ("copied", 2, "2"),
            ("copied", 3, "3"),
            ("lost", None, "abcABCx"),
            ("unconfirmed", None, "ABC"),
        ):
            rows = rows_of(repair, log, kind, "first_offset", "last_offset", "from_node", "end_is_estimated")
            ranges = [range(first, last + 1) for first, last, source, guessed in rows if source == node and not guessed]
            log.sandbox.require(all(ranges), f"a row `{kind}` of {log.label} has no offsets")
            reported = [offset for offsets in ranges for offset in offsets]
            expect(f"the {kind} offsets of {log.label}", reported, self._offsets_with(results))
        estimates = [
            first for first, guessed in rows_of(repair, log, "lost", "first_offset", "end_is_estimated") if guessed
        ]
        expect(f"the estimated losses of {log.label}", estimates, [self._end] if self.case.has_estimated_end else [])
        in_doubt = rows_of(repair, log, "in_doubt", "outcome")
        expect(f"the transactions in doubt in {log.label}", in_doubt, [("abort",)] * self.case.repaired.count("x"))

    @property
    def _end(self) -> int:
        return self._base_offset(len(self.case.repaired))

    def check_files(self, disk: Disk) -> None:
        """Check the batches of the repaired log, and the leader epochs of its lost offsets."""
        log = self.log
        listing = [(file, size) for file, size in sorted(disk.listing()) if file.startswith(log.folder + "/")]
        segments = [batches_in(disk.read(file, 0, size) or b"") for file, size in listing if file.endswith(".log")]
        batches = [batch for segment in segments for batch in segment if batch.header.next_offset > self.case.start]
        invented = self._offsets_with("x")
        survivors = [batch for batch in batches if batch.header.count and batch.header.base_offset not in invented]
        log.sandbox.expect(f"the repaired batches of {log.label}", survivors, self._survivors())
        epochs = {
            at: header.leader_epoch for header, _ in batches for at in range(header.base_offset, header.next_offset)
        }
        for letter, epoch in self._epochs.items():
            for offset in self._offsets_with(letter + letter.upper()):
                log.sandbox.expect(f"the epoch of the lost offset {offset} of {log.label}", epochs.get(offset), epoch)
        self._check_sizes(segments)

    def _check_sizes(self, segments: list[list[StoredBatch]]) -> None:
        """Copies must be divided into segments about as on their replica."""
        log = self.log
        segments_max = len(self.case.repaired) // self.case.other_segment_batches + 2
        log.sandbox.require(len(segments) <= segments_max, f"the repaired {log.label} has {len(segments)} segments")
        longest = max(sum(batch.header.count > 0 for batch in segment) for segment in segments)
        bound = SEGMENT_BATCHES + self.case.other_segment_batches  # A segment may end with copies from a later one.
        log.sandbox.require(longest < bound, f"a repaired segment of {log.label} has {longest} batches")

    def check_served(self) -> None:
        """Check the end of the log, and what a consumer gets under `read_committed`."""
        log = self.log
        client = log.cluster.client
        batches = [batch for batch in self._survivors() if not batch.header.is_control]
        if "x" in self.case.repaired:
            batches = [batch for batch in batches if not batch.header.is_transactional]
        records = [record for batch in batches for record in batch.records if record.offset >= self.case.start]
        log.sandbox.expect(f"the records of {log.label}", client.read(log.partition, committed=True), records)
        if not self.case.has_estimated_end:
            log.sandbox.expect(f"the end of {log.label}", client.offset(log.partition, committed=True), self._end)


def _damaged(batch: bytes, kind: str) -> bytes:
    """Return a batch with the damage that a character of `RepairCase.damage` stands for."""
    return {
        "0": bytes(len(batch)),
        "r": flipped(batch, -3),
        "s": flipped(batch, CRC_AT),
        "-": b"",
        "+": batch + bytes(HEADER_BYTES),
    }[kind]
