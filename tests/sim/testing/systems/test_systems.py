"""`sim service` finds the bugs that lie between an HTTP request, a store, and several services."""

import re
from pathlib import Path

import pytest

from odradek.sim.main import main
from odradek.sim.testing.stores.installation import find_postgres
from tests.docs.markdown import ROOT
from tests.sim.testing.databases.cases import require

pytestmark = pytest.mark.usefixtures("one_core")

SHOP = str(Path(__file__).with_name("shop") / "system.yaml")
SMALL = ["--untraced", "--nodes", "1", "--quiet-seconds", "3", "--faults", "kill", "--seeds", "1"]
FRONT = """
import os
from http.server import BaseHTTPRequestHandler, HTTPServer
from kafka import KafkaProducer

MODE = os.environ["MODE"]
producer = KafkaProducer(acks="all", linger_ms=200 if MODE == "responds-first" else 0)
was_restarted = os.path.exists(os.environ["MARK"])
open(os.environ["MARK"], "w").close()

class Orders(BaseHTTPRequestHandler):
    def do_POST(self):
        order = self.rfile.read(int(self.headers["content-length"]))
        status = 400 if MODE == "refuses" else 503 if MODE == "stays-down" and was_restarted else 202
        if status == 202:
            sent = producer.send("orders", order)
            if MODE != "responds-first":
                sent.get()
        self.send_response(status)
        self.end_headers()
        self.wfile.write(b"no tea today")

    def log_message(self, *_):
        pass

HTTPServer(("", 8080), Orders).serve_forever()
"""


@pytest.mark.parametrize(
    ("bug", "report"),
    [
        ("dual-write", r"table orders, but never reached the topic orders.*The service orders has lost.*dual write"),
        ("commits-first", r"status 201, and never reached invoices.*The service billing has lost.*committed past it"),
    ],
)
def test_the_report_names_the_service_and_its_bug(bug, report, monkeypatch, capsys):
    require(find_postgres)
    monkeypatch.setenv("BUG", bug)

    code = main(["service", SHOP, *SMALL])

    verdict = capsys.readouterr().out
    assert (code, bool(re.match(f"Data was lost: the request .*{report}", verdict, re.DOTALL))) == (2, True), verdict


def test_the_system_with_an_outbox_passes_with_the_effects_of_both_services_checked(monkeypatch, capsys):
    require(find_postgres)
    monkeypatch.delenv("BUG", raising=False)

    code = main(["service", SHOP, *SMALL])

    verdict = capsys.readouterr().out
    assert code == 0, verdict
    assert set(re.findall(r"(?m)^checked: +([^,]+),", verdict)) == {"orders", "invoices", "the table orders"}


def test_the_second_service_gets_a_record_that_cannot_be_parsed_too(monkeypatch, capsys):
    require(find_postgres)
    monkeypatch.delenv("BUG", raising=False)

    code = main(["service", SHOP, "--untraced", "--quiet-seconds", "3", "--faults", "bad-input", "--minutes", "0"])

    verdict = capsys.readouterr().out
    assert (code, bool(re.search(r"cannot be parsed \(orders-\d at \d+\): billing", verdict))) == (0, True), verdict


@pytest.mark.parametrize(
    ("options", "code", "report"),
    [
        ("--env MODE=responds-first", 2, "Data was lost: .* got the status 202.*Cause: .*confirmed the request"),
        ("--env MODE=stays-down", 2, "A route stays out of service: .* gives the status 503 no tea today"),
        ("--env MODE=refuses", 3, ".*set-up.*accepts no request, and the first got the status 400 no tea today"),
        ("--env MODE=waits --post localhost:80", 3, ".*set-up.*no service listens for POST localhost:80 "),
    ],
)
def test_a_service_behind_http_gets_its_verdict(options, code, report, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("front.py").write_text(FRONT)
    Path("samples").write_text('{"id": "order-{n}"}\n')
    command = """service front.py --post http://localhost:8080/orders --records samples --count 12 --seconds 3
        --instances 1 --env MARK={home}/started"""

    result = main([*command.split(), *SMALL, *options.split()])

    verdict = capsys.readouterr().out
    assert (result, bool(re.match(report, verdict, re.DOTALL))) == (code, True), verdict


def test_the_manual_shows_the_file_that_is_tested():
    tested = (ROOT / "tests" / "long" / "systems" / "spring" / "system.yaml").read_text()

    assert f"```yaml\n{tested}```" in (ROOT / "docs" / "using" / "simulation.md").read_text()


def test_the_manual_shows_the_outcomes_that_are_tested():
    tested = (ROOT / "tests" / "long" / "samples" / "checkout" / "shop.outcomes").read_text().rpartition("\n\n")[2]

    assert f"\n{tested}```" in (ROOT / "docs" / "using" / "simulation.md").read_text()
