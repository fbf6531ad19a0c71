"""Records that a backup or a mirror moves decode as before, or the command says why they would not."""

import json
from contextlib import ExitStack
from functools import partial
from random import Random
from types import SimpleNamespace

import pytest

from odradek.core.records.read import Record
from odradek.io.client import Client
from odradek.io.client.columns import RecordColumns
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.tools.values.schema_ids import SAMPLE_BYTES, TopicScan
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.needs import Catalog, needs_of
from odradek.io.web.registry.source import AVRO, Reference, Source
from odradek.io.web.registry.stores import catalog_of_documents
from tests.io.web.console.console_scene import record, topic, write
from tests.support.mirroring import MirrorProcess
from tests.support.tool_lab import ToolLab
from tests.support.waiting import wait_until

MONEY = '{"type":"record","name":"Money","fields":[{"name":"currency","type":"string"}]}'
PAYMENT = '{"type":"record","name":"Payment","fields":[{"name":"money","type":"Money"}]}'
PAID = {"money": {"currency": "EUR"}}


def framed(schema_id, payload=b"\x06EUR"):
    return b"\0" + schema_id.to_bytes(4) + payload


def start(stack, with_registry=True):
    address = stack.enter_context(Broker(config={"offsets.topic.num.partitions": "1"})).bootstrap_servers
    side = SimpleNamespace(address=address, b=("-b", address), client=stack.enter_context(Client(address)))
    if with_registry:
        start_registry(stack, side)
    return side


def start_registry(stack, side):
    side.url = stack.enter_context(SchemaRegistry(partial(Client, side.address))).url
    side.registry, side.both = RegistryClient(side.url), (*side.b, "--registry", side.url)


@pytest.fixture(scope="module")
def old():
    """The id 3 of the payments refers to the id 2. No record uses the id 1, but Java's longs seem to."""
    with ExitStack() as stack:
        side = start(stack)
        side.registry.register("unused-value", Source(AVRO, '"int"'))
        side.registry.register("money", Source(AVRO, MONEY))
        side.registry.register("payments-value", Source(AVRO, PAYMENT, (Reference("Money", "money", 1),)))
        side.registry.set_level("money", "NONE")
        topic(side.client, "payments", [record(framed(3))], retention_ms=-1)
        topic(side.client, "counts", [record(n.to_bytes(8)) for n in (7, 1 << 24, 1_700_000_000_000)], retention_ms=-1)
        yield side


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def decoded(odradek, side):
    return json.loads(odradek.ok("consume", "payments", "-e", "--decode", *side.both).out)


@pytest.mark.parametrize("way", ["through the API", "through the topic", "before the registry starts"])
def test_a_backup_of_one_topic_carries_just_its_schemas(odradek, old, stack, tmp_path, way):
    new = start(stack, with_registry=way != "before the registry starts")
    options = "both" if way == "through the API" else "b"
    odradek.ok("backup", tmp_path / "saved", "--topic", "payments", *getattr(old, options))
    assert "Added 2 schemas" in odradek.ok("restore", tmp_path / "saved", *getattr(new, options)).err
    if way == "before the registry starts":
        start_registry(stack, new)

    assert decoded(odradek, new) == PAID
    assert new.registry.subjects() == ["money", "payments-value"]
    assert (
        new.registry.register("money", Source(AVRO, MONEY.replace("]", ',{"name":"n","type":"int","default":0}]'))) == 4
    )
    assert "schema" not in odradek.ok("restore", tmp_path / "saved", "--prefix", way.replace(" ", "-"), *old.b).err


def test_a_taken_id_stops_the_restore_before_any_change(odradek, old, stack, tmp_path):
    new = start(stack)
    for number, kind in enumerate(("long", "string", "bytes")):
        new.registry.register(f"logins{number}-value", Source(AVRO, f'"{kind}"'))
    odradek.ok("backup", tmp_path / "saved", "--topic", "payments", *old.b)
    odradek.ok("backup", tmp_path / "bare", "--topic", "payments", "--no-schemas", *old.b)
    odradek.ok("backup", tmp_path / "whole", *old.b)

    for backup in ("saved", "bare", "whole"):
        refused = odradek("restore", tmp_path / backup, *new.both)
        assert (refused.code, "would not decode as before" in refused.err) == (1, True)
    assert "payments" not in new.client.metadata().topics
    assert len(new.registry.subjects()) == 3
    odradek.ok("restore", tmp_path / "saved", "--no-schemas", *new.both)


@pytest.mark.parametrize("chosen", [(), ("--topic", "payments")])
def test_an_old_backup_has_its_schemas_in_the_registrys_topic(odradek, old, stack, tmp_path, chosen):
    new = start(stack)
    odradek.ok("backup", tmp_path / "saved", "--no-schemas", *old.b)
    odradek.ok("restore", tmp_path / "saved", *chosen, *new.b)

    assert decoded(odradek, new) == PAID
    wait_until(lambda: new.registry.level("money") == ("BACKWARD" if chosen else "NONE"), "the level")
    assert "schema" not in odradek.ok("restore", tmp_path / "saved", "--resume", *chosen, *new.b).err


def test_binary_data_that_looks_like_an_id_fails_no_backup(odradek, old, stack, tmp_path):
    side = start(stack, with_registry=False)
    topic(old.client, "frames", [record(framed(4000))])
    assert "id 4000 in topic frames" in odradek.ok("backup", tmp_path / "saved", "--topic", "frames", *old.both).err

    counts = odradek.ok("backup", tmp_path / "counts", "--topic", "counts", *old.both)
    assert "schema" not in counts.err + counts.out + odradek.ok("restore", tmp_path / "counts", *side.b).err


def test_a_mirror_is_promoted_only_with_the_schemas_of_its_records(odradek, old, stack, tmp_path):
    new = start(stack)
    both = ("--from", old.address, *new.b, "--topic", "payments")
    promote = ("mirror", "promote", "--quiet", "0.1", *both)
    with MirrorProcess(tmp_path, *both, "--interval", "0.2"):
        odradek.ok("mirror", "status", "--wait", "100", *new.b)
        for refused in (odradek("mirror", "verify", *both), odradek(*promote)):
            assert (refused.code, "id 3 of payments-value" in refused.err) == (1, True)
        odradek.ok("mirror", "verify", *both, "--same-registry")
        odradek.ok(*promote, "--from-registry", old.url, "--registry", new.url)

    odradek.ok("mirror", "verify", *both)
    assert decoded(odradek, new) == PAID


def test_the_registrys_topic_is_compacted_and_deleted_only_on_purpose(odradek, stack):
    side = start(stack, with_registry=False)
    odradek.ok("topic", "create", "_schemas", *side.b)
    start_registry(stack, side)  # It refuses a topic without compaction.
    assert "deletion.protection=false" in odradek("topic", "delete", "_schemas", *side.b).err
    odradek.ok("topic", "alter", "_schemas", "-c", "deletion.protection=false", *side.b)
    odradek.ok("topic", "delete", "_schemas", *side.b)


def scan_of(values, headers=()):
    scan = TopicScan()
    scan.add(RecordColumns([Record(0, 0, None, value, headers) for value in values]))
    return {"t": scan}


def test_random_bytes_name_no_schema():
    randomness = Random(1)
    assert not any(needs_of(scan_of([randomness.randbytes(40) for _ in range(20_000)]), Catalog()))


def test_a_guid_in_a_header_and_a_short_value_name_their_schemas():
    source = catalog_of_documents([{"subject": "t-value", "version": 1, "id": 1, "schema": '"string"'}])
    (stored,) = source.versions.values()
    header = (b"__value_schema_id", b"\1" + stored.content.digest())
    for scans in (scan_of([b"\x06EUR"], (header,)), scan_of([framed(1, b"\x04ab")])):
        assert needs_of(scans, source).versions == [stored]


def test_a_backup_finds_the_schema_of_one_record_amid_a_long_topic(odradek, old, tmp_path):
    topic(old.client, "mixed", retention_ms=-1)
    for value in (b"x" * 2 * SAMPLE_BYTES, framed(3), b"plain"):
        write(old.client, "mixed", [record(value)])

    saved = odradek.ok("backup", tmp_path / "saved", "--topic", "mixed", "--json", *old.b)

    assert saved.objects[0]["schemas"] == 2


@pytest.mark.parametrize(
    ("value", "option", "code"), [(framed(3), "", 1), (framed(3), "--no-schemas", 0), (b"a", "", 0)]
)
def test_a_backup_fails_if_its_records_need_a_registry_and_none_is_known(monkeypatch, tmp_path, value, option, code):
    lab = ToolLab(monkeypatch, 1)
    lab.ok("topic create payments")
    lab.produce("payments", 0, value)

    done = lab.run(f"backup {tmp_path}/saved {option}")

    assert (done.code, "id 3 in topic payments" in done.err) == (code, bool(code))


def test_a_sample_goes_on_through_a_long_topic():
    scan = TopicScan()
    assert 10 < sum(scan.is_sampled(SAMPLE_BYTES) for _ in range(1000)) < 30
