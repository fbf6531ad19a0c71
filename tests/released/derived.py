"""The sample `cluster-derived` of format 11: three stopped nodes that were started without settings for replication.

* The cluster stores no `min.insync.replicas`, so `GROWN` and `PAIR` derive theirs from their replicas.
* The offset of `GROUP` knows how many partitions `GROWN` had. Partition 1 is as old as the topic, and has no offset.
  Partition 2 was added, and has offset 0.
* `FORMER` was deleted without a trash, so only its leader epoch is left.
"""

from pathlib import Path

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions

from odradek.io.testing import Cluster
from tests.released.contents import ANSWER_S, patiently, reader
from tests.released.contents_2 import command
from tests.released.contents_3 import produce
from tests.support.waiting import wait_until

NAME = "cluster-derived"
GROWN, PAIR, FORMER = "grown", "pair", "former"
GROUP = "early"
RECORD_COUNT = 10
COMMITTED_OFFSET = 4


def cluster_in(home: Path) -> Cluster:
    """The nodes of the sample, not started."""
    cluster = Cluster(home=str(home), config={"log.trash.ms": "0", "offsets.retention.minutes": str(2**30)})
    for node in cluster.nodes:
        for name in ("min.insync.replicas", "default.replication.factor"):
            del node.config[name]
    return cluster


def write(home: Path) -> list[str]:
    """Write the sample into `home`, and return the folders there that belong to it."""
    with cluster_in(home) as cluster:
        servers = cluster.bootstrap_servers
        command(servers, "topic", "create", GROWN, "-p", "2", "-c", "retention.ms=-1")
        command(servers, "topic", "create", PAIR, "-r", "2")
        command(servers, "topic", "create", FORMER)
        for topic in (GROWN, FORMER):
            produce(servers, topic, RECORD_COUNT)
        consumer = reader(servers, GROUP)
        patiently(lambda: consumer.commit(offsets=[TopicPartition(GROWN, 0, COMMITTED_OFFSET)], asynchronous=False))
        consumer.close()
        grow(servers, 3)
        admin = AdminClient({"bootstrap.servers": servers})
        admin.delete_topics([FORMER])[FORMER].result(ANSWER_S)
        cluster.stop()
    return [f"{Path(node.home).name}/data" for node in cluster.nodes]


def grow(servers: str, partitions: int) -> None:
    """Give `GROWN` this many partitions, and wait until the group has its offset in the last one."""
    admin = AdminClient({"bootstrap.servers": servers})
    admin.create_partitions([NewPartitions(GROWN, partitions)])[GROWN].result(ANSWER_S)
    wait_until(lambda: offsets(servers, partitions)[-1] == 0, "offset 0 in the added partition")


def offsets(servers: str, partitions: int) -> list[int | None]:
    """The group's offset in each of the first partitions of `GROWN`, or None where it has none."""
    consumer = reader(servers, GROUP)
    wanted = [TopicPartition(GROWN, number) for number in range(partitions)]
    positions = patiently(lambda: consumer.committed(wanted, ANSWER_S))
    consumer.close()
    return [position.offset if position.offset >= 0 else None for position in positions]
