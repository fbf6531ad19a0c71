"""This checker compares the running totals of each process with their recounts.

Most totals must agree between any two steps. Those are compared at intervals, when the run ends, and when a process is
killed, because its leaks would die with it. The others also count work in flight. They are compared at the end of a run
within the fault budget, and get as long to agree as that work gets to end.

Invariant (TotalsAgree): when a run has come to rest, each running total equals what it counts.
"""

from collections.abc import Collection, Iterator
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.sim.checkers.pending_work import POLL_MS, WORK_MS_MAX
from odradek.sim.checkers.totals import connections, coordinators, storage, transfers
from odradek.sim.checkers.totals.recount import Instances, Recount, Total
from odradek.sim.world import Violation, World
from odradek.sim.world.host import Host

RULE: Final = "TotalsAgree"
COMPARED: Final = "running totals recounted"
RECOUNT_EVERY: Final = 1000
"""The number of steps of all nodes after which the totals of the node that has taken the last one are compared."""

RECOUNTS: Final = tuple(
    value
    for module in (connections, storage, coordinators, transfers)
    for value in vars(module).values()
    if isinstance(value, Recount)
)


def wrong_totals(instances: Instances, world: World, *, needs_rest: bool) -> dict[str, Total]:
    """Return by name the totals that differ from their recounts, among those with this `Recount.needs_rest`."""
    totals = [total for recount in RECOUNTS if recount.needs_rest == needs_rest for total in recount.compute(instances)]
    world.count(COMPARED, len(totals))
    return {total.name: total for total in totals if total.kept != total.counted}


def check_totals(name: str, machine: object, world: World) -> None:
    """Compare the totals that must agree between any two steps. `machine` is the state machine of the process `name`:
    a node, or a mirror."""
    for total in wrong_totals(Instances(machine), world, needs_rest=False).values():
        raise _violation(name, total)


def _violation(name: str, total: Total) -> Violation:
    return Violation(RULE, f"{name} has {total.kept} for {total.name}, but a recount gives {total.counted}")


class Totals:
    """This `Watcher` compares the totals of the nodes on `hosts`."""

    def __init__(self, world: World, hosts: Collection[Host]) -> None:
        self._world = world
        self._hosts = hosts
        self._steps = 0

    def began(self, host: Host) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        self._steps += 1
        if self._steps % RECOUNT_EVERY == 0:
            self._check(host)

    def dies(self, host: Host, power: bool) -> None:
        self._check(host)

    def _check(self, host: Host) -> None:
        if host.running and host.served:  # A node that halts leaves its last step unfinished.
            check_totals(host.name, host.node, self._world)

    def pauses_until_they_agree(self, *, is_at_rest: bool) -> Iterator[int]:
        """Compare the totals at the end of a run. Yield pauses in milliseconds, for which the caller lets the cluster
        run, until each total of work in flight has agreed once. Raises Violation if one does not."""
        for host in self._hosts:
            self._check(host)
        remaining = self._with_work_in_flight() if is_at_rest else {}
        for _ in range(WORK_MS_MAX // POLL_MS):
            if not remaining:
                return
            yield POLL_MS
            remaining = {key: total for key, total in self._with_work_in_flight().items() if key in remaining}
        for (name, _), total in remaining.items():
            raise _violation(name, total)

    def _with_work_in_flight(self) -> dict[tuple[str, str], Total]:
        """Return the totals of work in flight that differ from their recounts now, by node and name."""
        return {
            (host.name, name): total
            for host in self._hosts
            if host.ready
            for name, total in wrong_totals(Instances(host.node), self._world, needs_rest=True).items()
        }
