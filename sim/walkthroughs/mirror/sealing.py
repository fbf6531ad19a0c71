"""These walkthroughs promote a copy whose brokers or disks fail (`docs/operating/moving-from-kafka.md`).

A promotion is complete when the leader of each partition has *sealed* its log: it has aborted the open transactions,
has synced the log, and has reported that to the controller in a checkpoint.
"""

from typing import Any, Final

from odradek.core.effects import Append
from odradek.core.records.build import Record, build
from odradek.core.wire import mirrors as wire
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.mirror.batches import FOREIGN_PRODUCER, PlacedTopic, mirror_append
from odradek.sim.walkthroughs.mirror.migration import ORDERS, TOPIC
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import StorageCluster
from odradek.sim.walkthroughs.storage.devices import Calls

WIDE: Final = 101
"""A number of partitions that a node does not seal in one step."""


def _described(client: SandboxClient, name: str = TOPIC, index: int = 0) -> wire.DescribedMirror:
    request = wire.DescribeMirrorsRequest(topics=(name,), with_partitions=True)
    described: wire.DescribedMirror = client.once(request, (name, index)).topics[0]
    return described


def _open_transaction(client: SandboxClient, offset: int = 0) -> bytes:
    """Build a batch of one record, in a transaction of the source's leader epoch 3."""
    records = [Record(offset, client.sandbox.now_ms, None, b"uncommitted", ())]
    header: dict[str, Any] = {
        "producer_id": FOREIGN_PRODUCER,
        "producer_epoch": 0,
        "base_sequence": offset,
        "leader_epoch": 3,
    }
    return bytes(build(records, base_offset=offset, transactional=True, **header))


def _check_promoted(client: SandboxClient, index: int = 0) -> None:
    """Wait for the promotion. The copied transaction must then be aborted, and hold up no consumer."""
    client.sandbox.eventually("the state of the topic", lambda: _described(client, TOPIC, index).state, wire.PROMOTED)
    records = client.produce((TOPIC, index))
    client.sandbox.expect("the committed records", client.read((TOPIC, index), committed=True), records)


def promotion_outlasts_a_broker(sandbox: Sandbox) -> None:
    """An append completes although the controller dies with its checkpoint. A promotion waits for the partition of that
    node, and the other partitions stay sealed meanwhile."""
    cluster = SandboxCluster(sandbox, {"min.insync.replicas": 1}, nodes=3)
    client = SandboxClient(cluster)
    topic = PlacedTopic(client, TOPIC, num_partitions=3, replication_factor=1)
    cluster.settle()
    is_active = "kafka_controller_kafkacontroller_activecontrollercount"
    (controller,) = [host for name, host in cluster.hosts.items() if cluster.metrics(name).value(is_active)]
    index = sandbox.rng.choice([index for index in range(3) if cluster.leader((TOPIC, index)) != controller.name])
    append = mirror_append(
        TOPIC, topic.generation, partition_index=index, expected_end=0, records=_open_transaction(client)
    )
    controller.pause(200)
    client.send(append, (TOPIC, index))
    sandbox.sleep(100)
    controller.kill()
    sandbox.expect("the error of the append", errors_in(client.receive()), "")

    promotion = wire.MirrorChange(name=TOPIC, operation=wire.PROMOTE)
    client.succeed(wire.AlterMirrorsRequest(topics=(promotion,)))
    sandbox.sleep(4000)
    described = _described(client, TOPIC, index)
    sandbox.expect("the state and the seal", (described.state, described.partitions[0].sealed), (wire.PROMOTING, True))
    before = [node.broker.metadata.image.mirrors for node in cluster.running.values()]
    sandbox.sleep(1000)
    is_idle = before == [node.broker.metadata.image.mirrors for node in cluster.running.values()]
    sandbox.require(is_idle, "a sealed partition sends further checkpoints")
    cluster.start()
    _check_promoted(client, index)


def promotion_outlasts_a_full_disk(sandbox: Sandbox) -> None:
    """An append that a full disk refuses leaves no gap, and a promotion completes only when its abort marker is on the
    disk. A wide topic is promoted without delay, and a damaged one not at all."""
    cluster = StorageCluster(sandbox, {"durability": sandbox.rng.choice(("sync", "replicated"))})
    client = cluster.client
    topic = PlacedTopic(client, TOPIC)
    topic.append([_open_transaction(client)])
    (file,) = [name for name, content in cluster.files(suffix=".log").items() if b"uncommitted" in content]
    append = mirror_append(TOPIC, topic.generation, expected_end=1, records=_open_transaction(client, 1))
    with cluster.device.failing(Calls(Append, file), "ENOSPC"):
        for _ in range(3):
            sandbox.expect("the error on a full disk", errors_in(client.once(append)), "KAFKA_STORAGE_ERROR")
    client.succeed(append)
    sandbox.expect("the offsets of the copy", [record.offset for record in client.read(ORDERS)], [0, 1])
    with cluster.device.failing(Calls(Append, file), "ENOSPC"):
        topic.promote()
        sandbox.sleep(2000)
        sandbox.expect("the state on a full disk", _described(client).state, wire.PROMOTING)
    _check_promoted(client)

    PlacedTopic(client, "wide", num_partitions=WIDE).promote()
    sandbox.expect("the state of a wide topic", _described(client, "wide").state, wire.PROMOTED)
    _check_damaged_copy(cluster)


def _check_damaged_copy(cluster: StorageCluster) -> None:
    client, sandbox = cluster.client, cluster.sandbox
    topic = PlacedTopic(client, "damaged")
    topic.append([bytes(build([Record(0, sandbox.now_ms, None, b"fragile", ())]))])
    sandbox.sleep(1500)
    for file, content in cluster.files(suffix=".log").items():
        if b"fragile" in content:
            cluster.host.disk.flip(file, content.index(b"fragile"), 1, sandbox.world.now)
    sandbox.require(client.fetch((topic.name, 0), 0).error_code, "a damaged batch is served")
    append = mirror_append(topic.name, topic.generation, expected_end=1, records=_open_transaction(client, 1))
    sandbox.require(errors_in(client.once(append)), "a damaged copy takes records")
    topic.promote()
    described = _described(client, topic.name)
    sandbox.expect("the state of a damaged copy", described.state, wire.PROMOTING)
    sandbox.require(all(status.error_code for status in described.partitions), "a damaged copy seems healthy")
    client.delete_topic(topic.name)
