"""This module has the controller's rules for RestoreTopics, which takes a topic out of the trash.

A restored topic keeps its id, so each broker finds its log where it was, and tiered storage finds its objects. What is
left to decide is an election for each partition. The request carries what the running brokers have in their trash:

1. A replica that was in the ISR or the ELR at the deletion has all committed records. The best such copy leads, or a
   copy that extends it.
2. Otherwise, if such a replica is down, the partition waits for it, as any partition would.
3. Otherwise the best remaining copy leads. That is an unclean election, and the response reports what is missing.

Invariant: the epochs of a restored partition are higher than any that it has had, so that no replica or client takes it
for the partition from before the deletion.
"""

from collections.abc import Mapping
from typing import Final

from odradek.core.controller.state.image import NO_LEADER, DeletedTopic, PartitionImage
from odradek.core.controller.state.log_ends import LogEnd
from odradek.core.controller.state.mirror_records import MirrorRecord
from odradek.core.controller.state.names import INTERNAL_TOPICS
from odradek.core.controller.state.view import Decision, View
from odradek.core.controller.topics import topics
from odradek.core.controller.topics.replication import default_factor
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.partition.tier import Tier
from odradek.core.types import NodeId
from odradek.core.wire.mirrors import MIRRORING, PROMOTING
from odradek.core.wire.trash import (
    PartitionCopy,
    RestorableTopic,
    RestoredPartition,
    RestoredTopic,
    RestoreTopicsRequest,
    RestoreTopicsResponse,
)

Reports = Mapping[NodeId, Mapping[int, PartitionCopy]]
"""For each live broker that has reported, its copies by the number of their partition."""

FORGOTTEN: Final = -1
"""The time of deletion of a topic that was not deleted, and that the metadata has forgotten."""

FORGOTTEN_SETTINGS: Final = {"retention.bytes": "-1", "retention.ms": "-1", "cleanup.policy": "delete"}
"""The settings of a topic whose own settings are lost. With them the cluster deletes none of its records."""

FORGOTTEN_EPOCHS: Final = 100_000
"""How many leader epochs a forgotten partition skips, because a broker that is down may know later ones."""

REPORTED_EPOCH_MAX: Final = 2**30
RESERVED_IDS: Final = 100
"""Topic ids below this number have special meanings, such as the metadata log."""


def restore(view: View, request: RestoreTopicsRequest) -> Decision[RestoreTopicsResponse]:
    """Decide RestoreTopics v0. Raises `Refused`."""
    if not request.topics:
        return Decision((), RestoreTopicsResponse())
    if len(request.topics) > 1:
        raise Refused(ErrorCode.INVALID_REQUEST, "A request can restore only one topic.")
    (wanted,) = request.topics
    reports = _reports(view, wanted)
    topic = view.image.trash.get(bytes(wanted.deleted_id)) or _forgotten_topic(view, wanted, reports)
    if topic.deleted_at != wanted.deleted_ms:
        raise Refused(ErrorCode.INVALID_REQUEST, "The topic was deleted again since the brokers reported their copies.")
    _check(view, topic, wanted.name)

    live = frozenset(view.image.live_brokers())
    elections = [_elect(topic, number, reports, live) for number in range(len(topic.partitions))]
    restored = topic._replace(name=wanted.name, partitions=tuple(state for state, _ in elections))
    result = RestoredTopic(name=wanted.name, partitions=tuple(outcome for _, outcome in elections))
    return Decision(() if request.validate_only else tuple(restored.records()), RestoreTopicsResponse(topics=(result,)))


def _reports(view: View, wanted: RestorableTopic) -> Reports:
    """Return the reports that still hold. A broker that has restarted since its report may have lost its copies."""
    epochs = {node: view.image.brokers[node].epoch for node in view.image.live_brokers()}
    return {
        NodeId(broker.broker_id): {copy.partition_index: copy for copy in broker.copies}
        for broker in wanted.brokers
        if epochs.get(NodeId(broker.broker_id)) == broker.broker_epoch
    }


def _check(view: View, topic: DeletedTopic, name: str) -> None:
    if name in INTERNAL_TOPICS:
        raise Refused(ErrorCode.INVALID_REQUEST, f"{name} is the name of an internal topic.")
    states = [record.state for record in topic.mirror_records if isinstance(record, MirrorRecord)]
    if name != topic.name and (MIRRORING in states or PROMOTING in states):
        raise Refused(ErrorCode.INVALID_REQUEST, "A mirrored topic must keep the name that it has at its source.")
    topics.check_restored(view, name, topic)


def _forgotten_topic(view: View, wanted: RestorableTopic, reports: Reports) -> DeletedTopic:
    """Derive from its copies the metadata of a topic that a recovered quorum has forgotten."""
    topic_id = bytes(wanted.deleted_id)
    if topic_id in view.image.topics_by_id:
        raise Refused(ErrorCode.TOPIC_ALREADY_EXISTS, "The topic with this id exists.")
    copies = [copy for of_broker in reports.values() for copy in of_broker.values()]
    if wanted.deleted_ms != FORGOTTEN or not copies or int.from_bytes(topic_id, "big") < RESERVED_IDS:
        raise Refused(ErrorCode.UNKNOWN_TOPIC_ID, "The trash has no topic with this id.")
    for copy in copies:
        if not 0 <= copy.partition_index < view.limits.partitions_per_request or copy.last_epoch > REPORTED_EPOCH_MAX:
            raise Refused(
                ErrorCode.INVALID_REQUEST,
                f"Partition {copy.partition_index} or its epoch {copy.last_epoch} is invalid.",
            )
    count = 1 + max(copy.partition_index for copy in copies)
    epoch = max(0, *(copy.last_epoch for copy in copies)) + FORGOTTEN_EPOCHS
    holders = [[node for node in reports if number in reports[node]] for number in range(count)]
    factor = max(default_factor(view), *map(len, holders))
    # A broker that has not reported may have a copy. As a replica it compares that with the leader's when it returns.
    others = sorted(view.image.brokers, key=lambda node: (node in reports, node))
    replicas = [tuple(dict.fromkeys([*(nodes or list(reports)[:1]), *others]))[:factor] for nodes in holders]
    partitions = tuple(PartitionImage(nodes, (), NO_LEADER, epoch, epoch) for nodes in replicas)
    return DeletedTopic(wanted.name, topic_id, FORGOTTEN, partitions, FORGOTTEN_SETTINGS, {}, ())


def _elect(
    topic: DeletedTopic, number: int, reports: Reports, live: frozenset[NodeId]
) -> tuple[PartitionImage, RestoredPartition]:
    """Return the state in which a partition comes back, and what the response reports about it."""
    old = topic.partitions[number]
    copies = {node: reports[node][number] for node in old.replicas if number in reports.get(node, ())}
    without_copy = [node for node in old.replicas if node in reports and node not in copies]
    in_sync = [node for node in old.replicas if node in (*old.isr, *old.elr) and node not in without_copy]
    new = old._replace(
        leader_epoch=old.leader_epoch + 1,
        partition_epoch=old.partition_epoch + 1,
        catching_up=tuple(dict.fromkeys((*old.catching_up, *without_copy))),
        empty=(),
    )
    complete = [node for node in in_sync if node in copies]
    absent = [node for node in old.replicas if node not in reports]
    if not complete and (in_sync or (absent and not copies)):
        return _waiting(new, number, in_sync, absent, live)

    candidates = complete or list(copies)
    leader = _best(copies, candidates) if copies else without_copy[0]
    outcome = _outcome(number, leader, copies, bool(complete), topic.tiers.get(number))
    # The end of a copy includes appends that are not durable. So a replica that was out of sync must join by a fetch.
    equal = [node for node in copies if _end(copies[node]) == _end(copies[leader])]
    isr = tuple(node for node in equal if node in candidates or node == leader) or (leader,)
    if old.adding or old.removing:
        isr = (leader,)  # The change of the ISR that follows completes the reassignment.
    catching_up = tuple(node for node in new.catching_up if node not in isr)
    new = new._replace(leader=leader, isr=isr, elr=(), last_known_elr=(), recovering=False, catching_up=catching_up)
    if outcome.gap:
        new = new._replace(unclean_epoch=new.leader_epoch, last_leader_returned=False)
    return new, outcome


def _waiting(
    state: PartitionImage, number: int, in_sync: list[NodeId], absent: list[NodeId], live: frozenset[NodeId]
) -> tuple[PartitionImage, RestoredPartition]:
    """Leave a partition without a leader until a replica returns that was in sync or, if none was, any absent one."""
    awaited = in_sync or absent
    for node in awaited:
        if node in live:
            raise Refused(
                ErrorCode.REPLICA_NOT_AVAILABLE,
                f"Broker {node} may have the best copy of partition {number}, and has not reported it: try again.",
            )
    missing = f"the partition has no leader until broker {' or '.join(map(str, awaited))} returns with its copy"
    state = state._replace(leader=NO_LEADER, isr=(), elr=tuple(in_sync), last_known_elr=tuple(awaited))
    return state, RestoredPartition(partition_index=number, gap=missing)


def _end(copy: PartitionCopy) -> LogEnd:
    return LogEnd(copy.last_epoch, copy.end_offset)


def _best(copies: Mapping[NodeId, PartitionCopy], candidates: list[NodeId]) -> NodeId:
    """Return the candidate with the most recent log, or a replica whose log extends that one."""
    ends = {node: _end(copy) for node, copy in copies.items()}
    best = max(candidates, key=ends.__getitem__)
    return max((node for node in ends if ends[node].extends(ends[best])), key=ends.__getitem__, default=best)


def _outcome(
    number: int, leader: NodeId, copies: Mapping[NodeId, PartitionCopy], was_in_sync: bool, tier: Tier | None
) -> RestoredPartition:
    copy = copies.get(leader, PartitionCopy())
    first = copy.first_offset if tier is None else tier.start
    end = copy.end_offset if tier is None else max(copy.end_offset, tier.end)
    committed = max((other.high_watermark for other in copies.values()), default=0)
    missing = ""
    if end < committed:
        missing = f"offsets {end} to {committed - 1} were committed, and are missing"
    elif not copies:
        missing = f"no broker has an intact copy, so any records from offset {end} on are missing"
    elif not was_in_sync:
        missing = f"no copy is known to have been in sync, so records from offset {end} on may be missing"
    return RestoredPartition(partition_index=number, leader_id=leader, first_offset=first, end_offset=end, gap=missing)
