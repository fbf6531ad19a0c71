"""Members of a consumer group (KIP-848) join, change their topics, give up partitions, commit and leave."""

import contextlib

from tests.jvm.twin.messages import OK
from tests.jvm.twin.stories.offsets import manage, prepare
from tests.jvm.twin.stories.settings import GROUP, resource
from tests.jvm.twin.story import story
from tests.jvm.twin.twin import Diverged

JOIN, LEAVE, LEAVE_FOR_A_WHILE = 0, -1, -2

GROUP_SETTINGS = {
    "consumer.session.timeout.ms": ("50000", "44999", "60001", "x"),
    "consumer.heartbeat.interval.ms": ("6000", "4999", "15001"),
    "consumer.absent": ("1",),
}


@story(seeds=6)
def consumer_groups(t):
    group = ConsumerGroup(t)
    for _ in range(60):
        member = t.pick(*group.members)
        steps = [*[group.heartbeat] * 5, *[group.manage] * 3, group.subscribe, group.describe, group.leave]
        (t.pick(*steps) if member["member_epoch"] > 0 else group.join)(member)


class ConsumerGroup:
    """No two members subscribe to a topic at the same time, so that there is only one right assignment."""

    def __init__(self, t):
        self.t = t
        self.id = prepare(t, t.name("g"))
        self.members = [
            {"member_id": name, "member_epoch": JOIN, "instance_id": name if t.chance(0.3) else None}
            for name in ("m1", "m2", "m3")[: t.pick(1, 2, 3)]
        ]
        self.assignor = t.pick("range", "uniform", None)

    def _topics(self, member):
        taken = [name for other in self.members if other is not member for name in other.get("topics", ())]
        wanted = [self.t.name(name) for name in self.t.pick(["a"], ["b"], ["a", "b"], [])]
        return [name for name in wanted if name not in taken] or [self.t.name("absent")]

    def _send(self, member, label, values):
        answer = self.t.request("ConsumerGroupHeartbeat", label, 1, **{"group_id": self.id} | member | values)
        if answer["error_code"] == OK:
            member["member_epoch"] = answer["member_epoch"]
            member["topics"] = values.get("subscribed_topic_names") or member.get("topics", ())
            if answer["assignment"] is not None:
                member["topic_partitions"] = answer["assignment"]["topic_partitions"]
        elif answer["error_code"] in ("UNKNOWN_MEMBER_ID", "FENCED_MEMBER_EPOCH", "FENCED_INSTANCE_ID") and not label:
            member["member_epoch"] = JOIN

    def join(self, member):
        member.update(member_epoch=JOIN, topic_partitions=[])
        if member["instance_id"] and self.t.chance(0.5):
            member["member_id"] += "+"  # It has restarted.
        label, wrong = self.t.mistake(
            0.3,
            empty_group={"group_id": ""},
            empty_member={"member_id": ""},
            empty_instance={"instance_id": ""},
            empty_rack={"rack_id": ""},
            no_timeout={"rebalance_timeout_ms": -1},
            no_topics={"subscribed_topic_names": None},
            no_partitions={"topic_partitions": None},
            odd_assignor={"server_assignor": "odd"},
            invalid_pattern={"subscribed_topic_regex": "("},
        )
        usual = {"subscribed_topic_names": self._topics(member), "rebalance_timeout_ms": 60_000}
        self._send(member, f"join {label}".strip(), usual | {"server_assignor": self.assignor} | wrong)

    def heartbeat(self, member):
        label, wrong = self.t.mistake(
            0.3,
            absent_group={"group_id": self.t.name("h")},
            absent_member={"member_id": "absent"},
            absent_instance={"instance_id": "absent"},
            old_epoch={"member_epoch": max(1, member["member_epoch"] - 1)},
            newer_epoch={"member_epoch": member["member_epoch"] + 5},
            odd_epoch={"member_epoch": -3},
            unchanged={"topic_partitions": None},
        )
        self._send(member, label, wrong)

    def subscribe(self, member):
        self._send(member, "", {"subscribed_topic_names": self._topics(member)})

    def leave(self, member):
        self._send(member, "leave", {"member_epoch": self.t.pick(LEAVE, LEAVE_FOR_A_WHILE), "topic_partitions": None})

    def describe(self, member):
        groups = [self.t.pick(self.id, self.id, self.t.name("h"), "")]
        self.t.request("ConsumerGroupDescribe", group_ids=groups, include_authorized_operations=self.t.chance(0.5))

    def manage(self, member):
        epoch = member["member_epoch"] + self.t.pick(0, 0, 0, -1, 1)
        me = {"member_id": member["member_id"], "generation_id_or_member_epoch": epoch}
        manage(self.t, self.id, me if self.t.chance(0.8) else {})


@story()
def group_settings(t):
    entry = resource(GROUP, t.name("g"), configuration_keys=list(GROUP_SETTINGS))
    for name, values in GROUP_SETTINGS.items():
        for value in values:
            with contextlib.suppress(Diverged):
                change = entry | {"configs": [{"name": name, "value": value}]}
                t.request("IncrementalAlterConfigs", f"group {name}={value}", resources=[change])
                t.request("DescribeConfigs", "group", resources=[entry], include_synonyms=True)
    t.request("ListConfigResources", "group", 1, resource_types=[GROUP])
    t.request("AlterConfigs", "group", resources=[entry])
