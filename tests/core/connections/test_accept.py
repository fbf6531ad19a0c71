"""Which connections are accepted, and how long they may be idle."""

from odradek.core.errors import ErrorCode
from odradek.core.events import InputEnded, Transferring
from tests.support.exchanges import alter, booted, create, fetching, greeting


def test_a_setting_cannot_forbid_all_connections():
    _, client = booted()
    for setting in ("max.connections", "max.connections.per.ip"):
        assert alter(client, 4, "", **{setting: "0"}).error_code == ErrorCode.INVALID_REQUEST


def test_an_address_can_have_a_bound_of_its_own():
    lab, client = booted()
    bounds = {"max.connections.per.ip": "0", "max.connections.per.ip.overrides": "127.0.0.7:2"}
    assert alter(client, 4, "", **bounds).error_code == 0
    closed = [greeting(lab.connect(host)).is_closed for host in ("127.0.0.7", "127.0.0.7", "127.0.0.7", "127.0.0.8")]
    assert closed == [False, False, True, True]


def test_a_connection_is_closed_once_it_was_idle_for_long_enough_and_not_before():
    lab, client = booted(config={"connections.max.idle.ms": "1000"})
    lab.sleep(999)
    assert not client.is_closed
    lab.sleep(1)
    assert client.is_closed


def test_a_connection_that_waits_for_a_response_is_not_idle():
    lab, client = booted(config={"connections.max.idle.ms": "1000"})
    create(client, "t")
    client.send(fetching("t", (0, 0), wait_ms=5_000), 12)
    lab.sleep(4_999)
    assert (client.responses_waiting(), client.is_closed) == (0, False)


def test_a_late_response_restarts_the_idle_time():
    lab, client = booted(config={"connections.max.idle.ms": "1000"})
    create(client, "t")
    client.send(fetching("t", (0, 0), wait_ms=900), 12)
    lab.sleep(1_899)
    assert (client.responses_waiting(), client.is_closed) == (1, False)
    lab.sleep(1_000)
    assert client.is_closed


def test_a_connection_that_transfers_a_long_request_or_response_is_not_idle():
    lab, client = booted(config={"connections.max.idle.ms": "1000"})
    for _ in range(5):
        lab.sleep(900)
        lab.feed(Transferring([client.conn, 99]))
    lab.sleep(999)
    assert not client.is_closed
    lab.sleep(1)
    assert client.is_closed


def test_a_connection_that_the_node_does_not_read_is_not_idle():
    lab, client = booted(config={"connections.max.idle.ms": "1000"})
    session = lab.node.broker.sessions[client.conn]
    lab.act(lambda now, out: session.mute(1 << 62, out))
    lab.sleep(4_999)
    session.muted_until = 0
    lab.act(lambda now, out: session.resume_if_drained(out))
    lab.sleep(1_000)
    assert not client.is_closed
    lab.sleep(1_000)
    assert client.is_closed


def test_after_the_end_of_its_input_a_connection_closes_with_its_last_response():
    lab, client = booted()
    create(client, "t")
    client.send(fetching("t", (0, 0), wait_ms=500), 12)
    client.send(fetching("t", (0, 0), wait_ms=500), 12)
    lab.feed(InputEnded(client.conn))
    lab.sleep(499)
    assert (client.responses_waiting(), client.is_closed) == (0, False)
    lab.sleep(501)
    assert (client.responses_waiting(), client.is_closed) == (2, True)


def test_a_connection_without_requests_closes_at_the_end_of_its_input():
    lab, client = booted()
    lab.feed(InputEnded(client.conn), InputEnded(99))
    assert client.is_closed


def test_an_endless_fetch_does_not_keep_the_connection_of_a_client_that_has_gone():
    lab, client = booted(config={"connections.max.idle.ms": "1000"})
    create(client, "t")
    client.send(fetching("t", (0, 0), wait_ms=2**31 - 1), 12)
    lab.feed(InputEnded(client.conn))
    lab.sleep(1_000)
    assert client.is_closed
    assert not lab.node.broker.parked


def test_each_connection_has_its_own_time():
    lab, first = booted(config={"connections.max.idle.ms": "1000"})
    lab.sleep(600)
    second = lab.connect()
    lab.sleep(400)
    assert (first.is_closed, second.is_closed) == (True, False)
    lab.sleep(600)
    assert second.is_closed


def test_without_connections_there_is_no_timer_for_idle_ones():
    lab, client = booted()
    before = len(lab.node.broker.timers)
    client.close()
    lab.sleep(700_000)
    assert len(lab.node.broker.timers) == before - 1
