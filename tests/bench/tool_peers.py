"""The programs with confluent-kafka that a user would write in place of `produce --encode` and `consume --decode`.

`tools.py` runs them. They print a topic as JSON lines, or write a file of JSON lines to it.
"""

import argparse
import io
import json
import sys
from collections.abc import Callable
from typing import Any

import fastavro
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import MessageToDict, ParseDict

from odradek.io.web.registry.formats.parsing import parse


def avro_record(name: str, **fields: object) -> dict[str, object]:
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def json_object(**members: object) -> dict[str, object]:
    schemas = {name: {"type": kind} if isinstance(kind, str) else kind for name, kind in members.items()}
    return {"type": "object", "properties": schemas, "required": list(members)}


COMMON = {"customer": "string", "note": "string", "paid": "boolean"}
AVRO_ITEMS = {"type": "array", "items": avro_record("Item", sku="string", n="int")}
JSON_ITEMS = {"type": "array", "items": json_object(sku="string", n="integer")}
SCHEMAS = {
    "AVRO": json.dumps(avro_record("Order", id="long", total="double", items=AVRO_ITEMS, **COMMON)),
    "PROTOBUF": """syntax = "proto3";
        message Order {
          int64 id = 1; string customer = 2; double total = 3; string note = 4; bool paid = 5; repeated Item items = 6;
        }
        message Item { string sku = 1; int32 n = 2; }""",
    "JSON": json.dumps({"title": "Order", **json_object(id="integer", total="number", items=JSON_ITEMS, **COMMON)}),
}


def order_class() -> Any:
    """The class that protoc would generate."""
    return parse("PROTOBUF", SCHEMAS["PROTOBUF"], ()).message_class([0])


def serializer(kind: str, registry: SchemaRegistryClient, context: SerializationContext) -> Callable[[Any], bytes]:
    if kind == "JSON":
        serialize = JSONSerializer(SCHEMAS[kind], registry)
        return lambda value: serialize(value, context)
    prefix = registry.get_latest_version(f"{context.topic}-value").schema_id.to_bytes(5)
    if kind == "PROTOBUF":
        order = order_class()
        return lambda value: prefix + b"\0" + ParseDict(value, order()).SerializeToString()
    schema = fastavro.parse_schema(json.loads(SCHEMAS[kind]))

    def avro(value: Any) -> bytes:
        data = io.BytesIO()
        fastavro.schemaless_writer(data, schema, value, strict=True)
        return prefix + data.getvalue()

    return avro


def deserializer(kind: str, registry: SchemaRegistryClient, context: SerializationContext) -> Callable[[bytes], Any]:
    if kind == "PROTOBUF":
        parse_message = ProtobufDeserializer(order_class(), {}, registry)
        return lambda data: MessageToDict(parse_message(data, context))
    read = AvroDeserializer(registry) if kind == "AVRO" else JSONDeserializer(None, schema_registry_client=registry)
    return lambda data: read(data, context)


def write(servers: str, topic: str, path: str, serialize: Callable[[Any], bytes]) -> None:
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "queue.buffering.max.messages": 0})
    with open(path, "rb") as lines:
        for line in lines:
            producer.produce(topic, serialize(json.loads(line)))
    assert producer.flush(120) == 0


def read(servers: str, topic: str, deserialize: Callable[[bytes], Any]) -> None:
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "unused", "enable.auto.commit": False})
    left = consumer.get_watermark_offsets(TopicPartition(topic, 0), 60)[1]
    consumer.assign([TopicPartition(topic, 0, 0)])
    while left:
        records = consumer.consume(min(left, 1000), 60)
        assert records
        sys.stdout.writelines(json.dumps(deserialize(record.value())) + "\n" for record in records)
        left -= len(records)
    consumer.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("kind", "servers", "registry", "topic", "--write"):
        parser.add_argument(name)
    chosen = parser.parse_args()
    registry = SchemaRegistryClient({"url": chosen.registry})
    context = SerializationContext(chosen.topic, MessageField.VALUE)
    if chosen.write:
        write(chosen.servers, chosen.topic, chosen.write, serializer(chosen.kind, registry, context))
    else:
        read(chosen.servers, chosen.topic, deserializer(chosen.kind, registry, context))


if __name__ == "__main__":
    main()
