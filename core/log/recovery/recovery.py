"""This module recovers a data directory at boot: it replays the journal and opens each log up to its last whole batch.

Invariant: a recovered log is a prefix, at a batch boundary, of what was appended, and holds everything below its
durable boundary: the last byte that the commit journal has a copy of, or records as synced. Otherwise it is
quarantined, and keeps all its records. Only bad bytes above that boundary are a torn tail. If the journal is damaged,
the boundary is unknown, and no tail is dropped.

An unchanged boot id does not prove that the files are complete: a volume that is mounted again has lost its page cache
too. So the journal's copies are always written back, and after any sign of a lost write, the remaining logs are
recovered as after a power cut.

The functions are generators that yield disk effects, and receive their results (see `boot`).
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.notes import JOURNAL_DAMAGED, JOURNAL_SUSPECT, RECOVERING, TORN_FRAME
from odradek.core.effects import Effect, List, Read, Remove, Replace, Sync
from odradek.core.limits import Limits
from odradek.core.log.commit import watermarks
from odradek.core.log.commit.commit import Committer
from odradek.core.log.config import LogConfig
from odradek.core.log.files.boot import Fault, Unrecoverable, Values, perform_or_fail
from odradek.core.log.files.inventory import Inventory, base_of, revision_of
from odradek.core.log.files.marker import FAILURE_MARKER, MARKER, open_marker, read_marker, shows_clean_shutdown
from odradek.core.log.journal import journal
from odradek.core.log.partition import index_files, producer_snapshots
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.state import LogState
from odradek.core.log.partition.state import decode as decode_state
from odradek.core.log.recovery.directory import Directory
from odradek.core.log.recovery.replay import ReplayedLog
from odradek.core.log.recovery.revisions import leftovers
from odradek.core.log.recovery.scanner import LogOpening, Scanner, restored_log
from odradek.core.log.recovery.tail_files import TailFiles
from odradek.core.log.recovery.write_back import WriteBack, sync_journaled
from odradek.core.log.segments.segment import Segment, index_file, log_file
from odradek.core.types import FileName, Now, Offset

Opening = Generator[list[Effect], Values, Directory]

MARKER_IS_DAMAGED: Final = "the clean-shutdown marker is damaged: the logs are complete, and are read again"
SYNC_HAD_FAILED: Final = (
    "a write or a sync failed in the last run: the cached pages were dropped, and the logs are read from the disk"
)
WATERMARKS_ARE_DAMAGED: Final = "the stored high watermarks are damaged: they are learned from the other replicas again"


# The directory -----------------------------------------------------------------------------------------------------


def open_directory(boot_id: str, limits: Limits, out: Out) -> Opening:
    """List the files, replace the clean-shutdown marker, and replay the journals.  `boot_id` is that of the current
    boot (see `events.Started`).  Raises Unrecoverable."""
    [listing] = yield [List(None)]
    if isinstance(listing, Fault):
        raise Unrecoverable(f"the directory cannot be listed: {listing.why}")
    directory = Directory(Inventory(listing))
    directory.journals = sorted(file for file in directory.files.files if journal.JOURNAL_NAME.fullmatch(file))
    directory.journal_id = max((_journal_id(file) for file in directory.journals), default=0)
    states = None
    if MARKER in directory.files:
        [data] = yield [Read(MARKER, 0, directory.files[MARKER], None)]
        marker = None if isinstance(data, Fault) else read_marker(data)
        if marker is not None and marker[0] == directory.journal_id:
            states = marker[1]
        was_clean = not isinstance(data, Fault) and shows_clean_shutdown(data, directory.journal_id)
        if was_clean and states is None:
            out.note(MARKER_IS_DAMAGED, level="warning", file=MARKER)
        directory.has_all_acknowledged = was_clean or (bool(boot_id) and data == open_marker(boot_id))
    elif directory.names:
        directory.has_all_acknowledged = False
    # Before anything is loaded: a crash while loading must not look like a clean shutdown to the next run
    # (KAFKA-10471).
    [done] = yield [Replace(MARKER, open_marker(boot_id if directory.has_all_acknowledged else ""), None)]
    if isinstance(done, Fault):
        raise Unrecoverable(f"the clean-shutdown marker cannot be replaced: {done.why}")

    if directory.files.drop(FAILURE_MARKER):
        directory.had_failed = True
        out.note(SYNC_HAD_FAILED, level="warning")
        yield from perform_or_fail([Remove(FAILURE_MARKER, None)], f"{FAILURE_MARKER} cannot be removed")
    yield from _read_watermarks(directory, out)
    tails = TailFiles(directory.files, directory.journal_id, out)
    if states is not None:
        directory.shutdown_states = {name: decode_state(data) for name, data in states.items()}
        tails.warn_of_leftovers()
        return directory
    if directory.journals or directory.names:
        out.note(RECOVERING, level="warning", journals=len(directory.journals))
    journals: dict[FileName, journal.Parsed] = {}
    for file in directory.journals:
        journals[file] = yield from _replay_journal(directory, file, limits)
    _check_journals(directory, journals, out)
    yield from _make_durable(directory.journals)
    if directory.suspect_journal:
        yield from directory.record_loss()
    write_back = WriteBack(directory, tails, limits, out)
    for name, replayed in directory.replayed.logs.items():
        if directory.damaged_journal:
            replayed.states.clear()  # A lost frame may have recorded a truncation, which outdates them.
        yield from write_back.restore_log(name, replayed)
    tails.warn_of_leftovers()
    yield from _finish_removals(directory)
    return directory


def _read_watermarks(directory: Directory, out: Out) -> Generator[list[Effect], Values]:
    """Read the stored high watermarks. They are only lower bounds, so the node can do without a damaged file."""
    file = watermarks.WATERMARKS_FILE
    if file not in directory.files:
        return
    [data] = yield [Read(file, 0, directory.files[file], None)]
    stored = None if isinstance(data, Fault) else watermarks.decode(data)
    if stored is None:
        out.note(WATERMARKS_ARE_DAMAGED, level="warning", file=file)
    else:
        directory.watermarks = stored


def _make_durable(journals: list[FileName]) -> Generator[list[Effect], Values]:
    """Sync the journals. After the process was killed, the last frame may be only in the page cache. A power cut could
    then lose it after this run has acknowledged the records in it."""
    yield from perform_or_fail([Sync(file, None) for file in journals], "the commit journal cannot be synced")


def _journal_id(file: FileName) -> int:
    match = journal.JOURNAL_NAME.fullmatch(file)
    assert match is not None
    return int(match[1])


def _lacks_predecessor(directory: Directory, file: FileName) -> bool:
    """Return whether the journal that came directly before `file` has been removed."""
    number = _journal_id(file)
    return number > 1 and number - 1 not in map(_journal_id, directory.journals)


def _replay_journal(
    directory: Directory, file: FileName, limits: Limits
) -> Generator[list[Effect], Values, journal.Parsed]:
    """Read one journal, and apply the entries of its intact frames to `directory.replayed`."""
    match = journal.JOURNAL_NAME.fullmatch(file)
    assert match is not None
    data = bytearray()
    while len(data) < directory.files[file]:
        [part] = yield [Read(file, len(data), limits.recovery_read_bytes, None)]
        if isinstance(part, Fault):
            raise Unrecoverable(f"the commit journal {file} cannot be read: {part.why}")
        if not part:
            break
        data += part
    directory.replayed.next_journal(lacks_predecessor=_lacks_predecessor(directory, file))
    return journal.parse(data, int(match[2], 16), directory.replayed.fold)


def _check_journals(directory: Directory, journals: dict[FileName, journal.Parsed], out: Out) -> None:
    """Decide for each journal whether its broken frames are damage, or writes that a crash has torn. Record the result
    in `directory`, and log it. `journals` has all journals of the directory, the oldest first."""
    for file, parsed in journals.items():
        directory.has_missing_frames |= parsed.has_missing_frames
        first_frame_damaged = parsed.lacks_first_frame and _needs_a_durable_first_frame(directory, journals, file)
        if parsed.damaged or first_frame_damaged:
            directory.has_missing_frames = True
            directory.damaged_journal = file
            directory.keeps_journals = True
            out.note(JOURNAL_DAMAGED, level="error", file=file)
        elif parsed.garbled and directory.has_all_acknowledged and file == directory.journals[-1]:
            # A killed process leaves only an incomplete frame. An older journal may be torn by an earlier power cut.
            directory.suspect_journal = file
            directory.keeps_journals = True
            out.note(JOURNAL_SUSPECT, level="warning", file=file)
        elif parsed.has_missing_frames:
            out.note("torn frame of the commit journal skipped", level="warning", file=file)
        elif parsed.torn:
            out.note(TORN_FRAME, file=file, at=parsed.end)


def _needs_a_durable_first_frame(
    directory: Directory, journals: dict[FileName, journal.Parsed], file: FileName
) -> bool:
    """Return whether no crash can explain it if the first frame of the journal `file` is broken.

    A journal is removed only when the first frame of a later one is durable. So if the predecessor of `file` is gone,
    the first frame of `file` or of a journal after it was durable. If all these frames are broken, one of them is
    damaged. If a later one is whole, `file` may be a torn journal that a crash has kept from being removed together
    with its predecessor.
    """
    if not _lacks_predecessor(directory, file):
        return False
    return all(later.lacks_first_frame for name, later in journals.items() if name > file)


def _finish_removals(directory: Directory) -> Generator[list[Effect], Values]:
    """Remove the files that the journal records as removed, but that are still there after a crash."""
    to_remove: list[FileName] = []
    for name in directory.replayed.dropped:
        to_remove += directory.files.of(name)
    for name, replayed in directory.replayed.logs.items():
        # Only files removed by retention.  After a removal by a truncation the name may have been used again.
        # The files that compaction has written are removed by `open_log`.
        for base in [base for base in replayed.gone if base < replayed.start]:
            to_remove += [log_file(name, base), index_file(name, base)]
    effects: list[Effect] = []
    for file in to_remove:
        if directory.files.drop(file):
            effects.append(Remove(file, None))
    if effects:
        yield effects


# One log -----------------------------------------------------------------------------------------------------------


def open_log(
    directory: Directory, name: str, config: LogConfig, committer: Committer, now: Now, out: Out
) -> LogOpening:
    """Open one log.  It is quarantined if durable bytes are missing or damaged."""
    log = yield from _open_revisions(directory, name, config, committer, now, out)
    log.snapshots = stored = producer_snapshots.listed(directory.files, name)
    if stored and not log.quarantined:
        first = log.bases[0] if log.bases else log.end
        log.snapshots = tuple(offset for offset in stored if first < offset <= log.end)
        outdated = [producer_snapshots.snapshot_file(name, offset) for offset in stored if offset not in log.snapshots]
        for file in outdated:
            directory.files.drop(file)
        yield from perform_or_fail([Remove(file, None) for file in outdated], f"removing a snapshot of {name} failed")
    return log


def _open_revisions(
    directory: Directory, name: str, config: LogConfig, committer: Committer, now: Now, out: Out
) -> LogOpening:
    """Open a log, and remove the files that an interrupted compaction has left."""
    files = directory.files
    if not any(map(revision_of, files.of(name))):  # Compaction has rewritten none of its segments.
        return (yield from _open_files(directory, name, config, committer, now, out))
    replayed = directory.replayed.logs[name] = _replayed_log(directory, name)
    spare = {file: files[file] for file in leftovers(files, name, replayed, directory.knows_log_starts)}
    replayed.unscanned = [base_of(file) for file in spare]
    for file in spare:
        files.drop(file)
    log = yield from _open_files(directory, name, config, committer, now, out)
    if log.quarantined:  # Nothing is removed: the journal may be what is damaged.
        for file, size in spare.items():
            files.put(file, size)
        _list_files(directory, log, now)
    elif spare:
        out.note("files left by compaction removed", log=name, count=len(spare))
        yield from perform_or_fail([Remove(file, None) for file in spare], f"removing a file of {name} failed")
    return log


def _replayed_log(directory: Directory, name: str) -> ReplayedLog:
    """Return what the commit journals, or else the clean-shutdown marker, record about a log's files and state."""
    replayed = directory.replayed.logs.get(name)
    if replayed is None:
        replayed = ReplayedLog()
        if directory.shutdown_states is not None and name in directory.shutdown_states:
            replayed.begin(directory.shutdown_states[name])
    return replayed


def _open_files(
    directory: Directory, name: str, config: LogConfig, committer: Committer, now: Now, out: Out
) -> LogOpening:
    bases = directory.files.bases(name)
    stopped = directory.shutdown_states.get(name) if directory.shutdown_states is not None else None
    if stopped is not None and _matches_shutdown_state(directory, name, bases, stopped):
        log = restored_log(name, config, committer, now, stopped, stopped.start)
        log.producers.floor = log.end  # No earlier state of the producers is known to which they could be rolled back.
        log.copy = stopped.copy  # How far a follower had copied this compacted log.
        for segment in log.segments:
            segment.set_index_file(segment.index_file in directory.files)
        if log.active is not None:
            yield from index_files.load_at_boot(log, log.active, directory.files, out)
        return log
    replayed = _replayed_log(directory, name)
    if replayed.quarantined:
        log = Log(name, config, committer, now)
        log.quarantine(replayed.quarantined, out)
    else:
        log = yield from Scanner(directory, name, config, committer, now, replayed, out).run(bases)
    if log.quarantined:  # The scan ended at the damage.
        _list_files(directory, log, now)
        # These are the log's start and end before the damage, as far as they are known.
        log.extent = max(log.start, replayed.start), max(log.written, replayed.extent[1])
        yield from sync_journaled(directory.files, name, replayed)
    return log


def _list_files(directory: Directory, log: Log, now: Now) -> None:
    """Give a quarantined log a segment for each of its files, so that `reset` removes them."""
    log.segments, log.active = [], None
    for file in sorted(directory.files.of(log.name)):
        if file.endswith(".log"):
            segment = Segment(log.name, base_of(file), now.wall, revision_of(file))
            segment.size = directory.files[file]
            segment.index_stored = segment.index_file in directory.files
            log.segments.append(segment)
    log.bases = [segment.base for segment in log.segments]
    log.size = sum(segment.size for segment in log.segments)


def _matches_shutdown_state(directory: Directory, name: str, bases: list[Offset], stopped: LogState) -> bool:
    """Whether the files have the names and sizes that they had at the clean shutdown."""
    if bases != [summary.base for summary, _ in stopped.segments]:
        return False
    if not set(bases).issuperset(base_of(file) for file in directory.files.of(name) if file.endswith(".index")):
        return False  # The process ended between the removal of a segment and that of its index.
    revisions = dict(stopped.revisions)
    return all(
        directory.files.get(log_file(name, summary.base, revisions.get(summary.base, 0))) == summary.size
        for summary, _ in stopped.segments
    )
