"""This module lowers the constants that divide the background work of a node, for the time of one run.

Such a constant is a number of *slots*, which says for how many partitions some work runs at a time, or the size of a
*slice*, after which the work gives its slot to the next partition. A short run has too few partitions and bytes to
reach the production values. A plan lists the lowered ones in `Plan.slices`. The slots and slices that are fields of
`Limits` need no entry here, because a plan gives each process its limits.

Invariant: outside of `lowered`, every constant has its production value.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from types import ModuleType
from typing import Final, NamedTuple

from odradek.core.features.gate import service as gate
from odradek.core.features.tiering.backup import cluster_backup, copies, janitor
from odradek.core.features.tiering.evidence import evidence, inspections, read_backs
from odradek.core.features.tiering.reconciling import proposals, receipts, reconciler
from odradek.core.features.tiering.uploading import upload
from odradek.core.trash import descriptors, topic_erasure, trash


class Slice(NamedTuple):
    """One constant of the core."""

    module: ModuleType
    """The module that reads it."""
    constant: str
    smallest: int = 1
    """The smallest value that a seed draws."""


SLICES: Final = {
    "large read-backs": Slice(read_backs, "LARGE_AT_ONCE"),
    "small read-backs": Slice(read_backs, "SMALL_AT_ONCE"),
    "chunks of a recheck": Slice(inspections, "CHUNKS_PER_RECHECK"),
    "names of an audit": Slice(inspections, "LISTED_MAX", 4),
    "audits of a check": Slice(evidence, "AUDITS_PER_CHECK"),
    "segments of an upload": Slice(upload, "SEGMENTS_MAX", 2),
    "proposals of a request": Slice(proposals, "PROPOSALS_MAX"),
    "receipts": Slice(receipts, "PUTS_MAX"),
    "reconciliations": Slice(reconciler, "RUNNING_MAX"),
    "deletions of garbage": Slice(janitor, "DELETES_MAX"),
    "deletions of descriptions": Slice(cluster_backup, "DELETES_AT_ONCE"),
    "copies of compacted logs": Slice(copies, "COPIES_AT_ONCE"),
    "scans for gaps": Slice(gate, "SCANS_MAX"),
    "reports of a request": Slice(gate, "REPORTS_MAX"),
    "logs that enter the trash": Slice(descriptors, "LOGS_AT_ONCE"),
    "erased entries": Slice(trash, "ERASED_AT_ONCE"),
    "erased topics": Slice(topic_erasure, "TOPICS_PER_CHECK_MAX"),
}
"""The constants, by their names in a plan."""


def _values() -> dict[str, int]:
    return {name: getattr(row.module, row.constant) for name, row in SLICES.items()}


PRODUCTION: Final = _values()


def check_slices(slices: Mapping[str, int]) -> None:
    """Raise ValueError unless each entry gives a constant of `SLICES` a positive number."""
    for name, value in slices.items():
        if name not in SLICES:
            raise ValueError(f"no slice is called {name!r}; there are: {', '.join(SLICES)}")
        if type(value) is not int or value < 1:
            raise ValueError(f"the slice {name!r} is {value!r}: give a whole number, 1 at least")


@contextmanager
def lowered(slices: Mapping[str, int]) -> Iterator[None]:
    """Within the block, give these constants these values, and all others their production values. Blocks may be
    nested. Raises ValueError as `check_slices` does."""
    check_slices(slices)
    outer = _values()
    try:
        _assign({**PRODUCTION, **slices})
        yield
    finally:
        _assign(outer)


def _assign(values: Mapping[str, int]) -> None:
    for name, value in values.items():
        setattr(SLICES[name].module, SLICES[name].constant, value)
