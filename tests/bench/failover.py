"""The longest step and the time of a fail-over, for three nodes with very many partitions.

    python -m tests.bench.failover [--replicas 30000]

The nodes run in this process, on disks in memory. After each event a node is busy for the processor time that its steps
took, so each has a core of its own, and a long step makes it miss heartbeats. Garbage collection is off, because it
would charge one node for the objects of all three.
"""

import argparse
import gc
import time
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from odradek.core import events as ev
from odradek.core.base.notes import BROKER_FENCED, HAND_OVER_FORCED
from odradek.core.controller.state.image import PartitionImage
from odradek.core.types import MS, ConnId, Now
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.core.wire.produce import PartitionProduceData
from tests.support.bad_machines import BadMachines
from tests.support.exchanges import batch, creation, production
from tests.support.lab import Lab
from tests.support.lab_checks import measuring

PARTITIONS_PER_TOPIC = 100
PHASE_MS_MAX = 90_000
LOOK_MS = 100
"""The interval at which the end of a phase is looked for."""


class TimedCluster(BadMachines):
    """A cluster whose clock also advances while its nodes compute."""

    def __init__(self) -> None:
        self.busy_until: defaultdict[int, int] = defaultdict(int)
        self.arriving: defaultdict[int, deque[tuple[int, ev.Received]]] = defaultdict(deque)
        """For each node, the frames that are on their way to it, each with the time of its arrival."""
        self.longest_ns = {True: 0, False: 0}
        """The longest step, by whether its node was serving clients."""
        super().__init__(boot_id="boot", auto_leader_rebalance_enable="false")

    def up(self, node: int) -> Lab:
        """Start a node. Its recovery of the logs is not timed."""
        self.arriving[node].clear()
        lab = super().up(node)
        lab.gives_turns = False
        step = lab.node.step

        def timed(event: ev.Event, now: Now) -> Any:
            is_serving, began = lab.node.broker.ready, time.thread_time_ns()
            effects = step(event, now)
            took = time.thread_time_ns() - began
            self.busy_until[node] = max(self.busy_until[node], self.mono) + took
            is_serving = is_serving and lab.node.broker.ready
            self.longest_ns[is_serving] = max(self.longest_ns[is_serving], took)
            return effects

        lab.node.step = timed
        return lab

    def carries(self, source: int, conn: int, target: int, frame: Any) -> bool:
        """Keep the frame until its sender's step has ended."""
        event = ev.Received(ConnId(self.pairs[source, conn][1]), memoryview(bytearray(frame[4:])))
        self.arriving[target].append((self.busy_until[source], event))
        return False

    def run(self, ms: int, until: Callable[[], Any] = lambda: False) -> bool:
        end = self.mono + ms * MS
        while not until() and self.mono < end:
            self._deliver_all()
            due, node = min((self._due(node, end), node) for node in self.labs)
            self.advance_to(min(max(self.mono, due), end))
            if due < end:
                self._serve(node)
        return bool(until())

    def _due(self, node: int, end: int) -> int:
        first = min([self.labs[node].node.deadline or end, *[at for at, _ in self.arriving[node]]])
        return max(first, self.busy_until[node])

    def _serve(self, node: int) -> None:
        """Give a node the frames that have arrived, and then wake it, as one round of its event loop does."""
        lab, frames = self.labs[node], self.arriving[node]
        self.arriving[node] = deque(frame for frame in frames if frame[0] > self.mono)
        lab.feed(*[event for at, event in frames if at <= self.mono and (node, event.conn) in self.pairs])
        if lab.node.deadline is not None and lab.node.deadline <= self.mono:
            lab.feed(ev.Woke())

    def is_everywhere(self, holds: Callable[[PartitionImage], bool]) -> bool:
        """Whether all nodes serve, and have the same metadata, in which the condition holds for each partition."""
        brokers = [lab.node.broker for lab in self.labs.values()]
        if not all(broker.ready for broker in brokers) or len({broker.metadata.applied for broker in brokers}) > 1:
            return False
        return all(holds(state) for _, _, state in self.image.partitions())

    def write_everywhere(self, node: int) -> None:
        """Write a record with acks=1 to each partition that a node leads, so that each needs a full hand-over."""
        client, record = self.client(node), batch(b"v")
        for topic in self.image.topics.values():
            request = production(topic.name, record, acks=1)
            led = [index for index, state in enumerate(topic.partitions) if state.leader == node]
            request.topic_data[0].partition_data = [PartitionProduceData(index=index, records=record) for index in led]
            client.send(request, 12)
            self.run(LOOK_MS // 4)


class Phase(NamedTuple):
    """The measurements of one event in the life of the cluster."""

    name: str
    seconds: float
    longest_step_ms: int
    longest_starting_step_ms: int
    """The longest step of a node that starts or closes its logs, and so serves no client."""
    quorum_elections: int
    fencings: int
    forced_hand_overs: int


def measured(cluster: TimedCluster, name: str, act: Callable[[], Any], is_done: Callable[[], bool]) -> Phase:
    """Act, and measure until the cluster has dealt with it."""
    cluster.run(2000)
    cluster.longest_ns = {True: 0, False: 0}
    for lab in cluster.labs.values():
        lab.notes.clear()
    began, epoch = cluster.mono, cluster.labs[cluster.controller].node.broker.metadata.raft.epoch
    act()
    cluster.run(LOOK_MS)
    while not (cluster.controller and is_done()):
        assert cluster.mono < began + PHASE_MS_MAX * MS, f"{name}: not done"
        cluster.run(LOOK_MS)
    notes = Counter(note.text for lab in cluster.labs.values() for note in lab.notes)
    return Phase(
        name=name,
        seconds=(cluster.mono - began) / 1e9,
        longest_step_ms=cluster.longest_ns[True] // MS,
        longest_starting_step_ms=cluster.longest_ns[False] // MS,
        quorum_elections=cluster.labs[cluster.controller].node.broker.metadata.raft.epoch - epoch,
        fencings=notes[BROKER_FENCED],
        forced_hand_overs=notes[HAND_OVER_FORCED],
    )


def phases(replicas: int) -> Iterator[Phase]:
    """Measure a cluster with this many replicas on each node."""
    cluster = TimedCluster()
    for number in range(replicas // PARTITIONS_PER_TOPIC):
        request = creation(f"topic-{number}", PARTITIONS_PER_TOPIC)
        request.topics[0].replication_factor = 3
        assert not cluster.request(1, request).topics[0].error_code
    node = next(node for node in cluster.labs if node != cluster.controller)

    def has_isr(size: int) -> Callable[[], bool]:
        return lambda: cluster.is_everywhere(lambda state: len(state.isr) == size)

    def is_balanced() -> bool:
        return cluster.is_everywhere(lambda state: state.leader == state.replicas[0])

    yield measured(cluster, "a broker is killed", lambda: cluster.kill(node), has_isr(2))
    yield measured(cluster, "it returns into all ISRs", lambda: cluster.up(node), has_isr(3))
    election = ElectLeadersRequest(topic_partitions=None)
    yield measured(cluster, "it gets its leaders back", lambda: cluster.client(node).send(election), is_balanced)
    cluster.write_everywhere(node)
    yield measured(cluster, "it stops", lambda: cluster.stop(node), lambda: cluster.labs[node].halted == "")


@measuring()
def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--replicas", type=int, default=30_000, help="the replicas on each node, at most 30,000")
    replicas = parser.parse_args().replicas
    gc.disable()
    print(" | ".join(Phase._fields))
    for phase in phases(replicas):
        print(" | ".join(map(str, phase)), flush=True)


if __name__ == "__main__":
    main()
