"""This module records the walks through one specification as a trace file, so that a model checker can check them
again.

`specs/checker/trace.py` defines the format. One step of a machine may correspond to several actions; the states between
them are taken from the specification.

Invariant: the first line of a machine holds its whole state, and every later change of that state has a line. Recording
does not change a run.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final, NamedTuple

from odradek.sim.checkers.refinement.integers import countable
from odradek.specs.checker import trace
from odradek.specs.checker.spec import Spec, State
from odradek.specs.checker.trace import ASSUME, RECALL, RESUME, TraceError
from odradek.specs.tla.values import Value, apply, from_python, with_value

WITH_PRODUCER_IDS: Final = ("IdempotentProducer", "TxnCoordinator", "TxnPartition", "TxnOffsets")
"""The modules whose only large numbers are producer ids and sequence numbers."""

Label = tuple[str, Sequence[Any]]
"""An action of a TLA+ specification, as its name and its arguments."""

BEGIN_MIDWAY: Final = ("Compaction", "Controller", "Elr")
"""The modules whose walks do not begin in an initial state. They begin when a partition is created in a running
cluster, or with a log that has records."""


class Line(NamedTuple):
    """A line of a trace is a state together with the labels that led to it."""

    labels: tuple[Label, ...]
    state: State
    partial: bool = False
    """Whether a step is still in progress, so that the invariants need not hold."""


class Page:
    """The lines of a trace file for one walk: the steps of one component of the broker in its TLA+ specification."""

    def __init__(self, spec: Spec, name: str, first: State) -> None:
        self.spec = spec
        self.name = name
        self.lines = [Line((), first)]

    @property
    def state(self) -> State:
        return self.lines[-1].state

    def took(self, before: State, labels: Sequence[Label], after: State) -> None:
        """Record that the actions `labels` led from the state `before` to `after`."""
        self.reached(ASSUME, before)
        states = path(self.spec, before, labels, after)
        self.lines += [Line((label,), state) for label, state in zip(labels, states, strict=True)]

    def reached(self, how: str, state: State) -> None:
        """Record that a step ends in `state`. If the recorded actions have not led there, add a line with the label
        `how`: OBSERVE for a change that counts as a step of the specification, or ASSUME for one that does not."""
        if state == self.state:
            self.lines[-1] = self.lines[-1]._replace(partial=False)
        else:
            self.lines.append(Line(((how, ()),), state))

    def assumed(self, state: State) -> None:
        """Record a change that is no action, within a step that is still in progress."""
        if state != self.state:
            self.lines.append(Line(((ASSUME, ()),), state, partial=True))

    def acted(self, who: Value, own: Collection[str], scene: State, label: Label, after: State) -> None:
        """Records an action of node `who` in `scene`, a state in which other nodes are as they were when they sent a
        message. `own` names the variables in which the acting node's entry is current."""
        now, then, result = (self.spec.as_dict(state) for state in (self.state, scene, after))
        mine = {name: with_value(now[name], who, apply(then[name], who)) for name in own}
        if any(now[name] != value for name, value in mine.items()):
            now |= mine
            self.lines.append(Line(((ASSUME, ()),), tuple(now.values()), partial=True))
        held = {name: value for name, value in now.items() if then[name] != value}
        witnesses = (who, frozenset(held).intersection(own))
        if held:
            self.lines.append(Line(((RECALL, witnesses),), scene, partial=True))
        self.lines.append(Line((label,), after, partial=True))
        if held:
            result |= trace.resumed(held, result, *witnesses)
            self.lines.append(Line(((RESUME, ()),), tuple(result.values()), partial=True))

    def text(self) -> Iterator[str]:
        """The lines as JSON."""
        before: dict[str, Value] = {}
        for number, line in enumerate(self.lines):
            now = self.spec.as_dict(line.state)
            changed = {name: value for name, value in now.items() if before.get(name) != value}
            labels = [(action, tuple(map(from_python, witnesses))) for action, witnesses in line.labels]
            yield trace.line(number, self.name, labels, changed, line.partial)
            before = now


class WalkTrace:
    """This class collects all walks through one module, in the order in which they began."""

    def __init__(self, module: str) -> None:
        self.module = module
        self.pages: list[Page] = []

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Record the walks that begin in this context."""
        token = _RECORDING.set(self)
        try:
            yield
        finally:
            _RECORDING.reset(token)

    def write(self, path: Path, seed: str, revision: str) -> None:
        """Write the trace file, one walk after the other. Raises TraceError, and writes nothing, if TLC could not check
        the trace."""
        lines = list(self.text(seed, revision))
        path.write_text("".join([f"{line}\n" for line in lines]), encoding="utf-8")

    def text(self, seed: str, revision: str) -> Iterator[str]:
        """Yield the lines of the trace file. A file has one set of constants, so machines with other constants than the
        first are left out."""
        moved = [page for page in self.pages if len(page.lines) > 1]
        if not moved:
            raise TraceError(f"no trace is written: nothing of this run is a walk through {self.module}")
        config = moved[0].spec.config
        around, initial = "Sequences" in config.constants, self.module not in BEGIN_MIDWAY
        yield countable(trace.header(self.module, config.constants, seed, revision, initial, config.properties), around)
        producer_ids: dict[int, int] | None = {} if self.module in WITH_PRODUCER_IDS else None
        for moved_page in moved:
            if moved_page.spec is moved[0].spec:
                yield from [countable(line, around, producer_ids) for line in moved_page.text()]


_RECORDING: Final[ContextVar[WalkTrace | None]] = ContextVar("recording", default=None)


def page_for(spec: Spec, name: str, first: State) -> Page | None:
    """Return a `Page` that collects the trace lines of a new walk through `spec`, beginning in the state `first`.
    Return None unless a trace of this specification is being recorded."""
    walk_trace = _RECORDING.get()
    if walk_trace is None or spec.modules.root.name != walk_trace.module:
        return None
    earlier_walks = sum(1 for page in walk_trace.pages if page.name.partition(" #")[0] == name)
    walk_trace.pages.append(Page(spec, f"{name} #{earlier_walks + 1}" if earlier_walks else name, first))
    return walk_trace.pages[-1]


def path(spec: Spec, before: State, labels: Sequence[Label], after: State) -> list[State]:
    """The state after each action, on one way from `before` to `after`."""
    reached: list[dict[State, State]] = []
    here = [before]
    for action, witnesses in labels:
        step: dict[State, State] = {}
        for state in here:
            for following in spec.successors(state, action, witnesses):
                step.setdefault(following, state)
        reached.append(step)
        here = list(step)
    backwards = [after]
    for step in reversed(reached):
        backwards.append(step[backwards[-1]])
    return backwards[-2::-1]
