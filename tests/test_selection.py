"""Which tests each command runs (`support/selection.py`), and in which workers (`support/scheduling.py`).

The commands run in a small tree of tests that has copies of the two plugins.
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import scheduling, selection

CONFTEST = """
import json, os, pytest

def pytest_addoption(pluginmanager):
    pluginmanager.import_plugin("tests.support.selection")
    pluginmanager.import_plugin("tests.support.scheduling")

os.nice = lambda increment: 0  # At a low priority, these workers would wait long for a core of the outer run.

@pytest.fixture(autouse=True)
def record(request):
    worker = getattr(request.config, "workerinput", {})
    with open("ran.jsonl", "a") as file:
        file.write(json.dumps([request.node.name, worker.get("workerid"), worker.get("background", False)]) + "\\n")
"""
FILES = {
    "conftest.py": CONFTEST,
    "core/test_node.py": "def test_quick(): pass\n@pytest.mark.extended\ndef test_marked(): pass",
    "core/test_other.py": "def test_computing(): pass",
    "sim/test_whole.py": "pytestmark = pytest.mark.extended\ndef test_in_marked_file(): pass",
    "compat/test_cases.py": "CASES = ['python', pytest.param('go', marks=pytest.mark.extended)]\n"
    "@pytest.mark.parametrize('client', CASES)\ndef test_case(client): pass",
    "jvm/test_java.py": "def test_in_extended_folder(): pass",
    "io/test_process.py": "def test_real(): pass",
}
STANDARD = {"test_quick", "test_computing", "test_case[python]", "test_real"}
EXTENDED = {"test_marked", "test_in_marked_file", "test_case[go]", "test_in_extended_folder"}


class Run:
    """One run of pytest in the small tree."""

    def __init__(self, home: Path, *arguments: str) -> None:
        for name, text in FILES.items():
            (home / "tests" / name).parent.mkdir(parents=True, exist_ok=True)
            (home / "tests" / name).write_text(f"import pytest\n{text}\n")
        (home / "tests" / "support").mkdir()
        for plugin in (selection, scheduling):
            shutil.copy(plugin.__file__, home / "tests" / "support")
        options = "--import-mode=importlib --disable-plugin-autoload -p xdist -p timeout"
        (home / "pytest.ini").write_text(f"[pytest]\ntestpaths = tests\naddopts = {options}\n")
        command = [sys.executable, "-m", "pytest", *arguments]
        done = subprocess.run(command, cwd=home, capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        records = [json.loads(line) for line in (home / "ran.jsonl").read_text().splitlines()]

        self.last_line = done.stdout.splitlines()[-1]
        self.tests = sorted(name for name, _, _ in records)
        self.workers = {worker for _, worker, _ in records}
        self.in_background = {name for name, _, background in records if background}


def test_plain_pytest_runs_the_standard_tests_in_workers_and_names_the_command_for_the_rest(tmp_path):
    run = Run(tmp_path)

    assert run.tests == sorted(STANDARD)
    assert None not in run.workers
    assert run.in_background <= {"test_quick", "test_computing"}
    assert run.last_line.endswith(": pytest --extended")


def test_one_background_worker_becomes_a_foreground_worker_when_nothing_is_left_to_compute(tmp_path, monkeypatch):
    for number in range(2 * scheduling.FOREGROUND_WORKERS_MAX):
        monkeypatch.setitem(FILES, f"jvm/test_{number}.py", "def test_waiting(): pass")
    for computing in ("sim/test_whole.py", "core/test_node.py"):
        monkeypatch.setitem(FILES, computing, "")

    run = Run(tmp_path, "--extended")

    assert run.workers & {"gw0", "gw1"} == {"gw1"}
    assert run.in_background == set()


def test_the_two_sets_are_disjoint_and_together_are_everything(tmp_path):
    standard = Run(tmp_path / "standard", "-n0").tests
    extended = Run(tmp_path / "extended", "-n0", "--extended").tests
    everything = Run(tmp_path / "everything", "-n0", "tests").tests

    assert extended == sorted(EXTENDED)
    assert sorted(standard + extended) == everything == sorted(STANDARD | EXTENDED)


def test_an_extended_test_that_the_extended_run_would_miss_is_an_error(tmp_path, monkeypatch):
    monkeypatch.setitem(FILES, "marks.py", "slow = pytest.mark.extended")
    monkeypatch.setitem(FILES, "io/test_hidden.py", "from tests.marks import slow\n@slow\ndef test_slow(): pass")

    with pytest.raises(AssertionError, match="--extended would miss tests/io/test_hidden"):
        Run(tmp_path, "-n0")


def test_quick_runs_the_standard_tests_of_its_files(tmp_path):
    assert Run(tmp_path, "-n0", "--quick").tests == ["test_quick"]


def test_named_files_run_whole_and_in_one_process(tmp_path):
    run = Run(tmp_path, "tests/core/test_node.py", "tests/jvm/test_java.py")

    assert run.tests == ["test_in_extended_folder", "test_marked", "test_quick"]
    assert run.workers == {None}


def test_a_keyword_finds_tests_of_both_sets_and_x_keeps_one_process(tmp_path):
    run = Run(tmp_path, "-x", "-k", "test_case or folder")

    assert run.tests == ["test_case[go]", "test_case[python]", "test_in_extended_folder"]
    assert run.workers == {None}


@pytest.mark.parametrize("package", ["core", "io", "sim"])
def test_quick_has_files_of_each_package(package):
    assert any(map(selection.leads_to_quick_tests, (selection.TESTS / package).rglob("test_*.py")))


def test_a_foreground_worker_takes_long_files_first_and_computes_last():
    waiting = ["tests/sim/test_seeds.py", "tests/test_tidy.py", "tests/docs/test_examples.py"]

    assert scheduling.next_file(waiting, background=False) == "tests/docs/test_examples.py"
    assert scheduling.next_file(waiting[:2], background=False) == "tests/test_tidy.py"
    assert scheduling.next_file(waiting[:1], background=False) == "tests/sim/test_seeds.py"


def test_a_background_worker_takes_no_file_that_depends_on_real_time():
    waiting = ["tests/docs/test_examples.py", "tests/sim/testing/test_world.py"]

    assert scheduling.next_file(waiting, background=True) is None
    assert scheduling.next_file([*waiting, "tests/core/test_node.py"], background=True) == "tests/core/test_node.py"
