"""The excuses that several checkers share. Each follows from `World.disturbances`, and none from a node's state."""

from typing import Final

from odradek.core.types import MS, Instant
from odradek.sim.world import World
from odradek.sim.world.disk import DAMAGE, MISREAD
from odradek.sim.world.disk_timing import FAILING
from odradek.sim.world.disturbances import NEVER_DISTURBED, PAUSED, Part
from odradek.sim.world.host import Host

NOTICE_MS: Final = 10_000
"""How long a node may take to notice that its disk has free space again."""

IMPAIRED_MS_MAX: Final = 120_000
"""For how long after a fault a node may count as impaired: until it finds the fault over, then for the shortest time
of an impairment or of a deposition, and until its peers know of the end."""

TEMPORARY_PARTS: Final = (Part.DISK_SPEED, Part.DISK_SPACE, Part.NETWORK, Part.BUCKET, Part.OPERATOR)
"""The parts whose disturbances explain an impairment for `IMPAIRED_MS_MAX` after their end."""


def was_damaged(host: Host) -> bool:
    """Return whether the world has ever damaged a machine's disk, or has falsified a read of it."""
    disturbed_until = host.world.disturbances.disturbed_until
    return any(disturbed_until(host.name, [Part.DISK_CONTENTS], kind) != NEVER_DISTURBED for kind in (DAMAGE, MISREAD))


def may_be_unable_to_save(host: Host, since: Instant) -> bool:
    """Return whether a machine's disk may have refused a copy of records at some time from `since` on: it was full or
    failed a read shortly before, or it fails now. A node notices no free space while it or its disk is held up."""
    disturbances = host.world.disturbances
    if disturbances.disturbed_until(host.name, [Part.DISK_SPEED], FAILING) > host.world.now:
        return True
    full_until = disturbances.disturbed_until(host.name, [Part.DISK_SPACE])
    misread_at = disturbances.disturbed_until(host.name, [Part.DISK_CONTENTS], MISREAD)
    return since <= max(full_until, misread_at) + NOTICE_MS * MS + host.longest_pause + host.timed_disk.slowest


def may_be_impaired(world: World, machine: str) -> bool:
    """Return whether the world has given a machine a fault for which it may have to give way. A clock that was moved
    and a disk whose contents were changed stay so."""
    disturbances = world.disturbances
    if disturbances.disturbed_until(machine, [Part.CLOCK, Part.DISK_CONTENTS]) != NEVER_DISTURBED:
        return True
    paused_until = disturbances.disturbed_until(machine, [Part.PROCESS], PAUSED)
    others_until = disturbances.disturbed_until(machine, TEMPORARY_PARTS)
    return world.now <= max(paused_until, others_until) + IMPAIRED_MS_MAX * MS
