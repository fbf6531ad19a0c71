"""This module prints the plan of `odradek apply` and its outcome, and decides the exit code.

Invariant: the last line claims no more than was compared.
"""

import sys
from collections import Counter
from enum import StrEnum

from odradek.io.base.quantities import is_size_setting
from odradek.io.base.text import lasting, plural, shown, sized
from odradek.io.cli.shared.listings import show_errors, show_result
from odradek.io.cli.shared.terminal import warn_harmless
from odradek.io.tools.apply.plan import Difference, Plan, Step

DRIFT_EXIT_CODE = 3
GAPS_SHOWN_MAX = 5


class Result(StrEnum):
    """What has become of a difference."""

    DIFFERS = "differs"
    UNKNOWN = "unknown"
    """A secret cannot be compared."""
    CHANGED = "changed"
    FAILED = "failed"
    UNDECLARED = "undeclared"
    """The cluster has something that the file lacks, and it stays. With `--strict`, that is drift."""
    KEPT = "kept"
    """The cluster keeps something on purpose, such as the login of this command. That is never drift."""


class Report:
    """The output of one run of the command. `output` is "text" or "json"."""

    def __init__(self, plan: Plan, output: str, *, is_strict: bool, executes: bool) -> None:
        self._plan = plan
        self._output = output
        self._is_strict = is_strict
        self._executes = executes
        self._results: Counter[Result] = Counter()
        self._errors = 0
        self._printed: set[str] = set()
        """The warnings and errors so far. Several steps may have the same."""
        self.failed_origins: set[str] = set()

    def show_step(self, step: Step) -> None:
        """Print a step of the preview, or one that was executed."""
        if step.change and step.change.differences[0].resource in self._vanished:
            return  # The summary names it.
        consequence = step.change.consequence if step.change else ""
        if consequence and (step.missing_consent or not step.error):
            warn_harmless(self._unless_printed(consequence))
        if step.refusal and not self._executes:
            warn_harmless(self._unless_printed(f"{step.origin}: {step.refusal}"))
        if step.error:
            self._errors += 1
            self.failed_origins.add(step.origin)
            show_errors(self._unless_printed(f"{step.origin}: {step.error}"))

        needs = step.missing_consent.value if step.missing_consent else ""
        for difference in step.change.differences if step.change else ():
            pending = Result.DIFFERS if difference.is_certain else Result.UNKNOWN
            result = Result.FAILED if step.error else Result.CHANGED if self._executes else pending
            self._show(difference, result, consequence=consequence, needs=needs)

    def finish(self) -> int:
        """Print what stays in the cluster and the summary, and return the exit code."""
        for difference, reason, is_drift in self._plan.leftovers:
            self._show(difference, Result.UNDECLARED if is_drift else Result.KEPT, reason=reason)
        for difference, advice in self._plan.manual:
            self._show(difference, Result.DIFFERS)
            warn_harmless([shown(advice)])
        if self._is_strict or self._plan.options.prunes:
            gaps = self._plan.state.gaps
            self._errors += len(gaps)
            show_errors(f"cannot compare {subject}: {error}" for subject, error in gaps.items())
        if self._errors:
            print(f"Errors: {self._errors}. Changes made: {self._results[Result.CHANGED]}.", file=sys.stderr)
            return 1
        if self._output == "text":
            print(self._summary())
        elif uncompared := self._uncompared():
            warn_harmless([shown(f"Not compared: {'; '.join(uncompared)}.")])
        has_drift = self._results[Result.DIFFERS] or (self._is_strict and self._results[Result.UNDECLARED])
        return DRIFT_EXIT_CODE if has_drift else 0

    @property
    def _vanished(self) -> list[str]:
        """The undeclared topics that another client has deleted meanwhile, as resources."""
        return [vanished.subject for vanished in self._plan.state.coverage.vanished.values()]

    @property
    def _has_rows_for_leftovers(self) -> bool:
        """A script may take any JSON object for drift. So it gets none for what stays in the cluster, unless an option
        or a scope shows that it expects them."""
        options = self._plan.options
        expects = self._is_strict or options.prunes or options.last_applied or self._plan.declared.scope
        return self._output == "text" or bool(expects)

    def _unless_printed(self, message: str) -> list[str]:
        new = [] if message in self._printed else [shown(message)]
        self._printed.add(message)
        return new

    def _show(self, difference: Difference, result: Result, **notes: str) -> None:
        """Print one difference. The `notes` that are not empty become fields of its JSON object."""
        self._results[result] += 1
        resource, name, current, declared, _ = difference
        text = f"{result:<8} {resource}: {name}: {'(none)' if current is None else _readable(name, current)}"
        if declared is not None:
            text += f" -> {_readable(name, declared)}"
        elif result not in (Result.UNDECLARED, Result.KEPT):
            text += " -> (removed)"
        if reason := notes.get("reason"):
            text += f" (stays: {reason})"
        fields = {"resource": resource, "property": name, "current": current, "declared": declared}
        if result in (Result.UNDECLARED, Result.KEPT) and not self._has_rows_for_leftovers:
            warn_harmless([shown(text)])
            return
        given = {key: note for key, note in notes.items() if note}
        show_result(self._output, shown(text), **fields, result=result.value, **given)

    def _summary(self) -> str:
        if self._results[Result.DIFFERS] > len(self._plan.manual):
            consents = dict.fromkeys(step.missing_consent.value for step in self._plan.steps if step.missing_consent)
            return f"Nothing was changed: add {' '.join(('--execute', *consents))}."
        if self._plan.manual:
            return f"The cluster has {plural(len(self._plan.manual), 'difference')} that --execute does not remove."
        declared = self._plan.declared
        undeclared = self._results[Result.UNDECLARED]
        uncompared = self._uncompared()
        where = "The cluster" if declared.scope is None else "Within the scope, the cluster"
        if kept := sum(leftover.difference.declared is not None for leftover in self._plan.leftovers):
            verdict = f"The cluster has what the file declares, except for {plural(kept, 'value')} that it keeps."
        elif not declared.has_resources and not declared.schemas:
            verdict = "The file declares nothing."
        elif undeclared or uncompared or self._results[Result.KEPT]:
            verdict = "The cluster has what the file declares."
        else:
            verdict = f"{where} matches the file."
        sentences = [verdict]
        if undeclared:
            sentences.append(f"{where} also has {plural(undeclared, 'undeclared item')}.")
        if uncompared:
            sentences.append(f"Not compared: {'; '.join(uncompared)}.")
        return shown(" ".join(sentences))

    def _uncompared(self) -> list[str]:
        gaps = [*self._plan.state.gaps, *self._plan.state.skipped]
        subjects = gaps[:GAPS_SHOWN_MAX]
        if len(gaps) > GAPS_SHOWN_MAX:
            subjects.append(f"{len(gaps) - GAPS_SHOWN_MAX} more resources")
        if self._results[Result.UNKNOWN]:
            subjects.append("secrets that the cluster does not reveal, which --execute writes")
        if self._plan.unread_secrets:
            subjects.append(f"{plural(self._plan.unread_secrets, 'optional secret')} without a source")
        if any(user.password is None for user in self._plan.declared.users.values()):
            subjects.append("the logins of users that have no password in the file")
        return subjects + self._plan.uncompared


def _readable(name: str, value: str) -> str:
    """Add to a number of milliseconds or bytes how much that is, as in "360000 (6 min)"."""
    number, _, remark = value.partition(" ")
    if not number.isascii() or not number.isdecimal() or not 4 <= len(number) <= 15:
        return value
    if name.endswith(".ms"):
        amount = lasting(int(number) / 1000)
    elif is_size_setting(name) or name.endswith("_byte_rate"):
        amount = sized(int(number))
    else:
        return value
    return f"{number} ({amount}) {remark}".rstrip()
