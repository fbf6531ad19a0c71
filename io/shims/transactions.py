"""This shim implements `kafka-transactions.sh` (KIP-664). Its columns are padded, and each ends with a tab."""

import argparse
import sys
from collections.abc import Iterable, Sequence

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.base.runtime import time
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.partition_filters import filtered_partitions
from odradek.io.cli.shared.places import partitions_named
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
from odradek.io.shims.options import INT, LONG, VERSION_TEXT, Options, connect, joined, required
from odradek.io.tools.destructive import steps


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
    args = options.parse_args(argv)
    with connect(args) as client:
        verbs[args.verb](client, args)


def _table(head: str, rows: Iterable[Sequence[object]]) -> None:
    lines = [head.split(), *([shown(str(cell)) for cell in row] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        print("".join(f"{cell:<{width}}\t" for cell, width in zip(line, widths, strict=True)))


def _partition(client: Client, args: argparse.Namespace) -> TopicPartition:
    return partitions_named(client, [f"{required(args, 'topic')}:{required(args, 'partition')}"])[0]


def _list(client: Client, args: argparse.Namespace) -> None:
    transactions = list_transactions(client, longer_than_ms=args.duration_filter, pattern=args.transactional_id_pattern)
    _table("TransactionalId Coordinator ProducerId TransactionState", transactions)


def _describe(client: Client, args: argparse.Namespace) -> None:
    transaction = describe_transaction(client, required(args, "transactional-id"))
    node = next((node for node, address in client.nodes().items() if str(address) == transaction.coordinator), -1)
    duration = None if transaction.started_ms is None else int(time() * 1000) - transaction.started_ms
    identity = node, transaction.transactional_id, transaction.producer_id, transaction.producer_epoch
    _table(
        "CoordinatorId TransactionalId ProducerId ProducerEpoch TransactionState TransactionTimeoutMs "
        "CurrentTransactionStartTimeMs TransactionDurationMs TopicPartitions",
        [
            (
                *identity,
                transaction.state,
                transaction.timeout_ms,
                transaction.started_ms,
                duration,
                joined(transaction.partitions),
            )
        ],
    )


def _producers(client: Client, args: argparse.Namespace) -> None:
    head = "ProducerId ProducerEpoch LatestCoordinatorEpoch LastSequence LastTimestamp CurrentTransactionStartOffset"
    _table(head, [producer[1:] for producer in describe_producers(client, [_partition(client, args)])])


def _hanging(client: Client, args: argparse.Namespace) -> None:
    """Print the hanging transactions. They are found by checking with the coordinators rather than by their age, so the
    option --max-transaction-timeout is not needed."""
    with filtered_partitions(client, args.topic or None, args.partition, args.broker_id) as partitions:
        hanging = find_hanging(client, partitions)
    now_ms = int(time() * 1000)
    rows = [
        (
            *producer.place,
            *producer[1:4],
            producer.start_offset,
            producer.last_timestamp_ms,
            (now_ms - producer.last_timestamp_ms) // 60_000,
        )
        for producer in hanging
    ]
    _table("Topic Partition ProducerId ProducerEpoch CoordinatorEpoch StartOffset LastTimestamp Duration(min)", rows)


def _abort(client: Client, args: argparse.Namespace) -> None:
    """Abort a hanging transaction, given by its start offset or its producer. The leader knows the coordinator's epoch,
    so --coordinator-epoch is not needed."""
    partition, start = _partition(client, args), args.start_offset
    if start is None and args.producer_id is not None:
        identity = args.producer_id, required(args, "producer-epoch")
        producers = [
            producer
            for producer in describe_producers(client, [partition])
            if (producer.producer_id, producer.producer_epoch) == identity
        ]
        if not producers or producers[0].start_offset is None:
            raise Failed(f"producer {identity[0]} with the epoch {identity[1]} has no open transaction in {partition}")
        start = producers[0].start_offset
    hung = abort_hanging(client, partition, required(args, "start-offset") if start is None else start)
    announce(client, steps.aborting_transaction(f"producer {hung.producer_id} in {partition}"))


def _terminate(client: Client, args: argparse.Namespace) -> None:
    """Fence the producer of a transactional id. As in Kafka, an unknown id is no failure."""
    name = args.transactional_id or required(args, "transactionalId")
    try:
        fence_producer(client, name)
        announce(client, steps.aborting_transaction(name))
    except ServerError as error:
        if error.code != ErrorCode.TRANSACTIONAL_ID_NOT_FOUND:
            raise
        print(f"WARN {error}", file=sys.stderr)
