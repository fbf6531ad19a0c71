"""The command `odradek acl` adds, lists and removes ACLs, with the options of `kafka-acls`.

Invariant: `add` creates nothing if one of its entries is invalid; `remove` deletes what `list` shows for the same
options, except that a resource name means the literal pattern, as it does for `add`.
"""

import argparse
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import IntEnum
from itertools import product

from odradek.core.errors import Refused
from odradek.core.security.acl import (
    CLUSTER_NAME,
    WILDCARD,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import plural
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_rows
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, run, verbs, warn_harmless
from odradek.io.client import Client
from odradek.io.client.admin.acls import (
    ROLES,
    create_acls,
    delete_acls,
    matching_acls,
    operations_of,
    why_doubtful,
    why_without_effect,
)
from odradek.io.client.errors import ServerError
from odradek.io.tools.destructive.acls import removing_acls

PROG = "odradek acl"
NAMED = {
    "--topic": ResourceType.TOPIC,
    "--group": ResourceType.GROUP,
    "--transactional-id": ResourceType.TRANSACTIONAL_ID,
    "--delegation-token": ResourceType.DELEGATION_TOKEN,
    "--user-principal": ResourceType.USER,
}
COLUMNS = ("resource", "name", "pattern", "principal", "host", "operation", "permission")
WORDS = (ResourceType, None, PatternType, None, None, Operation, Permission)


def main(argv: list[str]) -> int:
    """Run `odradek acl …`; returns the exit code."""
    table = {"add": (add, "grant or deny rights"), "list": (listing, "show ACLs"), "remove": (remove, "delete ACLs")}
    return run(lambda rest: verbs(PROG, "Who may do what with which resources.", table, rest), argv)


def add(argv: list[str]) -> int:
    """Run `odradek acl add`, which creates an ACL for each combination of the options."""
    args = _parser(
        "add",
        "Create an ACL for each combination of resource, principal, host and operation.",
        "--allow-principal User:shop --producer --topic orders",
        "--allow-principal User:billing --consumer --topic orders --group billing",
        "--deny-principal 'User:*' --operation Delete --topic audit. --prefixed",
    ).parse_args(argv)
    if not _resources(args):
        raise Usage("name a resource: --topic, --group, --transactional-id or --cluster")
    if args.principal or not (args.allow_principal or args.deny_principal):
        raise Usage("name principals with --allow-principal or --deny-principal")
    if not (args.operation or args.roles):
        raise Usage("name rights: --producer, --consumer, or --operation (All for every one)")
    if "consumer" in args.roles and not (args.TOPIC and args.GROUP):
        raise Usage("--consumer needs --topic and --group")
    acls = [_entry(acl_filter) for acl_filter in _filters(args, PatternType.LITERAL)]
    warn_harmless(dict.fromkeys(f"{why}." for acl in acls if (why := why_doubtful(acl, "--prefixed"))))
    with client(args) as connected:
        create_acls(connected, acls)
    _show(acls, args, "Added")
    return 0


def listing(argv: list[str]) -> int:
    """Run `odradek acl list`, which shows the ACLs that match the options."""
    examples = ("", "--principal User:shop", "--topic orders --resource-pattern-type match")
    args = _parser("list", "Show the ACLs that match all options.", *examples).parse_args(argv)
    with client(args) as connected:
        _show(matching_acls(connected, _filters(args)), args)
    return 0


def remove(argv: list[str]) -> int:
    """Run `odradek acl remove`, which deletes the ACLs that match the options."""
    examples = ("--allow-principal User:shop --producer --topic orders", "--principal User:shop --dry-run")
    parser = _parser(
        "remove", "Delete the ACLs that match all options; those of a named prefix need --prefixed.", *examples
    )
    parser.add_argument("--dry-run", action="store_true", help="only show them")
    args = parser.parse_args(argv)
    if not (_resources(args) or args.principal or args.allow_principal or args.deny_principal):
        raise Usage("name a resource or a principal: this would delete the ACLs of all")
    means_literal = bool(_resources(args)) and args.pattern is None
    filters = _filters(args, PatternType.LITERAL if means_literal else PatternType.ANY)
    with client(args) as connected:
        spared = _spared_prefixes(connected, args) if means_literal else ""
        acls = matching_acls(connected, filters) if args.dry_run else delete_acls(connected, filters)
        if not acls:
            raise Failed(f"no ACL matches: {spared or '`odradek acl list` shows them'}")
        announce(connected, removing_acls(connected, acls), preview=args.dry_run)
    if spared:
        warn_harmless([spared])
    _show(acls, args, "Would remove" if args.dry_run else "Removed")
    return 0


def _spared_prefixes(connected: Client, args: argparse.Namespace) -> str:
    """A hint at the ACLs that would match if the names were prefixes, or '' if none is known."""
    with suppress(ServerError):  # The removal does not need the right to list ACLs.
        if spared := matching_acls(connected, _filters(args, PatternType.PREFIXED)):
            return f"the name is also the prefix of {plural(len(spared), 'ACL')}, which only --prefixed removes"
    return ""


def _parser(verb: str, summary: str, *examples: str) -> Parser:
    lines = [f"  {PROG} {verb} {example}".rstrip() for example in examples]
    parser = Parser(f"{PROG} {verb}", f"{summary}  Options may be repeated.", "\n".join(["examples:", *lines]))
    for option, kind in NAMED.items():
        parser.add_argument(option, dest=kind.name, action="append", default=[], metavar="NAME", help="* for all")
    parser.add_argument("--cluster", action="store_true", help="the cluster itself")
    parser.add_argument(
        "--resource-pattern-type",
        dest="pattern",
        type=enum_type(PatternType),
        metavar="TYPE",
        help="literal or prefixed; to select also any, or match: all that cover the name",
    )
    parser.add_argument("--prefixed", dest="pattern", action="store_const", const=PatternType.PREFIXED)
    for option in ("--allow-principal", "--deny-principal", "--principal"):
        parser.add_argument(option, action="append", default=[], metavar="User:NAME")
    for option in ("--allow-host", "--deny-host"):
        parser.add_argument(option, action="append", default=[], metavar="IP", help="(all)")
    parser.add_argument(
        "--operation", action="append", default=[], type=enum_type(Operation), help="Read, Write, …, All"
    )
    for role in ROLES:
        text = f"the operations of a {role}"
        parser.add_argument(f"--{role}", dest="roles", action="append_const", const=role, default=[], help=text)
    output_option(parser, "one object for each ACL")
    add_cluster_options(parser, controllers=True)
    return parser


def enum_type(words: type[IntEnum]) -> Callable[[str], IntEnum]:
    """Make an argparse type that parses a member of this enum. `DescribeConfigs`, `describe-configs` and
    `DESCRIBE_CONFIGS` are the same member."""

    def read(text: str) -> IntEnum:
        for member in words:
            if member.name.replace("_", "") == text.upper().replace("_", "").replace("-", ""):
                return member
        raise argparse.ArgumentTypeError(f"{text!r} is not one of {', '.join(valid.name for valid in words)}")

    return read


def _resources(args: argparse.Namespace) -> list[tuple[ResourceType, str | None]]:
    named = [(kind, name) for kind in NAMED.values() for name in getattr(args, kind.name)]
    return [*named, (ResourceType.CLUSTER, CLUSTER_NAME)] if args.cluster else named


def _filters(args: argparse.Namespace, pattern: PatternType = PatternType.ANY) -> list[AclFilter]:
    """Build an ACL filter for each combination of resource, principal, host and operation in the options."""
    if (args.allow_host and not args.allow_principal) or (args.deny_host and not args.deny_principal):
        raise Usage("--allow-host needs --allow-principal, and --deny-host needs --deny-principal")
    grantees = [
        *product(args.allow_principal, args.allow_host or [None], [Permission.ALLOW]),
        *product(args.deny_principal, args.deny_host or [None], [Permission.DENY]),
        *product(args.principal, [None], [Permission.ANY]),
    ] or [(None, None, Permission.ANY)]
    filters = []
    for kind, name in _resources(args) or [(ResourceType.ANY, None)]:
        operations = [
            *args.operation,
            *(operation for role in args.roles for operation in ROLES[role].get(kind, ())),
        ]
        if args.roles and not operations:
            raise Usage(f"--{args.roles[0]} has no rights on {kind.name}: use --operation")
        pattern_type = pattern if kind is ResourceType.CLUSTER else args.pattern or pattern
        for (principal, host, permission), operation in product(grantees, operations or [Operation.ANY]):
            filters.append(AclFilter(kind, name, pattern_type, principal, host, operation, permission))
    return list(dict.fromkeys(filters))


def _entry(acl_filter: AclFilter) -> Acl:
    acl = Acl(
        acl_filter[0],
        acl_filter.name or "",
        acl_filter[2],
        acl_filter.principal or "",
        WILDCARD if acl_filter.host is None else acl_filter.host,
        *acl_filter[5:],
    )
    try:
        acl.check()
    except Refused as refused:
        raise Usage(refused.message) from None
    if why := why_without_effect(acl, "--prefixed"):
        raise Usage(why)
    suitable = operations_of(acl.resource_type)
    if acl.operation not in suitable:
        kind, names = ResourceType(acl.resource_type).name, ", ".join(operation.name for operation in suitable)
        raise Usage(f"{kind} has no operation {Operation(acl.operation).name}: use {names}")
    return acl


def _show(acls: Sequence[Acl], args: argparse.Namespace, done: str = "") -> None:
    names: list[dict[object, str]] = [{member: member.name for member in words or ()} for words in WORDS]
    rows = [[known.get(value, value) for known, value in zip(names, acl, strict=True)] for acl in acls]
    if done and args.output == "text":
        print(f"{done}:")
    show_rows(args.output, [name.upper() for name in COLUMNS], rows, COLUMNS)
