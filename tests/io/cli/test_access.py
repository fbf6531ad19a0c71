"""`odradek acl` and `odradek quota` against a broker."""

import pytest

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.core.wire.metadata import MetadataRequest
from odradek.io.client import Client
from odradek.io.testing import Broker


@pytest.fixture
def guarded(monkeypatch):
    settings = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    with Broker(config=settings) as broker:
        monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
        yield broker


def test_rights_are_granted_listed_and_removed(odradek, guarded):
    odradek.ok("topic", "create", "shop.orders")
    me = ("--allow-principal", "User:ANONYMOUS", "--topic", "shop.", "--prefixed")
    odradek.ok("acl", "add", *me, "--consumer", "--group", "g")
    assert "needs WRITE on TOPIC" in odradek("produce", "shop.orders", stdin=b"a\n").err
    odradek.ok("acl", "add", *me, "--operation", "write")
    odradek.ok("produce", "shop.orders", stdin=b"a\n")

    covering = odradek.ok("acl", "list", "--topic", "shop.orders", "--resource-pattern-type", "match", "--json")
    assert [acl["operation"] for acl in covering.objects] == ["READ", "WRITE", "DESCRIBE"]
    assert odradek.ok("acl", "remove", *me, "--dry-run").lines[1:] == odradek.ok("acl", "remove", *me).lines[1:]
    assert odradek("acl", "remove", *me).code == 1
    assert [line.split()[:3] for line in odradek.ok("acl", "list").lines[1:]] == [["GROUP", "g", "PREFIXED"]]


def test_a_quota_on_request_time_delays_a_busy_client(odradek, guarded):
    busy = ("--default-user", "--client", "busy")
    odradek.ok("quota", "set", *busy, "request_percentage=0.01", "producer_byte_rate=1e6")
    (told,) = odradek.ok("quota", "list", "--json").objects
    assert told == {"user": None, "client-id": "busy", "producer_byte_rate": 10**6, "request_percentage": 0.01}
    with Client(guarded.bootstrap_servers, client_id="busy") as client:
        assert any(client.any().ask(MetadataRequest()).throttle_time_ms for _ in range(5_000))
    assert "use producer_byte_rate" in odradek("quota", "set", *busy, "bytes=1").err
    assert odradek("quota", "remove", "--default-user").code == 1
    odradek.ok("quota", "remove", *busy)
    assert len(odradek.ok("quota", "list").lines) == 1


@pytest.mark.parametrize(
    ("line", "explanation"),
    [
        ("acl add --allow-principal a --topic t --producer", "write User:NAME"),
        ("acl add --allow-principal User:a --topic t", "name rights"),
        ("acl add --allow-principal User:a --topic t --consumer", "--group"),
        ("acl add --allow-principal User:a --group g --operation Write", "GROUP has no operation WRITE"),
        ("acl add --allow-principal User:a --deny-host 127.0.0.2 --cluster --operation All", "--deny-principal"),
        ("acl remove", "ACLs of all"),
        ("quota set producer_byte_rate=1", "name an entity"),
        ("quota set --user a producer_byte_rate=1M", "use 1MB or 1MiB"),
        ("quota list --user User:a", "without User:"),
    ],
)
def test_a_wrong_command_line_is_explained(odradek, at_broker, line, explanation):
    outcome = odradek(*line.split())
    assert (outcome.code, explanation in outcome.err) == (2, True), outcome.err
