"""These walkthroughs let one kind of request to the bucket fail or hang, and check the work that does not depend on it
(`docs/operating/tiered-storage.md`)."""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.features.tiering.layout import backup_objects, names
from odradek.core.wire.offsets import OffsetForLeaderEpochRequest
from odradek.core.wire.tiers import AlterTiersRequest, TierProposal
from odradek.sim.clients.contents import filled
from odradek.sim.walkthroughs.connections import ControllerConnections
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.client import (
    BACKUP_INTERVAL,
    BATCH_BYTES,
    ENABLE,
    EVENTS,
    FOR_EVER_MS,
    LITTLE_ON_DISK,
    OF_TOPIC,
    TASKS_MS,
    TIERED_TOPIC,
    TOPIC,
    TieredClient,
)
from odradek.sim.walkthroughs.tiering.recovery import objects_of

SETTINGS: Final = {**TIERED_TOPIC, "remote.log.delete.on.disable": "true"}


def _reboot(client: TieredClient) -> None:
    """Reboot the only node, which empties its caches and begins a new leader epoch."""
    client.cluster.hosts["w1"].boots += 1
    client.cluster.crash()


def _leader_epoch(client: TieredClient) -> int:
    return client.cluster.image.topics[TOPIC].partitions[0].leader_epoch


def _check_epoch_end(client: TieredClient, epoch: int, end: int) -> None:
    request = filled(OffsetForLeaderEpochRequest, 3, replica_id=-1, topic=TOPIC, leader_epoch=epoch)
    result = client.once(request, EVENTS).topics[0].partitions[0]
    client.sandbox.expect(f"the error and the end of epoch {epoch}", (result.error_code, result.end_offset), (0, end))


def _check_unusable_manifests(client: TieredClient, short_manifest: str) -> None:
    """If the metadata names no manifest, or one that lacks an offset, consumers get an error and no wrong records."""
    cluster = client.cluster
    (intact,) = cluster.image.tiers.values()

    def name_manifest(name: str) -> None:
        ((partition, tier),) = cluster.image.tiers.items()
        size = len(client.bucket.objects[name])
        fields = tier._replace(number=tier.number + 1, manifest=name, manifest_size=size)._asdict()
        proposal = TierProposal(topic_id=partition.topic_id, leader_epoch=_leader_epoch(client), **fields)
        request = AlterTiersRequest(broker_id=1, broker_epoch=cluster.running["w1"].broker.epoch, tiers=(proposal,))
        ControllerConnections(cluster).succeed(request)

    foreign = intact.manifest + ".copy"
    client.bucket.objects[foreign] = client.bucket.objects[intact.manifest]
    for name in (foreign, short_manifest):
        name_manifest(name)
        client.sandbox.eventually(
            "the error of a fetch", lambda: client.fetch(EVENTS, 5).error_code, ErrorCode.KAFKA_STORAGE_ERROR
        )
    client.delete_topic(TOPIC)


def local_records_need_no_index(sandbox: Sandbox) -> None:
    """Searches by time and by leader epoch do not wait for the indexes in the bucket if the disk has their result. The
    janitor deletes nothing while it cannot read the manifest, and catches up afterwards."""
    limits = {"tier_scan_ms": FOR_EVER_MS, "tier_page_entries": 64}
    client = TieredClient(sandbox, {"local.retention.bytes": 6 * BATCH_BYTES}, None, 1, limits)
    bucket = client.bucket
    epochs = []
    for age_ms in (90_000, 60_000):
        epochs.append(_leader_epoch(client))
        client.fill(1, age_ms)
        _reboot(client)
    client.await_upload(2)
    (short_manifest,) = objects_of(client, TOPIC, names.MANIFEST)
    short_content = bucket.objects[short_manifest]
    client.fill(2)
    client.await_upload(6)
    client.await_local_start(2)
    client.check_no_leftovers()

    bucket.fail("get", names.INDEX)
    sandbox.expect("the offset of a local record's time", client.offset(EVENTS, client.records[2].timestamp), 2)
    _check_epoch_end(client, epochs[1], 4)
    bucket.fail("get", names.MANIFEST)
    _reboot(client)
    sandbox.sleep(TASKS_MS)
    kept = client.parts()
    client.delete_records(EVENTS, 2)
    _check_epoch_end(client, epochs[0], 2)
    sandbox.sleep(TASKS_MS)
    sandbox.expect("the objects with records while the manifest cannot be read", client.parts(), kept)
    bucket.heal()
    client.check_no_leftovers()

    client.configure(TOPIC, LITTLE_ON_DISK)
    client.await_local_start(6)
    sandbox.sleep(TASKS_MS)
    bucket.objects[short_manifest] = short_content
    bucket.hold("delete", "")
    _check_unusable_manifests(client, short_manifest)
    bucket.release()


def _create_filled(client: TieredClient, name: str, settings: dict[str, Any], timestamp: int | None = None) -> None:
    """Create a tiered topic with a closed segment of two records, which have this timestamp, and a third record."""
    client.create_topic(name, 1, {**SETTINGS, **settings})
    for _ in range(2):
        (record,) = client.new_records(1, 330)
        client.append((name, 0), [record if timestamp is None else record._replace(timestamp=timestamp)])
    client.produce((name, 0), 1, 330)


def _await_uploads(client: TieredClient, *topics: str) -> None:
    client.sandbox.eventually("the uploaded ends", lambda: {client.tier(name).end for name in topics}, {2})


def _check_queued_audits(client: TieredClient) -> None:
    """Topics go away while their audits wait behind a listing that hangs. The audits after them take place."""
    sandbox, bucket = client.sandbox, client.bucket
    bucket.hold("list", "")
    for name in ("first", "deleted", "switched", "last"):
        _create_filled(client, name, LITTLE_ON_DISK)
        _await_uploads(client, name)
    client.delete_topic("deleted")
    copied = client.cluster.metrics().value(f"{OF_TOPIC}copybytes_total", topic="deleted")
    sandbox.expect("the metric of a deleted topic", copied, None)
    sandbox.eventually("the local start", lambda: client.local_starts("last"), [2])
    del bucket.objects[objects_of(client, "last", ".log")[0]]
    del bucket.objects[objects_of(client, "last", names.INDEX)[0]]
    sandbox.sleep(600)
    client.configure("switched", {ENABLE: "false"})
    bucket.release()
    sandbox.eventually("the topics with losses", lambda: [loss.topic for loss in client.health("unreadable")], ["last"])
    client.delete_topic("last")
    sandbox.expect("the losses of a deleted topic", client.health("unreadable"), [])


def _check_extreme_retention(client: TieredClient) -> None:
    """Zero is a size like any other for `retention.bytes`, and a time like any other for a record."""
    _create_filled(client, "no-bytes", {"retention.ms": -1})
    _create_filled(client, "ancient", {"retention.ms": -1}, timestamp=0)
    _await_uploads(client, "no-bytes", "ancient")
    client.configure("no-bytes", {"retention.bytes": 0})
    client.configure("ancient", {"retention.ms": FOR_EVER_MS})
    client.sandbox.eventually(
        "the uploaded segments", lambda: [client.tier(name).segments for name in ("no-bytes", "ancient")], [0, 0]
    )


def reports_end_with_their_topics(sandbox: Sandbox) -> None:
    """The losses, the metrics, the queued audits and the failing uploads of a topic end with that topic."""
    client = TieredClient(sandbox, None, nodes=1)
    _check_queued_audits(client)
    client.bucket.fail("put")
    _create_filled(client, "refused", {})
    sandbox.eventually("the failing uploads are reported", lambda: bool(client.health("failing")))
    client.delete_topic("refused")
    sandbox.eventually("the failing requests when nothing is uploaded", lambda: client.health("failing"), [], 40_000)
    client.bucket.heal()
    _check_extreme_retention(client)


def restarted_broker_deletes_with_care(sandbox: Sandbox) -> None:
    """A broker deletes no records before it has searched the backup for a copy of the cluster. It keeps the
    backup of a topic that is compacted by default until it has stored a newer one."""
    of_broker = {BACKUP_INTERVAL: 1000, "log.cleanup.policy": "compact"}
    client = TieredClient(sandbox, {**LITTLE_ON_DISK, "cleanup.policy": "delete"}, of_broker, 1, {"tier_scan_ms": 5000})
    bucket = client.bucket
    client.create_topic("table")
    client.produce(("table", 0))
    client.fill(3)
    client.await_local_start(4)
    sandbox.eventually("the lists of the backup", lambda: len(objects_of(client, "table", backup_objects.COPY)), 1)
    backup = objects_of(client, "table")
    parts = client.parts()

    bucket.hold("put", ".log")
    bucket.fail("list", backup_objects.folder_of(client.cluster.image.incarnation))
    client.cluster.crash()
    client.delete_records(EVENTS, 2)
    sandbox.sleep(2 * TASKS_MS)
    sandbox.expect("the objects with records while the backup cannot be listed", client.parts(), parts)
    bucket.heal()
    client.check_no_leftovers()
    sandbox.sleep(TASKS_MS)
    sandbox.expect("the objects of the only backup", objects_of(client, "table"), backup)
    bucket.release()
    client.delete_topic(TOPIC)
