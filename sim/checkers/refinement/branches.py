"""This module counts how often a run passes each branch of the specifications that it is checked against.

A branch is a disjunct, or an arm of an IF, within an action. It is named by its first line. `coverage.py` says which
branches the runs should pass.

Invariant: the counters of a specification accumulate over the whole process, so a run reports only their increase since
it began to follow that specification.
"""

from collections.abc import Iterable

from odradek.specs.checker.spec import Spec
from odradek.specs.tla.program import Mark


class Branches:
    """Counts which branches of some specifications are passed from now on."""

    def __init__(self, specs: Iterable[Spec] = ()) -> None:
        self.before: dict[Spec, dict[Mark, int]] = {}
        for spec in specs:
            self.follow(spec)

    def follow(self, spec: Spec) -> None:
        """Count the branches of this specification, too.  Calling it again does nothing."""
        if spec not in self.before:
            self.before[spec] = dict(spec.coverage())

    def passed(self) -> dict[str, int]:
        """How often each branch was passed, by its name in the tallies."""
        counts: dict[str, int] = {}
        for spec, before in self.before.items():
            for mark, count in spec.coverage():
                increase = count - before.get(mark, 0)
                if increase and not mark.is_action:
                    name = f"spec {mark.label}.{branch(spec, mark)}"
                    counts[name] = counts.get(name, 0) + increase
        return counts


def branch(spec: Spec, mark: Mark) -> str:
    """Returns the name of a branch: its first line, without the bullet of a list and without its comment."""
    line = spec.modules.root.module.source[mark.at.line - 1]
    return line[mark.at.column - 1 :].partition("\\*")[0].strip().removeprefix("/\\").strip()
