"""This module carries out a plan: it reassigns partitions in waves, throttles the copying, reports progress, and elects
the preferred leaders.

Invariant: all state is in the cluster, so this process may end at any moment, and another run continues.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter
from odradek.io.base.runtime import monotonic
from odradek.io.base.text import sized
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.partitions import elect, reassign, reassignments
from odradek.io.client.admin.throttles import throttled, unthrottle
from odradek.io.client.coverage import Coverage, Vanished, vanished_among
from odradek.io.client.tasks import sleep
from odradek.io.tools.balance.cancelling import Cancellation, cancel_reassignments
from odradek.io.tools.balance.model import Change
from odradek.io.tools.balance.throttling import Throttle
from odradek.io.tools.balance.watching import CopyWatch, verify

WAVE_MAX = 500
REPORT_S = 30.0
"""Without a terminal, a wait is reported at this interval."""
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
        self._throttle = Throttle(client, rate, status)

    def finish_running(self) -> None:
        """Wait for the reassignments that an earlier run left."""
        running = {partition: move.target for partition, move in reassignments(self._client).items()}
        if running:
            self._status.say(f"Waiting for {len(running)} reassignments that have begun.")
            with self._coverage(partition.topic for partition in running):
                self._throttle.apply(running)
                self._wait(running, "", 0, 0)
                verify(self._client, running)
            self._release_throttle()

    def run(self, changes: Sequence[Change], per_broker: int, elections: bool = True) -> list[Vanished]:
        """Carry out the changes, and then remove the replication throttle. With `elections`, also elect the preferred
        leaders. Returns the topics that were left out because they have vanished."""
        with self._coverage(change.load.topic for change in changes) as coverage:
            self._move(changes, per_broker)
            coverage.remaining()
        if not changes:  # An earlier run may have been killed after its last move.
            self._release_throttle()
        for error in elect(self._client, None, may_put_off=True).values() if elections else ():
            if error is not None and error.code != ErrorCode.ELECTION_NOT_NEEDED:
                self._status.say(f"The preferred replica does not lead yet: {error}")
        return list(coverage.vanished.values())

    def _coverage(self, topics: Iterable[str]) -> Coverage:
        return Coverage(self._client, topics, lambda vanished: self._status.warn_harmless(f"Warning: {vanished}"))

    def _move(self, changes: Sequence[Change], per_broker: int) -> None:
        done, copied, total = 0, 0, sum(change.copied for change in changes)
        for wave in waves(changes, per_broker):
            vanished = vanished_among(self._client, (change.load.topic for change in wave))
            targets = {
                TopicPartition(*change.load[:2]): change.replicas
                for change in wave
                if change.load.topic not in vanished
            }
            self._throttle.apply(targets)
            reassign(self._client, targets).checked()
            self._wait(targets, f"{done} of {len(changes)} partitions done, ", copied, total)
            verify(self._client, targets)
            self._release_throttle()
            done, copied = done + len(wave), copied + sum(change.copied for change in wave)
            self._status.say(f"{done} of {len(changes)} partitions done, {sized(copied)} of {sized(total)}.")

    def _release_throttle(self) -> None:
        if self._rate is not None:
            self._throttle.release()

    def _wait(self, targets: Mapping[TopicPartition, Sequence[int]], prefix: str, copied: int, total: int) -> None:
        pause = LOOK_S_FIRST
        reported_at = monotonic()
        watch = CopyWatch(self._client)
        while moving := {at: move for at, move in reassignments(self._client).items() if at in targets}:
            watch.look(moving)
            if watch.obstructed_s > self._client.patience_s:
                advice = "run this command again when that is repaired, or use `odradek cluster rebalance --cancel`"
                raise Failed(f"{watch.obstacle}: {advice}")
            amount = sized(copied + watch.copied_bytes) + (f" of {sized(total)}" if total else "")
            line = watch.obstacle or f"{prefix}{len(moving)} being copied, {amount}"
            self._status.show(line)
            if not self._status.visible and monotonic() - reported_at >= REPORT_S:
                reported_at = monotonic()
                self._status.warn_harmless(f"Waiting: {line}.")
            sleep(pause)
            pause = min(1.5 * pause, LOOK_S_MAX)
        self._status.show("")


def cancel(client: Client, reporter: Reporter) -> Cancellation:
    """Cancel all reassignments that can be cancelled without a loss. Unless one goes on, remove all throttles."""
    cancellation = cancel_reassignments(client, None)
    for partition, error in cancellation.outcomes.errors.items():
        has_ended = error.code in (ErrorCode.NO_REASSIGNMENT_IN_PROGRESS, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if not has_ended and partition not in cancellation.left_out:
            raise error
    Throttle(client, None, reporter).release()  # This also reaches the brokers that are down.
    if not cancellation.left_out:
        unthrottle(client, *throttled(client))
    return cancellation
