"""`sim service` tests a service without a scenario. This module runs the campaign, and prints the verdict.

The verdict goes to standard output. Progress and warnings go to standard error.
"""

import argparse
import os
import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import chdir
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from odradek.core.config.emulation import EMULATE_KAFKA
from odradek.sim.testing.command.budget import Budget, BudgetSpent
from odradek.sim.testing.command.campaign import Plan, name_of_run
from odradek.sim.testing.command.profile.aiming import AIMED_KINDS, check_names, kinds_chosen
from odradek.sim.testing.command.setup.isolation import (
    REAL_FILES,
    environment_with,
    replacements_for,
    with_replacements,
)
from odradek.sim.testing.command.setup.mechanism import first_foreign_program, is_traced
from odradek.sim.testing.command.setup.options import approved_file_of
from odradek.sim.testing.command.setup.samples import read_file
from odradek.sim.testing.command.setup.sizes import sizes_of
from odradek.sim.testing.command.setup.system import System, assignments, redaction_of, system_file_of, system_of
from odradek.sim.testing.command.status_line import StatusLine
from odradek.sim.testing.command.trial import setup_problems
from odradek.sim.testing.command.verdict.agenda import Shard
from odradek.sim.testing.command.verdict.coverage import Coverage, labelled_line
from odradek.sim.testing.command.verdict.junit import Case, junit_xml
from odradek.sim.testing.command.verdict.outcome_table import OutcomeTable
from odradek.sim.testing.command.verdict.reviews import review_of
from odradek.sim.testing.command.verdict.verdict import FAILED, NO_VERDICT, other_targets, verdict_of
from odradek.sim.testing.observing.observed import GROUP_PROMISES, LOGIN_REFUSED, NO_COMMIT
from odradek.sim.testing.reporting.redaction import Redact, with_secrets
from odradek.sim.testing.reporting.report import headline
from odradek.sim.testing.running.search import Findings, Search
from odradek.sim.testing.running.simulated_stage import check_config
from odradek.sim.testing.running.simulation import (
    NODES_MAX,
    UNREPEATABLE,
    failure_report,
    hazard_lines,
    search_in_child,
    with_default_emulation,
    write_timeline,
)
from odradek.sim.testing.scenarios.runs import Setup
from odradek.sim.testing.scenarios.shipping import packed
from odradek.sim.testing.services.faults import OF_DATABASES

MINUTES: Final = 2.0
CHOICES_OF_RUNS: Final = ("--seed", "--seeds", "--aim", "--budget", "--shard")
INTERRUPTED: Final = 130
"""The exit code after Ctrl-C, as in shells."""
INTERRUPTION: Final = "The command was interrupted."
NO_RUN: Final = "No run with faults had ended, so there is no verdict."
REAL_S_PER_FAULT: Final = 120
"""Each fault may cost the service a start, which is slow for a traced JVM on a busy machine."""
LIMIT_S: Final = 86_400.0
"""The simulated time that a run may take. Each of its faults may be followed by an hour's wait for late effects."""


class _Invocation(NamedTuple):
    """This is how the command was called."""

    words: list[str]
    """The arguments of `sim`."""
    name: str
    """What results and timelines are called: the name of the system file or of the service."""
    junit: str | None
    """The file of `--junit`."""
    redact: Redact
    """Masks the secrets of the service in a text that goes into a file."""
    read: Callable[[], System]
    """Reads the system, with the variables that this process has now."""
    pinned: Sequence[str] = ()
    """The options that make a repetition independent of ODRADEK_EMULATE_KAFKA."""


def run(options: argparse.Namespace) -> int:
    """Run the command, and return its exit code. Raises ValueError for options that cannot work."""
    if not (path := system_file_of(options)):
        system = system_of(options)
        return _test_system(system, _Invocation(options.words, "", options.junit, redaction_of(system), lambda: system))
    from odradek.sim.testing.command.setup.system_file import read_system  # noqa: PLC0415 - start-up time

    read_file(path)  # It raises the error for a file that is missing.
    junit = options.junit and os.path.abspath(options.junit)
    with chdir(os.path.dirname(path) or os.curdir):
        read = partial(read_system, path, options.words[options.words.index("service") + 1 :])
        system = read()
        invocation = _Invocation(
            options.words, Path(path).stem, junit or system.options.junit, redaction_of(system), read
        )
        if system.options.approve and not options.approve:
            raise ValueError(f"{path}: with `approve` in the file, no new outcome would ever fail: give --approve once")
        return _test_system(system._replace(name=invocation.name), invocation)


def _test_system(system: System, invocation: _Invocation) -> int:
    options = system.options
    budget = Budget(options.budget, options.real)
    shard = _checked_shard(options)
    small, full = sizes_of(system)
    test = full.test
    invocation = invocation._replace(name=invocation.name or test.services[0].name)
    if full.nodes > NODES_MAX:
        raise ValueError(f"use 1 to {NODES_MAX} nodes, not {full.nodes}")
    kinds, aimed_kinds = kinds_chosen(options.faults)
    if options.aim:
        check_names(options.aim)
        aimed_kinds = tuple(AIMED_KINDS)
    overrides = _checked_overrides(options.override, full.nodes)
    config = {"num.partitions": str(test.partitions), **overrides}
    setup = with_default_emulation(Setup(kinds, test.seconds, full.nodes, config, LIMIT_S, stretches_short_waits=True))
    if EMULATE_KAFKA.name not in overrides:
        invocation = invocation._replace(pinned=["--override", f"{EMULATE_KAFKA.name}={str(setup.emulates()).lower()}"])
    setup = setup._replace(runs_commands_of_user=True, real_s_per_fault=REAL_S_PER_FAULT)
    setup = setup._replace(private_files=not options.shared_files)
    if kinds and set(kinds) <= set(OF_DATABASES) and not (test.has_servers or aimed_kinds):
        raise ValueError(f"no fault would strike: --faults {options.faults} needs --postgres, --redis or --store")
    minutes = options.minutes
    if options.seed:
        minutes = None
    elif minutes is None and not options.seeds:
        minutes = MINUTES if kinds or not aimed_kinds else 0  # Without drawn faults, random seeds would add nothing.
    if minutes == 0 and not aimed_kinds:
        raise ValueError(
            f"--minutes 0 leaves no run with --faults {options.faults}: give more minutes, or other faults"
        )
    plan = Plan(small, full, aimed_kinds, options.seed or (), options.seeds, minutes, options.aim, shard)
    _write_junit(invocation, [Case("verdict", result="error", text=INTERRUPTION)])
    status = StatusLine(plan, budget)
    printer = _Printer(invocation, options.real, options.shrink, budget, status)
    try:
        with status:
            findings = _search(system, invocation, plan, Search(packed(programs), setup, [], options.shrink), printer)
    except BudgetSpent:
        return printer.out_of_time(options.budget)
    except KeyboardInterrupt:
        return printer.interrupted()
    code = printer.final(findings)
    if options.approve and code != NO_VERDICT and findings.summary is not None:
        print(*OutcomeTable(findings).approve(approved_file_of(options, invocation.name)), sep="\n")
    elif options.approve:
        print("Nothing was approved.")
    return code


def _checked_shard(options: argparse.Namespace) -> Shard:
    """Return the part of the runs that this command performs. Raises ValueError if it may not leave out any."""
    if options.approve and (options.budget or options.shard):
        option = "--budget" if options.budget else "--shard"
        raise ValueError(f"--approve needs the outcomes of all runs: leave out {option}")
    if options.shard and options.real:
        raise ValueError("with --real, each job may plan other faults, so that some are never tried: leave out --shard")
    # The command that repeats a failure must work with a system file that has a shard.
    return Shard(*options.shard) if options.shard and not (options.seed or options.aim) else Shard()


def _checked_overrides(settings: list[str], nodes: int) -> dict[str, str]:
    """Return the settings of `--override`, and print what the nodes would warn of. Raises ValueError."""
    overrides = dict(assignments("--override", settings))
    if "num.partitions" in overrides:
        raise ValueError("the test must know the partitions of each topic: give --partitions, and not num.partitions")
    for warning in check_config(nodes, overrides, "--override") if overrides else ():
        print(f"warning: {warning}", file=sys.stderr)
    return overrides


class _Printer:
    """A printer writes the result of a campaign. It prints a failure as soon as the campaign has published it, and adds
    later what the runs after it have shown."""

    def __init__(
        self, invocation: _Invocation, is_real: bool, shrinks: bool, budget: Budget, status: StatusLine
    ) -> None:
        self.show = status.show
        self._status = status
        self._budget = budget
        self._invocation = invocation
        self._is_real = is_real
        self._shrinks = shrinks
        self._latest: Findings | None = None
        self._failure: Case | None = None
        """The failed run, once its report is on standard output."""

    def interim(self, findings: Findings) -> None:
        """Note the findings so far."""
        self._latest = findings
        if findings.failure is not None and self._shrinks:  # The report of the smaller run is the verdict.
            self.show(f"{headline(findings.failure)}. Shrinking that run; Ctrl-C reports it as it is")
        elif findings.failure is not None:
            self._failure = _failed(self._invocation, self._is_real, findings)
            self._status.erase()
            print(self._failure.text, flush=True)
        self._status.note(findings)

    def tick(self, struck: int) -> None:
        """Show the status. Raises `BudgetSpent`."""
        self._budget.check()
        self._status.update(struck)

    def final(self, findings: Findings, notes: Sequence[Case] = ()) -> int:
        """Print the verdict, write the JUnit file with the further cases `notes`, and return the exit code."""
        cases = [
            Case(name_of_run(passed, findings.summary), passed.processor_s, digest=passed.digest)
            for passed in findings.passed
        ]
        if findings.failure is None:
            code, text = verdict_of(findings, cases)
            print(text, *_timelines(self._invocation, findings), sep="\n")
        else:
            failure = self._failure or _failed(self._invocation, self._is_real, findings)
            additions = [UNREPEATABLE] * (self._failure is not None and findings.took_other_steps)
            additions += other_targets(findings)
            if findings.summary is not None and (table := OutcomeTable(findings).lines()):
                additions += ["", *table]
            for text in additions if self._failure else [failure.text, *additions]:
                print(text)
            cases.append(failure._replace(text="\n".join([failure.text, *additions])))
            code = FAILED if failure.result == "failure" else NO_VERDICT
        for line in hazard_lines(findings):
            print(line)
        runs = filter(None, (*findings.passed, findings.failure, findings.shrunk))
        redact = with_secrets(self._invocation.redact, {secret for run in runs for secret in run.secrets})
        _write_junit(self._invocation._replace(redact=redact), [*cases, *notes])
        return code

    def interrupted(self) -> int:
        """Print the verdict so far. An incomplete test is no pass, so the exit code is not 0."""
        if self._latest is None:
            print(f"{INTERRUPTION} {NO_RUN}")
            return INTERRUPTED
        if self._latest.failure is not None:
            return self.final(self._latest)
        print(f"{INTERRUPTION} This is the verdict so far:")
        self.final(self._latest, [Case("all runs", result="error", text=INTERRUPTION)])
        return INTERRUPTED

    def out_of_time(self, budget: str) -> int:
        """Print the verdict of the runs that have ended within the budget, and return the exit code."""
        text = f"The budget of {budget} is spent."
        if self._latest is None:
            print(f"{text} {NO_RUN}")
            _write_junit(self._invocation, [Case("verdict", result="error", text=f"{text} {NO_RUN}")])
            return NO_VERDICT
        if self._latest.failure is not None:
            text += " Further runs would only have refined this report."
        elif self._latest.summary.agenda.is_complete:
            text += " It has ended the random seeds."
        elif self._latest.summary.agenda.untried:
            text += " Calls that only a fault reveals get their faults last, and may be missing from this list."
        code = self.final(self._latest, [Case("further runs", result="skipped", text=text)])
        print(text)
        return code


def _search(system: System, invocation: _Invocation, plan: Plan, search: Search, printer: _Printer) -> Findings:
    """Perform the campaign with the mechanism that the options and this computer allow."""
    show = printer.show
    options = system.options
    test = plan.full.test
    foreign = first_foreign_program(test)
    if not options.real and is_traced(foreign, options.untraced, show):
        traced = plan._replace(small=plan.small.traced(), full=plan.full.traced())
        findings = search_in_child(search._replace(strategy=traced.perform), show, printer.interim, printer.tick)
        events = findings.failure.events if findings.failure and findings.summary is None else ()
        if not foreign and any(event.kind == LOGIN_REFUSED for event in events):
            show(f"warning: with --untraced, Python code needs no certificate. The service then {REAL_FILES}")
        return findings
    inherited = {**system.env_file, **os.environ}
    replacements = replacements_for(test, inherited)
    with environment_with(replacements):
        if replacements:
            show(f"inherited variables that now lead to the test: {', '.join(sorted(replacements))}")
            # A system file may have put the old values into any field of a service.
            sizes = sizes_of(system._replace(services=invocation.read().services))
            isolate = partial(with_replacements, inherited=inherited, replacements=replacements)
            small, full = (list(map(isolate, size.test.services)) for size in sizes)
            plan = plan._replace(small=plan.small.with_services(small), full=plan.full.with_services(full))
        if options.real:
            from odradek.sim.testing.command.real_runs import search_in_real_time  # noqa: PLC0415 - start-up time

            return search_in_real_time(plan, search, show, printer.interim, printer.tick)
        in_this_directory = [service for service in test.services if not service.directory]
        commands = [code for service in in_this_directory for code in (service.entry_point, service.migration)]
        untraced = search._replace(parcel=packed(partial(programs, *commands)), strategy=plan.perform)
        return search_in_child(untraced, show, printer.interim, printer.tick)


def programs(*commands: str | None) -> tuple[str | None, ...]:
    """This takes the position of a scenario, in whose arguments the search process looks for libraries to preload."""
    return commands


def _failed(invocation: _Invocation, real: bool, findings: Findings) -> Case:
    """Return the failed run of a campaign with its report. A problem of the set-up is an error, and no failure."""
    failure = findings.shrunk or findings.failure
    assert failure is not None
    coverage: Coverage | None = findings.summary
    if coverage is None and failure.rule not in (*GROUP_PROMISES, NO_COMMIT):
        return Case("set-up", failure.processor_s, "error", setup_problems.report(failure))
    name = "a run without faults" if coverage is None else name_of_run(failure, coverage)
    note = "It has no faults." if coverage is None else ""
    if coverage is not None and failure.seed in coverage.aimed:
        note = f"It has {coverage.aimed[failure.seed]}."
    words = invocation.words
    end = words.index("--") if "--" in words else len(words)
    cells = coverage.cells.get(failure.seed, []) if coverage else []
    command = shlex.join(
        [
            *_without_seeds(words[:end]),
            *invocation.pinned,
            *(word for cell in cells for word in ("--aim", cell)),
            "--seed",
        ]
    )
    report = failure_report(findings, command, real=real, note=note, tail=f" {shlex.join(words[end:])}".rstrip())
    page = write_timeline(invocation.name, report, failure, with_secrets(invocation.redact, failure.secrets))
    return Case(name, failure.processor_s, "failure", f"{report}\ntimeline: {page.as_uri()}")


def _timelines(invocation: _Invocation, findings: Findings) -> Iterator[str]:
    """Write the timelines of the runs with an outcome that awaits approval, and yield a line for each."""
    coverage: Coverage = findings.summary
    for passed in findings.passed:
        if passed.events:
            redact = with_secrets(invocation.redact, passed.secrets)
            page = write_timeline(invocation.name, review_of(coverage.judge, passed), passed, redact)
            yield labelled_line("timeline", f"{page.as_uri()} shows the new outcomes of seed {passed.seed}")


def _write_junit(invocation: _Invocation, cases: list[Case]) -> None:
    if invocation.junit:
        cases = [case._replace(name=invocation.redact(case.name), text=invocation.redact(case.text)) for case in cases]
        try:
            Path(invocation.junit).parent.mkdir(parents=True, exist_ok=True)
            Path(invocation.junit).write_text(junit_xml(invocation.name, cases), "utf-8")
        except OSError as error:
            raise ValueError(f"--junit {invocation.junit}: {error.strerror}") from None


def _without_seeds(words: list[str]) -> list[str]:
    kept = []
    for previous, word in zip(["", *words], words, strict=False):
        if previous not in CHOICES_OF_RUNS and word.partition("=")[0] not in (*CHOICES_OF_RUNS, "--approve"):
            kept.append(word)
    return ["sim", *kept]
