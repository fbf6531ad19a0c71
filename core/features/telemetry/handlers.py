"""This module handles GetTelemetrySubscriptions and PushTelemetry, with which clients report their own metrics
(KIP-714).

The rules are in `service.py`.

Invariant: any broker responds to both requests at once.
"""

from __future__ import annotations

from odradek.core.base.machine import Out
from odradek.core.connections.refusals import report_refusal
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.telemetry.key import TELEMETRY
from odradek.core.features.telemetry.service import CODECS, Telemetry
from odradek.core.kernel.broker import Broker
from odradek.core.types import Now
from odradek.core.wire.telemetry import (
    GetTelemetrySubscriptionsRequest,
    GetTelemetrySubscriptionsResponse,
    PushTelemetryRequest,
    PushTelemetryResponse,
)


def subscribe(broker: Broker, call: Call[GetTelemetrySubscriptionsRequest], now: Now, out: Out) -> None:
    """Handle a GetTelemetrySubscriptions request (key 71).  A client without an id gets one."""
    given = bytes(call.body.client_instance_id)
    try:
        instance = _telemetry(broker).subscribe(call, given if any(given) else broker.rng.randbytes(16))
    except Refused as refused:
        broker.reply(call, GetTelemetrySubscriptionsResponse(error_code=refused.code), out)
        return
    response = GetTelemetrySubscriptionsResponse(
        client_instance_id=instance.id,
        subscription_id=instance.subscription_id,
        accepted_compression_types=CODECS,
        push_interval_ms=instance.interval_ms,
        telemetry_max_bytes=broker.config.telemetry_max_bytes,
        delta_temporality=True,
        requested_metrics=instance.metrics,
    )
    broker.reply(call, response, out)


def push(broker: Broker, call: Call[PushTelemetryRequest], now: Now, out: Out) -> None:
    """Handle a PushTelemetry request (key 72)."""
    code = ErrorCode.NONE
    try:
        _telemetry(broker).push(call, broker.config.telemetry_max_bytes)
    except Refused as refused:
        report_refusal(broker.client_notes, call, refused, out)
        code = refused.code
    broker.reply(call, PushTelemetryResponse(error_code=code), out)


def _telemetry(broker: Broker) -> Telemetry:
    telemetry = TELEMETRY.of(broker)
    telemetry.apply_subscriptions(broker.metadata.image, broker.metadata.applied)
    return telemetry
