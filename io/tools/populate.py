"""This module creates the declared topics and writes their first records, as an ordinary client. It does not register
schemas.

Invariant: only a topic that this call creates gets records, so a restart writes nothing twice.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import groupby

from odradek.core.errors import ErrorCode
from odradek.core.records.read import Record
from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.errors import ClientError
from odradek.io.client.producer import Producer
from odradek.io.tools.declared import Declared, DeclaredTopic

PATIENCE_S = 30.0
RETRY_S = 0.5


def populate(brokers: str, declared: Declared, growing: bool = False) -> None:
    """Create the topics and write their records. With `growing`, further brokers may be starting, so wait until there
    are enough for the replication factor. Raises `Failed`."""
    with Client(brokers, client_id="odradek-init", patience_s=PATIENCE_S) as client:
        until = time.monotonic() + PATIENCE_S * growing
        new = {name for name, topic in declared.topics.items() if _create(client, name, topic, until)}
        producer = Producer(client, told=lambda delivery: None)
        now = int(time.time() * 1000)
        for name, group in groupby(declared.records, lambda pair: pair[1].topic):
            if name is None or name not in new:
                continue
            records = list(group)
            for origin, record in records:
                timestamp = now if record.timestamp is None else record.timestamp
                with _naming(origin):
                    producer.put(name, record.partition, Record(0, timestamp, record.key, record.value, record.headers))
            with _naming(records[0][0] + " or one of the next" * (len(records) > 1)):
                producer.flush()


def _create(client: Client, name: str, topic: DeclaredTopic, until: float) -> bool:
    """Create a topic unless it exists. Returns whether the topic is new."""
    with _naming(topic.origin):
        while True:
            error = create_topics(
                client, [name], partitions=topic.partitions, replicas=topic.replicas, configs=topic.configs
            )[name]
            if error is None or error.code == ErrorCode.TOPIC_ALREADY_EXISTS:
                return error is None
            if error.code != ErrorCode.INVALID_REPLICATION_FACTOR or time.monotonic() >= until:
                raise error
            time.sleep(RETRY_S)


@contextmanager
def _naming(origin: str) -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        raise Failed(f"{origin}: {error}") from None
