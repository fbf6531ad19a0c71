"""This module handles DismissLosses, with which an operator clears the reports of records lost in unclean elections.
Each broker dismisses only the reports that it has recorded itself."""

from __future__ import annotations

from typing import NamedTuple

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.types import Now
from odradek.core.wire.losses import DismissLossesRequest, DismissLossesResponse


class Dismissal(NamedTuple):
    """A DismissLosses request that waits until the list of losses is written."""

    broker: Broker
    call: Call

    def losses_stored(self, is_durable: bool, now: Now, out: Out) -> None:
        """Send the response."""
        code = ErrorCode.NONE if is_durable else ErrorCode.KAFKA_STORAGE_ERROR
        if not self.call.session.closing:
            self.broker.reply(self.call, DismissLossesResponse(error_code=code), out)


def dismiss(broker: Broker, call: Call[DismissLossesRequest], now: Now, out: Out) -> None:
    """Handle a DismissLosses request (key 20030). The response waits until the change is durable."""
    body = call.body
    if broker.trash is None:
        broker.reply(call, DismissLossesResponse(), out)
        return
    out.note("losses dismissed", principal=call.session.principal, losses=len(body.numbers))
    broker.trash.losses.dismiss(frozenset(body.numbers), body.unlisted, Dismissal(broker, call), out)
