"""The sessions and delegation tokens of a deleted SCRAM user end, and those of everyone else stay."""

from base64 import b64encode

import pytest

from odradek.core.connections import revocations
from odradek.core.controller.access import tokens
from odradek.core.controller.access.tokens import DELETION_GRACE_MS
from odradek.core.errors import ErrorCode
from odradek.core.security.sasl.exchange import LoginFailed
from odradek.core.wire.scram import AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion
from odradek.core.wire.tokens import (
    CreateDelegationTokenRequest,
    ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
)
from odradek.core.wire.transactions import WriteTxnMarkersRequest
from odradek.sim.clients.contents import codes
from tests.support.logins import SCRAM, guarded, is_served, log_in

AFTER_GRACE_MS = DELETION_GRACE_MS + 100
SHA_256, SHA_512 = 1, 2


@pytest.fixture
def lab():
    return guarded()


@pytest.fixture
def alice(lab):
    return log_in(lab.connect())


@pytest.fixture
def bob(lab):
    return log_in(lab.connect(), SCRAM, "bob")


def delete_alice(client, mechanisms=(SHA_256, SHA_512)):
    for mechanism in mechanisms:
        deletion = ScramCredentialDeletion(name="alice", mechanism=mechanism)
        assert not codes(client.request(AlterUserScramCredentialsRequest(deletions=(deletion,))))


def set_password_of_alice(client):
    new = ScramCredentialUpsertion(
        name="alice", mechanism=SHA_256, iterations=4096, salt=b"s", salted_password=bytes(32)
    )
    assert not codes(client.request(AlterUserScramCredentialsRequest(upsertions=(new,))))


def token_of(client):
    token = client.request(CreateDelegationTokenRequest())
    assert not token.error_code
    return token


def using(lab, token):
    return log_in(lab.connect(), SCRAM, token.token_id, b64encode(token.hmac).decode(), True)


def test_the_sessions_and_tokens_of_a_user_who_deletes_itself_end(lab, alice, bob):
    hers, his = token_of(alice), token_of(bob)
    her_job, his_job = using(lab, hers), using(lab, his)
    by_plain = log_in(lab.connect(), "PLAIN")
    delete_alice(alice)
    lab.sleep(AFTER_GRACE_MS)
    assert [client.is_closed for client in (alice, her_job)] == [True, True]
    assert all(map(is_served, (bob, his_job, by_plain, using(lab, his))))
    with pytest.raises(LoginFailed):
        using(lab, hers)


def test_nothing_ends_if_the_user_is_created_again_at_once(lab, alice, bob):
    token = token_of(alice)
    job = using(lab, token)
    delete_alice(bob)
    lab.sleep(DELETION_GRACE_MS // 2)
    set_password_of_alice(bob)
    lab.sleep(AFTER_GRACE_MS)
    assert all(map(is_served, (alice, job, using(lab, token))))
    assert token_of(alice)


def test_a_later_user_of_the_same_name_does_not_revive_a_token(lab, alice, bob):
    token = token_of(alice)
    delete_alice(bob)
    lab.sleep(AFTER_GRACE_MS)
    set_password_of_alice(bob)
    with pytest.raises(LoginFailed):
        using(lab, token)


def test_a_changed_password_and_the_deletion_of_one_mechanism_end_nothing(lab, alice, bob):
    token = token_of(alice)
    set_password_of_alice(bob)
    delete_alice(bob, [SHA_256])
    lab.sleep(AFTER_GRACE_MS)
    assert all(map(is_served, (alice, using(lab, token))))


def test_a_deleted_user_neither_creates_nor_renews_a_token_in_its_last_seconds(lab, alice, bob):
    token = token_of(alice)
    delete_alice(bob)
    renewal = RenewDelegationTokenRequest(hmac=token.hmac, renew_period_ms=-1)
    assert alice.request(renewal).error_code == ErrorCode.DELEGATION_TOKEN_EXPIRED
    assert alice.request(CreateDelegationTokenRequest()).error_code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED
    lab.sleep(revocations.DELETION_REMEMBERED_MS)
    assert token_of(log_in(lab.connect(), "PLAIN"))


def test_a_restart_does_not_keep_the_tokens_of_a_deleted_user(lab, alice, bob):
    token = token_of(alice)
    delete_alice(bob)
    restarted = guarded(files=lab.stop())
    restarted.sleep(AFTER_GRACE_MS)
    with pytest.raises(LoginFailed):
        using(restarted, token)


def test_tokens_and_sessions_beyond_the_limits_of_one_step_end_too(lab, alice, bob, monkeypatch):
    monkeypatch.setattr(tokens, "GRACE_TOKENS_MAX", 1)
    monkeypatch.setattr(revocations, "CLOSED_PER_STEP", 1)
    clients = [alice, log_in(lab.connect()), using(lab, token_of(alice)), using(lab, token_of(alice))]
    delete_alice(bob)
    lab.sleep(AFTER_GRACE_MS)
    assert all(client.is_closed for client in clients)


def test_the_sessions_of_a_revoked_token_end(lab, alice):
    token = token_of(alice)
    job = using(lab, token)
    alice.request(ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=-1))
    lab.sleep(100)
    assert job.is_closed
    assert is_served(alice)


def test_a_connection_of_another_node_stays(lab, alice, bob):
    alice.send(WriteTxnMarkersRequest(), client_id="node-2")
    alice.take()
    delete_alice(bob)
    lab.sleep(AFTER_GRACE_MS)
    assert is_served(alice)
