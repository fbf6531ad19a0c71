"""The table's schema rules the types of an Iceberg export, and follows compatible changes."""

import json
from datetime import UTC, datetime
from decimal import Decimal

import pytest

from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.admin.topics import grow_topic
from odradek.io.tools.values.decoders import Decoders
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.columns import record_decoder
from odradek.io.web.registry.decoding import Decoder
from odradek.io.web.registry.encoding import Encoder
from odradek.io.web.registry.service import SchemaRegistry
from odradek.io.web.registry.source import Source

pytestmark = pytest.mark.extended


@pytest.fixture
def avro(lake, cli_broker):
    """`avro(fields, *values)` registers a schema, writes values with it, and exports them."""
    with SchemaRegistry(lambda: Client(cli_broker.bootstrap_servers)) as registry:

        def export(fields, *values):
            schemas = RegistryClient(registry.url)
            members = [
                {"name": name, "type": kind, "default": None}
                if isinstance(kind, list)
                else {"name": name, "type": kind}
                for name, kind in fields.items()
            ]
            schema = json.dumps({"type": "record", "name": "Order", "fields": members})
            schemas.register(f"{lake.topic}-value", Source("AVRO", schema))
            lake.write(*[Encoder(Decoder(schemas)).encode(f"{lake.topic}-value", value) for value in values])
            lake.export(decoder=record_decoder(Decoder(schemas)))

        yield export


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


def test_a_value_that_does_not_fit_is_null_and_counted_and_stays_in_value(lake):
    lake.write({"n": 1, "x": 0.5, "to": {"zip": 1}, "list": [1], "yes": True})
    lake.export()
    misfits = [{"n": 2.5}, {"n": "3"}, {"n": 2**63}, {"x": 2**53 + 1}, {"to": 4}, {"list": [2, 2.5]}, {"yes": 1}]
    lake.write(*misfits, {"n": 4.0, "x": 7, "to": {"zip": 2}, "list": [], "yes": False})
    lake.export()

    assert lake.column("n") == [1, *[None] * 7, 4]
    assert lake.column("x") == [0.5, *[None] * 7, 7.0]
    assert lake.column("to") == [{"zip": 1}, *[None] * 7, {"zip": 2}]
    assert lake.column("list")[6:] == [[2, None], None, []]
    assert lake.column("yes") == [True, *[None] * 7, False]
    assert list(map(json.loads, lake.column("_value")[1:-1])) == misfits
    assert [int(warning.split()[0]) for warning in lake.warnings] == [3, 1, 1, 1, 1]
    assert f"({lake.topic}:0@1, {lake.topic}:0@2, {lake.topic}:0@3): the value: field n is NULL" in lake.warnings[0]


def test_one_misfit_among_many_records_is_found(lake):
    lake.write({"n": 0})
    lake.export()
    lake.write(*[{"n": 0.5 if n == 700 else n} for n in range(1, 1000)])
    lake.export()

    assert lake.column("n") == [None if n == 700 else n for n in range(1000)]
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
    lake.write({"note": "a", "any": {}})
    lake.export()
    lake.write(b'{"note": 0.12345678901234567890123, "any": "b"}', {"note": {"a": [1]}, "any": {"c": 1}})
    lake.export()

    assert lake.column("note") == ["a", "0.12345678901234567890123", '{"a":[1]}']
    assert lake.column("any") == ["{}", '"b"', '{"c":1}']
    assert "field note has values that are not text" in lake.warnings[-1]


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
    assert ["field a.B has no column" in warning for warning in lake.warnings] == [True]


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
    assert "field at is rounded down to microseconds" in lake.warnings[-1]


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


def test_a_change_that_only_the_registry_allows_does_not_stop_the_export(lake, avro):
    avro({"n": "long"}, {"n": 1})
    avro({"n": "double"}, {"n": 2.0}, {"n": 2.5})

    assert lake.column("n") == [1, 2, None]
    assert ["field n is NULL" in warning for warning in lake.warnings] == [True]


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
