"""This module generates the source of decode functions, which read one class and version without a call per field.

A generated function has the signature `decode(buf, pos, end, budget) -> (object, pos)`.  `IndexError` and
`struct.error` inside it become `WireError`.  Consecutive fixed-size fields (a run) are read with one
`unpack_from`, which also takes the first byte of a varint, or the whole of an old-style length, that follows the run.

Invariant: nothing is allocated for a count or length that the remaining bytes, or the budget, cannot hold.
"""

from struct import Struct
from typing import Any

from odradek.core.wire.layout import (
    FIXED,
    VIEW_COST,
    carried,
    element,
    element_bytes_min,
    element_cost,
    struct_cost,
    tagged,
)
from odradek.core.wire.primitives import STRING_BYTES_MAX, Budget, WireError, read_text, read_uvarint
from odradek.core.wire.schema import Field, fresh_default, shape


def refuse(what: str) -> None:
    """Raise `WireError`.  It is a function to keep the generated code small."""
    raise WireError(what)


def long_length(buf: memoryview, pos: int) -> tuple[int, int]:
    """Read a compact length of several bytes, whose first byte is just before `pos`. Returns its value and the position
    after it."""
    return read_uvarint(buf, pos - 1)


def long_string(buf: memoryview, pos: int) -> tuple[int, int]:
    """Read the compact length of a string like `long_length`, and raise `WireError` if it exceeds
    `STRING_BYTES_MAX`."""
    n, pos = read_uvarint(buf, pos - 1)
    if n > STRING_BYTES_MAX + 1:
        raise WireError(f"string of {n - 1} bytes, at most {STRING_BYTES_MAX} are allowed")
    return n, pos


def skip_tags(buf: memoryview, pos: int, end: int, budget: Budget) -> int:
    """Skip a tag section that has no known tag; `pos` is at its count."""
    count, pos = begin_tags(buf, pos, end, budget)
    last = -1
    for _ in range(count):
        tag, pos, stop = next_tag(buf, pos, end, last)
        pos = skip_tag(pos, stop, budget)
        last = tag
    return pos


def begin_tags(buf: memoryview, pos: int, end: int, budget: Budget) -> tuple[int, int]:
    """Read and check the count at the start of a section of tagged fields. Returns the count and the position of the
    first tag."""
    count, pos = read_uvarint(buf, pos)
    if count > budget.tags or count * 2 > end - pos:
        raise WireError(f"{count} tagged fields, {budget.tags} are allowed and {end - pos} bytes are left")
    return count, pos


def next_tag(buf: memoryview, pos: int, end: int, last: int) -> tuple[int, int, int]:
    """Read the head of a tagged field, and return its tag and the positions at which its content begins and ends.
    `last` is the previous tag."""
    tag, pos = read_uvarint(buf, pos)
    if tag <= last:
        raise WireError(f"tag {tag} follows tag {last}: tags must ascend")
    size, pos = read_uvarint(buf, pos)
    if size > end - pos:
        raise WireError(f"tag {tag} of {size} bytes, {end - pos} are left")
    return tag, pos, pos + size


def skip_tag(pos: int, stop: int, budget: Budget) -> int:
    """Skip an unknown tag.  Its bytes count against the frame's limit."""
    budget.tag_bytes -= stop - pos + 2
    if budget.tag_bytes < 0:
        raise WireError("too many bytes of unknown tagged fields")
    return stop


FEW_INTS = tuple(Struct(f">{count}i").unpack_from for count in range(9))
"""Functions that unpack short int32 arrays, such as replica lists, indexed by the length of the array."""

HELPERS: dict[str, Any] = {
    "FEW_INTS": FEW_INTS,
    "refuse": refuse,
    "read_text": read_text,
    "long_length": long_length,
    "long_string": long_string,
    "skip_tags": skip_tags,
    "begin_tags": begin_tags,
    "next_tag": next_tag,
    "skip_tag": skip_tag,
}


class DecoderSource:
    """Generates the source code of one decode function, and collects the global names that the code needs in
    `scope`."""

    def __init__(self, version: int, flexible: bool, scope: dict[str, Any]) -> None:
        self.version = version
        self.flexible = flexible
        self.scope = scope
        self.lines: list[str] = []
        self.run: list[tuple[str, int, str]] = []
        self.helpers: list[str] = []
        self.names = 0

    def text(self, cls: type) -> str:
        """Return the source of the generated module: the helper functions for tagged fields, followed by `decode`."""
        self._struct(cls, "o0", 2, 0)
        self._flush(2)
        body = [
            "def decode(buf, pos, end, budget):",
            " try:",
            f"  budget.left -= {struct_cost(cls, self.version)}",
            "  if budget.left < 0: refuse('decoded size is over the budget')",
            *self.lines,
            "  if pos > end: refuse('message is cut short')",
            "  return o0, pos",
            " except struct_error:",
            "  raise WireError('message is cut short') from None",
            " except IndexError:",
            "  raise WireError('message is cut short') from None",
        ]
        return "\n".join(self.helpers + body) + "\n"

    def _name(self, stem: str) -> str:
        self.names += 1
        return f"{stem}{self.names}"

    def _line(self, indent: int, text: str) -> None:
        self.lines.append(" " * indent + text)

    def _flush(self, indent: int) -> None:
        """Emit code that reads the pending run of consecutive fixed-size values all at once."""
        if not self.run:
            return
        if len(self.run) == 1 and self.run[0][0] == "B":
            self._line(indent, f"{self.run[0][2]} = buf[pos]")
            self._line(indent, "pos += 1")
        else:
            form = ">" + "".join(form for form, _, _ in self.run)
            name = "unpack_" + form[1:].replace("?", "bool_")
            self.scope.setdefault(name, Struct(form).unpack_from)
            targets = ", ".join(target for _, _, target in self.run)
            self._line(indent, f"{targets}{',' if len(self.run) == 1 else ''} = {name}(buf, pos)")
            self._line(indent, f"pos += {sum(size for _, size, _ in self.run)}")
        self.run = []

    def _struct(self, cls: type, target: str, indent: int, depth: int) -> None:
        """Emit code that creates an instance of `cls` in the variable `target` and reads its fields."""
        made = f"class_{cls.__name__}"
        self.scope[made] = cls
        self.scope["new"] = object.__new__
        self._line(indent, f"{target} = new({made})")
        self._defaults(cls, target, indent)
        for field in carried(cls, self.version):
            self._value(field, f"{target}.{field.name}", indent, depth)
        if self.flexible:
            self._tags(cls, target, indent)

    def _defaults(self, cls: type, target: str, indent: int) -> None:
        """Emit code that sets the defaults of the fields that this version does not carry, or may leave out."""
        read = {field.name for field in carried(cls, self.version)}
        alike: dict[str, list[str]] = {}
        for field in shape(cls).fields:
            if field.name in read:
                continue
            if field.kind == "nested" and fresh_default(field) is not None:
                self.scope[f"class_{field.of.__name__}"] = field.of
                self._line(indent, f"{target}.{field.name} = class_{field.of.__name__}()")
            else:
                alike.setdefault(repr(field.default), []).append(f"{target}.{field.name}")
        for value, names in alike.items():
            self._line(indent, f"{' = '.join(names)} = {value}")

    def _tags(self, cls: type, target: str, indent: int) -> None:
        known = tagged(cls, self.version)
        count = self._name("t")
        self.run.append(("B", 1, count))
        self._flush(indent)
        if known:
            helper = self._tag_function(cls, known)
            self._line(indent, f"if {count}: pos = {helper}(buf, pos - 1, end, budget, {target})")
        else:
            self._line(indent, f"if {count}: pos = skip_tags(buf, pos - 1, end, budget)")

    def _tag_function(self, cls: type, known: list[Field]) -> str:
        """Generate a function that reads the tagged fields of one struct, and return its name. Tagged fields are rare,
        so the cost of a call is acceptable."""
        name = self._name("tags")
        outer, self.lines = self.lines, []
        self._line(0, f"def {name}(buf, pos, limit, budget, o):")
        self._line(1, "count, pos = begin_tags(buf, pos, limit, budget)")
        self._line(1, "tag = -1")
        self._line(1, "while count:")
        self._line(2, "count -= 1")
        self._line(2, "if tag < (b := buf[pos]) < 128 and (c := buf[pos + 1]) < 128 and (end := pos + 2 + c) <= limit:")
        self._line(3, "tag = b; pos += 2")
        self._line(2, "else: tag, pos, end = next_tag(buf, pos, limit, tag)")
        for position, field in enumerate(known):
            self._line(2, f"{'if' if position == 0 else 'elif'} tag == {field.tag}:")
            self._line(3, f"budget.left -= {tag_cost(field, self.version)}")
            self._value(field, f"o.{field.name}", 3, 1)
            self._flush(3)
            self._line(3, f"if pos != end: refuse('tagged field {field.name} has another size than announced')")
        self._line(2, "else:")
        self._line(3, "pos = skip_tag(pos, end, budget)")
        self._line(1, "if budget.left < 0: refuse('decoded size is over the budget')")
        self._line(1, "return pos")
        self.helpers.append("\n".join(self.lines))
        self.lines = outer
        return name

    def _value(self, field: Field, target: str, indent: int, depth: int) -> None:
        """Emit code that reads one value of `field` into the variable `target`. A read of a fixed size may be
        postponed, so that `_flush` can combine consecutive ones into a single unpack call."""
        kind = field.kind
        if kind in FIXED:
            form, size = FIXED[kind]
            self.run.append((form, size, target))
        elif kind == "nested":
            self._nested(field, target, indent, depth)
        elif kind == "array":
            self._array(field, target, indent, depth)
        else:
            self._text(field, target, indent)

    def _length(self, field: Field, indent: int) -> tuple[str, bool]:
        """Emit code that reads a length or element count. Returns the name of its variable, and whether it is compact.

        A compact length is one more than the real length, and 0 stands for null.
        """
        size = self._name("n")
        compact = self.flexible and field.flexible
        if compact:
            self.run.append(("B", 1, size))
        elif field.kind == "string":
            self.run.append(("h", 2, size))
        else:
            self.run.append(("i", 4, size))
        self._flush(indent)
        if compact:
            self._long(field, size, indent)
        return size, compact

    def _long(self, field: Field, size: str, indent: int) -> None:
        """Emit code that reads the remaining bytes of a compact (varint) length, whose first byte is in the variable
        `size`. Lengths of two bytes, and of three for a records field, are decoded inline; longer ones call a
        function."""
        long = "long_string" if field.kind == "string" else "long_length"
        self._line(indent, f"if {size} > 127:")
        self._line(indent + 1, "b = buf[pos]")
        self._line(indent + 1, f"if b < 128: {size} += (b << 7) - 128; pos += 1")
        if field.kind == "records":
            self._line(indent + 1, "else:")
            self._line(indent + 2, "c = buf[pos + 1]")
            self._line(indent + 2, f"if c < 128: {size} += (b << 7) + (c << 14) - 16512; pos += 2")
            self._line(indent + 2, f"else: {size}, pos = {long}(buf, pos)")
        else:
            self._line(indent + 1, f"else: {size}, pos = {long}(buf, pos)")

    def _null(self, field: Field, target: str, size: str, compact: bool, indent: int) -> None:
        """Emit the branch for a length that means null, or is invalid."""
        if not field.is_nullable(self.version):
            self._line(indent, f"else: refuse('{field.name} is null or has a negative length')")
            return
        if compact:
            self._line(indent, f"else: {target} = None")
            return
        self._line(indent, f"elif {size} == -1: {target} = None")
        self._line(indent, f"else: refuse('{field.name} has a negative length')")

    def _text(self, field: Field, target: str, indent: int) -> None:
        """Emit code that reads a string, bytes or records into `target`."""
        size, compact = self._length(field, indent)
        stop = self._name("e")
        if field.kind == "string":
            self._line(indent, f"if {size} == {int(compact)}: {target} = ''")
            self._line(indent, f"elif {size} > 0:")
        else:
            self._line(indent, f"if {size}{'' if compact else ' >= 0'}:")
        self._line(indent + 1, f"{stop} = pos + {size}{' - 1' if compact else ''}")
        self._line(indent + 1, f"if {stop} > end: refuse('{field.name} is cut short')")
        if field.kind == "string":
            short = f"str(buf[pos:{stop}], 'utf-8', 'replace') if {size} < {STRING_BYTES_MAX // 3}"
            self._line(indent + 1, f"{target} = {short} else read_text(buf[pos:{stop}])")
        elif field.kind == "bytes_":
            self._line(indent + 1, f"{target} = bytes(buf[pos:{stop}])")
        else:
            self._line(indent + 1, f"{target} = buf[pos:{stop}]")
            self._line(indent + 1, f"budget.left -= {VIEW_COST}")
            self._line(indent + 1, "if budget.left < 0: refuse('decoded size is over the budget')")
        self._line(indent + 1, f"pos = {stop}")
        self._null(field, target, size, compact, indent)

    def _nested(self, field: Field, target: str, indent: int, depth: int) -> None:
        inner = f"o{depth + 1}"
        if not field.is_nullable(self.version):
            self._flush(indent)
            self._struct(field.of, inner, indent, depth + 1)
            self._flush(indent)
            self._line(indent, f"{target} = {inner}")
            return
        mark = self._name("n")
        self.run.append(("b", 1, mark))
        self._flush(indent)
        self._line(indent, f"if {mark} < 0: {target} = None")
        self._line(indent, "else:")
        self._struct(field.of, inner, indent + 1, depth + 1)
        self._flush(indent + 1)
        self._line(indent + 1, f"{target} = {inner}")

    def _array(self, field: Field, target: str, indent: int, depth: int) -> None:
        size, compact = self._length(field, indent)
        self._line(indent, f"if {size} == {int(compact)}: {target} = ()")
        self._line(indent, f"elif {size} > 0:")
        if compact:
            self._line(indent + 1, f"{size} -= 1")
        least = element_bytes_min(field, self.version, self.flexible)
        needed = f"{size} * {least}" if least > 1 else size
        self._line(indent + 1, f"if {needed} > end - pos: refuse('{field.name} has more elements than bytes are left')")
        self._line(indent + 1, f"budget.left -= {size} * {element_cost(field, self.version)}")
        self._line(indent + 1, "if budget.left < 0: refuse('decoded size is over the budget')")
        self._elements(field, target, size, indent + 1, depth)
        self._null(field, target, size, compact, indent)

    def _elements(self, field: Field, target: str, size: str, indent: int, depth: int) -> None:
        of = element(field)
        if of is not None and of.kind in FIXED:
            form, width = FIXED[of.kind]
            if of.kind == "uuid":
                uuids = f"bytes(buf[p:p + 16]) for p in range(pos, pos + {size} * 16, 16)"
                self._line(indent, f"{target} = tuple([{uuids}])")
            else:
                few = f"FEW_INTS[{size}](buf, pos) if {size} < {len(FEW_INTS)} else " if of.kind == "int32" else ""
                self._line(indent, f"{target} = {few}unpack_from(f'>{{{size}}}{form}', buf, pos)")
            self._line(indent, f"pos += {size} * {width}" if width > 1 else f"pos += {size}")
            return
        items = f"items{depth}"
        self._line(indent, f"{items} = []")
        self._line(indent, f"while {size}:")
        self._line(indent + 1, f"{size} -= 1")
        if of is None:
            inner = f"o{depth + 1}"
            self._struct(field.of, inner, indent + 1, depth + 1)
            self._flush(indent + 1)
            self._line(indent + 1, f"{items}.append({inner})")
        else:
            self._value(of, "v", indent + 1, depth + 1)
            self._line(indent + 1, f"{items}.append(v)")
        self._line(indent, f"{target} = tuple({items})")


def tag_cost(field: Field, version: int) -> int:
    """Return the bytes of the decoding budget that a tagged field is charged if it is present."""
    return struct_cost(field.of, version) if field.kind == "nested" else 64
