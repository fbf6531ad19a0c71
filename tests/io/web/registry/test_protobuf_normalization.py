"""The normal form of Protobuf is that of Confluent's registry, and what release 0.3.0 stored keeps its ids."""

import json
from base64 import b64decode

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from odradek.io.web.registry.formats.proto_parser import parse_proto
from tests.io.web.registry.schema_kit import Machine, parsed

PROTO3 = 'syntax = "proto3"; '
ALIASES = "enum E {{ option allow_alias = true; {} = 0; {} = 0; }}"
ENTRY = "message {} {{ option map_entry = true; string key = 1; string value = 2; }}"
DYNAMIC_MAP = f"repeated tagsEntry tags = 1; {ENTRY.format('tagsEntry')}"
META = 'import "confluent/meta.proto"; '

UNTIDY = r"""
syntax = "proto2"; package shop;
import "google/protobuf/descriptor.proto"; import "confluent/meta.proto"; import "confluent/meta.proto";
message Order {
  message Limit { optional double low = 1; repeated string notes = 2; }
  extensions 200 to 300, 100;
  extend Order { optional int32 late = 201; }
  extend Order { optional int32 early = 200; }
  optional string note = 2 [json_name = "note", (limit).notes = 'a\a', default = "x", (shop.limit).low = 0.000250];
  map<int32, Limit> limits = 1 [(confluent.field_meta) = { tags: "B" doc: "d" tags: ["A"] params: [] }];
  reserved "gone"; reserved 9, 4 to 4;
}
enum State { reserved 7; OPEN = 2; NEW = 0x1; }
extend google.protobuf.FieldOptions { optional Order.Limit limit = 5000; }
service Shop { rpc Get (Order) returns (Order) { option deprecated = true; } }
"""
NORMAL = r"""package shop;

import "confluent/meta.proto";
import "google/protobuf/descriptor.proto";

message Order {
  reserved 4;
  reserved 9;
  reserved "gone";

  map<int32, .shop.Order.Limit> limits = 1 [(confluent.field_meta) = {
    doc: "d",
    tags: [
      "B",
      "A"
    ]
  }];
  optional string note = 2 [
    default = "x",
    json_name = "note",
    (shop.limit) = {
      low: 0.00025,
      notes: "a\a"
    }
  ];

  extensions 100;
  extensions 200 to 300;

  extend .shop.Order {
    optional int32 early = 200;
    optional int32 late = 201;
  }

  message Limit {
    optional double low = 1;
    repeated string notes = 2;
  }
}
enum State {
  reserved 7;
  NEW = 1;
  OPEN = 2;
}

extend .google.protobuf.FieldOptions {
  optional .shop.Order.Limit limit = 5000;
}

service Shop {
  rpc Get (.shop.Order) returns (.shop.Order) {
    option deprecated = true;
  };
}
"""


def request(api, target, text):
    return api(f"POST /subjects/{target}", text, schemaType="PROTOBUF")


def with_versions(*texts):
    """A registry whose subject `old` has these texts, with the ids 1, 2 and so on."""
    log = []
    for number, text in enumerate(texts, 1):
        key = {"keytype": "SCHEMA", "subject": "old", "version": number, "magic": 1}
        value = {"subject": "old", "version": number, "id": number, "schemaType": "PROTOBUF", "schema": text}
        log.append((json.dumps(key).encode(), json.dumps(value).encode()))
    return Machine(log)


def test_the_normal_form_has_confluents_order_and_layout():
    assert parsed("PROTOBUF", UNTIDY).normalized() == parsed("PROTOBUF", NORMAL).normalized() == NORMAL


@pytest.mark.parametrize("stored_with", ["", "?normalize=true"])
@pytest.mark.parametrize(
    ("first", "second"),
    [
        (PROTO3 + ALIASES.format("ALSO", "ZERO"), PROTO3 + ALIASES.format("ZERO", "ALSO")),
        ("enum E { B = 2; A = 1; }", 'syntax = "proto2"; enum E { A = 1; B = 2; }'),
        (PROTO3 + "message M { map<string, string> tags = 1; }", PROTO3 + f"message M {{ {DYNAMIC_MAP} }}"),
        (
            PROTO3 + "message M { map<string, string> a = 1; map<string, string> b = 2; }",
            PROTO3 + f"message M {{ repeated Pair a = 1; repeated Pair b = 2; }} {ENTRY.format('Pair')}",
        ),
        ("message M { extensions 9; extensions 5; }", "message M { extensions 5, 9; }"),
        (
            "message M { optional float f = 1 [default = 1.50]; }",
            "message M { optional float f = 1 [default = 15e-1]; }",
        ),
        ("option (unknown) = { b: 'x', a: 0x10 c: 1.0f };", 'option (unknown) = { a: [16] b: "x" c: 1 };'),
        ("message M { optional bytes b = 1 [default = ab]; }", 'message M { optional bytes b = 1 [default = "ab"]; }'),
        (META + META + "message M {}", META + "message M {}"),
    ],
    ids=["aliases", "enum", "entry name", "shared entry", "ranges", "number", "option", "bytes", "imports"],
)
def test_spellings_that_confluent_normalizes_alike_are_one_version(first, second, stored_with):
    for stored, wanted in ((first, second), (second, first)):
        api = Machine()
        request(api, f"s/versions{stored_with}", stored)
        assert request(api, "s?normalize=true", wanted)["id"] == 1


def test_an_entry_that_no_map_can_stand_for_stays_a_message():
    text = PROTO3 + f"message M {{ Pair single = 1; {ENTRY.format('Pair')} }}"
    assert ".M.Pair single = 1;" in parsed("PROTOBUF", text).normalized()


def test_a_normalized_enum_with_a_negative_value_can_be_loaded():
    normalized = parsed("PROTOBUF", PROTO3 + "enum E { NONE = 0; LOW = -1; } message M { E e = 1; }").normalized()
    schema = parsed("PROTOBUF", normalized)

    assert normalized.index("LOW") < normalized.index("NONE")
    assert schema.message_class([0])().e == 0
    assert FileDescriptorProto.FromString(b64decode(schema.formatted("serialized"))).enum_type[0].value[0].number == 0


def test_the_stored_text_keeps_what_confluent_needs_to_recognize_the_file():
    text = parsed(
        "PROTOBUF", PROTO3 + 'message M { reserved "a", "b"; reserved 4, 5; int32 x_y = 1 [json_name = "xY"]; }'
    ).text
    assert 'reserved "a", "b";\n  reserved 4, 5;\n\n  int32 x_y = 1 [json_name = "xY"];' in text


@pytest.mark.parametrize(
    ("query", "sent", "stored"),
    [
        (
            "?normalize=true",
            "enum E { B = 2; A = 1; }",
            'syntax = "proto2";\n\nenum E {\n  B = 2;\n  A = 1;\n}\n',
        ),
        (
            "?normalize=true",
            PROTO3 + 'message M { int32 a = 1 [(confluent.field_meta).tags = "PII"]; }',
            'syntax = "proto3";\n\nimport "confluent/meta.proto";\n\n'
            'message M {\n  int32 a = 1 [(confluent.field_meta) = { tags: "PII" }];\n}\n',
        ),
        (
            "",
            PROTO3 + 'message M { reserved 4, 5; int32 a = 1 [json_name = "a"]; }',
            'syntax = "proto3";\n\nmessage M {\n  reserved 4;\n  reserved 5;\n\n  int32 a = 1;\n}\n',
        ),
    ],
)
def test_a_schema_of_release_0_3_keeps_its_id_in_every_subject(query, sent, stored):
    api = with_versions(stored)

    assert {request(api, f"old{how}", text)["id"] for text in (sent, stored) for how in (query, "?normalize=true")} == {
        1
    }
    assert request(api, f"old/versions{query}", sent)["id"] == request(api, f"new/versions{query}", sent)["id"] == 1
    assert api("GET /schemas/ids/1/schema") == stored


def test_versions_that_only_the_new_normal_form_makes_equal_keep_their_own_ids():
    texts = [PROTO3 + ALIASES.format("ZERO", "ALSO"), PROTO3 + ALIASES.format("ALSO", "ZERO")]
    api = with_versions(*texts)

    assert [request(api, "old?normalize=true", text)["id"] for text in texts] == [1, 2]


def test_a_new_subject_does_not_inherit_an_entry_that_release_0_3_failed_to_fold():
    text = PROTO3 + f"message M {{ {DYNAMIC_MAP} message Inner {{}} }}"
    api = with_versions(parsed("PROTOBUF", text).level_3_text(normalize=True))

    assert request(api, "old?normalize=true", text)["id"] == 1
    assert "tagsEntry" not in request(api, "new/versions?normalize=true", text)["schema"]


def test_optional_fields_get_oneofs_with_different_names():
    message = parse_proto(PROTO3 + "message M { optional int32 a = 1; optional int32 _a = 2; }").message_type[0]
    assert [oneof.name for oneof in message.oneof_decl] == ["X_a", "XX_a"]
