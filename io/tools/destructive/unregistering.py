"""This module finds the partitions that a broker still has when it is unregistered, and describes that step.

A broker that `odradek cluster rebalance --remove-broker` has emptied gets new partitions for as long as it runs, so
even an operator who follows the manual may remove a broker that has the only copy of some records.
"""

from typing import NamedTuple

from odradek.core.wire.metadata import MetadataRequest
from odradek.io.base.text import plural
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError
from odradek.io.tools.destructive.steps import DestructiveStep, briefly, listed, unregistering
from odradek.io.tools.topics.topic_order import is_internal

NAMED_MAX = 100
"""The most partitions that one sentence names."""


class RemainingReplicas(NamedTuple):
    """The partitions that have a replica on one broker, those of internal topics last."""

    partitions: list[TopicPartition]
    only_copies: list[TopicPartition]
    """The partitions among them that have no other replica in sync."""


def remaining_replicas(client: Client, broker: int) -> RemainingReplicas | None:
    """Look up the broker's partitions among the topics that the user may describe. Returns None if the look-up fails,
    or if the client talks to a controller, which lists no partitions."""
    try:
        with briefly(client):
            if not client.any().has(MetadataRequest):
                return None
            topics = client.metadata().topics
    except ClientError:
        return None
    remaining = RemainingReplicas([], [])
    for name in sorted(topics, key=lambda name: (is_internal(name), name)):
        for partition in topics[name].partitions:
            if broker in partition.replicas:
                remaining.partitions.append(TopicPartition(name, partition.number))
                if all(node == broker for node in partition.isr):
                    remaining.only_copies.append(TopicPartition(name, partition.number))
    return remaining


def unregistering_broker(broker: int, remaining: RemainingReplicas | None) -> DestructiveStep:
    step = unregistering(f"broker {broker}")
    if remaining is None:
        unknown = "Its partitions could not be looked up: run `odradek cluster health` at a broker before you erase it."
        return step._replace(ended_protections=(unknown,))
    at_risk = set(remaining.only_copies)
    replicated = [partition for partition in remaining.partitions if partition not in at_risk]
    warnings = []
    if at_risk:
        warnings.append(
            f"It may have the only copy of {_named(remaining.only_copies)}, because no other replica is in sync. "
            "Do not erase its disk: these records are offline until you start it again."
        )
    if replicated:
        warnings.append(f"It {'also' if at_risk else 'still'} has a replica of {_named(replicated)}.")
    if warnings:
        warnings.append(f"`odradek cluster rebalance --remove-broker {broker} --execute` moves them to other brokers.")
    return step._replace(ended_protections=tuple(warnings))


def _named(partitions: list[TopicPartition]) -> str:
    return f"{plural(len(partitions), 'partition')} ({listed(partitions, NAMED_MAX)})"
