"""Schemas that are files: as decoders and encoders without a registry, and with their imports as subjects."""

import html
import json
from functools import partial
from pathlib import Path

import duckdb
import pytest

from odradek.io.cli.services import console as command
from odradek.io.client import Client
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import ask
from tests.io.web.registry.schema_kit import field, record

ORDER = {"item": "tea", "price": {"cents": 7}}
MONEY = 'syntax = "proto3"; package shop; message Money { int32 cents = 1; %s }'
FILES = {
    "lib/shop/money.proto": MONEY % "",
    "order.proto": """syntax = "proto3"; // import "absent.proto";
        import "shop/money.proto"; import "google/protobuf/timestamp.proto";
        message Refund { string item = 1; shop.Money price = 2; }
        message Order { string item = 1; shop.Money price = 2; }""",
    "lib/shop/m.avsc": json.dumps(record(field("cents"), name="shop.Money")),
    "order.avsc": json.dumps(record(field("item", "string"), field("price", "shop.Money"), name="Order")),
    "lib/money.json": json.dumps({"properties": {"cents": {"type": "integer"}}}),
    "order.json": json.dumps({"type": "object", "properties": {"price": {"$ref": "money.json"}}}),
}
STORED = {
    "order.proto:Order": b"\n\x03tea\x12\x02\x08\x07",
    "order.avsc": b"\x06tea\x0e",
    "order.json": b'{"item":"tea","price":{"cents":7}}',
}


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for path, text in FILES.items():
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_text(text)


@pytest.mark.parametrize("file", STORED)
def test_every_command_reads_and_writes_plain_data_by_a_file(scene, odradek, monkeypatch, file):
    monkeypatch.delenv("ODRADEK_REGISTRY")
    text = json.dumps(ORDER)
    produce = partial(odradek, "produce", scene.topic, "-K|", "--key-encoder", file, "--value-encoder", file, "-Ilib")
    options = ("--key-decoder", file, "--value-decoder", file, "-I", "lib")

    assert produce(stdin=f"{text}|{text}".encode()).code == 0
    assert "cents" in produce(stdin=b'{"item": "tea", "price": {"cents": "x"}}').err

    assert odradek.ok("consume", scene.topic, "-e", "-f", "%k%v").bytes == 2 * STORED[file]
    assert odradek.ok("consume", scene.topic, "-e", "-f", "%k|%v", *options).out == f"{text}|{text}"
    assert scene.rows("select price.cents, _key ->> 'item' from TOPIC", *options) == [(7, "tea")]
    assert scene.rows(f"select item from latest('TOPIC', value := './{file}')", "-Ilib") == [("tea",)]
    odradek.ok("export", scene.topic, "lake", *options)
    assert duckdb.sql("select price.cents from 'lake/**/*.parquet'").fetchall() == [(7,)]


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ("order.proto -I lib", "one of Refund, Order"),
        ("order.proto:Ordre -I lib", "no type Ordre"),
        ("order.proto:Order", "no file for shop/money.proto was found"),
        ("order.avsc", "no file for shop.Money was found"),
        ("absent.avsc", "absent.avsc"),
    ],
)
def test_a_file_that_cannot_be_used_is_refused_before_any_record(scene, odradek, options, why):
    result = odradek("consume", scene.topic, "-e", "--value-decoder", *options.split())

    assert (result.code, why in result.err) == (1, True), result.err


def test_the_console_uses_a_file_for_its_topic_and_no_query_can_name_one(scene, at_broker):
    args = command.parser().parse_args(["--value-decoder", f"{scene.topic}=order.proto:Order", "-I", "lib"])
    options = command._with_schema_files(args, Options(writable=True, masks=("cents",), interval_s=3600))
    with console(partial(Client, at_broker.bootstrap_servers), Site(bound("127.0.0.1:0")), options, None) as server:
        produce = partial(ask, f"{server.url}/produce?topic={scene.topic}")
        assert "order.proto:Order" in produce().text
        assert produce({"value": "text", "value_as": "text"}).status == 400
        assert produce({"value": json.dumps(ORDER | {"price": {"cents": 987654}})}).status == 303

        page = html.unescape(ask(f"{server.url}/messages?topic={scene.topic}").text)
        assert ("tea" in page, "987654" in page) == (True, False)
        assert "TEA" in ask(f"{server.url}/query?sql=select+upper(item)+from+{scene.topic}").text
    with console(partial(Client, at_broker.bootstrap_servers), Site(bound("127.0.0.1:0")), Options(), None) as server:
        answer = ask(f"{server.url}/query?sql=from+decoded('{scene.topic}',value:='order.avsc')")
        assert "cannot name a schema file" in answer.text


@pytest.mark.parametrize("file", ["order.proto", "order.avsc", "order.json"])
def test_imports_are_checked_and_registered_with_their_schema(scene, odradek, file):
    registry, subject = RegistryClient(scene.registry), f"{scene.topic}-value"
    before = registry.subjects()
    odradek.ok("schema", "check", file, "--against", file, "-I", "lib")
    odradek.ok("schema", "check", subject, file, "-I", "lib")
    assert registry.subjects() == before

    odradek.ok("schema", "register", subject, file, "-I", "lib")

    assert "already" in odradek.ok("schema", "register", subject, file, "-I", "lib").out
    odradek.ok("produce", scene.topic, "--encode", stdin=json.dumps(ORDER).encode())
    assert scene.rows("select price.cents from TOPIC") == [(7,)]


def test_apply_registers_a_changed_import_and_an_incompatible_schema_changes_nothing(scene, odradek):
    registry, subject, money = RegistryClient(scene.registry), f"{scene.topic}-value", f"{scene.topic}.proto"
    Path("order.proto").write_text(FILES["order.proto"].replace("shop/money.proto", money))
    Path("cluster.yaml").write_text(f"schemas: [{{subject: {subject}, file: order.proto}}]")
    for more in ("", "", "string currency = 2;"):
        Path("lib", money).write_text(MONEY % more)
        odradek.ok("apply", "cluster.yaml", "-I", "lib", "--execute")
    assert (registry.versions(money), registry.versions(subject)) == ([1, 2], [1, 2])

    Path("lib", money).write_text(MONEY % "string currency = 2; bool exact = 3;")
    Path("order.proto").write_text(Path("order.proto").read_text().replace("string item", "double item"))
    assert odradek("schema", "register", subject, "order.proto", "-I", "lib").code == 1
    assert registry.versions(money) == [1, 2]


def test_an_earlier_tree_is_compared_with_its_own_imports(odradek):
    Path("old/shop").mkdir(parents=True)
    Path("old/order.proto").write_text(FILES["order.proto"])
    Path("old/shop/money.proto").write_text(MONEY.replace("int32", "string") % "")

    result = odradek("schema", "check", "order.proto", "--against", "old/order.proto", "-I", "lib")

    assert (result.code, "cents" in result.out) == (1, True), result.err
