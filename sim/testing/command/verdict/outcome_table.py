"""This module counts the outcomes of a campaign, and writes all that the verdict says about them."""

from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import product
from typing import Final

from odradek.sim.testing.command.setup.approvals import ALLOWED, LOST, USUAL, DetailChanges, approve, entry
from odradek.sim.testing.command.verdict.coverage import INDENT, Coverage, counted, labelled_line
from odradek.sim.testing.judging.details import broken, change_of, constant_details
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import ALL_INPUTS, Judged, Kind, Outcome, Sighting, TrialResult, Verb
from odradek.sim.testing.running.search import Findings
from odradek.sim.testing.scenarios.runs import Run

ROWS_MAX: Final = 20
"""The table has at most so many rows for each topic or route. The rarest of the harmless outcomes are left out."""
WIDTH_MAX: Final = 100
"""A longer outcome has its numbers on the next line."""
IF_INTENDED: Final = "If that is intended, run the command with --approve."
UNUSUAL: Final = (Kind.NEW, Kind.DEAD_LETTER, Kind.LOSS)
EXCUSES: Final = {
    Kind.UNCONFIRMED: "refused or unanswered, with all effects or none",
    Kind.DEAD_LETTER: "in dead letters",
    Kind.UNCOMPARED: "not compared, since a batch was not full or effects vary without faults",
    Kind.NEW: "with an outcome that only faults produce",
    Kind.LOSS: "with a loss that you have accepted",
}


class OutcomeTable:
    """This class holds the outcomes of all runs of a campaign, including the one that has failed."""

    def __init__(self, findings: Findings) -> None:
        coverage: Coverage = findings.summary
        self._judge = coverage.judge
        self._has_failed = findings.failure is not None
        self._with_faults: Counter[Judged] = Counter()
        self._seeds: dict[Judged, int] = {}
        """The first seed with each outcome."""
        self._without_faults = Counter(self._judge.usual_counts)
        self._sightings: set[Sighting] = set(self._judge.details.sightings)
        self._sightings.update(own for run in findings.passed for own in run.result.sightings)
        self._details = constant_details(self._sightings)
        for run in filter(None, (*findings.passed, findings.failure)):
            if isinstance(run.result, TrialResult):
                self._add(run, run.result)

    def _add(self, run: Run, result: TrialResult) -> None:
        for judged, count in result.outcomes.items():
            if judged.kind is Kind.USUAL and not result.faults:
                self._without_faults[judged.outcome] += count
            else:
                self._with_faults[judged] += count
                self._seeds.setdefault(judged, run.seed)

    def lines(self) -> list[str]:
        """Return the table, and the lines on the excused inputs and on what needs approval."""
        rows = self._rows()
        if not any(outcome.effects or outcome.response for outcome, _ in rows):
            return []
        width = min(WIDTH_MAX, max(len(text) for outcome, _ in rows for text in (str(outcome), outcome.source)))
        table = []
        for source in dict.fromkeys(outcome.source for outcome, _ in rows):
            own = [row for row in rows if row[0].source == source]
            shown = sorted(own, key=lambda row: not row[1])[:ROWS_MAX]
            table.append(f"{f'[{source}]':<{width + 2}} without faults   with faults")
            for outcome, remark in (row for row in own if row in shown):
                usual, faulty = rows[outcome, remark]
                text = str(outcome)
                if len(text) > width:
                    table.append(text)
                    text = ""
                table.append(f"{text:<{width}}   {usual:>14,}   {faulty:>11,}   {remark}".rstrip())
            table += [f"and {len(own) - ROWS_MAX} more"] * (len(own) > ROWS_MAX)
        return [labelled_line("outcomes", table[0]), *(INDENT + line for line in table[1:]), *self._notes()]

    def approve(self, path: str) -> list[str]:
        """Write all outcomes but the losses to a file, and return the lines that report it. Raises ValueError."""
        judge = self._judge
        unusual = [own for own in self._with_faults if own.kind in (Kind.NEW, Kind.DEAD_LETTER) and not own.is_approved]
        allowed = {*judge.usual_counts, *judge.gaps, *(own.outcome for own in unusual if own.is_confirmed)}
        for own in sorted(unusual, key=lambda own: own.outcome):
            if not own.is_among(allowed):
                allowed.add(own.outcome)
        approved = judge.demands.approvals.details if judge.demands.approvals and not self._has_failed else ()
        details = DetailChanges(self._details, broken(approved, self._sightings).keys())
        vanished = set() if self._has_failed else set(judge.vanished)
        changes = approve(path, judge.usual.reliable, allowed, vanished, details)
        text = (
            f"{path} has {counted(len(changes), 'change')}. Review and commit it" if changes else f"{path} is unchanged"
        )
        if self._has_failed:
            text += ". It may be incomplete, since the test has ended at its first failure"
        return [labelled_line("approved", text), *(INDENT + change for change in changes)]

    def _rows(self) -> dict[tuple[Outcome, str], list[int]]:
        """Return how often each outcome has occurred without and with faults, by the outcome and its remark."""
        rows = {(outcome, ""): [count, 0] for outcome, count in self._without_faults.most_common()}
        for judged, count in sorted(self._with_faults.most_common(), key=lambda item: item[0].kind in UNUSUAL):
            rows.setdefault((judged.outcome, self._remark(judged)), [0, 0])[1] += count
        if approvals := self._judge.demands.approvals:
            unseen = (approvals.allowed | approvals.lost) - {outcome for outcome, _ in rows} - self._judge.gaps
            rows |= {(outcome, "approved, not seen"): [0, 0] for outcome in sorted(unseen)}
        return rows

    def _remark(self, judged: Judged) -> str:
        if judged.kind not in UNUSUAL:
            return Kind.UNCOMPARED.value if judged.kind is Kind.UNCOMPARED else ""
        if judged.is_approved:
            return "accepted loss" if judged.kind is Kind.LOSS else "approved"
        return f"{judged.kind.value}, seed {self._seeds[judged]}"

    def _notes(self) -> list[str]:
        demands = self._judge.demands
        excused: Counter[Kind] = Counter()
        for judged, count in self._with_faults.items():
            if not self._judge.forbids(judged):
                excused[judged.kind] += count
        lines = [
            labelled_line("excused", f"{counted(excused[kind], 'input')} {reason}")
            for kind, reason in EXCUSES.items()
            if excused[kind]
        ]
        if excused[Kind.NEW] and not (demands.approvals or demands.approves):
            lines.append(labelled_line("new", "if these outcomes are right, --approve them; --strict forbids them"))
        if demands.approvals and not (demands.approvals.details or demands.approves) and self._details:
            text = f"{demands.approvals.path} does not say what each effect carries and adds, so that is not checked"
            lines.append(labelled_line("warning", f"{text}. Run the command with --approve"))
        return [*lines, *(labelled_line("totals", text) for text in self._additions()[:ROWS_MAX])]

    def _additions(self) -> list[str]:
        """Say what each outcome that only faults produce adds to each total, or that this is unknown."""
        additions = {(subject, fact.field): fact for subject, fact in self._details if fact.verb == Verb.ADDS}
        unusual = {own.outcome for own in self._with_faults if own.kind in (Kind.NEW, Kind.DEAD_LETTER)}
        unusual = {outcome for outcome in unusual if outcome.source != ALL_INPUTS}
        texts = []
        for outcome, total in product(sorted(unusual) * (not self._has_failed), self._judge.details.totals):
            fact = additions.get((outcome, total.name))
            texts.append(f"'{outcome}' {fact}" if fact else f"not checked what '{outcome}' adds to {total.name}")
        return texts


def changes_without_faults(judge: Judge) -> list[str]:
    """Return the report of a system whose runs without faults depart from its file; empty if they do not."""
    approvals = judge.demands.approvals
    if approvals is None or judge.demands.approves:
        return []
    if not (judge.vanished or judge.unapproved):
        changes = [f"  [{own.subject.source}] {change_of(own, seen)}" for own, seen in judge.details.changed.items()]
        headline = f"An outcome has changed: without any fault, the system differs from {approvals.path}"
        return [headline, *changes[:ROWS_MAX], IF_INTENDED] if changes else []
    headline = "A usual outcome has vanished" if judge.vanished else "An outcome is not approved"
    lines = [f"{headline}: without any fault, the system differs from {approvals.path}"]
    for source in sorted({outcome.source for outcome in (*judge.vanished, *judge.unapproved)}):
        lines.append(f"  [{source}]")
        for sign, outcomes in (("-", judge.vanished), ("+", judge.unapproved)):
            lines += [f"{sign} {entry(USUAL, outcome)}" for outcome in outcomes if outcome.source == source]
    return [*lines, IF_INTENDED]


def difference_of(judge: Judge, judged: Judged) -> list[str]:
    """Return the lines that compare a forbidden outcome with the nearest right one, and say how to accept it."""
    outcome = judged.outcome
    approvals = judge.demands.approvals
    right = [*judge.usual_counts, *sorted(approvals.allowed if approvals and judged.kind is not Kind.LOSS else ())]
    lines = []
    if nearest := _nearest(outcome, right):
        sort = "usual" if nearest in judge.usual_counts else "approved"
        lines = [f"Its outcome, compared with the nearest {sort} one:", *_compared(nearest.parts, outcome.parts)]
    if judged.kind is not Kind.LOSS:
        advice = f", or add this line to {approvals.path}:" if approvals else "."
        lines.append(f"If it is right, run the command with --approve{advice}")
    elif approvals or judge.demands.approves:
        lines.append("--approve accepts no loss. To accept this one, add this line to the file yourself:")
    if approvals or judge.demands.approves:
        lines += [f"  [{outcome.source}]", f"  {entry(LOST if judged.kind is Kind.LOSS else ALLOWED, outcome)}"]
    return lines


def _nearest(outcome: Outcome, others: Iterable[Outcome]) -> Outcome | None:
    alike = [other for other in others if other.source == outcome.source and other != outcome]
    return min(alike, key=lambda other: len({*other.parts} ^ {*outcome.parts}), default=None)


def _compared(before: Sequence[str], after: Sequence[str]) -> list[str]:
    kept = [f"  {' ' if part in after else '-'} {part}" for part in before]
    return kept + [f"  + {part}" for part in after if part not in before]
