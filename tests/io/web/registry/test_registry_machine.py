"""The API and the topic's format, on the pure machine."""

import hashlib
import json
import os
import re
from base64 import b64decode, b64encode
from contextlib import suppress
from random import Random
from uuid import UUID

import pytest

from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.formats.parsing import parse
from tests.io.web.registry.schema_kit import Machine, field, numbered, record

ONE, TWO, THREE = (numbered(n).text for n in (1, 2, 3))
MONEY = record(field("cents"), name="Money")
ORDER = record(field("total", "Money"), name="Order")
TO_MONEY = [{"name": "Money", "subject": "money", "version": 1}]
ROUNDS = int(os.environ.get("REGISTRY_ROUNDS", "300"))


@pytest.fixture
def api():
    """The subject s with the versions 1 and 2, whose ids are 1 and 2."""
    machine = Machine()
    assert [machine.add("s", schema) for schema in (ONE, TWO)] == [1, 2]
    return machine


def test_known_content_keeps_its_id_in_every_subject(api):
    assert api.add("s", f" {ONE}\n") == api.add("a%2Fb", ONE) == 1
    assert api("GET /subjects/s/versions") == [1, 2]
    assert api("GET /subjects/") == api("GET /schemas/ids/1/subjects") == ["a/b", "s"]
    assert api("GET /schemas/ids/1/versions?offset=1&limit=1") == [{"subject": "s", "version": 1}]
    assert api("GET /schemas/ids/1?fetchMaxId=True&subject=s").items() >= {"maxId": 2, "subject": "s"}.items()
    assert api("POST /subjects/s", TWO) == api("GET /subjects/s/versions/latest") == api("GET /subjects/s/versions/-1")
    assert [schema["id"] for schema in api("GET /schemas?latestOnly=true&subjectPrefix=s")] == [2]


def test_a_guid_is_the_hash_of_the_canonical_text(api):
    guid = str(UUID(bytes=hashlib.md5(b'"string"').digest()))
    assert api("POST /subjects/t/versions", {"type": "string"})["guid"] == guid
    assert api(f"GET /schemas/guids/{guid}")["schema"] == api("GET /schemas/ids/3/schema") == '"string"'
    assert api(f"GET /schemas/guids/{guid}/ids") == [{"context": ".", "id": 3}]


REFUSALS = [
    (404, "GET /nothing", {}),
    (404, "GET /schemas/ids/x", {}),
    (405, "PUT /subjects", {}),
    (400, "GET /subjects/%ff/versions", {}),
    (400, "GET /subjects?offset=x", {}),
    (400, "POST /subjects/s/versions", {"raw": b"[" * 9999}),
    (400, "POST /subjects/s/versions", {"raw": b'{"schema": {}}'}),
    (422, "POST /subjects/s/versions", {}),
    (40901, "POST /subjects/s/versions", {"schema": '"int"'}),
    (40901, "POST /subjects/s/versions", {"schema": {}, "schemaType": "JSON"}),
    (40401, "GET /subjects/t/versions/1", {}),
    (40401, "POST /subjects/t", {"schema": ONE}),
    (40401, "DELETE /subjects/t", {}),
    (40401, "DELETE /config/s", {}),
    (40401, "DELETE /mode/s", {}),
    (40402, "GET /subjects/s/versions/3/schema", {}),
    (40402, "POST /compatibility/subjects/t/versions/1", {"schema": ONE}),
    (40403, "GET /schemas/ids/9/schema", {}),
    (40403, "GET /schemas/guids/x", {}),
    (40403, "POST /subjects/s", {"schema": THREE}),
    (40405, "DELETE /subjects/s?permanent=true", {}),
    (40407, "DELETE /subjects/s/versions/1?permanent=true", {}),
    (40408, "GET /config/s", {}),
    (40409, "GET /mode/s", {}),
    (42201, "POST /subjects/t", {"schema": "{"}),
    (42201, "POST /subjects/t/versions", {"raw": b"{}"}),
    (42201, "POST /subjects/t/versions", {"schema": "[" * 9999}),
    (42201, "POST /subjects/t/versions", {"schema": ONE, "schemaType": "XML"}),
    (42201, "POST /subjects/t/versions", {"schema": ORDER, "references": TO_MONEY}),
    (42201, "POST /subjects/s/versions", {"schema": THREE, "version": 7}),
    (42201, "POST /compatibility/subjects/s/versions", {"schema": "{"}),
    *((42202, f"GET /subjects/t/versions/{text}", {}) for text in (0, -2, "first", 2**31)),
    (42203, "PUT /config", {"compatibility": "SIDEWAYS"}),
    (42204, "PUT /mode", {"mode": "FAST"}),
    (42205, "PUT /mode", {"mode": "IMPORT"}),
    (42205, "POST /subjects/t/versions", {"schema": THREE, "id": 9}),
    *((42208, f"POST /subjects/{name}/versions", {"schema": ONE}) for name in ("a%00", "__GLOBAL", ":.__GLOBAL:a")),
    (42209, "POST /subjects/t/versions", {"schema": "x" * 1_000_001}),
    (42210, "POST /subjects/t/versions", {"schema": ONE, "ruleSet": {"domainRules": [{"name": "r"}]}}),
    (42211, "DELETE /contexts/.", {}),
]


@pytest.mark.parametrize(("code", "asked", "body"), REFUSALS)
def test_a_refusal_has_its_code(api, code, asked, body):
    assert api.error(asked, **body) == code


@pytest.mark.parametrize("level", ["BACKWARD", "FORWARD", "FULL"])
def test_only_a_transitive_level_looks_beyond_the_newest_version(api, level):
    changed = record(field("f1", "string", default=""))
    api("PUT /config", compatibility=level)
    assert api("POST /compatibility/subjects/s/versions", changed) == {"is_compatible": True}

    api("PUT /config/s", compatibility=f"{level}_transitive")
    assert "version 1" in api("POST /compatibility/subjects/s/versions?verbose=true", changed)["messages"][0]
    assert api("POST /compatibility/subjects/s/versions/latest", changed)["is_compatible"]
    assert api.error("POST /subjects/s/versions", changed) == 40901

    api("DELETE /subjects/s/versions/1")
    assert api.add("s", changed) == 3


def test_force_and_none_skip_the_check(api):
    assert api("POST /subjects/s/versions?force=true", '"int"')["version"] == 3
    api("PUT /config/s", compatibility="NONE")
    assert api.add("s", {}, schemaType="JSON") == 4


def test_a_config_is_merged_and_the_nearest_one_counts(api):
    api("PUT /config/:.__GLOBAL:", compatibility="NONE")
    assert api("PUT /config", compatibility="full") == {"compatibility": "FULL"}
    api("PUT /config", normalize=True)
    assert api("GET /config/s?defaultToGlobal=true") == {"compatibilityLevel": "FULL", "normalize": True}
    assert api("GET /config/:.c:s?defaultToGlobal=true") == {"compatibilityLevel": "NONE"}
    api("PUT /config", normalize=None)
    assert api("DELETE /config") == {"compatibilityLevel": "FULL"}
    assert api("GET /config?defaultToGlobal=true") == {"compatibilityLevel": "NONE"}
    assert api("GET /config") == {"compatibilityLevel": "BACKWARD"}


def test_an_alias_leads_to_its_subject(api):
    api("PUT /config/other", alias="s")
    assert api("GET /subjects/other/versions/1")["subject"] == "s"
    assert api("GET /schemas?aliases=true")[0]["aliases"] == ["other"]


@pytest.mark.parametrize(
    ("kind", "first", "second"),
    [
        ("JSON", {"type": "string", "title": "t"}, {"title": "t", "type": "string"}),
        ("PROTOBUF", *(f'syntax="proto3"; message M {{{x}}}' for x in ("M b=2; M a=1;", "M a=1; .M b=2;"))),
    ],
)
def test_order_counts_unless_schemas_are_normalized(api, kind, first, second):
    assert api.add("t", first, schemaType=kind) == 3
    assert api("POST /subjects/t/versions?normalize=true", second, schemaType=kind)["id"] == 3
    assert api.add("t", second, schemaType=kind) == 4


def test_a_soft_delete_hides_versions_and_keeps_their_ids(api):
    assert api("DELETE /subjects/s/versions/latest") == 2
    assert api.error("DELETE /subjects/s/versions/2") == 40406
    assert api("GET /subjects/s/versions?deletedAsNegative=true") == [1, -2]
    assert api("GET /subjects/s/versions/latest?deleted=true")["version"] == 1
    assert api("DELETE /subjects/s") == [1]
    assert [api.error("DELETE /subjects/s"), api.error("GET /subjects/s/versions")] == [40404, 40401]
    assert [api("GET /subjects"), api("GET /subjects?deletedOnly=true")] == [[], ["s"]]
    assert api("POST /subjects/s?deleted=true", ONE)["schema"] == api("GET /schemas/ids/1")["schema"]
    assert api.add("s", ONE) == 1
    assert api("GET /subjects/s/versions") == [3]


def test_a_permanent_delete_forgets_all_but_the_highest_id(api):
    api("PUT /config/s", compatibility="FULL")
    assert api("DELETE /subjects/s") == api("DELETE /subjects/s?permanent=true") == [1, 2]
    api = api.compacted()
    assert [api.error("GET /schemas/ids/2"), api.error("GET /config/s")] == [40403, 40408]
    assert api.add("s", THREE) == 3


def test_a_reference_resolves_and_protects_its_target(api):
    api.add("money", MONEY)
    assert api.add("order", ORDER, references=[TO_MONEY[0] | {"version": -1}]) == 4
    assert api("GET /schemas/ids/4")["references"] == TO_MONEY
    assert api("POST /subjects/order", api("GET /schemas/ids/4/schema?format=resolved"))["id"] == 4
    assert api("GET /subjects/money/versions/1/referencedby") == [4]
    assert api.error("DELETE /subjects/money") == api.error("DELETE /subjects/money/versions/1") == 42206
    api("DELETE /subjects/order")
    api("DELETE /subjects/money")
    assert api.error("DELETE /subjects/money?permanent=true") == 42206
    assert api.error("POST /subjects/new/versions", ORDER, references=TO_MONEY) == 42201


def test_read_only_mode_still_gives_known_ids(api):
    api("PUT /mode", mode="READONLY")
    assert api.add("s", ONE) == 1
    assert {
        api.error(request, THREE) for request in ("POST /subjects/s/versions", "DELETE /subjects/s", "PUT /config")
    } == {42205}
    api("PUT /mode/s", mode="READWRITE")
    assert api.add("s", THREE) == 3
    assert api("DELETE /mode?recursive=true") == {"mode": "READONLY"}
    assert api.error("GET /mode/s") == 40409


def test_import_mode_takes_ids_and_versions_that_are_free(api):
    api("PUT /mode/t", mode="IMPORT")
    assert [api.add("t", '"int"', id=50, version=7), api.add("t", ONE, id=1), api.add("t", ONE, id=40)] == [50, 1, 40]
    assert api("GET /subjects/t/versions") == [7, 8, 9]
    for fields in ({}, {"id": 2}, {"id": 60, "version": 7}):
        assert api.error("POST /subjects/t/versions", THREE, **fields) == 42205
    assert api.add("s", THREE) == 51


def test_each_context_has_its_own_ids(api):
    assert api.add(":.c:money", MONEY) == 1
    assert api("POST /contexts/.c/subjects/order/versions", ORDER, references=TO_MONEY)["id"] == 2
    assert api("GET /contexts") == [".", ".c"]
    assert api("GET /contexts/c/subjects") == api("GET /subjects")[:2] == [":.c:money", ":.c:order"]
    assert api("GET /schemas/ids/1?subject=money")["subject"] == api("POST /subjects/money", MONEY)["subject"]
    assert "Money" not in api("GET /schemas/ids/1/schema")
    assert api.error("GET /schemas/ids/1?subject=:.c:order") == 40403
    assert api("GET /subjects/order/versions/1?referenceFormat=qualified")["references"][0]["subject"] == ":.c:money"


def test_metadata_and_rules_are_inherited_and_can_form_groups(api):
    rules = {"domainRules": [{"name": "r", "type": "CEL", "expr": "true"}]}
    api("PUT /config/s", compatibilityGroup="major", overrideMetadata={"properties": {"team": "a"}})
    assert api.add("s", "", metadata={"properties": {"major": "1"}}, ruleSet=rules) == 3
    assert api.add("s", THREE) == 4
    assert api.error("POST /subjects/s/versions", '"int"') == 40901
    assert api.add("s", '"int"', metadata={"properties": {"major": "2"}}) == 5
    assert api("GET /subjects/s/metadata?key=major&value=1&key=team&value=a")["id"] == 4
    assert [schema["id"] for schema in api("GET /schemas?ruleType=CEL")] == [3, 4, 5]


def test_records_have_confluents_bytes():
    api = Machine()
    api.add("s", '"int"')
    api("PUT /config", compatibility="FULL")
    api("PUT /mode/s", mode="READWRITE")
    api("DELETE /subjects/s")
    api.add(":.c:j", {}, schemaType="JSON")
    assert [part.decode() for entry in api.log for part in entry] == [
        '{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}',
        r'{"subject":"s","version":1,"id":1,"schema":"\"int\"","deleted":false}',
        '{"keytype":"CONFIG","magic":0}',
        '{"compatibilityLevel":"FULL"}',
        '{"keytype":"MODE","subject":"s","magic":0}',
        '{"subject":"s","mode":"READWRITE"}',
        '{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}',
        '{"subject":"s","version":1}',
        '{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0}',
        '{"tenant":"default","context":".c"}',
        '{"keytype":"SCHEMA","subject":":.c:j","version":1,"magic":1}',
        '{"subject":":.c:j","version":1,"id":1,"schemaType":"JSON","schema":"{}","deleted":false}',
    ]


@pytest.mark.parametrize("paths", [[""], ["/versions/1", "/versions/2"]])
def test_compaction_leaves_no_record_of_a_permanently_deleted_subject(api, paths):
    api("DELETE /subjects/s")
    for path in paths:
        assert api.compacted()("GET /subjects") == []
        api(f"DELETE /subjects/s{path}?permanent=true")

    assert [key for key, value in dict(api.log).items() if value is not None and b'"subject"' in key] == []


def test_the_topic_of_another_registry_is_served_as_it_stands():
    def foreign(subject, schema_id, text, **more):
        key = {"subject": subject, "version": 1, "magic": 0, "keytype": "SCHEMA"}
        return json.dumps(key).encode(), json.dumps(key | {"id": schema_id, "schema": text, **more}).encode()

    lax = json.dumps(record(field("a", default=None)), indent=1)
    log = [foreign("s", 8, lax), foreign("clash", 8, ONE), foreign("gone", 9, TWO, deleted=True), (None, b"noise")]
    log += [(b'{"keytype":"CLEAR_SUBJECT","subject":"gone","magic":0}', b"{}"), (b'{"keytype":"NOOP","magic":0}', None)]
    api = Machine([*log, (b'{"keytype":"CONFIG","subject":null,"magic":0}', b'{"compatibilityLevel":"FULL"}')])

    assert len(api.skipped) == 2
    assert api("GET /subjects?deleted=true") == ["s"]
    assert api("GET /schemas/ids/8/schema") == lax
    assert [api.add("s", lax), api.add("s", THREE)] == [8, 10]
    assert api("DELETE /config") == {"compatibilityLevel": "FULL"}
    assert api.compacted()("GET /config") == {"compatibilityLevel": "BACKWARD"}


@pytest.mark.parametrize("seed", range(5))
def test_compaction_changes_no_state_and_no_id_is_given_twice(seed):
    chance, api, given = Random(seed), Machine(), {}
    for _ in range(ROUNDS):
        subject, text = chance.choice(["a", "b", ":.c:a"]), numbered(chance.randrange(12)).text
        with suppress(RegistryError):
            if chance.random() < 0.3:
                assert given.setdefault((":" in subject, api.add(subject, text)), text) == text
            elif chance.random() < 0.1:
                api(f"PUT /mode/{subject}", mode=chance.choice(["IMPORT", "READWRITE", "READWRITE"]))
            else:
                version = chance.choice(["", "/versions/latest", "/versions/1"])
                api(f"DELETE /subjects/{subject}{version}?permanent={chance.random() < 0.5}")
        if chance.random() < 0.2:
            before, api = api.state, api.compacted()
            assert vars(api.state) == vars(before)
    assert len(given) > 12


PROTO = """syntax = "proto2"; package p; import "confluent/meta.proto"; message M { map<string, M> a = 1; reserved 7;
optional string s = 2 [default = "x", (confluent.field_meta) = { tags: "t" }]; oneof o { E e = 3; group G = 4 {} }
enum E { X = 0; } extensions 9 to max; } extend M { optional int32 n = 9; } service S { rpc F (M) returns (M); }"""
JSON_SEED = {
    "$id": "urn:a",
    "properties": {"a": {"$ref": "#/x"}, "b": {"oneOf": [{"enum": [1]}, {"items": [{"not": {"$ref": "#"}}]}]}},
    "x": {"type": ["number", "object"], "multipleOf": 2, "required": ["a"], "patternProperties": {"a": {}}},
    "dependencies": {"a": ["b"], "b": {}},
}
AVRO_SEED = record(
    field("a", ["null", "R", {"type": "map", "values": MONEY}], default={"k": {"cents": 1}}, aliases=["z"]),
    field("e", {"type": "enum", "name": "m.E", "symbols": ["X"], "default": "X", "aliases": ["F"]}, order="ignore"),
    field("f", {"type": "fixed", "name": "X", "size": 1}),
    namespace="n",
)


def mutated(value, chance):
    if isinstance(value, dict | list) and value and chance.random() < 0.85:
        value, key = value.copy(), chance.choice(list(value) if isinstance(value, dict) else range(len(value)))
        value[key] = mutated(value[key], chance)
        return value
    return chance.choice([None, True, 0, -1, 1.5, 10**30, "", ".", "a.", "R", "int", "#", "\ud800", [], {}, [value]])


def damaged(form, chance):
    if form == "descriptor":
        data = bytearray(b64decode(parse("PROTOBUF", PROTO).formatted("serialized")))
        data[chance.randrange(len(data))] = chance.randrange(256)
        return b64encode(data).decode()
    if form == "PROTOBUF":
        words = re.findall(r'"[^"]*"|[\w.]+|\S', PROTO)
        words[chance.randrange(len(words))] = chance.choice([*words, "", '"', "é", "-1", r'"\xff"'])
        return " ".join(words)
    return json.dumps(mutated(AVRO_SEED if form == "AVRO" else JSON_SEED, chance))


@pytest.mark.parametrize("form", ["AVRO", "JSON", "PROTOBUF", "descriptor"])
def test_a_damaged_schema_is_refused_or_stored_in_a_form_that_is_found_again(form):
    chance, first, outcomes = Random(form), Machine(), set()
    kind = form if form.isupper() else "PROTOBUF"
    first("PUT /config", compatibility="FULL")
    first.add("s", {"AVRO": AVRO_SEED, "JSON": JSON_SEED}.get(form, PROTO), schemaType=kind)
    for _ in range(ROUNDS):
        api, text = Machine(first.log), damaged(form, chance)
        try:
            stored = api("POST /subjects/t/versions", text, schemaType=kind)
            outcomes.add(api("POST /compatibility/subjects/s/versions", text, schemaType=kind)["is_compatible"])
        except RegistryError as error:
            outcomes.add(error.code)
        else:
            assert api.add("u", stored["schema"], schemaType=kind) == stored["id"], text
    assert outcomes - {False} == {True, 42201}


def test_a_damaged_request_or_record_leaves_a_state_that_can_be_served():
    chance, first, stored = Random(1), Machine(), 0
    first.add("money", MONEY)
    extras = {"metadata": {"tags": {"a": ["t"]}, "properties": {"k": "v"}}, "references": TO_MONEY, "version": 1}
    body = {"schema": json.dumps(ORDER), "ruleSet": {"domainRules": [{"name": "r", "type": "t"}]}, **extras}
    for _ in range(ROUNDS):
        entry = [
            {"keytype": chance.choice(["SCHEMA", "CONFIG", "MODE", "DELETE_SUBJECT"]), "subject": "t", "version": 1}
        ]
        entry.append(body | {"id": 5, "defaultMetadata": extras["metadata"]})
        side = chance.randrange(2)
        entry[side] = mutated(entry[side], chance)
        api = Machine([*first.log, [json.dumps(part).encode() for part in entry]])
        with suppress(RegistryError):
            stored += "id" in api("POST /subjects/t/versions", raw=json.dumps(mutated(body, chance)).encode())
        assert "money" in [schema["subject"] for schema in api("GET /schemas")]
    assert 0 < stored < ROUNDS


def test_a_deleted_context_stays_deleted_and_its_ids_are_not_given_again(api):
    assert api.add(":.c:s", ONE) == 1
    for path in ("/subjects/:.c:s", "/subjects/:.c:s?permanent=true", "/contexts/.c"):
        api(f"DELETE {path}")

    for registry in (api, api.compacted()):
        assert registry("GET /contexts") == ["."]
        assert registry.add(":.c:s", TWO) == 2


def test_a_registry_without_a_free_id_stores_nothing(api):
    api("PUT /mode/last", mode="IMPORT")
    api.add("last", '"int"', id=2**31 - 1)

    assert api.error("POST /subjects/s/versions", THREE) == 42205
    assert api("GET /subjects/s/versions") == [1, 2]


def test_another_registrys_record_that_clears_a_subject_erases_only_deleted_versions(api):
    api("DELETE /subjects/s/versions/1")
    clearing = (b'{"keytype":"CLEAR_SUBJECT","subject":"s","magic":0}', b'{"subject":"s"}')

    assert Machine([*api.log, clearing])("GET /subjects/s/versions?deleted=true") == [2]
