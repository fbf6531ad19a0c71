"""This module prints a Protobuf schema in the normal form of Confluent's registry 8.3, which `normalize=true` stores.

Type names are fully qualified. Imports, options, fields, enum values, reserved numbers and extension ranges are sorted.
A message with the option `map_entry` disappears into the `map<>` fields that use it, whatever its name is. Messages,
enums and services keep their order, because records name their type by position.

Invariant: the normal form reads the same bytes as the schema. So where Confluent's text would lose something (a weak
import, a group's position, an entry message that no `map<>` can stand for, a part of an option), this text keeps it.
"""

import re
from collections.abc import Iterable
from copy import deepcopy
from functools import partial, reduce
from typing import Any

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.proto_option_merging import OptionDeclarations, merged_in_release_0_9
from odradek.io.web.registry.formats.proto_option_values import OptionValue, enclosed, printed, read_value
from odradek.io.web.registry.formats.proto_options import add_written, elements, written
from odradek.io.web.registry.formats.proto_parser import MAP_KEYS, camel
from odradek.io.web.registry.formats.proto_positions import declare_entries
from odradek.io.web.registry.formats.proto_printer import (
    InnerMessages,
    Lines,
    ProtoPrinter,
    block,
    default_of,
    quoted,
    type_of,
)
from odradek.io.web.registry.jsontext import INT_MAX

CUSTOM_OPTION = re.compile(r"\(([^()]*)\)((?:\.[\w]+|\.\([^()]*\))*)")
"""The name of a custom option, followed by the path of a field inside it."""


def normal_form(
    file: FileDescriptorProto,
    imported: Iterable[FileDescriptorProto],
    *,
    keep_entries: bool = False,
    as_release_0_9: bool = False,
) -> str:
    """Return the normalized text of a file. Its type names must be resolved, and its options in their written form.

    With `keep_entries`, the entry messages of maps are declared as messages, so that all positions stay as they are.
    With `as_release_0_9`, options get the form that releases up to 0.9.0 stored, which may have lost a part of them.
    """
    file = deepcopy(file)
    if keep_entries:
        declare_entries(file)
    else:
        _fold_maps(file)
    declarations = OptionDeclarations((*imported, file))
    for scope, element in elements(file):
        _normalize_options(element, scope, declarations, as_release_0_9)
    return NormalPrinter(file, sort=True).text()


def drop_default_json_names(file: FileDescriptorProto) -> None:
    """Remove each `json_name` that only repeats the default. Some compilers write one for every field."""
    for _, element in elements(file):
        if isinstance(element, Field) and element.json_name == camel(element.name):
            element.ClearField("json_name")


class NormalPrinter(ProtoPrinter):
    """A printer with the layout and the order of Confluent's normal form, for a file that `normal_form` prepared."""

    def text(self) -> str:
        text = super().text()
        return text.removeprefix('syntax = "proto2";\n')

    def _imports(self) -> Lines:
        return list(dict.fromkeys(super()._imports()))

    def _declarations(self, owner: FileDescriptorProto | DescriptorProto, inner: InnerMessages) -> list[Lines]:
        if any(field.name in inner.implied for field in owner.extension):
            return super()._declarations(owner, inner)  # A group declares a message, whose position must stay.
        by_extendee: dict[str, list[Field]] = {}
        for field in owner.extension:
            by_extendee.setdefault(field.extendee, []).append(field)
        extensions: Lines = []
        for extendee, fields in by_extendee.items():
            extensions += self._field_block(f"extend {extendee}", [], sorted(fields, key=_number), inner)
        types = self._types(owner, inner)
        return [extensions, types] if isinstance(owner, DescriptorProto) else [types, extensions]

    def _extension_ranges(self, message: DescriptorProto) -> list[DescriptorProto.ExtensionRange]:
        return sorted(message.extension_range, key=lambda span: span.start)

    def _field(self, field: Field, inner: InnerMessages) -> Lines:
        if field.type_name.startswith("map<"):
            return [f"{field.type_name} {field.name} = {field.number}{self._bracketed(self._options(field))};"]
        return super()._field(field, inner)

    def _enum(self, enum: Any) -> Lines:
        values = sorted(enum.value, key=lambda value: (value.number, value.name))
        if self._file.syntax == "editions":  # Confluent's registry has no editions, so the default may stay first.
            values.sort(key=lambda value: value.name != enum.value[0].name)
        lines = [f"{value.name} = {value.number}{self._bracketed(self._options(value))};" for value in values]
        return block(f"enum {enum.name}", self._reserved(enum, INT_MAX, past=0) + self._statements(enum) + lines)

    def _method(self, head: str, method: Any) -> Lines:
        *lines, last = super()._method(head, method)
        return [*lines, last.removesuffix(";") + ";"]

    def _options(self, element: Any) -> Lines:
        spend()
        return [f"{name} = {value}" for name, value in written(element)]

    def _bracketed(self, options: Lines) -> str:
        return " " + enclosed("[", options, "]") if len(options) > 1 else super()._bracketed(options)


def _number(field: Field) -> int:
    return field.number


def _fold_maps(file: FileDescriptorProto) -> None:
    """Give each field that uses an entry message the type name `map<KEY, VALUE>`, and remove the entry messages."""
    declared = list(elements(file))
    map_types = {
        f"{scope}.{element.name}": map_type
        for scope, element in declared
        if isinstance(element, DescriptorProto) and (map_type := _map_type(element))
    }
    fields = [element for _, element in declared if isinstance(element, Field)]
    for field in fields:
        if field.label != Field.LABEL_REPEATED or field.extendee or field.type == Field.TYPE_GROUP:
            map_types.pop(field.type_name, None)
    for field in fields:
        if field.type_name in map_types:
            field.type_name = map_types[field.type_name]
    for scope, element in declared:
        if element is file:
            _remove(file.message_type, scope, map_types)
        elif isinstance(element, DescriptorProto):
            _remove(element.nested_type, f"{scope}.{element.name}", map_types)


def _map_type(entry: DescriptorProto) -> str | None:
    """Return the `map<>` type that a message is the entry of, or None if it is not an entry."""
    if not entry.options.map_entry or entry.nested_type or entry.enum_type:
        return None
    fields = sorted(entry.field, key=_number)
    if [(field.number, field.name) for field in fields] != [(1, "key"), (2, "value")]:
        return None
    key, value = map(type_of, fields)
    return f"map<{key}, {value}>" if key in MAP_KEYS and fields[1].label != Field.LABEL_REPEATED else None


def _remove(messages: Any, scope: str, full_names: dict[str, str]) -> None:
    for position in reversed(range(len(messages))):
        if f"{scope}.{messages[position].name}" in full_names:
            del messages[position]


def _normalize_options(element: Any, scope: str, declarations: OptionDeclarations, as_release_0_9: bool) -> None:
    """Replace the written options of an element by their sorted normal form. The `default` and the `json_name` of a
    field become written options too, because they are sorted with the others."""
    options = written(element)
    if isinstance(element, Field):
        if element.HasField("default_value"):
            options.append(("default", default_of(element)))
        if element.json_name:
            options.append(("json_name", quoted(element.json_name)))
        element.ClearField("default_value")
        element.ClearField("json_name")
    if not options:
        return
    enclosing_scope = scope
    if isinstance(element, DescriptorProto):  # Confluent's registry also looks inside the message, and protoc does not.
        scope = f"{scope}.{element.name}"

    values: dict[str, list[OptionValue]] = {}
    extensions: dict[str, Field] = {}
    for name, text in options:
        value = read_value(text)
        custom = CUSTOM_OPTION.fullmatch(name)
        if value == "-0" and text != "-0" and not (custom and custom[2]) and not as_release_0_9:
            value = "-0.0"  # Outside of braces, -0 is an integer, which has no sign.
        if custom and (full_name := declarations.resolved(custom[1], scope)):
            for extension, plain in reversed(re.findall(r"\((.*?)\)|(\w+)", custom[2])):
                value = {plain or f"[{extension}]": value}
            keeps_dot = not as_release_0_9 and declarations.is_shadowed(full_name, enclosing_scope)
            name = f"({full_name if keeps_dot else full_name[1:]})"
            extensions[name] = declarations.extensions[full_name]
        values.setdefault(name, []).append(value)
    for name, field in extensions.items():
        if not as_release_0_9:
            values[name] = declarations.merged(values[name], field, scope)
        elif field.label != Field.LABEL_REPEATED:
            values[name] = [reduce(merged_in_release_0_9, values[name])]
    element.options.ClearField("uninterpreted_option")
    for name in sorted(values, key=lambda name: name.lstrip("(").replace(")", "")):
        for value in values[name]:
            add_written(element, name, printed(value, partial(declarations.full_key, scope=scope)))
