"""This module runs a decision of the active controller for a request, and sends the response at the right time.

A decision consists of metadata records and a reply.  The rules that make decisions are in `controller`.  After the
response, a client may query any node for the result.  So the response waits until every live broker has the decision,
but at most `SPREAD_MS` if the request has no timeout of its own.

Invariant: a success is reported only after its records are committed and published.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, Generic

from odradek.core.base.machine import Out
from odradek.core.base.notes import REFUSED_BY_CONTROLLER
from odradek.core.connections.session import Call
from odradek.core.controller.controller import Controller
from odradek.core.controller.state.view import Decision
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.types import Now
from odradek.core.wire.refusal import LISTS, refusal
from odradek.core.wire.registry import APIS
from odradek.core.wire.schema import Body

SPREAD_MS: Final = 1_000
"""The default for how long a response waits for its committed decision to reach all live brokers."""

Responder = Callable[[Broker, Call[Body], Any, ErrorCode | None, Out], None]
"""A module-level function that sends the response to a call, built from the decision's reply or from the error code
that replaces it."""


def controller_of(broker: Broker) -> Controller:
    """Return the controller's state machine. Raises `Refused(NOT_CONTROLLER)` unless this node is the active
    controller."""
    controller = broker.metadata.controller
    if controller is None:
        raise Refused(ErrorCode.NOT_CONTROLLER, "another node is the active controller")
    return controller


class DecisionCall(Generic[Body]):  # noqa: UP046 - `Body` is covariant
    """This is a request that waits until its decision is committed, and then until every live broker has the
    decision."""

    __slots__ = ("broker", "call", "reply", "responder", "spread_ms")

    def __init__(
        self, broker: Broker, call: Call[Body], responder: Responder[Body], reply: object, spread_ms: int = 0
    ) -> None:
        self.broker = broker
        self.call = call
        self.responder = responder
        """The function that sends the response."""
        self.reply = reply
        self.spread_ms = spread_ms
        """The longest wait for the brokers after the commit. It is set to 0 when that wait begins."""

    def committed(self, now: Now, out: Out) -> None:
        """Wait until the live brokers have the committed decision, and then respond. This is called a second time when
        that wait is over."""
        wait_ms, self.spread_ms = self.spread_ms, 0
        metadata = self.broker.metadata
        if wait_ms > 0 and metadata.controller_tasks is not None:
            metadata.controller_tasks.await_propagation(metadata.applied, wait_ms, self, now, out)
        else:
            self.responder(self.broker, self.call, self.reply, None, out)

    def failed(self, code: ErrorCode, now: Now, out: Out) -> None:
        """Respond with the error `code`, because the metadata records of the controller's decision were not committed.
        The code replaces all results, because even the errors among them may depend on records that were lost."""
        self.responder(self.broker, self.call, self.reply, code, out)


Decide = Callable[[Controller], Decision[Any]]


def decide_and_respond(
    broker: Broker,
    call: Call[Body],
    decide: Decide,
    placeholder: object,
    responder: Responder[Body],
    now: Now,
    out: Out,
    spread_ms: int | None = None,
    has_written: bool = False,
) -> None:
    """Run `decide` on the active controller, and append the resulting records to the metadata log. When they are
    committed and have reached the live brokers, `responder` sends the decision's reply (see `DecisionCall`).

    If the request is rejected as a whole, for example because this node is not the active controller, `responder` gets
    the error code, and `placeholder` in place of the reply. `has_written` means that earlier decisions were
    made for this request, which the brokers must know too. The response waits for the brokers at most `spread_ms`, by
    default `SPREAD_MS`.
    """
    if spread_ms is None:
        spread_ms = SPREAD_MS
    try:
        decision = _decide(broker, call, decide, out)
    except Refused as refused:
        responder(broker, call, placeholder, refused.code, out)
        return
    deciding = DecisionCall(
        broker, call, responder, decision.reply, spread_ms if decision.records or has_written else 0
    )
    _propose(deciding, decision, now, out)


def respond(broker: Broker, call: Call, decide: Decide, now: Now, out: Out, spread_ms: int = 0) -> None:
    """Run `decide` on the active controller, and send its reply unchanged as the response once its metadata records are
    committed (see `decide_and_respond`). An error rejects the whole request."""
    try:
        decision = _decide(broker, call, decide, out)
    except Refused as refused:
        broker.reply(call, _failure(call, refused.code, refused.message), out)
        return
    deciding = DecisionCall(broker, call, _respond_with_reply, decision.reply, spread_ms if decision.records else 0)
    _propose(deciding, decision, now, out)


def _decide(broker: Broker, call: Call, decide: Decide, out: Out) -> Decision[Any]:
    """Run `decide`, and log it if a limit or a rule of the cluster refuses the request or one of its entries. The
    messages of such refusals name the setting, if there is one."""
    try:
        decision = decide(controller_of(broker))
    except Refused as refused:
        if refused.code is ErrorCode.POLICY_VIOLATION:
            _log_violation(call, refused.message, out)
        raise
    if call.api_key in LISTS and _log_refused_entry not in call.response_hooks:
        call.response_hooks += (_log_refused_entry,)
    return decision


def _log_refused_entry(call: Call, response: object, out: Out) -> None:
    for list_pair in LISTS[call.api_key]:
        for entry in getattr(response, list_pair.response_list, None) or ():
            if getattr(entry, "error_code", None) == ErrorCode.POLICY_VIOLATION:
                _log_violation(call, getattr(entry, "error_message", None), out)
                return


def _log_violation(call: Call, why: str | None, out: Out) -> None:
    client = call.session.log_fields(call.client_id)
    out.note(REFUSED_BY_CONTROLLER, level="warning", **client, api=APIS[call.api_key].name, why=why or "")


def _propose(deciding: DecisionCall, decision: Decision[Any], now: Now, out: Out) -> None:
    try:
        deciding.broker.metadata.propose(decision.records, deciding, now, out)
    except Refused as refused:
        deciding.failed(refused.code, now, out)


def _respond_with_reply(broker: Broker, call: Call, reply: object, code: ErrorCode | None, out: Out) -> None:
    broker.reply(call, reply if code is None else _failure(call, code, None), out)


def _failure(call: Call, code: ErrorCode, message: str | None) -> object:
    if call.api_key in LISTS and not hasattr(APIS[call.api_key].response, "error_code"):
        return refusal(call.body, call.version, code, message)
    response = APIS[call.api_key].response(error_code=code)
    if hasattr(response, "error_message"):
        response.error_message = message
    return response
