"""InitProducerId and DescribeProducers."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.wire.producers import DescribeProducersRequest, InitProducerIdRequest, TopicRequest
from tests.support.exchanges import batch, booted, create, creation, init_producer, produced, production
from tests.support.lab import Client
from tests.support.lab_cluster import LabCluster


def described(client: Client, name: str, *indexes: int) -> Any:
    topics = (TopicRequest(name=name, partition_indexes=indexes or (0,)),)
    return client.request(DescribeProducersRequest(topics=topics)).topics[0].partitions


@pytest.mark.parametrize("version", range(6))
def test_a_producer_gets_an_id_and_epoch_0_in_every_version(version: int) -> None:
    _, client = booted()
    answer = client.request(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=0), version)
    assert (answer.error_code, answer.producer_epoch) == (0, 0)
    assert answer.producer_id >= 0


@pytest.mark.parametrize(("producer", "epoch"), [(0, 0), (5, 3), (-1, -1)])
def test_an_idempotent_producer_that_names_an_id_gets_a_new_one(producer: int, epoch: int) -> None:
    _, client = booted()
    init_producer(client)
    request = InitProducerIdRequest(
        transactional_id=None, transaction_timeout_ms=0, producer_id=producer, producer_epoch=epoch
    )
    answer = client.request(request, 4)
    assert (answer.error_code, answer.producer_epoch) == (0, 0)
    assert answer.producer_id > 0


def test_no_id_is_given_before_its_block_is_durable() -> None:
    lab, client = booted()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=0), 5)
    assert client.responses_waiting() == 0
    lab.release()
    assert client.take().error_code == 0


def test_a_full_disk_denies_new_blocks_with_an_error_that_is_tried_again() -> None:
    lab, client = booted()
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None
    answer = client.request(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=0), 5)
    assert answer.error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    lab.fail = lambda effect: None
    assert init_producer(client) >= 0


def test_followers_describe_producers_too() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    request = creation("t")
    request.topics[0].replication_factor = 3
    assert cluster.request(1, request).topics[0].error_code == 0
    leader = cluster.labs[1].node.broker.metadata.image.topics["t"].partitions[0].leader
    data = batch(b"a", producer_id=7, producer_epoch=0, base_sequence=0)
    assert produced(cluster.request(leader, production("t", data), 12)).error_code == 0

    asked = DescribeProducersRequest(topics=(TopicRequest(name="t", partition_indexes=(0,)),))
    told = [cluster.request(node, asked).topics[0].partitions[0].active_producers for node in cluster.labs]

    assert [[producer.producer_id for producer in active] for active in told] == [[7]] * 3


def test_producers_of_what_is_not_there_are_unknown() -> None:
    _, client = booted()
    create(client, "t")
    codes = [described(client, "none")[0].error_code, described(client, "t", 7)[0].error_code]
    assert codes == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 2
