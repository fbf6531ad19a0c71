"""The command `odradek quota` sets, lists and removes client quotas. The broker decides which quotas are valid."""

import argparse

from odradek.core.security.quota import CLIENT_ID, IP, USER, Entity
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.quantities import size_bytes
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, pair, put, run, verbs
from odradek.io.cli.shared.value_types import argument_type
from odradek.io.client.admin.quotas import alter_quotas, list_quotas
from odradek.io.tools.destructive import steps
from odradek.io.tools.formats.jsonlines import row_line

PROG = "odradek quota"
OPTIONS = {USER: "user", CLIENT_ID: "client", IP: "ip"}
DEFAULT = "<default>"


def main(argv: list[str]) -> int:
    """Run `odradek quota …`; returns the exit code."""
    table = {"set": (setting, "set quotas"), "list": (listing, "show quotas"), "remove": (remove, "remove quotas")}
    return run(lambda rest: verbs(PROG, "How much users, clients and addresses may use.", table, rest), argv)


def setting(argv: list[str]) -> int:
    """Run `odradek quota set`, which sets quotas of one entity."""
    parser = _parser(
        "set",
        "Set quotas of one entity.  Each broker grants them separately.",
        "examples:\n"
        "  odradek quota set --user shop producer_byte_rate=1048576 consumer_byte_rate=2097152\n"
        "  odradek quota set --default-user request_percentage=20 controller_mutation_rate=10\n"
        "  odradek quota set --default-ip connection_creation_rate=50",
    )
    parser.add_argument("values", nargs="+", type=_number, metavar="NAME=VALUE")
    args = parser.parse_args(argv)
    entity = _required(args)
    with client(args) as connected:
        alter_quotas(connected, entity, dict(args.values))
    text = f"Set {', '.join(dict(args.values))} for {_text(entity)}."
    show_result(args.output, text, **dict(entity), quotas=list(dict(args.values)), result="set")
    return 0


def listing(argv: list[str]) -> int:
    """Run `odradek quota list`, which shows the quotas of the matching entities."""
    parser = _parser("list", "Show quotas.", "examples:\n  odradek quota list\n  odradek quota list --user shop")
    args = parser.parse_args(argv)
    with client(args) as connected:
        quotas = list_quotas(connected, _entity(args))
    rows = []
    for entity, values in quotas.items():
        plain = {key: int(value) if value.is_integer() else value for key, value in values.items()}
        names = {kind: name or DEFAULT for kind, name in entity}
        rows += [[*map(names.get, OPTIONS), *quota] for quota in plain.items()]
        if args.output == "json":
            put(row_line({**dict(entity), **plain}))
    if args.output == "text":
        put(table([*map(str.upper, OPTIONS), "QUOTA", "VALUE"], rows))
    return 0


def remove(argv: list[str]) -> int:
    """Run `odradek quota remove`, which removes the named quotas of one entity, or all its quotas."""
    examples = "examples:\n  odradek quota remove --user shop producer_byte_rate\n  odradek quota remove --default-ip"
    parser = _parser("remove", "Remove the named quotas of one entity, or all of them.", examples)
    parser.add_argument("names", nargs="*", metavar="NAME")
    args = parser.parse_args(argv)
    entity = _required(args)
    with client(args) as connected:
        own = [
            key for listed, keys in list_quotas(connected, entity).items() if len(listed) == len(entity) for key in keys
        ]
        names = args.names or own
        if not names or not set(names) <= set(own):
            raise Failed(f"{_text(entity)} has {'only ' + ', '.join(own) if own else 'no quotas'}")
        alter_quotas(connected, entity, dict.fromkeys(names))
        announce(connected, steps.removing_quotas(names, _text(entity)))
    text = f"Removed {', '.join(names)} for {_text(entity)}."
    show_result(args.output, text, **dict(entity), quotas=names, result="removed")
    return 0


def _parser(verb: str, summary: str, examples: str) -> Parser:
    parser = Parser(f"{PROG} {verb}", summary, examples)
    for kind, option in OPTIONS.items():
        either = parser.add_mutually_exclusive_group()
        either.add_argument(f"--{option}", dest=kind, default=argparse.SUPPRESS, metavar="NAME", help=f"one {kind}")
        either.add_argument(
            f"--default-{option}",
            f"--{option}-defaults",
            dest=kind,
            action="store_const",
            const=None,
            default=argparse.SUPPRESS,
            help=f"each {kind} without a quota of its own",
        )
    output_option(parser, "one object for each entity; null is a default")
    add_cluster_options(parser)
    return parser


@argument_type
def _number(text: str) -> tuple[str, float]:
    name, value = pair(text)
    try:
        return name, float(value)
    except ValueError:
        if name.endswith("_byte_rate"):
            return name, float(size_bytes(value.removesuffix("/s")))
        raise argparse.ArgumentTypeError(f"{value!r} is not a number: write it without a unit") from None


def _entity(args: argparse.Namespace) -> Entity:
    if (getattr(args, USER, None) or "").startswith("User:"):
        raise Usage("--user takes the name without User:")
    return tuple((kind, getattr(args, kind)) for kind in OPTIONS if kind in args)


def _required(args: argparse.Namespace) -> Entity:
    if not _entity(args):
        raise Usage("name an entity: --user, --client, --ip, --default-user, --default-client or --default-ip")
    return _entity(args)


def _text(entity: Entity) -> str:
    return shown(" with ".join(f"{kind} {name or DEFAULT}" for kind, name in entity))
