"""Reads a log from its files, independently of the node.

Knows: segment files and record batches.  Does not know: journals, certificates, what ought to be there.
Invariant: it reads the page cache as it is and changes nothing.
"""

from typing import NamedTuple

from odradek.core.log.log import Log
from odradek.core.records.batch import Header, check_crc, scan
from odradek.sim.disk import Disk


class Batch(NamedTuple):
    """One batch in a file: where it is in the log, and the CRC of what it holds."""

    base: int
    end: int
    crc: int


def batches(log: Log, disk: Disk, upto: int) -> list[Batch]:
    """The batches of an open log below offset `upto`, as its files in the page cache hold them."""
    return [Batch(header.base_offset, header.next_offset, header.crc) for header in headers(log, disk, upto)]


def headers(log: Log, disk: Disk, upto: int) -> list[Header]:
    """The headers of these batches, up to the first with a wrong CRC."""
    found: list[Header] = []
    for segment in log.segments:
        file = disk.files.get(segment.file)
        data = bytes(file.cache or b"") if file is not None else b""
        for at, header in scan(memoryview(data)):
            if header.next_offset > upto:
                return found
            if not check_crc(memoryview(data)[at : at + header.size]):
                return found
            found.append(header)
    return found


def epochs_of(found: list[Header]) -> tuple[tuple[int, int], ...]:
    """The leader epochs that these batches show, each with its first offset.  Computed independently of the core."""
    shown: list[tuple[int, int]] = []
    for header in found:
        if not shown or header.leader_epoch > shown[-1][0]:
            shown.append((header.leader_epoch, header.base_offset))
    return tuple(shown)


class Shown(NamedTuple):
    """One batch of a producer: its first and last sequence, and its last offset."""

    first: int
    last: int
    offset: int


def producers_of(found: list[Header]) -> dict[int, tuple[int, list[Shown]]]:
    """By producer id, the epoch and the last five of these batches.  Computed independently of the core."""
    shown: dict[int, tuple[int, list[Shown]]] = {}
    for header in found:
        if header.producer_id < 0:
            continue
        epoch, batches = shown.get(header.producer_id, (header.producer_epoch, []))
        if epoch != header.producer_epoch:
            batches = []
        if header.base_sequence < 0:  # A marker, or offsets in a transaction.
            shown[header.producer_id] = (header.producer_epoch, batches)
            continue
        last = (header.base_sequence + header.last_offset_delta) & 0x7FFFFFFF
        batches = [*batches[-4:], Shown(header.base_sequence, last, header.base_offset + header.last_offset_delta)]
        shown[header.producer_id] = (header.producer_epoch, batches)
    return shown
