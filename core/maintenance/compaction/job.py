"""This module defines the messages of one compaction pass: the job that the node sends to the worker, and its result.

Invariant: a job holds everything that the worker must know besides the bytes of its inputs.  All of it can be pickled.
"""

from typing import NamedTuple, Protocol

from odradek.core.log.producers.producer_txns import Aborted
from odradek.core.log.segments.index import Summary
from odradek.core.log.segments.segment import Mark
from odradek.core.types import FileName, Offset, WallMs


class WorkerJob(Protocol):
    """What the cleaner, the driver and `streams` need of any job that rewrites segments. `CleaningJob` explains it."""

    @property
    def name(self) -> str: ...
    @property
    def revision(self) -> int: ...
    @property
    def inputs(self) -> tuple[tuple[FileName, Summary], ...]: ...
    @property
    def start(self) -> Offset: ...
    @property
    def epochs(self) -> tuple[tuple[int, Offset], ...]: ...
    @property
    def index_interval_bytes(self) -> int: ...
    @property
    def read_bytes(self) -> int: ...
    @property
    def bytes_per_second(self) -> float: ...


class CleaningJob(NamedTuple):
    """The job of one compaction pass: compact `inputs`, which are consecutive closed segments of the log `name`, into
    new files with this `revision`."""

    name: str
    revision: int
    inputs: tuple[tuple[FileName, Summary], ...]
    start: Offset
    """The log start offset."""
    dirty: Offset
    """The first dirty offset: before it no key occurs twice."""
    purge_end: Offset
    """Tombstones and markers may expire before this offset, which is at most `dirty`."""
    keeps_last: bool
    """Whether the last batch of the inputs is the newest committed batch of the log. Its last record then stays,
    because readers wait for it in order to reach the end of the log."""
    epochs: tuple[tuple[int, Offset], ...]
    producers: bytes
    """A snapshot of the live producers."""
    aborted: tuple[Aborted, ...]
    now: WallMs
    horizon: WallMs
    """The delete horizon for batches that get one in this pass."""
    segment_bytes: int
    merge_ms: int
    """The length of the periods into which time is divided when small segments are merged. A segment is not merged with
    one whose largest timestamp is in a later period, because retention by time would then keep its records longer."""
    index_interval_bytes: int
    map_bytes: int
    map_load: float
    read_bytes: int
    bytes_per_second: float
    unpacked_bytes_max: int


class CleaningResult(NamedTuple):
    """What the worker reports after a pass."""

    outputs: tuple[tuple[Summary, Mark], ...] = ()
    """The new segments, whose files and index files are durable. They cover the offsets of all input segments or, if
    the key map became full, only those of the first few."""
    clean_end: Offset = 0
    """The first dirty offset after this pass, at which the next pass starts to build its key map."""
    horizon: WallMs = -1
    """The time by which all remaining tombstones and markers that can expire will have expired, or -1 if there are
    none."""
    records: int = 0
    removed: int = 0
    map_percent: int = 0
    unreadable: int = 0
    """Batches that were copied as they are, because their records cannot be unpacked."""
    first_unreadable: tuple[Offset, Offset] | None = None
    """The base offset of the first such batch, and the offset after it."""
    damage: str = ""
    """What is wrong with an input, if anything.  If it is set, the other fields mean nothing."""
