"""A sweep strikes all its faults in one run, because each further run must start the services again."""

import pytest

from odradek.sim.main import main

pytestmark = pytest.mark.usefixtures("one_core")

COMMITS_WITH_THE_NEXT_RECORD = """
import asyncio, contextlib
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

async def main():
    consumer = AIOKafkaConsumer("orders", group_id="invoicing", enable_auto_commit=False)
    async with consumer, AIOKafkaProducer(acks="all") as producer:
        async for order in consumer:
            await producer.send_and_wait("invoices", order.value)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(consumer.commit(), 0.5)

asyncio.run(main())
"""


def test_a_sweep_goes_on_if_a_refused_commit_is_repeated_only_with_the_next_record(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "invoicing.py").write_text(COMMITS_WITH_THE_NEXT_RECORD)
    (tmp_path / "orders.jsonl").write_text('{"id": "order-{n}"}')
    options = "--topic orders --records orders.jsonl --count 12 --untraced --quiet-seconds 3 --faults call-refused"

    code = main(["service", "invoicing.py", *options.split()])

    output = capsys.readouterr()
    assert code == 0, output
    assert "[1] seed 2000000, 3 aimed faults in turn: ok" in output.err
    assert "[2]" not in output.err
