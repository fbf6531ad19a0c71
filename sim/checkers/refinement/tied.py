"""This module checks the logs, producers and classic groups of the nodes against the TLA+ specifications. Each log,
each partition's producer state and each group gets a walk: a checker that repeats its steps in the specification. A
walk is `followed` until its comparison stops. It collects the `deaths` of processes, and checks them when the next
process has recovered the log.

Invariant: damage weakens the comparison only of the logs that it may have affected.
"""

from collections.abc import Callable, Iterable
from time import perf_counter_ns
from typing import Concatenate

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.coordinator.host import ShardHost
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.log.config import Durability
from odradek.core.log.files.tokens import Appended
from odradek.core.log.partition.log import Log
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
from odradek.sim.checkers.refinement.groups import Coordinators, ShardWalk
from odradek.sim.checkers.refinement.logs import LogLeader, LogWalk, appended_pieces, leading_quorum, removed_segments
from odradek.sim.checkers.refinement.producers import ProducerWalk
from odradek.sim.checkers.refinement.replica_logs import ReplicaLogWalk
from odradek.sim.checkers.refinement.stages import Piece
from odradek.sim.checkers.refinement.tie import Compared, Tie, Unspecified
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.checkers.watch import Watch
from odradek.sim.world.host import Host
from odradek.specs.tla.values import Value

ReceivedOffsets = Callable[[str, int], frozenset[int]]
"""A function that takes a topic and a partition index, and returns the offsets that clients have received."""


def clocked[**Given, Made](
    method: Callable[Concatenate[Tied, Given], Made],
) -> Callable[Concatenate[Tied, Given], Made]:
    """Decorates a method so that its duration is added to `spent_ns`."""

    def taken(tie: Tied, /, *args: Given.args, **named: Given.kwargs) -> Made:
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
    """This class checks the logs, producers and groups of one run against their TLA+ specifications.
    `received_offsets` returns the offsets that clients have received, and `world.tallies` counts the specifications'
    actions that were taken."""

    def __init__(self, watch: Watch, received_offsets: ReceivedOffsets, damage: Damage) -> None:
        self.damage = damage
        self.watch = watch
        self.world = watch.world
        self.is_alone = watch.alone
        self.received_offsets = received_offsets
        self.logs: dict[str, dict[str, LogWalk]] = {}
        """The walk of each log, by the name of the machine and then by the name of the log."""
        self.producers: dict[str, ProducerWalk] = {}
        """The walk of each partition's idempotent producers, by the name of its log."""
        self.producers_by_partition: dict[NamedPartition, ProducerWalk] = {}
        self.unspecified_producers: set[NamedPartition] = set()
        """The partitions whose clients do what IdempotentProducer rules out."""
        self.early_sends: dict[NamedPartition, list[Callable[[ProducerWalk], None]]] = {}
        """The batches that were sent to a partition without a walk. In a cluster, a client may learn of a partition
        before any of its replicas does."""
        self.coordinators: dict[str, Coordinators] = {}
        """The walks of the groups, by the name of their log of `__consumer_offsets`."""
        self.shards: dict[str, dict[ShardHost[Shard], ShardWalk]] = {}
        """By machine: the shards that it had after its last step."""
        self.rewritten: dict[str, None] = {}
        """The names of the logs that are or were compacted, or have had records to erase."""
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
        return {
            "LogStorage": [walk.followed for walks in self.logs.values() for walk in walks.values()],
            "IdempotentProducer": [writers.walk is not None for writers in self.producers_by_partition.values()],
            "GroupClassic": [
                walks.is_compared[group] for walks in self.coordinators.values() for group in walks.compared_once
            ],
        }

    def repaired(self, host: Host, log: str) -> None:
        """Stop comparing the producers and groups that a repaired log may have lost. Its own walk begins again."""
        for walk in self.logs[host.name].values():
            # `odradek log repair` counts as a process that ends without a power cut. It may mark the disk as clean.
            walk.died(power=False, acked=frozenset())
        if log in self.producers:
            self.producers[log].walk = None
        if log in self.coordinators:
            self.coordinators[log].exclude_all()

    def wiped(self, host: Host) -> None:
        """Forget the logs of a disk that was replaced."""
        self.logs[host.name] = {}

    def live_walks(self) -> list[Walk]:
        """Return the walks of a single node's groups. In a cluster, PartitionReplication obliges their log to
        commit."""
        shards = [shard for walks in self.coordinators.values() for shard in walks.by_epoch.values() if self.is_alone]
        return [group.walk for shard in shards for group in shard.groups.values()]

    def began(self, host: Host) -> None:
        """Begin to observe a process that has started."""
        self.serving[host.name] = False
        self.changed_logs[host.name] = ChangedLogs(self.is_alone)
        self.logs.setdefault(host.name, {})
        self.shards[host.name] = {}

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
        changes = self.changed_logs[host.name]
        logs_before = changes.logs
        touched = changes.changed(node, event)
        if changes.logs is not logs_before and not self.is_alone:
            self.logs[host.name] = {name: walk for name, walk in self.logs[host.name].items() if name in changes.logs}
        for effect in effects:
            if type(effect) is ef.Remove or (type(effect) is ef.Append and type(effect.then) is Appended):
                appended, removed = appended_pieces(effects), removed_segments(effects)
                self._follow(host, event, effects, dict.fromkeys([*touched, *appended, *removed]), appended, removed)
                break
        else:
            if touched:
                self._follow(host, event, effects, touched, {}, {})
        self._follow_shards(host, node)
        self.spent_ns += perf_counter_ns() - began

    def _follow_shards(self, host: Host, node: Node) -> None:
        """Check the groups of each shard that has changed, or has resigned."""
        coordinator, known = node.broker.coordinators.get(OFFSETS_TOPIC), self.shards[host.name]
        shard_hosts = coordinator.hosts.values() if coordinator is not None else ()
        for shard_host in [shard_host for shard_host in known if shard_host not in shard_hosts]:
            known.pop(shard_host).resigned()
        for shard_host in shard_hosts:
            shard, log = known.get(shard_host), shard_host.leader.log
            if log.quarantined:
                continue  # Requests do not reach this shard.
            if shard is None:
                walks = self.coordinators.setdefault(log.name, Coordinators(self.world.count))
                shard = known[shard_host] = walks.walk_for(host.name, shard_host.leader, self.is_alone)
                if self.damage.affects(host, log.name) and (log.end < shard.high_watermark or not self.is_alone):
                    walks.exclude_all()
            if not shard.is_unchanged(shard_host):
                shard.stepped(shard_host)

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
        walks = self.logs[host.name]
        for name in names:
            log = node.store.logs.get(name)
            if log is None or self._is_rewritten(host, log):
                continue
            replica = node.broker.replicas.by_log.get(name)
            if name in self.producers and self.watch.recoveries[host.name].evictions.has_any(name):
                self.producers[name].evicted()
            new, gone = appended.get(name, []), removed.get(name, [])
            walk = walks.get(name)
            if walk is None:
                walk = walks[name] = self._new_walk(host, log, replica, effects)
            if not isinstance(walk, ReplicaLogWalk):
                self._follow_only_copy(host, walk, log, event, new, gone)
                continue
            walk.replica_stepped(host, log, _leader_of(node, name), event, new, gone)
            if name not in self.producers and replica is not None and log.end == 0:
                self._begin_producers(replica)
            if (writers := self.producers.get(name)) is not None and writers.walk is not None:
                latest_wall = self.watch.recoveries[host.name].latest_wall
                writers.replica_stepped(replica, log, [item.header for item in new], latest_wall)

    def _follow_only_copy(
        self, host: Host, walk: LogWalk, log: Log, event: ev.Event, new: list[Piece], gone: list[int]
    ) -> None:
        """Check a log of a single node, and the state of its producers."""
        node, name = host.node, log.name
        assert node is not None
        replica, leader = node.broker.replicas.by_log.get(name), _leader_of(node, name)
        damaged = bool(walk.deaths or log.quarantined) and self.damage.affects(host, name)
        if log.quarantined:
            if walk.followed:
                walk.quarantined(new, damaged)
            return
        if leader is None and name != METADATA_LOG and (damaged or walk.has_lost_unsynced_records(log)):
            # The walk of this log begins again when the log has a leader. Becoming the leader can still reveal a
            # damaged epoch, or empty a log that ends before its uploaded records.
            return
        if damaged and name == METADATA_LOG and walk.has_lost(log):
            raise Unspecified("damage has shortened the only metadata log")
        if walk.followed and walk.sync != (log.config.durability is Durability.SYNC):
            self.world.count("spec logs left alone: their durability has changed")
            walk.walk = None  # The specification has a constant for it.
            if name in self.producers:
                self.producers[name].walk = None
        if walk.deaths and walk.followed:
            walk.recovered(log, host.disk, node.life.clean, new, damaged)
        if walk.followed:
            walk.stepped(node, log, leader, event, new, gone)
        writers = self.producers.get(name)
        if writers is None:
            return
        if writers.deaths:
            writers.recovered(log, new[0].base if new else log.end, damaged)
        if writers.walk is not None and replica is not None:
            writers.stepped(log, replica.high_watermark, [item.header for item in new], gone)

    def _is_rewritten(self, host: Host, log: Log) -> bool:
        """Whether the log is or has been compacted, or has had records to erase. The former is checked against
        `Compaction`, even after its policy has changed, and the latter by `checkers/erasure.py`."""
        # An idle log is not looked at until the swap, whose step may already clear `has_records_to_erase`.
        is_erased_from = log.has_records_to_erase or log.cleaned.thinned_end > 0
        if host.worker is not None and (log.config.compaction is not None or is_erased_from):
            self.rewritten[log.name] = None
        return log.name in self.rewritten

    def _new_walk(self, host: Host, log: Log, replica: Leader | Follower | None, effects: list[ef.Effect]) -> LogWalk:
        """Return the checker for a log that is seen for the first time. That of a single node is compared only if
        the log has just been created."""
        title = f"{host.name} {replica.name if replica is not None else '?'} {log.name}"
        if not self.is_alone:
            return ReplicaLogWalk(log.name, title, self.world.count, self.damage)
        walk = LogWalk(log.name, title, self.world.count)
        # The step that creates a log may already append to it, but no more than about one record for each effect.
        is_new = log.start == 0 and log.end <= len(effects)
        if is_new and not log.quarantined:
            walk.begin(log, (replica.name, replica.partition.partition) if replica is not None else None)
            if isinstance(replica, Leader):
                self._begin_producers(replica)
        return walk

    def _begin_producers(self, replica: Leader | Follower) -> None:
        """Begin to compare the producers of a new partition, unless it is internal."""
        index = replica.partition.partition
        if not replica.name.startswith("__") and (replica.name, index) not in self.unspecified_producers:
            writers = ProducerWalk(f"{replica.name}-{index}", self.world.count)
            self.producers[replica.log.name] = self.producers_by_partition[replica.name, index] = writers
            for send in self.early_sends.pop((replica.name, index), ()):
                send(writers)

    @clocked
    def dies(self, host: Host, power: bool) -> None:
        """Notify the walks of the node's logs and producers that its process is about to die."""
        for walk in self.logs.get(host.name, {}).values():
            walk.died(power, self.received_offsets(*walk.partition) if walk.partition is not None else frozenset())
        for writers in self.producers.values() if self.is_alone else ():
            writers.died(power)

    # What clients sent and received ----------------------------------------------------------------------------------

    @clocked
    def sends(self, partition: NamedPartition, producer_id: int, epoch: int, sequence: int, count: int) -> None:
        """An idempotent producer sends a batch of `count` records."""
        self._send(partition, lambda walk: walk.sends(producer_id, epoch, sequence, count))

    @clocked
    def sends_in_transaction(self, partition: NamedPartition, header: Header) -> None:
        """A transactional producer sends the batch with this header."""
        self._send(partition, lambda walk: walk.sends_in_transaction(header))

    def _send(self, partition: NamedPartition, send: Callable[[ProducerWalk], None]) -> None:
        if partition not in self.producers_by_partition:
            self.early_sends.setdefault(partition, []).append(send)
        elif not self.stopped:
            send(self.producers_by_partition[partition])

    @clocked
    def acknowledged_in_transaction(self, partition: NamedPartition, header: Header, base: int) -> None:
        """A transactional producer learns that its batch was appended at the offset `base`."""
        walk = self.producers_by_partition.get(partition)
        if walk is not None and not self.stopped:
            walk.acknowledged_in_transaction(header, base)

    def _receive(self, group: str, action: str, response: Value) -> None:
        """Check a response that a member has received, with the latest coordinator that may have sent it."""
        walks = [walk for coordinators in self.coordinators.values() for walk in coordinators.walks_of(group)]
        if walks and not self.stopped:
            next((walk for walk in walks if walk.has_sent(action, response)), walks[0]).receive(action, response)

    @clocked
    def assigned(self, group: str, member: str, generation: int, assignment: bytes) -> None:
        """A member of a group has received its assignment."""
        self._receive(group, *groups.sync_response(member, generation, assignment))

    @clocked
    def committed(self, group: str, member: str, offsets: dict[NamedPartition, int]) -> None:
        """A member of a group has received a successful response to its offset commit."""
        for partition, offset in offsets.items():
            self._receive(group, *groups.commit_response(member, partition, offset))

    @clocked
    def acknowledged(self, partition: NamedPartition, producer_id: int, epoch: int, sequence: int, base: int) -> None:
        """An idempotent producer learns that its batch was appended at the offset `base`."""
        walk = self.producers_by_partition.get(partition)
        if walk is not None and not self.stopped:
            walk.acknowledged(producer_id, epoch, sequence, base)
