"""A write to a topic follows its producers: their partitions, their keys' schema ids, and their subjects."""

import json
from zlib import crc32

import pytest
from confluent_kafka import Producer

from odradek.core.errors import ErrorCode
from odradek.io.client.admin.topics import grow_topic
from odradek.io.client.errors import ServerError
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.producer import Producer as OwnProducer
from odradek.io.tools.writing import sample
from odradek.io.tools.writing.partitioners import HASHES
from odradek.io.web.registry.client import RegistryClient
from tests.io.web.console.console_scene import WAIT_S, record, topic
from tests.io.web.registry import schema_kit as kit

KEYS = [b"customer-%d" % number for number in range(24)]
LIBRDKAFKA = {"murmur2": "murmur2_random", "crc32": "consistent_random", "fnv1a": "fnv1a_random"}
KEY_SCHEMA = kit.record(kit.field("id", "long"))


@pytest.fixture
def table(scene):
    """The scene with a compacted topic of six partitions."""
    scene.topic += "c"
    topic(scene.client, scene.topic, partitions=6, cleanup_policy="compact")
    return scene


def place(scene, placed, value=b"{}"):
    producer = OwnProducer(scene.client, told=lambda delivery: None)
    for key, partition in placed:
        producer.partition_count(scene.topic, partition + 1)
        producer.put(scene.topic, partition, record(value, key))
    producer.flush()


def erase(scene, keys, *options):
    return scene.odradek("produce", scene.topic, "-K|", "-Z", *options, stdin=b"".join(key + b"|\n" for key in keys))


def partition_of(scene, key, *options):
    return int(scene.odradek.ok("produce", scene.topic, "-k", key, "-o", "%p", *options, stdin=b"{}").out)


def remaining(scene):
    return [key.encode() for (key,) in scene.rows("select _key from latest('TOPIC') order by 1")]


@pytest.mark.parametrize("hash_name", HASHES)
def test_tombstones_meet_the_keys_of_each_library_also_beyond_the_sample(table, at_broker, monkeypatch, hash_name):
    monkeypatch.setattr(sample, "RECORDS", len(KEYS) // 2)
    producer = Producer({"bootstrap.servers": at_broker.bootstrap_servers, "partitioner": LIBRDKAFKA[hash_name]})
    for key in KEYS:
        producer.produce(table.topic, b"{}", key)
    assert producer.flush(WAIT_S) == 0

    result = erase(table, KEYS[1:])

    assert (result.code, result.err, remaining(table)) == (0, "", KEYS[:1])


def test_an_empty_topic_takes_murmur2_unless_a_hash_is_named(table):
    assert partition_of(table, "ann") == HASHES["murmur2"](b"ann") % 6
    assert partition_of(table, "bob", "--partitioner", "crc32") == crc32(b"bob") % 6


def test_a_writer_who_may_not_read_takes_murmur2(table, monkeypatch):
    place(table, [(key, 5) for key in KEYS])
    denial = ServerError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "fetch")
    monkeypatch.setattr(Fetcher, "poll_each", lambda fetcher: dict.fromkeys(fetcher.positions, denial))

    assert partition_of(table, "unknown") == HASHES["murmur2"](b"unknown") % 6


def test_without_a_fitting_hash_only_an_unknown_key_of_a_compacted_topic_is_refused(table, scene, name):
    place(table, [(key, 5) for key in KEYS])

    refused = erase(table, [KEYS[0], b"unknown", KEYS[1]])

    assert (refused.code, "--partitioner" in refused.err, remaining(table)) == (1, True, sorted(KEYS[1:]))
    assert partition_of(table, "new", "-p", 2) == 2
    assert partition_of(table, "newer", "--partitioner", "crc32") == crc32(b"newer") % 6
    table.topic = f"{name}-events"
    topic(table.client, table.topic, partitions=6)
    place(table, [(key, 5) for key in KEYS])
    assert partition_of(table, "unknown") == HASHES["murmur2"](b"unknown") % 6


def test_a_grown_topic_keeps_its_hash_and_refuses_only_a_tombstone_that_may_miss(table, monkeypatch):
    place(table, [(key, crc32(key) % 6) for key in KEYS])
    assert grow_topic(table.client, table.topic, 7) is None
    place(table, [(key, 6) for key in (b"late-%d" % n for n in range(20)) if crc32(key) % 7 == 6])

    assert partition_of(table, "new") == crc32(b"new") % 7
    assert erase(table, [KEYS[0], b"absent"]).code == 0
    assert KEYS[0] not in remaining(table)
    monkeypatch.setattr(sample, "RECORDS", 14)
    assert erase(table, KEYS[1:]).code == 1


def test_a_stray_tombstone_hides_no_value_and_misleads_no_other(table):
    place(table, [(b"ann", 1), (b"ann", 2)])
    place(table, [(b"ann", 3)], value=None)
    assert remaining(table) == [b"ann", b"ann"]

    first = erase(table, [b"ann"])
    assert (first.code, "still has a value in partition" in first.err) == (1, True)
    assert (erase(table, [b"ann"]).err, remaining(table)) == ("", [])


def test_a_replay_follows_the_hash_of_its_target(table, name):
    place(table, [(key, crc32(key) % 6) for key in KEYS[:12]])
    table.odradek.ok("produce", name, "-K|", stdin=b"".join(key + b"|{}\n" for key in KEYS[12:]))

    table.odradek.ok("topic", "replay", name, "--to", table.topic, "--execute")

    assert sorted(table.rows("select _key, _partition from TOPIC")) == sorted((k.decode(), crc32(k) % 6) for k in KEYS)


def test_a_key_keeps_the_schema_id_that_it_has_in_the_topic(table):
    old = table.register(KEY_SCHEMA, subject=f"{table.topic}-key")
    new = table.register(KEY_SCHEMA | {"doc": "A person."}, subject=f"{table.topic}-key")
    encode = ("--encode", "--value-schema", "none")
    stored = [old + b"\x02", old + b"\x04", new + b"\x06"]
    place(table, [(key, HASHES["murmur2"](key) % 6) for key in stored])
    place(table, [(new + b"\x02", HASHES["murmur2"](stored[0]) % 6)], value=None)
    assert len(remaining(table)) == 3
    assert "--encode" in erase(table, [b'{"id": 1}']).err

    assert erase(table, [b'{"id": 1}', b'{"id": 3}'], *encode).code == 0

    assert [json.loads(key) for key in remaining(table)] == [{"id": 2}]


def test_a_key_is_refused_if_only_older_records_could_show_its_schema_id(table, monkeypatch):
    monkeypatch.setattr(sample, "RECORDS", 1)
    old = table.register(KEY_SCHEMA, subject=f"{table.topic}-key")
    new = table.register(KEY_SCHEMA | {"doc": "A person."}, subject=f"{table.topic}-key")
    options = ("--encode", "--value-schema", "none", "-p", 0)
    place(table, [(old + bytes([2 * number]), 0) for number in range(4)])
    assert (erase(table, [b'{"id": 1}'], *options).code, len(remaining(table))) == (0, 3)
    place(table, [(new + b"\x20", 0)])

    assert "--key-schema" in erase(table, [b'{"id": 2}'], *options).err
    assert erase(table, [b'{"id": 2}'], *options, "--key-schema", int.from_bytes(old)).code == 0
    assert len(remaining(table)) == 3


def test_a_key_in_json_keeps_the_spelling_of_its_producer(table):
    prefix = table.register({"type": "object"}, "JSON", subject=f"{table.topic}-key")
    place(table, [(prefix + b'{"b": 1, "a": 2}', 0)])

    assert erase(table, [b'{"a":2,"b":1}'], "--encode", "--value-schema", "none").code == 0
    assert remaining(table) == []


def test_a_value_takes_the_one_subject_of_the_topic_that_it_fits(scene):
    opened, closed = (
        scene.register(kit.record(kit.field(name), name=name), subject=f"{scene.topic}-{name}") for name in "ab"
    )
    assert "not found" in scene.odradek("produce", scene.topic, "--encode", stdin=b'{"a": 1}').err
    scene.write(opened + b"\x02", closed + b"\x02")

    result = scene.odradek("produce", scene.topic, "--encode", "-o", "%v{hex} ", stdin=b'{"b": 2}\n{"a": 2}\n{"c": 2}')

    assert (result.code, result.out.split()) == (1, [closed.hex() + "04", opened.hex() + "04"])


@pytest.mark.parametrize(
    ("rule", "is_refused"),
    [({"mode": "WRITEREAD"}, True), ({"mode": "WRITE", "disabled": True}, False), ({"mode": "READ"}, False)],
)
def test_a_rule_for_writing_refuses_values_but_not_tombstones(scene, rule, is_refused):
    rules = {"domainRules": [{"name": "hide", "kind": "TRANSFORM", "type": "ENCRYPT", **rule}]}
    body = {"schema": '"string"', "ruleSet": rules}
    RegistryClient(scene.registry).ask(dict, "POST", f"/subjects/{scene.topic}-value/versions", body)

    result = scene.odradek("produce", scene.topic, "--encode", "-K|", "-Z", stdin=b"ann|\nbob|secret\n")

    assert (result.code, "hide (ENCRYPT)" in result.err) == (int(is_refused), is_refused)
    assert scene.rows("select count(*) from TOPIC") == [(2 - is_refused,)]
