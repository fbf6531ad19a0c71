"""A classic group becomes a consumer group while its member stays, and a classic group again."""

import struct

from tests.jvm.twin.stories.offsets import commit, prepare
from tests.jvm.twin.story import story

NO_USER_DATA = struct.pack(">i", -1)


@story(seeds=3)
def migration(t):
    group = {"group_id": prepare(t, t.name("g"))}
    topics = struct.pack(">hih", 0, 1, len(t.name("a"))) + t.name("a").encode()
    classic = group | {"member_id": "", "generation_id": -1, "protocol_type": "consumer", "protocol_name": "range"}

    def rejoin():
        protocols = [{"name": "range", "metadata": topics + NO_USER_DATA}]
        timeouts = {"session_timeout_ms": 60_000, "rebalance_timeout_ms": 60_000}
        version = t.version("JoinGroup", 0, 99 if classic["member_id"] else 3)
        answer = t.request("JoinGroup", "migration", version, protocols=protocols, **timeouts, **classic)
        classic.update(member_id=answer["member_id"], generation_id=answer["generation_id"])
        everything = topics + struct.pack(">iii", 2, 0, 1) + NO_USER_DATA
        t.request("SyncGroup", "migration", assignments=[classic | {"assignment": everything}], **classic)

    def look():
        t.request("Heartbeat", "migration", **classic)
        t.request("DescribeGroups", "migration", groups=[group["group_id"]])
        t.request("ConsumerGroupDescribe", "migration", group_ids=[group["group_id"]])
        t.request("ListGroups", "migration")
        commit(t, group["group_id"], classic | {"generation_id_or_member_epoch": classic["generation_id"]})

    def heartbeat(epoch, **values):
        t.request("ConsumerGroupHeartbeat", "migration", 1, member_id="new", member_epoch=epoch, **group, **values)

    def join():
        heartbeat(0, rebalance_timeout_ms=60_000, topic_partitions=[], subscribed_topic_names=[t.name("b")])

    for step in (
        rejoin,
        join,
        rejoin,
        lambda: heartbeat(-1),
        rejoin,
        lambda: t.request("LeaveGroup", members=[classic], **classic),
    ):
        step()
        look()
