"""Topics that validate schema ids, with real producers, and a real registry that stores its data on the same broker.

The registry has HTTPS and a login. The first of the broker's two registry URLs is a port on which nothing listens.
"""

import json
import ssl
from contextlib import ExitStack
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest
import trio
from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka import schema_registry as confluent
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from kafka import KafkaProducer
from kafka.errors import InvalidRecordError

from odradek.core.features.schema_validation.registry import RegistryFailure, SchemaQuery, SubjectRule
from odradek.io.broker.schema_lookups import RegistryInstance
from odradek.io.client import Client, TopicPartition
from odradek.io.client.fetcher import Fetcher
from odradek.io.main import main
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker, held_port
from odradek.io.web.site import Site, bound
from odradek.io.web.users import Users
from tests.support.pki import Authority
from tests.support.validating import framed
from tests.support.waiting import wait_until

WAIT_S = 60
NUMBERS = count()
VALIDATES = {"confluent.value.schema.validation": "true"}
SMALL = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("registry"))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(authority.issue("web"))
    with ExitStack() as stack:
        site = Site(stack.enter_context(bound("127.0.0.1:0")), tls, Users({"app": "p@ss"}))
        dead_port = stack.enter_context(held_port()).getsockname()[1]
        config = {
            "confluent.schema.registry.url": f"http://127.0.0.1:{dead_port},{site.url}",
            "confluent.basic.auth.user.info": "app:p@ss",
            "confluent.ssl.truststore.location": authority.file,
        }
        address = stack.enter_context(Broker(config=SMALL | config)).bootstrap_servers
        url = stack.enter_context(SchemaRegistry(partial(Client, address), site)).url
        settings = {"url": url, "basic.auth.user.info": "app:p@ss", "ssl.ca.location": authority.file}
        registry = stack.enter_context(confluent.SchemaRegistryClient(settings))
        yield SimpleNamespace(address=address, client=stack.enter_context(Client(address)), registry=registry)


def new_topic(client, settings=None):
    name = f"orders{next(NUMBERS)}"
    client.create_topics([name], partitions=1, configs=VALIDATES | (settings or {})).checked()
    return name


def new_schema():
    return json.dumps({"type": "record", "name": f"Order{next(NUMBERS)}", "namespace": "shop", "fields": []})


def registered(registry, subject):
    """A value with the id of a new schema of this subject."""
    return framed(registry.register_schema(subject, confluent.Schema(new_schema())))


def serialized(registry, topic, settings):
    """The value and the headers that Confluent's serializer makes for a new schema."""
    context = SerializationContext(topic, MessageField.VALUE, [])
    return AvroSerializer(registry, new_schema(), conf=settings)({}, context), context.headers


def error_of(producer, topic, value, headers=None):
    errors = []
    producer.list_topics(topic, WAIT_S)
    producer.produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT_S) == 0
    return errors[0] and errors[0].code()


def values_in(client, topic):
    fetcher, values = Fetcher(client, {TopicPartition(topic, 0): 0}, wait_ms=0), []
    while not fetcher.at_end():
        values += [record.value for chunk in fetcher.poll() for record in chunk.records]
    return values


@pytest.fixture(scope="module")
def producer(servers):
    return Producer({"bootstrap.servers": servers.address, "compression.type": "zstd", "log_level": 0})


STRATEGIES = {
    "TopicNameStrategy": confluent.topic_subject_name_strategy,
    "RecordNameStrategy": confluent.record_subject_name_strategy,
    "TopicRecordNameStrategy": confluent.topic_record_subject_name_strategy,
}


@pytest.mark.parametrize("framing", [confluent.prefix_schema_id_serializer, confluent.header_schema_id_serializer])
@pytest.mark.parametrize("strategy", STRATEGIES)
def test_only_a_serializer_with_the_strategy_of_the_topic_can_write(servers, producer, strategy, framing):
    java_class = f"io.confluent.kafka.serializers.subject.{strategy}"
    topic = new_topic(servers.client, {"confluent.value.subject.name.strategy": java_class})

    for name, function in STRATEGIES.items():
        record = serialized(
            servers.registry, topic, {"subject.name.strategy": function, "schema.id.serializer": framing}
        )
        assert error_of(producer, topic, *record) == (None if name == strategy else KafkaError.INVALID_RECORD)


def test_an_instance_that_cannot_read_its_topic_gives_a_broker_no_verdict():
    with Broker(config=SMALL) as broker:
        connect = partial(Client, broker.bootstrap_servers)
        with SchemaRegistry(connect, follower=True) as follower:
            look_up = RegistryInstance(follower.url, {}).look_up
            query = SchemaQuery(SubjectRule("t", "value", "TopicNameStrategy", ""), 1)
            assert "not registered" in trio.run(look_up, query)
            broker.pause()

            with pytest.raises(RegistryFailure):
                trio.run(look_up, query)
            broker.resume()


def test_an_id_counts_only_in_the_context_of_the_topic(servers, producer):
    inside = new_topic(servers.client, {"confluent.schema.validation.context.name": "staging"})
    outside = new_topic(servers.client)

    errors = [error_of(producer, t, registered(servers.registry, f":.staging:{t}-value")) for t in (inside, outside)]

    assert errors == [None, KafkaError.INVALID_RECORD]


def test_a_deleted_schema_is_rejected_with_the_reason(servers):
    topic = new_topic(servers.client)
    value = registered(servers.registry, f"{topic}-value")
    servers.registry.delete_subject(f"{topic}-value")
    python_producer = KafkaProducer(bootstrap_servers=servers.address, compression_type="gzip")

    with pytest.raises(InvalidRecordError, match=f"not registered under the subject {topic}-value"):
        python_producer.send(topic, value).get(WAIT_S)
    python_producer.close()


def test_a_transaction_with_an_invalid_record_must_be_aborted_and_a_valid_one_commits(servers):
    topic = new_topic(servers.client)
    valid = registered(servers.registry, f"{topic}-value")
    writer = Producer({"bootstrap.servers": servers.address, "transactional.id": topic, "log_level": 0})
    writer.init_transactions(WAIT_S)
    writer.begin_transaction()
    assert error_of(writer, topic, valid) is None
    writer.commit_transaction(WAIT_S)

    writer.begin_transaction()
    assert error_of(writer, topic, framed(999_999)) == KafkaError.INVALID_RECORD
    with pytest.raises(KafkaException):
        writer.commit_transaction(WAIT_S)
    writer.abort_transaction(WAIT_S)

    assert values_in(servers.client, topic) == [valid]


def test_a_restored_topic_has_its_records_and_validates_again(servers, producer, tmp_path):
    topic = new_topic(servers.client)
    value = registered(servers.registry, f"{topic}-value")
    assert error_of(producer, topic, value) is None

    assert main(["backup", str(tmp_path / "saved"), "--topic", topic, "-b", servers.address]) == 0
    assert main(["restore", str(tmp_path / "saved"), "--prefix", "copy-", "-b", servers.address]) == 0

    assert values_in(servers.client, f"copy-{topic}") == [value]
    assert error_of(producer, f"copy-{topic}", b"text") == KafkaError.INVALID_RECORD


def test_an_idempotent_producer_keeps_its_order_through_an_outage_of_the_registry():
    with ExitStack() as stack:
        site = Site(stack.enter_context(bound("127.0.0.1:0")))  # It listens, but does not respond yet.
        broker = stack.enter_context(Broker(config=SMALL | {"confluent.schema.registry.url": site.url}))
        connect = partial(Client, broker.bootstrap_servers)
        client = stack.enter_context(connect())
        topic = new_topic(client)
        leader = stack.enter_context(SchemaRegistry(connect))
        value = registered(confluent.SchemaRegistryClient({"url": leader.url}), f"{topic}-value")
        values = [None if number % 2 else value + b"%d" % number for number in range(20)]
        settings = {"enable.idempotence": True, "batch.num.messages": 1, "log_level": 0}
        writer = Producer({"bootstrap.servers": broker.bootstrap_servers, **settings})
        for value in values:
            writer.produce(topic, value)
        wait_until(lambda: "the schema registry is not usable" in broker.log(), "a failed lookup")

        stack.enter_context(SchemaRegistry(connect, site, follower=True))

        assert writer.flush(WAIT_S) == 0
        assert values_in(client, topic) == values
