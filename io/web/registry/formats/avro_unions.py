"""This module decides when the JSON of a value of an Avro union must name its branch.

A value is shown bare if the encoder would write it with the branch that it has. Otherwise it is shown as in Avro's JSON
encoding: {"AccountClosed": {...}}. If even that would be taken for another branch, such as a map, the name gets an `@`.

Invariant: `branch_of(union, shown(union, index, value))` is `(index, value)`.
"""

from typing import Any

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.avro_logical import logical_type
from odradek.io.web.registry.formats.avro_types import AvroType
from odradek.io.web.registry.formats.avro_writing import FORCED, LAST_CHOICES, attempts, branch_name, fits

JSON_TYPES = {"null": "null", "boolean": "boolean", "array": "array", "record": "object", "map": "object"}
JSON_TYPES |= {"int": "integer", "long": "integer", "float": "fraction", "double": "fraction"}
"""The type of JSON that the ordinary values of a kind have. It is "string" for all other kinds."""


def shown(union: AvroType, index: int, value: Any) -> Any:
    """The JSON for `value`, which was read with the branch at `index`."""
    if value is None or _is_optional(union):
        return value
    name = branch_name(union.parts[index])
    for form in (value, {name: value}):
        for other, inner in attempts(union, form):
            if other == index and inner is value:
                return form
            if _may_take(union.parts[other], inner) and fits(union.parts[other], inner):
                break
    return {FORCED + name: value}


def branch_of(union: AvroType, form: Any) -> tuple[int, Any]:
    """The index of the branch and the bare value, for a result of `shown`."""
    if _is_optional(union):
        return int((union.parts[0].kind == "null") != (form is None)), form
    candidates = [(index, inner) for index, inner in attempts(union, form) if _may_take(union.parts[index], inner)]
    for index, inner in candidates[:-1]:
        if fits(union.parts[index], inner):
            return index, inner
    return candidates[-1]


def may_be_named(union: AvroType, index: int) -> bool:
    """False if `shown` returns all values of a branch bare. It needs no value, so a compiled reader can ask once."""
    branch = union.parts[index]
    if branch.kind == "null" or _is_optional(union):
        return False
    if branch.kind == "map" or (branch.kind == "record" and any(f.name.startswith(FORCED) for f in branch.fields)):
        return True
    spend(len(union.parts))
    rank = LAST_CHOICES.get(branch.kind, 0), index
    earlier = [part for at, part in enumerate(union.parts) if (LAST_CHOICES.get(part.kind, 0), at) < rank]
    return any(_overlap(part, branch) for part in earlier)


def _is_optional(union: AvroType) -> bool:
    """Whether the union is null and one other type, as most unions are. Its values are never named."""
    return len(union.parts) == 2 and "null" in (union.parts[0].kind, union.parts[1].kind)


def _overlap(taker: AvroType, branch: AvroType) -> bool:
    """Whether the encoder might write a value of `branch` as a `taker`."""
    if taker.kind == branch.kind == "record":
        return _takes_names(taker, {field.name for field in branch.fields})
    taken, given = (JSON_TYPES.get(part.kind, "string") for part in (taker, branch))
    if {taken, given} <= {"integer", "fraction", "string"}:  # Times, decimals and NaN are numbers or strings.
        return taken == given or "fraction" in (taken, given) or bool(logical_type(taker) or logical_type(branch))
    return taken == given


def _may_take(branch: AvroType, value: Any) -> bool:
    """A quick test that spares most attempts to encode a value with a branch."""
    if branch.kind == "record":
        return isinstance(value, dict) and _takes_names(branch, set(value))
    return (branch.kind == "map", branch.kind == "array") == (isinstance(value, dict), isinstance(value, list))


def _takes_names(record: AvroType, names: set[str]) -> bool:
    spend(1 + len(record.fields) // 5)
    required = {field.name for field in record.fields if "default" not in field.json}
    return required <= names <= {field.name for field in record.fields}
