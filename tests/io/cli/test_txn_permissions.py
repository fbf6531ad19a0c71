"""`odradek txn find-hanging` and `abort` for a user from whom the broker hides transactional ids."""

import shutil
from pathlib import Path

import pytest
from confluent_kafka import Producer

from odradek.core.log.store import log_name
from odradek.core.types import TopicPartition
from odradek.io.client import Client
from odradek.io.client.admin import txns
from odradek.io.testing import Broker
from tests.support.applying import AUTHORIZER

SETTINGS = AUTHORIZER | {
    "super.users": "",
    "allow.everyone.if.no.acl.found": "true",
    "transaction.state.log.num.partitions": "1",
}
ABORT = ("txn", "abort", "-t", "t", "-p", 0, "--start-offset", 0)


@pytest.fixture
def broker(monkeypatch):
    with Broker(config=SETTINGS) as running:
        monkeypatch.setenv("ODRADEK_BROKERS", running.bootstrap_servers)
        yield running


@pytest.fixture
def producer(broker, odradek):
    """It has the id "billing", and an open transaction at offset 0 of t-0."""
    odradek.ok("topic", "create", "t")
    made = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "billing", "log_level": 0})
    made.list_topics("t", 30)
    made.init_transactions(30)
    made.begin_transaction()
    made.produce("t", "open")
    assert made.flush(30) == 0
    return made


@pytest.fixture
def silent_broker(monkeypatch):
    """Drop the report of hidden ids from each response, which then is that of Kafka."""
    listing_of = txns.listing_of
    monkeypatch.setattr(txns, "listing_of", lambda *args, **more: listing_of(*args, **more)._replace(hidden=None))


def hide(odradek, name, pattern_type="literal"):
    resource = ("--transactional-id", name, "--resource-pattern-type", pattern_type)
    odradek.ok("acl", "add", "--allow-principal", "User:*", "--operation", "Write", *resource)
    odradek.ok("acl", "add", "--deny-principal", "User:*", "--operation", "Describe", *resource)


def lose_coordinator_log(broker):
    with Client(broker.bootstrap_servers) as client:
        lost = log_name(TopicPartition(client.id_of("__transaction_state"), 0))
    broker.stop()
    for name in (lost, "journal"):
        shutil.rmtree(Path(broker.data_dir, name))
    broker.start()


def test_a_live_transaction_with_a_hidden_id_does_not_hang(odradek, producer):
    hide(odradek, "billing")
    assert odradek.ok("txn", "find-hanging").lines == []
    assert "does not hang" in odradek(*ABORT).err
    producer.commit_transaction(30)
    assert odradek.ok("consume", "t", "-n", 1, "--isolation", "read_committed").lines == ["open"]


@pytest.mark.usefixtures("producer")
def test_a_hanging_transaction_is_aborted_although_all_ids_are_hidden(odradek, broker):
    hide(odradek, "*")
    lose_coordinator_log(broker)
    assert len(odradek.ok("txn", "find-hanging", "-o", "json").objects) == 1
    odradek.ok(*ABORT)


@pytest.mark.usefixtures("producer", "silent_broker")
@pytest.mark.parametrize("pattern", [("*",), ("billing",), ("bill", "prefixed")])
def test_nothing_is_called_hanging_where_a_broker_may_hide_ids_silently(odradek, pattern):
    hide(odradek, *pattern)
    for command in (("txn", "find-hanging"), ABORT):
        result = odradek(*command)
        assert (result.code, result.out) == (1, "")
        assert "needs DESCRIBE on all transactional ids" in result.err


@pytest.mark.usefixtures("producer", "silent_broker")
def test_a_user_who_sees_all_ids_of_such_a_broker_aborts_a_hanging_transaction(odradek, broker):
    odradek.ok("acl", "add", "--allow-principal", "User:*", "--operation", "All", "--transactional-id", "billing")
    lose_coordinator_log(broker)
    odradek.ok(*ABORT)
