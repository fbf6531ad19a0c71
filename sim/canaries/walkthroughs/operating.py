"""These planted bugs are for the walkthroughs about settings, metrics and the life of a node."""

from typing import Final

from odradek.sim.canaries.planted import Canary

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
)
# fmt: on
