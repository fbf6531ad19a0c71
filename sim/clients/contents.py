"""This module fills and reads any message by its declaration, so that a client can use an API that it has no code for.

Invariant: a filled message can be encoded in its version.
"""

from collections.abc import Callable
from typing import Any, Final

from odradek.core.wire.schema import shape

ERROR_FIELDS: Final = ("error_code", "partition_error_code")


def filled(kind: type[Any], version: int, text: Callable[[str], str] = lambda field: "x", /, **values: Any) -> Any:
    """Build a message with one entry in each list. `text` maps the name of a string field to its value; `values`
    replace fields at any depth."""
    message = kind()
    for field in shape(kind).fields:
        if not field.carried(version):
            continue
        if field.name in values:
            setattr(message, field.name, values[field.name])
        elif field.kind == "string":
            setattr(message, field.name, text(field.name))
        elif field.kind == "array" and isinstance(field.of, type):
            setattr(message, field.name, (filled(field.of, version, text, **values),))
        elif field.kind == "array":
            setattr(message, field.name, ({"string": text(field.name), "uuid": bytes(16)}.get(field.of.__name__, 0),))
    return message


def codes(value: Any) -> set[int]:
    """Return all nonzero error codes in a response, or in a list of responses."""
    if isinstance(value, tuple | list):
        return {code for member in value for code in codes(member)}
    error_codes: set[int] = set()
    for field in shape(type(value)).fields if hasattr(value, "__wire__") else ():
        field_value = getattr(value, field.name)
        error_codes |= {field_value} if field.name in ERROR_FIELDS else codes(field_value)
    return error_codes - {0}
