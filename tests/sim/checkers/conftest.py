"""A partition on three brokers, whose controller's decisions are judged by a specification."""

import pytest

from odradek.core.controller.partitions.partitions import ElectionSettings
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.records import PartitionRecord, RegisterBrokerRecord, TopicRecord
from odradek.core.controller.state.view import DecisionAction
from odradek.core.types import NodeId, TopicPartition
from odradek.core.wire.placement import BrokerState
from odradek.sim.checkers.refinement.decisions import Known, Start

NODES = (1, 2, 3)
TOPIC = b"a topic's own id"
FIRST = TopicPartition(TOPIC, 0)


class Case:
    """Node 1 leads, all are in sync, and know everything.  `judge` makes the case (see `decisions.Case`); `lives`: as
    which processes they know themselves, where that is otherwise."""

    def __init__(self, judge, lives=None):
        self.image = Image("a-cluster")
        self.counted = []
        self.upto = 10
        for node in NODES:
            self.image.apply(RegisterBrokerRecord(broker_id=node, broker_epoch=node, fenced=False))
        self.image.apply(TopicRecord(name="t", topic_id=TOPIC))
        first = {"replicas": NODES, "isr": NODES, "leader": 1, "leader_epoch": 0, "partition_epoch": 0}
        self.image.apply(PartitionRecord(partition_id=0, topic_id=TOPIC, **first))
        known = {node: Known((lives or {}).get(node, node), 10) for node in NODES}
        terms = ElectionSettings(chosen_min_isr=2, unclean=False, synced=False)
        self.judge = judge(Start("t-0", terms, 10, self.image, self.partition, known), self.counted.append)

    @property
    def partition(self):
        return self.image.topics["t"].partitions[0]

    def broker(self, node, **changes):
        self.image.brokers[NodeId(node)] = self.image.brokers[NodeId(node)]._replace(**changes)

    def becomes(self, **changes):
        """Another state, in another partition epoch."""
        epoch = self.partition.partition_epoch + 1
        self.image.topics["t"].partitions[0] = self.partition._replace(partition_epoch=epoch, **changes)

    def decided(self, action, *witnesses):
        self.upto += 1
        self.judge.decided(DecisionAction(FIRST, action, witnesses), self.upto, self.image, self.partition)

    def known(self, *nodes):
        """These have applied all of it, and it is committed."""
        for node in nodes:
            self.judge.learned(node, Known(self.image.brokers[NodeId(node)].epoch, self.upto), self.upto)

    def asked(self, isr, epochs=None):
        """An ISR as a leader asks for it."""
        return tuple(
            BrokerState(broker_id=node_id, broker_epoch=(epochs or {}).get(node_id, node_id)) for node_id in isr
        )


@pytest.fixture
def decided_by():
    return Case
