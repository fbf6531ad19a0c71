"""This module has a cluster for tests of the gate, with brokers that have other buckets, and forced repairs."""

from random import Random
from typing import Any

from odradek.core.controller.state.gate_records import NO_EVIDENCE, CopyEvidence
from odradek.core.controller.state.identity import Identity
from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.log.partition.log import Log
from odradek.core.log.store import log_name
from odradek.core.offline.ports import StoppedNode
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.offline.survey import Survey
from odradek.core.types import NodeId, Now, TopicPartition
from odradek.core.wire import placement
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.core.wire.tiers import KEEP_LOCAL
from odradek.io.tools.health.evidence import NodeEvidence, parse_state
from odradek.io.tools.health.findings import Finding
from odradek.io.tools.health.holds import held_records
from odradek.sim.operating.files import SimulatedFiles
from odradek.sim.world.bucket import Objects
from odradek.sim.world.disk import Disk
from tests.support import exchanges as x
from tests.support import tiers
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import create_assigned

QUIET = {"broker.heartbeat.interval.ms": "1000", "broker.session.timeout.ms": "3000", "log.trash.ms": "60000"}
KEPT_LOCALLY = tiers.TIERED | {"local_retention_bytes": "-1", "local_retention_ms": "604800000"}


class GatedCluster(LabCluster):
    """A cluster with a dedicated controller, and the topic `t`, whose one partition is on the brokers `replicas`.

    Each broker in `strays` has a bucket of its own. `settings` are those of the topic.
    """

    def __init__(self, brokers=3, replicas=(1, 2, 3), strays=(), min_isr=2, limits=None, **settings: str) -> None:
        self.controller_id = brokers + 1
        self.buckets = {node: Objects() for node in strays}
        roles = dict.fromkeys(range(1, brokers + 1), "broker") | {self.controller_id: "controller"}
        super().__init__(brokers + 1, roles, limits=limits, min_insync_replicas=str(min_isr), **tiers.STORE | QUIET)
        assert self.run(30_000, lambda: self.ready)
        create_assigned(self, {"t": tuple(replicas)})
        self.partition = TopicPartition(self.image.topics["t"].topic_id, 0)
        self.configure(**{"segment_bytes": "1024"} | settings)
        self.values: list[bytes] = []
        """The values of the acknowledged records, by their offsets."""

    def up(self, node: int) -> Lab:
        lab = super().up(node)
        lab.objects = self.buckets.get(node, self.objects)
        return lab

    @property
    def image(self) -> Image:
        return self.labs[self.controller_id].node.broker.metadata.image

    @property
    def state(self) -> PartitionImage:
        return self.image.topics["t"].partitions[0]

    @property
    def evidence(self) -> CopyEvidence:
        return self.image.copy_evidence.get(self.partition, NO_EVIDENCE)

    @property
    def uploaded_end(self) -> int:
        return self.image.tiers[self.partition].end

    @property
    def leader(self) -> int:
        """The broker that leads, once there is one."""

        def leads():
            lab = self.labs.get(self.state.leader)
            return lab is not None and lab.node.broker.ready and lab.node.broker.local_leader("t", 0)

        assert self.run(20_000, leads), self.state
        return self.state.leader

    def log(self, node: int) -> Log | None:
        return self.labs[node].node.broker.store.logs.get(log_name(self.partition))

    def admin(self, request: Any) -> Any:
        return self.request(min(self.labs), request)

    def configure(self, **settings: str) -> None:
        assert self.admin(x.altering(x.TOPIC, "t", **settings)).responses[0].error_code == 0

    def fill(self, count: int, acks: int = -1) -> None:
        """Produce batches of one record each, with distinct keys, and give the brokers time to upload them."""
        for _ in range(count):
            value, leader = tiers.value(len(self.values)), self.leader
            data = x.batch(value, key=value[:6], ts=self.labs[leader].wall)
            result = x.produced(self.request(leader, x.production("t", data, acks=acks), 12))
            assert (result.error_code, result.base_offset) == (0, len(self.values))
            self.values.append(value)
        self.run(3 * tiers.CHECK_MS)

    def reassign(self, replicas: tuple[int, ...] | None) -> None:
        partitions = (placement.ReassignablePartition(partition_index=0, replicas=replicas),)
        topics = (placement.ReassignableTopic(name="t", partitions=partitions),)
        response = self.admin(placement.AlterPartitionReassignmentsRequest(topics=topics))
        assert response.responses[0].partitions[0].error_code == 0

    def has_moved_within(self, ms: int) -> bool:
        return self.run(ms, lambda: not self.state.removing and not self.state.adding)

    def delete_before(self, offset: int) -> int:
        """Send DeleteRecords to the leader, and return its error code."""
        return self.request(self.leader, tiers.deleting(offset)).topics[0].partitions[0].error_code

    def keep_local(self) -> int:
        return self.delete_before(KEEP_LOCAL)

    def unreadable(self) -> list[int]:
        """Return the offsets of the acknowledged records that the leader does not serve."""
        served: set[bytes | None] = set()
        for offset, value in enumerate(self.values):
            if value not in served:
                served.update(
                    x.values(x.fetched(self.request(self.leader, x.fetching("t", (0, offset), wait_ms=50), 12)))
                )
        return [offset for offset, value in enumerate(self.values) if value not in served]

    def holders(self, offset: int) -> list[int]:
        """Return the brokers that have a record in their log. The trash does not count."""
        folder, value = f"{log_name(self.partition)}/", self.values[offset]
        return [
            node
            for node, files in self.files.items()
            if any(name.startswith(folder) and value in data for name, data in files.items())
        ]

    def findings(self) -> list[Finding]:
        """Return what `odradek cluster health` says about held records."""
        nodes = []
        for node in sorted(self.labs.keys() - {self.controller_id}):
            state = parse_state(bytes(self.request(node, DescribeNodeStateRequest()).state).decode())
            nodes.append(NodeEvidence(node, None, state=state))
        return list(held_records(nodes))

    def halt(self, *nodes: int) -> None:
        """Kill these brokers, and wait until they are fenced."""
        for node in nodes:
            self.kill(node)
        assert self.run(10_000, lambda: all(self.image.brokers[node].fenced for node in nodes))

    def start(self, *nodes: int) -> None:
        labs = [self.up(node) for node in nodes]
        assert self.run(20_000, lambda: all(lab.noted("ready") for lab in labs))

    def damage(self, node: int, offset: int) -> None:
        """Change one byte of a record on the disk of a broker."""
        folder, value = f"{log_name(self.partition)}/", self.values[offset]
        (data,) = [data for name, data in self.files[node].items() if name.startswith(folder) and value in data]
        data[data.index(value) + 10] ^= 1

    def repair(self, node: int, offset: int | None = None) -> None:
        """Stop a broker in order, damage a record there, and run `odradek log repair --topic t --execute`."""
        self.excuses.disk_damaged()
        lab = self.labs[node]
        self.stop(node)
        assert self.run(40_000, lambda: lab.halted is not None)
        self.kill(node)
        if offset is not None:
            self.damage(node, offset)
        disk = Disk(Random(0))
        files = SimulatedFiles(disk)
        for name, data in self.files[node].items():
            files.replace(name, (bytes(data),))
        identity = Identity("town", self.directory_id(node))
        stopped = StoppedNode("data", NodeId(node), identity, "", Now(lab.mono, lab.wall), Random(0))
        repair = Repair(Survey(stopped, files), RepairChoice("t"))
        assert repair.patches, repair.rows
        repair.apply(files)
        self.files[node] = {name: bytearray(files.read(name, 0, size)) for name, size in files.listing()}
