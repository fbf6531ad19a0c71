"""The options that name a schema registry.

Invariant: a command that does not use the registry imports nothing for it. A registry gets the command's login to the
cluster only if the user has named that registry, it has no other login, it asks for the login to this very cluster, and
the connection has TLS or stays on this machine.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from odradek.io.base.errors import Usage
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, warn
from odradek.io.client import Client
from odradek.io.client.errors import ClientError

if TYPE_CHECKING:
    from odradek.io.web.registry.client import RegistryClient

REGISTRY = "http://localhost:8081"
REGISTRY_VARIABLE = "ODRADEK_REGISTRY"


def add_registry_options(parser: Parser, default: str | None = None) -> None:
    """Add the options that name a registry."""
    parser.add_argument(
        "--registry",
        metavar="URL",
        action=_Named,
        default=os.environ.get(REGISTRY_VARIABLE) or default,
        help=f"the schema registry, or a list; may have USER:PASSWORD@ ({default or 'none'}) [{REGISTRY_VARIABLE}]",
    )
    parser.add_argument(
        "--registry-ca", metavar="FILE", help="the CA certificates to trust for the schema registry (the system's)"
    )
    parser.set_defaults(registry_named=False)


def registry_client(args: argparse.Namespace) -> RegistryClient:
    """A client for the chosen registry, with the chosen `--timeout`."""
    from odradek.io.base.http.commands import security_of_command  # noqa: PLC0415 - start-up time
    from odradek.io.web.registry.client import RegistryClient  # noqa: PLC0415 - start-up time

    security = security_of_command(args.registry_ca, "--registry-ca", f"{REGISTRY_VARIABLE}_")
    try:
        registry = RegistryClient(args.registry, timeout_s=args.timeout, security=security)
    except ValueError as error:
        raise Usage(f"--registry: {error}") from None
    if not args.registry_named and os.environ.get(REGISTRY_VARIABLE) == "":
        registry.why_read_only = (
            f"{REGISTRY_VARIABLE} is set but empty, so nothing is changed in {registry.url}: set it, unset it, or name "
            "the registry with --registry"
        )
    # A server whose visitors log in for themselves must never ask the registry with its own login.
    is_lent = "no_login" not in args or args.no_login or args.users or getattr(args, "user_header", None)
    if is_lent and (args.registry_named or os.environ.get(REGISTRY_VARIABLE)):
        inherit_login(registry, partial(_cluster_client, args))
    return registry


def inherit_login(registry: RegistryClient, connect: Callable[[], Client]) -> None:
    """Let a registry client log in as the clients of `connect` do, if the registry asks for that."""
    from odradek.io.base.http.proxies import THIS_MACHINE  # noqa: PLC0415 - start-up time
    from odradek.io.web.registry.client import CLUSTER_REALM, realm_of  # noqa: PLC0415 - start-up time
    from odradek.io.web.registry.errors import Code, RegistryError  # noqa: PLC0415 - start-up time

    def authorization(cluster: Client) -> str:
        try:
            return cluster.http_authorization()
        except ClientError as error:
            raise RegistryError(Code.UNAVAILABLE, f"cannot log in to {registry.url}: {error}") from None

    def on_challenge(challenge: str) -> Callable[[], str] | None:
        if CLUSTER_REALM not in challenge:
            return None
        with connect() as cluster:
            if not authorization(cluster):
                return None
            urls = map(urlsplit, registry.endpoint.urls)
            try:
                if not all(url.scheme == "https" or url.hostname in THIS_MACHINE for url in urls):
                    why = "it is reached without HTTPS"
                elif f'"{realm_of(cluster.metadata(()).id)}"' not in challenge:
                    why = "it belongs to another cluster"
                else:
                    return partial(authorization, cluster)
            except ClientError as error:
                why = str(error)
        warn([f"{registry.url} does not get the login to {cluster.cluster_name}: {why}."])
        return None

    registry.on_challenge = on_challenge


def _cluster_client(args: argparse.Namespace) -> Client:
    """Make a client of the command's cluster. `odradek schema` has only `--profile` and the environment for that."""
    if "brokers" in args:
        return client(args)
    parser = Parser("odradek", "", "")
    add_cluster_options(parser, timeout_s=args.timeout)
    return client(parser.parse_args([] if args.profile is None else [f"--profile={args.profile}"]))


class _Named(argparse.Action):
    """This argparse action stores `--registry`, and sets `registry_named`. That distinguishes the option from the
    environment variable, which alone must not change what a command reads or prints."""

    def __call__(self, parser: object, namespace: argparse.Namespace, values: object, option: object = None) -> None:
        namespace.registry, namespace.registry_named = values, True
