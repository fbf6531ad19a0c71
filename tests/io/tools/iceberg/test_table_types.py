"""The table's schema rules the types of an Iceberg export, and follows compatible changes."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal

import pytest

from odradek.io.base.errors import Failed
from odradek.io.client.admin.topics import grow_topic
from odradek.io.tools.values.decoders import Decoders
from odradek.io.web.registry.columns import record_decoder
from odradek.io.web.registry.decoding import Decoder
from odradek.io.web.registry.encoding import Encoder
from tests.io.tools.values.connect_data import AMOUNT, debezium, envelope, struct
from tests.io.web.registry.schema_kit import Machine, client_of, field, record


@pytest.fixture
def by_schema(lake):
    """`by_schema(schema, *values)` registers a schema, writes values with it, and exports them. Text is Protobuf."""
    registry = Machine()

    def export(schema, *values, subject=f"{lake.topic}-value", strict=True):
        is_text = isinstance(schema, str)
        registry.add(subject, schema if is_text else json.dumps(schema), schemaType="PROTOBUF" if is_text else "AVRO")
        decoder = Decoder(client_of(registry))
        lake.write(*[Encoder(decoder).encode(subject, value) for value in values])
        lake.export(decoder=record_decoder(decoder), strict=strict)

    return export


@pytest.fixture
def avro(by_schema):
    """The same for a record with these types of fields. A union has the default null."""

    def export(fields, *values, **options):
        members = [
            field(name, kind, **{"default": None} if isinstance(kind, list) else {}) for name, kind in fields.items()
        ]
        by_schema(record(*members), *values, **options)

    return export


def test_a_second_engine_reads_nested_values_and_fields_that_came_later(lake):
    lake.write({"id": 2**62 + 1, "to": {"city": "Ulm"}, "items": [{"n": 1}], "later": None}, key=b"k")
    lake.export()
    wide = (
        b'{"id": 2, "to": {"zip": 7}, "items": [{"n": 2, "ok": true}], "later": 1.5, "big": 1234567890123456789012.5}'
    )
    lake.write(wide, None, headers=[(b"trace", b"t1")])
    lake.export()

    first, second, tombstone = lake.clickhouse(
        "select id, to, items, later, big, _key, _headers from TABLE order by _offset"
    )
    assert first == [2**62 + 1, {"city": "Ulm", "zip": None}, [{"n": 1, "ok": None}], None, None, "k", {}]
    assert second[:3] == [2, {"city": None, "zip": 7}, [{"n": 2, "ok": True}]]
    assert second[3:] == [Decimal("1.5"), Decimal("1234567890123456789012.5"), None, {"trace": "t1"}]
    assert tombstone[0] is None
    assert lake.column("_value")[1:] == [wide.decode(), None]
    assert lake.warnings == []


def test_a_value_that_does_not_fit_gets_a_second_column(lake):
    lake.write({"n": 1, "x": 0.5, "to": {"zip": 1}, "list": [1], "yes": True})
    lake.export()
    misfits = [{"n": 2.5}, {"n": "3"}, {"n": 2**63 + 1}, {"x": 2**53 + 1}, {"to": 4}, {"list": [2, 2.5]}, {"yes": 1}]
    lake.write(*misfits, {"n": 4.0, "x": 7, "to": {"zip": 2}, "list": [], "yes": False})
    lake.export()

    assert lake.column("n") == [1, *[None] * 7, 4]
    assert lake.column("x") == [0.5, *[None] * 7, 7.0]
    assert lake.column("to") == [{"zip": 1}, *[None] * 7, {"zip": 2}]
    assert lake.column("list")[6:] == [[2, None], None, []]
    assert lake.column("yes") == [True, *[None] * 7, False]
    assert list(map(json.loads, lake.column("_value")[1:-1])) == misfits
    second = {"n_double": [2.5, 4], "n_string": ["3"], "n_decimal": [2**63 + 1, 4], "x_long": [2**53 + 1]}
    second |= {"to_long": [4], "list_list": [[2, 2.5]], "yes_long": [1]}
    assert {name: list(filter(None, lake.column(name))) for name in second} == second
    assert [warning.split()[-1] for warning in lake.warnings] == list(second)


def test_one_misfit_among_many_records_is_found(lake):
    lake.write({"n": 0})
    lake.export()
    lake.write(*[{"n": 0.5 if n == 700 else n} for n in range(1, 1000)])
    lake.export()

    assert lake.column("n") == [None if n == 700 else n for n in range(1000)]
    assert lake.column("n_double")[699:702] == [699, 0.5, 701]
    assert len(lake.warnings) == 1


def test_strict_commits_nothing_of_a_file_with_a_misfit(lake):
    lake.write({"n": 1})
    lake.export(strict=True)
    lake.write({"n": 2, "new": 1}, {"n": 2.5})
    before = lake.table.metadata_location

    with pytest.raises(Failed, match=f"{lake.topic}:0@2 is not exact: the value: field n is NULL"):
        lake.export(strict=True)
    assert lake.table.metadata_location == before


def test_a_string_column_keeps_other_values_as_text_and_says_so(lake):
    lake.write({"note": "a", "any": 1}, {"any": "a"})
    lake.export()
    lake.write(b'{"note": 0.12345678901234567890123, "any": 2}', {"note": {"a": [1]}, "any": {"c": 1}})
    lake.export()

    assert lake.column("note") == ["a", None, "0.12345678901234567890123", '{"a":[1]}']
    assert lake.column("any") == ["1", "a", "2", '{"c":1}']
    assert lake.column("note_decimal")[2] == Decimal("0.12345678901234567890123")
    assert "field any has values that are not text" in lake.warnings[0]


def test_a_type_that_a_later_partition_needs_also_holds_the_earlier_ones(lake):
    grow_topic(lake.client, lake.topic, 2)
    lake.client.forget()
    lake.write({"n": 0.125}, {"n": 10**20 + 1}, partitions=2)

    assert lake.export(strict=True) == [2]
    assert sorted(lake.column("n")) == [Decimal("0.125"), 10**20 + 1]


def test_fields_keep_their_columns_whatever_their_names_and_after_a_rename(lake):
    lake.write({"ID": 1, "a.b": 2, "a": {"b": 3, "c.d": 4}, "_offset": 5, 'it\'s "x"': 6})
    lake.export()
    with lake.table.update_schema() as change:
        change.rename_column("ID", "order_id")
    lake.write({"id": 7, "ID": 8, "a": {"c.d": 9, "B": 10}})
    lake.export()

    names = ("order_id", "id", "a_b", "_offset_1", 'it\'s "x"')
    assert [lake.column(name) for name in names] == [[1, 8], [None, 7], [2, None], [5, None], [6, None]]
    assert lake.column("a") == [{"b": 3, "c_d": 4}, {"b": None, "c_d": 9}]
    assert lake.column("a_json") == [None, '{"c.d":9,"B":10}']


def test_a_table_that_the_user_has_created_gives_the_types(lake):
    import pyarrow as pa  # noqa: PLC0415

    lake.catalog.create_namespace("shop")
    types = {"total": pa.decimal128(9, 2), "at": pa.timestamp("us", "UTC"), "n": pa.int32(), "x": pa.float32()}
    lake.catalog.create_table(lake.table_name, pa.schema(types))
    lake.write({"total": 20, "at": "2026-01-02T04:00:00+01:00", "n": 1, "x": 0.1})
    lake.write({"total": 1.005, "at": "today", "n": 2**31, "x": 16777217})
    lake.write({"total": 1.5, "at": "2026-01-02T03:00:00.000001999Z"})
    lake.export()

    moment = datetime(2026, 1, 2, 3, tzinfo=UTC)
    assert lake.column("total") == [20, None, Decimal("1.5")]
    assert lake.column("at") == [moment, None, moment.replace(microsecond=1)]
    assert lake.column("n") == [1, None, None]
    assert lake.column("x") == [pytest.approx(0.1), None, None]
    assert len(lake.warnings) == 5
    assert "field at is rounded down to microseconds" in lake.warnings[0]


def test_the_table_follows_the_compatible_changes_of_a_schema(lake, avro):
    price = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
    moment = {"type": "long", "logicalType": "timestamp-millis"}
    fields = {"n": "int", "x": "float", "price": price, "at": moment, "parts": {"type": "map", "values": "int"}}
    value = {"n": 1, "x": 0.5, "price": "12.50", "at": "2026-01-02T03:00:00Z", "parts": {"a": 1}}
    avro(fields, value)
    assert [lake.type_of(name) for name in ("n", "x", "price", "at")] == [
        "int",
        "float",
        "decimal(9, 2)",
        "timestamptz",
    ]

    wider = {"n": "long", "x": "double", "parts": {"type": "map", "values": "long"}, "note": ["null", "string"]}
    avro(fields | wider, value | {"n": 2**60, "x": 0.1, "parts": {"a": 2**40}, "note": "hi"})

    assert lake.warnings == []
    assert lake.clickhouse("select n, x, price, toUnixTimestamp(at), parts, note from TABLE order by _offset") == [
        [1, Decimal("0.5"), Decimal("12.5"), 1767322800, {"a": 1}, None],
        [2**60, Decimal("0.1"), Decimal("12.5"), 1767322800, {"a": 2**40}, "hi"],
    ]


def test_a_change_that_only_the_registry_allows_gives_a_second_column(lake, avro):
    def fields(number, moment, data):
        lines = {"type": "array", "items": record(field("n", number), name="Line")}
        return {"n": number, "at": moment, "data": data, "lines": lines}

    avro(fields("int", "long", "bytes"), {"n": 1, "at": 5, "data": "YQ==", "lines": [{"n": 1}]})
    later = [{"n": n, "at": 0, "data": "YQ==", "lines": [{"n": n}]} for n in (2.0, 2.5)]
    avro(fields("double", {"type": "long", "logicalType": "timestamp-millis"}, "string"), *later)

    assert (lake.column("n"), lake.column("n_double")) == ([1, 2, None], [None, 2, 2.5])
    assert (lake.column("at"), lake.column("at_timestamptz")[1]) == ([5, None, None], datetime(1970, 1, 1, tzinfo=UTC))
    assert (lake.column("data"), lake.column("data_string")) == ([b"a", None, None], [None, "YQ==", "YQ=="])
    assert lake.column("lines")[2] == [{"n": None, "n_double": 2.5}]
    assert len(lake.warnings) == 4


def test_no_type_is_fixed_before_a_value_has_shown_it(lake):
    later = {"refunds": [{"cents": 250}], "shipping": {"cost": 9}, "any": {"a": 1}, "to": {"id": 2, "tags": [[1]]}}
    for value in ({"refunds": [], "shipping": {"cost": None}, "any": {}, "to": {"id": 1, "tags": [[]]}}, later):
        lake.write(value)
        lake.export(strict=True)

    assert {name: lake.column(name)[1] for name in later} == later
    assert ["has only been empty" in warning for warning in lake.warnings] == [True] * 4


@pytest.mark.parametrize("count", [150, 670])
def test_an_object_whose_keys_are_data_is_json(lake, count):
    lake.write({"stock": {"sku-0": 0}})
    lake.export()
    objects = [{f"sku-{number}": number} for number in range(1, count)]
    lake.write(*[{"stock": found, "new": found} for found in objects])
    lake.export()

    assert [list(map(json.loads, lake.column(name)[1:])) for name in ("stock_json", "new")] == [objects] * 2
    assert len(lake.warnings) == 1


def test_prepared_columns_are_found_in_any_case_and_one_without_a_field_is_reported(lake):
    import pyarrow as pa  # noqa: PLC0415

    lake.catalog.create_namespace("shop")
    types = {"orderid": pa.int64(), "total": pa.decimal128(10, 2), "stock": pa.map_(pa.string(), pa.int32())}
    types |= {"shipto": pa.struct({"typo": pa.string(), "zipcode": pa.int32()}), "unused": pa.struct({"a": pa.int32()})}
    lake.catalog.create_table(lake.table_name, pa.schema(types))
    value = {"orderId": 7, "total": "20.50", "stock": {"a": 1}, "shipTo": {"zipCode": 1}}
    lake.write(value)
    lake.export(strict=True)
    assert [warning.split()[2] for warning in lake.warnings] == ["unused", "shipTo.typo"]
    lake.table.update_schema().rename_column("total", "sum").commit()
    lake.write(value)
    lake.export(strict=True)

    row = {"orderid": 7, "sum": Decimal("20.50"), "stock": [("a", 1)], "shipto": {"typo": None, "zipcode": 1}}
    assert {name: lake.column(name) for name in row} == {name: [cell] * 2 for name, cell in row.items()}


def test_a_field_that_a_schema_renames_keeps_its_column(lake, by_schema):
    by_schema(record(field("name", "string")), {"name": "Ann"})
    by_schema(record(field("customer", "string", aliases=["name"])), {"customer": "Bo"})

    assert lake.column("customer") == ["Ann", "Bo"]
    assert lake.warnings == ["field name is now customer, and its column is customer"]


def test_protobuf_may_rename_fields_and_give_fields_to_an_empty_message(lake, by_schema):
    text = 'syntax = "proto3"; message M { int64 %s = 1; Gift gift = 2; } message Gift { %s }'
    by_schema(text % ("n", ""), {"n": 1, "gift": {}}, {"n": 2})
    by_schema(text % ("count", "int32 cents = 1;"), {"count": 3, "gift": {"cents": 5}})

    assert lake.column("count") == [1, 2, 3]
    assert lake.column("gift") == [{"_empty": None, "cents": None}, None, {"_empty": None, "cents": 5}]


def test_each_row_has_the_type_of_its_event_from_the_first_commit_on(lake, by_schema):
    for name in ("Opened", "Closed"):
        by_schema(record(field("account"), name=name), {"account": 1}, subject=name)

    assert (lake.column("_type"), lake.warnings) == (["Opened", "Closed"], [])


def test_a_record_whose_schema_is_not_available_stops_the_export(lake):
    lake.write(b"\0\0\0\0\7\2")
    for decoder in (None, record_decoder(Decoder(client_of(Machine())))):
        with pytest.raises(Failed, match="--registry, or accept such rows with --allow-undecoded"):
            lake.export(decoder=decoder)

    assert lake.export(allow_undecoded=True) == [1]


def test_a_value_beyond_its_declared_type_is_kept_in_a_second_column(lake, avro):
    price = {"type": "bytes", "logicalType": "decimal", "precision": 64, "scale": 2}
    avro({"price": price}, {"price": "9.50"}, {"price": 10**40}, strict=False)

    assert (lake.column("price"), lake.column("price_string")) == ([Decimal("9.5"), None], [None, f"{10**40}.00"])


def test_the_unusual_values_of_debezium_are_kept(lake):
    schema = struct(amount=AMOUNT, at=debezium("ZonedTimestamp", "string"), x="double")
    for scale, moment, x in ((-2, "1970-01-01T00:00:00Z", 1), (20, "infinity", "NaN")):
        lake.write(envelope(schema, amount={"scale": scale, "value": "AQ=="}, at=moment, x=x))
    lake.export(decoders=Decoders(value="connect"))

    assert lake.column("amount_decimal") == [100, Decimal("1e-20")]
    assert lake.column("at_string") == [None, "infinity"]
    assert [len(lake.table.scan(condition).to_arrow()) for condition in ("x is nan", "x = 1")] == [1, 1]


def test_decoders_give_the_types_of_key_and_value_and_cannot_change(lake):
    lake.write((2**40).to_bytes(8), key=(7).to_bytes(2))
    lake.export(decoders=Decoders("short", "long"))

    assert (lake.column("_key"), lake.column("_value")) == ([7], [2**40])
    with pytest.raises(Failed, match="was exported with --key-decoder short --value-decoder long"):
        lake.export()


def test_the_bounds_of_files_let_a_reader_skip_only_those_without_a_match(lake):
    for values in ([{"n": -5, "s": "a", "x": 1.5}, {"n": 3, "s": "é"}], [{"n": 9, "s": "b", "x": -2.5}]):
        lake.write(*values)
        lake.export()

    filters = {"n < 0": 1, "n >= 3": 2, "s > 'c'": 1, "x < 0": 1, "x is null": 1, "_offset = 2": 1, "n > 9": 0}
    filters |= {"_timestamp > '2020-01-01T00:00:00+00:00'": 2, "_timestamp < '2020-01-01T00:00:00+00:00'": 0}
    assert {text: len(list(lake.table.scan(text).plan_files())) for text in filters} == filters


def test_a_field_that_the_schema_has_lost_is_reported_once(lake, avro):
    avro({"n": "int", "gone": "int"}, {"n": 0, "gone": 7})
    for n in (1, 2):
        avro({"n": "int"}, {"n": n})

    assert lake.column("gone") == [7, None, None]
    assert lake.warnings == ["the column gone is NULL in new rows: their schema lacks its field"]


def test_the_records_in_a_map_fill_a_column_that_the_user_has_renamed(lake, avro):
    fields = {"parts": ["null", {"type": "map", "values": record(field("n"), name="Part")}]}
    avro(fields, {"parts": {"a": {"n": 1}}})
    with lake.table.update_schema() as change:
        change.rename_column("parts.value.n", "count")
    avro(fields, {"parts": {"b": {"n": 2}}}, {"parts": {}}, {"parts": None})

    assert lake.column("parts")[:3] == [[("a", {"count": 1})], [("b", {"count": 2})], []]
    assert not lake.column("parts")[3]


def test_bytes_do_not_enter_a_string_column_as_base64(lake, avro):
    avro({"data": "string"}, {"data": "text"})
    avro({"data": "bytes"}, {"data": "/w=="}, strict=False)

    assert lake.column("data") == ["text", None]
    assert lake.column("data_binary") == [None, b"\xff"]


def test_a_column_of_dates_takes_only_days_that_exist(lake):
    import pyarrow as pa  # noqa: PLC0415

    lake.catalog.create_namespace("shop")
    lake.catalog.create_table(lake.table_name, pa.schema({"day": pa.date32()}))
    lake.write({"day": "2026-02-28"}, {"day": "2026-02-30"})
    lake.export()

    assert lake.column("day") == [date(2026, 2, 28), None]
    assert lake.column("day_string") == [None, "2026-02-30"]


@pytest.mark.parametrize(("column", "is_nullable", "complaint"), [("n", False, "required"), ("_offset", True, "must")])
def test_a_table_with_a_column_that_cannot_hold_every_record_gets_no_rows(lake, column, is_nullable, complaint):
    import pyarrow as pa  # noqa: PLC0415

    lake.catalog.create_namespace("shop")
    lake.catalog.create_table(lake.table_name, pa.schema([pa.field(column, pa.bool_(), is_nullable)]))
    lake.write({"n": None})

    with pytest.raises(Failed, match=complaint):
        lake.export()
    assert lake.table.snapshots() == []


def test_an_object_in_a_second_column_can_gain_a_member(lake):
    for value in (1, {"a": 1}, {"a": 2, "b": 3, "c": []}):
        lake.write({"to": value})
        lake.export()

    assert lake.column("to_struct") == [None, {"a": 1, "b": None}, {"a": 2, "b": 3}]
