"""These rules find values that should have been read and were not.

They are rule 3 (lost-write), unseen, and the stricter rules vanished and torn-txn.

Invariant: only values of operations that must have committed are reported as missing.
"""

from odradek.sim.history.book import INFO, OK, UNKNOWN
from odradek.sim.history.findings import Findings
from odradek.sim.history.leg import IsolationView, Witnesses


def check_lost(view: IsolationView, findings: Findings) -> None:
    """Check the rule lost-write: a committed value was never read, although a later value was. "Later" is measured by
    the greatest first position of any value that was read, so that a duplicated value cannot make others look lost."""
    book = view.book
    displaced: list[list[int]] = [[] for _ in view.order]  # values that are not in the order: another has their offset
    for kid, _, vids in view.conflicts:
        displaced[kid] += [vid for vid in vids if view.index[vid] < 0]
    for kid, order in enumerate(view.order):
        bound, farthest = UNKNOWN, UNKNOWN
        for vid in order:
            if view.ok_read[vid] and view.first(vid) > bound:
                bound, farthest = view.first(vid), vid
        witnesses = None
        for vid in order[: bound + 1] + displaced[kid]:
            writer = book.value_writer[vid]
            if view.ok_read[vid] or writer < 0 or view.last(vid) > bound or not view.committed(writer):
                continue
            if vid in view.removable:
                continue
            witnesses = witnesses or Witnesses(view, [farthest])
            reader = witnesses.readers(farthest, OK)[0]
            key, value, position = book.key_names[kid], book.values[vid], view.first(vid)
            findings.add(
                "lost-write",
                f"key {key} value {value!r} (offset {view.at[vid]}, index {position}): sent by {book.op_text(writer)}, "
                f"never read, though {book.values[farthest]!r} (index {bound}) was, by {book.op_text(reader)}",
                key=key,
                lines=book.op_lines(writer, reader),
                value=value,
                index=position,
                max_read_index=bound,
                max_read=book.values[farthest],
            )


def check_unseen(view: IsolationView, findings: Findings) -> None:
    """Check the rule unseen: a value was acknowledged, and was never read by the end of a history that is declared
    complete."""
    book = view.book
    for vid, op in enumerate(book.value_writer):
        if op >= 0 and book.types[op] == OK and not view.ok_read[vid] and vid not in view.removable:
            key, value = book.key_names[book.value_key[vid]], book.values[vid]
            text = f"key {key} value {value!r}: sent by {book.op_text(op)}, never read by any ok operation"
            findings.add("unseen", text, key=key, lines=book.op_lines(op), value=value)


def check_vanished(view: IsolationView, findings: Findings, *, complete: bool) -> None:
    """Check the rule vanished: a value was read once, and not again by the final reading from the beginning.

    Only a final phase can show this, because a lost tail leaves no later value that would trigger lost-write. A reading
    that is not complete may have stopped early, so then only the values that it read past are reported.
    """
    book = view.book
    if not book.final_keys:
        return
    again = bytearray(len(book.values))
    farthest = [UNKNOWN] * len(book.key_names)
    for op, type_ in enumerate(book.types):
        if type_ == OK and view.judged[op] and book.invoked[op] > book.final_line:
            for vid in book.reads(op):
                again[vid] = 1
                farthest[book.value_key[vid]] = max(farthest[book.value_key[vid]], view.at[vid])
    gone = [
        vid
        for vid, kid in enumerate(book.value_key)
        if view.ok_read[vid] and not again[vid] and kid in book.final_keys and book.value_line[vid]
        if vid not in view.removable
        if complete or view.at[vid] < farthest[kid]
    ]
    witnesses = Witnesses(view, gone)
    for vid in gone:
        key, value, reader = book.key_names[book.value_key[vid]], book.values[vid], witnesses.readers(vid, OK)[0]
        seen = f"read by {book.op_text(reader)}"
        text = f"key {key} value {value!r} (offset {view.at[vid]}): {seen}, missing from the final reading"
        findings.add("vanished", text, key=key, lines=witnesses.lines([vid]), value=value, offset=view.at[vid])


def check_torn(view: IsolationView, findings: Findings) -> None:
    """Check the rule torn-txn: a transaction is seen whole or not at all (KAFKA-17754). If its outcome was unknown, one
    value that was seen means that it committed."""
    if view.uncommitted:
        return
    book = view.book
    for op, type_ in enumerate(book.types):
        if type_ not in {OK, INFO} or not book.transactional[op]:
            continue
        vids = [vid for vid in book.writes(op) if view.ok_read[vid] or vid not in view.removable]
        seen = [vid for vid in vids if view.ok_read[vid]]
        if not seen or len(seen) == len(vids):
            continue
        missing = [(book.key_names[book.value_key[vid]], book.values[vid]) for vid in vids if not view.ok_read[vid]]
        there = [(book.key_names[book.value_key[vid]], book.values[vid]) for vid in seen]
        findings.add(
            "torn-txn",
            f"{book.op_text(op)}: read {_named(there)}, never {_named(missing)}",
            key=missing[0][0],
            lines=book.op_lines(op),
            seen=there,
            missing=missing,
        )


def _named(pairs: list[tuple[str, int | str]]) -> str:
    return ", ".join(f"{value!r} of key {key}" for key, value in pairs)
