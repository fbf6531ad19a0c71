"""How the visitors of a web server log in to the cluster, and when a server demands that."""

import asyncio
import time
from contextlib import closing
from functools import partial

import pytest

from odradek.core.config.authentication import MECHANISMS, UNSIGNED
from odradek.core.security.acl import Operation
from odradek.core.security.sasl.bearer import unsigned_token
from odradek.io.base.errors import Usage
from odradek.io.base.http.urls import basic_login
from odradek.io.cli.services.web_options import add_server_options, uses_cluster_logins
from odradek.io.cli.shared.terminal import Parser
from odradek.io.client import Client
from odradek.io.testing import Broker
from odradek.io.web import visitors
from odradek.io.web.console import views
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.guard import Rejected
from odradek.io.web.site import Site, bound
from odradek.io.web.visitors import CLUSTER, Visitors
from tests.io.web.console.console_scene import ask, record, topic
from tests.io.web.registry.team_kit import SETTINGS, allowed, login
from tests.support.pki import Authority
from tests.support.waiting import wait_until

ODD = ' a"b\\c;,=é '
"""A password that would break a JAAS text."""


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("visitors"))


@pytest.fixture(scope="module")
def own(ca):
    """The server's client. It is a super user, so a visitor that got its login would be one too."""
    config = {
        "listeners": "SASL_SSL://127.0.0.1:0",
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "listener.name.sasl_ssl.plain.sasl.jaas.config": 'PlainLoginModule required user_plain="secret";',
        UNSIGNED: "true",
    }
    broker = Broker(config=SETTINGS | config | ca.settings("node"))
    broker.command += ("--add-scram", "SCRAM-SHA-512=[name=admin,password=admin-secret]")
    security = login("admin") | {"security.protocol": "SASL_SSL", "ssl.ca.location": ca.file}
    with broker, Client(broker.bootstrap_servers, security=security, patience_s=60) as client:
        client.set_password("odd,=", ODD, ["SCRAM-SHA-256"])
        yield client


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr(visitors, "ASK_S", 60)
    monkeypatch.setattr(views, "ASK_S", 60)


def outcomes(own, *authorizations):
    """For each header: the status of its refusal, or the visitor's name and whether it may change the cluster."""

    async def outcome(gate, authorization):
        try:
            visitor = await gate.admit(authorization)
        except Rejected as error:
            return error.args[0]
        return visitor.name, visitor.may(Operation.ALTER)

    async def run():
        with closing(Visitors(own, "test")) as gate:
            return [await outcome(gate, authorization) for authorization in authorizations]

    return asyncio.run(run())


def test_a_password_is_tried_with_each_mechanism_and_a_token_until_it_expires(own):
    now_ms = int(time.time() * 1000)
    passwords = [basic_login(text) for text in ("admin:admin-secret", f"odd,=:{ODD}", "plain:secret")]
    tokens = [f"Bearer {unsigned_token('robot', issued_ms)}" for issued_ms in (now_ms, 0)]

    expected = [("admin", True), ("odd,=", False), ("plain", False), ("robot", False), 401]
    assert outcomes(own, *passwords, *tokens) == expected


def test_a_console_reaches_the_brokers_over_tls_with_the_token_of_its_visitor(own):
    topic(own, "robot.parts", [record(b"a-sprocket")])
    topic(own, "other.parts")
    own.create_acls(allowed("robot", "READ TOPIC robot."))
    bearer = {"Authorization": f"Bearer {unsigned_token('robot', int(time.time() * 1000))}"}
    connect = partial(Client, str(own.addresses[0]), security=own.security, patience_s=60)

    with console(connect, Site(bound("127.0.0.1:0"), cluster_logins=True), Options(interval_s=0.5)) as server:
        wait_until(lambda: "robot.parts" in ask(f"{server.url}/topics", headers=bearer).text, "the topic in the list")

        assert "other.parts" not in ask(f"{server.url}/topics", headers=bearer).text
        assert "a-sprocket" in ask(f"{server.url}/messages?topic=robot.parts", headers=bearer).text
        assert ask(f"{server.url}/messages?topic=other.parts", headers=bearer).status == 403
        expired = {"Authorization": f"Bearer {unsigned_token('robot', 0)}"}
        assert ask(f"{server.url}/topics", headers=expired).status == 401


def test_no_incomplete_login_falls_back_to_that_of_the_server(own):
    texts = ("admin:", ":admin-secret", ":", "admin: ", "admin:guess", "admin\0plain:secret", "admin:\udcff")
    headers = ["", "Basic", "Basic !", "Bearer", "Bearer ", "Bearer a.b.c", "Bearer a\x01b", *map(basic_login, texts)]

    assert outcomes(own, *headers) == [401] * len(headers)


def test_a_tls_failure_towards_the_broker_is_no_wrong_password(own, tmp_path):
    security = own.security | {"ssl.ca.location": Authority(tmp_path).file}

    assert outcomes(Client(str(own.addresses[0]), security=security), basic_login("admin:admin-secret")) == [503]


def test_wrong_passwords_evict_no_visitor_and_cached_permissions_have_a_limit(own, monkeypatch):
    monkeypatch.setattr(visitors, "VISITORS_MAX", 1)
    monkeypatch.setattr(visitors, "RIGHTS_MAX", 3)

    async def run():
        with closing(Visitors(own, "test")) as gate:
            visitor = await gate.admit(basic_login("admin:admin-secret"))
            for guess in "ab":
                with pytest.raises(Rejected):
                    await gate.admit(basic_login(f"admin:{guess}"))
            assert await gate.admit(basic_login("admin:admin-secret")) is visitor
            assert all((await gate.learn(visitor, list("abcd"), 0)).values())
            assert list(visitor.rights) == [CLUSTER]

    asyncio.run(run())


class Place:
    """Stands in for a `Site`, so that no test listens beyond loopback."""

    def __init__(self, loopback=False, tls=None):
        self.loopback = loopback
        self.tls = tls


def decided(security, where, *options):
    parser = Parser("test", "", "")
    add_server_options(parser, "127.0.0.1:0")
    return uses_cluster_logins(parser.parse_args(options), where, Client("127.0.0.1:1", security=security))


def test_a_server_with_sasl_demands_logins_unless_an_option_shares_its_own(capsys):
    sasl = login("registry")

    assert not decided({}, Place())
    assert decided(sasl, Place(loopback=True)) and decided(sasl, Place(tls=object()))
    assert decided(sasl, Place(), "--plain-http")
    assert capsys.readouterr().err == ""
    assert not decided(sasl, Place(), "--no-login") and not decided(sasl, Place(), "--users=file")
    assert capsys.readouterr().err.count("all visitors share this server's permissions") == 2
    with pytest.raises(Usage, match="plain text"):
        decided(sasl, Place())


def test_a_server_with_a_certificate_needs_an_option(ca):
    with pytest.raises(Usage, match="certificate or IAM"):
        decided(ca.settings("server"), Place(loopback=True))
    assert not decided(ca.settings("server"), Place(loopback=True), "--no-login")
