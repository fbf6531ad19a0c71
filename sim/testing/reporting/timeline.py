"""This module renders a failed run as one HTML file. The page opens with the failure: its headline, a chart of the
moments around it, and the steps of the record that went wrong. The whole run and all its events follow.

A chart has a lane for each service, node and database. Work is grey, a fault is an amber span, the time for which a
process is down is a red span, and the path of the record has the accent colour.

Invariant: the page has no script and loads nothing. Every text of the run is escaped.
"""

from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from typing import Final, NamedTuple

from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import Event, service_of

WIDTH: Final = 1140
LEFT: Final = 150
RIGHT: Final = WIDTH - 20
LANE: Final = 34
ROWS_MAX: Final = 5000
STEPS_MAX: Final = 14
WORK: Final = (
    *(observed.ACK, observed.DELIVERY, observed.RESPONSE, observed.COMMIT_SENT, observed.COMMIT, observed.TRANSACTION),
    *(observed.DATABASE_COMMIT, observed.SEND, observed.STORED, observed.HTTP_CALL, observed.MAIL),
    *(observed.SERVICE_CALL, observed.SERVICE_REPLY),
)
ROUTINE: Final = (*WORK, observed.STATEMENT, observed.JOIN_SENT, observed.JOIN_ENDED)
ERRORS: Final = (
    observed.FAULT,
    observed.REFUSED,
    observed.WRITE_REFUSED,
    observed.LOGIN_REFUSED,
    observed.UNSUPPORTED,
    observed.DEFECT,
    observed.DATABASE_ROLLBACK,
)
DEADLY: Final = ("kill", "stop", "node-kill", "node-stop", "node-power", "node-outage", "db-restart")
STYLE: Final = """
:root{color-scheme:light dark;--page:light-dark(#f7f6f3,#131418);--card:light-dark(#fff,#1b1d23);
--line:light-dark(#e6e3dc,#2d303a);--ink:light-dark(#1f2128,#e7e8ec);--dim:light-dark(#666872,#9da1ae);
--accent:light-dark(#4b48c9,#a3a5ff);--tone:var(--dim)}
.bad{--tone:light-dark(#bc2a33,#ff8d91)}.warn{--tone:light-dark(#935500,#f0b95c)}.path{--tone:var(--accent)}
body{max-width:1180px;margin:0 auto;padding:24px;background:var(--page);color:var(--ink);
font:14px/1.5 Inter,system-ui,sans-serif;overflow-wrap:anywhere}
h1{font-size:24px;line-height:1.25;letter-spacing:-.02em;font-weight:650;margin:4px 0;color:var(--tone)}
h2,summary{font-size:14px;font-weight:600;margin:0}summary{cursor:pointer}p{margin:4px 0}
small{color:var(--dim);font-weight:400}
section,details{background:var(--card);border:1px solid var(--line);border-radius:12px;padding:14px 18px;
margin-top:16px;overflow-x:auto}
pre{font:12.5px/1.6 ui-monospace,Menlo,Consolas,"DejaVu Sans Mono",monospace;white-space:pre-wrap}
.cause{margin-top:12px;padding:8px 12px;border-radius:8px;background:color-mix(in srgb,var(--accent) 11%,transparent)}
.legend span{margin-right:16px;color:var(--dim);font-size:12.5px}.legend span:before{content:"■ ";color:var(--tone)}
table{border-collapse:collapse;width:100%;margin-top:8px;font-variant-numeric:tabular-nums}
td{padding:4px 16px 4px 0;border-top:1px solid var(--line);vertical-align:top;white-space:nowrap}
td:last-child{white-space:normal;width:100%}td[class],a{color:var(--tone)}tr:target{background:var(--line)}
#routine:not(:checked)~table .routine{display:none}
svg{width:100%;min-width:760px;margin-top:6px}text{font-size:12px;fill:var(--tone)}.grid{stroke:var(--line)}
rect,circle{fill:var(--tone)}.span{fill-opacity:.16}.work{fill-opacity:.5}.number{fill:var(--card);font-weight:650}
polyline{fill:none;stroke:var(--accent);stroke-width:2}
"""
"""The colours and the type are those of the web console."""
LEGEND: Final = (
    '<p class="legend"><span class="path">the record</span><span>deliveries, writes and commits</span>'
    '<span class="warn">paused, cut off or slow</span><span class="bad">down</span></p>'
)


class Axis(NamedTuple):
    """An axis puts the given times at equal distances, and interpolates between them."""

    times_ms: list[float]
    labels: list[str]

    def position(self, index: float) -> float:
        return round(LEFT + (RIGHT - LEFT) * index / (len(self.times_ms) - 1), 1)

    def x(self, ms: float) -> float:
        times = self.times_ms
        index = min(max(bisect_right(times, ms), 1), len(times) - 1)
        share = (ms - times[index - 1]) / (times[index] - times[index - 1])
        return self.position(index - 1 + min(1, max(0, share)))


def timeline(title: str, report: str, events: Sequence[Event], path: Mapping[int, str] | None = None) -> str:
    """Return the HTML page. `path` has the steps of the record that went wrong, by the indexes of their events."""
    path = path or {}
    steps = sorted(path)
    del steps[STEPS_MAX // 2 : -STEPS_MAX // 2]
    what, _, detail = report.partition("\n")[0].partition(": ")
    cause = next((line for line in report.splitlines() if line.startswith(("Cause: ", "The events do not prove"))), "")
    parts = [
        '<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">',
        f"<title>{escape(title)}: {escape(what)}</title><style>{STYLE}</style>",
        f'<small>Odradek simulator · {escape(title)}</small><h1 class="bad">{escape(what)}</h1>',
        f"<p>{escape(detail)}</p>" + (f'<p class="cause">{escape(cause)}</p>' if cause else ""),
    ]
    if steps:
        parts += ["<section><h2>The path of the record <small>Time is stretched between its steps.</small></h2>"]
        parts += [*_chart(events, steps, is_close=True), "<table>"]
        for number, position in enumerate(steps, 1):
            link = f'<td class="path"><a href="#event-{position}">{number}</a>'
            parts.append(f"<tr>{link}{_cells(events[position]._replace(text=path[position]))}")
        parts.append("</table></section>")
    parts += ["<section><h2>The whole run</h2>", *_chart(events, steps, is_close=False), LEGEND, "</section>"]
    parts.append(
        f"<details{'' if steps else ' open'}><summary>The report</summary><pre>{escape(report)}</pre></details>"
    )
    return "\n".join([*parts, *_event_table(events, steps), "</html>\n"])


def _event_table(events: Sequence[Event], steps: list[int]) -> Iterator[str]:
    """Of more than `ROWS_MAX` events, this shows those around the failure, and the first that are not routine."""
    first = max(0, min(steps[0] - ROWS_MAX // 2 if steps else len(events), len(events) - ROWS_MAX))
    notable = [position for position, event in enumerate(events) if event.kind not in (*ROUTINE, observed.OUTPUT)]
    shown = sorted({*range(len(events))[first : first + ROWS_MAX], *notable[:ROWS_MAX], *steps})
    yield f"<section><h2>Events <small>{len(shown):,} of {len(events):,}</small></h2>"
    yield '<input type="checkbox" id="routine"><label for="routine">Show deliveries, commits and writes</label><table>'
    for position in shown:
        style = "path" if position in steps else "routine" * (events[position].kind in ROUTINE)
        yield f'<tr id="event-{position}" class="{style}">{_cells(events[position])}'
    yield "</table></section>"


def _cells(event: Event) -> str:
    kind = f'<td class="{_tone(event)}">{event.kind}'
    return f"<td>{event.ms / 1000:.3f} s<td>{escape(event.who)}{kind}<td>{escape(event.text)}"


def _tone(event: Event) -> str:
    if event.kind == observed.CRASH or (event.kind == observed.FAULT and event.detail in DEADLY):
        return "bad"
    return "warn" if event.kind in ERRORS else ""


def _chart(events: Sequence[Event], steps: list[int], is_close: bool) -> Iterator[str]:
    """Draw the whole run, or with `is_close` only the time of the record's steps."""
    # The fraction keeps the order of the events within one millisecond.
    times = [event.ms + position / len(events) for position, event in enumerate(events)]
    axis = _close_axis([times[position] for position in steps]) if is_close else _even_axis(max(times, default=0))
    names = {service_of(event.who) for event in ([events[position] for position in steps] if is_close else events)}
    services = {service_of(event.who) for event in events if "#" in event.who}
    lanes = sorted(names | services, key=lambda name: (name != observed.SOURCE, name not in services, name))
    middles = {name: number * LANE + LANE // 2 for number, name in enumerate(lanes)}
    bottom = LANE * len(lanes)
    yield f'<svg viewBox="0 0 {WIDTH} {bottom + 22}" role="img" aria-label="The events by time">'
    for index, label in enumerate(axis.labels):
        yield f'<path class="grid" d="M{axis.position(index)} 0V{bottom}"/>'
        yield f'<text x="{axis.position(index)}" y="{bottom + 16}" text-anchor="middle">{label}</text>'
    for name, y in middles.items():
        yield f'<text y="{y + 4}">{escape("input" if name == observed.SOURCE else name[-22:])}</text>'
        yield f'<path class="grid" d="M{LEFT} {y}H{RIGHT}"/>'
    yield from _marks(events, times, axis, middles)
    points = [(axis.x(times[position]), middles[service_of(events[position].who)]) for position in steps]
    if points:
        yield f'<polyline points="{" ".join(f"{x},{y}" for x, y in points)}"/>'
    for number, (x, y) in enumerate(points, 1):
        tone = (is_close and _tone(events[steps[number - 1]])) or "path"
        yield f'<circle class="{tone}" cx="{x}" cy="{y}" r="{10 if is_close else 4}"/>'
        if is_close:
            yield f'<text class="number" x="{x}" y="{y + 4}" text-anchor="middle">{number}</text>'
    yield "</svg>"


def _marks(events: Sequence[Event], times: list[float], axis: Axis, middles: dict[str, int]) -> Iterator[str]:
    """Draw a tick for work, and a span for each fault. A process that has ended is down until its next start."""
    next_start_ms: dict[str, float] = {}
    next_span_x: dict[str, float] = {}
    ticks: set[tuple[int, int]] = set()
    for event, ms in zip(reversed(events), reversed(times), strict=True):
        lane = service_of(event.who)
        if event.kind == observed.START:
            next_start_ms[lane] = ms
        has_ended = _tone(event) == "bad" and not event.seconds
        end_ms = next_start_ms.get(lane, times[-1]) if has_ended else ms + event.seconds * 1000
        if lane not in middles or end_ms < axis.times_ms[0] or ms > axis.times_ms[-1]:
            continue
        x = axis.x(ms)
        y = middles[lane]
        tooltip = f"<title>{event.ms / 1000:.3f} s: {escape(event.who)} {escape(event.text)}</title>"
        if event.kind in (observed.FAULT, observed.CRASH):
            label = event.detail or event.kind
            yield f'<g class="{_tone(event)}">{tooltip}<rect x="{x}" y="{y - 14}" width="2" height="28"/>'
            yield f'<rect class="span" x="{x}" y="{y - 14}" width="{axis.x(end_ms) - x:.1f}" height="28"/>'
            if min(axis.x(end_ms), next_span_x.get(lane, RIGHT)) - x > 7 * len(label) + 16:
                yield f'<text x="{x + 14}" y="{y - 3}">{escape(label)}</text>'
            yield "</g>"
            next_span_x[lane] = x
        elif event.kind in WORK and (int(x), y) not in ticks:
            ticks.add((int(x), y))
            yield f'<rect class="work" x="{int(x)}" y="{y - 4}" width="1.5" height="8">{tooltip}</rect>'


def _close_axis(times_ms: list[float]) -> Axis:
    labels = [f"{int(ms) / 1000:.3f} s" for ms in times_ms]
    return Axis([times_ms[0] - 500, *times_ms, times_ms[-1] + 2000], ["", *labels, ""])


def _even_axis(last_ms: float) -> Axis:
    step_s = next(step for power in range(9) for unit in (1, 2, 5) if (step := unit * 10**power) * 14_000 > last_ms)
    seconds = range(0, int(last_ms / 1000) + step_s + 1, step_s)
    return Axis([second * 1000 for second in seconds], [f"{second} s" for second in seconds])
