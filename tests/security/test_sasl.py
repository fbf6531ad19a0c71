"""SASL on a real broker, with our client and an identity provider of the test."""

import json
import ssl
import threading
import time
from base64 import b64encode
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import ClassVar
from urllib.parse import parse_qsl

import jwt
import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

from odradek.core.config.authentication import (
    ASSERTION,
    KEYS_URL,
    MECHANISMS,
    RETRIEVER,
    TOKEN_URL,
    UNVERIFIED,
    URLENCODE,
    ListenerSettings,
)
from odradek.core.config.setting import ConfigError
from odradek.core.limits import KIB, MIB
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.scram import AlterUserScramCredentialsRequest
from odradek.io.base.oauth import JWT_CLIENT, JWT_GRANT, TokenSource
from odradek.io.client import Client
from odradek.io.client.admin.tokens import create_token
from odradek.io.client.admin.users import upsertion
from odradek.io.client.errors import NotAuthenticated, Unreachable
from odradek.io.client.link import Address, Link
from odradek.io.client.retries import Backoff
from odradek.io.client.security import ClientSecurity
from odradek.io.testing import SERVE, Broker, BrokerFailed, Cluster
from tests.security.outside import PATIENCE_S, Peer, resident
from tests.support.exchanges import batch, creation, produced, production
from tests.support.logins import ADD_SCRAM, CLAIMS, PLAIN_USERS, SCRAM, Issuer
from tests.support.pki import Authority
from tests.support.waiting import wait_until


def basic(pair):
    return "Basic " + b64encode(pair.encode()).decode()


class Page(BaseHTTPRequestHandler):
    """The keys, a redirection to them, and tokens for the client alice."""

    asked: ClassVar = []

    def do_GET(self):
        if self.path == "/late-keys":
            self.answer(self.server.late_status, self.server.issuer.key_set)
            return
        self.answer(200 if self.path == "/keys" else 302, self.server.issuer.key_set)

    def do_POST(self):
        asked = self.rfile.read(int(self.headers["Content-Length"])), self.headers["Authorization"]
        self.asked.append(asked)
        self.server.issued.append(self.server.issuer.token())
        good = asked == (b"grant_type=client_credentials", "Basic " + b64encode(b"alice:alice-secret").decode())
        good = good or b"assertion=" in asked[0] or asked[1] == basic("bob:a%2Bb")
        self.answer(200 if good else 401, json.dumps({"access_token": self.server.issued[-1]}))

    def answer(self, status, text):
        status = status if self.headers["User-Agent"].startswith("odradek/") else 403
        self.wfile.write(f"HTTP/1.0 {status} -\r\nLocation: /keys\r\n\r\n{text}".encode())


@pytest.fixture(scope="module")
def provider():
    with HTTPServer(("127.0.0.1", 0), Page) as server, pytest.MonkeyPatch.context() as patch:
        patch.setenv("no_proxy", "127.0.0.1")
        server.issuer, server.issued, server.url = Issuer(), [], f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def broker(provider):
    config = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "sasl.jaas.config": PLAIN_USERS,
        "delegation.token.secret.key": "token-secret",
        "connections.max.reauth.ms": "600000",
        "connection.failed.authentication.delay.ms": "1",
        "sasl.oauthbearer.jwks.endpoint.refresh.ms": "1",
        KEYS_URL: f"{provider.url}/keys",
        f"{UNVERIFIED}issuer": "true",
        f"{UNVERIFIED}audience": "true",
    }
    with Broker(config=config, command=(*SERVE, "--add-scram", " ".join(ADD_SCRAM)), log_level="debug") as running:
        yield running


def of_alice(provider, password="alice-secret"):
    jaas = f"OAuthBearerLoginModule required clientId=alice clientSecret={password} username=alice password={password};"
    return {"sasl.jaas.config": jaas, TOKEN_URL: f"{provider.url}/token"}


def connect(broker, mechanism, texts):
    security = {"security.protocol": "sasl_plaintext", "sasl.mechanism": mechanism} | texts
    return Client(broker.bootstrap_servers, security=security)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_client_logs_in_sends_large_frames_and_logs_in_again_between_its_requests(broker, provider, mechanism):
    with connect(broker, mechanism, of_alice(provider)) as client:
        link, before = client.any(), broker.log().count("logged in again")
        link.ask(creation(mechanism))
        first = link.send(production(mechanism, batch(bytes(900 * KIB)), timeout_ms=60_000), highest=12)
        assert link._log_in_at < time.monotonic() + 600
        link._log_in_at = 0
        second = link.send(MetadataRequest(topics=()))
        assert (produced(link.receive(first)).error_code, len(link.receive(second).brokers)) == (0, 1)
    assert broker.log().count("logged in again") == before + 1


def test_no_secret_is_in_the_log_or_in_an_error(broker, provider):
    new, errors = upsertion("carol", "carol-secret", SCRAM), []
    for mechanism in MECHANISMS:
        with connect(broker, mechanism, of_alice(provider)) as client:
            client.any().ask(AlterUserScramCredentialsRequest(upsertions=(new,)))
            token = create_token(client)
        with pytest.raises(NotAuthenticated, match=r"invalid user name or password|HTTP status 401") as refused:
            connect(broker, mechanism, of_alice(provider, "wrong-secret")).any()
        errors.append(str(refused.value))
    connect(broker, SCRAM, {"sasl.jaas.config": token.jaas}).any().close()

    shown = broker.log() + repr((errors, token, new))

    assert "wrong password" in shown
    for secret in (b"-secret", new.salt, new.salted_password, token.hmac, *(t[-30:].encode() for t in provider.issued)):
        assert not [form for form in (secret.hex(), b64encode(secret).decode(), repr(secret)[2:-1]) if form in shown]


def test_a_client_without_a_login_is_told_that_it_needs_one(broker):
    with pytest.raises(NotAuthenticated, match="requires a login with 'PLAIN or SCRAM"):
        Client(broker.bootstrap_servers).nodes()


def test_a_large_frame_before_the_login_is_refused_at_its_size(broker):
    peer = Peer(broker)
    peer.send((512 * KIB + 1).to_bytes(4))
    assert peer.frame() is None
    assert "a frame of 524289 bytes" in broker.log()


def test_unfinished_frames_before_the_login_share_a_small_budget(broker, provider):
    before, peers = resident(broker), [Peer(broker) for _ in range(150)]
    for peer in peers:
        peer.sock.setblocking(False)
        with suppress(OSError):
            peer.sock.send((512 * KIB).to_bytes(4) + bytes(500 * KIB))
    with connect(broker, SCRAM, of_alice(provider)) as client:
        assert all(client.nodes() for _ in range(30))
    assert resident(broker) - before < 20 * MIB
    for peer in peers:
        peer.close()


def test_new_keys_of_the_issuer_replace_the_old_ones(broker, provider, tmp_path):
    (tmp_path / "token").write_text(provider.issuer.token() + "\n")
    old = {TOKEN_URL: (tmp_path / "token").as_uri()}
    connect(broker, "", old).any().close()
    provider.issuer = Issuer("two")
    with pytest.raises(NotAuthenticated, match="not one of the issuer's keys"):
        wait_until(lambda: connect(broker, "", old).any().close(), "the refusal of the old token")
    connect(broker, "", of_alice(provider)).any().close()


def test_only_the_named_address_is_read_and_only_a_token_is_sent(broker, provider, tmp_path):
    (tmp_path / "private").write_text("a line of text\n")
    for url, why in (
        ((tmp_path / "private").as_uri(), "gives is not a JSON Web Token$"),
        ("data:,a.b.c", "must begin"),
    ):
        with pytest.raises(NotAuthenticated, match=why):
            connect(broker, "", of_alice(provider) | {TOKEN_URL: url}).any()
    with pytest.raises(BrokerFailed, match="HTTP status 302"):
        Broker(config=broker.config | {KEYS_URL: f"{provider.url}/moved"}).start()


def test_a_node_starts_while_its_provider_is_down_and_refuses_no_token_for_good(broker, provider):
    provider.late_status = 503
    with Broker(config=broker.config | {KEYS_URL: f"{provider.url}/late-keys"}) as early:
        connect(early, "PLAIN", of_alice(provider)).any().close()
        security = ClientSecurity({"security.protocol": "sasl_plaintext"} | of_alice(provider))
        with pytest.raises(Unreachable):
            Link(Address(early.host, early.port), "test", security)
        assert "the identity provider is unavailable" in early.log()

        provider.late_status = 200
        backoff = Backoff(PATIENCE_S)
        while True:
            try:
                Link(Address(early.host, early.port), "test", security).close()
                break
            except Unreachable as error:
                backoff.wait(error)


def test_a_provider_with_https_must_be_trusted(broker, provider, tmp_path):
    ca, context = Authority(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(ca.issue("provider"))
    with HTTPServer(("127.0.0.1", 0), Page) as server:
        server.issuer, server.issued, server.timeout = provider.issuer, [], PATIENCE_S
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=lambda: [server.handle_request() for _ in range(2)], daemon=True).start()
        texts = of_alice(provider) | {TOKEN_URL: f"https://127.0.0.1:{server.server_port}/token"}
        with pytest.raises(NotAuthenticated, match="certificate is not trusted"):
            connect(broker, "", texts).any()
        texts["sasl.jaas.config"] = texts["sasl.jaas.config"].replace(";", f' ssl.truststore.location="{ca.file}";')
        connect(broker, "", texts).any().close()


def test_nodes_log_in_to_one_another_with_tokens_of_the_provider(provider):
    config = of_alice(provider) | {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "delegation.token.secret.key": "token-secret",
        KEYS_URL: f"{provider.url}/keys",
        **CLAIMS,
    }
    with Cluster(2, config=config) as cluster:
        for node in cluster.nodes:  # One of them forwards the request, with its principal.
            with connect(node, "", of_alice(provider)) as client:
                assert create_token(client).owner == "User:alice"


def test_a_node_warns_that_it_expects_no_issuer_and_no_audience(broker):
    for claim in ("issuer", "audience"):
        (line,) = [
            log_line for log_line in broker.log().splitlines() if f"set=sasl.oauthbearer.expected.{claim}" in log_line
        ]
        assert "WARNING INSECURE" in line


@pytest.mark.parametrize(("value", "sent"), [("false", ["a+b"]), ("true", ["a%2Bb"]), ("", ["a+b", "a%2Bb"])])
def test_the_secret_is_encoded_as_the_setting_says_and_else_as_the_provider_takes_it(provider, value, sent):
    jaas = "OAuthBearerLoginModule required clientId=bob clientSecret=a+b;"
    Page.asked.clear()
    with suppress(ConfigError):
        TokenSource(ListenerSettings(of_alice(provider) | {"sasl.jaas.config": jaas, URLENCODE: value})).token()
    assert [login for _, login in Page.asked] == [basic(f"bob:{secret}") for secret in sent]


def test_a_signed_assertion_replaces_the_secret_or_is_the_grant(provider, tmp_path):
    def sent(**more):
        texts = {ASSERTION + name.replace("_", "."): str(value) for name, value in own.items()}
        assert TokenSource(ListenerSettings(of_alice(provider) | texts | more)).token() == provider.issued[-1]
        assert Page.asked[-1][1] is None
        return dict(parse_qsl(Page.asked[-1][0].decode()))

    key, pem, template = Issuer().key, tmp_path / "key", tmp_path / "template"
    pem.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"pw")))
    template.write_text('{"header": {"kid": "k"}, "payload": {"tenant": "t"}}', encoding="utf-8-sig")
    own = {"private_key_file": pem, "private_key_passphrase": "pw", "template_file": template, "algorithm": "ES256"}
    own |= {"claim_iss": "alice", "claim_aud": "idp", "claim_jti_include": "true"}

    form = sent()
    signed = form.pop("client_assertion")
    public_key = jwt.PyJWK(jwt.get_algorithm_by_name("ES256").to_jwk(key.public_key(), as_dict=True))
    claims = jwt.decode(signed, public_key, ["ES256"], audience="idp", issuer="alice")
    assert form == {"grant_type": "client_credentials", "client_assertion_type": JWT_CLIENT, "client_id": "alice"}
    assert (claims["tenant"], claims["exp"] - claims["nbf"], len(claims["jti"])) == ("t", 360, 36)
    assert jwt.get_unverified_header(signed)["kid"] == "k"

    own["algorithm"] = "RS256"
    with pytest.raises(ConfigError, match="no key for"):
        sent()
    own = {"file": template}
    with pytest.raises(ConfigError, match="not a JSON Web Token"):
        sent()
    template.write_text(signed + "\r\n")
    grant = {RETRIEVER: "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever"}
    assert sent(**grant) == {"grant_type": JWT_GRANT, "assertion": signed}
