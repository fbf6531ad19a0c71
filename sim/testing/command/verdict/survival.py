"""This module writes the table of the verdict that shows which fault at which call the service has survived.

Invariant: a cell claims survival only if its fault was seen to strike, in a run that has passed and has compared
something in each checked output of that service, apart from an outbox. Every other cell says why it claims less.
"""

import shlex
from collections.abc import Iterable
from itertools import chain, filterfalse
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
    DELIVERY,
    DUPLICATE,
    LOSS,
    NEW_OUTCOME,
    SERVICE_REPLY,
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
"""The fault has struck and nothing has stalled, but a line below the table gives the reason to claim no more."""
FEW_INPUTS: Final = "too few inputs were left to meet the fault. Give a higher --count"
NO_RECOVERY_SEEN: Final = "too few later inputs needed this call to show that it works again. Give a higher --count"
DOUBTS: Final = (FEW_INPUTS, NO_RECOVERY_SEEN)
"""A run adds these to the rules of a cell in `TrialResult.struck`. Such a cell of a sweep is repeated alone."""
NO_OUTPUT: Final = "no output is checked, so only stalls and skips were. Name one with --output"
WEAKEST_FIRST: Final = (NOT_TRIED, MISSED, UNCHECKED, *TOLERATED.values(), SURVIVED)


class Survival:
    """This class collects the results of the aimed runs that have passed. `sites` are the moments that get a row."""

    def __init__(self, aims: Aims, sites: dict[str, Site], judge: Judge) -> None:
        self._aims = aims
        self._sites = sites
        self._judge = judge
        self._results: dict[tuple[str, str], str] = {}
        """The result for each moment and kind of fault."""
        self._reasons: dict[tuple[str, str], str] = {}
        """Why the latest run that has left a cell unchecked has done so."""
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
            if not (reason := self.why_unchecked(result, *cell)):
                rules = result.struck[cell] | tolerated_rules(result.differences if len(faults) == 1 else ())
                texts = [text for rule, text in TOLERATED.items() if rule in rules or text == earlier]
                self._results[cell] = texts[0] if texts else SURVIVED
            elif earlier in (MISSED, UNCHECKED):
                self._results[cell] = UNCHECKED
                self._reasons[cell] = reason

    def why_unchecked(self, result: TrialResult, moment: str, kind: str) -> str:
        """Return why a run does not show that a fault was survived, and the remedy; empty if it does. It must have
        compared something in each checked output, except those that only other services write."""
        if doubts := [doubt for doubt in DOUBTS if doubt in result.struck[moment, kind]]:
            return doubts[0]
        outputs = self._judge.checked_outputs
        if not outputs:
            return NO_OUTPUT
        uncompared = [target for target in outputs if not result.compared.get(target)]
        if uncompared == outputs:
            return _why_uncompared(uncompared[0], result)
        if kind in (BAD_INPUT, BAD_INPUT_AND_KILL):
            return ""  # After an input that the references lack, no final state can be compared.
        if not any(target.is_append_only for target in uncompared):  # Then all that an outbox relays was compared.
            uncompared = list(filterfalse(self._is_outbox, uncompared))
        for target in uncompared:
            writers = {site.service for site in self._sites.values() if _writes(site, target)}
            if not writers or moment not in self._sites or self._sites[moment].service in writers:
                return _why_uncompared(target, result)
        return ""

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
            lines.append(labelled_line("warning", self._stall))
        else:
            lines += self._line_with_kill("bad input", BAD_INPUT, "an input that cannot be parsed")
        return lines + self._explanations()

    def _explanations(self) -> list[str]:
        """Return a line for each reason for which cells are unchecked, and below it the moments of those cells."""
        kinds: dict[str, dict[str, list[str]]] = {}
        for moment, kind in self._results:
            if self._result(moment, kind) == UNCHECKED:
                reason = self._why_not_followed(moment) or self._reasons[moment, kind]
                column = next((name for name, own in COLUMNS.items() if kind in own), kind)
                kinds.setdefault(reason, {}).setdefault(moment or "at any moment", []).append(column)
        lines = []
        for reason, by_moment in kinds.items():
            lines.append(labelled_line(UNCHECKED, reason))
            lines += [f"{INDENT}  {moment}: {', '.join(dict.fromkeys(own))}" for moment, own in by_moment.items()]
        return lines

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
        return min(result, UNCHECKED, key=WEAKEST_FIRST.index) if self._why_not_followed(moment) else result

    def _why_not_followed(self, moment: str) -> str:
        """Return why no check shows what a moment writes, and the remedy; empty if one does, or if it writes no output.
        A loss in an outbox shows in the outputs to which its rows are relayed."""
        if (site := self._sites.get(moment)) is None:
            return ""
        judge = self._judge
        targets = (*judge.roles.targets(Role.OUTPUT), *judge.roles.targets(Role.IGNORED))
        written = [target for target in targets if _writes(site, target)]
        if not written or any(target in judge.checked or self._is_outbox(target) for target in written):
            return ""
        name = written[0].name
        if judge.has_role(written[0], Role.IGNORED):
            return f"{name} is ignored. Leave it out of --ignore to have it checked"
        remedy = "Put {n} into an id of the samples that reaches it"
        return f"{name} is not checked. {remedy}, or give {_option('--bookkeeping', written[0])} if it holds no results"

    def _is_outbox(self, target: Target) -> bool:
        """Return whether a table is relayed to a checked output: by its name, or since a service without any input of
        its own changes it."""
        sites = self._sites.values()
        writers = {site.service for site in sites if _writes(site, target)}
        outputs = [own for own in self._judge.checked_outputs if own.is_append_only]
        relays = writers & {site.service for site in sites if any(_writes(site, own) for own in outputs)}
        if "outbox" not in target.name.lower():
            relays -= {site.service for site in sites if site.kind in (DELIVERY, SERVICE_REPLY)}
        return bool(relays) and not target.is_append_only


def _why_uncompared(target: Target, result: TrialResult) -> str:
    if any(not judged.is_confirmed for judged in result.outcomes):
        cause = "a request without success may have changed each of its keys"
        remedy = "Give --retries 3, so that clients repeat a request without a response"
    else:
        cause = "each of its inputs or keys has met a failure, or still waited for its batch"
        remedy = "Give a higher --count, with more keys"
    accept = f"or {_option('--bookkeeping', target)} if it holds no results"
    return f"{target.name} was not compared, since {cause}. {remedy}, {accept}"


def _option(option: str, target: Target) -> str:
    return f"{option} {shlex.quote(target.name.removeprefix('the '))}"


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
