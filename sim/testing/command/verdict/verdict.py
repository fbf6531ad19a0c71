"""This module writes the verdict of a campaign: one line for the whole, and lines for each target.

Scripts parse the line `N seeds passed, with M faults` and the labels of the other lines, so these keep their form.
"""

from typing import Final

from odradek.sim.testing.command.verdict.agenda import Agenda
from odradek.sim.testing.command.verdict.coverage import Coverage, counted, labelled_line
from odradek.sim.testing.command.verdict.junit import Case
from odradek.sim.testing.command.verdict.outcome_table import OutcomeTable, changes_without_faults
from odradek.sim.testing.command.verdict.survival import MISSED, NOT_TRIED
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Difference, Kind, Role, Target
from odradek.sim.testing.observing.observed import DUPLICATE, GROUP_PROMISES, WRONG_ORDER, WRONG_STATE
from odradek.sim.testing.reporting.report import HEADLINES
from odradek.sim.testing.running.search import Findings
from odradek.sim.testing.scenarios.runs import Run

FAILED: Final = 2
NO_VERDICT: Final = 3
"""The exit code after a problem of the set-up, if the outputs of the service could not be checked, if the faults have
not struck, and if the budget has not sufficed."""
READS_OUTSIDE: Final = "the service reads something outside of the simulation, such as a file of an earlier run"
ONLY_READS: Final = "loss and duplicates, since the service only reads: no record, row or call was seen"
FLAW_LABELS: Final = {WRONG_ORDER: "wrong order", WRONG_STATE: "race"}


def verdict_of(findings: Findings, cases: list[Case]) -> tuple[int, str]:
    """Return the exit code and the verdict of a campaign without a failed run, and add to `cases` what no run shows."""
    coverage: Coverage = findings.summary.after([passed.result for passed in findings.passed])
    judge = coverage.judge
    if text := failure_without_faults(judge):
        cases.append(Case("a run without faults", result="failure", text=text))
        return FAILED, text
    runs = findings.passed
    aimed = [coverage.aimed[passed.seed] for passed in runs if passed.seed in coverage.aimed]
    seeds = len(runs) - len(aimed) or len(runs)
    faults = sum(passed.result.faults for passed in runs)
    lines = _target_lines(coverage, runs)
    left_out = _left_out(coverage.agenda, cases)
    if headline := _why_unfinished(findings, coverage.agenda, faults):
        so_far = [*lines, *OutcomeTable(findings).lines(), *coverage.survival] if runs else []
        cases.append(Case("verdict", result="error", text="\n".join([headline, *so_far, *left_out])))
        return NO_VERDICT, cases[-1].text
    if coverage.obstacle:
        shown = f"Nothing has stalled or was skipped in {counted(len(runs), 'run')} with {counted(faults, 'fault')}."
        lines.append(f"There is no verdict. {coverage.obstacle} {shown}")
        cases.append(Case("verdict", result="error", text="\n".join(lines)))
        return NO_VERDICT, cases[-1].text
    if not runs and coverage.agenda.shard.total > 1:
        return 0, "\n".join(["This shard has no run with faults, since there are more shards than runs.", *left_out])
    cases += [Case(name, result="skipped", text=f"not checked: {why}") for name, why in coverage.unchecked.items()]
    lines += [*OutcomeTable(findings).lines(), *coverage.survival]
    if coverage.unrepeatable_seed is not None:
        lines.append(labelled_line("warning", f"seed {coverage.unrepeatable_seed} does not repeat: {READS_OUTSIDE}"))
    promises = ", ".join(GROUP_PROMISES)
    promises += ", no proven loss" if coverage.checked else "; only stalls and skips were checked"
    promises += " but the accepted ones" * any(own.kind is Kind.LOSS for run in runs for own in run.result.outcomes)
    promises += ", nothing twice" * judge.demands.exactly_once
    return 0, "\n".join([f"{seeds} seeds passed, with {faults} faults: {promises}", *lines, *left_out])


def _why_unfinished(findings: Findings, agenda: Agenda, faults: int) -> str:
    """Return the headline for a campaign that was ended before it could pass, or whose faults have not struck; empty
    for any other. `faults` is the number of those that have."""
    if findings.suspicion:
        return f"There is no verdict, since this failure was still being checked:\n{findings.suspicion}"
    if agenda.untried:
        return f"There is no verdict: {len(agenda.untried)} of {len(agenda.planned)} aimed faults were not tried."
    if not agenda.is_complete:
        return "There is no verdict: not all runs have ended."
    if missed := [name for seed, name in agenda.missed.items() if seed in agenda.named]:
        return f"There is no verdict: {missed[0]!r} has not struck. Leave out --aim and --seed to try all faults."
    if agenda.needs_fault and not faults:
        return "There is no verdict: no fault has struck. Give other --faults, or more --seeds."
    return ""


def _left_out(agenda: Agenda, cases: list[Case]) -> list[str]:
    """Return the lines about the aimed faults that were missed or not tried, and add those to `cases`."""
    lines = []
    for label, cells in ((MISSED, agenda.missed), (NOT_TRIED, agenda.untried)):
        cases += [Case(name, result="skipped", text=label) for name in cells.values()]
        lines += [labelled_line(label, name) for name in cells.values()]
    if agenda.shard.total > 1:
        text = f"{agenda.shard.number}/{agenda.shard.total} has {counted(len(agenda.planned), 'aimed fault')}"
        text += f", and leaves {len(agenda.of_other_shards)} to the other shards"
        cases.append(Case("other shards", result="skipped", text="\n".join([text, *agenda.of_other_shards])))
        lines.append(labelled_line("shard", text))
    return lines


def failure_without_faults(judge: Judge) -> str:
    """Return the report of a test that its runs without faults already fail; empty if they do not."""
    if judge.demands.strict and judge.flaws:
        flaws = [f"{HEADLINES[rule]}: {text}" for (rule, _), text in judge.flaws.items()]
        return "\n".join([*flaws, "This happens without any fault, and --strict forbids it."])
    return "\n".join(changes_without_faults(judge))


def other_targets(findings: Findings) -> list[str]:
    """Return the lines that end the report of a failed run: the verdict for each target, if there are several."""
    coverage: Coverage | None = findings.summary
    if coverage is None or not coverage.judge.failed or len(coverage.judge.roles.assignments) < 2:
        return []
    failed = [labelled_line("failed", f"{target.name}, {text}") for target, text in coverage.judge.failed.items()]
    return ["", "Each target, in the runs that were made:", *failed, *_target_lines(coverage, findings.passed)]


def _target_lines(coverage: Coverage, runs: list[Run]) -> list[str]:
    judge = coverage.judge
    lines = [labelled_line("checked", check) for check in coverage.checked]
    lines += [labelled_line("not checked", f"{name}: {why}") for name, why in coverage.unchecked.items()]
    if not (judge.roles.assignments or judge.unseen):
        lines.append(labelled_line("not checked", ONLY_READS))
    for (rule, _), text in judge.flaws.items():
        lines.append(labelled_line(FLAW_LABELS[rule], f"without any fault, {text}. --strict forbids that"))
    for target, (seconds, seed) in judge.late.items():
        text = f"{target.name} got an effect only after about {seconds:.0f} s, in seed {seed}"
        lines.append(labelled_line("late", text))
    return [*lines, *_tolerated(judge, runs), *(labelled_line("role", sentence) for sentence in coverage.roles)]


def _tolerated(judge: Judge, runs: list[Run]) -> list[str]:
    """Return a line for each sort of difference that has failed no run, with the number of runs that have shown it."""
    sorts: dict[tuple[str, Target], dict[int, Difference]] = {}
    for number, run in enumerate(runs):
        for difference in run.result.differences:
            for label in _labels(judge, difference):
                sorts.setdefault((label, difference.target), {}).setdefault(number, difference)
    lines = []
    for (label, target), by_run in sorts.items():
        number, difference = next(iter(by_run.items()))
        share = f"{target.name}, in {len(by_run)} of {counted(len(runs), 'run')}"
        example = f"In seed {runs[number].seed}, {judge.sentence(difference)}"
        texts = {
            "duplicates": f"{share}; --exactly-once forbids them",
            "warning": f"{share}, has duplicates that only a check shows which is newer than the approved file",
            "wrong total": f"{share}, counts an input twice, which you have approved. {example}",
            "wrong order": f"{share}; --strict forbids that. {example}",
            "note": f"{share}, differs after a fault; as bookkeeping, it may. {example}",
        }
        lines.append(labelled_line(label, texts[label]))
    return lines


def _labels(judge: Judge, difference: Difference) -> list[str]:
    if judge.has_role(difference.target, Role.BOOKKEEPING):
        return ["note"]
    if difference.rule == DUPLICATE:
        label = "warning" if judge.demands.exactly_once else "duplicates"  # Otherwise that run would have failed.
        return [label] * (not difference.target.allows_duplicates) + ["wrong total"] * difference.inflates_total
    return ["wrong order"] * (difference.rule == WRONG_ORDER and (WRONG_ORDER, difference.target) not in judge.flaws)
