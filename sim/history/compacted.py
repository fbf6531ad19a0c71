"""These rules check compacted topics: which values may be missing, and which must be.

The record key of each value comes from its fields `{"key": …, "tombstone": true or false}`. The rules do not know when
compaction ran, so the final reading must not take longer than `delete.retention.ms`.

Invariant: the newest value of a record key is never allowed to be missing.
"""

import json
from collections.abc import Iterator

from odradek.sim.history.columns import INFO, OK, History
from odradek.sim.history.findings import Findings
from odradek.sim.history.isolation_view import IsolationView
from odradek.sim.history.reader import NEVER, canonical
from odradek.sim.history.terms import Terms

Versions = list[tuple[int, bool]]
"""The values that were sent with one record key to one partition (a "key" of the history), each with whether it is a
tombstone."""


def versions_by_key(history: History, terms: Terms) -> list[Versions]:
    compacted = {history.key_ids[name] for name in terms.compacted if name in history.key_ids}
    found: dict[tuple[int, str], Versions] = {}
    for value_id, text in history.fields.items() if compacted else ():
        fields = json.loads(text) if history.value_key[value_id] in compacted else None
        if isinstance(fields, dict) and "key" in fields:
            versions = found.setdefault((history.value_key[value_id], canonical(fields["key"])), [])
            versions.append((value_id, bool(fields.get("tombstone"))))
    return list(found.values())


def removable(view: IsolationView, table: list[Versions]) -> Iterator[tuple[int, int]]:
    """Yield each value that compaction may remove, with the first line of the history at which it may be gone: the line
    where a newer value with its record key was sent.

    A send whose offset no client learned may be that newer value, if it is a tombstone or was itself replaced.
    """
    history = view.history
    for versions in table:
        unplaced = [
            (history.value_line[value_id], tombstone)
            for value_id, tombstone in versions
            if view.offset_of[value_id] < 0 and history.types[history.value_writer[value_id]] in {OK, INFO}
        ]
        earliest = min((line for line, _ in unplaced), default=NEVER)
        since = earliest if any(tombstone for _, tombstone in unplaced) else NEVER
        for value_id, tombstone in sorted(versions, key=lambda entry: view.offset_of[entry[0]], reverse=True):
            op = history.value_writer[value_id]
            if tombstone or (history.transactional[op] and not view.committed(op)):
                yield value_id, 0
            elif since < NEVER:
                yield value_id, since
            if view.offset_of[value_id] >= 0 and history.types[op] in {OK, INFO}:
                since = min(since, earliest, history.value_line[value_id])


def check_resurrected(view: IsolationView, table: list[Versions], findings: Findings) -> None:
    """Check the rule resurrected: no final reading ends with a value of a record key for which a later tombstone was
    committed."""
    history = view.history
    if not table or not history.final_line:
        return
    readings: dict[int, dict[int, int]] = {}  # process → value → the operation that read it
    for op, type_ in enumerate(history.types):
        if type_ == OK and view.checks_reads[op] and history.invoked[op] > history.final_line:
            readings.setdefault(history.processes[op], {}).update(dict.fromkeys(history.reads(op), op))
    for versions in table:
        deleted = [
            view.offset_of[value_id]
            for value_id, tombstone in versions
            if tombstone and view.committed(history.value_writer[value_id])
        ]
        for read in readings.values() if deleted else ():
            seen = [
                (view.offset_of[value_id], value_id, tombstone) for value_id, tombstone in versions if value_id in read
            ]
            offset, value_id, tombstone = max(seen, default=(0, 0, True))
            if not tombstone and offset < max(deleted):
                key, value = history.key_names[history.value_key[value_id]], history.values[value_id]
                text = f"key {key} value {value!r} (offset {offset}): deleted at offset {max(deleted)}, and still read"
                text += f" as the newest by {history.op_text(read[value_id])}"
                findings.add("resurrected", text, key=key, lines=history.op_lines(read[value_id]), value=value)
