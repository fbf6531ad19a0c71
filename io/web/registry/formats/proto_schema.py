"""This module parses a Protobuf schema, and resolves its type names in the files that it imports. The schema is given
as a .proto file, or as a descriptor in base64.

Invariant: the text and the descriptor of a schema give each message the same position.
"""

import re
from base64 import b64decode, b64encode
from bisect import bisect_left
from copy import deepcopy
from functools import cached_property
from typing import Any

from google.protobuf import message_factory
from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FileDescriptorProto,
    MethodDescriptorProto,
)
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema
from odradek.io.web.registry.formats.comparison import Finding, Sides
from odradek.io.web.registry.formats.proto_builtin import META, META_OPTION, builtin
from odradek.io.web.registry.formats.proto_normalizing import drop_default_json_names, normal_form
from odradek.io.web.registry.formats.proto_option_values import as_list, read_value
from odradek.io.web.registry.formats.proto_options import (
    elements,
    meanings,
    set_options,
    without_written,
    write_options,
    written,
)
from odradek.io.web.registry.formats.proto_parser import ProtoParser, parse_proto
from odradek.io.web.registry.formats.proto_positions import declare_entries, displaced
from odradek.io.web.registry.formats.proto_printer import ProtoPrinter
from odradek.io.web.registry.formats.proto_rules import Linked, ProtoRules
from odradek.io.web.registry.source import Imports

BASE64 = re.compile(r"\s*+[A-Za-z0-9+/]++={0,2}\s*")
OWN_NAME = "default"
"""The file name that Confluent's registry gives to the descriptors that it returns."""

TYPE_NAMES: dict[type, tuple[str, ...]] = {
    Field: ("type_name", "extendee"),
    MethodDescriptorProto: ("input_type", "output_type"),
}


class ProtoSchema:
    """A parsed Protobuf schema. Most of its methods are documented in the protocol `parsing.Parsed`.

    A stored schema may have type names that cannot be resolved. It can still be compared.
    """

    def __init__(self, text: str, imports: Imports, protoc_order: bool = False) -> None:
        self._texts = dict(imports)
        self._imported: list[FileDescriptorProto] = []
        self._types: dict[str, tuple[Any, FileDescriptorProto]] = {}
        self._flaws: list[str] = []
        """An error message for each type name that cannot be resolved."""
        self._missing: dict[str, None] = {}
        """The imported files that are neither references nor built in."""
        self._unimported: list[str] = []
        self._seen: set[str] = set()
        parser = None if BASE64.fullmatch(text) else ProtoParser(text, protoc_order)
        file = parser.read() if parser else _read(text)
        self.compiled = file.name not in ("", OWN_NAME)
        """True if the schema was given as a descriptor from protoc, and not as text. A record names its message type by
        index, and a client that sends such a descriptor counts the entry messages of maps in that index, even if it
        requests normalization."""
        self._import(file)
        if parser is None:
            file = parse_proto(self._text_of_descriptor(file))
        self.text = ProtoPrinter(file, as_written=parser.reserved_statements if parser else None).text()
        self._import_count = len(file.dependency)
        """The number of imports in the text. The descriptor may have more, which the text needs but lacks."""
        if META not in self._seen and META_OPTION.search(self.text):  # Confluent's registry needs no import for these.
            file.dependency.append(META)
            self._import(file)
        self._link(file, OWN_NAME)
        self._file = file
        self.displaced = displaced(file)

    def normalized(self) -> str:
        return self._normal_form(as_release_0_9=False)

    def normalized_in_release_0_9(self) -> str | None:
        if "(" not in self.text and "-0" not in self.text:
            return None  # This saves the work for most schemas: only custom options and negative zeros have changed.
        return self._normal_form(as_release_0_9=True)

    def _normal_form(self, as_release_0_9: bool) -> str:
        file = deepcopy(self._file)
        del file.dependency[self._import_count :]
        write_options(file, DescriptorPool())  # Custom options stay as the text has them.
        keep_entries = self.compiled and bool(self.displaced)
        return normal_form(file, self._imported, keep_entries=keep_entries, as_release_0_9=as_release_0_9)

    def broad_identity(self) -> str:
        file = deepcopy(self._uniform)
        drop_default_json_names(file)
        return normal_form(file, self._imported)

    def level_3_text(self, normalize: bool) -> str:
        if not normalize:
            unchanged = "reserved " not in self.text and "json_name" not in self.text
            return self.text if unchanged else ProtoPrinter(parse_proto(self.text)).text()
        if not (self.compiled and self.displaced):
            return self.identity(normalize=True)
        file = deepcopy(self._uniform)
        declare_entries(file)
        return ProtoPrinter(file, sort=True).text()

    def identity(self, normalize: bool = False) -> str:
        return ProtoPrinter(self._uniform, sort=normalize).text()

    def required_words(self) -> set[str]:
        """Return the names of the messages, enums and their members. A text need not name the entry message of a map,
        nor the field of a group."""
        words: set[str] = set()
        for _, element in elements(self._file):
            if isinstance(element, DescriptorProto) and not element.name.endswith("Entry"):
                words.add(element.name)
                words.update(field.name for field in element.field if field.type != Field.TYPE_GROUP)
            elif isinstance(element, EnumDescriptorProto):
                words.add(element.name)
                words.update(value.name for value in element.value)
        return words

    def former_text(self, normalize: bool) -> str:
        """Return the text that Odradek's releases up to 0.2.0 stored for this schema. The result differs from that text
        if a nested message is declared before a map field."""
        file = self._uniform if normalize else parse_proto(self.text)
        for _, element in () if normalize else elements(file):
            if isinstance(element, DescriptorProto) and element.options.map_entry:
                element.options.ClearField("uninterpreted_option")
        return re.sub(r"(?m)^ +$", "", ProtoPrinter(file, sort=normalize).text())

    def tags(self) -> set[tuple[str, str]]:
        tags = set()
        for scope, element in elements(self._uniform):
            for name, text in written(element):
                meta = read_value(text) if META_OPTION.fullmatch(name) else None
                if isinstance(meta, dict):
                    location = "the file" if element is self._uniform else f"{scope}.{element.name}"[1:]
                    tags |= {(location, str(tag).strip('"')) for tag in as_list(meta.get("tags", []))}
        return tags

    def top_fields(self) -> set[str]:
        return {field.name for message in self._file.message_type for field in message.field}

    def formatted(self, name: str) -> str | None:
        if name == "serialized":
            return b64encode(self._loadable(self._complete()).SerializePartialToString()).decode()
        return ProtoPrinter(_without_extensions(parse_proto(self.text))).text() if name == "ignore_extensions" else None

    def findings(self, writer: ProtoSchema, sides: Sides, lenient: bool) -> list[Finding]:
        return ProtoRules(Linked(self._file, self._types), Linked(writer._file, writer._types), sides).findings()

    def validate(self, new: bool = True, fields: bool = False) -> None:
        self._check_names()
        for scope, element in elements(self._file):
            if isinstance(element, Field) and element.label == Field.LABEL_REQUIRED and self._file.syntax == "proto3":
                raise InvalidSchema(f"{scope[1:]}.{element.name}: proto3 has no required fields")
            if isinstance(element, DescriptorProto) and new:
                _check_unique(f"{scope}.{element.name}"[1:], element.field)
            if isinstance(element, DescriptorProto | EnumDescriptorProto) and fields:
                _check_members(f"{scope}.{element.name}"[1:], element)
        if fields:
            for name in self._missing:
                raise InvalidSchema(f"the import '{name}' needs a reference of that name")
            for name in self._unimported:
                raise InvalidSchema(f"it uses a type of a reference that it does not import, such as '{name}'")
            self.pool.FindFileByName(OWN_NAME)

    def _check_names(self) -> None:
        if self._flaws:
            cause = next((f"; the import '{name}' needs a reference of that name" for name in self._missing), "")
            raise InvalidSchema(self._flaws[0] + cause)

    def message_class(self, path: list[int]) -> Any:
        """Return the class of the message that `path` selects: the index of a top-level message, then the indexes of
        nested ones. Raises LookupError and `InvalidSchema`."""
        file, named = self._file, {imported.name: imported for imported in self._imported}
        while not file.message_type and len(file.public_dependency) == 1:  # The file only passes on another.
            file = named.pop(file.dependency[file.public_dependency[0]])
        name, messages = file.package, file.message_type
        for index in path:
            name, messages = f"{name}.{messages[index].name}", messages[index].nested_type
        return message_factory.GetMessageClass(self.pool.FindMessageTypeByName(name.lstrip(".")))

    @cached_property
    def top_level_positions(self) -> dict[str, int]:
        """The position of each top-level message, by its name without the package."""
        return {message.name: position for position, message in enumerate(self._file.message_type)}

    @cached_property
    def pool(self) -> Any:
        """The runtime's descriptors of all files.  Raises `InvalidSchema`."""
        return self._pool_with(self._file)

    def _pool_with(self, own: FileDescriptorProto) -> Any:
        self._check_names()
        pool = DescriptorPool()
        try:
            for file in (*self._imported, own):
                spend(_pairs(file) // 300)
                pool.AddSerializedFile(self._loadable(file).SerializePartialToString())
        except (TypeError, ValueError, KeyError) as error:
            raise InvalidSchema(str(error).rpartition("descriptor pool: ")[2]) from None
        return pool

    def _loadable(self, file: FileDescriptorProto) -> FileDescriptorProto:
        """Return a copy of the descriptor that the Protobuf runtime can load: without options in their written form,
        and without the imports that no reference provides."""
        copy = without_written(file)
        if file.syntax == "proto3":
            _put_zero_first(copy)
        if any(name in self._missing for name in file.dependency):
            kept = [n for n, name in enumerate(file.dependency) if name not in self._missing]
            public = set(file.public_dependency)
            copy.dependency[:] = [file.dependency[n] for n in kept]
            copy.public_dependency[:] = [new for new, old in enumerate(kept) if old in public]
            copy.ClearField("weak_dependency")
        return copy

    @cached_property
    def _options_pool(self) -> Any:
        try:
            return self.pool
        except InvalidSchema:
            return DescriptorPool()

    def _complete(self) -> FileDescriptorProto:
        file = FileDescriptorProto()
        file.CopyFrom(self._file)
        set_options(file, self._options_pool)
        return file

    @cached_property
    def _uniform(self) -> FileDescriptorProto:
        """The descriptor with full names, and with options written in one way. It is the same for a .proto file and for
        its descriptor."""
        file = self._complete()
        del file.dependency[len(file.dependency) - len(self._unimported) :]
        write_options(file, self._options_pool)
        return file

    def _text_of_descriptor(self, file: FileDescriptorProto) -> str:
        file.name = OWN_NAME
        try:
            write_options(file, self._pool_with(file))
            declare_entries(file)
            return ProtoPrinter(file).text()
        except (DecodeError, TypeError, ValueError, IndexError, AttributeError) as error:
            raise InvalidSchema(f"the descriptor is malformed: {error}") from None

    def _import(self, importer: FileDescriptorProto) -> None:
        for name in importer.dependency:
            spend(30 if name.startswith("google/") else 1)
            if name in self._seen:
                continue
            self._seen.add(name)
            file = builtin(name) if name not in self._texts or name.startswith("google/protobuf/") else None
            if file is None and name in self._texts:
                file = _read(self._texts[name])
            if file is None:
                self._missing[name] = None
                continue
            self._import(file)
            self._link(file, name)
            self._imported.append(file)

    def _link(self, file: FileDescriptorProto, name: str) -> None:
        file.name = name
        declared = list(elements(file))
        for scope, element in declared:
            if isinstance(element, DescriptorProto | EnumDescriptorProto):
                self._types[f"{scope}.{element.name}"] = element, file
        uses = [
            (element, attribute, scope)
            for scope, element in declared
            for attribute in TYPE_NAMES.get(type(element), ())
            if getattr(element, attribute)
        ]
        if name == OWN_NAME and not all(
            self._full(getattr(user, name_field), scope) for user, name_field, scope in uses
        ):
            self._import_references(file)
        for use in uses:
            self._resolve(*use)
        set_options(file, DescriptorPool())

    def _import_references(self, file: FileDescriptorProto) -> None:
        """Add an import to the descriptor for each reference that the text does not import. Confluent's registry finds
        a type in any reference, imported or not."""
        self._unimported = [name for name in self._texts if name not in self._seen]
        file.dependency.extend(self._unimported)
        self._import(file)

    def _full(self, name: str, scope: str) -> str | None:
        return next((full_name for full_name in meanings(name, scope) if full_name in self._types), None)

    def _resolve(self, element: Any, attribute: str, scope: str) -> None:
        name = getattr(element, attribute)
        full = self._full(name, scope)
        if full is None:
            self._flaws.append(f"{scope[1:]}.{element.name}: the type '{name}' is unknown: declare or import it")
        else:
            spend(len(full) // 20)
            setattr(element, attribute, full)
        if attribute == "type_name" and not element.HasField("type"):
            is_enum = full is not None and isinstance(self._types[full][0], EnumDescriptorProto)
            element.type = Field.TYPE_ENUM if is_enum else Field.TYPE_MESSAGE


def _read(text: str) -> FileDescriptorProto:
    if not BASE64.fullmatch(text):
        return parse_proto(text)
    spend(len(text) // 4)
    try:
        file = FileDescriptorProto.FromString(b64decode(text))
        "".join([file.package, *file.dependency])  # The runtime returns a name that is not UTF-8 as bytes.
    except ValueError, TypeError, DecodeError:
        raise InvalidSchema("it is neither a .proto file nor a FileDescriptorProto in base64") from None
    return without_written(file)


def _put_zero_first(file: FileDescriptorProto) -> None:
    """Undo what normalization does to an enum with negative values: in proto3, the first value must be zero."""
    for _, element in elements(file):
        if isinstance(element, EnumDescriptorProto) and element.value and element.value[0].number < 0:
            element.value.sort(key=lambda value: value.number != 0)


def _pairs(file: FileDescriptorProto) -> int:
    """Count the comparisons that loading the file costs. The runtime compares each enum value with each reservation,
    and each extension with each range."""
    count = extensions = ranges = 0
    for _, element in elements(file):
        if isinstance(element, EnumDescriptorProto):
            count += len(element.value) * (len(element.reserved_range) + len(element.reserved_name))
        elif isinstance(element, Field):
            extensions += bool(element.extendee)
        elif isinstance(element, DescriptorProto):
            ranges += len(element.extension_range)
    return count + extensions * ranges


def _check_unique(where: str, members: Any, aliases: bool = False) -> None:
    """Raise `InvalidSchema` if two members have the same name, or the same number unless `aliases` allows that. No
    Protobuf runtime can load such a message."""
    named: dict[int, str] = {}
    names = set()
    for member in members:
        if member.number in named and not aliases:
            raise InvalidSchema(f"{where}.{member.name}: the number {member.number} belongs to {named[member.number]}")
        if member.name in names:
            raise InvalidSchema(f"{where}.{member.name}: this name is a duplicate")
        named[member.number] = member.name
        names.add(member.name)


def _check_members(where: str, owner: Any) -> None:
    """Check the fields or enum values for errors that protoc rejects, and that the runtime accepts or reports without a
    location."""
    members, past = (owner.field, 1) if isinstance(owner, DescriptorProto) else (owner.value, 0)
    _check_unique(where, members, getattr(owner.options, "allow_alias", False))
    named = {member.number: member.name for member in members}
    for name in sorted({member.name for member in members}.intersection(owner.reserved_name)):
        raise InvalidSchema(f"{where}.{name}: this name is reserved")
    numbers = sorted(named)
    for span in owner.reserved_range:
        at = bisect_left(numbers, span.start)
        if at < len(numbers) and numbers[at] <= span.end - past:
            raise InvalidSchema(f"{where}.{named[numbers[at]]}: the number {numbers[at]} is reserved")


def _without_extensions(file: FileDescriptorProto) -> FileDescriptorProto:
    for _, element in elements(file):
        for group in ("extension", "extension_range"):
            if hasattr(element, group):
                element.ClearField(group)
        options = element.options.uninterpreted_option
        for n in reversed(range(len(options))):
            if re.match(r"\((?!\.?confluent\.)", options[n].name[0].name_part):
                del options[n]
    return file
