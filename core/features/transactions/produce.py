"""This module handles a Produce that has a transactional id.

Its batches are appended only when the transaction coordinator has their partitions in the transaction.  This check is
called verification (`verification.py`).  After it, `requests/produce/general.py` appends the batches as usual.

Invariant: a later batch is never appended in place of a first batch that has to be sent again (KAFKA-14904).
"""

from __future__ import annotations

from functools import partial
from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.verification import TxnVerification
from odradek.core.kernel.broker import Broker
from odradek.core.records.batch import HEADER_BYTES, Header, parse
from odradek.core.replica.leader import Leader
from odradek.core.requests.produce import general as produce
from odradek.core.types import NO_EPOCH, NO_PRODUCER, Now
from odradek.core.wire.produce import ProduceRequest

ADDS_SINCE: Final = 12

RETRIABLE_ERROR: Final = ErrorCode.NOT_ENOUGH_REPLICAS
"""The error for a batch whose transaction cannot be verified now. Every client retries this error of Produce; not all
retry the errors of coordinators."""


def serve(broker: Broker, call: Call[ProduceRequest], now: Now, out: Out) -> None:
    """Handle a Produce request (key 0) that has a transactional id."""
    body = call.body
    leaders: list[Leader] = []
    producer = (NO_PRODUCER, NO_EPOCH)
    for data in body.topic_data:
        topic = broker.topic_of(data.name, data.topic_id, call.version >= produce.TOPIC_IDS_SINCE)
        if topic is None or topic.internal:
            continue
        for part in data.partition_data:
            leader, batch = broker.local_leader(topic.name, part.index), part.records
            if leader is None or batch is None or isinstance(batch, tuple) or len(batch) < HEADER_BYTES:
                continue
            header = parse(batch)
            if header.is_transactional:
                producer = (header.producer_id, header.producer_epoch)
                leaders.append(leader)
    # A call without a transactional batch has no producer whose connections could be compared.
    verification = TxnVerification(
        broker,
        call,
        body.transactional_id or "",
        producer,
        call.version >= ADDS_SINCE or not leaders,
        partial(_verified, broker),
    )
    TRANSACTIONS.of(broker).verifications.begin(verification, leaders, now, out)


def _verified(broker: Broker, verification: TxnVerification[ProduceRequest], now: Now, out: Out) -> None:
    produce.serve(broker, verification.call, now, out, VerifiedBatches(verification))


class VerifiedBatches(NamedTuple):
    """Checks each batch of a transactional Produce against the coordinator's verification of its partitions (see
    `TxnGuard`).

    A long request pauses while other clients are served. A transaction marker that is written meanwhile invalidates the
    verification, so markers are watched for during the pause.
    """

    verification: TxnVerification

    def check(self, leader: Leader, header: Header) -> None:
        _guard(self.verification, leader, header)

    def pause(self) -> None:
        TRANSACTIONS.of(self.verification.broker).verifications.watch(self.verification)

    def end(self) -> None:
        TRANSACTIONS.of(self.verification.broker).verifications.unwatch(self.verification)


def _guard(verification: TxnVerification, leader: Leader, header: Header) -> None:
    """Raise `Refused` unless this transactional batch may be appended now."""
    producer = (header.producer_id, header.producer_epoch)
    if leader in verification.codes and producer != (verification.producer_id, verification.epoch):
        raise Refused(ErrorCode.INVALID_PRODUCER_ID_MAPPING, "the batches of one request have different producers")
    abortable = verification.call.version >= produce.ABORTABLE_SINCE
    if header.producer_id in leader.log.producers.table:
        verification.check(leader, RETRIABLE_ERROR, abortable)
        return

    # The log would take any sequence from a producer that it does not know.
    rejected_sequences, key = (
        TRANSACTIONS.of(verification.broker).verifications.rejected_sequences,
        (leader.log.name, *producer),
    )
    first = (
        0
        if verification.adds_partitions
        else min(header.base_sequence, rejected_sequences.get(key, header.base_sequence))
    )
    rejected_sequences[key] = first
    if len(rejected_sequences) > verification.broker.limits.txn_senders_max:
        rejected_sequences.popitem(last=False)
    verification.check(leader, RETRIABLE_ERROR, abortable)
    if header.base_sequence != first:
        raise Refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, f"sequence {header.base_sequence}, expected {first}")
    del rejected_sequences[key]
