"""A sweep goes on after a fault that the service has survived, and stops with a warning behind bad input."""

import pytest

from odradek.sim.main import main
from tests.sim.testing.languages.examples import digests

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

    code = main(["service", "invoicing.py", *options.split(), "--junit=ci.xml"])

    output = capsys.readouterr()
    assert code == 0, output
    assert list(digests("ci.xml")) == [f"seed {seed}, 3 aimed faults in turn" for seed in (2_000_000, 2_150_000)]


FORWARDS_ANY_BODY = """
from http.server import BaseHTTPRequestHandler, HTTPServer
from kafka import KafkaProducer

producer = KafkaProducer(acks="all")

class Orders(BaseHTTPRequestHandler):
    def do_POST(self):
        producer.send("orders", self.rfile.read(int(self.headers["content-length"]))).get()
        self.send_response(202)
        self.end_headers()

HTTPServer(("", 8080), Orders).serve_forever()
"""
SYSTEM = """
services:
  front: {command: python front.py}
  invoicing: {command: python invoicing.py}
inputs:
  - {post: "http://front:8080/orders", samples: [{id: "order-{n}"}], count: 12}
"""


@pytest.mark.parametrize("stalls", [True, False])
def test_a_stall_behind_a_bad_request_that_was_passed_on_is_a_warning(stalls, tmp_path, capsys):
    value = "order.value.decode().encode()" if stalls else "order.value"
    (tmp_path / "invoicing.py").write_text(COMMITS_WITH_THE_NEXT_RECORD.replace("order.value", value))
    (tmp_path / "front.py").write_text(FORWARDS_ANY_BODY)
    (tmp_path / "system.yaml").write_text(SYSTEM)
    options = "--untraced --partitions 1 --quiet-seconds 3 --faults bad-input"

    code = main(["service", str(tmp_path / "system.yaml"), *options.split()])

    output = capsys.readouterr()
    assert code == 0, output
    assert ("does not get past a record that cannot be parsed (orders-0 at 4)" in output.out) == stalls, output
