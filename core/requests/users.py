"""This module handles DescribeUserScramCredentials and AlterUserScramCredentials.

The active controller decides changes, by the rules in `controller.users`.

Invariant: a response has mechanisms and iterations, never a salt or a key.
"""

from __future__ import annotations

from collections import Counter

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.controller.access import users
from odradek.core.controller.controller import Controller
from odradek.core.controller.state.view import Decision
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.requests.decisions import decide_and_respond
from odradek.core.security.sasl.scram import BY_CODE
from odradek.core.types import Now
from odradek.core.wire import scram as w


def describe(broker: Broker, call: Call[w.DescribeUserScramCredentialsRequest], now: Now, out: Out) -> None:
    """Handle a DescribeUserScramCredentials request (key 50). A request without names describes all users."""
    known = broker.metadata.image.credentials.users
    named = Counter(user.name for user in call.body.users or ()) or {name: 1 for name, _ in sorted(known)}
    results = []
    for name, times in named.items():
        result = w.DescribeUserScramCredentialsResult(user=name, error_message=None)
        credentials = [known[name, code] for code in BY_CODE if (name, code) in known]
        if times > 1:
            result.error_code, result.error_message = ErrorCode.DUPLICATE_RESOURCE, "The user is named twice."
        elif not credentials:
            result.error_code, result.error_message = ErrorCode.RESOURCE_NOT_FOUND, "The user does not exist."
        else:
            result.credential_infos = tuple(
                w.CredentialInfo(mechanism=credential.mechanism, iterations=credential.iterations)
                for credential in credentials
            )
        results.append(result)
    broker.reply(call, w.DescribeUserScramCredentialsResponse(error_message=None, results=tuple(results)), out)


def alter(broker: Broker, call: Call[w.AlterUserScramCredentialsRequest], now: Now, out: Out) -> None:
    """Handle an AlterUserScramCredentials request (key 51)."""
    body = call.body
    placeholder = tuple(w.AlterUserScramCredentialsResult(user=name) for name in users.by_user(body))

    def decide(controller: Controller) -> Decision[tuple[w.AlterUserScramCredentialsResult, ...]]:
        return controller.decide(lambda view, request: users.alter(view, request, now.wall), body)

    decide_and_respond(broker, call, decide, placeholder, _altered, now, out)


def _altered(
    broker: Broker, call: Call, results: tuple[w.AlterUserScramCredentialsResult, ...], code: ErrorCode | None, out: Out
) -> None:
    for result in results:
        if code is not None:
            result.error_code, result.error_message = code, None
        elif not result.error_code:
            out.note("credential changed", user=result.user, by=call.session.principal)
    broker.reply(call, w.AlterUserScramCredentialsResponse(results=results), out)
