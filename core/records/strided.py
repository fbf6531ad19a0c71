"""This module speeds up `RecordWalk`, which validates the records of a batch, for records that all have one layout.
It helps only where the module `fields` runs interpreted.  Compiled, the plain walk is faster.

Records have the same layout if each of their fields has the same size.  The bytes at one position of each such record,
a "column", are then a slice with a stride.  So after one record has been checked field by field, a whole run of the
next ones is checked by comparing the columns that hold lengths, with no Python code for each record.

Invariant: a `StridedWalk` skips only records that `RecordWalk` would accept, and counts the same work for them: one
unit for each record, and one for each header.
"""

from __future__ import annotations

from typing import Final

from odradek.core.records import fields
from odradek.core.records.fields import RecordWalk

RUN_MIN: Final = 12
"""The fewest records for which comparing columns saves time."""

RUN_MAX: Final = 512
RECORD_BYTES_MAX: Final = 2048
"""A run is copied before it is compared.  `RUN_MAX` records and `RECORD_BYTES_MAX` bound that copy."""

_CONTINUES: Final = bytes(0x80) + b"\1" * 0x80
"""A translation table that maps a byte of a varint to 1 if another byte follows it."""

_OFFSET_COLUMNS: Final = {
    1: [bytes(range(0, 0x80, 2))],
    2: [bytes(range(0x80, 0x100, 2)) * 128, b"".join([bytes([second]) * 64 for second in range(128)])],
}
"""The columns of the offset deltas 0, 1, 2 and so on, for varints of one byte and for varints of two."""


class StridedWalk(RecordWalk):
    """This walk skips runs of records of one layout, for as long as it finds any."""

    def _check_records(self, work_max: int) -> int:
        count = self.count
        work = 0
        while count - self.index > RUN_MIN and work < work_max:
            start = self.at
            keyless_before = self.keyless
            self.count = self.index + 1
            work_each = RecordWalk._check_records(self, work_max - work)
            self.count = count
            work += work_each
            if self.headers_left:
                return work
            skipped = self._skip_run(start, min(RUN_MAX, count - self.index, (work_max - work) // work_each))
            work += skipped * work_each
            self.headers += skipped * (work_each - 1)
            self.keyless += skipped * (self.keyless - keyless_before)
            if skipped < RUN_MIN:
                break
        return work + RecordWalk._check_records(self, work_max - work)

    def _skip_run(self, start: int, records_max: int) -> int:
        """Skip the next records that have the layout of the valid one at `start`, and return their number."""
        stride = self.at - start
        run = min(records_max, (len(self.body) - self.at) // stride)
        if run < RUN_MIN or stride > RECORD_BYTES_MAX or self.body[start] != self.body[self.at]:
            return 0
        data = bytes(self.body[start : self.at + run * stride])
        fixed, time, offset = _layout(data)
        if len(time) > 9 or len(offset) > 2:  # The tenth byte of a timestamp delta needs a check of its own.
            return 0

        equal_columns = [data[at::stride] for at in fixed] + [data[at::stride].translate(_CONTINUES) for at in time]
        run -= max([len(column.lstrip(column[:1])) for column in equal_columns])
        run = min(run, len(_OFFSET_COLUMNS[len(offset)][0]) - self.index)
        end = stride + run * stride
        for at, expected in zip(offset, _OFFSET_COLUMNS[len(offset)], strict=True):
            if data[stride + at : end : stride] != expected[self.index : self.index + run]:
                return 0

        self.index += run
        self.at = start + end
        for varint in dict.fromkeys(zip(*[data[stride + at : end : stride] for at in time], strict=True)):
            self.include_time(varint[0] if len(varint) == 1 else fields._varlong(bytes(varint), 0)[0])
        return run


def _layout(record: bytes) -> tuple[list[int], range, range]:
    """Return three groups of byte positions in a valid record: those that must be equal throughout a run (attributes,
    all lengths and the header count), those of the timestamp delta, and those of the offset delta."""
    length, attributes_at = fields._number(record, 0)
    time = range(attributes_at + 1, fields._varlong(record, attributes_at + 1)[1] + 1)
    offset = range(time.stop, fields._number(record, time.stop)[1])
    fixed = list(range(time.start))
    at = offset.stop
    numbers_read = 0
    while at < attributes_at + length:
        number, after = fields._number(record, at)
        fixed += range(at, after)
        numbers_read += 1
        is_header_count = numbers_read == 3
        at = after if is_header_count or number < 0 else after + number
    return fixed, time, offset
