"""A problem of a cluster is logged once at the default log level, and reported to clients as an error."""

import shutil
import subprocess
import sys
from random import Random

import pytest

from odradek.core.controller.state.identity import new_identity
from odradek.core.watchdog.watchdog import SLOW_DISK
from odradek.io.broker.storage.datadir import DataDir
from odradek.io.testing import Broker, Cluster
from tests.support.small_disk import on_a_small_disk
from tests.support.waiting import wait_until

confluent_kafka = pytest.importorskip("confluent_kafka")

WAIT_S = 90


def told(broker, words, times=1):
    """Wait until the broker's log has so many lines with these words."""
    wait_until(
        lambda: sum(words in line for line in broker.log().splitlines()) >= times, repr(words), details=broker.log
    )


def lines(broker):
    """The lines of the log, without those about a slow disk, which the machine of the test may really have."""
    return [line for line in broker.log().splitlines() if f"fault={SLOW_DISK.name}" not in line]


@pytest.mark.expects_errors("replication.factor is larger than the number of brokers")
def test_too_few_brokers_for_consumer_groups():
    with Broker(config={"offsets.topic.replication.factor": "3"}) as broker:
        consumer = confluent_kafka.Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "g"})
        consumer.subscribe(["t"])
        found = consumer.poll(WAIT_S)
        consumer.close()
        assert "offsets.topic.replication.factor" in found.error().str()

        command = [sys.executable, "-m", "odradek.io.main", "consume", "t", "-g", "h", "--timeout", "10"]
        produce = [sys.executable, "-m", "odradek.io.main", "produce", "t", "-b", broker.bootstrap_servers]
        subprocess.run(produce, input=b"x\n", timeout=WAIT_S, check=True)
        command += ["-b", broker.bootstrap_servers]
        ended = subprocess.run(command, capture_output=True, timeout=WAIT_S, check=False)
        assert ended.returncode == 1
        assert b"offsets.topic.replication.factor" in ended.stderr
        assert len(lines(broker)) == 1


def test_one_node_of_three_alone():
    with Cluster(3) as cluster:
        cluster.stop()
        one, two, _ = cluster.nodes
        before = len(lines(one))
        one.launch()
        told(one, "no controller leads the cluster")
        two.launch()
        one.wait_until_ready()
        told(one, "a controller leads the cluster")
        assert len(lines(one)) == before + 2


@pytest.mark.expects_errors("a controller belongs to another cluster")
def test_a_node_of_another_cluster():
    with Cluster(3) as cluster:
        cluster.stop()
        one, two, stranger = cluster.nodes
        shutil.rmtree(stranger.data_dir)
        claim = DataDir(stranger.data_dir, 3)
        claim.format(new_identity(Random(3)))
        claim.release()
        for node in cluster.nodes:
            node.launch()
        one.wait_until_ready()
        two.wait_until_ready()
        told(stranger, "belongs to another cluster", 2)
        assert len([line for line in lines(stranger) if "belongs to another cluster" in line]) == 2


def test_a_full_disk():
    with on_a_small_disk(Broker()) as broker:
        settings = {"bootstrap.servers": broker.bootstrap_servers, "retries": 0}
        producer = confluent_kafka.Producer(settings)
        errors = []
        for _ in range(400):
            producer.produce("t", bytes(100_000), on_delivery=lambda error, _: errors.append(error))
            producer.poll(0)
        producer.flush(WAIT_S)
        assert any(errors)
        told(broker, "the disk is full")
        assert len([line for line in lines(broker) if "records of a producer rejected" not in line]) == 1
