"""The workload `namesakes` commits an offset, deletes its topic and creates another of the same name, again and again
during the faults.

`OffsetsBelongToTheirTopic`: the new topic has no committed offset, and an acknowledged offset stays while its topic
exists. The client reads offsets by the topic's name, as most clients do. It commits and deletes by the topic's id, so
that a late request cannot affect the next topic.

In every other round the topic also grows. `AddedPartitionsBeginAtZero`: the group then has offset 0 in the new
partition, whichever coordinator responds. In a plan that emulates Kafka, it has no offset there.

`NamesakeBeginsAbove`: the new topic's leader epoch is above that of the deleted one, so that running consumers rewind.
With `emulate.kafka`, it is not.
"""

from collections.abc import Generator
from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.coordinator.routing import shard_of
from odradek.core.types import NO_OFFSET, TopicId
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.admins import creation
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.operating.acts import Operator
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation

KIND: Final = "recreator"
GROUP: Final = "namesakes"
TOPIC: Final = TopicPlan(name="namesake", partitions=1, config={})
PARTITION: Final = (TOPIC.name, 0)
ADDED: Final = (TOPIC.name, 1)
ROUNDS: Final = 6
RULE: Final = "OffsetsBelongToTheirTopic"
EPOCH_RULE: Final = "NamesakeBeginsAbove"
CHECKED: Final = "offsets of recreated topics checked"
GROWTH_RULE: Final = "AddedPartitionsBeginAtZero"
GROWTH_CHECKED: Final = "offsets of added partitions checked"

BY_NAME: Final = 9
BY_ID: Final = 10
"""The versions of OffsetCommit and OffsetFetch that identify a topic by its name, and by its id."""

PROPAGATION_MS: Final = 100
"""How long a deletion or a creation waits until all brokers know of it. The client does not wait for one that hangs."""

REQUEST_MS: Final = 1_500


def fits(plan: Plan) -> bool:
    """The workload needs the newest feature level, and no loss of committed records."""
    return not (plan.beyond or {"operator", "upgrade"} & set(plan.workloads))


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the client."""
    gap_ms = plan.safety_ms // ROUNDS // 2
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=ROUNDS, gap_ms=gap_ms, options={"grows": 1})
    return attrs.evolve(plan, clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the client."""
    may_expire = "offsets.retention.minutes" in run.plan.nodes[0].lives[0].config
    run.programs[KIND] = partial(_recreate, operator=run.operator, may_expire=may_expire)


def _recreate(client: Client, operator: Operator, may_expire: bool) -> Program:
    offset = 0
    deleted_epoch = -1
    while True:
        topic_id = yield from _create(client, operator)
        if (epoch := _leader_epoch(operator, topic_id)) <= deleted_epoch and not client.cluster_emulates_kafka:
            raise Violation(EPOCH_RULE, f"the new topic {TOPIC.name} has epoch {epoch}, a deleted one {deleted_epoch}")
        if (inherited := (yield from _fetch(client, operator, topic_id))) != NO_OFFSET:
            raise Violation(RULE, f"the new topic {TOPIC.name} has the offset {inherited} of a deleted one")
        client.world.count(CHECKED)
        if not client.more() or client.final:
            return

        offset += 1
        is_acknowledged = yield from _commit(client, topic_id, offset)
        if offset % 2 == 0:  # In every other round, faults have time to strike before the offset is read back.
            yield client.gap()
        kept = yield from _fetch(client, operator, topic_id)
        if kept != offset and (kept != NO_OFFSET or (is_acknowledged and not may_expire)):
            raise Violation(RULE, f"the offset {offset} was committed for {TOPIC.name}, but it has {kept}")
        if offset % 2 and is_acknowledged and client.plan.options.get("grows"):
            yield from _grow(client, operator, topic_id, may_expire)

        yield client.gap()
        topics = (DeleteTopicState(name=None, topic_id=topic_id),)
        while topic_id in operator.evidence.image.topics_by_id:
            deleted_epoch = _leader_epoch(operator, topic_id)
            yield from _send_to_any_node(client, DeleteTopicsRequest(topics=topics, timeout_ms=PROPAGATION_MS))


def _leader_epoch(operator: Operator, topic_id: TopicId) -> int:
    return operator.evidence.image.topics_by_id[topic_id].partitions[0].leader_epoch


def _create(client: Client, operator: Operator) -> Generator[ClientOperation, Any, TopicId]:
    """Create the topic, and return its id."""
    request = creation(client, TOPIC)
    request.timeout_ms = PROPAGATION_MS
    while TOPIC.name not in operator.evidence.image.topics:
        yield from _send_to_any_node(client, request)
    return operator.evidence.image.topics[TOPIC.name].topic_id


def _grow(client: Client, operator: Operator, topic_id: TopicId, may_expire: bool) -> Program:
    """Try once to add a partition, which the limits of a plan may forbid, and check the group's offset there."""
    request = topic_growth(TOPIC.name, 2)
    request.timeout_ms = PROPAGATION_MS
    yield from _send_to_any_node(client, request)
    if len(operator.evidence.image.topics_by_id[topic_id].partitions) == 1:
        return
    first = yield from _fetch(client, operator, topic_id, ADDED)
    promised = NO_OFFSET if client.cluster_emulates_kafka else 0
    if first != promised and not (first == NO_OFFSET and may_expire):
        raise Violation(GROWTH_RULE, f"{GROUP} has the offset {first} in the partition that was added to {TOPIC.name}")
    client.world.count(GROWTH_CHECKED)


def _send_to_any_node(client: Client, request: Any) -> Program:
    node = client.rng.choice(client.nodes)
    if (yield from client.reached(node)):
        yield from client.request(request, REQUEST_MS, at=node)
    yield client.pause()


def _commit(client: Client, topic_id: TopicId, offset: int) -> Generator[ClientOperation, Any, bool]:
    """Commit an offset, and return whether it was acknowledged. The limits of a plan may forbid another group."""
    request = messages.commit(messages.Membership(GROUP, "", -1), {PARTITION: offset})
    request.topics[0].name = ""
    request.topics[0].topic_id = topic_id
    while True:
        response = yield from client.request(request, REQUEST_MS, BY_ID, (yield from client.coordinator(GROUP)))
        if response is not None and (code := response.topics[0].partitions[0].error_code) not in RETRIABLE:
            return not code
        client.coordinators.pop(GROUP, None)
        yield client.pause()


def _fetch(
    client: Client, operator: Operator, topic_id: TopicId, partition: NamedPartition = PARTITION
) -> Generator[ClientOperation, Any, int]:
    """Return the committed offset. A response counts only if the coordinator or one of its in-sync replicas knew of the
    partition before the request, which one bad machine cannot prevent."""
    while True:
        coordinator = yield from client.coordinator(GROUP)
        informed = _in_sync_replicas(operator, coordinator) & {
            host.name
            for host in operator.hosts
            if host.node is not None
            and (topic := host.node.broker.topics_by_id.get(topic_id)) is not None
            and partition[1] < len(topic.leaders)
        }
        request = messages.fetch_offsets(GROUP, [partition])
        response = yield from client.request(request, REQUEST_MS, BY_NAME, coordinator)
        if response is not None and informed & _in_sync_replicas(operator, coordinator):
            code, offsets = messages.offsets_fetched(response)
            if not code and not offsets[partition][0]:
                return offsets[partition][1]
        client.coordinators.pop(GROUP, None)
        yield client.pause()


def _in_sync_replicas(operator: Operator, coordinator: str) -> set[str]:
    """Return the names of the coordinator and of the in-sync replicas of the group's partition."""
    partitions = operator.evidence.image.topics[OFFSETS_TOPIC].partitions
    isr = partitions[shard_of(GROUP, len(partitions))].isr
    return {coordinator, *(host.name for host in operator.hosts if host.plan.node_id in isr)}
