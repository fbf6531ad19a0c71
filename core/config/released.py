"""The feature level from which a value of a setting may be stored in the metadata.

Invariant: a node of the level that `level_needed` returns can read the value.
"""

from typing import Final

from odradek.core.config.setting import ConfigType, Setting

KAFKA_SYNTAX_LEVEL: Final = 3
"""The level from which nodes read every spelling of a list or a number that Kafka accepts."""


def level_needed(setting: Setting, text: str) -> int:
    """Return the feature level that this value needs. The value must be valid for the setting."""
    text = text.strip()
    return max(
        setting.level,
        setting.value_level(text) if setting.value_level else 1,
        KAFKA_SYNTAX_LEVEL if _has_newer_syntax(setting, text) else 1,
    )


def _has_newer_syntax(setting: Setting, text: str) -> bool:
    if setting.type is ConfigType.LIST and text:
        elements = [element.strip() for element in text.split(",")]
        return "" in elements or len(dict.fromkeys(elements)) != len(elements)
    if setting.type in (ConfigType.INT, ConfigType.LONG):
        return len(text.lstrip("+-")) > 19 or (setting.minimum is not None and int(text) < setting.minimum)
    return setting.type is ConfigType.DOUBLE and text[-1] in "dDfF"
