"""This module has the programs of an exactly-once pipeline. Sources write the input in transactions, and copiers
consume it, transform it and produce the output.

The requests of a transaction are in `transacting.py`.

Invariant: a copier continues after its own commit, or else at stable offsets that it fetched after it had fenced its
predecessor. It fences by a transactional id that both share, or by the generation of their group (KIP-447).
"""

from collections.abc import Generator
from typing import Any, Final

from odradek.core.types import MS
from odradek.core.wire.transactions import ListTransactionsRequest
from odradek.sim.checkers.atomicity import GROUP, INPUT, OUTPUT, SIDE, Atomicity, Txn, copied, target
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import words
from odradek.sim.clients.client import Client, Program, Sleep, Wish
from odradek.sim.clients.consumers import AS_IT_IS, offset_of
from odradek.sim.clients.isolated import Isolated
from odradek.sim.clients.members import Member
from odradek.sim.clients.transacting import NO_MEMBER, Succeeds, Transacting
from odradek.sim.world.chance import between, chosen
from odradek.sim.world.host import EPOCH_WALL_MS

MAX_TIMESTAMP: Final = -3
ENDING_MS: Final = 30_000
"""Without faults every transaction ends within this time; it is several times the longest timeout."""

UNFINISHED: Final = ("Ongoing", "PrepareCommit", "PrepareAbort")


class Pipeline:
    """This class holds the partitions of one run's pipeline. Its public methods are the programs of the clients."""

    def __init__(self, atomicity: Atomicity, places: list[NamedPartition]) -> None:
        self.atomicity = atomicity
        self.places = places
        self.inputs = [place for place in places if place[0] == INPUT]
        self.outputs = [place for place in places if place[0] == OUTPUT]

    def source(self, client: Client) -> Program:
        """Write `ops` transactions."""
        producer = Transacting(client, self.atomicity, client.plan.options["id"])
        places = [place for place in self.places if place[0] != OUTPUT]
        while client.more():
            yield from producer.initialize()
            txn = Txn(producer.name(), {}, {})
            for number in range(between(client.rng, 1, 4)):
                txn.records.setdefault(chosen(client.rng, places), []).append(f"{txn.name}-{number}")
            yield from producer.perform(txn)
            if client.rng.random() < 0.6:
                yield client.gap()

    def copier(self, client: Client, member: Member | None) -> Program:
        """Copy input to the output for `ops` polls. It copies the partitions assigned to `member`, or all if that is
        None."""
        producer = Transacting(client, self.atomicity, client.plan.options["id"])
        reader = Isolated(client, self.atomicity)
        places: list[NamedPartition] | None = None
        positioned = False
        while client.more():
            yield from producer.initialize()
            if places is None or (member is not None and not (yield from member.heartbeat())):
                places, positioned = self.inputs if member is None else (yield from member.assigned()), False
            if places and (positioned or (yield from self._resume(reader, places))):
                wants = words.Wants(between(client.rng, 0, 200), 1, chosen(client.rng, (100, 600)))
                some = client.rng.sample(places, between(client.rng, 1, len(places)))
                positioned = yield from self._copy(reader, producer, some, wants, member)
            if not producer.ready and not client.final:
                yield Sleep(between(client.rng, 0, 3000))
            elif not positioned or client.rng.random() < 0.6:
                yield client.gap()
        if member is not None and member.member:
            yield from member.leave()

    def _resume(self, reader: Isolated, places: list[NamedPartition]) -> Succeeds:
        offsets = yield from reader.offsets(places)
        for place, offset in (offsets or {}).items():
            reader.seek(place, offset)
        return offsets is not None

    def _copy(
        self,
        reader: Isolated,
        producer: Transacting,
        places: list[NamedPartition],
        wants: words.Wants,
        member: Member | None,
    ) -> Succeeds:
        """Poll, and write the output with the new offsets; whether the reader may continue at its positions."""
        texts: list[str] = []
        for place in places:
            texts += yield from reader.poll(place, wants)
        if not texts:
            return True
        txn = Txn(producer.name(), {}, {place: reader.positions[place] for place in places})
        for text in texts:
            txn.records.setdefault(target(text, len(self.outputs)), []).append(copied(text, txn.name))
        if member is not None and member.generation < member.owners.generations[GROUP, member.incarnation]:
            self.atomicity.doom(txn, "FencedByGeneration", f"generation {member.generation} was over when it began")
        return (yield from producer.perform(txn, member.who if member is not None else NO_MEMBER))

    def observer(self, client: Client) -> Program:
        """Read all partitions, sometimes from an earlier offset, and ask for their ends and committed offsets."""
        reader, rng = Isolated(client, self.atomicity), client.rng
        for place in self.places:
            reader.seek(place, 0)
        while client.more():
            place = chosen(rng, self.places)
            match between(rng, 0, 7):
                case 0:
                    reader.seek(place, between(rng, 0, reader.positions[place]))
                case 1 | 2:
                    lately = EPOCH_WALL_MS + client.world.now // MS - between(rng, 0, 1500)
                    yield from reader.listed(place, chosen(rng, (words.LATEST, MAX_TIMESTAMP, lately, lately)))
                case 3:
                    yield from reader.offsets([chosen(rng, self.inputs)], stable=rng.random() < 0.7)
                case _:
                    yield from reader.poll(place, words.Wants(between(rng, 0, 300), 1, chosen(rng, (100, 500, 9000))))
            yield client.gap()

    # After the faults ------------------------------------------------------------------------------------------------

    def closer(self, client: Client) -> Program:
        """Wait until the coordinators have ended the transactions that producers left open. By then, the last stable
        offset of every partition must have reached its high watermark."""
        deadline = client.world.now + ENDING_MS * MS
        while (wrong := (yield from self._unfinished(client))) and client.world.now < deadline:
            yield Sleep(500)
        if wrong:
            self.atomicity.broken(*wrong)

    def _unfinished(self, client: Client) -> Generator[Wish, Any, tuple[str, str] | None]:
        reader = Isolated(client, self.atomicity)
        for node in client.nodes:
            if (yield from client.reached(node)):
                answer = yield from client.one(ListTransactionsRequest(state_filters=UNFINISHED), at=node)
                if answer is None or answer.error_code or answer.transaction_states:
                    return "TxnCompletes", f"{node} answers {answer}"
        for place in self.places:
            _, high_watermark = yield from offset_of(client, place, words.LATEST)
            stable = yield from reader.listed(place, words.LATEST)
            if not 0 <= high_watermark <= stable:
                return (
                    "LsoReachesHw",
                    f"no transaction is open, but {place} is stable up to {stable} of {high_watermark}",
                )
        return None if (yield from reader.offsets(self.inputs)) else ("PendingResolved", client.doing)

    def finisher(self, client: Client) -> Program:
        """Write a last transaction, and copy the rest of the input."""
        reader, producer = Isolated(client, self.atomicity), Transacting(client, self.atomicity, client.name)
        yield from producer.initialize()
        yield from producer.perform(Txn(name := producer.name(), {self.inputs[0]: [f"{name}-0"]}, {}))
        yield from self.closer(client)
        for place in self.inputs:
            yield from self._copy_rest(reader, producer, place)

    def _copy_rest(self, reader: Isolated, producer: Transacting, place: NamedPartition) -> Program:
        """Copy a partition to its end.  Aborted input is skipped only once: that may take longer than an idle
        transactional id lasts."""
        end, placed, skipped = (yield from self._end(reader, place)), False, range(0)
        while not placed or reader.positions[place] < end:
            yield from producer.initialize()
            if not placed and (placed := (yield from self._resume(reader, [place]))):
                if reader.positions[place] in skipped:
                    reader.seek(place, skipped.stop)
                else:
                    skipped = range(reader.positions[place], reader.positions[place])
            if placed:
                begun = len(self.atomicity.txns)
                placed = yield from self._copy(reader, producer, [place], words.Wants(0, 1, 3000), None)
                if placed:
                    empty = len(self.atomicity.txns) == begun
                    skipped = range(skipped.start if empty else reader.positions[place], reader.positions[place])
            yield reader.client.gap()

    def auditor(self, client: Client) -> Program:
        """Read everything, and compare the output with the input."""
        yield from self.closer(client)
        reader = Isolated(client, self.atomicity)
        read: dict[NamedPartition, list[str]] = {}
        for place in self.places:
            end, texts = (yield from self._end(reader, place)), []
            reader.seek(place, 0)
            while reader.positions[place] < end:
                client.doing = f"reading {place} at {reader.positions[place]} of {end}"
                texts += yield from reader.poll(place, AS_IT_IS)
                yield client.gap()
            if place[0] != SIDE:
                read[place] = texts
        self.atomicity.check_atomic(read)
        self.atomicity.exactly_once(read)

    def _end(self, reader: Isolated, place: NamedPartition) -> Generator[Wish, Any, int]:
        while (end := (yield from reader.listed(place, words.LATEST))) < 0:
            yield reader.client.pause()
        return end
