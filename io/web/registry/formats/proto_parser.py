"""This module parses a .proto file (proto2, proto3, edition 2023) into a FileDescriptorProto.

It reads no imported file, so type names and options stay as they are written.

Invariant: declared messages keep their order, because records name their type by position.
"""

import re
from collections.abc import Iterator
from typing import Any

from google.protobuf import descriptor_pb2
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.text_encoding import CEscape

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.proto_options import add_written
from odradek.io.web.registry.formats.proto_positions import MAP_ENTRY, declare_entry
from odradek.io.web.registry.formats.proto_tokens import INTEGER, Tokens
from odradek.io.web.registry.jsontext import INT_MAX

NAMED_TYPES = (Field.TYPE_GROUP, Field.TYPE_MESSAGE, Field.TYPE_ENUM)
SCALARS = {name[5:].lower(): number for name, number in Field.Type.items() if number not in NAMED_TYPES}
MAP_KEYS = SCALARS.keys() - {"float", "double", "bytes"}
LABELS = {name[6:].lower(): number for name, number in Field.Label.items()}
NUMBER_MAX = 2**29 - 1
NESTING_MAX = 32

ReservedKey = tuple[str, tuple[int, ...], tuple[str, ...]]
ReservedStatements = dict[ReservedKey, list[tuple[bool, int]]]
"""How a file divides the reservations of each message or enum into statements, which a descriptor does not keep. Each
statement is (whether it lists names, the length of its list)."""


def parse_proto(text: str, protoc_order: bool = False) -> FileDescriptorProto:
    """Parse a .proto file. The entry message of a `map<>` comes after the declared messages; with `protoc_order` it
    stands where its field does. Raises `InvalidSchema`."""
    return ProtoParser(text, protoc_order).read()


def reserved_key(owner: Any) -> ReservedKey:
    """Identify a message or an enum in `ReservedStatements`, by its name and by what it reserves."""
    return owner.name, tuple(span.start for span in owner.reserved_range), tuple(owner.reserved_name)


def camel(name: str) -> str:
    """A field's name in JSON, unless it has the option `json_name`."""
    return re.sub(r"_+(.?)", lambda found: found[1].upper(), name)


def entry_name(field_name: str) -> str:
    """The name of the message that a map field declares for its entries."""
    return camel(f"_{field_name}") + "Entry"


class ProtoParser:
    """A recursive-descent parser of one .proto file. A method that reads a statement is called after the statement's
    first word has been taken."""

    def __init__(self, text: str, protoc_order: bool) -> None:
        self._tokens = Tokens(text)
        self._protoc_order = protoc_order
        self._file = FileDescriptorProto(syntax="proto2")
        self._depth = 0
        self.reserved_statements: ReservedStatements = {}

    def read(self) -> FileDescriptorProto:
        tokens, file = self._tokens, self._file
        if tokens.next in ("syntax", "edition"):
            self._syntax(tokens.take())
        while tokens.next:
            if not file.package and tokens.skip("package"):
                file.package = tokens.dotted()
                tokens.expect(";")
            elif tokens.skip("import"):
                if tokens.next in ("public", "weak"):
                    getattr(file, f"{tokens.take()}_dependency").append(len(file.dependency))
                file.dependency.append(tokens.string())
                tokens.expect(";")
            elif tokens.skip("service"):
                self._service(file.service.add(name=tokens.name()))
            elif not (self._option_or_nothing(file) or self._declaration(file, file.message_type)):
                tokens.lacks("message, enum, import, option, extend or service")
        return file

    def _syntax(self, word: str) -> None:
        self._tokens.expect("=")
        name = self._tokens.string()
        if (word, name) == ("edition", "2023"):
            self._file.syntax, self._file.edition = "editions", descriptor_pb2.EDITION_2023
        elif word == "syntax" and name in ("proto2", "proto3"):
            self._file.syntax = name
        else:
            self._tokens.fail("the syntax must be proto2 or proto3, or the edition 2023")
        self._tokens.expect(";")

    def _block(self, owner: Any) -> Iterator[None]:
        """Read a block in braces, and yield before each of its statements. The options of `owner` are read here,
        without a yield."""
        self._tokens.expect("{")
        self._depth += 1
        if self._depth > NESTING_MAX:
            self._tokens.fail(f"declarations are nested deeper than {NESTING_MAX} levels")
        while not self._tokens.skip("}"):
            if not self._tokens.next:
                self._tokens.lacks("'}'")
            if not self._option_or_nothing(owner):
                yield
        self._depth -= 1

    def _declaration(self, owner: FileDescriptorProto | DescriptorProto, messages: Any) -> bool:
        tokens = self._tokens
        if tokens.skip("message"):
            self._message(messages.add(name=tokens.name()))
        elif tokens.skip("enum"):
            self._enum(owner.enum_type.add(name=tokens.name()))
        elif tokens.skip("extend"):
            extended = tokens.dotted()
            for _ in self._block(None):
                self._field(owner.extension.add(extendee=extended), messages)
        else:
            return False
        return True

    def _message(self, message: DescriptorProto) -> None:
        tokens = self._tokens
        map_entries = DescriptorProto().nested_type
        entries = message.nested_type if self._protoc_order else map_entries
        reservations = []
        for _ in self._block(message):
            if tokens.skip("oneof"):
                for _ in self._block(message.oneof_decl.add(name=tokens.name())):
                    self._field(message.field.add(oneof_index=len(message.oneof_decl) - 1), message.nested_type)
            elif tokens.skip("reserved"):
                reservations.append(self._reserved(message, 1, NUMBER_MAX, past=1))
            elif tokens.skip("extensions"):
                ranges, shared = self._ranges(1, NUMBER_MAX), DescriptorProto.ExtensionRange()
                self._bracketed(shared)
                if shared.ByteSize() * (len(ranges) - 1) > 10_000:
                    tokens.fail("too many ranges share these options")
                for low, high in ranges:
                    message.extension_range.add(start=low, end=high + 1).MergeFrom(shared)
                tokens.expect(";")
            elif not self._declaration(message, message.nested_type):
                self._field(message.field.add(), message.nested_type, entries)
        message.nested_type.extend(map_entries)
        _add_synthetic_oneofs(message)
        if reservations:
            self.reserved_statements[reserved_key(message)] = reservations

    def _field(self, field: Field, messages: Any, entries: Any = None) -> None:
        tokens = self._tokens
        in_oneof = field.HasField("oneof_index")
        label = tokens.take() if tokens.next in LABELS else ""
        if label and in_oneof:
            tokens.fail(f"a field of a oneof cannot be {label}")
        field.label = LABELS[label or "optional"]
        if label == "optional" and self._file.syntax == "proto3":
            field.proto3_optional = True
        kind = tokens.dotted()
        if kind == "map" and not label and entries is not None and tokens.skip("<"):
            self._map(field, entries.add())
        elif not label and not in_oneof and self._file.syntax == "proto2":
            tokens.fail('a field needs optional, required or repeated, unless the file begins with syntax = "proto3";')
        else:
            _set_type(field, kind)
            field.name = tokens.name()
        tokens.expect("=")
        field.number = tokens.integer(1, NUMBER_MAX)
        self._bracketed(field)
        if kind == "group" and tokens.next == "{":
            field.type, field.type_name, field.name = Field.TYPE_GROUP, field.name, field.name.lower()
            self._message(messages.add(name=field.type_name))
        else:
            tokens.expect(";")

    def _map(self, field: Field, entry: DescriptorProto) -> None:
        for number, name, after in ((1, "key", ","), (2, "value", ">")):
            kind = self._tokens.dotted()
            if name == "key" and kind not in MAP_KEYS:
                self._tokens.fail("the key of a map must be an integer, a bool or a string")
            _set_type(entry.field.add(name=name, number=number, label=Field.LABEL_OPTIONAL), kind)
            self._tokens.expect(after)
        field.name, field.label = self._tokens.name(), Field.LABEL_REPEATED
        field.type_name = entry.name = entry_name(field.name)
        entry.options.map_entry = True

    def _enum(self, enum: descriptor_pb2.EnumDescriptorProto) -> None:
        tokens = self._tokens
        reservations = []
        for _ in self._block(enum):
            if tokens.skip("reserved"):
                reservations.append(self._reserved(enum, -INT_MAX - 1, INT_MAX, past=0))
                continue
            value = enum.value.add(name=tokens.name())
            tokens.expect("=")
            value.number = tokens.integer(-INT_MAX - 1, INT_MAX)
            self._bracketed(value)
            tokens.expect(";")
        if reservations:
            self.reserved_statements[reserved_key(enum)] = reservations

    def _service(self, service: descriptor_pb2.ServiceDescriptorProto) -> None:
        tokens = self._tokens
        for _ in self._block(service):
            tokens.expect("rpc")
            method = service.method.add(name=tokens.name())
            tokens.expect("(")
            if tokens.skip("stream"):
                method.client_streaming = True
            method.input_type = tokens.dotted()
            tokens.expect(")", "returns", "(")
            if tokens.skip("stream"):
                method.server_streaming = True
            method.output_type = tokens.dotted()
            tokens.expect(")")
            if not tokens.skip(";"):
                for _ in self._block(method):
                    tokens.lacks("an option")

    def _reserved(self, owner: Any, low: int, high: int, past: int) -> tuple[bool, int]:
        """Read a `reserved` statement, and return its entry for `ReservedStatements`. `past` is added to the end of
        each range: the end is exclusive in a message (1), and inclusive in an enum (0)."""
        tokens = self._tokens
        names, ranges = [], []
        if INTEGER.fullmatch(tokens.next):
            ranges = self._ranges(low, high)
        else:
            names = [tokens.string() if tokens.at_string() else tokens.name() for _ in self._list()]
        tokens.expect(";")
        for first, last in ranges:
            owner.reserved_range.add(start=first, end=last + past)
        owner.reserved_name.extend(names)
        return bool(names), len(names) + len(ranges)

    def _ranges(self, low: int, high: int) -> list[tuple[int, int]]:
        ranges = []
        for _ in self._list():
            first = last = self._tokens.integer(low, high)
            if self._tokens.skip("to"):
                last = high if self._tokens.skip("max") else self._tokens.integer(first, high)
            ranges.append((first, last))
        return ranges

    def _list(self) -> Iterator[None]:
        yield
        while self._tokens.skip(","):
            yield

    # -- options

    def _option_or_nothing(self, owner: Any) -> bool:
        if owner is None or not self._tokens.skip("option"):
            return self._tokens.skip(";")
        self._option(owner)
        self._tokens.expect(";")
        return True

    def _bracketed(self, owner: Any) -> None:
        if self._tokens.skip("["):
            for _ in self._list():
                self._option(owner)
            self._tokens.expect("]")

    def _option(self, owner: Any) -> None:
        tokens = self._tokens
        name = ""
        while not name or name.endswith(".") or tokens.next.startswith("."):
            if tokens.skip("("):
                name += f"({tokens.dotted()})"
                tokens.expect(")")
            else:
                name += tokens.take() if re.fullmatch(r"[\w.]+", tokens.next) else tokens.name()
        tokens.expect("=")
        if name == "json_name" and isinstance(owner, Field):
            owner.json_name = tokens.string()
        elif name == "default" and isinstance(owner, Field):
            owner.default_value = self._default(owner)
        elif name == MAP_ENTRY and isinstance(owner, DescriptorProto):
            if self._value() == "true" and not owner.options.map_entry:
                declare_entry(owner)
        else:
            add_written(owner, name, self._value())

    def _default(self, field: Field) -> str:
        if field.type == Field.TYPE_STRING:
            return self._tokens.string()
        if field.type == Field.TYPE_BYTES:  # Confluent's registry stores these without quotes.
            return CEscape(self._tokens.data() if self._tokens.at_string() else self._value().encode(), as_utf8=False)
        return str(self._tokens.integer(-(10**31), 10**31)) if INTEGER.fullmatch(self._tokens.next) else self._value()

    def _value(self) -> str:
        """Consume a constant, or a message in Protobuf's text format, and return its text on one line."""
        tokens = self._tokens
        if not re.match(r"""[-+]?[\w.]|["'{\[]""", tokens.next):
            tokens.lacks("a value")
        parts: list[str] = []
        depth = 0
        while depth or not parts or tokens.at_string():
            depth += (tokens.next in ("{", "[", "<")) - (tokens.next in ("}", "]", ">"))
            if not tokens.next or depth > NESTING_MAX:
                tokens.lacks("the end of the value")
            parts += ["" if not parts or tokens.next in (":", ",", ";") else " ", tokens.take()]
        return "".join(parts)


def _set_type(field: Field, kind: str) -> None:
    if kind in SCALARS:
        field.type = SCALARS[kind]
    else:
        field.type_name = kind


def _add_synthetic_oneofs(message: DescriptorProto) -> None:
    """Put each `optional` field of a proto3 message into a oneof of its own, as descriptors require."""
    taken = {field.name for field in message.field} | {oneof.name for oneof in message.oneof_decl}
    for field in message.field:
        if field.proto3_optional:
            name = "_" + field.name.removeprefix("_")
            while name in taken:
                spend()
                name = f"X{name}"
            taken.add(name)
            field.oneof_index = len(message.oneof_decl)
            message.oneof_decl.add(name=name)
