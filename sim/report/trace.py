"""This module writes JSON lines: the steps of a run, its walks through a specification, or the clients' history.

Invariant: writing a trace does not change the run.
"""

import json
from pathlib import Path

import attrs

from odradek.core.events import Offered, Received
from odradek.core.types import MS
from odradek.sim.checkers.refinement.walk_trace import WalkTrace
from odradek.sim.clients.history import Entry
from odradek.sim.plans.plan import Plan
from odradek.sim.report.canon import spelled
from odradek.sim.run import OK, Outcome, perform
from odradek.sim.world import Step
from odradek.specs.checker.trace import TraceError


def traced(plan: Plan, path: Path) -> Outcome:
    """Run a plan; the file gets one line for each step: step, t_ms, who, said; event and effects where a node took it.
    A received frame is written out in hexadecimal."""
    with path.open("w", encoding="utf-8") as file:
        return perform(plan, lambda step: print(line(step), file=file))


def walked(plan: Plan, module: str, path: Path, revision: str = "") -> Outcome:
    """Run a plan, tied whether it is or not; the file gets every walk through this specification, one action a line.

    Raises TraceError when there is nothing to write, or a number that TLC cannot read; a run that fails says more.
    """
    walk_trace = WalkTrace(module)
    with walk_trace.recording():
        outcome = perform(attrs.evolve(plan, tied=True))
    try:
        walk_trace.write(path, plan.seed, revision)
    except TraceError:
        if outcome.code == OK:
            raise
    return outcome


def line(step: Step) -> str:
    """One step as JSON."""
    fields: dict[str, object] = {"step": step.number, "t_ms": step.time / MS, "who": step.who}
    if step.event is None:
        fields["said"] = step.said
    else:
        fields["event"] = spelled(step.event)
        fields["effects"] = [spelled(effect) for effect in step.effects]
        if isinstance(step.event, Received):
            fields["frame"] = bytes(step.event.frame).hex()
        elif isinstance(step.event, Offered):
            fields["frames"] = {conn: [frame.hex() for frame in frames] for conn, frames in step.event.frames.items()}
    return json.dumps(fields)


def write_history(entries: list[Entry], path: Path) -> None:
    """What clients saw, for `python -m odradek.sim.history`."""
    with path.open("w", encoding="utf-8") as file:
        for entry in entries:
            print(json.dumps(entry), file=file)
