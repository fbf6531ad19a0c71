"""This module lists the walkthroughs, and plays one.

A walkthrough is named after its function: `mirror_copies_records` is `MirrorCopiesRecords`. That is also the name of
the rule that a failure breaks.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.sim.walkthroughs.groups import table as groups
from odradek.sim.walkthroughs.mirror import table as mirror
from odradek.sim.walkthroughs.operating import table as operating
from odradek.sim.walkthroughs.queues import table as queues
from odradek.sim.walkthroughs.replication import table as replication
from odradek.sim.walkthroughs.requests import table as requests
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security import table as security
from odradek.sim.walkthroughs.storage import table as storage
from odradek.sim.walkthroughs.tiering import table as tiering
from odradek.sim.walkthroughs.transactions import table as transactions
from odradek.sim.world import World


class Walkthrough(NamedTuple):
    """A scripted check of one feature."""

    script: Callable[[Sandbox], None]
    feature: str
    """The name of the feature. If a workload tests the same feature under random faults, it has the same name."""


WALKTHROUGHS: Final = {
    script.__name__.title().replace("_", ""): Walkthrough(script, feature)
    for table in (groups, mirror, operating, queues, replication, requests, security, storage, tiering, transactions)
    for feature, scripts in table.SCRIPTS.items()
    for script in scripts
}


def play(name: str, world: World) -> dict[str, int]:
    """Play a walkthrough with the seed of a run's world, which records its steps. Returns how often its nodes emitted
    each note. Raises Violation."""
    world.step(name, "begins")
    sandbox = Sandbox(world, name)
    try:
        WALKTHROUGHS[name].script(sandbox)
        for finish in reversed(sandbox.at_end):
            finish()
    finally:
        world.failed_step = sandbox.world.failed_step
    return sandbox.notes
