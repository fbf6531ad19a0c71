"""This module collects the evidence for the account: which copies of which records each fault has struck.

It compares the bytes of a simulated disk before and after each fault. From the nodes it takes only the committed
metadata, to know on which replicas the cluster relied, and the moments at which replicas begin to lead.

Invariant: no note, log line or report of a broker is evidence.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.derived import min_isr_in_force
from odradek.core.config.tiering import ENABLE
from odradek.core.controller.partitions.comparison import WAIT_DIVISOR
from odradek.core.controller.state.image import TOPIC_RESOURCE, Image, PartitionImage
from odradek.core.log.files.tokens import Appended
from odradek.core.log.store import log_name, partition_of
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.node import Node
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, NO_EPOCH, FileName, Instant, NodeId, TopicPartition
from odradek.sim.checkers.account import stored
from odradek.sim.checkers.account.copies import Cause, Copies
from odradek.sim.checkers.account.deletions import Deletions
from odradek.sim.checkers.account.risks import Risks
from odradek.sim.checkers.account.stored import Records, StoredRecord, intact, is_damaged, log_of
from odradek.sim.checkers.excuses import has_damage
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.plans.plan import TopicPlan
from odradek.sim.world import World
from odradek.sim.world.disk import DAMAGE, MISREAD, POWER_CUT, WIPE
from odradek.sim.world.disturbances import DOWN, Part
from odradek.sim.world.host import EPOCH_WALL_MS, WRONG_CLOCK_MS, Host

JOURNAL: Final = "journal"
"""The folder of a node's commit journals."""
LIKE_A_TORN_WRITE: Final = "damage like a torn write"
RISKS_REVIEWED_MS: Final = 500
"""The interval at which the logs at risk are examined for the end of their risk."""


class Election(NamedTuple):
    """The moment at which a replica began to lead."""

    at: Instant
    leader: str
    missed: frozenset[str]
    """The nodes that were down for all the time for which an election waits, while the leader's process ran."""


class Partition:
    """This class holds the evidence about one partition."""

    def __init__(self, name: NamedPartition, config: Mapping[str, str]) -> None:
        self.name = name
        self.is_synced = config.get("durability", "sync") == "sync"
        self.has_append_time = config.get("message.timestamp.type") == "LogAppendTime"
        self.copies = Copies()
        self.deletions = Deletions(config)
        self.log = ""
        """The folder of its files; empty until the topic is created."""
        self.state: PartitionImage | None = None
        self.had_min_isr_of_one = False
        """Whether a leader has ever been allowed to commit records alone."""
        self.leader = ""
        """The node that has begun to lead in the highest epoch so far."""
        self.leader_epoch = -1
        self.leader_life = 0
        """How often that node had been started when it began to lead. On a single node, each restart counts as an
        election, even in the same epoch."""
        self.led_since = 0
        """The simulated time at which that node began to lead."""
        self.retries_checked_to = 0
        """The offset below which that node's committed records were compared with the lost ones."""
        self.emptied: set[str] = set()
        """The nodes that have lost their disk or were added, and have not caught up with a leader since."""
        self.unsynced: dict[str, dict[StoredRecord, Cause]] = {}
        """By node, the records that a power cut took from the segments of a `sync` topic. Those that were committed are
        in the commit journal too, so these copies count as destroyed only if that is damaged."""
        self.damaged_twins: dict[str, dict[StoredRecord, Cause]] = {}
        """By node, the records that are damaged in one file and intact in another, as during a compaction. The damage
        destroys the node's copy if the intact file is removed and the damaged one stays."""
        self.forgotten: Cause | None = None
        """The loss of metadata after which the cluster no longer has this topic, if there was one."""
        self.elections: list[Election] = []
        """The elections since the first fault that destroyed a copy of a record."""
        self.repaired: defaultdict[str, set[StoredRecord]] = defaultdict(set)
        """By node, the records that a forced repair has given up there."""
        self.kept_local: dict[StoredRecord, Cause] = {}
        """The records that the leader lacked when the operator decided to go on with its log."""
        self.is_given_up = False
        """Whether the operator has decided to go on with the leader's log, or has erased a log that the gate held."""


class Evidence:
    """This `Watcher` follows the disks, the metadata and the leaders of a run."""

    def __init__(
        self, world: World, topics: Iterable[TopicPlan], hosts: Mapping[str, Host], marks: Mapping[str, Marks]
    ) -> None:
        self.world = world
        self.hosts = hosts
        self.marks = marks
        """By node, what the checkers track about its process, such as the replicas that its last step changed."""
        self.partitions = {
            (topic.name, index): Partition((topic.name, index), topic.config)
            for topic in topics
            for index in range(topic.partitions)
        }
        self.by_log: dict[str, Partition] = {}
        self.risks = Risks()
        self.image = Image("")
        """The newest committed metadata."""
        self.wall_ms = 0
        """The latest time that the clock of any running node has shown, without the wrong clocks of a cluster."""
        self.unclean_requests = 0
        """The number of the operator's requests for unclean elections that may still take effect."""
        self._names = {host.plan.node_id: name for name, host in hosts.items()}
        self.applied = 0
        """The offset up to which `image` has the metadata log."""
        self._high_watermarks: dict[str, int] = {}
        """The highest high watermark of each log's leaders, also for internal topics."""
        self._committed_epochs: dict[str, int] = {}
        """By log, the leader epoch of the last record below that high watermark, if its leader still had it."""
        self._log_ends: dict[str, int] = {}
        """The highest log end offset of each log's leaders."""
        self._next_review: Instant = 0
        self._has_damaged_twins = False
        self._bad_journals: set[str] = set()
        """The nodes whose next or current recovery cannot read all that its commit journal has made durable."""
        self._torn_metadata: dict[str, Cause] = {}
        """By node, the damage at which its current recovery truncates the metadata log without noticing the loss."""
        for host in hosts.values():
            host.disk.fault_observers.append(partial(self._around_fault, host))

    def add(self, partition: Partition, informed: Evidence) -> None:
        """Begin to follow a partition that exists in the metadata of `informed`, which has the newest."""
        self.partitions[partition.name] = partition
        self.applied = informed.applied
        self._learn(informed.image)

    def cause(self, kind: str, node: str) -> Cause:
        return Cause(self.world.now, kind, node)

    def eligible(self, state: PartitionImage | None) -> list[str]:
        """Return the nodes in the ISR and the ELR of a partition."""
        return [] if state is None else [self._names[node] for node in (*state.isr, *state.elr)]

    def anywhere(self, partition: Partition) -> Records:
        """Return the records of a partition that some disk has, or has lost by a fault."""
        held = [intact(host.disk, partition.log) for host in self.hosts.values()]
        return frozenset(partition.copies.struck()).union(*held)

    def remaining(self, partition: Partition) -> Records:
        """Return the records of a partition that still have an intact copy: in a log, in the trash or in the bucket."""
        is_own = re.compile(rf"{partition.log}\b.*\.log$").search
        hosts = self.hosts.values()
        files = [file for host in hosts for name, file in host.disk.files.items() if file.cache and is_own(name)]
        copies = [batch.records for file in files for batch in stored.batches(file) if batch.is_intact]
        for bucket in {host.bucket for host in hosts if host.bucket is not None}:
            copies += [stored.records_in(data) for name, data in bucket.objects.items() if is_own(name)]
        return frozenset().union(*copies)

    def leader_has(self, name: NamedPartition, records: Iterable[StoredRecord], first: int) -> bool:
        """Return whether the leader's disk has one of these records, from the offset `first` on."""
        partition = self.partitions[name]
        held = intact(self.hosts[partition.leader].disk, partition.log)
        return any(record.offset >= first and record in held for record in records)

    # Faults ------------------------------------------------------------------------------------------------------

    @contextmanager
    def _around_fault(self, host: Host, kind: str, file: FileName) -> Iterator[None]:
        """Compare a disk before and after a fault that strikes one file, or all if `file` is empty."""
        cause = self.cause(kind, host.name)
        struck = [partition for log, partition in self.by_log.items() if log_of(file) in ("", log)]
        for partition in struck:
            self._note_recoveries(partition)
        before = [intact(host.disk, partition.log) for partition in struck]
        if kind in (DAMAGE, MISREAD):
            self.risks.damage_in(log_of(file))
        yield
        if kind == WIPE:
            self._note_last_copies_lost()
        for partition, held in zip(struck, before, strict=True):
            lost = held - intact(host.disk, partition.log)
            if kind == WIPE:
                partition.emptied.add(host.name)
                lost = lost.union(partition.unsynced.pop(host.name, ()))
            if kind == POWER_CUT:
                self._lost_power(partition, cause, held, lost)
            else:
                self._destroy(partition, lost, cause)
                partition.copies.discredit(held - lost, cause)
            if kind == DAMAGE and (twins := stored.damaged(host.disk, partition.log) & (held - lost)):
                partition.damaged_twins.setdefault(host.name, {}).update(dict.fromkeys(twins, cause))
                self._has_damaged_twins = True
        if kind == MISREAD and not host.ready:
            if log_of(file) == JOURNAL:
                self._bad_journals.add(host.name)
            self._recovers(host, file)
        elif kind == DAMAGE and not host.ready:
            self._recovers(host)

    def _note_last_copies_lost(self) -> None:
        """Name the logs whose committed records no disk has any more."""
        for log, high_watermark in self._high_watermarks.items():
            epoch = self._committed_epochs[log]
            if not any(stored.reaches(host.disk, log, high_watermark, epoch) for host in self.hosts.values()):
                self.risks.last_copy_lost(log)

    def _end_risks(self) -> None:
        """End the risk of each log that has healed, if all nodes have the newest metadata and no damage."""
        at_risk = (self.risks.damaged.names | self.risks.incomplete.names) & self._log_ends.keys()
        if not at_risk or any(
            host.node is None or not host.ready or host.node.broker.metadata.applied != self.applied or has_damage(host)
            for host in self.hosts.values()
            if host.plan.is_broker
        ):
            return
        for log in filter(self._has_healed, sorted(at_risk)):
            self.risks.end(log, self._log_ends[log])
            self.world.count("risks of logs that ended")

    def _has_healed(self, log: str) -> bool:
        """Return whether all replicas of a log are in sync, and have committed as many offsets as any leader ever."""
        key = partition_of(log)
        state = None if key is None else self.image.partition(key)
        if state is None or state.leader < 0 or len(state.isr) < len(state.replicas):
            return False
        for node_id in state.replicas:
            host = self.hosts[self._names[node_id]]
            replica = host.node.broker.replicas.by_log.get(log) if host.node is not None and host.ready else None
            if replica is None or replica.high_watermark != self._high_watermarks[log]:
                return False
            if replica.epoch != state.leader_epoch or (node_id == state.leader and type(replica) is not Leader):
                return False
        return True

    def _follow_damaged_twins(self, host: Host) -> None:
        """Record the destruction of each record of which a node has kept only the damaged one of two copies."""
        for partition in self.by_log.values():
            twins = partition.damaged_twins.get(host.name)
            if not twins:
                continue
            damaged = stored.damaged(host.disk, partition.log)
            held = intact(host.disk, partition.log)
            for record in twins.keys() - (damaged & held):
                cause = twins.pop(record)
                if record in damaged:
                    self._destroy(partition, frozenset([record]), cause)

    def _lost_power(self, partition: Partition, cause: Cause, held: Records, lost: Records) -> None:
        if lost:  # A log ends at its first hole.
            first = min(record.offset for record in lost)
            lost = frozenset(record for record in held if record.offset >= first)
        if not partition.is_synced:
            self._destroy(partition, lost, cause)
            partition.copies.discredit(held - lost, cause)
        else:
            partition.unsynced.setdefault(cause.node, {}).update(dict.fromkeys(lost, cause))

    def _destroy(self, partition: Partition, records: Records, cause: Cause, is_silent: bool = False) -> None:
        if not records:
            return
        others = [self.hosts[name] for name in self.eligible(partition.state) if name != cause.node]
        relied_on = {other.name: intact(other.disk, partition.log) for other in others}
        partition.copies.destroy(records, cause, relied_on, is_silent)
        for other in others:
            if is_damaged(other.disk, partition.log):
                partition.copies.discredit(relied_on[other.name], self.cause("earlier damage", other.name))

    def _recovers(self, host: Host, misread: FileName = "") -> None:
        """Record what the recovery of a damaged disk may lose unnoticed (`docs/reference/limits.md`). `misread`
        is a file of which the recovery has just read wrong bytes."""
        bad_journal = host.name in self._bad_journals or is_damaged(host.disk, JOURNAL)
        tails = stored.damaged_tails(host.disk, misread, trusts_journal=host.name not in self._bad_journals)
        self.risks.damaged_tails.update((log, host.plan.node_id) for log in tails)
        if METADATA_LOG in tails:
            self._torn_metadata[host.name] = self.cause(LIKE_A_TORN_WRITE, host.name)
        for partition in self.by_log.values():
            if bad_journal:
                cause = self.cause("damage of the journal", host.name)
                self._destroy(partition, frozenset(partition.unsynced.get(host.name, ())), cause, is_silent=True)
                partition.copies.discredit(intact(host.disk, partition.log), cause)
            if partition.log in tails:
                # The node reports that it may lack unsynced records. Only a replica of a `sync` topic stays eligible.
                cause = self.cause(LIKE_A_TORN_WRITE, host.name)
                if not partition.is_synced:
                    partition.copies.discredit(intact(host.disk, partition.log), cause)
                torn = stored.written_from(host.disk, partition.log, tails[partition.log])
                self._destroy(partition, torn, cause, is_silent=partition.is_synced)

    def _note_recoveries(self, partition: Partition) -> None:
        """Forget the faults from which the running replicas of a partition have recovered."""
        copies = partition.copies
        for name, host in self.hosts.items():
            unsynced = partition.unsynced.get(name, {})
            if (
                host.node is None
                or not host.served
                or not (copies.destroyed[name] or copies.discredited[name] or unsynced)
            ):
                continue
            log = host.node.store.logs.get(partition.log)
            if log is None or log.quarantined:
                continue
            held = frozenset(record for record in intact(host.disk, log.name) if record.offset < log.end)
            copies.recovered(name, held, name in self.eligible(partition.state) and not is_damaged(host.disk, log.name))
            for record in held & unsynced.keys():
                del unsynced[record]

    # Processes ---------------------------------------------------------------------------------------------------

    def began(self, host: Host) -> None:
        self.before_recovery(host)

    def before_recovery(self, host: Host) -> None:
        """Examine a disk that a starting node or a repair is about to recover."""
        self._follow_damaged_twins(host)
        if any(file.corruptions for file in host.disk.files.values()):
            self._recovers(host)

    def dies(self, host: Host, power: bool) -> None:
        if host.node is None:
            return
        if host.served:
            self._bad_journals.discard(host.name)
        for log, partition in self.by_log.items():
            self._note_recoveries(partition)
            if host.timed_disk.failed and not partition.is_synced:
                partition.copies.discredit(intact(host.disk, log), self.cause("failed write", host.name))

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if not self.partitions:
            return
        node, changes = host.node, self.marks[host.name].changes
        assert node is not None
        if self.world.now >= self._next_review and not changes.node_changed:
            self._next_review = self.world.now + RISKS_REVIEWED_MS * MS
            self._end_risks()
        if self._has_damaged_twins:
            self._follow_damaged_twins(host)
        if host.name in self._torn_metadata and host.raft is not None:
            self._follow_torn_metadata(host, node, host.raft.voters.ids)
        if host.skew_ms < WRONG_CLOCK_MS or len(self.hosts) == 1:
            self.wall_ms = max(self.wall_ms, EPOCH_WALL_MS + host.skew_ms + host.mono // MS)
        if changes.node_changed and node.broker.metadata.applied > self.applied:
            self.applied = node.broker.metadata.applied
            self._learn(node.broker.metadata.image)
        for replica in changes.replicas:
            if type(replica) is not Leader:
                continue
            log = replica.log.name
            if replica.high_watermark >= self._high_watermarks.get(log, 0):
                self._high_watermarks[log] = replica.high_watermark
                last = replica.high_watermark - 1
                self._committed_epochs[log] = replica.log.epochs.at(last) if last >= replica.log.start else NO_EPOCH
            self._log_ends[log] = max(replica.log.end, self._log_ends.get(log, 0))
            if partition := self.by_log.get(log):
                self._leads(host, partition, replica, effects)

    def _leads(self, host: Host, partition: Partition, leader: Leader, effects: list[ef.Effect]) -> None:
        log, deletions = leader.log, partition.deletions
        if log.quarantined:
            return
        deletions.committed(leader.high_watermark)
        if not log.config.tiered:
            deletions.start = max(deletions.start, log.start)
        if deletions.needs_appends:
            for effect in effects:
                if type(effect) is ef.Append and type(effect.then) is Appended and effect.then.name == log.name:
                    deletions.appended(b"".join(effect.chunks))
        if leader.epoch > partition.leader_epoch or (len(self.hosts) == 1 and partition.leader_life != host.lives):
            partition.leader = host.name
            partition.leader_epoch = leader.epoch
            partition.leader_life = host.lives
            partition.led_since = self.world.now
            partition.retries_checked_to = log.end
            self._elected(host, partition, log.end)
        if partition.copies.explained and partition.state is not None and leader.epoch == partition.state.leader_epoch:
            self._note_retries(host, partition, min(leader.high_watermark, log.written))

    def _note_retries(self, host: Host, partition: Partition, committed_to: int) -> None:
        """End the explanation of each lost record that the current leader has now committed at its old offset."""
        offsets = range(partition.retries_checked_to, committed_to)
        if not offsets:
            return
        partition.retries_checked_to = committed_to
        if lost := {record for record in partition.copies.explained if record.offset in offsets}:
            partition.copies.committed_again(lost & intact(host.disk, partition.log))

    def _elected(self, host: Host, partition: Partition, end: int) -> None:
        copies = partition.copies
        if not (copies.explained or any(copies.destroyed.values())):
            return
        partition.elections.append(Election(self.world.now, host.name, self._missed_by_election(host)))
        self._note_recoveries(partition)
        held = frozenset(record for record in intact(host.disk, partition.log) if record.offset < end)
        copies.elected(held, self._passed_over(partition, host.name, self._names))

    def _missed_by_election(self, leader: Host) -> frozenset[str]:
        assert leader.node is not None
        disturbances = self.world.disturbances
        wait_began = self.world.now - leader.node.broker.config.broker_session_timeout_ms * MS // WAIT_DIVISOR
        if disturbances.disturbed_until(leader.name, [Part.PROCESS], DOWN) > wait_began:
            return frozenset()
        return frozenset(name for name in self.hosts if disturbances.was_down_since(name, wait_began))

    def _passed_over(self, partition: Partition, elected: str, candidates: Collection[int]) -> Records:
        """Return the records of the candidates that should have been elected instead of a node: a replica that has
        lost its disk never wins against one that has kept its log."""
        if elected not in partition.emptied or partition.state is None:
            return frozenset()
        names = {self._names[node] for node in partition.state.replicas if node in candidates} - partition.emptied
        disks = [self.hosts[name].disk for name in names]
        return frozenset().union(
            *[intact(disk, partition.log) for disk in disks if not is_damaged(disk, partition.log)]
        )

    # Metadata ----------------------------------------------------------------------------------------------------

    def _learn(self, image: Image) -> None:
        """Take the newest committed metadata."""
        self.image = image
        self.risks.learn(image)
        for (name, index), partition in self.partitions.items():
            topic = image.topics.get(name)
            if topic is None or index >= len(topic.partitions):
                continue
            key = TopicPartition(topic.topic_id, index)
            if not partition.log:
                partition.log = log_name(key)
                self.by_log[partition.log] = partition
            partition.deletions.tiered(
                image.tiers.get(key), image.settings(TOPIC_RESOURCE, name).get(ENABLE) == "false"
            )
            old, partition.state = partition.state, topic.partitions[index]
            chosen = image.chosen_min_isr(image.settings(TOPIC_RESOURCE, name))
            min_isr = min(min_isr_in_force(chosen, partition.state.replication_factor), len(partition.state.replicas))
            partition.had_min_isr_of_one |= min_isr == 1
            if old is not None and old != partition.state:
                self._changed(partition, old, partition.state, image.live_brokers())

    def _follow_torn_metadata(self, host: Host, node: Node, voter_ids: tuple[NodeId, ...]) -> None:
        """Record the topics that are lost when the only voter becomes the controller with the part of its metadata that
        lies before the damage. A voter that is one of several excuses nothing, because the others have the rest."""
        metadata = node.broker.metadata
        if voter_ids != (host.plan.node_id,):
            del self._torn_metadata[host.name]
        elif metadata.controller is not None:
            cause = self._torn_metadata.pop(host.name)
            for log, partition in self.by_log.items():
                key = partition_of(log)
                if key is not None and metadata.image.partition(key) is None:
                    partition.forgotten = cause

    def _changed(self, partition: Partition, old: PartitionImage, new: PartitionImage, live: Collection[int]) -> None:
        before, after = self.eligible(old), self.eligible(new)
        if any(is_damaged(self.hosts[name].disk, partition.log) for name in after if name in before):
            # The cluster may let a good replica go while it relies on one whose damage no node has read yet.
            for name in set(before) - set(after):
                partition.copies.discredit(
                    intact(self.hosts[name].disk, partition.log), self.cause("leaving the ISR", name)
                )
        partition.emptied |= {self._names[node] for node in new.replicas if node not in old.replicas}
        if new.unclean_epoch == old.unclean_epoch:
            partition.emptied -= set(after) - set(before)
        elif self.unclean_requests:
            for name in after:
                self.give_up_for(partition, name, "unclean election", self._passed_over(partition, name, live))

    # The operator ------------------------------------------------------------------------------------------------

    def give_up_for(self, partition: Partition, node: str, act: str, spared: Records = frozenset()) -> None:
        """Record that the operator lets a replica lead, and so gives up the records that it lacks, except
        `spared` and those that it has compacted."""
        held = intact(self.hosts[node].disk, partition.log)
        lacking = self.anywhere(partition) - held - spared
        lost = [record for record in lacking if not partition.deletions.is_compacted_in(record, held)]
        partition.copies.give_up(lost, self.cause(act, node))
        # The former leader may still seem to lead, and its commits of these records are no retries.
        partition.retries_checked_to = max(partition.retries_checked_to, self._log_ends.get(partition.log, 0))

    def quorum_recovered(self, host: Host, image: Image) -> None:
        """Record that the operator has made `image`, the metadata on this host, that of the cluster. It may be old, and
        then relies on replicas that have fallen behind since."""
        follows_damage = self.risks.has_outage
        self.risks.quorum_recovered(self.image, image)
        for partition in self.partitions.values():
            key = partition_of(partition.log)
            state = None if key is None else image.partition(key)
            if state is None and (len(self.hosts) > 1 or follows_damage):
                partition.forgotten = self.cause("loss of the metadata", host.name)
            for node in self.eligible(state):
                if node == host.name or node not in self.eligible(partition.state):
                    self.give_up_for(partition, node, "quorum recovery")

    def repair_forced(self, host: Host, log: str) -> None:
        """Record that the operator has repaired a replica although others have its damaged records."""
        if partition := self.by_log.get(log):
            lost = frozenset(partition.copies.destroyed[host.name]) - intact(host.disk, log)
            cause = self.cause("forced repair", host.name)
            self._destroy(partition, lost, cause, is_silent=True)
            partition.repaired[host.name] |= lost

    def gaps_given_up(self, host: Host, log: str) -> None:
        """Record that the operator has decided to do without the records at the gaps of this leader's log."""
        if partition := self.by_log.get(log):
            lacking = frozenset(partition.copies.struck()) - intact(host.disk, log)
            partition.kept_local.update(dict.fromkeys(lacking, self.cause("keep-local", host.name)))
