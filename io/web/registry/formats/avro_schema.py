"""This module produces the canonical texts of an Avro schema, and validates a new schema.

Attributes are written in the order in which Avro's Java library writes them, because the text determines the guid.
"""

import re
from typing import Any

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema, brief
from odradek.io.web.registry.formats.avro_rules import AvroRules
from odradek.io.web.registry.formats.avro_types import ELEMENT, AvroField, AvroType, Declarations
from odradek.io.web.registry.formats.comparison import Finding, Sides, Steps
from odradek.io.web.registry.formats.words import words_in
from odradek.io.web.registry.jsontext import Document, read_json, write_json
from odradek.io.web.registry.source import Imports, tags_in

NAME, ASCII_NAME = (re.compile(r"[^\W\d]\w*", flags) for flags in (re.UNICODE, re.ASCII))
DECIMAL = re.compile(r"[-+]?(\d{1,99}\.?\d{0,99}|\.\d{1,99})([eE][-+]?\d{1,2})?", re.ASCII)
RESERVED = ("doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases")
"""The attributes that Avro's Java library drops from a type that does not use them."""

RESPELLED = re.compile(r'"order":"(?:[^"\\]|\\.)*+"|"default":-?\d++[.e][-+\de]*+')
"""The parts of a canonical text that `AvroWriter` may have spelled in other words than the original."""

FIXED_BYTES_MAX = 2**31 - 9
STRING_OR_COMMENT = re.compile(r'("(?:[^"\\]|\\.)*+"?)|//[^\n]*|/\*.*?(?:\*/|\Z)', re.DOTALL)
BODY = {"record": ("doc", "fields"), "enum": ("doc", "symbols", "default"), "fixed": ("doc", "size")}
BITS = {"int": 31, "long": 63}
JSON_TYPES = {"null": type(None), "boolean": bool, "string": str, "bytes": str, "fixed": str, "enum": str}


class AvroSchema:
    """A parsed Avro schema. Its methods are documented in the protocol `parsing.Parsed`."""

    displaced, compiled = (), False

    def __init__(self, text: str, imports: Imports) -> None:
        imported: dict[str, AvroType] = {}
        for _, document in (*imports, ("", text)):
            declarations = Declarations(imported)
            self.root = declarations.document(read_json(without_comments(document)))
            imported.update(declarations.own)
        self.named_types = imported
        """The types that it declares or imports, by full name."""
        self._own = declarations.own
        self._foreign = imported.keys() - self._own.keys()
        self.text = self._text(self._foreign, sort=False)

    def normalized(self) -> str:
        return self._text(self._foreign, sort=True)

    def identity(self, normalize: bool = False) -> str:
        return self._text(set(), sort=True)

    def required_words(self) -> set[str]:
        return words_in(RESPELLED.sub(" ", self.identity())) - {"namespace"}

    def former_text(self, normalize: bool) -> str:
        return write_json(AvroWriter(set(self._foreign), normalize, verbatim=True).json(self.root, ""))

    def normalized_in_release_0_9(self) -> str | None:
        return None

    def broad_identity(self) -> str:
        return ""

    def level_3_text(self, normalize: bool) -> str:
        return self.normalized() if normalize else self.text

    def tags(self) -> set[tuple[str, str]]:
        tags = set()
        for name, named in self._own.items():
            tags |= tags_in(named.json, name)
            for field in named.fields:
                tags |= tags_in(field.json, f"{name}.{field.name}")
        return tags

    def top_fields(self) -> set[str]:
        return {field.name for field in self.root.fields}

    def formatted(self, name: str) -> str | None:
        return self._text(set(), sort=False) if name == "resolved" else None

    def findings(self, writer: AvroSchema, sides: Sides, lenient: bool) -> list[Finding]:
        return AvroRules(sides).compare.at(self.root.short_name or "(value)", self.root, writer.root)

    def validate(self, new: bool = True, fields: bool = False) -> None:
        steps = Steps()
        for named in self._own.values():
            symbols = named.json["symbols"] if named.kind == "enum" else []
            _check_names(named, new)
            if named.kind == "enum" and isinstance(own := named.json.get("default"), str) and own not in symbols:
                raise InvalidSchema(f"{named}: its default is not one of its symbols")
            if named.kind == "fixed" and named.json["size"] > FIXED_BYTES_MAX:
                raise InvalidSchema(f"{named}: 'size' must be at most {FIXED_BYTES_MAX}")
            for field in named.fields:
                where = f"{named.short_name}.{field.name}"
                if new and "default" in field.json and not _is_default(field, steps):
                    default = brief(write_json(field.json["default"]))
                    raise InvalidSchema(f"{where}: the default {default} is not a value of the type {field.type}")
                if str(field.json.get("order", "ignore")).lower() not in ("ascending", "descending", "ignore"):
                    raise InvalidSchema(f"{where}: 'order' must be ascending, descending or ignore")

    def _text(self, known: set[str], sort: bool) -> str:
        return write_json(AvroWriter(set(known), sort).json(self.root, ""))


class AvroWriter:
    """A writer that turns Avro types back into JSON. It declares each named type where it is first used, unless its
    name is in `known`.

    With `sort`, it sorts aliases and custom attributes, whose order has no meaning. With `verbatim`, it keeps the
    attributes that Java drops or respells.
    """

    def __init__(self, known: set[str], sort: bool, verbatim: bool = False) -> None:
        self._verbatim = verbatim
        self._dropped = () if verbatim else RESERVED
        self._known = known
        self._sort = sort

    def json(self, type: AvroType, space: str) -> Any:
        """The type as it is written inside the namespace `space`."""
        spend(1 + (len(type.json) if not type.name else 0) // 4)
        if type.kind == "union":
            return [self.json(part, space) for part in type.parts]
        if type.name:
            return _relative(type.name, space) if type.name in self._known else self._declaration(type, space)
        document: Document = {"type": type.kind}
        if type.parts:
            document[ELEMENT[type.kind]] = self.json(type.parts[0], space)
        document |= self._others(type.json, *document, *self._dropped)
        return document if len(document) > 1 else type.kind

    def _declaration(self, type: AvroType, outer: str) -> Document:
        self._known.add(type.name)
        space = type.name.rpartition(".")[0]
        document = {"type": type.json["type"], "name": type.short_name}
        if space != outer:
            document["namespace"] = space
        document |= {key: type.json[key] for key in BODY[type.kind] if self._has(type.json, key)}
        if type.kind == "record":
            document["fields"] = [self._field(field, space) for field in type.fields]
        document |= self._others(type.json, "type", "name", "namespace", "aliases", *BODY[type.kind], *self._dropped)
        aliases = [f".{alias}" if space and "." not in alias else _relative(alias, space) for alias in type.aliases]
        return document | self._aliases(aliases)

    def _field(self, field: AvroField, space: str) -> Document:
        document = {"name": field.name, "type": self.json(field.type, space)}
        if self._has(field.json, "doc"):
            document["doc"] = field.json["doc"]
        if "default" in field.json:
            document["default"] = field.json["default"] if self._verbatim else _default(field)
        order = field.json.get("order", "ascending")
        if (order := order if self._verbatim else str(order).lower()) != "ascending":
            document["order"] = order
        return document | self._aliases(field.aliases) | self._others(field.json, *document, "doc", "order", "aliases")

    def _has(self, json: Document, key: str) -> bool:
        if key in ("doc", "default") and not self._verbatim:
            return isinstance(json.get(key), str)
        return json.get(key) is not None

    def _aliases(self, aliases: list[str]) -> Document:
        aliases = aliases if self._verbatim else list(dict.fromkeys(aliases))
        return {"aliases": sorted(aliases) if self._sort else aliases} if aliases else {}

    def _others(self, json: Document, *written: str) -> Document:
        others = {key: value for key, value in json.items() if key not in written}
        return read_json(write_json(others, sort=True)) if others and self._sort else others


def without_comments(text: str) -> str:
    """Remove the comments from the text of a schema, and keep its line breaks. Schema files have comments because
    Avro's Java library accepts them."""
    spend(text.count('"') // 4 + text.count("/") // 2 if "/" in text else 0)
    return (
        STRING_OR_COMMENT.sub(lambda found: found[1] or " " + "\n" * found[0].count("\n"), text)
        if "/" in text
        else text
    )


def _relative(name: str, space: str) -> str:
    namespace, _, short = name.rpartition(".")
    return (
        short
        if namespace == space and short not in (*JSON_TYPES, *BITS, *BODY, *ELEMENT, "float", "double", "error")
        else name
    )


def _check_names(named: AvroType, strict: bool) -> None:
    """Check the names in a named type. With `strict`, only names that readers in all languages accept are allowed."""
    names = [named.short_name, *(field.name for field in named.fields)]
    names += named.json["symbols"] if named.kind == "enum" else []
    if strict:
        space, dot, _ = named.json["name"].rpartition(".")
        space = space if dot else named.json.get("namespace")
        names += space.split(".") if space and isinstance(space, str) else []
        names += [alias.rpartition(".")[2] for alias in named.aliases]
    spend(len(names))
    for name in names:
        if not (ASCII_NAME if strict else NAME).fullmatch(name):
            why = "use ASCII letters, digits and _, and begin with a letter or _"
            raise InvalidSchema(f"{named}: '{brief(name)}' is not a name: {why}")
    for json in (named.json, *(field.json for field in named.fields)):
        if not isinstance(json.get("aliases", []), list):
            raise InvalidSchema(f"{named}: 'aliases' must be an array of strings")


def _default(field: AvroField) -> Any:
    """Return the default value of a field. As in Avro's Java library, a string is read as a number if the field's own
    type is float or double."""
    value = field.json["default"]
    spelled = field.type.kind in ("float", "double") and isinstance(value, str) and DECIMAL.fullmatch(value)
    return float(value) if spelled else value


def _is_default(field: AvroField, steps: Steps) -> bool:
    if field.type.kind in ("float", "double") and field.json["default"] in ("NaN", "Infinity", "-Infinity"):
        return True
    return _fits(_default(field), field.type, steps)


def _fits(value: Any, wanted: AvroType, steps: Steps) -> bool:
    steps.take(1 + len(wanted.fields))
    match wanted.kind:
        case "union":
            return any(_fits(value, part, steps) for part in wanted.parts)
        case "int" | "long":
            return type(value) is int and -(1 << BITS[wanted.kind]) <= value < 1 << BITS[wanted.kind]
        case "float" | "double":
            return type(value) is int or isinstance(value, float)
        case "array":
            return isinstance(value, list) and all(_fits(item, wanted.parts[0], steps) for item in value)
        case "map":
            return isinstance(value, dict) and all(_fits(item, wanted.parts[0], steps) for item in value.values())
        case "record":
            return isinstance(value, dict) and all(
                _fits(value[field.name], field.type, steps) if field.name in value else "default" in field.json
                for field in wanted.fields
            )
        case kind:
            return isinstance(value, JSON_TYPES[kind])
