"""This checker verifies what a leader concludes from the fetches of its followers.

It only reads the leader's view of each follower. `late` calls it while the process serves, and resets it after a pause.

    IsrRequestSound  a requested ISR is not empty, and leaves out every follower whose disk is full
    ShrunkAtLast     a follower that lags leaves the ISR at the next check, within half of `replica.lag.time.max.ms`
    FullHandsOver    a leader whose disk gets full requests another ISR at once, if the others are enough to commit
    LaggardsIgnored  nothing waits for a follower outside the ISR that lags (KAFKA-15021)
    CopyingEnds      a follower that is in sync does not keep tombstones from expiring
    CatchesUpOnce    a leader that has caught up with earlier epochs stays so (KIP-207)
    WaitsEnd         a deletion that all replicas have made, and a decided leadership check, get their response
"""

from typing import Any, Final

from odradek.core.node import Node
from odradek.core.replica.followers import Followers
from odradek.core.replica.leader import Leader
from odradek.core.replica.progress import Progress
from odradek.core.types import MS, Instant
from odradek.sim.world import Violation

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
        self.deleting: dict[Leader, Instant | None] = {}
        """The leaders at which a DeleteRecords request waits, each with the time since which it could have responded,
        or None."""
        self.lagging: dict[tuple[Progress, Instant], Instant] = {}
        """When each lagging member of an ISR was first seen to lag. The key is the member, and the last time at which
        it was caught up."""
        self.decided: list[object] = []
        """The node's checks whether it still leads that already had their result at the last call of `look`, but had
        not been completed. They must be completed by the next call."""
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
        """Check, in the step that found the disk full, that each leader has requested another ISR if the other replicas
        are enough to commit."""
        for replica in node.broker.replicas.by_log.values():
            if type(replica) is Leader and replica.failure is None and not self.has_requested_isr(replica, now):
                others = len(replica.isr) - 1
                if others >= max(1, min(replica.min_isr, len(replica.replicas))):
                    raise Violation(
                        "FullHandsOver", f"{self.name} has a full disk, and keeps leading {replica.log.name}"
                    )

    def changed(self, leader: Leader) -> None:
        """Check a leader with followers after a step has changed it."""
        if leader.low_watermark_waits:
            self.deleting.setdefault(leader)
        if not leader.catching_up:
            self.caught_up[leader] = None
        elif leader in self.caught_up:
            what = (
                f"{self.name} catches up with {leader.epoch_start_offset} "
                f"of {leader.log.name} again, from {leader.high_watermark}"
            )
            raise Violation("CatchesUpOnce", what)

    def check_deleting(self, now: Instant) -> None:
        """Check that no DeleteRecords request has waited longer than it must. It runs after every step while one waits,
        because this step may have ended a wait that was too long."""
        for leader, since in list(self.deleting.items()):
            if since is not None and now - since > SLACK_MS * MS:
                what = f"{self.name} did not answer a deletion in {leader.log.name} for {(now - since) // MS} ms"
                raise Violation("WaitsEnd", what)
            if not leader.low_watermark_waits or leader.log.tier is not None:
                del self.deleting[leader]
            elif min(wait.upto for wait in leader.low_watermark_waits) > leader.low_watermark:
                self.deleting[leader] = None
            elif since is None:
                self.deleting[leader] = now

    def look(self, node: Node, now: Instant) -> None:
        """Run the periodic checks. It is called once a second."""
        replicas = node.broker.replicas
        self.caught_up = {leader: None for leader in self.caught_up if leader.failure is None}
        before, self.decided = self.decided, []
        for leadership_check in replicas.leadership._open:
            if (
                leadership_check.leader.failure is not None
                or not leadership_check.missing
                or leadership_check.due <= now
            ):
                if leadership_check in before:
                    raise Violation(
                        "WaitsEnd", f"{self.name} still asks whether it leads {leadership_check.leader.log.name}"
                    )
                self.decided.append(leadership_check)
        lag, lagged, self.lagging = node.broker.config.replica_lag_time_max_ms * MS, self.lagging, {}
        self.once_tiered.update(
            replica.log.name for replica in replicas.by_log.values() if replica.log.tier is not None
        )
        for leader in replicas.by_log.values():
            if type(leader) is not Leader or leader.followers is None or leader.failure is not None:
                continue
            followers = leader.followers
            for progress in followers.by_node.values():
                self._check(leader, followers, progress, now, lag)
                if progress.node in leader.isr and progress.end < followers.end and progress.caught_up_at < now - lag:
                    since = self.lagging[progress, progress.caught_up_at] = lagged.get(
                        (progress, progress.caught_up_at), now
                    )
                    if (
                        not followers.proposed_isr
                        and now - max(since, self._last_isr_request(leader)) > lag // 2 + SLACK_MS * MS
                    ):
                        what = f"{self.name} keeps {progress.node} in the ISR of {leader.log.name}, and it lags"
                        raise Violation("ShrunkAtLast", what)

    def _check(self, leader: Leader, followers: Followers, progress: Progress, now: Instant, lag: Instant) -> None:
        if progress.node not in leader.isr:
            lags = progress.caught_up_at < now - 2 * lag and now > self.since + SLACK_MS * MS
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
