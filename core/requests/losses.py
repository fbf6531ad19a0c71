"""This module handles DismissLosses, with which an operator clears the reports of records lost in unclean elections.
Each broker dismisses only the reports that it has recorded itself."""

from typing import Any

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.trash.completions import EffectFailed
from odradek.core.types import Now
from odradek.core.wire.losses import DismissLossesRequest, DismissLossesResponse


def dismiss(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a DismissLosses request (key 20030). The response waits until the change is durable."""
    body: DismissLossesRequest = call.body

    def respond(result: Any, now: Now, out: Out) -> None:
        code = ErrorCode.KAFKA_STORAGE_ERROR if isinstance(result, EffectFailed) else ErrorCode.NONE
        if not call.session.closing:
            broker.reply(call, DismissLossesResponse(error_code=code), out)

    if broker.trash is None:
        respond(None, now, out)
        return
    out.note("losses dismissed", principal=call.session.principal, losses=len(body.numbers))
    broker.trash.losses.dismiss(frozenset(body.numbers), body.unlisted, respond, out)
