"""This module lists the kinds of damage that the walkthroughs do to files, and the records that each kind destroys."""

from collections.abc import Callable
from typing import Final

from odradek.core.records.batch import HEADER_BYTES, pack, parse
from odradek.sim.walkthroughs.storage.model import LogModel, StoredBatch, joined


def flipped(data: bytes, at: int) -> bytes:
    """Return the bytes with the lowest bit of one byte changed."""
    changed = bytearray(data)
    changed[at] ^= 1
    return bytes(changed)


def with_header(batch: bytes, **fields: int) -> bytes:
    """Return the batch with other values in its header, and with its old CRC."""
    return pack(parse(batch)._replace(**fields)) + batch[HEADER_BYTES:]


FILE_DAMAGE: Final[dict[str, Callable[[bytes], bytes | None]]] = {
    "changed in its first byte": lambda data: flipped(data, 0),
    "changed before its checksum": lambda data: flipped(data, -6),
    "cut to a few bytes": lambda data: data[:4],
    "missing": lambda data: None,
}
"""Damage to a small file that is read as a whole."""

BROKEN_BATCHES: Final[dict[str, Callable[[bytes], bytes]]] = {
    "a changed record": lambda batch: flipped(batch, -3),
    "a wrong magic byte": lambda batch: with_header(batch, magic=3),
    "a negative length": lambda batch: with_header(batch, length=-12),
    "a length beyond the file": lambda batch: with_header(batch, length=1 << 20),
    "a negative offset delta": lambda batch: with_header(batch, last_offset_delta=-2),
    "a huge offset delta": lambda batch: with_header(batch, last_offset_delta=1 << 20),
    "zeros": lambda batch: bytes(len(batch)),
}
MISPLACED_BATCHES: Final[dict[str, Callable[[bytes], bytes]]] = {
    "a higher base offset": lambda batch: with_header(batch, base_offset=parse(batch).base_offset + 1),
    "a lower base offset": lambda batch: with_header(batch, base_offset=parse(batch).base_offset - 1),
    "a future epoch": lambda batch: with_header(batch, leader_epoch=1000),
    "a negative epoch": lambda batch: with_header(batch, leader_epoch=-5),
}
"""Damage that only a comparison with the rest of the log shows."""
BATCH_DAMAGE: Final = BROKEN_BATCHES | MISPLACED_BATCHES
CUTS: Final = {"a cut before a batch": 0, "a cut in a header": 30, "a cut in a record": HEADER_BYTES + 5}
"""Ways in which a file loses its end, each with the bytes that remain of the first batch that is hit."""
MISSING: Final = "a missing segment"
UNREADABLE: Final = "an unreadable block"
KINDS: Final = (*BATCH_DAMAGE, *CUTS, MISSING, UNREADABLE)


def change_batch(log: LogModel, batch: StoredBatch, data: bytes) -> None:
    """Put other bytes in the place of a batch, in whichever file has it."""
    log.cluster.damaged.add(log.folder)
    for file, content in log.files().items():
        if batch.data in content:
            log.cluster.rewrite(file, content.replace(batch.data, data))


def inflict(log: LogModel, batch: StoredBatch, kind: str) -> range:
    """Do one of `KINDS` of damage at a batch, and return the offsets whose records it destroys."""
    first = batch.header.base_offset
    segment = log.segment_of(first)
    file = log.file_of(segment)
    log.cluster.damaged.add(log.folder)
    log.label += f" with {kind} at offset {first}"
    if kind in BATCH_DAMAGE:
        change_batch(log, batch, BATCH_DAMAGE[kind](batch.data))
        return range(first, first if "epoch" in kind else batch.header.next_offset)
    position = joined(segment).index(batch.data)
    if kind in CUTS:
        log.cluster.rewrite(file, joined(segment)[: position + CUTS[kind]])
        return range(first, segment[-1].header.next_offset)
    if kind == MISSING:
        log.cluster.rewrite(file, None)
    else:
        log.cluster.host.disk.make_unreadable(file, position, 1)  # The segment is smaller than a block.
    return range(segment[0].header.base_offset, segment[-1].header.next_offset)
