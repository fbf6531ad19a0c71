"""The consumer group protocol (KIP-848) through every client that has it: kills, migration, expressions."""

import pytest

from odradek.io.client import Client
from odradek.io.client.admin.groups import group_state
from odradek.io.testing import Broker, Cluster
from tests.compat.conftest import each_library
from tests.compat.harness import CLIENTS, REFERENCE, Rec
from tests.compat.test_groups import PARTITIONS, SESSION_MS, Group, committed_is, write
from tests.compat.transactors import SHORT_SESSIONS
from tests.support.waiting import wait_until

SETTINGS = SHORT_SESSIONS | {
    "offsets.topic.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.session.timeout.ms": "60000",  # The successor of a static member must join within a session.
}
NEW = {"group.protocol": "consumer"}
LIBRARIES = ["librdkafka", "java", "platformatic", "franz-go"]
"""The clients that go through kills.  Java and franz-go also use the protocol in the test of migration."""


@pytest.fixture
def broker():
    with Broker(log_level="info", config=SETTINGS) as running:
        yield running
        print(running.log())


def state(servers):
    """franz-go falls back to the classic protocol silently, so the tests check the type of the group."""
    with Client(servers, patience_s=30) as client:
        return group_state(client, "g")


@each_library(LIBRARIES)
def test_members_survive_the_kill_of_their_coordinator_and_of_one_of_them(library, start_worker):
    settings = SETTINGS | {"group.consumer.session.timeout.ms": "8000", "default.replication.factor": "3"}
    with Cluster(config=settings) as cluster:
        servers, places = cluster.bootstrap_servers, set()
        helper = start_worker(REFERENCE, servers)
        helper.create_topic(topic="t", partitions=PARTITIONS, configs={})
        group = Group(lambda client: start_worker(client, servers), CLIENTS[library].having(NEW))
        group.join(2)
        group.settle()
        write(helper, 10, places, seed=1)
        group.read_until(places)
        group.commit()
        before = state(servers)

        (coordinator,) = [node for node in cluster.nodes if node.bootstrap_servers in before.group.coordinator]
        coordinator.kill()
        coordinator.restart()
        group.crash(group.members[0])
        group.settle()
        write(helper, 10, places, seed=2)
        group.read_until(places)
        group.commit()

        committed_is(helper, 20)
        after = state(servers)
        assert (before.type, after.type) == ("consumer", "consumer")
        assert after.group.members[0].id in [member.id for member in before.group.members]
        assert len(group.seen) == len(places), "all was committed before the kills, so nothing is read twice"


@pytest.mark.parametrize(
    ("library", "classic"),
    [
        ("librdkafka", {"partition.assignment.strategy": "cooperative-sticky"}),
        ("librdkafka", {}),
        ("java", {}),
        ("franz-go", {}),
    ],
)
def test_a_group_migrates_up_and_down_while_records_arrive(library, classic, broker, worker, helper):
    helper.create_topic(topic="t", partitions=PARTITIONS, configs={})
    group, records = Group(worker, CLIENTS[library].having(classic)), 3_000
    group.join(2)
    group.settle()
    helper.start_sending(topic="t", records=[Rec(n % PARTITIONS, None, None, None, "00", []) for n in range(records)])

    group.client = CLIENTS[library].having(NEW)
    (newcomer,) = group.join(1)
    group.settle()
    mixed = state(broker.bootstrap_servers)
    group.commit()
    group.look()
    newcomer.leave()
    group.members.remove(newcomer)
    group.settle()

    group.read_until({(partition, offset) for _, partition, offset in helper.finish_sending()["acked"]})
    assert len(set(group.seen)) == records
    assert (mixed.type, sorted(member.upgraded for member in mixed.group.members)) == ("consumer", [False, False, True])
    assert state(broker.bootstrap_servers).type == "classic"


def test_an_expression_finds_a_topic_that_is_created_later(worker, helper):
    member = worker(REFERENCE.having(NEW))
    member.join(group="g", topic=r"^t\d*", session_ms=SESSION_MS)

    for name, partitions in (("other", 1), ("t1", 2)):
        helper.create_topic(topic=name, partitions=partitions, configs={})

    wait_until(member.poll, "partitions of t1", accept=lambda found: found["assigned"] == [0, 1])


@each_library(["librdkafka", "java"])
def test_a_static_member_restarts_without_a_new_epoch(library, broker, worker, helper):
    helper.create_topic(topic="t", partitions=PARTITIONS, configs={})
    settings = NEW | {"group.instance.id": "i", "group.remote.assignor": "range"}
    group, successor = Group(worker, CLIENTS[library].having(settings)), worker(CLIENTS[library].having(settings))
    group.join(1)
    group.settle()
    before = state(broker.bootstrap_servers).group

    group.leave()
    successor.join(group="g", topic="t", session_ms=SESSION_MS)
    group.members.append(successor)
    group.settle()

    after = state(broker.bootstrap_servers).group
    assert (after.epoch, after.strategy, after.members[0].instance) == (before.epoch, "range", "i")
    assert after.members[0].id != before.members[0].id
