"""This module decides whether faults explain the loss of a record, from what they did to each of its copies.

A fault *destroys* a copy if it removes or changes its bytes. It *discredits* a copy whose bytes stay, if the cluster
can no longer know that the replica is complete, as after a power cut if the topic lacks `durability=sync`. The
*survivors* of a fault are the other replicas that had the record then, and that the cluster relied on: those in the ISR
or among the eligible leader replicas (ELR).

A record is lost when a replica that lacks it begins to lead. The loss is explained if every survivor of the last fault
that destroyed a copy has had its own copy destroyed or discredited. A replica that has copied the record again is as
good as new. Only an operator can give up a record without such faults.

Invariant: an explanation names faults that struck a copy of this very record, or an operator's act that gave it up.
It ends when a leader has the record again.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from odradek.core.types import MS, Instant
from odradek.sim.checkers.account.stored import Records, StoredRecord


class Cause(NamedTuple):
    """A fault or an operator's act, with its time and its machine."""

    at: Instant
    kind: str
    node: str

    def __str__(self) -> str:
        return f"{self.kind} on {self.node} at {self.at / MS / 1000:.3f} s"


class Destruction(NamedTuple):
    """The loss of one copy of a record."""

    cause: Cause
    survivors: tuple[str, ...]
    is_silent: bool
    """Whether the cluster cannot notice the loss, so that the replica may lead although the survivors have the record.
    Such a fault explains the loss of the record by itself."""


class Copies:
    """This class holds what faults have done to the copies of the records of one partition."""

    def __init__(self) -> None:
        self.destroyed: defaultdict[str, dict[StoredRecord, Destruction]] = defaultdict(dict)
        """By node, the records that it has lost, and has not copied again."""
        self.discredited: defaultdict[str, dict[StoredRecord, Cause]] = defaultdict(dict)
        """By node, the records that it still has, although the cluster can no longer know that its log is complete."""
        self.explained: dict[StoredRecord, tuple[Cause, ...]] = {}
        """The records that the leader lacks for a good reason, each with its causes. The decisive one is first."""

    def destroy(
        self, records: Iterable[StoredRecord], cause: Cause, relied_on: Mapping[str, Records], is_silent: bool = False
    ) -> None:
        """Record that a fault has destroyed these copies. `relied_on` has the records on the disk of each other
        replica in the ISR or the ELR."""
        for record in records:
            survivors = tuple(node for node, held in relied_on.items() if record in held)
            self.destroyed[cause.node][record] = Destruction(cause, survivors, is_silent)

    def discredit(self, records: Iterable[StoredRecord], cause: Cause) -> None:
        """Record that the cluster can no longer rely on these copies."""
        self.discredited[cause.node].update(dict.fromkeys(records, cause))

    def give_up(self, records: Iterable[StoredRecord], cause: Cause) -> None:
        """Record that an operator has chosen to do without these records."""
        for record in records:
            self.explained.setdefault(record, (cause,))

    def recovered(self, node: str, held: Records, in_sync: bool) -> None:
        """Forget the faults that a running replica with these records has recovered from."""
        for record in held & self.destroyed[node].keys():
            del self.destroyed[node][record]
        if in_sync:
            for record in held & self.discredited[node].keys():
                del self.discredited[node][record]

    def elected(self, held: Records, passed_over: Collection[StoredRecord] = ()) -> None:
        """Explain the records that a new leader lacks, as far as faults do. `held` are those that it has.
        `passed_over` are the records of replicas that should have been preferred to it, which no fault explains."""
        for record in held & self.explained.keys():
            del self.explained[record]
        for record in self.struck() - held - self.explained.keys():
            if record not in passed_over and (causes := self._causes(record)):
                self.explained[record] = causes

    def committed_again(self, records: Iterable[StoredRecord]) -> None:
        """Forget the loss of records that a producer's retry has put at the same offsets again, and that the leader has
        committed. Only later faults can explain that they are lost once more."""
        for record in records:
            del self.explained[record]
            for lost in self.destroyed.values():
                lost.pop(record, None)

    def struck(self) -> set[StoredRecord]:
        """Return the records of which a copy is destroyed."""
        return set().union(*self.destroyed.values())

    def destructions(self, record: StoredRecord) -> list[Destruction]:
        """Return the lost copies of a record, the latest first."""
        return sorted((lost[record] for lost in self.destroyed.values() if record in lost), reverse=True)

    def _causes(self, record: StoredRecord) -> tuple[Cause, ...]:
        """Return the faults that explain the loss of a record, or none if a replica should have kept it."""
        destructions = self.destructions(record)
        for destruction in destructions:
            if destruction.is_silent:
                return (destruction.cause,)
        causes = {destruction.cause.node: destruction.cause for destruction in destructions}
        for survivor in destructions[0].survivors:
            cause = causes.get(survivor) or self.discredited[survivor].get(record)
            if cause is None:
                return ()
            causes[survivor] = cause
        return tuple(causes.values())
