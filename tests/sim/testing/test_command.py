"""`sim service` tests a service without a scenario."""

import re

import pytest

from odradek.sim.main import BAD_COMMAND, main

SERVICE = """
import asyncio, os
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

async def main():
    settings = dict(group_id="billing", auto_offset_reset="earliest", enable_auto_commit=False)
    async with AIOKafkaConsumer("orders", **settings) as consumer, AIOKafkaProducer() as producer:
        async for record in consumer:
            if os.environ["COMMIT"] == "first":
                await consumer.commit()
            await asyncio.sleep(0.2)
            await producer.send_and_wait("invoices", record.value)
            if os.environ["COMMIT"] == "last":
                await consumer.commit()

asyncio.run(main())
"""
COMMAND = ["service", "billing.py", "--topic", "orders", "--records", "samples", "--group", "billing"]
SMALL = ["--count", "30", "--seconds", "5", "--nodes", "1", "--instances", "1", "--faults", "kill"]


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "billing.py").write_text(SERVICE)
    (tmp_path / "samples").write_text('{"id": {n}, "item": "tea"}\n\n{"id": {n}, "item": "milk"}\n')
    (tmp_path / "empty").touch()
    (tmp_path / "constant").write_text("tea\n")


@pytest.mark.extended
def test_a_loss_is_found_shrunk_and_explained_without_a_scenario(capsys):
    code = main([*COMMAND, *SMALL, "--output", "invoices", "--env", "COMMIT=first", "--seeds", "5", "--shrink"])

    report, progress = capsys.readouterr()
    assert code == 2, report
    assert re.search(r"nothing lost: the record .* never reached invoices", report)
    assert re.search(r"It needs 1 of its \d faults, .* and [12]?\d of 30 records", report)
    assert re.search(r"Cause: billing-1#1 committed past it before it reached invoices, and then was killed", report)
    assert re.search(r"repeat:   sim service billing.py .*COMMIT=first --shrink --seed \d\n", report)
    assert "shrinking the records of seed" in progress


def test_a_correct_service_passes(capsys):
    code = main([*COMMAND, *SMALL, "--output", "invoices", "--env", "COMMIT=last", "--seeds", "2"])

    assert (code, capsys.readouterr().out[:14]) == (0, "2 seeds passed")


@pytest.mark.parametrize(
    ("options", "text"),
    [
        (["--records", "nothing"], "nothing: No such file"),
        (["--records", "empty"], "empty has no record"),
        (["--key-separator", "|"], "has no key separator '|'"),
        (["--env", "COMMIT"], "--env takes NAME=VALUE"),
        (["--faults", "kil"], "no fault is called 'kil'"),
        (["--exactly-once"], "checks the topics of --output"),
        (["--exactly-once", "--output", "x", "--records", "constant", "--count", "2"], "needs records that differ"),
        (["--schema", "samples"], "the database of --postgres"),
    ],
)
def test_options_that_cannot_work_are_refused_at_once(options, text, capsys):
    with pytest.raises(SystemExit) as ending:
        main([*COMMAND, *options])

    assert ending.value.code == BAD_COMMAND
    assert text in capsys.readouterr().err
