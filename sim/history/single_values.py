"""These rules check single values: their senders, their visibility, and their acknowledged offsets.

They are rule 2, and the stricter rules on acknowledgements and content.

Invariant: nothing here depends on the order in which operations ran, except that a value must have had a sender.
"""

from odradek.sim.history.book import FAIL, OK, UNKNOWN, Book
from odradek.sim.history.findings import Findings
from odradek.sim.history.leg import IsolationView, Witnesses
from odradek.sim.history.values import DAMAGED, PLAIN, classify


def check_aborted_reads(view: IsolationView, findings: Findings) -> None:
    """Check the rule G1a: no ok operation reads what a failed one sent. At read_uncommitted, an aborted transaction may
    be seen."""
    book = view.book
    wrong = [
        vid
        for vid, op in enumerate(book.value_writer)
        if view.ok_read[vid]
        and op >= 0
        and book.types[op] == FAIL
        and not (view.uncommitted and book.transactional[op])
    ]
    witnesses = Witnesses(view, wrong)
    for vid in wrong:
        key, value, readers = book.key_names[book.value_key[vid]], book.values[vid], witnesses.readers(vid, OK)
        findings.add(
            "G1a",
            f"key {key} value {value!r}: {witnesses.describe_writer(vid)}, yet read by {book.op_text(readers[0])}",
            key=key,
            lines=witnesses.lines([vid]),
            value=value,
            readers=len(readers),
        )


def check_own_reads(view: IsolationView, findings: Findings) -> None:
    """Check the rule precommitted-read: no operation reads a value that it sent itself. Most databases allow that, but
    it is impossible for a read_committed consumer."""
    if view.uncommitted:
        return
    book = view.book
    for op in range(book.ops):
        if not view.judged[op] or book.write_of_op[op] == book.write_of_op[op + 1]:
            continue
        for vid in sorted(set(book.writes(op)) & set(book.reads(op))):
            key, value = book.key_names[book.value_key[vid]], book.values[vid]
            text = f"key {key} value {value!r}: read by the very {book.op_text(op)} that sent it"
            findings.add("precommitted-read", text, key=key, lines=book.op_lines(op), value=value)


def check_phantoms(view: IsolationView, findings: Findings) -> None:
    """Check the rules phantom and corrupt-value: no client reads a value that was never sent to that key."""
    book = view.book
    phantoms = [vid for vid, line in enumerate(book.value_line) if not line and view.at[vid] >= 0]
    if not phantoms:
        return
    witnesses = Witnesses(view, phantoms)
    checksums = any(
        line and classify(book.key_names[book.value_key[vid]], book.values[vid]) != PLAIN
        for vid, line in enumerate(book.value_line)
    )
    for vid in phantoms:
        key, value = book.key_names[book.value_key[vid]], book.values[vid]
        content = classify(key, value)
        error = "corrupt-value" if content == DAMAGED or (content == PLAIN and checksums) else "phantom"
        sent_to = _keys_sent_to(book, vid)
        sent = f"it was sent to key {', '.join(sent_to)}" if sent_to else "it was never sent"
        offset = view.at[vid]
        text = f"key {key} offset {offset} value {value!r}: {witnesses.describe(vid, offset)}, but {sent}"
        findings.add(error, text, key=key, lines=witnesses.lines([vid]), value=value, offset=offset, sent_to=sent_to)


def _keys_sent_to(book: Book, phantom: int) -> list[str]:
    """Return the names of the partitions to which this value was sent. `phantom` is the number of a value that was read
    from a partition to which no client sent it."""
    value, sent_to = book.values[phantom], []
    for kid, known in enumerate(book.value_ids):
        vid = known.get(value, UNKNOWN)
        if vid >= 0 and book.value_line[vid]:
            sent_to.append(book.key_names[kid])
    return sent_to


def check_acks(view: IsolationView, findings: Findings) -> None:
    """Check that no two acknowledged sends share an offset, read or not (zero-offset, offset-reuse), and that a value
    is read only at its acknowledged offset (ack-offset-mismatch)."""
    book = view.book
    owner: list[dict[int, int]] = [{} for _ in book.key_names]
    mismatched: list[tuple[int, int, int]] = []
    for op, type_ in enumerate(book.types):
        if type_ == FAIL:
            continue
        for at in range(book.write_of_op[op], book.write_of_op[op + 1]):
            vid, offset = book.write_vid[at], book.write_offset[at]
            if offset < 0:
                continue
            kid = book.value_key[vid]
            other = owner[kid].setdefault(offset, vid)
            if other != vid and type_ == OK and book.types[book.value_writer[other]] == OK:
                _reused(view, findings, offset, other, vid)
            if vid in view.more or view.at[vid] != offset:
                mismatched += [(vid, offset, seen) for seen in view.seen_at(vid) if seen != offset]
    witnesses = Witnesses(view, [vid for vid, _, _ in mismatched])
    for vid, acked, seen in mismatched:
        key, value = book.key_names[book.value_key[vid]], book.values[vid]
        sent = f"{witnesses.describe_writer(vid)} was acked at offset {acked}"
        text = f"key {key} value {value!r}: {sent}, but {witnesses.describe(vid, seen)} at {seen}"
        findings.add(
            "ack-offset-mismatch", text, key=key, lines=witnesses.lines([vid]), value=value, acked=acked, read=seen
        )


def _reused(view: IsolationView, findings: Findings, offset: int, first: int, second: int) -> None:
    book = view.book
    key, values = book.key_names[book.value_key[first]], [book.values[first], book.values[second]]
    writers = [book.value_writer[first], book.value_writer[second]]
    acks = [f"{value!r} to {book.op_text(op)}" for value, op in zip(values, writers, strict=True)]
    text = f"key {key} offset {offset} acked twice: {acks[0]}, {acks[1]}"
    error = "offset-reuse" if offset else "zero-offset"
    findings.add(error, text, key=key, lines=book.op_lines(*writers), offset=offset, values=values)


def check_fields(view: IsolationView, findings: Findings) -> None:
    """Check the rule corrupt-fields: a record is read with the timestamp, headers and key with which it was sent."""
    book = view.book
    for odd in book.odd_fields:
        key, value = book.key_names[book.value_key[odd.vid]], book.values[odd.vid]
        text = f"key {key} value {value!r}: sent with {odd.sent}, read with {odd.read} by {book.op_text(odd.op)}"
        lines = book.op_lines(book.value_writer[odd.vid], odd.op)
        findings.add("corrupt-fields", text, key=key, lines=lines, value=value, sent=odd.sent, read=odd.read)
