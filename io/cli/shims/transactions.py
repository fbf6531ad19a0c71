"""This shim implements `kafka-transactions.sh` (KIP-664). Its columns are padded, and each ends with a tab."""

import argparse
import sys
from collections.abc import Iterable, Sequence
from time import time

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.cli.places import places_named
from odradek.io.cli.shims.options import INT, LONG, VERSION_TEXT, Options, all_topics, connect, joined, required
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.txns import (
    abort_hanging,
    describe_producers,
    describe_transaction,
    fence_producer,
    find_hanging,
    list_transactions,
)
from odradek.io.client.errors import ServerError


def main(argv: list[str]) -> None:
    verbs = {
        "list": _list,
        "describe": _describe,
        "describe-producers": _producers,
        "find-hanging": _hanging,
        "abort": _abort,
        "forceTerminateTransaction": _terminate,
    }
    options = Options("kafka-transactions", "Show transactions, and abort hanging ones.")
    options.verbs(verbs)
    options.add_argument("-v", action="version", version=VERSION_TEXT, help=argparse.SUPPRESS)
    options.values("transactional-id transactionalId transactional-id-pattern topic")
    options.values("partition broker-id max-transaction-timeout", INT)
    options.values("start-offset producer-id producer-epoch coordinator-epoch", LONG)
    options.values("duration-filter", LONG, -1)
    chosen = options.parse_args(argv)
    with connect(chosen) as client:
        verbs[chosen.verb](client, chosen)


def _table(head: str, rows: Iterable[Sequence[object]]) -> None:
    lines = [head.split(), *([shown(str(cell)) for cell in row] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        print("".join(f"{cell:<{width}}\t" for cell, width in zip(line, widths, strict=True)))


def _place(client: Client, chosen: argparse.Namespace) -> TopicPartition:
    return places_named(client, [f"{required(chosen, 'topic')}:{required(chosen, 'partition')}"])[0]


def _list(client: Client, chosen: argparse.Namespace) -> None:
    found = list_transactions(client, longer_than_ms=chosen.duration_filter, pattern=chosen.transactional_id_pattern)
    _table("TransactionalId Coordinator ProducerId TransactionState", found)


def _describe(client: Client, chosen: argparse.Namespace) -> None:
    transaction = describe_transaction(client, required(chosen, "transactional-id"))
    node = next((node for node, address in client.nodes().items() if str(address) == transaction.coordinator), -1)
    duration = None if transaction.started_ms is None else int(time() * 1000) - transaction.started_ms
    who = node, transaction.transactional_id, transaction.producer_id, transaction.producer_epoch
    _table(
        "CoordinatorId TransactionalId ProducerId ProducerEpoch TransactionState TransactionTimeoutMs "
        "CurrentTransactionStartTimeMs TransactionDurationMs TopicPartitions",
        [
            (
                *who,
                transaction.state,
                transaction.timeout_ms,
                transaction.started_ms,
                duration,
                joined(transaction.partitions),
            )
        ],
    )


def _producers(client: Client, chosen: argparse.Namespace) -> None:
    head = "ProducerId ProducerEpoch LatestCoordinatorEpoch LastSequence LastTimestamp CurrentTransactionStartOffset"
    _table(head, [producer[1:] for producer in describe_producers(client, [_place(client, chosen)])])


def _hanging(client: Client, chosen: argparse.Namespace) -> None:
    """The coordinators tell whether a transaction hangs, so --max-transaction-timeout is not needed."""
    partitions = [
        TopicPartition(name, partition.number)
        for name, topic in (client.topics([chosen.topic]) if chosen.topic else all_topics(client)).items()
        for partition in topic.partitions
        if chosen.partition in (None, partition.number) and chosen.broker_id in (None, *partition.replicas)
    ]
    now_ms = int(time() * 1000)
    rows = [
        (
            *producer.place,
            *producer[1:4],
            producer.start_offset,
            producer.last_timestamp_ms,
            (now_ms - producer.last_timestamp_ms) // 60_000,
        )
        for producer in find_hanging(client, partitions)
    ]
    _table("Topic Partition ProducerId ProducerEpoch CoordinatorEpoch StartOffset LastTimestamp Duration(min)", rows)


def _abort(client: Client, chosen: argparse.Namespace) -> None:
    """The leader knows the epoch of the coordinator, so --coordinator-epoch is not needed."""
    partition, start = _place(client, chosen), chosen.start_offset
    if start is None and chosen.producer_id is not None:
        who = chosen.producer_id, required(chosen, "producer-epoch")
        found = [
            producer
            for producer in describe_producers(client, [partition])
            if (producer.producer_id, producer.producer_epoch) == who
        ]
        if not found or found[0].start_offset is None:
            raise Failed(f"producer {who[0]} with the epoch {who[1]} has no open transaction in {partition}")
        start = found[0].start_offset
    abort_hanging(client, partition, required(chosen, "start-offset") if start is None else start)


def _terminate(client: Client, chosen: argparse.Namespace) -> None:
    """As in Kafka, an unknown id is no failure."""
    try:
        fence_producer(client, chosen.transactional_id or required(chosen, "transactionalId"))
    except ServerError as error:
        if error.code != ErrorCode.TRANSACTIONAL_ID_NOT_FOUND:
            raise
        print(f"WARN {error}", file=sys.stderr)
