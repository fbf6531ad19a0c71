"""These walkthroughs check the rarer cases of tiered topics after `odradek log recover-quorum`: decisions that were
never committed, a second recovery, and changes during a search of the bucket (`docs/operating/tiered-storage.md`)."""

from copy import deepcopy
from typing import Any, Final

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.features.tiering.layout import formats, names
from odradek.core.features.tiering.reconciling.reconciler import ADOPTED
from odradek.core.log.partition.tier import Tier
from odradek.core.records.build import Record
from odradek.core.types import TopicPartition
from odradek.core.wire.tiers import KEEP_LOCAL, AlterTiersRequest, TierProposal
from odradek.sim.clients import messages
from odradek.sim.clients.channel import Channel
from odradek.sim.clients.operators import alteration
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.connections import ControllerConnections
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.tiering.client import (
    ENABLE,
    FOR_EVER_MS,
    LITTLE_ON_DISK,
    TASK_INTERVAL,
    TASKS_MS,
    TIERED_TOPIC,
    TieredClient,
)
from odradek.sim.walkthroughs.tiering.recovery import (
    CONTROLLER,
    ClusterWithController,
    objects_of,
    recover_quorum,
    remove_receipts,
    start_after_recovery,
)

BROKER: Final = "w2"
SETTINGS: Final = {**TIERED_TOPIC, **LITTLE_ON_DISK, "remote.log.delete.on.disable": "true"}
NAMES_PER_LISTING: Final = 250
SCAN_MS: Final = 5000


class OnlyController(ControllerConnections):
    """These connections send every request to `CONTROLLER`."""

    def _channel(self, node: str) -> Channel:
        return super()._channel(CONTROLLER)


class RecoveryClient(TieredClient):
    """A client of a cluster with one controller and one broker. It remembers the records of several topics."""

    def __init__(self, sandbox: Sandbox, scan_ms: int) -> None:
        super().__init__(sandbox, None, {TASK_INTERVAL: 1000}, 2, {"tier_scan_ms": scan_ms}, ClusterWithController)
        self.written: dict[str, list[Record]] = {}

    def create_topics(self, topics: list[str], settings: Settings | None = None) -> None:
        for name in topics:
            self.create_topic(name, 1, {**SETTINGS, **(settings or {})})
            self.written[name] = []

    def write(self, topics: list[str], end: int) -> None:
        """Produce records up to the offset `end`. Two of them fill a segment."""
        for name in topics:
            while len(self.written[name]) < end:
                self.written[name] += self.produce((name, 0), 1, 330)

    def upload(self, topics: list[str], end: int) -> None:
        """Produce records until those before the offset `end` are only in the bucket."""
        self.write(topics, end + 2)
        starts = {name: [end] for name in topics}
        self.sandbox.eventually("the local starts", lambda: {name: self.local_starts(name) for name in topics}, starts)

    def stored_tier(self, name: str) -> Tier:
        image = self.cluster.image
        return image.tiers[TopicPartition(image.topics[name].topic_id, 0)]

    def proposal(self, name: str, tier: Tier) -> AlterTiersRequest:
        """Return the request with which the broker would propose `tier` for a topic."""
        topic = self.cluster.image.topics[name]
        entry = TierProposal(topic_id=topic.topic_id, leader_epoch=topic.partitions[0].leader_epoch, **tier._asdict())
        return AlterTiersRequest(broker_id=2, broker_epoch=self.cluster.running[BROKER].broker.epoch, tiers=(entry,))

    def controller_files(self) -> Any:
        return deepcopy(self.cluster.hosts[CONTROLLER].disk.files)

    def add_foreign_objects(self, name: str, after_offset: int) -> dict[str, bytes]:
        """Store a whole listing of objects with foreign names in a topic's folder, and return them."""
        folder = self.stored_tier(name).manifest.rpartition("/")[0]
        foreign = {f"{folder}/{after_offset:020}.{number}": b"foreign" for number in range(NAMES_PER_LISTING)}
        self.bucket.objects |= foreign
        return foreign

    def await_records(self, starts: dict[str, int]) -> None:
        """Wait until each of these topics begins at its offset, and check its records."""
        for name, start in starts.items():
            self._await_start(name, start)
            self.sandbox.expect(f"the records of {name}", self.read((name, 0)), self.written[name][start:])

    def _await_start(self, name: str, start: int) -> None:
        self.sandbox.eventually(f"the log start of {name}", lambda: self.span((name, 0))[0], start)


def _files_with_uncommitted_decisions(client: RecoveryClient, deletions: dict[str, list[int]]) -> Any:
    """Return the files of a controller that has made decisions which the cluster never sees: for each of these topics
    an upload up to offset 4, and then the deletions of the records before the given offsets."""
    cluster = client.cluster
    committed_files = client.controller_files()
    requests = []
    for name, starts in deletions.items():
        old = client.stored_tier(name)
        manifest = names.parse_name(old.manifest)
        assert manifest is not None
        manifest = manifest._replace(offset=4, number=old.number + 1)
        upload = old._replace(number=manifest.number, end=manifest.offset, manifest=manifest.text)
        requests += [client.proposal(name, upload._replace(start=start)) for start in (old.start, *starts)]

    broker_files = deepcopy(cluster.hosts[BROKER].disk.files)
    client.bucket.hold("delete", "")
    controller = OnlyController(cluster)
    for request in requests:
        controller.succeed(request)
    survivor_files = client.controller_files()
    for node, files in ((CONTROLLER, committed_files), (BROKER, broker_files)):
        cluster.hosts[node].kill()
        damaged_disk(cluster.hosts[node]).files = files
    client.bucket.held.clear()
    client.bucket.release()
    client.sandbox.sleep(500)
    remove_receipts(client)
    cluster.start()
    return survivor_files


def recoveries_keep_committed_uploads(sandbox: Sandbox) -> None:
    """The survivor may have decisions about a tier that were never committed, and the quorum may be recovered twice.
    Every uploaded record that was not deleted is served afterwards, also when the janitor has scanned the bucket."""
    client = RecoveryClient(sandbox, SCAN_MS)
    cluster = client.cluster
    deletions = {"replaced": [], "emptied": [4], "emptied-twice": [4, 5]}
    starts = {"replaced": 0, "emptied": 4, "emptied-twice": 5, "uploaded-once": 0, "all-deleted": 2}
    client.create_topics(list(starts))
    client.upload(list(starts), 2)
    deleted_objects = {text: client.bucket.objects[text] for text in objects_of(client, "all-deleted")}
    client.delete_records(("all-deleted", 0), 2)
    for name in deletions:
        client.configure(name, {"remote.log.copy.disable": "true", "local.retention.bytes": -2})
    client.write(list(deletions), 10)
    sandbox.sleep(500)
    survivor_files = _files_with_uncommitted_decisions(client, deletions)
    for name in deletions:
        client.configure(name, {"remote.log.copy.disable": "false", **LITTLE_ON_DISK})
    client.upload(list(deletions), 8)

    recover_quorum(cluster, survivor_files)
    client.bucket.objects |= deleted_objects
    if sandbox.happens():
        start_after_recovery(cluster)
        client.await_records(starts)
    recover_quorum(cluster, client.controller_files())
    start_after_recovery(cluster)
    client.await_records(starts)
    sandbox.expect("the manifest of deleted records", client.stored_tier("all-deleted").manifest, "")
    adoptions = [line for line in cluster.logged(ADOPTED) if line["end"] == 2]
    sandbox.expect("the adoptions of uploads that the survivor knew", adoptions, [])
    client.upload(["uploaded-once", "all-deleted"], 4)
    sandbox.sleep(SCAN_MS + TASKS_MS)
    cluster.crash(BROKER)  # This empties the caches.
    client.await_records(starts)
    client.check_healthy()


def recovered_leaders_search_whole_folders(sandbox: Sandbox) -> None:
    """The search for forgotten uploads reads all pages of a listing, passes over foreign objects and useless manifests,
    and takes the newest upload. A partition whose folder is empty goes on with its local records."""
    client = RecoveryClient(sandbox, SCAN_MS)
    cluster, objects = client.cluster, client.bucket.objects
    client.create_topics(["paged", "late-index", "vanished", "given-up"])
    client.create_topics(["two-manifests"], {"local.retention.bytes": -2})
    client.upload(["paged", "late-index"], 2)
    client.delete_records(("late-index", 0), 2)
    survivor_files = client.controller_files()
    client.write(["two-manifests"], 4)
    client.upload(["paged", "late-index", "vanished"], 6)
    earlier_objects = {text: objects[text] for text in objects_of(client, "two-manifests")}
    client.write(["two-manifests"], 8)
    sandbox.eventually("the uploaded end", lambda: client.tier("two-manifests").end, 6)
    adopted = {name: client.stored_tier(name).manifest for name in ("paged", "late-index", "two-manifests")}

    foreign = client.add_foreign_objects("paged", 2) | client.add_foreign_objects("late-index", 0)
    newest = names.parse_name(adopted["paged"])
    assert newest is not None
    cluster.hosts[BROKER].kill()
    objects |= earlier_objects | {newest._replace(number=newest.number + 1).text: formats.encode_manifest([])}
    recover_quorum(cluster, survivor_files)
    client.bucket.hold("list", "")
    for host in cluster.hosts.values():
        host.start()
    sandbox.require(sandbox.run_until(lambda: client.bucket.held), "the bucket is not searched")
    client.succeed(alteration(TOPIC_RESOURCE, "given-up", {ENABLE: "false"}))
    client.write(["given-up"], 1)  # Without tiering, the partition no longer waits for the bucket.
    for text in objects_of(client, "vanished"):
        del objects[text]
    client.bucket.release()
    cluster.settle()

    sandbox.eventually("the manifests", lambda: {name: client.stored_tier(name).manifest for name in adopted}, adopted)
    client.upload(["vanished"], 8)
    sandbox.sleep(SCAN_MS)
    client.await_records({"paged": 0, "late-index": 2, "two-manifests": 0, "vanished": 6})
    sandbox.require(foreign.keys() <= objects.keys(), "an object with a foreign name is deleted")
    client.check_healthy()


def _held(client: RecoveryClient) -> list[str]:
    return sorted(name for name, _ in client.health("stranded"))


def only_forgotten_tiers_are_held(sandbox: Sandbox) -> None:
    """After a recovery, a partition is held only if committed uploads cannot be read. It is not held for records that
    were deleted. A hold ends with the topic, with its tiering, or with the operator's decision."""
    client = RecoveryClient(sandbox, FOR_EVER_MS)
    cluster = client.cluster
    held = ["decided", "deleted", "switched"]
    client.create_topics(held)
    client.create_topics(["trimmed"], {ENABLE: "false"})
    survivor_files = client.controller_files()
    client.configure("trimmed", {ENABLE: "true"})
    client.upload([*held, "trimmed"], 2)
    client.delete_records(("trimmed", 0), 3)
    sandbox.sleep(500)
    for name in held:
        del client.bucket.objects[objects_of(client, name, names.MANIFEST)[-1]]
    cluster.hosts[BROKER].kill()
    recover_quorum(cluster, survivor_files)
    cluster.start()
    sandbox.eventually("the held partitions", lambda: _held(client), held)

    client.once(messages.delete_records(("decided", 0), 1), ("decided", 0))
    sandbox.expect("the held partitions after a request that gives up too little", _held(client), held)
    client.delete_topic("deleted")
    client.configure("switched", {ENABLE: "false"})
    client.succeed(messages.delete_records(("decided", 0), KEEP_LOCAL), ("decided", 0))
    sandbox.eventually("the held partitions at the end", lambda: _held(client), [])
    client.upload(["decided", "trimmed"], 6)
    client.await_records({"decided": 2, "switched": 2, "trimmed": 3})
