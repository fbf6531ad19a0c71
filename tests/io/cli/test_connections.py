"""`broker connections` names who is connected, with which library, and how often."""

from contextlib import ExitStack

from confluent_kafka import Producer

from odradek.io.client import Client
from tests.support.lab_sockets import hide_node_state
from tests.support.waiting import BOUND_S


def test_a_connection_has_its_user_library_and_bytes(odradek, at_broker, name):
    producer = Producer({"bootstrap.servers": at_broker.bootstrap_servers, "client.id": name, "log_level": 0})
    producer.produce(name, bytes(50_000))
    assert producer.flush(BOUND_S) == 0

    rows = [row for row in odradek.ok("broker", "connections", "-o", "json").objects if row["client_id"] == name]

    writer = max(rows, key=lambda row: row["bytes_in"])
    assert (writer["user"], writer["host"], writer["software"]) == (
        "User:ANONYMOUS",
        "127.0.0.1",
        "confluent-kafka-python",
    )
    assert 0 < writer["bytes_out"] < 50_000 < writer["bytes_in"]


def test_a_client_that_leaks_connections_comes_first_and_its_id_stays_text(odradek, at_broker):
    with ExitStack() as stack:
        for _ in range(20):
            stack.enter_context(Client(at_broker.bootstrap_servers, client_id="leak\x1b[31m")).metadata()

        first = odradek.ok("broker", "connections", "--by-client").lines[1]

    assert first.split()[2] == r"leak\x1b[31m"
    assert "20" in first.split()


def test_brokers_that_do_not_report_connections_are_an_error(odradek, at_broker, monkeypatch):
    hide_node_state(monkeypatch)

    done = odradek("broker", "connections")

    assert (done.code, done.out, "it is not Odradek" in done.err) == (1, "", True)
