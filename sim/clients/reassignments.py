"""This module simulates an admin client that reassigns partitions, cancels reassignments, and elects preferred leaders.

Invariant: when the client is done, every partition has as many replicas as at first, and no reassignment is in
progress.
"""

from collections.abc import Generator, Mapping
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.options import options_of
from odradek.sim.plans.plan import REPLICAS_MAX
from odradek.sim.world import Violation
from odradek.sim.world.randomness import between, chosen

PREFERRED: Final = 0
GAP_MS_MAX: Final = 3000
"""The longest pause between two reassignments. Some of them end before the next begins, and some do not."""

EXPECTED_ERRORS: Final = RETRIABLE | {ErrorCode.NO_REASSIGNMENT_IN_PROGRESS, ErrorCode.INVALID_REPLICA_ASSIGNMENT}
"""The errors that a partition reassignment or its cancellation may get: retriable ones, there is nothing to cancel, or
only new replicas are in sync."""


def reassign_partitions(client: Client) -> Program:
    """Run an admin client that reassigns partitions, cancels reassignments and elects preferred leaders at random, and
    at the end restores the number of replicas. With the option `elects`, each operation reorders the replicas of all
    partitions and elects the preferred leaders."""
    partitions = options_of(client.plan).partitions
    while client.plan.options.get("elects") and client.more() and not client.final:
        yield client.gap()
        yield from reassign(client, {partition: random_replicas(client, REPLICAS_MAX) for partition in partitions})
        yield from client.request(ElectLeadersRequest(election_type=PREFERRED, topic_partitions=None))
    while client.more() and not client.final:
        client.activity = f"{client.left} moves left of {client.plan.ops}"
        yield Sleep(between(client.rng, 0, GAP_MS_MAX))
        to_move = chosen(client.rng, partitions)
        match between(client.rng, 0, 9):
            case 0:
                yield from reassign(client, {to_move: None})
            case 1 | 2:
                yield from client.request(ElectLeadersRequest(election_type=PREFERRED, topic_partitions=None))
            case _:
                yield from reassign(client, {to_move: random_replicas(client, between(client.rng, 2, REPLICAS_MAX))})
        client.world.count("client operations")
    client.activity = "bringing replicas home"
    home = {partition: random_replicas(client, REPLICAS_MAX) for partition in partitions}
    while home:
        settled = yield from reassign(client, home)
        home = {partition: nodes for partition, nodes in home.items() if partition not in settled}
        yield client.pause()
    while (yield from _in_progress(client)):
        yield client.pause()


def random_replicas(client: Client, count: int) -> tuple[int, ...]:
    """Return the ids of `count` random brokers on different machines, in random order. With fewer machines, return one
    broker of each."""
    machines = client.net.machines
    count = min(count, machines.count(client.nodes))
    while True:
        node_ids = client.rng.sample(range(1, len(client.nodes) + 1), count)
        if machines.count(client.nodes[node_id - 1] for node_id in node_ids) == count:
            return tuple(node_ids)


def reassign(
    client: Client, wanted: Mapping[NamedPartition, tuple[int, ...] | None], at: str = ""
) -> Generator[ClientOperation, Any, list[NamedPartition]]:
    """Request a reassignment of each partition to its `wanted` replicas; None cancels a reassignment. Returns the
    partitions for which the request succeeded, or that need no move. Without the connected node `at`, it waits until
    any node accepts a connection."""
    topics = tuple(
        ReassignableTopic(name=topic, partitions=(ReassignablePartition(partition_index=index, replicas=nodes),))
        for (topic, index), nodes in wanted.items()
    )
    response = yield from client.request(AlterPartitionReassignmentsRequest(topics=topics, timeout_ms=5000), at=at)
    if response is None or response.error_code:
        return []
    settled = []
    for partition, result in zip(wanted, response.responses, strict=True):
        code = result.partitions[0].error_code
        client.world.count("partitions moved", code == 0)
        if code in (0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            settled.append(partition)
        elif code not in EXPECTED_ERRORS:
            raise Violation(
                "ReassignmentGranted", f"{partition} to {wanted[partition]}: {result.partitions[0].error_message}"
            )
    return settled


def _in_progress(client: Client) -> Generator[ClientOperation, Any, bool]:
    """Return whether a reassignment is in progress. A failed request counts as true."""
    response = yield from client.request(ListPartitionReassignmentsRequest(topics=None))
    return response is None or response.error_code != 0 or bool(response.topics)
