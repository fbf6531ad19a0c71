"""The sample `single-exported` of format 8: a stopped node, and an export of its topic to Parquet with its positions.

Partition 1 was empty at the export, so only its stored position shows that records were deleted there unexported.
"""

from pathlib import Path

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from odradek.io.testing import Broker
from tests.released.contents import ANSWER_S
from tests.released.contents_2 import command

NAME = "single-exported"
TOPIC, LAKE = "visits", "lake"
SURVIVING_NUMBERS = [*range(15), 103, 104]
"""The field `n` of the records that the export or the topic has."""


def write(home: Path) -> list[str]:
    """Write the sample into `home`, and return the folders there that belong to it."""
    with Broker(home=str(home)) as broker:
        servers = broker.bootstrap_servers
        command(servers, "topic", "create", TOPIC, "-p", "2", "-c", "retention.ms=-1")
        produce(servers, 0, range(10))
        command(servers, "export", TOPIC, str(home / LAKE), "--strict")
        produce(servers, 0, range(10, 15))
        produce(servers, 1, range(100, 105))
        admin = AdminClient({"bootstrap.servers": servers})
        for future in admin.delete_records([TopicPartition(TOPIC, 1, 3)]).values():
            future.result(ANSWER_S)
    return ["data", LAKE]


def produce(servers: str, partition: int, numbers: range) -> None:
    producer = Producer({"bootstrap.servers": servers})
    for number in numbers:
        producer.produce(TOPIC, b'{"n": %d}' % number, partition=partition)
    assert producer.flush(ANSWER_S) == 0
