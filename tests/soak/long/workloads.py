"""This module has the applications of a long run, which together use every feature at a low rate.

A workload is a generator that does one round of work for each `next`, and yields whether the round made progress.
When a fault makes it raise a client's error, it is started again with new clients.  Short-lived resources get names
that are never used again, so that any entry which a node keeps for them adds up.
"""

import json
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from itertools import count, cycle
from uuid import uuid4

from confluent_kafka import Consumer, Producer

from odradek.core.security.acl import AclFilter
from odradek.core.wire.streams import StreamsGroupHeartbeatRequest
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import TOPIC
from odradek.io.client.admin.offsets import EARLIEST
from odradek.io.client.errors import NotAuthenticated, check
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.link import addresses
from odradek.io.client.share_consumer import ACCEPT, REJECT, RELEASE, ShareConsumer
from tests.soak.long.deployment import MECHANISM, PARTITIONS, PASSWORD, SHARE_GROUP, Deployment
from tests.support import streams
from tests.support.secured import acl

TIMEOUT_S = 30
TEMPORARY = "temporary-"
"""The prefix of the names of short-lived topics, groups, users and clients."""

Rounds = Iterator[bool]


def produce(deployment: Deployment) -> Rounds:
    """Write with an idempotent producer: records that expire, are compacted, move to the bucket, or are jobs."""
    producer = _producer(deployment, {"compression.type": "zstd"})
    for number in count():
        records = [("events", None, os.urandom(200)), ("archive", None, os.urandom(3000)), ("jobs", None, b"job")]
        records += [("table", f"key-{number % 5}", os.urandom(100)), ("table", _new_name(), None)]
        yield _send(producer, records, partition=number % PARTITIONS)


def copy_in_transactions(deployment: Deployment) -> Rounds:
    """Copy `events` to `copies` in a classic group, and write a record in an aborted transaction now and then."""
    producer = _producer(deployment, {"transactional.id": "copier"})
    producer.init_transactions(TIMEOUT_S)
    with closing(_consumer(deployment, "events", {"group.id": "copier", "enable.auto.commit": False})) as consumer:
        for number in count():
            if number % 5 == 0:
                producer.begin_transaction()
                _send(producer, [("copies", None, b"aborted")])
                producer.abort_transaction(TIMEOUT_S)
            if values := _receive(consumer):
                producer.begin_transaction()
                _send(producer, [("copies", None, value) for value in values])
                positions = consumer.position(consumer.assignment())
                producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), TIMEOUT_S)
                producer.commit_transaction(TIMEOUT_S)
            yield bool(values)


def consume_committed(deployment: Deployment) -> Rounds:
    """Read the committed copies in a group with the consumer protocol (KIP-848)."""
    with closing(_consumer(deployment, "copies", {"group.id": "reader", "group.protocol": "consumer"})) as consumer:
        while True:
            values = _receive(consumer)
            assert b"aborted" not in values
            yield bool(values)


def work_on_jobs(deployment: Deployment) -> Rounds:
    """Accept, release and reject jobs in a share group.  Rejected jobs become dead letters."""
    outcomes = cycle([REJECT, ACCEPT, RELEASE, ACCEPT, ACCEPT])
    with _client(deployment) as client, ShareConsumer(client, SHARE_GROUP, ["jobs"]) as consumer:
        while True:
            jobs = list(consumer.poll())
            for partition, job in jobs:
                consumer.acknowledge(partition, job.offset, next(outcomes))
            consumer.commit()
            yield bool(jobs)


def read_old_records(deployment: Deployment) -> Rounds:
    """Read the oldest records of the tiered topic, which are only in the bucket, and the dead letters."""
    with _client(deployment) as client:
        while True:
            yield _has_records(client, "archive") and _has_records(client, "dlq.jobs")


def feed_the_mirror(deployment: Deployment) -> Rounds:
    """Write to the source of the mirror, and read the copy."""
    producer = Producer({"bootstrap.servers": deployment.mirror_source.bootstrap_servers, "enable.idempotence": True})
    with _client(deployment) as client:
        while True:
            yield _send(producer, [("mirrored", _new_name(), os.urandom(500))]) and _has_records(client, "mirrored")


def use_the_registry(deployment: Deployment) -> Rounds:
    """Register a new schema, read it, and delete its subject permanently."""
    while True:
        subject = _new_name()
        schema = {"type": "record", "name": "Order", "doc": subject, "fields": [{"name": "id", "type": "long"}]}
        registered = _call_registry(deployment, "POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema)})
        assert subject in _call_registry(deployment, "GET", f"/schemas/ids/{registered['id']}")["schema"]
        _call_registry(deployment, "DELETE", f"/subjects/{subject}")
        _call_registry(deployment, "DELETE", f"/subjects/{subject}?permanent=true")
        yield True


def churn_topics(deployment: Deployment) -> Rounds:
    """Create a topic, change it, write to it with a new transactional id beyond a quota, and delete it."""
    with deployment.admin() as admin:
        for settings in cycle([{"remote.storage.enable": "true"}, {"cleanup.policy": "compact"}, {}]):
            admin.delete_topics(name for name in admin.metadata().topics if name.startswith(TEMPORARY))
            topic = _new_name()
            admin.create_topics([topic], partitions=1, configs=settings).checked()
            admin.grow_topic(topic, 2)
            admin.change_configs(TOPIC, topic, {"segment.bytes": "4096"})
            producer = _producer(deployment, {"transactional.id": topic, "client.id": "throttled"})
            producer.init_transactions(TIMEOUT_S)
            producer.begin_transaction()
            for _ in range(2):  # The second batch closes a segment, which is then uploaded or compacted.
                _send(producer, [(topic, "key", os.urandom(3000))], partition=0)
            producer.commit_transaction(TIMEOUT_S)
            del producer
            yield _has_records(admin, topic)


def churn_groups(deployment: Deployment) -> Rounds:
    """Read in new classic and consumer groups, and leave them to expire."""
    for protocol in cycle(["classic", "consumer"]):
        settings = {"group.id": _new_name(), "group.protocol": protocol}
        with closing(_consumer(deployment, "events", settings)) as consumer:
            received = any(_receive(consumer) for _ in range(TIMEOUT_S))
        yield received


def churn_share_groups(deployment: Deployment) -> Rounds:
    """Read in a new share group.  Share groups do not expire, so the next round deletes it."""
    prefix = f"{TEMPORARY}share-"
    while True:
        with _client(deployment) as client:
            for groups in client.groups_by_broker().succeeded.values():
                client.delete_groups(group.name for group in groups if group.name.startswith(prefix))
            with ShareConsumer(client, prefix + uuid4().hex, ["jobs"], wait_ms=1000) as consumer:
                received = any(list(consumer.poll()) for _ in range(TIMEOUT_S))
        yield received


def churn_streams_groups(deployment: Deployment) -> Rounds:
    """Join a new streams group (KIP-1071), send some heartbeats, and vanish without leaving it."""
    topology = streams.topology(streams.part("0", "events", logs=(streams.internal("changelog"),)))
    with _client(deployment) as client:
        while True:
            member = {"group_id": _new_name(), "member_id": _new_name()}
            request = StreamsGroupHeartbeatRequest(
                **member,
                **dict.fromkeys(["active_tasks", "standby_tasks", "warmup_tasks"], ()),
                process_id=_new_name(),
                topology=topology,
                rebalance_timeout_ms=60_000,
            )
            for _ in range(4):
                response = client.coordinator(request.group_id).ask(request)
                check(response.error_code, "the heartbeat", response.error_message)
                request = StreamsGroupHeartbeatRequest(**member, member_epoch=response.member_epoch)
                yield bool(response.active_tasks)


def churn_users(deployment: Deployment) -> Rounds:
    """Create a user with an ACL, a quota and a token, send a request that is denied, and delete the user."""
    with deployment.admin() as admin:
        while True:
            for user in admin.list_users().keys() - {"app"}:
                admin.delete_acls([AclFilter(principal=f"User:{user}")])
                admin.alter_quotas((("user", user),), {"request_percentage": None})
                admin.delete_user(user, [MECHANISM])
            user = _new_name()
            admin.set_password(user, PASSWORD, [MECHANISM])
            admin.create_acls([acl("READ TOPIC events", principal=f"User:{user}")])
            admin.alter_quotas((("user", user),), {"request_percentage": 50})
            with _client(deployment, user) as client:
                client.create_token(lifetime_ms=60_000)
                assert not client.find_topics(["jobs"]).succeeded
            yield True


def churn_connections(deployment: Deployment) -> Rounds:
    """Open connections that log in, fail to log in, or end in the middle of the TLS handshake."""
    while True:
        with _client(deployment) as client:
            for node in client.nodes():
                client.node(node)
        with suppress(NotAuthenticated), _client(deployment, user=_new_name()) as client:
            client.nodes()
        for address in addresses(deployment.secure_servers):
            with socket.create_connection(address, TIMEOUT_S) as connection:
                connection.sendall(b"\x16\x03\x01")
        yield True


PAUSES_S: dict[Callable[[Deployment], Rounds], float] = {
    produce: 2,
    copy_in_transactions: 4,
    consume_committed: 3,
    work_on_jobs: 3,
    read_old_records: 15,
    feed_the_mirror: 4,
    use_the_registry: 10,
    churn_topics: 10,
    churn_groups: 10,
    churn_share_groups: 15,
    churn_streams_groups: 4,
    churn_users: 15,
    churn_connections: 8,
}
"""All workloads, each with the pause between two of its rounds."""


def _new_name() -> str:
    return TEMPORARY + uuid4().hex


def _client(deployment: Deployment, user: str = "app") -> Client:
    return Client(deployment.secure_servers, client_id=_new_name(), security=deployment.login(user))


def _librdkafka_settings(deployment: Deployment) -> dict:
    connection = {"bootstrap.servers": deployment.secure_servers, "client.id": _new_name()}
    return connection | deployment.login() | {"log_level": 0, "error_cb": lambda _: None}


def _producer(deployment: Deployment, settings: dict) -> Producer:
    defaults = {"enable.idempotence": True, "message.timeout.ms": TIMEOUT_S * 1000}
    return Producer(_librdkafka_settings(deployment) | defaults | settings)


def _consumer(deployment: Deployment, topic: str, settings: dict) -> Consumer:
    defaults = {"auto.offset.reset": "earliest", "fetch.wait.max.ms": 3000}
    consumer = Consumer(_librdkafka_settings(deployment) | defaults | settings)
    consumer.subscribe([topic])
    return consumer


def _send(producer: Producer, records: list[tuple], partition: int = -1) -> bool:
    """Write records, each given as (topic, key, value), and return whether all were acknowledged."""
    errors = []
    for topic, key, value in records:
        producer.produce(topic, value, key, partition, on_delivery=lambda error, _: errors.append(error))
    return producer.flush(TIMEOUT_S) == 0 and not any(errors)


def _receive(consumer: Consumer) -> list[bytes]:
    """Return the values that arrive within a second."""
    return [message.value() for message in consumer.consume(500, 1) if not message.error()]


def _has_records(client: Client, topic: str) -> bool:
    """Fetch from the start of each partition, and return whether any record arrived."""
    partitions = [TopicPartition(topic, partition.number) for partition in client.topic(topic).partitions]
    starts = client.list_offsets(dict.fromkeys(partitions, EARLIEST)).checked()
    fetcher = Fetcher(client, starts, restart=EARLIEST)
    return any(chunk.records for _ in partitions for chunk in fetcher.poll())


def _call_registry(deployment: Deployment, method: str, path: str, body: dict | None = None):
    with closing(HTTPConnection("127.0.0.1", deployment.registry_port, timeout=TIMEOUT_S)) as connection:
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        if response.status != 200:
            raise HTTPException(f"{method} {path}: {response.status} {response.read()!r}")
        return json.load(response)
