"""This module generates the source of encode functions, which write one class and version without a call per field.

A generated function has the signature `encode(object) -> (chunks, bytes in them)`.  Consecutive fixed-size values (a
run) are packed at once, with the empty tag sections between them and the one-byte length that follows.  Records are
chunks of their own, and never copied.

Invariant: a value that the version cannot carry raises `EncodeError`; only ignorable fields are left out silently.
"""

from struct import Struct
from typing import Any

from odradek.core.effects import Chunk, FileSlice
from odradek.core.wire.layout import FIXED, carried, element, field_bytes_min, tagged
from odradek.core.wire.primitives import STRING_BYTES_MAX, UVARINTS, EncodeError, uvarint
from odradek.core.wire.schema import Field, fresh_default, shape


def reject(what: str) -> None:
    """Raise `EncodeError`.  It is a function to keep the generated code small."""
    raise EncodeError(what)


def long_string(size: int) -> bytes:
    """Encode the compact length prefix `size` of a string, which has `size - 1` bytes. Raises `EncodeError` if the
    string is too long."""
    if size > STRING_BYTES_MAX + 1:
        raise EncodeError(f"string of {size - 1} bytes, at most {STRING_BYTES_MAX} are allowed")
    return uvarint(size)


def chunk_bytes(chunk: Chunk) -> int:
    """How many bytes a chunk is on the wire."""
    if type(chunk) is FileSlice:
        return chunk.size
    return chunk.nbytes if type(chunk) is memoryview else len(chunk)


def records_bytes(records: Any) -> int:
    """How many bytes of records there are, in one chunk or in several."""
    if type(records) is tuple or type(records) is list:
        return sum(map(chunk_bytes, records))
    return chunk_bytes(records)


def add_records(chunks: list[Chunk], records: Any) -> None:
    """Append the value of a records field that is not a plain `bytes` object to `chunks`."""
    if type(records) is tuple or type(records) is list:
        chunks.extend(filter(chunk_bytes, records))
    else:
        chunks.append(records)


FEW_INTS = tuple(Struct(f">{count}i").pack for count in range(9))
"""Functions that pack short int32 arrays, such as replica lists, indexed by the length of the array."""

HELPERS: dict[str, Any] = {
    "reject": reject,
    "long_string": long_string,
    "records_bytes": records_bytes,
    "add_records": add_records,
    "FEW_INTS": FEW_INTS,
    "uvarint": uvarint,
    "UVARINTS": UVARINTS,
}


def holds_records(cls: type) -> bool:
    """Whether the class, or a struct in it, has a records field."""
    for field in shape(cls).fields:
        if field.kind == "records" or (isinstance(field.of, type) and holds_records(field.of)):
            return True
    return False


LAST_CHUNK = [" if last: chunks.append(last)", " return chunks, total + len(last)"]


class EncoderSource:
    """Generates the source code of one encode function, and collects the global names that the code needs in
    `scope`."""

    def __init__(self, version: int, flexible: bool, scope: dict[str, Any]) -> None:
        self.version = version
        self.flexible = flexible
        self.scope = scope
        self.lines: list[str] = []
        self.run: list[tuple[str, str]] = []
        self.helpers: list[str] = []
        self.names = 0

    def text(self, cls: type) -> str:
        """Return the source of the generated module: the helper functions for tagged fields, followed by `encode`."""
        in_chunks = holds_records(cls)
        self._struct(cls, "o0", 2, 0)
        self._flush(2)
        body = [
            "def encode(o0):",
            " out = []",
            *([" chunks = []", " total = 0"] if in_chunks else []),
            " try:",
            *(self.lines or ["  pass"]),
            " except (struct_error, TypeError, AttributeError, UnicodeEncodeError) as bad:",
            f"  raise EncodeError(f'{shape(cls).name} v{self.version}: {{bad}}') from bad",
            " last = b''.join(out)",
            *(LAST_CHUNK if in_chunks else [" return [last], len(last)"]),
        ]
        return "\n".join(self.helpers + body) + "\n"

    def _name(self, stem: str) -> str:
        self.names += 1
        return f"{stem}{self.names}"

    def _line(self, indent: int, text: str) -> None:
        self.lines.append(" " * indent + text)

    def _pack(self, run: list[tuple[str, str]]) -> str:
        """Return a Python expression that packs a run of fixed-size values, given as (struct format, expression) pairs.
        The format `x` is a zero byte, and has no expression."""
        form = ">" + "".join(form for form, _ in run)
        values = [value for _, value in run if value]
        if not values:
            return repr(bytes(len(run)))
        if form == ">B":
            return f"UVARINTS[{values[0]}]"
        name = "pack_" + form[1:].replace("?", "bool_")
        self.scope.setdefault(name, Struct(form).pack)
        return f"{name}({', '.join(values)})"

    def _flush(self, indent: int) -> None:
        if self.run:
            self._line(indent, f"out.append({self._pack(self.run)})")
            self.run = []

    def _flush_with_varint(self, size: str, long: str, indent: int) -> None:
        """Emit code that writes the pending run of fixed-size values, followed by the variable `size` as a varint.
        `long` names the function that encodes values of 128 or more."""
        self._line(indent, f"if {size} < 128: out.append({self._pack([*self.run, ('B', size)])})")
        self._line(indent, "else:")
        self._flush(indent + 1)
        self._line(indent + 1, f"out.append({long}({size}))")
        self.run = []

    def _struct(self, cls: type, source: str, indent: int, depth: int) -> None:
        """Emit code that writes the fields of the instance in the variable `source`."""
        for field in shape(cls).fields:
            if not field.carried(self.version) and not field.ignorable:
                self._absent(field, f"{source}.{field.name}", indent)
        for field in carried(cls, self.version):
            self._value(field, f"{source}.{field.name}", indent, depth)
        if self.flexible:
            self._tags(tagged(cls, self.version), source, indent)

    def _differs(self, field: Field, value: str) -> str:
        """Return the source of a condition that is true if `value` is not the field's default. For a struct, both None
        and a new instance count as default."""
        default = fresh_default(field)
        if self._is_flat(field):
            changed = " or ".join(f"{value}.{member.name} != {member.default!r}" for member in shape(field.of).fields)
            return f"{value} is not None and ({changed})"
        if field.kind == "nested" and field.nullable is False:
            name = f"default_{field.of.__name__}"
            self.scope[name] = field.of()
            return f"{value} is not None and {value} != {name}"
        if default is None:
            return f"{value} is not None"
        if field.kind in ("array", "string", "bytes_") and not default:
            return value
        return value if default is False or default == 0 else f"{value} != {default!r}"

    def _absent(self, field: Field, value: str, indent: int) -> None:
        message = f"{field.name} is set, and version {self.version} cannot carry it"
        self._line(indent, f"if {self._differs(field, value)}: reject({message!r})")

    def _tags(self, known: list[Field], source: str, indent: int) -> None:
        if not known:
            self.run.append(("x", ""))
            return
        parts = self._name("p")
        self._line(indent, f"{parts} = ()")
        for field in known:
            value = f"{source}.{field.name}"
            self._line(indent, f"if {self._tag_wanted(field, value)}: {parts} += ({self._tag(field, value)},)")
        assert len(known) < 128, "the count is written as one byte"
        self.run.append(("B", f"len({parts})"))
        self._flush(indent)
        self._line(indent, f"if {parts}: out += {parts}")

    def _tag(self, field: Field, value: str) -> str:
        """Return a Python expression that encodes a tagged field, including its tag and size. A field of a fixed size
        is packed in a single call."""
        run = []
        if field.kind in FIXED:
            run = [(FIXED[field.kind][0], value)]
        elif self._is_flat(field):
            run = [*[(FIXED[member.kind][0], f"{value}.{member.name}") for member in shape(field.of).fields], ("x", "")]
        if not run:
            return f"{self._tag_function(field)}({value})"
        head = uvarint(field.tag or 0) + uvarint(field_bytes_min(field, self.version, flexible=True))
        return self._pack([(f"{len(head)}s", repr(head)), *run])

    def _is_flat(self, field: Field) -> bool:
        """Whether this is a struct that is never null, and whose fields are all written, each with a fixed size."""
        if field.kind != "nested" or field.nullable is not False:
            return False
        fixed = [member for member in carried(field.of, self.version) if member.kind in FIXED]
        return 0 < len(fixed) == len(shape(field.of).fields)

    def _tag_wanted(self, field: Field, value: str) -> str:
        """Return the source of a condition that is true if the tagged field must be written."""
        wanted = self._differs(field, value)
        if field.is_nullable(self.version) and fresh_default(field) is not None:
            return f"{value} is None or {wanted}"
        return wanted

    def _tag_function(self, field: Field) -> str:
        """Generate a function that encodes one tagged field, including its tag and size, and return the function's
        name."""
        name = self._name("tag")
        outer, self.lines = self.lines, []
        pending, self.run = self.run, []
        self._line(0, f"def {name}(value):")
        self._line(1, "out = []")
        self._value(field, "value", 1, 1)
        self._flush(1)
        self._line(1, "v = b''.join(out)")
        self._line(1, f"return {uvarint(field.tag or 0)!r} + uvarint(len(v)) + v")
        self.helpers.append("\n".join(self.lines))
        self.lines, self.run = outer, pending
        return name

    def _value(self, field: Field, value: str, indent: int, depth: int) -> None:
        kind = field.kind
        if kind in FIXED:
            self.run.append((FIXED[kind][0], value))
        elif kind == "nested":
            self._nested(field, value, indent, depth)
        elif kind == "array":
            self._array(field, value, indent, depth)
        else:
            self._text(field, value, indent)

    def _length(self, field: Field, size: str, indent: int) -> None:
        """Emit code that writes the length in the variable `size`. A compact length is the real length plus one, and 0
        stands for null."""
        if self.flexible and field.flexible:
            self._flush_with_varint(size, "long_string" if field.kind == "string" else "uvarint", indent)
            return
        self.run.append(("h" if field.kind == "string" else "i", size))
        self._flush(indent)

    def _null_size(self, field: Field) -> tuple[str, str]:
        """Return two fragments of source code for the length prefix of `field`: the value that encodes null, and the
        text to append to an expression for a real length. They are "0" and " + 1" for a compact length, and otherwise
        "-1" and ""."""
        return ("0", " + 1") if self.flexible and field.flexible else ("-1", "")

    def _text(self, field: Field, value: str, indent: int) -> None:
        """Emit code that writes a string, bytes or records."""
        held, size = self._name("v"), self._name("n")
        _, more = self._null_size(field)
        self._line(indent, f"{held} = {value}")
        if field.is_nullable(self.version):
            self._line(indent, f"if {held} is None:")
            run = self.run.copy()
            self.run.append(self._null(field))
            self._flush(indent + 1)
            self.run = run
            self._line(indent, "else:")
            indent += 1
        elif field.kind != "string":
            self._line(indent, f"if {held} is None: reject('{field.name} is null')")
        if field.kind == "string":
            self._line(indent, f"{held} = {held}.encode()")
            self._line(indent, f"{size} = len({held}){more}")
        elif field.kind == "bytes_":
            self._line(indent, f"{size} = len({held}){more}")
        else:
            self._line(indent, f"{size} = (len({held}) if type({held}) is bytes else records_bytes({held})){more}")
        self._length(field, size, indent)
        if field.kind == "records":
            self._records(held, size, more, indent)
        else:
            self._line(indent, f"out.append({held})")

    def _null(self, field: Field) -> tuple[str, str]:
        """Return the `struct` format and the value that encode a null length."""
        if self.flexible and field.flexible:
            return ("x", "")
        return ("h" if field.kind == "string" else "i", "-1")

    def _records(self, held: str, size: str, more: str, indent: int) -> None:
        """Emit code that closes the current chunk of bytes, and appends the records in the variable `held` as chunks of
        their own."""
        self._line(indent, f"if {size} > {1 if more else 0}:")
        self._line(indent + 1, "last = b''.join(out)")
        self._line(indent + 1, f"total += len(last) + {size}{' - 1' if more else ''}")
        self._line(indent + 1, "chunks.append(last)")
        self._line(indent + 1, "out.clear()")
        self._line(indent + 1, f"if type({held}) is bytes: chunks.append({held})")
        self._line(indent + 1, f"else: add_records(chunks, {held})")

    def _nested(self, field: Field, value: str, indent: int, depth: int) -> None:
        inner = f"o{depth + 1}"
        if not field.is_nullable(self.version):
            self._flush(indent)
            self._line(indent, f"{inner} = {value}")
            self._struct(field.of, inner, indent, depth + 1)
            self._flush(indent)
            return
        self._flush(indent)
        self._line(indent, f"{inner} = {value}")
        self._line(indent, f"if {inner} is None: out.append(b'\\xff')")
        self._line(indent, "else:")
        self.run.append(("b", "1"))
        self._struct(field.of, inner, indent + 1, depth + 1)
        self._flush(indent + 1)

    def _array(self, field: Field, value: str, indent: int, depth: int) -> None:
        of = element(field)
        held, size = self._name("v"), self._name("n")
        null, more = self._null_size(field)
        self._line(indent, f"{held} = {value}")
        if field.is_nullable(self.version):
            self._line(indent, f"if {held} is None: {size} = {null}; {held} = ()")
            self._line(indent, f"else: {size} = len({held}){more}")
        else:
            self._line(indent, f"{size} = len({held}){more}")
        self._length(field, size, indent)
        self._elements(field, of, held, indent, depth)

    def _elements(self, field: Field, of: Field | None, held: str, indent: int, depth: int) -> None:
        if of is not None and of.kind in FIXED:
            form = FIXED[of.kind][0]
            if of.kind == "uuid":
                self._line(indent, f"for v in {held}: out.append(pack_16s(v))")
                self.scope["pack_16s"] = Struct(">16s").pack
            else:
                few = f"FEW_INTS[n](*{held}) if n < {len(FEW_INTS)} else " if of.kind == "int32" else ""
                self._line(indent, f"if {held}: n = len({held}); out.append({few}pack(f'>{{n}}{form}', *{held}))")
            return
        inner = f"o{depth + 1}"
        self._line(indent, f"for {inner} in {held}:")
        before = len(self.lines)
        if of is None:
            self._struct(field.of, inner, indent + 1, depth + 1)
        else:
            self._value(of, inner, indent + 1, depth + 1)
        self._flush(indent + 1)
        if len(self.lines) == before:
            self._line(indent + 1, "pass")
