"""This module has the steps from which scenes of an operator are built. The operator creates a topic of its own on
chosen brokers, fills it, changes settings, adds a replica, and deletes it.

Unlike other clients, the operator also looks into the nodes, to wait until each broker has applied the metadata. The
checks are in the scenes, which the workloads define.

Invariant: a scene ends without a verdict when it is unknown whether one of its requests took effect.
"""

from collections.abc import Callable, Generator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.wire import configs, placement, quotas, topics
from odradek.sim.checkers.model import Payload
from odradek.sim.clients import messages
from odradek.sim.clients.admins import topic_settings
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.contents import codes
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

SET, DELETE = 0, 1
SIDES: Final = ("leader", "follower")
RATE, THROTTLED = "{}.replication.throttled.rate", "{}.replication.throttled.replicas"
"""The settings of a broker and of a topic, for each side (KIP-73)."""
SEGMENT_BYTES: Final = 1024
PAYLOAD_BYTES: Final = 700
"""With this payload a segment holds one batch, so a fetch returns one batch."""
POLL_MS: Final = 100
WAIT_MS_MAX: Final = 10_000
APPLIED_MS: Final = 300
"""How long to wait after the brokers have a metadata change, because they may act on it some steps later."""
ABANDONED: Final = "scenes of operators that were abandoned"

Exchange = Generator[ClientOperation, Any, Any]
Settings = Mapping[str, str | None]
"""Changes of settings, by name. The value None removes a setting."""


class Abandoned(Exception):
    """A scripted test sequence (a scene) raises this to end without a verdict, because the cluster is not in the state
    that the scene needs, or that state is unknown."""


def alteration(kind: int, name: str, settings: Settings) -> configs.IncrementalAlterConfigsRequest:
    """Build the request that changes the settings of one topic or broker. `kind` is the resource type."""
    entry = configs.IncrementalAlterConfigsRequestAlterableConfig
    entries = tuple(
        entry(name=key, config_operation=DELETE if value is None else SET, value=value)
        for key, value in settings.items()
    )
    resource = configs.IncrementalAlterConfigsRequestAlterConfigsResource
    return configs.IncrementalAlterConfigsRequest(
        resources=(resource(resource_type=kind, resource_name=name, configs=entries),)
    )


def quota_change(entity: Mapping[str, str | None], **values: float | None) -> quotas.AlterClientQuotasRequest:
    """Build the request that sets quotas of an entity. The name None is the default, and the value None removes."""
    parts = [quotas.AlterClientQuotasRequestEntityData(entity_type=kind, entity_name=entity[kind]) for kind in entity]
    operations = [quotas.OpData(key=key, value=value or 0, remove=value is None) for key, value in values.items()]
    entry = quotas.AlterClientQuotasRequestEntryData(entity=tuple(parts), ops=tuple(operations))
    return quotas.AlterClientQuotasRequest(entries=(entry,))


def number_of(node: str) -> int:
    """The id of a node."""
    return int(node.removeprefix("n"))


def altered(client: Client, kind: int, name: str, settings: Settings) -> Generator[ClientOperation, Any, bool]:
    """Try once to apply valid settings to a topic, or to the node with this name. Returns whether they were
    acknowledged."""
    if kind == BROKER_RESOURCE and not (yield from client.reached(name)):
        return False
    at, name = (name, str(number_of(name))) if kind == BROKER_RESOURCE else ("", name)
    response = yield from client.request(alteration(kind, name, settings), at=at)
    if response is not None and codes(response) & {ErrorCode.INVALID_CONFIG, ErrorCode.INVALID_REQUEST}:
        raise Violation("SettingsAccepted", f"{settings} for {name}: {response.responses[0].error_message}")
    return response is not None and not codes(response)


class Operator:
    """An operator is the admin client of one scripted test sequence (a scene), which runs when the cluster has
    recovered from all faults. It has a topic with one partition, whose leader is `nodes[0]`."""

    def __init__(self, client: Client, hosts: Mapping[str, Host]) -> None:
        self.client = client
        self.hosts = hosts
        self.topic = client.name
        living = [name for name in client.nodes if hosts[name].ready]
        by_machine = {hosts[name].plan.machine: name for name in client.rng.sample(living, len(living))}
        self.nodes = list(by_machine.values())
        """One living broker of each machine, in any order, because two replicas may not share a machine."""
        self.topic_id = messages.NO_ID
        self.requested_settings: dict[tuple[int, str], dict[str, str | None]] = {}
        """The settings that were requested, by resource."""
        self.sent = 0

    def request(self, node: str, request: Any, version: int | None = None) -> Exchange:
        """Send a request to a node, and return the response. Raises Abandoned if no response comes."""
        if not (yield from self.client.reached(node)):
            raise Abandoned
        if (response := (yield from self.client.request(request, version=version, at=node))) is None:
            raise Abandoned
        self.client.advances += 1  # Each wait of a scene has a bound of its own.
        return response

    def until(self, reached: Callable[[], object], ms: int = WAIT_MS_MAX) -> Program:
        """Wait until `reached()` is true. Raises Abandoned if that takes longer than `ms`."""
        for _ in range(ms // POLL_MS):
            if reached():
                return
            yield Sleep(POLL_MS)
        raise Abandoned

    def replica(self, node: str) -> Leader | Follower | None:
        """Return a node's replica of the topic, or None if it has none."""
        running = self.hosts[node].node
        replicas = running.broker.replicas.by_partition if running is not None else {}
        return next((replica for partition, replica in replicas.items() if partition.topic_id == self.topic_id), None)

    @property
    def leader(self) -> Leader:
        """The leader replica on `nodes[0]`. Raises Abandoned if an election has replaced the first leader."""
        replica = self.replica(self.nodes[0])
        if type(replica) is not Leader or replica.epoch:
            raise Abandoned
        return replica

    def create(self, replicas: Sequence[str] | int, settings: Mapping[str, str]) -> Program:
        """Create the topic. `replicas` names its nodes, or is a replication factor, with which the controller chooses
        them."""
        config = {"segment.bytes": str(SEGMENT_BYTES), "durability": "sync", "min.insync.replicas": "1", **settings}
        topic = topics.CreatableTopic(name=self.topic, num_partitions=-1, replication_factor=-1)
        topic.configs = topic_settings(self.client, config)
        if isinstance(replicas, int):
            topic.num_partitions, topic.replication_factor = 1, replicas
        else:
            ids = tuple(map(number_of, replicas))
            topic.assignments = (topics.CreatableReplicaAssignment(partition_index=0, broker_ids=ids),)
        response = yield from self.request(self.nodes[0], topics.CreateTopicsRequest(topics=(topic,), timeout_ms=5000))
        if codes(response):
            raise Abandoned
        self.topic_id = bytes(response.topics[0].topic_id)
        yield from self.until(lambda: isinstance(replicas, int) or all(map(self.replica, replicas)))

    def produce(self, acks: int, timeout_ms: int = 5000) -> Exchange:
        """Produce one batch, which fills a segment, and return the error code."""
        self.sent += 1
        payload, wall = Payload(f"{self.topic}-{self.sent}", PAYLOAD_BYTES), self.hosts[self.nodes[0]].now.wall
        request = messages.produce(
            (self.topic, 0), messages.batch([payload], [wall], b""), acks, self.topic_id, timeout_ms
        )
        return messages.produced((yield from self.request(self.nodes[0], request))).error_code

    def fill(self, batches: int) -> Program:
        """Produce this number of batches with acks=all. Raises Abandoned unless all of them are committed."""
        for _ in range(batches):
            if (yield from self.produce(-1)):
                raise Abandoned

    def set(self, kind: int, name: str, settings: Settings) -> Program:
        """Change settings, and wait until the brokers act on them."""
        self.requested_settings.setdefault((kind, name), {}).update(settings)
        if not (yield from altered(self.client, kind, name, settings)):
            raise Abandoned
        yield from self.until(self.settings_applied)
        yield Sleep(APPLIED_MS)

    def settings_applied(self) -> bool:
        """Return whether the metadata of every broker has all settings that this client has requested. They may be
        missing even after an acknowledgement, because a request that was forwarded twice may undo a later one."""
        for node in self.nodes:
            if (running := self.hosts[node].node) is None:
                return False
            for (kind, name), settings in self.requested_settings.items():
                known = running.broker.metadata.image.settings(
                    kind, str(number_of(name)) if kind == BROKER_RESOURCE else name
                )
                if any(known.get(key) != value for key, value in settings.items()):
                    return False
        return True

    def reassign(self, replicas: Sequence[str]) -> Program:
        """Reassign the partition, and wait until its leader knows the new replicas."""
        part = placement.ReassignablePartition(partition_index=0, replicas=tuple(map(number_of, replicas)))
        reassignments = (placement.ReassignableTopic(name=self.topic, partitions=(part,)),)
        request = placement.AlterPartitionReassignmentsRequest(topics=reassignments, timeout_ms=5000)
        if codes((yield from self.request(self.nodes[0], request))):
            raise Abandoned
        yield from self.until(lambda: len(self.leader.replicas) == len(replicas))

    def clear(self) -> Program:
        """Delete this client's topic, and remove the broker settings that it has set."""
        client = self.client
        for (kind, name), settings in self.requested_settings.items():
            while kind == BROKER_RESOURCE and not (yield from altered(client, kind, name, dict.fromkeys(settings))):
                yield client.pause()
        request = topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name=self.topic),), timeout_ms=5000)
        unsure = RETRIABLE - {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        while (response := (yield from client.request(request))) is None or codes(response) & unsure:
            yield client.pause()


Scene = Callable[[Operator], Program]


def scene_programs(
    hosts: Mapping[str, Host], scenes: Mapping[str, Scene]
) -> list[tuple[str, Callable[[Client], Program]]]:
    """Return a program for each scene, for `Simulation.last_programs`. The name of a scene is also the name of its
    client and of its topic."""
    return [(name, partial(_play, hosts, scene)) for name, scene in scenes.items()]


def _play(hosts: Mapping[str, Host], scene: Scene, client: Client) -> Program:
    operator = Operator(client, hosts)
    if len(operator.nodes) < 2:
        return
    try:
        yield from scene(operator)
    except Abandoned:
        client.world.count(ABANDONED)
    client.advances += 1
    yield from operator.clear()
