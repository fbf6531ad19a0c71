"""This module has the rules by which the controller changes the ISR, the eligible replicas and the leader of a
partition.

A caller states the ISR and the replicas that it wants. `derive_state` adds the rest: the end of a reassignment
(KIP-455), the eligible leader replicas (ELR, KIP-966), and the leader. `PartitionChanges` collects the results of one
decision as metadata records. An election without an ISR is left to `comparison`, unless an operator requests an unclean
one.

Invariants:

* The leader is in the ISR.
* The ISR and the ELR are subsets of the replicas, and have no member in common.
* While the ISR has min.insync.replicas members the high watermark may move, so the ELR is empty.
* A replica that lost its log, or was added, and has not caught up leads only if no other replica can have a record, or
  in an unclean election that was requested.
"""

from collections.abc import Callable, Container, Mapping, Sequence
from enum import Enum
from functools import partial
from typing import NamedTuple

from odradek.core.config.derived import MIN_ISR, min_isr_in_force
from odradek.core.config.emulation import agreed_emulation
from odradek.core.config.values import BrokerConfig, topic_config, with_dynamic
from odradek.core.controller.partitions.gate import holds_reassignment
from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import (
    BROKER_RESOURCE,
    NO_LEADER,
    TOPIC_RESOURCE,
    Image,
    PartitionImage,
    TopicImage,
    feature_ranges,
)
from odradek.core.controller.state.view import View
from odradek.core.types import NodeId, TopicId, TopicPartition, replication_factor

LongestLog = Callable[[NodeId, Sequence[NodeId]], NodeId]
"""A function that takes the preferred replica and others, and returns the one that is known to have most records."""


class ElectionKind(Enum):
    """The kind of a leader election, which determines the replicas that may be elected.

    In every kind, if no replica is left in the ISR or the ELR, the partition waits for its last leader (KIP-966). That
    replica is then elected, or one that is known to have more records (see `log_ends`).
    """

    ONLINE = "the leader there is, else any replica with all committed records"
    PREFERRED = "the first replica if it has all committed records, else as ONLINE"
    UNCLEAN = "as ONLINE, else any replica that is up, though records may be lost"


class ElectionSettings(NamedTuple):
    """These are the settings of a topic that matter for its elections."""

    chosen_min_isr: int | None
    """The value of `min.insync.replicas`; None if each partition derives it from its replication factor."""
    unclean: bool
    """The value of `unclean.leader.election.enable`."""
    synced: bool
    """Whether replicas sync records to disk before they acknowledge them, so that a replica has all committed records
    even after an unclean shutdown."""


class PartitionChanges:
    """This class collects the changes that one decision makes to partitions. It produces one record for each partition,
    however often the decision changed that partition. `has_compared` is set by `comparison`."""

    __slots__ = (
        "_after",
        "_awaits_reports",
        "_default_settings",
        "_requested",
        "_settings_by_topic",
        "_view",
    )

    def __init__(self, view: View, has_compared: bool = False) -> None:
        self._view = view
        self._awaits_reports = view.log_ends is not None and not has_compared
        """Whether an election without an ISR is left to `comparison`, which needs the brokers' reports."""
        self._after: dict[tuple[TopicId, int], PartitionImage] = {}
        self._requested: dict[tuple[TopicId, int], NodeId] = {}
        """The successor of each leader from which this decision requests a hand-over."""
        self._settings_by_topic: dict[TopicId, ElectionSettings] = {}
        self._default_settings = election_settings_of(view.image, {}, view.config)

    def election_settings(self, topic: TopicImage) -> ElectionSettings:
        """Return the settings of the topic that matter for elections."""
        settings = self._settings_by_topic.get(topic.topic_id)
        if settings is None:
            own = self._view.image.settings(TOPIC_RESOURCE, topic.name)
            settings = self._settings_by_topic[topic.topic_id] = (
                election_settings_of(self._view.image, own, self._view.config) if own else self._default_settings
            )
        return settings

    def min_isr(self, topic: TopicImage, partition: PartitionImage) -> int:
        """Return the `min.insync.replicas` of a partition of this topic."""
        return min_isr_in_force(self.election_settings(topic).chosen_min_isr, partition.replication_factor)

    def label(self, topic: TopicImage, number: int, action: str, *witnesses: object) -> None:
        """Record which action of the TLA+ specification the next change of this partition corresponds to, so that a
        checker can compare the two. `witnesses` are the action's arguments (see `view.DecisionAction`)."""
        self._view.label(TopicPartition(topic.topic_id, number), action, *witnesses)

    def partition(self, topic: TopicImage, number: int) -> PartitionImage:
        """Return the partition with the changes made so far."""
        return self._after.get((topic.topic_id, number)) or topic.partitions[number]

    def change(
        self,
        topic: TopicImage,
        number: int,
        wanted: PartitionImage,
        live: Container[NodeId],
        election: ElectionKind | None = None,
        lost: Container[NodeId] = (),
    ) -> PartitionImage:
        """Give a partition the ISR and the replicas of `wanted`, as far as the rules allow, and elect a leader among
        the brokers in `live` (see `derive_state`). Returns the new state, with the epochs that it will have in the
        metadata image. If `election` is None, the topic's settings determine whether the election may be unclean."""
        settings = self.election_settings(topic)
        old = self.partition(topic, number)
        must_compare = self._awaits_reports and election is not ElectionKind.UNCLEAN and len(wanted.replicas) > 1
        if election is None:
            election = ElectionKind.UNCLEAN if settings.unclean else ElectionKind.ONLINE
        longest_log = None
        if self._view.log_ends is not None and old.leader == NO_LEADER:
            longest_log = partial(self._view.log_ends.longest, self._view.image, TopicPartition(topic.topic_id, number))
        if self._view.stalled_leaders:
            live = _without_stalled(old.leader, wanted, live, self._view.stalled_leaders)
        image = self._view.image
        waits = bool(awaited_successors(wanted)) and wanted.leader in live
        if wanted.removing and not waits:
            waits = holds_reassignment(image, TopicPartition(topic.topic_id, number), wanted)
            if waits:
                live = _without_new_replicas(wanted, live, self._view.stalled_leaders)
        new = derive_state(old, wanted, settings.chosen_min_isr, live, election, lost, longest_log, must_compare, waits)
        if new != old:
            first = topic.partitions[number]
            elected = new.leader_epoch > first.leader_epoch
            new = new._replace(leader_epoch=first.leader_epoch + elected, partition_epoch=first.partition_epoch + 1)
            if new.unclean_epoch != first.unclean_epoch:
                new = new._replace(unclean_epoch=new.leader_epoch)
            self._after[topic.topic_id, number] = new
        return new

    def bump_partition_epoch(self, topic: TopicImage, number: int) -> None:
        """Begin a new partition epoch without another change, as a reassignment to the same replicas does."""
        old = self.partition(topic, number)
        self.label(topic, number, "Reassign", frozenset(old.replicas) - frozenset(old.removing))
        self._after[topic.topic_id, number] = old._replace(partition_epoch=topic.partitions[number].partition_epoch + 1)

    def begin_leader_epoch(self, topic: TopicImage, number: int) -> None:
        """Begin a new leader epoch with the same leader, which then serves only followers that know this decision."""
        old = topic.partitions[number]
        self.label(topic, number, "Reelect")
        self._after[topic.topic_id, number] = self.partition(topic, number)._replace(
            leader_epoch=old.leader_epoch + 1, partition_epoch=old.partition_epoch + 1
        )

    def request_hand_over(self, topic: TopicImage, number: int, successor: NodeId) -> None:
        """Request that the leader hand over to `successor`."""
        self.bump_partition_epoch(topic, number)
        self._requested[topic.topic_id, number] = successor

    def elect(self, topic: TopicImage, number: int, successor: NodeId, live: Container[NodeId]) -> PartitionImage:
        """Make another member of the ISR the leader, unless it is a stalled broker. Returns the new state."""
        if successor in self._view.stalled_leaders:  # `change` would choose another replica, which may lack records.
            return self.partition(topic, number)
        self.label(topic, number, "Elect")
        return self.change(topic, number, self.partition(topic, number)._replace(leader=successor), live)

    def remove_from_isr(
        self, topic: TopicImage, number: int, node_id: NodeId, live: Container[NodeId], has_kept_log: bool
    ) -> None:
        """Remove a broker from the ISR of a partition.

        With `has_kept_log`, its log has lost no records, so it may become an eligible leader replica (ELR).
        """
        old = self.partition(topic, number)
        wanted = old._replace(isr=tuple([node for node in old.isr if node != node_id]))
        self.change(topic, number, wanted, live, lost=() if has_kept_log else (node_id,))

    def remove_emptied_replica(self, topic: TopicImage, number: int, node_id: NodeId, live: Container[NodeId]) -> None:
        """Remove from the ISR and the ELR a replica whose broker has an empty disk now.

        The replica is marked until it is in the ISR again, so that it does not lead while another replica may have
        records. (Kafka elects the last leader all the same, and the others truncate their logs to its empty one.)
        """
        wanted = _without_log(self.partition(topic, number), node_id)
        self.change(topic, number, wanted._replace(empty=(*wanted.empty, node_id)), live, lost=(node_id,))

    def remove_damaged_replica(self, topic: TopicImage, number: int, node_id: NodeId, live: Container[NodeId]) -> None:
        """Remove from the ISR and the eligible leader replicas a replica that is about to delete its damaged log. It is
        marked as catching up, so that it does not lead before it is in the ISR again while others may have more
        records. Unlike in `remove_emptied_replica`, it is not assumed to have no records."""
        self.change(topic, number, _without_log(self.partition(topic, number), node_id), live, lost=(node_id,))

    def records(self) -> list[r.MetadataRecord]:
        """Return the metadata records that apply the collected changes."""
        topics = self._view.image.topics_by_id
        records: list[r.MetadataRecord] = []
        for (topic_id, number), new in self._after.items():
            record = _difference(topic_id, number, topics[topic_id].partitions[number], new)
            record.requested_leader = self._requested.get((topic_id, number), NO_LEADER)
            records.append(record)
        return records


def awaited_successors(partition: PartitionImage) -> tuple[NodeId, ...]:
    """If a reassignment lacks only the hand-over of a leader that it removes, return the possible successors."""
    if partition.leader not in partition.removing or partition.leader not in partition.isr:
        return ()
    isr, replicas, _, removing = _reassigned(partition)
    return () if removing else tuple([node for node in replicas if node in isr])


def has_new_replicas_in_sync(partition: PartitionImage) -> bool:
    """Return whether a reassignment that removes replicas has all the replicas in sync that it waits for."""
    return bool(partition.removing) and not _reassigned(partition)[3]


def can_finish_reassignment(image: Image, partition: TopicPartition, state: PartitionImage) -> bool:
    """Return whether a reassignment that removes replicas waits neither for a new replica nor for the gate."""
    return has_new_replicas_in_sync(state) and not holds_reassignment(image, partition, state)


def _without_stalled(
    leader: NodeId, wanted: PartitionImage, live: Container[NodeId], stalled: Container[NodeId]
) -> Container[NodeId]:
    """Return the brokers that may be elected. A stalled one takes over only if no other member of the ISR can."""
    able = [node for node in wanted.replicas if node in live and (node == leader or node not in stalled)]
    return able if any(node in wanted.isr and node not in wanted.removing for node in able) else live


def _without_new_replicas(
    wanted: PartitionImage, live: Container[NodeId], stalled: Container[NodeId]
) -> Container[NodeId]:
    """Return the brokers that may be elected while the gate holds a reassignment. A new replica may be unable to read
    the old records, so it takes over only if no earlier member of the ISR can."""
    earlier = [node for node in wanted.isr if node not in wanted.adding and node in live and node not in stalled]
    if not earlier:
        return live
    return [*earlier, wanted.leader] if wanted.leader in live else earlier


def election_settings_of(image: Image, overrides: Mapping[str, str], config: BrokerConfig) -> ElectionSettings:
    """Return the election settings of a topic that has the settings `overrides`."""
    settings = topic_config(overrides, config)
    return ElectionSettings(
        image.chosen_min_isr(overrides), settings.unclean_leader_election_enable, settings.durability == "sync"
    )


def _switches_emulation(image: Image, records: Sequence[r.MetadataRecord]) -> bool:
    """Whether the registrations in `records` turn `emulate.kafka` on or off, and so change the default minimum ISR."""
    features = {int(node_id): broker.features for node_id, broker in image.brokers.items()}
    for record in records:
        if isinstance(record, r.RegisterBrokerRecord):
            features[record.broker_id] = feature_ranges(record.features)
        elif isinstance(record, r.UnregisterBrokerRecord):
            del features[record.broker_id]
    return agreed_emulation(features.values()) != image.emulation


def view_after(view: View, records: Sequence[r.MetadataRecord]) -> View:
    """Return the view with a copy of the image, and the settings, as they will be after `records`."""
    image = view.image.copy()
    for record in records:
        image.apply(record)
    own = str(view.config.node_id)
    config = with_dynamic(view.config, image.settings(BROKER_RESOURCE, ""), image.settings(BROKER_RESOURCE, own))
    return view._replace(image=image, config=config)


def changes_for_min_isr(view: View, records: Sequence[r.MetadataRecord]) -> list[r.MetadataRecord]:
    """Return the partition changes that must be written together with the changed settings in `records`.

    Where the ISR is large enough for a lower min.insync.replicas, the high watermark moves again, and no other replica
    is eligible any more (KAFKA-16540).

    A higher value begins a new partition epoch, so a leader cannot change its ISR before it knows the value. Otherwise
    it would commit records under the old value, while a replica that lacks them stays eligible under the new one.
    """
    is_set = any(isinstance(record, r.ConfigRecord) and record.name == MIN_ISR for record in records)
    if not is_set and not _switches_emulation(view.image, records):
        return []
    after = view_after(view, records)
    image = after.image
    before, changes = PartitionChanges(view), PartitionChanges(after)
    live = frozenset(image.live_brokers())
    for topic, number, partition in image.partitions():
        needed = min(changes.min_isr(topic, partition), len(partition.replicas))
        if partition.isr and needed > before.min_isr(topic, partition):
            changes.bump_partition_epoch(topic, number)
        elif partition.isr and partition.elr:
            changes.label(topic, number, "Ease")
            changes.change(topic, number, partition, live)
    return changes.records()


def derive_state(
    old: PartitionImage,
    wanted: PartitionImage,
    chosen_min_isr: int | None,
    live: Container[NodeId],
    election: ElectionKind,
    lost: Container[NodeId],
    longest_log: LongestLog | None = None,
    must_compare: bool = False,
    must_wait: bool = False,
) -> PartitionImage:
    """Return the new state of the partition `old` after its ISR, replicas or leader recovery state are changed to those
    of `wanted`.

    A reassignment is completed if its new replicas are in sync. If the ISR falls below the minimum, the replicas that
    leave it become eligible leader replicas (ELR), except for those in `lost`, whose logs may lack records. The leader
    is chosen from the brokers in `live`. A change of the leader, or the removal of a replica, begins a new leader
    epoch. With `must_compare`, a partition without an ISR gets no leader until the logs were compared.

    The leader of `wanted` is chosen if possible. With `must_wait`, a reassignment is not completed yet, because it
    waits for a hand-over or for the gate.
    """
    isr, replicas, adding, removing = _reassigned(wanted, must_wait)
    enough = min(min_isr_in_force(chosen_min_isr, replication_factor(replicas, adding)), len(replicas))
    elr: tuple[NodeId, ...] = ()
    if len(isr) < enough:
        complete_replicas = (*old.isr, *wanted.elr)
        elr = tuple([node for node in replicas if node in complete_replicas and node not in isr and node not in lost])
    added = [node for node in replicas if node not in old.replicas]
    catching_up = tuple([node for node in (*wanted.catching_up, *added) if node in replicas and node not in isr])
    empty = tuple([node for node in catching_up if node in (*wanted.empty, *added)])
    last = wanted.last_known_elr or (old.leader,)
    new = PartitionImage(replicas, isr, NO_LEADER, 0, 0, (), (), elr, last, catching_up=catching_up, empty=empty)
    new = new._replace(last_known_elr=_last_resort(new))
    leader, clean = _elected(wanted.leader, new, live, election, longest_log)
    if not isr and must_compare:
        leader, clean = NO_LEADER, True

    returned = new.last_known_elr == (leader,) and not (isr or elr or catching_up)
    recovering = wanted.recovering
    if leader != NO_LEADER and leader not in isr:
        isr = (leader,)
        elr = tuple([node for node in elr if node != leader]) if clean and enough > 1 else ()
        recovering = recovering or not clean
    new_epoch = leader != old.leader or any(node not in replicas for node in old.replicas)
    return PartitionImage(
        replicas=replicas,
        isr=isr,
        leader=leader,
        leader_epoch=old.leader_epoch + new_epoch,
        partition_epoch=old.partition_epoch,
        removing=removing,
        adding=adding,
        elr=elr,
        last_known_elr=new.last_known_elr if leader == NO_LEADER else (),
        recovering=recovering,
        catching_up=tuple([node for node in catching_up if node != leader]),
        empty=empty if leader == NO_LEADER else (),
        unclean_epoch=old.unclean_epoch if clean else old.leader_epoch + new_epoch,
        last_leader_returned=old.last_leader_returned if clean else returned,
    )


def _reassigned(wanted: PartitionImage, must_wait: bool = False) -> tuple[tuple[NodeId, ...], ...]:
    """Return the ISR, the replicas, and the replicas being added and removed, after the end of a reassignment that is
    complete.

    A reassignment is complete when its new replicas are in sync. It does not wait for a replica that it does not move,
    because a new replica replaces each one that leaves the ISR. If it lowers the replication factor that is not so, and
    all remaining replicas must be in sync (KAFKA-19975).
    """
    isr, replicas, adding, removing = wanted.isr, wanted.replicas, wanted.adding, wanted.removing
    if (adding or removing) and not must_wait:
        target = tuple([node for node in replicas if node not in removing])
        target_isr = tuple([node for node in isr if node in target])
        shrinks = len(adding) < len(removing)
        if target_isr and all(node in isr for node in target if shrinks or node in adding):
            return target_isr, target, (), ()
    return isr, replicas, adding, removing


def _without_log(old: PartitionImage, node_id: NodeId) -> PartitionImage:
    isr = tuple([node for node in old.isr if node != node_id])
    earlier = [node for node in old.catching_up if node != node_id]
    return old._replace(isr=isr, catching_up=(*earlier, node_id))


def _last_resort(partition: PartitionImage) -> tuple[NodeId, ...]:
    """The replicas that may lead when ISR and ELR are empty: the first of these groups that has a member.

    1. The last leader, or the replicas that took its place, unless they have lost their logs.
    2. The eligible replicas.
    3. The replicas that have never lost their logs, however far behind they are.
    4. The replicas that may have copied some records since they lost their logs.
    5. All replicas: none has a record.
    """
    replicas, catching_up = partition.replicas, partition.catching_up
    for group in (partition.last_known_elr, partition.elr, replicas):
        with_log = tuple([node for node in group if node in replicas and node not in catching_up])
        if with_log:
            return with_log
    return tuple([node for node in replicas if node not in partition.empty]) or replicas


def is_undecidable(partition: PartitionImage) -> bool:
    """Whether only an unclean election can choose a leader: every replica has lost its log or has reported it as
    damaged, and several may have records.  The metadata does not show which of them has the most."""
    last = partition.last_known_elr
    return sum(node in partition.catching_up and node not in partition.empty for node in last) > 1


def _elected(
    before: NodeId,
    new: PartitionImage,
    live: Container[NodeId],
    election: ElectionKind,
    longest_log: LongestLog | None,
) -> tuple[NodeId, bool]:
    """Return the leader of `new`, and whether it has every record that was ever committed. `before` is the current
    leader."""
    replicas, complete = new.replicas, new.isr or new.elr
    able = [node for node in replicas if node in complete and node in live]
    if able:
        stays = before in able and not (election is ElectionKind.PREFERRED and able[0] == replicas[0])
        return before if stays else able[0], True
    back = [node for node in new.last_known_elr if node in live]
    running = [node for node in replicas if node in live]
    with_log = [node for node in running if node not in new.catching_up]
    if not complete and back and not is_undecidable(new):
        return back[0] if longest_log is None else longest_log(back[0], with_log), False
    if election is ElectionKind.UNCLEAN and running:
        best = min(running, key=lambda node: _unclean_rank(new, node))
        return best if longest_log is None else longest_log(best, with_log or back), False
    return NO_LEADER, True


def _unclean_rank(partition: PartitionImage, node: NodeId) -> tuple[bool, int, bool]:
    """Return the rank of a replica in an unclean election; the lowest wins.

    The metadata does not show where the logs end. So a replica that has kept its log comes first, and then the one that
    lost its log first: a later one may have found only a dead leader to copy from. That is a guess, because a replica
    that has reported damage may have been repaired instead. The ends that the brokers report can correct it.
    """
    catching_up = partition.catching_up
    order_of_loss = catching_up.index(node) if node in catching_up else -1
    return node in partition.empty, order_of_loss, node not in partition.last_known_elr


def _difference(topic_id: TopicId, number: int, old: PartitionImage, new: PartitionImage) -> r.PartitionChangeRecord:
    """Return the record that changes `old` into `new`."""
    return r.PartitionChangeRecord(
        partition_id=number,
        topic_id=topic_id,
        isr=None if new.isr == old.isr else new.isr,
        leader=r.LEADER_UNCHANGED if new.leader_epoch == old.leader_epoch else new.leader,
        replicas=None if new.replicas == old.replicas else new.replicas,
        removing_replicas=None if new.removing == old.removing else new.removing,
        adding_replicas=None if new.adding == old.adding else new.adding,
        leader_recovery_state=r.RECOVERY_UNCHANGED if new.recovering == old.recovering else int(new.recovering),
        eligible_leader_replicas=None if new.elr == old.elr else new.elr,
        last_known_elr=None if new.last_known_elr == old.last_known_elr else new.last_known_elr,
        catching_up=None if new.catching_up == old.catching_up else new.catching_up,
        empty=None if new.empty == old.empty else new.empty,
        unclean_epoch=-1 if new.unclean_epoch == old.unclean_epoch else new.unclean_epoch,
        last_leader_returned=new.unclean_epoch != old.unclean_epoch and new.last_leader_returned,
    )
