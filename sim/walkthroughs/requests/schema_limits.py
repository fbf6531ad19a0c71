"""This walkthrough checks schema ids in headers, and a registry that cannot keep up
(`docs/using/schemas.md`)."""

from typing import Final

from odradek.core.records.build import Record
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.kafka_numbers import ACKS_ALL
from odradek.sim.walkthroughs.requests.batches import batch_of
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.transactions.client import ORDERS, TOPIC, first_error
from odradek.sim.walkthroughs.transactions.schemas import (
    OK,
    REFRESH_MS,
    REJECTED,
    UNCHECKED,
    RegistryCluster,
    SchemaClient,
    numbered,
)

KEY_HEADER: Final = b"__key_schema_id"
VALUE_HEADER: Final = b"__value_schema_id"
KEY_ID: Final = 1000
NESTED_ID: Final = 2000
VALUE_IDS: Final = 600
"""The ids below this number are registered for values. They are more than `IN_FLIGHT_MAX` and `BACKGROUND_MAX`
together."""
KEY: Final = numbered(KEY_ID)
VALUE: Final = numbered(1)
RECORDS: Final = (
    (b"no id", VALUE, (KEY_HEADER, KEY), OK),
    (KEY, b"no id", (VALUE_HEADER, VALUE), OK),
    (KEY, VALUE, (VALUE_HEADER, KEY), REJECTED),
    (KEY, VALUE, (VALUE_HEADER, b""), REJECTED),
    (KEY, VALUE, (VALUE_HEADER, None), OK),
    (KEY, b"no id", (VALUE_HEADER, None), REJECTED),
    (b"no id", VALUE, (KEY_HEADER, None), REJECTED),
    (None, VALUE, (KEY_HEADER, b"no id"), OK),
    (KEY, None, (VALUE_HEADER, b"no id"), OK),
    (KEY, b"no id", (VALUE_HEADER.upper(), VALUE), REJECTED),
    (KEY, VALUE, (b"trace", b"no id"), OK),
)
"""The key, the value and the header of some records, each with the error that it gets."""
IN_FLIGHT_MAX: Final = 4
"""The most lookups that a node sends to the registry at a time."""
BACKGROUND_MAX: Final = 500
"""With this many queued lookups, only connections that have sent no invalid record may add one."""
NESTING_MAX: Final = 32
SLOW_LOOKUP_MS: Final = 400


def schema_checks_have_no_loopholes(sandbox: Sandbox) -> None:
    """Only a header with the exact name and a value replaces the id of a key or value. When the queue of lookups is
    long, a connection that has sent invalid records must retry, and the others are still served."""
    cluster = RegistryCluster(sandbox)
    client = SchemaClient(cluster)
    client.create_topic(
        TOPIC, partitions=1, settings={f"confluent.{part}.schema.validation": "true" for part in ("key", "value")}
    )
    cluster.register(KEY_ID, f"{TOPIC}-key")
    for schema_id in range(VALUE_IDS):
        cluster.register(schema_id)
    for key, value, header, error in RECORDS:
        record = Record(0, sandbox.now_ms, key, value, (header,))
        response = client.once(messages.produce(ORDERS, batch_of([record]), ACKS_ALL), ORDERS, messages.BY_NAME)
        sandbox.expect(f"the error for {record}", first_error(response), error)
    _check_long_queue(cluster, client)
    _check_nested_messages(cluster, client)


def _check_long_queue(cluster: RegistryCluster, offender: SchemaClient) -> None:
    """Fill the queue with cached ids that are due for a new lookup."""
    sandbox = cluster.sandbox
    dropped = 5
    cached = range(IN_FLIGHT_MAX + BACKGROUND_MAX + dropped)
    refused_id, new_id = VALUE_IDS - 2, VALUE_IDS - 1
    offender.expect(OK, *cached, takes_ms=len(cached))
    sandbox.sleep(REFRESH_MS)
    cluster.lookups.clear()
    # The first lookups are slow, so the others fill the queue. Their records are accepted from the cache meanwhile.
    cluster.latency_ms = SLOW_LOOKUP_MS
    offender.expect(OK, *cached)
    cluster.latency_ms = 1
    end = offender.offset(ORDERS)
    # A connection that has sent invalid records may add no lookup now, but a new one may.
    offender.expect(UNCHECKED, refused_id)
    newcomer = SchemaClient(cluster)
    for client in (newcomer, offender):  # The second batch shares the lookup of the first.
        client.send_batch(new_id)
        sandbox.sleep(10)
    sandbox.expect(
        "the errors for a new id", [first_error(client.receive()) for client in (newcomer, offender)], [OK, OK]
    )
    sandbox.sleep(SLOW_LOOKUP_MS + 100)
    sandbox.expect("the end of the log", offender.offset(ORDERS), end + 2)
    # The new id overtakes the queue, and the lookups that came beyond `BACKGROUND_MAX` were dropped.
    sandbox.expect("the lookups", cluster.lookups, [*cached[:IN_FLIGHT_MAX], new_id, *cached[IN_FLIGHT_MAX:-dropped]])


def _check_nested_messages(cluster: RegistryCluster, client: SchemaClient) -> None:
    """The name of a Protobuf message that is nested `NESTING_MAX` levels deep still counts as a subject."""
    client.configure(TOPIC, {"confluent.value.subject.name.strategy": "RecordNameStrategy"})
    text = "message M {" * NESTING_MAX + "}" * NESTING_MAX
    cluster.register(NESTED_ID, ".".join("M" * NESTING_MAX), schema={"schemaType": "PROTOBUF", "schema": text})
    client.expect(OK, NESTED_ID)
