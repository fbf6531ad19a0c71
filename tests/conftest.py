"""What every test shares: how Hypothesis draws, and what the report says of a leg that was left out.

Three plugins in `support/` do the rest.  `scheduling.py` spreads the tests over the cores, `kept_ports.py` reserves
the ports of stopped nodes, and `node_errors.py` fails a test in which a real node logs an ERROR line that it did not
declare.

In CI (CI=true) Hypothesis draws the same examples in every run, so that a commit is judged for itself; elsewhere it
draws new ones.
"""

import gc
import os
import signal
import sys
from collections import Counter, defaultdict
from collections.abc import Generator, Iterator
from filecmp import dircmp
from pathlib import Path

import pytest
import pytest_odradek
from hypothesis import HealthCheck, settings
from hypothesis.internal import constants_ast
from hypothesis.internal.conjecture import providers

import odradek.core
from odradek.io.base.forking.starter import PLAIN_START_VARIABLE
from odradek.io.broker import compiled
from odradek.io.testing import brokers as testing
from tests.powercut.mounted import why_not_here

settings.register_profile("ci", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("here", deadline=None, suppress_health_check=[HealthCheck.too_slow], print_blob=True)
settings.load_profile("ci" if os.environ.get("CI") else "here")

# Hypothesis also draws the constants that it finds in the source of imported modules.  Which modules a worker has
# imported depends on the files that it happened to run before, so CI would not draw the same examples in every run.
if os.environ.get("CI"):
    providers._get_local_constants = constants_ast.Constants


# A process in the background of a shell ignores ^C, and one under nohup SIGHUP.  The processes that tests start would
# inherit that; a handler is not inherited.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda number, frame: None)


# Many container images forbid Python to keep bytecode.  Each of the thousands of processes that the tests start would
# then compile the checkout again, which takes several times as long as the start of a node.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

os.environ["ODRADEK_PROFILE"] = ""  # No test reaches the cluster of a developer's current profile.

os.environ["ODRADEK_EMULATE_KAFKA"] = "false"  # These tests are about Odradek's behaviour, unless one says otherwise.

# Many tests plant a loss, and `sim service` would simulate an idle hour for each.  Those of late effects undo this.
os.environ["SIM_LATE_SECONDS"] = "0"

if os.environ.get("ODRADEK_COMPILED"):  # The nodes in this process use the build too.
    compiled.use(os.environ["ODRADEK_COMPILED"])
testing.PASSED_ON += ("ODRADEK_COMPILED", "ODRADEK_INTERPRETED")  # So do the real nodes.

MEASURING_NODES = (
    *("tests/bench/", "tests/soak/", "tests/long/memory/", "tests/io/broker/test_small_target.py"),
    *("tests/security/test_sockets.py", "tests/security/test_sasl.py", "tests/security/test_tls.py"),
)
"""These tests measure the memory of nodes, which therefore start plainly. A forked node begins with the memory of its
fork server, and seems to grow whenever it first runs a page of machine code."""

ROOT = Path(__file__).parents[1]
PACKAGES = ("core", "io", "sim", "specs")

# For users, these fixtures last for the whole run.  Here they end with the file: the threads of a registry would
# otherwise send requests and allocate memory during all later tests of the process.
kafka_broker = pytest.fixture(pytest_odradek.kafka_broker.__wrapped__, scope="module")
schema_registry = pytest.fixture(pytest_odradek.schema_registry.__wrapped__, scope="module")


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """This plugin takes part in reading the command line, so it is loaded before `pytest_configure`."""
    pluginmanager.import_plugin("tests.support.scheduling")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "interpreted: replaces or traces a part of a module that can be compiled")
    config.pluginmanager.import_plugin("tests.support.node_errors")
    config.pluginmanager.import_plugin("tests.support.kept_ports")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    os.environ.pop(PLAIN_START_VARIABLE, None)
    if item.nodeid.startswith(MEASURING_NODES):
        os.environ[PLAIN_START_VARIABLE] = "1"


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
    return Path(odradek.core.__file__).resolve().parents[1]


def differences(pair: dircmp[str]) -> Iterator[str]:
    """Python files that two folders do not have in common, or that differ."""
    for name in (*pair.left_only, *pair.right_only, *pair.diff_files):
        if name.endswith(".py") and name != "pytest_odradek.py":  # That one is installed as a module of its own.
            yield str(Path(pair.right).relative_to(ROOT) / name)
    for below in pair.subdirs.values():
        yield from differences(below)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Nearly all objects that are made while the tests are imported stay, so searching them for garbage is in vain."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


def pytest_collection_finish() -> None:
    """What was collected is there to stay: the collector need not look through it for every few objects of a test."""
    gc.freeze()
    gc.set_threshold(20_000, 2, 2)  # Dead nodes are cycles: a full collection must come within a file.


@pytest.fixture(autouse=True, scope="module")
def _garbage_collected() -> Iterator[None]:
    """Python skips a full collection while few objects are new, however large the buffers of the dead ones are.

    What outlives a file, such as modules, compiled codecs and pytest's reports, stays until the run ends. It is frozen,
    so that a collection visits only the objects of the current file.
    """
    gc.collect()  # The last test of the previous file still held its fixtures during the collection below.
    gc.freeze()
    yield
    gc.collect()


@pytest.fixture(autouse=True, scope="module")
def _signals_restored() -> Iterator[None]:
    """A command that a test calls in this process, such as `odradek run`, may leave its signal handlers behind. The
    tests of later files would then fail, but only when the same worker happens to run them."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, ())
    yield
    signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
    for number, handler in handlers.items():
        if handler is not None:  # None stands for a handler that a library has set from C.
            signal.signal(number, handler)


@pytest.fixture
def one_core(pytestconfig: pytest.Config) -> Iterator[None]:
    """Keep a test and its processes on one core, if other workers use the rest.

    `simulate` runs a seed on each core that it may use, and discards the later seeds when one fails. In a test that
    expects a failure, those runs would only take time from the other workers.
    """
    worker = getattr(pytestconfig, "workerinput", None)
    if worker is None or sys.platform != "linux":
        yield
        return
    cores = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, [cores[int(worker["workerid"].removeprefix("gw")) % len(cores)]])
    yield
    os.sched_setaffinity(0, cores)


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
