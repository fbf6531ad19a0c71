"""This module cancels reassignments, for every command that does so.

Invariant: a cancellation that would drop the only in-sync replicas of a partition is sent only if the user allows that.
The controller accepts it for a topic with `unclean.leader.election.enable=true`, because Kafka's tools rely on that.
"""

from collections.abc import Collection
from typing import NamedTuple

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.partitions import Outcomes, only_new_replicas_in_sync, reassign, reassignments
from odradek.io.client.errors import ClientError
from odradek.io.tools.destructive import steps


class Cancellation(NamedTuple):
    """The result of `cancel_reassignments`."""

    outcomes: Outcomes
    unclean: list[TopicPartition]
    """The partitions of which only new replicas were in sync."""

    @property
    def left_out(self) -> list[TopicPartition]:
        """The partitions whose reassignments go on, because cancelling them would lose records."""
        return [partition for partition in self.unclean if self.outcomes.get(partition) is not None]

    def described(self) -> list[steps.DestructiveStep]:
        """Describe what was cancelled."""
        cancelled = self.outcomes.succeeded.keys()
        clean = sorted(cancelled - set(self.unclean))
        unclean = sorted(cancelled & set(self.unclean))
        described = [steps.cancelling_moves(steps.named("partition", clean))] if clean else []
        return [*described, steps.electing_uncleanly(unclean)] if unclean else described


def cancel_reassignments(
    client: Client, partitions: Collection[TopicPartition] | None, *, allows_loss: bool = False
) -> Cancellation:
    """Cancel the reassignments of these partitions, or all (None). Raises `ClientError`."""
    moves = reassignments(client)
    wanted = sorted(moves if partitions is None else set(partitions))
    unclean = only_new_replicas_in_sync(client, {partition: moves[partition] for partition in moves.keys() & wanted})
    refused = {} if allows_loss else {partition: _refusal(partition) for partition in unclean}
    outcomes = reassign(client, {partition: None for partition in wanted if partition not in refused})
    outcomes.update(refused)
    return Cancellation(outcomes, sorted(unclean))


def _refusal(partition: TopicPartition) -> ClientError:
    return ClientError(
        f"partition {partition}: its reassignment goes on, because only new replicas are in sync, and cancelling would "
        "lose acknowledged records. Wait for an original replica, or give the records up with `odradek partition "
        f"reassign --cancel {partition.topic}:{partition.partition} --allow-data-loss`"
    )
