"""The first verdict takes the whole cluster down for a minute, and the service must recover."""

import json
import re

import pytest

from odradek.sim.main import main
from tests.sim.testing.verdict.table import SERVICES

pytestmark = pytest.mark.usefixtures("one_core")

SMALL = ["--count=12", "--partitions=1", "--seconds=2", "--quiet-seconds=3", "--untraced", "--minutes=0"]
COMMAND = ["service", str(SERVICES / "reconnecting.py"), "--topic=orders", f"--records={SERVICES}/orders.jsonl", *SMALL]
FRONT = """
import socket
from http.server import BaseHTTPRequestHandler, HTTPServer
from kafka import KafkaProducer

producer = KafkaProducer(acks="all")

class Orders(BaseHTTPRequestHandler):
    def do_POST(self):
        order = self.rfile.read(int(self.headers["content-length"]))
        try:
            socket.create_connection(("localhost", 9092)).close()
            producer.send("orders", order).get()
            self.send_response(202)
        except ConnectionRefusedError:
            self.send_response({status})
        self.end_headers()

HTTPServer(("", 8080), Orders).serve_forever()
"""


def test_a_service_that_gives_up_on_its_brokers_stalls(capsys):
    code = main([*COMMAND, "--faults=nodes", "--env=BUG=1"])

    report = capsys.readouterr().out
    expected = r"A partition stalls.*the cluster refused all connections for 60.0 s.*--aim 'an outage of the cluster'"
    assert (code, bool(re.match(expected, report, re.DOTALL))) == (2, True), report


@pytest.mark.parametrize(("attempts", "gives_up"), [(500, True), (2500, True), (3000, False)])
def test_a_client_that_counts_its_attempts_makes_all_that_fit_into_the_minute(attempts, gives_up, capsys):
    code = main([*COMMAND, "--aim=an outage of the cluster", f"--env=ATTEMPTS={attempts}"])

    report = capsys.readouterr().out
    assert (code, report.startswith("A partition stalls")) == (2 * gives_up, gives_up), report


@pytest.mark.parametrize("options", [[], ["--env=EXITS=1"]], ids=["by itself", "by its restart"])
def test_a_service_that_recovers_passes(options, capsys):
    code = main([*COMMAND, "--aim=an outage of the cluster", "--strict", *options])

    verdict = capsys.readouterr().out
    assert (code, "outage:      ok" in verdict) == (0, True), verdict


@pytest.mark.parametrize(("status", "code", "text"), [(503, 0, "refused or unanswered"), (202, 2, "Data was lost")])
def test_a_service_may_report_the_outage_to_its_caller_but_not_hide_it(status, code, text, tmp_path, capsys):
    (tmp_path / "front.py").write_text(FRONT.format(status=status))
    inputs = [{"post": "http://front:8080/orders", "samples": [{"id": "order-{n}"}]}]
    system = {"services": {"front": {"command": "python front.py"}}, "inputs": inputs}
    (tmp_path / "system.yaml").write_text(json.dumps(system))

    result = main(["service", str(tmp_path / "system.yaml"), *SMALL, "--faults=node-outage", "--strict"])

    verdict = capsys.readouterr().out
    assert (result, text in verdict) == (code, True), verdict
