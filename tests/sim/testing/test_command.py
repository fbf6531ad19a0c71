"""`sim service` tests a service without a scenario."""

import re
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.testing.command.campaign import faults_of
from odradek.sim.testing.command.profile.profile import Profile, fitted_faults

SERVICE = """
import asyncio, json, logging, os, time
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
MODE = os.environ["MODE"]

async def main():
    consumer = AIOKafkaConsumer("orders", group_id="billing", enable_auto_commit=False)
    async with consumer, AIOKafkaProducer(linger_ms=50) as producer:
        async for record in consumer:
            try:
                invoice = json.dumps({"order": json.loads(record.value)["id"], "at": time.time()}).encode()
                if MODE != "reads":
                    await producer.send("invoices", invoice)
            except ValueError:
                logging.exception("cannot invoice")
            if MODE == "commits-first":
                await consumer.commit()
            await producer.flush()
            await consumer.commit()

asyncio.run(main())
"""
NEVER_FLUSHES = """
from kafka import KafkaConsumer, KafkaProducer

producer = KafkaProducer()
for record in KafkaConsumer("orders", group_id="billing"):
    producer.send("invoices", record.value)
"""
WINDOWS = """
import asyncio
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

async def main():
    consumer = AIOKafkaConsumer("orders", group_id="billing", enable_auto_commit=False)
    async with consumer, AIOKafkaProducer() as producer:
        while True:
            await asyncio.sleep(30)
            count = 0
            while polled := await consumer.getmany(timeout_ms=1000):
                count += sum(map(len, polled.values()))
            if count:
                await producer.send_and_wait("counts", b"%d" % count, b"orders")
                await consumer.commit()

asyncio.run(main())
"""
OLD_CLIENT = """
import socket, struct
from kafka import KafkaConsumer

for record in KafkaConsumer("orders", group_id="billing"):
    with socket.create_connection(("localhost", 9092)) as connection:
        connection.sendall(struct.pack(">ihhih", 10, 8, 1, 0, -1))
        connection.recv(1)
"""
WITH_SCHEMAS = """
import asyncio, errno, json, os, socket
from urllib.request import urlopen
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

async def main():
    assert os.path.exists(os.environ["MARK"])
    assert socket.socket().connect_ex(("localhost", 4317)) == errno.ECONNREFUSED
    async with AIOKafkaConsumer("orders", "refunds", group_id="billing") as consumer, AIOKafkaProducer() as producer:
        async for record in consumer:
            schema = json.load(urlopen(f"http://localhost:8081/schemas/ids/{record.value[4]}"))
            assert (schema.get("schemaType") == "PROTOBUF") == (record.topic == "refunds")
            assert record.key == b"tea" if record.topic == "refunds" else record.key[5:] in (b"\\6tea", b"\\10milk")
            assert json.load(urlopen("http://pay/charges", dict(record.headers)["trace"])) == {"paid": True}
            await producer.send_and_wait(f"seen-{record.topic}", record.value)

asyncio.run(main())
"""
COMMAND = ["service", "billing.py", "--topic", "orders", "--records", "samples", "--untraced"]
"""The verdict does not depend on the mechanism, so these tests use the fastest. `languages/` tests the others."""
SMALL = ["--count", "20", "--seconds", "3", "--nodes", "1", "--instances", "1", "--faults", "kill", "--seeds", "1"]


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "billing.py").write_text(SERVICE)
    (tmp_path / "samples").write_text('{"id": {n}, "item": "tea"}\n\n{"id": {n}, "item": "milk"}\n')
    (tmp_path / "empty").touch()
    (tmp_path / "constant").write_text("tea\n")
    (tmp_path / "cut").write_text('[\n{"id": 1},\n')


@pytest.mark.usefixtures("one_core")
def test_a_commit_before_the_flush_is_found_shrunk_and_explained(capsys):
    options = "--instances 2 --quiet-seconds 3 --env MODE=commits-first --shrink --junit ci.xml"

    code = main([*COMMAND, *SMALL, *options.split()])

    report, progress = capsys.readouterr()
    assert code == 2, report
    assert re.match(r"Data was lost: the record .* never reached invoices", report)
    assert re.search(r"It needs 1 of its \d faults, .* of 20 records", report)
    assert re.search(r"Cause: billing-\d#1 committed past it before it reached invoices, and then was killed", report)
    assert re.search(r"repeat:   sim service billing.py .* --seed \d+\n", report)
    assert "shrinking the records of seed" in progress
    assert ElementTree.parse("ci.xml").find("testsuite/testcase/failure").text == report.rstrip()


@pytest.mark.usefixtures("one_core")
def test_an_automatic_commit_without_a_flush_is_found(tmp_path, capsys):
    (tmp_path / "billing.py").write_text(NEVER_FLUSHES)

    code = main([*COMMAND, *SMALL])

    report, progress = capsys.readouterr()
    assert (code, report[:13]) == (2, "Data was lost"), report
    assert "a kill at delayed sends: FAILED" in progress


def test_a_correct_service_passes_with_a_warning_of_its_offset_reset(capsys):
    code = main([*COMMAND, *SMALL, "--group", "billing", "--output", "invoices", "--env", "MODE=correct"])

    verdict, progress = capsys.readouterr()
    assert (code, verdict[:14]) == (0, "1 seeds passed"), verdict
    assert "invoices, for each of 20 inputs" in verdict
    assert "warning: auto.offset.reset is latest" in progress


@pytest.mark.parametrize(
    ("options", "code", "beginning"),
    [
        ("--env MODE=correct --exactly-once", 2, "Data was duplicated: .* reached invoices 2 times"),
        ("--env MODE=correct --records constant", 3, r".*JSONDecodeError.*\n\n.*set-up.*an error for each record"),
        ("--env MODE=reads --faults none", 0, "1 seeds passed.* only stalls and skips were checked"),
        ("", 3, r"billing-1#1 ended with KeyError: 'MODE', at .*billing.py:4\n\n.*set-up.*crashes at every start"),
        ("--env MODE=correct --records constant --output invoices", 3, r".*JSONDecodeError.*\n\n.*set-up"),
    ],
)
@pytest.mark.usefixtures("one_core")
def test_the_verdict_opens_with_what_matters(options, code, beginning, capsys):
    result = main([*COMMAND, *SMALL, *options.split()])

    verdict = capsys.readouterr().out
    assert (result, bool(re.match(beginning, verdict))) == (code, True), verdict


def test_a_service_gets_topics_keys_headers_schemas_a_migration_and_http_replies(tmp_path, capsys):
    fields = '[{"name": "id", "type": "int"}, {"name": "item", "type": "string"}]'
    (tmp_path / "order.avsc").write_text(f'{{"type": "record", "name": "Order", "fields": {fields}}}')
    (tmp_path / "refund.proto").write_text('syntax = "proto3"; message Refund { string refund = 1; string item = 2; }')
    (tmp_path / "key.avsc").write_text('"string"')
    (tmp_path / "refunds").write_text('[{"refund": "refund-{n}", "item": "tea"}]')
    (tmp_path / "migrate.py").write_text("import os; os.mkdir(os.environ['MARK'])")
    (tmp_path / "billing.py").write_text(WITH_SCHEMAS)
    options = """--topic refunds --records refunds --key-field item --header trace=t-{n} --faults none
        --value-schema orders=order.avsc --value-schema refunds=refund.proto --migrate migrate.py
        --key-schema orders=key.avsc --refuse localhost:4317
        --env MARK={home}/migrated --http http://pay/charges=201:{"paid":true}"""

    code = main([*COMMAND, *SMALL, *options.split()])

    verdict = capsys.readouterr().out
    assert code == 0, verdict
    assert re.findall(r"checked: +(.*), for each of 20", verdict) == [
        "seen-orders",
        "seen-refunds",
        "POST pay:80/charges",
    ]


def test_a_client_with_a_removed_version_is_a_problem_of_the_set_up(tmp_path, capsys):
    (tmp_path / "billing.py").write_text(OLD_CLIENT)

    assert main([*COMMAND, *SMALL]) == 3
    assert "billing-1#1 sent OffsetCommit in version 1, which the broker does not have" in capsys.readouterr().out


def test_a_window_of_processing_time_is_not_taken_for_a_total(tmp_path, capsys):
    (tmp_path / "billing.py").write_text(WINDOWS)

    code = main([*COMMAND, *SMALL, "--faults", "none"])

    assert (code, capsys.readouterr().out[:19]) == (3, "not checked: counts")


@pytest.mark.parametrize("redis_url", [None, "redis://cache"])
def test_the_schedule_has_faults_of_databases_only_with_a_database(redis_url):
    test = SimpleNamespace(has_servers=bool(redis_url), seconds=15)

    assert bool(faults_of(Profile(), test, ("db-cut",), 0)) == bool(redis_url)


@pytest.mark.parametrize("session_ms", [45_000, 120_000])
def test_some_pauses_outlast_the_session_of_the_service(session_ms):
    pauses = [fault for seed in range(8) for fault in fitted_faults(Profile({}, session_ms), seed, ("pause",), 15)]

    assert {pause.ms > session_ms for pause in pauses} == {True, False}


@pytest.mark.parametrize(
    ("options", "text"),
    [
        (["--records", "nothing"], "nothing: No such file"),
        (["--records", "empty"], "empty has no record"),
        (["--key-separator", "|"], "has no key separator '|'"),
        (["--env", "COMMIT"], "--env takes NAME=VALUE"),
        (["--env", "ODRADEK_PROCESSORS=0"], "takes a number from 1 to 32"),
        (["--faults", "kil"], "no fault is called 'kil'"),
        (["--records", "cut"], "cut: it begins like one JSON document"),
        (["--key-field", "customer"], "no single value in the field 'customer'"),
        (["--value-schema", "samples"], "a file that ends with .avsc"),
        (["--approved-file", "nothing"], "nothing: No such file"),
        (["--approved-file", "constant"], "constant, line 1"),
        (["--approve", "--approved-file", "nowhere/file"], "--approve cannot write nowhere/file"),
        (["--http", "ftp://pay"], "give a URL"),
        (["--junit", "samples/ci.xml"], "--junit samples/ci.xml"),
        (["--exactly-once", "--output", "x", "--records", "constant", "--count", "2"], "needs records that differ"),
        (["--schema", "samples"], "the database of --postgres"),
        (["--migrate", ".venv/bin/python migrate.py"], "the program .venv/bin/python was not found"),
    ],
)
def test_options_that_cannot_work_are_refused_at_once(options, text, capsys):
    with pytest.raises(SystemExit) as ending:
        main([*COMMAND, *options])

    assert ending.value.code == BAD_COMMAND
    assert text in capsys.readouterr().err


@pytest.mark.usefixtures("one_core")
def test_the_files_of_a_failure_have_no_password(tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", "planted-inherited")
    prints_secrets = "import os; print('logging in with', os.environ['SHOP_TOKEN'], os.environ['DB_PASS'])"
    (tmp_path / "billing.py").write_text(prints_secrets + NEVER_FLUSHES)
    options = "--user shop:planted-1 --env DB_PASS=planted'<2 --env=CACHE=redis://:planted-3@cache --junit ci.xml"

    assert main([*COMMAND, *SMALL, *options.split()]) == 2

    timeline = Path(re.search(r"timeline: file://(.*)", capsys.readouterr().out)[1]).read_text("utf-8")
    assert "logging in with" in timeline
    for text in (timeline, Path("ci.xml").read_text("utf-8")):
        assert "--user shop:" in text
        assert "planted" not in text
