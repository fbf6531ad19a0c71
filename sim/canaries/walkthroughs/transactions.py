"""These planted bugs are for the walkthroughs about transactions and idempotent producers."""

from typing import Final

from odradek.sim.canaries.planted import Canary

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
)
# fmt: on
