"""This module observes the nodes of a cluster, and checks each partition that clients use against the specification
PartitionReplication.

It tracks how much metadata each node has applied, and the sender of each frame. `replicas.py` maps a replica, and
`partitions.py` checks a partition. A partition is no longer checked once a replica is repaired offline, its topic is
deleted, or records are deleted that the bucket cannot stand in for (`uploaded.py`).

Invariant: it only reads nodes, their appends, and what clients have received.
"""

from collections.abc import Mapping, Sequence
from time import perf_counter_ns
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.config import Durability
from odradek.core.node import Node
from odradek.core.quorum.image import Image, PartitionImage
from odradek.core.quorum.jumps import EPOCH_JUMP
from odradek.core.raft.ports import SnapshotId
from odradek.core.replica.follower import Follower
from odradek.core.types import TopicPartition
from odradek.sim.checkers.changes import Changes
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.model import NamedPartition, PartitionKnowledge
from odradek.sim.checkers.refinement.branches import Branches
from odradek.sim.checkers.refinement.compared_time import LOSS_RULES
from odradek.sim.checkers.refinement.damage import Damage
from odradek.sim.checkers.refinement.logs import appended_pieces
from odradek.sim.checkers.refinement.partitions import Committed, PartitionWalk, Terms, control
from odradek.sim.checkers.refinement.replicas import ABSENT, NO_ONE, Loss, Replica, Role
from odradek.sim.checkers.refinement.stages import Piece
from odradek.sim.checkers.refinement.tie import Compared, Tie
from odradek.sim.checkers.refinement.untaken import Untaken
from odradek.sim.checkers.refinement.written import Written
from odradek.sim.world import World
from odradek.sim.world.host import AMONG_NODES, Host
from odradek.sim.world.socket import Sent
from odradek.specs.tla.values import Value, function

RETURNED: Final = "removals of replicas that a crash undid"


class Replication(Tie):
    """This class checks all partitions that the clients of one run use."""

    def __init__(
        self,
        world: World,
        knowledge: Mapping[NamedPartition, PartitionKnowledge],
        nodes: int,
        marks: dict[str, Marks],
        damage: Damage,
    ) -> None:
        self.world = world
        self.marks = marks
        self.damage = damage
        self.knowledge = knowledge
        self.brokers = range(1, nodes + 1)
        self.walks: dict[str, PartitionWalk | None] = {}
        """The walk of each log; None for a log that is not checked, or no longer."""
        self.partitions: dict[str, TopicPartition] = {}
        self.states: dict[str, PartitionImage] = {}
        self.applied: dict[str, tuple[int, bool]] = {}
        """By machine: the end of its metadata, and whether its broker acts on it."""
        self.broker_epochs: dict[str, int] = {}
        """By machine: the broker epoch with which the replicas of its process were last mapped."""
        self.nodes: dict[str, int] = {}
        self.committed: dict[str, Committed] = {}
        """For each log, the state of its partition in the newest metadata image."""
        self.controls: dict[TopicPartition, dict[int, Value]] = {}
        """For each partition, every state that the controller has decided, by partition epoch."""
        self.removed: dict[tuple[str, int], Role] = {}
        """By log and node: replicas that were moved away.  A crash may undo their removal."""
        self.newest = -1
        self.recovered_end = -1
        """The end offset of the snapshot with which the quorum was last recovered."""
        self.image: Image | None = None
        """The newest image of any node."""
        self.reg: Value = ()
        self.fenced: Value = frozenset()
        self.written = Written()
        self.untaken = Untaken()
        self.sent: Sent | None = None
        """While a node handles a frame of another node: its sender, and the step in which it was written."""
        self.branches = Branches()

    def ends(self) -> None:
        """At the end of the run, add the branches of the specification that it passed to the run's counters."""
        for name, count in self.branches.passed().items():
            self.world.count(name, count)

    def compared(self) -> Compared:
        """Return which of the partitions that were ever compared still are."""
        walks = [self.walks[name] for name in self.partitions]
        return {
            "PartitionReplication": [walk is not None for walk in walks],
            LOSS_RULES: [walk is not None and not walk.unclean for walk in walks],
        }

    def began(self, host: Host) -> None:
        """Begin to observe a process that has started."""
        self.applied.pop(host.name, None)
        self.broker_epochs.pop(host.name, None)
        self.marks[host.name].changes.tied = lambda name: name not in self.walks or self.walks[name] is not None

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check a step of a node. This begins before its broker serves, because its controller may already decide."""
        node = host.node
        if node is None or node.life.stage not in AMONG_NODES:
            return
        self.written.stepped(host.name, node, self.world.steps)
        self.untaken.stepped(host.name, node, host.sent if type(event) is ev.Received and event.conn < 0 else None)
        metadata, changes = node.broker.metadata, self.marks[host.name].changes
        if not changes.replicas and not changes.node_changed and not self._has_new_epoch(host, node):
            return
        began = perf_counter_ns()
        self.sent = host.sent
        if host.sent is not None and type(event) is ev.Received and event.conn > 0:
            self.sent = self.written.of(host.sent, event.frame)
        changed: dict[str, None] = {}
        if host.name not in self.applied:
            self._inspect_logs(host, node)
        if changes.node_changed and (metadata.applied, node.broker.ready) != self.applied.get(host.name):
            self.applied[host.name] = metadata.applied, node.broker.ready
            changed = self._learn(metadata.image, metadata.applied)
            if node.broker.ready:
                changed |= self._left(host, node)
        # A broker that stops serves no clients any more, but its replicas still fetch and are fetched from.
        if node.broker.ready or node.stage is Stage.STOPPING:
            self._looked(host, node, changes, effects, changed)
        for name in changed:
            self._go(name)
        self.spent_ns += perf_counter_ns() - began

    def _has_new_epoch(self, host: Host, node: Node) -> bool:
        """Return whether a process that has replicas has registered again, after a recovery of the quorum."""
        return self.broker_epochs.get(host.name, self.recovered_end) < self.recovered_end <= node.broker.epoch

    def _inspect_logs(self, host: Host, node: Node) -> None:
        """Record which logs of a new process may be damaged, before any of them gets a role and can be emptied."""
        here = node.broker.config.node_id
        for name, walk in self.walks.items():
            role = self.removed.get((name, here)) or (walk.roles.get(here) if walk is not None else None)
            if role is not None and role.deaths and role.loss is not Loss.WIPE and self.damage.affects(host, name):
                log = node.store.logs.get(name)
                role.loss = Loss.QUARANTINE if log is not None and log.quarantined else Loss.DAMAGE

    def _looked(
        self, host: Host, node: Node, changes: Changes, effects: list[ef.Effect], changed: dict[str, None]
    ) -> None:
        """Map the replicas of a node that changed, and add their names to `changed`."""
        here = self.nodes[host.name] = node.broker.config.node_id
        has_new_epoch = self._has_new_epoch(host, node)
        self.broker_epochs[host.name] = node.broker.epoch
        for replica in node.broker.replicas.by_log.values() if has_new_epoch else changes.replicas:
            name = replica.log.name
            if name not in self.walks:
                self._met(name, replica, node)
            walk = self.walks[name]
            if walk is not None and (
                walk.roles[here].has_changed(replica) or name in changes.appended or has_new_epoch
            ):
                new = appended_pieces(effects, (name,))[name] if name in changes.appended else ()
                self._look(walk, here, host, replica, new)
                changed[name] = None

    def _left(self, host: Host, node: Node) -> dict[str, None]:
        """Remove the replicas that were reassigned away from this node from their walks, and return the names of their
        logs."""
        here, known = node.broker.config.node_id, node.broker.replicas.by_log
        gone: dict[str, None] = {}
        for name, walk in self.walks.items():
            if walk is not None and walk.roles[here].shown is not ABSENT and name not in known:
                walk.past.keep(host.name, self.world.steps, walk.roles[here].before_removal())
                self.removed[name, here], walk.roles[here] = walk.roles[here], Role()
                walk.past.keep(host.name, self.world.steps, ABSENT)
                gone[name] = None
        return gone

    def _go(self, name: str) -> None:
        walk = self.walks[name]
        if walk is not None:
            if name not in self.committed:
                state = self.states[name]
                eligible = frozenset((*state.isr, *state.elr))
                self.committed[name] = Committed(control(state), self.reg, self.fenced, eligible, state.recovering)
            walk.go(self.committed[name])
            self.world.count("spec PartitionReplication states")
            if walk.unclean:
                self.world.count("spec PartitionReplication states where records may be lost")

    def _met(self, name: str, replica: Replica, node: Node) -> None:
        """Begins to check a partition that is seen for the first time, if it qualifies."""
        partition = (replica.name, replica.partition.partition)
        kept = self.knowledge.get(partition)
        topic = self.image.topics_by_id.get(replica.partition.topic_id) if self.image is not None else None
        self.walks[name] = None
        if kept is None or kept.shrinks or topic is None:
            return
        self.states[name] = topic.partitions[replica.partition.partition]
        config = node.broker.topics[replica.name].config
        terms = Terms(replica.log.config.durability is Durability.SYNC, config.min_insync_replicas)
        title = f"{replica.name}-{replica.partition.partition}"
        walk = self.walks[name] = PartitionWalk(title, self.brokers, terms, kept, self.world.count)
        self.branches.follow(walk.walk.spec)
        walk.controls = self.controls[replica.partition]
        self.partitions[name] = replica.partition

    def _look(self, walk: PartitionWalk, here: int, host: Host, replica: Replica, new: Sequence[Piece]) -> None:
        """Map one replica to the specification, and find the actions that explain how it changed."""
        assert host.node is not None
        role = walk.roles[here]
        log = replica.log
        state = host.node.broker.metadata.image.topics_by_id[replica.partition.topic_id]
        ctl = control(state.partitions[replica.partition.partition])
        # The metadata may have forgotten all uploads of a tiered topic, and after a recovery even that it is tiered.
        is_tiered = log.config.tiered or log.tier is not None
        may_have_uploads = is_tiered or (host.bucket is not None and self.recovered_end >= 0)
        if may_have_uploads and ctl["leader"] == here and isinstance(replica, Follower):
            self._leave(log.name, "an elected replica must first read the bucket")
            return
        removed = self.removed.pop((log.name, here), None)
        if removed is not None and removed.deaths and log.end > log.start and not new:
            self.world.count(RETURNED)
            role = walk.roles[here] = removed
            role.has_changed(replica)
        if role.kept is not None and role.kept is not log:
            # It was removed and added again within one step: it is a new replica.
            role = walk.roles[here] = Role()
            role.has_changed(replica)
        if obstacle := walk.uploaded.obstacle(log, role, walk.roles.values(), self.recovered_end >= 0):
            self._leave(log.name, obstacle)
            return
        if role.loss is not Loss.NONE or role.shown.phase == "damaged":
            self._go(log.name)  # Shorten and Recopy depend on the metadata that this very step may have brought.
        before = role.shown
        role.look(host.node, replica, host.disk, new, walk.uploaded.batches)
        sent = role.cut_by or self.untaken.taken.get(replica.partition) or self.sent
        role.cut_by = sent if isinstance(replica, Follower) and replica.cut_to is not None else None
        if sent is None or sent.by not in self.nodes:
            walk.moved(here, before, ctl)
        else:
            # A step that brings a response first takes the rest of the one before: either may be the cause.
            steps = {sent.step: None} | ({self.sent.step: None} if self.sent and self.sent.by == sent.by else {})
            views = {view: None for step in steps for view in walk.past.until(sent.by, step, step - 1)}
            walk.moved(here, before, ctl, self.nodes[sent.by], list(views))
        walk.remember(host.name, self.world.steps, before, role.shown)

    def _leave(self, name: str, why: str) -> None:
        self.walks[name] = None
        self.world.count(f"spec partitions left alone: {why}")

    def _learn(self, image: Image, applied: int) -> dict[str, None]:
        """A node has applied more metadata. If no node was that far before, returns the logs of the partitions that
        have changed."""
        if applied <= self.newest:
            return {}
        self.newest, self.image = applied, image
        self.committed.clear()
        fenced = frozenset([node for node, broker in image.brokers.items() if broker.fenced])
        reg = function(dict.fromkeys(self.brokers, 0) | {node: broker.epoch for node, broker in image.brokers.items()})
        changed = dict.fromkeys(self.partitions) if (fenced, reg) != (self.fenced, self.reg) else {}
        self.fenced, self.reg = fenced, reg
        for name, partition in self.partitions.items():
            topic = image.topics_by_id.get(partition.topic_id)
            walk = self.walks[name]
            if walk is None:
                continue
            if topic is None:
                self._leave(name, "its topic was deleted")
                continue
            state = topic.partitions[partition.partition]
            if partition in image.tiers:
                walk.uploaded.extend(image.tiers[partition], [role.log.batches for role in walk.roles.values()])
            if applied == self.recovered_end:
                walk.recovered_end = applied
                walk.unclean |= state.partition_epoch - EPOCH_JUMP < self.states[name].partition_epoch
            if state is not self.states[name]:
                self.states[name] = state
                changed[name] = None
        return changed

    def decided(self, partition: TopicPartition, state: PartitionImage) -> None:
        """Records a state that a controller has decided. The state may never appear in an image, because one step can
        apply several states."""
        self.controls.setdefault(partition, {})[state.partition_epoch] = control(state)

    def dies(self, host: Host, power: bool) -> None:
        """Record that a process is about to die, or that the power is cut on a machine without a running process."""
        self.written.dies(host.name)
        self.untaken.dies(host.name)
        node = self.nodes.get(host.name, NO_ONE)
        for (_, owner), role in self.removed.items():
            if owner == node:
                role.dies(power)
        for walk in self.walks.values():
            if walk is not None and node in walk.roles:
                walk.roles[node].dies(power)
                if power or host.timed_disk.failed:
                    walk.may_lack(node)

    def wiped(self, host: Host) -> None:
        """Record that a disk was replaced. Like a crash, that is explained when the next process has its roles."""
        node = self.nodes.get(host.name, NO_ONE)
        self.removed = {(name, owner): role for (name, owner), role in self.removed.items() if owner != node}
        for walk in self.walks.values():
            if walk is not None and node in walk.roles:
                walk.wiped(node)

    def repaired(self, host: Host, log: str) -> None:
        """Stop checking a partition whose log was repaired, because that log has batches that no leader has written."""
        if self.walks.get(log) is not None:
            self._leave(log, "a replica was repaired offline")

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Record a recovery of the quorum. Its effect on each partition shows when the survivor starts."""
        self.recovered_end = snapshot.end
