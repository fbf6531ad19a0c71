"""Requests with several entries, of which some are wrong."""

from tests.jvm.twin.messages import Batch
from tests.jvm.twin.stories.logs import MIB, some_records
from tests.jvm.twin.stories.transactions import Producer, for_old_versions
from tests.jvm.twin.story import story

VERSIONS = {"Metadata": (4, 99), "AddPartitionsToTxn": (0, 3)}


@story(seeds=6)
def mixed(t):
    t.create("a")
    t.create("b", cleanup_policy="compact")
    producer = Producer(t, is_tv2=False)
    for _ in range(35):
        names = t.random.sample(["a", "b", "absent"], t.pick(2, 3))
        places = {t.name(name): sorted(t.random.sample([0, 1, 9], t.pick(1, 2))) for name in names}
        requests = about_partitions(t, places, producer) | about_names(t, list(places))
        api = t.pick(*requests, *["Produce"] * 3, *["Fetch"] * 2)
        label = "mixed" + " max_bytes" * (requests[api].get("max_bytes", MIB) < MIB)
        t.request(api, label, t.version(api, *VERSIONS.get(api, ())), timeout_ms=30_000, **requests[api])


def about_partitions(t, places, producer):
    def topics(field="partitions", **more):
        def entry(index):
            return dict.fromkeys(("partition", "partition_index", "index"), index) | more

        return [
            t.about(name) | {field: [entry(index) for index in indexes], "partition_indexes": indexes}
            for name, indexes in places.items()
        ]

    batch = Batch(some_records(t, key=t.pick(b"k", b"k", None)), {})
    fetched = topics(fetch_offset=t.pick(0, 1), partition_max_bytes=t.pick(300, MIB))
    group = {"group_id": producer.group, "topics": topics(committed_offset=t.random.randrange(9))}
    added = [{"name": name, "partitions": indexes} for name, indexes in places.items()]
    return {
        "Produce": {"acks": -1, "topic_data": topics("partition_data", records=batch)},
        "Fetch": {"topics": fetched, "max_bytes": t.pick(0, 400, MIB)},
        "ListOffsets": {"replica_id": -1, "topics": topics(timestamp=-1)},
        "OffsetForLeaderEpoch": {"replica_id": -1, "topics": topics()},
        "DeleteRecords": {"topics": topics(offset=1)},
        "DescribeProducers": {"topics": topics()},
        "OffsetCommit": group,
        "OffsetDelete": group,
        "OffsetFetch": group | {"groups": [group, group | {"group_id": t.name("h")}]},
        "AddPartitionsToTxn": for_old_versions(producer.identity | {"topics": added}),
    }


def about_names(t, names):
    resources = [
        {"resource_type": 2, "resource_name": name, "configuration_keys": ["flush.ms"]}
        | {"configs": [{"name": "flush.ms", "value": t.pick("5000", "x")}]}
        for name in names
    ]
    topics = [{"name": name, "count": t.pick(1, 3), "assignments": None} for name in names]
    groups = [t.name("h"), t.name("i"), ""]
    return {
        "DescribeConfigs": {"resources": resources},
        "IncrementalAlterConfigs": {"resources": resources},
        "Metadata": {"topics": topics, "allow_auto_topic_creation": False},
        "CreatePartitions": {"topics": topics, "validate_only": True},
        "DescribeGroups": {"groups": groups},
        "DeleteGroups": {"groups_names": groups},
    }
