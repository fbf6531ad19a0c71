"""`simulate` runs the seeds of a scenario, and reports the first that fails.

It also applies the options of the fixture `kafka_seeds`.

Invariant: the calling process is not changed. Clocks and sockets are replaced only in a process of the simulation.
"""

import ctypes
import os
import pickle
import shlex
import signal
import subprocess
import sys
import tempfile
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

from odradek.io.broker.startup.starter_warnings import abridged, remember_hazards
from odradek.io.broker.startup.temporary_data import EMULATE_VARIABLE, emulates_by_default
from odradek.sim.testing.real.stage import LIMIT_S, RealCluster, in_real_time
from odradek.sim.testing.real.warden import Warden
from odradek.sim.testing.reporting.redaction import Redact, redaction
from odradek.sim.testing.reporting.report import JUDGED, PROMISE_HEADLINES, explanation, headline, path_of, with_values
from odradek.sim.testing.reporting.timeline import timeline
from odradek.sim.testing.running.search import INTERIM_MARK, PROGRESS_FILE, Findings, Search
from odradek.sim.testing.running.shrinking import fault_period_s
from odradek.sim.testing.running.simulated_run import STATUS_SUFFIX
from odradek.sim.testing.running.simulated_stage import check_config
from odradek.sim.testing.scenarios.kept import FOLDER, keep, kept_runs, stem_of
from odradek.sim.testing.scenarios.runs import CONFIG, Run, Scenario, Setup
from odradek.sim.testing.scenarios.shipping import packed
from odradek.sim.testing.services.faults import draw, kinds_named

NODES_MAX: Final = 9
PROGRESS_S: Final = 0.5
UNREPEATABLE: Final = "A second run of this seed took other steps: the code reads something outside of the simulation."
ADDR_NO_RANDOMIZE: Final = 0x0040000
PROXY_VARIABLES: Final = ("http_proxy", "https_proxy", "all_proxy")
"""The simulation does not inherit these, because its network has no such proxy."""


class ScenarioFailed(AssertionError):
    """This error reports that a seed of a scenario failed."""

    def __init__(self, report: str, run: Run, timeline: Path) -> None:
        super().__init__(report)
        self.run = run
        """The result of the seed, or of its smallest variant if it was shrunk."""
        self.timeline = timeline
        """The path of the HTML timeline of the run."""


def simulate(
    scenario: Scenario,
    seeds: Iterable[int] = range(50),
    *,
    faults: str | Iterable[str] = "all",
    seconds: float = 15,
    nodes: int = 3,
    config: Mapping[str, str] | None = None,
    shrink: bool = False,
    real: Callable[..., AbstractContextManager[RealCluster]] | None = None,
) -> list[Run]:
    """Run `scenario(world)` once for each seed, and return the runs.  Raises `ScenarioFailed` at the first that fails.

    `faults` names kinds, or the sets "all", "services", "nodes" and "none"; they come within `seconds`.  `config` has
    settings of the nodes; `emulate.kafka` defaults to the variable ODRADEK_EMULATE_KAFKA, or else to true.  `shrink`
    reduces the faults, records and time of a failing seed.  With `real=Cluster` (of `odradek.io.testing`) the
    scenario runs in real time on real processes.
    """
    __tracebackhide__ = True
    if not hasattr(os, "fork"):
        raise OSError("simulate needs Linux or macOS: on Windows, use WSL")
    if not 1 <= nodes <= NODES_MAX or not seconds > 0:
        raise ValueError(f"use 1 to {NODES_MAX} nodes and more than 0 seconds, not {nodes} and {seconds}")
    if isinstance(seeds, int):
        raise TypeError(f"give the seeds as range({seeds}), or one seed as [{seeds}]")
    setup = Setup(kinds_named(faults), seconds, nodes, _checked(dict(config or {}), nodes, real is not None))
    setup = with_default_emulation(setup)
    parcel = packed(scenario)
    test = getattr(seeds, "test", "")
    folder, stem = Path(parcel.file).with_name(FOLDER), stem_of(test.rpartition("/")[2] or _name(scenario))
    runs, version_warnings = kept_runs(folder, stem)
    drawn = [Run(seed, draw(seed, setup.kinds, seconds)) for seed in seeds]
    if getattr(seeds, "chosen", False):
        runs = [run for run in runs if run.seed in {requested.seed for requested in drawn}]
    runs += drawn
    if not runs:
        raise ValueError("there is no seed to run")
    if real is None:
        search = Search(parcel, setup, runs, shrink or getattr(seeds, "shrink", False))
        findings = search_in_child(search, getattr(seeds, "show_progress", partial(print, file=sys.stderr)))
    else:
        findings = _in_turn(runs, lambda run: in_real_time(scenario, setup._replace(limit_s=LIMIT_S), run, real))
    seen = [text for run in (*findings.passed, findings.repeated) if run is not None for text in run.warnings]
    for text in dict.fromkeys((*version_warnings, *seen)):
        warnings.warn(text, stacklevel=2)
    remember_hazards(findings.hazards)  # They are no warnings of Python, which a filter could turn into a failure.
    if findings.failure is None:
        for line in hazard_lines(findings):
            print(line, file=sys.stderr)
        return findings.passed
    run = findings.shrunk or findings.failure
    emulation = str(setup.emulates(run)).lower()
    command = f"{EMULATE_VARIABLE}={emulation} pytest {shlex.quote(test)} --kafka-seed" if test else ""
    tail = "" if test else f" with emulate.kafka={emulation}"
    report = "\n".join([failure_report(findings, command, real=real is not None, tail=tail), *hazard_lines(findings)])
    page = write_timeline(test.rpartition("::")[2] or _name(scenario), report, run, redaction())
    kept = f"\nkept:     {keep(folder, stem, run, setup.emulates(run))}" if getattr(seeds, "keep", False) else ""
    raise ScenarioFailed(f"{report}\ntimeline: {page.as_uri()}{kept}", run, page)


def with_default_emulation(setup: Setup) -> Setup:
    """Return the setup with the default of `emulate.kafka` that real brokers for tests have. Raises ValueError."""
    return setup._replace(emulates_kafka=emulates_by_default(os.environ))


def hazard_lines(findings: Findings) -> list[str]:
    """Return the lines of a verdict that name the groups which got the wrong records, as they would on Kafka."""
    return [f"warning:  {line}" for line in abridged(findings.hazards)]


def _checked(config: dict[str, str], nodes: int, real: bool) -> dict[str, str]:
    """Validate the broker settings of a scenario, and return them. With `real`, only their types are checked: a real
    node has other listeners and can read files, so it validates its settings itself when it starts."""
    for name, value in config.items():
        if not (isinstance(name, str) and isinstance(value, str)):
            raise TypeError(f"config: names and values are strings, not {name!r}: {value!r}")
    for text in () if real else check_config(nodes, CONFIG | config):
        warnings.warn(text, stacklevel=3)
    return config


def _name(scenario: Callable[..., object]) -> str:
    return str(getattr(getattr(scenario, "func", scenario), "__name__", "scenario"))


def search_in_child(
    search: Search,
    show: Callable[[str], object],
    interim: Callable[[Findings], object] = lambda findings: None,
    tick: Callable[[int], object] = lambda struck: None,
) -> Findings:
    """Run the seeds in a child process, and return its results. `interim` gets the findings that a strategy publishes
    meanwhile. `tick` is called every `PROGRESS_S` with the number of faults that the runs in progress have struck, and
    ends the search if it raises. The child has a fixed `PYTHONHASHSEED`, because the order of sets of strings affects
    a run."""
    with tempfile.TemporaryDirectory(prefix="odradek-scenario-") as home, Warden(home) as warden:
        Path(home, "search").write_bytes(pickle.dumps(search))
        command = [sys.executable, "-P", "-u", "-m", "odradek.sim.testing", "search", home]
        environment = {name: value for name, value in os.environ.items() if name.lower() not in PROXY_VARIABLES}
        environment["PYTHONHASHSEED"] = "0"
        with _without_address_randomization():
            process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, env=environment, start_new_session=True
            )
        with process:
            try:
                warden.watch(process.pid)
                errors = _errors_at_end(process, Path(home), show, interim, tick)
            except BaseException:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                raise
            finally:
                warden.forget(process.pid)
        if process.returncode:
            raise RuntimeError(f"the scenario's module could not be run in the simulation:\n{errors[-3000:]}")
        findings: Findings = pickle.loads(Path(home, "findings").read_bytes())
        return findings


def _errors_at_end(
    process: subprocess.Popen[bytes],
    home: Path,
    show: Callable[[str], object],
    interim: Callable[[Findings], object],
    tick: Callable[[int], object],
) -> str:
    """Show the progress of the search until it ends, and return its standard error."""
    progress = home / PROGRESS_FILE
    progress.touch()
    errors = None
    with progress.open(encoding="utf-8") as lines:
        while errors is None:
            with suppress(subprocess.TimeoutExpired):
                errors = process.communicate(timeout=PROGRESS_S)[1]
            for line in lines.read().splitlines():
                if line.startswith(INTERIM_MARK):
                    file = home / line.removeprefix(INTERIM_MARK)
                    interim(pickle.loads(file.read_bytes()))
                    file.unlink()
                else:
                    show(line)
            if errors is None:
                tick(_faults_struck(home))
    return errors.decode(errors="replace")


def _faults_struck(home: Path) -> int:
    struck = 0
    for file in home.glob(f"*{STATUS_SUFFIX}"):
        with suppress(OSError):  # The run may have ended, and its file is empty while it is rewritten.
            struck += int(file.read_text() or 0)
    return struck


@contextmanager
def _without_address_randomization() -> Iterator[None]:
    """Let the processes that this thread starts have the same addresses each time, if the system allows it.

    Python hashes classes and functions by their addresses.
    """
    if sys.platform != "linux":
        yield
        return
    personality = ctypes.CDLL(None).personality
    before = personality(0xFFFFFFFF)
    personality(before | ADDR_NO_RANDOMIZE)
    try:
        yield
    finally:
        personality(before)


def _in_turn(runs: list[Run], perform: Callable[[Run], Run]) -> Findings:
    passed: list[Run] = []
    for run in map(perform, runs):
        if run.failure:
            return Findings(passed, run)
        passed.append(run)
    return Findings(passed)


def write_timeline(name: str, report: str, run: Run, redact: Redact) -> Path:
    """Write the timeline of a failed run to a new temporary directory, and return the file."""
    page = Path(tempfile.mkdtemp(prefix="odradek-timeline-"), f"{stem_of(name)}-{run.seed}.html")
    events = [event._replace(text=redact(with_values(event, run.decoded))) for event in run.events]
    path = {position: redact(text) for position, text in path_of(run).items()}
    page.write_text(timeline(f"{name}, seed {run.seed}", redact(report), events, path), "utf-8", "backslashreplace")
    return page


def failure_report(findings: Findings, command: str, *, real: bool = False, note: str = "", tail: str = "") -> str:
    """Return the report of a search that has failed. `command`, the seed and `tail` together repeat the run, and
    `note` says what is special about the run."""
    assert findings.failure is not None
    run = findings.shrunk or findings.failure
    position = f"seed {run.seed} failed, after {len(findings.passed)} that passed"
    position += f" (traced on {run.traced_on})" if run.traced_on else ""
    position += f". {note}" if note else ""
    lines = [headline(run), position, ""]
    if run.rule in PROMISE_HEADLINES:  # Tests match the message of the check.
        lines += [f"The check that failed is {run.failure}", ""]
    elif run.rule in JUDGED and "\n" in run.failure:
        lines += [run.failure.partition("\n")[2], ""]
    elif "\n" in run.failure:
        lines += [run.failure.rstrip(), ""]
    if findings.shrunk is not None:
        full = findings.failure
        faults = f"{len(run.faults)} of its {len(full.faults)} faults"
        time = f"{fault_period_s(run):.1f} of their {fault_period_s(full):.1f} s"
        lines += [f"It needs {faults}, {time}, and {run.records_produced} of {full.records_produced} records.", ""]
    lines += explanation(run)
    if real:
        lines.append("In real time a seed repeats the faults, not the run.")
    elif findings.took_other_steps:
        lines.append(UNREPEATABLE)
    again = f"{command} {run.seed}{tail}" if command else f"simulate(…, [{run.seed}]){tail}"
    return "\n".join([*lines, f"repeat:   {again}"])
