"""The credentials in the settings of SASL: `sasl.jaas.config`, and the plain settings that replace its options.

Knows: the syntax of one JAAS module, and the names of Kafka's modules.  Does not know: how a mechanism works.
Invariant: a module is a name to compare, never a class to load (CVE-2023-25194).  No error contains a part of the text.
"""

import re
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


def parse(text: str) -> tuple[tuple[str, ...], dict[str, str]]:
    """The mechanisms that the module is for, and its options.  Raises ValueError."""
    head = _HEAD.match(text)
    if head is None:
        raise ValueError('write it as MODULE required NAME="VALUE" ...;')
    module = head[1].rpartition(".")[2]
    if module not in _MODULES:
        raise ValueError(NO_KERBEROS if module == "Krb5LoginModule" else f"use one of {', '.join(_MODULES)}")
    found, at = {}, head.end()
    while option := _OPTION.match(text, at):
        found[_unquoted(option[1])] = _unquoted(option[2])
        at = option.end()
    if text[at:].strip() != ";":
        raise ValueError(f'expected NAME="VALUE" or the final ; after character {at}')
    return _MODULES[module], found


def _unquoted(word: str) -> str:
    return re.sub(r"(?s)\\(.)", r"\1", word[1:-1]) if word[0] in "\"'" else word


def module_of(settings: ListenerSettings) -> tuple[tuple[str, ...], dict[str, str]]:
    """`parse` of the setting; nothing if it is not set.  Raises `ConfigError`."""
    try:
        return parse(settings[JAAS]) if settings[JAAS] else ((), {})
    except ValueError as error:
        raise settings.error(JAAS, str(error)) from None


def options(settings: ListenerSettings) -> dict[str, str]:
    """The options for the mechanism of these settings.  A plain setting replaces an option, unless the module has the
    longer prefix.  Raises `ConfigError`."""
    found = module_of(settings)[1]
    prefix = settings.source(JAAS).removesuffix(JAAS)
    for name, option in _AS_OPTION.items():
        if settings[name] and (option not in found or settings.source(name).startswith(prefix)):
            found[option] = settings[name]
    return found


def plain_users(settings: ListenerSettings) -> dict[str, str]:
    """The passwords of the users that PLAIN accepts, by name."""
    found = options(settings.of(PLAIN))
    return {name.removeprefix("user_"): found[name] for name in found if name.startswith("user_")}


def known_mechanism(setting: str, text: str) -> str:
    """The mechanism with this name, in any case.  Raises `ConfigError`."""
    if text.upper() == "GSSAPI":
        raise ConfigError(setting, NO_KERBEROS)
    if text.upper() not in MECHANISMS:
        raise ConfigError(setting, f"'{shown(text)}' is not a mechanism: use {', '.join(MECHANISMS)}")
    return text.upper()
