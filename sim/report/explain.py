"""This module prints a run for `sim explain`: one line for each step, in fixed columns.

Invariant: every step has exactly one line, and its number is the one that a failure report uses.
"""

from collections import deque
from typing import Any, TextIO

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.kernel.lifecycle import Stage
from odradek.core.metadata.metadata_log import known_topics
from odradek.core.types import MS
from odradek.sim.plans.plan import Plan
from odradek.sim.report.box import box
from odradek.sim.report.dialogue import Dialogue
from odradek.sim.run import OK, Run, perform
from odradek.sim.world import Step
from odradek.sim.world.canon import canonical_text

HEAD = f"{'step':>7} {'time ms':>12} {'who':<4} {'event':<10} {'of':<60} effects"
STAGES_WITH_METADATA = (Stage.JOINING, Stage.SERVING, Stage.STOPPING)


def explained(plan: Plan, wanted: str, last: int, to: TextIO, repeat_command: str) -> int:
    """Run a plan, and write the lines of its steps that contain `wanted`: the `last` of them, or all if `last` is 0.
    Returns the exit code of the run."""
    print(HEAD, file=to)
    kept: deque[str] = deque(maxlen=last or None)
    dialogue = Dialogue()
    runs: list[Run] = []

    def write(step: Step) -> None:
        host = runs[0].hosts.get(step.subject)
        if host is not None and host.node is not None and host.node.stage in STAGES_WITH_METADATA:
            dialogue.topic_names.update(known_topics(host.node.broker.metadata))
        line = shown(step, dialogue)
        if wanted in line:
            if last:
                kept.append(line)
            else:
                print(line, file=to)

    outcome = perform(plan, write, on_start=runs.append)
    for line in kept:
        print(line, file=to)
    if outcome.code != OK:
        print(box(outcome, plan.seed, repeat_command), file=to)
    return outcome.code


def shown(step: Step, dialogue: Dialogue) -> str:
    """The line of one step."""
    head = f"{step.number:>7} {step.time / MS:>12.3f} {step.subject:<4} "
    if step.event is None:
        return head + f"{'-':<10} {step.text}"
    kind = type(step.event).__name__.lower()
    of = _taken(step, dialogue) if isinstance(step.event, ev.Offered) else about(step.subject, step.event, dialogue)
    effects = "; ".join([effect(step.subject, emitted, dialogue) for emitted in step.effects])
    return head + f"{kind:<10} {of:<60} {effects or '-'}"


def _taken(step: Step, dialogue: Dialogue) -> str:
    """Describe the frames that a node accepted in a step in which it was offered several at once. The frames that it
    did not accept are delivered again, in steps of their own."""
    counts = next((emitted.counts for emitted in step.effects if isinstance(emitted, ef.Taken)), [])
    return "; ".join(
        about(step.subject, ev.Received(conn, frame), dialogue)
        for (conn, frames), count in zip(step.event.frames.items(), counts, strict=False)
        for frame in frames[:count]
    )


def about(node: str, event: Any, dialogue: Dialogue) -> str:
    """Describe an event in a few words."""
    match event:
        case ev.Received(conn, frame):
            return f"#{conn} {dialogue.received(node, conn, bytes(frame))}"
        case ev.Opened(conn, peer, _):
            return f"#{conn} by {peer[0]}"
        case ev.Closed(conn):
            return f"#{conn}"
        case ev.Done(then, value):
            size = f" {len(value)}" if isinstance(value, bytes | tuple) else ""
            return canonical_text(then) + size
        case ev.AllDone(dones):
            return "; ".join([canonical_text(done.then) for done in dones])
        case ev.Failed(then, why):
            return f"{why} {canonical_text(then)}"
    return ""


def effect(node: str, emitted: ef.Effect, dialogue: Dialogue) -> str:
    """Describe an effect in a few words."""
    match emitted:
        case ef.Append(file, chunks):
            return f"append {file} {sum(map(len, chunks))}"
        case ef.Sync(file, _, behind):
            return f"sync {file}{' behind' if behind else ''}"
        case ef.Read(file, at, size):
            return f"read {file} {at}+{size}"
        case ef.Truncate(file, size):
            return f"truncate {file} {size}"
        case ef.Replace(file, data):
            return f"replace {file} {len(data)}"
        case ef.Remove(file):
            return f"remove {file}"
        case ef.Send(conn, chunks):
            return f"send #{conn} {dialogue.sent(node, conn, chunks)}"
        case ef.Note(text, fields):
            return (
                f"note {text!r} {' '.join(f'{name}={canonical_text(value)}' for name, value in fields.items())}"
            ).rstrip()
        case ef.Halt(why):
            return f"halt {why!r}"
        case ef.Close(conn) | ef.Pause(conn) | ef.Resume(conn):
            return f"{type(emitted).__name__.lower()} #{conn}"
    return canonical_text(emitted)
