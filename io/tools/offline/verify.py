"""This module checks a data directory: the node's own recovery runs on an overlay, then every record is read as the
scrub reads it. The files of a running node keep changing, so in that case each file is checked by itself.

Invariant: nothing is written. A row that reports damage has the field `damage`.
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from random import Random

from odradek.core.base.machine import Out
from odradek.core.base.notes import LOG_QUARANTINED
from odradek.core.limits import Limits
from odradek.core.log.config import LogConfig
from odradek.core.log.files.marker import MARKER
from odradek.core.log.partition.log import Log
from odradek.core.log.store import Store
from odradek.core.metadata.loading import impossible_epoch
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.metadata.snapshots import snapshot_id_of
from odradek.core.offline.overlay import Overlay
from odradek.core.offline.ports import Row, disk_fault
from odradek.core.offline.recovering import perform_all, read_all
from odradek.core.offline.survey import stored_election
from odradek.core.raft.election_store import ELECTION_FILE
from odradek.core.types import Now
from odradek.io.base.paths import exists
from odradek.io.broker.storage.datadir import LOCK, Unusable
from odradek.io.tools.offline import bookkeeping
from odradek.io.tools.offline.batches import Remainder, batches
from odradek.io.tools.offline.directory import StoredLogs, segments
from odradek.io.tools.offline.durable import DurableFiles, is_in_use

NOW = Now(0, 0)
RUNNING = "a node runs on this directory: each file is checked by itself, so missing files and tails are not noticed"


def verify(root: Path) -> Iterator[Row]:
    """Check the data directory, and yield a row of output for each log and for each other finding. Raises OSError or
    `Unusable`."""
    logs = StoredLogs(root)
    if is_in_use(root):
        yield {"kind": "note", "text": RUNNING}
        yield from (_files_of(logs, name) for name in logs.names)
    else:
        before = _last_start(root)
        yield from _recovered(logs)
        if _last_start(root) != before:
            raise Unusable(f"a node started on {root} meanwhile, so the result is void: verify again")
    for path in (*logs.snapshots[-1:], root / ELECTION_FILE):
        if why := _damage_of(path):
            yield {"kind": "file", "file": str(path), "damage": why}
    for path in (root / MARKER, *sorted(root.glob("*/*.index")), *sorted(root.glob("*/*.producers"))):
        if why := _damage_of(path):
            yield {"kind": "note", "text": f"{why}; a node does without it", "file": str(path)}


def _last_start(root: Path) -> int:
    return (root / LOCK).stat().st_mtime_ns if exists(root / LOCK) else 0


def _damage_of(path: Path) -> str:
    """Return a description of the damage in a small file that is not a segment, or "" if it is intact. One checksum
    covers the whole file, so only its first row of output needs to be decoded."""
    read = bookkeeping.reader_of(path)
    try:
        return "" if read is None else str(next(bookkeeping.rows(read, path)).get("damage", ""))
    except FileNotFoundError:
        return ""
    except OSError as error:
        return disk_fault(error)


def _files_of(logs: StoredLogs, name: str) -> Row:
    row: Row = {"kind": "log", **logs.place(name), "log": name, "bytes": 0}
    files = segments(logs.root / name)
    for file in files:
        try:
            with suppress(FileNotFoundError):
                for batch in batches(file.path):
                    # Just after a roll, the last two files may be appended to.
                    if batch.damage or (isinstance(batch, Remainder) and file not in files[-2:]):
                        why = batch.damage or "the file ends inside a batch"
                        return row | {"damage": f"{name}/{file.path.name} is damaged, byte {batch.at}: {why}"}
                    row["bytes"] += 0 if isinstance(batch, Remainder) else len(batch.data)
        except OSError as error:
            return row | {"damage": f"reading {name}/{file.path.name} failed: {disk_fault(error)}"}
    return row


def _recovered(logs: StoredLogs) -> Iterator[Row]:
    disk, store, out = Overlay(DurableFiles(logs.root)), Store(Limits(), Random(0), lambda file: True), Out()
    store.begin(NOW, out)
    yield from _perform(store, disk, out)
    for name in store.strays:
        store.open(name, LogConfig(), NOW, out)
        yield from _perform(store, disk, out)
        if store.dead:
            break
        log = store.logs.pop(name)
        read_all(log, disk, NOW)
        row = {"kind": "log", **logs.place(name), "log": name, "bytes": log.size}
        why = log.quarantined
        if name == METADATA_LOG:
            why = why or _missing_metadata(logs, log) or impossible_epoch(log, stored_election(disk))
        yield row | ({"damage": why} if why else {"start_offset": log.start, "end_offset": log.end})
    if store.dead:
        yield {"kind": "file", "file": str(logs.root), "damage": store.dead}


def _missing_metadata(logs: StoredLogs, log: Log) -> str:
    end = max((snapshot.end for path in logs.snapshots if (snapshot := snapshot_id_of(path.name))), default=0)
    return f"no snapshot holds the metadata before offset {log.start}" if end < log.start else ""


def _perform(store: Store, disk: Overlay, out: Out) -> Iterator[Row]:
    """Perform the store's disk effects in `out`, and yield the log messages among them as rows of output."""
    for note in perform_all(store, disk, NOW, out):
        fields = {name: value for name, value in note.fields.items() if name != "level"}
        if note.fields.get("level") == "error":
            yield {"kind": "file", **fields, "damage": note.text}
        elif note.text != LOG_QUARANTINED:
            yield {"kind": "note", "text": f"at the next start: {note.text}", **fields}
