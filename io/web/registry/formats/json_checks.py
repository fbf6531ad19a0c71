"""This module is a fast path that decides whether a value is valid under a JSON Schema.

It compiles the common keywords into functions. A subschema with any other keyword is left to the general validator. It
gives no reasons: `json_writing` finds those for a value that is not valid.

Invariant: a check has the result of the general validator, and is charged to the budget.
"""

import operator
from collections.abc import Callable, Container, Iterable, Sized
from functools import partial
from typing import Any

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.jsontext import Digits, is_number

Check = Callable[[Any], bool]

TYPES = {"null": type(None), "boolean": bool, "integer": int, "string": str, "array": list, "object": dict}
COMBINATIONS: dict[str, Callable[[Iterable[bool]], bool]] = {
    "allOf": all,
    "anyOf": any,
    "oneOf": lambda verdicts: sum(verdicts) == 1,
}
BOUNDS = {"minimum": operator.ge, "maximum": operator.le}
SIZES: dict[str, tuple[type[Sized], Callable[[int, int], bool]]] = {
    "minLength": (str, operator.ge),
    "maxLength": (str, operator.le),
    "minItems": (list, operator.ge),
    "maxItems": (list, operator.le),
}


class Checks:
    """The checks for the subschemas of one schema.

    `keywords` are those to which the schema's draft gives a meaning. `general` takes a subschema and a value, and says
    whether the value is valid. `target` returns the subschema to which the `$ref` of another refers.
    """

    def __init__(
        self, keywords: Container[str], general: Callable[[Any, Any], bool], target: Callable[[Any], Any]
    ) -> None:
        self._keywords = keywords
        self._general = general
        self._target = target
        self._checks: dict[int, Check] = {}

    def is_valid(self, schema: Any, value: Any) -> bool:
        """Check a value. A subschema is compiled when a value first reaches it, so it may be recursive."""
        if (check := self._checks.get(id(schema))) is None:
            check = self._checks[id(schema)] = self._compiled(schema)
        return check(value)

    def _compiled(self, schema: Any) -> Check:
        general = partial(self._general, schema)
        if not isinstance(schema, dict):
            return general
        words = [word for word in schema if word in self._keywords and word != "format"]  # No format is enforced.
        if words == ["$ref"]:
            return self._combined([self._target(schema)], all)
        checks = [check for word in words if (check := self._keyword(word, schema[word], schema))]
        if len(checks) < len(words):
            return general

        def all_hold(value: Any) -> bool:
            for check in checks:  # noqa: SIM110 - a generator takes twice as long
                if not check(value):
                    return False
            return True

        return checks[0] if len(checks) == 1 else all_hold

    def _keyword(self, word: str, argument: Any, schema: dict[str, Any]) -> Check | None:
        match word, argument:
            case "type", str() | list():
                return self._type([argument] if isinstance(argument, str) else argument)
            case "properties", dict():
                return partial(self._properties, argument)
            case "required", list():
                names = set(argument)
                return lambda value: not isinstance(value, dict) or value.keys() >= names
            case "additionalProperties", bool() if "patternProperties" not in schema:
                known = set(schema.get("properties", ()))
                return lambda value: argument or not isinstance(value, dict) or known.issuperset(value)
            case "items", dict() if "prefixItems" not in schema:
                return partial(self._items, argument)
            case "enum", list() if all(isinstance(symbol, str) for symbol in argument):
                symbols = set(argument)
                return lambda value: isinstance(value, str) and value in symbols
            case "anyOf" | "oneOf" | "allOf", list():
                return self._combined(argument, COMBINATIONS[word])
            case _:
                return _limit(word, argument, schema)

    def _type(self, names: list[str]) -> Check:
        kinds = {TYPES[name] for name in names if name in TYPES} | (
            {int, float, Digits} if "number" in names else set()
        )
        only_type = {"type": names}
        plain = set(TYPES.values())  # The draft decides whether 1.0 is an integer.
        return lambda value: type(value) in kinds or (type(value) not in plain and self._general(only_type, value))

    def _properties(self, schemas: dict[str, Any], value: Any) -> bool:
        if isinstance(value, dict):
            spend(1 + len(value))
            for name, member in value.items():
                if name in schemas and not self.is_valid(schemas[name], member):
                    return False
        return True

    def _items(self, schema: Any, value: Any) -> bool:
        if not isinstance(value, list):
            return True
        spend(1 + len(value))
        return all(map(partial(self.is_valid, schema), value))

    def _combined(self, schemas: list[Any], combine: Callable[[Iterable[bool]], bool]) -> Check:
        def combined(value: Any) -> bool:
            spend(1 + len(schemas))
            return combine(self.is_valid(schema, value) for schema in schemas)

        return combined


def _limit(word: str, limit: Any, schema: dict[str, Any]) -> Check | None:
    # In draft 4, a neighbouring keyword can make a bound exclusive.
    if word in BOUNDS and f"exclusive{word.title()}" not in schema:
        return lambda value: not is_number(value) or BOUNDS[word](value, limit)
    if word in SIZES:
        kind, holds = SIZES[word]
        return lambda value: not isinstance(value, kind) or holds(len(value), limit)
    return None
