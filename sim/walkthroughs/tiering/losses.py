"""These walkthroughs lose objects of each kind, and compare the reports of the brokers with the offsets that depend on
those objects (`docs/operating/tiered-storage.md`)."""

from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.events import ARCHIVED, DAMAGED, MISSING, UNAVAILABLE
from odradek.core.features.tiering.layout import names
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.bucket import FOUND_LINE, LOST_LINE, needed_objects
from odradek.sim.walkthroughs.tiering.client import (
    BATCH_BYTES,
    ENABLE,
    EVENTS,
    LITTLE_ON_DISK,
    TASK_INTERVAL,
    TASKS_MS,
    TOPIC,
    TieredClient,
)
from odradek.sim.world.bucket import damaged

LIMITS: Final = {"tier_page_entries": 3, "tier_chunk_bytes": BATCH_BYTES, "tier_part_bytes": 2 * BATCH_BYTES}
LARGE_SEGMENTS: Final = {"segment.bytes": 4 * BATCH_BYTES}
"""With `LIMITS`, such a segment is uploaded as two parts of two chunks, and each chunk has one record."""
AUDIT_MS: Final = 15_000
"""The time within which a broker has compared the bucket with a manifest again: 20 intervals, and the requests."""


class Loss(NamedTuple):
    """An entry of the report about unreadable offsets."""

    first: int
    end: int
    why: str
    is_local: bool = False


def _object(client: TieredClient, kind: str, offset: int) -> str:
    """Return the name of the object of this kind that is needed to read an offset."""
    (tier,) = client.cluster.image.tiers.values()
    needed = needed_objects(client.bucket.objects, tier)
    return next(name for name, offsets in needed.items() if name.endswith(kind) and offset in offsets)


def _await_report(client: TieredClient, losses: list[Loss], ms: int) -> None:
    """Wait until the health report has exactly these losses. They must stay, and the metrics must count them."""

    def reported() -> list[Loss]:
        return sorted(Loss(lost.first, lost.end, lost.why, lost.is_local) for lost in client.health("unreadable"))

    client.sandbox.eventually("the unreadable offsets", reported, losses, ms)
    client.sandbox.sleep(1000)
    client.sandbox.expect("the unreadable offsets a second later", reported(), losses)
    metrics = client.cluster.metrics()
    counted = [metrics.value(f"odradek_bucket_{name}_offsets") for name in ("lost", "unconfirmed")]
    promised = [
        sum(loss.end - loss.first for loss in losses if loss.is_local == is_local) for is_local in (False, True)
    ]
    client.sandbox.expect("the counts of lost and of unconfirmed offsets", counted, promised)


def _await_fetch_error(client: TieredClient, offset: int) -> None:
    what = f"the error for the lost offset {offset}"
    client.sandbox.eventually(what, lambda: client.fetch(EVENTS, offset).error_code, ErrorCode.KAFKA_STORAGE_ERROR)


def reports_name_lost_offsets(sandbox: Sandbox) -> None:
    """The report has exactly the offsets that depend on lost parts, indexes, pages or manifests, and follows each
    object that is put back. A reader's error begins the search at once. A lost manifest stops the uploads."""
    client = TieredClient(sandbox, {**LARGE_SEGMENTS, "local.retention.bytes": 6 * BATCH_BYTES}, nodes=1, limits=LIMITS)
    cluster, objects = client.cluster, client.bucket.objects
    client.fill(11)
    client.await_local_start(16)
    client.await_upload(20)
    parts = {offset: _object(client, ".log", offset) for offset in range(0, 16, 2)}
    index, page, manifest = (_object(client, kind, 8) for kind in (names.INDEX, names.PAGE, names.MANIFEST))
    sandbox.sleep(TASKS_MS)
    intact = dict(objects)

    objects[parts[6]] = damaged(intact[parts[6]])
    del objects[parts[0]], objects[parts[2]], objects[index]
    objects[parts[14]] = intact[parts[14]][:-1]
    _await_fetch_error(client, 7)
    others = [Loss(7, 8, DAMAGED), Loss(8, 12, MISSING), Loss(15, 16, DAMAGED)]
    _await_report(client, [Loss(0, 4, MISSING), *others], 2 * TASKS_MS)
    _await_fetch_error(client, 9)
    sandbox.expect("the warnings about a part and an index", len(cluster.logged("an object of the bucket")), 2)
    objects[parts[0]] = intact[parts[0]]
    _await_report(client, [Loss(2, 4, MISSING), *others], 2 * TASKS_MS)
    objects |= intact
    _await_report(client, [], 2 * TASKS_MS)
    sandbox.expect(
        "the log lines about the losses", [len(cluster.logged(line)) for line in (LOST_LINE, FOUND_LINE)], [1, 1]
    )

    client.bucket.fail("get", parts[12], ARCHIVED)
    _await_fetch_error(client, 12)
    _await_report(client, [Loss(12, 13, ARCHIVED)], TASKS_MS)
    client.bucket.heal()
    _await_report(client, [], TASKS_MS)
    del objects[page], objects[parts[4]], objects[parts[12]]
    _await_report(client, [Loss(0, 12, MISSING), Loss(12, 14, MISSING)], AUDIT_MS)
    sandbox.expect("the log lines about a failing bucket", cluster.logged("the bucket fails"), [])

    objects[manifest] = damaged(intact[manifest])
    cluster.crash()
    client.fill(2)
    _await_report(client, [Loss(0, 16, DAMAGED), Loss(16, 20, DAMAGED, is_local=True)], TASKS_MS)
    sandbox.expect(
        "the uploaded end and the local start without a manifest",
        (client.tier().end, client.local_starts()),
        (20, [16]),
    )
    objects[manifest] = intact[manifest]
    _await_report(client, [Loss(0, 12, MISSING), Loss(12, 14, MISSING)], 2 * TASKS_MS)
    objects[page] = intact[page]
    _await_report(client, [Loss(4, 6, MISSING), Loss(12, 14, MISSING)], 2 * TASKS_MS)
    client.await_local_start(20)
    client.delete_records(EVENTS, 13)
    _await_report(client, [Loss(13, 14, MISSING)], 0)
    client.delete_records(EVENTS, 14)
    _await_report(client, [], 0)
    client.check_records(14)


def local_records_repair_the_bucket(sandbox: Sandbox) -> None:
    """Lost parts are uploaded again with their exact bytes, once each. Records that cannot be read back stay on the
    disk, are reported after 10 s, and are read again only after a pause."""
    limits = LIMITS | sandbox.rng.choice(({}, {"tier_chunk_bytes": 2 * BATCH_BYTES, "recovery_read_bytes": 512}))
    client = TieredClient(sandbox, LARGE_SEGMENTS, nodes=1, limits=limits)
    cluster, bucket = client.cluster, client.bucket
    client.fill(7)
    client.await_upload(12)
    lost = {name: bucket.objects[name] for name in [_object(client, ".log", offset) for offset in (0, 2, 10)]}
    for name in lost:
        del bucket.objects[name]
    bucket.fail("put")
    cluster.restart()
    _await_report(client, [Loss(0, 4, MISSING, is_local=True), Loss(10, 12, MISSING, is_local=True)], 2 * TASKS_MS)
    bucket.heal()
    _await_report(client, [], 2 * TASKS_MS)
    sandbox.require(lost.items() <= bucket.objects.items(), "a lost object was not uploaded again")
    logged = sorted((line["first_offset"], line["last_offset"]) for line in cluster.logged("a lost or damaged object"))
    sandbox.expect(
        "the logged and counted repairs",
        (logged, cluster.metric("odradek_bucket_repairs_total")),
        ([(0, 1), (2, 3), (10, 11)], 3),
    )

    unreadable = _object(client, ".log", 4)
    bucket.fail("get", unreadable)
    began_ms = sandbox.now_ms
    client.configure(TOPIC, LITTLE_ON_DISK)
    sandbox.sleep(8500)
    _await_report(client, [], 0)
    _await_report(client, [Loss(4, 12, UNAVAILABLE, is_local=True)], 2 * TASKS_MS)
    sandbox.expect("the local start", client.local_starts(), [4])
    attempts = [request for request in bucket.sent("get", unreadable, began_ms) if request.effect.at == 0]
    sandbox.require(
        len(attempts) <= (sandbox.now_ms - began_ms) // 500, f"a failing read was tried {len(attempts)} times"
    )
    client.configure(TOPIC, {"local.retention.bytes": -2})
    _await_report(client, [], 2 * TASKS_MS)
    bucket.heal()
    client.configure(TOPIC, LITTLE_ON_DISK)
    client.await_local_start(12)
    client.check_records()
    client.configure(TOPIC, {ENABLE: "false", "remote.log.delete.on.disable": "true"})
    given_up = [(line["first_offset"], line["last_offset"]) for line in cluster.logged("tiering has ended")]
    sandbox.expect("the offsets that are logged as given up", given_up, [(0, 11)])


def long_listings_are_paged(sandbox: Sandbox) -> None:
    """In a folder with more objects than one listing returns, the audit finds a loss on a later page, and the janitor
    removes all garbage. One upload takes at most 32 segments."""
    client = TieredClient(
        sandbox, {ENABLE: "false"}, {TASK_INTERVAL: 2000}, 1, {"tier_chunk_bytes": BATCH_BYTES, "tier_page_entries": 16}
    )
    objects = client.bucket.objects
    client.fill(35)
    client.configure(TOPIC, {ENABLE: "true", **LITTLE_ON_DISK})
    client.await_local_start(68)
    sandbox.expect(
        "the segments of each upload", [line["count"] for line in client.cluster.logged("segments uploaded")], [32, 2]
    )
    sandbox.sleep(2 * TASKS_MS)
    for offset in (10, 20, 30):
        used = names.parse_name(client.parts()[offset])
        assert used is not None
        objects |= {used._replace(salt=salt).text: b"left by a failed upload" for salt in range(80)}
    del objects[client.parts()[64]]
    client.cluster.crash()
    began_ms = sandbox.now_ms
    _await_report(client, [Loss(64, 66, MISSING)], 2 * TASKS_MS)
    read = {request.name for request in client.bucket.sent("get", names.INDEX, began_ms)}
    sandbox.expect("the indexes that the audit has read", sorted(read), [_object(client, names.INDEX, 64)])
    sandbox.sleep(2 * TASKS_MS)
    client.delete_records(EVENTS, 66)
    sandbox.sleep(2 * TASKS_MS)
    client.check_no_leftovers()
    client.check_records(66)
