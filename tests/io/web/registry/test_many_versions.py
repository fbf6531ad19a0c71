"""Many subjects and versions cost little: texts are shared, and a new version does not parse the earlier ones."""

import json
import re
from random import Random

import pytest

from odradek.io.web.registry.budget import Budget
from odradek.io.web.registry.formats.parsing import parse
from odradek.io.web.registry.formats.words import WordFilter
from odradek.io.web.registry.rules import library
from tests.io.web.registry.schema_kit import Machine, field, parsed, reasons, record

SERIES = {
    "AVRO fields": lambda last: json.dumps(record(*(field(f"f{number}", default=0) for number in range(last)))),
    "AVRO docs": lambda last: json.dumps(record(field("f"), doc=f"version {last}")),
    "JSON": lambda last: json.dumps({"type": "object", "description": f"version {last}"}),
    "PROTOBUF": lambda last: f"message M {{ {''.join(f'optional int32 f{n} = {n + 1};' for n in range(last))} }}",
}


def test_subjects_share_the_text_of_a_schema_until_the_last_is_deleted():
    api, schema = Machine(), record(field("f"), doc="long " * 6000)
    for number in range(10):
        api.add(f"s{number}", schema)

    assert len({id(versions[1].content.source.text) for versions in api.state.subjects.values()}) == 1
    assert 30_000 < api.state.size_bytes < 60_000
    for number in range(10):
        assert json.loads(api(f"GET /subjects/s{number}/versions/1")["schema"]) == schema
        api(f"DELETE /subjects/s{number}")
        api(f"DELETE /subjects/s{number}?permanent=true")
    assert api.state.size_bytes == 0


@pytest.mark.parametrize("series", SERIES)
def test_after_a_start_a_new_version_parses_only_itself_and_the_latest(series, monkeypatch):
    kind, version = series.split()[0], SERIES[series]
    before = Machine()
    for last in range(1, 31):
        before("POST /subjects/s/versions", version(last), schemaType=kind)
    parsed_texts = []
    monkeypatch.setattr(library, "parse", lambda *unit: parsed_texts.append(unit[1]) or parse(*unit))

    api = Machine(before.log)

    assert api("POST /subjects/s/versions", version(31), schemaType=kind)["version"] == 31
    assert len(parsed_texts) == 2
    assert api("POST /subjects/s/versions", version(7), schemaType=kind)["version"] == 7


def is_admitted(kind, text, other_spelling, imports=()):
    schema = parse(kind, text)
    assert parse(kind, other_spelling, imports).identity(normalize=True) == schema.identity(normalize=True)
    return WordFilter(schema.required_words()).admits(other_spelling, imports)


def avro_spelling(meaning, spelling):
    """Return a schema whose content `meaning` draws, in a form that `spelling` draws."""
    fields = []
    for number in range(meaning.randrange(4)):
        kind = meaning.choice(("int", "double", "string"))
        declared = field(f"f{number}", spelling.choice((kind, {"type": kind}, {"type": kind, "name": "dropped"})))
        if kind == "double":
            declared["default"] = spelling.choice(meaning.choice(((100.0, "1e2", "100"), (1e22, "10e21"))))
        if meaning.random() < 0.5:
            declared["order"] = spelling.choice(("descending", "DESCENDING"))
        fields.append(declared | {"doc": meaning.choice(("a\nb", "é/x", 'the "order":"x"', "1.5e3"))})
    name = spelling.choice(({"name": "a.b.R"}, {"name": "R", "namespace": "a.b"}))
    text = json.dumps(record(*fields) | name, indent=spelling.choice((None, 1)), ensure_ascii=spelling.random() < 0.2)
    if spelling.random() < 0.2:
        text = re.sub('"f0"', r'"\\u00660"', text)
    return spelling.choice(("", "/* a comment */")) + text.replace("/x", spelling.choice(("/x", "\\/x")))


def test_no_spelling_of_an_avro_schema_is_ruled_out():
    for seed in range(300):
        first, second = (avro_spelling(Random(seed), Random(f"{seed} {side}")) for side in range(2))

        assert is_admitted("AVRO", first, second), (first, second)


def test_the_words_of_an_avro_schema_may_be_in_its_references():
    money = record(field("cents"), name="Money")
    inlined, referring = (json.dumps(record(field("total", type_))) for type_ in (money, "Money"))

    assert is_admitted("AVRO", inlined, referring, (("Money", json.dumps(money)),))


def test_a_protobuf_text_need_not_name_what_a_descriptor_names():
    text = "message M { map<string, int32> counts = 1; optional group Inner = 2 { optional int32 x = 3; } }"
    descriptor = parse("PROTOBUF", text).formatted("serialized")

    assert is_admitted("PROTOBUF", descriptor, text)
    assert is_admitted("PROTOBUF", text, descriptor)


@pytest.mark.parametrize(
    ("kind", "schema"),
    [
        ("AVRO", lambda names: record(*(field(name, ["null", "string"], default=None) for name in names))),
        ("JSON", lambda names: {"properties": {name: {"type": ["null", "string"]} for name in names}}),
    ],
)
def test_a_check_spends_few_steps_on_an_unchanged_field(kind, schema):
    names = [f"f{number}" for number in range(200)]
    old, new = parsed(kind, schema(names)), parsed(kind, schema(names[1:]))
    assert reasons(old, new) == []

    budget = Budget()
    with budget.active():
        reasons(old, new)

    assert budget.spent < 4 * len(names)
