"""This module renders a run as one HTML file, with a lane for each node and service and a table of all events.

Invariant: the page has no script and loads nothing. Every text of the run is escaped.
"""

from collections.abc import Iterator, Sequence
from html import escape
from typing import Final

from odradek.sim.testing import observed
from odradek.sim.testing.observed import Event

WIDTH, LABELS, LANE = 1100, 150, 26
ROWS_MAX: Final = 5000
ROUTINE: Final = (
    *(observed.ACK, observed.DELIVERY, observed.COMMIT_SENT, observed.COMMIT, observed.TRANSACTION),
    *(observed.STATEMENT, observed.DATABASE_COMMIT, observed.SEND, observed.STORED, observed.HTTP_CALL),
)
COLOURS: Final = {
    observed.FAULT: "#c62828",
    observed.CRASH: "#6a1b9a",
    observed.REFUSED: "#ef6c00",
    observed.DEFECT: "#000000",
    observed.JOIN_SENT: "#90a4c8",
    observed.JOIN_ENDED: "#5c7cb8",
    observed.ASSIGNED: "#1565c0",
    observed.START: "#00838f",
    observed.COMMIT_SENT: "#81c784",
    observed.COMMIT: "#2e7d32",
    observed.TRANSACTION: "#9e9d24",
    observed.DATABASE_ROLLBACK: "#ad1457",
    observed.DATABASE_COMMIT: "#00695c",
    observed.STATEMENT: "#80cbc4",
    observed.DELIVERY: "#90a4ae",
    observed.ACK: "#bcaaa4",
    observed.SEND: "#a1887f",
    observed.WRITE_REFUSED: "#e65100",
    observed.LEFT: "#283593",
    observed.RESET: "#ff8f00",
    observed.STORED: "#4db6ac",
    observed.HTTP_CALL: "#7e57c2",
    observed.OUTPUT: "#616161",
}
STYLE: Final = (
    "body{font:14px system-ui,sans-serif;margin:2em;color:#222}pre{background:#f5f5f5;padding:1em;white-space:pre-wrap}"
    "td{padding:1px 1em 1px 0;vertical-align:top}td:first-child{text-align:right}svg{max-width:100%}"
    "svg text{font-size:12px}span{margin-right:1.2em}#routine:not(:checked)~table .routine{display:none}"
)


def timeline(title: str, report: str, events: Sequence[Event]) -> str:
    """Return the HTML page. The routine events are left out if there are more than `ROWS_MAX` events."""
    if len(events) > ROWS_MAX:
        events = [event for event in events if event.kind != observed.STATEMENT]
    if len(events) > ROWS_MAX:
        events = _without_routine(events)
    legend = "".join(f'<span style="color:{colour}">&#9632; {kind}</span>' for kind, colour in COLOURS.items())
    rows = "".join(
        f'<tr class="{"routine" * (event.kind in ROUTINE)}"><td>{event.ms / 1000:.3f} s<td>{escape(event.who)}'
        f'<td style="color:{COLOURS[event.kind]}">{event.kind}<td>{escape(event.text)}\n'
        for event in events
    )
    return (
        f'<!doctype html><html lang="en"><meta charset="utf-8"><title>{escape(title)}</title><style>{STYLE}</style>\n'
        f"<h1>{escape(title)}</h1><pre>{escape(report)}</pre><p>{legend}</p>{''.join(_lanes(events))}<br>\n"
        '<input type="checkbox" id="routine"><label for="routine">Show deliveries, commits and writes</label>'
        f"<table>\n{rows}</table></html>\n"
    )


def _without_routine(events: Sequence[Event]) -> list[Event]:
    """Keep the first `ROWS_MAX` events that are not routine, and besides them the last `ROWS_MAX` lines of output."""
    output = [position for position, event in enumerate(events) if event.kind == observed.OUTPUT]
    others = [position for position, event in enumerate(events) if event.kind not in (*ROUTINE, observed.OUTPUT)]
    return [events[position] for position in sorted(others[:ROWS_MAX] + output[-ROWS_MAX:])]


def _lanes(events: Sequence[Event]) -> Iterator[str]:
    lanes = sorted({event.who.partition("#")[0] for event in events})
    last_ms, height = max((event.ms for event in events), default=0) + 1, LANE * (len(lanes) + 1)

    def x(ms: float) -> str:
        return f"{LABELS + (WIDTH - LABELS - 20) * ms / last_ms:.1f}"

    yield f'<svg viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" role="img" aria-label="The events by time">'
    for second in range(0, last_ms // 1000 + 1, max(1, last_ms // 12_000)):
        yield f'<path d="M{x(second * 1000)} 0V{height - LANE}" stroke="#eee"/>'
        yield f'<text x="{x(second * 1000)}" y="{height - 8}" text-anchor="middle">{second} s</text>'
    for number, lane in enumerate(lanes):
        yield f'<text x="0" y="{number * LANE + 17}">{escape(lane)}</text>'
    for event in sorted(events, key=lambda event: event.kind not in ROUTINE):
        top = lanes.index(event.who.partition("#")[0]) * LANE
        is_small = event.kind in (*ROUTINE, observed.OUTPUT)
        y, size = (top + 8, 'width="1.5" height="10"') if is_small else (top + 2, 'width="4" height="22"')
        yield f'<rect x="{x(event.ms)}" y="{y}" {size} fill="{COLOURS[event.kind]}">'
        yield f"<title>{event.ms / 1000:.3f} s: {escape(event.who)} {escape(event.text)}</title></rect>"
    yield "</svg>"
