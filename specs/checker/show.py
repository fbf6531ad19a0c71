"""This module formats the results of the model checker: counts, coverage, and a counterexample as a table of states.

Invariant: the output describes only the states that were passed in, and every abbreviation is marked.
"""

from collections.abc import Iterator

from odradek.specs.checker.bfs import Found, Result
from odradek.specs.checker.spec import Spec, State
from odradek.specs.checker.witness import witness
from odradek.specs.tla.values import show

VALUE_MAX = 160
"""The maximum number of characters of one value in a table. Longer values are cut off, and end in an ellipsis."""


def counts(result: Result) -> str:
    rate = result.generated / result.seconds if result.seconds else 0.0
    whole = "all states visited" if result.complete else "not all states visited"
    return (
        f"{result.generated:,} states generated, {result.distinct:,} distinct, depth {result.depth}; "
        f"{whole}; {result.seconds:.1f} s ({rate:,.0f} per second)"
    )


def counterexample(spec: Spec, found: Found) -> str:
    """Formats the states of a counterexample in order. After the first state, only the variables that changed are
    shown, marked with *."""
    if found.error is not None and not found.path:
        return found.error
    if found.path:
        where = f"is violated in {len(found.path)} states"
    elif found.why is not None and found.why.error:
        where = "cannot be evaluated"
    else:
        where = "does not hold of the constants"
    lines = [f"{found.what} {where}:", "", *table(spec, found.path, "initial")]
    if found.why is not None:
        lines += ["", str(found.why)]
    if found.error is not None:
        lines += ["", found.error]
    return "\n".join(lines)


def table(spec: Spec, path: tuple[State, ...], first_label: str) -> Iterator[str]:
    before: State | None = None
    for number, state in enumerate(path, 1):
        yield f"state {number}: {first_label if before is None else witness(spec, before, state)}"
        yield from rows(spec, before, state)
        before = state


def rows(spec: Spec, before: State | None, state: State) -> Iterator[str]:
    width = max(map(len, spec.variables))
    for index, name in enumerate(spec.variables):
        if before is None or before[index] != state[index]:
            mark = " " if before is None else "*"
            value = show(state[index])
            yield f"  {mark} {name:<{width}} = {value if len(value) <= VALUE_MAX else value[: VALUE_MAX - 1] + '…'}"
    if before == state:
        yield "    (nothing changed)"


def never_fired(spec: Spec) -> list[str]:
    """Return a description of each action, and each disjunct of an action, that was true in no step."""
    return [
        f"{mark.at}: {'the action' if mark.is_action else 'a disjunct in'} {mark.label}"
        for mark, count in spec.coverage()
        if not count
    ]


def coverage(spec: Spec) -> str:
    """Format a report of how often each action was taken, and which actions and disjuncts never were."""
    actions = [(mark.label, count) for mark, count in spec.coverage() if mark.is_action]
    width = max([len(name) for name, _ in actions], default=0)
    lines = [f"  {name:<{width}}  {count:>12,}" for name, count in sorted(actions)]
    never = never_fired(spec)
    lines += (
        ["never passed:", *[f"  {description}" for description in never]]
        if never
        else ["every action and disjunct was passed"]
    )
    return "\n".join(lines)
