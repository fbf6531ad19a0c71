"""This module checks a single node against the TLA+ specifications. Each log, each partition's producer state and each
group gets a walk: a checker that repeats its steps in the specification. A walk is `followed` until its comparison
stops. It collects the `deaths` of processes, and checks them when the next process has recovered the log.

Invariant: damage weakens the comparison only of the logs that it may have affected.
"""

from collections.abc import Callable, Iterable
from time import perf_counter_ns
from typing import Concatenate, ParamSpec, TypeVar

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.features.groups.feature import GROUPS
from odradek.core.log.log import Log
from odradek.core.log.tokens import Appended
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.node import Node
from odradek.core.records.batch import Header
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement import groups, logs, producers
from odradek.sim.checkers.refinement.branches import Branches
from odradek.sim.checkers.refinement.changed_logs import ChangedLogs
from odradek.sim.checkers.refinement.damage import Damage
from odradek.sim.checkers.refinement.groups import GroupWalk, ShardWalk
from odradek.sim.checkers.refinement.logs import LogLeader, LogWalk, appended_pieces, leading_quorum, removed_segments
from odradek.sim.checkers.refinement.producers import ProducerWalk
from odradek.sim.checkers.refinement.stages import Piece
from odradek.sim.checkers.refinement.tie import Compared, Tie, Unspecified
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import World
from odradek.sim.world.host import Host

ReceivedOffsets = Callable[[str, int], frozenset[int]]
"""A function that takes a topic and a partition index, and returns the offsets that clients have received."""


Given = ParamSpec("Given")
Made = TypeVar("Made")


def clocked(method: Callable[Concatenate["Tied", Given], Made]) -> Callable[Concatenate["Tied", Given], Made]:
    """Decorates a method so that its duration is added to `spent_ns`."""

    def taken(tie: "Tied", /, *args: Given.args, **named: Given.kwargs) -> Made:
        began = perf_counter_ns()
        try:
            return method(tie, *args, **named)
        finally:
            tie.spent_ns += perf_counter_ns() - began

    return taken


def _leader_of(node: Node, log: str) -> LogLeader | None:
    """Return the leader of a log, or None if the node does not lead it yet."""
    if log == METADATA_LOG:
        return leading_quorum(node)
    replica = node.broker.replicas.by_log.get(log)
    return replica if isinstance(replica, Leader) else None


class Tied(Tie):
    """This class checks the logs, producers and groups of a single node against their TLA+ specifications during one
    run. `received_offsets` returns the offsets that clients have received, and `world.tallies` counts the
    specifications' actions that were taken."""

    def __init__(self, world: World, received_offsets: ReceivedOffsets, damage: Damage) -> None:
        self.damage = damage
        self.world = world
        self.received_offsets = received_offsets
        self.logs: dict[str, dict[str, LogWalk]] = {}
        """The walk of each log, by the name of the machine and then by the name of the log."""
        self.producers: dict[str, dict[str, ProducerWalk]] = {}
        """The walk of each log's idempotent producers, with the same keys."""
        self.producers_by_partition: dict[NamedPartition, ProducerWalk] = {}
        self.shards: dict[int, ShardWalk] = {}
        """The walks of the groups, by their partition of `__consumer_offsets`."""
        self.compacted: dict[str, None] = {}
        """The names of the logs that are or were compacted."""
        self.serving: dict[str, bool] = {}
        """By machine: whether its current process has finished the recovery of its data directory."""
        self.changed_logs: dict[str, ChangedLogs] = {}
        storage = [logs.module(is_sync) for is_sync in (True, False)]
        self.branches = Branches([*storage, producers.module(), groups.module()])
        """Which branches of the specifications this run has passed."""

    def ends(self) -> None:
        """At the end of the run, add the branches of the specifications that it passed to the run's counters."""
        for name, count in self.branches.passed().items():
            self.world.count(name, count)

    def compared(self) -> Compared:
        """Return which logs, producer states and groups are being compared."""
        shards = self.shards.values()
        return {
            "LogStorage": [walk.followed for walks in self.logs.values() for walk in walks.values()],
            "IdempotentProducer": [writers.walk is not None for writers in self.producers_by_partition.values()],
            "GroupClassic": [group in shard.groups for shard in shards for group in shard.compared_once],
        }

    def repaired(self, host: Host, log: str) -> None:
        """Stop comparing the producers and groups that a repaired log may have lost. Its own walk begins again."""
        for walk in self.logs[host.name].values():
            # `odradek log repair` counts as a process that ends without a power cut. It may mark the disk as clean.
            walk.died(power=False, acked=frozenset())
        if log in self.producers[host.name]:
            self.producers[host.name][log].walk = None
        for shard in self.shards.values():
            if shard.host is not None and shard.host.leader.log.name == log:
                shard.exclude_all()

    def live_walks(self) -> list[Walk]:
        """Return the walks of the groups."""
        return [group.walk for shard in self.shards.values() for group in shard.groups.values()]

    def began(self, host: Host) -> None:
        """Begin to observe a process that has started."""
        self.serving[host.name] = False
        self.changed_logs[host.name] = ChangedLogs()
        self.logs.setdefault(host.name, {})
        self.producers.setdefault(host.name, {})

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check the logs, producers and groups that a step of the node changed against their specifications."""
        node = host.node
        if node is None:
            return
        if not self.serving[host.name]:
            if node.store.committer.refusal:
                return
            self.serving[host.name] = True
        began = perf_counter_ns()
        touched = self.changed_logs[host.name].changed(node, event)
        for effect in effects:
            if type(effect) is ef.Remove or (type(effect) is ef.Append and type(effect.then) is Appended):
                appended, removed = appended_pieces(effects), removed_segments(effects)
                self._follow(host, event, effects, dict.fromkeys([*touched, *appended, *removed]), appended, removed)
                break
        else:
            if touched:
                self._follow(host, event, effects, touched, {}, {})
        for index, shard_host in GROUPS.of(node.broker).hosts.items():
            shard = self.shards.get(index)
            if shard is None:
                shard = self.shards[index] = ShardWalk(f"{host.name} shard {index}", self.world.count)
            # Requests do not reach the shard of a quarantined log.
            if not shard.is_unchanged(shard_host) and not shard_host.leader.log.quarantined:
                log = shard_host.leader.log
                if log.end < shard.high_watermark and self.damage.affects(host, log.name):
                    shard.exclude_all()
                shard.stepped(shard_host)
        self.spent_ns += perf_counter_ns() - began

    def _follow(
        self,
        host: Host,
        event: ev.Event,
        effects: list[ef.Effect],
        names: Iterable[str],
        appended: dict[str, list[Piece]],
        removed: dict[str, list[int]],
    ) -> None:
        """Check the logs in `names`, which the step may have changed, and the state of their producers."""
        node = host.node
        assert node is not None
        walks, producers = self.logs[host.name], self.producers[host.name]
        for name in names:
            log = node.store.logs.get(name)
            if log is None or self._is_compacted(host, log):
                continue
            replica = node.broker.replicas.by_log.get(name)
            leader = _leader_of(node, name)
            walk = walks.get(name)
            if walk is None:
                walk = walks[name] = self._new_walk(host, log, replica, effects)
            new, gone = appended.get(name, []), removed.get(name, [])
            damaged = bool(walk.deaths or log.quarantined) and self.damage.affects(host, name)
            if log.quarantined:
                if walk.followed:
                    walk.quarantined(new, damaged)
                continue
            if leader is None and name != METADATA_LOG and (damaged or walk.has_lost_unsynced_records(log)):
                # The walk of this log begins again when the log has a leader. Becoming the leader can still reveal a
                # damaged epoch, or empty a log that ends before its uploaded records.
                continue
            if damaged and name == METADATA_LOG and walk.has_lost(log):
                raise Unspecified("damage has shortened the only metadata log")
            if walk.deaths and walk.followed:
                walk.recovered(log, host.disk, node.life.clean, new, damaged)
            if walk.followed:
                walk.stepped(node, log, leader, event, new, gone)
            writers = producers.get(name)
            if writers is None:
                continue
            if writers.deaths:
                writers.recovered(log, new[0].base if new else log.end, damaged)
            if writers.walk is not None and replica is not None:
                writers.stepped(log, replica.high_watermark, [item.header for item in new], gone)

    def _is_compacted(self, host: Host, log: Log) -> bool:
        """Whether the log is or has been compacted. Such a log is checked against `Compaction`, even after its policy
        has changed."""
        if host.worker is not None and log.config.compaction is not None:
            self.compacted[log.name] = None
        return log.name in self.compacted

    def _new_walk(self, host: Host, log: Log, replica: Leader | Follower | None, effects: list[ef.Effect]) -> LogWalk:
        """Return the checker for a log that is seen for the first time. It compares the log with the specification only
        if the log has just been created."""
        title = f"{host.name} {replica.name if replica is not None else '?'} {log.name}"
        walk = LogWalk(log.name, title, self.world.count)
        # The step that creates a log may already append to it, but no more than about one record for each effect.
        is_new = log.start == 0 and log.end <= len(effects)
        if is_new and not log.quarantined:
            walk.begin(log, (replica.name, replica.partition.partition) if replica is not None else None)
            if isinstance(replica, Leader) and not replica.name.startswith("__"):
                writers = ProducerWalk(title, self.world.count)
                self.producers_by_partition[replica.name, replica.partition.partition] = writers
                self.producers[host.name][log.name] = writers
        return walk

    @clocked
    def dies(self, host: Host, power: bool) -> None:
        """Notify the walks of the node's logs and producers that its process is about to die."""
        for walk in self.logs.get(host.name, {}).values():
            walk.died(power, self.received_offsets(*walk.partition) if walk.partition is not None else frozenset())
        for writers in self.producers.get(host.name, {}).values():
            writers.died(power)

    # What clients sent and received ----------------------------------------------------------------------------------

    @clocked
    def sends(self, partition: NamedPartition, producer_id: int, epoch: int, sequence: int, count: int) -> None:
        """An idempotent producer sends a batch of `count` records."""
        walk = self.producers_by_partition.get(partition)
        if walk is not None and not self.stopped:
            walk.sends(producer_id, epoch, sequence, count)

    @clocked
    def sends_in_transaction(self, partition: NamedPartition, header: Header) -> None:
        """A transactional producer sends the batch with this header."""
        walk = self.producers_by_partition.get(partition)
        if walk is not None and not self.stopped:
            walk.sends_in_transaction(header)

    @clocked
    def acknowledged_in_transaction(self, partition: NamedPartition, header: Header, base: int) -> None:
        """A transactional producer learns that its batch was appended at the offset `base`."""
        walk = self.producers_by_partition.get(partition)
        if walk is not None and not self.stopped:
            walk.acknowledged_in_transaction(header, base)

    def _group(self, name: str) -> GroupWalk | None:
        """Return the checker that compares the consumer group `name` with its specification, or None if this group is
        not checked."""
        walks = [shard.groups[name] for shard in self.shards.values() if name in shard.groups]
        return walks[0] if walks and not self.stopped else None

    @clocked
    def assigned(self, group: str, member: str, generation: int, assignment: bytes) -> None:
        """A member of a group has received its assignment."""
        walk = self._group(group)
        if walk is not None:
            walk.assigned(member, generation, assignment)

    @clocked
    def committed(self, group: str, member: str, offsets: dict[NamedPartition, int]) -> None:
        """A member of a group has received a successful response to its offset commit."""
        walk = self._group(group)
        if walk is not None:
            walk.committed(member, offsets)

    @clocked
    def acknowledged(self, partition: NamedPartition, producer_id: int, epoch: int, sequence: int, base: int) -> None:
        """An idempotent producer learns that its batch was appended at the offset `base`."""
        walk = self.producers_by_partition.get(partition)
        if walk is not None and not self.stopped:
            walk.acknowledged(producer_id, epoch, sequence, base)
