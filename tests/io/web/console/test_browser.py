"""The console in Chromium, against three nodes and a registry.  The last test breaks the cluster.

With SCREENSHOTS=DIR it keeps a picture of each page at both widths.
"""

import csv
import json
import re
import time
from datetime import datetime
from functools import partial
from types import SimpleNamespace
from urllib.parse import quote
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from confluent_kafka import Consumer, Producer
from playwright.sync_api import expect

from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.acls import create_acls
from odradek.io.client.admin.groups import commit, committed_offsets
from odradek.io.client.admin.partitions import reassign
from odradek.io.client.admin.quotas import alter_quotas
from odradek.io.client.admin.throttles import throttle
from odradek.io.client.admin.users import set_password
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Cluster
from odradek.io.web.console import search, watch
from odradek.io.web.console.app import OtherCluster, console
from odradek.io.web.console.connect_client import ConnectClient
from odradek.io.web.console.options import Options
from odradek.io.web.console.windows import windows
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.site import Site, bound
from tests.io.cli.test_replay_compacted import latest, table
from tests.io.tools.values.connect_data import change, envelope, struct
from tests.io.web.console.browsing import follow, look, submit, wait_for_refresh
from tests.io.web.console.connect_mock import ConnectMock
from tests.io.web.console.console_scene import MARKUP, WAIT_S, ask, order, record, register, topic, write
from tests.support.chromium import chromium
from tests.support.waiting import wait_until

CONFIG = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "auto.create.topics.enable": "false",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
}
BEGIN_MS = (int(time.time()) - 3600) * 1000
LARGE = b"0123456789" * 1_000_000
ODD = [
    record(LARGE, b"large"),
    record(MARKUP.encode(), MARKUP.encode(), [(b"<b>", MARKUP.encode())]),
    record(bytes(range(256)), b"\xff\0", [(b"trace", b"\x80\n"), (b"none", None)]),
    record(None, b"tombstone"),
    record(b"", b""),
    record(b"=1+1"),
    record(b'{"id":9007199254740993,"price":1.10}'),
    record("\nline\n\u202eright".encode()),
    record(b"windows\r\n"),
]


@pytest.fixture(scope="module")
def world():
    cluster = Cluster(config=CONFIG)
    for node, rack in zip(cluster.nodes, "abc", strict=True):
        node.config["broker.rack"] = f"zone-{rack}"
    connect = partial(Client, cluster.bootstrap_servers)
    with cluster, connect() as client, SchemaRegistry(connect) as registry, pytest.MonkeyPatch.context() as patch:
        patch.setattr(search, "SEARCH_S", WAIT_S)  # A slow machine gets the same pages.
        patch.setattr(watch, "REST", 0)
        patch.setattr(watch, "CHANGE_WAIT_S", WAIT_S)
        topic(client, "orders", [order(n, BEGIN_MS + 1000 * n) for n in range(600)], 6, retention_ms=259_200_000)
        topic(client, "odd", ODD, max_message_bytes=11_000_000)
        for name in ("clicks", "copies", "ledger", "payments", "warehouse.inventory.stock_movements.dead_letters.v2"):
            topic(client, name)
        commit(client, "billing", {TopicPartition("orders", n): 90 - 12 * n for n in range(6)})
        commit(client, "returns", {TopicPartition("orders", n): 100 - (n == 4) for n in range(6)})
        commit(client, MARKUP, {TopicPartition("odd", 0): len(ODD)})
        options = Options(name="staging", writable=True, interval_s=1)
        site, schemas = Site(bound("127.0.0.1:0")), RegistryClient(registry.url)
        with (
            ConnectMock() as mock,
            console(connect, site, options, schemas, (), {"staging": ConnectClient(mock.url)}) as server,
        ):
            yield SimpleNamespace(cluster=cluster, client=client, registry=registry.url, url=server.url, connect=mock)


@pytest.fixture(scope="module")
def tab(world):
    with chromium(WAIT_S) as browser:
        yield browser.new_page(base_url=world.url, reduced_motion="reduce")


@pytest.fixture
def page(tab):
    yield tab
    assert tab.page_errors() == []
    assert [message.text for message in tab.console_messages() if "Content Security" in message.text] == []
    tab.context.clear_cookies()


def refused(page, text, button, **fields):
    submit(page, button, **fields)
    assert text in page.inner_text("#error")
    assert {name: page.input_value(f"[name={name.rstrip('_')}]") for name in fields} == fields


def keys(page):
    return [int(text.strip().removeprefix("order-")) for text in page.locator("td.key").all_inner_texts()]


def saved(page, selector):
    with page.expect_download() as download:
        page.click(selector)
    return download.value.path().read_bytes()


def test_messages_are_read_from_the_end_an_offset_and_a_time(page):
    page.goto("topics")
    follow(page, "orders")
    look(page, "messages", "read 50 of 600 offsets")
    assert keys(page) == list(range(599, 549, -1))
    follow(page, "Older")
    assert keys(page) == list(range(549, 499, -1))
    submit(page, "Search", from_="offset", at=97, partition=2)
    assert keys(page) == [584, 590, 596]
    refused(page, "not a whole number", "Search", at="ten")
    refused(page, "not a time", "Search", from_="time", at="yesterday")
    submit(page, "Search", at=BEGIN_MS + 598_000, partition="")
    assert keys(page) == [598, 599]
    submit(page, "Search", at="-1s")
    look(page, "no-messages", "No messages here")


def test_a_row_opens_in_place_with_its_headers(page):
    page.goto("messages?topic=orders&q=$.id = 10 or $.id = 9")
    header = page.locator(".value dd").first
    expect(header).to_be_hidden()
    page.locator(".value summary").first.click()
    expect(header).to_be_visible()
    assert (keys(page), header.inner_text()) == ([10, 9], "shop")
    look(page, "opened")


def test_links_lead_to_another_cluster_and_back(page, world):
    connect, options = partial(Client, world.cluster.bootstrap_servers), Options(base_path="/kafka")
    with console(connect, Site(bound("127.0.0.1:0")), options, others=[OtherCluster("eu", connect)]) as server:
        page.goto(f"{server.url}/kafka/topics")
        for name in ("eu", "local"):
            page.click("text=Other clusters")
            look(page, "clusters")
            page.click(f".others >> text={name}")
            expect(page.locator(".where strong")).to_have_text(name)
        page.goto("about:blank")


def test_a_query_is_typed_and_answered(page, monkeypatch):
    monkeypatch.setattr("odradek.io.web.console.pages.query.QUERY_S", WAIT_S)
    page.goto("query")
    submit(page, "Run", sql="select status, count(*), sum(total) from orders group by 1 order by 1")
    look(page, "query", "3 rows", "refunded", "300")
    page.fill("#sql", "select  from orders")
    page.evaluate("document.querySelector('#sql').setSelectionRange(7, 7)")
    page.click("summary[title=orders]")
    page.click("[data-insert=customer]")
    submit(page, "Run")
    look(page, "query-rows", "500 rows", "Zürich")
    assert page.locator(".result tbody tr").first.bounding_box()["height"] < 40
    assert saved(page, "#download-rows").decode("utf-8-sig").startswith("customer\n")


def test_a_filter_says_how_it_was_read_and_how_far_it_looked(page):
    page.goto("messages?topic=orders")
    refused(page, "The filter is not valid", "Search", q="$.total >")
    look(page, "bad-filter")
    submit(page, "Search", q="id < 40 and header.source = shop")
    assert keys(page) == [30, 20, 10, 0]
    look(page, "filtered", "the condition $.id < 40 and header.source = shop", "searched to the end, 600 offsets")
    submit(page, "Search", q="customer.city=New York", latest="-1m")
    look(page, "no-match", "the text customer.city=New York", "put a value with blanks in double quotes")


@pytest.fixture
def held_steps(page, monkeypatch):
    """The requests with which a search goes on. Each waits until the test lets it continue."""
    monkeypatch.setattr(search, "RECORDS_MAX", 1)
    held = []
    page.route(re.compile("shown="), lambda route: held.append(route))  # noqa: PLW0108 - Playwright rejects built-ins
    yield held
    page.unroute_all(behavior="ignoreErrors")


def next_step(page, held):
    wait_until(lambda: page.evaluate("1") and held, "the page's next request")
    return held.pop()


def test_a_search_goes_on_by_itself_until_its_page_is_full(page, monkeypatch):
    monkeypatch.setattr(search, "RECORDS_MAX", 1)
    page.goto("messages?topic=orders&q=id = 590 or id = 300 or id < 4&limit=4")
    expect(page.locator("#status")).to_contain_text("4 matches")
    expect(page.locator("#stop")).to_be_hidden()
    assert keys(page) == [590, 300, 3, 2]
    lines = saved(page, "#download-page >> text=JSON lines").splitlines()
    assert [json.loads(line)["key"] for line in lines] == [f"order-{number}" for number in keys(page)]
    follow(page, "Link to these messages")
    expect(page.locator("#status")).to_contain_text("4 matches")
    assert keys(page) == [590, 300, 3, 2]
    follow(page, "Older")
    expect(page.locator("#status")).to_contain_text("2 matches · searched to the end")
    assert keys(page) == [1, 0]


def test_a_search_shows_its_progress_and_can_be_stopped(page, held_steps):
    page.goto("messages?topic=orders&q=key = order-3&limit=1")
    look(page, "searching", "searched 48 of 600 offsets", "Nothing so far")
    next_step(page, held_steps).continue_()
    expect(page.locator("#progress")).to_have_attribute("value", "96")
    step = next_step(page, held_steps)
    page.click("text=Stop")
    with page.expect_request_finished():
        step.continue_()
    look(page, "stopped", "searched 96 of 600 offsets · stopped")
    assert not held_steps
    page.click("text=Continue")
    next_step(page, held_steps).abort()
    expect(page.locator("#status")).to_contain_text("interrupted")
    page.unroute_all()
    page.click("text=Continue")
    expect(page.locator("#status")).to_contain_text("1 match")
    assert keys(page) == [3]


def test_downloads_have_the_page_or_all_matches(page, monkeypatch):
    monkeypatch.setattr("odradek.io.web.console.pages.messages.DOWNLOAD_STEP", 70)
    page.goto("messages?topic=orders&q=東京")
    follow(page, "Older")
    lines = saved(page, "#download-page >> text=JSON lines").splitlines()
    assert [json.loads(line)["key"] for line in lines] == [f"order-{number}" for number in keys(page)]
    rows = csv.DictReader(saved(page, "#download-all >> text=CSV").decode("utf-8-sig").splitlines())
    assert [json.loads(row["value"])["id"] for row in rows] == list(range(599, 0, -3))


def test_odd_records_are_shown_as_what_they_are(page):
    page.goto("messages?topic=odd")
    look(page, "odd", MARKUP, "10.0 MB", "null", "empty", "=1+1", "9007199254740993", "1.10", "00 01 02", "\\u202e")
    follow(page, "Partition 0, offset 0")
    look(page, "large", "The download contains the whole value")
    assert saved(page, "#value >> text=Download") == LARGE
    follow(page, "Next")
    look(page, "markup")
    assert page.inner_text("#value pre") == MARKUP
    follow(page, "Next")
    look(page, "binary", "@ABCDEFGHIJKLMNO")
    assert page.goto("message?topic=odd&partition=0&offset=99").status == 404
    look(page, "missing", "it has offsets 0 to 8")


def test_a_message_is_produced(page):
    page.goto("messages?topic=payments")
    follow(page, "Produce a message")
    refused(page, "not valid Hex", "Produce", value="xyz", value_as="hex")
    refused(page, "has no content", "Produce", value_as="null")
    refused(page, "not valid JSON", "Produce", value=MARKUP, value_as="json")
    refused(page, "name=value", "Produce", value=order(1).value.decode(), headers="source: web")
    look(page, "produce")
    submit(page, "Produce", key="order-1", headers="source=web")
    look(page, "message", "Produced a message to payments", '"city": "Zürich"', "web")


def test_a_message_that_is_sent_again_has_the_same_bytes(page, world):
    originals = [ODD[index] for index in (2, 3, 4, 7, 8)]
    write(world.client, "copies", originals)
    for offset in range(5):
        page.goto(f"produce?topic=copies&partition=0&offset={offset}")
        submit(page, "Produce")
    copies, *_ = windows(world.client, "copies", False, {0: range(5, 10)}, True)[0]
    assert [copy[2:] for copy in copies] == [original[2:] for original in originals]


def test_the_tail_shows_what_arrives_and_a_link_keeps_its_messages(page, world):
    write(world.client, "clicks", [order(0)])
    page.goto("messages?topic=clicks&q=paid")
    link = page.get_attribute("text=Link to these messages", "href")
    page.click("text=Live tail")
    write(world.client, "clicks", map(order, range(1, 5)))
    look(page, "tail", "Live: 2 new")
    assert keys(page) == [4, 2, 0]
    write(world.client, "clicks", map(order, range(5, 205)))
    expect(page.locator("#status")).to_contain_text("skipped to keep up")
    page.goto(link)
    assert keys(page) == [0]


def test_a_topic_is_created_changed_and_deleted(page, world):
    page.goto("topics")
    follow(page, "Create topic")
    refused(page, "already exists", "Create topic", name="orders")
    refused(page, "INVALID_TOPIC", "Create topic", name="a b")
    refused(page, "Partitions:", "Create topic", name="returns", partitions="0")
    refused(page, "INVALID_REPLICATION_FACTOR", "Create topic", partitions="2", replicas="4")
    look(page, "create")
    submit(page, "Create topic", replicas=2, settings="retention.ms = 86400000")
    follow(page, "Add partitions")
    refused(page, "from 3 to", "Add partitions", partitions="1", confirm="returns")
    look(page, "grow")
    submit(page, "Add partitions", partitions=5)
    expect(page.locator(".map tbody .leads")).to_have_count(5)
    look(page, "new-topic")
    follow(page, "Settings")
    follow(page, "Change retention.ms")
    refused(page, "INVALID_CONFIG", "Review", value="soon")
    look(page, "change")
    submit(page, "Review", value=7_200_000)
    look(page, "review", "24 h", "2 h")
    assert "this topic 86400000" in ask(f"{world.url}/settings?topic=returns").text
    submit(page, "Apply the change")
    look(page, "settings", "this topic 7200000")
    follow(page, "Change retention.ms")
    assert ask(page.url, {"old": "86400000", "value": "1000"}).status == 409
    submit(page, "Use the default")
    submit(page, "Apply the change")
    assert "this topic" not in page.inner_text("table")
    follow(page, "Delete topic")
    refused(page, "Nothing was changed", "Delete topic", confirm="yes")
    look(page, "delete")
    submit(page, "Delete topic", confirm="returns")
    expect(page.locator("table")).not_to_contain_text("returns")


def test_offsets_are_reset_after_a_preview(page, world):
    name = "../reports?a=1&b #ü"
    offsets = partial(committed_offsets, world.client, name)
    before = {TopicPartition("orders", n): 20 * n for n in range(6)}
    commit(world.client, name, before)
    page.goto("groups")
    follow(page, name)
    follow(page, "Reset offsets")
    refused(page, "not a whole number", "Preview", to="shift", at="one")
    refused(page, "no offsets in partition 9", "Preview", at="1", partition="9")
    look(page, "reset")
    submit(page, "Preview", to="time", at=BEGIN_MS + 240_000, partition="")
    look(page, "preview", "skips 40", "no change", "reads 60 again")
    assert offsets() == before
    submit(page, "Reset offsets")
    follow(page, "Reset offsets")
    submit(page, "Preview", to="shift", at=1, partition=3)
    submit(page, "Reset offsets")
    assert offsets() == dict.fromkeys(before, 40) | {TopicPartition("orders", 3): 41}
    follow(page, "Delete group")
    refused(page, "Nothing was changed", "Delete group", confirm="")
    look(page, "delete-group")
    submit(page, "Delete group", confirm=name)
    assert offsets() == {}


def test_groups_show_members_lag_and_verdict(page, world):
    commit(world.client, "shipping", {TopicPartition("orders", n): 100 for n in range(6)})
    with Consumer({"bootstrap.servers": world.cluster.bootstrap_servers, "group.id": "shipping"}) as consumer:
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment(), "an assignment")
        page.goto("group?group=shipping")
        look(page, "members", "orders: 0, 1, 2, 3, 4, 5", "Keeps up")
        follow(page, "Reset offsets")
        refused(page, "stop its consumers first", "Preview")
        page.goto("groups")
        look(page, "groups", MARKUP)
        submit(page, "Find", state="Stable")
        assert "billing" not in page.inner_text("table")
    page.goto(f"group?group={quote(MARKUP)}")
    look(page, "odd-group", MARKUP)
    page.goto("consumers?topic=orders")
    look(page, "consumers", "shipping")
    follow(page, "billing")
    look(page, "group", "STOP", "240")
    follow(page, "orders-0")
    assert keys(page) == list(range(540, 600, 6))
    page.goto("group?group=returns")
    look(page, "stopped-first", "STOP")
    expect(page.locator("td.name").first).to_have_text("orders-4")


def test_schemas_are_shown_and_decode_messages(page, world):
    fields = [{"name": "sku", "type": "string"}, {"name": "count", "type": "int"}]
    avro = register(world.registry, "stock-value", {"type": "record", "name": "Stock", "fields": fields})
    fields = [fields[0], {"name": "count", "type": "long"}, {"name": "note", "type": "string", "default": MARKUP}]
    register(world.registry, "stock-value", {"type": "record", "name": "Stock", "fields": fields})
    proto = register(world.registry, "shelves", 'syntax = "proto3"; message Shelf { int32 count = 1; }', "PROTOBUF")
    plain = register(world.registry, "prices", {"type": "object"}, "JSON")
    values = [avro + b"\x0aspool\x0e", proto + b"\0\x08\x07", plain + b'{"count": 7}', b"\0\0\0\x10\0rest"]
    topic(world.client, "stock", map(record, values))
    page.goto("schemas")
    look(page, "schemas", "Avro", "Protobuf", "JSON Schema")
    follow(page, "stock-value")
    look(page, "schema", "BACKWARD", "Version 2")
    submit(page, "Show", against=1)
    look(page, "difference")
    assert '"int"' in page.inner_text("del")
    page.goto("messages?topic=stock&q=$.count = 7")
    look(page, "decoded", "3 matches", '"sku": "spool"', "Avro", "Protobuf", "JSON Schema")
    follow(page, "Partition 0, offset 1")
    follow(page, "Schema 3")
    look(page, "protobuf", "message Shelf")
    page.goto("message?topic=stock&partition=0&offset=3")
    look(page, "undecoded", "was not decoded", "00 00 00 10")
    assert page.goto("schema?subject=none").status == 404


def test_schemas_acls_and_purges_have_forms(page, world):
    page.goto("register-schema")
    refused(page, "Nothing was changed", "Register", subject="notes-value", schema='"string"')
    look(page, "register")
    submit(page, "Register", confirm="notes-value")
    follow(page, "Set compatibility")
    look(page, "compatibility", "BACKWARD")
    topic(world.client, "notes")
    page.goto("produce?topic=notes")
    page.get_by_role("link", name="Fill in a sample value").click()
    assert page.input_value("#value") == '"text"'
    look(page, "produce-schema", "notes-value, version 1")
    page.goto("create-acl")
    look(page, "create-acl")
    submit(page, "Create ACL", principal="User:eve", name="notes", confirm="User:eve")
    look(page, "editable-acls", "topic notes")
    follow(page, "Delete")
    look(page, "delete-acl", "User:eve")
    submit(page, "Delete ACL", confirm="User:eve")
    page.goto("create-user")
    look(page, "create-user", "Repeat the password")
    page.goto("delete-subject?subject=notes-value")
    look(page, "delete-subject", "deletes version 1 of subject")
    page.goto("purge-topic?topic=orders")
    look(page, "purge", "cannot be undone")


def test_users_acls_and_quotas_are_listed(page, world):
    set_password(world.client, "billing", "planted")
    acl = Acl(ResourceType.TOPIC, "orders", PatternType.PREFIXED, "User:billing", "*", Operation.READ, Permission.ALLOW)
    create_acls(world.client, [acl, acl._replace(operation=Operation.WRITE, permission=Permission.DENY)])
    alter_quotas(world.client, (("user", "billing"),), {"producer_byte_rate": 5e6})
    wait_until(lambda: "billing" in ask(f"{world.url}/quotas").text, "the quota in the list")
    for name, text in (("users", "SCRAM-SHA-512"), ("acls", "topic with the prefix orders"), ("quotas", "5.0 MB/s")):
        page.goto(name)
        look(page, name, "billing", text)


def test_the_production_check_shows_gaps_with_commands_and_takes_waivers(page):
    page.goto("cluster")
    follow(page, "Production check")
    look(page, "check", "Not ready", "has no TLS", "odradek topic alter")
    submit(page, "Check again", waive="tls")
    expect(page.locator("main")).not_to_contain_text("has no TLS")
    expect(page.locator("#verdict")).to_contain_text("1 waived")


def test_connections_are_listed_by_client_and_one_by_one(page, world):
    with Client(world.cluster.bootstrap_servers, client_id="<b>leaky</b>") as leaky:
        leaky.metadata()
        page.goto("cluster")
        follow(page, "Connections")
        look(page, "connections", "<b>leaky</b>", "User:ANONYMOUS")
        submit(page, "Find", q="leaky", view="each")
        expect(page.locator("main tbody tr").first).to_contain_text("port")


def test_transactions_are_listed_and_their_messages_read(page, world):
    producer = Producer({"bootstrap.servers": world.cluster.bootstrap_servers, "transactional.id": "ledger-writer"})
    producer.init_transactions(WAIT_S)
    producer.list_topics("ledger", WAIT_S)
    for number, end in enumerate((producer.commit_transaction, producer.abort_transaction, producer.flush)):
        producer.begin_transaction()
        producer.produce("ledger", b"entry", b"order-%d" % number)
        producer.flush(WAIT_S)
        end(WAIT_S)
    page.goto("transactions")
    look(page, "transactions", "ledger-writer", "Ongoing")
    follow(page, "ledger")
    assert keys(page) == [2, 1, 0]
    look(page, "outcomes")
    page.click("form summary")
    submit(page, "Search", isolation="committed")
    assert keys(page) == [0]
    follow(page, "Partition 0, offset 0")
    follow(page, "Next")
    assert page.inner_text("h1") == "Partition 0, offset 2"
    producer.abort_transaction(WAIT_S)


def test_the_keyboard_leads_to_a_message(page):
    page.goto("./")
    for typed in ("gt", "/orders\n", "j\n", "jjk\n"):
        with page.expect_navigation():
            page.keyboard.type(typed)
    assert page.inner_text("#key pre") == "order-599"


def test_zone_and_theme_are_chosen_and_a_link_keeps_its_zone(page):
    page.goto("preferences")
    refused(page, "not a time zone", "Save", zone="Moon")
    submit(page, "Save", zone="Asia/Tokyo", theme="dark")
    look(page, "preferences", "Saved")
    assert page.evaluate("getComputedStyle(document.body).backgroundColor") == "rgb(19, 20, 24)"
    local = f"{datetime.fromtimestamp(BEGIN_MS / 1000 + 590, ZoneInfo('Asia/Tokyo')):%Y-%m-%d %H:%M:%S}"
    page.goto("messages?topic=orders")
    submit(page, "Search", from_="time", at=local)
    look(page, "dark", local)
    page.context.clear_cookies()
    page.reload()
    assert keys(page) == list(range(590, 600))


def test_the_cluster_and_its_topics_are_described(page):
    page.goto("./")
    look(page, "overview", "billing", re.compile("Healthy|brokers are healthy|nearly full"))
    follow(page, "All topics")
    look(page, "topics")
    assert page.inner_text("td.name") == "odd"
    with page.expect_navigation():
        page.click("text=Include internal topics")
    expect(page.locator("table")).to_contain_text("__consumer_offsets")
    page.goto("partitions?topic=orders")
    look(page, "partitions", "3 replicas each", "600")
    page.goto("cluster")
    look(page, "cluster", "rack zone-b", "controller", "voter", "% used", "odradek.version")
    follow(page, "Settings")
    look(page, "broker", "zone-a")
    follow(page, "Next")
    submit(page, "Find", q="broker.rack")
    assert page.locator("tbody tr").count() == 1


def test_changes_of_a_database_show_their_rows_and_picked_fields(page, world):
    row = {"id": 1, "price": "A7Y=", "day": 20512, "email": "ann@example.com"}
    other = {"id": 2, "price": "BNI=", "day": 20513, "email": MARKUP}
    events = [("r", None, row), ("c", None, other), ("u", row, row | {"price": "JxA="}), ("d", other, None)]
    keys = [envelope(struct(id="int32"), id=number) for number in (1, 2, 1, 2)]
    page.goto("create-topic")
    refused(page, "is not a duration", "Create topic", name="changes", retention="3")
    look(page, "create-topic-retention")
    submit(page, "Create topic", retention="3d", cleanup="compact,delete")
    write(world.client, "changes", [record(change(*event), key) for event, key in zip(events, keys, strict=True)])

    page.goto("messages?topic=changes")
    follow(page, "+ after.price")
    follow(page, "+ after.day")
    assert page.locator("td.picked").all_inner_texts()[2:4] == ["100.00", "2026-02-28"]
    page.locator(".value summary").nth(1).click()
    look(page, "changes", 'update {"price": "100.00"')
    page.goto("message?topic=changes&partition=0&offset=0")
    look(page, "change")
    follow(page, "Show its payload")
    expect(page.locator("#value")).to_contain_text('"9.50"')
    page.goto("change-setting?topic=changes&setting=retention.ms")
    look(page, "change-retention", "It is 259200000")
    submit(page, "Review", value="1h")
    expect(page.locator("main")).to_contain_text("3600000")


def test_dead_letters_go_back_after_a_preview(page, world):
    def letter(number, source):
        fields = {"topic": source, "partition": "0", "offset": str(number), "exception.message": f"Timeout {MARKUP}"}
        headers = [(f"__connect.errors.{name}".encode(), text.encode()) for name, text in fields.items()]
        return record(order(number).value, str(UUID(int=7**45 + number)).encode(), headers)

    topic(world.client, "jobs")
    topic(world.client, "jobs-dlq", [letter(0, "jobs"), letter(1, "jobs"), letter(2, "deleted")])
    page.goto("messages?topic=jobs-dlq")
    look(page, "dead-letters")
    submit(page, "Send all 3 on this page back")
    look(page, "replay", "The target topic does not exist")
    assert "0 messages" in ask(f"{world.url}/messages?topic=jobs").text
    submit(page, "Send 2 messages back", to="copies")  # Another target needs another preview.
    submit(page, "Send 3 messages to copies", to="")
    submit(page, "Send 2 messages back")

    page.get_by_label("Select 0 / 2").check()
    submit(page, "Send the selected back")
    submit(page, "Preview", to="jobs")
    submit(page, "Send 1 message to jobs")
    look(page, "dead-letters-sent", "from jobs:0@1", "sent to jobs")
    sent = ask(f"{world.url}/messages?topic=jobs").text
    assert ("3 messages" in sent, "__connect" in sent) == (True, False)


def test_a_letter_overwrites_a_newer_value_after_a_preview_of_that(page, world):
    table(world.client, "customers", [(b"ann", b"old address"), (b"bob", b"current"), (b"ann", b"new")], range(2))
    page.goto("message?topic=customers-dlq&partition=0&offset=0")
    look(page, "dead-letter", "from customers:0@0")
    page.goto("replay?topic=customers-dlq&messages=0.0_0.1")
    look(page, "replay-held", "1 message is held back")
    page.get_by_label("Overwrite newer values").check()
    submit(page, "Send 1 message back")
    look(page, "replay-overwrite", "This cannot be undone")
    submit(page, "Send 2 messages back")
    assert latest(world.client, "customers")[b"ann"] == b"old address"


def test_a_deleted_topic_is_restored_from_the_trash(page, world):
    topic(world.client, "receipts", map(order, range(9)), 3)
    page.goto("delete-topic?topic=receipts")
    submit(page, "Delete topic", confirm="receipts")
    wait_until(lambda: b"restore-topic" in ask(f"{world.url}/trash?q=receipts").body, "the topic in the trash")
    page.goto("trash?q=receipts")
    look(page, "trash", "deleted")
    follow(page, "Restore")
    wait_until(
        lambda: ask(page.url).text.count("complete 0 to 2") == 3, "the complete partitions"
    )  # Each broker learns of the deletion by itself.
    page.reload()
    look(page, "restore", "0 to 2")
    submit(page, "Restore receipts")
    wait_until(lambda: "9 messages" in ask(f"{world.url}/messages?topic=receipts").text, "the restored messages")


def test_a_failed_task_is_examined_and_restarted_and_the_page_outlasts_connect(page, world):
    commit(world.client, "connect-warehouse", {TopicPartition("orders", n): 70 + n for n in range(6)})
    page.goto("connectors")
    look(page, "connectors", "task failed", "password authentication failed", "165")
    follow(page, "warehouse")
    page.get_by_text("Stack trace").click()
    wait_for_refresh(page)
    expect(page.locator("details pre")).to_be_visible()
    look(page, "connector", "Failed: task 1")
    submit(page, "Restart task 1")
    submit(page, "Pause")
    look(page, "connector-paused", "paused", "Resume")
    world.connect.failure = (500, {"message": "Request timed out"})
    look(page, "connect-down", "HTTP 500")
    world.connect.failure = None
    expect(page.locator("main")).to_contain_text("Resume")


def test_an_open_page_shows_a_reassignment_and_then_a_dead_broker(page, world):
    client = world.client
    topic(client, "archive", [record(LARGE[:500_000])] * 30, 3, [[1], [2], [3]], min_insync_replicas=1)
    moved = {TopicPartition("archive", 0): [2]}
    page.goto("cluster")
    throttle(client, moved, 1000)
    reassign(client, moved)
    look(page, "moving", "1 → 2", "% of 5.0 MB")
    world.cluster.nodes[2].kill()
    look(page, "broken", "Broker 3 is down", "1 partition without a leader", "partitions under-replicated")
    page.goto("partitions?topic=orders")
    expect(page.locator(".map tbody .replica.bad")).to_have_count(6)
    look(page, "broken-map")
    page.goto("messages?topic=archive&limit=2")
    look(page, "broken-messages", "have no leader and were not read", "2 messages")
    page.goto("about:blank")
