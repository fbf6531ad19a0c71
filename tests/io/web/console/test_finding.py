"""Searches through the pages of a console: across many partitions, between times, and without a script."""

import html
import re
from functools import partial

import pytest
from confluent_kafka import Producer

from odradek.io.client import Client
from odradek.io.client.link import Link
from odradek.io.testing import Broker
from odradek.io.web.console import search, windows
from odradek.io.web.console.app import console
from odradek.io.web.console.contents import Lens
from odradek.io.web.console.options import Options
from odradek.io.web.console.outcomes import ABORTED, OPEN, Outcomes
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import ask, order, record, topic

BEGIN_MS = 1_800_000_000_000
FOR_EVER = {"retention_ms": -1, "message_timestamp_after_max_ms": 2**62}


@pytest.fixture(scope="module")
def client():
    with Broker() as broker, Client(broker.bootstrap_servers) as client:
        topic(client, "wide", [order(number, BEGIN_MS + number) for number in range(1500)], 300, **FOR_EVER)
        yield client


@pytest.fixture(scope="module")
def url(client):
    with console(partial(Client, client.cluster_name), Site(bound("127.0.0.1:0")), Options()) as server:
        yield server.url


@pytest.fixture
def requests(client, monkeypatch):
    """The requests that `client` sends to the leader from now on."""
    sent, send = [], Link.send

    def counting(link, request, **options):
        if link is client.any():
            sent.append(type(request).__name__)
        return send(link, request, **options)

    monkeypatch.setattr(Link, "send", counting)
    return sent


def keys(answer):
    assert answer.status == 200, answer.text
    return [int(number) for number in re.findall(r"order-(\d+)", answer.body.decode().partition("<tbody>")[2])]


def test_newest_first_covers_all_partitions_however_little_time_it_has(url, monkeypatch):
    monkeypatch.setattr(search, "SEARCH_S", 0)
    shown = keys(ask(f"{url}/messages?topic=wide"))
    assert shown
    assert shown == list(range(1499, 1449, -1))[: len(shown)]


@pytest.mark.parametrize(("backward", "expected"), [(True, range(1499, 1449, -1)), (False, range(50))])
def test_a_page_of_300_partitions_takes_one_fetch(client, requests, backward, expected):
    read = partial(windows.windows, client, "wide", False)
    found = search.find(read, dict.fromkeys(range(300), range(5)), search.Search(Lens(), backward, 50))
    assert [message.timestamp - BEGIN_MS for message in found.messages] == list(expected)
    assert requests.count("FetchRequest") == 1


def test_batches_above_a_partitions_share_of_a_fetch_do_not_take_a_request_each(client, requests, monkeypatch):
    monkeypatch.setattr(windows, "FETCH_BYTES_MAX", 1)
    topic(client, "heavy", [record(bytes(100_000))] * 20, 20)
    assert len(windows.windows(client, "heavy", False, dict.fromkeys(range(20), range(1)), True)) == 20
    assert requests.count("FetchRequest") == 2


def test_a_read_leaves_out_the_partitions_for_which_it_has_no_memory(client, url, monkeypatch):
    monkeypatch.setattr(windows, "ROUND_BYTES_MAX", 50_000)
    read = windows.windows(client, "wide", False, dict.fromkeys(range(300), range(5)), True)
    assert 50_000 < sum(window.weight for window in read.values()) < 55_000
    assert keys(ask(f"{url}/messages?topic=wide")) == list(range(1499, 1449, -1))


def test_the_outcomes_of_transactions_are_read_for_all_partitions_together(client, requests):
    topic(client, "ledger", partitions=12)
    producer = Producer({"bootstrap.servers": client.cluster_name, "transactional.id": "ledger"})
    producer.init_transactions(30)
    for end in (producer.abort_transaction, producer.commit_transaction, producer.flush):
        producer.begin_transaction()
        for number in range(12):
            producer.produce("ledger", b"entry", partition=number)
        assert producer.flush(30) == 0
        end(30)
    outcomes = Outcomes("ledger")
    read = partial(windows.windows, client, "ledger", False, note=outcomes.note)
    found = search.find(read, dict.fromkeys(range(12), range(5)), search.Search(Lens(), False, 50))
    requests.clear()
    marks = sorted((message.offset, message.outcome) for message in outcomes.mark(client, found.messages))
    assert marks == [(0, ABORTED)] * 12 + [(2, "")] * 12 + [(4, OPEN)] * 12
    assert len(requests) <= 4


@pytest.mark.parametrize("origin", ["newest", "oldest"])
def test_a_search_stays_between_its_times(url, origin):
    query = f"topic=wide&from={origin}&earliest={BEGIN_MS + 700}&latest={BEGIN_MS + 709}"
    page = ask(f"{url}/messages?{query}")
    assert keys(page) == sorted(range(700, 710), reverse=origin == "newest")
    assert "to the end, 800 offsets" in page.text  # A later message may have an earlier timestamp.
    assert len(ask(f"{url}/download?{query}&scope=all").body.splitlines()) == 10


def test_wrong_times_are_rejected(url):
    assert "is later than" in ask(f"{url}/messages?topic=wide&earliest=-1h&latest=-2h").text
    assert "not a time" in ask(f"{url}/messages?topic=wide&latest=noon").text


def test_a_column_that_the_page_offers_is_a_filter(url):
    assert "+ customer.city" in ask(f"{url}/messages?topic=wide").text
    assert keys(ask(f"{url}/messages?topic=wide&q=customer.city=Praha+and+id<7")) == [6, 3, 0]
    assert keys(ask(f"{url}/messages?topic=wide&q=time<'2027-01-15+08:00:00.002'")) == [1, 0]


def test_without_a_script_a_link_continues_a_paused_search(url, monkeypatch):
    monkeypatch.setattr(search, "SEARCH_S", 0)
    page = ask(f"{url}/messages?topic=wide&partition=3&q=id<9")
    assert ("Nothing so far" in page.text, "Search further" in page.text) == (True, True)
    monkeypatch.undo()
    assert keys(ask(f"{url}/" + html.unescape(re.search(r'rel="next" href="([^"]*)', page.body.decode())[1]))) == [3]
