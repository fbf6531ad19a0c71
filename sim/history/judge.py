"""This module applies every rule to a history, at each isolation level that occurs in it.

Invariant: the report is a function of the entries and the terms alone.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from odradek.sim.history.client_order import ClientOrder
from odradek.sim.history.columns import FAIL, INFO, OK, History
from odradek.sim.history.compacted import check_resurrected, removable, versions_by_key
from odradek.sim.history.cycles import check_cycles
from odradek.sim.history.ends import check_ends
from odradek.sim.history.findings import Findings, HistoryReport
from odradek.sim.history.groups import check_committed, check_exclusive, check_zombies
from odradek.sim.history.hints import consumed_twice, lag_max_ns
from odradek.sim.history.isolation_view import IsolationView, check_order
from odradek.sim.history.losses import check_lost, check_torn, check_unseen, check_vanished
from odradek.sim.history.reader import Reader
from odradek.sim.history.single_values import (
    check_aborted_reads,
    check_acks,
    check_fields,
    check_own_reads,
    check_phantoms,
)
from odradek.sim.history.terms import Terms, stated


def judge(
    entries: Iterable[Mapping[str, Any]], terms: Terms | None = None, *, overrides: Mapping[str, Any] | None = None
) -> HistoryReport:
    """Check a history, whose entries `reader.py` describes, and return the report. Raises Malformed if it is not a
    history. A config entry in the history changes the terms given here, and `overrides`, which has the same form,
    changes both."""
    reader = Reader(terms or Terms())
    for entry in entries:
        reader.add(entry)
    return judge_history(reader.finish(), stated(reader.terms, overrides or {}))


def judge_history(history: History, terms: Terms) -> HistoryReport:
    """Apply every rule to a history, under the assumptions in `terms`, and return the report."""
    findings = Findings(terms.examples_max, terms.deposed)
    information = _information(history)
    for view in views(history):
        _judge_view(view, terms, findings)
        if view.checks_sends:
            information["lag_max_ns"] = lag_max_ns(view)
            information["consumed_twice"] = consumed_twice(history)
    check_committed(history, findings)
    check_zombies(history, findings)
    check_exclusive(history, findings)
    check_ends(history, findings)
    for error, line, text in history.shares.findings():
        findings.add(error, text, lines=(line,))
    return findings.report(information)


def views(history: History) -> Iterable[IsolationView]:
    """Yield a view for each isolation level at which anything was polled. The view for read_committed comes first, and
    is the default."""
    polled = {
        bool(history.uncommitted[op]) for op in range(history.ops) if history.first_run[op] < history.first_run[op + 1]
    }
    for uncommitted in sorted(polled or {False}):
        yield IsolationView(history, uncommitted=uncommitted, mixed=len(polled) > 1)


def _judge_view(view: IsolationView, terms: Terms, findings: Findings) -> None:
    table = versions_by_key(view.history, terms)
    view.removable.update(removable(view, table))
    check_order(view, findings)
    check_phantoms(view, findings)
    check_aborted_reads(view, findings)
    check_own_reads(view, findings)
    check_lost(view, findings)
    if terms.complete:
        check_torn(view, findings)
        check_resurrected(view, table, findings)
    if view.checks_sends:
        check_acks(view, findings)
        check_fields(view, findings)
        check_vanished(view, findings, complete=terms.complete)
        if terms.complete:
            check_unseen(view, findings)
    ClientOrder(view, terms, findings).run()
    check_cycles(view, findings, ww_deps=terms.ww_deps)


def _information(history: History) -> dict[str, Any]:
    return {
        "entries": history.entries,
        "operations": history.ops,
        "ok": history.types.count(OK),
        "fail": history.types.count(FAIL),
        "info": history.types.count(INFO),
        "sent": len(history.write_value),
        "reads": len(history.read_value),
        "keys": len(history.key_names),
        "processes": len(history.process_names),
        "causes": dict(sorted(history.causes.items())),
    }
