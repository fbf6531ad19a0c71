"""The syntax of `--init FILE` and of KAFKA_CREATE_TOPICS."""

import json
from random import Random

import pytest

from odradek.io.base.errors import Failed
from odradek.io.tools.apply.declared import VARIABLE, read_declared


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_file_is_read_as_editors_save_it_and_wins_over_the_variable(tmp_path, encoding):
    text = '# é\r\n{"create": "a", "configs": {"x": true}}\r\n\r\n{"topic": "b", "value": "é"}'
    (tmp_path / "init").write_bytes(text.encode(encoding))

    found = read_declared([str(tmp_path / "init")], {VARIABLE: "a:1:1, b:2:3:compact,"})

    assert found.topics["a"][1:] == (-1, -1, {"x": "true"})
    assert found.topics["b"][1:] == (2, 3, {"cleanup.policy": "compact"})
    assert [record.value for _, record in found.records] == ["é".encode()]


@pytest.mark.parametrize("text", ["a:x:1", "a:0:1", ":1:1", "a b:1:1", "a:1:1:compact:x"])
def test_an_invalid_entry_of_the_variable_is_named(text):
    with pytest.raises(Failed, match=f"{VARIABLE}: '{text}'"):
        read_declared([], {VARIABLE: text})


@pytest.mark.parametrize(
    "line",
    [
        *("{", "[]", '{"create": "a"}', '{"create": "b", "partition": 1}', '{"create": "b", "replicas": true}'),
        *('{"topic": "b"}', '{"subject": "s"}', '{"subject": "s", "file": "needs-a-registry"}'),
        *('{"user": "u", "password": "in the file"}', '{"broker": "all", "configs": {}}', '{"quota": {"a": 1}}'),
        '{"allow": "User:u", "operations": ["Write"], "group": "g"}',
        '{"allow": "u", "operations": ["Read"], "group": "g"}',
        '{"allow": "User:u", "deny": "User:v", "operations": ["Read"], "group": "g"}',
    ],
)
def test_an_error_names_its_line(tmp_path, line):
    (tmp_path / "init").write_text(f'{{"create": "a"}}\n\n{line}\n')

    with pytest.raises(Failed, match="init, line 3: "):
        read_declared([str(tmp_path / "init")], {})


def test_any_object_is_accepted_or_named(tmp_path):
    chance = Random(1)
    names = ["create", "topic", "subject", "file", "partitions", "configs", "key", "value", "headers"]
    values = ["a", "", "\ud800", 1, -1, None, True, [], [1], {}, {"a": None}, {"a": "\ud800"}]
    errors = []
    for _ in range(500):
        fields = {name: chance.choice(values) for name in chance.sample(names, 2)}
        (tmp_path / "init").write_text(json.dumps(fields))
        try:
            read_declared([str(tmp_path / "init")], {VARIABLE: "a"}, registry=True)
        except Failed as error:
            errors.append(str(error))

    assert 0 < len(errors) < 500
    assert all("line 1: " in error for error in errors)


@pytest.mark.parametrize(
    "valid",
    [
        {"broker": 1, "configs": {"a": {"env": "A"}}},
        {"group": "g", "configs": {"a": 1}},
        {"user": "u", "password": {"file": "f"}, "mechanisms": ["SCRAM-SHA-512"]},
        {"deny": "User:u", "operations": ["Read"], "topic": "t", "prefixed": True, "host": "127.0.0.1"},
        {"quota": {"a": 1}, "user": None, "client": "c"},
        {"subject": "s", "file": "f", "type": "avro", "compatibility": "FULL", "references": ["a=b"]},
    ],
)
def test_any_value_in_a_valid_line_is_accepted_or_named(tmp_path, valid):
    values = ["", "\ud800", "\0", 10**400, -1, None, True, [], [[]], {}, {"a": 10**400}, {"file": 1}, {"a": {}}]
    errors = []
    for fields in [valid, *(valid | {name: value} for name in valid for value in values)]:
        (tmp_path / "init").write_text(json.dumps(fields))
        try:
            read_declared([str(tmp_path / "init")], {}, registry=True)
        except Failed as error:
            assert fields is not valid
            errors.append(str(error))

    assert errors
    assert all("line 1: " in error for error in errors)
