"""The workload `racks` gives the brokers racks, and adds a consumer that reads from a replica in its own rack
(KIP-392).

The rack of a broker does not change during a run.

Invariant: a leader directs a consumer only to an in-sync follower in the consumer's rack, and does so unless it is in
that rack itself (`NearestReplica`). Such a follower soon serves a committed record (`FollowerServesCommitted`), and
`Model` judges its records like those of a leader. Metadata responses report the racks, and the replicas of a new
partition are in as many racks as possible (`RacksAsSet`).
"""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core.config.broker import RACK_AWARE
from odradek.core.replica.leader import Leader
from odradek.core.wire.fetch import FetchRequest
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.clients.consumer import Consumer
from odradek.sim.clients.operators import Abandoned, Exchange, Operator, number_of, scene_programs
from odradek.sim.clients.options import ClientOptions
from odradek.sim.clients.standard_consumer import PRESET, consume
from odradek.sim.plans.plan import REPLICAS_MAX, ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.randomness import chosen

KIND: Final = "nearby"
NEAREST, COMMITTED, AS_SET = "NearestReplica", "FollowerServesCommitted", "RacksAsSet"
DIRECTED, PLACED = "consumers directed to followers", "placements in racks judged"
RACK, SELECTOR = "broker.rack", "replica.selector.class"
LAYOUTS: Final = ("abc", "abc", "aab", "abb", "aba", "ab-")
"""The possible assignments of racks: one letter for each broker in order, where `-` means no rack."""
RACKS: Final = ("a", "b", "c", "")
FETCH_LIMITS: Final = messages.FetchLimits(200, 1, 4000)
TRIES: Final = 50


def fits(plan: Plan) -> bool:
    """The workload fits plans with several nodes that lose no committed record."""
    return len(plan.nodes) > 1 and not plan.beyond


def extend(plan: Plan, rng: Random) -> Plan:
    """Assign racks to the brokers, and add a consumer of the first topic."""
    plan = with_racks(plan, rng)
    gap_ms, options = 400, {"topic": plan.topics[0].name, "partitions": plan.topics[0].partitions}
    ops = max(1, plan.safety_ms // gap_ms)
    client = ClientPlan(name=KIND, kind=KIND, start_ms=2000, ops=ops, gap_ms=gap_ms, options=options)
    return attrs.evolve(plan, clients=(*plan.clients, client))


def with_racks(plan: Plan, rng: Random) -> Plan:
    """Assign racks to the brokers, and give most of them the rack-aware replica selector."""
    layout, nodes = chosen(rng, LAYOUTS), []
    for at, node in enumerate(plan.nodes):
        rack = layout[at % len(layout)]
        own = ({} if rack == "-" else {RACK: rack}) | ({SELECTOR: RACK_AWARE} if rng.random() < 0.85 else {})
        nodes.append(
            attrs.evolve(node, lives=tuple(attrs.evolve(life, config=life.config | own) for life in node.lives))
        )
    return attrs.evolve(plan, nodes=tuple(nodes))


def has_racks(plan: Plan) -> bool:
    """Return whether any broker has a rack."""
    return any(RACK in node.lives[0].config for node in plan.nodes)


def attach(run: Simulation) -> None:
    """Register the consumer and the scenes. That a leader must redirect a consumer is checked only when the cluster has
    settled after the faults (every partition has a leader, and all live replicas are in sync)."""
    racks = Racks(run)
    run.programs[KIND] = partial(_consume, model=run.model)
    run.last_programs[:0] = scene_programs(run.hosts, {"directed": racks.directed, "spread": racks.spread})


def _consume(client: Client, model: Model) -> Program:
    """Run a standard consumer in one of the racks."""
    topics = [[client.plan.options["topic"], client.plan.options["partitions"]]]
    return consume(client, model, attrs.evolve(PRESET, topics=topics, rack=chosen(client.rng, RACKS[:-1])))


class Racks:
    """The rack of each broker in one run. It checks the redirections of every client, and has the scenes."""

    def __init__(self, run: Simulation) -> None:
        self.hosts = run.hosts
        configs = {node.name: node.lives[0].config for node in run.plan.nodes if node.is_broker}
        self.racks = {number_of(name): config.get(RACK) for name, config in configs.items()}
        self.selecting = [name for name, config in configs.items() if SELECTOR in config]
        run.response_checks.append(self._check_redirections)

    def _leading(self, node: str, partition: NamedPartition) -> tuple[Leader, int] | None:
        """Return the partition's leader on this node with its partition epoch, or None if the node does not lead it.
        While both stay the same, so does the ISR."""
        running = self.hosts[node].node
        topic = running.broker.topics.get(partition[0]) if running is not None else None
        leader = topic.leaders[partition[1]] if topic is not None and partition[1] < len(topic.leaders) else None
        return None if leader is None else (leader, leader.partition_epoch)

    def _near(self, node: str, rack: str) -> list[int]:
        """Return the brokers to which this node may direct a consumer in this rack."""
        directs = node in self.selecting and self.racks[number_of(node)] != rack
        return [number for number, own in self.racks.items() if directs and own == rack]

    def _check_redirections(self, client: Client, node: str, request: Any) -> Callable[[Any], bool] | None:
        """This is a `ResponseCheck`, which judges each preferred read replica that a node names."""
        if not isinstance(request, FetchRequest) or node not in self.hosts:
            return None
        before = {partition: self._leading(node, partition) for partition in client.metadata.epochs}

        def judge(response: Any) -> bool:
            for topic in response.responses:
                name = topic.topic or client.metadata.names.get(bytes(topic.topic_id), "")
                for part in topic.partitions:
                    partition = (name, part.partition_index)
                    if part.preferred_read_replica >= 0:
                        self._check_redirection(node, partition, part, request.rack_id, before.get(partition))
                        client.world.count(DIRECTED)
            return True

        return judge

    def _check_redirection(
        self, node: str, partition: NamedPartition, part: Any, rack: str, before: tuple[Leader, int] | None
    ) -> None:
        """Check one redirection. `before` is the result of `_leading` when the request was sent."""
        named = part.preferred_read_replica
        lags = before is not None and before == self._leading(node, partition) and named not in before[0].isr
        if named not in self._near(node, rack) or lags or part.records:
            what = f"{node} directs a consumer of {partition} in rack {rack!r} to {named}, of {self.racks}"
            raise Violation(NEAREST, what + (", which is not in sync" if lags else ""))

    def _fetch(self, client: Client, node: str, partition: NamedPartition, rack: str) -> Exchange:
        """Fetch the first records from a node as a consumer in this rack. Returns the partition's part, or None."""
        if not (yield from client.reached(node)):
            return None
        return (yield from Consumer(client, ClientOptions(rack=rack)).fetch_one(partition, 0, FETCH_LIMITS, node))

    def directed(self, operator: Operator) -> Program:
        """Check that the leader directs the consumer of each rack to an in-sync follower there. After a commit, the
        leader knows that its whole ISR has the record."""
        client, node, partition = operator.client, operator.nodes[0], (operator.topic, 0)
        yield from operator.create(operator.nodes[:REPLICAS_MAX], {})
        before = (operator.leader, operator.leader.partition_epoch)
        yield from operator.fill(1)
        yield from client.leader(partition)  # Redirections are compared with the ISR for partitions in the cache.
        for rack in RACKS:
            part = yield from self._fetch(client, node, partition, rack)
            if part is None or part.error_code or before != self._leading(node, partition):
                raise Abandoned
            near = [number for number in self._near(node, rack) if number in before[0].isr]
            if near and part.preferred_read_replica < 0:
                raise Violation(NEAREST, f"{node} serves a consumer in rack {rack!r}, where {near} are in sync")
            if near:
                yield from self._served(operator, f"n{part.preferred_read_replica}", rack)

    def _served(self, operator: Operator, node: str, rack: str) -> Program:
        """Check that a follower soon serves a committed record. It learns of the commit with its next fetch
        response."""
        partition, epoch = (operator.topic, 0), operator.leader.partition_epoch
        for _ in range(TRIES):
            part = yield from self._fetch(operator.client, node, partition, rack)
            if part is None or operator.leader.partition_epoch != epoch:
                raise Abandoned
            if messages.texts(part.records or b"", 0):
                return
            yield Sleep(200)
        raise Violation(COMMITTED, f"{node} is in sync, and does not serve the committed record of {partition}")

    def spread(self, operator: Operator) -> Program:
        """Check that the controller puts two replicas into different racks, and that Metadata reports the racks. A dead
        broker may or may not get a replica."""
        yield from operator.create(2, {})
        request = MetadataRequest(topics=(MetadataRequestTopic(name=operator.topic),), allow_auto_topic_creation=False)
        yield Sleep(500)
        response = yield from operator.request(operator.nodes[0], request)
        for broker in response.brokers:
            if broker.rack != self.racks[broker.node_id]:
                raise Violation(AS_SET, f"Metadata name the rack {broker.rack} for {broker.node_id}: {self.racks}")
        living = {self.racks[number_of(node)] for node in operator.nodes}
        for part in response.topics[0].partitions if None not in self.racks.values() else ():
            if len({self.racks[number] for number in part.replica_nodes}) < min(2, len(living)):
                raise Violation(AS_SET, f"the replicas {part.replica_nodes} share a rack: {self.racks}")
            operator.client.world.count(PLACED)
