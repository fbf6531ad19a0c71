"""The options that the verbs of `odradek mirror` share: the source, the topics, and what else is copied.

Invariant: the credentials of one side are never sent to the other.
"""

import argparse
import os
from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.shared import profile_files, terminal
from odradek.io.cli.shared.choices import groups_of
from odradek.io.cli.shared.registry_options import (
    REGISTRY_VARIABLE,
    add_registry_options,
    inherit_login,
    registry_client,
)
from odradek.io.cli.shared.terminal import SECURITY, Parser, client
from odradek.io.client import Client
from odradek.io.client.admin.groups import list_groups
from odradek.io.client.admin.mirrors import has_mirrors
from odradek.io.client.coverage import Coverage
from odradek.io.client.errors import ClientError, NoBroker
from odradek.io.tools.mirror.rounds import Round, RoundReport

if TYPE_CHECKING:
    from odradek.io.web.registry.importing import SchemaCopier

VARIABLES = "ODRADEK_FROM_"
SCHEMAS = "schemas"
ONCE = "leftovers"
"""The name, in a `Rounds` dict of periodic copy functions, of the one function that runs only once. It copies nothing,
and returns warnings about what the mirror does not copy."""

Rounds = dict[str, Round]
"""The functions that copy what a mirror copies besides topics and groups (ACLs, quotas, schemas), by name."""


def source_options(parser: Parser) -> None:
    add = parser.add_argument
    add("--from", dest="source", metavar="HOST:PORT,…", help="brokers of the source (bootstrap.servers of its file)")
    add("--from-config", metavar="FILE", help=f"a client.properties file for the source [{VARIABLES}SASL_PASSWORD, …]")
    add("--from-profile", metavar="NAME", help="the source, as saved with odradek profile")


def topics_of(args: argparse.Namespace) -> NameFilter:
    """Return the selection of topics in the options. With `--from-registry` the topic `_schemas` is excluded, because
    the schemas are imported through the registries."""
    imported = [REGISTRY_TOPIC] if getattr(args, "from_registry", None) else []
    included = [pattern for pattern in args.topic if pattern not in imported] or args.topic
    return NameFilter(included, [*args.exclude_topic, *imported])


def unmatched_topics(args: argparse.Namespace, mirrored: Iterable[str]) -> str:
    """Return a message about the values of `--topic` that match none of these topics, or "" if there are none."""
    patterns = topics_of(args).unmatched(mirrored)
    advice = "correct --topic, or copy it with odradek mirror run"
    return f"no mirrored topic matches {', '.join(map(ascii, patterns))}: {advice}" if patterns else ""


def unmatched_groups(args: argparse.Namespace, source: Client) -> str:
    """Return a message about the values of `--group` that match no group of the source, or "" if there are none."""
    patterns = groups_of(args).unmatched(group.name for group in list_groups(source)) if args.group else []
    return f"no group of the source matches {', '.join(map(ascii, patterns))}: correct --group" if patterns else ""


def extra_options(parser: Parser) -> None:
    add = parser.add_argument
    add("--acls", action="store_true", help="also copy all ACLs")
    add("--quotas", action="store_true", help="also copy all quotas")
    registry_options(parser, "copy")


def registry_options(parser: Parser, verb: str) -> None:
    add = parser.add_argument
    add("--from-registry", metavar="URL", help=f"also {verb} the schemas of this registry, with their ids")
    add("--from-registry-ca", metavar="FILE", help="the CAs to trust for the source's registry (the system's)")
    add_registry_options(parser)  # Without a default: the registry on this machine may be that of the source.


def has_source(args: argparse.Namespace) -> bool:
    return any((args.source, args.from_config, args.from_profile))


def source_client(args: argparse.Namespace) -> Client:
    """Connect to the source cluster, with its own credentials. Raises `Usage` or `Failed`."""
    properties = profile_files.load(args.from_profile) if args.from_profile else {}
    properties |= terminal.properties_in(args.from_config)
    for variable, value in os.environ.items():
        if variable.startswith(VARIABLES) and value:
            properties[variable.removeprefix(VARIABLES).lower().replace("_", ".")] = value
    brokers = args.source or properties.get(profile_files.SERVERS)
    if not brokers:
        raise Usage("name the source with --from HOST:PORT")
    security = {name: value for name, value in properties.items() if name.startswith(SECURITY)}
    try:
        source = Client(brokers, client_id="odradek-mirror", patience_s=args.timeout, security=security)
        source.deadline.wait_s_max = max(args.timeout, terminal.WAIT_S_MIN)
        with source.deadline.within(args.timeout):
            source.metadata(())
    except ValueError as error:
        raise Usage(f"--from: {error}") from None
    except NoBroker as error:
        raise Failed(f"the source: {error.with_advice(error.reason, '--from')}") from None
    except ClientError as error:
        raise Failed(f"the source: {error}") from None
    return source


def target_client(args: argparse.Namespace) -> Client:
    """Connect to the target cluster. Raises `Failed` if it cannot hold mirrored topics."""
    target = client(args)
    if not has_mirrors(target):
        target.close()
        raise Failed(f"the cluster at {args.brokers} cannot hold mirrored topics: -b must name a cluster of Odradek")
    return target


def require_two(source: Client, target: Client) -> None:
    source_cluster, target_cluster = source.metadata(()), target.metadata(())
    if source_cluster.id == target_cluster.id and set(source_cluster.nodes.values()) & set(
        target_cluster.nodes.values()
    ):
        raise Failed("--from and -b name the same cluster")


def extra_rounds(args: argparse.Namespace, source: Client, target: Client) -> Rounds:
    """Return the functions that copy schemas, ACLs and quotas, as far as the options request that. They use the
    connections of both clients."""
    from odradek.io.tools.mirror.access import AccessCopier  # noqa: PLC0415 - start-up time

    access, rounds = AccessCopier(source, target), Rounds()
    if args.from_registry:
        from odradek.io.web.registry.import_marks import mark_import  # noqa: PLC0415 - start-up time

        copier = schema_copier(args)
        copier.check_access()
        copier.on_import_mode = partial(mark_import, target)
        rounds[SCHEMAS] = lambda: RoundReport(errors=copier.schemas())
    if args.acls:
        rounds["ACLs"] = access.acls
    if args.quotas:
        rounds["quotas"] = access.quotas
    return rounds | {ONCE: lambda: RoundReport(access.leftovers())}


def sampled_forecast(args: argparse.Namespace, source: Client, target: Client, topics: Iterable[str]) -> list[str]:
    """Return warnings about what will fail after the move, judged by the newest batches of those `topics` that the
    options choose."""
    from odradek.io.tools.mirror.forecast import Forecast  # noqa: PLC0415 - start-up time

    with Coverage(source):
        forecast = Forecast(source, target, filter(topics_of(args).has, topics))
        forecast.sample()
    return forecast.warnings()


def schema_copier(args: argparse.Namespace) -> SchemaCopier:
    """Make the copier from the registry of `--from-registry` to that of `--registry`. Raises `Usage`."""
    from odradek.io.base.http.commands import security_of_command  # noqa: PLC0415 - start-up time
    from odradek.io.web.registry.client import RegistryClient  # noqa: PLC0415 - start-up time
    from odradek.io.web.registry.importing import SchemaCopier  # noqa: PLC0415 - start-up time

    if not args.registry:
        raise Usage(f"--from-registry needs the registry of the target: use --registry URL, or {REGISTRY_VARIABLE}")
    security = security_of_command(args.from_registry_ca, "--from-registry-ca", f"{VARIABLES}REGISTRY_")
    try:
        source = RegistryClient(args.from_registry, timeout_s=args.timeout, security=security)
    except ValueError as error:
        raise Usage(f"--from-registry: {error}") from None
    inherit_login(source, partial(source_client, args))
    target = registry_client(args)
    if set(source.endpoint.urls) & set(target.endpoint.urls):
        raise Usage("--from-registry and --registry name the same registry")
    return SchemaCopier(source, target)
