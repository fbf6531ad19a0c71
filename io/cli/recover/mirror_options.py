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
from odradek.io.cli.shared.choices import groups_of
from odradek.io.cli.shared.registry_options import (
    add_registry_options,
    client_of_registry,
    inherit_login,
    registry_client,
)
from odradek.io.cli.shared.target import PROFILE_VARIABLE, REGISTRY_VARIABLE, Choice, Target, resolve
from odradek.io.cli.shared.terminal import Parser, client, client_for
from odradek.io.client import Client
from odradek.io.client.admin.groups import list_groups
from odradek.io.client.admin.mirrors import has_mirrors
from odradek.io.client.coverage import Coverage
from odradek.io.client.errors import ClientError, NoBroker
from odradek.io.tools.mirror.rounds import Round, RoundReport
from odradek.io.tools.visibility import require_visible_groups, require_visible_topics

if TYPE_CHECKING:
    from odradek.io.tools.mirror.forecast import Forecast
    from odradek.io.web.registry.importing import SchemaCopier

VARIABLES = "ODRADEK_FROM_"
SCHEMAS = "schemas"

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


def _source(args: argparse.Namespace) -> Target:
    """Resolve the source from its own options and variables. The current profile is that of the target."""
    variables = {
        name.replace(VARIABLES, "ODRADEK_"): value for name, value in os.environ.items() if name.startswith(VARIABLES)
    }
    brokers = args.source or variables.get("ODRADEK_BOOTSTRAP_SERVERS") or None
    choice = Choice(brokers, args.from_profile, args.from_config, registry=getattr(args, "from_registry", None))
    return resolve(choice, {PROFILE_VARIABLE: ""} | variables)


def source_client(args: argparse.Namespace) -> Client:
    """Connect to the source cluster, with its own credentials. Raises `Usage` or `Failed`."""
    chosen = _source(args)
    if chosen.is_default:
        raise Usage("name the source with --from HOST:PORT")
    try:
        source = client_for(chosen, args.timeout, streams=True, option="--from")
        source.client_id = "odradek-mirror"
        with source.deadline.within(args.timeout):
            source.metadata(())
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
        raise Failed(f"{target.cluster_name} cannot hold mirrored topics: -b must name a cluster of Odradek")
    return target


def require_two(source: Client, target: Client) -> None:
    source_cluster, target_cluster = source.metadata(()), target.metadata(())
    if source_cluster.id == target_cluster.id and set(source_cluster.nodes.values()) & set(
        target_cluster.nodes.values()
    ):
        raise Failed("--from and -b name the same cluster")


def require_visible(args: argparse.Namespace, source: Client, cluster: str = "the source") -> None:
    """Raise `Failed` if topics or groups that the options choose may be hidden from the source's user."""
    require_visible_topics(source, args.topic, cluster)
    require_visible_groups(source, groups_of(args), cluster)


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
    return rounds


def sampled_forecast(args: argparse.Namespace, source: Client, target: Client, topics: Iterable[str]) -> Forecast:
    """Return what will fail after the move, judged by the newest batches of those `topics` that the
    options choose."""
    from odradek.io.tools.mirror.forecast import Forecast  # noqa: PLC0415 - start-up time

    with Coverage(source):
        forecast = Forecast(source, target, filter(topics_of(args).has, topics))
        forecast.sample()
    return forecast


def schema_copier(args: argparse.Namespace) -> SchemaCopier:
    """Make the copier from the registry of `--from-registry` to that of `--registry`. Raises `Usage`."""
    from odradek.io.web.registry.importing import SchemaCopier  # noqa: PLC0415 - start-up time

    if not args.registry:
        raise Usage(f"--from-registry needs the registry of the target: use --registry URL, or {REGISTRY_VARIABLE}")
    connect = partial(source_client, args)
    options = "--from-registry", "--from-registry-ca"
    source = client_of_registry(_source(args).registry, args, connect, f"{VARIABLES}REGISTRY_", *options)
    inherit_login(source, connect)
    target = registry_client(args)
    if set(source.endpoint.urls) & set(target.endpoint.urls):
        raise Usage("--from-registry and --registry name the same registry")
    return SchemaCopier(source, target)
