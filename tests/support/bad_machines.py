"""A `LabCluster` with default timeouts whose machines can have slow disks, firewalls and wrong clocks."""

from functools import partial
from typing import Any

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.types import MS
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.core.wire.topics import CreatableReplicaAssignment
from odradek.io.tools.health.evidence import NodeState, parse_state
from tests.support.exchanges import batch, creation, produced, production
from tests.support.lab import Act, Lab
from tests.support.lab_cluster import LabCluster

PROMISED_MS = 45_000
MTU_BYTES = 1500
YEAR_MS = 365 * 86_400_000
SYNCS = (ef.Sync, ef.Replace)


def state_of(client: Any) -> NodeState:
    """Return what the client's node reports to `odradek cluster health`."""
    return parse_state(bytes(client.request(DescribeNodeStateRequest()).state).decode())


class BadMachines(LabCluster):
    """A cluster with `min.insync.replicas=2` that is ready."""

    def __init__(self, count: int = 3, **more: Any) -> None:
        self.is_blocked = lambda source, target, port: False
        """Decides whether a firewall rejects a new connection."""
        self.loses_large = lambda source, target: False
        """Decides whether a path loses the frames above `MTU_BYTES`."""
        self.stuck: set[tuple[int, int]] = set()
        """The ends of connections, as (node, connection id), from which nothing arrives any more."""
        super().__init__(count, **{"min_insync_replicas": "2"} | more)
        assert self.run(30_000, lambda: self.ready)
        self.run(3000)

    def _connect(self, node: int, lab: Lab, dial: ef.Dial) -> None:
        if self.is_blocked(node, dial.port % 10, dial.port):
            lab.feed(ev.Closed(dial.conn))
        else:
            super()._connect(node, lab, dial)

    def carries(self, source: int, conn: int, target: int, frame: Any) -> bool:
        if len(frame) > MTU_BYTES and self.loses_large(source, target):
            self.stuck.add((source, conn))
        return (source, conn) not in self.stuck and super().carries(source, conn, target, frame)

    def slow_disk(self, node: int, ms: int | None, effects: tuple[type, ...] = SYNCS) -> None:
        """Let these effects take `ms`, or with None until `heal`."""
        lab = self.labs[node]

        def complete(now: Any, out: Any) -> None:
            if lab.held:
                lab.queue.append(lab.held.pop(0))

        def hold(effect: ef.Effect) -> bool:
            if isinstance(effect, effects) and ms is not None:
                lab.node.broker.timers.set(Act(partial(complete)), lab.mono + ms * MS)
            return isinstance(effect, effects)

        lab.hold = hold

    def firewall(self, node: int, *, inbound: bool, resets: bool) -> None:
        """Reject the node's new connections of one direction. With `resets`, the existing ones end too."""
        self.is_blocked = lambda source, target, port: node == (target if inbound else source)
        for end, other in list(self.pairs.items()):
            if resets and end[0] == node and (end[1] > 0) == inbound:
                self._disconnect(end, other)

    def heal(self) -> None:
        """End all faults."""
        self.is_blocked = lambda source, target, port: False
        self.loses_large = lambda source, target: False
        self.cut.clear()
        wall = sorted(lab.wall for lab in self.labs.values())[len(self.labs) // 2]
        for lab in self.labs.values():
            lab.wall = wall
            lab.hold = lambda effect: False
            lab.release()

    @property
    def image(self) -> Image:
        """The newest committed metadata."""
        return max((lab.node.broker.metadata for lab in self.labs.values()), key=lambda log: log.applied).image

    def partition(self, topic: str) -> PartitionImage:
        return self.image.topics[topic].partitions[0]

    def create(self, topic: str, replicas: list[int], **settings: str) -> None:
        request = creation(topic, -1, **settings)
        request.topics[0].replication_factor = -1
        request.topics[0].assignments = (CreatableReplicaAssignment(partition_index=0, broker_ids=tuple(replicas)),)
        assert self.request(replicas[-1], request).topics[0].error_code == 0

    def write(self, topic: str, within_ms: int = 1000, size: int = 1) -> bool:
        """Send one record to the leader, and return whether it is acknowledged in time."""
        client = self.client(self.partition(topic).leader)
        client.send(production(topic, batch(b"x" * size), timeout_ms=30_000), 12)
        return self.run(within_ms, client.responses_waiting) and not produced(client.take()).error_code

    def faults(self, *observers: int) -> set[tuple[int, str]]:
        """Return the machines and kinds of faults that these nodes report."""
        return {seen[:2] for node in observers for seen in state_of(self.client(node)).observations}
