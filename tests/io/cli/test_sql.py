"""`odradek sql` and `odradek export`, as a user runs them."""

import json

import duckdb
import pytest
from confluent_kafka import Producer
from prompt_toolkit.application import create_app_session
from prompt_toolkit.input import create_pipe_input
from prompt_toolkit.output import DummyOutput

from odradek.io.cli.records.sql_prompt import converse
from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.tools.sql.engine import Session
from odradek.io.tools.sql.export import Export
from odradek.io.web import extras
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.source import Source

AVRO_FIELDS = [
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "parts", "type": {"type": "map", "values": {"type": "array", "items": "bytes"}}},
]
NOTE = {"name": "note", "type": ["null", "string"], "default": None}
AVRO_VALUE = b"\x04\x04\xe2" + b"\xd0\x0f" + b"\x02\x02a\x02\x02\xff\x00\x00"
PROTO = 'syntax = "proto3"; message A { int32 a = 1; message B { int64 n = 1; bytes b = 2; repeated string s = 3; } }'


@pytest.fixture(scope="module")
def registry(cli_broker):
    with SchemaRegistry(lambda: Client(cli_broker.bootstrap_servers)) as running:
        yield running.url


@pytest.fixture
def write(odradek, at_broker, name):
    """Creates the topic `name`; `write(*values)` adds records."""
    odradek.ok("topic", "create", name)

    def add(*values, key=None):
        producer = Producer({"bootstrap.servers": at_broker.bootstrap_servers})
        for value in values:
            producer.produce(name, value, key)
        assert producer.flush(30) == 0

    return add


def rows(odradek, query, *more):
    found = odradek("sql", query, "-o", "json", *more)
    assert found.code == 0, found.err
    return [json.loads(line) for line in found.out.splitlines()]


def framed(registry, topic, kind, text):
    return b"\0" + RegistryClient(registry).register(f"{topic}-value", Source(kind, text)).to_bytes(4)


def numbered(numbers):
    return [json.dumps({"n": n}) for n in numbers]


def exported(home):
    return [n for (n,) in duckdb.execute(f"select n from '{home}/*.parquet' order by n").fetchall()]


def test_avro_of_all_versions_has_sql_types(odradek, write, name, registry):
    old, new = (
        framed(registry, name, "AVRO", json.dumps({"type": "record", "name": "R", "fields": fields}))
        for fields in (AVRO_FIELDS, [*AVRO_FIELDS, NOTE])
    )
    write(old + AVRO_VALUE, new + AVRO_VALUE + b"\x02\x02x", new + b"\x04")
    query = f"""select price, typeof(price) as kind, epoch("at") as s, hex(parts['a'][1]) as b, note from "{name}" """

    found = odradek("sql", query, "-o", "json", "--registry", registry)

    first, second, third = map(json.loads, found.out.splitlines())
    assert first == {"price": 12.5, "kind": "DECIMAL(9,2)", "s": 1, "b": "FF", "note": None}
    assert (second["note"], third["price"]) == ("x", None)
    assert f"1 record did not decode ({name}:0@2)" in found.err
    assert f"{name}:0@2 does not decode" in odradek("sql", query, "--strict", "--registry", registry).err
    assert "no registry is named" in odradek("sql", f'from "{name}"').err


def test_a_nested_protobuf_message_gives_its_own_columns(odradek, write, name, registry):
    write(framed(registry, name, "PROTOBUF", PROTO) + b"\x04\x00\x00" + b"\x08\x07\x12\x01\xff\x1a\x01x")

    found = rows(odradek, f'select n + 1 as n, hex(b) as b, s from "{name}"', "--registry", registry)

    assert found == [{"n": 8, "b": "FF", "s": ["x"]}]


def test_aborted_and_open_records_are_not_read(odradek, at_broker, write, name):
    write(*numbered([1]))
    producer = Producer({"bootstrap.servers": at_broker.bootstrap_servers, "transactional.id": name})
    producer.init_transactions(30)
    for n, end in ((2, producer.abort_transaction), (3, producer.commit_transaction), (4, producer.flush)):
        producer.begin_transaction()
        producer.produce(name, *numbered([n]))
        producer.flush(30)
        end(30)

    assert rows(odradek, f'select n, n from "{name}"') == [{"n": 1, "n_1": 1}, {"n": 3, "n_1": 3}]


def test_statements_come_from_standard_input_and_can_write_files(odradek, write, name, tmp_path):
    write(*numbered([1, 2]))
    script = f"""copy (from "{name}") to '{tmp_path}/a.parquet'; -- é;
        create table t as from "{name}"; select sum(n) as total, 'é;' as e from t;"""

    found = odradek("sql", stdin=b"\xef\xbb\xbf" + script.encode())

    assert (found.out, found.err) == ("total  e\n3      é;\n", "")
    assert exported(tmp_path) == [1, 2]


@pytest.mark.parametrize(("query", "error"), [("from absent", "no topic absent"), ("selec 1", "syntax error")])
def test_a_wrong_statement_is_explained(odradek, at_broker, query, error):
    found = odradek("sql", query)

    assert found.code == 1
    assert error in found.err


def test_the_missing_extra_is_named(odradek, monkeypatch):
    monkeypatch.setitem(extras.MODULES, "sql", ("not_installed",))

    assert "pip install 'arro3-core" in odradek("sql", "select 1").err


def test_the_prompt_survives_an_error_and_keeps_a_history(at_broker, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    seen = []
    with Client(at_broker.bootstrap_servers) as client, create_pipe_input() as keys:
        session = Session(client)
        keys.send_text("selec 1;\rselect\r2;\r\x04")
        with create_app_session(keys, DummyOutput()):
            converse(session, lambda text: seen.extend(session.run(session.statements(text)[0])))

    assert [page.cells for page in seen] == [[("2",)]]
    assert "syntax error" in capsys.readouterr().err
    assert "selec 1;" in (tmp_path / "odradek/sql-history").read_text()


def test_an_export_continues_after_a_kill(odradek, spawned, write, name, tmp_path):
    home = tmp_path / "it's"
    write(*numbered(range(3)))
    follower = spawned("export", name, str(home), "--follow", "--interval", "0.1")
    assert follower.stdout.readline().endswith(b"0-00000000000000000000-00000000000000000002.parquet: 3 records\n")
    write(*numbered([3]))
    assert follower.stdout.readline().endswith(b": 1 record\n")
    assert "another export" in odradek("export", name, home).err
    follower.kill()
    follower.wait(30)
    (home / "_unfinished.tmp").write_bytes(b"half a file")
    write(*numbered([4, 5]))

    odradek.ok("export", name, home)
    odradek.ok("export", name, home)

    assert exported(home.rename(tmp_path / "lake")) == list(range(6))


@pytest.mark.parametrize("file", ["_unfinished.tmp", f"0-{0:020}-{1:020}.parquet"])
def test_an_export_takes_no_file_for_its_own_by_the_name_alone(odradek, write, name, tmp_path, file):
    write(*numbered(range(3)))
    (tmp_path / file).write_text("of another program")

    assert f"nothing shows that {file} is from this topic" in odradek("export", name, tmp_path).err
    assert (tmp_path / file).read_text() == "of another program"


def test_an_export_recognises_its_files_by_their_last_records(odradek, write, name, tmp_path):
    write(*numbered(range(3)))
    odradek.ok("export", name, tmp_path)
    (tmp_path / "_topic.json").unlink()
    write(*numbered([3]))

    odradek.ok("export", name, tmp_path)

    assert exported(tmp_path) == list(range(4))


def test_an_export_that_ends_between_two_files_leaves_no_gap(at_broker, write, name, tmp_path):
    write(*[json.dumps({"n": n, "pad": "x" * 400_000}) for n in range(6)])
    with Client(at_broker.bootstrap_servers) as client:
        files = Export(client, name, tmp_path, file_bytes=1).run()
        assert next(files).records < 6
        files.close()
        list(Export(client, name, tmp_path, file_bytes=1).run())

    assert exported(tmp_path) == list(range(6))


def test_an_export_rejects_a_topic_that_was_created_again(odradek, write, name, tmp_path):
    write(*numbered([1]))
    odradek.ok("export", name, tmp_path / "lake")
    odradek.ok("topic", "delete", name)
    odradek.ok("topic", "create", name)

    assert "use a new directory" in odradek("export", name, tmp_path / "lake").err


def test_a_json_schema_gives_types_and_a_key_with_a_schema_is_decoded(odradek, write, name, registry):
    properties = {"total": {"type": "number"}, "never": {"type": "boolean"}}
    value = framed(registry, name, "JSON", json.dumps({"type": "object", "properties": properties}))
    key = framed(registry, f"{name}-keys", "AVRO", '"string"')
    write(value + b'{"total": 1, "more": "x"}', key=key + b"\x04al")
    query = f'select _key, typeof(total) as total, typeof(never) as never, more from "{name}"'

    found = rows(odradek, query, "--registry", registry)

    assert found == [{"_key": "al", "total": "DOUBLE", "never": "BOOLEAN", "more": "x"}]


def test_an_export_names_the_records_that_were_deleted_before_it_read_them(odradek, write, name, tmp_path):
    write(*numbered([0]))
    odradek.ok("export", name, tmp_path)
    write(*numbered([1, 2, 3]))
    odradek.ok("topic", "delete-records", name, "--before", 3, "--execute")

    assert "run once without --strict" in odradek("export", name, tmp_path, "--strict").err
    assert exported(tmp_path) == [0]
    passed = odradek("export", name, tmp_path)
    assert (passed.code, f"offsets 1 to 2 of {name}-0 were deleted" in passed.err) == (1, True)
    odradek.ok("export", name, tmp_path, "--strict")
    assert exported(tmp_path) == [0, 3]


def test_an_export_that_is_ahead_of_its_topic_does_not_skip_new_records_silently(odradek, write, name, tmp_path):
    write(*numbered([0]))
    odradek.ok("export", name, tmp_path)
    next(tmp_path.glob("*.parquet")).rename(tmp_path / f"0-{0:020}-{8:020}.parquet")
    write(*numbered([1]))

    assert "up to offset 9, but it ends at 2" in odradek("export", name, tmp_path).err


def test_an_export_that_was_killed_before_it_had_named_its_topic_begins_again(odradek, write, name, tmp_path):
    write(*numbered([0]))
    (tmp_path / "_unfinished.tmp").write_text('{"top')

    odradek.ok("export", name, tmp_path)

    assert exported(tmp_path) == [0]


@pytest.mark.usefixtures("at_broker")
def test_a_name_that_fits_two_fields_is_reported_with_the_column_of_the_other(odradek, name):
    odradek.ok("produce", name, stdin=b'{"Status": "legacy", "status": "paid", "Total": 1}\n')

    def result(query):
        return odradek.ok("sql", query.replace("TOPIC", f'"{name}"'), "-o", "json")

    assert "status_1" in result("select status from TOPIC").err
    assert "status_1" in result("select * from TOPIC where status = 'paid'").err
    exact = result("select status_1, total from TOPIC")
    assert (list(exact.objects[0].values()), exact.err, result("from TOPIC").err) == (["paid", 1], "", "")


@pytest.mark.parametrize(("selected", "code"), [("sum(total)", 1), ("max(_offset)", 0)])
def test_a_result_that_lacks_the_fields_of_a_record_has_the_exit_code_1(odradek, name, write, selected, code):
    write(b'{"total": 1}', b'{"total": 100')

    done = odradek("sql", f'select {selected} from "{name}"', "-o", "csv")

    assert (done.code, done.lines[1:]) == (code, ["1"])
