"""Real instances on a real broker: elections, fencing, compaction, outages."""

import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from uuid import uuid4

import pytest

from odradek.io.base.errors import Failed
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.topics import alter_configs, create_topics, delete_topics
from odradek.io.client.fetcher import Fetcher
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.registry import dispatch
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.election import elect, identity
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.writer import Writer
from tests.io.web.registry.schema_kit import numbered, process
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def broker():
    with Broker(config={"group.min.session.timeout.ms": "100", "log.cleaner.backoff.ms": "50"}) as running:
        yield running


@pytest.fixture
def admin(broker):
    with Client(broker.bootstrap_servers) as client:
        yield client


@pytest.fixture
def topic():
    return f"schemas-{uuid4().hex}"


@pytest.fixture
def instance(broker, topic):
    @contextmanager
    def start(**options):
        options = {"topic": topic, "group": topic, **options}
        with SchemaRegistry(lambda: Client(broker.bootstrap_servers), **options) as registry:
            yield RegistryClient(registry.url)

    return start


def stored(client, topic):
    """(key, value) of the SCHEMA records that the topic has now."""
    fetcher, found = Fetcher(client, {TopicPartition(topic, 0): 0}, wait_ms=1), []
    while not fetcher.at_end():
        found += [record for chunk in fetcher.poll() for record in chunk.records if b'"SCHEMA"' in record.key]
    return [(json.loads(record.key), json.loads(record.value or "null")) for record in found]


def code_of(act, *arguments):
    try:
        act(*arguments)
    except RegistryError as error:
        return error.code
    return 200


def test_no_id_is_given_twice_when_the_leader_is_killed_while_clients_register(broker, topic, admin):
    given, stopping = {}, threading.Event()

    def register(first):
        for n in range(first, 100_000, 4):
            if stopping.is_set():
                return
            for url in (urls[n % 2], urls[1]):
                with suppress(RegistryError):
                    given[n] = RegistryClient(url).register(f"s{n % 7}", numbered(n))
                    break

    options = ["-b", broker.bootstrap_servers, f"--topic={topic}", f"--group={topic}", "--session-timeout-ms=2000"]
    with process(*options) as one, process(*options) as two, ThreadPoolExecutor(4) as pool:
        urls, (leader, follower) = zip(*sorted([one, two]), strict=True)
        wait_until(
            lambda: code_of(RegistryClient(two[0]).ask, dict, "PUT", "/config", {}) == 200, "both instances to join"
        )  # Both have joined.
        loads = [pool.submit(register, first) for first in range(4)]
        try:
            wait_until(lambda: len(given) >= 50, "50 registrations")
            leader.kill()
            before = len(given)
            wait_until(lambda: len(given) >= before + 50, "50 further registrations")
        finally:
            stopping.set()
        for load in loads:
            load.result()

        for n, schema_id in given.items():
            assert RegistryClient(urls[1]).find(f"s{n % 7}", numbered(n)).id == schema_id
        follower.terminate()
        assert follower.wait(30) == 0
    ids = [value["id"] for _, value in stored(admin, topic)]
    assert ids == list(range(1, len(ids) + 1))


def test_a_leader_that_stalls_between_deciding_and_writing_is_fenced(instance, topic, admin, monkeypatch):
    append, decided, resume = Writer._append, threading.Event(), threading.Event()

    def stalling(self, producer, entries):
        if b"SCHEMA" in entries[0].key and b"f1" in entries[0].value:  # An announcement has a random member id.
            decided.set()
            assert resume.wait(60)
        append(self, producer, entries)

    monkeypatch.setattr(Writer, "_append", stalling)
    with instance() as old, instance(group=f"{topic}-2") as new, ThreadPoolExecutor(1) as pool:
        late = pool.submit(old.register, "s", numbered(1))
        assert decided.wait(60)
        assert new.register("s", numbered(2)) == 1
        resume.set()
        assert late.result() == 2
    assert [(value["version"], value["id"]) for _, value in stored(admin, topic)] == [(1, 1), (2, 2)]


def test_a_follower_forwards_changes_and_never_misses_what_the_leader_acknowledged(instance):
    with instance(follower=True) as follower:
        assert code_of(follower.register, "s", numbered(0)) == 50004
        with instance() as leader:
            wait_until(
                lambda: code_of(follower.register, "s", numbered(0)) == 200, "a registration through the follower"
            )
            for n in range(1, 20, 2):
                assert f"f{n}" in follower.source(leader.register("s", numbered(n))).text
                assert follower.register("s", numbered(n + 1)) == follower.version("s").id
        assert follower.register("s", numbered(0)) == 1


def test_a_change_that_was_forwarded_to_a_silent_leader_goes_to_its_successor(instance, monkeypatch):
    monkeypatch.setattr(dispatch, "LEADER_WAIT_S", 600)
    with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor(1) as pool, ExitStack() as first:
        silent.settimeout(60)
        leader = first.enter_context(instance(advertise=f"http://127.0.0.1:{silent.getsockname()[1]}"))
        assert leader.register("s", numbered(1)) == 1
        with instance(advertise="http://127.0.0.2:1") as successor:  # The higher URL; nothing is sent there.
            late = pool.submit(successor.register, "s", numbered(2))
            with silent.accept()[0]:
                first.close()
                assert late.result() == 2


def test_two_registries_in_one_group_do_not_write_to_each_others_topic(instance, topic):
    with instance() as leader, instance(topic=f"{topic}-2", follower=True) as stranger:
        wait_until(lambda: code_of(stranger.register, "s", numbered(0)) == 50003, "the refusal of the stranger")
        assert leader.subjects() == []


def test_the_eligible_member_with_the_lowest_url_leads():
    members = {name: identity(f"http://{name}:8081", name != "a") for name in "cab"} | {"noise": b"\xff"}
    described = {"host": "b", "port": 8081, "master_eligibility": True, "scheme": "http", "version": 1, "leader": False}
    assert json.loads(elect(members)["a"]) == {"error": 0, "master": "b", "master_identity": described, "version": 1}
    assert json.loads(elect(members | {"d": members["c"]})["a"])["error"] == 1


def test_an_id_stays_taken_when_the_cleaner_has_removed_every_record_of_its_schema(instance, topic, admin):
    def cleaned():
        registry.ask(dict, "PUT", "/config", {"compatibility": "FULL"})
        return [key["subject"] for key, _ in stored(admin, topic)] == ["kept"]

    with instance() as registry:
        eager = {"segment.ms": "50", "delete.retention.ms": "1", "min.cleanable.dirty.ratio": "0.01"}
        alter_configs(admin, topic, eager, ())
        assert [registry.register(name, numbered(n)) for n, name in enumerate(["kept", "gone"])] == [1, 2]
        for query in ("", "?permanent=true"):
            registry.ask(list, "DELETE", f"/subjects/gone{query}")
        wait_until(cleaned, "the cleaning of the topic")
    with instance() as registry:
        assert [registry.subjects(), registry.level("kept")] == [["kept"], "FULL"]
        assert registry.register("new", numbered(9)) == 3


def test_reads_go_on_while_the_broker_is_away_and_writes_resume(instance, broker, monkeypatch):
    with instance() as registry:
        assert registry.register("s", numbered(1)) == 1
        broker.kill()
        try:
            assert registry.version("s").id == registry.register("s", numbered(1)) == 1
            with monkeypatch.context() as patch:
                patch.setattr(dispatch, "ANSWER_S", 0.1)
                assert code_of(registry.register, "s", numbered(2)) == 50002
        finally:
            broker.start()
        assert [registry.register("s", numbered(n)) for n in (2, 3)] == [2, 3]


def test_a_leader_logs_once_that_it_cannot_store_and_then_that_it_can(capsys):
    with Broker(faults=True) as broker, SchemaRegistry(lambda: Client(broker.bootstrap_servers)) as running:
        registry = RegistryClient(running.url)
        with broker.faults.error("TOPIC_AUTHORIZATION_FAILED", api="Produce"):
            assert [code_of(registry.register, "s", numbered(1)) for _ in range(2)] == [50001, 50001]
        assert [registry.register("s", numbered(n)) for n in (1, 2)] == [1, 2]

    failure, recovery = [line for line in capsys.readouterr().err.splitlines() if "topic _schemas" in line]
    assert failure.startswith("registry: cannot store changes in topic _schemas: ")
    assert "TOPIC_AUTHORIZATION_FAILED" in failure
    assert recovery == "registry: changes are stored in topic _schemas again"


def test_a_record_above_the_topics_limit_is_refused_and_takes_no_id(instance, topic, admin, capsys):
    create_topics(admin, [topic], partitions=1, configs={"cleanup.policy": "compact", "max.message.bytes": "1000"})
    with instance() as registry:
        assert code_of(registry.register, "s", numbered("x" * 2000)) == 42209
        assert registry.register("s", numbered(1)) == 1
    assert f"topic {topic}" not in capsys.readouterr().err, "a client's mistake is no failure of the registry"


def test_an_instance_stops_answering_when_its_topic_was_replaced(instance, topic, admin):
    with instance() as registry:
        registry.register("s", numbered(1))
        delete_topics(admin, [topic])
        create_topics(admin, [topic], partitions=1, configs={})
        wait_until(lambda: code_of(registry.subjects) == 50001, "the error of the store")


@pytest.mark.parametrize(("partitions", "policy", "why"), [(2, "compact", "2 partitions"), (1, "delete", "lose")])
def test_an_unsuitable_topic_is_refused(instance, topic, admin, partitions, policy, why):
    create_topics(admin, [topic], partitions=partitions, configs={"cleanup.policy": policy})
    with pytest.raises(Failed, match=why), instance():
        pass
