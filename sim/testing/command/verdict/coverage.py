"""This module says what a campaign checks, in the words of the verdict."""

from collections.abc import Sequence
from itertools import filterfalse
from typing import Final, NamedTuple

from odradek.sim.testing.command.verdict.agenda import Agenda
from odradek.sim.testing.judging.fields import WHOLE, field_label, name_of
from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Assignment, Role, Target, TrialResult
from odradek.sim.testing.judging.roles import NAMED
from odradek.sim.testing.observing.observed import WRONG_STATE

VARIES: Final = "its effects differ between runs without faults, or do not depend on the input"
NEVER_COMPARED: Final = "no run could compare it, since it depends on inputs that failed or still waited"
UNDECIDED: Final = "timing or chance decides which input gets which, and how many do"
CLEANED: Final = "the service removes its rows after a while, also without faults"
OF_WHOLE_BATCH: Final = "that may describe a whole batch, and only its items are compared"
UNSPLIT: Final = "one effect has several inputs, and cannot be split into lines or list items"
FIELDS_NAMED_MAX: Final = 8
INDENT: Final = " " * 13
"""The width of the labels in the verdict."""
ROLE_PHRASES: Final = {
    Role.OUTPUT: "is an output",
    Role.DEAD_LETTERS: "holds dead letters",
    Role.BOOKKEEPING: "is bookkeeping",
    Role.IGNORED: "is ignored",
}


class Coverage(NamedTuple):
    """This is what a campaign has checked. A campaign that ends in a run without faults has none."""

    judge: Judge
    aimed: dict[int, str]
    """The description of each aimed run, by its seed."""
    unrepeatable_seed: int | None = None
    """A seed that has passed, and has taken other steps in a second run."""
    survival: Sequence[str] = ()
    """The lines of the verdict about the aimed faults."""
    uncompared: Sequence[Target] = ()
    """The outputs that have a check, but in which no run has compared anything."""
    cells: dict[int, list[str]] = {}  # noqa: RUF012 - it is never changed
    """The names of the faults of each aimed run, by its seed."""
    guesses: dict[Target, Assignment] = {}  # noqa: RUF012 - it is never changed
    """The roles of the targets that the runs with faults have reached, unless the user has named them."""
    agenda: Agenda = Agenda()

    def after(self, results: Sequence[TrialResult]) -> Coverage:
        """Return what the runs with these results have really checked."""
        outputs = self.judge.checked_outputs if results else []
        uncompared = [own for own in outputs if not any(run.compared.get(own) for run in results)]
        guesses = {target: own for run in results for target, own in run.roles.items() if own.reason != NAMED}
        return self._replace(uncompared=uncompared, guesses=guesses)

    @property
    def checked(self) -> list[str]:
        """A phrase for each check that can still fail a run, with its target."""
        judge = self.judge
        phrases = [
            f"{target.name}, for each of {len({index for check in checks for index in check.expected})} inputs"
            for target, checks in judge.per_input.items()
            if self._is_judged(target)
        ]
        for target, state in judge.per_key.items():
            if self._is_judged(target):
                phrases.append(f"{target.name}, by the final state of {counted(len(state.expected), 'key')}")
        for target in filter(self._is_judged, judge.by_outcome):
            phrases.append(f"{target.name}, by the outcome of each input")
        return phrases

    @property
    def unchecked(self) -> dict[str, str]:
        """Why something could not be compared, by its name. A table with a race is reported as that instead."""
        judge = self.judge
        reasons = {name: unseen.reason for name, unseen in judge.unseen.items()}
        reasons |= {target.name: NEVER_COMPARED for target in self.uncompared}
        for target in filter(self._is_judged, judge.checked):
            reasons |= _named_fields(judge.batches.left_out.get(target, set()), target, OF_WHOLE_BATCH)
            if target not in judge.per_key:
                ids = {check.selector.path for check in judge.per_input.get(target, ()) if check.selector.part == WHOLE}
                reasons |= _named_fields(judge.usual.unsplit.get(target, set()) - ids, target, UNSPLIT)
        reasons |= {target.name: CLEANED for target in filter(self._is_judged, judge.usual.cleaned)}
        for target in filter(self._is_judged, judge.unchecked):
            if (WRONG_STATE, target) not in judge.flaws:
                reasons["a part of " * (target in judge.per_input) + target.name] = VARIES
        for target in filter(self._is_judged, judge.usual.withdrawn):
            for difference in judge.usual.withdrawn[target]:
                fields = ", ".join(map(name_of, difference.paths))
                name = f"{fields} in {target.name}" if fields and target in judge.checked else target.name
                reasons.setdefault(name, f"even without faults, {judge.sentence(difference)}")
        return reasons | {f"the {name}": UNDECIDED for name in judge.undecided}

    @property
    def roles(self) -> list[str]:
        """A sentence on the role of each target."""
        roles = self.judge.roles
        sentences = [
            f"{target.name} {ROLE_PHRASES[role]}" + f", {reason}" * bool(reason)
            for target, (role, reason) in (roles.assignments | self.guesses).items()
        ]
        ignored_files = {unseen.ignored_as for unseen in self.judge.unseen.values()}
        for role in Role:
            for name in filterfalse(ignored_files.__contains__, roles.unused_names(role)):
                sentences.append(f"{name} {ROLE_PHRASES[role]}, {NAMED}, but nothing reaches it without faults")
        return sentences

    @property
    def obstacle(self) -> str:
        """Why runs without a failure are no pass; empty if they are."""
        judge = self.judge
        outputs = judge.roles.targets(Role.OUTPUT)
        # A later shard may have only runs that cannot compare an output. The first one answers for that.
        uncompared = self.uncompared if self.agenda.shard.number == 1 else ()
        compared = [target for target in judge.checked_outputs if target not in uncompared]
        for target in outputs:
            if any(not difference.paths for difference in judge.usual.withdrawn.get(target, ())):
                return f"Effects are missing from {target.name} in some runs without faults."
            if target not in compared and judge.roles.assignments[target].reason == NAMED:
                return f"The output that you have named could not be checked: {target.name}."
        if compared:
            return ""
        if outputs:
            return "No output could be checked."
        if any(unseen.may_hold_results for unseen in judge.unseen.values()):
            return "The service keeps its results where the test cannot see them."
        if judge.roles.assignments:
            return "The service writes no output. If a target above is one, name it with --output."
        return "--exactly-once needs an output." if judge.demands.exactly_once else ""

    def _is_judged(self, target: Target) -> bool:
        is_bookkeeping = self.judge.has_role(target, Role.BOOKKEEPING)
        return not (is_bookkeeping or target in self.judge.failed or target in self.uncompared)


def _named_fields(paths: set[str], target: Target, reason: str) -> dict[str, str]:
    """Return the entry of `Coverage.unchecked` for some fields of a target; none if there are no fields."""
    labels = sorted({field_label(path.partition(".word ")[0]) for path in paths})
    more = f" and {len(labels) - FIELDS_NAMED_MAX} more" * (len(labels) > FIELDS_NAMED_MAX)
    return {f"{', '.join(labels[:FIELDS_NAMED_MAX])}{more} in {target.name}": reason} if labels else {}


def counted(number: int, noun: str) -> str:
    """Return a number with its noun, such as `1 key` or `2 keys`."""
    return f"{number} {noun}{'s' * (number != 1)}"


def labelled_line(label: str, text: str) -> str:
    """Return a line of the verdict."""
    return f"{label}:".ljust(len(INDENT)) + text
