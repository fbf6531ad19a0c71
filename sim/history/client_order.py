"""This module checks that each client reads and writes the records of a partition in order.

The history calls a partition a *key*. The *position* of a record is its index among the partition's observed records.
Within one operation (a poll, a send or a transaction), reads and sends must not skip records or go back. The same holds
from one operation to the next, except that sends may skip. In a partition that must have no gaps, a reader must not
pass an offset at which no client saw a record.

Invariant: a step from one record to the next is reported only if both positions are known.
"""

from bisect import bisect_left
from itertools import pairwise
from typing import Any

from odradek.sim.history.book import FAIL, INFO, OK, POLL, SEND, UNKNOWN, Move
from odradek.sim.history.findings import Findings
from odradek.sim.history.leg import IsolationView
from odradek.sim.history.terms import Terms

REBALANCES = "the process subscribed: rebalances move positions"
UNKNOWN_POSITION = -2
"""A position that is not known.  (-1 is before the first value.)"""


class Walks:
    """This class makes one pass over the operations of an isolation view, and tracks the last position of each process
    in each key."""

    def __init__(self, view: IsolationView, terms: Terms, findings: Findings) -> None:
        self.view, self.book, self.findings = view, view.book, findings
        names = self.book.key_names if terms.gapless is True else terms.gapless or ()
        self.gapless = {self.book.key_ids[name] for name in names if name in self.book.key_ids}
        self.gapless -= self.book.transactional_keys
        processes = len(self.book.process_names)
        self.subscribed = bytearray(processes)
        self.read_position: list[dict[int, int]] = [{} for _ in range(processes)]  # key → position last read
        self.read_end: list[dict[int, int]] = [{} for _ in range(processes)]  # key → offset behind the last read
        self.sent: list[dict[int, int]] = [{} for _ in range(processes)]  # key → value last sent

    def run(self) -> None:
        moves = iter(self.book.moves)
        move = next(moves, None)
        for op, kind in enumerate(self.book.kinds):
            while move is not None and move.before_op <= op:
                self._move(move)
                move = next(moves, None)
            if kind != SEND and self.view.judged[op]:
                self._reads(op)
            if kind != POLL and self.view.primary:
                self._sends(op)

    # -- positions ---------------------------------------------------------------------------------------------------

    def _move(self, move: Move) -> None:
        positions, ends = self.read_position[move.process], self.read_end[move.process]
        if move.name != "seek" and move.type != FAIL:
            changed_mode = self.subscribed[move.process] != (move.name == "subscribe")
            self.subscribed[move.process] = move.name == "subscribe"
            for held in (positions, ends):
                for kid in [kid for kid in held if changed_mode or kid not in move.positions]:
                    del held[kid]
        for kid, offset in move.positions.items():
            if offset is None:
                continue
            positions.pop(kid, None)
            ends.pop(kid, None)
            if move.type == OK:
                positions[kid] = bisect_left(self.view.offsets[kid], offset) - 1
                ends[kid] = offset

    # -- reads -------------------------------------------------------------------------------------------------------

    def _reads(self, op: int) -> None:
        book, index = self.book, self.view.index
        process, moved = book.processes[op], book.rebalanced.get(op, frozenset())
        positions, ends = self.read_position[process], self.read_end[process]
        for kid, start, end in book.runs(op):
            vids = book.read_vid[start:end]
            run = [index[vid] for vid in vids]
            if self.view.more:
                run = [self.view.index_at(*read) for read in zip(vids, book.read_offset[start:end], strict=True)]
            if run != list(range(run[0], run[0] + len(run))) and kid not in moved:
                self._steps_within(op, kid, vids.tolist(), run)
            last = positions.get(kid, UNKNOWN_POSITION)
            if last != UNKNOWN_POSITION and run[0] != UNKNOWN and run[0] - last != 1:
                self._step_across(op, kid, last, run[0])
            if kid in self.gapless:
                offsets = book.read_offset[start:end].tolist()
                if kid not in moved:
                    self._gaps(op, kid, offsets)
                    if kid in ends and not self.subscribed[process] and ends[kid] < offsets[0]:
                        self._gap(op, kid, ends[kid], offsets[0])
                if book.types[op] == OK:
                    ends[kid] = offsets[-1] + 1
            if book.types[op] == OK:
                positions[kid] = run[-1] if run[-1] != UNKNOWN else UNKNOWN_POSITION

    def _steps_within(self, op: int, kid: int, vids: list[int], indexes: list[int]) -> None:
        for (a, before), (b, after) in pairwise(zip(vids, indexes, strict=True)):
            if UNKNOWN in (before, after) or after - before == 1:
                continue
            error = "int-poll-skip" if after > before else "int-nonmonotonic-poll"
            self._report(error, op, kid, f"read {self._describe(a)} and then {self._describe(b)}", before, after)

    def _step_across(self, op: int, kid: int, last: int, first: int) -> None:
        order = self.view.order[kid]
        was = f"after {self._describe(order[last])}" if last >= 0 else "from the beginning"
        error = "poll-skip" if first > last else "nonmonotonic-poll"
        allowed = REBALANCES if self.subscribed[self.book.processes[op]] else ""
        self._report(error, op, kid, f"reading on {was} it read {self._describe(order[first])}", last, first, allowed)

    def _gaps(self, op: int, kid: int, offsets: list[int]) -> None:
        if offsets == list(range(offsets[0], offsets[0] + len(offsets))):
            return
        for a, b in pairwise(offsets):
            if b > a + 1:
                self._gap(op, kid, a + 1, b)

    def _gap(self, op: int, kid: int, start: int, end: int) -> None:
        """Report a finding if an operation read past the offsets [start, end), and no client saw a value at one of
        them."""
        known = self.view.offsets[kid]
        if bisect_left(known, end) - bisect_left(known, start) == end - start:
            return
        book, key = self.book, self.book.key_names[kid]
        text = f"key {key}: nothing at some of the offsets {start} to {end - 1}, read past by {book.op_text(op)}"
        self.findings.add("offset-gap", text, key=key, lines=book.op_lines(op), start=start, end=end)

    # -- sends -------------------------------------------------------------------------------------------------------

    def _sends(self, op: int) -> None:
        book, index, sent = self.book, self.view.index, self.sent[self.book.processes[op]]
        by_key: dict[int, list[int]] = {}
        for vid in book.writes(op):
            by_key.setdefault(book.value_key[vid], []).append(vid)
        for kid, vids in by_key.items():
            for a, b in pairwise(vids):
                before, after = index[a], index[b]
                if UNKNOWN not in (before, after) and after - before != 1:
                    error = "int-send-skip" if after > before else "int-nonmonotonic-send"
                    self._report(
                        error, op, kid, f"sent {self._describe(a)} and then {self._describe(b)}", before, after
                    )
            if book.types[op] not in {OK, INFO}:
                continue
            last = sent.get(kid)
            if last is not None and index[vids[0]] != UNKNOWN and index[vids[0]] <= index[last]:
                self._report_send_order(op, kid, last, vids[0])
            known = [vid for vid in vids if index[vid] != UNKNOWN]
            if known:
                sent[kid] = known[-1]

    # -- reports -----------------------------------------------------------------------------------------------------

    def _describe(self, vid: int) -> str:
        return f"{self.book.values[vid]!r} (offset {self.view.at[vid]}, index {self.view.index[vid]})"

    def _report_send_order(self, op: int, kid: int, earlier: int, later: int) -> None:
        """Report that the value `later` is not after `earlier`, which a previous operation sent. The finding has the
        offset and the value of both."""
        before, after = self.view.index[earlier], self.view.index[later]
        offsets = self.view.offsets[kid]
        self._report(
            "nonmonotonic-send",
            op,
            kid,
            f"sent {self._describe(later)} after {self._describe(earlier)} of an earlier operation",
            before,
            after,
            earlier=[offsets[before], self.book.values[earlier]],
            later=[offsets[after], self.book.values[later]],
        )

    def _report(
        self, error: str, op: int, kid: int, description: str, before: int, after: int, allowed: str = "", **detail: Any
    ) -> None:
        book, key = self.book, self.book.key_names[kid]
        if error.endswith("poll-skip") and self.view.removable:
            ended, removable = book.completed[op], self.view.removable
            if all(removable.get(vid, ended) < ended for vid in self.view.order[kid][before + 1 : after]):
                return
        skipped = [book.values[vid] for vid in self.view.order[kid][before + 1 : min(after, before + 9)]]
        past = f", past {', '.join(map(repr, skipped))}" if after - before > 1 else ""
        more = f" and {after - before - 9} more" if after - before > 9 else ""
        self.findings.add(
            error,
            f"key {key}: {book.op_text(op)}: {description}{past}{more}",
            key=key,
            lines=book.op_lines(op),
            allowed=allowed,
            index=[before, after],
            skipped=skipped,
            **detail,
        )
