"""Topics as tables: columns, narrowed fetches, records that do not decode, and the bounds of a query."""

import json
from contextlib import closing

import pytest

from odradek.core.records.read import Record
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.columns import RecordColumns
from odradek.io.client.producer import Producer
from odradek.io.testing import Broker
from odradek.io.tools.sql.arrays import RecordArrays
from odradek.io.tools.sql.database import connect
from odradek.io.tools.sql.engine import QueryError, Session, bounded_query
from odradek.io.tools.sql.table import Problems, TopicTable
from odradek.io.tools.values.shapes import ListOf

ODD = {"a'b": 1, 'c"d': {'e"': [2]}, "id": 3, "ID": 4, "_key": 5, "": 6, "v": 7, "k": 8, "fields": 9, "o": 10}


def order(n):
    return json.dumps({"id": n, "customer": f"u{n % 2}", "total": 0.5 if n == 1500 else 1}).encode()


@pytest.fixture(scope="module")
def client():
    users = [(b"u0", b'{"name":"old"}'), (b"u1", b'{"name":"Bo"}'), (b"u0", b'{"name":"Al"}'), (b"u1", None)]
    topics = {
        "orders": [(n // 3000, None, order(n)) for n in range(6000)],
        "users.v1": [(0, key, value) for key, value in users],
        "odd": [(0, None, json.dumps(ODD).encode()), (0, b"\xff", b"\xfe"), (0, None, b"{")],
    }
    with Broker() as broker, Client(broker.bootstrap_servers) as connected:
        create_topics(connected, list(topics), partitions=2, configs={})
        producer = Producer(connected, told=lambda delivery: None)
        for topic, records in topics.items():
            for n, (partition, key, value) in enumerate(records):
                producer.put(topic, partition, Record(0, 1_700_000_000_000 + n * 1000, key, value, ((b"h", b"x"),)))
        producer.flush()
        yield connected


def test_a_type_that_the_sample_missed_does_not_round_a_sum(client):
    answer = bounded_query(client, "select sum(total), count(*), min(_headers['h']) from orders; -- all")

    assert (answer.rows, answer.warnings) == ([[5999.5, 6000, "x"]], [])


def test_latest_has_the_newest_value_of_each_key_that_is_not_deleted(client):
    query = "select u.name, count(*) from orders o join latest('users.v1') u on o.customer = u._key group by 1"

    assert bounded_query(client, query).rows == [["Al", 3000]]


@pytest.mark.parametrize(
    ("source", "count", "read_max"),
    [
        ("orders where _partition = 1 and _offset between 10 and 19", 10, 10),
        ("orders o where o._partition in (1) and 5 > _offset", 5, 6),
        ("orders where _timestamp >= to_timestamp(1700006000) - interval 10 second", 10, 10),
        ("orders where _partition = 1 or _offset = 0", 3001, 12000),
        ("orders a, orders b where a._offset = 0 and b.id = a.id + 7", 2, 24000),
        ("(select id as _offset from orders) where _offset = 5000", 1, 12000),
        ("orders where _partition = 7", 0, 0),
    ],
)
def test_conditions_narrow_the_fetch_and_lose_no_row(client, source, count, read_max):
    with closing(Session(client)) as session:
        (page,) = session.run(session.statements(f"select count(*) from {source}")[0])

        assert page.cells == [(str(count),)]
        assert session.records_read <= read_max


def test_names_stay_text_and_bad_records_stay_rows(client):
    answer = bounded_query(client, "from odd")

    assert answer.columns[:6] == ["a'b", 'c"d', "id", "ID_1", "_key_1", "_1"]
    assert answer.rows[0][:10] == list(ODD.values())
    assert [row[-2] for row in answer.rows] == [0, 1, 2]
    assert answer.rows[1][10:12] == ["\\xFF", "\\xFE"]
    assert answer.warnings == ["2 records did not decode (odd:0@1, odd:0@2): the value is not a JSON object"]


@pytest.mark.parametrize("query", ["select id, #3 from orders", "select id, o['total'] from orders o"])
def test_a_column_that_is_not_named_has_its_values(client, query):
    assert bounded_query(client, f"{query} where id = 1500").rows == [[1500, 0.5]]


def test_sql_sees_only_what_the_mask_returns(client):
    def mask(topic, record):
        return record._replace(value=b'{"name":"***"}')

    assert bounded_query(client, 'select distinct name, _value from "users.v1"', mask=mask).rows == [
        ["***", '{"name":"***"}']
    ]


def test_a_bounded_query_has_bounds(client, tmp_path):
    (tmp_path / "a.csv").write_text("a\n1\n")
    for query, error in [
        (f"from '{tmp_path}/a.csv'", "disabled"),
        (f"copy (select 1) to '{tmp_path}/b.csv'", "one query"),
        ("from latest('nothing')", "no topic nothing"),
        ("select list(range) from range(100000000)", "Out of Memory"),
    ]:
        with pytest.raises(QueryError, match=error):
            bounded_query(client, query, memory_bytes=32 << 20)
    with pytest.raises(QueryError, match="took more than"):
        bounded_query(client, "select sum(hash(range)) from range(1000000000000)", seconds=0.1)

    answer = bounded_query(client, "from orders", rows_max=3)
    assert (len(answer.rows), answer.truncated) == (3, True)


def test_an_interrupt_during_a_scan_stays_an_interrupt(client):
    def mask(topic, record):
        if record.offset == 1000:  # The sample does not have it.
            raise KeyboardInterrupt
        return record

    with closing(Session(client, mask=mask)) as session, pytest.raises(KeyboardInterrupt):
        list(session.run(session.statements("select count(*) from orders")[0]))


@pytest.mark.parametrize(
    ("values", "bad"),
    [
        ([b'{"a":[1,-1]}', None, b'{"a":[2]}'], 0),
        ([b'{"a":[1]}', b'{"a":[1]},{"a":[2]}'], 1),
        ([b'{"a":[1]}', b"{\xff"], 1),
        ([b' {"a":[1]}', b"{}"], 0),
    ],
)
def test_values_that_only_begin_as_objects_are_counted(values, bad):
    problems = Problems()
    with closing(connect()) as scratch:
        table = TopicTable("t", scratch, None)
        records = RecordColumns([Record(n, 0, None, value) for n, value in enumerate(values)])
        table.batch(TopicPartition("t", 0), RecordArrays.of(records), problems)

    assert table.fields == {"a": ListOf("BIGINT")}
    assert len(problems.sentences()) == bad
