"""This module converts a response to an older version of its API, by resetting the fields that the version lacks.

The caller must decide whether the client can do without those fields.

Invariant: the result can be encoded in that version.
"""

from odradek.core.wire.schema import shape


def narrowed[T](response: T, version: int) -> T:
    """Reset every field of `response` that `version` does not have to its default value, in place, and return the
    response."""
    if version < shape(type(response)).versions[1]:
        _narrow(response, version)
    return response


def _narrow(value: object, version: int) -> None:
    cls = type(value)
    for field in shape(cls).fields:
        if not field.carried(version):
            setattr(value, field.name, getattr(cls(), field.name))
        elif field.kind in ("array", "nested") and isinstance(field.of, type):
            inner = getattr(value, field.name)
            for child in inner or () if field.kind == "array" else (inner,) if inner is not None else ():
                _narrow(child, version)
