"""This module has Kafka's rules for topic names, and the names of the internal topics.

Invariant: a valid name is ASCII without separators, so it can be shown and logged unchanged.
"""

from typing import Final

NAME_CHARS_MAX: Final = 249

OFFSETS_TOPIC: Final = "__consumer_offsets"
TRANSACTIONS_TOPIC: Final = "__transaction_state"
SHARE_STATE_TOPIC: Final = "__share_group_state"
METADATA_TOPIC: Final = "__cluster_metadata"
INTERNAL_TOPICS: Final = (OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC)
"""Topics that belong to coordinators: clients see them as internal, and they are compacted."""

LAST_APPLIED_TOPIC: Final = "__odradek_apply"
"""The topic in which `odradek apply --remember` keeps the declared values. To brokers it is an ordinary topic."""

_ALLOWED: Final = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-")


def why_invalid(name: str) -> str | None:
    """What is wrong with a topic's name, for the error message; None if it is valid."""
    if not name:
        return "Topic name is invalid: the empty string is not allowed"
    if name in (".", ".."):
        return f"Topic name is invalid: '{name}' is not allowed"
    if len(name) > NAME_CHARS_MAX:
        return f"Topic name is invalid: the length of the name is {len(name)}, longer than {NAME_CHARS_MAX}"
    if not _ALLOWED.issuperset(name):
        return f"Topic name is invalid: {name!a} has characters other than ASCII letters, digits, '.', '_' and '-'"
    return None


def collides(name: str) -> bool:
    """Whether the name contains '.' or '_', and so can collide with another topic's name: metric names do not
    distinguish these two characters."""
    return "." in name or "_" in name


def metric_name(name: str) -> str:
    """Return a topic's name as metrics show it. Two topics collide if these names are equal."""
    return name.replace(".", "_")
