"""`odradek trash` on real nodes, with librdkafka as the client."""

import json
import subprocess

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import committed_offsets
from odradek.io.client.admin.trash import describe_trash
from odradek.io.testing import Broker, Cluster
from tests.support.waiting import wait_until

CONFIG = {
    "auto.create.topics.enable": "false",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
}


def odradek(cluster, line, code=0):
    command = ["odradek", *line.split(), "--bootstrap-server", cluster.bootstrap_servers]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == code, done.stderr
    return done


def test_a_transactional_topic_comes_back_after_a_kill_and_its_group_goes_on():
    from confluent_kafka import Consumer, Producer  # noqa: PLC0415

    with Cluster(config=CONFIG) as cluster:
        servers = {"bootstrap.servers": cluster.bootstrap_servers}
        odradek(cluster, "topic create orders --partitions 1 --replicas 3 -c cleanup.policy=compact")
        producer = Producer(servers | {"transactional.id": "shop"})
        producer.init_transactions(60)
        commit, abort = producer.commit_transaction, producer.abort_transaction
        for value, end in (("read", commit), ("aborted", abort), ("unread", commit), ("open", producer.flush)):
            producer.begin_transaction()
            producer.produce("orders", value, value)
            assert producer.flush(60) == 0
            end(60)
        with Client(cluster.bootstrap_servers) as client:  # It retries until the new coordinator has loaded.
            client.commit("billing", {TopicPartition("orders", 0): 1})

        odradek(cluster, "topic delete orders")
        abort(60)
        cluster.nodes[0].kill()
        cluster.nodes[0].start()
        odradek(cluster, "topic create orders")
        assert "--as NAME" in odradek(cluster, "trash restore orders --execute", code=1).stderr
        odradek(cluster, "topic delete orders")
        assert "2 topics named orders" in odradek(cluster, "trash restore orders", code=1).stderr
        first, _ = map(json.loads, odradek(cluster, "trash list --json").stdout.splitlines())
        restored = odradek(cluster, f"trash restore {first['id']} --execute", code=1)
        assert "offset 6 of orders-0 was open at the deletion" in restored.stderr

        producer.list_topics("orders", 60)  # The producer may have seen that the topic was deleted.
        producer.begin_transaction()
        producer.produce("orders", "new", "new")
        commit(60)
        consumer = Consumer(servers | {"group.id": "billing", "enable.auto.commit": False})
        consumer.subscribe(["orders"])
        read = []

        def has_read_both():
            read.extend(
                (message.offset(), message.value()) for message in consumer.consume(2, 0.5) if not message.error()
            )
            return len(read) >= 2

        wait_until(has_read_both, "two records", details=lambda: read)
        consumer.close()
        assert read == [(4, b"unread"), (8, b"new")]


def test_a_restore_waits_for_a_running_consumer_and_an_erasure_leaves_no_byte(tmp_path):
    from confluent_kafka import Consumer, Producer  # noqa: PLC0415

    def files_with_records():
        found = subprocess.run(["grep", "-rl", "jane@example", tmp_path], capture_output=True, text=True, check=False)
        return found.stdout.split()

    with Broker(home=tmp_path, config=CONFIG, durability="sync") as broker:
        servers = {"bootstrap.servers": broker.bootstrap_servers}
        odradek(broker, "topic create customers --partitions 8")
        producer = Producer(servers | {"linger.ms": 100})

        def write_to_all_partitions():  # Only a wide commit uses the journal.
            for partition in range(8):
                producer.produce("customers", "jane@example.org", partition=partition)
            assert producer.flush(60) == 0
            return any("journal" in file for file in files_with_records())

        wait_until(write_to_all_partitions, "records in the journal")
        consumer = Consumer(servers | {"group.id": "billing", "auto.offset.reset": "earliest"})
        consumer.subscribe(["customers"])
        assert consumer.poll(60).error() is None

        deleted = odradek(broker, "topic delete customers")
        assert (deleted.stdout, "odradek trash" in deleted.stderr) == ("Deleted topic customers.\n", True)
        assert "group billing" in odradek(broker, "trash restore customers --execute", code=1).stderr
        odradek(broker, "trash restore customers --force")
        consumer.close()
        odradek(broker, "trash restore customers --execute")

        assert broker.bootstrap_servers in odradek(broker, "topic delete customers --json").stderr
        odradek(broker, "trash empty customers --execute")
        wait_until(files_with_records, "the erasure of all records", 0.2, accept=lambda files: files == [])


def test_a_mistaken_retention_is_undone_without_the_broker_that_has_led():
    from confluent_kafka import Producer  # noqa: PLC0415

    def records(topic):
        return [json.loads(line) for line in odradek(cluster, f"consume {topic} -e --json").stdout.splitlines()]

    with Cluster(config=CONFIG | {"log.retention.check.interval.ms": "200"}) as cluster:
        odradek(cluster, "topic create orders --partitions 2 --replicas 3 -c segment.bytes=1048576")
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "shop"})
        producer.init_transactions(60)
        for end in (producer.abort_transaction, producer.commit_transaction):
            producer.begin_transaction()
            for number in range(5):  # The marker of these records is in a segment that stays.
                producer.produce("orders", b"%d" % number * 600_000, partition=0)
            assert producer.flush(60) == 0
            end(60)
        before = records("orders")
        assert len(before) == 5
        odradek(cluster, "group reset-offsets billing --topic orders:0 --to 8 --execute")

        assert "trash restore" in odradek(cluster, "topic alter orders -c retention.bytes=1").stderr
        with Client(cluster.bootstrap_servers) as client:
            wait_until(lambda: all(report.entries for report in describe_trash(client)), "each trash has the records")
            leader = client.leader(TopicPartition("orders", 0))
        assert len(records("orders")) == 1
        assert "--as NAME" in odradek(cluster, "trash restore orders --execute", code=1).stderr
        cluster.nodes[leader - 1].stop()
        odradek(cluster, "trash restore orders --as whole --execute")

        assert records("whole") == [record | {"topic": "whole"} for record in before]
        with Client(cluster.bootstrap_servers) as client:
            assert committed_offsets(client, "billing") == {TopicPartition(name, 0): 8 for name in ("orders", "whole")}
        assert "exists" in odradek(cluster, "trash restore orders --as whole --execute", code=1).stderr
