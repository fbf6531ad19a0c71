"""Share groups (KIP-932): members, share sessions with their records, offsets, settings, and the share coordinator."""

import contextlib

from tests.jvm.twin.messages import OK, Batch, error_codes
from tests.jvm.twin.stories.logs import MIB, produce, some_records
from tests.jvm.twin.stories.settings import GROUP, resource
from tests.jvm.twin.story import story
from tests.jvm.twin.twin import Diverged

OPEN, CLOSE = 0, -1
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)

SETTINGS = {
    "share.session.timeout.ms": ("50000", "44999"),
    "share.heartbeat.interval.ms": ("6000", "15001"),
    "share.record.lock.duration.ms": ("20000", "14999", "60001"),
    "share.delivery.count.limit": ("2", "1", "11"),
    "share.partition.max.record.locks": ("100", "99", "4001"),
    "share.auto.offset.reset": ("earliest", "by_duration:PT1H", "by_duration:1h", "by_duration:-PT1H", "none"),
    "share.isolation.level": ("read_committed", "x"),
    "share.renew.acknowledge.enable": ("false", "x"),
    "errors.deadletterqueue.copy.record.enable": ("true",),
    "errors.deadletterqueue.topic.name": ("dlq.absent", "__internal", "other", ""),
}


def prepare(t, **settings):
    """The topics `a` and `b`, and the settings of a group that is assigned at once."""
    group = t.name("g")
    t.create("a")
    t.create("b")
    settings |= {"share_assignment_interval_ms": 0, "share_assignor_offload_enable": "false"}
    configs = [{"name": name.replace("_", "."), "value": str(value)} for name, value in settings.items()]
    t.request("IncrementalAlterConfigs", resources=[resource(GROUP, group, configs=configs)])
    return group


def begin_at_zero(t, group):
    starts = [{"partition_index": number, "start_offset": 0} for number in (0, 1)]
    topics = [t.about(t.name(name)) | {"partitions": starts} for name in "ab"]
    t.request("AlterShareGroupOffsets", group_id=group, topics=topics)
    return group


def describe_offsets(t, group, label="", everything=False):
    topics = None if everything else t.pick(None, [{"topic_name": t.name("a", "absent"), "partitions": [0, 1]}])
    t.request("DescribeShareGroupOffsets", label, groups=[{"group_id": group, "topics": topics}])


@story(seeds=3)
def share_members(t):
    """No two members subscribe to the same topic, so that there is only one right assignment."""
    group = prepare(t)
    first = {"group_id": group, "member_id": "first"}
    t.request("ShareGroupHeartbeat", "first", **first, subscribed_topic_names=[t.name("a"), t.name("b")])
    for side in t.sides:  # The coordinators initialize the state in the background.
        asked = [{"group_id": group, "topics": None}]
        side.wait_for(
            lambda found: len(found["groups"][0]["topics"]) == 2, "DescribeShareGroupOffsets", 1, groups=asked
        )
    t.request("ShareGroupHeartbeat", "", **first, member_epoch=2)
    t.request("ShareGroupHeartbeat", "previous_epoch", **first, member_epoch=2)
    t.request("ShareGroupHeartbeat", "leave", **first, member_epoch=-1)
    members = [{"member_id": f"m-{name}", "member_epoch": 0, "topic": t.name(name)} for name in "ab"]
    for _ in range(40):
        member = t.pick(*members)
        if t.chance(0.3):
            is_empty = not any(group_member["member_epoch"] for group_member in members)
            (describe_group if is_empty or t.chance(0.7) else change_offsets)(t, group)
            continue
        label, wrong = t.mistake(
            0.35,
            empty_group={"group_id": ""},
            absent_group={"group_id": t.name("h"), "member_epoch": 1},
            empty_member={"member_id": ""},
            long_member={"member_id": "m" * 37},
            absent_member={"member_id": "absent", "member_epoch": t.pick(1, -1)},
            empty_rack={"rack_id": ""},
            no_topics={"member_epoch": 0, "subscribed_topic_names": None},
            newer_epoch={"member_epoch": member["member_epoch"] + 5},
            odd_epoch={"member_epoch": -2},
        )
        values = {"subscribed_topic_names": [member["topic"]] if t.chance(0.3) or not member["member_epoch"] else None}
        if not label and member["member_epoch"] and t.chance(0.25):
            label, values = "leave", {"member_epoch": -1}
        answer = t.request("ShareGroupHeartbeat", label, **{"group_id": group} | member | values | wrong)
        if answer["error_code"] == OK:
            member["member_epoch"] = max(0, answer["member_epoch"])


def describe_group(t, group):
    names = [t.pick(group, group, group, t.name("h"), "")]
    match t.pick("share", "share", "consumer", "classic", "list"):
        case "share":
            t.request("ShareGroupDescribe", group_ids=names, include_authorized_operations=t.chance(0.5))
        case "consumer":
            t.request("ConsumerGroupDescribe", "share_group", group_ids=names)
        case "classic":
            t.request("DescribeGroups", "share_group", groups=[group])
        case "list":
            t.request("ListGroups", "share_group", 5, types_filter=t.pick([], ["share"], ["consumer"]))


def change_offsets(t, group):
    entry = t.about(t.name("a")) | {"partitions": [{"partition_index": 0, "start_offset": 0}]}
    t.request(
        t.pick("AlterShareGroupOffsets", "DeleteShareGroupOffsets"), "with_members", group_id=group, topics=[entry]
    )
    t.request("DeleteGroups", "with_members", groups_names=[group])


@story(seeds=2)
def share_offsets(t):
    group = begin_at_zero(t, prepare(t))
    for _ in range(3):
        produce(t, "", t.name("a"), 0, Batch(some_records(t), {}))
    for _ in range(15):
        label, wrong = t.mistake(0.25, absent_group={"group_id": t.name("h")}, empty_group={"group_id": ""})
        name = wrong.get("group_id", group)
        place, topic, partition = ("", t.name("a"), 0) if label else t.place(0.3)
        match t.pick("describe", "alter", "delete"):
            case "describe":
                describe_offsets(t, name, label)
            case "alter":
                start = t.pick(0, 2) if (topic, partition) == (t.name("a"), 0) else 0
                entry = t.about(topic) | {"partitions": [{"partition_index": partition, "start_offset": start}]}
                t.request("AlterShareGroupOffsets", label or place, group_id=name, topics=[entry])
            case "delete":
                t.request("DeleteShareGroupOffsets", label or place, group_id=name, topics=[t.about(topic)])
    t.request("DeleteGroups", "share_group", groups_names=[group])
    describe_offsets(t, group, "deleted")


@story(seeds=4)
def share_sessions(t):
    queue = SharedPartition(t)
    for _ in range(40):
        member = t.pick(*queue.members)
        steps = [queue.write, queue.fetch, queue.fetch, *[queue.acknowledge] * 3, queue.misuse]
        (t.pick(*steps) if member["epoch"] else queue.fetch)(member)
    describe_offsets(t, queue.group, "after_acknowledgements")
    for member in queue.members:
        queue.send("ShareAcknowledge", "close", member, share_session_epoch=CLOSE)


class SharedPartition:
    """Two members at one partition.  The story knows which records are available, so no fetch waits in vain.

    A record is released only once; `share_redeliveries` compares the portions of later deliveries.
    """

    def __init__(self, t):
        self.t = t
        self.group = begin_at_zero(t, prepare(t, share_delivery_count_limit=10))
        self.members = [{"member_id": name, "epoch": OPEN, "held": {}} for name in ("m1", "m2")]
        self.topic = t.about(t.name("a"))
        self.available = 0

    def write(self, member):
        records = some_records(self.t)
        produce(self.t, "", self.t.name("a"), 0, Batch(records, {}))
        self.available += len(records)

    def send(self, api, label, member, batches=None, version=None, **values):
        """Returns the entry of the partition, if there is one."""
        topics = [self.topic | {"partitions": [{"partition_index": 0, "acknowledgement_batches": batches or []}]}]
        usual = {"group_id": self.group, "member_id": member["member_id"], "share_session_epoch": member["epoch"]}
        usual["topics"] = topics if batches or (api, member["epoch"]) == ("ShareFetch", OPEN) else []
        answer = self.t.request(api, label, version, **usual | values)
        member["epoch"] += answer["error_code"] == OK
        return next((row for topic in answer["responses"] for row in topic["partitions"]), None)

    def fetch(self, member):
        if not self.available:
            self.write(member)
        limited = self.t.chance(0.5)
        sizes = {"max_records": self.t.pick(1, 2) if limited else 500, "batch_size": 500, "max_bytes": MIB}
        values = sizes | {"max_wait_ms": 10_000, "min_bytes": 1, "share_acquire_mode": int(limited)}
        row = self.send("ShareFetch", "record_limit" * limited, member, version=2 if limited else None, **values)
        for acquired in row["acquired_records"] if row else ():
            offsets = range(acquired["first_offset"], acquired["last_offset"] + 1)
            member["held"] |= dict.fromkeys(offsets, acquired["delivery_count"])
            self.available -= len(offsets)

    def acknowledge(self, member):
        held = member["held"]
        if not held:
            return
        first = last = self.t.pick(*sorted(held))
        while last + 1 in held and self.t.chance(0.7):
            last += 1
        offsets = range(first, last + 1)
        kinds = [ACCEPT, ACCEPT, REJECT, RENEW, GAP] + [RELEASE] * 2 * all(held[offset] == 1 for offset in offsets)
        types = [self.t.pick(*kinds) for _ in range(self.t.pick(1, len(offsets)))]
        batch = {"first_offset": first, "last_offset": last, "acknowledge_types": types}
        renews = RENEW in types
        api = self.t.pick("ShareAcknowledge", "ShareFetch") if renews else "ShareAcknowledge"
        row = self.send(api, "renew" * renews, member, [batch], 2 if renews else None, is_renew_ack=renews, max_bytes=0)
        for offset, kind in zip(offsets, types * len(offsets), strict=False) if set(error_codes(row)) == {OK} else ():
            if kind != RENEW:
                del held[offset]
                self.available += kind == RELEASE

    def misuse(self, member):
        others = [
            offset for group_member in self.members if group_member is not member for offset in group_member["held"]
        ]
        own = min(member["held"], default=0)

        def batches(first, last, *types):
            return {"batches": [{"first_offset": first, "last_offset": last, "acknowledge_types": list(types)}]}

        kinds = {
            "absent_session": {"member_id": "absent"},
            "newer_epoch": {"share_session_epoch": member["epoch"] + 3},
            "acknowledge_opens": {"share_session_epoch": OPEN},
            "empty_member": {"member_id": ""},
            "no_group": {"group_id": None},
            "odd_type": batches(own, own, 9),
            "no_type": batches(own, own),
            "few_types": batches(own, own + 2, ACCEPT, ACCEPT),
            "backwards": batches(own + 1, own, ACCEPT),
            "renew_without_flag": batches(own, own, RENEW),
            **({"beyond_the_end": batches(999, 999, ACCEPT)} if member["held"] else {}),
            **({"held_by_another": batches(others[0], others[0], ACCEPT)} if others else {}),
        }
        label, wrong = self.t.mistake(1, **kinds)
        self.send("ShareAcknowledge", label, member, **wrong)


@story()
def share_redeliveries(t):
    """A batch is released until the delivery limit.  Its portions shrink, and the last deliveries are single."""
    queue = SharedPartition(t)
    if not t.emulates:
        no_backoff = resource(GROUP, queue.group, configs=[{"name": "share.retry.backoff.ms", "value": "0"}])
        t.sides[1].request("IncrementalAlterConfigs", 1, resources=[no_backoff])
    member = queue.members[0]
    produce(t, "", t.name("a"), 0, Batch([some_records(t)[0]._replace(offset=at) for at in range(21)], {}))
    sizes = {"max_records": 500, "batch_size": 500, "max_bytes": MIB, "max_wait_ms": 10_000, "min_bytes": 1}
    finished = 0
    while finished < 21:
        acquired = queue.send("ShareFetch", "redelivery", member, **sizes)["acquired_records"]
        queue.send("ShareAcknowledge", "", member, [batch | {"acknowledge_types": [RELEASE]} for batch in acquired])
        finished += sum(batch["delivery_count"] == 10 for batch in acquired)


@story()
def share_examples(t):
    """The accepted differences that the seeded stories need not reach."""
    queue = SharedPartition(t)
    member = queue.members[0]

    def accept(label, first, last):
        batch = {"first_offset": first, "last_offset": last, "acknowledge_types": [ACCEPT]}
        with contextlib.suppress(Diverged):
            queue.send("ShareAcknowledge", label, member, [batch])
            return
        member["epoch"] += 1

    queue.fetch(member)
    accept("beyond_the_end", 999, 999)
    accept("", 0, max(member["held"]))
    describe_offsets(t, queue.group, "after_acknowledgements", everything=True)
    queue.fetch(member)
    accept("finished", 0, 0)
    t.request("ShareGroupDescribe", "after_reset", group_ids=[queue.group])
    t.request("DescribeShareGroupOffsets", "empty_group", groups=[{"group_id": "", "topics": None}])
    entry = t.about(t.name("a")) | {"partitions": [{"partition_index": -1}]}
    with contextlib.suppress(Diverged):
        t.request("AlterShareGroupOffsets", "negative_partition", group_id=t.name("h"), topics=[entry])


@story()
def share_settings(t):
    entry = resource(GROUP, t.name("g"))
    for name, values in SETTINGS.items():
        for value in values:
            with contextlib.suppress(Diverged):
                change = entry | {"configs": [{"name": name, "value": value}]}
                t.request("IncrementalAlterConfigs", f"group {name}={value}", resources=[change])
        t.request("DescribeConfigs", "group", resources=[entry | {"configuration_keys": [name]}], include_synonyms=True)
    t.request("AlterConfigs", "group", resources=[entry])


@story(seeds=2)
def share_state(t):
    """The requests of a leader to a share coordinator."""
    t.create("a")
    t.create("b")
    group = t.name("g")
    t.request("FindCoordinator", "share", 6, key_type=2, coordinator_keys=[f"{group}:AAAAAAAAAAAAAAAAAAAABw:0", group])

    def ask(api, label="", topic=None, **entry):
        topics = [t.about(topic or t.name("a")) | {"partitions": [{"partition": 0} | entry]}]
        name = "ReadShareGroupStateSummary" if api == "ReadSummary" else f"{api}ShareGroupState"
        t.request(name, label, group_id=group, topics=topics)

    for api in ("Read", "ReadSummary", "Write", "Delete"):
        ask(api, "uninitialized")
    ask("Initialize", state_epoch=2, start_offset=0)
    ask("Initialize", "older_state_epoch", state_epoch=1)
    ask("Read", leader_epoch=3)
    for first in range(0, 40, 10):
        batch = {"first_offset": first + 2, "last_offset": first + 4, "delivery_state": t.pick(0, 2, 4)}
        written = {"state_epoch": 2, "leader_epoch": 3, "start_offset": t.pick(-1, first)}
        label, wrong = t.mistake(0.4, older_leader={"leader_epoch": 2}, older_state_epoch={"state_epoch": 1})
        ask("Write", label, **written | wrong, state_batches=[batch | {"delivery_count": 1}])
        ask(t.pick("Read", "ReadSummary"), leader_epoch=3)
    ask("Read", "older_leader", leader_epoch=2)
    for api in ("Initialize", "Read", "ReadSummary", "Write", "Delete"):
        label, topic, partition = t.place(1)
        ask(api, label, topic, partition=partition)
    ask("Delete")
    ask("ReadSummary", "deleted")
