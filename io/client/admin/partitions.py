"""This module reassigns the replicas of partitions, lists reassignments, and elects leaders.

Invariant: each requested partition has a result, unless its topic has vanished from a `Coverage`; None means success.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
    TopicPartitions,
)
from odradek.io.client import Client, Cluster, TopicPartition
from odradek.io.client.admin import TIMEOUT_MS, WAIT_S
from odradek.io.client.admin.groups import by_topic
from odradek.io.client.errors import ADMIN_RETRIABLE, ClientError, check, error_of
from odradek.io.client.link import Address, Link
from odradek.io.client.retries import Results
from odradek.io.client.tasks import together

PREFERRED, UNCLEAN = 0, 1

PROPAGATION_S = 5.0
"""The longest wait for all brokers to learn that a reassignment is complete."""

Outcomes = Results[TopicPartition, None]


class Move(NamedTuple):
    """A reassignment in progress: all current replicas, those being added and those being removed."""

    replicas: tuple[int, ...]
    adding: tuple[int, ...]
    removing: tuple[int, ...]

    @property
    def target(self) -> tuple[int, ...]:
        """The replicas that the partition has when the reassignment is complete."""
        return tuple(node for node in self.replicas if node not in self.removing)


def reassign(
    client: Client, targets: Mapping[TopicPartition, Sequence[int] | None], *, same_factor: bool = False
) -> Outcomes:
    """Start reassigning each partition to its target replicas, of which the first is the preferred leader. A target of
    None cancels the partition's reassignment (KIP-455).

    With `same_factor`, a change of the replication factor is refused (KIP-860).
    """

    def attempt(pending: list[TopicPartition]) -> dict[TopicPartition, ClientError | None]:
        topics = tuple(
            ReassignableTopic(
                name=name,
                partitions=tuple(
                    ReassignablePartition(partition_index=index, replicas=_tuple(targets[TopicPartition(name, index)]))
                    for index in indexes
                ),
            )
            for name, indexes in by_topic(pending)
        )
        request = AlterPartitionReassignmentsRequest(
            topics=topics, timeout_ms=TIMEOUT_MS, allow_replication_factor_change=not same_factor
        )
        response = client.controller().ask(request, timeout_s=WAIT_S)
        check(response.error_code, "the reassignment", response.error_message)
        entries = {
            TopicPartition(topic.name, entry.partition_index): entry
            for topic in response.responses
            for entry in topic.partitions
        }
        return {at: error_of(entry.error_code, f"partition {at}", entry.error_message) for at, entry in entries.items()}

    def applied(place: TopicPartition, error: ClientError) -> ClientError | None:
        return None if error.code == ErrorCode.NO_REASSIGNMENT_IN_PROGRESS else error

    return client.retry_each(
        sorted(targets), attempt, retriable=ADMIN_RETRIABLE, applied=applied, topic_of=attrgetter("topic")
    )


def only_new_replicas_in_sync(client: Client, moves: Mapping[TopicPartition, Move]) -> list[TopicPartition]:
    """Return the partitions of which no original replica is in sync. Cancelling their reassignments drops the only
    replicas that are known to have all acknowledged records. Raises `ClientError`."""
    adding = {partition: move.adding for partition, move in moves.items() if move.adding}
    topics = client.find_topics({partition.topic for partition in adding})
    for error in topics.errors.values():
        if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error
    isrs = {
        TopicPartition(name, partition.number): partition.isr
        for name, topic in topics.succeeded.items()
        for partition in topic.partitions
    }
    return [partition for partition in adding if partition in isrs and set(isrs[partition]) <= set(adding[partition])]


def _tuple(replicas: Sequence[int] | None) -> tuple[int, ...] | None:
    return None if replicas is None else tuple(replicas)


def reassignments(client: Client, through: Link | None = None) -> dict[TopicPartition, Move]:
    """Return all reassignments in progress, by partition. If `through` is given, the request is sent on that
    connection, and its broker forwards it to the controller."""
    request = ListPartitionReassignmentsRequest(topics=None, timeout_ms=TIMEOUT_MS)

    def act() -> dict[TopicPartition, Move]:
        response = (through or client.controller()).ask(request, timeout_s=WAIT_S)
        check(response.error_code, "reassignments", response.error_message)
        moves = {
            TopicPartition(topic.name, entry.partition_index): Move(
                entry.replicas, entry.adding_replicas, entry.removing_replicas
            )
            for topic in response.topics
            for entry in topic.partitions
        }
        return {partition: moves[partition] for partition in sorted(moves)}

    return client.retry(act, retriable=ADMIN_RETRIABLE)


def await_replicas(client: Client, targets: Mapping[TopicPartition, Sequence[int]]) -> None:
    """Wait until every live broker reports the result of these completed reassignments, for at most `PROPAGATION_S`.

    The controller knows of a completion before the brokers do, and any broker may serve the next Metadata request.
    This raises no `ClientError`: the reassignments are complete even if a broker is down, hangs or lags.
    """
    names = sorted({partition.topic for partition in targets})

    def await_broker(address: Address) -> None:
        with client.twin(client.deadline.left_s, PROPAGATION_S, address) as broker:
            backoff = broker.backoff()
            while not _shows_targets(broker.cluster(names), targets):
                if not backoff.pause():
                    break

    with suppress(ClientError), client.deadline.within(PROPAGATION_S):
        together(client.nodes().values(), await_broker)


def _shows_targets(cluster: Cluster, targets: Mapping[TopicPartition, Sequence[int]]) -> bool:
    """Whether the partitions have their target replicas, and the live ones are in sync.  A reassignment that only adds
    replicas lists them from its start, so only the ISR shows its end."""
    return all(
        partition.replicas == tuple(target) and all(node in partition.isr for node in target if node in cluster.nodes)
        for name, topic in cluster.topics.items()
        for partition in topic.partitions
        if (target := targets.get(TopicPartition(name, partition.number))) is not None
    )


def elect(
    client: Client, places: Iterable[TopicPartition] | None, kind: int = PREFERRED, *, may_put_off: bool = False
) -> Outcomes:
    """Elect leaders for the given partitions, or for all partitions if the argument is None. ELECTION_NOT_NEEDED is
    reported only for partitions that were named.

    If `kind` is `UNCLEAN`, a replica that is not in sync may be elected, and the records that it lacks are lost.
    With `may_put_off`, a leader stays while its successor lacks records with acks=1; Apache Kafka ignores that.
    """

    def attempt(pending: Iterable[TopicPartition] | None) -> Outcomes:
        named = None
        if pending is not None:
            named = tuple(TopicPartitions(topic=name, partitions=indexes) for name, indexes in by_topic(pending))
        request = ElectLeadersRequest(
            election_type=kind, topic_partitions=named, timeout_ms=TIMEOUT_MS, may_put_off=may_put_off
        )
        response = client.controller().ask(request, timeout_s=WAIT_S)
        check(response.error_code, "the election")
        results = response.replica_election_results
        entries = {
            TopicPartition(topic.topic, entry.partition_id): entry
            for topic in results
            for entry in topic.partition_result
        }
        return Results(
            {at: error_of(entry.error_code, f"partition {at}", entry.error_message) for at, entry in entries.items()}
        )

    if places is None:
        return client.retry(lambda: attempt(None), retriable=ADMIN_RETRIABLE)
    return client.retry_each(sorted(places), attempt, retriable=ADMIN_RETRIABLE)
