"""Which tests each tier has (`.ci/tiers`), and in which workers they run (`support/scheduling.py`).

The runs of pytest take place in a small tree of tests that has a copy of that plugin.
"""

import json
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from tests.long.size.test_full_nodes import needed_gb
from tests.support import scheduling

ROOT = Path(__file__).parents[1]
CONFTEST = """
import json, os, pytest

def pytest_addoption(pluginmanager):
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
    "core/test_node.py": "def test_computing(): pass",
    "compat/test_clients.py": "def test_client(): pass",
    "io/test_process.py": "def test_real(): pass",
}


class Run:
    """One run of pytest in the small tree."""

    def __init__(self, home: Path, *arguments: str, exit_code: int = 0) -> None:
        for name, text in FILES.items():
            (home / "tests" / name).parent.mkdir(parents=True, exist_ok=True)
            (home / "tests" / name).write_text(text)
        (home / "tests" / "support").mkdir()
        shutil.copy(scheduling.__file__, home / "tests" / "support")
        options = "--import-mode=importlib --disable-plugin-autoload -p xdist -p timeout"
        (home / "pytest.ini").write_text(f"[pytest]\ntestpaths = tests\naddopts = {options}\n")
        command = [sys.executable, "-m", "pytest", *arguments]
        done = subprocess.run(command, cwd=home, capture_output=True, text=True, timeout=300, check=False)
        self.output = done.stdout + done.stderr
        assert done.returncode == exit_code, self.output
        records = [json.loads(line) for line in (home / "ran.jsonl").read_text().splitlines()]

        self.tests = sorted(name for name, _, _ in records)
        self.workers = {worker for _, worker, _ in records}
        self.in_background = {name for name, _, background in records if background}


def elements_of(array: str) -> list[str]:
    """The elements of an array of `.ci/tiers`."""
    command = ["bash", "-c", f'source .ci/tiers && echo "${{{array}[@]}}"']
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=True).stdout.split()


def release(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([ROOT / ".ci/release", *arguments], capture_output=True, text=True, timeout=60, check=False)


def test_the_second_tier_leaves_out_exactly_the_folders_of_the_other_tiers():
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
    others = settings["tool"]["pytest"]["ini_options"]["testpaths"] + elements_of("release_folders")

    assert elements_of("second_tier") == ["tests", *(f"--ignore={folder}" for folder in others)]
    assert [folder for folder in others if not any((ROOT / folder).rglob("test_*.py"))] == []


def test_each_folder_of_the_third_tier_is_a_part_with_a_row_in_the_readme():
    parts = release("--list").stdout.split()
    readme = (ROOT / "tests/README.md").read_text("utf-8")

    assert parts == [*(Path(folder).name for folder in elements_of("release_folders")), "macos", "branches"]
    assert len(set(parts)) == len(parts)
    assert [part for part in parts if f"\n| `{part}` |" not in readme] == []


def test_an_unknown_part_is_refused_before_anything_is_installed():
    done = release("jvm", "jmv")

    assert (done.returncode, done.stdout) == (2, "")
    assert "there is no part 'jmv': the parts are jvm " in done.stderr


def test_plain_pytest_runs_every_test_once_in_workers(tmp_path, monkeypatch):
    for number in range(2 * scheduling.FOREGROUND_WORKERS_MAX):
        monkeypatch.setitem(FILES, f"core/test_{number}.py", "def test_computing(): pass")

    run = Run(tmp_path)

    assert sorted(set(run.tests)) == ["test_client", "test_computing", "test_real"]
    assert len(run.tests) == len(FILES) - 1
    assert None not in run.workers
    assert run.in_background <= {"test_computing"}


def test_one_background_worker_becomes_a_foreground_worker_when_nothing_is_left_to_compute(tmp_path, monkeypatch):
    for number in range(2 * scheduling.FOREGROUND_WORKERS_MAX):
        monkeypatch.setitem(FILES, f"jvm/test_{number}.py", "def test_waiting(): pass")
    monkeypatch.setitem(FILES, "core/test_node.py", "")

    run = Run(tmp_path)

    assert run.workers & {"gw0", "gw1"} == {"gw1"}
    assert run.in_background == set()


def test_a_folder_with_a_single_file_runs_in_a_foreground_worker(tmp_path):
    run = Run(tmp_path, "tests/io")

    assert (run.tests, run.in_background) == (["test_real"], set())


def test_a_test_that_no_timeout_interrupts_ends_the_run_of_a_tier_with_its_name_and_stack(tmp_path, monkeypatch):
    """The sleep stands for a wait in C code: the small tree sets no timeout that would interrupt it."""
    monkeypatch.setitem(FILES, "io/test_process.py", "import time\ndef test_hanging(): time.sleep(200)")

    run = Run(tmp_path, *elements_of("abort_on_hang_options"), "-o", "faulthandler_timeout=10", "tests/io", exit_code=1)

    assert run.tests == ["test_hanging"]
    assert "crashed while running 'tests/io/test_process.py::test_hanging'" in run.output
    assert 'test_process.py", line 2 in test_hanging' in run.output


def test_the_limit_for_a_hang_is_longer_than_the_timeout_of_a_background_worker():
    options = dict(option.split("=") for option in elements_of("abort_on_hang_options") if "=" in option)

    assert int(options["faulthandler_timeout"]) > scheduling.BACKGROUND_TIMEOUT_S


def test_the_full_nodes_of_the_nightly_workflow_fit_the_disk_that_a_hosted_runner_is_promised():
    promised_gb, tools_gb = 14, 4
    node_gb = re.search(r"NODE_GB: ([\d.]+)", (ROOT / ".github/workflows/nightly.yml").read_text("utf-8"))[1]

    assert needed_gb(float(node_gb)) + tools_gb <= promised_gb


def test_named_files_run_in_one_process(tmp_path):
    run = Run(tmp_path, "tests/core/test_node.py", "tests/io/test_process.py")

    assert run.tests == ["test_computing", "test_real"]
    assert run.workers == {None}


def test_a_run_that_ends_at_the_first_failure_stays_in_one_process(tmp_path):
    assert Run(tmp_path, "-x").workers == {None}


def test_a_foreground_worker_takes_long_files_first_and_computes_last():
    waiting = ["tests/sim/test_seeds.py", "tests/test_tidy.py", "tests/docs/test_examples.py"]

    assert scheduling.next_file(waiting, background=False) == "tests/docs/test_examples.py"
    assert scheduling.next_file(waiting[:2], background=False) == "tests/test_tidy.py"
    assert scheduling.next_file(waiting[:1], background=False) == "tests/sim/test_seeds.py"


def test_a_background_worker_takes_no_file_that_depends_on_real_time():
    waiting = ["tests/docs/test_examples.py", "tests/sim/testing/test_world.py"]

    assert scheduling.next_file(waiting, background=True) is None
    assert scheduling.next_file([*waiting, "tests/core/test_node.py"], background=True) == "tests/core/test_node.py"
