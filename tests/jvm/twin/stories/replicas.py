"""Reassignments, elections and changes of the ISR on three brokers, of which the second and the third stop and start.

Starting a broker of Kafka is costly, so each story has one topic for each case, and all cases share the stops.
"""

from functools import partial

from tests.jvm.twin.messages import Batch
from tests.jvm.twin.stories.logs import produce, some_records
from tests.jvm.twin.stories.settings import TOPIC, resource
from tests.jvm.twin.story import story

PREFERRED, UNCLEAN = 0, 1


class Cases:
    """The topics of a story. Each has one partition, and its name is the label of the requests about it."""

    def __init__(self, t):
        self.t = t
        self.names = []

    def create(self, name, replicas, **settings):
        configs = [{"name": key.replace("_", "."), "value": str(value)} for key, value in settings.items()]
        topic = {"name": self.t.name(name), "num_partitions": -1, "replication_factor": -1, "configs": configs}
        topic["assignments"] = [{"partition_index": 0, "broker_ids": replicas}]
        self.t.learn_ids(self.t.request("CreateTopics", name, 7, topics=[topic]))
        self.names.append(name)

    def produce(self, name, acks=-1):
        produce(self.t, name, self.t.name(name), 0, Batch(some_records(self.t), {}), acks=acks)

    def reassign(self, name, replicas):
        """Begin a reassignment, or cancel it if `replicas` is None."""
        topics = [{"name": self.t.name(name), "partitions": [{"partition_index": 0, "replicas": replicas}]}]
        self.t.request("AlterPartitionReassignments", name, topics=topics)

    def elect(self, name, election_type):
        topics = [{"topic": self.t.name(name), "partitions": [0]}]
        self.t.request("ElectLeaders", name, 2, election_type=election_type, topic_partitions=topics)

    def stop(self, node_id):
        for side in self.t.sides:
            side.stop_broker(node_id)
        self.compare(f"{node_id}_stopped")

    def start(self, node_id):
        for side in self.t.sides:
            side.start_broker(node_id)
        self.compare(f"{node_id}_started")

    def compare(self, step):
        """Compare the partitions and their reassignments, once both clusters have done all that they can."""
        t = self.t
        for side in t.sides:
            running = {1, *side.other_brokers} - side.stopped
            side.wait_for(partial(_lists_brokers, running), "Metadata", 9, topics=[])
            topics = [{"name": t.name(name)} for name in self.names]
            side.wait_for(partial(_has_settled, running), "DescribeTopicPartitions", 0, topics=topics, cursor=None)
        for name in self.names:
            topics = [{"name": t.name(name), "partition_indexes": [0]}]
            t.request("DescribeTopicPartitions", f"{name} {step}", topics=topics, cursor=None)
            t.request("ListPartitionReassignments", f"{name} {step}", topics=topics)


def _lists_brokers(running, metadata):
    return {broker["node_id"] for broker in metadata["brokers"]} == running


def _has_settled(running, described):
    """Whether exactly the running replicas are in sync, in each partition that has a leader or can elect one."""
    return all(
        set(partition["isr_nodes"]) == running.intersection(partition["replica_nodes"])
        for topic in described["topics"]
        for partition in topic["partitions"]
        if partition["leader_id"] >= 0 or running.intersection(partition["eligible_leader_replicas"])
    )


MOVES = {
    "reorder": ([1, 2], [2, 1]),
    "replace_leader": ([1, 2], [3, 2]),
    "replace_second": ([1, 2], [1, 3]),
    "grow": ([1, 2], [1, 2, 3]),
    "shrink_with_second": ([1, 2, 3], [3, 2]),
    "shrink_without_second": ([1, 2, 3], [3, 1]),
    "only_second": ([1, 2], [2]),
    "move_to_second": ([1], [2]),
    "add_two": ([1], [1, 2, 3]),
}
"""The replicas before and after each reassignment. Each is tried with all brokers, and while broker 2 is stopped."""


@story(nodes=3)
def reassignments(t):
    cases = Cases(t)
    for name, (before, _) in MOVES.items():
        for variant in (name, f"{name}-degraded"):
            cases.create(variant, before)
            cases.produce(variant)
    cases.create("cancelled", [1])
    for name, (_, after) in MOVES.items():
        cases.reassign(name, after)
    cases.compare("moved")

    cases.names = [name for name in cases.names if name not in MOVES]
    cases.stop(2)
    for name, (_, after) in MOVES.items():
        cases.reassign(f"{name}-degraded", after)
    cases.reassign("cancelled", [3, 2])
    cases.compare("moved")
    for _ in range(2):
        cases.reassign("cancelled", None)
    cases.compare("cancelled")
    cases.start(2)


@story(nodes=3)
def elections(t):
    cases = Cases(t)
    cases.create("preferred", [2, 1, 3])
    cases.create("last_in_sync", [2, 3])
    cases.create("elected_uncleanly", [2, 3])
    cases.create("eligible", [2, 3], min_insync_replicas=2)
    cases.compare("created")

    def elect_all(election_type, but=""):
        for name in cases.names:
            if name != but:
                cases.elect(name, election_type)
        cases.compare(f"election_{election_type}")

    elect_all(PREFERRED)
    cases.stop(2)
    elect_all(PREFERRED)
    cases.stop(3)
    elect_all(UNCLEAN)
    cases.start(2)
    elect_all(UNCLEAN, but="last_in_sync")
    cases.start(3)
    elect_all(PREFERRED)


@story(nodes=3)
def in_sync_replicas(t):
    cases = Cases(t)
    for minimum in (1, 2, 3):
        cases.create(f"minimum_{minimum}", [1, 2, 3], min_insync_replicas=minimum)
    cases.create("lowered", [1, 2, 3], min_insync_replicas=3)

    def produce_and_read(step):
        for name in cases.names:
            cases.produce(name, acks=1)
            cases.produce(name)
            topics = [{"name": t.name(name), "partitions": [{"timestamp": -1}]}]
            t.request("ListOffsets", f"{name} {step}", 7, topics=topics, replica_id=-1)

    cases.compare("created")
    produce_and_read("created")
    cases.stop(3)
    produce_and_read("3_stopped")
    lowered = resource(TOPIC, t.name("lowered"), configs=[{"name": "min.insync.replicas", "value": "2"}])
    t.request("IncrementalAlterConfigs", "lowered", resources=[lowered])
    cases.compare("lowered")
    cases.start(3)
    produce_and_read("3_started")
