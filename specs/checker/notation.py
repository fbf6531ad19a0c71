"""This module encodes TLA+ values as JSON for traces, and decodes them.

Each value is a pair of kind and content, so that `TraceFile.tla` can read it too.

    number, string, true/false   ["=", itself]
    sequence                     ["seq", [elements]]
    record                       ["rec", {field: value, ...}]
    set                          ["set", [elements]]
    any other function           ["fn", [[argument, value], ...]]
    model value                  ["model", "name"]

Invariant: decoding an encoded value returns the same value.
"""

from typing import Any, Final

from odradek.specs.tla.sets import is_set, listed
from odradek.specs.tla.values import FALSE, TRUE, Bool, Fn, ModelValue, Value, from_python, function, rank, show

PLAIN: Final = "="
SEQUENCE: Final = "seq"
RECORD: Final = "rec"
SET: Final = "set"
FUNCTION: Final = "fn"
MODEL: Final = "model"


def to_json(value: Value) -> Any:
    """Encode a TLA+ value in a form that `json.dumps` accepts, with its elements in a fixed order."""
    kind = value.__class__
    if kind is int or kind is str:
        return [PLAIN, value]
    if kind is Bool:
        return [PLAIN, value.truth]
    if kind is tuple:
        return [SEQUENCE, [to_json(x) for x in value]]
    if is_set(value):
        return [SET, [to_json(x) for x in sorted(listed(value), key=rank)]]
    if kind is ModelValue:
        return [MODEL, value.name]
    if kind is Fn:
        pairs = sorted(value.items(), key=lambda pair: rank(pair[0]))
        if all(k.__class__ is str for k in value):
            return [RECORD, {k: to_json(v) for k, v in pairs}]
        return [FUNCTION, [[to_json(k), to_json(v)] for k, v in pairs]]
    raise TypeError(f"{show(value)} cannot be written as JSON")


def from_json(encoded: Any) -> Value:
    """Decode a TLA+ value from its JSON form. Raises ValueError for anything that `to_json` never writes."""
    match encoded:
        case ["=", bool(inner)]:
            return TRUE if inner else FALSE
        case ["=", int(inner) | str(inner)]:
            return from_python(inner)
        case ["seq", list(inner)]:
            return tuple([from_json(x) for x in inner])
        case ["set", list(inner)]:
            return frozenset([from_json(x) for x in inner])
        case ["rec", dict(inner)]:
            return function({key: from_json(value) for key, value in inner.items()})
        case ["fn", list(inner)]:
            return function({from_json(k): from_json(v) for k, v in inner})
        case ["model", str(inner)]:
            return ModelValue(inner)
    raise ValueError(f"no TLA+ value is written as {encoded!r}")


def plain(encoded: Any) -> Value:
    """Any JSON as TLC's Json module reads it: arrays are sequences, objects are records.  Raises ValueError."""
    if isinstance(encoded, bool):
        return TRUE if encoded else FALSE
    if isinstance(encoded, int | str):
        return from_python(encoded)
    if isinstance(encoded, list):
        return tuple([plain(x) for x in encoded])
    if isinstance(encoded, dict):
        return function({key: plain(inner) for key, inner in encoded.items()})
    raise ValueError(f"TLC has no value for {encoded!r}")
