"""A byte changes on a broker's disk: a client that checks no checksums, as librdkafka by default, never gets it."""

import time
from pathlib import Path

import pytest

from odradek.io.testing import Broker, Cluster
from tests.support.waiting import wait_until

confluent_kafka = pytest.importorskip("confluent_kafka")
admin = pytest.importorskip("confluent_kafka.admin")

RIGHT, WRONG = b"price=100", b"price=900"
READ_S = 60


def written(servers, replicas):
    """One record in one partition; the node that leads it."""
    requester = admin.AdminClient({"bootstrap.servers": servers})
    requester.create_topics([admin.NewTopic("t", 1, replicas)])["t"].result(READ_S)
    producer = confluent_kafka.Producer({"bootstrap.servers": servers})
    producer.produce("t", RIGHT)
    assert producer.flush(READ_S) == 0
    return requester.list_topics("t", timeout=READ_S).topics["t"].partitions[0].leader


def rot(broker):
    """Change the record in the file, after the time in which what was written is trusted."""
    time.sleep(1.1)
    (file,) = [file for file in Path(broker.data_dir).rglob("*.log") if RIGHT in file.read_bytes()]
    with file.open("r+b") as opened:
        opened.seek(opened.read().index(RIGHT))
        opened.write(WRONG)


def read(servers, seconds):
    """The first record, None where nothing comes."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": servers, "group.id": "g", "check.crcs": False})
    try:
        consumer.assign([confluent_kafka.TopicPartition("t", 0, 0)])
        record = consumer.poll(seconds)
        assert record is None or record.error() is None, record.error()
        return record and record.value()
    finally:
        consumer.close()


@pytest.mark.expects_errors("a replica is damaged")
def test_another_replica_leads_and_the_damaged_one_is_made_anew():
    with Cluster(3) as cluster:
        leader = cluster.nodes[written(cluster.bootstrap_servers, 3) - 1]
        rot(leader)

        assert read(cluster.bootstrap_servers, READ_S) == RIGHT

        wait_until(lambda: holds_the_record(leader), "a new copy of the damaged replica")
        log = leader.log()
        assert log.count("a replica is damaged") == log.count("a damaged replica is copied again") == 1


@pytest.mark.expects_errors("a replica is damaged")
def test_the_scrub_repairs_a_follower_that_no_client_reads():
    with Cluster(3, config={"log.scrub.interval.ms": "200"}) as cluster:
        follower = cluster.nodes[written(cluster.bootstrap_servers, 3) % 3]
        rot(follower)

        wait_until(lambda: "a damaged replica is copied again" in follower.log(), "the scrub", details=follower.log)
        wait_until(lambda: holds_the_record(follower), "a new copy of the damaged replica", details=follower.log)


def holds_the_record(broker):
    try:
        return any(RIGHT in file.read_bytes() for file in Path(broker.data_dir).rglob("*.log"))
    except FileNotFoundError:
        return False


@pytest.mark.expects_errors("a partition is damaged")
def test_where_there_is_no_other_replica_nothing_is_served_and_the_log_tells_why():
    with Broker() as broker:
        written(broker.bootstrap_servers, 1)
        rot(broker)

        def is_found_by_a_read():
            assert read(broker.bootstrap_servers, 3) is None
            return "a partition is damaged" in broker.log()

        wait_until(is_found_by_a_read, "the damage to be found")  # A slow consumer may not have fetched at first.
        (line,) = broker.log().splitlines()
        assert "no other broker has it" in line
        assert "the checksum of the batch at offset 0 is wrong" in line
