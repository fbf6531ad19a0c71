"""This walkthrough lets a coordinator load records that another broker has written, and logs that it cannot use."""

from typing import Final

from odradek.core.features.groups.stored.schema import (
    GroupMetadataKey,
    GroupMetadataValue,
    MemberMetadata,
    OffsetCommitKey,
    OffsetCommitValue,
)
from odradek.core.records.batch import scan
from odradek.core.records.build import Record, build
from odradek.core.wire.groups import DescribeGroupsRequest
from odradek.core.wire.structs import encode_versioned
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections
from odradek.sim.walkthroughs.groups.client import (
    GROUP,
    LONG_SESSIONS,
    PARTITIONS,
    TOPIC,
    GroupClient,
    classic_join,
    offsets_commit,
    offsets_fetch,
    subscription,
)
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk

Pair = tuple[bytes, bytes | None]
"""The key and the value of a record."""

LAST_GENERATION: Final = 2**31 - 1
SESSION_MS: Final = 6000
RELOAD_MS: Final = 500
"""The pause between two loads while the disk is full."""
OFFSET_KEY: Final = encode_versioned(OffsetCommitKey(group=GROUP, topic=TOPIC, partition=1), 1)
UNKNOWN_KEYS: Final = (b"\0\x63", b"\0\x63key", b"\0\3\0\1g and a further field")
"""Keys of a kind that does not exist yet, and of a known kind with an unknown layout."""


def _restart_with(client: GroupClient, pairs: list[Pair]) -> None:
    """Kill the only node, append one batch to the log of its coordinator, and start the node."""
    (host,) = client.cluster.hosts.values()
    leader = client.cluster.running[host.name].broker.leader_of(*GROUP_COORDINATOR)
    segment = leader.log.segments[-1].file
    host.kill()
    *_, (_, last) = scan(host.disk.read(segment, 0, 1 << 20) or b"")
    records = [Record(last.next_offset + index, client.sandbox.now_ms, *pair) for index, pair in enumerate(pairs)]
    damaged_disk(host).append(
        segment, bytes(build(records, base_offset=last.next_offset, leader_epoch=last.leader_epoch))
    )
    client.sandbox.sleep(50)
    host.start()
    client.sandbox.sleep(MARGIN_MS)


def _new_client(sandbox: Sandbox, name: str) -> GroupClient:
    settings = {
        **LONG_SESSIONS,
        "limits.foreign.group.records": 2,
        "group.max.size": 2,
        "offsets.retention.check.interval.ms": 100,
    }
    client = GroupClient(
        sandbox, settings, name=name, nodes=1, limits={"shard_history_min": 40, "shard_work_per_step": 3}
    )
    client.commit(GROUP, PARTITIONS[0], 1)
    return client


def _generation(group: str, member_ids: str) -> Pair:
    """Encode a classic group in version 0, which has no rebalance timeouts."""
    members = tuple(
        MemberMetadata(member_id=name, session_timeout=SESSION_MS, subscription=subscription([TOPIC]))
        for name in member_ids
    )
    value = GroupMetadataValue(
        protocol_type="consumer", generation=LAST_GENERATION, protocol="range", leader="a", members=members
    )
    return encode_versioned(GroupMetadataKey(group=group), 2), encode_versioned(value, 0)


def coordinator_loads_what_it_finds(sandbox: Sandbox) -> None:
    """A coordinator reads all versions of Kafka's records, and keeps those of unknown kinds in its checkpoints. It
    serves nothing from a log that it cannot read. While its disk is full, it pauses between its loads."""
    client = _new_client(sandbox, "known")
    _check_other_versions(client)
    _check_full_disk(client)
    unreadable: list[list[Pair]] = [
        [(b"\x63", b"")],
        [(OFFSET_KEY, b"\0\5" + encode_versioned(OffsetCommitValue(), 4)[2:])],
        [(key, b"") for key in UNKNOWN_KEYS],
    ]
    for name, pairs in zip(("short", "newer", "many"), unreadable, strict=True):
        client = _new_client(sandbox, name)
        _restart_with(client, pairs)
        sandbox.expect(f"the failed loads after {pairs}", len(client.cluster.logged("shard cannot be loaded")), 1)
        client.check(offsets_fetch(GROUP), "COORDINATOR_NOT_AVAILABLE")
        client.cluster.stop()


def _check_other_versions(client: GroupClient) -> None:
    sandbox = client.sandbox
    (node,) = client.cluster.running.values()
    value = OffsetCommitValue(offset=7, commit_timestamp=sandbox.now_ms, topic_id=node.broker.topics[TOPIC].id)
    offset = encode_versioned(value, 4)
    deleted, kept, replaced = sandbox.rng.sample(UNKNOWN_KEYS, 3)
    live: list[Pair] = [(OFFSET_KEY, offset), (kept, b"kept"), (replaced, b"new")]
    _restart_with(
        client,
        [
            (deleted, b"old"),
            (replaced, b"old"),
            (deleted, None),
            *live,
            _generation("full", "ab"),
            _generation("overfull", "abc"),
        ],
    )
    sandbox.expect("the loaded offsets", client.offsets(GROUP), {PARTITIONS[0]: 1, PARTITIONS[1]: 7})
    sandbox.expect(
        "the loaded groups",
        client.groups(),
        {GROUP: "classic Empty", "full": "classic Stable", "overfull": "classic PreparingRebalance"},
    )

    end = client.offset(GROUP_COORDINATOR)
    for _ in range(20):
        client.check(offsets_commit(GROUP, PARTITIONS[2:]))
    sandbox.sleep(50)
    copies = [
        (record.key, record.value)
        for record in client.read(GROUP_COORDINATOR, end)
        if record.key in (OFFSET_KEY, *UNKNOWN_KEYS)
    ]
    value.partition_count = len(PARTITIONS)  # The coordinator has added that when it loaded the offset.
    live[0] = (OFFSET_KEY, encode_versioned(value, 4))
    sandbox.expect("the records of the other broker in a checkpoint", sorted(copies), sorted(live))

    members = {name: Connections(client.cluster) for name in "ab"}
    for name, member in members.items():
        member.send(classic_join("overfull", member_id=name), GROUP_COORDINATOR)
    sandbox.sleep(10)
    client.check(classic_join("overfull", member_id="c"), "GROUP_MAX_SIZE_REACHED")
    sandbox.expect(
        "the members that are left", len(client.check(DescribeGroupsRequest(groups=("overfull",))).groups[0].members), 2
    )
    sandbox.expect(
        "the generations after the highest", [member.receive().generation_id for member in members.values()], [1, 1]
    )
    sandbox.sleep(SESSION_MS)
    sandbox.expect("the expired sessions of loaded members", len(client.cluster.logged("session expired")), 2)


def _check_full_disk(client: GroupClient) -> None:
    """Let an offset expire while the disk is full, so that each load is soon followed by a write that fails."""
    sandbox = client.sandbox
    (host,) = client.cluster.hosts.values()
    request = offsets_commit("brief", PARTITIONS[:1])
    request.retention_time_ms = 200
    client.check(request, version=4)
    before = client.offsets(GROUP)
    host.disk.capacity = 0
    client.check(offsets_commit(GROUP, PARTITIONS, 9), "COORDINATOR_NOT_AVAILABLE")
    sandbox.sleep(6 * RELOAD_MS)
    attempts = sum(fields["group"] == "brief" for fields in client.cluster.logged("committed offsets dropped"))
    sandbox.require(2 <= attempts <= 7, f"a coordinator with a full disk tries {attempts} writes in {6 * RELOAD_MS} ms")
    host.disk.capacity = host.capacity
    sandbox.sleep(3 * RELOAD_MS)
    sandbox.expect(
        "the offsets when the disk has space again", (client.offsets(GROUP), client.offsets("brief")), (before, {})
    )
