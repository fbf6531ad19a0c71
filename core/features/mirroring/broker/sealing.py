"""This module seals a mirrored log, which is a leader's part of a promotion.

The leader aborts the transactions that the source left open, and waits until no replica can undo that.

Invariant: a sealed log has no open transaction, and no state of a producer whose id this cluster issues. It is synced,
and every replica that may be elected ends where it ends: none has batches of an earlier leader beyond that.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.log.commit.commit import Committer
from odradek.core.log.producers.producer_txns import ALL_PRODUCERS, TxnMarker, marker_batch
from odradek.core.records.batch import parse, place
from odradek.core.replica.leader import Leader
from odradek.core.types import Now

ABORTS_PER_STEP: Final = 20


class LogSeal:
    """This is the work of one leader, in one leader epoch, to seal a mirrored log: to make it final before its topic is
    opened to producers. A sealed log has no open transaction, is synced, and is the same on every replica that may be
    elected."""

    __slots__ = ("_forgotten_in", "_shares_ids", "leader")

    def __init__(self, leader: Leader, shares_ids: bool) -> None:
        self.leader = leader
        self._shares_ids = shares_ids
        """Whether a copied producer id may also be issued by this cluster."""
        self._forgotten_in = -1
        """The value of `Log.generation` when this leader wrote the special marker that makes replicas forget all copied
        producers; -1 before that. The marker is written again if the generation has changed, because a full disk may
        have undone the append."""

    def advance(self, committer: Committer, now: Now, out: Out) -> bool:
        """Take the next steps of sealing: abort open transactions, forget copied producers, and request a sync. Returns
        whether the log is sealed."""
        leader, log = self.leader, self.leader.log
        if leader.failure is not None or leader.under_min_isr or not log.takes_batches:
            return False
        still_open = log.producers.txns.open
        for producer_id in list(islice(still_open, ABORTS_PER_STEP)):
            producer = log.producers.get(producer_id)
            assert producer is not None, "a producer with an open transaction is not forgotten"
            self._write(
                TxnMarker(producer_id, producer.epoch, commit=False, coordinator_epoch=producer.coordinator_epoch),
                now,
                out,
            )
            out.note("copied transaction aborted", topic=leader.name, log=log.name, producer=producer_id)
        if still_open:
            return False
        if self._shares_ids and self._forgotten_in != log.generation:
            self._forgotten_in = log.generation
            self._write(TxnMarker(ALL_PRODUCERS, 0, commit=False, coordinator_epoch=0), now, out)
            out.note("copied producers forgotten", topic=leader.name, log=log.name)
        if log.durable < log.written:
            committer.dirty[log.name] = log
        followers = () if leader.followers is None else leader.followers.awaited
        return leader.high_watermark == log.durable == log.end and all(
            follower.end == log.end for follower in followers
        )

    def _write(self, marker: TxnMarker, now: Now, out: Out) -> None:
        log, batch = self.leader.log, marker_batch(marker, now.wall)
        place(batch, log.end, self.leader.epoch)
        log.stage_unchanged(parse(batch), memoryview(batch), now, out)
        log.write_staged(out)
