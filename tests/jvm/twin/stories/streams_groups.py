"""A member of a streams group (KIP-1071) joins with a topology, runs its tasks, commits and leaves."""

import contextlib
import time

from tests.jvm.twin.messages import OK
from tests.jvm.twin.stories.offsets import manage, prepare
from tests.jvm.twin.stories.settings import GROUP, resource
from tests.jvm.twin.story import story
from tests.jvm.twin.twin import Diverged

NO_TASKS = {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}

SETTINGS = {
    "streams.session.timeout.ms": ("50000", "44999"),
    "streams.heartbeat.interval.ms": ("6000", "15001"),
    "streams.num.standby.replicas": ("2", "3", "-1"),
    "streams.initial.rebalance.delay.ms": ("0", "-1"),
}


def without_delays(t):
    group = prepare(t, t.name("g"))
    names = ("streams.initial.rebalance.delay.ms", "streams.assignment.interval.ms")
    change = resource(GROUP, group, configs=[{"name": name, "value": "0"} for name in names])
    t.request("IncrementalAlterConfigs", "streams", resources=[change])
    return group


def joining(*parts):
    topology = {"epoch": 0, "subtopologies": [{"subtopology_id": str(at)} | part for at, part in enumerate(parts)]}
    return NO_TASKS | {"topology": topology, "process_id": "p", "rebalance_timeout_ms": 60_000, "client_tags": []}


@story(seeds=4)
def streams_groups(t):
    member = LoneMember(t)
    for _ in range(40):
        steps = [*[member.heartbeat] * 4, *[member.manage] * 3, member.describe, member.describe, member.leave]
        (t.pick(*steps) if member.fields["member_epoch"] > 0 else member.join)()


class LoneMember:
    """It is alone, so that there is only one right assignment.  Its internal topic exists."""

    def __init__(self, t):
        self.t = t
        self.id = without_delays(t)
        t.create("wide", 3)
        self.fields = {"group_id": self.id, "member_id": "m", "member_epoch": 0, "instance_id": t.pick(None, "i")}
        self.tasks = NO_TASKS
        second = t.pick("b", "b", "wide", "absent")
        self.part = {
            "source_topics": [t.name("a"), t.name(second)],
            "state_changelog_topics": [{"name": t.name("anchor")}],
            "copartition_groups": t.pick([], [{"source_topics": [0, 1]}]),
        }

    def _send(self, label, values):
        answer = self.t.request("StreamsGroupHeartbeat", label, **self.fields | values)
        if answer["error_code"] == OK:
            self.fields.update({name: answer[name] for name in ("member_epoch", "endpoint_information_epoch")})
            if answer["active_tasks"] is not None:
                self.tasks = {name: answer[name] for name in NO_TASKS}

    def join(self):
        if self.fields["member_epoch"]:
            self.fields.update(member_epoch=0, member_id=self.fields["member_id"] + "+")
        label, wrong = self.t.mistake(
            0.4,
            empty_member={"member_id": ""},
            no_timeout={"rebalance_timeout_ms": -1},
            no_topology={"topology": None},
            no_standbys={"standby_tasks": None},
            internal_topic=joining({"source_topics": ["__consumer_offsets"]}),
            invalid_topic=joining({"source_topics": ["a b"]}),
            pattern=joining({"source_topic_regex": ["a.*"]}),
            sized_changelog=joining(self.part | {"state_changelog_topics": [{"name": "log", "partitions": 1}]}),
        )
        self._send(f"join {label}".strip(), joining(self.part) | wrong)

    def heartbeat(self):
        label, wrong = self.t.mistake(
            0.4,
            absent_group={"group_id": self.t.name("h")},
            absent_member={"member_id": "absent"},
            newer_epoch={"member_epoch": self.fields["member_epoch"] + 5},
            odd_epoch={"member_epoch": -3},
            unchanged=dict.fromkeys(NO_TASKS),
            shutdown={"shutdown_application": True},
            offsets={"task_offsets": [{"subtopology_id": "0", "partition": 0, "offset": 5}]},
        )
        self._send(label, self.tasks | wrong)

    def leave(self):
        self._send("leave", {"member_epoch": -1 if self.fields["instance_id"] else self.t.pick(-1, -2)})

    def describe(self):
        groups = [self.t.pick(self.id, self.id, self.id, self.t.name("h"), "")]
        self.t.request("StreamsGroupDescribe", group_ids=groups, include_authorized_operations=self.t.chance(0.5))

    def manage(self):
        epoch = self.fields["member_epoch"] + self.t.pick(0, 0, 0, 1)
        manage(self.t, self.id, {"member_id": self.fields["member_id"], "generation_id_or_member_epoch": epoch})


@story()
def internal_topics_of_streams(t):
    group, moved, log = without_delays(t), t.name("moved"), t.name("log")
    t.create("wide", 3)
    changelog = {"name": log, "topic_configs": [{"key": "cleanup.policy", "value": "compact"}]}
    counts = {"repartition_source_topics": [{"name": moved}], "state_changelog_topics": [changelog]}
    fields = joining({"source_topics": [t.name("a"), t.name("wide")], "repartition_sink_topics": [moved]}, counts)
    fields |= {"group_id": group, "member_id": "m", "user_endpoint": {"host": "h", "port": 80}}

    t.request("StreamsGroupHeartbeat", "join", **fields)
    asked = {"topics": [{"name": moved}, {"name": log}], "allow_auto_topic_creation": False}
    for _ in range(200):
        if all(it["error_code"] == OK for side in t.sides for it in side.request("Metadata", 9, **asked)["topics"]):
            break
        time.sleep(0.05)
    t.catch_up()

    t.request("DescribeConfigs", resources=[resource(2, log, configuration_keys=["cleanup.policy"])])
    t.request("StreamsGroupHeartbeat", "join", **fields | {"endpoint_information_epoch": -1})
    t.request("StreamsGroupDescribe", group_ids=[group])
    t.request("StreamsGroupHeartbeat", "leave", group_id=group, member_id="m", member_epoch=-1)


@story()
def streams_group_settings(t):
    entry = resource(GROUP, t.name("g"), configuration_keys=list(SETTINGS))
    for name, values in SETTINGS.items():
        for value in values:
            with contextlib.suppress(Diverged):
                change = entry | {"configs": [{"name": name, "value": value}]}
                t.request("IncrementalAlterConfigs", f"group {name}={value}", resources=[change])
                t.request("DescribeConfigs", "group", resources=[entry], include_synonyms=True)
    t.request("AlterConfigs", "group", resources=[entry])
