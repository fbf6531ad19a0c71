"""This module carries out `--init` as an ordinary client: it creates the declared topics, writes their first records,
and applies the other declarations. It does not register schemas, and changes no topic that exists.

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
from odradek.io.tools.apply.changes import Change
from odradek.io.tools.apply.resources import acl_changes, resource_changes
from odradek.io.tools.declared import Declared, DeclaredTopic

PATIENCE_S = 30.0
RETRY_S = 0.5


def populate(brokers: str, declared: Declared, growing: bool = False) -> None:
    """Create the topics and write their records. With `growing`, further brokers may be starting, so wait until there
    are enough for the replication factor. Raises `Failed`."""
    with Client(brokers, client_id="odradek-init", patience_s=PATIENCE_S) as client:
        has_topics = bool(declared.resources and client.metadata().topics)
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
        for resource in declared.resources.values():
            _execute(resource.origin, resource_changes(client, resource), has_topics)
        if declared.acls:
            _execute(next(iter(declared.acls.values())), acl_changes(client, list(declared.acls)), has_topics)


def _execute(origin: str, changes: Iterator[Change], has_topics: bool) -> None:
    """Make the changes. One that could delete records is refused if the cluster had topics before this start."""
    with _naming(origin):
        for change in changes:
            if change.needs is not None and has_topics:
                raise Failed(f"this could delete records: start without it, and use odradek apply {change.needs.value}")
            change.execute()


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
    except (ClientError, Failed) as error:
        raise Failed(f"{origin}: {error}") from None
