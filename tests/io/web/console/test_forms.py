"""Outcomes of transactions, and the forms for schemas, ACLs, purging and producing: over HTTP, against one broker."""

import html
import json
import re
from functools import partial
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.acls import list_acls
from odradek.io.client.admin.topics import grow_topic
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.console.windows import windows
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import MARKUP, WAIT_S, ask, order, record, register, topic, write
from tests.support.waiting import wait_until

CONFIG = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "transaction.state.log.num.partitions": "1",
}
STOCK = '{"type": "record", "name": "Stock", "fields": [{"name": "count", "type": "%s"}]}'


@pytest.fixture(scope="module")
def world():
    with Broker(config=CONFIG) as broker:
        connect = partial(Client, broker.bootstrap_servers)
        with connect() as client, SchemaRegistry(connect) as service:
            registry, options = RegistryClient(service.url), Options(writable=True, masks=("email",), interval_s=3600)
            with console(connect, Site(bound("127.0.0.1:0")), options, registry) as server:
                yield SimpleNamespace(broker=broker, client=client, registry=registry, url=server.url)


def test_aborted_and_open_messages_are_marked_and_no_others(world):
    def marks():
        rows = ask(f"{world.url}/messages?topic=ledger&from=oldest").body.decode().split('<td class="place">')[1:]
        return ["".join(re.findall(r"badge outcome[^>]*>([^<]*)", row)) for row in rows]

    def downloaded():
        lines = ask(f"{world.url}/download?topic=ledger&from=oldest&scope=all").body.splitlines()
        return [json.loads(line)["offset"] for line in lines]

    def send(producer):
        producer.begin_transaction()
        producer.produce("ledger", b"entry")
        assert producer.flush(WAIT_S) == 0

    topic(world.client, "ledger", [record(b"plain")])
    one, other = (Producer({"bootstrap.servers": world.broker.bootstrap_servers, "transactional.id": n}) for n in "ab")
    for producer, end in ((one, one.abort_transaction), (other, other.commit_transaction)):
        producer.init_transactions(WAIT_S)
        producer.list_topics("ledger", WAIT_S)
        send(producer)
        end(WAIT_S)
    send(one)
    write(world.client, "ledger", [record(b"plain")])
    send(other)
    other.abort_transaction(WAIT_S)

    wait_until(
        lambda: marks() == ["", "aborted", "", "open", "", "outcome unknown"], "the marks of the open transactions"
    )
    send(other)
    other.commit_transaction(WAIT_S)
    wait_until(lambda: downloaded() == [0, 3, 6, 9], "the committed messages, also behind the open transaction")
    assert "was aborted" in ask(f"{world.url}/message?topic=ledger&partition=0&offset=1").text
    one.commit_transaction(WAIT_S)
    wait_until(lambda: marks() == ["", "aborted", "", "", "", "aborted", ""], "the marks of the ended transactions")


def test_a_topic_is_purged_after_a_confirmation(world, capsys):
    topic(world.client, "old", map(order, range(6)), 2)
    url = f"{world.url}/purge-topic?topic=old"
    assert ask(url, {"confirm": "yes"}).status == 400
    assert ask(url, {"confirm": "old", "partition": 1}).status == 303
    assert "3 messages" in ask(f"{world.url}/messages?topic=old").text
    assert ask(url, {"confirm": "old"}).status == 303
    assert "No messages here" in ask(f"{world.url}/messages?topic=old").text
    assert "user='-' 'Purged topic old.'" in capsys.readouterr().out


def test_an_acl_is_created_and_only_that_one_is_deleted(world):
    create = partial(ask, f"{world.url}/create-acl")
    principal = f"User:{MARKUP}".replace("*", "+")
    form = {"principal": principal, "confirm": principal, "name": "*"}
    for doubtful in ({"name": "shop.*"}, {"pattern_type": 4}, {"principal": "user:tmp", "confirm": "user:tmp"}):
        assert "If you mean just this" in create(form | doubtful).text
    for wrong in ({"confirm": ""}, {"operation": 9}, {"operation": 1}, {"principal": "a", "confirm": "a"}):
        assert create(form | wrong).status == 400
    assert create(form).status == create(form | {"name": "orders"}).status == 303
    page = ask(f"{world.url}/acls").body.decode()
    assert "<img src=x" not in page
    link = f"{world.url}/" + html.unescape(re.findall(r'href="(delete-acl[^"]*)', page)[0])
    assert [ask(link, confirmation).status for confirmation in ({}, {"confirm": form["confirm"]})] == [400, 303]
    assert [acl.name for acl in list_acls(world.client)] == ["orders"]


def test_a_user_is_created_once_and_deleted_and_no_page_shows_the_password(world):
    create = partial(ask, f"{world.url}/create-user")
    form = {"name": MARKUP, "password": "hunter2", "repeated": "hunter2"}
    pages = [create(form | {"repeated": "hunter3"}), create(form), create(form), ask(f"{world.url}/users")]
    assert [page.status for page in pages] == [400, 303, 409, 200]
    assert not any(b"hunter" in page.body or b"<img src=x" in page.body for page in pages)
    link = f"{world.url}/" + html.unescape(re.findall(r'href="(delete-user[^"]*)', pages[-1].body.decode())[0])
    assert [ask(link, fields).status for fields in ({}, {"confirm": MARKUP})] == [400, 303]
    assert world.client.list_users() == {}


def test_a_deleted_subject_leaves_its_schema_readable_by_id(world):
    prefix = register(world.registry.url, "gone-value", STOCK % "float")
    delete = partial(ask, f"{world.url}/delete-subject?subject=gone-value")
    assert [delete({"confirm": typed}).status for typed in ("", "gone-value", "gone-value")] == [400, 303, 404]
    assert "float" in ask(f"{world.url}/schema?id={int.from_bytes(prefix)}").text


def test_the_review_of_a_shorter_retention_counts_the_messages_that_it_deletes(world):
    topic(world.client, "history", [record(b"old", ms=1000), record(b"new")], retention_ms=-1)
    review = ask(f"{world.url}/change-setting?topic=history&setting=retention.ms", {"value": "3d"})
    assert "deletes about 1 of its 2 records" in review.text


def test_an_incompatible_schema_is_registered_only_after_the_level_allows_it(world):
    name = "a/b ü-value"
    form = {"subject": name, "confirm": name, "schema": STOCK % "int"}
    post = partial(ask, f"{world.url}/register-schema")
    assert [post(form | more).status for more in ({"confirm": ""}, {"schema": "{"}, {}, {})] == [400, 422, 303, 409]
    assert "not compatible (BACKWARD)" in post(form | {"schema": STOCK % "string"}).text
    assert ask(f"{world.url}/set-compatibility", form | {"level": "NONE"}).status == 303
    assert post(form | {"schema": STOCK % "string"}).status == 303
    assert (world.registry.versions(name), world.registry.level(name)) == ([1, 2], "NONE")


def test_a_message_is_encoded_by_the_schema_and_plain_text_needs_a_tick(world):
    topic(world.client, "stock")
    prefix = register(world.registry.url, "stock-value", STOCK % "int")
    produce = partial(ask, f"{world.url}/produce?topic=stock")
    assert "count" in produce({"value": '{"count": "many"}'}).text.partition("was not encoded")[2][:100]
    assert "Nothing was produced" in produce({"value": "text", "value_as": "text"}).text
    forms = ({"value": '{"count": 7}'}, {"value": "text", "value_as": "text", "plain": "on"}, {"value_as": "null"})
    assert [produce(form).status for form in forms] == [303] * 3
    stored, *_ = windows(world.client, "stock", False, {0: range(3)}, True)[0]
    assert [(read_record.key, read_record.value) for read_record in stored] == [
        (None, prefix + b"\x0e"),
        (None, b"text"),
        (None, None),
    ]


def record_type(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


LOGICAL = {"date": "int", "time-millis": "int", "timestamp-nanos": "long", "local-timestamp-micros": "long"}
LOGICAL |= {"uuid": "string", "big-decimal": "bytes", "decimal": "bytes"}
AVRO_TREE = record_type(
    "Tree",
    parent=["null", "Tree"],
    children={"type": "array", "items": "Tree"},
    tags={"type": "map", "values": "double"},
    colour={"type": "enum", "name": "Colour", "symbols": ["RED"]},
    digest={"type": "fixed", "name": "Digest", "size": 4},
    **{name.replace("-", "_"): {"type": kind, "logicalType": name, "precision": 4} for name, kind in LOGICAL.items()},
)
PROTO_TREE = """syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
message Tree { repeated Tree children = 1; map<bool, bytes> tags = 2; oneof size { int64 small = 3; float large = 4; }
  google.protobuf.Timestamp at = 5; google.protobuf.StringValue note = 6;
  enum Colour { RED = 0; } Colour colour = 7; }"""
JSON_TREE = {
    "type": "object",
    "required": ["colour", "height"],
    "definitions": {"colour": {"enum": ["RED"]}},
    "properties": {
        "parent": {"oneOf": [{"type": "null"}, {"$ref": "#"}]},
        "colour": {"$ref": "#/definitions/colour"},
        "height": {"type": "number", "exclusiveMinimum": 0.5},
        "tags": {"type": "array", "minItems": 2, "items": {"type": "string", "minLength": 6}},
        "note": {"type": "string", "default": MARKUP},
    },
}


def value_in_form(answer):
    return html.unescape(re.search(r'name="value"[^>]*>\n(.*?)</textarea>', answer.body.decode(), re.DOTALL)[1])


@pytest.mark.parametrize(("kind", "schema"), [("AVRO", AVRO_TREE), ("PROTOBUF", PROTO_TREE), ("JSON", JSON_TREE)])
def test_the_sample_of_a_schema_can_be_produced_as_it_is(world, kind, schema):
    topic(world.client, kind)
    register(world.registry.url, f"{kind}-value", schema, kind)
    form = ask(f"{world.url}/produce?topic={kind}&sample=value")
    assert json.loads(value_in_form(form))["colour"] == "RED"
    assert b"<img src=x" not in form.body
    assert ask(f"{world.url}/produce?topic={kind}", {"value": value_in_form(form)}).status == 303


def test_the_form_says_if_a_sample_does_not_fit_and_offers_none_that_is_huge(world):
    doubling = record_type("Level0", leaf="int")
    for level in range(1, 25):
        doubling = record_type(f"Level{level}", left=doubling, right=f"Level{level - 1}")
    topic(world.client, "hard")
    register(world.registry.url, "hard-key", {"type": "string", "pattern": "^[0-9]+$"}, "JSON")
    register(world.registry.url, "hard-value", doubling)
    text = ask(f"{world.url}/produce?topic=hard").text
    assert "does not meet all of its rules. Fill in a sample key" in text
    assert "sample value" not in text


def test_a_copy_is_edited_with_its_own_schema_if_the_topic_has_no_subject(world):
    prefix = register(world.registry.url, "com.example.Stock", STOCK % "int")
    topic(world.client, "by-record-name", [record(prefix + b"\x0e")])
    connect = partial(Client, world.broker.bootstrap_servers)
    with console(connect, Site(bound("127.0.0.1:0")), Options(writable=True), world.registry) as unmasked:
        url = f"{unmasked.url}/produce?topic=by-record-name"
        form = ask(f"{url}&partition=0&offset=0")
        original = re.search(r'name="value_original" value="([^"]*)', form.body.decode())[1]
        assert value_in_form(form) == '{\n  "count": 7\n}'
        assert ask(url, {"value_as": "schema", "value": '{"count": 8}', "value_original": original}).status == 303
    stored, *_ = windows(world.client, "by-record-name", False, {0: range(2)}, True)[0]
    assert [message.value for message in stored] == [prefix + b"\x0e", prefix + b"\x10"]


def test_the_form_follows_the_subjects_and_the_partitions_of_the_newest_messages(world):
    opened, closed = (
        register(world.registry.url, f"accounts-{name}", record_type(name, **{name.lower(): "long"}))
        for name in ("Opened", "Closed")
    )
    stored = [record(prefix + b"\x02", b"account-%d" % n) for n, prefix in enumerate([opened, closed] * 12)]
    topic(world.client, "accounts", stored, partitions=6, cleanup_policy="compact")
    produce = partial(ask, f"{world.url}/produce?topic=accounts")
    form = {"key": "account-4", "value": '{"closed": 2}'}

    assert "accounts-Closed" in produce().text
    assert "Nothing was produced" in produce(form | {"value_as": "json"}).text
    assert "Choose its partition" in produce(form | {"key": "unknown"}).text
    assert "was not encoded" in produce(form | {"value_schema": "accounts-Opened"}).text
    assert produce(form).status == 303
    written, *_ = windows(world.client, "accounts", False, {4: range(4, 5)}, True)[4]
    assert [message.value for message in written] == [closed + b"\x04"]


@pytest.mark.parametrize(("typed", "status"), [("7", 400), ("7ms", 200), ("7 d", 200), ("forever", 200)])
def test_all_forms_read_a_retention_alike(world, typed, status):
    name = f"kept-{typed.replace(' ', '')}"
    created = ask(f"{world.url}/create-topic", {"name": name, "settings": f"retention.ms={typed}"})
    topic(world.client, f"{name}-before", [])
    reviewed = ask(f"{world.url}/change-setting?topic={name}-before&setting=retention.ms", {"value": typed})
    assert (created.status == 400, reviewed.status) == (status == 400, status)


def shown_form(page):
    """The hidden fields of a page, but for the token, which `ask` adds."""
    fields = re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', page.body.decode())
    return {name: html.unescape(value) for name, value in fields if name != "token"}


@pytest.mark.parametrize("has_moved", [False, True])
def test_a_reset_is_refused_with_its_form_filled_if_the_group_has_moved_since_the_preview(world, has_moved):
    name = f"moved-{has_moved}"
    partition, url = TopicPartition(name, 0), f"{world.url}/reset-offsets?group={name}"
    topic(world.client, name, map(order, range(80)))
    world.client.commit(name, {partition: 10})
    preview = ask(url, {"topic": name, "to": "shift", "at": "1"})
    world.client.commit(name, {partition: 70 if has_moved else 10})

    done = ask(url, shown_form(preview))

    assert (done.status, world.client.committed_offsets(name)[partition]) == ((409, 70) if has_moved else (303, 11))
    if has_moved:
        assert re.search('value="shift" selected.*name="at" value="1"', done.body.decode(), re.DOTALL)
        assert ask(url, shown_form(ask(url, shown_form(done) | {"to": "shift", "at": "1"}))).status == 303
        assert world.client.committed_offsets(name) == {partition: 71}


def test_a_small_number_is_not_taken_for_a_time(world):
    topic(world.client, "timed", [order(1)])
    world.client.commit("timed", {TopicPartition("timed", 0): 1})
    preview = partial(ask, f"{world.url}/reset-offsets?group=timed")

    assert "around 1970" in preview({"to": "time", "at": "15"}).text
    assert [preview({"to": "time", "at": at}).status for at in ("-15m", "1700000000", "0")] == [200] * 3


def test_a_purge_keeps_the_messages_that_its_form_has_not_counted(world, capsys):
    topic(world.client, "busy", map(order, range(6)))
    url = f"{world.url}/purge-topic?topic=busy"
    form = shown_form(ask(url))
    write(world.client, "busy", map(order, range(2)))

    assert ask(url, form | {"confirm": "busy"}).status == 303

    assert "2 messages" in ask(f"{world.url}/messages?topic=busy").text
    assert "It keeps the 2 messages that arrived after" in capsys.readouterr().out


OUTDATING = {
    "delete-subject?subject={}": ({}, lambda world, name: register(world.registry.url, name, STOCK % "long")),
    "set-compatibility?subject={}": ({"level": "NONE"}, lambda world, name: world.registry.set_level(name, "FULL")),
    "add-partitions?topic={}": ({"partitions": 9}, lambda world, name: grow_topic(world.client, name, 2)),
}
"""By the address of a form: its fields, and a change after which its page is outdated."""


@pytest.mark.parametrize("address", OUTDATING)
def test_an_outdated_form_asks_again_and_then_acts(world, address):
    name = address.partition("?")[0]
    fields, outdate = OUTDATING[address]
    url, fields = f"{world.url}/{address.format(name)}", fields | {"confirm": name}
    topic(world.client, name)
    register(world.registry.url, name, STOCK % "int")
    form = shown_form(ask(url))
    outdate(world, name)

    refusal = ask(url, form | fields)

    assert (refusal.status, "has changed since this page was shown" in refusal.text) == (409, True)
    assert ask(url, shown_form(refusal) | fields).status == 303


def test_a_setting_that_was_reviewed_as_harmless_is_reviewed_again_if_it_would_now_delete(world):
    topic(world.client, "late", retention_ms=-1)
    url = f"{world.url}/change-setting?topic=late&setting=retention.ms"
    review = ask(url, {"value": "3d"})
    write(world.client, "late", [record(b"old", ms=1000)])

    again = ask(url, shown_form(review))

    assert (again.status, "deletes about 1 of its 1 record" in again.text) == (409, True)
    assert ask(url, shown_form(again)).status == 303
