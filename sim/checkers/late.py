"""This checker verifies that a node does its background work in time. No client waits for that work, and a busy node
would do it by accident a little later, so other checks miss a delay.

The checker derives its deadlines from the settings and from the activity of the disk, not from the node's timers. Every
deadline starts again after a pause of the process.

    RetentionKept      a segment that retention has expired, or that lies before the log start, is deleted within two
                       checks; an uploaded one may be later by as much as the bucket explains (`bucket_waits`);
                       nothing need expire by age while the world gives the node a reason to doubt its clock (`clocks`)
    FilesRemoved       the file of a deleted segment is removed after `file.delete.delay.ms`
    WaitsForTheDisk    a new log start, a truncation and the closing of the directory never wait while the disk is idle
    RoomNoticed        a node with a full disk probes for free space every `full_retry_ms`
    BackoffBounded     after an error a follower pauses for at most `replica.fetch.backoff.ms`

It also calls the checks of `leaders` and `repairs`.

Invariant: the checker never changes the node.
"""

from typing import Any, Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import ISR_CHANGE_REFUSED, ISR_CHANGE_REQUESTED, REPLICA_FETCH_REFUSED
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.fullness import FULL, RESERVE
from odradek.core.log.log import Log
from odradek.core.log.segment import Segment
from odradek.core.log.tier import continues
from odradek.core.node import Node
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, FileName, Instant
from odradek.core.watchdog.clock import ClockState
from odradek.sim.checkers.bucket_waits import is_explained
from odradek.sim.checkers.changes import Replica
from odradek.sim.checkers.clocks import ClockFaults
from odradek.sim.checkers.leaders import SLACK_MS, Leaders
from odradek.sim.checkers.repairs import Repairs
from odradek.sim.checkers.watch import Watch
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

LOOK_MS: Final = 1000
"""The interval between two inspections of all logs of a node."""

DISK_WAITS: Final = 4
"""The greatest number of consecutive disk effects that one background task needs."""


class PendingWork:
    """This class tracks the background work that one process still has to do. Times are on the process's monotonic
    clock."""

    def __init__(self, host: Host) -> None:
        self.paused_until: Instant = -1
        self.leaders = Leaders(host.name, host.mono)
        self.repairs = Repairs(host.name)
        self.next_look: Instant = 0
        self.calm_at: Instant = 0
        """The time by which the journal must have caught up on the frames that a full disk refused."""
        self.probed_at: Instant | None = None
        """When the node last probed for free space, while the disk is full."""
        self.expired: dict[tuple[object, ...], Instant] = {}
        """Since when each segment has been due for deletion. The key has the segment, and everything whose change may
        make it not due again."""
        self.segments: dict[Log, list[Segment]] = {}
        """The segments of each log at the last inspection."""
        self.leftovers: dict[FileName, tuple[Instant, int]] = {}
        """The files that no longer belong to a log, each with the deadline for its removal and the generation of its
        log."""
        self.waiting: dict[Log, None] = {}
        self.idle: tuple[Instant, str] | None = None
        """Since when an operation has been waiting although the disk is idle, and a description of that operation."""


class Late:
    """This `Watcher` runs the checks after each step of a node. After silent damage, which may stop any log, it checks
    only the repairs."""

    def __init__(self, watch: Watch, clocks: ClockFaults) -> None:
        self.watch = watch
        self.clocks = clocks
        self.pending: dict[str, PendingWork] = {}

    def began(self, host: Host) -> None:
        """Reset the pending work of the node, because a new process has started."""
        self.pending[host.name] = PendingWork(host)

    def dies(self, host: Host, power: bool) -> None:
        """Does nothing: the pending work of a process ends with the process."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Runs the checks that are due after a step. For most steps this costs a few comparisons."""
        node, pending = host.node, self.pending[host.name]
        if node is None:
            return
        if pending.paused_until != host.last_pause_end:
            pending = self.pending[host.name] = PendingWork(host)
            pending.paused_until, pending.calm_at = host.last_pause_end, _calm_at(host, node)
        marks, committer, leaders = self.watch.marks[host.name], node.store.committer, pending.leaders
        whole, serves = not self.watch.beyond, node.life.stage is Stage.SERVING and not committer.refusal
        if marks.last_note_step == marks.steps:
            _check_notes(host, node, leaders, effects, whole and serves)
        for replica in marks.changes.replicas:
            log = replica.log
            if log.cutting or log.kept_start < log.start:
                pending.waiting[log] = None
            if serves and type(replica) is Leader and replica.followers is not None:
                leaders.changed(replica)
                if log.quarantined or replica not in pending.repairs.intact:
                    pending.repairs.changed(replica, leaders.has_requested_isr(replica, host.mono))
        if whole:
            if committer.fullness.full or pending.probed_at is not None:
                _check_space_probes(host, node, pending, effects)
            if pending.waiting or pending.idle or committer.closing:
                _check_idle(host, node, pending)
            if leaders.deleting and serves:
                leaders.check_deleting(host.mono)
        if host.mono >= pending.next_look and serves:
            pending.next_look = host.mono + LOOK_MS * MS
            pending.repairs.look(host, node)
            if whole:
                leaders.look(node, host.mono)
            must_expire = self.clocks.must_expire(host)
            if whole and host.mono >= pending.calm_at:
                _check_retention(host, node, pending, must_expire)
                _check_files(host, node, pending)


def _check_notes(host: Host, node: Node, leaders: Leaders, effects: list[ef.Effect], judged: bool) -> None:
    notes = [effect for effect in effects if type(effect) is ef.Note]
    for note in notes:
        if note.text == REPLICA_FETCH_REFUSED:
            _check_backoff(host, node, note.fields)
        elif note.text in (ISR_CHANGE_REQUESTED, ISR_CHANGE_REFUSED):
            leaders.isr_noted(note.fields, host.mono)
    if judged and any(note.text == FULL for note in notes):
        leaders.disk_filled(node, host.mono)


def _calm_at(host: Host, node: Node) -> Instant:
    return host.mono + node.limits.certificate_ms * MS + _grace(host)


def _grace(host: Host) -> Instant:
    return SLACK_MS * MS + DISK_WAITS * (host.timed_disk.slowest + host.timed_disk.overdue_ns + host.gather_ns)


def _check_space_probes(host: Host, node: Node, pending: PendingWork, effects: list[ef.Effect]) -> None:
    committer, retry_ms = node.store.committer, node.limits.full_retry_ms
    pending.calm_at, pending.expired, pending.leftovers = _calm_at(host, node), {}, {}
    if not committer.fullness.full or committer.refusal or node.stage is not Stage.SERVING:
        pending.probed_at = None
        return
    if pending.probed_at is not None and host.mono - pending.probed_at > retry_ms * MS + _grace(host):
        what = f"{host.name} has not looked for room for {(host.mono - pending.probed_at) // MS} of {retry_ms} ms"
        raise Violation("RoomNoticed", what)
    if pending.probed_at is None or any(type(effect) is ef.Append and effect.file == RESERVE for effect in effects):
        pending.probed_at = host.mono


def _check_idle(host: Host, node: Node, pending: PendingWork) -> None:
    """Check that no truncation, new log start or closing of the directory has waited while the disk was idle. The
    current step may have ended such a wait, so the check uses the state that the previous step left."""
    if pending.idle is not None and host.mono - pending.idle[0] > SLACK_MS * MS:
        what = f"{pending.idle[1]} waited for {(host.mono - pending.idle[0]) // MS} ms, and the disk was idle"
        raise Violation("WaitsForTheDisk", f"{host.name}: {what}")
    committer, what = node.store.committer, ""
    for log in list(pending.waiting):
        if node.store.logs.get(log.name) is not log or not (log.cutting or log.kept_start < log.start):
            del pending.waiting[log]
        elif not committer.refusal and host.mono >= pending.calm_at:
            what = f"the {'truncation' if log.cutting else 'new start'} of {log.name}"
    if committer.closing:
        what = "the closing of the directory"
    if not what or host.inbox or any(lane.moving or lane.syncing for lane in host.timed_disk.lanes.values()):
        pending.idle = None
    elif pending.idle is None:
        pending.idle = (host.mono, what)


def _check_backoff(host: Host, node: Node, fields: Any) -> None:
    most_ms = node.broker.config.replica_fetch_backoff_ms
    for replica in node.broker.replicas.by_log.values():
        named = (replica.name, replica.partition.partition) == (fields["topic"], fields["partition"])
        if (
            named
            and type(replica) is Follower
            and not replica.fenced
            and replica.backoff_until > host.mono + most_ms * MS
        ):
            what = (
                f"{host.name} pauses {replica.log.name} for {(replica.backoff_until - host.mono) // MS} of {most_ms} ms"
            )
            raise Violation("BackoffBounded", what)


def _check_retention(host: Host, node: Node, pending: PendingWork, must_expire: bool) -> None:
    before, pending.expired = pending.expired, {}
    check_ms = node.broker.config.log_retention_check_interval_ms
    clock = node.broker.watchdog.clock
    # A node that trusts its clock earlier than it must is taken at its word. Its doubts excuse nothing.
    is_trusting = clock.state is ClockState.CONFIRMED and not clock.wait_left_ms(host.now)
    wall = host.now.wall if must_expire or is_trusting else 0
    for replica in node.broker.replicas.by_log.values():
        log = replica.log
        if log.segments and (why := _why_expired(replica, log.segments[0], wall)):
            key = (replica, log.segments[0], why, log.generation, id(log.config), host.skew_ms)
            since = pending.expired[key] = before.get(key, host.mono)
            waited, allowed, end = host.mono - since, (2 * check_ms + SLACK_MS) * MS, log.segments[0].next
            if waited > allowed and not (end > log.start and is_explained(host, log, end, waited, allowed)):
                what = f"{host.name} keeps {log.segments[0].file}, which has been {why}"
                raise Violation("RetentionKept", f"{what} for {(host.mono - since) // MS} ms")


def _why_expired(replica: Replica, oldest: Segment, wall: int) -> str:
    """Why the oldest segment of a log must be deleted; empty if it may stay."""
    log, config = replica.log, replica.log.config
    if replica.failure is not None or log.cleaning or not log.steady or not 0 < oldest.size == oldest.written.position:
        return ""
    if oldest.next <= log.start:
        return "before the log start"
    if log.tier is not None and oldest.next <= log.tier.end and continues(log, log.tier):
        ms, size = config.local_retention_ms, config.local_retention_bytes
    elif log.tier is None and config.deletes and not config.tiered:
        ms, size = config.retention_ms, config.retention_bytes
    else:
        return ""
    if 0 <= size <= log.size - oldest.size:
        why = "too much"
    elif 0 <= ms < wall - (oldest.max_time if oldest.max_time >= 0 else oldest.created):
        why = "too old"
    else:
        return ""
    return why if oldest.next <= log.last_stable_offset(replica.high_watermark) else ""


def _check_files(host: Host, node: Node, pending: PendingWork) -> None:
    """Check that the files of deleted segments are removed in time. A file is exempt after a truncation of its log and
    during compaction, because its name may then be used again."""
    logs = node.store.logs
    before, pending.segments = pending.segments, {log: log.segments[:] for log in logs.values()}
    for log, segments in before.items():
        if segments != (kept := pending.segments.get(log, [])):
            due = host.mono + (log.config.file_delete_delay_ms + node.limits.certificate_ms + LOOK_MS) * MS
            pending.leftovers |= {segment.file: (due, log.generation) for segment in segments if segment not in kept}
    for name, (due, generation) in list(pending.leftovers.items()):
        file, owner = host.disk.files.get(name), logs.get(name.partition("/")[0])
        reused = owner is not None and (
            owner.generation != generation or owner.cleaning or any(segment.file == name for segment in owner.segments)
        )
        if file is None or file.cache is None or reused:
            del pending.leftovers[name]
        elif host.mono > due + _grace(host):
            what = f"{host.name} still has {name}, {(host.mono - due) // MS} ms after its time"
            raise Violation("FilesRemoved", what)
