"""These walkthroughs try every kind of change to a group while its records cannot be written, or are not committed."""

from functools import partial
from itertools import count
from typing import Any, Final

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.records.batch import scan
from odradek.core.wire.commits import OffsetCommitRequest, OffsetDeleteRequest
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.core.wire.transactions import TxnOffsetCommitRequest
from odradek.sim.checkers import consumer_protocol
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.members import LEAVES, PAUSES
from odradek.sim.clients.scripted.requests import classic_heartbeat, classic_leave, classic_sync, offset_commit
from odradek.sim.walkthroughs.client import OFFSETS_BY_NAME, OpenTransaction
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, errors_in
from odradek.sim.walkthroughs.groups.client import (
    CLASSIC_METRICS,
    GROUP,
    LONG_MS,
    LONG_SESSIONS,
    PARTITIONS,
    TOPIC,
    GroupClient,
    classic_join,
    consumer_heartbeat,
    descriptions,
    offsets_commit,
    streams_heartbeat,
    subscription,
)
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

SESSION_MS: Final = 8000
SMALL_BATCH_BYTES: Final = 1024
COMMIT_TIMEOUT_MS: Final = 150
UNCOMMITTED_MAX: Final = 150


def _prepare_changes(client: GroupClient, suffix: str, session_ms: int) -> list[Any]:
    """Create groups whose ids end with `suffix`. Returns requests that each change one group, in a drawn order."""
    names = (f"{number}{suffix}" for number in count())
    changes: list[Any] = []
    for heartbeat, other in ((consumer_heartbeat, streams_heartbeat), (streams_heartbeat, consumer_heartbeat)):
        changes.append(heartbeat(next(names)))
        for fields in ({"member_id": "second"}, {"member_epoch": LEAVES}, {"member_epoch": PAUSES, "instance_id": "i"}):
            client.check(heartbeat(group := next(names), instance_id="i"))
            changes.append(heartbeat(group, **fields))
        deleted, converted = next(names), next(names)
        for group in (deleted, converted):
            client.check(heartbeat(group))
            client.check(heartbeat(group, member_epoch=LEAVES))
        changes += [DeleteGroupsRequest(groups_names=(deleted,)), other(converted)]

    client.start_classic(
        classic_join(group := next(names), session_timeout_ms=session_ms), consumer_protocol.assignment(PARTITIONS)
    )
    changes.append(consumer_heartbeat(group))
    client.check(consumer_heartbeat(group := next(names)))
    client.start_classic(classic_join(group, session_timeout_ms=session_ms))
    changes.append(consumer_heartbeat(group, member_epoch=LEAVES))
    joined = client.start_classic(classic_join(group := next(names)))
    client.check(classic_leave(group, joined.member_id))
    changes.append(DeleteGroupsRequest(groups_names=(group,)))

    new, replaced, reduced, deleted, consumed = (next(names) for _ in range(5))
    transaction = OpenTransaction(client, PARTITIONS[0])
    for group in (replaced, reduced, deleted):
        client.check(offsets_commit(group, PARTITIONS[:3]))
        transaction.commit_offset(group, PARTITIONS[0], 5)
    client.check(consumer_heartbeat(consumed))
    changes += [
        offsets_commit(new, PARTITIONS),
        offsets_commit(replaced, PARTITIONS, 2),
        offset_commit(consumed, PARTITIONS[0], 1, "m", 2),
    ]
    changes += [
        filled(OffsetDeleteRequest, 0, group_id=reduced, name=TOPIC),
        DeleteGroupsRequest(groups_names=(deleted,)),
    ]
    return client.sandbox.rng.sample(changes, len(changes))


def refused_records_change_no_group(sandbox: Sandbox) -> None:
    """If the log rejects the records of a request, the request fails, and the groups, their offsets, their memory and
    their sessions are as before. A classic group whose generation is not stored rebalances."""
    settings = {
        f"group.{kind}.{bound}session.timeout.ms": SESSION_MS
        for kind in ("consumer", "streams")
        for bound in ("", "min.")
    }
    client = GroupClient(sandbox, settings, nodes=1)
    suffix = "x" * SMALL_BATCH_BYTES  # With this in its key, no record fits into a small segment.
    changes = _prepare_changes(client, suffix, SESSION_MS)
    transaction = OpenTransaction(client, PARTITIONS[0])
    changes.append(
        txn_messages.commit(transaction.producer, messages.Membership(f"new{suffix}", "", -1), {PARTITIONS[0]: 1})
    )
    stable = client.start_classic(classic_join(f"stable{suffix}", session_timeout_ms=SESSION_MS))
    changes.append(offset_commit(f"stable{suffix}", PARTITIONS[0], 1, stable.member_id, stable.generation_id))
    before = [*client.snapshot(), client.memory_bytes()]

    def check_refused(requests: list[Any]) -> None:
        for request in requests:
            is_commit = isinstance(request, OffsetCommitRequest | TxnOffsetCommitRequest)
            client.check(request, "INVALID_COMMIT_OFFSET_SIZE" if is_commit else "UNKNOWN_SERVER_ERROR")
        sandbox.expect("the groups and their memory", [*client.snapshot(), client.memory_bytes()], before)

    client.configure(OFFSETS_TOPIC, {"segment.bytes": SMALL_BATCH_BYTES})
    check_refused(changes)
    client.cluster.restart(limits={"shard_work_per_step": 2})  # The deletion of a group now takes several batches.
    client.groups()
    check_refused(changes)
    joined = client.check(classic_join(suffix, session_timeout_ms=SESSION_MS))
    client.check(classic_sync(suffix, joined), "UNKNOWN_SERVER_ERROR")
    client.check(classic_heartbeat(suffix, joined), "REBALANCE_IN_PROGRESS")

    client.configure(OFFSETS_TOPIC, {"segment.bytes": 1 << 20})
    sandbox.sleep(2 * SESSION_MS + MARGIN_MS)  # A group that becomes classic restarts the sessions of its members.
    client.delete_all_groups()
    _refuse_tombstones_of_a_topic(client, suffix)


def _refuse_tombstones_of_a_topic(client: GroupClient, group: str) -> None:
    """The offsets of a deleted topic stay hidden while the log rejects their tombstones, and are deleted afterwards."""
    sandbox = client.sandbox
    client.check(offsets_commit(group, PARTITIONS))
    client.configure(OFFSETS_TOPIC, {"segment.bytes": SMALL_BATCH_BYTES})
    client.delete_topic(TOPIC)
    client.create_topic(TOPIC, len(PARTITIONS))
    sandbox.sleep(MARGIN_MS)
    client.check(offsets_commit(group, PARTITIONS[:1]), "INVALID_COMMIT_OFFSET_SIZE")
    sandbox.expect("the offsets for a new topic of the same name", client.offsets(group), dict.fromkeys(PARTITIONS, 0))
    client.configure(OFFSETS_TOPIC, {"segment.bytes": 1 << 20})
    stored = partial(client.cluster.metric, f"{CLASSIC_METRICS}numoffsets")
    sandbox.eventually("the number of stored offsets after the tombstones are accepted", stored, 1)


def group_records_fit_into_batches(sandbox: Sandbox) -> None:
    """A commit, a member or an assignment that exceeds `message.max.bytes` is rejected, and so is a conversion that
    does. Other changes are split into batches. A group whose id alone exceeds the limit can become empty and be
    deleted."""
    client = GroupClient(sandbox, {"message.max.bytes": SMALL_BATCH_BYTES}, nodes=1)
    large = "x" * SMALL_BATCH_BYTES
    for group, heartbeat in (("c" * 300, consumer_heartbeat), ("s" * 300, streams_heartbeat)):
        client.check(heartbeat(group, rack_id=large), "UNKNOWN_SERVER_ERROR")
        client.check(heartbeat(group))
        before = client.snapshot()
        for member_id in ("m", "second"):
            client.check(heartbeat(group, member_id=member_id, rack_id=large), "UNKNOWN_SERVER_ERROR")
        sandbox.expect("the groups after members that are too large", client.snapshot(), before)
        client.require_event("assignment too large to store", group)
        client.check(heartbeat(group, member_epoch=LEAVES))
        client.check(offsets_commit(group, PARTITIONS), "INVALID_COMMIT_OFFSET_SIZE")
        client.require_event("offset commit too large", group)

    group = "m" * 300
    joined = client.start_classic(classic_join(group, group_instance_id="i"), version=9)
    client.check(consumer_heartbeat(group), "GROUP_ID_NOT_FOUND")
    client.check(classic_heartbeat(group, joined))
    joined = client.check(
        classic_join(group, {"range": subscription([TOPIC], user_data=large.encode())}, group_instance_id="i"),
        version=9,
    )
    client.check(classic_sync(group, joined), "UNKNOWN_SERVER_ERROR")
    client.check(classic_heartbeat(group, joined), "REBALANCE_IN_PROGRESS")
    client.require_event("assignment too large to store", group)
    client.check(classic_leave(group, joined.member_id))

    group = "d" * 300
    client.check(consumer_heartbeat(group))
    joined = client.start_classic(classic_join(group))
    client.check(consumer_heartbeat(group, member_epoch=LEAVES))
    client.require_event("group cannot be downgraded", group)
    client.check(classic_leave(group, joined.member_id))
    sizes = [header.size for _, header in scan(bytes(client.fetch(GROUP_COORDINATOR, 0).records))]
    sandbox.require(len(sizes) < client.offset(GROUP_COORDINATOR) - 10, "the records of a change share no batches")
    sandbox.require(max(sizes) <= SMALL_BATCH_BYTES, f"the coordinator has written a batch of {max(sizes)} bytes")

    client.check(classic_leave(large, client.check(classic_join(large)).member_id))
    client.delete_all_groups()


def reads_show_committed_groups(sandbox: Sandbox) -> None:
    """While too few replicas are in sync, a change fails after `offsets.commit.timeout.ms`, and reads show at once the
    state without it. Only so many records may wait. When the replica is back, the changes take effect."""
    settings = {**LONG_SESSIONS, "offsets.commit.timeout.ms": COMMIT_TIMEOUT_MS}
    client = GroupClient(sandbox, settings, nodes=3, limits={"shard_uncommitted_max": UNCOMMITTED_MAX})
    cluster = client.cluster
    changes = _prepare_changes(client, "", LONG_MS)
    changes.append(classic_sync("first", client.check(classic_join("first"))))
    leader_id = client.start_classic(classic_join("next")).member_id
    changes.append(classic_sync("next", client.check(classic_join("next", member_id=leader_id))))
    client.configure(OFFSETS_TOPIC, {"min.insync.replicas": 3})
    before = client.snapshot()
    committed_end = client.offset(GROUP_COORDINATOR)
    coordinator = cluster.leader(GROUP_COORDINATOR)
    cluster.stop(sandbox.rng.choice([name for name in cluster.hosts if name != coordinator]))
    cluster.settle()

    for request in changes:
        began_ms = sandbox.now_ms
        client.check(request, "COORDINATOR_NOT_AVAILABLE")
        waited_ms = sandbox.now_ms - began_ms
        sandbox.require(COMMIT_TIMEOUT_MS <= waited_ms < COMMIT_TIMEOUT_MS + 10, f"a change fails after {waited_ms} ms")
    began_ms = sandbox.now_ms
    client.groups()
    sandbox.require(sandbox.now_ms - began_ms < 10, "a read waits although nothing can be committed")
    sandbox.expect("the groups without their uncommitted changes", client.snapshot(), before)
    for request in descriptions("0", "absent"):
        client.check(request, "GROUP_ID_NOT_FOUND")

    for offset in range(UNCOMMITTED_MAX):
        client.send(offset_commit(GROUP, PARTITIONS[0], offset), GROUP_COORDINATOR, OFFSETS_BY_NAME)
    for _ in range(UNCOMMITTED_MAX):
        sandbox.expect("the error of a commit", errors_in(client.receive()), "COORDINATOR_NOT_AVAILABLE")
    sandbox.expect("the offsets that are not committed", client.offsets(GROUP), {})
    cluster.start()
    sandbox.eventually(
        "the records that had waited", lambda: client.offset(GROUP_COORDINATOR) - committed_end, UNCOMMITTED_MAX
    )
    after = client.snapshot()
    sandbox.require(after != before, "the changes do not take effect")
    client.move(GROUP_COORDINATOR, *[number for number, name in enumerate(cluster.hosts, 1) if name != coordinator])
    sandbox.expect("the groups at the next coordinator", client.snapshot(), after)
    sandbox.expect(
        "the memory of the earlier coordinator",
        cluster.metrics(coordinator).value("odradek_limit_used", setting="limits.groups.bytes"),
        0,
    )
    # A heartbeat on a connection from before the coordinator was away may be older than one that the other has served.
    client.move(GROUP_COORDINATOR, list(cluster.hosts).index(coordinator) + 1)
    client.dropped(consumer_heartbeat("0"), GROUP_COORDINATOR)
    client.check(consumer_heartbeat("0"))
