"""This module starts Odradek and Apache Kafka side by side, and the Java client that puts load on them.

Invariant: both brokers get the same listeners and topics. A side is a broker with some settings of its topics.
"""

import subprocess
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from typing import NamedTuple

from odradek.io.client import Client
from odradek.io.client.admin.topics import create_topics, delete_topics
from odradek.io.testing import Broker, Cluster, held_port
from tests.bench import gauge, sides
from tests.support import jvm
from tests.support.apache_kafka import ApacheKafka
from tests.support.pki import Authority

SOURCES = [Path(__file__).with_name(name) for name in ("Load.java", "Scraped.java")]
KAFKA_FLAGS = (
    *("-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"),
    *("-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15"),
)
"""Those of `kafka-server-start.sh`."""

CLIENT_FLAGS = ("-Xms1g", "-Xmx1g", "-XX:+UseParallelGC")
SETTINGS = {"log.segment.delete.delay.ms": "0", "log.trash.ms": "0", "log.cleaner.backoff.ms": "500"}
KAFKA_SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
    "log.initial.task.delay.ms": "0",  # Otherwise the files of deleted topics stay for 30 s after the start.
}

GLANCE_S, REST_S_MAX, RESTING_SHARE = 0.03, 1.0, 0.15


class Side(NamedTuple):
    broker: str
    topic_settings: Mapping[str, str]


SIDES = {
    "replicated": Side("odradek", {"durability": "replicated"}),
    "sync": Side("odradek", {"durability": "sync"}),
    "kafka": Side("kafka", {}),
    "kafka-flush": Side("kafka", {"flush.messages": "1"}),
}

_numbers = count()


class Running(NamedTuple):
    """A broker of one node or of several.  `secured` has the settings of a Java client for its listener with TLS.
    `bucket` is the directory for its tiered topics, if it has one."""

    address: tuple[str, int]
    pids: tuple[int, ...]
    secured: Mapping[str, str]
    metrics: str
    bucket: Path | None

    @property
    def servers(self) -> str:
        return f"{self.address[0]}:{self.address[1]}"

    def cpu_s(self) -> float:
        return sum(map(gauge.cpu_s, self.pids))

    def rest(self) -> None:
        """Wait a little until it is idle, so that its background work does not slow the next trial."""
        end = time.monotonic() + REST_S_MAX
        while time.monotonic() < end:
            before = self.cpu_s()
            time.sleep(GLANCE_S)
            if self.cpu_s() - before < GLANCE_S * RESTING_SHARE:
                return

    @contextmanager
    def topic(self, partitions: int, settings: Mapping[str, str], replicas: int = 1) -> Iterator[str]:
        """A new topic, which is deleted afterwards."""
        name = f"bench-{next(_numbers)}"
        with Client(self.servers) as client:
            # Some loads have prebuilt records with an old timestamp.
            configs = {"retention.ms": "-1", **settings}
            create_topics(client, [name], partitions=partitions, replicas=replicas, configs=configs)
            sides.wait_until_led(self.address, {name: partitions})
            self.rest()
            yield name
            delete_topics(client, [name])
        self.rest()


@contextmanager
def started(
    names: list[str], nodes: int = 1, tiered: bool = False, quick: bool = False
) -> Iterator[dict[str, Running]]:
    """The brokers of these sides, by their names.  `tiered`: Odradek gets a bucket.  Kafka needs a plug-in for one.
    `quick`: Kafka starts sooner, and is too slow to be measured."""
    with ExitStack() as stack:
        home = stack.enter_context(sides.scratch())
        authority = Authority(home)
        keys = {"ssl.keystore.type": "PEM", "ssl.keystore.location": authority.issue("node")}
        running = {}
        for broker in dict.fromkeys(SIDES[name].broker for name in names):
            tls, http = (stack.enter_context(held_port()).getsockname()[1] for _ in range(2))
            bucket = home / "bucket" if tiered and broker == "odradek" else None
            if broker == "kafka":
                processes = _kafka(stack, nodes, keys, tls, http, quick)
            else:
                processes = _odradek(stack, nodes, keys | (_tiering(bucket) if bucket else {}), tls, http)
            secured = {"bootstrap.servers": f"127.0.0.1:{tls}", "security.protocol": "SSL"}
            secured |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": authority.file}
            address, pids = (processes[0].host, processes[0].port), tuple(one.pid for one in processes)
            running[broker] = Running(address, pids, secured, f"http://127.0.0.1:{http}/metrics", bucket)
        yield running


def _tiering(bucket: Path) -> dict[str, str]:
    bucket.mkdir()
    return {"remote.storage.url": bucket.as_uri(), "remote.log.manager.task.interval.ms": "200"}


def _odradek(stack: ExitStack, nodes: int, settings: dict[str, str], tls: int, http: int) -> list[Broker]:
    if nodes > 1:
        return list(stack.enter_context(Cluster(nodes, config=SETTINGS)).nodes)
    listeners = {"listeners": f"PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:{tls}", "http.listener": f"127.0.0.1:{http}"}
    return [stack.enter_context(Broker(config=SETTINGS | settings | listeners))]


def _kafka(stack: ExitStack, nodes: int, keys: dict[str, str], tls: int, http: int, quick: bool) -> list[ApacheKafka]:
    made = [ApacheKafka(SETTINGS | KAFKA_SETTINGS | {"node.id": str(n + 1)}, quick=quick) for n in range(nodes)]
    voters = [f"{n + 1}@{one.config['controller.quorum.voters'].partition('@')[2]}" for n, one in enumerate(made)]
    for one in made:
        one.config["controller.quorum.voters"] = ",".join(voters)
        one.flags += () if quick else KAFKA_FLAGS
    first = made[0]
    first.class_path, first.main = jvm.compiled(*SOURCES), "Scraped"
    first.flags += (f"-Dscraped.port={http}",)
    first.config |= keys | {"listeners": f"{first.config['listeners']},SSL://127.0.0.1:{tls}"}
    with ThreadPoolExecutor(nodes) as pool:  # No node of a quorum gets ready alone.
        return list(pool.map(stack.enter_context, made))


class JavaClient:
    """`Load.java` as a process."""

    def __init__(self, quick: bool) -> None:
        command = jvm.java(jvm.compiled(*SOURCES), "Load", flags=() if quick else CLIENT_FLAGS, quick=quick)
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(
        self, kind: str, topic: str, settings: Mapping[str, str], seconds: float = 0, size: int = 0, rate: int = 0
    ) -> list[float]:
        """The numbers of one load."""
        words = (f"{name}={value}" for name, value in settings.items())
        print(kind, topic, seconds, size, rate, *words, file=self.process.stdin, flush=True)
        numbers = self.process.stdout.readline().split()
        if not numbers:
            raise SystemExit(f"the Java client failed in the load {kind}")
        return list(map(float, numbers))

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()
