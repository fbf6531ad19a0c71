"""Members, codes and wording that programs written for Confluent's registry rely on."""

import pytest

from odradek.io.web.registry.errors import RegistryError
from tests.io.web.registry.schema_kit import Machine, field, record

MONEY = record(field("cents"), name="Money")
ORDER = record(field("total", "Money"), name="Order")
TO_MONEY = [{"name": "Money", "subject": "money", "version": 1}]


@pytest.fixture
def api():
    machine = Machine()
    machine.add("money", MONEY)
    return machine


def test_a_subjects_own_config_is_completed_from_that_of_the_registry(api):
    api("PUT /config", compatibility="FULL", normalize=True, compatibilityPolicy="LENIENT", alias="x")
    api("PUT /config/s", compatibility="NONE", normalize=False)
    own = {"compatibilityLevel": "NONE", "normalize": False}

    assert api("GET /config/s?defaultToGlobal=true") == own | {"compatibilityPolicy": "LENIENT"}
    assert api("GET /config/s") == api("DELETE /config/s") == own


def test_a_change_of_a_config_answers_with_all_of_it(api):
    api("PUT /config", compatibilityGroup="g", compatibility="FULL")
    assert api("PUT /config", compatibilityGroup=None, normalize=True) == {"compatibility": "FULL", "normalize": True}


def test_modes_are_cleared_and_have_defaults(api):
    api("PUT /mode/:.c:s", mode="READONLY")
    assert api("DELETE /mode/:.c:?recursive=true") == api("DELETE /mode/:.c:?recursive=true") == {}
    api("PUT /mode", mode="READONLY")
    api("PUT /mode", mode=None)
    assert api("GET /mode") == api("GET /mode/:.__GLOBAL:") == {"mode": "READWRITE"}
    assert api.error("GET /mode/:.c:s") == 40409


def test_a_context_in_the_path_selects_subjects_unless_the_prefix_names_one(api):
    api.add(":.c:far", '"int"')
    assert api("GET /contexts/:.:/subjects") == api("GET /contexts/./subjects") == ["money"]
    assert api("GET /contexts/.c/subjects?subjectPrefix=:*:") == [":.c:far", "money"]


def test_schemas_are_found_by_the_prefix_of_an_alias(api):
    api("PUT /config/cash", alias="money")
    assert [(schema["subject"], schema["aliases"]) for schema in api("GET /schemas?aliases=true&subjectPrefix=ca")] == [
        ("money", ["cash"])
    ]
    assert "aliases" not in api("GET /schemas?aliases=true&subjectPrefix=mo")[0]


def test_an_id_says_whether_it_is_deleted_and_its_return_erases_the_deleted_version(api):
    assert api("GET /schemas/ids/1")["deleted"] is False
    api("DELETE /subjects/money")
    assert api("GET /schemas/ids/1")["deleted"] is True
    assert api.add("money", MONEY) == 1
    assert api.compacted()("GET /subjects/money/versions?deleted=true") == [2]


def test_a_deleted_version_that_a_reference_names_stays(api):
    api.add("order", ORDER, references=TO_MONEY)
    api("DELETE /subjects/order")
    api("DELETE /subjects/money")
    api.add("money", MONEY)
    assert api("GET /subjects/money/versions?deletedAsNegative=true&deletedOnly=true") == [-1, 2]


def test_a_normalized_avro_schema_is_found_with_its_references_written_out(api):
    api("POST /subjects/order/versions?normalize=true", ORDER, references=TO_MONEY)
    assert api("POST /subjects/order?normalize=true", record(field("total", MONEY), name="Order"))["id"] == 2


def test_version_minus_one_is_known_only_as_the_newest(api):
    api.add("money", record(name="Money"))
    api("PUT /config", compatibility="NONE")
    assert [api("POST /subjects/money/versions", MONEY, **more)["version"] for more in ({}, {"version": -1})] == [1, 3]


def test_an_incompatibility_names_the_old_schema_and_the_level(api):
    messages = api("POST /compatibility/subjects/money/versions?verbose=true", '"int"')["messages"]
    assert messages[1:] == [
        "{oldSchemaVersion: 1}",
        f"{{oldSchema: '{api('GET /schemas/ids/1/schema')}'}}",
        "{validateFields: 'false', compatibility: 'BACKWARD'}",
    ]
    with pytest.raises(RegistryError) as raised:
        api.add("money", '"int"')
    assert str(raised.value).endswith(f'for subject "money", details: [{", ".join(messages)}]')


def test_without_validation_of_new_schemas_avro_names_and_defaults_are_lax(api):
    lax = record(field("größe", default="x"), namespace="a-b")
    assert api.error("POST /subjects/s/versions", lax) == 42201
    api("PUT /config", validateNewSchemas=False)
    assert api.add("s", lax) == 2
    assert api.error("POST /subjects/t/versions", record(field("a-b"))) == 42201
    api("DELETE /config")
    assert api.add("s", lax) == api("POST /subjects/s", lax)["id"] == 2


def test_validate_fields_protects_reserved_names(api):
    reserving = {"properties": {"confluent:reserved": "old, gone"}}
    api("PUT /config", validateFields=True, compatibility="NONE")
    api.add("s", record(), metadata=reserving)
    assert api.error("POST /subjects/s/versions", record(field("gone"))) == 40901
    assert api.error("POST /subjects/s/versions", record(field("a")), metadata={}) == 40901
    assert api.error("POST /subjects/t/versions", {"properties": {"$$a": {}}}, schemaType="JSON") == 42201


@pytest.mark.parametrize(
    ("asked", "body", "start"),
    [
        ("GET /subjects/money/versions/a", {}, "The specified version 'a' is not a valid version id. Allowed values"),
        ("PUT /config", {"compatibility": "x"}, "Invalid compatibility level. Valid values are none, backward"),
        ("PUT /mode", {"mode": "x"}, "Invalid mode. Valid values are READWRITE"),
        ("PUT /mode", {"mode": "IMPORT"}, "Cannot import since found existing subjects"),
        ("PUT /config/__GLOBAL", {"normalize": True}, "The specified subject '__GLOBAL' is not a valid"),
        ("DELETE /subjects/money", {}, "One or more references exist to the schema {magic=1,keytype=SCHEMA,subject="),
        ("POST /subjects/money", {"schema": {"type": 5}, "schemaType": "JSON"}, "Invalid schema"),
    ],
)
def test_an_error_begins_with_confluents_words(api, asked, body, start):
    api.add("order", ORDER, references=TO_MONEY)
    with pytest.raises(RegistryError) as raised:
        api(asked, **body)
    assert str(raised.value).startswith(start)


def test_the_types_of_schemas_have_confluents_order(api):
    assert api("GET /schemas/types") == ["JSON", "PROTOBUF", "AVRO"]
