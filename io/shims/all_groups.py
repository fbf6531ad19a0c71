"""This shim implements `kafka-groups.sh`, which lists the groups of all types (KIP-1043)."""

from odradek.io.base.errors import Usage
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import put
from odradek.io.client.admin.group_kinds import CLASSIC, CONSUMER, SHARE, STREAMS
from odradek.io.client.admin.groups import list_groups
from odradek.io.shims.groups import is_consumer_group
from odradek.io.shims.options import Options, connect


def main(argv: list[str]) -> None:
    options = Options("kafka-groups", "List the groups of all types.")
    options.actions("list")
    options.add_argument("--group-type", type=str.lower, choices=(CLASSIC, CONSUMER, SHARE, STREAMS))
    options.values("protocol")
    kinds = options.add_mutually_exclusive_group()
    for kind in (CONSUMER, SHARE, STREAMS):
        kinds.add_argument(f"--{kind}", dest="kind", action="store_const", const=kind)
    args = options.parse_args(argv)
    if args.kind and (args.group_type or args.protocol is not None):
        raise Usage(f"--{args.kind} excludes --group-type and --protocol")
    with connect(args) as client:
        groups = list_groups(client)
    if args.kind == CONSUMER:
        groups = [group for group in groups if is_consumer_group(group)]
    elif wanted := args.kind or args.group_type:
        groups = [group for group in groups if (group.type.lower() or CLASSIC) == wanted]
    rows = [
        (group.name, group.type.title(), group.protocol) for group in groups if args.protocol in (None, group.protocol)
    ]
    put(table(("GROUP", "TYPE", "PROTOCOL"), rows))
