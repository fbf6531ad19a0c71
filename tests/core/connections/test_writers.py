"""A node reports which clients have recently written to a topic."""

import pytest

from odradek.core.connections import writers as table
from odradek.core.connections.writers import REPEAT_NS, WRITERS_PER_TOPIC
from odradek.core.types import MS
from odradek.core.wire.versions import ApiVersionsRequest
from tests.support.exchanges import batch, booted, create, deletion, produce, production
from tests.support.noted import writers
from tests.support.secured import as_user
from tests.support.transacting import with_producer


def write(client, topic, client_id):
    client.send(production(topic, batch(b"v")), 12, client_id=client_id)
    client.take()


def test_a_writer_has_its_user_host_client_id_and_software():
    lab, root = booted()
    create(root, "t")
    create(root, "idle")
    app = as_user(lab.connect("127.0.0.7"))
    app.request(ApiVersionsRequest(client_software_name="librdkafka", client_software_version="2.6.0"), 3)
    write(app, "t", "shop")
    lab.sleep(40)

    (writer,) = writers(root)
    assert writer[:6] == ("t", "User:app", "127.0.0.7", "shop", "librdkafka", "2.6.0")
    assert (writer.last_at, writer.age_ms, writer.connections) == (lab.wall - 40, 40, 1)
    assert writers(root, ("idle", "missing")) == []


@pytest.mark.parametrize("acks", [1, 0], ids=["fast path", "general path"])
def test_a_steady_writer_is_reported_once_a_second(acks, monkeypatch):
    lab, root = booted()
    create(root, "t")
    app, reports, report = lab.connect(), [], table.Writers.report
    monkeypatch.setattr(table.Writers, "report", lambda *arguments: reports.append(report(*arguments)))
    for _ in range(50):
        app.send(production("t", batch(b"v"), acks=acks), 12)
        lab.sleep(100)

    assert (lab.node.broker.sessions[app.conn].decoded_produces == 1) == (acks == 1)
    assert 5 <= len(reports) <= 6
    assert writers(root)[0].age_ms <= REPEAT_NS // MS


def test_a_client_whose_batches_are_all_refused_is_no_writer():
    lab, root = booted()
    create(root, "t", max_message_bytes="100")
    for _ in range(3):
        assert produce(root, "t", batch(bytes(200))).error_code
        lab.sleep(REPEAT_NS // MS)
    assert writers(root) == []


def test_a_producer_for_each_record_shows_as_one_writer_with_many_connections():
    lab, root = booted()
    create(root, "t")
    for _ in range(20):
        write(app := lab.connect(), "t", "handler")
        app.close()
    assert [(writer.client_id, writer.connections) for writer in writers(root)] == [("handler", 20)]


def test_a_host_with_ever_new_client_ids_displaces_no_other_writer():
    lab, root = booted()
    create(root, "t")
    write(lab.connect("127.0.0.2"), "t", "steady")
    for number in range(3 * WRITERS_PER_TOPIC):
        write(lab.connect("127.0.0.3"), "t", f"producer-{number}")

    found = writers(root)
    assert len(found) <= WRITERS_PER_TOPIC
    assert (found[0].client_id, found[-1].client_id) == (f"producer-{3 * WRITERS_PER_TOPIC - 1}", "steady")


def test_the_topics_that_were_written_longest_ago_lose_their_writers_first(monkeypatch):
    monkeypatch.setattr(table, "WRITERS_MAX", 3)
    lab, root = booted()
    for topic in "abcde":
        create(root, topic)
        write(root, topic, "shop")
    assert [writer.topic for writer in writers(root)] == list("edc")
    assert len(lab.node.broker.writers.reported) <= 3


def test_the_writers_go_with_their_topic():
    lab, root = booted()
    create(root, "t")
    write(root, "t", "shop")
    root.request(deletion("t"))
    create(root, "t")
    assert (writers(root), lab.node.broker.writers.by_topic) == ([], {})


def test_a_transactional_writer_has_its_id():
    _, producer = with_producer()
    producer.write(b"v")
    assert [writer.transactional_id for writer in writers(producer.client)] == ["x"]
