"""These walkthroughs check tiered topics when the metadata or a replica is older than the bucket
(`docs/operating/tiered-storage.md`)."""

from copy import deepcopy
from typing import Any, Final

from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.reconciling.reconciler import ADOPTED, HELD, IS_SLOW
from odradek.core.log.partition.tier import Tier
from odradek.core.node import Node
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.records.build import Record, build
from odradek.core.types import TopicPartition
from odradek.sim.clients import messages
from odradek.sim.operating.files import SimulatedFiles, survey_of
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.tiering.bucket import TieredCluster
from odradek.sim.walkthroughs.tiering.client import (
    ENABLE,
    EVENTS,
    LITTLE_ON_DISK,
    TASK_INTERVAL,
    TASKS_MS,
    TIERED_TOPIC,
    TOPIC,
    TieredClient,
)
from odradek.sim.world.bucket import damaged
from odradek.sim.world.settled import unsettled

CONTROLLER: Final = "w1"
FREQUENT_SCANS: Final = {"tier_scan_ms": 4000}


class ClusterWithController(TieredCluster):
    """A cluster in which `CONTROLLER` is the only controller, and no broker."""

    def _membership(self, number: int) -> Settings:
        return {
            "node.id": number,
            "process.roles": "controller" if number == 1 else "broker",
            "listeners": f"CONTROLLER://{CONTROLLER}:{QUORUM_PORT}" if number == 1 else f"PLAINTEXT://w{number}:{PORT}",
            "controller.quorum.voters": f"1@{CONTROLLER}:{QUORUM_PORT}",
            "default.replication.factor": self.size - 1,
            "min.insync.replicas": 1,
        }

    @property
    def running(self) -> dict[str, Node]:
        """The brokers that have a process, by name."""
        return {name: node for name, node in super().running.items() if name != CONTROLLER}

    def _obstacle(self) -> str:
        return unsettled(self.hosts.values(), [name for name, host in self.hosts.items() if host.node is None])


def recover_quorum(cluster: SandboxCluster, older_files: Any) -> None:
    """Stop the controller, and run `odradek log recover-quorum` on an older state of its disk."""
    host = cluster.hosts[CONTROLLER]
    host.kill()
    damaged_disk(host).files = older_files
    QuorumRecovery(survey_of(host), host.config()).apply(SimulatedFiles(host.disk))


def start_after_recovery(cluster: SandboxCluster) -> None:
    """Start the controller. The only broker may restart too."""
    if cluster.sandbox.happens():
        cluster.hosts["w2"].kill()
    cluster.sandbox.sleep(50)
    cluster.start()


def objects_of(client: TieredClient, topic: str, suffix: str = "") -> list[str]:
    topic_id = client.cluster.image.topics[topic].topic_id.hex()
    return sorted(text for text in client.bucket.objects if topic_id in text and text.endswith(suffix))


def remove_receipts(client: TieredClient) -> None:
    """Leave the bucket as a release without receipts would have written it."""
    for text in [text for text in client.bucket.objects if text.endswith(".receipt")]:
        del client.bucket.objects[text]


def _spoil_newest_uploads(client: TieredClient, earlier_upload: dict[str, bytes]) -> None:
    """Make the newest manifest of two topics unusable. The topic "short" gets back the objects of `earlier_upload`,
    which ends before its local log begins."""
    objects = client.bucket.objects
    del objects[objects_of(client, "short", names.MANIFEST)[-1]]
    objects |= earlier_upload
    objects[objects_of(client, "empty", names.MANIFEST)[-1]] = b""


def recovered_quorum_finds_uploads(sandbox: Sandbox) -> None:
    """Leaders find the uploads that a recovered quorum lacks, even a whole tier, with or without receipts. If those do
    not reach the local start, the objects stay and the partition is reported, until its old records are given up."""
    client = TieredClient(sandbox, None, {TASK_INTERVAL: 1000}, 2, FREQUENT_SCANS, ClusterWithController)
    cluster, objects = client.cluster, client.bucket.objects
    adopted, held = [TOPIC, "trimmed", "forgotten"], ["short", "empty"]
    records: dict[str, list[Record]] = {name: [] for name in (*adopted, *held, "unchanged", "plain")}
    producer = {"producer_id": client.new_producer_id(), "producer_epoch": 0}

    def fill(topics: list[str], local_start: int | None, count: int = 4) -> None:
        for name in topics * count:
            records[name] += client.append(
                (name, 0), client.new_records(1, 330), None, base_sequence=len(records[name]), **producer
            )
        if local_start is not None:
            sandbox.eventually(
                "the local starts", lambda: list(map(client.local_starts, topics)), [[local_start]] * len(topics)
            )

    def tiers() -> list[Tier]:
        partitions = [TopicPartition(cluster.image.topics[name].topic_id, 0) for name in (*adopted, "unchanged")]
        return [cluster.image.tiers[partition]._replace(number=0) for partition in partitions]

    for name in records:
        client.create_topic(
            name, 1, {**TIERED_TOPIC, **LITTLE_ON_DISK, ENABLE: str(name not in ("forgotten", "plain")).lower()}
        )
    fill(["forgotten", "plain"], 0)
    client.delete_records(("plain", 0), 2)
    fill([TOPIC, "trimmed", *held, "unchanged"], 2)
    older_files = deepcopy(cluster.hosts[CONTROLLER].disk.files)
    client.configure("forgotten", {ENABLE: "true"})
    fill(adopted + held, 4, count=2)
    earlier_upload = {text: objects[text] for text in objects_of(client, "short")}
    fill(adopted + held, 6, count=2)
    client.delete_records(("trimmed", 0), 4)
    sandbox.sleep(1500)
    client.check_no_leftovers()
    _spoil_newest_uploads(client, earlier_upload)
    if sandbox.happens():
        remove_receipts(client)
    tiers_before, kept = tiers(), [objects_of(client, name) for name in held]

    client.bucket.fail_first(1)
    recover_quorum(cluster, older_files)
    start_after_recovery(cluster)
    sandbox.eventually("the logged adoptions", lambda: len(cluster.logged(ADOPTED)), len(adopted))
    sandbox.eventually("the uploads in the metadata", tiers, tiers_before)
    client.configure("plain", {ENABLE: "true"})
    fill(held, None)
    client.once(messages.delete_records(("short", 0), 5), ("short", 0))
    fill(adopted, 10)
    fill(["plain", "unchanged"], 6)
    sandbox.expect("the held partitions", sorted(client.health("stranded")), [[name, 0] for name in sorted(held)])
    sandbox.expect("the objects of the held partitions", [objects_of(client, name) for name in held], kept)
    sandbox.expect("the logged local starts", [fields["local_start"] for fields in cluster.logged(HELD)], [6, 6])

    for name in held:
        client.delete_records((name, 0), 6)
    fill(held, 14)
    sandbox.expect("the held partitions after DeleteRecords", client.health("stranded"), [])
    for name, start in {TOPIC: 0, "forgotten": 0, "trimmed": 4, "plain": 2, **dict.fromkeys(held, 6)}.items():
        sandbox.expect(f"the records of {name}", client.read((name, 0)), records[name][start:])
    for name in records:
        client.delete_topic(name)
    client.await_empty_bucket()


def recovered_leader_searches_first(sandbox: Sandbox) -> None:
    """A recovered quorum may elect a replica that lacks uploaded records, and may have forgotten those uploads. That
    replica does not lead before it has searched the bucket. It then serves all records, and uses no offset again."""
    client = TieredClient(sandbox, LITTLE_ON_DISK, None, 3, FREQUENT_SCANS, ClusterWithController)
    cluster, bucket = client.cluster, client.bucket
    leader = cluster.leader(EVENTS)
    (follower,) = cluster.running.keys() - {leader}
    client.fill(sandbox.rng.randint(0, 2))
    older_files = deepcopy(cluster.hosts[CONTROLLER].disk.files)
    cluster.stop(follower)
    client.fill(sandbox.rng.randint(2, 4))
    del client.records[-2:]  # The active segment is not uploaded, and is lost with the leader.
    client.await_local_start(len(client.records))
    cluster.hosts[leader].kill()
    recover_quorum(cluster, older_files)

    bucket.fail("list")
    sandbox.sleep(50)
    for name in (CONTROLLER, follower):
        cluster.hosts[name].start()
    sandbox.eventually("the slow search is logged", lambda: bool(cluster.logged(IS_SLOW)), ms=60_000)
    early = messages.produce(EVENTS, bytes(build(client.new_records(1, 10))), -1)
    error = errors_in(client.once(early, EVENTS, messages.BY_NAME))
    sandbox.expect("the error of the elected replica", error, "NOT_LEADER_OR_FOLLOWER")

    bucket.heal()
    client.await_local_start(len(client.records))
    client.fill(2)
    cluster.start()
    sandbox.sleep(2 * FREQUENT_SCANS["tier_scan_ms"])  # The janitor must keep the adopted objects.
    client.check_records()


def replaced_uploads_are_not_adopted(sandbox: Sandbox) -> None:
    """The bucket may have uploads that the quorum never committed, and whose offsets got new records after the only
    replica had lost its disk. A leader that searches the bucket after a recovery must not go back to those uploads."""
    client = TieredClient(sandbox, LITTLE_ON_DISK, None, 2, FREQUENT_SCANS, ClusterWithController)
    cluster, objects = client.cluster, client.bucket.objects
    controller, broker = cluster.hosts.values()
    sandbox.sleep(TASKS_MS)
    files_without_uploads = deepcopy(controller.disk.files)
    client.fill(6)
    client.await_upload(10)
    remove_receipts(client)
    never_committed = dict(objects)

    broker.wipe()
    controller.kill()
    damaged_disk(controller).files = files_without_uploads
    sandbox.sleep(500)
    objects.clear()
    cluster.start()
    client.records.clear()
    client.fill(2)
    client.await_upload(2)

    sandbox.sleep(500)
    remove_receipts(client)
    objects |= never_committed
    recover_quorum(cluster, controller.disk.files)
    start_after_recovery(cluster)
    sandbox.eventually(
        "the ignored upload is logged", lambda: bool(cluster.logged("an upload in the bucket is ignored"))
    )
    client.fill(2)
    client.await_upload(6)
    client.check_records()


def short_replica_waits_for_the_bucket(sandbox: Sandbox) -> None:
    """A replica whose log ends before the uploaded records keeps that log while it cannot read the bucket: it stays out
    of the ISR, and does not serve when it is elected. Later it serves all records, and recognizes retries."""
    client = TieredClient(
        sandbox,
        {**LITTLE_ON_DISK, "unclean.leader.election.enable": "true"},
        nodes=3,
        cluster_type=ClusterWithController,
    )
    cluster, bucket = client.cluster, client.bucket
    cluster.watch.allow_unclean_elections()
    leader = cluster.leader(EVENTS)
    (follower,) = cluster.running.keys() - {leader}
    client.fill(1)
    cluster.stop(follower)
    producer: dict[str, Any] = {"producer_id": client.new_producer_id(), "producer_epoch": 0, "base_sequence": 0}
    batch = client.new_records(2, 330)
    client.records += client.append(EVENTS, batch, None, **producer)
    client.fill(2)
    client.await_local_start(6)
    bucket.fail("get", node=follower)
    cluster.hosts[follower].start()
    sandbox.sleep(TASKS_MS)
    sandbox.expect(
        "the local starts and the size of the ISR",
        (client.local_starts(), len(cluster.image.topics[TOPIC].partitions[0].isr)),
        ([0, 6], 1),
    )

    retry = messages.produce(EVENTS, bytes(build(batch, **producer)), -1)
    cluster.hosts[leader].kill()
    sandbox.eventually("the short replica is elected", lambda: bool(cluster.logged("an elected replica leads only")))
    sandbox.sleep(1500)
    sandbox.expect(
        "the error of the elected replica",
        errors_in(client.once(retry, EVENTS, messages.BY_NAME)),
        "NOT_LEADER_OR_FOLLOWER",
    )
    sandbox.expect(
        "its local start and its warnings", (client.local_starts(), len(cluster.logged("an elected replica"))), ([0], 1)
    )
    bucket.fail("get", names.PRODUCERS)
    client.await_local_start(6)
    del client.records[6:]  # The unclean election has lost what was not uploaded.
    client.check_records()
    sandbox.expect(
        "the error for a retry that cannot be checked",
        errors_in(client.once(retry, EVENTS, messages.BY_NAME)),
        "KAFKA_STORAGE_ERROR",
    )
    client.fill(2)
    sandbox.sleep(1500)
    sandbox.expect("the uploaded end without the state of producers", client.tier().end, 6)

    loses_producers = sandbox.happens(0.4)
    for name in [name for name in bucket.objects if loses_producers and name.endswith(names.PRODUCERS)]:
        bucket.objects[name] = damaged(bucket.objects[name])
    bucket.heal()
    client.await_local_start(8)
    sandbox.sleep(1500)
    retried = client.append(EVENTS, batch, None, **producer)
    if not loses_producers:
        sandbox.expect("the result of a retry", retried, client.records[2:4])
        sandbox.expect("the log lines about lost producers", cluster.logged("uploaded producers are lost"), [])
    cluster.start()
