"""The search process runs the seeds of a scenario, each in a fork, and repeats and shrinks the first that fails.

Invariant: the search process never runs the application itself, so each fork begins from the same state. Its caller
fixes `PYTHONHASHSEED`. It reports the failure of the first failing seed, however many cores there are.
"""

import gc
import os
import pickle
import shutil
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable, Generator, Sequence
from contextlib import closing, suppress
from importlib import import_module
from itertools import count
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

from odradek.core.wire.compile import compiled, decoder, encoder
from odradek.sim.testing.in_process import patches
from odradek.sim.testing.in_process.librdkafka.watchdog import describe_death
from odradek.sim.testing.running.shrinking import Shrinker
from odradek.sim.testing.running.simulated_run import STATUS_SUFFIX, simulated
from odradek.sim.testing.scenarios.runs import OUTPUT_FILE, Run, Scenario, Setup
from odradek.sim.testing.scenarios.shipping import Parcel, unpacked

PROGRESS_FILE: Final = "progress"
INTERIM_MARK: Final = "\0"
"""This begins a line of progress that names a file with the findings so far."""
OUTPUT_BYTES_MAX: Final = 20_000
AHEAD_PER_CORE: Final = 4
"""For each core, how many later runs may be started or finished while the result of an earlier, slow run is still
awaited."""
OWN_ERROR: Final = "ended with an error in the simulator itself. Please report it"
RUN_S_MAX: Final = 600
"""The real time after which a run is ended."""


class Search(NamedTuple):
    """This is the input of the child process in which `simulate` searches for a failing seed. Each of its `runs` has a
    seed and faults, and no result yet."""

    parcel: Parcel
    setup: Setup
    runs: list[Run]
    shrink: bool
    strategy: Strategy | None = None
    """What the child process calls in place of `searched`."""


class Findings(NamedTuple):
    """This is the result of the child process in which `simulate` searches for a failing seed."""

    passed: list[Run]
    """The runs that passed, without their events."""
    failure: Run | None = None
    repeated: Run | None = None
    """The second run of the seed that failed."""
    shrunk: Run | None = None
    summary: Any = None
    """What a `Search.strategy` has found out besides."""
    suspicion: str = ""
    """In findings that are published early: a run that has failed, if its failure is still being checked."""
    reference_hazards: dict[str, str] = {}  # noqa: RUF012 - it is never changed
    """The `Run.hazards` of the runs without faults, with which `sim service` compares the others."""

    @property
    def hazards(self) -> list[str]:
        """One warning for each key of `Run.hazards`. Those of the failed run come first."""
        failure = self.shrunk or self.failure
        first: dict[str, str] = {}
        for hazards in (
            failure.hazards if failure else {},
            self.reference_hazards,
            *(run.hazards for run in self.passed),
        ):
            for key, message in hazards.items():
                first.setdefault(key, message)
        return list(first.values())

    @property
    def took_other_steps(self) -> bool:
        """Whether the second run of the seed that failed has differed from the first."""
        return self.failure is not None and self.repeated is not None and self.repeated.digest != self.failure.digest


class Runner(Protocol):
    """A runner performs runs of a scenario."""

    scenario: Scenario
    can_repeat: bool
    """Whether a second run of a seed should take the same steps."""

    def results(self, runs: Sequence[Run]) -> Generator[Run]:
        """Yield the results in the order of `runs`."""


class ClusterRunner(Runner, Protocol):
    """This runner makes a cluster for each run from its `setup`, which may be replaced between two runs."""

    setup: Setup


Strategy = Callable[[ClusterRunner, Search, Callable[[str], object], Callable[[Findings], object]], Findings]
"""A strategy chooses the runs of a search. Its last arguments take lines of progress, and the findings so far."""


class Forks:
    """Runs a scenario in forks of this process, one on each core.  A core that becomes free gets the next run."""

    can_repeat = True

    def __init__(self, scenario: Scenario, setup: Setup, home: Path) -> None:
        self.scenario = scenario
        self.setup = setup
        self._home = home
        self._cores = sorted(os.sched_getaffinity(0)) if sys.platform == "linux" else list(range(os.cpu_count() or 1))

    def results(self, runs: Sequence[Run]) -> Generator[Run]:
        """Yield the results in the order of `runs`."""
        turn = os.getpid() % len(self._cores)  # Searches that run side by side begin on different cores.
        free, ahead_max = self._cores[turn:] + self._cores[:turn], AHEAD_PER_CORE * len(self._cores)
        running: dict[int, tuple[int, int, Path]] = {}
        ended: dict[int, Run] = {}
        statuses: list[Path] = []
        """The status file of each run that has begun. It stays until the result is yielded."""
        begun = 0
        try:
            for due in range(len(runs)):
                while due not in ended:
                    while free and begun < min(len(runs), due + ahead_max):
                        core, home = free.pop(0), Path(tempfile.mkdtemp(dir=self._home))
                        running[self._fork(runs[begun], core, home)] = begun, core, home
                        statuses.append(Path(f"{home}{STATUS_SUFFIX}"))
                        begun += 1
                    pid, status = os.wait()
                    if pid in running:  # The import of the application may have started a process too.
                        number, core, home = running.pop(pid)
                        ended[number] = self._result(os.waitstatus_to_exitcode(status), home, runs[number])
                        free.append(core)
                statuses[due].unlink(missing_ok=True)
                yield ended.pop(due)
        finally:
            for pid in running:
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)
            for status_file in statuses:
                status_file.unlink(missing_ok=True)

    def _real_s_max(self, run: Run) -> int:
        return RUN_S_MAX + self.setup.real_s_per_fault * len(run.faults)

    def _fork(self, run: Run, core: int, home: Path) -> int:
        sys.stdout.flush()
        if pid := os.fork():
            return pid
        try:
            signal.alarm(self._real_s_max(run))
            if sys.platform == "linux":  # Its threads run in turn, and pass the baton fastest on one core.
                os.sched_setaffinity(0, [core])
                with suppress(OSError):  # A thread that is woken then waits until the one that woke it blocks.
                    os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
            output = os.open(home / OUTPUT_FILE, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
            os.dup2(output, 1)
            os.dup2(output, 2)
            result = simulated(self.scenario, self.setup, run, str(home))
            (home / "result").write_bytes(pickle.dumps((result, _loaded())))
        except BaseException:
            traceback.print_exc()
            sys.stderr.flush()
            os._exit(os.EX_SOFTWARE)
        finally:
            os._exit(0)

    def _result(self, code: int, home: Path, run: Run) -> Run:
        output = (home / OUTPUT_FILE).read_bytes()[-OUTPUT_BYTES_MAX:].decode(errors="replace")
        try:
            run, loaded = pickle.loads((home / "result").read_bytes())
            _load(*loaded)
        except OSError, EOFError:
            why = describe_death(-code) if code < 0 else f"ended with code {code}"
            why = f"took more than {self._real_s_max(run)} real seconds" if code == -signal.SIGALRM else why
            why = OWN_ERROR if code == os.EX_SOFTWARE else why
            run = run._replace(failure=f"the process of the run {why}\n{output[-3000:]}", rule="process")
        shutil.rmtree(home, ignore_errors=True)
        return run._replace(output=output)


Codecs = list[tuple[type, int]]


def _loaded() -> tuple[list[str], Codecs, Codecs]:
    """The modules and codecs of the broker that this process has loaded."""
    return [name for name in sys.modules if name.startswith("odradek.core.")], *compiled()


def _load(modules: list[str], decoders: Codecs, encoders: Codecs) -> None:
    """Import these broker modules and build these codecs in the parent process, so that later forks inherit them and
    need not load them again. This does not change the behaviour of any run."""
    for name in modules:
        import_module(name)
    for make, codecs in ((decoder, decoders), (encoder, encoders)):
        for declared, version in codecs:
            make(declared, version)


def searched(runner: Runner, search: Search, show: Callable[[str], object]) -> Findings:
    """Run the seeds up to the first that fails, and that one again. `show` gets the progress of shrinking."""
    passed = []
    with closing(runner.results(search.runs)) as results:
        for run in results:
            if run.failure:
                break
            passed.append(run._replace(events=(), output=""))
        else:
            return Findings(passed)
    return repeated_and_shrunk(runner, Findings(passed, run), search.shrink, show)


def repeated_and_shrunk(runner: Runner, findings: Findings, shrink: bool, show: Callable[[str], object]) -> Findings:
    """Add to the findings a second run of the seed that has failed, unless they have one, and with `shrink` its
    smallest variant."""
    run = findings.failure
    assert run is not None
    if run.rule in ("escape", "process"):
        return findings
    if (repeated := findings.repeated) is None:
        (repeated,) = runner.results([run.planned()]) if runner.can_repeat else (run,)
    shrunk = Shrinker(run, runner.results, show).shrunk() if shrink else None
    return findings._replace(repeated=repeated._replace(events=(), logs={}), shrunk=shrunk)


def main(home: Path) -> None:
    """Read `search` from the directory, and write `findings`. Meanwhile lines are added to `PROGRESS_FILE`."""
    search: Search = pickle.loads((home / "search").read_bytes())
    patches.before_imports()
    scenario = unpacked(search.parcel)
    patches.after_imports(scenario)
    forks = Forks(scenario, search.setup, home)

    def show(line: str) -> None:
        with open(home / PROGRESS_FILE, "a", encoding="utf-8") as file:
            print(line, file=file)

    numbers = count()

    def publish(interim: Findings) -> None:
        name = f"findings-{next(numbers)}"
        (home / name).write_bytes(pickle.dumps(interim))
        show(INTERIM_MARK + name)

    findings = search.strategy(forks, search, show, publish) if search.strategy else searched(forks, search, show)
    (home / "findings").write_bytes(pickle.dumps(findings))
    gc.freeze()  # Python would collect all modules at its exit, which takes longer than a small run.
