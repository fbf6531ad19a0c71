"""Apicurio's Java serdes on the registry, alone and together with confluent-kafka's serializers."""

import json
import os
import subprocess
from base64 import b64decode, b64encode
from pathlib import Path
from uuid import uuid4

import pytest
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import MessageToDict, ParseDict
from google.rpc.error_details_pb2 import ErrorInfo

from odradek.io.testing import Broker
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.decoding import Decoder
from tests.io.web.registry.schema_kit import field, process, record
from tests.io.web.registry.team_kit import running_teams
from tests.support.jvm import compiled, java

REGISTER = {"auto-register": "true"}
STRATEGIES = "io.apicurio.registry.serde"
CONFLUENT_FRAMING = {"serde.send-indexes": "true", "serde.send-type-ref": "false"}

CURRENCY = {"type": "enum", "name": "Currency", "symbols": ["EUR", "CZK"]}
PRICE = record(field("cents", "long"), field("currency", CURRENCY), name="Price")
ORDER_VALUE = {"price": {"cents": 5, "currency": "CZK"}, "items": [{"cents": 2, "currency": "EUR"}]}
ERROR_VALUE = {"reason": "late", "metadata": {"by": "5"}}
ADDRESS = {
    "$id": "https://example.test/address.json",
    "type": "object",
    "properties": {"zip": {"$ref": "#/definitions/zip"}},
    "definitions": {"zip": {"type": "integer"}},
}
PERSON = {"$id": "https://example.test/person.json", "type": "object", "properties": {"home": {"$ref": ADDRESS["$id"]}}}


def order(namespace, *more_fields):
    items = field("items", {"type": "array", "items": "Price"})
    return record(field("price", PRICE), items, *more_fields, name="Order", namespace=namespace)


class SerdeFailed(Exception):
    """A serializer or a deserializer threw an exception."""


class Serdes:
    """The Java program `Serdes`. The names of settings lack the prefix `apicurio.registry.`."""

    def __init__(self, running, url):
        self._running = running
        self._login = {"url": f"{url}/apis/registry/v3", "auth.username": "app", "auth.password": "secret"}

    def write(self, kind, topic, value, schema=None, settings=REGISTER):
        """Return the record, as its `data` and `headers` in Base64."""
        return self._request(settings, format=kind, topic=topic, value=value, schema=schema)

    def read(self, kind, topic, written, settings=()):
        if isinstance(written, bytes):
            written = {"data": b64encode(written).decode(), "headers": {}}
        return self._request(settings, format=kind, topic=topic, **written)["value"]

    def _request(self, settings, **request):
        settings = self._login | {"retry-count": "0"} | dict(settings)
        request["config"] = {f"apicurio.registry.{name}": value for name, value in settings.items()}
        print(json.dumps(request), file=self._running.stdin, flush=True)
        response = json.loads(self._running.stdout.readline())
        if "error" in response:
            raise SerdeFailed(response["error"])
        return response


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    """A registry that requires a login."""
    users = tmp_path_factory.mktemp("apicurio") / "users"
    users.write_text("app:secret\n")
    with Broker() as broker, process("-b", broker.bootstrap_servers, f"--users={users}") as (url, _):
        yield url


@pytest.fixture(scope="module")
def serdes(url, tmp_path_factory):
    resources = tmp_path_factory.mktemp("resources")
    (resources / "address.json").write_text(json.dumps(ADDRESS))
    class_path = os.pathsep.join((compiled(Path(__file__).with_name("Serdes.java"), using="apicurio"), str(resources)))
    command = java(class_path, "Serdes")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as running:
        try:
            yield Serdes(running, url)
        finally:
            running.kill()


@pytest.fixture
def confluent(url):
    with SchemaRegistryClient({"url": url, "basic.auth.user.info": "app:secret"}) as client:
        yield client


@pytest.fixture
def topic():
    """A new name, which is also valid as an Avro namespace."""
    return f"t{uuid4().hex}"


def context(topic):
    return SerializationContext(topic, MessageField.VALUE)


@pytest.mark.parametrize(
    "settings",
    [
        {},
        {"use-id": "globalId"},
        {"use-id": "globalId", "dereference-schema": "true"},
        {"id-handler": f"{STRATEGIES}.Legacy8ByteIdHandler"},
        {"headers.enabled": "true"},
        {"canonicalize": "true"},
        {"auto-register.if-exists": "CREATE_VERSION"},
        {"artifact.group-id": "shop", "artifact.version": "1"},
    ],
    ids=",".join,
)
def test_avro_with_references_is_registered_found_and_read(serdes, topic, settings):
    written = serdes.write("AVRO", topic, ORDER_VALUE, order(topic), REGISTER | settings)

    assert serdes.read("AVRO", topic, written, settings) == ORDER_VALUE
    for lookup in (REGISTER, {}, {"find-latest": "true"}):
        assert serdes.write("AVRO", topic, ORDER_VALUE, order(topic), lookup | settings) == written


@pytest.mark.parametrize(
    ("strategy", "subject"),
    [
        ("strategy.TopicIdStrategy", "{topic}-value"),
        ("strategy.SimpleTopicIdStrategy", "{topic}"),
        ("avro.strategy.RecordIdStrategy", "{topic}:Order"),
        ("avro.strategy.QualifiedRecordIdStrategy", "{topic}.Order"),
        ("avro.strategy.TopicRecordIdStrategy", "{topic}:{topic}-Order"),
    ],
)
def test_confluents_client_reads_avro_of_each_strategy(serdes, confluent, topic, strategy, subject):
    settings = {"artifact-resolver-strategy": f"{STRATEGIES}.{strategy}"}
    written = serdes.write("AVRO", topic, ORDER_VALUE, order(topic), REGISTER | settings)
    data = b64decode(written["data"])

    assert serdes.write("AVRO", topic, ORDER_VALUE, order(topic), settings) == written
    assert confluent.get_latest_version(subject.format(topic=topic)).schema_id == int.from_bytes(data[1:5])
    assert AvroDeserializer(confluent)(data, context(topic)) == ORDER_VALUE


def test_avro_of_confluents_client_is_read_and_found(serdes, confluent, topic):
    data = AvroSerializer(confluent, json.dumps(order(topic)))(ORDER_VALUE, context(topic))

    assert serdes.read("AVRO", topic, data) == ORDER_VALUE
    for lookup in ({"dereference-schema": "true"}, {"find-latest": "true"}):
        assert b64decode(serdes.write("AVRO", topic, ORDER_VALUE, order(topic), lookup)["data"]) == data


@pytest.mark.parametrize(
    ("message_class", "value"),
    [
        ("com.google.rpc.ErrorInfo", ERROR_VALUE),
        ("com.google.type.Interval", {"startTime": "2020-01-01T00:00:00Z"}),
        ("com.google.geo.type.Viewport", {"low": {"latitude": 50.5}}),
    ],
    ids=["map", "well-known type", "reference"],
)
def test_protobuf_is_registered_found_and_read(serdes, topic, message_class, value):
    written = serdes.write("PROTOBUF", topic, value, message_class)

    assert serdes.read("PROTOBUF", topic, written) == value
    for lookup in (REGISTER, {}, {"canonicalize": "true"}, {"find-latest": "true"}):
        assert serdes.write("PROTOBUF", topic, value, message_class, lookup) == written


@pytest.mark.parametrize("settings", [{}, {"serde.send-indexes": "true"}], ids=",".join)
def test_odradeks_commands_decode_apicurios_protobuf(serdes, url, topic, settings):
    written = serdes.write("PROTOBUF", topic, {"locale": "cs"}, "com.google.rpc.LocalizedMessage", REGISTER | settings)

    decoded = Decoder(RegistryClient(url.replace("//", "//app:secret@"))).decode(b64decode(written["data"]))

    assert decoded.value.items() >= {"locale": "cs", "message": ""}.items()


def test_protobuf_crosses_the_apis_with_confluents_framing(serdes, confluent, topic):
    written = serdes.write("PROTOBUF", topic, ERROR_VALUE, "com.google.rpc.ErrorInfo", REGISTER | CONFLUENT_FRAMING)
    read = ProtobufDeserializer(ErrorInfo, {}, confluent)(b64decode(written["data"]), context(topic))
    assert MessageToDict(read) == ERROR_VALUE

    data = ProtobufSerializer(ErrorInfo, confluent)(ParseDict(ERROR_VALUE, ErrorInfo()), context(topic))
    settings = {"serde.read-indexes": "true", "serde.read-type-ref": "false"}
    settings["deserializer.value.return-class"] = "com.google.rpc.ErrorInfo"
    assert serdes.read("PROTOBUF", topic, data, settings) == ERROR_VALUE


def test_a_json_schema_is_registered_from_its_location(serdes, confluent, topic):
    written = serdes.write("JSON", topic, {"zip": 1}, settings=REGISTER | {"artifact.schema.location": "address.json"})

    assert serdes.read("JSON", topic, written) == {"zip": 1}
    assert JSONDeserializer(None, None, confluent)(b64decode(written["data"]), context(topic)) == {"zip": 1}


@pytest.mark.parametrize("settings", [{}, {"use-id": "globalId", "dereference-schema": "true"}], ids=",".join)
def test_json_is_validated_by_the_references_that_confluents_client_registered(serdes, confluent, topic, settings):
    confluent.register_schema(f"{topic}-address", Schema(json.dumps(ADDRESS), "JSON"))
    person = Schema(json.dumps(PERSON), "JSON", [SchemaReference(ADDRESS["$id"], f"{topic}-address", 1)])
    data = JSONSerializer(person, confluent)({"home": {"zip": 1}}, context(topic))

    assert serdes.read("JSON", topic, data, settings) == {"home": {"zip": 1}}
    assert b64decode(serdes.write("JSON", topic, {"home": {"zip": 1}}, settings=settings)["data"])[:5] == data[:5]
    with pytest.raises(SerdeFailed, match="integer expected"):
        serdes.write("JSON", topic, {"home": {"zip": "one"}}, settings=settings)


def test_an_incompatible_schema_fails_with_the_reason(serdes, topic):
    serdes.write("AVRO", topic, ORDER_VALUE, order(topic))

    with pytest.raises(SerdeFailed, match=r"RuleViolationException.*Order\.note"):
        serdes.write("AVRO", topic, ORDER_VALUE | {"note": "x"}, order(topic, field("note", "string")))


def test_a_wrong_password_registers_nothing(serdes, confluent, topic):
    with pytest.raises(SerdeFailed, match="password is wrong"):
        serdes.write("AVRO", topic, ORDER_VALUE, order(topic), REGISTER | {"auth.password": "wrong"})

    assert f"{topic}-value" not in confluent.get_subjects()


def test_the_serdes_log_in_as_users_of_the_cluster(serdes):
    """The serializer registers each nested type as a shared subject, under the namespace that `shop` owns."""

    def login(user):
        return {"url": f"{registry.url}/apis/registry/v3", "auth.username": user, "auth.password": f"{user}-secret"}

    with running_teams() as teams, teams.registry() as registry:
        written = serdes.write("AVRO", "shop.orders", ORDER_VALUE, order("com.shop"), REGISTER | login("shop"))

        assert serdes.read("AVRO", "shop.orders", written, login("reader")) == ORDER_VALUE
        with pytest.raises(SerdeFailed, match="denied access"):
            serdes.read("AVRO", "shop.orders", written, login("pay"))
