"""This module runs a real Apache Kafka for tests: one node with both roles, started from its jars.

Invariant: when the `with` block ends, the process and its files are gone.
"""

import shutil
import signal
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from odradek.io.broker.startup.process import escaped
from odradek.io.client import Client
from odradek.io.testing import held_port
from tests.support.jvm import POMS, QUICK_START, jars, java
from tests.support.peers import cached
from tests.support.waiting import wait_until

CLUSTER_ID = "AAAAAAAAAAAAAAAAAAAABw"
STOP_TIMEOUT_S = 300
TOOL_TIMEOUT_S = 120
READY = "Kafka Server started"

ONE_NODE = {
    "node.id": "1",
    "process.roles": "broker,controller",
    "controller.listener.names": "CONTROLLER",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
}
NODE_SPECIFIC = {"listeners", "controller.quorum.voters", "controller.listener.names", "log.dirs"}

SHARED = {
    # Quick answers, and ACLs that restrict nothing until a test creates one.
    "group.initial.rebalance.delay.ms": "1",
    "controller.quorum.append.linger.ms": "0",
    "group.consumer.assignment.interval.ms": "0",
    "group.consumer.assignor.offload.enable": "false",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "2",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    # Unusual spellings and names, to see how they are described.
    "log.retention.hours": "2",
    "log.roll.ms": " 0600000",
    "log.cleaner.min.cleanable.ratio": ".25",
    "log.local.retention.ms": "5000",
    "num.io.threads": "02",
    "my.own": "x",
    "listener.name.plaintext.ssl.protocol": "TLSv1.2",
}
"""The settings of the Kafka that the tests of a file share (`tests/jvm/conftest.py`)."""


class ApacheKafka:
    """This context manager runs one Kafka node, which serves after about five seconds.

    `config` overrides its settings. A benchmark must turn `quick` off (see `QUICK_START`).
    """

    def __init__(self, config: Mapping[str, str] | None = None, quick: bool = True) -> None:
        self._quick = quick
        self.class_path, self.main = jars(), "kafka.Kafka"
        self.flags: tuple[str, ...] = ("-Dlog4j2.level=INFO",)
        self._ports = held_port(), held_port()
        self._process: subprocess.Popen[bytes] | None = None
        self.home = Path(tempfile.mkdtemp(prefix="apache-kafka-"))
        self.host = "127.0.0.1"
        self.port, quorum = (held.getsockname()[1] for held in self._ports)
        self.config = {
            **ONE_NODE,
            "listeners": f"PLAINTEXT://{self.bootstrap_servers},CONTROLLER://{self.host}:{quorum}",
            "controller.quorum.voters": f"1@{self.host}:{quorum}",
            "log.dirs": str(self.home / "data"),
            **(config or {}),
        }

    @property
    def bootstrap_servers(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def pid(self) -> int | None:
        return None if self._process is None else self._process.pid

    @property
    def portable_config(self) -> dict[str, str]:
        """Its settings without addresses and directories: for an Odradek that must behave the same."""
        return {name: value for name, value in self.config.items() if name not in NODE_SPECIFIC}

    def log(self) -> str:
        return (self.home / "log").read_text(errors="replace")

    def __enter__(self) -> ApacheKafka:
        try:
            self._format()
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *error: object) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        for held in self._ports:
            held.close()
        shutil.rmtree(self.home, ignore_errors=True)

    def _format(self) -> None:
        file = self.home / "server.properties"
        file.write_text("".join(f"{escaped(name)}={escaped(value)}\n" for name, value in self.config.items()))
        arguments = ("format", "-t", CLUSTER_ID, "-c", file)
        formatted = run_tool("kafka.tools.StorageTool", *arguments, archive=self._quick)
        assert formatted.returncode == 0, formatted.stdout + formatted.stderr

    def kill_and_start(self) -> None:
        """Kill the process as `kill -9` does, and start a new one on the same files."""
        assert self._process is not None
        self._process.kill()
        self._process.wait()
        self.start()

    def stop(self) -> int:
        """Shut the node down with SIGTERM, and return the exit code of its JVM."""
        assert self._process is not None
        self._process.terminate()
        return self._process.wait(STOP_TIMEOUT_S)

    def start(self) -> None:
        """Start a process on the formatted files, and return when it serves."""
        file = self.home / "server.properties"
        archive = class_archive_flags() if self._quick and self.class_path == jars() else ()
        command = java(self.class_path, self.main, file, flags=(*archive, *self.flags), quick=self._quick)
        with open(self.home / "log", "wb") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def is_ready() -> bool:
            assert self._process.poll() is None, self.log()[-4000:]
            return READY in self.log()

        wait_until(is_ready, "the start of Kafka", details=lambda: self.log()[-4000:])
        with Client(self.bootstrap_servers) as client:
            wait_until(client.nodes, "Kafka to list itself", 0.05)


def class_archive_flags() -> tuple[str, ...]:
    """The flags with which a JVM maps Kafka's classes from a class-data archive, which shortens its start.

    The first call runs a node, whose JVM writes the archive when it exits.  A JVM ignores an archive that is missing
    or does not fit, and its warning must not reach the output of a tool.
    """

    def write_archive(into: Path) -> None:
        kafka = ApacheKafka(SHARED, quick=False)
        kafka.flags += (*QUICK_START, f"-XX:ArchiveClassesAtExit={into / 'classes.jsa'}")
        with kafka:
            if kafka.stop() != 128 + signal.SIGTERM:
                (into / "classes.jsa").unlink(missing_ok=True)

    folder = cached("archive-kafka", [POMS / "kafka" / "pom.xml", Path(shutil.which("java"))], write_archive)
    return f"-XX:SharedArchiveFile={folder / 'classes.jsa'}", "-Xlog:disable"


def run_tool(main: str, *arguments: object, stdin: str = "", archive: bool = True) -> subprocess.CompletedProcess[str]:
    """Run one of Kafka's tools by its class, such as `org.apache.kafka.tools.TopicCommand`.

    With `archive`, its JVM gets `class_archive_flags`.
    """
    command = java(jars(), main, *arguments, flags=class_archive_flags() if archive else ())
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TOOL_TIMEOUT_S, check=False)
