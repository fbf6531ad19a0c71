"""These walkthroughs check the promises about streams groups (`docs/using/consumer-groups.md`)."""

from collections import Counter
from typing import Any, Final

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.wire import streams as wire
from odradek.sim.clients.malformed import REBALANCE_MS, topology
from odradek.sim.clients.scripted.members import ACTIVE, STANDBY, ScriptedStreamThread, Task, tasks_in
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections
from odradek.sim.walkthroughs.members import ROUNDS_MAX
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

GROUP: Final = "application"
STATELESS, STATEFUL = "0", "1"
MISSING_SOURCE_TOPICS, INCORRECTLY_PARTITIONED_TOPICS, SHUTDOWN_APPLICATION, MISSING_CLIENT_TAGS = 1, 2, 4, 6


_COMPACTED: Final = (wire.StreamsGroupHeartbeatRequestKeyValue(key="cleanup.policy", value="compact"),)
TOPOLOGY: Final = wire.StreamsGroupHeartbeatRequestTopology(
    subtopologies=(
        wire.StreamsGroupHeartbeatRequestSubtopology(
            subtopology_id=STATELESS,
            source_topics=("left", "right"),
            repartition_sink_topics=("repartition",),
            copartition_groups=(wire.CopartitionGroup(source_topics=(0, 1)),),
        ),
        wire.StreamsGroupHeartbeatRequestSubtopology(
            subtopology_id=STATEFUL,
            repartition_source_topics=(wire.StreamsGroupHeartbeatRequestTopicInfo(name="repartition"),),
            state_changelog_topics=(
                wire.StreamsGroupHeartbeatRequestTopicInfo(name="changelog", topic_configs=_COMPACTED),
            ),
        ),
    )
)
"""A topology that joins two topics, repartitions the result, and aggregates it."""


class StreamsMember(Connections, ScriptedStreamThread):
    """A stream thread of the process `process`. It confirms each assignment with its next heartbeat."""

    def __init__(self, cluster: SandboxCluster, name: str, process: str, **fields: Any) -> None:
        Connections.__init__(self, cluster, name)
        self.process = process
        join_fields = {"topology": fields.pop("topology", TOPOLOGY)}
        fields = {"rebalance_timeout_ms": REBALANCE_MS, "process_id": process} | fields
        ScriptedStreamThread.__init__(self, GROUP, name, join_fields, fields)
        self.endpoints: list[tuple[str, str, int]] = []
        """The host, topic and number of each active partition of the application, as this thread knows them."""

    @property
    def active(self) -> list[Task]:
        return self.tasks(ACTIVE)

    @property
    def standby(self) -> list[Task]:
        return self.tasks(STANDBY)

    def heartbeat(self) -> Any:
        self.beat()
        response = self.response
        self.sandbox.require(not response.warmup_tasks, f"{self.name} gets warm-up tasks")
        if response.partitions_by_user_endpoint is not None:
            self.endpoints = [
                (entry.user_endpoint.host, topic.topic, index)
                for entry in response.partitions_by_user_endpoint
                for topic in entry.active_partitions
                for index in topic.partitions
            ]
        return response

    def exchange(self, request: Any, version: int) -> Any:
        return self.succeed(request, GROUP_COORDINATOR, version)


def _reconcile(client: SandboxClient, threads: list[StreamsMember]) -> None:
    """Send heartbeats until the group is Stable. Meanwhile no task is active twice, or twice in one process."""
    sandbox = client.sandbox
    for _ in range(ROUNDS_MAX):
        for thread in threads:
            thread.heartbeat()
            copies = [(owner.process, task) for owner in threads for task in owner.active + owner.standby]
            copies += [("active", task) for owner in threads for task in owner.active]
            sandbox.expect(
                "the tasks that run twice", [copy for copy, count in Counter(copies).items() if count > 1], []
            )
        if client.groups()[GROUP] == "streams Stable":
            return
        sandbox.sleep(50)
    sandbox.fail(f"the group is {client.groups()[GROUP]} after {ROUNDS_MAX} heartbeats of each member")


def streams_group_prepares_topics(sandbox: Sandbox) -> None:
    """A group runs no task while its topics are missing or do not fit, and the broker creates its internal topics."""
    size = sandbox.rng.randint(2, 4)
    client = SandboxClient(SandboxCluster(sandbox))
    client.create_topic("left", size)
    client.commit(GROUP, ("left", 0), 7)
    thread = StreamsMember(client.cluster, "thread", "process")

    def check_not_ready(status: int) -> None:
        client.cluster.maybe_crash()
        for _ in range(2):
            thread.heartbeat()
        actual = (client.groups()[GROUP], list(thread.statuses), thread.active)
        sandbox.expect("the state, the statuses and the tasks", actual, ("streams NotReady", [status], []))

    check_not_ready(MISSING_SOURCE_TOPICS)
    client.create_topic("right", size - 1)
    check_not_ready(INCORRECTLY_PARTITIONED_TOPICS)
    client.change(topic_growth("right", size))
    _reconcile(client, [thread])
    client.cluster.settle()
    sizes = [client.topics().get("repartition"), client.topics().get("changelog"), len(thread.active)]
    sandbox.expect("the partitions of the internal topics, and the tasks", sizes, [size, size, 2 * size])
    sandbox.expect("the changelog", client.settings("changelog", "cleanup.policy"), {"cleanup.policy": "compact"})
    for name in ("left", "right"):
        client.change(topic_growth(name, size + 1))
    check_not_ready(INCORRECTLY_PARTITIONED_TOPICS)

    changed = StreamsMember(client.cluster, "changed", "process", topology=topology("left"))
    changed.refused(ErrorCode.INVALID_REQUEST, changed.heartbeat_request(), GROUP_COORDINATOR)
    thread.leave()
    _reconcile(client, [changed])
    sandbox.expect("the number of tasks of a new topology", len(changed.active), size + 1)
    sandbox.expect("the offset after a change of the topology", client.committed(GROUP, ("left", 0)), 7)


def _prepared_client(sandbox: Sandbox, size: int, settings: Settings) -> SandboxClient:
    """Return a client of a new cluster that has all topics of `TOPOLOGY`, and these settings for the group."""
    client = SandboxClient(SandboxCluster(sandbox, nodes=1))
    for name in ("left", "right", "repartition", "changelog"):
        client.create_topic(name, size)
    client.configure(GROUP, settings, GROUP_RESOURCE)
    return client


def streams_tasks_are_balanced(sandbox: Sandbox) -> None:
    """Threads get equal shares of all tasks and of those with state, and standbys run in other processes."""
    rng = sandbox.rng
    size, standbys = rng.randint(2, 6), rng.randint(0, 2)
    client = _prepared_client(sandbox, size, {"streams.num.standby.replicas": standbys})
    threads: list[StreamsMember] = []
    for number in range(6):
        if len(threads) < 3 or sandbox.happens():
            threads.insert(0, StreamsMember(client.cluster, f"thread{number}", f"process{rng.randrange(4)}"))
        else:
            threads.pop(rng.randrange(len(threads))).leave()
            client.cluster.maybe_crash()
        _reconcile(client, threads)
        for subtopologies in ((STATEFUL,), (STATEFUL, STATELESS)):
            shares = [sum(name in subtopologies for name, _ in thread.active) for thread in threads]
            is_balanced = sum(shares) == size * len(subtopologies) and max(shares) - min(shares) <= 1
            sandbox.require(is_balanced, f"the tasks of the subtopologies {subtopologies} are divided into {shares}")
        copies = min(standbys, len({thread.process for thread in threads}) - 1)
        actual = sorted(task for thread in threads for task in thread.standby)
        sandbox.expect("the standbys", actual, sorted([(STATEFUL, index) for index in range(size)] * copies))


def streams_tasks_follow_state(sandbox: Sandbox) -> None:
    """After the initial delay a task goes to the most recent local state. It stays there, or moves to its standby."""
    settings = {"streams.initial.rebalance.delay.ms": 2000, "streams.num.standby.replicas": 1}
    settings |= {"streams.task.offset.interval.ms": 77_000, "streams.acceptable.recovery.lag": 77}
    client = _prepared_client(sandbox, 1, settings)
    task = (STATEFUL, 0)
    by_offset: dict[int, StreamsMember] = {}
    for number, offset in enumerate(sandbox.rng.sample(range(10, 99), 4)):
        state = (wire.StreamsGroupHeartbeatRequestTaskOffset(subtopology_id=STATEFUL, partition=0, offset=offset),)
        by_offset[offset] = StreamsMember(client.cluster, f"thread{number}", f"process{number}", task_offsets=state)
        response = by_offset[offset].heartbeat()
        actual = (response.task_offset_interval_ms, response.acceptable_recovery_lag)
        sandbox.expect("the settings in a response", actual, (77_000, 77))
    threads = list(by_offset.values())
    owner = by_offset[max(by_offset)]
    sandbox.sleep(2000 - MARGIN_MS)
    owner.heartbeat()
    sandbox.expect("the tasks during the initial delay", owner.active, [])
    sandbox.sleep(MARGIN_MS)
    _reconcile(client, threads)
    sandbox.expect("the tasks of the process with the most recent state", owner.active, [task])

    client.cluster.maybe_crash()
    for thread in threads:
        thread.fields["task_offsets"] = ()
    before = [thread.active for thread in threads]
    threads.append(StreamsMember(client.cluster, "another", "another"))
    _reconcile(client, threads)
    sandbox.expect("the tasks after a thread has joined", [thread.active for thread in threads], [*before, []])
    standbys = [thread.name for thread in threads if thread.standby]
    owner.leave()
    threads.remove(owner)
    _reconcile(client, threads)
    sandbox.expect("the next owner", [thread.name for thread in threads if task in thread.active], standbys)


def streams_group_informs_members(sandbox: Sandbox) -> None:
    """Members learn of missing client tags, of the endpoints that have each partition, and of a shutdown."""
    client = _prepared_client(sandbox, 2, {"streams.rack.aware.assignment.tags": "zone"})
    zone = (wire.StreamsGroupHeartbeatRequestKeyValue(key="zone", value="a"),)
    tagged, untagged = (
        StreamsMember(
            client.cluster,
            name,
            name,
            client_tags=tags,
            user_endpoint=wire.StreamsGroupHeartbeatRequestEndpoint(host=name, port=80),
        )
        for name, tags in (("tagged", zone), ("untagged", ()))
    )

    def check_endpoints(*threads: StreamsMember) -> None:
        _reconcile(client, list(threads))
        client.cluster.maybe_crash()
        tagged.heartbeat()
        sources = {STATELESS: ("left", "right"), STATEFUL: ("repartition",)}
        promised = [
            (thread.name, topic, index)
            for thread in threads
            for name, index in thread.active
            for topic in sources[name]
        ]
        sandbox.expect("the partitions of the endpoints", sorted(tagged.endpoints), sorted(promised))
        group = client.succeed(wire.StreamsGroupDescribeRequest(group_ids=(GROUP,)), GROUP_COORDINATOR).groups[0]
        described = {member.member_id: tasks_in(member.assignment.active_tasks) for member in group.members}
        sandbox.expect("the described tasks", described, {thread.name: thread.active for thread in threads})

    check_endpoints(tagged, untagged)
    sandbox.expect("the statuses", (list(tagged.statuses), list(untagged.statuses)), ([], [MISSING_CLIENT_TAGS]))
    untagged.fields["shutdown_application"] = True
    untagged.leave()
    tagged.heartbeat()
    sandbox.expect(
        "the statuses after a member has requested a shutdown", list(tagged.statuses), [SHUTDOWN_APPLICATION]
    )
    sandbox.expect("the logged shutdowns", len(client.cluster.logged("member asked to shut down")), 1)
    check_endpoints(tagged)
    tagged.leave()
    restarted = StreamsMember(client.cluster, "restarted", "restarted", client_tags=zone)
    _reconcile(client, [restarted])
    sandbox.expect("the statuses after the group was empty", list(restarted.statuses), [])
