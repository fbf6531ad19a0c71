"""The tests for Windows pass under Wine, and a data directory moves between Linux and Windows."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from odradek.io.testing import Broker
from tests.long.windows.native.clients import consume, create, produce, records
from tests.long.windows.native.programs import GO_TEST_VARIABLE, build_go_test
from tests.long.windows.wine import ROOT, RUN_S, installed, windows_path
from tests.support.peers import need

PYTEST = ("-m", "pytest", "--noconftest", "-p", "no:cacheprovider", "-ra")
CONTRACT = "tests/test_disk_contract.py"
NATIVE = "tests/long/windows/native"
FILES = [CONTRACT, *(f"{NATIVE}/{path.name}" for path in sorted((ROOT / NATIVE).glob("test_*.py")))]

OWNER = """
import sys
from odradek.io.testing import Broker
with Broker(home=sys.argv[1], durability="sync") as broker:
    print(broker.bootstrap_servers, flush=True)
    if input() == "kill":
        broker.kill()
"""
"""This program runs a broker until it reads a line."""

pytestmark = pytest.mark.timeout(RUN_S)


@pytest.fixture(scope="module")
def wine():
    with installed() as started:
        yield started


@pytest.mark.parametrize("file", FILES)
def test_a_file_of_tests_passes(wine, file, tmp_path):
    variables = {}
    if file.endswith("test_libraries.py"):
        need("go")
        variables[GO_TEST_VARIABLE] = windows_path(build_go_test(tmp_path))

    report = wine.output_of(wine.python, *PYTEST, file, **variables)

    print(report)
    assert re.search(r"(?m)^\d+ passed(, \d+ warnings?)? in ", report), report


def test_the_workflow_runs_the_same_tests_on_windows():
    assert f"run: python {' '.join(PYTEST)} {CONTRACT} {NATIVE}\n" in (ROOT / ".github/workflows/ci.yml").read_text()


def verify_on_linux(data: Path) -> None:
    subprocess.run([sys.executable, "-P", "-m", "odradek.io.main", "log", "verify", data], check=True, timeout=RUN_S)


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_a_data_directory_moves_from_linux_to_windows_and_back(wine, tmp_path, ending):
    first, second = records(300, 10_000), records(300, 10_000)
    with Broker(home=str(tmp_path / "linux"), durability="sync") as broker:
        create(broker.bootstrap_servers, ["Orders", "orders"], {"segment.bytes": 1 << 20})
        produce(broker.bootstrap_servers, "Orders", first)
        getattr(broker, ending)()
    home = (tmp_path / "linux").rename(tmp_path / "windows")

    with wine.start(wine.python, "-P", "-c", OWNER, windows_path(home)) as owner:
        servers = owner.stdout.readline().strip()
        assert consume(servers, "Orders") == first
        produce(servers, "Orders", second)
        create(servers, ["con"])
        produce(servers, "con", second[:3])
        output, _ = owner.communicate(ending, timeout=RUN_S)
    assert owner.returncode == 0, output
    wine.output_of(wine.odradek, "log", "verify", windows_path(home / "data"))
    verify_on_linux(home / "data")

    with Broker(home=str(home.rename(tmp_path / "linux again")), durability="sync") as broker:
        assert consume(broker.bootstrap_servers, "Orders") == first + second
        assert consume(broker.bootstrap_servers, "orders") == []
        assert consume(broker.bootstrap_servers, "con") == second[:3]
        assert " ERROR " not in broker.log()


def test_a_data_directory_that_windows_has_made_opens_on_linux(wine, tmp_path):
    sent = records(20)
    with wine.start(wine.python, "-P", "-c", OWNER, windows_path(tmp_path)) as owner:
        servers = owner.stdout.readline().strip()
        create(servers, ["made"])
        produce(servers, "made", sent)
        owner.communicate("stop", timeout=RUN_S)

    with Broker(home=str(tmp_path)) as broker:
        assert consume(broker.bootstrap_servers, "made") == sent
