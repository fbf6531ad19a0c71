"""Logins to a node, with every mechanism: what is served before, between and after them."""

import hmac

import pytest

from odradek.core.config.authentication import MECHANISMS
from odradek.core.errors import ErrorCode
from odradek.core.requests import dispatch
from odradek.core.security.sasl import plain
from odradek.core.security.sasl.bearer import unsigned_token
from odradek.core.security.sasl.exchange import LoginFailed
from odradek.core.wire.frames import encode_request, payload
from odradek.core.wire.registry import APIS
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from odradek.core.wire.versions import ApiVersionsRequest
from tests.support.default_log import default_log
from tests.support.exchanges import booted
from tests.support.logins import SCRAM, credentials, guarded, is_served, log_in, principal

HELLO = ApiVersionsRequest(client_software_name="a", client_software_version="1")
SHORT = {"connections.max.reauth.ms": "5000"}
WITH_PASSWORD = MECHANISMS[:3]


def begun(lab, mechanism="PLAIN", version=1):
    client = lab.connect()
    assert client.request(SaslHandshakeRequest(mechanism=mechanism), version).error_code == 0
    return client


def answer_to(lab, mechanism, message):
    client = begun(lab, mechanism)
    client.send(SaslAuthenticateRequest(auth_bytes=message))
    lab.sleep(100)
    return client.take()


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_client_that_has_logged_in_is_served_as_its_user(mechanism):
    client = guarded().connect()
    assert {0, 17, 36} <= {api.api_key for api in client.request(HELLO, 3).api_keys}
    log_in(client, mechanism)
    client.lab.sleep(60_000)
    assert (principal(client), is_served(client)) == ("User:alice", True)


@pytest.mark.parametrize("mechanism", WITH_PASSWORD)
def test_only_the_log_tells_an_unknown_user_from_a_wrong_password(mechanism):
    lab, texts = guarded(), set()
    for user in ("alice", "carol") * 3:
        with pytest.raises(LoginFailed, match="invalid user name or password") as failed:
            log_in(lab.connect("127.0.0.9"), mechanism, user, "wrong")
        texts.add(str(failed.value))
    lab.sleep(1000)
    first, second = default_log(lab, "login failed")
    assert (len(texts), lab.node.broker.sessions) == (1, {})
    assert (first["user"], first["peer"], first["why"]) == ("alice", "127.0.0.9", "wrong password")
    assert "user" in second["why"]


@pytest.mark.parametrize("mechanism", WITH_PASSWORD)
@pytest.mark.parametrize("user", ["alice", "carol"])
def test_a_comparison_in_constant_time_decides_for_every_user(mechanism, user, monkeypatch):
    compared = []
    for module in (hmac, plain):
        monkeypatch.setattr(module, "compare_digest", lambda a, b: compared.append(len(a) == len(b)))
    with pytest.raises(LoginFailed, match="invalid user name"):
        log_in(guarded().connect(), mechanism, user)
    assert compared == [True]


@pytest.mark.parametrize(("acting", "code"), [("alice", 0), ("bob", ErrorCode.SASL_AUTHENTICATION_FAILED)])
def test_a_user_cannot_act_as_another(acting, code):
    lab = guarded()
    messages = {
        "PLAIN": f"{acting}\0alice\0alice-secret",
        SCRAM: f"n,a={acting},n=alice,r=x",
        "OAUTHBEARER": f"n,a={acting},\x01auth=Bearer {unsigned_token('alice', lab.wall)}\x01a=b\x01\x01",
    }
    assert [answer_to(lab, name, text.encode()).error_code for name, text in messages.items()] == [code] * 3


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_malformed_message_is_refused(mechanism):
    lab = guarded()
    for message in (b"", b"\xff", b"\0\0", b"\0alice\0", b"\0alice\0alice-secret\0", b"n,,", b"\x01", b"," * 70_000):
        assert answer_to(lab, mechanism, message).error_code == ErrorCode.SASL_AUTHENTICATION_FAILED


@pytest.mark.parametrize("stage", ["new", "exchanging", "expired"])
def test_without_a_login_no_other_request_is_even_decoded(stage, monkeypatch):
    lab = guarded(SHORT)
    connect = {"new": lab.connect, "exchanging": lambda: begun(lab), "expired": lambda: log_in(lab.connect(), "PLAIN")}
    clients = {key: connect[stage]() for key in APIS if key not in ((36,) if stage == "exchanging" else (17, 18))}
    lab.sleep(5000)
    monkeypatch.delattr(dispatch, "decode_request")
    for key, client in clients.items():
        client.raw(key.to_bytes(2) + APIS[key].lowest.to_bytes(2) + bytes(50))
        assert (client.is_closed, client.responses_waiting()) == (True, 0)


def test_a_mechanism_that_is_not_enabled_gets_those_that_are():
    with pytest.raises(LoginFailed, match=f"PLAIN is not enabled: use {SCRAM}"):
        log_in(guarded({"sasl.enabled.mechanisms": SCRAM}).connect(), "PLAIN")


def test_a_listener_without_sasl_says_so():
    with pytest.raises(LoginFailed, match="expects no SASL"):
        log_in(booted()[1])


def test_after_the_oldest_handshake_messages_have_no_header():
    lab = guarded()
    good, bad = begun(lab, version=0), begun(lab, version=0)
    good.raw(b"\0alice\0alice-secret")
    bad.raw(b"\0alice\0wrong")
    lab.sleep(100)
    assert (lab.sent[good.conn].pop(), is_served(good)) == (bytes(4), True)
    assert (bad.responses_waiting(), bad.is_closed) == (0, True)


def test_requests_before_a_login_are_few_and_small():
    lab = guarded()
    many, large = lab.connect(), lab.connect()
    for _ in range(20):
        many.send(HELLO, 3)
    large.raw(payload(encode_request(18, 3, 1, "", HELLO)) + bytes(5000))
    assert (many.responses_waiting(), many.is_closed, large.responses_waiting(), large.is_closed) == (8, True, 0, True)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_session_is_renewed_before_or_after_its_end(mechanism):
    client = guarded(SHORT).connect()
    for pause in (0, 4000, 9000):
        client.lab.sleep(pause)
        assert log_in(client, mechanism).last.session_lifetime_ms == 5000
        assert is_served(client)


def test_a_session_ends_with_its_token():
    client = log_in(guarded({"connections.max.idle.ms": "-1"}).connect(), "OAUTHBEARER")
    client.lab.sleep(client.last.session_lifetime_ms)
    assert (client.last.session_lifetime_ms, is_served(client)) == (3_600_000, False)


@pytest.mark.parametrize("other", [(SCRAM, "bob"), ("PLAIN", "alice"), (SCRAM, "alice", "wrong")])
def test_a_renewal_with_anything_else_ends_the_connection(other):
    client = log_in(guarded(SHORT).connect())
    with pytest.raises(LoginFailed):
        log_in(client, *other)
    assert not is_served(client)
    client.lab.sleep(1000)
    assert client.is_closed


def test_a_renewal_that_is_only_begun_does_not_extend_the_session():
    client = log_in(guarded(SHORT).connect())
    client.request(SaslHandshakeRequest(mechanism=SCRAM))
    client.lab.sleep(5000)
    assert not is_served(client)


def test_a_renewal_that_is_needless_or_too_soon_is_out_of_turn():
    for client in (log_in(guarded().connect()), log_in(log_in(guarded(SHORT).connect()))):
        for request in (credentials().attempt(0).request, SaslAuthenticateRequest()):
            assert client.request(request).error_code == ErrorCode.ILLEGAL_SASL_STATE
        assert is_served(client)


def test_an_unknown_user_has_a_salt_that_stays_and_nonces_never_repeat():
    lab = guarded()
    first, second = (answer_to(lab, SCRAM, b"n,,n=carol,r=x").auth_bytes.split(b",") for _ in range(2))
    known = answer_to(lab, SCRAM, b"n,,n=alice,r=x").auth_bytes.split(b",")
    later = answer_to(guarded(files=lab.stop()), SCRAM, b"n,,n=carol,r=x").auth_bytes.split(b",")
    assert first[1:] == second[1:] == later[1:]
    assert list(map(len, first)) == list(map(len, known))
    assert len({first[0], second[0], later[0]}) == 3
