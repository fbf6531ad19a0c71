"""These rules check compacted topics: which values may be missing, and which must be.

The record key of each value comes from its fields `{"key": …, "tombstone": true or false}`. The rules do not know when
compaction ran, so the final reading must not take longer than `delete.retention.ms`.

Invariant: the newest value of a record key is never allowed to be missing.
"""

import json
from collections.abc import Iterator

from odradek.sim.history.book import INFO, OK, Book
from odradek.sim.history.findings import Findings
from odradek.sim.history.leg import IsolationView
from odradek.sim.history.reader import NEVER, canonical
from odradek.sim.history.terms import Terms

Versions = list[tuple[int, bool]]
"""The values that were sent with one record key to one partition (a "key" of the history), each with whether it is a
tombstone."""


def versions_by_key(book: Book, terms: Terms) -> list[Versions]:
    compacted = {book.key_ids[name] for name in terms.compacted if name in book.key_ids}
    found: dict[tuple[int, str], Versions] = {}
    for vid, text in book.fields.items() if compacted else ():
        fields = json.loads(text) if book.value_key[vid] in compacted else None
        if isinstance(fields, dict) and "key" in fields:
            versions = found.setdefault((book.value_key[vid], canonical(fields["key"])), [])
            versions.append((vid, bool(fields.get("tombstone"))))
    return list(found.values())


def removable(view: IsolationView, table: list[Versions]) -> Iterator[tuple[int, int]]:
    """Yield each value that compaction may remove, with the first line of the history at which it may be gone: the line
    where a newer value with its record key was sent.

    A send whose offset no client learned may be that newer value, if it is a tombstone or was itself replaced.
    """
    book = view.book
    for versions in table:
        unplaced = [
            (book.value_line[vid], tombstone)
            for vid, tombstone in versions
            if view.at[vid] < 0 and book.types[book.value_writer[vid]] in {OK, INFO}
        ]
        earliest = min((line for line, _ in unplaced), default=NEVER)
        since = earliest if any(tombstone for _, tombstone in unplaced) else NEVER
        for vid, tombstone in sorted(versions, key=lambda entry: view.at[entry[0]], reverse=True):
            op = book.value_writer[vid]
            if tombstone or (book.transactional[op] and not view.committed(op)):
                yield vid, 0
            elif since < NEVER:
                yield vid, since
            if view.at[vid] >= 0 and book.types[op] in {OK, INFO}:
                since = min(since, earliest, book.value_line[vid])


def check_resurrected(view: IsolationView, table: list[Versions], findings: Findings) -> None:
    """Check the rule resurrected: no final reading ends with a value of a record key for which a later tombstone was
    committed."""
    book = view.book
    if not table or not book.final_line:
        return
    readings: dict[int, dict[int, int]] = {}  # process → value → the operation that read it
    for op, type_ in enumerate(book.types):
        if type_ == OK and view.judged[op] and book.invoked[op] > book.final_line:
            readings.setdefault(book.processes[op], {}).update(dict.fromkeys(book.reads(op), op))
    for versions in table:
        deleted = [view.at[vid] for vid, tombstone in versions if tombstone and view.committed(book.value_writer[vid])]
        for read in readings.values() if deleted else ():
            seen = [(view.at[vid], vid, tombstone) for vid, tombstone in versions if vid in read]
            offset, vid, tombstone = max(seen, default=(0, 0, True))
            if not tombstone and offset < max(deleted):
                key, value = book.key_names[book.value_key[vid]], book.values[vid]
                text = f"key {key} value {value!r} (offset {offset}): deleted at offset {max(deleted)}, and still read"
                text += f" as the newest by {book.op_text(read[vid])}"
                findings.add("resurrected", text, key=key, lines=book.op_lines(read[vid]), value=value)
