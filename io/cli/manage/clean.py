"""The command `odradek topic clean` applies retention and compaction to a topic of a broker for tests."""

from odradek.io.base.quantities import duration_ms
from odradek.io.base.text import shown
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client
from odradek.io.cli.shared.value_types import argument_type
from odradek.io.faults.control import Faults


def clean(argv: list[str]) -> int:
    """Run `odradek topic clean`, which returns when the topic is cleaned on all running nodes."""
    parser = Parser(
        "odradek topic clean",
        "Apply retention and compaction to a topic now.  The brokers need --faults.  This cannot be undone.",
        "examples:\n  odradek topic clean prices\n  odradek topic clean clicks --after 8d",
    )
    parser.add_argument("name", metavar="NAME")
    parser.add_argument(
        "--after", type=argument_type(duration_ms), default=0, metavar="DURATION", help="as if so much time had passed"
    )
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    Faults(lambda: client(args)).clean(args.name, args.after)
    show_result(args.output, f"Cleaned topic {shown(args.name)}.", topic=args.name, result="cleaned")
    return 0
