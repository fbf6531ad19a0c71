"""A fault that has not struck is never survived, and earns no pass."""

import re
from pathlib import Path

import pytest

from odradek.sim.main import BAD_COMMAND, main
from tests.sim.testing.languages.examples import digests
from tests.sim.testing.test_budget import cases

pytestmark = pytest.mark.usefixtures("one_core")

SERVICE = """
import asyncio
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

async def main():
    consumer = AIOKafkaConsumer("orders", group_id="invoicing", enable_auto_commit=False)
    async with consumer, AIOKafkaProducer(acks="all") as producer:
        async for order in consumer:
            await producer.send_and_wait("invoices", order.value.decode().encode())
            await consumer.commit()

asyncio.run(main())
"""
"""It crashes at an input that cannot be parsed, and so never makes the commit at which the kill after that aims."""
ONLY_FETCHES = """
from kafka import KafkaConsumer

for order in KafkaConsumer("orders"):
    pass
"""
SMALL = "--topic orders --records orders.jsonl --partitions 1 --seconds 1 --quiet-seconds 2 --untraced --junit ci.xml"
NEVER_STRIKES = "an input that cannot be parsed, with a kill"


@pytest.fixture
def sim(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("invoicing.py").write_text(SERVICE)
    Path("orders.jsonl").write_text('{"id": "order-{n}"}')

    def run(*options):
        code = main(["service", "invoicing.py", *SMALL.split(), "--count=12", *options])
        return code, capsys.readouterr().out

    return run


def test_a_named_fault_that_does_not_strike_gives_no_verdict(sim):
    code, verdict = sim("--aim", NEVER_STRIKES)

    assert (code, verdict.startswith(f"There is no verdict: {NEVER_STRIKES!r} has not struck")) == (3, True), verdict
    assert re.findall(r"(?m)^missed: +(.*)", verdict) == cases("skipped") == [NEVER_STRIKES]


def test_a_test_in_which_no_fault_strikes_gives_no_verdict(sim):
    Path("invoicing.py").write_text(ONLY_FETCHES)

    code, verdict = sim("--faults=call-slow")  # A fetch is the only call, and its reply is never delayed.

    assert (code, verdict.startswith("There is no verdict: no fault has struck")) == (3, True), verdict


def test_the_faults_that_a_named_sweep_has_left_out_get_runs_of_their_own(sim):
    kills = [f"a kill at {moment}" for moment in ("commit sent", "send (invoices)", "delivery")]

    code, verdict = sim(*(f"--aim={kill}" for kill in kills), "--seed=2000000", "--count=2")

    assert (code, len(digests("ci.xml")) > 1) == (0, True), verdict
    assert "killed at:   commit sent, send (invoices), delivery\n" in verdict


def test_faults_of_databases_are_refused_without_a_database(sim, capsys):
    with pytest.raises(SystemExit, match=str(BAD_COMMAND)):
        sim("--faults=databases")

    assert "no fault would strike" in capsys.readouterr().err
