"""This module prints a FileDescriptorProto as a .proto file. The options of the descriptor must be in their written
form (see `proto_options.py`).

Invariant: parsing the text gives each declared message its old position, because records name their type by position.
"""

from collections import deque
from collections.abc import Iterable
from itertools import groupby, islice
from typing import Any

from google.protobuf.descriptor_pb2 import DescriptorProto, Edition, FileDescriptorProto
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.text_encoding import CEscape

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.proto_options import written
from odradek.io.web.registry.formats.proto_parser import NUMBER_MAX, ReservedStatements, camel, entry_name, reserved_key
from odradek.io.web.registry.formats.proto_positions import is_declared
from odradek.io.web.registry.jsontext import INT_MAX

Lines = list[str]
"""Lines of text. A statement whose options take several lines is one item."""


def type_of(field: Field) -> str:
    """The type of a field as a file names it."""
    return field.type_name or Field.Type.Name(field.type)[5:].lower()


def oneof_of(field: Field) -> int | None:
    """The index of the oneof that a file shows the field in."""
    return field.oneof_index if field.HasField("oneof_index") and not field.proto3_optional else None


def label_of(field: Field, file: FileDescriptorProto) -> str:
    """The label that a file shows; empty if it shows none."""
    shown = field.proto3_optional or (file.syntax in ("", "proto2") and oneof_of(field) is None)
    return Field.Label.Name(field.label)[6:].lower() if shown or field.label != Field.LABEL_OPTIONAL else ""


def default_of(field: Field) -> str:
    """The default value of a field as a file writes it."""
    if field.type == Field.TYPE_STRING:
        return quoted(field.default_value)
    return f'"{field.default_value}"' if field.type == Field.TYPE_BYTES else field.default_value


class InnerMessages:
    """The messages of one scope that remain to be printed, in their order."""

    def __init__(self, messages: Iterable[DescriptorProto], fields: Iterable[Field]) -> None:
        named = {message.name: message for message in messages}
        self.implied: dict[str, DescriptorProto] = {}
        """The messages of groups and of `map<>` fields, by the name of the field. The field itself declares such a
        message."""
        self._groups: set[str] = set()
        entries: set[str] = set()
        for field in fields:
            inner = named.get(field.type_name.rpartition(".")[2])
            if inner is not None and (field.type == Field.TYPE_GROUP or _is_map(field, inner)):
                self.implied[field.name] = inner
                (self._groups if field.type == Field.TYPE_GROUP else entries).add(inner.name)
        self._waiting = deque(message for message in messages if message.name not in entries)

    def before(self, fields: Iterable[Field]) -> list[DescriptorProto]:
        """Remove and return the nested messages that must be printed before the proto2 groups among `fields`. A group
        declares a message too, and all messages must keep their order."""
        messages = []
        count = sum(field.name in self.implied and field.type == Field.TYPE_GROUP for field in fields)
        while count and self._waiting:
            message = self._waiting.popleft()
            if message.name in self._groups:
                count -= 1
            else:
                messages.append(message)
        return messages

    def rest(self) -> list[DescriptorProto]:
        """Return the nested messages, other than groups, that `before` has not returned."""
        return [message for message in self._waiting if message.name not in self._groups]


class ProtoPrinter:
    """A printer of one .proto file. With `sort`, it sorts imports, options, fields and reserved numbers.

    With `as_written`, it keeps the `reserved` statements as the file had them, and a `json_name` that repeats the
    default. Confluent's registry needs both to recognize a stored text as that file.
    """

    def __init__(
        self, file: FileDescriptorProto, *, sort: bool = False, as_written: ReservedStatements | None = None
    ) -> None:
        self._as_written = as_written
        self._file = file
        self._sort = sort

    def text(self) -> str:
        file = self._file
        if file.syntax == "editions":
            head = [f'edition = "{Edition.Name(file.edition).removeprefix("EDITION_")}";']
        else:
            head = [f"syntax = {quoted(file.syntax or 'proto2')};"]
        if file.package:
            head.append(f"package {file.package};")
        inner = InnerMessages(file.message_type, file.extension)
        lines = _spaced(
            head,
            self._imports(),
            self._statements(file),
            *self._declarations(file, inner),
            [line for service in file.service for line in self._service(service)],
        )
        return "\n".join(lines) + "\n"

    def _imports(self) -> Lines:
        file = self._file
        ways = dict.fromkeys(file.public_dependency, "public ") | dict.fromkeys(file.weak_dependency, "weak ")
        imports = [(ways.get(n, ""), name) for n, name in enumerate(file.dependency)]
        imports.sort(key=lambda entry: entry if self._sort else entry[:1])
        return [f"import {way}{quoted(name)};" for way, name in imports]

    def _declarations(self, owner: FileDescriptorProto | DescriptorProto, inner: InnerMessages) -> list[Lines]:
        extensions: Lines = []
        for extended, group in groupby(owner.extension, lambda field: field.extendee):
            extensions += self._field_block(f"extend {extended}", [], list(group), inner)
        types = self._types(owner, inner)
        declares = any(field.name in inner.implied for field in owner.extension)
        return [extensions, types] if declares else [types, extensions]

    def _types(self, owner: FileDescriptorProto | DescriptorProto, inner: InnerMessages) -> Lines:
        return self._messages(inner.rest()) + [line for enum in owner.enum_type for line in self._enum(enum)]

    def _messages(self, messages: list[DescriptorProto]) -> Lines:
        return [line for message in messages for line in self._message(f"message {message.name}", message)]

    def _message(self, head: str, message: DescriptorProto) -> Lines:
        inner = InnerMessages(message.nested_type, [*message.field, *message.extension])
        members: dict[int | None, list[Field]] = {}
        for field in self._ordered(message.field, lambda field: field.number):
            members.setdefault(oneof_of(field), []).append(field)
        fields: Lines = []
        for field in members.get(None, ()):
            fields += self._messages(inner.before([field])) + self._field(field, inner)
        oneofs: Lines = []
        for index, group in members.items():
            if index is not None:
                oneof = message.oneof_decl[index]
                oneofs += self._field_block(f"oneof {oneof.name}", self._statements(oneof), group, inner)
        ranges = [
            f"extensions {_range(span.start, span.end - 1, NUMBER_MAX)}{self._bracketed(self._options(span))};"
            for span in self._extension_ranges(message)
        ]
        options = ["option map_entry = true;"] * (message.options.map_entry and not is_declared(message))
        options += self._statements(message)
        reserved = self._reserved(message, NUMBER_MAX, past=1)
        return block(head, reserved, options, fields, oneofs, ranges, *self._declarations(message, inner))

    def _extension_ranges(self, message: DescriptorProto) -> list[DescriptorProto.ExtensionRange]:
        return list(message.extension_range)

    def _field_block(self, head: str, options: Lines, fields: list[Field], inner: InnerMessages) -> Lines:
        lines = [line for field in fields for line in self._field(field, inner)]
        return self._messages(inner.before(fields)) + block(head, options, lines)

    def _field(self, field: Field, inner: InnerMessages) -> Lines:
        spend(2)
        options = self._options(field)
        if field.HasField("default_value"):
            options.append(f"default = {default_of(field)}")
        if field.json_name and (self._as_written is not None or field.json_name != camel(field.name)):
            options.append(f"json_name = {quoted(field.json_name)}")
        label, tail = label_of(field, self._file), f"= {field.number}{self._bracketed(options)}"
        implied = inner.implied.get(field.name)
        if implied is None:
            return [f"{label} {type_of(field)} {field.name} {tail};".lstrip()]
        if field.type == Field.TYPE_GROUP:
            return self._message(f"{label} group {implied.name} {tail}".lstrip(), implied)
        return [f"map<{', '.join(map(type_of, implied.field))}> {field.name} {tail};"]

    def _enum(self, enum: Any) -> Lines:
        """Print an enum. Its first value is the default, so it stays first when the others are sorted."""
        values = [*enum.value[:1], *self._ordered(enum.value[1:], lambda value: value.number)]
        lines = [f"{value.name} = {value.number}{self._bracketed(self._options(value))};" for value in values]
        return block(f"enum {enum.name}", self._reserved(enum, INT_MAX, past=0), self._statements(enum) + lines)

    def _service(self, service: Any) -> Lines:
        lines: Lines = []
        for method in service.method:
            input_mode, output_mode = "stream " * method.client_streaming, "stream " * method.server_streaming
            head = f"rpc {method.name} ({input_mode}{method.input_type}) returns ({output_mode}{method.output_type})"
            lines += self._method(head, method)
        return block(f"service {service.name}", self._statements(service), lines)

    def _method(self, head: str, method: Any) -> Lines:
        return block(head, self._statements(method)) if written(method) else [f"{head};"]

    def _reserved(self, owner: Any, high: int, past: int) -> Lines:
        ranges = self._ordered(owner.reserved_range, lambda span: span.start)
        names = self._ordered(owner.reserved_name, str)
        bare = self._file.syntax == "editions"
        range_texts = (_range(span.start, span.end - past, high) for span in ranges)
        name_texts = (name if bare and name.isidentifier() and name.isascii() else quoted(name) for name in names)
        statements = self._as_written.get(reserved_key(owner)) if self._as_written else None
        if statements is None:
            return [f"reserved {part};" for part in (*range_texts, *name_texts)]
        lists = [islice(name_texts if has_names else range_texts, length) for has_names, length in statements]
        return [f"reserved {', '.join(parts)};" for parts in lists]

    def _options(self, element: Any) -> Lines:
        spend()
        return [f"{name} = {value}" for name, value in self._ordered(written(element), lambda option: option[0])]

    def _statements(self, element: Any) -> Lines:
        return [f"option {option};" for option in self._options(element)]

    def _bracketed(self, options: Lines) -> str:
        return f" [{', '.join(options)}]" if options else ""

    def _ordered(self, items: Iterable[Any], key: Any) -> list[Any]:
        return sorted(items, key=key) if self._sort else list(items)


def _is_map(field: Field, entry: DescriptorProto) -> bool:
    if not entry.options.map_entry or field.label != Field.LABEL_REPEATED or entry.name != entry_name(field.name):
        return False
    spend(len(entry.field) + len(entry.options.uninterpreted_option))
    return [member.number for member in entry.field] == [1, 2] and not is_declared(entry)


def _spaced(*sections: Lines) -> Lines:
    return [line for section in sections if section for line in ("", *section)][1:]


def block(head: str, *sections: Lines) -> Lines:
    """Return the lines of a block in braces, with its sections indented. Empty lines of inner blocks are indented too,
    as in the text that Confluent's registry hashes."""
    lines = _spaced(*(["  " + line.replace("\n", "\n  ") for line in section] for section in sections))
    spend(4 + sum(map(len, lines)) // 100)
    return [f"{head} {{", *lines, "}"] if lines else [f"{head} {{}}"]


def _range(first: int, last: int, high: int) -> str:
    return str(first) if first == last else f"{first} to {'max' if last >= high else last}"


def quoted(text: str) -> str:
    return f'"{CEscape(text.encode(), as_utf8=True)}"'
