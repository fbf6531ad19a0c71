"""The pages of Kafka Connect, against a mock of its REST API."""

import re
import time
from contextlib import ExitStack, suppress
from functools import partial
from urllib.parse import quote

import pytest

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit
from odradek.io.testing import held_port
from odradek.io.web.console import connect_client
from odradek.io.web.console.app import console
from odradek.io.web.console.connect_client import ConnectClient
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.io.web.console.connect_mock import JDBC_SINK, ConnectMock
from tests.io.web.console.console_scene import MARKUP, ask, record, topic
from tests.support.waiting import wait_until

PAGES = ("connectors", "connector?connector=warehouse")
CHANGE = "change-connector?connector=warehouse"


@pytest.fixture
def mock(monkeypatch):
    monkeypatch.setattr(connect_client, "FRESH_S", 0)
    with ConnectMock() as running:
        yield running


@pytest.fixture
def serve(at_broker, mock):
    def start(worker=mock.url, **options):
        connect, site = partial(Client, at_broker.bootstrap_servers), Site(bound("127.0.0.1:0"))
        pages = console(connect, site, Options(interval_s=1, **options), kafka_connect={"local": ConnectClient(worker)})
        return stack.enter_context(pages).url

    with ExitStack() as stack:
        yield start


def test_a_connector_with_a_failed_task_is_listed_first_with_the_innermost_cause(serve):
    url = serve()
    listed, single = (ask(f"{url}/{page}").text for page in PAGES)

    assert re.search(
        r"warehouse .*PSQLException: password authentication failed.* task failed 1 running 1 failed.* shop", listed
    )
    assert "Failed: task 1 org.postgresql.util.PSQLException" in single
    assert "Task 0 running worker-1:8083 Task 1 failed" in single
    assert ask(f"{url}/connector?connector=absent").status == 404


def test_a_sink_shows_the_lag_of_its_group(serve, mock, client, name):
    topic(client, name, [record(b"v")] * 50)
    mock.add(name, "sink", {"topics": name}, [""])
    mock.add("overriding", "sink", {"consumer.override.group.id": name}, [""])
    commit(client, f"connect-{name}", {TopicPartition(name, 0): 8})
    commit(client, name, {TopicPartition(name, 0): 33})
    url = serve()

    wait_until(lambda: "Lag42 messages" in ask(f"{url}/connector?connector={name}").text, "the connector's lag")
    assert "Lag17 messages" in ask(f"{url}/connector?connector=overriding").text
    assert "shows no group" in ask(f"{url}/{PAGES[1]}").text


@pytest.mark.parametrize("describes_plugins", [True, False])
def test_no_page_and_no_log_line_has_a_secret(serve, mock, capfd, describes_plugins):
    mock.describes_plugins = describes_plugins
    url = serve(mock.url.replace("://", "://console:planted@"), writable=True)

    pages = [*(ask(f"{url}/{page}") for page in PAGES), ask(f"{url}/{CHANGE}", {"task": 7})]

    assert [b"planted" in page.body for page in pages] == [False] * 3
    assert "planted" not in "".join(capfd.readouterr())
    assert "It failed with ••••••" in pages[2].text
    assert ("user=loader&password=••••••&ssl=true" in pages[1].text) == describes_plugins
    assert {login for _, _, login in mock.requests} == {"Basic Y29uc29sZTpwbGFudGVk"}


@pytest.mark.parametrize("options", [{"hide_contents": True}, {"masks": ("email",)}])
def test_errors_may_quote_records_so_a_console_that_hides_them_shows_only_the_exception(serve, mock, options):
    mock.add("mail", "sink", {"alert.email": "ops@example.com"}, ["a.b.DataException: bad row\nann@example.com\n"])
    url = serve(**options)

    pages = [ask(f"{url}/{page}").text for page in ("connectors", "connector?connector=mail")]

    assert [("DataException" in page, "bad row" in page or "ann@" in page) for page in pages] == [(True, False)] * 2
    assert ("ops@" in pages[1]) == ("masks" not in options)


def test_each_button_sends_its_request_and_is_logged(serve, mock, capfd):
    url = serve(writable=True)
    forms = [{"task": 1}, *({"action": action} for action in ("pause", "resume", "restart-failed"))]

    assert [ask(f"{url}/{CHANGE}", form).status for form in forms] == [303] * 4
    assert [ask(f"{url}/{CHANGE}", form).status for form in ({}, {"action": "delete"}, {"task": "1/.."})] == [400] * 3
    assert ask(f"{url}/{CHANGE}&action=pause").status == 303
    assert mock.changes == [
        "POST /connectors/warehouse/tasks/1/restart",
        "PUT /connectors/warehouse/pause",
        "PUT /connectors/warehouse/resume",
        "POST /connectors/warehouse/restart?includeTasks=true&onlyFailed=true",
    ]
    assert "the request to pause warehouse" in capfd.readouterr().out


def test_a_read_only_console_offers_no_change_and_sends_none(serve, mock):
    url = serve()

    assert b"<button" not in ask(f"{url}/{PAGES[1]}").body
    assert ask(f"{url}/{CHANGE}", {"action": "pause"}).status == 403
    assert mock.changes == []


def test_names_and_texts_of_connect_stay_text_in_pages_and_in_requests(serve, mock):
    name = f"{MARKUP}/../?#"
    mock.add(name, MARKUP, {"connector.class": MARKUP, MARKUP: MARKUP}, [MARKUP])
    url, query = serve(writable=True), f"?connector={quote(name)}"

    pages = [ask(f"{url}/{page}{query}") for page in ("connectors", "connector")]
    ask(f"{url}/change-connector{query}", {"action": "pause"})

    assert [(name in page.text, b"<img src=x" in page.body) for page in pages] == [(True, False)] * 2
    assert mock.changes == [f"PUT /connectors/{quote(name, safe='')}/pause"]


def trickle(handler):
    """Respond with a byte at a time, never silent for long, until the client gives up."""
    with suppress(OSError):
        handler.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        for _ in range(3000):
            handler.wfile.write(b" ")
            time.sleep(0.05)


@pytest.mark.parametrize(
    ("failure", "text"),
    [
        (trickle, "does not respond: no response in time"),
        ((401, None), "USER:PASSWORD@HOST"),
        ((302, None), "HTTP 302"),
        ((200, ["warehouse"]), "does not respond like Kafka Connect"),
        ((200, {"version": "4.4.0"}), "does not respond like Kafka Connect"),
    ],
)
def test_a_connect_that_fails_gives_a_page_that_says_why_and_recovers(serve, mock, monkeypatch, failure, text):
    url = serve()
    with monkeypatch.context() as patch:
        patch.setattr(connect_client, "TIMEOUT_S", 0.5 if failure is trickle else 60)
        mock.failure = failure
        pages = [ask(f"{url}/{page}") for page in PAGES]
    mock.failure = None

    assert [(page.status, text in page.text) for page in pages] == [(502, True)] * 2
    assert ask(f"{url}/connectors").status == 200


def test_a_connect_that_is_down_is_named_without_its_password(serve):
    with held_port() as held:
        address = f"127.0.0.1:{held.getsockname()[1]}"
        page = ask(f"{serve(f'http://console:planted@{address}')}/connectors")

    assert f"Kafka Connect at http://{address} does not respond: connection refused" in page.text
    assert b"planted" not in page.body


@pytest.mark.parametrize(
    "status", [{"tasks": 7}, {"connector": [], "tasks": [None, {"id": "x"}, {"id": 0, "state": 5}]}]
)
def test_a_status_of_an_unknown_form_breaks_no_page(serve, mock, status):
    mock.connectors["warehouse"] = {"status": status, "info": None}
    url = serve()

    assert [ask(f"{url}/{page}").status for page in PAGES] == [200, 200]


def test_open_pages_share_one_request(serve, mock, monkeypatch):
    monkeypatch.setattr(connect_client, "FRESH_S", 3600)
    url = serve()
    for page in PAGES * 3:
        ask(f"{url}/{page}")

    assert len(mock.requests) == 2  # The connectors, and the description of one plug-in.


@pytest.mark.parametrize("urls", [["ftp://a:planted@b"], ["other=http://a:planted@127.0.0.1:1"], ["127.0.0.1:1"] * 2])
def test_a_wrong_option_is_refused_without_its_password(odradek, at_broker, urls):
    refused = odradek("console", "--listen", "127.0.0.1:0", *(f"--connect={url}" for url in urls))

    assert (refused.code, "--connect" in refused.err, "planted" in refused.err) == (2, True, False)


@pytest.mark.parametrize("setting", ["transforms.seal.type", "predicates.seal.type", "value.converter"])
def test_a_password_that_any_plugin_of_a_connector_declares_is_hidden(serve, mock, setting):
    prefix = setting.removesuffix(".type")
    mock.add("vault", "sink", {setting: JDBC_SINK, f"{prefix}.door": "planted", "other.door": "harmless"}, [""])

    page = ask(f"{serve()}/connector?connector=vault").text

    assert ("planted" in page, "harmless" in page) == (False, True)


def test_a_password_within_the_name_of_a_class_does_not_hide_the_cause(serve, mock):
    mock.connectors["warehouse"]["info"]["config"]["database.password"] = "postgres"

    assert "PSQLException: password authentication failed" in ask(f"{serve()}/connectors").text


def test_the_overview_names_failed_connectors_while_there_are_any(serve, mock):
    url = f"{serve()}/"

    wait_until(
        lambda: re.search("1 failed connector: warehouse.*The brokers are healthy", ask(url).text),
        "the notice of the failed connector",
    )
    del mock.connectors["warehouse"]
    # Other tests may have left a stopped group on this broker, and then only the brokers are called healthy.
    wait_until(lambda: re.search("(?s)^(?!.*failed connector).*[Hh]ealthy\\.", ask(url).text), "a healthy overview")
    mock.failure = (500, {})
    wait_until(lambda: "The state of the connectors is not known" in ask(url).text, "the notice of unknown connectors")
