"""Clients that were written for Confluent's registry, unchanged, against the fixture `schema_registry`."""

import json
import subprocess
from random import Random

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    SchemaRegistryError,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.api.metric_pb2 import Metric, MetricDescriptor
from schema_registry import client as other_client
from schema_registry.serializers import AvroMessageSerializer, JsonMessageSerializer

from odradek.io.web.registry import decoding
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.decoding import Decoder, Undecodable
from odradek.io.web.registry.encoding import Encoder
from tests.compat.harness import CLIENTS, WORKERS, node, why_absent
from tests.support.peers import unavailable


def avro(name, **fields):
    declared = [{"name": field, "type": kind} for field, kind in fields.items()]
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": declared})


MONEY = {
    "AVRO": avro("Money", cents="int"),
    "JSON": json.dumps({"$id": "money.json", "type": "object", "properties": {"cents": {"type": "integer"}}}),
    "PROTOBUF": 'syntax = "proto3"; package shop; message Money { int32 cents = 1; }',
}
ORDER = {
    "AVRO": avro("Order", item="string", total="shop.Money"),
    "JSON": json.dumps({"title": "Order", "type": "object", "properties": {"total": {"$ref": "money.json"}}}),
    "PROTOBUF": 'syntax = "proto3"; package shop; import "m.proto"; message Order { string item=1; Money total=2; }',
}
NAMES = {"AVRO": "shop.Money", "JSON": "money.json", "PROTOBUF": "m.proto"}
VALUE = {"item": "café", "total": {"cents": 250}}
METRIC = {"type": "café", "labels": {"a": "b"}}
"""Metric is the second message of a file with imports, both built-in and others."""


@pytest.fixture
def confluent(schema_registry):
    """Makes clients, each with an empty cache."""
    return lambda: SchemaRegistryClient({"url": schema_registry.url, "max.retries": 0})


def serializer(kind, client, conf):
    if kind == "PROTOBUF":
        return ProtobufSerializer(Metric, client, conf)
    client.register_schema(f"money-{kind}", Schema(MONEY[kind], kind))
    schema = Schema(ORDER[kind], kind, [SchemaReference(NAMES[kind], f"money-{kind}", 1)])
    return AvroSerializer(client, schema, conf=conf) if kind == "AVRO" else JSONSerializer(schema, client, conf=conf)


def deserializer(kind, client):
    if kind == "PROTOBUF":
        return ProtobufDeserializer(Metric, schema_registry_client=client)
    return AvroDeserializer(client) if kind == "AVRO" else JSONDeserializer(None, schema_registry_client=client)


def sample(kind):
    return Metric(**METRIC) if kind == "PROTOBUF" else VALUE


@pytest.mark.parametrize("kind", NAMES)
def test_confluents_serializers_carry_a_value_through_the_broker(
    kind, confluent, kafka_broker, kafka_topic, schema_registry
):
    manual, servers = {"auto.register.schemas": False}, {"bootstrap.servers": kafka_broker.bootstrap_servers}
    confs = [{}, manual, manual | {"use.latest.version": True}, {"schema.id.serializer": header_schema_id_serializer}]
    with Producer(servers) as producer:
        for conf in confs:
            context = SerializationContext(kafka_topic, MessageField.VALUE, [])
            data = serializer(kind, confluent(), conf)(sample(kind), context)
            producer.produce(kafka_topic, data, headers=context.headers)
        assert producer.flush(30) == 0
    with Consumer(servers | {"group.id": kafka_topic, "fetch.wait.max.ms": 10}) as consumer:
        consumer.assign([TopicPartition(kafka_topic, 0, 0)])
        messages = consumer.consume(len(confs), 30)

    assert len(messages) == len(confs)
    assert confluent().get_versions(f"{kafka_topic}-value") == [1]
    read, decoder = deserializer(kind, confluent()), Decoder(RegistryClient(schema_registry.url))
    shown = {"@type": "google.api.Metric", **METRIC} if kind == "PROTOBUF" else VALUE
    for message in messages:
        headers = message.headers() or []
        assert read(message.value(), SerializationContext(kafka_topic, MessageField.VALUE, headers)) == sample(kind)
        decoded = decoder.decode(message.value(), [(name.encode(), value) for name, value in headers])
        assert decoded.value == shown


@pytest.mark.parametrize("kind", NAMES)
def test_a_damaged_record_is_decoded_or_explained(kind, confluent, schema_registry):
    whole = serializer(kind, confluent(), {})(sample(kind), SerializationContext(kind, MessageField.VALUE))
    chance, decoder, explained = Random(1), Decoder(RegistryClient(schema_registry.url)), 0
    for _ in range(500):
        at = chance.randrange(5, len(whole))
        try:
            json.dumps(
                decoder.decode(whole[:at] + chance.randbytes(chance.randrange(3)) + whole[at + 1 :]), allow_nan=False
            )
        except Undecodable:
            explained += 1
    assert 0 < explained < 500


@pytest.mark.parametrize("kind", NAMES)
def test_confluents_deserializers_read_what_we_encode(kind, confluent, schema_registry):
    context = SerializationContext(f"ours-{kind}", MessageField.VALUE)
    theirs = serializer(kind, confluent(), {})(sample(kind), context)
    value, message = (METRIC, "Metric") if kind == "PROTOBUF" else (VALUE, None)

    ours = Encoder(Decoder(RegistryClient(schema_registry.url))).encode(f"ours-{kind}-value", value, message)

    assert deserializer(kind, confluent())(ours, context) == sample(kind)
    assert ours == theirs or kind == "JSON"


def test_a_nested_protobuf_message_is_decoded(confluent, schema_registry):
    value = MetricDescriptor.MetricDescriptorMetadata(sample_period={"seconds": 3})
    data = ProtobufSerializer(type(value), confluent())(value, SerializationContext("nested", MessageField.KEY))
    assert Decoder(RegistryClient(schema_registry.url)).decode(data, key=True).value["sample_period"] == "3s"


def test_numbers_that_look_like_ids_cost_the_registry_few_requests(schema_registry, monkeypatch):
    monkeypatch.setattr(decoding, "MISS_S", 600)
    decoder, asked = Decoder(RegistryClient(schema_registry.url)), 0
    assert decoder.decode(b"plain text") is decoder.decode(bytes(8)) is decoder.decode(None) is None
    for number in range(10**6, 10**6 + 200):
        with pytest.raises(Undecodable) as raised:
            decoder.decode(number.to_bytes(5, "big"))
        asked += "not found" in str(raised.value)
    assert asked == decoding.MISSES_MAX


def test_confluents_client_administers_a_subject(confluent):
    client, subject, breaking = confluent(), "a/b é", Schema(avro("Money", cents="string"))
    first = client.register_schema(subject, Schema(MONEY["AVRO"]))
    assert subject in client.get_subjects()
    assert client.get_version(subject, 1).schema_id == first
    assert not client.test_compatibility(subject, breaking)
    with pytest.raises(SchemaRegistryError, match=r"Money\.cents") as raised:
        client.register_schema(subject, breaking)
    assert raised.value.http_status_code == 409
    client.set_compatibility(subject, "NONE")
    assert [client.get_compatibility(subject), client.get_compatibility()] == ["NONE", "BACKWARD"]
    assert client.register_schema(subject, breaking) > first
    assert client.update_mode(subject, "READWRITE") == client.get_mode(subject) == "READWRITE"
    assert client.delete_version(subject, 1) == 1
    assert client.delete_subject(subject) == [2]


@pytest.mark.parametrize("kind", ["AVRO", "JSON"])
def test_python_schema_registry_client_works(kind, schema_registry):
    client, fresh = (other_client.SchemaRegistryClient(schema_registry.url) for _ in range(2))
    codec = AvroMessageSerializer if kind == "AVRO" else JsonMessageSerializer
    schema, subject = other_client.schema.SchemaFactory.create_schema(MONEY[kind], kind), f"python-{kind}"

    data = codec(client).encode_record_with_schema(subject, schema, {"cents": 5})

    assert codec(fresh).decode_message(data) == {"cents": 5}
    assert fresh.check_version(subject, schema).version == fresh.get_schema(subject).version == 1
    assert client.test_compatibility(subject, schema)
    assert client.update_compatibility("FULL", subject)
    assert client.get_compatibility(subject) == "FULL"
    assert [client.delete_subject(subject), client.get_versions(subject)] == [[1], []]


def test_the_client_of_kafkajs_works(schema_registry):
    if reason := why_absent(CLIENTS["kafkajs"]):
        unavailable(reason)
    jobs = []
    for kind, name in NAMES.items():
        jobs.append({"subject": f"js-{kind}", "type": kind, "schema": MONEY[kind], "value": VALUE["total"]})
        jobs.append({"subject": f"js-order-{kind}", "type": kind, "schema": ORDER[kind], "value": VALUE})
        jobs[-1]["references"] = [{"name": name, "subject": f"js-{kind}", "version": 1}]
    breaking = jobs[0] | {"schema": avro("Money", cents="string")}
    command = [node(), WORKERS / "registry.mjs", schema_registry.url]

    output = subprocess.check_output(command, input=json.dumps([*jobs, breaking]).encode(), timeout=120)

    assert json.loads(output) == [*({"latest": True, "value": job["value"]} for job in jobs), {"status": 409}]
