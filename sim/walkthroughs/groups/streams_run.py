"""This walkthrough compares a streams group with a model, while its members send random heartbeats."""

from collections import Counter
from collections.abc import Iterable
from typing import Any, Final

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.wire.streams import (
    EndpointToPartitions,
    StreamsGroupDescribeRequest,
    StreamsGroupHeartbeatRequestEndpoint,
    StreamsGroupHeartbeatRequestKeyValue,
    StreamsGroupHeartbeatRequestSubtopology,
    StreamsGroupHeartbeatRequestTaskIds,
    StreamsGroupHeartbeatRequestTaskOffset,
    StreamsGroupHeartbeatRequestTopicInfo,
    StreamsGroupHeartbeatRequestTopology,
)
from odradek.sim.clients.malformed import STREAMS
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.walkthroughs.groups.client import GROUP, LONG_MS, PARTITIONS, TOPIC
from odradek.sim.walkthroughs.groups.epoch_model import EpochModelMember, MemberFields, Task, Tasks
from odradek.sim.walkthroughs.groups.epoch_run import EpochRun, Heartbeat
from odradek.sim.walkthroughs.sandbox import Sandbox

CLICKS: Final = "clicks"
SOURCES: Final = {TOPIC: (TOPIC,), CLICKS: (CLICKS, "views")}
"""The source topics of each subtopology. That of `TOPIC` has state."""
CHANGELOG: Final = StreamsGroupHeartbeatRequestTopicInfo(name="changelog")
SUBTOPOLOGIES: Final = (
    StreamsGroupHeartbeatRequestSubtopology(
        subtopology_id=TOPIC, source_topics=SOURCES[TOPIC], state_changelog_topics=(CHANGELOG,)
    ),
    StreamsGroupHeartbeatRequestSubtopology(subtopology_id=CLICKS, source_topics=SOURCES[CLICKS]),
)
PLACEMENT_FIELDS: Final = ("process_id", "rack_id", "client_tags")
"""The fields whose change begins an epoch even if the member is static."""
OFFSET_FIELDS: Final = ("task_offsets", "task_end_offsets")

Endpoints = dict[str, list[Task]]
"""The active and standby partitions of each host."""


class StreamsRun(EpochRun):
    """A streams group whose topics are ready."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox, "streams")
        for name, size in ((CHANGELOG.name, len(PARTITIONS)), (CLICKS, 3), ("views", 1)):
            self.client.create_topic(name, size)
        self.standbys = 1
        self.client.configure(GROUP, {"streams.num.standby.replicas": self.standbys}, GROUP_RESOURCE)
        self.endpoints: dict[str, tuple[int, Endpoints]] = {}
        """The endpoints that each member knows, with their epoch."""
        self.sent_offsets: dict[str, list[tuple[int, int]]] = {}
        """The offsets in the last heartbeat, as (partition, offset), by the name of their field."""
        self.offsets: dict[str, dict[str, list[tuple[int, int]]]] = {}
        """The offsets that each member has reported to this process of the coordinator."""
        self.last_problem: object = None
        """The members, their processes, the topics and the settings for which the last target was computed."""
        self.weights |= {self.grow_topic: 0.4, self.change_standbys: 0.5}

    def restart(self) -> None:
        self.offsets.clear()
        super().restart()

    def remove(self, member: EpochModelMember) -> None:
        self.last_problem = None
        super().remove(member)

    def grow_topic(self) -> None:
        topic = self.rng.choice(SOURCES[CLICKS])
        self.client.change(topic_growth(topic, self.client.topics()[topic] + 1))

    def change_standbys(self) -> None:
        self.standbys = self.rng.choice((0, 1, 1, 2, 2))
        self.client.configure(GROUP, {"streams.num.standby.replicas": self.standbys}, GROUP_RESOURCE)

    def draw_fields(self, member_id: str) -> MemberFields:
        rng = self.rng
        fields = {
            "process_id": rng.choice(("p", "q", "r")),
            "rebalance_timeout_ms": LONG_MS + rng.randrange(2),
            "client_tags": (StreamsGroupHeartbeatRequestKeyValue(key="zone", value=rng.choice("xy")),),
        }
        optional = {
            "rack_id": rng.choice(("east", "west")),
            "user_endpoint": StreamsGroupHeartbeatRequestEndpoint(host=rng.choice(("north", "south")), port=80),
        }
        return fields | {name: value for name, value in optional.items() if self.sandbox.happens(0.7)}

    def request(self, sent: Heartbeat) -> Any:
        request = STREAMS(group_id=GROUP, member_id=sent.member_id, member_epoch=sent.epoch, **sent.fields)
        if sent.epoch == 0:
            request.topology = StreamsGroupHeartbeatRequestTopology(
                subtopologies=tuple(self.rng.sample(SUBTOPOLOGIES, 2))
            )
        request.endpoint_information_epoch = self.endpoints.get(sent.member_id, (0, {}))[0]
        if sent.owned is not None:
            request.active_tasks = _task_ids(task for task in sent.owned if task.is_active)
            request.standby_tasks = _task_ids(task for task in sent.owned if not task.is_active)
            request.warmup_tasks = ()
        self.sent_offsets = {
            name: [(self.rng.randrange(4), self.rng.randrange(99))]
            for name in OFFSET_FIELDS
            if self.sandbox.happens(0.2)
        }
        for name, ((partition, offset),) in self.sent_offsets.items():
            entries = [
                StreamsGroupHeartbeatRequestTaskOffset(subtopology_id=part, partition=partition, offset=offset)
                for part in (TOPIC, "unknown")
            ]
            setattr(request, name, tuple(entries))
        self.offsets = {name: offsets for name, offsets in self.offsets.items() if name in self.model.members}
        return request

    def describe(self) -> Any:
        return self.client.call(StreamsGroupDescribeRequest(group_ids=(GROUP,))).groups[0]

    def tasks_in(self, assignment: Any) -> Tasks:
        roles = ((True, assignment.active_tasks), (False, assignment.standby_tasks))
        return frozenset(
            Task(entry.subtopology_id, number, is_active)
            for is_active, entries in roles
            for entry in entries
            for number in entry.partitions
        )

    def inputs(self) -> dict[str, object]:
        return {"topics": self.client.topics(), "settings": self.standbys}

    def cause_of_epoch(self, member: EpochModelMember, earlier: MemberFields | None) -> str:
        if earlier is None:
            return "member joined"
        names = PLACEMENT_FIELDS if "instance_id" in member.fields else (*earlier, *member.fields)
        return "member changed" if any(earlier.get(name) != member.fields.get(name) for name in names) else ""

    def judge_targets(self, targets: dict[str, Tasks]) -> None:
        sandbox, members, sizes = self.sandbox, self.model.members, self.client.topics()
        threads = Counter(member.process for member in members.values())
        tasks = [
            Task(name, number)
            for name, topics in SOURCES.items()
            for number in range(max(sizes[topic] for topic in topics))
        ]
        standbys = [task.other_role for task in tasks if task.name == TOPIC] * min(self.standbys, len(threads) - 1)
        sandbox.expect(
            "the tasks of the target",
            sorted(task for target in targets.values() for task in target),
            sorted(tasks + standbys),
        )
        copies = {
            (members[name].process, task.name, task.number) for name, target in targets.items() for task in target
        }
        sandbox.require(len(copies) == len(tasks + standbys), "a process gets two copies of a task")
        stateful = frozenset(task for task in tasks if task.name == TOPIC)
        for counted in (stateful, frozenset(tasks)):
            shares = [len(target & counted) for target in targets.values()]
            sandbox.require(max(shares) - min(shares) <= 1, f"{len(counted)} active tasks are divided into {shares}")
        for name, target in targets.items():
            before, after = members[name].target & stateful, target & stateful
            sandbox.require(before <= after or after <= before, f"{name} exchanges one task with state for another")
        for process, size in threads.items():
            load = sum(len(target & stateful) for name, target in targets.items() if members[name].process == process)
            sandbox.require(
                load < len(stateful) * size / len(members) + 1,
                f"{size} of {len(members)} threads get {load} tasks with state",
            )

        problem = ({name: member.process for name, member in members.items()}, self.inputs())
        if problem == self.last_problem:
            for name, member in members.items():
                is_overloaded = len(member.target) >= len(copies) / len(members) + 1
                moved = sorted(task for task in member.target - targets[name] if task.is_active or not is_overloaded)
                sandbox.expect(f"the tasks that {name} loses although nothing has changed", moved, [])
        self.last_problem = problem

    def check_response(self, sent: Heartbeat, response: Any, *, has_news: bool) -> None:
        assigned = frozenset(self.model.members[sent.member_id].assigned)
        actual = None if response.active_tasks is None else sorted(self.tasks_in(response))
        promised = sorted(assigned) if has_news or sent.owned not in (None, assigned) else None
        self.sandbox.expect(
            f"the tasks and the statuses for {sent.member_id}", (actual, response.status), (promised, ())
        )
        self.offsets.setdefault(sent.member_id, {}).update(self.sent_offsets)

        epoch, known = self.endpoints.get(sent.member_id, (0, {}))
        if sent.epoch == 0 or epoch != response.endpoint_information_epoch:
            entries = response.partitions_by_user_endpoint
            self.sandbox.require(
                entries is not None or sent.epoch == 0, "a new epoch of the endpoints comes without them"
            )
            known = {entry.user_endpoint.host: _served_by(entry) for entry in entries or ()}
        else:
            self.sandbox.expect("the endpoints for a member that has them", response.partitions_by_user_endpoint, None)
        self.endpoints[sent.member_id] = (response.endpoint_information_epoch, known)
        self.sandbox.expect(f"the endpoints that {sent.member_id} knows", known, self._promised_endpoints())

    def _promised_endpoints(self) -> Endpoints:
        sizes = self.client.topics()
        endpoints: Endpoints = {}
        for member in self.model.members.values():
            if endpoint := member.fields.get("user_endpoint"):
                served = [
                    task._replace(name=topic)
                    for task in member.assigned
                    for topic in SOURCES[task.name]
                    if task.number < sizes[topic]
                ]
                endpoints[endpoint.host] = sorted(endpoints.get(endpoint.host, []) + served)
        return endpoints

    def check_description(self, shown: Any, member: EpochModelMember) -> None:
        endpoint = member.fields.get("user_endpoint")
        actual = (
            sorted(self.tasks_in(shown.assignment)),
            shown.process_id,
            shown.user_endpoint and shown.user_endpoint.host,
        )
        self.sandbox.expect(
            f"the member {member.id}", actual, (sorted(member.assigned), member.process, endpoint and endpoint.host)
        )
        for name in OFFSET_FIELDS:
            offsets = [(entry.partition, entry.offset) for entry in getattr(shown, name)]
            self.sandbox.expect(f"the {name} of {member.id}", offsets, self.offsets.get(member.id, {}).get(name, []))


def _task_ids(tasks: Iterable[Task]) -> tuple[StreamsGroupHeartbeatRequestTaskIds, ...]:
    return tuple(
        StreamsGroupHeartbeatRequestTaskIds(subtopology_id=task.name, partitions=(task.number,))
        for task in sorted(tasks)
    )


def _served_by(endpoint: EndpointToPartitions) -> list[Task]:
    roles = ((True, endpoint.active_partitions), (False, endpoint.standby_partitions))
    return sorted(
        Task(topic.topic, index, is_active)
        for is_active, topics in roles
        for topic in topics
        for index in topic.partitions
    )


def streams_group_follows_model(sandbox: Sandbox) -> None:
    """A streams group raises its epoch exactly when it has a cause, and moves tasks and standbys as KIP-1071 says.
    After each of its heartbeats a member knows the current endpoints. A restart loses only the reported offsets."""
    StreamsRun(sandbox).play()
