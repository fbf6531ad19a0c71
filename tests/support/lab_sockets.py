"""Sockets and clocks with which the blocking client, and so every command, reaches a `LabCluster` on simulated time.

Whenever the client would wait, the cluster runs instead.  This works for one thread and its tasks, and without TLS.
"""

import errno
from importlib import import_module

import pytest

from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.client import Client, link, tasks
from tests.support.lab_cluster import BROKERS, CONTROLLERS, LabCluster
from tests.support.patches import patch_for_own_threads

TIMED_MODULES = (
    "cli.manage.lag_status",
    "cli.operate.partition",
    "client.admin.activity",
    "client.known_brokers",
    "client.link",
    "client.member",
    "client.retries",
    "client.share_consumer",
    "client.share_member",
    "client.tasks",
    "tools.balance.execution",
    "tools.balance.watching",
    "tools.causes.pending",
    "tools.causes.topics",
    "tools.lag.reading",
    "tools.topics.retention",
)
"""The modules below `odradek.io` that get the cluster's clock."""


class LabSocket:
    """A connection to a node of a `LabCluster`, with the methods of a socket that `Link` uses."""

    def __init__(self, cluster: LabCluster, port: int) -> None:
        self._cluster = cluster
        self._node = port - (CONTROLLERS if port > CONTROLLERS else BROKERS)
        if self._node not in cluster.labs:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        self._connection = cluster.client(self._node, among_nodes=port > CONTROLLERS)
        self._received = bytearray()
        self._timeout_ms = 0

    def _is_broken(self) -> bool:
        return self._cluster.labs.get(self._node) is not self._connection.lab or self._connection.is_closed

    def setsockopt(self, *option: int) -> None:
        """No option matters for a connection without delays."""

    def settimeout(self, seconds: float) -> None:
        self._timeout_ms = int(seconds * 1000) + 1

    def sendall(self, frame: bytes) -> None:
        if not self._is_broken():
            self._connection.raw(frame[4:])

    def has_input(self) -> bool:
        return bool(self._received or self._connection.lab.sent[self._connection.conn]) or self._is_broken()

    def recv(self, size: int) -> bytes:
        frames = self._connection.lab.sent[self._connection.conn]
        if not self._received and not self._cluster.run(self._timeout_ms, lambda: frames or self._is_broken()):
            raise TimeoutError
        while frames:
            self._received += frames.popleft()
        data = bytes(self._received[:size])
        del self._received[:size]
        return data

    def recv_into(self, buffer: memoryview) -> int:
        data = self.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def close(self) -> None:
        if not self._is_broken():
            self._connection.close()


class Immediate:
    """Replaces `tasks.Background`, because only one thread at a time may run the cluster."""

    def __init__(self, act) -> None:
        self._act = act

    def result(self):
        return self._act()


def wall_ms(cluster: LabCluster) -> int:
    return max(lab.wall for lab in cluster.labs.values())


def connect(monkeypatch: pytest.MonkeyPatch, cluster: LabCluster) -> Client:
    """Wait until the cluster is ready, lead all clients and commands of this test to it, and return a client."""
    assert cluster.run(60_000, lambda: cluster.ready)
    patch_for_own_threads(monkeypatch, link, "connect", lambda address, _: LabSocket(cluster, address.port))
    clock = {
        "monotonic": lambda: cluster.mono / 1e9,
        "time": lambda: wall_ms(cluster) / 1000,
        "sleep": lambda seconds: cluster.run(int(seconds * 1000) + 1),
    }
    for module in [import_module(f"odradek.io.{name}") for name in TIMED_MODULES]:
        for name in clock.keys() & vars(module):
            if getattr(module, name) is not tasks.sleep:
                patch_for_own_threads(monkeypatch, module, name, clock[name])

    def readable(links, timeout_s):
        cluster.run(int(timeout_s * 1000) + 1, lambda: any(link._socket.has_input() for link in links))
        return [link for link in links if link._socket.has_input()]

    patch_for_own_threads(monkeypatch, tasks, "readable", readable)
    patch_for_own_threads(monkeypatch, tasks, "sleep_in_thread", clock["sleep"])
    patch_for_own_threads(monkeypatch, tasks, "Background", Immediate)
    brokers = ",".join(f"127.0.0.1:{BROKERS + node}" for node, roles in cluster.roles.items() if "broker" in roles)
    monkeypatch.setenv("ODRADEK_BROKERS", brokers)
    return Client(brokers)


def hide_node_state(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let every broker seem to lack DescribeNodeState, as Apache Kafka does."""
    has = link.Link.has
    monkeypatch.setattr(
        link.Link, "has", lambda self, request: request is not DescribeNodeStateRequest and has(self, request)
    )
