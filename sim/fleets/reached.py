"""This module lists the situations that runs must reach, besides the actions of the specifications.

Reaching them shows that every rule is exercised.

Invariant: each name is a counter that some part of the simulator increments.
"""

from collections.abc import Mapping
from typing import Final

from odradek.sim.clients.invalid_batches import FORBIDDEN, INTERNAL, REFUSED

ANYWHERE: Final = (
    "batches whose records differ in time",
    "idempotent producer raised its epoch",
    "batches of an old epoch refused",
    "commits of an old generation refused",
    "committed offsets whose time was over",
    *[REFUSED + what for what in (*FORBIDDEN, INTERNAL)],
)

ALONE: Final = ("groups without members outlived",)
"""The situations that only runs with a single node must reach."""


def unreached(tallies: Mapping[str, int], nodes: int = 1) -> list[str]:
    """Return the situations that never happened. `tallies` may be the sum over many runs with `nodes` nodes each."""
    return [what for what in (*ANYWHERE, *(ALONE if nodes == 1 else ())) if not tallies.get(what)]
