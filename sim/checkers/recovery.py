"""This checker verifies that a crash loses only what it may lose.

It records the state of each log when its process dies, and compares when the next process is ready.

Invariant: a recovered log is a prefix of the requested appends. After a kill it has everything written, and after a
power cut everything durable. Its epochs and producers match its batches.
"""

from collections.abc import Callable, Container
from typing import NamedTuple

from odradek.core.log.config import Durability
from odradek.core.log.partition.log import Log
from odradek.core.node import Node
from odradek.core.records.batch import Header
from odradek.core.types import WallMs
from odradek.sim.checkers.evictions import Evictions
from odradek.sim.checkers.files import Batch, headers
from odradek.sim.checkers.invariants import was_reset
from odradek.sim.checkers.replay import check_derived
from odradek.sim.world import Violation
from odradek.sim.world.disk import Disk


class LogAtDeath(NamedTuple):
    """This is the state of a log at the death of its process."""

    start: int
    must_survive: int
    """The end offset that must survive a kill."""
    durable: int
    """The end offset that must survive a power cut."""
    loose: bool
    """Whether the topic's durability allows, or has allowed, every replica of the log to lose records that were not
    yet synced to disk."""
    before: list[Header]
    epoch: int
    """The leader epoch of the replica."""


class Recovery:
    """This class remembers one host's logs across its crashes, to check what recovery has kept. While `beyond` is set,
    a fault that the broker need not tolerate has struck this disk, and no record has to survive."""

    def __init__(self, beyond: bool, alone: bool, unsynced_ends: Container[str] = ()) -> None:
        self.beyond = beyond
        self.is_at_risk: Callable[[str], bool] = lambda log: False
        """Returns whether such a fault has touched a log on another machine, whose replica may lead this one."""
        self.alone = alone
        """Whether this is a single node, so that no other node can lead these logs."""
        self.at_death: dict[str, LogAtDeath] = {}
        self.latest_wall: WallMs = 0
        """The latest time that the host's wall clock has shown while its node was allowed to expire producers."""
        self.evictions = Evictions()
        self.unsynced_ends = unsynced_ends
        """The logs that have had another durability than `sync` on any node."""
        self.served = False
        """Whether the current process has ever been ready. This is remembered because a process that halts or stops is
        no longer ready when it dies."""

    def died(self, node: Node | None, disk: Disk, power: bool) -> None:
        """Record the state of every log.  If the process was never ready, keep that of the previous one."""
        served, self.served = self.served, False
        if self.beyond:
            return
        if node is None or not (served or node.broker.ready):
            if power:
                self.at_death = {
                    name: state._replace(must_survive=min(state.must_survive, state.durable))
                    for name, state in self.at_death.items()
                }
            return
        self.at_death.clear()
        for leader in node.broker.replicas.by_log.values():
            log = leader.log
            if not log.quarantined:
                must_survive = log.durable if power else log.written
                if not self.alone:
                    must_survive = min(
                        must_survive, leader.high_watermark
                    )  # Another leader may have truncated the records beyond this.
                if log.start == log.end and not log.steady:
                    must_survive = (
                        0  # The log is being reset: the old one may reappear, and no fetch has promised more.
                    )
                loose = log.config.durability is not Durability.SYNC or log.name in self.unsynced_ends
                plain = [
                    header for header in headers(log, disk, log.end) if header.base_offset >= log.cleaned.thinned_end
                ]
                self.at_death[log.name] = LogAtDeath(log.start, must_survive, log.durable, loose, plain, leader.epoch)

    def lost(self, exposed: Container[str]) -> None:
        """Stop checking the `exposed` logs that may lose records, after a node has lost committed ones: if that node
        leads, the others lose them too."""
        self.at_death = {name: state for name, state in self.at_death.items() if not (state.loose and name in exposed)}

    def wiped(self) -> None:
        """Forget all logs, because the machine's disk was replaced."""
        self.at_death.clear()

    def left(self, log: str) -> None:
        """Forget a log whose replica was reassigned to another node. The replica may be assigned to this node again,
        and is then empty."""
        self.at_death.pop(log, None)

    def serves(self, node: Node, disk: Disk) -> None:
        """Compare the logs of a process that has just become ready with their state at the death of the previous
        process."""
        self.served = True
        for leader in node.broker.replicas.by_log.values():
            at_death = self.at_death.get(leader.log.name)
            if at_death is not None and was_reset(leader, at_death.epoch, node.broker.metadata.image):
                del self.at_death[leader.log.name]
            if not leader.log.quarantined:
                self._compare(leader.name, leader.log, disk)
            elif not (self.beyond or self.is_at_risk(leader.log.name)):
                raise Violation("RecoveredIsPrefix", f"{leader.name} is quarantined: {leader.log.quarantined}")

    def opened(self, node: Node, disk: Disk) -> None:
        """Compare as `serves` does, but for a process that has only opened its logs, and has no replicas yet."""
        for name, log in node.store.logs.items():
            if log.quarantined and not self.is_at_risk(name):
                raise Violation("RecoveredIsPrefix", f"{name} is quarantined: {log.quarantined}")
            if name in self.at_death:
                self._compare("the log", log, disk)

    def _compare(self, topic: str, log: Log, disk: Disk) -> None:
        if self.beyond or self.is_at_risk(log.name):
            return
        found = headers(log, disk, log.end)
        end = found[-1].next_offset if found else log.start
        if log.end not in (end, log.start):
            raise Violation("RecoveredIsPrefix", f"{topic}: the log ends at {log.end}, its whole batches at {end}")
        at_death = self.at_death.get(log.name)
        if at_death is not None:
            if log.end < at_death.must_survive:
                raise Violation(
                    "FlushedPrefixSurvives", f"{topic} {log.name}: ends at {log.end}, {at_death.must_survive} was kept"
                )
            known = {header.base_offset: header for header in at_death.before}
            for header in found:
                old = known.get(header.base_offset, header)
                if old is header or header.has_delete_horizon:
                    continue
                before, batch = (
                    Batch(version.base_offset, version.next_offset, version.crc) for version in (old, header)
                )
                if before != batch and log.cleaned.thinned_end <= batch.base < at_death.must_survive:
                    raise Violation("RecoveredIsPrefix", f"{topic}: {before} became {batch}")
        check_derived(topic, log, disk, self.latest_wall, self.evictions)
