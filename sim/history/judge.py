"""This module applies every rule to a history, at each isolation level that occurs in it.

Invariant: the verdict is a function of the entries and the terms alone.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from odradek.sim.history.book import FAIL, INFO, OK, Book
from odradek.sim.history.cycles import check_cycles
from odradek.sim.history.ends import check_ends
from odradek.sim.history.findings import Findings, Verdict
from odradek.sim.history.groups import check_committed, check_exclusive, check_zombies
from odradek.sim.history.hints import consumed_twice, lag_max_ns
from odradek.sim.history.leg import IsolationView, check_order
from odradek.sim.history.losses import check_lost, check_torn, check_unseen, check_vanished
from odradek.sim.history.points import check_aborted_reads, check_acks, check_fields, check_own_reads, check_phantoms
from odradek.sim.history.reader import Reader
from odradek.sim.history.tables import check_resurrected, removable, versions_by_key
from odradek.sim.history.terms import Terms, stated
from odradek.sim.history.walks import Walks


def judge(
    entries: Iterable[Mapping[str, Any]], terms: Terms | None = None, *, overrides: Mapping[str, Any] | None = None
) -> Verdict:
    """Check a history, whose entries `reader.py` describes, and return the verdict. Raises Malformed if it is not a
    history. A config entry in the history changes the terms given here, and `overrides`, which has the same form,
    changes both."""
    reader = Reader(terms or Terms())
    for entry in entries:
        reader.add(entry)
    return judge_book(reader.finish(), stated(reader.terms, overrides or {}))


def judge_book(book: Book, terms: Terms) -> Verdict:
    """Apply every rule to a history that `Reader` has stored in `book`, under the assumptions in `terms`, and return
    the verdict."""
    findings = Findings(terms.examples_max, terms.deposed)
    information = _information(book)
    for view in views(book):
        _judge_view(view, terms, findings)
        if view.primary:
            information["lag_max_ns"] = lag_max_ns(view)
            information["consumed_twice"] = consumed_twice(book)
    check_committed(book, findings)
    check_zombies(book, findings)
    check_exclusive(book, findings)
    check_ends(book, findings)
    for error, line, text in book.shares.findings():
        findings.add(error, text, lines=(line,))
    return findings.verdict(information)


def views(book: Book) -> Iterable[IsolationView]:
    """Yield a view for each isolation level at which anything was polled. The view for read_committed comes first, and
    is the default."""
    polled = {bool(book.uncommitted[op]) for op in range(book.ops) if book.run_of_op[op] < book.run_of_op[op + 1]}
    for uncommitted in sorted(polled or {False}):
        yield IsolationView(book, uncommitted=uncommitted, mixed=len(polled) > 1)


def _judge_view(view: IsolationView, terms: Terms, findings: Findings) -> None:
    table = versions_by_key(view.book, terms)
    view.removable.update(removable(view, table))
    check_order(view, findings)
    check_phantoms(view, findings)
    check_aborted_reads(view, findings)
    check_own_reads(view, findings)
    check_lost(view, findings)
    if terms.complete:
        check_torn(view, findings)
        check_resurrected(view, table, findings)
    if view.primary:
        check_acks(view, findings)
        check_fields(view, findings)
        check_vanished(view, findings, complete=terms.complete)
        if terms.complete:
            check_unseen(view, findings)
    Walks(view, terms, findings).run()
    check_cycles(view, findings, ww_deps=terms.ww_deps)


def _information(book: Book) -> dict[str, Any]:
    return {
        "entries": book.entries,
        "operations": book.ops,
        "ok": book.types.count(OK),
        "fail": book.types.count(FAIL),
        "info": book.types.count(INFO),
        "sent": len(book.write_vid),
        "reads": len(book.read_vid),
        "keys": len(book.key_names),
        "processes": len(book.process_names),
        "causes": dict(sorted(book.causes.items())),
    }
