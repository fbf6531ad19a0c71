"""Which batches of other replicas a repair copies into a damaged log."""

from random import Random

import pytest

from odradek.core.log.producers.producer_txns import TxnMarker, marker_batch
from odradek.core.offline.completion import Completion, DamagedLog, purged_end_of
from odradek.core.offline.other_replicas import OtherReplica
from odradek.core.offline.patching import LogPatch, content
from odradek.core.offline.salvage import SegmentBytes, salvage
from odradek.core.records import thin
from odradek.core.records.batch import CRC_AT, place, scan
from odradek.core.records.build import Record, build

SEGMENT = f"log/{0:020}.log"
LEADER_EPOCH = 9


class Files(dict):
    def read(self, file, at, size):
        return self.get(file, b"")[at : at + size]

    def perform(self, listing):
        return tuple((file, len(data)) for file, data in self.items())


def batch(offset, epoch, **header):
    record = Record(offset, 0, None, b"%d of epoch %d" % (offset, epoch))
    return bytes(build([record], base_offset=offset, leader_epoch=epoch, **header))


def log_of(*epochs):
    """One batch with one record for each of these leader epochs."""
    return [batch(offset, epoch) for offset, epoch in enumerate(epochs)]


def committed_transaction():
    """A transaction at offset 0, with its marker at offset 2."""
    marker = marker_batch(TxnMarker(7, 0, True, 0), 0)
    place(marker, 2, 0)
    first = batch(0, 0, producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    return [first, batch(1, 0), bytes(marker), batch(3, 0)]


def zeroed(batches, *offsets):
    return [bytes(len(data)) if offset in offsets else data for offset, data in enumerate(batches)]


def flipped(batches, offset, position):
    data = bytearray(batches[offset])
    data[position] ^= 1
    return [*batches[:offset], bytes(data), *batches[offset + 1 :]]


def segmented(batches, count):
    return Files({f"log/{at:020}.log": b"".join(batches[at : at + count]) for at in range(0, len(batches), count)})


class Repaired:
    """The repair of a log whose other replicas are on the nodes 2, 3 and so on."""

    def __init__(self, damaged, *others, durable_end=None, file=SEGMENT, start=0):
        durable_end = len(damaged) if durable_end is None else durable_end
        self.own = damaged if isinstance(damaged, Files) else Files({file: b"".join(damaged)})
        self.others = [segmented(other, 3) for other in others]
        replicas = [OtherReplica(node, files) for node, files in enumerate(self.others, 2)]
        salvaged = list(salvage(self.own, "log", dict(self.own.perform(None)), (start, durable_end)))
        log = DamagedLog("log", start, durable_end, LEADER_EPOCH, purged_end_of(salvaged))
        parts = Completion(log, replicas).parts(salvaged)
        self.patch = LogPatch(parts, start, LEADER_EPOCH, False, None)

    @property
    def files(self):
        return Files(
            (file, b"".join(content(pieces, SegmentBytes(self.own, file, len(self.own.get(file, b""))))))
            for file, pieces in self.patch.files.items()
        )

    @property
    def batches(self):
        return [data[at : at + header.size] for data in self.files.values() for at, header in scan(data)]

    @property
    def rows(self):
        return [(row["kind"], row.get("first_offset"), row.get("last_offset")) for row in self.patch.rows]


@pytest.mark.parametrize("order", [1, -1])
def test_a_batch_of_one_replica_confirms_the_marker_that_only_another_has(order):
    log = [*committed_transaction(), batch(4, 3)]
    others = [log[:3], zeroed(log, 2)]

    assert Repaired(zeroed(log, 2, 3), *others[::order]).batches == log


def test_the_current_epoch_does_not_hide_that_the_damaged_log_has_diverged():
    repaired = Repaired(zeroed(log_of(0, 0, 0), 2), log_of(0, LEADER_EPOCH, LEADER_EPOCH), log_of(0, 0, 0))

    assert repaired.batches[2:] == [thin.filler(2, 3, 0, False)]


def test_a_value_does_not_return_after_its_tombstone_has_expired():
    log = log_of(0, 0, 0)

    repaired = Repaired([*zeroed(log[:2], 1), bytes(thin.filler(2, 3, 0, True))], log)

    assert repaired.rows == [("lost", 1, 1)]


def damaged_at_random(rng, log):
    for offset in rng.sample(range(len(log)), rng.randint(0, min(5, len(log)))):
        log = zeroed(log, offset) if rng.random() < 0.5 else flipped(log, offset, rng.choice((CRC_AT, -2)))
    return log


def test_no_damage_brings_a_foreign_record_or_a_gap_into_the_durable_offsets():
    for seed in range(300):
        rng = Random(seed)
        epochs = sorted(rng.choices((0, 2, 4, LEADER_EPOCH), k=12))
        log = log_of(*epochs)
        others = []
        for shared in rng.choices(range(1, 13), k=2):
            uncommitted = [epochs[shared - 1]] * rng.randrange(4)
            ends_an_epoch = shared == 12 or epochs[shared] != epochs[shared - 1]
            others.append(damaged_at_random(rng, log_of(*epochs[:shared], *uncommitted * ends_an_epoch)))

        repaired = Repaired(segmented(damaged_at_random(rng, log), rng.randint(2, 6)), *others, durable_end=12)

        lost = {offset for kind, first, last in repaired.rows if kind == "lost" for offset in range(first, last + 1)}
        kept = [data for offset, data in enumerate(log) if offset not in lost]
        with_records = [data for data in repaired.batches if not thin.any_thinned(data)]
        assert with_records[: len(kept)] == kept, seed
        assert not Repaired(repaired.files, durable_end=12).patch.changed, seed
