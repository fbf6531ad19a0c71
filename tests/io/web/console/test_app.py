"""Who may see and change what, and what a page costs: over HTTP, against one broker."""

import json
from base64 import b64encode
from contextlib import ExitStack
from functools import partial
from ipaddress import ip_network
from random import Random
from urllib.parse import urlencode

import pytest
from confluent_kafka import Producer

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit, committed_offsets, delete_groups
from odradek.io.client.admin.topics import delete_topics
from odradek.io.client.link import Link
from odradek.io.testing import Broker, held_port
from odradek.io.web.console.app import PAGES, Needs, console
from odradek.io.web.console.options import Options
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.site import Site, bound
from odradek.io.web.users import Users
from tests.io.web.console.console_scene import MARKUP, ask, order, topic, write
from tests.support.waiting import wait_until

NAMES = {"topic": "orders", "group": "orders", "partition": 0, "offset": 1, "setting": "retention.ms", "id": 1}
FORM = {"name": "new", "confirm": "orders", "partitions": 9, "value": "1", "old": "604800000", "offsets": "orders:0:0"}
PATHS = [page.partition("{")[0] for page in PAGES]


@pytest.fixture(scope="module")
def broker():
    with Broker() as one, Client(one.bootstrap_servers) as client:
        topic(client, "orders", map(order, range(10)))
        commit(client, "orders", {TopicPartition("orders", 0): 4})
        yield one


@pytest.fixture
def serve(broker):
    def start(users=None, brokers=broker.bootstrap_servers, registry=None, patience_s=10, client_id="tests", **options):
        site = Site(bound("127.0.0.1:0"), users=users)
        connect = partial(Client, brokers, patience_s=patience_s, client_id=client_id)
        return stack.enter_context(console(connect, site, Options(interval_s=3600, **options), registry)).url

    with ExitStack() as stack:
        yield start


def everywhere(url, form=None, headers=None, **more):
    return {path: ask(f"{url}/{path}?{urlencode(NAMES | more)}", form, headers) for path in PATHS}


def assert_unchanged(broker, url):
    with Client(broker.bootstrap_servers) as client:
        topics = client.cluster(None).topics
        assert ("new" in topics, len(topics["orders"].partitions)) == (False, 1)
        assert committed_offsets(client, "orders") == {TopicPartition("orders", 0): 4}
    assert "10 messages" in ask(f"{url}/messages?topic=orders").text
    assert "this topic" not in ask(f"{url}/settings?topic=orders").text


def test_a_read_only_console_offers_no_change_and_makes_none(serve, broker):
    url = serve()
    writing = {page for page, (_, needs) in PAGES.items() if Needs.WRITES in needs}
    assert {path for path, response in everywhere(url, FORM).items() if response.status == 403} == writing
    assert not [
        page for response in everywhere(url).values() for page in writing if f'href="{page}'.encode() in response.body
    ]
    assert_unchanged(broker, url)


def test_a_change_needs_a_post_with_the_token_from_its_own_origin(serve, broker):
    url = serve(writable=True)
    everywhere(url, **FORM)
    assert {response.status for response in everywhere(url, FORM | {"token": "é"}).values()} == {403}
    assert {response.status for response in everywhere(url, FORM | {"token": ""}, {"Cookie": ""}).values()} == {403}
    assert {response.status for response in everywhere(url, FORM, {"Origin": "http://other.example"}).values()} == {403}
    assert_unchanged(broker, url)


def test_with_users_every_page_needs_a_password_and_only_writers_change(serve):
    url = serve(Users({"admin": "one", "viewer": "two"}), writers=("admin",))
    assert {response.status for response in everywhere(url).values()} == {401}
    for login, status in ((b"admin:one", 200), (b"viewer:two", 403), (b"admin:two", 401)):
        assert ask(f"{url}/create-topic", headers={"Authorization": b"Basic " + b64encode(login)}).status == status


def test_the_header_of_a_proxy_counts_only_from_the_proxy(serve):
    url, other = serve(user_header="X-User"), serve(user_header="X-User", proxies=(ip_network("127.0.0.9"),))
    assert {response.status for response in everywhere(url).values()} == {401}
    assert "viewer · read-only" in ask(url, headers={"X-User": "viewer"}).text
    assert ask(other, headers={"X-User": "viewer", "X-Forwarded-For": "127.0.0.9"}).status == 401


def test_hidden_and_masked_contents_are_on_no_page(serve):
    def showing(url, text, **more):
        return {path for path, response in everywhere(url, **more).items() if text in response.body}

    masking = serve(writable=True, masks=("email",))
    assert showing(serve(writable=True, hide_contents=True), b"spool") == set()
    assert showing(masking, b"spool") == {"messages", "tail", "download", "message", "bytes"}
    assert showing(masking, b"example.com") == showing(masking, b"example.com", view="text", format="csv") == set()
    assert "0 matches" in ask(f"{masking}/messages?topic=orders&q=example.com").text


def test_no_parameter_breaks_a_page_or_becomes_markup(serve):
    url, chance = serve(writable=True), Random(1)
    names = [*NAMES, "q", "at", "cursor", "until", "limit", "sort", "page", "tz", "view", "state", "near", "self"]
    names.append("waive")
    values = ["", "-1", "9" * 19, "0." + "9" * 19, "0001-01-01", "-" + "9" * 30 + "d", "²", "\0", "..", "x" * 5000]
    for name in names:
        for value in (MARKUP, chance.choice(values)):
            start = {"from": chance.choice(["time", "offset"]) if name == "at" else "newest"}
            for path, response in everywhere(url, **start, **{name: value}).items():
                assert response.status != 500, (path, name, value)
                assert b"<img src=x" not in response.body
                assert "default-src 'none'" in response.headers["content-security-policy"]


def test_a_page_that_refreshes_itself_sends_nothing_to_the_cluster(serve, monkeypatch):
    sent, send = [], Link.send
    monkeypatch.setattr(Link, "send", lambda link, *it, **more: sent.append(link._client_id) or send(link, *it, **more))
    url, refresh = serve(client_id="counted"), {"X-Refresh": "1"}
    wait_until(lambda: ask(f"{url}/metrics").status == 200, "the first metrics")
    assert ask(f"{url}/health/metrics").status == 200  # This waits for the first health check, in another thread.
    before = sent.count("counted")
    monkeypatch.setattr("odradek.io.web.console.watch.RECENT_S", 0)
    for page in ("", "cluster", "topics", "partitions", "consumers", "groups", "group"):
        assert b'id="live"' in ask(f"{url}/{page}?{urlencode(NAMES)}", headers=refresh).body
    assert sent.count("counted") == before > 0


def test_a_topic_and_a_group_that_were_deleted_since_the_snapshot_still_have_their_pages(serve, broker, monkeypatch):
    monkeypatch.setattr("odradek.io.web.console.watch.CHEAP_S", 0)  # Visitors cause no readings.
    with Client(broker.bootstrap_servers) as client:
        topic(client, "fleeting", [order(0)])
        commit(client, "fleeting", {TopicPartition("fleeting", 0): 0})
        url = serve()
        wait_until(lambda: "fleeting" in ask(f"{url}/groups").text, "the group in the snapshot")
        delete_groups(client, ["fleeting"]).checked()
        delete_topics(client, ["fleeting"]).checked()

        pages = [ask(f"{url}/{page}?topic=fleeting&group=fleeting") for page in ("group", "partitions", "consumers")]

        assert [page.status for page in pages] == [200] * 3
        assert "Retentionnot known" in pages[1].text
        assert "fleeting" not in client.cluster(None).topics


def test_a_broker_that_hangs_is_not_called_healthy(serve, broker, monkeypatch):
    monkeypatch.setattr("odradek.io.web.console.watch.OVERDUE_S", 0)
    monkeypatch.setattr("odradek.io.web.console.watch.CHEAP_S", 60)
    url = serve()
    wait_until(lambda: ask(f"{url}/metrics").status == 200, "the first metrics")
    broker.pause()
    try:
        wait_until(lambda: "slow to respond" in ask(url).text, "the notice of a slow cluster")
        assert "Healthy" not in ask(url).text
    finally:
        broker.resume()


@pytest.mark.parametrize("origin", ["oldest", "newest"])
def test_a_download_is_complete_when_reads_are_cut_by_size(serve, broker, monkeypatch, origin):
    monkeypatch.setattr("odradek.io.web.console.windows.WINDOW_BYTES_MAX", 500)
    with Client(broker.bootstrap_servers) as client:
        topic(client, origin)
        for first in range(0, 60, 5):
            write(client, origin, map(order, range(first, first + 5)))
    lines = ask(f"{serve()}/download?topic={origin}&from={origin}&scope=all").body.splitlines()
    assert [json.loads(line)["offset"] for line in lines] == sorted(range(60), reverse=origin == "newest")


def test_it_serves_pages_and_lag_under_a_path(serve):
    url = serve(base_path="/kafka")
    wait_until(lambda: ask(f"{url}/kafka/metrics").status == 200, "the first metrics")
    assert ask(f"{url}/kafka").headers["location"] == "/kafka/"
    assert not [path for path, response in everywhere(f"{url}/kafka").items() if b'="/' in response.body]
    assert "kafka_consumergroup_lag{" in ask(f"{url}/kafka/metrics").text
    assert json.loads(ask(f"{url}/kafka/v3/kafka/local/consumer/orders/lag").body)["status"]["totallag"] == 6


def test_a_cluster_and_a_registry_that_do_not_answer_are_named_without_their_password(serve):
    with held_port() as held:
        address = f"127.0.0.1:{held.getsockname()[1]}"
        url = serve(brokers=address, registry=RegistryClient(f"http://console:planted@{address}"), patience_s=0)
        wait_until(lambda: "The cluster cannot be read" in ask(url).text, "the notice of an unreadable cluster")
        answers = everywhere(url)
    assert "Healthy" not in answers[""].text
    assert (answers["schemas"].status, answers["messages"].status, answers["metrics"].status) == (502, 502, 503)
    assert not [path for path, response in answers.items() if response.status == 500 or b"planted" in response.body]


def test_it_shows_another_implementation_that_lacks_most_apis(serve):
    mock = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    mock.produce("orders", b"from the mock", partition=0)
    assert mock.flush(30) == 0
    (node,) = mock.list_topics(timeout=30).brokers.values()
    url = serve(brokers=f"{node.host}:{node.port}")
    wait_until(lambda: "orders" in ask(f"{url}/topics").text, "the topic in the list")
    answers = everywhere(url)
    assert "from the mock" in answers["messages"].text
    assert "Not available on this cluster" in answers["quotas"].text
    assert not [path for path, response in answers.items() if response.status == 500]


@pytest.mark.parametrize("origin", ["oldest", "newest"])
def test_a_message_above_the_budget_costs_only_its_own_row(serve, broker, monkeypatch, origin):
    monkeypatch.setattr("odradek.io.web.console.windows.RECORD_BYTES_MAX", 1 << 20)
    values, name = [b"first", bytes(3 << 20), b"last"], f"large-{origin}"
    producer = Producer(
        {"bootstrap.servers": broker.bootstrap_servers, "compression.type": "zstd", "message.max.bytes": 1 << 23}
    )
    for value in values:
        producer.produce(name, value)
    assert producer.flush(30) == 0
    url = serve()

    assert "too large" in ask(f"{url}/messages?topic={name}&from={origin}").text
    assert "read it with odradek consume" in ask(f"{url}/message?topic={name}&partition=0&offset=1").text
    lines = map(json.loads, ask(f"{url}/download?topic={name}&from={origin}&scope=all").body.splitlines())
    found = sorted((line["offset"], line["value"], "value_original" in line) for line in lines)
    assert found == [(0, "first", False), (1, None, True), (2, "last", False)]
