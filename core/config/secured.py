"""This module checks that the settings of TLS and SASL agree with the listeners of a node.

It does not open the files that the settings name.

Invariant: a missing setting stops the start; it never switches a check off (CVE-2026-110985).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from odradek.core.config.authentication import (
    EXPECTED,
    KEYS_URL,
    OAUTHBEARER,
    PASSWORD_FILE,
    PLAIN,
    PREFIX,
    TOKEN_URL,
    UNSIGNED,
    UNVERIFIED,
    ListenerSettings,
    definition_of,
    unprefixed,
)
from odradek.core.config.jaas import JAAS, UNSIGNED_USER, known_mechanism, options, plain_users
from odradek.core.config.node import Listener
from odradek.core.config.principal_rules import rules_of
from odradek.core.config.setting import ConfigError

ENABLED = "sasl.enabled.mechanisms"


class NetworkSettings(Protocol):
    """The fields of a `BrokerConfig` that say which listeners a node has, and how they are secured."""

    @property
    def alone(self) -> bool: ...
    @property
    def listeners(self) -> tuple[Listener, ...]: ...
    @property
    def controller_listeners(self) -> tuple[Listener, ...]: ...
    @property
    def controller_listener_names(self) -> tuple[str, ...]: ...
    @property
    def inter_broker_listener_name(self) -> str: ...
    @property
    def secured(self) -> Mapping[str, str]: ...
    @property
    def properties(self) -> Mapping[str, str]: ...


def accepting(config: NetworkSettings, layer: str) -> list[ListenerSettings]:
    """Return the settings of each listener of this node whose protocol uses `layer`, which is "SSL" or "SASL"."""
    return _having(config, layer, [listener.name for listener in (*config.listeners, *config.controller_listeners)])


def dialled(config: NetworkSettings, layer: str) -> list[ListenerSettings]:
    """The listeners of other nodes that this node connects to, and whose protocol has this layer: "SSL" or "SASL".

    The list is empty for a node without a controller listener, because no other node can join it.
    """
    names = config.controller_listener_names
    return _having(config, layer, [config.inter_broker_listener_name, names[0]] if names else [])


def _having(config: NetworkSettings, layer: str, names: list[str]) -> list[ListenerSettings]:
    return [ListenerSettings(config.properties, name) for name in names if layer in config.secured.get(name, "")]


def mechanisms(settings: ListenerSettings) -> tuple[str, ...]:
    """Return the SASL mechanisms that are enabled on a listener. Raises `ConfigError` for an unsupported one."""
    return tuple(known_mechanism(settings.source(ENABLED), name) for name in settings[ENABLED])


def own_logins(config: NetworkSettings) -> list[ListenerSettings]:
    """Return the settings with which this node logs in to other nodes: one view for each SASL listener that it connects
    to, with its mechanism. A node that is alone in its quorum needs no credentials. Raises `ConfigError`."""
    logins = []
    for settings in dialled(config, "SASL"):
        to = "inter.broker" if settings.listener == config.inter_broker_listener_name else "controller"
        name = f"sasl.mechanism.{to}.protocol"
        login = settings.of(known_mechanism(name, settings[name] or mechanisms(settings)[0]))
        opened = any(listener.listener == login.listener for listener in accepting(config, "SASL"))
        if opened and login.mechanism not in mechanisms(settings):
            raise ConfigError(name, f"{login.mechanism} is not in {ENABLED} of listener {login.listener}: add it")
        missing = missing_for_login(login)
        if missing and not config.alone:
            raise ConfigError(name, f"this node logs in to listener {login.listener} of other nodes, and {missing}")
        if not missing:
            logins.append(login)
    return logins


def missing_for_login(settings: ListenerSettings) -> str:
    """Return a message naming the settings that a client still needs to log in with its SASL mechanism, or "" if none
    is missing."""
    login_options = options(settings)
    if settings.mechanism == OAUTHBEARER:
        return "" if settings[TOKEN_URL] or UNSIGNED_USER in login_options else f"{OAUTHBEARER} needs {TOKEN_URL}"
    user = login_options.get("username")
    if user and (login_options.get("password") or user == settings.user_of_password_file):
        return ""
    return f"{settings.mechanism} needs sasl.username and sasl.password, or {JAAS}"


def check(config: NetworkSettings) -> None:
    """Raise `ConfigError` if a listener lacks what its protocol needs."""
    node = ListenerSettings(config.properties)
    if node[PASSWORD_FILE] and not node.user_of_password_file:
        raise ConfigError(PASSWORD_FILE, "set sasl.username to the user whose password the file has")
    for settings in accepting(config, "SSL"):
        rules_of(settings)
    for settings in accepting(config, "SASL"):
        enabled = mechanisms(settings)
        for mechanism in enabled:
            options(settings.of(mechanism))
        if PLAIN in enabled and not plain_users(settings):
            raise ConfigError(
                f"{PREFIX}{settings.listener.lower()}.plain.{JAAS}",
                'PLAIN has no users: set it to PlainLoginModule required user_NAME="PASSWORD" ...;',
            )
        bearer = settings.of(OAUTHBEARER)
        if OAUTHBEARER in enabled and bool(bearer[KEYS_URL]) == bearer[UNSIGNED]:
            raise bearer.error(
                KEYS_URL,
                f"{OAUTHBEARER} on listener {settings.listener} needs the keys that sign tokens: set either this, or "
                f"in tests {UNSIGNED}=true",
            )
        for claim in unverified(bearer) if OAUTHBEARER in enabled else ():
            if not bearer[UNVERIFIED + claim]:
                why = (
                    f"listener {settings.listener} needs the {claim} that tokens must name, because one set of keys "
                    f"often signs for many tenants and services: set it, or {UNVERIFIED}{claim}=true to accept any"
                )
                raise bearer.error(EXPECTED + claim, why)
    own_logins(config)


def unverified(settings: ListenerSettings) -> list[str]:
    """Return those of the OAuth token claims "issuer" and "audience" for which the listener has no expected value,
    although it verifies signed tokens."""
    return [claim for claim in ("issuer", "audience") if settings[KEYS_URL] and not settings[EXPECTED + claim]]


def unused(config: NetworkSettings) -> list[str]:
    """Return the names of the TLS and SASL settings that are set, and that no listener of this node uses."""
    names = []
    for name in filter(definition_of, config.properties):
        own = name.removeprefix(PREFIX).partition(".")[0].upper() if name.startswith(PREFIX) else ""
        protocols = config.secured.get(own, "") if own else " ".join(config.secured.values())
        layer = {"ssl": "SSL", "security": "", "delegation": "", "max": ""}.get(
            unprefixed(name).partition(".")[0], "SASL"
        )
        if layer not in protocols:
            names.append(name)
    return names
