"""Which JSON Web Tokens count."""

import json
from base64 import urlsafe_b64encode

import jwt
import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.config.authentication import ListenerSettings
from odradek.core.security.sasl.bearer import unsigned_token
from odradek.core.security.sasl.exchange import AuthenticatedIdentity, LoginFailed
from odradek.core.security.sasl.web_tokens import WebTokens, signing_keys
from tests.support.logins import Issuer

ISSUER = Issuer()
GOOD = {"sub": "alice", "exp": 2000, "aud": ["kafka", "x"], "iss": "idp"}
EXPECTED = {"sasl.oauthbearer.expected.audience": "a,kafka", "sasl.oauthbearer.expected.issuer": "idp"}


def check(token, issuer=ISSUER):
    tokens = WebTokens(ListenerSettings(EXPECTED))
    tokens.trust(issuer.key_set)
    return tokens.check(token, 1_000_000)


def with_header(text):
    return urlsafe_b64encode(text.encode()).decode().rstrip("=") + ".e30.AAAA"


@pytest.mark.parametrize("algorithm", ["ES256", "RS256", "PS512"])
def test_a_signed_token_names_its_user_and_its_end(algorithm):
    issuer = Issuer(algorithm=algorithm)
    assert check(issuer.token(**GOOD), issuer) == AuthenticatedIdentity("User:alice", 2_000_000)


def test_the_clock_of_the_issuer_may_differ_a_little():
    assert check(ISSUER.token(**GOOD | {"exp": 990, "nbf": 1020})).until == 1_020_000


def test_a_token_that_the_issuer_has_not_signed_is_refused():
    forged = {
        "not signed": unsigned_token("alice", 1_000_000),
        "signature is wrong": Issuer().token(**GOOD),
        "issuer's keys": Issuer("two").token(**GOOD),
        "algorithm": jwt.encode(GOOD, jwt.PyJWK({"kty": "oct", "k": "a" * 44}), "HS256", {"kid": "one"}),
        "not a JSON": with_header("[" * 40_000),
    }
    for why, token in forged.items():
        with pytest.raises(LoginFailed, match=why):
            check(token)


@pytest.mark.parametrize(
    ("claim", "values", "why"),
    [
        ("exp", [970], "expired"),
        ("exp", [None, "2000", True, float("nan"), 1e300], "not a time"),
        ("nbf", [1031], "not valid yet"),
        ("aud", [None, "kafk", []], "audience"),
        ("iss", [None, "id"], "issuer"),
        ("sub", [None, "", "a\nb", "\ud800"], "no user"),
    ],
)
def test_a_token_with_a_wrong_claim_is_refused(claim, values, why):
    for value in values:
        with pytest.raises(LoginFailed, match=why):
            check(ISSUER.token(**GOOD | {claim: value}))


def test_without_keys_no_token_counts():
    with pytest.raises(LoginFailed):
        WebTokens(ListenerSettings({})).check(ISSUER.token(), 0)


VALUES = st.sampled_from([None, False, 1, "one", "ES256", "ES512", "RS256", [], ["b64"], [[]], {}])


@given(st.dictionaries(st.sampled_from(["alg", "kid", "crit", "b64", "jwk"]), VALUES))
def test_any_header_is_refused_in_order(header):
    with pytest.raises(LoginFailed):
        check(with_header(json.dumps(header)))


@pytest.mark.parametrize("text", ["", "[]", '{"keys": [1, {"kty": "RSA"}, {"kty": "oct", "k": "AAAA"}]}'])
def test_a_key_set_needs_a_public_key(text):
    with pytest.raises(ValueError, match="Key Set"):
        signing_keys(text)


def test_without_an_expected_audience_a_token_that_names_one_counts_only_if_that_is_allowed():
    allowed = {"sasl.oauthbearer.allow.unverified.audience": "true"}
    open_, strict, expecting = (
        WebTokens(ListenerSettings(texts)) for texts in (allowed, {}, allowed | {next(iter(EXPECTED)): "other"})
    )
    for tokens in (open_, strict, expecting):
        tokens.trust(ISSUER.key_set)
    assert open_.check(ISSUER.token(**GOOD), 1_000_000) == AuthenticatedIdentity("User:alice", 2_000_000)
    for tokens in (strict, expecting):
        with pytest.raises(LoginFailed, match="audience"):
            tokens.check(ISSUER.token(**GOOD), 1_000_000)


def test_a_key_is_bound_to_each_algorithm_that_it_allows_as_pyjwt_3_requires():
    (jwk,) = json.loads(Issuer(algorithm="RS256").key_set)["keys"]

    keys = signing_keys(json.dumps({"keys": [jwk, jwk | {"kid": "two", "alg": "PS256"}]}))

    assert {key.algorithm_name for key in keys["one"].values()} >= {"RS256", "RS512", "PS256"}
    assert [key.algorithm_name for key in keys["two"].values()] == ["PS256"]
