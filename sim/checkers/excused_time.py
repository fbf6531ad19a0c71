"""This module measures for how much of their time the running nodes had an excuse. A rule that is nearly always excused
checks little, however many seeds pass."""

from collections.abc import Mapping
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.metadata.leader_reports import STALLED_LEADER
from odradek.core.types import MS, Instant
from odradek.sim.checkers.fencing import Fencings
from odradek.sim.checkers.impairments import OWN_DIAGNOSES, Impairments
from odradek.sim.checkers.obligations.checker import Obligations
from odradek.sim.checkers.obligations.deadlines import Scope
from odradek.sim.world.host import AMONG_NODES, Host

SAMPLE_MS: Final = 2000

SAMPLED: Final = "samples of a node: "
EXCUSED: Final = "samples of a node with an excuse: "
"""The prefixes of the counters, which continue with what would have been excused."""


class ExcusedTime:
    """This `Watcher` asks the checkers at intervals what they would excuse at each running node."""

    def __init__(
        self, hosts: Mapping[str, Host], fencings: Fencings, impairments: Impairments, obligations: Obligations
    ) -> None:
        self._hosts = hosts
        self._fencings = fencings
        self._impairments = impairments
        self._obligations = obligations
        self._next_sample: Instant = SAMPLE_MS * MS

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        world = host.world
        if world.now < self._next_sample:
            return
        self._next_sample = world.now + SAMPLE_MS * MS
        for sampled in self._hosts.values():
            if sampled.node is not None and sampled.node.stage in AMONG_NODES:
                for what, is_excused in self._excuses(sampled).items():
                    world.count(SAMPLED + what)
                    world.count(EXCUSED + what, is_excused)

    def _excuses(self, host: Host) -> dict[str, bool]:
        found = {
            "late work of a node": self._obligations.is_excused(Scope.STORAGE, host),
            "late work of the cluster": self._obligations.is_excused(Scope.CLUSTER, host),
        }
        if len(self._hosts) > 1:
            found["blame"] = bool(self._impairments.excuse(host, host, STALLED_LEADER.name))
            found["impairment"] = any(self._impairments.excuse(host, host, diagnosis) for diagnosis in OWN_DIAGNOSES)
            if host.plan.is_broker:
                found["early fencing"] = self._fencings.may_be_fenced(host, is_early=True)
                found["expired session"] = self._fencings.may_be_fenced(host, is_early=False)
        return found


def excused_shares(tallies: Mapping[str, int]) -> str:
    """Describe the shares of the time that were excused in the runs with these counters."""
    samples = {name.removeprefix(SAMPLED): count for name, count in tallies.items() if name.startswith(SAMPLED)}
    shares = [f"{what} {tallies[EXCUSED + what] / count:.0%}" for what, count in sorted(samples.items())]
    return f"{', '.join(shares)}   (of the time of running nodes)" if shares else "not measured"
