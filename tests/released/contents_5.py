"""What format 5 added to the stored data: a share group's limit of paused records, and a deleted topic in the trash,
with a committed offset.  The nodes store their era and their high watermarks by themselves.

The nodes need `config`.
"""

from pathlib import Path

from confluent_kafka import TopicPartition
from confluent_kafka import admin as kafka

from tests.released import contents_3, contents_4
from tests.released.contents import ANSWER_S, Found, patiently, reader
from tests.released.contents_2 import command, digest, records

PAUSED_MAX = "share.partition.max.paused.records"
DELETED, GROUP = "mistake", "reader"


def config(home: Path) -> dict[str, str]:
    """The settings of the nodes whose data directories and bucket are in `home`.  Their trash never expires."""
    return contents_3.config(home) | {"log.trash.ms": str(2**50)}


def fill(servers: str, replicas: int) -> None:
    """Store something of every kind."""
    contents_4.fill(servers, replicas)
    admin = kafka.AdminClient({"bootstrap.servers": servers})
    limit = kafka.ConfigEntry(PAUSED_MAX, "5000", incremental_operation=kafka.AlterConfigOpType.SET)
    workers = kafka.ConfigResource("GROUP", "workers", incremental_configs=[limit])
    admin.incremental_alter_configs([workers])[workers].result(ANSWER_S)
    command(servers, "topic", "create", DELETED, "-r", str(replicas), "-c", "retention.ms=-1")
    contents_3.produce(servers, DELETED, 200)
    consumer = reader(servers, GROUP)
    patiently(lambda: consumer.commit(offsets=[TopicPartition(DELETED, 0, 70)], asynchronous=False))
    consumer.close()
    admin.delete_topics([DELETED])[DELETED].result(ANSWER_S)


def empty_trash(servers: str) -> None:
    """Erase the deleted topic, so that its name is unique after another `fill`."""
    command(servers, "trash", "empty", DELETED, "--execute")


def found(servers: str) -> Found:
    """Return all that can be read.  The deleted topic is restored for that, and then deleted again."""
    result = contents_4.found(servers)
    admin = kafka.AdminClient({"bootstrap.servers": servers})
    workers = kafka.ConfigResource("GROUP", "workers")
    result[PAUSED_MAX] = admin.describe_configs([workers])[workers].result(ANSWER_S)[PAUSED_MAX].value
    command(servers, "trash", "restore", DELETED, "--execute")
    consumer = reader(servers, GROUP)
    (committed,) = patiently(lambda: consumer.committed([TopicPartition(DELETED, 0)], ANSWER_S))
    consumer.close()
    result["from the trash"] = {"records": digest(records(servers, DELETED)), "committed offset": committed.offset}
    admin.delete_topics([DELETED])[DELETED].result(ANSWER_S)
    return result
