"""These walkthroughs check that a long request blocks no other client, and gets the same results as short ones."""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import GZIP, HEADER_BYTES, LZ4, NONE, SNAPPY, ZSTD
from odradek.core.records.build import Record
from odradek.core.wire import topics
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.walkthroughs.kafka_numbers import GROUP_KEY_TYPE
from odradek.sim.walkthroughs.requests.batches import batch_of, batch_of_size, body_of, compressed
from odradek.sim.walkthroughs.requests.connection import DISK_MS
from odradek.sim.walkthroughs.requests.describing import (
    MANY_KEYS_SINCE,
    METADATA_FLEXIBLE_SINCE,
    coordinators,
    topic_metadata,
)
from odradek.sim.walkthroughs.requests.modelled import TIMEOUT_MS, Exchange, ModelledCluster, rejection
from odradek.sim.walkthroughs.requests.offsets import list_offsets, lookup
from odradek.sim.walkthroughs.sandbox import Sandbox

RECORDS: Final = 1600
"""The number of records in a long batch. To check one is one unit of work."""

COMPUTATIONS_MAX: Final = 2
WORK_PER_TURN: Final = 100
LONG_WORK: Final = 1000
"""A request with about this much work needs ten turns."""
PRODUCE_PARTITION_WORK: Final = 25
LOOKUP_WORK: Final = 5
METADATA_TOPIC_WORK: Final = 6
"""These three are the work of one entry of a Produce, a ListOffsets and a Metadata request."""
LIMITS: Final = {
    "work_per_turn": WORK_PER_TURN,
    "computations_max": COMPUTATIONS_MAX,
    "request_work_floor": 2 * RECORDS - 1,
    "request_work_per_byte": 0,
    "request_work_per_lookup": 0,
}
PAUSES: Final = range(3, 30)
"""How often a node may pause a request whose work is that of five to twenty turns."""

SUB_REQUEST_WORK: Final = 7500
"""A request whose list has more work than this is split into sub-requests."""
TOPICS_PER_SUB_REQUEST: Final = SUB_REQUEST_WORK // 30
KEYS_PER_SUB_REQUEST: Final = SUB_REQUEST_WORK // 10
"""To create or delete a topic counts as 30 units of work, and to find a coordinator as 10."""


def _check_pauses(model: ModelledCluster, case: str, exchange: Exchange, allowed: range = PAUSES) -> None:
    """Require that the node pauses a request, and drops it if its client leaves meanwhile."""
    model.client.check(*exchange, case=case)
    model.sandbox.require(model.client.pauses in allowed, f"the node pauses {case} {model.client.pauses} times")
    model.abandon(exchange)
    model.check_nothing_is_held()


def _check_competing_producers(model: ModelledCluster, partitions: list[NamedPartition], long_batch: bytes) -> None:
    """Send a long batch to each partition at the same instant. A short batch of another connection overtakes it."""
    short_batch = model.new_batch(1)
    overtaking = model.append(partitions[0], short_batch)
    leaving = [
        (model.connect(), model.append(partitions[0], long_batch, ErrorCode.NETWORK_EXCEPTION)) for _ in range(2)
    ]
    leaving.append((model.connect(), model.append(partitions[0], long_batch, acks=0)))
    staying = []
    for partition in partitions[1:]:
        client = model.connect()
        staying += [(client, model.append(partition, batch)) for batch in (long_batch, short_batch)]
    staying.append((model.client, overtaking))
    for client, exchange in (leaving[0], *staying[:-1], *leaving[1:], staying[-1]):
        client.send(exchange.request, exchange.version)
    for client, _ in leaving:
        client.close()
    lanes = model.cluster.running["w1"].broker.scheduler.lanes

    def holds_too_many() -> bool:
        return sum(task.partial is not None for lane in lanes.values() for task in lane) > COMPUTATIONS_MAX

    model.sandbox.require(not model.sandbox.run_until(holds_too_many, DISK_MS), "too many paused batches are in memory")
    for client, exchange in staying:
        client.expect(exchange.response)


def _check_budgets(model: ModelledCluster, records: list[Record], long_batch: bytes) -> None:
    """The work that one request may take suffices to begin with two long batches, or with one long search."""
    first, second = model.create_topic("strict", partitions=2, settings={"message.timestamp.before.max.ms": 60_000})
    timestamps = [record.timestamp for record in records]
    malformed = batch_of(records, SNAPPY, b"malformed")
    # The third long batch is beyond the budget, so it is refused unread, and so is a later one of any topic.
    results = [
        ("strict", (long_batch, model.logs[first].append(long_batch, timestamps))),
        ("strict", (long_batch, model.logs[second].append(long_batch, timestamps))),
        ("strict", (long_batch, rejection(0, ErrorCode.REQUEST_TIMED_OUT))),
        ("orders", (malformed, rejection(0, ErrorCode.REQUEST_TIMED_OUT))),
    ]
    model.client.check(*model.produce_exchange(results))
    # Two searches that end at the first record fit into the budget. Of two long ones, the second times out.
    model.client.check(*list_offsets(model, [lookup(first, timestamps[0]), lookup(second, timestamps[0])]))
    searches = list_offsets(model, [lookup(first, timestamps[-1]), lookup(second, timestamps[-1])])
    late = searches.response.topics[0].partitions[1]
    late.error_code = ErrorCode.REQUEST_TIMED_OUT
    late.offset = late.timestamp = late.leader_epoch = -1
    _check_pauses(model, "a search by time", searches)


def long_work_takes_turns(sandbox: Sandbox) -> None:
    """A node pauses each kind of long request, and serves other clients meanwhile. It keeps few paused batches in
    memory, and bounds the work of one request. Of a client that leaves, only a batch with acks=0 is still appended."""
    model = ModelledCluster(sandbox, limits=LIMITS)
    partitions = model.create_topic("orders", partitions=5)
    now_ms = sandbox.now_ms
    records = [Record(offset, now_ms + (offset > RECORDS // 2), None, None) for offset in range(RECORDS)]
    body = body_of(records)
    many_headers = [Record(0, now_ms, None, None, ((b"", None),) * RECORDS)]
    zeros = batch_of_size(1_000_000, now_ms)[HEADER_BYTES:]
    codec = sandbox.rng.choice([GZIP, LZ4, ZSTD])
    for case, batch in {  # The fault of each batch is at its end.
        "many records": batch_of(records, NONE, body + b"\0"),
        "many headers": batch_of(many_headers, NONE, body_of(many_headers) + b"\0"),
        "a large compressed record": batch_of(records[:1], codec, compressed(zeros + b"\0", codec)),
    }.items():
        _check_pauses(model, f"a batch with {case}", model.append(partitions[0], batch, ErrorCode.INVALID_RECORD))
    # A long list of partitions or topics is paused too, and one that fits into a turn is not.
    indexes = range(LONG_WORK // PRODUCE_PARTITION_WORK)
    unknown = [("missing", (b"", rejection(index, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))) for index in indexes]
    _check_pauses(model, "a wide Produce", model.produce_exchange(unknown))
    lookups = [lookup(("orders", index)) for index in range(6 * WORK_PER_TURN // LOOKUP_WORK + 10)]
    _check_pauses(model, "a wide ListOffsets", list_offsets(model, lookups))
    # From 127 entries on, the length of a list takes two bytes in a flexible version.
    names = [f"missing{number}" for number in range(sandbox.rng.choice([126, 127, 256]))]
    version = METADATA_FLEXIBLE_SINCE + sandbox.rng.randint(-2, 1)
    _check_pauses(model, "a wide Metadata", topic_metadata(model, names, version))
    for short in (
        topic_metadata(model, names[: WORK_PER_TURN // METADATA_TOPIC_WORK - 1], METADATA_FLEXIBLE_SINCE),
        topic_metadata(model, None, METADATA_FLEXIBLE_SINCE),
        model.produce_exchange(unknown[: WORK_PER_TURN // PRODUCE_PARTITION_WORK - 1]),
    ):
        for _ in range(2):
            _check_pauses(model, "a short request", short, range(1))
    long_batch = batch_of(records, SNAPPY, compressed(body, SNAPPY))
    _check_competing_producers(model, partitions, long_batch)
    _check_budgets(model, records, long_batch)
    model.check_logs()


def _send_long_request(model: ModelledCluster, request: Any, version: int | None = None) -> Any:
    """Send a long request, require that the node pauses it, and return its response."""
    model.client.send(request, version)
    response = model.client.receive()
    model.sandbox.require(model.client.pauses, f"the node does not pause a long {type(request).__name__}")
    return response


def _check_long_topic_lists(model: ModelledCluster) -> None:
    """Most names are invalid, because to create that many topics would take long."""
    sandbox = model.sandbox
    invalid = [f"?{number}" for number in range(TOPICS_PER_SUB_REQUEST)]

    def creation(*names: str) -> topics.CreateTopicsRequest:
        entries = tuple(topics.CreatableTopic(name=name, num_partitions=1, replication_factor=1) for name in names)
        return topics.CreateTopicsRequest(topics=entries)

    # A name that stands in two sub-requests is still found to be a duplicate.
    response = _send_long_request(model, creation("first", "twice", *invalid, "twice", "twice", "last"))
    promised = dict.fromkeys(invalid, ErrorCode.INVALID_TOPIC_EXCEPTION)
    promised |= {"first": ErrorCode.NONE, "last": ErrorCode.NONE, "twice": ErrorCode.INVALID_REQUEST}
    results = sorted((topic.name, topic.error_code) for topic in response.topics)
    sandbox.expect("the results of a long CreateTopics", results, sorted(promised.items()))

    # "first" ends the first sub-request, which waits for the disk. The client leaves, so "last" is not deleted.
    model.hang_disk(2 * DISK_MS)
    deletion = topics.DeleteTopicsRequest(topic_names=(*invalid[1:], "first", "last"), timeout_ms=TIMEOUT_MS)
    client = model.begin(Exchange(deletion, None, model.rng.randint(1, 5)))
    sandbox.sleep(1)
    client.close()
    sandbox.sleep(1)
    sandbox.expect(
        "the requests that wait for a client that has left", len(model.cluster.running["w1"].broker.parked), 0
    )
    sandbox.sleep(4 * DISK_MS)
    sandbox.expect("the topics after half a DeleteTopics", sorted(model.admin.topics()), ["last", "orders"])


def long_lists_are_served_in_pieces(sandbox: Sandbox) -> None:
    """A request with a long list gets one result for each entry, and a duplicate is found across sub-requests. The
    remaining ones are dropped if the client leaves."""
    model = ModelledCluster(sandbox)
    model.create_topic("orders")
    _check_long_topic_lists(model)
    keys = coordinators([str(number) for number in range(KEYS_PER_SUB_REQUEST + 10)], GROUP_KEY_TYPE, MANY_KEYS_SINCE)
    model.abandon(keys)
    model.client.check(*keys)
