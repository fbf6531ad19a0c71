"""Admin calls through every client that offers them.  The tests share a broker, and each has names of its own."""

from itertools import count

import pytest

from odradek.io.testing import Broker
from tests.compat.conftest import present
from tests.compat.harness import FEATURES, REFERENCE, ClientFailed, made_records
from tests.support.waiting import wait_until

NUMBERS = count()
SLOW_TO_START = ("kafka-python", "aiokafka", "kafkajs", "platformatic")
"""The tests share one worker of each of these clients.  kafka-go would miss new topics, because it caches metadata."""


@pytest.fixture(scope="module")
def broker():
    with Broker(config={"offsets.topic.num.partitions": "3"}) as running:
        yield running


@pytest.fixture(scope="module")
def helper(broker, workers):
    started = workers.start(REFERENCE, broker.bootstrap_servers)
    yield started
    workers.end(started)


@pytest.fixture(scope="module")
def shared_workers(workers):
    """The running workers, by client."""
    running = {}
    yield running
    for started in running.values():
        workers.end(started)


@pytest.fixture
def admin(client, broker, worker, workers, shared_workers):
    """A worker of the client under test."""
    if client.name not in SLOW_TO_START:
        return worker(client)
    if client not in shared_workers:
        present(client)
        shared_workers[client] = workers.start(client, broker.bootstrap_servers)
    return shared_workers[client]


@pytest.fixture
def name():
    """The name of this test's topic, and of its group."""
    return f"admin-{next(NUMBERS)}"


def needs(*verbs):
    """Marks a test for the clients that offer all these calls."""

    def mark(test):
        test.needs_verbs = verbs
        return test

    return mark


def write(helper, topic, records, partitions):
    helper.produce(topic=topic, records=made_records(records, partitions), compression="none")


@needs("create_topic", "delete_topic")
def test_a_created_topic_is_listed_with_its_partitions_and_a_deleted_one_is_not(client, worker, name):
    admin = worker(client)  # A shared worker might go on requesting the metadata of the deleted topic.

    admin.create_topic(topic=name, partitions=5, configs={})

    assert name in admin.list_topics()
    assert admin.partitions_of(topic=name) == 5
    admin.delete_topic(topic=name)
    wait_until(admin.list_topics, "topics", accept=lambda names: name not in names)


@needs("create_topic")
def test_creating_a_topic_twice_fails(admin, name):
    admin.create_topic(topic=name, partitions=1, configs={})

    with pytest.raises(ClientFailed, match=r"(?i)exists"):
        admin.create_topic(topic=name, partitions=1, configs={})


def test_topics_and_their_partitions_are_listed(admin, helper, name):
    helper.create_topic(topic=f"{name}-one", partitions=2, configs={})
    helper.create_topic(topic=f"{name}-two", partitions=3, configs={})

    assert set(admin.list_topics()) >= {f"{name}-one", f"{name}-two"}
    assert [admin.partitions_of(topic=topic) for topic in (f"{name}-one", f"{name}-two")] == [2, 3]


@needs("configs_of", "alter_config")
def test_a_topic_config_is_described_set_at_creation_and_altered(admin, name):
    admin.create_topic(topic=name, partitions=1, configs={"retention.ms": "123456789"})
    before = admin.configs_of(topic=name)

    admin.alter_config(topic=name, name="max.message.bytes", value="4321")

    after = admin.configs_of(topic=name)
    assert before["retention.ms"] == "123456789"
    assert before["cleanup.policy"] == "delete"
    assert after["max.message.bytes"] == "4321"
    assert len(before) > 20, "all configs are described, defaults too"


@needs("alter_config")
def test_an_impossible_config_is_refused(admin, name):
    admin.create_topic(topic=name, partitions=1, configs={})

    with pytest.raises(ClientFailed):
        admin.alter_config(topic=name, name="retention.ms", value="soon")


@needs("add_partitions")
def test_added_partitions_can_be_written_and_read(client, admin, name):
    admin.create_topic(topic=name, partitions=1, configs={"retention.ms": "-1"})

    admin.add_partitions(topic=name, total=4)

    wait_until(lambda: admin.partitions_of(topic=name), "partitions", accept=lambda partitions: partitions == 4)
    records = made_records(40, 4, FEATURES - client.cannot_write)
    where = admin.produce(topic=name, records=records, compression="none")
    assert sorted(map(tuple, where)) == [(p, o) for p in range(4) for o in range(10)]
    assert len(admin.consume(name)) == 40


@needs("delete_records")
def test_deleted_records_move_the_start_of_the_log(admin, helper, name):
    helper.create_topic(topic=name, partitions=2, configs={"retention.ms": "-1"})
    write(helper, name, 100, 2)

    assert admin.delete_records(topic=name, partition=1, before=30) == 30

    assert admin.ends(topic=name) == {"0": [0, 50], "1": [30, 50]}
    assert [r.offset for r in admin.consume(name) if r.partition == 1] == list(range(30, 50))


def test_the_ends_of_a_topic(admin, helper, name):
    helper.create_topic(topic=name, partitions=2, configs={"retention.ms": "-1"})
    write(helper, name, 41, 2)

    assert admin.ends(topic=name) == {"0": [0, 21], "1": [0, 20]}


@needs("list_groups", "group", "committed")
def test_a_group_is_listed_described_and_its_offsets_shown(admin, helper, name):
    helper.create_topic(topic=name, partitions=3, configs={})
    helper.commit_for(group=name, topic=name, partition=2, offset=0)

    assert admin.list_groups().count(name) == 1
    found = admin.group(group=name)
    assert (found["state"].upper(), found["members"]) == ("EMPTY", 0)
    assert admin.committed(group=name, topic=name) == {"2": 0}


@needs("commit_for", "committed", "delete_group", "list_groups")
def test_offsets_are_committed_for_a_group_and_deleted_with_it(admin, helper, name):
    helper.create_topic(topic=name, partitions=3, configs={})
    write(helper, name, 30, 3)

    admin.commit_for(group=name, topic=name, partition=1, offset=7)

    assert admin.committed(group=name, topic=name) == {"1": 7}
    admin.delete_group(group=name)
    assert name not in admin.list_groups()
    assert helper.committed(group=name, topic=name) == {}
