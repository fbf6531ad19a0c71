"""One node of Odradek or of Apache Kafka, as a process. This module has all that differs between the two products."""

import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from odradek.core.errors import ErrorCode
from odradek.core.wire import quotas
from odradek.io.client import Client
from tests.jvm.days import hosts_file
from tests.support.apache_kafka import CLUSTER_ID, TOOL_TIMEOUT_S, class_archive_flags
from tests.support.jvm import jars, java
from tests.support.peers import run

HOST_NAME = "nodes.test"
"""The name under which the nodes know each other. Each node resolves it with a hosts file of its own. It is not
`localhost`, which a JVM knows even without a resolver."""
HOSTS = f"127.0.0.1 {HOST_NAME}\n"


class Node(ABC):
    """A node with its files in `home`. The constructor formats its disk, and starts it without waiting."""

    def __init__(self, home: Path, config: Mapping[str, object]) -> None:
        home.mkdir(parents=True)
        self.log = home / "log"
        self.hosts = home / "hosts"
        self.hosts.write_text(HOSTS)
        self.settings = home / "server.properties"
        self.settings.write_text(
            "".join(f"{name}={value}\n" for name, value in {**config, "log.dirs": home / "data"}.items())
        )
        run([*self.storage_tool(), "format", "--cluster-id", CLUSTER_ID, "--config", self.settings], TOOL_TIMEOUT_S)
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.server(), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    @abstractmethod
    def storage_tool(self) -> list[str]:
        """Return the command that has the subcommand `format`."""

    @abstractmethod
    def server(self) -> list[str]:
        """Return the command that runs the node."""

    @abstractmethod
    def has_failed_look_up(self, client: Client) -> bool:
        """Return whether this node, which is the active controller, is seen to fail at resolving `HOST_NAME`."""

    @contextmanager
    def without_resolver(self) -> Iterator[None]:
        self.hosts.write_text("")
        try:
            yield
        finally:
            self.hosts.write_text(HOSTS)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class OdradekNode(Node):
    def storage_tool(self) -> list[str]:
        return [sys.executable, "-P", hosts_file.__file__, str(self.hosts)]

    def server(self) -> list[str]:
        return [*self.storage_tool(), "serve", "--config", str(self.settings)]

    def has_failed_look_up(self, client: Client) -> bool:
        """The node makes look-ups by itself, for the tests of its links."""
        return f"{hosts_file.LOOK_UP_FAILED} {HOST_NAME}" in self.log.read_text()


class KafkaNode(Node):
    def __init__(self, home: Path, config: Mapping[str, object]) -> None:
        lean = {"num.network.threads": 1, "num.io.threads": 2, "log.cleaner.dedupe.buffer.size": 2**21}
        super().__init__(home, {**lean, **config})

    def storage_tool(self) -> list[str]:
        return java(jars(), "kafka.tools.StorageTool", flags=self._flags())

    def server(self) -> list[str]:
        return java(jars(), "kafka.Kafka", self.settings, flags=self._flags())

    def _flags(self) -> tuple[str, ...]:
        uncached = ("-Dsun.net.inetaddr.ttl=0", "-Dsun.net.inetaddr.negative.ttl=0")
        return (*class_archive_flags(), f"-Djdk.net.hosts.file={self.hosts}", *uncached, "-Dlog4j2.level=WARN")

    def has_failed_look_up(self, client: Client) -> bool:
        """Kafka makes no look-up while its connections last. But its controller resolves the host of a new quota."""
        entity = quotas.AlterClientQuotasRequestEntityData(entity_type="ip", entity_name=HOST_NAME)
        rate = quotas.OpData(key="connection_creation_rate", value=1000.0)
        entry = quotas.AlterClientQuotasRequestEntryData(entity=(entity,), ops=(rate,))
        (result,) = client.any().ask(quotas.AlterClientQuotasRequest(entries=(entry,), validate_only=True)).entries
        return result.error_code == ErrorCode.INVALID_REQUEST
