"""This module writes trace files, and validates each of their lines against a specification.

A trace has one JSON object per line. The first line names the module and the values of its constants:

    {"module": "LogStorage", "constants": {"Sync": ["=", true], ...}, "seed": 7, "revision": "..."}

Every other line is a step of one node: the actions with their arguments, in order, and the variables that changed.

    {"i": 0, "node": 1, "actions": [], "set": {every variable}}                 the node's first state
    {"i": 1, "node": 1, "actions": [["Append", [...]]], "set": {"mem": [...]}}

`notation.py` defines how values are written. The first state of a node must be an initial state, unless the header has
`"initial": false`. If the header has "properties", only those action properties are checked.

Traces of clusters also have lines with `"partial": true`, and four labels that are not actions: see TraceCluster.tla.

Invariant: a file is valid only if every line of it was checked.
"""

import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from attrs import define, field, frozen

from odradek.specs.checker.judge import Judge, Violation
from odradek.specs.checker.notation import from_json, to_json
from odradek.specs.checker.spec import Label, Spec, State
from odradek.specs.tla.values import EvalError, Value, apply, with_value

RECALL: Final = "TraceRecall"
RESUME: Final = "TraceResume"
OBSERVE: Final = "TraceObserve"
ASSUME: Final = "TraceAssume"

Values = Mapping[str, Value]


@frozen
class WrongLine:
    """This class describes the first line of a trace that the specification does not allow."""

    line: int
    step: object
    node: object
    violation: Violation

    def __str__(self) -> str:
        return f"line {self.line} (step {self.step}, node {self.node}): {self.violation}"


@define
class TraceValidation:
    """The result of validating one trace."""

    steps: int = 0
    nodes: int = 0
    unexplained: int = 0
    """The number of trace lines that change the state without an action of the specification: those labelled `OBSERVE`
    or `ASSUME`."""
    wrong: WrongLine | None = None
    header: dict[str, Any] = field(factory=dict)


class TraceError(ValueError):
    """The file is not a trace."""


def header(
    module: str,
    constants: Mapping[str, Value],
    seed: int | str,
    revision: str,
    initial: bool = True,
    properties: Sequence[str] | None = None,
) -> str:
    """The first line of a trace."""
    values = {name: to_json(value) for name, value in constants.items()}
    first = {"module": module, "constants": values, "seed": seed, "revision": revision, "initial": initial}
    return json.dumps(first if properties is None else {**first, "properties": properties})


def line(i: int, node: object, labels: Sequence[Label], changed: Mapping[str, Value], partial: bool = False) -> str:
    """Encode one step of a trace as JSON: its actions, and the variables that changed, by name."""
    actions = [[name, [to_json(arg) for arg in args]] for name, args in labels]
    step = {"i": i, "node": node, "actions": actions, "set": {k: to_json(v) for k, v in changed.items()}}
    return json.dumps(step | {"partial": True} if partial else step)


def resumed(held: Values, now: Values, actor: Value, own: Collection[str]) -> dict[str, Value]:
    """Return the variables after a trace's label `RESUME`, which undoes the temporary replacement of variables by the
    label `RECALL`. Each variable gets its `held` value back, except that those in `own` keep their entry for `actor`
    from `now`."""
    return {name: with_value(old, actor, apply(now[name], actor)) if name in own else old for name, old in held.items()}


def objects(lines: Iterable[str]) -> Iterator[tuple[int, dict[str, Any]]]:
    for number, text in enumerate(lines, 1):
        if not text.strip():
            continue
        try:
            parsed = json.loads(text)
        except json.JSONDecodeError as error:
            raise TraceError(f"line {number}: not JSON ({error.msg} at column {error.colno})") from None
        if not isinstance(parsed, dict):
            raise TraceError(f"line {number}: a line is a JSON object")
        yield number, parsed


def validate(lines: Iterable[str], directory: Path, config: Path | None = None) -> TraceValidation:
    """Judges a trace up to its first wrong line.  `directory` holds the modules.

    Invariants and properties are those of the configuration, by default the .cfg beside the module; constants are the
    trace's.  Raises TraceError, and SpecError when the module does not fit.
    """
    entries = objects(lines)
    try:
        _, first = next(entries)
    except StopIteration:
        raise TraceError("the trace is empty") from None
    if "module" not in first:
        raise TraceError("line 1: the header must name a module")
    constants = {name: from_json(value) for name, value in first.get("constants", {}).items()}
    spec = Spec.load(directory / f"{first['module']}.tla", config, constants)
    if config is None and "properties" in first:
        if not isinstance(first["properties"], list):
            raise TraceError('line 1: "properties" must be a list of names')
        spec.config.properties = [name for name in spec.config.properties if name in first["properties"]]
    validation = TraceValidator(spec, bool(first.get("initial", True))).follow(entries, TraceValidation(header=first))
    if not validation.steps:
        raise TraceError(f"the trace has a header and no machine: nothing walks through {first['module']} in it")
    return validation


class TraceValidator:
    """This class tracks the state of each node of a trace, and checks each step."""

    def __init__(self, spec: Spec, initial: bool) -> None:
        self.spec, self.judge, self.initial = spec, Judge(spec), initial
        self.states: dict[object, State] = {}
        self.recalled: dict[object, tuple[Values, Value, Value]] = {}
        """For each node whose variables the label `RECALL` has temporarily replaced, until the label `RESUME`: the
        former values, and the arguments of `RECALL`."""
        self.unexplained = 0

    def follow(self, found: Iterable[tuple[int, dict[str, Any]]], validation: TraceValidation) -> TraceValidation:
        for number, step in found:
            node = step.get("node")
            try:
                violation = self.take(node, step)
            except (EvalError, LookupError, TypeError, ValueError) as error:
                raise TraceError(f"line {number}: {error}") from error
            validation.steps += 1
            validation.nodes, validation.unexplained = len(self.states), self.unexplained
            if violation is not None:
                validation.wrong = WrongLine(number, step.get("i"), node, violation)
                break
        return validation

    def take(self, node: object, step: dict[str, Any]) -> Violation | None:
        changed = {name: from_json(value) for name, value in step.get("set", {}).items()}
        labels = [(name, tuple([from_json(arg) for arg in args])) for name, args in step.get("actions", ())]
        before = self.states.get(node)
        after = self.states[node] = self.spec.state(before, **changed)
        if before is None:
            return self.judge.initial(after) if self.initial else self.judge.invariant(after)
        partial = "partial" in step
        name = labels[0][0] if len(labels) == 1 else ""
        if name == RECALL:
            violation = self.recall(node, self.spec.as_dict(before), changed, *labels[0][1])
        elif name == RESUME:
            violation = self.resume(node, before, after)
        elif name in (OBSERVE, ASSUME):
            self.unexplained += 1
            violation = self.judge.property(before, after) if name == OBSERVE else None
        else:
            return self.judge.step(before, labels, after, partial)
        return violation or (None if partial else self.judge.invariant(after))

    def recall(self, node: object, before: Values, changed: Values, actor: Value, own: Value) -> Violation | None:
        if node in self.recalled:
            return Violation(f"{RECALL} is not allowed before the {RESUME} of the last one")
        self.recalled[node] = {name: before[name] for name in changed}, actor, own
        moved = [name for name in changed if name in own and apply(changed[name], actor) != apply(before[name], actor)]
        return Violation(f"{RECALL} changes the acting node's own place in {moved[0]}") if moved else None

    def resume(self, node: object, before: State, after: State) -> Violation | None:
        if node not in self.recalled:
            return Violation(f"{RESUME} is not allowed without a {RECALL}")
        held, actor, own = self.recalled.pop(node)
        expected = self.spec.state(before, **resumed(held, self.spec.as_dict(before), actor, own))
        differs = self.judge.differences(expected, after)
        return Violation(f"{RESUME} does not restore the state", differs=differs) if differs else None
