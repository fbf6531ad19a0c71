"""These rules find values that should have been read and were not.

A *key* is a partition, and a *value* identifies one record in it. An operation is OK if it succeeded, and INFO if its
outcome is unknown. In the *final phase* of a history, clients read every partition again from its beginning.

Invariant: only values of operations that must have committed are reported as missing.
"""

from odradek.sim.history.columns import INFO, OK, UNKNOWN
from odradek.sim.history.findings import Findings
from odradek.sim.history.isolation_view import IsolationView, ValueReads


def check_lost(view: IsolationView, findings: Findings) -> None:
    """Check the rule lost-write: a committed value was never read, although a later value was. "Later" is measured by
    the greatest first position of any value that was read, so that a duplicated value cannot make others look lost."""
    history = view.history
    displaced: list[list[int]] = [[] for _ in view.order]  # values that are not in the order: another has their offset
    for key_id, _, value_ids in view.conflicts:
        displaced[key_id] += [value_id for value_id in value_ids if view.position_of[value_id] < 0]
    for key_id, order in enumerate(view.order):
        bound, farthest = UNKNOWN, UNKNOWN
        for value_id in order:
            if view.was_read[value_id] and view.first_position(value_id) > bound:
                bound, farthest = view.first_position(value_id), value_id
        value_reads = None
        for value_id in order[: bound + 1] + displaced[key_id]:
            writer = history.value_writer[value_id]
            if (
                view.was_read[value_id]
                or writer < 0
                or view.last_position(value_id) > bound
                or not view.committed(writer)
            ):
                continue
            if value_id in view.removable:
                continue
            value_reads = value_reads or ValueReads(view, [farthest])
            reader = value_reads.readers(farthest, OK)[0]
            key, value, position = history.key_names[key_id], history.values[value_id], view.first_position(value_id)
            findings.add(
                "lost-write",
                f"key {key} value {value!r} (offset {view.offset_of[value_id]}, index {position}): "
                f"sent by {history.op_text(writer)}, "
                f"never read, though {history.values[farthest]!r} (index {bound}) was, by {history.op_text(reader)}",
                key=key,
                lines=history.op_lines(writer, reader),
                value=value,
                index=position,
                max_read_index=bound,
                max_read=history.values[farthest],
            )


def check_unseen(view: IsolationView, findings: Findings) -> None:
    """Check the rule unseen: a value was acknowledged, and was never read by the end of a history that is declared
    complete."""
    history = view.history
    for value_id, op in enumerate(history.value_writer):
        if op >= 0 and history.types[op] == OK and not view.was_read[value_id] and value_id not in view.removable:
            key, value = history.key_names[history.value_key[value_id]], history.values[value_id]
            text = f"key {key} value {value!r}: sent by {history.op_text(op)}, never read by any ok operation"
            findings.add("unseen", text, key=key, lines=history.op_lines(op), value=value)


def check_vanished(view: IsolationView, findings: Findings, *, complete: bool) -> None:
    """Check the rule vanished: a value was read once, and not again by the final reading from the beginning.

    Only a final phase can show this, because a lost tail leaves no later value that would trigger lost-write. A reading
    that is not complete may have stopped early, so then only the values that it read past are reported.
    """
    history = view.history
    if not history.final_keys:
        return
    again = bytearray(len(history.values))
    farthest = [UNKNOWN] * len(history.key_names)
    for op, type_ in enumerate(history.types):
        if type_ == OK and view.checks_reads[op] and history.invoked[op] > history.final_line:
            for value_id in history.reads(op):
                again[value_id] = 1
                farthest[history.value_key[value_id]] = max(
                    farthest[history.value_key[value_id]], view.offset_of[value_id]
                )
    gone = [
        value_id
        for value_id, key_id in enumerate(history.value_key)
        if view.was_read[value_id]
        and not again[value_id]
        and key_id in history.final_keys
        and history.value_line[value_id]
        if value_id not in view.removable
        if complete or view.offset_of[value_id] < farthest[key_id]
    ]
    value_reads = ValueReads(view, gone)
    for value_id in gone:
        key = history.key_names[history.value_key[value_id]]
        value = history.values[value_id]
        reader = value_reads.readers(value_id, OK)[0]
        seen = f"read by {history.op_text(reader)}"
        text = f"key {key} value {value!r} (offset {view.offset_of[value_id]}): {seen}, missing from the final reading"
        findings.add(
            "vanished", text, key=key, lines=value_reads.lines([value_id]), value=value, offset=view.offset_of[value_id]
        )


def check_torn(view: IsolationView, findings: Findings) -> None:
    """Check the rule torn-txn: a transaction is seen whole or not at all (KAFKA-17754). If its outcome was unknown, one
    value that was seen means that it committed."""
    if view.uncommitted:
        return
    history = view.history
    for op, type_ in enumerate(history.types):
        if type_ not in {OK, INFO} or not history.transactional[op]:
            continue
        value_ids = [
            value_id for value_id in history.writes(op) if view.was_read[value_id] or value_id not in view.removable
        ]
        seen = [value_id for value_id in value_ids if view.was_read[value_id]]
        if not seen or len(seen) == len(value_ids):
            continue
        missing = [
            (history.key_names[history.value_key[value_id]], history.values[value_id])
            for value_id in value_ids
            if not view.was_read[value_id]
        ]
        there = [(history.key_names[history.value_key[value_id]], history.values[value_id]) for value_id in seen]
        findings.add(
            "torn-txn",
            f"{history.op_text(op)}: read {_named(there)}, never {_named(missing)}",
            key=missing[0][0],
            lines=history.op_lines(op),
            seen=there,
            missing=missing,
        )


def _named(pairs: list[tuple[str, int | str]]) -> str:
    return ", ".join(f"{value!r} of key {key}" for key, value in pairs)
