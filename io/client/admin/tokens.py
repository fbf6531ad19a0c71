"""This module creates, lists, renews and expires delegation tokens.

Invariant: the secret of a token is not part of its `repr`.
"""

from base64 import b64encode
from collections.abc import Iterable

import attrs

from odradek.core.errors import ErrorCode
from odradek.core.wire import tokens as w
from odradek.io.base.runtime import time
from odradek.io.client import Client
from odradek.io.client.errors import ClientError, check


@attrs.frozen
class Token:
    """A `Token` is a delegation token. Times are milliseconds since 1970: it `expires` unless it is renewed, and `ends`
    in any case."""

    id: str
    owner: str
    renewers: tuple[str, ...]
    expires: int
    ends: int
    hmac: bytes = attrs.field(repr=False)
    issued: int = 0
    requester: str = ""

    @property
    def jaas(self) -> str:
        """The `sasl.jaas.config` of a client that logs in with it."""
        return (
            "org.apache.kafka.common.security.scram.ScramLoginModule required "
            f'username="{self.id}" password="{b64encode(self.hmac).decode()}" tokenauth="true";'
        )


def create_token(client: Client, owner: str = "", renewers: Iterable[str] = (), lifetime_ms: int = -1) -> Token:
    """Create a delegation token for the user `owner`, by default for the user that is logged in."""
    named = tuple(w.CreatableRenewers(principal_type="User", principal_name=name) for name in renewers)
    request = w.CreateDelegationTokenRequest(renewers=named, max_lifetime_ms=lifetime_ms)
    if owner:
        request.owner_principal_type, request.owner_principal_name = "User", owner

    def act() -> w.CreateDelegationTokenResponse:
        try:
            response = client.any().ask(request)
            check(response.error_code, "a new token")
        except ClientError as error:
            if error.uncertain:  # A retry would create a second token.
                raise ClientError(f"{error}; `odradek token list` shows whether the token was created") from None
            raise
        return response

    created = client.retry(act)
    return _token(created, named, created.expiry_timestamp_ms, created.max_timestamp_ms, created.issue_timestamp_ms)


def tokens(client: Client) -> list[Token]:
    """All tokens that the client may see."""

    def act() -> tuple[w.DescribedDelegationToken, ...]:
        response = client.ask_any(w.DescribeDelegationTokenRequest(owners=None))
        check(response.error_code, "tokens")
        return response.tokens

    described = client.retry(act)
    return [
        _token(token, token.renewers, token.expiry_timestamp, token.max_timestamp, token.issue_timestamp)
        for token in described
    ]


def renew_token(client: Client, token_id: str, period_ms: int = -1) -> int:
    """Renew a token for `period_ms`, or for the broker's default period if that is -1. Returns the new expiry time."""
    request = w.RenewDelegationTokenRequest(hmac=_hmac(client, token_id), renew_period_ms=period_ms)
    return _new_expiry(client, request, token_id)


def expire_token(client: Client, token_id: str, after_ms: int = -1) -> int:
    """Make a token expire, now (-1) or after `after_ms`. Returns the expiry time, in milliseconds since 1970."""
    request = w.ExpireDelegationTokenRequest(hmac=_hmac(client, token_id), expiry_time_period_ms=after_ms)
    return _new_expiry(client, request, token_id)


def _hmac(client: Client, token_id: str) -> bytes:
    for token in tokens(client):
        if token.id == token_id:
            return token.hmac
    raise ClientError("no token has this id, or it has expired: `odradek token list` shows the tokens")


def _token(
    token: w.CreateDelegationTokenResponse | w.DescribedDelegationToken,
    renewers: Iterable[w.CreatableRenewers | w.DescribedDelegationTokenRenewer],
    expires: int,
    ends: int,
    issued: int,
) -> Token:
    owner = f"{token.principal_type}:{token.principal_name}"
    others = [f"{renewer.principal_type}:{renewer.principal_name}" for renewer in renewers]
    requester = f"User:{token.token_requester_principal_name or token.principal_name}"
    return Token(token.token_id, owner, tuple(others), expires, ends, bytes(token.hmac), issued, requester)


def _new_expiry(
    client: Client, request: w.RenewDelegationTokenRequest | w.ExpireDelegationTokenRequest, token_id: str
) -> int:
    def attempt(pending: list[str]) -> dict[str, int]:
        response = client.any().ask(request)
        check(response.error_code, f"token {token_id}")
        return {token_id: response.expiry_timestamp_ms}

    def applied(token_id: str, error: ClientError) -> int | ClientError:
        expiring = isinstance(request, w.ExpireDelegationTokenRequest)
        return int(time() * 1000) if expiring and error.code == ErrorCode.DELEGATION_TOKEN_NOT_FOUND else error

    return client.retry_each([token_id], attempt, applied=applied).checked()[token_id]
