"""This module finds the actions of PartitionReplication for a crash, which the core cannot label.

They follow from the injected faults, and from the log that the next process has found in the files.

Invariant: a replica may lose durable records only by a fault that the world has injected into its disk.
"""

from collections.abc import Sequence
from typing import Final

from odradek.core.base.machine import Label
from odradek.core.replica.labels import LogOffsets
from odradek.sim.checkers.refinement.copies import alike
from odradek.sim.checkers.refinement.replica_steps import ReplicaStep
from odradek.sim.checkers.refinement.replicas import DiskFault, ReplicaState, batches_below
from odradek.specs.tla.values import Fn, Value

NO_LOSS_ALLOWED: Final = -1000
"""A value for the specification's `count.excused` with which no machine may lose records, whatever the minimum ISR."""
LOSS_ALLOWED: Final = 1
"""A value for `count.excused` with which any machine may. `losses.py` judges what the partition can bear."""


def offsets_before_emptying(labels: Sequence[Label]) -> LogOffsets | None:
    """If a step has begun by emptying a tiered log, return the offsets that the log had. Only the label shows them."""
    if not labels or labels[0].action != "SkipUploaded":
        return None
    offsets: LogOffsets = labels[0].witnesses[0]
    return offsets


def surviving_log(step: ReplicaStep, found: ReplicaState, labels: Sequence[Label]) -> Value:
    """Return the log with which the new process has begun. `found` is its state after its first labelled step."""
    omitted = step.history.omitted
    if (emptied := offsets_before_emptying(labels)) is not None:
        log = step.own("log")
        return log[: batches_below(log, emptied.end)]
    return tuple(found.batches[omitted : found.length])


def is_shortened(step: ReplicaStep, survived: Value) -> bool:
    """Return whether recovery has taken damage for a torn tail, and so has dropped durable records."""
    return step.replica.disk_fault is DiskFault.DAMAGE and len(survived) < step.own("disk")


def crash(step: ReplicaStep, survived: Value) -> None:
    """Take the actions by which a replica has stopped, and has kept the log `survived`."""
    replica, counters = step.replica, step.walk["count"]
    if replica.disk_fault in (DiskFault.WIPE, DiskFault.RESTORE):
        step.perform("Wipe", count=Fn({**counters, "excused": LOSS_ALLOWED}))
        if replica.disk_fault is DiskFault.RESTORE:
            step.walk.assume(step.node, log=survived)
        return
    _recover_unfinished_changes(step, survived)
    if is_shortened(step, survived):
        step.perform("Shorten", len(survived))
    else:
        excused = LOSS_ALLOWED if any(replica.crashes) else NO_LOSS_ALLOWED
        step.perform("Crash", len(survived), count=Fn({**counters, "excused": excused}))
    if any(replica.crashes):
        replica.truncated_logs = []


def _recover_unfinished_changes(step: ReplicaStep, survived: Value) -> None:
    """Give the replica the batches that have survived although its last state lacked them: those of a truncation that
    was not durable, and those whose write had not completed."""
    replica, omitted = step.replica, step.history.omitted
    before, log = replica.state, step.own("log")
    earlier = before.before_truncation if len(survived) > len(log) else ()
    may_show_old_bytes = any(replica.crashes) or replica.disk_fault is DiskFault.DAMAGE
    if may_show_old_bytes and alike([log, survived]) < len(survived):
        end = omitted + len(survived)
        earlier = next((old for old in replica.truncated_logs if tuple(old[omitted:end]) == survived), earlier)
    if earlier:
        step.walk.assume(step.node, log=tuple(earlier[omitted:]))
    for batch in before.batches[before.length : omitted + len(survived)]:
        if before.phase == "damaged":
            step.walk.assume(step.node, log=(*step.own("log"), batch))
        else:
            step.perform("Produce", batch["id"])
