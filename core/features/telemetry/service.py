"""This module implements client telemetry (KIP-714): it sends each client its subscription, which names the metrics to
push, and accepts the pushes.

Invariant: the id of a subscription depends on its content alone, so a client may push to any broker, also after a
restart.  Only metrics that a subscription names are kept.
"""

from __future__ import annotations

import zlib
from base64 import urlsafe_b64encode
from collections import OrderedDict
from typing import TYPE_CHECKING, Final

from odradek.core.base.timers import Timers
from odradek.core.config.client_metrics import ALL, INTERVAL_MS, SELECTORS, MetricsSubscription, subscription
from odradek.core.config.pattern import Matcher, OutOfSteps
from odradek.core.connections.session import Call
from odradek.core.controller.state.image import CLIENT_METRICS_RESOURCE, Image
from odradek.core.controller.topics import subscriptions
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.telemetry.readings import Readings
from odradek.core.limits import Limits
from odradek.core.records.compress import unpack
from odradek.core.types import MS, Instant
from odradek.core.wire.otlp import MetricsReader, Point, TooManyFields
from odradek.core.wire.primitives import WireError

if TYPE_CHECKING:
    from odradek.core.wire.telemetry import PushTelemetryRequest

CODECS: Final = (4, 3, 1, 2)
"""The ids of the compression types accepted for pushed metrics: zstd, lz4, gzip and snappy, in Kafka's order of
preference."""

MATCH_STEPS_MAX: Final = 20_000
FIELDS_MAX: Final = 20_000
"""The most protobuf fields that are read from one push, which bounds the work for one request.  All metrics of a
producer or a consumer have a few thousand fields."""

SELECTOR_CHARS_MAX: Final = 255
SHOWN_MS_MIN: Final = 60_000
"""The minimum time for which a pushed series is exposed, so that a scrape sees it. Otherwise a series is exposed for
three push intervals."""


class ClientInstance:
    """The telemetry state of one producer, consumer or admin client.  It is discarded when the subscriptions change."""

    __slots__ = ("id", "interval_ms", "metrics", "push_from", "subscribe_from", "subscription_id", "terminated")

    def __init__(self, instance_id: bytes, metrics: tuple[str, ...], interval_ms: int) -> None:
        self.id = instance_id
        self.metrics = metrics
        """The prefixes of the metric names that the client is to push."""
        self.interval_ms = interval_ms
        self.subscription_id = zlib.crc32(repr((metrics, interval_ms)).encode() + instance_id) >> 1
        self.subscribe_from: Instant = 0
        """The earliest time at which the client may send GetTelemetrySubscriptions again."""
        self.push_from: Instant = 0
        """The earliest time at which the client may push again."""
        self.terminated = False


class Telemetry:
    """The client instances of one broker.

    An instance belongs to its principal: another principal cannot terminate it, or push for it.
    """

    def __init__(self, timers: Timers, limits: Limits) -> None:
        self._instances_max = limits.telemetry_instances_max
        self.readings = Readings(timers, limits.telemetry_series_max)
        self.instances: OrderedDict[tuple[str, bytes], ClientInstance] = OrderedDict()
        self._subscriptions: dict[tuple[tuple[str, str], ...], MetricsSubscription] = {}
        """The parsed subscriptions, by their settings."""
        self._prefixes: dict[tuple[int, ...], tuple[str, ...]] = {}
        """The metric prefixes for each combination of matching subscriptions, by their indexes in `_subscriptions`.
        Instances share these tuples."""
        self._applied = -1

    def apply_subscriptions(self, image: Image, applied: int) -> None:
        """Use the subscriptions of an image, which has the metadata up to the offset `applied`."""
        if applied == self._applied:
            return
        self._applied, known = applied, self._subscriptions
        texts = (image.settings(CLIENT_METRICS_RESOURCE, name) for name in sorted(image.subscriptions))
        wanted = dict.fromkeys(tuple(sorted(settings.items())) for settings in texts)
        if wanted.keys() != known.keys():
            self._subscriptions = {key: known.get(key) or subscription(dict(key)) for key in wanted}
            self._prefixes.clear()
            self.instances.clear()

    def subscribe(self, call: Call, instance_id: bytes) -> ClientInstance:
        """Handle GetTelemetrySubscriptions.  Raises `Refused` if the client repeats the request within its push
        interval."""
        instance = self._instance(call, instance_id)
        if call.received < instance.subscribe_from:
            raise Refused(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
        instance.subscribe_from, instance.push_from = call.received + instance.interval_ms * MS, 0
        return instance

    def push(self, call: Call[PushTelemetryRequest], bytes_max: int) -> None:
        """Handle PushTelemetry.  Raises `Refused`; the checks are in Kafka's order."""
        body, now = call.body, call.received
        if int.from_bytes(body.client_instance_id) in (0, 1):
            raise Refused(ErrorCode.INVALID_REQUEST)
        instance = self._instance(call, bytes(body.client_instance_id))
        if instance.terminated:
            raise Refused(ErrorCode.INVALID_REQUEST)
        instance.terminated = body.terminating
        if now < instance.push_from and not body.terminating:
            raise Refused(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
        instance.subscribe_from = instance.push_from = now + instance.interval_ms * MS
        is_known = body.subscription_id == instance.subscription_id
        if not is_known or body.compression_type not in (0, *CODECS):
            instance.subscribe_from = 0
            raise Refused(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE if is_known else ErrorCode.UNKNOWN_SUBSCRIPTION_ID)
        if len(body.metrics) > bytes_max:
            raise _too_large(bytes_max)
        if not body.metrics or not instance.metrics:
            return

        principal = call.session.principal
        client_labels = {
            "client_id": _cut(call.client_id),
            "client_instance_id": _as_text(instance.id),
            "principal": principal,
        }
        shown_ms = max(SHOWN_MS_MIN, 0 if body.terminating else 3 * instance.interval_ms)
        self.readings.replace(
            (principal, instance.id), client_labels, self._points(call, instance, bytes_max), now + shown_ms * MS
        )

    def _points(self, call: Call[PushTelemetryRequest], instance: ClientInstance, bytes_max: int) -> list[Point]:
        points, prefixes = [], ("",) if instance.metrics == (ALL,) else instance.metrics
        try:
            data = unpack(call.body.metrics, call.body.compression_type, bytes_max)
            for point in MetricsReader(FIELDS_MAX).points(data):
                if point.name.startswith(prefixes):
                    points.append(point)
        except TooManyFields:
            self.readings.dropped += 1
        except Refused as refused:
            if refused.code == ErrorCode.MESSAGE_TOO_LARGE:
                raise _too_large(bytes_max) from None
            raise Refused(ErrorCode.INVALID_RECORD) from None
        except WireError:
            raise Refused(ErrorCode.INVALID_RECORD) from None
        return points

    def _instance(self, call: Call, instance_id: bytes) -> ClientInstance:
        key = (call.session.principal, instance_id)
        self.instances[key] = self.instances.get(key) or self._matched(call, instance_id)
        self.instances.move_to_end(key)
        if len(self.instances) > self._instances_max:
            self.instances.popitem(last=False)
        return self.instances[key]

    def _matched(self, call: Call, instance_id: bytes) -> ClientInstance:
        """Create an instance with the metrics of all subscriptions that match the client, and their shortest interval.

        When MATCH_STEPS_MAX steps of pattern matching are used up, no further pattern matches.
        """
        session, matcher, matching = call.session, Matcher(MATCH_STEPS_MAX), {}
        values = (_as_text(instance_id), call.client_id, *session.software, session.peer[0], str(session.peer[1]))
        client = dict(zip(SELECTORS, map(_cut, values), strict=True))
        for index, candidate in enumerate(self._subscriptions.values()):
            try:
                if all(matcher.matches(pattern, client[name]) for name, pattern in candidate.match.items()):
                    matching[index] = candidate
            except OutOfSteps:
                continue
        indexes = tuple(matching)
        if indexes not in self._prefixes:
            if len(self._prefixes) >= subscriptions.SUBSCRIPTIONS_MAX:
                self._prefixes.clear()
                self.instances.clear()
            named = dict.fromkeys(prefix for matched in matching.values() for prefix in matched.metrics)
            self._prefixes[indexes] = (ALL,) if ALL in named else tuple(sorted(named))
        interval_ms = min((INTERVAL_MS, *(matched.interval_ms for matched in matching.values())))
        return ClientInstance(instance_id, self._prefixes[indexes], interval_ms)


def _as_text(instance_id: bytes) -> str:
    return urlsafe_b64encode(instance_id).decode().rstrip("=")


def _cut(text: str | None) -> str:
    return (text or "")[:SELECTOR_CHARS_MAX]


def _too_large(bytes_max: int) -> BoundExceeded:
    return BoundExceeded(ErrorCode.TELEMETRY_TOO_LARGE, f"A push has at most {bytes_max} bytes.", "telemetry.max.bytes")
