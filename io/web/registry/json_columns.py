"""This module derives SQL columns from a JSON Schema. What the schema does not declare plainly is `UNKNOWN`, and is
inferred from the records."""

from typing import Any

from odradek.io.tools.values.shapes import DEPTH_MAX, SHORT_INTEGER, TEXT, UNKNOWN, ListOf, Shape, merged_all
from odradek.io.web.registry.avro_columns import TYPES_MAX

SCALARS = {"string": TEXT, "integer": SHORT_INTEGER, "number": "DOUBLE", "boolean": "BOOLEAN"}


class JsonColumns:
    """The columns of the schema `document`."""

    def __init__(self, document: Any) -> None:
        self._document = document
        self._types_left = TYPES_MAX
        self.shape = self._of(document, ())
        title = document.get("title") if isinstance(document, dict) else None
        self.title = title if isinstance(title, str) else None

    def _of(self, declared: Any, above: tuple[int, ...]) -> Shape:
        self._types_left -= 1
        if not isinstance(declared, dict) or len(above) > DEPTH_MAX or id(declared) in above or self._types_left < 0:
            return UNKNOWN
        above = (*above, id(declared))
        parts = [self._target(declared["$ref"])] if "$ref" in declared else []
        parts += _listed(declared.get("allOf"))
        for keyword in ("oneOf", "anyOf"):
            choices = [part for part in _listed(declared.get(keyword)) if _kinds(part) != ["null"]]
            if len(choices) == 1:
                parts += choices
        return merged_all([self._own(declared, above), *(self._of(part, above) for part in parts)])

    def _own(self, declared: dict[str, Any], above: tuple[int, ...]) -> Shape:
        if isinstance(properties := declared.get("properties"), dict):
            return {name: self._of(member, above) for name, member in properties.items()}
        kinds = [kind for kind in _kinds(declared) if kind != "null"]
        if kinds == ["array"]:
            return ListOf(self._of(declared.get("items"), above))
        return SCALARS.get(str(kinds[0]), UNKNOWN) if len(kinds) == 1 else UNKNOWN

    def _target(self, reference: Any) -> Any:
        """The schema that a reference within the document names, or None."""
        start, *steps = str(reference).split("/")
        target = self._document if start == "#" else None
        for step in steps:
            target = target.get(step) if isinstance(target, dict) else None
        return target


def _kinds(declared: Any) -> list[Any]:
    return _listed(declared.get("type")) if isinstance(declared, dict) else []


def _listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]
