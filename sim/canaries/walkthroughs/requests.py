"""These planted bugs are for the walkthroughs about the requests that write, read and describe topics."""

from typing import Final

from odradek.sim.canaries.planted import Canary

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
)
# fmt: on
