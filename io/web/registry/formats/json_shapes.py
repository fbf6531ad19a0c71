"""This module converts a JSON Schema to shapes, the form in which compatibility is checked.

A shape has one kind of constraint. A schema with several kinds becomes the `allOf` of their shapes. Each `$ref` is
replaced by the shape of its target.
"""

from collections.abc import Iterator
from typing import Any

from attrs import Factory, define

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import brief
from odradek.io.web.registry.formats.json_references import Documents
from odradek.io.web.registry.jsontext import Document, write_json

COMBINED = ("allOf", "anyOf", "oneOf")
TYPE_WORDS = {
    "array": ("items", "prefixItems", "additionalItems", "unevaluatedItems", "minItems", "maxItems", "uniqueItems"),
    "object": (
        *("properties", "required", "additionalProperties", "patternProperties", "unevaluatedProperties"),
        *("minProperties", "maxProperties", "dependencies", "dependentRequired", "dependentSchemas", "propertyNames"),
    ),
    "number": ("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"),
    "string": ("minLength", "maxLength", "pattern", "format"),
}
"""The keywords that apply to each JSON type. A schema without `type` is taken to have the types whose keywords it
uses."""


@define(eq=False, repr=False)
class Shape:
    """One kind of constraint of a JSON Schema."""

    kind: str
    """The name of a type, one of `COMBINED`, or "enum", "const", "not", "if", "anything" or "nothing"."""
    json: Document = Factory(dict)
    shapes: Shapes | None = None
    parts: list[Shape] = Factory(list)

    def inner(self, json: Any) -> Shape:
        """Convert `json`, a subschema inside this schema, to a `Shape`: the form in which compatibility is checked."""
        assert self.shapes is not None
        return self.shapes.of(json)

    def __str__(self) -> str:
        return f"{self.kind}({brief(', '.join(part.kind for part in self.parts[:20]))})" if self.parts else self.kind


ANYTHING, NOTHING = Shape("anything"), Shape("nothing")


class Shapes:
    """This class converts one JSON Schema and its subschemas to `Shape`s, the form in which compatibility is checked,
    and caches them for one check. Since draft 2019-09, the keywords beside a `$ref` are not ignored."""

    def __init__(self, documents: Documents) -> None:
        self.modern = documents.draft > 7
        self._documents = documents
        self._known: dict[int, Shape] = {}

    def of(self, json: Any) -> Shape:
        """Convert the schema, or one of its subschemas, to a `Shape`: the form in which compatibility is checked."""
        if isinstance(json, bool):
            return ANYTHING if json else NOTHING
        if id(json) not in self._known:
            spend(3 + len(json) // 10)
            whole = self._known[id(json)] = Shape("allOf", json, self)  # A `$ref` may lead back here.
            whole.parts = list(self._demands(json))
            if len(whole.parts) < 2:
                self._known[id(json)] = whole.parts[0] if whole.parts else ANYTHING
        return self._known[id(json)]

    def _demands(self, json: Document) -> Iterator[Shape]:
        if "$ref" in json:
            yield self.of(self._documents.target(json))
            if not self.modern:
                return
        named = json.get("type")
        if isinstance(named, list):
            spend(len(named))
            yield Shape("anyOf", json, self, [Shape(kind, json, self) for kind in dict.fromkeys(named)])
        elif named:
            yield Shape(named, json, self)
        else:
            yield from (Shape(kind, json, self) for kind, words in TYPE_WORDS.items() if json.keys() & words)
        yield from (Shape(word, json, self) for word in ("enum", "const", "not", "if") if word in json)
        for word in COMBINED:
            if word in json:
                distinct = {write_json(part): part for part in json[word]}.values()
                yield Shape(word, json, self, [self.of(part) for part in distinct])
