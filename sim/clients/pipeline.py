"""This module has the programs of an exactly-once pipeline. Sources write the input in transactions, and copiers
consume it, transform it and produce the output.

The requests of a transaction are in `transactional_producer.py`.

Invariant: a copier continues after its own commit, or else at stable offsets that it fetched after it had fenced its
predecessor. It fences by a transactional id that both share, or by the generation of their group (KIP-447).
"""

from collections.abc import Generator
from typing import Any, Final

from odradek.core.types import MS
from odradek.core.wire.transactions import ListTransactionsRequest
from odradek.sim.checkers.atomicity import GROUP, INPUT, OUTPUT, SIDE, Atomicity, Txn, copied, target
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.clients.committed_reader import CommittedReader
from odradek.sim.clients.consumer import WITHOUT_WAITING
from odradek.sim.clients.members import Member
from odradek.sim.clients.standard_consumer import offset_of
from odradek.sim.clients.transactional_producer import NO_MEMBER, Succeeds, TransactionalProducer
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen

SECOND_INPUT: Final = (SIDE, 0)
"""A copier that `combines` commits the offset of the first input partition for this partition too, as if it read two
topics in step."""
MAX_TIMESTAMP: Final = -3
ENDING_MS: Final = 30_000
"""Without faults every transaction ends within this time; it is several times the longest timeout."""

UNFINISHED: Final = ("Ongoing", "PrepareCommit", "PrepareAbort")


class Pipeline:
    """This class holds the partitions of one run's pipeline. Its public methods are the programs of the clients."""

    def __init__(self, atomicity: Atomicity, model: Model, partitions: list[NamedPartition]) -> None:
        self.atomicity = atomicity
        self.model = model
        self.partitions = partitions
        self.inputs = [partition for partition in partitions if partition[0] == INPUT]
        self.outputs = [partition for partition in partitions if partition[0] == OUTPUT]

    def source(self, client: Client) -> Program:
        """Write the input topic of the pipeline, in as many transactions as the client's plan says (`ops`)."""
        partitions = [partition for partition in self.partitions if partition[0] != OUTPUT]
        return TransactionalProducer(client, self.atomicity, self.model).write(partitions)

    def copier(self, client: Client, member: Member | None) -> Program:
        """Copy input to the output for `ops` polls. It copies the partitions assigned to `member`, or all if that is
        None."""
        producer = TransactionalProducer(client, self.atomicity, self.model)
        reader = CommittedReader(client, self.atomicity)
        partitions: list[NamedPartition] | None = None
        positioned = False
        while client.more():
            yield from producer.initialize()
            if partitions is None or (member is not None and not (yield from member.heartbeat())):
                partitions, positioned = self.inputs if member is None else (yield from member.assigned()), False
            if partitions and (positioned or (yield from self._resume(reader, partitions))):
                limits = messages.FetchLimits(between(client.rng, 0, 200), 1, chosen(client.rng, (100, 600)))
                selected = client.rng.sample(partitions, between(client.rng, 1, len(partitions)))
                positioned = yield from self._copy(reader, producer, selected, limits, member)
            if not producer.ready and not client.final:
                yield Sleep(between(client.rng, 0, 3000))
            elif not positioned or client.rng.random() < 0.6:
                yield client.gap()
        if member is not None and member.member:
            yield from member.leave()

    def _resume(self, reader: CommittedReader, partitions: list[NamedPartition]) -> Succeeds:
        offsets = yield from reader.offsets(partitions)
        for partition, offset in (offsets or {}).items():
            reader.seek(partition, offset)
        return offsets is not None

    def _copy(
        self,
        reader: CommittedReader,
        producer: TransactionalProducer,
        partitions: list[NamedPartition],
        limits: messages.FetchLimits,
        member: Member | None,
    ) -> Succeeds:
        """Poll the input, and write the output and the new offsets in one transaction. Returns whether the reader may
        continue at its current positions."""
        texts: list[str] = []
        for partition in partitions:
            texts += yield from reader.poll(partition, limits)
        if not texts:
            return True
        txn = Txn(producer.name(), {}, {partition: reader.positions[partition] for partition in partitions})
        if self.inputs[0] in partitions and reader.client.combines():
            txn.offsets[SECOND_INPUT] = txn.offsets[self.inputs[0]]
        for text in texts:
            txn.records.setdefault(target(text, len(self.outputs)), []).append(copied(text, txn.name))
        if member is not None and member.generation < member.owners.generations[GROUP, member.incarnation]:
            self.atomicity.forbid_commit(
                txn, "FencedByGeneration", f"generation {member.generation} was over when it began"
            )
        return (yield from producer.perform(txn, member.membership if member is not None else NO_MEMBER))

    def observer(self, client: Client) -> Program:
        """Read all partitions, sometimes from an earlier offset, and ask for their ends and committed offsets."""
        reader, rng = CommittedReader(client, self.atomicity), client.rng
        for partition in self.partitions:
            reader.seek(partition, 0)
        while client.more():
            partition = chosen(rng, self.partitions)
            match between(rng, 0, 7):
                case 0:
                    reader.seek(partition, between(rng, 0, reader.positions[partition]))
                case 1 | 2:
                    recent_ms = EPOCH_WALL_MS + client.world.now // MS - between(rng, 0, 1500)
                    yield from reader.listed(
                        partition, chosen(rng, (messages.LATEST, MAX_TIMESTAMP, recent_ms, recent_ms))
                    )
                case 3:
                    named = [*self.inputs, SECOND_INPUT] if client.combines() else [chosen(rng, self.inputs)]
                    yield from reader.offsets(named, stable=rng.random() < 0.7)
                case _:
                    yield from reader.poll(
                        partition, messages.FetchLimits(between(rng, 0, 300), 1, chosen(rng, (100, 500, 9000)))
                    )
            yield client.gap()

    # After the faults ------------------------------------------------------------------------------------------------

    def closer(self, client: Client) -> Program:
        """Wait until the coordinators have ended the transactions that producers left open. By then, the last stable
        offset of every partition must have reached its high watermark."""
        deadline = client.world.now + ENDING_MS * MS
        while (wrong := (yield from self._unfinished(client))) and client.world.now < deadline:
            yield Sleep(500)
        if wrong:
            self.atomicity.stays_open(*wrong)

    def _unfinished(self, client: Client) -> Generator[ClientOperation, Any, tuple[str, str] | None]:
        reader = CommittedReader(client, self.atomicity)
        for node in client.nodes:
            if (yield from client.reached(node)):
                response = yield from client.request(ListTransactionsRequest(state_filters=UNFINISHED), at=node)
                if response is None or response.error_code or response.transaction_states:
                    return "TxnCompletes", f"{node} answers {response}"
        for partition in self.partitions:
            _, high_watermark = yield from offset_of(client, partition, messages.LATEST)
            stable = yield from reader.listed(partition, messages.LATEST)
            if not 0 <= high_watermark <= stable:
                return (
                    "LsoReachesHw",
                    f"no transaction is open, but {partition} is stable up to {stable} of {high_watermark}",
                )
        return None if (yield from reader.offsets(self.inputs)) else ("PendingResolved", client.activity)

    def finisher(self, client: Client) -> Program:
        """Write a last transaction, and copy the rest of the input."""
        reader = CommittedReader(client, self.atomicity)
        producer = TransactionalProducer(client, self.atomicity, self.model)
        yield from producer.initialize()
        yield from producer.perform(Txn(name := producer.name(), {self.inputs[0]: [f"{name}-0"]}, {}))
        yield from self.closer(client)
        for partition in self.inputs:
            yield from self._copy_rest(reader, producer, partition)

    def _copy_rest(
        self, reader: CommittedReader, producer: TransactionalProducer, partition: NamedPartition
    ) -> Program:
        """Copy an input partition to the output, up to its end. After a failed transaction the reader seeks past the
        aborted records that it has already read through. Reading them again may take longer than an idle transactional
        id lasts."""
        end, positioned, skipped = (yield from self._end(reader, partition)), False, range(0)
        while not positioned or reader.positions[partition] < end:
            yield from producer.initialize()
            if not positioned and (positioned := (yield from self._resume(reader, [partition]))):
                if reader.positions[partition] in skipped:
                    reader.seek(partition, skipped.stop)
                else:
                    skipped = range(reader.positions[partition], reader.positions[partition])
            if positioned:
                txns_before = len(self.atomicity.txns)
                positioned = yield from self._copy(
                    reader, producer, [partition], messages.FetchLimits(0, 1, 3000), None
                )
                if positioned:
                    empty = len(self.atomicity.txns) == txns_before
                    skipped = range(
                        skipped.start if empty else reader.positions[partition], reader.positions[partition]
                    )
            yield reader.client.gap()

    def auditor(self, client: Client) -> Program:
        """Read everything, and compare the output with the input."""
        yield from self.closer(client)
        reader = CommittedReader(client, self.atomicity)
        read: dict[NamedPartition, list[str]] = {}
        for partition in self.partitions:
            end, texts = (yield from self._end(reader, partition)), []
            reader.seek(partition, 0)
            while reader.positions[partition] < end:
                client.activity = f"reading {partition} at {reader.positions[partition]} of {end}"
                texts += yield from reader.poll(partition, WITHOUT_WAITING)
                yield client.gap()
            if partition[0] != SIDE:
                read[partition] = texts
        self.atomicity.check_final(read)

    def _end(self, reader: CommittedReader, partition: NamedPartition) -> Generator[ClientOperation, Any, int]:
        while (end := (yield from reader.listed(partition, messages.LATEST))) < 0:
            yield reader.client.pause()
        return end
