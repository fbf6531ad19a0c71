"""The options that name a schema registry.

Invariant: a command that does not use the registry imports nothing for it.
"""

from __future__ import annotations

import argparse
import os
from typing import TYPE_CHECKING

from odradek.io.base.errors import Usage
from odradek.io.cli.shared.terminal import Parser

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
    return registry


class _Named(argparse.Action):
    """This argparse action stores `--registry`, and sets `registry_named`. That distinguishes the option from the
    environment variable, which alone must not change what a command reads or prints."""

    def __call__(self, parser: object, namespace: argparse.Namespace, values: object, option: object = None) -> None:
        namespace.registry, namespace.registry_named = values, True
