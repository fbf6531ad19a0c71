"""The workload `index-files` draws the size below which a segment gets no index file, and how often logs write their
resume points.

The default of the core gives every segment one, while a real broker leaves out those of small segments.

Invariant: each process of a node has its own limit, so that it meets the files that another limit has left.
"""

from collections.abc import Callable
from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import Life, Plan
from odradek.sim.world.randomness import chosen

SEGMENT_BYTES_MIN: Final = (1, 1500, 8000, 64 << 10)
"""The last is the limit of a real broker. The two before it lie among the sizes of simulated segments."""

RESUME_POINT_BYTES: Final = (64, 512, 4096)
JOURNAL_DELETION_MS: Final = (500, 5_000, 30_000)


def extend(plan: Plan, rng: Random) -> Plan:
    """Give each process its own values of these limits."""
    choices = {
        "indexed_segment_bytes_min": SEGMENT_BYTES_MIN,
        "resume_point_bytes": RESUME_POINT_BYTES,
        "journal_deletion_ms": JOURNAL_DELETION_MS,
    }
    return with_limits(plan, lambda: {name: chosen(rng, values) for name, values in choices.items()})


def with_limits(plan: Plan, limits: Callable[[], dict[str, int]]) -> Plan:
    """Return the plan in which each process also has the limits of one call of `limits`."""

    def with_limit(life: Life) -> Life:
        return attrs.evolve(life, limits=life.limits | limits())

    nodes = tuple(attrs.evolve(node, lives=tuple(map(with_limit, node.lives))) for node in plan.nodes)
    return attrs.evolve(plan, nodes=nodes)
