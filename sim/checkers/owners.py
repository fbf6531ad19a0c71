"""This checker verifies the assignments and committed offsets of groups, as clients saw them.

Invariant: no partition has two owners in one generation. A fetched offset is not older than the last commit that was
acknowledged before the fetch was sent, unless a commit of another generation went back on purpose.
"""

from collections.abc import Callable, Container, Iterable
from typing import Protocol

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.types import MS, Instant
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.world import Violation, World


class Witness(Protocol):
    """Observes the responses that members get from their coordinator."""

    def assigned(self, group: str, member: str, generation: int, assignment: bytes) -> None:
        """A member received its assignment."""

    def committed(self, group: str, member: str, offsets: dict[NamedPartition, int]) -> None:
        """Observe that a member received a successful response to its offset commit."""


class Owners:
    """This class tracks the generations, assignments and commits of all groups of a run."""

    def __init__(self, world: World, beyond: bool) -> None:
        self.world = world
        self.beyond = beyond
        self.incarnations: dict[str, int] = {}
        """How often each group was removed, or has lost its newest generations.  It then uses generation numbers again,
        as in Kafka, so generations are compared within one incarnation."""
        self.given_to: dict[tuple[str, int, int, NamedPartition], str] = {}
        self.generations: dict[tuple[str, int], int] = {}
        self.acked: dict[tuple[str, NamedPartition], tuple[int, int]] = {}
        """By group and partition: (generation, offset) of the newest acknowledged commit."""
        self.retention_from_commit_ms = 0
        """The retention of offsets, in a plan that emulates Kafka and sets it; otherwise 0. In a consumer group it then
        counts from the commit, so an old offset expires even if the group is empty for only a moment."""
        self.expires_at: dict[tuple[str, NamedPartition], Instant] = {}
        """The earliest time at which an acknowledged offset may expire by that rule."""
        self.floating: dict[tuple[str, NamedPartition], dict[int, None]] = {}
        """The offsets that were sent in some commit, and so may be in force."""
        self.unsure: dict[tuple[str, NamedPartition], dict[int, None]] = {}
        """The offsets of commits that never got a response."""
        self.holders: dict[tuple[str, str, str], tuple[str | None, int]] = {}
        """The member that joined last under each static instance id (None: unknown), and when that join got its
        response. The key is group, instance id and coordinator, because a coordinator that was replaced responds
        without its successor's knowledge."""
        self.shortened: set[int] = set()
        """The partitions of `__consumer_offsets` that have lost committed records, through damage or an operator's
        act."""
        self.offsets_partition: Callable[[str], int | None] = lambda group: None
        """Returns the partition of `__consumer_offsets` that stores a group, or None if that is unknown."""
        self.is_at_risk: Callable[[str, NamedPartition], bool] = lambda group, partition: True
        """Returns whether faults beyond the budget have touched a partition, or the log with a group's offsets."""
        self.crashed_at = -1
        self.witness: Witness | None = None

    def joined(self, group: str, instance: str | None, member: str, asked_at: int, node: str = "") -> None:
        """A static member's join was accepted: the previous holder of the instance id is now fenced (KIP-345).  The
        order of two concurrent joins is unknown."""
        if instance is None:
            return
        _, since = self.holders.get((group, instance, node), (None, self.crashed_at))
        self.holders[group, instance, node] = (member if asked_at > since else None, self.world.now)

    def confirmed(self, group: str, instance: str | None, member: str, sent_at: int, node: str = "") -> None:
        """Check that a static member whose request, sent at `sent_at`, was accepted, is still the holder of its
        instance id."""
        if instance is None:
            return
        holder, since = self.holders.get((group, instance, node), (member, sent_at))
        if holder not in (None, member) and sent_at > since:
            raise Violation("StaticIdUnique", f"{instance} of {group} is {holder}, {member} was accepted as it too")

    def crashed(self) -> None:
        """Forget the holders of instance ids, because a coordinator has died or is loading its shard. Joins that were
        not stored are lost, so a previous holder may be valid again."""
        self.holders.clear()
        self.crashed_at = self.world.now

    def records_lost(self, partition: NamedPartition) -> None:
        """Record that a partition has lost committed records, through damage or an operator's act."""
        topic, index = partition
        if topic == OFFSETS_TOPIC:
            self.shortened.add(index)

    def may_repeat_generations(self, group: str) -> bool:
        """Return whether the partition that stores a group has lost records, and with them members and generations."""
        return bool(self.shortened) and self.offsets_partition(group) in (None, *self.shortened)

    def removed(self, group: str) -> None:
        """A coordinator removed a group that had neither members nor offsets."""
        self.incarnations[group] = self.incarnations.get(group, 0) + 1

    def all_removed(self) -> None:
        """The operator has given up the topic that stored all groups, so each begins with generation 1 again."""
        for group in dict.fromkeys(group for group, _ in self.generations):
            self.removed(group)

    def generations_lost(self, group: str, *, kept: int, lost: Container[int], compacted: Container[int]) -> None:
        """Let a group repeat the generations after `kept`, the newest that its coordinator's log still has, if their
        absence is explained. The generations up to `kept` keep their owners.

        `lost` are the generations whose records faults or an operator have lost. The newest that a member has seen must
        be one of them. An older one may instead be in `compacted`: a later record had replaced its own.
        """
        incarnation = self.incarnations.get(group, 0)
        newest = self.generations.get((group, incarnation), -1)
        if newest <= kept or newest not in lost:
            return
        surviving = {}
        for (other_group, other_incarnation, generation, partition), owner in self.given_to.items():
            if (other_group, other_incarnation) != (group, incarnation):
                continue
            if generation <= kept:
                surviving[group, incarnation + 1, generation, partition] = owner
            elif generation not in lost and generation not in compacted:
                return
        self.incarnations[group] = incarnation + 1
        self.generations[group, incarnation + 1] = kept
        self.given_to |= surviving
        self.world.count("groups that lost their newest generations")

    def given(
        self, group: str, generation: int, member: str, partitions: list[NamedPartition], incarnation: int = 0
    ) -> None:
        """Record the assignment of a member, and check that no other member has one of these partitions in the same
        generation."""
        for partition in partitions:
            owner = self.given_to.setdefault((group, incarnation, generation, partition), member)
            if owner != member and not self.may_repeat_generations(group):
                raise Violation(
                    "NoDoubleOwnership",
                    f"{partition} belongs to {owner} and to {member} in generation {generation} of {group}",
                )
        newest = self.generations.get((group, incarnation), -1)
        self.generations[group, incarnation] = max(newest, generation)

    def commit_sent(self, group: str, generation: int, offsets: dict[NamedPartition, int], incarnation: int = 0) -> int:
        """Record the offsets of a commit that a client is about to send. Return the newest generation of the group that
        any client knows, to be passed to `commit_acked`."""
        for partition, offset in offsets.items():
            self.floating.setdefault((group, partition), {})[offset] = None
        return self.generations.get((group, incarnation), -1)

    def commit_acked(self, group: str, generation: int, offsets: dict[NamedPartition, int], newest: int) -> None:
        """Record an acknowledged offset commit, and check that its generation was not already outdated when it was
        sent. `newest` is the group's newest known generation at that time, as `commit_sent` returned it."""
        if generation < newest and not self.may_repeat_generations(group):
            raise Violation(
                "CommitFencedByGen",
                f"a commit of generation {generation} of {group} was taken after {newest} had begun",
            )
        for partition, offset in offsets.items():
            self.acked[group, partition] = (generation, offset)

    def retention_began(self, group: str, partitions: Iterable[NamedPartition], sent_at: Instant) -> None:
        """Record when a member of a consumer group has sent a commit that was acknowledged."""
        if self.retention_from_commit_ms:
            for partition in partitions:
                self.expires_at[group, partition] = sent_at + self.retention_from_commit_ms * MS

    def commit_unknown(self, group: str, offsets: dict[NamedPartition, int]) -> None:
        """The outcome of a commit is unknown: it may take effect at any later time."""
        for partition, offset in offsets.items():
            self.unsure.setdefault((group, partition), {})[offset] = None

    def known(self, group: str, partitions: list[NamedPartition]) -> dict[NamedPartition, int]:
        """Return the acknowledged committed offsets of these partitions. A client calls this before it sends an
        OffsetFetch request."""
        return {
            partition: self.acked[group, partition][1] for partition in partitions if (group, partition) in self.acked
        }

    def fetched(self, group: str, partition: NamedPartition, offset: int, known: dict[NamedPartition, int]) -> None:
        """Check a committed offset that a client fetched. `known` is what `known` returned before the request."""
        self.world.count("committed offsets fetched")
        if offset >= 0 and offset not in self.floating.get((group, partition), {}):
            raise Violation("OffsetWasCommitted", f"{offset} of {partition} in {group}, but no client committed that")
        if self.beyond and self.is_at_risk(group, partition):
            return
        expires_at = self.expires_at.get((group, partition))
        if offset < 0 and expires_at is not None and self.world.now >= expires_at:
            return
        least = known.get(partition, -1)
        if offset < least and offset not in self.unsure.get((group, partition), {}):
            raise Violation(
                "OffsetReadNotOlderThanAcked", f"{offset} of {partition} in {group}, {least} had been acknowledged"
            )
