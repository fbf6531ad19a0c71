"""These rules check single values: their senders, their visibility, and their acknowledged offsets.

A *key* is a partition, and a *value* identifies one record in it. An operation is OK if it succeeded, and FAIL if it
certainly had no effect.

Invariant: nothing here depends on the order in which operations ran, except that a value must have had a sender.
"""

from odradek.sim.history.columns import FAIL, OK, UNKNOWN, History
from odradek.sim.history.findings import Findings
from odradek.sim.history.isolation_view import IsolationView, ValueReads
from odradek.sim.history.values import DAMAGED, PLAIN, classify


def check_aborted_reads(view: IsolationView, findings: Findings) -> None:
    """Check the rule G1a: no ok operation reads what a failed one sent. At read_uncommitted, an aborted transaction may
    be seen."""
    history = view.history
    wrong = [
        value_id
        for value_id, op in enumerate(history.value_writer)
        if view.was_read[value_id]
        and op >= 0
        and history.types[op] == FAIL
        and not (view.uncommitted and history.transactional[op])
    ]
    value_reads = ValueReads(view, wrong)
    for value_id in wrong:
        key = history.key_names[history.value_key[value_id]]
        value = history.values[value_id]
        readers = value_reads.readers(value_id, OK)
        findings.add(
            "G1a",
            f"key {key} value {value!r}: {value_reads.describe_writer(value_id)}, "
            f"yet read by {history.op_text(readers[0])}",
            key=key,
            lines=value_reads.lines([value_id]),
            value=value,
            readers=len(readers),
        )


def check_own_reads(view: IsolationView, findings: Findings) -> None:
    """Check the rule precommitted-read: no operation reads a value that it sent itself. Most databases allow that, but
    it is impossible for a read_committed consumer."""
    if view.uncommitted:
        return
    history = view.history
    for op in range(history.ops):
        if not view.checks_reads[op] or history.first_write[op] == history.first_write[op + 1]:
            continue
        for value_id in sorted(set(history.writes(op)) & set(history.reads(op))):
            key, value = history.key_names[history.value_key[value_id]], history.values[value_id]
            text = f"key {key} value {value!r}: read by the very {history.op_text(op)} that sent it"
            findings.add("precommitted-read", text, key=key, lines=history.op_lines(op), value=value)


def check_phantoms(view: IsolationView, findings: Findings) -> None:
    """Check the rules phantom and corrupt-value: no client reads a value that was never sent to that key."""
    history = view.history
    phantoms = [
        value_id for value_id, line in enumerate(history.value_line) if not line and view.offset_of[value_id] >= 0
    ]
    if not phantoms:
        return
    value_reads = ValueReads(view, phantoms)
    checksums = any(
        line and classify(history.key_names[history.value_key[value_id]], history.values[value_id]) != PLAIN
        for value_id, line in enumerate(history.value_line)
    )
    for value_id in phantoms:
        key, value = history.key_names[history.value_key[value_id]], history.values[value_id]
        content = classify(key, value)
        error = "corrupt-value" if content == DAMAGED or (content == PLAIN and checksums) else "phantom"
        sent_to = _keys_sent_to(history, value_id)
        sent = f"it was sent to key {', '.join(sent_to)}" if sent_to else "it was never sent"
        offset = view.offset_of[value_id]
        text = f"key {key} offset {offset} value {value!r}: {value_reads.describe(value_id, offset)}, but {sent}"
        findings.add(
            error, text, key=key, lines=value_reads.lines([value_id]), value=value, offset=offset, sent_to=sent_to
        )


def _keys_sent_to(history: History, phantom: int) -> list[str]:
    """Return the names of the partitions to which this value was sent. `phantom` is the number of a value that was read
    from a partition to which no client sent it."""
    value, sent_to = history.values[phantom], []
    for key_id, known in enumerate(history.ids_by_value):
        value_id = known.get(value, UNKNOWN)
        if value_id >= 0 and history.value_line[value_id]:
            sent_to.append(history.key_names[key_id])
    return sent_to


def check_acks(view: IsolationView, findings: Findings) -> None:
    """Check that no two acknowledged sends share an offset, read or not (zero-offset, offset-reuse), and that a value
    is read only at its acknowledged offset (ack-offset-mismatch)."""
    history = view.history
    owner: list[dict[int, int]] = [{} for _ in history.key_names]
    mismatched: list[tuple[int, int, int]] = []
    for op, type_ in enumerate(history.types):
        if type_ == FAIL:
            continue
        for at in range(history.first_write[op], history.first_write[op + 1]):
            value_id, offset = history.write_value[at], history.write_offset[at]
            if offset < 0:
                continue
            key_id = history.value_key[value_id]
            other = owner[key_id].setdefault(offset, value_id)
            if other != value_id and type_ == OK and history.types[history.value_writer[other]] == OK:
                _report_reuse(view, findings, offset, other, value_id)
            if value_id in view.duplicates or view.offset_of[value_id] != offset:
                mismatched += [(value_id, offset, seen) for seen in view.offsets_of(value_id) if seen != offset]
    value_reads = ValueReads(view, [value_id for value_id, _, _ in mismatched])
    for value_id, acked, seen in mismatched:
        key, value = history.key_names[history.value_key[value_id]], history.values[value_id]
        sent = f"{value_reads.describe_writer(value_id)} was acked at offset {acked}"
        text = f"key {key} value {value!r}: {sent}, but {value_reads.describe(value_id, seen)} at {seen}"
        findings.add(
            "ack-offset-mismatch",
            text,
            key=key,
            lines=value_reads.lines([value_id]),
            value=value,
            acked=acked,
            read=seen,
        )


def _report_reuse(view: IsolationView, findings: Findings, offset: int, first: int, second: int) -> None:
    history = view.history
    key, values = history.key_names[history.value_key[first]], [history.values[first], history.values[second]]
    writers = [history.value_writer[first], history.value_writer[second]]
    acks = [f"{value!r} to {history.op_text(op)}" for value, op in zip(values, writers, strict=True)]
    text = f"key {key} offset {offset} acked twice: {acks[0]}, {acks[1]}"
    error = "offset-reuse" if offset else "zero-offset"
    findings.add(error, text, key=key, lines=history.op_lines(*writers), offset=offset, values=values)


def check_fields(view: IsolationView, findings: Findings) -> None:
    """Check the rule corrupt-fields: a record is read with the timestamp, headers and key with which it was sent."""
    history = view.history
    for changed in history.changed_fields:
        key, value = history.key_names[history.value_key[changed.value_id]], history.values[changed.value_id]
        reader = history.op_text(changed.op)
        text = f"key {key} value {value!r}: sent with {changed.sent}, read with {changed.read} by {reader}"
        lines = history.op_lines(history.value_writer[changed.value_id], changed.op)
        findings.add("corrupt-fields", text, key=key, lines=lines, value=value, sent=changed.sent, read=changed.read)
