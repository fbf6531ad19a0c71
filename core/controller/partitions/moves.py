"""This module has the controller's rules for moving a leadership away from a broker that runs.

The controller first requests a hand-over, in the metadata. The leader then requests the election itself, when its
successor has every record (`replica.hand_over`). `metadata.elections` waits for that, and forces what must not be put
off.

Invariant: even a forced move elects only a member of the ISR, which has every committed record.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from odradek.core.controller.partitions.partitions import PartitionChanges
from odradek.core.controller.state.image import Image, PartitionImage, TopicImage
from odradek.core.controller.state.view import Decision, View
from odradek.core.types import NodeId, TopicPartition


class LeaderMove(NamedTuple):
    """A change of one partition's leader that the controller has chosen."""

    partition: TopicPartition
    leader: NodeId
    successor: NodeId


MoveRule = Callable[[View, Sequence[LeaderMove]], Decision[list[NodeId]]]
"""A rule that decides about some moves. Its reply lists the leaders that it removes from an ISR."""


def is_pending(image: Image, move: LeaderMove) -> bool:
    """Return whether the partition still has the leader that should go."""
    state = image.partition(move.partition)
    return state is not None and state.leader == move.leader


def is_awaited(image: Image, move: LeaderMove) -> bool:
    """Return whether the move is pending, and its leader can carry it out."""
    state = image.partition(move.partition)
    return state is not None and state.leader == move.leader and move.successor in state.isr


def pending(image: Image, wanted: Sequence[LeaderMove]) -> Iterator[tuple[TopicImage, int, PartitionImage, LeaderMove]]:
    """Yield each pending move with the topic, the number and the state of its partition."""
    for move in wanted:
        if is_pending(image, move):
            topic, number = image.topics_by_id[move.partition.topic_id], move.partition.partition
            yield topic, number, topic.partitions[number], move


def request(view: View, wanted: Sequence[LeaderMove]) -> Decision[list[NodeId]]:
    """Request the hand-overs."""
    changes = PartitionChanges(view)
    for topic, number, _, move in pending(view.image, wanted):
        if is_awaited(view.image, move):
            changes.request_hand_over(topic, number, move.successor)
    return Decision(tuple(changes.records()), [])


def force(view: View, wanted: Sequence[LeaderMove]) -> Decision[list[NodeId]]:
    """Elect the successors without their leaders' consent."""
    changes = PartitionChanges(view)
    live = frozenset(view.image.live_brokers())
    for topic, number, state, move in pending(view.image, wanted):
        if move.successor in state.isr:
            changes.elect(topic, number, move.successor, live)
    return Decision(tuple(changes.records()), [])


def put_off(view: View, wanted: Sequence[LeaderMove]) -> Decision[list[NodeId]]:
    """Leave the leaders whose hand-overs have failed."""
    return Decision((), [])
