"""This shim implements `kafka-acls.sh`.

Unlike `odradek acl`, and as in Kafka, a missing option means the operation All, the host * and a literal name, also
when entries are removed.
"""

import argparse
import sys
from collections.abc import Iterable, Sequence
from itertools import groupby, product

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
from odradek.io.base.text import shown
from odradek.io.cli.access.acl import NAMED, enum_type
from odradek.io.cli.shared.destructive import announce
from odradek.io.client import Client
from odradek.io.client.admin.acls import ROLES, create_acls, delete_acls, matching_acls
from odradek.io.client.tasks import await_earlier_tasks, together
from odradek.io.shims.options import Options, connect
from odradek.io.tools.destructive.acls import removing_acls

Pattern = tuple[int, str, int]


def main(argv: list[str]) -> None:
    args = _options(argv)
    how = args.resource_pattern_type
    patterns: list[Pattern] = [
        (kind, name.strip(), how) for kind in NAMED.values() for name in getattr(args, kind.name)
    ]
    if args.cluster is not None or args.idempotent:
        patterns.append((ResourceType.CLUSTER, CLUSTER_NAME, PatternType.LITERAL))
    if not patterns and args.action != "list":
        raise Usage("name a resource: --topic, --group, --cluster, --transactional-id or --delegation-token")
    wanted = {pattern: _entries(args, pattern) for pattern in patterns}
    with connect(args) as client:
        if args.action == "list":
            _list(client, patterns, args.principal)
        elif args.action == "add":
            acls = [acl for entries in wanted.values() for acl in entries]
            _show("Adding", acls)
            create_acls(client, acls)
            _list(client, patterns, ())
        else:
            names_principals = args.allow_principal or args.deny_principal
            patterns = [pattern for pattern, entries in wanted.items() if entries or not names_principals]
            if args.force:
                together(patterns, lambda pattern: _remove(client, pattern, wanted[pattern], force=True)).checked()
            else:
                for pattern in patterns:
                    _remove(client, pattern, wanted[pattern], force=False)


def _options(argv: list[str]) -> argparse.Namespace:
    options = Options("kafka-acls", "Add, remove and list ACLs.")
    options.actions("add remove list")
    for option, kind in NAMED.items():
        options.add_argument(option, dest=kind.name, action="append", default=[], metavar="NAME")
    options.add_argument("--cluster", nargs="?", const="")
    options.values("resource-pattern-type", enum_type(PatternType), PatternType.LITERAL)
    options.lists("allow-principal deny-principal principal allow-host deny-host", str.strip)
    options.lists("operation", enum_type(Operation))
    options.flags("producer consumer idempotent force")
    args = options.parse_args(argv)
    if args.action == "add" and not (args.allow_principal or args.deny_principal):
        raise Usage("--add needs --allow-principal or --deny-principal")
    if args.principal and args.action != "list":
        raise Usage("--principal goes with --list: use --allow-principal or --deny-principal")
    if (args.producer or args.consumer) and (args.operation or args.deny_principal or not args.TOPIC):
        raise Usage("--producer and --consumer need --topic, and exclude --operation and --deny-principal")
    if (args.consumer and not args.GROUP) or (args.idempotent and not args.producer):
        raise Usage("--consumer needs --group, and --idempotent needs --producer")
    return args


def _entries(args: argparse.Namespace, pattern: Pattern) -> list[Acl]:
    roles = [rights for role, rights in ROLES.items() if getattr(args, role)]
    if args.idempotent:
        roles.append({ResourceType.CLUSTER: (Operation.IDEMPOTENT_WRITE,)})
    granted = dict.fromkeys(operation for rights in roles for operation in rights.get(pattern[0], ()))
    operations = granted if roles else args.operation or [Operation.ALL]
    allowed = product(args.allow_principal, args.allow_host or [WILDCARD], operations, [Permission.ALLOW])
    denied = product(args.deny_principal, args.deny_host or [WILDCARD], operations, [Permission.DENY])
    return [Acl(*pattern, *rest) for rest in (*allowed, *denied)]


def _remove(client: Client, pattern: Pattern, entries: Sequence[Acl], force: bool) -> None:
    if not force:
        what = f"remove ACLs: \n {_lines(entries)} \n from" if entries else "delete all ACLs for"
        print(f"Are you sure you want to {what} resource filter `{_pattern(pattern)}`? (y/n)", flush=True)
        reply = sys.stdin.buffer.readline(100)
        if not reply:
            raise Failed("there was no answer: use --force")
        if reply.strip().lower() != b"y":
            return
    if removed := delete_acls(client, [AclFilter(*acl) for acl in entries] or [AclFilter(*pattern)]):
        step = removing_acls(client, removed)
        await_earlier_tasks()
        announce(client, step)


def _list(client: Client, patterns: Sequence[Pattern], principals: Sequence[str]) -> None:
    filters = [AclFilter(*pattern) for pattern in patterns] or [AclFilter()]
    acls = matching_acls(client, filters)
    for principal in principals:
        print(f"ACLs for principal `{principal}`")
        _show("Current", [acl for acl in acls if acl.principal == principal])
    if not principals:
        _show("Current", acls)


def _show(verb: str, acls: Iterable[Acl]) -> None:
    for pattern, entries in groupby(acls, key=lambda acl: acl[:3]):
        print(f"{verb} ACLs for resource `{_pattern(pattern)}`: \n {_lines(entries)} \n")


def _pattern(pattern: Pattern) -> str:
    kind, how = ResourceType(pattern[0]).name, PatternType(pattern[2]).name
    return f"ResourcePattern(resourceType={kind}, name={shown(pattern[1])}, patternType={how})"


def _lines(acls: Iterable[Acl]) -> str:
    return "\n".join(
        f"\t(principal={shown(acl.principal)}, host={shown(acl.host)}, operation={Operation(acl.operation).name}, "
        f"permissionType={Permission(acl.permission).name})"
        for acl in acls
    )
