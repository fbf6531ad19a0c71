"""The tagged fields that only Odradek has, which other libraries cannot write again."""

from typing import Any

from odradek.core.wire.registry import OWN_TAGS
from odradek.core.wire.schema import shape


def is_own(field: Any) -> bool:
    """Whether this is a tagged field that Kafka does not have."""
    return (field.tag or 0) >= OWN_TAGS


def clear_own_fields(ours: Any) -> None:
    """Give their defaults to the fields that Kafka does not have, also in the entries of lists."""
    for field in shape(ours).fields:
        if is_own(field):
            setattr(ours, field.name, getattr(type(ours)(), field.name))
        elif field.kind == "array" and isinstance(field.of, type):
            for entry in getattr(ours, field.name) or ():
                clear_own_fields(entry)
