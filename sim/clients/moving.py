"""This module simulates a migration to a second cluster. It has the programs that run the mirror, promote the copies,
produce to the target, and finally compare both clusters.

Invariant: after a planned promotion both clusters give a reader the same committed records, and give groups the same
offsets. After any promotion no transaction is open, and every acknowledged record can be read.
"""

from collections.abc import Generator
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.comparison import DifferenceKind
from odradek.core.features.mirroring.client.interface import AskingMachine, Side
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan
from odradek.core.features.mirroring.client.state import MirrorPlan, NameChoice
from odradek.core.records.batch import parse
from odradek.core.records.build import Record, build
from odradek.core.types import MS
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.mirror import Mirrored
from odradek.sim.clients import txn_words, words
from odradek.sim.clients.client import RETRIABLE, Client, Program, Sleep, Wish
from odradek.sim.clients.mirroring import MirrorProcess
from odradek.sim.plans.plan import TopicPlan
from odradek.sim.world import Violation
from odradek.sim.world.chance import between, chosen
from odradek.sim.world.host import EPOCH_WALL_MS

GROUP: Final = "g1"
PROMOTION_MS: Final = 45_000
OBSTACLES: Final = ("open transaction", "cannot be copied within delete.retention.ms")
"""What rightly prevents a planned promotion: a transaction that hangs at the source, and a network that is too slow."""


class ReadBack(NamedTuple):
    """This is the result of reading a whole partition: its log start offset, high watermark and last stable offset, and
    its committed records by offset."""

    start: int
    end: int
    stable: int
    records: dict[int, Record]


class Move:
    """This class holds the state of one migration. Its public methods are the programs of the clients."""

    def __init__(self, topics: tuple[TopicPlan, ...], brokers: dict[Side, tuple[str, ...]], tie: Mirrored) -> None:
        self.topics = {topic.name: topic for topic in topics}
        """The mirrored topics, by name."""
        self.places = [(topic.name, index) for topic in topics for index in range(topic.partitions)]
        self.brokers = brokers
        self.tie = tie
        """The checker of the partitions that lose no record in either cluster."""
        self.plan = MirrorPlan(b"", NameChoice(list(self.topics)), NameChoice([GROUP]))
        self.mirrors: list[MirrorProcess] = []
        self.processes = 0
        self.forced = False
        self.planned: list[NamedPartition] = []
        """The partitions whose planned promotion succeeded."""
        self.at_source: dict[NamedPartition, ReadBack] = {}
        self.marks: dict[NamedPartition, int] = {}
        """The committed offsets of `GROUP` at the source, after the planned promotion."""
        self.acked: dict[NamedPartition, dict[int, Record]] = {place: {} for place in self.places}
        self.sequences = dict.fromkeys(self.places, 0)
        self.unanswered: dict[NamedPartition, Record] = {}
        self.producer_id = -1

    # The mirror and its promotion --------------------------------------------------------------------------------

    def _start(self, client: Client, machine: AskingMachine) -> MirrorProcess:
        self.processes += 1
        client.world.step(client.name, f"starts {type(machine).__name__}, process {self.processes}")
        return MirrorProcess(client.world, client.net, f"mirror{self.processes}", machine, self.brokers)

    def _start_mirror(self, client: Client) -> MirrorProcess:
        self.mirrors.append(self._start(client, Mirror(self.plan._replace(owner=client.rng.randbytes(16)))))
        return self.mirrors[-1]

    def operator(self, client: Client) -> Program:
        """Kills the mirror and starts it again; sometimes the old one still runs.  It may force the promotion."""
        options, rng, world = client.plan.options, client.rng, client.world
        self.plan = self.plan._replace(interval_ms=options["interval_ms"], buffer_bytes=options["buffer_bytes"])
        while True:
            mirror = self._start_mirror(client)
            until = world.now + between(rng, 200, options["life_ms"]) * MS
            while world.now < until and not client.final:
                yield Sleep(100)
            if client.final:
                return
            if 0 < options["force_ms"] <= world.now // MS:
                self.forced = True
                self._start(client, Promotion(PromotionPlan(force=True, timeout_ms=PROMOTION_MS)))
                return
            world.count("mirrors killed" if (killed := rng.random() < 0.8) else "mirrors left running")
            if killed:
                mirror.kill()
                yield Sleep(between(rng, 1, options["down_ms"]))

    def promoter(self, client: Client) -> Program:
        """After the faults, the mirror must catch up with every topic that its source has kept whole."""
        whole = [name for name in self.topics if (name, 0) in self.tie.partitions]
        if self.forced or not whole:
            return
        plan = PromotionPlan(NameChoice(whole), NameChoice([GROUP]), quiet_ms=300, timeout_ms=PROMOTION_MS)
        promotion = yield from self._promoted(client, plan)
        if not promotion.failure:
            self.planned = [place for place in self.places if place[0] in whole]
            client.world.count("planned promotions")
        elif self._source_start_moved_back(promotion):
            client.world.count("promotions refused for a log start")
        elif not any(obstacle in promotion.failure for obstacle in OBSTACLES):
            raise Violation("MirrorCatchesUp", promotion.failure)

    def _source_start_moved_back(self, promotion: Promotion) -> bool:
        """Whether the promotion was refused for a copy that begins later than its source, and the source caused it."""
        obstacle = promotion.obstacle
        if obstacle is None or obstacle.kind is not DifferenceKind.HEAD_MISSING:
            return False
        return any(
            self.tie.partitions[partition].source_moved_back_from(status.log_start_offset)
            for partition, status in promotion.statuses.items()
            if str(partition) == obstacle.subject and partition in self.tie.partitions
        )

    def forcer(self, client: Client) -> Program:
        """Force the promotion of the topics that are not promoted yet, whatever their copies hold."""
        self._kill_mirrors()
        promotion = yield from self._promoted(client, PromotionPlan(force=True, timeout_ms=PROMOTION_MS))
        if promotion.failure and promotion.topics:
            raise Violation("PromotionCompletes", promotion.failure)
        self.places = [place for place in self.places if place[0] in promotion.topics]

    def _kill_mirrors(self) -> None:
        for mirror in self.mirrors:
            mirror.kill()

    def _promoted(self, client: Client, plan: PromotionPlan) -> Generator[Wish, Any, Promotion]:
        promotion = Promotion(plan)
        process = self._start(client, promotion)
        while process.alive:
            if not (plan.force or promotion.begun or any(mirror.alive for mirror in self.mirrors)):
                self._start_mirror(client)  # A late request of an earlier process has fenced the last one.
            client.doing = f"promoting: {promotion.waits_for}"
            yield Sleep(100)
        return promotion

    # Clients of the target ---------------------------------------------------------------------------------------

    def producer(self, client: Client) -> Program:
        """Produce to the target from the beginning of the run, so the producer id may be older than the first mirrored
        topic."""
        while client.more():
            yield from self._produce(client, chosen(client.rng, self.places))
            yield client.gap()

    def _produce(self, client: Client, place: NamedPartition) -> Generator[Wish, Any, bool]:
        """Send one record until it is acknowledged or finally rejected, as by a topic that is not promoted yet. Returns
        False if the topic is missing."""
        while self.producer_id < 0:
            answer = yield from client.one(InitProducerIdRequest(transactional_id=None), version=4)
            if answer is not None and not answer.error_code:
                self.producer_id = answer.producer_id
                self.tie.issued(self.producer_id)
            yield client.pause()
        client.guide.care([place])
        if place not in client.guide.leads and (answer := (yield from client.one(client.guide.question()))):
            client.guide.learn(answer, "")
        if place[0] not in client.guide.ids:
            return False
        sequence, now_ms = self.sequences[place], EPOCH_WALL_MS + client.world.now // MS
        record = self.unanswered.setdefault(place, Record(0, now_ms, b"moved %d" % sequence, b"%d" % sequence))
        batch = bytes(build([record], producer_id=self.producer_id, producer_epoch=0, base_sequence=sequence))
        while True:
            node = yield from client.leader(place)
            answer = yield from client.one(words.produce(place, batch, -1), version=12, at=node)
            if answer is not None and (result := words.produced(answer)).error_code not in RETRIABLE:
                break
            client.guide.forget(place)
            yield client.pause()
        if not result.error_code:
            self.sequences[place] += 1
            del self.unanswered[place]
            self.acked[place][result.base_offset] = record = record._replace(offset=result.base_offset)
            client.world.count("records produced after a promotion")
            if place in self.tie.partitions:
                self.tie.partitions[place].acknowledged(record, parse(batch))
        elif result.error_code != ErrorCode.POLICY_VIOLATION and place in self.tie.partitions:
            raise Violation("IdsNeverCollide", f"{place}: {ErrorCode(result.error_code).name}: {result.error_message}")
        return True

    # The last comparison -----------------------------------------------------------------------------------------

    def source_reader(self, client: Client) -> Program:
        """Read the records and the committed offsets of the source after a planned promotion."""
        for place in self.planned:
            self.at_source[place] = yield from _read_back(client, place)
        self.marks = yield from _committed(client, self.planned)

    def target_reader(self, client: Client) -> Program:
        """Check that every partition of the target accepts a record, and has the records and committed offsets that it
        must."""
        marks = yield from _committed(client, self.planned)
        for place, mark in self.marks.items():
            if 0 <= mark <= self.at_source[place].end and mark != marks[place]:
                raise Violation("GroupsMove", f"{GROUP} is at {mark} of {place}, and at {marks[place]} of its copy")
        for place in self.places:
            before = len(self.acked[place])
            while not (yield from self._produce(client, place)):
                yield client.pause()
            copy = yield from _read_back(client, place)
            if copy.stable < copy.end:
                raise Violation("NothingHangs", f"the copy of {place} is stable up to {copy.stable} of {copy.end}")
            if place not in self.tie.partitions:
                continue
            if len(self.acked[place]) == before:
                raise Violation("PromotionCompletes", f"the copy of {place} refuses records")
            for offset, record in self.acked[place].items():
                if offset >= copy.start and copy.records.get(offset) != record:
                    raise Violation("AckedStays", f"the copy of {place} lacks {record}")
            if place in self.at_source:
                self._compare(place, self.at_source[place], copy)
                client.world.count("copies compared with their source")

    def _compare(self, place: NamedPartition, source: ReadBack, copy: ReadBack) -> None:
        """Each side compacts by itself: they must give the same table, if no clock made a tombstone expire early."""
        common = range(max(source.start, copy.start), source.end)
        views: list[dict[Any, Record]] = [
            {offset: record for offset, record in side.records.items() if offset in common} for side in (source, copy)
        ]
        if "compact" in self.topics[place[0]].config.get("cleanup.policy", ""):
            if not self.tie.partitions[place].timely:
                return
            tables = [{record.key: record for record in view.values()} for view in views]
            views = [{key: record for key, record in table.items() if record.value is not None} for table in tables]
        for key in (*views[0], *views[1]):
            if views[0].get(key) != views[1].get(key):
                raise Violation("CopyIsPrefix", f"{place} has {views[0].get(key)}, its copy {views[1].get(key)}")


def _read_back(client: Client, place: NamedPartition) -> Generator[Wish, Any, ReadBack]:
    records: dict[int, Record] = {}
    position = 0
    while True:
        node = yield from client.leader(place)
        client.doing = f"reading {place} from {position}"
        request = words.fetch([(place, words.Stand(position))], words.Wants(0, 1, 1 << 20))
        request.isolation_level = txn_words.READ_COMMITTED
        response = yield from client.one(request, version=12, at=node)
        part = response.responses[0].partitions[0] if response is not None and response.responses else None
        if part is not None and not part.error_code:
            more, position = txn_words.committed(part, position)
            records |= {record.offset: record for record in more}
            if position >= part.last_stable_offset:
                return ReadBack(part.log_start_offset, part.high_watermark, part.last_stable_offset, records)
        elif part is not None and part.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            listed = yield from client.one(words.list_offsets([place], -2), at=node)
            position = position if listed is None else max(0, words.listed(listed)[0][2])
        else:
            client.guide.forget(place)
            yield client.pause()


def _committed(client: Client, places: list[NamedPartition]) -> Generator[Wish, Any, dict[NamedPartition, int]]:
    while places:
        response = yield from client.one(
            words.fetch_offsets(GROUP, places), version=9, at=(yield from client.coordinator(GROUP))
        )
        code, offsets = (-1, {}) if response is None else words.offsets_fetched(response)
        if not code and not any(error for error, _ in offsets.values()):
            return {place: offset for place, (_, offset) in offsets.items()}
        client.coordinators.pop(GROUP, None)
        yield client.pause()
    return {}
