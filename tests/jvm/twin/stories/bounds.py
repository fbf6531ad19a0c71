"""A request just beyond each bound that a valid client can reach. Kafka has no such bound, or a wider one."""

import struct

from odradek.core.config import pattern
from odradek.core.controller.access import users
from odradek.core.controller.topics import group_settings, subscriptions
from odradek.core.features.groups.modern.consumer import members as consumer_members
from odradek.core.features.groups.modern.share import members as share_members
from odradek.core.features.groups.modern.streams import topology
from odradek.core.limits import Limits
from odradek.core.records.read import Record
from odradek.core.security import acl
from tests.jvm.twin.messages import Batch
from tests.jvm.twin.stories import access, settings
from tests.jvm.twin.stories.examples import attempt
from tests.jvm.twin.stories.logs import MIB, PAST_MS
from tests.jvm.twin.stories.offsets import prepare
from tests.jvm.twin.story import story

LIMITS = Limits()
ZSTD = 4
CLIENT_METRICS = 16


@story()
def bounds_of_batches(t):
    t.create("a", cleanup_policy="compact", max_message_bytes=20 * MIB)
    small = Record(0, PAST_MS, b"k", b"", ())
    wide = small._replace(headers=((b"", None),) * 64)
    batches = {
        "a_million_records": [small._replace(offset=offset) for offset in range(1_000_000)],
        "too_many_records": [small._replace(offset=offset) for offset in range(LIMITS.walked_records_max + 1)],
        "too_many_headers": [wide._replace(offset=offset) for offset in range(LIMITS.walked_headers_max // 64 + 1)],
        "too_large_unpacked": [small._replace(value=bytes(LIMITS.decompressed_bytes_max))],
    }
    for index, (label, records) in enumerate(batches.items()):
        partition = {"index": min(index, 1), "records": Batch(records, {"compression": ZSTD})}
        data = [t.about(t.name("a")) | {"partition_data": [partition]}]
        attempt(t, "Produce", label, 9, acks=-1, timeout_ms=30_000, topic_data=data)


@story()
def bound_of_a_fetch(t):
    t.create("a")
    partitions = [{"partition": index} for index in range(LIMITS.fetch_partitions_max + 1)]
    attempt(t, "Fetch", "too_many_partitions", 12, topics=[t.about(t.name("a")) | {"partitions": partitions}])


@story()
def bounds_of_classic_groups(t):
    prepare(t, t.name("g"))
    for label, sizes in (("two_large_offers", [600_000] * 2), ("too_large_offer", [LIMITS.group_metadata_bytes_max])):
        metadata = [struct.pack(">hii", 0, 0, size) + bytes(size) for size in sizes]
        protocols = [{"name": f"assignor-{index}", "metadata": data} for index, data in enumerate(metadata)]
        timeouts = {"session_timeout_ms": 6000, "rebalance_timeout_ms": 6000}
        attempt(
            t, "JoinGroup", label, 3, group_id=t.name(label), protocol_type="consumer", protocols=protocols, **timeouts
        )

    for label, text in (("wide", "é" * 4096), ("too_long", "é" * 4097), ("too_long", "😀" * 2049)):
        topics = [{"name": t.name("a"), "partitions": [{"committed_offset": 1, "committed_metadata": text}]}]
        attempt(t, "OffsetCommit", f"{label}_metadata", 9, group_id=t.name("g"), topics=topics)


@story()
def bounds_of_subscriptions(t):
    prepare(t, t.name("g"))
    member = {"member_id": "m", "member_epoch": 0, "rebalance_timeout_ms": 6000, "topic_partitions": []}
    names = [f"t{index}" for index in range(consumer_members.NAMES_MAX + 1)]
    for label, subscription in (
        ("too_many_topics", {"subscribed_topic_names": names}),
        ("too_long_regex", {"subscribed_topic_regex": "a" * (pattern.CHARS_MAX + 1)}),
    ):
        attempt(t, "ConsumerGroupHeartbeat", label, 1, group_id=t.name(label), **member, **subscription)

    names = names[: share_members.NAMES_MAX + 1]
    attempt(t, "ShareGroupHeartbeat", "too_many_topics", group_id=t.name("s"), **member, subscribed_topic_names=names)

    parts = [{"subtopology_id": "0", "source_topics": [f"t{index}" for index in range(topology.ENTRIES_MAX + 1)]}]
    tasks = {"active_tasks": [], "standby_tasks": [], "warmup_tasks": [], "process_id": "p"}
    values = {"group_id": t.name("streams"), "topology": {"epoch": 0, "subtopologies": parts}}
    attempt(t, "StreamsGroupHeartbeat", "too_large_topology", 0, **member, **tasks, **values)


@story()
def bounds_of_the_metadata(t):
    def try_settings(label, kind, name, texts):
        resource = settings.resource(kind, name, configs=[{"name": key, "value": text} for key, text in texts.items()])
        attempt(t, "IncrementalAlterConfigs", label, 1, resources=[resource], validate_only=True)

    custom = {f"custom.{index}": "1" for index in range(LIMITS.configs_per_resource + 1)}
    try_settings("too_many_settings", settings.BROKER, "1", custom)
    group = "g" * (group_settings.NAME_CHARS_MAX + 1)
    try_settings("too_long_name", settings.GROUP, group, {"consumer.session.timeout.ms": "50000"})
    try_settings("too_long_name", CLIENT_METRICS, "s" * (subscriptions.NAME_CHARS_MAX + 1), {"interval.ms": "1000"})

    grant = access.grant(access.GROUP, t.name("g" * acl.TEXT_BYTES_MAX), access.LITERAL, access.READ)
    attempt(t, "CreateAcls", "too_long_name", creations=[grant])
    credential = {"mechanism": 1, "iterations": 4096, "salt": b"salt", "salted_password": bytes(32)}
    user = credential | {"name": "u" * (users.NAME_CHARS_MAX + 1)}
    attempt(t, "AlterUserScramCredentials", "too_long_name", upsertions=[user])
