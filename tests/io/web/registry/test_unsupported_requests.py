"""A part of a request that the registry does not apply is rejected, and never dropped silently."""

import json

import pytest

from odradek.io.web.registry.errors import RegistryError
from tests.io.web.registry.schema_kit import Machine, field, numbered, record

REGISTER = "POST /subjects/s/versions"
TAG = {"schemaEntity": {"entityPath": "R.f1", "entityType": "sr_field"}, "tags": ["PII"]}


def avro(tags, *more):
    return record(field("ssn", "string", **{"confluent:tags": tags}), *(field(name, default=0) for name in more))


def json_schema(tags, *more):
    properties = {"ssn": {"type": "string", "confluent:tags": tags}} | {name: {} for name in more}
    return {"type": "object", "properties": properties, "additionalProperties": False}


def protobuf(tags, *more):
    others = "".join(f"int32 {name} = 2;" for name in more)
    option = f"(confluent.field_meta) = {{ tags: {json.dumps(tags)} }}"
    return f'syntax = "proto3"; message R {{ string ssn = 1 [{option}]; {others} }}'


@pytest.mark.parametrize(("kind", "schema"), [("AVRO", avro), ("JSON", json_schema), ("PROTOBUF", protobuf)])
def test_propagating_tags_needs_a_schema_that_has_them(kind, schema):
    api, fields = Machine(), {"schemaType": kind, "propagateSchemaTags": True}
    api.add("s", schema([]), **fields)
    api.add("s", schema(["PII"]), **fields)

    for untagged in (schema([]), schema([], "age"), schema(["OTHER"], "age")):
        with pytest.raises(RegistryError, match=r"Version 2 has the tag 'PII' on .*ssn"):
            api(REGISTER, untagged, **fields)
    assert "PII" in api(REGISTER, schema(["OTHER", "PII"], "age"), **fields)["schema"]
    assert api("GET /subjects/s/versions") == [1, 2, 3]


@pytest.mark.parametrize(
    ("request_line", "fields", "code"),
    [
        (REGISTER, {"schemaTagsToAdd": [TAG]}, 42205),
        (REGISTER, {"schemaTagsToRemove": [TAG]}, 42205),
        ("POST /subjects/s", {"schemaTagsToAdd": [TAG]}, 42205),
        ("POST /compatibility/subjects/s/versions", {"schemaTagsToAdd": [TAG]}, 42205),
        ("POST /subjects/s/versions/1/tags", {"tagsToAdd": [TAG]}, 501),
        ("GET /subjects/s/versions/1?findTags=*", {}, 42205),
        ("GET /schemas/ids/1?findTags=PII", {}, 42205),
        (REGISTER, {"rule_set": {}}, 400),
        (REGISTER, {"reference": []}, 400),
        (REGISTER, {"metadata": {"propertis": {}}}, 400),
        (REGISTER, {"ruleSet": {"domainRule": []}}, 400),
        (REGISTER, {"ruleSet": {"domainRules": [{"name": "n", "type": "ENCRYPT", "Tags": ["PII"]}]}}, 400),
        (REGISTER, {"schema": "", "references": [{"name": "R", "subject": "s", "version": 1}]}, 42201),
        ("PUT /config", {"normalize": True, "compatibilty": "NONE"}, 400),
        ("PUT /config/s", {"level": "NONE"}, 400),
        ("POST /associations", {}, 501),
        ("POST /associations:batchMutate", {}, 501),
        ("DELETE /associations/resources/r", {}, 501),
    ],
)
def test_what_would_be_dropped_is_rejected(request_line, fields, code):
    api = Machine()
    api.add("s", numbered(1).text)

    assert api.error(request_line, **{"schema": numbered(2).text} | fields) == code


def test_a_response_can_be_sent_back_with_empty_and_foreign_fields():
    api = Machine()
    api.add("s", numbered(1).text)
    fields = api("GET /subjects/s/versions/1") | {"schemaTagsToAdd": [], "schemaTags": [], "comment": "x"}

    assert api(REGISTER, **fields)["id"] == 1


@pytest.mark.parametrize("path", ["subjects/s", "resources/id", "resources/-/orders?resourceType=topic"])
def test_each_list_of_associations_is_empty(path):
    assert Machine()(f"GET /associations/{path}") == []
