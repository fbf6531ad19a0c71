"""This module decides the elections that no fencing forces: ElectLeaders, the balancing of leaders between brokers, and
the replacement of a leader from which others cannot replicate.

It selects the partitions; `partitions` has the rules of an election.

Invariant: a replica is elected here only if it could have been elected when the last leader failed, except in unclean
elections that were requested (KIP-460).
"""

from collections.abc import Container, Mapping, Sequence

from odradek.core.controller.partitions.gate import has_more_records, holds_reassignment
from odradek.core.controller.partitions.moves import LeaderMove, pending
from odradek.core.controller.partitions.partitions import ElectionKind, PartitionChanges
from odradek.core.controller.state.gate_records import NO_EVIDENCE
from odradek.core.controller.state.image import NO_LEADER, Image, PartitionImage, TopicImage
from odradek.core.controller.state.view import Decision, View
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId, TopicPartition
from odradek.core.wire.placement import (
    ElectLeadersRequest,
    ElectLeadersResponse,
    PartitionResult,
    ReplicaElectionResult,
)

PREFERRED, UNCLEAN = 0, 1

Reporters = Mapping[NodeId, Sequence[NodeId]]
"""The stalled leaders, each with the brokers that report that they cannot replicate from it."""


PartitionName = tuple[str, int]
"""The name of a topic, and the number of one of its partitions."""


def _requested(image: Image, request: ElectLeadersRequest) -> list[tuple[str, Sequence[int]]]:
    if request.topic_partitions is None:
        return [(name, range(len(image.topics[name].partitions))) for name in sorted(image.topics)]
    return [(topic.topic, topic.partitions) for topic in request.topic_partitions]


def preferred_moves(image: Image, request: ElectLeadersRequest) -> list[LeaderMove]:
    """Return the changes of running leaders that an ElectLeaders request would make."""
    if request.election_type != PREFERRED:
        return []
    found: dict[LeaderMove, None] = {}
    for name, numbers in _requested(image, request):
        if name not in image.topics:
            continue
        for number in numbers:
            partition = TopicPartition(image.topics[name].topic_id, number)
            state = image.partition(partition)
            if state is not None and state.leader != state.replicas[0] and state.replicas[0] in state.isr:
                found[LeaderMove(partition, state.leader, state.replicas[0])] = None
    return list(found)


def elect(view: View, request: ElectLeadersRequest, moved: Container[TopicPartition]) -> Decision[ElectLeadersResponse]:
    """Decide ElectLeaders v0-2; see `Controller.elect_leaders`."""
    if request.election_type not in (PREFERRED, UNCLEAN):
        raise Refused(ErrorCode.INVALID_REQUEST, f"Unknown election type {request.election_type}")
    image = view.image
    changes = PartitionChanges(view)
    live = frozenset(image.live_brokers())
    topics = []
    for name, numbers in _requested(image, request):
        results = []
        for number in numbers:
            topic = image.topics.get(name)
            code, message = _elect_one(changes, topic, number, request.election_type, live, request.may_put_off)
            if code is ErrorCode.ELECTION_NOT_NEEDED and (image.topics[name].topic_id, number) in moved:
                code = ErrorCode.NONE
            if code is ErrorCode.ELECTION_NOT_NEEDED and request.topic_partitions is None:
                continue
            results.append(PartitionResult(partition_id=number, error_code=code, error_message=message))
        topics.append(ReplicaElectionResult(topic=name, partition_result=tuple(results)))
    records = changes.records()
    most = view.limits.partitions_per_request
    if len(records) > most:
        raise Refused(ErrorCode.POLICY_VIOLATION, f"{len(records)} elections at once are more than {most}.")
    return Decision(tuple(records), ElectLeadersResponse(replica_election_results=tuple(topics)))


def _elect_one(
    changes: PartitionChanges,
    topic: TopicImage | None,
    number: int,
    kind: int,
    live: frozenset[NodeId],
    may_put_off: bool,
) -> tuple[ErrorCode, str | None]:
    """Run the election for one partition of an ElectLeaders request, and return its error code and message. With
    `may_put_off`, a leader that has not handed over is not replaced."""
    if topic is None or not 0 <= number < len(topic.partitions):
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "No such partition"
    old = changes.partition(topic, number)
    if old.leader != NO_LEADER if kind == UNCLEAN else old.leader == old.replicas[0]:
        return ErrorCode.ELECTION_NOT_NEEDED, None
    if kind == PREFERRED and old.replicas[0] in old.isr:
        if may_put_off and old.leader != NO_LEADER:
            return ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, "The preferred replica has not caught up with the leader."
        is_elected = changes.elect(topic, number, old.replicas[0], live).leader == old.replicas[0]
        return ErrorCode.NONE if is_elected else ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, None
    changes.label(topic, number, "ElectUnclean" if kind == UNCLEAN else "Elect")
    new = changes.change(topic, number, old, live, ElectionKind.UNCLEAN if kind == UNCLEAN else ElectionKind.PREFERRED)
    if new.leader != old.leader:  # Kafka also reports success if the change has only completed a reassignment.
        return ErrorCode.NONE, None
    if kind == UNCLEAN:
        return ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE, None
    return ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, None


def balance(view: View, preferred: bool, first: PartitionName | None) -> Decision[PartitionName | None]:
    """Elect a leader for each partition from `first` on that has none. With `preferred`, also move leadership back to
    preferred replicas that are in the ISR. The reply names the partition at which the limit of one call was reached."""
    changes = PartitionChanges(view)
    live = frozenset(view.image.live_brokers())
    welcome = (
        live - view.impaired_brokers - view.stopping_brokers - view.withdrawn_brokers if preferred else frozenset()
    )
    tried = 0
    for topic, number, old in view.image.partitions():
        best = old.replicas[0]
        is_wanted = old.leader == NO_LEADER or (old.leader != best and best in welcome and best in old.isr)
        if not is_wanted or (first is not None and (topic.name, number) < first):
            continue
        partition = TopicPartition(topic.topic_id, number)
        if has_more_records(view.image.copy_evidence.get(partition, NO_EVIDENCE), old.leader, best):
            continue  # The preferred replica has a gap from a repair, and would hand over again.
        if old.leader != NO_LEADER and best in old.adding and holds_reassignment(view.image, partition, old):
            continue  # The preferred replica is new, and may be unable to read the old records.
        if tried == view.limits.elections_per_balance:
            return Decision(tuple(changes.records()), (topic.name, number))
        tried += 1
        if old.leader == NO_LEADER:
            changes.label(topic, number, "Elect")
            changes.change(topic, number, old, live)
        else:
            changes.request_hand_over(topic, number, best)
    return Decision(tuple(changes.records()), None)


def stalled_moves(image: Image, reporters: Reporters) -> list[LeaderMove]:
    """Return a move for each partition of a stalled leader that has a successor."""
    able = frozenset(image.live_brokers()).difference(reporters)
    return [
        LeaderMove(TopicPartition(topic.topic_id, number), state.leader, successor)
        for topic, number, state in image.partitions()
        if state.leader in reporters and (successor := _successor(state, reporters, able)) != NO_LEADER
    ]


def depose_stalled(reporters: Reporters, view: View, wanted: Sequence[LeaderMove]) -> Decision[list[NodeId]]:
    """Remove the stalled leaders that have not handed over from their ISRs. The reply lists these brokers."""
    changes = PartitionChanges(view)
    able = frozenset(view.image.live_brokers()).difference(reporters)
    deposed: dict[NodeId, None] = {}
    for topic, number, old, _ in pending(view.image, wanted):
        if old.leader in view.stalled_leaders and _successor(old, reporters, able) != NO_LEADER:
            changes.label(topic, number, "Depose")
            changes.remove_from_isr(topic, number, old.leader, able, has_kept_log=True)
            deposed[old.leader] = None
    return Decision(tuple(changes.records()), list(deposed))


def _successor(state: PartitionImage, reporters: Reporters, able: Container[NodeId]) -> NodeId:
    """Return a replica in `able` that has every committed record of a stalled leader, or -1.

    The successor is another member of the ISR. If the leader has already dropped all of them, and has committed nothing
    since, they are eligible leader replicas (KIP-966). The partition then has no leader until the logs are compared,
    which takes a round of heartbeats (see `comparison`). So it is given up only for a replica whose report shows that
    its heartbeats arrive.
    """
    in_sync = [node for node in state.isr if node != state.leader]
    complete = in_sync or [node for node in state.elr if node in reporters[state.leader]]
    return next((node for node in state.replicas if node in complete and node in able), NO_LEADER)
