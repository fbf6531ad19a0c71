"""The table of `emulate.kafka`, how a cluster agrees on it, and what it changes in topics, settings and access."""

import re
from collections import Counter
from pathlib import Path

import pytest

import odradek.core
from odradek.core.config.emulation import Emulation
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.types import CLI_SOFTWARE
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.core.wire.scram import AlterUserScramCredentialsRequest, ScramCredentialUpsertion
from odradek.core.wire.versions import ApiVersionsRequest
from tests.jvm.twin.differences import TABLE
from tests.support.exchanges import (
    alter,
    batch,
    booted,
    create,
    creation,
    deletion,
    listing,
    produce,
    read_all,
    request_metadata,
)
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster

ON = {"emulate.kafka": "true"}
both_modes = pytest.mark.parametrize("emulates", [False, True])


def node(emulates):
    return booted(config=ON if emulates else {})


def as_command(client):
    client.request(ApiVersionsRequest(client_software_name=CLI_SOFTWARE, client_software_version="1"), 3)
    return client


def describing(kind, name):
    resource = DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=None)
    return DescribeConfigsRequest(resources=(resource,))


def by_name(response):
    return {entry.name: entry.value for entry in response.results[0].configs}


def started(emulating):
    cluster = LabCluster(3, own=dict.fromkeys(emulating, ON))
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.run(1_000)
    return cluster


def described_by_each_node(cluster):
    return [by_name(cluster.request(n, describing(BROKER_RESOURCE, str(n))))["emulate.kafka"] for n in cluster.labs]


def min_isr_of_leader(cluster):
    replicas = [lab.node.broker.topics["t"].leaders[0] for lab in cluster.labs.values()]
    return next(leader.min_isr for leader in replicas if leader is not None)


def create_with_replicas(cluster, factor):
    request = creation("t")
    request.topics[0].replication_factor = factor
    result = cluster.request(1, request).topics[0]
    cluster.run(1_000)
    return result


def test_each_behaviour_is_read_in_one_place():
    source = "".join(path.read_text("utf-8") for path in Path(odradek.core.__file__).parent.rglob("*.py"))
    reads = Counter(re.findall(r"\bemulation\.(\w+)", source))

    assert {name: reads[name] for name in Emulation._fields} == dict.fromkeys(Emulation._fields, 1)


def test_the_behaviours_are_those_that_the_differences_from_kafka_name():
    marks = {entry.emulated for entries in TABLE.values() for entry in entries}

    assert marks == {*Emulation._fields, False}


@pytest.mark.parametrize(("emulating", "factor", "value"), [((1, 2, 3), 1, "true"), ((1, 2), 3, "false")])
def test_a_cluster_emulates_only_if_all_its_brokers_do(emulating, factor, value):
    cluster = started(emulating)

    assert described_by_each_node(cluster) == [value] * 3
    assert create_with_replicas(cluster, -1).replication_factor == factor
    assert cluster.labs[1].noted("setting is ignored") == (value == "false")


@pytest.mark.parametrize(("emulating", "setting", "minimums"), [((1, 2, 3), {}, (1, 2)), ((1, 2), ON, (2, 1))])
def test_leaders_take_the_other_minimum_isr_when_a_restart_switches_emulation(emulating, setting, minimums):
    cluster = started(emulating)
    create_with_replicas(cluster, 3)
    before = min_isr_of_leader(cluster)

    cluster.kill(3)
    cluster.node_settings[3] = setting
    cluster.up(3)
    cluster.run(15_000)

    assert (before, min_isr_of_leader(cluster)) == minimums
    assert len(set(described_by_each_node(cluster))) == 1


def test_a_node_that_restarts_without_the_setting_protects_its_data_again():
    lab, _ = node(emulates=True)
    client = Lab(lab.stop()).boot().connect()

    assert client.request(creation("t", segment_bytes="2000")).topics[0].error_code == 0


@both_modes
def test_segments_below_a_mebibyte_are_refused(emulates):
    _, client = node(emulates)
    create(client, "t", segment_bytes=str(1 << 20), internal_segment_bytes="2000")

    codes = (
        client.request(creation("u", segment_bytes="1000000")).topics[0].error_code,
        alter(client, TOPIC_RESOURCE, "t", segment_bytes="1000000").error_code,
        alter(client, BROKER_RESOURCE, "", log_segment_bytes="1000000").error_code,
    )

    refusals = (ErrorCode.INVALID_CONFIG, ErrorCode.INVALID_CONFIG, ErrorCode.INVALID_REQUEST)
    assert codes == (refusals if emulates else (0, 0, 0))


def test_a_restored_topic_keeps_its_small_segments():
    _, client = node(emulates=True)
    request = creation("t", segment_bytes="2000")
    request.topics[0].is_restored = True

    assert client.request(request).topics[0].error_code == 0
    assert alter(client, TOPIC_RESOURCE, "t", retention_ms="-1").error_code == 0


def test_durability_is_hidden_from_kafka_clients_until_it_is_set():
    lab, client = node(emulates=True)
    create(client, "plain")
    create(client, "synced", durability="sync")

    assert "durability" not in by_name(client.request(describing(TOPIC_RESOURCE, "plain")))
    assert "durability" in by_name(client.request(describing(TOPIC_RESOURCE, "synced")))
    assert "durability" in by_name(as_command(lab.connect()).request(describing(TOPIC_RESOURCE, "plain")))


def test_a_durability_in_the_brokers_file_is_shown():
    _, client = booted(config=ON | {"durability": "replicated"})
    create(client, "t")

    assert by_name(client.request(describing(TOPIC_RESOURCE, "t")))["durability"] == "replicated"


@both_modes
def test_a_recreated_topic_starts_at_epoch_zero(emulates):
    _, client = node(emulates)
    create(client, "t")
    client.request(deletion("t"))
    create(client, "t")

    assert request_metadata(client, "t").topics[0].partitions[0].leader_epoch == (0 if emulates else 1)


@both_modes
def test_the_request_that_creates_a_topic_does_not_get_it_but_its_retry_does(emulates):
    lab, client = node(emulates)

    codes = [request_metadata(client, "t", create_missing=True).topics[0].error_code for _ in range(2)]

    assert codes == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if emulates else 0, 0]
    assert request_metadata(as_command(lab.connect()), "u", create_missing=True).topics[0].error_code == 0


@both_modes
def test_version_0_of_list_offsets_closes_the_connection(emulates):
    _, client = node(emulates)
    advertised = {api.api_key: api.min_version for api in client.request(ApiVersionsRequest(), 0).api_keys}

    client.send(listing("t", -1), 0)

    assert (advertised[2], client.is_closed) == (int(emulates), emulates)


@both_modes
def test_a_placeholder_is_stored_as_a_credential(emulates):
    _, client = node(emulates)
    change = ScramCredentialUpsertion(name="alice", mechanism=2, iterations=8192, salt=b"s", salted_password=b"x")

    code = client.request(AlterUserScramCredentialsRequest(upsertions=(change,))).results[0].error_code

    assert code == (0 if emulates else ErrorCode.UNACCEPTABLE_CREDENTIAL)


@both_modes
def test_an_idle_log_is_compacted_only_after_another_append(emulates):
    lab = Lab(config=ON if emulates else {}).boot(cleans=True)
    client = lab.connect()
    create(client, "t", cleanup_policy="compact", max_compaction_lag_ms="1000")
    produce(client, "t", batch(b"old", b"new", ts=lab.wall))
    lab.sleep(60_000)
    while_idle = read_all(client, "t")

    produce(client, "t", batch(b"other", key=b"other", ts=lab.wall))
    lab.sleep(60_000)

    assert while_idle == ([b"old", b"new"] if emulates else [b"new"])
    assert read_all(client, "t") == [b"new", b"other"]
