"""`innocent` adds a producer and a consumer that mind their own business, in a topic of their own.

Whatever the other clients of the plan do, these two must not be delayed (`checkers/innocent_delays.py`). Each does
about one small operation a second, so that they add few steps. The faults pause once for them (`calm_stretch.py`).

A simulated run is too small to fill the production bound on waiting requests, `queued.max.request.bytes`. So some plans
lower that bound until any waiting request exceeds it, and add a *neighbour* whose Fetch always waits at the same node.

The simulator sees only the core's part of this promise, because a simulated socket delivers whole frames that take no
memory. Only tests of real nodes cover the buffers of unfinished frames, slow senders and readers, and the time of a
step.

Invariant: each of the two clients has one small request at a time, and no other client writes to their topic.
"""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core.controller.state.image import PartitionImage
from odradek.core.wire.fetch import FetchRequest
from odradek.sim.checkers.innocent_delays import InnocentDelays
from odradek.sim.checkers.model import Model
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, Program, SendRequests
from odradek.sim.clients.standard_consumer import StandardConsumer
from odradek.sim.clients.standard_producer import StandardProducer
from odradek.sim.operating import needs
from odradek.sim.operating.acts import POLL_MS, Operator, wait_until
from odradek.sim.plans.plan import ClientPlan, Options, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import calm_stretch, defaults, full_nodes, network_day, ordinary_day
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import between

NAME: Final = "innocent"
"""The name of the workload and of its topic."""
PARTITION: Final = (NAME, 0)
PRODUCER: Final = "innocent-producer"
CONSUMER: Final = "innocent-consumer"
NEIGHBOUR: Final = "waiting-neighbour"

GAP_MS: Final = 700
"""The mean pause between two operations."""
CALM_GAP_MS: Final = 200
"""The mean pause in the calm stretch, where the operations count."""
RETRY_MS_MAX: Final = 500
FETCH_LIMITS: Final = messages.FetchLimits(max_wait_ms=100, min_bytes=1, part_bytes=1 << 20)
LEADER_ONLY_SHARE: Final = 0.2
"""The share of the producers with `acks=1`."""

NEIGHBOUR_SHARE: Final = 0.4
TINY_BOUND: Final = {"queued_request_bytes": 256, "connection_request_bytes": 2048}
"""The limits of the plans with a neighbour. A decoded Fetch for one partition takes more than the first, and less than
the second. So it fills the bound, and may still wait."""
NEIGHBOUR_LIMITS: Final = messages.FetchLimits(max_wait_ms=8000, min_bytes=1 << 20, part_bytes=1 << 20)
"""No run writes enough to end such a Fetch early."""
DEFAULT_LIMITS: Final = frozenset({defaults.NAME, network_day.NAME, ordinary_day.NAME})
"""The workloads whose nodes keep the limits of production."""


def fits(plan: Plan) -> bool:
    """Return whether the cluster must serve every client. With `full-nodes` it rightly refuses new connections."""
    return not plan.beyond and full_nodes.NAME not in plan.workloads


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the topic and the clients. On links of a limited bandwidth the producer does not wait for followers, which
    copy the records of all topics on one connection. No bound is promised for that."""
    acks = 1 if rng.random() < LEADER_ONLY_SHARE or "bytes_per_s" in plan.net else -1
    shared: Options = {"topics": [[NAME, 1]], "refreshes_eagerly": True}
    options = {PRODUCER: shared | {"acks": acks, "records_max": 1, "pad_max": 100}, CONSUMER: shared}
    if rng.random() < NEIGHBOUR_SHARE and DEFAULT_LIMITS.isdisjoint(plan.workloads):
        plan = configured(plan, {}, TINY_BOUND)
        options[NEIGHBOUR] = shared
    clients = [
        ClientPlan(name=kind, kind=kind, start_ms=0, ops=ordinary_day.UNTIL_THE_END, gap_ms=GAP_MS, options=own)
        for kind, own in options.items()
    ]
    topic = TopicPlan(name=NAME, partitions=1, config={"durability": "sync"})
    if calm_stretch.fits(plan):
        plan = calm_stretch.added(plan, rng)
    return attrs.evolve(plan, topics=(*plan.topics, topic), clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Give the run the programs, and let the checker see each Fetch of the consumer."""
    delays = InnocentDelays(run.net, run.hosts, run.operator.evidence, PARTITION, partial(_needed_hosts, run.operator))
    clients = InnocentClients(run.model, delays)
    innocents = [client for client in run.clients if client.plan.kind in (PRODUCER, CONSUMER)]
    run.programs |= {PRODUCER: clients.produce, CONSUMER: clients.consume}
    run.programs[NEIGHBOUR] = partial(_wait_for_records, innocents)
    run.response_checks.append(partial(_time_fetch, delays))
    run.programs[calm_stretch.KIND] = partial(calm_stretch.wait_for_judgements, lambda: delays.judged[PRODUCER])
    run.calm_stretches += [client for client in run.clients if client.plan.kind == calm_stretch.KIND]
    run.clients[:] = [client for client in run.clients if client not in run.calm_stretches]


def _needed_hosts(operator: Operator, state: PartitionImage) -> list[Host]:
    """Return all nodes, without a machine that stays broken if neither the ISR nor the quorum needs it."""
    is_in_isr = any(host.plan.node_id in state.isr for host in operator.broken)
    if is_in_isr or needs.lacking_for_quorum(operator, needs.healthy_hosts(operator, operator.broken)):
        return operator.hosts
    return [host for host in operator.hosts if host not in operator.broken]


def _time_fetch(delays: InnocentDelays, client: Client, node: str, request: Any) -> Callable[[Any], bool] | None:
    if client.plan.kind == CONSUMER and isinstance(request, FetchRequest) and node in client.channels:
        return delays.fetch_sent(client.name, node, request.max_wait_ms)
    return None


class InnocentClients:
    """The programs of the producer and the consumer."""

    def __init__(self, model: Model, delays: InnocentDelays) -> None:
        self._model = model
        self._delays = delays
        self._committed_end = 0
        """The offset after the last record that was acknowledged with `acks=all`."""

    def produce(self, client: Client) -> Program:
        """Write one record after the other. An operation lasts until a record is acknowledged."""
        producer = StandardProducer(client, self._model)
        while client.more():
            yield from _pause(client)
            wait = self._delays.operation_began(client.name, own_wait_ms=0)
            while not (yield from producer.send_once(PARTITION)):
                yield client.pause(RETRY_MS_MAX)
            self._delays.operation_ended(wait, served_by=client.metadata.leaders[PARTITION].node)
            if producer.options.acks == -1:
                self._committed_end = max(self._model.partitions[PARTITION].acked, default=-1) + 1

    def consume(self, client: Client) -> Program:
        """Poll. An operation lasts until the consumer has all records that were acknowledged before it began."""
        consumer = StandardConsumer(client, self._model, [PARTITION])
        consumer.assign(from_start=True)
        while client.more():
            yield from _pause(client)
            wait = self._delays.operation_began(client.name, own_wait_ms=FETCH_LIMITS.max_wait_ms)
            wanted = self._committed_end
            got_records = yield from consumer.poll(FETCH_LIMITS)
            while consumer.positions[PARTITION] < wanted:
                yield client.pause(RETRY_MS_MAX)
                client.expire_lookups()  # A leader that is cut off returns no records, and no error either.
                got_records = yield from consumer.poll(FETCH_LIMITS)
            leader = client.metadata.leaders.get(PARTITION)
            self._delays.operation_ended(wait, served_by=leader.node if got_records and leader else "")


def _wait_for_records(innocents: list[Client], client: Client) -> Program:
    """Keep a Fetch waiting at the leader of the innocent clients, until they have finished. Ignore its response."""
    request = messages.fetch([(PARTITION, messages.FetchPosition(0))], NEIGHBOUR_LIMITS)
    while not _have_finished(innocents):
        client.metadata.forget(PARTITION)
        node = yield from client.leader(PARTITION)
        client.channels[node].ignores_responses = True
        yield SendRequests(((node, request),), NEIGHBOUR_LIMITS.max_wait_ms, messages.BY_NAME, expects_responses=False)
        yield from wait_until(partial(_must_reconnect, client, node, innocents), NEIGHBOUR_LIMITS.max_wait_ms)
        client.disconnect_all()
        yield client.pause()


def _have_finished(clients: list[Client]) -> bool:
    return all(client.done for client in clients)


def _must_reconnect(client: Client, node: str, innocents: list[Client]) -> bool:
    return _have_finished(innocents) or node not in client.channels


def _pause(client: Client) -> Program:
    """Pause between two operations. The end of the faults cuts the pause short, so that it does not prolong the run."""
    gap_ms = client.plan.gap_ms if client.world.plan_clock.is_running else CALM_GAP_MS
    yield from wait_until(lambda: client.final, between(client.rng, POLL_MS, 2 * gap_ms))
