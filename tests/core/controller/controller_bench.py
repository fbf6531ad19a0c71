"""A controller over an image, with brokers that send requests to it; its decisions are applied to the image."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from odradek.core.config.values import BrokerConfig, parse_broker
from odradek.core.controller.controller import Controller
from odradek.core.controller.partitions.moves import LeaderMove, force
from odradek.core.controller.state.image import NO_LEADER, Image, PartitionImage
from odradek.core.controller.state.view import Decision
from odradek.core.limits import Limits
from odradek.core.types import NodeId, TopicPartition
from odradek.core.wire.brokers import (
    BrokerHeartbeatRequest,
    BrokerHeartbeatResponse,
    BrokerRegistrationRequest,
    BrokerRegistrationRequestListener,
)
from odradek.core.wire.placement import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    BrokerState,
)
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig

LISTENER = BrokerRegistrationRequestListener(name="PLAINTEXT", host="localhost", port=9092, security_protocol=0)


def directory(node: int) -> bytes:
    """The id of a broker's data directory."""
    return bytes([node + 1] * 16)


class Cluster:
    """A controller whose decisions are committed at once, and brokers that send requests to it."""

    def __init__(self, brokers: int = 1, config: BrokerConfig | None = None, limits: Limits | None = None) -> None:
        self.image = Image("a-cluster")
        self.controller = Controller(self.image, config or parse_broker({}), limits or Limits(), Random(7))
        self.log: list[Any] = []
        self.lives = 0
        for node in range(brokers):
            self.join(node)

    def commit(self, decision: Decision[Any]) -> Any:
        for record in decision.records:
            self.image.apply(record)
            self.log.append(record)
        return decision.reply

    def registration(self, node: int, clean: bool = False, **more: Any) -> BrokerRegistrationRequest:
        """What a new process of this broker sends.  `clean`: the last one stopped cleanly."""
        self.lives += 1
        old = self.image.brokers.get(NodeId(node))
        fields: dict[str, Any] = {
            "cluster_id": "a-cluster",
            "incarnation_id": self.lives.to_bytes(16, "big"),
            "listeners": (LISTENER,),
            "rack": None,
            "log_dirs": (directory(node),),
            "previous_broker_epoch": old.epoch if clean and old is not None else -1,
        }
        return BrokerRegistrationRequest(broker_id=node, **(fields | more))

    def join(self, node: int, clean: bool = False, caught_up: bool = True, alive: bool = False, **more: Any) -> int:
        """A process of this broker starts; its epoch."""
        request = self.registration(node, clean, **more)
        reply = self.commit(self.controller.register(request, len(self.log) + 1, alive, caught_up))
        return int(reply.broker_epoch)

    def beat(self, node: int, new_leaders_known: bool = False, **more: Any) -> BrokerHeartbeatResponse:
        """A heartbeat of the registered process, which has applied everything."""
        fields = {"broker_epoch": self.image.brokers[NodeId(node)].epoch, "current_metadata_offset": len(self.log)}
        request = BrokerHeartbeatRequest(broker_id=node, **(fields | more))
        reply = self.commit(self.controller.heartbeat(request, new_leaders_known))
        assert isinstance(reply, BrokerHeartbeatResponse)
        return reply

    def fence(self, node: int) -> None:
        self.commit(self.controller.fence(NodeId(node), self.image.brokers[NodeId(node)].epoch))

    def move_leader(self, successor: int, name: str = "t", number: int = 0) -> None:
        """Elect a member of the ISR, as the controller does when a hand-over must not be put off."""
        topic = self.image.topics[name]
        move = LeaderMove(TopicPartition(topic.topic_id, number), topic.partitions[number].leader, NodeId(successor))
        self.commit(self.controller.decide(force, [move]))

    def ask_isr(self, leader: int, isr: Sequence[int], name: str = "t", number: int = 0, **more: Any) -> Any:
        """A leader that knows everything asks for another ISR; the answer for the partition."""
        topic = self.image.topics[name]
        state, brokers = topic.partitions[number], self.image.brokers
        fields: dict[str, Any] = {
            "partition_index": number,
            "leader_epoch": state.leader_epoch,
            "partition_epoch": state.partition_epoch,
            "new_isr_with_epochs": tuple(
                BrokerState(broker_id=node_id, broker_epoch=brokers[NodeId(node_id)].epoch if node_id in brokers else 1)
                for node_id in isr
            ),
        }
        request = AlterPartitionRequest(
            broker_id=leader,
            broker_epoch=brokers[NodeId(leader)].epoch,
            topics=(
                AlterPartitionRequestTopicData(
                    topic_id=topic.topic_id, partitions=(AlterPartitionRequestPartitionData(**(fields | more)),)
                ),
            ),
        )
        return self.commit(self.controller.alter_partitions(request)).topics[0].partitions[0]

    def create(self, *names: str) -> Any:
        """Topics with the defaults of the controller's broker."""
        wanted = [CreatableTopic(name=name, num_partitions=-1, replication_factor=-1) for name in names]
        return self.commit(self.controller.create_topics(wanted))

    def topic(self, *replicas: Sequence[int], name: str = "t", **settings: str) -> Callable[[int], PartitionImage]:
        """A topic with these partitions, and a way to look at each."""
        wanted = CreatableTopic(
            name=name,
            num_partitions=-1,
            replication_factor=-1,
            assignments=tuple(
                CreatableReplicaAssignment(partition_index=number, broker_ids=tuple(ids))
                for number, ids in enumerate(replicas)
            ),
            configs=tuple(
                CreatableTopicConfig(name=key.replace("_", "."), value=value) for key, value in settings.items()
            ),
        )
        (result,) = self.commit(self.controller.create_topics([wanted]))
        assert result.error_code == 0, result
        return lambda number: self.image.topics[name].partitions[number]


def check_sound(image: Image) -> None:
    """What holds of every partition, whatever was decided."""
    live = image.live_brokers()
    holds: dict[int, int] = {}
    leads: dict[int, int] = {}
    for topic, number, partition in image.partitions():
        where = (topic.name, number, partition, live)
        assert partition.leader == NO_LEADER or partition.leader in partition.isr, where
        assert all(node in live and node in partition.replicas for node in partition.isr), where
        assert all(node not in partition.isr and node in partition.replicas for node in partition.elr), where
        leads[partition.replicas[0]] = leads.get(partition.replicas[0], 0) + 1
        for node in partition.replicas:
            holds[node] = holds.get(node, 0) + 1
    assert (image.replica_counts, image.preferred_leader_counts) == (holds, leads)
    assert image.partition_count == sum(len(topic.partitions) for topic in image.topics.values())
