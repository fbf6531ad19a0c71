"""The command `odradek group alter` changes the settings of a group."""

from odradek.io.base.errors import Usage
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client
from odradek.io.cli.shared.value_types import setting_pair
from odradek.io.client.admin.configs import GROUP, change_configs
from odradek.io.tools.destructive.settings import changing_settings


def alter(argv: list[str]) -> int:
    """Run `odradek group alter`; returns the exit code."""
    parser = Parser(
        "odradek group alter",
        "Change the settings of a group.  The group need not exist yet.",
        "examples:\n"
        "  odradek group alter workers -c share.auto.offset.reset=earliest\n"
        "  odradek group alter workers --delete-config share.auto.offset.reset",
    )
    add = parser.add_argument
    add("name", metavar="NAME")
    add(
        "-c",
        "--config",
        type=setting_pair,
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="set this; may be repeated",
    )
    add("--delete-config", action="append", default=[], metavar="KEY", help="reset this setting to its default")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    values = dict(args.config)
    if not values and not args.delete_config:
        raise Usage("nothing to change: use -c KEY=VALUE or --delete-config KEY")
    if both := sorted(values.keys() & args.delete_config):
        raise Usage(f"{shown(both[0])} is both set and deleted")
    changes = values | dict.fromkeys(args.delete_config)
    with client(args) as connected:
        step = changing_settings(connected, GROUP, args.name, changes)
        change_configs(connected, GROUP, args.name, changes)
        announce(connected, step)
    text = f"Completed updating config for group {shown(args.name)}."
    show_result(args.output, text, group=args.name, result="altered")
    return 0
