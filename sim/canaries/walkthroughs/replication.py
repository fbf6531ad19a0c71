"""These planted bugs are for the walkthroughs about replicas, the controller and the metadata quorum."""

from typing import Final

from odradek.sim.canaries.planted import Canary

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
)
# fmt: on
