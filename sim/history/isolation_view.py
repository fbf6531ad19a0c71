"""An isolation view shows a history at one isolation level: which reads count, and the version order that they imply.

A history may contain polls at both levels. The read_committed view is built from committed sends and read_committed
polls. The read_uncommitted view checks read_uncommitted polls against everything that any client saw, so its order
includes aborted data. This module also checks rule 1: one value at each offset, and one offset for each value.

Invariant: every offset of a key in `offsets` has one value in `order`. If several were seen, the one with the lowest
number is chosen.
"""

from array import array
from bisect import bisect_left

from odradek.sim.history.book import INFO, OK, UNKNOWN, Book
from odradek.sim.history.findings import Findings

SHOWN_MAX = 8
"""The most values of one offset, or offsets of one value, that a finding lists."""


class IsolationView:
    """An isolation view holds the order of the values of each key, as seen at one isolation level."""

    def __init__(self, book: Book, *, uncommitted: bool, mixed: bool) -> None:
        self.book = book
        self.uncommitted = uncommitted
        self.primary = not (mixed and uncommitted)  # rules about sends run once, on this leg
        self.judged = bytes(1 if bool(flag) == uncommitted or not mixed else 0 for flag in book.uncommitted)
        """For each operation, 1 if its reads are checked. The reads of other operations at most add to the order."""
        self.counted = b"\x01" * book.ops if uncommitted else self.judged
        """For each operation, 1 if its reads add to the order."""
        self.at = array("q", [UNKNOWN]) * len(book.values)  # value → the first offset it was seen at
        self.more: dict[int, list[int]] = {}  # value → all its offsets, where it has several
        self.ok_read = bytearray(len(book.values))
        self.removable: dict[int, int] = {}  # value → the line from which on compaction may have removed it
        self._note_reads()
        self._note_sends()
        self.offsets: list[list[int]] = [[] for _ in book.key_names]
        self.order: list[list[int]] = [[] for _ in book.key_names]
        self.conflicts: list[tuple[int, int, list[int]]] = []  # key, offset, values
        self._sort()
        self.index = array("q", [UNKNOWN]) * len(book.values)  # value → position in order; UNKNOWN: none
        for vids in self.order:
            for position in range(len(vids) - 1, -1, -1):
                self.index[vids[position]] = position

    def committed(self, op: int) -> bool:
        """Whether the operation must have committed: it completed as ok, or a client saw one of its values."""
        if self.book.types[op] == OK:
            return True
        if self.book.types[op] != INFO or (self.uncommitted and self.book.transactional[op]):
            return False
        return any(self.ok_read[vid] for vid in self.book.writes(op))

    def seen_at(self, vid: int) -> list[int]:
        """Every offset at which the value is known to be."""
        if vid in self.more:
            return self.more[vid]
        return [] if self.at[vid] < 0 else [self.at[vid]]

    def index_at(self, vid: int, offset: int) -> int:
        """Return the position in the order of a value that was read at an offset. A duplicated value has a position for
        each of its offsets, so reading its second copy is no step back."""
        if offset not in self.more.get(vid, ()):
            return self.index[vid]
        return bisect_left(self.offsets[self.book.value_key[vid]], offset)

    def first(self, vid: int) -> int:
        """Return the index of a value's lowest offset among the sorted known offsets of its partition, or UNKNOWN if it
        has no known offset. A duplicated value has several offsets."""
        seen = self.seen_at(vid)
        return bisect_left(self.offsets[self.book.value_key[vid]], min(seen)) if seen else UNKNOWN

    def last(self, vid: int) -> int:
        """Return the index of a value's highest offset among the sorted known offsets of its partition, or UNKNOWN if
        it has no known offset. A duplicated value has several offsets."""
        seen = self.seen_at(vid)
        return bisect_left(self.offsets[self.book.value_key[vid]], max(seen)) if seen else UNKNOWN

    # -- building ----------------------------------------------------------------------------------------------------

    def _note_reads(self) -> None:
        book = self.book
        at, ok_read, vids, offsets = self.at, self.ok_read, book.read_vid, book.read_offset
        run_of_op, run_end, types = book.run_of_op, book.run_end, book.types
        for op, counted in enumerate(self.counted):
            start, end = run_end[run_of_op[op]], run_end[run_of_op[op + 1]]
            if start == end or not counted:
                continue
            seen_ok = types[op] == OK
            for vid, offset in zip(vids[start:end], offsets[start:end], strict=True):
                if seen_ok:
                    ok_read[vid] = 1
                if at[vid] != offset:
                    self._note(vid, offset)

    def _note_sends(self) -> None:
        book = self.book
        for op, type_ in enumerate(book.types):
            start, end = book.write_of_op[op], book.write_of_op[op + 1]
            if start == end or not (type_ == OK or (type_ == INFO and self.committed(op))):
                continue
            for at in range(start, end):
                vid, offset = book.write_vid[at], book.write_offset[at]
                if offset >= 0 and self.at[vid] != offset:
                    self._note(vid, offset)

    def _note(self, vid: int, offset: int) -> None:
        if self.at[vid] < 0:
            self.at[vid] = offset
        elif offset not in (several := self.more.setdefault(vid, [self.at[vid]])):
            several.append(offset)

    def _sort(self) -> None:
        pairs: list[list[tuple[int, int]]] = [[] for _ in self.offsets]
        for vid, kid in enumerate(self.book.value_key):
            if self.at[vid] >= 0:
                pairs[kid].append((self.at[vid], vid))
        for vid, several in self.more.items():
            pairs[self.book.value_key[vid]].extend((offset, vid) for offset in several if offset != self.at[vid])
        for kid, found in enumerate(pairs):
            found.sort()
            offsets, order = self.offsets[kid], self.order[kid]
            for offset, vid in found:
                if offsets and offsets[-1] == offset:
                    self._conflict(kid, offset, order[-1], vid)
                else:
                    offsets.append(offset)
                    order.append(vid)

    def _conflict(self, kid: int, offset: int, chosen: int, vid: int) -> None:
        if self.conflicts and self.conflicts[-1][:2] == (kid, offset):
            self.conflicts[-1][2].append(vid)
        else:
            self.conflicts.append((kid, offset, [chosen, vid]))


def check_order(view: IsolationView, findings: Findings) -> None:
    """Check rule 1: each offset has one value, and each value has one offset."""
    book = view.book
    witnesses = Witnesses(view, [vid for _, _, vids in view.conflicts for vid in vids] + list(view.more))
    for kid, offset, vids in view.conflicts:
        key = book.key_names[kid]
        descriptions = [f"\n  {book.values[vid]!r}: {witnesses.describe(vid, offset)}" for vid in vids[:SHOWN_MAX]]
        findings.add(
            "inconsistent-offsets",
            f"key {key} offset {offset} held {len(vids)} values:{''.join(descriptions)}",
            key=key,
            lines=witnesses.lines(vids[:SHOWN_MAX]),
            offset=offset,
            index=bisect_left(view.offsets[kid], offset),
            values=[book.values[vid] for vid in vids[:SHOWN_MAX]],
        )
    for vid, offsets in sorted(view.more.items()):
        key, value = book.key_names[book.value_key[vid]], book.values[vid]
        descriptions = [
            f"\n  offset {offset}: {witnesses.describe(vid, offset)}" for offset in sorted(offsets)[:SHOWN_MAX]
        ]
        findings.add(
            "duplicate",
            f"key {key} value {value!r} held {len(offsets)} offsets:{''.join(descriptions)}",
            key=key,
            lines=witnesses.lines([vid]),
            value=value,
            offsets=sorted(offsets)[:SHOWN_MAX],
            nonzero=min(offsets) > 0,
        )


class Witnesses:
    """This class finds the operations that read certain values, and at which offsets.

    It costs one pass over all reads, which is made only when there is a finding to explain.
    """

    examples_max = 4
    sightings_max = 64
    """The most reads kept for one value, besides the first by an ok operation. A broken history may have millions."""

    def __init__(self, view: IsolationView, wanted: list[int]) -> None:
        self.book = view.book
        self.seen: dict[int, list[tuple[int, int]]] = {vid: [] for vid in wanted}  # value → (operation, offset)
        if not wanted:
            return
        for op, counted in enumerate(view.counted):
            if counted:
                for vid, offset in zip(self.book.reads(op), self.book.read_offsets(op), strict=True):
                    sightings = self.seen.get(vid)
                    if sightings is not None and (len(sightings) < self.sightings_max or self._first_ok(op, sightings)):
                        sightings.append((op, offset))

    def _first_ok(self, op: int, sightings: list[tuple[int, int]]) -> bool:
        types = self.book.types
        return types[op] == OK and all(types[other] != OK for other, _ in sightings)

    def readers(self, vid: int, type_: int | None = None) -> list[int]:
        return [op for op, _ in self.seen[vid] if type_ is None or self.book.types[op] == type_]

    def describe_writer(self, vid: int) -> str:
        op = self.book.value_writer[vid]
        return f"sent by {self.book.op_text(op)}" if op >= 0 else "never sent"

    def describe(self, vid: int, offset: int) -> str:
        """Describe the operations that saw the value at the offset."""
        reader_texts = [self.book.op_text(op) for op, at in self.seen[vid] if at == offset]
        parts = [f"read by {text}" for text in reader_texts[: self.examples_max]]
        if len(reader_texts) > self.examples_max:
            parts.append(f"and {len(reader_texts) - self.examples_max} more")
        op = self.book.value_writer[vid]
        if op >= 0 and (vid, offset) in zip(self.book.writes(op), self.book.write_offsets(op), strict=True):
            parts.insert(0, f"acked to {self.book.op_text(op)}")
        return ", ".join(parts)

    def lines(self, vids: list[int]) -> tuple[int, ...]:
        ops = [op for vid in vids for op, _ in self.seen[vid][: self.examples_max]]
        ops += [self.book.value_writer[vid] for vid in vids if self.book.value_writer[vid] >= 0]
        return self.book.op_lines(*ops)
