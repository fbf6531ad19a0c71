"""This module completes the producer state of a log from the snapshot at its tiered end.

After a reset, a deep truncation or a crash, a log may be unable to rebuild the state of the producers whose records are
only in the store. Its producers are then marked `partial` until the snapshot has been added in the background.

Invariant: a log that is not `partial` recognises every retry that it would if it had all records on its disk.
"""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.work import Sweep
from odradek.core.features.tiering.caching.pages import TierPages
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import Awaited, continues
from odradek.core.log.producers.producer_table import ProducerTable
from odradek.core.replica.leader import Leader
from odradek.core.types import Now

PRODUCER_WORK = 8


class PendingProducerLoad(NamedTuple):
    """A pending attempt to give one log the state of the producers whose records are only in the object store. It
    serves as a timer and as an `ObjectWaiter`."""

    producer_loader: ProducerStateLoader
    log: Log

    def expire(self, now: Now, out: Out) -> None:
        """Try to add the uploaded producer snapshot to the log's producer state."""
        self.producer_loader.load(self.log, now, out)

    def arrived(self, now: Now, out: Out) -> None:
        """Try again, because a download has ended."""
        self.expire(now, out)


class ProducerStateLoader:
    """Adds the state of producers whose records are only in the object store to the logs that lack it, so that their
    retries are recognised."""

    __slots__ = (
        "_broker",
        "_pages",
    )

    def __init__(self, broker: TieringServices, pages: TierPages) -> None:
        self._broker = broker
        self._pages = pages

    def want(self, log: Log) -> None:
        """Schedule `load` for the node's next wake-up, if the log's producer state is incomplete."""
        if log.producers.partial:
            self._broker.timers.set(PendingProducerLoad(self, log), 0)

    def load(self, log: Log, now: Now, out: Out) -> None:
        """Merge the producer snapshot that was uploaded with the log's last remote segment into the log's producer
        state. After a failure, the caller must call this again."""
        broker, tier = self._broker, log.tier
        replica = broker.replicas.by_log.get(log.name)
        if replica is None or replica.log is not log or log in broker.scheduler.lanes or not self._is_open(log):
            return
        table = ProducerTable()
        if tier is not None and log.earliest < log.start:
            if not continues(log, tier):
                return
            try:
                table = self._pages.producers(tier)
            except Awaited as awaited:
                if not awaited.download.failure:
                    awaited.wait(PendingProducerLoad(self, log))
                if not (awaited.download.broken and isinstance(replica, Leader)):
                    return
                out.note("uploaded producers are lost, their retries are not recognised", level="error", log=log.name)
        visit, then = partial(self._adopt, log, log.generation, table), partial(self._loaded, log, log.generation)
        broker.scheduler.run(log, Sweep(broker.scheduler, table, visit, then), now, out)

    def _is_open(self, log: Log) -> bool:
        return log.producers.partial and log.rebuild is None and not log.quarantined and not log.closed

    def _adopt(self, log: Log, generation: int, table: ProducerTable, producer_id: int, now: Now, out: Out) -> int:
        state = table[producer_id]
        expired = now.may_expire and state.timestamp < now.wall - log.config.producer_expiration_ms
        if log.generation == generation and log.producers.partial and not expired:
            log.producers.adopt(producer_id, state)
        return PRODUCER_WORK

    def _loaded(self, log: Log, generation: int, now: Now, out: Out) -> None:
        if log.generation == generation and self._is_open(log) and self._broker.store.logs.get(log.name) is log:
            log.producers.partial = False
            log.committer.recorder.describe_again(log, now)
            out.note("producers completed from the bucket", level="debug", log=log.name)
