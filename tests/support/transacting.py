"""This module has a transactional producer of both transaction versions, and a reader of committed records, for tests
of one node or of three."""

from collections import Counter
from typing import Any

from odradek.core import effects as ef
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.shard import TxnShard
from odradek.core.records.build import Record
from odradek.core.wire import transactions as wire
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from odradek.sim.clients import txn_messages
from odradek.sim.clients.scripted import requests
from tests.support.exchanges import TS, booted, coordinating, create, fetch, produced
from tests.support.lab import Client, Lab
from tests.support.lab_cluster import LabCluster

STATE = "__transaction_state"
ONE_SHARD = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
TIMEOUT_MS = 60_000


class Transactor:
    """This is a transactional producer that writes to the topic "t". Methods whose names end in -ing return a request
    and its version; the others send it, and return the error code."""

    def __init__(self, client: Client, name: str = "x", v2: bool = False, cluster: LabCluster | None = None) -> None:
        self.client, self.name, self.v2, self.cluster = client, name, v2, cluster
        self.pair = (-1, -1)
        self.sequences: Counter[Any] = Counter()

    def request(self, body: Any, version: int, client: Client | None = None) -> Any:
        client = client or self.client
        client.send(body, version)
        if self.cluster is not None:
            assert self.cluster.run(30_000, client.responses_waiting)
        return client.take()

    @property
    def producer(self) -> txn_messages.ProducerIdentity:
        return txn_messages.ProducerIdentity(self.name, *self.pair)

    @property
    def identity(self) -> dict[str, Any]:
        return self.producer._asdict()

    def _learn(self, response: Any) -> int:
        if response.producer_id >= 0:
            self.pair = (response.producer_id, response.producer_epoch)
        return response.error_code

    def init(self, version: int = 5, timeout_ms: int = TIMEOUT_MS) -> int:
        return self._learn(self.request(requests.init_request(self.producer, timeout_ms), version))

    def adding(self, *indexes: int, topic: str = "t", version: int = 3) -> tuple[Any, int]:
        fields = self.identity | {"topics": (wire.AddPartitionsToTxnTopic(name=topic, partitions=indexes),)}
        return wire.AddPartitionsToTxnRequest(**{f"v3_and_below_{k}": v for k, v in fields.items()}), version

    def add(self, *indexes: int, **more: Any) -> list[int]:
        return added(self.request(*self.adding(*indexes, **more)))

    def producing(self, value: bytes, index: int = 0) -> tuple[Any, int]:
        sequence = self.sequences[self.pair, index]
        self.sequences[self.pair, index] += 1
        records = [Record(0, TS, b"k", value)]
        request = requests.batch_request(self.producer, sequence, ("t", index), records, timeout_ms=1000)
        return request, 12 if self.v2 else 9

    def produce(self, value: bytes, index: int = 0, at: Client | None = None) -> int:
        return produced(self.request(*self.producing(value, index), at)).error_code

    def write(self, value: bytes, index: int = 0, at: Client | None = None) -> None:
        assert self.v2 or self.add(index) == [0]
        assert self.produce(value, index, at) == 0

    def ending(self, commit: bool = True) -> tuple[Any, int]:
        return requests.end_request(self.producer, commit=commit), 5 if self.v2 else 3

    def end(self, commit: bool = True) -> int:
        return self._learn(self.request(*self.ending(commit)))

    def offset(
        self, offset: int, index: int = 0, add: bool = True, version: int = 3, at: Client | None = None, **member: Any
    ) -> int:
        """Commit an offset of group "g" in the transaction."""
        if add and not self.v2:
            assert self.request(wire.AddOffsetsToTxnRequest(group_id="g", **self.identity), 3).error_code == 0
        return self.request(*self.committing(offset, index, version, **member), at).topics[0].partitions[0].error_code

    def committing(self, offset: int, index: int = 0, version: int = 3, **member: Any) -> tuple[Any, int]:
        part = wire.TxnOffsetCommitRequestPartition(partition_index=index, committed_offset=offset)
        topics = (wire.TxnOffsetCommitRequestTopic(name="t", partitions=(part,)),)
        request = wire.TxnOffsetCommitRequest(group_id="g", topics=topics, **self.identity, **member)
        return request, 5 if self.v2 else version

    def described(self) -> Any:
        return self.request(wire.DescribeTransactionsRequest(transactional_ids=(self.name,)), 0).transaction_states[0]

    def marking(self, topic: str = "t", **more: Any) -> wire.WriteTxnMarkersRequest:
        return requests.marker_request(self.producer, (topic, 0), **more)


def added(response: Any) -> list[int]:
    return [result.partition_error_code for result in response.results_by_topic_v3_and_below[0].results_by_partition]


def with_producer(v2: bool = False, config: dict[str, str] | None = None, **more: Any) -> tuple[Lab, Transactor]:
    """A node with two partitions of "t", and a producer that has its first epoch."""
    lab, client = booted(config=ONE_SHARD | (config or {}), **more)
    create(client, "t", 2)
    assert client.request(coordinating("x", 6, 1)).coordinators[0].error_code == 0
    return lab, another(lab, "x", v2)


def another(lab: Lab, name: str, v2: bool = False) -> Transactor:
    producer = Transactor(lab.connect(), name, v2)
    assert producer.init() == 0
    return producer


def with_idle_ids(lab: Lab, names: list[str]) -> None:
    """Initialise a transactional id for each name, and never use it."""
    client = lab.connect()
    for name in names:
        assert Transactor(client, name).init() == 0


def restarted(lab: Lab, *producers: Transactor, clean: bool = False) -> Lab:
    again = Lab(files=lab.stop() if clean else lab.files, config=ONE_SHARD, limits=lab.node.limits).boot()
    for producer in producers:
        producer.client = again.connect()
    return again


def with_remote_leader(v2: bool = False, **settings: str) -> tuple[LabCluster, Transactor]:
    """Return a cluster of three nodes and a producer. Node 1 is the coordinator, node 2 leads "t", and node 3 is the
    next replica of both."""
    cluster = LabCluster(**settings)
    assert cluster.run(20_000, lambda: cluster.ready)
    create_assigned(cluster, {STATE: (1, 3, 2), "t": (2, 3, 1)})
    producer = Transactor(cluster.client(1), "x", v2, cluster)
    assert producer.init() == 0
    return cluster, producer


def create_assigned(cluster: LabCluster, replicas: dict[str, tuple[int, ...]]) -> None:
    """Create topics of one partition, with these replicas."""
    for name, nodes in replicas.items():
        assignments = (CreatableReplicaAssignment(partition_index=0, broker_ids=nodes),)
        topic = CreatableTopic(name=name, num_partitions=-1, replication_factor=-1, assignments=assignments)
        assert cluster.request(1, CreateTopicsRequest(topics=(topic,))).topics[0].error_code == 0
    cluster.run(1_000)


def shard(lab: Lab) -> TxnShard:
    return TRANSACTIONS.of(lab.node.broker).shards.hosts[0].shard


def hold_appends(lab: Lab, topic: str) -> None:
    """Keep appends to partition 0 of the topic from completing until `release_appends` is called."""
    name = lab.node.broker.leader_of(topic, 0).log.name
    lab.hold = lambda effect: isinstance(effect, ef.Append) and effect.file.startswith(f"{name}/")


def release_appends(lab: Lab) -> None:
    lab.hold = lambda effect: False
    lab.release()


def visible(client: Client, index: int = 0, offset: int = 0, **more: Any) -> list[bytes]:
    """What a consumer with read_committed gets from "t"."""
    found = []
    while (data := fetch(client, "t", offset, index, isolation=1, **more)).records:
        delivered, offset = txn_messages.committed(data, offset)
        found += [record.value for record in delivered]
    assert data.error_code == 0
    return found
