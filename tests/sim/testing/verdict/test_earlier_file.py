"""A correct service passes with the approved files that releases 0.7.0 to 0.9.0 have written for it."""

import json
import shutil
from pathlib import Path

import pytest

from odradek.sim.main import main
from tests.sim.testing.verdict.table import SERVICES

pytestmark = pytest.mark.usefixtures("one_core")

RELEASED = Path(__file__).parents[3] / "released"
SYSTEM = {
    "services": {"billing": {"command": f"python {SERVICES}/billing.py", "environment": {"DATABASE": "{home}/db"}}},
    "http": "http://pay/charges",
    "inputs": [{"topic": "orders", "samples": [{"id": "order-{n}", "item": "tea-{n%4}", "cents": 250}], "count": 20}],
}
OPTIONS = ["--untraced", "--minutes=0", "--quiet-seconds=3"]


def sim(folder, faults, *options):
    (folder / "billing.yaml").write_text(json.dumps(SYSTEM))
    return main(["service", str(folder / "billing.yaml"), *OPTIONS, f"--faults={faults}", *options])


def test_the_file_of_release_0_7_0_passes_with_a_hint(tmp_path, capsys):
    shutil.copy(RELEASED / "format-7" / "billing.outcomes", tmp_path)

    code = sim(tmp_path, "call-refused,node-outage")

    assert (code, "Run the command with --approve" in (report := capsys.readouterr().out)) == (0, True), report


@pytest.mark.parametrize("folder", ["format-8", "format-9"])
def test_the_file_of_a_later_release_passes_even_under_strict(folder, tmp_path, capsys):
    shutil.copy(RELEASED / folder / "billing.outcomes", tmp_path)

    code = sim(tmp_path, "call-refused,node-outage", "--strict")

    assert (code, "--approve" in (report := capsys.readouterr().out)) == (0, False), report
