"""These walkthroughs check a mirror on a slow link, and with a source that behaves as some releases of Kafka do
(`docs/operating/moving-from-kafka.md`).

Both clusters are Odradek's. The connections of the mirror imitate the rest, as a proxy would.
"""

from copy import deepcopy
from functools import partial
from typing import Any, Final

from odradek.core.features.mirroring.client.interface import TIMEOUT_MS, ScriptRequest, Side
from odradek.core.types import MS, Instant
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.mirrors import AppendMirrorsRequest
from odradek.core.wire.share_offsets import DescribeShareGroupOffsetsResponse
from odradek.sim.clients.mirroring import MirrorLane
from odradek.sim.walkthroughs.client import share_reset
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.members import ShareMember
from odradek.sim.walkthroughs.mirror.migration import ORDERS, TOPIC, Migration
from odradek.sim.walkthroughs.sandbox import Sandbox

METADATA_WITHOUT_IDS: Final = 9
"""The highest version of Metadata in Kafka 2.7, and the last one without topic ids."""
METADATA_WITHOUT_EPOCHS: Final = 6
"""The last version of Metadata without leader epochs."""
SLOW_BYTES_PER_MS: Final = 2


class LaneWithoutTopicIds(MirrorLane):
    """On this connection, the source reports no topic ids."""

    metadata_version = METADATA_WITHOUT_IDS

    def _version(self, request: ScriptRequest) -> int:
        if request.side is Side.SOURCE and isinstance(request.body, MetadataRequest):
            return self.metadata_version
        return super()._version(request)


class LaneWithoutEpochs(LaneWithoutTopicIds):
    """On this connection, the source reports no leader epochs either. Odradek begins a recreated topic in a higher
    epoch, but Kafka does not, and then only the records show that it is another topic."""

    metadata_version = METADATA_WITHOUT_EPOCHS


class LaneWithOldShareOffsets(MirrorLane):
    """On this connection, the source reports the true lag of a share group, but still the start offset 0. Kafka 4.4
    does so after the first acknowledgement, because it stores the start offset one write late."""

    def on_response(self, number: int, body: Any) -> None:
        if self.pending[number].side is Side.SOURCE and isinstance(body, DescribeShareGroupOffsetsResponse):
            body = deepcopy(body)  # Clients share decoded responses.
            for group in body.groups:
                for topic in group.topics:
                    for partition in topic.partitions:
                        partition.start_offset = min(partition.start_offset, 0)
        super().on_response(number, body)


class SlowLane(MirrorLane):
    """This connection carries records to the target at `SLOW_BYTES_PER_MS`. A request that has not crossed the link is
    lost when the connection closes."""

    _idle_at: Instant = 0
    """The time at which all requests so far have crossed the link."""

    def _write(self, number: int) -> None:
        world = self.process.world
        transfer_ms = _record_bytes(self.pending[number].body) // SLOW_BYTES_PER_MS
        self._idle_at = max(self._idle_at, world.now) + transfer_ms * MS
        world.at(self._idle_at, self.name, partial(self._crossed, number))

    def _crossed(self, number: int) -> None:
        if not self.closed:
            super()._write(number)

    def _expire(self, number: int) -> None:
        """As in the real driver, a request does not time out while it waits behind another one."""
        if number in self.pending and number > min(self.pending):
            self.process.world.after(self.pending[number].timeout_ms * MS, self.name, partial(self._expire, number))
        else:
            super()._expire(number)


def _record_bytes(body: Any) -> int:
    """Return the size of the batches in a request of the mirror."""
    if not isinstance(body, AppendMirrorsRequest):
        return 0
    record_sets: list[Any] = [partition.records or () for topic in body.topics for partition in topic.partitions]
    return sum(len(piece) for pieces in record_sets for piece in pieces)


def mirror_needs_no_topic_ids(sandbox: Sandbox) -> None:
    """Without topic ids, a new mirror continues the copy of the same topic, but not of another one of the same name."""
    for lane_type in (LaneWithoutEpochs, LaneWithoutTopicIds):
        _check_recreation(sandbox, lane_type)


def _check_recreation(sandbox: Sandbox, lane_type: type[MirrorLane]) -> None:
    migration = Migration(sandbox, source={"nodes": 0}, target={"nodes": 1}, lane_type=lane_type)
    source, target = migration.source, migration.target
    migration.copy_orders()
    migration.kill_mirrors()
    source.produce(ORDERS, 2)
    migration.start_mirror()
    migration.await_copy()
    migration.kill_mirrors()
    copied = target.read(ORDERS)

    source.delete_topic(TOPIC)
    source.create_topic(TOPIC)
    source.produce(ORDERS, len(copied))
    source.produce(ORDERS, sandbox.rng.randint(1, 5))
    target.cluster.maybe_crash()
    migration.start_mirror()
    migration.await_problem("made the topic anew")
    sandbox.expect("the records of a stopped copy", target.read(ORDERS), copied)
    migration.kill_mirrors()


def finished_jobs_stay_finished(sandbox: Sandbox) -> None:
    """A share group without lag gets only new records at the target, even if the source reports an old start offset."""
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=LaneWithOldShareOffsets)
    source, target = migration.source, migration.target
    migration.copy_orders()
    source.succeed(share_reset("workers", ORDERS, 0), GROUP_COORDINATOR)
    worker = ShareMember(source.cluster, "workers", "worker", ORDERS).join()
    sandbox.expect("the deliveries at the source", worker.drain(), list(range(10)))
    worker.leave()

    migration.promote(quiet_ms=300)
    target.cluster.maybe_crash()
    target.produce(ORDERS)
    delivered = ShareMember(target.cluster, "workers", "worker", ORDERS).join().drain()
    sandbox.expect("the deliveries at the target", delivered, [10])


def mirror_crosses_a_slow_link(sandbox: Sandbox) -> None:
    """A batch is copied even if its way to the target takes longer than the usual timeout of a request."""
    migration = Migration(sandbox, target={"nodes": 1}, lane_type=SlowLane)
    migration.copy_orders()
    transfer_ms = TIMEOUT_MS + sandbox.rng.randint(500, 3000)
    migration.source.produce(ORDERS, 1, transfer_ms * SLOW_BYTES_PER_MS)
    sandbox.eventually("the end of the copy", lambda: migration.target.offset(ORDERS), 11, 4 * transfer_ms)
    migration.await_copy()
