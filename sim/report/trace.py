"""This module writes JSON lines: the steps of a run, its walks through a specification, or the clients' history.

Invariant: writing a trace does not change the run.
"""

import json
from collections.abc import Callable
from pathlib import Path

import attrs

from odradek.core.events import Offered, Received
from odradek.core.types import MS
from odradek.sim.checkers.refinement.walk_trace import WalkTrace
from odradek.sim.clients.history import Entry
from odradek.sim.plans.plan import Plan
from odradek.sim.run import OK, Outcome, Run, perform
from odradek.sim.world import Step
from odradek.sim.world.canon import canonical_text
from odradek.specs.checker.trace import TraceError


def traced(plan: Plan, path: Path, on_start: Callable[[Run], None] | None = None) -> Outcome:
    """Run a plan, and write one JSON line for each step to `path`. A line has the fields "step", "t_ms" and "who", and
    then "event" and "effects" for a step of a node, or "said" for any other step. A received frame is written in
    hexadecimal."""
    with path.open("w", encoding="utf-8") as file:
        return perform(plan, lambda step: print(line(step), file=file), on_start=on_start)


def walked(
    plan: Plan, module: str, path: Path, revision: str = "", on_start: Callable[[Run], None] | None = None
) -> Outcome:
    """Run a plan while checking it against the TLA+ specifications, and write the actions that it took in the
    specification `module` to the file, one on each line.

    Raises TraceError if there is nothing to write, or if TLC cannot read a number. If the run itself fails, its outcome
    is returned instead, because it is more informative.
    """
    walk_trace = WalkTrace(module)
    with walk_trace.recording():
        outcome = perform(attrs.evolve(plan, tied=True), on_start=on_start)
    try:
        walk_trace.write(path, plan.seed, revision)
    except TraceError:
        if outcome.code == OK:
            raise
    return outcome


def line(step: Step) -> str:
    """One step as JSON."""
    fields: dict[str, object] = {"step": step.number, "t_ms": step.time / MS, "who": step.subject}
    if step.event is None:
        fields["said"] = step.text
    else:
        fields["event"] = canonical_text(step.event)
        fields["effects"] = [canonical_text(effect) for effect in step.effects]
        if isinstance(step.event, Received):
            fields["frame"] = bytes(step.event.frame).hex()
        elif isinstance(step.event, Offered):
            fields["frames"] = {conn: [frame.hex() for frame in frames] for conn, frames in step.event.frames.items()}
    return json.dumps(fields)


def write_history(entries: list[Entry], path: Path) -> None:
    """Write what the clients saw as JSON lines, for `python -m odradek.sim.history`."""
    with path.open("w", encoding="utf-8") as file:
        for entry in entries:
            print(json.dumps(entry), file=file)
