"""Batches that a broken client could send: one field is wrong, with a checksum that fits or one that does not."""

import contextlib
import struct

from crc32c import crc32c

from odradek.core.records.batch import (
    ATTRIBUTES_AT,
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    HEADER_BYTES,
    LENGTH_OVERHEAD,
    LOG_APPEND_BIT,
    TRANSACTIONAL_BIT,
    parse,
)
from odradek.core.records.build import build
from odradek.core.records.read import Record
from tests.jvm.twin.stories.logs import DAY_MS, MIB, PAST_MS, produce
from tests.jvm.twin.story import story
from tests.jvm.twin.twin import Diverged

HEADER = struct.Struct(">qiibIhiqqqhii")


def changed(batch, body=None, **fields):
    """The batch with other fields or another body, and a length and a checksum that fit unless they are named."""
    body = batch[HEADER_BYTES:] if body is None else body
    header = parse(batch)._replace(**{"length": HEADER_BYTES - LENGTH_OVERHEAD + len(body)} | fields)
    header = header._replace(crc=fields.get("crc", crc32c((HEADER.pack(*header) + body)[ATTRIBUTES_AT:])))
    return HEADER.pack(*header) + body


def broken_batches(codec):
    def built(*offsets):
        return bytes(build([Record(offset, PAST_MS + offset, b"k", b"v", ()) for offset in offsets], compression=codec))

    batch = built(0, 1, 2)
    body = batch[HEADER_BYTES:]
    return {
        "checksum": changed(batch, crc=1),
        "old_magic": changed(batch, magic=1),
        "new_magic": changed(batch, magic=3),
        "base_offset": changed(batch, base_offset=7),
        "leader_epoch": changed(batch, leader_epoch=7),
        "fewer_records": changed(batch, count=4, last_offset_delta=3),
        "more_records": changed(batch, count=2, last_offset_delta=1),
        "no_records": changed(batch, b"", count=0, last_offset_delta=-1),
        "negative_count": changed(batch, count=-1),
        "last_offset": changed(batch, last_offset_delta=9),
        "offset_gap": changed(built(0, 2, 4), last_offset_delta=2),
        "low_max_timestamp": changed(batch, max_timestamp=PAST_MS),
        "high_max_timestamp": changed(batch, max_timestamp=PAST_MS + 99),
        "unknown_codec": changed(batch, attributes=5),
        "append_time": changed(batch, attributes=codec | LOG_APPEND_BIT),
        "control": changed(batch, attributes=codec | CONTROL_BIT),
        "transactional": changed(batch, attributes=codec | TRANSACTIONAL_BIT),
        "delete_horizon": changed(batch, attributes=codec | DELETE_HORIZON_BIT),
        "no_sequence": changed(batch, producer_id=987_654_321, producer_epoch=0),
        "short_length": changed(batch, length=10),
        "cut_header": batch[:30],
        "cut_batch": batch[:-1],
        "cut_body": changed(batch, body[: len(body) // 2]),
        "garbage_body": changed(batch, b"\x7f" * len(body)),
        "bytes_after_batch": batch + b"\0\0\0",
    }


@story()
def batches(t):
    """Each batch has a partition of its own, so that one difference does not end the story."""
    opened = {"message_timestamp_before_max_ms": DAY_MS}  # With this setting, Odradek takes no quick path.
    for name, codec, settings in (
        ("plain", 0, {}),
        ("gzip", 1, {}),
        ("opened_plain", 0, opened),
        ("opened_gzip", 1, opened),
    ):
        broken = broken_batches(codec)
        t.create(name, len(broken), **settings)
        for partition, (label, batch) in enumerate(broken.items()):
            with contextlib.suppress(Diverged):
                if produce(t, f"{name} {label}", t.name(name), partition, batch, t.version("Produce", 8)):
                    entry = {"partition": partition, "partition_max_bytes": MIB}
                    t.request("Fetch", f"{name} {label}", topics=[t.about(t.name(name)) | {"partitions": [entry]}])
