"""The console says why groups and topics suffer, in Chromium. Every text that a client may choose is markup."""

from contextlib import ExitStack
from functools import partial
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka import TopicPartition as Offset
from playwright.sync_api import expect

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit, delete_groups, delete_offsets
from odradek.io.client.admin.logs import delete_records
from odradek.io.client.member import GroupMember
from odradek.io.testing import Broker
from odradek.io.web.console import watch
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.console.pages import groups as groups_page
from odradek.io.web.console.pages import topics as topics_page
from odradek.io.web.console.pages.cluster import SHOWN
from odradek.io.web.site import Site, bound
from tests.io.web.console.browsing import follow, look, submit, wait_for_refresh
from tests.io.web.console.console_scene import MARKUP, WAIT_S, ask, record, topic, write
from tests.support.chromium import chromium
from tests.support.waiting import wait_until

CONFIG = {
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}
ORDERS = TopicPartition("orders", 0)
TRANSACTIONAL_ID = f"enricher{MARKUP}"


@pytest.fixture(scope="module")
def browser():
    with chromium(WAIT_S) as started:
        yield started


@pytest.fixture
def world(monkeypatch):
    """A broker with ten orders, and the function that starts a console for it."""
    monkeypatch.setattr(watch, "REST", 0)
    monkeypatch.setattr(groups_page, "CAUSES_WAIT_S", WAIT_S)  # A slow machine gets the same pages.
    monkeypatch.setattr(topics_page, "OBSERVE_WAIT_S", WAIT_S)
    with Broker(config=CONFIG) as broker, Client(broker.bootstrap_servers) as client, ExitStack() as stack:

        def serve(**options):
            connect = partial(Client, broker.bootstrap_servers)
            return stack.enter_context(console(connect, Site(bound("127.0.0.1:0")), Options(interval_s=0.3, **options)))

        topic(client, "orders", [record(b"x")] * 10, retention_ms=3 * 86_400_000)
        yield SimpleNamespace(client=client, serve=serve, config={"bootstrap.servers": broker.bootstrap_servers})


@pytest.fixture
def page(browser, world):
    with browser.new_page(base_url=world.serve(writable=True).url, reduced_motion="reduce") as tab:
        yield tab
        assert tab.page_errors() == []
        assert [message.text for message in tab.console_messages() if "Content Security" in message.text] == []


def hold_offset_in_transaction(world, group):
    """Leave a transaction open as a crashed service does. It has written an order, and committed for the group."""
    commit(world.client, group, {ORDERS: 2})
    producer = Producer(world.config | {"transactional.id": TRANSACTIONAL_ID, "transaction.timeout.ms": 900_000})
    producer.init_transactions(WAIT_S)
    producer.begin_transaction()
    with Consumer(world.config | {"group.id": group}) as consumer:
        producer.send_offsets_to_transaction([Offset("orders", 0, 5)], consumer.consumer_group_metadata(), WAIT_S)
    return producer


def test_a_group_leads_with_its_verdict_and_cause_also_after_a_refresh(page, world):
    producer = hold_offset_in_transaction(world, "enricher")
    with Consumer(world.config | {"group.id": "enricher", "client.id": MARKUP}) as consumer:
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment(), "an assignment")
        page.goto("group?group=enricher")
        cause = page.locator("#cause")
        expect(cause).to_contain_text("STALL")
        expect(cause.locator("[data-cause=pending-offsets]")).to_contain_text(TRANSACTIONAL_ID)
        page.reload()
        wait_for_refresh(page)
        look(page, "cause", TRANSACTIONAL_ID)
        expect(cause.locator("code")).to_contain_text(f"-b {world.config['bootstrap.servers']}")
        expect(cause).not_to_contain_text("stays at offset")
        order = page.evaluate("[...document.querySelectorAll('main .card, #rebalances')].map(part => part.id)")
        assert (order[0], "rebalances" in order) == ("cause", True)
        assert page.locator("#history td:nth-child(2)").all_inner_texts() == ["rebalance", "member joined"]
        page.goto("./")
        look(page, "cause-in-overview", "enricher", "pending in an open transaction")
    producer.abort_transaction(WAIT_S)


def test_the_preview_of_a_reset_warns_of_pending_offsets_while_the_transaction_is_open(page, world):
    producer = hold_offset_in_transaction(world, "enricher")
    page.goto("reset-offsets?group=enricher")
    submit(page, "Preview", to="end")
    look(page, "preview-pending", "pending in an open transaction", TRANSACTIONAL_ID)
    producer.abort_transaction(WAIT_S)
    wait_until(lambda: "pending in" not in ask(page.url, {"to": "end"}).text, "a preview without the warning")


def test_a_group_that_has_jumped_over_deleted_records_warns_and_its_twin_keeps_up(page, world):
    commit(world.client, "overtaken", {ORDERS: 1})
    commit(world.client, "finished", {ORDERS: 10})
    delete_records(world.client, {ORDERS: 5}).checked()
    page.goto("group?group=overtaken")
    expect(page.locator("#cause")).to_contain_text("4 records were deleted before they were read")
    commit(world.client, "overtaken", {ORDERS: 10})
    expect(page.locator("#cause .badge")).to_have_text("WARN")
    page.reload()
    expect(page.locator("#cause [data-cause=records-lost]")).to_contain_text("4 ")
    look(page, "past-loss", "1 in trouble")
    assert "keeps up" not in page.inner_text("main").lower()
    page.goto("./")
    expect(page.locator("#behind td.name")).to_have_text(["overtaken"])
    page.goto("group?group=finished")
    expect(page.locator("#cause")).to_have_text("OK Keeps up.")


def test_the_overview_counts_the_groups_that_it_leaves_out(page, world):
    for number in range(SHOWN):
        commit(world.client, f"stopped-{number}", {ORDERS: number})
    page.goto("./")
    expect(page.locator("#behind .badge")).to_have_text(["STOP"] * SHOWN)
    expect(page.locator("#behind footer")).to_have_count(0)
    for name in ("late", "later"):
        commit(world.client, name, {ORDERS: 9})
    look(page, "left-out", "2 more groups, 2 of them in trouble")
    assert "Healthy." not in page.inner_text("main")
    follow(page, "2 more groups, 2 of them in trouble")
    expect(page.locator("tbody .badge")).to_have_text(["STOP"] * (SHOWN + 2))


def test_a_topic_shows_its_retention_its_writers_and_what_was_observed(page, world):
    topic(world.client, "small", max_message_bytes=100, cleanup_policy="compact")
    page.goto("messages?topic=small")
    expect(page.locator("#summary dd")).to_contain_text(["keeps the last record of each key, for ever", "none known"])
    producer = Producer(world.config | {"client.id": MARKUP})
    for value in (b"fits", bytes(200)):
        producer.produce("small", value, b"key")
        assert producer.flush(WAIT_S) == 0

    for tab in ("Partitions", "Groups", "Settings", "Messages"):
        follow(page, tab)
        expect(page.locator("#summary [data-cause=records-rejected]")).to_contain_text(MARKUP)
        expect(page.locator("#summary .facts")).to_contain_text(MARKUP)
    page.click("#writers summary")
    look(page, "writers", "User:ANONYMOUS", "127.0.0.1", "confluent-kafka-python")
    page.goto("partitions?topic=orders")
    wait_for_refresh(page)
    look(page, "retention", "3 days")
    expect(page.locator(".observations")).to_have_count(0)


def test_a_group_that_is_gone_says_what_became_of_its_offsets(page, world):
    commit(world.client, "weekly", {ORDERS: 7})
    delete_offsets(world.client, "weekly", [ORDERS])
    delete_groups(world.client, ["weekly"])
    wait_until(lambda: page.goto("group?group=weekly").status == 404, "a snapshot without the group")
    look(page, "group-gone", "does not exist")
    expect(page.locator("[data-cause=offsets-deleted]")).to_be_visible()
    assert page.goto("group?group=never").status == 404
    expect(page.locator(".observations")).to_have_count(0)


def test_a_key_is_quoted_only_by_a_console_that_shows_contents_and_never_to_programs(world):
    busy, records = TopicPartition("clicks", 0), 5000
    topic(world.client, "clicks", partitions=2)
    write(world.client, "clicks", [record(b"x", b"tenant-acme")] * records)
    member, offsets = GroupMember(world.client, "analytics", ("clicks",)), iter(range(records))
    member.join()
    open_url, *guarded = (
        world.serve(**options).url for options in ({}, {"masks": ("email",)}, {"hide_contents": True})
    )

    def page_after_a_commit(url, path):
        assert member.commit({busy: next(offsets)})
        return ask(f"{url}/{path}").text

    wait_until(lambda: "tenant-acme" in page_after_a_commit(open_url, "groups"), "the key in the list")
    assert "tenant-acme" in page_after_a_commit(open_url, "group?group=analytics")
    for path in ("metrics", "v3/kafka/local/consumer/analytics/lag"):
        text = page_after_a_commit(open_url, path)
        assert ("analytics" in text, "tenant-acme" in text, "ANONYMOUS" in text) == (True, False, False)
    for url in guarded:
        wait_until(lambda url=url: "analytics OK" in page_after_a_commit(url, "groups"), "a verdict")
        for path in ("", "groups", "group?group=analytics", "partitions?topic=clicks"):
            assert "tenant-acme" not in page_after_a_commit(url, path)
