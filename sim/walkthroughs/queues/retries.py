"""This walkthrough checks the promises about pauses and delays (`docs/using/queues.md#retry-a-failed-message`)."""

from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.share_waits import DescribeShareWaitsRequest, DescribeShareWaitsResponsePartition
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.share_session import RELEASE
from odradek.sim.walkthroughs.client import (
    OpenTransaction,
)
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.queues.client import (
    GROUP,
    JOBS,
    LIMIT,
    LOCK,
    TOPIC,
    QueueClient,
    SessionClient,
    offsets_reset,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

BACKOFF, BACKOFF_MAX = "share.retry.backoff.ms", "share.retry.backoff.max.ms"
DELAY: Final = "share.delivery.delay.ms"
LATENCY_MS: Final = 20
"""A bound on the time that a request of this walkthrough takes if it does not wait."""
ROWS_MAX: Final = 50


class Pause(NamedTuple):
    """The pause of a released record, which has had this many `deliveries`."""

    deliveries: int
    until_ms: int


def described_waits(client: QueueClient, index: int = 0) -> DescribeShareWaitsResponsePartition:
    request = filled(DescribeShareWaitsRequest, 0, group_id=GROUP, name=TOPIC, partition_indexes=(index,))
    with client.sandbox.takes("DescribeShareWaits", 0, LATENCY_MS):
        waits: DescribeShareWaitsResponsePartition = client.once(request, JOBS).topics[0].partitions[0]
    client.expect_no_waiters()
    return waits


class RetryModel:
    """The table "When a pause begins and ends", as a model of one partition whose only worker holds no locks."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.backoff_ms = 400
        self.backoff_max_ms = 0
        self.client = QueueClient(sandbox, {BACKOFF: self.backoff_ms, LIMIT: 10, LOCK: 1000}, nodes=1, partitions=1)
        self.session = SessionClient(self.client, "worker")
        self.pauses: dict[int, Pause] = {}
        """The last pause of each unfinished offset. A record that was never delivered has one that is over."""

    def produce(self) -> None:
        for record in self.client.produce(JOBS, self.sandbox.rng.randint(2, 4)):
            self.pauses[record.offset] = Pause(0, 0)
        self.deliver()

    def deliver(self) -> None:
        """Fetch until the first pause ends. Then accept some records, and give up the others in any of three ways."""
        sandbox = self.sandbox
        due_ms = max(sandbox.now_ms, min(pause.until_ms for pause in self.pauses.values()))
        with sandbox.takes("a fetch that waits for a pause", due_ms - sandbox.now_ms, 2 * LATENCY_MS):
            acquired = self.session.fetch(max_wait_ms=15_000)
        expiry_ms = sandbox.now_ms + 1000
        self._compare("available", {offset: count - 1 for offset, count in acquired.items()}, is_over=True)
        accepted = [offset for offset, count in acquired.items() if count == 4 or sandbox.happens(0.2)]
        released = [offset for offset in acquired if offset not in accepted]
        self.session.acknowledge(accepted)
        for offset in accepted:
            del self.pauses[offset]
        way = sandbox.rng.choice(("release", "release", "expire", "disconnect"))
        if way == "expire":
            sandbox.sleep(expiry_ms - sandbox.now_ms)
        self.pauses |= {offset: self._new_pause(acquired[offset]) for offset in released}
        if way == "release":
            self.session.acknowledge(released, RELEASE)
        elif way == "disconnect":
            self.session.close()
        sandbox.sleep(3 * LATENCY_MS)

    def reconfigure(self) -> None:
        self.backoff_ms = self.sandbox.rng.choice((200, 400, 800))
        self.backoff_max_ms = self.sandbox.rng.choice((0, 150, 1000))
        began_ms = self.sandbox.now_ms
        self.client.configure_group({BACKOFF: self.backoff_ms, BACKOFF_MAX: self.backoff_max_ms})
        # The leader shortens the pauses when it next looks at them: at some time between the request and now.
        ago_ms = (self.sandbox.now_ms - began_ms) // 2
        for offset, pause in self.pauses.items():
            self.pauses[offset] = min(pause, self._new_pause(pause.deliveries, ago_ms))

    def crash(self) -> None:
        self.client.cluster.crash()
        self.session.close()
        self.client.share_position(GROUP, JOBS)
        self.sandbox.expect("the pauses before the first fetch", described_waits(self.client).paused, ())
        self.sandbox.expect("the records of the first fetch after a restart", self.session.fetch(), {})
        self.pauses = {offset: self._new_pause(pause.deliveries) for offset, pause in self.pauses.items()}

    def check_description(self) -> None:
        shown: dict[int, Pause] = {}
        for row in described_waits(self.client).paused:
            offsets = range(row.first_offset, row.last_offset + 1)
            self.sandbox.expect(f"the records of {row}", row.records, len(offsets))
            shown |= dict.fromkeys(offsets, Pause(row.delivery_count, row.until))
        self._compare("paused", {offset: pause.deliveries for offset, pause in shown.items()}, is_over=False)
        for offset, pause in shown.items():
            late_ms = pause.until_ms - self.pauses[offset].until_ms
            self.sandbox.require(abs(late_ms) <= LATENCY_MS, f"the pause of offset {offset} ends {late_ms} ms late")

    def _new_pause(self, deliveries: int, ago_ms: int = 0) -> Pause:
        doubled_ms = self.backoff_ms * 2 ** (deliveries - 1)
        return Pause(deliveries, self.sandbox.now_ms - ago_ms + min(doubled_ms, self.backoff_max_ms or doubled_ms))

    def _compare(self, state: str, deliveries: dict[int, int], *, is_over: bool) -> None:
        """Check that these are the records whose pauses are over, or are not. One that ends just now may be either."""
        promised = {}
        for offset, pause in self.pauses.items():
            left_ms = pause.until_ms - self.sandbox.now_ms
            belongs = offset in deliveries if abs(left_ms) <= LATENCY_MS else (left_ms < 0) == is_over
            if belongs:
                promised[offset] = pause.deliveries
        self.sandbox.expect(f"the {state} offsets, with their earlier deliveries", deliveries, promised)


def records_wait_as_configured(sandbox: Sandbox) -> None:
    """Pauses begin, double and end as `RetryModel` says, and DescribeShareWaits shows them. With a delivery delay, no
    record is delivered before it has its age."""
    model = RetryModel(sandbox)
    operations = [model.deliver] * 14 + [model.produce] * 6 + [model.reconfigure] * 5 + [model.crash]
    for operation in sandbox.rng.sample(operations, len(operations)):
        while not model.pauses:
            model.produce()
        operation()
        model.check_description()
    _check_many_pauses(model.client, model.session)
    _check_delay(model.client, model.session)


def _check_many_pauses(client: QueueClient, session: SessionClient) -> None:
    """Pauses are shown in at most 50 rows. They go on without workers, and end with a reset of the offsets or with the
    removal of the backoff."""
    sandbox = client.sandbox
    session.close()
    start = client.offset(JOBS)
    client.succeed(offsets_reset(GROUP, {JOBS: start}), GROUP_COORDINATOR)
    client.configure_group({BACKOFF: 1000, BACKOFF_MAX: 0})
    client.produce(JOBS, 2 * ROWS_MAX + 2)
    offsets = list(session.fetch())
    *earlier, last = released = offsets[::2]
    session.acknowledge(offsets[1::2])
    session.close()
    sandbox.sleep(1100)
    sandbox.expect("the next offset of an unused partition", described_waits(client).next_offset, -1)
    sandbox.expect("the records after a pause without workers", list(session.fetch()), released)
    session.acknowledge(earlier, RELEASE)
    sandbox.sleep(100)
    session.acknowledge([last], RELEASE)
    waits = described_waits(client)
    rows = [(offset, offset, 1) for offset in earlier[:-1]] + [(earlier[-1], last, 2)]
    sandbox.expect("the rows", [(row.first_offset, row.last_offset, row.records) for row in waits.paused], rows)
    sandbox.require(abs(waits.paused[-1].until - waits.now - 2000) <= LATENCY_MS, "the last row lacks the latest time")
    client.expect_metrics(records_paused=len(released))

    session.send_fetch(max_wait_ms=5000)
    with sandbox.takes("a fetch after the backoff is removed", 0, 200):
        client.configure_group({BACKOFF: 0})
        described_waits(client)
        session.expect("the records without a backoff", {0: released})
    client.configure_group({BACKOFF: 60_000})
    session.acknowledge(released, RELEASE)
    client.delete_records(JOBS, last)
    session.fetch()
    client.expect_metrics(records_paused=1)
    session.close()
    client.succeed(offsets_reset(GROUP, {JOBS: last}), GROUP_COORDINATOR)
    sandbox.expect("the pauses after a reset", described_waits(client).paused, ())
    sandbox.expect("the error", described_waits(client, 1).error_code, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


def _check_delay(client: QueueClient, session: SessionClient) -> None:
    """A batch is delivered when it has reached its age and the batches before it are due, also after a restart. A
    timestamp in the future counts from the first fetch. Markers and deleted batches hold up nothing."""
    sandbox = client.sandbox
    delay_ms = sandbox.rng.randint(2000, 3000)
    limits = {"recovery_read_bytes": sandbox.rng.choice((512, 1 << 20))}
    client.cluster.reconfigure({}, limits=limits)
    client.configure_group({DELAY: delay_ms})
    client.succeed(offsets_reset(GROUP, {JOBS: client.offset(JOBS)}), GROUP_COORDINATOR)

    def produce(timestamp: int) -> int:
        (record,) = client.append(JOBS, [client.new_records(1, 100)[0]._replace(timestamp=timestamp)])
        return record.offset

    def check_delivery(offset: int, due_ms: int) -> None:
        if due_ms > sandbox.now_ms + 100:
            sandbox.expect("the records that are too young", session.fetch(), {})
            waits = described_waits(client)
            sandbox.expect("the delay and the next offset", (waits.delay_ms, waits.next_offset), (delay_ms, offset))
            sandbox.require(abs(waits.next_until - due_ms) <= LATENCY_MS, f"{waits} is not due at {due_ms}")
        with sandbox.takes(f"the wait for offset {offset}", max(0, due_ms - sandbox.now_ms)):
            sandbox.expect("the record that is due", session.fetch(max_records=1, max_wait_ms=5000), {offset: 1})
        session.acknowledge([offset])

    timestamps = [sandbox.now_ms - age_ms for age_ms in (5000, 1200, 4000, 800, 400, 600, 0)]
    offsets = [produce(timestamp) for timestamp in timestamps]
    client.cluster.crash()
    client.share_position(GROUP, JOBS)
    for offset, timestamp in zip(offsets, timestamps, strict=True):
        check_delivery(offset, timestamp + delay_ms)
    offsets = [produce(sandbox.now_ms + 600_000) for _ in range(5)]
    due_ms = sandbox.now_ms + delay_ms
    for offset in offsets:
        check_delivery(offset, due_ms)

    transaction = OpenTransaction(client, JOBS, 1)
    client.configure_group({LOCK: 30_000, "share.isolation.level": "read_uncommitted"})
    held = session.fetch(max_wait_ms=5000)  # It keeps the start offset before the marker.
    transaction.end(commit=True)
    check_delivery(produce(0), 0)
    session.acknowledge(held)
    produce(sandbox.now_ms)
    old = produce(0)
    sandbox.expect("the records behind a young one", session.fetch(), {})
    client.delete_records(JOBS, old)
    check_delivery(old, 0)
    young = produce(sandbox.now_ms)
    sandbox.expect("the records that are too young", session.fetch(), {})
    client.configure_group({DELAY: 0})
    check_delivery(young, 0)
    waits = described_waits(client)
    sandbox.expect("the next offset and its time", (waits.next_offset, waits.next_until), (young + 1, -1))
