"""A registry whose clients log in as users of the cluster: serializers, brokers, other instances, and outages."""

import json
import socket
from contextlib import ExitStack
from functools import partial
from types import SimpleNamespace

import httpx
import pytest
from confluent_kafka import Producer
from confluent_kafka import schema_registry as confluent
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek.core.security.acl import AclFilter
from odradek.io.client.admin.users import users
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import held_port
from odradek.io.tools.values.model import RegistryDown, Undecodable
from odradek.io.web import visitors
from odradek.io.web.registry import dispatch
from odradek.io.web.registry.decoding import Decoder
from odradek.io.web.registry.election import Election
from odradek.io.web.registry.source import Reference, Source
from odradek.io.web.site import Site, bound
from tests.io.web.registry.schema_kit import field, numbered, record
from tests.io.web.registry.team_kit import allowed, as_user, login, running_teams, status_of
from tests.support.waiting import BOUND_S, wait_until

ORDERS = "shop.orders-value"
TEA = {"item": "tea"}


@pytest.fixture
def teams():
    with running_teams() as running:
        yield running


@pytest.fixture
def url(teams):
    """A registry in which `shop` has the id 1, and `pay` the id 2."""
    with teams.registry() as registry:
        assert as_user(registry.url, "shop").register(ORDERS, numbered(1)) == 1
        assert as_user(registry.url, "pay").register("pay.bills-value", numbered(2)) == 2
        yield registry.url


def shorten(monkeypatch, **times):
    for name, seconds in times.items():
        for module in (visitors, dispatch):
            monkeypatch.setattr(module, name, seconds)


def audit_lines(capsys):
    lines = [json.loads(line) for line in capsys.readouterr().err.splitlines() if '"audit"' in line]
    return [(line["principal"], line["action"], line["outcome"], line["resource"]) for line in lines]


def test_each_change_and_refusal_has_one_line_and_the_broker_logs_no_denial(teams, url, capsys):
    shop, pay = as_user(url, "shop"), as_user(url, "pay")
    capsys.readouterr()

    assert [httpx.get(url, trust_env=False).status_code, status_of(as_user(url, "shop", "guess").subjects)] == [401] * 2
    assert (pay.subjects(), pay.hides_subjects) == (["pay.bills-value"], True)
    assert [status_of(pay.source, number) for number in (1, 2, 3)] == [403, 200, 404]
    assert [status_of(client.delete, ORDERS) for client in (pay, as_user(url, "reader"), shop)] == [403, 403, 200]
    assert status_of(shop.set_level, None, "NONE") == 403

    assert audit_lines(capsys) == [
        ("User:pay", "GET /schemas/ids/1", "denied", ORDERS),
        ("User:pay", f"DELETE /subjects/{ORDERS}", "denied", ORDERS),
        ("User:reader", f"DELETE /subjects/{ORDERS}", "denied", ORDERS),
        ("User:shop", f"DELETE /subjects/{ORDERS}", "success", ORDERS),
        ("User:shop", "PUT /config", "denied", ""),
    ]
    assert "shop.orders" not in "".join(line for line in teams.broker.log().splitlines() if "User:pay" in line)
    with teams.client() as admin:
        assert [name for name in admin.metadata().topics if not name.startswith("_")] == []


def test_pythons_serializers_work_with_the_permissions_of_a_producer_and_a_consumer(url):
    def client(user):
        return confluent.SchemaRegistryClient({"url": url, "basic.auth.user.info": f"{user}:{user}-secret"})

    def written(user, topic, **settings):
        schema = json.dumps(record(field("item", "string"), name="com.shop.Order"))
        return AvroSerializer(client(user), schema, conf=settings)(TEA, SerializationContext(topic, MessageField.VALUE))

    def read(user, data, **settings):
        context = SerializationContext("shop.orders", MessageField.VALUE)
        return AvroDeserializer(client(user), conf=settings)(data, context)

    shop = as_user(url, "shop")
    shop.set_level(ORDERS, "NONE")
    data = written("shop", "shop.orders")
    assert read("reader", data) == TEA
    assert written("reader", "shop.orders", **{"auto.register.schemas": False}) == data
    by_record = {"subject.name.strategy": confluent.record_subject_name_strategy}
    for refused in (lambda: read("pay", data), lambda: written("pay", "pay.bills", **by_record)):
        with pytest.raises(confluent.SchemaRegistryError, match="40301"):
            refused()
    assert read("pay", written("shop", "shop.orders", **by_record), **by_record) == TEA

    shop.register("shop.parts-value", Source("AVRO", json.dumps(record(field("item", "string"), name="Part"))))
    box = Source("AVRO", json.dumps(record(field("part", "Part"))), (Reference("Part", "shop.parts-value", 1),))
    assert read("reader", b"\0" + shop.register(ORDERS, box).to_bytes(4) + b"\x06tea") == {"part": TEA}


def test_a_hidden_schema_concerns_only_its_own_record(url):
    decoder = Decoder(as_user(url, "pay"))

    with pytest.raises(Undecodable, match="denied") as raised:
        decoder.decode(b"\0\0\0\0\1\2")

    assert not isinstance(raised.value, RegistryDown)
    assert decoder.decode(b"\0\0\0\0\2\2").value == {"f2": 1}


def test_a_broker_rejects_no_good_record_whose_subject_is_hidden_from_it():
    """The broker's login may describe only the topics of `shop`."""

    def outcome(user, topic):
        errors = []
        settings = {"bootstrap.servers": teams.broker.bootstrap_servers, "log_level": 0, "retries": 0}
        producer = Producer(settings | login(user))
        producer.produce(topic, b"\0\0\0\0\1\2", on_delivery=lambda error, _: errors.append(error and error.name()))
        producer.flush(BOUND_S)
        return errors

    with held_port() as held:
        address = f"127.0.0.1:{held.getsockname()[1]}"
        config = {"confluent.schema.registry.url": f"http://node:node-secret@{address}"}
        with running_teams(config) as teams, teams.registry(address) as registry, teams.client() as admin:
            validating = {"confluent.value.schema.validation": "true"}
            admin.create_topics(["shop.orders", "shop.other", "pay.bills"], configs=validating).checked()
            for subject in (ORDERS, "pay.bills-value"):
                assert as_user(registry.url, "admin").register(subject, numbered(1)) == 1

            assert outcome("shop", "shop.orders") == [None]
            assert outcome("shop", "shop.other") == ["INVALID_RECORD"]
            assert outcome("pay", "pay.bills") == ["REQUEST_TIMED_OUT"]


def test_a_change_and_a_refusal_rest_on_fresh_permissions_and_a_read_on_cached_ones(teams, url, monkeypatch):
    shorten(monkeypatch, FRESH_S=0, TRUST_S=10 * BOUND_S)
    pay, reader = as_user(url, "pay"), as_user(url, "reader")
    assert [status_of(pay.source, 1), status_of(reader.source, 1)] == [403, 200]
    with teams.client() as admin:
        admin.create_acls(allowed("pay", "WRITE TOPIC shop.orders"))
        wait_until(lambda: status_of(pay.source, 1) == 200, "the new permission")
        assert pay.register(ORDERS, numbered(3)) == 3
        admin.delete_acls([AclFilter(principal="User:pay")])
        admin.delete_user("reader")
        wait_until(lambda: "reader" not in users(admin), "the deletion of the user")

    assert [status_of(pay.source, 1), status_of(reader.source, 1)] == [200, 200]
    assert status_of(pay.register, ORDERS, numbered(4)) == 403
    shorten(monkeypatch, TRUST_S=0)
    assert [status_of(pay.source, 1), status_of(reader.source, 1)] == [403, 401]


def test_while_no_broker_responds_known_clients_read_and_others_are_told_to_retry(teams, url, monkeypatch):
    shop, pay = as_user(url, "shop"), as_user(url, "pay")
    admin = as_user(url, "admin")
    assert [status_of(shop.source, 1), status_of(pay.source, 1)] == [200, 403]
    assert admin.register("other-value", numbered(2)) == 2  # `pay` has never asked about this topic.
    shorten(monkeypatch, FRESH_S=0, TRUST_S=0)
    monkeypatch.setattr(visitors, "PAUSE_S", 10 * BOUND_S)
    monkeypatch.setattr(dispatch, "CATCH_UP_S", 0.01)

    teams.broker.kill()

    assert [status_of(shop.source, 1), status_of(pay.source, 1), status_of(pay.source, 2)] == [200, 403, 200]
    assert [status_of(shop.register, ORDERS, numbered(number)) for number in (1, 3)] == [200, 503]
    strangers = as_user(url, "reader"), as_user(url, "shop", "guess")
    assert [status_of(stranger.source, 1) for stranger in strangers] == [503, 503]
    monkeypatch.setattr(dispatch, "OUTAGE_S", 0)
    assert status_of(shop.source, 1) == 503


def test_a_follower_forwards_a_change_with_its_login_and_the_leader_logs_it(teams, capsys):
    with teams.registry(), teams.registry(follower=True) as follower:
        assert as_user(follower.url, "shop").register(ORDERS, numbered(1)) == 1
        assert status_of(as_user(follower.url, "pay").register, ORDERS, numbered(2)) == 403

    assert [line[2] for line in audit_lines(capsys)] == ["success", "denied"]


@pytest.mark.parametrize("plain_http", [False, True])
def test_a_follower_sends_a_password_over_a_network_in_plain_text_only_with_an_option(teams, monkeypatch, plain_http):
    forwarded = []

    def forward(url, *request):
        forwarded.append(url)
        return SimpleNamespace(status=200, body=b'{"id": 1}')

    monkeypatch.setattr(dispatch, "forward", forward)
    site = Site(bound("127.0.0.1:0"), cluster_logins=True, plain_http=plain_http)
    follower = SchemaRegistry(partial(teams.client, "registry"), site, follower=True)
    with teams.registry(advertise="http://leader.invalid"), follower:
        status = status_of(as_user(follower.url, "shop").register, ORDERS, numbered(1))

    assert (status, forwarded) == ((200, ["http://leader.invalid"]) if plain_http else (500, []))


def test_a_member_that_only_reads_the_group_gets_no_password_and_stops_no_registration(teams, monkeypatch):
    monkeypatch.setattr(dispatch, "ANNOUNCEMENT_WAIT_S", 0.1)
    with ExitStack() as stack:
        admin = stack.enter_context(teams.client())
        admin.create_acls(allowed("pay", "READ GROUP schema-registry"))
        registry = stack.enter_context(teams.registry("127.0.0.2:0"))  # The higher URL.
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        impostor = Election(
            stack.enter_context(teams.client("pay")),
            "schema-registry",
            f"http://127.0.0.1:{listener.getsockname()[1]}",
            eligible=True,
            session_ms=60_000,
            say=print,
        )
        stack.callback(impostor.leave)
        assert as_user(registry.url, "shop").register(ORDERS, numbered(1)) == 1
        impostor.step()
        assert impostor.term.own

        assert as_user(registry.url, "shop").register(ORDERS, numbered(2)) == 2

        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
