"""The workload `namesakes` commits an offset, deletes its topic and creates another of the same name, again and again
during the faults.

`OffsetsBelongToTheirTopic`: the new topic has no offset of the deleted one, and an acknowledged offset stays while its
topic exists. The client reads offsets by the topic's name, as most clients do. It commits and deletes by the topic's
id, so that a late request cannot affect the next topic.

In every other round the topic also grows. `AddedPartitionsBeginAtZero`: the group then has offset 0 in the new
partition, whichever coordinator responds. In a plan that emulates Kafka, it has no offset there, and is
warned if it skips records (`late_reader.py`).

`ReadersRewind`: a group that had an offset in the deleted topic has the offset 0 in the new one. A position in the
deleted topic is never stored for the new one, if the commit has an old leader epoch, or comes from a member that has
not joined again. The heartbeats of such a member soon fail, even if it commits nothing. With `emulate.kafka`, the group
has no offset there.

`NamesakeBeginsAbove`: the new topic's leader epoch is above that of the deleted one, so that running consumers rewind.
With `emulate.kafka`, it is not.

If offsets are overdue after a minute, a last client waits for that long. `MarksExpire`: the group that was reading a
deleted topic then has no offset in a new one. `LargestFamilyGoesFirst`: the node keeps no more overdue groups than its
limit, and newer groups of one family do not push out a stopped application.
"""

from collections.abc import Generator
from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.coordinator.routing import shard_of
from odradek.core.features.groups.classic.joining import KNOWN_ID_SINCE
from odradek.core.types import MS, NO_EPOCH, NO_OFFSET, TopicId
from odradek.core.wire.membership import HeartbeatRequest, LeaveGroupRequest, MemberIdentity
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.admins import creation
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.offset_commits import SWEPT_MS
from odradek.sim.clients.scripted.members import ScriptedClassicMember
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.operating.acts import Operator
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.late_reader import LateReader
from odradek.sim.world import Violation

KIND: Final = "recreator"
GROUP: Final = "namesakes"
TOPIC: Final = TopicPlan(name="namesake", partitions=1, config={})
PARTITION: Final = (TOPIC.name, 0)
ADDED: Final = (TOPIC.name, 1)
NO_MEMBER: Final = messages.Membership(GROUP, "", -1)
ROUNDS: Final = 6
RULE: Final = "OffsetsBelongToTheirTopic"
EPOCH_RULE: Final = "NamesakeBeginsAbove"
CHECKED: Final = "offsets of recreated topics checked"
GROWTH_RULE: Final = "AddedPartitionsBeginAtZero"
GROWTH_CHECKED: Final = "offsets of added partitions checked"
REWIND_RULE: Final = "ReadersRewind"
REWIND_CHECKED: Final = "positions in deleted topics committed"
READERS: Final = "namesake-readers"
"""A group whose only member runs while the topic is recreated."""
OLD_POSITION: Final = 1_000
MINUTE_MS: Final = 60_000
WEEK_MINUTES: Final = 7 * 24 * 60
SESSION_MS: Final = 6_000
REJOIN_MS: Final = 5_000
"""How long an undisturbed cluster may take to make a member join again. The metadata must reach its coordinator."""
REJOIN_CHECKED: Final = "idle members of recreated topics made to join again"
RETENTION: Final = "offsets.retention.minutes"
OVERDUE_LIMIT: Final = "offsets.retention.overdue.groups"
OVERDUE_MAX: Final = 32
"""More than the families of groups in any run, so that each family keeps its newest group."""
STOPPED: Final = "stopped-application"
OVERDUE_CHECKED: Final = "overdue groups and expired marks checked"

BY_NAME: Final = 9
BY_ID: Final = 10
"""The versions of OffsetCommit and OffsetFetch that identify a topic by its name, and by its id."""

PROPAGATION_MS: Final = 100
"""How long a deletion or a creation waits until all brokers know of it. The client does not wait for one that hangs."""

REQUEST_MS: Final = 1_500


def fits(plan: Plan) -> bool:
    """The workload needs the newest feature level, and no loss of committed records."""
    return not (plan.beyond or {"operator", "upgrade"} & set(plan.workloads))


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the client. Let a node with a short retention of offsets keep some overdue groups, unless another client
    waits for its offsets to expire."""
    awaits_expiry = any(other.kind == "committer" and not other.options.get("keeps_overdue") for other in plan.clients)
    if RETENTION in plan.nodes[0].lives[0].config and not awaits_expiry:
        plan = configured(plan, {OVERDUE_LIMIT: str(OVERDUE_MAX)}, {})
    gap_ms = plan.safety_ms // ROUNDS // 2
    options = {"grows": 1, "is_late": 1, "heartbeats": 1}
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=ROUNDS, gap_ms=gap_ms, options=options)
    return attrs.evolve(plan, clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the clients."""
    run.programs[KIND] = partial(_recreate, operator=run.operator, may_expire=offsets_may_expire(run.plan))
    if run.plan.emulates_kafka:
        reader = LateReader(run.operator, TOPIC.name)
        run.watch.others.append(reader)
        run.final_programs["late-reader"] = reader.skip
    config = run.plan.nodes[0].lives[0].config
    keeps_overdue = config.get(RETENTION) == "1" and config.get(OVERDUE_LIMIT) == str(OVERDUE_MAX)
    # With a mirror, a second cluster would have to run for that minute too.
    if keeps_overdue and not run.plan.emulates_kafka and "mirror" not in run.plan.workloads:
        program = partial(_outlast_retention, operator=run.operator, lasting=run.plan.topics[0])
        run.last_programs.append(("overdue", program))


def offsets_may_expire(plan: Plan) -> bool:
    """Return whether committed offsets may expire in a run. The week that `transactions` sets ends only by a jump of
    the clock. Without the setting, nodes keep even overdue offsets."""
    minutes = plan.nodes[0].lives[0].config.get(RETENTION)
    return minutes is not None and (int(minutes) < WEEK_MINUTES or "wrong-clocks" in plan.workloads)


def _recreate(client: Client, operator: Operator, may_expire: bool) -> Program:
    offset = 0
    deleted_epoch = -1
    kept = NO_OFFSET
    member = None
    is_late = client.plan.options.get("is_late") and not client.cluster_emulates_kafka
    while True:
        topic_id = yield from _create(client, operator)
        if (epoch := _leader_epoch(operator, topic_id)) <= deleted_epoch and not client.cluster_emulates_kafka:
            raise Violation(EPOCH_RULE, f"the new topic {TOPIC.name} has epoch {epoch}, a deleted one {deleted_epoch}")
        if (inherited := (yield from _fetch(client, operator, topic_id))) > 0:
            raise Violation(RULE, f"the new topic {TOPIC.name} has the offset {inherited} of a deleted one")
        may_rewind = offset > 0 and not client.cluster_emulates_kafka
        must_rewind = may_rewind and kept != NO_OFFSET and not may_expire
        if (inherited == 0) not in (may_rewind, must_rewind):
            raise Violation(REWIND_RULE, f"the new topic has the offset {inherited}, and the deleted one had {kept}")
        if member is not None:
            if offset % 2:  # In the other rounds, the commit comes before the coordinator has acted by itself.
                yield from _heartbeat_until_refused(client, operator, member)
            yield from _commit_old_position(client, operator, topic_id, member, NO_EPOCH)
            leave = LeaveGroupRequest(group_id=READERS, members=(MemberIdentity(member_id=member.member),))
            yield from client.request(leave, REQUEST_MS, at=(yield from client.coordinator(READERS)))
        client.world.count(CHECKED)
        if not client.more() or client.final:
            return

        offset += 1
        is_acknowledged = yield from _commit(client, topic_id, offset)
        if offset % 2 == 0:  # In every other round, faults have time to strike before the offset is read back.
            yield client.gap()
        kept = yield from _fetch(client, operator, topic_id)
        if kept != offset and (kept > 0 or (is_acknowledged and not may_expire)):
            raise Violation(RULE, f"the offset {offset} was committed for {TOPIC.name}, but it has {kept}")
        if offset % 2 and is_acknowledged and client.plan.options.get("grows"):
            yield from _grow(client, operator, topic_id, may_expire)
            yield from _commit(client, topic_id, offset)  # This stores the offset of the added partition.
        if is_late and deleted_epoch > 0:  # Whether the epoch 0 counts depends on clocks, which a plan may move.
            yield from _commit_old_position(client, operator, topic_id, NO_MEMBER, deleted_epoch)
        joins = is_late and not may_expire and (offset % 2 == 0 or client.plan.options.get("heartbeats"))
        member = (yield from _join(client, topic_id)) if joins else None

        yield client.gap()
        while topic_id in operator.evidence.image.topics_by_id:
            deleted_epoch = _leader_epoch(operator, topic_id)
            yield from _delete(client, topic_id)


def _outlast_retention(client: Client, operator: Operator, lasting: TopicPlan) -> Program:
    """Leave a mark of the deleted topic and too many groups behind, and look at them when they are overdue."""
    topic_id = yield from _create(client, operator)
    yield from _commit(client, topic_id, 1)
    while topic_id in operator.evidence.image.topics_by_id:
        yield from _delete(client, topic_id)
    lasting_id = operator.evidence.image.topics[lasting.name].topic_id
    committed = []
    for group in (STOPPED, *[f"job-{number}" for number in range(OVERDUE_MAX + 1)]):
        if (yield from _commit(client, lasting_id, 0, messages.Membership(group, "", -1))):
            committed.append(group)
    for ms in (MINUTE_MS // 2, MINUTE_MS // 2, SWEPT_MS):
        client.advances += 1  # The run gives up on a last client that does nothing for a minute.
        yield Sleep(ms)

    kept = []
    for group in committed:
        if (yield from _fetch(client, operator, lasting_id, (lasting.name, 0), group)) != NO_OFFSET:
            kept.append(group)
    if len(kept) > OVERDUE_MAX or (STOPPED in committed and STOPPED not in kept):
        raise Violation("LargestFamilyGoesFirst", f"of the overdue groups {committed}, these have offsets: {kept}")
    if TOPIC.name not in operator.evidence.image.topics:  # Otherwise a delayed request has created it meanwhile.
        if (yield from _fetch(client, operator, (yield from _create(client, operator)))) != NO_OFFSET:
            raise Violation("MarksExpire", f"{GROUP} has an offset in {TOPIC.name}, long after it has stopped reading")
        client.world.count(OVERDUE_CHECKED)


def _delete(client: Client, topic_id: TopicId) -> Program:
    topics = (DeleteTopicState(name=None, topic_id=topic_id),)
    yield from _send_to_any_node(client, DeleteTopicsRequest(topics=topics, timeout_ms=PROPAGATION_MS))


def _leader_epoch(operator: Operator, topic_id: TopicId) -> int:
    return operator.evidence.image.topics_by_id[topic_id].partitions[0].leader_epoch


def _create(client: Client, operator: Operator) -> Generator[ClientOperation, Any, TopicId]:
    """Create the topic, and return its id."""
    request = creation(client, TOPIC)
    request.timeout_ms = PROPAGATION_MS
    while TOPIC.name not in operator.evidence.image.topics:
        yield from _send_to_any_node(client, request)
    return operator.evidence.image.topics[TOPIC.name].topic_id


def _grow(client: Client, operator: Operator, topic_id: TopicId, may_expire: bool) -> Program:
    """Try once to add a partition, which the limits of a plan may forbid, and check the group's offset there."""
    request = topic_growth(TOPIC.name, 2)
    request.timeout_ms = PROPAGATION_MS
    yield from _send_to_any_node(client, request)
    if len(operator.evidence.image.topics_by_id[topic_id].partitions) == 1:
        return
    first = yield from _fetch(client, operator, topic_id, ADDED)
    promised = NO_OFFSET if client.cluster_emulates_kafka else 0
    if first != promised and not (first == NO_OFFSET and may_expire):
        raise Violation(GROWTH_RULE, f"{GROUP} has the offset {first} in the partition that was added to {TOPIC.name}")
    client.world.count(GROWTH_CHECKED)


def _join(client: Client, topic_id: TopicId) -> Generator[ClientOperation, Any, messages.Membership | None]:
    """Try once to become the member of `READERS`, and to commit an offset. Return None if that has failed."""
    member = ScriptedClassicMember(READERS, None, session_timeout_ms=SESSION_MS, rebalance_timeout_ms=REQUEST_MS)
    join = member.join_request({"range": consumer_protocol.subscription([TOPIC.name])})
    coordinator = yield from client.coordinator(READERS)
    joined = yield from client.request(join, SESSION_MS, KNOWN_ID_SINCE - 1, coordinator)
    if joined is None or joined.error_code:
        client.coordinators.pop(READERS, None)
        return None
    member.on_joined(joined)
    sync = member.sync_request({member.id: consumer_protocol.assignment([PARTITION])})
    synced = yield from client.request(client.with_protocol(sync), REQUEST_MS, at=coordinator)
    membership = messages.Membership(READERS, member.id, member.epoch)
    is_reading = synced is not None and not synced.error_code and (yield from _commit(client, topic_id, 1, membership))
    return membership if is_reading else None


def _heartbeat_until_refused(client: Client, operator: Operator, member: messages.Membership) -> Program:
    """Send heartbeats, as an idle consumer does, until the coordinator asks the member to join again."""
    world, began = client.world, client.world.now
    request = HeartbeatRequest(group_id=READERS, member_id=member.member, generation_id=member.generation)
    while True:
        coordinator = yield from client.coordinator(READERS)
        undisturbed_ns = world.now - max(began, world.disturbances.steady_since(operator.faults.hosts))
        response = yield from client.request(request, REQUEST_MS, at=coordinator)
        if response is None or response.error_code:
            world.count(REJOIN_CHECKED, response is not None and response.error_code not in RETRIABLE)
            return
        if undisturbed_ns > REJOIN_MS * MS:
            raise Violation(REWIND_RULE, f"the member of {READERS} keeps its position in the deleted {TOPIC.name}")
        client.coordinators.pop(READERS, None)  # A coordinator that is cut off may not know of the new topic.
        yield client.pause()


def _commit_old_position(
    client: Client, operator: Operator, topic_id: TopicId, sender: messages.Membership, leader_epoch: int
) -> Program:
    if not (yield from _commit(client, topic_id, OLD_POSITION, sender, leader_epoch)):
        return
    if (yield from _fetch(client, operator, topic_id, group=sender.group)) == OLD_POSITION:
        raise Violation(REWIND_RULE, f"{sender.group} has a position in a deleted topic as its offset in the new one")
    client.world.count(REWIND_CHECKED)


def _send_to_any_node(client: Client, request: Any) -> Program:
    node = client.rng.choice(client.nodes)
    if (yield from client.reached(node)):
        yield from client.request(request, REQUEST_MS, at=node)
    yield client.pause()


def _commit(
    client: Client,
    topic_id: TopicId,
    offset: int,
    sender: messages.Membership = NO_MEMBER,
    leader_epoch: int = NO_EPOCH,
) -> Generator[ClientOperation, Any, bool]:
    """Commit an offset, and return whether it was acknowledged. The limits of a plan may forbid another group."""
    request = messages.commit(sender, {PARTITION: offset})
    request.topics[0].name = ""
    request.topics[0].topic_id = topic_id
    request.topics[0].partitions[0].committed_leader_epoch = leader_epoch
    while True:
        response = yield from client.request(request, REQUEST_MS, BY_ID, (yield from client.coordinator(sender.group)))
        if response is not None and (code := response.topics[0].partitions[0].error_code) not in RETRIABLE:
            return not code
        client.coordinators.pop(sender.group, None)
        yield client.pause()


def _fetch(
    client: Client, operator: Operator, topic_id: TopicId, partition: NamedPartition = PARTITION, group: str = GROUP
) -> Generator[ClientOperation, Any, int]:
    """Return the committed offset. A response counts only if the coordinator or one of its in-sync replicas knew of the
    partition before the request, which one bad machine cannot prevent."""
    while True:
        coordinator = yield from client.coordinator(group)
        informed = _in_sync_replicas(operator, coordinator, group) & {
            host.name
            for host in operator.hosts
            if host.node is not None
            and (topic := host.node.broker.topics_by_id.get(topic_id)) is not None
            and partition[1] < len(topic.leaders)
        }
        request = messages.fetch_offsets(group, [partition])
        response = yield from client.request(request, REQUEST_MS, BY_NAME, coordinator)
        if response is not None and informed & _in_sync_replicas(operator, coordinator, group):
            code, offsets = messages.offsets_fetched(response)
            if not code and not offsets[partition][0]:
                return offsets[partition][1]
        client.coordinators.pop(group, None)
        yield client.pause()


def _in_sync_replicas(operator: Operator, coordinator: str, group: str) -> set[str]:
    """Return the names of the coordinator and of the in-sync replicas of the group's partition."""
    partitions = operator.evidence.image.topics[OFFSETS_TOPIC].partitions
    isr = partitions[shard_of(group, len(partitions))].isr
    return {coordinator, *(host.name for host in operator.hosts if host.plan.node_id in isr)}
