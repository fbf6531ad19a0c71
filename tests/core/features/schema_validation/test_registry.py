"""Subjects, contexts, GUIDs and record names, and the responses that are no verdict."""

import json
from random import Random
from uuid import UUID

import pytest

from odradek.core.config.schemas import RECORD_NAME, TOPIC_NAME, TOPIC_RECORD_NAME
from odradek.core.features.schema_validation.registry import (
    RegistryFailure,
    SchemaQuery,
    SubjectRule,
    look_up,
    record_names,
    schema_id_in,
)

PROTOBUF = """syntax = "proto3"; // message No {
package shop.v1; /* message Nor { */
message Order { string message = 1 [json_name = "}"]; oneof kind { int32 a = 2; } message Line {} }
message Refund {}"""

NAMES = [
    ("AVRO", '{"type": "record", "name": "Order", "namespace": "shop"}', ["shop.Order"]),
    ("AVRO", '{"type": "record", "name": "a.Order", "namespace": "shop"}', ["a.Order"]),
    ("AVRO", '"string"', ["string"]),
    ("AVRO", '["null", "string"]', []),
    ("JSON", '{"title": "Order", "type": "object"}', ["Order"]),
    ("JSON", '{"type": "object"}', []),
    ("PROTOBUF", PROTOBUF, ["shop.v1.Order", "shop.v1.Order.Line", "shop.v1.Refund"]),
]


@pytest.mark.parametrize(("kind", "text", "names"), NAMES)
def test_the_record_names_of_a_schema(kind, text, names):
    assert record_names(kind, text) == names


def test_a_damaged_schema_gives_only_names_from_its_text():
    rng = Random(1)
    for kind, text, _ in NAMES * 100:
        at = rng.randrange(len(text))
        damaged = text[:at] + rng.choice(["{", "}", '"', "/*", "[" * 50, ""]) + text[at + rng.randrange(9) :]

        assert all(part in damaged for name in record_names(kind, damaged) for part in name.split("."))


def test_every_id_and_guid_is_read_back_and_a_cut_one_is_no_id():
    rng = Random(2)
    for _ in range(100):
        number, guid = rng.randrange(2**31), UUID(bytes=rng.randbytes(16))
        for data, expected in ((b"\0" + number.to_bytes(4, "big"), number), (b"\1" + guid.bytes, str(guid))):
            assert schema_id_in(data) == expected
            assert schema_id_in(data[: rng.randrange(len(data))]) is None


SUBJECTS = {TOPIC_NAME: "t-value", RECORD_NAME: "shop.Order", TOPIC_RECORD_NAME: "t-shop.Order"}
OF_APICURIO = {
    "team:t-value": TOPIC_NAME,
    "shop:Order": RECORD_NAME,
    "team:Order": RECORD_NAME,
    "shop:t-Order": TOPIC_RECORD_NAME,
}


@pytest.mark.parametrize("strategy", SUBJECTS)
@pytest.mark.parametrize(
    "subject", [*SUBJECTS.values(), *OF_APICURIO, "t-shop.Other", "team:u-value", "Order", ":.other:t-value"]
)
def test_each_strategy_accepts_only_its_own_subject(strategy, subject):
    """The registry has the routes of Karapace."""
    documents = {"/schemas/ids/7/versions": [{"subject": subject}], "/schemas/ids/7": {"schema": NAMES[0][1]}}
    query = SchemaQuery(SubjectRule("t", "value", strategy, ""), 7)

    rejection = look_up(
        query, lambda path: (200, json.dumps(documents[path]).encode()) if path in documents else (404, b"{}")
    )

    expected = SUBJECTS[strategy]
    fits = subject == expected or OF_APICURIO.get(subject) == strategy
    assert rejection == ("" if fits else f"schema id 7 is not registered under the subject {expected}")


def test_with_acls_a_rejection_does_not_reveal_the_record_name_of_another_team():
    documents = {"/schemas/ids/7/subjects": ["other-value"], "/schemas/ids/7": {"schema": NAMES[0][1]}}
    query = SchemaQuery(SubjectRule("t", "value", TOPIC_RECORD_NAME, ""), 7)

    rejection = look_up(query, lambda path: (200, json.dumps(documents[path]).encode()), has_acls=True)

    assert rejection == "schema id 7 is not registered under the subject t-<its record name>"


@pytest.mark.parametrize(
    "response",
    [
        (404, b"<html>"),
        (404, b'{"error_code": 404}'),
        (200, b"{}"),
        (200, b'["t-val'),
        (302, b""),
        (401, b"[]"),
    ],
)
def test_an_unclear_response_is_a_failure_and_no_rejection(response):
    with pytest.raises(RegistryFailure):
        look_up(SchemaQuery(SubjectRule("t", "value", TOPIC_NAME, ""), 7), lambda path: response)
