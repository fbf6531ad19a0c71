"""This module tells internal topics from those of users, so that lists and messages can name users' topics first."""


def is_internal(topic: str) -> bool:
    """Whether the name is that of an internal topic, such as `__consumer_offsets` or the registry's `_schemas`."""
    return topic.startswith("_")
