"""What clients are told to push, and what becomes of their pushes."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.telemetry import metrics as pushed
from odradek.core.features.telemetry import readings
from odradek.core.features.telemetry import service as telemetry
from odradek.core.features.telemetry.key import TELEMETRY
from odradek.core.limits import Limits
from odradek.core.records.compress import pack
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.io.broker.metrics.exposition import Exposition
from tests.support.exchanges import booted
from tests.support.pushing import metric, metrics_data, push, subscribe, subscribed
from tests.support.secured import as_user

SENT = "org.apache.kafka.producer.sent"


def shown(lab):
    """The lines of the page without comments, and without the labels that every series has."""
    lines = "".join(filter(None, Exposition(pushed.TABLES[1:], flat=False).pieces(lab, 0))).splitlines()
    return [line.partition("{")[0] + line.rpartition("}")[2] for line in lines if not line.startswith("#")]


@pytest.mark.parametrize("codec", [0, *telemetry.CODECS])
def test_gauges_are_replaced_deltas_add_up_and_both_end_with_silence(codec):
    lab, client = booted()
    subscribe(client, metrics="org.apache.kafka.producer.")
    told = subscribed(client)
    for value in (2, 3):
        data = metrics_data(metric(SENT, value), metric(f"{SENT}.total", value, True), metric("not.asked", 1))
        assert push(client, told, bytes(pack(data, codec)), compression_type=codec) == 0
        lab.sleep(1_000)
    assert shown(lab) == ["org_apache_kafka_producer_sent 3", "org_apache_kafka_producer_sent_total 5"]
    lab.sleep(59_000)
    assert (shown(lab), TELEMETRY.if_loaded(lab.node.broker).readings.series) == ([], 0)


def test_a_client_keeps_its_interval_and_asks_again_after_a_change():
    lab, client = booted()
    subscribe(client)
    told, early = subscribed(client), ErrorCode.THROTTLING_QUOTA_EXCEEDED
    assert subscribed(client, told.client_instance_id).error_code == early
    assert [push(client, told, b""), push(client, told, b"")] == [0, early]
    subscribe(client, metrics="a.")
    assert push(client, told, b"") == ErrorCode.UNKNOWN_SUBSCRIPTION_ID
    told = subscribed(client, told.client_instance_id)
    assert push(as_user(lab.connect()), told, b"", terminating=True) == 0
    assert [push(client, told, b""), push(client, told, b"", terminating=True), push(client, told, b"")] == [0, 0, 42]


@pytest.mark.parametrize(
    ("data", "more", "code"),
    [
        (b"", {"client_instance_id": bytes(16)}, ErrorCode.INVALID_REQUEST),
        (b"", {"compression_type": 9}, ErrorCode.UNSUPPORTED_COMPRESSION_TYPE),
        (bytes(1001), {}, ErrorCode.TELEMETRY_TOO_LARGE),
        (bytes(pack(bytes(1001), 1)), {"compression_type": 1}, ErrorCode.TELEMETRY_TOO_LARGE),
        (b"junk", {"compression_type": 4}, ErrorCode.INVALID_RECORD),
        (b"\x0a\x7f", {}, ErrorCode.INVALID_RECORD),
    ],
    ids=["no id", "codec", "large", "large when unpacked", "not zstd", "not protobuf"],
)
def test_a_bad_push_is_refused(data, more, code):
    lab, client = booted(config={"telemetry.max.bytes": "1000"})
    subscribe(client)
    assert (push(client, subscribed(client), data, **more), shown(lab)) == (code, [])


def test_no_push_imitates_the_node_or_breaks_the_page():
    lab, client = booted()
    subscribe(client)
    odd = {"principal": "User:root", "a b": '"\n', "1": "x", "__name__": "up"}
    data = metrics_data(metric("process.open.fds", 1, **odd), metric("process_open_fds", 2, **odd), metric("n", 1e999))
    push(client, subscribed(client), data)

    assert shown(lab) == ["client_process_open_fds 2"]
    (((_, labels),),) = TELEMETRY.if_loaded(lab.node.broker).readings.by_client.values()
    assert dict(labels).keys() >= {"a_b", "client_1", "client___name__", "client_instance_id"}
    assert dict(labels)["principal"] == "User:ANONYMOUS"


def test_series_instances_and_the_fields_of_a_push_are_bounded(monkeypatch):
    monkeypatch.setattr(readings, "SERIES_PER_CLIENT_MAX", 3)
    lab, client = booted(limits=Limits(telemetry_series_max=5, telemetry_instances_max=2))
    subscribe(client)
    for _ in range(3):
        assert push(client, subscribed(client), metrics_data(*(metric(name, 1) for name in "abcd"))) == 0
    assert push(client, subscribed(client), b"\x08\x00" * (telemetry.FIELDS_MAX + 1)) == 0
    kept = TELEMETRY.if_loaded(lab.node.broker)
    assert (len(shown(lab)), kept.readings.dropped, len(kept.instances)) == (5, 1 + 2 + 4 + 1, 2)


def test_the_apis_are_advertised_with_a_page_for_metrics_or_with_a_subscription():
    def advertised(client):
        return {api.api_key for api in client.request(ApiVersionsRequest(), 2).api_keys} & {71, 72}

    _, client = booted()
    assert not advertised(client)
    subscribe(client)
    assert advertised(client) == advertised(booted(config={"http.listener": "9404"})[1]) == {71, 72}
    subscribe(client, metrics=None, interval=None)
    assert not advertised(client)
