"""These clients fill the links of a cluster: a producer of large batches, and a consumer that reads old records.

They use a topic of their own. The account of records judges it, and the model of the standard topics does not.
"""

from typing import Final

from odradek.core.records.batch import scan
from odradek.core.types import MS
from odradek.sim.checkers.model import NamedPartition, Payload
from odradek.sim.clients import messages
from odradek.sim.clients.client import RETRIABLE, Client, Program, SendRequests
from odradek.sim.clients.consumer import Consumer
from odradek.sim.clients.options import USUAL_FETCH, ClientOptions
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS

TOPIC: Final = "bulk"
RECORD_BYTES: Final = 100_000
IN_FLIGHT: Final = 3
REQUEST_MS: Final = 30_000
"""The default of `request.timeout.ms`."""
WRITTEN: Final = "bytes written in bulk"
READ: Final = "bytes read in bulk"


def bulk_producer(client: Client) -> Program:
    """Send `ops` groups of large batches without a pause, to the partitions of the option `partitions` in turn."""
    world = client.world
    while client.more() and not client.final:
        partition = _next_partition(client)
        node = yield from client.leader(partition)
        requests = []
        for number in range(IN_FLIGHT):
            payload = Payload(f"{client.name}-{client.left}-{number}", RECORD_BYTES)
            batch = messages.batch([payload], [EPOCH_WALL_MS + world.now // MS], key=b"bulk")
            requests.append(
                (node, messages.produce(partition, batch, client.plan.options["acks"], timeout_ms=REQUEST_MS))
            )
        responses = yield SendRequests(tuple(requests), REQUEST_MS, messages.BY_NAME)
        for response in responses:
            code = None if response is None else messages.produced(response).error_code
            if code == 0:
                world.count(WRITTEN, RECORD_BYTES)
            else:
                yield from _after_failure(client, partition, code)


def backfill(client: Client) -> Program:
    """Fetch up to `ops` times from the partitions of the option `partitions`. At the end of one, begin it again."""
    client.accounts = ()  # The final reading checks each record once, which costs much less.
    consumer = Consumer(client, ClientOptions(request_timeout_ms=REQUEST_MS - USUAL_FETCH.max_wait_ms))
    offsets: dict[NamedPartition, int] = {}
    while client.more() and not client.final:
        partition = _next_partition(client)
        result = yield from consumer.fetch_one(partition, offsets.get(partition, 0), USUAL_FETCH)
        if result is None or result.error_code:
            yield from _after_failure(client, partition, None if result is None else result.error_code)
            continue
        for _, header in scan(result.records or b""):
            client.world.count(READ, header.size)
            offsets[partition] = header.next_offset if header.next_offset < result.high_watermark else 0


def _next_partition(client: Client) -> NamedPartition:
    indexes = client.plan.options["partitions"]
    return TOPIC, indexes[client.left % len(indexes)]


def _after_failure(client: Client, partition: NamedPartition, code: int | None) -> Program:
    """Prepare the retry after an error code, or after no response."""
    if code is not None and code not in RETRIABLE:
        raise Violation("RetryIsAnswered", f"{client.name} got the error {code} for {partition}")
    client.metadata.forget(partition)
    yield client.pause()
