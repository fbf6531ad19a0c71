"""This checker verifies that after a node dies, each continuously written partition soon acknowledges a record again.

It only reads. A death is checked only if the cluster had settled before it (every partition has a leader, and all live
replicas are in sync).
"""

from collections.abc import Callable

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.types import MS, Instant
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.world import Violation, World
from odradek.sim.world.host import Host

LONGEST = "ms from a death to the next ack at most"


class Waits:
    """This watcher measures the time from the death of a node to the next acknowledgement in each partition."""

    def __init__(
        self, world: World, partitions: list[NamedPartition], most_ms: int, is_settled: Callable[[], bool]
    ) -> None:
        self.world = world
        self.partitions = partitions
        self.most_ms = most_ms
        """The longest time for which a partition may be unavailable."""
        self.is_settled = is_settled
        """Returns whether the cluster has settled."""
        self.since: Instant = 0
        """The time at which a node last died."""
        self.unacknowledged: dict[NamedPartition, None] = {}
        """The partitions without an acknowledgement since a node last died."""

    def began(self, host: Host) -> None:
        """A restart needs no check."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Do nothing: this checker does not look at single steps."""

    def dies(self, host: Host, power: bool) -> None:
        """Begin to measure how long each partition takes to acknowledge a record after this death, if the cluster had
        settled."""
        self.since = self.world.now
        self.unacknowledged = dict.fromkeys(self.partitions if self.is_settled() else ())

    def acked(self, partition: NamedPartition, sent: Instant) -> None:
        """Check the wait of a partition that has acknowledged a record, which was sent at the time `sent`."""
        if partition not in self.unacknowledged or sent < self.since:
            return
        del self.unacknowledged[partition]
        waited_ms = (self.world.now - self.since) // MS
        tallies = self.world.tallies
        tallies[LONGEST] = max(waited_ms, tallies.get(LONGEST, 0))
        self.world.count("waits after a death")
        if waited_ms > self.most_ms:
            raise Violation("NextAckInTime", f"{partition} acknowledged no record for {waited_ms} ms after a death")
