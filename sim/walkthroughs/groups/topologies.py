"""These walkthroughs check how the broker lays out the topologies of streams groups, and assigns many tasks."""

from random import Random
from typing import Any, Final

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.wire.streams import CopartitionGroup, Status, StreamsGroupDescribeRequest
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestSubtopology as Subtopology
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestTopicInfo as TopicInfo
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestTopology as Topology
from odradek.sim.clients.malformed import topology
from odradek.sim.clients.scripted.members import LEAVES, PAUSES
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.groups.client import GROUP, TOPIC, GroupClient, streams_heartbeat
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

SOURCE_SIZES: Final = {"one": 1, "two": 2, "pair": 2, "three": 3}
STALE_TOPOLOGY, MISSING_SOURCE_TOPICS, INCORRECTLY_PARTITIONED_TOPICS, MISSING_INTERNAL_TOPICS = range(4)
SHUTDOWN_APPLICATION, ASSIGNMENT_DELAYED, MISSING_CLIENT_TAGS = range(4, 7)
CREATION_RETRY_MS: Final = 3000


def _statuses(response: Any) -> list[int]:
    return [status.status_code for status in response.status]


def _draw_topology(rng: Random, prefix: str) -> tuple[Topology, dict[str, int]]:
    """Draw two subtopologies that feed a third through repartition topics. Returns the topology, and the partition
    counts of its internal topics; none if joined topics do not fit."""
    parts, inputs = [], []
    sizes = {}
    for side in ("left", "right"):
        sources = tuple(rng.sample(list(SOURCE_SIZES), rng.randint(1, 2)))
        topic = TopicInfo(name=f"{prefix}-{side}", partitions=rng.choice((0, 0, 0, 1, 2)))
        parts.append(Subtopology(subtopology_id=side, source_topics=sources, repartition_sink_topics=(topic.name,)))
        inputs.append(topic)
        sizes[topic.name] = topic.partitions or max(SOURCE_SIZES[name] for name in sources)
    sources = tuple(rng.sample(list(SOURCE_SIZES), rng.choice((0, 0, 1))))
    changelog = TopicInfo(name=f"{prefix}-changelog")
    last = Subtopology(
        subtopology_id="last",
        source_topics=sources,
        repartition_source_topics=tuple(inputs),
        state_changelog_topics=(changelog,),
    )
    drawn = Topology(subtopologies=(*parts, last))
    source_sizes = [SOURCE_SIZES[name] for name in sources]
    if rng.random() < 0.6:
        last.copartition_groups = (
            CopartitionGroup(source_topics=(0,) * len(sources), repartition_source_topics=(0, 1)),
        )
        fixed = {*source_sizes, *(topic.partitions for topic in inputs)} - {0}
        if len(fixed) > 1:
            return drawn, {}
        sizes = dict.fromkeys(sizes, max(fixed or sizes.values()))
    return drawn, sizes | {changelog.name: max(*sizes.values(), *source_sizes)}


def streams_topologies_are_laid_out(sandbox: Sandbox) -> None:
    """The broker creates the internal topics of a random topology with the sizes that Kafka Streams would give them. A
    failed creation is reported to the members, logged once, and tried again after 3 s. Each status has its cause."""
    client = GroupClient(sandbox, nodes=1, limits={"auto_created_topics_per_request": 2})
    for name, size in SOURCE_SIZES.items():
        client.create_topic(name, size)
    for group in "abcdefgh":
        drawn, sizes = _draw_topology(sandbox.rng, group)
        creating = ([MISSING_INTERNAL_TOPICS], 500)
        steps = [creating, creating, ([], 5000)] if sizes else [([INCORRECTLY_PARTITIONED_TOPICS], 5000)]
        for promised in steps:
            response = client.check(streams_heartbeat(group, topology=drawn))
            sandbox.expect(
                "the statuses and the interval", (_statuses(response), response.heartbeat_interval_ms), promised
            )
            sandbox.sleep(50)
        created = {name: size for name, size in client.topics().items() if name.startswith(f"{group}-")}
        sandbox.expect(f"the internal topics of {drawn}", created, sizes)
        with_processors = sandbox.happens()
        request = StreamsGroupDescribeRequest(group_ids=(group,), include_topology_description=with_processors)
        (described,) = client.check(request).groups
        (changelog,) = [topic for part in described.topology.subtopologies for topic in part.state_changelog_topics]
        sandbox.expect(
            "the described changelog and the status of the processors",
            (changelog.partitions, described.topology_description_status),
            (sizes.get(changelog.name, 0), with_processors),
        )
    _check_failed_creation(client)
    _check_statuses(client)


def _check_failed_creation(client: GroupClient) -> None:
    sandbox, cluster = client.sandbox, client.cluster
    changelog = TopicInfo(name="replicated", replication_factor=2)
    request = streams_heartbeat(GROUP, topology=topology(TOPIC, state_changelog_topics=(changelog,)))
    client.check(request)
    for pause_ms, attempts in ((50, 1), (CREATION_RETRY_MS - MARGIN_MS, 1), (2 * MARGIN_MS, 2), (50, 2)):
        sandbox.sleep(pause_ms)
        response = client.check(request)
        details = " ".join(status.status_detail for status in response.status)
        sandbox.require(
            "replication factor" in details.lower(), f"the status does not say why a creation failed: {details}"
        )
        logged = [
            sum(fields["group"] == GROUP for fields in cluster.logged(f"internal topics of a streams group {what}"))
            for what in ("requested", "not created")
        ]
        sandbox.expect(
            "the interval, the attempts and the warnings",
            [response.heartbeat_interval_ms, *logged],
            [5000, attempts, 1],
        )
    sandbox.sleep(CREATION_RETRY_MS)
    client.check(streams_heartbeat(GROUP, member_epoch=LEAVES))
    sandbox.expect(
        "the attempts after the last member has left",
        sum(fields["group"] == GROUP for fields in cluster.logged("internal topics of a streams group requested")),
        2,
    )


def _check_statuses(client: GroupClient) -> None:
    expect = client.sandbox.expect
    for names, shown in (("wxy", "w, x, y"), ("wxyz", "w, x, y and 1 additional topics")):
        response = client.check(streams_heartbeat(names, topology=topology(*names)))
        expect(
            "the statuses",
            response.status,
            (Status(status_code=MISSING_SOURCE_TOPICS, status_detail=f"Source topics {shown} are missing."),),
        )
    for tasks, topics, status in (
        (10_000, 10, MISSING_INTERNAL_TOPICS),
        (10_001, 1, INCORRECTLY_PARTITIONED_TOPICS),
        (9091, 11, INCORRECTLY_PARTITIONED_TOPICS),
    ):
        # One node cannot have two replicas, so this topic is never created.
        huge = TopicInfo(name="huge", partitions=tasks, replication_factor=2)
        response = client.check(
            streams_heartbeat(str(tasks), topology=topology(*[TOPIC] * (topics - 1), repartition_source_topics=(huge,)))
        )
        expect(f"the statuses with {tasks} tasks of {topics} topics", _statuses(response), [status])

    def join(member_id: str, epoch: int = 1, version: int = 1, error: str = "", **fields: Any) -> list[int]:
        sent = Topology(epoch=epoch, subtopologies=topology(TOPIC).subtopologies)
        return _statuses(
            client.check(streams_heartbeat(GROUP, member_id=member_id, topology=sent, **fields), error, version)
        )

    client.configure(
        GROUP, {"streams.assignment.interval.ms": 2000, "streams.rack.aware.assignment.tags": "zone"}, GROUP_RESOURCE
    )
    expect("the statuses of the only member", join("m", instance_id="i"), [MISSING_CLIENT_TAGS])
    join("newer", epoch=2, error="INVALID_REQUEST")
    expect(
        "the statuses of an older application", join("older", epoch=0, version=0), [STALE_TOPOLOGY, ASSIGNMENT_DELAYED]
    )
    client.sandbox.sleep(2000)
    for _ in range(2):
        expect(
            "the statuses in a shutdown", join("older", version=0, shutdown_application=True), [SHUTDOWN_APPLICATION]
        )
    expect("the logged shutdowns", len(client.cluster.logged("member asked to shut down")), 1)
    client.check(streams_heartbeat(GROUP, member_id="older", member_epoch=LEAVES))
    client.check(streams_heartbeat(GROUP, instance_id="i", member_epoch=PAUSES))
    expect("the statuses after all members had stopped", join("m", version=0, instance_id="i"), [])


def streams_assignment_is_computed_in_slices(sandbox: Sandbox) -> None:
    """The target of a large group is computed after the heartbeat that needs it. If members join or are replaced
    meanwhile, the target is that of the new members."""
    client = GroupClient(sandbox, nodes=1, limits={"shard_work_per_step": 10})
    client.create_topic("wide", 20)
    large = Topology(
        subtopologies=tuple(Subtopology(subtopology_id=str(number), source_topics=("wide",)) for number in range(130))
    )

    def join(member_id: str, instance_id: str) -> Any:
        return streams_heartbeat(GROUP, member_id=member_id, instance_id=instance_id, topology=large)

    def send_together(*requests: Any) -> None:
        for request in requests:
            client.send(request, GROUP_COORDINATOR)
        for request in requests:
            sandbox.expect(
                "the statuses", _statuses(client.receive()), [] if request.member_epoch else [ASSIGNMENT_DELAYED]
            )
        sandbox.sleep(MARGIN_MS)

    def check_shares(promised: dict[str, int]) -> None:
        members = client.check(StreamsGroupDescribeRequest(group_ids=(GROUP,))).groups[0].members
        shares = {
            member.member_id: sum(len(entry.partitions) for entry in member.target_assignment.active_tasks)
            for member in members
        }
        sandbox.expect("the numbers of tasks in the target", shares, promised)

    send_together(join("a", "first"))
    check_shares({"a": 2600})
    pause = streams_heartbeat(GROUP, member_id="b", instance_id="second", member_epoch=PAUSES)
    send_together(join("b", "second"), pause, join("c", "second"))
    check_shares({"a": 1300, "c": 1300})
    send_together(join("d", "third"), streams_heartbeat(GROUP, member_id="d", member_epoch=LEAVES))
    sandbox.expect("the group whose computation is outdated", client.groups(), {GROUP: "streams Assigning"})
