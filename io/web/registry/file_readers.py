"""This module makes the decoders FILE[:TYPE], for Protobuf, Avro and JSON that has no schema id.

Invariant: the type of a record is never guessed, because Protobuf reads most data as any type.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from google.protobuf import message_factory

from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.tools.values.names import file_parts
from odradek.io.web.registry.budget import Budget
from odradek.io.web.registry.decoding import Reader, reader_of
from odradek.io.web.registry.errors import InvalidSchema, RegistryError, brief
from odradek.io.web.registry.files import read_source, with_imports
from odradek.io.web.registry.formats.avro_schema import AvroSchema
from odradek.io.web.registry.formats.parsing import bounded_depth, parse
from odradek.io.web.registry.formats.proto_schema import OWN_NAME, ProtoSchema
from odradek.io.web.registry.source import AVRO, PROTOBUF, Imports, Source


def file_readers(names: Iterable[str], directories: Sequence[str]) -> dict[str, Reader]:
    """Load each FILE[:TYPE], with imports from these directories. The result is the argument `files` of a `Decoder`.
    Raises `Failed` and OSError."""
    readers = {}
    for name in dict.fromkeys(names):
        parts = file_parts(name)
        assert parts is not None
        path, type_name = parts
        file = with_imports(path, read_source(path, None, ()), directories)
        try:
            with Budget().active(), bounded_depth():
                parsed = _parsed(file.source, file.imports, type_name)
                readers[name] = reader_of(file.source, parsed)._replace(imports=file.imports)
        except RegistryError as error:
            raise Failed(shown(f"{path}: {file.explained(error)}")) from None
    return readers


def _parsed(source: Source, imports: Imports, type_name: str) -> AvroSchema | ProtoSchema | None:
    if source.kind == PROTOBUF:
        return _OneMessage(source.text, imports, type_name)
    if source.kind == AVRO:
        avro = AvroSchema(source.text, imports)
        if type_name:
            avro.root = _named(avro.named_types, type_name)
        return avro
    if type_name:
        raise InvalidSchema("a JSON Schema has no named types: leave out :TYPE")
    parse(source.kind, source.text, imports).validate()
    return None


class _OneMessage(ProtoSchema):
    """A Protobuf schema that shows only one of its types, as its first. Without a name, that is the only top-level type
    that no other one contains."""

    def __init__(self, text: str, imports: Imports, type_name: str) -> None:
        super().__init__(text, imports)
        types = list(self.pool.FindFileByName(OWN_NAME).message_types_by_name.values())
        parts = {field.message_type for holder in types for field in holder.fields if field.message_type != holder}
        roots = [descriptor for descriptor in types if descriptor not in parts]
        if not type_name and len(roots) == 1:
            chosen = roots[0]
        else:
            for descriptor in types:
                types += [nested for nested in descriptor.nested_types if not nested.GetOptions().map_entry]
            chosen = _named({descriptor.full_name: descriptor for descriptor in types}, type_name)
        self._class = message_factory.GetMessageClass(chosen)

    def message_class(self, path: list[int]) -> Any:
        if path != [0]:
            raise IndexError(path)
        return self._class


def _named[T](types: dict[str, T], name: str) -> T:
    """Return the type with this full name, or the only one whose name ends so."""
    name = name.removeprefix(".")
    matches = [name] if name in types else [full for full in types if full.endswith(f".{name}")]
    if len(matches) != 1:
        problem = (
            f"it has {'several types' if matches else 'no type'} {brief(name)}" if name else "its type is not clear"
        )
        raise InvalidSchema(f"{problem}: write FILE:TYPE, with one of {brief(', '.join(matches or types), 400)}")
    return types[matches[0]]
