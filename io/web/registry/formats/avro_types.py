"""This module builds the types of an Avro schema from its JSON, by the specification's rules for declarations and
names.

Invariant: a named type is one object, however often it is used. Nothing that the JSON says about it is lost.
"""

from functools import cached_property
from typing import Any, NamedTuple

from attrs import Factory, define

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema, brief
from odradek.io.web.registry.jsontext import TYPE_NAMES, Document, write_json
from odradek.io.web.registry.source import bounded_name

PRIMITIVES = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
NAMED = ("record", "error", "enum", "fixed")
ELEMENT = {"array": "items", "map": "values"}


class AvroField(NamedTuple):
    """A field of a record; `json` is its declaration."""

    name: str
    type: AvroType
    aliases: list[str]
    json: Document


@define(eq=False, repr=False)
class AvroType:
    """One type of an Avro schema."""

    kind: str
    json: Document = Factory(dict)
    name: str = ""
    """The full name of a named type, or empty."""
    aliases: list[str] = Factory(list)
    """The full names of its aliases."""
    parts: list[AvroType] = Factory(list)
    """The branches of a union, or the element type of an array or a map."""
    fields: list[AvroField] = Factory(list)

    @property
    def short_name(self) -> str:
        return self.name.rpartition(".")[2]

    @cached_property
    def structure(self) -> str | None:
        """A text that is equal for two types which are written and read alike; None if a named type is part of it."""
        spend(1 + len(self.parts))
        parts = [part.structure for part in self.parts]
        return None if self.name or None in parts else f"{self.kind}({','.join(filter(None, parts))})"

    def __str__(self) -> str:
        if self.kind == "union":
            return f"[{brief(', '.join(part.short_name or part.kind for part in self.parts[:40]))}]"
        return brief(f"{self.kind} {self.name}")


class Declarations:
    """The reader of the declarations in one schema document, which may also use the `imported` types."""

    def __init__(self, imported: dict[str, AvroType]) -> None:
        self.own: dict[str, AvroType] = {}
        """The named types that the document declares, by full name."""
        self._imported = imported
        self._awaited: dict[str, tuple[AvroType, str]] = {}
        """The types that were used and are not declared yet, each with the location of its first use."""

    @property
    def undeclared(self) -> list[str]:
        """The full names of the types that were used so far, and are neither declared nor imported."""
        return list(self._awaited)

    def document(self, json: Any) -> AvroType:
        """Read a whole document, and return its root type. As in Java, a type may be used before its declaration.
        Raises `InvalidSchema`."""
        root = self.read(json, "", "the top level")
        for awaited, where in self._awaited.values():
            why = "declare it, or add a reference"
            raise InvalidSchema(f"{where}: the type '{brief(awaited.name)}' is unknown: {why}")
        return root

    def read(self, json: Any, space: str, where: str) -> AvroType:
        spend(2)
        if isinstance(json, list):
            return self._union(json, space, where)
        if isinstance(json, str):
            json = {"type": json}
        kind = _needed(json, "type", str, where)
        if kind in PRIMITIVES:
            return AvroType(kind, json)
        if kind in ELEMENT:
            return AvroType(kind, json, parts=[self.read(_needed(json, ELEMENT[kind], object, where), space, where)])
        if kind in NAMED:
            return self._named(json, space, where)
        for name in (_full(kind, space), kind):
            if known := self.own.get(name) or self._imported.get(name):
                return known
        name = _full(kind, space)
        return self._awaited.setdefault(name, (AvroType("awaited", name=name), where))[0]

    def _union(self, json: list[Any], space: str, where: str) -> AvroType:
        if any(isinstance(branch, list) for branch in json):
            raise InvalidSchema(f"{where}: a union cannot be a branch of a union")
        parts = [self.read(branch, space, where) for branch in json]
        _check_unique([part.name or part.kind for part in parts], "branch", where)
        return AvroType("union", parts=parts)

    def _named(self, json: Document, space: str, where: str) -> AvroType:
        if isinstance(json.get("namespace"), str):
            space = json["namespace"]
        name = _full(_needed(json, "name", str, where), space)
        if name in self.own and _same(json, self.own[name].json):
            return self.own[name]
        if not name or name in self.own or name in PRIMITIVES:
            raise InvalidSchema(f"{where}: the name '{brief(name)}' is empty, or names another type already")
        space, _, where = name.rpartition(".")
        named = self.own[name] = self._awaited.pop(name)[0] if name in self._awaited else AvroType("", name=name)
        named.kind, named.json = "record" if json["type"] == "error" else json["type"], json
        named.aliases = [_full(alias, space) for alias in _names(json, "aliases", where)]
        if named.kind == "enum":
            _needed(json, "symbols", list, where)
            _check_unique(_names(json, "symbols", where), "symbol", where)
        elif named.kind == "fixed":
            if type(json.get("size")) is not int or json["size"] < 0:
                raise InvalidSchema(f"{where}: 'size' must be a number of bytes")
        else:
            for field in _needed(json, "fields", list, where):
                location = f"{where}.{_needed(field, 'name', str, f'a field of {where}')}"
                declared = self.read(_needed(field, "type", object, location), space, location)
                named.fields.append(AvroField(field["name"], declared, _names(field, "aliases", location), field))
            _check_unique([field.name for field in named.fields], "field", where)
        return named


def _same(first: Document, second: Document) -> bool:
    """Return whether two declarations are equal except for name, namespace and doc. An equal declaration may be
    repeated, as happens when files are pasted together."""
    texts = [write_json(json | dict.fromkeys(("name", "namespace", "doc")), sort=True) for json in (first, second)]
    return texts[0] == texts[1]


def _full(name: str, space: str) -> str:
    return bounded_name(name if "." in name else f"{space}.{name}").lstrip(".")


def _needed(json: Any, key: str, kind: type, where: str) -> Any:
    if not isinstance(json, dict) or json.get(key) is None:
        raise InvalidSchema(f"{where}: expected an object with '{key}'")
    if not isinstance(json[key], kind):
        raise InvalidSchema(f"{where}: '{key}' must be {TYPE_NAMES[kind]}")
    return json[key]


def _names(json: Document, key: str, where: str) -> list[str]:
    names = json.get(key) or []
    if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
        raise InvalidSchema(f"{where}: '{key}' must be an array of strings")
    spend(len(names))
    return names


def _check_unique(names: list[str], what: str, where: str) -> None:
    seen = set()
    for name in names:
        if name in seen:
            raise InvalidSchema(f"{where}: the {what} '{brief(name)}' is declared twice")
        seen.add(name)
