"""This module reads a schema from a file, detects its format, and follows its imports to other files.

It validates no schema, and needs no package of an extra. An import that it does not find is left to the parser or the
registry, which may have it built in.

Invariant: it reads a bounded number of files, and fetches no URL.
"""

import os
import re
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import islice
from typing import NamedTuple
from urllib.parse import unquote

from odradek.io.base.encodings import text_of
from odradek.io.base.errors import Failed
from odradek.io.base.named_files import read_file
from odradek.io.base.paths import is_file
from odradek.io.web.registry.errors import InvalidSchema, RegistryError
from odradek.io.web.registry.formats.avro_schema import without_comments
from odradek.io.web.registry.formats.avro_types import Declarations
from odradek.io.web.registry.formats.json_bundle import subschemas
from odradek.io.web.registry.jsontext import read_json
from odradek.io.web.registry.source import (
    AVRO,
    IMPORTS_MAX,
    JSON,
    PROTOBUF,
    SCHEMA_BYTES_MAX,
    Imports,
    Reference,
    Source,
)

ENDINGS = {".avsc": AVRO, ".proto": PROTOBUF}
AVRO_TYPES = ("record", "error", "enum", "fixed", "map", "int", "long", "float", "double", "bytes")
JSON_WORDS = ("$schema", "$ref", "$id", "properties", "oneOf", "anyOf", "allOf", "enum", "const")
PROTO_STATEMENT = re.compile(
    r"""//[^\n]*|/\*.*?(?:\*/|\Z)|"(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+'"""
    r"""|\bimport\s*+(?:(?:public|weak|option)\s*+)?["'](?P<file>[^"']++)["']|\bpackage\s++(?P<package>[\w.]++)\s*+;""",
    re.DOTALL,
)
"""Matches an import or a package, and the comments and strings in which these words mean nothing."""
BUILT_IN = ("google/protobuf/", "google/type/", "confluent/meta.proto", "confluent/type/", "confluent/types/")
SEARCHED_MAX = 5000
"""This many directories, and this many files, are searched for the declaration of an Avro type."""


class Imported(NamedTuple):
    """A file that a schema needs."""

    name: str
    """The name by which it is imported: a path, an Avro type or a `$ref`."""
    path: str
    source: Source
    needs: list[str]
    """The names of the files that it imports itself."""


class SchemaFile(NamedTuple):
    """A schema with the files that it imports, also indirectly."""

    source: Source
    needs: list[str]
    imported: list[Imported]
    """Each comes after those that it needs, unless they form a cycle."""
    missing: list[str]
    """The imports that were not found."""

    @property
    def imports(self) -> Imports:
        return tuple((file.name, file.source.text) for file in self.imported)

    def explained(self, error: RegistryError) -> str:
        """The text of an error of the parser, with the advice that suits files."""
        return str(error) + "".join(f" (no file for {name} was found: see -I)" for name in self.missing[:1])


def read_source(path: str, kind: str | None, references: Iterable[Reference]) -> Source:
    """Read a schema from a file, or from standard input if `path` is `-`. Without `kind`, its format is detected.
    Raises `Failed` and OSError."""
    data = sys.stdin.buffer.read(SCHEMA_BYTES_MAX + 1) if path == "-" else read_file(path, SCHEMA_BYTES_MAX)
    if len(data) > SCHEMA_BYTES_MAX:
        raise Failed(f"{path} is larger than {SCHEMA_BYTES_MAX} bytes, the limit for a schema")
    text = re.sub(r"\r\n?", "\n", text_of(data, path))
    if not text.strip():
        raise Failed(f"{path} is empty")
    return Source(kind or format_of(path, text), text, tuple(references))


def format_of(path: str, text: str) -> str:
    """Detect the format of a schema from the name of its file and from its text. Raises `Failed`."""
    for ending, kind in ENDINGS.items():
        if path.lower().endswith(ending):
            return kind
    try:
        document = read_json(text)
    except InvalidSchema as error:
        if not text.lstrip().startswith(("{", "[")) and re.search(r"\b(syntax|edition|message|enum)\b", text):
            return PROTOBUF
        raise Failed(f"{path}: {error}") from None
    if not isinstance(document, dict):
        return JSON if isinstance(document, bool) else AVRO
    if document.get("type") in AVRO_TYPES:
        return AVRO
    if document.get("type") in ("object", "number", "integer") or document.keys() & JSON_WORDS:
        return JSON
    if document.keys() & ("fields", "symbols"):
        return AVRO
    raise Failed(f"{path} could be an Avro schema or a JSON Schema: say which with --type")


def with_imports(path: str, source: Source, directories: Sequence[str], *, beside_first: bool = False) -> SchemaFile:
    """Follow the imports of the schema from `path`, except for those that it has references for. They are looked for in
    `directories`, and then beside the file; with `beside_first`, the other way round. Raises `Failed` and OSError."""
    beside = _own_directories(path, source)
    loader = _Loader([*beside, *directories] if beside_first else [*directories, *beside], directories)
    try:
        needs = loader.follow(path, source, {reference.name for reference in source.references})
    except RecursionError:
        raise Failed(f"{path}: its imports are nested too deeply") from None
    return SchemaFile(source, needs, loader.imported, list(dict.fromkeys(loader.missing)))


def _own_directories(path: str, source: Source) -> list[str]:
    """The directory of a file and, if that is named after its Protobuf package, the root of its tree."""
    directories = [os.path.dirname(path) or "."]
    for statement in PROTO_STATEMENT.finditer(source.text) if source.kind == PROTOBUF else ():
        steps = (statement["package"] or "").split(".")
        if statement["package"] and os.path.abspath(directories[0]).split(os.sep)[-len(steps) :] == steps:
            return [*directories, os.path.normpath(os.path.join(directories[0], *[os.pardir] * len(steps)))]
    return directories


class _Loader:
    """The search for the imports of one schema. Avro's types are also looked for in the subdirectories of `trees`."""

    def __init__(self, directories: Sequence[str], trees: Sequence[str]) -> None:
        self.imported: list[Imported] = []
        self.missing: list[str] = []
        self._directories = directories
        self._trees = trees
        self._paths: dict[str, str] = {}

    def follow(self, path: str, source: Source, given: set[str]) -> list[str]:
        """Load what a file imports, apart from the `given` names, and return the names that were found."""
        needs = []
        for name in dict.fromkeys(name for name in _import_names(source) if name not in given):
            found = self._find(name, path, source.kind)
            if found is None:
                self.missing.append(name)
                continue
            needs.append(name)
            if name in self._paths:
                if not os.path.samefile(found, self._paths[name]):
                    raise Failed(f"{path}: the import {name} means both {found} and {self._paths[name]}")
                continue
            if len(self._paths) >= IMPORTS_MAX:
                raise Failed(f"{path}: a schema can import at most {IMPORTS_MAX} files")
            self._paths[name] = found
            child = read_source(found, source.kind, ())
            self.imported.append(Imported(name, found, child, self.follow(found, child, given)))
        return needs

    def _find(self, name: str, importer: str, kind: str) -> str | None:
        if kind == AVRO:
            return self._declaration(name)
        if kind == JSON:  # A `$ref` is relative to the file that has it.
            candidates = [os.path.join(home, unquote(name)) for home in (os.path.dirname(importer), *self._directories)]
        else:
            candidates = [os.path.join(home, name) for home in self._directories]
        return next(filter(is_file, candidates), None)

    def _declaration(self, name: str) -> str | None:
        """Avro has no imports, so this finds the file whose outermost type has the name."""
        for directory in self._directories:
            paths = self._avro_files[directory].get(name, [])
            names = (f"{name}.avsc".lower(), f"{name.rpartition('.')[2]}.avsc".lower())
            paths = [path for path in paths if os.path.basename(path).lower() in names] or paths
            if len(paths) > 1:
                raise Failed(f"the type {name} is declared in both {paths[0]} and {paths[1]}")
            if paths:
                return paths[0]
        return None

    @cached_property
    def _avro_files(self) -> dict[str, dict[str, list[str]]]:
        """For each directory, its files by the full name of their type."""
        index: dict[str, dict[str, list[str]]] = {}
        for directory in dict.fromkeys(self._directories):
            index[directory] = defaultdict(list)
            folders = islice(os.walk(directory), SEARCHED_MAX if directory in self._trees else 1)
            paths = (os.path.join(folder, name) for folder, _, names in folders for name in sorted(names))
            for path in islice((path for path in paths if path.lower().endswith(".avsc")), SEARCHED_MAX):
                with suppress(Failed, OSError, InvalidSchema, RecursionError):  # It may have nothing to do with us.
                    if is_file(path):
                        index[directory][_read_avro(read_source(path, AVRO, ()).text)[0]].append(path)
        return index


def _read_avro(text: str) -> tuple[str, list[str]]:
    """Return the name of the outermost type, and those of the types that the text does not declare."""
    declarations = Declarations({})
    root = declarations.read(read_json(without_comments(text)), "", "the top level")
    return root.name if root.name in declarations.own else "", declarations.undeclared


def _import_names(source: Source) -> Iterator[str]:
    if source.kind == PROTOBUF:
        names = (statement["file"] for statement in PROTO_STATEMENT.finditer(source.text))
        yield from (name for name in names if name and not name.startswith(BUILT_IN))
        return
    with suppress(InvalidSchema):  # The parser reports it.
        if source.kind == AVRO:
            yield from _read_avro(source.text)[1]
        elif isinstance(root := read_json(source.text), dict):
            targets = [target for _, schema in subschemas(root) if isinstance(target := schema.get("$ref"), str)]
            yield from filter(None, (target.partition("#")[0] for target in targets))
