"""What a node reports of the progress of groups, the last fetches and the connections, and to whom."""

import json

import pytest

from odradek.core.base.commit_progress import CommitProgress, Mover
from odradek.core.log.producers.producer_txns import Aborted
from odradek.core.requests import connected_clients
from odradek.core.requests.log_tails import markers_from
from odradek.core.wire.node_state import CONNECTIONS, FETCHES, PROGRESS, TAILS
from tests.support.exchanges import batch, commit, coordinating, create, fetch, fetching, produce
from tests.support.noted import about_clients
from tests.support.secured import acl, as_user, grant, secured

MINUTE_MS = 60_000


@pytest.fixture
def scene():
    lab, root, _ = secured("t")
    produce(root, "t", batch(b"a", b"b", b"c"))
    return lab, root


@pytest.fixture
def lab(scene):
    return scene[0]


@pytest.fixture
def root(scene):
    return scene[1]


def user(lab, root, name, *permissions):
    if permissions:
        grant(root, *[acl(permission, principal=f"User:{name}") for permission in permissions])
    return as_user(lab.connect(), name)


def progress(client):
    return about_clients(client, subject=PROGRESS, groups=("g", "missing"))["groups"]


def test_the_coordinator_knows_when_an_offset_moved_and_how_often(lab, root):
    root.request(coordinating("g", 4), 4)
    lab.sleep(1000)
    for offset in (1, 1, 2, 2):
        commit(root, "g", "t", offset)
        lab.sleep(MINUTE_MS)

    (group,) = progress(root)

    ((topic, index, offset, committed_at, fields),) = group["partitions"]
    seen = CommitProgress(*fields)
    assert (topic, index, offset, seen.mover) == ("t", 0, 2, Mover.STANDALONE)
    assert (seen.usual_interval_ms // MINUTE_MS, (committed_at - seen.moved_at) // MINUTE_MS) == (2, 1)


def test_a_hidden_topic_is_only_counted_and_a_hidden_group_is_left_out(lab, root):
    root.request(coordinating("g", 4), 4)
    lab.sleep(1000)
    commit(root, "g", "t", 1)

    (group,) = progress(user(lab, root, "viewer", "DESCRIBE GROUP g"))

    assert (group["partitions"], group["hidden_topics"]) == ([], 1)
    assert '"t"' not in json.dumps(group)
    assert progress(user(lab, root, "stranger", "DESCRIBE TOPIC t")) == []


@pytest.mark.parametrize(
    ("permissions", "sees", "is_partial"),
    [
        (["DESCRIBE TOPIC t", "DESCRIBE GROUP g"], True, False),
        (["READ TOPIC t"], False, True),
        (["DESCRIBE CLUSTER"], False, False),
    ],
    ids=["a colleague", "another team", "without the topic"],
)
def test_the_last_fetch_of_a_consumer_is_shown_to_its_team(lab, root, permissions, sees, is_partial):
    billing = user(lab, root, "billing", "READ TOPIC t", "READ GROUP g")
    for offset in (0, 1, 3):  # The later fetches take the fast path.
        fetch(billing, "t", offset)

    report = about_clients(user(lab, root, "viewer", *permissions), subject=FETCHES, topics=("t",), groups=("g",))

    found = [(consumer["user"], *entry[:3]) for consumer in report["consumers"] for entry in consumer["offsets"]]
    assert (found, report["partial"]) == ([("User:billing", "t", 0, 3)] * sees, is_partial)


def test_a_partition_that_a_fetch_without_a_session_omits_keeps_its_last_fetch(lab, root):
    create(root, "two", 2)
    produce(root, "two", batch(b"a"))
    consumer = lab.connect()
    consumer.request(fetching("two", (0, 1), (1, 0)), 12)
    produce(root, "two", batch(b"b"))
    consumer.request(fetching("two", (0, 1), (1, 0)), 12)  # The fast path answers, and expects offset 2 next.
    assert not lab.node.broker.sessions[consumer.conn].last_fetch._kept, "the positions have both"

    lab.sleep(1000)
    consumer.request(fetching("two", (1, 0)), 12)

    (found,) = about_clients(root, subject=FETCHES, topics=("two",))["consumers"]
    assert found["offsets"] == [["two", 0, 1, 1000], ["two", 1, 0, 0]]


@pytest.mark.parametrize(
    ("aborted", "commit_markers", "first"),
    [([], 0, 20), ([], 2, 18), ([(15, 19)], 1, 14), ([(5, 9), (15, 18)], 1, 15), ([(10, 13), (15, 19)], 1, 10)],
)
def test_the_tail_of_a_log_may_have_its_aborted_transactions_and_a_marker_of_each_producer(
    aborted, commit_markers, first
):
    assert markers_from(20, [Aborted(1, *offsets) for offsets in aborted], commit_markers) == first


def test_the_tail_of_a_log_needs_describe(lab, root):
    viewer, stranger = user(lab, root, "viewer", "DESCRIBE TOPIC t"), user(lab, root, "stranger")

    assert about_clients(viewer, subject=TAILS, topics=("t", "missing"))["partitions"] == [["t", 0, 3, 3]]
    assert about_clients(stranger, subject=TAILS, topics=("t",))["partitions"] == []


def test_connections_have_their_bytes_and_those_of_other_users_need_the_cluster(lab, root):
    shop = user(lab, root, "shop", "WRITE TOPIC t", "READ TOPIC t")
    for _ in range(5):  # The later requests take the fast path.
        produce(shop, "t", batch(bytes(10_000)))
    fetch(shop, "t", 7)

    (entry,) = [one for one in about_clients(root, subject=CONNECTIONS)["connections"] if one["user"] == "User:shop"]
    own = about_clients(shop, subject=CONNECTIONS)

    assert (entry["bytes_in"] // 10_000, entry["bytes_out"] // 10_000) == (5, 1)
    assert [one["user"] for one in own["connections"]] == ["User:shop"]
    assert own["hidden"] > 0


def test_many_connections_come_in_pages(lab, root, monkeypatch):
    monkeypatch.setattr(connected_clients, "CONNECTIONS_PER_PAGE", 2)
    for _ in range(4):
        lab.connect()
    listed, first = 0, 0

    while first is not None:
        page = about_clients(root, subject=CONNECTIONS, first_connection=first)
        assert len(page["connections"]) <= 2
        listed, first = listed + len(page["connections"]), page["next"]

    assert listed == len(lab.node.broker.sessions)
