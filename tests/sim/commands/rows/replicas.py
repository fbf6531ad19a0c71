"""The rows for `odradek partition reassign` and `odradek cluster rebalance`."""

from collections import Counter

from odradek.io.client.admin.configs import TOPIC
from odradek.io.client.admin.throttles import LEADER_THROTTLED_REPLICAS
from tests.sim.commands.facts import Facts, matching
from tests.sim.commands.row import Row, create_topic, produce

THROTTLES = ("topic events setting *.throttled.replicas", "broker * setting *.throttled.rate")


class Reassign(Row):
    """A throttled move to the third broker. An operator's own throttle of another topic is a bystander."""

    line = "partition reassign events:0=3,1 events:1=2,3 --throttle 8000 --wait"
    changes = ("topic events partition [01] replicas", *THROTTLES)
    expected = {"topic events partition 0 replicas": (3, 1), "throttles": {}}

    def prepare(self) -> None:
        create_topic(self.client, "events", [(1, 2)] * 3)
        for first in range(0, 9, 3):
            produce(self.client, "events", range(first, first + 3), template=b"%10000d")
        self.client.change_configs(TOPIC, "bystander", {LEADER_THROTTLED_REPLICAS: "*"})

    def move_on(self) -> None:
        produce(self.client, "events", range(9, 12))

    def result(self, facts: Facts) -> Facts:
        return matching(facts, "topic events * replicas") | {"throttles": matching(facts, *THROTTLES)}


class Rebalance(Reassign):
    """Many plans are equally good, so the result has only the number of replicas of each partition and broker."""

    line = "cluster rebalance --add-broker 3 --sample 0 --tolerance 0 --parallel 1 --throttle 8000 --execute"
    changes = ("topic * replicas", *THROTTLES)
    expected = {"replicas of brokers": {1: 3, 2: 3, 3: 3}, "throttles": {}}

    def result(self, facts: Facts) -> Facts:
        assignment = matching(facts, "topic * replicas")
        return {
            "replicas of partitions": {name: len(replicas) for name, replicas in assignment.items()},
            "replicas of brokers": Counter(node for replicas in assignment.values() for node in replicas),
            "throttles": matching(facts, *THROTTLES),
        }
