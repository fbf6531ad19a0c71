"""What the controller decides about settings, and how it shows them."""

from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.core.config.broker import BROKER
from odradek.core.config.kafka import UNIMPLEMENTED
from odradek.core.config.setting import ConfigType, Setting
from odradek.core.config.topic import ACCEPTED, DEAD_LETTER_TARGET, TOPIC
from odradek.core.config.values import check_broker_setting, parse_broker, topic_config
from odradek.core.controller.state import level
from odradek.core.controller.topics import describe
from odradek.core.controller.topics.settings import APPEND, DELETE, SET, SUBTRACT
from odradek.core.errors import ErrorCode
from odradek.core.wire import configs as wire
from odradek.core.wire.brokers import ControllerRegistrationRequest
from odradek.core.wire.schema import shape
from odradek.core.wire.topics import CreatableTopic

TOPIC_TYPE, BROKER_TYPE = 2, 4
HIDDEN = "s3cret"


def element(message: Any, array: str) -> Any:
    """The class of the elements of an array in a message."""
    return next(field.of for field in shape(message).fields if field.name == array)


CHANGE = element(wire.IncrementalAlterConfigsRequest, "resources")
OPERATION = element(CHANGE, "configs")
REPLACEMENT = element(wire.AlterConfigsRequest, "resources")
ALTERABLE = element(REPLACEMENT, "configs")


def op(name: str, value: str | None, operation: int = SET) -> Any:
    return OPERATION(name=name, config_operation=operation, value=value)


def change(kind: int, name: str, *operations: Any) -> Any:
    return CHANGE(resource_type=kind, resource_name=name, configs=operations)


def replacement(kind: int, name: str, **values: str | None) -> Any:
    return REPLACEMENT(
        resource_type=kind,
        resource_name=name,
        configs=tuple(ALTERABLE(name=key.replace("_", "."), value=value) for key, value in values.items()),
    )


@pytest.fixture
def cluster(cluster_of: Callable[..., Any]) -> Any:
    made = cluster_of(2, parse_broker({"log.retention.ms": "50", "num.partitions": "3"}))
    made.commit(made.controller.create_topics([CreatableTopic(name="t", num_partitions=1, replication_factor=1)]))
    return made


def changed(cluster: Any, *resources: Any, validate_only: bool = False) -> list[tuple[ErrorCode, str | None]]:
    reply = cluster.commit(cluster.controller.incremental_alter_configs(resources, validate_only))
    return [(result.error_code, result.error_message) for result in reply]


def codes(cluster: Any, *resources: Any) -> list[ErrorCode]:
    return [code for code, _ in changed(cluster, *resources)]


def shown(cluster: Any, kind: int, name: str, *keys: str) -> dict[str, Any]:
    wanted = wire.DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=keys or None)
    (result,) = cluster.controller.describe_configs([wanted], synonyms=True, documentation=True)
    assert result.error_code == 0, result.error_message
    return {config.name: config for config in result.configs}


# Changing a topic's --------------------------------------------------------------------------------------------------


def test_what_stays_the_same_writes_no_record(cluster: Any) -> None:
    resource = change(TOPIC_TYPE, "t", op("retention.ms", "1"))
    assert codes(cluster, resource) == [ErrorCode.NONE]
    assert cluster.controller.incremental_alter_configs([resource]).records == ()


def test_only_lists_grow(cluster: Any) -> None:
    assert changed(cluster, change(TOPIC_TYPE, "t", op("retention.ms", "1", APPEND))) == [
        (ErrorCode.INVALID_CONFIG, "Can't APPEND to key retention.ms because its type is not LIST.")
    ]


@pytest.mark.parametrize("operation", [SET, APPEND, SUBTRACT])
def test_an_unknown_topic_setting_is_refused_by_name(cluster: Any, operation: int) -> None:
    ((code, message),) = changed(cluster, change(TOPIC_TYPE, "t", op("no.such", "1", operation)))
    assert code is ErrorCode.INVALID_CONFIG
    assert message is not None and "no.such" in message


@pytest.mark.parametrize("operation", [APPEND, SUBTRACT])
@pytest.mark.parametrize("broker", ["0", ""])
def test_a_custom_setting_of_a_broker_is_no_list(cluster: Any, broker: str, operation: int) -> None:
    assert codes(cluster, change(BROKER_TYPE, broker, op("my.own", "a"))) == [ErrorCode.NONE]
    assert changed(cluster, change(BROKER_TYPE, broker, op("my.own", "a", operation))) == [
        (ErrorCode.INVALID_CONFIG, "Unknown config name: my.own")
    ]


def test_deleting_what_is_not_set_or_not_known_is_no_error(cluster: Any) -> None:
    assert codes(cluster, change(BROKER_TYPE, "0", op("leader.replication.throttled.rate", "20000"))) == [
        ErrorCode.NONE
    ]
    rates = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
    unknown = ("replica.alter.log.dirs.io.max.bytes.per.second", "no.such", "num.partitions", "ssl.keystore.location")
    deleted = [op(name, None, DELETE) for name in (*rates, *unknown)]
    assert codes(cluster, change(BROKER_TYPE, "0", *deleted), change(TOPIC_TYPE, "t", *deleted)) == [ErrorCode.NONE] * 2
    assert cluster.image.settings(BROKER_TYPE, "0") == {}
    assert cluster.image.settings(TOPIC_TYPE, "t") == {}


def test_one_bad_setting_leaves_the_whole_resource_as_it_was(cluster: Any) -> None:
    bad = change(TOPIC_TYPE, "t", op("retention.ms", "1"), op("segment.bytes", "x"))
    good = change(BROKER_TYPE, "", op("log.retention.ms", "9"))
    assert codes(cluster, bad, good) == [ErrorCode.INVALID_CONFIG, ErrorCode.NONE]
    assert cluster.image.settings(TOPIC_TYPE, "t") == {}
    assert cluster.image.settings(BROKER_TYPE, "")["log.retention.ms"] == "9"


def test_a_change_that_is_not_committed_leaves_the_settings_as_they_were(cluster: Any) -> None:
    codes(cluster, change(TOPIC_TYPE, "t", op("retention.ms", "1")))
    decision = cluster.controller.incremental_alter_configs([change(TOPIC_TYPE, "t", op("retention.ms", "2"))])
    assert [(record.name, record.value) for record in decision.records] == [("retention.ms", "2")]
    assert cluster.image.settings(TOPIC_TYPE, "t") == {"retention.ms": "1"}


@pytest.mark.parametrize("text", ["a\nb", "ssl.\n", "confluent.\r", "\x1b[31m", "\ud800", "ü"])
def test_a_refusal_shows_a_clients_text_as_plain_ascii(cluster: Any, text: str) -> None:
    refusals = changed(
        cluster,
        change(TOPIC_TYPE, "t", op(text, "1")),
        change(TOPIC_TYPE, text, op("retention.ms", "1")),
        change(BROKER_TYPE, text, op("log.retention.ms", "1")),
        change(BROKER_TYPE, "", op(text, "1")),
        change(BROKER_TYPE, "0", op("log.retention.ms", text)),
    )
    assert len(refusals) == 5
    for code, message in refusals:
        assert code is not ErrorCode.NONE
        assert message is not None and message.isascii() and message.isprintable()


@pytest.mark.parametrize("kind", [8, 0, 77, -1])
def test_settings_of_other_resources_are_not_supported(cluster: Any, kind: int) -> None:
    assert codes(cluster, change(kind, "0", op("a", "1"))) == [ErrorCode.INVALID_REQUEST]
    wanted = wire.DescribeConfigsResource(resource_type=kind, resource_name="0", configuration_keys=None)
    assert cluster.controller.describe_configs([wanted])[0].error_code == ErrorCode.INVALID_REQUEST


def test_a_replacement_without_a_value_is_refused(cluster: Any) -> None:
    (result,) = cluster.controller.alter_configs([replacement(TOPIC_TYPE, "t", segment_ms=None)]).reply
    assert result.error_code is ErrorCode.INVALID_REQUEST


def test_the_offsets_topic_stays_compacted_whatever_is_altered(cluster: Any) -> None:
    name = "__consumer_offsets"
    cluster.create(name)
    cluster.commit(cluster.controller.alter_configs([replacement(TOPIC_TYPE, name, segment_bytes="4096")]))
    assert cluster.controller.topic_config(name).cleanup_policy == ("compact",)
    codes(cluster, change(TOPIC_TYPE, name, op("cleanup.policy", None, DELETE)))
    assert cluster.controller.topic_config(name).cleanup_policy == ("compact",)
    assert cluster.controller.topic_config(name).segment_bytes == 4096
    assert codes(cluster, change(TOPIC_TYPE, name, op("cleanup.policy", "delete"))) == [ErrorCode.INVALID_CONFIG]
    assert codes(cluster, change(TOPIC_TYPE, name, op("durability", "interval"))) == [ErrorCode.INVALID_CONFIG]


# Changing a broker's -------------------------------------------------------------------------------------------------


def test_the_brokers_own_setting_lies_over_the_clusters_over_the_file(cluster: Any) -> None:
    assert cluster.controller.config().log_retention_ms == 50
    codes(cluster, change(BROKER_TYPE, "", op("log.retention.ms", "60")))
    assert cluster.controller.config().log_retention_ms == 60
    assert cluster.controller.config() is cluster.controller.config()
    codes(cluster, change(BROKER_TYPE, "0", op("log.retention.ms", "70")))
    assert cluster.controller.config().log_retention_ms == 70
    assert cluster.controller.topic_config("t").retention_ms == 70
    codes(cluster, change(BROKER_TYPE, "1", op("log.retention.ms", "80")))
    assert cluster.controller.config().log_retention_ms == 70
    codes(cluster, change(BROKER_TYPE, "0", op("log.retention.ms", None, DELETE)))
    assert cluster.controller.config().log_retention_ms == 60


@pytest.mark.parametrize(
    "name", ["num.partitions", "listeners", "group.share.max.size", "ssl.keystore.location", "a b"]
)
def test_a_broker_setting_that_is_not_dynamic_is_refused_as_kafka_does(cluster: Any, name: str) -> None:
    for resource in ("", "0"):
        ((code, message),) = changed(cluster, change(BROKER_TYPE, resource, op(name, "1")))
        assert code is ErrorCode.INVALID_REQUEST
        assert message is not None and name in message


def test_settings_of_a_broker_that_have_no_effect_are_kept_and_shown(cluster: Any) -> None:
    made = (op("background.threads", "9"), op("my.password", HIDDEN))
    assert codes(cluster, change(BROKER_TYPE, "0", *made), change(BROKER_TYPE, "", *made)) == [ErrorCode.NONE] * 2
    for name, source in (("0", 2), ("", 3)):
        entries = shown(cluster, BROKER_TYPE, name)
        known, own = entries["background.threads"], entries["my.password"]
        assert (known.value, known.config_source, known.read_only, known.is_sensitive) == ("9", source, False, False)
        assert (own.value, own.config_source, own.read_only, own.is_sensitive) == (None, source, True, True)
        assert HIDDEN not in repr(entries)
    assert codes(cluster, change(BROKER_TYPE, "0", op("background.threads", "x"))) == [ErrorCode.INVALID_REQUEST]


@pytest.mark.parametrize(
    ("name", "code"), [("a b", ErrorCode.INVALID_TOPIC_EXCEPTION), ("", ErrorCode.INVALID_REQUEST)]
)
def test_a_name_that_no_topic_can_have_is_refused_as_invalid(cluster: Any, name: str, code: ErrorCode) -> None:
    assert codes(cluster, change(TOPIC_TYPE, name, op("retention.ms", "1"))) == [code]


def test_a_controller_that_is_no_broker_has_settings_too(cluster: Any) -> None:
    request = ControllerRegistrationRequest(controller_id=9, incarnation_id=bytes(16), listeners=(), features=())
    cluster.commit(cluster.controller.register_controller(request))
    assert codes(cluster, change(BROKER_TYPE, "9", op("log.retention.ms", "1"))) == [ErrorCode.NONE]


# Showing -------------------------------------------------------------------------------------------------------------


def test_all_settings_of_a_topic_are_shown_with_their_defaults_and_words(cluster: Any) -> None:
    cluster.image.features[level.FEATURE] = level.NEWEST
    entries = shown(cluster, TOPIC_TYPE, "t")
    assert sorted(entries) == sorted([*TOPIC, DEAD_LETTER_TARGET.name])
    for entry in entries.values():
        assert entry.value is not None
        assert entry.documentation
        assert entry.config_type == ACCEPTED[entry.name].type
        assert entry.read_only == ACCEPTED[entry.name].odradek_only
    assert entries["durability"].read_only
    assert not entries["retention.ms"].read_only


def test_all_settings_of_the_broker_are_shown(cluster: Any) -> None:
    entries = shown(cluster, BROKER_TYPE, "0")
    assert sorted(entries) == sorted(name for name, row in (BROKER | UNIMPLEMENTED).items() if row.listed)
    assert (entries["num.partitions"].value, entries["num.partitions"].config_source) == ("3", 4)
    assert entries["num.partitions"].read_only
    assert not entries["log.retention.ms"].read_only
    assert (entries["node.id"].value, entries["node.id"].config_source) == ("0", 5)


def test_synonyms_begin_with_the_setting_that_has_the_topics_unit(cluster_of: Callable[..., Any]) -> None:
    """As in Kafka: a chain of synonyms in which log.retention.ms was never set is empty."""
    cluster = cluster_of(1, parse_broker({"log.roll.hours": "1"}))
    cluster.create("t")
    entries = shown(cluster, TOPIC_TYPE, "t")
    none = ("retention.ms", "segment.ms", "segment.jitter.ms", "flush.ms")
    for name in (*none, "leader.replication.throttled.replicas"):
        assert entries[name].synonyms == (), name
    assert (entries["segment.ms"].value, entries["segment.ms"].config_source) == ("3600000", 5)
    assert [(synonym.name, synonym.value, synonym.source) for synonym in entries["segment.bytes"].synonyms] == [
        ("log.segment.bytes", "1073741824", 5)
    ]
    codes(cluster, change(TOPIC_TYPE, "t", op("compression.type", "zstd")))
    compression = shown(cluster, TOPIC_TYPE, "t", "compression.type")["compression.type"]
    assert [(synonym.value, synonym.source) for synonym in compression.synonyms] == [("zstd", 1), ("producer", 5)]


def test_a_value_that_comes_in_another_unit_is_shown_in_the_topics_own(cluster_of: Callable[..., Any]) -> None:
    cluster = cluster_of(1)
    cluster.create("t")
    one = shown(cluster, TOPIC_TYPE, "t", "retention.ms")["retention.ms"]
    assert (one.value, one.config_source) == ("604800000", 5)


def test_only_the_names_that_are_asked_for_are_shown(cluster: Any) -> None:
    assert list(shown(cluster, TOPIC_TYPE, "t", "retention.ms", "no.such")) == ["retention.ms"]


def test_synonyms_and_words_are_shown_only_when_asked_for(cluster: Any) -> None:
    wanted = wire.DescribeConfigsResource(resource_type=TOPIC_TYPE, resource_name="t", configuration_keys=None)
    for config in cluster.controller.describe_configs([wanted])[0].configs:
        assert (config.synonyms, config.documentation) == ((), None)


@pytest.mark.parametrize(
    ("kind", "name", "code"),
    [
        (TOPIC_TYPE, "u", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        (TOPIC_TYPE, "a b", ErrorCode.INVALID_TOPIC_EXCEPTION),
        (BROKER_TYPE, "1", ErrorCode.INVALID_REQUEST),
        (BROKER_TYPE, "x", ErrorCode.INVALID_REQUEST),
    ],
)
def test_what_cannot_be_shown_is_refused(cluster: Any, kind: int, name: str, code: ErrorCode) -> None:
    wanted = wire.DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=None)
    (result,) = cluster.controller.describe_configs([wanted])
    assert (result.error_code, result.configs) == (code, ())


def test_a_sensitive_value_is_never_shown() -> None:
    row = Setting("a.password", ConfigType.PASSWORD, None, "A secret.", sensitive=True)
    entry = describe._entry(row, HIDDEN, [describe.Synonym("a.password", HIDDEN, 4)], read_only=True)
    assert entry.is_sensitive
    assert HIDDEN not in repr(entry)


def test_a_value_is_shown_as_it_was_parsed(cluster: Any) -> None:
    cluster.image.features[level.FEATURE] = level.NEWEST
    typed_and_shown = {
        "retention.ms": (" +086400000 ", "86400000"),
        "retention.bytes": ("-5", "-5"),
        "preallocate": ("TRUE", "true"),
        "cleanup.policy": ("compact , delete,compact", "compact,delete"),
        "min.cleanable.dirty.ratio": (".0001f", "1.0E-4"),
        "leader.replication.throttled.replicas": ("0:1, 0:2,", "0:1,0:2,"),
        "internal.segment.bytes": ("100", "100"),
    }
    operations = [op(name, typed) for name, (typed, _) in typed_and_shown.items()]
    assert codes(cluster, change(TOPIC_TYPE, "t", *operations)) == [ErrorCode.NONE]
    entries = shown(cluster, TOPIC_TYPE, "t")
    assert [entries[name].value for name in typed_and_shown] == [value for _, value in typed_and_shown.values()]
    config = cluster.controller.topic_config("t")
    assert (config.segment_bytes, config.retention_bytes) == (100, -1)


def test_a_list_that_was_typed_with_blanks_can_be_changed(cluster: Any) -> None:
    cluster.image.features[level.FEATURE] = level.NEWEST
    for operation, value in ((SET, "compact, delete"), (APPEND, " delete"), (SUBTRACT, "delete ")):
        assert codes(cluster, change(TOPIC_TYPE, "t", op("cleanup.policy", value, operation))) == [ErrorCode.NONE]
    assert cluster.image.settings(TOPIC_TYPE, "t") == {"cleanup.policy": "compact"}


def test_a_throttle_is_shown_only_while_it_is_set(cluster: Any) -> None:
    name = "leader.replication.throttled.rate"
    codes(cluster, change(BROKER_TYPE, "0", op(name, "5")))
    assert shown(cluster, BROKER_TYPE, "0")[name].value == "5"
    codes(cluster, change(BROKER_TYPE, "0", op(name, None, DELETE)))
    assert name not in shown(cluster, BROKER_TYPE, "0")


def test_settings_of_the_file_are_shown_also_if_they_have_no_effect(cluster_of: Callable[..., Any]) -> None:
    given = {"node.id": "0", "num.io.threads": "04", "my.password": HIDDEN, "log.local.retention.ms": "7"}
    cluster = cluster_of(1, parse_broker(given))
    cluster.create("t")
    entries = shown(cluster, BROKER_TYPE, "0") | shown(cluster, TOPIC_TYPE, "t")
    names = ("broker.id", "num.io.threads", "my.password", "local.retention.ms")
    assert [(entries[name].value, entries[name].config_source) for name in names] == [
        (value, 4) for value in ("0", "4", None, "7")
    ]


def test_durability_is_dynamic_only_if_a_client_changed_it(cluster: Any) -> None:
    assert cluster.image.settings(BROKER_TYPE, "")["durability"] == "sync"
    assert shown(cluster, TOPIC_TYPE, "t")["durability"].config_source == 5
    codes(cluster, change(BROKER_TYPE, "", op("durability", "interval")))
    entry = shown(cluster, TOPIC_TYPE, "t")["durability"]
    assert (entry.value, entry.config_source) == ("interval", 3)


@pytest.mark.parametrize("reached", [level.OLDEST, level.NEWEST])
@pytest.mark.parametrize(("kind", "name"), [(TOPIC_TYPE, "t"), (BROKER_TYPE, "0")])
def test_a_tool_can_write_back_all_that_it_read(cluster: Any, reached: int, kind: int, name: str) -> None:
    cluster.image.features[level.FEATURE] = reached
    entries = [
        config for config in shown(cluster, kind, name).values() if not config.read_only and config.value is not None
    ]
    operations = [
        op(entry.name, entry.value)
        for entry in entries
        if kind == TOPIC_TYPE or entry.name not in ("durability", "min.insync.replicas")
    ]
    assert len(operations) > 30
    assert changed(cluster, change(kind, name, *operations)) == [(ErrorCode.NONE, None)]


# Fuzz ----------------------------------------------------------------------------------------------------------------

NAMES = st.sampled_from([*TOPIC, *BROKER, "sasl.jaas.config", "ssl.keystore.location", "metric.reporters", "x"])
VALUES = st.one_of(
    st.none(),
    st.text(max_size=8),
    st.integers(-3, 2**33).map(str),
    st.sampled_from(
        ["true", "delete", "sync", "java.lang.Runtime", "ldap://evil/x", "file:///etc/passwd", "${env:HOME}"]
    ),
)
RESOURCES = st.sampled_from([(TOPIC_TYPE, "t"), (TOPIC_TYPE, "u"), (BROKER_TYPE, ""), (BROKER_TYPE, "0"), (8, "0")])


@settings(max_examples=60, deadline=None)
@given(
    data=st.lists(st.tuples(RESOURCES, st.lists(st.tuples(NAMES, VALUES, st.integers(-1, 4)), max_size=3)), max_size=4)
)
def test_no_change_of_settings_stores_what_is_no_valid_value(data: Any, cluster_of: Callable[..., Any]) -> None:
    cluster = cluster_of(1)
    cluster.create("t")
    for (kind, name), operations in data:
        changed(cluster, change(kind, name, *(op(key, value, how) for key, value, how in operations)))

    for (kind, _), values in cluster.image.configs.items():
        for key, value in values.items():
            row = (TOPIC if kind == TOPIC_TYPE else BROKER).get(key)
            if row is None:  # Nothing reads it: tuning of Kafka's, or a name of the user's own.
                assert check_broker_setting(key, value).dynamic
                continue
            assert row.dynamic
            assert not any(mark in value for mark in (":", "/", "$", "java"))
    topic_config(cluster.image.settings(TOPIC_TYPE, "t"), cluster.controller.config())


def test_an_internal_setting_that_is_set_has_its_default_as_a_synonym(cluster: Any) -> None:
    name = "group.consumer.assignor.offload.enable"
    assert codes(cluster, change(BROKER_TYPE, "", op(name, "false"))) == [ErrorCode.NONE]
    assert [synonym.value for synonym in shown(cluster, BROKER_TYPE, "0")[name].synonyms] == ["false", "true"]


def test_a_null_value_is_refused_before_a_missing_topic(cluster: Any) -> None:
    assert codes(cluster, change(TOPIC_TYPE, "missing", op("retention.ms", None))) == [ErrorCode.INVALID_REQUEST]
