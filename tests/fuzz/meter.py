"""This module counts the calls and the memory of one step of a node, and fails a step that needs too much of either.

Invariant: no time is judged, so the same bytes always get the same verdict.
"""

import cProfile
import tracemalloc
from importlib import import_module
from pkgutil import walk_packages

from odradek import core
from odradek.core.limits import MIB
from odradek.core.records import walk

CALLS_MAX = 800_000
"""Calls of functions, in Python or in C, in one step: about 100 ms.  The probes of the fuzzer do not count."""

CALLS_PER_WORK = 8
"""The calls that take as long as one unit of work, which is about a microsecond."""

TURNS_MAX = 3
"""The work that a step may spend on records, in turns."""

BYTES_MAX = 24 * MIB
"""Memory that one step may take: an unpacked batch of the default size, while its buffer grows."""

for module in walk_packages(core.__path__, "odradek.core."):  # An import at first use is not the work of a step.
    import_module(module.name)


class TooCostly(AssertionError):
    """One step would have made other clients wait, or taken too much memory."""


WALK = walk.new_walk


class CountedWalk(WALK):
    """The record kernel makes no call for a record or a header, so its units of work are counted instead."""

    work = 0

    def advance(self, work_max):
        work = super().advance(work_max)
        CountedWalk.work += work
        return work


def is_probe(code):
    """Whether a function of the profile is one of the fuzzer's.  For a function in C, the profile has a name."""
    return isinstance(code, str) and "_trace_" in code


def metered_step(node, event, now):
    """`node.step`, which must stay within the bounds above."""
    turns, traced, profiler = node.broker.scheduler, tracemalloc.is_tracing(), cProfile.Profile()
    spent = turns.spent
    tracemalloc.start()
    tracemalloc.reset_peak()
    before = tracemalloc.get_traced_memory()[0]
    CountedWalk.work = 0
    walk.new_walk = CountedWalk
    try:
        effects = profiler.runcall(node.step, event, now)
    finally:
        walk.new_walk = WALK
        taken = tracemalloc.get_traced_memory()[1] - before
        if not traced:
            tracemalloc.stop()

    calls = CALLS_PER_WORK * CountedWalk.work + sum(
        entry.callcount for entry in profiler.getstats() if not is_probe(entry.code)
    )
    what = f"one step for {type(event).__name__}"
    if calls > CALLS_MAX:
        raise TooCostly(f"{what} made {calls} calls, at most {CALLS_MAX} are allowed")
    if turns.spent - spent > TURNS_MAX * node.limits.work_per_turn:
        raise TooCostly(f"{what} spent {turns.spent - spent} units of work on records")
    if taken > BYTES_MAX:
        raise TooCostly(f"{what} took {taken} bytes, at most {BYTES_MAX} are allowed")
    return effects
