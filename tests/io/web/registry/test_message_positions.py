"""A record names its Protobuf type by position: each writer and each reader must count alike, also around maps."""

import json
import re
from base64 import b64decode, b64encode

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from odradek.io.web.registry.decoding import Decoder
from odradek.io.web.registry.formats.proto_parser import parse_proto
from odradek.io.web.registry.rules.records import writer_entry
from tests.io.web.registry.schema_kit import Machine, client_of

MAP, PAID, BACK = "map<string, string> tags = 1;", "message Paid { int32 cents = 1; }", "message Back { int32 n = 1; }"
RELEASED = """syntax = "proto3";

message Order {
  map<string, string> tags = 1;

  message Paid {
    int32 cents = 1;
  }
  message Back {
    int32 n = 1;
  }
}
"""
"""What the last release stored for `order(MAP, PAID, BACK)`, as a file and as a descriptor."""


def order(*members):
    return f'syntax = "proto3"; message Order {{ {" ".join(members)} }}'


def compiled(text):
    file = parse_proto(text, protoc_order=True)
    file.name = "order.proto"
    return b64encode(file.SerializeToString()).decode()


def add(api, subject, text, query=""):
    return api(f"POST /subjects/{subject}/versions{query}", text, schemaType="PROTOBUF")["id"]


def in_text(api, schema_id):
    return re.findall(r"(?m)^  message (\w+)", api(f"GET /schemas/ids/{schema_id}/schema"))


def in_descriptor(api, schema_id):
    file = FileDescriptorProto.FromString(b64decode(api(f"GET /schemas/ids/{schema_id}/schema?format=serialized")))
    return [nested.name for nested in file.message_type[0].nested_type]


def shown(api, schema_id, position):
    return Decoder(client_of(api)).decode(bytes([0, 0, 0, 0, schema_id, 4, 0, 2 * position, 8, 5])).value


def released(text=RELEASED, kind="PROTOBUF", announced=True):
    key = {"keytype": "SCHEMA", "subject": "old", "version": 1, "magic": 1}
    value = {"subject": "old", "version": 1, "id": 1, "schemaType": kind, "schema": text, "deleted": False}
    return Machine(
        [(writer_entry(7).key, b"{}")] * announced + [(json.dumps(key).encode(), json.dumps(value).encode())]
    )


@pytest.mark.parametrize("query", ["", "?normalize=true"])
@pytest.mark.parametrize("members", [(MAP, PAID, BACK), (PAID, MAP, BACK), (PAID, BACK, MAP)])
@pytest.mark.parametrize("counts_entries", [False, True], ids=["text", "descriptor"])
def test_each_reader_finds_the_type_that_the_writer_counted(counts_entries, members, query):
    api = Machine()
    counted = [member for member in members if counts_entries or member != MAP]
    schema_id = add(api, "s", compiled(order(*members)) if counts_entries else order(*members), query)

    for name, position in (("Paid", counted.index(PAID)), ("Back", counted.index(BACK))):
        assert in_text(api, schema_id)[position] == in_descriptor(api, schema_id)[position] == name
    assert shown(api, schema_id, counted.index(PAID)) == {"cents": 5}


@pytest.mark.parametrize("indexes", [b"", b"\x02\x02"], ids=["name", "name and position"])
def test_apicurios_records_name_their_type(indexes):
    api = Machine()
    add(api, "s", f'syntax = "proto3"; {BACK} {PAID}')

    decoded = Decoder(client_of(api)).decode(b"\0\0\0\0\x01" + b"\x06\x0a\x04Paid" + indexes + b"\x08\x05")

    assert decoded.value["cents"] == 5


def test_a_file_and_its_descriptor_are_one_version_only_if_they_count_alike():
    api = Machine()
    assert add(api, "a", order(PAID, MAP)) == add(api, "a", compiled(order(PAID, MAP)))
    assert add(api, "b", order(MAP, PAID)) != add(api, "b", compiled(order(MAP, PAID)))


def test_a_text_that_declares_an_entry_loses_it_when_it_is_normalized():
    api = Machine()
    declared = api(f"GET /schemas/ids/{add(api, 'a', compiled(order(MAP, PAID)))}/schema")
    assert in_text(api, add(api, "b", declared)) == ["TagsEntry", "Paid"]
    assert in_descriptor(api, add(api, "b", declared, "?normalize=true")) == ["Paid", "TagsEntry"]


def test_an_id_of_the_last_release_keeps_its_text_and_its_positions():
    api = released()
    api.log += [writer_entry(8, api.state.protoc_order), (writer_entry(7).key, None)]
    api = api.compacted()

    assert api("GET /schemas/ids/1/schema") == RELEASED
    assert in_descriptor(api, 1) == ["TagsEntry", "Paid", "Back"]
    assert shown(api, 1, 1) == {"cents": 5}
    assert {add(api, "old", schema) for schema in (order(MAP, PAID, BACK), compiled(order(MAP, PAID, BACK)))} == {1}
    assert add(api, "old", compiled(order(PAID, BACK, MAP))) == 2


def test_a_new_subject_does_not_inherit_the_positions_of_the_last_release():
    api = released()
    assert add(api, "new", RELEASED) == add(api, "newer", RELEASED) == 2
    api("DELETE /subjects/new/versions/1")
    assert in_descriptor(api.compacted(), 2) == ["Paid", "Back", "TagsEntry"]


def test_the_topic_of_confluents_registry_has_confluents_positions():
    assert in_descriptor(released(announced=False), 1) == ["Paid", "Back", "TagsEntry"]


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        ("AVRO", '{"type":"array","items":"int","name":"n"}'),
        ("PROTOBUF", 'syntax = "proto3";\n\nmessage A {\n  message B {\n    reserved 2;\n\n    A a = 1;\n  }\n}\n'),
    ],
)
def test_a_schema_whose_canonical_text_has_changed_keeps_its_id(kind, text):
    api = released(text, kind)
    assert api.add("old", text, schemaType=kind) == api.add("new", text, schemaType=kind) == 1
    assert Machine()("POST /subjects/s/versions", text, schemaType=kind)["schema"] != text
