"""SQL and the export on untidy records: a column has the record's value, or a warning counts and names what it
lacks."""

from contextlib import closing
from decimal import Decimal

import duckdb
import pytest

from odradek.io.client.errors import ClientError
from odradek.io.tools.sql import arrays, engine, scan
from odradek.io.tools.sql.export import Export
from odradek.io.tools.values import shapes
from tests.io.web.console.console_scene import record as message
from tests.io.web.console.console_scene import topic
from tests.io.web.registry.schema_kit import field, record

BIG = 1712238412889623553
FILES = "read_parquet('{}/*.parquet', union_by_name = true)"
SALE = """syntax = "proto3"; import "confluent/type/decimal.proto"; import "google/type/date.proto";
message Sale { confluent.type.Decimal total = 1; google.type.Date day = 2; }"""


def x(text):
    return b'{"x":%b}' % str(text).encode()


@pytest.mark.parametrize(
    ("numbers", "kind"),
    [
        ([BIG, BIG + 1, "1.5"], "DECIMAL(38,1)"),
        (["0.125", 1, BIG], "DECIMAL(38,3)"),
        ([-1, 2**63, 23958446825181076828], "DECIMAL(38,0)"),
        (["99999999999999.99", "0.1"], "DECIMAL(38,2)"),
        ([BIG, -(2**63)], "BIGINT"),
        ([1, "0.30000000000000004", "1e300"], "DOUBLE"),
    ],
)
def test_numbers_keep_their_digits_in_a_query_and_in_an_export(scene, odradek, tmp_path, numbers, kind):
    for number in numbers:
        scene.write(x(number))
        odradek.ok("export", scene.topic, tmp_path / "lake", "--strict")

    for source in ("TOPIC", FILES.format(tmp_path / "lake")):
        rows = scene.rows(f"select x, typeof(x) from {source} order by _offset", "--strict", "--sample", 1)
        assert rows == [(Decimal(number), kind) for number in numbers]


def test_numbers_that_no_type_holds_together_are_counted_where_their_column_is_used(scene):
    scene.write(x(BIG), x("1e300"), x(BIG + 1))

    assert (
        f"2 records lost information ({scene.topic}:0@0, {scene.topic}:0@2): the value: field x is rounded"
        in scene.sql("from TOPIC").err
    )
    assert scene.sql("select x from TOPIC", "--strict").code == 1
    assert scene.sql("select t from TOPIC t", "--strict").code == 1
    assert scene.rows("select count(*) from TOPIC", "--strict") == [(3,)]


def test_a_number_in_a_field_of_text_hides_no_text(scene):
    scene.write({"x": "paid"}, {"x": "1001"}, {"x": 0}, b'\xef\xbb\xbf{"x":"paid"}')

    result = scene.sql("select count(*) as n from TOPIC where x like 'pa%' or x = '1001'")

    assert result.objects == [{"n": 3}]
    assert f"field x of {scene.topic} has values of different types, so it is text" in result.err


def test_a_field_without_a_column_and_a_repeated_header_are_counted(scene, monkeypatch):
    monkeypatch.setattr(shapes, "FIELDS_MAX", 3)
    scene.write({f"f{n}": n for n in range(4)}, headers=[(b"h", b"1"), (b"h", b"2")])

    assert "a field has no column" in scene.sql("from TOPIC").err
    assert "a header's name is repeated" in scene.sql("select _headers from TOPIC").err
    assert scene.sql("select f1 from TOPIC").err == ""


def test_a_rare_field_is_searched_for_and_a_search_that_ends_early_says_so(scene):
    scene.write(*[{"i": i} | ({"error": {"code": 7}} if i == 5 else {}) for i in range(10)])

    assert scene.rows("select i from TOPIC where error.code = 7", "--sample", 2) == [(5,)]
    assert "--sample" not in scene.sql("select eror from TOPIC").err
    with closing(engine.Session(scene.client, search=1)) as session, pytest.raises(engine.QueryError, match="--sample"):
        list(session.run(session.statements(f"select eror from {scene.topic}")[0]))


@pytest.mark.parametrize("before", ["", "begin;"])
def test_a_statement_that_writes_does_not_round_what_the_sample_missed(scene, tmp_path, before):
    scene.write(x(1), x("0.5"), x(1))
    script = f"{before} copy (select sum(x) from TOPIC) to '{tmp_path}/sum.csv'; create table t as from TOPIC;"

    assert scene.rows(f"{script} select sum(x), count(*) from t", "--sample", 2) == [(Decimal("2.5"), 3)]
    assert (tmp_path / "sum.csv").read_text().split()[1] == "2.5"


@pytest.mark.parametrize("strict", [False, True])
def test_a_type_that_appears_after_the_first_rows_is_counted_or_with_strict_found_first(scene, monkeypatch, strict):
    scene.write(*[x(1)] * 20_000)
    scene.write(x("0.5"), x("0.5"), x(1))
    monkeypatch.setattr(arrays, "RUN_BYTES_MAX", 100_000)
    with closing(engine.Session(scene.client, sample=2, strict=strict, settings={"threads": 1})) as session:
        session.database.execute("set streaming_buffer_size = '1KB'")
        pages = session.run(session.statements(f"select x from {scene.topic}")[0])
        cells = [cell for page in pages for (cell,) in page.cells]

        assert (cells[-2] == "0.5") == strict
        assert [warning.partition(":0@20000")[0] for warning in session.losses()] == [
            f"2 records lost information ({scene.topic}"
        ] * (not strict)


def test_records_behind_an_open_transaction_are_counted(scene, odradek, transact, tmp_path):
    scene.write(x(1))
    transact(x(2), end=None)
    scene.write(x(3))
    warning = f"2 offsets were not read, from an open transaction on ({scene.topic}:0@1)"

    queried = scene.sql("from TOPIC")
    assert (queried.code, len(queried.lines), warning in queried.err) == (1, 1, True)
    assert scene.sql("from TOPIC", "--strict").lines == []
    assert scene.rows("select x from TOPIC where _offset = 0", "--strict") == [(1,)]
    exported = odradek("export", scene.topic, tmp_path / "lake")
    assert (exported.code, len(exported.lines), warning in exported.err) == (1, 1, True)
    assert odradek("export", scene.topic, tmp_path / "lake", "--strict").code == 1


def test_a_query_for_one_partition_asks_for_no_other(scene, monkeypatch):
    name = f"{scene.topic}.two.parts"
    topic(scene.client, name, [message(x(n)) for n in range(2)], partitions=2)
    offsets_at = scan.offsets_at

    def without_partition_1(client, wanted, **options):
        if any(at.partition == 1 for at in wanted):
            raise ClientError("partition 1 is damaged")
        return offsets_at(client, wanted, **options)

    monkeypatch.setattr(scan, "offsets_at", without_partition_1)

    assert scene.rows(f'select x from "{name}" where _partition = 0') == [(0,)]
    assert f'needs quotes: from "{name}"' in scene.sql(f"from {name}").err


def test_old_avro_records_have_the_newest_defaults_and_names_also_in_an_export(scene, odradek, tmp_path):
    money = {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}
    old = record(field("name", "string"), field("lines", {"type": "array", "items": record(field("n"), name="Line")}))
    line = record(field("n", "long"), field("price", money, default="\x7d"), name="Line")
    new = record(field("customer", "string", aliases=["name"]), field("lines", {"type": "array", "items": line}))
    scene.write(scene.register(old) + b"\6Ann" + b"\2\4\0", key=b"k")
    odradek.ok("export", scene.topic, tmp_path / "lake")
    scene.register(new)

    assert "1 earlier file was written again" in odradek.ok("export", scene.topic, tmp_path / "lake").err
    assert odradek.ok("export", scene.topic, tmp_path / "lake").err == ""
    for source in ("TOPIC", FILES.format(tmp_path / "lake")):
        rows = scene.rows(f"select customer, name, lines[1].price, _key, _value from {source}")
        assert rows == [("Ann", "Ann", Decimal("1.25"), "k", '{"name":"Ann","lines":[{"n":2}]}')]


def test_events_of_one_form_have_a_column_for_their_type(scene):
    prefix = scene.register([record(field("account"), name=name) for name in ("Opened", "Closed")])
    scene.write(prefix + b"\0\2", prefix + b"\2\4")

    assert scene.rows("select _type, account from TOPIC") == [("Opened", 1), ("Closed", 2)]


def test_decimals_and_dates_of_protobuf_have_sql_types(scene):
    prefix = scene.register(SALE, "PROTOBUF") + b"\0"
    scene.write(
        prefix + b"\x0a\5\x0a\1\x19\x18\2" + b"\x12\7\x08\xea\x0f\x10\2\x18\3", prefix + b"\x0a\5\x0a\1\xff\x18\3\x12\0"
    )

    result = scene.sql("select sum(total)::varchar as total, max(day) + 1 as day from TOPIC")

    assert result.objects == [{"total": "0.249", "day": "2026-02-04"}]
    assert f"({scene.topic}:0@1): the value: field day is NULL" in result.err


@pytest.mark.parametrize(
    ("values", "is_rewritten"),
    [
        ([{"a": None, "b": [], "c": {"d": None}}, {"a": 10, "b": [1.5], "c": {"d": [1]}}], False),
        ([{"a": 1}, {"a": 1.5, "b": True}], False),
        ([{"ID": 1, "id": 2}, {"id": 3}], False),
        ([{"a": "x"}, {"a": 0}], False),
        ([{"a": True}, {"a": 2}], True),
        ([{"a": {"b": 1}}, {"a": "x"}], True),
        ([{"a": {}}, {"a": {"b": 1}}], True),
    ],
)
def test_an_export_answers_as_its_topic_does(scene, odradek, tmp_path, values, is_rewritten):
    home = tmp_path / "lake"
    for value in values:
        scene.write(value, key=b"\xff", headers=[(b"h", None)])
        last = odradek.ok("export", scene.topic, home)
    query = "select columns(*) from {} order by _offset"

    assert scene.sql(query.format(FILES.format(home))).objects == scene.sql(query.format("TOPIC")).objects
    assert ("written again" in last.err) == is_rewritten


def test_an_export_of_release_0_3_0_continues(scene, odradek, tmp_path):
    """That release wrote no layout, and VARCHAR for a field that was only null."""
    home = tmp_path / "lake"
    for value in ({"a": None, "ID": 1, "id": 2}, {"ID": 3}):
        scene.write(value)
        odradek.ok("export", scene.topic, home)
    first, second = sorted(home.glob("*.parquet"))
    for path, columns in ((first, "replace (a::varchar as a)"), (second, "exclude (a, id_1)")):
        duckdb.execute(f"copy (select * {columns} from '{path}') to '{tmp_path}/old.parquet'")
        (tmp_path / "old.parquet").replace(path)
    unchanged = second.read_bytes()
    scene.write({"a": 9, "id": 4}, {"a": 10})

    odradek.ok("export", scene.topic, home)

    assert scene.rows(f"select max(a), sum(ID), sum(id_1), count(*) from {FILES.format(home)}") == [(10, 4, 6, 4)]
    assert second.read_bytes() == unchanged


def test_an_export_that_ends_before_it_has_written_old_files_again_does_that_next_time(scene, tmp_path):
    scene.write({"a": {"b": 1}})
    list(Export(scene.client, scene.topic, tmp_path).run())
    scene.write({"a": 1})
    with closing(Export(scene.client, scene.topic, tmp_path).run()) as files:
        next(files)

    assert list(Export(scene.client, scene.topic, tmp_path).run()) == []
    assert scene.rows(f"select a from {FILES.format(tmp_path)} order by _offset") == [({"b": 1},), (1,)]


def test_an_export_keeps_its_decoders(scene, odradek, tmp_path):
    scene.write(b"\0\0\0\7")
    odradek.ok("export", scene.topic, tmp_path / "lake", "--value-decoder", "int")

    assert scene.rows(f"select _value from {FILES.format(tmp_path / 'lake')}") == [(7,)]
    assert "--value-decoder int" in odradek("export", scene.topic, tmp_path / "lake").err


def test_json_output_has_short_floats_and_is_valid(scene):
    result = scene.sql("select 0.1::float as a, [{b: 0.1::float}] as b, ['nan'::double] as c, -0.5::decimal(1,1) as d")

    assert result.out == '{"a":0.1,"b":[{"b":0.1}],"c":["nan"],"d":-0.5}\n'


def test_csv_for_a_spreadsheet_has_no_formula_and_a_copy_with_one_is_reported(scene, odradek, tmp_path):
    scene.write({"a": "=1+1", "b": -2.5}, {"a": 'x,"y"'}, {"a": ""})
    query = f"select a, b from {scene.topic}"

    result = odradek.ok("sql", query, "-o", "csv")

    assert result.out == 'a,b\n\'=1+1,-2.5\n"x,""y""",\n"",\n'
    assert "1 cell begins like a formula" in result.err
    assert "1 line has text that a spreadsheet" in odradek.ok("sql", f"copy ({query}) to '{tmp_path}/a.csv'").err


def test_a_file_that_is_written_again_keeps_the_types_of_a_schema_that_is_not_found(scene, odradek, tmp_path):
    day = field("day", {"type": "int", "logicalType": "date"})
    for kind, data in (("boolean", b"\1"), ("int", b"\4")):
        scene.write(scene.register(record(day, field("x", kind)), subject=f"{scene.topic}.{kind}") + b"\2" + data)
        odradek.ok("export", scene.topic, tmp_path / "lake")

    rows = scene.rows(f"select day + 1, x from {FILES.format(tmp_path / 'lake')} order by _offset")

    assert rows == [("1970-01-03", "true"), ("1970-01-03", "2")]


def test_a_damaged_file_is_reported_and_does_not_stop_an_export(scene, odradek, tmp_path):
    for number in range(3):
        scene.write(x(number))
        result = odradek("export", scene.topic, tmp_path / "[lake]")
        assert result.code == (number > 0)
        min((tmp_path / "[lake]").glob("*.parquet")).write_bytes(b"")

    assert (result.out.endswith("2.parquet: 1 record\n"), result.err.count("cannot be read")) == (True, 1)


def test_one_odd_record_among_many_is_found(scene):
    scene.write(*[x(BIG + number) if number != 700 else b"{" for number in range(1000)])

    assert f"1 record did not decode ({scene.topic}:0@700)" in scene.sql("select max(x) from TOPIC", "--sample", 2).err


def test_a_union_that_is_compared_with_text_gets_a_warning(scene):
    scene.write(scene.register(record(field("x", ["long", "string"]))) + b"\2\0027")

    assert scene.sql("select x from TOPIC where (x ->> '$') = '7'").err == ""
    for condition in ("x = '7'", "x like '7%'", "x in ('7', '8')"):
        assert "so it is JSON" in scene.sql(f"from TOPIC where {condition}").err


def test_a_query_for_a_partition_without_records_has_the_columns_of_the_others(scene):
    scene.write(x(1))

    assert scene.rows("select x from TOPIC where _partition = 3") == []
