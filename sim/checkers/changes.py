"""This module finds the replicas that a step changed, so that the checkers can skip the others.

Invariant: after every step it compares every attribute of every replica and log that a check reads. It never relies on
the node to report a change. A check that reads another attribute must add that attribute here.
"""

from collections.abc import Callable
from typing import Final

from odradek.core.log.partition.log import Log
from odradek.core.log.segments.segment import Segment
from odradek.core.node import Node
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader

Replica = Leader | Follower


NO_SEGMENT: Final = Segment("", 0, 0)
"""A placeholder for a log that has fewer than two segments."""


class ReplicaSnapshot[Role: (Leader, Follower)]:
    """A snapshot of the checked attributes of one replica after the last step."""

    __slots__ = ("before", "closely", "last", "replica", "segments", "values")

    def __init__(self, replica: Role, closely: bool) -> None:
        self.replica: Role = replica
        self.values: tuple[object, ...] = ()
        self.closely = closely
        """Whether the replica is checked against a TLA+ specification. That check reads more of its attributes, so the
        snapshot must cover them too."""
        self.segments: list[Segment] = []
        self.before = NO_SEGMENT
        self.last = NO_SEGMENT

    def resegment(self, log: Log) -> None:
        """Take a new snapshot of the log's segments, after they have changed."""
        self.values, self.segments = (), log.segments[:]
        self.before = log.segments[-2] if len(log.segments) > 1 else NO_SEGMENT
        self.last = log.segments[-1] if log.segments else NO_SEGMENT


class Changes:
    """This class tracks which replicas of one process of a node have changed in its last step."""

    def __init__(self) -> None:
        self.tied: Callable[[str], bool] = lambda log: False
        """Returns, for the name of a log, whether its replica may be checked against a specification, now or later."""
        self.node_changed = False
        """Whether the last step changed the node's stage, its metadata, or which replicas and logs it has."""
        self.replicas: list[Replica] = []
        """The replicas that the last step changed; all replicas if `node_changed` is true."""
        self.appended: list[str] = []
        """The logs to which the last step appended. Their replicas count as changed even if their state looks the
        same."""
        self.logs_without_replica: list[Log] = []
        """The logs without a replica, such as that of the metadata.  They are not compared."""
        self._node_state: tuple[object, ...] = ()
        self._leaders: list[ReplicaSnapshot[Leader]] = []
        self._followers: list[ReplicaSnapshot[Follower]] = []

    def look(self, node: Node, appended: list[str]) -> None:
        """Find what the last step changed on a node that takes part in the quorum.

        This is the innermost loop of a run.  It is written out for each role, because CPython is faster where it meets
        only one class.
        """
        broker = node.broker
        by_log, logs = broker.replicas.by_log, node.store.logs
        node_state = (node.life.stage, broker.ready, broker.metadata.applied, by_log, logs)
        self.node_changed = node_state != self._node_state
        if self.node_changed:
            if node_state[3:] != self._node_state[3:]:
                self._track(by_log, logs)
            self._node_state = (*node_state[:3], dict(by_log), dict(logs))

        changed: list[Replica] = []
        values: tuple[object, ...]
        for led in self._leaders:
            leader = led.replica
            log = leader.log
            if log.segments != led.segments:
                led.resegment(log)
            closely = led.closely or (leader.followers is not None and leader.high_watermark < log.end)
            values = (
                log, log.end, log.written, log.durable, log.start, log.quarantined, log.config, log.epochs.latest,
                log.active, led.last.base, led.last.next, led.before.next, leader.high_watermark, leader.epoch,
                leader.high_watermark_waits[0] if leader.high_watermark_waits else None,
                details_of(leader, led.last) if closely else None,
            )  # fmt: skip
            if values != led.values:
                led.values = values
                changed.append(leader)
        for followed in self._followers:
            follower = followed.replica
            log = follower.log
            if log.segments != followed.segments:
                followed.resegment(log)
            values = (
                log, log.end, log.written, log.durable, log.start, log.quarantined, log.config, log.epochs.latest,
                log.active, followed.last.base, followed.last.next, followed.before.next,
                follower.high_watermark, follower.epoch,
                follower.fenced,
                (log.generation, log.cutting, log.rebuild, followed.last.has_unsynced_cut,
                 follower.leader_high_watermark, follower.truncate_to)
                if followed.closely else None,
            )  # fmt: skip
            if values != followed.values:
                followed.values = values
                changed.append(follower)
        for name in appended:
            if name in by_log and by_log[name] not in changed:
                changed.append(by_log[name])
        self.appended = appended
        self.replicas = list(by_log.values()) if self.node_changed else changed

    def _track(self, replicas: dict[str, Replica], logs: dict[str, Log]) -> None:
        self._leaders = [
            ReplicaSnapshot(leader, self.tied(name)) for name, leader in replicas.items() if isinstance(leader, Leader)
        ]
        self._followers = [
            ReplicaSnapshot(follower, self.tied(name))
            for name, follower in replicas.items()
            if isinstance(follower, Follower)
        ]
        self.logs_without_replica = [
            log for name, log in logs.items() if name not in replicas or replicas[name].log is not log
        ]


def details_of(leader: Leader, last: Segment) -> list[object]:
    """Return the attributes of a leader that matter only to a specification, or while it has uncommitted records."""
    log, followers = leader.log, leader.followers
    details: list[object] = [
        log.generation, log.cutting, log.rebuild, last.has_unsynced_cut, leader.partition_epoch, leader.isr,
        leader.replicas, leader.min_isr, leader.failure, None if followers is None else followers.proposed_isr,
    ]  # fmt: skip
    if followers is not None:
        for progress in followers.by_node.values():
            details += progress.node, progress.end, progress.broker_epoch
    return details
