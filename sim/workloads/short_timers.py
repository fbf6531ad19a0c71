"""The workload `short-timers` shortens the durations of the core, and lets faults end just before or after them.

Most timers of the core are longer than any fault, so other plans never run the code behind them. This workload divides
each duration that it selects by a random number. Then it lengthens them again as far as the relations of
`duration_rules.py` demand. All nodes get the same values, because they are constants of one release.

Invariant: no duration becomes shorter than a slow exchange of messages in the plan, so a timeout still needs a fault.
"""

from random import Random
from typing import Final

import attrs

from odradek.core.config.values import parse_broker
from odradek.core.limits import Limits
from odradek.sim.plans.plan import FaultPlan, Plan, configured
from odradek.sim.workloads.duration_rules import (
    FIXED,
    IN_PROPORTION,
    RELATIONS,
    SETTINGS,
    SHORTEST_MS,
    broken_relations,
)
from odradek.sim.world.durations import CHECK, all_durations
from odradek.sim.world.randomness import between, chosen

NAME: Final = "short-timers"
LIMIT: Final = "Limits."
"""The prefix of the names of limits."""
SHARES: Final = (0.3, 0.7, 1.0)
"""A plan shortens one of these shares of the durations."""
TARGETS_MS: Final = (400, 1500, 4000)
"""A shortened duration is drawn below one of these times."""
FAULT_SHARE: Final = 0.4
"""The share of the faults that get their length from a timer."""
FAULT_LENGTHS: Final = ("ms", "down_ms")
"""The options with the length of a fault."""
RUN_PER_TIMER: Final = 4
"""A fault gets its length only from a timer that fits this many times into the phase with faults."""


def extend(plan: Plan, rng: Random) -> Plan:
    """Shorten durations, and draw the lengths of some faults anew."""
    before = durations_of(plan)
    after = _draw_durations(plan, before, rng)
    changed = {name: ms for name, ms in after.items() if ms != before[name]}
    limits = {name.removeprefix(LIMIT): ms for name, ms in changed.items() if name.startswith(LIMIT)}
    settings = {name: str(ms) for name, ms in changed.items() if name in SETTINGS}
    timers_ms = [ms for ms in after.values() if SHORTEST_MS <= ms <= plan.safety_ms // RUN_PER_TIMER]
    return attrs.evolve(
        configured(plan, settings, limits),
        durations=plan.durations | {name: ms for name, ms in changed.items() if name in all_durations()},
        faults=tuple(_around_a_timer(fault, timers_ms, rng) for fault in plan.faults),
    )


def durations_of(plan: Plan) -> dict[str, int]:
    """Return the milliseconds of all constants and limits in a plan, and of the settings that `duration_rules.py`
    names. If its processes differ, the longest counts."""
    values_ms = {name: duration.production_ms for name, duration in all_durations().items()} | plan.durations
    lives = [life for node in plan.nodes for life in node.lives]
    for name, default_ms in attrs.asdict(Limits()).items():
        if "ms" in name.split("_"):
            values_ms[LIMIT + name] = max(life.limits.get(name, default_ms) for life in lives)
    defaults = parse_broker({})
    for name in (*SETTINGS, *(relation.shorter for relation in RELATIONS)):
        if name not in values_ms:
            default_ms = getattr(defaults, name.replace(".", "_"))
            values_ms[name] = max(int(life.config.get(name, default_ms)) for life in lives)
    return values_ms


def _draw_durations(plan: Plan, before: dict[str, int], rng: Random) -> dict[str, int]:
    """Return all of `durations_of`, with the shortened values."""
    shortest_ms = max(SHORTEST_MS, _exchange_ms(plan))
    share = chosen(rng, SHARES)
    groups: dict[str, tuple[str, ...]] = {name: (name,) for name in before if _may_shorten(plan, name)}
    groups |= {name: group for group in IN_PROPORTION for name in group}
    divisors: dict[tuple[str, ...], int] = {}
    for group in dict.fromkeys(groups.values()):
        first_ms = min(before[name] for name in group)
        target_ms = between(rng, shortest_ms, max(shortest_ms, min(first_ms // 2, chosen(rng, TARGETS_MS))))
        # The watchdog's test of speed sends a fixed number of bytes, which a narrow link cannot carry in less time.
        is_needed = CHECK in group and "bytes_per_s" in plan.net
        divisors[group] = max(1, first_ms // target_ms) if rng.random() < share and not is_needed else 1
    while True:
        after = before | {name: before[name] // divisors[group] for name, group in groups.items()}
        longer = [groups[relation.longer] for relation in broken_relations(after) if relation.longer in groups]
        too_short = [group for group in longer if divisors[group] > 1]
        if not too_short:
            return after
        divisors[too_short[0]] = divisors[too_short[0]] * 3 // 4


def _exchange_ms(plan: Plan) -> int:
    """Return the time of a slow request without a fault. It first connects and logs in, which takes a dozen messages.
    Most messages and syncs are quick, so only a few count with their longest time."""
    messages_us: int = 12 * plan.net["delay_us_min"] + 4 * plan.net["delay_us_max"]
    syncs_us: int = 3 * plan.disk["sync_us_max"]
    return (messages_us + syncs_us) // 1000


def _may_shorten(plan: Plan, name: str) -> bool:
    """Return whether this workload may choose a duration. It leaves the limits alone that the plan has drawn."""
    if name.startswith(LIMIT):
        is_drawn = any(name.removeprefix(LIMIT) in life.limits for node in plan.nodes for life in node.lives)
        return name not in FIXED and not is_drawn
    return name not in FIXED and (name in SETTINGS or name in all_durations())


def _around_a_timer(fault: FaultPlan, timers_ms: list[int], rng: Random) -> FaultPlan:
    """Perhaps let a fault last from half as long as one of the timers to twice as long, and mostly about as long."""
    options = dict(fault.options)
    for option in FAULT_LENGTHS:
        if option in options and rng.random() < FAULT_SHARE:
            timer_ms = chosen(rng, timers_ms)
            spread_ms = timer_ms // chosen(rng, (1, 4, 20))
            options[option] = timer_ms + between(rng, 0, chosen(rng, (spread_ms, -spread_ms // 2)))
    return attrs.evolve(fault, options=options)
