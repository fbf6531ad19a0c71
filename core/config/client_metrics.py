"""This module defines and validates the settings of a client metrics subscription (KIP-714).

Invariant: every `MetricsSubscription` is valid.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from odradek.core.config.pattern import Pattern
from odradek.core.config.setting import ConfigError, ConfigType, Setting, read, shown

INTERVAL_MS: Final = 300_000
ALL: Final = "*"
CHARS_MAX: Final = {"interval.ms": 64, "match": 512, "metrics": 8192}

SELECTORS: Final = (
    *("client_instance_id", "client_id", "client_software_name", "client_software_version"),
    *("client_source_address", "client_source_port"),
)

SUBSCRIPTION: Final = {
    row.name: row
    for row in (
        Setting("interval.ms", ConfigType.INT, str(INTERVAL_MS), "Milliseconds between two pushes.", 100, 3_600_000),
        Setting("match", ConfigType.LIST, "", "NAME=REGEX, each of which a client must match. Empty: all clients."),
        Setting("metrics", ConfigType.LIST, "", "The beginnings of the names of the metrics to push, or * for all."),
    )
}


class MetricsSubscription(NamedTuple):
    """A subscription says which clients push which metrics, and how often."""

    interval_ms: int
    match: dict[str, Pattern]
    """The patterns that a client must match, by the name of a client property in `SELECTORS`."""
    metrics: tuple[str, ...]


def subscription(texts: Mapping[str, str]) -> MetricsSubscription:
    """Parse the settings of a subscription. Raises `ConfigError`."""
    for name, text in texts.items():
        if name not in SUBSCRIPTION:
            raise ConfigError(name, f"Unknown client metrics configuration: {shown(name)}")
        if len(text) > CHARS_MAX[name]:
            raise ConfigError(name, f"{name} has at most {CHARS_MAX[name]} characters: use several subscriptions.")
    values: dict[str, Any] = {
        name: read(setting, texts.get(name, setting.default or "")) for name, setting in SUBSCRIPTION.items()
    }
    return MetricsSubscription(values["interval.ms"], dict(map(_selector, values["match"])), values["metrics"])


def _selector(text: str) -> tuple[str, Pattern]:
    name, _, expression = (part.strip() for part in text.partition("="))
    try:
        if name not in SELECTORS or not expression:
            raise ValueError(f"write NAME=REGEX with one of {', '.join(SELECTORS)}")
        return name, Pattern(expression)
    except ValueError as error:
        raise ConfigError("match", f"Illegal client matching pattern: {shown(text)}: {shown(str(error))}") from None
