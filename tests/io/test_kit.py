"""The verbs of `Broker` and `Cluster`, their declared set-up, and the report of a failing test."""

import json
import subprocess
import sys
import time
from datetime import timedelta
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, Producer

from odradek.io.base.private_sockets import SOCKET_PATH_BYTES_MAX
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.testing import SERVE, Broker, Cluster

PATIENCE_S = 60
COMPACTED = {"cleanup.policy": "compact"}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}
DECLARED = {
    "topics": [{"name": "shop", "partitions": 1}],
    "schemas": [{"subject": "shop-value", "file": "order.avsc"}],
    "records": [{"topic": "shop", "value": {"item": "tea"}}],
}


@pytest.fixture(scope="module")
def init(tmp_path_factory):
    folder = tmp_path_factory.mktemp("init")
    (folder / "order.avsc").write_text(json.dumps(ORDER))
    (folder / "kafka.yaml").write_text(json.dumps(DECLARED))
    return folder / "kafka.yaml"


@pytest.fixture(scope="module", params=[Broker, Cluster])
def kafka(request, init):
    with request.param(faults=True, init=init, config={"emulate.kafka": "true"}) as brokers:
        yield brokers


def settings(kafka, **more):
    return {"bootstrap.servers": kafka.bootstrap_servers, "log_level": 0, **more}


def pairs(kafka, topic):
    return [(record.key, record.value) for record in kafka.read(topic)]


def test_bytes_text_and_json_are_written_whatever_faults_the_application_gets(kafka):
    kafka.create_topic("kinds")

    with kafka.faults.error("INVALID_RECORD", api="Produce"):
        kafka.produce("kinds", [b"\xff", ("k", "é"), (1, {"a": [1]}), ("k", None)])

    assert pairs(kafka, "kinds") == [(None, b"\xff"), (b"k", "é".encode()), (b"1", b'{"a": [1]}'), (b"k", None)]
    with pytest.raises(TypeError, match="must be a list"):
        kafka.produce("kinds", "text")


def test_a_subject_encodes_and_decodes_all_but_bytes(kafka):
    with pytest.raises(ValueError, match="record 2 does not fit"):
        kafka.produce("shop", [{"item": "never"}, {"item": 1}])

    kafka.produce("shop", [{"item": "cake"}, b'"raw"'])

    records = kafka.read("shop")
    assert [record.json() for record in records] == [{"item": "tea"}, {"item": "cake"}, "raw"]
    assert records[1].value == b"\0\0\0\0\1\x08cake"


def test_a_read_waits_for_an_open_transaction_and_leaves_out_an_aborted_one(kafka):
    kafka.produce("pending", ["plain"])
    producer = Producer(settings(kafka, **{"transactional.id": "pending"}))
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    producer.produce("pending", b"aborted")
    assert producer.flush(PATIENCE_S) == 0

    with pytest.raises(AssertionError, match=r"(?s)b'plain'.*open transaction hides pending-0"):
        kafka.read("pending", timeout=0.1)
    assert len(kafka.read("pending", count=1)) == 1
    producer.abort_transaction(PATIENCE_S)
    assert pairs(kafka, "pending") == [(None, b"plain")]


def test_what_does_not_exist_is_never_taken_for_empty(kafka):
    with pytest.raises(ClientError, match="absent"):
        kafka.read("absent")
    with pytest.raises(ClientError, match="absent"):
        kafka.clean("absent")
    with pytest.raises(AssertionError, match="absent does not exist"):
        kafka.read("absent", count=1, timeout=0)
    with pytest.raises(AssertionError, match=r"absent is not settled.*does not exist"):
        kafka.settled("absent", timeout=0)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_is_settled_and_unreported_only_after_its_last_commit(kafka, protocol):
    began = time.time()
    kafka.produce(protocol, ["first", "second"])
    options = {"group.id": protocol, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    consumer = Consumer(settings(kafka, **options, **{"enable.auto.commit": False}))
    consumer.subscribe([protocol])
    consumer.commit(consumer.poll(PATIENCE_S), asynchronous=False)
    left = f"has records left in {protocol}-0 (offsets 1 to 1)"

    with pytest.raises(AssertionError) as failure:
        kafka.settled(protocol, timeout=0.1)
    assert left in str(failure.value)
    assert f"group {protocol}: it {left}" in kafka.report(began)

    consumer.commit(consumer.poll(PATIENCE_S), asynchronous=False)
    kafka.settled(protocol)
    consumer.close()
    assert kafka.report(began) == []
    kafka.produce(protocol, ["third"])
    assert f"group {protocol}: it has records left" in "".join(kafka.report(began))
    assert kafka.report(time.time() + 0.002) == []


def test_the_report_names_a_misspelled_topic_and_a_refused_member(kafka):
    kafka.create_topic("payments")
    began = time.time()
    producer = Producer(settings(kafka))
    producer.produce("paymnets", b"lost")
    assert producer.flush(PATIENCE_S) == 0
    consumer = Consumer(settings(kafka, **{"group.id": "hasty", "session.timeout.ms": 100}))
    consumer.subscribe(["payments"])
    assert consumer.poll(PATIENCE_S).error()
    consumer.close()

    report = "\n".join(kafka.report(began))

    assert "topic paymnets: " in report
    assert "although payments exists" in report
    assert "INVALID_SESSION_TIMEOUT" in report


def test_retention_removes_only_what_would_have_expired(kafka):
    for topic in "clicks", "others":
        kafka.create_topic(topic, partitions=2)
        kafka.produce(topic, ["a", "b"])

    kafka.clean("clicks", after="6d")
    assert len(kafka.read("clicks")) == 2
    kafka.clean("clicks", after=timedelta(days=8))
    kafka.produce("clicks", ["new"])
    kafka.clean("clicks")

    assert pairs(kafka, "clicks") == [(None, b"new")]
    assert len(kafka.read("others")) == 2


def test_compaction_respects_its_lag_and_the_retention_of_tombstones(kafka):
    kafka.create_topic("prices", config={**COMPACTED, "min.compaction.lag.ms": "1h"})
    kafka.produce("prices", [("tea", "3"), ("tea", None)])
    kafka.produce("prices", [("cake", "5")])

    kafka.clean("prices")
    assert len(kafka.read("prices")) == 3
    kafka.clean("prices", after="2h")
    assert pairs(kafka, "prices") == [(b"tea", None), (b"cake", b"5")]
    kafka.clean("prices", after="2d")
    assert pairs(kafka, "prices") == [(b"cake", b"5")]


def test_a_tombstone_at_the_end_expires_too_and_leaves_nothing_to_wait_for(kafka):
    kafka.create_topic("stock", config=COMPACTED)
    kafka.produce("stock", [("cake", "5")])
    kafka.produce("stock", [("tea", "3"), ("tea", None)])

    kafka.clean("stock", after="2d")

    assert pairs(kafka, "stock") == [(b"cake", b"5")]
    options = {"group.id": "stock", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer(settings(kafka, **options, **{"enable.partition.eof": True}))
    consumer.subscribe(["stock"])
    consumer.commit(consumer.poll(PATIENCE_S), asynchronous=False)
    assert consumer.poll(PATIENCE_S).error().name() == "_PARTITION_EOF"
    kafka.settled("stock")
    consumer.close()


def test_the_command_cleans_a_topic(kafka):
    kafka.produce("by-command", ["old"])
    words = ("topic", "clean", "by-command", "--after", "8d", "-b", kafka.bootstrap_servers)

    subprocess.run([*SERVE[:-1], *words], check=True, timeout=PATIENCE_S)

    assert kafka.read("by-command") == []


def test_a_reset_keeps_the_addresses_and_returns_to_the_declared_state(kafka):
    def identity():
        with Client(kafka.bootstrap_servers) as client:
            return kafka.bootstrap_servers, kafka.start_registry().url, client.metadata([]).id

    before = identity()
    kafka.produce("shop", [{"item": "extra"}])
    kafka.create_topic("temporary")

    kafka.reset()

    kafka.create_topic("temporary")
    assert identity() == before
    assert [record.json() for record in kafka.read("shop")] == [{"item": "tea"}]
    assert (kafka.hazards(), kafka.report()) == ([], [])


def test_a_client_that_names_a_topic_during_a_reset_does_not_decide_its_settings(kafka):
    def set_up():
        Producer(settings(kafka)).list_topics("wide", PATIENCE_S)
        kafka.create_topic("wide", partitions=2)

    kafka.reset(set_up)

    kafka.produce("wide", ["first", "second"])
    assert [record.partition for record in kafka.read("wide")] == [0, 1]
    assert [record.json() for record in kafka.read("shop")] == [{"item": "tea"}]
    kafka.produce("undeclared", ["is created by naming it"])


def test_a_group_begins_anew_after_a_reset_without_a_warning_of_skips():
    with Broker(config={"emulate.kafka": "true"}) as broker:
        options = {"group.id": "steady", "auto.offset.reset": "earliest"}
        for _ in range(2):
            broker.produce("orders", ["tea"])
            consumer = Consumer(settings(broker, **options))
            consumer.subscribe(["orders"])
            assert consumer.poll(PATIENCE_S).offset() == 0
            consumer.close()
            broker.settled("steady")
            broker.reset()

        assert broker.hazards() == []


def test_kept_data_is_neither_reset_nor_cleaned_without_faults(tmp_path):
    with Broker(home=str(tmp_path)) as broker:
        broker.produce("orders", ["kept"])

        with pytest.raises(ValueError, match="only temporary data"):
            broker.reset()
        with pytest.raises(ClientError, match="faults=True"):
            broker.clean("orders", after="8d")

        assert pairs(broker, "orders") == [(None, b"kept")]


def test_the_log_stands_in_for_a_broker_that_wants_a_login():
    config = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.jaas.config": 'PlainLoginModule required user_alice="secret";',
    }
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "alice"}
    with Broker(config=config) as broker:
        with pytest.raises(ClientError), Client(broker.bootstrap_servers, security=login | {"sasl.password": "x"}) as c:
            c.nodes()

        assert "alice" in "".join(broker.report())
        broker.client_config = login | {"sasl.password": "secret"}
        assert "failed to log in as alice" in "".join(broker.report())


SUITE = """
from confluent_kafka import Producer

def send(kafka_broker, topic):
    producer = Producer({"bootstrap.servers": kafka_broker.bootstrap_servers, "log_level": 0})
    producer.produce(topic, bytes(5000))
    producer.flush(60)

def test_earlier(kafka_broker):
    send(kafka_broker, "thumbnails")

def test_later(request):
    kafka_broker = request.getfixturevalue("kafka_broker")
    send(kafka_broker, "invoices")
    kafka_broker.read("invoices", count=1, timeout=0)
"""


def test_pytest_configures_its_broker_and_reports_only_the_failing_test(tmp_path):
    (tmp_path / "test_shop.py").write_text(SUITE)
    (tmp_path / "a.yaml").write_text("topics: [{name: thumbnails}]")
    (tmp_path / "b.yaml").write_text("topics: [{name: invoices}]")
    options = "kafka_init = a.yaml b.yaml\nkafka_config =\n  message.max.bytes=1000\n  auto.create.topics.enable=false"
    (tmp_path / "pytest.ini").write_text(f"[pytest]\n{options}\n")
    command = [sys.executable, "-m", "pytest", "-n1", "-p", "no:cacheprovider"]

    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=200).stdout

    section = output.partition("- Kafka -")[2]
    assert "1 failed, 1 passed" in output
    assert "invoices-0 rejected with MESSAGE_TOO_LARGE" in section
    assert "thumbnails" not in section


def test_run_adds_up_its_files_and_reports_a_failing_command(tmp_path):
    (tmp_path / "a.yaml").write_text("topics: [{name: small, config: {max.message.bytes: 100}}]")
    (tmp_path / "b.yaml").write_text("topics: [{name: other}]")
    script = """
import os, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA_BROKERS"]})
producer.produce("small", bytes(500))
exit(3 + producer.flush(60))"""
    command = [*SERVE[:-1], "run", "--init", "a.yaml", "--init", "b.yaml", "--", sys.executable, "-c", script]

    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=200)

    assert done.returncode == 3
    assert "small-0 rejected with MESSAGE_TOO_LARGE" in done.stderr


@pytest.mark.parametrize("is_tmpdir_long", [False, True])
def test_dev_is_reset_from_another_terminal(init, is_tmpdir_long, tmp_path_factory, monkeypatch):
    if is_tmpdir_long:
        monkeypatch.setenv("TMPDIR", str(tmp_path_factory.mktemp("t" * SOCKET_PATH_BYTES_MAX)))
    dev = [*SERVE[:-1], "dev"]
    options = ["--port=0", "--registry-port=0", "--console-port=0", "--ready-json", "--exit-with-parent"]
    with subprocess.Popen([*dev, *options, "--init", init], stdout=subprocess.PIPE) as process:
        try:
            ready = json.loads(process.stdout.readline())
            with Client(ready["bootstrap_servers"]) as client:
                client.create_topics(["temporary"], configs={}).checked()

            port = ready["bootstrap_servers"].rpartition(":")[2]
            subprocess.run([*dev, "--reset", "--port", port], check=True, timeout=PATIENCE_S)

            with Client(ready["bootstrap_servers"]) as client:
                assert {"shop", "temporary"} & client.metadata().topics.keys() == {"shop"}
            assert b"shop-value" in urlopen(f"{ready['schema_registry_url']}/subjects", timeout=PATIENCE_S).read()
            assert urlopen(ready["console_url"], timeout=PATIENCE_S).status == 200
        finally:
            process.terminate()
