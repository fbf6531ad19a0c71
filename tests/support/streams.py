"""Members of a streams group (KIP-1071) that talk to one node in a `Lab`, and their topologies."""

from typing import Any

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.streams.schema import ACTIVE, STANDBY, duties_in, lists_of, task_lists
from odradek.core.wire import streams as wire
from tests.support.consumers import Scene

QUICK = {"group_streams_assignment_interval_ms": 0, "group_streams_initial_rebalance_delay_ms": 0}


def internal(name: str, partitions: int = 0, factor: int = 0, **settings: str) -> Any:
    configs = [wire.StreamsGroupHeartbeatRequestKeyValue(key=k.replace("_", "."), value=v) for k, v in settings.items()]
    return wire.StreamsGroupHeartbeatRequestTopicInfo(
        name=name, partitions=partitions, replication_factor=factor, topic_configs=tuple(configs)
    )


def part(name: str, *inputs: Any, sinks: tuple[str, ...] = (), logs: tuple[Any, ...] = (), joined: bool = False) -> Any:
    """A subtopology.  An input is the name of a source topic, or an `internal` topic."""
    sources = tuple([it for it in inputs if isinstance(it, str)])
    others = tuple([it for it in inputs if not isinstance(it, str)])
    join = wire.CopartitionGroup(
        source_topics=tuple(range(len(sources))), repartition_source_topics=tuple(range(len(others)))
    )
    return wire.StreamsGroupHeartbeatRequestSubtopology(
        subtopology_id=name,
        source_topics=sources,
        repartition_source_topics=others,
        repartition_sink_topics=sinks,
        state_changelog_topics=logs,
        copartition_groups=(join,) if joined else (),
    )


def topology(*parts: Any, epoch: int = 0) -> Any:
    return wire.StreamsGroupHeartbeatRequestTopology(epoch=epoch, subtopologies=parts)


COUNTING = topology(part("0", "t", logs=(internal("log", cleanup_policy="compact"),)))


class StreamsScene(Scene):
    """Its members are threads of Kafka Streams."""

    def __init__(self, partitions: int = 4, limits: Any = None, **settings: Any) -> None:
        super().__init__(partitions, limits, **QUICK | settings)

    def described(self) -> Any:
        return self.client.ask(wire.StreamsGroupDescribeRequest(group_ids=("g",)), 0).groups[0]

    def joined(self, name: str, **said: Any) -> Any:
        member = StreamThread(self, name, **said)
        assert member.beat() == ErrorCode.NONE, member.answer
        return member

    def partitions(self, topic: str) -> int:
        found = self.lab.node.broker.metadata.image.topics.get(topic)
        return 0 if found is None else len(found.partitions)


class StreamThread:
    """Its process is the first letter of its name.  It gives up at once what a response takes away."""

    def __init__(self, scene: Scene, name: str, **said: Any) -> None:
        self.scene, self.id, self.epoch = scene, name, 0
        self.said = {"rebalance_timeout_ms": 10_000, "topology": COUNTING, "process_id": name[0]} | said
        self.owned: set[Any] = set()
        self.endpoints_epoch = -1
        self.version = 1
        self.answer: Any = None

    @property
    def active(self) -> list[int]:
        return sorted([task[1] for role, task in self.owned if role == ACTIVE])

    @property
    def standby(self) -> list[int]:
        return sorted([task[1] for role, task in self.owned if role == STANDBY])

    @property
    def statuses(self) -> dict[int, str]:
        return {it.status_code: it.status_detail for it in self.answer.status}

    def ask(self, owned: Any = None, **fields: Any) -> ErrorCode:
        """Send a heartbeat, and do not act on its response."""
        own = {"group_id": "g", "member_id": self.id, "member_epoch": self.epoch}
        own |= {"instance_id": self.said.get("instance_id"), "endpoint_information_epoch": self.endpoints_epoch}
        own |= task_lists(self.owned if owned is None else owned, wire.StreamsGroupHeartbeatRequestTaskIds)
        request = wire.StreamsGroupHeartbeatRequest(**own | ({} if self.epoch else self.said) | fields)
        self.answer = self.scene.client.ask(request, self.version)
        return ErrorCode(self.answer.error_code)

    def beat(self, **fields: Any) -> ErrorCode:
        code = self.ask(**fields)
        if not code:
            self.epoch, self.endpoints_epoch = self.answer.member_epoch, self.answer.endpoint_information_epoch
        if not code and self.answer.active_tasks is not None:
            self.owned = set(duties_in(lists_of(self.answer)))
        return code

    def poll(self) -> None:
        if self.beat() in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH):
            self.epoch, self.owned = 0, set()

    def leave(self, epoch: int = -1, **fields: Any) -> ErrorCode:
        self.owned = set()
        return self.ask(member_epoch=epoch, **fields)
