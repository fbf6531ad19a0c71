"""Settings as typed values: the tables, what is accepted from a file, and how layers combine."""

import sys
from collections import namedtuple
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.config import values as configs
from odradek.core.config.broker import BROKER
from odradek.core.config.node import Listener
from odradek.core.config.remote import DRIVER_SETTINGS
from odradek.core.config.setting import INT_MAX, LONG_MAX, ConfigError, ConfigType, Setting, default, read
from odradek.core.config.topic import ACCEPTED, DEAD_LETTER_TARGET, TOPIC
from odradek.core.config.topic import REFUSED as TOPIC_REFUSED
from odradek.core.config.values import (
    BrokerConfig,
    TopicConfig,
    apply_dynamic,
    check_broker_setting,
    check_broker_settings,
    check_topic_settings,
    parse_broker,
    topic_config,
    with_dynamic,
)

ROWS = [*BROKER.values(), *TOPIC.values(), DEAD_LETTER_TARGET]
STOCK = """
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
"""
"""The settings a single node of Kafka 4 is shipped with."""


def properties(text: str) -> dict[str, str]:
    return dict(line.split("=", 1) for line in text.split())


def refused(settings: dict[str, str]) -> ConfigError:
    with pytest.raises(ConfigError) as caught:
        parse_broker(settings)
    return caught.value


# The tables ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_every_default_is_valid(row: Setting) -> None:
    value = default(row)
    assert (value is None) == (row.default is None)
    if isinstance(value, int) and not isinstance(value, bool) and row.minimum is not None:
        assert value >= row.minimum


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_every_setting_is_documented(row: Setting) -> None:
    assert len(row.documentation) > 20
    assert row.documentation.endswith(".")


WITH_BROKER = [
    row for row in TOPIC.values() if not row.name.endswith((".throttled.replicas", ".disable", "storage.enable"))
]


def test_every_topic_setting_has_a_broker_setting_of_its_type_and_range_behind_it() -> None:
    for row in WITH_BROKER:
        assert len(row.synonyms) == 1
        behind = BROKER[row.synonyms[0][0]]
        assert behind.type is row.type, row.name
        # An earlier release accepted and stored log.cleaner.max.compaction.lag.ms=0.
        assert behind.minimum == (0 if row.name == "max.compaction.lag.ms" else row.minimum), row.name
        assert behind.dynamic, row.name


def test_every_setting_has_a_field_or_is_folded_into_another() -> None:
    extra = {"properties", "without_effect", "alone", "controller_listeners", "advertised_controller_listeners"}
    expected = {row.field for name, row in BROKER.items() if name not in configs._WITHOUT_OWN_FIELD}
    assert set(BrokerConfig._fields) - extra - {"secured", "ignored", "warnings", "adjusted", "defaults"} == expected
    topic_fields = set(TopicConfig._fields) - {"schema_validation"}
    assert {row.field for row in TOPIC.values()} <= topic_fields <= {row.field for row in ACCEPTED.values()}


@pytest.mark.interpreted
def test_the_order_of_a_topics_fields_does_not_matter(monkeypatch: pytest.MonkeyPatch) -> None:
    broker, overrides = parse_broker({}), {"retention.ms": "5", "record.validation.enable": "false"}
    expected = topic_config(overrides, broker)._asdict()
    monkeypatch.setattr(configs, "TopicConfig", namedtuple("Reversed", reversed(TopicConfig._fields)))

    assert topic_config(overrides, broker)._asdict() == expected


def test_a_topics_fields_come_from_settings_of_their_own_name() -> None:
    broker = parse_broker({})
    for row in WITH_BROKER:
        behind = BROKER[row.synonyms[0][0]].field
        assert getattr(topic_config({}, broker), row.field) == getattr(broker, behind)


def test_replicas_to_throttle_are_all_or_named_one_by_one() -> None:
    broker, name = parse_broker({}), "leader.replication.throttled.replicas"
    assert topic_config({}, broker).leader_replication_throttled_replicas == ()
    for text in ("", "*", "0:1", "0:1, 12:3"):
        assert topic_config({name: text}, broker).leader_replication_throttled_replicas == tuple(
            text.replace(" ", "").split(",") if text else ()
        )
    for text in ("0", "0:1:2", "a:1", "*,0:1", "0:", "-1:2", "0:" + "9" * 20):
        with pytest.raises(ConfigError, match="must be the literal"):
            topic_config({name: text}, broker)


def test_no_topic_setting_has_two_meanings() -> None:
    assert ACCEPTED.keys().isdisjoint(TOPIC_REFUSED)


def test_no_setting_that_a_client_can_change_names_a_class_or_is_a_secret() -> None:
    for row in (
        row
        for row in ROWS
        if row.dynamic
        or row.name not in (*configs.AUTHENTICATION, *DRIVER_SETTINGS, *configs.REGISTRY, "remote.storage.url")
    ):
        assert row.type is not ConfigType.PASSWORD
        names = row.name.endswith((".class", ".class.name", ".classes", ".password", ".path", ".url", ".location"))
        assert row.choices or not names, "a choice of words names nothing that could be loaded"


def test_defaults_that_differ_from_kafka_on_purpose() -> None:
    broker = parse_broker({})
    assert broker.group_initial_rebalance_delay_ms == 0
    assert broker.offsets_topic_replication_factor == 1
    assert broker.default_replication_factor == 1
    assert broker.durability == "sync"
    assert broker.listeners == (Listener("PLAINTEXT", "localhost", 9092),)
    assert broker.advertised_listeners == ()


def test_defaults_that_are_kafkas() -> None:
    broker = parse_broker({})
    assert (broker.num_partitions, broker.offsets_topic_num_partitions) == (1, 50)
    assert (broker.auto_create_topics_enable, broker.delete_topic_enable) == (True, True)
    topic = topic_config({}, broker)
    assert topic.retention_ms == 604_800_000
    assert (topic.retention_bytes, topic.segment_bytes, topic.segment_ms) == (-1, 1_073_741_824, 604_800_000)
    assert (topic.max_message_bytes, topic.min_insync_replicas) == (1_048_588, 1)
    assert (topic.flush_messages, topic.flush_ms, topic.segment_jitter_ms) == (LONG_MAX, LONG_MAX, 0)
    assert (topic.message_timestamp_before_max_ms, topic.message_timestamp_after_max_ms) == (LONG_MAX, 3_600_000)
    assert (topic.cleanup_policy, topic.compression_type) == (("delete",), "producer")


# Reading -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("text", ["", " ", "1_000", "1e3", "0x10", "१", "²", "1.0", "--1", "+-1", "9" * 20, "9" * 5000])
def test_what_is_no_number_is_refused(text: str) -> None:
    with pytest.raises(ConfigError) as caught:
        read(TOPIC["retention.ms"], text)
    assert caught.value.name == "retention.ms"
    assert "retention.ms" in caught.value.message


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("retention.ms", "-2"),
        ("segment.bytes", "1023"),
        ("segment.bytes", str(INT_MAX + 1)),
        ("retention.ms", str(LONG_MAX + 1)),
        ("compression.zstd.level", "23"),
        ("compression.type", "brotli"),
        ("message.timestamp.type", "createtime"),
        ("unclean.leader.election.enable", "yes"),
        ("internal.segment.bytes", "0"),
        ("cleanup.policy", "delete,"),
        ("durability", "always"),
        ("min.insync.replicas", "0"),
        ("min.cleanable.dirty.ratio", "1.1"),
        ("min.cleanable.dirty.ratio", "nan"),
        ("min.cleanable.dirty.ratio", "half"),
        ("local.retention.ms", "-3"),
        ("remote.storage.enable", "yes"),
    ],
)
def test_what_is_out_of_range_is_refused_by_name(name: str, text: str) -> None:
    with pytest.raises(ConfigError) as caught:
        topic_config({name: text}, parse_broker({}))
    assert caught.value.name == name
    assert name in caught.value.message


def test_a_sensitive_value_is_not_shown_when_it_is_refused() -> None:
    row = Setting("a.number", ConfigType.INT, "0", "A secret number.", sensitive=True)
    with pytest.raises(ConfigError) as caught:
        read(row, "s3cret")
    assert "s3cret" not in caught.value.message


@given(st.sampled_from(ROWS), st.text(max_size=30))
def test_any_text_becomes_a_value_in_range_or_a_refusal(row: Setting, text: str) -> None:
    try:
        value = read(row, text)
    except ConfigError as error:
        assert error.name == row.name
        return
    if isinstance(value, int) and not isinstance(value, bool):
        assert row.minimum is None or value >= row.minimum
        assert row.maximum is None or value <= row.maximum


# From a file ---------------------------------------------------------------------------------------------------------


def test_the_settings_kafka_is_shipped_with_are_accepted() -> None:
    broker = parse_broker(properties(STOCK))
    assert broker.node_id == 1
    assert broker.alone
    assert broker.listeners == (Listener("PLAINTEXT", "", 9092),)
    assert broker.advertised_listeners == (Listener("PLAINTEXT", "localhost", 9092),)
    assert broker.controller_listeners == (Listener("CONTROLLER", "", 9093),)
    assert broker.log_dirs == ("/tmp/kraft-combined-logs",)


def test_all_that_is_wrong_is_named_at_once() -> None:
    error = refused({"min.insync.replica": "2", "num.partitions": "x", "zookeeper.connect": "z"})
    assert error.name == "min.insync.replica, zookeeper.connect, num.partitions"
    for text in ("did you mean min.insync.replicas?", "no ZooKeeper", "Invalid value x"):
        assert text in error.message
    error = refused({"listeners": "SSL://:1", "ssl.crl.location": "k", "ssl.ocsp": "u"})
    assert error.message.count("cannot be ignored") == 1
    assert error.message.startswith("ssl.crl.location, ssl.ocsp are not supported: an unknown")
    with pytest.raises(ConfigError, match=r"cleanup.policy.*Unknown topic config name: no\.such"):
        check_topic_settings({"cleanup.policy": "shrink", "no.such": "1"}, parse_broker({}), internal=False)
    with pytest.raises(ConfigError) as caught:
        topic_config({"no.such": "1", "retention.ms": "x", "segment.ms": "9"}, parse_broker({}))
    assert caught.value.name == "no.such, retention.ms"


def test_settings_without_effect_are_reported_by_name() -> None:
    broker = parse_broker(
        {"num.network.threads": "3", "confluent.support.metrics.enable": "false", "num.partitions": "4"}
    )
    assert broker.without_effect == ("confluent.support.metrics.enable", "num.network.threads")
    assert broker.properties == {"num.partitions": "4"}


def test_a_refused_setting_is_passed_when_it_says_what_is_true_anyway() -> None:
    broker = parse_broker({"security.inter.broker.protocol": "PLAINTEXT", "ssl.endpoint.identification.algorithm": ""})
    assert broker.without_effect == ("ssl.endpoint.identification.algorithm",)


def test_values_that_kafka_does_not_check_count_as_the_minimum() -> None:
    broker = parse_broker({"log.retention.hours": "-5", "replica.fetch.wait.max.ms": "0", "broker.id": "-1"})
    assert (broker.log_retention_ms, broker.replica_fetch_wait_max_ms, broker.node_id) == (-1, 1, 0)


def test_text_that_was_stored_under_a_name_that_was_unknown_then_has_no_effect() -> None:
    static = parse_broker({})
    assert with_dynamic(static, {"max.decompressed.message.bytes": "many"}, {}) == static


def test_gzip_has_no_level_0_but_a_stored_one_is_read() -> None:
    given = {"compression.gzip.level": "0"}
    assert topic_config(given, parse_broker({})).compression_gzip_level == 0
    with pytest.raises(ConfigError, match="between 1 and 9"):
        check_topic_settings(given, parse_broker({}), internal=False)


def test_the_old_name_of_the_node_id_is_taken_and_must_agree() -> None:
    assert parse_broker({"broker.id": "7"}).node_id == 7
    assert parse_broker({"broker.id": "7", "node.id": "7"}).node_id == 7
    assert refused({"broker.id": "7", "node.id": "8"}).name == "broker.id"


def test_exactly_one_data_directory_is_accepted() -> None:
    assert parse_broker({"log.dir": "/data"}).log_dirs == ("/data",)
    assert parse_broker({"log.dir": "/data", "log.dirs": "/other"}).log_dirs == ("/other",)
    assert refused({"log.dirs": "/a,/b"}).name == "log.dirs"
    assert refused({"log.dirs": ""}).name == "log.dirs"


@pytest.mark.parametrize(
    ("less", "more"),
    [
        ("broker.heartbeat.interval.ms", "broker.session.timeout.ms"),
        ("replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
        ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
    ],
)
def test_a_wait_must_fit_into_the_longer_one(less: str, more: str) -> None:
    error = refused({less: "10", more: "9"})
    assert error.name == less
    assert more in error.message
    assert getattr(parse_broker({less: "9", more: "9"}), BROKER[less].field) == 9


def test_the_finest_unit_of_retention_that_is_set_counts() -> None:
    hours = {"log.retention.hours": "2"}
    minutes = {**hours, "log.retention.minutes": "3"}
    exact = {**minutes, "log.retention.ms": "5"}
    assert parse_broker(hours).log_retention_ms == 7_200_000
    assert parse_broker(minutes).log_retention_ms == 180_000
    assert parse_broker(exact).log_retention_ms == 5


def test_retention_of_minus_one_is_no_limit_in_any_unit() -> None:
    for name in ("log.retention.hours", "log.retention.minutes", "log.retention.ms"):
        assert parse_broker({name: "-1"}).log_retention_ms == -1


def test_rolling_and_flushing_have_coarser_stand_ins() -> None:
    assert parse_broker({"log.roll.hours": "1"}).log_roll_ms == 3_600_000
    assert parse_broker({"log.roll.hours": "1", "log.roll.ms": "9"}).log_roll_ms == 9
    assert parse_broker({"log.roll.jitter.hours": "1"}).log_roll_jitter_ms == 3_600_000
    assert parse_broker({"log.flush.scheduler.interval.ms": "70"}).log_flush_interval_ms == 70


# Topics and layers ---------------------------------------------------------------------------------------------------


def test_a_topics_value_is_used_and_the_brokers_is_the_default() -> None:
    broker = parse_broker({"durability": "replicated", "log.retention.hours": "1", "log.segment.bytes": "4096"})
    topic = topic_config({"durability": "interval", "segment.bytes": "2048"}, broker)
    assert (topic.durability, topic.segment_bytes, topic.retention_ms) == ("interval", 2048, 3_600_000)
    assert topic_config({}, broker).durability == "replicated"


def test_the_two_lags_of_compaction_must_agree() -> None:
    broker = parse_broker({"log.cleanup.policy": "compact", "log.cleaner.min.compaction.lag.ms": "9"})
    assert check_topic_settings({"max.compaction.lag.ms": "9"}, broker, internal=False).cleanup_policy == ("compact",)
    with pytest.raises(ConfigError, match=r"min.compaction.lag.ms \(9\) is more than max"):
        check_topic_settings({"max.compaction.lag.ms": "8"}, broker, internal=False)


def test_a_topic_without_a_cleanup_policy_keeps_its_segments() -> None:
    assert topic_config({"cleanup.policy": ""}, parse_broker({})).cleanup_policy == ()
    assert topic_config({}, parse_broker({"log.cleanup.policy": ""})).cleanup_policy == ()


def test_settings_that_mean_nothing_to_any_topic_here_are_accepted_at_all_values_of_kafka() -> None:
    broker = parse_broker({})
    harmless = {DEAD_LETTER_TARGET.name: "false"}
    assert topic_config(harmless, broker) == topic_config({}, broker)


def test_topic_settings_kafka_has_and_this_broker_has_not_say_why() -> None:
    with pytest.raises(ConfigError, match="it was removed in Kafka 4"):
        topic_config({"message.format.version": "2.8"}, parse_broker({}))
    with pytest.raises(ConfigError, match=r"did you mean retention\.ms"):
        topic_config({"retention.msec": "1"}, parse_broker({}))


def test_dynamic_settings_lie_over_the_file_and_the_brokers_over_the_clusters() -> None:
    static = parse_broker({"log.retention.ms": "1", "log.segment.bytes": "4096", "num.io.threads": "2"})
    config = with_dynamic(static, {"log.retention.ms": "2", "message.max.bytes": "10"}, {"log.retention.ms": "3"})
    assert (config.log_retention_ms, config.message_max_bytes, config.log_segment_bytes) == (3, 10, 4096)
    assert config.properties == static.properties
    assert config.without_effect == ("num.io.threads",)
    assert with_dynamic(config, {}, {}) == static


def test_a_port_that_was_found_free_outlives_a_dynamic_change() -> None:
    bound = parse_broker({"listeners": "PLAINTEXT://:0"})._replace(listeners=(Listener("PLAINTEXT", "", 4711),))
    assert with_dynamic(bound, {"message.max.bytes": "10"}, {}).listeners[0].port == 4711


@pytest.mark.parametrize(
    "name",
    ["num.partitions", "listeners", "ssl.keystore.location", "group.share.max.size", "log.retention.msec", "a b"],
)
def test_only_dynamic_settings_can_be_changed_while_running(name: str) -> None:
    with pytest.raises(ConfigError) as caught:
        check_broker_setting(name)
    assert caught.value.name == name
    assert name in caught.value.message


def test_a_value_without_effect_is_checked_where_a_client_changes_it() -> None:
    check_broker_settings({"num.io.threads": "4", "my.own": "x", "max.connection.creation.rate": "2147483647"})
    with pytest.raises(ConfigError) as caught:
        check_broker_settings({"num.io.threads": "0", "max.connection.creation.rate": "-5", "background.threads": "9"})
    assert caught.value.name == "num.io.threads, max.connection.creation.rate"


def test_importing_the_settings_imports_nothing_heavy() -> None:
    source = Path(sys.modules["odradek.core.config.values"].__file__ or "").read_text()
    top = [line for line in source.splitlines() if line.startswith(("import ", "from "))]
    assert [line.split()[1] for line in top if "odradek" not in line] == ["collections.abc", "typing"]


def test_stored_limits_that_would_admit_no_client_leave_those_of_the_file_in_force() -> None:
    static = parse_broker({"max.connections.per.ip": "7"})
    config = with_dynamic(static, {"max.connections.per.ip": "0", "max.connections": "9"}, {})
    assert (config.max_connections_per_ip, config.max_connections) == (7, 9)


def test_a_reason_is_given_only_if_stored_limits_are_left_out() -> None:
    static, closed = parse_broker({}), {"max.connections.per.ip": "0"}
    assert "no client could connect" in apply_dynamic(static, closed, {})[1]
    assert apply_dynamic(static, closed, {"max.connections.per.ip.overrides": "localhost:1"})[1] == ""


@pytest.mark.parametrize("text", ["nowhere:1", "localhost:many", "localhost:-1", "localhost"])
def test_unreadable_stored_overrides_are_left_out(text) -> None:
    static = parse_broker({})
    assert with_dynamic(static, {"max.connections.per.ip.overrides": text}, {}) == static
