"""The compiled checks of a JSON Schema accept exactly what the library's validator accepts."""

import json
from random import Random

import pytest

from odradek.io.web.registry.budget import Budget, OverBudget
from odradek.io.web.registry.errors import InvalidSchema
from odradek.io.web.registry.formats.json_checks import Checks
from odradek.io.web.registry.formats.json_writing import VALIDATORS, JsonWriter
from odradek.io.web.registry.formats.misfit import Misfit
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


def accepts(schema, value, draft="2020-12"):
    try:
        JsonWriter(json.dumps({"$schema": f"https://json-schema.org/draft/{draft}/schema", **schema}), ()).data(value)
    except Misfit:
        return False
    return True


def test_unevaluated_members_are_those_that_the_library_finds():
    verdicts = []
    for seed in range(150):
        chance = Random(seed)
        rest = chance.choice([False, {"type": "string"}])
        condition = dict(zip(("if", "then", "else"), (drawn_schema(chance, 2020, 2) for _ in range(3)), strict=True))
        schema = {"anyOf": [drawn_schema(chance, 2020, 2), {"prefixItems": [{}], "properties": {"c": {}}}], **condition}
        schema |= {"unevaluatedProperties": rest, "unevaluatedItems": rest}
        for value in [drawn_value(chance, 1) for _ in range(6)]:
            value = json.loads(json.dumps(value, default=float).replace("\\ud", "\\u0"))
            verdicts.append(VALIDATORS[2020](schema).is_valid(value))
            assert accepts(schema, value) == verdicts[-1], (schema, value)
    assert 0.2 < sum(verdicts) / len(verdicts) < 0.9


PAGE = {"$id": "page", "items": {"$dynamicRef": "#row"}, "$defs": {"any": {"$dynamicAnchor": "row"}}}
PRICES = {"$id": "prices", "$ref": "page", "$defs": {"price": {"$dynamicAnchor": "row", "type": "number"}}}
LISTS = {"properties": {"prices": {"$ref": "prices"}, "any": {"$ref": "page"}}, "$defs": {"a": PAGE, "b": PRICES}}
TREE = {"$id": "tree", "$recursiveAnchor": True, "properties": {"child": {"$recursiveRef": "#"}}}
STRICT_TREE = {"$recursiveAnchor": True, "$ref": "tree", "unevaluatedProperties": False, "$defs": {"tree": TREE}}


@pytest.mark.parametrize(
    ("draft", "schema", "good", "bad"),
    [
        ("2020-12", LISTS, {"prices": [3], "any": ["tea"]}, {"any": [3], "prices": ["tea"]}),
        ("2019-09", STRICT_TREE, {"child": {"child": {}}}, {"child": {"chlid": {}}}),
        ("2020-12", {"contains": {"type": "string"}, "unevaluatedItems": {"type": "null"}}, [None, "a"], [1, "a"]),
        ("2020-12", {"$ref": "https://json-schema.org/draft/2020-12/schema"}, {"items": {}}, {"items": {"type": 1}}),
        ("2020-12", {"pattern": r"^(?!test)\w+$"}, "live", "test1"),
        ("2020-12", {"pattern": r"^(?=.)[\u0061$]+$"}, "a$", "a\n"),
        ("2020-12", {"patternProperties": {"^(?!x)": {"type": "null"}}}, {"x": 1}, {"y": 1}),
    ],
)
def test_dynamic_references_and_look_aheads_are_checked(draft, schema, good, bad):
    assert (accepts(schema, good, draft), accepts(schema, bad, draft)) == (True, False)


@pytest.mark.parametrize(
    ("draft", "imported", "good", "bad"),
    [
        ("draft/2020-12", {"prefixItems": [{"type": "string"}], "items": False}, ["a"], [1]),
        ("draft/2019-09", {"dependentRequired": {"card": ["cvc"]}}, {"card": 1, "cvc": 2}, {"card": 1}),
        ("draft-04", {"minimum": 5, "exclusiveMinimum": True}, 6, 5),
    ],
)
def test_an_import_is_checked_under_its_own_draft(draft, imported, good, bad):
    text = json.dumps({"$schema": f"http://json-schema.org/{draft}/schema", **imported})
    writer = JsonWriter('{"properties": {"part": {"$ref": "part.json"}}}', (("part.json", text),))

    writer.data({"part": good})
    with pytest.raises(Misfit):
        writer.data({"part": bad})


@pytest.mark.parametrize("pattern", ["^(?=a)(a|aa)+$", "(?=a)((a{999}){999}){999}"])
def test_a_pattern_that_would_take_too_much_refuses_the_value(pattern):
    with pytest.raises(InvalidSchema, match="the pattern"):
        accepts({"pattern": pattern}, "a" * 60 + "!")
