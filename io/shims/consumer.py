"""This shim implements `kafka-console-consumer.sh`."""

import argparse
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from odradek.io.base.errors import Usage
from odradek.io.base.runtime import monotonic
from odradek.io.cli.records.consume import EVERYTHING, ISOLATION
from odradek.io.cli.records.consume_in_group import read_as_member
from odradek.io.cli.records.consuming import Order, Output, one_by_one
from odradek.io.cli.records.partition_reader import read_alone
from odradek.io.cli.records.pipe_reader import PipeReader
from odradek.io.cli.records.subscription import Subscription
from odradek.io.cli.shared.target import properties_in
from odradek.io.cli.shared.terminal import int_range, pair
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import Chunk
from odradek.io.client.tasks import sleep
from odradek.io.shims.formatter import Formatter
from odradek.io.shims.options import (
    INT,
    LONG,
    Options,
    all_topics,
    client_properties,
    connect,
    is_enabled,
    matching,
)
from odradek.io.tools.formats.moments import AT, END, START, Moment

FORMATTERS = ("DefaultMessageFormatter", "LoggingMessageFormatter", "NoOpMessageFormatter", "OffsetsMessageFormatter")
TOPIC_POLL_S = 0.25


def main(argv: list[str]) -> None:
    args = _options(argv)
    properties = client_properties(args)
    group = args.group or properties.get("group.id")
    if group and args.partition is not None:
        raise Usage("Options group and partition cannot be specified together.")
    formatter = formatter_of(args, args.skip_message_on_error)
    early = args.from_beginning or properties.get("auto.offset.reset") == "earliest"
    order = order_of(args, formatter)._replace(
        begin=args.offset or Moment(START if early else END),
        partitions=() if args.partition is None else (args.partition,),
        committed=(args.isolation_level or properties.get("isolation.level")) == "read_committed",
    )
    with connect(args, "console-consumer") as client:
        output = TimedOutput(order, args.timeout_ms, is_enabled(properties, "enable.auto.commit"))
        with session(client, args, formatter, order, output) as subscribed:
            subscription = _subscription(client, args, formatter, subscribed.topics)
            if subscribed.topics and group:
                # Kafka's tool commits what it has printed, whether or not that was read.
                read_as_member(client, group, subscribed, output, subscription, PipeReader(will_exit=True, watch=False))
            elif subscribed.topics:
                read_alone(client, subscribed, output, subscription)


def _subscription(
    client: Client, args: argparse.Namespace, formatter: Formatter, topics: tuple[str, ...]
) -> Subscription:
    """With `--include`, the consumer follows the topics that match, as they are created and deleted."""

    def find_topics() -> tuple[str, ...]:
        found = tuple(matching(all_topics(client, exclude_internal=True), args.include))
        if set(found) != subscription.topics.keys():
            formatter.learn(client, found)
        return found

    follows = args.include is not None and args.partition is None
    subscription = Subscription(client, topics, find_topics if follows else None)
    return subscription


def _options(argv: list[str]) -> argparse.Namespace:
    options = Options("kafka-console-consumer", "Print the records of topics.", ["--consumer.config"])
    which = options.add_mutually_exclusive_group(required=True)
    which.add_argument("--topic")
    which.add_argument("--include", "--whitelist", metavar="REGEX")
    options.add_argument("--isolation-level", choices=ISOLATION)
    options.values("partition", INT)
    options.values("offset", _offset)
    options.flags("from-beginning skip-message-on-error")
    printing_options(options)
    args = options.parse_args(argv)
    if args.offset is not None and (args.partition is None or args.from_beginning):
        raise Usage("--offset needs --partition, and excludes --from-beginning")
    return args


def printing_options(options: Options) -> None:
    """Add the options that both console consumers have."""
    add = options.add_argument
    add("--property", "--formatter-property", type=pair, action="append", default=[])
    add("--consumer-property", "--command-property", dest="client_properties", type=pair, action="append")
    options.values("group formatter-config")
    options.values("formatter", lambda name: name.rpartition(".")[2], FORMATTERS[0])
    options.values("key-deserializer value-deserializer", default="String")
    options.values("max-messages timeout-ms", LONG, -1)
    options.flags("enable-systest-events")


def formatter_of(args: argparse.Namespace, skip_errors: bool) -> Formatter:
    if args.formatter not in FORMATTERS:
        raise Usage(f"there is no Java here: the formatters are {', '.join(FORMATTERS)}; see odradek consume -f")
    named = {"key.deserializer": args.key_deserializer, "value.deserializer": args.value_deserializer}
    return Formatter({**named, **properties_in(args.formatter_config), **dict(args.property)}, skip_errors)


def order_of(args: argparse.Namespace, formatter: Formatter) -> Order:
    """Build the `Order`, which says what to read and how to print it, from the options of a console consumer. It has no
    topics yet: `session` adds them."""
    max_records = EVERYTHING if args.max_messages < 0 else args.max_messages
    show = partial(one_by_one, formatter.printer(args.formatter))
    return Order((), Moment(END), show, max_records, exit_at_end=False, partitions=(), committed=False)


@contextmanager
def session(
    client: Client, args: argparse.Namespace, formatter: Formatter, order: Order, output: Output
) -> Iterator[Order]:
    """A context manager for one run of a console consumer. It waits until the requested topics exist, and yields
    `order` with these topics, or with none if the timeout passes. At the end, it prints the closing lines of Kafka's
    tool."""
    try:
        order = order._replace(topics=_topics(client, args, output))
        formatter.learn(client, order.topics)
        yield order
        if output.left:
            print("org.apache.kafka.common.errors.TimeoutException: no record in time", file=sys.stderr)
    finally:
        print(f"Processed a total of {order.most - output.left} messages", file=sys.stderr)
        if args.enable_systest_events:
            print("shutdown_complete")


def _offset(text: str) -> Moment:
    kind = {"earliest": START, "latest": END}.get(text.lower())
    return Moment(kind) if kind else Moment(AT, int_range(0, EVERYTHING)(text))


class TimedOutput(Output):
    """An `Output` that also ends the reading (`is_full`) when no record has arrived for `timeout_ms`."""

    def __init__(self, order: Order, timeout_ms: int, commits: bool) -> None:
        super().__init__(order, quiet=True)
        self._timeout_s = timeout_ms / 1000 if timeout_ms >= 0 else float("inf")
        self._commits = commits
        self._last = monotonic()

    @property
    def is_full(self) -> bool:
        return super().is_full or monotonic() - self._last > self._timeout_s

    def resumed(self) -> None:
        self._last = monotonic()

    def write(self, chunks: Sequence[Chunk]) -> None:
        try:
            super().write(chunks)
        finally:
            if not self._commits:
                self.done.clear()
        if chunks:
            self._last = monotonic()


def _topics(client: Client, args: argparse.Namespace, output: Output) -> tuple[str, ...]:
    """Return the topics of `--topic` or `--include`, waiting until one exists; the broker may create it. The result is
    empty after the timeout."""
    tries = 0
    while not tries or not output.is_full:
        try:
            if args.topic is not None:
                return (client.topic(args.topic, create=True).name,)
            if topics := matching(all_topics(client, exclude_internal=True), args.include):
                return tuple(topics)
        except ClientError as error:
            if not error.retriable:
                raise
        if (tries := tries + 1) == 2:
            print(f"WARN {args.topic or args.include}=UNKNOWN_TOPIC_OR_PARTITION: waiting for it", file=sys.stderr)
        sleep(TOPIC_POLL_S)
    return ()
