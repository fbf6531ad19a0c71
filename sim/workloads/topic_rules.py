"""The workload `topic-rules` tries to break the rules for topics.

During the faults, the files of the nodes forbid some names, and one topic is protected from deletion.  The minimums for
replicas would hinder the other clients, so they are set in a last scene, when the cluster has settled.

`TopicRulesHold`: a request that breaks a rule never succeeds, and no rule rejects a request that follows them all.
"""

from random import Random
from typing import Any, Final

import attrs

from odradek.core.config.topic_policy import MIN_FACTOR_RULE, MIN_ISR_RULE, NAME_RULE
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.wire import configs, placement, topics
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.contents import codes
from odradek.sim.clients.operators import Abandoned, Operator, alteration, number_of, scene_programs
from odradek.sim.plans.plan import REPLICAS_MAX, ClientPlan, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.randomness import between, chosen

KIND: Final = "rule-breaker"
OPERATIONS: Final = 15
PROTECTED: Final = "protected"
NAME_PATTERN, FORBIDDEN_NAME = "[^X].*", "X-forbidden"
MIN_ISR: Final = "min.insync.replicas"
REJECTED, ALLOWED = "requests that a rule for topics rejected", "requests that the rules for topics allowed"


def fits(plan: Plan) -> bool:
    """The workload fits plans that lose no committed metadata."""
    return not plan.beyond


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the rule for names, and the client that tries to break rules during the faults."""
    gap_ms = plan.safety_ms // OPERATIONS
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=OPERATIONS, gap_ms=gap_ms, options={})
    return attrs.evolve(configured(plan, {NAME_RULE: NAME_PATTERN}, {}), clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the client and the scene."""
    run.programs[KIND] = break_rules
    run.last_programs += scene_programs(run.hosts, {"ruled": under_minimums})


def break_rules(client: Client) -> Program:
    """Try to create a topic with a forbidden name, and to delete a protected one after replacing its settings."""
    settings = {"deletion.protection": "true", "durability": "sync"}
    yield from setup(client, (TopicPlan(name=PROTECTED, partitions=1, config=settings),))
    kept = (configs.AlterConfigsRequestAlterableConfig(name="durability", value="sync"),)
    resource = configs.AlterConfigsRequestAlterConfigsResource(
        resource_type=TOPIC_RESOURCE, resource_name=PROTECTED, configs=kept
    )
    attempts = (
        (_creation(FORBIDDEN_NAME, 1, 1), True),
        (configs.AlterConfigsRequest(resources=(resource,)), False),
        (topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name=PROTECTED),)), True),
    )
    while client.more() and not client.final:
        yield client.gap()
        yield from _attempt(client, *chosen(client.rng, attempts))


def under_minimums(operator: Operator) -> Program:
    """Play a scene: create a topic, set minimums that it meets, and request values on both sides of them."""
    client = operator.client
    factor = min(REPLICAS_MAX, len(operator.nodes))
    min_factor = between(client.rng, 2, factor)
    min_isr = between(client.rng, 2, min_factor)
    yield from operator.create(operator.nodes[:factor], {MIN_ISR: str(min_isr)})
    rules = {MIN_FACTOR_RULE: str(min_factor), MIN_ISR_RULE: str(min_isr)}
    if codes((yield from operator.request(operator.nodes[0], alteration(BROKER_RESOURCE, "", rules)))):
        raise Abandoned

    for value in range(1, factor + 1):
        yield from _attempt(client, _creation("dry-run", value, min_isr, validate_only=True), value < min_factor)
        yield from _attempt(client, _creation("dry-run", factor, value, validate_only=True), value < min_isr)
        yield from _attempt(client, alteration(TOPIC_RESOURCE, operator.topic, {MIN_ISR: str(value)}), value < min_isr)
    for count in (min_factor - 1, min_factor):
        replicas = tuple(map(number_of, operator.nodes[:count]))
        partition = placement.ReassignablePartition(partition_index=0, replicas=replicas)
        topic = placement.ReassignableTopic(name=operator.topic, partitions=(partition,))
        yield from _attempt(client, placement.AlterPartitionReassignmentsRequest(topics=(topic,)), count < min_factor)
    yield from client.request(alteration(BROKER_RESOURCE, "", dict.fromkeys(rules)))


def _creation(name: str, factor: int, min_isr: int, validate_only: bool = False) -> topics.CreateTopicsRequest:
    settings = (topics.CreatableTopicConfig(name=MIN_ISR, value=str(min_isr)),)
    topic = topics.CreatableTopic(name=name, num_partitions=1, replication_factor=factor, configs=settings)
    return topics.CreateTopicsRequest(topics=(topic,), validate_only=validate_only)


def _attempt(client: Client, request: Any, breaks_rule: bool) -> Program:
    """Send a request, and check its result.  No response, or any other error, gives no verdict."""
    response = yield from client.request(request)
    if response is None or codes(response) - {ErrorCode.POLICY_VIOLATION}:
        return
    if bool(codes(response)) != breaks_rule:
        raise Violation("TopicRulesHold", f"{request} breaks {'a' if breaks_rule else 'no'} rule, and got {response}")
    client.advances += 1
    client.world.count(REJECTED if breaks_rule else ALLOWED)
