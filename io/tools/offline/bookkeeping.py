"""This module decodes the files beside the segments into rows of output: indexes, journals, snapshots of the metadata,
and the small state files. `verify.py` checks whether the files agree with one another.

Invariant: the bytes of records in a journal are never shown: they may be those of the metadata.
"""

from collections.abc import Callable, Iterator
from pathlib import Path

from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.commit import watermarks
from odradek.core.log.files import marker
from odradek.core.log.journal import journal
from odradek.core.log.partition import producer_snapshots, state
from odradek.core.log.producers import producer_table
from odradek.core.log.segments import index
from odradek.core.maintenance import scrub
from odradek.core.metadata import snapshots
from odradek.core.offline.ports import Row
from odradek.core.raft.control import voters_record
from odradek.core.raft.election_store import ELECTION_FILE, decode_election
from odradek.core.types import Buffer
from odradek.io.tools.offline.decoding import metadata_content

Reader = Callable[[Path], Iterator[Row]]

_KIND_NAMES = {
    journal.RANGE: "RANGE",
    journal.SYNCED: "CERTIFICATE",
    journal.CUT: "CUT",
    journal.GONE: "GONE",
    journal.START: "START",
    journal.STATE: "STATE",
    journal.DROP: "DROP",
    journal.QUARANTINED: "QUARANTINED",
    journal.SWAP: "SWAP",
}
"""The types of the journal's entries in the output. Scripts read them, so they do not follow the names in the code."""


def reader_of(path: Path) -> Reader | None:
    """The reader for a file, chosen by its name; None for segments, and for files that are not a node's."""
    if journal.JOURNAL_NAME.fullmatch(f"journal/{path.name}"):
        return _journal
    by_name = {
        ELECTION_FILE: _vote,
        marker.MARKER: _marker,
        scrub.SCRUB_FILE: _scrub,
        watermarks.WATERMARKS_FILE: _watermarks,
    }
    by_suffix = {".index": _index, ".checkpoint": _snapshot, producer_snapshots.SUFFIX: _producers}
    return by_name.get(path.name) or by_suffix.get(path.suffix)


def rows(read: Reader, path: Path) -> Iterator[Row]:
    """Yield the rows of output that `read` decodes from a file. If the file is damaged, the last row describes the
    damage. Raises OSError."""
    try:
        yield from read(path)
    except Refused as error:
        yield {"kind": "unreadable", "damage": error.message}


def _damaged(what: str) -> Refused:
    return Refused(ErrorCode.CORRUPT_MESSAGE, f"{what} is damaged")


def _index(path: Path) -> Iterator[Row]:
    decoded = index.decode(path.read_bytes())
    if decoded is None:
        raise _damaged("the index")
    summary, entries, _ = decoded
    yield {"kind": "index", **summary._asdict()}
    for number in range(len(entries)):
        yield {"kind": "entry", **entries.entry(number)._asdict()}


def _producers(path: Path) -> Iterator[Row]:
    stored = producer_snapshots.decode(path.read_bytes())
    if stored is None:
        raise _damaged("the snapshot of producers")
    _, table = producer_table.decode(stored.producers) or (0, producer_table.ProducerTable())
    yield {"kind": "producers", **stored._asdict(), "producers": len(table)}
    for producer_id, producer in table.items():
        batches = [batch._asdict() for batch in producer.batches]
        yield {"kind": "producer", "producer_id": producer_id, **producer._asdict(), "batches": batches}


def _watermarks(path: Path) -> Iterator[Row]:
    stored = watermarks.decode(path.read_bytes())
    if stored is None:
        raise _damaged("the file of high watermarks")
    for name, watermark in stored.items():
        yield {"kind": "high_watermark", "log": name, **watermark._asdict()}


def _snapshot(path: Path) -> Iterator[Row]:
    snapshot, content = snapshots.decode(path.read_bytes())
    yield {
        "kind": "snapshot",
        "end_offset": snapshot.end,
        "epoch": snapshot.epoch,
        "kraft_version": content.kraft_version,
    }
    for body in (voters_record(content.voters), *content.records):
        yield {"kind": "record", **metadata_content(body)}


def _journal(path: Path) -> Iterator[Row]:
    data = path.read_bytes()
    parsed = journal.parse(data, int(path.name.partition("-")[2], 16))
    for entry in parsed.entries:
        row = {"kind": "entry", "type": _KIND_NAMES.get(entry.kind, str(entry.kind)), "log": entry.name}
        if entry.kind == journal.STATE:
            yield row | _state(entry.data)
        elif entry.kind == journal.QUARANTINED:
            yield row | {"why": bytes(entry.data).decode(errors="replace")}
        else:
            yield row | {"base_offset": entry.base, "position": entry.position, "bytes": len(entry.data)}
    if parsed.torn:
        yield {"kind": "incomplete", "position": parsed.end, "bytes": len(data) - parsed.end}
    if parsed.has_missing_frames:
        raise _damaged("a frame of the commit journal")


def _state(data: Buffer) -> Row:
    known = state.decode(data)
    return {
        "start_offset": known.start,
        "end_offset": known.end,
        "segments": len(known.segments),
        "epochs": known.epochs,
    }


def _marker(path: Path) -> Iterator[Row]:
    data = path.read_bytes()
    decoded = marker.read_marker(data)
    if decoded is None and not data.startswith(marker.OPEN):
        raise _damaged("the clean-shutdown marker")
    yield {"kind": "marker", "stopped_in_order": decoded is not None}
    for name, described in decoded[1].items() if decoded else ():
        yield {"kind": "entry", "log": name, **_state(described)}


def _vote(path: Path) -> Iterator[Row]:
    epoch, leader, voted = decode_election(path.read_bytes())
    yield {"kind": "vote", "epoch": epoch, "leader": leader, "voted_for": None if voted is None else voted.id}


def _scrub(path: Path) -> Iterator[Row]:
    yield {"kind": "scrub", **scrub.decode(path.read_bytes())._asdict()}
