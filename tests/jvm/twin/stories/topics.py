"""Topics are created, grown, described, moved and deleted."""

import time

from tests.jvm.twin.story import story

TIMEOUT = {"timeout_ms": 30_000}


@story(seeds=6)
def topics(t):
    for _ in range(25):
        step = t.pick(create, create, create, grow, delete, metadata, describe, place)
        step(t, t.name("a", "b", "c.d", "c_d"))


def assigned(*rows):
    assignments = [{"partition_index": index, "broker_ids": brokers} for index, brokers in rows]
    return {"num_partitions": -1, "replication_factor": -1, "assignments": assignments}


def create(t, name):
    label, wrong = t.mistake(
        0.5,
        empty_name={"name": ""},
        dots={"name": ".."},
        space={"name": name + " x"},
        umlaut={"name": name + "ä"},
        longest_name={"name": name.ljust(249, "x")},
        long_name={"name": name.ljust(250, "x")},
        metadata_topic={"name": "__cluster_metadata"},
        no_partitions={"num_partitions": 0},
        negative={"num_partitions": -2},
        no_replicas={"replication_factor": 0},
        three_replicas={"replication_factor": 3},
        assigned=assigned((0, [1]), (1, [1])),
        gap=assigned((0, [1]), (2, [1])),
        from_one=assigned((1, [1])),
        absent_broker=assigned((0, [7])),
        broker_twice=assigned((0, [1, 1])),
        no_broker=assigned((0, [])),
        partition_twice=assigned((0, [1]), (0, [1])),
        counted_and_assigned={"assignments": assigned((0, [1]))["assignments"]},
        null_setting={"configs": [{"name": "retention.ms", "value": None}]},
        setting_twice={"configs": [{"name": "retention.ms", "value": value} for value in ("-1", "99999999")]},
        twice={},
    )
    topic = {"name": name, "num_partitions": t.pick(1, 3, -1), "replication_factor": t.pick(1, -1)} | wrong
    entries = [topic] * (1 + (label == "twice"))
    t.learn_ids(t.request("CreateTopics", label, topics=entries, validate_only=t.chance(0.2), **TIMEOUT))


def grow(t, name):
    label, wrong = t.mistake(
        0.4,
        assigned={"assignments": [{"broker_ids": [1]}]},
        absent_broker={"assignments": [{"broker_ids": [7]}]},
        empty_list={"assignments": []},
        negative={"count": -1},
        twice={},
    )
    entries = [{"name": name, "count": t.pick(1, 2, 4, 5), "assignments": None} | wrong] * (1 + (label == "twice"))
    t.request("CreatePartitions", label, topics=entries, validate_only=t.chance(0.2), **TIMEOUT)


def delete(t, name):
    label, wrong = t.mistake(
        0.6,
        by_id=t.about(name) | {"name": None},
        name_and_id=t.about(name),
        neither={"name": None},
        space={"name": name + " x"},
        twice={},
    )
    entries = [{"name": name} | wrong] * (1 + (label == "twice"))
    t.request(
        "DeleteTopics", label, topics=entries, topic_names=[config["name"] or name for config in entries], **TIMEOUT
    )


def metadata(t, name):
    label, wrong = t.mistake(
        0.65,
        twice={"topics": [{"name": name}] * 2},
        space={"topics": [{"name": name + " x"}]},
        empty_name={"topics": [{"name": ""}]},
        by_id={"topics": [t.about(name) | {"name": None}]},
        none={"topics": []},
        all={"topics": None},
    )
    version, allowed = t.version("Metadata", 12 * (label == "by_id")), t.chance(0.3)
    may_create = (allowed or version < 4) and label in ("", "twice")
    t.request(
        "Metadata",
        "may_create" if may_create else label,
        version,
        allow_auto_topic_creation=allowed,
        include_topic_authorized_operations=t.chance(0.5),
        include_cluster_authorized_operations=t.chance(0.5),
        **{"topics": [{"name": name}]} | wrong,
    )
    if may_create:
        time.sleep(0.1)  # Kafka asks its controller only after it has answered.
        t.catch_up()
        t.learn_ids(t.request("Metadata", version=12, topics=None))


def describe(t, name):
    names = sorted({name, t.name("a", "b", "x y")})
    label, wrong = t.mistake(
        0.5,
        limit={"response_partition_limit": t.pick(1, 2, 3)},
        limit_zero={"response_partition_limit": 0},
        cursor={"cursor": {"topic_name": names[-1], "partition_index": t.pick(0, 1, 9)}},
        foreign_cursor={"cursor": {"topic_name": t.name("z")}},
        negative_cursor={"cursor": {"topic_name": name, "partition_index": -1}},
    )
    t.request("DescribeTopicPartitions", label, topics=[{"name": topic_name} for topic_name in names], **wrong)


def place(t, name):
    index = t.pick(0, 0, 9)
    named = [t.about(name) | {"partitions": [index], "partition_indexes": [index]}]
    label, replicas = t.pick(
        ("same", [1]), ("cancel", None), ("absent_broker", [7]), ("no_broker", []), ("broker_twice", [1, 1])
    )
    move = {"name": name, "partitions": [{"partition_index": index, "replicas": replicas}]}
    t.request("AlterPartitionReassignments", label, topics=[move], allow_replication_factor_change=t.chance(0.7))
    t.request("ListPartitionReassignments", topics=t.pick(None, named))
    t.request("ElectLeaders", election_type=t.pick(0, 1), topic_partitions=t.pick(None, named))
    t.request("DescribeLogDirs", topics=t.pick(None, [], named))
    t.request("AlterReplicaLogDirs", "absent_directory", dirs=[{"path": "/absent", "topics": named}])
