"""Measure how long producers wait at a leader that they can reach, but that has lost all other nodes.

python -m tests.jvm.days.isolated_leader odradek
python -m tests.jvm.days.isolated_leader kafka

The cluster has three brokers and a dedicated controller. All producers are idempotent, have their default timeouts,
and send ten records a second to one partition. Half of librdkafka's producers refresh their metadata more often.
"""

import argparse
import json
import subprocess
import time
from contextlib import ExitStack
from functools import partial
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.jvm.days.cluster import BROKERS, TIMEOUT_S, Cluster
from tests.jvm.days.nodes import HOST_NAME, KafkaNode, Node, OdradekNode
from tests.jvm.days.proxy import Proxy
from tests.support.apache_kafka import class_archive_flags
from tests.support.jvm import jars, java

PRODUCTS = {"odradek": OdradekNode, "kafka": KafkaNode}
CONTROLLER = 7
LEADER = BROKERS[0]
TOPIC = "isolated"
REFRESH_INTERVALS_MS = (300_000, 10_000) * 5
"""The `topic.metadata.refresh.interval.ms` of each producer of librdkafka. The first is the default."""
RECORDS_PER_S = 10
WAIT_S_MAX = 330
"""This is longer than the five minutes after which the producers refresh their metadata, or give a record up."""
SETTLE_S = 3
"""Acknowledgements that arrive this soon after the isolation may have been sent before it."""
ANY_NODE = range(-1, 100)


class ProxiedCluster(Cluster):
    """A cluster whose inter-broker listeners stand behind proxies too."""

    def __init__(self, stack: ExitStack, product: type[Node], home: Path) -> None:
        self._stack = stack
        self._broker_proxies: dict[int, Proxy] = {}
        super().__init__(stack, product, (CONTROLLER,), home)

    def _advertised(self, listener: str, node: int) -> str:
        if listener != "BROKERS":
            return super()._advertised(listener, node)
        self._broker_proxies[node] = self._stack.enter_context(Proxy(self.ports[listener][node]))
        return f"{HOST_NAME}:{self._broker_proxies[node].port}"

    def isolate(self, broker: int) -> None:
        """End the connections between this broker and the other nodes, for good."""
        for node, proxy in (self.proxies | self._broker_proxies).items():
            proxy.refused_nodes = ANY_NODE if node == broker else (broker,)


class LibrdkafkaProducer:
    def __init__(self, servers: str, refresh_ms: int) -> None:
        self.name = f"librdkafka, refreshing every {refresh_ms // 1000} s"
        settings = {"enable.idempotence": True, "topic.metadata.refresh.interval.ms": refresh_ms}
        self._producer = Producer({"bootstrap.servers": servers, "log_level": 0} | settings)
        self._times: list[float] = []

    def acknowledged_at(self) -> list[float]:
        """Send a record, and return the times of all acknowledgements so far."""
        self._producer.produce(TOPIC, b"record", on_delivery=lambda error, _: error or self._times.append(time.time()))
        self._producer.poll(0)
        return self._times


class JavaProducer:
    """Kafka's VerifiableProducer, with the retries that the Java client has by default."""

    name = "Java"

    def __init__(self, stack: ExitStack, servers: str, home: Path) -> None:
        settings, output = home / "producer.properties", home / "producer.json"
        settings.write_text(f"retries={2**31 - 1}\nenable.idempotence=true\n")
        options = ("--bootstrap-server", servers, "--topic", TOPIC, "--throughput", RECORDS_PER_S)
        tool = "org.apache.kafka.tools.VerifiableProducer"
        command = java(jars(), tool, *map(str, options), "--command-config", settings, flags=class_archive_flags())
        process = stack.enter_context(subprocess.Popen(command, stdout=stack.enter_context(output.open("w"))))
        stack.callback(process.kill)
        self._output = stack.enter_context(output.open())
        self._unread = ""
        self._times: list[float] = []

    def acknowledged_at(self) -> list[float]:
        """Return the times of all acknowledgements so far."""
        *lines, self._unread = (self._unread + self._output.read()).split("\n")
        self._times += [json.loads(line)["timestamp"] / 1000 for line in lines if "producer_send_success" in line]
        return self._times


def produce_until_acknowledged(producers: list[LibrdkafkaProducer | JavaProducer], after: float, wait_s: int) -> None:
    """Produce until each producer has an acknowledgement that is later than the time `after`, at most for `wait_s`."""
    deadline = time.monotonic() + wait_s
    while time.monotonic() < deadline:
        if min(max(producer.acknowledged_at(), default=0) for producer in producers) > after:
            return
        time.sleep(1 / RECORDS_PER_S)


def measure(product: type[Node], stack: ExitStack, wait_s_max: int) -> None:
    home = Path(stack.enter_context(TemporaryDirectory()))
    cluster = ProxiedCluster(stack, product, home)
    admin = AdminClient({"bootstrap.servers": cluster.servers})
    admin.create_topics([NewTopic(TOPIC, 1, replica_assignment=[list(BROKERS)])])[TOPIC].result(TIMEOUT_S)
    producers: list[LibrdkafkaProducer | JavaProducer] = [JavaProducer(stack, cluster.servers, home)]
    producers += [LibrdkafkaProducer(cluster.servers, refresh_ms) for refresh_ms in sorted(REFRESH_INTERVALS_MS)]
    produce_until = partial(produce_until_acknowledged, producers)
    produce_until(time.time() + SETTLE_S, TIMEOUT_S)
    assert all(producer.acknowledged_at() for producer in producers), "a producer does not work"

    isolated_at = time.time()
    cluster.isolate(LEADER)
    produce_until(isolated_at + SETTLE_S, wait_s_max)

    for producer in producers:
        times = producer.acknowledged_at()
        wait_s = max(later - earlier for earlier, later in pairwise([*times, time.time()]))
        has_resumed = times[-1] > isolated_at + SETTLE_S
        print(f"{producer.name}: {'waited' if has_resumed else 'still waits after'} {wait_s:.0f} s")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("product", choices=PRODUCTS)
    parser.add_argument("--wait", type=int, default=WAIT_S_MAX, metavar="SECONDS", help="default: %(default)s")
    arguments = parser.parse_args()
    with ExitStack() as exit_stack:
        measure(PRODUCTS[arguments.product], exit_stack, arguments.wait)
