"""The approved files of all releases can be read, and that of the previous release needs no change."""

import json
import shutil
from pathlib import Path

import pytest

from odradek.sim.main import main
from odradek.sim.testing.command.setup.approvals import read_approvals
from tests.sim.testing.verdict.table import SERVICES
from tests.support.releases import PREVIOUS_FORMAT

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


@pytest.mark.parametrize("file", sorted(RELEASED.glob("*/*.outcomes")), ids=lambda file: "-".join(file.parts[-2:]))
def test_the_file_of_each_release_can_be_read(file):
    assert read_approvals(str(file)).usual


def test_an_older_file_passes_after_one_approval(tmp_path, capsys):
    shutil.copy(RELEASED / "format-7" / "billing.outcomes", tmp_path)

    codes = [sim(tmp_path, "call-refused,node-outage", *options) for options in (["--approve"], [])]

    assert codes == [0, 0], capsys.readouterr().out


def test_the_file_of_the_previous_release_passes_even_under_strict(tmp_path, capsys):
    shutil.copy(PREVIOUS_FORMAT / "billing.outcomes", tmp_path)

    code = sim(tmp_path, "call-refused,node-outage", "--strict")

    assert (code, "--approve" in (report := capsys.readouterr().out)) == (0, False), report
