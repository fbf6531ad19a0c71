"""The console in Chromium, against one node: a form acts once and as previewed, and a search is right or says that it
is not."""

import json
from datetime import UTC, datetime
from functools import partial
from time import sleep
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from odradek.core.wire.producers import InitProducerIdRequest
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import LATEST
from odradek.io.client.errors import check
from odradek.io.testing import Broker
from odradek.io.tools.lag import reading
from odradek.io.web.console import history, search, watch
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.console.pages import messages
from odradek.io.web.site import Site, bound
from tests.io.web.console.browsing import follow, look, submit
from tests.io.web.console.console_scene import WAIT_S, record, topic, write
from tests.support.chromium import chromium
from tests.support.waiting import wait_until

MIDNIGHT_MS = int(datetime(2026, 1, 1, tzinfo=UTC).timestamp()) * 1000
MINUTES = {"12:00": 720, "09:00": 540, "09:10": 550, "12:30": 750}
"""The times of the messages of a partition, in the order of their offsets."""


@pytest.fixture(scope="module")
def world():
    config = {"auto.create.topics.enable": "false", "log.retention.ms": "-1"}
    with Broker(config=config) as broker, pytest.MonkeyPatch.context() as patch:
        patch.setattr(search, "SEARCH_S", WAIT_S)  # A slow machine gets the same pages.
        patch.setattr(watch, "REST", 0)
        patch.setattr(watch, "CHANGE_WAIT_S", WAIT_S)
        patch.setattr(watch, "RESETS_WAIT_S", WAIT_S)
        connect = partial(Client, broker.bootstrap_servers)
        options = Options(writable=True, interval_s=0.5)
        with connect() as client, console(connect, Site(bound("127.0.0.1:0")), options) as server:
            times = [record(name.encode(), ms=MIDNIGHT_MS + 60_000 * at) for name, at in MINUTES.items()]
            topic(client, "unordered", times)
            yield SimpleNamespace(client=client, connect=connect, url=server.url)


@pytest.fixture(scope="module")
def tab(world):
    with chromium(WAIT_S) as browser:
        yield browser.new_page(base_url=world.url, reduced_motion="reduce")


@pytest.fixture
def page(tab):
    yield tab
    assert tab.page_errors() == []


def values(page):
    return [text.strip() for text in page.locator("td.value summary").all_inner_texts()]


def ends(client, name):
    partitions = [TopicPartition(name, partition.number) for partition in client.topics([name])[name].partitions]
    offsets = client.list_offsets(dict.fromkeys(partitions, LATEST)).checked()
    return [offsets[partition] for partition in partitions]


def numbered(count, first=0):
    return [record(b"m%d" % number) for number in range(first, first + count)]


def create_again(client, name, records=()):
    client.delete_topics([name]).checked()
    client.forget()
    topic(client, name, records)


def double_click(page, button):
    """Send the form twice. The first request has arrived before the second click, as it has for a human hand."""
    page.evaluate(
        """() => {
          const form = document.querySelector('form[method=post]');
          const body = new URLSearchParams(new FormData(form));
          window.firstRequest = fetch(form.action, { method: 'POST', body, redirect: 'manual', keepalive: true });
        }"""
    )
    submit(page, button)


# Forms ----------------------------------------------------------------------------------------------------------------


def test_a_double_click_produces_once_and_a_reloaded_form_again(page, world):
    topic(world.client, "payments")
    for count in (1, 2):
        page.goto("produce?topic=payments")
        page.fill("[name=value]", "pay 100")
        double_click(page, "Produce")
        expect(page.locator("h1")).to_have_text(f"Partition 0, offset {count - 1}")
        assert ends(world.client, "payments") == [count]


def test_a_double_click_ends_on_the_success_of_the_first(page):
    page.goto("create-topic")
    page.fill("[name=name]", "fresh")
    double_click(page, "Create topic")
    expect(page.locator("h1")).to_have_text("fresh")


def preview_reset(page, world, name):
    topic(world.client, name, numbered(60))
    world.client.commit(name, {TopicPartition(name, 0): 50})
    page.goto(f"reset-offsets?group={name}")
    submit(page, "Preview", to="at", at=10)
    expect(page.locator("table")).to_contain_text("reads 40 again")


def test_a_reset_is_refused_if_its_offset_has_left_the_log(page, world):
    preview_reset(page, world, "trimmed")
    world.client.delete_records({TopicPartition("trimmed", 0): 45}).checked()
    submit(page, "Reset offsets")
    look(page, "outdated-preview", "Nothing was changed: offset 10 has left trimmed-0")
    assert world.client.committed_offsets("trimmed") == {TopicPartition("trimmed", 0): 50}


def test_a_reset_is_refused_if_its_topic_was_created_again(page, world):
    preview_reset(page, world, "replaced")
    world.client.commit("replaced", {TopicPartition("unordered", 0): 0})  # The group outlives its topic.
    create_again(world.client, "replaced", numbered(60))
    submit(page, "Reset offsets")
    expect(page.locator("#error")).to_contain_text("topic replaced was created again")
    # The group reads the new topic from its start, and not from the previewed offset.
    assert world.client.committed_offsets("replaced")[TopicPartition("replaced", 0)] == 0


def test_a_reset_goes_ahead_if_the_log_has_only_grown(page, world):
    preview_reset(page, world, "growing")
    write(world.client, "growing", numbered(5))
    submit(page, "Reset offsets")
    assert world.client.committed_offsets("growing") == {TopicPartition("growing", 0): 10}


def test_a_typed_value_is_not_ignored_by_the_default_of_a_reset(page, world):
    world.client.commit("typist", {TopicPartition("unordered", 0): 1})
    page.goto("reset-offsets?group=typist")
    submit(page, "Preview", at="3")
    expect(page.locator("#error")).to_contain_text("Choose in “Move to” whether “3” is")


@pytest.mark.parametrize(("path", "button"), [("delete-topic", "Delete topic"), ("purge-topic", "Purge messages")])
def test_a_confirmation_spares_a_topic_that_was_created_again(page, world, path, button):
    topic(world.client, path, numbered(1))
    page.goto(f"{path}?topic={path}")
    create_again(world.client, path, numbered(2))
    submit(page, button, confirm=path)
    expect(page.locator("#error")).to_contain_text("was created again since this form was opened")
    page.goto(f"messages?topic={path}")
    assert values(page) == ["m1", "m0"]


def test_the_page_that_deletes_a_topic_links_to_the_trash(page):
    page.goto("delete-topic?topic=unordered")
    follow(page, "Trash")
    expect(page.locator("h1")).to_have_text("Trash")


def test_a_copy_keeps_its_partition_only_with_its_key(page, world):
    topic(world.client, "keyed", partitions=2)

    def produce(query="", **fields):
        page.goto(f"produce?topic=keyed{query}")
        submit(page, "Produce", **fields)
        return int(page.inner_text("h1").removeprefix("Partition ")[0])

    home = produce(key="a", value="first")
    # The originals are not where this console's partitioner would put the key "a".
    assert produce(key="a", value="misplaced", partition=1 - home) == 1 - home
    assert produce(key="b", value="other", partition=1 - home) == 1 - home
    assert produce(key="a", value="last", partition=home) == home  # A key goes beside its last record.
    assert produce(f"&partition={1 - home}&offset=1", key="a") == home
    assert produce(f"&partition={1 - home}&offset=0", value="edited") == 1 - home


# Searches -------------------------------------------------------------------------------------------------------------


def test_a_condition_that_cannot_be_read_is_an_error_and_a_text_is_not(page, world):
    topic(world.client, "notes", [record(b'{"status": "refunded", "total": 50, "note": "retry (3)"}')])
    page.goto("messages?topic=notes")
    for text in ("(status = refunded or status = manual) and total < 100", "status <> paid", "time > 00:00"):
        submit(page, "Search", q=text)
        expect(page.locator("#error")).to_contain_text("The filter is not valid")
    submit(page, "Search", q="total>10 status=refunded")
    look(page, "advice", "The filter was searched as text", "0 matches")
    submit(page, "Search", q="retry (3)")
    expect(page.locator("#status")).to_contain_text("1 match")
    expect(page.locator(".notice:visible")).to_have_count(0)


def test_a_search_by_time_shows_all_messages_of_that_time_and_no_others(page):
    page.goto("messages?topic=unordered")
    submit(page, "Search", from_="time", at="2026-01-01 11:00")
    assert values(page) == ["12:00", "12:30"]
    submit(page, "Search", from_="oldest", earliest="2026-01-01 08:30", latest="2026-01-01 09:10")
    assert values(page) == ["09:00", "09:10"]
    submit(page, "Search", earliest="2026-01-01", latest="2026-01-01")
    assert values(page) == list(MINUTES)
    submit(page, "Search", earliest="", latest="2025-12-31")
    assert values(page) == []


def test_a_search_that_ends_at_a_later_message_says_so_and_offers_the_rest(page, monkeypatch):
    monkeypatch.setattr(messages, "LATER_OFFSETS_MAX", len(MINUTES) - 1)
    page.goto("messages?topic=unordered&from=oldest&latest=2026-01-01+09:30")
    look(page, "unsearched", "Not all messages were searched")
    follow(page, "Search the other 4 offsets too")
    assert values(page) == ["09:00", "09:10"]
    expect(page.locator("#status")).to_contain_text("read to the end")


@pytest.mark.parametrize("order", ["newest", "oldest"])
def test_a_pinned_link_keeps_its_rows(page, world, order):
    topic(world.client, order, numbered(3), partitions=2)
    page.goto(f"messages?topic={order}&from={order}")
    rows, link = values(page), page.get_attribute("#pinned a", "href")
    write(world.client, order, numbered(2, first=3), partitions=2)
    page.goto(link)
    assert (len(rows), values(page)) == (3, rows)
    if order == "oldest":
        follow(page, "Newer")
        assert sorted(values(page)) == ["m3", "m4"]
    create_again(world.client, order, numbered(3))
    assert page.goto(link).status == 410


def test_the_tail_follows_a_topic_that_was_created_again(page, world):
    topic(world.client, "clicks", numbered(37))
    page.goto("messages?topic=clicks")
    create_again(world.client, "clicks", numbered(2, first=100))
    page.click("text=Live tail")
    expect(page.locator("#status")).to_contain_text("Live: 2 new. The topic was deleted and created again.")
    write(world.client, "clicks", numbered(1, first=102))
    expect(page.locator("#status")).to_contain_text("Live: 3 new")
    assert values(page) == ["m102", "m101", "m100"]


def test_a_tail_that_began_empty_offers_a_download(page, world):
    topic(world.client, "quiet")
    page.goto("messages?topic=quiet")
    page.click("text=Live tail")
    write(world.client, "quiet", numbered(2))
    expect(page.locator("#status")).to_contain_text("Live: 2 new")
    with page.expect_download() as download:
        page.click("#download-all >> text=JSON lines")
    assert [json.loads(line)["offset"] for line in download.value.path().read_text().splitlines()] == [1, 0]


def test_a_new_row_of_the_tail_is_readable_in_the_first_frame_of_its_animation(page, world):
    topic(world.client, "arrivals")
    page.goto("messages?topic=arrivals")
    page.emulate_media(reduced_motion="no-preference")
    page.evaluate("document.styleSheets[0].insertRule('* { animation-play-state: paused !important }')")
    page.click("text=Live tail")
    write(world.client, "arrivals", numbered(1))
    try:
        look(page, "arrived", "Live: 1 new")
        assert page.evaluate("document.getAnimations().length") == 1
    finally:
        page.emulate_media(reduced_motion="reduce")


# Pages that refresh ---------------------------------------------------------------------------------------------------


def test_the_page_of_transactions_refreshes_itself(page, world):
    def register():
        link = world.client.coordinator("late", transactional=True)
        request = InitProducerIdRequest(transactional_id="late", transaction_timeout_ms=60_000)
        check(link.ask(request).error_code, "the transactional id")

    page.goto("transactions")
    expect(page.locator("#live")).to_contain_text("No transactions")
    world.client.retry(register)
    expect(page.locator("#live table")).to_contain_text("late")


def test_a_reset_is_not_charted_as_consumption_and_a_commit_is(page, world, monkeypatch):
    partition, readings, add = TopicPartition("skipped", 0), [], history.History.add

    def add_and_record(self, report, *more):
        add(self, report, *more)
        readings.append((report.reading.commits.get("skipper", {}).get(partition), self.consumed.last))

    def rate_at(offset):
        wait_until(lambda: offset in dict(readings), f"a reading with the offset {offset}")
        return next(rate for committed, rate in readings if committed == offset)

    monkeypatch.setattr(history.History, "add", add_and_record)
    topic(world.client, "skipped", numbered(300))
    world.client.commit("skipper", {partition: 0})
    world.client.commit("skipper", {partition: 1})  # Only later commits of a connection are known to be no resets.
    rate_at(1)
    page.goto("reset-offsets?group=skipper")
    submit(page, "Preview", to="at", at=200)
    submit(page, "Reset offsets")
    assert rate_at(200) == 0
    seen = len(readings)
    wait_until(lambda: len(readings) > seen + 1, "two more readings")
    world.client.commit("skipper", {partition: 300})
    assert rate_at(300) > 0


def test_a_reset_in_the_middle_of_a_reading_is_not_charted_as_consumption(world, monkeypatch):
    partition, read_logs = TopicPartition("overtaken", 0), reading._read_logs
    topic(world.client, "overtaken", numbered(300))
    world.client.commit("overtaker", {partition: 0})

    def reset_and_read_logs(client, *more, **options):
        """A reading has its groups' offsets by the time that it reads the logs."""
        if client is own:
            tool.commit("overtaker", {partition: 200})
            sleep(0.05)  # The age of a note is in whole milliseconds.
        return read_logs(client, *more, **options)

    monkeypatch.setattr(reading, "_read_logs", reset_and_read_logs)
    with world.connect() as own, world.connect() as tool:
        watching = watch.Watch(own, interval_s=1)
        snapshots = [watching._taken(regular=True) for _ in range(2)]
    assert [snapshot.failure for snapshot in snapshots] == ["", ""]
    assert watching.history.consumed.last == 0
