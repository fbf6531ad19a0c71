"""Periodic checks apply retention by time and by size to every log, and expire idle producers.

This module only schedules the checks.  The rules for what a log keeps are in `log.partition.retention`.

Invariant: nothing above the high watermark is removed (KAFKA-5634).
"""

from odradek.core.base.machine import Out
from odradek.core.base.notes import EMPTIED_BY_RETENTION
from odradek.core.base.work import Sweep
from odradek.core.maintenance import retention_notes
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.replica.ports import ReplicaServices
from odradek.core.types import MS, Now, TopicPartition

LOG_WORK, EFFECT_WORK = 2, 20


class Retention:
    """This timer applies retention to the log of every replica, every `log.retention.check.interval.ms`."""

    __slots__ = ("_broker",)

    def __init__(self, broker: ReplicaServices) -> None:
        self._broker = broker

    def begin(self, now: Now) -> None:
        """Schedule the first check of retention, and that of idle producers. A check of retention also forgets idle
        producers, so they get a timer of their own only if their interval is the shorter one."""
        config = self._broker.config
        self._schedule(now)
        if config.producer_id_expiration_check_interval_ms < config.log_retention_check_interval_ms:
            ProducerExpiry(self._broker).schedule(now)

    def _schedule(self, now: Now) -> None:
        self._broker.timers.set(self, now.mono + self._broker.config.log_retention_check_interval_ms * MS)

    def expire(self, now: Now, out: Out) -> None:
        """Apply retention to every replica's log, spread over several turns if necessary."""
        scheduler = self._broker.scheduler
        sweep = Sweep(scheduler, self._broker.replicas.by_partition, self._visit, lambda now, out: self._schedule(now))
        scheduler.run(self, sweep, now, out)

    def _visit(self, partition: TopicPartition, now: Now, out: Out) -> int:
        replica, effects = self._broker.replicas.by_partition.get(partition), len(out.effects)
        if replica is not None:
            retain(replica, now, out)
        return LOG_WORK + EFFECT_WORK * (len(out.effects) - effects)


class ProducerExpiry:
    """This timer removes idle producers from every log, every `producer.id.expiration.check.interval.ms`."""

    __slots__ = ("_broker",)

    def __init__(self, broker: ReplicaServices) -> None:
        self._broker = broker

    def schedule(self, now: Now) -> None:
        """Schedule the next check."""
        self._broker.timers.set(self, now.mono + self._broker.config.producer_id_expiration_check_interval_ms * MS)

    def expire(self, now: Now, out: Out) -> None:
        """Expire the idle producers of every replica, spread over several turns if necessary."""
        scheduler = self._broker.scheduler
        sweep = Sweep(scheduler, self._broker.replicas.by_partition, self._visit, lambda now, out: self.schedule(now))
        scheduler.run(self, sweep, now, out)

    def _visit(self, partition: TopicPartition, now: Now, out: Out) -> int:
        replica = self._broker.replicas.by_partition.get(partition)
        if replica is None or replica.failure is not None or replica.log.quarantined or replica.log.closed:
            return LOG_WORK
        if not now.may_expire:
            return LOG_WORK
        log = replica.log
        return LOG_WORK + log.producers.expire(now.wall - log.config.producer_expiration_ms)


def retain(replica: Leader | Follower, now: Now, out: Out) -> None:
    """Apply retention to one log, and notify its readers if the log start offset has moved."""
    if replica.failure is None:
        start = replica.log.start
        expired = retention_notes.expired_on_arrival(replica)
        replica.log.retain(now, replica.high_watermark, out)
        retention_notes.note_if_blocked(replica, now)
        if replica.log.start != start:
            retention_notes.note_deleted(replica, expired, start, now)
            replica.poke(out)
            if replica.log.earliest >= replica.log.end:
                log_emptied(replica, start, out)


def log_emptied(replica: Leader | Follower, first: int, out: Out) -> None:
    """Log that retention has left a replica without records. `first` is the offset at which its log began."""
    out.note(
        EMPTIED_BY_RETENTION,
        level="warning",
        topic=replica.name,
        partition=replica.partition.partition,
        first=first,
        last=replica.log.end - 1,
        retention_ms=replica.log.config.retention_ms,
        retention_bytes=replica.log.config.retention_bytes,
    )
