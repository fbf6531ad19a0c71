"""These rules check the end offsets that ListOffsets returned against acknowledgements and earlier end offsets.

Invariant: two operations are compared only if the first was complete before the second began.
"""

from typing import NamedTuple

from odradek.sim.history.columns import OK, EndSeen, History
from odradek.sim.history.findings import Findings


class Event(NamedTuple):
    """The invocation or the completion of a ListOffsets, or the acknowledgement of a record."""

    line: int
    """Its line in the history. Lines are in the order of time."""
    subject: int
    """The number of the ListOffsets, or the id of the record's partition (its "key")."""
    seen: EndSeen | None
    """The result of the ListOffsets; None for an acknowledgement."""
    is_invocation: bool = False
    offset: int = 0
    """The offset of the acknowledged record."""


class LowerBound(NamedTuple):
    """An end offset that a partition is known to have reached, and the first line of the history that shows it."""

    end: int
    line: int

    def raised(self, end: int, line: int) -> LowerBound:
        """Return the bound after a later line has shown the end offset `end`."""
        return LowerBound(end, line) if end > self.end else self


NO_BOUND = LowerBound(0, 0)


def check_ends(history: History, findings: Findings) -> None:
    """Check two rules about end offsets.

    * end-offset-below-ack: every acknowledged offset lies below the high watermark.
    * end-offset-regressed: within one leader epoch, neither the high watermark nor the last stable offset decreases.
      Responses without an epoch count as one epoch.
    """
    if not history.ends:
        return
    acked: dict[int, LowerBound] = {}
    reported: dict[tuple[int, int | None, bool], LowerBound] = {}
    for event in _events(history):
        seen = event.seen
        if seen is None:
            acked[event.subject] = acked.get(event.subject, NO_BOUND).raised(event.offset + 1, event.line)
            continue
        series = (seen.key, seen.epoch, seen.stable)
        if not event.is_invocation:
            reported[series] = reported.get(series, NO_BOUND).raised(seen.end, event.line)
            continue
        if not seen.stable:
            _compare(history, seen, "end-offset-below-ack", acked.get(seen.key, NO_BOUND), findings)
        _compare(history, seen, "end-offset-regressed", reported.get(series, NO_BOUND), findings)


def _events(history: History) -> list[Event]:
    """Return the events of the partitions whose end offsets were requested, in the order of time."""
    events = []
    for number, seen in enumerate(history.ends):
        events.append(Event(seen.invoked, number, seen, is_invocation=True))
        events.append(Event(seen.completed, number, seen))
    wanted = {seen.key for seen in history.ends}
    for op, type_ in enumerate(history.types):
        if type_ == OK:
            for value_id, offset in zip(history.writes(op), history.write_offsets(op), strict=True):
                if offset >= 0 and history.value_key[value_id] in wanted:
                    events.append(Event(history.completed[op], history.value_key[value_id], None, offset=offset))
    return sorted(events, key=lambda event: (event.line, event.is_invocation, event.subject, event.offset))


def _compare(history: History, seen: EndSeen, error: str, least: LowerBound, findings: Findings) -> None:
    """Add the finding `error` if the end offset that ListOffsets returned is below its bound."""
    end, line = least
    if seen.end >= end:
        return
    key = history.key_names[seen.key]
    what = "last stable offset" if seen.stable else "end offset"
    why = f"offset {end - 1} was acked" if error == "end-offset-below-ack" else f"it was {end} in the same leader epoch"
    text = f"key {key}: {what} {seen.end} at lines {seen.invoked}-{seen.completed}, though {why} by line {line}"
    lines = (line, seen.invoked, seen.completed)
    findings.add(error, text, key=key, lines=lines, end=seen.end, least=end, epoch=seen.epoch)
