"""The workload `scrub` makes every node scrub its logs every few seconds, and begin journals and read ahead as a busy
node does.

The simulated disk records which bytes are corrupt and since when, so each pass can be checked.

Invariant: after a pass, no served record has damage from before the pass. Within the fault budget the scrub quarantines
nothing.
"""

from random import Random
from typing import Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import LOG_QUARANTINED
from odradek.core.maintenance.scrub import FINISHED
from odradek.core.types import FileName, Instant
from odradek.sim.checkers.excuses import was_damaged
from odradek.sim.plans.plan import FaultPlan, Life, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation, World
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import between, chosen

FLIPS: Final = 6
JUDGED: Final = "scrubs judged"


def extend(plan: Plan, rng: Random) -> Plan:
    """Give all nodes short intervals for the scrub, the background check of stored logs. If the plan allows faults that
    destroy data, also flip bits early enough for the scrub to find them."""
    nodes = tuple(attrs.evolve(node, lives=tuple(_life(life, rng) for life in node.lives)) for node in plan.nodes)
    flips = [
        FaultPlan(at_ms=between(rng, 2000, plan.safety_ms), kind="flip_rest", on=chosen(rng, nodes).name, options={})
        for _ in range(FLIPS if plan.beyond else 0)
    ]
    return attrs.evolve(plan, nodes=nodes, faults=tuple(sorted([*plan.faults, *flips], key=lambda fault: fault.at_ms)))


def _life(life: Life, rng: Random) -> Life:
    return Life(
        config=life.config | {"log.scrub.interval.ms": str(chosen(rng, (1000, 3000)))},
        limits=life.limits | {"recovery_scan_bytes": chosen(rng, (1, 1 << 20)), "read_ahead_bytes_min": 1},
    )


def attach(run: Simulation) -> None:
    """Add the watcher that checks every pass of the scrub."""
    run.watch.others.append(ScrubbedLogs(run.world))


class ScrubbedLogs:
    """This `Watcher` checks the logs of a node after each pass of the scrub. The first pass of a process is not
    checked, because an earlier process may have done a part of it. A file that compaction adds to a log during a pass
    is checked after the next one."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.finished: dict[str, Instant] = {}
        self.files: dict[str, set[FileName]] = {}
        """By node, the segment files that its logs had at the end of its previous pass."""

    def began(self, host: Host) -> None:
        self.finished.pop(host.name, None)

    def dies(self, host: Host, power: bool) -> None:
        self.finished.pop(host.name, None)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        for effect in effects:
            if type(effect) is not ef.Note:
                continue
            if effect.text == FINISHED:
                if host.name in self.finished:
                    self._judge(host, self.finished[host.name])
                self.finished[host.name] = self.world.now
                assert host.node is not None
                logs = host.node.store.logs.values()
                self.files[host.name] = {segment.file for log in logs for segment in log.segments}
            elif effect.text == LOG_QUARANTINED and not was_damaged(host) and "is damaged" in effect.fields["why"]:
                raise Violation("ScrubSparesIntactLogs", f"{host.name}: {effect.fields['why']}")

    def _judge(self, host: Host, before: Instant) -> None:
        assert host.node is not None
        self.world.count(JUDGED)
        for replica in host.node.broker.replicas.by_log.values():
            log = replica.log
            for segment in () if log.quarantined else log.segments:
                if segment.base >= log.start and segment.written.position and segment.file in self.files[host.name]:
                    at = host.disk.first_corrupt_byte(segment.file, 0, segment.written.position, before)
                    if at is not None:
                        what = f"{host.name} passed over byte {at} of {segment.file}"
                        raise Violation("ScrubFindsDamage", what, host.limit_for_unnoticed_damage(segment.file))
