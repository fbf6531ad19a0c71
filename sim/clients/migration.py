"""This module simulates a migration to a second cluster. It has the programs that run the mirror, promote the copies,
produce to the target, and finally compare both clusters.

Invariant: after a planned promotion both clusters give a reader the same committed records, and give groups the same
offsets. After any promotion no transaction is open, and every acknowledged record can be read.
"""

from collections.abc import Generator
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.comparison import DifferenceKind
from odradek.core.features.mirroring.client.interface import ScriptMachine, Side
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import MirrorPlan, NameFilter
from odradek.core.records.batch import parse
from odradek.core.records.build import Record, build
from odradek.core.types import MS
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.mirror import Mirrored
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.consumer import Consumer
from odradek.sim.clients.mirroring import MirrorProcess
from odradek.sim.clients.options import ClientOptions
from odradek.sim.plans.plan import TopicPlan
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen

GROUP: Final = "g1"
PROMOTION_MS: Final = 45_000


class ReadBack(NamedTuple):
    """This is the result of reading a whole partition: its log start offset, high watermark and last stable offset, and
    its committed records by offset."""

    start: int
    end: int
    stable: int
    records: dict[int, Record]


class Migration:
    """This class holds the state of one migration. Its public methods are the programs of the clients."""

    def __init__(self, topics: tuple[TopicPlan, ...], brokers: dict[Side, tuple[str, ...]], tie: Mirrored) -> None:
        self.topics = {topic.name: topic for topic in topics}
        """The mirrored topics, by name."""
        self.partitions = [(topic.name, index) for topic in topics for index in range(topic.partitions)]
        self.brokers = brokers
        self.tie = tie
        """The checker that compares each mirrored partition with its source. It covers the partitions that have lost no
        record in either cluster."""
        self.plan = MirrorPlan(b"", NameFilter(list(self.topics)), NameFilter([GROUP]))
        self.mirrors: list[MirrorProcess] = []
        self.processes = 0
        self.forced = False
        self.planned: list[NamedPartition] = []
        """The partitions whose planned promotion succeeded."""
        self.at_source: dict[NamedPartition, ReadBack] = {}
        self.source_offsets: dict[NamedPartition, int] = {}
        """The committed offsets of `GROUP` at the source, after the planned promotion."""
        self.acked: dict[NamedPartition, dict[int, Record]] = {partition: {} for partition in self.partitions}
        self.sequences = dict.fromkeys(self.partitions, 0)
        self.in_doubt: dict[NamedPartition, Record] = {}
        self.producer_id = -1

    # The mirror and its promotion --------------------------------------------------------------------------------

    def _start(self, client: Client, machine: ScriptMachine) -> MirrorProcess:
        self.processes += 1
        client.world.step(client.name, f"starts {type(machine).__name__}, process {self.processes}")
        return MirrorProcess(client.world, client.net, f"mirror{self.processes}", machine, self.brokers)

    def _start_mirror(self, client: Client) -> MirrorProcess:
        self.mirrors.append(self._start(client, Mirror(self.plan._replace(owner=client.rng.randbytes(16)))))
        return self.mirrors[-1]

    def operator(self, client: Client) -> Program:
        """Run the mirror, and kill and restart it at random times; sometimes the old mirror process is left running. If
        the option `force_ms` is set, force the promotion of the mirrored topics after that time."""
        options, rng, world = client.plan.options, client.rng, client.world
        self.plan = self.plan._replace(interval_ms=options["interval_ms"], buffer_bytes=options["buffer_bytes"])
        while True:
            mirror = self._start_mirror(client)
            until = world.now + between(rng, 200, options["life_ms"]) * MS
            while world.now < until and not client.final:
                yield Sleep(100)
            if client.final:
                return
            if 0 < options["force_ms"] <= world.plan_clock.now // MS:
                self.forced = True
                self._start(client, Promotion(PromotionPlan(force=True, timeout_ms=PROMOTION_MS)))
                return
            world.count("mirrors killed" if (killed := rng.random() < 0.8) else "mirrors left running")
            if killed:
                mirror.kill()
                yield Sleep(between(rng, 1, options["down_ms"]))

    def promoter(self, client: Client) -> Program:
        """After the faults, promote the mirrored topics to writable ones without force. The mirror must catch up with
        every topic of which neither cluster has lost a record. If one topic has a legitimate obstacle, the others are
        promoted without it."""
        left_out = {name for name, index in self.partitions if (name, index) not in self.tie.partitions}
        deadline = client.world.now + PROMOTION_MS * MS
        while not self.forced and (whole := [name for name in self.topics if name not in left_out]):
            plan = PromotionPlan(NameFilter(whole), NameFilter([GROUP]), quiet_ms=300, timeout_ms=PROMOTION_MS)
            promotion = yield from self._promoted(client, plan)
            if not promotion.failure:
                self.planned = [partition for partition in self.partitions if partition[0] in whole]
                client.world.count("planned promotions")
                return
            if not promotion.topics and client.world.now < deadline:
                yield Sleep(1000)  # The faults have kept the mirror from creating its topics so far.
                continue
            topic = "" if promotion.obstacle is None else promotion.obstacle.subject.rpartition("-")[0]
            if topic not in whole or not (obstacle := self._legitimate_obstacle(promotion, topic)):
                raise Violation("MirrorCatchesUp", promotion.failure)
            client.world.count(f"promotions refused for {obstacle}")
            client.advances += 1
            left_out.add(topic)

    def _legitimate_obstacle(self, promotion: Promotion, topic: str) -> str:
        """Return what has rightly prevented the promotion of a topic, or "" if nothing has."""
        if self._source_start_moved_back(promotion):
            return "a log start"
        if self._marker_expired_early(promotion):
            return "a marker that a wrong clock removed"
        if "open transaction at the source" in promotion.failure:
            return "a transaction that hangs at the source"
        is_compacted = "compact" in self.topics[topic].config.get("cleanup.policy", "")
        if is_compacted and "cannot be copied within delete.retention.ms" in promotion.failure:
            return "a network that is too slow"
        return ""

    def _marker_expired_early(self, promotion: Promotion) -> bool:
        """Return whether the promotion was refused for a transaction that is open only in the copy of a compacted
        partition, whose source had a clock that may have let the marker expire early."""
        return any(
            promotion.failure.startswith(f"{name}-{index} has an open transaction")
            for (name, index), mirrored in self.tie.partitions.items()
            if not mirrored.timely and "compact" in self.topics[name].config.get("cleanup.policy", "")
        )

    def _source_start_moved_back(self, promotion: Promotion) -> bool:
        """Return whether the promotion of the mirrored topics was refused because a copy begins later than its source
        partition, and the cause is that the source's log start offset moved back."""
        obstacle = promotion.obstacle
        if obstacle is None or obstacle.kind is not DifferenceKind.HEAD_MISSING:
            return False
        return any(
            self.tie.partitions[partition].source_moved_back_from(status.log_start_offset)
            for partition, status in promotion.statuses.items()
            if str(partition) == obstacle.subject and partition in self.tie.partitions
        )

    def forcer(self, client: Client) -> Program:
        """Make all remaining mirrored topics writable by a forced promotion, even if their copies lack records of the
        source."""
        self._kill_mirrors()
        promotion = yield from self._promoted(client, PromotionPlan(force=True, timeout_ms=PROMOTION_MS))
        if promotion.failure and promotion.topics:
            raise Violation("PromotionCompletes", promotion.failure)
        self.partitions = [partition for partition in self.partitions if partition[0] in promotion.topics]

    def _kill_mirrors(self) -> None:
        for mirror in self.mirrors:
            mirror.kill()

    def _promoted(self, client: Client, plan: PromotionPlan) -> Generator[ClientOperation, Any, Promotion]:
        promotion = Promotion(plan)
        process = self._start(client, promotion)
        while process.alive:
            if not (plan.force or promotion.may_have_begun or any(mirror.alive for mirror in self.mirrors)):
                self._start_mirror(client)  # A late request of an earlier process has fenced the last one.
            client.activity = f"promoting: {promotion.waits_for}"
            yield Sleep(100)
        return promotion

    # Clients of the target ---------------------------------------------------------------------------------------

    def producer(self, client: Client) -> Program:
        """Produce to the target from the beginning of the run, so the producer id may be older than the first mirrored
        topic. It ends early if the forced promotion has found no topic."""
        while client.more() and self.partitions:
            yield from self._produce(client, chosen(client.rng, self.partitions))
            yield client.gap()

    def _produce(self, client: Client, partition: NamedPartition) -> Generator[ClientOperation, Any, bool]:
        """Send one record until it is acknowledged or finally rejected, as by a topic that is not promoted yet. Returns
        False if the topic is missing."""
        while self.producer_id < 0:
            response = yield from client.request(InitProducerIdRequest(transactional_id=None), version=4)
            if response is not None and not response.error_code:
                self.producer_id = response.producer_id
                self.tie.issued(self.producer_id)
            yield client.pause()
        client.metadata.track([partition])
        if partition not in client.metadata.leaders and (
            response := (yield from client.request(client.metadata.request()))
        ):
            client.metadata.update(response, "")
        if partition[0] not in client.metadata.ids:
            return False
        sequence, now_ms = self.sequences[partition], EPOCH_WALL_MS + client.world.now // MS
        record = self.in_doubt.setdefault(partition, Record(0, now_ms, b"moved %d" % sequence, b"%d" % sequence))
        batch = bytes(build([record], producer_id=self.producer_id, producer_epoch=0, base_sequence=sequence))
        while True:
            node = yield from client.leader(partition)
            response = yield from client.request(messages.produce(partition, batch, -1), version=12, at=node)
            if response is not None and (result := messages.produced(response)).error_code not in RETRIABLE:
                break
            client.metadata.forget(partition)
            yield client.pause()
        if not result.error_code:
            self.sequences[partition] += 1
            del self.in_doubt[partition]
            self.acked[partition][result.base_offset] = record = record._replace(offset=result.base_offset)
            client.world.count("records produced after a promotion")
            if partition in self.tie.partitions:
                self.tie.partitions[partition].acknowledged(record, parse(batch))
        elif result.error_code != ErrorCode.POLICY_VIOLATION and partition in self.tie.partitions:
            raise Violation(
                "IdsNeverCollide", f"{partition}: {ErrorCode(result.error_code).name}: {result.error_message}"
            )
        return True

    # The last comparison -----------------------------------------------------------------------------------------

    def source_reader(self, client: Client) -> Program:
        """Read the records and the committed offsets of the source after a planned promotion."""
        for partition in self.planned:
            self.at_source[partition] = yield from _read_back(client, partition)
        self.source_offsets = yield from _committed(client, self.planned)

    def target_reader(self, client: Client) -> Program:
        """Check that every partition of the target accepts a record, and has the records and committed offsets that it
        must."""
        offsets = yield from _committed(client, self.planned)
        for partition, offset_at_source in self.source_offsets.items():
            if 0 <= offset_at_source <= self.at_source[partition].end and offset_at_source != offsets[partition]:
                raise Violation(
                    "GroupsMove",
                    f"{GROUP} is at {offset_at_source} of {partition}, and at {offsets[partition]} of its copy",
                )
        for partition in self.partitions:
            before = len(self.acked[partition])
            while not (yield from self._produce(client, partition)):
                yield client.pause()
            copy = yield from _read_back(client, partition)
            if copy.stable < copy.end:
                raise Violation("NothingHangs", f"the copy of {partition} is stable up to {copy.stable} of {copy.end}")
            if partition not in self.tie.partitions:
                continue
            if len(self.acked[partition]) == before:
                raise Violation("PromotionCompletes", f"the copy of {partition} refuses records")
            for offset, record in self.acked[partition].items():
                if offset >= copy.start and copy.records.get(offset) != record:
                    raise Violation("AckedStays", f"the copy of {partition} lacks {record}")
            if partition in self.at_source:
                self._compare(partition, self.at_source[partition], copy)
                client.world.count("copies compared with their source")

    def _compare(self, partition: NamedPartition, source: ReadBack, copy: ReadBack) -> None:
        """Check that a mirrored partition has the same records as its source. Each cluster compacts by itself, so for a
        compacted topic only the latest value of each key is compared, and nothing if a wrong clock may have made a
        tombstone expire early."""
        common = range(max(source.start, copy.start), source.end)
        views: list[dict[Any, Record]] = [
            {offset: record for offset, record in side.records.items() if offset in common} for side in (source, copy)
        ]
        if "compact" in self.topics[partition[0]].config.get("cleanup.policy", ""):
            if not self.tie.partitions[partition].timely:
                return
            tables = [{record.key: record for record in view.values()} for view in views]
            views = [{key: record for key, record in table.items() if record.value is not None} for table in tables]
        for key in (*views[0], *views[1]):
            if views[0].get(key) != views[1].get(key):
                raise Violation("CopyIsPrefix", f"{partition} has {views[0].get(key)}, its copy {views[1].get(key)}")


def _read_back(client: Client, partition: NamedPartition) -> Generator[ClientOperation, Any, ReadBack]:
    records: dict[int, Record] = {}
    position = 0
    consumer = Consumer(client, ClientOptions(read_committed=True))
    while True:
        node = yield from client.leader(partition)
        client.activity = f"reading {partition} from {position}"
        part = yield from consumer.fetch_one(partition, position, messages.FetchLimits(0, 1, 1 << 20), node)
        if part is not None and not part.error_code:
            more, position = txn_messages.committed(part, position)
            records |= {record.offset: record for record in more}
            if position >= part.last_stable_offset:
                return ReadBack(part.log_start_offset, part.high_watermark, part.last_stable_offset, records)
        elif part is not None and part.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            listed = yield from client.request(messages.list_offsets([partition], -2), at=node)
            position = position if listed is None else max(0, messages.listed(listed)[0][2])
        else:
            yield client.pause()


def _committed(
    client: Client, partitions: list[NamedPartition]
) -> Generator[ClientOperation, Any, dict[NamedPartition, int]]:
    while partitions:
        response = yield from client.request(
            messages.fetch_offsets(GROUP, partitions), version=9, at=(yield from client.coordinator(GROUP))
        )
        code, offsets = (-1, {}) if response is None else messages.offsets_fetched(response)
        if not code and not any(error for error, _ in offsets.values()):
            return {partition: offset for partition, (_, offset) in offsets.items()}
        client.coordinators.pop(GROUP, None)
        yield client.pause()
    return {}
