"""This module decides where a command connects, and as whom. Every command, shim and server asks `resolve`.

The brokers come from the first of: `-b`, `--profile`, the client file, `ODRADEK_BROKERS`, `ODRADEK_PROFILE`,
`profile use`, and the default. A client file that contradicts the option or variable which would otherwise decide is
refused. The login and the registry then follow the brokers.

Invariant: the login of a profile that the command line does not name goes only to that profile's own brokers. A
property that decides where or as whom a command connects is obeyed or refused, and never dropped.
"""

import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from odradek.core.config.setting import ConfigError
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.masking import without_url_credentials
from odradek.io.base.properties import BadProperties, read_properties
from odradek.io.cli.shared import profile_files
from odradek.io.cli.shared.profile_files import READ_ONLY, REGISTRY_URL, SERVERS
from odradek.io.client.link import Address, addresses

BROKERS = "localhost:9092"
BROKERS_VARIABLE = "ODRADEK_BROKERS"
CONFIG_VARIABLE = "ODRADEK_COMMAND_CONFIG"
PROFILE_VARIABLE = "ODRADEK_PROFILE"
REGISTRY_VARIABLE = "ODRADEK_REGISTRY"

SECURITY = ("security.", "sasl.", "ssl.")
"""The prefixes of the client properties for TLS and SASL."""
REGISTRY_PREFIX = "schema.registry."
REGISTRY_LOGIN = ("basic.auth.", "bearer.auth.")
"""Confluent's clients also take the registry's properties that begin like this without `REGISTRY_PREFIX`."""
SERVERS_NAMES = (SERVERS, "metadata.broker.list", "bootstrap.controllers")
"""The names under which Java's clients and librdkafka take the first addresses."""

_TRUST = ("ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem")
_MECHANISM = ("sasl.mechanism", "sasl.mechanisms")
REPLACES = {
    **dict.fromkeys(_TRUST, _TRUST),
    **dict.fromkeys(_MECHANISM, _MECHANISM),
    "sasl.jaas.config": ("sasl.username", "sasl.password"),
}
"""The properties that say the same thing in another form. One of a later source replaces those of earlier sources."""


class Choice(NamedTuple):
    """What a command line says about its cluster."""

    brokers: str | None = None
    profile: str | None = None
    file: str | None = None
    """The path of a client file."""
    properties: Sequence[tuple[str, str]] = ()
    """Single client properties, as from `-X`."""
    registry: str | None = None
    file_content: Mapping[str, str] | None = None
    """The properties of the client file, if the caller has read it already."""
    uses_profiles: bool = True
    """False for Kafka's tools, which take neither brokers nor a login from a profile. A read-only one still binds."""


class Registry(NamedTuple):
    """The schema registry of a command."""

    url: str | None
    """None if nothing names one. A command may then use a default."""
    security: dict[str, str]
    """The properties for its TLS and its login, without `REGISTRY_PREFIX`."""
    inherited_from: str
    """Names where the registry comes from if that is not where the brokers come from. Such a registry may belong to
    another cluster, where its schema ids mean other schemas. Empty otherwise."""
    why_read_only: str


class Target(NamedTuple):
    """The cluster of a command, its login, and its registry."""

    brokers: str
    origin: str
    """Where the brokers come from, such as "profile live-eu". It is empty for `-b` and for the default."""
    is_default: bool
    """Whether nothing names any brokers."""
    profile: str
    """The name of the profile that has provided the brokers, if one has."""
    security: dict[str, str]
    """The properties for TLS and SASL."""
    registry: Registry
    why_read_only: str
    """If this is set, the command must change nothing, and this is the error."""
    warning: str = ""


class _Source(NamedTuple):
    """A profile, a client file, or the variables."""

    label: str
    properties: Mapping[str, str]
    profile: str = ""

    @property
    def brokers(self) -> str:
        return next(filter(None, (self.properties.get(name, "").strip() for name in SERVERS_NAMES)), "")

    def shares_a_broker_with(self, brokers: str) -> bool:
        return not _addresses(self.brokers).isdisjoint(_addresses(brokers))


_NOTHING = _Source("", {})


def resolve(choice: Choice, environment: Mapping[str, str]) -> Target:
    """Decide the brokers, the login and the registry of a command together. Raises `Usage`, `Failed` and OSError."""
    file = _file(choice, environment)
    variables = _Source(
        BROKERS_VARIABLE,
        {SERVERS: environment.get(BROKERS_VARIABLE, ""), REGISTRY_URL: environment.get(REGISTRY_VARIABLE, "")},
    )
    is_profile_named = choice.profile is not None
    needs_profile = choice.uses_profiles and not (choice.brokers is not None or variables.brokers)
    is_profile_in_variable = bool(environment.get(PROFILE_VARIABLE))
    if choice.profile is not None:
        profile = _profile(choice.profile)
    else:
        is_needed = needs_profile and (is_profile_in_variable or not file.brokers)
        profile = _current_profile(environment, is_needed=is_needed)

    # This source names the brokers unless `-b` or the file does.
    rival = profile if is_profile_named or needs_profile else variables
    if choice.brokers is not None:
        source = _Source("", {SERVERS: choice.brokers})
    elif file.brokers:
        is_rival_meant = rival is variables or is_profile_named or is_profile_in_variable
        if is_rival_meant and rival.brokers and not rival.shares_a_broker_with(file.brokers):
            raise Usage(
                f"{file.label} names the brokers {_quoted(file.brokers)}, but {rival.label} names "
                f"{_quoted(rival.brokers)}: use only one of them, or choose the brokers with -b"
            )
        source = profile if is_profile_named else file
    else:
        source = rival
    is_default = choice.brokers is None and not source.brokers
    brokers = BROKERS if is_default else source.brokers

    is_profiles_cluster = is_profile_named or source is profile or profile.shares_a_broker_with(brokers)
    gets_profile = is_profile_named or (choice.uses_profiles and _addresses(brokers) <= _addresses(profile.brokers))
    applied = profile if gets_profile else _NOTHING
    of_variables = {
        variable.removeprefix("ODRADEK_").lower().replace("_", "."): value
        for variable, value in environment.items()
        if variable.startswith("ODRADEK_") and value
    }
    merged = merge(applied.properties, file.properties, of_variables, dict(choice.properties))

    why_read_only = _why_read_only([file, profile] if is_profiles_cluster else [file])
    # A file that the command line names is meant as a whole, even if it leaves the brokers to another source.
    meant = file if choice.file and not file.brokers else source
    registry = _registry(choice, environment, brokers, [meant, file, applied, variables], why_read_only)
    if registry.url and _url(registry.url) == _url(profile.properties.get(REGISTRY_URL)) and not why_read_only:
        # A read-only profile also protects its registry from a command that has other brokers.
        registry = registry._replace(why_read_only=_why_read_only([profile]))

    warning = ""
    is_named = choice.brokers is not None or is_profile_named or bool(choice.file and file.brokers)
    if not is_named and environment.get(BROKERS_VARIABLE) == "":  # Usually from a script that means another cluster.
        chosen = brokers if is_default else f"the {source.label} ({brokers})"
        warning = f"{BROKERS_VARIABLE} is set but empty, so {chosen} applies, for reading only."
        why_read_only = why_read_only or (
            f"{BROKERS_VARIABLE} is set but empty, so nothing is changed in {chosen}: set it, unset it, or name the "
            "cluster with -b or --profile"
        )
    return Target(
        brokers=brokers,
        origin="" if is_default else source.label,
        is_default=is_default,
        profile=source.profile,
        security={name: value for name, value in merged.items() if name.startswith(SECURITY)},
        registry=registry,
        why_read_only=why_read_only,
        warning=warning,
    )


def _registry(
    choice: Choice, environment: Mapping[str, str], brokers: str, sources: list[_Source], why_read_only: str
) -> Registry:
    """Choose the registry among the `sources`, of which the first is the one that the user has meant."""
    naming = [source for source in sources if source.properties.get(REGISTRY_URL, "").strip()]
    belonging = [source for source in naming if source is sources[0] or source.shares_a_broker_with(brokers)]
    url, inherited_from = choice.registry, ""
    if url is None and naming:
        source = (belonging or naming)[0]
        url = source.properties[REGISTRY_URL].strip()
        inherited_from = "" if belonging else source.label.replace(BROKERS_VARIABLE, REGISTRY_VARIABLE)
    elif url is None:
        inherited_from = "" if _addresses(brokers) == _addresses(BROKERS) else "the default"
        if environment.get(REGISTRY_VARIABLE) == "":
            why_read_only = why_read_only or (
                f"{REGISTRY_VARIABLE} is set but empty, so nothing is changed in the default registry: set it, unset "
                "it, or name the registry with --registry"
            )
    # The login for one registry is not sent to another.
    owners = [source for source in sources[:0:-1] if _url(source.properties.get(REGISTRY_URL)) in ("", _url(url))]
    security = merge(*(_registry_security(source.properties) for source in owners))
    return Registry(url, security, inherited_from, why_read_only)


def _registry_security(properties: Mapping[str, str]) -> dict[str, str]:
    return {
        name.removeprefix(REGISTRY_PREFIX): value
        for name, value in properties.items()
        if name.startswith(REGISTRY_LOGIN)
        or name.startswith(tuple(REGISTRY_PREFIX + prefix for prefix in (*REGISTRY_LOGIN, "ssl.")))
    }


def merge(*sources: Mapping[str, str]) -> dict[str, str]:
    """Merge the properties of several sources. A later source overrides an earlier one."""
    merged: dict[str, str] = {}
    for source in sources:
        replaced = {other for name in source for other in REPLACES.get(name, ())}
        merged = {name: value for name, value in merged.items() if name not in replaced} | dict(source)
    return merged


def properties_in(path: str | None) -> dict[str, str]:
    """The properties in the file that an option names, if it names one. Raises `Failed` and OSError."""
    try:
        return read_properties(path) if path else {}
    except BadProperties as error:
        raise Failed(str(error)) from None


def _file(choice: Choice, environment: Mapping[str, str]) -> _Source:
    path = choice.file if choice.file is not None else environment.get(CONFIG_VARIABLE)
    content = properties_in(path) if choice.file_content is None else choice.file_content
    return _source(f"file {path}", content) if content else _NOTHING


def _profile(name: str) -> _Source:
    return _source(f"profile {name}", profile_files.load(name))._replace(profile=name)


def _current_profile(environment: Mapping[str, str], *, is_needed: bool) -> _Source:
    """The profile of the variable, or else of `profile use`. A broken one stops only the commands that need it."""
    name = environment[PROFILE_VARIABLE] if PROFILE_VARIABLE in environment else profile_files.current()
    with suppress(*(() if is_needed else (Failed, Usage, OSError))):
        return _profile(name) if name else _NOTHING
    return _NOTHING


def _source(label: str, properties: Mapping[str, str]) -> _Source:
    """Make a source of the properties, with the references to their `config.providers` resolved."""
    if "config.providers" not in properties:
        return _Source(label, properties)
    from odradek.io.broker.startup.providers import resolved  # noqa: PLC0415 - start-up time

    used = (*SERVERS_NAMES, *SECURITY, REGISTRY_PREFIX, *REGISTRY_LOGIN, READ_ONLY)
    try:
        return _Source(label, resolved(properties, os.environ, [name for name in properties if name.startswith(used)]))
    except ConfigError as error:
        raise Failed(f"{label}: {error.name}: {error.message} (see config.providers)") from None


def _why_read_only(sources: Iterable[_Source]) -> str:
    for source in sources:
        if READ_ONLY in source.properties:
            from odradek.io.base.quantities import BadValue, boolean  # noqa: PLC0415 - start-up time

            try:
                if boolean(READ_ONLY, source.properties[READ_ONLY]):
                    return f"the {source.label} is read-only, so nothing is changed"
            except BadValue as error:
                raise Failed(f"{source.label}: {error}") from None
    return ""


def _addresses(brokers: str) -> set[Address]:
    """The addresses in a list, spelled so that they can be compared. An invalid list stands for itself; the client
    reports it if it is used."""
    try:
        parsed = addresses(brokers) if brokers else ()
    except ValueError:
        return {Address(brokers, 0)}
    return {Address("localhost" if host == "127.0.0.1" else host.lower().rstrip("."), port) for host, port in parsed}


def _url(text: str | None) -> str:
    return (text or "").strip().rstrip("/")


def _quoted(brokers: str) -> str:
    return ascii(without_url_credentials(brokers).rpartition("@")[2][:200])
