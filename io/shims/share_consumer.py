"""This shim implements `kafka-console-share-consumer.sh` (KIP-932)."""

import argparse

from odradek.io.base.errors import Usage
from odradek.io.cli.records.consume_shared import read_shared
from odradek.io.cli.records.pipe_reader import PipeReader
from odradek.io.client.share_consumer import ACCEPT, REJECT, RELEASE
from odradek.io.shims.consumer import TimedOutput, formatter_of, order_of, printing_options, session
from odradek.io.shims.options import Options, connect, file_properties

NAME = "console-share-consumer"


def main(argv: list[str]) -> None:
    args = _options(argv)
    in_properties = (file_properties(args), dict(args.client_properties))
    named = (args.group, *(properties.get("group.id") for properties in in_properties))
    groups = {name for name in named if name is not None} or {NAME}
    if len(groups) > 1:
        raise Usage("The group ids provided in different places do not match: name the group once")
    formatter = formatter_of(args, skip_errors=False)
    order = order_of(args, formatter)
    with connect(args, NAME) as client:
        output = TimedOutput(order, args.timeout_ms, commits=False)
        with session(client, args, formatter, order, output) as subscribed:
            if subscribed.topics:
                pipe = PipeReader(will_exit=args.max_messages >= 0 or args.timeout_ms >= 0)
                read_shared(client, groups.pop(), subscribed, output, pipe, args.outcome, args.reject_message_on_error)


def _options(argv: list[str]) -> argparse.Namespace:
    options = Options(f"kafka-{NAME}", "Print the records of a topic, in a share group.", ["--consumer-config"])
    options.add_argument("--topic", required=True)
    which = options.add_mutually_exclusive_group()
    for name, outcome in (("reject", REJECT), ("release", RELEASE)):
        which.add_argument(f"--{name}", dest="outcome", action="store_const", const=outcome, default=ACCEPT)
    options.flags("reject-message-on-error")
    printing_options(options)
    return options.parse_args(argv)
