"""The command `odradek txn` lists, describes and aborts transactions, and finds those that hang.

Its options include those of `kafka-transactions`.

Invariant: nothing but `abort` changes a transaction.
"""

import argparse
import sys
from collections.abc import Sequence
from contextlib import AbstractContextManager

from odradek.core.wire.schema import INT32_MAX, INT64_MAX
from odradek.io.base.errors import Usage
from odradek.io.base.runtime import time
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors, show_result, show_rows
from odradek.io.cli.shared.partition_filters import filtered_partitions
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, run, verbs
from odradek.io.client import Client, TopicPartition, missing
from odradek.io.client.admin import txns
from odradek.io.client.admin.groups import merged
from odradek.io.client.admin.notes import note_hidden_topics
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.tasks import together
from odradek.io.tools.destructive import steps

PROG = "odradek txn"
PRODUCER_FIELDS = ("topic", "partition", *txns.PartitionProducer._fields[1:])


def main(argv: list[str]) -> int:
    """Run `odradek txn …`; returns the exit code."""
    known = {
        "list": (listing, "list the transactional ids"),
        "describe": (describe, "show the state and the partitions of transactions"),
        "describe-producers": (describe_producers, "show the producers that partitions know"),
        "find-hanging": (find_hanging, "find open transactions that no coordinator will end"),
        "abort": (abort, "abort an open or a hanging transaction"),
    }
    return run(lambda rest: verbs(PROG, "Transactions, and what they keep consumers waiting for.", known, rest), argv)


def listing(argv: list[str]) -> int:
    """Run `odradek txn list`, which lists the transactional ids that pass the filters."""
    parser = Parser(
        f"{PROG} list",
        "List the transactional ids of the cluster.",
        f"examples:\n  {PROG} list\n  {PROG} list --state Ongoing --duration-filter 60000",
    )
    add = parser.add_argument
    add("--state", action="append", default=[], choices=txns.STATES, help="only ids in this state; may be repeated")
    add("--producer-id", action="append", default=[], type=int_range(0, INT64_MAX), metavar="N", help="only this one")
    add("--duration-filter", default=-1, type=int_range(0, INT64_MAX), metavar="MS", help="only if begun before that")
    add("--pattern", "--transactional-id-pattern", metavar="REGEX", help="only ids that match as a whole")
    args = _parse(parser, argv)
    with client(args) as connected:
        results = txns.transactions_by_broker(
            connected,
            states=args.state,
            producer_ids=args.producer_id,
            longer_than_ms=args.duration_filter,
            pattern=args.pattern,
            notes_hidden=True,
        )
    by_broker = results.available("the transactional ids of broker {}")
    _show(args, txns.ListedTransaction._fields, merged(by_broker.values()))
    return 0


def describe(argv: list[str]) -> int:
    """Run `odradek txn describe`, which shows the state of transactional ids."""
    parser = Parser(
        f"{PROG} describe",
        "Show the state of transactional ids, and the age and the partitions of their open transactions.",
        f"examples:\n  {PROG} describe billing-1\n  {PROG} describe billing-1 billing-2 -o json",
    )
    _id_options(parser)
    args = _parse(parser, argv)
    if not _ids(args):
        raise Usage(f"name a transactional id: `{PROG} list` shows them")
    rows, errors = [], []
    with client(args) as connected:
        for transaction in txns.describe_transactions(connected, _ids(args)).values():
            if isinstance(transaction, ServerError):
                errors.append(transaction)
                continue
            if isinstance(transaction, ClientError):
                raise transaction
            age = (
                max(0, _wall_ms() - transaction.started_ms)
                if transaction.partitions and transaction.started_ms is not None
                else None
            )
            rows.append((*transaction[:-1], age, [str(partition) for partition in transaction.partitions]))
    if rows:
        _show(args, (*txns.Transaction._fields[:-1], "duration_ms", "partitions"), rows)
    return show_errors(errors)


def describe_producers(argv: list[str]) -> int:
    """Run `odradek txn describe-producers`, which shows the producer state of partitions."""
    parser = Parser(
        f"{PROG} describe-producers",
        "Show the producers that partitions know.  START-OFFSET is where the open transaction of a producer begins.",
        f"examples:\n  {PROG} describe-producers --topic orders --partition 0",
    )
    _partition_options(parser)
    args = _parse(parser, argv)
    with client(args) as connected, _partitions(connected, args) as partitions:
        results = txns.producers_by_partition(connected, partitions)
    available = results.available("the producers of {}")
    if available or not results:
        producers = sorted(producer for of_partition in available.values() for producer in of_partition)
        _show(args, PRODUCER_FIELDS, [(*producer.place, *producer[1:]) for producer in producers])
    return 0


def find_hanging(argv: list[str]) -> int:
    """Run `odradek txn find-hanging`, which lists the open transactions that no coordinator will end."""
    parser = Parser(
        f"{PROG} find-hanging",
        "Find transactions that are open in a partition and unknown to their coordinator.  Consumers with "
        "read_committed cannot pass them.",
        f"examples:\n  {PROG} find-hanging\n  {PROG} find-hanging --topic orders --partition 0",
    )
    _partition_options(parser)
    add, number = parser.add_argument, int_range(0, INT32_MAX)
    add("--broker-id", type=number, metavar="N", help="only partitions with a replica on this broker")
    add("--max-transaction-timeout", type=number, metavar="MINUTES", help="only if the last record is older than that")
    args = _parse(parser, argv)
    with client(args) as connected, _partitions(connected, args, args.broker_id) as partitions:
        if args.topic is None:
            note_hidden_topics(connected)
        readable = txns.producers_by_partition(connected, partitions).available("the transactions in {}")
        hanging = txns.find_hanging(connected, readable)
    if args.max_transaction_timeout:
        hanging = [
            producer
            for producer in hanging
            if _wall_ms() - producer.last_timestamp_ms > args.max_transaction_timeout * 60_000
        ]
    if hanging:
        _show(args, PRODUCER_FIELDS, [(*producer.place, *producer[1:]) for producer in hanging])
    elif not missing.has_essential(missing.noted()):
        print("No transaction hangs.", file=sys.stderr)
    return 0


def abort(argv: list[str]) -> int:
    """Run `odradek txn abort`, which aborts the transactions of the named ids, or a hanging one that is given by its
    partition and start offset."""
    parser = Parser(
        f"{PROG} abort",
        "Abort the open transaction of an id and fence its producer; or abort a transaction that hangs in a partition.",
        f"examples:\n  {PROG} abort billing-1\n  {PROG} abort --topic orders --partition 0 --start-offset 4711",
    )
    _id_options(parser)
    _partition_options(parser)
    parser.add_argument("--start-offset", type=int_range(0, INT64_MAX), metavar="N", help="as find-hanging shows it")
    args = _parse(parser, argv)
    given = [option is not None for option in (args.topic, args.partition, args.start_offset)]
    if any(given) if _ids(args) else not all(given):
        raise Usage("name either a transactional id, or --topic, --partition and --start-offset")
    with client(args) as connected:
        outcomes = together(_ids(args), lambda name: txns.abort_transaction(connected, name))
        for name in outcomes.succeeded:
            announce(connected, steps.aborting_transaction(name))
            text = f"Aborted the transaction of {shown(name)}, and fenced its producer."
            show_result(args.output, text, transactional_id=name, result="aborted")
        if all(given):
            with _partitions(connected, args) as (partition,):
                hung = txns.abort_hanging(connected, partition, args.start_offset)
            announce(connected, steps.aborting_transaction(f"producer {hung.producer_id} in {hung.place}"))
            where = f"at offset {hung.start_offset} of {hung.place}"
            text = f"Aborted the transaction of producer {hung.producer_id} {where}."
            show_result(args.output, text, **hung.place._asdict(), producer_id=hung.producer_id, result="aborted")
    return show_errors(outcomes.errors.values())


def _id_options(parser: Parser) -> None:
    parser.add_argument("ids", nargs="*", metavar="ID")
    parser.add_argument("--transactional-id", action="append", default=[], metavar="ID", help="the same as ID")


def _ids(args: argparse.Namespace) -> list[str]:
    return list(dict.fromkeys([*args.ids, *args.transactional_id]))


def _partition_options(parser: Parser) -> None:
    parser.add_argument("-t", "--topic", help="the topic")
    parser.add_argument("-p", "--partition", type=int_range(0, INT32_MAX), metavar="N", help="one of its partitions")


def _partitions(
    connected: Client, args: argparse.Namespace, broker: int | None = None
) -> AbstractContextManager[list[TopicPartition]]:
    if args.topic is None and args.partition is not None:
        raise Usage("--partition needs --topic")
    return filtered_partitions(connected, args.topic, args.partition, broker)


def _parse(parser: Parser, argv: list[str]) -> argparse.Namespace:
    output_option(parser)
    add_cluster_options(parser)
    return parser.parse_args(argv)


def _show(args: argparse.Namespace, fields: Sequence[str], rows: Sequence[Sequence[object]]) -> None:
    show_rows(args.output, [field.upper().replace("_", "-") for field in fields], rows)


def _wall_ms() -> int:
    return int(time() * 1000)
