"""This module reports what a fleet has reached in each minute of processor time, and where its steps went."""

from collections import Counter
from collections.abc import Mapping, Sequence

from odradek.core.base.notes import REPLICA_CUT
from odradek.sim.checkers.watch import RECOVERIES
from odradek.sim.outcome import Phase, Spent
from odradek.sim.world.aiming import PAIR
from odradek.sim.world.windows import ELECTIONS, ELECTIONS_IN_FLIGHT, GROUPS


def exploration_lines(tallies: Mapping[str, int], notes: Mapping[str, int], minutes: float) -> list[str]:
    """Return the rates of the events in which races hide, and a table of the faults by the windows that they struck.
    `tallies` and `notes` are sums over runs that took `minutes` of processor time."""
    pairs = {name.removeprefix(PAIR): count for name, count in tallies.items() if name.startswith(PAIR)}
    counts = {
        ELECTIONS: tallies.get(ELECTIONS, 0),
        ELECTIONS_IN_FLIGHT: tallies.get(ELECTIONS_IN_FLIGHT, 0),
        "truncations": notes.get(REPLICA_CUT, 0),
        "recoveries": tallies.get(RECOVERIES, 0),
        f"faults in a window ({len(pairs):,} different pairs of window and fault in all)": sum(pairs.values()),
    }
    lines = ["in each processor minute", *(f"{count / minutes:>10,.0f} {what}" for what, count in counts.items())]
    by_kind: dict[str, Counter[str]] = {}
    for pair, count in sorted(pairs.items()):
        kind, _, window = pair.partition(" at ")
        by_kind.setdefault(kind, Counter())[next(filter(window.startswith, GROUPS))] += count
    if by_kind:
        lines.append(f"{'':<10}" + "".join(f"{group:>16}" for group in GROUPS))
    for kind, by_group in by_kind.items():
        lines.append(f"{kind:>10}" + "".join(f"{by_group[group] / minutes:>16.1f}" for group in GROUPS))
    return lines


def phase_lines(runs: Sequence[Mapping[Phase, Spent]]) -> list[str]:
    """Return a table of the steps and faults that these runs have spent in each phase."""
    all_steps = sum(spent.steps for run in runs for spent in run.values())
    lines = [f"{'steps':>10} {'share':>6} {'faults':>8}  phase"]
    for phase in Phase:
        steps = sum(run[phase].steps for run in runs if phase in run)
        faults = sum(run[phase].faults for run in runs if phase in run)
        lines.append(f"{steps:>10,} {steps / max(1, all_steps):>6.0%} {faults:>8,}  {phase}")
    return lines
