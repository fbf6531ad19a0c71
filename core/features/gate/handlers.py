"""This module handles ReportCopies at the active controller. The rules are in `controller.py`."""

from __future__ import annotations

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.features.gate.controller import decide_reports
from odradek.core.kernel.broker import Broker
from odradek.core.requests.decisions import respond
from odradek.core.types import Now
from odradek.core.wire.gate import ReportCopiesRequest


def report_copies(broker: Broker, call: Call[ReportCopiesRequest], now: Now, out: Out) -> None:
    """Handle a ReportCopies request (key 20050)."""
    respond(broker, call, lambda controller: controller.decide(decide_reports, call.body), now, out)
