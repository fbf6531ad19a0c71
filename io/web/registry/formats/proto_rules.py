"""This module checks whether one Protobuf file can read what another wrote, as Confluent's registry judges it.

It compares a reader with a writer, each with its imports. The caller decides which of them is the newer schema.

Invariant: each pair of messages is compared once.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any, NamedTuple

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field

from odradek.io.web.registry.errors import brief
from odradek.io.web.registry.formats.comparison import FINDINGS_MAX, Finding, Sides, Steps
from odradek.io.web.registry.formats.proto_printer import label_of, oneof_of, type_of

ENCODED_AS = {
    **dict.fromkeys(
        (Field.TYPE_INT64, Field.TYPE_UINT32, Field.TYPE_UINT64, Field.TYPE_BOOL, Field.TYPE_ENUM), Field.TYPE_INT32
    ),
    Field.TYPE_SINT64: Field.TYPE_SINT32,
    Field.TYPE_SFIXED32: Field.TYPE_FIXED32,
    Field.TYPE_SFIXED64: Field.TYPE_FIXED64,
    Field.TYPE_BYTES: Field.TYPE_STRING,
}
"""Types that share an encoding on the wire, each mapped to one representative."""
MESSAGES = (Field.TYPE_MESSAGE, Field.TYPE_GROUP)


class Linked(NamedTuple):
    """A Protobuf file together with the types that it can use."""

    file: FileDescriptorProto
    types: dict[str, tuple[Any, FileDescriptorProto]]
    """Each type and the file that declares it, by the full name of the type."""

    def local(self, name: str) -> str:
        """A type's name without its package."""
        return name.removeprefix(f".{self.types[name][1].package}").lstrip(".") if name in self.types else name

    def is_map(self, name: str) -> bool:
        return name in self.types and getattr(self.types[name][0].options, "map_entry", False)

    def messages(self) -> dict[str, str]:
        """The full name of each message that the file itself declares, by local name."""
        return {
            self.local(name): name
            for name, (declared, file) in self.types.items()
            if file is self.file and isinstance(declared, DescriptorProto) and not self.is_map(name)
        }

    def shown(self, field: Field) -> str:
        return "a map" if self.is_map(field.type_name) else type_of(field).lstrip(".")


class ProtoRules:
    """One compatibility check of two Protobuf files."""

    def __init__(self, reader: Linked, writer: Linked, sides: Sides) -> None:
        self._reading, self._writing = reader, writer
        self._reader, self._writer = sides
        self._pairs: list[tuple[str, str, str]] = []
        self._steps = Steps()

    def findings(self) -> list[Finding]:
        return list(islice(self._files(), FINDINGS_MAX))

    def _files(self) -> Iterator[Finding]:
        read, written = self._reading.file.package, self._writing.file.package
        if read != written:
            yield Finding("PACKAGE_CHANGED", f"{self._writer} has '{written}', and {self._reader} '{read}'", "package")
        known = self._reading.messages()
        for local, name in self._writing.messages().items():
            if local in known:
                self._pairs.append((local, known[local], name))
            else:
                yield Finding("MESSAGE_REMOVED", f"{self._writer} has this message, and {self._reader} lacks it", local)
        seen = set()
        for path, read, written in self._pairs:  # Fields add the maps and the imported messages that they use.
            if (read, written) not in seen:
                seen.add((read, written))
                yield from self._messages(path, read, written)

    def _messages(self, path: str, read: str, written: str) -> Iterator[Finding]:
        (reader, reader_file), (writer, writer_file) = self._reading.types[read], self._writing.types[written]
        wanted = {field.number: field for field in reader.field}
        given = {field.number: field for field in writer.field}
        self._steps.take(len(wanted) + len(given))
        has_same_syntax = reader_file.syntax == writer_file.syntax
        for number, field in (given | wanted).items():
            if has_same_syntax and number in wanted and not field.type_name and field == given.get(number):
                continue  # Most fields do not change from one version to the next.
            at = f"{path}.{field.name}"
            if number in wanted and number in given:
                labels = label_of(field, reader_file), label_of(given[number], writer_file)
                yield from self._fields(at, field, given[number], labels)
            elif field.label == Field.LABEL_REQUIRED:
                has, lacks = (self._reader, self._writer) if number in wanted else (self._writer, self._reader)
                rule = "REQUIRED_FIELD_ADDED" if number in wanted else "REQUIRED_FIELD_REMOVED"
                yield Finding(rule, f"{has} requires field {number}, and {lacks} lacks it", at)
        yield from self._lost_cases(path, reader, writer)
        yield from self._new_exclusions(path, reader, given)

    def _fields(self, path: str, reader: Field, writer: Field, labels: tuple[str, str]) -> Iterator[Finding]:
        reading, writing = self._reading, self._writing
        encoding, is_map = ENCODED_AS.get(reader.type, reader.type), reading.is_map(reader.type_name)

        def differs(rule: str, read: str, written: str) -> Finding:
            text = f"{self._writer} writes field {reader.number} as {written}, and {self._reader} reads it as {read}"
            return Finding(rule, text, path)

        types = reading.shown(reader), writing.shown(writer)
        if encoding != ENCODED_AS.get(writer.type, writer.type) or is_map != writing.is_map(writer.type_name):
            scalars = reader.type not in MESSAGES and writer.type not in MESSAGES
            yield differs("FIELD_SCALAR_KIND_CHANGED" if scalars else "FIELD_KIND_CHANGED", *types)
        elif encoding not in MESSAGES:
            if encoding != Field.TYPE_STRING and all(labels) and labels[0] != labels[1]:
                yield differs("FIELD_NUMERIC_LABEL_CHANGED", *labels)
        elif not is_map and reading.local(reader.type_name) != writing.local(writer.type_name):
            yield differs("FIELD_NAMED_TYPE_CHANGED", *types)
        elif reader.type_name in reading.types and writer.type_name in writing.types:
            self._pairs.append((path if is_map else types[0], reader.type_name, writer.type_name))

    def _lost_cases(self, path: str, reader: DescriptorProto, writer: DescriptorProto) -> Iterator[Finding]:
        """Report the fields of the writer's oneofs that the reader lacks. A oneof may be removed as a whole."""
        numbers, names = {field.number for field in reader.field}, _oneofs(reader)
        for name, fields in _oneofs(writer).items():
            lost = [field for field in fields if field.number not in numbers]
            for field in lost if name in names or len(lost) < len(fields) else ():
                text = f"{self._writer} has field {field.number} in the oneof {name}, and {self._reader} lacks it"
                yield Finding("ONEOF_FIELD_REMOVED", text, f"{path}.{field.name}")

    def _new_exclusions(self, path: str, reader: DescriptorProto, given: dict[int, Field]) -> Iterator[Finding]:
        for name, fields in _oneofs(reader).items():
            written = [given[field.number] for field in fields if field.number in given]
            apart = {field.name if oneof_of(field) is None else oneof_of(field): field.name for field in written}
            if len(apart) > 1:
                text = f"{self._writer} can set {brief(' and '.join(apart.values()))} together"
                yield Finding("FIELDS_MOVED_TO_ONEOF", f"{text}, and {self._reader} keeps only one", f"{path}.{name}")


def _oneofs(message: DescriptorProto) -> dict[str, list[Field]]:
    oneofs: dict[str, list[Field]] = {}
    if not message.oneof_decl:
        return oneofs
    for field in message.field:
        if (index := oneof_of(field)) is not None:
            oneofs.setdefault(message.oneof_decl[index].name, []).append(field)
    return oneofs
