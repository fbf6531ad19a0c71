"""These walkthroughs check which value of a setting is in force (`docs/operating/configuration.md`, KIP-226)."""

from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record, build
from odradek.core.wire.topics import CreateTopicsRequest, DeleteTopicsRequest, DeleteTopicState
from odradek.sim.clients import messages
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.operating.config_requests import (
    APPEND,
    BROKER,
    CLUSTER,
    DEFAULT,
    DELETE,
    NODE,
    OF_BROKER,
    OF_CLUSTER,
    OF_TOPIC,
    ORDERS,
    SET,
    STATIC,
    SUBTRACT,
    TOPIC,
    Resource,
    described,
    description,
    incremental,
    replacement,
)
from odradek.sim.walkthroughs.peer import ADDRESS, Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox

PARTITION: Final = (ORDERS.name, 0)
SOURCES: Final = {ORDERS: OF_TOPIC, NODE: OF_BROKER, CLUSTER: OF_CLUSTER}


class Inherited(NamedTuple):
    """A setting of a topic, which it inherits from a setting of the broker."""

    of_topic: str
    of_broker: str
    default: str
    values: tuple[str, ...]

    def name_in(self, source: int) -> str:
        return self.of_topic if source == OF_TOPIC else self.of_broker


POLICY: Final = Inherited("cleanup.policy", "log.cleanup.policy", "delete", ("compact", "delete", "delete,compact"))
SIZE: Final = Inherited("max.message.bytes", "message.max.bytes", "1048588", ("200", "400", "600", "800"))


class SettingsModel:
    """The values of the inherited settings in each source, and a client that compares the node with them."""

    def __init__(self, cluster: SandboxCluster, static: dict[Inherited, str]) -> None:
        self.sandbox = cluster.sandbox
        self.client = Peer(cluster)
        self.values: dict[int, dict[Inherited, str]] = {source: {} for source in SOURCES.values()}
        self.values[STATIC] = static
        self.values[DEFAULT] = {setting: setting.default for setting in (POLICY, SIZE)}

    def synonyms(self, setting: Inherited, first_source: int) -> list[tuple[str, str, int]]:
        """Return the name, the value and the source of each synonym. The first is in force."""
        sources = [source for source in range(first_source, DEFAULT + 1) if setting in self.values[source]]
        return [(setting.name_in(source), self.values[source][setting], source) for source in sources]

    def in_force(self, setting: Inherited, first_source: int = OF_TOPIC) -> str:
        _, value, _ = self.synonyms(setting, first_source)[0]
        return value

    def change(self) -> None:
        """Send a random change, or a dry run of one."""
        rng = self.sandbox.rng
        resource, source = rng.choice(list(SOURCES.items()))
        operation = rng.choice((SET, SET, DELETE) if resource == CLUSTER else (SET, DELETE, APPEND, SUBTRACT))
        setting = rng.choice((POLICY, SIZE)) if operation in (SET, DELETE) else POLICY
        value = rng.choice(setting.values)
        request: Any = incremental([resource], (setting.name_in(source), operation, value))
        stored = dict(self.values[source])
        elements = list(filter(None, self.in_force(setting, source).split(",")))
        if self.sandbox.happens(0.2):
            request = replacement(resource, {setting.name_in(source): value})
            stored = {setting: value}
        elif operation == SET:
            stored[setting] = value
        elif operation == DELETE:
            stored.pop(setting, None)
        elif operation == APPEND:
            stored[setting] = ",".join(dict.fromkeys([*elements, *value.split(",")]))
        else:
            stored[setting] = ",".join(element for element in elements if element not in value)
        request.validate_only = self.sandbox.happens(0.15)
        self.client.expect(request)
        if not request.validate_only:
            self.values[source] = stored

    def check_description(self, resource: Resource) -> None:
        source = SOURCES[resource]
        request = description(resource, POLICY.name_in(source), SIZE.name_in(source))
        request.include_documentation = self.sandbox.happens()
        promised = [self.synonyms(setting, source) for setting in (POLICY, SIZE)]
        if resource == CLUSTER:
            promised = [synonyms[:1] for synonyms in promised if synonyms[0][2] == OF_CLUSTER]
        entries = self.client.request(request).results[0].configs
        actual = [[(synonym.name, synonym.value, synonym.source) for synonym in entry.synonyms] for entry in entries]
        self.sandbox.expect(f"the synonyms of {resource}", actual, promised)
        for entry in entries:
            first = entry.synonyms[0]
            fields = (entry.value, entry.config_source, entry.read_only, bool(entry.documentation))
            self.sandbox.expect(entry.name, fields, (first.value, first.source, False, request.include_documentation))

    def check_effect(self) -> None:
        """Produce a batch that the size or the policy in force may forbid."""
        rng = self.sandbox.rng
        key, value = rng.choice([(None, b""), (b"key", bytes(rng.randrange(900)))])
        batch = bytes(build([Record(0, self.sandbox.now_ms, key, value, ())]))
        error = "MESSAGE_TOO_LARGE" if len(batch) > int(self.in_force(SIZE)) else ""
        if key is None and "compact" in self.in_force(POLICY):
            error = "INVALID_RECORD"
        self.client.expect(messages.produce(PARTITION, batch, 1), error, messages.BY_NAME)


def settings_follow_their_precedence(sandbox: Sandbox) -> None:
    """A topic's setting wins over the broker's, that over the cluster's, and that over the file. DescribeConfigs shows
    this order, and the winner is in force at once and after a crash. Hours and minutes count as milliseconds."""
    static = {setting: sandbox.rng.choice(setting.values) for setting in (POLICY, SIZE) if sandbox.happens()}
    file = {setting.of_broker: value for setting, value in static.items()}
    cluster = nearby_node(sandbox, file | {"log.retention.minutes": "-3", "log.roll.hours": "2"})
    model = SettingsModel(cluster, static)
    model.client.expect(topic_creation(ORDERS.name, 1, {}))
    durations = described(model.client, ORDERS, "retention.ms", "segment.ms")
    sandbox.expect("durations in other units", [entry.value for entry in durations.values()], ["-1", "7200000"])
    model.client.expect(replacement(NODE, {"log.roll.ms": 5}))
    synonyms = described(model.client, ORDERS, "segment.ms")["segment.ms"].synonyms
    sandbox.expect("the synonyms of a duration", [synonym.value for synonym in synonyms], ["5", "2", "168"])
    model.client.expect(replacement(NODE, {}))
    for step in range(50):
        model.change()
        if step == 30:
            cluster.crash()
            model.client = Peer(cluster)
        for resource in SOURCES:
            model.check_description(resource)
        model.check_effect()
    _check_existing_logs(cluster)
    cluster.restart(limits={"work_per_turn": 30})
    _check_many_topics(cluster)


def _check_existing_logs(cluster: SandboxCluster) -> None:
    """Check the dynamic settings of logs that only the broker has, so that no setting of a topic changes with them."""
    sandbox = cluster.sandbox
    client = SandboxClient(cluster)
    client.configure("", {"durability.interval.ms": 3_600_000}, BROKER)
    client.create_topic("events", 1, {"durability": "interval"})
    client.append(("events", 0), client.new_records(1), producer_id=7, producer_epoch=0, base_sequence=0)
    for setting, metric in (
        ("durability.interval.ms", "odradek_unsynced_records"),
        ("producer.id.expiration.ms", "kafka_server_replicamanager_produceridcount"),
    ):
        sandbox.expect(f"{metric} before {setting} is lowered", cluster.metric(metric), 1)
        client.configure("", {setting: 100}, BROKER)
        sandbox.sleep(1500)
        sandbox.expect(f"{metric} after {setting} was lowered", cluster.metric(metric), 0)


def _check_many_topics(cluster: SandboxCluster) -> None:
    """New defaults reach every topic, although the node applies them in slices, and they change again meanwhile."""
    client = Peer(cluster)
    names = [f"topic{number}" for number in range(66)]
    entries = [topic_creation(name, 1, {"delete.retention.ms": ms}).topics[0] for ms, name in enumerate(names)]
    client.expect(CreateTopicsRequest(topics=tuple(entries)))
    deleted = names.pop()
    for request in (
        replacement(NODE, {SIZE.of_broker: 5000}),
        replacement(NODE, {SIZE.of_broker: 100}),
        replacement(Resource(TOPIC, deleted), {}),
        DeleteTopicsRequest(topics=(DeleteTopicState(name=deleted),), timeout_ms=5000),
    ):
        Peer(cluster).send(request)
    cluster.sandbox.sleep(1000)
    batch = bytes(build([Record(0, cluster.sandbox.now_ms, b"key", bytes(50), ())]))
    for name in names:
        client.expect(messages.produce((name, 0), batch, 1), "MESSAGE_TOO_LARGE", messages.BY_NAME)


def brokers_share_their_defaults(sandbox: Sandbox) -> None:
    """Several brokers keep one `durability` and one `min.insync.replicas`. A default that would keep all clients from
    some of them is not applied there, and stops no node."""
    cluster = SandboxCluster(sandbox, nodes=3)
    client = SandboxClient(cluster)
    for name, value in (("durability", "sync"), ("min.insync.replicas", "2")):
        client.refused(ErrorCode.INVALID_CONFIG, replacement(NODE, {name: value}))
        client.refused(ErrorCode.INVALID_CONFIG, incremental([CLUSTER], (name, DELETE, None)))
    client.succeed(replacement(CLUSTER, {"min.insync.replicas": 2}))
    entries = described(Peer(cluster), NODE, "durability", "min.insync.replicas").values()
    sandbox.expect("the sources of common settings", [entry.config_source for entry in entries], [STATIC, OF_CLUSTER])

    controller = Resource(BROKER, str(cluster.metrics().value("kafka_server_raftmetrics_current_leader")))
    admin = Peer(cluster, node=f"w{controller.name}")
    admin.expect(replacement(controller, {"max.connections.per.ip.overrides": f"{ADDRESS}:9"}))
    admin.expect(incremental([CLUSTER], ("max.connections.per.ip", SET, "0")))
    cluster.settle()
    for node in cluster.hosts:
        sandbox.require(Peer(cluster, node=node).is_served(), f"no client can connect to {node}")
    cluster.sandbox.require(cluster.logged("dynamic limits for addresses"), "a node ignores a limit without a warning")
    admin.expect(incremental([CLUSTER], ("max.connections.per.ip", DELETE, None)))
    cluster.settle()
