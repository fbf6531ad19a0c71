"""The labels by which a replica reports the actions of `specs/PartitionReplication.tla` to the simulator.

The first witness of every label is `LogOffsets`. The log's own actions (`Produce`, `Flush` and `GiveUp`) have no
labels, because they follow from these offsets. A label for a truncation is reported before the log changes.

Invariant: a label changes no state and no effect.
"""

from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.log.partition.log import Log
from odradek.core.types import Offset

SEND_FETCH: Final = "SendFetch"
"""The label of a follower that puts a position into a fetch. The action `Fetch` happens when the leader counts it."""

REMOVE: Final = "Remove"
"""The label of a replica that leaves its node. The specification leaves reassignments to `Controller.tla`."""


class LogOffsets(NamedTuple):
    """The fields of the same names of a replica's `Log`, at the moment of a label."""

    start: Offset
    acked_end: Offset
    written: Offset
    end: Offset


def label(log: Log, out: Out, action: str, *witnesses: object) -> None:
    """Report an action of the replica of this log, if a checker collects labels. Callers on the path of every record
    test `out.labels` themselves, to save the call."""
    if out.labels is not None:
        out.label(log.name, action, LogOffsets(log.start, log.acked_end, log.written, log.end), *witnesses)
