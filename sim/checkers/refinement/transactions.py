"""This module observes every leader of a partition that transactions use, on a single node or in a cluster.

It detects when a leader begins, appends, commits and undoes appends. `txn_leaders.py` and `txn_ids.py` map these events
to the specifications.

Invariant: it only reads nodes and their appends.
"""

from time import perf_counter_ns
from typing import Any

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.coordinator.routing import shard_of
from odradek.core.kernel.broker import Broker
from odradek.core.records.batch import parse
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.atomicity import GROUP
from odradek.sim.checkers.id_changes import IdChanges
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement import txn_ids, txn_leaders
from odradek.sim.checkers.refinement.branches import Branches
from odradek.sim.checkers.refinement.damage import Damage
from odradek.sim.checkers.refinement.tie import Compared, Tie
from odradek.sim.checkers.refinement.txn_ids import IdWalks
from odradek.sim.checkers.refinement.txn_leaders import ImageWalk
from odradek.sim.checkers.refinement.txn_logs import Tree, appended
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import Violation, World
from odradek.sim.world.host import Host


class Term:
    """This class checks one leader of a partition, during one leader epoch, against the specifications of
    transactions."""

    def __init__(
        self, title: str, leader: Leader, tree: Tree, ids: IdWalks, compacted: bool, *, emulates_kafka: bool
    ) -> None:
        self.title = title
        self.leader = leader
        self.tree = tree
        self.ids = ids
        self.compacted = compacted
        self.emulates_kafka = emulates_kafka
        names = {TRANSACTIONS_TOPIC: (), OFFSETS_TOPIC: ("TxnPartition", "TxnOffsets")}
        self.walks = [ImageWalk(name, title, ids.count) for name in names.get(leader.name, ("TxnPartition",))]
        self.head = self.base = tree.committed
        self.shard: Any = None
        self.compared: Any = None
        """The last batch of the log at the time when the transaction coordinator's entries were last found equal to a
        replay of that log. The comparison is skipped until the log or the entries change."""
        self.entries = IdChanges()
        self.shown: tuple[Any, ...] = ()

    def stepped(self, broker: Broker, effects: list[ef.Effect], leads: bool) -> None:
        """Check the leader's log after a step of its node. If `leads` is false, the log may already belong to a
        follower."""
        leader, log = self.leader, self.leader.log
        if log.quarantined:
            return
        hosts = broker.coordinators.get(leader.name)
        host = hosts.host_at(leader) if hosts is not None else None
        self.shard = host.shard if host is not None else self.shard
        serving = host is not None and host.shard.serving
        if (shown := (log.end, log.generation, log.start, log.rebuild, leader.high_watermark, serving)) != self.shown:
            batches = list(appended(effects, log.name, leader.epoch))
            if leads:
                self._move_head(parse(batches[0]).base_offset if batches else log.end)
            for data in batches:
                self._append(data)
            self._advance()
            self.shown = shown
            if leads and self.walks:
                txn_leaders.compare_partition(
                    self.walks[0].walk, leader, self.compacted, emulates_kafka=self.emulates_kafka
                )
            if serving and self.walks:
                txn_leaders.compare_offsets(self.walks[1].walk, self.shard)
        if serving and not self.walks and (self.entries.changed(self.shard.entries) or self.head is not self.compared):
            if self.shard.entries != txn_ids.entries(self.head):
                what = f"it has {self.shard.entries}, its log {txn_ids.entries(self.head)}"
                raise Violation("StateEqualsReplay", f"{self.title}: {what}")
            self.compared = self.head

    def _move_head(self, end: int) -> None:
        """Set `head`, the last batch of the leader's log, to the batch that ends at `end`, where the log ended before
        the appends of this step. This is needed when the leader begins, and after a truncation."""
        if not self.shown:
            self.head = self.tree.head(self.leader.log, end)
            self.base = self.head.at(self.tree.committed.end)
            while self.base is not self.tree.committed.at(self.base.end):
                self.base = self.base.before  # It learns of its election after later leaders have gone another way.
        elif end < self.head.end:
            self.head = self.head.at(end)
        else:
            return
        for walk in self.walks:
            walk.load(self.base, self.head)

    def _append(self, data: bytes) -> None:
        link = self.head = self.tree.add(self.head, data)
        if self.leader.name == TRANSACTIONS_TOPIC:
            self.ids.appended(link)
        else:
            self.walks[0].append(link, txn_leaders.partition_labels(link))
        if self.leader.name == OFFSETS_TOPIC:
            self.walks[1].append(link, txn_leaders.offsets_labels(link, self.shard))

    def _advance(self) -> None:
        if self.leader.high_watermark <= self.base.end:
            return
        before, self.base = self.base, self.head.at(self.leader.high_watermark)
        for walk in self.walks:
            walk.advance(self.base.since(before.end))
        for link in self.tree.commit(self.base):
            self.ids.committed((self.leader.name, self.leader.partition.partition), link)


class Transactions(Tie):
    """This class runs the refinement checks of transactions for one run. `topics` says for each topic that clients
    write whether it is compacted."""

    def __init__(
        self, world: World, topics: dict[str, bool], epoch_max: int, damage: Damage, *, emulates_kafka: bool
    ) -> None:
        self.emulates_kafka = emulates_kafka
        self.damage = damage
        self.world = world
        self.topics = {**topics, OFFSETS_TOPIC: True, TRANSACTIONS_TOPIC: True}
        self.ids = IdWalks(epoch_max, world.count, lambda: self.stopped or self._has_left(TRANSACTIONS_TOPIC))
        self.partitions: dict[str, NamedPartition] = {}
        """The partition of each log that has had a leader."""
        self.left_alone: set[str] = set()
        """The logs that are no longer compared, because they have lost committed records or were repaired."""
        self._restored: set[str] = set()
        """The machines whose disks have returned from a snapshot."""
        self.trees: dict[str, Tree] = {}
        self.terms: dict[str, dict[str, Term]] = {}
        """The term of each leader, by machine and log."""
        self.replicas: dict[str, dict[str, Leader | Follower]] = {}
        """By machine: its replicas when its terms were last brought up to date."""
        self.branches = Branches([self.ids.spec, *map(txn_leaders.module, txn_leaders.CONSTANTS)])

    def ends(self) -> None:
        """At the end of the run, add the branches of the specifications that it passed to the run's counters."""
        for name, count in self.branches.passed().items():
            self.world.count(name, count)

    def compared(self) -> Compared:
        """Return whether the coordinators, the offsets and each partition are being compared."""
        logs = [log for log, (topic, _) in self.partitions.items() if topic != TRANSACTIONS_TOPIC]
        return {
            "TxnCoordinator": [not self._has_left(TRANSACTIONS_TOPIC)],
            "TxnOffsets": [not self._has_left(OFFSETS_TOPIC)],
            "TxnPartition": [log not in self.left_alone for log in logs],
        }

    def live_walks(self) -> list[Walk]:
        """Return the walks of the transactional ids."""
        return [] if self.ids.is_stopped() else list(self.ids.walks.values())

    def began(self, host: Host) -> None:
        """Forget the leaders and replicas of the node's previous process, because a new one has started."""
        self.terms[host.name], self.replicas[host.name] = {}, {}

    def dies(self, host: Host, power: bool) -> None:
        """Does nothing: what a process has lost becomes visible when the next leader begins."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check each partition that a node leads after one of its steps."""
        if host.node is None or not hasattr(host.node.broker, "replicas"):  # It has not read its directory yet.
            return
        began = perf_counter_ns()
        broker = host.node.broker
        if broker.replicas.by_log != self.replicas[host.name]:
            self._roles_changed(host, broker, effects)
        for term in self.terms[host.name].values():
            term.stepped(broker, effects, leads=True)
        self.spent_ns += perf_counter_ns() - began

    def _roles_changed(self, host: Host, broker: Broker, effects: list[ef.Effect]) -> None:
        terms = self.terms[host.name]
        replicas = self.replicas[host.name] = dict(broker.replicas.by_log)
        for name in [name for name, term in terms.items() if replicas.get(name) is not term.leader]:
            terms.pop(name).stepped(broker, effects, leads=False)
        for name, leader in replicas.items():
            if name not in terms and type(leader) is Leader and self._followed(broker, leader):
                title = f"{host.name} {leader.name}-{leader.partition.partition} in epoch {leader.epoch}"
                tree = self.trees.setdefault(name, Tree())
                self.partitions[name] = (leader.name, leader.partition.partition)
                if self._has_lost(host, broker, leader, tree):
                    self._leave(name, "committed records were lost")
                else:
                    terms[name] = Term(
                        title, leader, tree, self.ids, self.topics[leader.name], emulates_kafka=self.emulates_kafka
                    )

    def _has_lost(self, host: Host, broker: Broker, leader: Leader, tree: Tree) -> bool:
        """Return whether a new leader lacks committed records because of damage, a snapshot or an unclean election.
        The specifications of transactions assume that this does not happen."""
        log, last = leader.log, tree.committed
        if log.quarantined or last.end <= log.start:
            return False
        if last.end <= log.end and log.epochs.at(last.end - 1) == last.header.leader_epoch:
            return False
        state = broker.metadata.image.partition(leader.partition)
        is_unclean = state is not None and state.unclean_epoch > last.header.leader_epoch
        return is_unclean or host.name in self._restored or self.damage.affects(host, log.name)

    def restored(self, host: Host) -> None:
        """Go on. `PartitionReplication` judges whether this machine may be elected without committed records."""
        self._restored.add(host.name)

    def repaired(self, host: Host, log: str) -> None:
        """Stop comparing a log that was repaired, because that drops committed records and adds markers."""
        if log in self.trees:
            self._leave(log, "a replica was repaired offline")

    def _leave(self, log: str, why: str) -> None:
        """Stop comparing one log, on all nodes."""
        self.world.count(f"spec transactions left alone: {why}")
        self.left_alone.add(log)
        self.ids.forget_partition(self.partitions[log])
        for terms in self.terms.values():
            terms.pop(log, None)

    def _has_left(self, topic: str) -> bool:
        """Return whether some log of this topic is no longer compared."""
        return any(self.partitions[log][0] == topic for log in self.left_alone)

    def _followed(self, broker: Broker, leader: Leader) -> bool:
        if leader.log.name in self.left_alone:
            return False
        if leader.name == OFFSETS_TOPIC:
            return leader.partition.partition == shard_of(GROUP, len(broker.topics[OFFSETS_TOPIC].leaders))
        return leader.name in self.topics
