"""Offsets of a group are committed, fetched and deleted; the group is described, listed and deleted."""

from tests.jvm.twin.story import story


@story(seeds=5)
def offsets(t):
    group = prepare(t, t.name("g", "g", "h ä/"))
    for _ in range(50):
        if t.chance(0.03):
            t.create_again("a")
        manage(t, group, t.pick(*[{}] * 8, {"generation_id_or_member_epoch": 1}, {"member_id": "absent"}))


def prepare(t, group):
    for name in ("a", "b", "anchor"):
        t.create(name)
    anchor(t, group)
    return group


def anchor(t, group):
    """Give the group an offset that stays, because only Kafka keeps a group without members and offsets."""
    topics = [{"name": t.name("anchor"), "partitions": [{"committed_offset": 1}]}]
    t.request("OffsetCommit", version=9, group_id=group, topics=topics)


def manage(t, group, member):
    """One request about a group that does not wait."""
    match t.pick("commit", "commit", "commit", "fetch", "fetch", "describe", "describe", "list", "forget", "delete"):
        case "commit":
            commit(t, group, member)
        case "fetch":
            fetch_offsets(t, group)
        case "describe":
            t.request("DescribeGroups", groups=[group], include_authorized_operations=t.chance(0.5))
        case "list":
            states = t.pick([], [], ["Stable"], ["empty"], ["Odd"])
            t.request(
                "ListGroups", states_filter=states, types_filter=t.pick([], [], ["Classic"], ["consumer"], ["odd"])
            )
        case "forget":
            label, topic, partition = t.place()
            topics = [{"name": topic, "partitions": [{"partition_index": partition}]}]
            t.request("OffsetDelete", label, group_id=group, topics=topics)
        case "delete":
            t.request("DeleteGroups", groups_names=[group])
            anchor(t, group)


def commit(t, group, member):
    label, topic, partition = t.place()
    mistake, wrong = t.mistake(
        0 if label else 0.3,
        negative={"committed_offset": t.pick(-1, -5)},
        long_metadata={"committed_metadata": "m" * 4097},
        null_metadata={"committed_metadata": None},
        epoch={"committed_leader_epoch": 7},
    )
    entry = {
        "partition_index": partition,
        "committed_offset": t.pick(0, 5, 2**40),
        "committed_metadata": t.pick("", "m"),
    }
    topics = [t.about(topic) | {"partitions": [entry | wrong]}]
    t.request("OffsetCommit", label or mistake, topics=topics, **member | {"group_id": group})


def fetch_offsets(t, group):
    label, topic, partition = t.place()
    asked = {"group_id": group, "topics": t.pick(None, [t.about(topic) | {"partition_indexes": [partition]}])}
    label, lowest = (label, 1) if asked["topics"] else ("all", 2)
    t.request(
        "OffsetFetch", label, t.version("OffsetFetch", lowest), groups=[asked], require_stable=t.chance(0.5), **asked
    )
