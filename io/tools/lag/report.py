"""This module has the lag report: all that is known of each group in each partition, its verdict, and the reasons in
words. It decides no status; `judge.py` does.

Invariant: a report never changes after it was made, so other threads may read it.
"""

from collections.abc import Iterable, Mapping
from enum import Enum
from types import MappingProxyType
from typing import NamedTuple

from odradek.core.base.commit_progress import CommitProgress, Mover
from odradek.io.base.advice import escaped
from odradek.io.base.text import lasting, plural
from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import Group, Member
from odradek.io.tools.lag.ages import Age
from odradek.io.tools.lag.fetching import Fetching
from odradek.io.tools.lag.observation import Observation
from odradek.io.tools.lag.reading import Reading
from odradek.io.tools.lag.verdict import Status, Verdict
from odradek.io.tools.lag.window import Trend, Window

REASONS_MAX = 4
"""The most sentences in the one line that gives the reason for a status."""


class Ownership(Enum):
    """Who should read a partition now."""

    MEMBER = "a member has the partition"
    REBALANCING = "the group has members, and is about to assign the partition"
    UNASSIGNED = "the group is stable and subscribes to the topic, but no member has the partition"
    IDLE_MEMBERS = "the group is stable, but no member has any partition"
    NOBODY = "no member"

    @property
    def is_attended(self) -> bool:
        return self in (Ownership.MEMBER, Ownership.REBALANCING)


class Basis(Enum):
    """What counts as the group's position in a partition."""

    COMMIT = "its committed offset"
    FIRST_COMMIT = "where its member began to fetch, because the group has committed only in other partitions"
    FETCH = "the offset of its last fetch, because the group never commits"


class PartitionLag(NamedTuple):
    """One group in one partition at one reading: the evidence, and the verdicts that `judge` draws from it."""

    place: TopicPartition
    offset: int
    """The group's position, as `basis` defines it. If not even a fetch is known, it is the start of the log."""
    end: int
    lag: int
    """The lag in records."""
    basis: Basis
    owner: Member | None
    ownership: Ownership
    window: Window
    """It includes this reading."""
    progress: CommitProgress
    fetching: Fetching
    age: Age
    """All that is known of the first unread record."""
    seconds: float | None
    """The age of the first unread record, even if it has been deleted; None if unknown."""
    group_interval_ms: int
    """The longest usual commit interval in the group's partitions."""
    reading_ms: int
    """The time between two readings; 0 if it is not known."""
    silent_ms: int
    """The time since the owner's last heartbeat; 0 if it is not known."""
    has_new_records: bool
    """Whether records wait that have come since a reading first showed the present position."""
    was_stalled: bool
    """Whether the verdict at the previous reading was a stall."""
    is_beyond_end: bool
    """Whether the committed offset is one that the log has not reached."""
    is_former: bool
    """Whether the group no longer subscribes to the topic."""
    is_overdue: bool
    """Whether the group has left the topic for longer than `offsets.retention.minutes`. Its losses raise no alert."""
    unread_from: int
    """The first offset that may hold a record which the group has not read.  It is beyond `offset` if only transaction
    markers and aborted records followed, and before it if a deletion has pushed a share group forward."""
    lost: int = 0
    """The number of offsets from `unread_from` on that were deleted before the group had committed them."""
    is_loss_certain: bool = False
    """Whether the `lost` offsets cannot be just the marker of a transaction."""
    is_loss_over: bool = False
    """Whether a member waits at the end of the emptied log, where it has nothing to commit until a record comes."""
    is_stale: bool = False
    """Whether the partition cannot be read now, so that these values are those of an earlier reading."""
    verdict: Verdict = Verdict.TOO_EARLY
    own_verdict: Verdict = Verdict.TOO_EARLY
    """The verdict by this partition's offsets alone, even if it `is_former` or `is_stale`. Burrow's API shows it."""

    @property
    def status(self) -> Status | None:
        return self.verdict.status

    @property
    def is_troubled(self) -> bool:
        return self.verdict.is_troubled

    @property
    def committed(self) -> bool:
        return self.basis is Basis.COMMIT

    @property
    def is_standalone(self) -> bool:
        """Whether a consumer commits without being a member. Its first two commits look like an operator's resets."""
        return self.progress.mover is Mover.STANDALONE and len(self.progress.intervals) > 1

    @property
    def interval_ms(self) -> int:
        """The usual commit interval, or 0 if there is none to wait for."""
        if self.basis is Basis.FETCH or not (self.ownership.is_attended or self.is_standalone):
            return 0
        usual_ms = self.progress.usual_interval_ms if self.progress.intervals else self.group_interval_ms
        # On a quiet topic, commits are far apart because records are. Only the readings show how long records waited.
        longest_wait_ms = self.window.longest_wait_ms
        return usual_ms if longest_wait_ms is None else min(usual_ms, longest_wait_ms)

    @property
    def counts_as_loss(self) -> bool:
        """Whether the `lost` offsets count for the alert."""
        return self.is_loss_certain and not self.is_overdue

    @property
    def meaning(self) -> str:
        """The sentence of the verdict; empty if only an observation explains it."""
        member = "its member"
        if self.owner is not None and (name := self.owner.instance or self.owner.client_id):
            member = escaped(f"the member {name} at {self.owner.host.removeprefix('/')}")
        return self.verdict.text.format(
            member=member,
            offset=self.offset,
            fetched=self.fetching.offset,
            silence=lasting(self.silent_ms / 1000),
            deleted=f"{plural(self.lost, 'record')} {'was' if self.lost == 1 else 'were'} deleted",
        )


class GroupLag(NamedTuple):
    """The lag of one group."""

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
    verdict: Verdict = Verdict.TOO_EARLY

    @property
    def status(self) -> Status | None:
        """OK, WARN or ERR; None if it is unknown."""
        return self.verdict.status and min(self.verdict.status, Status.ERR)

    @property
    def is_troubled(self) -> bool:
        return self.verdict.is_troubled

    @property
    def worst(self) -> PartitionLag | None:
        """The partition with the worst status, and among those the largest lag. Unknown is worse than OK."""
        counted = [partition for partition in self.partitions.values() if not partition.is_former]
        return max(
            counted,
            key=lambda lag: (lag.is_troubled and lag.status, not lag.status, bool(lag.verdict.text), lag.lag),
            default=None,
        )

    @property
    def culprit(self) -> PartitionLag | None:
        """The partition whose own trouble gives the group its status."""
        worst = self.worst
        return worst if worst is not None and worst.is_troubled and worst.own_verdict.is_troubled else None

    @property
    def stalled_partitions(self) -> int:
        """The number of partitions in which running consumers make no progress, as far as was last known."""
        return sum(lag.own_verdict.is_stall and not lag.is_former for lag in self.partitions.values())

    @property
    def ageing_seconds(self) -> float:
        """The age of the oldest unread record where the running group falls behind, or 0. Without Read, this is how
        long the offsets show that record to have waited."""
        ageing = [
            lag.seconds or lag.window.unread_for_ms / 1000
            for lag in self.partitions.values()
            # A restart of the consumers takes their verdict away for a while, and must not end an alert.
            if lag.window.backlog.trend is Trend.AGEING
            and lag.own_verdict.status is not Status.STOP
            and not lag.is_former
        ]
        return max(ageing, default=0)

    def public(self) -> GroupLag:
        """A copy whose reasons have no members, users, hosts, keys or values."""
        return self._replace(
            partitions={partition: lag._replace(owner=None) for partition, lag in self.partitions.items()},
            observations=tuple(observation.public() for observation in self.observations),
        )

    def meaning_of(self, partition: PartitionLag) -> str:
        """The reason for the status of a partition in one line."""
        if partition.verdict is Verdict.UNEXAMINED:
            return self.unexamined
        return _line([partition.meaning, *self._facts_about(partition)])

    @property
    def symptom(self) -> str:
        """The sentence of the group's verdict; empty if all is well, or if only an observation explains it."""
        given = {Verdict.KEEPS_UP: "", Verdict.UNREADABLE: self.unreadable, Verdict.UNEXAMINED: self.unexamined}
        worst = self.worst
        if self.verdict in given or worst is None or worst.verdict is not self.verdict:
            return given.get(self.verdict, self.verdict.text)
        if self.verdict in (Verdict.LOST, Verdict.STOPPED_AND_LOST) and self.lost > worst.lost:
            return f"in all, {worst._replace(lost=self.lost).meaning}"
        return worst.meaning

    @property
    def reason(self) -> str:
        """The `symptom`, and what was observed lately, in one line."""
        recent = [observation.fact for observation in self.observations if observation.is_recent]
        return _line([self.symptom, *self._facts_about(self.worst), *recent])

    def _facts_about(self, partition: PartitionLag | None) -> list[str]:
        if partition is None or not partition.is_troubled:
            return []
        return [observation.fact for observation in self.observations if observation.concerns(partition.place)]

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


def _line(sentences: Iterable[str]) -> str:
    return "; ".join(list(dict.fromkeys(filter(None, sentences)))[:REASONS_MAX])
