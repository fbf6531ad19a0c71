"""This module computes the layout of a declared class in one version: field order, smallest size, and cost in memory.

Invariant: `wire_bytes_min` is never more than a valid encoding takes, so that impossible counts are rejected before
allocation.
"""

from typing import Final

from odradek.core.wire.schema import Field, shape

FIXED: Final = {
    "int8": ("b", 1),
    "int16": ("h", 2),
    "uint16": ("H", 2),
    "int32": ("i", 4),
    "uint32": ("I", 4),
    "int64": ("q", 8),
    "float64": ("d", 8),
    "boolean": ("?", 1),
    "uuid": ("16s", 16),
}
"""Maps each field kind of a fixed size to its `struct` format and its size in bytes."""

VALUE_COST: Final = {
    "int8": 0,
    "int16": 32,
    "uint16": 32,
    "int32": 32,
    "uint32": 32,
    "int64": 32,
    "float64": 24,
    "boolean": 0,
    "uuid": 56,
    "string": 56,
    "bytes_": 40,
    "records": 0,
    "array": 56,
}
"""Maps each field kind to the memory, in bytes, of one decoded value on CPython 3.14, not counting the text of a
string.

The sizes are upper bounds, because small ints are shared. The memoryview of a records field is charged when it is
created (`VIEW_COST`), because a null field costs nothing.
"""

VIEW_COST: Final = 200
REFERENCE_COST: Final = 16
"""The bytes charged for the two references to an array element: one in the tuple, and one in the list from which the
tuple is built."""

OBJECT_COST: Final = 32
"""The size in bytes of an instance without slots, including its garbage collection header. Each slot adds eight
bytes."""


def carried(cls: type, version: int) -> list[Field]:
    """The untagged fields of this version, in wire order."""
    return [f for f in shape(cls).fields if f.carried(version) and not f.is_tagged(version)]


def tagged(cls: type, version: int) -> list[Field]:
    """The tagged fields of this version, by tag."""
    fields = [f for f in shape(cls).fields if f.carried(version) and f.is_tagged(version)]
    return sorted(fields, key=lambda f: f.tag or 0)


def element(field: Field) -> Field | None:
    """Return a `Field` that describes one element of the array `field`, such as an int32; None if the elements are
    structs."""
    if isinstance(field.of, type):
        return None
    specifier = field.of()
    assert isinstance(specifier, Field)
    specifier.name = field.name
    return specifier


def field_bytes_min(field: Field, version: int, flexible: bool) -> int:
    """Fewest bytes one value of an untagged field can take."""
    if field.kind in FIXED:
        return FIXED[field.kind][1]
    if field.kind == "nested":
        return 1 if field.is_nullable(version) else wire_bytes_min(field.of, version, flexible)
    if flexible and field.flexible:
        return 1
    return 2 if field.kind == "string" else 4


def wire_bytes_min(cls: type, version: int, flexible: bool) -> int:
    """Fewest bytes one struct can take."""
    return sum(field_bytes_min(f, version, flexible) for f in carried(cls, version)) + (1 if flexible else 0)


def element_bytes_min(field: Field, version: int, flexible: bool) -> int:
    """Fewest bytes one element of an array can take; at least one, so that a count is always bounded."""
    of = element(field)
    if of is None:
        return max(1, wire_bytes_min(field.of, version, flexible))
    return field_bytes_min(of, version, flexible)


def struct_cost(cls: type, version: int) -> int:
    """Return the bytes of memory charged to the decoding budget for one struct and its values, not counting the
    elements of its arrays."""
    cost = OBJECT_COST + 8 * len(shape(cls).fields)
    for field in carried(cls, version):
        cost += struct_cost(field.of, version) if field.kind == "nested" else VALUE_COST[field.kind]
    return cost


def element_cost(field: Field, version: int) -> int:
    """Return the bytes of memory charged to the decoding budget for one element of an array."""
    of = element(field)
    if of is None:
        return REFERENCE_COST + struct_cost(field.of, version)
    return REFERENCE_COST + VALUE_COST[of.kind]
