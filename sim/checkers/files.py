"""This module reads the batches of a log from its segment files, independently of the node.

Invariant: it reads the page cache as it is and changes nothing. Bytes that it has read before are compared, not parsed
again.
"""

from itertools import takewhile
from typing import NamedTuple
from weakref import WeakKeyDictionary

from odradek.core.log.partition.log import Log
from odradek.core.log.producers.producer_txns import ALL_PRODUCERS
from odradek.core.records.batch import Header, check_crc, scan
from odradek.sim.world.disk import Disk, File


class Batch(NamedTuple):
    """One batch in a file: where it is in the log, and the CRC of what it holds."""

    base: int
    end: int
    crc: int


class Parsed:
    """This class caches the complete, valid batches at the start of one file."""

    def __init__(self) -> None:
        self.data = bytearray()
        """The bytes of these batches."""
        self.headers: list[Header] = []
        self.batch_ends: list[tuple[int, int]] = []
        """For each batch, the next offset and the position in the file after it."""
        self.end = 0
        """The largest offset at which a batch ends."""
        self.damaged = False
        """Whether a batch with a wrong CRC follows."""

    def extend(self, rest: bytearray) -> None:
        """Parse `rest`, the bytes of the file that follow `data`."""
        self.damaged = False
        size = 0
        for at, header in scan(rest):
            if not check_crc(rest, at):
                self.damaged = True
                break
            self.headers.append(header)
            end, size = header.next_offset, at + header.size
            self.batch_ends.append((end, len(self.data) + size))
            self.end = end if end > self.end else self.end
        self.data += rest[:size]


_PARSED: WeakKeyDictionary[File, Parsed] = WeakKeyDictionary()


def parsed(log: Log, disk: Disk) -> list[Parsed]:
    """Return the parsed batches of each existing segment file of a log, in order."""
    found = []
    for segment in log.segments:
        file = disk.files.get(segment.file)
        if file is not None and file.cache:
            found.append(parsed_file(file))
    return found


def parsed_file(file: File) -> Parsed:
    """Return the parsed batches of an existing file. Only bytes that are new or changed cause parsing."""
    assert file.cache is not None
    cached = _PARSED.get(file)
    if cached is None or not file.cache.startswith(cached.data):
        cached = _PARSED[file] = Parsed()
    if cached.damaged or len(file.cache) > len(cached.data):
        cached.extend(file.cache[len(cached.data) :])
    return cached


def headers(log: Log, disk: Disk, upto: int) -> list[Header]:
    """The headers of the batches of an open log below offset `upto`, up to the first with a wrong CRC."""
    found: list[Header] = []
    for file in parsed(log, disk):
        if file.end > upto:
            return [*found, *takewhile(lambda header: header.next_offset <= upto, file.headers)]
        found += file.headers
        if file.damaged:
            break
    return found


def epochs_of(batches: list[Header]) -> tuple[tuple[int, int], ...]:
    """The leader epochs that these batches show, each with its first offset.  Computed independently of the core."""
    shown: list[tuple[int, int]] = []
    for header in batches:
        if not shown or header.leader_epoch > shown[-1][0]:
            shown.append((header.leader_epoch, header.base_offset))
    return tuple(shown)


class Shown(NamedTuple):
    """One batch of a producer: its first and last sequence, and its last offset."""

    first: int
    last: int
    offset: int


def producers_of(batches: list[Header]) -> dict[int, tuple[int, list[Shown]]]:
    """Return the epoch and the last five batches of each producer id in `batches`. This is computed independently of
    the core."""
    runs: dict[int, tuple[int, list[Header]]] = {}
    for header in batches:
        if header.producer_id < 0:
            continue
        if header.producer_id == ALL_PRODUCERS:  # The seal of a mirror's copy, which follows the last abort.
            runs.clear()
            continue
        run = runs.get(header.producer_id)
        if run is None or run[0] != header.producer_epoch:
            run = runs[header.producer_id] = (header.producer_epoch, [])
        if header.base_sequence >= 0:  # Otherwise a marker, or offsets in a transaction.
            run[1].append(header)
    return {producer: (epoch, [_shown(latest) for latest in run[-5:]]) for producer, (epoch, run) in runs.items()}


def _shown(header: Header) -> Shown:
    last = (header.base_sequence + header.last_offset_delta) & 0x7FFFFFFF
    return Shown(header.base_sequence, last, header.base_offset + header.last_offset_delta)
