"""Responses to Metadata that are kept."""

import pytest
from talk import ask_metadata, booted, create

from odradek.core.errors import ErrorCode
from odradek.core.quorum.image import PartitionImage
from odradek.core.requests import shown
from odradek.core.wire.frames import encode_response, renumbered

TOPIC = shown.ShownTopic(0, "t", b"i" * 16, partitions=(PartitionImage((1, 2), (1,), 1, 3, 4),))
CLUSTER = shown.ShownCluster("c", 1, ((1, "host", 9092, None),), (1,), (TOPIC,), shown.NOT_ASKED)


@pytest.mark.parametrize("version", range(14))
def test_a_kept_response_has_the_bytes_of_a_new_one(version: int) -> None:
    for number in (7, -1):
        new = encode_response(shown.METADATA, version, number, shown.response(CLUSTER))
        assert renumbered(shown.encoded(CLUSTER, version), number) == new


def test_a_replica_on_a_fenced_broker_is_offline() -> None:
    assert shown.response(CLUSTER).topics[0].partitions[0].offline_replicas == (2,)


def test_the_same_request_is_encoded_once_and_shows_each_change() -> None:
    lab, client = booted()
    assert ask_metadata(client, "t").topics[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    create(client, "t", 2)
    shown.encoded.cache_clear()
    assert ask_metadata(client, "t") == ask_metadata(client, "t")
    assert shown.encoded.cache_info().misses == 1

    lab.node.broker.leader_of("t", 1).failure = ErrorCode.KAFKA_STORAGE_ERROR

    codes = [one.error_code for one in ask_metadata(client, "t").topics[0].partitions]
    assert codes == [ErrorCode.NONE, ErrorCode.LEADER_NOT_AVAILABLE]


def test_large_responses_are_not_kept() -> None:
    _, client = booted()
    create(client, "t", shown.KEPT_PARTITIONS_MAX + 1)
    shown.encoded.cache_clear()

    assert len(ask_metadata(client, "t").topics[0].partitions) == shown.KEPT_PARTITIONS_MAX + 1
    assert ask_metadata(client, "x" * shown.KEPT_REQUEST_BYTES_MAX).topics[0].error_code
    assert shown.encoded.cache_info().currsize == 0
