"""This walkthrough checks which quota pays for a request (`docs/operating/resource-limits.md`).

A proxy sends the requests of several client ids over one connection, and one request can exceed several quotas.
"""

from typing import Any, Final

from odradek.core.events import Spent
from odradek.core.records.build import Record, build
from odradek.core.types import MS, ConnId
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.sim.clients import messages
from odradek.sim.clients.operators import quota_change
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.peer import Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox

ORDERS: Final = ("orders", 0)
SETTINGS: Final = {
    "quota.window.num": 2,
    "controller.quota.window.num": 4,
    "num.partitions": 2,
    "auto.create.topics.enable": "true",
}
"""A client can save one second of its byte rates and request time, and four seconds of its mutation rate."""
HEADER_BYTES_MAX: Final = 200
"""A bound for the bytes of a request beside its record's value. At 1,000 bytes per second, each costs a millisecond."""


def each_request_pays_its_own_quota(sandbox: Sandbox) -> None:
    """A request is charged to its own client id, whichever ids its connection has used before or since. Of two delays
    the longer one counts. Topics that are created automatically count against the mutation rate."""
    cluster = nearby_node(sandbox, SETTINGS)
    Peer(cluster).expect(topic_creation(ORDERS[0], 1, {}))
    for check in (
        _check_waiting_fetch,
        _check_alternating_ids,
        _check_two_quotas,
        _check_automatic_creation,
        _check_refused_creation,
    ):
        check(cluster)


def _limited(cluster: SandboxCluster, client_id: str, **quotas: float) -> Peer:
    Peer(cluster).expect(quota_change({"client-id": client_id}, **quotas))
    peer = Peer(cluster)
    peer.client_id = client_id
    return peer


def _produce(peer: Peer, value_bytes: int) -> Any:
    batch = build([Record(0, peer.sandbox.now_ms, None, bytes(value_bytes), ())])
    return peer.expect(messages.produce(ORDERS, bytes(batch), 1), "", messages.BY_NAME)


def _expect_delay(peer: Peer, what: str, response: Any, promised_ms: int) -> None:
    delay_ms = response.throttle_time_ms
    margin_ms = HEADER_BYTES_MAX if promised_ms else 0
    peer.sandbox.require(
        0 <= delay_ms - promised_ms <= margin_ms, f"{what} is delayed {delay_ms} ms, not {promised_ms} ms"
    )
    with peer.sandbox.takes(f"the request after {what}", delay_ms):
        peer.expect(MetadataRequest())


def _check_waiting_fetch(cluster: SandboxCluster) -> None:
    """While a fetch waits, its connection sends a request that is exempt, or that has a client id with a high quota."""
    producer = _limited(cluster, "generous", consumer_byte_rate=10**9)
    for offset, later in enumerate((ApiVersionsRequest(), MetadataRequest())):
        peer = _limited(cluster, f"consumer-{offset}", consumer_byte_rate=1000)
        request = messages.fetch([(ORDERS, messages.FetchPosition(offset))], messages.FetchLimits(500, 1, 1 << 20))
        peer.send(request, messages.BY_NAME)
        peer.client_id = "generous"
        peer.send(later, 2)
        _produce(producer, 1500)
        response = peer.receive()
        peer.receive()
        _expect_delay(peer, "a fetch that has waited", response, 500)


def _check_alternating_ids(cluster: SandboxCluster) -> None:
    peer = _limited(cluster, "producer", producer_byte_rate=1000)
    _produce(peer, 1)
    peer.client_id = "unlimited"
    _expect_delay(peer, "a Produce without a quota", _produce(peer, 5000), 0)
    cluster.sandbox.sleep(1000)
    peer.client_id = "producer"
    _expect_delay(peer, "a Produce after one of another client id", _produce(peer, 1700), 700)


def _check_two_quotas(cluster: SandboxCluster) -> None:
    """At ten percent, 160 ms of work cost 1,600 ms. The walkthrough reports the work in place of the driver."""
    for work_ms, value_bytes, promised_ms in ((100, 1, 0), (160, 1, 600), (160, 1100, 600), (160, 2500, 1500)):
        peer = _limited(cluster, f"busy-{work_ms}-{value_bytes}", producer_byte_rate=1000, request_percentage=10)
        _produce(peer, 1)
        cluster.sandbox.sleep(1000)
        assert peer.channel.conn is not None
        cluster.hosts["w1"].post(Spent(ConnId(peer.channel.conn.number), work_ms * MS))
        what = f"a Produce of {value_bytes} bytes after {work_ms} ms of work"
        _expect_delay(peer, what, _produce(peer, value_bytes), promised_ms)


def _check_automatic_creation(cluster: SandboxCluster) -> None:
    """Each topic has two partitions, so the savings pay for two topics. The long list is answered in several steps."""
    for count, repeats, promised_ms in ((2, 1, 0), (3, 1, 2000), (4, 200, 4000)):
        peer = _limited(cluster, f"creator-{count}", controller_mutation_rate=1)
        topics = tuple(MetadataRequestTopic(name=f"new-{count}-{number}") for number in range(count))
        response = peer.expect(MetadataRequest(topics=topics * repeats, allow_auto_topic_creation=True))
        _expect_delay(peer, f"the automatic creation of {count} topics", response, promised_ms)


def _check_refused_creation(cluster: SandboxCluster) -> None:
    request = topic_creation("large", 5, {})
    request.topics += topic_creation("refused", 1, {}).topics
    _limited(cluster, "administrator", controller_mutation_rate=1).expect(request, "THROTTLING_QUOTA_EXCEEDED")
    created = [name for name in ("large", "refused") if name in cluster.image.topics]
    cluster.sandbox.expect("the topics that a request beyond its quota has created", created, ["large"])
