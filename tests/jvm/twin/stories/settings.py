"""Settings of topics and brokers are changed and described, with values at and beyond the ends of their ranges."""

import contextlib

from tests.jvm.twin.story import story
from tests.jvm.twin.twin import Diverged

TOPIC, BROKER, LOGGERS, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
SET, DELETE, APPEND, SUBTRACT = range(4)

NUMBERS = (
    *("-2", "-1", "0", "1", "1000", "86400000", "3000000000", str(2**63 - 1), str(2**63)),
    *(" 86400000 ", "+86400000", "1d", "1e9", "1000.0", "1_000", ""),
)
NUMERIC = (
    *("retention.ms", "retention.bytes", "segment.ms", "segment.bytes", "segment.jitter.ms", "segment.index.bytes"),
    *("max.message.bytes", "delete.retention.ms", "flush.ms", "flush.messages", "file.delete.delay.ms"),
    *("index.interval.bytes", "min.compaction.lag.ms", "max.compaction.lag.ms", "message.timestamp.before.max.ms"),
    *("message.timestamp.after.max.ms", "local.retention.ms", "local.retention.bytes"),
)
FLAGS = ("preallocate", "unclean.leader.election.enable", "remote.log.copy.disable", "remote.log.delete.on.disable")
THROTTLED = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")

OF_TOPICS = {
    **dict.fromkeys(NUMERIC, NUMBERS),
    **dict.fromkeys(FLAGS, ("true", "false", "TRUE", " false ", "yes", "1", "")),
    **dict.fromkeys(THROTTLED, ("*", "0:1", "0:1,1:1", "0", "0:1,*", "")),
    "cleanup.policy": ("compact", "compact,delete", " compact , delete", "delete,delete", "Compact", "compact,", ""),
    "compression.type": ("producer", "gzip", "snappy", "lz4", "zstd", "uncompressed", "none", "GZIP", " lz4", ""),
    "message.timestamp.type": ("CreateTime", "LogAppendTime", "logappendtime", ""),
    "min.cleanable.dirty.ratio": ("0", "0.01", "1", "1.5", "-1", ".5", "1e-2", "0,5"),
    "min.insync.replicas": ("0", "1", "2", "-1"),
    "compression.gzip.level": ("-1", "0", "9", "10"),
    "compression.lz4.level": ("0", "1", "17", "18"),
    "compression.zstd.level": ("-5", "0", "22", "23"),
    "remote.storage.enable": ("false", "true"),
    "log.retention.ms": ("1",),
    "message.format.version": ("3.0",),
}
OF_BROKERS = {
    "log.retention.ms": ("-1", "864000000", "x"),
    "log.retention.hours": ("100",),
    "log.segment.bytes": ("2000000", "100"),
    "log.cleanup.policy": ("delete", "x"),
    "log.cleaner.threads": ("2", "0"),
    "log.message.timestamp.type": ("CreateTime",),
    "message.max.bytes": ("2000000", "-1"),
    "compression.type": ("lz4", "none"),
    "min.insync.replicas": ("1", "0"),
    "unclean.leader.election.enable": ("true",),
    "num.io.threads": ("3", "0"),
    "num.replica.fetchers": ("2",),
    "num.partitions": ("1",),
    "default.replication.factor": ("1",),
    "auto.create.topics.enable": ("true",),
    "leader.replication.throttled.rate": ("1000000", "-1"),
    "replica.alter.log.dirs.io.max.bytes.per.second": ("1000000",),
    "max.connections": ("5000",),
    "max.connections.per.ip": ("5000",),
    "producer.id.expiration.ms": ("90000000",),
    "node.id": ("5",),
    "my.own.setting": ("x",),
}


def resource(kind, name, **more):
    return {"resource_type": kind, "resource_name": name, **more}


@story(seeds=6)
def topic_settings(t):
    """Each change has a topic of its own, so that one difference does not end the story."""
    for step in range(12):
        key = t.pick(*OF_TOPICS)
        with contextlib.suppress(Diverged):
            t.pick(create_with, alter, alter)(t, f"t{step}", {"name": key, "value": t.pick(*OF_TOPICS[key])})
            asked = resource(TOPIC, t.name(f"t{step}"), configuration_keys=t.pick([key, "flush.ms"], [key], None, []))
            t.request("DescribeConfigs", resources=[asked], include_synonyms=t.chance(0.5))


def create_with(t, name, setting):
    topic = {"name": t.name(name), "num_partitions": 1, "replication_factor": 1, "configs": [setting]}
    t.request("CreateTopics", "{name}={value}".format(**setting), topics=[topic])


def alter(t, name, setting):
    t.create(name, 1, **t.pick({}, {"cleanup_policy": "compact", "retention_ms": 99_999_999}))
    mistake, wrong = t.mistake(
        0.3,
        delete={"config_operation": DELETE},
        append={"config_operation": APPEND},
        subtract={"config_operation": SUBTRACT},
        null={"value": None},
        twice={},
    )
    t.request(
        t.pick("AlterConfigs", "IncrementalAlterConfigs"),
        "{} {name}={value}".format(mistake, **setting).lstrip(),
        resources=[resource(TOPIC, t.name(name), configs=[setting | wrong] * (1 + (mistake == "twice")))],
        validate_only=t.chance(0.1),
    )


@story(seeds=4)
def broker_settings(t):
    for key in t.random.sample(list(OF_BROKERS), 6):
        value, node = t.pick(*OF_BROKERS[key]), t.pick("1", "")
        entry = resource(BROKER, node, configs=[{"name": key, "value": value}], configuration_keys=[key])
        with contextlib.suppress(Diverged):
            t.request("IncrementalAlterConfigs", f"broker '{node}' {key}={value}", resources=[entry])
            t.request("DescribeConfigs", "broker", resources=[entry], include_synonyms=t.chance(0.8))


@story()
def lists_that_are_unknown(t):
    for kind, name in ((BROKER, "1"), (BROKER, ""), (GROUP, t.name("g")), (CLIENT_METRICS, t.name("m"))):
        for operation in (APPEND, SUBTRACT):
            setting = {"name": "my.own.setting", "value": "x", "config_operation": operation}
            entry = resource(kind, name, configs=[setting])
            t.request("IncrementalAlterConfigs", f"unknown_list type {kind}", resources=[entry], validate_only=True)


@story()
def kinds_of_resources(t):
    for label, entry in {
        "other_broker": resource(BROKER, "7"),
        "broker_by_name": resource(BROKER, "one"),
        "absent_topic": resource(TOPIC, t.name("x")),
        "space": resource(TOPIC, "a b"),
        "empty_name": resource(TOPIC, ""),
        "loggers": resource(LOGGERS, "1"),
        "loggers_of_none": resource(LOGGERS, ""),
        "group": resource(GROUP, t.name("g")),
        "client_metrics": resource(CLIENT_METRICS, t.name("m")),
        "unknown_type": resource(0, "x"),
    }.items():
        t.request("DescribeConfigs", label, resources=[entry | {"configuration_keys": ["x"]}])
        t.request("AlterConfigs", label, resources=[entry], validate_only=True)
        t.request("IncrementalAlterConfigs", label, resources=[entry], validate_only=True)
    t.create("a")
    for kinds in ([], [TOPIC], [BROKER], [LOGGERS], [CLIENT_METRICS], [GROUP], [0]):
        t.request("ListConfigResources", f"types {kinds}", 1, resource_types=kinds)
    t.request("ListConfigResources", version=0)
