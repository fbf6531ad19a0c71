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
    """Return the JSON for a union's `value`, which was read with the branch at `index`. That is the value alone, or
    {"BranchName": value} if an encoder would otherwise choose another branch."""
    if value is None or is_optional(union):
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
    """Return the index of the branch and the plain value for the JSON `form` of a union's value, which may be wrapped
    as {"BranchName": value}. This is the inverse of `shown`."""
    if is_optional(union):
        return int((union.parts[0].kind == "null") != (form is None)), form
    candidates = [(index, inner) for index, inner in attempts(union, form) if _may_take(union.parts[index], inner)]
    for index, inner in candidates[:-1]:
        if fits(union.parts[index], inner):
            return index, inner
    return candidates[-1]


def may_be_named(union: AvroType, index: int) -> bool:
    """Whether `shown` might wrap a value of the union's branch at `index` as {"BranchName": value}. This depends only
    on the schema, so a compiled reader can check it once for all values."""
    branch = union.parts[index]
    if branch.kind == "null" or is_optional(union):
        return False
    if branch.kind == "map" or (branch.kind == "record" and any(f.name.startswith(FORCED) for f in branch.fields)):
        return True
    spend(len(union.parts))
    rank = LAST_CHOICES.get(branch.kind, 0), index
    earlier = [part for at, part in enumerate(union.parts) if (LAST_CHOICES.get(part.kind, 0), at) < rank]
    return any(_overlap(part, branch) for part in earlier)


def is_optional(union: AvroType) -> bool:
    """Whether the union is null and one other type, as most unions are. The JSON of its values never needs the name of
    the branch."""
    return len(union.parts) == 2 and "null" in (union.parts[0].kind, union.parts[1].kind)


def _overlap(taker: AvroType, branch: AvroType) -> bool:
    """Whether the JSON of a value of the union's branch `branch` might also fit the branch `taker`, so that the encoder
    could choose the wrong one."""
    if taker.kind == branch.kind == "record":
        return _takes_names(taker, {field.name for field in branch.fields})
    taken, given = (JSON_TYPES.get(part.kind, "string") for part in (taker, branch))
    if {taken, given} <= {"integer", "fraction", "string"}:  # Times, decimals and NaN are numbers or strings.
        return taken == given or "fraction" in (taken, given) or bool(logical_type(taker) or logical_type(branch))
    return taken == given


def _may_take(branch: AvroType, value: Any) -> bool:
    """Return False if the value clearly does not fit this branch of a union. This quick test avoids most trial
    encodings."""
    if branch.kind == "record":
        return isinstance(value, dict) and _takes_names(branch, set(value))
    return (branch.kind == "map", branch.kind == "array") == (isinstance(value, dict), isinstance(value, list))


def _takes_names(record: AvroType, names: set[str]) -> bool:
    spend(1 + len(record.fields) // 5)
    required = {field.name for field in record.fields if "default" not in field.json}
    return required <= names <= {field.name for field in record.fields}
