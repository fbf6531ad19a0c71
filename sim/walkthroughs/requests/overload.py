"""This walkthrough checks what a node does when too many requests wait, or when they take too much memory."""

from typing import Final

from odradek.core.errors import ErrorCode
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.walkthroughs.kafka_numbers import FETCH_LOWEST, GROUP_KEY_TYPE, PRODUCE_FLEXIBLE_SINCE
from odradek.sim.walkthroughs.requests.connection import ANY, ReferenceConnection
from odradek.sim.walkthroughs.requests.describing import (
    MANY_KEYS_SINCE,
    METADATA_FLEXIBLE_SINCE,
    coordinators,
    topic_metadata,
)
from odradek.sim.walkthroughs.requests.long_requests import KEYS_PER_SUB_REQUEST, METADATA_TOPIC_WORK, WORK_PER_TURN
from odradek.sim.walkthroughs.requests.modelled import ALL_BYTES, COMMIT_WAIT_MS, ModelledCluster, position
from odradek.sim.walkthroughs.requests.offsets import list_offsets, lookup
from odradek.sim.walkthroughs.requests.producing import GATHER_NS
from odradek.sim.walkthroughs.sandbox import Sandbox

IN_FLIGHT_MAX: Final = 4
WAITING_MAX: Final = 8
QUEUED_BYTES_MAX: Final = 200_000
SHORT_WAIT_MS: Final = 100
MEDIUM_WAIT_MS: Final = 2 * SHORT_WAIT_MS
LONG_WAIT_MS: Final = 3 * SHORT_WAIT_MS
LONGEST_WAIT_MS: Final = (IN_FLIGHT_MAX + 1) * SHORT_WAIT_MS
"""The waits of fetches differ, so the time of a response shows which of them has ended."""
IDLE: Final = ("orders", 0)
"""The partition at which fetches wait in vain."""

BUSY: Final = ("orders", 1)


def _wait(model: ModelledCluster, client: ReferenceConnection, wait_ms: int, padding: int = 0) -> None:
    """Send a fetch that waits. Its padding is ignored, but takes memory."""
    request = model.waiting_fetch(IDLE, wait_ms).request
    client.send(request, FETCH_LOWEST, client.encode(request, FETCH_LOWEST) + bytes(padding))


def _check_read_after(model: ModelledCluster, client: ReferenceConnection, after_ms: int, case: str) -> None:
    """Require that the node reads the next request of a connection after this time. A consumer sees when it does."""
    model.client.send(model.waiting_fetch(BUSY, 2 * LONGEST_WAIT_MS).request)
    exchange = model.append(BUSY, model.new_batch())
    client.send(exchange.request, exchange.version)
    model.client.expect(ANY, after_ms, f"a fetch of what was produced {case}")
    model.sandbox.sleep(LONGEST_WAIT_MS)
    model.check_nothing_is_held()


def _check_in_flight(model: ModelledCluster) -> None:
    """A connection at its limit is read again when half of its requests have their responses."""
    for count, after_ms in ((IN_FLIGHT_MAX - 1, 0), (IN_FLIGHT_MAX, SHORT_WAIT_MS * IN_FLIGHT_MAX // 2)):
        client = model.connect()
        client.check(*model.append(BUSY, model.new_batch()))
        for number in range(1, count + 1):
            _wait(model, client, SHORT_WAIT_MS * number)
        _check_read_after(model, client, after_ms, f"after {count} waiting requests")


def _check_waiting_fetches(model: ModelledCluster) -> None:
    """At the limit on bytes, the connection of a large fetch waits in its place. A small fetch waits as always."""
    for first_percent, second_percent in ((60, 30), (60, 45), (30, 75)):
        first, second, client = (model.connect() for _ in range(3))
        case = f"while fetches wanted {first_percent} and {second_percent} % of the memory"
        is_full = first_percent + second_percent >= 100
        _wait(model, first, LONG_WAIT_MS, QUEUED_BYTES_MAX * first_percent // 100)
        _wait(model, second, SHORT_WAIT_MS, QUEUED_BYTES_MAX * second_percent // 100)
        _wait(model, client, MEDIUM_WAIT_MS)
        if is_full:
            # The second fetch is answered at once, and its connection is not read until its wait would have ended.
            _check_read_after(model, second, SHORT_WAIT_MS, case)
            second.expect(ANY, after_ms=0, case=f"a large fetch {case}")
        else:
            second.expect(ANY, SHORT_WAIT_MS, f"a large fetch {case}")
        client.expect(ANY, MEDIUM_WAIT_MS, f"a small fetch {case}")
        first.expect(ANY, LONG_WAIT_MS, f"the first fetch {case}")


def _check_waiting_produces(model: ModelledCluster) -> None:
    """While Produce requests that wait take all the bytes, a client that adds none of them is served at once."""
    model.hang_disk(LONG_WAIT_MS)
    producers = [model.connect() for _ in range(2)]
    for producer in producers:
        request = model.append(BUSY, model.new_batch()).request
        producer.send(
            request,
            PRODUCE_FLEXIBLE_SINCE,
            producer.encode(request, PRODUCE_FLEXIBLE_SINCE) + bytes(QUEUED_BYTES_MAX * 60 // 100),
        )
        model.sandbox.sleep(10)
    client = model.connect()
    for number in range(1, 4):
        client.send(topic_metadata(model, ["orders"], METADATA_FLEXIBLE_SINCE).request, METADATA_FLEXIBLE_SINCE)
        client.expect(ANY, after_ms=0, case=f"request {number} of a client beside waiting Produce requests")
    for producer in producers:
        producer.expect(ANY)


def _check_too_many_waiting(model: ModelledCluster, old: NamedPartition) -> None:
    """While `WAITING_MAX` fetches wait, no other request may."""
    producer = model.connect()
    producer.check(*model.append(BUSY, model.new_batch()))
    for _ in range(WAITING_MAX):
        _wait(model, model.connect(), LONGEST_WAIT_MS)
    client = model.client
    # A fetch gets at once what there is.
    client.check(*model.waiting_fetch(IDLE, SHORT_WAIT_MS))
    client.check(*model.fetch([position(old, 0)], max_wait_ms=SHORT_WAIT_MS, min_bytes=ALL_BYTES))
    # A batch with acks=all is refused and not appended. One with acks=0 is appended, and a lookup after it is answered.
    for _ in range(2):
        producer.check(*model.append(BUSY, model.new_batch(), ErrorCode.REQUEST_TIMED_OUT))
    producer.send(model.append(BUSY, model.new_batch(), acks=0).request)
    producer.check(list_offsets(model, [lookup(BUSY)]).request, ANY)
    # A request that would be split into sub-requests gets an error.
    keys = [str(number) for number in range(KEYS_PER_SUB_REQUEST + 1)]
    client.check(*coordinators(keys, GROUP_KEY_TYPE, MANY_KEYS_SINCE, ErrorCode.REQUEST_TIMED_OUT))
    # A request that would have to wait for a read or for its next turn loses its connection.
    model.begin(list_offsets(model, [lookup(old, model.logs[old].timestamps[1])])).expect_closed(
        "a lookup that cannot wait"
    )
    three_turns = ["orders"] * (3 * WORK_PER_TURN // METADATA_TOPIC_WORK)
    model.begin(topic_metadata(model, three_turns, METADATA_FLEXIBLE_SINCE)).expect_closed(
        "a long Metadata that cannot wait"
    )
    # A deletion reports a timeout at once, although its records are deleted.
    client.send(model.deletion([(old, 1)]).request)
    model.sandbox.sleep(2 * COMMIT_WAIT_MS)
    client.expect(model.deletion([(old, 1)], error=ErrorCode.REQUEST_TIMED_OUT).response, after_ms=0)


def overload_slows_clients_down(sandbox: Sandbox) -> None:
    """A node stops reading a connection at its limits on requests and bytes, and serves the others meanwhile. When too
    many requests wait, a further one gets its response or an error at once, and a rejected batch is not appended."""
    limits = {
        "requests_in_flight_per_conn": IN_FLIGHT_MAX,
        "parked_requests": WAITING_MAX,
        "work_per_turn": WORK_PER_TURN,
    }
    model = ModelledCluster(sandbox, {"queued.max.request.bytes": QUEUED_BYTES_MAX}, limits)
    *_, old = model.create_topic("orders", partitions=3)
    model.produce(old, [record._replace(timestamp=record.offset) for record in model.admin.new_records(2)])
    for gather_ns in (GATHER_NS, 0):
        model.host.gather_ns = gather_ns
        _check_in_flight(model)
    _check_waiting_fetches(model)
    _check_waiting_produces(model)
    _check_too_many_waiting(model, old)
    model.check_logs()
