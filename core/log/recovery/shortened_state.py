"""This module finds where recovery can begin to scan a log whose states in the commit journal are all unusable.

A truncation makes the recorded states void, and the next state is recorded only when the producers are known again.
After a crash in between, the last state is still right about the segments and epochs below the truncation, and a
snapshot supplies the producers.

Invariant: the result describes only bytes that are proven durable, and that no truncation has touched since.
"""

from collections.abc import Generator

from odradek.core.effects import Effect, Read
from odradek.core.log.files.boot import Fault, Values
from odradek.core.log.files.inventory import Inventory
from odradek.core.log.partition import producer_snapshots
from odradek.core.log.partition.producer_snapshots import Snapshot
from odradek.core.log.partition.state import LogState
from odradek.core.log.recovery.replay import ReplayedLog
from odradek.core.log.segments.epochs import Epochs


def state_at_a_snapshot(
    files: Inventory, name: str, replayed: ReplayedLog
) -> Generator[list[Effect], Values, LogState | None]:
    """Return the state of a log at its newest usable snapshot, or None. This is a boot script (see `boot`)."""
    if replayed.last_state is None:
        return None
    for offset in reversed(producer_snapshots.listed(files, name)):
        file = producer_snapshots.snapshot_file(name, offset)
        [data] = yield [Read(file, 0, producer_snapshots.FILE_BYTES_MAX, None)]
        snapshot = None if isinstance(data, Fault) else producer_snapshots.decode(data)
        if snapshot is None or snapshot.position > replayed.cuts.get(snapshot.base, snapshot.position):
            continue
        state = _shortened(replayed.last_state, snapshot)
        if state is not None and replayed.proves(state):
            return state
    return None


def _shortened(state: LogState, snapshot: Snapshot) -> LogState | None:
    """Return the part of `state` before the snapshot, or None if the snapshot was taken from other batches."""
    segments = [(summary, mark) for summary, mark in state.segments if summary.base <= snapshot.base]
    if not segments or snapshot.offset <= state.start:
        return None
    summary, mark = segments.pop()
    revision = dict(state.revisions).get(summary.base, 0)
    if not snapshot.belongs_to(summary, revision, Epochs(state.epochs), state.start):
        return None
    return state._replace(
        end=snapshot.offset,
        segments=(*segments, (summary._replace(size=snapshot.position, next=snapshot.offset), mark)),
        epochs=tuple((epoch, first) for epoch, first in state.epochs if first < snapshot.offset),
        producers=snapshot.producers,
        cleaned=state.cleaned.cut(snapshot.offset),
    )
