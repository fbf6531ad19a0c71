"""A pytest plugin that decides which tests a command runs.

    pytest               the standard tests, which need only Python
    pytest --extended    all the others: those with the marker `extended`, and those in `EXTENDED_PATHS`
    pytest --quick       the standard tests in `QUICK_FILES`

A command that names its tests, with paths, `-k`, `-m` or `--lf`, runs them whichever set they belong to, unless
it also has `--quick` or `--extended`.
"""

import enum
from functools import cache
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
MARKER = "extended"

EXTENDED_PATHS = (
    *("jvm", "frameworks", "soak", "bench", "shipping", "compat/test_tiering.py"),
    *("io/web/console/test_browser.py", "io/web/console/test_commands.py"),
    *("sim/testing/test_bugs.py", "sim/testing/test_defects.py", "sim/testing/test_escapes.py"),
    *("sim/testing/test_libraries.py", "sim/testing/test_real_time.py"),
    *("core/wire/test_hostile.py", "core/wire/test_interpret.py", "core/wire/test_kio_parity.py"),
)
"""Every test in these folders and files is an extended one, without a marker.  A standard run does not import it."""

QUICK_FILES = {
    "core": "node errors limits",
    "core/base": "machine timers",
    "core/cluster": "registration isr_changes",
    "core/config": "node",
    "core/connections": "accept fetch_sessions session",
    "core/coordinator": "replay routing",
    "core/features/groups": "commits ledger",
    "core/features/groups/classic": "*",
    "core/features/groups/consumer": "heartbeats reconciling",
    "core/features/mirroring/broker": "handlers",
    "core/features/share_partitions": "in_flight sessions",
    "core/features/tiering": "upload janitor",
    "core/features/transactions": "handlers shard",
    "core/kernel": "*",
    "core/log": "log segment index epochs producers reader recovery retention store",
    "core/maintenance/compaction": "*",
    "core/metadata": "snapshots",
    "core/quorum": "controller brokers leaders topics",
    "core/raft": "ballot roles voting leading",
    "core/records": "batch validate",
    "core/replica": "fetcher follower leader",
    "core/requests": "produce fetch topics versions",
    "core/security": "authorizer",
    "core/wire": "frames schema",
    "io/broker": "disk driver net",
    "io/cli": "produce_consume topic",
    "io/client": "client fetcher producer",
    "io/tools/health": "judgement",
    "io/web": "web_server",
    "sim": "run",
    "sim/checkers": "files model replication",
    "sim/history": "outcomes",
    "sim/world": "disk net world",
}
"""For each folder, the files of `--quick`: "log" stands for `test_log.py`, and "*" for all files of the folder."""


class Suite(enum.Enum):
    """The set of tests that a command runs."""

    QUICK = "quick"
    STANDARD = "standard"
    EXTENDED = "extended"
    NAMED = "named"


def suite_of(config: pytest.Config) -> Suite:
    """The set of tests that the command line asks for."""
    if config.getoption("--quick"):
        return Suite.QUICK
    if config.getoption("--extended"):
        return Suite.EXTENDED
    if names_paths(config) or any(config.getoption(name, None) for name in ("keyword", "markexpr", "lf")):
        return Suite.NAMED
    return Suite.STANDARD


def names_paths(config: pytest.Config) -> bool:
    """Whether the command line names folders, files or single tests."""
    return config.args_source is pytest.Config.ArgsSource.ARGS


@cache
def has_extended_path(path: Path) -> bool:
    return any(path.is_relative_to(TESTS / extended) for extended in EXTENDED_PATHS)


def is_extended(item: pytest.Item) -> bool:
    return item.get_closest_marker(MARKER) is not None or has_extended_path(item.path)


@cache
def may_have_extended_tests(file: Path) -> bool:
    """Whether `--extended` imports this file of tests. In `compat/`, the marker comes from `conftest.py`."""
    return has_extended_path(file) or file.parent == TESTS / "compat" or MARKER in file.read_text("utf-8")


def leads_to_quick_tests(path: Path) -> bool:
    """Whether this is one of the `QUICK_FILES`, or a folder that has one of them below it."""
    if path.is_dir():
        return any((TESTS / folder).is_relative_to(path) for folder in QUICK_FILES)
    names = QUICK_FILES.get(path.parent.relative_to(TESTS).as_posix(), "").split()
    return any(path.match(f"test_{name}.py") for name in names)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="a part of the tests of core/, io/ and sim/: one minute")
    parser.addoption("--extended", action="store_true", help="the tests that plain pytest leaves out")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{MARKER}: slow, or needs more than Python; `pytest --extended` runs it")
    if config.getoption("--quick") and config.getoption("--extended"):
        raise pytest.UsageError("--quick and --extended have no test in common: give one of them")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """A file that has no test for this run is not even imported."""
    suite = suite_of(config)
    if suite in (Suite.QUICK, Suite.STANDARD) and has_extended_path(collection_path):
        return True
    if suite is Suite.QUICK and collection_path.is_relative_to(TESTS) and not leads_to_quick_tests(collection_path):
        return True
    if suite is Suite.EXTENDED and collection_path.match("test_*.py") and not may_have_extended_tests(collection_path):
        return True
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    suite = suite_of(config)
    if suite is Suite.NAMED:
        return
    extended = [item for item in items if is_extended(item)]
    standard = [item for item in items if not is_extended(item)]
    for item in extended:
        if not may_have_extended_tests(item.path):
            raise pytest.UsageError(f"--extended would miss {item.nodeid}: name the marker `{MARKER}` in its file")
    config.hook.pytest_deselected(items=standard if suite is Suite.EXTENDED else extended)
    items[:] = extended if suite is Suite.EXTENDED else standard


@pytest.hookimpl(trylast=True)
def pytest_unconfigure(config: pytest.Config) -> None:
    """The last line of a run names the command for the tests that it left out."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if reporter is None or hasattr(config, "workerinput") or not reporter.stats:
        return
    if suite_of(config) is Suite.QUICK:
        reporter.write_line("These were the quick tests.  To run all standard tests: pytest")
    elif suite_of(config) is Suite.STANDARD:
        reporter.write_line("To run the rest (JVM, Go, Node.js, browser, soak, fleets, models): pytest --extended")
