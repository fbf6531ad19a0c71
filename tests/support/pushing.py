"""These helpers subscribe to client metrics, and push them in OpenTelemetry's format."""

import struct

from odradek.core.wire.telemetry import GetTelemetrySubscriptionsRequest, PushTelemetryRequest
from tests.support.exchanges import alter


def field(number, data):
    size, head = len(data), bytearray([number << 3 | 2])
    while size > 127:
        head.append(size & 127 | 128)
        size >>= 7
    return bytes([*head, size]) + data


def metric(name, value, delta=False, **labels):
    """Encode a gauge or, with `delta`, the increase of a counter."""
    number = b"\x31" + struct.pack("<q", value) if isinstance(value, int) else b"\x21" + struct.pack("<d", value)
    pairs = (field(1, key.encode()) + field(2, field(1, text.encode())) for key, text in labels.items())
    point = field(1, number + b"".join(field(7, pair) for pair in pairs))
    return field(2, field(1, name.encode()) + (field(7, point + b"\x10\x01\x18\x01") if delta else field(5, point)))


def metrics_data(*metrics):
    return field(1, field(2, b"".join(metrics)))


def subscribe(client, name="all", metrics="*", interval="1000", **more):
    return alter(client, 16, name, **{"metrics": metrics, "interval.ms": interval, **more}).error_code


def subscribed(client, instance=bytes(16)):
    return client.request(GetTelemetrySubscriptionsRequest(client_instance_id=instance))


def push(client, subscription, data, **more):
    own = {"client_instance_id": subscription.client_instance_id, "subscription_id": subscription.subscription_id}
    return client.request(PushTelemetryRequest(metrics=data, **own | more)).error_code
