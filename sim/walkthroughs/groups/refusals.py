"""These walkthroughs send requests that a group coordinator must reject, and the nearest ones that it must accept."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.security.acl import Operation
from odradek.core.wire.commits import OffsetDeleteRequest
from odradek.core.wire.consumer_groups import ConsumerGroupHeartbeatRequestTopicPartitions
from odradek.core.wire.groups import DescribeGroupsRequest, ListedGroup, ListGroupsRequest
from odradek.core.wire.membership import HeartbeatRequest, LeaveGroupRequest, SyncGroupRequest
from odradek.core.wire.streams import (
    StreamsGroupHeartbeatRequestSubtopology,
    StreamsGroupHeartbeatRequestTaskIds,
    StreamsGroupHeartbeatRequestTopology,
)
from odradek.sim.clients.contents import filled
from odradek.sim.clients.malformed import MALFORMED, STREAMS, first_heartbeat, topology
from odradek.sim.clients.scripted.members import LEAVES
from odradek.sim.clients.scripted.requests import classic_leave, classic_sync, offset_commit
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections
from odradek.sim.walkthroughs.groups.classic_model import SUBSCRIPTIONS
from odradek.sim.walkthroughs.groups.client import (
    CLASSIC_METRICS,
    COORDINATOR_METRICS,
    GROUP,
    GROUP_DELETION,
    PARTITIONS,
    TOPIC,
    GroupClient,
    classic_join,
    consumer_heartbeat,
    descriptions,
    streams_heartbeat,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

METADATA_BYTES_MAX: Final = 120_000
PARTITIONS_MAX: Final = 40
ID_BYTES_MAX: Final = 32_767
NOT_REQUESTED: Final = -(2**31)
"""The authorized operations of a description that lacks them."""
GROUP_OPERATIONS: Final = sum(
    1 << operation
    for operation in (
        Operation.READ,
        Operation.DELETE,
        Operation.DESCRIBE,
        Operation.DESCRIBE_CONFIGS,
        Operation.ALTER_CONFIGS,
    )
)


def _at_bounds(excess: int) -> list[tuple[Any, str]]:
    """Return requests that exceed one bound each by `excess`, with the error for a positive excess."""
    part = StreamsGroupHeartbeatRequestSubtopology(subtopology_id="x" * (255 + excess), source_topics=(TOPIC,))
    owned = ConsumerGroupHeartbeatRequestTopicPartitions(partitions=tuple(range(PARTITIONS_MAX + excess)))
    names = tuple(map(str, range(20_000 + excess)))
    tasks = StreamsGroupHeartbeatRequestTaskIds(subtopology_id="0", partitions=(0,) * (20_000 + excess))
    return [
        (classic_join("short", session_timeout_ms=6000 - excess), "INVALID_SESSION_TIMEOUT"),
        (classic_join("long", session_timeout_ms=1_800_000 + excess), "INVALID_SESSION_TIMEOUT"),
        (classic_join("large", {"x": bytes(METADATA_BYTES_MAX - 1 + excess)}), "MESSAGE_TOO_LARGE"),
        (consumer_heartbeat("many names", subscribed_topic_names=names), "INVALID_REQUEST"),
        (
            consumer_heartbeat(
                "long names", subscribed_topic_names=("x" * (METADATA_BYTES_MAX // 4),) * 4 + ("y",) * excess
            ),
            "INVALID_REQUEST",
        ),
        (consumer_heartbeat("consumer", member_epoch=2, topic_partitions=(owned,)), "INVALID_REQUEST"),
        (streams_heartbeat("streams", member_epoch=LEAVES, active_tasks=(tasks,)), "INVALID_REQUEST"),
        (
            streams_heartbeat("many topics", topology=topology(*["absent"] * (9999 + excess))),
            "STREAMS_INVALID_TOPOLOGY",
        ),
        (
            streams_heartbeat("long part", topology=StreamsGroupHeartbeatRequestTopology(subtopologies=(part,))),
            "STREAMS_INVALID_TOPOLOGY",
        ),
        (
            streams_heartbeat("epoch", topology=StreamsGroupHeartbeatRequestTopology(epoch=-excess)),
            "STREAMS_INVALID_TOPOLOGY_EPOCH",
        ),
    ]


def _check_missing_groups(client: GroupClient) -> None:
    for group, error in (("", "INVALID_GROUP_ID"), ("absent", "UNKNOWN_MEMBER_ID")):
        for request in (
            classic_join(group, member_id="m"),
            SyncGroupRequest(group_id=group),
            HeartbeatRequest(group_id=group),
        ):
            client.check(request, error)
        client.check(LeaveGroupRequest(group_id=group), error, 2)
        members = client.check(classic_leave(group, "m"), error, 3).members
        client.sandbox.expect(f"the number of members that leave the group {group!r}", len(members), int(bool(group)))
    for group, error in (("", "INVALID_GROUP_ID"), ("absent", "GROUP_ID_NOT_FOUND")):
        for request in (filled(OffsetDeleteRequest, 0, group_id=group, name=TOPIC), *descriptions(group)[1:]):
            client.check(request, error)
    for heartbeat in (consumer_heartbeat, streams_heartbeat):
        client.check(heartbeat("absent", member_epoch=1), "GROUP_ID_NOT_FOUND")
    for version, error in ((8, "ILLEGAL_GENERATION"), (9, "GROUP_ID_NOT_FOUND")):
        client.check(offset_commit("absent", PARTITIONS[0], 1, "m", 0), error, version)
    for request in descriptions():
        client.sandbox.expect("the description of no groups", client.check(request).groups, ())


def invalid_group_requests_leave_no_trace(sandbox: Sandbox) -> None:
    """A request that is malformed, exceeds a bound, names no group or needs a disabled protocol gets its error, and
    changes neither the log nor the memory of the coordinator. A request that only reaches a bound is accepted."""
    client = GroupClient(
        sandbox, nodes=1, limits={"group_metadata_bytes_max": METADATA_BYTES_MAX, "partitions_max": PARTITIONS_MAX}
    )
    client.check(consumer_heartbeat("consumer"))
    client.check(streams_heartbeat("streams"))
    joined = client.check(classic_join("classic"))
    before = [client.offset(GROUP_COORDINATOR), client.memory_bytes(), *client.snapshot()]

    for kind, fields, code in MALFORMED:
        for group in ("absent", "streams" if kind is STREAMS else "consumer"):
            client.check(first_heartbeat(kind, group, fields), code.name)
    for request, error in _at_bounds(1):
        client.check(request, error)
    _check_missing_groups(client)
    client.check(classic_sync("classic", joined, bytes(METADATA_BYTES_MAX + 1)), "MESSAGE_TOO_LARGE")
    client.check(
        consumer_heartbeat("consumer", member_epoch=2, subscribed_topic_regex="("), "INVALID_REGULAR_EXPRESSION"
    )
    client.check(consumer_heartbeat("consumer", member_epoch=2, member_id=""), "INVALID_REQUEST", 0)
    client.check(consumer_heartbeat("consumer", member_id=" "), "INVALID_REQUEST", 0)
    for part, number in (("0", -1), ("0", len(PARTITIONS)), ("unknown", 0)):
        tasks = (StreamsGroupHeartbeatRequestTaskIds(subtopology_id=part, partitions=(number,)),)
        client.check(streams_heartbeat("streams", member_epoch=2, active_tasks=tasks), "INVALID_REQUEST")
    sandbox.expect(
        "the log end, the memory and the groups",
        [client.offset(GROUP_COORDINATOR), client.memory_bytes(), *client.snapshot()],
        before,
    )

    for request, _ in _at_bounds(0):
        client.check(request)
    client.check(consumer_heartbeat("long id", member_id="m" * ID_BYTES_MAX))
    client.check(consumer_heartbeat("many names", member_id="another"), "GROUP_MAX_SIZE_REACHED")
    client.check(consumer_heartbeat("many names", member_epoch=LEAVES))
    client.check(classic_sync("classic", joined, bytes(METADATA_BYTES_MAX)))
    _check_classic_members(client)
    _check_delayed_heartbeats(client)
    client.cluster.restart(settings={"group.coordinator.rebalance.protocols": "classic"})
    for request in (consumer_heartbeat(GROUP), streams_heartbeat(GROUP), *descriptions(GROUP)[1:]):
        client.check(request, "UNSUPPORTED_VERSION")


def _check_classic_members(client: GroupClient) -> None:
    """A subscription that cannot be read may name any topic. A pending member id is no member, and cannot be static."""
    for number, (metadata, topics) in enumerate(SUBSCRIPTIONS.items()):
        group = f"subscriber{number}"
        first = client.start_classic(classic_join(group, {"range": metadata}, group_instance_id="i"), version=9)
        may_read = topics is None or TOPIC in topics
        client.check(
            filled(OffsetDeleteRequest, 0, group_id=group, name=TOPIC), "GROUP_SUBSCRIBED_TO_TOPIC" if may_read else ""
        )
        successor = client.check(classic_join(group, group_instance_id="i"), version=9)
        client.sandbox.expect(
            f"the rebalances for the successor of {metadata!r}",
            successor.generation_id - first.generation_id,
            int(not may_read),
        )
    member_id = client.check(classic_join("pending"), "MEMBER_ID_REQUIRED", 4).member_id
    client.check(classic_join("pending", member_id=member_id, group_instance_id="i"), "INVALID_REQUEST", 9)
    client.check(offset_commit("pending", PARTITIONS[0], 1, member_id, 0), "UNKNOWN_MEMBER_ID")


def _check_delayed_heartbeats(client: GroupClient) -> None:
    """A heartbeat is dropped if its member has used a newer connection. Members without an id are not one member."""
    for request in (consumer_heartbeat("consumer"), streams_heartbeat("streams")):
        older, newer = Connections(client.cluster), Connections(client.cluster)
        ids = {
            sender.succeed(consumer_heartbeat("unnamed", member_id=""), GROUP_COORDINATOR, 0).member_id
            for sender in (older, newer, older)
        }
        client.sandbox.expect("the number of ids that three members get", len(ids), 3)
        newer.succeed(request, GROUP_COORDINATOR)
        older.dropped(request, GROUP_COORDINATOR)


JOINS: Final[dict[str, Callable[..., Any]]] = {
    "classic": partial(classic_join, protocol_type="connect"),
    "consumer": consumer_heartbeat,
    "streams": streams_heartbeat,
}
"""For each type of group, the request with which a member joins. This classic member cannot change its protocol."""


def groups_keep_their_types(sandbox: Sandbox) -> None:
    """A group with members rejects the requests of other types of group. An empty group takes the type of its next
    member, and keeps its offsets and its history. Descriptions, filtered lists and metrics show the current type."""
    client = GroupClient(sandbox, nodes=1)
    client.commit(GROUP, PARTITIONS[0], 7)
    first, second, third = sandbox.rng.sample(list(JOINS), 3)
    previous = "classic"
    for kind in (first, second, third, first, third, second, first):
        for request in (classic_join(GROUP, {}), classic_join(GROUP, protocol_type="")):
            client.check(request, "INCONSISTENT_GROUP_PROTOCOL")
        client.check(classic_join(GROUP, member_id="stranger"), "UNKNOWN_MEMBER_ID")
        sandbox.expect("the groups", client.groups(), {GROUP: f"{previous} Empty"})
        member = (client.start_classic if kind == "classic" else client.check)(JOINS[kind](GROUP))
        conversions = [fields for _, text, fields in client.history()["events"] if text == "group converted"]
        sandbox.expect(
            "the last conversion", conversions[-1:], [{"old": previous, "new": kind}] if kind != previous else []
        )
        client.cluster.maybe_crash()
        sandbox.expect("the offset", client.committed(GROUP, PARTITIONS[0]), 7)
        _check_views(client, kind)
        for other in [name for name in JOINS if name != kind]:
            client.check(
                JOINS[other](GROUP), "INCONSISTENT_GROUP_PROTOCOL" if other == "classic" else "GROUP_ID_NOT_FOUND"
            )
            if other == "classic":
                client.check(HeartbeatRequest(group_id=GROUP, member_id=member.member_id), "UNKNOWN_MEMBER_ID")
            else:
                client.check(JOINS[other](GROUP, member_epoch=1), "UNKNOWN_MEMBER_ID")
                client.check(JOINS[other](GROUP, member_epoch=LEAVES), "GROUP_ID_NOT_FOUND")
        deletion = filled(OffsetDeleteRequest, 0, group_id=GROUP, name=TOPIC, partition_index=1)
        client.check(deletion, "NON_EMPTY_GROUP" if kind == "classic" else "GROUP_SUBSCRIBED_TO_TOPIC")
        client.check(GROUP_DELETION, "NON_EMPTY_GROUP")
        client.check(
            classic_leave(GROUP, member.member_id) if kind == "classic" else JOINS[kind](GROUP, member_epoch=LEAVES)
        )
        client.check(deletion)
        previous = kind
    client.check(classic_join("pending"), "MEMBER_ID_REQUIRED", 4)
    client.delete_all_groups()


def _check_views(client: GroupClient, kind: str) -> None:
    """Check what the reading APIs and the metrics show of the only group, which is stable."""
    expect = client.sandbox.expect
    for with_operations in (False, True):
        for api, request in zip(
            JOINS, descriptions(GROUP, "absent", GROUP, include_authorized_operations=with_operations), strict=True
        ):
            found = (0, None, GROUP_OPERATIONS if with_operations else NOT_REQUESTED)
            other, absent = (
                (ErrorCode.GROUP_ID_NOT_FOUND, f"Group {text}.", NOT_REQUESTED)
                for text in (f"{GROUP} is not a {api} group", "absent not found")
            )
            actual = [
                (group.error_code, group.error_message, group.authorized_operations)
                for group in client.call(request).groups
            ]
            expect(
                f"the description of a {kind} group as a {api} group", actual, [found if api == kind else other, absent]
            )
    state = client.check(DescribeGroupsRequest(groups=(GROUP,)), version=5).groups[0].group_state
    expect("the state in DescribeGroups 5", state, "Stable" if kind == "classic" else "Dead")
    entry = ListedGroup(
        group_id=GROUP, protocol_type="connect" if kind == "classic" else kind, group_state="Stable", group_type=kind
    )
    for states in ((), ("STABLE", "Dead"), ("Empty",)):
        for types in ((), (kind.title(),), ("share",)):
            listed = client.check(ListGroupsRequest(states_filter=states, types_filter=types)).groups
            expect(
                f"the groups with {states} and {types}",
                listed,
                () if "Empty" in states or "share" in types else (entry,),
            )
    metrics = client.cluster.metrics()
    counts = [metrics.value(f"{CLASSIC_METRICS}numgroups")]
    counts += [
        metrics.value(f"{COORDINATOR_METRICS}{name}_group_count", state="stable") or 0
        for name in ("consumer", "streams")
    ]
    expect("the numbers of classic, consumer and streams groups", counts, [int(name == kind) for name in JOINS])
