"""The mirror of release 0.3.0 still works with a target that guards its mirrored topics against other clients."""

import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewPartitions

from odradek.io.testing import Broker
from tests.docs.scenarios.records import AWKWARD, read, write
from tests.support.mirroring import TIMEOUT_S, MirrorProcess
from tests.support.releases import running
from tests.support.waiting import wait_until

SMALL = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
GUARDED = {"cleanup.policy": "compact,delete", "delete.retention.ms": "172800000", "min.compaction.lag.ms": "3600000"}


def write_transactions(broker):
    producer = Producer({"bootstrap.servers": broker, "transactional.id": "shop"})
    producer.init_transactions(TIMEOUT_S)
    for value, end in ((b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce("orders", value, b"key", partition=3)
        producer.flush(TIMEOUT_S)
        end(TIMEOUT_S)


def test_the_mirror_of_the_last_release_makes_the_changes_that_other_clients_may_not(odradek, tmp_path):
    released = (*running(str(Path(__file__).parent / "format-3" / "release.tar.xz"), tmp_path), "odradek.io.main")
    with ExitStack() as stack:
        source, target = (stack.enter_context(Broker(config=SMALL)).bootstrap_servers for _ in range(2))
        both = ("--from", source, "-b", target)

        def is_copied(topic):
            return odradek("mirror", "verify", *both, "--topic", topic).code == 0 and (
                read(target, topic) == read(source, topic)
            )

        odradek.ok("topic", "create", "orders", "-p", "3", "-c", "retention.ms=-1", "-b", source)
        odradek.ok("produce", "payments", "-b", source, stdin=b"paid\n")
        write(source, "orders")
        mirror = stack.enter_context(MirrorProcess(tmp_path, *both, "--interval", "0.2", program=released))
        wait_until(lambda: is_copied("orders") and is_copied("payments"), "the first copy")

        other_client = AdminClient({"bootstrap.servers": target})
        with pytest.raises(KafkaException, match="POLICY_VIOLATION"):
            other_client.create_partitions([NewPartitions("orders", 4)])["orders"].result(TIMEOUT_S)

        odradek.ok("topic", "alter", "orders", "-p", "4", "-b", source)
        write_transactions(source)
        odradek.ok("consume", "orders", "-g", "billing", "-o", "start", "-e", "-b", source)
        odradek.ok("topic", "delete-records", "payments", "--before", "end", "--execute", "-b", source)
        write(source, "orders", [{"partition": 3, "key": b"key", "value": b"unread"}])
        wait_until(lambda: is_copied("orders"), "the new partition")
        odradek.ok("topic", "alter", "orders", *(f"-c{name}={value}" for name, value in GUARDED.items()), "-b", source)
        mirror.kill_and_start()  # It compares settings when it starts, and then only every 30 s.
        wait_until(lambda: "compact,delete" in odradek.ok("topic", "describe", "orders", "-b", target).out, "settings")
        wait_until(lambda: odradek("mirror", "verify", *both).code == 0, "all settings, and the log start")

        promote = ("mirror", "promote", "--quiet", "0.1", *both, "--topic")
        subprocess.run([*released, *promote, "orders"], check=True, timeout=TIMEOUT_S)
        odradek.ok(*promote, "payments")
        assert mirror.process.wait(TIMEOUT_S) == 0

        assert "POLICY_VIOLATION" not in mirror.log()
        assert len(read(target, "orders")) == len(AWKWARD) + 2
        assert odradek.ok("consume", "orders", "-g", "billing", "-e", "-b", target).out == "unread\n"
        odradek.ok("produce", "payments", "-b", target, stdin=b"own\n")
        assert odradek.ok("consume", "payments", "-e", "-f", "%o %s", "-b", target).out == "1 own"
