"""This module writes the table of the verdict that shows which fault at which call the service has survived.

Invariant: a cell claims survival only if its fault was seen to strike, in a run that has passed and has compared
something in each checked output of that service. Every other cell says why it claims less.
"""

from collections.abc import Iterable
from itertools import chain
from typing import Final

from odradek.sim.testing.command.profile.aiming import BAD_INPUT, BAD_INPUT_AND_KILL, WITH_KILL, Aims, kinds_at
from odradek.sim.testing.command.profile.error_paths import AFTER
from odradek.sim.testing.command.profile.profile import DELAYED_SENDS, Site
from odradek.sim.testing.command.verdict.coverage import INDENT, labelled_line
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Difference, Kind, Role, Target, TrialResult
from odradek.sim.testing.observing.observed import (
    CALL_ERROR,
    CALL_NO_REPLY,
    CALL_REFUSED,
    CALL_SLOW,
    DUPLICATE,
    LOSS,
    NEW_OUTCOME,
    SINGLE_FAILURES,
)
from odradek.sim.testing.services.faults import OUTAGE

COLUMNS: Final = {
    "killed": ("kill",),
    "terminated": ("stop",),
    "refused": (CALL_ERROR, CALL_REFUSED),
    "no reply": (CALL_NO_REPLY,),
    "slow": (CALL_SLOW,),
    "refused once": SINGLE_FAILURES,
}
"""The kinds of faults that must all have struck for each column."""
SURVIVED: Final = "ok"
STILL_RETRYING: Final = "still retrying"
"""The refusal has ended at its bound, and the service has recovered. A longer outage may make it give up."""
TOLERATED: Final = {
    LOSS: "accepted loss",
    NEW_OUTCOME: "new outcome",
    DUPLICATE: "duplicates",
    STILL_RETRYING: STILL_RETRYING,
}
"""What a cell says if its fault has caused a difference with this rule, or has ended in this way."""
NOT_TRIED: Final = "not tried"
MISSED: Final = "missed"
"""The fault was planned, but the service did not reach its moment."""
UNCHECKED: Final = "unchecked"
"""The fault has struck and nothing has stalled, but it has met too few inputs, or the effects or the recovery could
not be checked."""
WEAKEST_FIRST: Final = (NOT_TRIED, MISSED, UNCHECKED, *TOLERATED.values(), SURVIVED)


class Survival:
    """This class collects the results of the aimed runs that have passed. `sites` are the moments that get a row."""

    def __init__(self, aims: Aims, sites: dict[str, Site], judge: Judge) -> None:
        self._aims = aims
        self._sites = sites
        self._judge = judge
        self._results: dict[tuple[str, str], str] = {}
        """The result for each moment and kind of fault."""
        self._untried: set[tuple[str, str]] = set()
        self._stall = ""

    def add_rows(self, sites: dict[str, Site]) -> None:
        """Give these moments a row too."""
        self._sites = self._sites | sites

    def add(self, seed: int, result: TrialResult) -> None:
        """Note a run that has passed."""
        self._stall = self._stall or result.stall
        faults = self._aims.faults_of(seed)
        for fault in faults:
            cell = fault.trigger, fault.kind
            earlier = self._results.setdefault(cell, MISSED)
            if cell not in result.struck:
                continue
            if self.has_compared(result, *cell):
                rules = result.struck[cell] | tolerated_rules(result.differences if len(faults) == 1 else ())
                texts = [text for rule, text in TOLERATED.items() if rule in rules or text == earlier]
                self._results[cell] = texts[0] if texts else SURVIVED
            elif earlier == MISSED:
                self._results[cell] = UNCHECKED

    def has_compared(self, result: TrialResult, moment: str, kind: str) -> bool:
        """Return whether a run has compared something in each checked output, except those that only other services
        write. After an input that the references lack, no final state can be compared, so one output is enough."""
        if UNCHECKED in result.struck[moment, kind]:
            return False
        outputs = self._judge.checked_outputs
        uncompared = [target for target in outputs if not result.compared.get(target)]
        if uncompared == outputs or kind in (BAD_INPUT, BAD_INPUT_AND_KILL):
            return uncompared != outputs
        for target in uncompared:
            writers = {site.service for site in self._sites.values() if _writes(site, target)}
            if not writers or moment not in self._sites or self._sites[moment].service in writers:
                return False
        return True

    def lines(self, untried: Iterable[int] = ()) -> list[str]:
        """Return the lines of the verdict; none if no aimed run has passed. `untried` has the seeds of the cells that
        still need a run. Their fault has not been survived, even if it has struck at another input."""
        self._untried = {(cell.trigger, cell.kind) for seed in untried for cell in self._aims.faults_of(seed)}
        kills = [moment for (moment, kind), result in self._results.items() if kind == "kill" and result != MISSED]
        kills = [moment for moment in kills if AFTER not in moment]
        lines = [f"killed at:   {', '.join(kills)}"] if kills else []
        if any(moment for moment, _ in self._results):
            lines += self._table()
        lines += self._line_with_kill("outage", OUTAGE, "a cluster that was down for a minute")
        if self._stall:
            return [*lines, labelled_line("warning", self._stall)]
        return lines + self._line_with_kill("bad input", BAD_INPUT, "an input that cannot be parsed")

    def _line_with_kill(self, label: str, kind: str, description: str) -> list[str]:
        """Return the line of a fault that runs alone, and once more with a kill; none if neither run has passed."""
        alone, with_kill = self._result("", kind), self._result("", WITH_KILL[kind])
        text = f"{alone}, with {description}" + f"; {with_kill}, with a kill too" * (with_kill != NOT_TRIED)
        return [] if alone == with_kill == NOT_TRIED else [labelled_line(label, text)]

    def _table(self) -> list[str]:
        """The rows of the error paths stand below the others, under a line that names their cause."""
        rows = {"": [["", *COLUMNS]]}
        for trigger, site in self._sites.items():
            cells = []
            for kinds in COLUMNS.values():
                results = [self._result(trigger, kind) for kind in kinds if kind in kinds_at(site)]
                cells.append(min(results, key=WEAKEST_FIRST.index, default="-"))
            moment, _, cause = trigger.partition(AFTER)
            rows.setdefault(cause, []).append([f"  {moment}" if cause else moment, *cells])
        if (DELAYED_SENDS, "kill") in self._results:
            rows[""].append([DELAYED_SENDS, self._result(DELAYED_SENDS, "kill"), *["-"] * (len(COLUMNS) - 1)])
        widths = [max(map(len, column)) for column in zip(*chain(*rows.values()), strict=True)]
        texts = []
        for cause, own in rows.items():
            texts += [f"after {cause}:"] * bool(cause)
            texts += ["  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in own]
        return [f"survived:    {texts[0]}", *(INDENT + text for text in texts[1:])]

    def _result(self, moment: str, kind: str) -> str:
        result = NOT_TRIED if (moment, kind) in self._untried else self._results.get((moment, kind), NOT_TRIED)
        return min(result, UNCHECKED, key=WEAKEST_FIRST.index) if self._writes_unchecked(moment) else result

    def _writes_unchecked(self, moment: str) -> bool:
        """Return whether a moment writes outputs or ignored targets, and none of them is checked."""
        if (site := self._sites.get(moment)) is None:
            return False
        roles = self._judge.roles
        written = [
            target for target in (*roles.targets(Role.OUTPUT), *roles.targets(Role.IGNORED)) if _writes(site, target)
        ]
        return bool(written) and not any(target in self._judge.checked for target in written)


def _writes(site: Site, target: Target) -> bool:
    return target.name == site.target or any(target.name.endswith(f" {table}") for table in site.tables)


def tolerated_rules(differences: Iterable[Difference]) -> set[str]:
    """Return the rules of those differences that a cell names. An approved outcome is as good as a usual one."""
    rules = set()
    for difference in differences:
        judged = difference.judged
        if difference.rule == DUPLICATE or (judged and judged.kind is (Kind.LOSS if judged.is_approved else Kind.NEW)):
            rules.add(difference.rule)
    return rules
