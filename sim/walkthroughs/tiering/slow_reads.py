"""These walkthroughs change a topic while a search by time, a repair of the bucket, or the backup of a compacted log
waits for a read of the disk (`docs/operating/tiered-storage.md`)."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import product
from typing import Final

from odradek.core.effects import Append, DeleteObject, PutObject, Read
from odradek.core.features.tiering.layout import backup_objects
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import CACHE
from odradek.core.records.build import Record
from odradek.core.types import TopicPartition
from odradek.sim.checkers.backups import BackupChecker
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.client import share_reset
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections
from odradek.sim.walkthroughs.members import ShareMember
from odradek.sim.walkthroughs.sandbox import WAIT_MS, Sandbox
from odradek.sim.walkthroughs.storage.devices import Calls, ScriptedDisk
from odradek.sim.walkthroughs.tiering.bucket import TieredCluster, cache_files
from odradek.sim.walkthroughs.tiering.client import (
    BACKUP_INTERVAL,
    BATCH_BYTES,
    CACHE_SIZE,
    ENABLE,
    EVENTS,
    LITTLE_ON_DISK,
    MAX_TIMESTAMP,
    TIERED_TOPIC,
    TOPIC,
    TieredClient,
)
from odradek.sim.world.worker import SimulatedWorker

SETTINGS: Final = {**TIERED_TOPIC, "remote.log.delete.on.disable": "true"}
CACHE_FILES: Final = f"{CACHE}*"
BACKUPS_AT_ONCE: Final = 4
TRUST_MS: Final = 1100
"""After this time, a node reads and checks the bytes of a file again before it sends them."""

Change = Callable[[], object]
Table = dict[bytes | None, bytes]
"""The value of each key of a compacted log."""


class ClusterWithScriptedDisk(TieredCluster):
    """A cluster whose disks can delay or fail chosen calls."""

    def start(self) -> None:
        for host in self.hosts.values():
            if not isinstance(host.timed_disk, ScriptedDisk):
                host.timed_disk = ScriptedDisk(host)
                host.worker = SimulatedWorker(host.timed_disk)
        super().start()


class SlowDiskClient(TieredClient):
    """A client of a single node, whose reads of the disk it can delay."""

    def __init__(self, sandbox: Sandbox, of_broker: Settings, limits: dict[str, int]) -> None:
        super().__init__(sandbox, {}, of_broker, 1, limits, ClusterWithScriptedDisk)
        self.host = self.cluster.hosts["w1"]
        assert isinstance(self.host.timed_disk, ScriptedDisk)
        self.device = self.host.timed_disk

    @property
    def partition(self) -> TopicPartition:
        return TopicPartition(self.cluster.image.topics[TOPIC].topic_id, 0)

    @property
    def log(self) -> Log:
        return self.cluster.running["w1"].broker.replicas.by_partition[self.partition].log

    def replace_topic(self, settings: Settings) -> None:
        self.delete_topic(TOPIC)
        self.create_topic(TOPIC, 1, {**SETTINGS, **settings})
        self.records.clear()

    @contextmanager
    def delaying_a_read(self, pattern: str, ms: int) -> Iterator[None]:
        """After the block, wait until the node begins to read a file that matches `pattern`. That read takes `ms`."""
        self.device.history.clear()
        with self.device.delaying(Calls(Read, pattern), ms):
            yield
            has_begun = self.sandbox.run_until(lambda: self.device.calls(Read, pattern))
            self.sandbox.require(has_begun, f"the node does not read {pattern}")


def _check_search(client: SlowDiskClient, ages_ms: list[int], target: int, pattern: str, change: Change) -> None:
    """Write records of these ages, of which the first four leave the disk, and make a change during a search.
    `target` is `MAX_TIMESTAMP`, or the age to search for. The search is delayed at a file that matches `pattern`."""
    client.replace_topic({"local.retention.bytes": 4 * BATCH_BYTES})
    now_ms = client.sandbox.now_ms
    for age_ms in ages_ms:
        (record,) = client.new_records(1, 330)
        client.records += client.append(EVENTS, [record._replace(timestamp=now_ms - age_ms)])
    client.await_local_start(4)
    client.await_upload(6)
    request = messages.list_offsets([EVENTS], target if target == MAX_TIMESTAMP else now_ms - target)
    request.timeout_ms = WAIT_MS
    searcher = Connections(client.cluster, "searcher")
    with client.delaying_a_read(pattern, 2000):
        searcher.send(request, EVENTS)
    change()
    result = searcher.receive().topics[0].partitions[0]
    searcher.close()

    start = client.offset(EVENTS, messages.EARLIEST)
    oldest_ms = min(ages_ms[start:]) if target == MAX_TIMESTAMP else target
    promised = next(offset for offset in range(start, len(ages_ms)) if ages_ms[offset] <= oldest_ms)
    what = f"the error and the offset for {target} among the ages {ages_ms}, from offset {start} on"
    client.sandbox.expect(what, (result.error_code, result.offset), (0, promised))


def searches_follow_their_log(sandbox: Sandbox) -> None:
    """A search by time returns the right record of the remaining log, although records are deleted or leave the disk,
    or tiering ends, while it reads."""
    client = SlowDiskClient(sandbox, {}, {})
    delete_first = partial(client.delete_records, EVENTS, 1)
    free_disk = partial(client.configure, TOPIC, LITTLE_ON_DISK)
    switch_off = partial(client.configure, TOPIC, {ENABLE: "false"})
    newest_in_bucket = [1, 9, 9, 2, 9, 2, 9, 3]
    newest_on_disk = [8, 9, 9, 7, 9, 1, 9, 3]
    for pattern, change in product(("*.log", CACHE_FILES), (delete_first, switch_off)):
        _check_search(client, newest_in_bucket, MAX_TIMESTAMP, pattern, change)
    _check_search(client, newest_in_bucket, 5, CACHE_FILES, delete_first)
    for target in (MAX_TIMESTAMP, 5):
        _check_search(client, newest_on_disk, target, "*.log", free_disk)


def _check_repair(client: SlowDiskClient, change: Change) -> None:
    """Make a change that gives up an object while the broker reads its records to upload it again."""
    sandbox, bucket = client.sandbox, client.bucket
    client.replace_topic({})
    began_ms = sandbox.now_ms
    client.fill(3)
    client.await_upload(4)
    lost = bucket.sent("put", ".log", began_ms)[0].name
    del bucket.objects[lost]
    with client.delaying_a_read(client.log.segments[0].file, 500):
        client.configure(TOPIC, LITTLE_ON_DISK)
    change()
    sandbox.sleep(1000)
    sandbox.expect("the uploads of an object that was given up", len(bucket.sent("put", lost)), 1)
    client.check_healthy()


def _check_damaged_cache(client: SlowDiskClient) -> None:
    """A share group gets intact records, although a file of the cache is damaged."""
    sandbox = client.sandbox
    client.check_records()
    client.succeed(share_reset("workers", EVENTS, 1), GROUP_COORDINATOR)
    worker = ShareMember(client.cluster, "workers", "worker", EVENTS).join()
    client.host.disk.flip(min(cache_files(client.host)), BATCH_BYTES + 200, 1, sandbox.world.now)
    sandbox.sleep(TRUST_MS)
    delivered: list[int] = []

    def deliveries() -> list[int]:
        delivered.extend(worker.drain())
        return sorted(delivered)

    sandbox.eventually("the deliveries to a share group", deliveries, list(range(1, len(client.records))))
    sandbox.expect("the log lines about a damaged cache", len(client.cluster.logged("a cached copy")), 1)
    worker.leave()


def _check_eviction_during_a_read(client: SlowDiskClient) -> None:
    """A consumer gets its records, although another one displaces them from the cache while they are checked."""
    client.cluster.restart(settings={CACHE_SIZE: 2 * BATCH_BYTES})
    request = messages.fetch([(EVENTS, messages.FetchPosition(0))], messages.FetchLimits(10_000, 1, 1 << 20))
    consumer = Connections(client.cluster, "consumer")
    consumer.succeed(request, EVENTS, messages.BY_NAME)
    client.sandbox.sleep(TRUST_MS)
    with client.delaying_a_read(CACHE_FILES, 2000):
        consumer.send(request, EVENTS, messages.BY_NAME)
    client.read(EVENTS, 2)
    fetched = messages.fetched(consumer.receive().responses[0].partitions[0].records, 0)
    client.sandbox.expect("the displaced records", [record for record, _ in fetched], client.records[:2])


def _check_failing_cache(client: SlowDiskClient) -> None:
    """A write error in the cache stops the node, like one in any other file."""
    client.cluster.may_halt = True
    with client.device.failing(Calls(Append, CACHE_FILES), "EIO"):
        request = messages.fetch([(EVENTS, messages.FetchPosition(2))], messages.FetchLimits(0, 1, 1 << 20))
        client.bucket.hold("get", ".log")
        client.once(request, EVENTS, messages.BY_NAME)
        client.bucket.release()
        client.sandbox.eventually("the node has stopped", lambda: client.host.node is None)
    client.cluster.start()
    client.cluster.may_halt = False
    client.check_records()


def repairs_and_cache_survive_changes(sandbox: Sandbox) -> None:
    """The repair of an object ends when its records are given up, and frees its slot. Readers get their records
    although files of the cache are damaged or evicted."""
    client = SlowDiskClient(sandbox, {}, {"tier_chunk_bytes": 2 * BATCH_BYTES})
    _check_repair(client, partial(client.delete_records, EVENTS, 3))
    _check_repair(client, partial(client.configure, TOPIC, {ENABLE: "false"}))
    _check_repair(client, partial(client.replace_topic, LITTLE_ON_DISK))
    client.fill(3)
    client.await_local_start(4)
    _check_damaged_cache(client)
    _check_eviction_during_a_read(client)
    _check_failing_cache(client)


def _table_of(records: Iterable[Record]) -> Table:
    latest = {record.key: record.value for record in records}
    return {key: value for key, value in latest.items() if value is not None}


class BackedUpTable:
    """A compacted topic, whose backups in the bucket are collected in `backups` as they are completed."""

    def __init__(self, client: SlowDiskClient) -> None:
        self.client = client
        self.backups: list[Table] = []
        self._subject = ""
        """The name of the partition's folder in the cluster's backup."""
        client.bucket.on_change.append(self._object_changed)

    def _object_changed(self, effect: PutObject | DeleteObject) -> None:
        name = backup_objects.parse_name(effect.name)
        if isinstance(effect, PutObject) and name and (name.subject, name.kind) == (self._subject, backup_objects.COPY):
            objects = self.client.bucket.objects
            copy = backup_objects.decode_copy(objects[name.text])
            parts = [objects[name._replace(stamp=part.stamp, kind=backup_objects.PART).text] for part in copy.parts]
            self.backups.append(_table_of(record for record, _ in messages.fetched(b"".join(parts), copy.start)))

    def write(self, keys: str, *, deletes: bool = False) -> None:
        """Write a value or a tombstone for each letter of `keys`. Two values fill a segment."""
        sandbox = self.client.sandbox
        for key in keys:
            record = Record(0, sandbox.now_ms, key.encode(), None if deletes else sandbox.rng.randbytes(340))
            self.client.records += self.client.append(EVENTS, [record])

    def begin_backup(self, read_ms: int, segment: int = 3) -> str:
        """Fill a new topic, and wait until its backup reads the segment with this index, whose file is returned.
        The backup stores an object after every second segment."""
        client = self.client
        client.replace_topic({ENABLE: "false", "min.compaction.lag.ms": 10**8})
        self._subject = backup_objects.subject_of(client.partition)
        self.backups.clear()
        self.write("abcdefghijk")
        client.sandbox.sleep(TRUST_MS)
        file = client.log.segments[segment].file
        with client.delaying_a_read(file, read_ms):
            client.configure(TOPIC, {"cleanup.policy": "compact,delete"})
        return file

    def check_backups(self, start: int = 0) -> None:
        """The backups must catch up with the log, and each must have the values of one moment."""
        sandbox, records = self.client.sandbox, self.client.records
        moments = [_table_of(records[start:end]) for end in range(len(records) + 1)]
        sandbox.eventually("the backup is current", lambda: self.backups[-1:] == moments[-1:])
        for backup in self.backups:
            sandbox.require(backup in moments, f"the log never had the values of a backup with the keys {list(backup)}")


def _check_compaction_during_a_backup(table: BackedUpTable, tombstone_ms: int) -> None:
    """Compaction removes a value that the backup has already stored, and one that it has yet to read."""
    client = table.client
    table.begin_backup(5000, segment=2)
    table.write("a", deletes=True)
    table.write("ixyz")
    at_once = {"min.compaction.lag.ms": 0, "min.cleanable.dirty.ratio": 0, "delete.retention.ms": tombstone_ms}
    client.configure(TOPIC, at_once)
    client.sandbox.sleep(2000)
    table.write("xyz")
    table.check_backups()


def _check_abandoned_backups(table: BackedUpTable) -> None:
    client, sandbox = table.client, table.client.sandbox
    table.begin_backup(200)
    client.configure(TOPIC, {"cleanup.policy": "delete"})
    sandbox.sleep(800)
    sandbox.expect("the backups of a log that is no longer compacted", table.backups, [])
    client.host.disk.make_unreadable(table.begin_backup(200), 0, 200)
    sandbox.sleep(800)
    sandbox.require(client.log.quarantined, "a backup does not report the damage that it has found")
    sandbox.expect("the backups of a damaged log", table.backups, [])


def backups_show_one_moment(sandbox: Sandbox) -> None:
    """The backup of a compacted log has the values of one moment, whatever is compacted or deleted while it is made.
    A backup that cannot go on frees its slot, and reports a disk that it cannot read."""
    client = SlowDiskClient(sandbox, {BACKUP_INTERVAL: 1000}, {"tier_part_bytes": 4 * BATCH_BYTES})
    BackupChecker(client.bucket)
    table = BackedUpTable(client)
    table.begin_backup(500)  # The next call deletes this topic during its read.
    for _ in range(BACKUPS_AT_ONCE):
        _check_abandoned_backups(table)
    for tombstone_ms in (1, 10**8):
        _check_compaction_during_a_backup(table, tombstone_ms)
    table.begin_backup(500)
    client.delete_records(EVENTS, 9)
    table.check_backups(9)
