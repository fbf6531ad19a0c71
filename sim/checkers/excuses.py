"""The excuses that several checkers share. `README.md` lists all excuses.

Invariant: each follows from `World.disturbances`. The state of a node may end an excuse, but never gives one.
"""

from collections.abc import Collection
from typing import Final

from odradek.core.log.files.trash_names import TRASH_FOLDER
from odradek.core.types import MS, Instant
from odradek.sim.world import World
from odradek.sim.world.disk import DAMAGE, MISREAD, WIPE
from odradek.sim.world.disk_timing import FAILING
from odradek.sim.world.disturbances import NEVER_DISTURBED, PAUSED, Part
from odradek.sim.world.durations import at_watchdog_pace
from odradek.sim.world.host import AMONG_NODES, Host
from odradek.sim.world.spans import Span, covered_ns, overlaps

NOTICE_MS: Final = 10_000
"""How long a node may take to notice that its disk has free space again, or that a read has failed."""

IMPAIRED_MS_MAX: Final = 45_000
"""For how long a fault can explain that an impairment begins. It is the time in which the manual promises a working
leader, so no verdict may rest on anything older."""
CHECK_MS: Final = 2000
"""The time after which a node repeats a test of a link that has failed."""
REPORTED_MS: Final = 20_000
"""For how long a failed test or a blame may stay in the reports of the nodes after it has ended."""

SLOW_MS_MIN: Final = 500
BROKEN_MS_MIN: Final = 5000
STALLED_MS_MIN: Final = 10_000
"""For how long faults must have held up a disk, a link and the fetches from a leader to explain an impairment. Each is
half of the time that the manual names. Like the three times above, they are read through `at_watchdog_pace`."""


def damaged_at(host: Host) -> Instant:
    """Return when the world last damaged a disk of a machine, or falsified a read of it."""
    last_end = host.world.disturbances.last_end
    return max(last_end(host.name, Part.DISK_CONTENTS, DAMAGE), last_end(host.name, Part.DISK_CONTENTS, MISREAD))


def was_damaged(host: Host) -> bool:
    """Return whether the world has damaged the disk that a machine has now, or has falsified a read of it."""
    return damaged_at(host) > host.world.disturbances.last_end(host.name, Part.DISK_CONTENTS, WIPE)


def has_damage(host: Host) -> bool:
    """Return whether damage may still hinder a node. It has healed once the damaged bytes are gone, and the node has
    opened its logs and keeps none in quarantine. The obligation DamagedIsCopied limits that time."""
    if not was_damaged(host):
        return False
    node, disk = host.node, host.disk
    if node is None or node.stage not in AMONG_NODES or _may_be_unnoticed(host, damaged_at(host), host.world.now):
        return True
    return any(log.quarantined for log in node.store.logs.values()) or any(
        not name.startswith(TRASH_FOLDER)
        for name, file in disk.files.items()
        if file.corruptions or disk.unreadable.get(name)
    )


def _may_be_unnoticed(host: Host, changed_at: Instant, time: Instant) -> bool:
    """Return whether a node may not know at `time` what has happened to its disk at `changed_at`. It notices nothing
    while it or its disk is held up."""
    if changed_at == NEVER_DISTURBED:
        return False
    held_up = host.world.disturbances.spans(host.name, [Part.PROCESS, Part.DISK_SPEED], changed_at)
    return time <= changed_at + NOTICE_MS * MS + covered_ns(held_up, changed_at, time)


def may_be_unable_to_save(host: Host, since: Instant) -> bool:
    """Return whether a machine's disk may have refused a copy of records at some time from `since` on: it was full or
    failed a read shortly before, or it fails now."""
    disturbances = host.world.disturbances
    if disturbances.disturbed_until(host.name, [Part.DISK_SPEED], FAILING) > host.world.now:
        return True
    full_until = disturbances.disturbed_until(host.name, [Part.DISK_SPACE])
    misread_at = disturbances.disturbed_until(host.name, [Part.DISK_CONTENTS], MISREAD)
    return _may_be_unnoticed(host, max(full_until, misread_at), since)


def _lasting_fault(world: World, spans: list[Span], ms_min: int, tail_ms: int = 0) -> str:
    """Return the longest of these faults if together they fill `ms_min` of the last `IMPAIRED_MS_MAX`, or else ""."""
    tail_ns = at_watchdog_pace(tail_ms) * MS
    if not spans or covered_ns(spans, _recently(world), world.now, tail_ns) < at_watchdog_pace(ms_min) * MS:
        return ""
    return max(spans, key=lambda span: span.until - span.began).fault


def _recently(world: World) -> Instant:
    return world.now - at_watchdog_pace(IMPAIRED_MS_MAX) * MS


def _disk_waits(world: World, machine: str) -> list[Span]:
    spans = world.disturbances.spans
    pauses = [span for span in spans(machine, [Part.PROCESS], _recently(world)) if span.fault == PAUSED]
    return pauses + spans(machine, [Part.DISK_SPEED, Part.DISK_SPACE], _recently(world))


def slow_disk(world: World, machine: str) -> str:
    """Return the fault for which a node may find its disk slow, or "". It cannot tell a pause from a blocked write."""
    return _lasting_fault(world, _disk_waits(world, machine), SLOW_MS_MIN)


def full_disk(world: World, machine: str) -> str:
    """Return the fault for which a node may find its disk full, or ""."""
    return _lasting_fault(world, world.disturbances.spans(machine, [Part.DISK_SPACE], _recently(world)), 0)


def may_be_impaired(world: World, machine: str) -> bool:
    """Return whether a fault of its disk explains that a node gives way. `impairments.py` has the other diagnoses."""
    return bool(slow_disk(world, machine) or full_disk(world, machine))


def stalling_fault(host: Host) -> str:
    """Return the fault of its own storage for which a leader may serve no fetches, or ""."""
    world = host.world
    if has_damage(host) or damaged_at(host) >= _recently(world):
        return DAMAGE
    waits = world.disturbances.spans(host.name, [Part.BUCKET, Part.OPERATOR], _recently(world))
    return _lasting_fault(world, waits + _disk_waits(world, host.name), STALLED_MS_MIN, CHECK_MS)


def broken_links(host: Host, hosts: Collection[Host]) -> str:
    """Return the fault that has broken the links of a node's machine with two other machines at about the same time,
    or "". A fault of one other machine breaks only the links with that one."""
    world = host.world
    own = [other for other in hosts if other.plan.machine == host.plan.machine]
    by_machine: dict[str, list[Span]] = {}
    for peer in hosts:
        if peer not in own:
            links = [world.disturbances.link_spans(node.name, peer.name, _recently(world)) for node in own]
            by_machine.setdefault(peer.plan.machine, []).extend(span for link in links for span in link)
    broken = [spans for spans in by_machine.values() if _lasting_fault(world, spans, BROKEN_MS_MIN, CHECK_MS)]
    reported_ns = at_watchdog_pace(REPORTED_MS) * MS
    return _lasting_fault(world, broken[0], 0) if overlaps(broken, 2, "", reported_ns) else ""
