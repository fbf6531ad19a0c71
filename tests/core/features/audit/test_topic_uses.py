"""A principal's reads and writes of a topic get one line an hour, on every path."""

import pytest

from odradek.core.features.audit import topic_uses
from odradek.core.features.audit.topic_uses import ENTRY_BYTES, READ, WROTE
from tests.support.audited import AUDITING, audited_node, new_lines
from tests.support.exchanges import batch, create, creation, fetch, produce, production
from tests.support.lab_cluster import LabCluster
from tests.support.mirrored import ScriptedMirror, source_batch
from tests.support.secured import acl, as_user, grant, granting
from tests.support.sharing import queue
from tests.support.tailing import SteadyConsumer

INTERVAL_MS = 20_000
CONSUMERS = {
    "in a session": {"version": 18, "has_session": True},
    "without a session": {"version": 16, "has_session": False},
    "general path": {"version": 18, "has_session": True, "min_bytes": 2},
}


@pytest.fixture(autouse=True)
def short_hour(monkeypatch):
    monkeypatch.setattr(topic_uses, "INTERVAL_MS", INTERVAL_MS)


def uses(labs, fields):
    return [line[1:] for line in new_lines(labs, f"reason {fields}") if line[0] in (READ, WROTE)]


@pytest.mark.parametrize("consumer", CONSUMERS)
def test_steady_clients_get_one_line_in_each_interval(consumer):
    lab, root = audited_node()
    grant(root, "READ TOPIC t")
    reader = SteadyConsumer(as_user(lab.connect()), [lab.node.broker.topics["t"]], **CONSUMERS[consumer])
    seconds = {"Produce": [], "Fetch": []}

    for second in range(50):
        reader.send()
        produce(root, "t", batch(b"v"))
        assert reader.take() == 1
        for (action,) in uses(lab, "action"):
            seconds[action].append(second)
        lab.sleep(1_001)

    assert seconds == {"Produce": [0, 20, 40], "Fetch": [0, 20, 40]}


def test_each_principal_and_topic_has_its_own_lines_whatever_its_connections():
    lab, root = audited_node()
    create(root, "u")
    grant(root, "READ TOPIC *", "WRITE TOPIC t")
    for _ in range(2):
        app = as_user(lab.connect())
        for client, topic in ((app, "t"), (root, "t"), (root, "u")):
            produce(client, topic, batch(b"v"))
        fetch(app, "u", 0)

    assert uses(lab, "principal address action outcome resource") == [
        ("User:app", "127.0.0.1", "Produce", "success", "t"),
        (lab.node.broker.sessions[root.conn].principal, "127.0.0.1", "Produce", "success", "t"),
        (lab.node.broker.sessions[root.conn].principal, "127.0.0.1", "Produce", "success", "u"),
        ("User:app", "127.0.0.1", "Fetch", "success", "u"),
    ]


def test_a_request_that_moves_no_record_has_no_line():
    lab, root = audited_node()
    fetch(root, "t", 0)
    produce(root, "t", batch(b"v")[:-1])
    produce(as_user(lab.connect()), "t", batch(b"v"))
    assert uses(lab, "action") == []


def test_the_interval_of_a_fetch_that_has_waited_begins_with_its_line():
    lab, root = audited_node()
    reader = SteadyConsumer(lab.connect(), [lab.node.broker.topics["t"]], 18, has_session=True, max_wait_ms=INTERVAL_MS)
    for _ in range(2):
        reader.send()
        lab.sleep(INTERVAL_MS * 3 // 4)
        produce(root, "t", batch(b"v"))
        assert reader.take() == 1
    assert uses(lab, "action").count(("Fetch",)) == 1


def test_a_share_fetch_is_a_read():
    lab, _, member = queue(1, config=AUDITING)
    member.take()
    assert ("ShareFetch", READ) in uses(lab, "action reason")


def test_a_mirror_writes():
    mirror = ScriptedMirror(**AUDITING)
    assert mirror.append(0, source_batch(0)).error_code == 0
    assert uses(mirror.cluster.labs.values(), "action reason") == [("AppendMirrors", WROTE)]


def test_replication_is_no_read():
    cluster = LabCluster(2, **AUDITING)
    assert cluster.run(20_000, lambda: cluster.ready)
    request = creation("t")
    request.topics[0].replication_factor = 2
    cluster.request(1, request)
    cluster.run(1_000)
    for node in cluster.labs:
        cluster.request(node, production("t", batch(b"v")), 12)

    assert any(lab.node.broker.topics["t"].replication_traffic.bytes_out for lab in cluster.labs.values())
    assert uses(cluster.labs.values(), "action") == [("Produce",)]


def test_a_full_table_repeats_a_line_and_loses_none(monkeypatch):
    monkeypatch.setattr(topic_uses, "BYTES_MAX", 2 * (ENTRY_BYTES + len("User:a" + "t")))
    lab, root = audited_node()
    produce(root, "t", batch(b"v"))
    root.request(granting(acl("READ TOPIC t", principal="User:*")))
    lab.notes.clear()

    for user in "abbacba":
        fetch(as_user(lab.connect(), user), "t", 0)

    assert uses(lab, "principal") == [(f"User:{user}",) for user in "abca"]
    assert len(lab.node.broker.topic_audit.reads) == 2
