"""An era is a stretch of a cluster's history in which the metadata never goes back in time.

The founding of a cluster begins era 0. Each recovery of the quorum, and each copy of the disks that becomes a cluster
of its own, begins the next one. Two recoveries of one quorum have the same number, so an era also has a random id. The
cluster id cannot serve this purpose: copies share it, and so do clusters that were formatted from the same settings.

`specs/Eras.tla` specifies the rules.

Invariant: an era gets its id in the batch that raises the feature level to `level.OLDEST`, at the latest.
"""

from enum import IntEnum
from typing import Final, NamedTuple

from odradek.core.controller.state.identity import id_text
from odradek.core.wire.schema import array, boolean, int8, int32, int64, record, struct, uuid

NO_ERA_ID: Final = bytes(16)
"""The id of an era that has none yet, because the cluster is being founded or its stored metadata predates ids."""

LINEAGE_MAX: Final = 16
"""How many of its ancestors an era remembers."""


class Origin(IntEnum):
    """The ways in which an era begins."""

    EARLIER_RELEASE = 0
    """The cluster was founded or recovered before eras had ids. The era gets its id when the level is raised."""
    FOUNDING = 1
    RECOVERY = 2
    """`odradek log recover-quorum`. The era replaces its parent, whose nodes may join it."""
    COPY = 3
    """`odradek log fork`. The parent may still run, and shares no node with this era."""


class EraStage(IntEnum):
    """The stages of an era. A founding skips INVENTORY, and a recovery skips PROPOSED."""

    PROPOSED = 0
    """The voters may not agree yet: on the id of a founding, or on the metadata with which a copy begins."""
    INVENTORY = 1
    """The brokers report their logs. No partition gets a leader, and nothing is deleted."""
    OPEN = 2


class Ancestor(NamedTuple):
    """The identity of one era in a lineage."""

    number: int
    id: bytes
    origin: Origin


class Era(NamedTuple):
    """The era to which a metadata image belongs."""

    number: int = 0
    """How often the metadata has gone back in time."""
    id: bytes = NO_ERA_ID
    origin: Origin = Origin.EARLIER_RELEASE
    stage: EraStage = EraStage.OPEN
    lineage: tuple[Ancestor, ...] = ()
    """The latest ancestors, beginning with the parent."""
    parent_end: tuple[int, int] = (0, 0)
    """The last epoch and the end offset of the parent's metadata log, on the disk from which this era began."""

    def __str__(self) -> str:
        origin = self.origin.name.lower().replace("_", " ")
        return f"era {self.number} ({origin}, {id_text(self.id) if self.has_id else 'no id'})"

    @property
    def is_proposed_copy(self) -> bool:
        """Whether this is a copy whose nodes may still have metadata from different moments."""
        return self.origin is Origin.COPY and self.stage is EraStage.PROPOSED

    @property
    def has_id(self) -> bool:
        return self.id != NO_ERA_ID

    @property
    def is_reconciling(self) -> bool:
        """Whether the metadata has gone back in time, and is not yet reconciled with the logs of the brokers."""
        return self.stage is not EraStage.OPEN and self.origin in (Origin.RECOVERY, Origin.COPY)

    @property
    def history(self) -> tuple[Ancestor, ...]:
        """This era, followed by its lineage."""
        return (Ancestor(self.number, self.id, self.origin), *self.lineage)

    def certain(self) -> Era:
        """Return the era without an id that may never be committed. Use it for an era that was read from the end of a
        log. The record that opens an era is written only after the one that proposed its id is committed."""
        is_id_in_doubt = self.stage is EraStage.PROPOSED and self.origin is not Origin.COPY
        return self._replace(id=NO_ERA_ID) if is_id_in_doubt else self

    def child(self, era_id: bytes, origin: Origin, parent_end: tuple[int, int]) -> Era:
        """Return the era that a recovery or a copy begins from this one."""
        stage = EraStage.PROPOSED if origin is Origin.COPY else EraStage.INVENTORY
        return Era(self.number + 1, era_id, origin, stage, self.certain().history[:LINEAGE_MAX], parent_end)


def have_one_history(first: Era, second: Era) -> bool:
    """Whether nodes of these eras may form one cluster: the eras are the same, or only recoveries lead from one to the
    other. Where an id is missing, the origins must agree."""
    older, newer = sorted((first, second), key=lambda era: era.number)
    for position, ancestor in enumerate(newer.history):
        if ancestor.number == older.number:
            # The lineage counts too, because an operator may give one id to copies of different clusters.
            return all(map(_may_be_same, newer.history[position:], older.history, strict=False))
        if ancestor.origin is Origin.COPY:
            return False
    # Earlier releases kept no lineage.
    return newer.history[-1].origin is older.origin is Origin.EARLIER_RELEASE and not older.has_id


def _may_be_same(first: Ancestor, second: Ancestor) -> bool:
    return first.origin is second.origin and (first.id == second.id or NO_ERA_ID in (first.id, second.id))


@struct
class EraAncestor:
    number: int = int32()
    era_id: bytes = uuid()
    origin: int = int8()


@record(versions=(0, 0), flexible=0)
class EraRecord:
    """An era has begun, or has reached its next stage. The record is Odradek's own, and has the fields of `Era`."""

    number: int = int32()
    era_id: bytes = uuid()
    origin: int = int8()
    stage: int = int8()
    lineage: tuple[EraAncestor, ...] = array(EraAncestor)
    parent_epoch: int = int32()
    parent_end_offset: int = int64()
    clears_image: bool = boolean()
    """Whether all earlier metadata is void. The rest of the batch then has the whole image."""


def era_record(era: Era) -> EraRecord:
    """Return the metadata record that stores `era`."""
    parent_epoch, parent_end_offset = era.parent_end
    return EraRecord(
        number=era.number,
        era_id=era.id,
        origin=int(era.origin),
        stage=int(era.stage),
        lineage=tuple(EraAncestor(number=old.number, era_id=old.id, origin=int(old.origin)) for old in era.lineage),
        parent_epoch=parent_epoch,
        parent_end_offset=parent_end_offset,
    )


def era_in(stored: EraRecord) -> Era:
    """Return the era that a record stores. Raises ValueError for an unknown origin or stage."""
    return Era(
        stored.number,
        bytes(stored.era_id),
        Origin(stored.origin),
        EraStage(stored.stage),
        tuple(Ancestor(old.number, bytes(old.era_id), Origin(old.origin)) for old in stored.lineage[:LINEAGE_MAX]),
        (stored.parent_epoch, stored.parent_end_offset),
    )
