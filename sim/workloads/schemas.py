"""The workload `schemas` writes to a topic that validates schema ids, while schemas are registered and deleted, and the
registry is slow or down. The producers check each response:

    RegisteredPasses      A batch is not rejected if its id was registered when it was sent, and still is.
    UnregisteredRejected  A batch is not written if its id has never been registered under the topic's subject.
    LookupKeepsOrder      The batches of a connection are written in their order, also if some wait for the registry.

After the faults, a new schema must pass, and an unknown id must be rejected.

The producers are not idempotent, and use only the topic name strategy.
"""

from collections.abc import Generator
from random import Random
from typing import Any, Final

import attrs

from odradek.core.config.schemas import REGISTRY_URL
from odradek.core.errors import ErrorCode
from odradek.core.records.batch import LZ4, NONE
from odradek.core.records.build import Record, build
from odradek.sim.clients import messages
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, SendRequests
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.schema_registry import SimulatedRegistry

KIND: Final = "schema producer"
PARTITION: Final = ("validated", 0)
SUBJECT: Final = "validated-value"
TOPIC: Final = TopicPlan(
    name=PARTITION[0],
    partitions=1,
    config={
        "confluent.value.schema.validation": "true",
        "durability": "sync",
        "message.timestamp.type": "LogAppendTime",
    },
)

WRONGLY_REJECTED: Final = "RegisteredPasses"
WRONGLY_WRITTEN: Final = "UnregisteredRejected"
REORDERED: Final = "LookupKeepsOrder"

WRITTEN: Final = "batches with a schema id written"
REJECTED: Final = "batches with a schema id rejected"


def fits(plan: Plan) -> bool:
    """The workload fits plans that lose no committed record, and in which every broker returns."""
    return not plan.beyond and not plan.dead


def extend(plan: Plan, rng: Random) -> Plan:
    """Add two producers, and give the nodes the address of a registry."""
    gap_ms = chosen(rng, (200, 800))
    clients = [
        ClientPlan(name=f"schemas{number}", kind=KIND, start_ms=500, ops=30, gap_ms=gap_ms, options={})
        for number in range(2)
    ]
    return attrs.evolve(configured(plan, {REGISTRY_URL: "http://registry:8081"}, {}), clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Give a run the registry, and the programs of the producers."""
    producers = SchemaProducers(SimulatedRegistry(run.world))
    run.watch.others.append(producers.registry)
    run.programs[KIND] = producers.during_faults
    run.last_programs.insert(0, ("schemas-last", producers.after_faults))


class SchemaProducers:
    """The programs of the producers, and what they know about the registry."""

    def __init__(self, registry: SimulatedRegistry) -> None:
        self.registry = registry
        self.next_id = 1
        """The id that the next schema gets. Producers often use it too early."""
        self.ever_valid: set[int] = set()

    def during_faults(self, client: Client) -> Program:
        """Change the registry at random, and send several batches at a time with the newest ids."""
        yield from setup(client, (TOPIC,))
        rng = client.rng
        while client.more() and not client.final:
            self.registry.is_down = rng.random() < 0.15
            if rng.random() < 0.5:
                self._register(SUBJECT if rng.random() < 0.8 else "other-value")
            if rng.random() < 0.1:
                self.registry.subjects.pop(self.next_id - between(rng, 1, 3), None)
            yield from self._send(client, [self.next_id - chosen(rng, (0, 1, 1, 3)) for _ in range(between(rng, 1, 3))])
            yield client.gap()

    def after_faults(self, client: Client) -> Program:
        """With a healthy registry, repeat a new id and an unknown one until both have their final results."""
        self.registry.is_down = False
        self.registry.delays_ms = (5,)
        yield from setup(client, (TOPIC,))
        self._register(SUBJECT)
        while (yield from self._send(client, [self.next_id - 1, self.next_id])) != [0, ErrorCode.INVALID_RECORD]:
            yield client.pause()

    def _register(self, subject: str) -> None:
        self.registry.subjects[self.next_id] = [subject]
        if subject == SUBJECT:
            self.ever_valid.add(self.next_id)
        self.next_id += 1

    def _is_valid(self, schema_id: int) -> bool:
        return SUBJECT in self.registry.subjects.get(schema_id, ())

    def _send(self, client: Client, schema_ids: list[int]) -> Generator[ClientOperation, Any, list[int]]:
        """Send a batch for each id without waiting in between, check the responses, and return their error codes."""
        node = yield from client.leader(PARTITION)
        client.activity = f"writing the schema ids {schema_ids} to {node}"
        valid_when_sent = set(filter(self._is_valid, schema_ids))
        requests = [(node, messages.produce(PARTITION, _batch(schema_id, client.rng), -1)) for schema_id in schema_ids]
        responses = yield SendRequests(tuple(requests), 12_000, messages.BY_NAME)
        codes = []
        offsets = []
        for schema_id, response in zip(schema_ids, responses, strict=True):
            code = ErrorCode.NETWORK_EXCEPTION if response is None else messages.produced(response).error_code
            codes.append(code)
            if code in RETRIABLE:
                client.metadata.forget(PARTITION)
            elif code == ErrorCode.INVALID_RECORD:
                if schema_id in valid_when_sent and self._is_valid(schema_id):
                    raise Violation(WRONGLY_REJECTED, f"{node} has rejected the registered schema id {schema_id}")
                client.world.count(REJECTED)
            elif code:
                raise Violation("ExpectedError", f"{node} responds to a schema id with {ErrorCode(code).name}")
            elif schema_id not in self.ever_valid:
                raise Violation(WRONGLY_WRITTEN, f"{node} has written schema id {schema_id}, which {SUBJECT} never had")
            else:
                offsets.append(messages.produced(response).base_offset)
                client.world.count(WRITTEN)
        if offsets != sorted(offsets):
            raise Violation(REORDERED, f"{node} has written the batches of {client.name} at the offsets {offsets}")
        return codes


def _batch(schema_id: int, rng: Random) -> bytes:
    """Build a batch with a tombstone, and a record that has the id in its value or in a header."""
    framed = b"\0" + schema_id.to_bytes(4, "big", signed=True)
    in_value = Record(1, EPOCH_WALL_MS, b"k", framed + b"data")
    in_header = Record(1, EPOCH_WALL_MS, b"k", b"data", ((b"__value_schema_id", framed),))
    records = [Record(0, EPOCH_WALL_MS, b"k", None), chosen(rng, (in_value, in_header))]
    return bytes(build(records, compression=chosen(rng, (NONE, LZ4))))
