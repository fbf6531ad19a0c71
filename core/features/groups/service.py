"""This module creates the group coordinator of a node, which has one shard for each partition of `__consumer_offsets`
that the node leads."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.coordinator.host import ShardKind
from odradek.core.coordinator.hosts import ShardHosts
from odradek.core.coordinator.routing import shard_of
from odradek.core.features.groups.config import GroupConfig
from odradek.core.features.groups.memory_budget import Room
from odradek.core.quorum.names import OFFSETS_TOPIC
from odradek.core.replica.leader import Leader
from odradek.core.types import Now

if TYPE_CHECKING:
    from odradek.core.features.groups.shard import Shard
    from odradek.core.kernel.broker import Broker

GroupCoordinator = ShardHosts["Shard"]

CHECKPOINT_KEY: Final = b"\0\1" + b"\0\0" + b"\0\0" + b"\0\0\0\0"
"""The record key of checkpoints: the key of a committed offset for the topic with the empty name, which cannot
exist."""


def group_coordinator(broker: Broker, config: GroupConfig, rng: Random) -> GroupCoordinator:
    """The group coordinator of a node that leads nothing yet."""
    room = Room(broker.limits.group_bytes_total)
    cluster = None

    def make(leader: Leader, rng: Random) -> Shard:
        from odradek.core.features.groups.cluster_view import ClusterView  # noqa: PLC0415 - start-up time
        from odradek.core.features.groups.shard import Shard  # noqa: PLC0415 - start-up time

        nonlocal cluster
        cluster = cluster or ClusterView(broker.metadata.image, lambda: broker.config, broker.authorizer)
        return Shard(leader.partition.partition, config, broker.limits, rng, room, leader.high, cluster)

    return ShardHosts(broker, ShardKind(OFFSETS_TOPIC, shard_of, make, CHECKPOINT_KEY), rng, room)


def topic_deleted(coordinator: GroupCoordinator, name: str, now: Now, out: Out) -> None:
    """Delete every group's offsets of a deleted topic."""
    for host in coordinator.hosts.values():
        host.shard.topic_deleted(name, now)
        host.expire(now, out)
