"""These walkthroughs check Fetch: its limits and errors, its wait, and its sessions."""

from collections import Counter
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire.fetch import (
    FetchPartition,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    ForgottenTopic,
    PartitionData,
)
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.contents import codes
from odradek.sim.clients.messages import BY_NAME
from odradek.sim.walkthroughs.kafka_numbers import (
    BY_ID,
    FETCH_HIGHEST,
    FETCH_LOWEST,
    FETCH_NAMES_LEADERS_SINCE,
    FETCH_SESSIONS_SINCE,
)
from odradek.sim.walkthroughs.requests.connection import ANY, DISK_MS
from odradek.sim.walkthroughs.requests.log_model import LogModel
from odradek.sim.walkthroughs.requests.modelled import ALL_BYTES, Entries, ModelledCluster, position
from odradek.sim.walkthroughs.sandbox import Sandbox

LEADER_EPOCH_SINCE: Final = 9
LAST_EPOCH_SINCE: Final = 12
HIGH_WATERMARK_SINCE: Final = 18
PARTITIONS_MAX: Final = 14
WAIT_MS: Final = 200
WAIT_MS_MIN: Final = 10
"""A fetch waits this long even if another request is behind it."""
NEW_CONSUMER_MS: Final = 10_000
FIRST_WAIT_MS: Final = 50
SOFTWARE_NAME_SINCE: Final = 3
EVICTION_MS: Final = 120_000
"""A fetch session that has been idle for this time may be replaced."""
SESSIONS_MAX: Final = 3
PER_SESSION_MAX: Final = 9
CACHED_MAX: Final = 12
"""The limits on the fetch sessions, on the partitions of one session, and on the partitions of all sessions."""
NO_SESSION_EPOCH: Final = -1
"""A fetch with this session epoch has no session, and closes the one that it names."""


def _results(response: FetchResponse) -> dict[NamedPartition, PartitionData]:
    return {
        (topic.topic, result.partition_index): result for topic in response.responses for result in topic.partitions
    }


def _size(response: FetchResponse) -> int:
    return sum(len(result.records or b"") for result in _results(response).values())


def _draw_position(model: ModelledCluster, partition: NamedPartition, version: int) -> tuple[str, FetchPartition]:
    rng = model.rng
    log = model.logs.get(partition) or model.logs[max(model.logs)]
    inside = rng.randint(log.start, log.end)
    offset = rng.choice(
        [log.start - 1, log.start, inside, inside, log.last_stable_offset, log.end, log.end, log.end + 1]
    )
    size = sum(len(batch.data) for batch in log.batches_between(offset, log.end)[: rng.randint(1, 3)])
    name, entry = position(
        partition, offset, partition_max_bytes=rng.choice([-ALL_BYTES, 0, size - 1, size, size, ALL_BYTES])
    )
    if version >= LEADER_EPOCH_SINCE:
        entry.current_leader_epoch = rng.choice([-1, -1, log.epoch, log.epoch + rng.choice([-1, 1])])
    if version >= LAST_EPOCH_SINCE and model.sandbox.happens(0.3):
        entry.last_fetched_epoch = rng.randint(0, log.epoch + 1)
    return name, entry


def _check_drawn_fetches(model: ModelledCluster, count: int) -> None:
    """Send drawn fetches to a node that has served none yet, and compare its metrics with their responses."""
    rng = model.rng
    candidates = [*model.logs, ("payments", -1), ("payments", 5), ("missing", 0)]
    fetched: Counter[str] = Counter()
    for _ in range(count):
        version = rng.choice([rng.randint(FETCH_LOWEST, FETCH_HIGHEST), BY_NAME, BY_ID, FETCH_NAMES_LEADERS_SINCE])
        partitions = rng.sample(candidates, rng.choice([1, 3, 7, 8, len(candidates)]))
        if model.sandbox.happens(0.15):
            partitions.append(partitions[0])
        if model.sandbox.happens():
            partitions.sort()
        positions = [_draw_position(model, partition, version) for partition in partitions]
        isolation_level = rng.randrange(2)
        size = _size(model.fetch(positions, version, isolation_level=isolation_level).response)
        max_bytes = rng.choice([0, size // 2, size - 1, size, ALL_BYTES])
        exchange = model.fetch(positions, version, isolation_level=isolation_level, max_bytes=max_bytes)
        exchange.request.topics += (FetchTopic(topic="empty", topic_id=model.topic_id("empty")),)
        model.client.check(*exchange)
        for (name, _), result in _results(exchange.response).items():
            if name == "orders" and result.high_watermark >= 0:
                fetched.update(totalfetchrequests=1, bytesout=len(result.records or b""))
    model.check_metrics("orders", **fetched)


def fetches_return_the_log(sandbox: Sandbox) -> None:
    """In every version, and with few or many partitions, a fetch returns the whole batches that fit its limits, and at
    least one. Offsets and epochs that do not fit the log get their errors, and the metrics count what was sent."""
    rng = sandbox.rng
    # These sizes are small, so that even short logs are read in several parts.
    limits = {
        "fetch_partitions_max": PARTITIONS_MAX,
        "recovery_read_bytes": 512,
        "read_ahead_bytes_min": 300,
        "fetch_trust_ms": 2,
    }
    model = ModelledCluster(sandbox, {"fetch.max.bytes": 1024}, limits)
    partitions = model.create_topic("orders", partitions=5) + model.create_topic("payments", partitions=5)
    # The second round has logs with two epochs, and one with an open transaction.
    for epoch in range(2):
        if epoch:
            model.begin_epoch()
            model.open_transaction(partitions[1])
        for partition in partitions[1:] * 2:
            model.produce(partition, model.admin.new_records(rng.randint(1, 3)))
        model.client.check(*model.deletion([(rng.choice(partitions[2:]), rng.randint(1, 2))]))
        _check_drawn_fetches(model, 60 if epoch else 20)
    # A fetch may name `PARTITIONS_MAX` partitions, and no more. One that names none does not wait.
    positions = [position(("orders", index), 0) for index in range(PARTITIONS_MAX + 1)]
    model.client.check(*model.fetch(positions[1:]))
    model.client.check(model.fetch(positions).request, FetchResponse(error_code=ErrorCode.INVALID_REQUEST), BY_NAME)
    model.client.check(*model.fetch([], max_wait_ms=WAIT_MS, min_bytes=1))


class ModelledConsumer:
    """A consumer that knows when the response to its fetch is due, and what it must contain."""

    def __init__(self, model: ModelledCluster, version: int, *, with_session: bool, isolation_level: int = 0) -> None:
        self.model = model
        self.client = model.connect()
        self.version = version
        self.request = FetchRequest(
            isolation_level=isolation_level, session_epoch=0 if with_session else NO_SESSION_EPOCH
        )
        """The last request or, after its response, the template of the next one."""
        self.positions: dict[NamedPartition, FetchPartition] = {}
        self._known: dict[NamedPartition, PartitionData] = {}
        """The last result of each partition of the session."""

    def send(self, positions: Entries[FetchPartition], wait_ms: int = 0, min_bytes: int = 1) -> None:
        """Fetch at these positions. In a session, the request names only what has changed (KIP-227)."""
        before = self.positions if self.request.session_id else {}
        self.positions = {(name, entry.partition): entry for name, entry in positions}
        self._known = {partition: self._known[partition] for partition in before if partition in self.positions}
        self.request.topics = self.model.fetch_topics(
            (partition[0], entry) for partition, entry in self.positions.items() if entry != before.get(partition)
        )
        self.request.forgotten_topics_data = tuple(
            ForgottenTopic(topic=name, topic_id=self.model.topic_id(name), partitions=(index,))
            for name, index in before
            if (name, index) not in self.positions
        )
        self.request.max_wait_ms = wait_ms
        self.request.min_bytes = min_bytes
        self.client.send(self.request, self.version)

    def _full_response(self) -> Any:
        positions = [(name, entry) for (name, _), entry in self.positions.items()]
        return self.model.fetch(positions, self.version, isolation_level=self.request.isolation_level).response

    def is_due(self) -> bool:
        """Whether the fetch has enough bytes, a full partition, or news on which the consumer must act."""
        response = self._full_response()
        has_news = any(
            result.error_code
            or result.diverging_epoch
            or result.high_watermark > self.positions[partition].high_watermark
            or self._known.get(partition, result).log_start_offset not in (-1, result.log_start_offset)
            for partition, result in _results(response).items()
        )
        is_full = any(self._is_full(partition) for partition, result in _results(response).items() if result.records)
        return has_news or is_full or self.request.max_wait_ms <= 0 or _size(response) >= self.request.min_bytes

    def _is_full(self, partition: NamedPartition) -> bool:
        log, entry = self.model.logs[partition], self.positions[partition]
        readable = log.batches_between(entry.fetch_offset, log.visible_end(self.request.isolation_level))
        return sum(len(batch.data) for batch in readable) >= entry.partition_max_bytes

    def receive(self, after_ms: int | None = 0) -> None:
        """Check the response, which has one topic at most. In a session, its partitions may have any order."""
        results = _results(self._full_response())
        promised = [result for partition, result in sorted(results.items()) if self._is_news(partition, result)]
        session_id = ANY if self.request.session_epoch == 0 else self.request.session_id
        response = self.client.expect(FetchResponse(session_id=session_id, responses=ANY), after_ms)
        actual = [result for _, result in sorted(_results(response).items())]
        self.model.sandbox.expect(
            f"the partitions in the response to epoch {self.request.session_epoch}", actual, promised
        )
        if response.session_id:
            self._known = results
            self.request.session_id = response.session_id
            self.request.session_epoch += 1

    def _is_news(self, partition: NamedPartition, result: PartitionData) -> bool:
        known = self._known.get(partition)
        if known is None or known.error_code or result.error_code or result.records or result.diverging_epoch:
            return True
        return (known.high_watermark, known.log_start_offset) != (result.high_watermark, result.log_start_offset)

    def expect_error(self, error: ErrorCode) -> None:
        self.client.expect(FetchResponse(error_code=error), after_ms=0)


def _disturb(entry: FetchPartition, log: LogModel, consumer: ModelledConsumer) -> None:
    """Sometimes change an entry that waits at the end of a log into one that has records or news."""
    match consumer.model.rng.randrange(12):
        case 0:
            entry.fetch_offset += 1
        case 1:
            entry.current_leader_epoch = log.epoch + 1
        case 2:
            entry.fetch_offset += 1
            entry.last_fetched_epoch = log.epoch
        case 3 | 4 | 5 if consumer.version >= HIGH_WATERMARK_SINCE:
            entry.high_watermark = log.end - consumer.model.rng.randrange(2)
        case 6 | 7 | 8:
            entry.fetch_offset = max(log.start, log.end - 1)


def _check_waits(model: ModelledCluster, consumers: dict[ModelledConsumer, list[NamedPartition]]) -> None:
    """Let each consumer fetch its partitions once, while the first partitions of the topic change."""
    rng = model.rng
    size = len(model.new_batch())
    for consumer, partitions in consumers.items():
        limit = rng.choice([size, size + 1, ALL_BYTES, ALL_BYTES])
        chosen = partitions[rng.choice([0, 0, 1]) :]
        positions = [position(partition, model.logs[partition].end, partition_max_bytes=limit) for partition in chosen]
        _disturb(positions[0][1], model.logs[chosen[0]], consumer)
        min_bytes = rng.choice([0, 1, 1, size, size + 1, 2 * size, 2 * size + 1, ALL_BYTES])
        consumer.send(positions, WAIT_MS if model.sandbox.happens(0.9) else rng.choice([0, -1]), min_bytes)
    # After each change, exactly the consumers that are due have their responses. The others wait to the end.
    waiting = list(consumers)
    for step in range(5):
        partition = ("orders", rng.choice([0, 0, 1, 2, 3]))
        if step and model.sandbox.happens(0.8):
            model.produce(partition)
        elif step:
            model.client.check(*model.deletion([(partition, model.logs[partition].end - rng.choice([0, 2]))]))
        model.sandbox.sleep(2)
        for consumer in list(waiting):
            if consumer.is_due() != bool(consumer.client.frames):
                model.sandbox.fail(
                    f"the response comes too {'late' if consumer.is_due() else 'early'}: {consumer.request}"
                )
            if consumer.client.frames:
                consumer.receive(after_ms=None)
                waiting.remove(consumer)
    for consumer in waiting:
        consumer.receive(WAIT_MS)


def fetches_wait_for_their_bytes(sandbox: Sandbox) -> None:
    """A fetch waits exactly until it has `min_bytes`, a full partition, an error or other news, or until
    `max_wait_ms` is over. In a session it gets only the partitions that have changed. A consumer that leaves holds
    nothing in the node."""
    model = ModelledCluster(sandbox, limits={"fetch_trust_ms": 100})
    partitions = model.create_topic("orders", partitions=9)
    model.open_transaction(partitions[2])
    consumers = {
        ModelledConsumer(model, version, with_session=with_session, isolation_level=isolation_level): partitions[:count]
        for version, with_session, isolation_level, count in (
            (HIGH_WATERMARK_SINCE, False, 1, 3),
            (HIGH_WATERMARK_SINCE, False, 0, 9),
            (BY_NAME, True, 0, 3),
            (BY_ID, True, 1, 9),
        )
    }
    for _ in range(24):
        _check_waits(model, consumers)

    # A consumer that leaves while it waits holds nothing, whether it is at the end of the logs or reads old records.
    ends = [position(partition, model.logs[partition].end) for partition in partitions]
    for positions in (ends, ends[:1]):
        model.begin(model.fetch(positions, max_wait_ms=WAIT_MS, min_bytes=1)).close()
        model.check_nothing_is_held()
    starts = [position(partition, model.logs[partition].start) for partition in partitions]
    sandbox.sleep(WAIT_MS)
    model.begin(model.fetch(starts, max_wait_ms=WAIT_MS, min_bytes=ALL_BYTES)).close()
    model.check_nothing_is_held()

    # The deletion of the topic ends every wait at once.
    for consumer, wanted in consumers.items():
        consumer.send(ends[: len(wanted)])
        consumer.receive()
        consumer.send(ends[: len(wanted)], WAIT_MS, ALL_BYTES)
    model.delete_topic("orders")
    for consumer in consumers:
        response = consumer.client.expect(ANY, after_ms=0)
        sandbox.require(codes(response), "a fetch that waits for a deleted topic gets no error")


def empty_fetch_ends_for_a_request(sandbox: Sandbox) -> None:
    """A fetch that waits for any record ends when its client sends another request, on each path of Fetch. It keeps
    waiting if it collects `min_bytes`, or if that request is only the next fetch."""
    model = ModelledCluster(sandbox)
    (partition,) = model.create_topic("orders")
    model.produce(partition)
    at_end = [position(partition, model.logs[partition].end)]
    metadata = MetadataRequest(topics=())
    for version, with_session in ((BY_NAME, False), (BY_NAME, True), (FETCH_HIGHEST, False), (FETCH_HIGHEST, True)):
        consumer = ModelledConsumer(model, version, with_session=with_session)
        # The first fetches of a connection take the general path, and the later ones a fast path.
        for min_bytes, idle_ms in ((1, 0), (1, WAIT_MS // 2), (1, 0), (1, WAIT_MS // 2), (2, 0)):
            consumer.send(at_end, WAIT_MS, min_bytes)
            sandbox.sleep(idle_ms)
            consumer.client.send(metadata)
            consumer.receive(max(idle_ms, WAIT_MS_MIN) if min_bytes == 1 else WAIT_MS)
            consumer.client.expect(ANY)

    # Java closes its session with a fetch of no partitions, while its last fetch still waits.
    consumer.send(at_end, WAIT_MS)
    closing = FetchRequest(session_id=consumer.request.session_id, session_epoch=NO_SESSION_EPOCH, max_wait_ms=WAIT_MS)
    consumer.client.send(closing, FETCH_HIGHEST)
    consumer.client.expect(ANY, WAIT_MS_MIN, "a fetch whose session is closed")
    consumer.client.expect(ANY, WAIT_MS_MIN, "the fetch that closes it")

    # Two fetches in flight both wait, until a third request is behind them.
    client, fetch = model.connect(), model.waiting_fetch(partition, WAIT_MS).request
    for requests, after_ms in (((fetch, fetch), WAIT_MS), ((fetch, fetch, metadata), WAIT_MS_MIN)):
        for request in requests:
            client.send(request, BY_NAME)
        for _ in requests:
            client.expect(ANY, after_ms, f"one of {len(requests)} requests in flight")

    # The other request is there already when the fetch begins, because both are behind a slow Produce.
    (other,) = model.create_topic("other")
    model.hang_disk(WAIT_MS // 2)
    append = model.append(other, model.new_batch())
    client.send(append.request, append.version)
    client.send(fetch, BY_NAME)
    client.send(metadata)
    client.expect(ANY)
    client.expect(ANY)
    sandbox.require(client.elapsed_ns < WAIT_MS * MS, "a fetch begins to wait although a request is behind it")
    client.expect(ANY)


def new_consumer_may_seek_at_once(sandbox: Sandbox) -> None:
    """In the first seconds of a library's connection, the first wait after it has caught up is short, on each path of
    Fetch. Its other waits are not, and neither is any wait of an older connection."""
    model = ModelledCluster(sandbox)
    (partition,) = model.create_topic("orders")
    model.produce(partition)
    consumers = [ModelledConsumer(model, FETCH_HIGHEST, with_session=with_session) for with_session in (False, True)]
    for consumer in consumers:
        greeting = ApiVersionsRequest(client_software_name="librdkafka", client_software_version="2")
        consumer.client.check(greeting, ANY, SOFTWARE_NAME_SINCE)

    def catch_up_and_wait(min_bytes: int, first_wait_ms: int) -> None:
        for consumer in consumers:
            start = model.logs[partition].end
            model.produce(partition)
            consumer.send([position(partition, start)], WAIT_MS)
            consumer.receive()
            for promised_ms in (first_wait_ms, WAIT_MS):
                consumer.send([position(partition, model.logs[partition].end)], WAIT_MS, min_bytes)
                consumer.receive(promised_ms)

    for _ in range(3):
        catch_up_and_wait(1, FIRST_WAIT_MS)
    catch_up_and_wait(2, WAIT_MS)
    sandbox.sleep(NEW_CONSUMER_MS)
    catch_up_and_wait(1, WAIT_MS)


def _check_rotation(model: ModelledCluster, partitions: list[NamedPartition]) -> None:
    """A session whose responses have space for one batch serves its partitions in turn."""
    request = model.fetch([position(partition, 0) for partition in partitions], max_bytes=1, session_epoch=0).request
    for epoch, partition in enumerate(partitions * 2, 1):
        response = model.client.check(request, ANY, BY_NAME)
        served = [partition for partition, result in _results(response).items() if result.records]
        model.sandbox.expect(f"the partitions with records in response {epoch} of a session", served, [partition])
        request = FetchRequest(max_bytes=1, session_id=response.session_id, session_epoch=epoch)
    # A wrong epoch is refused, and the session stays. A version that names topics by id is refused too, and so is
    # the id of a session that never existed, or that was closed.
    for session_id, epoch, version, error in (
        (request.session_id, request.session_epoch - 1, BY_NAME, ErrorCode.INVALID_FETCH_SESSION_EPOCH),
        (request.session_id, request.session_epoch + 1, BY_NAME, ErrorCode.INVALID_FETCH_SESSION_EPOCH),
        (request.session_id, request.session_epoch, BY_ID, ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR),
        (request.session_id ^ 1, request.session_epoch, BY_NAME, ErrorCode.FETCH_SESSION_ID_NOT_FOUND),
        (request.session_id, NO_SESSION_EPOCH, BY_NAME, ErrorCode.NONE),
        (request.session_id, request.session_epoch, BY_NAME, ErrorCode.FETCH_SESSION_ID_NOT_FOUND),
    ):
        model.client.check(
            FetchRequest(session_id=session_id, session_epoch=epoch), FetchResponse(error_code=error), version
        )


def fetch_sessions_are_bounded(sandbox: Sandbox) -> None:
    """Sessions serve their partitions in turn, and reject wrong epochs. The cache keeps its bounds on sessions and
    partitions: a further consumer is served without a session, unless another session has been idle for two minutes."""
    settings = {"max.incremental.fetch.session.cache.slots": SESSIONS_MAX, "log.retention.check.interval.ms": 60_000}
    model = ModelledCluster(
        sandbox, settings, {"fetch_partitions_max": PER_SESSION_MAX, "fetch_session_partitions": CACHED_MAX}
    )
    partitions = model.create_topic("orders", PER_SESSION_MAX)
    for partition in partitions[:3]:
        model.produce(partition)
    _check_rotation(model, partitions[:3])
    ends = [position(partition, model.logs[partition].end) for partition in partitions]
    # The topic has just `PER_SESSION_MAX` partitions, so the one too many is one that does not exist.
    ends.append(position(("orders", PER_SESSION_MAX), 0))

    def poll(count: int, consumer: ModelledConsumer | None = None, *, in_session: bool = True) -> ModelledConsumer:
        consumer = consumer or ModelledConsumer(
            model, sandbox.rng.choice([FETCH_SESSIONS_SINCE, BY_ID]), with_session=True
        )
        consumer.send(ends[:count])
        consumer.receive()
        sandbox.expect(f"a fetch of {count} partitions has a session", consumer.request.session_id != 0, in_session)
        return consumer

    def lose_session(count: int, consumer: ModelledConsumer) -> None:
        consumer.send(ends[:count])
        consumer.expect_error(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)

    # A session may grow to `PER_SESSION_MAX` partitions. One more ends it.
    lose_session(PER_SESSION_MAX + 1, poll(PER_SESSION_MAX, poll(PER_SESSION_MAX - 1)))
    active = poll(PER_SESSION_MAX)
    fetched = model.cluster.metric("kafka_server_brokertopicmetrics_totalfetchrequests_total", topic="orders")
    poll(PER_SESSION_MAX, active)
    model.check_metrics("orders", totalfetchrequests=int(fetched))  # A session does not read unchanged partitions.
    # New positions do not enlarge a session.
    active.send([position(partition, 0) for partition in partitions])
    active.receive()
    poll(PER_SESSION_MAX, active)
    # Another session may have the rest of `CACHED_MAX`, but may neither begin with more nor grow beyond it.
    rest = CACHED_MAX - PER_SESSION_MAX
    poll(rest + 1, in_session=False)
    lose_session(rest + 1, poll(rest, poll(rest - 1, poll(rest))))
    # With `SESSIONS_MAX` sessions, even if one of them is empty, a further consumer gets none.
    idle = poll(1)
    emptied = poll(0, poll(1))
    poll(1, in_session=False)
    # It replaces the session that has been idle longest only when that has lasted for `EVICTION_MS`.
    sandbox.sleep(EVICTION_MS - DISK_MS)
    poll(PER_SESSION_MAX, active)
    poll(1, in_session=False)
    sandbox.sleep(DISK_MS)
    newest = poll(2)
    lose_session(1, idle)
    poll(1, emptied)

    metrics = model.cluster.metrics()
    promised = {
        "numincrementalfetchsessions": SESSIONS_MAX,
        "numincrementalfetchpartitionscached": CACHED_MAX,
        "incrementalfetchsessionevictions_total": 1,
    }
    actual = {name: metrics.value(f"kafka_server_fetchsessioncache_{name}") for name in promised}
    sandbox.expect("the metrics of the cache", actual, promised)
    # A fetch without a session closes the session that it names.
    for consumer in (active, emptied, newest):
        model.client.check(*model.fetch(ends[: PER_SESSION_MAX - 1], session_id=consumer.request.session_id))
        lose_session(1, consumer)
