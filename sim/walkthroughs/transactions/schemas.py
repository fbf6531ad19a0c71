"""This walkthrough checks the validation of schema ids in Produce requests (`docs/using/schemas.md`)."""

import json
from collections.abc import Sequence
from functools import partial
from typing import Any, Final
from uuid import UUID

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.errors import ErrorCode
from odradek.core.features.schema_validation.registry import RegistryFailure, SchemaQuery, look_up
from odradek.core.records.build import Record, build
from odradek.core.types import MS
from odradek.core.wire.produce import ProduceRequest
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.client import (
    SandboxClient,
)
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.transactions.client import (
    ORDERS,
    TOPIC,
    first_error,
)
from odradek.sim.world.host import Host

OK: Final = ErrorCode.NONE
REJECTED: Final = ErrorCode.INVALID_RECORD
UNCHECKED: Final = ErrorCode.REQUEST_TIMED_OUT
URL: Final = "confluent.schema.registry.url"
SUBJECT: Final = f"{TOPIC}-value"
WAIT_MS, SHORT_WAIT_MS = 5000, 500
"""How long a request waits for lookups: as a rule, and if the registry has just failed or the id is cached."""
REFRESH_MS: Final = 30_000
IN_FLIGHT_MAX: Final = 4
PROTOBUF: Final = """
    syntax = "proto3"; package shop; option note = "message Quoted {"; // message Comment {
    import public other;
    message Order { package inner; enum Kind { A = 0; } message Line { int32 count = 1; } }
    message Refund { }
"""
RECORD_NAMES: Final[list[tuple[str | None, str, tuple[str, ...], tuple[str, ...]]]] = [
    (None, '{"type": "record", "name": "Order", "namespace": "shop"}', ("shop.Order",), ("Order",)),
    ("AVRO", '{"type": "record", "name": "a.Order", "namespace": "shop"}', ("a.Order",), ("shop.a.Order",)),
    ("AVRO", '{"type": "record", "name": "Order", "namespace": ""}', ("Order",), ("record",)),
    ("AVRO", '"string"', ("string",), ()),
    ("JSON", '{"title": "Order", "type": "object"}', ("Order",), ("object",)),
    ("JSON", '{"type": "object"}', (), ("object",)),
    ("PROTOBUF", PROTOBUF, ("shop.Order.Line", "shop.Refund"), ("shop.Order.Kind", "shop.Comment", "shop.Quoted")),
]
"""The type and the text of some schemas, each with names that are record names of it, and names that are not."""
FAILURES: Final[list[tuple[int, object]]] = [
    (401, {}),
    (503, [SUBJECT]),
    (200, {"error_code": 40403}),
    (404, "the page of a proxy"),
    (404, {"error_code": 404}),
]
"""The status and the JSON of responses that say nothing about a schema id."""


class RegistryCluster(SandboxCluster):
    """A cluster of one node, with a schema registry whose responses and latency the walkthrough sets."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.documents: dict[str, object] = {}
        """The JSON that the registry returns for each path of Confluent's REST API."""
        self.failure: tuple[int, object] | None = None
        """If set, the status and the JSON of every response."""
        self.latency_ms = 1
        self.lookups: list[int | str] = []
        """The schema ids of all lookups, in the order in which they were sent."""
        super().__init__(sandbox, {URL: "http://registry.invalid"}, nodes=1)

    def register(self, schema_id: int, subject: str = SUBJECT, context: str = "", schema: object = None) -> None:
        prefix = f":.{context}:" if context else ""
        parameters = f"?subject={prefix}" if context else ""
        self.documents[f"/schemas/ids/{schema_id}/subjects{parameters}"] = ["other", prefix + subject]
        self.documents[f"/schemas/ids/{schema_id}{parameters}"] = schema
        ids = [{"context": ".elsewhere", "id": 999_999}, {"context": f".{context}", "id": schema_id}]
        self.documents[f"/schemas/guids/{UUID(int=schema_id)}/ids"] = ids

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        super().stepped(host, event, effects)
        for effect in effects:
            if type(effect) is ef.LookUpSchema:
                self.lookups.append(effect.query.schema_id)
                self.sandbox.world.after(
                    self.latency_ms * MS, host.name, partial(host.post, self._result(effect.query))
                )

    def _result(self, query: SchemaQuery) -> ev.SchemaLookedUp:
        try:
            return ev.SchemaLookedUp(query, look_up(query, self._get))
        except RegistryFailure as failure:
            return ev.SchemaLookedUp(query, failure=str(failure))

    def _get(self, path: str) -> tuple[int, bytes]:
        found = (200, self.documents[path]) if path in self.documents else (404, {"error_code": 40403})
        status, document = self.failure or found
        return status, json.dumps(document).encode()


def numbered(schema_id: int) -> bytes:
    """Return a numeric schema id in Confluent's wire format."""
    return b"\0" + schema_id.to_bytes(4, "big", signed=True)


class SchemaClient(SandboxClient):
    """A producer of the partition `ORDERS`."""

    def batch_of(self, *schema_ids: int, timeout_ms: int = 30_000, **header: Any) -> ProduceRequest:
        """Build Produce with a record for each id. `header` is passed to `build`."""
        records = [
            Record(at, self.sandbox.now_ms, None, numbered(schema_id), ()) for at, schema_id in enumerate(schema_ids)
        ]
        return messages.produce(ORDERS, bytes(build(records, **header)), -1, timeout_ms=timeout_ms)

    def send_batch(self, *schema_ids: int, **options: Any) -> None:
        self.send(self.batch_of(*schema_ids, **options), ORDERS, messages.BY_NAME)

    def expect(self, error: ErrorCode, *schema_ids: int, takes_ms: int = 0, **options: Any) -> None:
        """Produce a batch, and check its error and how long it takes."""
        with self.sandbox.takes(f"a batch with the schema ids {schema_ids}", takes_ms):
            self.send_batch(*schema_ids, **options)
            self.sandbox.expect(f"the error for {schema_ids} with {options}", first_error(self.receive()), error)

    def expect_invalid(self, part: str, contents: Sequence[bytes | None], promised: list[int]) -> None:
        """Produce records with these keys or values, and check the positions of those that are rejected."""
        records = []
        for at, content in enumerate(contents):
            record = Record(at, self.sandbox.now_ms, b"no id", b"no id", ())
            if content and self.sandbox.happens(0.3):
                records.append(record._replace(headers=((f"__{part}_schema_id".encode(), content),)))
            else:
                records.append(record._replace(key=content) if part == "key" else record._replace(value=content))
        result = messages.produced(
            self.once(messages.produce(ORDERS, bytes(build(records)), -1), ORDERS, messages.BY_NAME)
        )
        actual = (result.error_code, [error.batch_index for error in result.record_errors])
        self.sandbox.expect(
            f"the error and the invalid records of {records}", actual, (REJECTED if promised else OK, promised)
        )


def schema_ids_are_validated(sandbox: Sandbox) -> None:
    """Only registered ids pass, with a bounded load on the registry. A broker without a registry accepts no id."""
    cluster = RegistryCluster(sandbox)
    client = SchemaClient(cluster)
    _check_subjects(cluster, client)
    cluster.restart()
    cluster.lookups.clear()
    _check_cache(cluster, client)
    cluster.restart(settings={URL: None})
    client.expect(UNCHECKED, 4)


def _check_subjects(cluster: RegistryCluster, client: SchemaClient) -> None:
    """A key or value is accepted exactly if it is null, or if its id or GUID is registered under the subject of the
    topic's strategy and context. The error names the positions of the invalid records."""
    sandbox = cluster.sandbox
    rng = sandbox.rng
    schema_id = 0
    strategies = ("TopicNameStrategy", "RecordNameStrategy", "TopicRecordNameStrategy")
    for strategy, context in zip(strategies, rng.sample(("default", "sales", ".sales"), 3), strict=True):
        part, other_part = rng.sample(("key", "value"), 2)
        settings = {
            f"confluent.{part}.schema.validation": "true",
            f"confluent.{part}.subject.name.strategy": rng.choice(("", "io.confluent.kafka.serializers.subject."))
            + strategy,
            "confluent.schema.validation.context.name": context,
        }
        client.create_topic(TOPIC, 1, settings)
        prefix = "" if strategy == "RecordNameStrategy" else f"{TOPIC}-"
        schemas = [(None, "", (part,), (other_part,))] if strategy == "TopicNameStrategy" else RECORD_NAMES
        accepted = 0
        for schema_type, text, names, wrong_names in schemas:
            for name in (*names, *wrong_names):
                schema = {"schemaType": schema_type, "schema": text}
                cluster.register(schema_id, prefix + name, "" if context == "default" else "sales", schema)
                content = rng.choice((numbered(schema_id), b"\1" + UUID(int=schema_id).bytes))
                client.expect_invalid(part, [content, None, content + b"data"], [] if name in names else [0, 2])
                accepted += 3 * (name in names)
                schema_id += 1
        for unregistered in (numbered(-1), numbered(5000), b"\1" * 17):
            client.expect_invalid(part, [None, unregistered], [1])
        client.expect_invalid(part, [b"", None, bytes(4), b"\1" * 16, b"\2" * 17, numbered(0)], [0, 2, 3, 4])
        sandbox.expect("the end of the log", client.offset(ORDERS), accepted)
        client.delete_topic(TOPIC)


def _check_cache(cluster: RegistryCluster, client: SchemaClient) -> None:
    """Registered ids are cached, pass while the registry fails, and are looked up again when old. Requests wait
    for lookups only as long as promised, and keep their order. The lookups in flight and the misses are bounded."""
    sandbox = cluster.sandbox
    client.create_topic(TOPIC, 1, {"confluent.value.schema.validation": "true"})
    for schema_id in range(100):
        cluster.register(schema_id)
    client.expect(OK, *range(70), takes_ms=70)
    client.expect(REJECTED, 1, 70, 500, 501)
    sandbox.expect("the lookups", cluster.lookups, [*range(71), 500])
    _check_outage(cluster, client)
    _check_queue(cluster, client)
    sandbox.expect("the counted lookups", cluster.metric("odradek_schema_lookups_total"), len(cluster.lookups))

    producer: dict[str, Any] = {"producer_id": 0, "producer_epoch": 0, "base_sequence": 2}
    client.expect(OK, 1, **producer)
    cluster.documents.clear()
    cluster.lookups.clear()
    cluster.latency_ms = 200
    sandbox.sleep(REFRESH_MS)
    for _ in range(2):
        client.expect(OK, 1)
    sandbox.sleep(300)
    sandbox.expect("the lookups in the background", cluster.lookups, [1])
    client.expect(REJECTED, 1, takes_ms=200)
    client.expect(OK, 1, **producer)  # The log has this batch already.
    sandbox.sleep(REFRESH_MS)
    client.expect(REJECTED, 2, takes_ms=200)
    cluster.latency_ms = 1000
    client.expect(OK, 3, takes_ms=SHORT_WAIT_MS)
    client.expect(OK, 3)
    sandbox.sleep(1000)


def _check_outage(cluster: RegistryCluster, client: SchemaClient) -> None:
    """Let the registry fail, and then be slow. The ids up to 70 are cached, and those up to 99 are registered."""
    sandbox = cluster.sandbox
    for failure in FAILURES:
        cluster.failure = failure
        client.expect(UNCHECKED, 1, 71, 72)
        client.expect(OK, 1)
    sandbox.expect("the failed lookups", cluster.metric("odradek_schema_lookups_failed_total"), len(FAILURES))
    first, second = [partial(client.expect, producer_id=producer_id, producer_epoch=0) for producer_id in (0, 1)]
    for produce in (first, second):
        produce(UNCHECKED, 71, base_sequence=0)
        produce(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 1, base_sequence=1)
    cluster.failure = None
    cluster.latency_ms = 600
    client.expect(UNCHECKED, 71, takes_ms=SHORT_WAIT_MS)
    sandbox.sleep(200)
    first(OK, 71, base_sequence=0)
    second(REJECTED, 500, base_sequence=0, takes_ms=600)
    for produce in (first, second):
        produce(OK, 1, base_sequence=1)
    warnings = cluster.logged("the schema registry is not usable")
    sandbox.expect("whether each warning blames the login", ["login" in fields["why"] for fields in warnings], [True])
    sandbox.expect("the reports of the recovery", len(cluster.logged("the schema registry is usable again")), 1)
    sandbox.expect("the rejected batches", cluster.metric("odradek_schema_batches_rejected_total"), 2)
    for schema_id, timeout_ms, takes_ms in (
        (72, 100, SHORT_WAIT_MS),
        (73, 900, 900),
        (75, 0, WAIT_MS),
        (74, 30_000, WAIT_MS),
    ):
        cluster.latency_ms = takes_ms + 100
        client.expect(UNCHECKED, schema_id, timeout_ms=timeout_ms, takes_ms=takes_ms)
    sandbox.sleep(200)


def _check_queue(cluster: RegistryCluster, offender: SchemaClient) -> None:
    """Send more ids at once than may be in flight. The connection of `offender` has sent invalid records before."""
    sandbox = cluster.sandbox
    cluster.latency_ms = 700
    before = len(cluster.lookups)
    writers = [SchemaClient(cluster) for _ in range(7)]
    writers.insert(6, offender)
    for writer, schema_id in zip(writers, (80, 80, 600, 81, 82, 600, 83, 84), strict=True):
        writer.send_batch(schema_id)
        sandbox.sleep(10)
    cluster.register(600)  # Its first lookup has missed it, but the later batch gets a lookup of its own.
    SchemaClient(cluster).expect(UNCHECKED, 85, timeout_ms=SHORT_WAIT_MS, takes_ms=SHORT_WAIT_MS)
    sandbox.expect("the lookups in flight", len(cluster.lookups) - before, IN_FLIGHT_MAX)
    sandbox.expect("the errors", [first_error(writer.receive()) for writer in writers], [OK, OK, REJECTED, *[OK] * 5])
    sandbox.expect("the order of the lookups", cluster.lookups[before:], [80, 600, 81, 82, 84, 600, 83])

    cluster.latency_ms = 1
    with sandbox.takes("40 misses, of which 20 pass at once and the others at 20 a second", 1000, 100):
        for schema_id in range(700, 740):
            offender.send_batch(schema_id)
        sandbox.expect("the errors", [first_error(offender.receive()) for _ in range(40)], [REJECTED] * 40)
