"""This module tests the broker's side of mirroring, with a scripted mirror that sends the batches that a test makes
up."""

from typing import Any

from odradek.core.log.producers.producer_txns import TxnMarker, marker_batch
from odradek.core.records.batch import place, scan
from odradek.core.records.build import Record, build
from odradek.core.types import TopicPartition
from odradek.core.wire import mirrors as w
from tests.support.exchanges import TS, fetched, fetched_records, fetching, produced, production
from tests.support.lab_cluster import LabCluster

TOPIC = "copy"


def source_batch(*offsets: int, epoch: int = 0, base: int | None = None, **more: Any) -> bytes:
    """A batch of the source, with a record at each of these offsets.  Its key and value are its offset."""
    found = [Record(offset, TS + offset % 1000, b"%d" % offset, b"%d" % offset) for offset in offsets]
    return bytes(build(found, base_offset=offsets[0] if base is None else base, leader_epoch=epoch, **more))


def in_transaction(*offsets: int, producer: int, sequence: int = 0) -> bytes:
    return source_batch(*offsets, producer_id=producer, producer_epoch=3, base_sequence=sequence, transactional=True)


def source_marker(offset: int, producer: int, commit: bool) -> bytes:
    batch = marker_batch(TxnMarker(producer, 3, commit, 9), TS)
    place(batch, offset, 0)
    return bytes(batch)


class ScriptedMirror:
    """This is a cluster of `count` nodes, with methods that send it a mirror's requests. With `attach` it starts with
    the mirrored topic, which has a replica on each node."""

    def __init__(self, count: int = 1, attach: bool = True, **settings: str) -> None:
        self.cluster = LabCluster(count, **settings)
        assert self.cluster.run(20_000, lambda: self.cluster.ready)
        self.count = count
        self.generation = self.resets = 0
        if attach:
            assert not self.attach().error_code

    def request(self, body: Any, node: int | None = None) -> Any:
        return self.cluster.request(node or min(self.cluster.labs), body, ms=70_000)

    def alter(self, operation: int, **fields: Any) -> w.MirrorChangeResult:
        change = w.MirrorChange(**{"name": TOPIC, "operation": operation, **fields})
        return self.request(w.AlterMirrorsRequest(topics=(change,))).topics[0]

    def attach(self, settings: dict[str, str] | None = None, **fields: Any) -> w.MirrorChangeResult:
        configs = tuple(w.MirrorSetting(name=name, value=value) for name, value in (settings or {}).items())
        plain = {"owner": b"1" * 16, "source_cluster_id": "old", "source_topic_id": b"t" * 16, "num_partitions": 1}
        result = self.alter(w.ATTACH, **{**plain, "replication_factor": self.count, "configs": configs, **fields})
        self.generation = self.generation if result.error_code else result.generation
        return result

    def reset(self, start: int) -> None:
        starts = (w.MirrorStart(resets=self.resets, start_offset=start),)
        assert not self.alter(w.RESET, generation=self.generation, partitions=starts).error_code
        self.resets += 1

    def appending(self, end: int, *batches: bytes, timeout_ms: int = 5000, **fields: Any) -> w.AppendMirrorsRequest:
        append = w.MirrorAppend(**{"resets": self.resets, "expected_end": end, "records": b"".join(batches), **fields})
        topic = w.MirrorAppendTopic(name=TOPIC, generation=self.generation, partitions=(append,))
        return w.AppendMirrorsRequest(timeout_ms=timeout_ms, topics=(topic,))

    def append(self, end: int, *batches: bytes, **fields: Any) -> w.MirrorPosition:
        return self.request(self.appending(end, *batches, **fields), self.leader).topics[0].partitions[0]

    def described(self) -> w.DescribedMirror:
        return self.request(w.DescribeMirrorsRequest(with_partitions=True), self.leader).topics[0]

    def promote(self) -> None:
        assert not self.alter(w.PROMOTE).error_code
        assert self.cluster.run(30_000, lambda: not any(self.log(node).mirrored for node in self.cluster.labs))

    @property
    def leader(self) -> int:
        """The node that leads partition 0, as soon as there is one."""
        labs = self.cluster.labs
        assert self.cluster.run(60_000, lambda: any(lab.node.broker.local_leader(TOPIC, 0) for lab in labs.values()))
        return next(node for node, lab in labs.items() if lab.node.broker.local_leader(TOPIC, 0))

    @property
    def followers(self) -> list[int]:
        return [node for node in self.cluster.labs if node != self.leader]

    def log(self, node: int | None = None) -> Any:
        broker = self.cluster.labs[node or self.leader].node.broker
        return broker.replicas.by_partition[TopicPartition(broker.topics[TOPIC].id, 0)].log

    def start(self, node: int) -> None:
        self.cluster.up(node)
        assert self.cluster.run(60_000, lambda: self.cluster.ready)

    def fetch(self, offset: int, **more: Any) -> Any:
        return fetched(self.cluster.request(self.leader, fetching(TOPIC, (0, offset), **more), 12))

    def offsets(self) -> list[int]:
        """Return the offsets of all records that a consumer gets, including transaction markers."""
        found, at = [], self.log().start
        while (data := self.fetch(at)).high_watermark > at:
            found += [record.offset for record in fetched_records(data) if record.offset >= at]
            at = [header.next_offset for _, header in scan(data.records)][-1]
        return found

    def produce(self, data: bytes) -> Any:
        return produced(self.cluster.request(self.leader, production(TOPIC, data), 12))
