"""These walkthroughs check the long work of a coordinator: loads, deletions, expiry and checkpoints.

The coordinator may handle only `SLICE` records at a time, and pauses for a millisecond after each slice. So the
duration of such work shows how many records it took, and requests can arrive in its midst.
"""

from typing import Final

from odradek.core.wire.commits import OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetFetchRequest
from odradek.core.wire.group_history import DescribeGroupHistoryRequest
from odradek.core.wire.groups import DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest
from odradek.core.wire.membership import HeartbeatRequest, SyncGroupRequest
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.requests import classic_leave
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections, errors_in
from odradek.sim.walkthroughs.groups.client import (
    CLASSIC_METRICS,
    GROUP,
    GROUP_DELETION,
    PARTITIONS,
    TOPIC,
    GroupClient,
    classic_join,
    consumer_heartbeat,
    descriptions,
    offsets_commit,
    offsets_fetch,
    streams_heartbeat,
    subscription,
)
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

SLICE: Final = 2
WIDE: Final = [("wide", index) for index in range(24)]
GROUPS: Final = [f"group{number}" for number in range(8)]
LOADING: Final = "COORDINATOR_LOAD_IN_PROGRESS"
CHECKPOINT_AFTER: Final = 20
"""The least number of records between two checkpoints."""
MIB: Final = 1 << 20


def _begin_load(client: GroupClient) -> int:
    """Kill and start the only node. Returns the time at which its coordinator is first seen to load."""
    (host,) = client.cluster.hosts.values()
    host.kill()
    client.sandbox.sleep(50)
    host.start()
    client.sandbox.require(client.sandbox.run_until(lambda: host.ready), "the node does not start")
    client.check(ListGroupsRequest(), LOADING)
    return client.sandbox.now_ms


def _require_slices(sandbox: Sandbox, what: str, began_ms: int, records: int) -> None:
    took_ms = sandbox.now_ms - began_ms
    sandbox.require(took_ms >= records // SLICE - 2, f"{what} of {records} records takes only {took_ms} ms")


def coordinator_works_in_slices(sandbox: Sandbox) -> None:
    """Loads, deletions and expiry pause between their slices. A group that is being loaded or deleted responds with
    COORDINATOR_LOAD_IN_PROGRESS. No offset of a deleted topic is shown, and none of its successor is lost."""
    client = GroupClient(
        sandbox, {"offsets.retention.check.interval.ms": 2000}, nodes=1, limits={"shard_work_per_step": SLICE}
    )
    client.create_topic("wide", len(WIDE))
    client.check(consumer_heartbeat(GROUP))
    kept = {PARTITIONS[0]: 1}
    at_start = kept | dict.fromkeys(WIDE, 0)

    def commit_everywhere() -> None:
        for group in GROUPS:
            client.check(offsets_commit(group, [*kept, *WIDE]))

    commit_everywhere()
    _begin_load(client)
    requests = [
        classic_join(GROUP),
        SyncGroupRequest(group_id=GROUP),
        HeartbeatRequest(group_id=GROUP),
        classic_leave(GROUP, "m"),
        consumer_heartbeat(GROUP),
        streams_heartbeat(GROUP),
        *descriptions(GROUP),
        DescribeGroupHistoryRequest(group_id=GROUP),
        GROUP_DELETION,
        offsets_commit(GROUP, PARTITIONS),
        offsets_fetch(GROUP),
        filled(OffsetDeleteRequest, 0, group_id=GROUP, name=TOPIC),
    ]
    for request in requests:
        client.check(request, LOADING)
    for version, topics in ((1, 1), (2, 0)):
        response = client.check(filled(OffsetFetchRequest, version, group_id=GROUP, name=TOPIC), LOADING, version)
        sandbox.expect(f"the topics in a failed OffsetFetch {version}", len(response.topics), topics)

    for moment in ("during a load", "before a commit", "before a crash"):
        client.succeed(DeleteTopicsRequest(topics=(DeleteTopicState(name="wide"),), timeout_ms=5000))
        if moment == "before a crash":
            _begin_load(client)
            client.groups()
        client.create_topic("wide", len(WIDE))
        client.groups()
        client.check(offsets_commit(GROUPS[0], WIDE[:1], 9))
        for _ in range(2):
            sandbox.expect(
                f"the offsets after a topic was deleted {moment}",
                [client.offsets(group) for group in GROUPS],
                [at_start | {WIDE[0]: 9}] + [at_start] * 7,
            )
            sandbox.sleep(MARGIN_MS)
        # A group stores only the first of its offsets in the successor, until it commits there.
        stored = len(at_start) + (len(kept) + 1) * (len(GROUPS) - 1)
        sandbox.expect("the number of stored offsets", client.cluster.metric(f"{CLASSIC_METRICS}numoffsets"), stored)
        commit_everywhere()
    dropped = [
        fields["offsets"].count(":")
        for fields in client.cluster.logged("committed offsets dropped")
        if fields["group"] != GROUPS[0]
    ]
    sandbox.require(0 < max(dropped, default=0) <= SLICE, f"the offsets of a topic are dropped in slices of {dropped}")
    _check_deletion(client)
    _check_expiry(client)


def _check_deletion(client: GroupClient) -> None:
    sandbox = client.sandbox
    began_ms = sandbox.now_ms
    client.check(DescribeGroupsRequest(groups=tuple(GROUPS)))
    sandbox.require(sandbox.now_ms - began_ms >= len(GROUPS) - 2, "large groups are described without a pause")
    operator = Connections(client.cluster, "operator")
    operator.send(DeleteGroupsRequest(groups_names=(GROUPS[0],)), GROUP_COORDINATOR)
    began_ms = sandbox.now_ms
    sandbox.sleep(2)
    for request in (offsets_commit(GROUPS[0], WIDE), classic_join(GROUPS[0]), consumer_heartbeat(GROUPS[0])):
        client.check(request, LOADING)
    sandbox.expect("the error of DeleteGroups", errors_in(operator.receive()), "")
    _require_slices(sandbox, "the deletion", began_ms, len(WIDE))
    sandbox.expect("the offsets of a deleted group", client.offsets(GROUPS[0]), {})


def _check_expiry(client: GroupClient) -> None:
    """Commit offsets with a retention of their own, which OffsetCommit has up to version 4."""
    sandbox = client.sandbox
    client.check(DeleteGroupsRequest(groups_names=tuple(GROUPS[1:])))
    for group, retention_ms in (("brief", 0), ("longer", 3000), ("unreadable", 0), ("rebalancing", 0)):
        request = offsets_commit(group, WIDE)
        request.retention_time_ms = retention_ms
        if group in ("unreadable", "rebalancing"):
            joined = client.start_classic(
                classic_join(group, {"range": b"" if group == "unreadable" else subscription(["wide"])})
            )
            request.member_id = joined.member_id
            request.generation_id_or_member_epoch = joined.generation_id
        client.check(request, version=4)
    client.check(classic_join("rebalancing", member_id=joined.member_id))
    for remaining in ([GROUP, "longer"], [GROUP]):
        sandbox.sleep(2800)
        sandbox.expect(
            "the groups whose offsets have not expired",
            sorted(client.groups()),
            [*remaining, "rebalancing", "unreadable"],
        )
    sizes = [fields["records"] for fields in client.cluster.logged("offsets expired")]
    sandbox.require(sum(sizes) == 2 * len(WIDE) and max(sizes) <= SLICE, f"offsets expire in slices of {sizes}")


def checkpoints_keep_loads_short(sandbox: Sandbox) -> None:
    """A coordinator writes a checkpoint when its log has grown by a minimum and by twice its live records, or half of
    them were deleted. A load begins at the last checkpoint. Without compaction, old segments are deleted."""
    settings = {"log.cleaner.enable": "false", "offsets.topic.segment.bytes": MIB, "offset.metadata.max.bytes": 32_000}
    client = GroupClient(
        sandbox, settings, nodes=1, limits={"shard_history_min": CHECKPOINT_AFTER, "shard_work_per_step": SLICE}
    )
    client.create_topic("wide", len(WIDE))

    def checkpoints() -> int:
        sandbox.sleep(100)
        return len(client.cluster.logged("shard log restated"))

    for live in (WIDE[:2], WIDE):
        client.check(offsets_commit(GROUP, live))
        for _ in range(2):
            before = checkpoints()
            commits = 0
            while checkpoints() == before and commits < 100:
                client.check(offsets_commit(GROUP, WIDE[:2]))
                commits += 2
            due = max(CHECKPOINT_AFTER, 2 * len(live))
            # Bytes count as growth too, and so do the checkpoint and the headers of batches.
            sandbox.require(
                0.6 * due <= commits <= due, f"{len(live)} offsets get a checkpoint after {commits} commits"
            )
    written = [record for record in client.read(GROUP_COORDINATOR) if b"odradek.checkpoint" in dict(record.headers)]
    sandbox.expect("the values of the checkpoints", [record.value for record in written], [None] * checkpoints())

    began_ms = _begin_load(client)
    sandbox.eventually(
        "the error of ListGroups", lambda: errors_in(client.call(ListGroupsRequest())), "", 3 * len(WIDE)
    )
    _require_slices(sandbox, "the load", began_ms, len(WIDE))
    client.check(offsets_commit(GROUP, WIDE))
    sandbox.expect("the checkpoints after a load and a few commits", checkpoints(), len(written))
    deleted = tuple(OffsetDeleteRequestPartition(partition_index=index) for index in range(len(WIDE) // 2 + 2))
    client.check(filled(OffsetDeleteRequest, 0, group_id=GROUP, name="wide", partitions=deleted))
    sandbox.expect("the checkpoints after most offsets were deleted", checkpoints(), len(written) + 1)

    for offset in range(36):
        client.check(offsets_commit("large", PARTITIONS, offset, "x" * 32_000))
        sandbox.sleep(20)
        if offset == 15:
            sandbox.expect("the start of a log of less than 4 MiB", client.span(GROUP_COORDINATOR)[0], 0)
    sandbox.require(client.span(GROUP_COORDINATOR)[0] > 0, "no segment of a log of more than 5 MiB is deleted")
    before_crash = client.snapshot()
    client.cluster.crash()
    sandbox.expect("the groups after a restart", client.snapshot(), before_crash)
