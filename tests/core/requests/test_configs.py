"""DescribeConfigs, AlterConfigs, IncrementalAlterConfigs; and that what they change is in force."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.records.batch import ZSTD, parse
from odradek.core.wire.configs import (
    AlterConfigsRequest,
    AlterConfigsRequestAlterableConfig,
    AlterConfigsRequestAlterConfigsResource,
    DescribeConfigsRequest,
    DescribeConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsRequestAlterableConfig,
    IncrementalAlterConfigsRequestAlterConfigsResource,
    ListConfigResourcesRequest,
)
from tests.support.exchanges import (
    BROKER,
    EARLIEST,
    TOPIC,
    TS,
    alter,
    batch,
    booted,
    create,
    fetch,
    fetched_records,
    find,
    listed,
    produce,
    produced,
    production,
)
from tests.support.lab import Client, Lab
from tests.support.lab_cluster import LabCluster


def described(
    client: Client, kind: int, name: str, *keys: str, version: int = 4, synonyms: bool = False
) -> dict[str, Any]:
    resource = DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=keys or None)
    request = DescribeConfigsRequest(resources=(resource,), include_synonyms=synonyms)
    (result,) = client.request(request, version).results
    assert result.error_code == 0, result
    return {config.name: config for config in result.configs}


def replaced(client: Client, name: str, version: int = 2, kind: int = TOPIC, **settings: str) -> int:
    configs = tuple(AlterConfigsRequestAlterableConfig(name=k.replace("_", "."), value=v) for k, v in settings.items())
    resource = AlterConfigsRequestAlterConfigsResource(resource_type=kind, resource_name=name, configs=configs)
    answer = client.request(AlterConfigsRequest(resources=(resource,)), version)
    return answer.responses[0].error_code  # type: ignore[no-any-return]


def bench(**settings: str) -> tuple[Lab, Client]:
    lab, client = booted()
    create(client, "t", **settings)
    return lab, client


# Asking --------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", [1, 2, 3, 4])
def test_all_settings_of_a_topic_are_told_in_every_version(version: int) -> None:
    _, client = bench(retention_ms="5000")
    found = described(client, TOPIC, "t", version=version)
    assert found["retention.ms"].value == "5000"
    assert {"cleanup.policy", "max.message.bytes", "segment.bytes", "min.insync.replicas"} <= found.keys()


@pytest.mark.parametrize("version", [1, 2, 3, 4])
def test_all_settings_of_the_broker_are_told_in_every_version(version: int) -> None:
    lab, client = bench()
    found = described(client, BROKER, str(lab.node.broker.config.node_id), version=version)
    assert {"num.partitions", "log.retention.ms", "message.max.bytes"} <= found.keys()


@pytest.mark.parametrize(("kind", "name"), [(TOPIC, "none"), (BROKER, "77"), (BROKER, "x")])
def test_settings_of_what_is_not_there_are_refused(kind: int, name: str) -> None:
    _, client = bench()
    resource = DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=None)
    (result,) = client.request(DescribeConfigsRequest(resources=(resource,))).results
    assert result.error_code != 0


# Changing ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", [0, 1])
def test_one_setting_changes_and_the_others_stay_in_every_version(version: int) -> None:
    _, client = bench(retention_ms="5000")
    config = IncrementalAlterConfigsRequestAlterableConfig(name="segment.ms", config_operation=0, value="777")
    resource = IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=TOPIC, resource_name="t", configs=(config,)
    )
    request = IncrementalAlterConfigsRequest(resources=(resource,))
    assert client.request(request, version).responses[0].error_code == 0
    found = described(client, TOPIC, "t")
    assert (found["retention.ms"].value, found["segment.ms"].value) == ("5000", "777")


@pytest.mark.parametrize("version", [0, 1, 2])
def test_the_old_way_replaces_all_settings_in_every_version(version: int) -> None:
    lab, client = bench(retention_ms="5000")
    assert replaced(client, "t", version, segment_ms="777") == 0
    found = described(client, TOPIC, "t")
    assert found["segment.ms"].value == "777"
    assert found["retention.ms"].value != "5000"


def test_a_change_is_answered_only_when_its_record_is_durable() -> None:
    lab, client = bench()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    config = IncrementalAlterConfigsRequestAlterableConfig(name="segment.ms", config_operation=0, value="777")
    resource = IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=TOPIC, resource_name="t", configs=(config,)
    )
    client.send(IncrementalAlterConfigsRequest(resources=(resource,)))
    assert client.responses_waiting() == 0
    lab.release()
    assert client.take().responses[0].error_code == 0


def test_a_change_refused_by_a_full_disk_did_not_happen() -> None:
    lab, client = bench(retention_ms="5000")
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None
    assert alter(client, TOPIC, "t", retention_ms="6000").error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert described(client, TOPIC, "t")["retention.ms"].value == "5000"


# In force ------------------------------------------------------------------------------------------------------------


def test_a_shorter_retention_takes_effect_on_what_is_there() -> None:
    lab, client = bench(segment_bytes="1024")
    for _ in range(6):
        produce(client, "t", batch(b"x" * 500, ts=lab.wall))
    lab.sleep(400_000)
    assert listed(client, "t", EARLIEST).offset == 0
    alter(client, TOPIC, "t", retention_ms="1000")
    lab.sleep(600_000)
    client = lab.connect()
    assert listed(client, "t", EARLIEST).offset == 6


def test_a_smaller_size_takes_effect_on_what_is_there() -> None:
    lab, client = bench(segment_bytes="1024")
    for _ in range(6):
        produce(client, "t", batch(b"x" * 700, ts=lab.wall))
    alter(client, TOPIC, "t", retention_bytes="2000")
    lab.sleep(600_000)
    client = lab.connect()
    assert 0 < listed(client, "t", EARLIEST).offset < 6


def test_the_timestamp_type_changes_from_the_next_batch_on() -> None:
    lab, client = bench()
    produce(client, "t", batch(b"a", ts=TS - 9))
    alter(client, TOPIC, "t", message_timestamp_type="LogAppendTime")
    produce(client, "t", batch(b"b", ts=TS - 9))
    assert [record.timestamp for record in fetched_records(fetch(client, "t", 0))] == [TS - 9, lab.wall]


def test_the_codec_changes_from_the_next_batch_on() -> None:
    _, client = bench()
    alter(client, TOPIC, "t", compression_type="zstd")
    produce(client, "t", batch(b"a" * 100))
    assert parse(fetch(client, "t", 0).records).compression == ZSTD


def test_a_topic_that_becomes_durable_waits_for_its_syncs() -> None:
    lab, client = bench(durability="replicated")
    produce(client, "t", batch(b"a"))
    alter(client, TOPIC, "t", durability="sync")
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(production("t", batch(b"b")), 12)
    assert client.responses_waiting() == 0
    lab.release()
    assert produced(client.take()).error_code == 0


def test_what_was_written_before_a_topic_became_durable_is_synced_too() -> None:
    lab, client = bench(durability="replicated")
    produce(client, "t", batch(b"a"))
    log = lab.node.broker.topics["t"].leaders[0].log
    assert log.durable == 0
    alter(client, TOPIC, "t", durability="sync")
    assert log.durable == 1


def test_what_was_written_before_a_topic_is_synced_at_intervals_is_synced_in_time() -> None:
    lab, client = bench(durability="replicated")
    produce(client, "t", batch(b"a"))
    log = lab.node.broker.topics["t"].leaders[0].log
    alter(client, TOPIC, "t", durability="interval")
    assert log.durable == 0
    lab.sleep(lab.node.broker.config.durability_interval_ms)
    assert log.durable == 1


def test_the_durability_of_the_offsets_topic_cannot_be_weakened() -> None:
    lab, client = booted(config={"durability": "replicated"})
    find(client, "g")
    for kind, name in ((TOPIC, "__consumer_offsets"), (BROKER, "")):
        alter(client, kind, name, durability="interval")
    assert GROUPS.of(lab.node.broker).hosts[0].leader.log.config.durability.name == "SYNC"


def test_a_controller_shows_and_takes_settings_at_its_own_port() -> None:
    """As `kafka-configs --bootstrap-controller` asks for them (KIP-919)."""
    cluster = LabCluster(3, roles={3: "controller"})
    assert cluster.run(10_000, lambda: cluster.ready)
    change = IncrementalAlterConfigsRequestAlterableConfig(name="log.retention.ms", value="7")
    resource = IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=BROKER, resource_name="3", configs=(change,)
    )
    request = IncrementalAlterConfigsRequest(resources=(resource,))
    assert cluster.request(cluster.controller, request, among_nodes=True).responses[0].error_code == 0

    def value() -> str | None:
        wanted = DescribeConfigsResource(
            resource_type=BROKER, resource_name="3", configuration_keys=("log.retention.ms",)
        )
        (told,) = cluster.request(3, DescribeConfigsRequest(resources=(wanted,)), among_nodes=True).results
        return told.configs[0].value  # type: ignore[no-any-return]

    assert cluster.run(5_000, lambda: value() == "7")


def resources(client: Client, version: int, *kinds: int) -> set[tuple[int, str]]:
    answer = client.request(ListConfigResourcesRequest(resource_types=kinds), version)
    assert answer.error_code == 0
    return {(resource.resource_type, resource.resource_name) for resource in answer.config_resources}


def test_everything_that_can_have_settings_is_listed() -> None:
    _, client = booted()
    create(client, "t")
    assert resources(client, 1) == {(TOPIC, "t"), (BROKER, "0"), (8, "0")}
    assert resources(client, 1, TOPIC, 32) == {(TOPIC, "t")}
    assert resources(client, 0) == set()


@pytest.mark.parametrize("synonyms", [False, True])
def test_topics_that_are_described_together_each_show_their_own_settings(synonyms: bool) -> None:
    _, client = booted()
    overrides = {"plain": {}, "brief": {"retention_ms": "5"}, "unlisted": {"record_validation_enable": "false"}}
    selections = (None, ("retention.ms",), ("segment.ms", "record.validation.enable"))
    keys_by_topic = {}
    for number, keys in enumerate(selections * 2):
        for kind, settings in overrides.items():
            create(client, f"{kind}-{number}", **settings)
            keys_by_topic[f"{kind}-{number}"] = keys
    resources = tuple(
        DescribeConfigsResource(resource_type=TOPIC, resource_name=name, configuration_keys=keys)
        for name, keys in keys_by_topic.items()
    )

    results = client.request(DescribeConfigsRequest(resources=resources, include_synonyms=synonyms)).results

    shown = {result.resource_name: {config.name: config.value for config in result.configs} for result in results}
    assert shown["brief-1"] == {"retention.ms": "5"}
    assert shown["plain-4"] == shown["unlisted-4"] == {"retention.ms": "604800000"}
    assert list(shown["brief-2"]) == ["segment.ms"]
    assert list(shown["unlisted-2"]) == ["record.validation.enable", "segment.ms"]
    assert shown["unlisted-0"] == shown["plain-3"] | {"record.validation.enable": "false"}
    for result in results:
        alone = described(
            client, TOPIC, result.resource_name, *keys_by_topic[result.resource_name] or (), synonyms=synonyms
        )
        assert list(result.configs) == list(alone.values())


def test_a_setting_that_topics_inherit_is_shown_with_its_new_value_by_the_next_request() -> None:
    _, client = bench()
    assert described(client, TOPIC, "t")["retention.ms"].value == "604800000"

    alter(client, BROKER, "", log_retention_ms="5")

    assert described(client, TOPIC, "t")["retention.ms"].value == "5"
