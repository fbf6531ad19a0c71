"""This checker verifies that replication between a leader and its followers does not get stuck.

It only reads. A single step can break these rules of progress, so they are checked during the run:

    TruncationTerminates  each truncation leaves a follower fewer records or epochs (KAFKA-10706); a follower that
                          gets records in between may be truncated to the same offset again, but not for ever
    FencedByNewerEpoch    a follower gives up in its epoch only when there is a newer one
    WriteResolved         what the maximal ISR has is committed, unless a replica is about to join it (KAFKA-15021)
"""

from odradek.core import effects as ef
from odradek.core.base.notes import REPLICA_CUT
from odradek.core.controller.state.image import Image
from odradek.core.node import Node
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.changes import Replica
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

Left = tuple[int, int, int]

ROUNDS_MAX = 20
"""How often a log may be truncated to the same offset in one epoch. Some repetition is legitimate: a leader with a full
disk undoes each attempted append, which its followers may already have."""


class Standstill:
    """The progress checks of one run."""

    def __init__(self) -> None:
        self.left: dict[tuple[str, str], Left] = {}
        """The result of the last truncation, by node and log: the log's end, its last epoch, and the leader epoch that
        the follower was in."""
        self.rounds: dict[tuple[str, str], int] = {}
        """By node and log, how many truncations in a row had the same result."""
        self.applied = -1
        self.image: Image | None = None

    def began(self, host: Host) -> None:
        """Forget the truncations of the node's previous process, because a new one has started."""
        self.left = {key: left for key, left in self.left.items() if key[0] != host.name}

    def check(self, name: str, node: Node, changed: list[Replica], effects: list[ef.Effect]) -> None:
        """Check for stuck replication after a step of a serving node. `changed` are the replicas that the step
        changed."""
        metadata = node.broker.metadata
        if metadata.applied > self.applied:
            self.applied, self.image = metadata.applied, metadata.image
        for effect in effects:
            if type(effect) is ef.Note and effect.text == REPLICA_CUT:
                self._cut(name, node, effect.fields["log"], effect.fields["end"])
        for replica in changed:
            if isinstance(replica, Follower):
                if replica.fenced:
                    self._fenced(name, replica)
            elif replica.high_watermark < replica.log.end and replica.followers is not None and replica.failure is None:
                check_resolved(node, replica)

    def _cut(self, name: str, node: Node, log_name: str, end: int) -> None:
        """Record that a follower truncated its log, which had ended at `end`. Raises Violation if repeated truncations
        make no progress."""
        replica = node.broker.replicas.by_log.get(log_name)
        if replica is None:
            return
        log = replica.log
        key, left = (name, log_name), (log.end, log.latest_epoch, replica.epoch)
        same = self.left.get(key) == left
        self.rounds[key] = self.rounds.get(key, 1) + 1 if same else 1
        if same and (log.end == end or self.rounds[key] > ROUNDS_MAX):
            what = f"{name} cut {replica.name} {log_name} to {log.end}, {self.rounds[key]} times in a row"
            raise Violation("TruncationTerminates", f"{what}, epoch {log.latest_epoch} is still its last")
        self.left[key] = left

    def _fenced(self, name: str, follower: Follower) -> None:
        assert self.image is not None, "who follows has metadata"
        topic = self.image.topics_by_id.get(follower.partition.topic_id)
        if topic is None or follower.log.quarantined:
            return
        newest = topic.partitions[follower.partition.partition].leader_epoch
        if newest <= follower.epoch:
            what = f"{name} stopped fetching {topic.name}-{follower.partition.partition} in epoch {follower.epoch}"
            raise Violation("FencedByNewerEpoch", f"{what}, there is none after {newest}")


def check_resolved(node: Node, leader: Leader) -> None:
    """Check that a leader has committed the records that all required replicas have."""
    followers = leader.followers
    assert followers is not None, "it has had others"
    due = leader.log.acked_end
    if leader.high_watermark >= due:
        return
    maximal = (*leader.isr, *followers.proposed_isr)
    for progress in followers.by_node.values():
        if progress.end < due and progress.node in maximal:
            due = progress.end
    if leader.high_watermark >= due or len(leader.isr) < min(leader.min_isr, len(leader.replicas)):
        return
    brokers = node.broker.metadata.image.brokers
    for progress in followers.by_node.values():
        known = brokers.get(progress.node)
        if progress.node in maximal or progress.end >= due or known is None or known.epoch != progress.broker_epoch:
            continue
        if not known.fenced and not known.in_controlled_shutdown:
            return
    what = f"{leader.name} {leader.log.name}: {leader.high_watermark} is committed, {sorted(set(maximal))} have {due}"
    raise Violation("WriteResolved", what)
