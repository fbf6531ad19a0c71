"""A pytest plugin that runs the tests in parallel by default, and keeps every core busy until the run ends.

A test with real processes waits for about half of its time, and it can fail if it gets too little of a core.  A test
that only computes does neither.  So there are two kinds of workers:

* Each core has a foreground worker.  It takes the files with real processes, and computes when none is left.
* `BACKGROUND_WORKERS` more run at a low priority, and take only files that compute.  They use the time in which the
  foreground workers wait.

When no such file is left, that time would be lost.  So one background worker then returns to the usual priority, and
goes on as a foreground worker.  It does so only where the system lets a process raise its priority, as it lets root.

The tests of a file run in one worker and in order, so they can share a server.  A run stays in one process if it names
a file, or has `-x`, `-s`, `--pdb` or `-n 0`.  A run of named folders, or with `-n N`, has only foreground workers.
"""

import os
from collections.abc import Generator
from pathlib import Path
from random import Random

import pytest
from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController

FOREGROUND_WORKERS_MAX = 8
BACKGROUND_WORKERS = 2
BACKGROUND_NICENESS = 13
BACKGROUND_TIMEOUT_S = 1800

COMPUTING = (
    *("tests/core/", "tests/walkthroughs/", "tests/exhaustive/", "tests/specs/", "tests/sim/", "tests/fuzz/"),
    *("tests/long/models/", "tests/long/seeds/", "tests/long/inputs/"),
    *("tests/security/test_frames.py", "tests/security/test_settings.py"),
)
"""The tests in these folders and files do not depend on real time, except those in `NOT_COMPUTING`."""
NOT_COMPUTING = ("tests/sim/testing/", "tests/sim/commands/")

LONG_FILES = (
    *("tests/shipping/", "tests/wheel/", "tests/first/", "tests/walkthroughs/"),
    *("tests/docs/test_examples.py", "tests/jvm/", "tests/sim/testing/", "tests/soak/", "tests/released/"),
    *(
        "tests/compat/",
        "tests/libraries/",
        "tests/bench/",
        "tests/frameworks/",
        "tests/io/tools/health/",
    ),
    *("tests/io/web/", "tests/io/round_trips/", "tests/io/partial/", "tests/io/"),
    *("tests/sim/test_seeds.py", "tests/specs/test_cluster_modules.py", "tests/specs/test_modules.py"),
    *("tests/sim/test_canaries.py", "tests/sim/test_traces.py", "tests/exhaustive/"),
    *("tests/sim/", "tests/fuzz/", "tests/specs/"),
)
"""Files whose paths begin like this start first and in this order, so that the run does not end with one of them."""

_background_to_start = pytest.StashKey[int]()


def only_computes(file: str) -> bool:
    return file.startswith(COMPUTING) and not file.startswith(NOT_COMPUTING)


def next_file(waiting: list[str], *, background: bool) -> str | None:
    """The file that a worker takes next, or None if none of the waiting files is for this kind of worker."""

    def rank(file: str) -> tuple[bool, int]:
        matches = (index for index, prefix in enumerate(LONG_FILES) if file.startswith(prefix))
        return only_computes(file), next(matches, len(LONG_FILES))

    return min((file for file in waiting if only_computes(file) or not background), key=rank, default=None)


class Scheduler(LoadFileScheduling):
    """Hands out whole files, as `--dist loadfile` does, in the order of `next_file`."""

    def _assign_work_unit(self, node: WorkerController) -> None:
        file = next_file(list(self.workqueue), background=node.workerinput.get("background", False))
        if file is None and node.workerinput.get("may_become_foreground"):
            file = next_file(list(self.workqueue), background=False)
        if file is None:
            node.shutdown()  # The worker first finishes the tests that it has.
            return
        self.workqueue.move_to_end(file, last=False)
        super()._assign_work_unit(node)


def may_raise_priority() -> bool:
    try:
        os.nice(-1)
    except PermissionError:
        return False
    os.nice(1)
    return True


def wants_one_process(config: pytest.Config) -> bool:
    """Whether somebody is looking at single tests, so that workers would only delay or hide the output."""
    option = config.option
    if option.maxfail or option.usepdb or option.trace or option.capture == "no" or option.collectonly:
        return True
    if config.getoption("lf", False) or config.getoption("stepwise", False):
        return True
    return not all(Path(config.invocation_params.dir, arg).is_dir() for arg in config.args)


def runs_a_whole_tier(config: pytest.Config) -> bool:
    """Whether this is a run of the first or the second tier.  A single folder may have too few files for background
    workers, and pytest-xdist would then end the foreground workers as the surplus ones."""
    return config.args_source is not pytest.Config.ArgsSource.ARGS or config.args == ["tests"]


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    """Choose the number of workers, before pytest-xdist reads it."""
    if hasattr(config, "workerinput") or not config.pluginmanager.has_plugin("xdist"):
        return
    if config.option.numprocesses is None and not wants_one_process(config):
        cores = os.process_cpu_count() or 1
        config.stash[_background_to_start] = BACKGROUND_WORKERS if runs_a_whole_tier(config) else 0
        config.option.numprocesses = min(cores, FOREGROUND_WORKERS_MAX) + config.stash[_background_to_start]
    if config.option.numprocesses and config.option.dist == "no":
        config.option.dist = "loadfile"


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> Scheduler | None:
    return Scheduler(config, log) if config.option.dist == "loadfile" else None


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: WorkerController) -> None:
    """The first workers become the background workers.  One that replaces a crashed worker never does."""
    if node.config.stash.get(_background_to_start, 0):
        node.config.stash[_background_to_start] -= 1
        node.workerinput["background"] = True
        node.workerinput["may_become_foreground"] = not node.config.stash[_background_to_start] and may_raise_priority()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Each worker imports the files of a folder in an order of its own.  In a fresh checkout, one of them then compiles
    a file and the others find its bytecode; in the same order, all would compile it at the same time."""
    report = yield
    if hasattr(collector.config, "workerinput") and isinstance(collector, pytest.Directory):
        Random(collector.config.workerinput["workerid"]).shuffle(report.result)
    return report


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """All workers must end with the same list of tests.  The order within a file stays."""
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: item.nodeid.partition("::")[0])


def pytest_collection_finish(session: pytest.Session) -> None:
    """A background worker lowers its priority only now, because no test starts until all workers have collected."""
    if getattr(session.config, "workerinput", {}).get("background"):
        os.nice(BACKGROUND_NICENESS)
        for item in session.items:
            if only_computes(item.nodeid):
                item.add_marker(pytest.mark.timeout(BACKGROUND_TIMEOUT_S), append=False)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """A background worker becomes a foreground worker with its first test that depends on real time."""
    worker = getattr(item.config, "workerinput", {})
    if worker.get("background") and not only_computes(item.nodeid):
        os.nice(-BACKGROUND_NICENESS)
        worker["background"] = False
