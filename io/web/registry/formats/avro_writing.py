"""This module encodes values that JSON can hold as Avro data, with logical types and defaults. It is the inverse of
`avro_values`.

Invariant: no field is dropped, and no decimal, time or integer is rounded to fit its type. A number that a
float or a double rounds is reported as a `Loss`.
"""

import math
from collections.abc import Iterator
from contextlib import contextmanager
from io import BytesIO
from typing import Any
from uuid import UUID

from avro.io import BinaryEncoder

from odradek.io.tools.values.floats import NOT_FINITE, is_rounded_as
from odradek.io.tools.values.model import Loss
from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import brief
from odradek.io.web.registry.formats.avro_logical import stored_bytes, stored_integer
from odradek.io.web.registry.formats.avro_types import AvroType
from odradek.io.web.registry.formats.misfit import Misfit, Path, quoted
from odradek.io.web.registry.jsontext import exact_number, is_number

DEPTH_MAX = 100
FORCED = "@"
"""In {"@long": 1}, this prefix selects the branch of a union even if another branch would take the whole object."""
LAST_CHOICES = {"double": 1, "float": 2, "bytes": 3, "fixed": 3}
"""The branches of a union that are tried last, with their rank. They also accept the values of other branches, which
they would round or read as base64."""


def avro_data(declared: AvroType, value: Any, losses: list[Loss]) -> bytes:
    """Encode a value as the Avro type `declared`, and add what is rounded to `losses`. Raises `Misfit`."""
    writer = ValueWriter()
    if declared.kind == "bytes" and "logicalType" not in declared.json:  # Serializers write these without a length.
        with _fitting(declared, value, ()):
            return stored_bytes(declared, value)
    writer.write(declared, value, ())
    losses += writer.losses
    return writer.stream.getvalue()


def fits(declared: AvroType, value: Any) -> bool:
    """Whether the value can be encoded as the type."""
    try:
        ValueWriter().write(declared, value, ())
    except Misfit:
        return False
    return True


def branch_name(branch: AvroType) -> str:
    """The name of a branch of a union, as in Avro's JSON encoding."""
    return branch.name or branch.kind


def attempts(union: AvroType, value: Any, default: bool = False) -> list[tuple[int, Any]]:
    """Return the branches of a union that the encoder tries for a value, in order, each as its index and the value that
    it must fit.

    The value is first tried as it is. Then, if it names a branch, as in {"string": "a"}, its content is tried with that
    branch. For the default of a field, the specification prescribes the order of the declaration.
    """
    spend(len(union.parts))
    branches = list(enumerate(union.parts))
    if not default:
        branches.sort(key=lambda branch: LAST_CHOICES.get(branch[1].kind, 0))
        if is_number(value) and not isinstance(value, int):  # 1.0 is an integer only if no other branch takes it.
            branches.sort(key=lambda branch: branch[1].kind in ("int", "long"))
    bare = [(index, value) for index, part in branches if (part.kind == "null") == (value is None)]
    if not isinstance(value, dict) or len(value) != 1:
        return bare
    ((name, inner),) = value.items()
    named = [(index, inner) for index, part in branches if branch_name(part) == name.removeprefix(FORCED)]
    is_optional = len(bare) == 1 and len(branches) == 2  # A decoder never names its branch.
    return named + bare if name.startswith(FORCED) and not is_optional else bare + named


class ValueWriter:
    """A writer of Avro's binary encoding.

    The flag `default` of its methods says that the value is the default of a field, where bytes are Latin-1 and not
    base64.
    """

    def __init__(self) -> None:
        self.stream = BytesIO()
        self.losses: list[Loss] = []
        self._out = BinaryEncoder(self.stream)

    def write(self, declared: AvroType, value: Any, path: Path, default: bool = False) -> None:
        spend(3 + (len(value) // 100 if isinstance(value, str) else 0))
        if len(path) > DEPTH_MAX:
            raise Misfit(path, "the values are nested too deeply")
        match declared.kind, value:
            case "union", _:
                self._union(declared, value, path, default)
            case "record", dict():
                self._record(declared, value, path, default)
            case ("array", list()) | ("map", dict()):
                if value:
                    self._out.write_long(len(value))
                for step, item in value.items() if isinstance(value, dict) else enumerate(value):
                    if isinstance(value, dict):
                        self.write(AvroType("string"), step, path)
                    self.write(declared.parts[0], item, (*path, step), default)
                self._out.write_long(0)
            case _:
                with _fitting(declared, value, path):
                    self._simple(declared, value, path, default)

    def _record(self, declared: AvroType, value: dict[str, Any], path: Path, default: bool) -> None:
        spend(len(declared.fields))
        names = {field.name for field in declared.fields}
        for name in value:
            if name not in names and not default:
                raise Misfit(path, f"{declared} has no field {quoted(name)}")
        for field in declared.fields:
            if field.name in value:
                self.write(field.type, value[field.name], (*path, field.name), default)
            elif "default" in field.json:
                self.write(field.type, field.json["default"], (*path, field.name), default=True)
            else:
                raise Misfit((*path, field.name), "it is missing, and has no default")

    def _union(self, declared: AvroType, value: Any, path: Path, default: bool) -> None:
        """Encode the value of a union with the first branch that it fits, in the order that `attempts` gives."""
        start, losses_before = self.stream.tell(), len(self.losses)
        misfits = []
        for index, inner in attempts(declared, value, default):
            try:
                self._out.write_long(index)
                return self.write(declared.parts[index], inner, path, default)
            except Misfit as misfit:
                misfits.append(misfit)
                self.stream.truncate(self.stream.seek(start))
                del self.losses[losses_before:]
        deepest = max(misfits, key=lambda misfit: len(misfit.path), default=None)
        if deepest is not None and (len(misfits) == 1 or len(deepest.path) > len(path)):
            raise deepest
        raise Misfit(path, f"{quoted(value)} fits no branch of {declared}")

    def _simple(self, declared: AvroType, value: Any, path: Path, default: bool) -> None:
        match declared.kind, value:
            case "null", None:
                pass
            case "boolean", bool():
                self._out.write_boolean(value)
            case "string", str():
                if declared.json.get("logicalType") == "uuid" and not default:
                    UUID(value)
                self._out.write_utf8(value)
            case "enum", str():
                spend(len(declared.json["symbols"]) // 20)
                if value not in declared.json["symbols"]:
                    raise ValueError(f"use one of {brief(', '.join(declared.json['symbols'][:40]))}")
                self._out.write_long(declared.json["symbols"].index(value))
            case "int" | "long", _:
                self._out.write_long(stored_integer(declared, value))
            case "float" | "double", _ if value in NOT_FINITE or is_number(value):
                self._floating(declared.kind, value, path)
            case "bytes" | "fixed", _:
                is_latin = default and isinstance(value, str)
                blob = value.encode("latin-1") if is_latin else stored_bytes(declared, value)
                if declared.kind == "fixed" and len(blob) != declared.json["size"]:
                    raise ValueError(f"it has {len(blob)} bytes, not {declared.json['size']}")
                (self._out.write if declared.kind == "fixed" else self._out.write_bytes)(blob)
            case _:
                raise TypeError

    def _floating(self, kind: str, value: Any, path: Path) -> None:
        written = exact_number(value)
        if written.is_finite():
            if math.isinf(float(written)):
                raise ValueError("it is out of range")
            if is_rounded_as(written, 32 if kind == "float" else 64):
                self.losses.append(
                    Loss(tuple(step for step in path if isinstance(step, str)), f"is rounded to a {kind}")
                )
        getattr(self._out, f"write_{kind}")(float(written))


@contextmanager
def _fitting(declared: AvroType, value: Any, path: Path) -> Iterator[None]:
    try:
        yield
    except (TypeError, ValueError, ArithmeticError) as error:
        spend(10)
        why = "" if isinstance(error, TypeError) else f": {brief(error)}"
        kind = brief(declared.json.get("logicalType", declared))
        raise Misfit(path, f"{quoted(value)} is not of the type {kind}{why}") from None
