"""This module writes the marker of a transaction into a partition that this node leads.

Invariant: a marker is acknowledged when it is committed, and the offsets of its transaction are visible by then
(KAFKA-17507). If no other replica has it, it is also synced, whatever the topic's durability: the coordinator forgets
the transaction, so a lost marker would leave it open for ever.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.controller.state.names import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.schema import TxnPartition
from odradek.core.log.producers.producer_txns import TxnMarker, marker_batch
from odradek.core.log.producers.producers import check_marker
from odradek.core.records.batch import parse
from odradek.core.replica.leader import Leader, Wait, Waiter
from odradek.core.types import Now

if TYPE_CHECKING:
    from odradek.core.features.transactions.ports import TransactionServices


def write_marker(
    broker: TransactionServices,
    partition: TxnPartition,
    marker: TxnMarker,
    waiter: Waiter,
    number: int,
    now: Now,
    out: Out,
) -> None:
    """Append the marker. `waiter` gets the result under the index `number`; a rejection is reported at once."""
    try:
        leader = broker.leader_of(*partition)
        groups = GROUPS.of(broker).host_at(leader)
        if leader.name in (TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC):
            raise Refused(ErrorCode.INVALID_TOPIC_EXCEPTION)
        if leader.name == OFFSETS_TOPIC and (groups is None or groups.loading):
            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        if leader.log.mirrored:  # It has refused the transaction's records; those that it has are the source's.
            waiter.reached(number, out)
            return
        if leader.under_min_isr:
            raise Refused(ErrorCode.NOT_ENOUGH_REPLICAS)
        check_marker(marker, leader.log.producers.get(marker.producer_id))
        batch = marker_batch(marker, now.wall)
        upto = leader.log.append(memoryview(batch), parse(batch), leader.epoch, now, out).last + 1
    except Refused as refused:
        waiter.lost(number, refused.code, out)
        return

    leader.record_early_ack(upto)
    TRANSACTIONS.of(broker).verifications.marker_appended(leader, marker)
    if groups is not None:
        step = ShardOut()
        groups.shard.end_txn(marker.producer_id, marker.commit, now, step)
        groups.perform(step, now, out)

    leader.wait(-1, Wait(upto, MarkerCommit(broker, leader, Wait(upto, waiter, number)), number), out)


class MarkerCommit(NamedTuple):
    """A waiter for the commit of a marker (see `Waiter`), which passes the result on to `then`.

    If the leader is the only in-sync replica, the result first waits until the marker is synced.
    """

    broker: TransactionServices
    leader: Leader
    then: Wait

    def reached(self, index: int, out: Out) -> None:
        log = self.leader.log
        if log.durable >= self.then.upto or len(self.leader.isr) > 1:
            self.then.waiter.reached(index, out)
        else:
            self.leader.sync_waits.append(self.then)
            self.broker.store.committer.dirty[log.name] = log

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        self.then.waiter.lost(index, code, out)
