"""This module starts a cluster of Kafka and one of Odradek with the same settings.

Node 1 gets all requests, and is the only controller. So a story may stop any of the other brokers.
"""

from contextlib import ExitStack, contextmanager

from odradek.io.testing import Broker, Cluster
from tests.jvm.twin.side import Side
from tests.support.apache_kafka import SHARED, ApacheKafka

ONLY_ON_REQUEST = {"auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "30000"}
"""With these settings, leaders move only when a story causes it, also on a busy machine."""


@contextmanager
def running(nodes, emulates):
    """Yield the `Side` of Kafka and that of Odradek, each with this number of nodes."""
    settings = SHARED if nodes == 1 else SHARED | ONLY_ON_REQUEST
    with ExitStack() as stack:
        kafka = _start_kafka(stack, nodes, settings)
        configs = [node.portable_config | ({"emulate.kafka": "true"} if emulates else {}) for node in kafka]
        odradek = [stack.enter_context(Broker(config=configs[0]))] if nodes == 1 else _start_odradek(stack, configs)
        yield tuple(Side(first.bootstrap_servers, dict(enumerate(others, 2))) for first, *others in (kafka, odradek))


def _start_kafka(stack, nodes, settings):
    started = [stack.enter_context(ApacheKafka(settings))]
    voters = started[0].config["controller.quorum.voters"]
    for node_id in range(2, nodes + 1):
        role = {"node.id": str(node_id), "process.roles": "broker", "controller.quorum.voters": voters}
        broker = ApacheKafka(settings | role)
        broker.config["listeners"] = f"PLAINTEXT://{broker.bootstrap_servers}"
        started.append(stack.enter_context(broker))
    return started


def _start_odradek(stack, configs):
    cluster = Cluster(len(configs), config={"default.replication.factor": "1", "min.insync.replicas": "1"})
    first, *others = cluster.nodes
    voter = first.config["controller.quorum.voters"].split(",")[0]
    for node, config in zip(cluster.nodes, configs, strict=True):
        node.config |= config | {"controller.quorum.voters": voter}
        if "emulate.kafka" in config:  # Kafka's defaults must then hold without these settings.
            del node.config["default.replication.factor"], node.config["min.insync.replicas"]
    for node in others:
        del node.config["listeners"]
    return stack.enter_context(cluster).nodes
