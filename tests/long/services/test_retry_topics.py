"""`sim service` follows orders in Avro through a retry topic. The rules are tested in tests/sim/testing/verdict."""

import json
import re
import sys

import pytest

from odradek.sim.main import main
from tests.sim.testing.verdict.table import SERVICES

pytestmark = pytest.mark.timeout(600)

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}]}
STORY = r'The record \{"id": "order-\d+"\} .* sent it to orders.failed-0 as \{"id": "order-\d+"\}'
CASES = {
    "": (0, r"parked.* in dead letters"),
    "never resumes": (2, rf"{STORY}.* It still waits in orders.failed-0 at 0"),
    "drops": (2, rf"{STORY}.* received it, in orders.failed-0 .* It was passed on to orders.failed"),
}
"""The exit code and the output for each bug."""


@pytest.mark.parametrize("bug", CASES)
def test_an_order_must_come_back_from_its_retry_topic(bug, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SIM_LATE_SECONDS", "0")
    system = {
        "services": {"shop": {"command": [sys.executable, str(SERVICES / "retrying.py")], "environment": {"BUG": bug}}},
        "http": "http://pay/charges",
        "topics": ["orders", "orders.failed", "paid"],
        "inputs": [{"topic": "orders", "samples": [{"id": "order-{n}"}], "key-field": "id", "count": 12}],
    }
    (tmp_path / "system.yaml").write_text(json.dumps(system))
    (tmp_path / "order.avsc").write_text(json.dumps(SCHEMA))
    options = "--value-schema order.avsc --dead-letters parked --partitions 1 --quiet-seconds 8 --untraced --minutes 0"
    aim = ["--aim", "the status 503 for HTTP call (POST pay:80/charges)"] if bug else []

    code = main(["service", "system.yaml", *options.split(), *aim])

    output = "".join(capsys.readouterr())
    assert (code, bool(re.search(CASES[bug][1], output, re.DOTALL))) == (CASES[bug][0], True), output
