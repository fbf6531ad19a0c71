"""This checker verifies what a leader concludes from the fetches of its followers, and what a replica must do in the
very step in which it meets a problem. What has a deadline is in `obligations/`.

It only reads. After silent damage, which may stop any log, it checks only the rules about damage and backoff.

    IsrRequestSound   a requested ISR is not empty, and leaves out every follower whose disk is full
    FullHandsOver     a leader whose disk gets full requests another ISR at once, if the others are enough to commit
    DamagedHandsOver  a leader whose log is quarantined requests an ISR without itself at once
    LaggardsIgnored   nothing waits for a follower outside the ISR that lags (KAFKA-15021)
    CopyingEnds       a follower that is in sync does not keep tombstones from expiring
    CatchesUpOnce     a leader that has caught up with earlier epochs stays so (KIP-207)
    BackoffBounded    after an error a follower pauses for at most `replica.fetch.backoff.ms`
"""

from typing import Any, Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import ISR_CHANGE_REFUSED, ISR_CHANGE_REQUESTED, REPLICA_FETCH_REFUSED
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.commit.fullness import FULL
from odradek.core.node import Node
from odradek.core.replica.follower import Follower
from odradek.core.replica.followers import Followers
from odradek.core.replica.hand_over import Cause
from odradek.core.replica.leader import Leader
from odradek.core.replica.progress import Progress
from odradek.core.types import MS, Instant
from odradek.sim.checkers.watch import Watch
from odradek.sim.world import Violation
from odradek.sim.world.disturbances import Part
from odradek.sim.world.host import Host

LOOK_MS: Final = 1000
"""The interval between two inspections of all leaders of a node."""

SLACK_MS: Final = 30
"""The tolerance for a process that reads its events late."""


class Leaders:
    """This class checks the partition leaders of one process, from the time `since` on its monotonic clock."""

    def __init__(self, name: str, since: Instant) -> None:
        self.name = name
        self.since = since
        self.isr_requested_at: dict[tuple[str, int], Instant] = {}
        """By partition, when an ISR was last requested or refused."""
        self.caught_up: dict[Leader, None] = {}
        self.intact: dict[Leader, None] = {}
        """The leaders whose logs were not quarantined after their last change."""
        self.once_tiered: set[str] = set()
        """The names of the logs that had tiered storage at some call of `look`."""

    def isr_noted(self, fields: Any, now: Instant) -> None:
        """Record that a change of an ISR was requested or refused, and check that the requested ISR is not empty."""
        partition = (fields["topic"], fields["partition"])
        self.isr_requested_at[partition] = now
        if fields.get("wanted") == ():
            raise Violation("IsrRequestSound", f"{self.name} requests an empty ISR for {partition}")

    def has_requested_isr(self, leader: Leader, now: Instant) -> bool:
        """Return whether the leader has a request to change its ISR in flight, or made one at the time `now`."""
        return bool(leader.followers and leader.followers.proposed_isr) or self._last_isr_request(leader) == now

    def _last_isr_request(self, leader: Leader) -> Instant:
        return self.isr_requested_at.get((leader.name, leader.partition.partition), self.since)

    def disk_filled(self, node: Node, now: Instant) -> None:
        """Check, in the step that found the disk full, that each leader has requested another ISR or begun to hand
        over, if the other replicas are enough to commit."""
        for replica in node.broker.replicas.by_log.values():
            if type(replica) is Leader and replica.failure is None and not self.has_requested_isr(replica, now):
                hand_over = replica.context.hand_overs.by_leader.get(replica)
                if hand_over is not None and Cause.IMPAIRMENT in hand_over.goals:
                    continue  # The obligation `impaired_hand_overs` bounds its time.
                others = len(replica.isr) - 1
                if others >= max(1, min(replica.min_isr, len(replica.replicas))):
                    raise Violation(
                        "FullHandsOver", f"{self.name} has a full disk, and keeps leading {replica.log.name}"
                    )

    def changed(self, leader: Leader, now: Instant) -> None:
        """Check a leader with followers after a step has changed it."""
        if not leader.log.quarantined:
            if leader.failure is None:
                self.intact[leader] = None
        elif leader in self.intact:
            del self.intact[leader]
            if len(leader.isr) > 1 and not self.has_requested_isr(leader, now):
                raise Violation("DamagedHandsOver", f"{self.name} stays in the ISR of the damaged {leader.log.name}")
        if not leader.catching_up:
            self.caught_up[leader] = None
        elif leader in self.caught_up:
            what = (
                f"{self.name} catches up with {leader.epoch_start_offset} "
                f"of {leader.log.name} again, from {leader.high_watermark}"
            )
            raise Violation("CatchesUpOnce", what)

    def look(self, node: Node, now: Instant) -> None:
        """Run the periodic checks. It is called once a second."""
        replicas = node.broker.replicas.by_log.values()
        self.caught_up = {leader: None for leader in self.caught_up if leader.failure is None}
        self.intact = {leader: None for leader in self.intact if leader.failure is None}
        self.once_tiered.update(replica.log.name for replica in replicas if replica.log.tier is not None)
        lag = node.broker.config.replica_lag_time_max_ms * MS
        for leader in replicas:
            if type(leader) is Leader and leader.followers is not None and leader.failure is None:
                for progress in leader.followers.by_node.values():
                    self._check(leader, leader.followers, progress, now, lag)

    def _check(self, leader: Leader, followers: Followers, progress: Progress, now: Instant, lag: Instant) -> None:
        if progress.node not in leader.isr:
            lags = progress.caught_up_at < now - 2 * lag
            if lags and progress.node not in followers.proposed_isr and progress in followers.awaited:
                raise Violation("LaggardsIgnored", f"{self.name} waits for {progress.node} in {leader.log.name}")
        elif not progress.accepts_records:
            if progress.last_fetch_at > self._last_isr_request(leader) and not followers.proposed_isr:
                what = f"{self.name} keeps {progress.node} in the ISR of {leader.log.name}, and its disk is full"
                raise Violation("IsrRequestSound", what)
        elif (
            progress.copying and progress.end >= leader.high_watermark and self._has_epoch(progress, leader, followers)
        ):
            raise Violation("CopyingEnds", f"{self.name} thinks that {progress.node} copies {leader.log.name}")

    def _has_epoch(self, progress: Progress, leader: Leader, followers: Followers) -> bool:
        """Return whether a follower certainly has a record of the leader's epoch, judging by its log start and end.

        With tiered storage this is never certain, because even an empty local log has a start offset before its end.
        After tiering is switched off, the leader still knows that start offset until the follower reports a new one.
        """
        log = leader.log
        has_tiered_start = log.tier is not None or (log.name in self.once_tiered and progress.start < log.start)
        return not has_tiered_start and progress.end > max(progress.start, followers.epoch_start_offset)


class LeaderChecks:
    """This `Watcher` calls the `Leaders` of each process that serves."""

    def __init__(self, watch: Watch) -> None:
        self._watch = watch
        self.processes: dict[str, Leaders] = {}
        self._next_looks: dict[str, Instant] = {}
        """By machine, on its monotonic clock."""

    def began(self, host: Host) -> None:
        self.processes[host.name] = Leaders(host.name, host.now.mono)
        self._next_looks[host.name] = 0

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: the leaders of a process end with the process."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        node, leaders, marks = host.node, self.processes[host.name], self._watch.marks[host.name]
        assert node is not None
        serves = node.life.stage is Stage.SERVING and not node.store.committer.refusal
        is_judged = serves and not self._watch.distrusts_disk(host)
        if marks.last_note_step == marks.steps:
            _check_notes(host, node, leaders, effects, is_judged)
        for replica in marks.changes.replicas:
            if serves and type(replica) is Leader and replica.followers is not None:
                leaders.changed(replica, host.mono)
        if is_judged and host.mono >= self._next_looks[host.name]:
            self._next_looks[host.name] = host.mono + LOOK_MS * MS
            # A process that was paused has not run its timers yet.
            if host.world.disturbances.disturbed_until(host.name, [Part.PROCESS]) < host.world.now - SLACK_MS * MS:
                leaders.look(node, host.mono)


def _check_notes(host: Host, node: Node, leaders: Leaders, effects: list[ef.Effect], is_judged: bool) -> None:
    notes = [effect for effect in effects if type(effect) is ef.Note]
    for note in notes:
        if note.text == REPLICA_FETCH_REFUSED:
            _check_backoff(host, node, note.fields)
        elif note.text in (ISR_CHANGE_REQUESTED, ISR_CHANGE_REFUSED):
            leaders.isr_noted(note.fields, host.mono)
    if is_judged and any(note.text == FULL for note in notes):
        leaders.disk_filled(node, host.mono)


def _check_backoff(host: Host, node: Node, fields: Any) -> None:
    backoff_ms = node.broker.config.replica_fetch_backoff_ms
    for replica in node.broker.replicas.by_log.values():
        is_named = (replica.name, replica.partition.partition) == (fields["topic"], fields["partition"])
        if not is_named or type(replica) is not Follower or replica.fenced:
            continue
        if replica.backoff_until > host.mono + backoff_ms * MS:
            pause_ms = (replica.backoff_until - host.mono) // MS
            raise Violation(
                "BackoffBounded", f"{host.name} pauses {replica.log.name} for {pause_ms} of {backoff_ms} ms"
            )
