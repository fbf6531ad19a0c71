"""These walkthroughs check the rights, the quota and the size limits of the mirror's requests
(`docs/reference/apis.md#permissions`, `docs/operating/resource-limits.md`, `core/wire/mirrors.py`)."""

from typing import Any, Final

from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.records.batch import CONTROL_BIT, GZIP, TRANSACTIONAL_BIT
from odradek.core.records.build import Record, build
from odradek.core.security.acl import Operation
from odradek.core.wire import mirrors as wire
from odradek.sim.clients.operators import quota_change
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.mirror.batches import PlacedTopic, marker_at, mirror_append, mirror_change, with_header
from odradek.sim.walkthroughs.mirror.migration import ORDERS, TOPIC, Migration
from odradek.sim.walkthroughs.mirror.proxy import Proxy
from odradek.sim.walkthroughs.peer import Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import (
    AUTHORIZED,
    SECURED,
    Acl,
    acl_creation,
    logged_in,
)

DENIED: Final = "TOPIC_AUTHORIZATION_FAILED"
ALL_PRODUCERS: Final = 2**63 - 1
"""The producer id of the marker with which a promotion makes a log forget its producers. It aborts nothing."""
BATCH_BYTES: Final = 900_000
APPEND_BYTES: Final = 4 << 20
"""The mirror adds no further fetched records to an append that has this size."""


def _change(name: str, operation: int, generation: int = wire.ANY, **fields: Any) -> wire.AlterMirrorsRequest:
    return wire.AlterMirrorsRequest(topics=(mirror_change(name, operation, generation, **fields),))


def _visible_topics(peer: Peer) -> list[str]:
    response = peer.expect(wire.DescribeMirrorsRequest())
    return [topic.name for topic in (*response.topics, *response.refused_topics)]


def mirror_requests_need_rights(sandbox: Sandbox) -> None:
    """A user sees only the copies that it may describe, and changes one only with CREATE and ALTER. Only the creation
    of partitions counts against `controller_mutation_rate`."""
    cluster = nearby_node(sandbox, SECURED | AUTHORIZED)
    client = SandboxClient(cluster)
    admin = Peer(cluster)
    alice = logged_in(cluster, "alice")
    _check_appends(admin, PlacedTopic(client, "secret"))
    generation = PlacedTopic(client, TOPIC).generation
    admin.expect(mirror_append("refused", wire.NOT_CREATED, problem="too many replicas"), "UNKNOWN_TOPIC_OR_PARTITION")
    client.change(acl_creation(Acl(operation=Operation.ALTER)))
    sandbox.expect("the topics that an administrator sees", _visible_topics(admin), [TOPIC, "secret", "refused"])
    sandbox.expect("the topics that a user sees", _visible_topics(alice), [TOPIC])

    changes = (
        _change(TOPIC, wire.RESET, generation, partitions=(wire.MirrorStart(),), num_partitions=50),
        _change(TOPIC, wire.ATTACH, generation, num_partitions=50),
        _change(TOPIC, wire.PROMOTE, num_partitions=50),
    )
    for request in (*changes, mirror_append(TOPIC, generation)):
        alice.expect(request, DENIED)
    client.change(acl_creation(Acl(name="*", operation=Operation.CREATE), Acl(name="*", operation=Operation.ALTER)))
    client.change(quota_change({"user": "alice"}, controller_mutation_rate=0.1))
    logged_in(cluster, "alice").expect(
        _change("missing", wire.PROMOTE, num_partitions=50), "UNKNOWN_TOPIC_OR_PARTITION"
    )
    for request in changes:
        sandbox.expect(f"the throttle time of {request}", alice.expect(request).throttle_time_ms, 0)
    alice.expect(_change("wide", wire.ATTACH, 0, num_partitions=3))
    logged_in(cluster, "alice").expect(_change("further", wire.ATTACH, 0), "THROTTLING_QUOTA_EXCEEDED")


def _check_appends(admin: Peer, topic: PlacedTopic) -> None:
    """A copy takes a transaction of producer 0, and the marker of an earlier promotion. It takes no compressed
    marker, and no request with too many topics."""
    client, sandbox = topic.client, admin.sandbox
    partition = (topic.name, 0)
    batch = bytes(build(client.new_records(2), transactional=True, producer_id=0, producer_epoch=0, base_sequence=0))
    topic.append([batch, marker_at(2, ALL_PRODUCERS, sandbox.now_ms, commit=False)])
    sandbox.expect("the last stable offset after the marker", client.offset(partition, committed=True), 0)
    compressed = with_header(batch, base_offset=3, count=0, attributes=TRANSACTIONAL_BIT | CONTROL_BIT | GZIP)
    admin.expect(mirror_append(topic.name, topic.generation, expected_end=3, records=compressed), "CORRUPT_MESSAGE")

    request = mirror_append(topic.name, topic.generation, current_ms=0)
    admin.expect(request)
    seconds = client.cluster.metric("odradek_mirror_current_timestamp_seconds", topic=topic.name, partition=0)
    sandbox.expect("the metric for the reported time", seconds, 0)
    request.topics += (wire.MirrorAppendTopic(name=topic.name),) * wire.PARTITIONS_MAX
    admin.expect(request, "INVALID_REQUEST")


def mirror_splits_its_backlog(sandbox: Sandbox) -> None:
    """A backlog that has built up while the target stalled is sent in appends of bounded size, without a pause."""
    proxy = Proxy()
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=proxy.connect)
    source = migration.source
    mirror = migration.copy_orders(groups=NameFilter([], ["*"]))
    migration.target.cluster.hosts["new1"].pause(1000)
    resumes_ms = sandbox.now_ms + 1000
    for size in (1, 1, 1, *[BATCH_BYTES] * 6):
        source.append(ORDERS, [Record(0, sandbox.now_ms, None, bytes(size), ())])
        sandbox.sleep(40)
    sandbox.sleep(resumes_ms + 400 - sandbox.now_ms)
    sandbox.expect("the offsets copied 400 ms after the stall", mirror.copied_offsets, source.offset(ORDERS))
    for request in [request for request in proxy.requests if request.lane == "append"]:
        pieces = [piece for entry in request.body.topics[0].partitions for piece in entry.records or ()]
        sandbox.require(sum(map(len, pieces[:-1])) < APPEND_BYTES, "records were added to a full append")
