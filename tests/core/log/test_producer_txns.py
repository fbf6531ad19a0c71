"""Open and aborted transactions of a partition, against a plain reading of its batches."""

from random import Random

import pytest
from kafka.record.default_records import DefaultRecordBatch

from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.producers.producer_table import Producer, decode
from odradek.core.log.producers.producer_txns import Aborted, TxnMarker, marker_batch, outcome_in, read_marker
from odradek.core.log.producers.producers import Producers, check_marker
from odradek.core.records.batch import parse, seal
from odradek.core.records.build import Record, build

DATA, COMMIT, ABORT = "data", "commit", "abort"


def take(producers: Producers, offset: int, producer: int, what: str) -> None:
    if what == DATA:
        mine = {"producer_id": producer, "producer_epoch": 0, "base_sequence": offset, "transactional": True}
        batch = build([Record(0, 1, None, b"v")], **mine)
    else:
        batch = marker_batch(TxnMarker(producer, 0, what == COMMIT, 3), 1)
    producers.replay(parse(batch)._replace(base_offset=offset), batch=batch)


def read(log: list[tuple[int, str]]) -> tuple[int, list[Aborted]]:
    began: dict[int, int] = {}
    aborted = []
    for offset, (producer, what) in enumerate(log):
        if what == DATA:
            began.setdefault(producer, offset)
        elif (first := began.pop(producer, None)) is not None and what == ABORT:
            aborted.append(Aborted(producer, first, offset))
    return min(began.values(), default=len(log)), aborted


@pytest.mark.parametrize("seed", range(10))
def test_appends_truncations_and_snapshots_agree_with_the_log(seed: int) -> None:
    rng, producers, log = Random(seed), Producers(1000), []
    for _ in range(200):
        chance, to = rng.random(), rng.randint(max(producers.floor, len(log) - 6), len(log))
        if chance < 0.05:
            assert producers.undo(to)
            del log[to:]
        elif chance < 0.1 and (snapshot := producers.snapshot(to)):
            producers = Producers(1000)
            producers.load(decode(snapshot)[1], to)
            del log[to:]
        elif chance < 0.15:
            producers.expire(2)
        else:
            log.append((rng.randrange(4), rng.choice((DATA, DATA, COMMIT, ABORT))))
            take(producers, len(log) - 1, *log[-1])
        first, high = sorted(rng.randint(0, len(log)) for _ in range(2))

        assert producers.txns.last_stable_offset(high) == read(log[:high])[0]
        assert producers.txns.aborted(first, high) == [
            entry for entry in read(log)[1] if entry.marker >= first and entry.first < high
        ]


def test_an_aborted_transaction_is_known_until_its_marker_is_deleted() -> None:
    producers = Producers(10)
    for offset, what in enumerate((DATA, DATA, ABORT)):
        take(producers, offset, 7, what)
    producers.cut_start(1)
    assert producers.txns.aborted(1, 3) == [Aborted(7, 0, 2)]
    producers.cut_start(3)
    assert producers.txns.aborted(0, 3) == []


@pytest.mark.parametrize("commit", [True, False])
def test_a_marker_has_the_layout_that_clients_read(commit: bool) -> None:
    batch = marker_batch(TxnMarker(7, 2, commit, 9), 1000)
    theirs = DefaultRecordBatch(bytes(batch))

    assert (len(batch), theirs.attributes, theirs.base_sequence) == (78, 0x30, -1)
    assert next(iter(theirs)).commit is commit
    assert DefaultRecordBatch(bytes(batch)).validate_crc()
    assert read_marker(batch) == read_marker(batch + b"next batch") == (commit, 9)


def test_damaged_markers_give_an_outcome_or_none() -> None:
    rng, found = Random(1), set()
    for _ in range(500):
        batch = marker_batch(TxnMarker(7, 2, True, 9), 1000)
        batch[rng.randrange(57, 78)] = rng.choice((0, 1, 2, 255))
        seal(batch)
        outcome = read_marker(batch[: rng.choice((78, 78, rng.randrange(78)))])
        found.add(outcome and outcome.commit)
    assert found == {None, True, False}


@pytest.mark.parametrize(
    ("marker", "code"),
    [
        (TxnMarker(7, 4, True, 3), ErrorCode.INVALID_PRODUCER_EPOCH),
        (TxnMarker(7, 5, True, 3, bumped=True), ErrorCode.INVALID_PRODUCER_EPOCH),
        (TxnMarker(7, 5, True, 2), ErrorCode.TRANSACTION_COORDINATOR_FENCED),
    ],
)
def test_a_late_marker_does_not_end_a_later_transaction(marker: TxnMarker, code: ErrorCode) -> None:
    with pytest.raises(Refused, match=code.name):
        check_marker(marker, Producer(5, (), 1, 3, txn_first=10))


@pytest.mark.parametrize("damage", [{"key": None}, {"value": None}, {"key": bytes(3)}, {"value": bytes(5)}], ids=str)
def test_a_control_record_with_a_missing_or_short_field_ends_no_transaction(damage) -> None:
    abort = Record(0, 0, bytes(4), bytes(6))

    assert outcome_in(abort) is not None
    assert outcome_in(abort._replace(**damage)) is None
