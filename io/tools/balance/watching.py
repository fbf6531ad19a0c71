"""This module watches reassignments: how far their copies are, why they stand still, and how they have ended."""

from collections.abc import Mapping, Sequence
from operator import attrgetter

from odradek.core.errors import ErrorCode
from odradek.io.base.runtime import monotonic
from odradek.io.base.text import lasting, sized
from odradek.io.client import Client, Cluster, TopicPartition
from odradek.io.client.admin.logs import replica_sizes
from odradek.io.client.admin.partitions import Move
from odradek.io.client.errors import ClientError, ServerError, is_denied

STALL_S = 25.0
"""Copies that have not grown for this long stand still. A throttle delays a fetch for at most 11 seconds."""
MEASURE_S = 2.0
"""The sizes of the copies are read at this interval."""


class CopyWatch:
    """The progress of some reassignments. `look` updates it, and raises `ClientError`."""

    def __init__(self, client: Client) -> None:
        self.obstacle = ""
        """Why a copy does not advance; empty if no such reason is known."""
        self._client = client
        self._sizes: dict[tuple[TopicPartition, int], int] = {}
        """The bytes of each new replica, by partition and broker."""
        self._free_bytes: dict[int, int] = {}
        self._moving_count = 0
        self._measured_at = self._advanced_at = self._unobstructed_at = monotonic()

    @property
    def copied_bytes(self) -> int:
        return sum(self._sizes.values())

    @property
    def obstructed_s(self) -> float:
        """For how long there has been an obstacle."""
        return monotonic() - self._unobstructed_at if self.obstacle else 0

    def look(self, moving: Mapping[TopicPartition, Move]) -> None:
        """`moving` has those of the reassignments that are still in progress."""
        cluster = self._client.metadata(sorted({partition.topic for partition in moving}))
        before = (dict(self._sizes), self._moving_count)
        self._moving_count = len(moving)
        if monotonic() - self._measured_at >= MEASURE_S:
            self._measure(moving, cluster)
        if (self._sizes, self._moving_count) != before:
            self._advanced_at = monotonic()
        self.obstacle = _outage(moving, cluster) or self._stall(moving)
        if not self.obstacle:
            self._unobstructed_at = monotonic()

    def _measure(self, moving: Mapping[TopicPartition, Move], cluster: Cluster) -> None:
        receivers = {node for move in moving.values() for node in move.adding} & cluster.nodes.keys()
        with self._client.deadline.within(STALL_S / 2):
            results = self._client.read_log_dirs(receivers)
        if any(map(is_denied, results.errors.values())):
            self._advanced_at = monotonic()  # Without the sizes, nothing shows a stall.
        sizes = replica_sizes(results.succeeded)
        for partition, move in moving.items():
            copies = sizes.get(partition, {})
            self._sizes |= {(partition, node): copies[node] for node in move.adding if node in copies}
        for node, directories in results.succeeded.items():
            self._free_bytes[node] = max((directory.usable for directory in directories), default=-1)
        self._measured_at = monotonic()

    def _stall(self, moving: Mapping[TopicPartition, Move]) -> str:
        if (still_s := monotonic() - self._advanced_at) < STALL_S:
            return ""
        partition, move = min(moving.items())
        if not move.adding:
            return f"{partition} has waited for {lasting(still_s)} until enough of its remaining brokers are in sync"
        node = min(move.adding, key=lambda node: self._sizes.get((partition, node), 0))
        free = f", which has {sized(self._free_bytes[node])} free," if self._free_bytes.get(node, -1) >= 0 else ""
        causes = "check its disk, its log, and that no throttle is below the traffic"
        return f"the copy of {partition} on broker {node}{free} has not grown for {lasting(still_s)} ({causes})"


def _outage(moving: Mapping[TopicPartition, Move], cluster: Cluster) -> str:
    for name, topic in cluster.topics.items():
        for state in topic.partitions:
            if (partition := TopicPartition(name, state.number)) in moving:
                down = [node for node in moving[partition].adding if node not in cluster.nodes]
                if down or state.leader < 0:
                    why = f"broker {down[0]} is down" if down else "it has no leader"
                    return f"{partition} cannot be copied because {why}"
    return ""


def verify(client: Client, targets: Mapping[TopicPartition, Sequence[int]]) -> None:
    """Raise `ClientError` unless the partitions have their target replicas, because a reassignment also ends when it is
    cancelled. A broker may learn the result a moment later, so the check is retried."""

    def attempt(pending: list[TopicPartition]) -> dict[TopicPartition, ClientError | None]:
        topics = client.cluster(sorted({partition.topic for partition in pending})).topics
        replicas = {
            TopicPartition(name, state.number): state.replicas for name in topics for state in topics[name].partitions
        }
        return {partition: _mismatch(partition, replicas.get(partition), targets[partition]) for partition in pending}

    client.retry_each(targets, attempt, topic_of=attrgetter("topic")).checked()


def _mismatch(partition: TopicPartition, replicas: tuple[int, ...] | None, target: Sequence[int]) -> ClientError | None:
    if replicas is None:
        return ServerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"partition {partition}")
    if replicas == tuple(target):
        return None
    error = ClientError(f"another command cancelled or changed the move of {partition}")
    error.retriable = True
    return error
