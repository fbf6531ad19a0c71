"""The workload `erasure` writes marked records among others, and erases them during the faults: by their offsets, by a
purge, and by a tombstone in a compacted topic. With the workload `tiering`, the topic of the first two is tiered.

`checkers/erasure.py` searches every disk and the bucket at each confirmation. `ErasureIsConfirmed`: when the cluster
has settled and the trash is emptied, each accepted erasure is confirmed within `CONFIRMATION_MS`.
"""

from collections.abc import Callable, Generator
from random import Random
from typing import Any, Final, NamedTuple

import attrs

from odradek.core.records.build import Record
from odradek.core.types import MS, TopicPartition
from odradek.core.wire.erasure import (
    DescribedErasures,
    DescribeErasuresRequest,
    EpochSpan,
    EraseRecordsRequest,
)
from odradek.core.wire.trash import EmptyTrashRequest
from odradek.sim.checkers.erasure import AcceptedErasure, ErasedRecords
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.erasures import ErasureTie
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.clients.options import ClientOptions
from odradek.sim.clients.producer import Producer
from odradek.sim.operating.acts import REQUEST_MS
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan, configured, with_reassigned_topics
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.worker import SimulatedWorker

KIND: Final = "record-eraser"
EVENTS: Final[NamedPartition] = ("events", 0)
PURGED: Final[NamedPartition] = ("events", 1)
PROFILES: Final[NamedPartition] = ("profiles", 0)
ROUNDS: Final = 12
RULE: Final = "ErasureIsConfirmed"
CONFIRMATION_MS: Final = 50_000
BUCKET_MS: Final = 90_000
"""The further time with a bucket: for late puts, for a rewrite of each uploaded segment, and for the janitor."""
UPLOAD_MS: Final = 6000
SMALL_SEGMENT_BYTES: Final = 1024
POLL_MS: Final = 500
FETCH_LIMITS: Final = messages.FetchLimits(max_wait_ms=0, min_bytes=0, part_bytes=1 << 16)


def fits(plan: Plan) -> bool:
    """The workload needs the newest feature level."""
    return "upgrade" not in plan.workloads


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the topics and the client. Half of the plans send every commit through the journal, so that it has marks."""
    config = {
        "durability": chosen(rng, ("sync", "sync", "replicated")),
        "segment.bytes": chosen(rng, (str(SMALL_SEGMENT_BYTES), "1000000")),
        "retention.ms": "-1",
    }
    topics = (
        TopicPlan(name=EVENTS[0], partitions=2, config=config),
        TopicPlan(name=PROFILES[0], partitions=1, config=config | {"cleanup.policy": "compact"}),
    )
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=ROUNDS, gap_ms=plan.safety_ms // ROUNDS // 3, options={})
    plan = configured(plan, {}, {"direct_sync_files": 0} if rng.random() < 0.5 else {})
    plan = with_reassigned_topics(plan, [(topic.name, topic.partitions) for topic in topics])
    return attrs.evolve(plan, topics=(*plan.topics, *topics), clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Give the run its workers, the client and the checker. `Model` leaves these partitions out, because it expects a
    record at every offset."""
    for host in run.hosts.values():
        host.worker = host.worker or SimulatedWorker(host.timed_disk)
    for partition in (EVENTS, PURGED, PROFILES):
        run.model.partitions.pop(partition, None)
    if run.plan.tied:
        run.ties.add(ErasureTie(run.account.evidence))
    eraser = Eraser(run)
    run.watch.others.append(eraser.checker)
    run.faults.restored.append(eraser.checker.disk_restored)
    run.programs[KIND] = eraser.write_and_erase
    # It comes first, because another final program freezes the workers.
    run.final_programs = {"erasure-confirmer": eraser.await_confirmations} | run.final_programs


class FoundRecords(NamedTuple):
    """What a client knows after it has written a batch and read it back."""

    described: DescribedErasures
    records: list[Record]
    leader_epoch: int


class Eraser:
    """The programs of the workload. They do what `odradek erase` does, and try each step only once."""

    def __init__(self, run: Simulation) -> None:
        self._run = run
        self.checker = ErasedRecords(run.account.evidence)
        self._written = 0
        self._postponed: list[Callable[[], Program]] = []
        """The requests that wait until their records may have been uploaded."""

    def write_and_erase(self, client: Client) -> Program:
        """Erase in one of the three ways in each round, and sometimes empty the trash."""
        while client.more() and not client.final:
            erase = chosen(client.rng, (self._erase_offsets, self._erase_offsets, self._purge, self._erase_key))
            yield from erase(client)
            yield client.gap()
            if client.rng.random() < 0.3:
                yield from self._describe_and_empty_trash(client)
        if self._postponed:
            yield from self._await_uploads(client)
        for request in self._postponed:
            yield from request()
            yield client.gap()

    def _await_uploads(self, client: Client) -> Program:
        """Close the small segments, and give the brokers time to upload them, and to delete their own copies."""
        for partition in (EVENTS, PURGED):
            yield from self._write(client, partition, b"key", [self._value() + bytes(SMALL_SEGMENT_BYTES - 200)])
        yield Sleep(between(client.rng, 0, UPLOAD_MS))

    def _value(self) -> bytes:
        self._written += 1
        return b"<record %d>" % self._written

    def _erase_offsets(self, client: Client) -> Program:
        values: list[bytes | None] = [self._value() for _ in range(between(client.rng, 1, 4))]
        found = yield from self._write(client, EVENTS, b"key", values)
        # Meanwhile an election may give these offsets to the next records.
        yield client.gap()
        yield from self._write(client, EVENTS, b"key", [self._value()])
        if found is not None:
            erased = client.rng.sample(found.records, between(client.rng, 1, len(found.records)))
            epoch, marks = found.leader_epoch, [record.value or b"" for record in erased]
            ranges = tuple(EpochSpan(first=row.offset, end=row.offset + 1, leader_epoch=epoch) for row in erased)
            self.checker.requested.update(marks)
            yield from self._request_or_postpone(client, EVENTS, found, marks, ranges=ranges)

    def _purge(self, client: Client) -> Program:
        mark = self._value()
        found = yield from self._write(client, PURGED, b"key", [mark, self._value()])
        if found is None:
            return
        before, deletions = found.records[1].offset, self._run.model.deletions
        deletions[PURGED] = max(deletions.get(PURGED, 0), before)
        response = yield from self._ask_leader(client, PURGED, messages.delete_records(PURGED, before))
        if response is not None and response.topics[0].partitions[0].error_code == 0:
            yield from self._request_or_postpone(client, PURGED, found, [mark], purges=True)

    def _erase_key(self, client: Client) -> Program:
        key, mark = b"customer-%d" % self._written, self._value()
        yield from self._write(client, PROFILES, b"other-%d" % between(client.rng, 0, 2), [self._value()])
        # A request without a response may still be appended, after the tombstone.
        if (yield from self._write(client, PROFILES, key, [mark])) is None:
            return
        if (found := (yield from self._write(client, PROFILES, key, [None]))) is not None:
            tombstone = {"tombstone_offset": found.records[0].offset, "tombstone_epoch": found.leader_epoch}
            yield from self._request(client, PROFILES, found, [mark], **tombstone)

    def _ask_leader(
        self, client: Client, partition: NamedPartition, request: Any, version: int | None = None
    ) -> Generator[ClientOperation, Any, Any]:
        leader = self._run.account.evidence.partitions[partition].leader
        if not leader or not (yield from client.reached(leader)):
            return None
        return (yield from client.request(request, REQUEST_MS, version, at=leader))

    def _write(
        self, client: Client, partition: NamedPartition, key: bytes, values: list[bytes | None]
    ) -> Generator[ClientOperation, Any, FoundRecords | None]:
        """Write one batch, and read it back with its leader epoch. Returns None if any step fails."""
        response = yield from self._ask_leader(client, partition, DescribeErasuresRequest(topic=partition[0]))
        leader = self._run.account.evidence.partitions[partition].leader
        if response is None or response.error_code or not (yield from client.reached(leader)):
            return None
        producer = Producer(client, ClientOptions(request_timeout_ms=REQUEST_MS))
        now = EPOCH_WALL_MS + client.world.now // MS
        batch = producer.batch(partition, [Record(at, now, key, value) for at, value in enumerate(values)])
        yield from producer.send(batch, leader)
        if batch.base_offset < 0:
            return None
        request = messages.fetch([(partition, messages.FetchPosition(batch.base_offset))], FETCH_LIMITS)
        fetched = yield from self._ask_leader(client, partition, request, messages.BY_NAME)
        data = fetched.responses[0].partitions[0].records if fetched is not None and fetched.responses else None
        try:
            read = messages.fetched(data, batch.base_offset)[: len(values)]
        except messages.CorruptBatch as torn:
            if self._run.faults.beyond:
                return None
            raise Violation("NeverWrongData", f"{client.name} read from {partition}: {torn}") from None
        if [(record.key, record.value) for record, _ in read] != [(key, value) for value in values]:
            return None
        return FoundRecords(response.partitions[partition[1]], [record for record, _ in read], read[0][1])

    def _request_or_postpone(
        self, client: Client, partition: NamedPartition, found: FoundRecords, marks: list[bytes], **goal: Any
    ) -> Program:
        def read_and_request() -> Program:
            # As the search of `odradek erase` does, this brings the records into the leader's cache.
            fetch = messages.fetch([(partition, messages.FetchPosition(found.records[-1].offset))], FETCH_LIMITS)
            yield from self._ask_leader(client, partition, fetch, messages.BY_NAME)
            yield from self._request(client, partition, found, marks, **goal)

        if "tiering" in self._run.plan.workloads and client.rng.random() < 0.6:
            self._postponed.append(read_and_request)
        else:
            yield from self._request(client, partition, found, marks, **goal)

    def _request(
        self, client: Client, partition: NamedPartition, found: FoundRecords, marks: list[bytes], **goal: Any
    ) -> Program:
        topic_id, era, restores = bytes(found.described.topic_id), bytes(found.described.era), self.checker.restores
        request = EraseRecordsRequest(
            topic=partition[0], topic_id=topic_id, partition_index=partition[1], era=era, **goal
        )
        response = yield from self._ask_leader(client, partition, request)
        if response is not None and response.error_code == 0 and response.number:
            key = TopicPartition(topic_id, partition[1])
            self.checker.unconfirmed.append(AcceptedErasure(key, era, response.number, tuple(marks), restores))
            self.checker.note_confirmations()

    def _describe_and_empty_trash(self, client: Client) -> Generator[ClientOperation, Any, list[DescribedErasures]]:
        """Empty the entries of the trash for which an erasure waits, and return the pending erasures of each broker."""
        pending: list[DescribedErasures] = []
        for host in self._run.operator.brokers:
            if host.node is not None and (yield from client.reached(host.name)):
                response = yield from client.request(DescribeErasuresRequest(), REQUEST_MS, at=host.name)
                described = [entry for entry in response.partitions if entry.is_pending] if response else []
                pending += described
                # A log that the gate holds is in the top folder. It may be the last copy of other records.
                if paths := tuple(path for entry in described for path in entry.trash_entries if "/" in path):
                    yield from client.request(EmptyTrashRequest(paths=paths), REQUEST_MS, at=host.name)
        return pending

    def await_confirmations(self, client: Client) -> Program:
        """Wait until the erasures are confirmed, and search for all marks once more. That needs every broker."""
        has_bucket = any(host.bucket is not None for host in self._run.hosts.values())
        deadline = client.world.now + (CONFIRMATION_MS + has_bucket * BUCKET_MS) * MS
        while self.checker.unconfirmed and not self._run.faults.beyond and not self._run.plan.dead:
            pending = yield from self._describe_and_empty_trash(client)
            if client.world.now > deadline:
                obstacles = [(entry.topic, entry.partition_index, entry.explanation) for entry in pending]
                raise Violation(RULE, f"{len(self.checker.unconfirmed)} erasures still wait: {obstacles}")
            yield Sleep(POLL_MS)
        self.checker.search_again()
