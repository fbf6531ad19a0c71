"""This module keeps the shards of one kind of coordinator on this node, and finds the shard that owns a key.

There is one shard for each partition of the coordinator's internal topic that the node leads.

Invariant: a shard belongs to one leader epoch of its partition.
"""

from __future__ import annotations

from random import Random

from odradek.core.base.machine import Out
from odradek.core.coordinator.host import HostedShard, ShardHost, ShardKind
from odradek.core.coordinator.ports import CoordinatorServices
from odradek.core.errors import ErrorCode, Refused
from odradek.core.replica.leader import Leader
from odradek.core.types import Now


class ShardHosts[S: HostedShard]:
    """One coordinator of this node: the hosts of all its shards."""

    __slots__ = ("_broker", "_rng", "hosts", "kind")

    def __init__(self, broker: CoordinatorServices, kind: ShardKind[S], rng: Random) -> None:
        self._broker = broker
        self._rng = rng
        self.kind = kind
        self.hosts: dict[int, ShardHost[S]] = {}
        """The host of each shard, by partition number."""

    def on_election(self, leader: Leader, now: Now, out: Out) -> None:
        """This node now leads a partition of the topic, or leads it in a new epoch: load its shard."""
        index = leader.partition.partition
        self.on_resignation(index, now, out)
        host = self.hosts[index] = ShardHost(self._broker, leader, self.kind, Random(self._rng.getrandbits(64)))
        host.load(now, out)

    def on_resignation(self, index: int, now: Now, out: Out) -> None:
        """Close the shard of a partition that this node no longer leads, or that was deleted."""
        host = self.hosts.pop(index, None)
        if host is not None:
            host.close(ErrorCode.NOT_COORDINATOR, now, out)

    def host_of(self, key: str) -> ShardHost[S]:
        """Return the host of the shard that owns a group id or a transactional id. While it is loading, the shard
        itself responds with an error.

        Raises `Refused`: COORDINATOR_NOT_AVAILABLE (no topic yet, or its log has failed) or NOT_COORDINATOR.
        """
        topic = self._broker.topics.get(self.kind.topic)
        if topic is None:
            raise Refused(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        host = self.hosts.get(self.kind.shard_of(key, len(topic.leaders)))
        if host is None:
            raise Refused(ErrorCode.NOT_COORDINATOR)
        if host.leader.failure is not None:
            raise Refused(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        return host

    def host_at(self, leader: Leader) -> ShardHost[S] | None:
        """Return the host of the leader's shard, or None if the partition belongs to another topic or its shard is not
        open yet."""
        host = self.hosts.get(leader.partition.partition)
        return host if host is not None and host.leader is leader else None
