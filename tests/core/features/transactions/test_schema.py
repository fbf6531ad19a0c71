"""The records of `__transaction_state`, and the partition of an id."""

import struct
from random import Random

import pytest

from odradek.core.coordinator.routing import txn_shard_of
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.transactions.schema import TxnEntry, TxnState, entry_record, read_entry, read_key

ENTRY = TxnEntry(7, 2, 1000, TxnState.ONGOING, (("t", 3),), updated=20, started=10)
HEAD, TAIL = struct.pack(">qhib", 7, 2, 1000, 1), struct.pack(">qq", 20, 10)


def test_records_have_the_layout_of_kafka() -> None:
    assert entry_record("x", ENTRY) == (b"\0\0\0\1x", b"\0\1" + HEAD + b"\2\2t\2\0\0\0\3\0" + TAIL + b"\0")
    assert read_entry(b"\0\0" + HEAD + struct.pack(">ih1sii", 1, 1, b"t", 1, 3) + TAIL) == ENTRY


def test_records_are_read_back_and_damaged_ones_are_refused() -> None:
    rng, refusals = Random(1), set()
    for _ in range(300):
        places = tuple(sorted({(rng.choice("ab"), rng.randrange(9)) for _ in range(rng.randrange(5))}))
        entry = TxnEntry(7, 2, 1, TxnState(rng.randint(1, 5)), places, *[rng.randint(-1, 2) for _ in range(6)])
        key, value = entry_record("größe", entry)
        assert (read_key(key), read_entry(value)) == ("größe", entry)
        for read, data in ((read_key, key), (read_entry, value)):
            at = rng.randrange(len(data))
            try:
                read(data[:at] + rng.randbytes(rng.randrange(3)) + data[at + 1 :])
            except Refused as refused:
                refusals.add(refused.code)
    assert refusals == {ErrorCode.CORRUPT_MESSAGE}


@pytest.mark.parametrize(("name", "shard"), [("a", 47), ("my-txn", 45), ("orders-1", 49), ("polygenelubricants", 0)])
def test_an_id_is_in_the_same_partition_as_in_kafka(name: str, shard: int) -> None:
    assert txn_shard_of(name, 50) == shard
