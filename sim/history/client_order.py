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

from odradek.sim.history.columns import FAIL, INFO, OK, POLL, SEND, UNKNOWN, Move
from odradek.sim.history.findings import Findings
from odradek.sim.history.isolation_view import IsolationView
from odradek.sim.history.terms import Terms

REBALANCES = "the process subscribed: rebalances move positions"
"""The reason for which a member of a group may skip or repeat records between two polls."""
UNKNOWN_POSITION = -2
"""A position that is not known.  (-1 is before the first value.)"""


class ClientOrder:
    """This class makes one pass over the operations of an isolation view, and tracks the last position of each process
    in each key."""

    def __init__(self, view: IsolationView, terms: Terms, findings: Findings) -> None:
        self.view = view
        self.history = view.history
        self.findings = findings
        names = self.history.key_names if terms.gapless is True else terms.gapless or ()
        self.gapless = {self.history.key_ids[name] for name in names if name in self.history.key_ids}
        """The ids of the keys that must have a record at every offset."""
        self.gapless -= self.history.transactional_keys
        processes = len(self.history.process_names)
        self.subscribed = bytearray(processes)
        """By process (a client): 1 if a group assigns its partitions."""
        self.read_position: list[dict[int, int]] = [{} for _ in range(processes)]
        """By process and key id: the position of the last record that it read."""
        self.read_end: list[dict[int, int]] = [{} for _ in range(processes)]
        """By process and key id: the offset from which it should read next."""
        self.sent: list[dict[int, int]] = [{} for _ in range(processes)]
        """By process and key id: the id of the last value that it sent, among those with a known position."""

    def run(self) -> None:
        """Check all operations in the order of their completion."""
        moves = iter(self.history.moves)
        move = next(moves, None)
        for op, kind in enumerate(self.history.kinds):
            while move is not None and move.before_op <= op:
                self._apply_move(move)
                move = next(moves, None)
            if kind != SEND and self.view.checks_reads[op]:
                self._check_reads(op)
            if kind != POLL and self.view.checks_sends:
                self._check_sends(op)

    # -- positions ---------------------------------------------------------------------------------------------------

    def _apply_move(self, move: Move) -> None:
        """Update the expected positions of a consumer after an assign, a subscribe or a seek."""
        positions, ends = self.read_position[move.process], self.read_end[move.process]
        if move.name != "seek" and move.type != FAIL:
            changed_mode = self.subscribed[move.process] != (move.name == "subscribe")
            self.subscribed[move.process] = move.name == "subscribe"
            for by_key in (positions, ends):
                for key_id in [key_id for key_id in by_key if changed_mode or key_id not in move.positions]:
                    del by_key[key_id]
        for key_id, offset in move.positions.items():
            if offset is None:
                continue
            positions.pop(key_id, None)
            ends.pop(key_id, None)
            if move.type == OK:
                positions[key_id] = bisect_left(self.view.offsets[key_id], offset) - 1
                ends[key_id] = offset

    # -- reads -------------------------------------------------------------------------------------------------------

    def _check_reads(self, op: int) -> None:
        """Check that the operation read consecutive records of each key, from where its process had stopped."""
        history, index = self.history, self.view.position_of
        process, rebalanced = history.processes[op], history.rebalanced.get(op, frozenset())
        positions, ends = self.read_position[process], self.read_end[process]
        for key_id, start, end in history.runs(op):
            value_ids = history.read_value[start:end]
            run = [index[value_id] for value_id in value_ids]
            if self.view.duplicates:
                run = [
                    self.view.position_at(*read) for read in zip(value_ids, history.read_offset[start:end], strict=True)
                ]
            if run != list(range(run[0], run[0] + len(run))) and key_id not in rebalanced:
                self._check_order_within(op, key_id, value_ids.tolist(), run)
            last = positions.get(key_id, UNKNOWN_POSITION)
            if last != UNKNOWN_POSITION and run[0] != UNKNOWN and run[0] - last != 1:
                self._report_jump(op, key_id, last, run[0])
            if key_id in self.gapless:
                offsets = history.read_offset[start:end].tolist()
                if key_id not in rebalanced:
                    self._check_gaps(op, key_id, offsets)
                    if key_id in ends and not self.subscribed[process] and ends[key_id] < offsets[0]:
                        self._check_gap(op, key_id, ends[key_id], offsets[0])
                if history.types[op] == OK:
                    ends[key_id] = offsets[-1] + 1
            if history.types[op] == OK:
                positions[key_id] = run[-1] if run[-1] != UNKNOWN else UNKNOWN_POSITION

    def _check_order_within(self, op: int, key_id: int, value_ids: list[int], indexes: list[int]) -> None:
        """Report each pair of successive reads of one operation whose positions (`indexes`) are not consecutive. In the
        name of a finding, "int" means internal to one operation."""
        for (earlier, before), (later, after) in pairwise(zip(value_ids, indexes, strict=True)):
            if UNKNOWN in (before, after) or after - before == 1:
                continue
            error = "int-poll-skip" if after > before else "int-nonmonotonic-poll"
            self._report(
                error, op, key_id, f"read {self._describe(earlier)} and then {self._describe(later)}", before, after
            )

    def _report_jump(self, op: int, key_id: int, last: int, first: int) -> None:
        """Report that an operation began to read at the position `first`, although its process had stopped at
        `last`."""
        order = self.view.order[key_id]
        was = f"after {self._describe(order[last])}" if last >= 0 else "from the beginning"
        error = "poll-skip" if first > last else "nonmonotonic-poll"
        allowed = REBALANCES if self.subscribed[self.history.processes[op]] else ""
        self._report(
            error, op, key_id, f"reading on {was} it read {self._describe(order[first])}", last, first, allowed
        )

    def _check_gaps(self, op: int, key_id: int, offsets: list[int]) -> None:
        if offsets == list(range(offsets[0], offsets[0] + len(offsets))):
            return
        for earlier, later in pairwise(offsets):
            if later > earlier + 1:
                self._check_gap(op, key_id, earlier + 1, later)

    def _check_gap(self, op: int, key_id: int, start: int, end: int) -> None:
        """Report a finding if an operation read past the offsets [start, end), and no client saw a value at one of
        them."""
        known = self.view.offsets[key_id]
        if bisect_left(known, end) - bisect_left(known, start) == end - start:
            return
        history, key = self.history, self.history.key_names[key_id]
        text = f"key {key}: nothing at some of the offsets {start} to {end - 1}, read past by {history.op_text(op)}"
        self.findings.add("offset-gap", text, key=key, lines=history.op_lines(op), start=start, end=end)

    # -- sends -------------------------------------------------------------------------------------------------------

    def _check_sends(self, op: int) -> None:
        """Check that the values of the operation are stored in the order in which its process sent them."""
        history, index, sent = self.history, self.view.position_of, self.sent[self.history.processes[op]]
        by_key: dict[int, list[int]] = {}
        for value_id in history.writes(op):
            by_key.setdefault(history.value_key[value_id], []).append(value_id)
        for key_id, value_ids in by_key.items():
            for earlier, later in pairwise(value_ids):
                before, after = index[earlier], index[later]
                if UNKNOWN not in (before, after) and after - before != 1:
                    error = "int-send-skip" if after > before else "int-nonmonotonic-send"
                    text = f"sent {self._describe(earlier)} and then {self._describe(later)}"
                    self._report_send_order(error, op, text, earlier, later)
            if history.types[op] not in {OK, INFO}:
                continue
            last = sent.get(key_id)
            if last is not None and index[value_ids[0]] != UNKNOWN and index[value_ids[0]] <= index[last]:
                text = f"sent {self._describe(value_ids[0])} after {self._describe(last)} of an earlier operation"
                self._report_send_order("nonmonotonic-send", op, text, last, value_ids[0])
            known = [value_id for value_id in value_ids if index[value_id] != UNKNOWN]
            if known:
                sent[key_id] = known[-1]

    # -- reports -----------------------------------------------------------------------------------------------------

    def _describe(self, value_id: int) -> str:
        offset, position = self.view.offset_of[value_id], self.view.position_of[value_id]
        return f"{self.history.values[value_id]!r} (offset {offset}, index {position})"

    def _report_send_order(self, error: str, op: int, text: str, earlier: int, later: int) -> None:
        """Report that the value `later` does not follow `earlier`, which was sent before it. The finding has the
        offset and the value of both."""
        key_id = self.history.value_key[later]
        before, after = self.view.position_of[earlier], self.view.position_of[later]
        offsets = self.view.offsets[key_id]
        self._report(
            error,
            op,
            key_id,
            text,
            before,
            after,
            earlier=[offsets[before], self.history.values[earlier]],
            later=[offsets[after], self.history.values[later]],
        )

    def _report(
        self,
        error: str,
        op: int,
        key_id: int,
        description: str,
        before: int,
        after: int,
        allowed: str = "",
        **detail: Any,
    ) -> None:
        """Add a finding about a step from the position `before` to `after`, unless a poll has skipped only records that
        compaction may have removed. `allowed` is the reason, if the finding is no error."""
        history, key = self.history, self.history.key_names[key_id]
        if error.endswith("poll-skip") and self.view.removable:
            ended, removable = history.completed[op], self.view.removable
            if all(removable.get(value_id, ended) < ended for value_id in self.view.order[key_id][before + 1 : after]):
                return
        skipped = [
            history.values[value_id] for value_id in self.view.order[key_id][before + 1 : min(after, before + 9)]
        ]
        past = f", past {', '.join(map(repr, skipped))}" if after - before > 1 else ""
        more = f" and {after - before - 9} more" if after - before > 9 else ""
        self.findings.add(
            error,
            f"key {key}: {history.op_text(op)}: {description}{past}{more}",
            key=key,
            lines=history.op_lines(op),
            allowed=allowed,
            index=[before, after],
            skipped=skipped,
            **detail,
        )
