"""This module checks whether one JSON Schema (the reader) accepts everything that another (the writer) accepts.

It compares their shapes (`json_shapes.py`) keyword by keyword, as Confluent's registry does. The caller decides which
of them is the newer schema.
"""

from collections.abc import Iterator
from fractions import Fraction
from typing import Any

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import brief
from odradek.io.web.registry.formats.comparison import Comparison, Finding, Sides
from odradek.io.web.registry.formats.json_patterns import compiled
from odradek.io.web.registry.formats.json_shapes import ANYTHING, COMBINED, NOTHING, Shape
from odradek.io.web.registry.jsontext import write_json

NUMBERS = ("number", "integer")
LIMITS = {
    "string": ("maxLength", "minLength", "pattern"),
    "array": ("maxItems", "minItems", "maxContains", "minContains", "uniqueItems"),
    "object": ("maxProperties", "minProperties"),
    **dict.fromkeys(NUMBERS, ("maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum", "multipleOf")),
}
PATTERN_STEPS = 500
PLAIN_WORDS = frozenset(("type", "items", "title", "description", "default", "examples", "format", "connect.index"))
"""The keywords `type` and `items`, and those that a comparison ignores."""


class JsonRules:
    """One compatibility check of two JSON Schemas. With `lenient`, it assumes that records have only the properties
    that their schema declares."""

    def __init__(self, sides: Sides, lenient: bool) -> None:
        self.compare = Comparison(self._shapes)
        self._reader, self._writer = sides
        self._lenient = lenient
        self._patterns: dict[str, Any] = {}

    def _shapes(self, reader: Shape, writer: Shape) -> Iterator[Finding]:
        if reader is ANYTHING or writer is NOTHING:
            return
        if reader.kind in COMBINED and writer.kind in COMBINED:
            yield from self._combinations(reader, writer)
        elif reader.kind in COMBINED and (reader.kind != "allOf" or len(reader.parts) == 1):
            yield from self._any([(part, writer) for part in reader.parts], self._mismatch(reader, writer))
        elif writer.kind in COMBINED and (writer.kind == "allOf" or len(writer.parts) == 1):
            yield from self._any([(reader, part) for part in writer.parts], self._mismatch(reader, writer))
        elif reader.kind == writer.kind or (reader.kind, writer.kind) == NUMBERS:
            yield from self._limits(reader, writer)
            yield from self._contents(reader, writer)
        elif not reader.json.get("connect.type") == writer.json.get("connect.type") == "bytes":
            yield self._mismatch(reader, writer)  # Kafka Connect has written decimals as strings and as numbers.

    def _mismatch(self, reader: Shape, writer: Shape) -> Finding:
        return Finding("TYPE_CHANGED", f"{self._writer} allows {writer}, and {self._reader} expects {reader}")

    def _limits(self, reader: Shape, writer: Shape) -> Iterator[Finding]:
        for word in LIMITS.get(reader.kind, ()):
            wanted, given = reader.json.get(word, False), writer.json.get(word, False)
            if wanted is not False:
                spend(5 + (len(str(wanted)) + len(str(given))) // 20)
            if wanted is not False and (given is False or not _implied(word, wanted, given)):
                has = "has no such limit" if given is False else f"has {brief(write_json(given))}"
                text = f"{self._reader} demands {word} {brief(write_json(wanted))}, and {self._writer} {has}"
                yield Finding(_narrowing(word, wanted, given), text, f"/{word}")

    def _contents(self, reader: Shape, writer: Shape) -> Iterator[Finding]:
        if reader.kind == "object":
            yield from self._properties(reader, writer)
            yield from self._dependencies(reader, writer)
            yield from self._rests(reader, writer, "additionalProperties", "unevaluatedProperties")
        elif reader.kind == "array":
            yield from self._items(reader, writer)
        elif reader.kind in ("enum", "const"):
            accepted, written = _values(reader), _values(writer)
            self.compare.steps.take(len(accepted) + len(written))
            if lost := sorted(written - accepted):
                text = f"{self._writer} allows {brief(', '.join(lost))}, and {self._reader} does not"
                yield Finding(
                    "ENUM_ARRAY_NARROWED" if accepted < written else "ENUM_ARRAY_CHANGED", text, f"/{reader.kind}"
                )
        elif reader.kind == "not" and self.compare.at(
            "", writer.inner(writer.json["not"]), reader.inner(reader.json["not"])
        ):
            yield Finding("NOT_TYPE_EXTENDED", f"{self._reader} forbids more than {self._writer}", "/not")

    # -- allOf, anyOf, oneOf

    def _any(self, pairs: list[tuple[Shape, Shape]], otherwise: Finding) -> list[Finding]:
        """Check that at least one (reader, writer) pair of subschemas is compatible, and return no findings if so.
        Otherwise, among the pairs whose two sides have the same `kind`, return the shortest list of findings, or
        `otherwise` if there is no such pair."""
        if not all(self.compare.at("", *pair) for pair in pairs):
            return []
        alike = [self.compare.at("", *pair) for pair in pairs if pair[0].kind == pair[1].kind]
        return min(alike, key=len, default=[otherwise])

    def _combinations(self, reader: Shape, writer: Shape) -> Iterator[Finding]:
        wanted, given = reader.parts, writer.parts
        self.compare.steps.take(len(wanted) * len(given) // 4)
        widened = reader.kind == "anyOf" or len(given) == 1 or (len(wanted) == 1 and writer.kind == "allOf")
        if reader.kind != writer.kind and not widened:
            yield self._mismatch(reader, writer)
        elif reader.kind == "allOf" or (writer.kind == "allOf" and len(wanted) < len(given)):
            text = f"{self._reader} demands more than {self._writer}:"
            rows = [[(reader_part, writer_part) for writer_part in given] for reader_part in wanted]
            for n in self._unmatched(rows):
                lacking = Finding("PRODUCT_TYPE_EXTENDED", f"{text} {wanted[n]}")
                yield from _below(reader, n, self._any(rows[n], lacking) or [lacking])
        else:
            text = f"{self._reader} has no branch for this case of {self._writer}:"
            rows = [[(reader_part, writer_part) for reader_part in wanted] for writer_part in given]
            for n in self._unmatched(rows):
                lacking = Finding("SUM_TYPE_NARROWED", f"{text} {given[n]}")
                yield from _below(writer, n, self._any(rows[n], lacking) or [lacking])

    def _unmatched(self, rows: list[list[tuple[Shape, Shape]]]) -> list[int]:
        """Match as many rows as possible to distinct compatible columns (Kuhn's algorithm), and return the indexes of
        the rows without a match. Each cell of `rows` is a pair of shapes to compare."""
        owners: dict[int, int] = {}

        def place(row: int, tried: set[int]) -> bool:
            self.compare.steps.take(len(rows[row]) // 20)
            for column in sorted(range(len(rows[row])), key=owners.__contains__):
                if column not in tried and not self.compare.at("", *rows[row][column]):
                    tried.add(column)
                    if column not in owners or place(owners[column], tried):
                        owners[column] = row
                        return True
            return False

        return [row for row in range(len(rows)) if not place(row, set())]

    # -- objects and arrays

    def _properties(self, reader: Shape, writer: Shape) -> Iterator[Finding]:
        wanted, given = reader.json.get("properties", {}), writer.json.get("properties", {})
        demanded = set(reader.json.get("required", ())) - set(writer.json.get("required", ()))
        required = len(reader.json.get("required", ())) + len(writer.json.get("required", ()))
        self.compare.steps.take(len(wanted) + len(given) + required // 20)
        for name in wanted | given:
            if name in wanted and name in given and name not in demanded and _is_unchanged(wanted[name], given[name]):
                continue
            path = f"/properties/{brief(name)}"
            read, written = self._property(reader, name), self._property(writer, name)
            if name not in given and name in wanted and written is ANYTHING and read is not ANYTHING:
                if not self._lenient:
                    text = f"{self._reader} restricts this property, and {self._writer} allows any value for it"
                    why = "because it does not set additionalProperties to false"
                    way = _way_added(name in demanded, wanted[name])
                    yield Finding(f"{way}_ADDED_TO_OPEN_CONTENT_MODEL", f"{text}, {why}", path)
            elif name not in wanted and read is NOTHING and written is not NOTHING:
                if not self._lenient:
                    text = f"{self._writer} has this property, and {self._reader} does not allow it"
                    yield Finding("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", text, path)
            else:
                yield from self.compare.at(path, read, written)
            if name in wanted and _way_added(name in demanded, wanted[name]) == "REQUIRED_PROPERTY":
                text = f"{self._reader} requires this property without a default, and {self._writer} may leave it out"
                model = "OPEN" if written is ANYTHING else "UNOPEN"
                added = f"REQUIRED_PROPERTY_ADDED_TO_{model}_CONTENT_MODEL"
                yield Finding("REQUIRED_ATTRIBUTE_ADDED" if name in given else added, text, path)

    def _property(self, shape: Shape, name: str) -> Shape:
        if name in shape.json.get("properties", ()):
            return shape.inner(shape.json["properties"][name])
        for pattern, json in shape.json.get("patternProperties", {}).items():
            if self._matches(pattern, name):
                return shape.inner(json)
        rest = _first(shape, "additionalProperties", "unevaluatedProperties")
        unstated = rest is ANYTHING and not isinstance(shape.json.get("additionalProperties"), dict)
        return NOTHING if unstated and shape.json.get("patternProperties") else rest  # Confluent's counts it as closed.

    def _matches(self, pattern: str, name: str) -> bool:
        """Return whether the pattern matches a property's name. A pattern that RE2 cannot run, such as one with a
        look-ahead, matches nothing."""
        if pattern not in self._patterns:
            self.compare.steps.take(PATTERN_STEPS)
            self._patterns[pattern] = compiled(pattern)
        program = self._patterns[pattern]
        self.compare.steps.take(1 + (len(name) * program.programsize // 1000 if program else 0))
        return program is not None and program.search(name) is not None

    def _dependencies(self, reader: Shape, writer: Shape) -> Iterator[Finding]:
        given = _dependencies(writer)
        for (name, listed), wanted in _dependencies(reader).items():
            spend(1 + (len(wanted) + len(given.get((name, True), ()))) // 10 if listed else 1)
            path = f"/dependencies/{brief(name)}"
            if not listed:
                yield from self.compare.at(path, reader.inner(wanted), writer.inner(given.get((name, False), True)))
            elif more := sorted(set(wanted) - set(given.get((name, True), ()))):
                text = f"with this property {self._reader} requires {brief(', '.join(more))}"
                yield Finding("DEPENDENCY_ARRAY_EXTENDED", f"{text}, and {self._writer} does not", path)

    def _rests(self, reader: Shape, writer: Shape, *words: str) -> Iterator[Finding]:
        read, written = _first(reader, *words), _first(writer, *words)
        if not (self._lenient and (read is NOTHING or written is ANYTHING)):
            word = next((word for word in words if word in reader.json), words[0])
            yield from self._rest(word, read, written)

    def _rest(self, word: str, read: Shape, written: Shape) -> Iterator[Finding]:
        for finding in self.compare.at(f"/{word}", read, written):
            change = "REMOVED" if read is NOTHING else "NARROWED" if written is ANYTHING else ""
            yield finding._replace(rule=f"{_constant(word)}_{change}") if change else finding

    def _items(self, reader: Shape, writer: Shape) -> Iterator[Finding]:
        """Compare the items of two arrays. A schema for all items is never compared with a tuple."""
        (wanted_all, wanted, wanted_rest), (given_all, given, given_rest) = _items(reader), _items(writer)
        for finding in self.compare.at("/items", wanted_all, given_all):
            yield finding._replace(rule="SCHEMA_ADDED") if given_all is ANYTHING else finding
        for n in range(max(len(wanted), len(given))):
            read = reader.inner(wanted[n]) if n < len(wanted) else wanted_rest
            written = writer.inner(given[n]) if n < len(given) else given_rest
            if n >= len(given) and written is ANYTHING and read is not ANYTHING:
                text = f"{self._reader} restricts this item, and {self._writer} has no schema for this position"
                yield Finding("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", text, f"/items/{n}")
            elif n >= len(wanted) and read is NOTHING and written is not NOTHING:
                text = f"{self._writer} has this item, and {self._reader} does not allow it"
                yield Finding("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", text, f"/items/{n}")
            else:
                yield from self.compare.at(f"/items/{n}", read, written)
        yield from self._rest("additionalItems", wanted_rest, given_rest)


def _way_added(required: bool, json: Any) -> str:
    if not required:
        return "OPTIONAL_PROPERTY"
    return "REQUIRED_PROPERTY_WITH_DEFAULT" if isinstance(json, dict) and "default" in json else "REQUIRED_PROPERTY"


def _constant(word: str) -> str:
    return "".join(f"_{letter}" if letter.isupper() else letter.upper() for letter in word)


def _narrowing(word: str, wanted: Any, given: Any) -> str:
    """Return the name of the error that Confluent's registry reports if the reader's limit `wanted` for the keyword
    `word`, such as `maxLength`, is stricter than the writer's limit `given`."""
    if given is False:
        change = "ADDED"
    elif word in ("pattern", "multipleOf"):
        change = "EXPANDED" if word == "multipleOf" and _implied(word, given, wanted) else "CHANGED"
    else:
        change = "DECREASED" if "max" in word.lower() else "INCREASED"
    return f"{_constant(word)}_{change}"


def _implied(word: str, wanted: Any, given: Any) -> bool:
    """Return whether every value that satisfies the limit `given` of the keyword `word` also satisfies the limit
    `wanted`."""
    if word == "multipleOf":
        return Fraction(str(given)) % Fraction(str(wanted)) == 0
    if word in ("pattern", "uniqueItems"):
        return bool(wanted == given)
    return bool(given <= wanted if "max" in word.lower() else given >= wanted)


def _values(shape: Shape) -> set[str]:
    values = shape.json["enum"] if shape.kind == "enum" else [shape.json["const"]]
    spend(sum(len(value) for value in values if isinstance(value, str)) // 200)
    return {
        write_json(int(value) if isinstance(value, float) and value.is_integer() else value, sort=True)
        for value in values
    }


def _below(shape: Shape, n: int, findings: list[Finding]) -> list[Finding]:
    """Return the findings about branch `n` of an `allOf`, `anyOf` or `oneOf`, with a prefix such as `/anyOf/2` before
    their paths. The prefix is added only if the schema's text has that branch as a subschema of its own."""
    step = f"/{shape.kind}/{n}" if shape.kind in shape.json and shape.parts[n].json is not shape.json else ""
    return [finding._replace(path=step + finding.path) for finding in findings]


def _first(shape: Shape, *words: str) -> Shape:
    return next((shape.inner(shape.json[word]) for word in words if word in shape.json), ANYTHING)


def _dependencies(shape: Shape) -> dict[tuple[str, bool], Any]:
    words = ("dependencies", "dependentRequired", "dependentSchemas")
    spend(sum(len(shape.json.get(word, ())) for word in words) // 4)
    return {
        (name, isinstance(value, list)): value for word in words for name, value in shape.json.get(word, {}).items()
    }


def _items(shape: Shape) -> tuple[Shape, list[Any], Shape]:
    """Return the three constraints of an array schema on its items: the one for all items, the list of schemas for the
    first positions (a tuple), and the one for the items after those positions."""
    items = shape.json.get("items", True)
    if isinstance(items, list):
        return ANYTHING, items, _first(shape, "additionalItems", "unevaluatedItems")
    if shape.shapes and shape.shapes.modern:
        if (first := shape.json.get("prefixItems", [])) or items is False:
            return ANYTHING, first, _first(shape, "items", "unevaluatedItems")
        return shape.inner(items), [], _first(shape, "unevaluatedItems")
    return shape.inner(items), [], _first(shape, "additionalItems")


def _is_unchanged(wanted: Any, given: Any) -> bool:
    """Whether two subschemas demand only a type, or an array of such items, and demand the same. That is so for most
    properties from one version to the next, and needs no shapes."""
    if not (isinstance(wanted, dict) and isinstance(given, dict)):
        return False
    named = wanted.get("type")
    spend(1 + (len(named) // 10 if isinstance(named, list) else 0))
    if named != given.get("type") or not (wanted.keys() <= PLAIN_WORDS and wanted.keys() == given.keys()):
        return False
    return "items" not in wanted or _is_unchanged(wanted["items"], given["items"])
