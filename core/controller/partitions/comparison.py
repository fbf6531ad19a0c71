"""This module elects the leader of a partition whose ISR is empty, by comparing the logs of its replicas.

A broker cannot know whether its disk was put back from a snapshot: the snapshot may have a clean-shutdown marker, or
the current boot id. But every restart removes a broker from the ISR, so it can lead without catching up only where the
ISR is empty. Such an election waits until all replicas have reported their logs (`log_ends`). For absent ones it waits
a third of `broker.session.timeout.ms`; the first heartbeat after that time ends the wait. Then these rules apply:

1. A replica that lacks records which another one knows as committed is no longer an eligible leader replica (ELR).
2. The eligible replica with the latest log leads. That protects the newest records, which no stored high watermark
   covers yet. If only one eligible replica has reported an intact log, a replica outside of the ELR takes its place
   if it has the same log and more. A damaged log is elected only if no eligible one is intact, and a broker from which
   others cannot replicate only if no other eligible one is.
3. If the ELR is empty, the election is unclean, as `partitions` describes. But if every replica lacks what another one
   knows as committed, there are two histories. The partition stays without a leader until an operator elects one.

A replica that was absent may return with committed records that the leader lacks. It keeps them, and reports its log.
That is the only reason to report a partition that has a leader. So the controller then removes the leader, and the logs
are compared again. `specs/RestoredReplica.tla` specifies these rules.

Invariant: no clean election is won by a replica that is known to lack committed records.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from odradek.core.controller.partitions.partitions import PartitionChanges
from odradek.core.controller.state.image import NO_LEADER, PartitionImage, TopicImage
from odradek.core.controller.state.log_ends import ReplicaLog, lacking_committed
from odradek.core.controller.state.view import Decision, LogsCompared, View
from odradek.core.types import MS, Instant, NodeId, TopicPartition

WAIT_DIVISOR: Final = 3
"""An election waits for absent replicas for `broker.session.timeout.ms` divided by this number."""

Logs = Mapping[NodeId, ReplicaLog]
"""The reported logs of the live replicas of one partition, in the order of its assignment."""


class ReportedPartitions(NamedTuple):
    """The partitions whose logs a heartbeat has reported at the time `now`."""

    partitions: Sequence[TopicPartition]
    now: Instant


class ComparisonResult(NamedTuple):
    """What a comparison has found out, for the operator."""

    went_back: list[tuple[NodeId, TopicPartition]]
    """The leaders and eligible replicas that lack committed records, as after the return of a disk from a snapshot."""
    in_conflict: list[tuple[NodeId, TopicPartition]]
    """The replicas of the partitions that have two histories."""


def compare(view: View, reported: ReportedPartitions) -> Decision[ComparisonResult]:
    """Decide what follows from the reports about these partitions."""
    assert view.log_ends is not None
    comparison = Comparison(view, reported.now)
    for partition in reported.partitions:
        topic = view.image.topics_by_id[partition.topic_id]
        state = topic.partitions[partition.partition]
        logs = view.log_ends.reports(view.image, partition, filter(comparison.live.__contains__, state.replicas))
        if state.leader == NO_LEADER:
            comparison.elect(topic, partition.partition, logs)
        elif any(log.committed.last_epoch >= max(0, state.unclean_epoch) for log in logs.values()):
            comparison.depose(topic, partition.partition, logs)
    return Decision(tuple(comparison.changes.records()), comparison.result)


class Comparison:
    """This class collects the changes and the result of one decision."""

    def __init__(self, view: View, now: Instant) -> None:
        self.changes = PartitionChanges(view, has_compared=True)
        self.result = ComparisonResult([], [])
        self.live = frozenset(view.image.live_brokers())
        self._stalled_leaders = view.stalled_leaders
        self._waited_since = now - view.config.broker_session_timeout_ms * MS // WAIT_DIVISOR
        """A replica that has reported its log by this time has waited long enough for the others."""

    def depose(self, topic: TopicImage, index: int, logs: Logs) -> None:
        """Remove a leader that lacks committed records. The rest of its ISR has copied its log, and goes with it."""
        state = topic.partitions[index]
        self.result.went_back.append((state.leader, TopicPartition(topic.topic_id, index)))
        self.changes.label(topic, index, "GiveWay", LogsCompared(state, logs))
        # No replica is elected yet, and no member of the old ISR becomes eligible.
        self.changes.change(topic, index, state._replace(isr=()), live=(), lost=state.isr)

    def elect(self, topic: TopicImage, index: int, logs: Logs) -> None:
        """Apply the three rules to a partition without a leader, unless it must still wait for reports."""
        partition = TopicPartition(topic.topic_id, index)
        state = topic.partitions[index]
        allows_unclean = self.changes.election_settings(topic).unclean
        if self._must_wait(state, logs, allows_unclean):
            return
        incomplete = lacking_committed(logs, state.unclean_epoch)
        dropped = [node for node in state.elr if node in incomplete]
        self.result.went_back.extend((node, partition) for node in dropped)
        complete = {node: log for node, log in logs.items() if node not in incomplete}
        serving = {node: log for node, log in complete.items() if node not in self._stalled_leaders}
        has_successor = any(node in state.elr and not log.is_damaged for node, log in serving.items())
        best = _best_eligible(state, serving if has_successor else complete)
        wanted = state
        candidates = list(logs)
        if best is not None:
            wanted = state._replace(elr=(*state.elr, best))
            candidates = [best]
        elif not complete and not allows_unclean:
            self.result.in_conflict.extend((node, partition) for node in logs)
            candidates = []
        self.changes.label(topic, index, "Compare", frozenset(dropped), LogsCompared(state, logs))
        self.changes.change(topic, index, wanted, candidates, lost=dropped)

    def _must_wait(self, state: PartitionImage, logs: Logs, allows_unclean: bool) -> bool:
        """Return whether an election must wait for further reports. The wait begins when a replica that could be
        elected has reported. The election does not wait if that replica has not restarted since it was in sync,
        and is not a stalled leader."""
        if len(logs) == len(state.replicas):
            return False
        preferred = [node for node in state.elr or state.last_known_elr if node in self.live]
        candidates = [node for node in logs if node in preferred or (allows_unclean and not preferred)]
        if state.elr and any(logs[node].was_in_sync and node not in self._stalled_leaders for node in candidates):
            return False
        return all(logs[node].reported_at > self._waited_since for node in candidates)


def _best_eligible(state: PartitionImage, logs: Logs) -> NodeId | None:
    """Return the replica that wins a clean election among `logs`, or None if none of them is eligible."""
    eligible = [node for node in logs if node in state.elr]
    intact = [node for node in eligible if not logs[node].is_damaged]
    if not intact:
        return eligible[0] if eligible else None
    best = intact[0]
    for node in intact[1:]:
        if _is_later(logs[node], logs[best]):
            best = node
    if len(intact) > 1 or logs[best].was_in_sync:
        return best
    longer = {
        node: log.end
        for node, log in logs.items()
        if node not in state.catching_up and _continues(log, logs[best], state.unclean_epoch)
    }
    return max(longer, key=longer.__getitem__, default=best)


def _is_later(log: ReplicaLog, other: ReplicaLog) -> bool:
    """Whether `log` has the records of `other` and more or, if the two diverge, ends in a later leader epoch."""
    return not other.includes(log) and (log.includes(other) or log.end > other.end)


def _continues(log: ReplicaLog, eligible: ReplicaLog, unclean_epoch: int) -> bool:
    """Whether a log outside of the ELR has the records of an eligible one and more. It must bring back neither deleted
    records, nor those that an unclean election has given up."""
    return (
        bool(log.epochs)
        and log.end.extends(eligible.end)
        and log.includes(eligible)
        and log.start >= eligible.start
        and log.end.last_epoch >= unclean_epoch
    )
