"""This checker verifies that a damaged replica hands over its work, and is copied again as soon as that is safe.

It only reads, and stays active after silent damage. `late` calls it while the process serves.

    DamagedHandsOver  a leader whose log is quarantined requests an ISR without itself at once
    DamagedIsCopied   a follower knows whether it may be elected; a damaged one on which nothing depends is emptied
"""

from odradek.core.node import Node
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant
from odradek.sim.checkers.bucket_waits import is_explained
from odradek.sim.world import Violation
from odradek.sim.world.host import Host


class Repairs:
    """This class checks the damaged replicas of one process."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.intact: dict[Leader, None] = {}
        self.suspects: list[tuple[Follower, int]] = []
        """The followers that, at the last call of `look`, kept a damaged log for too long or were wrong about whether
        they may be elected, each with its partition epoch. It is a violation if the next call finds the same."""
        self.due_since: dict[Follower, Instant] = {}
        """For each damaged follower that may already empty its log and copy it again: since when it may, by the
        monotonic clock of the process. Only reads from the bucket of tiered storage can excuse this delay."""

    def changed(self, leader: Leader, has_requested_isr: bool) -> None:
        """Check a leader with followers after a step has changed it. `has_requested_isr` says whether it requested
        another ISR in this step, or still waits for one."""
        if not leader.log.quarantined:
            if leader.failure is None:
                self.intact[leader] = None
        elif leader in self.intact:
            del self.intact[leader]
            if len(leader.isr) > 1 and not has_requested_isr:
                raise Violation("DamagedHandsOver", f"{self.name} stays in the ISR of the damaged {leader.log.name}")

    def look(self, host: Host, node: Node) -> None:
        """Check that each follower of the node knows whether it may be elected, and that a damaged one empties its log
        once that is safe. This is called once a second. The node may apply metadata in several steps, so only a
        follower that fails in two calls in a row is reported."""
        self.intact = {leader: None for leader in self.intact if leader.failure is None}
        before, self.suspects = self.suspects, []
        was_due, self.due_since = self.due_since, {}
        retry = 2 * node.broker.config.remote_log_manager_task_interval_ms * MS
        image = node.broker.metadata.image
        for replica in node.broker.replicas.by_log.values():
            if type(replica) is not Follower or (state := image.partition(replica.partition)) is None:
                continue
            electable = replica.context.id in state.isr or replica.context.id in state.elr
            is_late = replica.may_recopy and not replica.waits_for_tier
            if is_late:
                since = self.due_since[replica] = was_due.get(replica, host.mono)
                is_late = not is_explained(host, replica.log, replica.log.extent[1], host.mono - since, retry)
            if (
                state.leader >= 0
                and state.leader_epoch == replica.epoch
                and (is_late or replica.electable != electable)
            ):
                if (replica, state.partition_epoch) in before:
                    what = "keeps the damaged" if is_late else f"does not know the ISR {state.isr} of"
                    raise Violation("DamagedIsCopied", f"{self.name} {what} {replica.log.name}")
                self.suspects.append((replica, state.partition_epoch))
