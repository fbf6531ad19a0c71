"""A withdrawal takes a broker out of its partitions in several decisions of bounded size.

The decision that fences a broker, begins its controlled shutdown or registers its next process also changes each
partition that has the broker in its ISR. With many partitions that would take longer than the timeout of the quorum.
Such a decision therefore raises `WithdrawalNeeded`. The controller then changes the partitions in portions
(`metadata.elections`), and the decision is made again when one portion is left.

Invariant: each portion is a valid change by itself, and the broker's own state changes last. So the metadata needs no
mark of a withdrawal, and a controller of any release can take over in the middle of one.
"""

from enum import Enum
from typing import NamedTuple

from odradek.core.controller.partitions.partitions import PartitionChanges
from odradek.core.controller.state.image import PartitionImage, TopicImage
from odradek.core.controller.state.view import Decision, View
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId


class LogsKept(Enum):
    """Which logs of a broker still have every record that it has acknowledged."""

    ALL = "all"
    SYNCED = "synced"
    """The logs of topics with `durability=sync`, apart from the broker's `unsynced_topics`, as after a power cut."""
    UNKNOWN = "unknown"
    """None for certain, because the broker was unregistered."""
    NONE = "none"
    """The broker has an empty disk."""


class Withdrawal(NamedTuple):
    """A broker that must leave its ISRs. It stays an eligible leader replica (KIP-966) where it has kept its log."""

    node: NodeId
    kept: LogsKept = LogsKept.ALL


class WithdrawalNeeded(Refused):
    """A decision about a broker would change too many partitions at once. Its request may be repeated."""

    def __init__(self, withdrawal: Withdrawal) -> None:
        super().__init__(ErrorCode.REQUEST_TIMED_OUT, f"The partitions of broker {withdrawal.node} are being moved.")
        self.withdrawal = withdrawal


Affected = list[tuple[TopicImage, int]]
"""Partitions, each as its topic and its number."""


def affected(view: View, changes: PartitionChanges, withdrawal: Withdrawal, is_bounded: bool = True) -> Affected:
    """Return the partitions that a withdrawal changes. With `is_bounded`, raise `WithdrawalNeeded` if they are more
    than one portion."""
    portion = view.limits.partitions_per_step if is_bounded else view.image.partition_count
    found = _first_affected(view, changes, withdrawal, portion + 1)
    if len(found) > portion:
        raise WithdrawalNeeded(withdrawal)
    return found


def withdraw(view: View, withdrawal: Withdrawal) -> Decision[None]:
    """Decide the next portion of a withdrawal. There are no records when only the last portion is left."""
    changes, portion = PartitionChanges(view), view.limits.partitions_per_step
    found = _first_affected(view, changes, withdrawal, portion + 1)
    if len(found) > portion:
        for topic, number in found[:portion]:
            has_kept_log = _has_kept_log(view, changes, topic, withdrawal)
            changes.label(topic, number, "Withdraw", withdrawal.node, has_kept_log, withdrawal.kept is LogsKept.NONE)
        remove(view, changes, withdrawal, found[:portion])
    return Decision(tuple(changes.records()), None)


def remove(view: View, changes: PartitionChanges, withdrawal: Withdrawal, partitions: Affected) -> None:
    """Take the broker out of these partitions, and elect other leaders where it leads."""
    node, kept = withdrawal
    live = frozenset(view.image.live_brokers()) - {node}
    for topic, number in partitions:
        if kept is LogsKept.NONE:
            changes.remove_emptied_replica(topic, number, node, live)
        else:
            changes.remove_from_isr(topic, number, node, live, _has_kept_log(view, changes, topic, withdrawal))


def _has_kept_log(view: View, changes: PartitionChanges, topic: TopicImage, withdrawal: Withdrawal) -> bool:
    if withdrawal.kept is not LogsKept.SYNCED:
        return withdrawal.kept is LogsKept.ALL
    broker = view.image.brokers.get(withdrawal.node)
    is_up_to_date = broker is not None and topic.topic_id not in broker.unsynced_topics
    return is_up_to_date and changes.election_settings(topic).synced


def _first_affected(view: View, changes: PartitionChanges, withdrawal: Withdrawal, count: int) -> Affected:
    node, kept = withdrawal
    # A replica that loses its log again moves to the end of `catching_up`. Two withdrawals would do that for ever.
    marks_again = view.image.replica_counts.get(node, 0) < count
    found: Affected = []
    for name in sorted(view.image.topics):
        topic = view.image.topics[name]
        states = enumerate(topic.partitions)
        if kept is LogsKept.NONE:
            numbers = [
                n for n, state in states if node in state.replicas and (marks_again or _may_have_log(state, node))
            ]
        elif _has_kept_log(view, changes, topic, withdrawal):
            numbers = [n for n, state in states if node in state.isr]
        else:
            numbers = [n for n, state in states if node in state.isr or node in state.elr]
        found += [(topic, number) for number in numbers]
        if len(found) >= count:
            break
    return found[:count]


def _may_have_log(state: PartitionImage, node: NodeId) -> bool:
    """Whether the metadata does not yet show that this replica has lost its log."""
    return node not in (state.catching_up if state.isr else state.empty)
