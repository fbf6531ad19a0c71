"""This module handles ReportFirstFetches, with which the leader of a partition reports where consumers have begun."""

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.features.skips.key import SKIPS
from odradek.core.kernel.broker import Broker
from odradek.core.types import Now
from odradek.core.wire.first_fetches import ReportFirstFetchesRequest, ReportFirstFetchesResponse


def report_first_fetches(broker: Broker, call: Call[ReportFirstFetchesRequest], now: Now, out: Out) -> None:
    """Handle a ReportFirstFetches request (key 20060)."""
    if (watch := SKIPS.if_loaded(broker)) is not None:
        watch.judge(call.body, out)
    broker.reply(call, ReportFirstFetchesResponse(), out)
