"""This module runs commands, `Client` methods and the lag monitor in the test's process, against simulated nodes.

    lab = ToolLab(monkeypatch, users=["alice"])
    lab.ok("topic create orders -p 3")
    lab.allow("alice", "DESCRIBE TOPIC orders")
    lab.cluster.pause(2)                     # also resume, kill, stop, up and cut
    lab.line.round_trip_ms = 300             # also bytes_per_s and unreachable
    outcome = lab.run("topic size orders", user="alice")
    report = Monitor().poll(lab.client("alice"))
    lab.start(consume_slowly)                # blocking client code, which runs while the test waits
    lab.sleep(600)

Time is simulated: it passes only while something waits, so a timeout costs little, and a test repeats exactly.  TLS,
signals and pipes need real processes.
"""

import io
import json
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.core.controller.state.identity import Identity
from odradek.core.records.read import Record
from odradek.core.security.acl import Permission
from odradek.io.base import runtime
from odradek.io.client import Client
from odradek.io.client.producer import Producer
from odradek.io.main import main
from odradek.io.shims import tools as shims
from tests.support.lab_cluster import BROKERS, LabCluster
from tests.support.lab_sockets import LabRuntime, Program, brokers_of, wall_ms
from tests.support.secured import acl

ADMIN = "admin"
"""The super user of a lab with users."""
PASSWORD = "p"
ROUND_TRIP_MS = 2
"""Requests take some time, so that a loop which polls without a pause reaches its deadline too."""
READY_S = 60


class Outcome(NamedTuple):
    """What a command has left behind, and how many simulated seconds it took."""

    code: int
    out: str
    err: str
    seconds: float

    @property
    def lines(self) -> list[str]:
        return self.out.splitlines()

    @property
    def objects(self) -> list[Any]:
        return [json.loads(line) for line in self.lines]


def secured(users: Iterable[str]) -> dict[str, str]:
    """The settings of nodes at which `ADMIN` and these users log in with SASL/PLAIN, and need ACLs."""
    passwords = " ".join(f'user_{name}="{PASSWORD}"' for name in (ADMIN, *users))
    return {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.jaas.config": f'PlainLoginModule required username="{ADMIN}" password="{PASSWORD}" {passwords};',
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": f"User:{ADMIN};User:ANONYMOUS",
    }


class _OtherCluster(LabCluster):
    def identity(self, node: int) -> Identity:
        return Identity("other", self.directory_id(node))


class ToolLab:
    """A cluster that all clients and commands of this process reach, until `monkeypatch` is undone.

    `nodes` is their number, or a `LabCluster` of the test's own making. Without `users`, nobody logs in and all is
    allowed. `settings` are those of all nodes.
    """

    def __init__(
        self,
        monkeypatch: pytest.MonkeyPatch,
        nodes: int | LabCluster = 3,
        *,
        users: Sequence[str] = (),
        settings: Mapping[str, str] | None = None,
    ) -> None:
        self._has_users = bool(users)
        settings = (secured(users) if users else {}) | dict(settings or {})
        self.cluster = LabCluster(nodes, **settings) if isinstance(nodes, int) else nodes
        self.brokers = brokers_of(self.cluster)
        """The bootstrap servers of all commands and clients that are made from now on."""
        self.runtime = LabRuntime(self.cluster, ROUND_TRIP_MS)
        self.line = self.runtime.line
        monkeypatch.setattr(runtime, "current", self.runtime)
        self.wait_until(lambda: self.cluster.ready, READY_S)
        self.admin = self.client()

    def add_cluster(self, count: int = 1, settings: Mapping[str, str] | None = None) -> str:
        """Start a second cluster without users, and return its bootstrap servers."""
        host = "127.0.0.2"
        own = {node: {"advertised.listeners": f"PLAINTEXT://{host}:{BROKERS + node}"} for node in range(1, count + 1)}
        other = self.runtime.clusters[host] = _OtherCluster(count, own=own, **settings or {})
        self.wait_until(lambda: other.ready, READY_S)
        return brokers_of(other, host)

    # -- time

    @property
    def now_ms(self) -> int:
        """The simulated wall clock."""
        return wall_ms(self.cluster)

    def sleep(self, seconds: float) -> None:
        self.runtime.sleep(seconds)

    def wait_until(self, condition: Callable[[], object], seconds: float = READY_S) -> None:
        """Let time pass until the condition holds. It looks at the nodes, and must send no request."""
        assert self.runtime.wait(seconds, condition), f"not true after {seconds} simulated seconds"

    def start(self, act: Callable[[], object]) -> Program:
        """Run blocking code beside the test. It needs a client of its own, and waits with `lab.sleep`.
        `lab.runtime.freeze(program)` stops it for ever."""
        return self.runtime.start(act)

    # -- users

    def login(self, user: str = ADMIN) -> dict[str, str]:
        """The client properties of a user."""
        if not self._has_users:
            return {}
        sasl = {"sasl.mechanism": "PLAIN", "sasl.username": user, "sasl.password": PASSWORD}
        return {"security.protocol": "SASL_PLAINTEXT", **sasl}

    def allow(self, user: str, *permissions: str) -> None:
        """Each permission is a text such as "READ TOPIC orders", "ALL GROUP *" or "DESCRIBE CLUSTER"."""
        self._create_acls(user, permissions, Permission.ALLOW)

    def deny(self, user: str, *permissions: str) -> None:
        self._create_acls(user, permissions, Permission.DENY)

    def _create_acls(self, user: str, permissions: Iterable[str], permission: Permission) -> None:
        self.admin.create_acls([acl(text, principal=f"User:{user}", permission=permission) for text in permissions])
        self.sleep(0.1)  # All brokers learn of them.

    # -- clients and commands

    def client(self, user: str = ADMIN, **options: Any) -> Client:
        return Client(self.brokers, security=self.login(user), **options)

    def produce(self, topic: str, partition: int, *values: bytes, key: bytes | None = None) -> None:
        """Write records that have the simulated time. A program must use a `Producer` of its own."""
        producer = Producer(self.admin, told=lambda delivery: None)
        for value in values:
            producer.put(topic, partition, Record(0, self.now_ms, key, value, ()))
        producer.flush()

    def run(
        self, line: str | Sequence[str | Path], user: str = ADMIN, stdin: bytes = b"", timeout_s: int | None = None
    ) -> Outcome:
        """Run a command of `odradek`, or a shim such as `kafka-topics`, with the lab's brokers unless it has `-b`."""
        words = shlex.split(line) if isinstance(line, str) else [str(word) for word in line]
        is_shim = words[0].startswith("kafka-")
        if timeout_s and not is_shim:
            words += ["--timeout", str(timeout_s)]
        out, err = (io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True) for _ in range(2))
        began = self.runtime.monotonic()
        with (
            tempfile.TemporaryDirectory() as home,
            open(f"{home}/stdin", "w+", encoding="utf-8") as input_file,
            pytest.MonkeyPatch.context() as patch,
            redirect_stdout(out),
            redirect_stderr(err),
        ):
            input_file.buffer.write(stdin)
            input_file.seek(0)
            patch.setattr(sys, "stdin", input_file)
            if "-b" not in words:
                properties = self.login(user) | {"bootstrap.servers": self.brokers}
                if timeout_s and is_shim:
                    properties["default.api.timeout.ms"] = str(timeout_s * 1000)
                Path(home, "client").write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
                patch.setenv("ODRADEK_COMMAND_CONFIG", f"{home}/client")
            code = shims.main([*words, "--bootstrap-server", self.brokers]) if is_shim else main(words)
        texts = (stream.buffer.getvalue().decode(errors="replace") for stream in (out, err))
        return Outcome(code, *texts, self.runtime.monotonic() - began)

    def ok(self, line: str | Sequence[str | Path], user: str = ADMIN, stdin: bytes = b"") -> Outcome:
        """Run a command that must exit with 0."""
        outcome = self.run(line, user, stdin)
        assert outcome.code == 0, outcome
        return outcome
