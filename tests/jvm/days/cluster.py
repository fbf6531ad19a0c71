"""A cluster of three brokers of either product, with a producer. It is observed only through Kafka's protocol.

All time-outs of the nodes have their defaults.
"""

import time
from collections.abc import Iterable
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.core.wire.metadata import MetadataRequest
from odradek.io.client import Client
from odradek.io.client.admin.cluster import quorum_at
from odradek.io.client.errors import ClientError
from odradek.io.testing import held_port
from tests.jvm.days.nodes import HOST_NAME, Node
from tests.jvm.days.proxy import Proxy
from tests.released.contents import messages, reader
from tests.support.waiting import wait_until

BROKERS = (1, 2, 3)
MAX_CONNECTIONS = 60
REPLICATED = "replicated"
ASSIGNMENTS = {REPLICATED: [[1, 2, 3], [2, 3, 1], [3, 1, 2]], "single": [[1], [2], [3]]}
"""A partition with a single replica shows each fencing of its broker, even after the broker has lost all others."""
PARTITIONS = range(len(BROKERS))
TIMEOUT_S = 120
PAUSE_S = 0.5


class Leadership(NamedTuple):
    """The leader of a partition or of the quorum. The epoch also shows a leader that was deposed and has returned."""

    node: int
    epoch: int


class Cluster:
    """A running cluster, which ends with `stack`. Each voter that is no broker stands behind a proxy."""

    def __init__(self, stack: ExitStack, product: type[Node], voters: tuple[int, ...], home: Path) -> None:
        def free_ports(nodes: Iterable[int]) -> dict[int, int]:
            return {node: stack.enter_context(held_port()).getsockname()[1] for node in nodes}

        self.voters = voters
        self.ports = {"CLIENTS": free_ports(BROKERS), "BROKERS": free_ports(BROKERS), "CONTROLLER": free_ports(voters)}
        self.proxies = {
            node: stack.enter_context(Proxy(port))
            for node, port in self.ports["CONTROLLER"].items()
            if node not in BROKERS
        }
        self.servers = ",".join(self._advertised("CLIENTS", node) for node in BROKERS)
        self.nodes: dict[int, Node] = {}
        for node in dict.fromkeys((*voters, *BROKERS)):
            self.nodes[node] = product(home / str(node), self._config(node))
            stack.callback(self.nodes[node].kill)
        self._create_topics()
        # The producer must keep its connections: a full broker would give it no new one.
        self._producer = Producer(
            {"bootstrap.servers": self.servers, "metadata.recovery.strategy": "none", "log_level": 0}
        )
        stack.callback(self._producer.purge)
        self._records_per_partition = 0

    def _advertised(self, listener: str, node: int) -> str:
        port = self.proxies[node].port if node in self.proxies else self.ports[listener][node]
        return f"{'127.0.0.1' if listener == 'CLIENTS' else HOST_NAME}:{port}"

    def _config(self, node: int) -> dict[str, object]:
        listeners = [name for name, ports in self.ports.items() if node in ports]
        roles = [role for role, nodes in (("broker", BROKERS), ("controller", self.voters)) if node in nodes]
        broker_config = {"inter.broker.listener.name": "BROKERS", "max.connections": MAX_CONNECTIONS}
        return {
            "node.id": node,
            "process.roles": ",".join(roles),
            "listeners": ",".join(f"{name}://127.0.0.1:{self.ports[name][node]}" for name in listeners),
            "advertised.listeners": ",".join(f"{name}://{self._advertised(name, node)}" for name in listeners),
            "listener.security.protocol.map": ",".join(f"{name}:PLAINTEXT" for name in self.ports),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(
                f"{voter}@{self._advertised('CONTROLLER', voter)}" for voter in self.voters
            ),
            "auto.leader.rebalance.enable": "false",
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 1,
            **(broker_config if node in BROKERS else {}),
        }

    def _create_topics(self) -> None:
        def has_all_brokers() -> bool:
            for node in self.nodes.values():
                assert node.process.poll() is None, node.log.read_text()[-4000:]
            with Client(self.servers) as client:
                return len(client.nodes()) == len(BROKERS)

        wait_until(has_all_brokers, "the start of the brokers", PAUSE_S, ignoring=ClientError)
        admin = AdminClient({"bootstrap.servers": self.servers})
        topics = [NewTopic(name, len(replicas), replica_assignment=replicas) for name, replicas in ASSIGNMENTS.items()]
        for future in admin.create_topics(topics).values():
            future.result(TIMEOUT_S)

    def running(self, nodes: Iterable[int]) -> list[int]:
        return [node for node in nodes if self.nodes[node].process.poll() is None]

    def controller(self, hung: int | None = None) -> Leadership:
        """Wait until a voter other than `hung` responds as the active controller."""

        def active() -> Leadership | None:
            for voter in self.running(set(self.voters) - {hung}):
                with suppress(ClientError), Client(f"127.0.0.1:{self.ports['CONTROLLER'][voter]}") as client:
                    quorum = quorum_at(client.any())
                    if quorum and quorum.leader == voter:
                        return Leadership(voter, quorum.epoch)
            return None

        return wait_until(active, "an active controller", PAUSE_S, ignoring=ClientError)

    def leaders(self) -> dict[tuple[str, int], Leadership]:
        """Wait until the running brokers are in sync and agree, and return the leader of each partition."""
        brokers = set(self.running(BROKERS))

        def view_of(broker: int) -> dict[tuple[str, int], Leadership]:
            with Client(self._advertised("CLIENTS", broker)) as client:
                topics = client.any().ask(MetadataRequest(topics=None)).topics
            return {
                (topic.name, partition.partition_index): Leadership(partition.leader_id, partition.leader_epoch)
                for topic in topics
                for partition in topic.partitions
                if topic.name in ASSIGNMENTS and brokers & set(partition.replica_nodes) <= set(partition.isr_nodes)
            }

        def agreed() -> dict[tuple[str, int], Leadership] | None:
            first, *others = map(view_of, brokers)
            is_whole = len(first) == len(ASSIGNMENTS) * len(PARTITIONS)
            return first if is_whole and all(view == first for view in others) else None

        return wait_until(agreed, "full ISRs", PAUSE_S, ignoring=ClientError)

    def write(self, duration_s: float) -> None:
        """Write to each replicated partition with `acks=all`, at least once. Each record must be acknowledged."""
        end = time.monotonic() + duration_s
        self._write_once()
        while time.monotonic() < end:
            time.sleep(PAUSE_S)
            self._write_once()

    def _write_once(self) -> None:
        errors = []
        for partition in PARTITIONS:
            value = str(self._records_per_partition)
            self._producer.produce(
                REPLICATED, value, partition=partition, on_delivery=lambda error, _: errors.append(error)
            )
        self._producer.flush(TIMEOUT_S)
        assert errors == [None] * len(PARTITIONS), "a partition takes no writes"
        self._records_per_partition += 1

    def assert_nothing_is_lost(self) -> None:
        for partition in PARTITIONS:
            with closing(reader(self.servers, "reader", {"log_level": "0"})) as consumer:
                consumer.assign([TopicPartition(REPLICATED, partition, OFFSET_BEGINNING)])
                assert {int(record.value()) for record in messages(consumer)} == set(range(self._records_per_partition))
