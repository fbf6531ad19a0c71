"""This module reads SASL credentials from `sasl.jaas.config`, and from the plain settings that replace its options.

Invariant: a login module is a name to compare, never a class to load (CVE-2023-25194).  No error contains a part of the
JAAS text.
"""

import re
from collections.abc import Mapping
from typing import Final

from odradek.core.config.authentication import MECHANISMS, OAUTHBEARER, PLAIN, SCRAM_256, SCRAM_512, ListenerSettings
from odradek.core.config.setting import ConfigError, shown

JAAS: Final = "sasl.jaas.config"
UNSIGNED_USER: Final = "unsecuredLoginStringClaim_sub"

NO_KERBEROS: Final = (
    "GSSAPI (Kerberos) is not supported: use SCRAM-SHA-512, OAUTHBEARER with your identity provider, or client "
    "certificates"
)

_MODULES: Final = {
    "PlainLoginModule": (PLAIN,),
    "ScramLoginModule": (SCRAM_512, SCRAM_256),
    "OAuthBearerLoginModule": (OAUTHBEARER,),
}
_AS_OPTION: Final = {
    "sasl.username": "username",
    "sasl.password": "password",
    "sasl.oauthbearer.client.credentials.client.id": "clientId",
    "sasl.oauthbearer.client.credentials.client.secret": "clientSecret",
    "sasl.oauthbearer.scope": "scope",
}
_WORD: Final = r"""("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^\s"'=;]++)"""
_HEAD: Final = re.compile(r"\s*+([\w.$]++)\s++(?i:required|requisite|sufficient|optional)\b")
_OPTION: Final = re.compile(rf"\s*+{_WORD}\s*+=\s*+{_WORD}", re.DOTALL)


def parse(text: str, modules: Mapping[str, tuple[str, ...]] = _MODULES) -> tuple[tuple[str, ...], dict[str, str]]:
    """Parse a JAAS entry, and return the SASL mechanisms of its login module and the module's options. `modules` has
    the accepted login modules with their mechanisms. Raises ValueError."""
    head = _HEAD.match(text)
    if head is None:
        raise ValueError('write it as MODULE required NAME="VALUE" ...;')
    module = head[1].rpartition(".")[2]
    if module not in modules:
        raise ValueError(NO_KERBEROS if module == "Krb5LoginModule" else f"use one of {', '.join(modules)}")
    module_options, position = {}, head.end()
    while option := _OPTION.match(text, position):
        module_options[_unquoted(option[1])] = _unquoted(option[2])
        position = option.end()
    if text[position:].strip() != ";":
        raise ValueError(f'expected NAME="VALUE" or the final ; after character {position}')
    return modules[module], module_options


def _unquoted(word: str) -> str:
    return re.sub(r"(?s)\\(.)", r"\1", word[1:-1]) if word[0] in "\"'" else word


def module_of(settings: ListenerSettings) -> tuple[tuple[str, ...], dict[str, str]]:
    """The mechanisms and options of the login module in `sasl.jaas.config`; both are empty if it is not set. Raises
    `ConfigError`."""
    try:
        return parse(settings[JAAS]) if settings[JAAS] else ((), {})
    except ValueError as error:
        raise settings.error(JAAS, str(error)) from None


def options(settings: ListenerSettings) -> dict[str, str]:
    """Return the JAAS options for the listener and mechanism of `settings`. Raises `ConfigError`.

    A plain setting such as `sasl.username` replaces its option, unless `sasl.jaas.config` is set with a longer listener
    prefix.
    """
    module_options = module_of(settings)[1]
    prefix = settings.source(JAAS).removesuffix(JAAS)
    for name, option in _AS_OPTION.items():
        if settings[name] and (option not in module_options or settings.source(name).startswith(prefix)):
            module_options[option] = settings[name]
    return module_options


def plain_users(settings: ListenerSettings) -> dict[str, str]:
    """The passwords of the users that PLAIN accepts, by name."""
    module_options = options(settings.of(PLAIN))
    return {name.removeprefix("user_"): module_options[name] for name in module_options if name.startswith("user_")}


def known_mechanism(setting: str, text: str) -> str:
    """Return the upper-case name of the SASL mechanism in `text`. Raises `ConfigError` if it is not supported."""
    if text.upper() == "GSSAPI":
        raise ConfigError(setting, NO_KERBEROS)
    if text.upper() not in MECHANISMS:
        raise ConfigError(setting, f"'{shown(text)}' is not a mechanism: use {', '.join(MECHANISMS)}")
    return text.upper()
