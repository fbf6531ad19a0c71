"""This walkthrough changes a partition while a request of one of its tasks is on the way to the bucket, and sends the
controller proposals that come too late (`core/features/tiering/README.md`)."""

from collections.abc import Callable
from functools import partial
from itertools import product
from typing import Any, Final

from odradek.core.events import UNAVAILABLE
from odradek.core.features.tiering.layout import names
from odradek.core.wire.tiers import AlterTiersRequest, TierProposal
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.connections import ControllerConnections, errors_in
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.tiering.bucket import LOST_LINE
from odradek.sim.walkthroughs.tiering.client import (
    BACKUP_INTERVAL,
    ENABLE,
    EVENTS,
    LITTLE_ON_DISK,
    TASKS_MS,
    TIERED_TOPIC,
    TOPIC,
    TieredClient,
)

SETTINGS: Final = {**TIERED_TOPIC, "remote.log.delete.on.disable": "true"}
HELD_REQUESTS: Final = (("put", ".log"), ("get", names.MANIFEST), ("get", ".log"))
"""Requests of an upload, of an audit, and of the reading before a local deletion."""


def _begin_anew(client: TieredClient, settings: Settings) -> None:
    client.delete_topic(TOPIC)
    client.create_topic(TOPIC, 1, {**SETTINGS, **settings})
    client.records.clear()


def _switch_off_and_on(client: TieredClient) -> None:
    client.configure(TOPIC, {ENABLE: "false"})
    client.configure(TOPIC, {ENABLE: "true"})


def _check_interruptions(client: TieredClient) -> None:
    sandbox, bucket = client.sandbox, client.bucket
    changes: list[Callable[[], None]] = [
        partial(_begin_anew, client, LITTLE_ON_DISK),
        partial(_switch_off_and_on, client),
        partial(client.delete_records, EVENTS, 2),
        partial(client.delete_records, EVENTS, 6),
    ]
    for (operation, suffix), change in product(HELD_REQUESTS, changes):
        _begin_anew(client, LITTLE_ON_DISK)
        bucket.hold(operation, suffix)
        client.fill(3)
        sandbox.require(sandbox.run_until(lambda: bucket.held), f"the broker does not {operation} an object {suffix}")
        change()
        sandbox.sleep(sandbox.rng.choice((0, 1900)))  # In the longer time, the janitor may delete the object.
        bucket.release()
        start = client.offset(EVENTS, messages.EARLIEST)
        client.fill(2)
        client.await_local_start(len(client.records) - 2)
        client.check_records(start)
        sandbox.expect("the log lines about losses", client.cluster.logged(LOST_LINE), [])


def _check_damaged_disk(client: TieredClient) -> None:
    """Bytes that the disk has changed, or cannot read, are neither uploaded nor used to repair the bucket."""
    sandbox, disk = client.sandbox, client.cluster.hosts["w1"].disk
    for repairs, is_readable in product((False, True), repeat=2):
        _begin_anew(client, {"remote.log.copy.disable": str(not repairs).lower()})
        client.fill(2)
        if repairs:
            client.await_upload(2)
            del client.bucket.objects[client.bucket.sent("put", ".log")[-1].name]
        (replica,) = client.cluster.running["w1"].broker.replicas.by_log.values()
        file = replica.log.segments[0].file
        if is_readable:
            disk.flip(file, 200, 1, sandbox.world.now)
        else:
            disk.make_unreadable(file, 0, 200)
        began_ms = sandbox.now_ms
        client.configure(TOPIC, {"remote.log.copy.disable": "false", **LITTLE_ON_DISK})
        sandbox.sleep(TASKS_MS)
        sandbox.expect("the uploads of damaged records", client.bucket.sent("put", ".log", began_ms), [])
        sandbox.require(repairs or replica.log.quarantined, "an upload does not report the damage that it has found")


def _check_late_proposals(client: TieredClient) -> None:
    """A proposal changes nothing unless it comes from the current leader, and continues the current manifest."""
    sandbox, broker = client.sandbox, client.cluster.running["w1"].broker
    client.create_topic("plain")
    topics = client.cluster.image.topics
    (tier,) = client.cluster.image.tiers.values()
    current = {
        **tier._asdict(),
        "topic_id": topics[TOPIC].topic_id,
        "leader_epoch": topics[TOPIC].partitions[0].leader_epoch,
    }
    controller = ControllerConnections(client.cluster)

    def propose(*changes: dict[str, Any], broker_epoch: int = broker.epoch) -> tuple[str, int]:
        """Return the error, and the number of new records in the metadata."""
        applied = broker.metadata.applied
        proposals = tuple(TierProposal(**current | change) for change in changes)
        response = controller.once(AlterTiersRequest(broker_id=1, broker_epoch=broker_epoch, tiers=proposals))
        return errors_in(response), broker.metadata.applied - applied

    ignored: list[dict[str, Any]] = [
        {},
        {"start": 1, "leader_epoch": current["leader_epoch"] - 1},
        {"start": 1, "generation": tier.generation - 1},
        {"start": 1, "partition_index": 1},
        {"topic_id": topics["plain"].topic_id, "generation": -1, "leader_epoch": 0},
        {"number": tier.number + 1, "end": tier.end - 1},
        {"number": tier.number + 2, "end": tier.end + 1},
        {"start": 2**63 - 1},
    ]
    for change in ignored:
        sandbox.expect(f"the result of a proposal with {change}", propose(change), ("", 0))
    sandbox.expect(
        "the result for an earlier process",
        propose({"start": 1}, broker_epoch=broker.epoch - 1),
        ("STALE_BROKER_EPOCH", 0),
    )
    sandbox.expect(
        "the result of two proposals", (propose({"start": 1}, {"start": 2}), client.tier().start), (("", 1), 1)
    )


def _check_without_bucket(client: TieredClient) -> None:
    """A node that has lost its `remote.storage.url` says so once, and keeps its records."""
    sandbox, cluster = client.sandbox, client.cluster
    cluster.restart(settings={"remote.storage.url": None, BACKUP_INTERVAL: 1000})
    requests = len(client.bucket.requests)
    client.fill(1)
    sandbox.sleep(TASKS_MS)
    actual = (
        len(client.bucket.requests),
        client.local_starts(),
        len(cluster.logged("tiered topics need")),
        client.health("url"),
    )
    sandbox.expect("the requests, the local start, the errors and the URL", actual, (requests, [4], 1, ""))
    sandbox.require(
        cluster.metric("odradek_bucket_requests_total", operation="get", result=UNAVAILABLE), "nothing fails"
    )
    cluster.restart(settings={"remote.storage.url": "file:///bucket", BACKUP_INTERVAL: 0})
    client.await_local_start(6)


def interrupted_work_leaves_nothing(sandbox: Sandbox) -> None:
    """An upload or an inspection ends when its topic, its tier or its records go away. It reports no loss, frees its
    slot, and leaves no object behind. Damaged bytes and late proposals never become part of a tier."""
    client = TieredClient(
        sandbox,
        {},
        nodes=1,
        limits={"tier_uploads": 1, "tier_scan_ms": 5000, "work_per_turn": sandbox.rng.choice((2, 10_000))},
    )
    _check_interruptions(client)
    _check_damaged_disk(client)
    _begin_anew(client, LITTLE_ON_DISK)
    client.fill(3)
    client.await_local_start(4)
    client.check_no_leftovers()
    _check_late_proposals(client)
    _check_without_bucket(client)
    client.check_records(1)
    client.check_healthy()
