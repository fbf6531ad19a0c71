"""This module reconstructs the log of each partition from what clients saw, for one isolation level.

The history checker cannot look into the broker. It knows only the offsets that polls returned, and those with which
sends were acknowledged. Sorting the values by these offsets gives the *order* of a partition. A *position* is an index
into that order: unlike offsets, positions have no gaps at transaction markers or at records that no client saw.

As in Jepsen, a partition is called a *key*, and each record has a *value* that is unique in its partition. Keys, values
and operations (a send, a poll or a transaction) are numbered: `key_id`, `value_id` and `op` (see `columns.py`).

A history may contain polls at both levels. The read_committed view is built from committed sends and read_committed
polls. The read_uncommitted view checks read_uncommitted polls against everything that any client saw, so its order
includes aborted data. A *finding* is here a violation of a rule, as the history checker reports it.

Invariant: every offset in `offsets` has one value in `order`. If clients saw several, it is the one with the lowest id.
"""

from array import array
from bisect import bisect_left

from odradek.sim.history.columns import INFO, OK, UNKNOWN, History
from odradek.sim.history.findings import Findings

SHOWN_MAX = 8
"""The most values of one offset, or offsets of one value, that a finding lists."""


class IsolationView:
    """The logs of all partitions, as the clients at one isolation level have seen them.

    `uncommitted` selects the level read_uncommitted. `mixed` means that the history has polls at both levels, and so
    has two views.
    """

    def __init__(self, history: History, *, uncommitted: bool, mixed: bool) -> None:
        self.history = history
        self.uncommitted = uncommitted
        self.checks_sends = not (mixed and uncommitted)
        """Whether the rules about sends are checked in this view. That is so in exactly one view of a history."""
        self.checks_reads = bytes(1 if bool(flag) == uncommitted or not mixed else 0 for flag in history.uncommitted)
        """For each operation, 1 if its reads are checked. The reads of other operations at most add to the order."""
        self.uses_reads = b"\x01" * history.ops if uncommitted else self.checks_reads
        """For each operation, 1 if its reads add to the order."""
        self.offset_of = array("q", [UNKNOWN]) * len(history.values)
        """By value id: the offset of the value, or UNKNOWN. Of several offsets, it is the one that was recorded
        first (reads come before sends), which need not be the lowest."""
        self.duplicates: dict[int, list[int]] = {}
        """All offsets of each value that was seen at several, by value id."""
        self.was_read = bytearray(len(history.values))
        """By value id: 1 if a successful operation in `uses_reads` has read the value."""
        self.removable: dict[int, int] = {}
        """By value id: the line of the history from which on compaction may have removed the value. `judge.py` fills
        this."""
        self._add_reads()
        self._add_sends()
        self.offsets: list[list[int]] = [[] for _ in history.key_names]
        """By key id: the offsets at which clients saw a value, in ascending order."""
        self.order: list[list[int]] = [[] for _ in history.key_names]
        """By key id: the id of the value at each of these offsets."""
        self.conflicts: list[tuple[int, int, list[int]]] = []
        """The key id, the offset and the value ids of each offset at which clients saw several values."""
        self._build_order()
        self.position_of = array("q", [UNKNOWN]) * len(history.values)
        """By value id: the first position of the value in `order`, or UNKNOWN if it is not there."""
        for value_ids in self.order:
            for position in range(len(value_ids) - 1, -1, -1):
                self.position_of[value_ids[position]] = position

    def committed(self, op: int) -> bool:
        """Whether the operation must have committed: it succeeded (OK), or its outcome is unknown (INFO) and a client
        read one of its values. At read_uncommitted, such a read proves nothing about a transaction."""
        if self.history.types[op] == OK:
            return True
        if self.history.types[op] != INFO or (self.uncommitted and self.history.transactional[op]):
            return False
        return any(self.was_read[value_id] for value_id in self.history.writes(op))

    def offsets_of(self, value_id: int) -> list[int]:
        """Every offset at which the value is known to be."""
        if value_id in self.duplicates:
            return self.duplicates[value_id]
        return [] if self.offset_of[value_id] < 0 else [self.offset_of[value_id]]

    def position_at(self, value_id: int, offset: int) -> int:
        """Return the position in the order of a value that was read at an offset. A duplicated value has a position for
        each of its offsets, so reading its second copy is no step back."""
        if offset not in self.duplicates.get(value_id, ()):
            return self.position_of[value_id]
        return bisect_left(self.offsets[self.history.value_key[value_id]], offset)

    def first_position(self, value_id: int) -> int:
        """Return the position of a value's lowest offset, or UNKNOWN if it has no known offset."""
        seen = self.offsets_of(value_id)
        return bisect_left(self.offsets[self.history.value_key[value_id]], min(seen)) if seen else UNKNOWN

    def last_position(self, value_id: int) -> int:
        """Return the position of a value's highest offset, or UNKNOWN if it has no known offset."""
        seen = self.offsets_of(value_id)
        return bisect_left(self.offsets[self.history.value_key[value_id]], max(seen)) if seen else UNKNOWN

    # -- building ----------------------------------------------------------------------------------------------------

    def _add_reads(self) -> None:
        """Record the offset of each value that a poll returned. This loop visits millions of reads, so it indexes the
        columns of the history directly."""
        history = self.history
        offset_of, was_read = self.offset_of, self.was_read
        value_ids, offsets = history.read_value, history.read_offset
        first_run, run_start = history.first_run, history.run_start
        for op, is_used in enumerate(self.uses_reads):
            start, end = run_start[first_run[op]], run_start[first_run[op + 1]]
            if start == end or not is_used:
                continue
            is_ok = history.types[op] == OK
            for value_id, offset in zip(value_ids[start:end], offsets[start:end], strict=True):
                if is_ok:
                    was_read[value_id] = 1
                if offset_of[value_id] != offset:
                    self._add_offset(value_id, offset)

    def _add_sends(self) -> None:
        """Record the acknowledged offset of each value whose operation must have committed."""
        history = self.history
        for op, type_ in enumerate(history.types):
            start, end = history.first_write[op], history.first_write[op + 1]
            if start == end or not (type_ == OK or (type_ == INFO and self.committed(op))):
                continue
            for at in range(start, end):
                value_id, offset = history.write_value[at], history.write_offset[at]
                if offset >= 0 and self.offset_of[value_id] != offset:
                    self._add_offset(value_id, offset)

    def _add_offset(self, value_id: int, offset: int) -> None:
        if self.offset_of[value_id] < 0:
            self.offset_of[value_id] = offset
        elif offset not in (several := self.duplicates.setdefault(value_id, [self.offset_of[value_id]])):
            several.append(offset)

    def _build_order(self) -> None:
        """Fill `offsets`, `order` and `conflicts` from the recorded offsets of the values."""
        pairs: list[list[tuple[int, int]]] = [[] for _ in self.offsets]
        for value_id, key_id in enumerate(self.history.value_key):
            if self.offset_of[value_id] >= 0:
                pairs[key_id].append((self.offset_of[value_id], value_id))
        for value_id, several in self.duplicates.items():
            pairs[self.history.value_key[value_id]].extend(
                (offset, value_id) for offset in several if offset != self.offset_of[value_id]
            )
        for key_id, found in enumerate(pairs):
            found.sort()
            offsets, order = self.offsets[key_id], self.order[key_id]
            for offset, value_id in found:
                if offsets and offsets[-1] == offset:
                    self._add_conflict(key_id, offset, order[-1], value_id)
                else:
                    offsets.append(offset)
                    order.append(value_id)

    def _add_conflict(self, key_id: int, offset: int, chosen: int, value_id: int) -> None:
        if self.conflicts and self.conflicts[-1][:2] == (key_id, offset):
            self.conflicts[-1][2].append(value_id)
        else:
            self.conflicts.append((key_id, offset, [chosen, value_id]))


def check_order(view: IsolationView, findings: Findings) -> None:
    """Check that each offset has one value (inconsistent-offsets), and each value one offset (duplicate)."""
    history = view.history
    value_reads = ValueReads(
        view, [value_id for _, _, value_ids in view.conflicts for value_id in value_ids] + list(view.duplicates)
    )
    for key_id, offset, value_ids in view.conflicts:
        key = history.key_names[key_id]
        descriptions = [
            f"\n  {history.values[value_id]!r}: {value_reads.describe(value_id, offset)}"
            for value_id in value_ids[:SHOWN_MAX]
        ]
        findings.add(
            "inconsistent-offsets",
            f"key {key} offset {offset} held {len(value_ids)} values:{''.join(descriptions)}",
            key=key,
            lines=value_reads.lines(value_ids[:SHOWN_MAX]),
            offset=offset,
            index=bisect_left(view.offsets[key_id], offset),
            values=[history.values[value_id] for value_id in value_ids[:SHOWN_MAX]],
        )
    for value_id, offsets in sorted(view.duplicates.items()):
        key, value = history.key_names[history.value_key[value_id]], history.values[value_id]
        descriptions = [
            f"\n  offset {offset}: {value_reads.describe(value_id, offset)}" for offset in sorted(offsets)[:SHOWN_MAX]
        ]
        findings.add(
            "duplicate",
            f"key {key} value {value!r} held {len(offsets)} offsets:{''.join(descriptions)}",
            key=key,
            lines=value_reads.lines([value_id]),
            value=value,
            offsets=sorted(offsets)[:SHOWN_MAX],
            nonzero=min(offsets) > 0,
        )


class ValueReads:
    """This class finds the operations that read certain values, and at which offsets.

    It costs one pass over all reads, which is made only when there is a finding to explain.
    """

    examples_max = 4
    """The most operations that a finding names as the readers of one value."""
    reads_max = 64
    """The most reads kept for one value, besides the first by an ok operation. A broken history may have millions."""

    def __init__(self, view: IsolationView, wanted: list[int]) -> None:
        self.history = view.history
        self.reads: dict[int, list[tuple[int, int]]] = {value_id: [] for value_id in wanted}
        """For each wanted value id: the operations that read it, each with the offset."""
        if not wanted:
            return
        for op, is_used in enumerate(view.uses_reads):
            if is_used:
                for value_id, offset in zip(self.history.reads(op), self.history.read_offsets(op), strict=True):
                    reads = self.reads.get(value_id)
                    if reads is not None and (len(reads) < self.reads_max or self._is_first_ok_read(op, reads)):
                        reads.append((op, offset))

    def _is_first_ok_read(self, op: int, reads: list[tuple[int, int]]) -> bool:
        types = self.history.types
        return types[op] == OK and all(types[other] != OK for other, _ in reads)

    def readers(self, value_id: int, type_: int | None = None) -> list[int]:
        """Return the operations that read the value; with `type_`, only those with that outcome."""
        return [op for op, _ in self.reads[value_id] if type_ is None or self.history.types[op] == type_]

    def describe_writer(self, value_id: int) -> str:
        op = self.history.value_writer[value_id]
        return f"sent by {self.history.op_text(op)}" if op >= 0 else "never sent"

    def describe(self, value_id: int, offset: int) -> str:
        """Describe the operations that saw the value at the offset."""
        reader_texts = [self.history.op_text(op) for op, at in self.reads[value_id] if at == offset]
        parts = [f"read by {text}" for text in reader_texts[: self.examples_max]]
        if len(reader_texts) > self.examples_max:
            parts.append(f"and {len(reader_texts) - self.examples_max} more")
        op = self.history.value_writer[value_id]
        if op >= 0 and (value_id, offset) in zip(self.history.writes(op), self.history.write_offsets(op), strict=True):
            parts.insert(0, f"acked to {self.history.op_text(op)}")
        return ", ".join(parts)

    def lines(self, value_ids: list[int]) -> tuple[int, ...]:
        """Return the lines of the history at which these values were sent, and those of their first reads."""
        ops = [op for value_id in value_ids for op, _ in self.reads[value_id][: self.examples_max]]
        ops += [
            self.history.value_writer[value_id] for value_id in value_ids if self.history.value_writer[value_id] >= 0
        ]
        return self.history.op_lines(*ops)
