"""This module simulates a cluster in one process, for tests: its nodes share one clock, have perfect disks, and their
connections deliver everything at once.

The only faults are nodes that are down or hang, and pairs of nodes that are cut off. The simulator has the rest.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state import level
from odradek.core.controller.state.identity import Identity
from odradek.core.limits import Limits
from odradek.core.types import MS, ConnId
from odradek.sim.world.bucket import Objects
from tests.support.lab import Client, Lab
from tests.support.lab_checks import Excuses, LabChecks

ROUNDS_MAX = 10_000
BROKERS, CONTROLLERS = 9090, 9190


BOTH = "broker,controller"


def settings(node: int, roles: dict[int, str], dynamic: bool, **more: str) -> dict[str, str]:
    """Return the settings of one node. `roles` has the roles of all nodes. With `dynamic`, node 1 is the only voter
    until others are added."""
    voters = ",".join(f"{voter}@127.0.0.1:{CONTROLLERS + voter}" for voter in roles if "controller" in roles[voter])
    voters = f"127.0.0.1:{CONTROLLERS + 1}" if dynamic else voters
    ends = {"broker": f"PLAINTEXT://127.0.0.1:{BROKERS + node}"}
    ends["controller"] = f"CONTROLLER://127.0.0.1:{CONTROLLERS + node}"
    return {
        "node.id": str(node),
        "process.roles": roles[node],
        "listeners": ",".join(ends[role] for role in roles[node].split(",")),
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters" if not dynamic else "controller.quorum.bootstrap.servers": voters,
        "offsets.topic.num.partitions": "3",
        **{name.replace("_", "."): value for name, value in more.items()},
    }


class LabCluster:
    """This is a simulated cluster of the nodes 1 to `count`, each a `Lab`. All are started at once.

    `roles` gives the role of each node that is not both broker and controller. With `dynamic`, node 1 is the only voter
    until others are added. `boot_id` is that of all machines (see `events.Started`). The nodes in `older` run the
    previous release (see `controller.state.level`).
    """

    def __init__(
        self,
        count: int = 3,
        roles: dict[int, str] | None = None,
        dynamic: bool = False,
        boot_id: str = "",
        older: Iterable[int] = (),
        own: dict[int, dict[str, str]] | None = None,
        limits: Limits | None = None,
        **more: str,
    ) -> None:
        self.dynamic = dynamic
        self.limits = limits
        self.roles = dict.fromkeys(range(1, count + 1), BOTH) | (roles or {})
        self.more = more
        self.node_settings = own or {}
        """The settings that only one node has."""
        self.labs: dict[int, Lab] = {}
        self.files: dict[int, dict[str, bytearray]] = {node: {} for node in range(1, count + 1)}
        self.objects = Objects()
        """The bucket of all nodes."""
        self.pairs: dict[tuple[int, int], tuple[int, int]] = {}
        """The other end of each connection, by (node, connection id)."""
        self.cut: set[tuple[int, int]] = set()
        """The pairs (from, to) of nodes between which bytes are dropped."""
        self.mono = 1_000_000_000
        self.boot_id = boot_id
        self.older = set(older)
        self.excuses = Excuses()
        """What the test has done beyond the fault budget. All processes of all nodes share it."""
        for node in range(1, count + 1):
            self.up(node)

    def config(self, node: int) -> dict[str, str]:
        """Return the settings with which the node starts."""
        return settings(node, self.roles, self.dynamic, **self.more) | self.node_settings.get(node, {})

    def directory_id(self, node: int) -> bytes:
        return b"directory of %3d" % node

    def identity(self, node: int) -> Identity:
        return Identity("town", self.directory_id(node))

    def up(self, node: int) -> Lab:
        """Start a process of the node, on the files that its last process left."""
        identity = self.identity(node)
        config = self.config(node)
        limits = Limits(level_max=level.OLDEST) if node in self.older else self.limits
        lab = Lab(self.files[node], config, limits, self.mono + node, identity, self.objects)
        lab.checks = LabChecks(self.excuses)
        self.labs[node] = lab
        lab._set(self.mono)
        lab.feed(ev.Started(self.boot_id, cleans=True))
        return lab

    def kill(self, node: int) -> None:
        """Kill the process of a node. Its page cache survives."""
        del self.labs[node]
        self.disconnect(node)

    def pause(self, node: int) -> None:
        """Let the process of a node hang. Its machine still accepts connections and bytes."""
        self.labs[node].is_paused = True

    def resume(self, node: int) -> None:
        self.labs[node].is_paused = False
        self.labs[node].feed()

    def disconnect(self, node: int) -> None:
        """Break all connections of a node."""
        for end, other in list(self.pairs.items()):
            if end[0] == node:
                self._disconnect(end, other)

    def stop(self, node: int) -> None:
        """Request a graceful shutdown of a node."""
        self.labs[node].feed(ev.Stopping())

    def _disconnect(self, end: tuple[int, int], other: tuple[int, int]) -> None:
        self.pairs.pop(end, None)
        self.pairs.pop(other, None)
        for node, conn in (end, other):
            if node in self.labs:
                self.labs[node].feed(ev.Closed(ConnId(conn)))

    # Time and bytes ----------------------------------------------------------------------------------------------

    def run(self, ms: int, until: Callable[[], Any] = lambda: False) -> bool:
        """Let time pass, at most this long; returns whether the condition was met."""
        end = self.mono + ms * MS
        for _ in range(ROUNDS_MAX):
            self._deliver_all()
            if until():
                return True
            due = self.next_deadline(default=end)
            if due > end:
                break
            self.advance_to(max(self.mono, due))
            for lab in list(self.labs.values()):
                if not lab.is_paused and lab.node.deadline is not None and lab.node.deadline <= self.mono:
                    lab.feed(ev.Woke())
        else:
            raise AssertionError("the nodes want to be woken for ever")
        self.advance_to(end)
        return bool(until())

    def next_deadline(self, default: int) -> int:
        """The monotonic time at which the next node wants to be woken."""
        dues = [lab.node.deadline for lab in self.labs.values() if not lab.is_paused]
        return min([deadline for deadline in dues if deadline is not None], default=default)

    def advance_to(self, mono: int) -> None:
        """Set the clocks, and wake no node."""
        self.mono = mono
        for lab in self.labs.values():
            lab._set(mono)

    def _deliver_all(self) -> None:
        """Make the connections that nodes asked for, and carry frames until none is left."""
        for _ in range(ROUNDS_MAX):
            busy = False
            for node, lab in list(self.labs.items()):
                while lab.dials:
                    self._connect(node, lab, lab.dials.popleft())
                    busy = True
                for conn in [conn for at, conn in self.pairs if at == node]:
                    busy = self._deliver(node, lab, conn) or busy
            if not busy:
                return
        raise AssertionError("the nodes talk for ever")

    def _connect(self, node: int, lab: Lab, dial: ef.Dial) -> None:
        to = dial.port % 100 % 90
        there = self.labs.get(to)
        is_cut = (node, to) in self.cut or (to, node) in self.cut
        if there is None or is_cut:
            lab.feed(ev.Closed(dial.conn, was_refused=not is_cut))
            return
        there.conns += 1
        conn = ConnId(there.conns)
        there.sent[conn] = deque()
        lab.sent[dial.conn] = deque()
        self.pairs[node, dial.conn] = (to, conn)
        self.pairs[to, conn] = (node, dial.conn)
        there.feed(ev.Opened(conn, ("127.0.0.1", 40_000 + there.conns), (dial.host, dial.port)))
        lab.feed(ev.Opened(dial.conn, (dial.host, dial.port), ("127.0.0.1", 0)))

    def _deliver(self, node: int, lab: Lab, conn: int) -> bool:
        other = self.pairs.get((node, conn))
        if other is None:
            return False
        if conn in lab.closed:
            del self.pairs[node, conn]
            if self.pairs.pop(other, None) is not None and other[0] in self.labs:
                self.labs[other[0]].feed(ev.Closed(ConnId(other[1])))
            return True
        frames = lab.sent[conn]
        if not frames or other[0] not in self.labs:
            return False
        while frames:
            frame = frames.popleft()
            if self.carries(node, conn, other[0], frame):
                self.labs[other[0]].feed(ev.Received(ConnId(other[1]), memoryview(bytearray(frame[4:]))))
        return True

    def carries(self, source: int, conn: int, target: int, frame: Any) -> bool:
        """Return whether a frame arrives that `source` has sent on its connection `conn`."""
        return (source, target) not in self.cut

    # Clients -----------------------------------------------------------------------------------------------------

    def client(self, node: int, among_nodes: bool = False) -> Client:
        """Connect a client to one node. With `among_nodes`, it uses the quorum's listener."""
        lab = self.labs[node]
        lab.conns += 1
        lab.sent[lab.conns] = deque()
        port = (CONTROLLERS if among_nodes else BROKERS) + node
        lab.feed(ev.Opened(ConnId(lab.conns), ("127.0.0.1", 50_000), ("127.0.0.1", port)))
        return Client(lab, lab.conns)

    def request(
        self, node: int, body: Any, version: int | None = None, ms: int = 10_000, among_nodes: bool = False
    ) -> Any:
        """Send a request to one node, let time pass until it responds, and return the response."""
        client = self.client(node, among_nodes)
        client.send(body, version)
        assert self.run(ms, client.responses_waiting), f"node {node} does not answer {type(body).__name__}"
        return client.take()

    @property
    def ready(self) -> bool:
        """Whether every node has noted that it is ready."""
        return all(lab.noted("ready") for lab in self.labs.values())

    @property
    def controller(self) -> int:
        """The active controller, 0 when there is none."""
        found = [node for node, lab in self.labs.items() if lab.node.broker.metadata.controller is not None]
        return found[0] if len(found) == 1 else 0


def with_dedicated_controller(brokers: int, of_controller: dict[str, str], of_brokers: dict[str, str]) -> LabCluster:
    """Return a cluster in which node 1 is only a controller and the others are only brokers, once all are ready."""
    others = range(2, brokers + 2)
    roles = {1: "controller"} | dict.fromkeys(others, "broker")
    cluster = LabCluster(brokers + 1, roles, own={1: of_controller} | dict.fromkeys(others, of_brokers))
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.run(1_000)
    return cluster
