"""The group coordinator of this node: the shards of the partitions of `__consumer_offsets` that it leads.

Knows: how a group shard is made.  Does not know: the rules of groups.
"""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from odradek.core.coordinator.groups.config import GroupConfig
from odradek.core.coordinator.groups.room import Room
from odradek.core.coordinator.groups.routing import shard_of
from odradek.core.coordinator.host import ShardKind
from odradek.core.coordinator.hosts import ShardHosts
from odradek.core.coordinator.out import ShardOut
from odradek.core.machine import Out
from odradek.core.quorum.names import OFFSETS_TOPIC
from odradek.core.replica.leader import Leader
from odradek.core.types import Now

if TYPE_CHECKING:
    from odradek.core.broker import Broker
    from odradek.core.coordinator.groups.shard import Shard

GroupCoordinator = ShardHosts["Shard"]


def group_coordinator(broker: Broker, config: GroupConfig, rng: Random) -> GroupCoordinator:
    """The group coordinator of a node that leads nothing yet."""
    room = Room(broker.limits.group_bytes_total)

    def make(leader: Leader, rng: Random) -> Shard:
        from odradek.core.coordinator.groups.shard import Shard  # noqa: PLC0415 - start-up time

        return Shard(leader.partition.partition, config, broker.limits, rng, room)

    return ShardHosts(broker, ShardKind(OFFSETS_TOPIC, shard_of, make), rng, room)


def topic_deleted(coordinator: GroupCoordinator, name: str, now: Now, out: Out) -> None:
    """Delete every group's offsets of a deleted topic."""
    for host in coordinator.hosts.values():
        if host.shard.serving:
            step = ShardOut()
            host.shard.topic_deleted(name, now, step)
            host.perform(step, now, out)
