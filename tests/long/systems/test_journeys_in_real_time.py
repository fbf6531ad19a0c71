"""Journeys, mail and the faults between two services work under `--real` as they do on simulated time."""

import re
from contextlib import ExitStack

import pytest

from odradek.io.testing import held_port
from odradek.sim.main import main
from tests.docs.markdown import ROOT


@pytest.mark.parametrize(
    ("system", "bug", "options", "report"),
    [
        ("carts", "forgets-key", "--seed 1000002 --exactly-once", r"Data was duplicated: .* at attempt 2"),
        ("neighbours", "stock", "--seed 1000114", r"Data was lost: .*the status 503 for call.*mail via"),
    ],
)
def test_a_bug_is_found_in_real_time(system, bug, options, report, monkeypatch, capsys):
    monkeypatch.setenv("BUG", bug)
    path = ROOT / "tests" / "sim" / "testing" / "systems" / system / "system.yaml"
    with ExitStack() as stack:
        cluster, *ports = (stack.enter_context(held_port()).getsockname()[1] for _ in range(5))
        for name, port in zip(("SHOP", "PAY", "STOCK", "MAIL"), ports, strict=True):
            monkeypatch.setenv(f"{name}_PORT", str(port))

        code = main(["service", str(path), "--real", "--cluster-address", f"localhost:{cluster}", *options.split()])

    verdict = capsys.readouterr().out
    assert (code, bool(re.match(report, verdict, re.DOTALL))) == (2, True), verdict
