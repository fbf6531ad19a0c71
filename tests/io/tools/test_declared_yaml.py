"""The YAML format of `odradek apply` and `--init`, and its JSON Schema."""

import json
import re
from pathlib import Path
from random import Random

import jsonschema
import pytest
import yaml

from odradek.io.base.errors import Failed
from odradek.io.base.quantities import setting_value
from odradek.io.tools.apply.declared import read_declared
from odradek.io.tools.apply.entries import SECTIONS
from odradek.io.tools.apply.export import document_of, yaml_text
from tests.support.applying import PRODUCTION, SHOP_SCOPE

ROOT = Path(__file__).parents[3]
SCHEMA = json.loads((ROOT / "io/tools/apply/cluster.schema.json").read_text("utf-8"))
COMPLETE = f"""{SHOP_SCOPE}{PRODUCTION}schemas:
  - {{subject: shop.orders-value, file: order.avsc, type: AVRO, compatibility: FULL, references: [a=b]}}
records:
  - {{topic: shop.prices, partition: 0, key: tea, value: 3}}
"""


@pytest.fixture
def read(tmp_path):
    def read_text(text, encoding="utf-8"):
        (tmp_path / "file").write_bytes(text.encode(encoding))
        return read_declared([str(tmp_path / "file")], {}, registry=True)

    return read_text


def without_origins(declared):
    return re.sub(r"line \d+", "", repr(declared))


@pytest.mark.parametrize("text", ["no", "010", "1e3", "0x1F", "1_000", "12:30", "2024-05-01", "1.10", "On"])
def test_text_without_quotes_stays_as_it_was_typed(read, text):
    declared = read(f"groups:\n  - name: {text}\n    config:\n      a: {text}\n")

    assert [(group.name, settings.configs) for group, settings in declared.settings.items()] == [(text, {"a": text})]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("line_end", ["\r\n", "\r", " \t\n"])
def test_a_file_is_read_as_editors_save_it(read, encoding, line_end):
    assert read(COMPLETE.replace("\n", line_end), encoding) == read(COMPLETE)


@pytest.mark.parametrize("indent", [None, "\t", 2])
def test_a_document_may_be_written_as_json(read, indent):
    as_json = read(json.dumps(yaml.safe_load(COMPLETE), indent=indent))

    assert without_origins(as_json) == without_origins(read(COMPLETE))


def test_json_lines_declare_the_same(read):
    lines = [
        {"scope": {"topics": ["a"]}},
        {"create": "a", "partitions": 2, "configs": {"retention.ms": "1d"}},
        {"allow": "User:u", "operations": ["Write"], "topic": "a", "prefixed": True},
        {"user": "u", "password": {"env": "P"}},
    ]
    document = """
        scope: {topics: [a*]}
        topics: [{name: a, partitions: 2, config: {retention.ms: 86400000}}]
        users: [{name: u, password: {env: P}, produce: [a*]}]
    """

    assert without_origins(read("\n".join(map(json.dumps, lines)))) == without_origins(read(document))


def test_anchors_share_settings_and_a_file_may_have_several_documents(read):
    text = """
x-usual: &usual {retention.ms: 1s, segment.ms: 2s}
topics:
  - {name: a, config: *usual}
  - {name: b, config: {<<: *usual, segment.ms: 3s}}
---
topics:
  - name: c
    config:
      # retention.ms: 1d
"""
    assert [topic.configs for topic in read(text).topics.values()] == [
        {"retention.ms": "1000", "segment.ms": "2000"},
        {"retention.ms": "1000", "segment.ms": "3000"},
        {},
    ]


@pytest.mark.parametrize(
    ("lines", "cause"),
    [
        ("topics: []", '"topics" is already given in line 1'),
        ("  - {name: b, config: {retention.ms: 30d, retention.ms: 1h}}", '"retention.ms" is already given'),
        ("  - name: a", "already declared in"),
        ("\t- name: b", "tab"),
        ("\u00a0 - name: b", "U\\+00A0"),
        ("  - name: b\1", "U\\+0001"),
        ("```", "Markdown"),
        ("// a comment\nusers: []", "a comment begins with #"),
        ("  - name: b\u200b", "U\\+200B"),
        ("  - name: shop-*", "not the name of a topic"),
        ("    partitions: 010", "leading zero"),
        ("    configs: {}", "did you mean config"),
        ("    config: {retention.ms: null}", "--prune"),
        ("    config: {cleanup.policy: compact,delete}", "comma in quotes"),
        ("    config: {retention.ms:1d}", "blank after each colon"),
        ("    partitions: {{ count }}", "template"),
        ("    partitions: !int 3", "tag"),
        ("topic: []", "did you mean topics"),
        ("scope:", "needs a mapping"),
        ("scope: {topics: [a*b]}", "not patterns"),
        ("quotas: [{user: , quota: {producer_byte_rate: 1}}]", "has no value"),
        ("users: [{name: u, password: tea}]", "must name its source"),
        ('users: [{name: u, produce: ["a*b"]}]', "no topic can match"),
        ('acls: [{deny: "User:u", operations: [Read], topic: *}]', "in quotes"),
        ('acls: [{deny: "User:u", operations: [Read], topic: payroll-*}]', "prefixed"),
        ('acls: [{deny: "User:u", operations: [Read], topic: "*", prefixed: true}]', "no topic can match"),
        ('acls: [{deny: "User:u", operations: [Read], topic: "a, b"}]', "no topic can match"),
        ('acls: [{deny: "User:u", operations: [Read], topic: "a/,b/"}]', "no topic can match"),
        ('acls: [{deny: "User:u", operations: [Read], topic: a, prefixed: no}]', "true or false"),
        ("acls: [{deny: “User:u”, operations: [Read], topic: a}]", "typographic quote"),
        ("records: [{topic: b, value: tea}]", "not declared"),
        ("x-deep: " + "[" * 100 + "]" * 100, "nested"),
        ("x-a: [&a0 a, " + ", ".join(f"&a{n + 1} [{f'*a{n}, ' * 9}*a{n}]" for n in range(9)) + "]", "too large"),
    ],
)
def test_what_has_no_effect_or_two_meanings_is_refused_with_its_line(read, lines, cause):
    with pytest.raises(Failed, match=f"file, line 3: .*{cause}"):
        read(f"topics:\n  - name: a\n{lines}\n")


@pytest.mark.parametrize(
    "text",
    [
        "# nothing\n",
        "---\ntopics:\n",
        'acls: [{deny: "User:u", operations: [Read], group: shop-*}]',
        'acls: [{deny: "User:shop-*", operations: [Read], group: g}]',
        'acls: [{deny: "user:u", operations: [Read], group: g}]',
        'quotas: [{user: "*", quota: {producer_byte_rate: 1}}]',
    ],
)
def test_a_likely_mistake_gets_a_warning(read, text):
    assert len(read(text).warnings) == 1


def test_a_folder_is_read_with_its_subfolders_but_without_schemas_and_hidden_files(tmp_path):
    files = {
        "a.yaml": "topics: [{name: a}]\nscope: {topics: [a]}",
        "team/b.yml": "topics: [{name: b}]\nscope: {topics: [b]}\nusers: [{name: u, password: {file: secret}}]",
        "team/c.jsonl": '{"create": "c"}',
        "team/d.json": '{"topics": [{"name": "d"}]}',
        "team/order.json": '{"type": "object"}',
        ".git/e.yaml": "topics: [{name: e}]",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "team/loop").symlink_to(tmp_path)

    declared = read_declared([str(tmp_path), str(tmp_path / "a.yaml")], {})

    assert (list(declared.topics), declared.scope.of("topics")) == (["a", "b", "c", "d"], ("a", "b"))
    assert declared.users["u"].password.path == str(tmp_path / "team/secret")


def test_any_damaged_file_is_accepted_or_refused_with_a_line(read):
    rng = Random(1)
    pieces = [*"{}[]:,-*&!|>#'\"\t\n ?%@", "null", "<<: ", "&a ", "*a", "---\n", "\x85", "1e999", "9" * 5000]
    refused = 0
    for _ in range(400):
        position = rng.randrange(len(COMPLETE))
        text = COMPLETE[:position] + rng.choice(pieces) + COMPLETE[position + rng.choice((0, 1, 5)) :]
        try:
            read(text)
        except Failed as error:
            assert re.search(r"file, line [1-9]", str(error)), error
            refused += 1

    assert 100 < refused < 400


def test_an_export_reads_back_as_the_same_declarations(read):
    odd_names = ["no", "010", "1e3", "null", "~", "*", "a: b", "#", " a", "é", "<<", "'", "“a”"]
    groups = json.dumps({"groups": [{"name": name, "config": {"a": name}} for name in odd_names]})
    declared = read(f"{PRODUCTION}---\n{groups}")

    document, warnings = document_of(declared)
    again = read(yaml_text(document))

    assert (warnings, document_of(again)[0]) == ([], document)
    assert again.acls.keys() == declared.acls.keys()
    assert [topic[1:] for topic in again.topics.values()] == [topic[1:] for topic in declared.topics.values()]
    jsonschema.validate(document, SCHEMA)


@pytest.mark.parametrize("name", ["1e3", "08", "0o7", "y", "N"])
def test_an_export_quotes_text_that_helm_would_take_for_a_number_or_a_boolean(read, name):
    assert f'name: "{name}"' in yaml_text(document_of(read(f"topics: [{{name: {name}}}]"))[0])


@pytest.mark.parametrize("text", ["a\n  b\n", " a\n\t\nb", "/*\n\u3000a */\r\n", "a\n---\n# b\n\n", "null", '"int"'])
def test_the_text_of_a_schema_survives_an_export(read, text):
    declared = read(json.dumps({"subject": "s", "schema": text}))

    assert [schema.text for schema in read(yaml_text(document_of(declared)[0])).schemas] == [text]


def test_the_json_schema_accepts_the_fields_that_the_parser_does(read):
    """The parser names all fields of an entry when it meets an unknown one."""
    jsonschema.validate(yaml.safe_load(COMPLETE), SCHEMA)
    assert list(SCHEMA["properties"]) == list(SECTIONS)
    for section in ("brokers", "topics", "groups", "client_metrics", "teams", "users", "acls", "quotas", "schemas"):
        with pytest.raises(Failed) as refusal:
            read(f"{section}: [{{zzz: 1}}]")
        fields = set(re.findall(r'"(\w+)"', str(refusal.value))) - {"zzz"}

        assert fields == SCHEMA["definitions"][section]["items"]["properties"].keys() - {"deny"}


def test_the_values_of_the_chart_have_the_same_format():
    """The chart has no files for schemas and records, and `--set` nests the settings of a topic."""
    chart = json.loads((ROOT / "io/deploy/chart/values.schema.json").read_text("utf-8"))
    different = {name for name, form in SCHEMA["definitions"].items() if chart["definitions"].get(name) != form}

    assert different == {"schemas", "records", "topicConfig"}


@pytest.mark.parametrize(
    ("name", "text", "value"),
    [
        ("retention.ms", "1y", "31536000000"),
        ("retention.bytes", "10GB", "10000000000"),
        ("retention.bytes", "1.5 GiB", "1610612736"),
        ("segment.bytes", "512Mi", "536870912"),
        ("retention.bytes", "1.500GB", "1.500GB"),
        ("compression.type", "10GB", "10GB"),
    ],
)
def test_only_a_unit_with_one_meaning_is_converted(name, text, value):
    assert setting_value(name, text) == value
