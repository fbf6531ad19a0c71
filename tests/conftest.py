"""What every test shares: how Hypothesis draws, and what the report says of a leg that was left out.

An ERROR line of a real node fails the test that did not declare it: see `support/node_errors.py`.

In CI (CI=true) Hypothesis draws the same examples in every run, so that a commit is judged for itself; elsewhere it
draws new ones.
"""

import gc
import os
import signal
from collections import Counter, defaultdict
from collections.abc import Iterator
from filecmp import dircmp
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

import odradek.core.types
from odradek.io.broker import compiled
from tests.powercut.mounted import why_not_here

settings.register_profile("ci", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("here", deadline=None, suppress_health_check=[HealthCheck.too_slow], print_blob=True)
settings.load_profile("ci" if os.environ.get("CI") else "here")


# A process in the background of a shell ignores ^C, and one under nohup SIGHUP.  The processes that tests start would
# inherit that; a handler is not inherited.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda number, frame: None)


os.environ["ODRADEK_PROFILE"] = ""  # No test reaches the cluster of a developer's current profile.

if os.environ.get("ODRADEK_COMPILED"):  # The nodes in this process use the build too.
    compiled.use(os.environ["ODRADEK_COMPILED"])

ROOT = Path(__file__).parents[1]
PACKAGES = ("core", "io", "sim", "specs")


QUICK = ROOT / "tests" / "core"
NOT_QUICK = (
    *("test_*known_bugs.py", "test_*walks.py", "test_*_stateful.py", "test_*_world.py", "test_swap.py", "test_raft.py"),
    *("test_*_parity.py", "test_*_interop.py", "test_hostile.py", "test_interpret.py", "test_*at_size.py"),
)
"""Searches through many states or messages, and tests with large inputs."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="only the tests of core/ that search nothing: under a minute")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.import_plugin("tests.support.node_errors")
    if config.getoption("--quick"):
        settings.register_profile("quick", settings(), max_examples=10)
        settings.load_profile("quick")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """With `--quick`, other files are not even imported."""
    if not config.getoption("--quick") or QUICK.is_relative_to(collection_path):
        return None
    return not collection_path.is_relative_to(QUICK) or any(map(collection_path.match, NOT_QUICK)) or None


def pytest_report_header() -> str:
    """Which code is tested, and whether as on another system (see `systems/sitecustomize.py`)."""
    like = os.environ.get("LIKE_SYSTEM")
    return f"odradek: {tested()}" + (f", as on {like}" if like else "")


def pytest_sessionstart() -> None:
    """An installed copy is tested only while it says what the checkout says: else an edit would seem to pass."""
    home = tested()
    if home == ROOT:
        return
    stale = [found for name in PACKAGES for found in differences(dircmp(home / name, ROOT / name))]
    if stale:
        pytest.exit(
            f"the installed odradek in {home} differs from this checkout ({', '.join(stale[:3])}): run pip install -e "
            "'.[test]' to test the checkout, or pip install . again",
            returncode=pytest.ExitCode.USAGE_ERROR,
        )


def tested() -> Path:
    """Where the packages under test are."""
    return Path(odradek.core.types.__file__).resolve().parents[1]


def differences(pair: dircmp[str]) -> Iterator[str]:
    """Python files that two folders do not have in common, or that differ."""
    for name in (*pair.left_only, *pair.right_only, *pair.diff_files):
        if name.endswith(".py") and name != "pytest_odradek.py":  # That one is installed as a module of its own.
            yield str(Path(pair.right).relative_to(ROOT) / name)
    for below in pair.subdirs.values():
        yield from differences(below)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """With compiled modules, the tests with the marker `interpreted` are deselected."""
    if os.environ.get("ODRADEK_COMPILED"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("interpreted")])
        items[:] = [item for item in items if not item.get_closest_marker("interpreted")]


def pytest_collection_finish() -> None:
    """What was collected is there to stay: the collector need not look through it for every few objects of a test."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000, 2, 2)  # Dead nodes are cycles: a full collection must come within a file.


@pytest.fixture(autouse=True, scope="module")
def _garbage_collected() -> Iterator[None]:
    """Python skips a full collection while few objects are new, however large the buffers of the dead ones are."""
    yield
    gc.collect()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Say what did not run, and why.  In CI no test may be skipped, so a leg that cannot run there is left out."""
    skipped = defaultdict(Counter)
    for report in terminalreporter.stats.get("skipped", ()):
        reason = report.longrepr[2].removeprefix("Skipped: ")
        skipped[reason][str(Path(report.fspath).parent)] += 1
    for reason, folders in sorted(skipped.items()):
        where = ", ".join(f"{count} in {folder}" for folder, count in sorted(folders.items()))
        terminalreporter.write_line(f"skipped: {where} ({reason})", yellow=True)
    if os.environ.get("CI") and why_not_here():
        legs = "the power cuts of test_disk_contract.py (real disk) and of soak/test_soak.py"
        terminalreporter.write_line(f"left out: {legs} (FUSE: {why_not_here()})")
