"""This module handles the requests that create, renew, expire and describe delegation tokens.

It checks which clients may send these requests and see a token.  The rules for lifetimes are in `controller.tokens`.

Invariant: a client that has not authenticated, or has authenticated with a token, gets and changes no token.
"""

from __future__ import annotations

from typing import Any

from odradek.core.base.machine import Out
from odradek.core.connections.session import ANONYMOUS, Call, Session
from odradek.core.controller.access.tokens import TokenRules, may_change
from odradek.core.controller.state.view import Decision, View
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.requests.decisions import SPREAD_MS, respond
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.security.sasl.records import DelegationTokenRecord
from odradek.core.types import Now
from odradek.core.wire import tokens as w


def create(broker: Broker, call: Call[w.CreateDelegationTokenRequest], now: Now, out: Out) -> None:
    """Handle a CreateDelegationToken request (key 38)."""
    requester = call.session.principal

    def decide(view: View, body: w.CreateDelegationTokenRequest) -> Decision[w.CreateDelegationTokenResponse]:
        owner = f"{body.owner_principal_type}:{body.owner_principal_name}" if body.owner_principal_name else requester
        rules, admits = _rules(broker, call.session), broker.authorizer.admits
        if owner != requester and not admits(call, Operation.CREATE_TOKENS, ResourceType.USER, owner, out):
            raise Refused(ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED)
        assert broker.authenticator is not None, "`_rules` has checked it"
        if broker.authenticator.revocations.is_being_deleted(requester, view.image, now):
            raise Refused(ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED)  # The token would outlive the user.
        renewers = _principals(body.renewers)
        records, token = rules.create(
            view.image, owner, requester, renewers, body.max_lifetime_ms, now.wall, now.may_expire
        )
        response = w.CreateDelegationTokenResponse(
            issue_timestamp_ms=token.issue_timestamp,
            expiry_timestamp_ms=token.expiration_timestamp,
            max_timestamp_ms=token.max_timestamp,
            **_identity(token, rules, call.version),
        )
        return Decision(records, response)

    respond(broker, call, lambda controller: controller.decide(decide, call.body), now, out, SPREAD_MS)


def renew(broker: Broker, call: Call[w.RenewDelegationTokenRequest], now: Now, out: Out) -> None:
    """Handle a RenewDelegationToken request (key 39)."""
    session = call.session

    def decide(view: View, body: w.RenewDelegationTokenRequest) -> Decision[w.RenewDelegationTokenResponse]:
        rules = _rules(broker, session)
        records, end = rules.renew(view.image, session.principal, body.hmac, body.renew_period_ms, now.wall)
        return Decision(records, w.RenewDelegationTokenResponse(expiry_timestamp_ms=end))

    respond(broker, call, lambda controller: controller.decide(decide, call.body), now, out, SPREAD_MS)


def expire(broker: Broker, call: Call[w.ExpireDelegationTokenRequest], now: Now, out: Out) -> None:
    """Handle an ExpireDelegationToken request (key 40)."""
    session = call.session

    def decide(view: View, body: w.ExpireDelegationTokenRequest) -> Decision[w.ExpireDelegationTokenResponse]:
        rules, period_ms = _rules(broker, session), body.expiry_time_period_ms
        records, end = rules.expire(view.image, session.principal, body.hmac, period_ms, now.wall)
        return Decision(records, w.ExpireDelegationTokenResponse(expiry_timestamp_ms=end))

    respond(broker, call, lambda controller: controller.decide(decide, call.body), now, out, SPREAD_MS)


def describe(broker: Broker, call: Call[w.DescribeDelegationTokenRequest], now: Now, out: Out) -> None:
    """Handle a DescribeDelegationToken request (key 41): the valid tokens that the client may see."""
    try:
        rules = _rules(broker, call.session)
    except Refused as refused:
        broker.reply(call, w.DescribeDelegationTokenResponse(error_code=refused.code), out)
        return
    named = None if call.body.owners is None else frozenset(_principals(call.body.owners))
    tokens = tuple(
        w.DescribedDelegationToken(
            issue_timestamp=token.issue_timestamp,
            expiry_timestamp=token.expiration_timestamp,
            max_timestamp=token.max_timestamp,
            renewers=tuple(w.DescribedDelegationTokenRenewer(**_parts(renewer)) for renewer in token.renewers),
            **_identity(token, rules, call.version),
        )
        for token in broker.metadata.image.credentials.tokens.values()
        if token.expiration_timestamp > now.wall
        and (named is None or not named.isdisjoint((token.owner, token.requester, *token.renewers)))
        and _may_see(broker, call.session, token)
    )
    broker.reply(call, w.DescribeDelegationTokenResponse(tokens=tokens), out)


def _rules(broker: Broker, session: Session) -> TokenRules:
    if session.by_token or session.principal == ANONYMOUS:
        raise Refused(ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)
    if broker.authenticator is None or broker.authenticator.tokens is None:
        raise Refused(ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED)
    return broker.authenticator.tokens


def _may_see(broker: Broker, session: Session, token: DelegationTokenRecord) -> bool:
    return (
        may_change(token, session.principal)
        or broker.authorizer.allows(session, Operation.DESCRIBE, ResourceType.DELEGATION_TOKEN, token.token_id)
        or broker.authorizer.allows(session, Operation.DESCRIBE_TOKENS, ResourceType.USER, token.owner)
    )


def _principals(named: tuple[w.CreatableRenewers | w.DescribeDelegationTokenOwner, ...]) -> tuple[str, ...]:
    return tuple(f"{principal.principal_type}:{principal.principal_name}" for principal in named)


def _parts(principal: str, prefix: str = "") -> dict[str, str]:
    kind, _, name = principal.partition(":")
    return {f"{prefix}principal_type": kind, f"{prefix}principal_name": name}


def _identity(token: DelegationTokenRecord, rules: TokenRules, version: int) -> dict[str, Any]:
    """Return the fields that identify a token in both the CreateDelegationToken and the DescribeDelegationToken
    response."""
    requester = _parts(token.requester, "token_requester_") if version >= 3 else {}
    return {"token_id": token.token_id, "hmac": rules.hmac_of(token.token_id), **_parts(token.owner), **requester}
