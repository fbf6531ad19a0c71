"""This module resolves references in settings, as Kafka's three config providers do: `${env:NAME}`, `${file:PATH:KEY}`
and `${dir:PATH:FILE}` (KIP-297, KIP-887).

Invariant: only the settings with which a node starts are resolved, never those that a client sets.  No message contains
a value that was read.
"""

import os
import re
from collections.abc import Collection, Mapping

from odradek.core.config.setting import ConfigError, shown
from odradek.io.base.encodings import text_of
from odradek.io.base.named_files import read_file
from odradek.io.base.properties import BYTES_MAX, BadProperties, read_properties

PROVIDERS = "config.providers"
PACKAGE = "org.apache.kafka.common.config.provider"
ENVIRONMENT, FILE, DIRECTORY = (f"{PACKAGE}.{kind}ConfigProvider" for kind in ("EnvVar", "File", "Directory"))

_REFERENCE = re.compile(r"\$\{([^{}:]*+):(?:([^{}:]*+):)?([^{}]*+)\}")


def resolved(
    properties: Mapping[str, str], environment: Mapping[str, str], names: Collection[str] | None = None
) -> dict[str, str]:
    """Return the properties with every reference replaced by its value, and without the settings of the config
    providers themselves. With `names`, only these properties are resolved and returned.

    Raises `ConfigError` for a reference that cannot be resolved. Kafka leaves such a reference in place, which could
    turn its text into a password.
    """
    providers = [alias.strip() for alias in properties.get(PROVIDERS, "").split(",")]

    def value(name: str, found: re.Match[str]) -> str:
        provider, path, key = found[1], found[2] or "", found[3]
        if not provider or provider not in providers:
            return found[0]
        prefix = f"{PROVIDERS}.{provider}."
        parameters = {
            setting.removeprefix(prefix): text.strip()
            for setting, text in properties.items()
            if setting.startswith(prefix)
        }
        try:
            return _provided(parameters, path, key, environment)
        except (OSError, ValueError, BadProperties, re.error) as error:
            why = getattr(error, "strerror", None) or error
            raise ConfigError(name, f"cannot resolve {shown(found[0])}: {why}") from None

    return {
        name: _REFERENCE.sub(lambda found: value(name, found), text)  # noqa: B023 - called at once
        for name, text in properties.items()
        if not name.startswith(PROVIDERS) and (names is None or name in names)
    }


def _provided(parameters: Mapping[str, str], path: str, key: str, environment: Mapping[str, str]) -> str:
    kind = parameters.get("class")
    if kind == ENVIRONMENT:
        if not re.fullmatch(parameters.get("param.allowlist.pattern", ".*"), key):
            raise ValueError("allowlist.pattern does not allow this variable")
        if key not in environment:
            raise ValueError("the variable is not set")
        return environment[key]
    if kind not in (FILE, DIRECTORY):
        raise ValueError(f"the provider's class must be one of {ENVIRONMENT}, {FILE}, {DIRECTORY}")
    path = os.path.abspath(os.path.join(path, key) if kind == DIRECTORY else path)
    allowed = [os.path.abspath(root.strip()) for root in parameters.get("param.allowed.paths", "").split(",") if root]
    if allowed and not any(os.path.commonpath((root, path)) == root for root in allowed):
        raise ValueError("allowed.paths does not allow this file")
    if kind == DIRECTORY:
        return text_of(read_file(path, BYTES_MAX), path)
    properties = read_properties(path)
    if key not in properties:
        raise ValueError("the file has no such key")
    return properties[key]
