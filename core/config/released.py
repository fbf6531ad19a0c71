"""This module recognizes the values of settings that nodes of feature level 2 cannot read.

That release had narrower ranges and a narrower syntax for some settings.

Invariant: a value for which `is_new` is false does not stop a node of level 2 that finds it in the metadata.
"""

from typing import Final

from odradek.core.config.setting import ConfigType, Setting
from odradek.core.config.topic import ACCEPTED

NEW_FOR_TOPICS: Final = (
    "errors.deadletterqueue.group.enable",
    "internal.segment.bytes",
    "max.decompressed.message.bytes",
)


def is_new(setting: Setting, text: str) -> bool:
    """Return whether this value of the setting needs Odradek's feature level 3, because nodes of the earlier release
    (level 2) cannot read it. The value must be valid for the setting."""
    text = text.strip()
    if setting.name in NEW_FOR_TOPICS:  # Among broker settings, an old node ignores a name that it does not know.
        return setting is ACCEPTED[setting.name] or text != setting.default
    if setting.name == "max.connections.per.ip.overrides":
        return bool(text)
    if setting.name == "max.connections.per.ip" and int(text) == 0:
        return True
    if setting.name == "max.connection.creation.rate":
        return text != setting.default
    if setting.name in ("preallocate", "log.preallocate"):
        return text.lower() == "true"
    if setting.type is ConfigType.LIST and text:
        elements = [element.strip() for element in text.split(",")]
        return "" in elements or len(dict.fromkeys(elements)) != len(elements)
    if setting.type in (ConfigType.INT, ConfigType.LONG):
        return len(text.lstrip("+-")) > 19 or (setting.minimum is not None and int(text) < setting.minimum)
    return setting.type is ConfigType.DOUBLE and text[-1] in "dDfF"
