"""These walkthroughs check problems of the bucket that last long, affect many objects, or meet a replica that is being
moved (`docs/operating/tiered-storage.md`)."""

from functools import partial
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.events import DENIED
from odradek.core.features.tiering.layout import backup_objects, names
from odradek.core.wire import placement
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.bucket import LOST_LINE
from odradek.sim.walkthroughs.tiering.client import (
    BACKUP_INTERVAL,
    BATCH_BYTES,
    ENABLE,
    EVENTS,
    LITTLE_ON_DISK,
    TASK_INTERVAL,
    TASKS_MS,
    TIERED_TOPIC,
    TOPIC,
    UPLOAD_INTERVAL,
    TieredClient,
)
from odradek.sim.walkthroughs.tiering.recovery import ClusterWithController, objects_of

MINUTE_MS: Final = 60_000
SLOW_TASKS: Final = {
    TASK_INTERVAL: 10_000,
    BACKUP_INTERVAL: 30_000,
    "broker.heartbeat.interval.ms": 20_000,
    "broker.session.timeout.ms": MINUTE_MS,
    "log.retention.check.interval.ms": MINUTE_MS,
    "log.cleaner.backoff.ms": MINUTE_MS,
}
SETTINGS: Final = {**TIERED_TOPIC, **LITTLE_ON_DISK, "remote.log.delete.on.disable": "true"}


def lasting_problems_are_logged_again(sandbox: Sandbox) -> None:
    """The log lines about a failing bucket, late uploads and a copy of the cluster are repeated every 5 minutes."""
    client = TieredClient(sandbox, {}, SLOW_TASKS, 1)
    bucket = client.bucket
    client.fill(2)
    client.await_upload(2)
    bucket.fail("put", why=DENIED)
    bucket.objects[backup_objects.mark_of(client.cluster.image.incarnation)] = b"disputed"
    client.fill(1)
    lines = ("the bucket fails", "a copy of this cluster", "uploads to the bucket are behind")
    for minutes, counts in ((4, [1, 1, 0]), (3, [2, 2, 1]), (5, [3, 3, 2])):
        sandbox.sleep(minutes * MINUTE_MS)
        sandbox.expect(f"the counts of the lines {lines}", [len(client.cluster.logged(line)) for line in lines], counts)
    bucket.heal()
    client.await_upload(4)


def _check_dispute_stops_the_janitor(client: TieredClient) -> None:
    """A janitor that is already at work stops when the bucket is disputed. The mark of the dispute counts although
    further pages of the listing follow it."""
    sandbox, bucket = client.sandbox, client.bucket
    incarnation = client.cluster.image.incarnation
    bucket.hold("list", client.parts()[0].rpartition("/")[0])
    kept = objects_of(client, TOPIC, ".log")
    client.delete_records(EVENTS, 20)
    sandbox.sleep(2 * TASKS_MS)
    foreign = [f"{backup_objects.folder_of(incarnation)}/m{number}" for number in range(500)]
    foreign.append(backup_objects.mark_of(incarnation))
    bucket.objects |= dict.fromkeys(foreign, b"foreign")
    sandbox.eventually("the dispute is reported", lambda: client.health("disputed"))
    bucket.release()
    sandbox.sleep(TASKS_MS)
    sandbox.expect("the records in a disputed bucket", objects_of(client, TOPIC, ".log"), kept)
    for name in foreign:
        del bucket.objects[name]
    sandbox.sleep(TASKS_MS)
    client.check_no_leftovers()


def _check_late_misses(client: TieredClient) -> None:
    """A download that finds its object gone reports no loss if the tier or the topic has ended meanwhile."""
    sandbox, bucket = client.sandbox, client.bucket
    reported = len(client.cluster.logged(LOST_LINE))
    for name in ("off", "off-and-on", "deleted"):
        client.create_topic(name, 1, SETTINGS)
        for _ in range(4):
            client.produce((name, 0), 1, 330)
        sandbox.eventually("the local start", partial(client.local_starts, name), [2])
        (part,) = objects_of(client, name, ".log")
        bucket.hold("get", part)
        for _ in range(2):  # The first fetch may get no further than the index.
            client.fetch((name, 0), 0)
        if name == "deleted":
            client.delete_topic(name)
        else:
            client.configure(name, {ENABLE: "false"})
            client.configure(name, {ENABLE: str(name == "off-and-on").lower()})
        del bucket.objects[part]
        bucket.release()
    sandbox.sleep(1000)
    sandbox.expect("the log lines about losses", len(client.cluster.logged(LOST_LINE)), reported)


def large_losses_are_followed_to_their_end(sandbox: Sandbox) -> None:
    """A broker reads back more chunks than one recheck does, and notices when all of them have returned. It
    deletes none of them during a dispute."""
    count = 80
    of_topic = {"segment.bytes": 20 * BATCH_BYTES}
    client = TieredClient(sandbox, of_topic, {BACKUP_INTERVAL: 1000}, 1, {"tier_chunk_bytes": BATCH_BYTES})
    objects = client.bucket.objects
    client.fill(count // 2 + 1)
    client.await_upload(count)
    client.configure(TOPIC, LITTLE_ON_DISK)
    client.await_local_start(count)
    lost = {name: objects.pop(name) for name in client.parts().values()}
    sandbox.eventually(
        "the error of a fetch", lambda: client.fetch(EVENTS, 0).error_code, ErrorCode.KAFKA_STORAGE_ERROR
    )

    def lost_offsets() -> int:
        return sum(loss.end - loss.first for loss in client.health("unreadable"))

    sandbox.eventually("the lost offsets", lost_offsets, count)
    objects |= lost
    sandbox.eventually("the lost offsets when the objects are back", lost_offsets, 0)
    _check_dispute_stops_the_janitor(client)
    _check_late_misses(client)
    client.check_healthy()


def new_replicas_wait_for_producers(sandbox: Sandbox) -> None:
    """A new replica recognizes the retries of uploaded batches, although their producers could not be downloaded while
    it was a follower. It stops waiting for them when its tier, its topic or its assignment ends."""
    client = TieredClient(sandbox, None, {"default.replication.factor": 1}, 3, None, ClusterWithController)
    cluster, bucket = client.cluster, client.bucket
    topics = ["returned", "switched", "deleted", "moved-back", "moved-twice"]
    producer: dict[str, Any] = {"producer_id": client.new_producer_id(), "producer_epoch": 0, "base_sequence": 0}
    batch = client.new_records(2, 330)
    for name in topics:
        client.create_topic(name, 1, SETTINGS)
        client.move((name, 0), 2)
        client.append((name, 0), batch, None, **producer)
        client.produce((name, 0), 1, 330)
    sandbox.eventually("the local starts", lambda: list(map(client.local_starts, topics)), [[2]] * len(topics))
    lost = {name: bucket.objects.pop(name) for name in objects_of(client, "returned", names.PRODUCERS)}
    bucket.hold("get", names.PRODUCERS)
    for name in topics:
        client.move((name, 0), 2, 3)
    sandbox.eventually("the downloads of producers", lambda: len(bucket.held), len(topics))

    client.configure("switched", {ENABLE: "false"})
    client.delete_topic("deleted")
    for name in ("moved-back", "moved-twice"):
        client.move((name, 0), 2)
    client.move(("moved-twice", 0), 2, 3)
    bucket.release()
    sandbox.sleep(1000)
    bucket.objects |= lost
    sandbox.sleep(TASKS_MS)
    for name in ("returned", "moved-twice"):
        client.move((name, 0), 3)
        sandbox.expect(f"the result of a retry in {name}", client.append((name, 0), batch, None, **producer), batch)
    client.move(("switched", 0), 3)
    client.append(("switched", 0), batch, None, **producer | {"base_sequence": 2})
    sandbox.expect("the log lines about lost producers", cluster.logged("uploaded producers are lost"), [])


def moves_end_on_a_slow_line(sandbox: Sandbox) -> None:
    """A reassignment of many partitions ends although some wait over 10 minutes for their reading. The new broker
    downloads each record once, and reports the long wait."""
    partitions, batches = 12, 66
    settings = SLOW_TASKS | {"default.replication.factor": 1, "min.insync.replicas": 1, UPLOAD_INTERVAL: 5000}
    settings |= {BACKUP_INTERVAL: 0, "replica.fetch.wait.max.ms": 10_000}
    client = TieredClient(sandbox, None, settings, 2, {"tier_chunk_bytes": BATCH_BYTES})
    cluster, bucket = client.cluster, client.bucket

    def reassign(broker: int) -> None:
        moves = tuple(
            placement.ReassignablePartition(partition_index=at, replicas=(broker,)) for at in range(partitions)
        )
        topics = (placement.ReassignableTopic(name=TOPIC, partitions=moves),)
        client.succeed(placement.AlterPartitionReassignmentsRequest(topics=topics))

    def replicas() -> set[tuple[int, ...]]:
        return {state.replicas for state in cluster.image.topics[TOPIC].partitions}

    client.create_topic(TOPIC, partitions)
    reassign(1)
    sandbox.eventually("the first replicas", replicas, {(1,)})
    client.configure(TOPIC, {ENABLE: "true"})
    for index in list(range(partitions)) * batches:
        client.produce((TOPIC, index), 1, 330)
    tiers = cluster.image.tiers
    sandbox.eventually("the uploads", lambda: [tier.end for tier in tiers.values()], [batches] * partitions, MINUTE_MS)

    bucket.bytes_per_second = 350
    reassign(2)
    sandbox.eventually("the replicas after the move", replicas, {(2,)}, 20 * MINUTE_MS)
    downloads = [request for request in bucket.sent("get", ".log") if request.node == "w2"]
    sandbox.expect("the chunks that the new broker has read", len(downloads), partitions * batches)
    sandbox.require(cluster.logged("records stay on a disk until"), "the long wait is not logged")
    bucket.bytes_per_second = 0
    old_logs = cluster.running["w1"].broker.store.logs
    sandbox.eventually("the old logs", lambda: [log for log in old_logs.values() if log.tier], [], 5 * MINUTE_MS)
