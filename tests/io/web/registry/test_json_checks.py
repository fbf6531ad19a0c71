"""The compiled checks of a JSON Schema accept exactly what the library's validator accepts."""

import json
from random import Random

import pytest

from odradek.io.web.registry.budget import Budget, OverBudget
from odradek.io.web.registry.formats.json_checks import Checks
from odradek.io.web.registry.formats.json_writing import VALIDATORS, JsonWriter
from tests.io.web.registry.schema_kit import ODD_VALUES

KINDS = ["null", "boolean", "integer", "number", "string", "array", "object"]


def drawn_schema(chance, draft, depth=0):
    def inner():
        return drawn_schema(chance, draft, depth + 1)

    keywords = {
        "type": lambda: chance.choice([chance.choice(KINDS), chance.sample(KINDS, 3)]),
        "required": lambda: ["a"],
        "enum": lambda: chance.choice([["", "1"], [1, "1"]]),
        "minimum": lambda: chance.choice([0, 0.1]),
        "maximum": lambda: 1,
        "exclusiveMaximum": lambda: True if draft == 4 else 1,
        "minLength": lambda: 1,
        "maxItems": lambda: 1,
        "pattern": lambda: "^0",
        "format": lambda: "date",
        "title": lambda: "T",
    }
    if depth < 3:
        keywords |= {word: lambda: [inner(), inner()] for word in ("anyOf", "oneOf", "allOf")}
        keywords |= {
            "properties": lambda: {"a": inner(), "b": chance.choice([inner(), {"$ref": "#"}])},
            "additionalProperties": lambda: chance.choice([True, False, inner()]),
            "items": inner,
        }
    return {word: keywords[word]() for word in chance.sample(list(keywords), chance.randint(0, 3))}


def drawn_value(chance, depth=0):
    kind = chance.randrange(2 if depth > 1 else 4)
    if kind < 2:
        return chance.choice(ODD_VALUES)
    members = {name: drawn_value(chance, depth + 1) for name in chance.sample("abc", chance.randint(1, 2))}
    return members if kind == 2 else list(members.values())


@pytest.mark.parametrize("draft", [4, 7, 2020])
def test_a_value_is_valid_exactly_if_the_library_says_so(draft):
    verdicts = []
    for seed in range(200):
        chance = Random(seed)
        schema = drawn_schema(chance, draft)
        validator = VALIDATORS[draft](schema)
        checks = Checks(
            validator.VALIDATORS,
            lambda part, value, validator=validator: not list(validator.descend(value, part)),
            lambda _, root=schema: root,
        )
        for value in [drawn_value(chance) for _ in range(20)]:
            verdicts.append(validator.is_valid(value))
            assert checks.is_valid(schema, value) == verdicts[-1], (schema, value)
    assert 0.2 < sum(verdicts) / len(verdicts) < 0.9


def test_alternatives_that_multiply_end_at_the_budget():
    levels = {f"{n}": {"anyOf": [{"$ref": f"#/definitions/{n + 1}"}] * 2} for n in range(40)}
    writer = JsonWriter(json.dumps({"$ref": "#/definitions/0", "definitions": levels | {"40": {"type": "null"}}}), ())

    with Budget(10_000).active(), pytest.raises(OverBudget):
        writer.data(1)
