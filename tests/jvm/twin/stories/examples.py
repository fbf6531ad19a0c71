"""A request for each accepted difference that the pinned seeds need not reach, so that an obsolete one is noticed."""

import contextlib

from odradek.core.records.read import Record
from tests.jvm.twin.messages import Batch
from tests.jvm.twin.stories import access, settings
from tests.jvm.twin.stories.logs import MIB, PAST_MS, produce
from tests.jvm.twin.stories.transactions import Producer, for_old_versions
from tests.jvm.twin.story import story
from tests.jvm.twin.twin import Diverged


def attempt(t, api, label, version=None, **values):
    """A request on whose effect no later one depends."""
    with contextlib.suppress(Diverged):
        t.request(api, label, version, **values)


def one_record(ms=0, **header):
    return Batch([Record(0, PAST_MS + ms, b"k", b"v", ())], header)


def largest_timestamp(t, label, topic):
    asked = [{"name": topic, "partitions": [{"timestamp": -3}]}]
    t.request("ListOffsets", f"-3 {label}", 7, topics=asked, replica_id=-1, isolation_level=1)


@story()
def examples_of_topics(t):
    def topics(*names, **more):
        return [{"name": t.name(name), "num_partitions": 1, "replication_factor": 1, **more} for name in names]

    attempt(t, "CreateTopics", "", 7, topics=topics("a"), validate_only=True)
    attempt(t, "CreateTopics", "colliding", topics=topics("c.d", "c_d"))
    for name, setting, value in (("e", "segment.bytes", "2000"), ("f", "flush.ms", "+5000")):
        configs = [{"name": setting, "value": value}]
        attempt(t, "CreateTopics", f"{setting}={value}", 7, topics=topics(name, configs=configs))
    invalid = settings.resource(settings.TOPIC, t.name("absent"), configs=[{"name": "flush.ms", "value": "x"}])
    attempt(t, "AlterConfigs", "absent_topic", resources=[invalid])
    for setting, value in (("min.insync.replicas", "1"), ("log.cleaner.threads", "0")):
        entry = settings.resource(settings.BROKER, "1", configs=[{"name": setting, "value": value}])
        attempt(t, "IncrementalAlterConfigs", f"broker '1' {setting}={value}", resources=[entry], validate_only=True)
    entry = settings.resource(settings.BROKER, "", configs=[{"name": "log.segment.bytes", "value": "2000"}])
    attempt(t, "IncrementalAlterConfigs", "log.segment.bytes=2000", resources=[entry], validate_only=True)
    entry = settings.resource(settings.BROKER, "1", configuration_keys=["node.id"])
    attempt(t, "DescribeConfigs", "broker", resources=[entry], include_synonyms=True)
    attempt(t, "Metadata", "may_create", 1, topics=topics("g"))


@story()
def examples_of_records(t):
    t.create("a")
    topic = t.name("a")
    first = {"producer_id": t.request("InitProducerId", transactional_id=None)["producer_id"], "producer_epoch": 0}
    for sequence, ms in ((0, 9), (0, 9), (1, 1), (5, 1)):
        produce(t, "idempotent", topic, 0, one_record(ms, base_sequence=sequence, **first), 9)
    produce(t, "acks_2", topic, 0, one_record(compression=4), 3, acks=2)
    t.request("DeleteRecords", topics=[{"name": topic, "partitions": [{"offset": 1}]}], timeout_ms=30_000)
    largest_timestamp(t, "after_deletion", topic)

    topics = [t.about(topic) | {"partitions": [{"fetch_offset": 0, "partition_max_bytes": MIB}]}]
    emptied, kept = (t.request("Fetch", "session", 13, topics=topics, session_epoch=0)["session_id"] for _ in range(2))
    forgotten = [t.about(topic) | {"partitions": [0]}]
    t.request("Fetch", "session", 13, forgotten_topics_data=forgotten, session_id=emptied, session_epoch=1)
    t.create_again("a")
    t.request("Fetch", "session", 13, session_id=kept, session_epoch=1)


@story()
def example_of_a_recreated_topic(t):
    """A running consumer asks where its epoch has ended. Unlike `create_again`, this compares the real epochs."""
    topic = t.name("a")
    t.create("a", partitions=1)
    t.request("DeleteTopics", version=5, topic_names=[topic], timeout_ms=30_000)
    t.create("a", partitions=1)
    for _ in range(3):
        produce(t, "", topic, 0, one_record())
    t.request("Metadata", "recreated", 12, topics=[{"name": topic}], allow_auto_topic_creation=False)
    partitions = [{"partition": 0, "current_leader_epoch": -1, "leader_epoch": 0}]
    t.request(
        "OffsetForLeaderEpoch", "recreated", 3, topics=[{"topic": topic, "partitions": partitions}], replica_id=-1
    )


@story(nodes=3)
def example_of_default_replicas(t):
    topic = {"name": t.name("a"), "num_partitions": 1, "replication_factor": -1}
    t.request("CreateTopics", "default_factor", 7, topics=[topic], validate_only=True)
    t.request("CreateTopics", "default_min_isr", 7, topics=[topic | {"replication_factor": 3}], validate_only=True)


@story()
def example_of_a_cut_batch(t):
    t.create("a")
    for partition, size in ((0, 1), (0, 1000), (1, 1)):
        produce(t, "", t.name("a"), partition, Batch([Record(0, PAST_MS, b"k", bytes(size), ())], {}))
    partitions = [{"partition": index, "partition_max_bytes": MIB} for index in (0, 1)]
    t.request("Fetch", "mixed max_bytes", topics=[t.about(t.name("a")) | {"partitions": partitions}], max_bytes=400)


@story()
def examples_of_transactions(t):
    t.create("a")
    topic, producer = t.name("a"), Producer(t, is_tv2=True)
    me = producer.identity
    produce(t, "", topic, 0, one_record(1))
    header = {"producer_id": me["producer_id"], "producer_epoch": me["producer_epoch"], "base_sequence": 0}
    produce(t, "tv2", topic, 0, one_record(9, transactional=True, **header), 12, **me)
    largest_timestamp(t, "in_transaction", topic)

    group = {"group_id": producer.group, "topics": [{"name": topic, "partitions": [{"committed_offset": 1}]}]}
    t.request("TxnOffsetCommit", "tv2", 5, **group, **me)
    t.request("OffsetFetch", "all", 7, group_id=producer.group, topics=None, require_stable=True)
    t.request("OffsetCommit", version=9, **group)
    t.request("OffsetFetch", "all overwritten", 7, group_id=producer.group, topics=None, require_stable=True)
    producer.follow(t.request("EndTxn", "tv2", 5, committed=False, **me))
    t.request("EndTxn", "tv2 old_epoch", 5, committed=True, **me)
    t.request("OffsetDelete", **group)
    attempt(t, "OffsetDelete", "void", **group)


@story()
def example_of_a_reused_sequence(t):
    t.create("a")
    topic, producer = t.name("a"), Producer(t, is_tv2=False)
    me = producer.identity
    adding = for_old_versions(me | {"topics": [{"name": topic, "partitions": [0]}]})
    header = {"producer_id": me["producer_id"], "producer_epoch": me["producer_epoch"], "base_sequence": 0}
    t.request("AddPartitionsToTxn", "tv1", 3, **adding)
    for _ in range(2):
        produce(t, "tv1", topic, 0, one_record(transactional=True, **header), 10, **me)
    producer.follow(t.request("EndTxn", "tv1", 3, committed=False, **me))
    t.request("AddPartitionsToTxn", "tv1", 3, **adding)
    for version in (10, 11):
        with contextlib.suppress(Diverged):
            produce(t, "tv1 reused_sequence", topic, 0, one_record(1, transactional=True, **header), version, **me)


@story()
def examples_of_consumer_groups(t):
    def heartbeat(member, epoch, **values):
        return t.request(
            "ConsumerGroupHeartbeat", "", 1, group_id=t.name("g"), member_id=member, member_epoch=epoch, **values
        )

    t.create("a")
    joining = {"rebalance_timeout_ms": 60_000, "topic_partitions": [], "subscribed_topic_names": [t.name("a")]}
    first = heartbeat("m1", 0, **joining)["member_epoch"]
    heartbeat("m2", 0, **joining | {"subscribed_topic_names": [t.name("absent")]})
    heartbeat("m1", first)
    topics = [{"name": t.name("a"), "partitions": [{"committed_metadata": "m" * 4097}]}]
    stale = {"member_id": "m2", "generation_id_or_member_epoch": first}
    t.request("OffsetCommit", "long_metadata", 9, group_id=t.name("g"), topics=topics, **stale)
    heartbeat("m1", first + 1, subscribed_topic_names=[t.name("absent")])
    heartbeat("m3", 0, **joining)


@story()
def examples_of_access(t):
    for label, wrong in (("host_name", {"host": "example"}), ("match", {"resource_pattern_type": access.MATCH})):
        attempt(t, "CreateAcls", label, creations=[access.some_acl(t) | wrong])
    user = {"entity_type": "user", "entity_name": t.name("u")}
    for label, entity, value in (("huge", [user], 1e19), ("type_twice", [user, user], 1e9)):
        entries = [{"entity": entity, "ops": [{"key": "request_percentage", "value": value}]}]
        attempt(t, "AlterClientQuotas", label, entries=entries, validate_only=True)
    attempt(t, "DescribeClientQuotas", "odd_type", components=[{"entity_type": "group", "match": "g"}])
    attempt(t, "AlterUserScramCredentials", "no_salt", upsertions=[access.credential(t.name("u"), 1) | {"salt": b""}])


@story()
def examples_of_rights(t):
    producer = Producer(t, is_tv2=False)
    closed = [(access.TOPIC, t.name("a")), (access.GROUP, t.name("closed"))]
    grants = [access.grant(kind, name, access.LITERAL, access.CREATE_TOKENS) for kind, name in closed]
    access.restrict(t, [*grants, access.grant(access.TOPIC, t.name("x y"), access.LITERAL, access.DESCRIBE)])
    attempt(t, "Metadata", "space", 1, topics=[{"name": t.name("x y")}])
    null = settings.resource(settings.TOPIC, t.name("a"), configs=[{"name": "flush.ms", "value": None}])
    attempt(t, "AlterConfigs", "null flush.ms", resources=[null])
    topics = [{"name": t.name(name), "partitions": [0]} for name in ("a", "absent")]
    attempt(t, "AddPartitionsToTxn", "mixed", 3, **for_old_versions(producer.identity | {"topics": topics}))
    for group in ("absent", "closed"):
        attempt(t, "OffsetDelete", "", group_id=t.name(group), topics=[{"name": t.name("a"), "partitions": [{}]}])
    attempt(t, "JoinGroup", "", 7, group_id=t.name("closed"))
