"""A team sees the causes of its own applications. A missing right omits sentences, and the monitor shows no user."""

import re
from functools import partial

import pytest
from confluent_kafka import Consumer, Producer

from odradek.io.testing import Broker
from tests.support.scraping import get
from tests.support.waiting import BOUND_S, wait_until

SECURED = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": 'PlainLoginModule required user_admin="p" user_alice="p" user_bob="p" user_viewer="p";',
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
}


def login(user):
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": user,
        "sasl.password": "p",
    }


def options(broker, user):
    return [*(f"-X{name}={value}" for name, value in login(user).items()), "-b", broker.bootstrap_servers]


@pytest.fixture
def broker(odradek):
    """Alice's group `mine` has lost records of `t`. Bob reads that topic too, and the viewer only describes it."""
    with Broker(config=SECURED) as running:

        def admin(words):
            odradek.ok(*words.split(), *options(running, "admin"))

        admin("topic create t")
        admin("acl add --allow-principal User:alice --consumer --topic t --group mine")
        admin("acl add --allow-principal User:bob --consumer --topic t --group theirs")
        admin("acl add --allow-principal User:viewer --operation Describe --topic t --group mine")
        common = {"bootstrap.servers": running.bootstrap_servers, "log_level": 0}
        producer = Producer(common | login("admin") | {"client.id": "shop"})
        for _ in range(10):
            producer.produce("t", b"x")
        assert producer.flush(BOUND_S) == 0
        admin("group reset-offsets mine --topic t --to 2 --execute")
        admin("group reset-offsets theirs --topic t --to 10 --execute")
        admin("topic delete-records t --before 9 --execute")
        consumer = Consumer(common | login("alice") | {"group.id": "mine", "auto.offset.reset": "earliest"})
        consumer.subscribe(["t"])
        consumer.commit(wait_until(partial(consumer.poll, 1), "the last record"), asynchronous=False)
        yield running
        consumer.close()


def test_each_user_gets_the_sentences_for_which_it_has_the_rights(odradek, broker):
    def printed(user, words):
        done = odradek.ok(*words.split(), *options(broker, user))
        return done.out + done.err

    assert re.search(r"WARN +7 records .* \(User:alice at", printed("alice", "group describe mine --status"))
    assert re.search(r"WARN +7 records", printed("viewer", "group describe mine --status"))
    assert "User:alice" in printed("alice", "topic describe t")
    assert "User:alice" not in printed("bob", "topic describe t") + printed("bob", "group describe theirs --status")
    assert "Writer: topic t: client shop (User:admin at 127.0.0.1)" in printed("bob", "topic describe t")
    assert "Writer" not in printed("viewer", "topic describe t")


def test_the_monitor_reports_the_loss_without_the_user(broker, spawned):
    process = spawned("lag", "--listen", "0", *options(broker, "admin"))
    port = int(re.findall(rb":(\d+),", process.stdout.readline())[0])

    paths = ("/metrics", "/health/metrics", "/v3/kafka/local/consumer/mine", "/v3/kafka/local/consumer/mine/lag")
    pages = "".join(get(port, path)[1] for path in paths)
    logged = process.stderr.readline().decode()

    assert 'odradek_group_lost_records{consumergroup="mine"} 7\n' in pages
    assert "7 records of t-0 were deleted before the group had read them" in logged
    assert "alice" not in pages + logged
