"""A pytest plugin that decides which tests a command runs.

    pytest               the standard tests, which need only Python
    pytest --extended    all the others: those with the marker `extended`, and those in `EXTENDED_PATHS`
    pytest --quick       the standard tests of the files that `is_quick` accepts

A command that names its tests, with paths, `-k`, `-m` or `--lf`, runs them whichever set they belong to.
"""

import enum
from functools import cache
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
MARKER = "extended"

EXTENDED_PATHS = (
    *("jvm", "frameworks", "soak", "bench", "compat/test_tiering.py"),
    *("io/web/console/test_browser.py", "io/web/console/test_commands.py"),
    *("sim/testing/test_bugs.py", "sim/testing/test_defects.py", "sim/testing/test_escapes.py"),
    *("sim/testing/test_libraries.py", "sim/testing/test_real_time.py"),
    *("core/wire/test_hostile.py", "core/wire/test_interpret.py", "core/wire/test_kio_parity.py"),
)
"""Every test in these folders and files is an extended one, without a marker.  Other runs do not even import them."""

NOT_QUICK = (
    *("test_*known_bugs.py", "test_*walks.py", "test_*_stateful.py", "test_*_world.py", "test_swap.py", "test_raft.py"),
    *("test_*_parity.py", "test_*_interop.py", "test_hostile.py", "test_interpret.py", "test_*at_size.py"),
)
"""Searches through many states or messages, and tests with large inputs."""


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


def is_quick(file: Path) -> bool:
    return file.is_relative_to(TESTS / "core") and not any(map(file.match, NOT_QUICK))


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
    if suite is Suite.QUICK and collection_path.suffix == ".py" and not is_quick(collection_path):
        return True
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    suite = suite_of(config)
    if suite is Suite.NAMED:
        return
    extended = [item for item in items if is_extended(item)]
    standard = [item for item in items if not is_extended(item)]
    config.hook.pytest_deselected(items=standard if suite is Suite.EXTENDED else extended)
    items[:] = extended if suite is Suite.EXTENDED else standard


@pytest.hookimpl(trylast=True)
def pytest_unconfigure(config: pytest.Config) -> None:
    """The last line of a run names the command for the tests that it left out."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if reporter is None or hasattr(config, "workerinput") or not reporter.stats:
        return
    if suite_of(config) is Suite.QUICK:
        reporter.write_line("These were the quick tests.  To run all that need only Python: pytest")
    elif suite_of(config) is Suite.STANDARD:
        reporter.write_line("To run the rest (JVM, Go, Node.js, browser, soak, fleets, models): pytest --extended")
