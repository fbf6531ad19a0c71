"""This module finds dependency cycles: operations that must have happened before themselves.

The edges are write-read (wr), write-write (ww), process order and realtime order.

Each operation is assigned one line of the history: its invocation if it only sends, its completion if it reads. Process
and realtime edges then always point forward, and nearly all other edges do too. The few backward edges span windows of
lines, which are merged where they overlap, and only these windows can contain a cycle. A valid history of sends and
polls has no window, and costs one pass.

Invariant: every cycle lies inside one window. Outside of windows no edge points backward.
"""

from collections.abc import Iterator

from odradek.sim.history.columns import INFO, History
from odradek.sim.history.findings import Findings
from odradek.sim.history.graph import components, shortest_cycle
from odradek.sim.history.isolation_view import IsolationView

WW_ALLOWED = "write-write edges were asked for, and Kafka does not isolate writes"
Edges = dict[int, list[int]]

LEVELS = (
    ("G0", ("ww",)),
    ("G1c", ("ww", "wr")),
    ("G0-process", ("ww", "process")),
    ("G1c-process", ("ww", "wr", "process")),
    ("G0-realtime", ("ww", "process", "realtime")),
    ("G1c-realtime", ("ww", "wr", "process", "realtime")),
)
"""Each class of cycle with the kinds of edges that are enough for it, the most severe class first. The names are
Adya's: G0 is a cycle of writes, and G1c one of writes and reads."""

REASONS = {"ww": "which wrote behind it", "process": "the next of that process", "realtime": "which began later"}


def check_cycles(view: IsolationView, findings: Findings, *, ww_deps: bool) -> None:
    """Report operations that depend on themselves: one shortest cycle for each strongly connected component of the
    dependency graph, under the most severe class in `LEVELS` that its edges allow."""
    for window in _windows(view, ww_deps):
        graph = _Graph(view, window, ww_deps)
        for component in components(window, graph.merged(graph.kinds, set(window))):
            _report(view, graph, component, findings, ww_deps)


def _report(view: IsolationView, graph: _Graph, component: list[int], findings: Findings, ww_deps: bool) -> None:
    inside = set(component)
    for error, kinds in LEVELS:
        edges = graph.merged(kinds, inside)
        smaller = components(component, edges)
        for subcomponent in smaller:
            if not findings.wants(error):
                findings.add(
                    error,
                    f"cycle among operations {subcomponent[0]} ...",
                    lines=view.history.op_lines(*subcomponent[:16]),
                )
                continue
            cycle = shortest_cycle(subcomponent, lambda vertex, edges=edges: edges.get(vertex, []))  # type: ignore[misc]
            steps = [graph.step_text(a, b, kinds) for a, b in zip(cycle, [*cycle[1:], cycle[0]], strict=True)]
            allowed = WW_ALLOWED if ww_deps and error.startswith("G1c") else ""
            text = "".join([f"{len(cycle)} operations, each before the next", *(f"\n  {step}" for step in steps)])
            findings.add(error, text, lines=view.history.op_lines(*cycle), allowed=allowed, steps=steps)
        if smaller:
            return


def _line(history: History, op: int) -> int:
    """Return the line that stands for an operation: its completion if it read anything, and otherwise its
    invocation."""
    return history.invoked[op] if history.first_run[op] == history.first_run[op + 1] else history.completed[op]


def _dependencies(view: IsolationView, op: int) -> Iterator[int]:
    """Yield the operations whose values this operation read. At read_uncommitted, values of transactions are left out,
    because they prove nothing about the transaction's end."""
    history, writer = view.history, view.history.value_writer
    if view.checks_reads[op]:
        for value_id in history.reads(op):
            other = writer[value_id]
            if other >= 0 and other != op and not (view.uncommitted and history.transactional[other]):
                yield other


def _overwrites(view: IsolationView) -> Iterator[tuple[int, int]]:
    """Yield the write-write edges: the pairs of operations whose values follow one another in a partition."""
    writer = view.history.value_writer
    for order in view.order:
        before = -1
        for value_id in order:
            op = writer[value_id]
            if op >= 0:
                if before >= 0 and before != op:
                    yield before, op
                before = op


def _windows(view: IsolationView, ww_deps: bool) -> list[list[int]]:
    """Return the groups of operations among which a dependency cycle is possible. Each group lies in one range of
    history lines (a window) that is spanned by edges from a later line to an earlier one."""
    history = view.history
    spans: list[tuple[int, int]] = []
    lines = [_line(history, op) for op in range(history.ops)]
    for op, line in enumerate(lines):
        if history.first_run[op] < history.first_run[op + 1]:
            latest = max((lines[other] for other in _dependencies(view, op)), default=0)
            if latest > line:
                spans.append((line, latest))
    if ww_deps:
        spans += [(lines[b], lines[a]) for a, b in _overwrites(view) if lines[b] < lines[a]]
    if not spans:
        return []
    spans.sort()
    merged = [spans[0]]
    for start, end in spans[1:]:
        if start <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(merged[-1][1], end))
        else:
            merged.append((start, end))
    windows: list[list[int]] = [[] for _ in merged]
    at = 0
    for line, op in sorted(zip(lines, range(history.ops), strict=True)):
        while at < len(merged) and line > merged[at][1]:
            at += 1
        if at < len(merged) and line >= merged[at][0]:
            windows[at].append(op)
    return windows


class _Graph:
    """This is the dependency graph of the operations in one range of history lines, with the edges kept by kind:
    write-read, write-write, process order and realtime order."""

    def __init__(self, view: IsolationView, window: list[int], ww_deps: bool) -> None:
        self.history = view.history
        self.kinds: dict[str, Edges] = {"wr": {}, "process": {}, "realtime": {}}
        inside = set(window)
        for op in window:
            for other in sorted(set(_dependencies(view, op)) & inside):
                self._edge("wr", other, op)
        if ww_deps:
            self.kinds["ww"] = {}
            for a, b in _overwrites(view):
                if a in inside and b in inside:
                    self._edge("ww", a, b)
        self._time(window)

    def _edge(self, kind: str, before: int, after: int) -> None:
        self.kinds[kind].setdefault(before, []).append(after)

    def _time(self, window: list[int]) -> None:
        """Add the edges of process order, and those edges of realtime order that no others imply. An operation with an
        unknown outcome (type info) may take effect after its completion, so no realtime edge leaves it."""
        history = self.history
        last: dict[int, int] = {}
        ended: list[int] = []
        events = sorted(
            [(history.invoked[op], 0, op) for op in window] + [(history.completed[op], 1, op) for op in window]
        )
        for _, completion, op in events:
            if not completion:
                if history.processes[op] in last:
                    self._edge("process", last[history.processes[op]], op)
                last[history.processes[op]] = op
                for other in ended:
                    self._edge("realtime", other, op)
            elif history.types[op] != INFO:
                ended = [other for other in ended if history.completed[other] > history.invoked[op]]
                ended.append(op)

    def merged(self, kinds: tuple[str, ...] | dict[str, Edges], inside: set[int]) -> Edges:
        """Return one graph with all edges of these `kinds` that connect two operations in `inside`."""
        chosen = [self.kinds[kind] for kind in kinds if kind in self.kinds]
        edges: Edges = {}
        for edges_of_kind in chosen:
            for op, following in edges_of_kind.items():
                if op in inside:
                    edges.setdefault(op, []).extend(other for other in following if other in inside)
        return edges

    def step_text(self, before: int, after: int, kinds: tuple[str, ...]) -> str:
        """Describe why one operation comes before another, by the first kind of edge that connects them."""
        history = self.history
        kind = next(kind for kind in kinds if after in self.kinds.get(kind, {}).get(before, ()))
        edge_text = f"{history.op_text(before)} --{kind}--> {history.op_text(after)}"
        if kind == "wr":
            value_id = next(value_id for value_id in history.reads(after) if history.value_writer[value_id] == before)
            key = history.key_names[history.value_key[value_id]]
            return f"{edge_text}: which read its {history.values[value_id]!r} of key {key}"
        return f"{edge_text}: {REASONS[kind]}"
