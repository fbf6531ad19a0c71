"""This walkthrough checks what a node does when too many requests wait, or when they take too much memory."""

from typing import Final

from odradek.core.errors import ErrorCode
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.walkthroughs.requests.connection import ANY, ReferenceConnection
from odradek.sim.walkthroughs.requests.describing import coordinators, topic_metadata
from odradek.sim.walkthroughs.requests.modelled import ALL_BYTES, COMMIT_WAIT_MS, ModelledCluster, position
from odradek.sim.walkthroughs.requests.offsets import list_offsets, lookup
from odradek.sim.walkthroughs.requests.producing import GATHER_NS
from odradek.sim.walkthroughs.sandbox import Sandbox

IN_FLIGHT_MAX: Final = 4
WAITING_MAX: Final = 8
QUEUED_BYTES_MAX: Final = 200_000
IDLE: Final = ("orders", 0)
"""The partition at which fetches wait in vain."""

BUSY: Final = ("orders", 1)


def _wait(model: ModelledCluster, client: ReferenceConnection, wait_ms: int, padding: int = 0) -> None:
    """Send a fetch that waits. Its padding is ignored, but takes memory."""
    request = model.waiting_fetch(IDLE, wait_ms).request
    client.send(request, 4, client.encode(request, 4) + bytes(padding))


def _check_read_after(model: ModelledCluster, client: ReferenceConnection, after_ms: int, case: str) -> None:
    """Require that the node reads the next request of a connection after this time. A consumer sees when it does."""
    model.client.send(model.waiting_fetch(BUSY, 1000).request)
    exchange = model.append(BUSY, model.new_batch())
    client.send(exchange.request, exchange.version)
    model.client.expect(ANY, after_ms, f"a fetch of what was produced {case}")
    model.sandbox.sleep(500)
    model.check_nothing_is_held()


def _check_in_flight(model: ModelledCluster) -> None:
    """A connection at its limit is read again when half of its requests have their responses."""
    for count, after_ms in ((IN_FLIGHT_MAX - 1, 0), (IN_FLIGHT_MAX, 100 * IN_FLIGHT_MAX // 2)):
        client = model.connect()
        client.check(*model.append(BUSY, model.new_batch()))
        for number in range(1, count + 1):
            _wait(model, client, 100 * number)
        _check_read_after(model, client, after_ms, f"after {count} waiting requests")


def _check_waiting_fetches(model: ModelledCluster) -> None:
    """At the limit on bytes, the connection of a large fetch waits in its place. A small fetch waits as always."""
    for first_percent, second_percent in ((60, 30), (60, 45), (30, 75)):
        first, second, client = (model.connect() for _ in range(3))
        case = f"while fetches wanted {first_percent} and {second_percent} % of the memory"
        is_full = first_percent + second_percent >= 100
        _wait(model, first, 300, QUEUED_BYTES_MAX * first_percent // 100)
        _wait(model, second, 100, QUEUED_BYTES_MAX * second_percent // 100)
        _wait(model, client, 200)
        if is_full:
            _check_read_after(model, second, 100, case)
            second.expect(ANY, 0, f"a large fetch {case}")
        else:
            second.expect(ANY, 100, f"a large fetch {case}")
        client.expect(ANY, 200, f"a small fetch {case}")
        first.expect(ANY, 300, f"the first fetch {case}")


def _check_waiting_produces(model: ModelledCluster) -> None:
    """While Produce requests that wait take all the bytes, a client that adds none of them is served at once."""
    model.hang_disk(300)
    producers = [model.connect() for _ in range(2)]
    for producer in producers:
        request = model.append(BUSY, model.new_batch()).request
        producer.send(request, 9, producer.encode(request, 9) + bytes(QUEUED_BYTES_MAX * 60 // 100))
        model.sandbox.sleep(10)
    client = model.connect()
    for number in range(1, 4):
        client.send(topic_metadata(model, ["orders"], 9).request, 9)
        client.expect(ANY, 0, f"request {number} of a client beside waiting Produce requests")
    for producer in producers:
        producer.expect(ANY)


def _check_too_many_waiting(model: ModelledCluster, old: NamedPartition) -> None:
    producer = model.connect()
    producer.check(*model.append(BUSY, model.new_batch()))
    for _ in range(WAITING_MAX):
        _wait(model, model.connect(), 500)
    client = model.client
    client.check(*model.waiting_fetch(IDLE, 100))
    client.check(*model.fetch([position(old, 0)], max_wait_ms=100, min_bytes=ALL_BYTES))
    for _ in range(2):
        producer.check(*model.append(BUSY, model.new_batch(), ErrorCode.REQUEST_TIMED_OUT))
    producer.send(model.append(BUSY, model.new_batch(), acks=0).request)
    producer.check(list_offsets(model, [lookup(BUSY)]).request, ANY)
    client.check(*coordinators([str(number) for number in range(751)], 0, 4, ErrorCode.REQUEST_TIMED_OUT))
    model.begin(list_offsets(model, [lookup(old, model.logs[old].timestamps[1])])).expect_closed(
        "a lookup that cannot wait"
    )
    model.begin(topic_metadata(model, ["orders"] * 50, 9)).expect_closed("a long Metadata that cannot wait")
    client.send(model.deletion([(old, 1)]).request)
    model.sandbox.sleep(2 * COMMIT_WAIT_MS)
    client.expect(model.deletion([(old, 1)], error=ErrorCode.REQUEST_TIMED_OUT).response, 0)


def overload_slows_clients_down(sandbox: Sandbox) -> None:
    """A node stops reading a connection at its limits on requests and bytes, and serves the others meanwhile. When too
    many requests wait, a further one gets its response or an error at once, and a rejected batch is not appended."""
    limits = {"requests_in_flight_per_conn": IN_FLIGHT_MAX, "parked_requests": WAITING_MAX, "work_per_turn": 100}
    model = ModelledCluster(sandbox, {"queued.max.request.bytes": QUEUED_BYTES_MAX}, limits)
    *_, old = model.create_topic("orders", 3)
    model.produce(old, [record._replace(timestamp=record.offset) for record in model.admin.new_records(2)])
    for gather_ns in (GATHER_NS, 0):
        model.host.gather_ns = gather_ns
        _check_in_flight(model)
    _check_waiting_fetches(model)
    _check_waiting_produces(model)
    _check_too_many_waiting(model, old)
    model.check_logs()
