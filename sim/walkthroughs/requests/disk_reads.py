"""This walkthrough checks the reads of the disk that requests cause, and what clients get when such a read fails."""

from typing import Final

from odradek.core.effects import Read
from odradek.core.errors import ErrorCode
from odradek.core.wire.metadata import MetadataResponsePartition
from odradek.core.wire.offsets import ListOffsetsPartitionResponse
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.walkthroughs.kafka_numbers import NO_LEADER
from odradek.sim.walkthroughs.requests.batches import batch_of_size
from odradek.sim.walkthroughs.requests.connection import ANY, DISK_MS
from odradek.sim.walkthroughs.requests.describing import OFFLINE_REPLICAS_SINCE, topic_metadata
from odradek.sim.walkthroughs.requests.log_model import failed_fetch
from odradek.sim.walkthroughs.requests.modelled import ALL_BYTES, Exchange, ModelledCluster, position
from odradek.sim.walkthroughs.requests.offsets import list_offsets, lookup
from odradek.sim.walkthroughs.sandbox import Sandbox

BATCH_BYTES: Final = 1000
TRUST_MS: Final = 200
"""Records that the node has written or checked within this time are sent without another check."""
HANG_MS: Final = 100
LONG_WAIT_MS: Final = 5000

LIMITS: Final = {
    "fetch_trust_ms": TRUST_MS,
    "read_ahead_bytes_min": 2 * BATCH_BYTES,
    "recovery_read_bytes": 2 * BATCH_BYTES,
}


def _batches_read_at_once(model: ModelledCluster, exchange: Exchange) -> int:
    """Check a fetch, and return the most batches that the disk was reading at a time before its response."""
    lanes = model.host.timed_disk.lanes
    sizes = []

    def has_response() -> bool:
        if model.cluster.running["w1"].broker.parked:
            sizes.append(
                sum(job.effect.size for lane in lanes.values() for job in lane.moving if type(job.effect) is Read)
            )
        return bool(model.client.frames)

    model.client.send(exchange.request, exchange.version)
    model.sandbox.run_until(has_response)
    model.client.expect(exchange.response, after_ms=0)
    return max(sizes, default=0) // BATCH_BYTES


def _check_reads(model: ModelledCluster, partitions: list[NamedPartition]) -> None:
    """Old records are read at most two batches at a time. Those that were checked lately or in advance are not read."""
    first, second, *_ = partitions

    def fetch(*wanted: NamedPartition, offset: int = 0, batches: int, max_bytes: int = ALL_BYTES) -> Exchange:
        positions = [position(partition, offset, partition_max_bytes=batches * BATCH_BYTES) for partition in wanted]
        return model.fetch(positions, max_bytes=max_bytes)

    # Each case has consecutive fetches, each with the most batches that are read for it at a time.
    for case, steps in {
        "many partitions twice": [(fetch(*partitions, batches=1), 2), (fetch(*partitions, batches=1), 0)],
        "small parts": [(fetch(first, second, batches=1), 2), (fetch(first, offset=1, batches=1), 1)],
        "large parts": [(fetch(first, batches=2), 2), (fetch(first, offset=2, batches=2), 0)],
        "what a small response left out": [
            (fetch(first, second, batches=1, max_bytes=1), 1),
            (fetch(second, batches=1), 1),
        ],
        "what a large response left out": [
            (fetch(*partitions, batches=4, max_bytes=4 * BATCH_BYTES), 2),
            (fetch(second, batches=4), 0),
            (fetch(partitions[2], batches=1), 1),
        ],
    }.items():
        model.sandbox.sleep(TRUST_MS + 1)
        for number, (exchange, promised) in enumerate(steps, 1):
            model.sandbox.expect(
                f"the batches read for fetch {number} of {case}", _batches_read_at_once(model, exchange), promised
            )
            model.sandbox.sleep(DISK_MS)

    # The wait of a fetch ends during its reads, and another client leaves during them.
    model.sandbox.sleep(TRUST_MS + 1)
    model.hang_disk(HANG_MS)
    model.check_waits(
        (model.fetch([position(first, 0), position(second, 0)], max_wait_ms=HANG_MS // 2, min_bytes=ALL_BYTES), HANG_MS)
    )


def _with_storage_error(exchange: Exchange) -> Exchange:
    """Promise KAFKA_STORAGE_ERROR for the first topic of a fetch. The offsets beside it have no meaning."""
    result = failed_fetch(0, ErrorCode.KAFKA_STORAGE_ERROR)
    result.high_watermark = result.last_stable_offset = result.log_start_offset = ANY
    exchange.response.responses[0].partitions = (result,)
    return exchange


def _check_failed_read(model: ModelledCluster, cause: str, healthy: list[NamedPartition]) -> None:
    """Let one read of a new topic fail: while it is "sending" records, "checking" them or "searching" them."""
    (partition,) = model.create_topic(cause)
    model.produce(partition, [record._replace(timestamp=record.offset) for record in model.admin.new_records(2)])
    ends = [position(other, model.logs[other].end) for other in (partition, *healthy)]
    waiting = [
        _with_storage_error(model.fetch(positions, max_wait_ms=LONG_WAIT_MS, min_bytes=1))
        for positions in (ends[:1], ends)
    ]
    fetch = _with_storage_error(model.fetch([position(partition, 0)]))
    search = list_offsets(model, [lookup(partition, timestamp=1), lookup(healthy[0])])
    search.response.topics[0].partitions = (ListOffsetsPartitionResponse(error_code=ErrorCode.KAFKA_STORAGE_ERROR),)
    if cause == "checking":
        model.sandbox.sleep(TRUST_MS + 1)
    consumers = [model.begin(exchange) for exchange in waiting]
    model.host.timed_disk.armed["read_eio"] = 1
    # A response that is being sent can only be broken off. Any other request gets an error, as do those that wait.
    if cause == "sending":
        model.begin(fetch).expect_closed("a response that cannot be read")
    else:
        model.client.check(*(fetch if cause == "checking" else search))
    for consumer, exchange in zip(consumers, waiting, strict=True):
        consumer.expect(exchange.response, after_ms=0)
    # From then on the partition is offline for all requests, and the other partitions are served.
    described = topic_metadata(model, [cause], OFFLINE_REPLICAS_SINCE)
    described.response.topics[0].partitions = (
        MetadataResponsePartition(
            error_code=ErrorCode.LEADER_NOT_AVAILABLE,
            leader_id=NO_LEADER,
            replica_nodes=(1,),
            isr_nodes=(1,),
            offline_replicas=(1,),
        ),
    )
    for exchange in (
        fetch,
        search,
        described,
        model.append(partition, model.new_batch(), ErrorCode.KAFKA_STORAGE_ERROR),
    ):
        model.client.check(*exchange)
    model.delete_topic(cause)


def old_records_are_read_before_sending(sandbox: Sandbox) -> None:
    """A fetch waits until old records are checked, a bounded amount at a time. After a large response the node checks
    the next records in advance. A failed read fails all requests for its partition at once, and no others."""
    model = ModelledCluster(sandbox, limits=LIMITS)
    partitions = model.create_topic("orders", partitions=7)
    for partition in partitions * 4:
        model.client.check(*model.append(partition, batch_of_size(BATCH_BYTES, sandbox.now_ms)))
    _check_reads(model, partitions)
    for cause in ("sending", "checking", "searching"):
        _check_failed_read(model, cause, partitions)
    model.check_logs()
