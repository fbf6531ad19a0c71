"""A schema decides the columns of SQL, by its format's own identity of a field and type of an event."""

from decimal import Decimal

import pytest

from tests.io.web.registry.schema_kit import field, record

FILES = "read_parquet('{}/*.parquet', union_by_name = true)"


def test_a_decimal_that_declares_more_digits_than_sql_has_is_a_number(scene, odradek):
    scene.register(record(field("price", {"type": "bytes", "logicalType": "decimal", "precision": 64, "scale": 2})))
    odradek.ok("produce", scene.topic, "--encode", stdin=b'{"price": 9.50}\n{"price": 100}\n')
    assert scene.rows("select max(price), min(price) from TOPIC", "--strict") == [(100, Decimal("9.5"))]

    odradek.ok("produce", scene.topic, "--encode", stdin=b'{"price": 1e36}\n')
    assert "field price is NULL, because it needs more than 38 digits" in scene.sql("select max(price) from TOPIC").err


@pytest.mark.parametrize("kind", ["AVRO", "PROTOBUF", "JSON"])
def test_a_second_type_of_event_gives_all_rows_their_type_also_in_an_export(scene, odradek, tmp_path, kind):
    for name in ("Opened", "Closed"):
        schema, data = {
            "AVRO": (record(field("account"), name=name), b"\2"),
            "PROTOBUF": (f'syntax = "proto3"; message {name} {{ int32 account = 1; }}', b"\0\x08\x81\1"),
            "JSON": ({"title": name, "type": "object"}, b'{"account":1}'),
        }[kind]
        scene.write(scene.register(schema, kind, f"{scene.topic}-{name}") + data)
        odradek.ok("export", scene.topic, tmp_path / "lake")
        assert ("_type" in scene.sql("from TOPIC").objects[0]) == (name == "Closed")

    for source in ("TOPIC", FILES.format(tmp_path / "lake")):
        assert scene.rows(f"select _type from {source} order by _offset", "--strict") == [("Opened",), ("Closed",)]


def test_old_records_have_their_type_when_a_union_gains_a_second_record(scene):
    opened, closed = (record(field("account"), name=name) for name in ("Opened", "Closed"))
    scene.write(scene.register(record(field("event", ["null", opened]))) + b"\2\2")
    scene.write(scene.register(record(field("event", ["null", opened, closed]))) + b"\4\2")

    assert scene.rows("select event._type from TOPIC") == [("Opened",), ("Closed",)]


def test_an_export_warns_once_when_a_nested_union_gains_a_second_record(scene, odradek, tmp_path):
    opened, closed = (record(field("account"), name=name) for name in ("Opened", "Closed"))
    warnings = []
    for branches in ([opened], [opened, closed], [opened, closed]):
        scene.write(scene.register(record(field("event", ["null", *branches]))) + b"\2\2")
        warnings.append(odradek.ok("export", scene.topic, tmp_path / "lake").err)

    assert ["event._type is NULL in the earlier files" in text for text in warnings] == [False, True, False]
    query = f"select event._type from {FILES.format(tmp_path / 'lake')} order by _offset"
    assert scene.rows(query) == [(None,), ("Opened",), ("Opened",)]


def test_a_field_of_protobuf_is_known_by_its_number_and_an_extension_has_a_column(scene):
    text = 'syntax = "proto2"; message M { optional int32 %s = 1; extensions 2; } extend M { optional int32 tip = 2; }'
    for name in ("old", "new"):
        scene.write(scene.register(text % name, "PROTOBUF") + b"\0\x08\7\x10\5")

    assert scene.rows('select "old", "new", tip from TOPIC', "--strict") == [(7, 7, 5), (None, 7, 5)]


def test_a_json_schema_gives_the_types_of_optional_and_referenced_fields(scene):
    members = {"a": {"type": ["null", "number"]}, "b": {"oneOf": [{"type": "null"}, {"$ref": "#/$defs/b"}]}}
    schema = {"properties": members | {"next": {"$ref": "#"}}, "$defs": {"b": {"type": "boolean"}}}
    scene.write(scene.register(schema, "JSON") + b'{"a":1}')

    assert scene.rows("select typeof(a), typeof(b) from TOPIC") == [("DOUBLE", "BOOLEAN")]


def test_a_whole_number_may_be_written_as_a_fraction(scene, odradek):
    scene.register(record(field("n", "long"), field("either", ["long", "double"], default=0)))
    odradek.ok("produce", scene.topic, "--encode", stdin=b'{"n": 9007199254740993.0, "either": 1.0}\n{"n": 1e3}\n')

    printed = odradek.ok("consume", scene.topic, "-e", "--decode").lines
    assert printed == ['{"n": 9007199254740993, "either": 1.0}', '{"n": 1000, "either": 0}']
    for number in (b"1.5", b"1.00000000000000000001", b"1e999999"):
        assert "is not of the type long" in odradek("produce", scene.topic, "--encode", stdin=b'{"n": %b}' % number).err


def test_each_row_keeps_its_type_of_event_when_its_file_is_written_again(scene, odradek, tmp_path):
    for names, kind in ((("Opened", "Closed"), "boolean"), (("Moved",), "int")):
        for name in names:
            scene.write(scene.register(record(field("x", kind), name=name), "AVRO", f"{scene.topic}-{name}") + b"\0")
        last = odradek.ok("export", scene.topic, tmp_path / "lake")

    assert "written again" in last.err
    rows = scene.rows(f"select _type, x from {FILES.format(tmp_path / 'lake')} order by _offset")
    assert rows == [("Opened", "false"), ("Closed", "false"), ("Moved", "0")]
