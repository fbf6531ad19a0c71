"""Requests that show the differences of consumer and streams groups which `emulate.kafka` removes."""

import struct

from tests.jvm.twin.stories.examples import attempt
from tests.jvm.twin.stories.group_types import (
    HEARTBEATS,
    WITHOUT_DELAYS,
    RunningMember,
    classic_join,
    configure,
    first_heartbeat,
)
from tests.jvm.twin.stories.offsets import prepare
from tests.jvm.twin.stories.streams_groups import joining
from tests.jvm.twin.story import story


@story()
def example_of_an_added_partition(t):
    group, topic = prepare(t, t.name("g")), t.name("anchor")
    t.request("CreatePartitions", topics=[{"name": topic, "count": 3, "assignments": None}], timeout_ms=30_000)
    t.request("OffsetFetch", "added_partition", 7, group_id=group, topics=[{"name": topic, "partition_indexes": [2]}])


@story()
def example_of_a_static_member_with_other_topics(t):
    member = {"group_id": prepare(t, t.name("g")), "group_instance_id": "i"}
    joined = t.request("JoinGroup", "setup", 5, **member, **classic_join(t, "a"))
    assignments = [{"member_id": joined["member_id"], "assignment": b""}]
    t.request("SyncGroup", "setup", 3, assignments=assignments, **joined | member)
    attempt(t, "JoinGroup", "other_topics", 9, **member, **classic_join(t, "b"))


@story()
def example_of_a_repeated_first_heartbeat(t):
    t.create("a")
    configure(t, t.name("streams"), WITHOUT_DELAYS)
    for kind in ("consumer", "streams"):
        fields = {"group_id": t.name(kind), "member_id": "m", "instance_id": "i"} | first_heartbeat(t, kind)
        t.request(HEARTBEATS[kind], "first", 1, **fields)
        attempt(t, HEARTBEATS[kind], "first repeated", 1, **fields)


@story()
def example_of_consecutive_ranges(t):
    """Both brokers order these members by their ids, so the second one gets the first range."""
    t.create("a")
    group = t.name("consumer")
    configure(t, group, {"consumer.assignment.interval.ms": "0", "consumer.assignor.offload.enable": "false"})
    RunningMember(t, "consumer", "m2", server_assignor="range").settle("")
    RunningMember(t, "consumer", "m1", server_assignor="range")
    t.request("ConsumerGroupDescribe", "range_after_change", 1, group_ids=[group])


@story()
def example_of_an_upgrade_with_user_data(t):
    """As in librdkafka's `cooperative-sticky`, the assignment repeats the user data of the subscription."""
    group, topic, user_data = prepare(t, t.name("g")), t.name("b").encode(), struct.pack(">i", 4) + b"data"
    protocol = {"name": "sticky", "metadata": struct.pack(">hih", 0, 1, len(topic)) + topic + user_data}
    joined = t.request("JoinGroup", "setup", 3, group_id=group, **classic_join(t) | {"protocols": [protocol]})
    assignments = [{"member_id": joined["member_id"], "assignment": struct.pack(">hi", 0, 0) + user_data}]
    t.request("SyncGroup", "setup", 2, group_id=group, assignments=assignments, **joined)
    attempt(t, HEARTBEATS["consumer"], "user_data", 1, group_id=group, member_id="m", **first_heartbeat(t, "consumer"))


@story()
def example_of_another_topology(t):
    group = prepare(t, t.name("streams"))
    configure(t, group, WITHOUT_DELAYS)
    RunningMember(t, "streams", "m").heartbeat("leave", member_epoch=-1)
    other = joining({"source_topics": [t.name("b")]})
    attempt(t, HEARTBEATS["streams"], "other_topology", 1, group_id=group, member_id="m+", member_epoch=0, **other)
