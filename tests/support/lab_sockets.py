"""The runtime with which the blocking client, and so every command, reaches a `LabCluster` on simulated time.

Whenever the client would wait, the cluster runs instead.  There is no TLS.  `tool_lab.py` builds on this module.
"""

import errno
import threading
from collections import deque
from collections.abc import Callable, Collection
from contextvars import Context
from itertools import count
from math import ceil, inf
from typing import NamedTuple

import pytest
from greenlet import getcurrent, greenlet

from odradek.core.types import MS
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.base import runtime
from odradek.io.client import Client, link
from tests.support.lab import START_WALL_MS
from tests.support.lab_cluster import BROKERS, CONTROLLERS, LabCluster

HOST = "127.0.0.1"
WAIT_S_MAX = 7 * 86_400
"""A wait without a timeout fails the test after this simulated time."""


class Line:
    """The network between the clients and the nodes. A test may change it at any time."""

    def __init__(self, round_trip_ms: int = 0) -> None:
        self.round_trip_ms = round_trip_ms
        self.bytes_per_s = inf
        """The rate of each connection in each direction."""
        self.unreachable: set[int] = set()
        """The nodes whose packets to and from clients are dropped, while the other nodes still reach them."""


class _Direction(deque[tuple[int, bytes]]):
    """The frames that travel in one direction of a connection, each with the time of its arrival."""

    def put(self, frame: bytes, line: Line, now: int) -> None:
        earliest = max(now + line.round_trip_ms * MS // 2, self[-1][0] if self else 0)
        self.append((earliest + int(len(frame) * 1000 / line.bytes_per_s) * MS, frame))


class LabSocket:
    """A connection to a node of a `LabCluster`, with the methods of a socket that `Link` uses."""

    def __init__(self, world: LabRuntime, cluster: LabCluster, port: int) -> None:
        self._world = world
        self._line = world.line
        self._cluster = cluster
        self._node = port - (CONTROLLERS if port > CONTROLLERS else BROKERS)
        if self._node not in cluster.labs:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        self._connection = cluster.client(self._node, among_nodes=port > CONTROLLERS)
        self._requests, self._responses = _Direction(), _Direction()
        self._received = bytearray()
        self._timeout_s = 0.0
        self._is_closed = False
        self._descriptor = world.register(self)

    def _is_broken(self) -> bool:
        return self._cluster.labs.get(self._node) is not self._connection.lab or self._connection.is_closed

    def carry(self, now: int) -> bool:
        """Deliver what has arrived at either end. Returns whether the node has got anything."""
        if self._node in self._line.unreachable:
            return False
        has_fed = False
        while self._requests and self._requests[0][0] <= now:
            _, frame = self._requests.popleft()
            if not self._is_broken():
                self._connection.raw(frame[4:])
                has_fed = True
        frames = self._connection.lab.sent[self._connection.conn]
        while frames:
            self._responses.put(frames.popleft(), self._line, now)
        while self._responses and self._responses[0][0] <= now:
            self._received += self._responses.popleft()[1]
        if self._is_closed and not self._requests:
            self._world.forget(self._descriptor)
            if not self._is_broken():
                self._connection.close()
        return has_fed

    def arrivals(self) -> list[int]:
        """The times at which the next request and the next response arrive."""
        if self._node in self._line.unreachable:
            return []
        return [frames[0][0] for frames in (self._requests, self._responses) if frames]

    def has_input(self) -> bool:
        is_reachable = self._node not in self._line.unreachable
        return bool(self._received) or (is_reachable and not self._responses and self._is_broken())

    def fileno(self) -> int:
        return self._descriptor

    def setsockopt(self, *option: int) -> None:
        """No option matters for this connection."""

    def settimeout(self, seconds: float) -> None:
        self._timeout_s = seconds

    def sendall(self, frame: bytes) -> None:
        with self._world.lock:
            self._requests.put(frame, self._line, self._world.now)
            self.carry(self._world.now)

    def recv(self, size: int) -> bytes:
        if not self._received and not self._world.wait(self._timeout_s, self.has_input):
            raise TimeoutError
        with self._world.lock:
            data = bytes(self._received[:size])
            del self._received[:size]
            return data

    def recv_into(self, buffer: memoryview) -> int:
        data = self.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def close(self) -> None:
        with self._world.lock:
            self._is_closed = True
            self.carry(self._world.now)


class Program:
    """A function that runs beside the test on simulated time, as in a process of its own. It goes on whenever the
    thread that started it waits. An exception that ends it is raised there.

    It has the methods of the socket that `Runtime.in_background` returns.
    """

    def __init__(self, world: LabRuntime, act: Callable[[], object]) -> None:
        self._world = world
        self.stack = greenlet(lambda: Context().run(act))
        self.thread = threading.current_thread()
        self._descriptor = world.register(self)

    @property
    def has_ended(self) -> bool:
        return self.stack.dead

    def has_input(self) -> bool:
        return self.has_ended

    def fileno(self) -> int:
        return self._descriptor

    def close(self) -> None:
        self._world.forget(self._descriptor)


class _Wait(NamedTuple):
    """Where and for what a program waits. `stack` may be that of one of its tasks."""

    stack: greenlet
    until: float
    condition: Callable[[], object]


class LabRuntime(runtime.Runtime):
    """The clocks and the sockets of a simulated world. Time passes only while the test, or a thread of its, waits."""

    def __init__(self, cluster: LabCluster, round_trip_ms: int = 0) -> None:
        self.clusters = {HOST: cluster}
        """The clusters by the host at which they listen. Any other name leads to the first."""
        self.line = Line(round_trip_ms)
        self.lock = threading.RLock()
        """Only one thread at a time may run the nodes. `sql` and the mirror have threads of their own."""
        self._descriptors = count()
        self._files: dict[int, LabSocket | Program] = {}
        self._waits: dict[Program, _Wait] = {}
        self._running: Program | None = None
        self._bystanders = set(threading.enumerate()) - {threading.current_thread()}
        """A registry or a console of an earlier test may still be finishing a request. It keeps the real world."""

    def _is_bystander(self) -> bool:
        return bool(self._bystanders) and threading.current_thread() in self._bystanders

    @property
    def now(self) -> int:
        """The monotonic time in nanoseconds."""
        return self.clusters[HOST].mono

    def register(self, file: LabSocket | Program) -> int:
        descriptor = next(self._descriptors)
        self._files[descriptor] = file
        return descriptor

    def forget(self, descriptor: int) -> None:
        self._files.pop(descriptor, None)

    # -- the methods of a runtime

    def monotonic(self) -> float:
        return super().monotonic() if self._is_bystander() else self.now / 1e9

    def time(self) -> float:
        return super().time() if self._is_bystander() else wall_ms(self.clusters[HOST]) / 1000

    def sleep(self, seconds: float) -> None:
        if self._is_bystander():
            super().sleep(seconds)
        else:
            self.wait(seconds, lambda: False)

    def connect(self, address: tuple[str, int], timeout_s: float):
        if self._is_bystander():
            return super().connect(address, timeout_s)
        host, port = address
        self.wait(min(timeout_s, self.line.round_trip_ms / 1000), lambda: False)
        if not self.wait(timeout_s, lambda: port % 100 % 90 not in self.line.unreachable):
            raise TimeoutError("timed out")
        with self.lock:
            return LabSocket(self, self.clusters.get(host, self.clusters[HOST]), port)

    def readable(self, sockets: Collection, timeout_s: float) -> list:
        if self._is_bystander():
            return super().readable(sockets, timeout_s)
        files = [(candidate, self._files[candidate.fileno()]) for candidate in sockets]
        self.wait(timeout_s, lambda: any(file.has_input() for _, file in files))
        return [candidate for candidate, file in files if file.has_input()]

    def in_background(self, act: Callable[[], None]):
        return super().in_background(act) if self._is_bystander() else self.start(act)

    # -- programs and time

    def start(self, act: Callable[[], object]) -> Program:
        with self.lock:
            program = Program(self, act)
            self._waits[program] = _Wait(program.stack, self.now, lambda: True)
            return program

    def freeze(self, program: Program) -> None:
        """Stop a program for ever where it waits, as when its machine dies: its connections stay open."""
        if wait := self._waits.get(program):  # A greenlet that is no longer referenced would be unwound.
            self._waits[program] = _Wait(wait.stack, inf, lambda: False)

    def wait(self, seconds: float, condition: Callable[[], object]) -> bool:
        """Let up to this time pass, and return whether the condition was met. Programs may call this too."""
        duration = ceil(min(seconds, WAIT_S_MAX) * 1000) * MS
        program = self._running
        if program is None or program.thread is not threading.current_thread():
            with self.lock:
                self._run(self.now + duration, condition)
        elif duration and not condition():
            self._waits[program] = _Wait(getcurrent(), self.now + duration, condition)
            program.stack.parent.switch()
        is_met = bool(condition())
        assert is_met or seconds <= WAIT_S_MAX, "a wait without a timeout has not ended"
        return is_met

    def _run(self, until: int, condition: Callable[[], object]) -> None:
        while True:
            self._settle()
            if condition() or self.now >= until:
                return
            sockets = [file for file in self._files.values() if isinstance(file, LabSocket)]
            due = min(
                until,
                *(cluster.next_deadline(default=until) for cluster in self.clusters.values()),
                *(arrival for sock in sockets for arrival in sock.arrivals()),
                *(wait.until for wait in self._own_waits().values()),
            )
            self.clusters[HOST].advance_to(max(due, self.now))

    def _settle(self) -> None:
        """Let all happen that takes no time."""
        is_busy = True
        while is_busy:
            for cluster in self.clusters.values():
                cluster.advance_to(self.now)
                cluster.run(0)
            is_busy = False
            for file in list(self._files.values()):
                is_busy |= isinstance(file, LabSocket) and file.carry(self.now)
            for program, wait in self._own_waits().items():
                if program in self._waits and (wait.until <= self.now or wait.condition()):
                    self._resume(program)
                    is_busy = True

    def _own_waits(self) -> dict[Program, _Wait]:
        """A greenlet can go on only in the thread that made it."""
        thread = threading.current_thread()
        return {program: wait for program, wait in self._waits.items() if program.thread is thread}

    def _resume(self, program: Program) -> None:
        program.stack.parent = getcurrent()
        self._running = program
        try:
            self._waits.pop(program).stack.switch()
        finally:
            self._running = None


def wall_ms(cluster: LabCluster) -> int:
    return max((lab.wall for lab in cluster.labs.values()), default=START_WALL_MS)


def brokers_of(cluster: LabCluster, host: str = HOST) -> str:
    return ",".join(f"{host}:{BROKERS + node}" for node, roles in cluster.roles.items() if "broker" in roles)


def connect(monkeypatch: pytest.MonkeyPatch, cluster: LabCluster) -> Client:
    """Wait until the cluster is ready, lead all clients and commands of this test to it, and return a client."""
    assert cluster.run(60_000, lambda: cluster.ready)
    monkeypatch.setattr(runtime, "current", LabRuntime(cluster))
    monkeypatch.setenv("ODRADEK_BROKERS", brokers_of(cluster))
    return Client(brokers_of(cluster))


def hide_node_state(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let every broker seem to lack DescribeNodeState, as Apache Kafka does."""
    has = link.Link.has
    monkeypatch.setattr(
        link.Link, "has", lambda self, request: request is not DescribeNodeStateRequest and has(self, request)
    )
