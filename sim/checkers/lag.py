"""This checker verifies that records become durable in time, if their topic sets a bound.

The bound comes from `durability=interval` or from `flush.ms`. After a change to `durability=sync`, it is 0 for the
earlier records, and until they are synced the metadata must say that they are not (`UnsyncedIsListed`). The checker
only reads.

Invariant: a record is durable after the bound plus the time for the flush. A fault of the process or of its
disk begins that time again, and does not lengthen it afterwards.
"""

from collections import deque
from typing import Final

from odradek.core.controller.state import level
from odradek.core.log.config import NEVER, Durability
from odradek.core.log.partition.log import Log
from odradek.core.log.store import Store, partition_of
from odradek.core.types import MS, Instant, NodeId
from odradek.sim.checkers.changes import Changes
from odradek.sim.world import Violation
from odradek.sim.world.disturbances import NEVER_DISTURBED, Part
from odradek.sim.world.host import Host

FLUSHES: Final = 3
"""How many times the duration of the slowest sync is added to the time within which a record must become durable. This
covers a flush that was already running when the record's flush became due, and that flush itself; each syncs a journal
frame or the files."""

SLACK_MS: Final = 20


class Lags:
    """This class tracks when each log of one process reached which offset."""

    def __init__(self) -> None:
        self.written: dict[str, deque[tuple[int, Instant]]] = {}
        """For each log, the written offsets that are not durable yet, each with the time at which it was first seen."""
        self.due: Instant = 0
        """The time before which no log can exceed its bound unless it changes."""
        self.made_sync: list[Log] = []
        """The logs whose durability has changed to `sync` in the current step."""
        self._owed: dict[Log, tuple[int, Instant]] = {}
        """For each such log that still has to sync earlier records: their end offset, and the time of the change."""

    def stepped(self, host: Host, store: Store, changes: Changes) -> None:
        """Check that records have become durable in time, after the node on `host` has handled one event (a step).

        As a rule only the logs that the step may have changed (`changes`) are checked. All logs of `store` are checked
        once the time `due` has passed, because a record of an unchanged log may then be overdue.
        """
        if host.mono > self.due:
            logs, self.due = store.logs, NEVER * MS
        else:
            logs = {}
            for log in changes.logs_without_replica:
                if log.config.flush_ms < NEVER:
                    logs[log.name] = log
            for replica in changes.replicas:
                if replica.log.config.flush_ms < NEVER:
                    logs[replica.log.name] = replica.log
        if logs:
            self.check(logs, host.mono, host.timed_disk.slowest_without_faults + host.gather_ns, _calm_from(host))
        if self.made_sync or self._owed:
            self._check_owed_syncs(host, store)

    def _check_owed_syncs(self, host: Host, store: Store) -> None:
        """Check that a change to `durability=sync` is followed at once by a sync of the earlier records."""
        self._owed |= {log: (log.written, host.mono) for log in self.made_sync}
        self.made_sync.clear()
        bound = SLACK_MS * MS + FLUSHES * (host.timed_disk.slowest_without_faults + host.gather_ns)
        for log, (end, changed_at) in list(self._owed.items()):
            is_in_use = store.logs.get(log.name) is log and not log.quarantined
            if log.durable >= min(end, log.written) or log.config.durability is not Durability.SYNC or not is_in_use:
                del self._owed[log]
            elif _counts_as_synced(host, log):
                raise Violation("UnsyncedIsListed", f"{log.name} counts as synced up to {end}, not {log.durable}")
            elif host.mono - max(changed_at, _calm_from(host)) > bound:
                raise Violation(
                    "FlushedPrefixSurvives",
                    f"{log.name} has had durability=sync for {(host.mono - changed_at) // MS} ms, and is still synced"
                    f" only up to {log.durable} of the {end} records that it had before",
                )

    def check(self, logs: dict[str, Log], now: Instant, slowest: Instant, calm_from: Instant) -> None:
        """Check that the written records of these logs have become durable in time.

        `slowest` is the longest that a disk effect takes without a fault. The bound begins again at `calm_from`, from
        when the world has left the process and its disk alone.
        """
        for name, log in logs.items():
            if log.config.flush_ms >= NEVER or log.quarantined:
                continue
            if log.written <= log.durable and not self.written.get(name):
                continue
            marks = self.written.setdefault(name, deque())
            if log.written > log.durable and (not marks or marks[-1][0] < log.written):
                marks.append((log.written, now))
            while marks and marks[-1][0] > log.written:
                marks.pop()  # It was cut.
            while marks and marks[0][0] <= log.durable:
                marks.popleft()
            if not marks:
                continue
            bound = (log.config.flush_ms + SLACK_MS) * MS + FLUSHES * slowest
            self.due = min(self.due, marks[0][1] + bound)
            if now - max(marks[0][1], calm_from) > bound:
                raise Violation(
                    "IntervalKept",
                    f"{name} was written up to {marks[0][0]} {(now - marks[0][1]) // MS} ms ago and is durable up to"
                    f" {log.durable}; flush.ms is {log.config.flush_ms}, the disk took {slowest // MS} ms at most",
                )


def _counts_as_synced(host: Host, log: Log) -> bool:
    """Whether a node's metadata says that this replica would stay eligible, beside others, after a power cut."""
    assert host.node is not None
    broker, partition = host.node.broker, partition_of(log.name)
    image = broker.metadata.image
    own = image.brokers.get(NodeId(broker.config.node_id))
    if partition is None or own is None or (state := image.partition(partition)) is None or len(state.replicas) == 1:
        return False
    topic = broker.topics_by_id.get(partition.topic_id)
    is_sync = topic is not None and topic.config.durability == "sync"
    return is_sync and level.reached(image, level.UNSYNCED_TOPICS) and partition.topic_id not in own.unsynced_topics


def _calm_from(host: Host) -> Instant:
    """Return, on the process's monotonic clock, from when the world has left it and its disk alone. After a full disk,
    the node must first probe for space, and then repeat the frame of its journal."""
    assert host.node is not None
    disturbances, limits = host.world.disturbances, host.node.limits
    since = disturbances.left_alone_since([host.name], [Part.PROCESS, Part.DISK_SPEED, Part.DISK_SPACE])
    if disturbances.disturbed_until(host.name, [Part.DISK_SPACE]) != NEVER_DISTURBED:
        since += (limits.full_retry_ms + limits.certificate_ms) * MS + FLUSHES * host.timed_disk.slowest_without_faults
    return host.mono + since - host.world.now
