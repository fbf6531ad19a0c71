"""The options that name a schema registry, and the client for the registry of a command's target.

Invariant: a command that does not use the registry imports nothing for it. A registry gets the command's login to the
cluster only if the user has named that registry, it has no other login, it asks for the login to this very cluster, and
the connection has TLS or stays on this machine.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.shared.target import REGISTRY_VARIABLE, Registry
from odradek.io.cli.shared.terminal import Parser, client_for, target_of, warn_harmless
from odradek.io.client import Client
from odradek.io.client.errors import ClientError

if TYPE_CHECKING:
    from odradek.io.web.registry.client import RegistryClient

REGISTRY = "http://localhost:8081"
TOKEN_SOURCE = "bearer.auth.credentials.source"


def add_registry_options(parser: Parser, default: str | None = None) -> None:
    """Add the options that name a registry. After parsing, `registry` is the URL of the target's, or `default`."""
    parser.add_argument(
        "--registry",
        metavar="URL",
        action=_Named,
        help=f"the schema registry, or a list; may have USER:PASSWORD@ ({default or 'none'}) [{REGISTRY_VARIABLE}]",
    )
    parser.add_argument(
        "--registry-ca", metavar="FILE", help="the CA certificates to trust for the schema registry (the system's)"
    )
    parser.set_defaults(registry_named=False, default_registry=default)


def registry_client(args: argparse.Namespace) -> RegistryClient:
    """A client for the registry of the command's target, with the chosen `--timeout`."""
    target = target_of(args)
    connect = partial(client_for, target, args.timeout, streams=True)
    registry = client_of_registry(target.registry._replace(url=args.registry), args, connect, f"{REGISTRY_VARIABLE}_")
    # `odradek schema` needs no brokers, so the default ones say nothing about what it means.
    if target.registry.inherited_from and ("brokers" in args or not target.is_default):
        registry.check_cluster = partial(_check_cluster, registry.url, target.registry.inherited_from, connect)
    # A server whose visitors log in for themselves must never ask the registry with its own login.
    is_lent = "no_login" not in args or args.no_login or args.users or getattr(args, "user_header", None)
    if is_lent and target.registry.url:
        inherit_login(registry, connect)
    return registry


def client_of_registry(
    chosen: Registry,
    args: argparse.Namespace,
    connect: Callable[[], Client],
    prefix: str = "",
    option: str = "--registry",
    ca_option: str = "--registry-ca",
) -> RegistryClient:
    """Make the client for a registry of the cluster of `connect`. `prefix` is that of its variables, and the two
    options are those that name it and its authorities. Raises `Usage` and `Failed`."""
    from odradek.io.base.http.commands import security_of_command  # noqa: PLC0415 - start-up time
    from odradek.io.base.http.security import CREDENTIALS_SOURCE  # noqa: PLC0415 - start-up time
    from odradek.io.web.registry.client import RegistryClient  # noqa: PLC0415 - start-up time

    saved = dict(chosen.security)
    if saved.get(TOKEN_SOURCE, "STATIC_TOKEN").strip() != "STATIC_TOKEN":
        raise Failed(f"{TOKEN_SOURCE}: only STATIC_TOKEN is supported: remove it, or set bearer.auth.token")
    inherits_password = saved.get(CREDENTIALS_SOURCE, "").strip() == "SASL_INHERIT"
    if inherits_password:
        del saved[CREDENTIALS_SOURCE]
    ca = getattr(args, ca_option.removeprefix("--").replace("-", "_"))
    security = security_of_command(ca, ca_option, prefix, saved)
    try:
        registry = RegistryClient(chosen.url or "", timeout_s=args.timeout, security=security)
    except ValueError as error:
        raise Usage(f"{option}: {error}") from None
    registry.why_read_only = chosen.why_read_only
    if inherits_password and not registry.endpoint.has_login:
        with connect() as cluster:
            return registry.with_authorization(cluster.http_authorization())
    return registry


def _check_cluster(url: str, inherited_from: str, connect: Callable[[], Client], registrys_cluster: str) -> None:
    """Raise `RegistryError` unless a registry belongs to the cluster of `connect`."""
    from odradek.io.web.registry.errors import Code, RegistryError  # noqa: PLC0415 - start-up time

    registry = f"the registry at {url} (from {inherited_from})"
    advice = "name the registry with --registry, or in the profile"
    try:
        with connect() as cluster:
            cluster_id = cluster.metadata(()).id
    except ClientError as error:
        text = f"it is not known whether {registry} belongs to this cluster ({error}): {advice}"
        raise RegistryError(Code.UNAVAILABLE, text) from None
    if cluster_id not in (None, registrys_cluster):
        text = f"{registry} belongs to another cluster than {cluster.cluster_name}, so its schema ids differ: {advice}"
        raise RegistryError(Code.UNAVAILABLE, text)


def inherit_login(registry: RegistryClient, connect: Callable[[], Client]) -> None:
    """Let a registry client log in as the clients of `connect` do, if the registry asks for that."""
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
                if not all(url.scheme == "https" or url.hostname in ("localhost", "127.0.0.1", "::1") for url in urls):
                    why = "it is reached without HTTPS"
                elif f'"{realm_of(cluster.metadata(()).id)}"' not in challenge:
                    why = "it belongs to another cluster"
                else:
                    return partial(authorization, cluster)
            except ClientError as error:
                why = str(error)
        warn_harmless([f"{registry.url} does not get the login to {cluster.cluster_name}: {why}."])
        return None

    registry.on_challenge = on_challenge


class _Named(argparse.Action):
    """This argparse action stores `--registry`, and sets `registry_named`. That distinguishes the option from the
    other sources of a registry, which alone must not change what a command reads or prints."""

    def __call__(self, parser: object, namespace: argparse.Namespace, values: object, option: object = None) -> None:
        namespace.registry, namespace.registry_named = values, True
