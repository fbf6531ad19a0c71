"""This module carries out a plan: it reassigns partitions in waves, throttles the copying, reports progress, and elects
the preferred leaders.

Invariant: all state is in the cluster, so this process may end at any moment, and another run continues.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from time import monotonic, sleep

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter
from odradek.io.base.text import sized
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.logs import log_dirs, replica_sizes
from odradek.io.client.admin.partitions import Move, Outcomes, elect, reassign, reassignments
from odradek.io.client.admin.throttles import throttle, throttled, unthrottle
from odradek.io.client.errors import ClientError
from odradek.io.tools.balance.model import Change

WAVE_MAX = 500
LOOK_S_FIRST, LOOK_S_MAX = 0.05, 2.0


def waves(changes: Sequence[Change], per_broker: int) -> Iterator[list[Change]]:
    """Split the changes into groups (waves) that are carried out one after the other. Within a wave, no broker sends or
    receives more than `per_broker` partitions."""
    while changes:
        busy: Counter[int] = Counter()
        wave: list[Change] = []
        later = []
        for change in changes:
            nodes = [change.load.replicas[0], *change.adding] if change.adding else []
            if len(wave) < WAVE_MAX and all(busy[node] < per_broker for node in nodes):
                busy.update(nodes)
                wave.append(change)
            else:
                later.append(change)
        yield wave
        changes = later


class Execution:
    """One run of reassignments. `rate` is the replication throttle in bytes per second, if any."""

    def __init__(self, client: Client, rate: int | None, status: Reporter) -> None:
        self._client = client
        self._rate = rate
        self._status = status

    def finish_running(self) -> None:
        """Wait for the reassignments that an earlier run left."""
        running = {partition: move.target for partition, move in reassignments(self._client).items()}
        if running:
            self._status.say(f"Waiting for {len(running)} reassignments that have begun.")
            self._throttle(running)
            self._wait(running, "", 0, 0)
            self._verify(running)

    def run(self, changes: Sequence[Change], per_broker: int, elections: bool = True) -> None:
        """Carry out the changes, and then remove the replication throttle. With `elections`, also elect the preferred
        leaders."""
        done, copied, total = 0, 0, sum(change.copied for change in changes)
        for wave in waves(changes, per_broker):
            existing = self._existing(wave)
            targets = {
                TopicPartition(*change.load[:2]): change.replicas for change in wave if change.load.topic in existing
            }
            self._throttle(targets)
            _require(reassign(self._client, targets), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            self._wait(targets, f"{done} of {len(changes)} partitions done, ", copied, total)
            self._verify(targets)
            done, copied = done + len(wave), copied + sum(change.copied for change in wave)
            self._status.say(f"{done} of {len(changes)} partitions done, {sized(copied)} of {sized(total)}.")
        if self._rate is not None:
            unthrottle(self._client, *throttled(self._client))
        for error in elect(self._client, None).values() if elections else ():
            if error is not None and error.code != ErrorCode.ELECTION_NOT_NEEDED:
                self._status.say(f"The preferred replica does not lead yet: {error}")

    def _existing(self, wave: Sequence[Change]) -> list[str]:
        topics = self._client.metadata(sorted({change.load.topic for change in wave})).topics
        return [name for name, topic in topics.items() if topic.partitions]

    def _throttle(self, targets: Mapping[TopicPartition, Sequence[int]]) -> None:
        if self._rate is not None:
            throttle(self._client, targets, self._rate)

    def _wait(self, targets: Mapping[TopicPartition, Sequence[int]], prefix: str, copied: int, total: int) -> None:
        pause, healthy_at = LOOK_S_FIRST, monotonic()
        begun: dict[TopicPartition, Move] = {}
        while moving := {
            partition: move for partition, move in reassignments(self._client).items() if partition in targets
        }:
            begun |= moving
            obstacle = self._obstacle(moving)
            if not obstacle:
                healthy_at = monotonic()
            elif monotonic() - healthy_at > self._client.patience_s:
                raise Failed(f"{obstacle}: run this command again when that is repaired, or use --cancel")
            if self._status.visible:
                amount = sized(copied + self._arrived(begun)) + (f" of {sized(total)}" if total else "")
                self._status.show(obstacle or f"{prefix}{len(moving)} being copied, {amount}")
            sleep(pause)
            pause = min(1.5 * pause, LOOK_S_MAX)
        self._status.show("")

    def _obstacle(self, moving: Mapping[TopicPartition, Move]) -> str:
        cluster = self._client.metadata(sorted({moved.topic for moved in moving}))
        for name, topic in cluster.topics.items():
            for state in topic.partitions:
                if (partition := TopicPartition(name, state.number)) in moving:
                    down = [node for node in moving[partition].adding if node not in cluster.nodes]
                    if down or state.leader < 0:
                        why = f"broker {down[0]} is down" if down else "it has no leader"
                        return f"{partition} cannot be copied because {why}"
        return ""

    def _arrived(self, moves: Mapping[TopicPartition, Move]) -> int:
        takers = {node for move in moves.values() for node in move.adding} & self._client.nodes().keys()
        sizes = replica_sizes(log_dirs(self._client, takers))
        return sum(sizes.get(partition, {}).get(node, 0) for partition, move in moves.items() for node in move.adding)

    def _verify(self, targets: Mapping[TopicPartition, tuple[int, ...]]) -> None:
        """Check that the partitions have their target replicas, because a reassignment also ends when it is cancelled.
        A broker may learn the result a moment later, so the check is retried."""

        def act() -> None:
            for name, topic in self._client.cluster(sorted({partition.topic for partition in targets})).topics.items():
                for state in topic.partitions:
                    if targets.get(TopicPartition(name, state.number), state.replicas) != state.replicas:
                        error = ClientError(f"another command cancelled or changed the move of {name}-{state.number}")
                        error.retriable = True
                        raise error

        self._client.retry(act)


def cancel(client: Client) -> int:
    """Cancel all reassignments and remove all throttles; returns the number of reassignments."""
    moving = reassignments(client)
    if moving:
        _require(reassign(client, dict.fromkeys(moving)), ErrorCode.NO_REASSIGNMENT_IN_PROGRESS)
    unthrottle(client, *throttled(client))
    return len(moving)


def _require(outcomes: Outcomes, harmless: ErrorCode) -> None:
    for error in outcomes.values():
        if error is not None and error.code != harmless:
            raise error
