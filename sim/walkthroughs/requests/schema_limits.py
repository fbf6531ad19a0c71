"""This walkthrough checks schema ids in headers, and a registry that cannot keep up
(`docs/using/schema-validation.md`)."""

from typing import Final

from odradek.core.records.build import Record
from odradek.sim.clients import messages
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
KEY: Final = numbered(1000)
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
BACKGROUND_MAX: Final = 500
"""With this many queued lookups, only connections that have sent no invalid record may add one."""
NESTING_MAX: Final = 32


def schema_checks_have_no_loopholes(sandbox: Sandbox) -> None:
    """Only a header with the exact name and a value replaces the id of a key or value. When the queue of lookups is
    long, a connection that has sent invalid records must retry, and the others are still served."""
    cluster = RegistryCluster(sandbox)
    client = SchemaClient(cluster)
    client.create_topic(TOPIC, 1, {f"confluent.{part}.schema.validation": "true" for part in ("key", "value")})
    cluster.register(1000, f"{TOPIC}-key")
    for schema_id in range(600):
        cluster.register(schema_id)
    for key, value, header, error in RECORDS:
        record = Record(0, sandbox.now_ms, key, value, (header,))
        response = client.once(messages.produce(ORDERS, batch_of([record]), -1), ORDERS, messages.BY_NAME)
        sandbox.expect(f"the error for {record}", first_error(response), error)
    _check_long_queue(cluster, client)
    _check_nested_messages(cluster, client)


def _check_long_queue(cluster: RegistryCluster, offender: SchemaClient) -> None:
    """Fill the queue with cached ids that are due for a new lookup."""
    sandbox = cluster.sandbox
    cached = range(IN_FLIGHT_MAX + BACKGROUND_MAX + 5)
    offender.expect(OK, *cached, takes_ms=len(cached))
    sandbox.sleep(REFRESH_MS)
    cluster.lookups.clear()
    cluster.latency_ms = 400
    offender.expect(OK, *cached)
    cluster.latency_ms = 1
    end = offender.offset(ORDERS)
    offender.expect(UNCHECKED, 598)
    newcomer = SchemaClient(cluster)
    for client in (newcomer, offender):  # The second batch shares the lookup of the first.
        client.send_batch(599)
        sandbox.sleep(10)
    sandbox.expect(
        "the errors for a new id", [first_error(client.receive()) for client in (newcomer, offender)], [OK, OK]
    )
    sandbox.sleep(500)
    sandbox.expect("the end of the log", offender.offset(ORDERS), end + 2)
    sandbox.expect("the lookups", cluster.lookups, [*cached[:IN_FLIGHT_MAX], 599, *cached[IN_FLIGHT_MAX:-5]])


def _check_nested_messages(cluster: RegistryCluster, client: SchemaClient) -> None:
    client.configure(TOPIC, {"confluent.value.subject.name.strategy": "RecordNameStrategy"})
    text = "message M {" * NESTING_MAX + "}" * NESTING_MAX
    cluster.register(2000, ".".join("M" * NESTING_MAX), schema={"schemaType": "PROTOBUF", "schema": text})
    client.expect(OK, 2000)
