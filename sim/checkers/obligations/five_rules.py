"""What must happen by the five rules for faults (`docs/reference/architecture.md`), as far as it has a deadline.

`table.py` has the rule and the deadline of each. What is due at one moment is checked by `trash.py` and `restarts.py`.
"""

from collections.abc import Iterator
from functools import partial
from typing import Final

from odradek.core.log.commit import watermarks
from odradek.core.metadata.leader_reports import STALLED_LEADER
from odradek.core.types import Instant
from odradek.core.watchdog.watchdog import FULL_DISK, PAUSED, SLOW_DISK, WRONG_CLOCK
from odradek.sim.checkers.obligations.deadlines import Pending
from odradek.sim.checkers.obligations.storage import trusts_its_clock
from odradek.sim.checkers.obligations.subject import Subject
from odradek.sim.world.disk import Disk
from odradek.sim.world.disk_timing import HUNG
from odradek.sim.world.disturbances import Part
from odradek.sim.world.durations import at_watchdog_pace, scaled_like
from odradek.sim.world.host import Host

WATERMARK_DELAY_MS: Final = 5000
"""The time after which a replica stores a new high watermark."""
BLAMED_MS: Final = 60_000
"""For how long a stalled leader stays impaired at first, if the link tests cannot show that its fault is over."""
HUNG_DISK_MS: Final = 15_000
"""The time in which a node must find that its disk hangs."""


def stored_watermarks(disk: Disk) -> dict[str, watermarks.Watermark]:
    """Return the high watermarks that would survive a power cut of this disk, by the name of the log."""
    file = disk.files.get(watermarks.WATERMARKS_FILE)
    return (watermarks.decode(file.platter) or {}) if file is not None and file.platter else {}


def unstored_watermarks(subject: Subject) -> Iterator[Pending]:
    """A replica remembers what was committed: the high watermark of a log that has other replicas reaches the disk."""
    broker = subject.node.broker
    stored = stored_watermarks(subject.host.disk)
    for name, replica in broker.replicas.by_log.items():
        state = broker.metadata.image.partition(replica.partition)
        if state is None or len(state.replicas) == 1:
            continue
        watermark = stored.get(name)
        if replica.high_watermark > max(replica.log.start, 0 if watermark is None else watermark.offset):
            what = f"has not stored the high watermark {replica.high_watermark} of {name}"
            delay_ms = scaled_like("log.watermarks.WRITE_DELAY_MS", WATERMARK_DELAY_MS)
            yield Pending((replica.log, watermark), what, delay_ms + subject.disk_ms)


def stalled_leaders(subject: Subject) -> Iterator[Pending]:
    """A leader that cannot commit gives way: if the world holds up the process or the disk of one machine, and leaves
    all others alone, they lead each of its partitions that has another replica in sync."""
    host, broker = subject.host, subject.node.broker
    held_up = [other for other in subject.hosts.values() if _is_held_up(other)]
    if len(held_up) != 1 or held_up[0] is host or not _has_quorum_without(subject, held_up[0]):
        return
    (faulty,) = held_up
    others = [other.name for other in subject.hosts.values() if other is not faulty]
    disturbed_until = partial(host.world.disturbances.left_alone_since, others)
    hung_ms = at_watchdog_pace(HUNG_DISK_MS) if _has_hung_disk(faulty) else 0
    due_ms = max(broker.config.broker_session_timeout_ms, hung_ms)
    for topic, index, state in broker.metadata.image.partitions():
        if state.leader == faulty.plan.node_id and len(state.isr) > 1:
            what = f"takes {faulty.name}, which cannot commit, for the leader of {topic.name}-{index}"
            yield Pending((topic.topic_id, index, faulty, faulty.lives), what, due_ms, disturbed_until)


def _is_held_up(host: Host) -> bool:
    return _has_hung_disk(host) or host.world.disturbances.disturbed_until(host.name, [Part.PROCESS]) > host.world.now


def _has_hung_disk(host: Host) -> bool:
    return host.world.disturbances.disturbed_until(host.name, [Part.DISK_SPEED], HUNG) > host.world.now


def _has_quorum_without(subject: Subject, faulty: Host) -> bool:
    """Return whether the other machines are a majority of the voters. A voter with a directory id is bound to its
    disk."""
    raft = subject.node.broker.metadata.raft
    assert raft is not None
    voters = raft.voters.voters
    voting = [
        host
        for voter in voters
        if (host := subject.hosts.get(voter.key.id)) is not None
        and host is not faulty
        and (raft.history.kraft_version == 0 or voter.key.directory == host.identity.directory_id)
    ]
    return 2 * len(voting) > len(voters)


def impairments(subject: Subject) -> Iterator[Pending]:
    """A node that has given way takes its roles back when the fault is over. A wrong clock is a fault that lasts."""
    host, broker = subject.host, subject.node.broker
    impairment = broker.watchdog.impairment
    what = f"is still impaired ({impairment})"
    if impairment in (SLOW_DISK.name, PAUSED.name, FULL_DISK):
        parts = (Part.DISK_SPEED, Part.DISK_SPACE)
        yield Pending(impairment, what, 0, partial(host.world.disturbances.disturbed_until, host.name, parts))
    elif impairment and (impairment != WRONG_CLOCK.name or subject.has_right_clock):
        assert broker.metadata.raft is not None
        controller = broker.metadata.raft.leader
        due_ms = at_watchdog_pace(BLAMED_MS) if impairment == STALLED_LEADER.name else 0
        yield Pending((impairment, controller), what, due_ms, partial(_has_witnesses_since, subject, controller))


def _has_witnesses_since(subject: Subject, controller: int | None) -> Instant:
    """Return since when a node can show that its network or its clock works. That takes its own machine, the active
    controller, and all other machines but one."""
    hosts = subject.hosts.values()
    if controller is None or controller not in subject.hosts:
        return subject.steady_since(hosts)
    needed = {subject.host.plan.machine, subject.hosts[controller].plan.machine}
    down = {host.plan.machine for host in hosts if host.node is None}
    machines = {host.plan.machine for host in hosts}
    spares = (down or machines) - needed if len(machines) > 2 else set()
    without_one = [subject.steady_since(host for host in hosts if host.plan.machine != spare) for spare in spares]
    return min([subject.steady_since(hosts), *without_one])


def doubted_clocks(subject: Subject) -> Iterator[Pending]:
    """No jump of a clock deletes data at once, but the deletions go on: a node trusts a clock that the world has left
    in agreement with the majority."""
    if not trusts_its_clock(subject):
        yield Pending(None, "does not trust its clock", 0, partial(subject.clocks.doubted_until, subject.host))
