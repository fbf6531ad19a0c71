"""These walkthroughs check how quotas are stored and enforced (`docs/operating/resource-limits.md`)."""

from typing import Any, Final

from odradek.core import events
from odradek.core.records.build import Record, build
from odradek.core.types import MS, ConnId
from odradek.core.wire import topics
from odradek.core.wire.frames import encode_request
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.quotas import AlterClientQuotasRequest, ComponentData, DescribeClientQuotasRequest
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.sim.clients import messages
from odradek.sim.clients.operators import quota_change
from odradek.sim.clients.scripted.requests import topic_creation, topic_growth
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.peer import Peer, error_of, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import AUTHORIZED, SECURED, logged_in

EXACT, DEFAULT, ANY = range(3)
"""The match types of DescribeClientQuotas."""
ENTITIES_MAX: Final = 5
PARTITION: Final = ("orders", 0)

Entity = tuple[tuple[str, str | None], ...]
Quotas = dict[Entity, dict[str, float]]

ENTITIES: Final[tuple[Entity, ...]] = (
    *(((kind, name),) for kind in ("user", "client-id") for name in ("0::1", None)),
    *((("client-id", "shop"), ("user", name)) for name in ("0::1", None)),
    *((("ip", name),) for name in ("::1", None)),
)
"""Some names look like an address in another spelling, which only counts for the type `ip`."""

INVALID: Final = (
    quota_change({}, producer_byte_rate=1),
    quota_change({"rack": "a"}, producer_byte_rate=1),
    quota_change({"ip": None, "user": None}, connection_creation_rate=1),
    quota_change({"ip": "gateway"}, connection_creation_rate=1),
    quota_change({"ip": None}, producer_byte_rate=1),
    quota_change({"user": ""}, producer_byte_rate=1),
    quota_change({"user": "a"}, request_percentage=1, connection_creation_rate=None),
    *(quota_change({"user": "a"}, producer_byte_rate=rate) for rate in (0, 1.5, 1e19, float("nan"))),
    AlterClientQuotasRequest(entries=quota_change({"user": "a"}, producer_byte_rate=1).entries * 2),
)


def _description(*components: tuple[str, int, str | None], strict: bool = False) -> DescribeClientQuotasRequest:
    parts = [ComponentData(entity_type=kind, match_type=how, match=name) for kind, how, name in components]
    return DescribeClientQuotasRequest(components=tuple(parts), strict=strict)


def quotas_are_stored_by_entity(sandbox: Sandbox) -> None:
    """The quotas of an entity change together or not at all, up to the limit on entities, and survive a crash.
    DescribeClientQuotas lists exactly the entities that match its filter."""
    cluster = nearby_node(sandbox, {"limits.quota.entities": ENTITIES_MAX}, metadata_snapshot_bytes=500)
    admin = Peer(cluster)
    repeated = quota_change({"user": "a"}, producer_byte_rate=1)
    repeated.entries[0].ops *= 2
    filters = ([("user", EXACT, None)], [("user", ANY, "a")], [("user", 3, None)], [("user", ANY, None)] * 2)
    for request in (*INVALID, repeated, *(_description(*components) for components in filters)):
        admin.expect(request, "INVALID_REQUEST")
    admin.expect(_description(("rack", ANY, None)), "UNSUPPORTED_VERSION")
    longest = quota_change({"user": "x" * 4096}, producer_byte_rate=1).entries
    admin.expect(AlterClientQuotasRequest(entries=longest * 256), "INVALID_REQUEST")
    admin.expect(AlterClientQuotasRequest(entries=longest * 257), "POLICY_VIOLATION")
    stored: Quotas = {}
    for step in range(50):
        stored = _alter(admin, stored)
        if step == 35:
            cluster.crash()
            admin = Peer(cluster)
        for example in ((), sandbox.rng.choice(ENTITIES)):
            _check_description(admin, stored, example)


def _alter(admin: Peer, stored: Quotas) -> Quotas:
    """Change some entities at random, and return the quotas that the node must have then."""
    sandbox = admin.sandbox
    request = AlterClientQuotasRequest(validate_only=sandbox.happens(0.1))
    changed = dict(stored)
    errors = []
    for entity in sandbox.rng.sample(ENTITIES, 3):
        rate = sandbox.rng.randint(100, 102)
        rates = (
            {"connection_creation_rate": rate}
            if "ip" in dict(entity)
            else {"producer_byte_rate": rate, "request_percentage": rate / 4}
        )
        values = {key: rates[key] if sandbox.happens() else None for key in rates}
        request.entries += quota_change(dict(reversed(entity)), **values).entries
        kept = {key: value for key, value in values.items() if value}
        is_refused = bool(kept) and entity not in stored and len(changed) >= ENTITIES_MAX
        errors.append("POLICY_VIOLATION" if is_refused else "")
        if not is_refused and (kept or entity in stored):
            changed[entity] = kept
    results = admin.request_in_any_version(request).entries
    sandbox.expect("the errors of AlterClientQuotas", list(map(error_of, results)), errors)
    return stored if request.validate_only else {entity: values for entity, values in changed.items() if values}


def _check_description(admin: Peer, stored: Quotas, example: Entity) -> None:
    sandbox = admin.sandbox
    strict = bool(example) and sandbox.happens()
    matching = [entity for entity in stored if not strict or len(entity) == len(example)]
    components: list[tuple[str, int, str | None]] = []
    for kind, name in example:
        if sandbox.happens(0.3):
            components.append((kind, ANY, None))
            matching = [entity for entity in matching if kind in dict(entity)]
        else:
            components.append((kind, EXACT if name else DEFAULT, "0::1" if name == "::1" else name))
            matching = [entity for entity in matching if (kind, name) in entity]
    listed = {
        tuple((part.entity_type, part.entity_name) for part in entry.entity): {
            quota.key: quota.value for quota in entry.values
        }
        for entry in admin.expect(_description(*components, strict=strict)).entries
    }
    sandbox.expect(f"the quotas that match {components}", listed, {entity: stored[entity] for entity in matching})


def quotas_delay_for_the_excess(sandbox: Sandbox) -> None:
    """A client is delayed for exactly the time in which its quota pays for what it has used beyond its savings. That
    holds for produced and fetched bytes, request time and changed partitions. Exempt requests are not delayed."""
    windows = {"quota.window.num": 3, "controller.quota.window.num": 4, "num.partitions": 2}
    cluster = nearby_node(sandbox, SECURED | AUTHORIZED | windows)
    Peer(cluster).expect(topic_creation(PARTITION[0], 1, {}))
    _check_produced_bytes(cluster)
    _check_fetched_bytes(cluster)
    _check_mutations(cluster)
    _check_request_time(cluster)
    cluster.restart(limits={"quota_allowances": 2})
    _check_full_table(cluster)


def _client(cluster: SandboxCluster, client_id: str, **quotas: float | None) -> Peer:
    """Set the quotas of a client id, and connect with it."""
    Peer(cluster).expect(quota_change({"client-id": client_id}, **quotas))
    peer = Peer(cluster)
    peer.client_id = client_id
    return peer


def _produce(peer: Peer, size: int, acks: int = 1) -> Any:
    """Build a Produce request whose frame has exactly `size` bytes."""
    value_bytes = size
    for _ in range(3):  # The second attempt corrects for the headers, and the third for the lengths in them.
        batch = build([Record(0, peer.sandbox.now_ms, None, bytes(value_bytes), ())])
        request = messages.produce(PARTITION, bytes(batch), acks)
        value_bytes += size + 4 - sum(map(len, encode_request(0, messages.BY_NAME, 0, peer.client_id, request)))
    return request


def _expect_delay(peer: Peer, request: Any, promised_ms: int, version: int | None = messages.BY_NAME) -> Any:
    """Send a request, and check its throttle time, and that the next request is read after exactly that time."""
    end_ms = peer.sandbox.now_ms + promised_ms
    response = peer.request(request, version)
    peer.sandbox.expect(f"the throttle time of {type(request).__name__}", response.throttle_time_ms, promised_ms)
    peer.send(ApiVersionsRequest(), 2)
    peer.expect_response_after(max(0, end_ms - peer.sandbox.now_ms), "a throttled connection is read")
    return response


def _check_produced_bytes(cluster: SandboxCluster) -> None:
    """At 1,000 bytes per second, a byte costs a millisecond, and a client can save 2,000."""
    sandbox = cluster.sandbox
    size = sandbox.rng.randint(600, 900)
    peer = _client(cluster, "producer", producer_byte_rate=1000)
    _expect_delay(peer, _produce(peer, 2000 + size), size)
    sandbox.expect("the metric of delays", cluster.metric("odradek_throttled_seconds_total"), size / 1000)
    for pause_ms, promised_ms in ((0, size), (size - 1, 1), (size, 0)):
        sandbox.sleep(pause_ms)
        _expect_delay(peer, _produce(peer, size), promised_ms)

    sandbox.sleep(5000)
    other = _client(cluster, "producer")
    peer.send(_produce(peer, 92_000), messages.BY_NAME)
    other.send(_produce(other, size), messages.BY_NAME)
    delays = [sender.receive().throttle_time_ms for sender in (peer, other)]
    sandbox.expect("the delays of a large request, and of the next one", delays, [90_000, 60_000 + size])
    peer.send(MetadataRequest())
    _client(cluster, "unrelated", producer_byte_rate=1)
    sandbox.require(not sandbox.run_until(lambda: peer.responses, 1500), "the quota of another client ends a delay")
    _client(cluster, "producer", producer_byte_rate=2000)
    sandbox.require(sandbox.run_until(lambda: peer.responses, 1000), "a delay outlasts its quota by more than a second")
    _check_batched_requests(cluster)


def _check_batched_requests(cluster: SandboxCluster) -> None:
    """Check requests of one layout that a busy node reads together, and serves without decoding each."""
    sandbox = cluster.sandbox
    peer = _client(cluster, "batching", producer_byte_rate=100_000)
    request = _produce(peer, 500)
    cluster.hosts["w1"].gather_ns = MS
    for rate in (100_000, 1000, 1000):
        _client(cluster, "batching", producer_byte_rate=rate)
        sandbox.sleep(3000)
        for _ in range(5):
            peer.send(request, messages.BY_NAME)
        delays = [peer.receive().throttle_time_ms for _ in range(5)]
        sandbox.expect(f"the delays of five requests at {rate}", delays, [0, 0, 0, 0, 500 if rate == 1000 else 0])
    cluster.hosts["w1"].gather_ns = 0


def _check_fetched_bytes(cluster: SandboxCluster) -> None:
    """A response has no more than the client has saved, but at least one batch."""
    sandbox = cluster.sandbox
    peer = _client(cluster, "consumer", consumer_byte_rate=1000)
    batch = bytes(build([Record(0, sandbox.now_ms, None, bytes(700), ())]))
    responses = [peer.expect(messages.produce(PARTITION, batch, -1), "", messages.BY_NAME) for _ in range(4)]
    position = messages.FetchPosition(messages.produced(responses[0]).base_offset)
    request = messages.fetch([(PARTITION, position)], messages.FetchLimits(0, 0, 1 << 20))
    sandbox.sleep(3000)
    # The first fetch is charged before it reads the disk. It is sent as a millisecond begins, so that the read ends
    # within that millisecond, and the delays that follow are whole milliseconds on the clock.
    sandbox.sleep_until_next_millisecond()
    for batches, promised_ms in ((2, 0), (1, 3 * len(batch) - 2000), (1, len(batch))):
        records = _expect_delay(peer, request, promised_ms).responses[0].partitions[0].records
        sandbox.expect("the bytes of a fetch under a quota", len(records), batches * len(batch))
    request.topics[0].partitions[0].fetch_offset += len(responses)
    request.min_bytes = 1
    request.max_wait_ms = 500
    peer.send(request, messages.BY_NAME)
    _client(cluster, "consumer", consumer_byte_rate=None)
    peer.send(messages.produce(PARTITION, batch, -1), messages.BY_NAME)
    sandbox.expect("the delay of a fetch whose quota was removed while it waited", peer.receive().throttle_time_ms, 0)


def _check_mutations(cluster: SandboxCluster) -> None:
    """At one partition per second, a client can save four."""
    peer = _client(cluster, "creator", controller_mutation_rate=1)
    dry_run = topic_creation("a", 9, {})
    dry_run.validate_only = True
    for free in (dry_run, topic_creation("a", 9, {"colour": "red"}), topic_growth("missing", 9)):
        _expect_delay(peer, free, 0, None)
    several = topic_creation("a", 4, {})
    for name, partitions in (("b", -1), ("c", 1), ("orders", 1), ("d", -2)):
        several.topics += topic_creation(name, partitions, {}).topics
    errors = {topic.name: error_of(topic) for topic in _expect_delay(peer, several, 2000, 6).topics}
    promised = {"c": "THROTTLING_QUOTA_EXCEEDED", "orders": "TOPIC_ALREADY_EXISTS", "d": "INVALID_PARTITIONS"}
    cluster.sandbox.expect("the errors of topics beyond the quota", errors, {"a": "", "b": ""} | promised)
    _expect_delay(peer, topic_growth("b", 3), 1000, None)
    by_id = topics.DeleteTopicState(name=None, topic_id=cluster.image.topics["b"].topic_id)
    _expect_delay(peer, topics.DeleteTopicsRequest(topics=(by_id,), timeout_ms=5000), 3000, None)
    assigned = topic_creation("e", -1, {})
    assigned.topics[0].assignments = (topics.CreatableReplicaAssignment(partition_index=0, broker_ids=(1,)),)
    _expect_delay(peer, assigned, 1000, None)
    _expect_delay(peer, topics.DeleteTopicsRequest(topic_names=("a", "e"), timeout_ms=5000), 5000, 4)


def _check_request_time(cluster: SandboxCluster) -> None:
    """At ten percent, a millisecond of work costs ten. The walkthrough reports the work in place of the driver."""
    peer = _client(cluster, "busy", request_percentage=10)
    _expect_delay(peer, MetadataRequest(), 0)
    _report_work(peer)  # This is free, because the last request was ApiVersions.
    peer.expect(MetadataRequest())
    _report_work(peer)
    peer.channel.send_request(0, _produce(peer, 500, acks=0), messages.BY_NAME, expects_response=False)
    of_replica = messages.fetch([], messages.FetchLimits(0, 0, 1000))
    of_replica.replica_id = 2
    began_ms = cluster.sandbox.now_ms
    _expect_delay(peer, of_replica, 0)
    cluster.sandbox.require(cluster.sandbox.now_ms - began_ms < 100, "a Produce with acks=0 is delayed")
    no_broker = logged_in(cluster, "alice")
    no_broker.client_id = peer.client_id
    cluster.sandbox.expect("the delay of ApiVersions", no_broker.request(ApiVersionsRequest(), 2).throttle_time_ms, 0)
    _expect_delay(no_broker, of_replica, 1000)
    _expect_delay(peer, _produce(peer, 500), 1000)
    unmeasured = _client(cluster, "unrelated")
    unmeasured.expect(MetadataRequest())
    _report_work(unmeasured)
    for entry in Peer(cluster).expect(_description()).entries:
        _client(cluster, entry.entity[0].entity_name, **dict.fromkeys(quota.key for quota in entry.values))
    _report_work(peer)
    measured = [line["wanted"] for line in cluster.logged("request time is measured")]
    cluster.sandbox.expect("the node's requests to measure time", measured, [True, False])


def _report_work(peer: Peer) -> None:
    """Report to the node that a connection has cost 450 ms, and one that has closed as much."""
    assert peer.channel.conn is not None
    for number in (peer.channel.conn.number, 0):
        peer.cluster.hosts["w1"].post(events.Spent(ConnId(number), 450 * MS))
    peer.sandbox.sleep(0)


def _check_full_table(cluster: SandboxCluster) -> None:
    """A node that counts two clients separately counts further ones together, until the first have become idle."""
    Peer(cluster).expect(quota_change({"client-id": None}, producer_byte_rate=1000))
    for client_ids in ("abcda", "cdabc"):
        peers = [Peer(cluster) for _ in client_ids]
        for peer, client_id in zip(peers, client_ids, strict=True):
            peer.client_id = client_id
            peer.send(_produce(peer, 1500), messages.BY_NAME)
        delays = [peer.receive().throttle_time_ms for peer in peers]
        cluster.sandbox.expect(f"the delays of the clients {client_ids}", delays, [0, 0, 0, 1000, 1000])
        cluster.sandbox.sleep(4000)
