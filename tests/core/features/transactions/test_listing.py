"""ListTransactions over many ids: slices, changes meanwhile, several requests."""

import pytest

from odradek.core import events as ev
from odradek.core.errors import ErrorCode as E
from odradek.core.features.transactions import listing, shard
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.wire.transactions import ListTransactionsRequest
from tests.support.transacting import Transactor, with_idle_ids, with_producer

NAMES = [f"job-{n}" for n in range(200)]


@pytest.fixture(autouse=True)
def read(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Slices have ten ids; the list gets each id that is read."""
    monkeypatch.setattr(shard, "SLICE_IDS", 10)
    monkeypatch.setattr(listing, "SLICE_IDS", 10)
    names, shown = [], shard.TxnShard.shown
    monkeypatch.setattr(
        shard.TxnShard, "shown", lambda self, name, **how: names.append(name) or shown(self, name, **how)
    )
    return names


@pytest.mark.parametrize("shards", [1, 50])
def test_a_step_reads_less_than_two_slices_however_many_requests_wait(shards: int, read: list[str]) -> None:
    lab, _ = with_producer(config={"transaction.state.log.num.partitions": str(shards)})
    with_idle_ids(lab, NAMES)
    clients = [lab.connect() for _ in range(3)]
    for client in clients:
        client.send(ListTransactionsRequest(), 2)
    for _ in range(80):
        assert len(read) < 20
        read.clear()
        lab.mono += 1
        lab.feed(ev.Woke())
    for client in clients:
        assert sorted(state.transactional_id for state in client.take().transaction_states) == sorted([*NAMES, "x"])


def test_an_id_that_changes_during_the_listing_is_listed_once() -> None:
    lab, p = with_producer()
    with_idle_ids(lab, NAMES)
    client = lab.connect()
    client.send(ListTransactionsRequest(), 0)
    p.write(b"a")
    for name in (NAMES[0], NAMES[-1]):
        assert Transactor(p.client, name).init() == 0
    lab.sleep(1)
    assert sorted(state.transactional_id for state in client.take().transaction_states) == sorted([*NAMES, "x"])


def test_a_shard_that_is_loaded_again_meanwhile_makes_the_client_ask_again() -> None:
    lab, p = with_producer()
    with_idle_ids(lab, NAMES)
    p.client.send(ListTransactionsRequest(), 0)
    lab.act(TRANSACTIONS.of(lab.node.broker).shards.hosts[0].load)
    lab.sleep(1)
    assert p.client.take().error_code == E.COORDINATOR_LOAD_IN_PROGRESS


def test_a_listing_ends_with_its_connection(read: list[str]) -> None:
    lab, p = with_producer()
    with_idle_ids(lab, NAMES)
    p.client.send(ListTransactionsRequest(), 0)
    lab.feed(ev.Closed(p.client.conn))
    lab.sleep(1)
    assert len(read) == 10
