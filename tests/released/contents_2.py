"""This module stores and reads back what format 2 added: a compacted topic, transactions, ACLs, a user, a quota,
schemas and a backup.

It uses one client library, the command line and the routes of the schema registry.
Invariant: as in `contents.py`, the same data give the same values, whichever release stored them.
"""

import json
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Producer, TopicPartition
from confluent_kafka import admin as kafka

from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from tests.released import contents
from tests.released.contents import ANSWER_S, Found, messages, reader
from tests.support.waiting import wait_until

CONFIG = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "log.cleaner.backoff.ms": "200",
}
COMPACTED = {
    "cleanup.policy": "compact",
    "segment.bytes": "4096",
    "min.cleanable.dirty.ratio": "0.01",
    "delete.retention.ms": str(2**50),
}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
NOTE = {"name": "note", "type": "string", "default": ""}
SCHEMAS = (
    ("orders-value", "AVRO", json.dumps(ORDER)),
    ("orders-value", "AVRO", json.dumps({**ORDER, "fields": [*ORDER["fields"], NOTE]})),
    ("users-value", "JSON", '{"type":"object","properties":{"name":{"type":"string"}}}'),
    ("pings-value", "PROTOBUF", 'syntax = "proto3";\nmessage Ping { int64 at = 1; }\n'),
)
BACKED_UP = ("orders", "payments")
COMMITTED, UNCOMMITTED = "read_committed", "read_uncommitted"


def fill(servers: str, replicas: int) -> None:
    """Store something of every kind.  The nodes need `CONFIG`."""
    contents.fill(servers, replicas)
    admin = kafka.AdminClient({"bootstrap.servers": servers})
    topics = [
        kafka.NewTopic("balances", 1, replicas, config=COMPACTED),
        kafka.NewTopic("payments", 1, replicas, config={"retention.ms": "-1"}),
    ]
    for future in admin.create_topics(topics).values():
        future.result(ANSWER_S)
    compact(servers)
    pay(servers)
    resource = kafka.ResourceType.TOPIC, "orders", kafka.ResourcePatternType.PREFIXED
    acl = kafka.AclBinding(*resource, "User:reader", "*", kafka.AclOperation.READ, kafka.AclPermissionType.ALLOW)
    admin.create_acls([acl])[acl].result(ANSWER_S)
    credential = kafka.ScramCredentialInfo(kafka.ScramMechanism.SCRAM_SHA_512, 4096)
    user = kafka.UserScramCredentialUpsertion("reader", credential, b"sample-password")
    admin.alter_user_scram_credentials([user])["reader"].result(ANSWER_S)
    command(servers, "quota", "set", "--user", "reader", "consumer_byte_rate=1048576")
    with registry(servers) as call:
        for subject, kind, schema in SCHEMAS:
            call(f"/subjects/{subject}/versions", {"schema": schema, "schemaType": kind})


def compact(servers: str) -> None:
    """Many values of 40 keys, some of them removed at the end; returns when a pass has thinned them."""
    producer = Producer({"bootstrap.servers": servers, "batch.size": 500, "enable.idempotence": True})
    for number in range(1000):
        value = None if number >= 960 and number % 8 == 0 else f"balance {number}".encode()
        producer.produce("balances", key=f"k{number % 40}".encode(), value=value)
    assert producer.flush(ANSWER_S) == 0
    wait_until(lambda: len(records(servers, "balances")) <= 500, "the compaction of the topic", 0.2)


def pay(servers: str) -> None:
    """Six transactions with offsets, of which every second one is aborted."""
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "payer"})
    producer.init_transactions(ANSWER_S)
    member = reader(servers, "payers")
    for turn in range(6):
        producer.begin_transaction()
        for number in range(10):
            producer.produce("payments", value=f"payment {turn}.{number}".encode())
        offsets = [TopicPartition("orders", 0, 10 + turn)]
        producer.send_offsets_to_transaction(offsets, member.consumer_group_metadata(), ANSWER_S)
        assert producer.flush(ANSWER_S) == 0
        (producer.abort_transaction if turn % 2 else producer.commit_transaction)(ANSWER_S)
    member.close()


def found(servers: str) -> Found:
    """All that is there.  Of the compacted topic only the last record of each key counts."""
    result = contents.found(servers)
    del result["topics"]["balances"], result["topics"]["_schemas"]
    last = {key: (offset, value) for offset, key, value in records(servers, "balances")}
    result["balances"] = digest(sorted(last.items()))
    result["payments"] = {level: digest(records(servers, "payments", level)) for level in (COMMITTED, UNCOMMITTED)}
    result["groups"]["payers"] = contents.committed(servers, "payers")[0][0]
    admin = kafka.AdminClient({"bootstrap.servers": servers})
    resources = kafka.ResourceType.ANY, None, kafka.ResourcePatternType.ANY
    every = kafka.AclBindingFilter(*resources, None, None, kafka.AclOperation.ANY, kafka.AclPermissionType.ANY)
    result["acls"] = sorted(
        f"{acl.principal} {acl.operation.name} {acl.resource_pattern_type.name} {acl.name}"
        for acl in admin.describe_acls(every).result(ANSWER_S)
    )
    result["users"] = {
        name: [credential.mechanism.name for credential in user.scram_credential_infos]
        for name, user in admin.describe_user_scram_credentials().result(ANSWER_S).items()
    }
    result["quota"] = "1048576" in command(servers, "quota", "list")
    with registry(servers) as call:
        paths = {subject: f"/subjects/{subject}/versions" for subject in call("/subjects")}
        result["schemas"] = {name: [call(f"{path}/{n}")["id"] for n in call(path)] for name, path in paths.items()}
    return result


def back_up(servers: str, home: Path) -> None:
    command(servers, "backup", str(home), *(f"--topic={topic}" for topic in BACKED_UP))


def restored(servers: str, backup: Path) -> Found:
    """Restore a backup into an empty broker; returns the keys and values that it has then."""
    command(servers, "restore", str(backup), "-c", "retention.ms=-1")
    return {topic: digest([record[1:] for record in records(servers, topic)]) for topic in BACKED_UP}


def records(servers: str, topic: str, level: str = COMMITTED) -> list[tuple[int, bytes, bytes]]:
    """Offset, key and value of each record of the first partition."""
    consumer = reader(servers, "reader", {"isolation.level": level})
    consumer.list_topics(topic, ANSWER_S)  # Without a known leader, librdkafka delays ListOffsets by 500 ms.
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    read = [(message.offset(), message.key(), message.value()) for message in messages(consumer)]
    consumer.close()
    return read


def digest(values: list[Any]) -> list[Any]:
    return [len(values), sha256(repr(values).encode()).hexdigest()]


def command(servers: str, *words: str) -> str:
    """The output of `odradek WORDS`."""
    called = [sys.executable, "-P", "-m", "odradek.io.main", *words, "-b", servers]
    return subprocess.run(called, check=True, stdout=subprocess.PIPE, text=True, timeout=4 * ANSWER_S).stdout


@contextmanager
def registry(servers: str) -> Iterator[Callable[..., Any]]:
    """A registry on these brokers, as a function that takes a path and, for a POST, a body."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with SchemaRegistry(lambda: Client(servers)) as running:

        def call(path: str, body: object = None) -> Any:
            data = None if body is None else json.dumps(body).encode()
            request = urllib.request.Request(running.url + path, data, {"Content-Type": "application/json"})
            with opener.open(request, timeout=ANSWER_S) as response:
                return json.load(response)

        yield call
