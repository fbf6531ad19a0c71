"""This module makes the endpoints of commands, whose security comes from an option and from environment variables.

Invariant: only the variables with a server's own prefix apply to it. So neither the credentials for the brokers nor
those for another server reach it, and switching off the check of the brokers' host names does not affect it.
"""

import os
from collections.abc import Mapping, Sequence
from urllib.parse import SplitResult

from odradek.core.config.setting import ConfigError
from odradek.io.base.errors import Failed
from odradek.io.base.http.endpoint import HttpEndpoint, Policy
from odradek.io.base.http.security import BEARER_TOKEN, LOGIN_PROPERTIES, USER_INFO, HttpSecurity

TRUST_STORE = "ssl.truststore.location"
PROPERTIES = (
    *LOGIN_PROPERTIES,
    TRUST_STORE,
    "ssl.truststore.password",
    "ssl.truststore.type",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.certificate.location",
    "ssl.key.location",
    "ssl.key.password",
)
"""The properties that variables can set."""

KINDS = (("ssl.truststore.",), ("ssl.keystore.", "ssl.certificate.", "ssl.key."), ("basic.", "bearer."))
"""The prefixes of the properties for the trust store, for the client's key, and for the login."""
NAMING = (USER_INFO, BEARER_TOKEN, TRUST_STORE, "ssl.keystore.location", "ssl.key.location")
"""The properties that name one of these, unlike its password or type."""


def security_of_command(
    ca: str | None, ca_option: str, prefix: str = "", saved: Mapping[str, str] | None = None
) -> HttpSecurity:
    """Return the security for a server. `ca` is the file of authorities that the option `ca_option` names.

    With a `prefix`, variables such as PREFIX + BEARER_AUTH_TOKEN set the other `PROPERTIES`. The option and the
    variables override the `saved` properties, which come from a file. Raises `Failed` for a misspelled variable, and
    for a `ca` that cannot be used.
    """
    properties = {}
    for variable, value in os.environ.items():
        name = variable.removeprefix(prefix).lower().replace("_", ".")
        if prefix and value and variable.startswith(prefix) and name.startswith(("ssl.", "basic.", "bearer.")):
            if name not in PROPERTIES:
                raise Failed(
                    f"{variable} is unknown: use {', '.join(_variable(prefix, known) for known in PROPERTIES)}"
                )
            properties[name] = value

    given = properties | ({TRUST_STORE: ca} if ca else {})
    # A trust store, a key or a login is replaced as a whole.
    replaced = tuple(kind for kind in KINDS if any(name.startswith(kind) for name in given.keys() & NAMING))
    kept = {name: value for name, value in (saved or {}).items() if not any(map(name.startswith, replaced))}

    def spelled(name: str) -> str:
        if name in kept and name not in given:
            return name
        is_option = name == TRUST_STORE and (ca or name not in properties)
        return ca_option if is_option else _variable(prefix, name)

    security = HttpSecurity(kept | given, spelled)
    try:
        if ca:
            security.tls_context()
    except ConfigError as error:
        raise Failed(f"{error.name}: {error.message}") from None
    return security


def endpoint_of_command(urls: Sequence[SplitResult], policy: Policy, security: HttpSecurity) -> HttpEndpoint:
    """Make an endpoint. Raises `Failed` for a bad login or file."""
    try:
        return HttpEndpoint(urls, policy, security)
    except ConfigError as error:
        raise Failed(f"{error.name}: {error.message}") from None


def _variable(prefix: str, name: str) -> str:
    return prefix + name.upper().replace(".", "_")
