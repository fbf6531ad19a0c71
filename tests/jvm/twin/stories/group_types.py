"""Every group API meets every type of group, and topics and the settings of members change under running groups."""

import contextlib
import struct

from odradek.core.wire.registry import NAMES
from tests.jvm.twin.messages import OK
from tests.jvm.twin.stories.offsets import anchor
from tests.jvm.twin.stories.settings import GROUP, resource
from tests.jvm.twin.stories.streams_groups import NO_TASKS, joining
from tests.jvm.twin.story import story
from tests.jvm.twin.twin import Diverged

INT32_MAX = 2**31 - 1
INT64_MAX = 2**63 - 1
GROUP_TYPES = ("classic", "consumer", "share", "streams", "offsets_only", "unknown")
HEARTBEATS = {"consumer": "ConsumerGroupHeartbeat", "share": "ShareGroupHeartbeat", "streams": "StreamsGroupHeartbeat"}

WITHOUT_DELAYS = {
    "share.assignment.interval.ms": "0",
    "share.assignor.offload.enable": "false",
    "streams.assignment.interval.ms": "0",
    "streams.initial.rebalance.delay.ms": "0",
}


def configure(t, group, settings):
    configs = [{"name": name, "value": value} for name, value in settings.items()]
    t.request("IncrementalAlterConfigs", resources=[resource(GROUP, group, configs=configs)])


def first_heartbeat(t, kind):
    """The fields with which a member that reads the topic `a` joins a group of this type."""
    topics = [t.name("a")]
    if kind == "streams":
        return joining({"source_topics": topics}) | {"member_epoch": 0}
    return {"member_epoch": 0, "subscribed_topic_names": topics, "rebalance_timeout_ms": 60_000, "topic_partitions": []}


def classic_join(t, topic_name="a"):
    topic = t.name(topic_name).encode()
    protocols = [{"name": "range", "metadata": struct.pack(">hih", 0, 1, len(topic)) + topic + b"\xff" * 4}]
    timeouts = {"session_timeout_ms": 60_000, "rebalance_timeout_ms": 60_000}
    return timeouts | {"protocol_type": "consumer", "protocols": protocols}


def wait_for_share_state(t, group, partitions):
    """Both coordinators initialize the state of share partitions in the background."""
    for side in t.sides:
        side.wait_for(
            lambda answer: sum(len(topic["partitions"]) for topic in answer["groups"][0]["topics"]) == partitions,
            "DescribeShareGroupOffsets",
            1,
            groups=[{"group_id": group, "topics": None}],
        )


def make_group(t, kind, name, classic_topic="a"):
    """A group of this type, with one member if the type has members.  A classic member reads `classic_topic`."""
    group = t.name(name)
    if kind in ("share", "streams"):
        configure(t, group, WITHOUT_DELAYS)
    if kind not in ("share", "unknown"):
        anchor(t, group)
    if kind == "classic":
        joined = t.request("JoinGroup", "setup", 3, group_id=group, **classic_join(t, classic_topic))
        assignments = [{"member_id": joined["member_id"], "assignment": b""}]
        t.request("SyncGroup", "setup", 2, group_id=group, assignments=assignments, **joined)
    elif kind in HEARTBEATS:
        t.request(HEARTBEATS[kind], "first", 1, group_id=group, member_id="m", **first_heartbeat(t, kind))
    if kind == "share":
        wait_for_share_state(t, group, 2)
    return group


def requests_of_a_stranger(t, group):
    """The API, a label and the fields of requests from a client that is no member of the group."""
    topic = t.about(t.name("a"))
    for epoch in (-(2**31), -2, -1, 0, 1, INT32_MAX):
        member = {"member_id": "stranger", "generation_id": epoch, "generation_id_or_member_epoch": epoch}
        member["member_epoch"] = epoch
        label = f"epoch={epoch}"
        yield "Heartbeat", label, member
        yield "SyncGroup", label, member | {"protocol_type": "consumer", "protocol_name": "range"}
        yield "OffsetCommit", label, member | {"topics": [topic | {"partitions": [{"committed_offset": 0}]}]}
        yield "OffsetFetch", label, {"groups": [member | {"group_id": group, "topics": None}]}
        if epoch != 0:
            for api in HEARTBEATS.values():
                yield api, label, member
    for offset in (0, -1, INT64_MAX):
        partitions = [{"committed_offset": offset, "start_offset": offset}]
        yield "OffsetCommit", f"offset={offset}", {"topics": [topic | {"partitions": partitions}]}
    for api in ("DescribeGroups", "ConsumerGroupDescribe", "ShareGroupDescribe", "StreamsGroupDescribe"):
        yield api, "", {"groups": [group], "group_ids": [group], "include_topology_description": True}
    for label, topics in (
        ("all", None),
        ("none", []),
        ("one", [topic | {"partitions": [0], "partition_indexes": [0]}]),
    ):
        for api in ("OffsetFetch", "DescribeShareGroupOffsets"):
            yield api, label, {"groups": [{"group_id": group, "topics": topics}]}
    yield "SyncGroup", "no_protocol", {"member_id": "stranger"}
    yield "LeaveGroup", "", {"members": [{"member_id": "stranger"}]}
    yield "LeaveGroup", "none", {"members": []}
    yield "JoinGroup", "", classic_join(t) | {"member_id": "stranger", "protocol_type": "other"}
    yield "JoinGroup", "zero_timeout", classic_join(t) | {"session_timeout_ms": 0}
    yield "ShareAcknowledge", "", {"member_id": "stranger", "share_session_epoch": 1}
    yield "ShareFetch", "", {"member_id": "stranger", "share_session_epoch": 0, "max_records": 0, "max_bytes": 0}
    for label, topics in (("none", []), ("one", [topic | {"partitions": [{"start_offset": 0}]}])):
        for api in ("OffsetDelete", "DeleteShareGroupOffsets", "AlterShareGroupOffsets"):
            yield api, label, {"topics": topics}
    yield "DeleteGroups", "", {"groups_names": [group]}


@story()
def every_api_to_every_type_of_group(t):
    t.create("a")
    t.create("anchor")
    for kind in GROUP_TYPES:
        group = make_group(t, kind, kind)
        for number, (api, label, fields) in enumerate(requests_of_a_stranger(t, group)):
            if kind == "unknown":  # Some requests create their group.
                group = t.name(f"unknown-{number}")
                fields = list(requests_of_a_stranger(t, group))[number][2]
            with contextlib.suppress(Diverged):
                t.request(api, f"to_{kind} {label}".strip(), NAMES[api].highest, **{"group_id": group} | fields)
        for other, api in HEARTBEATS.items():
            if other != kind:
                # A consumer can join a classic group.  If both members read one topic, the random id of the classic
                # member would decide which partition Kafka gives to the new one.
                group = make_group(t, kind, f"{kind}-{other}", classic_topic="anchor")
                if other == "streams":  # By default, only Kafka delays the first assignment.
                    configure(t, group, WITHOUT_DELAYS)
                with contextlib.suppress(Diverged):
                    t.request(api, f"first to_{kind}", 1, group_id=group, member_id="new", **first_heartbeat(t, other))


class RunningMember:
    """The only member of its group, so that there is one right assignment."""

    def __init__(self, t, kind, name, **first_fields):
        self.t = t
        self.kind = kind
        self.fields = {"group_id": t.name(kind), "member_id": name} | first_heartbeat(t, kind) | first_fields
        self.heartbeat("first")
        self.fields = {name: self.fields.get(name) for name in ("group_id", "member_id", "member_epoch", "instance_id")}

    def heartbeat(self, label, **changes):
        answer = self.t.request(HEARTBEATS[self.kind], label, 1, **self.fields | changes)
        if answer["error_code"] != OK:
            return
        self.fields["member_epoch"] = answer["member_epoch"]
        if answer.get("assignment"):
            self.fields["topic_partitions"] = answer["assignment"]["topic_partitions"]
        if answer.get("active_tasks") is not None:
            self.fields |= {name: answer[name] for name in NO_TASKS}

    def settle(self, label):
        """Acknowledge what the last response has changed, and describe the group."""
        self.heartbeat(label)
        self.heartbeat(label)
        self.t.request(f"{self.kind.title()}GroupDescribe", label, 1, group_ids=[self.fields["group_id"]])


@story()
def topics_change_under_running_groups(t):
    t.create("a")
    for kind in ("share", "streams"):
        configure(t, t.name(kind), WITHOUT_DELAYS)
    members = [RunningMember(t, kind, "m") for kind in HEARTBEATS]

    def follow(label, partitions):
        for member in members:
            if member.kind == "share":
                member.heartbeat(f"first {label}")
                wait_for_share_state(t, t.name("share"), partitions)
                t.request("DescribeShareGroupOffsets", label, 1, groups=[{"group_id": t.name("share"), "topics": None}])
            member.settle(label)

    wait_for_share_state(t, t.name("share"), 2)
    for member in members:
        member.settle("")
    t.request("CreatePartitions", topics=[{"name": t.name("a"), "count": 3, "assignments": None}], timeout_ms=30_000)
    follow("added_partition", 3)
    t.create_again("a")
    follow("created_again", 2)


@story()
def members_change_their_settings(t):
    t.create("a")
    consumer = RunningMember(t, "consumer", "m", instance_id="i", server_assignor="uniform")
    for name, value in {"server_assignor": "range", "rack_id": "r", "rebalance_timeout_ms": 0}.items():
        consumer.heartbeat(name, **{name: value})
        consumer.settle(name)
    consumer.heartbeat("leave", member_epoch=-2)
    RunningMember(t, "consumer", "m+", instance_id="i", server_assignor="uniform").settle("restarted")

    configure(t, t.name("streams"), WITHOUT_DELAYS)
    thread = RunningMember(t, "streams", "m")
    configure(
        t, t.name("streams"), {"streams.rack.aware.assignment.tags": "zone", "streams.acceptable.recovery.lag": "0"}
    )
    thread.settle("required_tags")
    changes = {
        "client_tags": [{"key": "zone", "value": "z"}],
        "rack_id": "r",
        "process_id": "q",
        "rebalance_timeout_ms": INT32_MAX,
        "task_offsets": [{"subtopology_id": "0", "partition": 0, "offset": INT64_MAX}],
        "task_end_offsets": [{"subtopology_id": "0", "partition": 1, "offset": 0}],
    }
    for name, value in changes.items():
        thread.heartbeat(name, **{name: value})
        thread.settle(name)
