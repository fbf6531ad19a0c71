"""This module runs all checks of a node, each at its proper moment. The node's host calls it.

Invariant: every step of every node passes through here.
"""

from collections.abc import Callable, Container

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import (
    FRAME_REFUSED,
    GROUP_REMOVED,
    JOURNAL_DAMAGED,
    JOURNAL_SUSPECT,
    PRODUCERS_EVICTED,
    REPLICA_REMOVED,
)
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.files.tokens import Appended
from odradek.core.node import Node
from odradek.core.types import MS, Offset
from odradek.sim.checkers.evictions import EVICTIONS
from odradek.sim.checkers.excuses import was_damaged
from odradek.sim.checkers.invariants import Losses, Marks, check_step
from odradek.sim.checkers.recovery import Recovery
from odradek.sim.checkers.replay import REPLAY_EVERY, Replays
from odradek.sim.world import Violation, World
from odradek.sim.world.host import AMONG_NODES, Host, Watcher

RECOVERIES = "recoveries checked"
"""The counter of the processes that have loaded their disks and begun to serve."""

BURST_STEPS, BURST_MS = 4_000, 500
"""A node that takes so many steps in less time is in a loop: no workload asks for that much."""


class Watch:
    """The checkers of one run.  `others`, such as the refinement checker, run after them."""

    def __init__(self, world: World, beyond: bool, alone: bool) -> None:
        self.world = world
        self.alone = alone
        self.marks: dict[str, Marks] = {}
        self.recoveries: dict[str, Recovery] = {}
        self.replays: dict[str, Replays] = {}
        self.unsynced_ends: dict[str, Offset] = {}
        """See `Marks.unsynced_ends`, which all processes share."""
        self.losses = Losses(beyond)
        self.is_paced = True
        """Whether the clients are slow enough for the limit `BURST_STEPS`."""
        self.expects_halt = False
        """Whether a script has given a node a reason to halt."""
        self.may_refuse_to_start: Callable[[Host], bool] = lambda host: False
        """Returns whether a node that halts has settings with which it must not start."""
        self.exposed: Container[str] = ()
        """The logs that the latest power cut can have changed."""
        self.must_wait: Callable[[Host], bool] = lambda host: False
        """Returns whether a node must let nothing expire, because the world has made its clock jump."""
        self.is_at_risk: Callable[[str], bool] = lambda log: True
        """Returns whether faults beyond the budget have touched a log on any machine."""
        self.is_metadata_at_risk: Callable[[], bool] = lambda: True
        """Returns whether they may have changed the metadata, on which every log depends."""
        self.others: list[Watcher] = []
        self.on_death: list[Callable[[], None]] = []
        self.on_groups_loaded: list[Callable[[], None]] = []
        self.on_group_removed: list[Callable[[str], None]] = []

    @property
    def beyond(self) -> bool:
        """Whether a fault beyond the budget has struck."""
        return self.losses.beyond

    def distrusts_disk(self, host: Host) -> bool:
        """Return whether a fault beyond the budget explains that a node's disk differs from what the node wrote."""
        return self.beyond and (was_damaged(host) or self.is_metadata_at_risk())

    def recovery_of(self, host: Host) -> Recovery:
        """Return the checker of a node's recoveries, without the expectations that faults have voided by now."""
        recovery = self.recoveries[host.name]
        recovery.beyond = self.distrusts_disk(host)
        if self.beyond:
            recovery.is_at_risk = self.is_at_risk
        return recovery

    def began(self, host: Host) -> None:
        self.marks[host.name] = Marks(self.unsynced_ends)
        self.replays.setdefault(host.name, Replays(self.world.count)).check_all_again()
        self.recoveries.setdefault(host.name, Recovery(self.beyond, self.alone, self.unsynced_ends))
        for other in self.others:
            other.began(host)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        node = host.node
        if node is None:
            return
        marks = self.marks[host.name]
        marks.steps += 1
        appended = []
        for effect in effects:
            if type(effect) is ef.Note:
                marks.last_note_step = marks.steps
                self._noted(host, effect)
            elif type(effect) is ef.Append and type(effect.then) is Appended:
                appended.append(effect.then.name)
        if marks.last_note_step == marks.steps:
            self.recoveries[host.name].evictions.stepped(node, effects)
        if node.broker.ready or node.life.stage in AMONG_NODES:
            marks.changes.look(node, appended)
        if node.broker.ready:
            if not marks.served and node.stage is Stage.SERVING:
                marks.served = True
                self.recovery_of(host).serves(node, host.disk)
                self.world.count(RECOVERIES)
            if type(event) is ev.Woke and not self.must_wait(host):  # Only a timer lets producers expire.
                recovery = self.recoveries[host.name]
                recovery.latest_wall = max(recovery.latest_wall, host.now.wall)
            check_step(node, marks, effects, self.losses)
            self._loads(node, marks)
            marks.lags.stepped(host, node.store, marks.changes)
            self._replay(host, node, marks, effects)
        # ENOSPC comes from before the fatal error, of which the node has not been notified yet.
        if type(event) is ev.Failed and event.why != "ENOSPC" and host.timed_disk.fatal_error:
            marks.dead = True
        if marks.steps % BURST_STEPS == 0 and self.is_paced:
            self._paced(host, marks)
        for other in self.others:
            other.stepped(host, event, effects)

    def _replay(self, host: Host, node: Node, marks: Marks, effects: list[ef.Effect]) -> None:
        """Compare the derived state that is due with a replay of its log."""

        def is_trusted(log: str = "") -> bool:
            return not self.distrusts_disk(host) and not (log and self.beyond and self.is_at_risk(log))

        replays, replicas = self.replays[host.name], marks.changes.replicas
        if marks.steps % REPLAY_EVERY == 0:
            replays.check_all_again()
            replicas = list(node.broker.replicas.by_log.values())
        replays.check_machines(node, host.disk, is_trusted)
        recovery = self.recoveries[host.name]
        replays.check_replicas(host, replicas, effects, is_trusted, recovery.latest_wall, recovery.evictions)

    def _loads(self, node: Node, marks: Marks) -> None:
        """Call the callbacks `on_groups_loaded` when the node's group coordinator has newly loaded a partition of
        `__consumer_offsets`. It does so after an election, and after a full disk undid its records."""
        coordinator = node.broker.coordinators.get(OFFSETS_TOPIC)
        for index, shard_host in coordinator.hosts.items() if coordinator is not None else ():
            if marks.shards.get(index) is not shard_host.shard:
                marks.shards[index] = shard_host.shard
                for callback in self.on_groups_loaded:
                    callback()

    def _paced(self, host: Host, marks: Marks) -> None:
        passed, marks.rate_checked_at = self.world.now - marks.rate_checked_at, self.world.now
        if passed < BURST_MS * MS and marks.steps > BURST_STEPS:
            raise Violation("LoopsProgress", f"{host.name} took {BURST_STEPS} steps in {passed // MS} ms")

    def _noted(self, host: Host, note: ef.Note) -> None:
        self.marks[host.name].noted(note)
        if note.text == REPLICA_REMOVED:
            self.recoveries[host.name].left(note.fields["log"])
        elif note.text == PRODUCERS_EVICTED:
            self.world.count(EVICTIONS)
        elif note.text == FRAME_REFUSED:
            self.marks[host.name].rate_checked_at = 0  # It tries again after `certificate_ms`, which may be 1.
        elif (
            note.text == JOURNAL_DAMAGED or (note.text == JOURNAL_SUSPECT and not host.hides_cache_loss)
        ) and not self.distrusts_disk(host):
            raise Violation(
                "DamageIsReal", f"{host.name} takes {note.fields['file']} for damaged, but only crashes struck"
            )
        elif note.text == GROUP_REMOVED:
            for callback in self.on_group_removed:
                callback(note.fields["group"])

    def power_cut(self, elsewhere: bool) -> None:
        """Record that a node lost its page cache. With `elsewhere`, the other nodes have all that was committed."""
        if not elsewhere and not self.alone:
            self.losses = self.losses._replace(power_cuts=True)
            for recovery in self.recoveries.values():
                recovery.lost(self.exposed)

    def damaged(self) -> None:
        """Notify the checkers that a fault has occurred that the broker need not tolerate (one beyond the fault
        budget)."""
        self.losses = self.losses._replace(beyond=True)

    def wiped(self, host: Host) -> None:
        """Notify the checkers that a node has lost its disk."""
        self.recoveries[host.name].wiped()

    def dies(self, host: Host, power: bool) -> None:
        for callback in self.on_death:
            callback()
        if host.name in self.recoveries:
            self.recovery_of(host).died(host.node, host.disk, power)
            has_reason = self.expects_halt or host.timed_disk.halt_reason or self.distrusts_disk(host)
            if host.node is not None and host.halted and not has_reason and not self.may_refuse_to_start(host):
                raise Violation("HaltsForAReason", f"{host.name} halted by itself: {host.halted}")
        for other in self.others:
            other.dies(host, power)
