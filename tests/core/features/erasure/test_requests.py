"""Which requests for an erasure the leader and the controller refuse, and what the metadata keeps."""

import pytest

from odradek.core.controller.state.image import Image
from odradek.core.errors import ErrorCode
from odradek.core.features.erasure import controller
from odradek.core.wire.erasure import RANGES_MAX, DescribeErasuresRequest, EpochSpan, EraseRecordsRequest
from tests.support import exchanges as x
from tests.support.erasing import with_secret
from tests.support.lab import Lab
from tests.support.transacting import with_producer


def span(first, end, epoch=0):
    return (EpochSpan(first=first, end=end, leader_epoch=epoch),)


@pytest.fixture(scope="module")
def unchanged():
    return with_secret(2, (1,), min_isr=1)


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"ranges": ()}, ErrorCode.INVALID_REQUEST),
        ({"ranges": span(2, 4)}, ErrorCode.INVALID_REQUEST),
        ({"ranges": span(-1, 1)}, ErrorCode.INVALID_REQUEST),
        ({"ranges": span(1, 1)}, ErrorCode.INVALID_REQUEST),
        ({"ranges": span(1, 2, epoch=1)}, ErrorCode.INVALID_REQUEST),
        ({"ranges": span(1, 2) * (RANGES_MAX + 1)}, ErrorCode.INVALID_REQUEST),
        ({"era": b"another era"}, ErrorCode.INVALID_REQUEST),
        ({"topic_id": b"a deleted topic!"}, ErrorCode.INVALID_REQUEST),
        ({"partition_index": 1}, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        ({"ranges": (), "tombstone_offset": 1, "tombstone_epoch": 0}, ErrorCode.POLICY_VIOLATION),
    ],
)
def test_a_wrong_request_is_refused(unchanged, fields, code):
    response = unchanged.request(1, unchanged.erasure(1, **fields))

    assert (response.error_code, unchanged.image.erasures) == (code, {})


def test_only_the_leader_takes_a_request(unchanged):
    assert unchanged.request(2, unchanged.erasure(1)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_leader_without_a_log_cleaner_refuses(unchanged, monkeypatch):
    monkeypatch.setattr(unchanged.labs[1].node.broker, "compaction_enabled", False)

    response = unchanged.request(1, unchanged.erasure(1))

    assert (response.error_code, unchanged.image.erasures) == (ErrorCode.POLICY_VIOLATION, {})
    assert "log.cleaner.enable" in response.error_message


def test_a_purge_of_a_log_that_has_deleted_nothing_is_no_erasure(unchanged):
    assert (unchanged.erase(purges=True), unchanged.image.erasures) == (0, {})


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"deletion_protection": "true"}, "deletion.protection=false before you erase"),
        ({"cleanup_policy": "compact"}, "Erase by key"),
    ],
)
def test_a_setting_of_the_topic_forbids_it(settings, words):
    cluster = with_secret(1, (1,), min_isr=1, **settings)

    response = cluster.request(1, cluster.erasure(1))

    assert (response.error_code, words in response.error_message) == (ErrorCode.POLICY_VIOLATION, True)


def erase_first(client, topic):
    described = client.request(DescribeErasuresRequest(topic=topic)).partitions[0]
    return client.request(
        EraseRecordsRequest(topic=topic, topic_id=described.topic_id, era=described.era, ranges=span(0, 1))
    )


def test_a_record_of_an_open_transaction_is_refused_until_its_end():
    lab, producer = with_producer()
    lab.node.broker.compaction_enabled = True
    producer.write(b"value")
    assert erase_first(lab.connect(), "t").error_code == ErrorCode.OFFSET_NOT_AVAILABLE

    producer.end(commit=False)
    lab.sleep(100)

    assert erase_first(lab.connect(), "t").error_code == 0


def test_an_internal_topic_is_refused():
    client = Lab(config={"offsets.topic.num.partitions": "1"}).boot(cleans=True).connect()
    x.create(client, "t")
    x.find(client, "g")
    assert x.commit(client, "g", "t", 0) == 0

    assert erase_first(client, "__consumer_offsets").error_code == ErrorCode.INVALID_TOPIC_EXCEPTION


def test_a_repeated_request_joins_the_pending_erasure_and_the_ranges_are_limited(monkeypatch):
    monkeypatch.setattr(controller, "RANGES_MAX", 1)
    cluster = with_secret()
    cluster.halt(3)

    assert [cluster.erase(0), cluster.erase(0)] == [1, 1]
    assert cluster.request(1, cluster.erasure(2)).error_code == ErrorCode.POLICY_VIOLATION
    assert (cluster.erase(1), cluster.described().pending_ranges) == (2, 1)


def test_a_snapshot_of_the_metadata_has_the_ranges_and_the_reports():
    cluster = with_secret()
    cluster.halt(3)
    cluster.erase(1)
    assert cluster.run(15_000, lambda: len(cluster.image.erasures[cluster.partition].reports) == 2)

    image = Image(cluster.image.cluster_id)
    for record in cluster.image.records():
        image.apply(record)

    assert image == cluster.image
