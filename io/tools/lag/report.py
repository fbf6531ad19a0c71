"""This module has the lag report: the lag and the verdict of each group in each partition, and the reasons in words.

Invariant: a report never changes after it was made, so other threads may read it. A group is OK only if all its
partitions were examined and are OK; a status of None means that it is unknown.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

from odradek.core.base.commit_progress import NO_PROGRESS, CommitProgress
from odradek.io.base.text import plural
from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import Group, Member
from odradek.io.tools.lag.ages import Age
from odradek.io.tools.lag.observation import HOLDS_BACK_MEMBERS, Cause, Observation
from odradek.io.tools.lag.reading import Reading
from odradek.io.tools.lag.verdict import Ownership, Status, Verdict
from odradek.io.tools.lag.window import Window

FACTS_MAX = 3
"""The most observations in the one line that gives the reason for a status."""

MAYBE_LOST = "1 record was deleted before it was read, unless that offset held a transaction marker"
FORMER_TOPIC = "the group no longer reads this topic"
UNREAD = "the end of the log cannot be read"


class PartitionLag(NamedTuple):
    """The lag of one group in one partition."""

    place: TopicPartition
    offset: int
    """The committed offset. If `committed` is False, it is that of a fetch, or the start of the log."""
    end: int
    lag: int
    """The lag in records."""
    owner: Member | None
    ownership: Ownership
    verdict: Verdict
    window: Window
    progress: CommitProgress = NO_PROGRESS
    committed: bool = True
    age: Age = Age()
    """All that is known of the first unread record."""
    seconds: float | None = None
    """The age of the first unread record; None if unknown."""
    unread_from: int = 0
    """The first offset that may hold a record which the group has not read.  It is beyond `offset` if only transaction
    markers and aborted records followed, and before it if a deletion has pushed a share group forward."""
    lost: int = 0
    """The number of offsets from `unread_from` on that were deleted before the group had committed them."""
    is_loss_certain: bool = False
    """Whether the `lost` offsets cannot be just the marker of a transaction."""
    is_loss_over: bool = False
    """Whether a member waits at the end of the emptied log, where it has nothing to commit until a record comes."""
    is_former: bool = False
    """Whether the group no longer subscribes to the topic. Then the partition counts only for Burrow's statuses."""
    is_overdue: bool = False
    """Whether the group has left the topic for longer than `offsets.retention.minutes`. Its losses raise no alert."""
    is_stale: bool = False
    """Whether the partition cannot be read now, so that these values are those of an earlier reading."""

    @property
    def last_status(self) -> Status | None:
        """The status of the verdict, or that of a loss which the group has yet to pass."""
        if not self.lost or self.is_loss_over:
            return self.verdict.status
        if not self.is_loss_certain:
            return Status.WARN
        return Status.STALL if self.ownership.is_attended else Status.STOP

    @property
    def status(self) -> Status | None:
        """The status now; None if it is unknown, or if the partition does not count."""
        return None if self.is_former or self.is_stale else self.last_status

    @property
    def burrow_status(self) -> Status:
        """Burrow has no status for "unknown". It says OK, and lowers `complete`."""
        return self.last_status or Status.OK

    @property
    def counts_as_loss(self) -> bool:
        """Whether the `lost` offsets count for the alert."""
        return self.is_loss_certain and not self.is_overdue

    @property
    def is_troubled(self) -> bool:
        return self.status not in (None, Status.OK)

    @property
    def waits_for_transaction(self) -> bool:
        """Whether the group is behind, and an open transaction keeps `read_committed` consumers from going on."""
        return self.age.open_transaction is not None and self.status in (Status.WARN, Status.STOP, Status.STALL)

    @property
    def meaning(self) -> str:
        """Return the status of this partition's lag as a sentence for the user. If an open transaction blocks
        `read_committed` consumers, the sentence names that transaction instead of blaming the group's member."""
        if self.is_stale or self.is_former:
            return UNREAD if self.is_stale else FORMER_TOPIC
        if self.lost and not self.is_loss_over:
            return _deleted(self.lost) if self.is_loss_certain else MAYBE_LOST
        if not self.waits_for_transaction:
            return self.verdict.text
        command = f"odradek txn describe-producers --topic={self.place.topic} --partition {self.place.partition}"
        transaction = (
            f"consumers with read_committed wait for the open transaction at offset {self.age.open_transaction}: "
            f"`{command}` names its producer"
        )
        return f"{self.verdict.text}; {transaction}" if self.status is Status.STOP else transaction


def _deleted(records: int) -> str:
    return f"{plural(records, 'record')} {'was' if records == 1 else 'were'} deleted before they were read"


class GroupLag(NamedTuple):
    """The lag of one group. Its statuses are OK, WARN or ERR."""

    group: Group
    partitions: dict[TopicPartition, PartitionLag]
    """The group's lag in each partition, sorted by partition. A partition is included if it has a committed offset, or
    if it has records and belongs to a topic of the group."""
    share: bool = False
    observations: tuple[Observation, ...] = ()
    """Why the group suffers, the most important first. Only a report that has passed a `CauseWatch` has them."""
    unread: Mapping[TopicPartition, int | None] = MappingProxyType({})
    """The further partitions, whose ends could never be read, each with its committed offset."""
    unreadable: str = ""
    """Why the group, or a part of it, cannot be read now."""
    unexamined: str = ""
    """Why observations may be missing that would change the status."""
    first_seen: Mapping[str, int] = MappingProxyType({})
    """The reading at which each member was first seen; `NEVER` for those of the first reading."""

    @property
    def worst(self) -> PartitionLag | None:
        """The partition with the worst status, and among those the largest lag. Unknown is worse than OK."""
        counted = [partition for partition in self.partitions.values() if not partition.is_former]
        return max(counted, key=lambda lag: (lag.is_troubled and lag.status, not lag.status, lag.lag), default=None)

    @property
    def status(self) -> Status | None:
        """The status by the partitions alone."""
        worst = self.worst
        if worst is not None and worst.status is not Status.OK:
            return worst.status and min(worst.status, Status.ERR)
        return None if self.unreadable else Status.OK

    @property
    def is_troubled(self) -> bool:
        """Whether a partition has a status, and that is not OK."""
        return self.status not in (None, Status.OK)

    @property
    def warns(self) -> bool:
        """Whether an observation makes the group at least WARN, even if it keeps up now."""
        return any(observation.warns for observation in self.observations)

    @property
    def overall_status(self) -> Status | None:
        """The status with the observations."""
        status = self.status
        if self.warns:
            return max(status or Status.WARN, Status.WARN)
        return None if self.unexamined and status is Status.OK else status

    @property
    def burrow_status(self) -> Status:
        return min(max((lag.burrow_status for lag in self.partitions.values()), default=Status.OK), Status.ERR)

    @property
    def stalled_partitions(self) -> int:
        """The number of partitions in which running consumers make no progress, as far as was last known."""
        return sum(lag.verdict.is_stall and not lag.is_former for lag in self.partitions.values())

    def public(self) -> GroupLag:
        """A copy whose reasons have no users, hosts, keys or values."""
        return self._replace(observations=tuple(observation.public() for observation in self.observations))

    def status_of(self, partition: PartitionLag) -> Status | None:
        """The status of one partition, with the observations that concern it."""
        if any(observation.warns and observation.concerns(partition.place) for observation in self.observations):
            return max(partition.status or Status.WARN, Status.WARN)
        return None if self.unexamined and partition.status is Status.OK else partition.status

    def meaning_of(self, partition: PartitionLag) -> str:
        """The reason for `status_of` in one line."""
        if self.status_of(partition) is None:
            return self.unexamined if partition.status is Status.OK else partition.meaning
        return "; ".join(self._reasons(partition, partition.meaning)[: FACTS_MAX + 1]) or partition.meaning

    @property
    def reason(self) -> str:
        """The reason for `overall_status`, and what else was observed lately, in one line; empty if all is well."""
        facts = [observation.fact for observation in self.observations if observation.is_recent]
        return "; ".join(list(dict.fromkeys([*self._reasons_of_group(), *facts]))[: FACTS_MAX + 1])

    @property
    def symptom(self) -> str:
        """The part of `reason` that no observation says, for a page that lists the observations below it."""
        facts = {observation.fact for observation in self.observations}
        return "; ".join(text for text in self._reasons_of_group() if text not in facts)

    def _reasons_of_group(self) -> list[str]:
        worst = self.worst
        if self.overall_status is None:
            pending = worst.meaning if worst is not None and worst.status is None else ""
            return [self.unreadable or pending or self.unexamined]
        if worst is None:
            return []
        meaning = worst.meaning
        if worst.is_loss_certain and not worst.is_loss_over and self.lost > worst.lost:
            meaning = f"in all, {_deleted(self.lost)}"
        return self._reasons(worst, meaning)

    def _reasons(self, partition: PartitionLag, meaning: str) -> list[str]:
        """The `meaning` of the partition's status, unless it would blame a member that is held back, and the facts."""
        observations = [observation for observation in self.observations if observation.concerns(partition.place)]
        causes = {observation.cause for observation in observations}
        facts = [observation.fact for observation in observations]
        if not partition.is_troubled:
            return facts if any(observation.warns for observation in observations) else []
        is_named = Cause.OPEN_TRANSACTION in causes
        if partition.lost or (partition.waits_for_transaction and not is_named):
            return [meaning, *facts]
        if partition.status is Status.STALL and not causes.isdisjoint(HOLDS_BACK_MEMBERS):
            return facts
        return [partition.verdict.text if is_named else meaning, *facts]

    @property
    def lost(self) -> int:
        """The number of records that were deleted unread, and that the group has yet to pass or has just passed."""
        ahead = [lag for lag in self.partitions.values() if lag.counts_as_loss and not lag.is_loss_over]
        return max([sum(lag.lost for lag in ahead), *(observation.lost for observation in self.observations)])

    @property
    def lag(self) -> int:
        """The sum of the lags in `partitions`, also if those are not all."""
        return sum(partition.lag for partition in self.partitions.values())

    @property
    def total_lag(self) -> int | None:
        """The lag of the whole group; None if a part of it cannot be read now."""
        return None if self.unreadable else self.lag

    @property
    def seconds(self) -> float | None:
        """The largest known age among the partitions with a lag."""
        ages = [partition.seconds for partition in self.partitions.values() if partition.lag or partition.lost]
        return max((age for age in ages if age is not None), default=None if ages or self.unreadable else 0.0)


class Report(NamedTuple):
    """The lag of all groups, sorted by name. A group or partition that could not be read has its previous values."""

    reading: Reading
    groups: dict[str, GroupLag]
