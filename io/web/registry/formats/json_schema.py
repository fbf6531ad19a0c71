"""This module produces the canonical texts of a JSON Schema, and validates a new schema.

It supports the drafts 4, 6, 7 (the default), 2019-09 and 2020-12.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property

from odradek.io.web.registry.errors import InvalidSchema, brief
from odradek.io.web.registry.formats.comparison import Finding, Sides
from odradek.io.web.registry.formats.json_bundle import subschemas
from odradek.io.web.registry.formats.json_keywords import check_keywords
from odradek.io.web.registry.formats.json_references import Documents
from odradek.io.web.registry.formats.json_rules import JsonRules
from odradek.io.web.registry.formats.json_shapes import Shape, Shapes
from odradek.io.web.registry.formats.words import words_in
from odradek.io.web.registry.jsontext import read_json, write_json
from odradek.io.web.registry.source import Imports, tags_in


class JsonSchema:
    """A parsed JSON Schema. Its methods are documented in the protocol `parsing.Parsed`."""

    displaced, compiled = (), False

    def __init__(self, text: str, imports: Imports) -> None:
        self._json = read_json(text)
        if not isinstance(self._json, dict | bool):
            raise InvalidSchema("a JSON Schema is an object, true or false")
        self._imports = imports
        self.text = write_json(self._json)

    def normalized(self) -> str:
        return write_json(self._json, sort=True)

    def identity(self, normalize: bool = False) -> str:
        return self.normalized() if normalize else self.text

    def required_words(self) -> set[str]:
        return words_in(self.text)

    def former_text(self, normalize: bool) -> str:
        return self.identity(normalize)

    def normalized_in_release_0_9(self) -> str | None:
        return None

    def broad_identity(self) -> str:
        return ""

    def level_3_text(self, normalize: bool) -> str:
        return self.normalized() if normalize else self.text

    def tags(self) -> set[tuple[str, str]]:
        root = self._json if isinstance(self._json, dict) else {}
        return {tag for pointer, schema in subschemas(root) for tag in tags_in(schema, pointer)}

    def top_fields(self) -> set[str]:
        properties = self._json.get("properties") if isinstance(self._json, dict) else None
        return set(properties) if isinstance(properties, dict) else set()

    def formatted(self, name: str) -> str | None:
        return None

    def findings(self, writer: JsonSchema, sides: Sides, lenient: bool) -> list[Finding]:
        with _malformed():
            return JsonRules(sides, lenient).compare.at("#", self._shape(), writer._shape())

    def validate(self, new: bool = True, fields: bool = False) -> None:
        check_keywords(self._json, self._documents)
        for name in sorted(self.top_fields()) if fields else ():
            if name.startswith("$$"):
                raise InvalidSchema(f"#/properties/{brief(name)}: Field names cannot start with $$ prefix")

    def _shape(self) -> Shape:
        return Shapes(self._documents).of(self._json)

    @cached_property
    def _documents(self) -> Documents:
        return Documents(self._json, self._imports)


@contextmanager
def _malformed() -> Iterator[None]:
    """Turn the errors that a malformed keyword causes into `InvalidSchema`. Such keywords can reach a comparison,
    because stored schemas are not validated, and neither are keywords that the draft does not have."""
    try:
        yield
    except (TypeError, AttributeError, ValueError, LookupError, ArithmeticError) as error:
        raise InvalidSchema(f"a keyword has a value of the wrong form: {error}") from None
