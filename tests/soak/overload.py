"""This program overloads a real cluster whose links the kernel limits. No leader may move, and no record may be lost.

    python -m tests.soak.overload

It runs in a network namespace of its own, and needs `unshare`, `ip` and `tc`. The responses of each node share one
queue of 1 MB/s, which drops packets when it is full. A producer with `acks=1` writes to one leader faster than that
leader can serve its two followers, while a quiet topic gets records with `acks=all`.
"""

import json
import subprocess
import sys
import time
from contextlib import suppress
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.testing import Cluster

OWN_NETWORK = ("unshare", "--user", "--map-root-user", "--net")
INSIDE = "--inside"
BASE_PORT = 19_092
NODES = 3
LINK_BYTES_PER_S = 1_000_000
QUEUE_BYTES = 100_000
RECORD_BYTES = 100_000
BURST_RECORDS = 250
RECORDS_PER_S = 10
OVERLOAD_S = 75
REPLICAS = {"busy": [[1, 2, 3]] * 12, "quiet": [[1, 2, 3], [2, 3, 1], [3, 1, 2]]}


class Result(NamedTuple):
    """What a run has shown."""

    acknowledged: int
    stored: int
    moved: list[str]
    """The partitions that had another leader at some time."""
    delayed_packets: int
    """How often the kernel held a packet back, which shows that the limit was in force."""


def tc(words: str) -> str:
    return subprocess.run(["tc", *words.split()], check=True, stdout=subprocess.PIPE, text=True).stdout


def limit_links() -> None:
    """Give the packets from both listeners of each node one queue."""
    tc("qdisc add dev lo root handle 1: htb")
    for index in range(NODES):
        queue = f"1:{index + 1}"
        tc(f"class add dev lo parent 1: classid {queue} htb rate {LINK_BYTES_PER_S}bps")
        tc(f"qdisc add dev lo parent {queue} bfifo limit {QUEUE_BYTES}")
        for port in (BASE_PORT + index, BASE_PORT + NODES + index):
            tc(f"filter add dev lo parent 1: protocol ip u32 match ip sport {port} 0xffff flowid {queue}")


def moved_partitions(admin: AdminClient) -> set[str]:
    topics = admin.list_topics(timeout=60).topics
    return {
        f"{topic}-{index}"
        for topic in REPLICAS
        for index, partition in topics[topic].partitions.items()
        if partition.leader != REPLICAS[topic][index][0]
    }


def count_stored(client: dict[str, str], expected: int) -> int:
    """Return the number of committed records, once it has reached `expected` or a minute has passed."""
    reader = Consumer(client | {"group.id": "count"})
    partitions = [TopicPartition(topic, index) for topic in REPLICAS for index in range(len(REPLICAS[topic]))]
    stored = 0
    for _ in range(60):
        with suppress(KafkaException):  # A new leader has no end offset at first.
            stored = sum(reader.get_watermark_offsets(partition, timeout=30)[1] for partition in partitions)
        if stored >= expected:
            break
        time.sleep(1)
    reader.close()
    return stored


def overload(cluster: Cluster) -> Result:
    client = {"bootstrap.servers": cluster.bootstrap_servers, "log_level": "0"}
    admin = AdminClient(client)
    for topic, replicas in REPLICAS.items():
        admin.create_topics([NewTopic(topic, len(replicas), replica_assignment=replicas)])[topic].result()
    producers = {"busy": Producer(client | {"acks": "1"}), "quiet": Producer(client | {"enable.idempotence": "true"})}
    errors: list[KafkaError | None] = []

    def write(topic: str, count: int, size: int) -> None:
        for number in range(count):
            partition = number % len(REPLICAS[topic])
            producers[topic].produce(
                topic, bytes(size), partition=partition, on_delivery=lambda error, _: errors.append(error)
            )

    limit_links()
    write("busy", BURST_RECORDS, RECORD_BYTES)
    moved: set[str] = set()
    for _ in range(OVERLOAD_S):
        write("busy", RECORDS_PER_S, RECORD_BYTES)
        write("quiet", NODES, 100)
        moved |= moved_partitions(admin)
        time.sleep(1)
    delayed_packets = json.loads(tc("-json -statistics qdisc show dev lo root"))[0]["overlimits"]
    tc("qdisc del dev lo root")
    for producer in producers.values():
        producer.flush(60)
    acknowledged = errors.count(None)
    return Result(
        acknowledged, count_stored(client, acknowledged), sorted(moved | moved_partitions(admin)), delayed_packets
    )


def main() -> int:
    if INSIDE not in sys.argv:
        return subprocess.run([*OWN_NETWORK, sys.executable, "-m", __spec__.name, INSIDE], check=False).returncode
    if subprocess.run(["ip", "link", "show", "up"], check=True, capture_output=True).stdout:
        sys.exit(f"{INSIDE} needs a new network namespace, in which no interface is up")
    subprocess.run(["ip", "link", "set", "lo", "up", "mtu", "1500"], check=True)
    with Cluster(NODES, base_port=BASE_PORT) as cluster:
        result = overload(cluster)
    print(result)
    sent = BURST_RECORDS + OVERLOAD_S * (RECORDS_PER_S + NODES)
    return 0 if result.delayed_packets and not result.moved and result.stored >= result.acknowledged == sent else 1


if __name__ == "__main__":
    sys.exit(main())
