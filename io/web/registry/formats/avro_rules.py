"""This module checks whether one Avro schema can read what another wrote, by "Schema Resolution" in the Avro
specification.

It compares a reader with a writer. The caller decides which of them is the newer schema.
"""

from collections.abc import Iterator

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import brief
from odradek.io.web.registry.formats.avro_types import AvroType
from odradek.io.web.registry.formats.comparison import Comparison, Finding, Sides

ALSO_READS = {
    "long": ("int",),
    "float": ("int", "long"),
    "double": ("int", "long", "float"),
    "string": ("bytes",),
    "bytes": ("string",),
}
"""The promotions of the specification: for each type of a reader, the other types of a writer that it can read."""


class AvroRules:
    """One compatibility check of two Avro schemas. In the paths of its findings, `[]` is an item of an array and `{}`
    is a value of a map."""

    def __init__(self, sides: Sides) -> None:
        self.compare = Comparison(self._types)
        self._reader, self._writer = sides

    def _types(self, reader: AvroType, writer: AvroType) -> Iterator[Finding]:
        if writer.kind == "union":
            for branch in writer.parts:
                yield from self.compare.at("", reader, branch)
        elif reader.kind == "union":
            yield from self._union(reader, writer)
        elif not _matches(reader, writer):
            text = f"{self._writer} can write {writer}, which {self._reader} cannot read as {reader}"
            if reader.kind == writer.kind:
                yield Finding("NAME_MISMATCH", f"{text} without an alias")
            else:
                yield Finding("TYPE_MISMATCH", text)
        elif reader.parts:
            yield from self.compare.at("[]" if reader.kind == "array" else "{}", reader.parts[0], writer.parts[0])
        elif reader.kind == "record":
            yield from self._fields(reader, writer)
        elif reader.kind == "fixed" and reader.json["size"] != writer.json["size"]:
            text = f"{self._writer} writes {writer.json['size']} bytes, and {self._reader} reads {reader.json['size']}"
            yield Finding("FIXED_SIZE_MISMATCH", text)
        elif reader.kind == "enum" and not isinstance(reader.json.get("default"), str):
            self.compare.steps.take((len(reader.json["symbols"]) + len(writer.json["symbols"])) // 10)
            if lost := sorted(set(writer.json["symbols"]) - set(reader.json["symbols"])):
                text = f"{self._writer} can write {brief(', '.join(lost))}; the enum of {self._reader} lacks that"
                yield Finding("MISSING_ENUM_SYMBOLS", f"{text} and has no default")

    def _union(self, reader: AvroType, writer: AvroType) -> Iterator[Finding]:
        self.compare.steps.take(len(reader.parts) // 4)
        tried = [self.compare.at("", branch, writer) for branch in reader.parts if _matches(branch, writer)]
        if not tried:
            text = f"{self._writer} can write {writer}, and the union {reader} of {self._reader} has no branch for it"
            yield Finding("MISSING_UNION_BRANCH", text)
        elif all(tried):
            yield from tried[0]

    def _fields(self, reader: AvroType, writer: AvroType) -> Iterator[Finding]:
        self.compare.steps.take(len(reader.fields) + len(writer.fields))
        spend(sum(len(field.aliases) for field in reader.fields) // 10)
        written = {field.name: field for field in writer.fields}
        for field in reader.fields:
            if not field.aliases and field.name in written:
                structure = field.type.structure
                if structure is not None and structure == written[field.name].type.structure:
                    continue  # Most fields do not change from one version to the next.
            path = f".{brief(field.name)}"
            names = [name for name in dict.fromkeys((field.name, *field.aliases)) if name in written]
            if len(names) > 1:
                text = f"this field of {self._reader} matches several of {self._writer}: {brief(', '.join(names))}"
                yield Finding("AMBIGUOUS_ALIASES", text, path)
            elif names:
                yield from self.compare.at(path, field.type, written[names[0]].type)
            elif "default" not in field.json:
                text = f"{self._reader} has no default for this field, and {self._writer} does not write it"
                yield Finding("READER_FIELD_MISSING_DEFAULT_VALUE", text, path)


def _matches(reader: AvroType, writer: AvroType) -> bool:
    if reader.kind != writer.kind:
        return writer.kind in ALSO_READS.get(reader.kind, ())
    spend(1 + len(reader.aliases) // 50)
    return reader.short_name == writer.short_name or writer.name in reader.aliases
