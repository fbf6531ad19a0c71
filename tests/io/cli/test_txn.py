"""`odradek txn`, and what other commands make of transactions, with librdkafka as the producer."""

import shutil
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, Producer

from odradek.core.log.store import log_name
from odradek.core.types import TopicPartition
from odradek.io.client import Client
from odradek.io.testing import Broker

UNCOMMITTED = ("--isolation", "read_uncommitted")


@pytest.fixture
def broker(monkeypatch):
    with Broker(config={"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}) as running:
        monkeypatch.setenv("ODRADEK_BROKERS", running.bootstrap_servers)
        yield running


@pytest.fixture
def producer(broker, odradek):
    """It has committed "kept" and aborted "aborted"; "open" is at offset 4, and "plain" after it."""
    odradek.ok("topic", "create", "t")
    made = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "billing", "log_level": 0})
    made.list_topics("t", 30)
    made.init_transactions(30)
    for value, end in (("kept", made.commit_transaction), ("aborted", made.abort_transaction), ("open", made.flush)):
        made.begin_transaction()
        made.produce("t", value)
        made.flush(30)
        end(30)
    odradek.ok("produce", "t", stdin=b"plain\n")
    return made


def committed(odradek):
    return odradek.ok("consume", "t", "-e").lines


def test_an_open_transaction_is_shown_and_aborted_only_as_a_whole(odradek, producer):
    assert odradek.ok("consume", "t", "-e", *UNCOMMITTED).lines == ["kept", "aborted", "open", "plain"]
    assert odradek("consume", "t", "-e").lines == ["kept"]
    producer_id = odradek.ok("txn", "describe", "billing", "-o", "json").objects[0]["producer_id"]
    assert odradek.ok("txn", "list").lines[1].split() == ["billing", "0", str(producer_id), "Ongoing"]
    assert odradek.ok("txn", "list", "--state", "Empty", "-o", "json").objects == []
    assert odradek.ok("txn", "describe", "billing", "-o", "json").objects[0]["partitions"] == ["t-0"]
    assert odradek.ok("txn", "describe-producers", "-t", "t", "-o", "json").objects[0]["start_offset"] == 4
    assert odradek.ok("txn", "find-hanging").lines == []
    assert "does not hang" in odradek("txn", "abort", "-t", "t", "-p", 0, "--start-offset", 4).err
    assert "does not exist" in odradek("txn", "abort", "other").err

    odradek.ok("txn", "abort", "billing")

    assert committed(odradek) == ["kept", "plain"]
    assert "no open transaction" in odradek("txn", "abort", "billing").err
    with pytest.raises(KafkaException, match="FENCED"):
        producer.commit_transaction(30)


@pytest.mark.usefixtures("producer")
def test_lag_can_be_counted_up_to_the_open_transaction(odradek):
    odradek.ok("consume", "t", "-g", "g", "-o", "start", "-n", 1, *UNCOMMITTED)
    for options in ((), ("--status", "--watch", 0.01)):
        describe = ("group", "describe", "g", "-o", "json", *options)
        assert [odradek.ok(*describe, *more).objects[0]["lag"] for more in ((), ("--read-committed",))] == [5, 3]


@pytest.mark.usefixtures("producer")
def test_a_transaction_whose_coordinator_lost_its_log_is_found_and_aborted(odradek, broker):
    with Client(broker.bootstrap_servers) as client:
        lost = log_name(TopicPartition(client.id_of("__transaction_state"), 0))
    broker.stop()
    for name in (lost, "journal"):
        shutil.rmtree(Path(broker.data_dir, name))
    broker.start()

    (found,) = odradek.ok("txn", "find-hanging", "-o", "json").objects
    assert (found["topic"], found["partition"], found["start_offset"]) == ("t", 0, 4)
    assert odradek.ok("txn", "find-hanging", "--max-transaction-timeout", 15).lines == []
    assert "no open transaction" in odradek("txn", "abort", "-t", "t", "-p", 0, "--start-offset", 3).err
    odradek.ok("txn", "abort", "-t", "t", "-p", 0, "--start-offset", 4)
    assert committed(odradek) == ["kept", "plain"]


@pytest.mark.parametrize("line", ["describe", "abort", "abort x -t t", "abort -t t", "find-hanging -p 0", "list -p"])
def test_a_wrong_command_line_is_one_line_of_error(odradek, at_broker, line):
    found = odradek("txn", *line.split())
    assert (found.code, found.err.count("\n")) == (2, 1)
