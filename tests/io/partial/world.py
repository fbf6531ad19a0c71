"""A simulated cluster, and beside it a model of all that was put into it. The model is the truth for every reading.

Invariant: the cluster changes only while it has no fault, so the model is never in doubt. No tool is asked for it.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record
from odradek.core.security.acl import CLUSTER_NAME
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.io.client import TopicPartition
from odradek.io.client.errors import ServerError
from odradek.io.client.link import Link
from odradek.sim.clients import txn_messages
from odradek.sim.clients.contents import codes
from odradek.sim.clients.scripted import requests
from tests.support.lab_cluster import LabCluster
from tests.support.tool_lab import ADMIN, ToolLab, secured

ALICE = "alice"
"""She has every permission, except those that `World.deny` takes away."""
NODES = (1, 2, 3)
TOPICS, GROUPS, TXNS = ("t0", "t1", "t2"), ("g0", "g1", "g2"), ("x0", "x1", "x2")
"""Each group and each transactional id has another coordinator."""
QUEUE = "q0"
CLUSTER = f"CLUSTER {CLUSTER_NAME}"
DAY_MS = 86_400_000
RETENTION_MS = 30 * DAY_MS
QUOTA = 10**9
SLOW_ROUND_TRIP_MS = 300
FENCING_S = 15
"""After this time a node that is away has been fenced, and its partitions have other leaders if they can."""
VERSIONS = txn_messages.DIALECTS["v1"]


class Fate(Enum):
    """What a consumer with read_committed learns about an offset."""

    COMMITTED = auto()
    OPEN = auto()
    ABORTED = auto()
    MARKER = auto()


@dataclass
class Log:
    """One partition. Its records have the value `{"n": N}`, where N is unique in the cluster."""

    replicas: Sequence[int]
    start: int = 0
    size: int = 0
    """The bytes of each replica."""
    entries: list[tuple[Fate, int]] = field(default_factory=list)
    """The fate and the number of the record at each offset."""

    @property
    def end(self) -> int:
        return len(self.entries)

    @property
    def stable_end(self) -> int:
        return next((offset for offset, (fate, _) in enumerate(self.entries) if fate is Fate.OPEN), self.end)

    def numbers(self, *fates: Fate) -> list[int]:
        return [number for fate, number in self.entries[self.start :] if fate in fates]

    @property
    def committed(self) -> list[int]:
        return self.numbers(Fate.COMMITTED)

    @property
    def readable(self) -> bool:
        """Whether a consumer with read_committed gets a record."""
        return any(fate is Fate.COMMITTED for fate, _ in self.entries[self.start : self.stable_end])

    @property
    def hides_committed(self) -> bool:
        """Whether an open transaction hides records of others."""
        return any(fate is Fate.COMMITTED for fate, _ in self.entries[self.stable_end :])


@dataclass
class Txn:
    """A transactional id. `written` has the partition and the offset of its open transaction's only record."""

    identity: txn_messages.ProducerIdentity
    state: str = "Empty"
    written: tuple[TopicPartition, int] | None = None


class Fault(Enum):
    """What can be wrong with one node."""

    HUNG = auto()
    KILLED = auto()
    CUT_FROM_NODES = auto()
    CUT_FROM_CLIENTS = auto()


class World:
    """Three nodes. With one `coordinator_replicas`, no node can take over the groups and transactions of another."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, coordinator_replicas: int) -> None:
        settings = secured([ALICE]) | {
            "min.insync.replicas": "1",
            "log.trash.ms": str(DAY_MS),
            "transaction.max.timeout.ms": str(DAY_MS),
            "transaction.state.log.num.partitions": "3",
            "transaction.state.log.min.isr": "1",
            "share.coordinator.state.topic.num.partitions": "1",
            "delegation.token.secret.key": "k" * 32,
            "share.coordinator.state.topic.replication.factor": str(coordinator_replicas),
            "offsets.topic.replication.factor": str(coordinator_replicas),
            "transaction.state.log.replication.factor": str(coordinator_replicas),
        }
        self.lab = ToolLab(monkeypatch, LabCluster(len(NODES), boot_id="boot", **settings), users=[ALICE])
        self._admin = self.lab.admin
        self.coordinator_replicas = coordinator_replicas
        self.logs: dict[TopicPartition, Log] = {}
        self.trash: list[str] = []
        self.offsets: dict[str, dict[TopicPartition, int]] = {}
        """The committed offsets of each group."""
        self.queue: dict[TopicPartition, int] | None = None
        """The start offsets of the share group `QUEUE`, once it exists."""
        self.txns: dict[str, Txn] = {}
        self.denials: set[tuple[str, str]] = set()
        """The operations and resources that `ALICE` is denied, such as ("READ", "TOPIC t0")."""
        self.faults: dict[int, Fault] = {}
        self._last_number = 0
        self._former_readers: dict[str, list[str]] = {}
        self.lab.allow(ALICE, "ALL TOPIC *", "ALL GROUP *", "ALL TRANSACTIONAL_ID *", "ALL CLUSTER")
        self._admin.set_password("carol", "secret")
        self._admin.alter_quotas((("user", "carol"),), {"producer_byte_rate": QUOTA})
        self.token = self._admin.create_token(ALICE)

    # -- the truth

    @property
    def topics(self) -> list[str]:
        return sorted({partition.topic for partition in self.logs})

    def logs_of(self, *topics: str) -> dict[TopicPartition, Log]:
        return {partition: log for partition, log in self.logs.items() if partition.topic in topics}

    def may(self, user: str, operation: str, resource: str) -> bool:
        return user == ADMIN or self.denials.isdisjoint({(operation, resource), ("ALL", resource)})

    def has_obstacle(self, user: str) -> bool:
        """Whether a fault or a denial may keep a reading from being complete."""
        return bool(self.faults) or (user != ADMIN and bool(self.denials))

    # -- changes

    def create_topic(self, name: str, assignment: Sequence[Sequence[int]]) -> None:
        self._admin.create_topics([name], assignment=assignment, configs={"retention.ms": str(RETENTION_MS)}).checked()
        self.logs |= {TopicPartition(name, number): Log(replicas) for number, replicas in enumerate(assignment)}
        # Odradek gives the readers of a deleted topic the offset 0 in its namesake. This makes the model sure of it.
        starts = dict.fromkeys(self.logs_of(name), 0)
        for group in self._former_readers.pop(name, ()):
            self._admin.commit(group, starts)
            self.offsets.setdefault(group, {}).update(starts)
        self._settle()

    def delete_topic(self, name: str) -> None:
        for txn_id, txn in self.txns.items():
            if txn.written and txn.written[0].topic == name:
                self.end_transaction(txn_id, commits=False)
        self._admin.delete_topics([name]).checked()
        self.trash.append(name)
        self._former_readers[name] = [g for g, offsets in self.offsets.items() if name in {at.topic for at in offsets}]
        for partition in self.logs_of(name):
            for table in (self.logs, self.queue or {}, *self.offsets.values()):
                table.pop(partition, None)
        self.offsets = {group: offsets for group, offsets in self.offsets.items() if offsets}  # The others end.
        self._settle()

    def produce(self, partition: TopicPartition, count: int) -> None:
        self.lab.produce(*partition, *(self._append(partition, Fate.COMMITTED) for _ in range(count)))
        self._settle()

    def delete_records(self, partition: TopicPartition, before: int) -> None:
        self._admin.delete_records({partition: before}).checked()
        self.logs[partition].start = before
        self._settle()

    def commit(self, group: str, partition: TopicPartition, offset: int) -> None:
        self._admin.commit(group, {partition: offset})
        self.offsets.setdefault(group, {})[partition] = offset
        self._settle()

    def start_queue(self, partition: TopicPartition, offset: int) -> None:
        self._admin.set_share_offsets(QUEUE, {partition: offset})
        self.queue = (self.queue or {}) | {partition: offset}
        self._settle()

    def begin_transaction(self, name: str, partition: TopicPartition) -> None:
        """Write one record in a new epoch, and leave the transaction open."""
        request = InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=DAY_MS)
        issued = self._to_coordinator(name, request, VERSIONS.init)
        identity = txn_messages.ProducerIdentity(name, issued.producer_id, issued.producer_epoch)
        self._to_coordinator(name, txn_messages.add_partitions(identity, [partition]), VERSIONS.add)
        self.txns[name] = Txn(identity, "Ongoing", (partition, self.logs[partition].end))
        record = Record(0, self.lab.now_ms, None, self._append(partition, Fate.OPEN))
        batch = requests.batch_request(identity, 0, partition, [record])
        self._admin.retry(lambda: _checked(self._admin.node(self._admin.leader(partition)), batch, 9))
        self._settle()

    def end_transaction(self, name: str, *, commits: bool) -> None:
        txn = self.txns[name]
        self._to_coordinator(name, requests.end_request(txn.identity, commit=commits), VERSIONS.end)
        partition, offset = txn.written
        entries = self.logs[partition].entries
        entries[offset] = Fate.COMMITTED if commits else Fate.ABORTED, entries[offset][1]
        entries.append((Fate.MARKER, 0))
        self.txns[name] = Txn(txn.identity, "CompleteCommit" if commits else "CompleteAbort")
        self._settle()

    def deny(self, operation: str, resource: str) -> None:
        self.lab.deny(ALICE, f"{operation} {resource}")
        self.denials.add((operation, resource))

    def _append(self, partition: TopicPartition, fate: Fate) -> bytes:
        self._last_number += 1
        self.logs[partition].entries.append((fate, self._last_number))
        return json.dumps({"n": self._last_number}).encode()

    def _to_coordinator(self, name: str, request: object, version: int) -> Any:
        return self._admin.retry(lambda: _checked(self._admin.coordinator(name, transactional=True), request, version))

    def _settle(self) -> None:
        """Let the followers learn of a change, and note the sizes, which a node that is killed could not tell."""
        self.lab.sleep(1)
        for (topic, number), log in self.logs.items():
            broker = self.lab.cluster.labs[log.replicas[0]].node.broker
            log.size = broker.replicas.by_partition[broker.topics[topic].id, number].log.size

    # -- faults

    def strike(self, node: int, fault: Fault) -> None:
        cluster = self.lab.cluster
        self.faults[node] = fault
        match fault:
            case Fault.HUNG:
                cluster.pause(node)
            case Fault.KILLED:
                cluster.kill(node)
            case Fault.CUT_FROM_NODES:
                cluster.cut |= {pair for other in NODES for pair in ((node, other), (other, node)) if other != node}
            case Fault.CUT_FROM_CLIENTS:
                self.lab.line.unreachable.add(node)

    def heal(self) -> None:
        """End all faults, and wait until the cluster has recovered."""
        cluster = self.lab.cluster
        cluster.cut.clear()
        self.lab.line.unreachable.clear()
        for node, fault in self.faults.items():
            match fault:
                case Fault.HUNG:
                    cluster.resume(node)
                case Fault.KILLED:
                    cluster.up(node)
                case Fault.CUT_FROM_NODES:
                    cluster.disconnect(node)  # The lab has dropped frames, which TCP would send again.
        self.faults.clear()
        self.lab.sleep(FENCING_S)
        self._admin.close()
        self._admin.forget()


def _checked(link: Link, request: Any, version: int) -> Any:
    response = link.ask(request, highest=version)
    if errors := set(codes(response)):
        error = ServerError(min(errors), type(request).__name__)
        error.retriable |= error.code == ErrorCode.CONCURRENT_TRANSACTIONS
        raise error
    return response


def furnished(monkeypatch: pytest.MonkeyPatch, coordinator_replicas: int = 1) -> World:
    """A world in which each node has something that no other has. No transaction hides a committed record."""
    world = World(monkeypatch, coordinator_replicas)
    world.create_topic("t0", [[1], [2], [3]])
    world.create_topic("t1", [[1, 2, 3], [2, 3, 1]])
    world.create_topic("t2", [[3], [1], [2]])
    world.produce(TopicPartition("t2", 0), 1)
    world.delete_topic("t2")
    for partition in world.logs:
        world.produce(partition, 3 + partition.partition)
    for number, (group, txn) in enumerate(zip(GROUPS, TXNS, strict=True)):
        world.commit(group, TopicPartition("t0", number), 1)
        world.commit(group, TopicPartition("t1", 0), 2)
        world.begin_transaction(txn, TopicPartition("t0", number))
    world.end_transaction("x0", commits=True)
    world.start_queue(TopicPartition("t1", 1), 1)
    return world
