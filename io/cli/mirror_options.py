"""The options that the verbs of `odradek mirror` share: the source, the topics, and what else is copied.

Invariant: the credentials of one side are never sent to the other.
"""

import argparse
import os
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from odradek.core.features.mirroring.client.state import NameChoice
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.properties import BadProperties, read_properties
from odradek.io.cli import profile_files, terminal
from odradek.io.cli.registry_options import REGISTRY_VARIABLE, naming_registry, registry_client
from odradek.io.cli.terminal import SECURITY, Parser, client
from odradek.io.client import Client
from odradek.io.client.admin.mirrors import has_mirrors
from odradek.io.client.errors import ClientError, NoBroker

if TYPE_CHECKING:
    from odradek.io.web.registry.importing import SchemaCopier

VARIABLES = "ODRADEK_FROM_"
SCHEMAS_TOPIC = "_schemas"
ONCE = "leftovers"
"""The round that only names what is not copied."""

Rounds = dict[str, Callable[[], list[str]]]
"""What is copied beside topics and groups, by its name.  Each returns warnings."""


def source_options(parser: Parser) -> None:
    add = parser.add_argument
    add("--from", dest="source", metavar="HOST:PORT,…", help="brokers of the source (bootstrap.servers of its file)")
    add("--from-config", metavar="FILE", help=f"a client.properties file for the source [{VARIABLES}SASL_PASSWORD, …]")
    add("--from-profile", metavar="NAME", help="a cluster of odradek profile as the source")


def choice_options(parser: Parser, *nouns: str) -> None:
    add = partial(parser.add_argument, action="append", default=[], metavar="PATTERN")
    for noun in nouns:
        add(f"--{noun}", help=f"only these {noun}s; * stands for any text; may be repeated (all)")
        add(f"--exclude-{noun}", help=f"not these {noun}s; may be repeated")


def topics_of(chosen: argparse.Namespace) -> NameChoice:
    """Schemas that are imported through the registries are not copied as a topic too."""
    imported = [SCHEMAS_TOPIC] if getattr(chosen, "from_registry", None) else []
    return NameChoice(chosen.topic, [*chosen.exclude_topic, *imported])


def groups_of(chosen: argparse.Namespace) -> NameChoice:
    return NameChoice(chosen.group, chosen.exclude_group)


def extra_options(parser: Parser) -> None:
    add = parser.add_argument
    add("--acls", action="store_true", help="also copy all ACLs")
    add("--quotas", action="store_true", help="also copy all quotas")
    registry_options(parser, "copy")


def registry_options(parser: Parser, verb: str) -> None:
    add = parser.add_argument
    add("--from-registry", metavar="URL", help=f"also {verb} the schemas of this registry, with their ids")
    add("--from-registry-ca", metavar="FILE", help="the certificates to trust for it (those of the system)")
    naming_registry(parser)  # Without a default: the registry on this machine may be that of the source.


def has_source(chosen: argparse.Namespace) -> bool:
    return any((chosen.source, chosen.from_config, chosen.from_profile))


def source_client(chosen: argparse.Namespace) -> Client:
    """A client that has reached the source."""
    found = profile_files.load(chosen.from_profile) if chosen.from_profile else {}
    try:
        found |= read_properties(chosen.from_config) if chosen.from_config else {}
    except BadProperties as error:
        raise Failed(str(error)) from None
    for variable, value in os.environ.items():
        if variable.startswith(VARIABLES) and value:
            found[variable.removeprefix(VARIABLES).lower().replace("_", ".")] = value
    brokers = chosen.source or found.get(profile_files.SERVERS)
    if not brokers:
        raise Usage("name the source with --from HOST:PORT")
    security = {name: value for name, value in found.items() if name.startswith(SECURITY)}
    try:
        source = Client(brokers, client_id="odradek-mirror", patience_s=chosen.timeout, security=security)
        source.deadline.wait_s_max = max(chosen.timeout, terminal.WAIT_S_MIN)
        with source.deadline.within(chosen.timeout):
            source.metadata(())
    except ValueError as error:
        raise Usage(f"--from: {error}") from None
    except NoBroker as error:
        raise Failed(f"the source: {error.with_advice(error.reason, '--from')}") from None
    except ClientError as error:
        raise Failed(f"the source: {error}") from None
    return source


def target_client(chosen: argparse.Namespace) -> Client:
    """A client that has reached a cluster that can hold mirrored topics."""
    target = client(chosen)
    if not has_mirrors(target):
        target.close()
        raise Failed(
            f"the cluster at {chosen.brokers} cannot hold mirrored topics: -b must name an Odradek of this release, "
            "after odradek cluster upgrade"
        )
    return target


def require_two(source: Client, target: Client) -> None:
    one, other = source.metadata(()), target.metadata(())
    if one.id == other.id and set(one.nodes.values()) & set(other.nodes.values()):
        raise Failed("--from and -b name the same cluster")


def extra_rounds(chosen: argparse.Namespace, source: Client, target: Client) -> Rounds:
    """They use the connections of both clients."""
    from odradek.io.tools.mirror.access import AccessCopier  # noqa: PLC0415 - start-up time

    access, rounds = AccessCopier(source, target), Rounds()
    if chosen.from_registry:
        rounds["schemas"] = schema_copier(chosen).schemas
    if chosen.acls:
        rounds["ACLs"] = access.acls
    if chosen.quotas:
        rounds["quotas"] = access.quotas
    return rounds | {ONCE: access.leftovers}


def schema_copier(chosen: argparse.Namespace) -> "SchemaCopier":
    """For the registries of --from-registry and --registry."""
    from odradek.io.web.registry.client import RegistryClient  # noqa: PLC0415 - start-up time
    from odradek.io.web.registry.importing import SchemaCopier  # noqa: PLC0415 - start-up time

    if not chosen.registry:
        raise Usage(f"--from-registry needs the registry of the target: use --registry URL, or {REGISTRY_VARIABLE}")
    try:
        there = RegistryClient(chosen.from_registry, ca=chosen.from_registry_ca, timeout_s=chosen.timeout)
    except ValueError as error:
        raise Usage(f"--from-registry: {error}") from None
    here = registry_client(chosen)
    if there.url == here.url:
        raise Usage("--from-registry and --registry name the same registry")
    return SchemaCopier(there, here)
