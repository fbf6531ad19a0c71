"""The work of a request and of a page is counted, bounded, and delays no other request."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.io.base.outages import Outage
from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.console.pages import schemas
from odradek.io.web.registry import budget, decoding, dispatch
from odradek.io.web.registry.budget import Budget, OverBudget, spend
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.decoding import Decoder, PageBudget, Undecodable
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.formats.json_schema import JsonSchema
from odradek.io.web.registry.source import Source, pretty
from tests.io.web.registry.schema_kit import Machine, client_of, field, numbered, record
from tests.support.waiting import BOUND_S


def wide(kind, count):
    if kind == "AVRO":
        return json.dumps(record(*(field(f"f{n}", default=0) for n in range(count))))
    if kind == "JSON":
        return json.dumps({"properties": {f"f{n}": {"type": "string"} for n in range(count)}} | CLOSED)
    return f'syntax = "proto3"; message M {{ {" ".join(f"int32 f{n} = {n + 1};" for n in range(count))} }}'


def steps(job):
    with (counting := Budget()).active():
        job()
    return counting.spent


CLOSED = {"additionalProperties": False}
KINDS = ["AVRO", "JSON", "PROTOBUF"]


@pytest.mark.parametrize("kind", KINDS)
def test_the_budget_is_for_all_versions_together_and_has_room_for_hundreds(kind):
    api = Machine()
    for count in range(100, 110):
        api.add("s", wide(kind, count), schemaType=kind)
    api("PUT /config", compatibility="BACKWARD_TRANSITIVE")
    needed = steps(lambda: Machine(api.log).add("s", wide(kind, 110), schemaType=kind))

    assert needed * 50 < budget.STEPS_MAX
    with Budget(needed // 2).active(), pytest.raises(OverBudget, match="too complex"):
        Machine(api.log).add("s", wide(kind, 110), schemaType=kind)


def test_an_enum_of_many_objects_costs_steps_in_proportion_to_its_size():
    def cost(count):
        schema = {"$schema": "draft-04", "enum": [{"a": [0] * 20 + [n]} for n in range(count)]}
        return steps(lambda: Machine().add("s", schema, schemaType="JSON"))

    assert 1.9 < cost(1000) / cost(500) < 2.1


def test_a_deep_schema_is_not_indented_into_a_huge_text():
    text = "[" * 190 + "0," * 50_000 + "0" + "]" * 190
    assert pretty(Source("JSON", text)) == text


def test_the_consoles_comparison_of_repeating_lines_is_cut_short(monkeypatch):
    monkeypatch.setattr(schemas, "COMPARED_PAIRS_MAX", 100_000)
    before, after = ([str(n * step % 101) for n in range(2000)] for step in (1, 2))
    matcher = schemas.BoundedMatcher(before, after)

    assert [line for *_, start, end in matcher.get_opcodes() for line in after[start:end]] == after
    assert 100_000 < matcher.pairs < 150_000


def test_a_page_of_records_shares_one_budget(monkeypatch):
    monkeypatch.setattr(decoding, "PAGE_STEPS", 2000)
    api, page = Machine(), PageBudget()
    api.add("s", {"type": "array", "items": "null"})
    decoder, many = Decoder(client_of(api)), b"\0\0\0\0\1\xc0\x0c\0"

    assert [len(decoder.decode(many, page=page).value) for _ in range(2)] == [800, 800]
    with pytest.raises(Undecodable, match="too many values"):
        decoder.decode(many, page=page)
    assert all(decoder.decode(b"\0\0\0\0\1\2\0", page=page).value == [None] for _ in range(3000))


@pytest.mark.parametrize("packed", [False, True], ids=["plain", "in an Any"])
def test_empty_messages_pay_for_their_fields_before_they_are_read(packed, monkeypatch):
    monkeypatch.setattr(decoding, "PAGE_STEPS", 25_000)
    api = Machine()
    members = 'import "google/protobuf/any.proto"; message L { repeated M m = 1; google.protobuf.Any any = 2; }'
    api.add("s", f"{wide('PROTOBUF', 1000)} {members}", schemaType="PROTOBUF")

    def decoded(count):
        data = b"\x0a\0" * count
        if packed:
            data = bytes([0x12, len(data) + 6, 0x0A, 2, *b"/L", 0x12, len(data)]) + data
        value = decoder.decode(b"\0\0\0\0\1\2\2" + data).value
        return value["any"] if packed else value

    decoder = Decoder(client_of(api))
    assert len(decoded(3)["m"]) == 3
    with pytest.raises(Undecodable, match="too many values"):
        decoded(60)


@pytest.fixture(scope="module")
def client():
    with Broker() as broker, SchemaRegistry(lambda: Client(broker.bootstrap_servers)) as registry:
        client = RegistryClient(registry.url)
        client.register("first", numbered(0))
        yield client


def test_other_requests_are_served_while_a_heavy_one_runs_and_it_sees_their_changes(client, monkeypatch):
    running, served = threading.Event(), threading.Event()

    def heavy(self, *flags):
        spend(100_000)
        running.set()
        assert served.wait(BOUND_S)

    monkeypatch.setattr(JsonSchema, "validate", heavy)
    with ThreadPoolExecutor(1) as pool:
        pending = pool.submit(client.register, "contested", Source("JSON", "{}"))
        assert running.wait(BOUND_S)
        assert client.find("first", numbered(0)).version == 1
        client.register("large", Source("AVRO", wide("AVRO", 2000)))
        client.register("contested", numbered(1))
        served.set()
        assert pending.exception(BOUND_S).code == 40901


def test_a_job_ends_when_its_request_has_timed_out(client, monkeypatch):
    ended = threading.Event()

    def endless(self, *flags):
        spend(100_000)
        try:
            for _ in range(2000):
                ended.wait(0.01)
                spend()
        except OverBudget:
            ended.set()
            raise

    monkeypatch.setattr(JsonSchema, "validate", endless)
    monkeypatch.setattr(dispatch, "ANSWER_S", 1.0)
    monkeypatch.setattr(client.endpoint, "_outage", Outage(0))  # The client would retry after the timeout.
    with pytest.raises(RegistryError) as raised:
        client.register("endless", Source("JSON", "true"))
    assert raised.value.code == 50002
    assert ended.wait(BOUND_S)


def test_a_request_beyond_its_budget_is_refused_and_stores_nothing(client, monkeypatch):
    monkeypatch.setattr(budget, "STEPS_MAX", 20_000)
    with pytest.raises(RegistryError, match="too complex to handle in 20000 steps"):
        client.register("refused", Source("AVRO", wide("AVRO", 9000)))
    assert "refused" not in client.subjects()
