"""The client erases records from real brokers, whose workers rewrite the segments."""

from pathlib import Path

from confluent_kafka import Producer

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.erasure import ErasedRange, Erasure, ObstacleKind
from odradek.io.testing import Cluster
from tests.support.waiting import BOUND_S

SECRET = b"12 Lantern Lane"
ORDERS = TopicPartition("orders", 0)


def files_with(cluster, value):
    files = [file for node in cluster.nodes for file in Path(node.data_dir).rglob("*")]
    return [file for file in files if file.is_file() and value in file.read_bytes()]


def test_an_erasure_waits_for_a_stopped_broker_and_then_leaves_no_copy(tmp_path):
    with Cluster(home=str(tmp_path)) as cluster, Client(cluster.bootstrap_servers) as client:
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True})
        for value in (b"first record", SECRET, b"last record"):
            producer.produce("orders", value, partition=0)
        assert producer.flush(BOUND_S) == 0
        counter = client.erasure_counters(["orders"]).checked()[ORDERS]
        cluster.nodes[2].stop()

        erasure = Erasure(counter, [ErasedRange(1, 2, leader_epoch=0)])
        numbers = client.erase_records({ORDERS: erasure}).checked()
        status = client.wait_for_erasures(numbers, timeout_s=1)[ORDERS]
        assert not status.is_confirmed(numbers[ORDERS])
        assert ObstacleKind.DOWN in [obstacle.kind for obstacle in status.obstacles]

        cluster.nodes[2].start()
        assert client.wait_for_erasures(numbers, BOUND_S)[ORDERS].is_confirmed(numbers[ORDERS])
        assert (files_with(cluster, SECRET), len(files_with(cluster, b"last record")) >= 3) == ([], True)
        assert client.erasure_statuses()[ORDERS].counter.confirmed == 1
