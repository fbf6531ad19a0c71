"""This walkthrough changes the protocol of groups that have members (`docs/using/consumer-groups.md`)."""

from functools import partial
from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.wire.embedded import ConsumerProtocolAssignment
from odradek.core.wire.groups import DescribeGroupsRequest
from odradek.core.wire.structs import encode_versioned
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.scripted.members import LEAVES
from odradek.sim.clients.scripted.requests import classic_heartbeat, classic_leave, classic_sync
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections, errors_in
from odradek.sim.walkthroughs.groups.client import (
    GROUP,
    LONG_MS,
    PARTITIONS,
    TOPIC,
    GroupClient,
    classic_join,
    consumer_heartbeat,
    offsets_fetch,
    partitions_in,
    subscription,
)
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

SESSION_MS, REBALANCE_MS = 6000, 2000
POLICY: Final = "group.consumer.migration.policy"
INCONSISTENT: Final = "INCONSISTENT_GROUP_PROTOCOL"


def _assignment_with(user_data: bytes) -> bytes:
    return encode_versioned(ConsumerProtocolAssignment(user_data=user_data), 0)


def migration_keeps_owners(sandbox: Sandbox) -> None:
    """Through an upgrade and a downgrade, each classic member keeps its generation and every partition that it may be
    reading. A member whose request waits must rejoin. In a consumer group, a classic member is removed when its own
    timeouts have passed. A group that cannot be converted keeps its type."""
    client = GroupClient(sandbox, nodes=1)
    for group in ("stable", "completing", "preparing"):
        _migrate(client, group)
    _check_timeouts(client)
    _check_obstacles(sandbox)


def _migrate(client: GroupClient, group: str) -> None:
    """Let a cooperative leader give partitions to a follower, and upgrade the group in the state that its id names."""
    sandbox = client.sandbox
    version = sandbox.rng.randint(1, 3)
    owned = sorted(sandbox.rng.sample(PARTITIONS, 3))
    join = classic_join(
        group, {"range": subscription([TOPIC], [*owned, (TOPIC, -1), (TOPIC, 4)], version)}, group_instance_id="i"
    )
    leader = client.start_classic(join, consumer_protocol.assignment(owned), 9)
    other = Connections(client.cluster)
    other.send(classic_join(group), GROUP_COORDINATOR, 3)
    sandbox.sleep(10)
    rest: list[NamedPartition] = []
    if group != "preparing":
        join.member_id = leader.member_id
        leader = client.check(join, version=9)
        follower = other.receive()
        other.send(classic_sync(group, follower), GROUP_COORDINATOR)
        sandbox.sleep(10)
    if group == "stable":
        rest = [partition for partition in PARTITIONS if partition not in owned]
        sync = classic_sync(group, leader, consumer_protocol.assignment(owned[:2]))
        sync.assignments += classic_sync(group, follower, consumer_protocol.assignment(rest + owned[1:])).assignments
        client.check(sync)
        leader = client.check(
            classic_join(group, {"range": bytes(join.protocols[0].metadata)}, group_instance_id="i"), version=9
        )

    client.check(consumer_heartbeat(group, subscribed_topic_names=("absent",)))
    sandbox.expect(
        "the error of the follower", errors_in(other.receive()), "" if group == "stable" else "REBALANCE_IN_PROGRESS"
    )
    members = [member for member in client.described(group).members if member.member_type == 0]
    actual = {member.instance_id: (member.member_epoch, partitions_in(member.assignment)) for member in members}
    sandbox.expect(
        f"the members of the {group} group",
        actual,
        {"i": (leader.generation_id, owned), None: (leader.generation_id, rest)},
    )
    synced = client.check(classic_sync(group, leader), "" if group == "stable" else "REBALANCE_IN_PROGRESS")
    sandbox.expect(
        "the partitions that the leader need not revoke",
        consumer_protocol.assigned(synced.assignment),
        owned[:2] if group == "stable" else [],
    )

    client.check(consumer_heartbeat(group, member_epoch=LEAVES) if group == "stable" else classic_leave(group, "m"))
    if group == "completing":
        client.cluster.crash()
    described = client.succeed(DescribeGroupsRequest(groups=(group,)), GROUP_COORDINATOR).groups[0]
    assignments = {
        member.group_instance_id: (member.member_assignment[1], consumer_protocol.assigned(member.member_assignment))
        for member in described.members
    }
    sandbox.expect(
        "the versions and the partitions after the downgrade", assignments, {"i": (version, owned), None: (3, rest)}
    )
    client.check(classic_heartbeat(group, leader), "REBALANCE_IN_PROGRESS")


def _check_timeouts(client: GroupClient) -> None:
    """Leave a classic member in each of several consumer groups. The id of a group says what its member did last."""
    sandbox = client.sandbox
    join = partial(classic_join, session_timeout_ms=SESSION_MS, rebalance_timeout_ms=REBALANCE_MS)
    joined = {group: client.start_classic(join(group)) for group in ("upgraded", "must rejoin")}
    for group in ("synced", "beat", "downgraded"):
        client.check(consumer_heartbeat(group))
        joined[group] = client.start_classic(
            join(group, rebalance_timeout_ms=LONG_MS if group == "downgraded" else REBALANCE_MS)
        )
    sandbox.sleep(1000)

    for group in ("upgraded", "must rejoin", "joined", "joined without haste"):
        client.check(consumer_heartbeat(group))
    joined["joined"] = client.check(join("joined"))
    joined["joined without haste"] = client.check(join("joined without haste", rebalance_timeout_ms=LONG_MS))
    client.check(classic_sync("synced", joined["synced"]))
    client.check(classic_heartbeat("beat", joined["beat"]))
    client.check(consumer_heartbeat("downgraded", member_epoch=LEAVES))
    began_ms = sandbox.now_ms
    for _ in range(2):  # The second heartbeat must not extend the time to rejoin.
        client.check(classic_heartbeat("must rejoin", joined["must rejoin"]), "REBALANCE_IN_PROGRESS")
        sandbox.sleep(700)

    late = ["joined", "must rejoin"]
    for timeout_ms, event, groups in (
        (REBALANCE_MS, "member did not rejoin in time", late),
        (SESSION_MS, "session expired", sorted(joined.keys() - late)),
    ):
        for after_ms, promised in ((timeout_ms - MARGIN_MS, []), (timeout_ms + MARGIN_MS, groups)):
            sandbox.sleep(began_ms + after_ms - sandbox.now_ms)
            sandbox.expect(
                f"the groups with {event!r} after {after_ms} ms",
                sorted(fields["group"] for fields in client.cluster.logged(event)),
                promised,
            )


def _check_obstacles(sandbox: Sandbox) -> None:
    """A group changes its protocol only if the policy and the maximum sizes allow it, and no data of its members is
    lost. A classic member joins a consumer group only with a protocol that the other classic members have."""
    settings = {"group.max.size": 1, "group.consumer.session.timeout.ms": SESSION_MS}
    client = GroupClient(sandbox, settings, name="strict", nodes=1)
    readable = subscription([TOPIC], user_data=b"echo")
    for group, metadata, assignment, error in (
        ("echoed data", readable, _assignment_with(b"echo"), ""),
        ("trailing bytes", readable + b"more", _assignment_with(b"") + b"more", ""),
        ("own data", readable, _assignment_with(b"own"), "GROUP_ID_NOT_FOUND"),
        ("bad assignment", readable, b"\0", "GROUP_ID_NOT_FOUND"),
        ("bad subscription", b"\0", b"", "GROUP_ID_NOT_FOUND"),
    ):
        joined = client.start_classic(classic_join(group, {"range": metadata}), assignment)
        client.check(consumer_heartbeat(group), error)
        client.check(classic_heartbeat(group, joined), "" if error else "REBALANCE_IN_PROGRESS")
        client.require_event("group cannot be upgraded" if error else "group converted", group)
    for protocols in ({"sticky": readable}, {"range": b"\0"}):
        client.check(classic_join("echoed data", protocols), INCONSISTENT)

    joined = client.check(classic_join("echoed data"))
    client.check(offsets_fetch("echoed data", member_id=joined.member_id))
    client.check(offsets_fetch("echoed data", member_id=joined.member_id, member_epoch=0), "ILLEGAL_GENERATION")
    client.check(classic_leave("echoed data", joined.member_id))

    client.check(consumer_heartbeat("replaced", instance_id="i"))
    client.check(classic_join("replaced", group_instance_id="i"), version=9)
    client.check(consumer_heartbeat("large"))
    member_ids = [client.check(classic_join("large")).member_id for _ in range(2)]
    sandbox.sleep(SESSION_MS + MARGIN_MS)
    types = [client.groups()[group].split()[0] for group in ("echoed data", "replaced", "large")]
    sandbox.expect("the types of groups that have only classic members left", types, ["classic", "classic", "consumer"])

    client.start_classic(classic_join(GROUP))
    for obstacle in (
        {"group.consumer.max.size": 1},
        {POLICY: "downgrade", "group.consumer.max.size": 3},
        {POLICY: "disabled"},
    ):
        client.cluster.restart(settings=obstacle)
        client.refused(ErrorCode.GROUP_ID_NOT_FOUND, consumer_heartbeat(GROUP), GROUP_COORDINATOR)
    client.check(classic_join("large"), INCONSISTENT)
    client.check(classic_join("large", member_id=member_ids[0]))
