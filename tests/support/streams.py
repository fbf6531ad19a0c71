"""This module has members of a streams group (KIP-1071) that send their requests to one node in a `Lab`, and their
topologies."""

from typing import Any

from odradek.core.errors import ErrorCode
from odradek.core.wire import streams as wire
from odradek.sim.clients.scripted.members import ACTIVE, STANDBY, ScriptedStreamThread
from tests.support.consumers import Scene

QUICK = {"group_streams_assignment_interval_ms": 0}


def internal(name: str, partitions: int = 0, factor: int = 0, **settings: str) -> Any:
    configs = [wire.StreamsGroupHeartbeatRequestKeyValue(key=k.replace("_", "."), value=v) for k, v in settings.items()]
    return wire.StreamsGroupHeartbeatRequestTopicInfo(
        name=name, partitions=partitions, replication_factor=factor, topic_configs=tuple(configs)
    )


def part(name: str, *inputs: Any, sinks: tuple[str, ...] = (), logs: tuple[Any, ...] = (), joined: bool = False) -> Any:
    """A subtopology.  An input is the name of a source topic, or an `internal` topic."""
    sources = tuple([item for item in inputs if isinstance(item, str)])
    others = tuple([item for item in inputs if not isinstance(item, str)])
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
    """This is a `Scene` whose members are threads of Kafka Streams."""

    def __init__(self, partitions: int = 4, limits: Any = None, **settings: Any) -> None:
        super().__init__(partitions, limits, **QUICK | settings)

    def described(self) -> Any:
        return self.client.request(wire.StreamsGroupDescribeRequest(group_ids=("g",)), 0).groups[0]

    def joined(self, name: str, **fields: Any) -> Any:
        member = StreamThread(self, name, **fields)
        assert member.beat() == ErrorCode.NONE, member.response
        return member

    def partitions(self, topic: str) -> int:
        found = self.lab.node.broker.metadata.image.topics.get(topic)
        return 0 if found is None else len(found.partitions)


class StreamThread(ScriptedStreamThread):
    """This is a member of a streams group that gives up revoked tasks at once. Its process id is the first letter of
    its name."""

    def __init__(self, scene: Scene, name: str, **fields: Any) -> None:
        join_fields = {"rebalance_timeout_ms": 10_000, "topology": COUNTING, "process_id": name[0]} | fields
        super().__init__("g", name, join_fields, {"instance_id": fields.get("instance_id")})
        self.scene = scene

    @property
    def active(self) -> list[int]:
        return sorted([task[1] for role, task in self.owned if role == ACTIVE])

    @property
    def standby(self) -> list[int]:
        return sorted([task[1] for role, task in self.owned if role == STANDBY])

    def exchange(self, request: Any, version: int) -> Any:
        return self.scene.client.request(request, version)
