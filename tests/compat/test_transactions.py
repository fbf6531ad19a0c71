"""What the documentation of each client library promises about transactions."""

from contextlib import suppress
from itertools import count

import pytest

from odradek.io.client import Client
from odradek.io.client.admin.groups import committed_offsets
from odradek.io.client.admin.txns import describe_transaction
from odradek.io.testing import Broker
from tests.compat.conftest import each_library
from tests.compat.harness import ClientFailed, Worker
from tests.compat.transactors import (
    COMMITTED,
    END,
    FEW_SHARDS,
    TRANSACTORS,
    WITH_OFFSETS,
    create_topics,
    read_until,
    write_plain,
)
from tests.support.waiting import wait_until

NUMBERS = count()
FENCED = "(?i)fence|epoch"
EVERY = each_library(TRANSACTORS)
WITH_KIP_447 = each_library(["librdkafka", "kafka-python", "java"])


@pytest.fixture(scope="module")
def broker():
    with Broker(config=FEW_SHARDS) as running:
        yield running


class Scene:
    """`name` is a topic with two partitions, a group and a transactional id; `app` is a client."""

    def __init__(self, servers: str, app: Worker) -> None:
        self.servers, self.app, self.name = servers, app, f"scene-{next(NUMBERS)}"
        create_topics(servers, [self.name], 2)

    def start(self, timeout_ms: int = 120_000) -> None:
        self.app.start(name=self.name, timeout_ms=timeout_ms)

    def write(self, value: str) -> None:
        """Begin a transaction, with the value in both partitions."""
        self.app.begin()
        self.app.send(topic=self.name, records=[[0, value], [1, value]])

    def plain(self, value: str) -> None:
        write_plain(self.servers, self.name, [(0, value), (1, value)])

    def subscribe(self, isolation: str = COMMITTED) -> None:
        self.app.subscribe(group=self.name, topic=self.name, isolation=isolation, session_ms=60_000)

    def read(self, until: str = END) -> list[str]:
        """The values up to this one, which are the same in both partitions."""
        found = read_until(self.app, until, 2)
        first, second = ([value for partition, _, value in found if partition == wanted] for wanted in (0, 1))
        assert first == second
        return first

    def everything(self) -> list[str]:
        self.plain(END)
        self.subscribe()
        return self.read()[:-1]

    def nothing_comes(self) -> bool:
        return not any(self.app.poll(count=9) for _ in range(4))


@pytest.fixture
def scene(broker, worker, library):
    return Scene(broker.bootstrap_servers, worker(TRANSACTORS[library]))


@EVERY
def test_read_committed_sees_transactions_whole_in_order_and_only_after_their_commit(scene):
    scene.start()
    for end in (scene.app.commit, scene.app.abort):
        scene.app.begin()
        end()
    for value, end in (("aborted", scene.app.abort), ("kept", scene.app.commit)):
        scene.write(value)
        end()
    scene.write("open")
    scene.plain(END)
    scene.subscribe("read_uncommitted")
    assert scene.read() == ["aborted", "kept", "open", END]
    scene.app.leave()

    scene.subscribe()
    assert scene.read("kept") == ["kept"]
    assert scene.nothing_comes()
    scene.app.commit()
    assert scene.read() == ["open", END]


@EVERY
def test_a_new_instance_aborts_what_the_old_one_began_and_fences_it(scene, worker, library):
    scene.start()
    scene.write("old")
    old, scene.app = scene.app, worker(TRANSACTORS[library])
    scene.start()
    scene.write("new")

    with pytest.raises(ClientFailed, match=FENCED):
        old.commit()
    scene.app.commit()
    assert scene.everything() == ["new"]


@each_library(WITH_OFFSETS)
def test_offsets_are_committed_with_their_transaction_or_not_at_all(scene):
    scene.plain("a")
    scene.start()
    assert scene.everything() == ["a"]
    with Client(scene.servers) as client:
        for offset, end, before in ((2, scene.app.abort, []), (1, scene.app.commit, []), (2, scene.app.abort, [1, 1])):
            scene.app.begin()
            scene.app.offsets(offsets=[[0, offset], [1, offset]])
            assert list(committed_offsets(client, scene.name).values()) == before
            end()
    scene.app.leave()
    scene.subscribe()
    assert scene.read() == [END]


@each_library(["franz-go"])
def test_a_session_of_franz_go_commits_what_it_polled_with_what_it_wrote_or_neither(scene):
    source = f"{scene.name}-source"
    create_topics(scene.servers, [source], 2)
    write_plain(scene.servers, source, [(0, "a"), (1, "a")])
    names = {"name": scene.name, "group": source, "topic": source, "sink": scene.name}
    with Client(scene.servers) as client:
        for commit, offsets in ((False, []), (True, [1, 1])):
            assert scene.app.copy(**names, session_ms=60_000, count=2, commit=commit) == commit
            wait_until(lambda: list(committed_offsets(client, source).values()), "the offsets", accept=offsets.__eq__)
    assert scene.everything() == ["a"]


@EVERY
def test_a_transaction_that_takes_too_long_is_aborted_and_no_part_of_it_commits(scene):
    scene.start(timeout_ms=1_000)
    with suppress(ClientFailed):  # On a busy machine it may time out already here.
        scene.write("slow")
    with Client(scene.servers) as client:
        wait_until(lambda: describe_transaction(client, scene.name).state, "the time-out", accept="Ongoing".__ne__)

    with pytest.raises(ClientFailed):
        scene.app.send(topic=scene.name, records=[[0, "rest"], [1, "rest"]])
    with pytest.raises(ClientFailed):
        scene.app.commit()
    assert scene.everything() == []


@EVERY
def test_a_timeout_above_that_of_the_broker_is_an_error(scene):
    with pytest.raises(ClientFailed, match=r"(?i)transaction.?timeout"):
        scene.start(timeout_ms=900_001)


@WITH_KIP_447
def test_the_next_member_waits_for_open_offsets_and_the_last_one_cannot_add_any(scene, worker, library):
    scene.plain("a")
    scene.start()
    scene.everything()
    old = scene.app
    old.begin()
    old.offsets(offsets=[[0, 1], [1, 1]])
    old.leave()
    scene.app = worker(TRANSACTORS[library])
    scene.subscribe()
    assert scene.nothing_comes()
    old.commit()
    assert scene.read() == [END]

    old.begin()
    with pytest.raises(ClientFailed, match=r"(?i)member|generation|CommitFailed"):
        old.offsets(offsets=[[0, 2]])
    old.abort()


def test_every_client_can_begin_again_under_the_same_id(client, worker, broker):
    epochs = []
    application = worker(client)
    for _ in range(2):
        application.begin_transaction()
        with Client(broker.bootstrap_servers) as asking:
            epochs.append(describe_transaction(asking, "t").producer_epoch)
    assert epochs[1] > epochs[0]


test_every_client_can_begin_again_under_the_same_id.needs_verbs = ("begin_transaction",)
