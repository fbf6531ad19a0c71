"""These walkthroughs check the promises about tiered storage (`docs/operating/tiered-storage.md`)."""

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.features.tiering.layout import backup_objects, names
from odradek.core.types import TopicPartition
from odradek.sim.checkers.backups import BackupChecker
from odradek.sim.clients import messages
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.client import OpenTransaction
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.client import (
    BACKUP_INTERVAL,
    EARLIEST_LOCAL,
    ENABLE,
    EVENTS,
    FOR_EVER_MS,
    LITTLE_ON_DISK,
    MAX_TIMESTAMP,
    SCAN_MS,
    TASKS_MS,
    TIERED_TOPIC,
    TOPIC,
    UPLOAD_INTERVAL,
    TieredClient,
)
from odradek.sim.world.bucket import DAMAGING, GONE, REFUSING, SimulatedBucket, damaged


def uploads_happen_on_time(sandbox: Sandbox) -> None:
    """A closed segment is uploaded at once, the active one after the interval, and an open transaction never."""
    interval_ms = 2 * TASKS_MS
    client = TieredClient(sandbox, {}, {UPLOAD_INTERVAL: interval_ms})
    client.fill(3)
    sandbox.sleep(TASKS_MS)
    sandbox.expect("the uploaded end before the upload interval", client.tier().end, 4)
    sandbox.sleep(interval_ms)
    tier = client.tier()
    size = sum(len(client.bucket.objects[name]) for name in client.parts().values())
    sandbox.expect("the uploaded end, segments and bytes", (tier.end, tier.segments, tier.size), (6, 3, size))

    transaction = OpenTransaction(client, EVENTS)
    client.fill(2)
    sandbox.sleep(interval_ms + TASKS_MS)
    sandbox.expect("the uploaded end during a transaction", client.tier().end, 6)
    transaction.end(commit=sandbox.happens())
    client.await_upload(client.offset(EVENTS))
    sandbox.expect("the first offsets on the disks without a local retention", client.local_starts(), [0])


def clients_notice_no_tiering(sandbox: Sandbox) -> None:
    """Reads, searches by time and retries of a producer give the same results when the records are in the bucket."""
    rng = sandbox.rng
    cache = {"remote.log.index.file.cache.total.size.bytes": rng.choice((2000, 1 << 30))}
    client = TieredClient(sandbox, {ENABLE: "false"}, cache)
    producer = {"producer_id": client.new_producer_id(), "producer_epoch": 0, "base_sequence": 0}
    first_batch = client.append(EVENTS, client.new_records(2), None, **producer)
    for _ in range(3):
        transaction = OpenTransaction(client, EVENTS)
        client.fill(rng.randint(1, 2), age_ms=rng.randint(-60_000, 60_000))
        transaction.end(commit=sandbox.happens(0.3))
    client.fill(2)
    times = [record.timestamp + rng.randint(0, 1) for record in rng.sample(client.records, 5)]
    starts = rng.sample(range(client.offset(EVENTS)), 2)

    def observe() -> list[object]:
        offsets = [client.offset(EVENTS, time) for time in (*times, MAX_TIMESTAMP, messages.EARLIEST)]
        committed = [record for start in (*starts, 0) for record in client.read(EVENTS, start, committed=True)]
        return [*offsets, *committed, *client.read(EVENTS)]

    before = observe()
    client.configure(TOPIC, {ENABLE: "true", **LITTLE_ON_DISK})
    sandbox.sleep(rng.randrange(2000))
    client.cluster.maybe_crash()
    sandbox.eventually("old records have left the disks", lambda: client.local_starts()[0] >= client.records[-2].offset)
    client.cluster.maybe_crash()
    sandbox.expect("the offsets and records that a consumer gets", observe(), before)
    sandbox.expect("the earliest local offset", [client.offset(EVENTS, EARLIEST_LOCAL)], client.local_starts())
    sandbox.expect("the result of a retry", client.append(EVENTS, first_batch, None, **producer), first_batch)


def retention_covers_both_tiers(sandbox: Sandbox) -> None:
    """Retention and DeleteRecords remove exactly what is due, and its objects leave the bucket."""
    client = TieredClient(sandbox, {"local.retention.bytes": 1000}, {BACKUP_INTERVAL: sandbox.rng.choice((0, 2000))})
    client.fill(2, age_ms=7_200_000)
    client.fill(6)
    client.await_upload(14)
    client.await_local_start(12)
    sandbox.sleep(2 * TASKS_MS)  # What expires before a broker's first backups waits for its full scan.
    segment_bytes = client.tier().size // 7

    def check_start(start: int) -> None:
        sandbox.eventually("the offsets of the topic", lambda: client.span(EVENTS), (start, 16))
        remaining = list(range(start - start % 2, 14, 2))
        sandbox.eventually("the segments in the bucket", lambda: list(client.parts()), remaining)
        sandbox.eventually("REMOTE-BYTES", lambda: client.tier().size, len(remaining) * segment_bytes)
        client.check_records(start)
        error = client.fetch(EVENTS, start - 1).error_code
        sandbox.expect("the error for a deleted record", error, ErrorCode.OFFSET_OUT_OF_RANGE)

    client.configure(TOPIC, {"retention.ms": 3_600_000})
    check_start(4)
    extra_bytes = sandbox.rng.randint(0, 1)
    client.configure(TOPIC, {"retention.bytes": 4 * segment_bytes + extra_bytes})
    check_start(6 if extra_bytes else 8)
    start = sandbox.rng.randint(9, 13)
    client.delete_records(EVENTS, start)
    check_start(start)
    client.delete_topic(TOPIC)
    client.await_empty_bucket()


def local_retention_counts_age(sandbox: Sandbox) -> None:
    """Records leave the disks after `local.retention.ms` and not before, also if their timestamps lie in the future."""
    retention_ms = 2 * TASKS_MS
    client = TieredClient(sandbox, {"local.retention.ms": retention_ms})
    client.fill(1, age_ms=sandbox.rng.choice((0, -3_000_000, -3_000_000)))
    client.fill(2)
    sandbox.sleep(retention_ms - 1000)
    sandbox.expect("the first offsets on the disks before the local retention", client.local_starts(), [0])
    client.await_local_start(6)
    client.cluster.maybe_crash()
    client.check_records()
    _age_active_segments(client, retention_ms)


def _age_active_segments(client: TieredClient, retention_ms: int) -> None:
    """An active segment with a timestamp in the future is neither uploaded nor deleted before the local retention.
    Later it is, although no further record closes it. Without a local retention by time, it stays."""
    sandbox = client.sandbox
    retentions_ms = {"expiring": retention_ms, "unlimited": -1}
    for name, ms in retentions_ms.items():
        client.create_topic(name, 1, {**TIERED_TOPIC, "retention.ms": -1, "local.retention.ms": ms})
    (record,) = client.new_records(1)
    future = [record._replace(timestamp=record.timestamp + 3_000_000)]
    for name in retentions_ms:
        client.append((name, 0), future)

    def offsets() -> list[tuple[int, list[int]]]:
        return [(client.tier(name).end, client.local_starts(name)) for name in retentions_ms]

    what = "the uploaded ends and local starts of active segments from the future"
    sandbox.sleep(retention_ms - 1000)
    sandbox.expect(f"{what}, before the local retention", offsets(), [(0, [0]), (0, [0])])
    sandbox.eventually(what, offsets, [(1, [1]), (0, [0])])
    sandbox.expect("the record from the future", client.read(("expiring", 0)), future)


def tiering_switches_safely(sandbox: Sandbox) -> None:
    """Paused uploads leave all records readable, and tiering is switched off only with the consent to delete."""
    client = TieredClient(sandbox, LITTLE_ON_DISK)
    client.refused(ErrorCode.INVALID_CONFIG, topic_creation("table", 1, {ENABLE: "true", "cleanup.policy": "compact"}))
    for change in ({"cleanup.policy": "compact"}, {ENABLE: "false"}, {ENABLE: None}, {"retention.bytes": "0"}):
        client.refused(ErrorCode.INVALID_CONFIG, alteration(TOPIC_RESOURCE, TOPIC, change))
    client.fill(3)
    client.await_local_start(4)
    client.configure(TOPIC, {"remote.log.copy.disable": "true", "local.retention.bytes": -2})
    client.fill(2)
    sandbox.sleep(TASKS_MS)
    sandbox.expect("the uploaded end while uploads are paused", client.tier().end, 4)
    client.check_records()

    client.configure(TOPIC, {ENABLE: "false", "remote.log.delete.on.disable": "true"})
    client.await_empty_bucket()
    client.cluster.maybe_crash()
    client.check_records(4)
    client.configure(TOPIC, {ENABLE: "true", "remote.log.copy.disable": "false", **LITTLE_ON_DISK})
    client.await_local_start(8)
    client.check_records(4)


def bucket_outage_loses_nothing(sandbox: Sandbox) -> None:
    """While the bucket fails, records stay on the disks and the failure is reported. Then the uploads go on."""
    client = TieredClient(sandbox, LITTLE_ON_DISK, nodes=1)
    client.fill(3)
    client.await_local_start(4)
    client.cluster.crash()  # This empties the caches.
    fault = sandbox.rng.choice((GONE, REFUSING))
    client.bucket.begin_fault(fault, FOR_EVER_MS)
    began_ms = sandbox.now_ms
    client.fill(2)
    is_served = client.fetch(EVENTS, 4).records and sandbox.now_ms - began_ms < 200
    sandbox.require(is_served, "requests for local records wait for the bucket")
    remote = client.fetch(EVENTS, 0)
    sandbox.expect(
        "the response for a record in the bucket", (remote.error_code, bytes(remote.records or b"")), (0, b"")
    )
    sandbox.sleep(5000)
    sandbox.expect(f"whether {fault} is reported after 5 s", bool(client.health("failing")), fault == REFUSING)
    sandbox.eventually("the failure is reported", lambda: bool(client.health("failing")))
    failures, recoveries = (len(client.cluster.logged(f"the bucket {verb}")) for verb in ("fails", "works"))
    sandbox.expect("the log lines about the failure", failures, recoveries + 1)
    sandbox.require(client.health("pending") > 0, "no bytes are reported to wait for their upload")
    if sandbox.happens(0.2):
        for second, is_behind in ((295, False), (305, True)):
            sandbox.sleep(began_ms + 1000 * second - sandbox.now_ms)
            sandbox.expect(f"`bucket-behind` after {second} s", client.health("behind_ms") is not None, is_behind)
    sandbox.expect("the uploaded end, and the first local offset", (client.tier().end, client.local_starts()), (4, [4]))

    client.bucket.heal()
    client.bucket.begin_fault(DAMAGING, 2000)
    client.await_local_start(8)
    client.check_records()
    sandbox.eventually(
        "the reported problems", lambda: (client.health("failing"), client.health("behind_ms")), ([], None), 70_000
    )


def lost_objects_are_reported(sandbox: Sandbox) -> None:
    """A lost or changed object gives an error and a report, until it is put back or its records are deleted."""
    client = TieredClient(sandbox, LITTLE_ON_DISK, nodes=1)
    client.fill(4)
    client.await_local_start(6)
    objects = client.bucket.objects
    first = sandbox.rng.choice((0, 2, 4))
    name = client.parts()[first]
    original = objects.pop(name)
    loss = sandbox.rng.choice(("missing", "truncated", "changed"))
    if loss != "missing":
        objects[name] = original[:-1] if loss == "truncated" else damaged(original)
    client.cluster.crash()

    def reported() -> list[tuple[str, int, str]]:
        return [(lost.topic, lost.end, lost.name) for lost in client.health("unreadable")]

    if loss != "changed":
        sandbox.eventually(f"the report of a {loss} object before any read", reported, [(TOPIC, first + 2, name)])
    error = ErrorCode.KAFKA_STORAGE_ERROR
    sandbox.eventually(f"the error for a {loss} object", lambda: client.fetch(EVENTS, first + 1).error_code, error)
    sandbox.eventually(f"the report of a {loss} object", reported, [(TOPIC, first + 2, name)])
    sandbox.expect("the records after the lost ones", client.read(EVENTS, first + 2), client.records[first + 2 :])
    start = sandbox.rng.choice((0, first + 2))
    if start:
        client.delete_records(EVENTS, start)
    else:
        objects[name] = original
    sandbox.eventually("the report after the remedy", reported, [])
    sandbox.sleep(1000)  # A failed download is repeated only after a pause.
    client.check_records(start)


def unconfirmed_records_stay(sandbox: Sandbox) -> None:
    """A replica keeps records that it cannot read from the bucket, and uploads a lost object of records again."""
    client = TieredClient(sandbox, {})
    client.fill(3)
    client.await_upload(4)
    objects = client.bucket.objects
    loses_index = sandbox.happens()
    name = client.parts()[2].replace(names.part_kind(0), names.INDEX) if loses_index else client.parts()[2]
    original = objects.pop(name)
    client.cluster.crash(client.cluster.leader(EVENTS))
    client.configure(TOPIC, LITTLE_ON_DISK)
    if loses_index:
        sandbox.eventually(
            "the unconfirmed ranges", lambda: [lost.is_local for lost in client.health("unreadable")], [True]
        )
        sandbox.sleep(TASKS_MS)
        sandbox.require(max(client.local_starts()) <= 2, "a replica has deleted records whose index the bucket lacks")
        objects[name] = original
    client.await_local_start(4)
    sandbox.require(objects.get(name) == original, f"the records of the lost object {name} have left the disks")
    client.check_records()


def damaged_upload_is_replaced(sandbox: Sandbox) -> None:
    """Records whose upload was acknowledged, but stored with a wrong bit, leave the disks only after a new upload."""
    client = TieredClient(sandbox, {})
    client.fill(3)
    client.await_upload(4)
    objects = client.bucket.objects
    name = client.parts()[2]
    original = objects[name]
    objects[name] = damaged(original)
    client.cluster.maybe_crash()
    client.configure(TOPIC, LITTLE_ON_DISK)
    client.await_local_start(4)
    sandbox.require(objects[name] == original, f"the records of the damaged object {name} have left the disks")
    client.check_records()


def new_replica_copies_local_part(sandbox: Sandbox) -> None:
    """A replica that has missed uploaded records continues after them, and serves all records as the leader."""
    client = TieredClient(sandbox, LITTLE_ON_DISK, nodes=3)
    cluster = client.cluster
    client.fill(1)
    preferred = cluster.leader(EVENTS)
    cluster.hosts[preferred].kill()
    cluster.settle()
    producer = {"producer_id": client.new_producer_id(), "producer_epoch": 0, "base_sequence": 0}
    batch = client.new_records(2, 330)
    client.records += client.append(EVENTS, batch, None, **producer)
    client.fill(2)
    client.await_local_start(6)
    cluster.start()
    sandbox.expect("the first offsets on the disks when the replica is in sync", client.local_starts(), [6])
    cluster.crash(cluster.leader(EVENTS))
    client.check_records()
    sandbox.expect("the result of a retry", client.append(EVENTS, batch, None, **producer), client.records[2:4])


def _newest_backup_object(bucket: SimulatedBucket, subject: str, kind: str) -> backup_objects.BackupObjectName | None:
    parsed = filter(None, map(backup_objects.parse_name, bucket.objects))
    return max((name for name in parsed if (name.subject, name.kind) == (subject, kind)), default=None)


def description_is_current(sandbox: Sandbox) -> None:
    """The bucket soon has the metadata, the ends of the partitions, and the records of compacted logs."""
    interval_ms = 2000
    client = TieredClient(sandbox, {}, {BACKUP_INTERVAL: interval_ms})
    cluster, objects = client.cluster, client.bucket.objects
    BackupChecker(client.bucket)
    client.create_topic("table", 1, {"cleanup.policy": "compact"})

    def newest(subject: str, kind: str) -> backup_objects.BackupObjectName:
        return _newest_backup_object(client.bucket, subject, kind) or sandbox.fail(f"{subject} has no object .{kind}")

    for number in range(2):
        client.create_topic(f"topic{number}")
        client.fill(2)
        client.produce(("table", 0), 3)
        client.commit("billing", EVENTS, number)
        cluster.maybe_crash()
        client.await_upload(len(client.records) - 2)
        sandbox.sleep(interval_ms + TASKS_MS)

        image = backup_objects.decode_cluster(
            objects[newest(backup_objects.CLUSTER, backup_objects.CLUSTER).text]
        ).image
        sandbox.expect("the described topics", sorted(image.topics), sorted(client.topics()))
        sandbox.expect("the described uploads", image.tiers, cluster.image.tiers)
        keys = {name: TopicPartition(topic.topic_id, 0) for name, topic in image.topics.items()}
        leader = backup_objects.subject_of_node(cluster.image.topics[TOPIC].partitions[0].leader)
        spans = backup_objects.decode_ends(objects[newest(leader, backup_objects.ENDS).text]).spans
        sandbox.expect("the described offsets", spans.get(keys[TOPIC]), client.span(EVENTS))
        for name in ("table", GROUP_COORDINATOR[0]):
            copy = newest(backup_objects.subject_of(keys[name]), backup_objects.COPY)
            parts = backup_objects.decode_copy(objects[copy.text]).parts
            data = b"".join(objects[copy._replace(stamp=part.stamp, kind=backup_objects.PART).text] for part in parts)
            copied = [record for record, _ in messages.fetched(data, 0)]
            sandbox.expect(f"the copied records of {name}", copied, client.read((name, 0)))
    kept = [name for name in objects if name.endswith(f".{backup_objects.ENDS}")]
    sandbox.require(len(kept) <= 3 * cluster.size, f"old backups stay in the bucket: {len(kept)} lists of offsets")


def disputed_bucket_is_kept(sandbox: Sandbox) -> None:
    """A broker that finds a backup by a copy of itself deletes nothing, until the operator has removed it."""
    client = TieredClient(sandbox, LITTLE_ON_DISK, {BACKUP_INTERVAL: 1000}, nodes=1)
    objects = client.bucket.objects
    client.fill(3)
    client.await_local_start(4)
    sandbox.sleep(TASKS_MS)
    own = _newest_backup_object(client.bucket, "node-1", backup_objects.ENDS) or sandbox.fail("the node has no backup")
    later = backup_objects.WriterStamp(own.stamp.applied + 10, own.stamp.applied + 5, 1)
    objects[own._replace(stamp=later).text] = objects[own.text]
    sandbox.eventually("the bucket is marked as disputed", lambda: backup_objects.mark_of(own.incarnation) in objects)
    client.cluster.maybe_crash()
    before = set(objects)
    client.delete_records(EVENTS, 2)
    client.fill(1)
    client.await_upload(6)
    sandbox.sleep(2 * TASKS_MS)
    sandbox.expect("the objects that were deleted from a disputed bucket", sorted(before - objects.keys()), [])
    sandbox.expect("the report of the dispute", client.health("disputed"), promised=True)
    client.check_records(2)

    for name in [name for name in objects if name.startswith(backup_objects.folder_of(own.incarnation))]:
        del objects[name]
    client.cluster.crash()
    sandbox.sleep(2 * TASKS_MS)
    client.delete_topic(TOPIC)
    client.await_empty_bucket()


def clusters_share_a_bucket(sandbox: Sandbox) -> None:
    """The full scan of a cluster removes its own unused objects, and neither used ones nor those of another cluster."""
    client = TieredClient(sandbox, LITTLE_ON_DISK, nodes=1)
    objects = client.bucket.objects
    client.fill(5)
    client.await_local_start(8)
    used = names.parse_name(client.parts()[2])
    assert used is not None
    leftover = used._replace(salt=used.salt ^ 1).text
    foreign = "f" * 32 + leftover[32:]
    in_progress = used._replace(offset=8, number=used.number + 100).text
    objects |= dict.fromkeys((leftover, foreign, in_progress), b"records")
    sandbox.eventually("the object of a failed upload exists", lambda: leftover in objects, promised=False, ms=SCAN_MS)
    sandbox.sleep(TASKS_MS)
    sandbox.expect("the objects that the scan wrongly deleted", sorted({foreign, in_progress} - objects.keys()), [])
    client.cluster.crash()
    client.check_records()


def transfers_keep_their_bounds(sandbox: Sandbox) -> None:
    """Uploads keep to their rate, and reading from the bucket takes no more of the disk than the cache may."""
    rate, cache_bytes = 1000, 2000
    bounds = {"remote.log.manager.copy.max.bytes.per.second": rate}
    bounds["remote.log.index.file.cache.total.size.bytes"] = cache_bytes
    client = TieredClient(sandbox, LITTLE_ON_DISK, bounds, nodes=1)
    began_ms = sandbox.now_ms
    client.fill(13)
    client.await_upload(24)
    seconds = (sandbox.now_ms - began_ms) / 1000
    size = client.tier().size
    sandbox.require(size <= rate * (seconds + 3), f"{size} bytes were uploaded in {seconds} s, at a limit of {rate}")
    client.await_local_start(24)
    sandbox.sleep(TASKS_MS)
    disk = client.cluster.hosts["w1"].disk
    used_before = disk.used
    client.check_records()
    sandbox.eventually("the cache is within its size", lambda: disk.used - used_before <= cache_bytes)
