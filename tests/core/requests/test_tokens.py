"""Delegation tokens, from their creation to their end."""

from base64 import b64encode

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.security.sasl.exchange import LoginFailed
from odradek.core.wire import tokens as w
from tests.support.exchanges import booted
from tests.support.logins import SCRAM, guarded, log_in, principal

SHORT = {"delegation.token.expiry.time.ms": "10000", "delegation.token.max.lifetime.ms": "15000"}
ACLS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:alice"}
ALL = w.DescribeDelegationTokenRequest(owners=None)
EACH = (w.CreateDelegationTokenRequest(), w.RenewDelegationTokenRequest(), w.ExpireDelegationTokenRequest(), ALL)


def created(config=SHORT, version=3, **fields):
    client = log_in(guarded(config).connect())
    return client, client.request(w.CreateDelegationTokenRequest(**fields), version)


def using(lab, token, mechanism=SCRAM):
    return log_in(lab.connect(), mechanism, token.token_id, b64encode(token.hmac).decode(), True)


def renew(client, token):
    return client.request(w.RenewDelegationTokenRequest(hmac=token.hmac, renew_period_ms=-1))


@pytest.mark.parametrize(("version", "mechanism"), [(1, SCRAM), (3, "SCRAM-SHA-512")])
def test_a_token_logs_in_as_its_owner_also_after_a_restart(version, mechanism):
    client, token = created(version=version)
    assert [token.hmac for token in client.request(ALL, version).tokens] == [token.hmac]
    files = client.lab.stop()
    assert principal(using(guarded(files=files), token, mechanism)) == "User:alice"
    assert not any(token.hmac in data for data in files.values())


def test_a_deleted_token_no_longer_logs_in():
    client, token = created()
    using(client.lab, token)
    assert client.request(w.ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=-1)).error_code == 0
    assert renew(client, token).error_code == ErrorCode.DELEGATION_TOKEN_NOT_FOUND
    with pytest.raises(LoginFailed):
        using(client.lab, token)


@pytest.mark.parametrize(("renewer", "code", "seen"), [("bob", 0, 1), ("carol", 63, 0)])
def test_only_the_owner_and_its_renewers_see_and_change_a_token(renewer, code, seen):
    client, token = created(ACLS, renewers=(w.CreatableRenewers(principal_type="User", principal_name=renewer),))
    bob = log_in(client.lab.connect(), SCRAM, "bob")
    assert (renew(bob, token).error_code, len(bob.request(ALL).tokens)) == (code, seen)
    assert client.request(w.DescribeDelegationTokenRequest(owners=())).tokens == ()


def test_tokens_need_the_secret_and_a_login_without_a_token():
    client, token = created()
    off = log_in(guarded({"delegation.token.secret.key": ""}).connect())
    for requester, code in ((using(client.lab, token), 64), (booted()[1], 64), (off, 61)):
        assert [requester.request(request).error_code for request in EACH] == [code] * 4


def test_a_token_for_another_owner_needs_the_right():
    other = {"owner_principal_type": "User", "owner_principal_name": "carol"}
    client, token = created(ACLS, **other)
    assert principal(using(client.lab, token)) == "User:carol"
    assert log_in(client.lab.connect(), SCRAM, "bob").request(w.CreateDelegationTokenRequest(**other)).error_code == 65
