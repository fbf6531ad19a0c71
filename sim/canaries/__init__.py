"""Canaries: known bugs that are planted to test whether the simulator finds them.

Production code does not import this package.
Invariant: a canary that is not found shows a gap in the simulator.
"""

from odradek.sim.canaries.hunt import CANARIES, CanaryResult, HuntResult, hunt, hunt_repeatedly, reported, run_planted
from odradek.sim.canaries.planted import Canary, planted

__all__ = [
    "CANARIES",
    "Canary",
    "CanaryResult",
    "HuntResult",
    "hunt",
    "hunt_repeatedly",
    "planted",
    "reported",
    "run_planted",
]
