"""The tables of settings against Kafka's own definitions, and DescribeConfigs against a running Kafka."""

import re
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from odradek.core.config.broker import BROKER, SINGLE_NODE_DEFAULTS
from odradek.core.config.kafka import UNIMPLEMENTED
from odradek.core.config.setting import ConfigError, read
from odradek.core.config.topic import ACCEPTED, is_odradek_only
from odradek.core.controller.topics.describe import broker_setting_named
from odradek.io.cli.commands import main
from odradek.io.shims import tools
from odradek.io.testing import Broker
from tests.support.apache_kafka import NODE_SPECIFIC, run_tool
from tests.support.jvm import compiled, java
from tests.support.waiting import wait_until

OTHER_DEFAULTS = {
    "group.initial.rebalance.delay.ms",
    "group.streams.initial.rebalance.delay.ms",
    "listeners",
    "log.dir",
    "node.id",
    "broker.id",
    "process.roles",
    "sasl.enabled.mechanisms",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "share.coordinator.state.topic.replication.factor",
    "transaction.state.log.replication.factor",
}
"""docs/operating/configuration.md has the reasons for these, and for the next ones."""

NARROWER = {
    "max.connections",
    "offsets.topic.num.partitions",
    "offsets.topic.segment.bytes",
    "transaction.state.log.num.partitions",
    "transaction.state.log.segment.bytes",
}


class Definition(NamedTuple):
    """A line of Settings.java.  `last` is the mode of a broker setting, and the broker setting behind a topic's."""

    resource: str
    name: str
    type: str
    default: str
    range: str
    internal: str
    last: str

    @property
    def row(self):
        return broker_setting_named(self.name) if self.resource == "broker" else ACCEPTED[self.name]


@pytest.fixture(scope="module")
def definitions():
    command = java(compiled(Path(__file__).with_name("Settings.java")), "Settings")
    found = [
        Definition(*line.split("\t")) for line in subprocess.check_output(command, text=True, timeout=120).splitlines()
    ]
    assert len(found) > 400
    return found


def only_read_at_the_start(name):
    """Listeners, TLS and SASL cannot change while a node runs."""
    return name in BROKER and name.startswith(("listener", "ssl.", "sasl."))


def test_every_setting_has_kafkas_type_and_is_listed_as_in_kafka(definitions):
    assert [definition.name for definition in definitions if definition.row.type.name != definition.type] == []
    assert [definition.name for definition in definitions if definition.internal and definition.row.listed] == []
    assert UNIMPLEMENTED.keys() <= {definition.name for definition in definitions}
    assert ACCEPTED.keys() - {definition.name for definition in definitions if definition.resource == "topic"} == set(
        filter(is_odradek_only, ACCEPTED)
    )


def test_a_broker_setting_has_kafkas_default_and_mode(definitions):
    of_brokers = [definition for definition in definitions if definition.resource == "broker"]
    assert {
        definition.name
        for definition in of_brokers
        if definition.default != ("null" if definition.row.default is None else definition.row.default)
    } == OTHER_DEFAULTS
    for definition in of_brokers:
        mode = "per-broker" if definition.row.per_broker else "cluster-wide" if definition.row.dynamic else "read-only"
        assert mode == ("read-only" if only_read_at_the_start(definition.name) else definition.last), definition.name


def test_a_topic_setting_has_kafkas_broker_setting_behind_it(definitions):
    for definition in definitions:
        if definition.resource == "topic":
            assert "".join(name for name, _ in definition.row.synonyms) == definition.last


def test_both_ends_of_every_range_are_taken(definitions):
    refused = set()
    for definition in definitions:
        if ends := re.fullmatch(r"\[(-?\d+),\.\.\.(?:,(\d+))?\]", definition.range):
            top = {"SHORT": 2**15, "INT": 2**31}.get(definition.type, 2**63) - 1
            try:
                for text in (ends[1], ends[2] or str(top)):
                    read(definition.row, text)
            except ConfigError:
                refused.add(definition.name)
            if definition.name in UNIMPLEMENTED:
                assert (definition.row.minimum, definition.row.maximum) == (int(ends[1]), ends[2] and int(ends[2]))
    assert refused == NARROWER


# A running Kafka ------------------------------------------------------------------------------------------------------

CHANGES = [
    ("topic", "t", "retention.ms", "+86400000 "),
    ("topic", "t", "retention.bytes", "-5"),
    ("topic", "t", "retention.ms", "-2"),
    ("topic", "t", "cleanup.policy", "compact , delete,compact"),
    ("topic", "t", "cleanup.policy", "delete,"),
    ("topic", "t", "preallocate", "TRUE"),
    ("topic", "t", "min.cleanable.dirty.ratio", ".0001d"),
    ("topic", "t", "compression.gzip.level", "0"),
    ("topic", "t", "leader.replication.throttled.replicas", "0:1, 0:1,"),
    ("topic", "t", "internal.segment.bytes", "100"),
    ("topic", "t", "max.decompressed.message.bytes", "2147483640"),
    ("topic", "t", "errors.deadletterqueue.group.enable", "true"),
    ("broker", "1", "sasl.kerberos.min.time.before.relogin", "59000"),
    ("broker", "1", "leader.replication.throttled.rate", "1000"),
    ("broker", "1", "log.cleaner.io.max.bytes.per.second", "12345678"),
    ("broker", "1", "log.remote.copy.lag.ms", "07"),
    ("broker", "1", "num.partitions", "2"),
    ("broker", "1", "my.other", "x"),
    ("broker", "1", "log.segment.delete.delay.ms", "007"),
    ("topic", "t", "flush.messages", "77"),
]
"""Some are refused.  The last one shows that all are in force."""


def described(admin, kind, name):
    (answer,) = admin.describe_configs([ConfigResource(kind, name)]).values()
    return {
        name: (
            config.value,
            config.source,
            config.is_sensitive,
            config.is_read_only or only_read_at_the_start(name),
            [(other.name, other.value, other.source) for other in config.synonyms.values()],
        )
        for name, config in answer.result(30).items()
    }


def after_the_changes(servers):
    """The error code of each change, and then the settings of the topic and of the broker."""
    admin = AdminClient({"bootstrap.servers": servers, "log_level": 0})
    admin.create_topics([NewTopic("t", 1, 1)])["t"].result(30)
    codes = {}
    for kind, resource, name, value in CHANGES:
        entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        (done,) = admin.incremental_alter_configs(
            [ConfigResource(kind, resource, incremental_configs=[entry])]
        ).values()
        try:
            codes[name, value] = done.result(30)
        except KafkaException as error:
            codes[name, value] = error.args[0].name()
    wait_until(lambda: described(admin, "topic", "t")["flush.messages"][0] == "77", "the last change")
    wait_until(lambda: described(admin, "broker", "1")["log.segment.delete.delay.ms"][1] == 2, "the broker's change")
    return codes, described(admin, "topic", "t"), described(admin, "broker", "1")


def test_settings_are_changed_and_shown_as_by_kafka(definitions, kafka):
    theirs = after_the_changes(kafka.bootstrap_servers)
    same = kafka.portable_config
    with Broker(config=same) as broker:
        ours = after_the_changes(broker.bootstrap_servers)

    for shown in (*ours[1:], *theirs[1:]):
        del shown["min.insync.replicas"]  # Kafka stores it for the cluster at once, Odradek with the second broker.
    assert ours[0] == theirs[0]
    assert {name: config for name, config in ours[1].items() if not is_odradek_only(name)} == theirs[1]
    assert theirs[2].keys() <= ours[2].keys()
    assert not (ours[2].keys() - theirs[2].keys()) & {definition.name for definition in definitions}
    other_defaults = OTHER_DEFAULTS | SINGLE_NODE_DEFAULTS.keys()
    hidden = {"allow.everyone.if.no.acl.found"}  # Kafka hides the settings of its authorizer like passwords.
    for name in theirs[2].keys() - NODE_SPECIFIC - hidden - (other_defaults - same.keys()):
        parts = 4 if name in other_defaults else 5
        assert ours[2][name][:parts] == theirs[2][name][:parts], name


def refusals_of_large_records(servers):
    admin, errors = AdminClient({"bootstrap.servers": servers, "log_level": 0}), []
    admin.create_topics([NewTopic("capped", 1, 1, config={"max.decompressed.message.bytes": "1000"})])["capped"].result(
        30
    )
    for codec in ("gzip", "none"):
        producer = Producer({"bootstrap.servers": servers, "compression.type": codec, "log_level": 0})
        for size in (993, 994):
            producer.produce("capped", b"x" * size, on_delivery=lambda error, _: errors.append(error and error.name()))
            producer.flush(30)
    return errors


def test_the_limit_of_a_decompressed_record_is_kafkas_to_the_byte(kafka):
    with Broker() as broker:
        ours = refusals_of_large_records(broker.bootstrap_servers)
    assert ours == refusals_of_large_records(kafka.bootstrap_servers) == [None, "INVALID_RECORD", None, None]


def test_a_backup_with_settings_of_odradek_is_restored_into_kafka(kafka, tmp_path, capsys):
    with Broker() as broker:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap_servers, "log_level": 0})
        config = {"durability": "sync", "cleanup.policy": "compact"}
        admin.create_topics([NewTopic("saved", 1, 1, config=config)])["saved"].result(30)
        assert main(["backup", str(tmp_path), "-b", broker.bootstrap_servers]) == 0
    assert main(["restore", str(tmp_path), "-b", kafka.bootstrap_servers]) == 0

    assert "durability" in capsys.readouterr().err
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers, "log_level": 0})
    wait_until(lambda: described(admin, "topic", "saved")["cleanup.policy"][0] == "compact", "the topic's policy")


@pytest.mark.parametrize(
    "words",
    [
        "version-mapping",
        "version-mapping -r 3.9.1",
        "feature-dependencies -f share.version=2 -f eligible.leader.replicas.version=1 -f metadata.version=19",
    ],
)
def test_the_storage_tool_knows_kafkas_releases(words, capsys):
    assert tools.main(["kafka-storage", *words.split()]) == 0
    assert capsys.readouterr().out == run_tool("kafka.tools.StorageTool", *words.split()).stdout
