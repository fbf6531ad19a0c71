"""These walkthroughs check a share group whose records are in the bucket, or on a disk that is slow or damaged
(`docs/using/queues.md`)."""

from functools import partial
from typing import Final

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.effects import Read
from odradek.core.errors import ErrorCode
from odradek.core.events import MISSING, UNAVAILABLE
from odradek.core.records.build import Record
from odradek.sim.clients.scripted.share_session import REJECT
from odradek.sim.walkthroughs.client import OpenTransaction
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.queues.client import GROUP, JOBS, RESET, TOPIC, QueueClient, SessionClient, offsets_reset
from odradek.sim.walkthroughs.queues.letters import BY_CLIENT, COPY, ENABLE, LETTERS, NAME, Letter, LetterReader
from odradek.sim.walkthroughs.queues.stored_state import INITIALIZE, state_request
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import AUTHORIZED
from odradek.sim.walkthroughs.storage.cluster import StorageCluster
from odradek.sim.walkthroughs.storage.devices import Calls
from odradek.sim.walkthroughs.tiering.bucket import ScriptedBucket
from odradek.sim.walkthroughs.tiering.client import EARLIEST_LOCAL, LITTLE_ON_DISK, TASK_INTERVAL, TIERED_TOPIC

WITH_LETTERS: Final = {NAME: LETTERS[0], COPY: "true", "share.isolation.level": "read_committed"}
READ_MS: Final = 500
"""The duration of a slow read."""


def _letters_of(records: list[Record]) -> list[Letter]:
    return [Letter(record.offset, 1, BY_CLIENT, record.value) for record in records]


def _move_to_bucket(client: QueueClient) -> list[Record]:
    """Produce a record that begins a segment, wait until no earlier one is on the disk, and return the new record."""
    records = client.produce(JOBS, 1, 920)
    client.sandbox.eventually("the first local offset", lambda: client.offset(JOBS, EARLIEST_LOCAL), records[0].offset)
    return records


def _acquire(session: SessionClient, records: list[Record]) -> list[int]:
    """Acquire exactly these records. No fetch may wait for its end, or be empty."""
    offsets: list[int] = []
    while len(offsets) < len(records):
        with session.sandbox.takes("a fetch of available records", 0, 3000):
            offsets += session.fetch(max_wait_ms=4000, min_bytes=2)
    session.sandbox.expect("the acquired offsets", offsets, [record.offset for record in records])
    return offsets


def queue_reads_the_bucket(sandbox: Sandbox) -> None:
    """Records that are only in the bucket are delivered, unless they are aborted, and are copied into dead letters.
    While the bucket fails or has lost them, no record is skipped, and no letter loses its value."""
    bucket = ScriptedBucket(sandbox.world)
    cluster_type = partial(SandboxCluster, bucket=bucket)
    client = QueueClient(sandbox, WITH_LETTERS, {TASK_INTERVAL: 500}, 1, partitions=1, cluster_type=cluster_type)
    client.configure(TOPIC, {**TIERED_TOPIC, **LITTLE_ON_DISK})
    client.create_topic(LETTERS[0], 1, {ENABLE: "true"})
    session = SessionClient(client, "worker")
    reader = LetterReader(client)
    records = client.produce(JOBS, 3)
    OpenTransaction(client, JOBS).end(commit=False)
    records += client.produce(JOBS, 2)
    records += _move_to_bucket(client)
    client.cluster.maybe_crash()
    # After a crash, the node lists the bucket before it leads a tiered partition.
    (node,) = client.cluster.running.values()
    sandbox.eventually("the node leads the queue", lambda: node.broker.local_leader(*JOBS) is not None)
    session.acknowledge(_acquire(session, records), REJECT)
    reader.expect("records from the bucket", _letters_of(records))

    records = client.produce(JOBS, 3)
    offsets = _acquire(session, records)
    session.acknowledge(_acquire(session, _move_to_bucket(client)))
    bucket.fail("get", why=sandbox.rng.choice((MISSING, UNAVAILABLE)))
    session.acknowledge(offsets, REJECT)
    sandbox.sleep(2000)
    sandbox.expect("the position while the bucket fails", client.share_position(GROUP, JOBS), (offsets[0], 3))
    bucket.heal()
    sandbox.eventually("the number of letters", lambda: client.offset(LETTERS), reader.position + 3)
    reader.expect("records that left the disk while they were locked", _letters_of(records))

    records = client.produce(JOBS, 3)
    records += _move_to_bucket(client)
    bucket.fail("get", why=MISSING)
    session.send_fetch(max_wait_ms=4000)
    session.expect("a fetch of lost records", {0: ErrorCode.KAFKA_STORAGE_ERROR})
    _check_start_in_bucket(client, bucket, records[0])
    session.acknowledge(_acquire(session, records))


def _check_start_in_bucket(client: QueueClient, bucket: ScriptedBucket, first: Record) -> None:
    """A new group whose first record cannot be looked up chooses no start offset until the bucket works again."""
    sandbox = client.sandbox
    client.delete_records(JOBS, first.offset)
    client.configure("late", {RESET: "by_duration:PT1H"}, GROUP_RESOURCE)
    client.succeed(state_request(client, INITIALIZE, group_id="late", start_offset=-1))
    session = SessionClient(client, "worker", "late")
    session.send_fetch(0, max_wait_ms=1000)
    session.expect("a fetch without a start offset", {0: ErrorCode.KAFKA_STORAGE_ERROR})
    sandbox.expect("the position while the bucket fails", client.share_position("late", JOBS), (-1, -1))
    bucket.heal()
    sandbox.eventually("the chosen start offset", lambda: client.share_position("late", JOBS)[0], first.offset)


class SlowQueue:
    """A queue with dead letters on a node whose reads of the log can be delayed."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.client = QueueClient(sandbox, WITH_LETTERS, AUTHORIZED, nodes=1, partitions=1, cluster_type=StorageCluster)
        self.client.create_topic(LETTERS[0], 1, {ENABLE: "true"})
        assert isinstance(self.client.cluster, StorageCluster)
        self.cluster = self.client.cluster
        self.session = SessionClient(self.client, "worker")

    def commit(self) -> list[Record]:
        """Write a transaction. The leader must read it before a delivery, to find its marker."""
        transaction = OpenTransaction(self.client, JOBS)
        transaction.end(commit=True)
        return transaction.records

    def fetch_slowly(self) -> None:
        """Send a fetch, and return while it waits for a read."""
        with self.cluster.device.delaying(Calls(Read), READ_MS):
            self.session.send_fetch(0, max_wait_ms=2 * READ_MS)
            self.sandbox.sleep(50)

    def acquire_new(self) -> list[Record]:
        records = self.client.produce(JOBS, 2)
        _acquire(self.session, records)
        return records

    def reject_slowly(self, records: list[Record]) -> None:
        """Reject records, and return while their dead letters wait for a read. Appends to the log wait behind it."""
        with self.cluster.device.delaying(Calls(Read), READ_MS):
            self.session.acknowledge([record.offset for record in records], REJECT)

    def check_closed_session(self) -> None:
        records = self.commit()
        self.fetch_slowly()
        self.session.close()
        self.sandbox.sleep(READ_MS)
        acquired = self.session.fetch()
        self.sandbox.expect(
            "the deliveries after an abandoned fetch", acquired, {record.offset: 1 for record in records}
        )
        self.session.acknowledge(acquired)

    def check_replaced_session(self) -> None:
        records = self.commit()
        self.fetch_slowly()
        successor = SessionClient(self.client, self.session.name)
        successor.acknowledge(_acquire(successor, records))
        acquired = [offset for result in self.session.results().values() for offset in result.acquired]
        self.sandbox.expect("the records of the replaced session", acquired, [])
        successor.close()
        self.session.close()

    def check_deleted_records(self) -> None:
        self.commit()
        self.fetch_slowly()
        self.client.delete_records(JOBS, self.client.offset(JOBS))
        (record,) = self.client.produce(JOBS)
        self.session.expect("a fetch whose records were deleted", {0: [record.offset]})
        self.session.acknowledge([record.offset])

    def check_new_isolation(self) -> None:
        self.client.configure_group({"share.isolation.level": "read_uncommitted"})
        records = self.commit()
        transaction = OpenTransaction(self.client, JOBS)
        self.fetch_slowly()
        self.client.configure_group(WITH_LETTERS)
        other = SessionClient(self.client, "other")
        other.send_fetch(0)
        self.sandbox.sleep(50)
        other.close()
        offsets = [record.offset for record in records]
        self.session.expect("a fetch during a change to read_committed", {0: offsets})
        self.session.acknowledge(offsets)
        transaction.end(commit=False)
        self.sandbox.expect("the aborted records", self.session.fetch(), {})

    def check_reset_group(self) -> None:
        records = self.acquire_new()
        self.reject_slowly(records)
        self.client.succeed(offsets_reset(GROUP, {JOBS: records[0].offset}))
        self.session.close()
        self.session.acknowledge(_acquire(self.session, records))
        self.sandbox.sleep(READ_MS)
        self.sandbox.expect("the letters from before a reset", self.client.offset(LETTERS), 0)

    def check_disabled_letters(self) -> None:
        self.reject_slowly(self.acquire_new())
        self.client.configure_group({NAME: ""})
        self.session.fetch()
        LetterReader(self.client).expect("a group that has given up its dead-letter topic", [])
        (line,) = self.cluster.logged("records are archived without")
        self.sandbox.require(f"{NAME} of the group is empty" in line["why"], f"the logged reason is {line['why']!r}")
        self.client.configure_group(WITH_LETTERS)

    def check_damage(self) -> None:
        """Damage the value of a rejected record before it is read for its letter."""
        sandbox, cluster = self.sandbox, self.cluster
        rejected = self.acquire_new()[0]
        self.client.produce(JOBS)
        self.reject_slowly([rejected])
        assert rejected.value is not None
        for file, content in cluster.files(suffix=".log").items():
            if rejected.value in content:
                cluster.host.disk.flip(file, content.index(rejected.value), 1, sandbox.world.now)
        sandbox.sleep(3 * READ_MS)
        sandbox.expect("the letters with damaged values", self.client.offset(LETTERS), 0)
        self.session.send_fetch(0, min_bytes=2, max_wait_ms=100)
        result = self.session.results()[0]
        sandbox.require(result.error and not result.acquired, f"a fetch from a damaged log gets {result}")
        sandbox.expect("the position in a damaged log", self.client.share_position(GROUP, JOBS), (rejected.offset, -1))
        self.client.delete_topic(TOPIC)

    def check_deleted_topic(self) -> None:
        records = self.acquire_new()
        self.commit()
        self.reject_slowly(records)
        self.fetch_slowly()
        self.client.delete_topic(TOPIC)
        self.sandbox.require(self.session.results()[0].error, "a fetch from a deleted topic has no error")
        self.sandbox.sleep(READ_MS)
        self.session.send_fetch(0)
        self.session.expect("the next fetch", {0: ErrorCode.UNKNOWN_TOPIC_ID})
        self.sandbox.expect("the letters of a deleted topic", self.client.offset(LETTERS), 0)


def queue_changes_during_reads(sandbox: Sandbox) -> None:
    """While the leader reads its log for a fetch or a dead letter, the session, the group or the log changes. The
    result of the read causes no delivery and no letter that the change has ruled out."""
    queue = SlowQueue(sandbox)
    checks = [
        queue.check_closed_session,
        queue.check_replaced_session,
        queue.check_deleted_records,
        queue.check_new_isolation,
        queue.check_reset_group,
        queue.check_disabled_letters,
    ]
    for check in sandbox.rng.sample(checks, len(checks)):
        check()
    queue.check_deleted_topic()
    queue.client.create_topic(TOPIC)
    queue.client.succeed(offsets_reset(GROUP, {JOBS: 0}))
    queue.session = SessionClient(queue.client, "worker")
    queue.check_damage()
