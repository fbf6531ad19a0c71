"""Producers as objects, as bytes, and as a snapshot."""

from random import Random

import pytest

from odradek.core.log.producers.producer_table import (
    MAY_SKIP,
    BatchMetadata,
    Producer,
    ProducerTable,
    decode,
    is_intact,
)
from odradek.core.log.producers.producers import after, check
from odradek.core.records.batch import CONTROL_BIT, SEQUENCES, TRANSACTIONAL_BIT, Header


def state(number: int, batches: int = 1, txn_first: int = -1) -> Producer:
    seen = tuple(BatchMetadata(i, i + 1, number + i, 1, 900 + number) for i in range(batches))
    return Producer(3, seen, 1000 + number, -1, txn_first)


def table(count: int) -> ProducerTable:
    made = ProducerTable()
    for number in range(count):
        made.put(number, state(number, number % 6))
    return made


def test_what_is_packed_is_found_as_it_was() -> None:
    made = table(48)
    assert len(made) == 48
    assert all(made[number] == made.find(number) == state(number, number % 6) for number in made)
    assert 48 not in made
    assert made.find(48) is None
    with pytest.raises(KeyError):
        made[48]


def test_the_one_unused_for_longest_comes_first() -> None:
    made = table(48)
    assert not made.put(0, state(7))
    assert made.put(1000, state(7))
    assert list(made) == [*range(1, 48), 0, 1000]
    assert made.oldest(2) == [1, 2]


def test_a_producer_is_dropped_wherever_it_is() -> None:
    made = table(32)
    for producer_id in (0, 31, 5000):
        made.drop(producer_id)
    assert list(made) == list(range(1, 31))


def test_a_copy_is_another_table() -> None:
    made = table(32)
    other = made.copy()
    other.drop(0)
    other.put(1, state(9))
    assert made == table(32)


def test_producers_in_transactions_are_told_apart_whatever_their_number() -> None:
    made = ProducerTable()
    for number in range(48):
        made.put(number, state(number, txn_first=number if number % 2 else -1))
    assert sorted(made.in_transactions()) == list(range(1, 48, 2))
    assert sorted(made.older_than(1005)) == [0, 2, 4]
    _, again = decode(made.encode(5)) or (0, None)
    assert again is not None
    assert sorted(again.in_transactions()) == list(range(1, 48, 2))


def test_the_oldest_are_those_whose_last_record_is() -> None:
    assert table(48).older_than(1002) == [0, 1]
    assert sorted(table(48).older_than(9999)) == list(range(48))


def test_only_producers_in_transactions_are_objects() -> None:
    made = table(16)
    made.put(500, state(1, txn_first=3))
    assert list(made._objects) == [500]
    assert list(made) == [*range(16), 500]
    assert made[5] == state(5, 5)


def test_a_snapshot_is_the_table_in_its_order() -> None:
    made = table(32)
    found = decode(made.encode(77))
    assert found == (77, made)
    assert found is not None
    assert list(found[1]) == list(made)


def test_the_format_is_that_of_the_first_release() -> None:
    made = ProducerTable()
    made.put(7, Producer(1, (BatchMetadata(2, 3, 4, 1, 5),), 6, -1, -1))
    assert made.encode(9).hex() == (
        "4f505331" + "0000000000000009" + "00000001"
        "0000000000000007" + "0001" + "0000000000000006" + "ffffffff" + "ffffffffffffffff" + "01"
        "00000002" + "00000003" + "0000000000000004" + "00000001" + "0000000000000005" + "4c18027a"
    )


def test_a_torn_snapshot_is_none() -> None:
    data = table(2).encode(3)
    assert is_intact(data)
    assert [decode(data[:size]) for size in range(len(data))] == [None] * len(data)


def test_extending_a_packed_state_agrees_with_the_general_rules() -> None:
    rng = Random(1)
    extended = 0
    for _ in range(2000):
        known = state(1, rng.randrange(6), rng.choice((-1, -1, -1, 4)))._replace(coordinator_epoch=rng.randrange(-1, 9))
        sequence = len(known.batches) + rng.choice((1, 1, 1, 0, 2))
        if known.batches and rng.random() < 0.2:
            known = known._replace(batches=(MAY_SKIP, *known.batches))
        attributes = rng.choice((0, 0, 1, 8, TRANSACTIONAL_BIT, CONTROL_BIT))
        delta = rng.choice((0, 7, SEQUENCES - 2))
        header = Header(0, 99, 0, 2, 0, attributes, delta, 5, 77, 1, rng.choice((3, 3, 3, 2, 4)), sequence, delta + 1)
        actual = ProducerTable()
        actual.put(1, known)
        actual.put(2, state(2))
        expected = actual.copy()

        if actual.extend(header, 500) is not None:
            extended += 1
            assert not header.is_control
            assert check(header, known) is None
            expected.put(1, after(header, 500 + delta, known))

        assert actual.encode(0) == expected.encode(0)
    assert extended > 200
