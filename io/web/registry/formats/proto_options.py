"""This module converts the options in a Protobuf descriptor between their two forms.

A "written" option is a name and a value as a .proto file has them, and is kept in `uninterpreted_option`. A "set"
option is a field of the descriptor's options message. The conversion uses Protobuf's text format.

Invariant: an option that cannot be set stays written, so the text of a schema loses nothing.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from io import StringIO
from typing import Any

from google.protobuf import message_factory, text_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.source import bounded_name

CHILDREN = {
    "FileDescriptorProto": ("message_type", "enum_type", "extension", "service"),
    "DescriptorProto": ("field", "oneof_decl", "nested_type", "enum_type", "extension", "extension_range"),
    "EnumDescriptorProto": ("value",),
    "ServiceDescriptorProto": ("method",),
}


def elements(file: FileDescriptorProto) -> Iterator[tuple[str, Any]]:
    """Yield the file and every element that it declares, each with the full name of its scope. That name is empty or
    begins with a dot."""
    waiting: list[tuple[str, Any]] = [(bounded_name(f".{file.package}").rstrip("."), file)]
    for scope, element in waiting:
        spend(1 + len(scope) // 100)
        yield scope, element
        for group in CHILDREN.get(type(element).__name__, ()):
            inner = scope if element is file else bounded_name(f"{scope}.{element.name}")
            waiting.extend([(inner, child) for child in getattr(element, group)])


def meanings(name: str, scope: str) -> Iterator[str]:
    """The full names that a name can mean, from the innermost scope outwards."""
    while scope and not name.startswith("."):
        spend()
        yield f"{scope}.{name}"
        scope = scope.rpartition(".")[0]
    yield "." + name.removeprefix(".")


def add_written(element: Any, name: str, value: str) -> None:
    """Add an option to an element, with its name and value as a .proto file has them."""
    element.options.uninterpreted_option.add(aggregate_value=value).name.add(name_part=name, is_extension=False)


def written(element: Any) -> list[tuple[str, str]]:
    """Return the (name, value) of each option of an element that is kept in `uninterpreted_option`, with the text that
    a .proto file has for it."""
    if not element.HasField("options"):
        return []
    return [(option.name[0].name_part, option.aggregate_value) for option in element.options.uninterpreted_option]


def set_options(file: FileDescriptorProto, pool: Any) -> None:
    """Convert the options that are kept as text in `uninterpreted_option` to fields of the descriptor's options
    messages. This covers the standard options, and the extensions that `pool` has."""
    for scope, element in elements(file):
        if options := written(element):
            element.options.ClearField("uninterpreted_option")
            kind = _options_class(element, pool)
            for name, value in options:
                spend(15 + len(name) + len(value) // 2)
                try:
                    parsed = text_format.Merge(_as_text_format(name, value, scope, pool), kind())
                    element.options.MergeFromString(parsed.SerializePartialToString())
                except text_format.ParseError, KeyError, ValueError:
                    add_written(element, name, value)


def write_options(file: FileDescriptorProto, pool: Any) -> None:
    """Convert the options that are fields of the descriptor's options messages to their .proto text, in
    `uninterpreted_option`. This is the inverse of `set_options`."""
    for _, element in elements(file):
        if not element.HasField("options"):
            continue
        spend(5 + 2 * element.options.ByteSize())
        options = _options_class(element, pool).FromString(element.options.SerializePartialToString())
        unset = written(element)
        element.ClearField("options")
        for field, value in options.ListFields():
            name = f"({field.full_name})" if field.is_extension else field.name
            if name == "map_entry":
                element.options.map_entry = value
            elif name != "uninterpreted_option":
                for item in value if field.is_repeated else [value]:
                    text = StringIO()
                    text_format.PrintFieldValue(field, item, text, as_utf8=True, as_one_line=True)
                    spend((len(name) + text.tell()) // 20)
                    add_written(element, name, text.getvalue().strip())
        for name, value in unset:
            add_written(element, name, value)


def without_written(file: FileDescriptorProto) -> FileDescriptorProto:
    """Return a copy of the descriptor without the options in their written form (`uninterpreted_option`). Options that
    were converted to fields remain."""
    copy = FileDescriptorProto()
    copy.CopyFrom(file)
    for _, element in elements(copy):
        if element.HasField("options"):
            element.options.ClearField("uninterpreted_option")
    return copy


def _options_class(element: Any, pool: Any) -> Any:
    try:
        return message_factory.GetMessageClass(pool.FindMessageTypeByName(element.options.DESCRIPTOR.full_name))
    except KeyError:  # No file imports descriptor.proto, so none declares an option.
        return type(element.options)


def _as_text_format(name: str, value: str, scope: str, pool: Any) -> str:
    steps = [plain or _extension(custom, scope, pool) for custom, plain in re.findall(r"\((.*?)\)|(\w+)", name)]
    if "uninterpreted_option" in steps:
        raise KeyError(name)
    return " { ".join(steps) + f": {value}" + " }" * (len(steps) - 1)


def _extension(name: str, scope: str, pool: Any) -> str:
    for full in meanings(name, scope):
        with suppress(KeyError):
            return f"[{pool.FindExtensionByName(full[1:]).full_name}]"
    raise KeyError(name)
