"""This module gives librdkafka and the Java client one interface: a producer, and a consumer of the same topic.

The consumer's group and the transactional id have the name of the topic.  A request that fails raises `Unknown`, as in
the drivers of the soak.
"""

import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from tests.long.operations import manual
from tests.long.operations.cluster import Cluster, Login
from tests.long.operations.judge import Entry
from tests.soak.drivers import BEGINNING, Record, Settings, Unknown
from tests.soak.librdkafka import Librdkafka
from tests.soak.scribe import Key
from tests.support import jvm

TIMEOUT_S = 60
SESSION_S = 45
POLL_S = 0.2
POLL_RECORDS_MAX = 5000


class LibrdkafkaClients:
    """An idempotent producer, and a consumer with the classic protocol."""

    def __init__(self, cluster: Cluster, topic: str, login: Login) -> None:
        self._topic = topic
        settings = Settings(cluster.addresses("CLIENTS"), group=topic, delivery_s=TIMEOUT_S, request_s=TIMEOUT_S)
        self._driver = Librdkafka(settings._replace(session_s=SESSION_S, security=cluster.security(login)))

    def subscribe(self) -> None:
        self._driver.subscribe([self._topic])

    def assign(self, partitions: int) -> None:
        """Read all partitions from their beginning, without a group."""
        self._driver.assign({Key(self._topic, partition): BEGINNING for partition in range(partitions)})

    def send(self, values: Sequence[tuple[int, str]]) -> list[int]:
        """Write each value to its partition, and return the offsets."""
        records = [Record(Key(self._topic, partition), -1, None, value.encode(), (), 0) for partition, value in values]
        results = self._driver.send(records, TIMEOUT_S)
        if any(result.offset is None for result in results):
            raise Unknown(f"the delivery reports are {results}")
        return [result.offset for result in results]

    def poll(self) -> list[Entry]:
        records = self._driver.poll(POLL_S, POLL_RECORDS_MAX)
        return [Entry(record.place.partition, record.offset, record.value.decode()) for record in records]

    def commit(self, offsets: dict[int, int]) -> None:
        if error := self._driver.commit({Key(self._topic, partition): offset for partition, offset in offsets.items()}):
            raise Unknown(error)

    def close(self) -> None:
        self._driver.close()
        self._driver.producer.close()  # It would otherwise stay connected, as its old user, until it is collected.


class JavaClients:
    """A transactional producer, and a consumer with the protocol of KIP-848, in a process of their own."""

    def __init__(self, cluster: Cluster, topic: str, login: Login) -> None:
        settings = manual.settings("secure-clients.md", "client.properties")
        jaas = settings["sasl.jaas.config"].replace("shop", login.user).replace("change-me", login.password)
        settings |= {
            "bootstrap.servers": cluster.addresses("CLIENTS"),
            "sasl.jaas.config": jaas,
            "transactional.id": topic,
            "group.id": topic,
            "group.protocol": "consumer",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": "false",
            "isolation.level": "read_committed",
        }
        class_path = jvm.compiled(Path(__file__).with_name("JavaClients.java"))
        arguments = [topic, *(f"{name}={value}" for name, value in settings.items())]
        command = jvm.java(class_path, "JavaClients", *arguments, flags=("-Dlog4j2.level=OFF",))
        self._process = cluster.spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def subscribe(self) -> None:
        """The program subscribes at its start."""

    def send(self, values: Sequence[tuple[int, str]]) -> list[int]:
        return [int(offset) for offset in self._call("send", *(f"{partition}:{value}" for partition, value in values))]

    def poll(self) -> list[Entry]:
        records = [result.split(":") for result in self._call("poll")]
        return [Entry(int(partition), int(offset), value) for partition, offset, value in records]

    def commit(self, offsets: dict[int, int]) -> None:
        """Commit the consumer's positions, which are at least these offsets."""
        self._call("commit")

    def close(self) -> None:
        self._process.communicate(timeout=TIMEOUT_S)
        assert self._process.returncode == 0, f"the Java clients have exited with {self._process.returncode}"

    def _call(self, *words: str) -> list[str]:
        print(*words, file=self._process.stdin, flush=True)
        status, _, results = self._process.stdout.readline().partition(" ")
        if status != "ok":
            raise Unknown(results.strip() or "the Java clients have exited")
        return results.split()


def read_until(clients: LibrdkafkaClients | JavaClients, wanted: set[Entry], read: list[Entry]) -> bool:
    """Poll, and append to `read`, until the wanted records have come.  Return False if they do not come in time."""
    deadline = time.monotonic() + TIMEOUT_S
    missing = set(wanted)
    while missing and time.monotonic() < deadline:
        entries = clients.poll()
        read += entries
        missing -= set(entries)
    return not missing
