"""These walkthroughs compare the metrics of nodes with what clients did and see (`docs/operating/monitoring.md`)."""

from collections import Counter
from collections.abc import Mapping
from itertools import groupby
from typing import Final

from odradek.core import events
from odradek.core.metrics.readiness import why_not_ready
from odradek.core.records.build import build
from odradek.core.wire.metadata import MetadataRequest
from odradek.sim.clients import messages
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.metrics import Metrics, label_text
from odradek.sim.walkthroughs.peer import Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox

TOPICS: Final = "kafka_server_brokertopicmetrics_"
REPLICAS: Final = "kafka_server_replicamanager_"
CONTROLLER: Final = "kafka_controller_kafkacontroller_"
QUORUM: Final = "kafka_server_raftmetrics_"
REQUESTS: Final = "kafka_network_requestmetrics_requests_total"
STATE: Final = "kafka_server_kafkaserver_brokerstate"
STARTING, RECOVERY, RUNNING, HANDING_OVER, SHUTTING_DOWN = 1, 2, 3, 6, 7
"""The values of Kafka's `BrokerState`."""
TRAFFIC: Final = ("messagesin", "bytesin", "bytesout", "bytesrejected", "totalproducerequests", "totalfetchrequests")
MIN_ISR: Final = {"orders": 2, "strict": 4}
"""The topics of the cluster with three nodes, each with its `min.insync.replicas`."""


def _expect_values(sandbox: Sandbox, metrics: Metrics, prefix: str, **promised: float | None) -> None:
    for name, value in promised.items():
        sandbox.expect(prefix + name, metrics.value(prefix + name), value)


class CountingClient:
    """A client that produces and fetches, and counts what the node's metrics must show."""

    def __init__(self, cluster: SandboxCluster) -> None:
        self.sandbox = cluster.sandbox
        self.admin = SandboxClient(cluster)
        self.peer = Peer(cluster)
        self.traffic: dict[str, Counter[str]] = {}
        """The counts of each topic that was used, by the names in `TRAFFIC`."""
        self.requests: Counter[str] = Counter()

    def produce(self, topic: str, *, too_large: bool = False) -> None:
        count = self.sandbox.rng.randint(1, 5)
        version = self.sandbox.rng.randint(10, messages.BY_NAME)
        batch = bytes(build(self.admin.new_records(count, 1000 if too_large else 20)))
        self.peer.expect(messages.produce((topic, 0), batch, -1), "MESSAGE_TOO_LARGE" if too_large else "", version)
        counts = {"bytesrejected": len(batch)} if too_large else {"messagesin": count, "bytesin": len(batch)}
        self.traffic.setdefault(topic, Counter()).update(counts, totalproducerequests=1)
        self.requests[label_text(request="Produce", version=version)] += 1

    def fetch(self, topic: str) -> None:
        version = self.sandbox.rng.randint(10, messages.BY_NAME)
        request = messages.fetch([((topic, 0), messages.FetchPosition(0))], messages.FetchLimits(0, 0, 1 << 20))
        records = self.peer.expect(request, version=version).responses[0].partitions[0].records
        self.traffic.setdefault(topic, Counter()).update(bytesout=len(records or b""), totalfetchrequests=1)
        self.requests.update(label_text(request=name, version=version) for name in ("Fetch", "FetchConsumer"))

    def check(self, deleted: str = "") -> None:
        metrics = self.admin.cluster.metrics()
        for name in TRAFFIC:
            promised = {f"topic={topic}": counts[name] for topic, counts in self.traffic.items() if topic != deleted}
            promised[""] = sum(counts[name] for counts in self.traffic.values())
            self.sandbox.expect(TOPICS + name, metrics.series(f"{TOPICS}{name}_total"), promised)
        series = metrics.series(REQUESTS)
        counted = {labels: series[labels] for labels in series if "Fetch" in labels or "Produce" in labels}
        self.sandbox.expect(REQUESTS, counted, dict(self.requests))
        for name, count in (("size", "bytesin"), ("logendoffset", "messagesin")):
            actual = metrics.value(f"kafka_log_log_{name}", topic="orders", partition=0)
            self.sandbox.expect(f"the {name} of a log", actual, self.traffic["orders"][count])


def metrics_count_the_traffic(sandbox: Sandbox) -> None:
    """The metrics of topics and requests equal what clients have sent. The series without a topic is the
    sum of all topics, and does not fall when one is deleted."""
    cluster = nearby_node(sandbox, {"message.max.bytes": 1000, "max.connections": 500, "limits.partitions": 90})
    client = CountingClient(cluster)
    for topic in ("orders", "payments", "only-read", "only-refused"):
        client.admin.create_topic(topic)
    client.admin.create_topic("unused", 66)
    client.fetch("only-read")
    client.produce("only-refused", too_large=True)
    for topic in ("orders", "payments") * 10:
        client.produce(topic, too_large=sandbox.happens(0.2))
        if sandbox.happens():
            client.fetch(topic)
    client.check()
    client.admin.delete_topic("payments")
    client.check(deleted="payments")

    sandbox.expect("the size of a disk that was not measured", cluster.metrics().series("odradek_disk_bytes"), {})
    cluster.hosts["w1"].post(events.SpaceMeasured(1 << 40, 1 << 39))
    waiting = messages.fetch([(("unused", 0), messages.FetchPosition(0))], messages.FetchLimits(500, 1, 1000))
    client.peer.send(waiting, messages.BY_NAME)
    sandbox.sleep(10)
    metrics = cluster.metrics()
    _expect_values(sandbox, metrics, "odradek_", disk_bytes=1 << 40, parked_requests=1, quarantined_logs=0)
    _expect_values(sandbox, metrics, REPLICAS, leadercount=69, partitioncount=69, offlinereplicacount=0)
    sandbox.expect("the metrics of compaction without a compacted topic", metrics.names("odradek_compaction"), [])
    parked = metrics.series("kafka_server_delayedoperationpurgatory_purgatorysize")
    sandbox.expect("the requests that wait", parked, {"delayedOperation=Fetch": 1})
    for setting, promised in (("limits.partitions", [90, 69]), ("max.connections", [500, 2])):
        actual = [metrics.value(name, setting=setting) for name in ("odradek_limit", "odradek_limit_used")]
        sandbox.expect(f"the limit and the use of {setting}", actual, promised)


def metrics_follow_the_cluster(sandbox: Sandbox) -> None:
    """The metrics of replicas, the controller and the quorum agree with Metadata while a node stops and returns. That
    node passes through Kafka's broker states, and is ready only when it is in every ISR again."""
    cluster = SandboxCluster(sandbox, nodes=3)
    client = SandboxClient(cluster)
    client.succeed(topic_creation("single", 3, {}, replicas=1))
    for topic, min_isr in MIN_ISR.items():
        client.create_topic(topic, 1, {"min.insync.replicas": min_isr})
    size = len(build(client.produce(("orders", 0), 3)))
    for way in ("in", "out"):
        by_topic = cluster.metric(f"odradek_topic_replication_bytes_{way}_total", topic="orders")
        total = cluster.metric(f"{TOPICS}replicationbytes{way}_total")
        sandbox.expect(f"the replicated bytes {way}, of a topic and of all", (by_topic, total), (2 * size, 2 * size))
    _check_cluster(cluster)

    host = cluster.hosts[cluster.leader(("orders", 0))]
    host.stop()
    sandbox.expect(
        "the states of a node that stops", _states(cluster, host.name), [RUNNING, HANDING_OVER, SHUTTING_DOWN]
    )
    sandbox.sleep(3000)
    _check_cluster(cluster)
    host.start()
    sandbox.expect(
        "the states of a node that starts", _states(cluster, host.name), [STARTING, RECOVERY, STARTING, RUNNING]
    )
    node = cluster.running[host.name]
    sandbox.require(sandbox.run_until(lambda: not why_not_ready(node)), f"{host.name} does not get ready")
    for _, _, partition in node.broker.metadata.image.partitions():
        sandbox.expect("the ISR when the last node is ready", sorted(partition.isr), sorted(partition.replicas))
    cluster.settle()
    _check_cluster(cluster)
    sandbox.expect("the expansions of ISRs", cluster.metric(f"{REPLICAS}isrexpands_total"), len(MIN_ISR))
    client.produce(("orders", 0))
    copied = cluster.metric(f"{TOPICS}replicationbytesin_total")
    client.delete_topic("orders")
    sandbox.expect("the replicated bytes after a deletion", cluster.metric(f"{TOPICS}replicationbytesin_total"), copied)


def _states(cluster: SandboxCluster, name: str) -> list[float | None]:
    """Follow a node until it has stopped or begun to serve, and return the broker states that it shows."""
    sandbox = cluster.sandbox
    node = cluster.running[name]
    states: list[float | None] = []
    stages: list[object] = []

    def has_arrived() -> bool:
        stage = (node.stage, node.broker.ready)
        if name in cluster.running and stage not in stages:  # Reading the metrics after every step would be slow.
            stages.append(stage)
            states.append(cluster.metrics(name).value(STATE))
            sandbox.require(states[-1] == RUNNING or why_not_ready(node), f"{name} is ready in the state {states[-1]}")
        return name not in cluster.running or RUNNING in states[1:]

    sandbox.require(sandbox.run_until(has_arrived), f"{name} neither stops nor begins to serve")
    return [state for state, _ in groupby(states)]


def _check_cluster(cluster: SandboxCluster) -> None:
    sandbox = cluster.sandbox
    metadata = Peer(cluster).request(MetadataRequest(topics=None))
    partitions = [(topic.name, partition) for topic in metadata.topics for partition in topic.partitions]
    for name in cluster.running:
        node_id = int(name.removeprefix(cluster.name))
        metrics = cluster.metrics(name)
        counts: Counter[str] = Counter()
        for topic, partition in partitions:
            leads = partition.leader_id == node_id
            in_sync = len(partition.isr_nodes)
            needed = min(MIN_ISR.get(topic, 1), len(partition.replica_nodes))
            counts[f"{REPLICAS}partitioncount"] += node_id in partition.replica_nodes
            counts[f"{REPLICAS}leadercount"] += leads
            counts[f"{REPLICAS}underreplicatedpartitions"] += leads and in_sync < len(partition.replica_nodes)
            counts[f"{REPLICAS}underminisrpartitioncount"] += leads and in_sync < needed
            counts[f"{REPLICAS}atminisrpartitioncount"] += leads and in_sync == needed
            counts[f"{CONTROLLER}offlinepartitionscount"] += partition.leader_id < 0
            counts[f"{CONTROLLER}preferredreplicaimbalancecount"] += partition.leader_id != partition.replica_nodes[0]
        counts[f"{CONTROLLER}activebrokercount"] = len(cluster.running)
        counts[f"{CONTROLLER}fencedbrokercount"] = cluster.size - len(cluster.running)
        counts[f"{CONTROLLER}activecontrollercount"] = node_id == metadata.controller_id
        _expect_values(sandbox, metrics, "", **counts)
        _check_quorum(sandbox, metrics, node_id, metadata.controller_id)
        lag = metrics.series("kafka_server_replicafetchermanager_maxlag")
        sandbox.expect("the lag of followers at rest", lag, {"clientId=Replica": 0})
        requests = metrics.series(REQUESTS)
        sandbox.expect("the fetches of followers", _total(requests, "FetchFollower"), _total(requests, "Fetch"))


def _total(requests: Mapping[str, float], api: str) -> float:
    return sum(count for labels, count in requests.items() if labels.startswith(f"request={api},"))


def _check_quorum(sandbox: Sandbox, metrics: Metrics, node_id: int, leader: int) -> None:
    role, rate = ("leader", "append") if node_id == leader else ("follower", "fetch")
    sandbox.expect("the role in the quorum", metrics.series(f"{QUORUM}current_state"), {f"current_state={role}": 1})
    rates = [name for name in metrics.names(QUORUM) if name.endswith("_rate")]
    sandbox.expect(f"the rates of a {role}", rates, [f"{QUORUM}{rate}_records_rate"])
    _expect_values(sandbox, metrics, QUORUM, current_leader=leader)
    if node_id == leader:
        _expect_values(sandbox, metrics, QUORUM, current_vote=leader)
