"""A node that closes a connection by its own choice first sends the outcome of each Produce that waits on it."""

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.events import InputEnded
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from tests.support.bad_machines import SYNCS, BadMachines
from tests.support.exchanges import batch, booted, create, fetching, produced, production, read_all
from tests.support.logins import guarded, log_in

TIMEOUT_MS = 20_000
UNKNOWN_API = b"\x7f\x00" + bytes(8)
TRUNCATED_METADATA = b"\x00\x03\x00\x01" + bytes(6)

CAUSES = {
    "malformed request": lambda client: client.raw(TRUNCATED_METADATA),
    "unknown API": lambda client: client.raw(UNKNOWN_API),
    "failed Produce with acks=0": lambda client: client.send(production("unknown", batch(b"x"), acks=0), 12),
}


def with_waiting_produces(client, count=1):
    """Let this many Produce requests of the client wait for the disk, until its lab is released."""
    create(client, "t", durability="sync")
    client.lab.hold = lambda effect: isinstance(effect, SYNCS)
    for _ in range(count):
        client.send(production("t", batch(b"waits"), timeout_ms=TIMEOUT_MS), 12)
    assert not client.responses_waiting()


def finish_syncs(lab):
    lab.hold = lambda effect: False
    lab.release()
    lab.sleep(100)


def outcomes(client):
    return [produced(client.take()).error_code for _ in range(client.responses_waiting())]


@pytest.mark.parametrize("cause", CAUSES)
def test_a_bad_request_closes_its_connection_after_the_responses_to_earlier_produces(cause):
    lab, client = booted()
    with_waiting_produces(client, count=3)

    CAUSES[cause](client)
    client.send(production("t", batch(b"too late")), 12)
    assert not client.is_closed
    finish_syncs(lab)

    assert outcomes(client) == [ErrorCode.NONE] * 3
    assert client.is_closed
    assert read_all(lab.connect(), "t") == [b"waits"] * 3


@pytest.mark.parametrize("cause", ["malformed request", "unknown API"])
def test_a_bad_request_closes_its_connection_at_once_if_no_batch_is_appended(cause):
    _, client = booted()
    create(client, "t")
    client.send(fetching("t", (0, 0), wait_ms=TIMEOUT_MS), 12)
    client.send(MetadataRequest())
    client.send(production("t", batch(b"held behind the Metadata request")), 12)

    CAUSES[cause](client)

    assert client.is_closed


def test_the_timeout_of_a_produce_bounds_the_wait_of_its_connection():
    lab, client = booted()
    with_waiting_produces(client)
    client.raw(UNKNOWN_API)

    lab.sleep(TIMEOUT_MS)

    assert outcomes(client) == [ErrorCode.REQUEST_TIMED_OUT]
    assert client.is_closed


def test_a_connection_that_is_about_to_close_is_not_read_again():
    lab, client = booted()
    with_waiting_produces(client)
    lab.sleep(1000)
    client.send(production("t", batch(b"waits longer"), timeout_ms=TIMEOUT_MS), 12)
    effects = []
    lab.fail = lambda effect: effects.append(type(effect))
    client.raw(UNKNOWN_API)

    lab.sleep(TIMEOUT_MS)

    assert [kind for kind in effects if kind in (ef.Pause, ef.Resume, ef.Close)] == [ef.Pause, ef.Close]


def test_an_expired_session_closes_after_the_response_to_its_waiting_produce():
    lab = guarded({"connections.max.reauth.ms": "5000"})
    client = lab.connect()
    log_in(client)
    with_waiting_produces(client)
    lab.sleep(5000)

    client.send(production("t", batch(b"too late")), 12)
    finish_syncs(lab)

    assert outcomes(client) == [ErrorCode.NONE]
    assert client.is_closed


def test_a_failed_login_does_not_wait_for_a_produce_that_it_has_kept_from_being_served():
    lab = guarded({"connections.max.reauth.ms": "5000"})
    client = lab.connect()
    log_in(client, "PLAIN")
    with_waiting_produces(client)
    client.send(SaslHandshakeRequest(mechanism="PLAIN"), 1)
    client.send(SaslAuthenticateRequest(auth_bytes=b"\0alice\0wrong"))
    client.send(production("t", batch(b"never served")), 12)

    finish_syncs(lab)
    lab.sleep(2000)

    assert produced(client.take()).error_code == ErrorCode.NONE
    assert client.is_closed


@pytest.mark.parametrize("has_input_ended", [False, True])
def test_a_connection_with_a_waiting_produce_is_idle_only_after_the_end_of_its_input(has_input_ended):
    lab, client = booted(config={"connections.max.idle.ms": "1000"})
    with_waiting_produces(client)
    if has_input_ended:
        lab.feed(InputEnded(client.conn))

    lab.sleep(TIMEOUT_MS - 1)

    assert client.is_closed == has_input_ended


def test_a_leader_that_stops_cleanly_first_responds_to_its_waiting_produce():
    cluster = BadMachines()
    cluster.create("led", [1, 2, 3], durability="sync")
    cluster.run(1000)
    cluster.slow_disk(2, 500)
    cluster.slow_disk(3, 500)
    producer = cluster.client(1)
    producer.send(production("led", batch(b"waits"), timeout_ms=TIMEOUT_MS), 12)
    assert not cluster.run(100, producer.responses_waiting)

    cluster.stop(1)

    assert cluster.run(TIMEOUT_MS, lambda: producer.is_closed)
    assert outcomes(producer) in ([ErrorCode.NONE], [ErrorCode.NOT_LEADER_OR_FOLLOWER])
