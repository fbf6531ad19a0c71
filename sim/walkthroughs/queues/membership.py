"""These walkthroughs compare what the group coordinator reports about share groups with models of their members and
of their start offsets."""

from collections import Counter
from collections.abc import Sequence
from functools import partial
from math import ceil
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire import share, share_offsets
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.requests import offset_commit, topic_growth
from odradek.sim.walkthroughs.client import OFFSETS_BY_NAME
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, errors_in
from odradek.sim.walkthroughs.queues.client import (
    GROUP,
    JOBS,
    TOPIC,
    QueueClient,
    offsets_deletion,
    offsets_reset,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

NAMES: Final = (TOPIC, "mails", "scans")
INTERVAL_MS, WAITING_INTERVAL_MS = 5000, 500
"""The heartbeat intervals of a member that has its partitions, and of one that waits for some."""
INITIALIZATION_MS: Final = 50
"""Enough time for the share coordinator to store the states of new partitions."""
TOPIC_AWAITED_MS: Final = 30_000
"""For how long a member whose topic is missing counts as waiting."""
SUBSCRIPTIONS_MAX: Final = 2000
SUBSCRIPTION_BYTES_MAX: Final = 10_000
NO_GROUP: Final = ErrorCode.GROUP_ID_NOT_FOUND
UNKNOWN: Final = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


class Subscriber:
    """A member of the group, which takes all of its state from the responses to its heartbeats."""

    def __init__(self, client: QueueClient, member_id: str) -> None:
        self.client = client
        self.member_id = member_id
        self.epoch = 0
        self.previous_epoch = 0
        self.topics: tuple[str, ...] = ()
        self.assigned: set[NamedPartition] = set()

    def request(self, **fields: Any) -> share.ShareGroupHeartbeatRequest:
        defaults: dict[str, Any] = {"group_id": GROUP, "member_id": self.member_id, "member_epoch": self.epoch}
        return share.ShareGroupHeartbeatRequest(**defaults | fields)

    def heartbeat(self, **fields: Any) -> share.ShareGroupHeartbeatResponse:
        response: share.ShareGroupHeartbeatResponse = self.client.succeed(self.request(**fields), GROUP_COORDINATOR)
        if response.member_epoch != self.epoch:
            self.previous_epoch = self.epoch
            self.epoch = response.member_epoch
        if response.assignment is not None:
            by_id = self.client.cluster.image.topics_by_id
            topics = response.assignment.topic_partitions
            self.assigned = {(by_id[topic.topic_id].name, index) for topic in topics for index in topic.partitions}
        return response

    def subscribe(self, topics: Sequence[str]) -> share.ShareGroupHeartbeatResponse:
        self.topics = tuple(sorted(topics))
        response = self.heartbeat(subscribed_topic_names=(*topics, topics[0]), rack_id=f"rack of {self.member_id}")
        self.client.sandbox.require(response.assignment, "the response to a full heartbeat has no assignment")
        self.client.sandbox.expect(
            "the unsubscribed topics", sorted({name for name, _ in self.assigned} - set(topics)), []
        )
        return response


class GroupModel:
    """The members of the group `GROUP`, and the checks of their assignment."""

    def __init__(self, client: QueueClient) -> None:
        self.client = client
        self.sandbox = client.sandbox
        self.members: list[Subscriber] = []
        self.epoch = 0
        self.inputs: object = None
        """The subscriptions at the last check, with the numbers of partitions of their topics."""
        self.shares: dict[tuple[NamedPartition, ...], dict[str, set[NamedPartition]]] = {}
        """For partitions that were distributed together at the last check, the share of each member."""

    def change(self, topics: Sequence[str]) -> None:
        """Change the members or the topics at random. A member that subscribes names these topics."""
        rng = self.sandbox.rng
        change = rng.choice(("join", "join", "leave", "leave", "subscribe", "grow", "delete"))
        name = rng.choice(NAMES)
        partitions = self.client.topics().get(name)
        if len(self.members) < 2 or (change == "join" and len(self.members) < 5):
            self.members.append(Subscriber(self.client, rng.randbytes(18).hex()))
            self.members[-1].subscribe(topics)
        elif change in ("join", "leave"):
            member = self.members.pop(rng.randrange(len(self.members)))
            self.sandbox.expect("the epoch after leaving", member.heartbeat(member_epoch=-1).member_epoch, -1)
        elif change == "subscribe":
            rng.choice(self.members).subscribe(topics)
        elif partitions is None:
            self.client.create_topic(name, rng.randint(1, 4))
        elif change == "grow":
            self.client.change(topic_growth(name, partitions + 1))
        else:
            self.client.delete_topic(name)

    def check(self) -> None:
        """Let every member learn its assignment, and check the epochs, the description and the balance."""
        sandbox = self.sandbox
        first = self.members[0]
        interval_ms = INTERVAL_MS
        if not self.client.cluster.image.topics.keys() >= set(first.topics):
            # Its interval stays short for the missing topic, and so does not show when its assignment is complete.
            interval_ms = WAITING_INTERVAL_MS
            for _ in range(3):
                first.heartbeat()
                sandbox.sleep(INITIALIZATION_MS)
        sandbox.eventually("the heartbeat interval", lambda: first.heartbeat().heartbeat_interval_ms, interval_ms, 1000)
        for member in self.members[1:]:
            before = member.assigned
            has_assignment = member.heartbeat().assignment is not None
            sandbox.expect("whether the response has an assignment", has_assignment, member.assigned != before)
        counts = self.client.topics()
        inputs = [(member.member_id, name, counts.get(name)) for member in self.members for name in member.topics]
        sandbox.expect("whether the group epoch has risen", first.epoch > self.epoch, inputs != self.inputs)
        self.epoch = first.epoch
        self.inputs = inputs
        self._check_description()
        subscribed = sorted({name for member in self.members for name in member.topics})
        is_uniform = all(member.topics == first.topics for member in self.members)
        pools = [subscribed] if is_uniform else [[name] for name in subscribed]
        together = [tuple((name, index) for name in pool for index in range(counts.get(name, 0))) for pool in pools]
        self.shares = {partitions: self._checked_shares(partitions) for partitions in together if partitions}

    def _check_description(self) -> None:
        (group,) = self.client.succeed(share.ShareGroupDescribeRequest(group_ids=(GROUP,)), GROUP_COORDINATOR).groups
        summary = (group.group_state, group.group_epoch, group.assignment_epoch, group.assignor_name)
        self.sandbox.expect("the described group", summary, ("Stable", self.epoch, self.epoch, "simple"))
        actual = []
        for shown in group.members:
            topics = shown.assignment.topic_partitions
            assigned = sorted((topic.topic_name, index) for topic in topics for index in topic.partitions)
            actual.append((shown.member_id, shown.rack_id, shown.member_epoch, shown.subscribed_topic_names, assigned))
        promised = [
            (member.member_id, f"rack of {member.member_id}", self.epoch, member.topics, sorted(member.assigned))
            for member in self.members
        ]
        self.sandbox.expect("the described members", sorted(actual), sorted(promised))

    def _checked_shares(self, partitions: tuple[NamedPartition, ...]) -> dict[str, set[NamedPartition]]:
        """Check that partitions are distributed evenly, and that no member has both lost and gained some of them."""
        require = self.sandbox.require
        topic, _ = partitions[0]
        shares = {
            member.member_id: member.assigned & set(partitions) for member in self.members if topic in member.topics
        }
        shown = [sorted(owned) for owned in shares.values()]
        sizes = [len(owned) for owned in shown]
        require(min(sizes) >= max(1, max(sizes) - 1), f"the members have uneven shares: {shown}")
        readers = Counter(partition for owned in shown for partition in owned)
        readers_max = ceil(len(shares) / len(partitions))
        require(all(0 < readers[partition] <= readers_max for partition in partitions), f"{shown} shares {partitions}")
        previous = self.shares.get(partitions, {})
        if max(len(previous), len(shares)) <= len(partitions):
            for member_id, owned in shares.items():
                before = previous.get(member_id, owned)
                require(before <= owned or owned <= before, f"{sorted(before)} is exchanged for {sorted(owned)}")
        return shares


def share_members_follow_model(sandbox: Sandbox) -> None:
    """The assignment is complete, even and sticky, and the group epoch rises exactly when its inputs change. Invalid
    heartbeats and crashes change nothing, and a new assignment waits for the group's assignment interval."""
    rng = sandbox.rng
    client = QueueClient(
        sandbox, {}, nodes=1, partitions=3, limits={"group_metadata_bytes_max": SUBSCRIPTION_BYTES_MAX}
    )
    client.create_topic(NAMES[1], 2)
    model = GroupModel(client)
    for number in range(28):
        model.change(NAMES[:2] if number < 10 else rng.sample(NAMES, rng.randint(1, 3)))
        model.check()
    client.cluster.crash()
    model.check()

    member = model.members[0]
    client.create_topic("new")
    sandbox.expect("the interval while waiting", member.subscribe(["new"]).heartbeat_interval_ms, WAITING_INTERVAL_MS)
    model.check()
    client.commit("consumers", ("new", 0), 0)
    log_end = client.offset(GROUP_COORDINATOR)
    sandbox.require(
        member.heartbeat(member_epoch=member.previous_epoch).assignment, "a lost assignment is not repeated"
    )
    _check_invalid_heartbeats(member)
    model.check()
    sandbox.expect("the end of the coordinator's log", client.offset(GROUP_COORDINATOR), log_end)

    client.configure_group({"share.assignment.interval.ms": 2000})
    model.members.append(Subscriber(client, "late"))
    response = model.members[-1].subscribe(["new"])
    actual = (response.member_epoch, response.heartbeat_interval_ms, sorted(model.members[-1].assigned))
    sandbox.expect("a member that joins within the interval", actual, (model.epoch, WAITING_INTERVAL_MS, []))
    member.subscribe(["missing"])
    member.heartbeat(member_epoch=member.previous_epoch)
    sandbox.sleep(2000)
    model.check()
    for _ in range(TOPIC_AWAITED_MS // INTERVAL_MS):
        sandbox.sleep(INTERVAL_MS)
        intervals_ms = {member.heartbeat().heartbeat_interval_ms for member in model.members}
    sandbox.expect("the intervals when the topic has not come", intervals_ms, {INTERVAL_MS})
    for member in model.members:
        member.heartbeat(member_epoch=-1)
    sandbox.expect("the group without members", client.groups()[GROUP], "share Empty")


def _check_invalid_heartbeats(member: Subscriber) -> None:
    invalid = ErrorCode.INVALID_REQUEST
    many = tuple(f"?{number}" for number in range(SUBSCRIPTIONS_MAX + 1))
    longest = "t" * SUBSCRIPTION_BYTES_MAX
    joins = {"member_id": "new", "member_epoch": 0}
    mistakes: list[tuple[dict[str, Any], ErrorCode]] = [
        ({"group_id": ""}, invalid),
        ({"member_id": ""}, invalid),
        ({"member_id": "m" * 37}, invalid),
        ({"rack_id": " "}, invalid),
        ({"member_epoch": -2}, invalid),
        (joins, invalid),
        ({"subscribed_topic_names": many}, invalid),
        ({"subscribed_topic_names": many[1:], **joins}, ErrorCode.GROUP_MAX_SIZE_REACHED),
        ({"subscribed_topic_names": (longest, "t")}, invalid),
        ({"subscribed_topic_names": (longest,), "member_id": "new"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"member_epoch": member.epoch + 1}, ErrorCode.FENCED_MEMBER_EPOCH),
        ({"member_epoch": member.previous_epoch - 1}, ErrorCode.FENCED_MEMBER_EPOCH),
        ({"group_id": "missing"}, NO_GROUP),
        ({"group_id": "consumers"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"group_id": "consumers", "subscribed_topic_names": NAMES, **joins}, NO_GROUP),
    ]
    for fields, error in mistakes:
        member.client.refused(error, member.request(**fields), GROUP_COORDINATOR)
    for group in ("missing", "consumers"):
        member.client.refused(NO_GROUP, share.ShareGroupDescribeRequest(group_ids=(group,)), GROUP_COORDINATOR)


class OffsetsModel:
    """The start offsets of share groups without members, and the operations that compare a node with them."""

    def __init__(self, client: QueueClient) -> None:
        self.client = client
        self.sandbox = client.sandbox
        client.create_topic(NAMES[1], 2)
        self.ends = {(name, index): len(client.produce((name, index), 3)) for name in NAMES[:2] for index in range(2)}
        self.candidates = [*self.ends, (TOPIC, -1), (TOPIC, 2), (NAMES[2], 0)]
        """The partitions that requests name, among them some that do not exist."""
        self.starts: dict[str, dict[NamedPartition, int]] = {}
        """The start offsets of each group that exists."""

    def reset(self, group: str) -> None:
        rng = self.sandbox.rng
        starts = {partition: rng.randint(-1, 4) for partition in rng.sample(self.candidates, 3)}
        response = self.client.once(offsets_reset(group, starts))
        stored = self.starts.setdefault(group, {})
        promised = []
        for (name, index), start in starts.items():
            error = ErrorCode.NONE if (name, index) in self.ends else UNKNOWN
            promised.append((self._topic_id(name), index, ErrorCode.INVALID_REQUEST if start < 0 else error))
            if start >= 0 and not error:
                stored[name, index] = start
        actual = [
            (topic.topic_id, entry.partition_index, entry.error_code)
            for topic in response.responses
            for entry in topic.partitions
        ]
        self.sandbox.expect(f"the results of a reset to {starts}", actual, promised)

    def delete_offsets(self, group: str) -> None:
        names = self.sandbox.rng.sample(NAMES, 2)
        if group not in self.starts:
            self.client.refused(NO_GROUP, offsets_deletion(group, *names))
            return
        stored = {name for name, _ in self.starts[group]}
        promised = [
            (self._topic_id(name), 0 if name in stored else UNKNOWN, name not in stored and (name, 0) in self.ends)
            for name in names
        ]
        results = self.client.once(offsets_deletion(group, *names)).responses
        actual = [(topic.topic_id, topic.error_code, bool(topic.error_message)) for topic in results]
        self.sandbox.expect(f"the errors of deleting {names}, and whether they have messages", actual, promised)
        self.starts[group] = {
            (name, index): start for (name, index), start in self.starts[group].items() if name not in names
        }

    def delete_group(self, group: str) -> None:
        errors = errors_in(self.client.once(DeleteGroupsRequest(groups_names=(group,))))
        self.sandbox.expect("the error of DeleteGroups", errors, "" if group in self.starts else NO_GROUP.name)
        self.starts.pop(group, None)

    def check(self, group: str) -> None:
        """Describe either all offsets of a group, or those of some named partitions."""
        version = self.sandbox.rng.randrange(2)
        starts = self.starts.get(group, {})
        entry = share_offsets.DescribeShareGroupOffsetsRequestGroup(group_id=group)
        partitions = list(starts)
        if self.sandbox.happens():
            kind = share_offsets.DescribeShareGroupOffsetsRequestTopic
            entry.topics = tuple(kind(topic_name=name, partitions=(0, 1, 2, 1)) for name in NAMES)
            partitions = [(name, index) for name in NAMES for index in range(3)]
        promised = []
        for name, index in partitions:
            start = starts.get((name, index), -1)
            lag = max(0, self.ends[name, index] - start) if start >= 0 and version > 0 else -1
            promised.append((name, self._topic_id(name), index, start, lag, 0))
        response = self.client.succeed(share_offsets.DescribeShareGroupOffsetsRequest(groups=(entry,)), None, version)
        actual = [
            (topic.topic_name, topic.topic_id, shown.partition_index, shown.start_offset, shown.lag, shown.leader_epoch)
            for topic in response.groups[0].topics
            for shown in topic.partitions
        ]
        self.sandbox.expect(f"the offsets of {group}", sorted(actual), sorted(promised))

    def _topic_id(self, name: str) -> bytes:
        topic = self.client.cluster.image.topics.get(name)
        return messages.NO_ID if topic is None else topic.topic_id


def share_offsets_follow_model(sandbox: Sandbox) -> None:
    """Resets and deletions change exactly the offsets that they name, have an error for each partition that they cannot
    change, and survive a crash. The offsets of a deleted topic are not shown."""
    client = QueueClient(sandbox, {}, {"share.coordinator.state.topic.num.partitions": 2}, nodes=1, partitions=2)
    model = OffsetsModel(client)
    groups = ("auditors", "encoders")
    operations = [model.reset] * 20 + [model.delete_offsets] * 10 + [model.delete_group] * 5
    for operation in sandbox.rng.sample(operations, len(operations)):
        group = sandbox.rng.choice(groups)
        operation(group)
        model.check(group)
    client.commit("consumers", JOBS, 0)
    for group, error in (("", ErrorCode.INVALID_GROUP_ID), ("consumers", NO_GROUP)):
        client.refused(error, offsets_reset(group, {JOBS: 0}))
        client.refused(error, offsets_deletion(group, TOPIC))
    client.refused(NO_GROUP, offsets_deletion("missing", TOPIC))
    client.refused(NO_GROUP, offset_commit(GROUP, JOBS, 0), GROUP_COORDINATOR, OFFSETS_BY_NAME)
    description = partial(filled, share_offsets.DescribeShareGroupOffsetsRequest, 0)
    client.refused(ErrorCode.INVALID_GROUP_ID, description(group_id=""))
    client.succeed(description(group_id="g" * 32_767, partitions=(0,) * 19_999))
    client.refused(ErrorCode.INVALID_REQUEST, description(partitions=(0,) * 20_000))
    sandbox.expect("the groups of an empty request", client.succeed(description(groups=())).groups, ())
    client.cluster.crash()
    for group in (*groups, "consumers"):
        model.check(group)
    client.delete_topic(TOPIC)
    (described,) = client.succeed(description(group_id=GROUP, topics=None)).groups
    sandbox.expect("the offsets of a deleted topic", described.topics, ())
    client.succeed(DeleteGroupsRequest(groups_names=(GROUP,)))
    client.cluster.crash()
    sandbox.require(GROUP not in client.groups(), "a deleted group is back after a crash")
