"""This module decides which files belong to a log when a crash has left both the inputs and the outputs of compaction.

It compares the file names on the disk with the revisions that the journal or the clean-shutdown marker records. It
never reads the contents of a file.

Invariant: a file that was appended to is given up only if the compacted file that replaces it is on the disk.
"""

from bisect import bisect_right

from odradek.core.log.files.inventory import Inventory, base_of, revision_of
from odradek.core.log.partition.producer_snapshots import SUFFIX
from odradek.core.log.recovery.replay import ReplayedLog
from odradek.core.log.segments.segment import log_file
from odradek.core.types import FileName, Offset


def leftovers(files: Inventory, name: str, replayed: ReplayedLog, knows_log_starts: bool) -> list[FileName]:
    """Return the files in a log's folder that are not part of the log: inputs or outputs of compaction that a crash has
    left.

    `replayed` is what the journals record about the log. `knows_log_starts` is False if journals are damaged or
    missing. Each segment that `replayed` does not know is then entered there with its newest compacted file, which is
    safe because such a file is visible only when it is complete. A file that begins inside a known segment is the input
    or the output of a compaction pass, and is not entered.
    """
    log_files = [(file, base_of(file), revision_of(file)) for file in files.of(name) if not file.endswith(SUFFIX)]
    revisions = replayed.revisions
    if not knows_log_starts:
        bases = sorted(replayed.files)
        for file, base, revision in log_files:
            unknown = base not in replayed.gone and not _inside(base, bases, replayed)
            if revision and file.endswith(".log") and unknown:
                revisions[base] = max(revision, revisions.get(base, 0))
    compacted = sorted(base for base, revision in revisions.items() if log_file(name, base, revision) in files)
    obsolete = []
    for file, base, revision in log_files:
        if revision:
            replaced = revision != revisions.get(base)
        else:
            replaced = _inside(base, compacted, replayed)
        if replaced:
            obsolete.append(file)
    return obsolete


def _inside(offset: Offset, bases: list[Offset], replayed: ReplayedLog) -> bool:
    """Return whether one of the segments at `bases` begins at `offset`, or begins before it and is known to extend
    beyond it. `bases` must be in ascending order."""
    at = bisect_right(bases, offset)
    if not at:
        return False
    known = replayed.files.get(bases[at - 1])
    return bases[at - 1] == offset or (known is not None and offset < known.synced.end)
