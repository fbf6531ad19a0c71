"""This checker knows, from the faults of the simulated world alone, when a node may and when it must not delete by age.
It never consults what a node believes about its clock.

    JumpDelaysExpiry   for `clock.jump.wait.ms` after its clock has jumped, a node begins no compaction and expires no
                       transactional id, even if all clocks have jumped together; `early` judges the segments

The obligations demand deletions by age from each node that has no reason to doubt its clock (`doubted_until`).
"""

from collections.abc import Collection
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import TRANSACTIONAL_ID_EXPIRED
from odradek.core.config.values import BrokerConfig
from odradek.core.maintenance.compaction.job import CleaningJob
from odradek.core.types import MS, Instant
from odradek.sim.world import Violation, World
from odradek.sim.world.disturbances import DISK, NEVER_DISTURBED, Part
from odradek.sim.world.host import Host

COMPARISON_MS: Final = 4_000
"""The time in which nodes that serve must have compared their clocks, apart from one heartbeat interval."""

AFTER_FAULT_MS: Final = 6_000
"""For how long the nodes may still wait for a connection or a response that a fault has swallowed."""

COMPARING_PARTS: Final = (Part.PROCESS, Part.NETWORK, Part.CLOCK, Part.OPERATOR, *DISK)
"""The disturbances that may keep two nodes from comparing their clocks."""

SLACK_MS: Final = 100
"""The tolerance for the drift of clocks over a whole wait."""


class ProcessClock:
    """What the world has done to the clock of one process. Times are the simulation's true time."""

    def __init__(self, config: BrokerConfig, skew_ms: int, may_wait_until: Instant) -> None:
        self.config = config
        self.skew_ms: int | None = None
        """The error of the clock in the last step of the process; None before its first step."""
        self.skew_range_ms = (skew_ms, skew_ms)
        """The lowest and the highest error since the start, or since the clock was last suspect."""
        self.must_wait_until: Instant = 0
        self.may_wait_until = may_wait_until
        self.doubted_until: Instant = 0
        """See `ClockFaults.doubted_until`."""
        self.has_compared = False
        """Whether the process has had the time to compare its clock, since its start or since the clock was suspect."""


class ClockFaults:
    """This `Watcher` follows the wall clocks of all machines. `dead` names those that may stay down for good."""

    def __init__(self, world: World, hosts: dict[str, Host], dead: Collection[str]) -> None:
        self._world = world
        self._hosts = hosts
        self._dead = dead
        self._processes: dict[str, ProcessClock] = {}
        self._calm_from: Instant = 0
        """From when nothing has kept two nodes from comparing their clocks."""
        self._last_wait_ends: Instant = 0
        """The latest end of any wait. A node that starts before it takes the wait over from its peers."""
        self._suspected_at: dict[str, Instant] = {}
        """When the clock of each machine last jumped, or was seen to be far from the majority."""

    def began(self, host: Host) -> None:
        assert host.node is not None
        self._processes[host.name] = ProcessClock(host.node.broker.config, host.skew_ms, self._last_wait_ends)
        self._disturb(0)

    def dies(self, host: Host, power: bool) -> None:
        self._disturb(AFTER_FAULT_MS)

    def _disturb(self, for_ms: int) -> None:
        self._calm_from = max(self._calm_from, self._world.now + for_ms * MS)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Notice a jump of the clock, and check the steps during the wait that follows."""
        process = self._processes[host.name]
        if not self.must_wait(host):
            return
        for effect in effects:
            compacts = type(effect) is ef.Clean and isinstance(effect.job, CleaningJob)
            if compacts or (type(effect) is ef.Note and effect.text == TRANSACTIONAL_ID_EXPIRED):
                what = "begins a compaction" if compacts else "expires a transactional id"
                left_ms = (process.must_wait_until - self._world.now) // MS
                raise Violation("JumpDelaysExpiry", f"{host.name} {what} {left_ms} ms before its wait is over")

    def _clock_changed(self, host: Host, process: ProcessClock) -> None:
        config = process.config
        if process.skew_ms is not None and abs(host.skew_ms - process.skew_ms) > config.clock_skew_max_ms + SLACK_MS:
            process.must_wait_until = self._world.now + (config.clock_jump_wait_ms - SLACK_MS) * MS
            self._world.count("waits after a jump of a clock judged")
        process.skew_ms = host.skew_ms
        lowest_ms, highest_ms = min(*process.skew_range_ms, host.skew_ms), max(*process.skew_range_ms, host.skew_ms)
        process.skew_range_ms = (lowest_ms, highest_ms)
        if highest_ms - lowest_ms >= config.clock_skew_max_ms:
            self._suspect(host, process)

    def _suspect(self, host: Host, process: ProcessClock) -> None:
        """Allow a process to wait, and then to compare its clock again."""
        process.skew_range_ms = (host.skew_ms, host.skew_ms)
        process.has_compared = False
        self._suspected_at[host.name] = self._world.now
        process.may_wait_until = self._world.now + (process.config.clock_jump_wait_ms + COMPARISON_MS) * MS
        self._last_wait_ends = max(self._last_wait_ends, process.may_wait_until)
        self._disturb(AFTER_FAULT_MS)

    def must_wait(self, host: Host) -> bool:
        """Whether the node must delete nothing by age, because its clock has jumped. Call this only in a step of the
        node, because its wait begins with its first step after the jump."""
        process = self._processes[host.name]
        if host.skew_ms != process.skew_ms:
            self._clock_changed(host, process)
        return self._world.now < process.must_wait_until

    def doubted_until(self, host: Host) -> Instant:
        """Return the time of the last `look` at which the world gave the node a reason to doubt its clock."""
        return self._processes[host.name].doubted_until

    def wrong_until(self, host: Host) -> Instant:
        """Return the last time at which the clock of a machine jumped, or was far from the majority."""
        if not self.agrees_with_majority(host):
            return self._world.now
        return self._suspected_at.get(host.name, NEVER_DISTURBED)

    def look(self, are_nodes_serving: bool) -> None:
        """Find out which nodes have a reason to doubt their clocks. Call this about twice a second. Nodes may compare
        their clocks only when they serve, for which the obligation NodeServes has the deadline."""
        now = self._world.now
        machines = [name for name, host in self._hosts.items() if host.running or name not in self._dead]
        since = min(now, self._world.disturbances.left_alone_since(machines, COMPARING_PARTS))
        if since > 0:  # The first start of the nodes has swallowed nothing.
            self._calm_from = max(self._calm_from, since + AFTER_FAULT_MS * MS)
        if not are_nodes_serving:
            self._disturb(0)
        for host in self._hosts.values():
            if not host.running:
                continue
            process = self._processes[host.name]
            if host.skew_ms != process.skew_ms and process.skew_ms is not None:
                process.doubted_until = now  # The process has not taken a step since the jump.
            if not self.agrees_with_majority(host):
                self._suspect(host, process)
            comparison_ms = COMPARISON_MS + process.config.broker_heartbeat_interval_ms
            process.has_compared |= len(self._hosts) == 1 or now >= self._calm_from + comparison_ms * MS
            if not process.has_compared or now < process.may_wait_until:
                process.doubted_until = now

    def agrees_with_majority(self, host: Host) -> bool:
        """Whether most running machines have about the time of this one. A node whose clock was wrong accepts it again
        only within half of the limit."""
        wall_ms, limit_ms = host.now.wall, self._processes[host.name].config.clock_skew_max_ms
        errors_ms = [abs(other.now.wall - wall_ms) for other in self._hosts.values() if other.running or other is host]
        return 2 * sum(error_ms < limit_ms // 2 for error_ms in errors_ms) > len(errors_ms)
