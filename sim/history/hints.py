"""Hints are observations about a history, such as lag and repetitions, that do not affect its validity.

Invariant: the reported lag is a lower bound of a reader's true lag.
"""

from array import array

from odradek.sim.history.columns import OK, SEND, UNKNOWN, History
from odradek.sim.history.isolation_view import IsolationView


def lag_max_ns(view: IsolationView) -> dict[str, int]:
    """Return the greatest lag for each key: how long a value had been acknowledged when a poll began that stopped
    reading just before it."""
    history = view.history
    acked = array("q", [UNKNOWN]) * len(history.values)
    for op, type_ in enumerate(history.types):
        if type_ == OK:
            for value_id in history.writes(op):
                acked[value_id] = history.ended_ns[op]
    longest: dict[str, int] = {}
    for op, kind in enumerate(history.kinds):
        if kind == SEND or history.types[op] != OK or history.began_ns[op] < 0 or not view.checks_reads[op]:
            continue
        for key_id, _, end in history.runs(op):
            following = view.position_of[history.read_value[end - 1]] + 1
            if 0 < following < len(view.order[key_id]) and acked[view.order[key_id][following]] >= 0:
                lag, key = history.began_ns[op] - acked[view.order[key_id][following]], history.key_names[key_id]
                if lag > longest.get(key, 0):
                    longest[key] = lag
    return longest


def consumed_twice(history: History) -> int:
    """How often a subscribed process read a value that it had already read."""
    subscribers = {move.process for move in history.moves if move.name == "subscribe"}
    reads: dict[int, list[int]] = {process: [] for process in sorted(subscribers)}
    for op, process in enumerate(history.processes):
        if process in subscribers and history.types[op] == OK:
            reads[process].append(op)
    reader, again = array("i", [UNKNOWN]) * len(history.values), 0
    for process, ops in reads.items():
        for op in ops:
            for value_id in history.reads(op):
                again += reader[value_id] == process
                reader[value_id] = process
    return again
