"""These walkthroughs check the promises about consumer groups (`docs/using/consumer-groups.md`)."""

from typing import Final

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire.commits import OffsetDeleteRequest
from odradek.core.wire.group_history import DescribeGroupHistoryRequest
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.core.wire.placement import AlterPartitionReassignmentsRequest
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.contents import filled
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.scripted.members import PAUSES
from odradek.sim.clients.scripted.requests import offset_commit, topic_creation, topic_growth
from odradek.sim.walkthroughs.client import OFFSETS_BY_NAME, OpenTransaction, SandboxClient
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, errors_in
from odradek.sim.walkthroughs.groups.client import GROUP, GROUP_DELETION, PARTITIONS, TOPIC, GroupClient
from odradek.sim.walkthroughs.groups.epoch_run import USUAL_INTERVAL_MS, WAITING_INTERVAL_MS
from odradek.sim.walkthroughs.members import ClassicMember, ConsumerMember, reconcile
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

SESSION: Final = "consumer.session.timeout.ms"
TOPIC_AWAITED_MS: Final = 30_000


def group_passes_its_states(sandbox: Sandbox) -> None:
    """A second member takes a group through Assigning and Reconciling to Stable, and commits need a fitting epoch."""
    client = GroupClient(sandbox)
    timing = {"consumer.assignment.interval.ms": 2000, "consumer.heartbeat.interval.ms": 1500}
    client.configure(GROUP, timing, GROUP_RESOURCE)
    first, second = client.member("first", rebalance_timeout_ms=30_000), client.member("second")

    def check_state(state: str) -> None:
        actual = (client.described().group_state, client.groups()[GROUP])
        sandbox.expect("the described and the listed state", actual, (state, f"consumer {state}"))

    def check_commit(member: str, epoch: int, partition: NamedPartition, error: str) -> None:
        response = client.request(offset_commit(GROUP, partition, 1, member, epoch), GROUP_COORDINATOR, OFFSETS_BY_NAME)
        sandbox.expect(f"the error of {member!r} for {partition} in epoch {epoch}", errors_in(response), error)

    reconcile(first)
    old_epoch = first.epoch
    sandbox.sleep(2000 - MARGIN_MS)
    second.heartbeat()
    check_state("Assigning")
    sandbox.sleep(2 * MARGIN_MS)
    first.heartbeat(revokes=False)
    client.cluster.maybe_crash()
    first.heartbeat(revokes=False)
    sandbox.expect("the interval of a member that waits", second.heartbeat().heartbeat_interval_ms, 500)
    sandbox.expect("the partitions before their owner has revoked them", second.assigned, set())
    check_state("Reconciling")
    first.heartbeat()
    reconcile(first, second)
    client.cluster.maybe_crash()
    check_state("Stable")
    sandbox.expect("the interval of a stable member", second.heartbeat().heartbeat_interval_ms, 1500)
    sandbox.expect("the epochs of the members", (first.epoch, second.epoch), (old_epoch + 1, old_epoch + 1))

    kept, moved = min(first.assigned), min(second.assigned)
    check_commit("first", old_epoch, kept, "")
    check_commit("first", old_epoch, moved, "STALE_MEMBER_EPOCH")
    check_commit("second", old_epoch, moved, "STALE_MEMBER_EPOCH")
    check_commit("first", first.epoch + 1, kept, "STALE_MEMBER_EPOCH")
    check_commit("", -1, kept, "UNKNOWN_MEMBER_ID")
    first.epoch += 1
    first.refused(ErrorCode.FENCED_MEMBER_EPOCH, first.heartbeat_request(), GROUP_COORDINATOR)
    client.require_event("member epoch fenced")
    first.leave()
    second.leave()
    check_state("Empty")


def members_are_removed_on_time(sandbox: Sandbox) -> None:
    """A member that is silent, does not revoke, or is static and has closed, is removed when its timeout has passed."""
    session_ms, rebalance_ms = sandbox.rng.randint(5500, 7000), sandbox.rng.randint(2000, 4000)
    client = GroupClient(sandbox, nodes=1)
    client.refused(ErrorCode.INVALID_CONFIG, alteration(GROUP_RESOURCE, GROUP, {SESSION: "60001"}))
    client.configure(GROUP, {SESSION: session_ms}, GROUP_RESOURCE)
    client.commit(GROUP, PARTITIONS[0], 0)
    client.succeed(GROUP_DELETION, GROUP_COORDINATOR)  # The settings must outlast the group.

    for failure in sandbox.rng.sample(("is silent", "does not revoke", "has closed"), 3):
        instance = "instance" if failure == "has closed" else None
        failing = client.member("failing", rebalance_timeout_ms=rebalance_ms, instance_id=instance)
        healthy = client.member("healthy")
        reconcile(failing)
        sandbox.sleep(1000)
        if failure == "does not revoke":
            healthy.heartbeat()
            failing.heartbeat(revokes=False)
            timeout_ms, event = rebalance_ms, "member did not revoke in time"
        else:
            reconcile(healthy, failing)
            timeout_ms, event = session_ms, "session expired"
        if failure == "has closed":
            failing.leave(PAUSES)
        client.cluster.maybe_crash()  # A new coordinator starts the timeout again.
        sandbox.sleep(timeout_ms - MARGIN_MS)
        healthy.heartbeat()
        if failure == "does not revoke":
            failing.heartbeat(revokes=False)
        sandbox.expect(f"the members before the timeout of one that {failure}", len(client.member_ids()), 2)
        sandbox.sleep(2 * MARGIN_MS)
        sandbox.expect(f"the members after the timeout of one that {failure}", client.member_ids(), ["healthy"])
        client.require_event(event)
        reconcile(healthy)
        sandbox.expect("the partitions of the remaining member", sorted(healthy.assigned), PARTITIONS)
        healthy.leave()


def static_member_takes_over(sandbox: Sandbox) -> None:
    """The successor of a static member that has closed gets its partitions, without a new group epoch."""
    client = GroupClient(sandbox)
    static, other = client.member("static", instance_id="instance"), client.member("other")
    reconcile(static, other)
    epoch, partitions = static.epoch, sorted(static.assigned)
    successor = client.member("successor", instance_id="instance")
    successor.refused(ErrorCode.UNRELEASED_INSTANCE_ID, successor.heartbeat_request(), GROUP_COORDINATOR)
    static.leave(PAUSES)
    client.cluster.maybe_crash()
    reconcile(other)
    successor.heartbeat()
    sandbox.expect("the partitions of the successor", sorted(successor.assigned), partitions)
    client.require_event("static member replaced")
    client.cluster.maybe_crash()
    sandbox.expect("the group epoch", client.described().group_epoch, epoch)
    sandbox.expect("the members", client.member_ids(), ["other", "successor"])
    static.epoch = epoch
    static.refused(ErrorCode.FENCED_INSTANCE_ID, static.heartbeat_request(), GROUP_COORDINATOR)

    successor.leave(PAUSES)
    reconcile(client.member("ranged", instance_id="instance", server_assignor="range"), other)
    sandbox.require(other.epoch > epoch, "a static member that changes the assignor causes no new target")


def assignors_balance(sandbox: Sandbox) -> None:
    """The assignor of the majority balances the partitions, and a member that joins or leaves moves only its share."""
    rng = sandbox.rng
    client = GroupClient(sandbox, nodes=1)
    size = rng.randint(3, 9)
    topics = ("left", "right")
    for topic in topics:
        client.create_topic(topic, size)
    assignor, minority = rng.sample(("uniform", "range"), 2)
    members: list[ConsumerMember] = []
    for number in range(7):
        joins = len(members) < 3 or sandbox.happens(0.6)
        if not joins:
            members.pop(rng.randrange(len(members))).leave()
        before = {member: member.assigned for member in members}
        if joins:
            members.append(
                client.member(f"member{number}", *topics, server_assignor=minority if number == 6 else assignor)
            )
        reconcile(*reversed(members))

        sandbox.expect("the assignor", client.described().assignor_name, assignor)
        shares = [len(member.assigned) for member in members]
        spread_max = len(topics) if assignor == "range" else 1
        is_balanced = sum(shares) == 2 * size and max(shares) - min(shares) <= spread_max
        sandbox.require(is_balanced, f"{assignor} divides {2 * size} partitions into {shares}")
        for member, previous in before.items():
            moved = member.assigned - previous if joins else previous - member.assigned
            sandbox.expect(f"the partitions that {assignor} moves between members that stay", sorted(moved), [])
        if assignor == "range":
            owners = {partition: member.name for member in members for partition in member.assigned}
            left, right = ([owners[topic, index] for index in range(size)] for topic in topics)
            sandbox.expect("the owners of the partitions of a joined topic", left, right)


def assignors_prefer_racks(sandbox: Sandbox) -> None:
    """Where the balance allows it, each partition goes to the member in the rack of its replica."""
    client = GroupClient(sandbox, nodes=3)
    client.change(topic_creation("spread", 6, {}, replicas=1))
    assignor = sandbox.rng.choice(("uniform", "range"))
    numbers = sandbox.rng.sample((1, 2, 3), 3)
    members = [client.member(f"w{n}", "spread", rack_id=f"rack{n}", server_assignor=assignor) for n in numbers]
    reconcile(*members)
    for member in members:
        nodes = [client.cluster.leader(partition) for partition in sorted(member.assigned)]
        sandbox.expect(f"the nodes whose partitions {assignor} gives to one member", nodes, [member.name] * 2)


def subscriptions_follow_topics(sandbox: Sandbox) -> None:
    """An expression matches whole names, and assignments follow topics that are created, grown and deleted."""
    client = GroupClient(sandbox)
    for name in ("log-a", "log-a1", "backlog-a"):
        client.create_topic(name)
    matcher = ConsumerMember(client.cluster, GROUP, "matcher", [], subscribed_topic_regex="log-[a-z]")
    named = client.member("named")

    def assignments() -> tuple[list[NamedPartition], int]:
        reconcile(matcher, named)
        return sorted(matcher.assigned), len(named.assigned)

    def check(after: str, matched: list[NamedPartition], named_count: int) -> None:
        client.cluster.maybe_crash()
        sandbox.eventually(f"the assignments after {after}", assignments, (matched, named_count), 2000)

    check("the joins", [("log-a", 0)], 4)
    client.create_topic("log-b")
    check("a new topic", [("log-a", 0), ("log-b", 0)], 4)
    client.change(topic_growth(TOPIC, 5))
    check("a new partition", [("log-a", 0), ("log-b", 0)], 5)
    client.delete_topic("log-a")
    client.delete_topic(TOPIC)
    client.create_topic(TOPIC, 5)
    check("deletions", [("log-b", 0)], 5)
    matcher.fields["subscribed_topic_regex"] = "back.*"
    check("a new expression", [("backlog-a", 0)], 5)


def protocol_changes_by_policy(sandbox: Sandbox) -> None:
    """A group with members changes its type as far as the migration policy allows, and keeps its offsets."""
    policy = sandbox.rng.choice(("bidirectional", "upgrade", "downgrade", "disabled"))
    client = GroupClient(sandbox, {"group.consumer.migration.policy": policy}, nodes=1)
    client.commit(GROUP, PARTITIONS[0], 7)

    def check_type(when: str, promised: str) -> None:
        client.cluster.maybe_crash()
        sandbox.expect(f"the type with {policy}, {when}", client.groups()[GROUP].split()[0], promised)
        sandbox.expect(f"the committed offset {when}", client.committed(GROUP, PARTITIONS[0]), 7)

    classic, modern = ClassicMember(client.cluster, GROUP, "classic", [TOPIC]), client.member("modern")
    has_user_data = sandbox.happens(0.3)
    assignment = consumer_protocol.assignment(PARTITIONS)
    classic.join()
    classic.sync(assignment[:-4] + b"\0\0\0\1x" if has_user_data else assignment)
    if policy in ("bidirectional", "upgrade") and not has_user_data:
        reconcile(modern)
        sandbox.expect("the partitions before the classic member has revoked them", sorted(modern.assigned), [])
        sandbox.expect("the heartbeat of the classic member", classic.heartbeat(), "REBALANCE_IN_PROGRESS")
        kept = classic.rebalance()
        reconcile(modern)
        sandbox.expect("the partitions of both members", sorted([*kept, *modern.assigned]), PARTITIONS)
    else:
        modern.refused(ErrorCode.GROUP_ID_NOT_FOUND, modern.heartbeat_request(), GROUP_COORDINATOR)
        check_type("after a refused member", "classic")
    classic.leave()
    reconcile(modern)
    check_type("with a member of the consumer protocol", "consumer")

    classic = ClassicMember(client.cluster, GROUP, "classic", [TOPIC])
    if policy == "disabled":
        sandbox.require(classic.join(), "a classic member joins a consumer group although migration is disabled")
        modern.leave()
        classic.rebalance()
    else:
        classic.rebalance()
        modern.leave()
    check_type("with only a classic member", "consumer" if policy == "upgrade" else "classic")


def history_measures_standstills(sandbox: Sandbox) -> None:
    """The history shows for how long each partition had no reader and why, until the group is deleted."""
    client = GroupClient(sandbox, nodes=1)
    client.commit(GROUP, PARTITIONS[0], 0)
    durations_s: list[int] = []
    owner = ClassicMember(client.cluster, GROUP, "owner", [TOPIC])
    owner.rebalance(PARTITIONS)
    for cause in sandbox.rng.sample(("member left", "session expired", "member did not rejoin in time"), 3):
        pause_s = sandbox.rng.randint(1, 3)
        previous = owner.id
        if cause == "member left":
            owner.leave()
        elif cause == "session expired":
            pause_s += ClassicMember.SESSION_MS // 1000
            sandbox.sleep(ClassicMember.SESSION_MS + 100)
        began_ms = sandbox.now_ms - (ClassicMember.SESSION_MS if cause == "session expired" else 0)
        owner = ClassicMember(client.cluster, GROUP, "owner", [TOPIC])
        owner.join()
        if cause == "member did not rejoin in time":
            began_ms += ClassicMember.REBALANCE_MS
        sandbox.sleep(began_ms + 1000 * pause_s - sandbox.now_ms)
        owner.sync(consumer_protocol.assignment(PARTITIONS))
        durations_s.append(pause_s)

        client.require_event(cause)
        _, _, _, current_ms, count, *lengths_ms, shown_cause, shown_previous = client.history()["partitions"][0]
        actual = (current_ms, count, shown_cause, shown_previous)
        sandbox.expect("the standstills", actual, (None, len(durations_s), cause, previous))
        promised_s = [pause_s, max(durations_s), sum(durations_s)]
        sandbox.expect("the last, longest and total seconds", [round(ms / 1000) for ms in lengths_ms], promised_s)
    client.refused(ErrorCode.NON_EMPTY_GROUP, GROUP_DELETION, GROUP_COORDINATOR)
    owner.leave()
    client.succeed(GROUP_DELETION, GROUP_COORDINATOR)
    client.refused(ErrorCode.GROUP_ID_NOT_FOUND, DescribeGroupHistoryRequest(group_id=GROUP), GROUP_COORDINATOR)


def offsets_expire_on_time(sandbox: Sandbox) -> None:
    """An offset expires a retention after its commit and after its group became empty, unless something protects it."""
    settings = {"offsets.retention.minutes": 1, "offsets.retention.check.interval.ms": 1000}
    settings |= {"group.consumer.session.timeout.ms": 300_000, "group.consumer.max.session.timeout.ms": 300_000}
    client = GroupClient(sandbox, settings, nodes=1)
    partition = PARTITIONS[0]
    groups = ["idle", "subscribed elsewhere", "committed later", "emptied later", "in a transaction", "subscribed"]
    for group in groups:
        client.commit(group, partition, 5)
    began_ms = sandbox.now_ms

    def joined(group: str, topic: str) -> ConsumerMember | ClassicMember:
        if sandbox.happens():
            classic = ClassicMember(client.cluster, group, "member", [topic])
            classic.join_fields["session_timeout_ms"] = 300_000
            classic.rebalance()
            return classic
        member = ConsumerMember(client.cluster, group, "member", [topic])
        member.heartbeat()
        return member

    joined("subscribed", TOPIC)
    joined("subscribed elsewhere", "another")
    leaving = joined("emptied later", TOPIC)
    transaction = OpenTransaction(client, partition)
    transaction.commit_offset("in a transaction", partition, 6)
    sandbox.sleep(began_ms + 10_000 - sandbox.now_ms)
    client.commit("committed later", partition, 5)
    leaving.leave()
    client.cluster.maybe_crash()
    for second, expired in ((58, 0), (63, 2), (68, 2), (73, 4)):
        sandbox.sleep(began_ms + 1000 * second - sandbox.now_ms)
        kept = [group for group in groups if client.committed(group, partition) == 5]
        sandbox.expect(f"the groups that have their offset after {second} s", kept, groups[expired:])
    logged = [fields["group"] for fields in client.cluster.logged("committed offsets dropped")]
    sandbox.expect("the groups whose expiry is logged", sorted(logged), sorted(groups[:4]))
    transaction.end(commit=True)
    client.cluster.maybe_crash()
    sandbox.expect("the groups", sorted(client.groups().keys() - {"in a transaction"}), ["subscribed", groups[1]])


def deleted_offsets_stay_deleted(sandbox: Sandbox) -> None:
    """Offsets are dropped with their topic or group, or by a request if no member subscribes to the topic."""
    client = GroupClient(sandbox)
    partitions = [("deleted", 0), ("unused", 0), PARTITIONS[0]]
    for name in ("deleted", "unused"):
        client.create_topic(name)
    for partition in partitions:
        client.commit(GROUP, partition, 5)
    member = client.member("member")
    member.heartbeat()

    def check(after: str, promised: list[int]) -> None:
        client.cluster.maybe_crash()
        sandbox.expect(f"the offsets after {after}", [client.committed(GROUP, at) for at in partitions], promised)

    client.delete_topic("deleted")
    client.create_topic("deleted")
    check("DeleteTopics", [0, 5, 5])
    subscribed = filled(OffsetDeleteRequest, 0, group_id=GROUP, name=TOPIC)
    client.refused(ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, subscribed, GROUP_COORDINATOR)
    client.refused(ErrorCode.NON_EMPTY_GROUP, GROUP_DELETION, GROUP_COORDINATOR)
    client.succeed(filled(OffsetDeleteRequest, 0, group_id=GROUP, name="unused"), GROUP_COORDINATOR)
    check("OffsetDelete", [0, -1, 5])
    member.leave()
    client.succeed(GROUP_DELETION, GROUP_COORDINATOR)
    check("DeleteGroups", [-1, -1, -1])
    sandbox.expect("the groups", client.groups(), {})


def group_keeps_its_bounds(sandbox: Sandbox) -> None:
    """Members and offsets beyond a bound get the promised error, and a change that needs no memory is accepted."""
    limit, error = sandbox.rng.choice(
        (("group_bytes_max", "OFFSET_METADATA_TOO_LARGE"), ("group_bytes_total", "INVALID_COMMIT_OFFSET_SIZE"))
    )
    client = GroupClient(sandbox, {"group.consumer.max.size": 2}, nodes=1, limits={limit: 40_000})
    first, second, third = (client.member(name) for name in ("first", "second", "third"))
    reconcile(first, second)
    third.refused(ErrorCode.GROUP_MAX_SIZE_REACHED, third.heartbeat_request(), GROUP_COORDINATOR)
    client.create_topic("wide", 12)

    def commit_everywhere() -> list[str]:
        errors = []
        for index in range(12):
            request = offset_commit("large", ("wide", index), 1)
            request.topics[0].partitions[0].committed_metadata = "x" * 4000
            errors.append(errors_in(client.request(request, GROUP_COORDINATOR, OFFSETS_BY_NAME)))
        return errors

    errors = commit_everywhere()
    sandbox.expect(
        f"the first and the last error with 48 kB and a {limit} of 40 kB", (errors[0], errors[-1]), ("", error)
    )
    sandbox.expect("the errors when the same offsets are replaced", commit_everywhere(), errors)
    client.succeed(DeleteGroupsRequest(groups_names=("large",)), GROUP_COORDINATOR)
    sandbox.expect("the errors after the group was deleted", commit_everywhere(), errors)


def coordinator_loads_during_a_write(sandbox: Sandbox) -> None:
    """A coordinator that begins a new leader epoch while a commit is not written yet finds no damage in its log."""
    client = GroupClient(sandbox, {"durability": "replicated"}, nodes=3)
    cluster = client.cluster
    sandbox.expect("the offset of a new group", client.committed(GROUP, PARTITIONS[0]), -1)
    coordinator = cluster.leader(GROUP_COORDINATOR)
    disk = cluster.hosts[coordinator].timed_disk
    leader = cluster.running[coordinator].broker.topics[OFFSETS_TOPIC].leaders[0]
    assert leader is not None
    log = leader.log

    disk.hung_until = sandbox.world.now + sandbox.rng.randint(700, 1500) * MS
    client.send(offset_commit(GROUP, PARTITIONS[0], 1), GROUP_COORDINATOR, OFFSETS_BY_NAME)
    sandbox.require(sandbox.run_until(lambda: log.written < log.end), "the commit is not appended")
    disk.hung_until = 0  # Only that append is slow.
    # The removal of a replica raises the leader epoch.
    replicas = cluster.image.topics[OFFSETS_TOPIC].partitions[0].replicas[:2]
    removal = filled(AlterPartitionReassignmentsRequest, 0, name=OFFSETS_TOPIC, replicas=replicas, timeout_ms=5000)
    SandboxClient(cluster, "operator").change(removal)
    client.receive()

    sandbox.expect("the failed loads", cluster.logged("shard cannot be loaded"), [])
    client.commit(GROUP, PARTITIONS[0], 2)
    sandbox.expect("the offset after the load", client.committed(GROUP, PARTITIONS[0]), 2)


def member_awaits_its_topic(sandbox: Sandbox) -> None:
    """A member that subscribes before its topic exists sends heartbeats as one that waits for partitions. It stops that
    when the topic has come, or has not come for 30 s."""
    client = GroupClient(sandbox)
    client.configure(GROUP, {"consumer.assignment.interval.ms": 0}, GROUP_RESOURCE)
    members = {
        "existing": client.member("existing"),
        "late": client.member("late", "late"),
        "pattern": client.member("pattern", subscribed_topic_names=(), subscribed_topic_regex="lat."),
        "never": client.member("never", "never"),
    }

    def check_waiting(when: str, *promised: str) -> None:
        reconcile(*members.values())
        intervals = {name: member.heartbeat().heartbeat_interval_ms for name, member in members.items()}
        short = {name: WAITING_INTERVAL_MS if name in promised else USUAL_INTERVAL_MS for name in members}
        sandbox.expect(f"the heartbeat intervals {when}", intervals, short)

    check_waiting("before the topic exists", "late", "pattern", "never")
    client.create_topic("late", 2)
    check_waiting("after its creation", "never")
    sandbox.sleep(TOPIC_AWAITED_MS - 1000)
    check_waiting("while a topic is still awaited", "never")
    sandbox.sleep(1000)
    check_waiting("after that time")
