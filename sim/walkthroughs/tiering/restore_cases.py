"""This walkthrough reads a bucket with leftovers and malformed objects as `odradek restore --from-bucket` does, and
checks that tiered storage gives away no secret (`docs/operating/tiered-storage.md`)."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.features.tiering.layout import backup_objects, formats, names
from odradek.core.offline.restore.damage import DamageReport
from odradek.core.offline.restore.lost_logs import LostLog, LostLogs, newest_backup
from odradek.core.offline.restore.remains import Remains
from odradek.core.records.batch import parse
from odradek.core.records.build import Record
from odradek.core.security.acl import Operation, Permission, ResourceType
from odradek.core.wire.acls import AclCreation, CreateAclsRequest
from odradek.core.wire.tiers import DescribeTiersRequest
from odradek.sim.clients import messages
from odradek.sim.operating.bucket_copy import BucketCopy
from odradek.sim.walkthroughs.client import OpenTransaction
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.client import (
    BACKUP_INTERVAL,
    BATCH_BYTES,
    ENABLE,
    EVENTS,
    LITTLE_ON_DISK,
    TASKS_MS,
    TIERED_TOPIC,
    TOPIC,
    TieredClient,
)
from odradek.sim.walkthroughs.tiering.history import split, transactions_in
from odradek.sim.walkthroughs.tiering.recovery import objects_of
from odradek.sim.world import Violation
from odradek.sim.world.bucket import damaged

TABLE: Final = "table"
SECRET: Final = "a password of the cluster"
MAGIC_BYTES: Final = 4
CRC_BYTES: Final = 4
AUTHORIZER: Final = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}

Changes = Mapping[str, bytes | None]
"""The new content of some objects; None for one that is removed."""


class Restored(NamedTuple):
    """The result of the restore of one partition."""

    log: LostLog
    data: bytes
    damage: DamageReport

    @property
    def records(self) -> list[Record]:
        return [record for record, _ in messages.fetched(self.data, self.log.start)]


def _restore(client: TieredClient, topic: str, changes: Changes) -> Restored:
    image = client.cluster.image
    objects = {name: data for name, data in {**client.bucket.objects, **changes}.items() if data is not None}
    remains = Remains(BucketCopy(objects), image.incarnation)
    logs = LostLogs(remains, *newest_backup(remains) or client.sandbox.fail("the bucket has no backup"))
    log = logs.log(logs.image.topics_by_id[image.topics[topic].topic_id], 0, topic, ())
    log.check_sizes()
    return Restored(log, b"".join(log.batches(log.start)), remains.damage)


def _stored(client: TieredClient, suffix: str) -> dict[str, bytes]:
    return {name: data for name, data in sorted(client.bucket.objects.items()) if name.endswith(suffix)}


def _malformed(data: bytes) -> list[bytes]:
    """Return shorter forms of an object that have a right checksum."""
    return [formats.with_crc(data[:size]) for size in (MAGIC_BYTES + 1, len(data) - CRC_BYTES - 1)]


def _check_generations(client: TieredClient, earlier_objects: dict[str, bytes]) -> None:
    """Without the newest metadata, the restore takes the uploads since tiering was last switched on."""
    broken = {name: damaged(data) for name, data in _stored(client, backup_objects.CLUSTER).items()}
    foreign = {names.logs_of(client.cluster.image.incarnation) + "notes.txt": b"foreign"}
    earlier_uploads = {name: data for name, data in earlier_objects.items() if names.parse_name(name)}
    for leftovers in (earlier_uploads, earlier_objects):
        restored = _restore(client, TOPIC, leftovers | broken | foreign)
        client.sandbox.expect("the records beside an ended tier", restored.records, client.records[4:8])

    # The intact metadata is newer than any manifest that is left.
    newest = backup_objects.parse_name(max(broken))
    assert newest is not None
    newer = newest._replace(stamp=newest.stamp._replace(applied=newest.stamp.applied + 1))
    manifest = objects_of(client, TOPIC, names.MANIFEST)[-1]
    restored = _restore(client, TOPIC, {**earlier_uploads, newer.text: b"damaged", manifest: None})
    client.sandbox.expect("the records beside an older manifest", restored.records, client.records[4:8])


def _check_malformed_uploads(client: TieredClient) -> None:
    """A manifest or an index that cannot be decoded is reported, and costs no record."""
    for kind in (names.MANIFEST, names.INDEX):
        name = objects_of(client, TOPIC, kind)[-1]
        contents = [b"", b"O", *_malformed(client.bucket.objects[name])]
        for data in (*contents, formats.encode_index(formats.SegmentIndex((), (), (), 0))):
            restored = _restore(client, TOPIC, {name: data})
            actual = (list(restored.damage.bad_objects), restored.records)
            client.sandbox.expect(f"the restore past the {kind} {data!r}", actual, ([name], client.records[4:8]))
    restored = _restore(client, TOPIC, dict.fromkeys(objects_of(client, TOPIC)))
    client.sandbox.expect("the losses of an empty folder", restored.damage.lost_ranges(), [(TOPIC, 0, 4, 7)])


def _check_malformed_lists(client: TieredClient, records: list[Record]) -> None:
    """A list of parts with a right checksum and a wrong form stops the restore. An empty one is only damaged."""
    sandbox = client.sandbox
    (name,) = objects_of(client, TABLE, backup_objects.COPY)
    for data in _malformed(client.bucket.objects[name]):
        try:
            _restore(client, TABLE, {name: data})
        except Violation as stop:
            sandbox.require("use the release of the lost cluster" in str(stop), f"the error is {stop}")
        else:
            sandbox.fail(f"the restore accepts the list {data!r}")
    sandbox.expect("the records past an empty list", _restore(client, TABLE, {name: b""}).records, records)
    first, second, *_ = objects_of(client, TABLE, ".log")
    restored = _restore(client, TABLE, {second: client.bucket.objects[first]})
    sandbox.expect("the bad objects if a part has the bytes of another", list(restored.damage.bad_objects), [second])


def _upload_open_transaction(client: TieredClient, topic: str, marker: int) -> None:
    """Create a topic whose uploads end at offset 2, within a transaction that is aborted at the offset `marker`."""
    client.create_topic(topic, 1, TIERED_TOPIC)
    transaction = OpenTransaction(client, (topic, 0), 1)
    client.produce((topic, 0), 1, 820)
    for _ in range(2, marker):
        client.produce((topic, 0))
    transaction.end(commit=False)
    client.sandbox.eventually("the uploaded end", lambda: client.tier(topic).end, 2)


def _check_open_transaction(client: TieredClient) -> None:
    """The transaction stays aborted, also without the snapshot of its producer."""
    (snapshot,) = objects_of(client, "aborted", names.PRODUCERS)
    for changes in ({}, {snapshot: damaged(client.bucket.objects[snapshot])}):
        restored = _restore(client, "aborted", changes)
        outcomes = [(transaction.marker, transaction.commits) for transaction in transactions_in(split(restored.data))]
        client.sandbox.expect("the marker and the outcome of the transaction", outcomes, [(2, False)])
        client.sandbox.expect("the damaged snapshots", list(restored.damage.bad_objects), list(changes))


def _check_abandoned_upload(client: TieredClient) -> None:
    """Without a manifest, the restore also finds an upload that was never accepted, and that reaches further than the
    accepted one. The marker of a transaction that is open at the end of both must still get an offset of its own."""
    batches = [batch for offset in range(4) for batch in split(bytes(client.fetch(("long", 0), offset).records))[:1]]
    accepted = names.parse_name(objects_of(client, "long", ".log")[0])
    assert accepted is not None
    abandoned = accepted._replace(salt=0)
    changes: dict[str, bytes | None] = dict.fromkeys(objects_of(client, "long", names.MANIFEST))
    changes[abandoned.text] = b"".join(batches[:3])
    changes[abandoned._replace(kind=names.part_kind(1)).text] = batches[3]
    restored = split(_restore(client, "long", changes).data)
    offsets = [parse(batch).base_offset for batch in restored]
    client.sandbox.expect("the offsets beside an abandoned upload", offsets, list(range(len(restored))))
    outcomes = [(transaction.marker, transaction.commits) for transaction in transactions_in(restored)]
    client.sandbox.expect("the marker and the outcome of the transaction", outcomes, [(offsets[-1], False)])


def _check_overlapping_parts(client: TieredClient) -> None:
    """Without its list, a backup is restored from parts that may overlap. No batch comes twice."""
    parts = objects_of(client, TABLE, ".log")
    batches = [client.bucket.objects[name] for name in parts]
    changes: dict[str, bytes | None] = dict.fromkeys(objects_of(client, TABLE, backup_objects.COPY))
    changes |= {name: b"".join(batches[first : first + 2]) for first, name in enumerate(parts)}
    client.sandbox.expect("the batches of overlapping parts", split(_restore(client, TABLE, changes).data), batches)


def _check_emptied_logs(client: TieredClient) -> None:
    """Records that a leader has reported as deleted do not return, although the rest of the bucket is older."""
    older_objects = dict(client.bucket.objects)
    client.delete_records(EVENTS, 8)
    client.delete_records((TABLE, 0), 4)
    client.sandbox.sleep(TASKS_MS)
    changes = dict.fromkeys(client.bucket.objects) | older_objects | _stored(client, backup_objects.ENDS)
    for topic, end in ((TOPIC, 10), (TABLE, 4)):
        log, data, _ = _restore(client, topic, changes)
        client.sandbox.expect(f"the start and the bytes of {topic}", (log.new_start, log.bytes, data), (end, 0, b""))


def _check_secrets(client: TieredClient) -> None:
    """The bucket has no secret setting, and DescribeTiers shows no topic that the client may not describe."""
    leaks = [name for name, data in client.bucket.objects.items() if SECRET.encode() in data]
    client.sandbox.expect("the objects with a secret setting", leaks, [])
    denial = AclCreation(
        resource_type=ResourceType.TOPIC,
        resource_name="aborted",
        principal="User:*",
        host="*",
        operation=Operation.ALL,
        permission_type=Permission.DENY,
    )
    client.change(CreateAclsRequest(creations=(denial,)))
    described = [topic.name for topic in client.succeed(DescribeTiersRequest()).topics]
    client.sandbox.expect("the tiered topics that the client sees", described, [TOPIC, "long"])


def restore_ignores_leftovers(sandbox: Sandbox) -> None:
    """A restore returns the current records, whatever ended tiers, deleted records and malformed objects the bucket
    still has."""
    of_topic = {**LITTLE_ON_DISK, "remote.log.delete.on.disable": "true"}
    of_broker = {BACKUP_INTERVAL: 1000, **AUTHORIZER}
    client = TieredClient(sandbox, of_topic, of_broker, 1, {"tier_part_bytes": BATCH_BYTES})
    client.configure("1", {"plugin.password": SECRET}, BROKER_RESOURCE)
    client.fill(3)
    client.await_local_start(4)
    sandbox.sleep(TASKS_MS)
    earlier_objects = dict(client.bucket.objects)
    for enable in ("false", "true"):
        client.configure(TOPIC, {ENABLE: enable})
    client.fill(1)
    client.await_upload(6)
    earlier_objects |= _stored(client, names.MANIFEST)
    client.fill(1)
    client.create_topic(TABLE, 1, {"cleanup.policy": "compact,delete"})
    table = [record for _ in range(4) for record in client.produce((TABLE, 0), 1, 330)]
    _upload_open_transaction(client, "aborted", marker=2)
    _upload_open_transaction(client, "long", marker=4)
    sandbox.sleep(3 * TASKS_MS)
    client.check_no_leftovers()

    _check_generations(client, earlier_objects)
    _check_malformed_uploads(client)
    _check_malformed_lists(client, table)
    _check_open_transaction(client)
    _check_overlapping_parts(client)
    _check_abandoned_upload(client)
    _check_emptied_logs(client)
    _check_secrets(client)
