"""These walkthroughs check Produce requests that follow each other closely: their order, `acks` and timeouts."""

from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import NONE, SNAPPY
from odradek.core.types import MS
from odradek.core.wire.produce import PartitionProduceResponse
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.messages import BY_NAME
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.kafka_numbers import (
    ACKS_ALL,
    BY_ID,
    LIST_OFFSETS_TIMEOUT_SINCE,
    PRODUCE_FLEXIBLE_SINCE,
    PRODUCE_HIGHEST,
    PRODUCE_LOWEST,
    PRODUCE_ZSTD_SINCE,
)
from odradek.sim.walkthroughs.requests.batches import batch_of, batch_of_size, changed
from odradek.sim.walkthroughs.requests.connection import DISK_MS
from odradek.sim.walkthroughs.requests.modelled import COMMIT_WAIT_MS, Exchange, ModelledCluster, position, rejection
from odradek.sim.walkthroughs.requests.offsets import list_offsets, lookup
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.world.net import US

BATCH_SIZES: Final = (126, 127, 128, 16_382, 16_383, 16_384)
"""The sizes around which the length of the records takes one more byte in a flexible version."""

GATHER_NS: Final = 100 * US
"""The time for which a node collects bytes, so that it reads several requests at once."""
HANG_MS: Final = 300
WORK_PER_TURN: Final = 30
TIMEOUT_MS_MIN: Final = 1000
"""A Produce for a partition without followers waits at least this long for the disk."""


class PipeliningProducer:
    """A client that sends many requests before it reads a response. It is the only writer of its partitions, so the
    order of its connection decides each response. Most of its requests differ only in their batches, because a node
    serves such requests without decoding them."""

    def __init__(self, model: ModelledCluster, index: int, version: int, acks: int) -> None:
        self.model = model
        self.client = model.connect()
        self.partition = ("orders", index)
        self.other_partition = ("offers", index)
        self.options = {"version": version, "acks": acks}
        self._producer_id = model.admin.new_producer_id()
        self._sequence = 0
        self._last_idempotent: tuple[bytes, int] | None = None
        """The last batch with a sequence number and its base offset, unless records were deleted since."""
        self._unanswered: list[Exchange] = []
        self.send(self._append(model.new_batch()))

    def send(self, exchange: Exchange) -> None:
        self.client.send(exchange.request, exchange.version)
        if getattr(exchange.request, "acks", None) != 0:
            self._unanswered.append(exchange)

    def receive_all(self) -> None:
        while self._unanswered:
            self.client.expect(self._unanswered.pop(0).response)

    def _append(self, batch: bytes, error: ErrorCode = ErrorCode.NONE, **options: int) -> Exchange:
        acks = ACKS_ALL if error and not self.options["acks"] else self.options["acks"]
        return self.model.append(self.partition, batch, error, **{**self.options, "acks": acks, **options})

    def draw_request(self) -> Exchange:
        model = self.model
        rng = model.rng
        batch = model.new_batch(1)
        match rng.randrange(16):
            case 0 | 1:
                return self._append(batch_of_size(rng.choice(BATCH_SIZES), model.sandbox.now_ms))
            case 2 | 3:  # The node needs several turns for this batch.
                return self._append(batch_of(model.admin.new_records(20, value_bytes=0), rng.choice([NONE, SNAPPY])))
            case 4:
                return self._append(batch, acks=rng.choice([ACKS_ALL, 0, 1]))
            case 5:
                return self._append(batch, version=rng.randint(PRODUCE_LOWEST, PRODUCE_HIGHEST))
            case 6:
                return self._append(changed(batch, crc=0), ErrorCode.CORRUPT_MESSAGE)
            case 7:
                return model.append(self.other_partition, batch, ErrorCode.NONE, **self.options)
            case 8:
                return self._several_partitions(batch)
            case 9 | 10:
                return list_offsets(model, [lookup(self.partition), lookup(self.other_partition)])
            case 11:
                self._last_idempotent = None
                return model.deletion([(self.partition, rng.choice([-1, model.logs[self.partition].end]))])
            case _:
                return self._idempotent(batch)

    def _several_partitions(self, batch: bytes) -> Exchange:
        model = self.model
        version = self.options["version"]
        results = []
        for name, index in model.rng.sample([self.partition, self.other_partition, ("orders", 9), ("missing", 0)], 3):
            log = model.logs.get((name, index))
            results.append(
                (name, (batch, log.append(batch) if log else rejection(index, model.unknown_error(name, version))))
            )
        return model.produce_exchange(results, version)

    def _idempotent(self, batch: bytes) -> Exchange:
        """Send the next sequence number, or repeat the last batch, which must get its first offset again."""
        log = self.model.logs[self.partition]
        if self._last_idempotent and self.model.sandbox.happens():
            batch, offset = self._last_idempotent
            result = PartitionProduceResponse(index=log.index, base_offset=offset, log_start_offset=log.start)
            return self.model.produce_exchange([(self.partition[0], (batch, result))], **self.options)
        batch = changed(batch, producer_id=self._producer_id, producer_epoch=0, base_sequence=self._sequence)
        self._sequence += 1
        self._last_idempotent = (batch, log.end)
        return self._append(batch)


def _check_decoding(model: ModelledCluster, partition: NamedPartition, version: int) -> None:
    """Of the requests of a connection that differ only in their batches, the node decodes only the first."""
    client = model.connect()
    acks = model.rng.choice([ACKS_ALL, 1])
    for sizes in ((100,), BATCH_SIZES[:3], BATCH_SIZES[3:]):
        batches = [batch_of_size(size, model.sandbox.now_ms) for size in sizes]
        exchanges = [model.append(partition, batch, version=version, acks=acks) for batch in batches]
        for exchange in exchanges:
            client.send(exchange.request, version, client.encode(exchange.request, version))
        for exchange in exchanges:
            client.expect(exchange.response, after_ms=0)
    session = model.cluster.running["w1"].broker.sessions[client.number]
    model.sandbox.expect(f"the decoded requests of version {version}", session.decoded_produces, 1)


def connections_keep_their_order(sandbox: Sandbox) -> None:
    """Each request sees the effects of the earlier requests of its connection, whatever their `acks`, and no effect of
    a later one. That also holds when the node reads many requests at once, or pauses one."""
    rng = sandbox.rng
    model = ModelledCluster(
        sandbox, limits={"work_per_turn": WORK_PER_TURN, "requests_in_flight_per_conn": rng.choice([4, 64])}
    )
    model.create_topic("orders", partitions=3)
    model.create_topic("offers", partitions=3)
    # One producer uses a version before the flexible ones, one a flexible version, and one any.
    versions = (
        rng.randint(PRODUCE_ZSTD_SINCE, PRODUCE_FLEXIBLE_SINCE - 1),
        rng.randint(PRODUCE_FLEXIBLE_SINCE, PRODUCE_HIGHEST),
        rng.randint(PRODUCE_LOWEST, PRODUCE_HIGHEST),
    )
    all_acks = (*rng.sample([-1, 1], 2), rng.randint(-1, 1))
    producers = [PipeliningProducer(model, index, versions[index], all_acks[index]) for index in range(3)]
    for _ in range(10):
        model.host.gather_ns = rng.choice([0, GATHER_NS])
        for producer in rng.choices(producers, k=20):
            producer.send(producer.draw_request())
        # After the drawn requests, each producer must see exactly its own records.
        for producer in producers:
            producer.send(list_offsets(model, [lookup(producer.partition)]))
            producer.send(model.fetch([position(producer.partition, model.logs[producer.partition].start)]))
            producer.receive_all()
    for version in (PRODUCE_ZSTD_SINCE, BY_NAME, BY_ID):
        _check_decoding(model, ("offers", 0), version)
    model.check_logs()


def _check_repeated_rejections(model: ModelledCluster, partition: NamedPartition) -> None:
    """A request is rejected again when its connection repeats it. With acks=0, an error closes the connection."""
    model.admin.commit("readers", partition, 0)
    batch = model.new_batch()
    for exchange in (
        model.append(GROUP_COORDINATOR, batch, ErrorCode.INVALID_TOPIC_EXCEPTION),
        model.append(("missing", 0), batch, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        model.append(("missing", 0), batch, ErrorCode.UNKNOWN_TOPIC_ID, version=BY_ID),
        model.append((partition[0], -1), batch, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        model.append(partition, batch, ErrorCode.INVALID_REQUIRED_ACKS, acks=model.rng.choice([-2, 2])),
        model.produce_exchange([]),
    ):
        client = model.connect()
        for _ in range(3):
            client.check(*exchange)
    client = model.begin(model.append(partition, batch, acks=0))
    for exchange in (
        model.append(partition, batch, acks=0),
        model.append(partition, b"", ErrorCode.INVALID_RECORD, acks=0),
    ):
        client.send(exchange.request, exchange.version)
    client.expect_closed("an invalid batch with acks=0")


def _check_timeouts(model: ModelledCluster, partition: NamedPartition, version: int) -> None:
    """Let several producers write to one partition at the same instant, while the disk hangs."""
    hang_ms = TIMEOUT_MS_MIN + HANG_MS
    # The timeouts end before the least one, between it and the end of the hang, and after that.
    too_short_ms, short_ms, long_ms = TIMEOUT_MS_MIN // 10, hang_ms - 100, hang_ms + 600
    acks_and_timeouts = [
        (ACKS_ALL, too_short_ms),
        (ACKS_ALL, too_short_ms),
        (ACKS_ALL, short_ms),
        (1, 2 * too_short_ms),
        (ACKS_ALL, short_ms),
        (ACKS_ALL, 0),
        (ACKS_ALL, -1),
        (ACKS_ALL, long_ms),
        (ACKS_ALL, long_ms),
        (1, 0),
    ]
    batch = model.new_batch()
    options = [{"version": version, "acks": acks, "timeout_ms": timeout_ms} for acks, timeout_ms in acks_and_timeouts]
    clients = [model.begin(model.append(partition, batch, ErrorCode.NONE, **fields)) for fields in options]
    for client in clients:
        client.receive()
    model.hang_disk(hang_ms)
    exchanges = [model.append(partition, batch, ErrorCode.NONE, **fields) for fields in options]
    for client, exchange in zip(clients, exchanges, strict=True):
        client.send(exchange.request, version, client.encode(exchange.request, version))
    model.sandbox.sleep(DISK_MS)
    # Some producers leave, which must not change when the others get their responses.
    for leaving in model.rng.sample(clients, 3):
        leaving.close()
    timed_out = model.append(partition, batch, ErrorCode.REQUEST_TIMED_OUT).response
    for client, (request, response, _) in zip(clients, exchanges, strict=True):
        if client.closed:
            continue
        if request.acks == ACKS_ALL and request.timeout_ms < hang_ms:
            client.expect(timed_out, max(request.timeout_ms, TIMEOUT_MS_MIN))
        else:
            client.expect(response, hang_ms)
    model.sandbox.sleep(hang_ms)
    model.check_nothing_is_held()


def _check_own_writes(model: ModelledCluster, sync_ms: int) -> None:
    """A fetch waits for records that were acknowledged with acks=1, but only once, and only in its own partitions."""
    first, second, untouched = model.create_topic(f"synced-after-{sync_ms}", partitions=3)
    for partition in (first, second, untouched):
        model.produce(partition)
    unknown = [position((first[0], index), 0) for index in (-2, *range(3, 10))] + [position(("missing", 0), 0)]

    def fetches(partition: NamedPartition) -> list[Exchange]:
        return [
            model.fetch([position(partition, 0), *others], version)
            for version in (BY_NAME, BY_ID)
            for others in ([], unknown[:1], unknown)
        ]

    before = fetches(first)
    for lane in model.host.timed_disk.lanes.values():
        lane.last_sync = model.sandbox.world.now + (sync_ms + 2) * MS
    for partition in (first, second):
        model.client.check(*model.append(partition, model.new_batch(), acks=1))
    # A fetch gets the new records if they are synced within `COMMIT_WAIT_MS`, and otherwise only the old ones.
    promised = fetches(first) if sync_ms < COMMIT_WAIT_MS else before
    waits = [(exchange, min(sync_ms, COMMIT_WAIT_MS)) for exchange in promised]
    model.check_waits(*waits, *((exchange, 0) for exchange in fetches(untouched)))
    # A later fetch does not wait for the same records again.
    model.client.check(*promised[0])
    model.sandbox.sleep(sync_ms)


def produces_wait_as_requested(sandbox: Sandbox) -> None:
    """While the disk hangs, a Produce with acks=all times out exactly as it requests, and one with acks=1 waits. The
    records stay, also if their producer leaves. Requests about the log wait up to a second for the disk."""
    model = ModelledCluster(sandbox)
    (partition,) = model.create_topic("orders")
    _check_repeated_rejections(model, partition)
    for version, gather_ns in (
        (sandbox.rng.randint(PRODUCE_ZSTD_SINCE, PRODUCE_HIGHEST), GATHER_NS),
        (PRODUCE_FLEXIBLE_SINCE, GATHER_NS),
        (sandbox.rng.randint(PRODUCE_LOWEST, PRODUCE_ZSTD_SINCE - 1), 0),
    ):
        model.host.gather_ns = gather_ns
        _check_timeouts(model, partition, version)
    model.check_logs()

    # ListOffsets and DeleteRecords wait for the disk up to `COMMIT_WAIT_MS`, although their own timeout is 0.
    for before, hang_ms in enumerate((HANG_MS, COMMIT_WAIT_MS + HANG_MS), 1):
        in_time = hang_ms < COMMIT_WAIT_MS
        model.hang_disk(hang_ms + 1)
        old_end = list_offsets(model, [lookup(partition)], LIST_OFFSETS_TIMEOUT_SINCE, timeout_ms=0)
        producer = model.begin(model.append(partition, model.new_batch()))
        new_end = list_offsets(model, [lookup(partition)], LIST_OFFSETS_TIMEOUT_SINCE, timeout_ms=0)
        deletion = model.deletion(
            [(partition, before)], timeout_ms=0, error=ErrorCode.NONE if in_time else ErrorCode.REQUEST_TIMED_OUT
        )
        wait_ms = min(hang_ms, COMMIT_WAIT_MS)
        model.check_waits((new_end if in_time else old_end, wait_ms), (deletion, wait_ms))
        producer.receive()
        _check_own_writes(model, hang_ms)
