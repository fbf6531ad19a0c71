"""This module decides when and where a fault strikes that follows the state of the cluster.

Such a fault has the option `TARGET`. These faults strike one after the other, in the order of the plan and not before
their planned times. Each may first wait for the cluster to settle, because faults in a cluster that is down find
nothing. A fault that does not wait meets the recovery from its predecessor. Then the fault is *armed*, and waits for a
*window*: a short time in which a node has something half done. A window has a group, such as "request", and a name,
such as "AlterPartition" (see `windows`). The fault names only the group.

A node opens some windows a hundred times a second, and others once in a run. So the chance that a fault takes a window
grows with the time since a window of that name last opened. All frequent names are then struck equally often, and a
rare name is likely to be struck whenever it opens while a fault is armed.

Invariant: all choices come from one random stream of the world, so the plan alone determines them.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

import attrs

from odradek.core.types import MS, Instant
from odradek.sim.plans.plan import FaultPlan, Plan
from odradek.sim.world import TOOK_EFFECT, World
from odradek.sim.world.host import Host
from odradek.sim.world.roles import host_with_role
from odradek.sim.world.settled import is_fully_replicated, unsettled
from odradek.sim.world.windows import Window

TARGET: Final = "target"
"""The option that selects the node: one of `roles.ROLES`, `OPENER` or `PEER`. If no node fits, the fault strikes the
node that the plan names."""
OPENER: Final = "opener"
"""The node on which the window has opened."""
PEER: Final = "peer"
"""The node at the other end of the window's message, or the opener if that end is no node."""
PARTITION: Final = "partition"
"""The option that selects the partition to which a role refers."""
SETTLE_MS: Final = "settle_ms"
"""The option with the longest time for which the fault waits until all replicas are in sync."""
NEEDS_COPIES: Final = "needs_copies"
"""The option with which the fault also waits, within `SETTLE_MS`, until all nodes have the same metadata."""
WINDOW: Final = "window"
"""The option with the group of windows that the fault waits for. If it is empty, the fault does not wait."""
AFTER_US: Final = "after_us"
"""The option with the time between the trigger of a fault and its strike."""

HOLD: Final = "hold"
"""The kind of fault that delays the one message or disk effect of its window by the option `ms`."""

RARE_MS: Final = 2000
"""The probability that a fault takes a window is the time since the last one of its name, divided by this."""
CHANCE_MAX: Final = 0.4
"""Rare windows come in bursts, as in an election. This bound lets a fault pass the first ones of a burst."""
PAIR: Final = "fault in a window: "
"""The prefix of the counters for the pairs of window and fault."""

WAIT_MS_MAX: Final = 400
"""A fault that has not taken a window within this time strikes without one."""
POLL_MS: Final = 50


class Aiming:
    """This class times the aimed faults of a plan. It calls `strike` with each, once it has chosen the node."""

    def __init__(self, world: World, hosts: dict[str, Host], plan: Plan, strike: Callable[[FaultPlan], None]) -> None:
        self._world = world
        self._clock = world.plan_clock
        self._hosts = hosts
        self._strike = strike
        self._rng = world.stream("aiming")
        self._end: Instant = plan.safety_ms * MS
        """The end of the phase with faults, on the plan's clock. `strike` refuses a fault that comes later."""
        self._remaining = deque(fault for fault in plan.faults if TARGET in fault.options)
        self.has_faults = bool(self._remaining)
        self._armed: FaultPlan | None = None
        """The fault that waits for a window."""
        self._last_opened: dict[tuple[str, str], Instant] = {}
        """By group and name: when such a window last opened."""
        self._schedule_next()

    def opened(self, window: Window) -> None:
        """Decide whether the armed fault takes this window."""
        key = (window.group, window.name)
        quiet_ns = self._world.now - self._last_opened.get(key, -RARE_MS * MS)
        self._last_opened[key] = self._world.now
        if self._armed is None or self._armed.options[WINDOW] != window.group:
            return
        if self._rng.random() < min(CHANCE_MAX, quiet_ns / (RARE_MS * MS)):
            self._trigger(self._armed, window)

    def end(self) -> None:
        """Trigger no further fault."""
        self._end = min(self._end, self._clock.now)

    def _schedule_next(self) -> None:
        if self._remaining:
            fault = self._remaining.popleft()
            self._clock.at(fault.at_ms * MS, "fault", partial(self._arm, fault, fault.options[SETTLE_MS]))

    def _arm(self, fault: FaultPlan, settle_ms: int) -> None:
        if settle_ms > 0 and not self._has_recovered(fault):
            self._clock.at(self._clock.now + POLL_MS * MS, "fault", partial(self._arm, fault, settle_ms - POLL_MS))
            return
        self._armed = fault
        wait_ms = WAIT_MS_MAX if fault.options[WINDOW] else 0
        self._world.after(wait_ms * MS, "fault", partial(self._trigger, fault, None))

    def _has_recovered(self, fault: FaultPlan) -> bool:
        hosts = self._hosts.values()
        return is_fully_replicated(hosts) if fault.options.get(NEEDS_COPIES) else not unsettled(hosts, ())

    def _trigger(self, fault: FaultPlan, window: Window | None) -> None:
        if self._armed is not fault or self._clock.now >= self._end:
            return
        self._armed = None
        if window is not None:
            self._world.count(f"{PAIR}{fault.kind} at {window.group} {window.name}")
            if fault.kind == HOLD and window.hold is not None:
                window.hold(min(fault.options["ms"] * MS, self._end - self._clock.now))
                self._world.count(TOOK_EFFECT + HOLD)
        self._world.after(fault.options[AFTER_US] * 1000, "fault", partial(self._strike_victim, fault, window))

    def _strike_victim(self, fault: FaultPlan, window: Window | None) -> None:
        victim = self._victim(fault, window) or self._hosts[fault.on]
        options = fault.options | {WINDOW: "" if window is None else f"{window.group} {window.name}"}
        self._strike(attrs.evolve(fault, on=victim.name, options=options))
        self._schedule_next()

    def _victim(self, fault: FaultPlan, window: Window | None) -> Host | None:
        target = fault.options[TARGET]
        if target not in (OPENER, PEER):
            return host_with_role(self._hosts.values(), target, fault.options[PARTITION])
        if window is None:
            return None
        return self._hosts.get(window.peer, window.host) if target == PEER else window.host
