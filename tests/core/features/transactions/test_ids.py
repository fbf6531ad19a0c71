"""The table of transactional ids: packed states, their bytes, and what happens at the bound."""

import tracemalloc
import uuid
from random import Random

import pytest

from odradek.core.config.totals import NEARLY_FULL
from odradek.core.coordinator.memory import CoordinatorMemory, family_of
from odradek.core.features.transactions.ids import TxnIds, idle_weight, is_idle
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.schema import TxnEntry, TxnState
from odradek.core.limits import Limits
from tests.support.transacting import visible, with_idle_ids, with_producer

FLINK = "orders-enrichment-7-60480"


def test_the_table_behaves_as_a_dictionary_and_gives_its_bytes_back() -> None:
    rng, rooms = Random(1), (CoordinatorMemory(1), CoordinatorMemory(1))
    ids, model = TxnIds(*rooms), {}
    for _ in range(2_000):
        name = rng.choice(("a-", "x-", "é-")) + str(rng.randrange(9))
        entry = TxnEntry(rng.getrandbits(62), 32_767, 2**31 - 1, rng.choice(list(TxnState)), (), rng.getrandbits(41))
        entry = entry._replace(started=rng.choice((-1, 5)), previous_id=7, version=2, last_epoch=rng.choice((-1, 3)))
        model[name] = entry if is_idle(entry) else entry._replace(partitions=(("t", 0),))
        if rng.random() < 0.3:
            del model[name]
        ids.put(name, model.get(name))
        assert (ids, len(ids)) == (model, len(model))
    assert all(room.used for room in rooms)
    ids.clear()
    assert [room.used for room in rooms] == [0, 0]


def test_a_million_idle_ids_fit_and_take_no_more_than_is_counted() -> None:
    assert 1_000_000 * idle_weight(f"{FLINK}-{uuid.UUID(int=0)}") < Limits().txn_bytes_total
    room = CoordinatorMemory(1)
    ids = TxnIds(room, CoordinatorMemory(1))
    tracemalloc.start()
    for n in range(20_000):
        ids.put(f"orders-enrichment-{n % 8}-{n // 8}", TxnEntry(n, 0, 60_000, updated=n))
    taken = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert 0.7 * room.used < taken < room.used


def test_names_that_differ_in_numbers_or_uuids_are_one_family() -> None:
    assert family_of(FLINK) == family_of("orders-enrichment-0-1") != family_of("billing")
    assert len({family_of(f"app-{uuid.UUID(int=Random(n).getrandbits(128))}") for n in range(50)}) == 1


def test_the_oldest_are_found_although_a_replay_put_newer_ones_first() -> None:
    ids = TxnIds(CoordinatorMemory(1), CoordinatorMemory(1))
    for n, updated in enumerate((90, 10, 30, 20)):
        ids.put(f"job-{n}", TxnEntry(n, 0, 1, updated=updated))
    assert ids.families[family_of("job-0")].oldest(2) == ["job-1", "job-3"]


@pytest.mark.parametrize("shards", [1, 5])
def test_an_application_that_fills_the_table_loses_its_own_oldest_ids_and_no_other(shards: int) -> None:
    config = {"limits.transactional.ids.bytes": "20000", "transaction.state.log.num.partitions": str(shards)}
    lab, billing = with_producer(config=config)
    transactions, names = TRANSACTIONS.of(lab.node.broker), [f"orders-{n % 8}-{n // 8}" for n in range(400)]
    with_idle_ids(lab, names[:95])
    assert ([note.text for note in lab.notes].count(NEARLY_FULL), transactions.forgotten) == (1, 0)
    with_idle_ids(lab, names[95:])

    kept = {name for host in transactions.shards.hosts.values() for name in host.shard.entries}
    assert set(names[-40:]) < kept
    assert not kept & set(names[:200])
    assert transactions.context.idle_budget.used <= 20_000
    assert transactions.forgotten == 401 - len(kept)
    assert [note.text for note in lab.notes].count("idle transactional ids are forgotten early") == 1
    billing.write(b"a")
    assert (billing.end(), visible(billing.client)) == (0, [b"a"])
