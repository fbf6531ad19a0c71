"""`sim canaries --plain` measures how soon plain random seeds find known bugs.

An ordinary hunt shapes its plans for the bug, and so tests the checkers. This one runs the seeds of any fleet, and so
tests the faults and the clients. A seed counts only if it passes without the bug.
"""

import math
import time
from collections.abc import Sequence
from functools import cache
from itertools import count
from statistics import median
from typing import Final, NamedTuple

from odradek.sim.canaries.planted import Canary, planted
from odradek.sim.fleets.fleet import quickly
from odradek.sim.fleets.processor_limit import processor_limit
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import Plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads.table import DRAWN
from odradek.sim.world import Violation

ROW: Final = "{:<13} {:>9} {:>6}  {:<28} {}"
LIMIT_MARGIN_S: Final = 1
"""A run is interrupted this long after the time is over, so that the interruption never counts as a find."""


class Discovery(NamedTuple):
    """The result of the search for one bug."""

    seconds: float
    """The processor time of the runs with the bug; infinite if none has found it in time."""
    seeds: int
    """The number of seeds that have run. They are numbered from 1."""
    rule: str


def _plan(seed: int, nodes: int) -> Plan:
    return draw_plan(str(seed), nodes=nodes, workloads=(DRAWN,))


@cache
def _passes(seed: int, nodes: int) -> bool:
    return quickly(_plan(seed, nodes)).code == OK


def discover(canary: Canary, seconds_max: float) -> Discovery:
    """Run seeds with a planted bug, until one finds it or they have taken `seconds_max` of processor time."""
    seconds = 0.0
    for seed in count(1):
        with planted(canary):
            began = time.process_time()
            try:
                with processor_limit(seconds_max - seconds + LIMIT_MARGIN_S):
                    outcome = perform(_plan(seed, canary.nodes), hashed=False)
            except AssertionError, Violation:  # The time may end during the set-up of a run, or after its last step.
                if seconds + time.process_time() - began <= seconds_max:
                    raise
            seconds += time.process_time() - began
        if seconds > seconds_max:
            break
        if outcome.code != OK and _passes(seed, canary.nodes):
            return Discovery(seconds, seed, outcome.rule)
    return Discovery(math.inf, seed, "")


def measure_discovery(bugs: Sequence[Canary], seconds_max: float) -> None:
    """Print a row for each bug, and the median time, in which a bug that was not found counts as the slowest."""

    def shown(seconds: float) -> str:
        return f"{seconds:.1f}" if math.isfinite(seconds) else f"> {seconds_max:g}"

    print(ROW.format("canary", "CPU s", "seeds", "found by", "bug"))
    times = []
    for bug in bugs:
        found = discover(bug, seconds_max)
        times.append(found.seconds)
        print(ROW.format(bug.id, shown(found.seconds), found.seeds, found.rule, bug.bug), flush=True)
    print(f"{sum(map(math.isfinite, times))} of {len(times)} found; median {shown(median(times))} CPU s")
