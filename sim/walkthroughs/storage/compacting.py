"""This walkthrough compares what compaction keeps with the manual's table "What stays", batch by batch."""

from itertools import pairwise
from typing import Final

from odradek.core.base.notes import LOG_COMPACTED
from odradek.core.records.batch import Header
from odradek.core.records.build import Record, build
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import CHECK_MS, HOUR_MS, StorageCluster, tiny_limits
from odradek.sim.walkthroughs.storage.model import LogModel, StoredBatch, batches_in, joined, new_log

IDEMPOTENT: Final = 1_000_000
"""The id of an idempotent producer. No coordinator issues one that is so high."""
KEY_BYTES: Final = 24
"""The memory for one key in the cleaner's map."""


def await_compaction(cluster: StorageCluster) -> None:
    """Wait until two checks of the cleaner have begun no pass. The first may only have synced the segments."""

    def new_passes() -> int:
        before = len(cluster.worker.passes)
        cluster.sandbox.sleep(2 * CHECK_MS + 20)
        return len(cluster.worker.passes) - before

    cluster.sandbox.eventually("the passes over logs that do not change", new_passes, 0, 5000)
    cluster.rest()


def stored_batches(log: LogModel) -> list[StoredBatch]:
    return batches_in(b"".join(log.files().values()))


class CompactedTopic:
    """A compacted partition, and the model of what must stay in it. `log` has all that was ever appended."""

    def __init__(self, log: LogModel) -> None:
        self.log = log
        self.cluster = log.cluster
        self.sandbox = log.sandbox
        self.writers = [log.new_transactional_producer() for _ in range(2)]
        self.aborted: set[int] = set()
        """The offsets of the records of aborted transactions."""
        self.transactions: dict[int, list[int]] = {}
        """For the offset of each marker, the base offsets of the batches of its transaction."""
        self.horizons: dict[int, int] = {}
        """For the offset of each tombstone and marker, the delete horizon that it got first."""
        self.clean_end = 0
        """The offset before which the log must be compacted."""
        self.records: list[Record] = []
        """All records that were appended, without the markers."""

    def write(self, producer_id: int | None, may_lack_keys: bool = False) -> None:
        rng = self.sandbox.rng
        records = []
        for at in range(rng.randint(1, 4)):
            key = b"%d" % rng.randrange(rng.choice((3, 3, 20)))
            value = None if self.sandbox.happens(0.3) else rng.randbytes(rng.randrange(20))
            lacks_key = may_lack_keys and self.sandbox.happens(0.2)
            records.append(Record(at, self.cluster.wall_ms - at, None if lacks_key else key, value, ((b"h", key),)))
        producer = {} if producer_id is None else self.log.next_of(producer_id)
        self._append(bytes(build(records, compression=rng.choice((0, 0, 1, 3)), **producer)))

    def _append(self, batch: bytes) -> None:
        self.log.append(batch)
        self.records += self.log.batches[-1].records

    def end_transaction(self, writer: int) -> None:
        log = self.log
        first = log.producers[writer].transaction_start if writer in log.producers else -1
        if first < 0:
            return
        batches = [
            batch for batch in log.batches if batch.header.producer_id == writer and batch.header.base_offset >= first
        ]
        self.transactions[log.end] = [batch.header.base_offset for batch in batches]
        commit = self.sandbox.happens()
        if not commit:
            self.aborted.update(record.offset for batch in batches for record in batch.records)
        log.end_transaction(writer, commit, bumps_epoch=writer == self.writers[0])

    def write_round(self) -> None:
        """Write without compaction, end all transactions, and close the active segment."""
        self.log.configure({"cleanup.policy": "delete"})
        for producer_id in self.sandbox.rng.sample(3 * [None, IDEMPOTENT, *self.writers], 12):
            self.write(producer_id, may_lack_keys=True)
            if producer_id in self.writers and self.sandbox.happens(0.6):
                self.end_transaction(producer_id)
        for writer in self.writers:
            self.end_transaction(writer)
        self.clean_end = self.log.end
        self._append(self.log.new_batch(self.log.segment_bytes, key=b"large"))

    def compact(self, pause_ms: int = 0) -> None:
        """Let time pass, let the cleaner finish, and compare. There must be something to compact."""
        before = stored_batches(self.log)
        self.cluster.host.skew_ms += pause_ms
        began_ms = self.cluster.wall_ms
        self.log.configure({"cleanup.policy": "compact"})
        await_compaction(self.cluster)
        after = stored_batches(self.log)
        self._check_records(after)
        self._check_headers(after)
        self._check_horizons(after, began_ms)
        self._check_markers(before, after)
        self._check_fetches(after)
        removed = sum(batch.header.count for batch in before) - sum(batch.header.count for batch in after)
        freed = len(joined(before)) - len(joined(after))
        lines = self.cluster.new_lines(LOG_COMPACTED)
        reported = (sum(line["removed"] for line in lines), sum(line["before"] - line["after"] for line in lines))
        self.sandbox.expect("the removed records and the freed bytes in the reports", reported, (removed, freed))

    def _has_expired(self, offset: int) -> bool:
        return offset in self.horizons and self.horizons[offset] <= self.cluster.wall_ms

    def _check_records(self, stored: list[StoredBatch]) -> None:
        clean = [record for record in self.records if record.offset < self.clean_end]
        newest = {
            record.key: record for record in clean if record.key is not None and record.offset not in self.aborted
        }
        promised = [record for record in sorted(newest.values()) if not self._has_expired(record.offset)]
        promised += self.records[len(clean) :]
        actual = [record for batch in stored if not batch.header.is_control for record in batch.records]
        self.sandbox.expect("the records in the compacted files", actual, promised)
        self.sandbox.expect(
            "the committed records", self.cluster.client.read(self.log.partition, committed=True), promised
        )

    def _check_headers(self, stored: list[StoredBatch]) -> None:
        """Batches leave no gaps and keep their headers. An empty one stays exactly if its producer needs it."""
        log = self.log
        expect = self.sandbox.expect
        headers = [batch.header for batch in stored]
        expect(
            "the base offsets",
            [0] + [header.next_offset for header in headers],
            [header.base_offset for header in headers] + [log.end],
        )
        originals = {batch.header.base_offset: batch.header for batch in log.batches}
        for header in headers:
            covered = [old for base, old in originals.items() if header.base_offset <= base < header.next_offset]
            expect(f"the epochs behind {header}", {old.leader_epoch for old in covered}, {header.leader_epoch})
            if header.count:
                expect(f"the codec and the producer of {header}", _identity(header), _identity(covered[0]))
        needed: set[int] = set()
        for producer_id, state in log.producers.items():
            own = [
                base
                for base, old in originals.items()
                if (old.producer_id, old.producer_epoch) == (producer_id, state.epoch) and not old.is_control
            ]
            needed.update(own[-5:] if producer_id == IDEMPOTENT else own[-1:])
        empty = {header.base_offset for header in headers if header.has_producer and not header.count}
        expect(
            "the empty batches of producers", empty, needed - {header.base_offset for header in headers if header.count}
        )
        for content in log.files().values():
            for first, second in pairwise(batch.header for batch in batches_in(content)):
                are_fillers = not (first.count or second.count or first.has_producer or second.has_producer)
                may_merge = are_fillers and first.leader_epoch == second.leader_epoch and not first.has_delete_horizon
                self.sandbox.require(not may_merge, f"two fillers meet at offset {second.base_offset}")

    def _check_horizons(self, stored: list[StoredBatch], began_ms: int) -> None:
        """A tombstone gets its horizon in its first pass, and keeps it. Batches that never had one get none."""
        for batch in stored:
            header = batch.header
            horizon = header.delete_horizon or 0
            mortal = [
                record.offset for record in batch.records if record.value is None or (header.is_control and horizon)
            ]
            for offset in mortal:
                is_new = began_ms <= horizon - HOUR_MS <= self.cluster.wall_ms
                self.sandbox.require(is_new or offset in self.horizons, f"offset {offset} gets the horizon {horizon}")
                self.sandbox.expect(
                    f"the horizon of offset {offset}", horizon, self.horizons.setdefault(offset, horizon)
                )
            if horizon and not mortal:
                is_purged = any(map(self._has_expired, range(header.base_offset, header.next_offset)))
                self.sandbox.require(is_purged, f"nothing has expired in {header}, but it has a horizon")

    def _check_markers(self, before: list[StoredBatch], after: list[StoredBatch]) -> None:
        """A marker gets its horizon in the first pass that finds it unneeded, and goes when that has passed."""
        had = {batch.header.base_offset for batch in before if batch.header.has_producer}
        has = {batch.header.base_offset for batch in after if batch.header.has_producer}
        newest_epoch_at = max(
            batch.header.base_offset for batch in self.log.batches if batch.header.producer_id == self.writers[0]
        )
        for marker, batches in self.transactions.items():
            self.sandbox.expect(f"whether the marker at {marker} stays", marker in has, not self._has_expired(marker))
            if marker == newest_epoch_at or has.intersection(batches):
                self.sandbox.require(marker not in self.horizons, f"the marker at {marker} is needed, but will expire")
            elif not had.intersection(batches):
                self.sandbox.require(marker in self.horizons, f"the marker at {marker} will never expire")

    def _check_fetches(self, stored: list[StoredBatch]) -> None:
        """A consumer gets only batches that have a record for it, and beyond the first no more than it asks for."""
        rng = self.sandbox.rng
        last_offsets = [(batch, batch.records[-1].offset) for batch in stored if batch.header.count]
        for offset in rng.sample(range(self.clean_end), 8):
            following = [batch for batch, last_offset in last_offsets if last_offset >= offset]
            max_bytes = rng.choice((1, len(joined(following[:2])) - 1, len(joined(following[:2])), 1 << 20))
            data = bytes(self.log.fetch(offset, max_bytes).records or b"")
            count = max(1, len(batches_in(data)))
            self.sandbox.expect(f"a fetch from offset {offset}", batches_in(data), following[:count])
            self.sandbox.require(count == 1 or len(data) <= max_bytes, f"a fetch of {max_bytes} bytes gets {len(data)}")


def _identity(header: Header) -> tuple[int, ...]:
    return header.compression, header.last_offset, header.producer_id, header.producer_epoch, header.base_sequence


def compaction_keeps_what_it_must(sandbox: Sandbox) -> None:
    """Compaction keeps exactly the newest committed record of each key, tombstones and markers until their horizons,
    and the headers that producers need, whatever the size of its buffers. Consumers get no batch without a record."""
    rng = sandbox.rng
    cluster = StorageCluster(sandbox)
    log = new_log(cluster, "table", 4, {"min.cleanable.dirty.ratio": 0, "delete.retention.ms": HOUR_MS})
    topic = CompactedTopic(log)
    for keys in (*rng.sample((2, 12, 1000), 3), 1000):
        buffer_bytes = rng.choice((0, 200, 700))
        buffers = {"log.cleaner.dedupe.buffer.size": keys * KEY_BYTES, "log.cleaner.io.buffer.size": buffer_bytes}
        cluster.reconfigure(buffers, limits=tiny_limits(sandbox))
        cluster.cycle()
        topic.write_round()
        topic.compact(HOUR_MS * 2 // 3)
        log.check_producers()
    cluster.cycle()
    if max(topic.horizons.values(), default=0) > cluster.wall_ms:
        topic.compact(HOUR_MS)
    log.check_size()
