"""These planted bugs are for the walkthroughs about logs on disk."""

from typing import Final

from odradek.sim.canaries.planted import Canary

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
)
# fmt: on
