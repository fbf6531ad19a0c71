"""This walkthrough checks the metrics that clients push to a node (`docs/operating/monitoring.md`, KIP-714)."""

import struct
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from typing import Any, Final

from odradek.core.wire.telemetry import GetTelemetrySubscriptionsRequest, PushTelemetryRequest
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.metrics import label_text
from odradek.sim.walkthroughs.operating.config_requests import CLUSTER, SUBSCRIPTION, Resource, replacement
from odradek.sim.walkthroughs.peer import Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox

THROTTLED: Final = "THROTTLING_QUOTA_EXCEEDED"
BYTES_MAX: Final = 50_000
SERIES_MAX: Final = 5
INTERVAL_MS: Final = 200
SHOWN_MS: Final = 60_000
SUBSCRIPTIONS: Final[dict[str, dict[str, object]]] = {
    "costly": {"metrics": "never.", "match": "client_id=x*|" + "y{900}z{900}" * 3},
    "shop": {"metrics": "org.apache.kafka.,own.", "interval.ms": INTERVAL_MS, "match": "client_id=shop-.*"},
    "slow": {"metrics": "*", "interval.ms": 25_000, "match": "client_id=.*-all,client_source_address=10.0.0.1"},
    "third": {"metrics": "third.", "interval.ms": 900_000, "match": "client_id=.*-3"},
}

Attributes = Mapping[str, str | int | float]


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)


def _field(number: int, value: bytes | int | float) -> bytes:
    """Encode a field of Protobuf. The numbers in this module are those of OpenTelemetry's `metrics.proto`."""
    if isinstance(value, bytes):
        return _varint(number << 3 | 2) + _varint(len(value)) + value
    if isinstance(value, int):
        return _varint(number << 3) + _varint(value % 2**64)
    return _varint(number << 3 | 1) + struct.pack("<d", value)


def _attribute(name: str, value: str | int | float) -> bytes:
    number = {str: 1, bool: 2, int: 3, float: 4}[type(value)]
    return _field(1, name.encode()) + _field(2, _field(number, value.encode() if isinstance(value, str) else value))


def metric(name: str, value: float, attributes: Attributes | None = None, *, is_delta: bool = False) -> bytes:
    """Encode `MetricsData` with one point: of a gauge, or the growth of a sum. Such messages can be concatenated."""
    labels = b"".join(_field(7, _attribute(*pair)) for pair in (attributes or {}).items())
    point = _field(1, labels + _field(4, float(value)))
    data = _field(7, point + _field(2, 1) + _field(3, 1)) if is_delta else _field(5, point)
    return _field(1, _field(2, _field(2, _field(1, name.encode()) + data)))


class ReportingClient:
    """A client instance that has fetched its subscription."""

    def __init__(self, cluster: SandboxCluster, client_id: str) -> None:
        self.peer = Peer(cluster)
        self.peer.client_id = client_id
        self.subscription = self.peer.expect(GetTelemetrySubscriptionsRequest())
        self.id = bytes(self.subscription.client_instance_id)
        self.labels = {
            "client_id": client_id,
            "client_instance_id": urlsafe_b64encode(self.id).decode().rstrip("="),
            "principal": "User:ANONYMOUS",
        }

    def subscribe(self, error: str = "") -> None:
        response = self.peer.expect(GetTelemetrySubscriptionsRequest(client_instance_id=self.id), error)
        if not error:
            self.subscription = response

    def push(self, data: bytes = b"", error: str = "", after_ms: int = INTERVAL_MS, **fields: Any) -> None:
        self.peer.sandbox.sleep(after_ms)
        usual = {"client_instance_id": self.id, "subscription_id": self.subscription.subscription_id, "metrics": data}
        self.peer.expect(PushTelemetryRequest(**(usual | fields)), error)

    def expect_series(self, name: str, value: float | None, **labels: str) -> None:
        series = self.peer.cluster.metrics().series(name)
        self.peer.sandbox.expect(
            f"{name} of a client in {series}", series.get(label_text(**self.labels, **labels)), value
        )


def clients_push_their_metrics(sandbox: Sandbox) -> None:
    """A client gets the metrics of all subscriptions that match it, and their shortest interval. The node accepts one
    push in each interval, and publishes the subscribed metrics within its bounds until they expire."""
    settings = {"telemetry.max.bytes": BYTES_MAX, "log.retention.check.interval.ms": None}
    cluster = nearby_node(sandbox, settings, telemetry_series_max=SERIES_MAX, telemetry_instances_max=2)
    admin = Peer(cluster)
    for name, subscription in SUBSCRIPTIONS.items():
        admin.expect(replacement(Resource(SUBSCRIPTION, name), subscription))
    for client_id, promised in {
        "shop-3": (("org.apache.kafka.", "own.", "third."), INTERVAL_MS),
        "shop-all": (("*",), INTERVAL_MS),
        "my-shop-3": (("third.",), 300_000),
        "x" * 255: ((), 300_000),
    }.items():
        given = ReportingClient(cluster, client_id).subscription
        sandbox.expect(f"the subscription of {client_id}", (given.requested_metrics, given.push_interval_ms), promised)
    ReportingClient(cluster, "no-metrics").push(b"\xff")
    _check_intervals(cluster, admin)
    _check_invalid_pushes(ReportingClient(cluster, "shop-1"))
    _check_series(cluster)

    client = ReportingClient(cluster, "shop-1")
    cluster.restart()
    client.peer = admin = Peer(cluster)
    client.peer.client_id = "shop-1"
    client.push()
    admin.expect(replacement(Resource(SUBSCRIPTION, "shop"), SUBSCRIPTIONS["shop"] | {"metrics": "new."}))
    client.push(error="UNKNOWN_SUBSCRIPTION_ID")


def _check_intervals(cluster: SandboxCluster, admin: Peer) -> None:
    client = ReportingClient(cluster, "shop-1")
    client.subscribe(THROTTLED)
    client.push(after_ms=0)
    client.push(error=THROTTLED, after_ms=INTERVAL_MS - 1)
    client.push(after_ms=1)
    cluster.sandbox.sleep(INTERVAL_MS)
    client.subscribe()
    admin.expect(replacement(CLUSTER, {"num.io.threads": 2}))
    for _ in range(2):  # The node remembers two instances, and forgets the one that was silent for longest.
        ReportingClient(cluster, "shop-2")
        client.subscribe(THROTTLED)
    for _ in range(2):
        ReportingClient(cluster, "shop-2")
    client.subscribe()
    client.push(after_ms=0)
    client.push(after_ms=0, terminating=True)
    client.push(error="INVALID_REQUEST")


def _check_invalid_pushes(client: ReportingClient) -> None:
    client.push(error="UNKNOWN_SUBSCRIPTION_ID", subscription_id=-1)
    client.subscribe()
    client.push(_field(9, bytes(BYTES_MAX - 4)))
    for malformed in (b"\x08", b"\x08\xff", b"\x0b", _field(9, b"cut")[:-1]):
        client.push(malformed, "INVALID_RECORD")


def _expect_totals(cluster: SandboxCluster, series: int, dropped: int) -> None:
    actual = [cluster.metric(f"odradek_client_metrics_{name}") for name in ("series", "dropped_total")]
    cluster.sandbox.expect("the numbers of pushed series and of dropped points", actual, [series, dropped])


def _check_series(cluster: SandboxCluster) -> None:
    sandbox = cluster.sandbox
    client = ReportingClient(cluster, "shop-1")
    attributes: Attributes = {"Node-Id": -3, "job": True, "9th": 0.5, "empty": "", "principal": "User:other"}
    total = 0
    for value in sandbox.rng.sample(range(1, 1000), 3):
        total += value
        data = metric("org.apache.kafka.Queue.time", value, attributes) + metric("own.sent", value, is_delta=True)
        client.push(data + metric("unwanted", 1) + metric("own.no.samples", float("nan")))
        client.expect_series("org_apache_kafka_queue_time", value, node_id="-3", client_job="true", client_9th="0.5")
        client.expect_series("client_own_sent", total)
    client.push()
    _expect_totals(cluster, 2, 0)

    spare_chars = 1024 - len("own.xabcd") - 750 - sum(map(len, (*client.labels, *client.labels.values())))
    for excess in (0, 1):
        many = metric("own.x", 1, {f"label{number}": 1 for number in range(16 + excess)})
        long = metric("own.x", 1, dict.fromkeys("abc", "v" * 250) | {"d": "v" * (spare_chars + excess)})
        client.push(many + long)
        _expect_totals(cluster, 2 - 2 * excess, 2 * excess)
    client.push(_field(9, 1) * 20_001)
    _expect_totals(cluster, 0, 3)

    slow, ending = (ReportingClient(cluster, "reports-all") for _ in range(2))
    slow.push(metric("any", 1))
    ending.push(metric("any", 2), after_ms=0, terminating=True)
    ReportingClient(cluster, "shop-2").push(b"".join(metric(f"own.{name}", 1) for name in "abcd"), after_ms=0)
    sandbox.sleep(SHOWN_MS - 1)
    _expect_totals(cluster, SERIES_MAX, 4)
    sandbox.sleep(1)
    _expect_totals(cluster, 1, 4)
    slow.expect_series("client_any", 1)
    sandbox.sleep(3 * slow.subscription.push_interval_ms - SHOWN_MS)
    _expect_totals(cluster, 0, 4)
