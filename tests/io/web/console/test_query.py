"""The query page: over HTTP, against one broker, with a mask."""

import re
from functools import partial
from urllib.parse import urlencode

import pytest

from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import MARKUP, WAIT_S, ask, order, record, register, topic

PERSON = {
    "type": "record",
    "name": "Person",
    "fields": [{"name": field, "type": "string"} for field in ("email", "city")],
}


@pytest.fixture(scope="module")
def run():
    with Broker() as broker, pytest.MonkeyPatch.context() as patch:
        patch.setattr("odradek.io.web.console.pages.query.QUERY_S", WAIT_S)
        connect, options = partial(Client, broker.bootstrap_servers), Options(masks=("email",), interval_s=3600)
        with connect() as client, SchemaRegistry(connect) as registry:
            topic(client, "orders", map(order, range(10)))
            topic(client, "group", [record(b'{"<b>": 1}'), record(b"not JSON")])
            person = register(registry.url, "people-value", PERSON) + b"\x1aa@example.com\x08Brno"
            topic(client, "people", [record(person, headers=[(b"email", b"a@example.com")])])
            with console(connect, Site(bound("127.0.0.1:0")), options, RegistryClient(registry.url)) as server:
                yield lambda text, page="query", **more: ask(f"{server.url}/{page}?{urlencode({'sql': text, **more})}")


def test_a_query_is_answered_and_its_text_stays_text(run):
    assert "4500" in run("select sum(id) * 100 from orders").text
    answer = run(f"select $${MARKUP}$$")
    assert (answer.status, b"<img src=x" in answer.body) == (200, False)
    assert run("selec 1").status == 400


@pytest.mark.parametrize(("name", "shown"), [("orders", "Praha"), ("people", "Brno")])
def test_a_masked_field_is_in_no_column_and_no_condition(run, name, shown):
    text = run(f"select *, _value::varchar, _headers::varchar from {name}").text
    assert (shown in text, "example.com" in text) == (True, False)
    assert "0 rows" in run(f"select 1 from {name} where _value::varchar like '%example%'").text


def test_a_query_reads_and_writes_no_file(run, tmp_path):
    (tmp_path / "in.csv").write_text("planted")
    for text in (f"select * from read_text('{tmp_path}/in.csv')", f"copy (select 1) to '{tmp_path}/out.csv'"):
        answer = run(text)
        assert (answer.status, "planted" in answer.text) == (400, False)
    assert not (tmp_path / "out.csv").exists()


def test_a_query_ends_at_its_bounds(run, monkeypatch):
    assert "500 rows · the result has more" in run("from range(501)").text
    monkeypatch.setattr("odradek.io.web.console.pages.query.QUERY_S", 0.2)
    assert "took more than 0.2 s" in run("select sum(range) from range(20000000000)").text


def test_without_the_extra_the_page_says_what_to_install(run, monkeypatch):
    monkeypatch.setattr("odradek.io.web.console.pages.query.MODULES", ("not_installed",))
    for page in ("query", "query-download"):
        assert "pip install 'arro3-core" in run("select 1", page).text


def test_the_topics_are_listed_with_the_columns_of_the_chosen_one(run):
    body = run("", topic="group").body.decode()
    assert re.findall(r'<summary title="([^"]*)', body)[:3] == ["group", "orders", "people"]
    assert "sql=from+%22group%22+limit" in body
    assert ('data-insert="&#34;&lt;b&gt;&#34;"' in body, "<b>" in body) == (True, False)


def test_records_that_were_not_read_are_named_above_the_result(run):
    assert re.search(r"1 record .*group:0@1.* 2 rows", run('from "group"').text)


def test_a_download_guards_formulas_and_has_the_masks_and_bounds_of_the_page(run):
    text = """select '=1+1' as "@a", -1.5 as b, null as c, '' as d, 9007199254740993 as e, [true] as f"""
    assert (
        run(text, "query-download").body.decode() == "\ufeff'@a,b,c,d,e,f\n'=1+1,-1.5,,\"\",9007199254740993,[true]\n"
    )
    assert "2 cells that a spreadsheet would run" in run(text).text
    people = run("from people", "query-download").body
    assert (b"Brno" in people, b"example.com" in people) == (True, False)
    cut = run("from range(501)", "query-download")
    assert (cut.body.count(b"\n"), "first-500-rows" in cut.headers["content-disposition"]) == (501, True)


def test_a_typed_time_is_in_the_chosen_zone(run):
    assert "1777629600" in run("select epoch('2026-05-01 12:00'::timestamptz)", tz="Europe/Prague").text


def test_an_error_keeps_the_lines_that_its_caret_points_at(run):
    assert re.search(r"<samp>[^<]*LINE 1: [^<]*\n +\^+</samp>", run("select from where x").body.decode())
