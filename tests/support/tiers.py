"""These helpers set up and read tiered topics in a `Lab` or a `LabCluster`."""

from typing import Any

import attrs

from odradek.core import effects as ef
from odradek.core.controller.state.image import PartitionImage
from odradek.core.features.tiering.layout import names
from odradek.core.limits import Limits
from odradek.core.log.partition.log import Log
from odradek.core.records.batch import parse, scan
from odradek.core.types import TopicPartition
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from tests.support.exchanges import (
    batch,
    create,
    creation,
    fetched,
    fetched_records,
    fetching,
    listing,
    produce,
    produced,
    production,
)
from tests.support.lab import Client, Lab
from tests.support.lab_cluster import LabCluster

CHECK_MS = 1000
STORE = {
    "remote.storage.url": "file:///bucket",
    "remote.storage.description.interval.ms": "0",
    "remote.log.manager.task.interval.ms": str(CHECK_MS),
    "log.retention.check.interval.ms": str(CHECK_MS),
    "log.trash.ms": "0",
    "log.segment.delete.delay.ms": "0",
}
TIERED = {"remote_storage_enable": "true", "segment_bytes": "1024", "local_retention_bytes": "1", "retention_ms": "-1"}
GARBAGE_MS = 700_000
"""The time after which unused objects have been deleted from the bucket."""
SMALL = Limits(tier_chunk_bytes=400, tier_part_bytes=800, tier_page_entries=3, tier_scan_ms=80_000)


def tiered_lab(config: dict[str, str] | None = None, limits: dict[str, int] | None = None, **more: Any) -> Lab:
    """A node with a store, whose chunks, parts and pages are small."""
    return Lab(config=STORE | (config or {}), limits=attrs.evolve(SMALL, **(limits or {})), **more).boot()


def value(offset: int) -> bytes:
    return b"%06d" % offset + bytes(100)


def fill(lab: Lab, client: Client, offsets: range, name: str = "t") -> None:
    """Produce one batch for each offset, with the time of the node's clock as its timestamp."""
    for offset in offsets:
        assert produce(client, name, batch(value(offset), ts=lab.wall)).base_offset == offset


def filled(count: int = 60, lab: Lab | None = None, **settings: str) -> tuple[Lab, Client]:
    """A node whose topic `t` has had time to upload its closed segments, of five records each."""
    lab = lab or tiered_lab()
    client = lab.connect()
    create(client, "t", **TIERED | settings)
    fill(lab, client, range(count))
    lab.sleep(2 * CHECK_MS)
    return lab, client


def log_of(lab: Lab, name: str = "t") -> Log:
    broker = lab.node.broker
    return broker.replicas.by_partition[TopicPartition(broker.topics[name].id, 0)].log


def waited(lab: Lab, client: Client, body: Any, version: int | None = None, ms: int = 2000) -> Any:
    """Send a request, let up to `ms` pass until its response comes, and return the response."""
    client.send(body, version)
    for _ in range(ms // 10):
        if client.responses_waiting():
            break
        lab.sleep(10)
    return client.take()


def read(lab: Lab, client: Client, offset: int, **more: Any) -> Any:
    """One partition's response to a fetch that may wait for the store."""
    return fetched(waited(lab, client, fetching("t", (0, offset), wait_ms=500, **more), 12))


def read_from(lab: Lab, client: Client, offset: int) -> list[bytes]:
    """Every value from an offset on."""
    found = []
    while offset < log_of(lab).end:
        data = read(lab, client, offset)
        assert data.error_code == 0, data
        found += [record.value for record in fetched_records(data) if record.offset >= offset]
        offset = list(scan(bytes(data.records)))[-1][1].next_offset
    return found


def offset_for(lab, client, timestamp, **more):
    return waited(lab, client, listing("t", timestamp), **more).topics[0].partitions[0]


def deleting(offset):
    topic = DeleteRecordsTopic(name="t", partitions=(DeleteRecordsPartition(offset=offset),))
    return DeleteRecordsRequest(topics=(topic,), timeout_ms=1000)


def delete_before(lab, client, offset):
    return waited(lab, client, deleting(offset)).topics[0].partitions[0]


def fails(why, kind=ef.ObjectEffect):
    return lambda effect: why if isinstance(effect, kind) else None


def stored(lab):
    return [name for name in map(names.parse_name, sorted(lab.objects)) if name is not None]


def remove_objects(lab, suffix):
    for name in [name for name in lab.objects if name.endswith(suffix)]:
        del lab.objects[name]


def restarted(lab, **more):
    lab = tiered_lab(files=lab.files, objects=lab.objects, **more)
    return lab, lab.connect()


def append(lab, data):
    """Append a batch of a transaction, or a marker, without a coordinator."""
    log, buffer = log_of(lab), memoryview(bytearray(data))
    lab.act(lambda now, out: log.append(buffer, parse(buffer), log.latest_epoch, now, out))


class TieredCluster(LabCluster):
    """This is a cluster with the tiered topic `t` on brokers 1 to `replicas`, and a dedicated controller."""

    def __init__(self, replicas: int = 3, **settings: str) -> None:
        roles = dict.fromkeys(range(1, replicas + 1), "broker") | {replicas + 1: "controller"}
        super().__init__(replicas + 1, roles, min_insync_replicas="1", **STORE)
        self.controller_id = replicas + 1
        assert self.run(30_000, lambda: self.ready)
        request = creation("t", **TIERED | settings)
        request.topics[0].replication_factor = replicas
        assert self.request(1, request).topics[0].error_code == 0

    @property
    def state(self) -> PartitionImage:
        return self.labs[self.controller_id].node.broker.metadata.image.topics["t"].partitions[0]

    @property
    def leader(self) -> int:
        """The node that knows that it leads; 0 if there is none."""
        lab = self.labs.get(self.state.leader)
        return self.state.leader if lab is not None and lab.node.broker.local_leader("t", 0) is not None else 0

    @property
    def followers(self) -> list[int]:
        return [node for node in self.state.replicas if node != self.state.leader]

    def up(self, node: int) -> Lab:
        if node in self.labs:
            self.kill(node)
        return super().up(node)

    def log(self, node: int = 0) -> Log:
        return log_of(self.labs[node or self.leader])

    def settle(self) -> None:
        """Wait until all replicas are in sync, and have had time to upload and delete."""
        self.run(2 * CHECK_MS)
        assert self.run(60_000, lambda: len(self.state.isr) == len(self.state.replicas))
        self.run(2 * CHECK_MS)

    def produce(self, data: bytes) -> Any:
        return produced(self.request(self.leader, production("t", data, timeout_ms=60_000), 12, 60_000))

    def fill(self, count: int) -> None:
        """Write the values of the next offsets, and let them be uploaded."""
        for _ in range(count):
            assert self.produce(batch(value(self.log().end))).error_code == 0
        self.run(2 * CHECK_MS)

    def delete_before(self, offset: int) -> Any:
        return self.request(self.leader, deleting(offset)).topics[0].partitions[0]

    def read(self, node: int, offset: int = 0) -> list[bytes]:
        """Every value from an offset on, as one replica serves it."""
        found = []
        while offset < self.log(node).end:
            data = fetched(self.request(node, fetching("t", (0, offset), wait_ms=500), 12))
            assert (data.error_code, bool(data.records)) == (0, True), data
            found += [record.value for record in fetched_records(data)]
            offset = fetched_records(data)[-1].offset + 1
        return found
